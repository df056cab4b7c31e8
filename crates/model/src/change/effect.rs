//! What a change has done: measured before its first step, and again some minutes after its end.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::BrokerId;
use crate::basics::time::Millis;

/// The figures of a cluster that a change can make better or worse.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Measurement {
    /// The highest number of partitions that a broker leads, in percent of the mean over all
    /// brokers.
    pub leaders_percent: Option<u32>,
    /// The broker to which producers write the most bytes, and its traffic in percent of the mean.
    /// `None` if producers write so little that it does not matter.
    pub busiest_broker: Option<(BrokerId, u32)>,
    pub fullest_disk_percent: Option<u8>,
    /// The fewest racks over which the replicas of any partition of the change are spread. `None`
    /// if Kafka knows no racks.
    pub racks: Option<u32>,
    /// How many partitions refuse writes with `acks=all`.
    pub refusing_writes: u32,
    /// How many partitions have a replica that is not in sync.
    pub under_replicated: u32,
}

/// Measurements of the cluster before and after a change, and what has become worse.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeEffect {
    pub before: Measurement,
    pub after: Measurement,
    /// From the first step to the end.
    #[serde(with = "Millis", rename = "took_ms")]
    pub took: Duration,
    /// The size of the new replicas. `None` if there are none, or if the size of one is unknown.
    pub moved_bytes: Option<u64>,
    /// Empty if nothing is worse than before.
    pub worse: Vec<Worsening>,
}

/// What is worse after a change than before it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Worsening {
    /// More partitions refuse writes with `acks=all`.
    RefusingWrites,
    /// More partitions have a replica that is not in sync.
    UnderReplicated,
    /// The change has given a broker more partitions to lead, and that broker is now much busier
    /// than any broker was before.
    BusierBroker,
}
