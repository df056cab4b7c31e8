//! The records that an election would delete, and their limit.
//!
//! A new leader deletes the records that it lacks. Producers with acks=1 were told that Kafka had
//! stored them. Kafka does not tell which `acks` producers use, so all records count.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What partitions lack beyond their own limits may add up to this in a whole failover, failback or
/// change. All plans of it share the sum.
pub const EXCESS_RECORDS_MAX: u64 = 1_000;

/// The limit of a quiet partition. Producers with acks=all that write rarely stay below it.
const PARTITION_LIMIT_RECORDS_MIN: u64 = 10;

/// What an in-sync follower lacks of its leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MissingRecords {
    /// The records in the leader's last reading that the follower is not known to have.
    pub records: u64,
    /// What the follower lacked just after a reading of the leader. It has fetched some of these
    /// records since, but a leader that runs has written as many. 0 until that is measured.
    pub lag_records: u64,
    /// See [`partition_limit`].
    pub limit_records: u64,
}

impl MissingRecords {
    /// Returns whether the follower lags by more than its partition may lack.
    pub fn lags_beyond_limit(self) -> bool {
        self.lag_records > self.limit_records
    }
}

/// Returns how many records one partition may lack: a second of the traffic that it had before its
/// followers fell behind.
///
/// A broker reads no further request of a producer with acks=all while one waits, so these
/// producers add less than that. The newest rate will not do: it collapses when they wait, and would
/// let a burst excuse itself.
pub fn partition_limit(earlier_records_per_s: u64) -> u64 {
    earlier_records_per_s.max(PARTITION_LIMIT_RECORDS_MIN)
}
