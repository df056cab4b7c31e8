//! Validates every message before raft-rs sees it, because raft-rs panics on invalid ones.
//!
//! The sender does not have to be a member: a node that lags may not know the current leader yet.
//! The TLS connection decides which nodes may send messages.

use super::identity::name_of;
use super::log::MemLog;
use super::start::SnapshotData;
use super::wire::{self, EntryKind, MessageKind, RaftPeerMessage};
use super::{convert, members};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// Higher indexes and terms are refused, because raft-rs adds to them without checking for
/// overflow. At a million entries per second it takes 142 years to reach this limit.
const NUMBER_MAX: u64 = 1 << 52;

/// Limit for the number of entries in one message. raft-rs itself limits messages by size.
const ENTRIES_MAX: usize = 65_536;

/// Why a message from another node is not passed on to raft-rs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    #[error("nodes do not send messages of this kind")]
    Kind,
    #[error("the message names {named} as its sender")]
    Sender { named: NodeId },
    #[error("the message is addressed to {named}")]
    Addressee { named: NodeId },
    /// The message is for an earlier data directory of this node, which was lost. That is normal
    /// until the trio leader has replaced the old Raft ID with the new one.
    #[error("the message is addressed to another data directory of this node")]
    OtherStore,
    #[error("the message comes from another trio")]
    OtherTrio,
    #[error("this node is empty, so it takes no part in elections")]
    AwaitsAdmission,
    #[error("the leader contradicts the committed entry {index}")]
    ContradictsCommitted { index: RaftIndex },
    /// The message has term 0. raft-rs would treat it as a local message of this node.
    #[error("the message has no term")]
    NoTerm,
    #[error("the message has an index or a term that is too large")]
    Number,
    /// Entries with gaps, wrong terms or unknown kinds, or in a message that must not have any.
    #[error("the message has invalid entries")]
    Entries,
    /// A snapshot that is missing, unexpected or contradictory.
    #[error("the message has an invalid snapshot")]
    Snapshot,
    /// The leader tells this node to commit entries that this node does not have.
    #[error("the leader expects entries up to {commit}, but this log ends at {last}")]
    CommitBeyondLog { commit: RaftIndex, last: RaftIndex },
    /// A follower acknowledges entries that this leader has not created.
    #[error("the follower acknowledges entries up to {acknowledged}, but this log ends at {last}")]
    AcknowledgedBeyondLog {
        acknowledged: RaftIndex,
        last: RaftIndex,
    },
    #[error("the message asks this node to take over leadership, but its sender is not the leader")]
    NotFromLeader,
    #[error("the response comes from a node that is not a member")]
    NotAMember,
    #[error("too many inputs are waiting for the disk")]
    Overloaded,
}

/// Checks whether a message may be passed to raft-rs. Returns the first reason against it.
pub(super) fn check(
    raft: &raft::Raft<MemLog>,
    from: NodeId,
    message: &RaftPeerMessage,
) -> Result<(), Rejected> {
    if name_of(NodeId(message.from)) != from || from == NodeId(0) {
        return Err(Rejected::Sender {
            named: NodeId(message.from),
        });
    }

    let me = name_of(NodeId(raft.id));
    if name_of(NodeId(message.to)) != me || from == me {
        return Err(Rejected::Addressee {
            named: NodeId(message.to),
        });
    }

    if message.to != raft.id {
        return Err(Rejected::OtherStore);
    }
    check_trio(raft, message)?;

    if message.term == 0 {
        return Err(Rejected::NoTerm);
    }

    check_numbers(message)?;
    let kind = MessageKind::try_from(message.kind).map_err(|_| Rejected::Kind)?;
    if kind != MessageKind::Append && !message.entries.is_empty() {
        return Err(Rejected::Entries);
    }
    if (kind == MessageKind::Snapshot) != message.snapshot.is_some() {
        return Err(Rejected::Snapshot);
    }

    match kind {
        MessageKind::Unspecified | MessageKind::Join | MessageKind::JoinResponse => {
            Err(Rejected::Kind)
        }
        MessageKind::Append => {
            check_entries(message)?;
            check_committed_entries(raft, message)
        }
        MessageKind::Heartbeat => check_commit(raft, message),
        MessageKind::AppendResponse => check_acknowledgement(raft, message),
        MessageKind::Snapshot => check_snapshot(message),
        MessageKind::TimeoutNow => check_leader(raft, message),
        MessageKind::RequestVote | MessageKind::RequestPreVote
            if message.log_term > message.term =>
        {
            Err(Rejected::Number)
        }
        MessageKind::RequestVote
        | MessageKind::RequestPreVote
        | MessageKind::RequestVoteResponse
        | MessageKind::RequestPreVoteResponse
        | MessageKind::HeartbeatResponse => Ok(()),
    }
}

/// Refuses messages from another trio. An empty node belongs to no trio yet, and accepts only the
/// kinds of messages that a leader sends.
fn check_trio(raft: &raft::Raft<MemLog>, message: &RaftPeerMessage) -> Result<(), Rejected> {
    let own = raft.store().newest_snapshot();
    if own.index == RaftIndex(0) {
        return match message.kind() {
            MessageKind::Append | MessageKind::Heartbeat | MessageKind::Snapshot => Ok(()),
            _ => Err(Rejected::AwaitsAdmission),
        };
    }

    if message.trio == own.trio.0 {
        Ok(())
    } else {
        Err(Rejected::OtherTrio)
    }
}

