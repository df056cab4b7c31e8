//! Requests from operators and their responses. The controller, the servers and the command line
//! share these types.
//!
//! All input from people is validated while it is parsed, so the controller gets only valid values.

pub mod audit;
pub mod capacity;
pub mod chat;
pub mod dry_run;
pub mod event;
pub mod group;
pub mod impact;
pub mod incident;
mod input;
pub mod leadership;
pub mod moment;
pub mod question;
pub mod replication;
pub mod restart_check;
pub mod risk;
pub mod trend;
mod verification;
pub mod view;

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::civil::DateTime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::Login;
use super::action::PlacedAction;
use super::chain::ChainHead;
use super::change::advice::AdviceView;
use super::change::{
    ChangeCommand, ChangeId, ChangeRefusal, ChangeRequest, ChangeSummary, ChangeView,
};
use super::checkup::CheckupView;
use super::copying::BlockingFollowers;
use super::ids::{BrokerId, Digest, IncidentId, NodeId, Person, RecordIndex, RequestId, Term};
use super::maintenance::Maintenances;
use super::notification::AlertLevel;
use super::people::PeopleView;
use super::plan::PlanDigest;
use super::record::Record;
use super::restart::{RestartCommand, RestartRefusal, RestartView};
use super::time::Millis;
use audit::{AuditSearch, RecordList};
use capacity::{CapacityView, Traffic};
use chat::{ChatMessage, Focus, Interpretation, ModelTurn, Sentence};
use dry_run::{Replay, ReplayRefusal, ReplayView, SingleFailuresView, WhatIf, WhatIfView};
use event::{EventFilter, EventsView, PastPartition, PastPartitionView};
use group::{GroupQuery, GroupsView};
use impact::Impact;
use incident::IncidentsView;
pub use input::{DigestPrefix, REASON_CHARS_MAX, Reason, TopicName};
use moment::Moment;
use question::{NamedPartition, WhyQuestion};
use replication::{BrokersView, PartitionQuery, PartitionsView};
use restart_check::{RestartCheck, RestartCheckView};
use risk::{FailureTarget, RisksView};
use trend::{TrendQuery, TrendsView};
pub use verification::{AuditVerification, ChainFault, HeadCopy, HeadSource, MissingRecords};
use view::{PlanDifference, PlanView, StatusView};

/// The version of requests and responses. A server refuses newer ones.
pub const OPERATOR_VERSION: u32 = 1;

/// A question or a command, with the person who has sent it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorRequest {
    /// Repeated requests have the same ID.
    pub id: RequestId,
    /// The operator's name from the socket or the client certificate. The request itself cannot set
    /// it.
    pub by: Person,
    /// The server sets this too. `None` if the request does not come from outside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<Box<Login>>,
    pub body: RequestBody,
}

