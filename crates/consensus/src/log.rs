//! The Raft log in memory, as raft-rs reads it: a snapshot and all entries since the log was last
//! compacted.
//!
//! The entries may not be on the disk yet. [`super::Peer`] tells raft-rs which ones are.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{Entry, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::convert;
use super::io::{HardState, LogPosition};
use super::start::SnapshotData;
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// The part of the log that is in memory.
#[derive(Debug)]
pub struct MemLog {
    hard_state: HardState,
    snapshot: SnapshotData,
    compacted_to: LogPosition,
    entries: VecDeque<Entry>,
    /// Set if a node needs a newer snapshot. A `Cell`, because raft-rs only lends the log
    /// immutably.
    newer_snapshot_wanted: Cell<bool>,
}

impl MemLog {
    pub(super) fn new(
        hard_state: HardState,
        snapshot: SnapshotData,
        compacted_to: LogPosition,
        entries: VecDeque<Entry>,
    ) -> Self {
        Self {
            hard_state,
            snapshot,
            compacted_to,
            entries,
            newer_snapshot_wanted: Cell::new(false),
        }
    }

    pub(super) fn newest_snapshot(&self) -> &SnapshotData {
        &self.snapshot
    }

    /// Returns whether a node needs a newer snapshot than this log has, and clears that flag.
    pub(super) fn take_newer_snapshot_wanted(&self) -> bool {
        self.newer_snapshot_wanted.take()
    }

    /// Returns the index of the newest entry, or of the compaction point if there are no entries.
    pub(super) fn newest_index(&self) -> u64 {
        self.compacted_to
            .index
            .0
            .saturating_add(u64::try_from(self.entries.len()).unwrap_or(u64::MAX))
    }

    pub(super) fn set_hard_state(&mut self, state: HardState) {
        self.hard_state = state;
    }

    /// Appends entries and replaces those at the same or a higher index. raft-rs passes entries
    /// without gaps.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        let kept = first
            .index
            .minus(self.compacted_to.index.0.saturating_add(1));
        self.entries
            .truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.entries.extend(entries.iter().cloned());
    }

    pub(super) fn install(&mut self, snapshot: SnapshotData) {
        self.compacted_to = LogPosition {
            index: snapshot.index,
            term: snapshot.term,
        };
        self.hard_state.commit = self.hard_state.commit.max(snapshot.index);
        self.entries.clear();
        self.snapshot = snapshot;
    }

    /// Stores a snapshot that this node has created. Of the entries that the snapshot covers, keeps
    /// the newest ones up to a total size of `bytes_max`.
    pub(super) fn set_snapshot(&mut self, snapshot: SnapshotData, bytes_max: u64) {
        let covered = snapshot.index.0.minus(self.compacted_to.index.0);
        let covered = usize::try_from(covered)
            .unwrap_or(usize::MAX)
            .min(self.entries.len());
        let mut kept_bytes = 0_u64;
        let mut kept = 0_usize;
        for entry in self.entries.range(..covered).rev() {
            kept_bytes = kept_bytes.saturating_add(size_of_entry(entry));
            if kept_bytes > bytes_max {
                break;
            }
            kept = kept.saturating_add(1);
        }

        for removed in self.entries.drain(..covered.minus(kept)) {
            self.compacted_to = LogPosition {
                index: RaftIndex(removed.index),
                term: Term(removed.term),
            };
        }

        self.snapshot = snapshot;
    }

    /// Returns the term at this index, if the index is in the log or at its compaction point.
    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.compacted_to.index.0 {
            return Some(self.compacted_to.term.0);
        }
        self.entry(index).map(|entry| entry.term)
    }

    fn entry(&self, index: u64) -> Option<&Entry> {
        let offset = index
            .checked_sub(self.compacted_to.index.0)?
            .checked_sub(1)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    fn first(&self) -> u64 {
        self.compacted_to.index.0.saturating_add(1)
    }
}

/// Returns the memory that an entry needs, with an estimate of what raft-rs adds to its data.
pub(super) fn size_of_entry(entry: &Entry) -> u64 {
    const OVERHEAD_BYTES: u64 = 128;
    u64::try_from(entry.data.len())
        .unwrap_or(u64::MAX)
        .saturating_add(OVERHEAD_BYTES)
}

