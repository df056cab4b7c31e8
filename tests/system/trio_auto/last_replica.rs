//! `tanist recover` brings back partitions whose last in-sync replica is gone.
//!
//! b2, b3 and b1 are killed in this order, and b1 stays dead. So b3 has the best replicas, while
//! Kafka's own unclean election would take b2. All topics of a case share these kills.
//!
//! Tanist is paused during the kills, because its failovers could put b3 before b2. Only
//! [`recovery_follows_a_failover`] lets it act, and has its own order of kills.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::{ClientConfig, Message, TopicPartitionList};
use serde::de::DeserializeOwned;
use tanist_kafka_client::wire::PartitionView;
use tanist_lab::client::{Probe, RecordLocation, final_read};
use tanist_lab::{
    Acks, Authorization, BrokerId, Cluster, ClusterOptions, Fault, Listener, TopicPlan,
};
use tanist_model::answer::change::{ChangeSummary, ChangeView};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{ChangeId, Offset};
use tanist_model::change::recovery::{Loss, MissingReplica, PartitionRecovery, RecoveryObstacle};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::failover::snapshot::MissingData;
use tanist_platform::clock;

use crate::acls::{allow, create_acls};
use crate::testbed::{AutoTestbed, PATIENCE, until};

const B1: BrokerId = BrokerId(1);
const B2: BrokerId = BrokerId(2);
const B3: BrokerId = BrokerId(3);
/// Never fails, so that the metadata can always be read.
const B4: BrokerId = BrokerId(4);

const ORDERS: &str = "orders";
/// Its first recovery is planned while b3 is still down.
const EARLY: &str = "early";
/// b2 leads it first, and takes records that no follower replicates.
const DIVERGED: &str = "diverged";
/// It has no replica on b3.
const MIN_ISR_1: &str = "min-isr-1";
/// It ends with a transaction whose commit marker only b1 has.
const PAYMENTS: &str = "payments";
/// Tanist may not read it at first.
const SECRET: &str = "secret";
/// It is recovered after b1 was unregistered.
const LATE: &str = "late";
const OFFSETS: &str = "__consumer_offsets";

/// Each of these has 1,000 acknowledged records when b2 dies, and 5,000 when b3 dies.
const FILLED_TOPICS: [&str; 7] = [DIVERGED, MIN_ISR_1, ORDERS, EARLY, PAYMENTS, SECRET, LATE];

const MANY_PARTITIONS: usize = 1_000;

/// Faster questions would keep the leading node busy with large plans.
const QUESTION_INTERVAL: Duration = Duration::from_millis(400);

/// Kafka's numbers for operations in ACLs.
const READ: i8 = 3;
const WRITE: i8 = 4;
const DESCRIBE: i8 = 8;
const DESCRIBE_CONFIGS: i8 = 10;

pub(crate) fn cluster(kafka: &str) -> ClusterOptions {
    ClusterOptions {
        kafka: kafka.to_owned(),
        brokers: 4,
        authorization: Authorization::Acls,
        // A killed broker syncs the files of each partition when it starts.
        temporary_parent: Some("/dev/shm".into()),
        ..ClusterOptions::default()
    }
}

pub(crate) async fn best_replicas_lead_on_kafka_4(testbed: &AutoTestbed) {
    check_recoveries(testbed, MissingReplica::Unregistered).await;
}

pub(crate) async fn best_replicas_lead_on_kafka_3(testbed: &AutoTestbed) {
    check_recoveries(testbed, MissingReplica::DownOrUnregistered).await;
}

