//! A producer that writes numbered records to all partitions in turn, and notes their results.
//!
//! The producer first sends one record to each partition and waits for the results. Otherwise
//! librdkafka can report records as delivered that Kafka has never accepted
//! (confluent-kafka-go#921). This happens if a new leader refuses the first batch of a producer and
//! accepts the second, because brokers accept any first sequence number from an unknown producer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::error::KafkaError;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use tanist_platform::clock;

use crate::Progress;

/// How long the producer waits for its records in flight at the end. This is longer than Kafka
/// alone needs to replace a dead broker.
pub const FLUSH_TIMEOUT: Duration = Duration::from_secs(20);
/// How long one poll of a client blocks. It is short, so that clients notice at once when they
/// should stop.
pub const POLL_TIMEOUT: Duration = Duration::from_millis(50);

/// Where and how fast [`produce`] writes.
#[derive(Debug, Clone)]
pub struct WritePlan {
    pub topic: String,
    pub partitions: i32,
    /// The total rate over all partitions.
    pub records_per_s: u32,
    /// Gives each record the key `PREFIX/ID`. Keys differ, so compaction removes no record.
    pub key_prefix: Option<String>,
}

/// Where a record is stored, according to the broker's acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordLocation {
    pub partition: i32,
    /// `None` if the broker only replied that it already has the record.
    pub offset: Option<i64>,
}

/// What has become of a producer's records.
#[derive(Debug, Clone, Default)]
pub struct Deliveries {
    pub sent: u64,
    pub failed: u64,
    /// Where each acknowledged record is stored, by the record's ID. The ID is also the record's
    /// payload.
    pub acknowledged: BTreeMap<u64, RecordLocation>,
    pub latencies: Vec<Duration>,
    pub progress: Progress,
}

/// The context of a producer. All clones share the deliveries.
#[derive(Debug, Clone, Default)]
pub struct DeliveryRecorder(Arc<Mutex<Deliveries>>);

impl DeliveryRecorder {
    /// Locks the deliveries. The producer's callbacks block until the guard is dropped.
    pub fn lock(&self) -> MutexGuard<'_, Deliveries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientContext for DeliveryRecorder {
    fn error(&self, error: KafkaError, reason: &str) {
        self.lock().progress.note_error(&error, reason);
    }
}

impl ProducerContext for DeliveryRecorder {
    /// The record's ID and the time at which it was sent.
    type DeliveryOpaque = Box<(u64, Instant)>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        let now = clock::now();
        let (id, sent_at) = *sent;
        let mut deliveries = self.lock();
        match result {
            Ok(message) => {
                let partition = message.partition();
                let offset = Some(message.offset()).filter(|offset| *offset >= 0);
                deliveries
                    .acknowledged
                    .insert(id, RecordLocation { partition, offset });
                deliveries
                    .latencies
                    .push(now.saturating_duration_since(sent_at));
                deliveries.progress.gaps.record(partition, now);
            }
            Err((error, _)) => {
                deliveries.failed += 1;
                deliveries.progress.last_error = Some(error.to_string());
            }
        }
    }
}

/// Writes until `stop` is set or the producer has a fatal error. Then waits for records in flight.
pub fn produce(producer: &BaseProducer<DeliveryRecorder>, plan: &WritePlan, stop: &AtomicBool) {
    let recorder = producer.client().context();
    let interval = Duration::from_secs(1) / plan.records_per_s.max(1);
    let partitions = u64::try_from(plan.partitions.max(1)).unwrap_or(1);
    let mut due = clock::now();
    let mut id = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        if id == partitions {
            await_first_records(producer, partitions, stop);
            // Do not send a burst of records to make up for the time spent waiting.
            due = clock::now();
        }

        if let Some((_, reason)) = producer.client().fatal_error() {
            recorder.lock().progress.fatal = Some(reason);
            break;
        }

        let payload = id.to_string();
        let key = plan
            .key_prefix
            .as_ref()
            .map(|prefix| format!("{prefix}/{id}"));
        let partition = i32::try_from(id % partitions).unwrap_or(0);
        let opaque = Box::new((id, clock::now()));
        let mut record = BaseRecord::<str, str, _>::with_opaque_to(&plan.topic, opaque)
            .partition(partition)
            .payload(&payload);
        record.key = key.as_deref();

        // If the queue is full, this record is never sent. The next one has a new ID.
        let _result = producer.send(record);
        id += 1;
        recorder.lock().sent = id;
        due += interval;
        producer.poll(due.saturating_duration_since(clock::now()));
    }

    // Records that cannot be delivered in this time count as not acknowledged.
    let _result = producer.flush(FLUSH_TIMEOUT);
}

/// Returns the ID of a record, if [`produce`] has written it with this prefix.
pub(crate) fn record_id(message: &impl Message, key_prefix: &str) -> Option<u64> {
    let key = std::str::from_utf8(message.key()?).ok()?;
    key.strip_prefix(key_prefix)?
        .strip_prefix('/')?
        .parse()
        .ok()
}

/// Waits until the first record of each partition was accepted or has failed. Once a broker knows
/// the producer, it refuses a batch whose sequence number leaves a gap.
fn await_first_records(
    producer: &BaseProducer<DeliveryRecorder>,
    partitions: u64,
    stop: &AtomicBool,
) {
    let finished = || {
        let deliveries = producer.client().context().lock();
        u64::try_from(deliveries.acknowledged.len())
            .unwrap_or(u64::MAX)
            .saturating_add(deliveries.failed)
    };
    while finished() < partitions && !stop.load(Ordering::Relaxed) {
        producer.poll(POLL_TIMEOUT);
    }
}
