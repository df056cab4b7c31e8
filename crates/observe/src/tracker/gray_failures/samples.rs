//! Chooses the few partitions that are read every second while something looks suspicious.
//!
//! All log end offsets are read only every 5 s, because a broker can have thousands. A gray failure
//! would then take 15 s to prove.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::rules::{LagEpisode, was_busy};
use crate::readings::{Readings, ReplicaLogEndOffset, UnfetchedRecords};
use tanist_failover::timing::{REPLICATED_WITHIN, STILL_MIN};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::kafka::metadata::ClusterMetadata;

/// The partitions to read from each broker.
type Sample = BTreeMap<BrokerId, BTreeSet<PartitionId>>;

/// A suspicious partition is sampled for at most this long. After that, two regular readings show
/// as much as the samples, even if both are late.
pub(super) const SAMPLED_FOR: Duration = LOG_END_OFFSET_INTERVAL
    .saturating_add(REPLICATED_WITHIN)
    .saturating_mul(2);

/// The most partitions of one broker that a sample reads because their writes wait. The same limit
/// applies to those that it reads because the broker lags in the metadata log.
const PARTITIONS_MAX: usize = 50;

/// To see whether a follower fetches at all, a sample reads one busy partition from each of up to
/// this many of its leaders.
const SOURCES_MAX: usize = 3;

/// Returns the partitions to sample because their leader had records above the high watermark.
///
/// On a busy cluster, most regular readings show such records. So at first only the leader is asked
/// again, once. If the high watermark has not moved by then, all in-sync replicas are asked. They
/// are also asked about other partitions, which show whether they fetch at all.
///
/// Partitions with a new leader are left alone until their time in `settled_at`.
pub(super) fn of_high_watermarks(
    now: Timestamp,
    settled_at: &BTreeMap<PartitionId, Timestamp>,
    readings: &Readings,
) -> Sample {
    let mut sample = Sample::new();
    let Some(metadata) = readings.metadata() else {
        return sample;
    };

    let mut open: Vec<UnfetchedRecords> = readings
        .unfetched_records()
        .filter(|unfetched| may_move(unfetched, metadata) && is_recent(unfetched, settled_at, now))
        .collect();
    let stands_still = open
        .iter()
        .any(|unfetched| unfetched.still_for >= STILL_MIN);
    if !stands_still {
        open.retain(|unfetched| {
            unfetched.is_regular && now.since(unfetched.since) >= REPLICATED_WITHIN
        });
    }

    // Among partitions that have waited equally long, prefer those with the most unreplicated
    // records, because a failover would delete the most there.
    open.sort_by_key(|unfetched| {
        (
            unfetched.leader,
            unfetched.since,
            Reverse(unfetched.records),
        )
    });
    for of_leader in open.chunk_by(|one, next| one.leader == next.leader) {
        for unfetched in of_leader.iter().take(PARTITIONS_MAX) {
            sample
                .entry(unfetched.leader)
                .or_default()
                .insert(unfetched.id);
        }
    }

    if !stands_still {
        return sample;
    }

    let mut partitions: BTreeSet<PartitionId> = sample.values().flatten().copied().collect();
    let involved: BTreeSet<BrokerId> = partitions
        .iter()
        .flat_map(|id| isr_of(*id, metadata))
        .collect();
    for broker in involved {
        partitions.extend(fetched_by(broker, now, readings));
    }

    for id in partitions {
        for broker in isr_of(id, metadata) {
            sample.entry(broker).or_default().insert(id);
        }
    }

    sample
}

/// Adds the partitions for which Tanist has just tried a remedy. Their result decides about the next
/// one, so all their in-sync replicas are read until that result can be known.
pub(super) fn add_trials(sample: &mut Sample, now: Timestamp, readings: &Readings) {
    let Some(metadata) = readings.metadata() else {
        return;
    };

    let mut recent: Vec<PartitionId> = readings
        .trials
        .all_open()
        .filter(|(_, trial)| trial.awaits_result() && now.since(trial.began_at) < SAMPLED_FOR)
        .map(|(id, _)| id)
        .collect();

    // An idle partition shows no result.
    recent.sort_by_cached_key(|id| {
        let rates = isr_of(*id, metadata)
            .filter_map(|broker| Some(readings.log_end_offsets.get(&broker)?.records_per_s(id)));
        Reverse(rates.max())
    });
    for id in recent.into_iter().take(PARTITIONS_MAX) {
        for broker in isr_of(id, metadata) {
            sample.entry(broker).or_default().insert(id);
        }
    }
}

/// Adds the partitions in which a follower may lack more records than an election may delete. A
/// sample reads all their in-sync replicas together. That is needed to find the follower: the high
/// watermark does not name it, and the regular readings of two brokers are seconds apart.
pub(super) fn add_unmeasured_lags(
    sample: &mut Sample,
    settled_at: &BTreeMap<PartitionId, Timestamp>,
    now: Timestamp,
    readings: &Readings,
) {
    let Some(metadata) = readings.metadata() else {
        return;
    };

    for unfetched in readings.unfetched_records() {
        // Brokers are busy after an election, and their followers need a moment.
        let has_settled = settled_at.get(&unfetched.id).is_none_or(|at| now >= *at);
        if unfetched.has_unmeasured_lag && has_settled {
            for broker in isr_of(unfetched.id, metadata) {
                sample.entry(broker).or_default().insert(unfetched.id);
            }
        }
    }
}

/// Returns whether the partition's high watermark can move. Below `min.insync.replicas`, it stands
/// still although all replicas fetch (KIP-966). An unknown minimum is assumed to be met.
fn may_move(unfetched: &UnfetchedRecords, metadata: &ClusterMetadata) -> bool {
    let Some(partition) = metadata.partitions.get(&unfetched.id) else {
        return false;
    };

    let min_isr = partition.min_isr(metadata.topics.get(&unfetched.id.topic));
    partition.leader == Some(unfetched.leader)
        && min_isr.is_none_or(|min_isr| partition.isr.len() >= min_isr)
}

/// Returns whether a partition is still worth sampling: it has settled after its last election, and
/// its records have since been above the high watermark for less than [`SAMPLED_FOR`].
fn is_recent(
    unfetched: &UnfetchedRecords,
    settled_at: &BTreeMap<PartitionId, Timestamp>,
    now: Timestamp,
) -> bool {
    let settled_at = settled_at.get(&unfetched.id).copied().unwrap_or_default();
    let since = unfetched.since.max(settled_at);
    now >= since && now.since(since) < SAMPLED_FOR
}

fn isr_of(id: PartitionId, metadata: &ClusterMetadata) -> impl Iterator<Item = BrokerId> {
    metadata
        .partitions
        .get(&id)
        .into_iter()
        .flat_map(|partition| &partition.isr)
        .copied()
}

/// Returns busy partitions that a broker fetches, each from another leader.
fn fetched_by(broker: BrokerId, now: Timestamp, readings: &Readings) -> Vec<PartitionId> {
    let mut leaders = BTreeSet::from([broker]);
    busiest(broker, now, readings)
        .filter(|id| leader_of(id, readings).is_some_and(|leader| leaders.insert(leader)))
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
    let mut busy: Vec<ReplicaLogEndOffset> = readings
        .replicas_of(broker)
        .filter(|replica| was_busy(replica, at))
        .collect();
    busy.sort_by_key(|replica| Reverse(replica.records_per_s));
    busy.into_iter().map(|replica| replica.id)
}

fn leader_of(id: &PartitionId, readings: &Readings) -> Option<BrokerId> {
    readings.metadata()?.partitions.get(id)?.leader
}
