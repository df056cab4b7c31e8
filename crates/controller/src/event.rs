//! The events that the controller takes, and the effects that it returns. Production and the
//! simulator share them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::planning::{FinishedJob, Planned, PlanningJob, RequestSender};
use tanist_kafka_operations::{Applied, ApplyError};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::gap::AuditGap;
use tanist_model::audit::record::{AuditRecord, ChangesDenied, NodeVersion};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{BrokerId, Digest, IncidentId, NodeId, RaftIndex, Term, TopicId};
use tanist_model::basics::time::OptionalMillis;
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::observation::{Observation, ProbeRequest, Report};
use tanist_model::failover::outcome::{NotSentReason, StepRefusal, StepStatus};
use tanist_model::failover::plan::{PlanDigest, Step};
use tanist_model::failover::review::{Review, ReviewBrief};
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::operator::access::{RefusalBatch, Refusals};
use tanist_model::operator::notification::Notification;
use tanist_model::operator::request::OperatorRequest;
use tanist_model::operator::sent_alert::SentAlerts;
use tanist_model::settings::node::{NodeSettings, SettingDigests};
use tanist_observe::applications::TopicsByGroup;
use tanist_text::render::answer::groups::GroupAlerts;

pub use tanist_kafka_operations::ReadBackResult;
pub use tanist_model::audit::record::PauseFile;
pub use tanist_model::basics::node_role::NodeRole;

/// Kafka's error messages are cut to this length, because a topic policy on the brokers can respond
/// with any text.
const KAFKA_MESSAGE_CHARS_MAX: usize = 500;

/// An event for the controller.
#[derive(Debug, Clone)]
pub enum Event {
    /// Time has passed.
    Tick,
    /// This node has observed something.
    Observed(Observation),
    /// Another node has sent its report.
    Reported { from: NodeId, report: PeerReport },
    /// This node's role in the trio has changed.
    Role(NodeRole),
    /// A large audit record that is already decoded. The next committed entry is its last part. See
    /// [`Controller::large_record`](super::Controller).
    Decoded(Box<AuditRecord>),
    /// An entry of the Raft log is committed: an audit record, or a part of a large one. Entries
    /// arrive in order, each of them once.
    Committed { index: RaftIndex, entry: Vec<u8> },
    /// Raft has dropped this node's last proposal.
    ProposalDropped,
    /// The step of an [`Effect::Apply`] has ended.
    StepFinished {
        operation: OperationId,
        result: StepResult,
    },
    /// The result of an [`Effect::ReadBack`].
    ReadBack {
        operation: OperationId,
        result: ReadBackResult,
    },
    /// The language model has reviewed a plan, or failed to.
    Reviewed {
        incident: IncidentId,
        plan: PlanDigest,
        review: Box<Review>,
    },
    /// An operator has sent a request. The ticket identifies the operator's connection.
    OperatorAsked {
        ticket: u64,
        request: OperatorRequest,
    },
    /// The result of a [`PlanningJob`], with the operator's request.
    Planned {
        sender: RequestSender,
        request: Box<OperatorRequest>,
        planned: Box<Planned>,
    },
    /// The pause file of this node has changed.
    PauseFile(PauseFile),
    /// The servers of this node have refused these requests.
    Refused(Refusals),
    /// The audit log of this node was damaged and is being rebuilt.
    HistoryRebuilt,
    /// The condition of this node's audit log has changed.
    AuditReport(Box<AuditReport>),
    /// The problems of this node with authentication to Kafka have changed.
    AuthenticationProblems(AuthenticationProblems),
    /// The ID of each Raft voter's data directory. It is only needed for the audit log.
    MemberStores(BTreeMap<NodeId, String>),
    /// The number of voters in Raft. A new or recovered trio begins with one.
    RaftVoters(usize),
    /// The named node runs with the data of another trio. This event repeats each time that node
    /// tries to connect.
    OtherTrio(NodeId),
    /// This node has refused a connection from a second node with this name. The event repeats each
    /// time that node tries to connect.
    DuplicateNode(NodeId),
    /// Another node stops, because its Raft log contradicts that of the trio leader.
    PeerFaulted { from: NodeId, reason: String },
    /// This node has read the consumer groups. No failover depends on them.
    GroupsRead(GroupSummary),
}

/// What the controller knows about the consumer groups.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupSummary {
    pub alerts: GroupAlerts,
    pub topics: Arc<TopicsByGroup>,
}

