//! Records that a partition has lost, and the leader epochs that show it.

use std::collections::{BTreeMap, BTreeSet};

use crate::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::basics::time::Timestamp;

/// Acknowledged records that the present leader of a partition does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostRecords {
    /// At least so many: records that came after the last reading of the old leader are not
    /// counted.
    pub records: u64,
    pub old_leader: BrokerId,
    pub new_leader: BrokerId,
    pub noticed_at: Timestamp,
}

/// Returns the former leaders, whose disks may still have the records.
pub fn brokers_with_lost_records(lost: &BTreeMap<PartitionId, LostRecords>) -> BTreeSet<BrokerId> {
    lost.values()
        .filter(|loss| loss.old_leader != loss.new_leader)
        .map(|loss| loss.old_leader)
        .collect()
}

/// Asks a leader where an earlier epoch ends in its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochQuery {
    pub earlier: LeaderEpoch,
    /// The broker responds only if it leads in this epoch, or with `None` in any.
    pub current: Option<LeaderEpoch>,
}

/// A leader's response to an [`EpochQuery`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderEpochEnd {
    /// The newest epoch in the log up to the requested one, or the requested one if there is none.
    pub epoch: LeaderEpoch,
    /// Where the next epoch of the log begins.
    pub end: Offset,
}

/// The queries that one leader has received, and its responses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochEndsReading {
    pub queries: BTreeMap<PartitionId, EpochQuery>,
    /// Partitions with an error are missing.
    pub ends: BTreeMap<PartitionId, LeaderEpochEnd>,
}
