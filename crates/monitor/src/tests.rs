//! Shows what `tanist risks` prints for typical clusters. The tests of the other files use the
//! helpers too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use expect_test::{Expect, expect};

use super::{AnswerSettings, Monitor};
use tanist_failover::fixture::{
    hidden_payroll_on, log_dir, log_dirs_reading, metadata_reading, offsets_reading, partition,
    topic,
};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::risk::{Risk, RisksView, UnavailableProbe};
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::{BrokerId, ControllerId, LeaderEpoch, Offset};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    Fact, LogDirState, LogEndOffset, Observation, ProbeError, ProbeKind, QuorumReading,
};
use tanist_model::kafka::authentication::{AuthenticationFailure, CertificateExpiry};
use tanist_model::kafka::metadata::OngoingReassignment;
use tanist_model::operator::query::Traffic;
use tanist_model::operator::query::{PartitionFilter, PartitionPage, PartitionQuery};
use tanist_text::chat::Names;
use tanist_text::render::{Style, answer};

const THREE_RACKS: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n";
const MINUTE: Duration = Duration::from_secs(60);
const START: Timestamp = Timestamp(1_000_000_000);

fn note(monitor: &mut Monitor, at: Timestamp, fact: Fact) {
    monitor.note(&Observation { at, fact });
}

pub(super) fn note_metadata(monitor: &mut Monitor, at: Timestamp, text: &str) {
    note(
        monitor,
        at,
        Fact::ClusterMetadata(metadata_reading(text, at)),
    );
}

/// Returns a monitor that has read this cluster.
pub(super) fn monitor_at(at: Timestamp, text: &str) -> Monitor {
    let mut monitor = Monitor::default();
    note_metadata(&mut monitor, at, text);
    monitor
}

fn risks(monitor: &Monitor, now: Timestamp, replicas_min: u32) -> RisksView {
    monitor
        .risks(
            &StatusView::empty(),
            now,
            AnswerSettings {
                log_end_offset_age_max: MINUTE,
                replicas_min,
            },
        )
        .unwrap()
}

fn show_risks(monitor: &Monitor, now: Timestamp, expected: &Expect) {
    let view = risks(monitor, now, 3);
    expected.assert_eq(&answer(
        &OperatorResponse::Risks(Box::new(view)),
        Style::plain(110),
    ));
}

