//! Judges a change after its last step. It is done only if newer metadata shows its goal.
//!
//! The steps do not show that. They skip partitions that have changed meanwhile, and Kafka knows
//! nothing of the goal: it puts new topics on a broker that is being demoted or drained.

use std::collections::{BTreeMap, BTreeSet};

use crate::failover::decision::DecisionContext;
use crate::state::State;
use tanist_change_planner::{missed_partitions, moved_partitions};
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning, ReplicaChange};
use tanist_model::change::refusal::{ChangeRefusal, Remainder};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{
    ClusterMetadata, NamedPartitions, PartitionSet, has_same_brokers,
};

/// Returns the status of a change that has no step left, or `None` if it is not known yet.
pub(super) fn final_status(
    change: &Change,
    round: &DecisionContext<'_, '_>,
) -> Option<ChangeStatus> {
    if !shows_last_step(change, round) {
        return None;
    }

    let snapshot = round.snapshot;
    let plan = &change.plan;
    let left = partitions_left(plan, round.step.state, &snapshot.metadata);

    // Only the end of a reassignment shows which replicas stay. Late metadata can also show a
    // reassignment that has ended.
    if plan.replica_changes().next().is_some()
        && left.iter().any(|id| is_being_reassigned(id, snapshot))
    {
        return None;
    }

    if !left.is_empty() {
        let why = ChangeRefusal::Unfinished(remainder(&plan.request, &left, &snapshot.metadata));
        return Some(ChangeStatus::OutOfDate { why });
    }

    // People switch a broker off when its drain is done. No new plan could move these replicas.
    let readings = round.step.observations.tracker.readings();
    if let ChangeRequest::Drain { broker } = plan.request
        && let Some(hidden) = readings.hidden_partitions_on(broker)
    {
        let why = ChangeRefusal::HiddenPartitions(hidden);
        return Some(ChangeStatus::OutOfDate { why });
    }

    Some(ChangeStatus::Done)
}

/// Returns whether the metadata was requested after the last plan, and has the elections of the
/// change. A broker that applies metadata late responds to a new request with the old leaders.
fn shows_last_step(change: &Change, round: &DecisionContext<'_, '_>) -> bool {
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
fn partitions_left(
    plan: &ChangePlan,
    state: &State,
    metadata: &ClusterMetadata,
) -> Vec<PartitionId> {
    let mut left = Vec::new();
    match &plan.request {
        ChangeRequest::Demote { brokers, .. } => left = led_but_not_kept(brokers, plan, metadata),
        // Tanist forgets the old replica orders when a promotion is done. If partitions are left,
        // the brokers therefore stay demoted until the next promotion.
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

/// Returns the partitions that these brokers lead, although the plan does not name them as kept.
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
pub(crate) fn keeps(plan: &ChangePlan, topic: &str, number: i32) -> bool {
    plan.warnings.iter().any(|warning| match warning {
        ChangeWarning::KeepsLeading { partitions } => partitions
            .get(topic)
            .is_some_and(|numbers| numbers.contains(&number)),
        _ => false,
    })
}

/// A deleted partition lacks nothing.
fn lacks_replicas(moved: &ReplicaChange, metadata: &ClusterMetadata) -> bool {
    let partition = metadata.partitions.get(&moved.partition);
    partition.is_some_and(|partition| !has_same_brokers(&partition.replicas, &moved.to))
}

/// Returns whether the planned leader neither leads, nor gets the partition from Kafka's rebalance
/// or from a failback.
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
    let mut partitions = NamedPartitions::new();
    for id in left {
        let topic = metadata.topics.get(&id.topic);
        let name = topic.map_or_else(|| id.topic.to_string(), |topic| topic.name.clone());
        partitions.entry(name).or_default().insert(id.number);
    }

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

/// Returns the brokers that lead partitions which the plan moves to another leader.
pub(super) fn other_leaders(
    plan: &ChangePlan,
    metadata: &ClusterMetadata,
) -> BTreeMap<BrokerId, PartitionSet> {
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

    others
        .into_iter()
        .map(|(leader, partitions)| (leader, partitions.into_iter().collect()))
        .collect()
}

pub(super) fn is_being_reassigned(id: &PartitionId, snapshot: &Snapshot) -> bool {
    snapshot.reassigning.contains(id)
        || snapshot
            .metadata
            .partitions
            .get(id)
            .is_some_and(|partition| partition.reassigning)
}
