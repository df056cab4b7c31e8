//! Counts changes in the cluster since this node started.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, has_same_brokers};
use tanist_observe::readings::Readings;

/// Tanist counts unclean elections only between readings of the metadata that are at most this far
/// apart. In a longer time, a replica may have joined the ISR and then become leader cleanly.
const READING_GAP_MAX: Duration = Duration::from_secs(5);

/// Counters of elections and ISR changes since this node started.
#[derive(Debug, Clone, Default)]
pub struct ChangeCounts {
    pub leader_changes: u64,
    pub unclean_elections: u64,
    /// How often each broker has dropped out of ISRs after it had been in all of them. A restart
    /// counts once, however many replicas the broker has.
    pub isr_shrinks: BTreeMap<BrokerId, u64>,
    last: Option<LastMetadata>,
}

#[derive(Debug, Clone)]
struct LastMetadata {
    metadata: Arc<ClusterMetadata>,
    out_of_sync: BTreeSet<BrokerId>,
    confirmed_at: Timestamp,
}

impl ChangeCounts {
    /// Compares the newest metadata with the last one.
    pub(super) fn note(&mut self, readings: &Readings) {
        let Some(current) = &readings.metadata else {
            return;
        };

        let confirmed_at = current.confirmed_at;
        if let Some(last) = &mut self.last
            && Arc::ptr_eq(&last.metadata, &current.metadata)
        {
            last.confirmed_at = confirmed_at;
            return;
        }

        let out_of_sync = brokers_out_of_sync(&current.metadata);
        let metadata = Arc::clone(&current.metadata);
        if let Some(last) = self.last.replace(LastMetadata {
            metadata,
            out_of_sync,
            confirmed_at,
        }) {
            self.compare(&last);
        }
    }

    fn compare(&mut self, before: &LastMetadata) {
        let Some(now) = &self.last else { return };
        let has_gap = now.confirmed_at.since(before.confirmed_at) > READING_GAP_MAX;
        for (_, old, new) in partitions_in_both(&before.metadata, &now.metadata) {
            if new.leader == old.leader {
                continue;
            }
            let Some(leader) = new.leader else {
                continue;
            };
            self.leader_changes += 1;
            self.unclean_elections += u64::from(!has_gap && was_unclean(old, new, leader));
        }
        for broker in now.out_of_sync.difference(&before.out_of_sync) {
            *self.isr_shrinks.entry(*broker).or_default() += 1;
        }
    }
}

/// Returns whether an election was unclean: the new leader was not in sync before, and none of the
/// replicas that were in sync remains in the ISR.
fn was_unclean(old: &Partition, new: &Partition, leader: BrokerId) -> bool {
    // An election during a reassignment does not count as unclean. When a reassignment ends, a
    // broker can join the ISR and become leader at the same moment.
    let is_moved = old.reassigning || !has_same_brokers(&old.replicas, &new.replicas);
    !old.isr.contains(&leader)
        && !old.elr.contains(&leader)
        && old.isr.is_disjoint(&new.isr)
        && !is_moved
}

fn brokers_out_of_sync(metadata: &ClusterMetadata) -> BTreeSet<BrokerId> {
    let mut out_of_sync = BTreeSet::new();
    // Skip partitions that are being reassigned, because it is normal that their new replicas are
    // not in sync yet.
    for partition in metadata
        .partitions
        .values()
        .filter(|partition| !partition.reassigning)
    {
        if partition.isr.len() < partition.replicas.len() {
            out_of_sync.extend(
                partition
                    .replicas
                    .iter()
                    .filter(|replica| !partition.isr.contains(replica)),
            );
        }
    }

    out_of_sync
}

/// Returns each partition that exists in both `before` and `now`, in its old and its new state.
/// Both maps are sorted, so one pass over each is enough.
pub(super) fn partitions_in_both<'a>(
    before: &'a ClusterMetadata,
    now: &'a ClusterMetadata,
) -> impl Iterator<Item = (&'a PartitionId, &'a Partition, &'a Partition)> {
    let mut old = before.partitions.iter().peekable();
    now.partitions.iter().filter_map(move |(id, new)| {
        while old.next_if(|(other, _)| *other < id).is_some() {}
        old.next_if(|(same, _)| *same == id)
            .map(|(_, old)| (id, old, new))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Monitor;
    use tanist_failover::fixture::metadata_reading;
    use tanist_model::basics::ids::BrokerId;
    use tanist_model::failover::observation::{Fact, Observation, ProbeError, ProbeKind};

    const BROKERS: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n";

    /// Passes one version of the metadata after the other to a monitor. A line `gap` stands for a
    /// reading without a response.
    fn counts(metadata_views: &[&str]) -> (u64, u64, Vec<(i32, u64)>) {
        let mut monitor = Monitor::default();
        for (number, text) in (1..).zip(metadata_views) {
            let at = Timestamp(3_000_000 * number);
            let fact = if *text == "gap" {
                Fact::Unavailable {
                    broker: None,
                    probe: ProbeKind::Metadata,
                    error: ProbeError::NoResponse,
                }
            } else {
                Fact::ClusterMetadata(metadata_reading(&format!("{BROKERS}{text}"), at))
            };
            monitor.note(&Observation { at, fact });
        }

        let changes = &monitor.changes;
        let shrinks = changes
            .isr_shrinks
            .iter()
            .map(|(BrokerId(id), count)| (*id, *count))
            .collect();
        (changes.leader_changes, changes.unclean_elections, shrinks)
    }

    #[test]
    fn each_partition_with_a_new_leader_counts() {
        let moved = "p0..p3 led b2 of 1,2,3 isr 2,3 e 8\np4 led b3 of 1,2,3 isr 1,2,3";
        let (leaders, unclean, _) = counts(&["p0..p4 led b1 of 1,2,3 isr 1,2,3 e 7", moved, moved]);
        assert_eq!((leaders, unclean), (5, 0));
    }

    #[test]
    fn leader_from_outside_the_isr_is_an_unclean_election() {
        let [alone, unclean] = ["p0 led b1 of 1,2 isr 1 e 7", "p0 led b2 of 1,2 isr 2 e 8"];
        assert_eq!(counts(&[alone, unclean]).1, 1);
        assert_eq!(counts(&["p0 led none of 1,2 isr 1 e 7", unclean]).1, 1);
        assert_eq!(
            counts(&[alone, "gap", unclean]).1,
            0,
            "b2 may have joined the ISR in the meantime"
        );
        assert_eq!(
            counts(&[alone, "p0 led b2 of 1,2 isr 1,2 e 8"]).1,
            0,
            "b2 has joined the ISR of b1"
        );

        assert_eq!(
            counts(&["p0 led b1 of 1,2 isr 1 e 7 reassigning", unclean]).1,
            0
        );
    }

    #[test]
    fn restart_of_a_broker_counts_as_one_isr_shrink() {
        let all = "p0..p5 led b1 of 1,2,3 isr 1,2,3";
        let none = "p0..p5 led b1 of 1,2,3 isr 1,2";
        let half = "p0..p3 led b1 of 1,2,3 isr 1,2\np4..p5 led b1 of 1,2,3 isr 1,2,3";
        assert_eq!(counts(&[all, half, none, half, all]).2, [(3, 1)]);
        assert_eq!(counts(&[all, half, all, half, all]).2, [(3, 2)]);
        assert_eq!(
            counts(&[all, "p0..p5 led b1 of 1,2,3 isr 1,2 reassigning"]).2,
            []
        );
    }
}
