//! Places the replicas of a scenario's topics on its brokers.

use std::collections::BTreeMap;

use crate::kafka::spec::BrokerSpec;
use tanist_model::basics::ids::BrokerId;

/// Spreads the replicas of each partition over the racks, as Kafka does. The brokers lead in turn,
/// across all topics.
#[derive(Debug)]
pub(super) struct Placement<'a> {
    brokers: &'a [BrokerSpec],
    /// The broker that leads all partitions. With `None`, the brokers lead in turn.
    leader: Option<BrokerId>,
    partitions_placed: usize,
    partitions_followed: BTreeMap<BrokerId, usize>,
}

impl<'a> Placement<'a> {
    pub(super) fn new(brokers: &'a [BrokerSpec], leader: Option<BrokerId>) -> Self {
        Self {
            brokers,
            leader,
            partitions_placed: 0,
            partitions_followed: BTreeMap::new(),
        }
    }

    /// Places the next topic, and returns the replicas of each of its partitions.
    pub(super) fn place_topic(&mut self, partitions: u32, replication: u16) -> Vec<Vec<BrokerId>> {
        (0..partitions)
            .map(|_| self.place_partition(replication))
            .collect()
    }

    fn place_partition(&mut self, replication: u16) -> Vec<BrokerId> {
        let count = self.brokers.len().max(1);
        let turn = self.partitions_placed % count;
        let round = self.partitions_placed / count;
        self.partitions_placed += 1;

        let leader = match self.leader {
            Some(id) => self.brokers.iter().find(|broker| broker.id == id),
            None => self.brokers.get(turn),
        };
        let mut replicas: Vec<&BrokerSpec> = leader.into_iter().collect();

        // In each round, every broker gets one partition to lead. The search for followers begins
        // at another broker in each round, so that a leader does not always get the same followers.
        let first = (turn + round) % count;
        while replicas.len() < usize::from(replication)
            && let Some(follower) = self.next_follower(&replicas, first)
        {
            *self.partitions_followed.entry(follower.id).or_default() += 1;
            replicas.push(follower);
        }

        replicas.iter().map(|broker| broker.id).collect()
    }

    /// Chooses the next follower of a partition that has `replicas` so far. Prefers the rack with
    /// the fewest of these replicas, and then the broker that follows the fewest partitions.
    fn next_follower(&self, replicas: &[&BrokerSpec], first: usize) -> Option<&'a BrokerSpec> {
        let ring = self.brokers.iter().cycle().skip(first);
        ring.take(self.brokers.len())
            .filter(|broker| replicas.iter().all(|replica| replica.id != broker.id))
            .min_by_key(|broker| {
                let in_rack = replicas.iter().filter(|other| other.rack == broker.rack);
                let followed = self.partitions_followed.get(&broker.id);
                (in_rack.count(), followed.copied().unwrap_or(0))
            })
    }
}
