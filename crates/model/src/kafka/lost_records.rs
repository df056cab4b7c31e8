//! Records that a partition has lost, and the leader epochs that show it.

use std::collections::{BTreeMap, BTreeSet};

use crate::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::basics::time::Timestamp;

/// Acknowledged records that the present leader of a partition does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostRecords {
    /// A lower bound for the number of lost records. Records that the old leader got after its last
    /// reading are not counted.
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
    /// The broker responds only if it leads the partition in this epoch. With `None`, it responds
    /// if it leads in any epoch.
    pub current: Option<LeaderEpoch>,
}

/// A leader's response to an [`EpochQuery`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderEpochEnd {
    /// The newest epoch in the log that is not later than the requested one. If the log has no such
    /// epoch, this is the requested epoch.
    pub epoch: LeaderEpoch,
    /// Where the next epoch of the log begins.
    pub end: Offset,
}

/// The queries that one leader has received, and its responses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochEndsReading {
    pub queries: BTreeMap<PartitionId, EpochQuery>,
    /// The leader's response for each partition. Partitions with an error are missing.
    pub ends: BTreeMap<PartitionId, LeaderEpochEnd>,
}
