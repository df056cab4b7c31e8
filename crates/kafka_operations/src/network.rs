//! The trait `Network`, through which this crate gets connections to brokers, the time, and tasks.

use std::future::Future;
use std::time::Duration;

use futures::future::BoxFuture;
use kafka_protocol::ResponseError;

use super::request::{Reply, Request, is_denial};
use tanist_model::basics::ids::{BrokerId, Term};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::failover::observation::{Fact, ProbeError};

/// One node's way to the brokers. Production opens TCP connections, and the simulator asks its
/// model of a cluster.
pub trait Network: Send + Sync + 'static {
    /// Dropping it closes the connection.
    type Connection: Send + Sync;

    /// Returns how many addresses of brokers the settings name.
    fn bootstrap_count(&self) -> usize;

    /// Returns whether a reply has named the address of this broker.
    fn has_address(&self, broker: BrokerId) -> bool;

    /// Opens a connection and pings the broker on it.
    fn connect(
        &self,
        peer: Peer,
        purpose: Purpose,
        within: Duration,
    ) -> impl Future<Output = Result<(Self::Connection, Pong), CallError>> + Send;

    /// Sends a request and waits for the reply.
    ///
    /// Requests are written in the order in which their futures are first polled, without waiting
    /// for earlier replies. If there is no reply in time, the connection takes no more requests,
    /// even if the caller has stopped waiting. It closes when no other request waits on it.
    fn call(
        &self,
        connection: &Self::Connection,
        request: Request,
        within: Duration,
    ) -> impl Future<Output = Result<Reply, CallError>> + Send;

    fn is_open(&self, connection: &Self::Connection) -> bool;

    /// Waits until the connection has closed.
    fn closed(&self, connection: &Self::Connection) -> impl Future<Output = Cause> + Send;

    fn now(&self) -> Timestamp;

    fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send;

    /// Starts a task. It ends at the latest when the node stops.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Does work that grows with the cluster, without delaying the pings and timers of other tasks.
    fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send;

    /// Passes a fact to the node.
    fn report(&self, fact: Fact) -> impl Future<Output = ()> + Send;

    /// Returns whether this node leads the trio in this term.
    fn leads(&self, term: Term) -> bool;
}

/// Where a connection goes: to a broker whose address Kafka has named, or to a bootstrap address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    Broker(BrokerId),
    /// The address with this index in the settings.
    Bootstrap(usize),
}

/// What a connection is for. Kafka serves one request per connection at a time, so a slow request
/// would delay the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    Pings,
    ClusterMetadata,
    /// For the metadata of a few topics. These requests must not wait behind a reading of a whole
    /// large cluster.
    NamedTopics,
    MetadataLag,
    Offsets,
    /// Reassignments and the settings of topics.
    Background,
    /// For `DescribeLogDirs`, which blocks while a disk hangs. This connection is mostly idle, so
    /// it also carries the reads of the broker's settings, and of the settings that a step reads at
    /// the same time as its metadata.
    LogDirs,
    /// Only to see whether the broker accepts another connection.
    NewConnection,
    /// The last check that a broker is dead, before it is unregistered.
    SignOfLife,
    /// For the metadata that a step reads from a slow broker, at the same time as its other
    /// requests.
    StepMetadata,
    /// The steps of plans. All other connections refuse every request that changes Kafka.
    Steps,
}

/// The response to a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pong {
    pub sent_at: Timestamp,
    pub round_trip: Duration,
    /// How long the broker reads nothing more from this connection, because a quota was exceeded.
    pub throttled_for: Option<Duration>,
    pub release: KafkaRelease,
}

/// Why a connection could not be opened, or a request has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct CallError {
    pub cause: Cause,
    /// Whether the request may have reached the broker. If so, a change may have taken effect: read
    /// the state back, and do not send the request again.
    pub may_have_arrived: bool,
    pub message: String,
}

/// The kind of a [`CallError`]. It does not say whether the request has reached the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    ConnectionRefused,
    ConnectTimedOut,
    /// The broker did not respond within this time.
    NoResponse(Duration),
    /// The broker has closed the connection.
    Closed,
    /// Kafka has refused the whole request.
    Kafka(ResponseError),
    /// Something else, which may say nothing about the broker.
    Other(ProbeError),
}

impl CallError {
    /// Creates the error of a request that has certainly not reached the broker.
    pub fn not_sent(cause: Cause, message: String) -> Self {
        Self {
            cause,
            may_have_arrived: false,
            message,
        }
    }

    /// Creates the error of a request that may have reached the broker, and may have taken effect.
    pub fn sent(cause: Cause, message: String) -> Self {
        Self {
            cause,
            may_have_arrived: true,
            message,
        }
    }
}

impl From<Cause> for ProbeError {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Other(error) => error,
            Cause::Kafka(code) if is_denial(code) => Self::Denied,
            Cause::Kafka(ResponseError::UnsupportedVersion) => Self::Unsupported,
            _ => Self::NoResponse,
        }
    }
}
