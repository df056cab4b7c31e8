//! The probes, written once for production and the simulator. They read the cluster, and report what they observe or why
//! they cannot observe something.
//!
//! Each probe runs in a task of its own and uses its own connections, so a broker that hangs does not delay the others.

mod metadata_lag;
mod new_connections;
mod pings;
mod replicas;
mod state;
mod topology;
mod wakeup;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};

use crate::model::ids::{BrokerId, Offset, PartitionId, TopicId};
use crate::model::observation::{BrokerSettings, Fact, LogDirsReading, LogEnd, ProbeError, ProbeKind, QuorumReading};
use crate::model::time::Timestamp;
use crate::model::topology::{OngoingReassignment, Topology};

pub use metadata_lag::{MetadataLagProbe, Urgency};
pub use new_connections::watch_new_connections;
pub use pings::{PingConnection, PingError, Pong, watch_pings};
pub use replicas::{probe_log_ends, watch_log_dirs, watch_log_ends};
pub use state::ProbeState;
pub use topology::{probe_reassignments, probe_topology, watch_reassignments_and_settings, watch_topology};
pub use wakeup::Wakeup;

/// One node's read-only access to Kafka. Each kind of request has its own connection to each broker.
pub trait ProbeClient: Send + Sync + Sized + 'static {
    type Connection: PingConnection;

    fn state(&self) -> &ProbeState;

    fn now(&self) -> Timestamp;

    fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send;

    /// Runs these tasks at the same time, and returns when all have ended.
    fn run_together(&self, tasks: Vec<BoxFuture<'static, ()>>) -> impl Future<Output = ()> + Send;

    /// Passes a fact to the node.
    fn report(&self, fact: Fact) -> impl Future<Output = ()> + Send;

    /// Stores the topology, and closes the connections to brokers that have left the cluster.
    fn learn_topology(&self, topology: &Arc<Topology>);

    /// Finds brokers at the addresses in the settings.
    fn find_first_brokers(&self) -> impl Future<Output = Result<(), ProbeError>> + Send;

    /// Reads the cluster as one broker sees it, and stores the addresses of new brokers.
    fn read_metadata(&self, broker: BrokerId) -> impl Future<Output = Result<MetadataView, ProbeError>> + Send;

    fn read_reassignments(
        &self,
        broker: BrokerId,
    ) -> impl Future<Output = Result<BTreeMap<PartitionId, OngoingReassignment>, ProbeError>> + Send;

    fn read_topic_settings(
        &self,
        broker: BrokerId,
        topics: BTreeSet<TopicId>,
    ) -> impl Future<Output = Result<TopicSettings, ProbeError>> + Send;

    /// Opens a connection to a broker that carries nothing but pings.
    fn open_for_pings(&self, broker: BrokerId) -> impl Future<Output = Result<Self::Connection, PingError>> + Send;

    /// Opens a connection as a client would, and closes it again.
    fn try_connection(&self, broker: BrokerId) -> impl Future<Output = Result<(), ProbeError>> + Send;

    /// Reads the log ends of a broker's replicas, and the high watermarks of partitions that it leads.
    fn read_offsets(
        &self,
        broker: BrokerId,
        hosted: Vec<PartitionId>,
        led: Vec<PartitionId>,
    ) -> impl Future<Output = Result<ReplicaOffsets, ProbeError>> + Send;

    fn read_log_dirs(&self, broker: BrokerId) -> impl Future<Output = Result<LogDirsReading, ProbeError>> + Send;

    /// Reads the throttles, and the settings that people can change.
    fn read_broker_settings(&self, broker: BrokerId)
    -> impl Future<Output = Result<BrokerSettings, ProbeError>> + Send;

    /// Reads the positions of all brokers and controllers in the metadata log. Only the active controller knows them;
    /// brokers ask it.
    fn read_quorum(&self, broker: BrokerId) -> impl Future<Output = Result<QuorumReading, ProbeError>> + Send;
}

/// The topology as one broker sees it. It may lack `min.insync.replicas`, reassignments and unregistered brokers.
#[derive(Debug)]
pub struct MetadataView {
    pub topology: Arc<Topology>,
    /// Whether the broker lists fenced brokers (Kafka 4.0 and later).
    pub includes_fenced: bool,
}

/// See [`OffsetsReading`](crate::model::observation::OffsetsReading).
#[derive(Debug, Default)]
pub struct ReplicaOffsets {
    pub log_ends: BTreeMap<PartitionId, LogEnd>,
    pub high_watermarks: BTreeMap<PartitionId, Offset>,
}

/// See [`Fact::TopicSettings`].
#[derive(Debug, Default)]
pub struct TopicSettings {
    pub effective: BTreeMap<TopicId, BTreeMap<String, String>>,
    pub own: BTreeMap<TopicId, BTreeMap<String, String>>,
    pub min_isr: BTreeMap<TopicId, u16>,
}

async fn report_error<C: ProbeClient>(client: &C, broker: Option<BrokerId>, probe: ProbeKind, error: ProbeError) {
    client.report(Fact::Unavailable { broker, probe, error }).await;
}

/// Waits while brokers may be taking over leaderships.
async fn wait_for_takeover<C: ProbeClient>(client: &C) {
    let remaining = client.state().takeover_remaining(client.now());
    if !remaining.is_zero() {
        client.sleep(remaining).await;
    }
}

/// Waits until `interval` has passed since `began`.
async fn wait_for_next<C: ProbeClient>(client: &C, began: Timestamp, interval: Duration) {
    client.sleep(interval.saturating_sub(client.now().since(began))).await;
}

/// Returns the output of a future, or `None` if it takes longer than this.
pub async fn within<C: ProbeClient, T>(
    client: &C,
    span: Duration,
    future: impl Future<Output = T> + Send + Unpin,
) -> Option<T> {
    match select(future, pin!(client.sleep(span))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}
