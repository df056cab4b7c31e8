//! Checks the text of `/metrics`, and that `docs/reference/metrics.md` describes all metrics.

use std::collections::BTreeSet;
use std::fmt::Write;

use expect_test::{expect, expect_file};

use super::*;
use tanist_controller::event::{Effect, Event, PauseFile};
use tanist_controller::state::State;
use tanist_controller::{Controller, ControllerOptions, LlmReview, Now};
use tanist_failover::policy::Policy;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{
    LeaderEpoch, Listener, NodeId, Offset, PartitionId, Person, Rack, RequestId, TopicId,
};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    Fact, LogDirsReading, LogEndOffset, MetadataReading, Observation, OffsetsReading, PingOutcome,
    QuorumReading, ReadScope,
};
use tanist_model::fixture::history;
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Registration, Topic};
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_monitor::Monitor;

const NOW: Timestamp = Timestamp(100_000_000);

/// b3 is fenced, b2 lags, and p4 and p5 have problems.
fn metadata() -> ClusterMetadata {
    let broker = |id, rack: &str, state| {
        (
            BrokerId(id),
            Registration {
                rack: Some(Rack(rack.to_owned())),
                state,
            },
        )
    };

    let brokers = [
        broker(1, "a", BrokerState::Active),
        broker(2, "b", BrokerState::Active),
        broker(3, "b", BrokerState::Fenced),
    ];
    let partition = |leader: Option<i32>, replicas: &[i32], isr: &[i32]| Partition {
        leader: leader.map(BrokerId),
        leader_epoch: LeaderEpoch(7),
        replicas: replicas.iter().copied().map(BrokerId).collect(),
        isr: isr.iter().copied().map(BrokerId).collect(),
        elr: [].into(),
        reassigning: isr.len() == 2 && replicas.len() == 3,
    };

    let healthy = [1, 1, 1, 2].map(|leader| partition(Some(leader), &[1, 2], &[1, 2]));
    let others = [
        partition(Some(2), &[2, 3], &[2]),
        partition(None, &[3], &[3]),
        partition(Some(1), &[1, 2, 3], &[1, 2]),
    ];
    let topic = TopicId([1; 16]);
    ClusterMetadata {
        brokers: brokers.into(),
        topics: [(
            topic,
            Topic {
                name: "t1".to_owned(),
                internal: false,
                min_isr: Some(2),
            },
        )]
        .into(),
        partitions: (0..)
            .map(|number| PartitionId { topic, number })
            .zip(healthy.into_iter().chain(others))
            .collect(),
        ..ClusterMetadata::default()
    }
}

fn observations() -> Vec<Fact> {
    let metadata = Arc::new(metadata());
    let ends = |broker: i32, ends: &[u64]| {
        let partitions = metadata.partitions.keys().zip(ends);
        let log_end_offsets = partitions.map(|(id, end)| {
            (
                *id,
                LogEndOffset {
                    offset: Offset(*end),
                    leader_epoch: None,
                },
            )
        });

        OffsetsReading {
            broker: BrokerId(broker),
            sent_at: NOW,
            log_end_offsets: log_end_offsets.collect(),
            high_watermarks: BTreeMap::new(),
            withheld: [].into(),
        }
    };

    let ping = |broker: i32, ms| Fact::Ping {
        broker: BrokerId(broker),
        listener: Listener("CLIENTS".into()),
        sent_at: NOW,
        outcome: PingOutcome::Responded {
            rtt: Duration::from_millis(ms),
        },
    };
    let dir = |path: &str, volume_bytes: Option<(u64, u64)>| LogDirState {
        path: path.to_owned(),
        offline: volume_bytes.is_none(),
        volume_bytes,
        cordoned: Some(false),
    };

    let metadata_reading = MetadataReading {
        metadata: Arc::clone(&metadata),
        sources: [].into(),
        sent_at: NOW,
        scope: ReadScope::Cluster,
    };
    vec![
        Fact::ClusterMetadata(metadata_reading),
        Fact::Offsets(ends(1, &[500])),
        Fact::Offsets(ends(2, &[380])),
        Fact::Quorum(QuorumReading::sample(
            101,
            NOW,
            Offset(7),
            BTreeMap::from([(BrokerId(1), Offset(7))]),
        )),
        Fact::LogDirs(LogDirsReading {
            broker: BrokerId(1),
            sent_at: NOW,
            dirs: vec![dir("/data/1", Some((1000, 400))), dir("/data/2", None)],
            replica_dirs: BTreeMap::new(),
            hidden: BTreeMap::new(),
            replica_bytes: BTreeMap::new(),
        }),
        ping(1, 2),
        ping(1, 2),
        ping(1, 7000),
    ]
}

