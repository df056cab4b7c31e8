//! The guard's checks of partition moves.

use std::collections::{BTreeMap, BTreeSet};

use super::context::GuardContext;
use super::{Objections, check_maintenance, check_named_brokers, object_to};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{
    Action, CandidateResult, Move, Origin, Plan, Precondition, Step,
};
use tanist_model::failover::replication::StuckRemedy;
use tanist_model::failover::ruling::Objection;
use tanist_model::kafka::metadata::Partition;

pub(super) fn check_moves(plan: &Plan, context: &GuardContext<'_>, objections: &mut Objections) {
    let failed: BTreeSet<BrokerId> = plan.failed_brokers().map(|(broker, _)| broker).collect();
    let mut earlier = BTreeMap::new();

    for (index, step) in plan.steps.iter().enumerate() {
        check_size(index, step, plan, context, objections);
        check_any_partition_exists(step, context, objections);
        for moved in step.action.moves() {
            check_move(moved, &step.action, &earlier, context, objections);
        }

        if let Action::RemoveFromIsr { broker, moves } = &step.action {
            check_second_failure(*broker, moves, &failed, objections);
            for moved in moves {
                earlier.extend(moved.partitions.iter().map(|id| (id, moved)));
            }
        }
    }

    check_suspected_leaders(plan, context, objections);
    check_only_stuck_partitions_move(plan, context, objections);
}

/// Objects to taking `broker` out of an ISR if a second replica of the partition has failed too.
/// The second replica can leave the ISR at any moment. If it does so before the request arrives,
/// Kafka removes a replica from the partition.
fn check_second_failure(
    broker: BrokerId,
    moves: &[Move],
    failed: &BTreeSet<BrokerId>,
    objections: &mut Objections,
) {
    let mut at_risk = Vec::new();
    for moved in moves {
        let mut replicas = moved.old_replicas.iter();
        if replicas.any(|replica| *replica != broker && failed.contains(replica)) {
            at_risk.extend(moved.partitions.iter());
        }
    }
    object_to(at_risk, Objection::MayLoseReplicas, objections);
}

/// A suspected broker gets leadership only through its own canary partition, or from a failed
/// broker if no other replica can take it.
fn check_suspected_leaders(plan: &Plan, context: &GuardContext<'_>, objections: &mut Objections) {
    for elected in elected_suspects(plan, context) {
        if !may_elect_suspected(elected, plan, context) {
            objections.insert(Objection::Suspected(elected));
        }
    }
}

pub(super) fn elected_suspects(
    plan: &Plan,
    context: &GuardContext<'_>,
) -> impl Iterator<Item = BrokerId> {
    plan.moves()
        .filter(|moved| moved.leader != Some(moved.new_leader))
        .map(|moved| moved.new_leader)
        .filter(|elected| context.is_suspected(*elected))
}

fn may_elect_suspected(elected: BrokerId, plan: &Plan, context: &GuardContext<'_>) -> bool {
    match &plan.origin {
        Origin::Finding { .. } => plan
            .choices
            .iter()
            .filter(|choice| choice.chosen == Some(elected))
            .flat_map(|choice| &choice.candidates)
            .all(|candidate| {
                matches!(candidate.result, CandidateResult::Ineligible(_))
                    || context.is_suspected(candidate.broker)
            }),
        Origin::Failback { incident, .. } | Origin::Undo { incident, .. } => {
            let begins_with_canary = plan
                .moves()
                .next()
                .is_some_and(|first| first.new_leader == elected && first.leader != Some(elected));
            begins_with_canary && context.snapshot.broker_of(*incident) == Some(elected)
        }
        Origin::UnwantedRemoval { .. } | Origin::Isolation { .. } | Origin::Change { .. } => false,
    }
}

/// Checks a plan for `WritesStuck`, where the cause of the stuck writes is unknown. It may elect a
/// new leader for a partition only if that election can unblock the partition's writes.
fn check_only_stuck_partitions_move(
    plan: &Plan,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    if !plan
        .failed_brokers()
        .any(|(_, kind)| kind == FindingKind::WritesStuck)
    {
        return;
    }

    for moved in plan.moves() {
        let remedy = StuckRemedy::Elect(moved.new_leader);
        if !moved
            .partitions
            .iter()
            .all(|id| context.snapshot.is_remedy(remedy, &id))
        {
            objections.insert(Objection::ClusterStateChanged);
        }
    }
}

