//! Partitions that stand still in an untidy cluster. Kafka alone never ends these outages.

use std::time::{Duration, Instant};

use tanist_lab::{Acks, BrokerId, Fault, FaultKind, TopicPlan};
use tanist_model::audit::record::Body;
use tanist_model::audit::write_outage::WriteOutage;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::kafka::timeouts::CLIENT_TIMEOUT;
use tanist_platform::clock;

use crate::gray::{SEEN_TO_GROW, cut_off_followers, inject, spread_load};
use crate::shapes::start_producers;
use crate::testbed::{AutoTestbed, LoadedTopic, PATIENCE, RECORDS_PER_S, VICTIM, intents, until};
use crate::throttle::{await_forecast, set_throttle};

/// A single producer sends nothing new before its timeout. Tanist must be a reading faster than that.
const BEFORE_A_RETRY: Duration = CLIENT_TIMEOUT.saturating_sub(LOG_END_OFFSET_INTERVAL);

/// The only request of the only producer reaches b2, and then b1 is cut off. The offsets are the
/// same as after a failure of b3, so the first remedy does not help.
pub(crate) async fn one_producer_outlasts_a_last_fetch(testbed: &AutoTestbed) {
    let beside = TopicPlan::led_by("beside-last-fetch", BrokerId(2), 1, &[BrokerId(3)]);
    let loaded = testbed.load_topic_as_planned(beside).await;
    let plan = TopicPlan::led_by("last-fetch", VICTIM, 1, &testbed.cluster.brokers());
    let (_, producer) = start_producers(testbed, &plan, 1, 1, &[("acks", "all")]).await;
    let acknowledges_more = async || {
        let before = producer.acknowledged_min();
        until("the next acknowledgement", async || {
            (producer.acknowledged_min() > before).then_some(())
        })
        .await;
    };

    // The waiting fetch request of b3 ends after 0.5 s, and the next record comes after 1 s.
    acknowledges_more().await;
    let (freeze, _) = inject(testbed, "fetch-freeze b3");
    tokio::time::sleep(Duration::from_millis(1300)).await;
    let (cut, at) = inject(testbed, "replication-freeze b1");
    testbed.cluster.heal(&freeze).unwrap();

    // If b2 has confirmed the waiting record, the first remedy frees that one, and the next waits.
    for _ in 0..3 {
        acknowledges_more().await;
    }
    let failed = has_resumed(testbed, &loaded, at).await;
    assert_eq!(
        failed,
        [
            (BrokerId(3), FindingKind::SlowFollower),
            (VICTIM, FindingKind::WritesStuck)
        ]
    );

    // The failback needs traffic for its canary partition.
    testbed.cluster.heal(&cut).unwrap();
    testbed.undo_all().await;
    producer.stop().unwrap();
    testbed.cluster.delete_topic("last-fetch").await.unwrap();
    testbed.end(loaded).await;
}

/// b1 must lose its leadership, and leave all ISRs. The producer waits at all three brokers, and the
/// offsets usually do not show why.
pub(crate) async fn one_producer_outlasts_a_cut_in_both_directions(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "both-ways").await;
    tokio::time::sleep(SEEN_TO_GROW).await;

    let (cut, at) = inject(testbed, "replication-freeze b1");
    let (freeze, _) = inject(testbed, "fetch-freeze b1");

    // A probe would be a second producer. So wait until the load has caught up in all partitions.
    let before = loaded.load.acknowledged_count();
    until(
        "all records since the fault to be acknowledged",
        async || {
            // The newest records may be on their way.
            let due_for = at.elapsed().saturating_sub(Duration::from_secs(1));
            let due = due_for.as_millis() * u128::from(RECORDS_PER_S) / 1000;
            let acknowledged = u128::try_from(loaded.load.acknowledged_count() - before).unwrap();
            (due_for > Duration::from_secs(2) && acknowledged >= due).then_some(())
        },
    )
    .await;

    let failed = has_resumed(testbed, &loaded, at).await;
    assert!(
        failed.contains(&(VICTIM, FindingKind::SlowFollower)),
        "{failed:?}"
    );
    testbed.serves(&loaded, Acks::All, clock::now()).await;
    end(testbed, loaded, &[cut, freeze]).await;
}

