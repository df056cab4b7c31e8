//! A failover must cost no replica, even if a broker could pass its request on late.
//!
//! Tanist adds lost replicas again, so it is not enough that all are there in the end. The cases
//! watch them all the time.

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use tanist::adapters::clock;
use tanist_lab::trio::NODE_IDS;
use tanist_lab::{BrokerId, Fault, FaultKind};
use tanist_model::ids::NodeId;
use tanist_model::operator::AuditEntry;
use tanist_model::operator::view::StatusView;
use tanist_model::plan::Action;
use tanist_model::record::{Body, StepStatus};

use crate::replicas::{Replicas, await_replicas, replicas};
use crate::testbed::{LoadedTopic, PATIENCE, Testbed, VICTIM, intents, until};

const ROUNDS: usize = 10;

/// Kafka fences a broker after 9 s, and a broker gives a request up after 60 s.
const SHORT: Duration = Duration::from_secs(5);
const UNTIL_FENCED: Duration = Duration::from_secs(13);
const LONG: Duration = Duration::from_secs(70);

/// The read-back waits a second for the broker that is cut off. Waiting for its answer to the
/// request would take 7 s.
const DELAY_MAX: Duration = Duration::from_secs(4);

const WATCH_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn cut_off_broker_costs_no_replica(testbed: &Testbed) {
    kill_during_cut(testbed, "late", BrokerId(2), UNTIL_FENCED).await;
}

pub(crate) async fn cuts_of_any_length_cost_no_replica(testbed: &Testbed) {
    for cut_for in [SHORT, UNTIL_FENCED, LONG] {
        for (round, cut_off) in (1..=ROUNDS).zip([BrokerId(2), BrokerId(3)].into_iter().cycle()) {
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

pub(crate) async fn broker_that_freezes_with_the_request_costs_no_replica(testbed: &Testbed) {
    for round in 1..=ROUNDS {
        freeze_with_request(testbed, &format!("late-frozen-{round}")).await;
        forget_pauses(testbed).await;
    }
}

/// Restarts the nodes, so that each round begins like the first. After three pauses, they would not
/// call a broker healthy for ten minutes.
pub(crate) async fn forget_pauses(testbed: &Testbed) {
    for node in NODE_IDS {
        testbed.trio.kill_node(node).unwrap();
        testbed.trio.start_node(node).unwrap();
    }
    testbed.await_calm().await;
}

/// Kills the leader of all partitions at the moment at which another broker is cut off from the
/// controllers.
async fn kill_during_cut(testbed: &Testbed, name: &str, cut_off: BrokerId, cut_for: Duration) {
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

/// Freezes a broker after it has passed Tanist's checks, and before it reads the request. It passes
/// the request on when Kafka has taken it out of the ISRs, so Kafka begins to remove the replicas
/// of the victim.
///
/// The cancel then races with the broker's return to the ISRs, and sometimes loses
/// (docs/failures.md). The controller's log shows this race as a reassignment that is completed
/// between the request and the cancel. Any other loss is a new fault.
async fn freeze_with_request(testbed: &Testbed, name: &str) {
    let loaded = testbed.load_topic(name).await;
    let hold = |holds| {
        NODE_IDS.map(|node| {
            testbed
                .cluster
                .hold_reassignments(NodeId(node.into()), holds)
        })
    };
    keeps_replicas(testbed, async {
        hold(true);
        let kill = Fault::kill(VICTIM);
        testbed.cluster.inject(&kill).unwrap();
        let holder = until("the request to be on its way", async || {
            testbed.cluster.held_reassignment()
        })
        .await;
        let stop = Fault::hang(holder);
        let began = testbed.cluster.inject(&stop).unwrap();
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

        tokio::time::sleep_until((began + UNTIL_FENCED).into()).await;
        testbed.cluster.heal(&stop).unwrap();
        await_late_answer(testbed, &loaded).await;
        testbed.cluster.heal(&kill).unwrap();
    })
    .await;

    assert_no_repair(testbed, &loaded).await;
    println!("{name}: all replicas kept");
    testbed.end(loaded).await;
}

/// The metadata cannot always be read during the faults. A loss at such a time would still need a
/// change.
async fn assert_no_repair(testbed: &Testbed, loaded: &LoadedTopic) {
    let records = testbed.records(1, loaded).await;
    let repair = records
        .iter()
        .find(|entry| matches!(entry.record.body, Body::Change(_)));
    assert!(
        repair.is_none(),
        "Tanist had to repair something: {repair:?}"
    );
}

async fn await_late_answer(testbed: &Testbed, loaded: &LoadedTopic) {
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
async fn keeps_replicas(testbed: &Testbed, faults: impl Future<Output = ()>) {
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

async fn watch_replicas(testbed: &Testbed, before: &Replicas) -> Infallible {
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
