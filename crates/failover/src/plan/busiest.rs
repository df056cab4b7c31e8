//! Chooses the partitions that a large failover brings back first.
//!
//! The other brokers apply all changes of a request before the first partition works again. With
//! 2,000 partitions, that takes many seconds, although clients may use only a few of them. So the
//! busiest partitions get a small request of their own.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::choose::TopicKind;
use super::steps::PartitionMove;
use crate::policy::{Mode, Policy};
use tanist_model::basics::ids::PartitionId;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::per_replica::PerReplica;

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
    // An approval is valid for one plan only, and each new rate would make it another plan. If a
    // failover takes less than a second, two steps would only delay most of its partitions.
    let epochs_per_second = policy.limits.epochs_per_second;
    if policy.mode == Mode::Approve || changes.clone().count() <= epochs_per_second {
        return BTreeSet::new();
    }

    // Every consumer group and every transaction needs one partition of Kafka's own topics, however
    // few records it gets. But there can be a hundred, so they must leave room for others.
    let busiest_max = epochs_per_second.div_ceil(6);
    let internal_max = busiest_max / 2;

    let mut written: Vec<_> = changes
        .map(|change| (traffic(&change.id, snapshot), change))
        .collect();
    written.retain(|(traffic, _)| traffic.has_grown_recently || traffic.records_per_s > 0);
    written.sort_by_key(|(traffic, change)| (Reverse(*traffic), change.id));

    let ranked = written.iter().map(|(_, change)| change);
    let internal = ranked
        .clone()
        .filter(|change| change.topic_kind == TopicKind::Internal)
        .take(internal_max);
    let of_users = ranked.filter(|change| change.topic_kind == TopicKind::User);
    internal
        .chain(of_users)
        .take(busiest_max * failed_brokers)
        .map(|change| change.id)
        .collect()
}

/// How busy a partition is. The fields are compared in this order.
///
/// A replica keeps its rate of records when it stops growing, so a partition that was busy
/// yesterday still has one. The rate of bytes is that of the last half minute, but a new producer
/// does not show in it yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Traffic {
    has_grown_recently: bool,
    records_per_s: u64,
}

fn traffic(id: &PartitionId, snapshot: &Snapshot) -> Traffic {
    Traffic {
        has_grown_recently: fastest_rate(&snapshot.bytes_in_per_sec, id, snapshot) > 0,
        records_per_s: fastest_rate(&snapshot.records_in_per_sec, id, snapshot),
    }
}

/// Returns the highest rate among the replicas of a partition, or 0 if none is known.
fn fastest_rate(rates: &PerReplica<u64>, id: &PartitionId, snapshot: &Snapshot) -> u64 {
    let Some(partition) = snapshot.topology.partitions.get(id) else {
        return 0;
    };
    partition
        .replicas
        .iter()
        .filter_map(|broker| rates.get(id, *broker))
        .max()
        .unwrap_or(0)
}
