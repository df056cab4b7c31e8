//! The progress of one consumer group in one partition: its commit, its lag and its rates.

use std::time::Duration;

use super::unread::{Transactions, Unread, UnreadEvidence};
use super::{Commit, LogRange, MISSES_MIN, wall_ms};
use crate::leader_logs::LeaderLog;
use tanist_model::answer::group::{JumpKind, MissingEvidence, Pace, Progress, Rates};
use tanist_model::answer::replication::Lag;
use tanist_model::basics::ids::Offset;
use tanist_model::basics::time::Timestamp;

/// A group whose lag is shorter than this is never reported as behind.
pub(super) const TOLERANCE_MIN: Duration = Duration::from_mins(1);

/// The longest time between two commits that Tanist expects of a healthy consumer. Hardly any
/// program commits less often.
pub(super) const COMMIT_INTERVAL_MAX: Duration = Duration::from_mins(10);

/// A group that waits for an open transaction can have its commit a few offsets before it, because
/// the markers of other transactions lie in between. Tanist assumes fewer markers than this.
const MARKERS_MAX: u64 = 10;

/// Rates are measured over at least this time.
const RATE_WINDOW: Duration = Duration::from_mins(1);

/// How much lag is normal for a group. Some commit every second, and some only every few minutes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tolerance {
    /// How long records usually wait for the next commit. `None` until Tanist has seen two commits.
    pub(super) usual_wait: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct Position {
    pub(super) commit: Commit,
    /// The partition's readable offsets, from the last reading to which its leader responded.
    pub(super) range: Option<LogRange>,
    /// How many readings in a row have lacked the partition's offsets, because its leader did not
    /// respond.
    pub(super) misses: u8,
    /// The index of the member that reads the partition.
    pub(super) owner: Option<usize>,
    pub(super) is_subscribed: bool,
    pub(super) progress: Progress,
    pub(super) evidence: UnreadEvidence,
    pub(super) unread: Unread,
    /// Why the lag is not known, if it is not.
    pub(super) doubt: Option<MissingEvidence>,
    /// The last reading that showed a new commit.
    pub(super) moved_at: Option<Timestamp>,
    /// Since when the group has had records to read, and has not committed.
    pub(super) waiting_since: Timestamp,
    /// When the commit last went back.
    pub(super) reset_at: Option<Timestamp>,
    /// How many records per minute the producers wrote when the group last kept up.
    pub(super) kept_up_with_per_min: Option<u64>,
    first_seen_at: Timestamp,
    /// The oldest unread offset, and when it was written. The time is stored here because a later
    /// estimate would be less exact: `LeaderLog` keeps fewer of its positions as they age.
    written_at: Option<(Offset, Timestamp)>,
    /// How long records have waited for each of the last two commits.
    waits: [Option<Duration>; 2],
    /// Two samples of the offsets, for measuring rates: one from the start of the current window,
    /// and one that will start the next window.
    samples: Option<[Sample; 2]>,
}

/// Whether a partition has a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    Present,
    Missing,
    MayHaveLeft,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Timestamp,
    committed: Offset,
    end: Offset,
}

impl Tolerance {
    /// Derives a group's usual wait for a commit from its partitions. In each partition, it takes
    /// the shorter of the last two waits, so that one outage is not taken as usual.
    pub(super) fn of<'a>(positions: impl Iterator<Item = &'a Position>) -> Self {
        let usual = |position: &Position| match position.waits {
            [Some(last), Some(before)] => Some(last.min(before)),
            [only, _] => only.filter(|wait| *wait <= COMMIT_INTERVAL_MAX),
        };
        Self {
            usual_wait: positions
                .filter(|position| position.is_subscribed)
                .filter_map(usual)
                .max(),
        }
    }

    /// Returns the lag from which the group is behind: twice its usual wait for a commit, but at
    /// least `TOLERANCE_MIN`. Until that wait is known, it assumes one commit a minute, as Kafka
    /// Connect makes.
    pub(super) fn time(self) -> Duration {
        self.usual_wait
            .unwrap_or(TOLERANCE_MIN)
            .saturating_mul(2)
            .max(TOLERANCE_MIN)
    }
}

impl Position {
    pub(super) fn new(commit: Commit, now: Timestamp) -> Self {
        Self {
            commit,
            is_subscribed: true,
            waiting_since: now,
            first_seen_at: now,
            ..Self::default()
        }
    }

