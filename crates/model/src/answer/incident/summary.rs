//! Folds the audit records of an incident into one summary for each of its failures.

use std::collections::BTreeSet;
use std::time::Duration;

use super::leaders::{self, Leaders, PresentLeaders};
use super::response::{
    decision_of, failover_plans, has_fence_ended_outage, interventions, response,
};
use super::{IncidentEnd, IncidentReport, IncidentResponse};
use crate::audit::cost::CostMeter;
use crate::audit::record::{AuditRecord, Body, Resolution, finding_of};
use crate::audit::write_outage::WriteStop;
use crate::basics::ids::{BrokerId, ControllerId, IncidentId, RecordIndex};
use crate::basics::time::millis;
use crate::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use crate::failover::finding::Finding;
use crate::failover::finding_kind::FindingKind;
use crate::failover::outcome::Outcome;
use crate::failover::outlook::Outage;
use crate::failover::review::Review;
use crate::failover::ruling::Objection;

/// The times of two records of the same outage can differ by the time that Raft needs for one.
const SAME_OUTAGE_WITHIN_MS: u64 = 500;

/// A record with its number in the audit log.
pub type IndexedRecord<'a> = (RecordIndex, &'a AuditRecord);

/// All that the audit records say about one failure of an incident.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncidentSummary<'a> {
    /// The part that lists and JSON show.
    pub report: IncidentReport,
    /// 1 for the first failure of the incident.
    pub number: usize,
    /// The finding with which the failure began.
    pub opening: (RecordIndex, &'a Finding),
    /// The newest diagnosis. It counts only the partitions that the broker still led then.
    pub diagnosis: (RecordIndex, &'a Finding),
    /// The failure that the broker turned out to have, if it was first diagnosed as a slow
    /// follower. A slow follower is often the first sign of another failure.
    pub later_kind: Option<FindingKind>,
    /// The first plan that has elected leaders. Without one, it is the first that has worked, or else
    /// the last one that was planned.
    pub failover: Option<(&'a Decision, Option<&'a Outcome>)>,
    pub leaders: Leaders,
    pub ongoing: Option<OngoingOutage>,
    /// Why Tanist does not go on with the incident. `None` if the incident has ended, or if the
    /// audit records show no obstacle.
    pub waits_for: Option<Wait<'a>>,
    /// At most two reviews of the language model. The first is its oldest review. The second is the
    /// first later review with a doubt, or the newest review if there is no such doubt.
    pub reviews: Vec<(RecordIndex, &'a Review)>,
}

/// Writes that are still refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OngoingOutage {
    /// In milliseconds since 1970 UTC.
    pub since_wall_ms: u64,
    /// The total length of the earlier write outages of the same failure.
    pub earlier: Duration,
}

/// Why Tanist does not go on with an open incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait<'a> {
    Obstacle(&'a Inaction),
    ModeIsObserve,
    Approval(&'a Decision),
}

/// Sums up each failure of an incident, newest first. A broker can fail again before its incident
/// ends. Returns nothing if no audit record opens the incident.
///
/// `records` come oldest first. They should include the audit records of other incidents and
/// changes from that time, because those plans can move the same partitions. `session_timeout` is
/// Kafka's `broker.session.timeout.ms`.
pub fn summarize<'a>(
    id: IncidentId,
    mut records: &[IndexedRecord<'a>],
    mut present: PresentLeaders<'_>,
    session_timeout: Duration,
) -> impl Iterator<Item = IncidentSummary<'a>> {
    let mut next_began_wall_ms = None;
    std::iter::from_fn(move || {
        let mut summary = IncidentSummary::last(id, records, present, session_timeout)?;
        if let Some(wall_ms) = next_began_wall_ms.replace(summary.report.began_wall_ms) {
            summary.end_at(wall_ms);
        }

        let earlier = records.partition_point(|(index, _)| *index < summary.opening.0);
        records = records.get(..earlier).unwrap_or_default();
        present = PresentLeaders::Unknown;
        Some(summary)
    })
}

impl<'a> IncidentSummary<'a> {
    /// Returns the language model's first objection.
    pub fn doubt(&self) -> Option<&'a Review> {
        let mut reviews = self.reviews.iter().map(|(_, review)| *review);
        reviews.find(|review| review.is_doubt())
    }

    fn last(
        id: IncidentId,
        records: &[IndexedRecord<'a>],
        present: PresentLeaders<'_>,
        session_timeout: Duration,
    ) -> Option<Self> {
        let indexed = last_failure(id, records);
        let own: Vec<&AuditRecord> = indexed.iter().map(|(_, record)| *record).collect();
        let &(index, first) = indexed.first()?;
        let opened = finding_of(&first.body)?;

        let with_joint = with_joint_plans(id, opened.broker, index, records);
        let mut meter = CostMeter::default();
        for record in &with_joint {
            if record.incident == Some(id) {
                meter.note(record);
            } else if let Some(decision) = decision_of(&record.body) {
                meter.note_wait_for_person(decision, record.at);
            }
        }
        let kind = meter.kind().unwrap_or(opened.kind);

        // Give no estimate for mode `auto` if the failed broker was also the active controller. A
        // failover must then wait for a new controller, and no audit record shows for how long.
        let mut cost = meter.cost(session_timeout);
        if let Some(cost) = &mut cost
            && was_active_controller(opened.broker, &own)
        {
            cost.in_mode_auto = None;
        }

        let end = own.iter().rev().find_map(|record| match record.body {
            Body::IncidentClosed { resolution } => Some(IncidentEnd {
                wall_ms: record.wall_ms,
                resolution,
            }),
            _ => None,
        });
        let response = match response(&own) {
            IncidentResponse::NoAction(Inaction::InPlanFor(_)) if has_asked(id, &with_joint) => {
                IncidentResponse::AwaitedApproval
            }
            response => response,
        };

        // If Tanist has left partitions to Kafka, the outage lasted until Kafka's own failover. Use
        // that measured time as the figure for Kafka alone. An estimate beside it would be a second
        // figure for the same thing.
        if let Some(cost) = &mut cost
            && matches!(
                response,
                IncidentResponse::MovedLeadership { .. } | IncidentResponse::LeftToKafka
            )
            && matches!(cost.kafka_alone, Some(Outage::About(_)))
            && has_fence_ended_outage(opened.broker, &own)
        {
            cost.kafka_alone = cost.writes.definite().map(Outage::Measured);
        }

        let failure = leaders::Failure {
            id,
            broker: opened.broker,
            kind,
            is_open: end.is_none(),
            response: &response,
        };
        let (leaders, losses) = leaders::follow(&failure, records, present);

        let plans = failover_plans(&own);
        let mut worked = plans
            .iter()
            .filter(|(_, outcome)| outcome.is_some_and(Outcome::has_worked));
        let has_elected = |(decision, _): &&(&Decision, _)| {
            let plan = decision.plan.as_ref();
            plan.is_some_and(|plan| plan.elections().next().is_some())
        };
        let worked = worked.clone().find(has_elected).or(worked.next());

        Some(Self {
            number: records
                .iter()
                .filter(|(_, record)| opens_failure(id, record))
                .count(),
            opening: (index, opened),
            diagnosis: diagnosis(&indexed).unwrap_or((index, opened)),
            later_kind: later_kind(kind, &own),
            failover: worked.or(plans.last()).copied(),
            leaders,
            ongoing: ongoing_outage(meter.writes(), &own),
            waits_for: match end {
                Some(_) => None,
                None => wait(&own, records),
            },
            reviews: reviews(&indexed),
            report: IncidentReport {
                id,
                broker: opened.broker,
                kind,
                began_wall_ms: first.wall_ms.saturating_sub(millis(opened.unreachable_for)),
                end,
                partitions_led: opened.leaders_to_replace(),
                response,
                losses,
                cost,
                other_brokers: &meter.brokers - &[opened.broker].into(),
                unseen: meter.unseen,
                interventions: interventions(&with_joint),
            },
        })
    }

    /// Ends this failure at `wall_ms`, when the broker's next failure began. The broker must have
    /// recovered by then.
    fn end_at(&mut self, wall_ms: u64) {
        self.report.end.get_or_insert(IncidentEnd {
            wall_ms,
            resolution: Resolution::Recovered,
        });
        if let Some(cost) = &mut self.report.cost
            && let WriteStop::Ongoing(time) = cost.writes
        {
            cost.writes = WriteStop::AtLeast(time);
        }

        self.ongoing = None;
        self.waits_for = None;
        self.leaders.failed_too.clear();
    }
}

/// Returns the audit records of an incident from the beginning of its last failure on.
pub(super) fn last_failure<'a>(
    id: IncidentId,
    records: &[IndexedRecord<'a>],
) -> Vec<IndexedRecord<'a>> {
    let mut own = records.to_vec();
    own.retain(|(_, record)| record.incident == Some(id));
    let start = own
        .iter()
        .rposition(|(_, record)| opens_failure(id, record));
    own.split_off(start.unwrap_or(own.len()))
}

