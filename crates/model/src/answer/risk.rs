//! The answers to `tanist risks`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::impact::{Impact, TopicCounts};
use crate::basics::ids::{BrokerId, ControllerId, Rack};
use crate::basics::time::Millis;
use crate::failover::observation::{ProbeError, ProbeKind};
use crate::failover::replication::TightThrottle;
use crate::kafka::hidden::HiddenPartitions;
use crate::kafka::metadata::OFFSETS_TOPIC;
use crate::operator::query::FailureTarget;

/// The answer to `tanist risks`: the weaknesses that would make the next failure worse, or that
/// need a person soon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RisksView {
    /// When the node answered, in milliseconds since 1970 UTC.
    pub now_wall_ms: u64,
    /// The partitions that do not serve their clients now, the worst first.
    pub impacts: Vec<Impact>,
    /// The worst comes first.
    pub risks: Vec<Risk>,
    /// How many brokers are registered. A partition cannot have more replicas.
    pub brokers: usize,
    /// The brokers and racks whose failure stops writes to a topic. The worst ones come first, and
    /// at most ten are listed.
    pub failures: Vec<FailureForecast>,
    /// How many more brokers and racks would stop writes, beyond those in `failures`.
    pub more_failures: u32,
    /// How long ago the metadata was last known to be right.
    #[serde(with = "Millis", rename = "metadata_age_ms")]
    pub metadata_age: Duration,
    /// Whether the `min.insync.replicas` of a topic is not known. Then `failures` can lack some.
    #[serde(default)]
    pub lacks_min_isr: bool,
    /// Data that this node cannot read. It may hide risks.
    pub unavailable_probes: BTreeSet<UnavailableProbe>,
}

impl RisksView {
    /// Returns the brokers that this node cannot ping, for example because they refuse its
    /// authentication. Kafka may elect such a broker, and its clients may be refused too.
    pub fn unchecked_brokers(&self) -> BTreeSet<BrokerId> {
        self.unavailable_probes
            .iter()
            .filter(|failed| failed.probe == ProbeKind::Ping)
            .filter_map(|failed| failed.broker)
            .collect()
    }
}

/// Something that makes the next failure worse, or that needs a person soon. The worst variants
/// come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Risk {
    NoOffsetsTopic(NoOffsetsTopic),
    /// If one more controller fails, Kafka can neither elect leaders nor change topics.
    ControllerMajority {
        voters: u32,
        silent: Vec<ControllerId>,
    },
    LogDirOffline {
        broker: BrokerId,
        path: String,
    },
    /// An ACL hides these partitions from Tanist. They may have any of the other risks without
    /// Tanist noticing.
    HiddenPartitions(HiddenPartitions),
    /// A certificate has expired or expires soon. It belongs to this node, or to the broker or
    /// controller with this address.
    CertificateExpires {
        certificate: String,
        expires_wall_ms: u64,
        #[serde(default)]
        has_expired: bool,
    },
    /// Replicas are out of sync, so the next failure stops writes with `acks=all`.
    AtMinIsr {
        topics: TopicCounts,
        out_of_sync: BTreeSet<BrokerId>,
    },
    /// A replication throttle would keep followers from fetching from a new leader, so any election
    /// can stop writes with `acks=all`.
    TightThrottle(TightThrottle),
    VolumeFull {
        broker: BrokerId,
        path: String,
        used_percent: u8,
        free_bytes: u64,
        /// The broker's topics with tiered storage.
        #[serde(default)]
        tiered_topics: BTreeSet<String>,
    },
    /// At the present traffic, the disk is full after this time.
    VolumeFills {
        broker: BrokerId,
        #[serde(with = "Millis", rename = "within_ms")]
        within: Duration,
        free_bytes: u64,
        /// The topic that grows fastest on this broker, with its growth there in bytes per second.
        fastest: Option<(String, u64)>,
        /// The broker's topics with tiered storage.
        #[serde(default)]
        tiered_topics: BTreeSet<String>,
    },
    /// Schema Registry or Kafka Connect seems to keep its state in these topics, but their
    /// `cleanup.policy` is not just `compact`.
    StateNotCompacted {
        topics: BTreeSet<String>,
    },
    /// Kafka's own topics with a single replica.
    InternalTopicOneReplica {
        topics: TopicCounts,
    },
    OneReplica {
        topics: TopicCounts,
    },
    /// `min.insync.replicas` equals the number of replicas, so any failure stops writes with
    /// `acks=all`.
    NoSpareReplica {
        topics: TopicCounts,
        /// How many replicas each of these topics needs to survive a failure.
        replicas_needed: BTreeMap<String, u32>,
    },
    /// These brokers have no rack, although others have one. So Tanist may miss the risks `OneRack`
    /// and `UnevenRacks`.
    NoRack {
        brokers: BTreeSet<BrokerId>,
    },
    /// All replicas are in this rack.
    OneRack {
        rack: Rack,
        topics: TopicCounts,
    },
    /// These partitions have so many replicas in this rack that its failure stops writes with
    /// `acks=all`.
    UnevenRacks {
        rack: Rack,
        topics: TopicCounts,
        /// Whether moving replicas to the racks that have none of them ends the risk.
        #[serde(default)]
        can_be_spread: bool,
    },
    StalledReassignment {
        #[serde(with = "Millis", rename = "stalled_for_ms")]
        stalled_for: Duration,
        topics: TopicCounts,
    },
    /// These topics still have a replication throttle, although no reassignment is in progress.
    ThrottleLeftBehind {
        topics: BTreeSet<String>,
    },
    FewReplicas {
        replicas_min: u32,
        topics: TopicCounts,
    },
    UnevenLeaders {
        broker: BrokerId,
        leaders: u32,
        average: u32,
        remedy: LeaderRemedy,
    },
}

