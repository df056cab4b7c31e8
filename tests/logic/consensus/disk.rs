//! A simulated disk. A crash keeps only some of the unsynced writes, the last one in part.
//!
//! The real store writes each [`Persist`] in one transaction and never reads back a part of one
//! (the test `raft_store` checks this). Here, a partly written one must either be harmless or be
//! refused by `RecoveredState::check`. If it is refused, the disk keeps its previous state.

use tanist_consensus::wire::EntryKind;
use tanist_consensus::{Persist, PersistToken, RecoveredState};
use tanist_model::basics::ids::RaftIndex;

/// Whether the disk syncs writes before it confirms them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Honesty {
    /// Confirmed writes survive a crash.
    Honest,
    /// The disk confirms writes at once and only sometimes syncs them.
    AcknowledgesBeforeSyncing,
}

#[derive(Debug)]
pub(crate) struct Disk {
    durable: RecoveredState,
    volatile: Vec<Persist>,
    honesty: Honesty,
    pub(crate) torn: Torn,
}

/// How many partly written disk writes were accepted or refused after a crash.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Torn {
    /// The check accepted them, and the node continued with them.
    pub(crate) taken: u64,
    pub(crate) refused: u64,
}

impl Disk {
    pub(crate) fn new(durable: RecoveredState, honesty: Honesty) -> Self {
        Self {
            durable,
            volatile: Vec::new(),
            honesty,
            torn: Torn::default(),
        }
    }

    /// Accepts a write without syncing it.
    pub(crate) fn write(&mut self, persist: Persist) {
        self.volatile.push(persist);
    }

    /// Confirms a write. If it asked for a sync, it and all earlier writes now survive a crash.
    pub(crate) fn done(&mut self, token: PersistToken, lie: bool) {
        let skips_sync = lie && self.honesty == Honesty::AcknowledgesBeforeSyncing;
        let sync_requested = self
            .volatile
            .iter()
            .any(|write| write.token == token && write.must_sync);
        if sync_requested && !skips_sync {
            let count = self
                .volatile
                .iter()
                .position(|write| write.token == token)
                .map_or(0, |at| at + 1);
            self.sync(count);
        }
    }

    /// Crashes: some of the unsynced writes survive, and the next one survives in part.
    pub(crate) fn crash(&mut self, chance: u64) {
        let choices = u64::try_from(self.volatile.len()).unwrap() + 1;
        self.sync(usize::try_from(chance % choices).unwrap());
        if let Some(next) = self.volatile.drain(..).next() {
            let mut partly_written = self.durable.clone();
            apply(&mut partly_written, torn(next, chance / choices));
            if partly_written.check().is_ok() {
                self.torn.taken += 1;
                self.durable = partly_written;
            } else {
                self.torn.refused += 1;
            }
        }
    }

    pub(crate) fn read_back(&self) -> RecoveredState {
        assert!(
            self.volatile.is_empty(),
            "a node must read its disk before it writes"
        );
        self.durable.clone()
    }

    fn sync(&mut self, count: usize) {
        for write in self.volatile.drain(..count) {
            apply(&mut self.durable, write);
            assert!(
                self.durable.compacted_to.index <= self.durable.snapshot.index,
                "only entries that a snapshot covers may be deleted"
            );
        }
    }
}

/// Returns some parts of a write, with only the first of its entries.
fn torn(write: Persist, chance: u64) -> Persist {
    let keep = |bit: u32| chance >> bit & 1 == 1;
    let Persist {
        token,
        hard_state,
        mut entries,
        snapshot,
        compact_up_to,
        must_sync,
    } = write;

    let choices = u64::try_from(entries.len()).unwrap() + 1;
    entries.truncate(usize::try_from((chance >> 8) % choices).unwrap());
    Persist {
        token,
        hard_state: hard_state.filter(|_| keep(0)),
        entries,
        snapshot: snapshot.filter(|_| keep(1)),
        compact_up_to: compact_up_to.filter(|_| keep(2)),
        must_sync,
    }
}

/// Applies a write and checks it.
fn apply(durable: &mut RecoveredState, write: Persist) {
    assert!(
        write
            .entries
            .iter()
            .all(|entry| entry.kind != EntryKind::Unspecified)
    );
    let compacts = write.compact_up_to.is_some();
    durable.apply_write(write);
    assert!(!compacts || RaftIndex(0) < durable.compacted_to.index);
}
