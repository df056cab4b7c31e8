//! A cluster for several runs of `bench-failover`. After each run, it is restored to its original
//! state.
//!
//! Runs share a cluster because six JVMs take longer to start than most runs last, and because JVMs
//! in production are warm.
//!
//! The other brokers lead a second topic, which gets a few records all the time. Without it, a
//! follower can wait up to half a second for the answer to a fetch request for an idle partition.
//! Only then does it fetch the partitions of the new leader.

use std::path::Path;
use std::time::Duration;

use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::admin::TopicPlan;
use crate::bench::environment::BenchEnvironment;
use crate::client::RawProducer;
use crate::cluster::Cluster;
use crate::options::{ClusterOptions, KafkaTimeouts};
use crate::wait::Wait;
use crate::{BrokerId, Fault, LabError, Listener};
use tanist::adapters::kafka::wire::{TopicPartition, TopicView};

/// The broker that fails. It leads all partitions of the topic.
pub(super) const VICTIM: BrokerId = BrokerId(1);
pub(super) const TOPIC: &str = "load";
/// Long, because a restarted broker reads the logs of 500 partitions on a busy machine.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The topic of the other brokers, each of which leads one partition.
const BACKGROUND_TOPIC: &str = "beside";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Requirements {
    pub(super) timeouts: KafkaTimeouts,
    pub(super) partitions: i32,
}

/// What Kafka's data is stored on. [`Testbed::start`] explains why this matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DataStorage {
    /// A file system in memory, where syncing a file takes no time.
    Memory,
    Disk,
}

impl DataStorage {
    fn of(folder: &Path) -> Result<Self, LabError> {
        let found =
            statfs(folder).map_err(|errno| LabError::file("look at", folder)(errno.into()))?;
        Ok(if found.filesystem_type() == TMPFS_MAGIC {
            Self::Memory
        } else {
            Self::Disk
        })
    }
}

#[derive(Debug)]
pub(super) struct Testbed {
    pub(super) requirements: Requirements,
    pub(super) cluster: Cluster,
    pub(super) data: DataStorage,
    /// The original state of the topic.
    topic: TopicView,
    _background_load: JoinSet<()>,
    /// Completed runs, including the warm-up.
    pub(super) runs: u32,
}

impl Testbed {
    /// Starts a cluster below the folder `data_in` and creates its topics.
    ///
    /// The folder should be in memory. A new leader syncs a checkpoint for each partition before it
    /// serves followers. On a busy disk this took 23 ms for 7 partitions, but followers already
    /// fetched after 7 ms. Kafka refuses such a request, and the follower then waits for
    /// `replica.fetch.backoff.ms`.
    pub(super) async fn start(
        requirements: Requirements,
        environment: &BenchEnvironment,
        data_in: &Path,
    ) -> Result<Self, LabError> {
        let options = ClusterOptions {
            kafka: environment.kafka.clone(),
            settings: environment.settings.clone(),
            timeouts: requirements.timeouts,
            temporary_parent: Some(data_in.to_owned()),
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start(options).await?;
        let data = DataStorage::of(cluster.folder())?;
        let partitions = usize::try_from(requirements.partitions).unwrap_or_default();
        let plan = TopicPlan::led_by(TOPIC, VICTIM, partitions, &cluster.brokers());
        let topic = cluster.create_topic(&plan).await?;
        let background_load = start_background_load(&cluster).await?;

        Ok(Self {
            requirements,
            cluster,
            data,
            topic,
            _background_load: background_load,
            runs: 0,
        })
    }

    /// Heals the broker, restores the replica order and makes the broker leader of all partitions
    /// again.
    pub(super) async fn restore(&mut self, fault: &Fault) -> Result<(), LabError> {
        self.runs += 1;
        self.cluster.heal(fault)?;
        self.cluster.await_ready(VICTIM).await?;
        self.cluster.await_in_sync(TOPIC, RECOVERY_TIMEOUT).await?;
        let admin = self.cluster.admin_client().await?;
        admin.assign_replicas(&self.topic).await?;
        let wait = Wait::begin(
            format!("{VICTIM} to lead all partitions of {TOPIC} again"),
            RECOVERY_TIMEOUT,
        );

        loop {
            // Kafka refuses the election until the first replica of each partition is in sync. The
            // next round tries again.
            let elected = admin.elect_preferred(&self.topic).await;
            let topic = self.cluster.await_in_sync(TOPIC, RECOVERY_TIMEOUT).await?;
            if topic
                .partitions
                .iter()
                .all(|partition| partition.leader == Some(VICTIM.0))
            {
                return Ok(());
            }

            wait.pause(POLL_INTERVAL, || format!("{elected:?}; {topic:?}"))
                .await?;
        }
    }
}

/// Creates the topic of the other brokers and starts to write to it. The records need only acks=1,
/// because one of the replicas is on the broker that fails.
async fn start_background_load(cluster: &Cluster) -> Result<JoinSet<()>, LabError> {
    let others: Vec<BrokerId> = cluster
        .brokers()
        .into_iter()
        .filter(|broker| *broker != VICTIM)
        .collect();
    let lists = others.iter().map(|leader| {
        let rest = cluster
            .brokers()
            .into_iter()
            .filter(|broker| broker != leader);
        [*leader].into_iter().chain(rest).collect()
    });

    let plan = TopicPlan {
        name: BACKGROUND_TOPIC.to_owned(),
        replicas: lists.collect(),
        settings: Vec::new(),
    };
    cluster.create_topic(&plan).await?;
    let mut tasks = JoinSet::new();
    for (partition, leader) in (0..).zip(others) {
        if let Some(address) = cluster.broker_address(leader, Listener::Clients) {
            tasks.spawn(
                RawProducer::LIGHT.run(address, TopicPartition::new(BACKGROUND_TOPIC, partition)),
            );
        }
    }

    Ok(tasks)
}