/// What an operator asks Tanist to show or to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum RequestBody {
    Status,
    /// What clients feel now. A part of the status that only the leader knows exactly.
    Impacts,
    Brokers,
    Partitions(PartitionQuery),
    RestartCheck(RestartCheck),
    /// Returns how far the newest rolling restart is, and what comes next.
    RestartStatus,
    /// Records the progress of a rolling restart. The nodes restart nothing: the sender does.
    Restart(RestartCommand),
    PlanList,
    PlanShow {
        digest: DigestPrefix,
    },
    Approve {
        digest: DigestPrefix,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    Reject {
        digest: DigestPrefix,
        reason: Reason,
    },
    /// Returns the newest records that match, oldest first.
    AuditList(Box<AuditSearch>),
    AuditShow {
        index: RecordIndex,
    },
    /// Verifies this node's hash chain, and compares its head with redb and the other nodes.
    AuditVerify {
        /// A head that was kept elsewhere. The chain must contain it.
        #[serde(default)]
        head: Option<ChainHead>,
    },
    AuditExport {
        from: RecordIndex,
        /// Whether the page begins with a header although `from` is not the first record.
        #[serde(default)]
        with_header: bool,
    },
    /// Returns the replicated state for a backup, as the only line of an export page.
    StateExport,
    /// Returns the incidents that began in this period, newest first.
    Incidents {
        since: Moment,
        until: Option<Moment>,
        limit: u32,
    },
    Why {
        question: WhyQuestion,
    },
    /// Returns how far consumer groups are behind, and why.
    Groups(GroupQuery),
    /// Returns the consumer groups that read the topics of an incident.
    ConsumerGroups {
        incident: IncidentId,
    },
    Risks,
    /// Tries a failure on the cluster as it is now. This changes nothing.
    WhatIf(WhatIf),
    /// Returns the cluster as Tanist sees it, as the content of a file for
    /// `tanist whatif --snapshot`.
    Snapshot {
        /// Whether to replace the names of topics, racks, listeners and the cluster.
        #[serde(default)]
        anonymous: bool,
    },
    /// Makes the decisions of an incident again from their records. This changes nothing.
    Replay(Replay),
    /// Returns sizes and free space, with a forecast for this traffic.
    Capacity(Traffic),
    /// Returns how a broker, a topic or groups have developed in the last hour.
    Trends(TrendQuery),
    Events(EventFilter),
    PastPartition(PastPartition),
    /// Restores the replica order that was recorded for an incident. This creates a new plan.
    Undo {
        incident: IncidentId,
    },
    /// Runs `isolate.command` for a broker that has an open incident. This creates a new plan.
    Isolate {
        broker: BrokerId,
    },
    Pause {
        reason: Reason,
    },
    Resume,
    /// Demotes brokers and ignores them while somebody works on them. If one is in maintenance
    /// already, this replaces the end.
    BeginMaintenance {
        brokers: BTreeSet<BrokerId>,
        #[serde(with = "Millis", rename = "lasts_ms")]
        lasts: Duration,
        reason: Reason,
    },
    EndMaintenance {
        brokers: BTreeSet<BrokerId>,
    },
    Maintenance,
    /// Returns who has a role or a token.
    People,
    /// Finds out what Tanist can do on this Kafka cluster. This asks Kafka.
    Checkup,
    /// Sends a sample to each receiver of alerts.
    TestAlerts {
        level: AlertLevel,
    },
    /// Finds out what a sentence means. This changes nothing.
    Interpret {
        sentence: Sentence,
        /// What the previous sentence was about.
        focus: Focus,
    },
    /// Asks the language model for the next message of a conversation. The sender carries out its
    /// tool calls. While the model is writing, the answer is the text so far, and the sender
    /// repeats the request.
    Converse {
        messages: Vec<ChatMessage>,
        /// Whether the model has used up its calls, and must answer now.
        #[serde(default)]
        without_tools: bool,
    },
    Change(ChangeCommand),
}

/// What an operator may do. Each role includes the ones before it.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
    strum::EnumString,
    strum::VariantNames,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum UserRole {
    /// May do nothing, not even sign in.
    #[serde(rename = "none")]
    #[strum(serialize = "none")]
    Excluded,
    /// May read everything. Every operator who can connect has this role.
    Reader,
    /// May also suggest changes, which wait until a person approves them. This is for programs with
    /// a language model.
    Assistant,
    /// May also pause, resume and undo.
    Operator,
    /// May also approve and reject plans.
    Approver,
    /// May also change the settings of Tanist itself, and what other people may do.
    Admin,
}

/// Whether a sample has reached a receiver of alerts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SampleResult {
    pub receiver: String,
    /// Why it has not arrived.
    pub problem: Option<String>,
}

