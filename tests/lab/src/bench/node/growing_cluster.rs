//! The cluster of `bench-node`. Three brokers have a few replicated partitions, and two more get
//! idle ones. So the failover is the same at each size.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::time;

use super::measurement::{NodeMeasurement, NodeUsage};
use super::usage::{cpu_time, memory};
use crate::admin::{IDLE_TOPIC_PARTITIONS, TopicPlan};
use crate::bench::environment::{BenchEnvironment, WARM_UP_TIMEOUT, millis};
use crate::bench::request_times::{RequestTimes, request_times};
use crate::client::Background;
use crate::cluster::Cluster;
use crate::folder::Folder;
use crate::options::ClusterOptions;
use crate::trio::{NODE_IDS, Trio};
use crate::{BrokerId, Fault, LabError, Listener, NodeId, audit_records, readers};
use tanist_kafka_client::wire::TopicView;
use tanist_platform::clock;

const REPLICATED_TOPICS: u32 = 6;
const VICTIM: BrokerId = BrokerId(1);

/// A node reads everything twice after its start, which is not measured.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// By then, Kafka has fenced the broker, and a failover would gain nothing.
const FAILOVER_WITHIN: Duration = Duration::from_secs(10);

const CROWD_TIME: Duration = Duration::from_secs(15);

pub(super) struct GrowingCluster {
    background: Option<Background>,
    cluster: Arc<Cluster>,
    /// As they were created.
    replicated: Vec<TopicView>,
    topics: u32,
}

/// What a node has used since some time.
struct NodeCounters {
    pid: u32,
    cpu_ms: u64,
    requests: u64,
    read_bytes: u64,
}

impl GrowingCluster {
    pub(super) async fn start(environment: &BenchEnvironment) -> Result<Self, LabError> {
        let cluster = Cluster::start(ClusterOptions {
            kafka: environment.kafka.clone(),
            ..ClusterOptions::large()
        })
        .await?;

        let mut replicated = Vec::new();
        for number in 0..REPLICATED_TOPICS {
            let name = format!("replicated-{number}");
            let plan = TopicPlan::spread(
                &name,
                IDLE_TOPIC_PARTITIONS as usize,
                &[1, 2, 3].map(BrokerId),
            );
            replicated.push(cluster.create_topic(&plan).await?);
        }

        Ok(Self {
            background: None,
            cluster: Arc::new(cluster),
            replicated,
            topics: REPLICATED_TOPICS,
        })
    }

    pub(super) async fn grow_to(&mut self, partitions: u32) -> Result<(), LabError> {
        let topics = self.topics.max(partitions / IDLE_TOPIC_PARTITIONS);
        self.cluster.add_idle_topics(self.topics..topics).await?;
        self.topics = topics;
        Ok(())
    }

    /// Adds the partitions and the traffic of a cluster in use.
    pub(super) async fn put_to_use(&mut self) -> Result<(), LabError> {
        let (background, topics) = Background::start(&self.cluster).await?;
        self.background = Some(background);
        self.replicated.extend(topics);
        Ok(())
    }

