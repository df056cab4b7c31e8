//! Chooses the partitions that a large failover brings back first.
//!
//! The other brokers apply all changes of a request before the first partition works again. With
//! 2,000 partitions, that takes many seconds, although clients may use only a few of them. So the
//! busiest partitions get a small request of their own.
//!
//! The rates can be wrong or old. That only changes which partitions wait longer, so it needs no
//! check.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::FailoverKind;
use super::choose::{TopicKind, kind_of_topic, may_only_pause};
use super::silent;
use super::steps::PartitionMove;
use crate::policy::{Mode, Policy};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::per_replica::PerReplica;

/// Returns the busiest partitions, which a failover moves in a first small step. Returns an empty
/// set if all partitions should move in one step.
pub(super) fn busiest<'c, 'a: 'c>(
    changes: impl Iterator<Item = &'c PartitionMove<'a>> + Clone,
    failed_brokers: usize,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<PartitionId> {
    // If a failover takes less than a second, two steps would only delay most of its partitions.
    let epochs_per_second = policy.limits.epochs_per_second;
    if !may_depend_on_rates(policy) || changes.clone().count() <= epochs_per_second {
        return BTreeSet::new();
    }

    let partitions = changes.map(|change| (change.id, change.topic_kind));
    let count = epochs_per_second.div_ceil(6) * failed_brokers;
    most_written(partitions, count, snapshot)
}

/// Returns the partitions that a failover leaves alone for now, because the failed brokers may only
/// be pausing.
///
/// Each partition that a failover changes gets a new leader epoch, and the other brokers need about
/// 2 ms to apply one. With 4,000 partitions, a pause of 4.5 s would become an outage of 12 s. So at
/// first, all plans for the failure together change only as many partitions as the brokers apply in
/// about a second. This limit ends when the failure has lasted as long as Kafka would wait, so the
/// remaining partitions wait no longer than with Kafka alone.
pub(super) fn left_during_pause(
    failed: &BTreeSet<BrokerId>,
    kind: FailoverKind,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<PartitionId> {
    if !may_depend_on_rates(policy) || !may_only_pause(failed, snapshot, policy) {
        return BTreeSet::new();
    }

    let left_to_kafka = silent::left_to_kafka(failed, snapshot, policy);
    let mut affected = Vec::new();
    for (id, partition, topic) in snapshot.metadata.partitions_with_topics() {
        let is_affected = match kind {
            FailoverKind::RemoveFromIsr => {
                partition.isr.len() > 1 && !partition.isr.is_disjoint(failed)
            }
            FailoverKind::Elect => partition
                .leader
                .is_some_and(|leader| failed.contains(&leader)),
        };
        let keeps_leader = partition
            .leader
            .is_some_and(|leader| left_to_kafka.contains(&leader));
        if is_affected && !keeps_leader && !snapshot.metadata_scope.postpones(id) {
            affected.push((*id, kind_of_topic(topic)));
        }
    }

    let changed_before: BTreeSet<PartitionId> = failed
        .iter()
        .filter_map(|broker| snapshot.outage(*broker))
        .flat_map(|outage| {
            outage
                .removed_from_isr
                .iter()
                .chain(outage.moved_away.iter())
        })
        .collect();
    let unchanged = affected
        .iter()
        .filter(|(id, _)| !changed_before.contains(id));
    let room = policy
        .limits
        .epochs_per_second
        .saturating_sub(changed_before.len());
    if unchanged.clone().count() <= room {
        return BTreeSet::new();
    }

    let covered = most_written(unchanged.copied(), room, snapshot);
    affected
        .into_iter()
        .map(|(id, _)| id)
        .filter(|id| !covered.contains(id))
        .collect()
}

/// Returns whether a plan may depend on the partitions' write rates. In mode `approve`, it may not:
/// an approval is valid for one plan only, and each new rate would change the plan.
fn may_depend_on_rates(policy: &Policy) -> bool {
    policy.mode != Mode::Approve
}

/// Returns the busiest of these partitions, at most `count`. Idle partitions are left out.
///
/// Partitions of Kafka's internal topics come first, however few records they get, because every
/// consumer group and every transaction needs one. But there can be a hundred of them, so they make
/// up at most half of `count`.
fn most_written(
    partitions: impl Iterator<Item = (PartitionId, TopicKind)>,
    count: usize,
    snapshot: &Snapshot,
) -> BTreeSet<PartitionId> {
    let mut written: Vec<_> = partitions
        .map(|(id, kind)| (traffic(&id, snapshot), id, kind))
        .collect();
    written.retain(|(traffic, ..)| traffic.has_grown_recently || traffic.records_per_s > 0);
    written.sort_by_key(|(traffic, id, _)| (Reverse(*traffic), *id));

    let of_kind = |wanted| written.iter().filter(move |(.., kind)| *kind == wanted);
    of_kind(TopicKind::Internal)
        .take(count / 2)
        .chain(of_kind(TopicKind::User))
        .take(count)
        .map(|(_, id, _)| *id)
        .collect()
}

/// How busy a partition is. The fields are compared in this order.
///
/// The two fields come from different rates. The rate of records keeps its value when a replica
/// stops growing, so a partition that was busy yesterday still has one. `has_grown_recently` comes
/// from the rate of bytes, which covers the last half minute but does not yet show a new producer.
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
    let Some(partition) = snapshot.metadata.partitions.get(id) else {
        return 0;
    };
    partition
        .replicas
        .iter()
        .filter_map(|broker| rates.get(id, *broker))
        .max()
        .unwrap_or(0)
}
