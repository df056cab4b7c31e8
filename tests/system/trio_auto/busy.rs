//! Leaders move under much traffic: 30,000 records a second with acks=1, and as many with acks=all.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_kafka_client::wire::TopicView;
use tanist_lab::client::{Producers, final_read};
use tanist_lab::{Acks, TopicPlan};
use tanist_measure::writer::RecordLocation;
use tanist_model::failover::missing_records::EXCESS_RECORDS_MAX;

use crate::gray::{SEEN_TO_GROW, inject};
use crate::shapes::start_producers;
use crate::testbed::{AutoTestbed, PARTITIONS, VICTIM, until};

/// The traffic of each of the two topics.
const RECORDS_PER_S: u32 = 30_000;

/// The guard's limit for one planned move of all partitions: a second of each partition's traffic,
/// and the excess that they share.
const LOST_RECORDS_MAX: u64 = RECORDS_PER_S as u64 + EXCESS_RECORDS_MAX;

/// The producers write for this long between two moves, so that each lost record belongs to one
/// move.
const BETWEEN_MOVES: Duration = Duration::from_secs(2);

const CRASH: &str = "crash";

/// A topic that the victim leads, with its producer.
struct BusyTopic {
    topic: TopicView,
    producer: Producers,
}

pub(crate) async fn moves_and_a_crash_keep_the_limit_for_lost_records(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("beside-busy").await;
    let durable = BusyTopic::start(testbed, "busy-all", ("enable.idempotence", "true")).await;
    let fast = BusyTopic::start(testbed, "busy-one", ("acks", "1")).await;
    tokio::join!(durable.await_full_traffic(), fast.await_full_traffic());

    // Each move, with the number of acks=1 records that were acknowledged until after its end.
    let mut moves = Vec::new();
    let mut await_move = async |name, victim_leads| {
        durable.await_leaders(testbed, victim_leads).await;
        fast.await_leaders(testbed, victim_leads).await;
        tokio::time::sleep(BETWEEN_MOVES).await;
        moves.push((name, fast.producer.acknowledged_min()));
        tokio::time::sleep(BETWEEN_MOVES).await;
    };

    request(testbed, "failover").await;
    await_move("manual failover", false).await;
    request(testbed, "failback").await;
    await_move("manual failback", true).await;
    testbed.failed_back(&loaded).await;

    let (kill, killed_at) = inject(testbed, "kill b1");
    testbed.serves(&loaded, Acks::All, killed_at).await;
    await_move(CRASH, false).await;
    testbed.cluster.heal(&kill).unwrap();
    await_move("failback after the crash", true).await;
    testbed.failed_back(&loaded).await;

    let written_durably = durable.stop();
    let written_fast = fast.stop();

    let lost = lost_records(testbed, "busy-all", &written_durably).await;
    assert!(lost.is_empty(), "{} acks=all records are lost", lost.len());

    let mut lost = lost_records(testbed, "busy-one", &written_fast).await;
    for (name, acknowledged) in moves {
        let next_id = *written_fast.keys().nth(acknowledged).unwrap();
        let count = lost.extract_if(.., |id| *id < next_id).count() as u64;
        println!("busy: the {name} lost {count} acks=1 records");

        // No limit applies to a crash, because Kafka alone would lose the same records.
        assert!(name == CRASH || count <= LOST_RECORDS_MAX, "{name}");
    }
    assert_eq!(lost.len(), 0, "records are lost although no leader moved");

    testbed.end(loaded).await;
}

/// Asks for a manual move of the victim's leadership.
///
/// Under this traffic, a follower can be more than a second behind, above all just after an
/// election. The command then says that the move waits, and the move goes on by itself.
async fn request(testbed: &AutoTestbed, command: &str) {
    const WAITS: i32 = 4;

    let output = testbed.trio.run_command(1, &[command, "b1"]).await.unwrap();
    println!("{}", output.stdout);
    assert!(matches!(output.exit_code, 0 | WAITS), "{output:?}");
}

impl BusyTopic {
    async fn start(testbed: &AutoTestbed, name: &str, setting: (&str, &str)) -> Self {
        let partitions = usize::try_from(PARTITIONS).unwrap();
        let plan = TopicPlan::led_by(name, VICTIM, partitions, &testbed.cluster.brokers());

        // Fewer and larger requests leave a small machine enough time for the full traffic.
        let settings = [setting, ("linger.ms", "20")];
        let (topic, producer) = start_producers(testbed, &plan, 1, RECORDS_PER_S, &settings).await;
        Self { topic, producer }
    }

    /// Waits until Tanist has seen the full traffic. On a machine that never carries that much, the
    /// case would prove nothing, so it fails.
    async fn await_full_traffic(&self) {
        until("the full traffic", async || {
            let before = self.producer.acknowledged_min();
            tokio::time::sleep(SEEN_TO_GROW).await;

            let acknowledged = (self.producer.acknowledged_min() - before) as u64;
            let records_per_s = acknowledged / SEEN_TO_GROW.as_secs();
            println!("{}: {records_per_s} records a second", self.topic.name);
            (records_per_s >= u64::from(RECORDS_PER_S) * 9 / 10).then_some(())
        })
        .await;
    }

    /// Waits until the victim leads all partitions, or until other brokers lead all of them.
    async fn await_leaders(&self, testbed: &AutoTestbed, victim_leads: bool) {
        until("the leaders to move", async || {
            let view = testbed.cluster.topic(&self.topic.name).await.ok()?;
            let has_moved = |leader| (leader == VICTIM.0) == victim_leads;
            view.partitions
                .iter()
                .all(|partition| partition.leader.is_some_and(has_moved))
                .then_some(())
        })
        .await;
    }

    /// Stops the producer, and returns the acknowledged records.
    fn stop(self) -> BTreeMap<u64, RecordLocation> {
        let deliveries = self.producer.stop().unwrap().remove(0);
        println!(
            "{}: {} records written, {} acknowledged, the slowest after {:?}",
            self.topic.name,
            deliveries.sent,
            deliveries.acknowledged.len(),
            deliveries.latencies.iter().max().unwrap()
        );
        deliveries.acknowledged
    }
}

/// Returns the IDs of the acknowledged records that a consumer does not find, and deletes the
/// topic.
async fn lost_records(
    testbed: &AutoTestbed,
    topic: &str,
    acknowledged: &BTreeMap<u64, RecordLocation>,
) -> Vec<u64> {
    let read = final_read(&testbed.cluster, topic, acknowledged).await;
    testbed.cluster.delete_topic(topic).await.unwrap();
    read.unwrap().lost
}
