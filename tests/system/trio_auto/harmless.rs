//! Hard times that are no failure. Tanist must move nothing, ask for no approval, and never run its
//! `isolate.command`.
//!
//! Nothing happens in these cases, so they cannot wait for a condition. Each lasts longer than
//! Tanist needs to act.

use std::time::Duration;

use nix::sys::signal::Signal;
use tanist_kafka_client::wire::TopicPartition;
use tanist_lab::client::RawProducer;
use tanist_lab::trio::NODE_IDS;
use tanist_lab::{BrokerId, Fault, FaultKind, Listener, TopicPlan};
use tanist_model::audit::record::Body;
use tanist_model::failover::decision::DecidedAction;
use tanist_platform::clock;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::gray::{SEEN_AS_STEADY, isolated, spread_load};
use crate::testbed::{AutoTestbed, LoadedTopic, PATIENCE, VICTIM, until};

/// Several times as long as the slowest finding takes, and as `isolate.after`.
const LASTS: Duration = Duration::from_secs(40);

/// Starts a load, and waits until the nodes know its traffic. Only then can they find every kind of
/// gray failure.
async fn known_load(testbed: &AutoTestbed, name: &str) -> LoadedTopic {
    let loaded = spread_load(testbed, name).await;
    sleep(SEEN_AS_STEADY).await;
    loaded
}

async fn nothing_was_done(testbed: &AutoTestbed, loaded: LoadedTopic) {
    testbed
        .cluster
        .await_in_sync(&loaded.topic.name, PATIENCE)
        .await
        .unwrap();
    testbed.await_calm().await;
    for entry in testbed.records(1, &loaded).await {
        let Body::Decided(decision) = &entry.record.body else {
            continue;
        };
        let does_nothing = matches!(decision.verdict, DecidedAction::DoNothing(_));
        assert!(
            does_nothing,
            "record {}: {:?} after {:?}",
            entry.index, decision.verdict, decision.finding
        );
    }

    assert_eq!(isolated(testbed), "");
    testbed.end(loaded).await;
}

/// Creates a topic, and writes to it as fast as the brokers can, until the tasks are dropped.
async fn flood(testbed: &AutoTestbed, plan: &TopicPlan) -> JoinSet<()> {
    testbed.cluster.create_topic(plan).await.unwrap();
    let mut producers = JoinSet::new();
    for (partition, replicas) in (0..).zip(&plan.replicas) {
        let leader = testbed
            .cluster
            .direct_broker_address(replicas[0], Listener::Clients)
            .unwrap();
        producers.spawn(
            RawProducer::FLOOD.run(leader, TopicPartition::new(plan.name.clone(), partition)),
        );
    }
    producers
}

pub(crate) async fn producers_stop(testbed: &AutoTestbed) {
    let mut loaded = known_load(testbed, "producers-stop").await;
    tokio::task::spawn_blocking(|| loaded.load.stop())
        .await
        .unwrap()
        .unwrap();
    sleep(LASTS).await;
    loaded.load = testbed.load(&loaded.topic);
    until("the load to start", async || {
        (loaded.load.acknowledged_count() > 100).then_some(())
    })
    .await;
    nothing_was_done(testbed, loaded).await;
}

/// The broker serves its clients and is in every ISR. A short pause makes it miss metadata records,
/// as a hung one would.
pub(crate) async fn only_tanist_cannot_reach_a_broker(testbed: &AutoTestbed) {
    let loaded = known_load(testbed, "only-tanist").await;
    let cuts = NODE_IDS.map(|node| {
        format!("client-freeze b3 from tanist{node}")
            .parse::<Fault>()
            .unwrap()
    });
    for cut in &cuts {
        testbed.cluster.inject(cut).unwrap();
    }

    sleep(LASTS / 2).await;

    let pause: Fault = "hang b3".parse().unwrap();
    testbed.cluster.inject(&pause).unwrap();
    sleep(Duration::from_millis(1200)).await;
    testbed.cluster.heal(&pause).unwrap();
    sleep(LASTS / 2).await;

    for cut in &cuts {
        testbed.cluster.heal(cut).unwrap();
    }

    nothing_was_done(testbed, loaded).await;
}

