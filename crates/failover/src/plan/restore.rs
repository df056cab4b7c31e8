//! Restores the original replica order of an incident: first one partition, then batches. Each
//! batch is verified before the next.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::choose::{kind_of_topic, records_at_risk, refused_replica};
use super::steps::{PartitionMove, StepBuilder};
use crate::policy::Policy;
use crate::votes::{self, healthy_for};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::risk::Risk;
use tanist_model::failover::decision::{NoPlan, RestoreObstacle};
use tanist_model::failover::plan::{
    LeaderChoice, Origin, OriginalAssignment, Plan, Precondition, StepCondition,
};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{Partition, has_same_brokers};

/// Partitions with up to this many times the lowest traffic are equally good canary partitions.
/// Otherwise, each new reading would give another plan, which needs another review.
const QUIET_FACTOR: u64 = 3;

/// A rate below this one does not make a partition a better canary partition, because it may then
/// get no record while it is the canary.
const QUIET_RECORDS_PER_S: u64 = 30;

pub(super) fn restore(
    origin: Origin,
    undo: &[OriginalAssignment],
    snapshot: &Snapshot,
    policy: &Policy,
) -> Result<Plan, NoPlan> {
    let (changes, mut waiting) = partition_moves(&origin, undo, snapshot, policy);
    let mut changes = without_maintenance(changes, snapshot);

    // Let a person's undo wait until the recovered broker is in all its ISRs, which it joins one by
    // one. A partial undo would look complete, while the remaining partitions waited for
    // `act.failback_after`. Once that time has passed, a partial undo is fine, because the
    // remaining partitions follow at once.
    let recovered = recovered_broker(&origin, snapshot);
    if matches!(origin, Origin::Undo { .. })
        && let Some(broker) = recovered
        && waiting.contains_key(&RestoreObstacle::NotInSync(broker))
        && !is_stable(broker, snapshot, policy)
    {
        changes.clear();
    }

    // The first step moves the canary partition.
    let canary = recovered.and_then(|broker| canary_partition(broker, &changes, snapshot));
    changes.sort_by_key(|change| {
        (
            canary != Some(change.id),
            change.leader == Some(change.new_leader),
            recovered != Some(change.new_leader),
        )
    });

    if changes.is_empty() {
        return Err(match waiting.pop_first() {
            Some((obstacle, ids)) => NoPlan::NotReadyToRestore(obstacle, ids.into_iter().collect()),
            None => NoPlan::NothingToRestore,
        });
    }

    let begins_with_one = snapshot.constraints.begins_with_one_partition(&origin);
    let (first, rest) = changes.split_at(if begins_with_one { 1 } else { changes.len() });
    let preconditions = preconditions(&origin);
    let mut steps = StepBuilder::new(policy.limits.partitions_per_batch);
    steps.push_elections(StepCondition::Immediately, first, &preconditions);
    steps.push_elections(StepCondition::AfterPreviousStep, rest, &preconditions);

    let lacking = changes
        .iter()
        .map(|change| (change.id, lag_of_new_leader(change, snapshot)));
    let records_at_risk = records_at_risk(lacking, snapshot);
    let moved: BTreeSet<PartitionId> = changes.iter().map(|change| change.id).collect();
    Ok(Plan {
        parent: None,
        also_failed: [].into(),
        origin,
        risk: Risk::Reversible,
        steps: steps.finish(),
        undo: restricted(undo, &moved),
        records_at_risk,
        left_in_isr: Vec::new(),
        choices: choices(&changes),
        next_leaders: Vec::new(),
    })
}

