//! What `tanist advise` answers: the changes that help a cluster most.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::impact::Impact;
use super::risk::Risk as RiskOfCluster;
use crate::basics::ids::BrokerId;
use crate::basics::input::TopicName;
use crate::basics::risk::Risk;
use crate::basics::time::Millis;
use crate::change::plan::ChangePreview;
use crate::change::refusal::ChangeRefusal;
use crate::change::request::ChangeRequest;
use crate::kafka::timeouts::BrokerTimeout;

/// The answer to `tanist advise`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct AdviceView {
    /// When the node answered, in milliseconds since 1970 UTC.
    pub now_wall_ms: u64,
    /// The partitions that do not serve their clients now. These problems are shown before all
    /// advice.
    pub impacts: Vec<Impact>,
    /// The risks that a person must look at soon, and that no change in `advice` removes.
    pub urgent: Vec<RiskOfCluster>,
    /// The advice, with the most important one first.
    pub advice: Vec<Advice>,
    /// How many more topics have the same kinds of problems, but are not listed in `advice`.
    pub more_topics: u32,
    pub unchecked: Option<UncheckedLoad>,
    /// The timeouts that Tanist recommends for lost hosts, with the brokers' values.
    #[serde(default)]
    pub broker_timeouts: Vec<BrokerTimeout>,
}

/// A problem of the cluster, and what would solve it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Advice {
    pub problem: Problem,
    pub remedy: Remedy,
}

/// Why Tanist does not know whether the load should be spread differently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UncheckedLoad {
    /// These brokers are down. The other brokers have more load than usual meanwhile, so Tanist
    /// does not judge the balance.
    BrokersDown(BTreeSet<BrokerId>),
}

/// What a change improves, with the numbers before and after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Problem {
    /// A broker stays down, so this many partitions lack a replica. All of them have a leader.
    DeadBroker { broker: BrokerId, partitions: u32 },
    /// One broker has much more load than the others. The figures are its load in percent of the
    /// mean, before and after the change.
    UnevenLoad {
        goal: Goal,
        before_percent: u64,
        after_percent: u64,
    },
    /// Partitions have several replicas in one rack although another rack has none.
    SharedRack {
        partitions: u32,
        /// How many of these partitions have all their replicas in one rack.
        one_rack: u32,
    },
    FewReplicas {
        topic: TopicName,
        partitions: u32,
        replicas: u16,
        /// How many brokers can fail without interrupting writes with `acks=all`.
        failures_before: u16,
        failures_after: u16,
    },
    /// Kafka may elect a leader that lacks records.
    UncleanElections { topic: TopicName, partitions: u32 },
    /// A write with `acks=all` succeeds as soon as a single replica has it, although the topic has
    /// more replicas.
    OneConfirmation { topic: TopicName, replicas: u32 },
    /// These brokers have often paused for longer than this timeout of Kafka, and have then
    /// continued without a restart.
    ShortTimeout {
        timeout: KafkaTimeout,
        brokers: BTreeSet<BrokerId>,
        times: u32,
    },
    /// Each of these partitions has more load than a broker's fair share. The worst comes first.
    HotPartitions { partitions: Vec<HotPartition> },
}

/// A partition with so much load that moving it cannot balance the brokers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HotPartition {
    pub topic: String,
    pub number: i32,
    pub goal: Goal,
    /// The partition's load, in percent of the mean load of a broker.
    pub percent: u64,
}

/// What helps against a problem, and whether Tanist can do it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Remedy {
    Change {
        request: ChangeRequest,
        risk: Risk,
        preview: ChangePreview,
    },
    /// The change would help, but it is not possible now.
    Refused {
        request: ChangeRequest,
        refusal: ChangeRefusal,
    },
    /// An operator should raise this timeout. Tanist cannot do it, because Kafka reads the setting
    /// only when it starts.
    LongerTimeout {
        timeout: KafkaTimeout,
        #[serde(with = "Millis", rename = "raise_by_ms")]
        raise_by: Duration,
    },
    /// No change in Kafka helps. The producers have to spread their records better.
    Producers,
}

/// A timeout of Kafka that can be too short for a broker's pauses.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum KafkaTimeout {
    /// How long a broker may be silent before the controller fences it.
    BrokerSession,
    /// How long a follower may be behind before it leaves the ISR.
    ReplicaLag,
}

impl KafkaTimeout {
    /// Returns the name of Kafka's setting.
    pub fn name(self) -> &'static str {
        match self {
            Self::BrokerSession => "broker.session.timeout.ms",
            Self::ReplicaLag => "replica.lag.time.max.ms",
        }
    }
}

/// A kind of load that should be spread evenly over the brokers.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// The bytes that a broker receives from producers, and as a follower from leaders.
    BytesIn,
    /// The bytes that a broker sends to consumers and to followers.
    BytesOut,
    Disk,
    /// The number of partitions that a broker leads.
    Leaders,
}

impl Goal {
    /// Every kind of load that Tanist compares between brokers.
    pub const ALL: [Self; 4] = [Self::BytesIn, Self::BytesOut, Self::Disk, Self::Leaders];
}
