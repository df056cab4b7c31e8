//! The background of a cluster in use: many partitions that each get a few records, and topics that
//! come and go. Four times as many partitions fill two cores without Tanist.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use rdkafka::producer::{BaseProducer, BaseRecord};
use tokio::task::JoinSet;
use tokio::time;

use super::steady_load::spawn_thread;
use crate::wait::Wait;
use crate::{BrokerId, Cluster, LabError, Listener, TopicPlan};
use tanist_kafka_client::wire::{ReplicaSide, TopicPartition, TopicView};
use tanist_platform::clock;

const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const TOPICS: u32 = 60;
const PARTITIONS_PER_TOPIC: u8 = 10;

const TOPIC_INTERVAL: Duration = Duration::from_secs(4);
/// How many of the topics that come and go exist at a time.
const JOBS: u32 = 10;

/// Dropping it stops the writes, and leaves the last topics.
#[derive(Debug)]
pub(crate) struct Background {
    stop: Arc<AtomicBool>,
    _jobs: JoinSet<()>,
}

impl Background {
    pub(crate) const PARTITIONS: u32 = TOPICS * PARTITIONS_PER_TOPIC as u32;
    /// Each partition gets one record in this time.
    pub(crate) const RECORD_INTERVAL: Duration = Duration::from_secs(40);

    /// Creates the topics on b1 to b3, and waits until the last partition has its first record.
    /// Also returns these topics.
    pub(crate) async fn start(cluster: &Arc<Cluster>) -> Result<(Self, Vec<TopicView>), LabError> {
        let mut topics = Vec::new();
        for number in 0..TOPICS {
            let name = format!("quiet-{number}");
            let plan = TopicPlan::spread(&name, PARTITIONS_PER_TOPIC.into(), &BROKERS);
            topics.push(cluster.create_topic(&plan).await?);
        }

        // Neighbours in this list belong to different topics.
        let partitions: Vec<TopicPartition> = (0..PARTITIONS_PER_TOPIC.into())
            .flat_map(|number| {
                let names = topics.iter().map(|topic| topic.name.clone());
                names.map(move |name| TopicPartition::new(name, number))
            })
            .collect();
        let last = partitions.last().cloned();

        let stop = Arc::<AtomicBool>::default();
        let mut jobs = JoinSet::new();
        jobs.spawn(replace_topics(Arc::clone(cluster)));
        let background = Self {
            stop: Arc::clone(&stop),
            _jobs: jobs,
        };
        let producer = producer(cluster)?;
        spawn_thread("lab-background", move || {
            write_in_turn(&producer, &partitions, &stop);
        })?;

        if let Some(last) = last {
            await_record(cluster, last).await?;
        }
        cluster.topic(&job_name(JOBS / 2)).await?;
        Ok((background, topics))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn producer(cluster: &Cluster) -> Result<BaseProducer, LabError> {
    let brokers = cluster.bootstrap(Listener::Clients);
    let brokers: Vec<String> = brokers.iter().map(ToString::to_string).collect();
    ClientConfig::new()
        .set("bootstrap.servers", brokers.join(","))
        .set_log_level(RDKafkaLogLevel::Emerg)
        .create()
        .map_err(|error| LabError::Usage(format!("librdkafka: {error}")))
}

fn write_in_turn(producer: &BaseProducer, partitions: &[TopicPartition], stop: &AtomicBool) {
    let mut next_at = clock::now();
    for TopicPartition { topic, partition } in partitions.iter().cycle() {
        if stop.load(Ordering::Relaxed) {
            return;
        }

        // This fails only if the queue is full, after hours without a broker.
        let record = BaseRecord::<(), _>::to(topic).partition(*partition);
        let _queued = producer.send(record.payload(&[b'x'; 100]));

        next_at += Background::RECORD_INTERVAL / Background::PARTITIONS;
        while let Some(left) = next_at.checked_duration_since(clock::now()) {
            producer.poll(left);
        }
    }
}

async fn await_record(cluster: &Cluster, partition: TopicPartition) -> Result<(), LabError> {
    let wait = Wait::begin("the background's records", 2 * Background::RECORD_INTERVAL);
    let broker = cluster.connect_any_broker().await?;
    loop {
        let asked = std::slice::from_ref(&partition);
        let ends = broker
            .end_offsets(asked, ReplicaSide::OwnLog, TOPIC_INTERVAL)
            .await;
        let mut offsets = ends.iter().flat_map(|response| &response.body);
        if offsets.any(|end| end.end_offset.is_ok_and(|offset| offset > 0)) {
            return Ok(());
        }
        wait.pause(Duration::from_secs(1), || format!("{ends:?}"))
            .await?;
    }
}

/// Creates a topic and deletes the oldest one, again and again. While a broker is down, these
/// requests can fail, as those of an application would.
async fn replace_topics(cluster: Arc<Cluster>) {
    let mut interval = time::interval(TOPIC_INTERVAL);
    for number in 0..=u32::MAX {
        interval.tick().await;
        let plan = TopicPlan::spread(&job_name(number), BROKERS.len(), &BROKERS);
        let _created = cluster.request_topics(&[plan]).await;
        if let Some(oldest) = number.checked_sub(JOBS) {
            let _deleted = cluster.delete_topic(&job_name(oldest)).await;
        }
    }
}

fn job_name(number: u32) -> String {
    format!("job-{number}")
}
