//! Elections under a replication throttle that another tool has left below the traffic.

use tanist_kafka_client::wire::Configured;
use tanist_lab::{Acks, BrokerId, TopicPlan};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::audit::record::Body;
use tanist_model::failover::decision::{DecidedAction, Inaction, NoPlan};
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};
use tanist_platform::clock;

use crate::gray::{inject, spread_load};
use crate::testbed::{AutoTestbed, VICTIM, intents, until};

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

/// The nodes read the rates only every 30 s, so the plan is usually made with the old one.
pub(crate) async fn lowered_throttle_postpones_the_failover_of_a_pause(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "lowered").await;

    // Tanist needs two readings of the topic's size to know that such a rate is too low.
    set_throttle(testbed, &["lowered"], Some("500")).await;
    await_forecast(testbed, "throttle").await;
    set_throttle(testbed, &["lowered"], Some("1000000000")).await;
    until("a forecast without the throttle", async || {
        (!forecast(testbed).await?.contains("throttle")).then_some(())
    })
    .await;

    set_throttle(testbed, &["lowered"], Some("500")).await;
    let (pause, _) = inject(testbed, "hang b1");
    let is_postponed = |entry: &AuditEntry| {
        let Body::Decided(decision) = &entry.record.body else {
            return false;
        };
        matches!(
            decision.verdict,
            DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::ElectionPostponed(..)))
        )
    };
    let plans = testbed
        .await_records(1, &loaded, "a postponed election", |records| {
            records.iter().any(is_postponed).then(|| intents(records))
        })
        .await;
    testbed.cluster.heal(&pause).unwrap();
    for plan in plans {
        println!("a plan before that: {:?}", plan.outcome);
    }

    testbed.serves(&loaded, Acks::All, clock::now()).await;
    let topic = testbed.cluster.topic("lowered").await.unwrap();
    assert_eq!(topic.partitions[0].leader, Some(VICTIM.0), "{topic:?}");

    set_throttle(testbed, &["lowered"], None).await;
    testbed.await_calm().await;
    testbed.end(loaded).await;
}

/// Waits until the trio leader's forecast for a crash of the victim contains a word.
pub(crate) async fn await_forecast(testbed: &AutoTestbed, word: &str) {
    until(&format!("a forecast with \"{word}\""), async || {
        forecast(testbed).await?.contains(word).then_some(())
    })
    .await;
}

/// Returns the trio leader's forecast for a crash of the victim, or `None` while there is no trio
/// leader.
async fn forecast(testbed: &AutoTestbed) -> Option<String> {
    let leader = u8::try_from(testbed.status(1).await?.trio_leader?.0).unwrap();
    let output = testbed
        .trio
        .run_command(leader, &["whatif", "b1"])
        .await
        .unwrap();
    Some(output.stdout)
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
