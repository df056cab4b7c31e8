//! Consensus: connects the Raft peer with its disk and the other nodes, and offers it to the
//! driver as a port.
//!
//! It has its own task, and its disk has its own thread. A slow sync therefore delays commits, but
//! never the observation of brokers.

mod disk;
mod raft_logger;
mod task;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};

use crate::adapters::peers::{LinkEvent, LinkStatus, PeerFrame, PeerLinks};
use crate::ports::{Consensus, ConsensusEvent, PeerMessage};
use tanist_consensus::{Members, Peer, PeerOptions, PeerStatus, RaftRole, StartError, name_of};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{NodeId, RaftIndex};
use tanist_model::basics::node_role::NodeRole;
use tanist_platform::critical_task::exit_on_panic;
use tanist_store::redb_log::{RaftStore, StoreError};

/// The name under which the Raft store keeps the [`Checkpoint`].
pub(crate) const CHECKPOINT_NOTE: &str = "audit-checkpoint";

/// The name under which the Raft store keeps a fatal fault, such as lost entries. A node whose
/// store has this note refuses to start.
const FAULT_NOTE: &str = "fault";

/// How long a trio leader delays its shutdown to transfer the leadership to another node.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// What [`start`] needs besides the store and the links to the other nodes.
#[derive(Debug, Clone)]
pub struct ConsensusOptions {
    pub peer: PeerOptions,
    /// At the start, the node also loads Raft entries that precede the newest snapshot, up to this
    /// many bytes.
    pub recover_bytes_max: u64,
    /// The members that the settings name. A leader changes the trio's members to these, one at a
    /// time.
    pub configured_members: BTreeSet<NodeId>,
}

/// Up to where the audit log is synced to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Checkpoint {
    /// The newest Raft entry that the audit log contains.
    pub raft_index: RaftIndex,
    /// The last record of the audit log.
    pub head: ChainHead,
}

/// This node's view of Raft and of its connections to the other nodes.
#[derive(Debug, Clone)]
pub struct ConsensusStatus {
    pub peer: PeerStatus,
    pub links: BTreeMap<NodeId, LinkStatus>,
    /// For each other node, the reason why a handshake with it was last refused, by either side.
    pub refusals: BTreeMap<NodeId, String>,
}

/// The driver's end of the Raft task. Only this end receives the events of the Raft log.
#[derive(Debug)]
pub struct RaftConsensus {
    handle: ConsensusHandle,
    events: mpsc::UnboundedReceiver<ConsensusEvent>,
}

/// Lets any part of a node send commands to the Raft task.
#[derive(Debug, Clone)]
pub struct ConsensusHandle {
    commands: mpsc::UnboundedSender<ConsensusCommand>,
}

/// The channels to a running Raft task, for the driver, the audit log and the other services.
#[derive(Debug)]
pub struct StartedConsensus {
    pub consensus: RaftConsensus,
    pub handle: ConsensusHandle,
    /// The members at the newest snapshot.
    pub members: Members,
    /// Requests and responses of other nodes about audit records.
    pub history: mpsc::Receiver<(NodeId, PeerFrame)>,
}

/// Limits the queue of history frames. If it is full, a frame is dropped and the other node asks
/// again.
const HISTORY_QUEUE_MAX: usize = 16;

#[derive(Debug)]
enum ConsensusCommand {
    Propose(Vec<Vec<u8>>),
    SendMessage(NodeId, PeerMessage),
    SaveSnapshot { index: RaftIndex, state: Vec<u8> },
    Checkpoint(Checkpoint),
    ReadCheckpoint(oneshot::Sender<Option<Checkpoint>>),
    SendFrame(NodeId, PeerFrame),
    Status(oneshot::Sender<ConsensusStatus>),
    TransferLeadership(NodeId),
}