/// Objects to a step if none of its partitions exists any more. A topic can be deleted while a plan
/// waits for a person. Deleted partitions are skipped when a step is sent, but a step with no
/// partition left would stop the plan.
fn check_any_partition_exists(
    step: &Step,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    let moves = step.action.moves();
    let mut partitions = moves.iter().flat_map(|moved| moved.partitions.iter());
    let existing = &context.snapshot.metadata.partitions;
    if !moves.is_empty() && !partitions.any(|id| existing.contains_key(&id)) {
        objections.insert(Objection::ClusterStateChanged);
    }
}

fn check_size(
    index: usize,
    step: &Step,
    plan: &Plan,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    let limits = &context.policy.limits;
    let limit = if matches!(plan.origin, Origin::Finding { .. }) {
        limits.partitions_per_request
    } else if index == 0
        && context
            .snapshot
            .constraints
            .begins_with_one_partition(&plan.origin)
    {
        1
    } else {
        limits.partitions_per_batch
    };

    let moves: usize = step
        .action
        .moves()
        .iter()
        .map(|moved| moved.partitions.len())
        .sum();
    let moves = u32::try_from(moves).unwrap_or(u32::MAX);
    if moves > limit {
        objections.insert(Objection::TooManyMoves { moves, limit });
    }
}

/// Checks one move against the present state of its partitions. `earlier` contains the moves of the
/// plan's earlier removals from the ISR, which will have changed that state.
fn check_move(
    moved: &Move,
    action: &Action,
    earlier: &BTreeMap<PartitionId, &Move>,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    let target = moved.new_leader;
    let is_reordered = is_permutation(&moved.old_replicas, &moved.new_replicas);
    // The request elects the first replica, whatever the plan says.
    let elects_new_leader = !matches!(action, Action::ReorderAndElect { .. })
        || moved.new_replicas.first() == Some(&target);
    // A partition that is only reordered gets no election, so its leader may be the failed broker.
    let only_reorders = matches!(action, Action::ReorderAndElect { .. })
        && moved.leader == Some(target)
        && context.keeps_leadership(target);
    let target_is_unhealthy =
        !only_reorders && (context.is_unreachable_target(target) || context.is_lagging(target));

    let mut reassigning = Vec::new();
    let mut unsafe_removals = Vec::new();
    let mut halting = Vec::new();

    for id in moved.partitions.iter() {
        let Some(partition) = context.snapshot.metadata.partitions.get(&id) else {
            continue;
        };
        if !is_reordered || !elects_new_leader {
            objections.insert(Objection::NotAPermutation { partition: id });
        }

        let (replicas, leader) = match earlier.get(&id) {
            Some(before) => (&before.new_replicas, Some(before.new_leader)),
            None => (&partition.replicas, partition.leader),
        };
        if *replicas != moved.old_replicas
            || partition.leader_epoch != moved.leader_epoch
            || leader != moved.leader
        {
            objections.insert(Objection::ClusterStateChanged);
        }

        if target_is_unhealthy || !may_lead(target, partition) {
            objections.insert(Objection::TargetNotInSync {
                partition: id,
                target,
            });
        }

        if is_reassigning(&id, partition, context) {
            reassigning.push(id);
        }

        if let Action::RemoveFromIsr { broker, .. } = action
            && !may_fail_over_fast(*broker, &id, partition, context)
        {
            unsafe_removals.push(id);
        }

        if let Action::RemoveFromIsr { .. } = action
            && !(moved.changes_every_place() && context.snapshot.knows_directories(&id, partition))
        {
            halting.push(id);
        }
    }

    if moved.leader != Some(target) {
        check_maintenance(target, context, objections);
    }

    object_to(reassigning, Objection::ReassignmentInProgress, objections);
    object_to(halting, Objection::MayHaltControllers, objections);
    object_to(unsafe_removals, Objection::MayLoseReplicas, objections);
    if let Action::RemoveFromIsr { .. } | Action::ReorderAndElect { .. } = action {
        check_named_brokers(&moved.new_replicas, context, objections);
    }
}

