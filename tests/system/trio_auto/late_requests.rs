//! A failover must cost no replica, even if a broker could pass its request on late. The exception
//! is a broker that freezes with the request: Tanist must then report and repair each loss.
//!
//! Tanist adds lost replicas again, so it is not enough that all are there in the end. The cases
//! watch them all the time.

use std::convert::Infallible;
use std::fs;
use std::future::Future;
use std::time::Duration;

use tanist_lab::trio::NODE_IDS;
use tanist_lab::{BrokerId, ClusterOptions, Fault, FaultKind, HaproxyOptions};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::status::StatusView;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::NodeId;
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::plan::Action;
use tanist_platform::clock;

use crate::replicas::{Replicas, await_no_open_request, await_replicas, replicas};
use crate::soak_scale::rounds;
use crate::testbed::{AutoTestbed, LoadedTopic, PATIENCE, VICTIM, intents, until};

/// Each of the two other brokers is cut off once.
const ROUNDS: u32 = 2;

/// Kafka fences a broker after 9 s, and a broker gives a request up after 60 s.
const SHORT: Duration = Duration::from_secs(5);
const UNTIL_FENCED: Duration = Duration::from_secs(13);
const LONG: Duration = Duration::from_secs(70);

/// The read-back waits a second for the broker that is cut off. Waiting for its response to the
/// request would take 7 s.
const DELAY_MAX: Duration = Duration::from_secs(4);

const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// What happens to Tanist's connection while a frozen broker holds the request and its cancel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Connection {
    StaysOpen,
    IsReset,
    /// The cluster's haproxy ends it.
    TimesOut,
}

pub(crate) async fn cut_off_broker_costs_no_replica(testbed: &AutoTestbed) {
    kill_during_cut(testbed, "late", BrokerId(2), UNTIL_FENCED).await;
}

pub(crate) async fn cuts_of_any_length_cost_no_replica(testbed: &AutoTestbed) {
    for cut_for in [SHORT, UNTIL_FENCED, LONG] {
        for (round, cut_off) in
            (1..=rounds(ROUNDS)).zip([BrokerId(2), BrokerId(3)].into_iter().cycle())
        {
            kill_during_cut(
                testbed,
                &format!("late-{}s-{round}", cut_for.as_secs()),
                cut_off,
                cut_for,
            )
            .await;
        }
    }
}

pub(crate) async fn race_with_a_frozen_broker_is_repaired(testbed: &AutoTestbed) {
    for round in 1..=rounds(ROUNDS) {
        force_race(
            testbed,
            &format!("late-frozen-{round}"),
            Connection::StaysOpen,
        )
        .await;
    }
}

pub(crate) async fn race_with_a_reset_connection_is_repaired(testbed: &AutoTestbed) {
    force_race(testbed, "late-reset", Connection::IsReset).await;
}

pub(crate) async fn race_behind_haproxy_is_repaired(testbed: &AutoTestbed) {
    force_race(testbed, "late-haproxy", Connection::TimesOut).await;
}

/// Returns a cluster whose proxy ends an idle connection before Kafka fences a frozen broker.
pub(crate) fn cluster_with_short_idle_timeout() -> ClusterOptions {
    ClusterOptions {
        haproxy: Some(HaproxyOptions {
            idle_timeout: SHORT,
            ..HaproxyOptions::default()
        }),
        ..ClusterOptions::default()
    }
}

/// Restarts the nodes, so that each round begins like the first. After three pauses, they would not
/// call a broker healthy for ten minutes.
pub(crate) async fn forget_pauses(testbed: &AutoTestbed) {
    for node in NODE_IDS {
        testbed.trio.kill_node(node).unwrap();
        testbed.trio.start_node(node).unwrap();
    }
    testbed.await_calm().await;
}

