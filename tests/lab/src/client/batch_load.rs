//! A topic under acks=1 traffic, and what its followers have of it.
//!
//! The producer is the topic's only writer, and ends with its connection to the first leader. So
//! the log end offsets of the next leaders show exactly how many acknowledged records are lost.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time;

use crate::admin::{self, error_chain};
use crate::requests::{encode_batch, produce_batches};
use crate::wait::Wait;
use crate::{Acks, BrokerId, Cluster, Fault, FaultKind, LabError, Listener, TopicPlan};
use tanist_kafka_client::wire::{Connection, ReplicaSide, TopicPartition};

const PARTITIONS: u8 = 6;
const RECORD_VALUE: Bytes = Bytes::from_static(&[b'x'; 100]);

/// Longer than Kafka alone needs to replace a dead leader on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// An offset or a number of records for each partition.
pub type ByPartition = BTreeMap<i32, i64>;

/// How fast a [`BatchLoad`] writes to each partition, and in which portions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub(crate) records_per_s: u32,
    pub(crate) batch_records: u32,
    partitions_per_request: u8,
}

impl Traffic {
    /// Builds up [`BatchLoad::LAG_RECORDS`] long before Tanist or Kafka would take the follower out
    /// of the ISR. Twenty requests a second leave a small machine time for the failover.
    pub const FOR_LAG: Self = Self {
        batch_records: 50,
        ..Self::steady(1_000)
    };

    /// Each partition gets a small batch every 10 ms.
    pub const fn steady(records_per_s: u32) -> Self {
        Self {
            records_per_s,
            batch_records: records_per_s / 100,
            partitions_per_request: PARTITIONS,
        }
    }

    /// The partitions get a large batch in turn, as from a producer whose records have no keys.
    pub const fn bursty(records_per_s: u32, batch_records: u32) -> Self {
        Self {
            records_per_s,
            batch_records,
            partitions_per_request: 1,
        }
    }

    fn request_interval(self) -> Duration {
        let request_records = self.batch_records * u32::from(self.partitions_per_request);
        Duration::from_secs(1) * request_records / (self.records_per_s * u32::from(PARTITIONS))
    }
}

/// What is left of a partition after its leader has died.
#[derive(Debug, Clone, Copy)]
pub struct SurvivingLog {
    pub partition: i32,
    pub leader: BrokerId,
    pub log_end_offset: i64,
    /// Acknowledged records that the new leader lacks. Perhaps no follower had them.
    pub lost_records: i64,
}

/// A running producer with a topic of its own. Dropping it stops the producer.
#[derive(Debug)]
pub struct BatchLoad {
    topic: String,
    followers: BTreeMap<BrokerId, Connection>,
    /// One task, which returns the ends of the acknowledged records.
    producer: JoinSet<ByPartition>,
}

impl BatchLoad {
    pub const LEADER: BrokerId = BrokerId(1);
    pub const FOLLOWERS: [BrokerId; 2] = [BrokerId(2), BrokerId(3)];
    /// Far more than healthy followers differ under [`Traffic::FOR_LAG`].
    pub const LAG_RECORDS: i64 = 1_200;

    /// Creates the topic and starts the producer. Each follower comes first in half of the replica
    /// lists, so that Kafka alone would elect both equally often.
    pub async fn start(cluster: &Cluster, topic: &str, traffic: Traffic) -> Result<Self, LabError> {
        let mut plan = TopicPlan::led_by(topic, Self::LEADER, PARTITIONS.into(), &Self::FOLLOWERS);
        for replicas in plan.replicas.iter_mut().step_by(2) {
            replicas.swap(1, 2);
        }
        cluster.create_topic(&plan).await?;

        let mut followers = BTreeMap::new();
        for follower in Self::FOLLOWERS {
            followers.insert(follower, connect(cluster, follower).await?);
        }

        let leader = connect(cluster, Self::LEADER).await?;
        let batch = encode_batch(&RECORD_VALUE, traffic.batch_records)
            .map_err(|error| kafka_error("encode a batch".to_owned(), &error))?;
        let batches = partitions(topic).map(|partition| (partition, batch.clone()));
        let mut producer = JoinSet::new();
        producer.spawn(produce(leader, batches.collect(), traffic));

        let load = Self {
            topic: topic.to_owned(),
            followers,
            producer,
        };
        load.await_first_fetches().await?;
        Ok(load)
    }

    /// A follower that asks for a new partition too early waits for a second.
    async fn await_first_fetches(&self) -> Result<(), LabError> {
        let wait = Wait::begin(
            format!("the followers to replicate {}", self.topic),
            TIMEOUT,
        );
        for follower in Self::FOLLOWERS {
            loop {
                match self.log_end_offsets(follower).await {
                    Ok(ends) if ends.values().all(|end| *end > 0) => break,
                    other => wait.pause(POLL_INTERVAL, || format!("{other:?}")).await?,
                }
            }
        }
        Ok(())
    }

    /// Asks both followers at once. Returns the shorter and the longer log end offset of each
    /// partition.
    pub(crate) async fn compare_followers(&self) -> Result<Vec<(i64, i64)>, LabError> {
        let [one, other] = Self::FOLLOWERS.map(|follower| self.log_end_offsets(follower));
        let (one, other) = try_join(one, other).await?;
        let pairs = one.into_values().zip(other.into_values());
        Ok(pairs.map(|(a, b)| (a.min(b), a.max(b))).collect())
    }

