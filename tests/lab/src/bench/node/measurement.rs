//! The result of one run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::usage::Memory;
use crate::bench::environment::BenchEnvironment;
use crate::bench::request_times::RequestTimes;
use crate::bench::results::{self, RunConditions};
use crate::readers::CrowdResult;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NodeMeasurement {
    pub(super) key: String,
    #[serde(flatten)]
    pub(super) conditions: RunConditions,
    /// The idle ones.
    pub(super) partitions: u32,
    /// Whether the cluster also had a [`crate::client::Background`].
    #[serde(default)]
    pub(super) is_in_use: bool,
    pub(super) watched_ms: u64,
    /// The CPU time of all brokers, in thousandths of a core.
    pub(super) brokers_alone_permille: u64,
    pub(super) brokers_with_trio_permille: u64,
    pub(super) nodes: Vec<NodeUsage>,
    /// How long a follower has needed for each question.
    #[serde(default)]
    pub(super) answer_ms: BTreeMap<String, u64>,
    pub(super) crowd: Option<CrowdResult>,
    /// `None` if the crash got no failover.
    pub(super) request: Option<RequestTimes>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NodeUsage {
    /// Just before the crash.
    #[serde(flatten)]
    pub(super) memory: Memory,
    pub(super) cpu_permille: u64,
    /// To all brokers together.
    pub(super) requests_per_s: u64,
    pub(super) read_bytes_per_s: u64,
}

impl results::Measurement for NodeMeasurement {
    fn key(&self) -> &str {
        &self.key
    }

    fn conditions(&self) -> &RunConditions {
        &self.conditions
    }
}

pub(super) fn run_key(
    program: &BenchEnvironment,
    partitions: u32,
    is_in_use: bool,
    run: u32,
) -> String {
    let usage = if is_in_use { " in use" } else { "" };
    format!("{} tanist x{partitions}{usage} #{run}", program.kafka)
}
