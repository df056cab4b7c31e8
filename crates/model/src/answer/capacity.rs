//! The answer to `tanist capacity`: how large topics are, how much arrives, and when disks are
//! full.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::BrokerId;
use crate::basics::time::OptionalMillis;
use crate::operator::query::Traffic;

/// The answer to `tanist capacity`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CapacityView {
    #[serde(flatten)]
    pub traffic: Traffic,
    /// How much longer the node must measure before it can forecast, which needs the traffic of a
    /// whole day. `None` if it has measured long enough.
    #[serde(with = "OptionalMillis", rename = "known_in_ms")]
    pub known_in: Option<Duration>,
    /// The disk that fills up first comes first. Without a forecast, the fullest one does.
    pub disks: Vec<DiskView>,
    /// The largest topic comes first.
    pub topics: Vec<TopicSize>,
    pub more_topics: u32,
}

/// The size and free space of a broker's disk, with a forecast.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskView {
    pub broker: BrokerId,
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// `None` during the first day, and if Tanist knows the settings of no topic.
    pub forecast: Option<DiskFilling>,
}

impl DiskView {
    /// Returns how full the disk is, rounded down. A disk of size 0 gives 0.
    pub fn used_percent(&self) -> u64 {
        self.total_bytes
            .saturating_sub(self.free_bytes)
            .saturating_mul(100)
            / self.total_bytes.max(1)
    }
}

/// What becomes of a disk at the mean traffic of the last one or two days.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskFilling {
    /// How full the disk is, in percent, once Kafka deletes as much data as arrives. `None` if some
    /// data grows forever.
    pub percent_then: Option<u16>,
    /// `None` if the disk does not fill up.
    #[serde(with = "OptionalMillis", rename = "full_after_ms")]
    pub full_after: Option<Duration>,
}

/// How much data a topic holds and receives, and how long Kafka keeps it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TopicSize {
    pub name: String,
    pub partitions: u32,
    /// The total size of all replicas of the topic.
    pub bytes: u64,
    /// The bytes per second that producers write to the topic at present.
    pub bytes_in_per_s: u64,
    /// Whether Tanist has read the settings of the topic. That needs the `DescribeConfigs`
    /// permission.
    pub has_known_settings: bool,
    /// How long Kafka keeps records. `None` means without limit, if the settings are known.
    #[serde(with = "OptionalMillis", rename = "retention_ms")]
    pub retention: Option<Duration>,
    /// Whether Kafka only compacts the topic, and deletes nothing by age. `retention` is then zero.
    #[serde(default)]
    pub is_compacted: bool,
    /// The settings that differ from the defaults of the brokers.
    pub settings: BTreeMap<String, String>,
}
