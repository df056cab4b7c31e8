//! Demotions and drains choose their leaders as a failover does, and a script can rely on them.
//!
//! The cluster has four brokers. b3 is a standby site, with the rule `prefer_not`.

use tanist_lab::{BrokerId, Fault, TopicPlan};

use crate::gray::inject;
use crate::lag::{LAG_RECORDS, await_other_leader, fall_behind, lost_since, start_acks_one};
use crate::testbed::{AutoTestbed, VICTIM, until};

const NEAR: BrokerId = BrokerId(2);
const STANDBY: BrokerId = BrokerId(3);

async fn leaders(testbed: &AutoTestbed, topic: &str) -> Vec<Option<i32>> {
    let topic = testbed.cluster.topic(topic).await.unwrap();
    topic.partitions.iter().map(|own| own.leader).collect()
}

async fn await_leader(testbed: &AutoTestbed, topic: &str, leader: BrokerId) {
    until(&format!("{leader} to lead all of {topic}"), async || {
        let leaders = leaders(testbed, topic).await;
        leaders
            .iter()
            .all(|own| *own == Some(leader.0))
            .then_some(())
    })
    .await;
}

/// Requests a change that needs an approval, and returns its ID.
async fn request(testbed: &AutoTestbed, command: &[&str]) -> String {
    let words = [&["change"], command, &["-o", "json"]].concat();
    let output = testbed.trio.run_command(1, &words).await.unwrap();
    assert_eq!(output.exit_code, 4, "{output:?}");
    let answer = output.json().unwrap();
    let view: tanist_model::answer::change::ChangeView =
        serde_json::from_value(answer["change"].clone()).unwrap();
    view.summary.id.unwrap().to_string()
}

pub(crate) async fn standby_site_gets_no_leader(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("standby").await;

    testbed.says(&["failover", "b1", "--wait", "1m"]).await;
    await_leader(testbed, "standby", NEAR).await;
    let why = "b2 won, because b3 was failed over by hand, or is to be avoided";
    testbed.await_words(&["why", "standby-0"], why).await;

    // The goal also holds for a topic that is created later.
    let later = TopicPlan::led_by("later", VICTIM, 3, &[NEAR, STANDBY]);
    testbed.cluster.create_topic(&later).await.unwrap();
    await_leader(testbed, "later", NEAR).await;

    // A playbook can be run twice.
    for command in ["failover", "failback", "failback"] {
        let words = ["change", command, "b1", "--wait", "1m"];
        testbed.says(&words).await;
    }
    await_leader(testbed, "later", VICTIM).await;

    testbed.cluster.delete_topic("later").await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// Kafka would elect b2, which is next in the list. The drained broker then leaves the cluster with
/// the printed command, comes back, and gets its replica again.
pub(crate) async fn drain_avoids_the_lagging_follower(testbed: &AutoTestbed) {
    let beside = TopicPlan::led_by("beside-drain", VICTIM, 2, &[STANDBY]);
    let loaded = testbed.load_topic_as_planned(beside).await;
    let producer = start_acks_one(testbed, "drained", &[NEAR, STANDBY]).await;
    let drain = request(testbed, &["drain", "b1"]).await;

    let freeze = fall_behind(testbed, NEAR, &producer).await;
    let approve = ["approve", &drain, "--wait", "2m"];
    let ((), leader) = tokio::join!(testbed.says(&approve), async {
        let leader = await_other_leader(testbed, "drained", VICTIM).await;
        testbed.cluster.heal(&freeze).unwrap();
        leader
    });

    assert_eq!(leader, STANDBY);
    let topic = testbed.cluster.topic("drained").await.unwrap();
    assert!(!topic.partitions[0].replicas.contains(&VICTIM.0));
    assert!(lost_since(testbed, "drained", producer, 0).await < LAG_RECORDS / 5);
    testbed
        .says(&["change", "drain", "b1", "--wait", "1m"])
        .await;

    let stop = remove_victim(testbed, &drain).await;
    testbed.says(&["change", "drain", "b1"]).await;
    testbed.cluster.heal(&stop).unwrap();
    testbed.await_calm().await;

    let back = request(testbed, &["undo", &drain]).await;
    testbed.says(&["approve", &back, "--wait", "2m"]).await;
    testbed.says(&["change", "return", "b1"]).await;
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// Stops the drained broker, and unregisters it as the drain says. Its incident must then end.
async fn remove_victim(testbed: &AutoTestbed, drain: &str) -> Fault {
    let (stop, _) = inject(testbed, "terminate b1");
    testbed.cluster.await_exit(VICTIM).await.unwrap();
    let incident = testbed.await_status("an incident", |status| !status.incidents.is_empty());
    incident.await;

    let shown = testbed
        .trio
        .run_command(1, &["change", "show", drain])
        .await;
    let shown = shown.unwrap().stdout;
    let (_, printed) = shown.split_once("kafka-cluster.sh").expect(&shown);
    let mut tool = testbed.cluster.tool("ClusterTool");
    tool.args(printed.lines().next().unwrap().split_whitespace());
    let output = tool.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");

    let ended = testbed.await_status("no incident", |status| status.incidents.is_empty());
    ended.await;
    stop
}
