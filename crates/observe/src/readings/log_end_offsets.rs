//! The log end offsets of one broker's replicas, and how fast each log grows.
//!
//! The offsets are in a shared list, so snapshots do not have to copy them while all of them are
//! recent.

use std::sync::Arc;
use std::time::Duration;

use tanist_failover::timing::READING_GAP_MIN;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, LogEndOffset, OffsetsReading};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};
use tanist_model::kafka::per_replica::BrokerValues;

/// The shortest interval from which a rate is calculated. In a shorter one, a single batch changes
/// the rate too much.
pub(super) const RATE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The newest log end offset of each replica of one broker, with the time of its request and the
/// growth of the log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BrokerLogEndOffsets {
    log_end_offsets: BrokerValues<LogEndOffset>,
    /// When the request for each offset was sent.
    requested_at: Vec<Timestamp>,
    growth: Vec<Growth>,
    oldest: Timestamp,
    /// When the newest reading was requested, also if the broker had no replicas then.
    newest: Timestamp,
    /// The growth rate of each replica that is not idle.
    records_per_s: BrokerValues<u64>,
}

/// A log that has received no record for this long is idle. A shorter pause may instead come from a
/// failure that stalls its producers.
pub const IDLE_AFTER: Duration = LOG_END_OFFSET_INTERVAL.saturating_mul(6);

/// A log is busy if each regular reading has shown it grow for this long. Its producers then pause
/// for less than [`LOG_END_OFFSET_INTERVAL`], so a longer pause means that they have stopped.
const BUSY_AFTER: Duration = LOG_END_OFFSET_INTERVAL.saturating_mul(2);

/// The newest reading of one replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaLogEndOffset {
    pub(crate) id: PartitionId,
    pub(super) end: LogEndOffset,
    pub(crate) requested_at: Timestamp,
    pub(crate) records_per_s: u64,
    pub(crate) growth: Growth,
}

/// When a log has last grown. All times are those of readings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Growth {
    /// The log's growth rate before the newest reading. 0 if it was idle, or if that is not known.
    earlier_records_per_s: u64,
    /// The start of the log's last period of uninterrupted growth.
    pub(crate) steady_since: Timestamp,
    /// The time of the last reading before the log's newest growth. `None` if it has never been
    /// seen to grow.
    pub(crate) grew_after: Option<Timestamp>,
    /// The first reading that showed the current log end offset.
    pub(crate) still_since: Timestamp,
    /// The first reading that showed the replica's current leader epoch.
    epoch_since: Timestamp,
    /// Whether the log last grew between two readings that both showed its current leader epoch. If
    /// not, the records may have come from an earlier leader.
    is_of_present_epoch: bool,
    /// Whether the log already had its current end offset in an earlier leader epoch.
    has_outlasted_epoch: bool,
    /// Like `grew_after`, but only for growth of several records a second. The two differ if writes
    /// stop just after a reading, because the last interval then shows a low rate.
    pub(crate) grew_fast_after: Option<Timestamp>,
}

impl ReplicaLogEndOffset {
    pub(crate) fn has_grown_after(&self, time: Timestamp) -> bool {
        self.growth
            .grew_after
            .is_some_and(|grew_after| grew_after >= time)
    }

    /// Returns whether the log was busy until about this time, or later.
    pub(crate) fn was_busy_until(&self, time: Timestamp) -> bool {
        let growth = self.growth;
        let recently = time.minus(BUSY_AFTER);

        growth.still_since.since(growth.steady_since) >= BUSY_AFTER
            && growth.grew_fast_after.is_some_and(|at| at >= recently)
    }

    /// Returns whether the replica has got records from the present leader of its partition after
    /// this time.
    pub(crate) fn has_fetched_after(&self, time: Timestamp, partition: &Partition) -> bool {
        self.has_grown_under_leader(partition) && self.has_grown_after(time)
    }

    /// Returns whether the log has last grown under the present leader of its partition.
    pub(crate) fn has_grown_under_leader(&self, partition: &Partition) -> bool {
        let follows_present_leader = self
            .end
            .leader_epoch
            .is_none_or(|epoch| epoch == partition.leader_epoch);
        follows_present_leader && self.growth.is_of_present_epoch
    }

    /// Returns for how long the readings have shown the same end.
    pub(crate) fn still_for(&self) -> Duration {
        self.requested_at.since(self.growth.still_since)
    }

