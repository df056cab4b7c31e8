//! Converts between prost messages, raft-rs's own types and Tanist's types, without validation.

use bytes::Bytes;
use raft::eraftpb::{self, MessageType};

use super::identity::TrioId;
use super::io::{HardState, LogEntry};
use super::members::Members;
use super::start::SnapshotData;
use super::wire::{self, EntryKind, MessageKind, RaftPeerMessage};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// The kinds of messages that nodes send each other. The other kinds of raft-rs never leave a node.
const MESSAGE_KINDS: [(MessageKind, MessageType); 10] = [
    (MessageKind::Append, MessageType::MsgAppend),
    (MessageKind::AppendResponse, MessageType::MsgAppendResponse),
    (MessageKind::RequestVote, MessageType::MsgRequestVote),
    (
        MessageKind::RequestVoteResponse,
        MessageType::MsgRequestVoteResponse,
    ),
    (MessageKind::Snapshot, MessageType::MsgSnapshot),
    (MessageKind::Heartbeat, MessageType::MsgHeartbeat),
    (
        MessageKind::HeartbeatResponse,
        MessageType::MsgHeartbeatResponse,
    ),
    (MessageKind::TimeoutNow, MessageType::MsgTimeoutNow),
    (MessageKind::RequestPreVote, MessageType::MsgRequestPreVote),
    (
        MessageKind::RequestPreVoteResponse,
        MessageType::MsgRequestPreVoteResponse,
    ),
];

/// Converts a validated message for raft-rs. Returns `None` if its kind is unspecified.
pub(super) fn message_to_raft(message: RaftPeerMessage) -> Option<eraftpb::Message> {
    let (_, kind) = MESSAGE_KINDS
        .into_iter()
        .find(|(kind, _)| *kind == message.kind())?;
    let mut converted = eraftpb::Message::default();
    converted.set_msg_type(kind);
    converted.to = message.to;
    converted.from = message.from;
    converted.term = message.term;
    converted.log_term = message.log_term;
    converted.index = message.index;
    converted.commit = message.commit;
    converted.commit_term = message.commit_term;
    converted.reject = message.reject;
    converted.reject_hint = message.reject_hint;
    if message.transfer {
        converted.context = Bytes::from_static(raft::CAMPAIGN_TRANSFER);
    }

    let entries: Option<Vec<_>> = message
        .entries
        .into_iter()
        .map(wire_entry_to_raft)
        .collect();
    converted.set_entries(entries?.into());
    if let Some(snapshot) = message.snapshot {
        converted.set_snapshot(snapshot_to_raft(&snapshot_from_wire(snapshot)));
    }

    Some(converted)
}

/// Converts a message from raft-rs. Returns `None` for kinds that never leave a node.
pub(super) fn message_from_raft(
    message: eraftpb::Message,
    trio: TrioId,
) -> Option<RaftPeerMessage> {
    let (kind, _) = MESSAGE_KINDS
        .into_iter()
        .find(|(_, kind)| *kind == message.get_msg_type())?;
    let snapshot = (kind == MessageKind::Snapshot)
        .then(|| snapshot_to_wire(snapshot_from_raft(message.get_snapshot(), trio)));
    Some(RaftPeerMessage {
        kind: i32::from(kind),
        to: message.to,
        from: message.from,
        trio: trio.0,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        commit: message.commit,
        commit_term: message.commit_term,
        snapshot,
        reject: message.reject,
        reject_hint: message.reject_hint,
        transfer: message.context.as_ref() == raft::CAMPAIGN_TRANSFER,
        entries: message
            .get_entries()
            .iter()
            .map(|entry| entry_to_wire(entry_from_raft(entry)))
            .collect(),
    })
}

fn wire_entry_to_raft(entry: wire::LogEntry) -> Option<eraftpb::Entry> {
    let kind = entry.kind();
    entry_to_raft(LogEntry {
        index: RaftIndex(entry.index),
        term: Term(entry.term),
        kind,
        bytes: entry.data,
    })
}

/// Returns `None` if the entry's kind is unspecified.
pub(super) fn entry_to_raft(entry: LogEntry) -> Option<eraftpb::Entry> {
    let mut converted = eraftpb::Entry::default();
    converted.set_entry_type(match entry.kind {
        EntryKind::Unspecified => return None,
        EntryKind::Record => eraftpb::EntryType::EntryNormal,
        EntryKind::Members => eraftpb::EntryType::EntryConfChangeV2,
    });
    converted.index = entry.index.0;
    converted.term = entry.term.0;
    converted.data = entry.bytes;
    Some(converted)
}

