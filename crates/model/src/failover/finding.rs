//! Findings: a failure kind, with its evidence and each node's vote.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::finding_kind::{FindingKind, GrayFailure};
use super::observation::{ClientTraffic, MetadataLagState, ProbeError, Reachability};
use crate::basics::ids::{BrokerId, Listener, NodeId};
use crate::basics::time::Millis;

/// The kind of one broker's failure, with its evidence and each node's vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    pub kind: FindingKind,
    pub broker: BrokerId,
    /// The listener that failed, if the finding is about a listener.
    pub listener: Option<Listener>,
    pub votes: BTreeMap<NodeId, Vote>,
    pub catch_up: CatchUpResult,
    pub client_traffic: ClientTraffic,
    /// Partitions that the broker leads.
    pub partitions_led: u32,
    pub unreachable_brokers: u32,
    /// Time since the first vote that the broker is unreachable. For a gray failure, the time since
    /// its first sign.
    #[serde(with = "Millis", rename = "unreachable_for_ms")]
    pub unreachable_for: Duration,
}

/// One node's vote on a broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Vote {
    pub ballot: Ballot,
    #[serde(with = "Millis", rename = "age_ms")]
    pub age: Duration,
    /// `None` if there is no report.
    pub reachability: Option<Reachability>,
    #[serde(with = "Millis", rename = "unchanged_for_ms")]
    pub unchanged_for: Duration,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gray_failure: Option<GrayFailure>,
}

/// How one node's report counts in the vote on whether a broker is unreachable.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Ballot {
    /// The node reports the broker as unreachable.
    Unreachable,
    /// The broker responded to a request that the node sent after the broker was first reported as
    /// unreachable.
    Reachable,
    /// The node reports neither, for example because the broker is late.
    Undecided,
    Unavailable(ProbeError),
    /// The node's own health is too poor to vote.
    Abstained,
    /// The node has no vote on this broker because they share a host.
    NoVote,
    NoReport,
}

/// Whether the broker follows the metadata log, according to all nodes together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CatchUpResult {
    pub state: MetadataLagState,
    /// How many metadata records were written since the broker became unreachable. This is the
    /// highest count of any node.
    pub records_since_unreachable: u32,
    /// Whether the broker has lagged behind any metadata record that was written since it became
    /// unreachable.
    pub lagged_since_unreachable: bool,
    /// Consecutive metadata records that the broker has fetched in time.
    pub caught_up_records: u32,
}

impl Finding {
    /// Returns whether stuck partitions are the only evidence against the broker. The plan then
    /// changes only those partitions.
    pub fn concerns_only_stuck_partitions(&self) -> bool {
        let mut seen = self.votes.values().filter_map(|vote| vote.gray_failure);
        matches!(
            self.kind,
            FindingKind::WritesStuck | FindingKind::SlowFollower
        ) && !seen.any(|seen| seen.kind == self.kind && seen.is_certain)
    }

    /// Returns how many partitions need a new leader because of this failure.
    pub fn leaders_to_replace(&self) -> u32 {
        if self.kind == FindingKind::SlowFollower {
            0
        } else {
            self.partitions_led
        }
    }
}
