//! The inputs and outputs of a peer, as plain data.

use bytes::Bytes;

use super::check::Rejected;
use super::members::{MemberChange, Members};
use super::start::SnapshotData;
use super::wire::{EntryKind, RaftPeerMessage};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// Something that a peer reacts to: time, a message, a request or the result of a disk write.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// One tick of the peer's logical clock.
    Tick,
    /// A message from another node. The connection has authenticated its sender.
    Message {
        /// The node at the other end of the connection. A message that names another sender is
        /// refused.
        from: NodeId,
        message: Box<RaftPeerMessage>,
    },
    /// Append a record to the log.
    Propose(RaftProposal),
    /// The write with this token is on the disk (and synced, if it asked for that).
    Persisted(PersistToken),
    /// The encoded state after applying everything up to `index`.
    SnapshotTaken {
        /// The index from [`Output::NeedSnapshot`]. Do not pass the index of the last record
        /// instead: the snapshot could then lack a member that was added after that record, and the
        /// new member could never receive the snapshot.
        index: RaftIndex,
        state: Bytes,
    },
    /// Entries up to `up_to` may be deleted from the log, because the audit log has stored them.
    Compact { up_to: RaftIndex },
    /// A message to this node was probably lost.
    PeerUnreachable(NodeId),
    /// Change the members. The token comes back in [`Output::Proposed`] or [`Output::Dropped`].
    ChangeMembers { token: u64, change: MemberChange },
    /// Transfer leadership to this voter. Ignored unless this node leads.
    TransferLeadership { to: NodeId },
}

/// Bytes that this node wants to append to the replicated log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftProposal {
    /// Identifies the proposal in outputs. Unique on this node until the proposal is committed or
    /// dropped.
    pub token: u64,
    /// Must not be empty.
    pub bytes: Bytes,
}

impl RaftProposal {
    /// Creates one proposal per entry, with consecutive tokens that start after `last_token`.
    pub fn batch(entries: Vec<Vec<u8>>, last_token: &mut u64) -> Vec<Self> {
        let proposal = |entry| {
            *last_token = last_token.wrapping_add(1);
            Self {
                token: *last_token,
                bytes: Bytes::from(entry),
            }
        };
        entries.into_iter().map(proposal).collect()
    }
}

/// Identifies a [`Persist`]. Each one has the next number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct PersistToken(pub u64);

/// An action for the caller. Carry out outputs in the given order.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Send a message. It may be lost; report that with [`Input::PeerUnreachable`] if you notice
    /// it.
    Send {
        to: NodeId,
        message: RaftPeerMessage,
    },
    /// Write this to the disk in one transaction, then pass [`Input::Persisted`]. Only one write is
    /// pending at a time, and the peer queues other inputs until it has finished.
    Persist(Persist),
    /// Apply these committed records in order.
    Committed(CommittedEntries),
    /// The leader has appended the proposal to its own log; it is not committed yet. If the
    /// committed entry at `index` has another term, the proposal was replaced.
    Proposed {
        token: u64,
        index: RaftIndex,
        term: Term,
    },
    /// The proposal will not be committed, or its outcome is unknown. `why` tells which.
    Dropped { token: u64, why: DropReason },
    /// The Raft role has changed. When a node loses leadership, this is the first output of the
    /// step. When it becomes leader, this comes after all records that it must apply first.
    LeadershipChanged(Leadership),
    /// Replace the whole state. `state` is empty in a new trio.
    InstallSnapshot { index: RaftIndex, state: Bytes },
    /// The log has grown, or a new member needs a snapshot. Pass [`Input::SnapshotTaken`] with the
    /// state as it is after all earlier outputs.
    NeedSnapshot { applied: RaftIndex },
    /// The state is too large to be sent in one message, so the log cannot be compacted any more.
    /// An operator must act.
    SnapshotTooLarge { bytes: usize, bytes_max: usize },
    /// The members have changed. Open connections to new ones and close the others.
    MembersChanged(Members),
    /// A message was refused and had no effect.
    Rejected { from: NodeId, why: Rejected },
    /// This node must leave the trio. The peer returns no further outputs.
    Faulted(PeerFault),
}