pub(crate) async fn thousand_partitions_get_their_best_replicas(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    let count = MANY_PARTITIONS;
    let topic = TopicPlan::led_by(ORDERS, B1, count, &[B1, B2, B3]);
    cluster.create_topic(&topic).await.unwrap();

    pause_when_topics_are_known(testbed).await;
    for follower in [B2, B3] {
        await_writes(cluster, ORDERS, clock::now()).await;
        kill(cluster, follower).await;
    }
    kill(cluster, B1).await;
    testbed.says(&["resume"]).await;

    tokio::try_join!(cluster.restart(B2), cluster.restart(B3)).unwrap();
    let started_at = clock::now();
    let dry_run = ["recover", "--all", "--dry-run"];
    let has_all_replicas = |view: &ChangeView| replica_count(view) == 2 * count;
    await_answer(testbed, &dry_run, "/change", has_all_replicas).await;
    println!(
        "all replicas were read {:.1?} after the brokers' start",
        started_at.elapsed()
    );

    let asked_at = clock::now();
    let preview = change(testbed, &dry_run).await;
    let planned_in = asked_at.elapsed();
    println!("`recover --dry-run` took {planned_in:.2?} for {count} partitions");
    show(testbed, &dry_run).await;
    show(testbed, &["status"]).await;
    assert_eq!(replica_count(&preview), 2 * count);
    for recovery in preview.plan.recoveries() {
        assert_eq!(losses(recovery)[0], (B3, Loss::Nothing), "{recovery:#?}");
    }

    let id = waiting_id(&change(testbed, &["recover", "--broker", "b1"]).await);
    let approved_at = approve(testbed, id).await;
    await_done(testbed, id).await;
    await_leader(cluster, ORDERS, B3).await;
    println!(
        "b3 led all partitions {:.1?} after the approval",
        approved_at.elapsed()
    );
    await_writes(cluster, ORDERS, clock::now()).await;

    testbed.verified().await;
}

/// The leader that Tanist has elected dies last, while the failback to b1 is still open.
pub(crate) async fn recovery_follows_a_failover(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    create_topic(cluster, ORDERS, &[B1, B2, B3], 2).await;
    write(&producer(cluster, "all"), ORDERS, 0..1_000).await;
    await_known_topics(testbed).await;
    testbed.await_calm().await;

    kill(cluster, B1).await;
    testbed
        .await_status("the failover of b1", |status| {
            status
                .incidents
                .iter()
                .any(|incident| incident.broker == B1 && incident.failed_over)
        })
        .await;
    write(&producer(cluster, "all"), ORDERS, 1_000..5_000).await;

    let topic = cluster.topic(ORDERS).await.unwrap();
    let leader = BrokerId(topic.partitions[0].leader.unwrap());
    let follower = if leader == B2 { B3 } else { B2 };
    kill(cluster, follower).await;
    kill(cluster, leader).await;
    tokio::try_join!(cluster.restart(B1), cluster.restart(follower)).unwrap();

    let (id, recovery) = request(testbed, ORDERS, 2).await;
    let expected = [(follower, Loss::Nothing), (B1, Loss::AtLeast(4_000))];
    assert_eq!(losses(&recovery), expected, "{recovery:#?}");
    let why = show(testbed, &["why", "orders-0"]).await;
    assert!(why.contains("orders-0 has no leader"), "{why}");

    let approved_at = approve(testbed, id).await;
    await_done(testbed, id).await;
    await_writes(cluster, ORDERS, approved_at).await;
    let why = show(testbed, &["why", &follower.to_string(), "orders-0"]).await;
    let elected = format!("{follower} became leader of orders-0 in {id}");
    assert!(why.contains(&elected), "{why}");

    // The failback elects the broker that had the worst replica.
    cluster.restart(leader).await.unwrap();
    await_leader(cluster, ORDERS, B1).await;
    await_writes(cluster, ORDERS, clock::now()).await;
    assert_lost(cluster, ORDERS, 0..5_000, 0).await;
    testbed.verified().await;
}

/// b1 has the only complete replica and responds, but is cut off from the controllers.
pub(crate) async fn fenced_broker_that_responds_keeps_its_replica(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    create_topic(cluster, ORDERS, &[B1, B2], 1).await;
    await_known_topics(testbed).await;
    kill(cluster, B2).await;
    write(&producer(cluster, "all"), ORDERS, 0..1_000).await;

    let cut: Fault = format!("controller-cut {B1}").parse().unwrap();
    cluster.inject(&cut).unwrap();
    testbed
        .await_status("the fence of b1", |status| {
            let mut impacts = status.impacts.iter();
            impacts.any(|impact| impact.fenced_but_running.contains(&B1))
        })
        .await;
    cluster.restart(B2).await.unwrap();

    await_refusal(testbed, &["recover", "--all", "--dry-run"], |why| {
        matches!(why, ChangeRefusal::CannotRecover(left)
            if left[0].0 == RecoveryObstacle::FencedButRunning(B1))
    })
    .await;
    testbed
        .await_status("the advice in the alert", |status| {
            format!("{:?}", status.alerts).contains("Repair the link from b1")
        })
        .await;
    let status = show(testbed, &["status"]).await;
    assert!(!status.contains("Start b1"), "{status}");

    cluster.heal(&cut).unwrap();
    cluster.await_in_sync(ORDERS, PATIENCE).await.unwrap();
    assert_lost(cluster, ORDERS, 0..1_000, 0).await;
}

