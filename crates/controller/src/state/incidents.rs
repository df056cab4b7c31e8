//! The incidents in the replicated state. An incident holds the facts that people are told about
//! the outage of one broker.
//!
//! No decision reads an incident, and `tests/logic/layers.rs` checks that. A fact that a decision
//! needs belongs in the broker's status. Answers and alerts can read it there too.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::State;
use tanist_failover::timing::PAST_EVENT_SHOWN_FOR;
use tanist_model::answer::incident::AcksOneLoss;
use tanist_model::audit::cost::CostMeter;
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::basics::time::LogTime;
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::finding::{Ballot, Finding};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::ProbeError;
use tanist_model::failover::outcome::{Outcome, OutcomeStatus};
use tanist_model::failover::plan::{Origin, Plan, PlanDigest};
use tanist_model::failover::review::Review;

/// Incidents of the same kind share one alert if they open within this time. If brokers fail at the
/// same moment, Tanist finds them all within it, even one that only stops responding.
const SAME_ALERT_WITHIN: Duration = Duration::from_secs(10);

/// What people are told about the newest failure of a broker. Its cause is in the broker's status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Incident {
    pub broker: BrokerId,
    /// The incident whose alert reports this failure. It can be another incident, for example if
    /// both failures began together.
    pub alert: IncidentId,
    /// When clients noticed the failure, as wall-clock time. This was before Tanist found it.
    pub began_wall_ms: u64,
    pub symptoms: Symptoms,
    /// Whether Tanist has moved the leadership to other brokers.
    pub has_failed_over: bool,
    /// When the last plan of a failover has ended that may have changed Kafka.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_sent_at: Option<LogTime>,
    /// What the plans of this incident have deleted, also in its earlier failures.
    #[serde(default)]
    pub loss: AcksOneLoss,
    /// What the failure has cost clients so far.
    pub cost: CostMeter,
    /// The last plan that has started for this incident, and how it ended. The status is `None`
    /// while the plan runs.
    pub last_plan: Option<(PlanDigest, Option<OutcomeStatus>)>,
    /// Whether `last_plan` has failed. A plan that stopped only because the cluster had changed
    /// does not count as failed, because Tanist then decides again.
    pub has_plan_failed: bool,
    /// The last plan that `observe` mode would have run.
    pub would_act: Option<PlanDigest>,
    /// Why Tanist does not act, if that is the last decision.
    pub inaction: Option<Inaction>,
    /// The review in which the language model said that this incident's failover breaks a house
    /// rule.
    pub broken_rule: Option<Box<Review>>,
}

/// How many records the failbacks of one incident have deleted at least.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailbackLoss {
    pub broker: BrokerId,
    pub records: u64,
    pub told_until: LogTime,
}

/// What the nodes saw when they last classified a failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Symptoms {
    pub partitions_led: u32,
    /// Why nodes cannot judge the broker. Empty if the cause is known.
    pub probe_errors: Vec<ProbeError>,
}

impl Symptoms {
    pub(super) fn of(finding: &Finding) -> Self {
        let is_unknown = finding.kind == FindingKind::Unknown;
        let errors = finding.votes.values().filter_map(|vote| match vote.ballot {
            Ballot::Unavailable(error) if is_unknown && error != ProbeError::NotTried => {
                Some(error)
            }
            _ => None,
        });

        Self {
            partitions_led: finding.partitions_led,
            probe_errors: errors.collect(),
        }
    }
}

impl Incident {
    pub(super) fn new(record: &AuditRecord, finding: &Finding, alert: IncidentId) -> Self {
        let unnoticed_ms = u64::try_from(finding.unreachable_for.as_millis()).unwrap_or_default();
        Self {
            broker: finding.broker,
            alert,
            began_wall_ms: record.wall_ms.saturating_sub(unnoticed_ms),
            symptoms: Symptoms::of(finding),
            has_failed_over: false,
            failover_sent_at: None,
            loss: AcksOneLoss::default(),
            cost: CostMeter::default(),
            last_plan: None,
            has_plan_failed: false,
            would_act: None,
            inaction: None,
            broken_rule: None,
        }
    }