    /// Returns how the log has grown, after a new reading of it.
    fn growth_until(&self, fresh: &Self) -> Growth {
        let is_same_epoch = fresh.end.leader_epoch == self.end.leader_epoch;
        let epoch_since = if is_same_epoch {
            self.growth.epoch_since
        } else {
            fresh.requested_at
        };
        if fresh.end.offset <= self.end.offset {
            return Growth {
                earlier_records_per_s: self.records_per_s,
                epoch_since,
                is_of_present_epoch: self.growth.is_of_present_epoch && is_same_epoch,
                has_outlasted_epoch: fresh.end.offset == self.end.offset
                    && (self.growth.has_outlasted_epoch || !is_same_epoch),
                ..self.growth
            };
        }

        let is_steady = self.growth.grew_after.is_some() && self.still_for() < READING_GAP_MIN;
        Growth {
            earlier_records_per_s: self.records_per_s,
            steady_since: if is_steady {
                self.growth.steady_since
            } else {
                // The growth began after the previous reading. For an idle log, that reading can be
                // a minute old, so go back at most two intervals.
                self.requested_at
                    .max(fresh.requested_at.minus(LOG_END_OFFSET_INTERVAL * 2))
            },
            grew_after: Some(self.requested_at),
            still_since: fresh.requested_at,
            epoch_since,
            is_of_present_epoch: is_same_epoch,
            has_outlasted_epoch: false,
            // A rate of 1 is not fast, because every slower growth is rounded up to 1.
            grew_fast_after: if growth_rate(self, fresh) > 1 {
                Some(self.requested_at)
            } else {
                self.growth.grew_fast_after
            },
        }
    }
}

impl BrokerLogEndOffsets {
    /// Stores a reading of all or some replicas. If responses arrive out of order, each replica
    /// keeps the offset from the newest request.
    pub(super) fn note(&mut self, reading: &OffsetsReading) {
        let requested_at = reading.sent_at;
        let rows = reading
            .log_end_offsets
            .iter()
            .map(|(id, end)| ReplicaLogEndOffset {
                id: *id,
                end: *end,
                requested_at,
                records_per_s: 0,
                growth: Growth {
                    earlier_records_per_s: 0,
                    steady_since: requested_at,
                    grew_after: None,
                    still_since: requested_at,
                    epoch_since: requested_at,
                    is_of_present_epoch: false,
                    has_outlasted_epoch: false,
                    grew_fast_after: None,
                },
            });

        let mut fresh = rows.peekable();
        let mut merged =
            Vec::with_capacity(self.requested_at.len().max(reading.log_end_offsets.len()));
        for known in self.replicas() {
            while let Some(row) = fresh.next_if(|row| row.id < known.id) {
                merged.push(row);
            }

            let same = fresh
                .next_if(|row| row.id == known.id)
                .filter(|row| row.requested_at >= known.requested_at);
            merged.push(match same {
                Some(row) => ReplicaLogEndOffset {
                    records_per_s: growth_rate(&known, &row),
                    growth: known.growth_until(&row),
                    ..row
                },
                None => known,
            });
        }

        merged.extend(fresh);
        self.newest = self.newest.max(requested_at);
        self.replace(&merged);
    }