/// Why the Raft task cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    #[error("cannot read the Raft log from the disk")]
    Store(#[from] StoreError),
    #[error("cannot continue with the stored Raft log")]
    Start(#[from] StartError),
    #[error("cannot start a thread for the disk")]
    Thread(#[source] std::io::Error),
    #[error("cannot read the checkpoint of the audit log: {0}")]
    Note(String),
    /// An earlier process has found that the store contradicts the other nodes.
    #[error("{0}")]
    Faulted(String),
}

/// Reads the last checkpoint of the audit log. Returns `None` if there is none yet.
pub fn read_checkpoint(store: &RaftStore) -> Result<Option<Checkpoint>, ConsensusError> {
    let Some(bytes) = store.note(CHECKPOINT_NOTE)? else {
        return Ok(None);
    };
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|error| ConsensusError::Note(error.to_string()))
}

/// Starts the Raft task with the data in `store`. `inbound` receives events from the connections in
/// `links`. A single node has none.
pub fn start(
    options: ConsensusOptions,
    store: RaftStore,
    links: Option<PeerLinks>,
    inbound: mpsc::Receiver<LinkEvent>,
) -> Result<StartedConsensus, ConsensusError> {
    if let Some(fault) = store.note(FAULT_NOTE)? {
        return Err(ConsensusError::Faulted(
            String::from_utf8_lossy(&fault).into_owned(),
        ));
    }

    let recovered = store.recover(options.recover_bytes_max)?;
    let members = recovered.snapshot.members.clone();
    let tick = options.peer.tick;
    let peer_options = PeerOptions {
        names: options.configured_members,
        ..options.peer
    };
    let (peer, first_outputs) =
        Peer::start_with_logger(peer_options, recovered, &raft_logger::logger())?;
    let disk = disk::Disk::start(store).map_err(ConsensusError::Thread)?;
    let (commands, command_receiver) = mpsc::unbounded_channel();
    let (event_sender, events) = mpsc::unbounded_channel();
    let (history_sender, history) = mpsc::channel(HISTORY_QUEUE_MAX);
    let task = task::ConsensusTask::new(peer, disk, links, event_sender, history_sender);

    tokio::spawn(exit_on_panic(task.run(
        first_outputs,
        tick,
        command_receiver,
        inbound,
    )));
    let handle = ConsensusHandle { commands };
    let consensus = RaftConsensus {
        handle: handle.clone(),
        events,
    };

    Ok(StartedConsensus {
        consensus,
        handle,
        members,
        history,
    })
}

/// Transfers the leadership to another node, so that the trio does not have to wait for an
/// election.
///
/// Returns at once if this node does not lead. If the transfer takes too long, the node stops
/// anyway and the other nodes elect a leader. `role` is this node's role as reported to its driver.
pub async fn transfer_leadership(
    consensus: &ConsensusHandle,
    me: NodeId,
    mut role: watch::Receiver<NodeRole>,
) {
    let Some(status) = consensus.status(TRANSFER_TIMEOUT).await else {
        return;
    };
    if status.peer.leadership.role != RaftRole::Leading {
        return;
    }

    // Choose the reachable voter with the longest log, because it catches up fastest.
    let up = |node: &NodeId| *node != me && status.links.get(node).is_some_and(|link| link.up);
    let votes = |node: &NodeId| status.peer.members.voters.contains(node);
    let candidates = status
        .peer
        .matched
        .iter()
        .filter(|(node, _)| up(&name_of(**node)) && votes(node));
    let Some((target, _)) = candidates.max_by_key(|(node, index)| (**index, **node)) else {
        return;
    };

    let target = name_of(*target);
    tracing::info!("transferring the trio leadership to {target}");
    consensus.command(ConsensusCommand::TransferLeadership(target));
    let another_leads = role.wait_for(|role| matches!(role, NodeRole::Follower { .. }));
    if tokio::time::timeout(TRANSFER_TIMEOUT, another_leads)
        .await
        .is_err()
    {
        tracing::warn!(
            "{target} did not take over the trio leadership in time; the other nodes will elect \
             a leader"
        );
    }
}

impl Consensus for RaftConsensus {
    fn propose(&mut self, entries: Vec<Vec<u8>>) {
        self.handle.command(ConsensusCommand::Propose(entries));
    }

    fn send(&mut self, to: NodeId, message: PeerMessage) {
        self.handle
            .command(ConsensusCommand::SendMessage(to, message));
    }

    fn transfer_leadership(&mut self, to: NodeId) {
        self.handle
            .command(ConsensusCommand::TransferLeadership(to));
    }

    fn save_snapshot(&mut self, index: RaftIndex, state: Vec<u8>) {
        self.handle
            .command(ConsensusCommand::SaveSnapshot { index, state });
    }

    async fn next(&mut self) -> Option<ConsensusEvent> {
        self.events.recv().await
    }
}

impl ConsensusHandle {
    fn command(&self, command: ConsensusCommand) {
        // If the task has ended, it has reported why, and the driver stops at the next event.
        let _ = self.commands.send(command);
    }

    /// Stores a checkpoint of the audit log. Raft entries up to it may then be deleted.
    pub fn set_checkpoint(&self, checkpoint: Checkpoint) {
        self.command(ConsensusCommand::Checkpoint(checkpoint));
    }

    /// Reads the checkpoint from the disk, and returns the head of the audit log that it names.
    /// Returns the start of the hash chain if there is no checkpoint, and `None` if the disk does
    /// not respond in time.
    pub async fn read_checkpoint(&self, within: Duration) -> Option<ChainHead> {
        let (reply, response) = oneshot::channel();
        self.commands
            .send(ConsensusCommand::ReadCheckpoint(reply))
            .ok()?;
        let checkpoint = tokio::time::timeout(within, response).await.ok()?.ok()?;
        Some(checkpoint.map_or(ChainHead::GENESIS, |checkpoint| checkpoint.head))
    }

    /// Sends a history frame to another node. It may be lost.
    pub fn send(&self, to: NodeId, frame: PeerFrame) {
        self.command(ConsensusCommand::SendFrame(to, frame));
    }

    /// Sends a message to another node. It may be lost.
    pub fn send_message(&self, to: NodeId, message: PeerMessage) {
        self.command(ConsensusCommand::SendMessage(to, message));
    }

    /// Returns the status of the Raft task, or `None` if it does not respond in time.
    pub async fn status(&self, within: Duration) -> Option<ConsensusStatus> {
        let (reply, response) = oneshot::channel();
        self.commands.send(ConsensusCommand::Status(reply)).ok()?;
        tokio::time::timeout(within, response).await.ok()?.ok()
    }
}

#[cfg(test)]
#[derive(Debug)]
pub(crate) struct SentFrames(mpsc::UnboundedReceiver<ConsensusCommand>);

#[cfg(test)]
impl SentFrames {
    /// Creates a handle that is not connected to a Raft task.
    pub(crate) fn with_handle() -> (Self, ConsensusHandle) {
        let (commands, receiver) = mpsc::unbounded_channel();
        (Self(receiver), ConsensusHandle { commands })
    }

    /// Returns the next frame, or `None` once the handle is dropped.
    pub(crate) async fn next(&mut self) -> Option<(NodeId, PeerFrame)> {
        loop {
            if let ConsensusCommand::SendFrame(to, frame) = self.0.recv().await? {
                return Some((to, frame));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_consensus::RecoveredState;
    use tanist_consensus::wire::{MessageKind, RaftPeerMessage};
    use tanist_model::basics::ids::ClusterId;
    use tanist_store::redb_log::StoreOwner;

    #[tokio::test]
    async fn faulted_store_stops_and_refuses_to_start_again() {
        let folder = tempfile::tempdir().unwrap();
        let owner = StoreOwner {
            cluster: ClusterId("the-cluster".into()),
            node: NodeId(1),
        };
        let names = [1, 2, 3].map(NodeId);
        let first = RecoveredState::bootstrap(Members::voters(names));
        RaftStore::init(folder.path(), &owner, [7; 16], &first).unwrap();
        let options = ConsensusOptions {
            peer: PeerOptions::for_trio(owner.node, 0),
            recover_bytes_max: 0,
            configured_members: names.into(),
        };

        let (events, inbound) = mpsc::channel(1);
        let store = RaftStore::open(folder.path(), &owner).unwrap();
        let mut started = start(options.clone(), store, None, inbound).unwrap();
        let frame = PeerFrame::Raft(Box::new(RaftPeerMessage {
            kind: i32::from(MessageKind::Heartbeat),
            from: 2,
            to: 1,
            term: 2,
            commit: 9,
            ..RaftPeerMessage::default()
        }));
        let from = NodeId(2);
        events.send(LinkEvent::Frame { from, frame }).await.unwrap();

        let reopened = tokio::time::timeout(Duration::from_secs(30), async {
            let consensus = &mut started.consensus;
            while !matches!(consensus.next().await.unwrap(), ConsensusEvent::Faulted(_)) {}

            // The thread of the disk releases the store a little later.
            loop {
                if let Ok(store) = RaftStore::open(folder.path(), &owner) {
                    return store;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });

        let store = reopened.await.unwrap();
        let error = start(options, store, None, mpsc::channel(1).1).unwrap_err();
        assert!(error.to_string().contains("its disk lost data"), "{error}");
    }
}
