//! The data that `tanist brokers` and `tanist partitions` show. No decision depends on it.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::impact::TopicCounts;
use crate::basics::ids::{BrokerId, PartitionId, Rack};
use crate::basics::time::Millis;
use crate::failover::finding_kind::FindingKind;
use crate::kafka::metadata::BrokerState;
use crate::operator::query::PartitionProblem;

/// A replica counts as lagging if it is this far behind its leader.
///
/// The log end offsets are read every 5 s, so a shorter lag cannot be told from the time between
/// two readings.
pub const LAGGING_AFTER: Duration = Duration::from_secs(5);

/// How far a replica or a consumer group is behind a partition's leader. The lag is zero if it has
/// all records that the leader had at an earlier reading.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
pub struct Lag {
    /// How long ago the leader's log end offset was at the offset that the replica or the group has
    /// now.
    #[serde(with = "Millis", rename = "time_ms")]
    pub time: Duration,
    pub records: u64,
}

/// The answer to `tanist brokers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokersView {
    /// Time since the cluster metadata was last confirmed.
    #[serde(with = "Millis", rename = "metadata_age_ms")]
    pub metadata_age: Duration,
    /// Time since all leaders and ISRs were read. In a large cluster, that can be a minute longer.
    #[serde(with = "Millis", rename = "partitions_age_ms", default)]
    pub partitions_age: Duration,
    pub brokers: Vec<BrokerReplicasView>,
}

/// The replicas of one broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerReplicasView {
    pub id: BrokerId,
    pub rack: Option<Rack>,
    pub state: BrokerState,
    /// Whether most Tanist nodes fail to reach the broker.
    pub unreachable: bool,
    /// What the nodes find wrong with it now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<FindingKind>,
    pub partitions_led: u32,
    pub replicas: u32,
    /// Replicas outside the ISR.
    pub replicas_out_of_sync: u32,
    /// The lag of the replica that is farthest behind. `None` if the broker has not reported its
    /// log end offsets recently.
    pub lag: Option<Lag>,
    /// The partition of the replica that is farthest behind. `None` if no replica lags.
    pub slowest_partition: Option<String>,
    /// The size of all its replicas. `None` if its log directories were not read.
    pub log_bytes: Option<u64>,
    /// What producers send to the partitions that it leads. `None` before its log directories were
    /// read twice.
    pub bytes_in_per_s: Option<u64>,
    /// How full its fullest disk is. `None` if it does not say so.
    pub disk_percent: Option<u16>,
}

/// One page of the answer to `tanist partitions`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PartitionsView {
    /// Time since the cluster metadata was last confirmed.
    #[serde(with = "Millis", rename = "metadata_age_ms")]
    pub metadata_age: Duration,
    /// Time since all leaders and ISRs were read. In a large cluster, that can be a minute longer.
    #[serde(with = "Millis", rename = "partitions_age_ms", default)]
    pub partitions_age: Duration,
    /// The problem that the request asked for.
    pub problem: Option<PartitionProblem>,
    /// All partitions of the requested topics, with or without this problem. Only the first page
    /// has these counts.
    pub counts: PartitionCounts,
    pub partitions: Vec<PartitionView>,
    /// The first few topics that match the search text, each with the number of its matching
    /// partitions.
    #[serde(default, skip_serializing_if = "TopicCounts::is_empty")]
    pub found_topics: TopicCounts,
    /// The settings of the requested topic, if the request names one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<EffectiveSetting>,
    /// The last partition of this page, if there are more pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub more_after: Option<PartitionId>,
}

/// The value of a setting that applies to a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EffectiveSetting {
    pub name: String,
    pub value: String,
    /// Whether the topic has no value of its own, so that it gets this one from the brokers.
    pub is_default: bool,
}

/// How many partitions have each problem. A partition can have several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PartitionCounts {
    pub partitions: u32,
    pub offline: u32,
    pub under_min_isr: u32,
    pub at_min_isr: u32,
    pub under_replicated: u32,
    pub lagging: u32,
    pub reassigning: u32,
}

/// One partition with its replicas and its problems.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartitionView {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<BrokerId>,
    /// In the order of the replica list, so the first one is the preferred leader.
    pub replicas: Vec<ReplicaView>,
    /// How many replicas must be in sync for acks=all writes. `None` if `min.insync.replicas` is
    /// unknown.
    pub min_isr: Option<usize>,
    pub reassigning: bool,
    pub problems: Vec<PartitionProblem>,
}

/// Whether one replica is in the ISR, and how far it is behind its leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaView {
    pub broker: BrokerId,
    pub in_sync: bool,
    /// `None` for the leader, and if the broker has not reported its log end offsets recently.
    pub lag: Option<Lag>,
}

impl PartitionCounts {
    /// Counts one more partition.
    pub fn add(&mut self, problems: &[PartitionProblem], reassigning: bool) {
        let of = |problem| u32::from(problems.contains(&problem));
        self.partitions += 1;
        self.offline += of(PartitionProblem::Offline);
        self.under_min_isr += of(PartitionProblem::UnderMinIsr);
        self.at_min_isr += of(PartitionProblem::AtMinIsr);
        self.under_replicated += of(PartitionProblem::UnderReplicated);
        self.lagging += of(PartitionProblem::Lagging);
        self.reassigning += u32::from(reassigning);
    }

    /// Returns how many partitions have this problem, or the number of all partitions for `None`.
    pub fn matching(&self, problem: Option<PartitionProblem>) -> u32 {
        match problem {
            None => self.partitions,
            Some(PartitionProblem::Offline) => self.offline,
            Some(PartitionProblem::UnderMinIsr) => self.under_min_isr,
            Some(PartitionProblem::AtMinIsr) => self.at_min_isr,
            Some(PartitionProblem::UnderReplicated) => self.under_replicated,
            Some(PartitionProblem::Lagging) => self.lagging,
        }
    }
}

impl PartitionView {
    /// Returns the largest lag of its replicas, or zero.
    pub fn worst_lag(&self) -> Lag {
        self.replicas
            .iter()
            .filter_map(|replica| replica.lag)
            .max()
            .unwrap_or_default()
    }

    /// Sorts partitions as a list for people: the worst first.
    pub fn sort_worst_first(partitions: &mut [Self]) {
        partitions.sort_by(|one, other| {
            PartitionProblem::rank(&one.problems)
                .cmp(&PartitionProblem::rank(&other.problems))
                .then_with(|| other.worst_lag().cmp(&one.worst_lag()))
                .then_with(|| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)))
        });
    }
}
