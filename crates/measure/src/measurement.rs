//! A producer, consumer groups and transactions that run on a test topic, and their pauses.
//!
//! Each client has its own thread, because librdkafka's calls block, and dropping a client can hang
//! while a broker is unreachable.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use rdkafka::producer::BaseProducer;
use tanist_platform::clock;
use uuid::Uuid;

use crate::clients::{self, Meter, Progress, spawn};
use crate::coordinators::ids_for_each_coordinator;
use crate::topic::{KEY_PREFIX, Losses, TopicReader, count_losses};
use crate::writer::{self, DeliveryRecorder, WritePlan};
use crate::{ClientStats, MeasureError, Options};

/// A wait of this length counts as a pause. Healthy clients succeed several times a second.
pub const PAUSE_MIN: Duration = Duration::from_secs(1);

/// How many records per second the producer writes to each partition. At this rate, a pause of
/// writes is measured to 0.1 s.
const RECORDS_PER_S: u32 = 10;
/// How long the clients may need until all of them work. It is long because Kafka may first have to
/// create its internal topics.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// What an application does with Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Activity {
    Writes,
    /// Members of consumer groups receive new records.
    Reads,
    /// Members of consumer groups commit their offsets.
    Commits,
    Transactions,
}

/// How long an activity has made no progress, for its worst partition and client.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pause {
    /// The longest pause so far. It includes a pause that still lasts, so it can be a lower bound.
    /// Prefer [`Self::ended`].
    pub longest: Duration,
    /// The time since the last success.
    pub current: Duration,
    /// The error after which a client cannot go on.
    pub fatal: Option<String>,
}

impl Pause {
    /// Returns the longest pause, or `None` if a client still waits or has failed for good.
    pub fn ended(&self) -> Option<Duration> {
        (self.fatal.is_none() && self.current < PAUSE_MIN).then_some(self.longest)
    }
}

/// The result of a measurement.
#[derive(Debug)]
pub struct Report {
    pub pauses: BTreeMap<Activity, Pause>,
    /// Records of the plain producer that Kafka has acknowledged.
    pub acknowledged: usize,
    /// Records of the plain producer that have failed, or still had no response at the end.
    pub unacknowledged: usize,
    /// An error means that it is not known whether records were lost.
    pub losses: Result<Losses, MeasureError>,
}

/// Running clients. Dropping it stops them without waiting.
pub struct Measurement {
    options: Options,
    /// The prefix of this run's record keys, group IDs and transactional IDs.
    run: String,
    partitions: i32,
    stop: Arc<AtomicBool>,
    deliveries: DeliveryRecorder,
    flushed: mpsc::Receiver<()>,
    /// The progress of each consumer group and each transactional producer.
    meters: Vec<(Activity, Meter)>,
    uses_all_coordinators: bool,
}

impl Measurement {
    /// Checks the topic, starts the clients, and blocks until each of them works on each partition.
    /// Pauses count from then on.
    ///
    /// Fails without writing if the topic is missing or has records of another program.
    pub fn start(options: &Options) -> Result<Self, MeasureError> {
        let run = format!("{KEY_PREFIX}{}", Uuid::new_v4().simple());
        let reader = TopicReader::new(options, &run)?;
        let (metadata, partitions) = reader.find_topic()?;
        reader.refuse_foreign_records(partitions)?;

        let (flushed_out, flushed) = mpsc::channel();
        let groups = ids_for_each_coordinator(&metadata, "__consumer_offsets", &run);
        let mut measurement = Self {
            options: options.clone(),
            run: run.clone(),
            partitions,
            stop: Arc::default(),
            deliveries: DeliveryRecorder::default(),
            flushed,
            meters: Vec::new(),
            uses_all_coordinators: groups.is_complete,
        };
        measurement.start_writer(flushed_out)?;

        for group in &groups.ids {
            let meters = clients::start_group(options, group, &run, &measurement.stop)?;
            measurement.meters.extend(meters);
        }

        if options.transactions {
            let producers = ids_for_each_coordinator(&metadata, "__transaction_state", &run);
            measurement.uses_all_coordinators &= producers.is_complete;
            for id in &producers.ids {
                let meter =
                    clients::start_transactions(options, id, partitions, &measurement.stop)?;
                measurement.meters.push((Activity::Transactions, meter));
            }
        }

        measurement.await_progress()?;
        measurement.reset();
        Ok(measurement)
    }

