//! The cluster as it will be when the running changes have ended. New changes are planned for that
//! cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cluster::Cluster;
use super::reassignment::Costs;
use super::undo::drained_brokers;
use super::{PlannedWork, Planner, plan_change};
use tanist_failover::policy::Policy;
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId};
use tanist_model::change::plan::{ChangePlan, ChangeStep};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::{ClusterMetadata, has_same_brokers};
use tanist_observe::readings::Readings;

/// Returns the new replicas of all partitions that these plans still move. The plans run one after
/// the other.
pub fn expected_replicas<'a>(
    plans: impl IntoIterator<Item = &'a Arc<ChangePlan>>,
    metadata: &ClusterMetadata,
) -> BTreeMap<PartitionId, &'a [BrokerId]> {
    let mut expected: BTreeMap<PartitionId, &[BrokerId]> = BTreeMap::new();
    for change in plans.into_iter().flat_map(|plan| plan.replica_changes()) {
        let Some(partition) = metadata.partitions.get(&change.partition) else {
            continue;
        };

        let is_reassigning = partition.reassigning
            && change
                .to
                .iter()
                .all(|broker| partition.replicas.contains(broker));
        let current = expected
            .get(&change.partition)
            .copied()
            .unwrap_or(&partition.replicas);

        if is_reassigning || has_same_brokers(current, &change.from) || change.is_halfway(current) {
            expected.insert(change.partition, &change.to);
        }
    }

    expected
}

/// Plans a request for the cluster as it will be after the `queued` plans, which are among `past`.
///
/// If only those plans are going to reach the request's goal, it is refused with the change to wait
/// for. "Nothing to change" would tell a script that the goal holds now.
pub fn plan_after(
    queued: &[Arc<ChangePlan>],
    request: &ChangeRequest,
    readings: &Readings,
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
    work: &PlannedWork,
    policy: &Policy,
) -> Result<ChangePlan, ChangeRefusal> {
    let plan_for = |readings| plan_change(request, readings, past, work, policy);
    let after = readings_after(queued, readings.clone());
    let planned = plan_for(&after);
    if planned != Err(ChangeRefusal::NothingToChange) {
        return planned;
    }

    let mut reaches_goal = queued.iter().find(|plan| plan.request == *request);
    // The goal does not hold now, so it takes the queued plans to reach it.
    if reaches_goal.is_none() && !queued.is_empty() && plan_for(readings) != planned {
        reaches_goal = queued.last();
    }
    let id = reaches_goal.and_then(|own| past.iter().find(|(_, plan)| Arc::ptr_eq(plan, own)));
    match id {
        Some((change, _)) => Err(ChangeRefusal::NotEnded { change: *change }),
        None => planned,
    }
}

/// Returns the readings as they will be once these plans have been carried out.
pub fn readings_after(plans: &[Arc<ChangePlan>], mut readings: Readings) -> Readings {
    let Some(known) = &mut readings.metadata else {
        return readings;
    };

    let expected = expected_replicas(plans, &known.metadata);
    if expected.is_empty() {
        return readings;
    }

    let mut sizes: BTreeMap<BrokerId, Vec<(PartitionId, Option<u64>)>> = BTreeMap::new();
    let metadata = Arc::make_mut(&mut known.metadata);
    for (id, replicas) in expected {
        let Some(partition) = metadata.partitions.get_mut(&id) else {
            continue;
        };
        // Leave a partition without a leader as it is. Its reassignment cannot progress, and a plan
        // for its recovery must see that it has no leader.
        if partition.leader.is_none() {
            continue;
        }

        let bytes = partition
            .replicas
            .iter()
            .filter_map(|broker| readings.log_dirs.get(broker)?.replica_bytes(&id))
            .max();
        for broker in &partition.replicas {
            if !replicas.contains(broker) {
                sizes.entry(*broker).or_default().push((id, None));
            }
        }
        for broker in replicas {
            let of_broker = sizes.entry(*broker).or_default();
            if bytes.is_some() {
                of_broker.push((id, bytes));
            }
        }

        let keeps_leader = partition
            .leader
            .is_some_and(|leader| replicas.contains(&leader));
        if !keeps_leader {
            partition.leader = replicas.first().copied();
        }
        partition.replicas = replicas.to_vec();
        partition.reassigning = false;
        partition.isr = replicas.iter().copied().collect();
        if let Some((_, reassigning)) = &mut readings.reassigning {
            reassigning.remove(&id);
        }
    }

    for (broker, sizes) in sizes {
        if let Some(known) = readings.log_dirs.get_mut(&broker) {
            *known = Arc::new(known.with_replicas(sizes));
        }
    }

    readings
}

