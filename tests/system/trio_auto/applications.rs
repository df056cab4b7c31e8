//! Topics and groups as Kafka Streams, Schema Registry, Kafka Connect and share consumers have them.

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use tanist_lab::TopicPlan;

use crate::testbed::{AutoTestbed, until};

pub(crate) async fn more_partitions_warn_of_the_streams_application(testbed: &AutoTestbed) {
    create_topics(testbed, &["clicks", "counter-totals-changelog"]).await;
    let preview = ["change", "partitions", "clicks", "--to", "4", "--dry-run"];
    testbed
        .await_words(&preview, "seems to own counter-totals-changelog")
        .await;

    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", testbed.bootstrap())
        .set("group.id", "counter")
        .create()
        .unwrap();
    let mut position = TopicPartitionList::new();
    position
        .add_partition_offset("clicks", 0, Offset::Offset(0))
        .unwrap();
    until("the group to commit", async || {
        consumer.commit(&position, CommitMode::Sync).ok()
    })
    .await;

    testbed
        .await_words(&preview, "will probably stop counter")
        .await;
}

pub(crate) async fn state_without_compaction_is_a_risk(testbed: &AutoTestbed) {
    create_topics(testbed, &["_schemas", "connect-offsets"]).await;
    for command in ["risks", "advise"] {
        testbed
            .await_words(&[command], "its state in _schemas and connect-offsets")
            .await;
    }
}

pub(crate) async fn share_group_is_called_one(testbed: &AutoTestbed) {
    create_topics(testbed, &["jobs"]).await;
    let mut tool = testbed.cluster.tool("consumer.ConsoleShareConsumer");
    tool.args(["--bootstrap-server", &testbed.bootstrap()]);
    tool.args(["--topic", "jobs", "--group", "workers"]);
    let _consumer = tool.spawn().unwrap();

    testbed
        .await_words(&["groups", "workers"], "workers is a share group")
        .await;
    testbed.await_words(&["groups"], "1 share group").await;
}

async fn create_topics(testbed: &AutoTestbed, names: &[&str]) {
    let cluster = &testbed.cluster;
    for name in names {
        let plan = TopicPlan::spread(name, 2, &cluster.brokers());
        cluster.create_topic(&plan).await.unwrap();
    }
}
