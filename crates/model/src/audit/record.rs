//! Audit records: the entries of the audit log. Tanist answers `why` questions from them alone.

mod decode;
mod format;
pub mod format_12;
mod trio_leader_fitness;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::change::ChangeRecord;
use super::gap::AuditGap;
use super::write_outage::WriteOutage;
use crate::basics::ids::{
    Actor, BrokerId, ClusterId, Digest, IncidentId, NodeId, Person, RequestId, Term,
};
use crate::basics::input::Reason;
use crate::basics::time::{LogTime, Millis, OptionalMillis};
use crate::change::restart::RestartEvent;
use crate::failover::broker_status::Transition;
use crate::failover::decision::{Decision, Inaction};
use crate::failover::fast_failover::{OpenRequest, RequestEnd};
use crate::failover::finding::Finding;
use crate::failover::finding_kind::FindingKind;
use crate::failover::outcome::{JointFailover, Outcome, StepOutcome};
use crate::failover::plan::PlanDigest;
use crate::failover::review::Review;
use crate::kafka::metadata::PartitionSet;
use crate::operator::access::{Login, RefusalBatch};
use crate::operator::notification::Notification;
use crate::settings::node::{ComparedSetting, NodeSettings};

pub use decode::{UnreadableRecord, decode_new_record, decode_record};
pub use format::{NodeVersion, NotInFormat, OLDEST_RECORD_VERSION, RECORD_VERSION, frozen_schema};
pub use trio_leader_fitness::{ChangesDenied, TrioLeaderFitness, UnfitToLead};

/// One entry of the audit log, which is replicated and hash-chained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRecord {
    pub version: u16,
    pub at: LogTime,
    /// The writer's wall clock, in milliseconds since 1970 UTC. Only for display.
    pub wall_ms: u64,
    /// The trio leader at that time.
    pub written_by: NodeId,
    pub term: Term,
    /// The digest of all settings that can change a decision.
    pub policy: Digest,
    /// The incident or change that the record belongs to. If the record opens one, this is the
    /// record's own index.
    pub incident: Option<IncidentId>,
    /// How the person has logged in, if a person's request has caused this record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<Box<Login>>,
    pub body: Body,
}

/// The event that a record describes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Body {
    /// The first record, which ties Tanist to one Kafka cluster.
    Initialized {
        cluster: ClusterId,
    },
    TrioLeaderElected,
    /// A time without a trio leader has just ended, in which failures can have gone unrecorded.
    Unwatched {
        /// `None` if all nodes were down, since some time after the previous record.
        #[serde(with = "OptionalMillis", rename = "lasted_ms")]
        lasted: Option<Duration>,
    },
    /// A node has become a voter, for the first time or with a new data directory.
    MemberJoined {
        node: NodeId,
        /// Identifies the data directory.
        store: String,
    },
    /// A person has begun a new trio with the records up to here. Later records of the old trio are
    /// lost. This pauses Tanist and all changes, and ends all waits for an approval.
    TrioRecovered {
        by: Person,
        /// The SHA-256 of the backup file that was restored. `None` if there was no backup, and the
        /// earlier records come from the surviving node that has written this record.
        backup: Option<Digest>,
    },
    /// The trio leader has asked another node to lead.
    LeadershipTransferred {
        to: NodeId,
        why: UnfitToLead,
        fitness: BTreeMap<NodeId, TrioLeaderFitness>,
    },
    /// All settings that can change a decision. Later records contain only their digest.
    PolicyChanged {
        settings: BTreeMap<String, String>,
    },
    IncidentOpened(Finding),
    /// The broker of an open incident had worked again, and has failed once more.
    FailedAgain(Finding),
    /// The finding of an open incident has changed.
    IncidentReclassified {
        from: FindingKind,
        to: Finding,
    },
    Decided(Box<Decision>),
    BrokerChanged {
        broker: BrokerId,
        transition: Transition,
    },
    /// Tanist decided several times in a row not to act, always for the same reason.
    InactionRepeated {
        why: Inaction,
        /// How many decisions this record stands for.
        rounds: u64,
        /// How long this went on.
        #[serde(with = "Millis", rename = "duration_ms")]
        duration: Duration,
    },
    /// The trio leader has confirmed that it still leads, so that the remaining steps may be sent
    /// for another `valid_for`, counted from the proposal of this record.
    IntentExtended {
        plan: PlanDigest,
        steps: Vec<StepOutcome>,
        #[serde(with = "Millis", rename = "valid_for_ms")]
        valid_for: Duration,
    },
    Outcome(Outcome),
    FailedOverTogether(JointFailover),
    /// Partitions have stopped taking writes, or all take them again.
    WriteOutage(WriteOutage),
    /// The request of a fast failover is no longer a danger: it cannot reach Kafka's controllers
    /// any more, and they are not removing any replica of its partitions.
    RequestEnded {
        request: OpenRequest,
        why: RequestEnd,
        /// The request's partitions that still have their replica on the failed broker. Empty if
        /// Tanist has only given up waiting, because the request can then still remove them.
        #[serde(default, skip_serializing_if = "PartitionSet::is_empty")]
        intact: PartitionSet,
    },
    Review(Box<Review>),
    Approved {
        plan: PlanDigest,
        by: Person,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
        /// Identifies repeated requests.
        request: RequestId,
    },
    Rejected {
        plan: PlanDigest,
        by: Person,
        reason: String,
        request: RequestId,
    },
    /// A plan no longer waits for approval.
    Withdrawn {
        plan: PlanDigest,
        why: Withdrawal,
    },
    Paused {
        by: Person,
        reason: String,
        request: RequestId,
    },
    Resumed {
        by: Person,
        request: RequestId,
    },
    /// Tanist ignores these brokers for a while.
    MaintenanceBegan {
        brokers: BTreeSet<BrokerId>,
        #[serde(with = "Millis", rename = "lasts_ms")]
        lasts: Duration,
        by: Person,
        reason: String,
        request: RequestId,
    },
    /// An operator has ended the maintenance of these brokers early.
    MaintenanceEnded {
        brokers: BTreeSet<BrokerId>,
        by: Person,
        request: RequestId,
    },
    /// A node's pause file was created or removed. Automation is paused while any node has one.
    PauseFileChanged {
        node: NodeId,
        file: PauseFile,
    },
    /// A node has started for the first time, or with other settings.
    NodeSettingsChanged {
        node: NodeId,
        settings: NodeSettings,
        /// The settings that differ from the node's previous start. Empty in the first such record
        /// of a node.
        changed: Vec<ComparedSetting>,
    },
    /// A node has started for the first time, or with another build of Tanist.
    NodeVersionChanged {
        node: NodeId,
        version: NodeVersion,
    },
    /// A node has refused requests since its last such record.
    RequestsRefused {
        node: NodeId,
        batch: RefusalBatch,
    },
    /// An alert began or has changed.
    Alert {
        alert: Notification,
    },
    /// The cause of an alert is gone.
    AlertEnded {
        /// The key of its notification.
        key: String,
    },
    /// The audit log of a node was damaged. The node copied the records from the other nodes.
    AuditLogRebuilt {
        node: NodeId,
    },
    /// Declares a gap: the audit log no longer stores the records in `gap`, and continues without
    /// them.
    AuditGap {
        gap: AuditGap,
        /// The gaps that were declared before. They are repeated here, because the records that
        /// declared them may be in the new gap.
        earlier: Vec<AuditGap>,
    },
    IncidentClosed {
        resolution: Resolution,
    },
    Change(ChangeRecord),
    /// The progress of a rolling restart. `request` is missing if Tanist itself has noticed
    /// something.
    Restart {
        event: RestartEvent,
        by: Actor,
        request: Option<RequestId>,
    },
}