/// Returns the audit records of the failure that begins at `opening`, together with those of other
/// incidents about plans that also replace its `broker`.
fn with_joint_plans<'a>(
    id: IncidentId,
    broker: BrokerId,
    opening: RecordIndex,
    records: &[IndexedRecord<'a>],
) -> Vec<&'a AuditRecord> {
    let mut joint_plans = BTreeSet::new();
    let mut has_ended = false;
    let mut found = Vec::new();
    for &(_, record) in records.iter().filter(|(index, _)| *index >= opening) {
        let belongs = match &record.body {
            body if record.incident == Some(id) => {
                has_ended |= matches!(body, Body::IncidentClosed { .. });
                true
            }
            _ if has_ended => false,
            Body::Decided(decision) => {
                let plan = decision.plan.as_ref();
                let is_joint = plan.is_some_and(|plan| plan.also_failed.contains_key(&broker));
                if is_joint && let Some(digest) = decision.plan_digest {
                    joint_plans.insert(digest);
                }
                is_joint
            }
            Body::Approved { plan, .. } | Body::Rejected { plan, .. } => joint_plans.contains(plan),
            _ => false,
        };
        if belongs {
            found.push(record);
        }
    }
    found
}

/// Returns whether the plan of another incident than `id` has waited for a person.
fn has_asked(id: IncidentId, records: &[&AuditRecord]) -> bool {
    records
        .iter()
        .filter(|record| record.incident != Some(id))
        .filter_map(|record| decision_of(&record.body))
        .any(|decision| matches!(decision.verdict, DecidedAction::AwaitApproval { .. }))
}

