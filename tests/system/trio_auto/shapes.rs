//! Producers and topics of other shapes than the usual one: acks=1, many producers, retries, and two
//! replicas. Tanist must do no harm that Kafka alone avoids, and still help where it can.

use std::convert::Infallible;
use std::time::Duration;

use tanist_kafka_client::wire::{Configured, TopicPartition, TopicView, WireError};
use tanist_lab::client::{LoadOptions, Producers, final_read, write_batches};
use tanist_lab::{Acks, BrokerId, Listener, TopicPlan};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::TopicId;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::failover::outcome::{OutcomeStatus, StepStatus};
use tanist_model::failover::plan::Action;
use tanist_model::failover::ruling::GuardRuling;
use tokio::task::JoinSet;

use crate::gray::{SEEN_TO_GROW, cut_off_followers, inject, spread_load};
use crate::last_replica::{approve, change, waiting_id};
use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, intents, until};

/// Creates a topic, and waits until `count` producers write to it.
pub(crate) async fn start_producers(
    testbed: &AutoTestbed,
    plan: &TopicPlan,
    count: usize,
    records_per_s: u32,
    settings: &[(&str, &str)],
) -> (TopicView, Producers) {
    let topic = testbed.create_as_planned(plan).await.unwrap();
    let options = LoadOptions {
        brokers: testbed.cluster.bootstrap(Listener::Clients),
        topic: plan.name.clone(),
        partitions: plan.replicas.len().try_into().unwrap(),
        records_per_s,
    };
    let producers = Producers::start(&options, count, settings).unwrap();

    until("all producers to write", async || {
        (producers.acknowledged_min() > 10).then_some(())
    })
    .await;
    (topic, producers)
}

/// Followers cannot fetch while a producer writes with acks=1. The producer then pauses, and so
/// does the broker. Neither may start the election that waits for a person.
pub(crate) async fn burst_of_acks_one_survives_two_pauses(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "beside-burst").await;
    let plan = TopicPlan::led_by("burst", VICTIM, 1, &testbed.cluster.brokers());
    let (_, producer) = start_producers(testbed, &plan, 1, 1000, &[("acks", "1")]).await;
    tokio::time::sleep(SEEN_TO_GROW).await;

    let (cut, _) = cut_off_followers(testbed, &loaded).await;
    let status = testbed
        .await_status("a paging alert with the number of records", |status| {
            format!("{:?}", status.alerts).contains("would delete at least")
        })
        .await;
    println!("{:?}", status.alerts);

    // Two readings show that the log no longer grows.
    let written = producer.stop().unwrap().remove(0).acknowledged;
    tokio::time::sleep(Duration::from_secs(6)).await;

    let (hang, _) = inject(testbed, "hang b1");
    testbed
        .await_records(1, &loaded, "a plan for the silent broker", |records| {
            decided_about_silence(records).then_some(())
        })
        .await;
    testbed.cluster.heal(&hang).unwrap();
    testbed.cluster.heal(&cut).unwrap();

    testbed
        .cluster
        .await_in_sync("burst", PATIENCE)
        .await
        .unwrap();
    testbed.await_calm().await;
    let read = final_read(&testbed.cluster, "burst", &written)
        .await
        .unwrap();
    println!("burst: {} written, {} lost", written.len(), read.lost.len());
    assert_eq!(read.lost.len(), 0);

    testbed.cluster.delete_topic("burst").await.unwrap();
    testbed.end(loaded).await;
}

/// Returns whether the guard has ruled on a failover of a broker that does not respond.
fn decided_about_silence(records: &[AuditEntry]) -> bool {
    records.iter().any(|entry| {
        let Body::Decided(decision) = &entry.record.body else {
            return false;
        };
        let kind = decision.finding.as_ref().map(|finding| finding.kind);
        let may_run = matches!(
            decision.ruling,
            Some(GuardRuling::Allowed | GuardRuling::NeedsApproval { .. })
        );
        may_run && kind.is_some_and(FindingKind::is_failure)
    })
}