impl Storage for MemLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        // raft-rs starts at the snapshot and applies all later member changes again.
        let members = convert::members_to_raft(&self.snapshot.members);
        Ok(RaftState::new(
            convert::hard_state_to_raft(&self.hard_state),
            members,
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first() {
            return Err(StorageError::Compacted.into());
        }
        if high > self.newest_index().saturating_add(1) || low > high {
            return Err(StorageError::Unavailable.into());
        }

        let offset = |index: u64| usize::try_from(index.minus(self.first())).unwrap_or(usize::MAX);
        let mut entries: Vec<Entry> = self
            .entries
            .range(offset(low)..offset(high))
            .cloned()
            .collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.term_at(index) {
            Some(term) => Ok(term),
            None if index < self.compacted_to.index.0 => Err(StorageError::Compacted.into()),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.newest_index())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let newest = &self.snapshot;
        // Ask for a new snapshot if the present one is too old for the receiver. A node refuses a
        // snapshot that does not list it as a member, which happens to a learner that was added
        // later.
        if newest.index.0 == 0
            || newest.index.0 < request_index
            || !newest.members.all().contains(&NodeId(to))
        {
            self.newer_snapshot_wanted.set(true);
            // raft-rs asks again after this error. It would panic on others.
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(convert::snapshot_to_raft(newest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Members;

    fn entry(index: u64, term: u64) -> Entry {
        Entry {
            index,
            term,
            data: bytes::Bytes::from(vec![0; 72]),
            ..Entry::default()
        }
    }

    fn snapshot(index: u64, term: u64) -> SnapshotData {
        let members = Members::voters([NodeId(1), NodeId(2)]);
        SnapshotData {
            index: RaftIndex(index),
            term: Term(term),
            members,
            state: bytes::Bytes::new(),
            ..SnapshotData::default()
        }
    }

    fn log() -> MemLog {
        let compacted_to = LogPosition {
            index: RaftIndex(1),
            term: Term(1),
        };
        MemLog::new(
            HardState::default(),
            snapshot(1, 1),
            compacted_to,
            (2..=11).map(|index| entry(index, 1)).collect(),
        )
    }

    fn read(log: &MemLog, low: u64, high: u64) -> raft::Result<Vec<u64>> {
        let entries = log.entries(low, high, None, GetEntriesContext::empty(false))?;
        Ok(entries.iter().map(|entry| entry.index).collect())
    }

    #[test]
    fn reading_removed_or_future_entries_returns_an_error() {
        let log = log();
        assert_eq!(read(&log, 1, 3), Err(StorageError::Compacted.into()));
        assert_eq!(read(&log, 2, 4).expect("in the log"), [2, 3]);
        assert_eq!(read(&log, 11, 13), Err(StorageError::Unavailable.into()));
        assert_eq!(log.term(0), Err(StorageError::Compacted.into()));
        assert_eq!(log.term(1), Ok(1));
        assert_eq!(log.term(12), Err(StorageError::Unavailable.into()));
    }

    #[test]
    fn conflicting_entries_are_replaced() {
        let mut log = log();
        log.append(&[entry(5, 2), entry(6, 2)]);
        assert_eq!(log.last_index(), Ok(6));
        assert_eq!(log.term(5), Ok(2));
        assert_eq!(log.term(4), Ok(1));
    }

    #[test]
    fn own_snapshot_removes_old_entries_above_size_limit() {
        let mut log = log();
        // Each entry counts as 200 bytes, so three fit.
        log.set_snapshot(snapshot(8, 1), 600);
        assert_eq!(log.first_index(), Ok(6));
        assert_eq!(log.term(5), Ok(1));
        assert_eq!(log.last_index(), Ok(11));
        log.set_snapshot(snapshot(11, 1), 0);
        assert_eq!((log.first_index(), log.last_index()), (Ok(12), Ok(11)));
        assert_eq!(log.term(11), Ok(1));
    }

    #[test]
    fn received_snapshot_replaces_the_log() {
        let mut log = log();
        log.install(snapshot(30, 4));
        assert_eq!((log.first_index(), log.last_index()), (Ok(31), Ok(30)));
        assert_eq!(log.term(30), Ok(4));
        assert_eq!(
            log.snapshot(30, 2)
                .expect("a snapshot")
                .get_metadata()
                .index,
            30
        );

        assert_eq!(
            log.snapshot(31, 2),
            Err(StorageError::SnapshotTemporarilyUnavailable.into())
        );
    }

    #[test]
    fn snapshot_is_not_sent_to_a_node_that_it_does_not_list() {
        let log = log();
        assert!(log.snapshot(0, 2).is_ok() && !log.take_newer_snapshot_wanted());
        assert_eq!(
            log.snapshot(0, 4),
            Err(StorageError::SnapshotTemporarilyUnavailable.into())
        );
        assert!(
            log.take_newer_snapshot_wanted() && !log.take_newer_snapshot_wanted(),
            "reading it resets it"
        );
    }
}