/// Chooses the partition that a recovered broker leads first. The partition must get new records,
/// but few: if the broker is still broken, its next failover deletes those written with acks=1.
/// Returns `None` if all partitions are idle.
fn canary_partition(
    broker: BrokerId,
    changes: &[PartitionMove<'_>],
    snapshot: &Snapshot,
) -> Option<PartitionId> {
    let mut written: Vec<(&PartitionMove<'_>, u64)> = changes
        .iter()
        .filter(|change| change.new_leader == broker && change.leader != Some(broker))
        .map(|change| (change, write_rate(&change.id, change.leader, snapshot)))
        .filter(|(_, rate)| *rate > 0)
        .collect();

    let proposed = snapshot
        .outage(broker)
        .and_then(|outage| outage.proposed_canary);
    if written
        .iter()
        .any(|(change, _)| Some(change.id) == proposed)
    {
        return proposed;
    }

    // Prefer partitions with a rate above 1. A rate of 1 can also mean that a partition gets a
    // record only now and then.
    if written.iter().any(|(_, rate)| *rate > 1) {
        written.retain(|(_, rate)| *rate > 1);
    }

    // Internal topics come last, because whole consumer groups wait for their partitions.
    let (kind, lowest) = written
        .iter()
        .map(|(change, rate)| (change.topic_kind, *rate))
        .min()?;
    let rate_max = lowest.saturating_mul(QUIET_FACTOR).max(QUIET_RECORDS_PER_S);
    written
        .iter()
        .find(|(change, rate)| change.topic_kind == kind && *rate <= rate_max)
        .map(|(change, _)| change.id)
}

/// Returns how many records a partition gets per second: at least 1, unless it is idle or its rate
/// is not known.
pub fn write_rate(id: &PartitionId, leader: Option<BrokerId>, snapshot: &Snapshot) -> u64 {
    leader
        .and_then(|leader| snapshot.records_in_per_sec.get(id, leader))
        .unwrap_or(0)
}

fn recovered_broker(origin: &Origin, snapshot: &Snapshot) -> Option<BrokerId> {
    match origin {
        Origin::Failback { broker, .. } => Some(*broker),
        Origin::Undo { incident, .. } => snapshot.broker_of(*incident),
        Origin::Finding { .. }
        | Origin::Isolation { .. }
        | Origin::UnwantedRemoval { .. }
        | Origin::Change { .. } => None,
    }
}

/// Returns by how many records the new leader lags behind the old one. Returns `None` if the old
/// leader's offsets have not been read.
fn lag_of_new_leader(change: &PartitionMove<'_>, snapshot: &Snapshot) -> Option<u64> {
    let missing = snapshot.missing_records_of(&change.id, change.leader?, change.new_leader)?;
    Some(missing.lag_records)
}

fn preconditions(origin: &Origin) -> Vec<Precondition> {
    let mut preconditions = vec![Precondition::MovesStillValid, Precondition::NotReassigning];
    if let Origin::Failback { broker, .. } = origin {
        preconditions.extend([Precondition::EnoughInSync, Precondition::Reachable(*broker)]);
    }
    preconditions
}

/// Returns the moves that are possible now, and the partitions that must wait.
fn partition_moves<'a>(
    origin: &Origin,
    undo: &'a [OriginalAssignment],
    snapshot: &'a Snapshot,
    policy: &Policy,
) -> (
    Vec<PartitionMove<'a>>,
    BTreeMap<RestoreObstacle, Vec<PartitionId>>,
) {
    let mut changes = Vec::new();
    let mut waiting: BTreeMap<RestoreObstacle, Vec<PartitionId>> = BTreeMap::new();
    for original in undo {
        let Some(leader) = original.replicas.first().copied() else {
            continue;
        };

        for id in original.partitions.iter() {
            // Skip partitions that were deleted, or whose replicas somebody else has replaced.
            let Some(partition) = snapshot.metadata.partitions.get(&id) else {
                continue;
            };

            if !has_same_brokers(&partition.replicas, &original.replicas)
                || is_restored(partition, original)
            {
                continue;
            }

            let obstacle = partition_obstacle(&id, partition, leader, origin, snapshot)
                .or_else(|| leader_obstacle(leader, partition, origin, snapshot, policy));
            if let Some(obstacle) = obstacle {
                waiting.entry(obstacle).or_default().push(id);
                continue;
            }

            let kind = kind_of_topic(snapshot.metadata.topics.get(&id.topic));
            changes.push(PartitionMove::new(
                id,
                kind,
                partition,
                Cow::Borrowed(&original.replicas),
                leader,
            ));
        }
    }

    changes.sort_by_key(|change| (change.topic_kind, change.id));
    changes.dedup_by_key(|change| change.id);
    (changes, waiting)
}

/// Leaves out moves to brokers in maintenance, so that they do not delay the other moves. If only
/// such moves exist, returns them all, so that the guard holds the plan and gives the reason.
fn without_maintenance<'a>(
    changes: Vec<PartitionMove<'a>>,
    snapshot: &Snapshot,
) -> Vec<PartitionMove<'a>> {
    let maintenance = &snapshot.constraints.maintenance;
    let (delayed, others): (Vec<_>, Vec<_>) = changes
        .into_iter()
        .partition(|change| maintenance.contains(&change.new_leader));
    if others.is_empty() { delayed } else { others }
}

