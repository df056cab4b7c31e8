//! The options of a peer and the state that its store recovered. Both are checked here, because
//! raft-rs panics on errors.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::identity::{Admission, Standing, TrioId};
use super::io::{HardState, LogEntry, LogPosition, Persist, SnapshotWrite};
use super::members::Members;
use super::wire::EntryKind;
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// The identity, timeouts and limits with which a peer starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerOptions {
    /// This node's Raft ID.
    pub id: NodeId,
    /// The names of all nodes in the settings. Only these can found a trio or join it.
    pub names: BTreeSet<NodeId>,
    /// Seed for election timeouts. Use a different one for each node and each start.
    pub seed: u64,
    /// Length of one [`super::Input::Tick`]. The caller ticks at this rate; the peer itself does
    /// not use it.
    pub tick: Duration,
    /// A follower that does not hear from a leader for one to two times this many ticks starts an
    /// election.
    pub election_ticks: usize,
    pub heartbeat_ticks: usize,
    pub message_bytes_max: u64,
    /// Largest number of in-flight append messages to one follower.
    pub appends_in_flight_max: usize,
    /// Proposals are dropped while the uncommitted entries have more than this many bytes.
    pub uncommitted_bytes_max: u64,
    /// Larger records are dropped.
    pub record_bytes_max: usize,
    /// How many entries the store keeps on disk for slow followers, although the newest snapshot
    /// covers them.
    pub keep_entries: u64,
    /// How many bytes of entries stay in memory for slow followers, although the newest snapshot
    /// covers them.
    pub keep_bytes: u64,
    /// The peer requests a snapshot after this many entries.
    pub snapshot_each_entries: u64,
    /// The peer requests a snapshot after this many bytes of entries.
    pub snapshot_each_bytes: u64,
    /// A larger snapshot is refused, because it must fit into one message.
    pub snapshot_bytes_max: usize,
    /// Number of inputs that may wait for the disk. Further inputs are dropped.
    pub queue_inputs_max: usize,
}

impl PeerOptions {
    /// Returns the default options.
    ///
    /// A leader sends a heartbeat every 100 ms, and followers start an election after 500 ms to 1 s
    /// without one. With a shorter timeout, a node with a slow disk or a busy CPU would lose its
    /// leadership after a short pause.
    pub fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            names: BTreeSet::new(),
            seed,
            tick: Duration::from_millis(50),
            election_ticks: 10,
            heartbeat_ticks: 2,
            message_bytes_max: 1 << 20,
            appends_in_flight_max: 64,
            uncommitted_bytes_max: 16 << 20,
            record_bytes_max: 256 << 10,
            keep_entries: 10_000,
            keep_bytes: 8 << 20,
            snapshot_each_entries: 2_000,
            snapshot_each_bytes: 8 << 20,
            snapshot_bytes_max: 16 << 20,
            queue_inputs_max: 4_096,
        }
    }

    /// Returns the options of a node that acts on Kafka.
    ///
    /// Followers wait 1 to 2 s before an election. That is longer than a plan is valid
    /// (`PLAN_VALID_FOR`), so a deposed leader has stopped sending to Kafka before the next leader
    /// starts. A failed leader is still replaced within 3 s, unless the vote is split twice in a
    /// row.
    pub fn for_trio(id: NodeId, seed: u64) -> Self {
        Self {
            election_ticks: 20,
            ..Self::new(id, seed)
        }
    }

    /// Returns the options of a node that runs alone. It need not wait for another leader.
    pub fn for_single_node(id: NodeId) -> Self {
        Self {
            election_ticks: 3,
            ..Self::new(id, 0)
        }
    }

    pub(super) fn check(&self) -> Result<(), StartError> {
        let refuse = |reason| Err(StartError::Options(reason));
        if self.id == NodeId(0) {
            return refuse("the node id is 0");
        }

        if self.heartbeat_ticks == 0 || self.election_ticks <= self.heartbeat_ticks {
            return refuse(
                "election_ticks must be greater than heartbeat_ticks, and heartbeat_ticks at \
                 least 1",
            );
        }

        if self.appends_in_flight_max == 0
            || self.queue_inputs_max == 0
            || self.record_bytes_max == 0
        {
            return refuse("a limit is 0");
        }

        if self.uncommitted_bytes_max < self.message_bytes_max {
            return refuse("uncommitted_bytes_max must not be less than message_bytes_max");
        }

        Ok(())
    }

    pub(super) fn to_raft(&self, applied: RaftIndex) -> raft::Config {
        raft::Config {
            id: self.id.0,
            election_tick: self.election_ticks,
            heartbeat_tick: self.heartbeat_ticks,
            applied: applied.0,
            max_size_per_msg: self.message_bytes_max,
            max_inflight_msgs: self.appends_in_flight_max,
            check_quorum: true,
            pre_vote: true,
            min_election_tick: self.election_ticks,
            max_election_tick: self.election_ticks.saturating_mul(2),
            max_uncommitted_size: self.uncommitted_bytes_max,
            max_committed_size_per_ready: self.uncommitted_bytes_max,
            // Followers receive all pieces of a large record in one message and sync them with one
            // disk write.
            batch_append: true,
            ..raft::Config::default()
        }
    }
}