/// Starts 200 producers with acks=all on the first partition of a topic, which b1 leads. They stop
/// when the result is dropped, or when b1 no longer leads.
async fn start_many_producers(
    testbed: &AutoTestbed,
    topic: &str,
) -> JoinSet<Result<Infallible, WireError>> {
    let leader = testbed.cluster.bootstrap(Listener::Clients)[0];
    let mut producers = JoinSet::new();
    // All connections at once would overflow the broker's backlog.
    let mut starts = tokio::time::interval(Duration::from_millis(20));
    for _ in 0..200 {
        starts.tick().await;
        let partition = TopicPartition::new(topic, 0);
        producers.spawn(write_batches(
            leader,
            partition,
            10,
            Duration::from_millis(500),
        ));
    }

    // The rate before the last reading counts, so one more reading must show this traffic.
    tokio::time::sleep(SEEN_TO_GROW + LOG_END_OFFSET_INTERVAL).await;
    let failed = producers.try_join_next();
    assert!(failed.is_none(), "{failed:?}");
    producers
}

/// The records that 200 producers have in flight are no reason to wait. The output shows how much
/// the read of the log end offsets adds to the step.
pub(crate) async fn many_producers_do_not_hold_a_manual_failover(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "beside-busy").await;
    let plan = TopicPlan::led_by("busy", VICTIM, 1, &testbed.cluster.brokers());
    testbed.create_as_planned(&plan).await.unwrap();
    let producers = start_many_producers(testbed, "busy").await;

    testbed.says(&["failover", "b1"]).await;
    drop(producers);

    let records = testbed.records(1, &loaded).await;
    for entry in &records {
        if let Body::InactionRepeated { why, .. } = &entry.record.body {
            assert_eq!(why.blocking_followers(), None);
        }
    }
    let plans = intents(&records);
    assert!(!plans.is_empty());
    for intent in plans {
        let outcome = intent.outcome.unwrap();
        println!("busy: stages {:?}", outcome.timeline);
        assert_eq!(outcome.status, OutcomeStatus::Done, "{outcome:?}");
        assert_eq!(outcome.deleted, None);
    }

    testbed.says(&["failback", "b1"]).await;
    testbed.failed_back(&loaded).await;
    testbed.cluster.delete_topic("busy").await.unwrap();
    testbed.end(loaded).await;
}

/// Each of 200 producers has a batch that waits, which makes 2,000 records. Five more producers
/// repeat their requests every 3 s.
pub(crate) async fn many_producers_with_retries_get_their_failover(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "beside-many").await;
    let plan = TopicPlan::led_by("many", VICTIM, 1, &testbed.cluster.brokers());
    let settings = [
        ("enable.idempotence", "true"),
        ("linger.ms", "500"),
        ("socket.timeout.ms", "3000"),
    ];
    let (topic, producers) = start_producers(testbed, &plan, 5, 15, &settings).await;
    let others = start_many_producers(testbed, "many").await;

    let (cut, at) = cut_off_followers(testbed, &loaded).await;
    let plan = testbed
        .await_records(1, &loaded, "a plan that runs by itself", |records| {
            intents(records).pop()
        })
        .await
        .plan;
    println!("many: at risk {:?}", plan.records_at_risk);
    testbed
        .await_recovery(&topic, Acks::All, at, Duration::from_secs(25))
        .await
        .unwrap();

    testbed.cluster.heal(&cut).unwrap();
    drop(others);
    producers.stop().unwrap();
    testbed.undo_all().await;
    testbed.cluster.delete_topic("many").await.unwrap();
    testbed.end(loaded).await;
}