/// Converts a log entry from raft-rs. The old kind `EntryConfChange` becomes `Unspecified`, because
/// Tanist never writes it.
pub(super) fn entry_from_raft(entry: &eraftpb::Entry) -> LogEntry {
    let kind = match entry.get_entry_type() {
        eraftpb::EntryType::EntryNormal => EntryKind::Record,
        eraftpb::EntryType::EntryConfChangeV2 => EntryKind::Members,
        eraftpb::EntryType::EntryConfChange => EntryKind::Unspecified,
    };
    LogEntry {
        index: RaftIndex(entry.index),
        term: Term(entry.term),
        kind,
        bytes: entry.data.clone(),
    }
}

fn entry_to_wire(entry: LogEntry) -> wire::LogEntry {
    wire::LogEntry {
        kind: i32::from(entry.kind),
        term: entry.term.0,
        index: entry.index.0,
        data: entry.bytes,
    }
}

/// Converts a node ID from raft-rs, which uses 0 for "none".
pub(super) fn node_from_raft(id: u64) -> Option<NodeId> {
    (id != raft::INVALID_ID).then_some(NodeId(id))
}

pub(super) fn hard_state_from_raft(state: &eraftpb::HardState) -> HardState {
    HardState {
        term: Term(state.term),
        vote: node_from_raft(state.vote),
        commit: RaftIndex(state.commit),
    }
}

pub(super) fn hard_state_to_raft(state: &HardState) -> eraftpb::HardState {
    eraftpb::HardState {
        term: state.term.0,
        vote: state.vote.map_or(raft::INVALID_ID, |node| node.0),
        commit: state.commit.0,
        ..eraftpb::HardState::default()
    }
}

pub(super) fn members_to_raft(members: &Members) -> eraftpb::ConfState {
    let ids = |set: &std::collections::BTreeSet<NodeId>| {
        set.iter().map(|node| node.0).collect::<Vec<_>>()
    };
    let mut converted = eraftpb::ConfState::default();
    converted.set_voters(ids(&members.voters));
    converted.set_learners(ids(&members.learners));
    converted.set_voters_outgoing(ids(&members.voters_outgoing));
    converted.set_learners_next(ids(&members.learners_next));
    converted.auto_leave = members.auto_leave;
    converted
}

pub(super) fn members_from_raft(state: &eraftpb::ConfState) -> Members {
    let ids = |list: &[u64]| list.iter().copied().map(NodeId).collect();
    Members {
        voters: ids(state.get_voters()),
        learners: ids(state.get_learners()),
        voters_outgoing: ids(state.get_voters_outgoing()),
        learners_next: ids(state.get_learners_next()),
        auto_leave: state.auto_leave,
    }
}

fn members_to_wire(members: &Members) -> wire::Members {
    let ids = |set: &std::collections::BTreeSet<NodeId>| set.iter().map(|node| node.0).collect();
    wire::Members {
        voters: ids(&members.voters),
        learners: ids(&members.learners),
        voters_outgoing: ids(&members.voters_outgoing),
        learners_next: ids(&members.learners_next),
        auto_leave: members.auto_leave,
    }
}

fn members_from_wire(members: &wire::Members) -> Members {
    let ids = |list: &[u64]| list.iter().copied().map(NodeId).collect();
    Members {
        voters: ids(&members.voters),
        learners: ids(&members.learners),
        voters_outgoing: ids(&members.voters_outgoing),
        learners_next: ids(&members.learners_next),
        auto_leave: members.auto_leave,
    }
}

/// Converts a Raft snapshot into its protobuf message.
pub fn snapshot_to_wire(snapshot: SnapshotData) -> wire::Snapshot {
    wire::Snapshot {
        index: snapshot.index.0,
        term: snapshot.term.0,
        members: Some(members_to_wire(&snapshot.members)),
        trio: snapshot.trio.0,
        state: snapshot.state,
    }
}

/// Converts a protobuf message into a Raft snapshot. Missing members become an empty set.
pub fn snapshot_from_wire(snapshot: wire::Snapshot) -> SnapshotData {
    SnapshotData {
        index: RaftIndex(snapshot.index),
        term: Term(snapshot.term),
        trio: TrioId(snapshot.trio),
        members: snapshot
            .members
            .as_ref()
            .map(members_from_wire)
            .unwrap_or_default(),
        state: snapshot.state,
    }
}

pub(super) fn snapshot_to_raft(snapshot: &SnapshotData) -> eraftpb::Snapshot {
    let mut converted = eraftpb::Snapshot::default();
    let metadata = converted.mut_metadata();
    metadata.index = snapshot.index.0;
    metadata.term = snapshot.term.0;
    metadata.set_conf_state(members_to_raft(&snapshot.members));
    converted.data = snapshot.state.clone();
    converted
}

pub(super) fn snapshot_from_raft(snapshot: &eraftpb::Snapshot, trio: TrioId) -> SnapshotData {
    let metadata = snapshot.get_metadata();
    SnapshotData {
        index: RaftIndex(metadata.index),
        term: Term(metadata.term),
        trio,
        members: members_from_raft(metadata.get_conf_state()),
        state: snapshot.data.clone(),
    }
}
