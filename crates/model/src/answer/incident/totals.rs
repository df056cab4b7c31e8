//! The sums over all failures and paging alerts of a period, including those that an answer does
//! not list.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{IncidentReport, PageReport};
use crate::audit::cost::Cost;
use crate::audit::write_outage::WriteStop;
use crate::basics::moment::Period;
use crate::basics::time::Millis;

/// What the failures of a period have cost together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Totals {
    /// The failures of brokers on which writes depended.
    pub failures: usize,
    /// The failures for which it is not known how long writes stopped.
    pub failures_without_time: usize,
    /// See [`Cost::was_needless`].
    pub needless_failovers: usize,
    /// How long writes have waited for people.
    #[serde(with = "Millis", rename = "approval_ms")]
    pub approval: Duration,
    pub kafka_alone: Comparison,
    pub in_mode_auto: Comparison,
    /// See [`Cost::left_clients_waiting`].
    pub left_clients_waiting: bool,
    /// How many paging alerts Tanist has sent.
    pub pages: usize,
    /// For how long the problem of any paging alert lasted. Problems that overlap count once.
    #[serde(with = "Millis", rename = "time_with_pages_ms")]
    pub time_with_pages: Duration,
}

/// How long writes really stopped, beside another time for the same failures. A failure is left out
/// if either of its times is not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Comparison {
    pub failures: usize,
    #[serde(with = "Millis", rename = "real_ms")]
    pub real: Duration,
    #[serde(with = "Millis", rename = "other_ms")]
    pub other: Duration,
}

impl Totals {
    /// Adds up a period that has an end. A paging alert counts only with its time in the period.
    pub fn of(incidents: &[IncidentReport], pages: &[PageReport], period: Period) -> Self {
        let mut totals = Self {
            pages: pages.len(),
            time_with_pages: time_with_pages(pages, period),
            ..Self::default()
        };

        for cost in incidents.iter().filter_map(|incident| incident.cost) {
            totals.failures += 1;
            totals.failures_without_time += usize::from(cost.writes == WriteStop::Unknown);
            totals.needless_failovers += usize::from(cost.was_needless);
            totals.approval += cost.approval;
            totals.left_clients_waiting |= cost.left_clients_waiting;

            let kafka_alone = cost.kafka_alone.and_then(|outage| outage.time());
            totals.kafka_alone.add(&cost, kafka_alone);
            totals.in_mode_auto.add(&cost, cost.in_mode_auto);
        }
        totals
    }
}

impl Comparison {
    fn add(&mut self, cost: &Cost, other: Option<Duration>) {
        if let Some((real, other)) = cost.writes.definite().zip(other) {
            self.failures += 1;
            self.real += real;
            self.other += other;
        }
    }
}

fn time_with_pages(pages: &[PageReport], period: Period) -> Duration {
    let mut pages = Vec::from_iter(pages);
    pages.sort_by_key(|page| page.began_wall_ms);

    let mut total_ms = 0;
    let mut counted_until = period.from_ms;
    for page in pages {
        let ends = page.ended_wall_ms.into_iter().chain(period.to_ms);
        let ended = ends.min().unwrap_or_default();
        total_ms += ended.saturating_sub(page.began_wall_ms.max(counted_until));
        counted_until = counted_until.max(ended);
    }
    Duration::from_millis(total_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_count_once_and_only_within_the_period() {
        let page = |began_s: u64, ended_s: u64| PageReport {
            title: String::new(),
            began_wall_ms: began_s * 1000,
            sent_wall_ms: began_s * 1000,
            ended_wall_ms: Some(ended_s * 1000),
        };
        let pages = [page(60, 70), page(20, 40), page(15, 25), page(10, 30)];

        let seconds = |from_s: u64, to_s: u64| {
            let (from_ms, to_ms) = (from_s * 1000, Some(to_s * 1000));
            time_with_pages(&pages, Period { from_ms, to_ms }).as_secs()
        };

        assert_eq!(seconds(0, 100), 40);
        assert_eq!(seconds(35, 62), 7);
    }
}
