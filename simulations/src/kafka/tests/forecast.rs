//! Compares the forecast "what stops if these brokers fail" with what then happens in random
//! clusters.
#![cfg(test)]

use std::collections::BTreeSet;

use super::lab::{Lab, secs};
use crate::kafka::fault::Listener;
use crate::kafka::protocol::{Acks, ReplicaAssignment};
use crate::kafka::spec::{ClusterSpec, TopicSpec, Version, WriteRate};
use crate::sim_rng::SimRng;
use tanist_model::answer::impact::Availability;
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_observe::partition_health::FreshFailures;

const CLUSTERS: u64 = 150;

/// Seconds to wait for the ISRs to settle. A leader removes a follower that cannot fetch within 45
/// s.
const SETTLE_S: f64 = 50.0;

/// Longer than the session timeout, after which Kafka fences dead brokers.
const FENCE_S: f64 = 15.0;

#[test]
fn forecast_matches_what_happens_after_the_failure() {
    let mut seen = BTreeSet::new();
    for seed in 0..CLUSTERS {
        let mut rng = SimRng::for_purpose(seed, "forecast");
        let brokers = u16::try_from(2 + rng.below(5)).unwrap();
        let mut lab = Lab::new(&random_cluster(&mut rng, brokers), seed);
        let mut alive: BTreeSet<BrokerId> = (1..=i32::from(brokers)).map(BrokerId).collect();
        let take = |rng: &mut SimRng, alive: &mut BTreeSet<BrokerId>| {
            let taken = *rng
                .choose(&alive.iter().copied().collect::<Vec<_>>())
                .unwrap();
            alive.remove(&taken);
            taken
        };

        // Some clusters already have a dead broker, or a leader whose followers cannot fetch.
        if alive.len() > 2 && rng.true_with_permille(400) {
            let dead = take(&mut rng, &mut alive);
            lab.inject(&format!("kill {dead}"));
        }

        let mut victims = BTreeSet::new();
        if rng.true_with_permille(400) {
            let frozen = take(&mut rng, &mut alive);
            lab.inject(&format!("replication-freeze {frozen}"));
            victims.insert(frozen);
        }

        while victims.is_empty() || (!alive.is_empty() && rng.true_with_permille(300)) {
            victims.insert(take(&mut rng, &mut alive));
        }

        lab.run(secs(SETTLE_S));

        let before = lab.kafka.metadata();
        let forecast = FreshFailures::default().forecast(&before, &victims);
        victims
            .iter()
            .for_each(|victim| lab.inject(&format!("kill {victim}")));
        lab.run(secs(FENCE_S));
        for (id, partition, topic) in before.partitions_with_topics() {
            let expected = if forecast.offline.contains(id) {
                Availability::NoLeader
            } else if forecast.under_min_isr.contains(id) {
                Availability::RefusesWrites
            } else if forecast.at_min_isr.contains(id) {
                Availability::AtMinIsr
            } else {
                FreshFailures::default()
                    .outlook(&before, (id, partition, topic))
                    .now
            };

            let actual = actual_availability(&lab, *id);
            // A leader from the ELR begins without followers. They return to the ISR within
            // seconds.
            let is_from_elr =
                partition.isr.is_subset(&victims) && expected != Availability::NoLeader;
            let matches = if is_from_elr {
                expected <= actual
            } else {
                expected == actual
            };

            assert!(
                matches,
                "seed {seed}, {id}: {partition:?} without {victims:?}: {expected:?}, but {actual:?}"
            );
            seen.insert((expected, is_from_elr));
        }
    }

    let elected_from_elr = seen.iter().filter(|(_, is_from_elr)| *is_from_elr).count();
    assert!(
        elected_from_elr != 0 && seen.len() - elected_from_elr == 4,
        "some cases did not occur: {seen:?}"
    );
}

fn actual_availability(lab: &Lab, id: PartitionId) -> Availability {
    let truth = lab.kafka.truth();
    let accepts = |acks| truth.accepts_writes(id, acks, Listener::Clients);
    match (accepts(Acks::Leader), accepts(Acks::All)) {
        (false, _) => Availability::NoLeader,
        (true, false) => Availability::RefusesWrites,
        (true, true) if truth.isr(id).map(<[BrokerId]>::len) == truth.min_isr(id) => {
            Availability::AtMinIsr
        }
        (true, true) => Availability::Full,
    }
}

fn random_cluster(rng: &mut SimRng, brokers: u16) -> ClusterSpec {
    let version = *rng
        .choose(&[Version::V3_9, Version::V4_1, Version::V4_3])
        .unwrap();
    let mut spec = ClusterSpec::usual(version, brokers);
    if version != Version::V3_9 {
        spec.settings.elr = rng.true_with_permille(700);
    }

    // Followers only count as lagging if there is something to replicate.
    let write_rate = WriteRate {
        acks_all_per_s: 0,
        acks_one_per_s: 5,
    };
    for topic in 1..=4_u8 {
        let factor = 1 + rng.below(u64::from(brokers.min(4)));
        let mut replicas = || {
            let mut free: Vec<BrokerId> = spec.brokers.iter().map(|broker| broker.id).collect();
            let draw = |_| {
                free.remove(usize::try_from(rng.below(u64::try_from(free.len()).unwrap())).unwrap())
            };
            (0..factor).map(draw).collect::<Vec<_>>()
        };
        let assignment = ReplicaAssignment::Explicit((0..5).map(|_| replicas()).collect());
        let min_isr = Some(u16::try_from(1 + rng.below(3)).unwrap());
        let id = TopicId([topic; 16]);
        let name = format!("t{topic}");

        spec.topics.push(TopicSpec {
            id,
            name,
            assignment,
            min_isr,
            write_rate,
            written_partitions: None,
            bursts: None,
        });
    }

    spec
}
