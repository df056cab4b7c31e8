//! Why a requested change has no plan, or cannot go on.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::plan::ChangedSince;
use super::recovery::Unrecovered;
use super::request::{ChangeRequest, TopicOwner};
use crate::basics::ids::{BrokerId, ChangeId};
use crate::basics::input::TopicName;
use crate::kafka::hidden::HiddenPartitions;
use crate::kafka::metadata::NamedPartitions;

/// Brokers that run, but get no replicas.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ExcludedBrokers {
    /// The brokers that were drained. They get no replicas until somebody requests their return.
    pub drained: BTreeSet<BrokerId>,
    pub maintenance: BTreeSet<BrokerId>,
}

/// What a change has not achieved after its last step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Remainder {
    /// These demoted brokers lead partitions again, although Tanist has moved them away twice.
    Leaders {
        brokers: BTreeSet<BrokerId>,
        partitions: NamedPartitions,
    },
    /// The drained broker has replicas.
    Replicas {
        broker: BrokerId,
        partitions: NamedPartitions,
    },
    /// Partitions lack the requested replicas or the requested leader.
    Moves { partitions: NamedPartitions },
}

/// Why a requested change gets no plan. In some variants, `nearest` is the most similar request
/// that would be allowed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeRefusal {
    UnknownTopic {
        topic: TopicName,
        /// The topics with similar names, the most similar one first.
        similar: Vec<String>,
    },
    UnknownPartition {
        topic: TopicName,
        number: i32,
    },
    UnknownBroker {
        broker: BrokerId,
        known: Vec<BrokerId>,
    },
    UnknownSetting {
        name: String,
        /// The settings with similar names, the most similar one first.
        similar: Vec<String>,
    },
    InvalidValue {
        name: String,
        value: String,
        allowed: String,
    },
    /// The setting must be the same on all brokers.
    OnlyForAllBrokers {
        name: String,
        nearest: Box<ChangeRequest>,
    },
    UnknownChange {
        change: ChangeId,
    },
    TopicExists {
        topic: TopicName,
    },
    /// Kafka's metrics write `.` as `_`, so Kafka refuses two names that differ only in these.
    TopicNameCollides {
        topic: TopicName,
        existing: String,
    },
    /// Everything is already as requested.
    NothingToChange,
    /// Kafka cannot remove partitions.
    FewerPartitions {
        current: u32,
    },
    /// One change moves at most `limit` partitions.
    PlanTooLarge {
        partitions: u32,
        limit: u32,
    },
    /// A request can create only this many partitions at once.
    TooManyPartitions {
        limit: u32,
        nearest: Box<ChangeRequest>,
    },
    /// The topic is internal to Kafka, so its partition count must not change. For example, Kafka
    /// uses the count to find the committed offsets of a consumer group, and would lose them with
    /// another count.
    FixedPartitions {
        topic: TopicName,
    },
    /// There are too few brokers that can take a replica of this topic.
    TooFewBrokers {
        topic: String,
        needed: u16,
        available: u16,
        excluded: ExcludedBrokers,
        nearest: Option<Box<ChangeRequest>>,
    },
    /// The replication factor would be below `min.insync.replicas`, or 0.
    FactorTooLow {
        lowest: u16,
        nearest: Option<Box<ChangeRequest>>,
    },
    /// The broker's disk would be fuller than 85 %.
    DiskWouldFill {
        broker: BrokerId,
        percent: u16,
    },
    /// No broker has enough space for these partitions without filling its disk above 85 %.
    TooLittleDisk {
        partitions: NamedPartitions,
        excluded: ExcludedBrokers,
    },
    /// Partitions would have replicas in fewer racks than now.
    FewerRacks {
        partitions: NamedPartitions,
        excluded: ExcludedBrokers,
    },
    /// A replica list that somebody has chosen names a broker twice, or no broker.
    InvalidReplicas {
        topic: TopicName,
        number: i32,
    },
    /// The topic belongs to Kafka itself. The request must say that this is intended.
    InternalTopic {
        topic: TopicName,
        nearest: Box<ChangeRequest>,
    },
    /// Another tool owns the topic and would undo the change. `patch` is the same change in a form
    /// to apply with that tool.
    OwnedByTool {
        topic: TopicName,
        tool: TopicOwner,
        patch: String,
    },
    /// The broker was not drained by Tanist, so it is unknown which replicas to move back.
    NotDrained {
        broker: BrokerId,
    },
    NotDemoted {
        broker: BrokerId,
    },
    /// A broker in maintenance gets no leadership.
    InMaintenance {
        broker: BrokerId,
    },
    /// The change added partitions, created a topic or recovered partitions, which Tanist does not
    /// undo.
    CannotUndo {
        change: ChangeId,
    },
    /// Partitions have no leader or are being reassigned.
    Unhealthy {
        partitions: NamedPartitions,
    },
    /// The broker cannot be drained, because these partitions of it have no leader.
    NoLeaderToFetchFrom {
        broker: BrokerId,
        partitions: NamedPartitions,
        /// The brokers that are down and that Kafka waits for.
        awaited: BTreeSet<BrokerId>,
    },
    /// The drain cannot empty the broker, because it has replicas of partitions that an ACL hides
    /// from Tanist.
    HiddenPartitions(HiddenPartitions),
    /// This broker is down and has a replica of these partitions, so Kafka could not finish moving
    /// them until it returns. `nearest` is the request that drains this broker. It is `None` if the
    /// refused request itself drains a dead broker, because the two drains would wait for each
    /// other.
    ReplicaDown {
        broker: BrokerId,
        partitions: NamedPartitions,
        nearest: Option<Box<ChangeRequest>>,
    },
    /// All partitions that a recovery is about have a leader.
    NothingToRecover,
    /// None of the partitions without a leader can be recovered now.
    CannotRecover(Unrecovered),
    /// Since the recovery was planned, a broker has returned or failed, or Kafka has elected the
    /// replica for which it had waited. Earlier steps may have recovered other partitions.
    SurvivingReplicasChanged,
    /// These brokers lead instead of the best replicas, so more records may be lost than planned.
    OtherReplicaElected {
        partitions: NamedPartitions,
        leaders: BTreeSet<BrokerId>,
    },
    /// Only admins may make this change. The request is the undo of a change of Tanist's own
    /// settings, which operators could request. Or it is an assistant's suggestion about a person's
    /// role or token, which any approver could start.
    OnlyForAdmins,
    /// The undo has nothing left to restore, because somebody has since changed all of it again.
    ChangedSince(ChangedSince),
    /// The request depends on a change that has not ended: it would undo that change, or only that
    /// change is going to reach its goal.
    NotEnded {
        change: ChangeId,
    },
    /// The broker cannot be promoted while this change, which demotes it, has not ended. The
    /// demotion could take effect after the promotion.
    DemotionIsOpen {
        change: ChangeId,
    },
    /// A single node can only observe.
    SingleNode,
    /// The mode cannot become `observe` while this change runs. Tanist sends nothing in that mode,
    /// so it could not finish the change.
    ChangeIsRunning {
        change: ChangeId,
    },
    /// The partitions in the plan have changed while Tanist was making the plan.
    ClusterChanged,
    /// The change has no step left, but the metadata does not show its goal.
    Unfinished(Remainder),
    /// Tanist was recovered from a backup or from one node while the change waited for approval.
    TrioRecovered,
    /// All Tanist nodes were down while the change waited for approval.
    AllNodesDown,
    /// The broker has been down for too long to get replicas.
    BrokerDown {
        broker: BrokerId,
    },
    /// The change would remove the replicas of leaders. They cannot move before, because Kafka accepts
    /// no new order of replicas that names this cordoned broker.
    LeadersCannotMove {
        cordoned: BrokerId,
    },
    /// The plans of the changes that wait or run concern too many partitions already.
    TooManyOpenChanges,
    /// Assistants have suggested many changes within an hour.
    TooManySuggestions,
    /// Tanist does not know the cluster yet.
    ClusterUnknown,
}

impl ChangeRefusal {
    /// Returns whether there is no plan only because the goal of the request holds already. Such a
    /// request succeeds, so that a script can be run twice.
    pub fn is_fulfilled(&self) -> bool {
        matches!(
            self,
            Self::NothingToChange | Self::NotDemoted { .. } | Self::NothingToRecover
        )
    }
}