/// Kills the leader of all partitions at the moment at which another broker is cut off from the
/// controllers.
async fn kill_during_cut(testbed: &AutoTestbed, name: &str, cut_off: BrokerId, cut_for: Duration) {
    let loaded = testbed.load_topic(name).await;
    let cut = Fault::at(FaultKind::ControllerCut, cut_off);
    let kill = Fault::kill(VICTIM);
    keeps_replicas(testbed, async {
        let began = testbed.cluster.inject(&cut).unwrap();
        testbed.cluster.inject(&kill).unwrap();
        tokio::time::sleep_until((began + cut_for).into()).await;
        for fault in [&cut, &kill] {
            testbed.cluster.heal(fault).unwrap();
        }
    })
    .await;

    let failovers = intents(&testbed.records(1, &loaded).await);
    let first = failovers.first().expect("Tanist has made a plan");
    assert!(
        matches!(first.plan.steps[0].action, Action::RemoveFromIsr { .. }),
        "{first:?}"
    );
    let outcome = first.outcome.as_ref().unwrap();
    assert!(
        matches!(outcome.steps[0].status, StepStatus::Done { .. }),
        "{outcome:?}"
    );

    let took = outcome.verified_after().expect("the failover was verified");
    assert!(
        took < DELAY_MAX,
        "{cut_off} has delayed the failover: {took:?}"
    );
    assert_no_repair(testbed, &loaded).await;
    println!("{name}: all replicas kept, failover verified after {took:?}");
    testbed.end(loaded).await;
}

/// Forces the race that can cost the victim its replicas (docs/internals/kafka-behaviour.md), and
/// prints how many it has cost. Tanist must report them and bring them back. No record and no other
/// replica may be lost.
async fn force_race(testbed: &AutoTestbed, name: &str, connection: Connection) {
    let loaded = testbed.load_topic(name).await;
    let before = replicas(&testbed.cluster.topics().await.unwrap());

    let holder = freeze_with_request(testbed, connection).await;
    if connection == Connection::StaysOpen {
        await_late_response(testbed, &loaded).await;
    }

    // Tanist cannot repair anything while the victim is dead, so this reading misses no loss.
    let after = await_end_of_race(testbed, holder).await;
    let mut lost = Vec::new();
    for (id, list) in &before {
        for broker in list.iter().filter(|broker| !after[id].contains(broker)) {
            assert_eq!(*broker, VICTIM.0, "{id:?} has lost another replica");
            lost.push(id);
        }
    }
    println!(
        "{name}: {} of {} partitions have lost a replica",
        lost.len(),
        before.len()
    );
    if !lost.is_empty() {
        await_alert_about_loss(testbed).await;
    }

    let repair = async {
        testbed.cluster.restart(VICTIM).await.unwrap();
        let began = clock::now();
        await_no_open_request(testbed).await;
        await_replicas(testbed, &before).await;
        println!(
            "{name}: all is as before {:?} after the restart",
            began.elapsed()
        );
        testbed.await_calm().await;
    };
    tokio::select! {
        () = repair => {}
        never = watch_replicas(testbed, &after) => match never {},
    }

    if lost.is_empty() {
        assert_no_repair(testbed, &loaded).await;
    }
    for (topic, index) in lost {
        assert!(
            has_stray_folder(testbed, topic, *index),
            "the alert names a folder of {topic}-{index} that does not exist"
        );
    }
    let status = testbed.await_status("the status", |_| true).await;
    assert_eq!(status.fast_failover, FastFailover::Tested);

    testbed.end(loaded).await;
    forget_pauses(testbed).await;
}

/// Kills the victim, and freezes another broker after it has passed Tanist's checks and before it
/// reads the request. That broker continues when Kafka has taken it out of the ISRs, so the request
/// begins to remove the replicas of the victim. Returns that broker.
async fn freeze_with_request(testbed: &AutoTestbed, connection: Connection) -> BrokerId {
    let cluster = &testbed.cluster;
    let hold = |holds| NODE_IDS.map(|node| cluster.hold_reassignments(NodeId(node.into()), holds));

    hold(true);
    cluster.inject(&Fault::kill(VICTIM)).unwrap();
    let holder = until("the request to be on its way", async || {
        cluster.held_reassignment()
    })
    .await;
    let stop = Fault::hang(holder);
    let began = cluster.inject(&stop).unwrap();
    hold(false);

    let names_holder = |status: &StatusView| {
        let mut open = status
            .incidents
            .iter()
            .flat_map(|incident| &incident.open_requests);
        open.any(|request| request.held_by.contains(&holder))
    };
    testbed
        .await_status(
            "status to name the broker that holds the request",
            names_holder,
        )
        .await;

    let reset = Fault::client_cut(holder);
    if connection == Connection::IsReset {
        cluster.inject(&reset).unwrap();
    }

    tokio::time::sleep_until((began + UNTIL_FENCED).into()).await;
    for fault in [&reset, &stop] {
        cluster.heal(fault).unwrap();
    }
    holder
}

