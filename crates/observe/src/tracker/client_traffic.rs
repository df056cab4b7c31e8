//! Checks whether clients still write to the partitions of an unreachable broker, from the log end
//! offsets of all their replicas.
//!
//! Only readings from after the broker became unreachable are used. Two readings are compared only
//! if the leader epoch is the same, because growth under a new leader says nothing about the old
//! one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::readings::ReplicaLogEndOffset;
use tanist_failover::timing::FENCED_WITHIN;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::missing_records::MissingRecords;
use tanist_model::failover::observation::{
    ClientTraffic, LOG_END_OFFSET_INTERVAL, LogEndOffset, OffsetsReading, Reachability,
};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::kafka::per_replica::PerReplica;

/// Two equal log end offsets show that writing has stopped only if they were read at least this far
/// apart.
const COMPARE_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The time from a broker becoming unreachable to the first request for its partitions' log end
/// offsets. By then, a dead broker is usually known to lag in the metadata log, and the request is
/// not needed.
const FIRST_PROBE_DELAY: Duration = Duration::from_millis(150);

/// Time between two requests. It is longer than [`COMPARE_INTERVAL_MIN`], so that the readings can
/// be compared.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);

/// The most extra requests for log end offsets that are sent for one unreachable broker. After
/// that, regular polling provides new readings.
const PROBES_MAX: u32 = 10;

