//! A TCP proxy that can simulate network faults.
//!
//! It behaves like the process behind it: if that process refuses connections, the proxy refuses
//! them too. While the link is frozen, new connections hang, as behind a firewall that drops
//! packets. While it is cut, the proxy resets open connections and refuses new ones. It also counts
//! Kafka requests.

use std::io;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time;

use crate::forward;
use crate::reserved_port::ReservedPort;
use crate::{BrokerId, Direction, LabError};

/// Whether a proxy lets connections and data pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gate {
    Open,
    /// Open connections are reset, new ones are refused.
    Cut,
    /// Data in this direction is held back, and new connections hang.
    Frozen(Direction),
}

impl Gate {
    pub(crate) fn passes(self, direction: Direction) -> bool {
        match self {
            Self::Open => true,
            Self::Cut | Self::Frozen(Direction::Both) => false,
            Self::Frozen(stopped) => stopped != direction,
        }
    }
}

/// All faults that a proxy applies at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkMode {
    pub gate: Gate,
    /// Added to all data, in each direction.
    pub delay: Duration,
    /// Limit of each connection, in each direction.
    pub limit_bytes_per_s: Option<NonZeroU64>,
    /// Whether requests for reassignments wait in the proxy. Other connections go on. This works
    /// only without TLS.
    pub holds_reassignments: bool,
    /// The follower whose requests wait in the proxy.
    pub held_follower: Option<BrokerId>,
}

/// A running proxy in front of one address.
#[derive(Debug)]
pub struct Link {
    mode: watch::Sender<LinkMode>,
    shared: Arc<LinkState>,
    supervisor: AbortHandle,
}

#[derive(Debug)]
struct LinkState {
    port: ReservedPort,
    target: SocketAddr,
    /// Signals that a connection to the target ended or failed. The target may have stopped
    /// listening.
    recheck: Notify,
    requests: forward::RequestCounts,
    connections: AtomicU64,
}

impl Link {
    /// Starts a proxy to `target` on any free port. Its tasks run on `runtime`.
    pub fn open(runtime: &Handle, target: SocketAddr) -> Result<Self, LabError> {
        Ok(Self::on_port(runtime, ReservedPort::any()?, target))
    }

    pub(crate) fn on_port(runtime: &Handle, port: ReservedPort, target: SocketAddr) -> Self {
        let (mode, gate_mode) = watch::channel(LinkMode {
            gate: Gate::Open,
            delay: Duration::ZERO,
            limit_bytes_per_s: None,
            holds_reassignments: false,
            held_follower: None,
        });
        let shared = Arc::new(LinkState {
            port,
            target,
            recheck: Notify::new(),
            requests: forward::RequestCounts::default(),
            connections: AtomicU64::default(),
        });

        let supervisor = runtime
            .spawn(supervise(Arc::clone(&shared), gate_mode))
            .abort_handle();
        Self {
            mode,
            shared,
            supervisor,
        }
    }

    /// Returns the proxy's own address, to which clients connect.
    pub fn address(&self) -> SocketAddr {
        self.shared.port.address()
    }

    /// Changes the mode at once, for open and for new connections.
    pub fn set(&self, change: impl FnOnce(&mut LinkMode)) {
        self.mode.send_modify(change);
    }

    /// Returns how many requests the proxy has seen on all its connections.
    pub fn request_count(&self) -> u64 {
        self.shared.requests.all.load(Ordering::Relaxed)
    }

