//! Decides how much of a large cluster each regular reading covers.
//!
//! Each kind of reading has a size limit at which it costs the brokers little. A cluster within the
//! limit is read completely each time. In a larger cluster, a reading covers the partitions that
//! have changed or that a plan may need. The other partitions take turns.
//!
//! If the metadata log suggests that the cluster has changed, the next reading only comes sooner. A
//! missed change cannot make a plan unsafe: the guard allows only partitions that the newest
//! reading has covered.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::timing::{METADATA_INTERVAL_MAX, PARTITIONS_PER_PAGE};
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    LOG_DIRS_INTERVAL_MAX, LOG_END_OFFSET_INTERVAL, ReadScope,
};

/// The controller writes an empty record this often (`metadata.max.idle.interval.ms`, KIP-835).
const NO_OP_INTERVAL: Duration = Duration::from_millis(500);

/// How much sooner than `NO_OP_INTERVAL` the next empty metadata record can appear. That happens if
/// the previous one had to wait for the controller's disk.
const NO_OP_JITTER: Duration = Duration::from_millis(100);

/// If the end of the metadata log was not read for this long, Tanist assumes that the cluster may
/// have changed.
const LOG_READING_GAP_MAX: Duration = Duration::from_secs(2);

/// Busy brokers need this long until their metadata shows a change.
const SHOWN_WITHIN: Duration = Duration::from_secs(3);

/// Without a sign of a change, each page after the first adds this much to the time between two
/// readings of the whole metadata. A trio then costs all brokers together about 1 % of a core.
const QUIET_TIME_PER_PAGE: Duration = Duration::from_secs(2);
const QUIET_TIME_MAX: Duration = Duration::from_mins(1);

/// How long the regular readings cover a partition after a request to watch it. This is longer than
/// the pause between two readings of the metadata plus the time for one reading.
const WATCHED_FOR: Duration = METADATA_INTERVAL_MAX.saturating_add(Duration::from_millis(1500));

/// For this long after a partition has got a record, each round reads its log end offsets. A pause
/// between two bursts of records then does not make the partition count as idle.
const BUSY_FOR: Duration = Duration::from_mins(5);

/// Each replica of a broker adds this much to the time between two readings of its log directories.
/// A broker needs 20 µs to describe a replica, so a trio costs it 0.6 % of a core.
const LOG_DIRS_INTERVAL_PER_REPLICA: Duration = Duration::from_millis(10);

/// Each idle replica is read within this many rounds, however many a broker has.
const IDLE_ROUNDS_MAX: usize = 12;

/// How many partitions or replicas one request reads. Operators cannot change these sizes. The
/// simulator makes them small, so that a few partitions are enough to test the code for large
/// clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadSizes {
    /// How many partitions one response to `DescribeTopicPartitions` contains.
    pub partitions_per_page: usize,
    /// How many idle replicas one reading of a broker's log end offsets covers. A broker needs
    /// about 10 ms for the default number.
    pub idle_replicas_per_round: usize,
}

impl Default for ReadSizes {
    fn default() -> Self {
        Self {
            partitions_per_page: PARTITIONS_PER_PAGE,
            idle_replicas_per_round: 1_000,
        }
    }
}

/// Remembers which brokers, topics and partitions the regular readings must cover because they have
/// changed, have traffic or are watched, and until when.
#[derive(Debug, Default)]
pub(super) struct ReadSchedule {
    metadata_log: Option<MetadataLogEndOffset>,
    changed_at: Timestamp,
    cluster_read_at: Timestamp,
    cluster_watched_until: Timestamp,
    watched_until: BTreeMap<BrokerId, Timestamp>,
    busy_until: BTreeMap<PartitionId, Timestamp>,
    /// The topics in which an idle partition has just got records. Their other partitions probably
    /// have too, so all of them are read until this time.
    woken_until: BTreeMap<TopicId, Timestamp>,
}

#[derive(Debug, Clone, Copy)]
struct MetadataLogEndOffset {
    end: Offset,
    read_at: Timestamp,
    /// The controller cannot write its next empty metadata record before this time.
    next_no_op_at: Timestamp,
}

