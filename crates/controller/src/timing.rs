//! The interval of the controller's tick, and the measurement of how late the ticks of this node
//! are.

use std::time::Duration;

use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::LocalHealthSample;

/// Measures the timer lag and the disk of this node. The controller learns the result with each
/// tick.
#[derive(Debug, Default)]
pub struct LocalTimings {
    /// When the next tick is due.
    tick_due_at: Timestamp,
    /// The slowest sync to disk since the last tick.
    slowest_sync: Duration,
}

impl LocalTimings {
    /// Starts to measure. The first tick is due after one interval.
    pub fn starting_at(now: Timestamp) -> Self {
        Self {
            tick_due_at: now.plus(TICK_INTERVAL),
            slowest_sync: Duration::ZERO,
        }
    }

    /// Notes how long a sync to disk took.
    pub fn record_sync(&mut self, took: Duration) {
        self.slowest_sync = self.slowest_sync.max(took);
    }

    /// Notes a tick. Returns the measurements since the last one.
    pub fn record_tick(&mut self, now: Timestamp) -> LocalHealthSample {
        let sample = LocalHealthSample {
            timer_lag: now.since(self.tick_due_at),
            slowest_fsync: std::mem::take(&mut self.slowest_sync),
        };
        self.tick_due_at = now.plus(TICK_INTERVAL);
        sample
    }
}

/// How often the controller gets a tick. Waiting for the next tick delays the detection of a silent
/// broker by at most a twentieth of the timeout.
pub const TICK_INTERVAL: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::policy::Policy;
    use tanist_model::basics::ids::{Listener, NodeId};
    use tanist_model::failover::observation::{Fact, Observation};
    use tanist_observe::tracker::BrokerTracker;

    /// Returns the highest health score after one sync to disk, and the score after 10 s.
    fn health_score_after_sync(took: Duration) -> (u8, u8) {
        let mut tracker = BrokerTracker::new(
            NodeId(1),
            &Policy::default(),
            Listener("CLIENTS".into()),
            [].into(),
        );
        let mut now = Timestamp(1_000_000);
        let mut timings = LocalTimings::starting_at(now);
        let mut highest = 0;
        timings.record_sync(took);
        timings.record_sync(Duration::from_millis(1));

        for _ in 0..200 {
            now = now.plus(TICK_INTERVAL);
            let fact = Fact::LocalHealth(timings.record_tick(now));
            let _ = tracker.note(&Observation { at: now, fact });
            let _ = tracker.tick(now);
            highest = tracker.report(now).local_health.max(highest);
        }

        (highest, tracker.report(now).local_health)
    }

    #[test]
    fn slow_sync_raises_health_score_once() {
        assert_eq!(health_score_after_sync(Duration::from_millis(300)), (1, 0));
        assert_eq!(health_score_after_sync(Duration::from_millis(3)), (0, 0));
    }
}