/// `unregistered` is what this release of Kafka reveals about an unregistered broker.
async fn check_recoveries(testbed: &AutoTestbed, unregistered: MissingReplica) {
    let cluster = &testbed.cluster;
    create_topics(cluster).await;
    pause_when_topics_are_known(testbed).await;
    write_and_kill(cluster).await;
    testbed.says(&["resume"]).await;

    cluster.restart(B2).await.unwrap();
    let (early, recovery) = request(testbed, EARLY, 1).await;
    assert_eq!(
        losses(&recovery),
        [(B2, Loss::AtLeast(4_000))],
        "{recovery:#?}"
    );

    cluster.restart(B3).await.unwrap();
    let (orders, recovery) = request(testbed, ORDERS, 2).await;
    show(testbed, &["status"]).await;
    show(testbed, &["recover", "--all", "--dry-run"]).await;
    assert_only_b3_is_complete(&recovery);

    // A later change runs to its end meanwhile, so Tanist has had the time to act on this one.
    better_replica_voids_the_approval(testbed, early).await;
    assert_untouched(cluster, ORDERS).await;
    recover_without_loss(testbed, orders, ORDERS).await;

    newer_epoch_beats_longer_log(testbed).await;
    stated_loss_is_a_lower_limit(testbed).await;
    group_keeps_its_position(testbed).await;
    printed_commands_abort_the_open_transaction(testbed).await;
    plan_needs_the_permission_to_read(testbed).await;
    unregistered_broker_loses_its_replica(testbed, unregistered).await;

    await_refusal(testbed, &["recover", "--all", "--dry-run"], |why| {
        *why == ChangeRefusal::NothingToRecover
    })
    .await;
    show(testbed, &["status"]).await;
    testbed.verified().await;
}

async fn better_replica_voids_the_approval(testbed: &AutoTestbed, old: ChangeId) {
    await_plan(testbed, EARLY, |view| replica_count(view) == 2).await;
    let new = change(testbed, &["approve", &old.to_string()]).await;
    let id = waiting_id(&new);
    show(testbed, &["change", "show", &id.to_string()]).await;

    assert_eq!(new.replaces.as_ref().map(|(id, _)| *id), Some(old));
    assert_only_b3_is_complete(new.plan.recoveries().next().unwrap());
    assert_untouched(&testbed.cluster, EARLY).await;
    recover_without_loss(testbed, id, EARLY).await;
}

async fn newer_epoch_beats_longer_log(testbed: &AutoTestbed) {
    let (id, recovery) = request(testbed, DIVERGED, 2).await;
    assert_only_b3_is_complete(&recovery);
    let log_end_offsets: Vec<u64> = recovery
        .survivors()
        .map(|known| known.replica.log_end_offset.0)
        .collect();
    assert_eq!(log_end_offsets, [5_000, 9_000], "{recovery:#?}");

    recover_without_loss(testbed, id, DIVERGED).await;
}

/// Tanist may have missed the last 500 records, which b1 took just before it died.
async fn stated_loss_is_a_lower_limit(testbed: &AutoTestbed) {
    let (id, recovery) = request(testbed, MIN_ISR_1, 1).await;
    assert!(
        matches!(recovery.best.loss, Loss::AtLeast(4_000..=4_500)),
        "{recovery:#?}"
    );

    recover(testbed, id, MIN_ISR_1, B2).await;
    assert_lost(&testbed.cluster, MIN_ISR_1, 0..5_500, 4_500).await;

    // These records take the offsets of the lost ones, which must not hide the loss.
    write(
        &producer(&testbed.cluster, "all"),
        MIN_ISR_1,
        10_000..16_000,
    )
    .await;
    until("the alert about lost records", async || {
        let status = ask(testbed, 1, &["status"]).await.to_string();
        let (_, rest) = status.split_once("min-isr-1-0 has lost at least ")?;
        let records: u64 = rest.split(' ').next()?.parse().ok()?;
        (4_000..=4_500).contains(&records).then_some(())
    })
    .await;
}

