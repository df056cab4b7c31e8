//! Judges whether a broker that has failed can lead again, and takes the partition of a failed
//! trial back.
//!
//! A trial is part of the broker's replicated record, and not of the plan that began it. So it goes
//! on if that plan gives way to a failover, or if another node becomes Tanist's leader.

use std::time::Duration;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::decision::{DecisionContext, Proposal};
use crate::event::Effect;
use crate::execution::VERIFY_INTERVAL;
use crate::records::IncidentRef;
use tanist_failover::detect::Contact;
use tanist_failover::plan::plan_leader_moves;
use tanist_failover::score::ineligible_broker;
use tanist_failover::timing::{
    COPIED_WITHIN, ROUND_INTERVAL, STILL_MIN, TRIAL_AFTER_PAUSE, TRIAL_TIMEOUT,
};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, IncidentId, Offset, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::broker_record::{
    BrokerOutage, BrokerRecord, Phase, Proof, Transition, Trial,
};
use tanist_model::failover::observation::ProbeRequest;
use tanist_model::failover::plan::{Origin, OriginalAssignment};
use tanist_model::kafka::timeouts::FETCH_BACKOFF;
use tanist_model::kafka::topology::Partition;
use tanist_observe::readings::{IDLE_AFTER, Readings};

/// How long a trial waits for its first record. A partition counts as written until it is idle, so
/// a trial can begin between two bursts. This is enough for a job that writes once a minute.
const FIRST_RECORD_WITHIN: Duration = IDLE_AFTER.saturating_mul(2);

/// Records what the evidence changes about each broker with an outage. `failing` are the brokers
/// with a finding.
pub(crate) fn record_transitions(round: &mut DecisionContext<'_, '_>, failing: &[BrokerId]) {
    for (broker, record) in &round.step.state.brokers {
        let Some(outage) = &record.outage else {
            continue;
        };

        if !matches!(outage.phase, Phase::OnTrial(_))
            && let Some(memory) = round.memories.get_mut(&outage.incident)
        {
            memory.trial_watched_since = None;
            memory.trial_uncopied = None;
        }

        if let Some(transition) = next_transition(round, *broker, record, outage, failing) {
            let body = Body::BrokerChanged {
                broker: *broker,
                transition,
            };
            round
                .records
                .write(IncidentRef::Open(outage.incident), body);
        } else if let Some(trial) = record.failed_trial()
            && !trial.is_taken_back
        {
            take_back(round, *broker, outage.incident, trial);
        }
    }
}

/// Returns whether a failed trial is taken back as soon as the requested metadata arrives.
pub(crate) fn take_back_awaits_metadata(round: &DecisionContext<'_, '_>) -> bool {
    let records = round.step.state.brokers.values();
    let mut failed = records.filter_map(BrokerRecord::failed_trial);
    round.predates_last_plan() && failed.any(|trial| !trial.is_taken_back)
}

fn next_transition(
    round: &mut DecisionContext<'_, '_>,
    broker: BrokerId,
    record: &BrokerRecord,
    outage: &BrokerOutage,
    failing: &[BrokerId],
) -> Option<Transition> {
    if let Phase::OnTrial(trial) = &outage.phase {
        return judge_trial(round, broker, outage.incident, trial, failing);
    }
    if failing.contains(&broker) || round.step.state.has_intent(outage.incident) {
        return None;
    }

    if matches!(outage.phase, Phase::Evacuated | Phase::Isolated) || record.isolation.is_some() {
        if round.health.of(broker).has_lost_followers {
            return None;
        }
        return Some(Transition::Recovered);
    }

    // A suspected broker can lead without a trial, for example if its failover never ran. That can
    // clear it too.
    let suspected_at = *record.suspicions.values().max()?;
    let suspected_for = round.snapshot.taken_at.since(suspected_at);
    let since = round.step.now.at.minus(suspected_for);
    is_copied_from(round, broker, since, failing)
        .then_some(Transition::Cleared(Proof::FollowersCopied))
}