/// Refuses an append that contradicts an entry which this node has committed. That happens only if
/// a node that elected the leader had lost data. raft-rs does not compare committed entries, and
/// would acknowledge a log that this node does not have.
fn check_committed_entries(
    raft: &raft::Raft<MemLog>,
    message: &RaftPeerMessage,
) -> Result<(), Rejected> {
    if message.term < raft.term {
        return Ok(());
    }

    let entries = message
        .entries
        .iter()
        .map(|entry| (entry.index, entry.term));
    for (index, term) in std::iter::once((message.index, message.log_term)).chain(entries) {
        if index <= raft.raft_log.committed
            && raft.store().term_at(index).is_some_and(|own| own != term)
        {
            return Err(Rejected::ContradictsCommitted {
                index: RaftIndex(index),
            });
        }
    }

    Ok(())
}

fn check_numbers(message: &RaftPeerMessage) -> Result<(), Rejected> {
    let numbers = [
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.reject_hint,
    ];
    if numbers.iter().any(|number| *number > NUMBER_MAX) {
        Err(Rejected::Number)
    } else {
        Ok(())
    }
}

/// Checks that the entries of an append have consecutive indexes, ordered terms and valid bodies.
/// raft-rs assumes that indexes are consecutive, and panics on a conflict below its commit index.
fn check_entries(message: &RaftPeerMessage) -> Result<(), Rejected> {
    if message.entries.len() > ENTRIES_MAX || message.log_term > message.term {
        return Err(Rejected::Entries);
    }

    // Refuse an append whose previous entry has index 0 or term 0. The log begins at index 1, and
    // raft-rs takes term 0 as a match for any index that its log does not have.
    if message.index == 0 || message.log_term == 0 {
        return Err(Rejected::Entries);
    }

    let mut index = message.index;
    let mut term = message.log_term;
    for entry in &message.entries {
        index = index.saturating_add(1);
        if entry.index != index
            || entry.term < term
            || message.term < entry.term
            || !is_valid_body(entry)
        {
            return Err(Rejected::Entries);
        }
        term = entry.term;
    }

    Ok(())
}

fn is_valid_body(entry: &wire::LogEntry) -> bool {
    match EntryKind::try_from(entry.kind) {
        Ok(EntryKind::Record) => true,
        Ok(EntryKind::Members) => members::decode(&entry.data).is_some(),
        Ok(EntryKind::Unspecified) | Err(_) => false,
    }
}

/// Refuses a heartbeat that commits entries beyond this node's log, because raft-rs would panic.
/// Heartbeats of earlier terms pass, because raft-rs ignores them.
fn check_commit(raft: &raft::Raft<MemLog>, message: &RaftPeerMessage) -> Result<(), Rejected> {
    let last = raft.raft_log.last_index();
    if raft.term <= message.term && last < message.commit {
        return Err(Rejected::CommitBeyondLog {
            commit: RaftIndex(message.commit),
            last: RaftIndex(last),
        });
    }
    Ok(())
}

fn check_acknowledgement(
    raft: &raft::Raft<MemLog>,
    message: &RaftPeerMessage,
) -> Result<(), Rejected> {
    let last = raft.raft_log.last_index();
    let leads = raft.state == raft::StateRole::Leader && raft.term == message.term;
    if leads && last < message.index {
        return Err(Rejected::AcknowledgedBeyondLog {
            acknowledged: RaftIndex(message.index),
            last: RaftIndex(last),
        });
    }
    Ok(())
}

fn check_snapshot(message: &RaftPeerMessage) -> Result<(), Rejected> {
    let snapshot = message.snapshot.as_ref().ok_or(Rejected::Snapshot)?;
    let SnapshotData {
        index,
        term,
        members,
        ..
    } = convert::snapshot_from_wire(snapshot.clone());
    let ids_in_message = snapshot.members.as_ref().map_or(0, |wire| {
        [
            &wire.voters,
            &wire.learners,
            &wire.voters_outgoing,
            &wire.learners_next,
        ]
        .map(Vec::len)
        .into_iter()
        .sum()
    });

    let distinct_ids = members.voters.len()
        + members.learners.len()
        + members.voters_outgoing.len()
        + members.learners_next.len();
    let valid = RaftIndex(0) < index
        && index <= RaftIndex(NUMBER_MAX)
        && Term(0) < term
        && term <= Term(message.term)
        // Compare the counts to find a node that is named twice. The conversion into sets would
        // hide it.
        && ids_in_message == distinct_ids
        && members.check().is_ok();

    if valid {
        Ok(())
    } else {
        Err(Rejected::Snapshot)
    }
}

fn check_leader(raft: &raft::Raft<MemLog>, message: &RaftPeerMessage) -> Result<(), Rejected> {
    if message.term == raft.term && message.from == raft.leader_id {
        Ok(())
    } else {
        Err(Rejected::NotFromLeader)
    }
}
