//! Cases in which Tanist must not act: only one node sees a failure, a finding is only a warning,
//! too many brokers are dead, or a topic has no other replica.

use std::time::Duration;

use tanist_lab::{Acks, BrokerId, Fault, TopicPlan};
use tanist_model::basics::ids::{NodeId, PartitionId, TopicId};
use tanist_model::failover::observation::Reachability;
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_platform::clock;

use crate::testbed::{AutoTestbed, LoadedTopic, PARTITIONS, PATIENCE, VICTIM, intents, until};

/// The node that is cut off from brokers.
const ISOLATED_NODE: NodeId = NodeId(2);
/// The heading in the status of a node that cannot reach everything.
const UNSEEN: &str = "This node cannot check";
/// Time limit until node 2 reads all data again. Shorter than the interval of the background
/// probes, so a failed probe must be repeated earlier.
const SEES_AGAIN_WITHIN: Duration = Duration::from_secs(15);
/// Several times longer than a majority needs for a failover.
const LONG_ENOUGH: Duration = Duration::from_secs(4);

pub(crate) async fn failure_seen_by_one_node_is_ignored(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("one-view").await;
    for faults in [
        &["client-cut b1 from tanist2"][..],
        &["client-cut b1,b2,b3 from tanist2"],
    ] {
        let faults: Vec<Fault> = faults.iter().map(|text| text.parse().unwrap()).collect();
        for fault in &faults {
            testbed.cluster.inject(fault).unwrap();
        }

        let targets = &faults[0].targets;
        let since = until("node 2 to report unreachable brokers", async || {
            let status = testbed.status(2).await?;
            let unreachable = |broker: BrokerId| {
                let observation = status
                    .brokers
                    .iter()
                    .find(|view| view.id == broker)
                    .and_then(|view| view.observations.get(&ISOLATED_NODE));
                observation
                    .is_some_and(|observation| observation.reachability != Reachability::Reachable)
            };

            targets
                .iter()
                .all(|target| unreachable(target.to_string()[1..].parse().map(BrokerId).unwrap()))
                .then(clock::now)
        })
        .await;

        if targets.len() > 1 {
            probe_error_is_reported(testbed).await;
        }

        until("the time in which Tanist must not act", async || {
            assert!(
                intents(&testbed.records(1, &loaded).await).is_empty(),
                "Tanist acted although only one node saw the fault"
            );
            (since.elapsed() > LONG_ENOUGH).then_some(())
        })
        .await;
        for fault in &faults {
            testbed.cluster.heal(fault).unwrap();
        }

        let healed = clock::now();
        testbed.await_calm().await;
        until("node 2 to read all data again", async || {
            let output = testbed.trio.run_command(2, &["status"]).await.ok()?;
            (!output.stdout.contains(UNSEEN)).then_some(())
        })
        .await;
        println!(
            "one-view: node 2 reads all data again after {:?}",
            healed.elapsed()
        );

        assert!(
            healed.elapsed() < SEES_AGAIN_WITHIN,
            "{:?}",
            healed.elapsed()
        );
    }

    let topic = testbed.cluster.topic(&loaded.topic.name).await.unwrap();
    assert!(
        topic
            .partitions
            .iter()
            .all(|partition| partition.leader == Some(VICTIM.0)),
        "{topic:?}"
    );
    testbed.end(loaded).await;
}

/// Checks that a node without any connection to Kafka says so, and what to check.
async fn probe_error_is_reported(testbed: &AutoTestbed) {
    let output = until("node 2 to report that it cannot reach Kafka", async || {
        let output = testbed.trio.run_command(2, &["status"]).await.ok()?;
        output.stdout.contains(UNSEEN).then_some(output)
    })
    .await;
    assert_eq!(output.exit_code, 0, "{}{}", output.stdout, output.stderr);
    let text = output
        .stdout
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");

    assert!(
        text.contains("(no response): check that Kafka is running"),
        "{}",
        output.stdout
    );
}

/// Tanist only reports a broker without controllers, and an unregistered broker that is still
/// running.
pub(crate) async fn warnings_are_reported_without_action(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("warned").await;
    let admin = testbed.cluster.admin_client().await.unwrap();
    let fault: Fault = "controller-freeze b1".parse().unwrap();
    let at = testbed.cluster.inject(&fault).unwrap();
    await_alert(testbed, "b1 lags in the metadata log").await;
    println!(
        "warned: alert about the broker without controllers after {:?}",
        at.elapsed()
    );

    admin.unregister(VICTIM).await.unwrap();
    let unregistered = clock::now();
    await_alert(testbed, "b1 runs but is not registered with Kafka").await;
    println!(
        "warned: alert about the unregistered broker after {:?}",
        unregistered.elapsed()
    );
    testbed.serves(&loaded, Acks::All, at).await;
    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.kill_and_restart(VICTIM).await.unwrap();
    testbed
        .cluster
        .await_in_sync(&loaded.topic.name, PATIENCE)
        .await
        .unwrap();

    testbed.await_calm().await;
    let actions = intents(&testbed.records(1, &loaded).await);
    assert!(
        actions.is_empty(),
        "Tanist must not act on warnings: {actions:?}"
    );
    testbed.end(loaded).await;
}

