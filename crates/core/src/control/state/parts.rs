//! The parts of the replicated state. `state` changes them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use tanist_model::canonical_json::CanonicalError;
use tanist_model::chain::chunk::ChunkError;
use tanist_model::copying::BlockingFollowers;
use tanist_model::cost::CostMeter;

use tanist_model::finding::{Finding, FindingKind};
use tanist_model::ids::{BrokerId, IncidentId, NodeId, Person, RaftIndex, RecordIndex, Term};
use tanist_model::plan::{Origin, Plan, PlanDigest};
use tanist_model::record::{Inaction, Outcome, OutcomeStatus, RECORD_VERSION, Record, Withdrawal};
use tanist_model::review::{HoldReason, Review};

use tanist_model::time::LogTime;

/// Tanist finds brokers that fail at the same moment within this time, also if one is only silent.
const SAME_ALERT_WITHIN: Duration = Duration::from_secs(10);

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

/// An open incident: what people are told about a failure, and what they have said. `BrokerRecord`
/// has the broker's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The finding, as last classified.
    pub finding: Finding,
    /// The incident whose alert tells people about this one too, because both began together.
    pub alert: IncidentId,
    pub opened_at: LogTime,
    /// When clients noticed the last failure, as wall-clock time. This was before Tanist found it.
    pub began_wall_ms: u64,
    /// How often the broker had failed before, by kind, since its alert began.
    pub earlier_failures: BTreeMap<FindingKind, u16>,
    /// The kind as which the last failure counts. A broker that starts again has still crashed.
    counts_as: FindingKind,
    /// Whether Tanist has moved the leadership to other brokers.
    #[serde(default)]
    pub has_failed_over: bool,
    /// What the last failure has cost clients so far.
    #[serde(default)]
    pub cost: CostMeter,
    /// The last plan that ran, and how it ended. While it runs, there is no status.
    pub last_plan: Option<(PlanDigest, Option<OutcomeStatus>)>,
    /// Whether that plan has failed. It has not if the cluster had only changed, so that Tanist
    /// decides anew.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_plan_failed: bool,
    /// Whether a fast failover has removed replicas although Kafka answered it in time. This
    /// cluster then treats the request in another way than the tested ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed_replicas_at_once: bool,
    /// Whether its changes were undone.
    pub restored: Restored,
    /// Plans that an operator rejected. They do not ask for approval again.
    pub rejected_plans: BTreeSet<PlanDigest>,
    /// The last plan that `observe` mode would have run.
    pub would_act: Option<PlanDigest>,
    /// Why Tanist does not act, if that is the last decision.
    pub inaction: Option<Inaction>,
    /// Why the language model doubts one of its plans. A person then decides about the failback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<HoldReason>,
    /// When the failover of this failure began to wait for its review. A new leader does not wait
    /// anew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaits_review_since: Option<LogTime>,
    /// The review according to which its failover breaks a house rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broken_rule: Option<Box<Review>>,
}

/// A closed incident whose alert has not ended yet. If the broker fails again, people get no new
/// alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedIncident {
    /// The incident of the alert.
    pub alert: IncidentId,
    /// How often the broker had failed, by kind.
    pub failures: BTreeMap<FindingKind, u16>,
}

impl Incident {
    pub(super) fn new(
        record: &Record,
        finding: &Finding,
        alert: IncidentId,
        earlier_failures: BTreeMap<FindingKind, u16>,
    ) -> Self {
        let unnoticed_ms = u64::try_from(finding.unreachable_for.as_millis()).unwrap_or_default();
        Self {
            finding: finding.clone(),
            alert,
            opened_at: record.at,
            began_wall_ms: record.wall_ms.saturating_sub(unnoticed_ms),
            earlier_failures,
            counts_as: finding.kind,
            has_failed_over: false,
            cost: CostMeter::default(),
            last_plan: None,
            has_plan_failed: false,
            removed_replicas_at_once: false,
            restored: Restored::No,
            rejected_plans: BTreeSet::new(),
            would_act: None,
            inaction: None,
            doubt: None,
            awaits_review_since: None,
            broken_rule: None,
        }
    }

    /// Returns whether the broker of a new finding has failed together with this one: at the same
    /// time and in the same way. People then get one alert for both.
    pub(super) fn began_with(&self, finding: &Finding, found_at: LogTime) -> bool {
        let is_alike = match (self.finding.kind, finding.kind) {
            // If only one broker is unreachable, the first one answers again.
            (old, new) if old.is_failure() && new.is_failure() => finding.unreachable_brokers > 1,
            // A disk that hangs first shows as lag in the metadata log.
            (
                FindingKind::DiskStalled | FindingKind::MetadataLagging,
                FindingKind::DiskStalled | FindingKind::MetadataLagging,
            ) => true,
            (old, new) => old == new,
        };

        is_alike && found_at.since(self.opened_at) < SAME_ALERT_WITHIN
    }

