//! What watching costs a cluster besides CPU time.

use std::time::Duration;

use serde_json::Value;
use tanist_lab::trio::{NODE_IDS, Trio, TrioOptions};
use tanist_lab::{
    Authentication, Authorization, BrokerId, Cluster, ClusterOptions, KraftMode, NodeId, TopicPlan,
};
use tanist_model::kafka::authentication::SaslMechanism;
use tanist_platform::clock;

use crate::alone;
use crate::secure::{PATIENCE, await_status, create_foreign_acl};

/// Each node reads all topics many times within this.
const WINDOW: Duration = Duration::from_secs(15);

// Kafka's codes for the resource type, the pattern type and the operation of an ACL.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const DESCRIBE: i8 = 8;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a cluster of its own")]
async fn hidden_topic_does_not_flood_the_authorizer_log() {
    let _turn = alone::alone();
    let authentication = Authentication::Sasl(SaslMechanism::ScramSha512);
    let cluster = Cluster::start(ClusterOptions {
        kraft_mode: KraftMode::Combined,
        authentications: NODE_IDS
            .map(|id| (NodeId(id.into()), authentication))
            .into(),
        authorization: Authorization::Acls,
        settings: vec!["super.users=User:ANONYMOUS".to_owned()],
        ..ClusterOptions::default()
    });
    let cluster = &cluster.await.unwrap();
    let create = async |name| {
        let plan = TopicPlan::led_by(name, BrokerId(1), 2, &cluster.brokers());
        cluster.create_topic(&plan).await.unwrap();
    };

    create("salaries").await;
    create_foreign_acl(cluster, TOPIC, "salaries", LITERAL, DESCRIBE).await;
    let folder = tempfile::tempdir().unwrap();
    let options = TrioOptions::auto(env!("CARGO_BIN_EXE_tanist-under-test"));
    let trio = Trio::start(cluster, folder.path(), options).await.unwrap();
    trio.await_leader(PATIENCE).await.unwrap();

    let deadline = clock::now() + PATIENCE;
    loop {
        let before = denials(cluster);
        tokio::time::sleep(WINDOW).await;
        let new = denials(cluster) - before;
        println!("denials: {before}, and {new} more within {WINDOW:?}");
        if before > 0 && new == 0 {
            break;
        }
        assert!(clock::now() < deadline, "the brokers go on logging denials");
    }

    create("orders").await;
    let sees_it = |status: &Value| status["brokers"][0]["partitions_led"] == 2;
    await_status(&trio, 1, "see a new topic", sees_it).await;
}

/// Counts the lines in which brokers say that they have denied a request about the hidden topic.
fn denials(cluster: &Cluster) -> usize {
    let count = |broker: BrokerId| {
        let log = cluster
            .folder()
            .join(format!("node-{}/server.log", broker.0));
        let log = std::fs::read_to_string(log).unwrap();
        log.lines()
            .filter(|line| line.contains("is Denied") && line.contains("salaries"))
            .count()
    };
    cluster.brokers().into_iter().map(count).sum()
}