    /// Returns a time since which the commit has not changed.
    pub(super) fn unchanged_since(&self) -> Timestamp {
        self.moved_at.unwrap_or(self.first_seen_at)
    }

    pub(super) fn is_being_read(&self, tolerance: Tolerance, now: Timestamp) -> bool {
        self.moved_at
            .is_some_and(|at| now.since(at) < tolerance.time())
    }

    /// Returns whether the group has read everything before an open transaction, and nothing after
    /// it.
    pub(super) fn waits_for_transaction(&self) -> bool {
        self.range.is_some_and(|range| {
            range.last_stable < range.end
                && range
                    .last_stable
                    .0
                    .checked_sub(self.commit.offset.0)
                    .is_some_and(|left| left < MARKERS_MAX)
        })
    }

    /// Returns whether the group has unread records, and the oldest of them is younger than `age`
    /// and has not been deleted.
    pub(super) fn has_records_younger_than(&self, age: Duration) -> bool {
        let is_kept = self
            .range
            .is_some_and(|range| range.start <= self.commit.offset);
        self.unread != Unread::Nothing && is_kept && self.progress.lag.time < age
    }

    /// Returns how many records the commit `new` skips or goes back over, for each kind of jump.
    /// `start` is the current log start offset. `is_set` says that a tool has set the offset, and
    /// not a consumer.
    pub(super) fn jumps_to(
        &self,
        new: Offset,
        start: Option<Offset>,
        is_set: bool,
    ) -> impl Iterator<Item = (JumpKind, u64)> + use<> {
        let old = self.commit.offset;
        // The log may now start after the old commit, although the group read those records since
        // the last reading. Assume that Kafka deleted them first only if they are more than the
        // group reads in a minute.
        let has_lost_race = |start: &Offset| {
            let gap = start.0.saturating_sub(old.0);
            self.progress.is_behind
                && self
                    .progress
                    .rates
                    .is_some_and(|rates| gap > rates.read_per_min)
        };

        let jumps = self.range.map(|before| {
            let range = LogRange {
                start: start.filter(has_lost_race).unwrap_or(before.start),
                ..before
            };
            [
                (
                    JumpKind::OverDeleted,
                    range
                        .deleted_after(old)
                        .saturating_sub(range.deleted_after(new)),
                ),
                (
                    JumpKind::Forward,
                    if is_set {
                        new.0.saturating_sub(old.max(range.start).0)
                    } else {
                        0
                    },
                ),
                (
                    JumpKind::Back,
                    old.min(range.end).0.saturating_sub(new.max(range.start).0),
                ),
            ]
        });

        jumps
            .into_iter()
            .flatten()
            .filter(|(_, records)| *records > 0)
    }

    /// Restarts the wait for the next commit, and forgets the measured rates. This is for a group
    /// that could not read or commit, so that its consumers are not blamed for the delay.
    fn excuse_delay(&mut self, now: Timestamp) {
        self.waiting_since = now;
        self.samples = None;
        self.progress.rates = None;
    }

    /// Notes a commit. `log` is `None` if the leader did not respond.
    pub(super) fn note(
        &mut self,
        commit: Commit,
        log: Option<(LogRange, &LeaderLog)>,
        transactions: Transactions,
        tolerance: Tolerance,
        now: Timestamp,
    ) {
        let committed = commit.offset;
        let has_moved = commit.offset != self.commit.offset;
        if has_moved {
            self.note_move(committed, tolerance, now);
        }

        self.commit = commit;
        let Some((range, log)) = log else {
            self.misses = self.misses.saturating_add(1);
            self.progress.is_lower_bound = true;
            return;
        };

        let was_blocked = self.progress.is_behind && self.waits_for_transaction();
        self.evidence.note(committed, has_moved, self.range, range);
        self.range = Some(range);
        self.misses = 0;
        if was_blocked && !self.waits_for_transaction() {
            self.excuse_delay(now);
        }

        self.unread = self.evidence.unread(committed, range, transactions);
        let has_read_all = self.unread == Unread::Nothing;
        if has_read_all {
            self.waiting_since = now;
            self.progress.lag = Lag::default();
            self.progress.is_lower_bound = false;
        } else {
            let oldest = self.evidence.oldest_unread(committed, range, transactions);
            let known = self.written_at.filter(|(offset, _)| *offset == oldest);
            // The oldest unread offset has changed without a commit, so the earlier one was
            // probably a transaction marker. The group has had records to read only since now.
            if !has_moved && self.written_at.is_some() && known.is_none() && range.start < oldest {
                self.waiting_since = now;
            }

            self.written_at = known.or_else(|| Some((oldest, log.time_of(oldest)?)));
            let time = self
                .written_at
                .map_or_else(|| log.lag(oldest, now).time, |(_, at)| now.since(at));
            self.progress.lag = Lag {
                time,
                records: range.offsets_after(committed),
            };
            self.progress.is_lower_bound = self.written_at.is_none();
        }

        // Avoid measuring the rates between two commits: the group would seem slower than it is.
        if has_moved
            || has_read_all
            || self.samples.is_none()
            || tolerance.time() <= now.since(self.waiting_since)
        {
            self.measure_rates(Sample {
                at: now,
                committed,
                end: range.end,
            });
        }
    }

