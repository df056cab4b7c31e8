//! Judges a change after its last step. The change is done only if newer metadata shows that its
//! goal is reached.
//!
//! Successful steps do not prove that the goal is reached. They skip partitions that have changed
//! meanwhile, and Kafka knows nothing of the goal: it puts new topics on a broker that is being
//! demoted or drained.

use std::collections::{BTreeMap, BTreeSet};

use super::demotions::moved_back;
use crate::failover::decision::DecisionContext;
use crate::state::State;
use tanist_change_planner::{missed_partitions, moved_partitions};
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning, ReplicaChange};
use tanist_model::change::refusal::{ChangeRefusal, Remainder};
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet, has_same_brokers};

/// Returns the status of a change that has no step left, or `None` if it is not known yet. The
/// metadata must [show its last step](shows_last_step).
pub(super) fn final_status(
    change: &Change,
    round: &DecisionContext<'_, '_>,
) -> Option<ChangeStatus> {
    let snapshot = round.snapshot;
    let plan = &change.plan;
    let left = partitions_left(change, round);

    // Wait if a partition that misses the goal is still being reassigned, because only the end
    // shows which replicas stay. Late metadata can also show a reassignment that has already ended.
    if plan.replica_changes().next().is_some()
        && left.iter().any(|id| snapshot.is_being_reassigned(id))
    {
        return None;
    }

    if !left.is_empty() {
        let why = ChangeRefusal::Unfinished(remainder(&plan.request, &left, &snapshot.metadata));
        return Some(ChangeStatus::OutOfDate { why });
    }

    // A drain is not done while the broker has partitions that are hidden from Tanist, because
    // people switch the broker off when the drain is done. A new plan could not move those replicas
    // either.
    let readings = round.step.observations.tracker.readings();
    if let ChangeRequest::Drain { broker } = plan.request
        && let Some(hidden) = readings.hidden_partitions_on(broker)
    {
        let why = ChangeRefusal::HiddenPartitions(hidden);
        return Some(ChangeStatus::OutOfDate { why });
    }

    Some(ChangeStatus::Done)
}

/// Returns whether the metadata is new enough to continue or judge a change: it was requested after the last
/// plan ended, and shows the leader epochs from the change's elections. Both checks are needed,
/// because a broker that applies metadata late responds to a new request with the old leaders.
pub(super) fn shows_last_step(change: &Change, round: &DecisionContext<'_, '_>) -> bool {
    let snapshot = round.snapshot;
    if let Some(ended_at) = round.plan_ended_at
        && snapshot.metadata_age > round.step.now.at.since(ended_at)
    {
        return false;
    }

    change.replaced_epochs.iter().all(|(epoch, partitions)| {
        partitions
            .iter()
            .filter_map(|id| snapshot.metadata.partitions.get(&id))
            .all(|partition| partition.leader_epoch > *epoch)
    })
}

/// Returns the partitions for which the goal of a plan does not hold.
fn partitions_left(change: &Change, round: &DecisionContext<'_, '_>) -> Vec<PartitionId> {
    let plan = &change.plan;
    let state = round.step.state;
    let metadata = &round.snapshot.metadata;
    let mut left = Vec::new();
    match &plan.request {
        ChangeRequest::Demote { .. } => left = moved_back(change, round),
        // A promotion is done only when no partition is left, because Tanist then forgets the old
        // replica orders. Otherwise the brokers stay demoted until the next promotion.
        ChangeRequest::Promote { brokers } => left = state.partitions_to_promote(brokers, metadata),
        ChangeRequest::Drain { broker } => {
            for (id, partition) in &metadata.partitions {
                if partition.replicas.contains(broker) {
                    left.push(*id);
                }
            }
        }
        request => {
            let is_balance = matches!(request, ChangeRequest::Balance { .. });
            let not_moved = plan
                .replica_changes()
                .filter(|moved| lacks_replicas(moved, metadata));
            let not_elected = moved_partitions(plan)
                .filter(|moved| is_balance && lacks_leader(moved, state, metadata));

            left.extend(not_moved.chain(not_elected).map(|moved| moved.partition));
            left.extend(missed_partitions(plan, metadata));
        }
    }
    left
}

