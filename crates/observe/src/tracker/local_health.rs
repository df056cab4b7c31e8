//! A node's health score about itself, after Lifeguard's local health multiplier. A node in poor
//! health sees healthy brokers as silent.
//!
//! The score rises by one for each late timer, each slow fsync, and each second in which more than
//! half of all brokers look unreachable. It falls by one for each second without any of these.

use std::time::Duration;

use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::LocalHealthSample;

const SCORE_MAX: u8 = 8;

/// A timer or an fsync that is delayed by more than these limits makes the node's health score
/// worse.
const TIMER_LAG_MAX: Duration = Duration::from_millis(100);
const FSYNC_TIME_MAX: Duration = Duration::from_millis(200);

/// The score falls at most once in this time, and unreachable brokers raise it at most once in this
/// time.
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// 0 is good, 8 is worst.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct LocalHealth {
    score: u8,
    changed_at: Timestamp,
    many_unreachable_at: Option<Timestamp>,
}

impl LocalHealth {
    pub(super) fn score(&self) -> u8 {
        self.score
    }

    pub(super) fn note(&mut self, at: Timestamp, sample: LocalHealthSample) {
        if sample.timer_lag > TIMER_LAG_MAX || sample.slowest_fsync > FSYNC_TIME_MAX {
            self.worsen(at);
        }
    }

    pub(super) fn tick(&mut self, now: Timestamp, unreachable: usize, brokers: usize) {
        if 2 * unreachable > brokers {
            if self
                .many_unreachable_at
                .is_none_or(|at| now.since(at) >= STEP_INTERVAL)
            {
                self.many_unreachable_at = Some(now);
                self.worsen(now);
            }
            return;
        }

        self.many_unreachable_at = None;
        while self.score > 0 && now.since(self.changed_at) >= STEP_INTERVAL {
            self.score -= 1;
            self.changed_at = self.changed_at.plus(STEP_INTERVAL);
        }
    }

    fn worsen(&mut self, at: Timestamp) {
        self.score = (self.score + 1).min(SCORE_MAX);
        self.changed_at = at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATE: LocalHealthSample = LocalHealthSample {
        timer_lag: Duration::from_millis(101),
        slowest_fsync: Duration::ZERO,
    };

    fn at(ms: u64) -> Timestamp {
        Timestamp(1000 * ms)
    }

    #[test]
    fn late_timers_raise_the_health_score_for_a_few_seconds() {
        let mut local_health = LocalHealth::default();
        for ms in [0, 100, 200] {
            local_health.note(at(ms), LATE);
        }
        assert_eq!(local_health.score(), 3);
        local_health.tick(at(1199), 0, 3);
        assert_eq!(local_health.score(), 3);
        local_health.tick(at(1200), 0, 3);
        assert_eq!(local_health.score(), 2);
        local_health.tick(at(9000), 0, 3);
        assert_eq!(local_health.score(), 0);
    }

    #[test]
    fn slow_fsync_raises_the_score() {
        let mut local_health = LocalHealth::default();
        local_health.note(
            at(0),
            LocalHealthSample {
                timer_lag: Duration::ZERO,
                slowest_fsync: Duration::from_millis(200),
            },
        );
        assert_eq!(local_health.score(), 0);

        local_health.note(
            at(0),
            LocalHealthSample {
                timer_lag: Duration::ZERO,
                slowest_fsync: Duration::from_millis(201),
            },
        );
        assert_eq!(local_health.score(), 1);
    }

    #[test]
    fn many_unreachable_brokers_raise_the_score_once_a_second() {
        let mut local_health = LocalHealth::default();
        for ms in 0..2500 {
            local_health.tick(at(ms), 2, 3);
        }
        assert_eq!(local_health.score(), 3);
        for ms in 2500..60_000 {
            local_health.tick(at(ms), 2, 3);
        }
        assert_eq!(local_health.score(), 8);
        let mut half = LocalHealth::default();
        half.tick(at(0), 2, 4);
        assert_eq!(half.score(), 0);
    }
}