async fn printed_commands_abort_the_open_transaction(testbed: &AutoTestbed) {
    let (id, recovery) = request(testbed, PAYMENTS, 2).await;
    let open: Vec<_> = recovery
        .survivors()
        .map(|known| known.replica.open_transactions.clone())
        .collect();
    assert_eq!(
        open,
        [Some(vec![Offset(5_000)]), Some(Vec::new())],
        "{recovery:#?}"
    );

    let plan = show(testbed, &["change", "show", &id.to_string()]).await;
    let commands: Vec<&str> = plan
        .split('`')
        .filter_map(|part| part.strip_prefix("kafka-transactions.sh"))
        .collect();
    let [find_hanging, abort] = commands[..] else {
        panic!("the plan must have two commands: {commands:?}");
    };

    // This also writes a record behind the transaction.
    recover_without_loss(testbed, id, PAYMENTS).await;

    let cluster = &testbed.cluster;
    let reader = committed_reader(cluster, PAYMENTS, 5_000);
    until(
        "the reader to stop at the transaction",
        async || match reader.poll(Duration::ZERO)? {
            Ok(record) => panic!("the reader got offset {}", record.offset()),
            Err(KafkaError::PartitionEOF(_)) => Some(()),
            Err(_) => None,
        },
    )
    .await;

    let hanging = run_transactions_tool(cluster, find_hanging).await;
    let is_listed = hanging
        .lines()
        .any(|row| row.starts_with(PAYMENTS) && row.split_whitespace().any(|cell| cell == "5000"));
    assert!(is_listed, "{hanging}");

    run_transactions_tool(cluster, abort).await;
    let offset = until("the reader to continue", async || {
        let record = reader.poll(Duration::ZERO)?.ok()?;
        Some(record.offset())
    })
    .await;
    assert_eq!(offset, 5_001, "the abort must drop only the transaction");
}

/// Runs `kafka-transactions.sh` with the arguments from a plan, as they are printed.
async fn run_transactions_tool(cluster: &Cluster, arguments: &str) -> String {
    let mut tool = cluster.tool("TransactionsCommand");
    tool.args(arguments.split_whitespace());

    let output = tokio::time::timeout(PATIENCE, tool.output())
        .await
        .unwrap()
        .unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    println!("$ kafka-transactions.sh{arguments}\n{text}");
    text
}

async fn group_keeps_its_position(testbed: &AutoTestbed) {
    let (id, recovery) = request(testbed, OFFSETS, 2).await;
    assert_eq!(losses(&recovery)[0], (B3, Loss::Nothing), "{recovery:#?}");
    approve(testbed, id).await;
    await_done(testbed, id).await;
    await_leader(&testbed.cluster, OFFSETS, B3).await;

    // The coordinator shows a commit only once the high watermark has passed it.
    let consumer = consumer(&testbed.cluster);
    until("the group to be at offset 5,000 again", async || {
        let committed = consumer
            .committed_offsets(position(ORDERS, 0), PATIENCE)
            .ok()?;
        let offset = committed.find_partition(ORDERS, 0)?.offset();
        println!("{OFFSETS}: the group is at {offset:?}");
        (offset == rdkafka::Offset::Offset(5_000)).then_some(())
    })
    .await;
}

async fn plan_needs_the_permission_to_read(testbed: &AutoTestbed) {
    await_refusal(
        testbed,
        &["recover", "--topic", SECRET, "--dry-run"],
        |why| {
            let ChangeRefusal::CannotRecover(obstacles) = why else {
                return false;
            };
            matches!(obstacles.as_slice(), [(RecoveryObstacle::EpochsDenied, _)])
        },
    )
    .await;

    allow_on_secret(&testbed.cluster, &[READ]).await;
    let (id, recovery) = request(testbed, SECRET, 2).await;
    assert_only_b3_is_complete(&recovery);
    recover_without_loss(testbed, id, SECRET).await;
}