/// The whole state up to an index.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SnapshotData {
    /// The last index that the state contains. It is 0 only on a node that waits to join.
    pub index: RaftIndex,
    pub term: Term,
    pub members: Members,
    pub trio: TrioId,
    /// The encoded state. Empty in a new trio.
    pub state: Bytes,
}

/// What a store has read from the disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecoveredState {
    pub hard_state: HardState,
    pub snapshot: SnapshotData,
    /// The position just before the first entry.
    pub compacted_to: LogPosition,
    /// The entries after that position, without gaps.
    pub entries: Vec<LogEntry>,
}

impl RecoveredState {
    /// Applies one write as every store must: the result is what the store would read back after
    /// the write.
    pub fn apply_write(&mut self, write: Persist) {
        if let Some(state) = write.hard_state {
            self.hard_state = state;
        }

        match write.snapshot {
            Some(SnapshotWrite::Own(snapshot)) => self.snapshot = snapshot,
            Some(SnapshotWrite::Received(snapshot)) => {
                self.compacted_to = LogPosition {
                    index: snapshot.index,
                    term: snapshot.term,
                };
                self.entries.clear();
                self.snapshot = snapshot;
            }
            None => {}
        }

        if let Some(first) = write.entries.first() {
            while self
                .entries
                .last()
                .is_some_and(|entry| first.index <= entry.index)
            {
                self.entries.pop();
            }
            self.entries.extend(write.entries);
        }

        if let Some(cut) = write.compact_up_to
            && let Some(entry) = self.entries.iter().find(|entry| entry.index == cut)
        {
            self.compacted_to = LogPosition {
                index: cut,
                term: entry.term,
            };
            self.entries.retain(|entry| cut < entry.index);
        }
    }

    /// Returns the initial state of a new trio, which is the same on each of its nodes.
    pub fn new_trio(voters: BTreeSet<NodeId>) -> Self {
        let trio = TrioId::founded_by(&voters);
        let mut first = Self::bootstrap(Members::voters(voters));
        first.snapshot.trio = trio;
        first
    }

    /// Continues this log in a new trio, whose only voter is `id`, with `records` as the next entries.
    ///
    /// All entries count as committed, because the lost nodes may have committed any of them.
    pub fn into_new_trio(mut self, id: NodeId, records: Vec<Bytes>) -> Self {
        self.snapshot.members = Members::voters([id]);
        self.snapshot.trio = TrioId::founded_by(&self.snapshot.members.voters);

        // Blank out the member changes in the log. Raft would otherwise apply them again, and bring
        // back the lost members.
        for entry in &mut self.entries {
            if entry.kind == EntryKind::Members {
                entry.kind = EntryKind::Record;
                entry.bytes = Bytes::new();
            }
        }

        let term = self.hard_state.term;
        for bytes in records {
            self.entries.push(LogEntry {
                index: RaftIndex(self.last_index().0.saturating_add(1)),
                term,
                kind: EntryKind::Record,
                bytes,
            });
        }
        self.hard_state = HardState {
            term,
            vote: None,
            commit: self.last_index(),
        };
        self
    }