#[test]
fn healthy_cluster_has_no_risks() {
    let monitor = monitor_at(
        START,
        &format!("{THREE_RACKS}p0..p5 led b1 of 1,2,3 isr 1,2,3 min 2\n"),
    );
    show_risks(
        &monitor,
        START,
        &expect![[r#"
            No risks found: any one broker can fail, and all topics still accept writes.
        "#]],
    );
}

#[test]
fn replication_factor_is_known_only_if_all_partitions_have_it() {
    let factors = |partitions: &str| {
        let reading = metadata_reading(&format!("{THREE_RACKS}{partitions}"), START);
        Vec::from_iter(
            Names::of(&reading.metadata)
                .replication_factors
                .into_values(),
        )
    };

    assert_eq!(factors("p0..p1 led b1 of 1,2 isr 1,2\n"), [2]);
    assert!(factors("p0 led b1 of 1,2 isr 1,2\np1 led b1 of 1 isr 1\n").is_empty());
    assert!(factors("p0 led b1 of 1,2,3 isr 1,2 reassigning\n").is_empty());
}

#[test]
fn unknown_min_isr_gives_no_all_clear() {
    let cluster = format!("{THREE_RACKS}p0..p5 led b1 of 1,2,3 isr 1,2,3\n");
    let mut reading = metadata_reading(&cluster, START);
    for topic in Arc::make_mut(&mut reading.metadata).topics.values_mut() {
        topic.min_isr = None;
    }
    let mut monitor = Monitor::default();
    note(&mut monitor, START, Fact::ClusterMetadata(reading));

    let view = risks(&monitor, START, 3);
    let text = answer(&OperatorResponse::Risks(Box::new(view)), Style::plain(200));
    assert!(text.contains("not known what stops"), "{text}");
}

#[test]
fn broker_that_refuses_authentication_is_no_known_spare() {
    let cluster = format!("{THREE_RACKS}p0..p5 led b1 of 1,2,3 isr 1,2,3 min 2\n");
    let refused = UnavailableProbe {
        error: ProbeError::AuthenticationFailed(AuthenticationFailure::CredentialsRefused),
        probe: ProbeKind::Ping,
        broker: Some(BrokerId(2)),
    };
    let status = StatusView {
        unavailable_probes: [refused].into(),
        ..StatusView::empty()
    };
    let settings = AnswerSettings {
        log_end_offset_age_max: MINUTE,
        replicas_min: 3,
    };

    let view = monitor_at(START, &cluster).risks(&status, START, settings);
    let response = OperatorResponse::Risks(Box::new(view.unwrap()));
    expect![[r#"
        No risks found, but this node cannot check b2. So it is not known what stops if another broker fails.

        This node cannot check
          the reachability of b2 (credentials refused): this node cannot authenticate; "Problems of this node" in
            `tanist status` says what to do
    "#]].assert_eq(&answer(&response, Style::plain(110)));
}

#[test]
fn hidden_topic_is_a_risk_until_the_metadata_shows_it() {
    let cluster = format!("{THREE_RACKS}p0..p5 led b1 of 1,2,3 isr 1,2,3 min 2\n");
    let mut monitor = monitor_at(START, &cluster);
    for broker in [2, 3] {
        note(
            &mut monitor,
            START,
            Fact::LogDirs(hidden_payroll_on(broker, START)),
        );
    }
    show_risks(
        &monitor,
        START,
        &expect![[r#"
        1 risk

        1.  Tanist cannot see 2 partitions of payroll on b2 and b3, because its Kafka user lacks Describe on that
              topic. So it is not known what stops if one of these brokers fails.
            Grant the permission, and remove any ACL that denies it. This prints the command:
              tanist doctor --acls --config FILE
    "#]],
    );

    let mut granted = metadata_reading(&cluster, START);
    for topic in Arc::make_mut(&mut granted.metadata).topics.values_mut() {
        topic.name = "payroll".to_owned();
    }
    note(&mut monitor, START, Fact::ClusterMetadata(granted));
    assert_eq!(risks(&monitor, START, 3).risks, []);

    // The topic is deleted before the log directories are read again.
    note_metadata(&mut monitor, START, &cluster);
    assert_eq!(risks(&monitor, START, 3).risks, []);
}

#[test]
fn single_broker_gets_no_command_for_more_replicas() {
    show_risks(
        &monitor_at(START, "broker b1\np0..p1 led b1 of 1 isr 1\n"),
        START,
        &expect![[r#"
        1 risk

        1.  2 partitions of t1 have only one replica. If its broker fails, clients can neither write nor read. If its
              disk fails, the records are lost.
            Add brokers first: 3 replicas need 3 brokers, and the cluster has only 1.

        What stops if one broker or rack fails now
        FAILS  WITHOUT LEADER  REFUSE ACKS=ALL  TOPICS
        b1     2               0                t1
        Details: tanist whatif b1
    "#]],
    );
}

#[test]
fn too_few_or_lagging_replicas_are_risks() {
    let partitions = "p0..p5 led b1 of 1,2,3 isr 1,2 min 2\n\
                      p6 led none of 3 isr 3\n\
                      p7 led b1 of 1 isr 1\n\
                      p0..p49 led b2 of 2 isr 2 internal\n\
                      p8..p9 led b2 of 2,3 isr 2,3\n";
    let monitor = monitor_at(START, &format!("{THREE_RACKS}{partitions}"));
    show_risks(
        &monitor,
        START,
        &expect![[r#"
            NOW: 1 partition of t1 has no leader, so clients can neither write nor read.
            5 risks, the worst first

            1.  b3 is out of sync. If one more broker fails, 6 partitions of t1 refuse writes with acks=all.
                Do not restart any other broker. Details: tanist partitions --at-min-isr

            2.  50 partitions of t9 have only one replica. If its broker fails, the parts of Kafka that use it stop.
                Add replicas: tanist change replicas t9 3

            3.  2 partitions of t1 have only one replica. If its broker fails, clients can neither write nor read. If its
                  disk fails, the records are lost.
                Add replicas: tanist change replicas t1 3

            4.  2 partitions of t1 refuse writes with acks=all whenever one of their brokers fails or restarts, because
                  min.insync.replicas equals the number of replicas.
                A lower min.insync.replicas would help, but makes it more likely that records are lost. Add replicas:
                  tanist change replicas t1 3

            5.  b2 leads 52 partitions, while the average is 19.
                Spread the leaders: tanist change balance

            What stops if one broker or rack fails now
            FAILS  WITHOUT LEADER  REFUSE ACKS=ALL  TOPICS
            b2     50              8                t1 and t9
            b1     1               6                t1
            b3     0               2                t1
            Details: tanist whatif b2
        "#]],
    );
}

#[test]
fn replicas_are_spread_only_if_a_rack_is_left_for_them() {
    let can_be_spread = |last_rack: &str| {
        let brokers = "broker b1 rack a\nbroker b2 rack a\nbroker b3 rack b\nbroker b4 rack";
        let partition = "p0 led b1 of 1,2,3 isr 1,2,3 min 2";
        let monitor = monitor_at(START, &format!("{brokers} {last_rack}\n{partition}\n"));
        !risks(&monitor, START, 3).risks[0].is_urgent()
    };
    assert!(can_be_spread("c"));
    assert!(!can_be_spread("b"));
}

#[test]
fn replicas_that_share_a_rack_are_a_risk() {
    let brokers = "broker b1 rack a\nbroker b2 rack a\nbroker b3 rack a\nbroker b4 rack b\n";
    let monitor = monitor_at(
        START,
        &format!("{brokers}p0..p5 led b1 of 1,2,3 isr 1,2,3 min 2\np6 led b1 of 1,2,4 isr 1,2,4\n"),
    );
    show_risks(
        &monitor,
        START,
        &expect![[r#"
            2 risks, the worst first

            1.  6 partitions of t1 have all replicas in rack a. If it fails, they have no leader.
                Tanist can move one replica of each to another rack: tanist advise

            2.  1 partition of t1 refuses writes with acks=all if rack a fails, because the other racks have fewer
                  replicas than min.insync.replicas.
                Add brokers in another rack, and move replicas there. Or lower min.insync.replicas, and accept that fewer
                  failed disks can then lose acknowledged records.

            What stops if one broker or rack fails now
            FAILS   WITHOUT LEADER  REFUSE ACKS=ALL  TOPICS
            rack a  6               1                t1
            Details: tanist whatif rack:a
        "#]],
    );
}

#[test]
fn broker_without_a_rack_is_a_risk_and_comes_first_in_advice() {
    let partitions = "p0..p5 led b1 of 1,2,4 isr 1,2,4 min 2\n";
    let monitor = monitor_at(START, &format!("{THREE_RACKS}broker b4\n{partitions}"));
    show_risks(
        &monitor,
        START,
        &expect![[r#"
            1 risk

            1.  b4 has no rack, so it is not known what stops if a rack fails.
                Set broker.rack on each broker that lacks it, and restart that broker.
        "#]],
    );
    assert!(risks(&monitor, START, 3).risks[0].is_urgent());

    let no_racks = monitor_at(
        START,
        &format!("broker b1\nbroker b2\nbroker b4\n{partitions}"),
    );
    assert_eq!(risks(&no_racks, START, 3).risks, []);
}

#[test]
fn disks_controllers_throttles_and_leaders_are_checked() {
    let mut monitor = monitor_at(
        START,
        &format!("{THREE_RACKS}p0..p39 led b1 of 1,2,3 isr 1,2,3 min 2\n"),
    );
    let dir = |path: &str, offline, free| LogDirState {
        offline,
        ..log_dir(path, Some((500_000_000_000, free)))
    };
    let dirs = vec![
        dir("/data1", false, 45_000_000_000),
        dir("/data2", true, 0),
        dir("/data3", false, 250_000_000_000),
    ];

    note(
        &mut monitor,
        START,
        Fact::LogDirs(log_dirs_reading(2, START, dirs, BTreeMap::new())),
    );
    let ago = [
        Some(Duration::ZERO),
        Some(MINUTE),
        Some(Duration::from_millis(400)),
    ];

    let voters = [101, 102, 103]
        .map(ControllerId)
        .into_iter()
        .zip(ago)
        .collect();
    let quorum = QuorumReading {
        voters,
        ..QuorumReading::sample(101, START, Offset(9), BTreeMap::new())
    };

    note(&mut monitor, START, Fact::Quorum(quorum));
    let throttle = (
        "follower.replication.throttled.replicas".to_owned(),
        "*".to_owned(),
    );
    let effective = Arc::new([(topic(1), [throttle].into())].into());
    note(
        &mut monitor,
        START,
        Fact::TopicSettings {
            effective,
            own: Arc::default(),
        },
    );

    note(
        &mut monitor,
        START,
        Fact::Reassignments {
            sent_at: START,
            partitions: [].into(),
        },
    );
    let denied = Fact::Unavailable {
        broker: Some(BrokerId(3)),
        probe: ProbeKind::LogDirs,
        error: ProbeError::Denied,
    };

    note(&mut monitor, START, denied);
    show_risks(
        &monitor,
        START.plus(MINUTE * 5),
        &expect![[r#"
            This answer is 5 min old, because this node cannot read Kafka's metadata: see `tanist status`.
            5 risks, the worst first

            1.  k102, one of 3 controllers, is down. If one more fails, Kafka can neither elect leaders nor change topics.
                Start or restart k102.

            2.  The log directory /data2 of b2 is offline after an I/O error.
                Repair the disk, then restart b2.

            3.  The disk of b2 is 91 % full: /data1 has 45 GB left. Kafka stops using a disk that is full.
                Shorten the retention of large topics, move replicas to other brokers, or enlarge the disk.

            4.  Replication is still throttled for t1, but no reassignment is in progress. A broker that restarts may take
                  very long to catch up.
                Lift the throttle:
                  for s in leader.replication.throttled.replicas follower.replication.throttled.replicas; do kafka-configs.sh --bootstrap-server KAFKA:9092 --alter --entity-type topics --entity-name t1 --delete-config $s; done

            5.  b1 leads 40 partitions, while the average is 13.
                Spread the leaders: tanist change balance

            This node cannot check
              the log directories of b3 (access denied): run `tanist doctor --acls --config FILE` to see how to give this
                node's user the missing permissions
        "#]],
    );
}

#[test]
fn disk_forecast_waits_for_a_day_and_ignores_catching_up() {
    const TOTAL: u64 = 500_000_000_000;
    let mut monitor = monitor_at(
        START,
        &format!("{THREE_RACKS}p0 led b1 of 1,2 isr 1,2 min 1\n"),
    );
    let effective = Arc::new([(topic(1), BTreeMap::new())].into());
    note(
        &mut monitor,
        START,
        Fact::TopicSettings {
            effective,
            own: Arc::default(),
        },
    );

    let id = *monitor
        .readings
        .metadata()
        .unwrap()
        .partitions
        .keys()
        .next()
        .unwrap();

    // Producers send 1 MB/s. The disk of b2 hangs for most of the day, and b2 then fetches
    // everything within a minute.
    let mut measure = |minutes: std::ops::RangeInclusive<u32>| {
        let mut at = START;
        for minute in minutes {
            at = START.plus(MINUTE * minute);
            let bytes = u64::from(minute) * 60_000_000;
            for (broker, bytes) in [(1, bytes), (2, if minute < 1440 { 0 } else { bytes })] {
                let dirs = vec![log_dir("/data", Some((TOTAL, TOTAL - bytes)))];
                note(
                    &mut monitor,
                    at,
                    Fact::LogDirs(log_dirs_reading(broker, at, dirs, [(id, bytes)].into())),
                );
            }
        }

        let fills = risks(&monitor, at, 1)
            .risks
            .iter()
            .filter(|risk| matches!(risk, Risk::VolumeFills { .. }))
            .count();
        let view = Box::new(monitor.capacity(Traffic::PRESENT).unwrap());
        format!(
            "{fills} risks\n{}",
            answer(&OperatorResponse::Capacity(view), Style::plain(110))
        )
    };

    expect![[r#"
        0 risks
        At the present traffic, it is not known yet whether a disk fills up. The fullest one, that of b1, is 16 %
          full. Ask again in 1 h, when Tanist has measured a whole day.

        BROKER  DISK    FREE    WILL BE USED   FULL IN
        b1      500 GB  417 GB  not known yet  not known yet
        b2      500 GB  500 GB  not known yet  not known yet

        TOPIC  PARTITIONS  SIZE   ARRIVES  KEPT FOR  OTHER OWN SETTINGS
        t1     1           82 GB  1 MB/s   no limit  -
    "#]]
    .assert_eq(&measure(0..=1380));

    expect![[r#"
        2 risks
        At the present traffic, the disk of b1 is full in 4 d 18 h.

        BROKER  DISK    FREE    WILL BE USED   FULL IN
        b1      500 GB  413 GB  grows forever  4 d 18 h
        b2      500 GB  413 GB  grows forever  4 d 18 h

        TOPIC  PARTITIONS  SIZE    ARRIVES  KEPT FOR  OTHER OWN SETTINGS
        t1     1           172 GB  1 MB/s   no limit  -
    "#]]
    .assert_eq(&measure(1381..=1440));
}

#[test]
fn disk_forecast_needs_the_retention() {
    let mut monitor = monitor_at(START, &format!("{THREE_RACKS}p0 led b1 of 1 isr 1 min 1\n"));
    let id = *monitor
        .readings
        .metadata()
        .unwrap()
        .partitions
        .keys()
        .next()
        .unwrap();

    for minute in 0..=1440 {
        let at = START.plus(MINUTE * minute);
        let bytes = u64::from(minute) * 60_000_000;
        let dirs = vec![log_dir(
            "/data",
            Some((500_000_000_000, 500_000_000_000 - bytes)),
        )];
        note(
            &mut monitor,
            at,
            Fact::LogDirs(log_dirs_reading(1, at, dirs, [(id, bytes)].into())),
        );
    }

    let view = Box::new(monitor.capacity(Traffic::PRESENT).unwrap());
    expect![[r#"
        It is not known whether a disk fills up, because Tanist has not read how long Kafka keeps the topics. That
          needs the DescribeConfigs permission. The fullest disk, that of b1, is 17 % full.

        BROKER  DISK    FREE    WILL BE USED   FULL IN
        b1      500 GB  413 GB  not known yet  not known yet

        TOPIC  PARTITIONS  SIZE   ARRIVES  KEPT FOR   OTHER OWN SETTINGS
        t1     1           86 GB  1 MB/s   not known  -
    "#]]
    .assert_eq(&answer(&OperatorResponse::Capacity(view), Style::plain(110)));
}

#[test]
fn certificates_are_a_risk_near_the_end_of_their_lifetime() {
    const DAY_MS: u64 = 86_400_000;
    let certificates = [
        ("kafka-1:9093", 20, 365),
        ("/etc/tanist/kafka.crt", 13, 365),
        ("kafka-2:9093", 1, 90),
        ("kafka-3:9093", 4, 3),
    ];
    let certificates = certificates.map(|(name, day, lifetime_days)| CertificateExpiry {
        certificate: name.to_owned(),
        wall_ms: day * DAY_MS,
        lifetime: Duration::from_millis(lifetime_days * DAY_MS),
    });

    let found: Vec<_> = super::risks::expiring_certificates(certificates, 2 * DAY_MS).collect();
    let expected = [("/etc/tanist/kafka.crt", 13), ("kafka-2:9093", 1)].map(|(name, day)| {
        Risk::CertificateExpires {
            certificate: name.to_owned(),
            expires_wall_ms: day * DAY_MS,
            has_expired: day == 1,
        }
    });
    assert_eq!(found, expected);
}

#[test]
fn reassignment_is_stalled_after_ten_minutes_without_progress() {
    let mut monitor = monitor_at(
        START,
        &format!("{THREE_RACKS}p0..p1 led b1 of 1,2,3 isr 1,2 min 1\n"),
    );
    let is_stalled = |monitor: &Monitor, now| {
        let view = risks(monitor, now, 2);
        format!("{:?}", view.risks).contains("StalledReassignment")
    };
    let moves = |numbers: &[i32]| {
        numbers
            .iter()
            .map(|number| (partition(*number), OngoingReassignment::default()))
            .collect()
    };

    // The reassignment of partition 0 advances each minute, and that of partition 1 stops after
    // five minutes.
    for minute in 0..=20 {
        let at = START.plus(MINUTE * minute);
        let end = |offset: u32| LogEndOffset {
            offset: Offset(offset.into()),
            leader_epoch: Some(LeaderEpoch(7)),
        };
        let log_end_offsets = [
            (partition(0), end(100 * minute)),
            (partition(1), end(100 * minute.min(5))),
        ]
        .into();

        note(
            &mut monitor,
            at,
            Fact::Offsets(offsets_reading(3, at, log_end_offsets)),
        );
        note(
            &mut monitor,
            at,
            Fact::Reassignments {
                sent_at: at,
                partitions: moves(&[0, 1]),
            },
        );

        assert_eq!(is_stalled(&monitor, at), minute >= 15, "minute {minute}");
    }

    let at = START.plus(MINUTE * 21);
    note(
        &mut monitor,
        at,
        Fact::Reassignments {
            sent_at: at,
            partitions: moves(&[0]),
        },
    );

    assert!(!is_stalled(&monitor, at));
}

#[test]
fn partitions_of_a_topic_come_with_its_settings() {
    let values = |pairs: &[(&str, &str)]| {
        let pairs = pairs
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()));
        Arc::new([(topic(1), pairs.collect())].into())
    };
    let mut monitor = monitor_at(START, "broker b1\np0 led b1 of 1 isr 1 min 1\n");
    let settings = Fact::TopicSettings {
        effective: values(&[("retention.ms", "604800000"), ("cleanup.policy", "compact")]),
        own: values(&[("cleanup.policy", "compact"), ("segment.ms", "3600000")]),
    };
    note(&mut monitor, START, settings);

    let query = PartitionQuery {
        topic: Some("t1".parse().unwrap()),
        problem: None,
        filter: PartitionFilter::default(),
        page: PartitionPage::Worst { limit: 5 },
    };
    let view = monitor.partitions(&query, &StatusView::empty(), START, Duration::ZERO);
    expect![[r#"
        1 partition, no problems

        PARTITION  PROBLEM              LEADER  IN SYNC  BEHIND
        t1-0       no replica to spare  b1      b1       -

        SETTING         VALUE
        retention.ms    604800000 ms (7 d), the default
        cleanup.policy  compact
        segment.ms      3600000 ms (1 h)
    "#]]
    .assert_eq(&answer(&view, Style::plain(110)));
}

#[test]
fn state_of_applications_without_compaction_is_a_risk() {
    for (name, policy, is_risk) in [
        ("_schemas", "delete", true),
        ("_schemas", "compact", false),
        ("connect-offsets", "compact,delete", true),
        ("connect-cluster-configs", "delete", true),
        ("my_connect_statuses", "delete", true),
        ("connection-status", "delete", false),
        ("counter-totals-repartition", "delete", false),
    ] {
        let cluster = format!("{THREE_RACKS}p0 led b1 of 1,2,3 isr 1,2,3 min 2\n");
        let mut reading = metadata_reading(&cluster, START);
        let topics = &mut Arc::make_mut(&mut reading.metadata).topics;
        topics.get_mut(&topic(1)).unwrap().name = name.to_owned();
        let values = [("cleanup.policy".to_owned(), policy.to_owned())].into();
        let settings = Fact::TopicSettings {
            effective: Arc::new([(topic(1), values)].into()),
            own: Arc::default(),
        };

        let mut monitor = Monitor::default();
        note(&mut monitor, START, Fact::ClusterMetadata(reading));
        note(&mut monitor, START, settings);
        let view = OperatorResponse::Risks(Box::new(risks(&monitor, START, 3)));
        let text = answer(&view, Style::plain(110));
        let command = format!("tanist change config {name} cleanup.policy=compact");
        assert_eq!(text.contains(&command), is_risk, "{name}: {text}");
    }
}