    /// Returns how many bytes the target has sent on all connections.
    pub(crate) fn response_bytes(&self) -> u64 {
        self.shared.requests.response_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether a request waits in the proxy now. See [`LinkMode::holds_reassignments`].
    pub fn holds_a_reassignment(&self) -> bool {
        self.shared.requests.held.load(Ordering::Relaxed) > 0
    }

    /// Returns how many connections the proxy has accepted.
    pub fn connection_count(&self) -> u64 {
        self.shared.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn recheck_target(&self) {
        self.shared.recheck.notify_one();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // The connections end by themselves, because their channel for the mode closes.
        self.supervisor.abort();
    }
}

/// How often to check whether a target that refused a connection listens again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(25);
/// A slower connection attempt over loopback was not refused: the target's queue is full.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(200);
/// As long as most Linux systems allow, so that the proxy itself never refuses a connection.
const BACKLOG: u32 = 1_024;

async fn supervise(shared: Arc<LinkState>, mut mode: watch::Receiver<LinkMode>) {
    let mut connections = JoinSet::new();
    loop {
        let gate = mode.borrow_and_update().gate;
        let mut change = mode.clone();
        let result = match gate {
            Gate::Open => tokio::select! {
                () = accept_connections(&shared, &mode, &mut connections) => Ok(()),
                result = await_gate_change(&mut change, gate) => result,
            },
            Gate::Cut => await_gate_change(&mut change, gate).await,
            Gate::Frozen(_) => {
                // Keep the queue full until the mode changes. Linux then lets new connections hang
                // instead of refusing them.
                let _queue = fill_queue(&shared.port).await;
                await_gate_change(&mut change, gate).await
            }
        };

        if result.is_err() {
            return;
        }
    }
}

async fn await_gate_change(
    mode: &mut watch::Receiver<LinkMode>,
    gate: Gate,
) -> Result<(), watch::error::RecvError> {
    mode.wait_for(|mode| mode.gate != gate).await.map(|_| ())
}

/// Waits until the target listens, then accepts connections until the target refuses them.
async fn accept_connections(
    shared: &Arc<LinkState>,
    mode: &watch::Receiver<LinkMode>,
    connections: &mut JoinSet<()>,
) {
    while refuses_connections(shared.target).await {
        time::sleep(RECHECK_INTERVAL).await;
    }

    let Ok(listener) = shared.port.listen(BACKLOG) else {
        // The kernel may not have removed the old listener yet. The caller tries again.
        time::sleep(RECHECK_INTERVAL).await;
        return;
    };

    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((client, _)) => {
                    shared.connections.fetch_add(1, Ordering::Relaxed);
                    connections.spawn(carry_connection(Arc::clone(shared), client, mode.clone()));
                }
                // Out of file descriptors, or the client is gone. Neither is a reason to stop
                // listening.
                Err(_) => time::sleep(RECHECK_INTERVAL).await,
            },
            () = shared.recheck.notified() => {
                if refuses_connections(shared.target).await { return }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn carry_connection(
    shared: Arc<LinkState>,
    client: TcpStream,
    mode: watch::Receiver<LinkMode>,
) {
    let mut gate_mode = mode.clone();
    let connected = tokio::select! {
        connected = TcpStream::connect(shared.target) => connected,
        _ = gate_mode.wait_for(|mode| mode.gate == Gate::Cut) => {
            Err(io::ErrorKind::ConnectionReset.into())
        }
    };
    match connected {
        Ok(server) => {
            // Kafka sets this option on its sockets. Without it, the proxy would add delays.
            if client.set_nodelay(true).is_ok() && server.set_nodelay(true).is_ok() {
                forward::forward_connection(client, server, mode, &shared.requests).await;
                shared.recheck.notify_one();
            }
        }
        Err(_) => {
            forward::reset(client);
            shared.recheck.notify_one();
        }
    }
}

async fn refuses_connections(target: SocketAddr) -> bool {
    match time::timeout(REFUSAL_TIMEOUT, TcpStream::connect(target)).await {
        Ok(Ok(_)) | Err(_) => false,
        Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
    }
}

/// Listens with the shortest possible queue and fills it, so that the kernel drops further
/// connection attempts.
async fn fill_queue(port: &ReservedPort) -> (Option<TcpListener>, Vec<TcpStream>) {
    let Ok(listener) = port.listen(0) else {
        return (None, Vec::new());
    };

    let mut fillers = Vec::new();
    // A queue of length 0 holds one connection. The loop ends when a connection attempt hangs.
    while let Ok(Ok(filler)) = time::timeout(FILL_TIMEOUT, TcpStream::connect(port.address())).await
    {
        fillers.push(filler);
        if fillers.len() >= FILLERS_MAX {
            break;
        }
    }

    (Some(listener), fillers)
}

/// A successful connection over loopback takes less than a millisecond.
const FILL_TIMEOUT: Duration = Duration::from_millis(50);
const FILLERS_MAX: usize = 8;
