//! Returns leadership to a recovered broker, and closes its incident.

use std::time::Duration;

use super::decision::{DecisionContext, Proposal};
use super::incident::{InactionLog, InactionUpdate};
use crate::control::records::IncidentRef;
use crate::control::state::{Incident, Restored};
use crate::decide::detect::{has_lost_followers, keeps_pausing};
use crate::decide::partition_health::is_in_sync;
use crate::decide::plan::{IDLE_AFTER, healthy_for, is_all_restored, is_stable, is_written, plan_failback, plan_undo};
use tanist_model::finding::FindingKind;
use tanist_model::ids::{BrokerId, IncidentId, PartitionId, Person};
use tanist_model::plan::OriginalAssignment;
use tanist_model::record::{Body, Inaction, NoPlan, Resolution};
use tanist_model::snapshot::Snapshot;

const LOST_REPLICAS_REMEMBERED_FOR: Duration = Duration::from_hours(24);

/// Decides about the open incidents whose broker has no finding any more.
pub(crate) fn fail_back(round: &mut DecisionContext<'_, '_>, found: &[BrokerId]) {
    let state = round.step.state;
    for (id, incident) in &state.incidents {
        let still_fails =
            found.contains(&incident.finding.broker) || has_lost_followers(&incident.finding, round.snapshot);
        if !still_fails && !state.has_intent(*id) {
            restore_or_close(round, *id, incident);
        }
    }
}

fn restore_or_close(round: &mut DecisionContext<'_, '_>, id: IncidentId, incident: &Incident) {
    let (broker, snapshot, policy) = (incident.finding.broker, round.snapshot, &round.step.options.policy);
    let original = round.step.state.original_orders_of(id);
    let resolution = match incident.restored {
        Restored::No => Resolution::Recovered,
        Restored::ByFailback => Resolution::FailedBack,
        Restored::ByOperator => Resolution::Undone,
    };
    // Until all its replicas are in sync, the loss of another broker can stop partitions.
    let is_in_sync = is_in_sync(broker, &snapshot.topology);
    // An operator's undo leaves out the partitions whose order is right already.
    if original.is_empty() || incident.restored == Restored::ByOperator && is_all_restored(&original, snapshot) {
        // A broker that keeps pausing is not healthy yet.
        // One that has lost its leadership for a gray failure shows no signs of it, although it may not be repaired. Another
        // incident can hold the replica orders of its partitions.
        let may_still_fail =
            incident.finding.kind.is_gray() && incident.last_plan.is_some() && incident.restored == Restored::No;
        if is_in_sync
            && !keeps_pausing(broker, snapshot, policy)
            && (!may_still_fail || is_stable(broker, snapshot, policy))
        {
            round.close_incident(id, resolution);
        }
        return;
    }
    if let Some(before) = &incident.failed_failback
        && take_back(round, id, before, &original)
    {
        return;
    }
    if !is_stable(broker, snapshot, policy) || awaits_traffic(incident, &original, snapshot) {
        return record_waiting(round, id, Inaction::NoPlan(NoPlan::NotStableYet));
    }
    match plan_failback(broker, id, &original, snapshot, policy) {
        Ok(_) if incident.failed_failback.is_some() => {
            record_waiting(round, id, Inaction::NoPlan(NoPlan::NotCopied));
        }
        Ok(plan) => round.decide(IncidentRef::Open(id), &Proposal::guarded(plan, snapshot, policy)),
        Err(NoPlan::NothingToRestore | NoPlan::NothingAffected) if !is_in_sync || awaits_lost_replicas(round, id) => {}
        Err(NoPlan::NothingToRestore | NoPlan::NothingAffected) => {
            // Kafka or an operator may have restored the leaders.
            let mut partitions = original.iter().flat_map(|original| original.partitions.iter());
            let exists = partitions.any(|id| snapshot.topology.partitions.contains_key(&id));
            let is_failback = incident.restored == Restored::No && exists && is_all_restored(&original, snapshot);
            round.close_incident(id, if is_failback { Resolution::FailedBack } else { resolution });
        }
        Err(why) => record_waiting(round, id, Inaction::NoPlan(why)),
    }
}

/// Returns whether it is too early to choose the first partition of a failback.
///
/// A leader whose followers were cut off looks healthy as soon as it leads nothing. Only new records in that partition can show
/// whether it is. Soon after the failover, Tanist does not know which partitions get any.
fn awaits_traffic(incident: &Incident, original: &[OriginalAssignment], snapshot: &Snapshot) -> bool {
    let has_traffic = |id: PartitionId| {
        snapshot.topology.partitions.get(&id).is_some_and(|partition| is_written(&id, partition.leader, snapshot))
    };
    incident.finding.kind == FindingKind::FollowersCutOff
        && healthy_for(incident.finding.broker, snapshot) < Some(IDLE_AFTER)
        && !original.iter().flat_map(|original| original.partitions.iter()).any(has_traffic)
}

/// Returns whether partitions of an incident lack replicas that they had before. The incident then stays open, because only it
/// remembers them. After a day without them, people are taken to want that.
fn awaits_lost_replicas(round: &DecisionContext<'_, '_>, id: IncidentId) -> bool {
    let (state, snapshot) = (round.step.state, round.snapshot);
    let healthy_for = state.incidents.get(&id).and_then(|incident| healthy_for(incident.finding.broker, snapshot));
    healthy_for < Some(LOST_REPLICAS_REMEMBERED_FOR) && state.has_lost_replicas_in(id, &snapshot.topology)
}

/// Returns the leadership of a partition to the broker that led it before the failback, because the followers do not
/// copy from the recovered broker. Returns `false` if that broker no longer leads it.
fn take_back(
    round: &mut DecisionContext<'_, '_>,
    id: IncidentId,
    before: &OriginalAssignment,
    original: &[OriginalAssignment],
) -> bool {
    let (snapshot, policy) = (round.snapshot, &round.step.options.policy);
    let leads = |partition: PartitionId| {
        let leader = snapshot.topology.partitions.get(&partition).and_then(|partition| partition.leader);
        let wanted = original.iter().find(|original| original.partitions.contains(&partition));
        leader.is_some() && leader == wanted.and_then(|wanted| wanted.replicas.first().copied())
    };
    // Later, another leader may have good reasons.
    if !before.partitions.iter().any(leads) {
        return false;
    }
    match plan_undo(id, &Person::tanist(), std::slice::from_ref(before), snapshot, policy) {
        Ok(plan) => round.decide(IncidentRef::Open(id), &Proposal::guarded(plan, snapshot, policy)),
        Err(_) => record_waiting(round, id, Inaction::NoPlan(NoPlan::NotCopied)),
    }
    true
}

/// Records why a failback or a change has to wait, at first and then now and then.
pub(crate) fn record_waiting(round: &mut DecisionContext<'_, '_>, id: IncidentId, why: Inaction) {
    let (state, now) = (round.step.state, round.step.now.at);
    let incident_ref = IncidentRef::Open(id);
    round.records.withdraw_superseded(state, incident_ref, None);
    let memory = round.incidents.entry(id).or_default();
    let log = memory.inaction.get_or_insert_with(|| InactionLog::new(now, &why));
    let is_recorded = log.last_wrote(&why);
    let (rounds, duration) = match log.record_round(now, &why, is_recorded) {
        InactionUpdate::New => (1, Duration::ZERO),
        InactionUpdate::Ongoing { rounds, lasted } => (rounds, lasted),
        InactionUpdate::Nothing => return,
    };
    round.records.write(incident_ref, Body::InactionRepeated { why, rounds, duration });
}