impl From<FinishedJob> for Event {
    fn from(job: FinishedJob) -> Self {
        Self::Planned {
            sender: job.sender,
            request: Box::new(job.request),
            planned: Box::new(job.planned),
        }
    }
}

/// What an event has changed, which decides which phases of the controller must run. Each variant
/// includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Changed {
    /// Nothing that any phase of the controller waits for.
    Nothing,
    /// Something that the running plan, an operator or a new trio leader waits for.
    RunningPlan,
    /// Something that can change a decision.
    Decision,
    /// This node's own view, which the other nodes need at once.
    OwnView,
}

/// What a node regularly sends to the other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PeerReport {
    /// The sender's view of the brokers.
    pub report: Report,
    /// How long ago Kafka's active controller last responded to the sender, on the path that
    /// requests to change Kafka take.
    #[serde(default, with = "OptionalMillis", rename = "controller_ok_ago_ms")]
    pub controller_ok_ago: Option<Duration>,
    /// Whether Kafka denies the sender the permission to make changes.
    #[serde(default)]
    pub changes_denied: ChangesDenied,
    /// The sender's problems with authentication to Kafka.
    #[serde(default)]
    pub authentication_problems: AuthenticationProblems,
    pub pause_file: PauseFile,
    /// Facts about the sender that the trio leader should write to the audit log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrecorded: Option<Box<Unrecorded>>,
    /// The index and the hash of the sender's newest audit record. Comparing them between nodes
    /// shows whether records were removed.
    pub head: ChainHead,
    /// The digest of the sender's policy. Only the trio leader's policy applies.
    pub policy: Digest,
    /// Whether the sender's audit log is being rebuilt, and no audit record says so yet.
    pub history_rebuilt: bool,
    /// Whether the sender leads the trio and can commit audit records. Only alerts depend on this.
    #[serde(default)]
    pub leads: bool,
    #[serde(default)]
    pub audit: Box<AuditReport>,
    /// The sender's settings that must be the same on all nodes. Some can contain a password, so
    /// their digests never enter an audit record or an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setting_digests: Option<SettingDigests>,
}

/// Facts about a node that the trio leader should record. The node repeats them in its reports
/// until the replicated state shows them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Unrecorded {
    pub version: Option<NodeVersion>,
    pub settings: Option<NodeSettings>,
    pub refusals: Option<RefusalBatch>,
    /// The node's fast failover requests to which Kafka responded only after their step had ended.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub late_responses: BTreeSet<OpenRequest>,
}

/// The condition of a node's audit log. No decision about Kafka depends on it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditReport {
    /// The last audit record that the node has stored. `None` until its audit log is open.
    pub stored: Option<ChainHead>,
    /// Whether committed audit records wait for the disk or for records from another node.
    pub is_behind: bool,
    /// The audit records that the node lacks, or that have expired by its own settings and clock.
    pub proposed_gap: Option<AuditGap>,
    /// What is wrong with the audit log of this node or of another one, as full sentences.
    pub problems: Vec<String>,
    /// The size of the store on the disk. It stays on the node, for its metrics.
    #[serde(skip)]
    pub store_bytes: Option<u64>,
}

/// A message between nodes, apart from Raft.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerMessage {
    /// The sender's report.
    Report(Box<PeerReport>),
    /// The nodes disagree about this broker. The receiver pings it at once.
    Ping(BrokerId),
    /// An operator's request, which the sender passes on to the trio leader. The ticket identifies
    /// the operator's connection.
    Request {
        ticket: u64,
        request: Box<OperatorRequest>,
    },
    /// The trio leader's response to the request with this ticket.
    Answer {
        ticket: u64,
        answer: Box<OperatorResponse>,
    },
    /// The alerts that the sending node knows, and what has been delivered to the receivers of
    /// alerts.
    SentAlerts(SentAlerts),
    /// The sender stops for this reason, and will not start again with its data directory.
    Faulted(String),
}

/// Connects an effect with the event that brings its result. The controller ignores results that it
/// no longer expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OperationId(pub u64);

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepResult {
    /// What the step changed.
    pub status: StepStatus,
    /// An error message for the log.
    pub message: Option<String>,
    /// Kafka's own words, if it refused the step.
    pub kafka_message: Option<String>,
    /// The request of a fast failover, if it can still make Kafka remove replicas after the step
    /// has ended.
    pub open_request: Option<OpenRequest>,
    /// See [`StepOutcome::only_elected`](tanist_model::failover::outcome::StepOutcome::only_elected).
    pub only_elected: bool,
}

