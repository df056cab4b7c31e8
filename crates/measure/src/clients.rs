//! The members of consumer groups and the transactional producers of a measurement.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rdkafka::client::{Client, ClientContext};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::util::Timeout;
use tanist_platform::clock;

use crate::writer::{POLL_TIMEOUT, record_id};
use crate::{AckGaps, Activity, MeasureError, Options};

/// How long a client sleeps between two commits or two transactions. Each measured pause of these
/// clients includes this time.
const REST: Duration = Duration::from_millis(100);

/// The progress of one client: the times between its successes, and its errors.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The times between successes, by partition. Commits and transactions concern all partitions,
    /// and are recorded under partition 0.
    pub gaps: AckGaps,
    pub(crate) last_error: Option<String>,
    pub(crate) fatal: Option<String>,
}

impl Progress {
    pub(crate) fn reason(&self) -> String {
        let error = self.fatal.as_deref().or(self.last_error.as_deref());
        error.unwrap_or("no response").to_owned()
    }

    pub(crate) fn note_error(&mut self, error: &KafkaError, reason: &str) {
        // Ignore these two errors. They do not name a cause, and would overwrite an earlier error
        // that does.
        let says_nothing = matches!(
            error.rdkafka_error_code(),
            Some(RDKafkaErrorCode::AllBrokersDown | RDKafkaErrorCode::PartitionEOF)
        );
        if !says_nothing {
            self.last_error = Some(reason.to_owned());
        }
    }
}

/// The context of a client. All clones share its progress.
#[derive(Clone, Default)]
pub(crate) struct Meter(Arc<Mutex<Progress>>);

impl Meter {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, result: &KafkaResult<()>) {
        match result {
            Ok(()) => self.lock().gaps.record(0, clock::now()),
            Err(error) => self.lock().last_error = Some(error.to_string()),
        }
    }

    /// Notes a fatal error of the client, and returns whether there is one.
    fn check_fatal(&self, client: &Client<Self>) -> bool {
        let Some((_, reason)) = client.fatal_error() else {
            return false;
        };

        self.lock().fatal = Some(reason);
        true
    }
}

impl ClientContext for Meter {
    fn error(&self, error: KafkaError, reason: &str) {
        self.lock().note_error(&error, reason);
    }
}

impl ConsumerContext for Meter {}

impl ProducerContext for Meter {
    type DeliveryOpaque = ();

    /// Ignores the result of a single record. If a record fails, the commit of its transaction
    /// fails too, and that error is recorded.
    fn delivery(&self, _: &DeliveryResult<'_>, _: Self::DeliveryOpaque) {}
}

pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), MeasureError> {
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .map(drop)
        .map_err(MeasureError::Thread)
}

/// Starts the only member of a group. It commits on a second thread, so that a commit that waits
/// does not show as a pause of reads.
pub(crate) fn start_group(
    options: &Options,
    group: &str,
    run: &str,
    stop: &Arc<AtomicBool>,
) -> Result<[(Activity, Meter); 2], MeasureError> {
    let reads = Meter::default();
    let consumer: BaseConsumer<Meter> =
        options.consumer(group).create_with_context(reads.clone())?;
    consumer.subscribe(&[options.topic.as_str()])?;
    let consumer = Arc::new(consumer);

    let reader = Arc::clone(&consumer);
    let stop_reads = Arc::clone(stop);
    let run = run.to_owned();
    spawn("reads", move || read(&reader, &run, &stop_reads))?;

    let commits = Meter::default();
    let meter = commits.clone();
    let stop = Arc::clone(stop);
    spawn("commits", move || {
        while !stop.load(Ordering::Relaxed) && !meter.check_fatal(consumer.client()) {
            // Commit the consumer's positions instead of its stored offsets. librdkafka sends
            // positions to Kafka even if they have not changed.
            let positions = consumer.position();
            meter.record(&positions.and_then(|list| consumer.commit(&list, CommitMode::Sync)));
            thread::sleep(REST);
        }
    })?;

    Ok([(Activity::Reads, reads), (Activity::Commits, commits)])
}

fn read(consumer: &BaseConsumer<Meter>, run: &str, stop: &AtomicBool) {
    let meter = consumer.client().context();
    let mut newest_ids: BTreeMap<i32, u64> = BTreeMap::new();
    while !stop.load(Ordering::Relaxed) && !meter.check_fatal(consumer.client()) {
        // Errors need no handling here: librdkafka also passes them to the client's context
        // (`Meter`).
        let Some(Ok(message)) = consumer.poll(POLL_TIMEOUT) else {
            continue;
        };

        // A record that comes again after a rebalance does not end a pause.
        let partition = message.partition();
        if let Some(id) = record_id(&message, run)
            && newest_ids.get(&partition).is_none_or(|newest| id > *newest)
        {
            newest_ids.insert(partition, id);
            meter.lock().gaps.record(partition, clock::now());
        }
    }
}

/// Starts a producer whose transactions each write one record to every partition.
pub(crate) fn start_transactions(
    options: &Options,
    id: &str,
    partitions: i32,
    stop: &Arc<AtomicBool>,
) -> Result<Meter, MeasureError> {
    let meter = Meter::default();
    // Use a producer with its own polling thread. The abort of a transaction ends only if another
    // thread polls the producer.
    let producer: ThreadedProducer<Meter> = options
        .transactional_producer(id)
        .create_with_context(meter.clone())?;

    let topic = options.topic.clone();
    let key = id.to_owned();
    let stop = Arc::clone(stop);
    spawn("transactions", move || {
        if let Err(error) = transact(&producer, &topic, &key, partitions, &stop) {
            producer.client().context().lock().fatal = Some(error.to_string());
        }
    })?;

    Ok(meter)
}

/// Runs one transaction after the other until `stop` is set. Returns an error only if an
/// application would have to create a new producer.
fn transact(
    producer: &ThreadedProducer<Meter>,
    topic: &str,
    key: &str,
    partitions: i32,
    stop: &AtomicBool,
) -> KafkaResult<()> {
    retry(stop, || producer.init_transactions(Timeout::Never))?;
    while !stop.load(Ordering::Relaxed) {
        producer.begin_transaction()?;
        let sent = (0..partitions).try_for_each(|partition| {
            let record = BaseRecord::<str, str>::to(topic)
                .partition(partition)
                .key(key)
                .payload("transaction");
            producer.send(record).map_err(|(error, _)| error)
        });

        let result =
            sent.and_then(|()| retry(stop, || producer.commit_transaction(Timeout::Never)));
        producer.client().context().record(&result);
        if result.is_err() {
            retry(stop, || producer.abort_transaction(Timeout::Never))?;
        }

        thread::sleep(REST);
    }

    Ok(())
}

fn retry(stop: &AtomicBool, call: impl Fn() -> KafkaResult<()>) -> KafkaResult<()> {
    loop {
        let result = call();
        let is_retriable =
            matches!(&result, Err(KafkaError::Transaction(error)) if error.is_retriable());
        if !is_retriable || stop.load(Ordering::Relaxed) {
            return result;
        }

        thread::sleep(REST);
    }
}