    pub(super) fn reclassify(&mut self, finding: &Finding) {
        self.finding = finding.clone();
        if finding.kind != FindingKind::BrokerRecovering {
            self.counts_as = finding.kind;
        }
    }

    /// Returns why a failover that has waited for its review is left to a person.
    pub(in crate::control) fn failover_doubt(&self) -> Option<HoldReason> {
        self.awaits_review_since?;
        let breaks_rule = self
            .broken_rule
            .as_ref()
            .is_some_and(|review| review.outcome().holds());
        if breaks_rule {
            Some(HoldReason::BreaksRule)
        } else {
            self.doubt
        }
    }

    /// Begins the story of a new failure.
    pub(super) fn fail_again(&mut self, record: &Record, finding: &Finding) {
        *self = Self {
            opened_at: self.opened_at,
            removed_replicas_at_once: self.removed_replicas_at_once,
            restored: self.restored,
            rejected_plans: std::mem::take(&mut self.rejected_plans),
            ..Self::new(record, finding, self.alert, self.failures())
        };
    }

    /// Returns how often the broker has failed, by kind. A broker that somebody has shut down no
    /// longer keeps failing.
    pub fn failures(&self) -> BTreeMap<FindingKind, u16> {
        if self.counts_as == FindingKind::BrokerShutDown {
            return BTreeMap::new();
        }

        let mut failures = self.earlier_failures.clone();
        let count = failures.entry(self.counts_as).or_default();
        *count = count.saturating_add(1);
        failures
    }

    /// Returns the sum of [`Incident::failures`], which includes the current failure.
    pub fn failure_count(&self) -> u16 {
        self.failures().into_values().fold(0, u16::saturating_add)
    }

    pub(super) fn note_outcome(&mut self, plan: &Plan, outcome: &Outcome) {
        self.last_plan = Some((outcome.plan, Some(outcome.status)));
        self.has_plan_failed =
            outcome.status != OutcomeStatus::Done && !outcome.was_only_outdated();

        let was_in_time = outcome
            .open_requests
            .iter()
            .all(|request| request.held_by.is_empty());
        self.removed_replicas_at_once |= was_in_time
            && outcome
                .steps
                .iter()
                .any(|step| step.status.has_lost_replicas());

        match &plan.origin {
            // Kafka has given it partitions long after the failure began.
            Origin::Finding {
                kind: FindingKind::ClientListenerUnreachable,
                ..
            } if self.finding.partitions_led == 0 => {}
            Origin::Finding { .. }
                if outcome.status == OutcomeStatus::Done && !outcome.was_all_left_out() =>
            {
                self.has_failed_over |= outcome.verified_after().is_some();
            }
            Origin::Failback { .. } if outcome.has_worked() => self.restored = Restored::ByFailback,
            Origin::Undo { .. } if outcome.has_worked() => self.restored = Restored::ByOperator,
            _ => {}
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
    /// The brokers that would block writes as followers, according to the guard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocking_followers: Option<BlockingFollowers>,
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
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct OriginalPartitionOrder {
    /// The brokers whose failovers have changed it. It is kept until the last of their outages
    /// ends.
    pub moved_for: BTreeSet<BrokerId>,
    /// The replicas at that time.
    pub replicas: Vec<BrokerId>,
    /// The leader at that time.
    pub leader: Option<BrokerId>,
}

impl OriginalPartitionOrder {
    /// If the preferred leader has failed itself, only its own failback gives it the partition
    /// again.
    pub(super) fn is_restored_by(&self, broker: BrokerId) -> bool {
        match self.replicas.first() {
            Some(preferred) if self.moved_for.contains(preferred) => *preferred == broker,
            _ => self.moved_for.contains(&broker),
        }
    }
}

/// Why a committed entry was not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnappliedEntry {
    /// It does not continue the current record.
    #[error("entry {0} does not continue the current record")]
    UnexpectedChunk(RaftIndex, #[source] ChunkError),
    /// Its bytes are not a canonical record.
    #[error(
        "entry {0} is not a record that this node can read: run the same release of Tanist on \
         all nodes"
    )]
    Unreadable(RaftIndex, #[source] CanonicalError),
    /// A later version of Tanist wrote it. This node must stop.
    #[error(
        "entry {0} has a record of version {1}, but this node reads only up to {RECORD_VERSION}: \
         upgrade Tanist"
    )]
    UnsupportedVersion(RaftIndex, u16),
    #[error(
        "entry {0} has a record of version {1}, which this release no longer reads: export the \
         audit log with the release that wrote it, and start all nodes with empty data folders"
    )]
    OutdatedVersion(RaftIndex, u16),
}