    /// Returns the stored trio and members, which decide whether another node may connect while
    /// this node's peer has not started yet.
    pub fn admission(&self, raft_id: NodeId) -> Admission {
        Admission {
            own: Standing {
                raft_id,
                trio: self.snapshot.trio,
                applied: self.snapshot.index,
            },
            members: self.snapshot.members.clone(),
        }
    }

    /// Returns the initial state of a Raft group without a [`TrioId`], such as a single node.
    ///
    /// The log begins at index 1 with a snapshot that lists the members. A node that joins later
    /// has nothing at index 1, so it receives a snapshot instead of replaying member changes.
    pub fn bootstrap(members: Members) -> Self {
        let first = LogPosition {
            index: RaftIndex(1),
            term: Term(1),
        };
        Self {
            hard_state: HardState {
                term: first.term,
                vote: None,
                commit: first.index,
            },
            snapshot: SnapshotData {
                index: first.index,
                term: first.term,
                members,
                trio: TrioId::default(),
                state: Bytes::new(),
            },
            compacted_to: first,
            entries: Vec::new(),
        }
    }

    /// Returns the state of an empty node, which joins a trio or founds one with two others.
    pub fn awaiting_admission() -> Self {
        Self::default()
    }

    /// Returns the index of the last entry, or of the last compacted one if the log is empty.
    pub fn last_index(&self) -> RaftIndex {
        self.entries
            .last()
            .map_or(self.compacted_to.index, |entry| entry.index)
    }

    /// Raises the commit index to the snapshot's index, which is always committed. The commit index
    /// is written without a sync and may be older after a crash, and raft-rs panics if applied
    /// entries lie beyond it.
    pub fn with_commit_raised(mut self) -> Self {
        self.hard_state.commit = self.hard_state.commit.max(self.snapshot.index);
        self
    }

    /// Checks that the state is consistent. raft-rs would panic on most contradictions.
    pub fn check(&self) -> Result<(), StartError> {
        let awaiting_admission = self.snapshot.index == RaftIndex(0);
        if awaiting_admission
            && *self
                != (Self {
                    hard_state: self.hard_state,
                    ..Self::default()
                })
        {
            return Err(StartError::NoSnapshot);
        }

        if !awaiting_admission {
            self.snapshot.members.check().map_err(StartError::Members)?;
        }

        self.check_entries()?;
        let last = self.last_index();
        let snapshot = &self.snapshot;
        if snapshot.index < self.compacted_to.index || last < snapshot.index {
            return Err(StartError::Gap {
                wanted: snapshot.index,
                found: last.min(self.compacted_to.index),
            });
        }

        let entry = self
            .entries
            .iter()
            .find(|entry| entry.index == snapshot.index);
        let log_term = entry.map_or(self.compacted_to.term, |entry| entry.term);
        if log_term != snapshot.term {
            return Err(StartError::SnapshotTerm {
                index: snapshot.index,
                log: log_term,
                snapshot: snapshot.term,
            });
        }

        if last < self.hard_state.commit {
            return Err(StartError::CommitBeyondLog {
                commit: self.hard_state.commit,
                last,
            });
        }

        Ok(())
    }

    fn check_entries(&self) -> Result<(), StartError> {
        let mut previous = self.compacted_to;
        for entry in &self.entries {
            let expected = RaftIndex(previous.index.0.saturating_add(1));
            if entry.index != expected {
                return Err(StartError::Gap {
                    wanted: expected,
                    found: entry.index,
                });
            }

            if entry.term < previous.term || entry.kind == EntryKind::Unspecified {
                return Err(StartError::BadEntry(entry.index));
            }

            previous = LogPosition {
                index: entry.index,
                term: entry.term,
            };
        }

        if self.hard_state.term < previous.term {
            return Err(StartError::TermBehindLog {
                term: self.hard_state.term,
                log: previous.term,
            });
        }

        Ok(())
    }
}