fn status(observations: &[Fact]) -> StatusView {
    let options = ControllerOptions {
        me: NodeId(1),
        voters: (1..=3).map(NodeId).collect(),
        policy: Policy::default(),
        replicas_min: 3,
        listener: Listener("CLIENTS".into()),
        colocated_brokers: BTreeSet::new(),
        llm_review: LlmReview::Off,
        isolate_after: None,
        bootstrap_servers: Vec::new(),
        pause_file: PauseFile::Absent,
    };

    let mut controller = Controller::new(options, State::default());
    let now = Now {
        at: NOW,
        wall_ms: 0,
    };
    for fact in observations {
        let _ = controller.step(
            now,
            Event::Observed(Observation {
                at: NOW,
                fact: fact.clone(),
            }),
        );
    }

    let request = OperatorRequest {
        id: RequestId(1),
        by: Person("test".to_owned()),
        login: None,
        body: RequestBody::Status,
    };
    let effects = controller.step(now, Event::OperatorAsked { ticket: 1, request });
    let status = effects.into_iter().find_map(|effect| match effect {
        Effect::Answer { answer, .. } => match *answer {
            OperatorResponse::Status(view) => Some(*view),
            _ => None,
        },
        _ => None,
    });

    status.expect("a status")
}

/// Returns all metrics of a node, after some seconds without observations.
fn metrics(silence: Duration) -> Metrics {
    let observations = observations();
    let mut monitor = Monitor::default();
    for fact in &observations {
        monitor.note(&Observation {
            at: NOW,
            fact: fact.clone(),
        });
    }

    for (_, record) in history() {
        monitor.note_record(&record);
    }

    let status = Arc::new(status(&observations));
    let cluster = monitor.metrics(NOW.plus(silence), Duration::from_secs(12), 3);
    let addresses = [1, 2, 3]
        .map(|id| (BrokerId(id), (format!("kafka-{id}"), 9092)))
        .into();
    let expiring = "The certificate of kafka-1:9093 expires soon.".to_owned();
    let authentication = AuthenticationProblems {
        expiring_certificates: vec![expiring],
        ..AuthenticationProblems::default()
    };

    Metrics {
        status,
        cluster,
        authentication,
        version: "1.2.3",
        dropped_log_lines: 5,
        kafka_requests: [("ListOffsets".to_owned(), 12)].into(),
        kafka_response_bytes: [("ListOffsets".to_owned(), 3400)].into(),
        stored_record: Some(tanist_model::basics::ids::RecordIndex(12)),
        store_bytes: Some(524_288),
        reviews: vec![("approved", 2), ("doubted", 1), ("failed", 0)],
        topics: monitor.topic_metrics(),
        groups: None,
        addresses,
    }
}

/// Returns the page without metrics of single topics.
fn page(format: TextFormat) -> String {
    Metrics {
        topics: None,
        ..metrics(Duration::ZERO)
    }
    .encode(format)
    .expect("a page")
}

/// Returns the lines with values.
fn values(page: &str) -> String {
    let values = page
        .lines()
        .filter(|line| !line.starts_with('#') && !line.contains("_bucket"));
    values.fold(String::new(), |text, line| text + line + "\n")
}

