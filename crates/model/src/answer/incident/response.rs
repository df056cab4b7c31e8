//! What Tanist and people did about one failure. All functions take its audit records, oldest
//! first.

use std::collections::{BTreeMap, BTreeSet};

use super::{IncidentResponse, Intervention, InterventionKind};
use crate::audit::record::{AuditRecord, Body};
use crate::basics::ids::BrokerId;
use crate::basics::input::Reason;
use crate::basics::time::millis;
use crate::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use crate::failover::finding_kind::FindingKind;
use crate::failover::outcome::{JointFailover, Outcome};
use crate::failover::plan::{Origin, Plan};

/// Returns the plans that were made because of a failure, each with its outcome if there is one.
pub(super) fn failover_plans<'a>(
    records: &[&'a AuditRecord],
) -> Vec<(&'a Decision, Option<&'a Outcome>)> {
    let mut plans: Vec<(&Decision, Option<&Outcome>)> = Vec::new();
    for &record in records {
        match &record.body {
            Body::Decided(decision) if decision.plan.as_ref().is_some_and(is_failover) => {
                plans.push((decision, None));
            }
            // A plan that failed can run again with the same digest. Each run has its own outcome.
            Body::Outcome(outcome) => {
                for (decision, known) in &mut plans {
                    if decision.plan_digest == Some(outcome.plan) {
                        known.get_or_insert(outcome);
                    }
                }
            }
            _ => {}
        }
    }
    plans
}

fn is_failover(plan: &Plan) -> bool {
    matches!(plan.origin, Origin::Finding { .. }) && plan.isolated_broker().is_none()
}

/// Returns only the audit records up to the moment when Kafka replaced the leaders, if Kafka was
/// faster than Tanist. Otherwise, returns all records. Tanist's later actions, for example after a
/// pause, no longer help clients.
fn until_kafka_helped<'a, 'b>(records: &'a [&'b AuditRecord]) -> &'a [&'b AuditRecord] {
    let helped = records
        .iter()
        .position(|record| shows_leaders_replaced(record));
    let before = helped
        .and_then(|last| records.get(..=last))
        .unwrap_or(records);
    let has_worked =
        |(_, outcome): &(_, Option<&Outcome>)| outcome.is_some_and(Outcome::has_worked);
    if joint_failover(before).is_some() || failover_plans(before).iter().any(has_worked) {
        records
    } else {
        before
    }
}

/// Returns whether writes worked again at the moment when Kafka fenced the failed broker. Returns
/// `false` unless the audit records show exactly one write outage that has ended.
pub(super) fn has_fence_ended_outage(broker: BrokerId, records: &[&AuditRecord]) -> bool {
    // How far apart the fence and the end of the outage may be recorded to count as the same
    // moment. Tanist can see them in two different readings of the metadata.
    const APART_MAX_MS: u64 = 1_000;

    let mut ends = records.iter().filter_map(|record| match &record.body {
        Body::WriteOutage(outage) => Some(record.at.0.saturating_sub(millis(outage.ended_ago?))),
        _ => None,
    });
    let (Some(ended_at_ms), None) = (ends.next(), ends.next()) else {
        return false;
    };

    // Find the first decision in which Tanist had nothing left to do. If Tanist's own failover has
    // moved everything, that decision comes long before the fence.
    let Some(replaced) = records.iter().find(|record| shows_leaders_replaced(record)) else {
        return false;
    };

    replaced.at.0.abs_diff(ended_at_ms) <= APART_MAX_MS
        && decision_of(&replaced.body)
            .is_some_and(|decision| !decision.snapshot.metadata.is_active(broker))
}

pub(super) fn interventions(records: &[&AuditRecord]) -> Vec<Intervention> {
    let mut origins = BTreeMap::new();
    let mut found = Vec::new();
    for record in records {
        let (by, kind, digest, reason) = match &record.body {
            Body::Decided(decision) => {
                let (Some(plan), Some(digest)) = (&decision.plan, decision.plan_digest) else {
                    continue;
                };
                origins.insert(digest, plan.origin.clone());
                let Some(by) = plan.origin.requester() else {
                    continue;
                };
                (by, InterventionKind::Requested, digest, None)
            }
            Body::Approved {
                plan, by, reason, ..
            } => (by, InterventionKind::Approved, *plan, reason.clone()),
            Body::Rejected {
                plan, by, reason, ..
            } => (
                by,
                InterventionKind::Rejected,
                *plan,
                Reason::from_sentence(reason),
            ),
            _ => continue,
        };

        // List each intervention once. A plan is recorded twice: when it begins to wait, and again
        // when it starts.
        let intervention = Intervention {
            by: by.clone(),
            kind,
            origin: origins.get(&digest).cloned(),
            reason,
        };
        if !found.contains(&intervention) {
            found.push(intervention);
        }
    }

    found
}

fn joint_failover<'a>(records: &[&'a AuditRecord]) -> Option<&'a JointFailover> {
    // Prefer a plan that has elected leaders to an earlier one that has left that to Kafka.
    let all = records.iter().filter_map(|record| match &record.body {
        Body::FailedOverTogether(joint) => Some(joint),
        _ => None,
    });
    all.min_by_key(|joint| joint.new_leaders.is_empty())
}

