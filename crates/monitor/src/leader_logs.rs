//! Remembers where the end of each leader's log was, to calculate how far followers and consumers
//! are behind in time.
//!
//! The brokers are asked for their log end offsets one after the other. So a follower only lags for
//! certain if it lacks records that its leader had *before* the follower was asked.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::answer::replication::Lag;
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::OffsetsReading;
use tanist_model::kafka::metadata::Partition;
use tanist_observe::readings::Readings;

/// The most past log end offsets that are kept for one partition. Only partitions with a lagging
/// follower need more than two.
const POSITIONS_MAX: usize = 12;

/// To find out when an offset was written, Tanist first asks Kafka for the offset at this long ago.
/// Brokers have such recent records in memory.
const FIRST_LOOK_BACK: Duration = Duration::from_mins(1);

/// Tanist stops asking Kafka when an offset was written once it knows the time to within this
/// duration, or to within a tenth of the offset's age.
const SEARCH_PRECISION: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct LeaderLogs(BTreeMap<PartitionId, LeaderLog>);

/// Where the end of one leader's log was, oldest first.
#[derive(Debug, Default)]
pub(super) struct LeaderLog(Vec<LogPosition>);

#[derive(Debug, Clone, Copy)]
struct LogPosition {
    offset: Offset,
    /// The first and the last reading that showed this offset.
    first_at: Timestamp,
    last_at: Timestamp,
}

impl LeaderLogs {
    /// Notes the log end offsets of the partitions that the broker leads. `readings` must already
    /// contain them.
    pub(super) fn note(&mut self, reading: &OffsetsReading, readings: &Readings) {
        let Some(metadata) = readings.metadata() else {
            return;
        };

        for (id, end) in &reading.log_end_offsets {
            let Some(partition) = metadata
                .partitions
                .get(id)
                .filter(|found| found.leader == Some(reading.broker))
            else {
                continue;
            };
            let log = self.0.entry(*id).or_default();
            log.note(reading.sent_at, end.offset);
            log.forget_before(slowest_follower(id, partition, readings).unwrap_or(end.offset));
        }

        if metadata.partitions.len() < self.0.len() {
            self.0.retain(|id, _| metadata.partitions.contains_key(id));
        }
    }

    /// Returns the lag of a replica whose log ended at `offset` at the time `at`.
    pub(super) fn lag(&self, partition: &PartitionId, offset: Offset, at: Timestamp) -> Lag {
        self.0
            .get(partition)
            .map_or_else(Lag::default, |log| log.lag(offset, at))
    }
}

/// Returns the lowest log end offset of all followers that have reported one.
fn slowest_follower(
    id: &PartitionId,
    partition: &Partition,
    readings: &Readings,
) -> Option<Offset> {
    let followers = partition
        .replicas
        .iter()
        .filter(|replica| partition.leader != Some(**replica));
    let end = |broker: &BrokerId| Some(readings.log_end_offsets.get(broker)?.get(id)?.0.offset);
    followers.filter_map(end).min()
}

impl LeaderLog {
    pub(super) fn note(&mut self, at: Timestamp, offset: Offset) {
        if self.0.last().is_some_and(|last| at < last.last_at) {
            return;
        }

        // A new leader can have a shorter log.
        while self.0.last().is_some_and(|last| offset < last.offset) {
            self.0.pop();
        }

        match self.0.last_mut() {
            Some(last) if last.offset == offset => last.last_at = at,
            Some(_) | None => self.0.push(LogPosition {
                offset,
                first_at: at,
                last_at: at,
            }),
        }

        if self.0.len() > POSITIONS_MAX {
            self.drop_least_useful(at);
        }
    }

    /// Drops one remembered log end offset: the one whose neighbours are closest in time, relative
    /// to its age. So the remaining ones are further apart the older they are.
    fn drop_least_useful(&mut self, now: Timestamp) {
        let gap = |window: &[LogPosition]| match window {
            [before, position, after] => {
                let age = now.since(position.first_at).as_millis().max(1);
                after.first_at.since(before.last_at).as_millis() * 1000 / age
            }
            _ => u128::MAX,
        };
        let gaps = (1_usize..).zip(self.0.windows(3).map(gap));
        if let Some((index, _)) = gaps.min_by_key(|(_, gap)| *gap) {
            self.0.remove(index);
        }
    }

