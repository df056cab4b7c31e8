//! Whatever fails, every partition must keep its replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::sys::signal::Signal;
use tanist_kafka_client::wire::TopicView;
use tanist_lab::trio::NODE_IDS;
use tanist_lab::{BrokerId, Fault, TopicPlan};
use tanist_platform::clock;
use tanist_sim::sim_rng::SimRng;

use crate::drain::throttles;
use crate::soak_scale::rounds;
use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, until};

/// With 2,000 partitions, the brokers need seconds until they show a change of the metadata.
const MANY_PARTITIONS: usize = if cfg!(feature = "soak") { 2_000 } else { 300 };

const ROUNDS: u32 = 6;
/// How long the faults of a round last. Kafka fences a broker after 9 s.
const FAULT_TIME: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(25));
const FAULT_GAP: (Duration, Duration) = (Duration::ZERO, Duration::from_secs(4));

const STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps all cores busy until it is dropped.
struct BusyMachine {
    ends: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl BusyMachine {
    fn start() -> Self {
        let ends = Arc::new(AtomicBool::new(false));
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let work = |ends: Arc<AtomicBool>| move || while !ends.load(Ordering::Relaxed) {};
        let threads = (0..cores)
            .map(|_| thread::spawn(work(Arc::clone(&ends))))
            .collect();
        Self { ends, threads }
    }
}

impl Drop for BusyMachine {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
        self.threads
            .drain(..)
            .for_each(|thread| thread.join().unwrap());
    }
}

pub(crate) type Replicas = BTreeMap<(String, i32), Vec<i32>>;

/// Returns the replicas of every partition in the cluster, also those of internal topics.
pub(crate) fn replicas(topics: &[TopicView]) -> Replicas {
    let partitions = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(move |partition| (topic, partition))
    });
    partitions
        .map(|(topic, partition)| {
            (
                (topic.name.clone(), partition.index),
                partition.replicas.clone(),
            )
        })
        .collect()
}

/// Waits until all replicas are in their places and in sync, and no reassignment is left.
pub(crate) async fn await_replicas(testbed: &AutoTestbed, before: &Replicas) {
    let mut last_seen = String::new();
    until(
        "all replicas to be in their places and in sync",
        async || {
            let topics = testbed.cluster.topics().await.ok()?;
            let reassigning = testbed.cluster.reassignments().await.ok()?.len();
            let now = replicas(&topics);
            let moved: Vec<_> = before
                .iter()
                .filter(|(id, list)| now.get(*id) != Some(*list))
                .collect();
            let partitions = topics.iter().flat_map(|topic| &topic.partitions);
            let behind = partitions
                .filter(|partition| partition.isr.len() < partition.replicas.len())
                .count();
            let first = moved
                .first()
                .map(|(id, list)| format!("{id:?}: {list:?}, now {:?}", now.get(*id)));
            let seen = format!(
                "{} moved, {behind} not in sync, {reassigning} reassigning; {first:?}",
                moved.len()
            );

            if seen != last_seen {
                println!("{seen}");
                last_seen = seen;
            }

            (moved.is_empty() && behind == 0 && reassigning == 0).then_some(())
        },
    )
    .await;
}

/// After a request without a response, Tanist holds the failback back for two minutes.
pub(crate) async fn await_no_open_request(testbed: &AutoTestbed) {
    let deadline = clock::now() + Duration::from_mins(2) + PATIENCE;
    loop {
        let incidents = testbed.await_status("the status", |_| true).await.incidents;
        if incidents.iter().all(|open| open.open_requests.is_empty()) {
            return;
        }
        assert!(clock::now() < deadline, "a request stays open");
        tokio::time::sleep(STATUS_INTERVAL).await;
    }
}

/// Like [`await_replicas`], but waits longer if Tanist's status shows an open request.
async fn await_failback(testbed: &AutoTestbed, before: &Replicas) {
    let open_request = testbed.await_status("the failback or an open request", |status| {
        let incidents = &status.incidents;
        incidents.iter().any(|open| !open.open_requests.is_empty())
    });

    tokio::select! {
        () = await_replicas(testbed, before) => return,
        _ = open_request => println!("the failback waits for an open request"),
    }

    await_no_open_request(testbed).await;
    await_replicas(testbed, before).await;
}

