//! Tests of plans for requested changes, on small clusters.

mod advice;
mod clusters;
mod effect;
mod properties;
mod recovery;
mod retention;

use std::collections::BTreeSet;
use std::sync::Arc;

use expect_test::{Expect, expect};

use self::clusters::{Cluster, next_of, show, topic};
use super::throttle::READ_WITHIN;
use super::*;
use tanist_balance::{Balance, ReplicaMove};
use tanist_failover::fixture::{log_dir, partition};
use tanist_failover::policy::PromotionRule;
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId, Person, TopicId};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::change::plan::ReplicaChange;
use tanist_model::change::request::{BalanceGoal, PartitionCount, TopicOwner, TopicProfile};
use tanist_model::failover::observation::{BrokerSettings, LogDirsReading};
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};

/// Four brokers in three racks. Each partition has 1 GB.
const SMALL: &str = "broker b1 rack a\n\
                     broker b2 rack b\n\
                     broker b3 rack c\n\
                     broker b4 rack c\n\
                     p0..p1 led b1 of 1,2 isr 1,2 min 1\n\
                     p2 led b3 of 3,1 isr 3,1 min 1\n\
                     size 1000000000\n\
                     disk 100000000000 50000000000\n";

fn replicas(count: u16) -> ChangeRequest {
    ChangeRequest::Replicas {
        topic: topic("t1"),
        count,
        internal: false,
    }
}

fn setting(name: &str, value: Option<&str>) -> ChangeRequest {
    let name = name.to_owned();
    let value = value.map(str::to_owned);
    ChangeRequest::Setting {
        topic: topic("t1"),
        name,
        value,
        internal: false,
    }
}

fn check(cluster: &str, request: &ChangeRequest, expected: &Expect) {
    expected.assert_eq(&show(Cluster::parse(cluster).plan(request)));
}

#[track_caller]
fn check_refusal(cluster: &str, request: &ChangeRequest, expected: &str) {
    assert_eq!(
        show(Cluster::parse(cluster).plan(request)),
        format!("refused: {expected}\n")
    );
}

#[test]
fn large_plan_contains_only_the_most_useful_moves() {
    let cluster = Cluster::parse("broker b1\nbroker b2\np0..p20001 led b1 of 1,2 isr 1,2 min 1\n");
    let request = ChangeRequest::Balance {
        what: BalanceGoal::Leaders,
        bytes_max: None,
    };
    let past = BTreeMap::new();
    let known = super::Cluster::new(&cluster.readings, &past).unwrap();
    let planner = Planner {
        request: &request,
        cluster: known,
        past: &past,
        policy: &cluster.policy,
    };

    let old = vec![BrokerId(1), BrokerId(2)];
    let new = vec![BrokerId(2), BrokerId(1)];
    let swap = |partition: &PartitionId| ReplicaMove {
        partition: *partition,
        old: old.clone(),
        new: new.clone(),
        bytes_to_move: 0,
        repairs: None,
    };

    let moves: Vec<ReplicaMove> = cluster.metadata().partitions.keys().map(swap).collect();
    let plan = planner
        .plan_moves(Balance {
            moves,
            ..Balance::default()
        })
        .unwrap();
    assert_eq!(plan.partition_count(), MOVED_PARTITIONS_MAX);
    assert_eq!(plan.warnings, [ChangeWarning::MoreMoves { partitions: 2 }]);

    // A rebalance can leave moves out to stay within the size limit of a plan. A request that needs
    // all its moves is refused instead.
    let all = cluster.metadata().partitions.keys();
    let all = all.map(|partition| ReplicaChange {
        partition: *partition,
        from: old.clone(),
        to: new.clone(),
    });
    let refused = planner.change_replicas(all).unwrap_err();
    assert_eq!(
        refused,
        ChangeRefusal::PlanTooLarge {
            partitions: 20_002,
            limit: 20_000
        }
    );
}

