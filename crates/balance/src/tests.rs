use proptest::prelude::*;

use super::*;
use tanist_model::basics::ids::TopicId;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// Reads lines such as `b1 rack a disk 100` and `p0 of 1,2 size 10 in 5`, with sizes in GiB and
/// traffic in MiB/s.
fn parse(text: &str) -> BalanceInput {
    let mut cluster = BalanceInput::default();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let name = words.next().unwrap();
        let words: Vec<&str> = words.collect();
        let value = |key: &str| {
            words
                .iter()
                .position(|word| *word == key)
                .map(|at| words[at + 1])
        };

        let number = |key: &str| value(key).map(|text| text.parse::<u64>().unwrap());
        if let Some(id) = name.strip_prefix('b') {
            let broker = BrokerCapacity {
                rack: value("rack").map(|rack| Rack(rack.to_owned())),
                disk_bytes: number("disk").map(|disk| disk * GIB),
                usable: !words.contains(&"closed"),
                may_lead: !words.contains(&"follows"),
            };
            cluster
                .brokers
                .insert(BrokerId(id.parse().unwrap()), broker);
        } else {
            cluster.partitions.push(PlacedPartition {
                id: id(name.strip_prefix('p').unwrap().parse().unwrap()),
                replicas: value("of").map_or(vec![], |list| {
                    list.split(',').map(|id| id.parse().unwrap()).collect()
                }),
                bytes: number("size").unwrap_or(0) * GIB,
                bytes_in_per_sec: number("in").unwrap_or(0) * MIB,
                bytes_out_per_sec: number("out").map(|out| out * MIB),
                movable: !words.contains(&"fixed"),
            });
        }
    }

    cluster
}

fn id(number: i32) -> PartitionId {
    PartitionId {
        topic: TopicId([1; 16]),
        number,
    }
}

fn describe(balance: &Balance) -> Vec<String> {
    let list = |brokers: &[BrokerId]| {
        brokers
            .iter()
            .map(|id| id.0.to_string())
            .collect::<Vec<_>>()
            .join(",")
    };
    let line = |moved: &ReplicaMove| {
        format!(
            "p{} {} -> {}",
            moved.partition.number,
            list(&moved.old),
            list(&moved.new)
        )
    };

    balance.moves.iter().map(line).collect()
}

#[test]
fn leaders_spread_over_the_replicas() {
    let cluster = parse("b1\nb2\np0 of 1,2 in 5\np1 of 1,2 in 5\np2 of 1,2 in 1\np3 of 1,2 in 1");
    let balance = balance_leaders(&cluster, &BalanceLimits::default());
    assert_eq!(describe(&balance), ["p0 1,2 -> 2,1", "p2 1,2 -> 2,1"]);
}

#[test]
fn replicas_move_to_an_empty_broker() {
    let cluster = parse("b1\nb2\nb3\np0 of 1 size 5\np1 of 1 size 5\np2 of 2 size 5");
    let balance = balance_replicas(&cluster, &BalanceLimits::default());
    assert_eq!(describe(&balance), ["p0 1 -> 3"]);
}

#[test]
fn added_replicas_use_new_racks() {
    let cluster = parse("b1 rack a\nb2 rack a\nb3 rack b\np0 of 1 size 5");
    let partitions = [id(0)].into();
    let placement = Placement::ReplicationFactor {
        partitions,
        replication_factor: 2,
    };
    let balance = place_replicas(&cluster, &placement, &BalanceLimits::default());
    assert_eq!(describe(&balance.unwrap()), ["p0 1 -> 1,3"]);
}

#[test]
fn new_replicas_keep_the_leader_and_relieve_full_brokers() {
    let cluster = "b1 rack a\n\
                   b2 rack b\n\
                   b3 rack b\n\
                   b4 rack c\n\
                   p0 of 1,2,3 size 5\n\
                   p1 of 1,3,4 size 5\n\
                   p2 of 3,4 size 9";
    place(
        cluster,
        &replication_factor(&[0, 1], 2),
        &["p0 1,2,3 -> 1,2", "p1 1,3,4 -> 1,4"],
    );

    place(cluster, &replication_factor(&[2], 2), &[]);
    place(cluster, &replication_factor(&[2], 3), &["p2 3,4 -> 3,4,1"]);
}

#[test]
fn drained_broker_keeps_no_replica() {
    let cluster = "b1 rack a\n\
                   b2 rack b\n\
                   b3 rack b\n\
                   b4 rack a\n\
                   p0 of 1,2 in 5\n\
                   p1 of 2,4 in 5\n\
                   p2 of 3,1 in 1";
    place(
        cluster,
        &Placement::Drain {
            broker: BrokerId(1),
        },
        &["p2 3,1 -> 3,4", "p0 1,2 -> 4,2"],
    );
}