/// Returns whether a broker was also Kafka's active controller. It has the same ID in both roles.
fn was_active_controller(broker: BrokerId, records: &[&AuditRecord]) -> bool {
    let first = records.iter().find_map(|record| decision_of(&record.body));
    first.is_some_and(|decision| decision.snapshot.controller == Some(ControllerId(broker.0)))
}

fn opens_failure(id: IncidentId, record: &AuditRecord) -> bool {
    record.incident == Some(id)
        && matches!(record.body, Body::IncidentOpened(_) | Body::FailedAgain(_))
}

fn diagnosis<'a>(own: &[IndexedRecord<'a>]) -> Option<(RecordIndex, &'a Finding)> {
    let mut findings = own
        .iter()
        .filter_map(|&(index, record)| Some((index, finding_of(&record.body)?)));

    // Skip findings that the broker is starting again, because they do not explain why it failed.
    findings.rfind(|(_, finding)| finding.kind != FindingKind::BrokerRecovering)
}

fn later_kind(first: FindingKind, own: &[&AuditRecord]) -> Option<FindingKind> {
    let latest = own.iter().rev().find_map(|record| match &record.body {
        Body::Decided(decision) => decision.finding.as_ref(),
        body => finding_of(body),
    })?;
    (first == FindingKind::SlowFollower && latest.kind != first).then_some(latest.kind)
}

