//! What was read from a cluster at one moment.
//!
//! The lab fills these values from the metadata log and from Kafka's responses to clients. The
//! model's tests fill them from the simulated cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::action::Action;
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::BrokerState;

/// What was read from a real or simulated cluster at one stage of a batch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Reading {
    /// The changes of each registration since the last reading. The current state is the last
    /// entry, so lists are not empty unless the broker was never registered.
    pub registrations: BTreeMap<BrokerId, Vec<ObservedRegistration>>,
    /// Each broker's position in the metadata log, according to `DescribeQuorum`.
    pub metadata_lag: BTreeMap<BrokerId, MetadataLag>,
    /// The brokers that each broker lists in its metadata.
    pub listed_brokers: BTreeMap<BrokerId, Result<BTreeSet<BrokerId>, ReadError>>,
    pub cells: BTreeMap<Action, CellReading>,
}

/// One state of a broker's registration in the metadata log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObservedRegistration {
    pub state: BrokerState,
    /// The broker epoch, or `None` if the broker is not registered.
    pub epoch: Option<i64>,
}

/// Whether a broker keeps up with the metadata log, according to `DescribeQuorum`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetadataLag {
    CaughtUp,
    /// The broker lags for longer than one metadata record.
    Lagging,
    /// `DescribeQuorum` does not list the broker.
    NotListed,
}

/// Why a request to a broker gave no result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    Refused,
    TimedOut,
    Kafka(String),
}

/// What was read about one cell's partition, from the metadata log and from each broker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CellReading {
    /// The changes since the last reading, oldest first. Empty if nothing has changed.
    pub states: Vec<ObservedPartition>,
    pub reassignment: Option<ReassignmentProgress>,
    pub views: BTreeMap<BrokerId, Result<ReportedPartition, ReadError>>,
    pub acks_one: BTreeMap<BrokerId, Result<(), ReadError>>,
    pub acks_all: BTreeMap<BrokerId, Result<(), ReadError>>,
    pub log_end_offsets: BTreeMap<BrokerId, Result<i64, ReadError>>,
}

/// One state of a partition in the metadata log, which may be its deletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObservedPartition {
    Exists(PartitionMetadata),
    Deleted,
}

/// A partition as the controllers have recorded it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMetadata {
    pub leader: Option<BrokerId>,
    pub leader_epoch: i32,
    /// Counts the changes of the partition.
    pub partition_epoch: i32,
    pub replicas: Vec<BrokerId>,
    pub isr: BTreeSet<BrokerId>,
    pub elr: BTreeSet<BrokerId>,
}

/// The replicas that a running reassignment adds and removes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReassignmentProgress {
    pub adding: BTreeSet<BrokerId>,
    pub removing: BTreeSet<BrokerId>,
}

/// A partition as one broker describes it to clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedPartition {
    pub leader: Option<BrokerId>,
    pub leader_epoch: Option<i32>,
    pub isr: BTreeSet<BrokerId>,
    pub offline: BTreeSet<BrokerId>,
}
