//! Checks the output of `tanist brokers`, `tanist partitions` and `tanist restart-check`.

use std::collections::BTreeSet;
use std::time::Duration;

use expect_test::expect;

use super::shows;
use tanist_model::answer::impact::TopicCounts;
use tanist_model::answer::replication::{
    BrokerReplicasView, BrokersView, Lag, PartitionCounts, PartitionView, PartitionsView,
    ReplicaView,
};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::restart_check::{RestartCheckView, RestartObjection};
use tanist_model::basics::ids::{ControllerId, Rack};
use tanist_model::fixture::{PLAN, b};
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::operator::query::PartitionProblem;

const LAG: Lag = Lag {
    records: 12_340,
    time: Duration::from_secs(41),
};

#[test]
fn brokers_begin_with_those_that_are_down() {
    shows(
        &OperatorResponse::Brokers(brokers()),
        expect![[r#"
        b2 is fenced and b4 is unreachable; 61 of 240 replicas not in sync

        BROKER  RACK  STATE        LEADS  REPLICAS  NOT IN SYNC  SIZE     FARTHEST BEHIND
        b1      r1    active       20     60        0            12 GB    -
        b2      r2    fenced       20     60        60           unknown  unknown
        b3      r3    active       20     60        1            12 GB    orders-7: 12340 records, 41 s
        b4      r4    unreachable  20     60        0            12 GB    unknown
    "#]],
    );
}

#[test]
fn healthy_brokers_are_one_sentence_and_a_table() {
    let mut view = brokers();
    view.metadata_age = Duration::from_millis(61_200);
    view.brokers.truncate(1);
    shows(
        &OperatorResponse::Brokers(view),
        expect![[r#"
        all brokers are active; all replicas are in sync
        THIS IS 1 min 1 s OLD, because Tanist cannot read the cluster's metadata: see `tanist status`

        BROKER  RACK  STATE   LEADS  REPLICAS  NOT IN SYNC  SIZE   FARTHEST BEHIND
        b1      r1    active  20     60        0            12 GB  -
    "#]],
    );
}

#[test]
fn partitions_show_problem_and_replicas_that_are_behind() {
    shows(
        &OperatorResponse::Partitions(Box::new(partitions())),
        expect![[r#"
            60 partitions: 1 has no leader that responds, 1 refuses acks=all writes, 3 are under-replicated and 2 have a
              lagging replica
            Start any broker that is down with its disks if you can. Otherwise, recover first (`tanist recover --all`),
              and replace brokers or disks only afterwards.

            PARTITION  PROBLEM                  LEADER  IN SYNC     BEHIND
            orders-7   no leader                none    b1          b2 (lag unknown), b3 (lag unknown)
            orders-2   refuses acks=all writes  b1      b1          b2 (lag unknown), b3 (12340 records, 41 s)
            orders-3   at min ISR               b1      b1, b2      b3 (12340 records, 41 s)
            orders-4   lagging                  b1      b1, b2, b3  b3 (12340 records, 41 s)
            orders-9   being reassigned         b1      b1, b2      b3
            and 55 more: narrow the list, or add --all in a terminal
        "#]],
    );
}

#[test]
fn unreachable_leader_is_not_called_missing() {
    let mut offline = partitions().partitions.remove(0);
    offline.leader = Some(b(1));

    assert_eq!(
        crate::render::problem_text(&offline),
        Some("leader unreachable")
    );
}

#[test]
fn empty_list_says_what_is_well() {
    let counts = PartitionCounts {
        partitions: 60,
        under_replicated: 2,
        ..PartitionCounts::default()
    };
    let view = PartitionsView {
        problem: Some(PartitionProblem::Offline),
        counts,
        ..PartitionsView::default()
    };

    shows(
        &OperatorResponse::Partitions(Box::new(view)),
        expect![[r#"
        every partition has a leader
    "#]],
    );
}

fn brokers() -> BrokersView {
    let broker = |id, state, replicas_out_of_sync, lag, slowest: Option<&str>| BrokerReplicasView {
        id: b(id),
        rack: Some(Rack(format!("r{id}"))),
        state,
        unreachable: id == 4,
        finding: None,
        partitions_led: 20,
        replicas: 60,
        replicas_out_of_sync,
        lag,
        slowest_partition: slowest.map(str::to_owned),
        log_bytes: (id != 2).then_some(12_340_000_000),
        bytes_in_per_s: None,
        disk_percent: None,
    };

    let brokers = vec![
        broker(1, BrokerState::Active, 0, Some(Lag::default()), None),
        broker(2, BrokerState::Fenced, 60, None, None),
        broker(3, BrokerState::Active, 1, Some(LAG), Some("orders-7")),
        broker(4, BrokerState::Active, 0, None, None),
    ];
    BrokersView {
        metadata_age: Duration::from_millis(200),
        partitions_age: Duration::from_millis(200),
        brokers,
    }
}

fn partitions() -> PartitionsView {
    let partition = |number,
                     leader: Option<i32>,
                     in_sync: [bool; 3],
                     lags: [Option<Lag>; 3],
                     problems: &[_]| PartitionView {
        topic: "orders".to_owned(),
        partition: number,
        leader: leader.map(b),
        replicas: (1..)
            .zip(in_sync)
            .zip(lags)
            .map(|((id, in_sync), lag)| ReplicaView {
                broker: b(id),
                in_sync,
                lag,
            })
            .collect(),
        min_isr: Some(2),
        reassigning: number == 9,
        problems: problems.to_vec(),
    };

    let none = Some(Lag::default());
    let partitions = vec![
        partition(
            7,
            None,
            [true, false, false],
            [None; 3],
            &[PartitionProblem::Offline],
        ),
        partition(
            2,
            Some(1),
            [true, false, false],
            [None, None, Some(LAG)],
            &[PartitionProblem::UnderMinIsr],
        ),
        partition(
            3,
            Some(1),
            [true, true, false],
            [None, none, Some(LAG)],
            &[
                PartitionProblem::AtMinIsr,
                PartitionProblem::UnderReplicated,
                PartitionProblem::Lagging,
            ],
        ),
        partition(
            4,
            Some(1),
            [true, true, true],
            [None, none, Some(LAG)],
            &[PartitionProblem::Lagging],
        ),
        partition(9, Some(1), [true, true, false], [None, none, none], &[]),
    ];

    let counts = PartitionCounts {
        partitions: 60,
        offline: 1,
        under_min_isr: 1,
        at_min_isr: 1,
        under_replicated: 3,
        lagging: 2,
        reassigning: 1,
    };

    PartitionsView {
        metadata_age: Duration::from_millis(200),
        partitions_age: Duration::from_millis(200),
        counts,
        partitions,
        ..PartitionsView::default()
    }
}

#[test]
fn restart_check_names_what_speaks_against_it() {
    let partitions =
        |numbers: &[i32]| [("orders".to_owned(), numbers.iter().copied().collect())].into();
    let reasons = vec![
        RestartObjection::Offline {
            partitions: partitions(&[7]),
        },
        RestartObjection::UnderMinIsr {
            partitions: partitions(&[0, 1, 2, 9]),
        },
        RestartObjection::NotInSync {
            broker: b(1),
            partitions: partitions(&[0, 1, 2, 9]),
            lag: Some(LAG),
        },
        RestartObjection::NotInSync {
            broker: b(3),
            partitions: partitions(&[7]),
            lag: None,
        },
        RestartObjection::NoSpareReplica {
            partitions: partitions(&[4]),
        },
        RestartObjection::UnknownMinIsr {
            topics: ["a".to_owned(), "b".to_owned()].into(),
        },
        RestartObjection::ControllerMajority {
            not_following: [ControllerId(1), ControllerId(3)].into(),
        },
        RestartObjection::ControllerMajority {
            not_following: BTreeSet::new(),
        },
        RestartObjection::PlanRunning { plan: PLAN },
        RestartObjection::OldMetadata {
            age: Some(Duration::from_secs(9)),
        },
        RestartObjection::UnknownBroker {
            known: [b(1), b(3)].into(),
        },
        RestartObjection::NoMajority,
    ];

    let view = |reasons: Vec<RestartObjection>, is_down, relieved| RestartCheckView {
        broker: b(2),
        may_restart: reasons.is_empty(),
        has_lost_records: false,
        reasons,
        is_down,
        impacts: Vec::new(),
        relieved,
    };
    shows(
        &OperatorResponse::RestartCheck(view(reasons, false, TopicCounts::new())),
        expect![[r#"
            NO, do not restart b2 now:
              1 partition would have no leader: orders-7
              4 partitions would refuse acks=all writes: orders-0..2, orders-9
              b1 is not in sync with 4 partitions that b2 also has: orders-0..2, orders-9 (12340 records, 41 s behind)
              b3 is not in sync with 1 partition that b2 also has: orders-7
              1 partition would stop, because every replica is needed: orders-4. Add a replica to these topics, or accept
                the interruption with --accept-interruption
              Tanist cannot read min.insync.replicas of a, b: see `tanist status`
              b2 is also a controller, and the others would have no majority: the active controller has lost contact with
                k1 and k3
              b2 is also a controller, and the others would have no majority
              Tanist is changing the cluster (details: tanist plan show 5e5e5e5e5e5e)
              the cluster's metadata is 9 s old, so Tanist cannot tell: see `tanist status`
              b2 is not registered with Kafka; the brokers are b1 and b3
              Tanist has no majority, so it may not know which brokers work: see `tanist status`
        "#]],
    );

    let yes = |is_down, relieved: TopicCounts| {
        OperatorResponse::RestartCheck(view(vec![], is_down, relieved))
    };
    shows(
        &yes(false, TopicCounts::new()),
        expect![[r#"
        yes, b2 may be restarted now
    "#]],
    );

    shows(
        &yes(true, TopicCounts::new()),
        expect![[r#"
            yes, b2 may be restarted now. It serves no clients: start it, or restart it if it runs.
        "#]],
    );
    shows(
        &yes(false, [("orders".to_owned(), 4)].into()),
        expect![[r#"
            yes, b2 may be restarted now. 4 partitions of orders refuse writes because of it. Without it, writes work
              again.
        "#]],
    );
}

#[test]
fn old_partitions_of_a_large_cluster_are_no_failure() {
    let [fresh, old] = [1, 25].map(Duration::from_secs);
    let note = format!("{:?}", crate::render::age_note(fresh, old));
    assert!(
        note.contains("read 25 s ago") && !note.contains("cannot"),
        "{note}"
    );
    assert!(crate::render::age_note(fresh, fresh).is_none());
}
