//! A simulated disk: writes are lost in a crash until they are synced, and the disk may stall, fill
//! up, fail or be damaged.

use std::time::Duration;

use tanist_consensus::{Persist, PersistToken, RecoveredState};
use tanist_model::basics::time::Timestamp;

use super::sim_rng::SimRng;

/// Duration of a sync on a healthy disk. 147 us was measured on an idle one; a busy one takes
/// milliseconds.
pub(crate) const SYNC_TIME: (Duration, Duration) =
    (Duration::from_micros(150), Duration::from_millis(2));

/// A way in which the disk of a simulated Tanist node fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskFault {
    /// Writes get no response until the fault ends.
    Stalled,
    /// Each sync takes this much longer.
    Slow(Duration),
    Full,
    /// A sync fails, and everything since the last sync is lost.
    SyncFails,
    /// The stored data is damaged, so the store does not open.
    Corrupt,
    /// The process ends, and the node gets an empty disk.
    Lost,
}

/// Whether synced data survives a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SyncDurability {
    Durable,
    /// Synced data stays in the disk's cache and is lost.
    CachedOnly,
}

#[derive(Debug)]
pub(crate) struct Disk {
    durable: RecoveredState,
    volatile: Vec<Persist>,
    pub(crate) fault: Option<DiskFault>,
    sync_durability: SyncDurability,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteCompletion {
    At(Timestamp),
    /// The write completes once the disk no longer stalls.
    AfterStall,
    Failed,
}

impl Disk {
    pub(crate) fn new(durable: RecoveredState, sync_durability: SyncDurability) -> Self {
        Self {
            durable,
            volatile: Vec::new(),
            fault: None,
            sync_durability,
        }
    }

    /// Accepts a write. It is lost in a crash until [`Self::complete`] is called.
    pub(crate) fn write(
        &mut self,
        now: Timestamp,
        persist: Persist,
        sync_time: Duration,
    ) -> WriteCompletion {
        let takes = if persist.must_sync {
            sync_time
        } else {
            Duration::from_micros(50)
        };
        self.volatile.push(persist);
        match self.fault {
            None => WriteCompletion::At(now.plus(takes)),
            Some(DiskFault::Slow(more)) => {
                WriteCompletion::At(now.plus(takes.saturating_add(more)))
            }
            Some(DiskFault::Stalled) => WriteCompletion::AfterStall,
            Some(DiskFault::Full | DiskFault::SyncFails | DiskFault::Corrupt | DiskFault::Lost) => {
                WriteCompletion::Failed
            }
        }
    }

    /// Completes a write. If it asked for a sync, it and all earlier writes are now durable.
    pub(crate) fn complete(&mut self, token: PersistToken) {
        let synced = self
            .volatile
            .iter()
            .position(|write| write.token == token && write.must_sync);
        if let Some(at) = synced
            && self.sync_durability == SyncDurability::Durable
        {
            self.sync(at.saturating_add(1));
        }
    }

    /// Simulates a crash: only some of the oldest unsynced writes survive.
    pub(crate) fn crash(&mut self, rng: &mut SimRng) {
        let most = u64::try_from(self.volatile.len())
            .unwrap_or(u64::MAX)
            .saturating_add(1);
        let surviving = match self.sync_durability {
            SyncDurability::Durable => usize::try_from(rng.below(most)).unwrap_or(0),
            SyncDurability::CachedOnly => 0,
        };
        self.sync(surviving);
        self.volatile.clear();
    }

    /// Replaces this disk with an empty and healthy one.
    pub(crate) fn wipe(&mut self) {
        *self = Self::new(RecoveredState::awaiting_admission(), self.sync_durability);
    }

    pub(crate) fn log_len(&self) -> usize {
        self.durable.entries.len()
    }

    /// Returns the durable state, or `None` if it is damaged.
    pub(crate) fn recover(&self) -> Option<RecoveredState> {
        (self.fault != Some(DiskFault::Corrupt)).then(|| self.durable.clone())
    }

    fn sync(&mut self, count: usize) {
        let count = count.min(self.volatile.len());
        for write in self.volatile.drain(..count) {
            self.durable.apply_write(write);
        }
    }
}
