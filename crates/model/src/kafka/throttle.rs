//! Replication throttles (KIP-73). They limit how fast replicas outside the ISR catch up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::metadata::PartitionSet;
use crate::basics::ids::BrokerId;

/// The limits of each broker in bytes per second: what it sends as a leader, and what it receives.
pub const THROTTLE_RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];

/// The settings of topics that name the throttled replicas: those that send, and those that
/// receive.
pub const THROTTLED_REPLICAS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// What each broker sends and fetches for throttled partitions to keep up with their producers, in
/// bytes per second and in the order of [`THROTTLE_RATES`]. Kafka counts this traffic against the
/// rates, so only the rest is left for replicas that catch up.
pub type ThrottledTraffic = BTreeMap<BrokerId, [u64; 2]>;

/// Reassignments that a throttle delays too much.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowReplication {
    pub partitions: PartitionSet,
    /// The brokers whose throttle delays the reassignments.
    pub brokers: BTreeSet<BrokerId>,
    /// The lowest throttle among these brokers.
    pub bytes_per_s: u64,
    /// How long the reassignment takes. `None` if producers write faster than the limit, so that it
    /// never ends.
    pub takes: Option<Duration>,
}
