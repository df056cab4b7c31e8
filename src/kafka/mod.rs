//! Access to Kafka, written once for production and the simulator.
//!
//! The code here decides which broker gets a request, what to check before a change, and what a missing
//! reply means. It reaches Kafka only through the traits [`Client`] and [`probe::ProbeClient`]: the adapters implement them
//! with TCP connections, the simulator with a model of a cluster.
//!
//! To add a change, add a variant to [`Request`], convert it in `adapters/kafka/client.rs`, and answer it in
//! `sim/kafka/admin.rs`. To add a probe, add a method to [`probe::ProbeClient`], and implement it in
//! `adapters/kafka/probe/requests.rs` and `sim/probe_client.rs`.

mod change;
mod client;
pub mod peer_selector;
pub mod preflight;
pub mod probe;
pub mod rate_limiter;
mod request;
mod step_sender;
pub mod timing;

pub use client::{CallError, Client};
pub use request::{
    ElectionKind, NewSettings, OngoingReassignment, Reassignment, ReplicationFactorChange, Reply, Request, is_denial,
};
pub use step_sender::{ApplyError, ReadBackResult, StepSender};