    /// Forgets the past log end offsets that are not needed to calculate the lag at the offset
    /// `slowest`. Two are always kept, because a follower may be read before its leader.
    pub(super) fn forget_before(&mut self, slowest: Offset) {
        let unneeded = self
            .0
            .iter()
            .skip(1)
            .take_while(|next| next.offset <= slowest)
            .count();
        self.0.drain(..unneeded.min(self.0.len().saturating_sub(2)));
    }

    pub(super) fn knows_time_of(&self, offset: Offset) -> bool {
        self.0.first().is_some_and(|first| first.offset <= offset)
    }

    /// Estimates when the record at `offset` was written. Returns `None` if `offset` is below the
    /// oldest remembered log end offset, or if the log has not passed it yet.
    pub(super) fn time_of(&self, offset: Offset) -> Option<Timestamp> {
        let passed = self.0.partition_point(|position| position.offset <= offset);
        Some(time_at(
            offset,
            *self.0.get(passed.checked_sub(1)?)?,
            *self.0.get(passed)?,
        ))
    }

    /// Returns the timestamp for the next offset lookup in Kafka, in the search for when the log
    /// passed `offset`. Returns `None` if that time is known precisely enough.
    pub(super) fn time_to_look_up(&self, offset: Offset, now: Timestamp) -> Option<Timestamp> {
        let passed = self.0.partition_point(|position| position.offset <= offset);
        let age_min = now.since(self.0.get(passed)?.first_at);
        let Some(before) = passed.checked_sub(1).and_then(|last| self.0.get(last)) else {
            return Some(if age_min < FIRST_LOOK_BACK {
                now.minus(FIRST_LOOK_BACK)
            } else {
                Timestamp(0)
            });
        };

        let age_max = now.since(before.last_at);
        // Bisect the possible ages at their geometric mean, which finds an age of minutes as
        // quickly as one of days.
        let age_ms = (age_max.as_millis() * age_min.max(SEARCH_PRECISION).as_millis()).isqrt();
        let is_precise = age_max.saturating_sub(age_min) <= SEARCH_PRECISION.max(age_min / 10);
        (!is_precise).then(|| {
            now.minus(Duration::from_millis(
                u64::try_from(age_ms).unwrap_or(u64::MAX),
            ))
        })
    }

    /// Notes Kafka's response to the lookup of [`Self::time_to_look_up`]. `record` is the first
    /// record at or after the requested time, if there is one. Returns whether the search can go
    /// on.
    pub(super) fn note_past(
        &mut self,
        offset: Offset,
        now: Timestamp,
        record: Option<(Offset, Timestamp)>,
    ) -> bool {
        let Some(at) = self.time_to_look_up(offset, now) else {
            return false;
        };

        let index = self.0.partition_point(|position| position.offset <= offset);
        let Some(after) = self.0.get(index).copied() else {
            return false;
        };

        let (found, written_at) = match record {
            None if at == Timestamp(0) => return false,
            // This is the oldest record. Compaction may have removed the offsets before it.
            Some((found, written_at)) if at == Timestamp(0) => (found.min(offset), written_at),
            // Limit the offset to the next known one. Producers set the timestamps, so Kafka's
            // response may contradict the log end offsets that Tanist has seen.
            Some((found, written_at)) => (found.min(after.offset), written_at),
            None => (after.offset, at),
        };
        let before = index.checked_sub(1).and_then(|last| self.0.get(last));
        let found = before.map_or(found, |before| found.max(before.offset));

        self.0.insert(
            index,
            LogPosition {
                offset: found,
                first_at: at,
                last_at: written_at.max(at).min(after.first_at),
            },
        );
        self.0.dedup_by(|later, earlier| {
            let is_same = later.offset == earlier.offset;
            if is_same {
                earlier.last_at = later.last_at;
            }
            is_same
        });

        true
    }