/// Returns the result of a trial, or `None` while it goes on.
///
/// A failure of the broker stalls producers too: their new requests wait behind an old one for up
/// to 30 s. So for a suspected broker, a log that stops growing is no reason to pass.
fn judge_trial(
    round: &mut DecisionContext<'_, '_>,
    broker: BrokerId,
    incident: IncidentId,
    trial: &Trial,
    failing: &[BrokerId],
) -> Option<Transition> {
    let id = trial.partition;
    let known = round.snapshot.topology.partitions.get(&id);
    let Some(partition) = known.filter(|known| known.leader == Some(broker)) else {
        let may_still_lead = round.step.state.has_intent(incident) || round.predates_last_plan();
        return (!may_still_lead).then_some(Transition::TrialAbandoned);
    };

    let now = round.step.now.at;
    let readings = round.step.observations.tracker.readings();
    let followers = working_followers(partition, failing);

    // A follower that applies metadata late does not ask the new leader yet. That is not the
    // leader's fault, so its time counts only from when all followers know of it.
    let memory = round.memories.entry(incident).or_default();
    let mut since = *memory.trial_watched_since.get_or_insert(now);
    if let Some(at) = last_wait_for_metadata(readings, broker, &followers, id, partition)
        && at > since
    {
        since = at;
        memory.trial_watched_since = Some(at);
        memory.trial_uncopied = None;
    }

    let all_have_copied = followers
        .iter()
        .all(|follower| has_copied(readings, *follower, id, since));
    if !followers.is_empty() && all_have_copied {
        return Some(Transition::Cleared(Proof::FollowersCopied));
    }

    // Followers cannot copy before clients write, so the trial goes on while these pause.
    let age = round.snapshot.taken_at.since(trial.began_at);
    if trial.needs_copy
        && age < FIRST_RECORD_WITHIN
        && has_paused_since(readings, id.topic, now.minus(age + STILL_MIN))
        && !readings.has_uncopied_records(&id)
    {
        since = since.max(now.minus(TRIAL_TIMEOUT - TRIAL_AFTER_PAUSE));
        memory.trial_watched_since = Some(since);
    }

    let is_any_copying = followers
        .iter()
        .any(|follower| has_copied(readings, *follower, id, since));
    if !is_any_copying {
        let is_reached = memory.trial_uncopied.is_none_or(|(offset, _)| {
            followers
                .iter()
                .filter_map(|follower| log_end(readings, *follower, id))
                .any(|end| end >= offset)
        });
        if is_reached {
            memory.trial_uncopied = reading(readings, broker, id).filter(|(_, at)| *at >= since);
        }

        if let Some(uncopied) = memory.trial_uncopied
            && grows_alone(readings, broker, &followers, id, uncopied)
        {
            return Some(Transition::TrialFailedWithAcksOne);
        }
    }

    let still_for = readings
        .log_ends
        .get(&broker)
        .and_then(|own| own.still_for(&id));
    let is_idle = !trial.needs_copy && still_for.is_some_and(|still_for| still_for >= IDLE_AFTER);
    if !is_idle && now.since(since) < TRIAL_TIMEOUT {
        if now >= memory.trial_probe_due_at {
            memory.trial_probe_due_at = now.plus(VERIFY_INTERVAL);
            let probe = ProbeRequest::Offsets {
                excluded: failing.iter().copied().collect(),
                partitions: [id].into(),
            };
            round.step.effects.push(Effect::Probe(probe));
        }
        return None;
    }

    let stays_behind = followers.iter().any(|follower| {
        !has_copied(readings, *follower, id, since) && is_behind(readings, *follower, broker, id)
    });
    if trial.needs_copy || stays_behind {
        Some(Transition::TrialFailed)
    } else {
        Some(Transition::Cleared(Proof::NothingToCopy))
    }
}

/// Returns whether no partition of a topic has got a record since this time. If writes stop only
/// with the trial, or only on its partition, clients may not reach the new leader.
fn has_paused_since(readings: &Readings, topic: TopicId, time: Timestamp) -> bool {
    let Some(topology) = readings.topology() else {
        return false;
    };

    topology.partitions_of(topic).all(|(id, partition)| {
        let logs = partition
            .leader
            .and_then(|leader| readings.log_ends.get(&leader));
        logs.is_some_and(|logs| logs.has_stood_still_since(&id, time))
    })
}

/// Returns whether the leader's log still grows, although no follower has reached an earlier end of
/// it in time. A follower without a new reading may have copied.
fn grows_alone(
    readings: &Readings,
    leader: BrokerId,
    followers: &[BrokerId],
    id: PartitionId,
    (uncopied, read_at): (Offset, Timestamp),
) -> bool {
    // Each moment costs acks=1 records. But a follower that has asked the new leader too early
    // waits for its backoff, and must not fail the trial for that.
    let backoff = readings
        .broker_setting(FETCH_BACKOFF)
        .and_then(|ms| ms.parse().ok())
        .map_or(COPIED_WITHIN, Duration::from_millis);
    let due_at = read_at.plus(backoff.max(COPIED_WITHIN) + ROUND_INTERVAL);
    let are_all_late = followers.iter().all(|follower| {
        reading(readings, *follower, id).is_some_and(|(end, at)| end < uncopied && at >= due_at)
    });

    // Each producer with acks=all adds one request when it finds the new leader, and then waits.
    let still_for = readings
        .log_ends
        .get(&leader)
        .and_then(|own| own.still_for(&id));
    let still_grows = log_end(readings, leader, id).is_some_and(|end| end > uncopied)
        && still_for.is_some_and(|still_for| still_for < STILL_MIN);

    !followers.is_empty() && are_all_late && still_grows
}

