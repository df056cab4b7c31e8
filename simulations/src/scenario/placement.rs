//! Places the replicas of a scenario's topics on its brokers.

use std::collections::BTreeMap;

use crate::kafka::spec::BrokerSpec;
use tanist_model::basics::ids::BrokerId;

/// Spreads the replicas of each partition over the racks, as Kafka does. The brokers lead in turn,
/// across all topics.
#[derive(Debug)]
pub(super) struct Placement<'a> {
    brokers: &'a [BrokerSpec],
    /// The leader of all partitions. `None` spreads them.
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

    /// Returns the replicas of each partition of another topic.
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

        // Each round begins its search elsewhere, so that a leader gets different followers.
        let first = (turn + round) % count;
        while replicas.len() < usize::from(replication)
            && let Some(follower) = self.next_follower(&replicas, first)
        {
            *self.partitions_followed.entry(follower.id).or_default() += 1;
            replicas.push(follower);
        }

        replicas.iter().map(|broker| broker.id).collect()
    }

    /// Returns the least used broker of the racks with the fewest of these replicas.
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
