//! The result of one run.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::usage::Memory;
use crate::bench::results::{self, RunConditions};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeMeasurement {
    pub(super) key: String,
    #[serde(flatten)]
    pub(super) conditions: RunConditions,
    pub(super) partitions: u32,
    pub(super) run: u32,
    pub(super) watched_ms: u64,
    pub(super) nodes: Vec<NodeUsage>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeUsage {
    pub(super) id: u8,
    pub(super) trio_role: TrioRole,
    /// At the end of the run.
    #[serde(flatten)]
    pub(super) memory: Memory,
    pub(super) cpu_ms: u64,
    pub(super) requests: Vec<RequestStats>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RequestStats {
    /// The broker, such as `b1`.
    pub(super) target: String,
    pub(super) total: u64,
    pub(super) max_per_s: u64,
}

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(super) enum TrioRole {
    /// The node led the trio during the whole run.
    Leader,
    Follower,
}

impl NodeMeasurement {
    /// Returns a node's CPU usage in thousandths of a core.
    pub(super) fn cpu_permille(&self, node: &NodeUsage) -> u64 {
        node.cpu_ms
            .saturating_mul(1_000)
            .checked_div(self.watched_ms)
            .unwrap_or_default()
    }

    /// Returns the average number of requests per second, in hundredths.
    pub(super) fn rate_centi(&self, requests: &RequestStats) -> u64 {
        requests
            .total
            .saturating_mul(100_000)
            .checked_div(self.watched_ms)
            .unwrap_or_default()
    }
}

impl results::Measurement for NodeMeasurement {
    fn key(&self) -> &str {
        &self.key
    }

    fn conditions(&self) -> &RunConditions {
        &self.conditions
    }
}

impl fmt::Display for NodeMeasurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.key)?;
        for node in &self.nodes {
            let cpu = self.cpu_permille(node);
            let role = if node.trio_role == TrioRole::Leader {
                " (leads)"
            } else {
                ""
            };
            let busiest = node.requests.iter().max_by_key(|requests| requests.total);
            let (target, rate) = busiest.map_or(("any broker", 0), |requests| {
                (requests.target.as_str(), self.rate_centi(requests))
            });
            let mib = node.memory.resident_kib / 1_024;

            write!(
                f,
                " n{}{role} {mib} MiB, CPU {cpu} permille, {} requests/s to {target};",
                node.id,
                hundredths(rate)
            )?;
        }

        Ok(())
    }
}

pub(super) fn hundredths(centi: u64) -> String {
    format!("{}.{:02}", centi / 100, centi % 100)
}