/// Kills the leader of most partitions three times. Each time, the others must show thousands of
/// changes while they have little CPU time.
pub(crate) async fn three_crashes_in_a_row_keep_all_replicas(testbed: &AutoTestbed) {
    let plan = TopicPlan::led_by("many", VICTIM, MANY_PARTITIONS, &testbed.cluster.brokers());
    testbed.cluster.create_topic(&plan).await.unwrap();
    testbed.await_calm().await;
    let before = replicas(&testbed.cluster.topics().await.unwrap());
    for _ in 0..3 {
        let topic = testbed.cluster.topic(&plan.name).await.unwrap();
        let led = |broker: &BrokerId| {
            topic
                .partitions
                .iter()
                .filter(|partition| partition.leader == Some(broker.0))
                .count()
        };
        let victim = testbed
            .cluster
            .brokers()
            .into_iter()
            .max_by_key(led)
            .unwrap();

        let busy = BusyMachine::start();
        let fault = Fault::kill(victim);
        let at = testbed.cluster.inject(&fault).unwrap();
        until("other brokers to lead all partitions", async || {
            let topic = testbed.cluster.topic(&plan.name).await.ok()?;
            let leads = |leader: Option<i32>| leader.is_some_and(|leader| leader != victim.0);
            topic
                .partitions
                .iter()
                .all(|partition| leads(partition.leader))
                .then_some(())
        })
        .await;

        println!(
            "many: {victim} crashed with {} leaders, others took over after {:?}",
            led(&victim),
            at.elapsed()
        );
        drop(busy);
        testbed.cluster.heal(&fault).unwrap();
        testbed.cluster.await_ready(victim).await.unwrap();
        testbed
            .cluster
            .await_in_sync(&plan.name, PATIENCE)
            .await
            .unwrap();
    }

    await_failback(testbed, &before).await;
    testbed.await_calm().await;
    testbed.cluster.delete_topic(&plan.name).await.unwrap();
}

/// Two or three random faults at a time, of brokers, Kafka's controllers and Tanist's nodes, under
/// load.
pub(crate) async fn random_faults_leave_nothing_behind(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("random").await;
    let before = replicas(&testbed.cluster.topics().await.unwrap());
    for round in 1..=rounds(ROUNDS) {
        let mut rng = SimRng::new(round.into());
        let began = clock::now();
        let mut faults: Vec<Fault> = Vec::new();
        for _ in 0..=rng.below(2) {
            tokio::time::sleep(rng.duration_in(FAULT_GAP)).await;
            let fault = draw_fault(testbed, &mut rng);
            // One target must not have two faults at once.
            if faults
                .iter()
                .all(|other| other.targets.is_disjoint(&fault.targets))
            {
                println!("random: round {round}, {:?}: {fault}", began.elapsed());
                testbed.cluster.inject(&fault).unwrap();
                faults.push(fault);
            }
        }

        let node = NODE_IDS[usize::try_from(rng.below(3)).unwrap()];
        let frozen = rng.true_with_permille(500);
        println!(
            "random: round {round}, {:?}: {} n{node}",
            began.elapsed(),
            if frozen { "hang" } else { "kill" }
        );
        if frozen {
            testbed.trio.signal(node, Signal::SIGSTOP)
        } else {
            testbed.trio.kill_node(node)
        }
        .unwrap();

        tokio::time::sleep(rng.duration_in(FAULT_TIME)).await;
        if frozen {
            testbed.trio.signal(node, Signal::SIGCONT)
        } else {
            testbed.trio.start_node(node)
        }
        .unwrap();
        for fault in &faults {
            testbed.cluster.heal(fault).unwrap();
        }

        await_failback(testbed, &before).await;
        testbed.await_calm().await;
        let limits = throttles(testbed, &loaded.topic.name).await;
        assert!(
            limits.is_empty(),
            "reassignment throttles are left: {limits:?}"
        );
        println!(
            "random: round {round}, {:?}: everything is as before",
            began.elapsed()
        );
    }

    testbed.end(loaded).await;
}

fn draw_fault(testbed: &AutoTestbed, rng: &mut SimRng) -> Fault {
    let BrokerId(broker) = *rng.choose(&testbed.cluster.brokers()).unwrap();
    let controller = rng
        .choose(&testbed.cluster.controller_ids())
        .unwrap()
        .to_string();
    let faults = [
        format!("kill b{broker}"),
        format!("kill b{broker}"),
        format!("stop b{broker}"),
        format!("terminate b{broker}"),
        format!("client-cut b{broker}"),
        format!("controller-cut b{broker}"),
        format!("replication-freeze b{broker}"),
        format!("kill {controller}"),
        format!("stop {controller}"),
    ];

    rng.choose(&faults).unwrap().parse().unwrap()
}