fn ongoing_outage(writes: WriteStop, own: &[&AuditRecord]) -> Option<OngoingOutage> {
    let WriteStop::Ongoing(total) = writes else {
        return None;
    };

    let mut newest_first = own.iter().rev().filter_map(|record| match &record.body {
        Body::WriteOutage(outage) => Some((outage, outage.span_ms(record.wall_ms))),
        _ => None,
    });
    let (last, (mut since_wall_ms, _)) = newest_first.next()?;
    let mut earlier = total.saturating_sub(last.lasted);

    // An election that has not helped splits one outage into two records, without a time between.
    for (outage, (start, end)) in newest_first.filter(|(outage, _)| outage.ended_ago.is_some()) {
        if since_wall_ms.saturating_sub(end) > SAME_OUTAGE_WITHIN_MS {
            break;
        }
        since_wall_ms = start;
        earlier = earlier.saturating_sub(outage.lasted);
    }

    Some(OngoingOutage {
        since_wall_ms,
        earlier,
    })
}

fn reviews<'a>(own: &[IndexedRecord<'a>]) -> Vec<(RecordIndex, &'a Review)> {
    let mut all = own
        .iter()
        .filter_map(|&(index, record)| match &record.body {
            Body::Review(review) => Some((index, review.as_ref())),
            _ => None,
        });
    let first = all.next();
    let doubt = all.clone().find(|(_, review)| review.is_doubt());
    first.into_iter().chain(doubt.or(all.next_back())).collect()
}

fn wait<'a>(own: &[&'a AuditRecord], records: &[IndexedRecord<'_>]) -> Option<Wait<'a>> {
    if let Some(decision) = pending_failback(own) {
        return Some(Wait::Approval(decision));
    }

    let obstacle = |why: &'a Inaction| {
        (*why != Inaction::NoPlan(NoPlan::NothingAffected)).then_some(Wait::Obstacle(why))
    };
    for &record in own.iter().rev() {
        match &record.body {
            Body::Decided(decision) if !waited_for_ended_plan(decision, records) => {
                return match &decision.verdict {
                    DecidedAction::Act { .. } => None,
                    DecidedAction::DoNothing(why) => obstacle(why),
                    DecidedAction::WouldAct => Some(Wait::ModeIsObserve),
                    DecidedAction::AwaitApproval { .. } => Some(Wait::Approval(decision)),
                };
            }
            // If a failback waits without a plan, no decision is recorded. Only this kind of record
            // has the reason.
            Body::InactionRepeated {
                why: why @ Inaction::NoPlan(_),
                ..
            } => return obstacle(why),
            _ => {}
        }
    }
    None
}

/// Returns the failback or undo that waits for a person's approval. It ignores obstacles that were
/// recorded later, because those can end without an audit record.
fn pending_failback<'a>(own: &[&'a AuditRecord]) -> Option<&'a Decision> {
    let mut pending: Option<&Decision> = None;
    for &record in own {
        match &record.body {
            Body::Decided(decision) => match decision.verdict {
                DecidedAction::AwaitApproval { .. } => pending = Some(decision),
                DecidedAction::Act { .. } => pending = None,
                DecidedAction::WouldAct | DecidedAction::DoNothing(_) => {}
            },
            Body::Withdrawn { plan, .. } | Body::Rejected { plan, .. } => {
                pending = pending.filter(|decision| decision.plan_digest != Some(*plan));
            }
            _ => {}
        }
    }
    pending.filter(|decision| decision.finding.is_none())
}

/// Returns whether the guard held this decision back only because another plan was running, and
/// that plan has ended since. The previous decision then applies again, without a new audit record.
fn waited_for_ended_plan(decision: &Decision, records: &[IndexedRecord<'_>]) -> bool {
    let DecidedAction::DoNothing(Inaction::Held(objections)) = &decision.verdict else {
        return false;
    };

    matches!(objections.as_slice(), [Objection::PlanInFlight(_)])
        && records.iter().any(|(_, record)| {
            matches!(record.body, Body::Outcome(_)) && record.at >= decision.snapshot.taken_at
        })
}
