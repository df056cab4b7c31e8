//! Finds partitions whose writes with acks=all wait, because an in-sync follower does not fetch
//! from the leader.
//!
//! Kafka removes such a follower from the ISR only after 30 to 45 s, and never if it misses no
//! records. This file looks at one partition at a time; `fetching` says which broker is to blame.
//! The same records give the [`MissingRecords`] of each follower.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::fetching::Pair;
use super::{BrokerLogEndOffsets, Readings, is_led_by};
use tanist_failover::timing::{REPLICATED_WITHIN, STILL_MIN, STOPPED_AFTER};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::missing_records::{MissingRecords, partition_limit};
use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, LogEndOffset, OffsetsReading};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};

/// A broker's log end offsets are overdue after this time. They are read every 5 s, but a broker
/// whose disk hangs does not respond.
const LOG_END_OFFSETS_READ_WITHIN: Duration = LOG_END_OFFSET_INTERVAL.saturating_mul(2);

/// The requests of one sample (an extra reading of a few partitions from several brokers) are all
/// sent within this time, in any order.
const SENT_TOGETHER_WITHIN: Duration = REPLICATED_WITHIN.saturating_sub(STILL_MIN);

/// A partition whose writes with acks=all wait.
#[derive(Debug)]
pub struct WaitingPartition<'a> {
    pub id: PartitionId,
    pub partition: &'a Partition,
    pub leader: BrokerId,
    /// The followers for which the leader waits.
    pub followers: Vec<BrokerId>,
    /// Whether one of `followers` lacks records that it has had time to fetch. If not, they have
    /// the records, but at least one has not sent the next fetch request, which would tell the
    /// leader so.
    pub are_behind: bool,
    /// Whether the leader waits for only one follower, and another in-sync follower is known to
    /// fetch.
    pub others_fetch: bool,
    /// Whether a replication throttle may be holding back one of `followers`.
    pub is_throttled: bool,
    pub since: Timestamp,
    /// Since when the writes have waited under unchanged conditions: the partition has had its
    /// current ISR and throttles, and the leader and `followers` have been in its current leader
    /// epoch.
    pub unchanged_since: Timestamp,
    pub high_watermark: Offset,
    /// When the high watermark was read last.
    pub confirmed_at: Timestamp,
}

impl WaitingPartition<'_> {
    /// Returns whether it is known which followers hold up the writes. It is not if `followers` has
    /// several brokers and none of them lacks records: any one of them may then be the cause.
    pub fn is_cause_known(&self) -> bool {
        self.are_behind || self.followers.len() == 1
    }

    /// Returns whether the writes have waited for `STOPPED_AFTER`, if only the readings after
    /// `time` are taken into account.
    pub(super) fn has_lasted_from(&self, time: Timestamp) -> bool {
        self.confirmed_at.since(time) >= STOPPED_AFTER
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = Pair> {
        self.followers.iter().map(|&follower| Pair {
            leader: self.leader,
            follower,
        })
    }
}

/// The partitions of one leader that have records after the high watermark.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct WaitingWrites(BTreeMap<PartitionId, WaitingWrite>);

#[derive(Debug, Clone, PartialEq)]
struct WaitingWrite {
    high_watermark: Offset,
    /// The leader's log end offset in the first and in the last reading with this high watermark.
    first_log_end_offset: Offset,
    log_end_offset: Offset,
    /// Whether the leader has reported `high_watermark`. If not, the value is an estimate, and the
    /// followers may not have reached it.
    is_told: bool,
    /// How many of the partition's records an election may delete: see [`partition_limit`]. It is
    /// recalculated only when the high watermark has reached the leader's log end offset of the
    /// previous reading.
    limit_records: u64,
    /// The lag of each follower. Empty while the leader has at most `limit_records` records above
    /// the high watermark.
    lags: BTreeMap<BrokerId, MeasuredLag>,
    /// Since when the readings have shown more than `limit_records` records above the high
    /// watermark.
    exceeds_limit_since: Timestamp,
    /// When a reading last showed a longer log.
    grew_at: Timestamp,
    /// When the request was sent whose response was the first with this high watermark.
    since: Timestamp,
    confirmed_at: Timestamp,
    /// The leader epoch and the ISR at the last reading. `unchanged_since` is the first reading
    /// that had the same ones.
    conditions: Conditions,
    unchanged_since: Timestamp,
    /// Whether this high watermark is left over from a higher `min.insync.replicas`, and the log
    /// has not grown since the first reading with the lower one. A leader calculates its high
    /// watermark again after a new record, ISR or leader epoch, but not after a new minimum.
    is_left_over: bool,
    /// Whether this high watermark was first seen in the periodic reading of all partitions, and
    /// not in a sample (an extra reading of a few suspicious ones).
    is_regular: bool,
}

