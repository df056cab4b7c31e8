//! The cluster of a random simulation: its brokers, racks, topics and traffic.

use std::time::Duration;

use super::changes::draw_writes;
use crate::kafka::spec::{Bursts, Traffic, WriteRate};
use crate::scenario::TopicSettings;
use crate::sim_rng::SimRng;
use tanist_model::basics::ids::{BrokerId, Rack};
use tanist_model::basics::time::truncate_to_ms;

/// The share of clusters in which all partitions have three replicas and steady traffic. Check L2
/// has deadlines for gray failures only in such clusters, and chance alone rarely draws one.
const UNIFORM_PERMILLE: u64 = 200;

const RACKS: [&str; 3] = ["a", "b", "c"];

/// The topic names. Check 13 looks for leaked topic names in prompts, so none of these is a word
/// that Tanist itself uses.
const TOPICS: [&str; 4] = ["orders", "clicks", "invoices", "parcels"];

/// The replication factors to draw from. Three appears most often, because most operators choose
/// it.
const REPLICATION: [u16; 8] = [1, 2, 2, 3, 3, 3, 3, 4];

/// acks=1 records per second for each partition. With the higher number, a leader without followers
/// soon has more records than a failover may delete.
const ACKS_ONE_WRITES: [u32; 2] = [20, 500];

/// The ranges for the length of a burst of writes, and of the pause after it. Both can be shorter
/// or longer than the 5 s between two readings of log end offsets.
const BURST: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(20));
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(40));

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) brokers: u16,
    /// One for each broker.
    pub(super) racks: Vec<Option<Rack>>,
    /// At least one.
    pub(super) topics: Vec<TopicSettings>,
}

impl Cluster {
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = SimRng::for_purpose(seed, "cluster");
        let writes = draw_writes(seed);
        if rng.true_with_permille(UNIFORM_PERMILLE) {
            return Self::uniform(writes);
        }

        let brokers = rng.number_in(2..=9);
        let rack_count = rng.number_in(0..=3);
        let names: Vec<&str> = RACKS.into_iter().take(rack_count.into()).collect();
        let racks = (0..brokers)
            .map(|_| rng.choose(&names).map(|name| rack(name)))
            .collect();

        let topics = TOPICS
            .into_iter()
            .take(rng.number_in(1..=4).into())
            .map(|name| draw_topic(&mut rng, name, brokers, writes))
            .collect();

        Self {
            brokers,
            racks,
            topics,
        }
    }

    fn uniform(writes: u32) -> Self {
        let mut topic = TopicSettings {
            partitions: 24,
            ..TopicSettings::default()
        };
        topic.traffic.rate.acks_all_per_s = writes;

        Self {
            brokers: 5,
            racks: ["a", "b", "c", "a", "b"].map(rack).map(Some).into(),
            topics: vec![topic],
        }
    }

    pub(super) fn broker_ids(&self) -> impl Iterator<Item = BrokerId> + Clone + use<> {
        (1..=i32::from(self.brokers)).map(BrokerId)
    }

    pub(super) fn choose_broker(&self, rng: &mut SimRng) -> BrokerId {
        BrokerId(rng.number_in(1..=self.brokers).into())
    }

    pub(super) fn choose_topic(&self, rng: &mut SimRng) -> TopicSettings {
        rng.choose(&self.topics).cloned().unwrap_or_default()
    }

    /// Returns a broker and the others in its rack, if it has one.
    pub(super) fn whole_rack_of(&self, broker: BrokerId) -> Vec<BrokerId> {
        let with_racks = self.broker_ids().zip(&self.racks);
        let Some((_, own @ Some(_))) = with_racks.clone().find(|(id, _)| *id == broker) else {
            return vec![broker];
        };

        with_racks
            .filter(|(_, rack)| *rack == own)
            .map(|(id, _)| id)
            .collect()
    }
}

fn rack(name: &str) -> Rack {
    Rack(name.to_owned())
}

fn draw_topic(rng: &mut SimRng, name: &str, brokers: u16, writes: u32) -> TopicSettings {
    let partitions = rng.number_in(1..=12).into();
    let replication = rng.choose(&REPLICATION).copied().unwrap_or(3).min(brokers);

    // Half of the topics accept writes with one replica out of sync. The others get any
    // `min.insync.replicas`, even one above their number of replicas.
    let min_isr = if rng.true_with_permille(500) {
        replication.saturating_sub(1).max(1)
    } else {
        rng.number_in(1..=replication + 1)
    };

    TopicSettings {
        name: name.to_owned(),
        partitions,
        replication,
        min_isr: Some(min_isr),
        traffic: draw_traffic(rng, partitions, writes),
        count: 1,
    }
}

fn draw_traffic(rng: &mut SimRng, partitions: u32, writes: u32) -> Traffic {
    let acks_one = rng.choose(&ACKS_ONE_WRITES).copied().unwrap_or_default();
    let (acks_all_per_s, acks_one_per_s) = match rng.below(6) {
        0 => return Traffic::default(),
        1 => (0, acks_one),
        2 => (writes, acks_one),
        _ => (writes, 0),
    };

    let length = truncate_to_ms(rng.duration_in(BURST));
    let period = length + truncate_to_ms(rng.duration_in(PAUSE));
    let has_bursts = rng.true_with_permille(350);
    let has_idle_partitions = rng.true_with_permille(200);

    Traffic {
        rate: WriteRate {
            acks_all_per_s,
            acks_one_per_s,
        },
        busy: has_idle_partitions.then_some(partitions.div_ceil(2)),
        bursts: has_bursts.then_some(Bursts { length, period }),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn three_hundred_seeds_draw_every_shape() {
        let mut brokers = BTreeSet::new();
        let mut racks = BTreeSet::new();
        let mut replicas = BTreeSet::new();
        let mut traffic = BTreeSet::new();
        for cluster in (1..=300).map(Cluster::draw) {
            brokers.insert(cluster.brokers);
            racks.insert(BTreeSet::from_iter(cluster.racks.iter().flatten()).len());

            for topic in cluster.topics {
                let Traffic { rate, bursts, .. } = topic.traffic;
                replicas.insert((topic.replication, topic.min_isr));
                traffic.insert([
                    rate.acks_all_per_s > 0,
                    rate.acks_one_per_s > 0,
                    bursts.is_some(),
                ]);
            }
        }

        assert_eq!(brokers, (2..=9).collect());
        assert_eq!(racks, (0..=3).collect());
        for count in 1..=4 {
            assert!((1..=count).all(|min_isr| replicas.contains(&(count, Some(min_isr)))));
        }
        assert_eq!(traffic.len(), 7, "all but bursts without records");
    }
}