impl StepResult {
    /// Converts the result of the actuator.
    pub fn new(step: &Step, applied: Applied) -> Self {
        let Applied {
            result,
            open_request,
            only_elected,
        } = applied;

        let status = match &result {
            Ok(status) => status.clone(),
            Err(ApplyError::Stale(_)) => StepStatus::Refused(StepRefusal::Stale),
            Err(ApplyError::Refused(refusal, _)) => StepStatus::Refused(*refusal),
            Err(ApplyError::Unreachable(_)) => StepStatus::NotSent(NotSentReason::Unreachable),
            Err(ApplyError::MayBeAlive(_)) => StepStatus::NotSent(NotSentReason::BrokerMayBeAlive),
            Err(ApplyError::NoResponse(_)) => StepStatus::NoResponse,
            Err(ApplyError::Expired) => StepStatus::NotSent(NotSentReason::Expired),
            Err(ApplyError::Deposed(_)) => StepStatus::NotSent(NotSentReason::TermChanged),
        };

        let kafka_message = match &result {
            Err(ApplyError::Refused(_, message)) => {
                Some(message.chars().take(KAFKA_MESSAGE_CHARS_MAX).collect())
            }
            _ => None,
        };
        let message = result.err().map(|error| match error {
            ApplyError::Refused(StepRefusal::CommandFailed, why) => {
                format!("isolate.command has failed: {why}")
            }
            ApplyError::NoResponse(_) => format!("step {}: {error}", step.action.name()),
            _ => format!("step {} was not applied: {error}", step.action.name()),
        });

        Self {
            status,
            message,
            kafka_message,
            open_request,
            only_elected,
        }
    }
}

/// Something that the driver does for the controller.
#[derive(Debug, Clone)]
pub enum Effect {
    /// Propose these entries to Raft, in this order.
    Propose(Vec<Vec<u8>>),
    /// Store a committed record in the audit log.
    StoreRecord(Box<CommittedRecord>),
    /// Start an extra probe at once.
    Probe(ProbeRequest),
    /// Send a message to another node.
    Send { to: NodeId, message: PeerMessage },
    /// Send a step to Kafka, and return the result as [`Event::StepFinished`].
    Apply {
        operation: OperationId,
        step: Box<Step>,
        /// The Raft term in which the step's intent was committed. In a later term, the step is not
        /// sent.
        term: Term,
        /// After this time, the step is not sent.
        within: Duration,
    },
    /// Read the metadata from two brokers that are not excluded, and return it as
    /// [`Event::ReadBack`].
    ReadBack {
        operation: OperationId,
        excluded: BTreeSet<BrokerId>,
        /// The topics to read. If the set is empty, the brokers and all topics are read.
        topics: BTreeSet<TopicId>,
    },
    /// Transfer the trio leadership.
    TransferLeadership { to: NodeId },
    /// Ask the language model for a review. The model sees nothing but `brief`.
    RequestReview {
        incident: IncidentId,
        plan: PlanDigest,
        brief: Box<ReviewBrief>,
    },
    /// Make a plan on another thread, and return it as [`Event::Planned`].
    Plan(Box<PlanningJob>),
    /// Answer the request of an operator that has this ticket.
    Answer {
        ticket: u64,
        answer: Box<OperatorResponse>,
    },
    /// Send these alerts to people. This is the complete list of active alerts, or `None` if
    /// another node sends them.
    Notify(Option<Vec<Notification>>),
    /// Log a warning.
    Warn(String),
    /// Log an error that only a bug in Tanist can cause. It fails a simulation.
    ReportBug(String),
    /// End the process for this reason, without carrying out any other effect first.
    Stop(String),
}

/// A committed audit record with its place in the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedRecord {
    /// The index of the Raft entry that holds the audit record, or the last part of a large one.
    pub raft_index: RaftIndex,
    /// The record's index and hash in the audit log.
    pub head: ChainHead,
    /// The record's canonical encoding.
    pub bytes: Vec<u8>,
    pub record: AuditRecord,
}

impl Effect {
    /// Returns the effect that answers an operator's request. `None` if Tanist itself has made the
    /// request.
    pub(super) fn answer(sender: RequestSender, answer: OperatorResponse) -> Option<Self> {
        match sender {
            RequestSender::Operator { ticket } => Some(Self::Answer {
                ticket,
                answer: Box::new(answer),
            }),
            RequestSender::Tanist | RequestSender::OutdatedChange(_) => None,
        }
    }
}
