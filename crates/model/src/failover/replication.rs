//! Which members of an ISR would not fetch from a new leader.
//!
//! A new leader waits for each member for the whole `replica.lag.time.max.ms`, and so do writes
//! with `acks=all`. If too few members remain after that, these writes fail until somebody removes
//! the cause.

use std::collections::BTreeSet;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::finding_kind::FindingKind;
use crate::basics::ids::{BrokerId, PartitionId};
use crate::kafka::metadata::{Partition, PartitionSet};

/// Why an election should wait for a broker: it would not fetch a partition in a new leader epoch,
/// or has not replicated enough.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ElectionObstacle {
    /// Its replication throttle as a follower is below its traffic.
    Throttle,
    /// It responds, but has a failure that stops its fetches.
    Finding(FindingKind),
    /// Writes to the partition wait for it already, and a new leader is no cure.
    Stalled,
    /// It leads the partition now, and has dropped out of the ISRs of other leaders.
    LeftIsrs,
    /// It would lead, and lacks more records than [the limit](super::missing_records).
    MissingRecords,
    /// It leads the partition now and may take records, but Tanist cannot read how many.
    UnreadLeader,
    /// It leads the partition now, and is not known to have the newest metadata. Until it learns of
    /// an election, it acknowledges `acks=1` records that it then deletes.
    LeaderLacksMetadata,
}

/// Members of an ISR for which an election should wait, all for the same cause.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct BlockingFollowers {
    pub cause: ElectionObstacle,
    pub brokers: BTreeSet<BrokerId>,
    /// For [`ElectionObstacle::MissingRecords`]: how many records they lack together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
}

impl BlockingFollowers {
    /// Returns whether the election could delete too many records, or an unknown number.
    pub fn may_lack_records(&self) -> bool {
        matches!(
            self.cause,
            ElectionObstacle::MissingRecords
                | ElectionObstacle::UnreadLeader
                | ElectionObstacle::LeaderLacksMetadata
        )
    }

    /// Returns all but the number of records, which changes with each reading.
    pub fn without_number(&self) -> (ElectionObstacle, &BTreeSet<BrokerId>) {
        (self.cause, &self.brokers)
    }
}

/// What can end the wait of a stuck partition for a follower that does not fetch.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
// The frozen schemas in `proto` have this name.
#[serde(rename = "Cure", rename_all = "snake_case")]
pub enum StuckRemedy {
    /// Enough other followers fetch.
    RemoveFromIsr(BrokerId),
    /// The follower is needed, or none fetches. It has all acknowledged records, and as the leader
    /// it no longer has to fetch.
    Elect(BrokerId),
}

/// A broker's throttle as a follower, if it is below what producers write, or if that is not
/// measured yet and may reach it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExhaustedThrottle {
    /// The partitions in which the broker's replica is throttled.
    pub partitions: Arc<PartitionSet>,
    /// If `false`, it is used up only when the broker also replicates the partitions that it leads.
    pub is_used_up_now: bool,
    /// Whether it counts as used up only because some traffic is not measured yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unmeasured: bool,
}

impl ExhaustedThrottle {
    /// Returns whether this throttle of `broker` would keep it from fetching a partition from a new
    /// leader. The guard and all answers about elections ask this question.
    pub fn holds_back(&self, broker: BrokerId, id: &PartitionId, partition: &Partition) -> bool {
        (self.is_used_up_now || partition.leader == Some(broker)) && self.partitions.contains(id)
    }
}

/// The [`ExhaustedThrottle`]s that matter for an answer or an alert.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
pub struct TightThrottle {
    /// The brokers whose throttle as a follower is below their traffic.
    pub brokers: BTreeSet<BrokerId>,
    /// The brokers for which that is not known, because their traffic is not measured yet.
    pub unmeasured: BTreeSet<BrokerId>,
    /// The topics whose throttle has to be lifted.
    pub topics: BTreeSet<String>,
}
