//! The read-only connections to all known brokers, and the channel for observations.
//!
//! Locks are never held across an `await`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, mpsc};

use super::options::ProbeOptions;
use super::reusable_connection::ReusableConnection;
use crate::adapters::clock;
use crate::adapters::kafka::lock;
use crate::adapters::kafka::wire::{CloseReason, Endpoint, Obstacle, Options, Rights, WireError};
use crate::kafka::probe::ProbeState;
use crate::model::ids::{BrokerId, ClusterId};
use crate::model::observation::{Fact, Observation, ProbeError};
use crate::model::topology::Topology;

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) id: BrokerId,
    pub(super) endpoint: Endpoint,
    pub(super) topology: ReusableConnection,
    pub(super) metadata_lag: ReusableConnection,
    pub(super) offsets: ReusableConnection,
    pub(super) background: ReusableConnection,
    pub(super) log_dirs: ReusableConnection,
}

impl Broker {
    fn new(id: BrokerId, endpoint: Endpoint, options: &Options) -> Self {
        let new_connection = || ReusableConnection::new(endpoint.clone(), options.clone());
        Self {
            id,
            topology: new_connection(),
            metadata_lag: new_connection(),
            offsets: new_connection(),
            background: new_connection(),
            log_dirs: new_connection(),
            endpoint,
        }
    }
}

#[derive(Debug)]
pub(super) struct KafkaReader {
    pub(super) options: ProbeOptions,
    /// What the probes know together.
    pub(super) state: ProbeState,
    /// Wakes the task that starts and stops the tasks of each broker.
    pub(super) brokers_changed: Notify,
    observations: mpsc::Sender<Observation>,
    cache: Mutex<ClusterCache>,
}

#[derive(Debug, Default)]
struct ClusterCache {
    brokers: BTreeMap<BrokerId, Arc<Broker>>,
    cluster: Option<ClusterId>,
}

impl KafkaReader {
    pub(super) fn new(options: ProbeOptions, observations: mpsc::Sender<Observation>) -> Self {
        let cache = ClusterCache { cluster: options.cluster.clone(), ..ClusterCache::default() };
        Self {
            state: ProbeState::new(options.intervals, options.listener.clone()),
            options,
            brokers_changed: Notify::new(),
            observations,
            cache: Mutex::new(cache),
        }
    }

    /// Counts a request that is sent at once.
    pub(super) fn count_request(&self, broker: &Broker) {
        self.state.count_request(broker.id, clock::timestamp());
    }

    /// Sends an observation to the driver. Waits while its queue is full.
    pub(super) async fn report(&self, fact: Fact) {
        // The receiver is only closed while the probe is being dropped.
        let _ = self.observations.send(Observation { at: clock::timestamp(), fact }).await;
    }

    /// Returns the options for new connections to brokers, which are always read-only.
    pub(super) fn connection_options(&self) -> Options {
        read_only(&self.options, &self.options.connect)
    }

    /// Stores the addresses of brokers. A broker with a new address gets new connections.
    pub(super) fn learn_brokers(&self, found: impl IntoIterator<Item = (BrokerId, Endpoint)>) {
        let options = self.connection_options();
        let mut changed = false;
        let mut cache = lock(&self.cache);
        for (id, endpoint) in found {
            if cache.brokers.get(&id).is_none_or(|broker| broker.endpoint != endpoint) {
                cache.brokers.insert(id, Arc::new(Broker::new(id, endpoint, &options)));
                self.state.add_broker(id, clock::timestamp());
                changed = true;
            }
        }
        drop(cache);
        if changed {
            self.brokers_changed.notify_one();
        }
    }

    pub(super) fn brokers(&self) -> Vec<Arc<Broker>> {
        lock(&self.cache).brokers.values().cloned().collect()
    }

    pub(super) fn broker(&self, id: BrokerId) -> Option<Arc<Broker>> {
        lock(&self.cache).brokers.get(&id).cloned()
    }

    /// Returns whether an answer comes from the expected cluster. If no ID is configured, the first answer sets it.
    pub(super) fn is_expected_cluster(&self, cluster: &str) -> bool {
        let mut cache = lock(&self.cache);
        cache.cluster.get_or_insert_with(|| ClusterId(cluster.to_owned())).0 == cluster
    }

    /// Stores the topology, and closes the connections to brokers that have left the cluster.
    pub(super) fn learn_topology(&self, topology: &Arc<Topology>) {
        // Hold the lock, so that no other task adds one of these brokers again in between.
        let mut cache = lock(&self.cache);
        let left = self.state.learn_topology(topology);
        if !left.is_empty() {
            cache.brokers.retain(|id, _| !left.contains(id));
            self.brokers_changed.notify_one();
        }
    }
}

fn read_only(options: &ProbeOptions, connect: &Options) -> Options {
    Options { rights: Rights::ReadOnly, connect_within: options.intervals.connect_timeout, ..connect.clone() }
}

pub(super) fn probe_error(error: &WireError) -> ProbeError {
    match error {
        WireError::Unreachable { why, .. } if no_route(*why) => ProbeError::NoRoute,
        WireError::ConnectionCapped { .. } => ProbeError::ConnectionLimit,
        WireError::LoginFailed { error, .. } => ProbeError::LoginFailed(error.failure),
        WireError::Closed { reason: CloseReason::LoginFailed(failure), .. } => ProbeError::LoginFailed(*failure),
        WireError::Denied { .. } => ProbeError::Denied,
        WireError::Unsupported { .. } | WireError::Unsendable { .. } | WireError::ReadOnly { .. } => {
            ProbeError::Unsupported
        }
        WireError::Malformed { .. } => ProbeError::Malformed,
        WireError::Unreachable { .. }
        | WireError::Unanswered { .. }
        | WireError::Closed { .. }
        | WireError::Refused { .. } => ProbeError::NoAnswer,
    }
}

/// Returns whether this node has no route to the broker. This says nothing about the broker itself.
pub(super) fn no_route(why: Obstacle) -> bool {
    match why {
        Obstacle::NoAddress => true,
        // `HostUnreachable` means that the broker's own host does not answer.
        Obstacle::Network(kind) => kind != ErrorKind::HostUnreachable,
        Obstacle::Refused | Obstacle::ConnectTimedOut | Obstacle::NeverItsTurn | Obstacle::Crowded => false,
    }
}
