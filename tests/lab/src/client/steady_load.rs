//! A steady load of real clients (librdkafka) that produce and consume during a fault.
//!
//! Each client has its own thread, because librdkafka's calls block and dropping a client can hang
//! while a leader is unreachable. The thread sends its results before it drops the client.
//!
//! The producer first sends one record to each partition and waits for the results. Otherwise
//! librdkafka can report records as delivered that Kafka has never accepted
//! (confluent-kafka-go#921). This happens if a new leader refuses the first batch of a producer and
//! accepts the second, because brokers accept any first sequence number from an unknown producer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::util::Timeout;

use super::client_stats::{AckGaps, ClientStats};
use super::lost_records::RecordLocation;
use crate::LabError;
use tanist::adapters::clock;

/// Where and how fast a [`SteadyLoad`] writes and reads.
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// All brokers, on the listener of ordinary clients.
    pub brokers: Vec<SocketAddr>,
    pub topic: String,
    pub partitions: i32,
    /// How many partitions are also consumed. With 500, the leader needs a whole core on a small
    /// machine, because each new record makes it check every partition that the consumer waits for.
    pub consumed_partitions: i32,
    /// Records per second for all partitions together.
    pub records_per_s: u32,
}

/// What the clients of a [`SteadyLoad`] have experienced until it was stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadReport {
    /// Records that were passed to librdkafka.
    pub sent: u64,
    /// Records that all in-sync replicas have acknowledged, by ID.
    pub acknowledged: BTreeMap<u64, RecordLocation>,
    /// Records that librdkafka could not deliver.
    pub failed: u64,
    /// The longest time without an acknowledgement, by partition.
    pub produce_gap: BTreeMap<i32, Duration>,
    /// The longest time without a record for the consumer, by partition.
    pub consume_gap: BTreeMap<i32, Duration>,
}

impl LoadReport {
    /// Returns the longest time without an acknowledgement in any partition, or zero without data.
    pub fn worst_produce_gap(&self) -> Duration {
        self.produce_gap.values().copied().max().unwrap_or_default()
    }

    /// Returns the longest time without a consumed record in any partition, or zero without data.
    pub fn worst_consume_gap(&self) -> Duration {
        self.consume_gap.values().copied().max().unwrap_or_default()
    }
}

/// A running producer (acks=all, idempotent) and a consumer.
#[derive(Debug)]
pub struct SteadyLoad {
    stop: Arc<AtomicBool>,
    produced: mpsc::Receiver<Deliveries>,
    consumed: mpsc::Receiver<BTreeMap<i32, Duration>>,
    deliveries: Arc<Mutex<Deliveries>>,
}

#[derive(Debug, Clone, Default)]
struct Deliveries {
    sent: u64,
    failed: u64,
    acknowledged: BTreeMap<u64, RecordLocation>,
    latencies: Vec<Duration>,
    gaps: AckGaps,
}

#[derive(Debug, Clone)]
struct DeliveryRecorder(Arc<Mutex<Deliveries>>);

impl ClientContext for DeliveryRecorder {}

impl ProducerContext for DeliveryRecorder {
    /// The record's ID and the time at which it was sent.
    type DeliveryOpaque = Box<(u64, Instant)>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        let now = clock::now();
        let mut deliveries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match result {
            Ok(message) => {
                let offset = Some(message.offset()).filter(|offset| *offset >= 0);
                deliveries.acknowledged.insert(
                    sent.0,
                    RecordLocation {
                        partition: message.partition(),
                        offset,
                    },
                );
                deliveries
                    .latencies
                    .push(now.saturating_duration_since(sent.1));
                deliveries.gaps.record(message.partition(), now);
            }
            Err(_) => deliveries.failed += 1,
        }
    }
}

