//! The data that `tanist status` and `tanist plan` show. No decision depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::change::ChangeSummary;
use super::impact::{BrokerTrouble, Impact, PartitionsAtRisk};
use super::risk::UnavailableProbe;
use crate::audit::record::NodeVersion;
use crate::basics::ids::{
    BrokerId, ClusterId, ControllerId, Digest, IncidentId, NodeId, Person, Rack, RecordIndex, Term,
    TopicId,
};
use crate::basics::time::{LogTime, Millis, OptionalMillis};
use crate::change::demotion::Demotions;
use crate::change::restart::Restart;
use crate::failover::decision::Inaction;
use crate::failover::fast_failover::{FastFailover, KafkaRelease, OpenRequest};
use crate::failover::finding_kind::FindingKind;
use crate::failover::maintenance::Maintenances;
use crate::failover::observation::{MetadataLagState, Reachability};
use crate::failover::outcome::OutcomeStatus;
use crate::failover::plan::{Origin, Plan, PlanDigest};
use crate::failover::review::Review;
use crate::failover::ruling::GuardRuling;
use crate::failover::snapshot::MissingData;
use crate::kafka::hidden::HiddenPartitions;
use crate::kafka::metadata::BrokerState;
use crate::operator::notification::Notification;
use crate::settings::changeable::ChangedSettings;
use crate::settings::mode::Mode;

/// The status of the cluster and of Tanist, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusView {
    pub node: NodeId,
    /// When the node answered, in milliseconds since 1970 UTC.
    pub now_wall_ms: u64,
    /// The partitions that do not serve their clients now, the worst first.
    pub impacts: Vec<Impact>,
    pub at_risk: PartitionsAtRisk,
    /// Time since all leaders and ISRs were read. In a large cluster, that can be a minute.
    #[serde(with = "Millis", rename = "partitions_age_ms", default)]
    pub partitions_age: Duration,
    /// For how long all partitions have served their clients again since the last failure. `None`
    /// if some do not, or if there was no recent failure.
    #[serde(
        default,
        with = "OptionalMillis",
        rename = "works_again_for_ms",
        skip_serializing_if = "Option::is_none"
    )]
    pub works_again_for: Option<Duration>,
    /// `None` before the first audit record.
    pub cluster: Option<ClusterId>,
    /// The `bootstrap.servers` of this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bootstrap_servers: Vec<String>,
    pub trio_leader: Option<NodeId>,
    pub term: Term,
    pub quorum: Quorum,
    /// The mode in the trio leader's settings.
    pub mode: Mode,
    pub fast_failover: FastFailover,
    /// The Kafka releases of the brokers that have responded to this node.
    pub releases: BTreeSet<KafkaRelease>,
    /// The settings of Tanist that people have changed while it was running.
    pub settings: ChangedSettings,
    pub paused: Option<PauseView>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_obstacle: Option<FailoverObstacle>,
    /// The brokers in maintenance.
    pub maintenance: Maintenances,
    /// The demoted brokers.
    #[serde(default)]
    pub demotions: Demotions,
    /// The newest rolling restart, also if it has ended.
    #[serde(default)]
    pub restart: Option<Restart>,
    pub policy: Digest,
    pub nodes: Vec<NodeView>,
    pub controller: Option<ControllerId>,
    pub brokers: Vec<BrokerView>,
    /// The leaders whose partitions may not work even if the leader responds. Such a leader has a
    /// finding, or has just taken over partitions whose writes were waiting.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub doubted_leaders: BTreeSet<BrokerId>,
    pub incidents: Vec<IncidentView>,
    pub plans: Vec<PlanSummary>,
    /// Changes that wait for approval, run or are paused.
    pub changes: Vec<ChangeSummary>,
    /// The active alerts.
    pub alerts: Vec<Notification>,
    pub audit: AuditHead,
    /// The data that is missing in the trio leader's newest snapshot. If another node answers, the
    /// data that is missing in that node's own view.
    pub missing: BTreeSet<MissingData>,
    /// Probes that have no result on this node.
    pub unavailable_probes: BTreeSet<UnavailableProbe>,
    /// The partitions that an ACL hides from Tanist. No other field of this answer includes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden_partitions: Option<HiddenPartitions>,
    /// Problems of this node and how to fix them, as complete sentences.
    pub problems: Vec<String>,
}

/// Why Tanist could not fail over if a broker failed now, although the trio has a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FailoverObstacle {
    /// So many Tanist nodes have stopped voting because of their own poor health that the others
    /// are no majority.
    NodesAbstain,
    /// No node reaches Kafka's active controller.
    ControllerUnreachable,
    /// Kafka denies `DescribeQuorum`, or does not offer it. The controllers may be healthy.
    ControllersHidden,
    /// The brokers respond so slowly that, if the fastest one failed, a plan would expire before it
    /// is sent.
    BrokersTooSlow,
}

/// Whether the nodes can commit audit records.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Quorum {
    /// At least two of the three nodes reach each other, as far as this node can tell.
    Present,
    /// This node has no trio leader, so it does not act.
    Lost,
}

