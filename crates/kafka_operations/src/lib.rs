//! Tanist's operations on Kafka: the probes that read it, and the steps that change it. They are
//! written once for production and the simulator.
//!
//! The code here decides which broker gets a request, what to check before a change, and what a
//! missing reply means. It reaches Kafka only through the trait [`Network`]: `tanist_kafka_client`
//! implements it with TCP connections, and the simulator with a model of a cluster.
//!
//! To add a request, add a variant to [`Request`], and handle it in both implementations.

mod change;
mod client;
mod fast_failover;
mod known_cluster;
mod network;
mod peer_selector;
pub mod preflight;
mod probe;
mod rate_limiter;
pub mod read_cost;
mod read_schedule;
mod recovery;
mod request;
mod step_sender;
pub mod timing;

pub use client::Client;
pub use network::{CallError, Cause, Network, Peer, Pong, Purpose};
pub use read_schedule::ReadSizes;
pub use request::{
    ElectionKind, FetchedEpochEnd, NewSettings, OngoingReassignment, Reassignment,
    ReplicationFactorChange, Reply, Request, TopicSettings, is_denial,
};
pub use step_sender::{Applied, ApplyError, ReadBackResult, StepSender};
