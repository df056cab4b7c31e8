//! Decides how much of a large cluster each regular reading covers.
//!
//! Each kind of reading has a size that costs the brokers little. A cluster that fits is read
//! whole each time. In a larger one, a reading covers what has changed and what a plan may need,
//! and the rest takes turns.
//!
//! A sign of a change only brings a reading forward. No plan depends on it: the guard allows only
//! partitions that the newest reading has covered.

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

/// One that has waited for the controller's disk is followed by the next one this much sooner.
const NO_OP_JITTER: Duration = Duration::from_millis(100);

/// Without a reading of the metadata log for this long, anything may have changed.
const LOG_READING_GAP_MAX: Duration = Duration::from_secs(2);

/// Busy brokers need this long until their metadata shows a change.
const SHOWN_WITHIN: Duration = Duration::from_secs(3);

/// Without a sign of a change, each page after the first adds this much to the time between two
/// readings of the whole metadata. A trio then costs all brokers together about 1 % of a core.
const QUIET_TIME_PER_PAGE: Duration = Duration::from_secs(2);
const QUIET_TIME_MAX: Duration = Duration::from_mins(1);

/// Longer than the pause between two readings of the metadata, and the first of them.
const WATCHED_FOR: Duration = METADATA_INTERVAL_MAX.saturating_add(Duration::from_millis(1500));

/// A partition is read in each round for this long after a record, so that the pauses between
/// bursts do not make it idle.
const BUSY_FOR: Duration = Duration::from_mins(5);

/// The time between two readings of the log directories, for each replica. A broker needs 20 µs for
/// one, so a trio costs it 0.6 % of a core.
const LOG_DIRS_INTERVAL_PER_REPLICA: Duration = Duration::from_millis(10);

/// Each idle replica is read within this many rounds, however many a broker has.
const IDLE_ROUNDS_MAX: usize = 12;

/// How much one reading covers. These are no settings. The simulator makes them small, so that a
/// few partitions reach the code for large clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadSizes {
    /// For one response to `DescribeTopicPartitions`.
    pub partitions_per_page: usize,
    /// For one reading of a broker's log end offsets. It needs about 10 ms for the default.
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

/// What this node has reason to read, and until when.
#[derive(Debug, Default)]
pub(super) struct ReadSchedule {
    metadata_log: Option<MetadataLogEndOffset>,
    changed_at: Timestamp,
    cluster_read_at: Timestamp,
    cluster_watched_until: Timestamp,
    watched_until: BTreeMap<BrokerId, Timestamp>,
    busy_until: BTreeMap<PartitionId, Timestamp>,
    /// The topics in which an idle partition has got records. Their others probably have too.
    woken_until: BTreeMap<TopicId, Timestamp>,
}

#[derive(Debug, Clone, Copy)]
struct MetadataLogEndOffset {
    end: Offset,
    read_at: Timestamp,
    /// The next empty record cannot come before this time.
    next_no_op_at: Timestamp,
}

impl ReadSchedule {
    /// Notes a change if the metadata log has more new records than its empty ones explain.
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

    /// Returns whether a reading from this time may lack a change.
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

    /// Returns whether a cluster with this many pages must be read whole.
    pub(super) fn is_cluster_due(&self, pages: u32, now: Timestamp) -> bool {
        self.may_be_outdated(self.cluster_read_at, now)
            || now.since(self.cluster_read_at) >= quiet_time(pages)
    }

    /// Lets the next readings cover these partitions. Returns whether that is new.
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
            // They are read only once.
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

    /// Returns over how many readings of its log end offsets a broker with this many replicas
    /// spreads the idle ones: at least one.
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

/// Returns how long a cluster with this many pages stays unread without a sign of a change.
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

    /// Reads a metadata log for 20 s. Beside its empty records, it gets one at `record_ms`.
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