#[test]
fn page_shows_brokers_partitions_and_tanist() {
    expect![[r#"
        tanist_partitions 7
        tanist_partitions_offline 1
        tanist_partitions_under_min_isr 1
        tanist_partitions_at_min_isr 5
        tanist_partitions_under_replicated 1
        tanist_partitions_reassigning 1
        tanist_partitions_in_one_rack 1
        tanist_partitions_off_preferred_leader 1
        tanist_partitions_below_policy 6
        tanist_reassignment_idle_seconds 0.0
        tanist_replication_throttles 0
        tanist_broker_info{broker="1",rack="a",host="kafka-1"} 1
        tanist_broker_info{broker="2",rack="b",host="kafka-2"} 1
        tanist_broker_info{broker="3",rack="b",host="kafka-3"} 1
        tanist_broker_fenced{broker="1"} 0
        tanist_broker_fenced{broker="2"} 0
        tanist_broker_fenced{broker="3"} 1
        tanist_broker_votes_failed{broker="1"} 0
        tanist_broker_votes_failed{broker="2"} 0
        tanist_broker_votes_failed{broker="3"} 0
        tanist_broker_leaders{broker="1"} 4
        tanist_broker_leaders{broker="2"} 2
        tanist_broker_leaders{broker="3"} 0
        tanist_broker_replicas{broker="1"} 5
        tanist_broker_replicas{broker="2"} 6
        tanist_broker_replicas{broker="3"} 3
        tanist_broker_replicas_out_of_sync{broker="1"} 0
        tanist_broker_replicas_out_of_sync{broker="2"} 0
        tanist_broker_replicas_out_of_sync{broker="3"} 2
        tanist_broker_lag_records{broker="1"} 0
        tanist_broker_lag_records{broker="2"} 120
        tanist_broker_lag_seconds{broker="1"} 0.0
        tanist_broker_lag_seconds{broker="2"} 0.0
        tanist_broker_metadata_lag_seconds{broker="1"} 0.0
        tanist_log_dir_used_bytes{broker="1",dir="/data/1"} 600
        tanist_log_dir_size_bytes{broker="1",dir="/data/1"} 1000
        tanist_log_dir_offline{broker="1",dir="/data/1"} 0
        tanist_log_dir_offline{broker="1",dir="/data/2"} 1
        tanist_leader_changes_total 0
        tanist_unclean_elections_total 0
        tanist_isr_shrinks_total{broker="1"} 0
        tanist_isr_shrinks_total{broker="2"} 0
        tanist_isr_shrinks_total{broker="3"} 0
        tanist_broker_response_seconds_sum{broker="1"} 7.004
        tanist_broker_response_seconds_count{broker="1"} 3
        tanist_authentication_failures 0
        tanist_certificates_expiring 1
        tanist_kafka_requests_total{api="ListOffsets"} 12
        tanist_kafka_response_bytes_total{api="ListOffsets"} 3400
        tanist_build_info{version="1.2.3"} 1
        tanist_mode{mode="observe"} 1
        tanist_mode{mode="approve"} 0
        tanist_mode{mode="auto"} 0
        tanist_raft_has_leader 0
        tanist_raft_is_leader 0
        tanist_raft_term 0
        tanist_log_lines_dropped_total 5
        tanist_audit_stored_record 12
        tanist_audit_store_bytes 524288
        tanist_llm_reviews_total{outcome="approved"} 2
        tanist_llm_reviews_total{outcome="doubted"} 1
        tanist_llm_reviews_total{outcome="failed"} 0
        tanist_controller_reachable 1
        tanist_controller_voters_behind 0
        tanist_quorum_nodes 1
        tanist_paused 0
        tanist_observation_age_seconds{source="metadata"} 0.0
        tanist_observation_age_seconds{source="partitions"} 0.0
        tanist_findings{kind="BrokerRecovering"} 0
        tanist_findings{kind="BrokerShutDown"} 0
        tanist_findings{kind="LeaderUnreachable"} 0
        tanist_findings{kind="BrokerCrashed"} 0
        tanist_findings{kind="BrokerUnresponsive"} 0
        tanist_findings{kind="ClientListenerUnreachable"} 0
        tanist_findings{kind="DiskStalled"} 0
        tanist_findings{kind="FollowersCutOff"} 0
        tanist_findings{kind="SlowFollower"} 0
        tanist_findings{kind="WritesStuck"} 0
        tanist_findings{kind="MetadataLagging"} 0
        tanist_findings{kind="UnregisteredButRunning"} 0
        tanist_findings{kind="ConflictingViews"} 0
        tanist_findings{kind="Unknown"} 0
        tanist_plans{state="waiting"} 0
        tanist_plans{state="held"} 0
        tanist_plans{state="running"} 0
        tanist_write_outage_seconds_total 0.0
        tanist_failover_seconds_sum{phase="agree"} 0.0314
        tanist_failover_seconds_count{phase="agree"} 1
        tanist_failover_seconds_sum{phase="commit"} 0.0035
        tanist_failover_seconds_count{phase="commit"} 1
        tanist_failover_seconds_sum{phase="act"} 0.0261
        tanist_failover_seconds_count{phase="act"} 1
        tanist_failover_seconds_sum{phase="verify"} 0.14975
        tanist_failover_seconds_count{phase="verify"} 1
    "#]]
    .assert_eq(&values(&page(TextFormat::Prometheus)));
}

#[test]
fn only_the_leader_says_that_it_leads() {
    for (leader, leads) in [(1, 1), (2, 0)] {
        let mut metrics = metrics(Duration::ZERO);
        Arc::make_mut(&mut metrics.status).trio_leader = Some(NodeId(leader));

        let page = values(&metrics.encode(TextFormat::Prometheus).unwrap());
        let expected = format!("tanist_raft_has_leader 1\ntanist_raft_is_leader {leads}\n");
        assert!(page.contains(&expected), "{page}");
    }
}

#[test]
fn histogram_buckets_include_the_smaller_ones() {
    let page = page(TextFormat::Prometheus);
    let buckets = page
        .lines()
        .filter(|line| line.starts_with("tanist_broker_response_seconds_bucket"));
    let counts: Vec<&str> = buckets.filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(
        counts,
        ["0", "2", "2", "2", "2", "2", "2", "2", "2", "2", "3"]
    );
}

#[test]
fn format_depends_on_the_accept_header() {
    let of_prometheus =
        "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
    assert_eq!(
        TextFormat::accepted_by(of_prometheus),
        TextFormat::OpenMetrics
    );
    assert_eq!(TextFormat::accepted_by("*/*"), TextFormat::Prometheus);
    assert_eq!(TextFormat::accepted_by(""), TextFormat::Prometheus);
    let open_metrics = page(TextFormat::OpenMetrics);
    assert!(
        open_metrics
            .contains("\n# TYPE tanist_leader_changes counter\ntanist_leader_changes_total 0\n")
    );

    assert!(open_metrics.ends_with("# EOF\n"));
}

#[test]
fn outdated_metadata_is_not_shown() {
    let page = metrics(Duration::from_secs(31))
        .encode(TextFormat::Prometheus)
        .expect("a page");
    assert!(
        !page.contains("tanist_partitions") && !page.contains("broker="),
        "{page}"
    );
    assert!(
        page.contains("tanist_observation_age_seconds{source=\"metadata\"} 31.0\n"),
        "{page}"
    );
}

#[test]
fn topics_have_the_metrics_of_kafka_exporter() {
    let page = metrics(Duration::ZERO)
        .encode(TextFormat::Prometheus)
        .expect("a page");
    let of_topics: String = values(&page)
        .lines()
        .filter(|line| line.starts_with("kafka_"))
        .fold(String::new(), |text, line| text + line + "\n");
    expect![[r#"
        kafka_brokers 2
        kafka_broker_info{id="1",address="kafka-1:9092"} 1
        kafka_broker_info{id="2",address="kafka-2:9092"} 1
        kafka_topic_partitions{topic="t1"} 7
        kafka_topic_partition_current_offset{topic="t1",partition="0"} 500
        kafka_topic_partition_leader{topic="t1",partition="0"} 1
        kafka_topic_partition_leader{topic="t1",partition="1"} 1
        kafka_topic_partition_leader{topic="t1",partition="2"} 1
        kafka_topic_partition_leader{topic="t1",partition="3"} 2
        kafka_topic_partition_leader{topic="t1",partition="4"} 2
        kafka_topic_partition_leader{topic="t1",partition="6"} 1
        kafka_topic_partition_replicas{topic="t1",partition="0"} 2
        kafka_topic_partition_replicas{topic="t1",partition="1"} 2
        kafka_topic_partition_replicas{topic="t1",partition="2"} 2
        kafka_topic_partition_replicas{topic="t1",partition="3"} 2
        kafka_topic_partition_replicas{topic="t1",partition="4"} 2
        kafka_topic_partition_replicas{topic="t1",partition="5"} 1
        kafka_topic_partition_replicas{topic="t1",partition="6"} 3
        kafka_topic_partition_in_sync_replica{topic="t1",partition="0"} 2
        kafka_topic_partition_in_sync_replica{topic="t1",partition="1"} 2
        kafka_topic_partition_in_sync_replica{topic="t1",partition="2"} 2
        kafka_topic_partition_in_sync_replica{topic="t1",partition="3"} 2
        kafka_topic_partition_in_sync_replica{topic="t1",partition="4"} 1
        kafka_topic_partition_in_sync_replica{topic="t1",partition="5"} 1
        kafka_topic_partition_in_sync_replica{topic="t1",partition="6"} 2
        kafka_topic_partition_leader_is_preferred{topic="t1",partition="0"} 1
        kafka_topic_partition_leader_is_preferred{topic="t1",partition="1"} 1
        kafka_topic_partition_leader_is_preferred{topic="t1",partition="2"} 1
        kafka_topic_partition_leader_is_preferred{topic="t1",partition="3"} 0
        kafka_topic_partition_leader_is_preferred{topic="t1",partition="4"} 1
        kafka_topic_partition_leader_is_preferred{topic="t1",partition="5"} 0
        kafka_topic_partition_leader_is_preferred{topic="t1",partition="6"} 1
        kafka_topic_partition_under_replicated_partition{topic="t1",partition="0"} 0
        kafka_topic_partition_under_replicated_partition{topic="t1",partition="1"} 0
        kafka_topic_partition_under_replicated_partition{topic="t1",partition="2"} 0
        kafka_topic_partition_under_replicated_partition{topic="t1",partition="3"} 0
        kafka_topic_partition_under_replicated_partition{topic="t1",partition="4"} 1
        kafka_topic_partition_under_replicated_partition{topic="t1",partition="5"} 0
        kafka_topic_partition_under_replicated_partition{topic="t1",partition="6"} 1
    "#]]
    .assert_eq(&of_topics);
}

/// Generates the table of metrics in the documentation from the text of `/metrics`.
#[test]
fn all_metrics_are_documented() {
    let page = page(TextFormat::Prometheus);
    let mut rows = String::new();
    for (name, help) in page
        .lines()
        .filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' '))
    {
        let kind = page
            .lines()
            .find_map(|line| line.strip_prefix(&format!("# TYPE {name} ")));
        let value = page
            .lines()
            .find(|line| line.starts_with(name))
            .unwrap_or_default();
        let labels = value
            .split_once('{')
            .map(|(_, rest)| rest.split_once('}').expect("a label").0);
        let labels = labels.into_iter().flat_map(|labels| labels.split(','));
        let labels: Vec<&str> = labels
            .map(|label| label.split('=').next().unwrap())
            .filter(|name| *name != "le")
            .collect();

        writeln!(
            rows,
            "| `{name}` | {} | {} | {help} |",
            kind.unwrap(),
            labels.join(", ")
        )
        .unwrap();
    }

    let text = format!("{METRICS_PAGE}{rows}");
    expect_file!["../../../docs/reference/metrics.md"].assert_eq(&text);
}

const METRICS_PAGE: &str = "\
# Metrics

`http://HOST:7403/metrics` on each node shows these metrics. [Monitor with \
Prometheus](alerts.md#monitor-with-prometheus)
explains how to collect them. Each node shows what it sees itself, so combine the nodes with `max \
without (instance)`. The
label `broker` is the broker's ID.

| metric | type | labels | meaning |
| --- | --- | --- | --- |
";

#[test]
fn alert_rules_and_dashboard_use_only_existing_metrics() {
    let page = page(TextFormat::Prometheus);
    let existing: BTreeSet<&str> = page
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split(['{', ' ']).next())
        .collect();
    for (file, text) in [
        (
            "tanist-rules.yml",
            include_str!("../../../config/monitoring/tanist-rules.yml"),
        ),
        (
            "tanist-dashboard.json",
            include_str!("../../../config/monitoring/tanist-dashboard.json"),
        ),
    ] {
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let used: BTreeSet<&str> = words.filter(|word| word.starts_with("tanist_")).collect();
        assert!(used.len() > 10, "{file}");
        let unknown: Vec<&&str> = used.difference(&existing).collect();
        assert!(unknown.is_empty(), "{file}: {unknown:?}");
    }
}