/// Returns `true` if the settings allow a fast failover, and the partition can at worst lose its
/// replica on `failed`. Returns `false` if `failed` may only be pausing and is one of just two
/// in-sync replicas.
fn may_fail_over_fast(
    failed: BrokerId,
    id: &PartitionId,
    partition: &Partition,
    context: &GuardContext<'_>,
) -> bool {
    let snapshot = context.snapshot;
    let is_allowed = match context.policy.act.fast_failover {
        FastFailover::Never => false,
        FastFailover::Tested => snapshot.untested_releases.is_empty(),
        FastFailover::Always => true,
    };

    let mut others = snapshot
        .constraints
        .brokers
        .iter()
        .filter(|(broker, _)| **broker != failed);
    let has_no_response = snapshot.has_failover_without_response(failed)
        || others.any(|(_, status)| {
            status
                .open_requests
                .iter()
                .any(|request| request.partitions.contains(id))
        });

    let min_isr = snapshot
        .metadata
        .topics
        .get(&id.topic)
        .and_then(|topic| topic.min_isr);
    let has_enough_left =
        min_isr.is_some_and(|min_isr| partition.replicas.len() > usize::from(min_isr));

    let gives_up_other_replica = partition.isr.len() == 2
        && context.unreachable_votes(failed) >= context.votes_needed()
        && !context.mostly_refused(failed);

    is_allowed
        && !has_no_response
        && !gives_up_other_replica
        && has_enough_left
        && partition.isr.len() == partition.replicas.len()
}

/// Checks the moves of a step just before it is sent.
///
/// Objects only if no partition can be moved any more. The actuator leaves out single partitions
/// and reports them.
pub(super) fn recheck_moves(step: &Step, context: &GuardContext<'_>, objections: &mut Objections) {
    let moves = step.action.moves();
    if moves.is_empty() {
        return;
    }

    let mut movable = 0_usize;
    let mut reassigning = Vec::new();
    let mut out_of_sync = None;
    for moved in moves {
        for id in moved.partitions.iter() {
            let Some(partition) = context.snapshot.metadata.partitions.get(&id) else {
                continue;
            };

            // A partition that is already in the new order is fine, because applying a step twice
            // changes nothing.
            if partition.replicas != moved.old_replicas && partition.replicas != moved.new_replicas
            {
                continue;
            }

            let target = moved.new_leader;
            if matches!(step.action, Action::RemoveFromIsr { .. }) {
                check_lists_are_accepted(&id, partition, context, objections);
            }

            let topic = context.snapshot.metadata.topics.get(&id.topic);
            let lacks_replicas = step.preconditions.contains(&Precondition::EnoughInSync)
                && !partition.has_enough_in_sync(topic);
            if is_reassigning(&id, partition, context) {
                reassigning.push(id);
            } else if lacks_replicas || !may_lead(target, partition) {
                out_of_sync = out_of_sync.or(Some((id, target)));
            } else {
                movable += 1;
            }
        }
    }

    if movable > 0 {
        return;
    }

    if let Some((partition, target)) = out_of_sync {
        objections.insert(Objection::TargetNotInSync { partition, target });
    } else if reassigning.is_empty() {
        objections.insert(Objection::ClusterStateChanged);
    }

    object_to(reassigning, Objection::ReassignmentInProgress, objections);
}

/// Checks that Kafka accepts both replica lists of a removal from the ISR: the one without the
/// failed broker, and the one that adds it again. If Kafka refused the second list, the broker
/// would no longer be a replica.
fn check_lists_are_accepted(
    id: &PartitionId,
    partition: &Partition,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    if !context.snapshot.knows_directories(id, partition) {
        objections.insert(Objection::MayHaltControllers([*id].into_iter().collect()));
    }
    check_named_brokers(&partition.replicas, context, objections);
}

fn is_reassigning(id: &PartitionId, partition: &Partition, context: &GuardContext<'_>) -> bool {
    partition.reassigning || context.snapshot.reassigning.contains(id)
}

/// A replica can lead without data loss if it is in the ISR or, if the ISR is empty, in the ELR.
fn may_lead(broker: BrokerId, partition: &Partition) -> bool {
    if partition.isr.is_empty() {
        partition.elr.contains(&broker)
    } else {
        partition.isr.contains(&broker)
    }
}

fn is_permutation(old: &[BrokerId], new: &[BrokerId]) -> bool {
    !old.is_empty()
        && old.len() == new.len()
        && old
            .iter()
            .all(|broker| occurs_once(*broker, old) && occurs_once(*broker, new))
}

fn occurs_once(broker: BrokerId, list: &[BrokerId]) -> bool {
    list.iter().filter(|other| **other == broker).count() == 1
}