    /// Forgets replicas that the broker no longer has, for example after a topic was deleted.
    pub(super) fn retain_replicas(&mut self, broker: BrokerId, metadata: &ClusterMetadata) {
        let kept: Vec<ReplicaLogEndOffset> = self
            .replicas()
            .filter(|row| {
                let partition = metadata.partitions.get(&row.id);
                partition.is_some_and(|partition| partition.replicas.contains(&broker))
            })
            .collect();
        self.replace(&kept);
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = ReplicaLogEndOffset> {
        let mut rates = self.records_per_s.iter().peekable();
        self.log_end_offsets
            .iter()
            .zip(&self.requested_at)
            .zip(&self.growth)
            .map(move |(((id, end), at), growth)| {
                let rate = rates
                    .next_if(|(of, _)| of == id)
                    .map_or(0, |(_, rate)| *rate);
                ReplicaLogEndOffset {
                    id: *id,
                    end: *end,
                    requested_at: *at,
                    records_per_s: rate,
                    growth: *growth,
                }
            })
    }

    fn replace(&mut self, rows: &[ReplicaLogEndOffset]) {
        let rates = Arc::new(
            rows.iter()
                .filter(|row| row.records_per_s > 0)
                .map(|row| (row.id, row.records_per_s))
                .collect(),
        );

        *self = Self {
            log_end_offsets: Arc::new(rows.iter().map(|row| (row.id, row.end)).collect()),
            requested_at: rows.iter().map(|row| row.requested_at).collect(),
            growth: rows.iter().map(|row| row.growth).collect(),
            oldest: rows
                .iter()
                .map(|row| row.requested_at)
                .min()
                .unwrap_or_default(),
            newest: self.newest,
            records_per_s: rates,
        };
    }

    pub(super) fn len(&self) -> usize {
        self.requested_at.len()
    }

    /// Returns the offsets that were requested at `oldest` or later.
    pub fn since(&self, oldest: Timestamp) -> BrokerValues<LogEndOffset> {
        if self.oldest >= oldest {
            return Arc::clone(&self.log_end_offsets);
        }
        if self.newest < oldest {
            return BrokerValues::default();
        }

        let recent = self
            .log_end_offsets
            .iter()
            .zip(&self.requested_at)
            .filter(|(_, requested_at)| **requested_at >= oldest);
        Arc::new(recent.map(|(end, _)| *end).collect())
    }

    /// Returns the log end offset of one replica, and when it was requested.
    pub fn get(&self, partition: &PartitionId) -> Option<(LogEndOffset, Timestamp)> {
        let index = self.index_of(partition)?;
        Some((
            self.log_end_offsets.get(index)?.1,
            *self.requested_at.get(index)?,
        ))
    }

    /// Returns the time up to which Tanist knows how many records a replica has. For a replica that
    /// was never read, that is the time of the broker's newest reading: every round reads all new
    /// replicas, so it did not exist then.
    pub fn counted_until(&self, partition: &PartitionId) -> Timestamp {
        self.get(partition).map_or(self.newest, |(_, at)| at)
    }

    /// Returns whether the broker had no replicas in a reading of this time or a later one.
    pub(crate) fn was_empty_since(&self, time: Timestamp) -> bool {
        self.log_end_offsets.is_empty() && self.newest >= time
    }

    /// Returns for how long the readings have shown the same end of one replica.
    pub fn still_for(&self, partition: &PartitionId) -> Option<Duration> {
        let index = self.index_of(partition)?;
        let still_since = self.growth.get(index)?.still_since;
        Some(self.requested_at.get(index)?.since(still_since))
    }

    /// Returns whether a replica's log end offset has not changed since `time`. That needs a
    /// reading from `time` or earlier with the current offset.
    pub fn has_stood_still_since(&self, partition: &PartitionId, time: Timestamp) -> bool {
        self.index_of(partition)
            .and_then(|index| self.growth.get(index))
            .is_some_and(|growth| growth.still_since <= time)
    }

    /// Returns the time until which a replica may not have applied the leader epoch `epoch`. If its
    /// newest reading still shows an older epoch, returns the time at which the next reading will
    /// be overdue.
    pub(super) fn lacked_epoch_until(
        &self,
        partition: &PartitionId,
        epoch: LeaderEpoch,
    ) -> Option<Timestamp> {
        let (end, requested_at) = self.get(partition)?;
        if end.leader_epoch? < epoch {
            return Some(requested_at.plus(LOG_END_OFFSET_INTERVAL * 2));
        }

        Some(self.growth.get(self.index_of(partition)?)?.epoch_since)
    }

    /// Returns whether a replica has neither grown nor been truncated since an earlier leader epoch.
    pub(super) fn has_outlasted_epoch(&self, partition: &PartitionId) -> bool {
        self.index_of(partition)
            .and_then(|index| self.growth.get(index))
            .is_some_and(|growth| growth.has_outlasted_epoch)
    }

    /// Returns how fast a replica grew in the newest interval in which it grew, or 0 if it is idle.
    pub(crate) fn records_per_s(&self, partition: &PartitionId) -> u64 {
        let rates = &self.records_per_s;
        let index = rates.binary_search_by_key(partition, |(id, _)| *id).ok();
        index
            .and_then(|index| rates.get(index))
            .map_or(0, |(_, rate)| *rate)
    }

    /// Returns how fast a replica grew before its newest reading.
    pub(super) fn earlier_records_per_s(&self, partition: &PartitionId) -> u64 {
        self.index_of(partition)
            .and_then(|index| self.growth.get(index))
            .map_or(0, |growth| growth.earlier_records_per_s)
    }

    fn index_of(&self, partition: &PartitionId) -> Option<usize> {
        self.log_end_offsets
            .binary_search_by_key(partition, |(id, _)| *id)
            .ok()
    }

    /// Returns how fast each log grew in the newest interval in which it grew.
    pub fn rates(&self) -> BrokerValues<u64> {
        Arc::clone(&self.records_per_s)
    }
}

/// Returns a log's growth between two readings, in records per second. A log that has stopped
/// growing keeps its old rate until `IDLE_AFTER` has passed, because it may only have stopped
/// because its leader has failed.
fn growth_rate(known: &ReplicaLogEndOffset, fresh: &ReplicaLogEndOffset) -> u64 {
    let interval = fresh.requested_at.since(known.requested_at);
    let gained = fresh.end.offset.0.saturating_sub(known.end.offset.0);
    if gained == 0 && fresh.requested_at.since(known.growth.still_since) >= IDLE_AFTER {
        return 0;
    }

    if interval < RATE_INTERVAL_MIN || gained == 0 {
        known.records_per_s
    } else {
        per_second(gained, interval)
    }
}

pub(super) fn per_second(gained: u64, span: Duration) -> u64 {
    let rate = u128::from(gained) * 1000 / span.as_millis().max(1);
    // Round up to 1, so that a slow log does not look like one that does not grow at all.
    u64::try_from(rate).unwrap_or(u64::MAX).max(1)
}