/// Kafka cannot create `__consumer_offsets`, because the topic needs more replicas than there are
/// brokers. So no consumer group can start.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct NoOffsetsTopic {
    pub replicas: usize,
    pub brokers: usize,
}

impl NoOffsetsTopic {
    /// The broker setting for the replication factor of `__consumer_offsets`.
    pub const SETTING: &str = "offsets.topic.replication.factor";

    /// Returns `Some` if `__consumer_offsets` is not among `topics`, and needs more replicas than
    /// there are brokers. `setting` is the value of `offsets.topic.replication.factor`.
    pub fn find<'a>(
        mut topics: impl Iterator<Item = &'a str>,
        setting: &str,
        brokers: usize,
    ) -> Option<Self> {
        let replicas = setting.parse().ok()?;
        (brokers < replicas && !topics.any(|name| name == OFFSETS_TOPIC))
            .then_some(Self { replicas, brokers })
    }
}

/// How the leaders can be spread evenly.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum LeaderRemedy {
    ElectPreferredLeaders,
    /// Replicas must be reassigned. Electing the preferred leaders is not enough, because those are
    /// spread unevenly too.
    ReassignReplicas,
}

/// What happens if these brokers and racks fail together now.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct FailureForecast {
    pub failed: BTreeSet<FailureTarget>,
    /// These partitions have no leader that clients can reach, until a failed broker works again.
    pub offline: TopicCounts,
    /// These partitions refuse writes with `acks=all`.
    pub under_min_isr: TopicCounts,
    /// These partitions refuse writes with `acks=all` after one more failure.
    pub at_min_isr: TopicCounts,
    /// These partitions refuse writes now because of the brokers that would fail. They accept
    /// writes again once other brokers lead them.
    pub relieved: TopicCounts,
}

impl Risk {
    /// Returns whether a person has to look at this risk soon. The other risks come from settings,
    /// and `tanist advise` offers a change for them.
    pub fn is_urgent(&self) -> bool {
        match self {
            Self::NoOffsetsTopic(_)
            | Self::ControllerMajority { .. }
            | Self::LogDirOffline { .. }
            | Self::HiddenPartitions(_)
            | Self::CertificateExpires { .. }
            | Self::AtMinIsr { .. }
            | Self::TightThrottle(_)
            | Self::VolumeFull { .. }
            | Self::VolumeFills { .. }
            | Self::StateNotCompacted { .. }
            | Self::NoRack { .. }
            | Self::StalledReassignment { .. }
            | Self::ThrottleLeftBehind { .. } => true,
            Self::InternalTopicOneReplica { .. }
            | Self::OneReplica { .. }
            | Self::NoSpareReplica { .. }
            | Self::OneRack { .. }
            | Self::FewReplicas { .. }
            | Self::UnevenLeaders { .. } => false,
            Self::UnevenRacks { can_be_spread, .. } => !can_be_spread,
        }
    }
}

impl FailureForecast {
    /// Returns `true` if clients notice the failure.
    pub fn stops_writes(&self) -> bool {
        !self.offline.is_empty() || !self.under_min_isr.is_empty()
    }
}

/// A probe that gives no results, with the reason.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct UnavailableProbe {
    pub error: ProbeError,
    pub probe: ProbeKind,
    /// `None` if the probe is about the whole cluster.
    pub broker: Option<BrokerId>,
}
