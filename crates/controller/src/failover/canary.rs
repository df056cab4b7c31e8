//! Judges whether a broker that has failed can lead again.
//!
//! A canary partition is stored in the broker's replicated status, and not with the plan that moved
//! it. So Tanist still judges the canary partition if that plan gives way to a failover, or if
//! another node becomes the trio leader.

use std::collections::{BTreeMap, BTreeSet};

use super::decision::DecisionContext;
use crate::event::Effect;
use crate::execution::VERIFY_INTERVAL;
use crate::records::IncidentRef;
use tanist_failover::timing::CANARY_TIMEOUT;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, IncidentId, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::broker_status::{
    BrokerOutage, BrokerStatus, Canary, Phase, Proof, Transition,
};
use tanist_model::failover::observation::ProbeRequest;
use tanist_model::kafka::metadata::Partition;
use tanist_observe::readings::{IDLE_AFTER, Readings};

/// Records the progress of each broker with an outage, for example that it has recovered or that
/// its canary partition has failed. `failing` has the brokers with a finding.
pub(crate) fn record_transitions(round: &mut DecisionContext<'_, '_>, failing: &[BrokerId]) {
    for (broker, status) in &round.step.state.brokers {
        let Some(outage) = &status.outage else {
            continue;
        };

        if !matches!(outage.phase, Phase::LeadsCanary(_))
            && let Some(memory) = round.memories.get_mut(&outage.incident)
        {
            memory.canary_watched_since = None;
        }

        if let Some(transition) = next_transition(round, *broker, status, outage, failing) {
            let body = Body::BrokerChanged {
                broker: *broker,
                transition,
            };
            round
                .records
                .write(IncidentRef::Open(outage.incident), body);
        }
    }
}

fn next_transition(
    round: &mut DecisionContext<'_, '_>,
    broker: BrokerId,
    status: &BrokerStatus,
    outage: &BrokerOutage,
    failing: &[BrokerId],
) -> Option<Transition> {
    if let Phase::LeadsCanary(canary) = &outage.phase {
        return judge_canary(round, broker, outage.incident, canary, failing);
    }
    if failing.contains(&broker)
        || round.health.of(broker).has_gray_votes
        || round.step.state.has_intent(outage.incident)
    {
        return None;
    }

    if matches!(outage.phase, Phase::Evacuated | Phase::Isolated)
        || status.isolation.is_some()
        || status.awaits_end_of_finding()
    {
        if round.health.of(broker).has_lost_followers {
            return None;
        }
        return Some(Transition::Recovered);
    }

    // A suspected broker can still lead partitions: after a failed canary partition, or if its
    // failover never ran. If followers then fetch from it, that clears the suspicion too.
    let suspected_at = *status.suspicions.values().max()?;
    let suspected_for = round.snapshot.taken_at.since(suspected_at);
    let since = round.step.now.at.minus(suspected_for);
    is_fetched_from(round, broker, since, failing)
        .then_some(Transition::Cleared(Proof::FollowersFetched))
}

