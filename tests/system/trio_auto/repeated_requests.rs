//! With the recommended timeouts, a broker soon repeats a request that the controller has not
//! responded. A fast failover that runs twice must cost no replica.
//!
//! The controllers' logs show how often the request has run. Tanist sends no second fast failover
//! after one without a response, so each further run is a repetition by the broker.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::time::Duration;

use tanist_lab::{
    Cluster, ClusterOptions, ControllerId, Fault, FaultKind, TANIST_NODES, TopicPlan,
};
use tanist_model::failover::snapshot::MissingData;
use tanist_platform::clock;

use crate::lost_host::{elect_preferred_leaders, recommended_settings};
use crate::replicas::{Replicas, await_no_open_request, await_replicas, replicas};
use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, until};

const TOPIC: &str = "repeats";
/// The most that fit into one request.
const PARTITIONS: usize = 2_000;

/// With the default of 2 s, a pause that makes a broker repeat its request also ends the
/// controller's term. The first run would then hardly ever be committed.
const REPLACED_AFTER: &str = "controller.quorum.fetch.timeout.ms=6000";
const STAYS_ACTIVE: Duration = Duration::from_secs(3);
const IS_REPLACED: Duration = Duration::from_secs(9);

const ROUNDS: [(Moment, Duration); 4] = [
    (Moment::BeforeResponse, STAYS_ACTIVE),
    (Moment::BeforeRequest, STAYS_ACTIVE),
    (Moment::BeforeResponse, IS_REPLACED),
    (Moment::BeforeRequest, IS_REPLACED),
];

/// After this time, Kafka has fenced the victim, and Tanist has nothing left to send.
const SENT_WITHIN: Duration = Duration::from_secs(12);
/// Short, because the controller must stop between running the request and responding to it.
const TRIGGER_INTERVAL: Duration = Duration::from_millis(1);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

const ALTERED: &str = "Successfully altered ";

/// When the active controller begins to pause.
#[derive(Debug, Clone, Copy)]
enum Moment {
    /// The request waits in a connection that the broker gives up, so it can run after its cancel.
    BeforeRequest,
    /// The controller has run the request.
    BeforeResponse,
}

pub(crate) fn cluster() -> ClusterOptions {
    let mut settings = recommended_settings();
    settings.push(REPLACED_AFTER.to_owned());
    ClusterOptions {
        settings,
        // A killed broker syncs the files of each partition when it starts.
        temporary_parent: Some("/dev/shm".into()),
        ..ClusterOptions::default()
    }
}

pub(crate) async fn repeated_failover_costs_no_replica(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    let plan = TopicPlan::led_by(TOPIC, VICTIM, PARTITIONS, &cluster.brokers());
    let before = replicas(&[cluster.create_topic(&plan).await.unwrap()]);
    await_all_logs(cluster).await;

    let mut pauses_with_repeat = BTreeSet::new();
    let mut harmful_rounds = 0;
    for (moment, pause) in ROUNDS {
        await_victim_leads(testbed).await;
        let mut logs = NewLogLines::of(cluster, &cluster.controller_ids());
        let mut lost = BTreeSet::new();
        tokio::select! {
            () = play_round(testbed, moment, pause, &before) => {}
            never = collect_losses(cluster, &before, &mut lost) => match never {},
        }

        // The logs also show a loss that Tanist has repaired between two readings of the metadata.
        let log = logs.read();
        let completed = log
            .matches("completed the ongoing partition reassignment")
            .count();
        let runs = failover_runs(log);
        println!(
            "{TOPIC}: pause of {pause:?} {moment:?}: the request ran {runs} times, {} of \
             {PARTITIONS} partitions lost a replica, Kafka completed {completed} reassignments",
            lost.len()
        );

        if runs > 1 {
            pauses_with_repeat.insert(pause);
        }
        if !lost.is_empty() || completed > 0 {
            harmful_rounds += 1;
        }
    }

    assert_eq!(
        harmful_rounds, 0,
        "replicas were lost: do not recommend the brokers' timeouts"
    );
    assert_eq!(
        pauses_with_repeat,
        BTreeSet::from([STAYS_ACTIVE, IS_REPLACED]),
        "the trial shows nothing about a pause after which no request was repeated"
    );
}

/// Brokers list a new topic as in sync seconds before they have created its logs. Tanist elects no
/// replica without a log, so the first request would cover too few partitions to be counted.
async fn await_all_logs(cluster: &Cluster) {
    for broker in cluster.brokers() {
        let node = cluster.folder().join(format!("node-{}", broker.0));
        let has_log = |index| node.join(format!("disk/data-1/{TOPIC}-{index}")).exists();
        until(&format!("{broker} to create its logs"), async || {
            (0..PARTITIONS).all(has_log).then_some(())
        })
        .await;
    }
}

