//! Which members of an ISR would not copy from a new leader.
//!
//! A new leader waits for each member for the whole `replica.lag.time.max.ms`, and so do writes
//! with `acks=all`. If too few members remain after that, these writes fail until somebody removes
//! the cause.

use std::collections::BTreeSet;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::finding_kind::FindingKind;
use crate::basics::ids::BrokerId;
use crate::kafka::topology::PartitionSet;

/// Why a broker would not copy a partition in a new leader epoch.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CopyObstacle {
    /// Its replication throttle as a follower is below its traffic.
    Throttle,
    /// It answers, but has a failure that stops its fetches.
    Finding(FindingKind),
    /// Writes to the partition wait for it already, and a new leader is no cure.
    Stalled,
    /// It leads the partition now, and has dropped out of the ISRs of other leaders.
    LeftIsrs,
}

/// Members of an ISR that would block writes after a plan, all for the same cause.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct BlockingFollowers {
    pub cause: CopyObstacle,
    pub brokers: BTreeSet<BrokerId>,
}

/// What can end the wait of a stuck partition for a follower that does not copy.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
// The frozen schemas in `proto` have this name.
#[serde(rename = "Cure", rename_all = "snake_case")]
pub enum StuckRemedy {
    /// Enough other followers copy.
    RemoveFromIsr(BrokerId),
    /// The follower is needed, or none copies. It has all acknowledged records, and as the leader
    /// it no longer has to fetch.
    Elect(BrokerId),
}

/// A broker's throttle as a follower, if it is below what producers write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExhaustedThrottle {
    /// The partitions in which the broker's replica is throttled.
    pub partitions: Arc<PartitionSet>,
    /// If `false`, it is used up only when the broker also copies the partitions that it leads.
    pub is_used_up_now: bool,
}
