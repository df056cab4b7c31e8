//! Connections to the other nodes: length-prefixed prost frames over TCP with mutual TLS.
//!
//! Each node opens a connection to every other node and sends on it. It receives on the connections
//! that the others have opened. A connection starts with a [`handshake`], in which a node can
//! refuse the other with a reason.
//!
//! Sending never blocks. A frame is dropped and counted if there is no connection or if the queue
//! is full. Old Raft messages are dropped first, because Raft sends them again.

mod connection;
pub mod frame;
pub mod handshake;
mod inbound;
mod outbound;
mod outbox;
pub mod tls;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinHandle};

pub use self::frame::PeerFrame;
pub use self::handshake::{PeerIdentity, Refusal};
use self::outbox::Outbox;
pub use self::outbox::SendOutcome;
pub use self::tls::TlsFiles;
use crate::adapters::reloadable::Reloadable;
use tanist_consensus::{Admission, NotAdmitted, Standing, TrioId, wire};
use tanist_model::basics::ids::{NodeId, RaftIndex};

/// How often the certificate files are checked for a renewal. Valid files that are replaced again
/// sooner may never be loaded, which is acceptable.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// Who this node is, where it listens, and which nodes it accepts.
#[derive(Debug, Clone)]
pub struct LinkOptions {
    pub identity: PeerIdentity,
    pub listen: SocketAddr,
    /// The addresses of the other nodes, as `host:port`. Only these nodes may connect.
    pub peers: BTreeMap<NodeId, String>,
    pub tls: TlsFiles,
    /// What handshakes say about this node, and which nodes they accept. It applies until the first
    /// call of [`PeerLinks::set_admission`].
    pub admission: Admission,
}

/// A frame from another node, or news about the connection to it.
#[derive(Debug, Clone, PartialEq)]
pub enum LinkEvent {
    Frame {
        /// The sender, which the connection has authenticated.
        from: NodeId,
        frame: PeerFrame,
    },
    /// The connection to this node is open.
    Up(NodeId),
    /// The connection to this node has closed or could not be opened. Frames that were on their way
    /// may be lost.
    Down { node: NodeId, why: String },
    /// One node has refused the other.
    Refused {
        /// The other node, if it is known.
        node: Option<NodeId>,
        refusal: Refusal,
    },
}

/// The state and the counters of the outgoing connection to one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LinkStatus {
    pub up: bool,
    pub sent_frames: u64,
    /// Frames dropped because there was no connection or the queue was full.
    pub dropped_frames: u64,
}

/// Why a node cannot start listening for the other nodes.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error(
        "cannot listen for other nodes on {address}: choose another `node.listen`, or stop the \
         process that uses it"
    )]
    Listen {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
}

struct Shared {
    identity: PeerIdentity,
    incarnation: u64,
    tls: Reloadable<tls::LoadedTls>,
    admission: Mutex<Admission>,
    outgoing: Mutex<BTreeMap<NodeId, OutgoingLink>>,
    incoming: Mutex<BTreeMap<NodeId, AbortHandle>>,
    events: mpsc::Sender<LinkEvent>,
}

struct OutgoingLink {
    address: String,
    outbox: Arc<Outbox>,
    task: AbortHandle,
    /// The incarnation of the node that responds at the address. `None` while the link is down.
    responder: Option<u64>,
}

/// The connections of one node. Dropping this value closes them.
pub struct PeerLinks {
    shared: Arc<Shared>,
    listener: JoinHandle<()>,
    renewals: JoinHandle<()>,
    address: SocketAddr,
}

impl PeerLinks {
    /// Listens and connects to all other nodes. An unreachable node is not an error.
    pub async fn start(
        options: LinkOptions,
        events: mpsc::Sender<LinkEvent>,
    ) -> Result<Self, LinkError> {
        let LinkOptions {
            identity,
            listen,
            peers,
            tls,
            admission,
        } = options;
        let tls = tls::LoadedTls::reloadable(tls, identity.node)?;
        let failed = |source| LinkError::Listen {
            address: listen,
            source,
        };

        let listener = TcpListener::bind(listen).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let shared = Arc::new(Shared {
            identity,
            incarnation: uuid::Uuid::new_v4().as_u64_pair().0,
            tls,
            admission: Mutex::new(admission),
            outgoing: Mutex::new(BTreeMap::new()),
            incoming: Mutex::new(BTreeMap::new()),
            events,
        });

        let listener = tokio::spawn(inbound::listen(Arc::clone(&shared), listener));
        let renewals = tokio::spawn(load_renewals(Arc::clone(&shared)));
        let links = Self {
            shared,
            listener,
            renewals,
            address,
        };
        links.set_peers(&peers);
        Ok(links)
    }

    /// Returns where this node listens, with the real port if the options named port 0.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a frame, or drops it as [`SendOutcome`] says. Does not block.
    pub fn send(&self, to: NodeId, frame: PeerFrame) -> SendOutcome {
        let outbox = lock(&self.shared.outgoing)
            .get(&to)
            .map(|outgoing| Arc::clone(&outgoing.outbox));
        outbox.map_or(SendOutcome::NotConnected, |outbox| outbox.push(frame))
    }