impl SteadyLoad {
    /// Starts a producer and a consumer, each on its own thread.
    pub fn start(options: &LoadOptions) -> Result<Self, LabError> {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(Mutex::new(Deliveries::default()));
        let failed =
            |error: rdkafka::error::KafkaError| LabError::Usage(format!("librdkafka: {error}"));
        let producer: BaseProducer<DeliveryRecorder> = settings(options, &PRODUCER_SETTINGS)
            .create_with_context(DeliveryRecorder(Arc::clone(&acknowledged)))
            .map_err(failed)?;
        let consumer: BaseConsumer = settings(options, &CONSUMER_SETTINGS)
            .create()
            .map_err(failed)?;
        let mut assignment = TopicPartitionList::new();
        for partition in 0..options.consumed_partitions {
            assignment
                .add_partition_offset(&options.topic, partition, Offset::Beginning)
                .map_err(failed)?;
        }

        consumer.assign(&assignment).map_err(failed)?;
        let (produced_out, produced) = mpsc::channel();
        let (consumed_out, consumed) = mpsc::channel();
        let stop_producer = Arc::clone(&stop);
        let stop_consumer = Arc::clone(&stop);
        let load = options.clone();
        let deliveries = Arc::clone(&acknowledged);
        spawn_thread("lab-producer", move || {
            let sent = produce(&producer, &load, &stop_producer, &deliveries);
            let deliveries = deliveries
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone();
            // The receiver may be gone.
            let _result = produced_out.send(Deliveries { sent, ..deliveries });
        })?;

        spawn_thread("lab-consumer", move || {
            let _result = consumed_out.send(consume(&consumer, &stop_consumer));
        })?;
        Ok(Self {
            stop,
            produced,
            consumed,
            deliveries: acknowledged,
        })
    }

    /// Returns how many records Kafka has acknowledged since the start.
    pub fn acknowledged_count(&self) -> usize {
        self.deliveries
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .acknowledged
            .len()
    }

    /// Forgets the producer's latencies and gaps, but keeps the list of acknowledged records.
    pub fn reset_stats(&self) {
        let mut deliveries = self
            .deliveries
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        deliveries.latencies.clear();
        deliveries.gaps.reset();
    }

    /// Returns latencies and gaps since the last reset.
    pub fn stats(&self) -> ClientStats {
        let deliveries = self
            .deliveries
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        ClientStats::new(deliveries.latencies, deliveries.gaps, clock::now())
    }

    /// Stops both clients and returns what they experienced. Waits for records in flight and blocks
    /// the thread.
    pub fn stop(self) -> Result<LoadReport, LabError> {
        self.stop.store(true, Ordering::Relaxed);
        let late = |_| LabError::TimedOut {
            awaited: "the steady clients to stop".to_owned(),
            within: STOP_TIMEOUT,
            last_seen: "librdkafka hangs".to_owned(),
        };
        let deliveries = self.produced.recv_timeout(STOP_TIMEOUT).map_err(late)?;
        let consume_gap = self.consumed.recv_timeout(STOP_TIMEOUT).map_err(late)?;
        Ok(LoadReport {
            sent: deliveries.sent,
            acknowledged: deliveries.acknowledged,
            failed: deliveries.failed,
            produce_gap: deliveries.gaps.finish(clock::now()),
            consume_gap,
        })
    }
}

const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_TIMEOUT: Duration = Duration::from_millis(50);

/// Settings of a producer that must not lose records.
const PRODUCER_SETTINGS: [(&str, &str); 4] = [
    ("acks", "all"),
    ("enable.idempotence", "true"),
    ("linger.ms", "0"),
    ("compression.type", "none"),
];
const CONSUMER_SETTINGS: [(&str, &str); 3] = [
    ("group.id", "tanist-lab"),
    ("enable.auto.commit", "false"),
    ("fetch.wait.max.ms", "100"),
];

fn spawn_thread(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), LabError> {
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .map(drop)
        .map_err(LabError::socket("start a client's thread"))
}

fn settings(options: &LoadOptions, own: &[(&str, &str)]) -> ClientConfig {
    let brokers: Vec<String> = options.brokers.iter().map(ToString::to_string).collect();
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", brokers.join(","))
        .set("client.id", "tanist-lab-steady");

    // The lab breaks connections all the time. Messages about them would hide the output of a test.
    config
        .set("log_level", "3")
        .set_log_level(rdkafka::config::RDKafkaLogLevel::Emerg);
    for (key, value) in own {
        config.set(*key, *value);
    }

    config
}

