//! Returns leadership to a recovered broker, and closes its incident.

use std::time::Duration;

use super::decision::{DecisionContext, Proposal, record_waiting};
use crate::control::records::IncidentRef;
use crate::control::state::{Incident, Restored};
use crate::decide::detect::{has_lost_followers, keeps_pausing};
use crate::decide::partition_health::is_in_sync;
use crate::decide::plan::{healthy_for, is_all_restored, is_stable, plan_failback};
use crate::decide::policy::Mode;
use tanist_model::broker_record::{BrokerRecord, Phase};
use tanist_model::ids::{BrokerId, IncidentId};
use tanist_model::record::{Inaction, NoPlan, Resolution};
use tanist_model::ruling::Objection;

const LOST_REPLICAS_REMEMBERED_FOR: Duration = Duration::from_hours(24);

/// Decides about the open incidents whose broker has no finding any more.
pub(crate) fn fail_back(round: &mut DecisionContext<'_, '_>, found: &[BrokerId]) {
    let state = round.step.state;
    for (id, incident) in &state.incidents {
        let still_fails = found.contains(&incident.finding.broker)
            || has_lost_followers(&incident.finding, round.snapshot);
        if !still_fails && !state.has_intent(*id) {
            restore_or_close(round, *id, incident);
        }
    }
}

fn restore_or_close(round: &mut DecisionContext<'_, '_>, id: IncidentId, incident: &Incident) {
    let broker = incident.finding.broker;
    let snapshot = round.snapshot;
    let policy = &round.step.options.policy;
    let Some(record) = round.step.state.brokers.get(&broker) else {
        return;
    };

    let is_next_trial_due = policy.mode == Mode::Auto
        && record
            .next_trial_at(policy.act.failback_after)
            .is_some_and(|at| snapshot.taken_at >= at);
    match record.phase() {
        Some(Phase::Confirmed | Phase::Recovering) => {}
        Some(Phase::TrialFailed(_)) if is_next_trial_due => {}
        Some(Phase::TrialFailed(_)) => {
            return record_waiting(round, id, Inaction::NoPlan(NoPlan::NotCopied));
        }
        // `trial.rs` records the next phase.
        Some(Phase::Evacuated | Phase::Isolated | Phase::OnTrial(_)) | None => return,
    }

    // An open request can last for 30 minutes, and the incident cannot close before it ends. A plan
    // for thousands of partitions in each round would only slow this node down.
    if let Some(why) = &incident.inaction
        && awaits_only_open_requests(why, record)
        && is_stable(broker, snapshot, policy)
    {
        return record_waiting(round, id, why.clone());
    }

    let original = round.step.state.original_orders_of(broker);
    let resolution = match incident.restored {
        Restored::No => Resolution::Recovered,
        Restored::ByFailback => Resolution::FailedBack,
        Restored::ByOperator => Resolution::Undone,
    };

    // Until all its replicas are in sync, the loss of another broker can stop partitions.
    let is_in_sync = is_in_sync(broker, &snapshot.topology);
    // An operator's undo leaves out the partitions whose order is right already.
    if original.is_empty()
        || (incident.restored == Restored::ByOperator && is_all_restored(&original, snapshot))
    {
        // A broker that keeps pausing is not healthy yet.
        if is_in_sync && !keeps_pausing(broker, snapshot, policy) {
            close_unless_suspected(round, id, broker, resolution);
        }
        return;
    }

    if !is_stable(broker, snapshot, policy) {
        return record_waiting(round, id, Inaction::NoPlan(NoPlan::NotStableYet));
    }

    match plan_failback(broker, id, &original, snapshot, policy) {
        // A failover waits for new metadata too. A failback that did not would always get the next
        // turn.
        Ok(_) if round.predates_last_plan() => {}
        Ok(plan) => round.decide(
            IncidentRef::Open(id),
            &Proposal::guarded(plan, snapshot, policy),
        ),
        Err(NoPlan::NothingToRestore | NoPlan::NothingAffected)
            if !is_in_sync || awaits_lost_replicas(round, broker) => {}
        Err(NoPlan::NothingToRestore | NoPlan::NothingAffected) => {
            // Kafka or an operator may have restored the leaders.
            let exists = original
                .iter()
                .flat_map(|original| original.partitions.iter())
                .any(|id| snapshot.topology.partitions.contains_key(&id));
            let is_failback =
                incident.restored == Restored::No && exists && is_all_restored(&original, snapshot);
            let resolution = if is_failback {
                Resolution::FailedBack
            } else {
                resolution
            };

            close_unless_suspected(round, id, broker, resolution);
        }
        Err(why) => record_waiting(round, id, Inaction::NoPlan(why)),
    }
}

/// Returns whether the guard has objected only to requests that are still open in this record.
fn awaits_only_open_requests(why: &Inaction, record: &BrokerRecord) -> bool {
    let Inaction::Held(objections) = why else {
        return false;
    };

    objections.iter().all(|objection| match objection {
        Objection::OpenRequest { partitions, .. } => record
            .open_requests
            .iter()
            .any(|request| request.partitions == *partitions),
        _ => false,
    })
}

/// A failure that Tanist cannot judge is not over. Its incident and its alert stay until there is a
/// proof.
fn close_unless_suspected(
    round: &mut DecisionContext<'_, '_>,
    id: IncidentId,
    broker: BrokerId,
    resolution: Resolution,
) {
    if round.snapshot.may_lead(broker).is_suspected() {
        record_waiting(round, id, Inaction::NoPlan(NoPlan::NotProven));
    } else {
        round.close_incident(id, broker, resolution);
    }
}

/// Returns whether partitions lack replicas that they had before the broker's failover. Its outage
/// then lasts, because Tanist would forget them. After a day without them, people are taken to want
/// that.
fn awaits_lost_replicas(round: &DecisionContext<'_, '_>, broker: BrokerId) -> bool {
    let state = round.step.state;
    let is_recent = healthy_for(broker, round.snapshot)
        .is_none_or(|healthy_for| healthy_for < LOST_REPLICAS_REMEMBERED_FOR);
    is_recent && state.has_lost_replicas_with(broker, &round.snapshot.topology)
}
