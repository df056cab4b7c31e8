//! Moves all replicas away from a broker and back, while clients write. The node that leads the
//! trio dies while Kafka moves data, and again between two batches.

use std::time::Duration;

use bytes::Bytes;
use tanist_kafka_client::wire::{
    AccessMode, Configured, Connection, Endpoint, Options, TopicPartition,
};
use tanist_lab::{Acks, BrokerId, LabRequests, Listener, TopicPlan};
use tanist_model::answer::change::ChangeView;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{ChangeId, NodeId};
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::plan::Action;
use tanist_platform::clock;

use crate::testbed::{AutoTestbed, LoadedTopic, VICTIM, intents, until};

/// Tanist reassigns at most 50 partitions at once.
const BATCH_PARTITIONS: usize = 50;
const PARTITIONS: usize = 60;

/// From 100 MB, Tanist limits the reassignments. They then take long enough to kill a node
/// meanwhile.
const RECORDS_PER_PARTITION: usize = 2;
const RECORD_BYTES: usize = 900_000;

const WITHIN: Duration = Duration::from_secs(10);

async fn connect(testbed: &AutoTestbed, broker: BrokerId) -> Connection {
    let address = testbed
        .cluster
        .broker_address(broker, Listener::Clients)
        .unwrap();
    let endpoint = Endpoint::new(address.ip().to_string(), address.port());
    Connection::open(&endpoint, &Options::new(AccessMode::ReadWrite))
        .await
        .unwrap()
}

async fn fill(testbed: &AutoTestbed, topic: &str) {
    let leader = connect(testbed, VICTIM).await;
    for partition in (0..)
        .take(PARTITIONS)
        .flat_map(|partition| [partition; RECORDS_PER_PARTITION])
    {
        let record = [(
            TopicPartition::new(topic, partition),
            Bytes::from(vec![b'x'; RECORD_BYTES]),
        )];
        let response = leader.produce(&record, Acks::All, WITHIN).await.unwrap();
        assert!(response.body[0].offset.is_ok(), "{response:?}");
    }
}

/// Returns the reassignment throttles that Kafka uses now.
pub(crate) async fn throttles(testbed: &AutoTestbed, topic: &str) -> Vec<String> {
    const RATES: [&str; 2] = [
        "leader.replication.throttled.rate",
        "follower.replication.throttled.rate",
    ];
    const REPLICAS: [&str; 2] = [
        "leader.replication.throttled.replicas",
        "follower.replication.throttled.replicas",
    ];
    let mut found = Vec::new();

    for broker in testbed.cluster.brokers() {
        let connection = connect(testbed, broker).await;
        for (owner, names) in [
            (Configured::Broker(broker.0), RATES),
            (Configured::Topic(topic.to_owned()), REPLICAS),
        ] {
            found.extend(
                connection
                    .settings(&[owner], &names, WITHIN)
                    .await
                    .unwrap()
                    .body
                    .found,
            );
        }
    }

    found
        .into_iter()
        .filter_map(|setting| setting.value)
        .filter(|value| !value.is_empty())
        .collect()
}