    fn note_move(&mut self, committed: Offset, tolerance: Tolerance, now: Timestamp) {
        let was_reset = committed < self.commit.offset;
        if was_reset {
            self.reset_at = Some(now);
        }

        // Forget the rates after a reset of the offset or a long time without a commit. They say
        // nothing about the group's speed from now on.
        if was_reset
            || self.progress.is_behind && tolerance.time() <= now.since(self.unchanged_since())
        {
            self.samples = None;
            self.progress.rates = None;
        }

        // Do not record the wait for the first commit, because it began before Tanist watched.
        if self.moved_at.is_some() {
            let [last, _] = self.waits;
            self.waits = [Some(now.since(self.waiting_since)), last];
        }

        self.moved_at = Some(now);
        self.waiting_since = now;
        self.written_at = None;
    }

    fn measure_rates(&mut self, sample: Sample) {
        let [first, next] = self.samples.get_or_insert([sample; 2]);
        if sample.at.since(next.at) >= RATE_WINDOW {
            *first = *next;
            *next = sample;
        }

        let window = sample.at.since(first.at);
        if window >= RATE_WINDOW {
            let per_min = |from: Offset, to: Offset| {
                u64::try_from(u128::from(to.0.saturating_sub(from.0)) * 60_000 / window.as_millis())
                    .unwrap_or(u64::MAX)
            };
            self.progress.rates = Some(Rates {
                read_per_min: per_min(first.committed, sample.committed),
                written_per_min: per_min(first.end, sample.end),
            });
        }
    }

    /// Decides whether the group is behind in this partition. If evidence is missing, this sets
    /// `doubt`, and the group is reported neither as behind nor as keeping up.
    pub(super) fn judge(
        &mut self,
        reader: Reader,
        tolerance: Tolerance,
        cannot_commit: bool,
        now: Timestamp,
    ) {
        if cannot_commit || self.misses >= MISSES_MIN {
            self.excuse_delay(now);
        }

        let is_late = tolerance.time() <= self.progress.lag.time;
        // The unread offsets may be only transaction markers or aborted records. A running consumer
        // is reported as behind only if it certainly has records to read.
        let may_have_read_all = self.unread == Unread::Offsets
            && (self.progress.lag.records == 1
                || reader == Reader::Present && !self.is_being_read(tolerance, now));
        self.doubt = match self.range {
            _ if !self.is_subscribed => None,
            _ if reader == Reader::MayHaveLeft && self.unread != Unread::Nothing => {
                Some(MissingEvidence::MayHaveLeftTopic)
            }
            Some(range) if self.misses == 0 && range.end < self.commit.offset => {
                Some(MissingEvidence::CommitAfterEnd)
            }
            _ if is_late && may_have_read_all => Some(MissingEvidence::MayBeTransactions),
            _ if is_late || !self.progress.is_lower_bound => None,
            _ if self.misses == 0 => Some(MissingEvidence::TooEarly),
            _ => Some(MissingEvidence::KafkaUnclear),
        };

        let progress = &mut self.progress;
        progress.is_lower_bound |= self.doubt.is_some();
        let is_behind = self.is_subscribed && is_late && self.doubt.is_none();
        if !is_behind {
            progress.behind_since_wall_ms = None;
            let kept_up = progress.rates.filter(|rates| rates.pace() == Pace::Same);
            self.kept_up_with_per_min = kept_up
                .map(|rates| rates.written_per_min)
                .or(self.kept_up_with_per_min);
        } else if !progress.is_behind {
            let is_older = self.reset_at.is_none()
                && now.minus(progress.lag.time).plus(tolerance.time()) <= self.first_seen_at;
            progress.behind_since_wall_ms = (!is_older).then_some(wall_ms(now));
        }

        progress.is_behind = is_behind;
    }
}
