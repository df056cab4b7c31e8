//! What was read from a cluster at one moment.
//!
//! The lab fills these values from the metadata log and from Kafka's answers to clients. The
//! model's tests fill them from the simulated cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::action::Action;
use tanist_model::ids::BrokerId;
use tanist_model::topology::BrokerState;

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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObservedRegistration {
    pub state: BrokerState,
    /// The broker epoch, or `None` if the broker is not registered.
    pub epoch: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetadataLag {
    CaughtUp,
    /// The broker lags for longer than one metadata record.
    Lagging,
    /// `DescribeQuorum` does not list the broker.
    NotListed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    Refused,
    TimedOut,
    Kafka(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CellReading {
    /// The changes since the last reading, oldest first. Empty if nothing has changed.
    pub states: Vec<ObservedPartition>,
    pub reassignment: Option<ReassignmentProgress>,
    pub views: BTreeMap<BrokerId, Result<ReportedPartition, ReadError>>,
    pub acks_one: BTreeMap<BrokerId, Result<(), ReadError>>,
    pub acks_all: BTreeMap<BrokerId, Result<(), ReadError>>,
    pub log_ends: BTreeMap<BrokerId, Result<i64, ReadError>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObservedPartition {
    Exists(PartitionMetadata),
    Deleted,
}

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

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReassignmentProgress {
    pub adding: BTreeSet<BrokerId>,
    pub removing: BTreeSet<BrokerId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedPartition {
    pub leader: Option<BrokerId>,
    pub leader_epoch: Option<i32>,
    pub isr: BTreeSet<BrokerId>,
    pub offline: BTreeSet<BrokerId>,
}
