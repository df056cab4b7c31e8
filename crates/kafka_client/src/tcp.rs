//! The network of a real node: TCP connections to the brokers, tokio's timers and tokio's tasks.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::KafkaOptions;
use super::requests::{Directory, Exchange};
use super::wire::{
    AccessMode, CloseReason, Connection, Endpoint, Obstacle, Options, Response, Sent, WireError,
};
use tanist_kafka_operations::{CallError, Cause, Network, Peer, Pong, Purpose, Reply, Request};
use tanist_model::basics::ids::{BrokerId, Term};
use tanist_model::basics::node_role::NodeRole;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{Fact, Observation, ProbeError};
use tanist_platform::clock;
use tanist_platform::critical_task::exit_on_panic;

/// Reaches real brokers, and remembers the addresses and topic names in their replies.
#[derive(Debug)]
pub struct TcpNetwork {
    bootstrap: Vec<Endpoint>,
    /// The options for new connections. They are in a mutex, because their access mode changes with
    /// `act.mode`.
    connect: Mutex<Options>,
    directory: Arc<Mutex<Directory>>,
    role: watch::Receiver<NodeRole>,
    observations: mpsc::Sender<Observation>,
    stop: CancellationToken,
}

/// A connection to one broker for one purpose. A request without a response closes it.
#[derive(Debug)]
pub struct TcpConnection {
    peer: Peer,
    purpose: Purpose,
    /// `None` after a request without a response.
    open: Arc<Mutex<Option<Arc<Connection>>>>,
}

impl TcpNetwork {
    pub(super) fn new(
        options: KafkaOptions,
        observations: mpsc::Sender<Observation>,
        stop: CancellationToken,
    ) -> Self {
        let KafkaOptions {
            bootstrap,
            connect,
            cluster,
            role,
            ..
        } = options;
        let directory = Arc::new(Mutex::new(Directory::new(cluster)));
        Self {
            bootstrap,
            connect: Mutex::new(connect),
            directory,
            role,
            observations,
            stop,
        }
    }

    /// Changes whether steps may change Kafka. Connections with another access mode are not used
    /// again.
    pub fn set_access_mode(&self, access_mode: AccessMode) {
        lock(&self.connect).access_mode = access_mode;
    }

    /// Returns the address of each broker that a reply has named.
    pub fn addresses(&self) -> BTreeMap<BrokerId, Endpoint> {
        lock(&self.directory).brokers.clone()
    }

    fn address(&self, peer: Peer) -> Option<Endpoint> {
        match peer {
            Peer::Broker(id) => lock(&self.directory).brokers.get(&id).cloned(),
            Peer::Bootstrap(index) => self.bootstrap.get(index).cloned(),
        }
    }

    fn access_mode(&self, purpose: Purpose) -> AccessMode {
        if purpose == Purpose::Steps {
            lock(&self.connect).access_mode
        } else {
            AccessMode::ReadOnly
        }
    }

    /// Returns the connection, unless it has failed or the address or the access mode has changed.
    fn current(&self, connection: &TcpConnection) -> Option<Arc<Connection>> {
        let open = lock(&connection.open).clone()?;
        let is_current = self.address(connection.peer).as_ref() == Some(open.peer())
            && open.access_mode() == self.access_mode(connection.purpose);
        is_current.then_some(open)
    }
}

impl Network for TcpNetwork {
    type Connection = TcpConnection;

    fn bootstrap_count(&self) -> usize {
        self.bootstrap.len()
    }

    fn has_address(&self, broker: BrokerId) -> bool {
        self.address(Peer::Broker(broker)).is_some()
    }

    async fn connect(
        &self,
        peer: Peer,
        purpose: Purpose,
        within: Duration,
    ) -> Result<(TcpConnection, Pong), CallError> {
        let unknown = || {
            CallError::not_sent(
                Cause::Other(ProbeError::Local),
                format!("no address is known for {peer:?}"),
            )
        };
        let address = self.address(peer).ok_or_else(unknown)?;
        let access_mode = self.access_mode(purpose);
        let options = Options {
            access_mode,
            connect_within: within,
            ..lock(&self.connect).clone()
        };

        let opened = Connection::open(&address, &options).await;
        let open = opened.map_err(|error| CallError {
            may_have_arrived: false,
            ..error.into()
        })?;
        let greeting = pong(open.greeting(), &open);
        Ok((
            TcpConnection {
                peer,
                purpose,
                open: Arc::new(Mutex::new(Some(Arc::new(open)))),
            },
            greeting,
        ))
    }

