//! The parts of the replicated state. `state` changes them.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use tanist_model::canonical_json::CanonicalError;
use tanist_model::chain::chunk::ChunkError;
use tanist_model::fast_failover::OpenRequest;
use tanist_model::finding::{Finding, FindingKind};
use tanist_model::ids::{BrokerId, IncidentId, NodeId, Person, RaftIndex, RecordIndex, Term};
use tanist_model::plan::{Action, OriginalAssignment, Plan, PlanDigest};
use tanist_model::record::{Inaction, Outcome, OutcomeStatus, RECORD_VERSION, StepStatus, Withdrawal};
use tanist_model::review::Review;
use tanist_model::snapshot::Isolation;
use tanist_model::time::{LogTime, OptionalMillis};
use tanist_model::topology::PartitionSet;

/// A pause that an operator requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorPause {
    pub by: Person,
    pub reason: String,
    /// When it began.
    pub since: LogTime,
    /// The same as wall-clock time, for display.
    pub wall_ms: u64,
}

/// An open incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The finding, as last classified.
    pub finding: Finding,
    /// The incident whose alert tells people about this one too, because both began together.
    pub alert: IncidentId,
    pub opened_at: LogTime,
    /// When clients noticed the last failure, as wall-clock time. This was before Tanist found it.
    pub began_wall_ms: u64,
    /// How often the broker has failed, and when it last did.
    pub failures: u16,
    pub failed_at: LogTime,
    /// How long after the failure other brokers led its partitions, if Tanist moved the leadership.
    #[serde(with = "OptionalMillis", rename = "failed_over_after_ms")]
    pub failed_over_after: Option<Duration>,
    /// The last plan that ran, and how it ended. While it runs, there is no status.
    pub last_plan: Option<(PlanDigest, Option<OutcomeStatus>)>,
    /// Whether that plan has failed. It has not if the cluster had only changed, so that Tanist decides anew.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_plan_failed: bool,
    /// The partitions that the plans for the last failure have covered.
    pub planned: PartitionSet,
    /// Whether Kafka has neither answered nor carried out a fast failover since the last failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unanswered: bool,
    /// Its fast failovers that can still change Kafka. The incident stays open until they have ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_requests: Vec<OpenRequest>,
    /// Whether a fast failover has removed replicas although Kafka answered it in time. This cluster then treats the request in
    /// another way than the tested ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed_replicas_at_once: bool,
    /// `None` if `isolate.command` has not run since the last failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<Isolation>,
    /// Whether its changes were undone.
    pub restored: Restored,
    /// How many plans the last failure has had. Plans that changed nothing do not count, nor do failbacks that restored
    /// something.
    pub attempts: u16,
    /// Plans that an operator rejected. They do not ask for approval again.
    pub rejected_plans: BTreeSet<PlanDigest>,
    /// The last plan that `observe` mode would have run.
    pub would_act: Option<PlanDigest>,
    /// Why Tanist does not act, if that is the last decision.
    pub inaction: Option<Inaction>,
    /// Whether the language model doubts one of its plans. A person then decides about the failback.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub doubted: bool,
    /// The review according to which its failover breaks a house rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broken_rule: Option<Box<Review>>,
    /// The partition whose followers did not copy from the recovered broker, as it was before the failback. There is no
    /// other failback until the broker fails again, or until an operator asks for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_failback: Option<OriginalAssignment>,
}

/// A closed incident whose alert has not ended yet. If the broker fails again, people get no new alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedIncident {
    /// The incident of the alert.
    pub alert: IncidentId,
    /// How often the broker had failed.
    pub failures: u16,
}

impl Incident {
    /// Notes what became of the fast failovers of a plan.
    pub(super) fn note_fast_failovers(&mut self, plan: &Plan, outcome: &Outcome) {
        let is_fast = |number: u16| {
            plan.steps.iter().any(|step| step.number == number && matches!(step.action, Action::RemoveFromIsr { .. }))
        };
        let was_in_time = outcome.open_requests.iter().all(|request| request.held_by.is_empty());
        for step in outcome.steps.iter().filter(|step| is_fast(step.step)) {
            self.unanswered |= step.status == StepStatus::Unanswered;
            self.removed_replicas_at_once |= was_in_time && step.status.has_lost_replicas();
        }
        self.open_requests.extend(outcome.open_requests.iter().cloned());
    }

    pub(super) fn note_isolation(&mut self, outcome: &Outcome) {
        self.isolation = match outcome.steps.first().map(|step| &step.status) {
            Some(StepStatus::NotSent(_)) => None,
            Some(StepStatus::Done { .. }) => Some(Isolation::Done),
            Some(StepStatus::Refused(_)) => Some(Isolation::Failed),
            _ => Some(Isolation::Started),
        };
    }

    /// Replaces the finding. A broker that somebody has shut down no longer keeps failing.
    pub(super) fn note_finding(&mut self, finding: &Finding) {
        self.finding = finding.clone();
        if finding.kind == FindingKind::BrokerShutDown {
            self.failures = 0;
        }
    }
}

/// Whether and how the changes of an incident were undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restored {
    /// They were not, or there were none.
    No,
    ByFailback,
    /// By an operator's `undo`.
    ByOperator,
}

/// A plan that waits for approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingApproval {
    pub incident: IncidentId,
    pub plan: Plan,
    /// When it stops waiting.
    pub expires_at: LogTime,
    /// How many different people have to approve it.
    pub approvals_required: u8,
    /// Who has approved it.
    pub approvals: BTreeSet<Person>,
    /// The record of the decision.
    pub record: RecordIndex,
}

/// A plan that no longer waits for approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithdrawnPlan {
    pub digest: PlanDigest,
    pub plan: Plan,
    pub incident: IncidentId,
    pub reason: Withdrawal,
}

/// A plan that runs, or whose outcome is not recorded yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    pub incident: IncidentId,
    pub plan: Plan,
    /// The term in which it was committed.
    pub term: Term,
    /// The node that runs it.
    pub node: NodeId,
    /// The record of the intent.
    pub record: RecordIndex,
}

/// A partition's replica order from before Tanist changed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OriginalPartitionOrder {
    /// The incident in which it was first changed.
    pub incident: IncidentId,
    /// The replicas at that time.
    pub replicas: Vec<BrokerId>,
    /// The leader at that time.
    pub leader: Option<BrokerId>,
}

/// Why a committed entry was not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SkippedEntry {
    /// It does not continue the current record.
    #[error("entry {0} does not continue the current record")]
    UnexpectedChunk(RaftIndex, #[source] ChunkError),
    /// Its bytes are not a canonical record.
    #[error("entry {0} is not a canonical record")]
    Unreadable(RaftIndex, #[source] CanonicalError),
    /// A later version of Tanist wrote it. This node must stop.
    #[error("entry {0} has a record of version {1}, but this node reads only up to {RECORD_VERSION}: upgrade Tanist")]
    UnsupportedVersion(RaftIndex, u16),
}