/// The state of a partition that can move or stop its high watermark even if no broker has failed.
#[derive(Debug, Clone, PartialEq)]
struct Conditions {
    leader_epoch: LeaderEpoch,
    isr: BTreeSet<BrokerId>,
    /// Whether the ISR is smaller than `min.insync.replicas`. The high watermark then stands still
    /// although all replicas fetch (KIP-966). `false` if the minimum is unknown.
    is_below_min_isr: bool,
}

impl Conditions {
    /// Returns `None` if the metadata lacks the partition.
    fn of(id: &PartitionId, readings: &Readings) -> Option<Self> {
        let metadata = readings.metadata()?;
        let partition = metadata.partitions.get(id)?;
        let min_isr = partition.min_isr(metadata.topics.get(&id.topic));

        Some(Self {
            leader_epoch: partition.leader_epoch,
            isr: partition.isr.clone(),
            is_below_min_isr: min_isr.is_some_and(|min_isr| partition.isr.len() < min_isr),
        })
    }
}

/// A follower's lag: how many records it lacked when it was first read after a reading of its
/// leader.
#[derive(Debug, Clone, Copy, PartialEq)]
struct MeasuredLag {
    records: u64,
    leader_read_at: Timestamp,
}

/// A partition with records after its high watermark. On a busy partition, that is normal for some
/// milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnfetchedRecords {
    pub(crate) id: PartitionId,
    pub(crate) leader: BrokerId,
    pub(crate) since: Timestamp,
    /// For how long the readings have shown the same high watermark.
    pub(crate) still_for: Duration,
    pub(crate) is_regular: bool,
    pub(crate) records: u64,
    /// Whether a follower may lack more records than an election may delete, and has not been read
    /// since the leader's last reading.
    pub(crate) has_unmeasured_lag: bool,
}

impl WaitingWrites {
    /// Stores a regular reading of the leader's offsets, or a sample (an extra reading of a few
    /// partitions). `readings` must already contain the log end offsets of `reading`.
    pub(super) fn note(&mut self, reading: &OffsetsReading, readings: &Readings, is_regular: bool) {
        let Some(logs) = readings.log_end_offsets.get(&reading.broker) else {
            return;
        };

        let told = reading
            .high_watermarks
            .iter()
            .map(|(id, offset)| (id, *offset));
        let withheld = reading
            .withheld
            .iter()
            .filter_map(|id| Some((id, self.withheld_high_watermark(id, reading)?)));

        let mut waiting = Vec::new();
        for (id, high_watermark) in told.chain(withheld) {
            let log_end_offset = match reading.log_end_offsets.get(id) {
                Some(end) if end.offset > high_watermark => end.offset,
                _ => continue,
            };
            let Some(conditions) = Conditions::of(id, readings) else {
                continue;
            };

            let mut write = WaitingWrite {
                high_watermark,
                first_log_end_offset: log_end_offset,
                log_end_offset,
                is_told: reading.high_watermarks.contains_key(id),
                limit_records: match self.0.get(id) {
                    Some(known) if high_watermark < known.log_end_offset => known.limit_records,
                    _ => partition_limit(logs.earlier_records_per_s(id)),
                },
                lags: BTreeMap::new(),
                exceeds_limit_since: reading.sent_at,
                grew_at: reading.sent_at,
                since: reading.sent_at,
                confirmed_at: reading.sent_at,
                conditions,
                unchanged_since: reading.sent_at,
                is_left_over: false,
                is_regular,
            };
            if let Some(known) = self.0.get(id)
                && write.may_exceed_limit()
                && known.may_exceed_limit()
            {
                write.exceeds_limit_since = known.exceeds_limit_since;
                write.lags.clone_from(&known.lags);
            }

            if let Some(known) = self.0.get(id)
                && known.high_watermark == high_watermark
            {
                write.continue_from(known);
            }

            waiting.push((*id, write));
        }

        // Keep the old entry of a partition that this reading lacks. An error for that partition
        // does not show that its records are replicated.
        self.0.retain(|id, _| {
            !(reading.log_end_offsets.contains_key(id) && reading.high_watermarks.contains_key(id))
        });
        self.0.extend(waiting);
    }

