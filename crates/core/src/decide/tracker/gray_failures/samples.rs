//! Chooses the few partitions that are read every second while something looks suspicious.
//!
//! All log ends are read only every 5 s, because a broker can have thousands. A gray failure would
//! then take 15 s to prove.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::rules::{LagEpisode, leader_of, was_busy};
use crate::decide::readings::{Readings, ReplicaLogEnd, UncopiedRecords};
use crate::decide::timing::{COPIED_WITHIN, STILL_MIN};
use tanist_model::ids::{BrokerId, PartitionId};
use tanist_model::time::Timestamp;

/// The partitions to read from each broker.
type Sample = BTreeMap<BrokerId, BTreeSet<PartitionId>>;

/// After this time, the regular readings are enough.
pub(super) const SAMPLED_FOR: Duration = Duration::from_secs(12);

/// How many partitions of one broker a sample has for each reason.
const PARTITIONS_MAX: usize = 50;

/// From how many different leaders a follower's sample has a busy partition.
const SOURCES_MAX: usize = 3;

/// Returns what to read because leaders had records after their high watermarks.
///
/// On a busy cluster, most regular readings show some. So at first only the leader is asked, once.
/// If a high watermark has not moved, all its replicas are asked, and also for other partitions
/// that show whether they copy at all.
///
/// Partitions with a new leader are left alone until their time in `settled_at`.
pub(super) fn of_high_watermarks(
    now: Timestamp,
    settled_at: &BTreeMap<PartitionId, Timestamp>,
    readings: &Readings,
) -> Sample {
    let mut sample = Sample::new();
    let Some(topology) = readings.topology() else {
        return sample;
    };

    let is_open = |uncopied: &UncopiedRecords| {
        // With too few replicas in sync, a high watermark stands still although all of them copy
        // (KIP-966).
        let may_move = topology
            .partitions
            .get(&uncopied.id)
            .is_some_and(|partition| {
                let min_isr = partition.min_isr(topology.topics.get(&uncopied.id.topic));
                partition.leader == Some(uncopied.leader) && min_isr <= Some(partition.isr.len())
            });

        let since = uncopied
            .since
            .max(settled_at.get(&uncopied.id).copied().unwrap_or_default());
        may_move && now >= since && now.since(since) < SAMPLED_FOR
    };

    let mut open: Vec<UncopiedRecords> = readings.uncopied_records().filter(is_open).collect();
    let stands_still = open.iter().any(|uncopied| uncopied.still_for >= STILL_MIN);
    open.retain(|uncopied| {
        stands_still || uncopied.is_regular && now.since(uncopied.since) >= COPIED_WITHIN
    });
    open.sort_by_key(|uncopied| (uncopied.leader, uncopied.since));
    let of_each_leader = open.chunk_by(|one, next| one.leader == next.leader);
    for UncopiedRecords { id, leader, .. } in
        of_each_leader.flat_map(|own| own.iter().take(PARTITIONS_MAX))
    {
        sample.entry(*leader).or_default().insert(*id);
    }

    if !stands_still {
        return sample;
    }

    let isr = |id: &PartitionId| {
        topology
            .partitions
            .get(id)
            .into_iter()
            .flat_map(|partition| &partition.isr)
            .copied()
    };
    let mut partitions: BTreeSet<PartitionId> = sample.values().flatten().copied().collect();
    let involved: BTreeSet<BrokerId> = partitions.iter().flat_map(isr).collect();
    partitions.extend(
        involved
            .into_iter()
            .flat_map(|broker| copied_by(broker, now, readings)),
    );

    for id in partitions {
        for broker in isr(&id) {
            sample.entry(broker).or_default().insert(id);
        }
    }

    sample
}

/// Returns busy partitions that a broker copies, each from another leader.
fn copied_by(broker: BrokerId, now: Timestamp, readings: &Readings) -> Vec<PartitionId> {
    let mut leaders = BTreeSet::from([broker]);
    let has_new_leader =
        |id: &PartitionId| leader_of(id, readings).is_some_and(|leader| leaders.insert(leader));
    busiest(broker, now, readings)
        .filter(has_new_leader)
        .take(SOURCES_MAX)
        .collect()
}

/// Returns the logs of a broker that were busy when it began to lag in the metadata log.
pub(super) fn of_lagging_broker(
    broker: BrokerId,
    lag: LagEpisode,
    now: Timestamp,
    readings: &Readings,
) -> Vec<PartitionId> {
    if now.since(lag.since) >= SAMPLED_FOR {
        Vec::new()
    } else {
        busiest(broker, lag.began_at, readings)
            .take(PARTITIONS_MAX)
            .collect()
    }
}

fn busiest(
    broker: BrokerId,
    at: Timestamp,
    readings: &Readings,
) -> impl Iterator<Item = PartitionId> {
    let mut busy: Vec<ReplicaLogEnd> = readings
        .replicas_of(broker)
        .filter(|replica| was_busy(replica, at))
        .collect();
    busy.sort_by_key(|replica| Reverse(replica.records_per_s));
    busy.into_iter().map(|replica| replica.id)
}
