//! The present impact of failures on clients: which partitions do not serve them, since when, and
//! why.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::BrokerId;
use crate::failover::replication::TightThrottle;

/// Partitions that do not serve their clients now, for the same reason.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Impact {
    pub effect: Availability,
    /// The brokers that have to come back before these partitions serve their clients again.
    pub down: BTreeSet<BrokerId>,
    /// The brokers in `down` whose process may still exist, so that they need a restart.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub hung: BTreeSet<BrokerId>,
    /// The brokers in `down` that respond, although Kafka has fenced them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub fenced_but_running: BTreeSet<BrokerId>,
    /// The brokers in `down` that run, but whose disks hang.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stalled_disks: BTreeSet<BrokerId>,
    /// The brokers in `down` that may still have records which an unclean election has lost.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub with_lost_records: BTreeSet<BrokerId>,
    /// What is wrong with the brokers in `down`.
    pub trouble: BrokerTrouble,
    /// The followers that run but are not in sync. Empty if the leaders cause the problem.
    pub followers: BTreeSet<BrokerId>,
    /// The leaders of the partitions. Empty if the followers cause the problem, because they fetch
    /// from no leader at all.
    pub leaders: BTreeSet<BrokerId>,
    /// The throttle that keeps the missing replicas from catching up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle: Option<TightThrottle>,
    pub topics: TopicCounts,
    /// When clients first noticed the problem, in milliseconds since 1970 UTC. `None` if it began
    /// before this node started.
    pub since_wall_ms: Option<u64>,
}

/// How well a partition serves its clients. The worst state comes first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Availability {
    /// Clients can neither write nor read.
    NoLeader,
    /// Kafka still names a leader, but it does not respond.
    LeaderUnreachable,
    /// Writes with `acks=all` fail or time out.
    RefusesWrites,
    /// The partition works. But if it loses one more replica, it has no leader or refuses writes.
    AtMinIsr,
    Full,
}

impl Availability {
    /// Returns whether clients can write with `acks=all`.
    pub fn accepts_writes(self) -> bool {
        self >= Self::AtMinIsr
    }
}

/// How many partitions serve clients, but would not after one more failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PartitionsAtRisk {
    /// The partitions that have several replicas, but need every replica that is in sync now.
    pub no_replica_to_spare: u32,
    /// Partitions whose records are lost if one disk fails.
    pub one_replica: u32,
}

/// Why brokers do not serve clients.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum BrokerTrouble {
    #[default]
    Down,
    /// The brokers keep their connections open but do not respond, and Kafka has not fenced them.
    Unresponsive,
    /// They run, but clients cannot reach them.
    CutOff,
    /// They run, but their disks hang.
    DiskHangs,
}

/// Number of partitions by topic name.
pub type TopicCounts = BTreeMap<String, u32>;