    /// Returns a substitute for a high watermark that a new leader does not report yet. The
    /// substitute is below the log end offset. It stays the same during the leader epoch, because
    /// no producer gets a response until the leader knows its high watermark.
    fn withheld_high_watermark(
        &self,
        id: &PartitionId,
        reading: &OffsetsReading,
    ) -> Option<Offset> {
        let end = reading.log_end_offsets.get(id)?;
        match self.0.get(id) {
            Some(known) if end.leader_epoch == Some(known.conditions.leader_epoch) => {
                Some(known.high_watermark)
            }
            _ => end.offset.0.checked_sub(1).map(Offset),
        }
    }

    /// Forgets the partitions that the broker no longer leads. If it leads them again, their old
    /// writes are long gone.
    pub(super) fn retain_led(&mut self, leader: BrokerId, metadata: &ClusterMetadata) {
        self.0.retain(|id, _| is_led_by(id, leader, metadata));
    }

    pub(super) fn unfetched(&self, leader: BrokerId) -> impl Iterator<Item = UnfetchedRecords> {
        self.0.iter().map(move |(id, write)| UnfetchedRecords {
            id: *id,
            leader,
            since: write.since,
            still_for: write.confirmed_at.since(write.since),
            is_regular: write.is_regular,
            records: write.records_after_high_watermark(),
            has_unmeasured_lag: write.unmeasured_followers(leader).next().is_some(),
        })
    }

    /// Notes the lag of the followers that have been read since their leader.
    pub(super) fn measure_lags(
        &mut self,
        leader: BrokerId,
        log_end_offsets: &BTreeMap<BrokerId, BrokerLogEndOffsets>,
    ) {
        for (id, write) in &mut self.0 {
            for follower in Vec::from_iter(write.unmeasured_followers(leader)) {
                if let Some((end, read_at)) =
                    log_end_offsets.get(&follower).and_then(|own| own.get(id))
                    && read_at.plus(SENT_TOGETHER_WITHIN) >= write.confirmed_at
                {
                    let lag = MeasuredLag {
                        records: write.records_lacked_at(Some(end)),
                        leader_read_at: write.confirmed_at,
                    };
                    write.lags.insert(follower, lag);
                }
            }
        }
    }

    /// Returns the missing records of a follower with this log end offset, or `None` if it lacks
    /// nothing.
    pub(super) fn missing_records_of(
        &self,
        id: &PartitionId,
        follower: BrokerId,
        end: Option<LogEndOffset>,
    ) -> Option<MissingRecords> {
        let write = self.0.get(id)?;
        let records = write.records_lacked_at(end);
        let lag = write.lags.get(&follower);

        // If the follower's lag has not been measured for too long, count all its missing records
        // as lag. Otherwise a follower that never responds in time would seem to keep up.
        let measured_at = lag.map_or(write.exceeds_limit_since, |lag| lag.leader_read_at);
        let is_overdue = write.confirmed_at.since(measured_at) > LOG_END_OFFSETS_READ_WITHIN;
        let missing = MissingRecords {
            records,
            lag_records: if is_overdue {
                records
            } else {
                lag.map_or(0, |lag| lag.records)
            },
            limit_records: write.limit_records,
        };
        (missing.records > 0 || missing.lag_records > 0).then_some(missing)
    }

    /// Returns the in-sync followers that keep lacking more of a partition's records than an
    /// election may delete. A follower appears once for each such partition.
    ///
    /// A single reading is not enough, because it can be taken while a large batch is on its way.
    /// Among thousands of partitions, that always happens to one. So the same partition must have
    /// been behind in several readings.
    pub(super) fn late_followers(&self, now: Timestamp) -> impl Iterator<Item = BrokerId> {
        self.0
            .values()
            .filter(move |write| {
                now.since(write.confirmed_at) <= LOG_END_OFFSETS_READ_WITHIN
                    && write.confirmed_at.since(write.exceeds_limit_since)
                        >= LOG_END_OFFSETS_READ_WITHIN
            })
            .flat_map(|write| {
                write.lags.iter().filter_map(|(follower, lag)| {
                    let is_in_isr = write.conditions.isr.contains(follower);
                    (is_in_isr && lag.records > write.limit_records).then_some(*follower)
                })
            })
    }