/// The answer to an operator's request. Refusals are answers too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OperatorResponse {
    Status(Box<StatusView>),
    Impacts(Vec<Impact>),
    Brokers(BrokersView),
    Partitions(PartitionsView),
    RestartCheck(RestartCheckView),
    Restart(Box<RestartView>),
    Plans(Vec<PlanView>),
    Plan(Box<PlanView>),
    Records(Box<RecordList>),
    Record(Box<AuditEntry>),
    Verified(Box<AuditVerification>),
    /// An answer from an audit log that lacks records. The HTTP API and `-o json` show the answer
    /// as usual, with the field `missing_records` beside it.
    #[schemars(skip)]
    Incomplete {
        answer: Box<OperatorResponse>,
        missing: MissingRecords,
    },
    ExportPage {
        /// NDJSON lines in the format of [`crate::chain::export`].
        lines: Vec<String>,
        /// The first record of the next page, if there is one.
        next: Option<RecordIndex>,
    },
    Incidents(Box<IncidentsView>),
    Groups(Box<GroupsView>),
    People(PeopleView),
    Checkup(Box<CheckupView>),
    AlertsTested(Vec<SampleResult>),
    Explained(Explanation),
    /// The brokers in maintenance.
    Maintenance(Maintenances),
    Risks(Box<RisksView>),
    WhatIf(Box<WhatIfView>),
    SingleFailures(Box<SingleFailuresView>),
    Snapshot(String),
    Replayed(Box<ReplayView>),
    Capacity(Box<CapacityView>),
    Trends(TrendsView),
    Events(Box<EventsView>),
    PastPartition(Box<PastPartitionView>),
    Interpreted(Box<Interpretation>),
    Said(ModelTurn),
    /// The change that the request was about.
    Change(Box<ChangeView>),
    /// The newest first.
    Changes(Vec<ChangeSummary>),
    Advice(Box<AdviceView>),
    Done {
        /// The record that was committed for the request, if any.
        record: Option<RecordIndex>,
        /// The plan that the request affected or created, if any.
        plan: Option<PlanDigest>,
        /// The change for which Kafka continues to copy data although Tanist is now paused.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        copying: Option<ChangeId>,
    },
    /// The approval counts, but `missing` more people must approve the plan.
    MoreApprovalsNeeded {
        plan: PlanDigest,
        missing: u8,
    },
    /// The plan now waits for approval.
    PendingApproval {
        plan: PlanDigest,
        approvals_needed: u8,
        /// The approval accepts that writes would wait for these brokers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        blocking_followers: Option<BlockingFollowers>,
    },
    Superseded {
        plan: PlanDigest,
        by: Option<PlanDigest>,
        difference: Vec<PlanDifference>,
    },
    NotFound(NotFound),
    Refused(RequestRefusal),
    /// Tanist's leader changed while the request was on its way. Nothing was recorded.
    NotLeader {
        leader: NodeId,
    },
    /// There is no leader, or it cannot reach another node. Nothing was recorded.
    NoQuorum {
        term: Term,
        /// Nodes that this node has heard from recently, including itself.
        reachable_nodes: Vec<NodeId>,
    },
    /// The request may have been recorded. Send it again with the same ID.
    OutcomeUnknown,
}

impl OperatorResponse {
    /// Adds the notice about missing records, if there are any.
    pub fn with_notice(self, missing: MissingRecords) -> Self {
        if missing == MissingRecords::default() {
            return self;
        }
        Self::Incomplete {
            answer: Box::new(self),
            missing,
        }
    }

    /// Removes the notice about missing records. The caller must show them in another way.
    pub fn without_notice(self) -> Self {
        match self {
            Self::Incomplete { answer, .. } => *answer,
            answer => answer,
        }
    }

    /// Returns what to tell somebody whose request got no answer in time. A question cannot have
    /// taken effect.
    pub fn unanswered(request: &RequestBody) -> Self {
        if request.only_reads() {
            Self::Refused(RequestRefusal::Unanswered)
        } else {
            Self::OutcomeUnknown
        }
    }
}

/// A record with its position in the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    pub index: RecordIndex,
    /// The chain's hash after this record, if the answering node has it.
    pub hash: Option<Digest>,
    pub record: Record,
}

/// The answer to a `why` question. It comes from records, and from the changes of the cluster that
/// the node has seen.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    /// How the question was understood.
    pub question: String,
    pub found: AnswerFound,
    pub lines: Vec<String>,
    /// What the lines offer to do next.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<PlacedAction>,
    /// The records that support the answer.
    pub cites: Vec<RecordIndex>,
    /// Whether the same question with `details` has a longer answer.
    pub has_details: bool,
}

/// Whether Tanist has found an answer to the question.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum AnswerFound {
    Yes,
    #[default]
    No,
}

/// What a request has named that does not exist or is ambiguous.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NotFound {
    /// No plan's digest begins with this prefix.
    Plan(DigestPrefix),
    /// Several plans' digests begin with this prefix.
    Ambiguous(Vec<PlanDigest>),
    Record {
        index: RecordIndex,
        last: RecordIndex,
    },
    /// The incident does not exist, or it has no recorded replica order to restore.
    Incident(IncidentId),
    /// This broker is not in maintenance.
    Maintenance(BrokerId),
    Topic {
        name: TopicName,
        /// The most similar one comes first.
        similar: Vec<String>,
    },
    Change(ChangeId),
    /// The consumer group does not exist, or Tanist may not describe it.
    Group {
        name: String,
        /// The most similar one comes first.
        similar: Vec<String>,
    },
    /// The group exists, but is no consumer group.
    UnwatchedGroup {
        name: String,
        kind: group::UnwatchedGroup,
    },
    /// The topic has fewer partitions.
    Partition {
        partition: NamedPartition,
        partitions: u32,
    },
    /// The cluster has no such broker or rack.
    FailureTarget {
        target: FailureTarget,
        known: Vec<FailureTarget>,
    },
}

