//! Remembers which replicas were in sync when a partition last accepted writes with acks=all.
//!
//! Kafka forgets that a crashed follower was in sync, although its log may have every record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::kafka::metadata::ClusterMetadata;

/// For each partition that is below its `min.insync.replicas`, the last ISR that this node saw with
/// at least that many members. Partitions with a minimum of 1 have no entry, because none of their
/// followers is known to have all records.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LastIsrs(Arc<BTreeMap<PartitionId, BTreeSet<BrokerId>>>);

impl LastIsrs {
    /// Returns whether the broker was in sync when the partition last had `min.insync.replicas` in
    /// its ISR. Returns `false` if that ISR is not known.
    pub fn contains(&self, partition: &PartitionId, broker: BrokerId) -> bool {
        self.0
            .get(partition)
            .is_some_and(|isr| isr.contains(&broker))
    }

    pub(super) fn note(&mut self, before: &ClusterMetadata, now: &ClusterMetadata) {
        let mut last_isrs = BTreeMap::new();
        for (id, partition, topic) in now.partitions_with_topics() {
            let min_isr = partition.min_isr(topic).unwrap_or(1);
            if min_isr < 2 || partition.isr.len() >= min_isr {
                continue;
            }

            let last_isr = match before.partitions.get(id) {
                Some(earlier) if earlier.isr.len() >= min_isr => Some(&earlier.isr),
                _ => self.0.get(id),
            };

            // Forget the remembered ISR if Kafka now regards a replica outside it as complete.
            // There has then been an unclean election, or a later ISR that this node missed.
            if let Some(last_isr) = last_isr
                && partition.complete_replicas().is_subset(last_isr)
            {
                last_isrs.insert(*id, last_isr.clone());
            }
        }

        self.0 = Arc::new(last_isrs);
    }
}
