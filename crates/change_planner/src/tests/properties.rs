//! Whatever the cluster and the request: a plan keeps partitions safe, and gives what was
//! requested.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::clusters::{Cluster, topic};
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::request::{BalanceGoal, ChangeRequest, PartitionCount, TopicProfile};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};

const BROKERS: i32 = 6;

/// Returns a partition's line of the fixture. The first replica in sync leads.
fn partition_line() -> impl Strategy<Value = (Vec<i32>, usize)> {
    let all: Vec<i32> = (1..=BROKERS).collect();
    (subsequence(all, 1..=4).prop_shuffle(), 1_usize..=4)
}

fn cluster() -> impl Strategy<Value = String> {
    let racks = prop::collection::vec(select(vec!["a", "b", "c"]), BROKERS as usize);
    let states = prop::collection::vec(prop::bool::weighted(0.1), BROKERS as usize);
    let partitions = prop::collection::vec(partition_line(), 1..12);
    (racks, states, partitions, 1_u16..=2, 0_u64..2_000_000_000).prop_map(
        |(racks, fenced, partitions, min, size)| {
            let mut text = format!("size {size}\ndisk 100000000000 50000000000\n");
            for (id, (rack, is_fenced)) in (1..).zip(racks.iter().zip(&fenced)) {
                text.push_str(&format!(
                    "broker b{id} rack {rack}{}\n",
                    if *is_fenced { " fenced" } else { "" }
                ));
            }

            for (number, (replicas, in_sync)) in partitions.iter().enumerate() {
                let list = |brokers: Vec<&i32>| {
                    brokers
                        .iter()
                        .map(ToString::to_string)
                        .collect::<Vec<_>>()
                        .join(",")
                };
                let alive = |broker: &&i32| !fenced[usize::try_from(**broker - 1).unwrap()];
                let isr: Vec<&i32> = replicas.iter().filter(alive).take(*in_sync).collect();
                let leader = isr
                    .first()
                    .map_or("none".to_owned(), |leader| format!("b{leader}"));
                let isr = if isr.is_empty() {
                    "-".to_owned()
                } else {
                    list(isr)
                };

                let replicas = list(replicas.iter().collect());
                text.push_str(&format!(
                    "p{number} led {leader} of {replicas} isr {isr} min {min}\n"
                ));
            }

            text
        },
    )
}

fn request() -> impl Strategy<Value = ChangeRequest> {
    let brokers = || (1..=BROKERS).prop_map(BrokerId);
    let all_brokers: Vec<_> = (1..=BROKERS).map(BrokerId).collect();
    prop_oneof![
        4 => (0_u16..7).prop_map(|count| ChangeRequest::Replicas {
            topic: topic("t1"),
            count,
            internal: false
        }),
        1 => (0_u32..20).prop_map(|total| ChangeRequest::Partitions {
            topic: topic("t1"),
            count: PartitionCount::To(total)
        }),
        3 => brokers().prop_map(|broker| ChangeRequest::Drain { broker }),
        1 => Just(ChangeRequest::Balance { what: BalanceGoal::Leaders, bytes_max: None }),
        3 => Just(ChangeRequest::Balance { what: BalanceGoal::Replicas, bytes_max: None }),
        1 => (1_u32..9).prop_map(|partitions| ChangeRequest::Create {
            topic: topic("new"),
            partitions,
            profile: TopicProfile::Standard
        }),
        3 => (0..4_i32, subsequence(all_brokers, 1..5).prop_shuffle()).prop_map(
            |(number, brokers)| ChangeRequest::Reassign {
                replicas: [(topic("t1"), [(number, brokers)].into())].into(),
                log_dirs: [].into()
            }
        ),
    ]
}

fn racks_in_sync(metadata: &ClusterMetadata, partition: &Partition) -> usize {
    partition
        .isr
        .iter()
        .map(|broker| &metadata.brokers[broker].rack)
        .collect::<BTreeSet<_>>()
        .len()
}

/// Returns whether the partition has the wanted replicas. Their order may differ only if the first
/// wanted replica is out of sync, because it then cannot become the leader.
fn has_replicas(partition: &Partition, wanted: &[BrokerId]) -> bool {
    let is_same = partition.replicas.len() == wanted.len()
        && wanted
            .iter()
            .all(|broker| partition.replicas.contains(broker));
    partition.replicas == wanted || (is_same && !partition.isr.contains(&wanted[0]))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn carried_out_plans_are_safe_and_reach_their_goal(text in cluster(), request in request()) {
        let mut cluster = Cluster::parse(&text);
        let Ok(plan) = cluster.plan(&request) else {
            return Ok(());
        };
        let before = cluster.metadata().clone();
        let change = cluster.carry_out(plan);
        let after = cluster.metadata().clone();

        for (id, partition) in &after.partitions {
            let distinct: BTreeSet<BrokerId> = partition.replicas.iter().copied().collect();
            prop_assert_eq!(distinct.len(), partition.replicas.len());
            prop_assert!(
                distinct
                    .iter()
                    .all(|broker| after.brokers.contains_key(broker))
            );
            let Some(old) = before.partitions.get(id) else {
                continue;
            };
            let min_isr = old.min_isr(before.topics.get(&id.topic)).unwrap();
            prop_assert!(
                min_isr.min(old.isr.len()) <= partition.isr.len(),
                "{:?} became {:?}",
                old,
                partition
            );
            let racks = racks_in_sync(&before, old).min(partition.replicas.len());
            prop_assert!(
                racks <= racks_in_sync(&after, partition),
                "{:?} became {:?}",
                old,
                partition
            );
        }

        let of_t1 = || {
            after
                .partitions
                .iter()
                .filter(|(id, _)| after.topics[&id.topic].name == "t1")
        };
        match &request {
            ChangeRequest::Replicas { count, .. } => {
                prop_assert!(
                    of_t1().all(|(_, partition)| partition.replicas.len() == usize::from(*count))
                );
            }
            ChangeRequest::Partitions {
                count: PartitionCount::To(total),
                ..
            } => {
                prop_assert_eq!(of_t1().count(), *total as usize);
            }
            ChangeRequest::Drain { broker } => {
                prop_assert!(
                    after
                        .partitions
                        .values()
                        .all(|partition| !partition.replicas.contains(broker))
                );
            }
            ChangeRequest::Create { partitions, .. } => {
                prop_assert_eq!(
                    after.partitions.len() - before.partitions.len(),
                    *partitions as usize
                );
            }
            ChangeRequest::Reassign { replicas, .. } => {
                let (number, wanted) = replicas[&topic("t1")].first_key_value().unwrap();
                let found = of_t1().find(|(id, _)| id.number == *number).unwrap().1;
                prop_assert!(has_replicas(found, wanted), "{:?}, not {:?}", found, wanted);
            }
            _ => {}
        }

        if let Ok(undo) = cluster.plan(&ChangeRequest::Undo { change }) {
            cluster.carry_out(undo);
            for (id, partition) in &cluster.metadata().partitions {
                let old = &before.partitions[id].replicas;
                prop_assert!(
                    has_replicas(partition, old),
                    "{:?}, not {:?}",
                    partition,
                    old
                );
            }
        }
    }
}