async fn unregistered_broker_loses_its_replica(testbed: &AutoTestbed, expected: MissingReplica) {
    let cluster = &testbed.cluster;
    assert_untouched(cluster, LATE).await;
    let admin = cluster.admin_client().await.unwrap();
    admin.unregister(B1).await.unwrap();

    let missing = BTreeMap::from([(B1, expected)]);
    await_plan(testbed, LATE, |view| {
        view.plan
            .recoveries()
            .any(|recovery| recovery.missing == missing)
    })
    .await;
    let (id, recovery) = request(testbed, LATE, 2).await;
    assert_only_b3_is_complete(&recovery);
    recover_without_loss(testbed, id, LATE).await;

    await_partitions(cluster, LATE, "the replicas b3 and b2", |partition| {
        partition.replicas == [3, 2]
    })
    .await;

    // This one was recovered while b1 was only down.
    let orders = cluster.topic(ORDERS).await.unwrap();
    assert_eq!(orders.partitions[0].replicas, [3, 2, 1], "{orders:?}");
}

async fn create_topics(cluster: &Cluster) {
    for name in [ORDERS, EARLY, SECRET, LATE, OFFSETS] {
        create_topic(cluster, name, &[B1, B2, B3], 2).await;
    }
    create_topic(cluster, DIVERGED, &[B2, B1, B3], 2).await;
    create_topic(cluster, PAYMENTS, &[B1, B2, B3], 1).await;
    create_topic(cluster, MIN_ISR_1, &[B1, B2], 1).await;
    create_topic(cluster, "__transaction_state", &[B4], 1).await;

    allow_on_secret(cluster, &[WRITE, DESCRIBE, DESCRIBE_CONFIGS]).await;
}

async fn create_topic(cluster: &Cluster, name: &str, replicas: &[BrokerId], min_isr: u8) {
    let plan = TopicPlan {
        name: name.to_owned(),
        replicas: vec![replicas.to_vec()],
        settings: vec![("min.insync.replicas".to_owned(), min_isr.to_string())],
    };
    cluster.create_topic(&plan).await.unwrap();
}

/// Once a topic has an ACL, Kafka denies all operations that no ACL allows.
async fn allow_on_secret(cluster: &Cluster, operations: &[i8]) {
    const TOPIC: i8 = 2;
    let acls = operations
        .iter()
        .map(|operation| allow("User:ANONYMOUS", TOPIC, SECRET, *operation))
        .collect();
    let address = cluster.broker_address(B4, Listener::Clients).unwrap();
    create_acls(address, acls).await;
}

async fn await_known_topics(testbed: &AutoTestbed) {
    let topics = testbed.cluster.topics().await.unwrap();
    let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    testbed
        .await_status("the trio to know the topics", |status| {
            let led: u32 = status
                .brokers
                .iter()
                .map(|broker| broker.partitions_led)
                .sum();
            let lacks_data = status.missing.iter().any(|missing| {
                matches!(missing, MissingData::MinIsr | MissingData::LogEndOffsets(_))
            });
            usize::try_from(led) == Ok(partitions) && !lacks_data
        })
        .await;
}

async fn pause_when_topics_are_known(testbed: &AutoTestbed) {
    await_known_topics(testbed).await;
    testbed
        .says(&["pause", "--reason", "keep the order of the replicas"])
        .await;
}

async fn write_and_kill(cluster: &Cluster) {
    fill_topics(cluster, 0..1_000).await;

    let unreplicated: Fault = format!("replication-freeze {B2}").parse().unwrap();
    cluster.inject(&unreplicated).unwrap();
    write(&producer(cluster, "1"), DIVERGED, 100_000..108_000).await;
    kill(cluster, B2).await;
    await_leader(cluster, DIVERGED, B1).await;

    fill_topics(cluster, 1_000..5_000).await;
    cluster.heal(&unreplicated).unwrap();
    let cashier = begin_old_transaction(cluster).await;

    // Only the high watermark on b3's disk shows what the longer log of b2 lacks.
    let checkpoint = cluster
        .folder()
        .join("node-3/disk/data-1/replication-offset-checkpoint");
    until("b3 to save its high watermarks", async || {
        let saved = std::fs::read_to_string(&checkpoint).ok()?;
        saved.contains(&format!("{DIVERGED} 0 5000")).then_some(())
    })
    .await;

    // Kafka needs 9 s to fence b3. Meanwhile, the nodes read the high watermarks of b1.
    kill(cluster, B3).await;
    cashier.commit_transaction(PATIENCE).unwrap();
    // The coordinator admits the next producer only after b1 has written the marker.
    drop(transactional_producer(cluster));

    write(&producer(cluster, "all"), MIN_ISR_1, 5_000..5_500).await;
    kill(cluster, B1).await;
}

