//! Consumer lag on a real cluster: planted causes with real clients, and what thousands of groups
//! cost a broker.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{ApiKey, GroupId, OffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;
use rdkafka::admin::{AdminClient, AdminOptions};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use tanist_kafka_client::wire::{
    AccessMode, Connection, Endpoint, LogPoint, Options, TopicPartition, topic_name,
};
use tanist_lab::trio::Trio;
use tanist_lab::{
    Authorization, BrokerId, Cluster, ClusterOptions, Fault, KraftMode, Listener, TopicPlan,
};
use tanist_model::answer::group::{GroupsView, LagCause, MissingEvidence, Standing};
use tanist_platform::clock;
use tokio::net::TcpStream;

use crate::acls::{allow, create_acls, exchange};
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, until, with_testbed};

/// Each group reads the topic of its name. With it stands the cause that Tanist must name, as in
/// JSON.
const PLANTED: [(&str, &str); 12] = [
    ("consumers-stop", "no_members"),
    ("member-hangs", "stuck_member"),
    ("record-fails", "stuck_partition"),
    ("member-is-slow", "slow_member"),
    ("database-is-slow", "slow_consumers"),
    ("traffic-rises", "more_traffic"),
    ("key-is-hot", "hot_partition"),
    ("members-restart", "rebalances"),
    ("consumers-crash", "crash_loop"),
    ("offsets-are-reset", "offsets_reset"),
    ("transaction-hangs", "open_transaction"),
    ("leader-dies", "no_leader"),
];

const HEALTHY: [&str; 5] = [
    "steady",
    "new-protocol",
    "commits-rarely",
    "ends-with-marker",
    "has-old-offsets",
];

const PARTITIONS: i32 = 4;

/// In each tick, a partition gets one record, and a member reads up to three from its two
/// partitions.
const TICK: Duration = Duration::from_millis(100);

type Writer = ThreadedProducer<DefaultProducerContext>;

#[derive(Default)]
struct Phase {
    is_planted: AtomicBool,
    is_over: AtomicBool,
}

/// Ends the clients, also if the test fails.
struct Clients(Arc<Phase>);