#[test]
fn drain_gives_empty_partitions_to_the_emptiest_broker() {
    let cluster = "b1\nb2\nb3\nb4\np0 of 2,1\np1 of 2,1\np2 of 2,3\np3 of 2,3";
    place(
        cluster,
        &Placement::Drain {
            broker: BrokerId(1),
        },
        &["p0 2,1 -> 2,4", "p1 2,1 -> 2,4"],
    );
}

#[test]
fn new_topic_spreads_over_all_brokers() {
    let cluster = "b1 rack a\nb2 rack b\nb3 rack a\nb4 rack b\np0 of 1,2 in 9 size 9";
    let partitions = parse("p1\np2\np3\np4").partitions;
    let placement = Placement::NewPartitions {
        partitions,
        replication_factor: 2,
    };
    place(
        cluster,
        &placement,
        &["p1  -> 3,4", "p2  -> 2,1", "p3  -> 4,3", "p4  -> 1,2"],
    );
}

#[test]
fn impossible_placements_are_refused_with_the_reason() {
    let refuse = |cluster: &str, placement: &Placement, expected: PlacementRefusal| {
        assert_eq!(
            place_replicas(&parse(cluster), placement, &BalanceLimits::default()),
            Err(expected),
            "{cluster}"
        );
    };
    let two = "b1 rack a\nb2 rack b\nb3 closed\np0 of 1 size 50";
    let too_few = PlacementRefusal::TooFewBrokers {
        partition: id(0),
        replication_factor: 3,
        brokers: 2,
    };

    refuse(two, &replication_factor(&[0], 3), too_few);
    let small = "b1 rack a\nb2 rack b disk 60\np0 of 1 size 50";
    refuse(
        small,
        &replication_factor(&[0], 2),
        PlacementRefusal::TooLittleDisk(vec![id(0)]),
    );
    let full_rack = "b1 rack a\nb2 rack b\nb3 rack b\nb4 rack a disk 60\np0 of 1,2 size 50";
    let drain = Placement::Drain {
        broker: BrokerId(1),
    };
    refuse(
        full_rack,
        &drain,
        PlacementRefusal::TooLittleDisk(vec![id(0)]),
    );

    refuse(
        "b1\nb2\np0 of 1 fixed",
        &replication_factor(&[0], 2),
        PlacementRefusal::NotMovable(vec![id(0)]),
    );
    let racks = "b1 rack a\nb2 rack b\nb3 rack b\np0 of 1,2 size 50";
    refuse(racks, &drain, PlacementRefusal::FewerRacks(vec![id(0)]));
}

#[test]
fn broken_rules_are_repaired_first() {
    let cluster = parse(
        "b1 rack a\n\
         b2 rack a\n\
         b3 rack b disk 100\n\
         b4 rack b\n\
         p0 of 1,2 size 1\n\
         p1 of 3 size 50\n\
         p2 of 3 size 40",
    );

    let balance = balance_replicas(&cluster, &BalanceLimits::default());
    let repairs: Vec<_> = balance
        .moves
        .iter()
        .map(|moved| (moved.partition.number, moved.repairs))
        .collect();
    assert_eq!(
        repairs,
        [
            (1, Some(BrokenRule::FullDisk)),
            (0, Some(BrokenRule::SharedRack))
        ]
    );
}

#[test]
fn partition_above_a_fair_share_is_named_and_stays() {
    let cluster =
        parse("b1\nb2\nb3\np0 of 1 in 100 size 1\np1 of 2 in 10 size 1\np2 of 3 in 10 size 1");
    let balance = balance_replicas(&cluster, &BalanceLimits::default());
    assert_eq!(balance.moves, []);
    let oversized: Vec<_> = balance
        .oversized
        .iter()
        .map(|large| (large.partition.number, large.goal, large.percent))
        .collect();

    assert_eq!(
        oversized,
        [(0, Goal::BytesIn, 250), (0, Goal::BytesOut, 250)]
    );
}

#[test]
fn small_budget_goes_to_the_fullest_brokers() {
    let lines =
        (0..40).map(|number| format!("p{number} of {} size 10", if number < 20 { 1 } else { 2 }));
    let cluster = parse(&format!(
        "b1\nb2\nb3\nb4\n{}",
        lines.collect::<Vec<_>>().join("\n")
    ));
    let limits = BalanceLimits {
        bytes_to_move_max: 60 * GIB,
        ..BalanceLimits::default()
    };

    let balance = balance_replicas(&cluster, &limits);
    let disk = balance
        .goals
        .iter()
        .find(|progress| progress.goal == Goal::Disk)
        .unwrap();
    assert_eq!(
        (
            disk.before_percent,
            disk.after_percent,
            balance.bytes_to_move() / GIB
        ),
        (200, 170, 60)
    );
}

