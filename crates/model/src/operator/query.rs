//! The arguments of questions about the cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::question::NamedPartition;
use crate::basics::ids::{BrokerId, IdError, PartitionId, Rack};
use crate::basics::input::TopicName;
use crate::basics::json::is_default;
use crate::basics::moment::Moment;
use crate::change::restart::Interruption;

/// A broker or a rack, written as `b3` or `rack:a`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FailureTarget {
    Broker(BrokerId),
    Rack(Rack),
}

impl FailureTarget {
    pub fn is_rack(&self) -> bool {
        matches!(self, Self::Rack(_))
    }

    /// Returns what a sentence calls it: `b3` or `rack a`.
    pub fn name(&self) -> String {
        match self {
            Self::Broker(broker) => broker.to_string(),
            Self::Rack(rack) => format!("rack {rack}"),
        }
    }
}

impl fmt::Display for FailureTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(broker) => broker.fmt(f),
            Self::Rack(rack) => write!(f, "rack:{rack}"),
        }
    }
}

impl FromStr for FailureTarget {
    type Err = IdError;

    /// Reads `b1` or `1` as a broker, and `rack:a`, `zone a` or `a` as a rack.
    fn from_str(text: &str) -> Result<Self, IdError> {
        let text = text.trim();
        let small = text.to_lowercase();
        let prefix = ["rack", "zone", "az"].into_iter().find(|word| {
            small
                .strip_prefix(word)
                .is_some_and(|rest| rest.starts_with([':', ' ', '-']))
        });
        let rack = |name: &str| Ok(Self::Rack(Rack(name.trim().to_owned())));
        match prefix.and_then(|word| text.get(word.len() + 1..)) {
            Some(name) if !name.trim().is_empty() => rack(name),
            None if text.parse::<BrokerId>().is_ok() => text.parse().map(Self::Broker),
            None if !text.is_empty() && !text.contains(char::is_whitespace) => rack(text),
            _ => Err(IdError {
                text: text.to_owned(),
                wanted: "a broker such as b1, or a rack such as rack:a",
            }),
        }
    }
}

/// Which partitions to list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartitionQuery {
    /// `None` means all topics.
    pub topic: Option<TopicName>,
    /// `None` means all partitions, also healthy ones.
    pub problem: Option<PartitionProblem>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub filter: PartitionFilter,
    pub page: PartitionPage,
}

/// Further conditions for a list of partitions. The counts in the answer also include only the
/// partitions that meet them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default)]
pub struct PartitionFilter {
    /// List only topics whose name contains this text, or one partition such as orders-7
    #[arg(long, value_name = "TEXT")]
    pub search: Option<TopicName>,
    /// List only partitions with a replica on this broker
    #[arg(long)]
    pub broker: Option<BrokerId>,
    /// List only partitions that this broker leads
    #[arg(long, value_name = "BROKER")]
    pub leader: Option<BrokerId>,
    /// List only partitions whose replica on this broker is not in sync
    #[arg(long, value_name = "BROKER")]
    pub out_of_sync: Option<BrokerId>,
    /// List only partitions that stop if this broker or rack fails now
    #[arg(long, value_name = "BROKER|rack:NAME")]
    pub stops_without: Option<FailureTarget>,
    /// List only partitions that are being reassigned
    #[arg(long)]
    pub reassigning: bool,
}

/// Which part of a long list of partitions an answer should contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PartitionPage {
    /// The worst partitions of the whole cluster, the worst one first.
    Worst { limit: u32 },
    /// The next partitions after this one, in the order of their IDs. `None` begins with the first.
    After(Option<PartitionId>),
}

/// What can be wrong with a partition.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum PartitionProblem {
    /// It has no leader that responds, so clients can neither read nor write it.
    Offline,
    /// Writes with acks=all fail or time out, because too few replicas work.
    UnderMinIsr,
    /// It refuses acks=all writes if one more in-sync replica is lost.
    AtMinIsr,
    /// A replica is not in sync. Partitions that are being reassigned do not count.
    UnderReplicated,
    /// A replica is behind its leader by at least
    /// [`LAGGING_AFTER`](crate::answer::replication::LAGGING_AFTER).
    Lagging,
}

impl PartitionProblem {
    /// Returns how bad the problems of a partition are. 0 is worst.
    pub fn rank(problems: &[Self]) -> u8 {
        // A partition at min ISR with all replicas in sync is healthy, but has no replica to spare.
        // So it comes last.
        let by_rank: [&[Self]; 6] = [
            &[Self::Offline],
            &[Self::UnderMinIsr],
            &[Self::AtMinIsr, Self::UnderReplicated],
            &[Self::UnderReplicated],
            &[Self::Lagging],
            &[Self::AtMinIsr],
        ];

        let has_all = |wanted: &&[Self]| wanted.iter().all(|problem| problems.contains(problem));
        (0..)
            .zip(by_rank)
            .find(|(_, wanted)| has_all(wanted))
            .map_or(u8::MAX, |(rank, _)| rank)
    }
}

/// The question whether a broker may be restarted now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestartCheck {
    pub broker: BrokerId,
    pub interruption: Interruption,
}

/// Selects consumer groups. The default selects all.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GroupQuery {
    /// Only this group, with its members and partitions.
    pub name: Option<String>,
    /// Only the groups that read one of these topics, with their lag in these topics.
    #[schemars(with = "Vec<String>")]
    pub topics: BTreeSet<String>,
}

/// The traffic that a capacity forecast assumes.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct Traffic {
    /// Forecast for this many times the present traffic.
    pub times: u32,
    /// The traffic of an additional topic that the forecast should include. It assumes that the
    /// topic has three replicas, and that Kafka keeps its records for 7 days.
    #[serde(default, skip_serializing_if = "is_default")]
    pub new_topic_bytes_per_s: u64,
}

impl Traffic {
    /// The traffic as it is measured now, without growth and without a new topic.
    pub const PRESENT: Self = Self {
        times: 1,
        new_topic_bytes_per_s: 0,
    };
}

/// The broker, topic or groups whose last hour is requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TrendQuery {
    Broker(BrokerId),
    Topic(TopicName),
    Group(String),
    /// Several consumer groups, at most 200. The answer has only their lag in seconds.
    Groups(#[schemars(with = "Vec<String>")] BTreeSet<String>),
}

/// Which events to return. Every field that is set must match.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventFilter {
    pub since: Moment,
    pub until: Option<Moment>,
    pub topic: Option<TopicName>,
    pub partition: Option<NamedPartition>,
    pub broker: Option<BrokerId>,
}

/// A partition at a time in the past.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastPartition {
    pub partition: NamedPartition,
    pub at: Moment,
}