    /// Holds back the fetch requests of `slow` until it lacks [`Self::LAG_RECORDS`] in each
    /// partition, and kills the leader. Returns the log end offsets that the other follower had by
    /// then.
    pub async fn kill_leader_ahead_of(
        &self,
        cluster: &Cluster,
        slow: BrokerId,
    ) -> Result<ByPartition, LabError> {
        let freeze = Fault::at(FaultKind::FetchFreeze, slow);
        cluster.inject(&freeze)?;

        let wait = Wait::begin(format!("{slow} to fall behind"), TIMEOUT);
        let mut ends = self.compare_followers().await?;
        while ends
            .iter()
            .any(|(shorter, longer)| longer - shorter < Self::LAG_RECORDS)
        {
            wait.pause(POLL_INTERVAL, || format!("{ends:?}")).await?;
            ends = self.compare_followers().await?;
        }

        cluster.inject(&Fault::kill(Self::LEADER))?;
        cluster.heal(&freeze)?;
        Ok((0..).zip(ends.iter().map(|(_, longer)| *longer)).collect())
    }

    /// Waits until the killed leader is replaced, counts the lost records, and deletes the topic.
    pub async fn finish(mut self, cluster: &Cluster) -> Result<Vec<SurvivingLog>, LabError> {
        let leaders = self.await_new_leaders(cluster).await?;
        let Ok(Some(Ok(acknowledged))) = time::timeout(TIMEOUT, self.producer.join_next()).await
        else {
            return Err(LabError::Usage(
                "the acks=1 producer has no result; kill its leader first".to_owned(),
            ));
        };

        let mut logs = Vec::new();
        for (partition, leader) in leaders {
            let ends = self.log_end_offsets(leader).await?;
            let Some((&log_end_offset, &acknowledged_end)) =
                ends.get(&partition).zip(acknowledged.get(&partition))
            else {
                return Err(LabError::Usage(format!(
                    "{}-{partition} has no log end offset or no acknowledged record",
                    self.topic
                )));
            };

            logs.push(SurvivingLog {
                partition,
                leader,
                log_end_offset,
                // The last batch can be replicated although its acknowledgement has not arrived.
                lost_records: (acknowledged_end - log_end_offset).max(0),
            });
        }

        cluster.delete_topic(&self.topic).await?;
        Ok(logs)
    }

    async fn await_new_leaders(
        &self,
        cluster: &Cluster,
    ) -> Result<BTreeMap<i32, BrokerId>, LabError> {
        let wait = Wait::begin(format!("new leaders of {}", self.topic), TIMEOUT);
        loop {
            let view = cluster.topic(&self.topic).await?;
            let leaders: BTreeMap<i32, BrokerId> = view
                .partitions
                .iter()
                .filter_map(|partition| Some((partition.index, BrokerId(partition.leader?))))
                .filter(|(_, leader)| *leader != Self::LEADER)
                .collect();
            if leaders.len() == usize::from(PARTITIONS) {
                return Ok(leaders);
            }

            wait.pause(POLL_INTERVAL, || format!("{view:?}")).await?;
        }
    }

    async fn log_end_offsets(&self, follower: BrokerId) -> Result<ByPartition, LabError> {
        let action = || format!("read the log end offsets of {} on {follower}", self.topic);
        let Some(connection) = self.followers.get(&follower) else {
            return Err(LabError::Usage(format!("{follower} is no follower")));
        };

        let partitions: Vec<TopicPartition> = partitions(&self.topic).collect();
        let response = connection
            .end_offsets(&partitions, ReplicaSide::OwnLog, TIMEOUT)
            .await
            .map_err(|error| kafka_error(action(), &error))?;

        let mut ends = ByPartition::new();
        for end in response.body {
            let offset = end
                .end_offset
                .map_err(|error| kafka_error(action(), &error))?;
            ends.insert(end.partition.partition, offset);
        }
        Ok(ends)
    }
}

/// Writes until the connection fails. The batches are encoded only once, so that a debug build
/// keeps up too.
async fn produce(
    leader: Connection,
    batches: Vec<(TopicPartition, Bytes)>,
    traffic: Traffic,
) -> ByPartition {
    let mut acknowledged = ByPartition::new();
    let mut ticks = time::interval(traffic.request_interval());
    for request in batches
        .chunks(traffic.partitions_per_request.into())
        .cycle()
    {
        ticks.tick().await;
        let Ok(response) = produce_batches(&leader, request, Acks::Leader, TIMEOUT, TIMEOUT).await
        else {
            break;
        };

        for appended in response.body {
            if let Ok(first) = appended.offset {
                let end = first + i64::from(traffic.batch_records);
                acknowledged.insert(appended.partition.partition, end);
            }
        }
    }

    acknowledged
}

fn partitions(topic: &str) -> impl Iterator<Item = TopicPartition> {
    (0..PARTITIONS).map(move |index| TopicPartition::new(topic, index.into()))
}

async fn connect(cluster: &Cluster, broker: BrokerId) -> Result<Connection, LabError> {
    let address = cluster
        .direct_broker_address(broker, Listener::Clients)
        .ok_or_else(|| LabError::Usage(format!("the cluster has no {broker}")))?;
    admin::connect(address)
        .await
        .map_err(|error| kafka_error(format!("connect to {broker}"), &error))
}

fn kafka_error(action: String, error: &dyn std::error::Error) -> LabError {
    LabError::Kafka {
        action,
        response: error_chain(error),
    }
}