    /// Replaces the list of other nodes: connects to new ones and disconnects from removed ones.
    /// Call this within the runtime.
    pub fn set_peers(&self, peers: &BTreeMap<NodeId, String>) {
        let mut outgoing = lock(&self.shared.outgoing);
        outgoing.retain(|node, link| {
            let keep = peers.get(node) == Some(&link.address);
            if !keep {
                link.task.abort();
            }
            keep
        });
        lock(&self.shared.incoming).retain(|node, task| {
            let keep = peers.contains_key(node);
            if !keep {
                task.abort();
            }
            keep
        });

        for (node, address) in peers {
            if *node != self.shared.identity.node && !outgoing.contains_key(node) {
                let outbox = Arc::new(Outbox::default());
                let dial = outbound::maintain_link(
                    Arc::clone(&self.shared),
                    *node,
                    address.clone(),
                    Arc::clone(&outbox),
                );
                let task = tokio::spawn(dial).abort_handle();
                outgoing.insert(
                    *node,
                    OutgoingLink {
                        address: address.clone(),
                        outbox,
                        task,
                        responder: None,
                    },
                );
            }
        }
    }

    /// Sets what later handshakes say about this node, and which nodes they accept.
    pub fn set_admission(&self, admission: Admission) {
        *lock(&self.shared.admission) = admission;
    }

    /// Closes the connection from a node, so that it has to pass the handshake again.
    pub fn disconnect(&self, node: NodeId) {
        if let Some(task) = lock(&self.shared.incoming).remove(&node) {
            task.abort();
        }
    }

    /// Closes all connections. When this returns, the address can be used again.
    pub async fn stop(mut self) {
        self.listener.abort();
        // The result is an error because the task was aborted.
        let _stopped = (&mut self.listener).await;
    }

    /// Returns the state of the outgoing connection to each other node.
    pub fn status(&self) -> BTreeMap<NodeId, LinkStatus> {
        lock(&self.shared.outgoing)
            .iter()
            .map(|(node, link)| (*node, link.outbox.status()))
            .collect()
    }
}

impl Drop for PeerLinks {
    fn drop(&mut self) {
        self.listener.abort();
        self.renewals.abort();
        lock(&self.shared.outgoing)
            .values()
            .for_each(|link| link.task.abort());
        lock(&self.shared.incoming)
            .values()
            .for_each(AbortHandle::abort);
    }
}

impl Shared {
    /// Returns this node's hello for the node that is expected at the other end.
    fn hello(&self, expected: NodeId) -> wire::Hello {
        let own = lock(&self.admission).own;
        wire::Hello {
            raft_id: own.raft_id.0,
            trio: own.trio.0,
            applied: own.applied.0,
            incarnation: self.incarnation,
            ..self.identity.to_wire(expected)
        }
    }

    /// Checks whether the node that has sent this hello belongs to the trio, or may join it.
    fn admit(&self, hello: &wire::Hello) -> Result<(), Refusal> {
        let node = NodeId(hello.node_id);
        if !lock(&self.outgoing).contains_key(&node) {
            return Err(Refusal::new(
                handshake::Reason::UnknownNode,
                format!("{node} is not in `peers` of this node"),
            ));
        }

        let standing = Standing {
            raft_id: NodeId(hello.raft_id),
            trio: TrioId(hello.trio),
            applied: RaftIndex(hello.applied),
        };
        lock(&self.admission).check(standing).map_err(|why| {
            let reason = match why {
                NotAdmitted::OtherTrio => handshake::Reason::OtherTrio,
                NotAdmitted::Replaced(_) => handshake::Reason::NotAMember,
            };
            Refusal::new(reason, why.to_string())
        })
    }

    /// Refuses a second node with a name that is in use, such as one on a cloned machine.
    ///
    /// A name belongs to the node that responds at its address in `peers`. If the second node were
    /// accepted, it would take over the first one's connection, and the trio leader would begin to
    /// replace a healthy member. A node that really replaces a lost one is refused only until the
    /// link to the lost node times out.
    fn refuse_duplicate(&self, hello: &wire::Hello) -> Result<(), Refusal> {
        let node = NodeId(hello.node_id);
        match lock(&self.outgoing).get(&node) {
            Some(link) if link.responder.is_some_and(|id| id != hello.incarnation) => {
                Err(Refusal::new(
                    handshake::Reason::DuplicateNode,
                    format!("{node} runs at {}", link.address),
                ))
            }
            _ => Ok(()),
        }
    }

    fn set_responder(&self, node: NodeId, incarnation: Option<u64>) {
        if let Some(link) = lock(&self.outgoing).get_mut(&node) {
            link.responder = incarnation;
        }
    }

    async fn emit(&self, event: LinkEvent) {
        // The receiver only closes when the node is about to end.
        let _ended = self.events.send(event).await;
    }
}

/// Loads renewed certificates regularly, and not only for a new connection. Connections stay open
/// for months. If the files were broken at the next connection, the node would fall back on the
/// last certificate that it has loaded, which could have expired by then.
async fn load_renewals(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        let shared = Arc::clone(&shared);
        // The task fails only when the node ends.
        let _ended = tokio::task::spawn_blocking(move || shared.tls.get()).await;
    }
}

/// Ignores poisoning: no task can panic while the data is inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