/// Why a peer does not start. Except for [`StartError::Options`], the data directory must be
/// replaced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    #[error("invalid Raft options: {0}")]
    Options(&'static str),
    #[error("the Raft log has entries but no snapshot; {REJOIN}")]
    NoSnapshot,
    #[error("the snapshot has an invalid list of members ({0}); {REJOIN}")]
    Members(&'static str),
    #[error("entry {wanted} is missing in the Raft log (the next one is {found}); {REJOIN}")]
    Gap { wanted: RaftIndex, found: RaftIndex },
    /// The entry's kind is unknown, or its term is lower than that of the entry before it.
    #[error("entry {0} of the Raft log is invalid; {REJOIN}")]
    BadEntry(RaftIndex),
    #[error(
        "entry {index} has term {log} in the Raft log but {snapshot} in the snapshot; {REJOIN}"
    )]
    SnapshotTerm {
        index: RaftIndex,
        log: Term,
        snapshot: Term,
    },
    #[error("entries up to {commit} are committed, but the Raft log ends at {last}; {REJOIN}")]
    CommitBeyondLog { commit: RaftIndex, last: RaftIndex },
    #[error(
        "the newest known term is {term}, but the Raft log has an entry of term {log}; {REJOIN}"
    )]
    TermBehindLog { term: Term, log: Term },
    #[error("raft-rs refused to start: {0}")]
    Raft(String),
}

/// The advice for a damaged data directory. The directory may have lost a vote of this node, so it
/// must not be used again.
const REJOIN: &str =
    "the disk lost or changed data: move the data directory away and run `tanist node init`";

#[cfg(test)]
mod tests {
    use super::*;

    fn recovered() -> RecoveredState {
        let mut recovered =
            RecoveredState::bootstrap(Members::voters([NodeId(1), NodeId(2), NodeId(3)]));
        let entry = |index| LogEntry {
            index,
            term: Term(2),
            kind: EntryKind::Record,
            bytes: Bytes::from_static(b"x"),
        };
        recovered.entries = (2..=5).map(RaftIndex).map(entry).collect();
        recovered.hard_state = HardState {
            term: Term(2),
            vote: Some(NodeId(1)),
            commit: RaftIndex(4),
        };

        recovered
    }

    #[test]
    fn consistent_state_is_accepted() {
        assert_eq!(recovered().check(), Ok(()));
        assert_eq!(RecoveredState::awaiting_admission().check(), Ok(()));
    }

    #[test]
    fn node_that_waits_to_join_may_have_a_term() {
        let mut waiting = RecoveredState::awaiting_admission();
        waiting.hard_state = HardState {
            term: Term(9),
            vote: None,
            commit: RaftIndex(0),
        };
        assert_eq!(waiting.check(), Ok(()));
    }

    #[test]
    fn contradiction_in_recovered_state_is_reported() {
        let error_after = |change: fn(&mut RecoveredState)| {
            let mut state = recovered();
            change(&mut state);
            state.check().expect_err("a contradiction").to_string()
        };
        for (error, expected) in [
            (
                error_after(|s| drop(s.entries.remove(1))),
                "entry 3 is missing",
            ),
            (
                error_after(|s| s.entries[3].term = Term(1)),
                "entry 5 of the Raft log is invalid",
            ),
            (
                error_after(|s| s.hard_state.commit = RaftIndex(9)),
                "committed, but the Raft log ends at 5",
            ),
            (
                error_after(|s| s.hard_state.term = Term(1)),
                "newest known term is 1",
            ),
            (
                error_after(|s| s.snapshot.term = Term(3)),
                "term 1 in the Raft log but 3 in the snapshot",
            ),
            (
                error_after(|s| s.snapshot.index = RaftIndex(7)),
                "entry 7 is missing",
            ),
            (
                error_after(|s| s.snapshot = SnapshotData::default()),
                "no snapshot",
            ),
            (
                error_after(|s| s.snapshot.members = Members::default()),
                "there are no voters",
            ),
        ] {
            assert!(
                error.contains(expected),
                "{error:?} should contain {expected:?}"
            );
            assert!(
                error.contains("tanist node init"),
                "{error:?} should tell the operator to rejoin"
            );
        }
    }

    #[test]
    fn commit_index_is_raised_to_snapshot_index() {
        let mut state = recovered();
        state.snapshot.index = RaftIndex(5);
        state.snapshot.term = Term(2);
        assert_eq!(state.with_commit_raised().hard_state.commit, RaftIndex(5));
    }
}
