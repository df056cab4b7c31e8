//! Tanist's Kafka client: the wire protocol, and the TCP network for the code in
//! [`tanist_kafka_operations`].
//!
//! That crate decides what to send to which broker. This one opens the connections, encodes each
//! request and decodes its response. [`KafkaProbe::start`] puts the two together.

mod groups;
mod requests;
mod tcp;
#[cfg(test)]
mod tests {
    mod probe;
    mod steps;
}
mod metadata;
pub mod wire;

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

pub use self::groups::GroupReader;
pub use self::tcp::TcpNetwork;
use self::wire::{Endpoint, Options};
use tanist_kafka_operations::timing::PollIntervals;
use tanist_kafka_operations::{Client, Network, ReadSizes, StepSender};
use tanist_model::basics::ids::{ClusterId, Listener, Term};
use tanist_model::basics::node_role::NodeRole;
use tanist_model::failover::observation::{Observation, ProbeRequest};

/// The most observations that wait in the queue. A large cluster fills it in some seconds.
const OBSERVATIONS_MAX: usize = 1_024;

/// Which cluster a [`KafkaProbe`] observes, how it connects, and how often it asks.
pub struct KafkaOptions {
    /// The first brokers to connect to.
    pub bootstrap: Vec<Endpoint>,
    /// How connections are opened. The access mode applies only to the steps of plans; probes can
    /// never change Kafka.
    pub connect: Options,
    /// The ID of the cluster. If it is not set, the first cluster that responds is accepted.
    pub cluster: Option<ClusterId>,
    pub intervals: PollIntervals,
    /// This node's role in the trio. Only the trio leader sends steps.
    pub role: watch::Receiver<NodeRole>,
}

impl KafkaOptions {
    /// Returns the options of a node that does not lead.
    pub fn new(bootstrap: Vec<Endpoint>, connect: Options) -> Self {
        let role = watch::channel(NodeRole::Leaderless(Term(0))).1;
        Self {
            bootstrap,
            connect,
            cluster: None,
            intervals: PollIntervals::default(),
            role,
        }
    }
}

/// Observes one Kafka cluster. Dropping it stops its tasks.
pub struct KafkaProbe {
    pub client: Arc<Client<TcpNetwork>>,
    observations: mpsc::Receiver<Observation>,
    _tasks: DropGuard,
}

/// Sends the steps of plans to a real cluster. [`KafkaProbe::start_actuator`] creates it.
pub type KafkaActuator = StepSender<TcpNetwork>;

impl KafkaProbe {
    /// Starts to observe. Call this within a tokio runtime.
    pub fn start(options: KafkaOptions) -> Self {
        let (sender, observations) = mpsc::channel(OBSERVATIONS_MAX);
        let stop = CancellationToken::new();
        let intervals = options.intervals;
        let client = Client::new(
            TcpNetwork::new(options, sender, stop.clone()),
            intervals,
            ReadSizes::default(),
            Listener::clients(),
        );
        client.start_probes();
        Self {
            client,
            observations,
            _tasks: stop.drop_guard(),
        }
    }

    /// Returns an actuator for the brokers that this probe finds, and keeps its connections open.
    pub fn start_actuator(&self) -> Arc<KafkaActuator> {
        let actuator = Arc::new(StepSender::new(Arc::clone(&self.client)));
        let connected = Arc::clone(&actuator);
        self.client
            .network
            .spawn(Box::pin(async move { connected.keep_connected().await }));
        actuator
    }

    /// Sends an extra query outside the normal polling. Does not block.
    pub fn request(&self, request: ProbeRequest) {
        self.client.probe_now(request);
    }

    /// Returns the next observation, or `None` once the probe has stopped.
    pub async fn next(&mut self) -> Option<Observation> {
        self.observations.recv().await
    }
}
