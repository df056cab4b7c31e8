//! One node's connections to the brokers. The probes and the sender of steps share them.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::future::{Either, select};
use futures::stream::FuturesUnordered;

use super::known_cluster::KnownCluster;
use super::network::{CallError, Cause, Network, Peer, Purpose};
use super::read_schedule::{ReadSchedule, ReadSizes};
use super::request::{Reply, Request};
use super::timing::PollIntervals;
use tanist_model::basics::ids::{BrokerId, Listener};
use tanist_model::failover::observation::ProbeError;
use tanist_model::kafka::metadata::ClusterMetadata;

type Connections<C> = BTreeMap<(BrokerId, Purpose), Arc<C>>;

/// One node's Kafka client. It runs the probes, remembers what they learn about the cluster, and
/// reuses one connection for each broker and [`Purpose`].
pub struct Client<N: Network> {
    pub network: N,
    pub(super) intervals: PollIntervals,
    pub(super) sizes: ReadSizes,
    /// The listener that all connections use.
    pub(super) listener: Listener,
    pub(super) known: KnownCluster,
    schedule: Mutex<ReadSchedule>,
    /// Held while a reading is merged into the known metadata, so that two concurrent readings do
    /// not overwrite each other.
    pub(super) merging: futures::lock::Mutex<()>,
    connections: Mutex<Connections<N::Connection>>,
}

impl<N: Network> Client<N> {
    /// Opens no connection yet.
    pub fn new(
        network: N,
        intervals: PollIntervals,
        sizes: ReadSizes,
        listener: Listener,
    ) -> Arc<Self> {
        Arc::new(Self {
            network,
            intervals,
            sizes,
            listener,
            known: KnownCluster::default(),
            schedule: Mutex::default(),
            merging: futures::lock::Mutex::default(),
            connections: Mutex::default(),
        })
    }

    /// Returns the brokers that this node watches.
    pub fn brokers(&self) -> Vec<BrokerId> {
        self.known.brokers()
    }

    pub(super) fn schedule(&self) -> MutexGuard<'_, ReadSchedule> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connections(&self) -> MutexGuard<'_, Connections<N::Connection>> {
        // The connections stay valid if a task panics.
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the connection for this purpose, and opens it if necessary.
    pub(super) async fn connection(
        &self,
        broker: BrokerId,
        purpose: Purpose,
        within: Duration,
    ) -> Result<Arc<N::Connection>, CallError> {
        if let Some(open) = self.existing_connection(broker, purpose) {
            return Ok(open);
        }

        let connection = Arc::new(self.open(broker, purpose, within).await?);
        self.connections()
            .insert((broker, purpose), Arc::clone(&connection));
        Ok(connection)
    }

    /// Returns the connection for this purpose if it is open already.
    pub(super) fn existing_connection(
        &self,
        broker: BrokerId,
        purpose: Purpose,
    ) -> Option<Arc<N::Connection>> {
        let known = self.connections().get(&(broker, purpose)).cloned();
        known.filter(|known| self.network.is_open(known))
    }

    /// Lets later requests use a new connection. The old one stays open for as long as a task holds
    /// it.
    pub(super) fn retire_connection(&self, broker: BrokerId, purpose: Purpose) {
        self.connections().remove(&(broker, purpose));
    }

    /// Opens a connection that belongs to the caller.
    pub(super) async fn open(
        &self,
        broker: BrokerId,
        purpose: Purpose,
        within: Duration,
    ) -> Result<N::Connection, CallError> {
        let connect = self.network.connect(Peer::Broker(broker), purpose, within);
        let Some(opened) = self.within(within, connect).await else {
            let message = format!("{broker} accepted no connection within {within:?}");
            return Err(CallError::not_sent(Cause::ConnectTimedOut, message));
        };

        let (connection, greeting) = opened?;
        self.known.learn_release(broker, greeting.release);
        Ok(connection)
    }

    /// Connects if necessary, and sends a request that changes nothing. Connecting and the request
    /// each get the whole time limit. With a shared limit, every attempt to reconnect could time
    /// out on a slow network.
    pub(super) async fn ask(
        &self,
        broker: BrokerId,
        purpose: Purpose,
        request: Request,
        within: Duration,
    ) -> Result<Reply, CallError> {
        let connection = self.connection(broker, purpose, within).await?;
        self.network.call(&connection, request, within).await
    }

    /// Like [`Self::ask`], with the time limit and the errors of probes.
    pub(super) async fn probe(
        &self,
        broker: BrokerId,
        purpose: Purpose,
        request: Request,
    ) -> Result<Reply, ProbeError> {
        self.ask(broker, purpose, request, self.intervals.request_timeout)
            .await
            .map_err(|error| error.cause.into())
    }

    /// Asks all addresses in the settings at the same time which brokers the cluster has.
    pub async fn find_brokers(&self) -> Result<(), ProbeError> {
        let mut replies: FuturesUnordered<_> = (0..self.network.bootstrap_count())
            .map(|index| self.describe_cluster(Peer::Bootstrap(index)))
            .collect();

        let mut last_error = ProbeError::NoResponse;
        while let Some(reply) = replies.next().await {
            match reply {
                Ok(Reply::Cluster { registered, .. }) => {
                    self.known
                        .add_brokers(registered.into_keys(), self.network.now());
                    return Ok(());
                }
                Ok(_) => last_error = ProbeError::Malformed,
                Err(error) => last_error = error.cause.into(),
            }
        }

        Err(last_error)
    }

    /// Asks for the registered brokers, on a new connection.
    async fn describe_cluster(&self, peer: Peer) -> Result<Reply, CallError> {
        let (connection, _) = self
            .network
            .connect(
                peer,
                Purpose::ClusterMetadata,
                self.intervals.connect_timeout,
            )
            .await?;

        let within = self.intervals.request_timeout;
        self.network
            .call(&connection, Request::DescribeCluster, within)
            .await
    }

    /// Stores the metadata, adds new brokers, and closes the connections to those that have left
    /// the cluster.
    pub(super) fn learn_metadata(&self, metadata: &Arc<ClusterMetadata>) {
        let brokers = metadata
            .brokers
            .keys()
            .copied()
            .filter(|broker| self.network.has_address(*broker));
        self.known.add_brokers(brokers, self.network.now());

        let left = self.known.learn_metadata(metadata);
        self.connections()
            .retain(|(broker, _), _| !left.contains(broker));
    }

    /// Returns the output of a future, or `None` if it takes longer than this.
    pub(super) async fn within<T>(
        &self,
        span: Duration,
        future: impl Future<Output = T> + Send,
    ) -> Option<T> {
        match select(pin!(future), pin!(self.network.sleep(span))).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }
}
