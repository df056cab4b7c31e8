//! Counts how well the trio detects faults of single brokers: in time, late or not at all, and how
//! many alarms are false.
//!
//! These are statistics for long random runs, not invariants. Invariant L2 checks the deadlines
//! where they can be guaranteed.

use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;

use super::expected_findings::TrioLocalHealth;
use super::{ExpectedFinding, FindingDeadline};

/// Counts of detected and missed faults. Only faults that affect a single broker count, and only if
/// it leads partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DetectionStats {
    /// Detected with the right kind before the deadline of invariant L2.
    pub in_time: u64,
    /// Detected with the right kind after the deadline.
    pub late: u64,
    /// Ended after the deadline without being detected.
    pub missed: u64,
    /// Findings about a broker without a fault, while Kafka's controllers and the trio were
    /// healthy.
    pub false_alarms: u64,
    /// Failovers that took leadership from a broker without a fault.
    pub needless_elections: u64,
}

#[derive(Debug, Default)]
pub(super) struct DetectionTracker {
    undetected: Vec<(BrokerId, ExpectedFinding)>,
    pub(super) stats: DetectionStats,
}

impl DetectionTracker {
    /// Starts to wait for the finding about a broker's new fault. Stops waiting for that of an
    /// earlier fault of the broker, because the two findings could not be told apart.
    pub(super) fn on_fault_started(&mut self, broker: BrokerId, expected: ExpectedFinding) {
        self.forget(broker);
        self.undetected.push((broker, expected));
    }

    pub(super) fn update_local_health(&mut self, local_health: TrioLocalHealth) {
        self.undetected
            .iter_mut()
            .for_each(|(_, expected)| expected.update_local_health(local_health));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.undetected.is_empty()
    }

    pub(super) fn forget(&mut self, broker: BrokerId) {
        self.undetected.retain(|(of, _)| *of != broker);
    }

    pub(super) fn on_fault_ended(&mut self, broker: BrokerId, now: Timestamp) {
        let missed = self
            .undetected
            .iter()
            .filter(|(of, expected)| *of == broker && is_late(expected, now))
            .count();
        self.stats.missed = self
            .stats
            .missed
            .saturating_add(u64::try_from(missed).unwrap_or(u64::MAX));
        self.forget(broker);
    }

    pub(super) fn on_finding(&mut self, broker: BrokerId, kind: FindingKind, now: Timestamp) {
        let is_it = |(of, expected): &(BrokerId, ExpectedFinding)| {
            *of == broker
                && final_deadline(expected).is_some_and(|deadline| deadline.kinds.contains(&kind))
        };
        for (_, expected) in self.undetected.extract_if(.., |failure| is_it(failure)) {
            let sum = if is_late(&expected, now) {
                &mut self.stats.late
            } else {
                &mut self.stats.in_time
            };
            *sum = sum.saturating_add(1);
        }
    }

    pub(super) fn count_false_alarm(&mut self) {
        self.stats.false_alarms = self.stats.false_alarms.saturating_add(1);
    }

    pub(super) fn count_needless_election(&mut self) {
        self.stats.needless_elections = self.stats.needless_elections.saturating_add(1);
    }

    /// Stops waiting for `MetadataLagging` findings about brokers that Kafka has fenced: no warning
    /// is needed any more.
    pub(super) fn retain_active(&mut self, is_active: impl Fn(BrokerId) -> bool) {
        let warns = |expected: &ExpectedFinding| {
            final_deadline(expected)
                .is_some_and(|deadline| deadline.kinds.contains(&FindingKind::MetadataLagging))
        };
        self.undetected
            .retain(|(broker, expected)| !warns(expected) || is_active(*broker));
    }
}

fn final_deadline(expected: &ExpectedFinding) -> Option<&FindingDeadline> {
    expected.deadlines.last()
}