/// Kills a broker, and waits until Kafka has fenced it, or Tanist has taken it out of the ISR.
async fn kill(cluster: &Cluster, broker: BrokerId) {
    cluster.inject(&Fault::kill(broker)).unwrap();
    cluster.await_exit(broker).await.unwrap();

    // Kafka 3.9 keeps the last replica in the ISR.
    await_partitions(cluster, ORDERS, &format!("{broker} fenced"), |partition| {
        partition.leader.is_none() || !partition.isr.contains(&broker.0)
    })
    .await;
}

/// Writes the records to each topic, and commits the group's position after them.
async fn fill_topics(cluster: &Cluster, ids: Range<u64>) {
    let producer = producer(cluster, "all");
    let writes = FILLED_TOPICS.map(|topic| write(&producer, topic, ids.clone()));
    futures::future::join_all(writes).await;

    let consumer = consumer(cluster);
    let end = position(ORDERS, i64::try_from(ids.end).unwrap());
    until("the group to commit", async || {
        consumer.commit(&end, CommitMode::Sync).ok()
    })
    .await;
}

fn transactional_producer(cluster: &Cluster) -> FutureProducer {
    let producer: FutureProducer = client_config(cluster)
        .set("transactional.id", "cashier")
        .set("transaction.timeout.ms", "900000")
        .create()
        .unwrap();
    producer.init_transactions(PATIENCE).unwrap();
    producer
}

/// `find-hanging` lists a transaction only if the timestamp of its last record is 15 min old.
async fn begin_old_transaction(cluster: &Cluster) -> FutureProducer {
    const AGE_MS: u64 = 16 * 60_000;
    let record = FutureRecord::<str, str>::to(PAYMENTS)
        .payload("5000")
        .timestamp(i64::try_from(clock::wall_ms() - AGE_MS).unwrap());

    let producer = transactional_producer(cluster);
    producer.begin_transaction().unwrap();
    producer.send(record, PATIENCE).await.unwrap();
    producer
}

/// Writes one record for each ID, and waits until Kafka has acknowledged all of them.
async fn write(producer: &FutureProducer, topic: &str, ids: Range<u64>) {
    let mut deliveries = Vec::new();
    for id in ids {
        let value = id.to_string();
        let record = FutureRecord::<str, str>::to(topic).payload(value.as_str());
        deliveries.push(
            producer
                .send_result(record)
                .map_err(|(error, _)| error)
                .unwrap(),
        );
    }

    for delivery in deliveries {
        let result = tokio::time::timeout(PATIENCE, delivery).await;
        assert!(
            matches!(result, Ok(Ok(Ok(_)))),
            "cannot write to {topic}: {result:?}"
        );
    }
}

fn client_config(cluster: &Cluster) -> ClientConfig {
    let address = cluster.broker_address(B4, Listener::Clients).unwrap();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address.to_string());
    config
}

fn producer(cluster: &Cluster, acks: &str) -> FutureProducer {
    client_config(cluster).set("acks", acks).create().unwrap()
}

fn consumer(cluster: &Cluster) -> BaseConsumer {
    client_config(cluster)
        .set("group.id", "billing")
        .create()
        .unwrap()
}

/// Returns a consumer with `read_committed` that reports when it can read no further.
fn committed_reader(cluster: &Cluster, topic: &str, from: i64) -> BaseConsumer {
    let reader: BaseConsumer = client_config(cluster)
        .set("group.id", "auditor")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed")
        .create()
        .unwrap();
    reader.assign(&position(topic, from)).unwrap();
    reader
}