/// The most extra requests for log end offsets while a failover waits for
/// [`ClientTraffic::Stopped`]. It replaces `PROBES_MAX` in that case.
const PROBES_UNTIL_STOPPED_MAX: u32 = 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClientTrafficCheck {
    unreachable_at: Timestamp,
    led_partitions: BTreeSet<PartitionId>,
    /// The replicas of `led_partitions` that are not in the ISR.
    out_of_sync: BTreeSet<(PartitionId, BrokerId)>,
    replicas: BTreeMap<(PartitionId, BrokerId), ReplicaGrowth>,
    /// The followers that lagged when the leader became unreachable. Their logs can grow without
    /// any client while they catch up, so their readings are ignored before `caught_up_at`.
    lagging: BTreeSet<(PartitionId, BrokerId)>,
    caught_up_at: Timestamp,
    probed_at: Timestamp,
    probes: u32,
    /// Whether clients still write, as derived from `replicas`. It is cached, because it is read at
    /// every event.
    progress: ClientTraffic,
    /// Whether a failover waits for [`ClientTraffic::Stopped`].
    looks_for_stop: bool,
    /// Whether one of the partitions was busy until the failure, or later.
    was_busy: bool,
    /// For how long no replica has grown, according to the readings.
    still_for: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ReplicaGrowth {
    end: LogEndOffset,
    sent_at: Timestamp,
    growth: Growth,
    /// The time of the first reading with this end.
    still_since: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Growth {
    NotCompared,
    Unchanged,
    Grew,
}

impl ClientTrafficCheck {
    pub(super) fn new(
        suspect: BrokerId,
        unreachable_at: Timestamp,
        metadata: Option<&ClusterMetadata>,
    ) -> Self {
        let led_partitions = metadata
            .map(|metadata| led_user_partitions(suspect, metadata))
            .unwrap_or_default();
        Self {
            unreachable_at,
            out_of_sync: metadata
                .map(|metadata| out_of_sync(&led_partitions, metadata))
                .unwrap_or_default(),
            led_partitions,
            replicas: BTreeMap::new(),
            lagging: BTreeSet::new(),
            caught_up_at: unreachable_at,
            probed_at: unreachable_at,
            probes: 0,
            progress: ClientTraffic::Unknown,
            looks_for_stop: false,
            was_busy: false,
            still_for: Duration::ZERO,
        }
    }

    /// Notes which followers lag, and estimates when they will have fetched the records that were
    /// written before the leader became unreachable.
    pub(super) fn note_lags(&mut self, missing_records: &PerReplica<MissingRecords>) {
        for &id in &self.led_partitions {
            for (follower, missing) in missing_records.replica_values(id) {
                if missing.lags_beyond_limit() {
                    // `limit_records` is one second of the partition's traffic, so this is the lag
                    // in seconds.
                    let lag =
                        Duration::from_secs(missing.lag_records / missing.limit_records.max(1) + 1);
                    let caught_up_at = self.unreachable_at.plus(lag.min(FENCED_WITHIN));
                    self.caught_up_at = self.caught_up_at.max(caught_up_at);
                    self.lagging.insert((id, follower));
                }
            }
        }
    }

    pub(super) fn note_reachability(&mut self, reachability: Reachability) {
        self.looks_for_stop = reachability == Reachability::Closed;
    }

    /// Notes whether any partition of the unreachable broker was busy until its failure. `logs` are
    /// the replicas on one other broker.
    pub(super) fn note_busy_logs(&mut self, mut logs: impl Iterator<Item = ReplicaLogEndOffset>) {
        if !self.looks_for_stop || self.was_busy {
            return;
        }

        self.was_busy = logs.any(|log| {
            self.led_partitions.contains(&log.id) && log.was_busy_until(self.unreachable_at)
        });
    }

    /// Returns `true` if log end offsets should be requested now, and records the request.
    pub(super) fn start_probe_if_due(&mut self, now: Timestamp) -> bool {
        let delay = if self.probes == 0 {
            FIRST_PROBE_DELAY
        } else {
            PROBE_INTERVAL
        };
        let probes_max = if self.looks_for_stop && self.was_busy {
            PROBES_UNTIL_STOPPED_MAX
        } else {
            PROBES_MAX
        };
        let due = self.probes < probes_max
            && !self.led_partitions.is_empty()
            && now.since(self.probed_at) >= delay;

        if due {
            self.probed_at = now;
            self.probes = if now < self.caught_up_at {
                1
            } else {
                self.probes + 1
            };
        }
        due
    }

    /// Allows [`PROBES_MAX`] more requests.
    pub(super) fn renew_probes(&mut self) {
        self.probes = 0;
    }

    pub(super) fn led_partitions(&self) -> &BTreeSet<PartitionId> {
        &self.led_partitions
    }

    /// Updates the partitions that the unreachable broker leads. Kafka's own leader rebalance can
    /// give it partitions back. Their traffic must be checked too, so the count of requests then
    /// starts again.
    pub(super) fn update_led(&mut self, broker: BrokerId, metadata: &ClusterMetadata) {
        let led_now = led_user_partitions(broker, metadata);
        let has_gained = !led_now.is_subset(&self.led_partitions);
        if has_gained {
            self.renew_probes();
        }
        self.was_busy &= led_now == self.led_partitions;

        // Forget the readings of a replica that has just joined the ISR. Its log grew because it
        // caught up, which says nothing about clients.
        let out_of_sync_now = out_of_sync(&led_now, metadata);
        for joined in self.out_of_sync.difference(&out_of_sync_now) {
            self.replicas.remove(joined);
        }
        self.out_of_sync = out_of_sync_now;

        self.led_partitions = led_now;

        let led = &self.led_partitions;
        self.replicas
            .retain(|(partition, _), _| led.contains(partition));
        self.progress = summarize_growth(&self.replicas);
    }

    pub(super) fn note(&mut self, reading: &OffsetsReading) {
        if reading.sent_at < self.unreachable_at {
            return;
        }

        // Both lists are sorted, so one pass over each is enough.
        let mut led = self.led_partitions.iter().peekable();
        for (partition, end) in &reading.log_end_offsets {
            while led.next_if(|id| *id < partition).is_some() {}
            if led.next_if_eq(&partition).is_none() {
                continue;
            }

            if reading.sent_at < self.caught_up_at
                && self.lagging.contains(&(*partition, reading.broker))
            {
                continue;
            }

            let new = ReplicaGrowth {
                end: *end,
                sent_at: reading.sent_at,
                growth: Growth::NotCompared,
                still_since: reading.sent_at,
            };
            self.replicas
                .entry((*partition, reading.broker))
                .or_insert(new)
                .compare(*end, reading.sent_at);
        }

        self.progress = summarize_growth(&self.replicas);
        self.still_for = still_for(&self.replicas).unwrap_or_default();
    }

    pub(super) fn progress(&self) -> ClientTraffic {
        if self.looks_for_stop && self.was_busy && self.still_for >= LOG_END_OFFSET_INTERVAL {
            self.progress.max(ClientTraffic::Stopped)
        } else {
            self.progress
        }
    }
}

/// Returns the time from the last growth of any replica to the newest reading. Returns `None` if
/// there is no reading.
fn still_for(replicas: &BTreeMap<(PartitionId, BrokerId), ReplicaGrowth>) -> Option<Duration> {
    let grew_at = replicas.values().map(|replica| replica.still_since).max()?;
    let read_at = replicas.values().map(|replica| replica.sent_at).max()?;
    Some(read_at.since(grew_at))
}

/// Returns whether clients still write, judging each partition by the replica with the longest log.
/// A shorter log would mislead: it also grows while it catches up, and its last reading is kept
/// even after the replica is removed or its broker fails.
fn summarize_growth(replicas: &BTreeMap<(PartitionId, BrokerId), ReplicaGrowth>) -> ClientTraffic {
    let mut longest: BTreeMap<PartitionId, &ReplicaGrowth> = BTreeMap::new();
    for ((partition, _), replica) in replicas {
        if replica.growth != Growth::NotCompared {
            let known = longest.entry(*partition).or_insert(replica);
            *known = std::cmp::max_by_key(*known, replica, |log| {
                (log.end.leader_epoch, log.end.offset, log.sent_at)
            });
        }
    }

    match longest
        .values()
        .filter(|log| log.growth == Growth::Grew)
        .count()
    {
        0 if longest.is_empty() => ClientTraffic::Unknown,
        0 => ClientTraffic::None,
        grew => ClientTraffic::Active(u32::try_from(grew).unwrap_or(u32::MAX)),
    }
}

impl ReplicaGrowth {
    fn compare(&mut self, end: LogEndOffset, sent_at: Timestamp) {
        let growth = if end.leader_epoch != self.end.leader_epoch {
            Growth::NotCompared
        } else if end.offset > self.end.offset {
            Growth::Grew
        } else if sent_at.since(self.sent_at) >= COMPARE_INTERVAL_MIN {
            Growth::Unchanged
        } else {
            return;
        };

        let still_since = match growth {
            Growth::Unchanged => self.still_since,
            Growth::NotCompared | Growth::Grew => sent_at,
        };
        *self = Self {
            end,
            sent_at,
            growth,
            still_since,
        };
    }
}

fn out_of_sync(
    partitions: &BTreeSet<PartitionId>,
    metadata: &ClusterMetadata,
) -> BTreeSet<(PartitionId, BrokerId)> {
    let mut replicas = BTreeSet::new();
    for id in partitions {
        if let Some(partition) = metadata.partitions.get(id) {
            let missing = partition
                .replicas
                .iter()
                .filter(|broker| !partition.isr.contains(broker));
            replicas.extend(missing.map(|broker| (*id, *broker)));
        }
    }
    replicas
}

fn led_user_partitions(leader: BrokerId, metadata: &ClusterMetadata) -> BTreeSet<PartitionId> {
    metadata
        .partitions
        .iter()
        .filter(|(_, partition)| partition.leader == Some(leader))
        .filter(|(id, _)| !metadata.is_internal(id))
        .map(|(id, _)| *id)
        .collect()
}
