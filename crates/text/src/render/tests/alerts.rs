//! Checks the texts of alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use expect_test::{Expect, expect};

use crate::render::alerts::{
    AffectedPartitions, AlertText, BrokerData, Failback, FailedBroker, Outage, Recovery, Response,
    StuckFollowers, cluster, controllers_down, new_connections_fail, outage,
    slow_replication_alert,
};
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{BrokerId, ControllerId, IncidentId};
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::ProbeError;
use tanist_model::failover::ruling::Objection;
use tanist_model::fixture::{ORDERS, PLAN, b, orders};
use tanist_model::kafka::authentication::AuthenticationFailure;
use tanist_model::kafka::metadata::{
    BrokerState, ClusterMetadata, PartitionSet, Registration, Topic,
};
use tanist_model::kafka::throttle::SlowReplication;

fn metadata() -> ClusterMetadata {
    let registration = Registration {
        rack: None,
        state: BrokerState::Active,
    };
    let topic = Topic {
        name: "orders".to_owned(),
        internal: false,
        min_isr: Some(2),
    };

    ClusterMetadata {
        brokers: (1..=4).map(|id| (b(id), registration.clone())).collect(),
        topics: [(ORDERS, topic)].into(),
        ..ClusterMetadata::default()
    }
}

fn failed(
    broker: i32,
    kind: FindingKind,
    failures: u16,
    recovery: Recovery,
) -> FailedBroker<'static> {
    FailedBroker {
        broker: BrokerId(broker),
        incident: IncidentId(2 * u64::from(broker.unsigned_abs())),
        kind,
        failures,
        recovery,
        ..CRASHED
    }
}

fn check(
    brokers: &[FailedBroker],
    partitions: AffectedPartitions,
    response: Response<'_>,
    expected: Expect,
) {
    let brokers = brokers
        .iter()
        .map(|failed| FailedBroker {
            response,
            ..*failed
        })
        .collect();
    shows(
        &outage(&Outage {
            successors: [(BrokerId(2), [BrokerId(3)].into())].into(),
            has_lost_records: false,
            brokers,
            partitions,
            throttled: PartitionSet::default(),
            drains: Vec::new(),
            errors: BTreeSet::new(),
            metadata: &metadata(),
        }),
        &expected,
    );
}

fn shows(text: &AlertText, expected: &Expect) {
    let mut shown = format!("{}\n", text.title.plain());
    for detail in &text.details {
        writeln!(shown, "- {}", detail.plain()).unwrap();
    }
    expected.assert_eq(&shown);
}

const CRASHED: FailedBroker = FailedBroker {
    loss: &tanist_model::answer::incident::AcksOneLoss {
        deleted: None,
        deleted_by_failback: None,
        records_given_up: 0,
    },
    broker: BrokerId(2),
    kind: FindingKind::BrokerCrashed,
    failures: 1,
    recovery: Recovery::Down,
    isolation: None,
    unreplicated_records: None,
    full_disk: None,
    failback: Failback::Waits,
    takeovers: None,
    deadline_wall_ms: None,
    data: BrokerData::Replicated,
    incident: IncidentId(4),
    response: Response::None,
    awaits_proof: false,
    follower_to_blame: None,
};

#[test]
fn only_silent_brokers_leave_clients_waiting() {
    for (kind, recovery, expected) in [
        (FindingKind::BrokerUnresponsive, Recovery::Down, true),
        (FindingKind::ClientListenerUnreachable, Recovery::Down, true),
        (FindingKind::BrokerUnresponsive, Recovery::InSync, false),
        (FindingKind::BrokerCrashed, Recovery::Down, false),
    ] {
        let alert = outage(&Outage {
            successors: [(BrokerId(2), [BrokerId(3)].into())].into(),
            has_lost_records: false,
            brokers: vec![failed(2, kind, 1, recovery)],
            partitions: AffectedPartitions::default(),
            throttled: PartitionSet::default(),
            drains: Vec::new(),
            errors: BTreeSet::new(),
            metadata: &metadata(),
        });
        let warns = alert
            .details
            .iter()
            .any(|line| line.plain().contains("their own timeouts"));
        assert_eq!(warns, expected, "{alert:?}");
    }
}

