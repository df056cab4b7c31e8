//! The steps that tests and benchmarks on a real cluster share: start it, put a topic under load,
//! measure a recovery, heal the faults, and check that no record was lost.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task;

use crate::client::{LoadOptions, LoadReport, Probe, SteadyLoad, final_read};
use crate::{
    Acks, BrokerId, Cluster, ClusterOptions, Direction, Fault, FaultKind, Host, LabError, Listener,
    NetworkKind, TopicPlan,
};
use tanist_kafka_client::wire::TopicView;
use tanist_platform::clock;

/// A running cluster, seen by its clients. Prints what it measures. A suite wraps it to add its own
/// parts, such as a trio.
#[derive(Debug)]
pub struct Testbed {
    /// Background tasks of a test can share it.
    pub cluster: Arc<Cluster>,
}

impl Testbed {
    /// Starts a cluster and waits until it is ready.
    pub async fn start(options: ClusterOptions) -> Result<Self, LabError> {
        let began = clock::now();
        let cluster = Arc::new(Cluster::start(options).await?);
        println!(
            "cluster {} ready after {:?}",
            cluster.cluster_id(),
            began.elapsed()
        );
        Ok(Self { cluster })
    }

    /// Creates a topic. Fails unless the first replica of each partition leads it.
    pub async fn create_as_planned(&self, plan: &TopicPlan) -> Result<TopicView, LabError> {
        let topic = self.cluster.create_topic(plan).await?;
        let planned = plan
            .replicas
            .iter()
            .map(|replicas| replicas.first().map(|broker| broker.0));
        let leaders = topic.partitions.iter().map(|partition| partition.leader);
        if leaders.ne(planned) {
            return Err(LabError::Kafka {
                action: format!("create topic {} with the planned leaders", plan.name),
                response: format!("{topic:?}"),
            });
        }

        Ok(topic)
    }

    /// Starts a producer and a consumer for all partitions of the topic.
    pub fn start_load(
        &self,
        topic: &TopicView,
        records_per_s: u32,
    ) -> Result<SteadyLoad, LabError> {
        SteadyLoad::start(&LoadOptions {
            brokers: self.cluster.bootstrap(Listener::Clients),
            topic: topic.name.clone(),
            partitions: partition_count(topic),
            records_per_s,
        })
    }

    /// Stops the load. Fails unless all acknowledged records can be read. Heal all faults first.
    pub async fn stop_load_without_loss(
        &self,
        topic: &str,
        load: SteadyLoad,
    ) -> Result<LoadReport, LabError> {
        let report = task::spawn_blocking(|| load.stop())
            .await
            .map_err(|error| LabError::Usage(format!("the load did not stop: {error}")))??;
        println!(
            "{topic}: {} sent, {} acknowledged, {} failed, longest produce gap {:?}, consume gap \
             {:?}",
            report.sent,
            report.acknowledged.len(),
            report.failed,
            report.worst_produce_gap(),
            report.worst_consume_gap()
        );

        let read = final_read(&self.cluster, topic, &report.acknowledged).await?;
        println!("{topic}: {} read, {} lost", read.read, read.lost.len());
        if !read.lost.is_empty() {
            println!("{}", read.replica_report.join("\n"));
            return Err(LabError::Kafka {
                action: format!("read all acknowledged records of {topic}"),
                response: format!("these are lost: {:?}", read.lost),
            });
        }

        Ok(report)
    }

    /// Returns a probe for all partitions of the topic.
    pub fn probe(&self, topic: &TopicView) -> Probe {
        Probe::new(
            self.cluster.bootstrap(Listener::Clients),
            &topic.name,
            partition_count(topic),
        )
    }

    /// Waits until every partition accepts records again. Returns the time of the slowest one.
    pub async fn await_recovery(
        &self,
        topic: &TopicView,
        acks: Acks,
        fault: Instant,
        within: Duration,
    ) -> Result<Duration, LabError> {
        let recovery = self.probe(topic).first_success(acks, fault, within).await;
        let worst = recovery.worst().ok_or_else(|| LabError::TimedOut {
            awaited: format!("{} to accept records", topic.name),
            within,
            last_seen: format!("{recovery:?}"),
        })?;

        println!(
            "{}: {acks:?} recovered, worst {worst:?}, median {:?}",
            topic.name,
            recovery.median()
        );
        Ok(worst)
    }

    /// Reconnects, wakes or restarts each broker, and waits until Kafka lists them all. Delays,
    /// limits and faults of disks remain.
    pub async fn heal_brokers(&self, within: Duration) -> Result<(), LabError> {
        for broker in self.cluster.brokers() {
            match self.cluster.options().network {
                NetworkKind::Proxies => self.open_proxies(broker)?,
                NetworkKind::Hosts => self.cluster.repair_host(Host::of_broker(broker))?,
            }

            if self.cluster.broker_pid(broker).is_some() {
                self.cluster.heal(&Fault::hang(broker))?;
            }

            self.cluster.restart(broker).await?;
        }

        self.cluster.await_all_brokers_listed(within).await
    }

    fn open_proxies(&self, broker: BrokerId) -> Result<(), LabError> {
        self.cluster.heal(&Fault::client_cut(broker))?;
        for kind in [
            FaultKind::ReplicationFreeze(Direction::Both),
            FaultKind::ControllerCut,
            FaultKind::FetchFreeze,
        ] {
            self.cluster.heal(&Fault::at(kind, broker))?;
        }
        Ok(())
    }
}

fn partition_count(topic: &TopicView) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}