impl ReadSchedule {
    /// Takes a new end offset of the metadata log. If the log has grown by more records than the
    /// controller's regular empty records explain, notes that the cluster has changed.
    pub(super) fn note_metadata_log(&mut self, end: Offset, sent_at: Timestamp, now: Timestamp) {
        let mut next_no_op_at = sent_at;
        match self.metadata_log {
            Some(last) if sent_at < last.read_at => return,
            Some(last) if end >= last.end && now.since(last.read_at) < LOG_READING_GAP_MAX => {
                let records = u32::try_from(end.0 - last.end.0).unwrap_or(u32::MAX);
                let if_all_empty = last
                    .next_no_op_at
                    .plus(NO_OP_INTERVAL.saturating_mul(records));
                if if_all_empty > now.plus(NO_OP_INTERVAL + NO_OP_JITTER) {
                    self.note_change(now);
                } else {
                    next_no_op_at = if_all_empty.max(sent_at);
                }
            }
            _ => self.note_change(now),
        }

        self.metadata_log = Some(MetadataLogEndOffset {
            end,
            read_at: sent_at,
            next_no_op_at,
        });
    }

    pub(super) fn note_change(&mut self, now: Timestamp) {
        self.changed_at = now;
    }

    /// Returns whether metadata that was read at `read_at` may miss a change of the cluster.
    fn may_be_outdated(&self, read_at: Timestamp, now: Timestamp) -> bool {
        let is_log_known = self
            .metadata_log
            .is_some_and(|log| now.since(log.read_at) < LOG_READING_GAP_MAX);
        !is_log_known || read_at < self.changed_at.plus(SHOWN_WITHIN)
    }

    pub(super) fn note_cluster_read(&mut self, sent_at: Timestamp) {
        self.cluster_read_at = self.cluster_read_at.max(sent_at);
        self.busy_until.retain(|_, until| sent_at < *until);
        self.woken_until.retain(|_, until| sent_at < *until);
    }

    /// Returns whether it is time to read the metadata of the whole cluster again. `pages` is the
    /// number of requests that this takes.
    pub(super) fn is_cluster_due(&self, pages: u32, now: Timestamp) -> bool {
        self.may_be_outdated(self.cluster_read_at, now)
            || now.since(self.cluster_read_at) >= quiet_time(pages)
    }

    /// Makes the next regular readings cover the partitions in `scope`. Returns `true` if some of
    /// them were not watched before.
    pub(super) fn watch(&mut self, scope: &ReadScope, now: Timestamp) -> bool {
        let until = now.plus(WATCHED_FOR);
        match scope {
            ReadScope::Cluster => std::mem::replace(&mut self.cluster_watched_until, until) <= now,
            ReadScope::Brokers(brokers) => {
                let is_new = !brokers.is_subset(&self.watched_brokers(now));
                self.watched_until
                    .extend(brokers.iter().map(|broker| (*broker, until)));
                is_new
            }
            // The busy topics of a failed broker are read only once, so they are not watched.
            ReadScope::BusyTopics(_) => false,
        }
    }

    pub(super) fn watched_brokers(&mut self, now: Timestamp) -> BTreeSet<BrokerId> {
        self.watched_until.retain(|_, until| now < *until);
        self.watched_until.keys().copied().collect()
    }

    pub(super) fn watched_scope(&mut self, now: Timestamp) -> ReadScope {
        if now < self.cluster_watched_until {
            ReadScope::Cluster
        } else {
            ReadScope::Brokers(self.watched_brokers(now))
        }
    }

    /// Notes that a replica has new records, or that writes wait for its followers.
    pub(super) fn note_traffic(&mut self, id: PartitionId, now: Timestamp) {
        let before = self.busy_until.insert(id, now.plus(BUSY_FOR));
        if before.is_none_or(|until| until <= now) {
            self.woken_until
                .insert(id.topic, now.plus(LOG_END_OFFSET_INTERVAL * 2));
        }
    }

    pub(super) fn may_have_traffic(&self, id: &PartitionId, now: Timestamp) -> bool {
        [self.busy_until.get(id), self.woken_until.get(&id.topic)]
            .into_iter()
            .flatten()
            .any(|until| now < *until)
    }
}