#[test]
fn alert_about_a_handled_failure_asks_for_a_new_broker() {
    let partitions = AffectedPartitions {
        at_min_isr: orders([0, 4]),
        ..AffectedPartitions::default()
    };
    let failed_over = Response::FailedOver {
        writes: WriteStop::Lasted(Duration::from_millis(430)),
        approval: Duration::ZERO,
    };
    check(
        &[CRASHED],
        partitions,
        failed_over,
        expect![[r#"
            b2 has crashed, and other brokers have taken over
            - The leadership of b2 is now with b3.
            - Records lost? acks=all: none in this failover. acks=1: any that only b2 had; the exact number is not known.
            - Writes stopped for 430 ms.
            - Start b2 again, or replace it.
            - Some partitions have no replica to spare. Do not stop another broker until this alert ends.
            - Details: tanist why inc-4
        "#]],
    );

    let back = FailedBroker {
        recovery: Recovery::CatchingUp,
        ..CRASHED
    };
    check(
        &[back],
        AffectedPartitions::default(),
        failed_over,
        expect![[r#"
        b2 is back, but not all of its replicas are in sync yet
        - If the lag of b2 does not shrink, check the broker's log, its disks, and its connections to the other brokers.
        - Do not stop another broker until this alert ends.
        - Details: tanist why inc-4
    "#]],
    );

    let often = FailedBroker {
        failures: 4,
        ..CRASHED
    };
    check(
        &[often],
        AffectedPartitions::default(),
        Response::None,
        expect![[r#"
        b2 has crashed 4 times
        - Start b2 again, or replace it.
        - Details: tanist why inc-4
    "#]],
    );
}

#[test]
fn refused_writes_are_explained_by_followers_that_do_not_fetch() {
    let partitions = AffectedPartitions {
        under_min_isr: orders([0, 4]),
        ..AffectedPartitions::default()
    };
    let stuck = StuckFollowers {
        followers: [b(1), b(3)].into(),
        leaders: [b(2)].into(),
        is_everywhere: false,
    };
    shows(
        &cluster(&partitions, &stuck, None, &metadata()),
        &expect![[r#"
            orders-0 and orders-4 refuse acks=all writes: writes to b2 wait for b1 and b3
            - Writes with acks=all need a leader that works, and enough followers that keep up.
            - The cause is not known. After a large failover, brokers can need some time to apply it. Check the network between these brokers. If the address of the leader has changed, restart the brokers that still use the old one. A replication throttle can also be the reason.
        "#]],
    );
}

#[test]
fn failed_failback_names_the_broker_and_what_to_check() {
    check(
        &[failed(2, FindingKind::BrokerCrashed, 1, Recovery::InSync)],
        AffectedPartitions::default(),
        Response::FailbackFailed,
        expect![[r#"
            b2 cannot lead its partitions again, because other brokers do not fetch from it
            - Its canary partition has failed: the followers did not fetch a new record, or no client wrote one. Check the network between these brokers. If the address of the leader has changed, restart the brokers that still use the old one. Then run: tanist undo inc-4
            - Details: tanist why inc-4
        "#]],
    );
}

#[test]
fn planned_canary_needs_no_undo() {
    check(
        &[FailedBroker {
            failback: Failback::CanaryPlanned,
            awaits_proof: true,
            ..failed(2, FindingKind::FollowersCutOff, 1, Recovery::Down)
        }],
        AffectedPartitions::default(),
        Response::None,
        expect![[r#"
            other brokers do not fetch from b2
            - Tanist will later plan a canary partition for b2.
            - Check the network from the other brokers to b2, and the address that it advertises to them.
            - Details: tanist why inc-4
        "#]],
    );
}

#[test]
fn running_failback_is_not_called_due() {
    check(
        &[FailedBroker {
            failback: Failback::Runs,
            recovery: Recovery::InSync,
            ..CRASHED
        }],
        AffectedPartitions::default(),
        Response::WillFailBack {
            stable_time: Duration::from_mins(5),
            waits_for: None,
        },
        expect![[r#"
            b2 is back and in sync
            - The failback of b2 is running.
            - Details: tanist why inc-4
        "#]],
    );
}

#[test]
fn title_names_a_reassignment_that_waits_for_the_broker() {
    let partitions = AffectedPartitions {
        reassigning: orders([0]),
        ..AffectedPartitions::default()
    };
    check(
        &[CRASHED],
        partitions,
        Response::FailedOver {
            writes: WriteStop::Lasted(Duration::from_millis(430)),
            approval: Duration::ZERO,
        },
        expect![[r#"
            b2 has crashed, and the reassignment of orders-0 waits for it
            - The leadership of b2 is now with b3.
            - Records lost? acks=all: none in this failover. acks=1: any that only b2 had; the exact number is not known.
            - Writes stopped for 430 ms.
            - Start b2 again, or replace it.
            - Until then, the reassignment of orders-0 cannot finish. To use another broker instead: kafka-reassign-partitions.sh --bootstrap-server KAFKA:9092 --execute --additional --reassignment-json-file FILE
            - Details: tanist why inc-4
        "#]],
    );
}

#[test]
fn alert_about_a_low_throttle_says_how_to_raise_it() {
    let takes = Some(Duration::from_hours(24 * 365 * 20));
    let partitions = orders([0]);
    let brokers = [BrokerId(1), BrokerId(4)].into();
    let slow = SlowReplication {
        partitions,
        brokers,
        bytes_per_s: 10,
        takes,
    };

    shows(
        &slow_replication_alert(&slow, &metadata()),
        &expect![[r#"
            reassigning orders-0 will take 20 years, because replication is limited to 10 bytes/s
            - Somebody has set this limit on b1 and b4.
            - Set a higher one in bytes per second, such as 50 MB/s, on each of them: kafka-configs.sh --bootstrap-server KAFKA:9092 --alter --entity-type brokers --entity-name BROKER --add-config leader.replication.throttled.rate=50000000,follower.replication.throttled.rate=50000000
        "#]],
    );
}

#[test]
fn broker_that_keeps_pausing_is_named_with_the_likely_cause() {
    let stable_time = Duration::from_mins(5);
    check(
        &[failed(
            2,
            FindingKind::BrokerUnresponsive,
            1,
            Recovery::Pausing,
        )],
        AffectedPartitions::default(),
        Response::WillFailBack {
            stable_time,
            waits_for: None,
        },
        expect![[r#"
            b2 keeps pausing for seconds
            - Its failback is due once it has been healthy for 5 min. To skip that wait: tanist undo inc-4
            - Frequent causes are garbage collection with too small a heap, and a disk that hangs. Check the broker's GC log, then the disks and the CPU of its host.
            - Details: tanist why inc-4
        "#]],
    );
}

#[test]
fn failing_new_connections_are_explained() {
    let failing = |error| BTreeMap::from([(b(1), error), (b(2), error)]);
    shows(
        &new_connections_fail(&failing(ProbeError::ClosedEarly), false, BTreeSet::new()),
        &expect![[r#"
            new connections to b1 and b2 fail
            - Open connections still work. Unless only Tanist is refused, clients fail when they connect again. Until this is fixed, restart neither brokers nor clients.
            - The log of the broker says why. Check whether its certificate has expired, whether it has too many open files, and its settings max.connections and max.connections.per.ip. If a proxy is in front of it, check that proxy's target.
        "#]],
    );

    let expired = ProbeError::AuthenticationFailed(AuthenticationFailure::CertificateExpired);
    shows(
        &new_connections_fail(&failing(expired), true, BTreeSet::new()),
        &expect![[r#"
            new connections to all brokers fail
            - Open connections still work. Unless only Tanist is refused, clients fail when they connect again. Until this is fixed, restart neither brokers nor clients.
            - A broker's certificate has expired or is not valid yet. Renew it, or correct the clocks.
        "#]],
    );
}

#[test]
fn alert_about_controllers_says_whether_another_one_may_fail() {
    shows(
        &controllers_down(&[ControllerId(102)], false),
        &expect![[r#"
            the Kafka controller k102 is down
            - If one more controller fails, no partition can get a new leader.
            - Start or restart k102, or check the network between the controllers.
        "#]],
    );
    shows(
        &controllers_down(&[ControllerId(102), ControllerId(103)], true),
        &expect![[r#"
            the Kafka controllers k102 and k103 are down
            - Start or restart k102 and k103, or check the network between the controllers.
        "#]],
    );
}

#[test]
fn alert_about_offline_partitions_names_the_last_replica() {
    let partitions = AffectedPartitions {
        offline: orders([0, 4]),
        last_replicas: [b(2)].into(),
        ..AffectedPartitions::default()
    };
    check(
        &[CRASHED],
        partitions,
        Response::None,
        expect![[r#"
            orders-0 and orders-4 have no leader: b2 has crashed
            - Kafka waits for b2, because it knows no other complete replica. If b2 starts with empty disks, all replicas can be erased.
            - Start b2 with its disks if you can. Otherwise, recover first (`tanist recover --broker b2`), and replace brokers or disks only afterwards.
            - Details: tanist why inc-4
        "#]],
    );

    let partitions = AffectedPartitions {
        offline: orders(0..8),
        ..AffectedPartitions::default()
    };
    let all: Vec<_> = (1..=4)
        .map(|id| failed(id, FindingKind::BrokerCrashed, 1, Recovery::Down))
        .collect();
    check(
        &all,
        partitions,
        Response::None,
        expect![[r#"
            8 partitions have no leader: all 4 brokers are down
            - Kafka knows no broker with a complete replica.
            - Start any broker that is down with its disks if you can. Otherwise, recover first (`tanist recover --all`), and replace brokers or disks only afterwards.
            - Details: tanist why inc-2; tanist why inc-4; tanist why inc-6
        "#]],
    );
}

#[test]
fn alert_says_why_tanist_does_not_act() {
    let held = Inaction::Held(vec![Objection::Paused]);
    let partitions = AffectedPartitions {
        leader_unreachable: 1,
        ..AffectedPartitions::default()
    };
    check(
        &[CRASHED],
        partitions.clone(),
        Response::DoesNotAct(&held),
        expect![[r#"
        clients cannot reach the leader of 1 partition: b2 has crashed
        - Tanist does not act: Tanist is paused.
        - Start b2 again, or replace it.
        - Details: tanist why inc-4
    "#]],
    );

    check(
        &[CRASHED],
        partitions,
        Response::AwaitsApproval(PLAN, 0),
        expect![[r#"
        clients cannot reach the leader of 1 partition: b2 has crashed
        - A plan waits for your approval: tanist plan show 5e5e5e5e5e5e
        - Start b2 again, or replace it.
        - Details: tanist why inc-4
    "#]],
    );

    let kind = FindingKind::MetadataLagging;
    let lagging = [failed(3, kind, 1, Recovery::Down)];
    let only_told = Inaction::WarningOnly(kind);
    check(
        &lagging,
        AffectedPartitions::default(),
        Response::DoesNotAct(&only_told),
        expect![[r#"
            b3 lags in the metadata log
            - Check the broker's disk and its connection to the controllers.
            - Details: tanist why inc-6
        "#]],
    );
}

#[test]
fn alert_without_an_incident_names_the_partitions() {
    let partitions = AffectedPartitions {
        under_min_isr: orders([7]),
        ..AffectedPartitions::default()
    };
    shows(
        &cluster(&partitions, &StuckFollowers::default(), None, &metadata()),
        &expect![[r#"
            orders-7 refuses acks=all writes
            - Writes with acks=all need a leader that works, and enough followers that keep up.
            - Check the brokers that have these partitions: tanist status
        "#]],
    );

    shows(
        &cluster(
            &AffectedPartitions::default(),
            &StuckFollowers::default(),
            Some(ProbeError::NoResponse),
            &metadata(),
        ),
        &expect![[r#"
        no Kafka broker responds
        - Check whether the brokers run, and whether the Tanist nodes can reach them: tanist status
    "#]],
    );
}

#[test]
fn broker_with_a_canary_is_not_called_back() {
    check(
        &[failed(
            2,
            FindingKind::FollowersCutOff,
            1,
            Recovery::LeadsCanary,
        )],
        AffectedPartitions::default(),
        Response::None,
        expect![[r#"
            Tanist tests with a canary partition whether b2 can lead again
            - Details: tanist why inc-4
        "#]],
    );
}

#[test]
fn disks_with_lost_records_are_saved_and_not_replaced() {
    let partitions = AffectedPartitions {
        with_lost_records: [b(2)].into(),
        ..AffectedPartitions::default()
    };
    check(
        &[CRASHED],
        partitions,
        Response::None,
        expect![[r#"
            b2 has crashed
            - Copy the log directories of b2 before the next start: they may still have the lost records, and Kafka then deletes these.
            - Start b2.
            - Details: tanist why inc-4
        "#]],
    );
}
