//! Tells reassignments that make progress from those that are stuck.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_observe::readings::Readings;

/// The reassignments in progress, and when each of them last made progress.
#[derive(Debug, Default)]
pub(super) struct Reassignments(BTreeMap<PartitionId, (ReplicationProgress, Timestamp)>);

/// The state of a partition that is being reassigned. While it does not change, the reassignment
/// makes no progress.
#[derive(Debug, PartialEq, Eq)]
struct ReplicationProgress {
    replicas: Vec<BrokerId>,
    isr: BTreeSet<BrokerId>,
    /// The log end offsets of the replicas that are not in sync.
    follower_offsets: Vec<Option<u64>>,
}

impl Reassignments {
    pub(super) fn note(&mut self, readings: &Readings, at: Timestamp) {
        let (Some((_, partitions)), Some(current)) = (&readings.reassigning, &readings.metadata)
        else {
            return;
        };
        if partitions.is_empty() {
            return self.0.clear();
        }

        let log_end_offsets = readings.log_end_offsets_since(Timestamp(0));
        self.0.retain(|id, _| partitions.contains_key(id));
        for id in partitions.keys() {
            let Some(partition) = current.metadata.partitions.get(id) else {
                continue;
            };

            let behind = partition
                .replicas
                .iter()
                .filter(|broker| !partition.isr.contains(broker));
            let follower_offsets = behind
                .map(|broker| log_end_offsets.get(id, *broker).map(|end| end.offset.0))
                .collect();
            let state = ReplicationProgress {
                replicas: partition.replicas.clone(),
                isr: partition.isr.clone(),
                follower_offsets,
            };

            if self.0.get(id).is_none_or(|(before, _)| *before != state) {
                self.0.insert(*id, (state, at));
            }
        }
    }

    /// Returns the partitions without progress for at least `limit`, and the longest such time.
    pub(super) fn stalled(&self, now: Timestamp, limit: Duration) -> (Vec<PartitionId>, Duration) {
        let idle = self
            .0
            .iter()
            .map(|(id, (_, since))| (*id, now.since(*since)));
        let stalled: Vec<(PartitionId, Duration)> =
            idle.filter(|(_, idle_for)| *idle_for >= limit).collect();
        let longest = stalled
            .iter()
            .map(|(_, idle_for)| *idle_for)
            .max()
            .unwrap_or_default();
        (stalled.into_iter().map(|(id, _)| id).collect(), longest)
    }
}