    /// Returns the partitions whose high watermark has not moved for seconds, although their log
    /// has more records.
    pub(super) fn partitions<'a>(
        &'a self,
        leader: BrokerId,
        readings: &'a Readings,
    ) -> impl Iterator<Item = WaitingPartition<'a>> {
        let log_end_offsets = &readings.log_end_offsets;
        self.0
            .iter()
            .filter(|(_, write)| write.confirmed_at.since(write.since) >= STOPPED_AFTER)
            .filter(|(_, write)| !write.conditions.is_below_min_isr)
            .filter_map(move |(id, write)| {
                // A change of the ISR may have moved the high watermark since it was read.
                let partition = readings.metadata()?.partitions.get(id)?;
                if partition.leader != Some(leader) || partition.isr != write.conditions.isr {
                    return None;
                }

                let log_end_offset =
                    |broker: BrokerId| log_end_offsets.get(&broker).and_then(|own| own.get(id));
                let has_stopped = |broker: BrokerId| {
                    log_end_offsets
                        .get(&broker)
                        .is_some_and(|own| write.has_stopped_fetching(id, own))
                };
                let mut followers = write.delayed_by(id, partition, readings, has_stopped);

                // Leave out the in-sync followers that have begun to fetch again. Their logs can
                // show that one reading (5 s) before the leader's high watermark does, and no plan
                // should replace the leader in that time.
                followers.retain(|broker| {
                    let has_moved_on = log_end_offsets
                        .get(broker)
                        .is_some_and(|own| write.is_overtaken(id, own));
                    !has_moved_on || !partition.isr.contains(broker)
                });

                let is_throttled = followers
                    .iter()
                    .any(|follower| readings.may_be_throttled(*follower, id));
                // A follower is also behind if it has stopped fetching above the high watermark. A
                // new leader's high watermark stays old until its followers fetch, so they can all
                // be past it and still lack thousands of later records.
                let are_behind = followers.iter().any(|broker| {
                    write.is_lacked_at(log_end_offset(*broker)) || has_stopped(*broker)
                });

                // Count the time only from when the leader and these followers had applied the
                // current leader epoch. Brokers need about 2 ms for each partition with a new
                // epoch, and fetch none of them meanwhile. After a large failover, that can outlast
                // every deadline.
                let unchanged_since = followers
                    .iter()
                    .chain([&leader])
                    .filter_map(|broker| log_end_offsets.get(broker))
                    .filter_map(|own| own.lacked_epoch_until(id, partition.leader_epoch))
                    .chain([readings.throttle_eased_at])
                    .fold(write.unchanged_since, Ord::max);

                (!followers.is_empty()).then_some(WaitingPartition {
                    id: *id,
                    partition,
                    leader,
                    followers,
                    is_throttled,
                    others_fetch: false,
                    are_behind,
                    since: write.since,
                    unchanged_since,
                    high_watermark: write.high_watermark,
                    confirmed_at: write.confirmed_at,
                })
            })
    }
}

impl WaitingWrite {
    /// Keeps the time since which the writes wait from `known`, the last reading, which had the same
    /// high watermark.
    fn continue_from(&mut self, known: &Self) {
        let before = &known.conditions;
        let now = &self.conditions;
        let has_reached_minimum = before.is_below_min_isr && !now.is_below_min_isr;
        let has_grown = self.log_end_offset != known.log_end_offset;

        // A new leader epoch or a new member of the ISR makes the leader calculate its high
        // watermark again.
        let is_recalculated =
            now.leader_epoch != before.leader_epoch || !now.isr.is_subset(&before.isr);
        let stays_left_over = known.is_left_over && !has_grown;
        self.is_left_over = (has_reached_minimum || stays_left_over) && !is_recalculated;

        // The time in which the high watermark could not move is no evidence against a follower.
        if has_reached_minimum || (known.is_left_over && !self.is_left_over) {
            return;
        }

        self.first_log_end_offset = known.first_log_end_offset;
        self.since = known.since;
        self.is_regular = known.is_regular;
        if now == before {
            self.unchanged_since = known.unchanged_since;
        }
        if !has_grown {
            self.grew_at = known.grew_at;
        }
    }

    fn records_after_high_watermark(&self) -> u64 {
        self.log_end_offset.0.saturating_sub(self.high_watermark.0)
    }

    fn may_exceed_limit(&self) -> bool {
        !self.is_told || self.records_after_high_watermark() > self.limit_records
    }

