//! The cluster as it will be when the running changes have ended. New changes are planned for that
//! cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cluster::Cluster;
use super::copy::Costs;
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId};
use tanist_model::change::plan::{ChangePlan, ChangeStep};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::kafka::topology::{Topology, has_same_brokers};
use tanist_observe::readings::Readings;

/// Returns the new replicas of all partitions that these plans still move. The plans run one after
/// the other.
pub fn expected_replicas<'a>(
    plans: impl IntoIterator<Item = &'a Arc<ChangePlan>>,
    topology: &Topology,
) -> BTreeMap<PartitionId, &'a [BrokerId]> {
    let mut expected: BTreeMap<PartitionId, &[BrokerId]> = BTreeMap::new();
    for change in plans.into_iter().flat_map(|plan| plan.replica_changes()) {
        let Some(partition) = topology.partitions.get(&change.partition) else {
            continue;
        };

        let is_copying = partition.reassigning
            && change
                .to
                .iter()
                .all(|broker| partition.replicas.contains(broker));
        let current = expected
            .get(&change.partition)
            .copied()
            .unwrap_or(&partition.replicas);

        if is_copying || has_same_brokers(current, &change.from) {
            expected.insert(change.partition, &change.to);
        }
    }

    expected
}

/// Returns what the brokers will report when these plans are carried out.
pub fn readings_after(plans: &[Arc<ChangePlan>], mut readings: Readings) -> Readings {
    let Some(known) = &mut readings.topology else {
        return readings;
    };

    let expected = expected_replicas(plans, &known.topology);
    if expected.is_empty() {
        return readings;
    }

    let mut sizes: BTreeMap<BrokerId, Vec<(PartitionId, Option<u64>)>> = BTreeMap::new();
    let topology = Arc::make_mut(&mut known.topology);
    for (id, replicas) in expected {
        let Some(partition) = topology.partitions.get_mut(&id) else {
            continue;
        };
        // Nothing is copied without a leader, and a recovery must see that there is none.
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

/// Returns why a change that has waited for another one cannot start any more.
pub fn out_of_date(
    plan: &ChangePlan,
    readings: &Readings,
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
) -> Option<ChangeRefusal> {
    let cluster = match Cluster::new(readings, past) {
        Ok(cluster) => cluster,
        Err(why) => return Some(why),
    };

    let batches = plan.steps.iter().filter_map(|step| match step {
        ChangeStep::Reassign { partitions } => Some(partitions),
        _ => None,
    });
    for change in batches.clone().flatten() {
        let Some(partition) = cluster.topology.partitions.get(&change.partition) else {
            continue;
        };

        // A change that somebody has paused has moved some partitions already.
        let is_expected = has_same_brokers(&partition.replicas, &change.from)
            || has_same_brokers(&partition.replicas, &change.to);
        if !is_expected {
            return Some(ChangeRefusal::ClusterChanged);
        }
    }

    Costs::new(&cluster).of(batches.map(Vec::as_slice), 1).err()
}
