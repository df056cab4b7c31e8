//! The Kafka protocol: connections, typed requests and typed errors.
//!
//! A [`Connection`] belongs to one listener of one broker or controller. It does not route, retry
//! or cache. The caller chooses the node, sets a time limit for each request, and learns from
//! [`WireError`] what to do next.
//!
//! Requests are encoded by the crate `kafka-protocol`, but responses are decoded here. That crate
//! lets an array claim one element for each received byte, so an invalid length can allocate many
//! times the size of the response. [`reader`] knows the smallest size of each element. A test
//! compares Tanist's decoders with that crate's encoders.

mod acls;
mod admin;
mod api;
mod certificates;
mod cluster;
mod connection;
mod error;
pub mod fake_broker;
mod fetch;
mod groups;
mod kerberos;
mod leader_epochs;
mod link;
mod log_dirs;
mod metadata;
mod oauth;
mod offsets;
mod quorum;
pub mod reader;
mod reassignments;
mod sasl;
mod security;
mod tls;
mod tokens;
mod topics;
mod traffic;
mod transport;
mod versions;

#[cfg(test)]
mod certificate_tests;
#[cfg(test)]
mod decoding_tests;
#[cfg(test)]
mod samples;
#[cfg(test)]
mod security_tests;
#[cfg(test)]
mod tests;

pub use kafka_protocol::ResponseError;

pub use admin::{Altered, Configured, Setting, Settings, TopicOutcome};
pub use api::{AccessMode, Api, Touch, Versions};
pub use cluster::{Allowed, ClusterView, Operation, RegisteredBroker};
pub use connection::{Connection, Decoded, Decoder, Options, Response};
pub use error::{CloseReason, Closed, Obstacle, Sent, WireError};
pub use fetch::{ReplicaEpochEnd, ReplicaTransactions};
pub use groups::{Commits, GroupProtocol, ListedGroup, Members, PerGroup};
pub use kerberos::KerberosOptions;
pub use log_dirs::{HostedReplica, LogDir};
pub use metadata::{BrokerNode, MetadataView, PartitionView, TopicFilter, TopicView};
pub use oauth::{ClientEncoding, TokenOptions};
pub use offsets::{EndOffset, FoundRecord, LogPoint, ReplicaSide};
pub use quorum::{Quorum, QuorumNode, QuorumReplica};
pub use reader::Malformed;
pub use reassignments::{Order, Reassigning, millis, topic_name};
pub use sasl::salt_password;
pub use security::{
    AuthenticationError, HostNameCheck, Reword, SaslOptions, Security, SecurityOptions, TlsOptions,
};
pub use tanist_kafka_operations::{ElectionKind, ReplicationFactorChange, is_denial};
pub use tls::certificate_file_expiry;
pub use tokens::Issuer;
pub use traffic::Traffic;
pub use transport::Endpoint;
pub use versions::Features;

/// The section of the settings that error messages name.
const SECTION: &str = "kafka.brokers_security";

/// A partition, identified by topic name and number as in Kafka's admin requests.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    /// Names a partition by its topic and its number, which counts from 0.
    pub fn new(topic: impl Into<String>, partition: i32) -> Self {
        Self {
            topic: topic.into(),
            partition,
        }
    }
}

/// The response about one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionOutcome {
    pub partition: TopicPartition,
    /// `None` means success.
    pub error: Option<ResponseError>,
    /// The error message of the broker, only for display.
    pub message: Option<String>,
}