    /// Watches the brokers without a trio and with one, kills a broker, asks the trio questions,
    /// and restores the broker.
    pub(super) async fn measure(
        &self,
        key: String,
        environment: &BenchEnvironment,
    ) -> Result<NodeMeasurement, LabError> {
        let conditions = environment.conditions(true);
        time::sleep(SETTLE_TIME / 3).await;
        let brokers_alone_permille = self.watch_brokers(environment.watch_time / 4).await?;

        // On a real disk, as in production.
        let folder = Folder::make(None, None)?;
        let trio = Trio::start(&self.cluster, folder.path(), environment.trio_options()).await?;
        let leader = trio.await_leader(WARM_UP_TIMEOUT).await?;
        time::sleep(SETTLE_TIME).await;

        let began = clock::now();
        let first = self.node_counters(&trio)?;
        let brokers_with_trio_permille = self.watch_brokers(environment.watch_time).await?;
        let watched = began.elapsed();

        let mut nodes = Vec::new();
        for (before, after) in first.iter().zip(self.node_counters(&trio)?) {
            nodes.push(NodeUsage {
                memory: memory(after.pid)?,
                cpu_permille: per_second(before.cpu_ms, after.cpu_ms, watched),
                requests_per_s: per_second(before.requests, after.requests, watched),
                read_bytes_per_s: per_second(before.read_bytes, after.read_bytes, watched),
            });
        }

        let request = self.crash(&trio, leader).await?;
        let answer_times = readers::answer_times(&trio, leader % 3 + 1).await?;
        let crowd = readers::crowd(&trio, leader, CROWD_TIME).await?;
        drop(trio);
        self.restore().await?;

        Ok(NodeMeasurement {
            key,
            conditions,
            partitions: self.topics * IDLE_TOPIC_PARTITIONS,
            is_in_use: self.background.is_some(),
            watched_ms: millis(watched),
            brokers_alone_permille,
            brokers_with_trio_permille,
            nodes,
            answer_ms: answer_times
                .into_iter()
                .map(|(question, took)| (question, millis(took)))
                .collect(),
            crowd: Some(crowd),
            request,
        })
    }

    /// Returns the CPU time of all brokers in the next `span`, in thousandths of a core.
    async fn watch_brokers(&self, span: Duration) -> Result<u64, LabError> {
        let began = clock::now();
        let before = self.brokers_cpu_ms()?;
        time::sleep(span).await;
        Ok(per_second(before, self.brokers_cpu_ms()?, began.elapsed()))
    }

    fn brokers_cpu_ms(&self) -> Result<u64, LabError> {
        let mut sum = Duration::ZERO;
        for broker in self.cluster.brokers() {
            let Some(pid) = self.cluster.broker_pid(broker) else {
                return Err(LabError::Usage(format!(
                    "{broker} has stopped; check that `ulimit -Hn` allows a file for each of its \
                     partitions"
                )));
            };
            sum += cpu_time(pid)?;
        }
        Ok(millis(sum))
    }

    fn node_counters(&self, trio: &Trio) -> Result<Vec<NodeCounters>, LabError> {
        let cluster = &self.cluster;
        let mut all = Vec::new();
        for node in NODE_IDS {
            let Some(pid) = trio.pid(node) else {
                return Err(LabError::Usage(format!(
                    "n{node} has stopped:\n{}",
                    trio.log_tail(node)
                )));
            };

            let mut counters = NodeCounters {
                pid,
                cpu_ms: millis(cpu_time(pid)?),
                requests: 0,
                read_bytes: 0,
            };
            let listener = Listener::Tanist(NodeId(node.into()));
            for broker in cluster.brokers() {
                counters.requests += cluster.broker_request_count(broker, listener).unwrap_or(0);
                counters.read_bytes += cluster.broker_response_bytes(broker, listener).unwrap_or(0);
            }
            all.push(counters);
        }
        Ok(all)
    }

    async fn crash(&self, trio: &Trio, leader: u8) -> Result<Option<RequestTimes>, LabError> {
        self.cluster.inject(&Fault::kill(VICTIM))?;
        time::sleep(FAILOVER_WITHIN).await;

        let records: Vec<Value> = audit_records::list_since(trio, leader, 0).await?;
        Ok(records.iter().find_map(request_times))
    }

    async fn restore(&self) -> Result<(), LabError> {
        self.cluster.restart(VICTIM).await?;

        let admin = self.cluster.admin_client().await?;
        for topic in &self.replicated {
            self.cluster
                .await_in_sync(&topic.name, WARM_UP_TIMEOUT)
                .await?;
            admin.assign_replicas(topic).await?;
            admin.elect_preferred(topic).await?;
        }
        Ok(())
    }
}

fn per_second(before: u64, after: u64, span: Duration) -> u64 {
    after.saturating_sub(before).saturating_mul(1_000) / millis(span).max(1)
}