    async fn call(
        &self,
        connection: &TcpConnection,
        request: Request,
        within: Duration,
    ) -> Result<Reply, CallError> {
        let closed = || CallError::not_sent(Cause::Closed, "the connection was closed".to_owned());
        let open = self.current(connection).ok_or_else(closed)?;
        let exchange = Exchange {
            open,
            peer: connection.peer,
            directory: Arc::clone(&self.directory),
            within,
        };

        // A failed ping leaves the connection open. The task that pings decides when to close it.
        if request == Request::Ping {
            return exchange.send(request).await;
        }

        let slot = Arc::clone(&connection.open);
        let mut exchange = Box::pin(async move {
            let reply = exchange.send(request).await;
            if reply.as_ref().is_err_and(|error| {
                !matches!(
                    error.cause,
                    Cause::Kafka(_) | Cause::Other(ProbeError::Unsupported)
                )
            }) {
                *lock(&slot) = None;
            }
            reply
        });

        // Poll once here, which puts the request into the connection's queue in the order of the
        // calls. If spawned tasks did that, the requests could be queued in any order.
        if let Poll::Ready(reply) =
            poll_fn(|context| Poll::Ready(exchange.as_mut().poll(context))).await
        {
            return reply;
        }

        // Finish the request in a task of its own. That task closes a connection that hangs, even
        // if the caller has stopped waiting for the reply.
        tokio::spawn(exit_on_panic(exchange.in_current_span()))
            .await
            .unwrap_or_else(|error| Err(CallError::sent(Cause::Closed, error.to_string())))
    }

    fn is_open(&self, connection: &TcpConnection) -> bool {
        self.current(connection)
            .is_some_and(|open| open.closed_already().is_none())
    }

    async fn closed(&self, connection: &TcpConnection) -> Cause {
        let Some(closed) = self.current(connection).map(|open| open.closed()) else {
            return Cause::Closed;
        };
        closed_because(closed.await.reason)
    }

    fn now(&self) -> Timestamp {
        clock::timestamp()
    }

    async fn sleep(&self, span: Duration) {
        tokio::time::sleep(span).await;
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        tokio::spawn(exit_on_panic(
            self.stop.clone().run_until_cancelled_owned(task),
        ));
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        on_other_thread(work).await
    }

    /// Queues an observation for the node. Waits while the queue is full.
    async fn report(&self, fact: Fact) {
        // Ignore the error: the receiver is closed only while the probe is being dropped.
        let _ = self
            .observations
            .send(Observation {
                at: clock::timestamp(),
                fact,
            })
            .await;
    }

    fn leads(&self, term: Term) -> bool {
        *self.role.borrow() == NodeRole::Leader(term)
    }
}

/// Runs `work` on a blocking thread, so that it does not delay the timers of the runtime. If `work`
/// panics, so does the caller.
pub(super) async fn on_other_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is stopping, and drops this task next.
        Err(_) => std::future::pending().await,
    }
}

/// Ignores poisoning, because the data stays valid if a task panics.
pub(super) fn lock<T>(lock: &Mutex<T>) -> MutexGuard<'_, T> {
    lock.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn pong<T>(response: &Response<T>, connection: &Connection) -> Pong {
    let sent_at = clock::timestamp_of(response.asked_at);
    Pong {
        sent_at,
        round_trip: response.round_trip,
        throttled_for: response.throttled_for,
        release: connection.features().release(),
    }
}

fn closed_because(reason: CloseReason) -> Cause {
    match reason {
        // This node could not reauthenticate, so it closed the connection itself.
        CloseReason::AuthenticationFailed(failure) => {
            Cause::Other(ProbeError::AuthenticationFailed(failure))
        }
        _ => Cause::Closed,
    }
}

impl From<WireError> for CallError {
    fn from(error: WireError) -> Self {
        let cause = match &error {
            WireError::Unreachable {
                why: Obstacle::Refused,
                ..
            } => Cause::ConnectionRefused,
            WireError::Unreachable {
                why: Obstacle::NoAddress | Obstacle::Network(ErrorKind::NetworkUnreachable),
                ..
            } => Cause::Other(ProbeError::NoRoute),
            WireError::Unreachable {
                why: Obstacle::DnsFailed,
                ..
            } => Cause::Other(ProbeError::Local),
            // Other network errors point to a problem of this node. `HostUnreachable` is the
            // exception: it means that the broker's host does not respond.
            WireError::Unreachable {
                why: Obstacle::Network(kind),
                ..
            } if *kind != ErrorKind::HostUnreachable => Cause::Other(ProbeError::Local),
            WireError::Unreachable { .. } => Cause::ConnectTimedOut,
            WireError::NoResponse { within, .. } => Cause::NoResponse(*within),
            WireError::Closed { reason, .. } => closed_because(*reason),
            WireError::Denied { code, .. } | WireError::Refused { code, .. } => Cause::Kafka(*code),
            WireError::ClosedEarly { .. } => Cause::Other(ProbeError::ClosedEarly),
            WireError::AuthenticationFailed { error, .. } => {
                Cause::Other(ProbeError::AuthenticationFailed(error.failure))
            }
            WireError::Unsupported { .. }
            | WireError::Unsendable { .. }
            | WireError::ReadOnly { .. } => Cause::Other(ProbeError::Unsupported),
            WireError::Malformed { .. } => Cause::Other(ProbeError::Malformed),
        };

        Self {
            cause,
            may_have_arrived: error.sent() == Sent::Maybe,
            message: error.to_string(),
        }
    }
}