fn replication_factor(partitions: &[i32], replication_factor: usize) -> Placement {
    Placement::ReplicationFactor {
        partitions: partitions.iter().copied().map(id).collect(),
        replication_factor,
    }
}

fn place(cluster: &str, placement: &Placement, expected: &[&str]) {
    let balance = place_replicas(&parse(cluster), placement, &BalanceLimits::default());
    assert_eq!(describe(&balance.unwrap()), expected, "{cluster}");
}

/// Carries out the moves one after the other, and checks all rules after each.
fn check_moves(
    cluster: &BalanceInput,
    balance: &Balance,
    limits: &BalanceLimits,
    changes_size: bool,
) {
    let mut disk: BTreeMap<BrokerId, u64> = BTreeMap::new();
    for partition in &cluster.partitions {
        partition
            .replicas
            .iter()
            .for_each(|broker| *disk.entry(*broker).or_default() += partition.bytes);
    }

    let mut changed = BTreeSet::new();
    let mut moved_bytes = 0;
    for one in &balance.moves {
        assert!(
            changed.insert(one.partition),
            "{one:?} changes a partition again"
        );
        let partition = cluster
            .partitions
            .iter()
            .find(|partition| partition.id == one.partition)
            .unwrap();

        assert!(
            partition.movable && partition.replicas == one.old && one.old != one.new,
            "{one:?}"
        );
        let distinct: BTreeSet<BrokerId> = one.new.iter().copied().collect();
        assert_eq!(distinct.len(), one.new.len(), "{one:?}");
        let racks = |replicas: &[BrokerId]| {
            let rack = |broker: &BrokerId| {
                cluster
                    .brokers
                    .get(broker)
                    .map(|broker| broker.rack.clone())
            };
            replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
        };

        if !changes_size {
            assert_eq!(one.old.len(), one.new.len());
        }

        assert!(
            racks(&one.old).min(one.new.len()) <= racks(&one.new),
            "{one:?} loses a rack"
        );
        let leader = one.new[0];
        let may_lead =
            |broker: &BrokerId| cluster.brokers[broker].usable && cluster.brokers[broker].may_lead;
        assert!(
            leader == one.old[0] || may_lead(&leader) || !one.new.iter().any(may_lead),
            "{one:?} has a wrong leader"
        );

        for added in one.new.iter().filter(|broker| !one.old.contains(broker)) {
            let broker = &cluster.brokers[added];
            assert!(broker.usable, "{one:?}");
            moved_bytes += partition.bytes;

            // Do not subtract the replicas that leave the broker, because they may still be on its
            // disk.
            let used = disk.entry(*added).or_default();
            *used += partition.bytes;
            let limit = broker
                .disk_bytes
                .map(|bytes| bytes / 100 * u64::from(limits.disk_percent_max));
            assert!(
                partition.bytes == 0 || limit.is_none_or(|limit| *used <= limit),
                "{one:?} fills {added}"
            );
        }
    }

    assert_eq!(moved_bytes, balance.bytes_to_move());
    assert!(moved_bytes <= limits.bytes_to_move_max);
}

fn clusters() -> impl Strategy<Value = BalanceInput> {
    let broker = (
        0_u8..4,
        prop::option::of(0_u64..2000),
        prop::bool::weighted(0.9),
        prop::bool::weighted(0.9),
    );
    let load = prop_oneof![0_u64..20, 0_u64..1000];
    let partition = (
        prop::collection::vec(0_usize..8, 1..4),
        load.clone(),
        load,
        prop::option::of(0_u64..50),
        prop::bool::weighted(0.9),
    );

    (
        prop::collection::vec(broker, 1..8),
        prop::collection::vec(partition, 0..30),
    )
        .prop_map(|(brokers, partitions)| {
            let names = [None, Some("a"), Some("b"), Some("c")];
            let capacity = |(rack, disk_bytes, usable, may_lead): (u8, Option<u64>, bool, bool)| {
                BrokerCapacity {
                    rack: names[usize::from(rack)].map(|name| Rack(name.to_owned())),
                    disk_bytes: disk_bytes.map(|disk| disk * GIB),
                    usable,
                    may_lead,
                }
            };

            let brokers: BTreeMap<_, _> = (0..)
                .map(BrokerId)
                .zip(brokers.into_iter().map(capacity))
                .collect();
            let ids: Vec<BrokerId> = brokers.keys().copied().collect();
            let partitions = (0..).zip(partitions).map(
                |(number, (hosts, bytes, bytes_in, bytes_out, movable))| {
                    let mut replicas: Vec<BrokerId> = Vec::new();
                    for broker in hosts.into_iter().map(|host| ids[host % ids.len()]) {
                        if !replicas.contains(&broker) {
                            replicas.push(broker);
                        }
                    }

                    PlacedPartition {
                        id: id(number),
                        replicas,
                        bytes: bytes * GIB,
                        bytes_in_per_sec: bytes_in * MIB,
                        bytes_out_per_sec: bytes_out.map(|out| out * MIB),
                        movable,
                    }
                },
            );

            let partitions = partitions.collect();
            BalanceInput {
                brokers,
                partitions,
            }
        })
}

