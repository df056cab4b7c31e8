//! The response to each request of an operator, and the reasons for refusing one.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::advice::AdviceView;
use super::audit::{AuditEntry, RecordList};
use super::capacity::CapacityView;
use super::change::{ChangeSummary, ChangeView};
use super::checkup::CheckupView;
use super::dry_run::{ReplayRefusal, ReplayView, SingleFailuresView, WhatIfView};
use super::event::{EventsView, PastPartitionView};
use super::group::{GroupsView, UnwatchedGroup};
use super::impact::Impact;
use super::incident::{ExplainedIncident, IncidentsView};
use super::replication::{BrokersView, PartitionsView};
use super::restart::{RestartRefusal, RestartView};
use super::restart_check::RestartCheckView;
use super::risk::RisksView;
use super::status::{PlanDifference, PlanView, StatusView};
use super::trend::TrendsView;
use super::verification::{AuditVerification, MissingAuditRecords};
use crate::basics::ids::{BrokerId, ChangeId, IncidentId, NodeId, Person, RecordIndex, Term};
use crate::basics::input::{DigestPrefix, TopicName};
use crate::change::refusal::ChangeRefusal;
use crate::failover::maintenance::Maintenances;
use crate::failover::plan::PlanDigest;
use crate::failover::replication::BlockingFollowers;
use crate::operator::action::PlacedAction;
use crate::operator::chat::{Interpretation, ModelTurn};
use crate::operator::query::FailureTarget;
use crate::operator::question::NamedPartition;
use crate::operator::request::RequestBody;
use crate::settings::people::{PeopleView, UserRole};

/// Whether a test alert has reached one receiver of alerts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SampleResult {
    pub receiver: String,
    /// Why the test alert has not arrived. `None` if it has.
    pub problem: Option<String>,
}

/// The answer to an operator's request. Refusals are answers too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OperatorResponse {
    Status(Box<StatusView>),
    Impacts(Vec<Impact>),
    Brokers(BrokersView),
    Partitions(Box<PartitionsView>),
    RestartCheck(RestartCheckView),
    Restart(Box<RestartView>),
    Plans(Vec<PlanView>),
    Plan(Box<PlanView>),
    Records(Box<RecordList>),
    Record(Box<AuditEntry>),
    Verified(Box<AuditVerification>),
    /// An answer from an audit log that lacks records. The HTTP API and `-o json` show the answer
    /// as usual, with the field `missing_audit_records` beside it.
    #[schemars(skip)]
    Incomplete {
        answer: Box<OperatorResponse>,
        missing: MissingAuditRecords,
    },
    ExportPage {
        /// NDJSON lines in the format of [`crate::audit::export`].
        lines: Vec<String>,
        /// The first audit record of the next page, if there is one.
        next: Option<RecordIndex>,
        /// The newest audit record that the node has stored.
        #[serde(default)]
        last: RecordIndex,
    },
    Incidents(Box<IncidentsView>),
    Groups(Box<GroupsView>),
    People(PeopleView),
    Checkup(Box<CheckupView>),
    AlertsTested(Vec<SampleResult>),
    Explained(Box<Explanation>),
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
        /// The audit record that was committed for the request, if any.
        record: Option<RecordIndex>,
        /// The plan that the request affected or created, if any.
        plan: Option<PlanDigest>,
        /// The change for which Kafka continues to move data although Tanist is now paused.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reassigning: Option<ChangeId>,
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
        /// An approval of the plan would accept that writes wait for these followers.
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
    /// The trio leader changed while the request was on its way. Nothing was recorded.
    NotTrioLeader {
        leader: NodeId,
    },
    /// There is no trio leader, or it cannot reach another node. Nothing was recorded.
    NoQuorum {
        term: Term,
        /// Nodes that this node has heard from recently, including itself.
        reachable_nodes: Vec<NodeId>,
    },
    /// The request may have been recorded. Send it again with the same ID.
    OutcomeUnknown,
}

impl OperatorResponse {
    /// Adds the notice about missing audit records, if there are any.
    pub fn with_notice(self, missing: MissingAuditRecords) -> Self {
        if missing == MissingAuditRecords::default() {
            return self;
        }
        Self::Incomplete {
            answer: Box::new(self),
            missing,
        }
    }

    /// Removes the notice about missing audit records. The caller must show them in another way.
    pub fn without_notice(self) -> Self {
        match self {
            Self::Incomplete { answer, .. } => *answer,
            answer => answer,
        }
    }

    /// Returns the response for a request that was not answered in time. A request that only reads
    /// is refused. For any other request the outcome is unknown, because it may have taken effect.
    pub fn unanswered(request: &RequestBody) -> Self {
        if request.only_reads() {
            Self::Refused(RequestRefusal::Unanswered)
        } else {
            Self::OutcomeUnknown
        }
    }
}

/// The answer to a `why` question. It comes from audit records, and from the changes of the cluster
/// that the node has seen.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    /// How the question was understood.
    pub question: String,
    pub found: AnswerFound,
    pub lines: Vec<String>,
    /// The commands that `lines` offer as next steps, with their positions in the text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<PlacedAction>,
    /// The facts of each incident that `lines` describe in full, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<ExplainedIncident>,
    /// The audit records that support the answer.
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

/// The thing that a request has named, but that does not exist or is ambiguous.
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
        /// The topics with similar names, the most similar one first.
        similar: Vec<String>,
    },
    Change(ChangeId),
    /// The consumer group does not exist, or Tanist may not describe it.
    Group {
        name: String,
        /// The groups with similar names, the most similar one first.
        similar: Vec<String>,
    },
    /// The group exists, but is no consumer group.
    UnwatchedGroup {
        name: String,
        kind: UnwatchedGroup,
    },
    /// The topic has no partition with this number. It has only `partitions` partitions.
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
    /// The change cannot be approved or resumed, because this person has rejected it.
    ChangeRejected {
        change: ChangeId,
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
    Held(Vec<crate::failover::ruling::Objection>),
    /// The requested change is not possible or not allowed.
    Change(ChangeRefusal),
    Restart(RestartRefusal),
    Replay(ReplayRefusal),
    /// It is not possible to make the requested plan.
    NoPlan(crate::failover::decision::NoPlan),
    /// The settings file of the trio leader has no `isolate.command`.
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
    /// The answer needs more time than one request has. The same request continues the reading.
    StillReading {
        /// How many audit records the node has read for it so far.
        records: u64,
    },
    /// This node has started without data, and waits until the other nodes admit it to the trio.
    NotAdmitted,
    /// This node has not read Kafka's metadata since its start.
    NoMetadata,
    /// There is no trio leader, or it has not read the consumer groups yet.
    GroupsNotRead,
    /// This node cannot read the files with the recorded changes of the cluster.
    EventsUnreadable,
    /// A request that only reads got no response in time.
    Unanswered,
}
