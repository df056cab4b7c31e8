//! Why a broker leads more or fewer partitions than the others.

use std::collections::{BTreeMap, BTreeSet};

use crate::basics::ids::BrokerId;

/// How many partitions a broker leads, compared with how many it should lead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadershipView {
    pub broker: BrokerId,
    pub led: u32,
    /// The mean number of partitions that a broker leads, over all brokers.
    pub mean: u32,
    /// The number of partitions whose preferred leader (first replica) is this broker.
    pub preferred: u32,
    /// The partitions that this broker leads in place of their preferred leaders, counted by
    /// preferred leader.
    pub leads_for: BTreeMap<BrokerId, u32>,
    /// The partitions that this broker should lead as their preferred leader but does not, counted
    /// by the broker that leads them.
    pub led_by: BTreeMap<BrokerId, u32>,
    /// The brokers that Kafka does not let lead, for example because it has fenced them.
    pub inactive: BTreeSet<BrokerId>,
}