/// First only one broker has more producers than it can serve, then all of them.
pub(crate) async fn brokers_are_saturated(testbed: &AutoTestbed) {
    let loaded = known_load(testbed, "saturated").await;
    let brokers = testbed.cluster.brokers();
    for plan in [
        TopicPlan::led_by("flood-one", VICTIM, 48, &brokers),
        TopicPlan::spread("flood-all", 48, &brokers),
    ] {
        loaded.load.reset_stats();
        let producers = flood(testbed, &plan).await;
        sleep(LASTS).await;
        println!("saturated: beside {}, {:?}", plan.name, loaded.load.stats());
        drop(producers);
        testbed.cluster.delete_topic(&plan.name).await.unwrap();
    }

    nothing_was_done(testbed, loaded).await;
}

/// Another tool moves a replica and the leader of every partition of a large topic at once, without
/// a throttle.
pub(crate) async fn everything_is_reassigned(testbed: &AutoTestbed) {
    let mut plan = TopicPlan::spread("moved", 48, &testbed.cluster.brokers());
    plan.replicas
        .iter_mut()
        .for_each(|replicas| replicas.truncate(2));
    let loaded = spread_load(testbed, "reassigned").await;
    let producers = flood(testbed, &plan).await;
    sleep(SEEN_AS_STEADY).await;
    drop(producers);
    let mut topic = testbed
        .cluster
        .await_in_sync(&plan.name, PATIENCE)
        .await
        .unwrap();

    let moved_load = testbed.load(&topic);
    let admin = testbed.cluster.admin_client().await.unwrap();
    let began = clock::now();
    while began.elapsed() < LASTS {
        let replicas = topic
            .partitions
            .iter_mut()
            .flat_map(|partition| &mut partition.replicas);
        replicas.for_each(|broker| *broker = *broker % 3 + 1);
        admin.assign_replicas(&topic).await.unwrap();
        until("the end of the reassignment", async || {
            let now = testbed.cluster.topic(&plan.name).await.ok()?;
            now.partitions
                .iter()
                .zip(&topic.partitions)
                .all(|(now, wanted)| now.replicas == wanted.replicas)
                .then_some(())
        })
        .await;

        println!(
            "reassigned: all partitions have moved after {:?}",
            began.elapsed()
        );
    }

    tokio::task::spawn_blocking(|| moved_load.stop())
        .await
        .unwrap()
        .unwrap();
    testbed.cluster.delete_topic(&plan.name).await.unwrap();
    nothing_was_done(testbed, loaded).await;
}

/// All nodes get the CPU only now and then, as in a container with a low limit. The longest stop
/// exceeds `isolate.after`.
pub(crate) async fn nodes_are_starved(testbed: &AutoTestbed) {
    let loaded = known_load(testbed, "starved").await;
    let signal = |signal| NODE_IDS.map(|node| testbed.trio.signal(node, signal).unwrap());
    for (stop_ms, run_ms, times) in [
        (300, 30, 40),
        (900, 100, 15),
        (3_500, 300, 4),
        (12_000, 3_000, 2),
    ] {
        for _ in 0..times {
            signal(Signal::SIGSTOP);
            sleep(Duration::from_millis(stop_ms)).await;
            signal(Signal::SIGCONT);
            sleep(Duration::from_millis(run_ms)).await;
        }
    }

    nothing_was_done(testbed, loaded).await;
}

/// Each broker pauses twice for 2 s, as for a long garbage collection. The case `isolate` has a
/// pause that costs the leadership.
pub(crate) async fn brokers_pause(testbed: &AutoTestbed) {
    let loaded = known_load(testbed, "pauses").await;
    for broker in [1, 1, 2, 3, 2, 3].map(BrokerId) {
        testbed.cluster.inject(&Fault::hang(broker)).unwrap();
        sleep(Duration::from_secs(2)).await;
        testbed.cluster.heal(&Fault::hang(broker)).unwrap();
        sleep(Duration::from_secs(5)).await;
    }
    nothing_was_done(testbed, loaded).await;
}

/// Another tool restarts the brokers, and tells Tanist nothing.
pub(crate) async fn brokers_are_restarted(testbed: &AutoTestbed) {
    let loaded = known_load(testbed, "rolling").await;
    for broker in testbed.cluster.brokers() {
        let fault = Fault::at(FaultKind::Terminate, broker);
        testbed.cluster.inject(&fault).unwrap();
        testbed.cluster.await_exit(broker).await.unwrap();
        testbed.cluster.heal(&fault).unwrap();
        testbed.cluster.await_ready(broker).await.unwrap();
        testbed
            .cluster
            .await_in_sync(&loaded.topic.name, PATIENCE)
            .await
            .unwrap();
    }

    nothing_was_done(testbed, loaded).await;
}
