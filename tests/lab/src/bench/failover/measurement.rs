//! The result of one run.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::testbed::DataStorage;
use super::{Arm, LeaderFault};
use crate::bench::page::seconds;
use crate::bench::results::{self, RunConditions};
use tanist_model::record::TimelineEntry;

/// A recovery time of `None` means never.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FailoverMeasurement {
    pub(super) key: String,
    #[serde(flatten)]
    pub(super) conditions: RunConditions,
    #[serde(default)]
    pub(super) settings: Vec<String>,
    pub(super) data: DataStorage,
    pub(super) arm: Arm,
    pub(super) fault: LeaderFault,
    pub(super) partitions: i32,
    pub(super) run: u32,
    /// Earlier runs on the same cluster, including the warm-up.
    pub(super) runs_before: u32,
    pub(super) watched_ms: u64,
    pub(super) all_worst_ms: Option<u64>,
    pub(super) all_median_ms: Option<u64>,
    pub(super) one_worst_ms: Option<u64>,
    pub(super) one_median_ms: Option<u64>,
    /// When the trio's first plan reached each stage, according to the audit log. Empty if there
    /// was no trio.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) stages: Vec<TimelineEntry>,
}

impl results::Measurement for FailoverMeasurement {
    fn key(&self) -> &str {
        &self.key
    }

    fn conditions(&self) -> &RunConditions {
        &self.conditions
    }
}

impl fmt::Display for FailoverMeasurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: acks=all {}, acks=1 {}",
            self.key,
            seconds(self.all_worst_ms),
            seconds(self.one_worst_ms)
        )
    }
}