async fn await_alert(testbed: &AutoTestbed, title: &str) {
    let awaited = format!("the alert {title:?}");
    testbed
        .await_status(&awaited, |status| {
            status.alerts.iter().any(|alert| alert.title == title)
        })
        .await;
}

pub(crate) async fn two_dead_brokers_of_three_need_a_person(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("two-dead").await;
    let fault: Fault = "kill b1,b2".parse().unwrap();
    testbed.cluster.inject(&fault).unwrap();

    // Without most of the brokers, the nodes soon consider themselves unhealthy and stop voting.
    // The reason stays the same.
    let is_page = |alert: &Notification| {
        alert.level == AlertLevel::Page
            && alert.title.ends_with("b1 and b2 are down")
            && alert
                .details
                .iter()
                .any(|detail| detail.contains("2 brokers are unreachable at once"))
    };

    let status = testbed
        .await_status("one paging alert", |status| {
            status.alerts.iter().any(is_page)
        })
        .await;
    let pages = status.alerts.iter().filter(|alert| alert.is_ongoing_page());
    assert_eq!(pages.count(), 1, "{:?}", status.alerts);

    // For some milliseconds, the first dead broker can look like the only one. A plan from that
    // time must stop.
    let actions = intents(&testbed.records(1, &loaded).await);
    assert!(
        actions.len() <= 1,
        "Tanist must not start a plan after it has seen both failures: {actions:?}"
    );
    testbed.cluster.heal(&fault).unwrap();
    for broker in [BrokerId(1), BrokerId(2)] {
        testbed.cluster.await_ready(broker).await.unwrap();
    }

    testbed
        .cluster
        .await_in_sync(&loaded.topic.name, PATIENCE)
        .await
        .unwrap();
    testbed.await_calm().await;
    testbed.end(loaded).await;
}

pub(crate) async fn topics_with_little_redundancy_lose_nothing(testbed: &AutoTestbed) {
    let partitions = usize::try_from(PARTITIONS).unwrap();
    let min_isr = ("min.insync.replicas".to_owned(), "1".to_owned());
    let brokers = testbed.cluster.brokers();
    let mut min_isr_1 = TopicPlan::led_by("min-isr-1", VICTIM, partitions, &brokers);
    min_isr_1.settings.push(min_isr.clone());
    let mut single_replica = TopicPlan::led_by("rf-1", VICTIM, partitions, &[VICTIM]);
    single_replica.settings.push(min_isr);
    let single_replica: LoadedTopic = testbed.load_topic_as_planned(single_replica).await;
    let loaded = testbed.load_topic_as_planned(min_isr_1).await;

    let fault = Fault::kill(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    testbed.serves(&loaded, Acks::All, at).await;
    let single_replica_topic = TopicId(single_replica.topic.id.into_bytes());
    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.failed_back(&single_replica).await;
    let actions = intents(&testbed.records(1, &loaded).await);
    assert!(
        !actions.is_empty(),
        "Tanist must move the leaders of the other topic"
    );

    for step in actions.iter().flat_map(|intent| &intent.plan.steps) {
        let mut moved = step
            .action
            .moves()
            .iter()
            .flat_map(|group| group.partitions.iter());
        let is_single = |partition: PartitionId| partition.topic == single_replica_topic;
        assert!(
            !moved.any(is_single),
            "a partition with one replica cannot move: {step:?}"
        );
    }

    testbed.end(single_replica).await;
    testbed.end(loaded).await;
}

/// With several log directories, Kafka's controllers do not know at first where the replicas of a
/// new topic are. The request that takes a broker out of the ISR would halt the controllers then.
pub(crate) async fn failure_right_after_a_topic_was_created(testbed: &AutoTestbed) {
    let brokers = testbed.cluster.brokers();
    let topic = testbed
        .cluster
        .create_topic(&TopicPlan::led_by("new", VICTIM, 300, &brokers))
        .await
        .unwrap();
    let fault = Fault::kill(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    until("other brokers to lead the new topic", async || {
        let now = testbed.cluster.topic(&topic.name).await.ok()?;
        now.partitions
            .iter()
            .all(|partition| partition.leader.is_some_and(|id| id != VICTIM.0))
            .then_some(())
    })
    .await;

    println!(
        "new-topic: all partitions have new leaders after {:?}",
        at.elapsed()
    );
    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed
        .cluster
        .await_in_sync(&topic.name, PATIENCE)
        .await
        .unwrap();

    testbed.await_calm().await;
    for controller in testbed.cluster.controller_ids() {
        assert!(
            testbed.cluster.controller_pid(controller).is_some(),
            "{controller} has ended"
        );
    }

    let partitions = testbed.cluster.topic(&topic.name).await.unwrap().partitions;
    assert!(
        partitions
            .iter()
            .all(|partition| partition.replicas.len() == 3),
        "{partitions:?}"
    );
    testbed.cluster.delete_topic(&topic.name).await.unwrap();
}
