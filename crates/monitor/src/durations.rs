//! Counts durations by size: response times of the brokers, and the phases of failovers.

use std::collections::BTreeMap;
use std::time::Duration;

use strum::{IntoStaticStr, VariantArray};

use tanist_model::audit::cost::CostMeter;
use tanist_model::failover::outcome::{FailoverStage, Outcome, TimelineEntry};

/// The upper ends of all buckets but the last one.
pub const BUCKETS: [Duration; 10] = [
    Duration::from_millis(1),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(25),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(5),
];

/// A histogram of durations.
#[derive(Debug, Clone, Default)]
pub struct DurationCounts {
    pub buckets: [u64; BUCKETS.len()],
    pub count: u64,
    pub sum: Duration,
}

impl DurationCounts {
    /// Returns the mean of the durations that were added since `earlier`, an older copy of this
    /// histogram. Returns `None` if none were added.
    pub(super) fn mean_since(&self, earlier: Option<&Self>) -> Option<Duration> {
        let (count, sum) =
            earlier.map_or((0, Duration::ZERO), |earlier| (earlier.count, earlier.sum));
        self.sum
            .saturating_sub(sum)
            .checked_div(u32::try_from(self.count.saturating_sub(count)).ok()?)
    }

    pub(super) fn add(&mut self, duration: Duration) {
        self.count += 1;
        self.sum = self.sum.saturating_add(duration);
        let mut buckets = self.buckets.iter_mut().zip(BUCKETS);
        if let Some((bucket, _)) = buckets.find(|(_, end)| duration <= *end) {
            *bucket += 1;
        }
    }
}

/// The phases of a failover, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum FailoverPhase {
    /// From the broker's last sign of life until a majority of the nodes agrees that it has failed.
    /// The time spent waiting for a person is left out.
    Agree,
    /// Until two nodes have stored the plan.
    Commit,
    /// Until Kafka has responded to the last request.
    Act,
    /// Until brokers show the new leaders.
    Verify,
}

/// Adds the duration of each phase of a finished plan to the histogram for that phase.
pub(super) fn add_phases(
    phases: &mut BTreeMap<FailoverPhase, DurationCounts>,
    outcome: &Outcome,
    cost: &CostMeter,
) {
    let last = |is_end: fn(FailoverStage) -> bool| {
        let ends = outcome.timeline.iter().filter(|entry| is_end(entry.stage));
        ends.map(|TimelineEntry { after_us, .. }| Duration::from_micros(*after_us))
            .max()
    };
    let ends = [
        (
            FailoverPhase::Agree,
            last(|stage| stage == FailoverStage::Confirmed),
        ),
        (
            FailoverPhase::Commit,
            last(|stage| stage == FailoverStage::Committed),
        ),
        (
            FailoverPhase::Act,
            last(|stage| matches!(stage, FailoverStage::Responded(_))),
        ),
        (
            FailoverPhase::Verify,
            last(|stage| {
                matches!(
                    stage,
                    FailoverStage::Verified | FailoverStage::VerifiedByOne
                )
            }),
        ),
    ];

    let mut begin = Duration::ZERO;
    for (phase, end) in ends {
        let Some(end) = end else { return };
        let end = (cost.silence() + end).saturating_sub(cost.approval());
        phases
            .entry(phase)
            .or_default()
            .add(end.saturating_sub(begin));
        begin = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Monitor;
    use tanist_model::fixture::history;

    #[test]
    fn phases_of_a_failover_add_up_to_its_duration() {
        let mut monitor = Monitor::default();
        history()
            .iter()
            .for_each(|(_, record)| monitor.note_record(record));
        let phases: Vec<(&str, u128)> = monitor
            .failover_times
            .iter()
            .map(|(phase, times)| (phase.into(), times.sum.as_micros()))
            .collect();

        assert_eq!(
            phases,
            [
                ("agree", 31_400),
                ("commit", 3_500),
                ("act", 26_100),
                ("verify", 149_750)
            ]
        );
    }

    #[test]
    fn duration_above_all_buckets_is_only_counted() {
        let mut times = DurationCounts::default();
        [1, 2, 5000, 5001]
            .iter()
            .for_each(|ms| times.add(Duration::from_millis(*ms)));
        assert_eq!(
            (times.buckets, times.count),
            ([1, 1, 0, 0, 0, 0, 0, 0, 0, 1], 4)
        );
    }
}
