//! The records that an election would delete, and their limit.
//!
//! A new leader deletes the records that it lacks. Producers with acks=1 were told that Kafka had
//! stored them. Kafka does not tell which `acks` producers use, so all records count.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Each partition has a limit for the records that its new leader may lack. This constant limits
/// the records beyond those limits, summed over all partitions and all plans of one failover,
/// failback or change.
pub const EXCESS_RECORDS_MAX: u64 = 1_000;

/// The lowest limit for the records that the new leader of a partition may lack. It applies to
/// partitions with little traffic. Producers with acks=all that write rarely stay below it.
const PARTITION_LIMIT_RECORDS_MIN: u64 = 10;

/// What an in-sync follower lacks of its leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MissingRecords {
    /// The records in the leader's last reading that the follower is not known to have.
    pub records: u64,
    /// How many records the follower lacked just after a reading of the leader's log end offset.
    /// The follower has fetched some of them since, but a running leader has written as many new
    /// ones. 0 until the lag is measured.
    pub lag_records: u64,
    /// How many records the follower may lack in this partition. See [`partition_limit`].
    pub limit_records: u64,
}

impl MissingRecords {
    /// Returns whether the follower lags by more than its partition may lack.
    pub fn lags_beyond_limit(self) -> bool {
        self.lag_records > self.limit_records
    }
}

/// Returns how many records the new leader of a partition may lack: one second of the traffic that
/// the partition had before its followers fell behind.
///
/// Producers with acks=all stay below this limit, because a broker reads no further request of such
/// a producer while one waits for the followers. The newest rate would be a bad limit: it collapses
/// while these producers wait, and a burst of records would raise its own limit.
pub fn partition_limit(earlier_records_per_s: u64) -> u64 {
    earlier_records_per_s.max(PARTITION_LIMIT_RECORDS_MIN)
}
