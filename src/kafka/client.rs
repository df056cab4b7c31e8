//! What the shared code needs from its surroundings: connections to Kafka, the time, and this node's role.

use std::collections::BTreeSet;
use std::fmt;
use std::future::Future;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::request::{Reply, Request};
use crate::model::ids::{BrokerId, Term};
use crate::model::time::Timestamp;

/// One node's connections to Kafka. Production opens TCP connections, the simulator asks its model of a cluster.
pub trait Client: Send + Sync {
    /// Identifies a broker.
    type Peer: fmt::Debug + Clone + PartialEq + Send + Sync;

    /// Returns the known brokers except these.
    fn brokers(&self, excluded: &BTreeSet<BrokerId>) -> Vec<Self::Peer>;

    /// Returns a broker, if its address is known.
    fn broker(&self, id: BrokerId) -> Option<Self::Peer>;

    /// Opens a connection, unless there is one.
    fn connect(&self, peer: &Self::Peer, within: Duration) -> impl Future<Output = Result<(), CallError>> + Send;

    /// Sends a request on the open connection and waits for the reply. If there is none in time, closes the connection.
    fn call(
        &self,
        peer: &Self::Peer,
        request: Request,
        within: Duration,
    ) -> impl Future<Output = Result<Reply, CallError>> + Send;

    /// Returns whether the broker answers on a new connection.
    fn is_alive(&self, broker: BrokerId, within: Duration) -> impl Future<Output = bool> + Send;

    fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send;

    fn now(&self) -> Timestamp;

    /// Returns whether this node leads the trio in this term.
    fn leads(&self, term: Term) -> bool;
}

/// Why a request has no reply. Each variant tells the caller what to do next.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Nothing was sent. Ask another broker.
    #[error("{0}")]
    NotSent(String),
    /// Kafka refused the whole request. The code tells what to do.
    #[error("{message}")]
    Refused { code: ResponseError, message: String },
    /// The request may have taken effect. Read the state back, and do not send the request again.
    #[error("{0}")]
    Unanswered(String),
}