/// The person or the file that has paused Tanist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PauseView {
    /// An operator paused all nodes.
    ByPerson {
        by: Person,
        reason: String,
        /// In milliseconds since 1970 UTC.
        since_wall_ms: u64,
    },
    ByFile {
        node: NodeId,
    },
    /// The node cannot check whether its pause file exists. This also pauses automation.
    FileUnreadable {
        node: NodeId,
    },
    /// Tanist is paused because one node has begun or recovered the trio, and no other node has
    /// joined it yet.
    UntilSecondNode,
}

/// What the answering node knows about one Tanist node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeView {
    pub id: NodeId,
    /// Time since its last message. `None` if there was none, 0 for the answering node.
    #[serde(with = "OptionalMillis", rename = "heard_ago_ms")]
    pub heard_ago: Option<Duration>,
    /// The node's health score about itself, from 0 (good) to 8.
    pub local_health: Option<u8>,
    pub reaches_controller: Option<bool>,
    /// The digest of the policy in its own settings.
    pub policy: Option<Digest>,
    /// Its newest audit record, according to its last message.
    pub last_record: Option<RecordIndex>,
    /// The last record that this node has stored in its audit log. `None` if the node has not
    /// reported one lately.
    pub stored_record: Option<RecordIndex>,
    /// The build with which it has last started, once that is recorded.
    pub version: Option<NodeVersion>,
}

impl NodeView {
    /// Returns whether the node that answers has heard from this one lately. Nodes send messages
    /// many times a second.
    pub fn is_heard(&self) -> bool {
        self.heard_ago
            .is_some_and(|ago| ago < Duration::from_secs(2))
    }
}

/// One broker in the status: what Kafka says about it, and what the nodes see.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerView {
    pub id: BrokerId,
    pub rack: Option<Rack>,
    pub state: BrokerState,
    pub partitions_led: u32,
    pub replicas: u32,
    /// Why it does not serve clients, according to the nodes. Kafka may not have noticed it yet.
    pub trouble: Option<BrokerTrouble>,
    /// What the nodes find wrong with it now. Kafka calls many such brokers active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<FindingKind>,
    /// What each node sees. Nodes without a report are missing.
    pub observations: BTreeMap<NodeId, ObservationView>,
    /// `None` if the broker's log directories were not read.
    pub failed_log_dirs: Option<u32>,
    /// `None` if the answering node has never observed the broker.
    pub detection: Option<DetectionView>,
}

/// How long one node tolerates the silence of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DetectionView {
    /// The usual time between two responses (moving average).
    #[serde(with = "Millis", rename = "response_gap_ms")]
    pub response_gap: Duration,
    /// The longest pause of the last day after which the broker responded again. Zero if there was
    /// none.
    #[serde(with = "Millis", rename = "longest_pause_ms")]
    pub longest_pause: Duration,
    /// Silence after which the broker counts as unreachable.
    #[serde(with = "Millis", rename = "timeout_ms")]
    pub timeout: Duration,
}

/// What one node sees of one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObservationView {
    pub reachability: Reachability,
    #[serde(with = "Millis", rename = "unchanged_for_ms")]
    pub unchanged_for: Duration,
    pub metadata_lag: MetadataLagState,
}

/// An open incident, as `tanist status` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentView {
    pub id: IncidentId,
    pub kind: FindingKind,
    pub broker: BrokerId,
    #[serde(with = "Millis", rename = "open_for_ms")]
    pub open_for: Duration,
    /// The newest decision or action. `None` before the first decision.
    pub state: Option<IncidentState>,
    /// Whether a plan has given the broker's leadership to other brokers.
    pub failed_over: bool,
    /// Whether the broker has no finding any more, and is in the ISRs of all its partitions.
    #[serde(default)]
    pub seems_recovered: bool,
    /// When the broker gets its leadership back. `None` while it is unreachable, or if it has no
    /// partitions to get back.
    pub failback: Option<FailbackView>,
    /// How many partitions have lost their replica on the broker.
    pub lost_replicas: usize,
    /// The requests of fast failovers that can still reach Kafka's controllers. Failbacks and
    /// changes of the same partitions wait until these requests have ended.
    pub open_requests: Vec<OpenRequest>,
}

/// When leadership returns to a broker that is reachable again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailbackView {
    /// How long the broker must be reachable first.
    #[serde(with = "Millis", rename = "stable_time_ms")]
    pub stable_time: Duration,
    /// How much of `stable_time` is left.
    #[serde(with = "Millis", rename = "remaining_ms")]
    pub remaining: Duration,
    /// Why the failback takes longer than `stable_time`, if it does.
    pub delay: Option<FailbackDelay>,
}