/// Waits until the victim leads all partitions, and the trio knows enough for a fast failover.
async fn await_victim_leads(testbed: &AutoTestbed) {
    elect_preferred_leaders(&testbed.cluster).await;
    let all = u32::try_from(PARTITIONS).unwrap();
    testbed
        .await_status("the trio to know the victim's partitions", |status| {
            let leads = status
                .brokers
                .iter()
                .any(|broker| broker.id == VICTIM && broker.partitions_led == all);
            let lacks_data = status.missing.iter().any(|missing| {
                matches!(missing, MissingData::MinIsr | MissingData::LogEndOffsets(_))
            });
            leads && !lacks_data && status.incidents.is_empty()
        })
        .await;
}

/// Kills the victim, pauses the controller during the failover, and waits until all is as before.
async fn play_round(testbed: &AutoTestbed, moment: Moment, pause: Duration, before: &Replicas) {
    let cluster = &testbed.cluster;
    let controller = cluster.active_controller().await.unwrap();
    let mut log = NewLogLines::of(cluster, &[controller]);
    hold_requests(cluster, matches!(moment, Moment::BeforeRequest));

    let deadline = cluster.inject(&Fault::kill(VICTIM)).unwrap() + SENT_WITHIN;
    loop {
        let has_come = match moment {
            Moment::BeforeRequest => cluster.held_reassignment().is_some(),
            Moment::BeforeResponse => failover_runs(log.read()) > 0,
        };
        if has_come {
            break;
        }
        assert!(
            clock::now() < deadline,
            "no fast failover has reached the moment {moment:?}; the controller has logged {:#?}",
            Vec::from_iter(log.read().lines().filter(|line| line.contains(ALTERED)))
        );
        // Blocks, so that `collect_losses` cannot take this thread at the wrong moment.
        std::thread::sleep(TRIGGER_INTERVAL);
    }

    let hang = Fault::at(FaultKind::Hang, controller);
    cluster.inject(&hang).unwrap();
    hold_requests(cluster, false);
    tokio::time::sleep(pause).await;
    cluster.heal(&hang).unwrap();

    cluster.restart(VICTIM).await.unwrap();
    cluster.await_in_sync(TOPIC, PATIENCE).await.unwrap();
    await_no_open_request(testbed).await;
    await_replicas(testbed, before).await;
    testbed.await_calm().await;

    let active = cluster.active_controller().await.unwrap();
    println!("{TOPIC}: {controller} has paused, and {active} is active now");
}

fn hold_requests(cluster: &Cluster, holds: bool) {
    for node in TANIST_NODES {
        cluster.hold_reassignments(node, holds);
    }
}

/// Collects the partitions that lack a replica at any time, because Tanist adds it again.
async fn collect_losses(
    cluster: &Cluster,
    before: &Replicas,
    lost: &mut BTreeSet<(String, i32)>,
) -> Infallible {
    loop {
        let known = lost.len();
        for (id, list) in replicas(&cluster.topics().await.unwrap_or_default()) {
            if before
                .get(&id)
                .is_some_and(|before| list.len() < before.len())
            {
                lost.insert(id);
            }
        }

        if lost.len() > known {
            println!("{TOPIC}: {} partitions have lost a replica", lost.len());
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Counts lines like "Successfully altered 6000 out of 6000 partition reassignment(s)". Only a fast
/// failover has more entries than there are partitions.
fn failover_runs(log: &str) -> usize {
    log.split(ALTERED)
        .skip(1)
        .filter_map(|rest| rest.split(' ').nth(3)?.parse::<usize>().ok())
        .filter(|entries| *entries > PARTITIONS)
        .count()
}

/// What controllers log from now on. Their whole logs are too long to read each millisecond.
struct NewLogLines {
    files: Vec<File>,
    text: String,
}

impl NewLogLines {
    fn of(cluster: &Cluster, controllers: &[ControllerId]) -> Self {
        let mut files = Vec::new();
        for controller in controllers {
            let path = format!("node-{}/server.log", controller.0);
            let mut file = File::open(cluster.folder().join(path)).unwrap();
            file.seek(SeekFrom::End(0)).unwrap();
            files.push(file);
        }

        Self {
            files,
            text: String::new(),
        }
    }

    fn read(&mut self) -> &str {
        for file in &mut self.files {
            file.read_to_string(&mut self.text).unwrap();
        }
        &self.text
    }
}