fn position(topic: &str, offset: i64) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, rdkafka::Offset::Offset(offset))
        .unwrap();
    list
}

/// Requests the recovery of a topic with one partition, once Tanist has read this many replicas.
async fn request(
    testbed: &AutoTestbed,
    topic: &str,
    replicas: usize,
) -> (ChangeId, PartitionRecovery) {
    await_plan(testbed, topic, |view| replica_count(view) == replicas).await;
    let view = change(testbed, &["recover", "--topic", topic, "--partition", "0"]).await;
    let id = waiting_id(&view);
    show(testbed, &["change", "show", &id.to_string()]).await;

    let recovery = view.plan.recoveries().next().unwrap().clone();
    (id, recovery)
}

/// Returns the ID of a change, which must wait for one approval.
pub(crate) fn waiting_id(view: &ChangeView) -> ChangeId {
    let summary = &view.summary;
    assert!(
        matches!(summary.status, ChangeStatus::AwaitingApproval { .. }),
        "{summary:?}"
    );
    assert_eq!(summary.approvals_needed, 1, "{summary:?}");
    summary.id.unwrap()
}

/// Returns the time at which the command was started.
pub(crate) async fn approve(testbed: &AutoTestbed, id: ChangeId) -> Instant {
    let approved_at = clock::now();
    let view = change(testbed, &["approve", &id.to_string()]).await;
    assert_eq!(view.summary.id, Some(id), "the plan was replaced");
    approved_at
}

async fn await_done(testbed: &AutoTestbed, id: ChangeId) {
    await_answer(
        testbed,
        &["change", "list"],
        "/changes",
        |changes: &Vec<ChangeSummary>| {
            let summary = changes.iter().find(|change| change.id == Some(id)).unwrap();
            let is_done = summary.status == ChangeStatus::Done;
            assert!(is_done || !summary.status.is_final(), "{summary:?}");
            is_done
        },
    )
    .await;
}

/// Approves a recovery, and waits until the topic accepts writes with this leader.
async fn recover(testbed: &AutoTestbed, id: ChangeId, topic: &str, leader: BrokerId) {
    let approved_at = approve(testbed, id).await;
    let ((), pause) = tokio::join!(
        await_done(testbed, id),
        await_writes(&testbed.cluster, topic, approved_at)
    );
    println!("{topic}: acks=all worked {pause:.2?} after the approval");

    await_leader(&testbed.cluster, topic, leader).await;
}

async fn recover_without_loss(testbed: &AutoTestbed, id: ChangeId, topic: &str) {
    recover(testbed, id, topic, B3).await;
    assert_lost(&testbed.cluster, topic, 0..5_000, 0).await;
}

/// Writes to each partition with acks=all. Returns how long after `from` the last one succeeded.
async fn await_writes(cluster: &Cluster, topic: &str, from: Instant) -> Duration {
    let partitions = cluster.topic(topic).await.unwrap().partitions.len();
    let brokers = cluster.bootstrap(Listener::Clients);
    let probe = Probe::new(brokers, topic, i32::try_from(partitions).unwrap());

    let writes = probe.first_success(Acks::All, from, PATIENCE).await;
    writes
        .worst()
        .unwrap_or_else(|| panic!("{topic} has refused writes for {PATIENCE:?}"))
}

async fn await_leader(cluster: &Cluster, topic: &str, leader: BrokerId) {
    await_partitions(
        cluster,
        topic,
        &format!("the leader {leader}"),
        |partition| partition.leader == Some(leader.0),
    )
    .await;
}

/// Waits until a condition holds for all partitions of a topic, on each broker that responds.
async fn await_partitions(
    cluster: &Cluster,
    topic: &str,
    awaited: &str,
    holds: impl Fn(&PartitionView) -> bool,
) {
    let deadline = clock::now() + PATIENCE;
    loop {
        let views = cluster.topic_views(topic).await;
        let other = views
            .iter()
            .flat_map(|view| &view.partitions)
            .find(|partition| !holds(partition));
        if !views.is_empty() && other.is_none() {
            return;
        }

        assert!(
            clock::now() < deadline,
            "{topic} does not show {awaited} after {PATIENCE:?}: {other:?}"
        );
        tokio::time::sleep(QUESTION_INTERVAL).await;
    }
}