impl Drop for Clients {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

fn config(cluster: &Cluster) -> ClientConfig {
    let brokers: Vec<String> = cluster
        .bootstrap(Listener::Clients)
        .iter()
        .map(ToString::to_string)
        .collect();
    ClientConfig::new()
        .set("bootstrap.servers", brokers.join(","))
        .clone()
}

/// Lets a consumer group commit the offset 0 of the first partition of a topic.
pub(crate) async fn commit_as(group: &str, cluster: &Cluster, topic: &str) {
    let consumer: BaseConsumer = config(cluster).set("group.id", group).create().unwrap();
    let mut position = TopicPartitionList::new();
    position
        .add_partition_offset(topic, 0, Offset::Offset(0))
        .unwrap();
    until("a commit", PATIENCE, async || {
        consumer.commit(&position, CommitMode::Sync).ok()
    })
    .await;
}

/// Returns `None` until the trio leader has read the groups.
pub(crate) async fn groups(nodes: &TestTrio, id: u8) -> Option<GroupsView> {
    let answer = nodes
        .run_command(id, &["groups", "-o", "json"])
        .await
        .json()
        .ok()?;
    serde_json::from_value(answer["groups"].clone()).ok()
}

fn send(producer: &Writer, topic: &str, partition: i32, wall_ms: u64) {
    let record = BaseRecord::<(), str>::to(topic)
        .partition(partition)
        .payload("x");
    producer
        .send(record.timestamp(i64::try_from(wall_ms).unwrap()))
        .map_err(|(error, _)| error)
        .unwrap();
}

/// Calls `tick` with its number and with whether the causes are planted, until the test is over.
fn every_tick(phase: &Arc<Phase>, mut tick: impl FnMut(u32, bool) + Send + 'static) {
    let phase = Arc::clone(phase);
    let began = clock::now();
    std::thread::spawn(move || {
        for number in (1..).take_while(|_| !phase.is_over.load(Ordering::Relaxed)) {
            tick(number, phase.is_planted.load(Ordering::Relaxed));
            std::thread::sleep((TICK * number).saturating_sub(began.elapsed()));
        }
    });
}

fn produce(cluster: &Cluster, phase: &Arc<Phase>) {
    let producer: Writer = config(cluster).set("linger.ms", "100").create().unwrap();
    every_tick(phase, move |_, is_planted| {
        for topic in PLANTED.map(|(name, _)| name).into_iter().chain(HEALTHY) {
            for partition in 0..PARTITIONS {
                let records = match (topic, is_planted, partition) {
                    ("ends-with-marker", ..) => 0,
                    ("traffic-rises", true, _) => 10,
                    ("key-is-hot", true, 0) => 20,
                    _ => 1,
                };
                (0..records).for_each(|_| send(&producer, topic, partition, clock::wall_ms()));
            }
        }
    });
}

fn consume(cluster: &Cluster, phase: &Arc<Phase>, group: &'static str, member: u8) {
    let mut config = config(cluster);
    config
        .set("group.id", group)
        .set("client.id", format!("app-{member}"))
        .set("auto.offset.reset", "earliest");
    let protocol = if matches!(group, "new-protocol" | "member-hangs") {
        "consumer"
    } else {
        "classic"
    };

    config
        .set("enable.auto.commit", "false")
        .set("group.protocol", protocol);
    let join = move || {
        let consumer: BaseConsumer = config.create().unwrap();
        consumer.subscribe(&[group]).unwrap();
        Some(consumer)
    };
    let mut running = join();
    let mut read = BTreeMap::new();
    let mut was_planted = false;

    every_tick(phase, move |tick, is_planted| {
        let fault = if is_planted { group } else { "" };
        match fault {
            "consumers-stop" => running = None,
            "members-restart" if member == 2 && tick.is_multiple_of(80) => running = join(),
            "consumers-crash" if tick % 350 >= 150 => running = None,
            "consumers-crash" if running.is_none() => running = join(),
            _ => {}
        }

        let Some(consumer) = &running else { return };
        if fault == "offsets-are-reset" && !was_planted {
            for own in consumer.assignment().unwrap().elements() {
                consumer
                    .seek(group, own.partition(), Offset::Beginning, PATIENCE)
                    .unwrap();
            }
        }

        was_planted = is_planted;
        let records = match (fault, member) {
            ("member-hangs", 2) => 0,
            ("member-is-slow", 2) | ("database-is-slow", _) => u32::from(tick.is_multiple_of(4)),
            ("offsets-are-reset", _) => 2,
            _ => 3,
        };
        for record in (0..records).filter_map(|_| consumer.poll(Duration::ZERO)?.ok()) {
            if !matches!(fault, "members-restart" | "consumers-crash")
                && (fault, record.partition()) != ("record-fails", 3)
            {
                read.insert(
                    (group.to_owned(), record.partition()),
                    Offset::Offset(record.offset() + 1),
                );
            }
        }

        if tick.is_multiple_of(if group == "commits-rarely" { 600 } else { 20 }) && !read.is_empty()
        {
            let offsets = TopicPartitionList::from_topic_map(
                &std::mem::take(&mut read).into_iter().collect(),
            )
            .unwrap();
            // It fails during a rebalance, and the next one makes up for it.
            let _ = consumer.commit(&offsets, CommitMode::Async);
        }
    });
}

/// Writes one record in a transaction, and leaves that open.
fn begin_transaction(cluster: &Cluster, topic: &str) -> Writer {
    let producer: Writer = config(cluster)
        .set("transactional.id", topic)
        .set("transaction.timeout.ms", "600000")
        .create()
        .unwrap();
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    send(&producer, topic, 0, clock::wall_ms());
    producer.flush(PATIENCE).unwrap();
    producer
}

/// Creates the topics, and the group `forgotten`, which has not read for two hours. Returns a
/// broker that only `leader-dies` needs.
async fn prepare_topics(cluster: &Cluster) -> BrokerId {
    let create = async |name: &str, broker| {
        let settings = vec![("retention.ms".to_owned(), "9000000".to_owned())];
        let replicas = vec![vec![broker]; usize::try_from(PARTITIONS).unwrap()];
        cluster
            .create_topic(&TopicPlan {
                name: name.to_owned(),
                replicas,
                settings,
            })
            .await
            .unwrap();
    };

    // The first commit creates `__consumer_offsets`.
    create("first", BrokerId(1)).await;
    commit_as("first", cluster, "first").await;
    let coordinator = BrokerId(
        cluster
            .topic("__consumer_offsets")
            .await
            .unwrap()
            .partitions[0]
            .leader
            .unwrap(),
    );

    cluster.delete_topic("first").await.unwrap();
    let doomed = cluster
        .brokers()
        .into_iter()
        .find(|broker| *broker != coordinator)
        .unwrap();
    for name in PLANTED
        .map(|(name, _)| name)
        .into_iter()
        .chain(HEALTHY)
        .chain(["forgotten"])
    {
        create(
            name,
            if name == "leader-dies" {
                doomed
            } else {
                coordinator
            },
        )
        .await;
    }

    let producer: Writer = config(cluster).create().unwrap();
    (0..=120).rev().for_each(|minutes| {
        send(
            &producer,
            "forgotten",
            0,
            clock::wall_ms() - minutes * 60_000,
        )
    });

    producer.flush(PATIENCE).unwrap();
    commit_as("forgotten", cluster, "forgotten").await;
    commit_as("has-old-offsets", cluster, "steady").await;
    begin_transaction(cluster, "ends-with-marker")
        .commit_transaction(PATIENCE)
        .unwrap();
    doomed
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn planted_causes_of_lag_are_named_without_a_wrong_accusation() {
    with_testbed(async |testbed| {
        let cluster = &testbed.cluster;
        let clients = Clients(Arc::default());
        let doomed = prepare_topics(cluster).await;
        for group in PLANTED.map(|(name, _)| name).into_iter().chain(HEALTHY) {
            (1..=2).for_each(|member| consume(cluster, &clients.0, group, member));
        }

        produce(cluster, &clients.0);
        let nodes = TestTrio::open(testbed, options("observe")).await;
        let (_, follower) = nodes.await_ready_without_topic().await;
        let mut named = BTreeSet::new();
        let mut look = async || {
            tokio::time::sleep(Duration::from_secs(2)).await;
            let view = groups(&nodes, follower).await?;
            for (group, found) in view
                .groups
                .iter()
                .filter_map(|group| Some((group, group.diagnosis.as_ref()?)))
            {
                let cause = serde_json::to_string(&found.cause)
                    .unwrap()
                    .split('"')
                    .nth(1)
                    .unwrap()
                    .to_owned();
                if !matches!(found.cause, LagCause::Unknown(_)) && group.name != "forgotten" {
                    named.insert((group.name.clone(), cause));
                }
            }

            Some((view, named.clone()))
        };

        let within = Duration::from_secs(150);
        until("the usual rates", within, async || {
            let (view, _) = look().await?;
            let steady = view.groups.iter().find(|group| group.name == "steady")?;
            steady.progress.rates.map(drop)
        })
        .await;
        let transaction = begin_transaction(cluster, "transaction-hangs");
        clients.0.is_planted.store(true, Ordering::Relaxed);
        cluster.inject(&Fault::kill(doomed)).unwrap();
        let expected = PLANTED.map(|(group, cause)| (group.to_owned(), cause.to_owned()));
        let end = clock::now() + within;

        let (view, named) = until("all causes", 2 * within, async || {
            look().await.filter(|(_, named)| {
                expected.iter().all(|one| named.contains(one)) || end < clock::now()
            })
        })
        .await;
        println!(
            "{}",
            nodes.run_expecting(follower, &["groups"], 0).await.stdout
        );

        for (group, _) in PLANTED {
            println!(
                "{}",
                nodes
                    .run_expecting(follower, &["groups", group], 0)
                    .await
                    .stdout
            );
        }

        assert_eq!(named, expected.into());
        check_details(&view);
        let alerts = nodes.run_command(follower, &["status"]).await.stdout;
        assert!(
            alerts.contains("group forgotten has stopped") && alerts.contains("will soon delete"),
            "{alerts}"
        );

        deleted_group_disappears(cluster, &nodes, follower).await;

        // The other tests share the cluster.
        drop((clients, transaction));
        for name in PLANTED
            .map(|(name, _)| name)
            .into_iter()
            .chain(HEALTHY)
            .chain(["forgotten"])
        {
            cluster.delete_topic(name).await.unwrap();
        }
    });
}

/// Checks the healthy groups, the members at fault, and the lag of the group `forgotten`.
fn check_details(view: &GroupsView) {
    let group = |name: &str| view.groups.iter().find(|group| group.name == name).unwrap();
    for name in HEALTHY {
        // Without the permission to read records, and without having seen the members, Tanist
        // cannot know these.
        let missing = match name {
            "ends-with-marker" => Some(MissingEvidence::MayBeTransactions),
            "has-old-offsets" => Some(MissingEvidence::MayHaveLeftTopic),
            _ => None,
        };
        assert_eq!(
            group(name).diagnosis.as_ref().map(|found| found.cause),
            missing.map(LagCause::Unknown),
            "{name}"
        );
    }

    for name in ["member-hangs", "member-is-slow"] {
        assert_eq!(
            group(name)
                .diagnosis
                .as_ref()
                .unwrap()
                .member
                .as_ref()
                .unwrap()
                .name,
            "app-2"
        );
    }

    let lag = group("forgotten").progress.lag.time;
    assert!(
        lag.abs_diff(Duration::from_hours(2)) < Duration::from_mins(12),
        "{lag:?}"
    );
}

async fn deleted_group_disappears(cluster: &Cluster, nodes: &TestTrio, follower: u8) {
    let admin: AdminClient<DefaultClientContext> = config(cluster).create().unwrap();
    admin
        .delete_groups(&["forgotten"], &AdminOptions::new())
        .await
        .unwrap()
        .remove(0)
        .unwrap();
    until("the deleted group to disappear", PATIENCE, async || {
        let answer = nodes.run_command(follower, &["groups", "forgotten"]).await;
        (answer.exit_code == 1
            && (answer.stdout + &answer.stderr).contains("may have been deleted"))
        .then_some(())
    })
    .await;
}

/// Runs a consumer that commits what it has read from some partitions, until the test is over or
/// `ends` is planted.
fn read_and_commit(
    cluster: &Cluster,
    phase: &Arc<Phase>,
    group: &str,
    topic: &str,
    committed: Range<i32>,
    ends: bool,
) {
    let mut config = config(cluster);
    config
        .set("group.id", group)
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.offset.store", "false");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&[topic]).unwrap();
    let mut running = Some(consumer);
    every_tick(phase, move |_, is_planted| {
        running.take_if(|_| is_planted && ends);
        let Some(consumer) = &running else { return };
        while let Some(record) = consumer.poll(Duration::ZERO) {
            if let Some(record) = record
                .ok()
                .filter(|record| committed.contains(&record.partition()))
            {
                // It fails during a rebalance, and the next one makes up for it.
                let _ = consumer.store_offset_from_message(&record);
            }
        }
    });
}

/// Repeats a command until its output contains these words.
async fn await_words(nodes: &TestTrio, id: u8, command: &str, words: &str) {
    let arguments: Vec<&str> = command.split(' ').collect();
    until(words, Duration::from_secs(200), async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let text = nodes
            .run_command(id, &arguments)
            .await
            .stdout
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        text.contains(words).then(|| println!("{text}"))
    })
    .await;
}

async fn empty_first_partition(cluster: &Cluster, topic: &str) {
    let admin: AdminClient<DefaultClientContext> = config(cluster).create().unwrap();
    let mut end = TopicPartitionList::new();
    end.add_partition_offset(topic, 0, Offset::End).unwrap();
    admin
        .delete_records(&end, &AdminOptions::new())
        .await
        .unwrap();
}

/// The reports of the fourth batch, in which a group was said to keep up.
#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn groups_keep_up_only_with_evidence_for_each_partition() {
    const TOPICS: [&str; 5] = [
        "shop-orders",
        "shop-refunds",
        "mails",
        "emptied",
        "one-mail",
    ];
    with_testbed(async |testbed| {
        let cluster = &testbed.cluster;
        let clients = Clients(Arc::default());
        for name in TOPICS {
            cluster
                .create_topic(&TopicPlan::led_by(name, BrokerId(1), 2, &cluster.brokers()))
                .await
                .unwrap();
        }

        let producer: Writer = config(cluster).create().unwrap();
        let write = |topic, partitions: Range<i32>, count| {
            partitions.for_each(|partition| {
                (0..count).for_each(|_| send(&producer, topic, partition, clock::wall_ms()))
            });
            producer.flush(PATIENCE).unwrap();
        };
        TOPICS
            .into_iter()
            .take(3)
            .for_each(|topic| write(topic, 0..2, 5));

        write("emptied", 0..1, 4000);
        write("one-mail", 0..1, 1);
        commit_as("lost", cluster, "emptied").await;
        commit_as("one", cluster, "one-mail").await;
        empty_first_partition(cluster, "emptied").await;

        for (group, topic, committed, ends) in [
            ("shop", "shop-orders", 0..2, false),
            ("shop", "shop-refunds", 0..2, true),
            ("sender", "mails", 0..2, true),
            ("half", "shop-orders", 0..1, false),
            ("never", "shop-orders", 0..0, false),
        ] {
            read_and_commit(cluster, &clients.0, group, topic, committed, ends);
        }

        let nodes = TestTrio::open(testbed, options("observe")).await;
        let (_, follower) = nodes.await_ready_without_topic().await;
        let says = async |command: &str, words: &str| {
            await_words(&nodes, follower, command, words).await;
        };

        says("groups shop", "shop keeps up").await;
        says("groups sender", "sender keeps up").await;
        says(
            "groups half",
            "shop-orders-1 rdkafka, never committed unknown",
        )
        .await;
        says("groups never", "Tanist cannot tell how far never is behind").await;
        says(
            "groups --topic emptied",
            "Kafka has deleted 4000 records of emptied",
        )
        .await;

        clients.0.is_planted.store(true, Ordering::Relaxed);
        says(
            "groups sender",
            "sender has no members, and no records wait",
        )
        .await;
        write("shop-refunds", 0..2, 4);
        write("mails", 0..2, 1);
        says(
            "groups --topic shop-refunds",
            "Start the consumer of this topic, which has 8 records to read",
        )
        .await;

        says("groups sender", "the group has had no members since").await;
        let view = groups(&nodes, follower).await.unwrap();
        assert_ne!(
            view.groups
                .iter()
                .find(|group| group.name == "one")
                .unwrap()
                .standing(),
            Standing::KeepsUp
        );

        commit_as("sender", cluster, "mails").await;
        says(
            "groups sender",
            "its offsets went back, to read 5 records of mails again",
        )
        .await;

        // The other tests share the cluster.
        drop(clients);
        for name in TOPICS {
            cluster.delete_topic(name).await.unwrap();
        }
    });
}

