//! The cut-off zone: for some seconds, a leader reaches nobody but its clients. An election in that
//! time deletes the acks=1 records that it acknowledges.

use std::time::Duration;

use tokio::{task, time};

use super::applications::POLL_INTERVAL;
use super::measurement::Loss;
use super::testbed::{BROKERS, VICTIM, parse_fault};
use crate::bench::environment::WARM_UP_TIMEOUT;
use crate::client::{LoadOptions, Producers, final_read};
use crate::trio::NODE_IDS;
use crate::wait::Wait;
use crate::{Cluster, Fault, LabError, Listener, TopicPlan};

/// Longer than the short timeouts, but shorter than Kafka's default session.
const CUT_TIME: Duration = Duration::from_secs(6);
const RECORDS_PER_S: u32 = 2_000;

/// A producer in the victim's zone, which writes with acks=1 to one of its partitions.
#[derive(Debug)]
pub(super) struct ZoneProducer {
    topic: String,
    producer: Producers,
}

impl ZoneProducer {
    pub(super) async fn start(cluster: &Cluster, topic: String) -> Result<Self, LabError> {
        let plan = TopicPlan::led_by(&topic, VICTIM, 1, &BROKERS);
        cluster.create_topic(&plan).await?;

        let options = LoadOptions {
            brokers: cluster.bootstrap(Listener::Clients),
            topic: topic.clone(),
            partitions: 1,
            records_per_s: RECORDS_PER_S,
        };
        let producer = Producers::start(&options, 1, &[("acks", "1")])?;
        let started = Self { topic, producer };
        started.await_more_records().await?;
        Ok(started)
    }

    /// Counts the acknowledged records that a consumer does not find, and deletes the topic.
    pub(super) async fn finish(self, cluster: &Cluster) -> Result<Loss, LabError> {
        // A consumer reads only what the followers have fetched, so the last records do not count.
        let counted = self.producer.acknowledged_min();
        cluster.await_in_sync(&self.topic, WARM_UP_TIMEOUT).await?;
        self.await_more_records().await?;

        let stopped = task::spawn_blocking(|| self.producer.stop()).await;
        let deliveries = stopped
            .map_err(|error| LabError::Usage(format!("the producer did not stop: {error}")))??;
        let acknowledged = deliveries.into_iter().flat_map(|all| all.acknowledged);
        let read = final_read(cluster, &self.topic, &acknowledged.take(counted).collect()).await?;

        cluster.delete_topic(&self.topic).await?;
        Ok(Loss {
            records: read.lost.len() as u64,
            ..Loss::default()
        })
    }

    /// Waits for two seconds of traffic.
    async fn await_more_records(&self) -> Result<(), LabError> {
        let enough = self.producer.acknowledged_min() + 2 * RECORDS_PER_S as usize;
        let wait = Wait::begin("more acks=1 records", WARM_UP_TIMEOUT);
        while self.producer.acknowledged_min() < enough {
            wait.pause(POLL_INTERVAL, || self.topic.clone()).await?;
        }
        Ok(())
    }
}

/// Cuts the victim off from the controllers, the other brokers and Tanist, and connects it again.
pub(super) async fn cut_for_a_while(cluster: &Cluster) -> Result<(), LabError> {
    let from_cluster =
        ["controller", "replication", "fetch"].map(|path| format!("{path}-freeze {VICTIM}"));
    let from_trio = NODE_IDS.map(|node| format!("client-freeze {VICTIM} from tanist{node}"));
    let texts = from_cluster.iter().chain(&from_trio);
    let cuts: Vec<Fault> = texts
        .map(|text| parse_fault(text))
        .collect::<Result<_, _>>()?;

    for cut in &cuts {
        cluster.inject(cut)?;
    }
    time::sleep(CUT_TIME).await;
    cuts.iter().try_for_each(|cut| cluster.heal(cut))
}