    pub(super) fn lag(&self, offset: Offset, at: Timestamp) -> Lag {
        let reached = self
            .0
            .iter()
            .take_while(|position| position.first_at <= at)
            .count();
        let known = self.0.get(..reached).unwrap_or_default();
        let Some(newest) = known.last().filter(|newest| offset < newest.offset) else {
            return Lag::default();
        };

        let passed = known
            .iter()
            .take_while(|position| position.offset <= offset)
            .count();
        let left_at = match (
            passed.checked_sub(1).and_then(|last| known.get(last)),
            known.get(passed),
        ) {
            // The leader's log passed `offset` at an unknown time before its newest end was first
            // read. Take the time of that reading, which gives the smallest lag.
            (Some(_), Some(next)) if next.offset == newest.offset => next.first_at,
            (Some(last), Some(next)) => time_at(offset, *last, *next),
            // The follower is further behind than anything that is known about the leader.
            (None, Some(next)) => next.first_at,
            (_, None) => at,
        };

        Lag {
            records: newest.offset.0 - offset.0,
            time: at.since(left_at),
        }
    }
}

/// Returns when the log reached `offset`, if it grew evenly between two readings.
fn time_at(offset: Offset, before: LogPosition, after: LogPosition) -> Timestamp {
    let span = u128::from(after.first_at.0.saturating_sub(before.last_at.0));
    let grown = u128::from(offset.0.minus(before.offset.0));
    let all = u128::from(after.offset.0.minus(before.offset.0)).max(1);
    Timestamp(
        before
            .last_at
            .0
            .saturating_add(u64::try_from(span * grown / all).unwrap_or(u64::MAX)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp(seconds * 1_000_000)
    }

    /// A log whose leader was read every 5 s while it grew by 100 records a second.
    fn growing(seconds: u64, slowest: u64) -> LeaderLog {
        let mut log = LeaderLog::default();
        for now in (0..=seconds).step_by(5) {
            log.note(at(now), Offset(100 * now));
            log.forget_before(Offset(slowest));
        }
        log
    }

    fn lag(log: &LeaderLog, offset: u64, seconds: u64) -> (u64, u64) {
        let lag = log.lag(Offset(offset), at(seconds));
        (lag.records, lag.time.as_secs())
    }

    #[test]
    fn replica_asked_before_its_leader_does_not_lag() {
        let log = growing(60, 6000);
        assert_eq!(
            lag(&log, 5900, 59),
            (0, 0),
            "the leader's last reading is newer"
        );
        assert_eq!(
            lag(&log, 6000, 64),
            (0, 0),
            "the leader had no more at its last reading"
        );

        assert_eq!(
            lag(&log, 5990, 60),
            (10, 0),
            "shorter than the time between two readings"
        );
    }

    #[test]
    fn lag_in_time_is_the_age_of_the_leaders_position() {
        let log = growing(600, 0);
        assert!(log.0.len() <= POSITIONS_MAX);
        assert_eq!(lag(&log, 59_000, 600), (1000, 10));
        assert_eq!(
            lag(&log, 30_000, 602),
            (30_000, 302),
            "old positions are further apart"
        );
        assert_eq!(lag(&log, 0, 600), (60_000, 600));
    }

    #[test]
    fn only_two_positions_are_kept_if_no_follower_lags() {
        let log = growing(600, u64::MAX);
        assert_eq!(log.0.len(), 2);
        assert_eq!(
            lag(&log, 100, 600),
            (59_900, 5),
            "at least as long as the leader is known"
        );
    }

    #[test]
    fn replica_of_an_idle_partition_lags_since_the_leader_moved_on() {
        let mut log = LeaderLog::default();
        for (seconds, offset) in [(0, 100), (300, 100), (305, 200), (900, 200)] {
            log.note(at(seconds), Offset(offset));
        }
        assert_eq!(lag(&log, 200, 900), (0, 0));
        assert_eq!(lag(&log, 100, 901), (100, 596));
        assert_eq!(log.lag(Offset(150), at(901)).time, Duration::from_secs(596));
    }

    #[test]
    fn shorter_log_of_a_new_leader_replaces_the_old_positions() {
        let mut log = growing(60, 0);
        log.note(at(65), Offset(5500));
        assert_eq!(lag(&log, 5500, 66), (0, 0));
        assert_eq!(lag(&log, 5400, 66), (100, 11));
    }
}