/// Why Tanist does not carry out an operator's request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RequestRefusal {
    MissingRole {
        by: Person,
        needed: UserRole,
    },
    /// The same person has already approved the plan. Another person must do it.
    AlreadyApproved {
        by: Person,
    },
    /// This person has requested the change, and the settings ask for the approval of another one.
    OwnRequest {
        by: Person,
    },
    Expired {
        plan: PlanDigest,
    },
    /// An assistant can only withdraw its own suggestions, and only while they wait.
    NotSuggested {
        change: ChangeId,
    },
    Held(Vec<super::ruling::Objection>),
    /// The requested change is not possible or not allowed.
    Change(ChangeRefusal),
    Restart(RestartRefusal),
    Replay(ReplayRefusal),
    /// It is not possible to make the requested plan.
    NoPlan(super::record::NoPlan),
    /// The settings file of Tanist's leader has no `isolate.command`.
    NoIsolateCommand {
        node: NodeId,
    },
    /// Tanist sees no failure of this broker, so it does not isolate it.
    NotFailed(BrokerId),
    /// `isolate.command` has worked since the broker last failed.
    AlreadyIsolated(BrokerId),
    /// The mode is `observe`, so Tanist sends no changes.
    ObserveOnly,
    /// A pause file on this node pauses automation. Remove the file.
    PausedByFile {
        node: NodeId,
    },
    /// A new or recovered trio stays paused until a second node has joined.
    NoSecondNode,
    Busy,
    UnsupportedVersion {
        newest_supported: u32,
    },
    AuditRebuilding,
    /// This node is empty, and waits until the other nodes admit it.
    NotAdmitted,
    /// This node has not read Kafka's metadata since its start.
    NoMetadata,
    /// Tanist has no leader, or its leader has not read the consumer groups yet.
    GroupsNotRead,
    /// This node cannot read the files with the recorded changes of the cluster.
    EventsUnreadable,
    /// A request that only reads got no answer in time.
    Unanswered,
}

/// Tanist needs up to 10 s to plan the replicas of a large cluster, and other plans may come first.
const PLANNING_TIMEOUT: Duration = Duration::from_secs(120);

/// Enough for an election in the trio, which takes seconds. A commit takes milliseconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(12);

/// Which part of Tanist answers a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnsweredBy {
    /// The controller of the node that a person asks. This changes nothing.
    AnyController,
    /// The leader's controller, which can change something.
    LeadersController,
    /// The leader's monitor. Only that has recent log ends and the consumer groups.
    LeadersMonitor,
    /// This node's copy of the audit log.
    AuditLog,
    /// This node's record of the changes in the Kafka cluster.
    RecordedEvents,
    /// The known sentences of the chat, or the language model.
    Chat,
}

impl AnsweredBy {
    /// Returns whether other nodes pass the request on to the leader.
    pub fn needs_leader(self) -> bool {
        matches!(self, Self::LeadersController | Self::LeadersMonitor)
    }
}

/// How Tanist treats a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestRule {
    pub answered_by: AnsweredBy,
    /// The lowest role that may send it.
    pub role: UserRole,
    /// How long a node waits for the answer of the trio. Servers and clients wait a little longer,
    /// so that its answer arrives first.
    pub within: Duration,
}

impl RequestBody {
    /// Returns the kind of request without its arguments, such as `pause` or `change approve`.
    pub fn name(&self) -> String {
        match self {
            Self::Change(command) => format!("change {}", <&str>::from(command)),
            other => <&str>::from(other).to_owned(),
        }
    }

    /// Returns whether the answer comes from a thread that makes plans, which can take long.
    pub fn needs_plan(&self) -> bool {
        match self {
            Self::Change(command) => command.needs_plan(),
            other => matches!(other, Self::WhatIf(_) | Self::Snapshot { .. }),
        }
    }

    /// Returns whether the request changes nothing, neither in Kafka nor in Tanist.
    pub fn only_reads(&self) -> bool {
        self.rule().role == UserRole::Reader
    }