fn produce(
    producer: &BaseProducer<DeliveryRecorder>,
    load: &LoadOptions,
    stop: &AtomicBool,
    deliveries: &Mutex<Deliveries>,
) -> u64 {
    let interval = Duration::from_secs(1) / load.records_per_s.max(1);
    let partitions = u64::try_from(load.partitions.max(1)).unwrap_or(1);
    let mut start = clock::now();
    let mut id = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        if id == partitions {
            await_first_records(producer, partitions, stop, deliveries);
            // Do not send a burst of records to make up for the time spent waiting.
            start = clock::now() - interval * u32::try_from(id).unwrap_or(u32::MAX);
        }

        let payload = id.to_string();
        let partition = i32::try_from(id % partitions).unwrap_or(0);
        let opaque = Box::new((id, clock::now()));
        let record = BaseRecord::<(), str, _>::with_opaque_to(&load.topic, opaque)
            .partition(partition)
            .payload(&payload);

        // If the queue is full, this record is never sent. The next one has a new ID.
        let _result = producer.send(record);
        id += 1;
        let due = start + interval * u32::try_from(id).unwrap_or(u32::MAX);
        producer.poll(Timeout::After(due.saturating_duration_since(clock::now())));
    }

    // Records that cannot be delivered in this time count as not acknowledged.
    let _result = producer.flush(Timeout::After(FLUSH_TIMEOUT));
    id
}

/// Waits until the first record of each partition was accepted or has failed. After that, Kafka
/// refuses gaps in the sequence numbers.
fn await_first_records(
    producer: &BaseProducer<DeliveryRecorder>,
    partitions: u64,
    stop: &AtomicBool,
    deliveries: &Mutex<Deliveries>,
) {
    let finished = || {
        let deliveries = deliveries.lock().unwrap_or_else(PoisonError::into_inner);
        u64::try_from(deliveries.acknowledged.len())
            .unwrap_or(u64::MAX)
            .saturating_add(deliveries.failed)
    };
    while finished() < partitions && !stop.load(Ordering::Relaxed) {
        producer.poll(Timeout::After(POLL_TIMEOUT));
    }
}