/// Returns all replicas once `holder` is in sync again, which completes each removal that was not
/// cancelled.
async fn await_end_of_race(testbed: &AutoTestbed, holder: BrokerId) -> Replicas {
    until("the frozen broker to be in sync again", async || {
        let topics = testbed.cluster.topics().await.ok()?;
        // Metadata with the victim in an ISR is from before the freeze.
        let is_in_sync = topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .all(|partition| {
                partition.isr.contains(&holder.0) && !partition.isr.contains(&VICTIM.0)
            });
        is_in_sync.then(|| replicas(&topics))
    })
    .await
}

async fn await_alert_about_loss(testbed: &AutoTestbed) {
    let key = format!("lost-replicas-{VICTIM}");
    let began = clock::now();
    testbed
        .await_status("the alert about the lost replicas", |status| {
            status.alerts.iter().any(|alert| {
                alert.key == key
                    && alert.needs_person()
                    && alert.details.concat().contains("-stray")
            })
        })
        .await;
    println!("{key} after {:?}", began.elapsed());
}

fn has_stray_folder(testbed: &AutoTestbed, topic: &str, index: i32) -> bool {
    let log_dir = format!("node-{}/disk/data-1", VICTIM.0);
    fs::read_dir(testbed.cluster.folder().join(log_dir))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .any(|name| name.starts_with(&format!("{topic}-{index}.")) && name.ends_with("-stray"))
}

/// The metadata cannot always be read during the faults. A loss at such a time would still need a
/// change.
async fn assert_no_repair(testbed: &AutoTestbed, loaded: &LoadedTopic) {
    let records = testbed.records(1, loaded).await;
    let repair = records
        .iter()
        .find(|entry| matches!(entry.record.body, Body::Change(_)));
    assert!(
        repair.is_none(),
        "Tanist had to repair something: {repair:?}"
    );
}

async fn await_late_response(testbed: &AutoTestbed, loaded: &LoadedTopic) {
    let has_ended = |records: &[AuditEntry]| {
        records
            .iter()
            .any(|entry| matches!(entry.record.body, Body::RequestEnded { .. }))
            .then_some(())
    };
    testbed
        .await_records(1, loaded, "the end of the request", has_ended)
        .await;
}

/// Plays faults, which must all end, and waits until everything is as before. Panics as soon as a
/// partition lacks a replica.
async fn keeps_replicas(testbed: &AutoTestbed, faults: impl Future<Output = ()>) {
    let before = replicas(&testbed.cluster.topics().await.unwrap());
    let recovery = async {
        faults.await;
        testbed
            .cluster
            .await_all_brokers_listed(PATIENCE)
            .await
            .unwrap();
        await_replicas(testbed, &before).await;
        testbed.await_calm().await;
    };

    tokio::select! {
        () = recovery => {}
        never = watch_replicas(testbed, &before) => match never {},
    }
}

async fn watch_replicas(testbed: &AutoTestbed, before: &Replicas) -> Infallible {
    let began = clock::now();
    loop {
        let now = replicas(&testbed.cluster.topics().await.unwrap_or_default());
        let has_lost = |(id, list): &(&(String, i32), &Vec<i32>)| {
            before
                .get(*id)
                .is_some_and(|before| list.len() < before.len())
        };
        let lost: Vec<_> = now.iter().filter(has_lost).collect();
        assert!(
            lost.is_empty(),
            "{} partitions have lost a replica after {:?}: {lost:?}\n{:#?}",
            lost.len(),
            began.elapsed(),
            testbed.cluster.controller_log_lines("reassignment")
        );

        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}
