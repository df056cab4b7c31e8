//! Why a broker leads more or fewer partitions than the others.

use std::collections::{BTreeMap, BTreeSet};

use crate::basics::ids::BrokerId;

/// How many partitions a broker leads, compared with how many it should lead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadershipView {
    pub broker: BrokerId,
    pub led: u32,
    /// Of all brokers.
    pub mean: u32,
    /// It is the first replica of so many partitions, and should lead these.
    pub preferred: u32,
    /// The first replicas of the other partitions that it leads.
    pub leads_for: BTreeMap<BrokerId, u32>,
    /// The brokers that lead partitions of which it is the first replica.
    pub led_by: BTreeMap<BrokerId, u32>,
    /// The brokers that Kafka does not let lead, for example because it has fenced them.
    pub inactive: BTreeSet<BrokerId>,
}