    /// Notes the end of a plan. Unless it `is_own`, it belongs to the incident of another broker that
    /// has failed at the same time.
    pub(super) fn note_outcome(
        &mut self,
        plan: &Plan,
        outcome: &Outcome,
        is_own: bool,
        at: LogTime,
    ) {
        self.loss.note_plan(self.broker, plan, outcome, is_own);
        if matches!(plan.origin, Origin::Finding { .. })
            && !outcome.changed_nothing()
            && !outcome.was_all_left_out()
        {
            self.failover_sent_at = Some(at);
        }

        let is_done = outcome.status == OutcomeStatus::Done;
        self.last_plan = Some((outcome.plan, Some(outcome.status)));
        self.has_plan_failed = !is_done && !outcome.was_only_outdated();

        match &plan.origin {
            // The broker led nothing when its failure was classified, and Kafka gave it partitions
            // much later. A plan that moves those does not count as the failover of this incident.
            Origin::Finding {
                kind: FindingKind::ClientListenerUnreachable,
                ..
            } if self.symptoms.partitions_led == 0 => {}
            Origin::Finding { .. } if plan.leaves_election_to_kafka() => {}
            Origin::Finding { .. } if is_done && !outcome.was_all_left_out() => {
                self.has_failed_over |= outcome.verified_after().is_some();
            }
            _ => {}
        }
    }
}

impl State {
    /// Returns the open incident of a broker.
    pub(crate) fn incident_of(&self, broker: BrokerId) -> Option<(IncidentId, &Incident)> {
        let id = self.outage(broker)?.incident;
        Some((id, self.incidents.get(&id)?))
    }

    /// Returns the cause of the outage that an open incident is about.
    pub fn cause_of(&self, incident: &Incident) -> FindingKind {
        self.outage(incident.broker)
            .map_or(FindingKind::Unknown, |outage| outage.cause)
    }

    pub(super) fn open_incident(
        &mut self,
        id: IncidentId,
        record: &AuditRecord,
        finding: &Finding,
    ) {
        let previous = self
            .incidents
            .values()
            .rfind(|previous| self.began_together(previous, finding, record.at));
        let shared = previous.map(|previous| previous.alert);
        let own = self
            .alerts_of_recovered
            .remove(&finding.broker)
            .filter(|alert| self.incidents.values().all(|open| open.alert != *alert));

        // Failures that begin together share an alert, even if the broker still has one from an
        // earlier failure.
        let alert = shared.or(own).unwrap_or(id);
        self.incidents
            .insert(id, Incident::new(record, finding, alert));
    }

    /// Returns whether the broker of a new finding has failed at the same time and in the same way
    /// as that of an open incident.
    fn began_together(&self, open: &Incident, finding: &Finding, found_at: LogTime) -> bool {
        let is_alike = match (self.cause_of(open), finding.kind) {
            // Two failures belong together only if more than one broker is unreachable now. If only
            // the new one is, the broker of the open incident responds again.
            (old, new) if old.is_failure() && new.is_failure() => finding.unreachable_brokers > 1,
            // A disk that hangs first shows as lag in the metadata log.
            (
                FindingKind::DiskStalled | FindingKind::MetadataLagging,
                FindingKind::DiskStalled | FindingKind::MetadataLagging,
            ) => true,
            (old, new) => old == new,
        };

        is_alike
            && self
                .repair(open.broker)
                .is_some_and(|repair| found_at.since(repair.began_at) < SAME_ALERT_WITHIN)
    }

    pub(super) fn update_incident(
        &mut self,
        id: Option<IncidentId>,
        change: impl FnOnce(&mut Incident),
    ) {
        if let Some(incident) = id.and_then(|id| self.incidents.get_mut(&id)) {
            change(incident);
        }
    }

    pub(super) fn note_failback_loss(&mut self, id: IncidentId, records: u64, at: LogTime) {
        if records > 0
            && let Some(broker) = self.broker_of(id)
        {
            let earlier = self.failback_losses.get(&id).map_or(0, |loss| loss.records);
            let loss = FailbackLoss {
                broker,
                records: records.saturating_add(earlier),
                told_until: at.plus(PAST_EVENT_SHOWN_FOR),
            };
            self.failback_losses.insert(id, loss);
        }
    }

    /// Removes the broker's incident, and remembers its alert if that is still active. Call this
    /// before the broker's outage ends, because the incident is found through the outage.
    pub(super) fn close_incident(&mut self, broker: BrokerId) {
        if let Some(alert) = self.incident_of(broker).map(|(_, open)| open.alert)
            && self.alerts.contains_key(&alert.to_string())
        {
            self.alerts_of_recovered.insert(broker, alert);
        }

        self.incidents.retain(|_, open| open.broker != broker);
    }
}
