//! The placement rule of `kafka-reassign-partitions --generate`: round robin over the racks,
//! whatever the load.

use std::collections::{BTreeMap, BTreeSet};

use tanist_balance::{
    Balance, BalanceInput, BalanceLimits, GoalProgress, PlacedPartition, ReplicaMove,
    balance_leaders,
};
use tanist_model::basics::ids::{BrokerId, Rack, TopicId};

use super::clusters::Numbers;

/// Places all partitions anew. The result has the same form as a plan of the optimiser.
pub(super) fn place(cluster: &BalanceInput) -> Balance {
    let mut numbers = Numbers(1);
    let brokers = alternate_racks(cluster);
    let mut starts: BTreeMap<TopicId, (usize, usize)> = BTreeMap::new();
    let mut placed = cluster.clone();
    for partition in &mut placed.partitions {
        let mut start = || usize::try_from(numbers.below(brokers.len() as u64)).unwrap_or(0);
        let (first, shift) = *starts
            .entry(partition.id.topic)
            .or_insert_with(|| (start(), start()));
        let number = usize::try_from(partition.id.number).unwrap_or(0);
        partition.replicas = replicas(&brokers, number, first, shift, partition.replicas.len());
    }

    let score = |cluster: &BalanceInput| balance_leaders(cluster, &BalanceLimits::default()).goals;
    let goals = score(cluster).into_iter().zip(score(&placed));
    let goals = goals
        .map(|(old, new)| GoalProgress {
            after_percent: new.before_percent,
            ..old
        })
        .collect();
    let changes = cluster
        .partitions
        .iter()
        .zip(&placed.partitions)
        .filter(|(old, new)| old.replicas != new.replicas);

    Balance {
        moves: changes.map(|(old, new)| change(old, new)).collect(),
        goals,
        oversized: Vec::new(),
    }
}

fn change(old: &PlacedPartition, new: &PlacedPartition) -> ReplicaMove {
    let added_bytes = new
        .replicas
        .iter()
        .filter(|broker| !old.replicas.contains(broker))
        .map(|_| old.bytes);
    ReplicaMove {
        partition: old.id,
        old: old.replicas.clone(),
        new: new.replicas.clone(),
        bytes_to_move: added_bytes.sum(),
        repairs: None,
    }
}

/// Returns the brokers so that neighbours are in different racks.
fn alternate_racks(cluster: &BalanceInput) -> Vec<(BrokerId, Option<Rack>)> {
    let mut seen: BTreeMap<&Option<Rack>, usize> = BTreeMap::new();
    let mut sorted: Vec<(usize, &Option<Rack>, BrokerId)> = Vec::new();
    for (id, broker) in &cluster.brokers {
        let position = seen.entry(&broker.rack).or_default();
        sorted.push((*position, &broker.rack, *id));
        *position += 1;
    }
    sorted.sort_unstable();
    sorted
        .into_iter()
        .map(|(_, rack, id)| (id, rack.clone()))
        .collect()
}

/// Follows `AdminUtils.assignReplicasToBrokersRackAware`.
fn replicas(
    brokers: &[(BrokerId, Option<Rack>)],
    number: usize,
    start: usize,
    shift: usize,
    replication_factor: usize,
) -> Vec<BrokerId> {
    let racks = brokers
        .iter()
        .map(|(_, rack)| rack)
        .collect::<BTreeSet<_>>()
        .len();
    let first = (number + start) % brokers.len();

    // Each round over all brokers uses other followers.
    let shift = (shift + number / brokers.len()) * racks;
    let others =
        (0..).map(|step| (first + 1 + (shift + step) % (brokers.len() - 1)) % brokers.len());
    let mut chosen: Vec<&(BrokerId, Option<Rack>)> = brokers.get(first).into_iter().collect();
    for broker in others.filter_map(|position| brokers.get(position)) {
        if replication_factor <= chosen.len() {
            break;
        }
        let used: BTreeSet<&Option<Rack>> = chosen.iter().map(|(_, rack)| rack).collect();
        if (!used.contains(&broker.1) || used.len() == racks) && !chosen.contains(&broker) {
            chosen.push(broker);
        }
    }

    chosen.into_iter().map(|(id, _)| *id).collect()
}
