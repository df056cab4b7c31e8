//! Stops the reassignments of a change, because a person has paused or ended it, or because a broker
//! has failed. Also removes what the change leaves behind.

use std::collections::BTreeSet;
use std::time::Duration;

use super::next_part::NextPart;
use crate::context::StepContext;
use crate::failover::decision::DecisionContext;
use crate::state::State;
use tanist_failover::detect::Contact;
use tanist_failover::plan::kafka_accepts;
use tanist_model::answer::change::WAIT_AFTER_FAILURE;
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::plan::{ChangeStage, ChangeStep, ReplicaChange};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet, has_same_brokers};

/// Returns the next step in stopping a change. First its reassignments are cancelled. If the change
/// is no longer running, further steps restore the replica orders and remove the throttle.
pub(super) fn next_part_of_stop(
    change: &Change,
    round: &DecisionContext<'_, '_>,
    stop: StopReassignments,
) -> NextPart {
    let snapshot = round.snapshot;
    let metadata = &snapshot.metadata;
    let just_failed = just_failed(round.step);
    let stops_all =
        stop != StopReassignments::OfFailedBrokers || change.status != ChangeStatus::Running;
    let must_stop = |moved: &ReplicaChange| stops_all || depends_on(&just_failed, moved, metadata);
    if let Some(cancel) = cancel(change, must_stop, round) {
        return cancel;
    }

    // Keep the throttle while a reassignment still runs. One may not have been cancelled, because
    // other replicas of its partition are missing.
    let is_reassigning = change
        .plan
        .replica_changes()
        .any(|moved| snapshot.is_being_reassigned(&moved.partition));
    if change.status == ChangeStatus::Running || is_reassigning {
        return NextPart::Wait;
    }

    // Give up on the replica lists once an attempt has failed. Kafka may refuse them, and removing
    // the throttle matters more.
    if change.failed_attempts == 0 {
        let mut partitions = without_additions(change, round);
        if dead_brokers(round.step).is_empty() {
            partitions.extend(reordered(change, round.step.state, metadata));
        }
        if !partitions.is_empty() {
            let step = ChangeStep::Reassign { partitions };
            return NextPart::Send(ChangeStage::StopReassigning, step);
        }
    }

    if change.needs_cleanup
        && let Some(step) = cleanup(change, round)
    {
        return NextPart::Send(ChangeStage::Cleanup, step);
    }

    NextPart::Wait
}

/// Returns the step that cancels the reassignments for which `must_stop` returns `true`, as far as
/// that is safe. `None` if there are none.
pub(super) fn cancel(
    change: &Change,
    must_stop: impl Fn(&ReplicaChange) -> bool,
    round: &DecisionContext<'_, '_>,
) -> Option<NextPart> {
    let snapshot = round.snapshot;
    let dead = dead_brokers(round.step);
    let partitions: PartitionSet = change
        .plan
        .replica_changes()
        .filter(|moved| snapshot.is_being_reassigned(&moved.partition))
        // A reassignment that only removes replicas has ended if Kafka no longer lists it, whatever
        // late metadata shows.
        .filter(|moved| moved.adds_replicas() || snapshot.reassigning.contains(&moved.partition))
        .filter(|moved| must_stop(moved) && keeps_enough_replicas(moved, round, &dead))
        .map(|moved| moved.partition)
        .collect();

    (!partitions.is_empty()).then(|| {
        let step = ChangeStep::CancelReassignments { partitions };
        NextPart::Send(ChangeStage::StopReassigning, step)
    })
}

/// Returns whether a reassignment would remove a healthy replica, although fewer of the others are
/// in sync than `min.insync.replicas`, or than the new replication factor if that is lower. Added
/// replicas count as in sync, because Kafka removes nothing before they are.
pub(super) fn leaves_too_few(change: &ReplicaChange, round: &DecisionContext<'_, '_>) -> bool {
    let metadata = &round.snapshot.metadata;
    let Some(partition) = metadata.partitions.get(&change.partition) else {
        return false;
    };

    let is_healthy = |broker: BrokerId| {
        partition.isr.contains(&broker) && round.health.of(broker).contact != Contact::Unreachable
    };
    let others = change.to.iter();
    let others = others.filter(|own| is_healthy(**own) || !change.from.contains(own));
    let min_isr = partition.min_isr(metadata.topics.get(&change.partition.topic));
    let needed = min_isr.unwrap_or(usize::MAX).min(change.to.len());

    change.removed().any(is_healthy) && others.count() < needed
}

/// Returns the changes that give partitions their replication factor back, if the change has added
/// their new replicas and not yet removed the old ones. The additions are taken back, unless one of
/// them leads by now.
fn without_additions(change: &Change, round: &DecisionContext<'_, '_>) -> Vec<ReplicaChange> {
    let snapshot = round.snapshot;
    let widened = change.plan.replica_changes();
    widened
        .filter(|moved| change.added_first.contains(&moved.partition))
        .filter_map(|moved| {
            let partition = snapshot.metadata.partitions.get(&moved.partition)?;
            let leader = partition.leader?;
            let mut to = [&moved.from, &moved.to]
                .into_iter()
                .find(|replicas| replicas.contains(&leader))?
                .clone();
            to.sort_by_key(|replica| *replica != leader);

            moved
                .is_halfway(&partition.replicas)
                .then(|| ReplicaChange {
                    partition: moved.partition,
                    from: partition.replicas.clone(),
                    to,
                })
        })
        .filter(|back| kafka_accepts(&back.to, snapshot) && !leaves_too_few(back, round))
        .collect()
}