/// Runs a command on the node that leads the trio. Returns the change that it shows.
async fn change(testbed: &AutoTestbed, node: u8, command: &[&str]) -> ChangeView {
    let output = testbed
        .trio
        .run_command(node, &[&["change"], command, &["-o", "json"]].concat())
        .await
        .unwrap();
    let mut answer = output.json().unwrap();
    serde_json::from_value(answer["change"].take())
        .unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

/// Requests a change and approves it. Returns its ID.
async fn start(testbed: &AutoTestbed, node: u8, command: &[&str]) -> String {
    let id = change(testbed, node, command)
        .await
        .summary
        .id
        .unwrap()
        .to_string();
    let approved = testbed
        .trio
        .run_command(node, &["approve", &id])
        .await
        .unwrap();

    assert_eq!(approved.exit_code, 0, "{approved:?}");
    id
}

async fn await_end(testbed: &AutoTestbed, node: u8, id: &str) {
    until("the change to end", async || {
        let status = change(testbed, node, &["show", id]).await.summary.status;
        assert!(
            matches!(status, ChangeStatus::Running | ChangeStatus::Done),
            "{status:?}"
        );
        (status == ChangeStatus::Done).then_some(())
    })
    .await;
}

/// Returns the trio leader, and a node that follows it.
async fn leader_and_follower(testbed: &AutoTestbed) -> (u8, u8) {
    let leader =
        u8::try_from(testbed.await_status("a trio leader", |_| true).await.node.0).unwrap();
    (leader, if leader == 1 { 2 } else { 1 })
}

/// Returns the size of each batch of a change, and the node that has sent it.
async fn batches(
    testbed: &AutoTestbed,
    loaded: &LoadedTopic,
    node: u8,
    id: &str,
) -> Vec<(usize, NodeId)> {
    let records = testbed.records(node, loaded).await;
    let of_change = intents(&records)
        .into_iter()
        .filter(|intent| ChangeId(intent.incident).to_string() == id);
    let batch = of_change.filter_map(|intent| match &intent.plan.steps[0].action {
        Action::Change(ChangeStep::Reassign { partitions }) => Some((partitions.len(), intent.by)),
        _ => None,
    });
    batch.collect()
}

/// Returns how many partitions have a replica on the broker that is drained.
async fn partitions_on_victim(testbed: &AutoTestbed, loaded: &LoadedTopic) -> usize {
    let topic = testbed.cluster.topic(&loaded.topic.name).await.unwrap();
    topic
        .partitions
        .iter()
        .filter(|partition| partition.replicas.contains(&VICTIM.0))
        .count()
}

pub(crate) async fn broker_is_drained_although_leading_nodes_die(testbed: &AutoTestbed) {
    let plan = TopicPlan::led_by(
        "drain",
        VICTIM,
        PARTITIONS,
        &[VICTIM, BrokerId(2), BrokerId(3)],
    );
    let loaded = testbed.load_topic_as_planned(plan).await;
    fill(testbed, &loaded.topic.name).await;
    let (leader, follower) = leader_and_follower(testbed).await;

    until("the trio to know the sizes", async || {
        let plan = change(testbed, leader, &["drain", "b1", "--dry-run"])
            .await
            .plan;
        let preview = &plan.preview;
        preview
            .bytes
            .filter(|_| preview.throttle_bytes_per_s.is_some())
            .map(|_| println!("drain: {preview:?}"))
    })
    .await;

    loaded.load.reset_stats();
    let began = clock::now();
    let drain = start(testbed, leader, &["drain", "b1"]).await;
    until("Kafka to move data", async || {
        let summary = change(testbed, leader, &["show", &drain]).await.summary;
        assert_eq!(
            summary.status,
            ChangeStatus::Running,
            "the leading node must die while data is moved"
        );
        let topic = testbed.cluster.topic(&loaded.topic.name).await.unwrap();
        topic
            .partitions
            .iter()
            .any(|partition| partition.replicas.len() > 3)
            .then_some(())
    })
    .await;

    testbed.trio.kill_node(leader).unwrap();
    await_end(testbed, follower, &drain).await;
    println!(
        "drain: finished after {:?}; clients: {:?}",
        began.elapsed(),
        loaded.load.stats()
    );
    assert_eq!(partitions_on_victim(testbed, &loaded).await, 0);
    testbed.trio.start_node(leader).unwrap();
    testbed.await_calm().await;

    loaded.load.reset_stats();
    return_broker(testbed, &loaded).await;
    println!("return: clients: {:?}", loaded.load.stats());
    assert_eq!(partitions_on_victim(testbed, &loaded).await, PARTITIONS);

    for intent in intents(&testbed.records(1, &loaded).await) {
        assert_eq!(
            intent.plan.failed_brokers().next(),
            None,
            "reassignments are no failure"
        );
    }
    testbed.end(loaded).await;
}

/// Moves the replicas back. The leading node dies when the first batch is reassigned and the second
/// one has not begun.
async fn return_broker(testbed: &AutoTestbed, loaded: &LoadedTopic) {
    let (leader, follower) = leader_and_follower(testbed).await;
    let back = start(testbed, leader, &["return", "b1"]).await;
    until("Kafka to reassign the first batch", async || {
        (partitions_on_victim(testbed, loaded).await > 0).then_some(())
    })
    .await;

    // Without a pause, the second batch would follow within milliseconds.
    testbed
        .says(&["pause", "--reason", "between two batches"])
        .await;
    until("the end of the first batch", async || {
        let (left, all) = change(testbed, leader, &["show", &back])
            .await
            .summary
            .reassigning
            .unwrap();
        (usize::try_from(all - left) == Ok(BATCH_PARTITIONS)).then_some(())
    })
    .await;

    assert!(
        !throttles(testbed, &loaded.topic.name).await.is_empty(),
        "the reassignments must be limited"
    );
    testbed.trio.kill_node(leader).unwrap();
    until("another node to resume", async || {
        let output = testbed.trio.run_command(follower, &["resume"]).await.ok()?;
        (output.exit_code == 0).then_some(())
    })
    .await;

    await_end(testbed, follower, &back).await;
    let batches = batches(testbed, loaded, follower, &back).await;
    let dead = NodeId(leader.into());

    // If Kafka responds too late, the second batch is sent twice.
    let [(BATCH_PARTITIONS, first), rest @ ..] = batches.as_slice() else {
        panic!("{batches:?}")
    };

    assert!(
        *first == dead && !rest.is_empty() && rest.iter().all(|(_, node)| *node != dead),
        "n{leader} must die between the batches: {batches:?}"
    );
    until("the end of all limits", async || {
        throttles(testbed, &loaded.topic.name)
            .await
            .is_empty()
            .then_some(())
    })
    .await;

    testbed.trio.start_node(leader).unwrap();
    testbed.await_calm().await;
}
