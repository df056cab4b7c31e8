//! Chooses the partitions that a large failover brings back first.
//!
//! The other brokers apply all changes of a request before the first partition works again. With
//! 2,000 partitions, that takes many seconds, although clients may use only a few of them. So the
//! busiest partitions get a small request of their own.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::choose::TopicKind;
use super::steps::PartitionMove;
use crate::decide::policy::{Mode, Policy};
use tanist_model::ids::PartitionId;
use tanist_model::per_replica::PerReplica;
use tanist_model::snapshot::Snapshot;

/// A failover of up to this many partitions takes less than a second. Two steps would only delay
/// most of them.
const SMALL_FAILOVER_MAX: usize = 600;

/// How many partitions come first at most, for each failed broker.
const BUSIEST_MAX: usize = 100;

/// How many of them may belong to Kafka's own topics. Every consumer group and every transaction
/// needs one of these, however few records it gets. But there can be a hundred, so they must leave
/// room for others.
const INTERNAL_MAX: usize = 50;

/// Returns the partitions that come first. Empty if all should go in one step.
///
/// The rates can be wrong or old. That only changes which partitions wait a second longer, so it
/// needs no check.
pub(super) fn busiest<'c, 'a: 'c>(
    changes: impl Iterator<Item = &'c PartitionMove<'a>> + Clone,
    failed_brokers: usize,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<PartitionId> {
    // An approval is valid for one plan only, and each new rate would make it another plan.
    if policy.mode == Mode::Approve || changes.clone().count() <= SMALL_FAILOVER_MAX {
        return BTreeSet::new();
    }

    // A replica keeps its rate of records when it stops growing, so a partition that was busy
    // yesterday still has one. The rate of bytes is that of the last half minute, but a new
    // producer does not show in it yet.
    let traffic = |change: &PartitionMove<'_>| {
        let replicas = || {
            snapshot
                .topology
                .partitions
                .get(&change.id)
                .into_iter()
                .flat_map(|known| &known.replicas)
        };
        let fastest = |rates: &PerReplica<u64>| {
            replicas()
                .filter_map(|broker| rates.get(&change.id, *broker))
                .max()
                .unwrap_or(0)
        };

        (
            fastest(&snapshot.bytes_in_per_sec) > 0,
            fastest(&snapshot.records_in_per_sec),
        )
    };

    let mut written: Vec<_> = changes.map(|change| (traffic(change), change)).collect();
    written.retain(|(traffic, _)| *traffic != (false, 0));
    written.sort_by_key(|(traffic, change)| (Reverse(*traffic), change.id));
    let of_kind = |kind| {
        written
            .iter()
            .filter(move |(_, change)| change.topic_kind == kind)
            .map(|(_, change)| change.id)
    };

    of_kind(TopicKind::Internal)
        .take(INTERNAL_MAX)
        .chain(of_kind(TopicKind::User))
        .take(BUSIEST_MAX * failed_brokers)
        .collect()
}