/// Returns the step that removes what is left of a change's throttle, without the settings of
/// brokers that have failed.
pub(super) fn cleanup(change: &Change, round: &DecisionContext<'_, '_>) -> Option<ChangeStep> {
    let snapshot = round.snapshot;
    let mut step = change.cleanup()?;
    if let ChangeStep::ChangeSettings { settings } = &mut step {
        settings.retain(|setting| match setting.owner.broker() {
            Some(broker) => {
                let works = snapshot.metadata.is_active(broker)
                    && round.health.of(broker).contact != Contact::Unreachable;
                works && (change.needs_cleanup || change.rates_left_on.contains(&broker))
            }
            None => change.needs_cleanup,
        });
    }

    Some(step)
}

pub(super) fn failed_brokers(state: &State) -> impl Iterator<Item = BrokerId> {
    state
        .outages()
        .filter(|(_, outage)| outage.cause.is_failure())
        .map(|(broker, _)| broker)
}

/// Which running reassignments must stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopReassignments {
    None,
    /// Those of partitions that depend on a broker which has just failed.
    OfFailedBrokers,
    All,
}

/// Returns whether a reassignment can be cancelled safely. Kafka then deletes the new replicas, and
/// while old replicas are down, a new one may be the last spare replica that has all records.
///
/// Brokers that fail together get their incidents one after the other, and stay in the ISR for
/// seconds. So a new replica that is in sync is deleted only while all old ones respond. Late
/// metadata can hide that a new replica is in sync, so one old replica must respond in any case.
fn keeps_enough_replicas(
    change: &ReplicaChange,
    round: &DecisionContext<'_, '_>,
    dead: &BTreeSet<BrokerId>,
) -> bool {
    let snapshot = round.snapshot;
    let Some(partition) = snapshot.metadata.partitions.get(&change.partition) else {
        return false;
    };

    let works = |broker: &BrokerId| {
        partition.isr.contains(broker)
            && !dead.contains(broker)
            && round.health.of(*broker).responds()
    };

    // A new replica in the ISR counts as complete even if its broker has an incident, because an
    // incident stays open for minutes after the broker is back.
    let deletes_complete_replica = partition
        .isr
        .iter()
        .any(|broker| !change.from.contains(broker));
    if !deletes_complete_replica {
        return change.from.iter().any(works);
    }

    change
        .from
        .iter()
        .all(|broker| works(broker) && has_outlived(*broker, dead, round))
}

/// Returns whether a broker has responded since the last of the `dead` brokers failed. Its health
/// alone does not tell: if it has failed at the same moment, its responses are not even late yet.
fn has_outlived(
    broker: BrokerId,
    dead: &BTreeSet<BrokerId>,
    round: &DecisionContext<'_, '_>,
) -> bool {
    let responded_ago = round.health.of(broker).responded_ago;
    dead.iter()
        .all(|failed| responded_ago.is_some_and(|ago| ago < failed_ago(round.step, *failed)))
}

/// Returns the changes that restore the replica orders after a cancelled reassignment. Kafka puts
/// the replicas into the order of the new list, and keeps that order when the reassignment stops.
/// Minutes later, it would elect other leaders.
fn reordered(change: &Change, state: &State, metadata: &ClusterMetadata) -> Vec<ReplicaChange> {
    let mut restored = Vec::new();
    for moved in change.plan.replica_changes() {
        let Some(partition) = metadata.partitions.get(&moved.partition) else {
            continue;
        };

        let current = &partition.replicas;
        let is_reordered = *current != moved.from && has_same_brokers(current, &moved.from);
        // Skip partitions that have had a failover, because the failback restores their order.
        let awaits_failback = state.original_orders.contains_key(&moved.partition);
        // If the leadership has moved, it stays where it is.
        let leader = partition.leader.as_ref();
        let has_new_leader = leader == current.first() && leader != moved.from.first();
        if is_reordered && !awaits_failback && !has_new_leader {
            restored.push(ReplicaChange {
                from: current.clone(),
                to: moved.from.clone(),
                partition: moved.partition,
            });
        }
    }

    restored
}

/// Returns whether a reassignment involves a failed broker. Either that broker is in the
/// partition's ISR, so that the reassignment blocks its failover, or it is to get a new replica.
fn depends_on(
    failed: &BTreeSet<BrokerId>,
    moved: &ReplicaChange,
    metadata: &ClusterMetadata,
) -> bool {
    let partition = metadata.partitions.get(&moved.partition);
    partition.is_some_and(|partition| !partition.isr.is_disjoint(failed))
        || moved.added().any(|broker| failed.contains(&broker))
}

pub(super) fn failed_ago(context: &StepContext<'_>, broker: BrokerId) -> Duration {
    context.log_time.since(context.state.failed_at(broker))
}

/// Returns the brokers whose failover may not be over.
pub(super) fn just_failed(context: &StepContext<'_>) -> BTreeSet<BrokerId> {
    context
        .state
        .outages()
        .filter(|(_, outage)| outage.cause.needs_failover())
        .map(|(broker, _)| broker)
        .filter(|broker| failed_ago(context, *broker) < WAIT_AFTER_FAILURE)
        .collect()
}

fn dead_brokers(context: &StepContext<'_>) -> BTreeSet<BrokerId> {
    failed_brokers(context.state)
        .chain(just_failed(context))
        .collect()
}
