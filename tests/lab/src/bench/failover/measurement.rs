//! The result of one run.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::planned_run::{PlannedRun, RunContext};
use super::testbed::DataStorage;
use super::{Arm, LeaderFault};
use crate::bench::environment::millis;
use crate::bench::page::seconds;
use crate::bench::results::{self, RunConditions};
use crate::client::Recovery;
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
    runs_before: u32,
    watched_ms: u64,
    pub(super) all_worst_ms: Option<u64>,
    all_median_ms: Option<u64>,
    pub(super) one_worst_ms: Option<u64>,
    one_median_ms: Option<u64>,
    /// When the trio's first plan reached each stage, according to the audit log. Empty if there was no trio.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stages: Vec<TimelineEntry>,
}

#[derive(Debug)]
pub(super) struct ProbeResults {
    pub(super) acks_all: Recovery,
    pub(super) acks_one: Recovery,
    pub(super) runs_before: u32,
    pub(super) data: DataStorage,
    pub(super) stages: Vec<TimelineEntry>,
}

impl FailoverMeasurement {
    pub(super) fn new(
        planned_run: &PlannedRun,
        context: RunContext<'_>,
        conditions: RunConditions,
        results: &ProbeResults,
    ) -> Self {
        let environment = context.environment;
        Self {
            key: planned_run.key(&environment.kafka, &environment.settings),
            conditions,
            settings: environment.settings.clone(),
            data: results.data,
            arm: planned_run.arm,
            fault: planned_run.fault,
            partitions: planned_run.partitions,
            run: planned_run.run,
            runs_before: results.runs_before,
            watched_ms: millis(context.watch_time),
            all_worst_ms: results.acks_all.worst().map(millis),
            all_median_ms: results.acks_all.median().map(millis),
            one_worst_ms: results.acks_one.worst().map(millis),
            one_median_ms: results.acks_one.median().map(millis),
            stages: results.stages.clone(),
        }
    }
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
        write!(f, "{}: acks=all {}, acks=1 {}", self.key, seconds(self.all_worst_ms), seconds(self.one_worst_ms))
    }
}
