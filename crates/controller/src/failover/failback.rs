//! Returns leadership to a recovered broker, and closes its incident.

use std::time::Duration;

use super::decision::{DecisionContext, Proposal, record_waiting};
use crate::records::IncidentRef;
use tanist_failover::plan::{healthy_for, is_all_restored, is_stable, plan_failback};
use tanist_failover::votes::{fetches_later_than_most, is_slower_than_most};
use tanist_model::audit::record::Resolution;
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::failover::broker_status::{BrokerOutage, BrokerStatus, Phase, Restored};
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_observe::partition_health::is_in_sync;

const LOST_REPLICAS_REMEMBERED_FOR: Duration = Duration::from_hours(24);

/// Decides about the outages whose broker has no finding any more.
pub(crate) fn fail_back(round: &mut DecisionContext<'_, '_>, found: &[BrokerId]) {
    let state = round.step.state;
    for (broker, outage) in state.outages() {
        if found.contains(&broker) || state.has_intent(outage.incident) {
            continue;
        }

        if has_only_waited_for_follower(round, broker, outage) {
            round.close_incident(outage.incident, broker, Resolution::Recovered);
        } else if !round.health.of(broker).has_lost_followers {
            restore_or_close(round, broker, outage);
        }
    }
}

/// Returns whether a leader's writes were stuck because of one follower, which Kafka has dropped
/// before any election. The incident then has nothing to offer or to restore, and would send people
/// to a healthy broker. The alert about the partitions names the follower.
///
/// The leader needs no canary partition: it still leads, and these waits were the only sign against
/// it.
fn has_only_waited_for_follower(
    round: &DecisionContext<'_, '_>,
    leader: BrokerId,
    outage: &BrokerOutage,
) -> bool {
    let state = round.step.state;
    let readings = round.step.observations.tracker.readings();

    outage.cause == FindingKind::WritesStuck
        && readings.follower_to_blame(leader).is_some()
        && readings
            .partitions_that_wait()
            .all(|waiting| waiting.leader != leader)
        && state.original_orders_of(leader).is_empty()
}

fn restore_or_close(round: &mut DecisionContext<'_, '_>, broker: BrokerId, outage: &BrokerOutage) {
    let id = outage.incident;
    let snapshot = round.snapshot;
    let policy = &round.step.options.policy;
    let Some(status) = round.step.state.brokers.get(&broker) else {
        return;
    };

    match outage.phase {
        Phase::Confirmed | Phase::Recovering => {}
        // `canary.rs` records the next phase.
        Phase::Evacuated | Phase::Isolated | Phase::LeadsCanary(_) => return,
    }
    if status.repair.failed_canary.is_some() {
        return record_waiting(round, id, Inaction::NoPlan(NoPlan::NotReplicated));
    }

    // An open request can last for 30 minutes, and the outage cannot end before it does. A plan
    // for thousands of partitions in each round would only slow this node down.
    if are_still_open(&outage.held_by_requests, status) && is_stable(broker, snapshot, policy) {
        return record_waiting(round, id, Inaction::Held(outage.held_by_requests.clone()));
    }

    let original = round.step.state.original_orders_of(broker);
    let restored = status.repair.restored;
    let resolution = match restored {
        Restored::No => Resolution::Recovered,
        Restored::ByFailback => Resolution::FailedBack,
        Restored::ByOperator => Resolution::Undone,
    };

    // Until all its replicas are in sync, the loss of another broker can stop partitions.
    let is_in_sync = is_in_sync(broker, &snapshot.metadata);
    // An operator's undo leaves out the partitions whose order is right already.
    if original.is_empty()
        || (restored == Restored::ByOperator && is_all_restored(&original, snapshot))
    {
        // A broker that keeps pausing is not healthy yet.
        if is_in_sync && !round.health.of(broker).keeps_pausing() {
            close_unless_suspected(round, id, broker, resolution);
        }
        return;
    }

    if is_slower_than_most(broker, snapshot, policy) {
        return record_waiting(round, id, Inaction::NoPlan(NoPlan::Slow));
    }
    if !is_stable(broker, snapshot, policy) {
        return record_waiting(round, id, Inaction::NoPlan(NoPlan::NotStableYet));
    }

    match plan_failback(broker, id, &original, snapshot, policy) {
        // A failover waits for new metadata too. A failback that did not would always get the next
        // turn.
        Ok(_) if round.predates_last_plan() => {}
        Ok(plan) => {
            let proposal = Proposal::guarded(plan, snapshot, policy);

            // An objection of the guard says more, such as how many records the broker lacks.
            let is_held = matches!(proposal.ruling(), Some(GuardRuling::Held(_)));
            if !is_held && fetches_later_than_most(broker, snapshot) {
                record_waiting(round, id, Inaction::NoPlan(NoPlan::Slow));
            } else {
                round.decide(IncidentRef::Open(id), &proposal);
            }
        }
        Err(NoPlan::NothingToRestore | NoPlan::NothingAffected)
            if !is_in_sync || awaits_lost_replicas(round, broker) => {}
        Err(NoPlan::NothingToRestore | NoPlan::NothingAffected) => {
            // Kafka or an operator may have restored the leaders.
            let exists = original
                .iter()
                .flat_map(|original| original.partitions.iter())
                .any(|id| snapshot.metadata.partitions.contains_key(&id));
            let is_failback =
                restored == Restored::No && exists && is_all_restored(&original, snapshot);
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

/// Returns whether the guard has objected to requests, and all of them are still open.
fn are_still_open(objections: &[Objection], status: &BrokerStatus) -> bool {
    if objections.is_empty() {
        return false;
    }

    objections.iter().all(|objection| match objection {
        Objection::OpenRequest { partitions, .. } => status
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
    is_recent && state.has_lost_replicas_with(broker, &round.snapshot.metadata)
}