#[test]
fn new_replicas_go_to_unused_racks_under_a_throttle() {
    check(
        SMALL,
        &replicas(3),
        &expect![[r#"
            costly
              set b1,b2,b3,b4 leader.replication.throttled.rate -->50000000
                  b1,b2,b3,b4 follower.replication.throttled.rate -->50000000
                  t1 leader.replication.throttled.replicas -->0:1,0:2,1:1,1:2,2:3,2:1
                  t1 follower.replication.throttled.replicas -->0:4,1:3,2:2
              reassign p0 1,2->1,2,4 p1 1,2->1,2,3 p2 3,1->3,1,2
              set b1,b2,b3,b4 leader.replication.throttled.rate -->-
                  b1,b2,b3,b4 follower.replication.throttled.rate -->-
                  t1 leader.replication.throttled.replicas -->-
                  t1 follower.replication.throttled.replicas -->-
              3000000000 bytes, 40 s, disk of b2 from 50 to 51 %, b1 moves 2000000000, racks from 2 to 3
        "#]],
    );
}

#[test]
fn small_topic_is_reassigned_without_a_throttle() {
    check(
        &SMALL.replace("size 1000000000", "size 1000"),
        &replicas(3),
        &expect![[r#"
        costly
          reassign p0 1,2->1,2,4 p1 1,2->1,2,3 p2 3,1->3,1,2
          3000 bytes, disk of b1 from 50 to 50 %, b1 moves 2000, racks from 2 to 3
    "#]],
    );
}

#[test]
fn large_topic_is_reassigned_in_batches_with_short_settings() {
    let cluster =
        "broker b1\nbroker b2\nbroker b3\np0..p4999 led b1 of 1,2 isr 1,2 min 1\nsize 1000000000\n";
    let plan = Cluster::parse(cluster).plan(&replicas(3)).unwrap();
    let mut throttled = BTreeSet::new();
    let mut reassigned = 0;
    for step in &plan.steps {
        match step {
            ChangeStep::ChangeSettings { settings } => {
                assert!(
                    settings
                        .iter()
                        .flat_map(|change| &change.to)
                        .all(|value| value.len() <= 32_767)
                );
                let replicas = settings
                    .iter()
                    .filter(|change| change.name.starts_with("follower"));
                throttled = replicas
                    .flat_map(|change| change.to.iter().flat_map(|to| to.split(',')))
                    .collect();
            }
            ChangeStep::Reassign { partitions } => {
                assert!(partitions.len() <= 10, "a batch moves at most 10 GB");
                reassigned += partitions.len();
                let is_throttled = |change: &ReplicaChange| {
                    throttled.contains(format!("{}:3", change.partition.number).as_str())
                };
                assert!(partitions.iter().all(is_throttled));
            }
            other => panic!("unexpected step {other:?}"),
        }
    }

    assert_eq!(reassigned, 5000);
}

#[test]
fn fewer_replicas_keep_the_leader_the_synchronous_and_the_racks() {
    let cluster = "broker b1 rack a\nbroker b2 rack a\nbroker b3 rack b\nbroker b4 rack c\n\
        p0 led b1 of 2,1,3 isr 1,2,3 min 1\np1 led b1 of 1,2,3 isr 1,2 min 1\nsize 1000000000\n";
    check(
        cluster,
        &replicas(2),
        &expect![[r#"
        costly
          reassign p0 2,1,3->1,3 p1 1,2,3->1,2
          move leaders p0 2,1,3->1,3
          0 bytes, leaders from 200 to 400 %, racks from 2 to 1
          warning: SharedRacks { partitions: 1 }
    "#]],
    );
}

#[test]
fn impossible_replication_factors_name_the_nearest_one() {
    check_refusal(
        SMALL,
        &replicas(5),
        r#"TooFewBrokers { topic: "t1", needed: 5, available: 4, excluded: ExcludedBrokers { drained: {}, maintenance: {} }, nearest: Some(Replicas { topic: TopicName("t1"), count: 4, internal: false }) }"#,
    );
    check_refusal(
        SMALL,
        &replicas(0),
        r#"FactorTooLow { lowest: 1, nearest: Some(Replicas { topic: TopicName("t1"), count: 1, internal: false }) }"#,
    );

    check_refusal(
        &SMALL.replace("min 1", "min 2"),
        &replicas(1),
        "FactorTooLow { lowest: 2, nearest: None }",
    );
    check_refusal(SMALL, &replicas(2), "NothingToChange");
    check_refusal(
        &SMALL.replace("isr 3,1", "isr 3,1 reassigning"),
        &replicas(3),
        r#"Unhealthy { partitions: {"t1": {2}} }"#,
    );

    check_refusal(
        &SMALL.replace("isr 3,1", "isr 3,1 reassigning"),
        &ChangeRequest::Partitions {
            topic: topic("t1"),
            count: PartitionCount::By(1),
        },
        r#"Unhealthy { partitions: {"t1": {2}} }"#,
    );
}

#[test]
fn plan_that_fills_a_disk_is_refused() {
    check_refusal(
        &SMALL.replace("100000000000 50000000000", "100000000000 500000000"),
        &replicas(3),
        r#"TooLittleDisk { partitions: {"t1": {0, 1, 2}}, excluded: ExcludedBrokers { drained: {}, maintenance: {} } }"#,
    );
}

#[test]
fn change_beside_a_dead_broker_waits_for_its_repair_before_kafka_4_3() {
    let drain = |broker| ChangeRequest::Drain {
        broker: BrokerId(broker),
    };
    let brokers = "broker b1\nbroker b2 fenced\nbroker b3\nbroker b4\nbroker b5\n";
    let old =
        format!("{brokers}p0 led b1 of 1,2,3 isr 1,3 min 2\np1 led b1 of 1,3,4 isr 1,3,4 min 2\n");
    let new = format!("{old}size 1000\n");
    let plans = [
        (&old, drain(1)),
        (&old, drain(2)),
        (&new, drain(1)),
        (&new, replicas(2)),
    ];

    let texts = plans.map(|(cluster, request)| show(Cluster::parse(cluster).plan(&request)));
    expect![[r#"
        refused: ReplicaDown { broker: BrokerId(2), partitions: {"t1": {0}}, nearest: Some(Drain { broker: BrokerId(2) }) }

        costly
          set b1,b3,b5 leader.replication.throttled.rate -->50000000
              b1,b3,b5 follower.replication.throttled.rate -->50000000
              t1 leader.replication.throttled.replicas -->0:1,0:2,0:3
              t1 follower.replication.throttled.replicas -->0:5
          reassign p0 1,2,3->1,3,5
          set b1,b3,b5 leader.replication.throttled.rate -->-
              b1,b3,b5 follower.replication.throttled.rate -->-
              t1 leader.replication.throttled.replicas -->-
              t1 follower.replication.throttled.replicas -->-
          warning: SizesUnknown

        costly
          reassign p0 1,2,3->5,2,3 p1 1,3,4->3,4,5
          move leaders p0 1,2,3->5,2,3 p1 1,3,4->3,4,5
          2000 bytes, b5 moves 2000, leaders from 400 to 200 %

        costly
          reassign p0 1,2,3->1,3 p1 1,3,4->1,4
          0 bytes
          warning: NoReplicaToSpare { replicas: 2, min_isr: 2 }
    "#]]
    .assert_eq(&texts.join("\n"));

    let balance = ChangeRequest::Balance {
        what: BalanceGoal::Replicas,
        bytes_max: None,
    };
    let uneven =
        format!("{brokers}p0..p3 led b1 of 1,2 isr 1 min 1\np4..p9 led b1 of 1,3 isr 1,3 min 1\n");
    let plan = Cluster::parse(&uneven).plan(&balance).unwrap();
    let moved = plan.replica_changes().map(|change| change.partition.number);
    assert!(
        moved.min().is_some_and(|lowest| lowest >= 4),
        "the others would wait for b2"
    );
}

#[test]
fn brokers_in_maintenance_get_nothing_and_some_never_lead() {
    let cluster = "broker b1\nbroker b2\nbroker b3\nbroker b4\nmaintenance b4\n\
                   p0..p3 led b1 of 1,2 isr 1,2 min 1\n";
    let mut excluded = Cluster::parse(cluster);
    let uses = |plan: &ChangePlan, broker| {
        plan.replica_changes()
            .any(|moved| moved.added().any(|id| id == BrokerId(broker)))
    };
    let plan = excluded.plan(&replicas(3)).unwrap();
    assert!(uses(&plan, 3) && !uses(&plan, 4));
    let refusal = excluded.plan(&replicas(4)).unwrap_err();
    assert!(matches!(
        &refusal,
        ChangeRefusal::TooFewBrokers { excluded, .. }
            if excluded.maintenance == [BrokerId(4)].into()
    ));
    excluded.work.maintenance.clear();
    assert!(excluded.plan(&replicas(4)).is_ok());

    excluded
        .policy
        .score
        .promotion
        .insert(BrokerId(2), PromotionRule::Never);
    let leads = |plan: &ChangePlan| {
        let created = plan.steps.iter().flat_map(|step| match step {
            ChangeStep::CreateTopic(topic) => topic.replicas.as_slice(),
            _ => &[],
        });
        let moved = moved_partitions(plan).map(|change| &change.to);
        moved
            .chain(created)
            .map(|replicas| replicas[0].0)
            .collect::<BTreeSet<_>>()
    };

    let leaders = ChangeRequest::Balance {
        what: BalanceGoal::Leaders,
        bytes_max: None,
    };
    assert_eq!(excluded.plan(&leaders), Err(ChangeRefusal::NothingToChange));
    for request in [
        ChangeRequest::Balance {
            what: BalanceGoal::Replicas,
            bytes_max: None,
        },
        ChangeRequest::Drain {
            broker: BrokerId(1),
        },
        ChangeRequest::Create {
            topic: topic("new"),
            partitions: 8,
            profile: TopicProfile::Scratch,
        },
        ChangeRequest::Create {
            topic: topic("new"),
            partitions: 8,
            profile: TopicProfile::Standard,
        },
    ] {
        let leaders = leads(&excluded.plan(&request).unwrap());
        assert!(
            !leaders.contains(&2) && !leaders.is_empty(),
            "{request:?}: {leaders:?}"
        );
    }
}

#[test]
fn each_disk_counts_and_kafka_fills_the_one_with_fewest_replicas() {
    // b3 has a full disk with few replicas, and an empty one with many.
    let plan = |few: u64, many: u64| {
        let mut cluster = Cluster::parse(
            "broker b1\n\
             broker b2\n\
             broker b3\n\
             p0..p3 led b1 of 1,2 isr 1,2 min 1\n\
             size 1000000000\n",
        );
        let dir = |path: &str, free: u64| log_dir(path, Some((100_000_000_000, free)));
        let other = |number| PartitionId {
            topic: TopicId([8; 16]),
            number,
        };

        cluster.readings.note_log_dirs(&LogDirsReading {
            broker: BrokerId(3),
            sent_at: Timestamp(2),
            dirs: vec![dir("/few", few), dir("/many", many)],
            replica_bytes: (0..10).map(|number| (other(number), 1_000_000)).collect(),
            replica_dirs: (0..10)
                .map(|number| (other(number), usize::from(number > 2)))
                .collect(),
            hidden: [].into(),
        });

        show(cluster.plan(&replicas(3)))
    };

    expect![[r#"
        refused: TooLittleDisk { partitions: {"t1": {1, 2, 3}}, excluded: ExcludedBrokers { drained: {}, maintenance: {} } }

        costly
          set b1,b2,b3 leader.replication.throttled.rate -->50000000
              b1,b2,b3 follower.replication.throttled.rate -->50000000
              t1 leader.replication.throttled.replicas -->0:1,0:2,1:1,1:2,2:1,2:2,3:1,3:2
              t1 follower.replication.throttled.replicas -->0:3,1:3,2:3,3:3
          reassign p0 1,2->1,2,3 p1 1,2->1,2,3 p2 1,2->1,2,3 p3 1,2->1,2,3
          set b1,b2,b3 leader.replication.throttled.rate -->-
              b1,b2,b3 follower.replication.throttled.rate -->-
              t1 leader.replication.throttled.replicas -->-
              t1 follower.replication.throttled.replicas -->-
          4000000000 bytes, 80 s, disk of b3 from 99 to 99 %, b3 moves 4000000000
    "#]].assert_eq(&[plan(16_000_000_000, 99_000_000_000), plan(99_000_000_000, 1)].join("\n"));
}

#[test]
fn internal_topic_must_be_named_as_such() {
    let cluster = "broker b1\nbroker b2\np0 led b1 of 1 isr 1 min 1 internal\nsize 1000\n";
    let request = |internal| ChangeRequest::Replicas {
        topic: topic("t9"),
        count: 2,
        internal,
    };
    check_refusal(
        cluster,
        &request(false),
        r#"InternalTopic { topic: TopicName("t9"), nearest: Replicas { topic: TopicName("t9"), count: 2, internal: true } }"#,
    );

    check(
        cluster,
        &request(true),
        &expect![[r#"
        costly
          reassign p0 1->1,2
          1000 bytes, b2 moves 1000
          warning: InternalTopic
    "#]],
    );

    let partitions = ChangeRequest::Partitions {
        topic: topic("t9"),
        count: PartitionCount::By(1),
    };
    check_refusal(
        cluster,
        &partitions,
        r#"FixedPartitions { topic: TopicName("t9") }"#,
    );
}

#[test]
fn partitions_are_added_on_all_brokers() {
    let request = |count| ChangeRequest::Partitions {
        topic: topic("t1"),
        count,
    };
    check(
        SMALL,
        &request(PartitionCount::To(6)),
        &expect![[r#"
            costly
              add to 3: 2,4 3,1 4,2
              warning: KeysMoveToOtherPartitions
              warning: ConsumersMissRecords
        "#]],
    );

    check_refusal(
        SMALL,
        &request(PartitionCount::To(2)),
        "FewerPartitions { current: 3 }",
    );
    check_refusal(SMALL, &request(PartitionCount::By(0)), "NothingToChange");
    check_refusal(
        SMALL,
        &request(PartitionCount::By(9999)),
        r#"TooManyPartitions { limit: 2000, nearest: Partitions { topic: TopicName("t1"), count: To(2003) } }"#,
    );
}

#[test]
fn topics_are_created_with_the_profile() {
    let request = |name: &str, profile| ChangeRequest::Create {
        topic: topic(name),
        partitions: 2,
        profile,
    };
    check(
        SMALL,
        &request("new", TopicProfile::Critical),
        &expect![[r#"
        costly
          create new: 4,2,1 2,3,1 {"min.insync.replicas": "2", "unclean.leader.election.enable": "false"}
    "#]],
    );

    check(
        "broker b1\nbroker b2\n",
        &request("new", TopicProfile::Standard),
        &expect![[r#"
        costly
          create new: 1,2 2,1 {"min.insync.replicas": "1"}
          warning: FewerReplicas { wanted: 3, replicas: 2 }
    "#]],
    );

    check_refusal(
        SMALL,
        &request("t1", TopicProfile::Scratch),
        r#"TopicExists { topic: TopicName("t1") }"#,
    );
}

#[test]
fn settings_are_checked_and_their_risk_is_known() {
    let cluster =
        &format!("{SMALL}setting retention.ms 604800000\nsetting min.insync.replicas 1\n");
    check(
        cluster,
        &setting("retention.ms", Some("14d")),
        &expect![[r#"
            reversible
              set t1 retention.ms -->1209600000
              disk of b1 from 50 to 52 %
        "#]],
    );

    check(
        cluster,
        &setting("retention.ms", Some("1d")),
        &expect![[r#"
            data-loss
              set t1 retention.ms -->86400000
              warning: DeletesRecords
        "#]],
    );

    let plan = Cluster::parse(cluster).plan(&setting("retention.ms", Some("1d")));
    assert_eq!(
        plan.unwrap().preview.old_default.as_deref(),
        Some("604800000")
    );

    check_refusal(
        cluster,
        &setting("retention.ms", Some("7d")),
        "NothingToChange",
    );
    check_refusal(
        cluster,
        &setting("retention.ms", Some("long")),
        r#"InvalidValue { name: "retention.ms", value: "long", allowed: "a time such as 7d or 12h, or -1 for no limit" }"#,
    );

    check_refusal(
        cluster,
        &setting("retention", Some("1d")),
        r#"UnknownSetting { name: "retention", similar: ["retention.ms", "retention.bytes", "delete.retention.ms"] }"#,
    );
    check(
        cluster,
        &setting("min.insync.replicas", Some("2")),
        &expect![[r#"
        reversible
          set t1 min.insync.replicas -->2
          warning: NoReplicaToSpare { replicas: 2, min_isr: 2 }
    "#]],
    );

    check_refusal(
        cluster,
        &setting("min.insync.replicas", Some("3")),
        r#"InvalidValue { name: "min.insync.replicas", value: "3", allowed: "at most 2, because a partition has only this many replicas in sync" }"#,
    );
}

#[test]
fn reset_to_a_min_isr_that_stops_writes_is_refused() {
    check_refusal(
        "broker b1\n\
         broker b2\n\
         broker b3\n\
         p0 led b1 of 1,2,3 isr 1 min 1\n\
         p1 led b2 of 2,3 isr 2,3 min 2 internal\n\
         setting min.insync.replicas 2\n\
         own min.insync.replicas 1\n",
        &setting("min.insync.replicas", None),
        r#"InvalidValue { name: "min.insync.replicas", value: "2", allowed: "at most 1, because a partition has only this many replicas in sync" }"#,
    );
}

#[test]
fn min_isr_of_the_cluster_is_checked_again_at_the_start() {
    let cluster = |isr: &str| {
        Cluster::parse(&format!(
            "broker b1\nbroker b2\nbroker b3\np0 led b1 of 1,2,3 isr {isr} min 1\n\
             setting min.insync.replicas 1\n"
        ))
    };
    let request = ChangeRequest::BrokerSetting {
        broker: None,
        name: "min.insync.replicas".to_owned(),
        value: Some("2".to_owned()),
    };
    let plan = cluster("1,2,3").plan(&request).unwrap();
    let refusal = |isr| {
        start_refusal(
            &plan,
            &cluster(isr).readings,
            &[].into(),
            &Policy::default(),
        )
    };

    assert_eq!(refusal("1,2"), None);
    assert!(matches!(
        refusal("1"),
        Some(ChangeRefusal::InvalidValue { .. })
    ));
}

#[test]
fn undone_setting_gets_its_own_old_value_or_the_default() {
    // The internal topic shows the defaults.
    let fixture = format!("{SMALL}p3 led b1 of 1 isr 1 internal\nsetting retention.ms 604800000\n");
    let check = |own: &str, value: &str, expected: &Expect| {
        let mut cluster = Cluster::parse(&format!("{fixture}{own}"));
        let plan = cluster.plan(&setting("retention.ms", Some(value))).unwrap();
        let change = cluster.carry_out(plan);
        cluster.set_own("retention.ms", value);
        let undo = show(cluster.plan(&ChangeRequest::Undo { change }));
        cluster.set_own("retention.ms", "5");
        expected.assert_eq(&(undo + &show(cluster.plan(&ChangeRequest::Undo { change }))));
    };

    check(
        "",
        "1209600000",
        &expect![[r#"
        data-loss
          set t1 retention.ms 1209600000->-
          warning: DeletesRecords
        refused: ChangedSince(ChangedSince { settings: ["retention.ms of t1"], partitions: {} })
    "#]],
    );

    check(
        "",
        "86400000",
        &expect![[r#"
        reversible
          set t1 retention.ms 86400000->-
        refused: ChangedSince(ChangedSince { settings: ["retention.ms of t1"], partitions: {} })
    "#]],
    );

    check(
        "own retention.ms 1000\n",
        "86400000",
        &expect![[r#"
        data-loss
          set t1 retention.ms 86400000->1000
          warning: DeletesRecords
        refused: ChangedSince(ChangedSince { settings: ["retention.ms of t1"], partitions: {} })
    "#]],
    );

    let reset = Cluster::parse(&format!("{fixture}own retention.ms 1000\n"))
        .plan(&setting("retention.ms", None));
    expect![[r#"
        reversible
          set t1 retention.ms 1000->-
          disk of b3 from 50 to 100 %
          warning: DiskFills { broker: BrokerId(1), within_s: 16, fits_ms: None }
    "#]]
    .assert_eq(&show(reset));
}

#[test]
fn settings_of_brokers_keep_kafkas_limits_and_can_be_undone() {
    let values = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    };
    let effective = values(&[
        ("num.io.threads", "8"),
        ("log.retention.ms", "604800000"),
        ("message.max.bytes", "1048588"),
    ]);

    let with_own = |own| {
        Arc::new(BrokerSettings {
            effective: effective.clone(),
            own,
            shared: BTreeMap::new(),
        })
    };
    let mut cluster = Cluster::parse(SMALL);
    cluster.readings.broker_settings = (1..=4)
        .map(|id| (BrokerId(id), with_own(BTreeMap::new())))
        .collect();
    let request = |broker: Option<i32>, name: &str, value: &str| ChangeRequest::BrokerSetting {
        broker: broker.map(BrokerId),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };

    let mut texts: Vec<String> = [
        request(Some(2), "num.io.threads", "17"),
        request(Some(2), "message.max.bytes", "2MB"),
        request(None, "message.max.bytes", "2MB"),
        request(None, "message.max.bytes", "1MB"),
        request(None, "log.retention.ms", "1d"),
        request(None, "unclean.leader.election.enable", "true"),
        request(None, "min.insync.replicas", "3"),
    ]
    .iter()
    .map(|request| show(cluster.plan(request)))
    .collect();

    let change = cluster.carry_out(
        cluster
            .plan(&request(Some(2), "num.io.threads", "16"))
            .unwrap(),
    );
    cluster
        .readings
        .broker_settings
        .insert(BrokerId(2), with_own(values(&[("num.io.threads", "16")])));

    texts.push(show(cluster.plan(&ChangeRequest::Undo { change })));
    texts.push(show(cluster.plan(&request(None, "num.io.threads", "12"))));
    expect![[r#"
        refused: InvalidValue { name: "num.io.threads", value: "17", allowed: "4 to 16, because b2 has 8, and Kafka at most halves or doubles it" }

        refused: OnlyForAllBrokers { name: "message.max.bytes", nearest: BrokerSetting { broker: None, name: "message.max.bytes", value: Some("2MB") } }

        reversible
          set all message.max.bytes -->2000000

        reversible
          set all message.max.bytes -->1000000
          warning: RefusesLargeBatches

        data-loss
          set all log.retention.ms -->86400000
          warning: DeletesRecords

        data-loss
          set all unclean.leader.election.enable -->true
          warning: UncleanElections

        refused: InvalidValue { name: "min.insync.replicas", value: "3", allowed: "at most 2, because a partition has only this many replicas in sync" }

        reversible
          set b2 num.io.threads 16->-

        reversible
          set all num.io.threads -->12
              b2 num.io.threads 16->-
    "#]]
    .assert_eq(&texts.join("\n"));
}

#[test]
fn topics_of_other_tools_are_changed_there() {
    let mut cluster = Cluster::parse(SMALL);
    cluster.policy.change.owners = [("t*".to_owned(), TopicOwner::Strimzi)].into();
    let requests = [replicas(3), setting("retention.ms", Some("1d"))];
    let mut texts: Vec<String> = requests
        .iter()
        .map(|request| show(cluster.plan(request)))
        .collect();
    cluster.policy.change.owners = [("new".to_owned(), TopicOwner::Terraform)].into();
    let new = ChangeRequest::Create {
        topic: topic("new"),
        partitions: 2,
        profile: TopicProfile::Standard,
    };

    texts.push(show(cluster.plan(&new)));
    texts.push(show(cluster.plan(&ChangeRequest::Drain {
        broker: BrokerId(2),
    })));
    expect![[r#"
        refused: OwnedByTool { topic: TopicName("t1"), tool: Strimzi, patch: "kind: KafkaTopic\nmetadata:\n  name: t1\nspec:\n  replicas: 3\n" }

        refused: OwnedByTool { topic: TopicName("t1"), tool: Strimzi, patch: "kind: KafkaTopic\nmetadata:\n  name: t1\nspec:\n  config:\n    retention.ms: 86400000\n" }

        refused: OwnedByTool { topic: TopicName("new"), tool: Terraform, patch: "resource \"kafka_topic\" \"new\" {\n  partitions         = 2\n  replication_factor = 3\n  config = {\n    \"min.insync.replicas\" = \"2\"\n  }\n}\n" }

        costly
          set b1,b2,b3,b4 leader.replication.throttled.rate -->50000000
              b1,b2,b3,b4 follower.replication.throttled.rate -->50000000
              t1 leader.replication.throttled.replicas -->0:1,0:2,1:1,1:2
              t1 follower.replication.throttled.replicas -->0:4,1:3
          reassign p0 1,2->1,4 p1 1,2->1,3
          set b1,b2,b3,b4 leader.replication.throttled.rate -->-
              b1,b2,b3,b4 follower.replication.throttled.rate -->-
              t1 leader.replication.throttled.replicas -->-
              t1 follower.replication.throttled.replicas -->-
          2000000000 bytes, 40 s, disk of b3 from 50 to 51 %, b1 moves 2000000000, racks from 2 to 2
    "#]].assert_eq(&texts.join("\n"));
}

#[test]
fn drained_broker_stays_empty_until_it_is_returned() {
    let mut cluster = Cluster::parse(SMALL);
    let drain = ChangeRequest::Drain {
        broker: BrokerId(1),
    };
    let back = ChangeRequest::Return {
        broker: BrokerId(1),
    };
    let mut texts = vec![show(cluster.plan(&back))];
    let before = cluster.replicas();

    for request in [&drain, &replicas(4), &back, &back] {
        let plan = cluster.plan(request);
        texts.push(show(plan.clone()));
        if let Ok(plan) = plan {
            cluster.carry_out(plan);
        }
    }

    assert_eq!(cluster.replicas(), before);
    expect![[r#"
        refused: NotDrained { broker: BrokerId(1) }

        costly
          set b1,b2,b3,b4 leader.replication.throttled.rate -->50000000
              b1,b2,b3,b4 follower.replication.throttled.rate -->50000000
              t1 leader.replication.throttled.replicas -->0:1,0:2,1:1,1:2,2:3,2:1
              t1 follower.replication.throttled.replicas -->0:4,1:3,2:2
          reassign p0 1,2->4,2 p1 1,2->2,3 p2 3,1->3,2
          move leaders p0 1,2->4,2 p1 1,2->2,3
          set b1,b2,b3,b4 leader.replication.throttled.rate -->-
              b1,b2,b3,b4 follower.replication.throttled.rate -->-
              t1 leader.replication.throttled.replicas -->-
              t1 follower.replication.throttled.replicas -->-
          3000000000 bytes, 40 s, disk of b2 from 50 to 51 %, b1 moves 2000000000, leaders from 266 to 133 %, racks from 2 to 2

        refused: TooFewBrokers { topic: "t1", needed: 4, available: 3, excluded: ExcludedBrokers { drained: {BrokerId(1)}, maintenance: {} }, nearest: Some(Replicas { topic: TopicName("t1"), count: 3, internal: false }) }

        costly
          set b1,b2,b3,b4 leader.replication.throttled.rate -->50000000
              b1,b2,b3,b4 follower.replication.throttled.rate -->50000000
              t1 leader.replication.throttled.replicas -->0:4,0:2,1:2,1:3,2:3,2:2
              t1 follower.replication.throttled.replicas -->0:1,1:1,2:1
          reassign p0 4,2->1,2 p1 2,3->1,2 p2 3,2->3,1
          move leaders p0 4,2->1,2 p1 2,3->1,2
          set b1,b2,b3,b4 leader.replication.throttled.rate -->-
              b1,b2,b3,b4 follower.replication.throttled.rate -->-
              t1 leader.replication.throttled.replicas -->-
              t1 follower.replication.throttled.replicas -->-
          3000000000 bytes, 60 s, disk of b1 from 50 to 53 %, b1 moves 3000000000, leaders from 100 to 200 %, racks from 2 to 2

        refused: NothingToChange
    "#]].assert_eq(&texts.join("\n"));
}

#[test]
fn refused_drain_names_the_topic_and_a_lower_factor() {
    let cluster = "broker b1\nbroker b2\nbroker b3\np0 led b1 of 1,2,3 isr 1,2,3 min 2 internal\n";
    let drain = ChangeRequest::Drain {
        broker: BrokerId(1),
    };
    check_refusal(
        cluster,
        &drain,
        r#"TooFewBrokers { topic: "t9", needed: 3, available: 2, excluded: ExcludedBrokers { drained: {}, maintenance: {} }, nearest: Some(Replicas { topic: TopicName("t9"), count: 2, internal: true }) }"#,
    );

    check_refusal(
        &cluster.replace("min 2", "min 3"),
        &drain,
        r#"TooFewBrokers { topic: "t9", needed: 3, available: 2, excluded: ExcludedBrokers { drained: {}, maintenance: {} }, nearest: None }"#,
    );
}

#[test]
fn returned_broker_gets_replicas_even_if_nothing_moves_back() {
    let mut cluster = Cluster::parse(SMALL);
    // All partitions have other replicas than after the drain.
    for request in [
        ChangeRequest::Drain {
            broker: BrokerId(1),
        },
        replicas(3),
    ] {
        let plan = cluster.plan(&request).unwrap();
        cluster.carry_out(plan);
    }

    assert!(matches!(
        cluster.plan(&replicas(4)),
        Err(ChangeRefusal::TooFewBrokers { available: 3, .. })
    ));
    let back = ChangeRequest::Return {
        broker: BrokerId(1),
    };
    let plan = cluster.plan(&back).unwrap();
    assert_eq!((plan.risk, plan.steps.len()), (Risk::Reversible, 0));
    let change = requested(Arc::new(plan.clone()));
    assert_eq!((change.status, change.steps_done), (ChangeStatus::Done, 1));
    cluster.carry_out(plan);
    assert!(cluster.plan(&replicas(4)).is_ok());

    assert_eq!(cluster.plan(&back), Err(ChangeRefusal::NothingToChange));
}

/// Returns a change that needs no approval.
fn requested(plan: Arc<ChangePlan>) -> Change {
    Change::new(
        plan,
        Person("ada".to_owned()).into(),
        0,
        0,
        LogTime::default(),
    )
}

#[test]
fn throttle_of_somebody_else_is_restored() {
    let mut cluster = Cluster::parse(SMALL);
    let now = LogTime::default().plus(READ_WITHIN);
    let set = |cluster: &mut Cluster, rate: &str, replicas: &str| {
        let own = [(THROTTLE_RATES[0].to_owned(), rate.to_owned())].into();
        let settings = BrokerSettings {
            own,
            ..BrokerSettings::default()
        };
        cluster
            .readings
            .broker_settings
            .insert(BrokerId(2), Arc::new(settings));
        cluster.set_own(THROTTLED_REPLICAS[1], replicas);
    };

    set(&mut cluster, "7000000", "*");
    let mut change = requested(Arc::new(cluster.plan(&replicas(3)).unwrap()));
    change.foreign_throttles = foreign_throttles(&change.plan, &cluster.readings, [].iter(), now);
    let cleanup = ChangePlan {
        steps: change.cleanup().into_iter().collect(),
        finally: None,
        ..(*change.plan).clone()
    };
    expect![[r#"
        costly
          set b1,b3,b4 leader.replication.throttled.rate -->-
              b1,b2,b3,b4 follower.replication.throttled.rate -->-
              b2 leader.replication.throttled.rate -->7000000
              t1 leader.replication.throttled.replicas -->-
              t1 follower.replication.throttled.replicas -->*
          3000000000 bytes, 40 s, disk of b2 from 50 to 51 %, b1 moves 2000000000, racks from 2 to 3
    "#]]
    .assert_eq(&show(Ok(cleanup)));

    // For a moment after the change has removed its throttle, the readings still contain that
    // throttle.
    set(&mut cluster, "50000000", "0:3");
    let found = |at| {
        let change = Change {
            unthrottled_at: Some(at),
            ..change.clone()
        };
        foreign_throttles(
            &change.plan,
            &cluster.readings,
            [change.clone()].iter(),
            now,
        )
    };

    assert_eq!(found(now), change.foreign_throttles);
    assert_ne!(found(LogTime::default()), change.foreign_throttles);
}

#[test]
fn change_must_end_before_it_is_undone() {
    let change = ChangeId(IncidentId(4));
    let broker = BrokerId(1);
    let plan = Arc::new(
        Cluster::parse(SMALL)
            .plan(&ChangeRequest::Drain { broker })
            .unwrap(),
    );
    let check = |request: &ChangeRequest, status: ChangeStatus| {
        check_undo(
            request,
            &[(
                change,
                Change {
                    status,
                    ..requested(Arc::clone(&plan))
                },
            )]
            .into(),
        )
    };

    for request in [
        ChangeRequest::Undo { change },
        ChangeRequest::Return { broker },
    ] {
        assert_eq!(
            check(&request, ChangeStatus::Running),
            Err(ChangeRefusal::NotEnded { change })
        );
        assert_eq!(check(&request, ChangeStatus::Done), Ok(()));
    }

    assert_eq!(
        check(
            &ChangeRequest::Return {
                broker: BrokerId(2)
            },
            ChangeStatus::Running
        ),
        Ok(())
    );
}

#[test]
fn settings_that_can_harm_clients_need_an_approval() {
    let cluster = Cluster::parse(
        "broker b1\nbroker b2\nbroker b3\np0 led b1 of 1,2,3 isr 1,2,3 min 2\n\
         setting max.message.bytes 1048588\nsetting min.insync.replicas 2\n",
    );
    let cases = [
        ("max.message.bytes", "5MB", None),
        (
            "max.message.bytes",
            "5",
            Some(ChangeWarning::RefusesLargeBatches),
        ),
        ("min.insync.replicas", "1", Some(ChangeWarning::FewerAcks)),
        (
            "min.insync.replicas",
            "3",
            Some(ChangeWarning::NoReplicaToSpare {
                replicas: 3,
                min_isr: 3,
            }),
        ),
    ];

    for (name, value, warning) in cases {
        let plan = cluster.plan(&setting(name, Some(value))).unwrap();
        assert_eq!(
            (plan.risk, plan.warnings.first()),
            (Risk::Reversible, warning.as_ref()),
            "{name}={value}"
        );
        assert!(plan.warnings.iter().all(ChangeWarning::needs_approval));
    }
}

#[test]
fn leaders_of_a_new_topic_are_even_in_uneven_racks() {
    let request = ChangeRequest::Create {
        topic: topic("new"),
        partitions: 12,
        profile: TopicProfile::Standard,
    };
    let plan = Cluster::parse(SMALL).plan(&request).unwrap();
    let [ChangeStep::CreateTopic(created)] = &plan.steps[..] else {
        panic!("{plan:?}")
    };

    let led = |broker: i32| {
        created
            .replicas
            .iter()
            .filter(|replicas| replicas[0] == BrokerId(broker))
            .count()
    };
    assert_eq!([1, 2, 3, 4].map(led), [3, 3, 3, 3]);
}

#[test]
fn undo_restores_only_what_is_still_as_the_change_left_it() {
    let mut cluster = Cluster::parse(SMALL);
    let plan = cluster.plan(&replicas(3)).unwrap();
    let change = cluster.carry_out(plan);
    cluster.set_replicas(0, &[2, 1, 3]);
    cluster.set_replicas(1, &[1, 2, 4]);
    let undo = cluster.plan(&ChangeRequest::Undo { change });
    expect![[r#"
        costly
          reassign p2 3,1,2->3,1
          0 bytes, racks from 3 to 2
          warning: ChangedSince(ChangedSince { settings: [], partitions: {"t1": {0, 1}} })
    "#]]
    .assert_eq(&show(undo));

    let more = ChangeRequest::Partitions {
        topic: topic("t1"),
        count: PartitionCount::By(1),
    };
    let plan = cluster.plan(&more).unwrap();
    let change = cluster.carry_out(plan);
    assert_eq!(
        cluster.plan(&ChangeRequest::Undo { change }),
        Err(ChangeRefusal::CannotUndo { change })
    );

    let change = ChangeId(IncidentId(99));
    assert_eq!(
        cluster.plan(&ChangeRequest::Undo { change }),
        Err(ChangeRefusal::UnknownChange { change })
    );
}

#[test]
fn balanced_leaders_move_no_data() {
    let cluster = "broker b1\nbroker b2\np0..p3 led b1 of 1,2 isr 1,2 min 1\nsize 1000000000\n";
    check(
        cluster,
        &ChangeRequest::Balance {
            what: BalanceGoal::Leaders,
            bytes_max: None,
        },
        &expect![[r#"
        reversible
          move leaders p0 1,2->2,1 p1 1,2->2,1
          0 bytes, leaders from 200 to 100 %
    "#]],
    );
}

#[test]
fn rollback_file_may_name_the_only_log_directory() {
    let cluster = Cluster::parse(SMALL);
    let plan = |dir: &str| {
        let entry = serde_json::json!(
            {"topic": "t1", "partition": 0, "replicas": [4, 2], "log_dirs": [dir, "any"]}
        );
        let file = format!(r#"{{"partitions":[{entry}]}}"#);
        cluster
            .plan(&read_reassignment(&file).unwrap())
            .map(|plan| plan.steps)
    };

    let only = &cluster.readings.log_dirs[&BrokerId(4)].dirs()[0].path;
    assert_eq!(plan(only).unwrap(), plan("any").unwrap());
    assert!(
        matches!(plan("/other"), Err(ChangeRefusal::InvalidValue { value, .. }) if value == "/other")
    );
}

#[test]
fn reassignment_file_is_read_and_written() {
    let text = r#"{"version":1,"partitions":[{"topic":"t1","partition":0,"replicas":[4,2],"log_dirs":["any","any"]},
        {"topic":"t1","partition":2,"replicas":[3,1]}]}"#;
    let request = read_reassignment(text).unwrap();
    let cluster = Cluster::parse(SMALL);
    let plan = cluster.plan(&request);
    expect![[r#"
        costly
          set b1,b2,b4 leader.replication.throttled.rate -->50000000
              b1,b2,b4 follower.replication.throttled.rate -->50000000
              t1 leader.replication.throttled.replicas -->0:1,0:2
              t1 follower.replication.throttled.replicas -->0:4
          reassign p0 1,2->4,2
          move leaders p0 1,2->4,2
          set b1,b2,b4 leader.replication.throttled.rate -->-
              b1,b2,b4 follower.replication.throttled.rate -->-
              t1 leader.replication.throttled.replicas -->-
              t1 follower.replication.throttled.replicas -->-
          1000000000 bytes, 20 s, disk of b4 from 50 to 51 %, b4 moves 1000000000, leaders from 266 to 133 %, racks from 2 to 2
    "#]].assert_eq(&show(plan.clone()));

    expect![[r#"{"version":1,"partitions":[{"topic":"t1","partition":0,"replicas":[4,2]}]}"#]]
        .assert_eq(&write_reassignment(&plan.unwrap(), cluster.metadata()));
    let error = |text: &str| read_reassignment(text).unwrap_err().to_string();
    let errors = [
        error("{}"),
        error(r#"{"version":2,"partitions":[]}"#),
        error(&text.replace("\"partition\":2", "\"partition\":0")),
        error(&text.replace("[\"any\",", "[")),
        error(&text.replace("\"t1\"", "\"t 1\"")),
    ];

    expect![[r#"
        this is not the JSON of kafka-reassign-partitions: missing field `partitions`
        version 2 of the file format is unknown: Tanist reads version 1
        t1-0 is listed twice: remove one of the entries
        t1-0 does not have one entry in log_dirs for each replica: correct or remove log_dirs
        "t 1" is not the name of a topic"#]]
    .assert_eq(&errors.join("\n"));
    let refusals = [
        text.replace("[4,2]", "[4,4]"),
        text.replace("[4,2]", "[4,7]"),
        text.replace(":2,", ":8,"),
    ];

    let refusal = |text: &String| show(cluster.plan(&read_reassignment(text).unwrap()));
    expect![[r#"
        refused: InvalidReplicas { topic: TopicName("t1"), number: 0 }

        refused: UnknownBroker { broker: BrokerId(7), known: [BrokerId(1), BrokerId(2), BrokerId(3), BrokerId(4)] }

        refused: UnknownPartition { topic: TopicName("t1"), number: 8 }
    "#]]
    .assert_eq(&refusals.iter().map(refusal).collect::<Vec<_>>().join("\n"));
}

#[test]
fn added_partitions_are_done_only_when_metadata_shows_them() {
    let mut cluster = Cluster::parse(SMALL);
    let request = ChangeRequest::Partitions {
        topic: topic("t1"),
        count: PartitionCount::By(1),
    };
    let plan = cluster.plan(&request).unwrap();
    let next = |cluster: &Cluster| next_of(&plan, 1, cluster.metadata());
    assert_eq!(next(&cluster), NextStep::Reassigning { partitions_left: 1 });

    cluster.finish(&plan.steps[0]);
    assert_eq!(next(&cluster), NextStep::Done);
}

#[test]
fn cancelled_reassignments_begin_again_and_foreign_moves_stay() {
    let mut cluster = Cluster::parse(SMALL);
    let plan = cluster.plan(&replicas(3)).unwrap();
    let next = |cluster: &Cluster, steps_done| next_of(&plan, steps_done, cluster.metadata());
    assert!(matches!(
        next(&cluster, 0),
        NextStep::Send {
            index: 0,
            step: ChangeStep::ChangeSettings { .. }
        }
    ));

    let NextStep::Send { index: 1, step } = next(&cluster, 1) else {
        panic!("no reassignment")
    };

    cluster.begin(&step);
    assert_eq!(
        next(&cluster, 2),
        NextStep::Reassigning { partitions_left: 3 }
    );
    assert_eq!(
        next(&cluster, 1),
        NextStep::Reassigning { partitions_left: 3 },
        "the response was lost"
    );

    // A failover has changed the order, somebody has cancelled the reassignment, and a tool has
    // moved another partition.
    cluster.set_replicas(0, &[2, 1]);
    cluster.set_replicas(1, &[1, 4]);
    let NextStep::Send {
        index: 1,
        step: ChangeStep::Reassign { partitions },
    } = next(&cluster, 2)
    else {
        panic!("not sent again")
    };

    assert_eq!(partitions.len(), 1);
    assert_eq!(
        (partitions[0].partition.number, &partitions[0].from),
        (0, &vec![BrokerId(2), BrokerId(1)])
    );
    cluster.finish(&step);
    assert_eq!(next(&cluster, 2), NextStep::Done);
}

#[test]
fn demotion_spreads_leaders_and_names_those_that_stay() {
    let cluster = "broker b1\n\
                   broker b2\n\
                   broker b3\n\
                   p0..p3 led b1 of 1,2,3 isr 1,2,3\n\
                   p4 led b1 of 1,2,3 isr 1\n\
                   p5 led b3 of 1,2,3 isr 2,3\n\
                   p6 led b2 of 2,1,3 isr 1,2,3\n";
    let request = ChangeRequest::Demote {
        brokers: [BrokerId(1)].into(),
        end: Default::default(),
    };

    check(
        cluster,
        &request,
        &expect![[r#"
            reversible
              move leaders p0 1,2,3->2,3,1 p1 1,2,3->2,3,1 p2 1,2,3->2,3,1 p3 1,2,3->3,2,1 p5 1,2,3->3,2,1
              warning: KeepsLeading { partitions: {"t1": {4}} }
        "#]],
    );
}

#[test]
fn promotion_needs_a_demoted_broker_that_is_in_sync() {
    let mut cluster = Cluster::parse("broker b1\nbroker b2\np0 led b2 of 2,1 isr 2\n");
    let broker = BrokerId(1);
    let request = ChangeRequest::Promote {
        brokers: [BrokerId(1)].into(),
    };
    assert_eq!(
        cluster.plan(&request),
        Err(ChangeRefusal::NotDemoted { broker })
    );

    cluster.work.demoted.insert(broker);
    cluster
        .work
        .orders_before_demotion
        .insert(partition(0), vec![broker, BrokerId(2)]);
    assert!(matches!(
        cluster.plan(&request),
        Err(ChangeRefusal::Unhealthy { .. })
    ));
}

#[test]
fn drain_without_a_leader_names_the_awaited_broker() {
    let cluster =
        Cluster::parse("broker b1 fenced\nbroker b2\nbroker b3\np0 led none of 1,2 isr 1\n");
    for broker in [1, 2].map(BrokerId) {
        let refusal = cluster.plan(&ChangeRequest::Drain { broker });
        let Err(ChangeRefusal::NoLeaderToFetchFrom { awaited, .. }) = &refusal else {
            panic!("{refusal:?}");
        };
        assert!(awaited.iter().eq(&[BrokerId(1)]));
    }
}

#[test]
fn drain_does_not_call_a_broker_with_hidden_replicas_empty() {
    let mut cluster = Cluster::parse(SMALL);
    let hidden = tanist_failover::fixture::hidden_payroll_on(1, Timestamp(2));
    cluster.readings.note_log_dirs(&hidden);
    let drain = ChangeRequest::Drain {
        broker: BrokerId(1),
    };

    cluster.carry_out(cluster.plan(&drain).unwrap());
    cluster.readings.note_log_dirs(&hidden);
    let again = cluster.plan(&drain);
    assert!(
        matches!(again, Err(ChangeRefusal::HiddenPartitions(_))),
        "{again:?}"
    );
}

#[test]
fn more_partitions_warn_of_streams_applications() {
    // t1 grows from 3 to 4 partitions.
    let warnings = |changelog: &str, groups: &[(&str, &str)]| {
        let mut cluster =
            Cluster::parse(&format!("{SMALL}{changelog} led b1 of 1 isr 1 internal\n"));
        let mut metadata = cluster.metadata().clone();
        metadata.topics.values_mut().last().unwrap().name = "app-v2-sums-changelog".to_owned();
        cluster.set_metadata(metadata);
        for (group, input) in groups {
            Arc::make_mut(&mut cluster.work.topics_by_group)
                .insert((*group).to_owned(), [(*input).to_owned()].into());
        }

        let request = ChangeRequest::Partitions {
            topic: topic("t1"),
            count: PartitionCount::To(4),
        };
        let mut warnings = cluster.plan(&request).unwrap().warnings;
        warnings.retain(ChangeWarning::needs_approval);
        warnings
    };

    let applications = ["app-v2".to_owned()].into();
    assert_eq!(
        warnings("p0..p2", &[("app-v2", "t1")]),
        [ChangeWarning::StopsStreams { applications }]
    );
    assert_eq!(warnings("p0..p3", &[("app-v2", "t1")]), []);
    assert_eq!(warnings("p0..p2", &[("app", "t1"), ("app-v2", "t2")]), []);
    assert!(matches!(
        warnings("p0..p2", &[])[..],
        [ChangeWarning::MayStopStreams { .. }]
    ));
}