/// b2 pauses, and b1 dies just before it wakes up. Kafka alone elects b2.
pub(crate) async fn pause_and_crash_leave_two_replicas_a_leader(testbed: &AutoTestbed) {
    let other = BrokerId(2);
    let plan = TopicPlan {
        name: "two-replicas".to_owned(),
        replicas: vec![vec![VICTIM, other], vec![other, VICTIM]],
        settings: vec![("min.insync.replicas".to_owned(), "1".to_owned())],
    };
    let loaded = testbed.load_topic_as_planned(plan).await;
    await_known_minimum(testbed).await;

    let (hang, _) = inject(testbed, "hang b2");
    testbed
        .await_records(1, &loaded, "the outcome of a plan", |records| {
            intents(records).first()?.outcome.clone()
        })
        .await;
    let (kill, at) = inject(testbed, "kill b1");
    testbed.cluster.heal(&hang).unwrap();
    testbed.serves(&loaded, Acks::All, at).await;

    testbed.cluster.heal(&kill).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// Tanist does not shrink an ISR before it has read `min.insync.replicas`.
async fn await_known_minimum(testbed: &AutoTestbed) {
    until("a forecast with a fast failover", async || {
        let output = testbed.trio.run_command(1, &["whatif", "b2"]).await.ok()?;
        (!output.stdout.contains("min.insync.replicas")).then_some(())
    })
    .await;
}

/// Clients lose b1 just after its topic has begun to need all three replicas. The first plan is
/// made with the old minimum, but b1 must stay in the ISRs.
pub(crate) async fn minimum_that_was_just_raised_is_kept(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("raised").await;
    await_known_minimum(testbed).await;

    let topic = Configured::Topic("raised".to_owned());
    let admin = testbed.cluster.admin_client().await.unwrap();
    admin
        .set_all(&topic, &["min.insync.replicas"], Some("3"))
        .await
        .unwrap();
    let (cut, at) = inject(testbed, "client-cut b1");
    testbed.serves(&loaded, Acks::All, at).await;

    let plans = testbed
        .await_records(1, &loaded, "the outcome of each plan", |records| {
            let plans = intents(records);
            plans.last()?.outcome.is_some().then_some(plans)
        })
        .await;

    // The lab has another topic, which keeps its fast failover.
    let raised = TopicId(loaded.topic.id.into_bytes());
    for intent in plans {
        for (step, result) in intent.plan.steps.iter().zip(intent.outcome.unwrap().steps) {
            println!("raised: {} is {:?}", step.action.name(), result.status);
            if let Action::RemoveFromIsr { .. } = step.action
                && let StepStatus::Done { applied, .. } = result.status
            {
                assert!(applied.iter().all(|id| id.topic != raised));
            }
        }
    }

    testbed.cluster.heal(&cut).unwrap();
    testbed.undo_all().await;
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// b1 dies, and its topic needs both replicas. The command in the alert ends the outage sooner than
/// the 30 s that other changes wait after a failure.
pub(crate) async fn lower_minimum_ends_the_outage_of_two_replicas(testbed: &AutoTestbed) {
    let other = BrokerId(2);
    let plan = TopicPlan {
        name: "needs-both".to_owned(),
        replicas: vec![vec![VICTIM, other], vec![other, VICTIM]],
        settings: vec![("min.insync.replicas".to_owned(), "2".to_owned())],
    };
    let loaded = testbed.load_topic_as_planned(plan).await;
    testbed.await_words(&["risks"], "needs-both").await;

    let (kill, at) = inject(testbed, "kill b1");
    let command = ["change", "config", "needs-both", "min.insync.replicas=1"];
    testbed.await_words(&["status"], &command.join(" ")).await;
    approve(testbed, waiting_id(&change(testbed, &command).await)).await;

    let outage = testbed.serves(&loaded, Acks::All, at).await;
    println!("needs-both: acks=all worked {outage:.1?} after the kill");
    assert!(outage < Duration::from_secs(30), "{outage:?}");

    testbed.cluster.heal(&kill).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}