/// One write to the Raft store. The peer waits until the caller reports its result.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Persist {
    pub token: PersistToken,
    /// Term, vote and commit index, if they have changed.
    pub hard_state: Option<HardState>,
    /// New entries. They replace all stored entries from the index of the first one on.
    pub entries: Vec<LogEntry>,
    pub snapshot: Option<SnapshotWrite>,
    /// Entries up to and including this index may be deleted. The store must remember the index and
    /// the term of the last deleted entry.
    pub compact_up_to: Option<RaftIndex>,
    /// Whether the write must be synced to the disk. `false` if a crash may lose it without harm,
    /// for example if only the commit index has changed.
    pub must_sync: bool,
}

/// A snapshot to store. Its origin decides what happens to the stored log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotWrite {
    /// Created by this node. The log stays as it is.
    Own(SnapshotData),
    /// Received from the leader. It replaces the whole log.
    Received(SnapshotData),
}

/// What a Raft node must not lose in a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    /// The newest term that this node knows.
    pub term: Term,
    /// The node that this node has voted for in `term`.
    pub vote: Option<NodeId>,
    /// The last entry that this node knows to be committed. May be outdated.
    pub commit: RaftIndex,
}

/// The index and the term that together identify an entry of the Raft log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogPosition {
    /// 0 is the position before the first entry.
    pub index: RaftIndex,
    pub term: Term,
}

/// One entry of the Raft log. `kind` says how to read its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    pub index: RaftIndex,
    pub term: Term,
    pub kind: EntryKind,
    pub bytes: Bytes,
}

/// Committed records, and how far the log is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedEntries {
    /// In log order. Their indexes have gaps, because member changes and the first entry of each
    /// leader are left out.
    pub records: Vec<LogEntry>,
    /// The last committed index.
    pub up_to: RaftIndex,
}

/// Why a proposal was dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DropReason {
    /// This node does not lead. Ask the leader, if one is known.
    NotLeader(Option<NodeId>),
    /// The leader is transferring its leadership.
    LeadershipTransferring,
    /// Too many bytes are uncommitted, or too many inputs are queued. Try again later.
    Overloaded,
    Empty,
    /// The record is larger than `record_bytes_max`.
    TooLarge,
    /// Another member change is still in progress.
    ChangePending,
    /// The change does not fit the current members.
    ImpossibleChange,
    LearnerBehind,
    /// The leader cannot remove itself. Transfer leadership first.
    WouldRemoveLeader,
    /// Another leader has written a different entry at the proposal's index.
    Superseded,
    /// This node has installed a snapshot that covers the proposal's index, so it cannot tell
    /// whether the proposal was committed. The caller must check the state.
    OutcomeUnknown,
}

/// The Raft term, its leader and this node's role, as far as this node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    pub term: Term,
    pub leader: Option<NodeId>,
    pub role: RaftRole,
}

impl Leadership {
    /// Converts to the role that the controller works with.
    pub fn to_node_role(self, me: NodeId) -> tanist_model::basics::node_role::NodeRole {
        match (self.role, self.leader) {
            (RaftRole::Leading, _) => tanist_model::basics::node_role::NodeRole::Leader(self.term),
            // An elected node may still lack entries that earlier leaders have committed, so it
            // does not lead yet.
            (RaftRole::Elected | RaftRole::Candidate, _) | (RaftRole::Follower, None) => {
                tanist_model::basics::node_role::NodeRole::Leaderless(self.term)
            }
            (RaftRole::Follower, Some(leader)) if leader == me => {
                tanist_model::basics::node_role::NodeRole::Leaderless(self.term)
            }
            (RaftRole::Follower, Some(leader)) => {
                tanist_model::basics::node_role::NodeRole::Follower {
                    leader,
                    term: self.term,
                }
            }
        }
    }
}

/// The Raft role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RaftRole {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Asks for votes.
    Candidate,
    /// Won the election, but has not yet applied an entry of its own term. It may lack entries that
    /// earlier leaders have committed.
    Elected,
    /// Leads, and has applied everything that earlier leaders have committed.
    Leading,
}

/// Why a node must leave the trio.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PeerFault {
    /// This node has acknowledged entries that its disk no longer has.
    #[error(
        "this node acknowledged Raft log entries up to {acknowledged} but has only {held}, so \
         its disk lost data: move the data directory away and run `tanist node init`"
    )]
    LostAcknowledged {
        acknowledged: RaftIndex,
        held: RaftIndex,
    },
    /// The leader has another entry where this node has a committed one.
    #[error(
        "the other nodes have lost the committed Raft log entry {index}, probably because one of \
         them was started from an old copy of its disk. Only this node has the lost records: move \
         its data directory to a safe place, run `tanist node init`, and check the pause and the \
         roles of people"
    )]
    Forked { index: RaftIndex },
}