/// Why a plan no longer waits for approval, although nobody has rejected it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Withdrawal {
    Expired,
    Superseded {
        by: Option<PlanDigest>,
    },
    IncidentClosed,
    /// All nodes were down at the same time. Approvals do not survive that.
    AllNodesDown,
    /// The trio was restored or recovered, so a rejection of the plan may be lost.
    TrioRecovered,
}

/// Why an incident was closed.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    /// The broker is healthy, and there is nothing to restore.
    Recovered,
    /// The broker is healthy, and the original replica order was restored.
    FailedBack,
    Undone,
    /// The broker was unregistered for good or has left the cluster.
    BrokerRemoved,
}

/// Whether the file `PAUSE` exists in a node's data directory.
///
/// A node's pause file pauses automation even if only one node is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PauseFile {
    #[default]
    Absent,
    Present,
    /// The node cannot check whether the file exists. This also pauses automation.
    Unreadable,
}

impl PauseFile {
    /// Returns `true` unless the file is known to be absent.
    pub fn pauses(self) -> bool {
        match self {
            Self::Absent => false,
            Self::Present | Self::Unreadable => true,
        }
    }
}

impl Body {
    /// Returns a short label for the kind of record, such as "trio leader elected".
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Initialized { .. } => "initialized",
            Self::TrioLeaderElected => "trio leader elected",
            Self::Unwatched { .. } => "unwatched",
            Self::TrioRecovered { .. } => "recovered",
            Self::MemberJoined { .. } => "member joined",
            Self::LeadershipTransferred { .. } => "leadership offered",
            Self::PolicyChanged { .. } => "policy",
            Self::IncidentOpened(_) => "opened",
            Self::FailedAgain(_) => "failed again",
            Self::IncidentReclassified { .. } => "reclassified",
            Self::Decided(_) => "decided",
            Self::BrokerChanged { .. } => "broker",
            Self::InactionRepeated { .. } => "still no action",
            Self::IntentExtended { .. } => "intent extended",
            Self::Outcome(_) => "outcome",
            Self::FailedOverTogether(_) => "failed over together",
            Self::WriteOutage(_) => "write outage",
            Self::RequestEnded { .. } => "request ended",
            Self::Review(_) => "review",
            Self::Approved { .. } => "approved",
            Self::Rejected { .. } => "rejected",
            Self::Withdrawn { .. } => "withdrawn",
            Self::Paused { .. } => "paused",
            Self::Resumed { .. } => "resumed",
            Self::MaintenanceBegan { .. } => "maintenance",
            Self::MaintenanceEnded { .. } => "maintenance ended",
            Self::PauseFileChanged { .. } => "pause file",
            Self::NodeSettingsChanged { .. } => "node settings",
            Self::NodeVersionChanged { .. } => "node version",
            Self::RequestsRefused { .. } => "refused",
            Self::Alert { .. } => "alert",
            Self::AlertEnded { .. } => "alert ended",
            Self::AuditLogRebuilt { .. } => "audit log rebuilt",
            Self::AuditGap { .. } => "audit log gap",
            Self::IncidentClosed { .. } => "closed",
            Self::Change(_) => "change",
            Self::Restart { .. } => "restart",
        }
    }
}

/// Returns the finding in a record that opens or changes an incident.
pub fn finding_of(body: &Body) -> Option<&Finding> {
    match body {
        Body::IncidentOpened(finding)
        | Body::FailedAgain(finding)
        | Body::IncidentReclassified { to: finding, .. } => Some(finding),
        _ => None,
    }
}