fn consume(consumer: &BaseConsumer, stop: &AtomicBool) -> BTreeMap<i32, Duration> {
    let mut gaps = AckGaps::default();
    while !stop.load(Ordering::Relaxed) {
        if let Some(Ok(message)) = consumer.poll(Timeout::After(POLL_TIMEOUT)) {
            gaps.record(message.partition(), clock::now());
        }
    }
    gaps.finish(clock::now())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rdkafka::mocking::MockCluster;
    use rdkafka::producer::DefaultProducerContext;
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

    use super::*;

    const TOPIC: &str = "first";
    type Mock = MockCluster<'static, DefaultProducerContext>;

    /// Returns a mock broker that refuses the next batch and, like Kafka, accepts any first
    /// sequence number. The producer already has its producer ID.
    fn broker_that_refuses_next_batch() -> (
        Mock,
        LoadOptions,
        BaseProducer<DeliveryRecorder>,
        Arc<Mutex<Deliveries>>,
    ) {
        let mock = MockCluster::new(1).unwrap();
        mock.create_topic(TOPIC, 1, 1).unwrap();
        mock.create_topic("other", 1, 1).unwrap();
        let brokers = mock
            .bootstrap_servers()
            .split(',')
            .map(|address| address.parse().unwrap())
            .collect();
        let options = LoadOptions {
            brokers,
            topic: TOPIC.to_owned(),
            partitions: 1,
            consumed_partitions: 1,
            records_per_s: 20,
        };

        let deliveries = Arc::new(Mutex::new(Deliveries::default()));
        let producer: BaseProducer<DeliveryRecorder> = settings(&options, &PRODUCER_SETTINGS)
            .create_with_context(DeliveryRecorder(Arc::clone(&deliveries)))
            .unwrap();
        let opaque = Box::new((0, clock::now()));
        let record = BaseRecord::<(), str, _>::with_opaque_to("other", opaque)
            .partition(0)
            .payload("warm");
        producer.send(record).map_err(|(error, _)| error).unwrap();
        producer.flush(Timeout::After(FLUSH_TIMEOUT)).unwrap();

        // Fetch the metadata now, so that only batches are affected by the slow round trips.
        producer
            .client()
            .fetch_metadata(Some(TOPIC), FLUSH_TIMEOUT)
            .unwrap();
        *deliveries.lock().unwrap() = Deliveries::default();

        // Slow enough that the second batch is sent before the producer knows that the first one
        // was refused.
        mock.broker_round_trip_time(1, Duration::from_millis(300))
            .unwrap();
        mock.request_errors(
            RDKafkaApiKey::Produce,
            &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION],
        );
        (mock, options, producer, deliveries)
    }

    /// Returns the IDs of the stored records. Stops when all `wanted` ones were read or no record
    /// has arrived for 5 s.
    fn read_ids(options: &LoadOptions, wanted: &BTreeSet<u64>) -> BTreeSet<u64> {
        let consumer: BaseConsumer = settings(options, &CONSUMER_SETTINGS).create().unwrap();
        let mut assignment = TopicPartitionList::new();
        assignment
            .add_partition_offset(TOPIC, 0, Offset::Beginning)
            .unwrap();
        consumer.assign(&assignment).unwrap();
        let mut ids = BTreeSet::new();
        let mut last_record_at = clock::now();
        while !wanted.is_subset(&ids) && last_record_at.elapsed() < Duration::from_secs(5) {
            if let Some(Ok(message)) = consumer.poll(Timeout::After(POLL_TIMEOUT)) {
                ids.insert(
                    std::str::from_utf8(message.payload().unwrap())
                        .unwrap()
                        .parse()
                        .unwrap(),
                );
                last_record_at = clock::now();
            }
        }

        ids
    }

    fn acknowledged(deliveries: &Mutex<Deliveries>) -> BTreeSet<u64> {
        deliveries
            .lock()
            .unwrap()
            .acknowledged
            .keys()
            .copied()
            .collect()
    }

    #[test]
    fn refused_first_batch_does_not_count_as_delivered() {
        let (_mock, options, producer, deliveries) = broker_that_refuses_next_batch();
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let load = scope.spawn(|| produce(&producer, &options, &stop, &deliveries));
            let deadline = clock::now() + Duration::from_secs(20);
            while acknowledged(&deliveries).len() < 20 && clock::now() < deadline {
                thread::sleep(POLL_TIMEOUT);
            }
            stop.store(true, Ordering::Relaxed);
            load.join().unwrap();
        });

        let acknowledged = acknowledged(&deliveries);
        assert!(acknowledged.len() >= 20, "{acknowledged:?}");
        let stored = read_ids(&options, &acknowledged);
        assert_eq!(
            acknowledged.difference(&stored).collect::<Vec<_>>(),
            Vec::<&u64>::new()
        );
    }

    /// Shows the bug in librdkafka. If this test fails, the bug is fixed, and `await_first_records`
    /// can be removed.
    #[test]
    fn librdkafka_reports_refused_first_batch_as_delivered() {
        let (_mock, options, producer, deliveries) = broker_that_refuses_next_batch();
        for id in 0..10_u64 {
            let payload = id.to_string();
            let opaque = Box::new((id, clock::now()));
            let record = BaseRecord::<(), str, _>::with_opaque_to(TOPIC, opaque)
                .partition(0)
                .payload(&payload);
            producer.send(record).map_err(|(error, _)| error).unwrap();
            producer.poll(Timeout::After(POLL_TIMEOUT));
        }

        producer.flush(Timeout::After(FLUSH_TIMEOUT)).unwrap();
        let acknowledged = acknowledged(&deliveries);
        assert_eq!(
            acknowledged.len(),
            10,
            "librdkafka has not reported all records as delivered"
        );
        assert!(
            !acknowledged.is_subset(&read_ids(&options, &acknowledged)),
            "all records are stored, so the bug seems to be fixed"
        );
    }
}