    /// Replaces times such as "5 min ago" by what they mean now, in UTC. "Why tuesday" becomes the
    /// list of that day.
    pub fn fix_times(&mut self, now: DateTime) {
        if let Self::Why { question } = self
            && let Some(day) = question.only_day()
        {
            *self = Self::AuditList(Box::new(AuditSearch {
                on: Some(day),
                ..AuditSearch::default()
            }));
        }

        let moment = match self {
            Self::Why { question } => question.moment.as_mut(),
            Self::PastPartition(past) => Some(&mut past.at),
            Self::AuditList(search) => return search.fix_times(now),
            _ => None,
        };
        if let Some(moment) = moment {
            *moment = moment.at(now);
        }
    }

    /// Returns the request that only shows the plan of this one. `None` if this one requests no
    /// change.
    pub fn to_preview(&self) -> Option<Self> {
        if let Self::Change(command) = self {
            command.to_preview().map(Self::Change)
        } else {
            None
        }
    }

    /// Adds why the person wants a change. Other requests stay as they are.
    pub fn with_reason(mut self, reason: Option<Reason>) -> Self {
        if let Self::Change(command) = &mut self {
            command.give_reason(reason);
        }
        self
    }

    /// Returns who answers this request, who may send it and how long the answer may take. This is
    /// the only list of all requests.
    pub fn rule(&self) -> RequestRule {
        let (answered_by, role) = match self {
            Self::Status
            | Self::PlanList
            | Self::PlanShow { .. }
            | Self::Maintenance
            | Self::People
            | Self::WhatIf(_)
            | Self::Snapshot { .. }
            | Self::Checkup => (AnsweredBy::AnyController, UserRole::Reader),
            Self::Impacts
            | Self::Brokers
            | Self::Partitions(_)
            | Self::Groups(_)
            | Self::RestartCheck(_)
            | Self::RestartStatus
            | Self::Risks
            | Self::Trends(_)
            | Self::Capacity(_) => (AnsweredBy::LeadersMonitor, UserRole::Reader),
            Self::AuditList { .. }
            | Self::AuditShow { .. }
            | Self::AuditVerify { .. }
            | Self::AuditExport { .. }
            | Self::Incidents { .. }
            | Self::ConsumerGroups { .. }
            | Self::Replay(_)
            | Self::Why { .. } => (AnsweredBy::AuditLog, UserRole::Reader),
            Self::Events(_) | Self::PastPartition(_) => {
                (AnsweredBy::RecordedEvents, UserRole::Reader)
            }
            Self::Interpret { .. } | Self::Converse { .. } => (AnsweredBy::Chat, UserRole::Reader),
            Self::StateExport => (AnsweredBy::AnyController, UserRole::Admin),
            Self::TestAlerts { .. } => (AnsweredBy::AnyController, UserRole::Operator),
            Self::Undo { .. }
            | Self::Isolate { .. }
            | Self::Pause { .. }
            | Self::Resume
            | Self::Restart(_)
            | Self::BeginMaintenance { .. }
            | Self::EndMaintenance { .. } => (AnsweredBy::LeadersController, UserRole::Operator),
            Self::Approve { .. } | Self::Reject { .. } => {
                (AnsweredBy::LeadersController, UserRole::Approver)
            }
            Self::Change(command) => match command {
                // Only the leader knows which applications read the topic.
                ChangeCommand::Preview {
                    request: ChangeRequest::Partitions { .. },
                    ..
                } => (AnsweredBy::LeadersController, UserRole::Reader),
                ChangeCommand::Advise
                | ChangeCommand::List
                | ChangeCommand::Show { .. }
                | ChangeCommand::Preview { .. } => (AnsweredBy::AnyController, UserRole::Reader),
                ChangeCommand::Propose {
                    request: ChangeRequest::TanistSetting { .. },
                    ..
                }
                | ChangeCommand::Suggest {
                    request: ChangeRequest::TanistSetting { .. },
                    ..
                } => (AnsweredBy::LeadersController, UserRole::Admin),
                ChangeCommand::Suggest { .. } | ChangeCommand::Withdraw { .. } => {
                    (AnsweredBy::LeadersController, UserRole::Assistant)
                }
                ChangeCommand::Propose { .. }
                | ChangeCommand::Pause { .. }
                | ChangeCommand::Resume { .. } => {
                    (AnsweredBy::LeadersController, UserRole::Operator)
                }
                ChangeCommand::Approve { .. } | ChangeCommand::Reject { .. } => {
                    (AnsweredBy::LeadersController, UserRole::Approver)
                }
            },
        };

        let within = if self.needs_plan() {
            PLANNING_TIMEOUT
        } else {
            ANSWER_TIMEOUT
        };
        RequestRule {
            answered_by,
            role,
            within,
        }
    }
}