/// Checks that the only producer has not had to wait for its own timeout. Returns the findings that
/// have got a plan.
async fn has_resumed(
    testbed: &AutoTestbed,
    loaded: &LoadedTopic,
    at: Instant,
) -> Vec<(BrokerId, FindingKind)> {
    let took = at.elapsed();
    let plans = intents(&testbed.records(1, loaded).await);
    let failed = Vec::from_iter(plans.iter().flat_map(|intent| intent.plan.failed_brokers()));
    println!(
        "{}: the producer resumed after {took:?}, with plans for {failed:?}",
        loaded.topic.name
    );
    assert!(took < BEFORE_A_RETRY, "{took:?}");
    failed
}

pub(crate) async fn forgotten_throttle_hides_no_failure(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "forgotten").await;
    set_throttle(testbed, &["forgotten"], Some("1000000000")).await;
    await_forecast(testbed, "B/s").await;
    testbed.await_words(&["risks"], "throttle").await;

    let (cut, at) = cut_off_followers(testbed, &loaded).await;
    is_cured(testbed, &loaded, at, FindingKind::FollowersCutOff).await;

    set_throttle(testbed, &["forgotten"], None).await;
    end(testbed, loaded, &[cut]).await;
}

/// A restart script elects the broker, which its followers cannot reach. Under load, Kafka then
/// withholds the high watermarks (KIP-207).
pub(crate) async fn leader_is_cut_off_after_its_restart(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "restarted").await;
    let stop = Fault::at(FaultKind::Terminate, VICTIM);
    testbed.cluster.inject(&stop).unwrap();
    testbed.cluster.await_exit(VICTIM).await.unwrap();
    testbed.cluster.heal(&stop).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed
        .cluster
        .await_in_sync("restarted", PATIENCE)
        .await
        .unwrap();

    let (cut, _) = inject(testbed, "replication-freeze b1");
    let admin = testbed.cluster.admin_client().await.unwrap();
    admin.elect_preferred(&loaded.topic).await.unwrap();
    is_cured(testbed, &loaded, clock::now(), FindingKind::WritesStuck).await;

    end(testbed, loaded, &[cut]).await;
}

/// Only one pair of brokers is left, so no diagnosis can tell which of the two has failed.
pub(crate) async fn needed_follower_that_cannot_fetch_is_elected(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "needed").await;
    // Without idempotence, the leader appends each retry again, so its log keeps growing.
    let plan = TopicPlan::led_by("retried", BrokerId(2), 1, &testbed.cluster.brokers());
    let settings = [("acks", "all"), ("socket.timeout.ms", "3000")];
    let (_, producer) = start_producers(testbed, &plan, 1, 5, &settings).await;

    let (stop, at) = inject(testbed, "terminate b3");
    testbed.cluster.await_exit(BrokerId(3)).await.unwrap();
    testbed.serves(&loaded, Acks::All, at).await;

    let (freeze, at) = inject(testbed, "fetch-freeze b1");
    is_cured(testbed, &loaded, at, FindingKind::WritesStuck).await;

    producer.stop().unwrap();
    end(testbed, loaded, &[freeze, stop]).await;
    testbed.cluster.delete_topic("retried").await.unwrap();
}

/// Checks that a plan for this finding ends the outage, and that Tanist reports its true length.
async fn is_cured(testbed: &AutoTestbed, loaded: &LoadedTopic, at: Instant, kind: FindingKind) {
    testbed
        .await_records(1, loaded, "a plan for the finding", |records| {
            intents(records)
                .into_iter()
                .find(|intent| intent.plan.failed_brokers().any(|(_, found)| found == kind))
        })
        .await;
    let took = testbed.serves(loaded, Acks::All, at).await;

    let reported = testbed.await_records(1, loaded, "the end of the outage", |records| {
        let records = records.iter().map(|entry| &entry.record);
        let has_ended = records.clone().any(|record| matches!(&record.body, Body::WriteOutage(outage) if outage.ended_ago.is_some()));
        if has_ended { WriteOutage::total(records, 0, clock::wall_ms()) } else { None }
    }).await;
    println!(
        "{}: writes stopped for {took:?}, reported as {reported:?}",
        loaded.topic.name
    );

    // Followers and the probe need a moment to find the new leader.
    let error_max = LOG_END_OFFSET_INTERVAL + Duration::from_secs(3);
    assert!(reported.recorded().abs_diff(took) < error_max);
}

async fn end(testbed: &AutoTestbed, loaded: LoadedTopic, faults: &[Fault]) {
    for fault in faults {
        testbed.cluster.heal(fault).unwrap();
    }
    testbed.undo_all().await;
    testbed.end(loaded).await;
}