/// Returns `true` if a failback could change nothing, because every partition has its original
/// order and leader or is deleted.
pub fn is_all_restored(originals: &[OriginalAssignment], snapshot: &Snapshot) -> bool {
    originals.iter().all(|original| {
        original
            .partitions
            .iter()
            .filter_map(|id| snapshot.metadata.partitions.get(&id))
            .all(|partition| is_restored(partition, original))
    })
}

fn is_restored(partition: &Partition, original: &OriginalAssignment) -> bool {
    partition.replicas == original.replicas
        && partition.leader == original.replicas.first().copied()
}

/// Returns why the replicas of a partition are not ready for `leader`, its original one.
///
/// A failback does not wait for all replicas: one in another region, or on a broker that is gone,
/// may never be in sync. It needs enough in-sync replicas to accept writes, and a follower whose
/// fetches can show that the leader works.
fn partition_obstacle(
    id: &PartitionId,
    partition: &Partition,
    leader: BrokerId,
    origin: &Origin,
    snapshot: &Snapshot,
) -> Option<RestoreObstacle> {
    if !partition.isr.contains(&leader) {
        return Some(RestoreObstacle::NotInSync(leader));
    }

    if let Origin::Failback { broker, .. } = origin {
        let out_of_sync: BTreeSet<BrokerId> = partition
            .replicas
            .iter()
            .copied()
            .filter(|replica| !partition.isr.contains(replica))
            .collect();
        if out_of_sync.contains(broker) {
            return Some(RestoreObstacle::NotInSync(*broker));
        }
        if !partition.has_enough_in_sync(snapshot.metadata.topics.get(&id.topic)) {
            return Some(RestoreObstacle::TooFewInSync(out_of_sync));
        }
    }

    if partition.reassigning || snapshot.reassigning.contains(id) {
        return Some(RestoreObstacle::Reassigning);
    }
    refused_replica(&partition.replicas, snapshot).map(RestoreObstacle::ReplicaRefused)
}

/// Returns why the original leader is not healthy enough to lead again. A person's undo waits only
/// if that leader is a suspected broker other than the recovered one.
///
/// The original leader can be another broker than the recovered one. It gets no canary partition,
/// so it must not be suspected, and must have been healthy for long enough. If it lags in the
/// metadata log, its disk may have stalled.
fn leader_obstacle(
    leader: BrokerId,
    partition: &Partition,
    origin: &Origin,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<RestoreObstacle> {
    let lacks_canary = snapshot.may_lead(leader).is_suspected()
        && partition.leader != Some(leader)
        && recovered_broker(origin, snapshot) != Some(leader);

    match origin {
        Origin::Failback { .. } | Origin::Undo { .. } if lacks_canary => {
            Some(RestoreObstacle::Suspected(leader))
        }
        Origin::Failback { .. } if votes::is_lagging(leader, snapshot, policy) => {
            Some(RestoreObstacle::MetadataLagging(leader))
        }
        Origin::Failback { broker, .. }
            if leader != *broker && !is_stable(leader, snapshot, policy) =>
        {
            Some(RestoreObstacle::NotStable(leader))
        }
        _ => None,
    }
}

/// Returns `true` if a majority has seen the broker as healthy for `act.failback_after`, and it
/// neither keeps pausing nor is slow.
pub fn is_stable(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    healthy_for(broker, snapshot)
        .is_some_and(|healthy_for| healthy_for >= policy.act.failback_after)
        && !votes::keeps_pausing(votes::long_pauses(broker, snapshot, policy))
        && !votes::is_slower_than_most(broker, snapshot, policy)
}

fn restricted(
    undo: &[OriginalAssignment],
    moved: &BTreeSet<PartitionId>,
) -> Vec<OriginalAssignment> {
    undo.iter()
        .map(|original| OriginalAssignment {
            partitions: original
                .partitions
                .iter()
                .filter(|id| moved.contains(id))
                .collect(),
            ..original.clone()
        })
        .filter(|original| !original.partitions.is_empty())
        .collect()
}

/// Returns the leader choices of a failback or an undo. They have no scores, because the original
/// replica order decides who leads.
fn choices(changes: &[PartitionMove<'_>]) -> Vec<LeaderChoice> {
    let leaders: BTreeSet<BrokerId> = changes.iter().map(|change| change.new_leader).collect();
    leaders
        .into_iter()
        .map(|leader| LeaderChoice {
            partitions: changes
                .iter()
                .filter(|change| change.new_leader == leader)
                .map(|change| change.id)
                .collect(),
            chosen: Some(leader),
            kafka_choice: None,
            ..LeaderChoice::default()
        })
        .collect()
}