/// Returns whether a change's plan is still valid, because the partitions have not changed in any
/// way that matters since it was made. Call this only for a change that has not begun.
pub fn basis_holds(
    plan: &ChangePlan,
    metadata: &ClusterMetadata,
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
    queued: &[Arc<ChangePlan>],
) -> bool {
    if let [
        ChangeStep::AddPartitions {
            topic,
            existing,
            replicas,
        },
    ] = plan.steps.as_slice()
    {
        let partitions = metadata.partitions_of(*topic).count();
        // The topic already has the planned number of partitions: Kafka may have carried out a
        // request whose response was lost. Keep the plan, because a new plan for "six more" would
        // add them again.
        if plan.partition_total() == Some((*topic, partitions)) {
            return true;
        }

        let factor = metadata
            .partitions_of(*topic)
            .map(|(_, partition)| partition.replicas.len())
            .max();
        let mut drained = drained_brokers(past, metadata);
        for queued in queued {
            if let ChangeRequest::Drain { broker } = queued.request {
                drained.insert(broker);
            }
        }

        return u32::try_from(partitions) == Ok(*existing)
            && replicas.first().map(Vec::len) == factor
            && replicas
                .iter()
                .flatten()
                .all(|broker| !drained.contains(broker));
    }

    // Accept the new replicas as well as the old ones, because a change that somebody has paused
    // may have moved some partitions already.
    let has_expected_replicas = plan.replica_changes().all(|change| {
        metadata
            .partitions
            .get(&change.partition)
            .is_none_or(|partition| {
                has_same_brokers(&partition.replicas, &change.from)
                    || has_same_brokers(&partition.replicas, &change.to)
            })
    });
    has_expected_replicas && missed_partitions(plan, metadata).is_empty()
}

/// Returns the partitions that a plan for a new replication factor does not cover, although they
/// need the change. For example, the topic has got more partitions since the plan was made, or was
/// deleted and created again.
pub fn missed_partitions(plan: &ChangePlan, metadata: &ClusterMetadata) -> Vec<PartitionId> {
    let ChangeRequest::Replicas { topic, count, .. } = &plan.request else {
        return Vec::new();
    };
    let planned: BTreeSet<PartitionId> = plan
        .replica_changes()
        .map(|change| change.partition)
        .collect();
    let mut topics = metadata.topics.iter();
    let Some((topic, _)) = topics.find(|(_, known)| known.name == topic.text()) else {
        return Vec::new();
    };

    metadata
        .partitions_of(*topic)
        .filter(|(id, partition)| {
            !planned.contains(id)
                && !partition.reassigning
                && partition.replicas.len() != usize::from(*count)
        })
        .map(|(id, _)| id)
        .collect()
}

/// Checks a change again just before its first step, because it may have waited. Returns a refusal
/// if its reassignments would now fill a disk, if its `min.insync.replicas` would now stop writes,
/// or if Tanist has no metadata.
pub fn start_refusal(
    plan: &ChangePlan,
    readings: &Readings,
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
    policy: &Policy,
) -> Option<ChangeRefusal> {
    let cluster = match Cluster::new(readings, past) {
        Ok(cluster) => cluster,
        Err(why) => return Some(why),
    };

    let batches = plan.steps.iter().filter_map(|step| match step {
        ChangeStep::Reassign { partitions } => Some(partitions),
        _ => None,
    });
    if let Err(why) = Costs::new(&cluster).of(batches.map(Vec::as_slice), 1) {
        return Some(why);
    }

    let planner = Planner {
        request: &plan.request,
        cluster,
        past,
        policy,
    };
    planner.check_inherited_min_isr(plan).err()
}