    fn unmeasured_followers(&self, leader: BrokerId) -> impl Iterator<Item = BrokerId> {
        self.conditions.isr.iter().copied().filter(move |member| {
            let measured_for = self.lags.get(member).map(|lag| lag.leader_read_at);
            self.may_exceed_limit() && *member != leader && measured_for != Some(self.confirmed_at)
        })
    }

    /// Returns how many records an in-sync follower with this log end offset is not known to have.
    fn records_lacked_at(&self, end: Option<LogEndOffset>) -> u64 {
        let Some(end) = end else {
            return self.records_after_high_watermark();
        };

        let may_have_diverged = end
            .leader_epoch
            .is_some_and(|epoch| epoch < self.conditions.leader_epoch);
        let fetched = if !self.is_told {
            end.offset
        } else if may_have_diverged {
            self.high_watermark
        } else {
            self.high_watermark.max(end.offset)
        };
        self.log_end_offset.0.saturating_sub(fetched.0)
    }

    fn is_lacked_at(&self, log_end_offset: Option<(LogEndOffset, Timestamp)>) -> bool {
        log_end_offset.is_none_or(|(end, _)| end.offset <= self.high_watermark)
    }

    /// Returns whether a follower has just fetched records that the leader's last reading did not
    /// show.
    fn is_overtaken(&self, id: &PartitionId, follower: &BrokerLogEndOffsets) -> bool {
        let is_ahead = follower
            .get(id)
            .is_some_and(|(end, _)| end.offset > self.log_end_offset);
        is_ahead && follower.still_for(id).is_some_and(|time| time.is_zero())
    }

    /// Returns whether a follower's log stands still, although it has had time to fetch more.
    fn has_stopped_fetching(&self, id: &PartitionId, follower: &BrokerLogEndOffsets) -> bool {
        let (Some((end, read_at)), Some(still_for)) = (follower.get(id), follower.still_for(id))
        else {
            return false;
        };

        let expected_end = if read_at >= self.grew_at.plus(REPLICATED_WITHIN) {
            self.log_end_offset
        } else if read_at >= self.since.plus(REPLICATED_WITHIN) {
            self.first_log_end_offset
        } else {
            return false;
        };

        end.offset < expected_end && still_for >= STILL_MIN
    }

    /// Returns the followers for which the leader waits. Empty until the log end offsets are new
    /// enough to tell.
    fn delayed_by(
        &self,
        id: &PartitionId,
        partition: &Partition,
        readings: &Readings,
        has_stopped: impl Fn(BrokerId) -> bool,
    ) -> Vec<BrokerId> {
        let log_end_offset = |broker: BrokerId| readings.log_end_offset(id, broker);
        let in_sync: Vec<BrokerId> = partition
            .isr
            .iter()
            .copied()
            .filter(|broker| Some(*broker) != partition.leader)
            .collect();

        let replicated_at = self.since.plus(REPLICATED_WITHIN);
        let may_be_read_soon = self.confirmed_at.since(self.since) < LOG_END_OFFSETS_READ_WITHIN;
        if may_be_read_soon
            && in_sync
                .iter()
                .any(|broker| log_end_offset(*broker).is_some_and(|(_, at)| at < replicated_at))
        {
            return Vec::new();
        }

        // Name every follower that has stopped fetching, and not only the one at the high
        // watermark. Followers that are cut off together can stop at different offsets, and the one
        // with the shortest log is no more to blame than the others. Even the shortest log can end
        // after the high watermark: a new leader does not know where it ends until the follower
        // fetches.
        let not_fetching: Vec<BrokerId> = in_sync
            .iter()
            .copied()
            .filter(|broker| self.is_lacked_at(log_end_offset(*broker)) || has_stopped(*broker))
            .collect();
        // A high watermark that is left over stands still even if all followers fetch.
        if !not_fetching.is_empty() || self.is_left_over {
            return not_fetching;
        }

        // The leader also waits for a follower that has almost caught up
        // (`Partition.shouldWaitForReplicaToJoinIsr`). Samples cover only the ISR, so the last
        // regular reading must show that such a follower runs.
        let read_since = replicated_at.min(self.confirmed_at.minus(LOG_END_OFFSET_INTERVAL));
        let joining: Vec<BrokerId> = readings
            .replicas_that_may_join(id, partition)
            .filter(|broker| log_end_offset(*broker).is_some_and(|(_, at)| at >= read_since))
            .collect();
        if !joining.is_empty() {
            return joining;
        }

        // All in-sync followers have the last record, so it must be their next fetch requests that
        // do not reach the leader.
        in_sync
    }
}