/// Why a broker that works again does not get its leadership back yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FailbackDelay {
    /// Some of the partitions have no leader, so the broker cannot get in sync.
    NoLeader,
    /// The broker must first get back the replicas that it has lost.
    LostReplicas,
    /// The broker has paused for seconds, so the time for which it must be healthy has started
    /// again.
    RespondedLate,
    /// The broker has paused several times in the last minutes. The time for which it must be
    /// healthy does not run until the pauses have stopped.
    KeepsPausing,
    /// The broker responds slowly or replicates late, while most others do not.
    Slow,
    /// The broker is suspected: its failure showed only while it led, so Tanist cannot tell whether
    /// it is repaired. It first gets one canary partition.
    NeedsCanary,
    /// The broker is suspected: Tanist cannot tell whether it is repaired. Tanist will not give it
    /// a canary partition by itself, so a person must take the next step.
    NeedsPerson,
}

/// The newest decision or action in an incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum IncidentState {
    InFlight(PlanDigest),
    NoAction(Inaction),
    PendingApproval(PlanDigest),
    Executed {
        plan: PlanDigest,
        status: OutcomeStatus,
    },
    /// The mode is `observe`. This plan would have been sent.
    WouldAct(PlanDigest),
}

/// A plan's identity and state, without its steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanSummary {
    pub digest: PlanDigest,
    pub incident: IncidentId,
    pub state: PlanState,
}

/// Whether a plan waits, runs or is over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlanState {
    PendingApproval {
        approvals_needed: u8,
        approved_by: BTreeSet<Person>,
        #[serde(with = "Millis", rename = "expires_in_ms")]
        expires_in: Duration,
    },
    InFlight,
    /// The mode is `observe`. The plan would have been sent.
    WouldAct,
    Held,
    /// The plan was carried out, rejected or replaced, or it has expired.
    Finished,
}

/// A plan with the guard's ruling and the review, as `tanist plan show` prints it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanView {
    pub digest: PlanDigest,
    pub incident: IncidentId,
    pub decision_record: RecordIndex,
    pub state: PlanState,
    pub plan: Plan,
    pub ruling: Option<GuardRuling>,
    /// The language model's review of this plan, or its doubt about an earlier plan of the same
    /// incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review: Option<Box<Review>>,
    pub topics: BTreeMap<TopicId, String>,
}

/// The position, hash and time of the newest record of the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditHead {
    pub index: RecordIndex,
    /// `None` before the first audit record.
    pub hash: Option<Digest>,
    pub at: LogTime,
}

/// One part in which a plan differs from the plan that replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanDifference {
    /// `steps`, `preconditions`, `undo`, `class` or `origin`.
    pub part: String,
    pub old: String,
    pub new: String,
}

impl StatusView {
    /// Returns whether this node runs alone, and so can only observe.
    pub fn is_single_node(&self) -> bool {
        self.nodes.len() == 1
    }

    /// Returns the brokers that are unreachable for more nodes than they respond to.
    pub fn silent_brokers(&self) -> BTreeSet<BrokerId> {
        self.brokers
            .iter()
            .filter(|broker| broker.is_unreachable())
            .map(|broker| broker.id)
            .collect()
    }
}

impl BrokerView {
    /// Returns whether more nodes reach the broker than not.
    pub fn is_reachable(&self) -> bool {
        let reached =
            self.observed_by(|seen| matches!(seen, Reachability::Reachable | Reachability::Late));
        self.observed_by(Reachability::is_unreachable) < reached
    }

    /// Returns whether more nodes fail to reach the broker than get a response.
    pub fn is_unreachable(&self) -> bool {
        self.observed_by(Reachability::responds) < self.observed_by(Reachability::is_unreachable)
    }

    /// Returns whether more nodes get responses from the broker than not. It may have responded
    /// again only just now.
    pub fn responds(&self) -> bool {
        self.observed_by(Reachability::is_unreachable) < self.observed_by(Reachability::responds)
    }

    /// Returns whether the broker responds, although Kafka has fenced or unregistered it.
    pub fn is_fenced_but_running(&self) -> bool {
        !matches!(self.state, BrokerState::Active | BrokerState::ShuttingDown) && self.responds()
    }

    /// Returns whether more nodes see the broker lag in the metadata log than not.
    pub fn is_lagging(&self) -> bool {
        let lagging = self
            .observations
            .values()
            .filter(|seen| seen.metadata_lag.is_lagging())
            .count();
        self.observations.len() < 2 * lagging
    }

    /// Returns for how long the broker has been unreachable. If several nodes cannot reach it,
    /// returns the longest of their times.
    pub fn unreachable_for(&self) -> Duration {
        let silent = self
            .observations
            .values()
            .filter(|seen| seen.reachability.is_unreachable());
        silent
            .map(|seen| seen.unchanged_for)
            .max()
            .unwrap_or_default()
    }

    fn observed_by(&self, wanted: impl Fn(Reachability) -> bool) -> usize {
        self.observations
            .values()
            .filter(|seen| wanted(seen.reachability))
            .count()
    }
}

impl PlanView {
    /// Returns the broker that the plan is about, if there is exactly one.
    pub fn broker(&self) -> Option<BrokerId> {
        match &self.plan.origin {
            Origin::Finding { broker, .. }
            | Origin::Failback { broker, .. }
            | Origin::Isolation { broker, .. } => Some(*broker),
            Origin::Undo { .. } | Origin::UnwantedRemoval { .. } | Origin::Change { .. } => None,
        }
    }
}
