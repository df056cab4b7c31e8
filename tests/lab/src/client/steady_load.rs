//! A steady load of real clients (librdkafka) that produce and consume during a fault.
//!
//! Each client has its own thread, because librdkafka's calls block and dropping a client can hang
//! while a leader is unreachable. The thread sends its results before it drops the client.
//!
//! The producer is that of `tanist-measure`. Unlike a whole measurement, this load needs no
//! coordinator, starts at once, and shares its topic with probes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::BaseProducer;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::util::Timeout;

use crate::LabError;
use tanist_measure::writer::{
    Deliveries, DeliveryRecorder, POLL_TIMEOUT, RecordLocation, WritePlan, produce,
};
use tanist_measure::{AckGaps, ClientStats};
use tanist_platform::clock;

/// Where and how fast a [`SteadyLoad`] writes and reads.
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// All brokers, on the listener of ordinary clients.
    pub brokers: Vec<SocketAddr>,
    pub topic: String,
    pub partitions: i32,
    /// Records per second for all partitions together.
    pub records_per_s: u32,
}

impl LoadOptions {
    pub(super) fn write_plan(&self) -> WritePlan {
        WritePlan {
            topic: self.topic.clone(),
            partitions: self.partitions,
            records_per_s: self.records_per_s,
            key_prefix: None,
        }
    }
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
    deliveries: DeliveryRecorder,
}

impl SteadyLoad {
    /// Starts a producer and a consumer, each on its own thread.
    pub fn start(options: &LoadOptions) -> Result<Self, LabError> {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = DeliveryRecorder::default();
        let failed =
            |error: rdkafka::error::KafkaError| LabError::Usage(format!("librdkafka: {error}"));
        let producer: BaseProducer<DeliveryRecorder> = settings(options, &PRODUCER_SETTINGS)
            .create_with_context(acknowledged.clone())
            .map_err(failed)?;
        let consumer: BaseConsumer = settings(options, &CONSUMER_SETTINGS)
            .create()
            .map_err(failed)?;
        let mut assignment = TopicPartitionList::new();
        for partition in 0..options.partitions {
            assignment
                .add_partition_offset(&options.topic, partition, Offset::Beginning)
                .map_err(failed)?;
        }

        consumer.assign(&assignment).map_err(failed)?;
        let (produced_out, produced) = mpsc::channel();
        let (consumed_out, consumed) = mpsc::channel();
        let stop_producer = Arc::clone(&stop);
        let stop_consumer = Arc::clone(&stop);
        let plan = options.write_plan();
        let recorder = acknowledged.clone();
        spawn_thread("lab-producer", move || {
            produce(&producer, &plan, &stop_producer);
            let deliveries = recorder.lock().clone();
            // The receiver may be gone.
            let _result = produced_out.send(deliveries);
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
        self.deliveries.lock().acknowledged.len()
    }

    /// Forgets the producer's latencies and gaps, but keeps the list of acknowledged records.
    pub fn reset_stats(&self) {
        let mut deliveries = self.deliveries.lock();
        deliveries.latencies.clear();
        deliveries.progress.gaps.reset();
    }

    /// Returns latencies and gaps since the last reset.
    pub fn stats(&self) -> ClientStats {
        let deliveries = self.deliveries.lock().clone();
        ClientStats::new(deliveries.latencies, deliveries.progress.gaps, clock::now())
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
            produce_gap: deliveries.progress.gaps.finish(clock::now()),
            consume_gap,
        })
    }
}

/// A test that fails does not call [`SteadyLoad::stop`]. Its clients must end anyway, because the
/// cluster of a later test can get the same ports.
impl Drop for SteadyLoad {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(30);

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

pub(super) fn spawn_thread(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> Result<(), LabError> {
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .map(drop)
        .map_err(LabError::socket("start a client's thread"))
}

pub(super) fn settings(options: &LoadOptions, own: &[(&str, &str)]) -> ClientConfig {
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
    use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer};
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
    use tanist_measure::writer::FLUSH_TIMEOUT;

    use super::*;

    const TOPIC: &str = "first";
    type Mock = MockCluster<'static, DefaultProducerContext>;

    /// Returns a mock broker that refuses the next batch and, like Kafka, accepts any first
    /// sequence number. The producer already has its producer ID.
    fn broker_that_refuses_next_batch() -> (
        Mock,
        LoadOptions,
        BaseProducer<DeliveryRecorder>,
        DeliveryRecorder,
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
            records_per_s: 20,
        };

        let deliveries = DeliveryRecorder::default();
        let producer: BaseProducer<DeliveryRecorder> = settings(&options, &PRODUCER_SETTINGS)
            .create_with_context(deliveries.clone())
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
        *deliveries.lock() = Deliveries::default();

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

    fn acknowledged(deliveries: &DeliveryRecorder) -> BTreeSet<u64> {
        deliveries.lock().acknowledged.keys().copied().collect()
    }

    #[test]
    #[cfg_attr(not(feature = "soak"), ignore = "is slow")]
    fn refused_first_batch_does_not_count_as_delivered() {
        let (_mock, options, producer, deliveries) = broker_that_refuses_next_batch();
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let load = scope.spawn(|| produce(&producer, &options.write_plan(), &stop));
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
    #[cfg_attr(not(feature = "soak"), ignore = "is slow")]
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
