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

/// Handles the brokers that still have an outage, but no finding any more: gives their leadership
/// back, or closes their incident.
pub(crate) fn fail_back(round: &mut DecisionContext<'_, '_>, found: &[BrokerId]) {
    let state = round.step.state;
    for (broker, outage) in state.outages() {
        if found.contains(&broker)
            || round.health.of(broker).has_gray_votes
            || state.has_intent(outage.incident)
        {
            continue;
        }

        if has_only_waited_for_follower(round, broker, outage) {
            round.close_incident(outage.incident, broker, Resolution::Recovered);
        } else if !round.health.of(broker).has_lost_followers {
            restore_or_close(round, broker, outage);
        }
    }
}

/// Returns whether a leader's writes were stuck only because of one follower, and Kafka has dropped
/// that follower from the ISR before any election. The leader's incident can then be closed: it has
/// nothing to restore, and would send people to a healthy broker. The alert about the partitions
/// names the follower.
///
/// The leader needs no canary partition. It still leads, and the stuck writes were the only sign
/// that it had failed.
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

    // Do not plan the failback again while the open requests that blocked it are still open. A fast
    // failover's request can stay open for 30 minutes, and planning thousands of partitions in each
    // round would only slow this node down.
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

    // Keep the incident open until all the broker's replicas are in sync. Until then, the loss of
    // another broker can stop partitions.
    let is_in_sync = is_in_sync(broker, &snapshot.metadata);
    // Nothing is left to restore if no old replica orders are saved. After an operator's undo, some
    // can still be saved, because an undo leaves out the partitions whose order is right already.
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
        // Wait for metadata that is newer than the last plan, as a failover does. A failback that
        // did not wait would always run before a pending failover.
        Ok(_) if round.predates_last_plan() => {}
        Ok(plan) => {
            let proposal = Proposal::guarded(plan, snapshot, policy);

            // A broker that fetches slowly gets no failback yet. But if the guard holds the plan
            // anyway, record its objection instead, which says more, such as how many records the
            // broker lacks.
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
            // Count it as a failback too if Kafka or an operator has restored the old leaders.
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

/// Returns whether the guard's only objections are open fast failover requests, and all of those
/// are still open.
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

/// Closes the incident, unless the broker is suspected, so that Tanist cannot tell whether it is
/// repaired. The incident and its alert then stay until the broker has proved that it works.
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

/// Returns whether partitions lack replicas that they had before the broker's failover. The outage
/// then stays open, because Tanist would forget those replicas when it ends. After the broker has
/// been healthy for a day, Tanist assumes that people do not want them back.
fn awaits_lost_replicas(round: &DecisionContext<'_, '_>, broker: BrokerId) -> bool {
    let state = round.step.state;
    let is_recent = healthy_for(broker, round.snapshot)
        .is_none_or(|healthy_for| healthy_for < LOST_REPLICAS_REMEMBERED_FOR);
    is_recent && state.has_lost_replicas_with(broker, &round.snapshot.metadata)
}
