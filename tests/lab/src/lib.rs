//! Real Kafka clusters and real faults for tests, the demo and benchmarks. Not part of the released
//! program.
//!
//! A [`Cluster`] runs Kafka processes on this machine. Most of their connections
//! go through proxies that can cut, freeze, delay or limit them. A [`Fault`] describes what to
//! break, and [`client`] measures what clients notice. A cluster can also run on [`hosts`].
//! A [`Testbed`] has the steps that most tests on a cluster need.
//!
//! # Example
//!
//! Plan a topic whose two partitions both lose their leader if broker 2 fails.
//! [`Cluster::create_topic`] would create it in a running cluster.
//!
//! ```
//! use tanist_lab::{BrokerId, TopicPlan};
//!
//! let [b1, b2, b3] = [1, 2, 3].map(BrokerId);
//! let topic = TopicPlan::led_by("orders", b2, 2, &[b1, b2, b3]);
//!
//! assert_eq!(topic.replicas, [[b2, b1, b3], [b2, b1, b3]]);
//! ```

pub mod admin;
pub mod bench;
pub mod cli;
pub mod client;
pub mod cluster;
pub mod control;
pub mod demo;
pub mod differential;
pub mod error;
pub mod hosts;
pub mod kdc;
pub mod link;
pub mod options;
pub mod readers;
pub mod requests;
pub mod secrets;
pub mod trio;

mod audit_records;
mod disk;
mod fault_injection;
mod folder;
mod format;
mod forward;
mod haproxy;
mod jars;
mod links;
mod model_server;
mod process;
mod reserved_port;
mod settings;
mod testbed;
mod wait;

pub use admin::{AdminClient, TopicPlan};
pub use cluster::Cluster;
pub use error::LabError;
pub use haproxy::HaproxyOptions;
pub use hosts::{Host, Site};
pub use model_server::ModelServer;
pub use options::{
    Authentication, Authorization, ClusterOptions, DiskKind, KafkaTimeouts, KraftMode, NetworkKind,
};
pub use requests::LabRequests;
pub use tanist_model::basics::ids::{BrokerId, ControllerId, NodeId};
pub use tanist_sim::kafka::fault::{
    AffectedListeners, Direction, Fault, FaultKind, FaultTarget, Listener, TANIST_NODES,
};
pub use tanist_sim::kafka::protocol::Acks;
pub use testbed::Testbed;