/// Reads the records back, and counts those that are missing.
async fn assert_lost(cluster: &Cluster, topic: &str, acknowledged: Range<u64>, expected: usize) {
    let anywhere = RecordLocation {
        partition: 0,
        offset: None,
    };
    let records: BTreeMap<_, _> = acknowledged.map(|id| (id, anywhere)).collect();
    let lost = final_read(cluster, topic, &records).await.unwrap().lost;

    println!(
        "{topic}: {} of {} acknowledged records are lost",
        lost.len(),
        records.len()
    );
    assert_eq!(
        lost.len(),
        expected,
        "{topic} has lost records from {:?} to {:?}",
        lost.first(),
        lost.last()
    );
}

async fn assert_untouched(cluster: &Cluster, topic: &str) {
    let view = cluster.topic(topic).await.unwrap();
    let partition = &view.partitions[0];
    assert!(
        partition.leader.is_none() && partition.replicas == [1, 2, 3],
        "{topic} has changed without an approval: {partition:?}"
    );
}

#[track_caller]
fn assert_only_b3_is_complete(recovery: &PartitionRecovery) {
    let expected = [(B3, Loss::Nothing), (B2, Loss::AtLeast(4_000))];
    assert_eq!(losses(recovery), expected, "{recovery:#?}");
}

fn losses(recovery: &PartitionRecovery) -> Vec<(BrokerId, Loss)> {
    recovery
        .survivors()
        .map(|known| (known.replica.broker, known.loss))
        .collect()
}

fn replica_count(view: &ChangeView) -> usize {
    view.plan
        .recoveries()
        .map(|recovery| recovery.survivors().count())
        .sum()
}

async fn await_plan(testbed: &AutoTestbed, topic: &str, holds: impl Fn(&ChangeView) -> bool) {
    let command = ["recover", "--topic", topic, "--dry-run"];
    await_answer(testbed, &command, "/change", holds).await;
}

async fn await_refusal(
    testbed: &AutoTestbed,
    command: &[&str],
    holds: impl Fn(&ChangeRefusal) -> bool,
) {
    await_answer(testbed, command, "/refused/change", holds).await;
    show(testbed, command).await;
}

/// Repeats a command until the part of its answer at a JSON pointer meets a condition, on all
/// nodes. Each of them reads the replicas at its own time.
async fn await_answer<T: DeserializeOwned>(
    testbed: &AutoTestbed,
    command: &[&str],
    pointer: &str,
    holds: impl Fn(&T) -> bool,
) {
    let deadline = clock::now() + PATIENCE;
    let mut waiting_nodes = vec![1, 2, 3];
    while let Some(&node) = waiting_nodes.last() {
        let answer = ask(testbed, node, command).await;
        if let Some(part) = answer.pointer(pointer)
            && holds(&T::deserialize(part).unwrap())
        {
            waiting_nodes.pop();
            continue;
        }

        if clock::now() >= deadline {
            show(testbed, command).await;
            panic!("{command:?} still gives the wrong answer above after {PATIENCE:?}");
        }
        tokio::time::sleep(QUESTION_INTERVAL).await;
    }
}

/// Runs a command once, and returns the change that it shows.
pub(crate) async fn change(testbed: &AutoTestbed, command: &[&str]) -> ChangeView {
    let mut answer = ask(testbed, 1, command).await;
    serde_json::from_value(answer["change"].take())
        .unwrap_or_else(|error| panic!("{command:?}: {error}: {answer}"))
}

async fn ask(testbed: &AutoTestbed, node: u8, command: &[&str]) -> serde_json::Value {
    let arguments = [command, &["-o", "json"]].concat();
    let output = testbed.trio.run_command(node, &arguments).await.unwrap();
    output.json().unwrap()
}

/// Prints what a person would see, and returns the standard output.
async fn show(testbed: &AutoTestbed, command: &[&str]) -> String {
    let output = testbed.trio.run_command(1, command).await.unwrap();
    println!(
        "$ tanist {}\n{}{}",
        command.join(" "),
        output.stdout,
        output.stderr
    );
    output.stdout
}
