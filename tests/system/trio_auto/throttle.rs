//! Elections under a replication throttle that another tool has left below the traffic.

use tanist::adapters::clock;
use tanist::adapters::kafka::wire::Configured;
use tanist_lab::{Acks, BrokerId, TopicPlan};
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};

use crate::testbed::{AutoTestbed, VICTIM, until};

const MOVED: &str = "moved";

/// Its own producer keeps the throttles of all brokers used up, while that of [`MOVED`] waits.
const STAYS: &str = "stays";

/// The override shows that the guard is right, and that Kafka does what
/// `simulations/scenarios/throttles/person-overrides-a-throttle.scn` shows.
pub(crate) async fn demotion_waits_for_a_throttle_below_the_traffic(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic(MOVED).await;
    let stays = TopicPlan {
        replicas: [[2, 3, 1], [3, 2, 1]]
            .map(|ids| ids.map(BrokerId).to_vec())
            .to_vec(),
        ..TopicPlan::spread(STAYS, 2, &testbed.cluster.brokers())
    };
    let stays = testbed.load_topic_as_planned(stays).await;
    set_throttle(testbed, &[MOVED, STAYS], Some("500")).await;

    // Tanist needs two readings of the new topics' sizes, and then one of their settings.
    await_forecast(testbed, "kB/s").await;
    await_forecast(testbed, "throttle").await;

    let held = testbed
        .trio
        .run_command(1, &["demote", "b1"])
        .await
        .unwrap();
    println!("{}", held.stdout);
    assert_ne!(held.exit_code, 0);
    assert!(held.stdout.contains("follower.replication.throttled.rate"));
    testbed.serves(&loaded, Acks::All, clock::now()).await;
    let topic = testbed.cluster.topic(MOVED).await.unwrap();
    assert!(
        topic
            .partitions
            .iter()
            .all(|partition| partition.leader == Some(VICTIM.0)),
        "{topic:?}"
    );

    let change = testbed.status(1).await.unwrap().changes[0].id.unwrap();
    testbed
        .says(&["approve", &change.to_string(), "--reason", "a test"])
        .await;
    let began = clock::now();
    until("the new leaders to drop both followers", async || {
        let topic = testbed.cluster.topic(MOVED).await.unwrap();
        topic
            .partitions
            .iter()
            .any(|partition| partition.isr.len() == 1)
            .then_some(())
    })
    .await;
    println!("a leader is alone in its ISR after {:?}", began.elapsed());
    let status = testbed
        .await_status("an alert about the writes", |status| {
            status
                .alerts
                .iter()
                .any(|alert| alert.title.contains("acks=all"))
        })
        .await;
    println!("{:?}", status.alerts);

    set_throttle(testbed, &[MOVED, STAYS], None).await;
    testbed.serves(&loaded, Acks::All, clock::now()).await;
    // Only traffic proves to Tanist that the leaders work again, so the load goes on until then.
    testbed.await_calm().await;
    testbed.nothing_is_lost(STAYS, stays.load).await;
    testbed.end(loaded).await;
}

/// Waits until the leader's forecast for a crash of the victim contains a word.
pub(crate) async fn await_forecast(testbed: &AutoTestbed, word: &str) {
    until(&format!("a forecast with \"{word}\""), async || {
        let leader = u8::try_from(testbed.status(1).await?.leader?.0).unwrap();
        let forecast = testbed
            .trio
            .run_command(leader, &["whatif", "b1"])
            .await
            .unwrap();
        forecast.stdout.contains(word).then_some(())
    })
    .await;
}

pub(crate) async fn set_throttle(
    testbed: &AutoTestbed,
    topics: &[&str],
    bytes_per_s: Option<&str>,
) {
    let admin = testbed.cluster.admin_client().await.unwrap();
    for broker in testbed.cluster.brokers() {
        let owner = Configured::Broker(broker.0);
        admin
            .set_all(&owner, &THROTTLE_RATES, bytes_per_s)
            .await
            .unwrap();
    }
    for &topic in topics {
        let owner = Configured::Topic(topic.to_owned());
        admin
            .set_all(&owner, &THROTTLED_REPLICAS, bytes_per_s.and(Some("*")))
            .await
            .unwrap();
    }
}
