//! Extra probes outside the normal polling, for example after a connection has closed.

use std::collections::BTreeSet;

use crate::ids::{BrokerId, PartitionId};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeRequest {
    /// P5, sent to healthy brokers that are not excluded.
    Quorum { excluded: BTreeSet<BrokerId> },
    /// P2 and the reassignments in progress, requested from brokers that are not excluded.
    Topology {
        excluded: BTreeSet<BrokerId>,
        /// How many such requests have gone unanswered. Each attempt goes to other brokers.
        attempt: usize,
    },
    /// P6, sent to all brokers that are not excluded.
    Offsets {
        excluded: BTreeSet<BrokerId>,
        /// Empty means all partitions.
        partitions: BTreeSet<PartitionId>,
    },
    /// P1
    Ping(BrokerId),
}
