//! Tests of `tanist-measure`. They run its command line in this process. `packaging/test.py` starts
//! the program itself.

use std::time::Duration;

use clap::Parser as _;
use rdkafka::ClientConfig;
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tanist_lab::{BrokerId, Cluster, ClusterOptions, Fault, Listener, TopicPlan};
use tanist_measure::cli::{self, Arguments};
use tanist_measure::properties::{Library, translate};
use tanist_measure::{
    AckGaps, Activity, ClientStats, Losses, MeasureError, Options, Pause, Report,
    coordinator_partition, count_losses,
};
use tanist_platform::clock;

use crate::alone;

pub(crate) const NOTHING_LOST: &str = "Lost although acknowledged: 0\n";

/// Returns whether the program succeeds, and its output. `fault` runs when all clients work.
pub(crate) fn measure(arguments: &str, fault: impl FnOnce()) -> (bool, String) {
    let words = ["tanist-measure"].into_iter().chain(arguments.split(' '));
    let arguments = Arguments::try_parse_from(words).unwrap();
    let mut printed = Vec::new();
    let result = tokio::task::block_in_place(|| cli::run(&arguments, &mut printed, |_| fault()));

    let text = String::from_utf8(printed).unwrap();
    match result {
        Ok(is_good) => (is_good, text),
        Err(error) => (false, format!("{text}{error:#}")),
    }
}

fn write(brokers: &str, topic: &str, keys: &[&str]) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .create()
        .unwrap();
    for &key in keys {
        let record = BaseRecord::<str, str>::to(topic)
            .partition(0)
            .key(key)
            .payload("1");
        assert!(producer.send(record).is_ok());
    }
    producer.flush(Duration::from_secs(30)).unwrap();
}

fn longest_pause_s(text: &str, activity: &str) -> f64 {
    let prefix = format!("  {activity} ");
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(&prefix))
        .expect(text);
    line.trim().trim_end_matches(" s").parse().expect(text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a cluster of its own")]
async fn killed_broker_is_measured_and_wrong_topics_are_refused() {
    let _turn = alone::alone();
    // With three partitions, each broker is a coordinator.
    let settings = [
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=3",
    ];
    let options = ClusterOptions {
        settings: settings.map(str::to_owned).into(),
        ..ClusterOptions::default()
    };

    let cluster = Cluster::start(options).await.unwrap();
    for topic in ["test", "orders"] {
        cluster
            .create_topic(&TopicPlan::spread(topic, 3, &cluster.brokers()))
            .await
            .unwrap();
    }
    let brokers = cluster.bootstrap(Listener::Clients);
    let brokers = brokers
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",");
    let arguments = |rest: &str| format!("--bootstrap-server {brokers} {rest}");

    let (is_good, text) = measure(&arguments("--topic missing --duration 1s"), || ());
    assert!(
        !is_good && text.contains("--create --topic 'missing'"),
        "{text}"
    );

    write(&brokers, "orders", &["customer"]);
    let (is_good, text) = measure(&arguments("--topic orders --duration 1s"), || ());
    assert!(
        !is_good && text.contains("records of another program"),
        "{text}"
    );

    let (is_good, text) = measure(&arguments("--topic test --duration 5s"), || ());
    assert!(is_good && longest_pause_s(&text, "writes") < 3.0, "{text}");

    // The second run finds the records of the first. Kafka alone needs about 9 s.
    let (is_good, text) = measure(&arguments("--topic test --duration 45s"), || {
        cluster.inject(&Fault::kill(BrokerId(1))).unwrap();
    });
    println!("{text}");
    assert!(is_good && text.contains(NOTHING_LOST));
    assert!(text.contains("Stored more than once: 0\n"));
    assert!(!text.contains("may coordinate no group"));
    for activity in ["writes", "reads", "commits", "transactions"] {
        assert!(longest_pause_s(&text, activity) > 5.0, "{activity}");
        assert!(text.contains(&format!("{activity} have been waiting")));

        let longest_shown_s = text
            .split(&format!("{activity} work again after about "))
            .filter_map(|rest| rest.split(' ').next()?.parse().ok())
            .fold(0.0, f64::max);
        assert!(
            longest_shown_s > longest_pause_s(&text, activity) - 1.0,
            "{activity}"
        );
    }
}