/// Returns the result of a canary partition, or `None` while it has none.
///
/// A suspected broker does not pass just because the log has stopped growing and there is nothing
/// to fetch. Its failure stalls producers too: their new requests wait behind an old one for up to
/// 30 s.
fn judge_canary(
    round: &mut DecisionContext<'_, '_>,
    broker: BrokerId,
    incident: IncidentId,
    canary: &Canary,
    failing: &[BrokerId],
) -> Option<Transition> {
    let id = canary.partition;
    let known = round.snapshot.metadata.partitions.get(&id);
    let Some(partition) = known.filter(|known| known.leader == Some(broker)) else {
        let may_still_lead = round.step.state.has_intent(incident) || round.predates_last_plan();
        return (!may_still_lead).then_some(Transition::CanaryAbandoned);
    };

    let now = round.step.now.at;
    let readings = round.step.observations.tracker.readings();
    let followers = working_followers(partition, failing);

    let memory = round.memories.entry(incident).or_default();
    let since = *memory.canary_watched_since.get_or_insert(now);

    let all_have_fetched = followers
        .iter()
        .all(|follower| has_fetched(readings, *follower, id, since));
    if !followers.is_empty() && all_have_fetched {
        return Some(Transition::Cleared(Proof::FollowersFetched));
    }

    let still_for = readings
        .log_end_offsets
        .get(&broker)
        .and_then(|own| own.still_for(&id));
    let is_idle = !canary.needs_fetch && still_for.is_some_and(|still_for| still_for >= IDLE_AFTER);
    if !is_idle && now.since(since) < CANARY_TIMEOUT {
        if now >= memory.probe_due_at {
            memory.probe_due_at = now.plus(VERIFY_INTERVAL);
            let probe = ProbeRequest::Offsets {
                excluded: failing.iter().copied().collect(),
                partitions: [id].into(),
            };
            round.step.effects.push(Effect::Probe(probe));
        }
        return None;
    }

    // Writes can wait for a follower whose log is as long as the leader's. And a record can be
    // missing for too short a time to count as stuck, which is no proof of health either.
    let stays_behind = followers.iter().any(|follower| {
        !has_fetched(readings, *follower, id, since)
            && (readings.is_stuck(&id, *follower) || is_behind(readings, *follower, broker, id))
    });
    if canary.needs_fetch || stays_behind {
        Some(Transition::CanaryFailed)
    } else {
        Some(Transition::Cleared(Proof::NothingToFetch))
    }
}

fn has_fetched(readings: &Readings, follower: BrokerId, id: PartitionId, since: Timestamp) -> bool {
    readings
        .fetched_by(follower, since)
        .any(|(fetched, _)| fetched == id)
}

/// Returns whether both log end offsets are known, and the follower's is lower.
fn is_behind(readings: &Readings, follower: BrokerId, leader: BrokerId, id: PartitionId) -> bool {
    let follower_end = log_end_offset(readings, follower, id);
    let leader_end = log_end_offset(readings, leader, id);
    match (follower_end, leader_end) {
        (Some(follower_end), Some(leader_end)) => follower_end < leader_end,
        _ => false,
    }
}

fn log_end_offset(readings: &Readings, replica: BrokerId, id: PartitionId) -> Option<Offset> {
    let (end, _) = readings.log_end_offset(&id, replica)?;
    Some(end.offset)
}

/// Returns the in-sync followers that have no finding. If a follower has failed itself, its missing
/// fetches say nothing about the leader.
fn working_followers(partition: &Partition, failing: &[BrokerId]) -> Vec<BrokerId> {
    partition
        .isr
        .iter()
        .copied()
        .filter(|replica| Some(*replica) != partition.leader && !failing.contains(replica))
        .collect()
}

/// Returns whether the broker leads a partition from which all working followers have fetched since
/// the given time.
fn is_fetched_from(
    round: &DecisionContext<'_, '_>,
    leader: BrokerId,
    since: Timestamp,
    failing: &[BrokerId],
) -> bool {
    let snapshot = round.snapshot;
    let load = snapshot.loads.get(&leader);
    if load.is_none_or(|load| load.partitions_led == 0) {
        return false;
    }

    let readings = round.step.observations.tracker.readings();
    let mut fetched_by: BTreeMap<PartitionId, BTreeSet<BrokerId>> = BTreeMap::new();
    for follower in snapshot.metadata.brokers.keys() {
        for (id, source) in readings.fetched_by(*follower, since) {
            if source == leader {
                fetched_by.entry(id).or_default().insert(*follower);
            }
        }
    }

    fetched_by.iter().any(|(id, fetching)| {
        let partition = snapshot.metadata.partitions.get(id);
        partition.is_some_and(|partition| {
            working_followers(partition, failing)
                .iter()
                .all(|follower| fetching.contains(follower))
        })
    })
}
