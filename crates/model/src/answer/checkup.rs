//! What `tanist doctor` finds out: the requests that Kafka allows, and how long clients wait after
//! each failure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::risk::NoOffsetsTopic;
use crate::basics::ids::BrokerId;
use crate::basics::time::{Millis, OptionalMillis};
use crate::failover::fast_failover::{FastFailover, KafkaRelease, NoFastFailover};
use crate::failover::outlook::Outlook;
use crate::kafka::hidden::HiddenPartitions;
use crate::kafka::timeouts::BrokerTimeout;
use crate::settings::mode::Mode;

/// What Tanist can do on this cluster with these settings. Tanist finds all of it out from Kafka's
/// responses, without changing the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Checkup {
    pub cluster: String,
    /// The address of the broker that responded.
    pub broker: String,
    /// The release of that broker.
    pub release: KafkaRelease,
    pub brokers: usize,
    /// Topics that the user may see.
    pub topics: usize,
    /// How many replicas the broker with the most replicas has. The more there are, the longer
    /// clients wait after it fails.
    pub partitions_per_broker: u64,
    /// `None` if the partitions are not known.
    pub reading_load: Option<ReadingLoad>,
    /// Whether no other broker could take over after a failure, because the cluster has only one
    /// broker or each partition has only one replica.
    pub lacks_other_replicas: bool,
    pub no_offsets_topic: Option<NoOffsetsTopic>,
    #[serde(default)]
    pub hidden_partitions: Option<HiddenPartitions>,
    /// The brokers that Kafka lists as running, but that Tanist cannot use at their advertised
    /// address. Only `tanist doctor` tries the addresses.
    pub unusable_brokers: BTreeMap<BrokerId, UnusableBroker>,
    /// The timeouts that Tanist recommends for lost hosts, with the brokers' values.
    #[serde(default)]
    pub broker_timeouts: Vec<BrokerTimeout>,
    /// Kafka's `broker.session.timeout.ms`, or its default if this user may not read it.
    #[serde(with = "Millis", rename = "session_timeout_ms")]
    pub session_timeout: Duration,
    pub access: BTreeMap<Ability, Access>,
    /// Operations on the cluster that the user may perform although Tanist never does.
    pub unneeded_permissions: Vec<String>,
    /// Operations on topics that the user may perform although Tanist never does.
    pub unneeded_topic_permissions: Vec<String>,
    /// The settings that decide what Tanist does after a failure.
    pub settings: CheckupSettings,
}

/// A broker that Tanist cannot use at the address that it tells clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnusableBroker {
    pub address: String,
    pub problem: AddressProblem,
}

/// What has happened at the advertised address of a broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AddressProblem {
    /// There is no connection, for this reason.
    Unreachable(String),
    /// The broker refuses the user, password or token, and gives this reason.
    AuthenticationRefused(String),
    /// This broker responds instead.
    OtherBroker(BrokerId),
    /// Any other error, for example of TLS.
    Failed(String),
}

/// The estimated CPU time that a trio costs an average broker, in thousandths of a core.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReadingLoad {
    /// The load if no partition gets records, and the metadata does not change.
    pub idle_permille: u32,
    /// The load if each partition gets a record at least every five minutes, and topics are often
    /// created and deleted.
    pub busy_permille: u32,
}

/// The settings of Tanist on which the results of `tanist doctor` depend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckupSettings {
    pub mode: Mode,
    pub mode_source: ModeSource,
    pub fast_failover: FastFailover,
    /// `detect.timeout`
    #[serde(with = "Millis", rename = "timeout_ms")]
    pub timeout: Duration,
    /// `act.replace_silent_after`, or `detect.timeout` if that is longer.
    #[serde(with = "Millis", rename = "replace_silent_after_ms", default)]
    pub replace_silent_after: Duration,
    /// `llm.failover_waits`
    #[serde(with = "Millis", rename = "failover_waits_ms", default)]
    pub failover_waits: Duration,
    /// `isolate.after`, if `isolate.command` is set.
    #[serde(with = "OptionalMillis", rename = "isolate_after_ms", default)]
    pub isolate_after: Option<Duration>,
}

/// Where the mode comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModeSource {
    /// There is neither a settings file nor a running node.
    Default,
    SettingsFile,
    /// The mode comes from the node that runs here. It can differ from the settings file, because
    /// people can change the mode without editing the file.
    RunningNode,
}

/// Something that Tanist does if Kafka allows it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Ability {
    ReadMetadata,
    ReadTopicSettings,
    ReadLogEndOffsets,
    ReadQuorum,
    ReadReassignments,
    ReadLogDirs,
    MoveLeadership,
    /// Take a failed broker out of the ISR, so that writes with acks=all need not wait for it.
    RemoveFromIsr,
    AddPartitions,
    ChangeTopicSettings,
    CreateTopics,
    ThrottleReassignments,
    /// Read the leader epochs and open transactions of a partition that has no leader.
    CompareReplicas,
}