    /// Returns whether every group coordinator and transaction coordinator is known to coordinate a
    /// client of this measurement.
    pub fn uses_all_coordinators(&self) -> bool {
        self.uses_all_coordinators
    }

    /// Forgets the pauses that have ended.
    pub fn reset(&self) {
        self.for_each_client(|_, progress| progress.gaps.reset());
    }

    /// Returns the pauses of each measured activity since the start or the last reset.
    pub fn pauses(&self) -> BTreeMap<Activity, Pause> {
        let now = clock::now();
        let mut pauses: BTreeMap<Activity, Pause> = BTreeMap::new();
        self.for_each_client(|activity, progress| {
            let stats = ClientStats::new(Vec::new(), progress.gaps.clone(), now);
            let pause = pauses.entry(activity).or_default();
            pause.longest = pause.longest.max(stats.gap_max);
            pause.current = pause.current.max(stats.silent_for);
            if pause.fatal.is_none() {
                pause.fatal.clone_from(&progress.fatal);
            }
        });

        pauses
    }

    /// Stops the clients, and reads the topic again to find lost records. Blocks the thread, for
    /// about a minute if a partition is still unavailable.
    pub fn finish(self) -> Report {
        let pauses = self.pauses();
        self.stop.store(true, Ordering::Relaxed);
        // If the producer hangs, its last records count as not acknowledged.
        let _result = self.flushed.recv_timeout(writer::FLUSH_TIMEOUT);

        let deliveries = self.deliveries.lock().clone();
        let sent = usize::try_from(deliveries.sent).unwrap_or(usize::MAX);
        let acknowledged: Vec<u64> = deliveries.acknowledged.into_keys().collect();
        Report {
            pauses,
            acknowledged: acknowledged.len(),
            unacknowledged: sent.saturating_sub(acknowledged.len()),
            losses: count_losses(&self.options, &self.run, self.partitions, &acknowledged),
        }
    }

    fn start_writer(&self, flushed: mpsc::Sender<()>) -> Result<(), MeasureError> {
        let producer: BaseProducer<DeliveryRecorder> = self
            .options
            .producer()
            .create_with_context(self.deliveries.clone())?;
        let plan = WritePlan {
            topic: self.options.topic.clone(),
            partitions: self.partitions,
            records_per_s: RECORDS_PER_S.saturating_mul(self.partitions.unsigned_abs()),
            key_prefix: Some(self.run.clone()),
        };

        let stop = Arc::clone(&self.stop);
        spawn("writes", move || {
            writer::produce(&producer, &plan, &stop);
            // The receiver may be gone.
            let _result = flushed.send(());
        })
    }

    fn for_each_client(&self, mut visit: impl FnMut(Activity, &mut Progress)) {
        visit(Activity::Writes, &mut self.deliveries.lock().progress);
        for (activity, meter) in &self.meters {
            visit(*activity, &mut meter.lock());
        }
    }

    /// Blocks until each client has worked on each partition, and fails after `START_TIMEOUT`.
    /// Pauses are measured from the first success, so a partition that has never worked would look
    /// healthy.
    fn await_progress(&self) -> Result<(), MeasureError> {
        let deadline = clock::now() + START_TIMEOUT;
        loop {
            let mut waiting = None;
            let mut failed = None;
            self.for_each_client(|activity, progress| {
                let expected = match activity {
                    Activity::Writes | Activity::Reads => self.partitions,
                    Activity::Commits | Activity::Transactions => 1,
                };
                if progress.fatal.is_some() {
                    failed = Some((activity, progress.reason()));
                } else if waiting.is_none() && !progress.gaps.has_seen_all(expected) {
                    waiting = Some((activity, progress.reason()));
                }
            });

            let gives_up = failed.is_some() || clock::now() >= deadline;
            match failed.or(waiting) {
                None => return Ok(()),
                Some((activity, reason)) if gives_up => {
                    return Err(MeasureError::NoProgress { activity, reason });
                }
                Some(_) => thread::sleep(writer::POLL_TIMEOUT),
            }
        }
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}
