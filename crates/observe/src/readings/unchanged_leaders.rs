//! Remembers which leader epochs have begun without an election.
//!
//! Logs diverge only in an election, so the log end offsets of such epochs can be compared. Every
//! node remembers them, because a new trio leader has to compare offsets at once.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use tanist_model::basics::ids::{LeaderEpoch, PartitionId};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};

/// For each partition whose present leader has led it in several epochs in a row, these epochs.
/// Kafka begins such an epoch when it removes a replica, as for a cancelled reassignment.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct UnchangedLeaders(Arc<BTreeMap<PartitionId, RangeInclusive<LeaderEpoch>>>);

impl UnchangedLeaders {
    /// Returns the oldest epoch since which the partition is known to have had no election.
    pub(crate) fn leads_since(&self, id: &PartitionId, partition: &Partition) -> LeaderEpoch {
        match self.0.get(id) {
            Some(epochs) if *epochs.end() == partition.leader_epoch => *epochs.start(),
            _ => partition.leader_epoch,
        }
    }

    pub(super) fn note(&mut self, before: &ClusterMetadata, now: &ClusterMetadata) {
        let mut unchanged = BTreeMap::new();
        for (id, partition) in &now.partitions {
            // If the epoch has risen by more than one, another broker may have led in between.
            let Some(earlier) = before.partitions.get(id).filter(|earlier| {
                let rise = partition
                    .leader_epoch
                    .0
                    .saturating_sub(earlier.leader_epoch.0);
                earlier.leader == partition.leader && rise <= 1
            }) else {
                continue;
            };

            let since = self.leads_since(id, earlier);
            if since < partition.leader_epoch {
                unchanged.insert(*id, since..=partition.leader_epoch);
            }
        }

        self.0 = Arc::new(unchanged);
    }
}
