//! Reads the whole test topic: first to refuse one that is in use, and at the end to find losses.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::metadata::Metadata;
use rdkafka::{Offset, TopicPartitionList};
use tanist_platform::clock;

use crate::clients::{Meter, spawn};
use crate::writer::{POLL_TIMEOUT, record_id};
use crate::{MeasureError, Options};

/// The keys of all records that measurements write begin with this prefix.
pub(crate) const KEY_PREFIX: &str = "tanist-measure-";

/// How long to wait for the cluster's metadata. A wrong address or password causes an error only
/// after this time.
const METADATA_TIMEOUT: Duration = Duration::from_secs(15);
/// Reading the topic fails if no record arrives for this long. The consumer can try several lost
/// hosts in this time.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// If records seem to be lost, the topic is read again after this time. A new leader shows its last
/// records only after its followers have fetched again.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How the records in the topic differ from those that Kafka has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Losses {
    /// Records that were acknowledged, but are not in the topic.
    pub lost: usize,
    /// Records that are in the topic more than once.
    pub duplicated: usize,
}

/// Looks for the records with these IDs, whose keys begin with `run`. Fails unless it has read each
/// partition to its end.
pub fn count_losses(
    options: &Options,
    run: &str,
    partitions: i32,
    acknowledged: &[u64],
) -> Result<Losses, MeasureError> {
    let losses = TopicReader::new(options, run)?.compare(run, partitions, acknowledged)?;
    if losses.lost == 0 {
        return Ok(losses);
    }

    thread::sleep(READ_AGAIN_AFTER);
    TopicReader::new(options, run)?.compare(run, partitions, acknowledged)
}

/// A consumer that joins no group, and reads the topic once.
pub(crate) struct TopicReader {
    consumer: BaseConsumer<Meter>,
    topic: String,
}

impl TopicReader {
    pub(crate) fn new(options: &Options, run: &str) -> Result<Self, MeasureError> {
        let consumer = options
            .consumer(run)
            .set("enable.partition.eof", "true")
            .set("auto.offset.reset", "earliest")
            // An open transaction must not hide the records behind it.
            .set("isolation.level", "read_uncommitted")
            .set("fetch.wait.max.ms", "50")
            .set("socket.connection.setup.timeout.ms", "5000")
            .create_with_context(Meter::default())?;

        Ok(Self {
            consumer,
            topic: options.topic.clone(),
        })
    }

    /// Returns the metadata of the cluster, and the number of the topic's partitions.
    pub(crate) fn find_topic(&self) -> Result<(Metadata, i32), MeasureError> {
        let Ok(metadata) = self.consumer.fetch_metadata(None, METADATA_TIMEOUT) else {
            // Poll the consumer, so that librdkafka passes the cause of the failure to the client's
            // context (`Meter`).
            let deadline = clock::now() + METADATA_TIMEOUT;
            while self.consumer.poll(POLL_TIMEOUT).is_some() && clock::now() < deadline {}
            return Err(MeasureError::Unreachable(self.reason()));
        };

        let partitions = metadata
            .topics()
            .iter()
            .find(|topic| topic.name() == self.topic && !topic.partitions().is_empty())
            .and_then(|topic| i32::try_from(topic.partitions().len()).ok())
            .ok_or_else(|| MeasureError::MissingTopic(self.topic.clone()))?;
        Ok((metadata, partitions))
    }

    pub(crate) fn refuse_foreign_records(self, partitions: i32) -> Result<(), MeasureError> {
        let result = self.read(partitions, |message| match message.key() {
            Some(key) if key.starts_with(KEY_PREFIX.as_bytes()) => Ok(()),
            _ => Err(MeasureError::ForeignRecords(self.topic.clone())),
        });
        self.close()?;
        result
    }

    fn compare(
        self,
        run: &str,
        partitions: i32,
        acknowledged: &[u64],
    ) -> Result<Losses, MeasureError> {
        let mut copies: BTreeMap<u64, usize> = BTreeMap::new();
        let result = self.read(partitions, |message| {
            if let Some(id) = record_id(message, run) {
                *copies.entry(id).or_default() += 1;
            }
            Ok(())
        });
        self.close()?;
        result?;

        Ok(Losses {
            lost: acknowledged
                .iter()
                .filter(|id| !copies.contains_key(*id))
                .count(),
            duplicated: copies.values().filter(|count| **count > 1).count(),
        })
    }

    fn read(
        &self,
        partitions: i32,
        mut visit: impl FnMut(&BorrowedMessage<'_>) -> Result<(), MeasureError>,
    ) -> Result<(), MeasureError> {
        let mut unfinished: BTreeSet<i32> = (0..partitions).collect();
        let mut assignment = TopicPartitionList::new();
        for partition in &unfinished {
            assignment.add_partition_offset(&self.topic, *partition, Offset::Beginning)?;
        }
        self.consumer.assign(&assignment)?;

        let mut deadline = clock::now() + READ_TIMEOUT;
        while !unfinished.is_empty() {
            if clock::now() >= deadline {
                return Err(MeasureError::Unreadable {
                    topic: self.topic.clone(),
                    reason: self.reason(),
                });
            }

            match self.consumer.poll(POLL_TIMEOUT) {
                Some(Ok(message)) if unfinished.contains(&message.partition()) => {
                    visit(&message)?;
                    deadline = clock::now() + READ_TIMEOUT;
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => {
                    unfinished.remove(&partition);
                }
                // Ignore errors: librdkafka tries again, and the client's context (`Meter`) keeps
                // the last error.
                _ => {}
            }
        }

        Ok(())
    }

    fn reason(&self) -> String {
        self.consumer.client().context().lock().reason()
    }

    /// Drops the consumer on another thread, because dropping it can block while a broker hangs.
    fn close(self) -> Result<(), MeasureError> {
        spawn("close", move || drop(self))
    }
}