/// Returns the partitions that the demoted brokers still lead, except those for which the plan has
/// announced that they keep their leader.
fn led_but_not_kept(
    brokers: &BTreeSet<BrokerId>,
    plan: &ChangePlan,
    metadata: &ClusterMetadata,
) -> Vec<PartitionId> {
    let mut led = Vec::new();
    for (id, partition, topic) in metadata.partitions_with_topics() {
        if partition
            .leader
            .is_some_and(|leader| brokers.contains(&leader))
            && !topic.is_some_and(|topic| keeps(plan, &topic.name, id.number))
        {
            led.push(*id);
        }
    }
    led
}

/// Returns whether the plan of a demotion says that its brokers continue to lead this partition.
fn keeps(plan: &ChangePlan, topic: &str, number: i32) -> bool {
    plan.warnings.iter().any(|warning| match warning {
        ChangeWarning::KeepsLeading { partitions } => partitions
            .get(topic)
            .is_some_and(|numbers| numbers.contains(&number)),
        _ => false,
    })
}

/// Returns whether the partition is not on the planned brokers. `false` if it has been deleted.
fn lacks_replicas(moved: &ReplicaChange, metadata: &ClusterMetadata) -> bool {
    let partition = metadata.partitions.get(&moved.partition);
    partition.is_some_and(|partition| !has_same_brokers(&partition.replicas, &moved.to))
}

/// Returns whether a partition has missed its planned leader: that broker does not lead it, and
/// will not get it from Kafka's automatic rebalance or from a failback.
fn lacks_leader(moved: &ReplicaChange, state: &State, metadata: &ClusterMetadata) -> bool {
    let Some(partition) = metadata.partitions.get(&moved.partition) else {
        return false;
    };

    let planned = moved.to.first();
    let before_failover = state.original_orders.get(&moved.partition);
    partition.leader.as_ref() != planned
        && partition.replicas.first() != planned
        && before_failover.is_none_or(|original| original.replicas.first() != planned)
}

fn remainder(
    request: &ChangeRequest,
    left: &[PartitionId],
    metadata: &ClusterMetadata,
) -> Remainder {
    let partitions = metadata.named(left.iter().copied());
    match request {
        ChangeRequest::Demote { .. } => Remainder::Leaders {
            brokers: left
                .iter()
                .filter_map(|id| metadata.partitions.get(id)?.leader)
                .collect(),
            partitions,
        },
        ChangeRequest::Drain { broker } => Remainder::Replicas {
            broker: *broker,
            partitions,
        },
        _ => Remainder::Moves { partitions },
    }
}

/// Returns the partitions that have another leader than the plan intended, grouped by their present
/// leader.
pub(super) fn other_leaders(
    change: &Change,
    state: &State,
    metadata: &ClusterMetadata,
) -> BTreeMap<BrokerId, PartitionSet> {
    let plan = &change.plan;
    let moves = plan
        .steps
        .iter()
        .filter(|step| matches!(step, ChangeStep::MoveLeaders { .. }))
        .flat_map(ChangeStep::moved_partitions);

    let mut others: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    for moved in moves {
        if let Some(partition) = metadata.partitions.get(&moved.partition)
            && let Some(leader) = partition.leader
            && moved.to.first() != Some(&leader)
        {
            others.entry(leader).or_default().push(moved.partition);
        }
    }

    // A demotion can have to leave partitions with its brokers that its plan does not know.
    for id in led_but_not_kept(&state.brokers_to_relieve(change), plan, metadata) {
        if let Some(leader) = metadata.partitions.get(&id).and_then(|own| own.leader) {
            others.entry(leader).or_default().push(id);
        }
    }

    others
        .into_iter()
        .map(|(leader, partitions)| (leader, partitions.into_iter().collect()))
        .collect()
}