/// Whether Kafka would carry out a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    Allowed,
    /// The user lacks the permission that [`Ability::permission`] names.
    MissingPermission,
    /// The cluster does not offer the request. This is common for managed services.
    NotOffered,
    /// The cluster offers the request but refuses it, for this reason.
    Refused(String),
    /// There was no response, for this reason.
    NoResponse(String),
}

/// What `tanist doctor` has found out, and what follows from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckupView {
    #[serde(flatten)]
    pub checkup: Checkup,
    /// How long clients wait after each failure.
    pub outlooks: Vec<Outlook>,
    pub improvements: BTreeSet<Improvement>,
}

/// Something that the operator can do to shorten outages.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Improvement {
    Grant(Ability),
    SetModeAuto,
}

impl Ability {
    /// Every ability: first those that read, then those that change Kafka.
    pub const ALL: [Self; 13] = [
        Self::ReadMetadata,
        Self::ReadTopicSettings,
        Self::ReadLogEndOffsets,
        Self::ReadQuorum,
        Self::ReadReassignments,
        Self::ReadLogDirs,
        Self::MoveLeadership,
        Self::RemoveFromIsr,
        Self::AddPartitions,
        Self::ChangeTopicSettings,
        Self::CreateTopics,
        Self::ThrottleReassignments,
        Self::CompareReplicas,
    ];

    /// Returns the operation and the resource of the ACL that this ability needs.
    pub fn permission(self) -> (&'static str, &'static str) {
        match self {
            Self::ReadMetadata | Self::ReadLogEndOffsets => ("Describe", "all topics"),
            Self::ReadTopicSettings => ("DescribeConfigs", "all topics"),
            Self::ReadQuorum | Self::ReadReassignments | Self::ReadLogDirs => {
                ("Describe", "the cluster")
            }
            Self::MoveLeadership | Self::RemoveFromIsr => ("Alter", "the cluster"),
            Self::AddPartitions => ("Alter", "all topics"),
            Self::ChangeTopicSettings => ("AlterConfigs", "all topics"),
            Self::CreateTopics => ("Create", "the cluster"),
            Self::ThrottleReassignments => ("AlterConfigs", "the cluster"),
            Self::CompareReplicas => ("Read", "all topics"),
        }
    }

    /// Returns whether this ability is needed only by `tanist change`, `tanist recover` or the
    /// repair of replicas.
    pub fn is_only_for_changes(self) -> bool {
        matches!(
            self,
            Self::AddPartitions
                | Self::ChangeTopicSettings
                | Self::CreateTopics
                | Self::ThrottleReassignments
                | Self::CompareReplicas
        )
    }

    /// Returns whether failovers work without this ability.
    fn is_optional(self) -> bool {
        self.is_only_for_changes() || self == Self::ReadTopicSettings
    }
}

impl Checkup {
    /// Returns whether the user lacks a permission that failovers need.
    pub fn lacks_permissions(&self) -> bool {
        self.hidden_partitions.is_some()
            || self
                .missing_permissions()
                .any(|ability| !ability.is_optional())
    }

    /// Returns whether the cluster keeps Tanist from moving leadership, whatever permissions it
    /// gets.
    pub fn forbids_moves(&self) -> bool {
        matches!(
            self.access.get(&Ability::MoveLeadership),
            Some(Access::NotOffered | Access::Refused(_))
        )
    }

    /// Returns whether the checkup has found nothing that keeps Tanist from doing what its settings
    /// ask for.
    pub fn has_passed(&self) -> bool {
        !self.lacks_permissions()
            && self.unusable_brokers.is_empty()
            && (self.settings.mode == Mode::Observe || !self.forbids_moves())
    }

    pub fn missing_permissions(&self) -> impl Iterator<Item = Ability> {
        let missing = self
            .access
            .iter()
            .filter(|(_, access)| **access == Access::MissingPermission);
        missing.map(|(ability, _)| *ability)
    }

    /// Returns whether Kafka is known to allow this ability. An ability that was not checked counts
    /// as not allowed.
    pub fn may(&self, ability: Ability) -> bool {
        self.access.get(&ability) == Some(&Access::Allowed)
    }

    /// Returns why Tanist itself would use no fast failover on this cluster.
    pub fn no_fast_failover(&self) -> Option<NoFastFailover> {
        match self.settings.fast_failover {
            FastFailover::Never => Some(NoFastFailover::SwitchedOff),
            FastFailover::Tested if !self.release.is_tested() => {
                Some(NoFastFailover::UntestedRelease)
            }
            FastFailover::Tested | FastFailover::Always => {
                let lacks_permission = self.access.get(&Ability::ReadTopicSettings)
                    == Some(&Access::MissingPermission);
                lacks_permission.then_some(NoFastFailover::MinIsrUnknown)
            }
        }
    }
}