proptest! {
    #[test]
    fn balanced_clusters_keep_all_rules(
        cluster in clusters(),
        max_gib in prop_oneof![Just(u64::MAX), 0_u64..2000]
    ) {
        let limits = BalanceLimits {
            bytes_to_move_max: max_gib.saturating_mul(GIB),
            ..BalanceLimits::default()
        };
        let leaders = balance_leaders(&cluster, &limits);
        prop_assert_eq!(leaders.bytes_to_move(), 0);
        for balance in [leaders, balance_replicas(&cluster, &limits)] {
            check_moves(&cluster, &balance, &limits, false);
            for goal in &balance.goals {
                prop_assert!(
                    goal.after_percent <= goal.before_percent.max(111),
                    "{:?} gets worse",
                    goal
                );
            }
        }
        prop_assert_eq!(
            balance_replicas(&cluster, &limits),
            balance_replicas(&cluster, &limits)
        );
    }

    #[test]
    fn placed_replicas_keep_all_rules(
        cluster in clusters(),
        drained in 0_i32..8,
        factor in 1_usize..4
    ) {
        let limits = BalanceLimits::default();
        let partitions: BTreeSet<PartitionId> = cluster
            .partitions
            .iter()
            .map(|partition| partition.id)
            .collect();
        let resize = Placement::ReplicationFactor {
            partitions,
            replication_factor: factor,
        };
        if let Ok(balance) = place_replicas(&cluster, &resize, &limits) {
            check_moves(&cluster, &balance, &limits, true);
            let changed = |id: PartitionId| {
                balance
                    .moves
                    .iter()
                    .find(|moved| moved.partition == id)
                    .map(|moved| moved.new.len())
            };
            let sizes = cluster
                .partitions
                .iter()
                .map(|old| changed(old.id).unwrap_or(old.replicas.len()));
            prop_assert!(sizes.into_iter().all(|size| size == factor));
        }

        let drained = BrokerId(drained);
        if let Ok(balance) =
            place_replicas(&cluster, &Placement::Drain { broker: drained }, &limits)
        {
            check_moves(&cluster, &balance, &limits, false);
            let held = cluster
                .partitions
                .iter()
                .filter(|partition| partition.replicas.contains(&drained))
                .count();
            prop_assert_eq!(balance.moves.len(), held);
            prop_assert!(
                balance
                    .moves
                    .iter()
                    .all(|moved| !moved.new.contains(&drained))
            );
        }
    }

    #[test]
    fn absurd_loads_do_not_overflow(loads in prop::collection::vec(any::<[u64; 3]>(), 1..20)) {
        let mut cluster = parse("b0\nb1\nb2\nb3");
        for (number, [bytes, bytes_in_per_sec, bytes_out]) in (0..).zip(loads) {
            let replicas = vec![BrokerId(number % 4), BrokerId((number + 1) % 4)];
            let bytes_out_per_sec = Some(bytes_out);
            cluster.partitions.push(PlacedPartition {
                id: id(number),
                replicas,
                bytes,
                bytes_in_per_sec,
                bytes_out_per_sec,
                movable: true,
            });
        }
        let balance = balance_replicas(&cluster, &BalanceLimits::default());
        prop_assert!(
            balance
                .goals
                .iter()
                .all(|goal| goal.after_percent <= goal.before_percent.max(111))
        );
    }
}

#[test]
fn idle_clusters_are_left_alone() {
    let mut cluster = parse("b1\nb2\np0 of 1,2\np1 of 2,1\np2 of 1");
    cluster.partitions[2].bytes = GIB / 2;
    cluster.partitions[0].bytes_in_per_sec = MIB / 3;
    let balance = balance_replicas(&cluster, &BalanceLimits::default());
    assert_eq!((balance.moves, balance.oversized), (vec![], vec![]));
    let goals: Vec<Goal> = balance.goals.iter().map(|progress| progress.goal).collect();
    assert_eq!(goals, [Goal::Leaders]);
}