fn successors(decision: &Decision, outcome: &Outcome) -> BTreeSet<BrokerId> {
    match (&decision.plan, &decision.finding) {
        (Some(plan), Some(finding)) => outcome.successors_of(finding.broker, plan),
        _ => BTreeSet::new(),
    }
}

/// Returns whether Tanist has left the replacement of a silent leader to Kafka, and has not wanted
/// to elect since. A plan that a person or the mode has kept from running does not count, because
/// that says more about the incident.
fn has_only_waited_for_kafka(records: &[&AuditRecord]) -> bool {
    let decisions = records
        .iter()
        .filter_map(|record| decision_of(&record.body));
    let has_waited = decisions.clone().any(|decision| {
        let is_carried_out = matches!(
            decision.verdict,
            DecidedAction::Act { .. }
                | DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::LeftToKafka(_)))
        );
        is_carried_out && decision.leaves_election_to_kafka()
    });
    let has_wanted_election = decisions
        .filter_map(|decision| decision.plan.as_ref())
        .any(|plan| is_failover(plan) && plan.elections().next().is_some());
    let is_elected_with_other = records.iter().any(|record| {
        matches!(&record.body, Body::FailedOverTogether(joint) if !joint.new_leaders.is_empty())
    });

    has_waited && !has_wanted_election && !is_elected_with_other
}

pub(super) fn response(records: &[&AuditRecord]) -> IncidentResponse {
    if has_only_waited_for_kafka(records) {
        return IncidentResponse::LeftToKafka;
    }

    let records = until_kafka_helped(records);
    if let Some(JointFailover { new_leaders, .. }) = joint_failover(records) {
        return IncidentResponse::MovedLeadership {
            new_leaders: new_leaders.clone(),
        };
    }

    let decisions: Vec<&Decision> = records
        .iter()
        .filter_map(|record| decision_of(&record.body))
        .collect();
    let mut plans = failover_plans(records).into_iter();
    let mut result = None;
    while let Some((decision, outcome)) = plans.next() {
        match (&decision.verdict, outcome) {
            (_, Some(outcome)) if outcome.has_worked() => {
                let mut new_leaders = successors(decision, outcome);
                let later =
                    plans.filter_map(|(decision, outcome)| Some(successors(decision, outcome?)));
                new_leaders.extend(later.flatten());
                return IncidentResponse::MovedLeadership { new_leaders };
            }
            (_, Some(outcome)) => result = Some(IncidentResponse::Failed(outcome.status)),
            (DecidedAction::WouldAct, None) => result = Some(IncidentResponse::WouldHaveActed),
            (DecidedAction::AwaitApproval { .. }, None) => {
                result = Some(IncidentResponse::AwaitedApproval)
            }
            (DecidedAction::Act { .. } | DecidedAction::DoNothing(_), None) => {}
        }
    }

    // Choose the decision that best explains why Tanist did not act. The newest one is often
    // useless: after Kafka has moved the leaders, or the broker has returned, it only says that
    // nothing is left to do.
    let was_held = |decision: &&&Decision| {
        matches!(
            decision.verdict,
            DecidedAction::DoNothing(Inaction::Held(_))
        )
    };
    let about_failure = |decision: &&&Decision| {
        decision
            .finding
            .as_ref()
            .is_some_and(|finding| finding.kind.needs_failover())
    };

    let last = decisions
        .iter()
        .find(was_held)
        .or(decisions.iter().rev().find(about_failure))
        .or(decisions.first());
    let no_action = last.and_then(|decision| match &decision.verdict {
        DecidedAction::DoNothing(why) => Some(IncidentResponse::NoAction(why.clone())),
        _ => None,
    });

    let in_other_plan = records.iter().find_map(|record| match &record.body {
        Body::InactionRepeated {
            why: why @ Inaction::InPlanFor(_),
            ..
        } => Some(IncidentResponse::NoAction(why.clone())),
        _ => None,
    });
    result
        .or(in_other_plan)
        .or(no_action)
        .unwrap_or(IncidentResponse::Unfinished)
}

/// Returns whether an audit record shows that the broker of its incident leads nothing any more.
fn shows_leaders_replaced(record: &AuditRecord) -> bool {
    let nothing_affected = DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::NothingAffected));
    let Some(decision) = decision_of(&record.body) else {
        return false;
    };

    // "Nothing affected" does not always mean that the broker leads nothing. A slow follower that
    // has left the ISRs still leads its own partitions, and can later fail as their leader.
    let still_leads = decision.finding.as_ref().is_some_and(|finding| {
        finding.kind == FindingKind::SlowFollower && finding.partitions_led > 0
    });
    decision.verdict == nothing_affected && !still_leads
}

pub(super) fn decision_of(body: &Body) -> Option<&Decision> {
    if let Body::Decided(decision) = body {
        Some(decision)
    } else {
        None
    }
}