/// Returns the time of the newest reading in which a follower did not know the present leader epoch.
/// `None` if another follower knows it and still copies nothing, which does speak against the leader.
fn last_wait_for_metadata(
    readings: &Readings,
    leader: BrokerId,
    followers: &[BrokerId],
    id: PartitionId,
    partition: &Partition,
) -> Option<Timestamp> {
    let mut newest = None;
    for &follower in followers {
        let Some((end, at)) = readings.log_end(&id, follower) else {
            continue;
        };

        if end
            .leader_epoch
            .is_some_and(|epoch| epoch < partition.leader_epoch)
        {
            newest = newest.max(Some(at));
        } else if is_behind(readings, follower, leader, id)
            && !has_copied(readings, follower, id, Timestamp(0))
        {
            return None;
        }
    }
    newest
}

fn has_copied(readings: &Readings, follower: BrokerId, id: PartitionId, since: Timestamp) -> bool {
    readings
        .copied_by(follower, since)
        .any(|(copied, _)| copied == id)
}

/// Returns whether both log ends are known, and the follower's is lower.
fn is_behind(readings: &Readings, follower: BrokerId, leader: BrokerId, id: PartitionId) -> bool {
    let follower_end = log_end(readings, follower, id);
    let leader_end = log_end(readings, leader, id);
    match (follower_end, leader_end) {
        (Some(follower_end), Some(leader_end)) => follower_end < leader_end,
        _ => false,
    }
}

fn log_end(readings: &Readings, replica: BrokerId, id: PartitionId) -> Option<Offset> {
    reading(readings, replica, id).map(|(end, _)| end)
}

/// Returns the log end of a replica, and when it was requested.
fn reading(readings: &Readings, replica: BrokerId, id: PartitionId) -> Option<(Offset, Timestamp)> {
    let (end, at) = readings.log_end(&id, replica)?;
    Some((end.offset, at))
}

/// A follower that has failed itself says nothing about its leader.
fn working_followers(partition: &Partition, failing: &[BrokerId]) -> Vec<BrokerId> {
    partition
        .isr
        .iter()
        .copied()
        .filter(|replica| Some(*replica) != partition.leader && !failing.contains(replica))
        .collect()
}

/// Returns whether all working followers of one of its partitions have copied from a leader since
/// this time.
fn is_copied_from(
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
    let mut copied_by: BTreeMap<PartitionId, BTreeSet<BrokerId>> = BTreeMap::new();
    for follower in snapshot.topology.brokers.keys() {
        for (id, source) in readings.copied_by(*follower, since) {
            if source == leader {
                copied_by.entry(id).or_default().insert(*follower);
            }
        }
    }

    copied_by.iter().any(|(id, copying)| {
        let partition = snapshot.topology.partitions.get(id);
        partition.is_some_and(|partition| {
            working_followers(partition, failing)
                .iter()
                .all(|follower| copying.contains(follower))
        })
    })
}

/// Gives the partition of a failed trial to the broker that led it before, or to another one if
/// that has failed since or has copied less.
fn take_back(
    round: &mut DecisionContext<'_, '_>,
    broker: BrokerId,
    incident: IncidentId,
    trial: &Trial,
) {
    let snapshot = round.snapshot;
    let policy = &round.step.options.policy;
    let Some(partition) = snapshot.topology.partitions.get(&trial.partition) else {
        return;
    };

    if partition.leader != Some(broker)
        || round.step.state.has_intent(incident)
        || round.predates_last_plan()
    {
        return;
    }

    let candidates: BTreeSet<BrokerId> = partition
        .isr
        .iter()
        .copied()
        .filter(|replica| {
            *replica != broker && round.health.of(*replica).contact == Contact::Reachable
        })
        .collect();

    // Somebody may have changed the replicas during the trial.
    let mut replicas = partition.replicas.clone();
    replicas.sort_by_key(|replica| {
        let is_unfit = ineligible_broker(*replica, &[broker].into(), snapshot, policy).is_some();
        let place_before = trial
            .replicas_before
            .iter()
            .position(|before| before == replica)
            .unwrap_or(usize::MAX);
        // An unknown log end counts as the shortest.
        let copied = match snapshot.log_ends.get(&trial.partition, *replica) {
            Some(end) if candidates.contains(replica) => end.offset,
            _ => Offset(0),
        };
        (
            !candidates.contains(replica),
            is_unfit,
            Reverse(copied),
            place_before,
        )
    });

    let Some(&leader) = replicas.first().filter(|first| candidates.contains(first)) else {
        return;
    };

    let before = OriginalAssignment {
        partitions: [trial.partition].into_iter().collect(),
        replicas,
        leader: Some(leader),
    };

    // Without a plan, the failback records that the broker must not lead, and people have its
    // alert.
    let origin = Origin::FailedTrial { incident };
    if let Ok(plan) = plan_leader_moves(origin, &[before], snapshot, policy) {
        round.decide(
            IncidentRef::Open(incident),
            &Proposal::guarded(plan, snapshot, policy),
        );
    }
}
