//! Which members of an ISR would not fetch from a new leader.
//!
//! If a member of the ISR does not fetch, a new leader keeps it in the ISR for the whole
//! `replica.lag.time.max.ms`. Writes with `acks=all` wait during that time. If too few members
//! remain afterwards, these writes fail until somebody removes the cause.

use std::collections::BTreeSet;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::finding_kind::FindingKind;
use crate::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use crate::kafka::metadata::{Partition, PartitionSet};

/// Why an election should wait because of one broker. Either the broker would not fetch the
/// partition in a new leader epoch, or the election could delete too many records.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ElectionObstacle {
    /// The broker's follower replication throttle is lower than the traffic that it has to
    /// replicate.
    Throttle,
    /// The broker responds, but has a failure that stops its fetches.
    Finding(FindingKind),
    /// Writes to the partition wait for this follower already, and a new leader would not make it
    /// fetch.
    Stalled,
    /// The broker leads the partition now, and has dropped out of the ISRs of other leaders. So it
    /// would probably not fetch from a new leader either.
    LeftIsrs,
    /// The broker would become the leader, and lacks more records than [the
    /// limit](super::missing_records).
    MissingRecords,
    /// The broker leads the partition now and may still accept records. Tanist cannot read its log
    /// end offset, so it does not know how many records an election would delete.
    UnreadLeader,
    /// It leads the partition now, and is not known to have the newest metadata. Until it learns of
    /// an election, it acknowledges `acks=1` records that it then deletes. A change also waits for
    /// this reason while a member of an ISR has not applied its last elections.
    LeaderLacksMetadata,
}

/// Members of an ISR for which an election should wait, all for the same cause.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct BlockingFollowers {
    pub cause: ElectionObstacle,
    pub brokers: BTreeSet<BrokerId>,
    /// For [`ElectionObstacle::MissingRecords`]: how many records these brokers lack in total.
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

    /// Returns the cause and the brokers, for comparisons. It leaves out the number of records,
    /// which changes with each reading.
    pub fn without_number(&self) -> (ElectionObstacle, &BTreeSet<BrokerId>) {
        (self.cause, &self.brokers)
    }
}

/// How Tanist can unblock a stuck partition, whose writes with `acks=all` wait for a follower that
/// does not fetch.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum StuckRemedy {
    /// Take this follower out of the ISR. The followers that still fetch are enough for
    /// `min.insync.replicas`, so writes continue without it.
    RemoveFromIsr(BrokerId),
    /// Make this follower the leader. It has all acknowledged records, and a leader does not have
    /// to fetch. Tanist uses this if the follower cannot leave the ISR, because the partition needs
    /// it or because no other follower fetches.
    Elect(BrokerId),
}

/// A remedy that Tanist has applied to partitions whose writes waited. Whether it has helped is not
/// recorded: each node sees that in the high watermarks of the later leader epochs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriedRemedy {
    pub remedy: StuckRemedy,
    pub partitions: PartitionSet,
    /// The leader epoch that the remedy has ended.
    pub leader_epoch: LeaderEpoch,
}

/// A broker's follower replication throttle that is too low for the traffic that producers write. A
/// throttle also counts as too low if that traffic is not measured yet and may reach it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExhaustedThrottle {
    /// The partitions in which the broker's replica is throttled.
    pub partitions: Arc<PartitionSet>,
    /// Whether the broker's present traffic as a follower uses up the throttle. If `false`, the
    /// throttle is used up only once the broker loses its leadership and has to replicate those
    /// partitions too.
    pub is_used_up_now: bool,
    /// Whether the throttle counts as used up only because some traffic is not measured yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unmeasured: bool,
}

impl ExhaustedThrottle {
    /// Returns whether this throttle of `broker` would keep the broker from fetching the partition
    /// from a new leader. The guard and all answers about elections use this function.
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
    /// The brokers whose throttle may be below their traffic, which is not measured yet.
    pub unmeasured: BTreeSet<BrokerId>,
    /// The topics whose throttle has to be lifted.
    pub topics: BTreeSet<String>,
}