const GROUPS: i32 = 10_000;
const COMMITS_PER_GROUP: i32 = 20;
/// A test machine cannot run 200,000 partitions, so the groups share these.
const REAL_PARTITIONS: i32 = 1000;

async fn commit_for_many_groups(broker: SocketAddr) {
    const CONNECTIONS: usize = 50;
    let commit = async |first| {
        let mut stream = TcpStream::connect(broker).await.unwrap();
        for group in (first..GROUPS).step_by(CONNECTIONS) {
            let partitions =
                (group * COMMITS_PER_GROUP..(group + 1) * COMMITS_PER_GROUP).map(|number| {
                    OffsetCommitRequestPartition::default()
                        .with_partition_index(number % REAL_PARTITIONS)
                });
            let topic = OffsetCommitRequestTopic::default().with_name(topic_name("large"));
            let request = OffsetCommitRequest::default()
                .with_group_id(GroupId(StrBytes::from_string(format!("group-{group:04}"))))
                .with_topics(vec![topic.with_partitions(partitions.collect())]);
            exchange(&mut stream, ApiKey::OffsetCommit, 8, &request).await;
        }
    };

    join_all((0..).take(CONNECTIONS).map(commit)).await;
}

/// Sends the requests that the logs of 200,000 partitions need. Returns the sum of their response
/// times.
async fn look_up_200_000_logs(broker: SocketAddr) -> Duration {
    let peer = Endpoint::new(broker.ip().to_string(), broker.port());
    let connection = Connection::open(&peer, &Options::new(AccessMode::ReadOnly))
        .await
        .unwrap();
    let mut busy = Duration::ZERO;
    for point in [
        LogPoint::Start,
        LogPoint::LastStable,
        LogPoint::HighWatermark,
    ] {
        let points: Vec<_> = (0..REAL_PARTITIONS)
            .map(|number| (TopicPartition::new("large", number), point))
            .collect();
        for _ in 0..200_000 / REAL_PARTITIONS {
            let response = connection.look_up(&points, PATIENCE).await.unwrap();
            assert_eq!(response.body.len(), points.len());
            busy += response.round_trip;
        }
    }

    busy
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn ten_thousand_groups_need_few_requests_and_hidden_ones_are_counted() {
    with_testbed(async |_testbed| {
        let kraft_mode = KraftMode::Combined;
        let authorization = Authorization::Acls;
        let cluster = Cluster::start(ClusterOptions {
            brokers: 1,
            kraft_mode,
            authorization,
            ..ClusterOptions::default()
        });
        let cluster = cluster.await.unwrap();
        let partitions = usize::try_from(REAL_PARTITIONS).unwrap();
        cluster
            .create_topic(&TopicPlan::led_by("large", BrokerId(1), partitions, &[]))
            .await
            .unwrap();

        commit_as("group-0000", &cluster, "large").await;
        let broker = cluster
            .direct_broker_address(BrokerId(1), Listener::Clients)
            .unwrap();
        commit_for_many_groups(broker).await;
        println!(
            "the logs of 200,000 partitions: {:?}",
            look_up_200_000_logs(broker).await
        );

        let folder = tempfile::tempdir().unwrap();
        let nodes = TestTrio::begin(
            Trio::prepare(&cluster, folder.path(), options("observe")).unwrap(),
            folder,
        )
        .await;
        let next = async |last: u64| {
            until("a reading of the groups", 3 * PATIENCE, async || {
                tokio::time::sleep(Duration::from_secs(1)).await;
                groups(&nodes, 1)
                    .await
                    .filter(|view| last < view.read_wall_ms)
            })
            .await
        };

        let first = next(0).await;
        println!("{} groups: {:?}", first.count, first.cost);
        assert_eq!((first.count, first.groups[0].partition_count), (10_000, 20));
        assert!(first.cost.requests < 120);

        // The user may no longer describe groups whose names begin with `group-9`.
        let denial = allow("User:ANONYMOUS", 3, "group-9", 8)
            .with_resource_pattern_type(4)
            .with_permission_type(2);
        create_acls(cluster.controller_addresses()[0], vec![denial]).await;
        let second = next(first.read_wall_ms).await;
        let pause = Duration::from_millis(second.read_wall_ms - first.read_wall_ms);
        println!("{pause:?} later: {:?}", second.cost);
        assert!(20 * first.cost.busiest_broker <= pause);
        let answer = nodes.run_expecting(1, &["groups"], 0).await.stdout;
        assert!(
            answer.contains("Kafka hides 1000 groups from Tanist"),
            "{answer}"
        );
    });
}