#[test]
fn lost_duplicated_and_foreign_records_are_found() {
    let mock = MockCluster::new(1).unwrap();
    mock.create_topic("test", 1, 1).unwrap();
    let brokers = mock.bootstrap_servers();
    let keys = ["tanist-measure-a/2", "b/0", "b/1", "b/1"];
    write(&brokers, "test", &keys);

    let options = Options::new(&[brokers.as_str()], "test");
    let losses = count_losses(&options, "b", 1, &[0, 1, 2, 3]).unwrap();
    assert_eq!(
        losses,
        Losses {
            lost: 2,
            duplicated: 1
        }
    );

    let arguments = format!("--bootstrap-server {brokers} --topic test --duration 0s");
    let (is_good, text) = measure(&arguments, || ());
    assert!(
        !is_good && text.contains("records of another program"),
        "{text}"
    );
}

#[test]
fn open_pause_fatal_error_or_unknown_loss_is_no_success() {
    for (current_s, fatal, lost, expected, is_good) in [
        (0, None, Some(0), "writes        7.0 s\n", true),
        (2, None, Some(0), "at least 7.0 s; still waiting", false),
        (0, Some("fenced"), Some(0), "fatal error: fenced", false),
        (0, None, Some(3), "acknowledged: 3", false),
        (0, None, None, "acknowledged: unknown", false),
    ] {
        let pause = Pause {
            longest: Duration::from_secs(7),
            current: Duration::from_secs(current_s),
            fatal: fatal.map(str::to_owned),
        };
        let report = Report {
            pauses: [(Activity::Writes, pause)].into(),
            acknowledged: 9,
            unacknowledged: 0,
            losses: lost
                .map(|lost| Losses {
                    lost,
                    duplicated: 0,
                })
                .ok_or(MeasureError::Unreachable(String::new())),
        };

        let mut printed = Vec::new();
        assert_eq!(
            cli::print_report(&report, &mut printed).unwrap(),
            is_good,
            "{expected}"
        );
        let text = String::from_utf8(printed).unwrap();
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn java_settings_are_translated_or_named() {
    let file = "request.timeout.ms=3000\nmax.poll.records=5\ngroup.id=shop\nRestOfSecret1\n";
    let java = translate(file, Library::Java).unwrap();
    assert_eq!(java.settings["socket.timeout.ms"], "3000");
    assert!(!java.settings.contains_key("group.id"));
    assert_eq!(
        java.not_applied,
        [
            "(a name that could be part of a secret)",
            "group.id",
            "max.poll.records"
        ]
    );

    // In librdkafka, this setting does not shorten the wait for a lost host.
    let librdkafka = translate(file, Library::Librdkafka).unwrap();
    assert!(!librdkafka.settings.contains_key("socket.timeout.ms"));
}

#[test]
fn refused_setting_is_named_without_its_value() {
    let options = Options::new(&["127.0.0.1:1"], "test").with(&[("sasl.pasword", "hunter2")]);
    let error = count_losses(&options, "run", 1, &[]).unwrap_err();
    let text = format!("{error} {error:?}");
    assert!(
        text.contains("sasl.pasword") && !text.contains("hunter2"),
        "{text}"
    );
}

#[test]
fn coordinator_follows_from_the_hash_code_of_java() {
    // The hash codes are 99162322, -862545276 and the smallest integer.
    for (id, partition) in [
        ("hello", 22),
        ("Hello World", 26),
        ("polygenelubricants", 0),
    ] {
        assert_eq!(coordinator_partition(id, 50), Some(partition), "{id}");
    }
}

#[test]
fn percentiles_are_taken_from_sorted_latencies() {
    let ms = Duration::from_millis;
    let latencies: Vec<Duration> = (1..=200).rev().map(ms).collect();
    let now = clock::now();
    let mut gaps = AckGaps::default();
    for (partition, ago) in [(0, 7), (1, 10), (1, 1)] {
        gaps.record(partition, now - ms(ago));
    }

    let stats = ClientStats::new(latencies, gaps, now);
    assert_eq!(
        stats,
        ClientStats {
            records: 200,
            p50: ms(100),
            p99: ms(198),
            max: ms(200),
            gap_max: ms(9),
            silent_for: ms(7)
        }
    );

    assert_eq!(
        ClientStats::new(Vec::new(), AckGaps::default(), now),
        ClientStats::default()
    );
}