fn is_late(expected: &ExpectedFinding, now: Timestamp) -> bool {
    final_deadline(expected)
        .is_some_and(|deadline| expected.started_at.plus(expected.deadline(deadline)) < now)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::finding_deadlines;
    use super::*;
    use crate::kafka::fault::FaultKind;

    const BROKER: BrokerId = BrokerId(1);

    fn killed() -> DetectionTracker {
        let mut tracker = DetectionTracker::default();
        let deadlines = finding_deadlines(FaultKind::Kill);
        tracker.on_fault_started(
            BROKER,
            ExpectedFinding::new(Timestamp(0), deadlines, Duration::ZERO),
        );
        tracker
    }

    fn after(ms: u64) -> Timestamp {
        Timestamp(0).plus(Duration::from_millis(ms))
    }

    #[test]
    fn each_fault_is_counted_once() {
        let mut tracker = killed();
        tracker.on_finding(BROKER, FindingKind::LeaderUnreachable, after(100));
        tracker.on_finding(BrokerId(2), FindingKind::BrokerCrashed, after(200));
        assert_eq!(tracker.stats, DetectionStats::default());
        tracker.on_finding(BROKER, FindingKind::BrokerCrashed, after(300));
        tracker.on_finding(BROKER, FindingKind::BrokerCrashed, after(9000));
        tracker.on_fault_ended(BROKER, after(10_000));
        assert_eq!(
            tracker.stats,
            DetectionStats {
                in_time: 1,
                ..DetectionStats::default()
            }
        );

        let mut tracker = killed();
        tracker.on_finding(BROKER, FindingKind::BrokerCrashed, after(9000));
        assert_eq!(
            tracker.stats,
            DetectionStats {
                late: 1,
                ..DetectionStats::default()
            }
        );

        let mut tracker = killed();
        tracker.on_fault_ended(BROKER, after(10_000));
        assert_eq!(
            tracker.stats,
            DetectionStats {
                missed: 1,
                ..DetectionStats::default()
            }
        );
    }

    #[test]
    fn poor_local_health_extends_the_deadline() {
        let mut tracker = killed();
        for highest in [0, 2, 1] {
            tracker.update_local_health(TrioLocalHealth::from_scores(std::iter::once(highest), 4));
        }

        tracker.on_finding(BROKER, FindingKind::BrokerCrashed, after(9000));
        assert_eq!(
            tracker.stats,
            DetectionStats {
                in_time: 1,
                ..DetectionStats::default()
            },
            "the deadline of 3 s is multiplied by 3"
        );

        let mut tracker = killed();
        tracker.update_local_health(TrioLocalHealth::from_scores(std::iter::once(2), 4));
        tracker.on_fault_ended(BROKER, after(9001));
        assert_eq!(
            tracker.stats,
            DetectionStats {
                missed: 1,
                ..DetectionStats::default()
            }
        );
    }

    #[test]
    fn fault_that_ends_before_its_deadline_is_not_counted() {
        let mut tracker = killed();
        tracker.on_fault_ended(BROKER, after(1000));
        let deadlines = finding_deadlines(FaultKind::Hang);
        tracker.on_fault_started(
            BROKER,
            ExpectedFinding::new(after(2000), deadlines, Duration::ZERO),
        );
        tracker.forget(BROKER);
        tracker.on_fault_ended(BROKER, after(60_000));
        assert_eq!(tracker.stats, DetectionStats::default());
    }

    #[test]
    fn lag_finding_is_not_expected_once_the_broker_is_fenced() {
        let mut tracker = DetectionTracker::default();
        let deadlines = finding_deadlines(FaultKind::DiskFreeze);
        tracker.on_fault_started(
            BROKER,
            ExpectedFinding::new(Timestamp(0), deadlines, Duration::ZERO),
        );
        tracker.retain_active(|_| false);
        tracker.on_fault_ended(BROKER, after(60_000));
        assert_eq!(tracker.stats, DetectionStats::default());
        let mut tracker = killed();
        tracker.retain_active(|_| false);
        tracker.on_fault_ended(BROKER, after(60_000));
        assert_eq!(tracker.stats.missed, 1);
    }
}