impl ReadSizes {
    /// Returns how many requests a broker needs to describe this many partitions: at least one.
    pub(super) fn pages(self, partitions: usize) -> u32 {
        let pages = partitions.div_ceil(self.partitions_per_page).max(1);
        u32::try_from(pages).unwrap_or(u32::MAX)
    }

    /// Returns how many rounds it takes to read the log end offsets of all idle replicas, on a
    /// broker with this many replicas. The result is at least 1.
    pub(super) fn rounds_for_idle_replicas(self, replicas: usize) -> usize {
        replicas
            .div_ceil(self.idle_replicas_per_round)
            .clamp(1, IDLE_ROUNDS_MAX)
    }

    /// Returns whether a round reads the idle replica at this position among all `replicas` of a
    /// broker. Neighbours get different rounds, so each round sees some partitions of most topics.
    pub(super) fn has_turn(self, position: usize, replicas: usize, round: usize) -> bool {
        let rounds = self.rounds_for_idle_replicas(replicas);
        position % rounds == round % rounds
    }
}

/// Returns the time between two readings of the whole metadata while nothing suggests a change.
/// `pages` is the number of requests that one such reading takes.
pub(super) fn quiet_time(pages: u32) -> Duration {
    QUIET_TIME_PER_PAGE
        .saturating_mul(pages.saturating_sub(1))
        .min(QUIET_TIME_MAX)
}

/// Returns the shortest time between two regular readings of a broker's log directories.
pub(super) fn log_dirs_interval(replicas: usize) -> Duration {
    LOG_DIRS_INTERVAL_PER_REPLICA
        .saturating_mul(u32::try_from(replicas).unwrap_or(u32::MAX))
        .min(LOG_DIRS_INTERVAL_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Timestamp {
        Timestamp(0).plus(Duration::from_millis(ms))
    }

    /// Returns the schedule after it has followed a metadata log for 20 s. The log gets an empty
    /// record every 500 ms, and one real record at `record_ms`.
    fn schedule_after(phase_ms: u64, record_ms: u64) -> ReadSchedule {
        let mut schedule = ReadSchedule::default();
        for ms in (0..=20_000).step_by(250) {
            let end = (ms + phase_ms) / 500 + u64::from(ms >= record_ms);
            schedule.note_metadata_log(Offset(end), at(ms), at(ms + 7));
        }
        schedule.note_cluster_read(at(10_000));
        schedule
    }

    #[test]
    fn single_record_is_a_sign_and_empty_ones_are_not() {
        for phase_ms in (0..500).step_by(50) {
            assert!(!schedule_after(phase_ms, u64::MAX).is_cluster_due(15, at(20_000)));
            for record_ms in (18_500..19_000).step_by(50) {
                assert!(schedule_after(phase_ms, record_ms).is_cluster_due(15, at(20_000)));
            }
        }
    }

    #[test]
    fn unreadable_metadata_log_counts_as_a_change() {
        assert!(schedule_after(0, u64::MAX).is_cluster_due(15, at(22_000)));
    }

    #[test]
    fn quiet_cluster_is_due_by_its_size() {
        let schedule = schedule_after(0, u64::MAX);
        let sizes = ReadSizes::default();
        assert!(schedule.is_cluster_due(sizes.pages(12_000), at(20_000)));
        assert!(!schedule.is_cluster_due(sizes.pages(12_001), at(20_000)));
    }

    #[test]
    fn each_idle_replica_gets_its_turn() {
        let sizes = ReadSizes::default();
        for (len, rounds) in [(1_000, 1), (1_001, 2), (100_000, 12)] {
            let mut read = Vec::new();
            for round in 0..rounds {
                read.extend((0..len).filter(|position| sizes.has_turn(*position, len, round)));
            }
            read.sort_unstable();
            assert!(read.into_iter().eq(0..len));
        }
    }

    #[test]
    fn idle_replicas_wait_a_minute_at_most() {
        let sizes = ReadSizes::default();
        assert_eq!(
            [0, 1_000, 1_001, 100_000].map(|replicas| sizes.rounds_for_idle_replicas(replicas)),
            [1, 1, 2, 12]
        );
    }
}
