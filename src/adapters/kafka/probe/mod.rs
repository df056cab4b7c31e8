//! Observes Kafka over read-only connections: pings, topology, metadata lag, log end offsets and log directories.
//!
//! [`crate::kafka::probe`] decides what to read and when. The code here connects to the brokers and converts their answers.

mod options;
mod reader;
mod requests;
mod reusable_connection;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use self::reader::{Broker, KafkaReader};
use crate::adapters::vital::vital;
use crate::kafka::peer_selector::rotation_offset;
use crate::kafka::probe::{
    MetadataLagProbe, Urgency, probe_log_ends, probe_reassignments, probe_topology, watch_log_dirs, watch_log_ends,
    watch_new_connections, watch_pings, watch_reassignments_and_settings, watch_topology,
};
use crate::model::ids::BrokerId;
use crate::model::observation::{Observation, ProbeRequest};
use crate::ports::Probe;

pub use options::{PollIntervals, ProbeOptions};

/// Limits the queue of observations. A large cluster fills it in some seconds.
const OBSERVATIONS_MAX: usize = 1_024;
/// Limits the queue of extra probes. The driver requests a few per round.
const REQUESTS_MAX: usize = 64;

/// Observes one Kafka cluster. Dropping it stops its tasks and closes its connections.
#[derive(Debug)]
pub struct KafkaProbe {
    observations: mpsc::Receiver<Observation>,
    requests: mpsc::Sender<ProbeRequest>,
    addresses: BrokerAddresses,
    _tasks: JoinSet<()>,
}

/// The addresses of all known brokers.
#[derive(Debug, Clone)]
pub struct BrokerAddresses(Arc<KafkaReader>);

impl BrokerAddresses {
    /// Returns the host and the port of each broker.
    pub fn get(&self) -> BTreeMap<BrokerId, (String, u16)> {
        let address = |broker: Arc<Broker>| (broker.id, (broker.endpoint.host.clone(), broker.endpoint.port));
        self.0.brokers().into_iter().map(address).collect()
    }
}

impl KafkaProbe {
    /// Starts to observe. Call this within a tokio runtime.
    pub fn start(options: ProbeOptions) -> Self {
        let (sender, observations) = mpsc::channel(OBSERVATIONS_MAX);
        let (requests, request_receiver) = mpsc::channel(REQUESTS_MAX);
        let shared = Arc::new(KafkaReader::new(options, sender));
        let metadata_lag = Arc::new(MetadataLagProbe::new(Arc::clone(&shared)));
        let mut tasks = JoinSet::new();
        tasks.spawn(vital(watch_topology(Arc::clone(&shared))));
        tasks.spawn(vital(watch_reassignments_and_settings(Arc::clone(&shared))));
        tasks.spawn(vital(Arc::clone(&metadata_lag).watch()));
        tasks.spawn(vital(watch_brokers(Arc::clone(&shared))));
        tasks.spawn(vital(serve_requests(Arc::clone(&shared), metadata_lag, request_receiver)));
        Self { observations, requests, addresses: BrokerAddresses(shared), _tasks: tasks }
    }

    pub fn addresses(&self) -> BrokerAddresses {
        self.addresses.clone()
    }
}

impl Probe for KafkaProbe {
    fn request(&self, request: ProbeRequest) {
        if self.requests.try_send(request).is_err() {
            tracing::warn!("dropped a probe request because too many are waiting");
        }
    }

    async fn next(&mut self) -> Option<Observation> {
        self.observations.recv().await
    }
}

/// Runs four tasks per broker. Restarts them if the broker's address changes, and stops them if the broker leaves.
async fn watch_brokers(shared: Arc<KafkaReader>) {
    let mut tasks = JoinSet::new();
    let mut watched: BTreeMap<BrokerId, (Arc<Broker>, Vec<AbortHandle>)> = BTreeMap::new();
    loop {
        while tasks.try_join_next().is_some() {}
        watched.retain(|id, (broker, tasks)| {
            let is_current = shared.broker(*id).is_some_and(|current| Arc::ptr_eq(&current, broker));
            if !is_current {
                tasks.iter().for_each(AbortHandle::abort);
            }
            is_current
        });
        for broker in shared.brokers() {
            if watched.contains_key(&broker.id) {
                continue;
            }
            let ping = tasks.spawn(vital(watch_pings(Arc::clone(&shared), broker.id)));
            let offsets = tasks.spawn(vital(watch_log_ends(Arc::clone(&shared), broker.id)));
            let dirs = tasks.spawn(vital(watch_log_dirs(Arc::clone(&shared), broker.id)));
            let new_connections = tasks.spawn(vital(watch_new_connections(Arc::clone(&shared), broker.id)));
            watched.insert(broker.id, (broker, vec![ping, offsets, dirs, new_connections]));
        }
        shared.brokers_changed.notified().await;
    }
}

async fn serve_requests(
    shared: Arc<KafkaReader>,
    metadata_lag: Arc<MetadataLagProbe<KafkaReader>>,
    mut requests: mpsc::Receiver<ProbeRequest>,
) {
    let mut probes = JoinSet::new();
    while let Some(request) = requests.recv().await {
        while probes.try_join_next().is_some() {}
        let (shared, quorum) = (Arc::clone(&shared), Arc::clone(&metadata_lag));
        match request {
            ProbeRequest::Ping(broker) => {
                if let Some(wanted) = shared.state.ping_wanted(broker) {
                    wanted.notify();
                }
            }
            ProbeRequest::Quorum { excluded } => {
                probes.spawn(async move { quorum.probe(&excluded, Urgency::Now).await });
            }
            ProbeRequest::Topology { excluded, attempt } => {
                let (offset, second) = (rotation_offset(attempt), (Arc::clone(&shared), excluded.clone()));
                probes.spawn(async move { probe_topology(&*shared, offset, &excluded).await });
                probes.spawn(async move { probe_reassignments(&*second.0, offset, &second.1).await });
            }
            ProbeRequest::Offsets { excluded, partitions } => {
                probes.spawn(probe_log_ends(shared, excluded, partitions));
            }
        }
    }
}
