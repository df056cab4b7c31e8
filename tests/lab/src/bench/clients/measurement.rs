//! The raw result of a run of `bench-clients`, and the summary of several runs.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::plan::{BrokerFault, PlannedRun, Row};
use crate::BrokerId;
use crate::bench::environment::millis;
use crate::bench::page;
use crate::bench::request_times::RequestTimes;
use crate::bench::results::{self, RunConditions};
use crate::client::{Recovery, SurvivingLog};
use tanist_model::failover::finding_kind::FindingKind;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Measurement {
    pub(super) key: String,
    #[serde(flatten)]
    pub(super) run: PlannedRun,
    #[serde(flatten)]
    pub(super) conditions: RunConditions,
    /// The checksum of the measured program.
    pub(super) tanist_sha256: String,
    pub(super) lab_build: String,
    /// The share of all cores that other programs took during the fault.
    pub(super) other_work_percent: u64,
    /// Earlier runs on the same cluster.
    pub(super) runs_before: u32,
    pub(super) victim: BrokerId,
    /// Whether the lost host had the trio leader. `None` without Tanist, and for other faults.
    pub(super) lost_trio_leader: Option<bool>,
    #[serde(flatten)]
    pub(super) pauses: Pauses,
    /// `None` unless the fault has probed partitions.
    pub(super) new_connections: Option<NewConnections>,
    /// What Tanist has found, in this order. `None` without Tanist, or if its node did not respond.
    pub(super) findings: Option<Vec<(BrokerId, FindingKind)>>,
    /// `None` if no record shows a request of Tanist that Kafka has applied.
    pub(super) request: Option<RequestTimes>,
    /// `None` unless a follower lagged, or the zone was cut off.
    pub(super) loss: Option<Loss>,
}

/// How long after the fault new connections could not write to the slowest partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct NewConnections {
    pub(super) acks_all: Pause,
    pub(super) acks_one: Pause,
}

/// What a failover has done to the partitions with acks=1 traffic.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Loss {
    pub(super) records: u64,
    pub(super) led_by_slow_follower: u64,
}

impl Loss {
    pub(super) fn of(logs: &[SurvivingLog], slow: BrokerId) -> Self {
        let mut loss = Self::default();
        for log in logs {
            loss.records += log.lost_records.unsigned_abs();
            loss.led_by_slow_follower += u64::from(log.leader == slow);
        }
        loss
    }
}

impl results::Measurement for Measurement {
    fn key(&self) -> &str {
        &self.key
    }

    fn conditions(&self) -> &RunConditions {
        &self.conditions
    }
}

/// Returns the runs of one cell of the table.
pub(super) fn runs_of<'a>(
    all: &[&'a Measurement],
    row: Row,
    fault: BrokerFault,
) -> Vec<&'a Measurement> {
    all.iter()
        .copied()
        .filter(|measured| measured.run.row == row && measured.run.fault == fault)
        .collect()
}

/// The longest pause of each client. Reads and transactions are only measured for lost hosts.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Pauses {
    pub(super) librdkafka: Pause,
    pub(super) java: Pause,
    pub(super) reads: Option<Pause>,
    pub(super) transactions: Option<Pause>,
}

impl Pauses {
    /// Returns the pause of the slower producer.
    pub(super) fn writes(&self) -> Pause {
        Pause {
            ms: self.librdkafka.ms.max(self.java.ms),
            has_ended: self.librdkafka.has_ended && self.java.has_ended,
        }
    }
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Pause {
    pub(super) ms: u64,
    /// If the client still waits, `ms` is only a lower limit.
    pub(super) has_ended: bool,
}

impl From<Recovery> for Pause {
    fn from(recovery: Recovery) -> Self {
        let worst = recovery.worst();
        Self {
            ms: millis(worst.unwrap_or(recovery.watched)),
            has_ended: worst.is_some(),
        }
    }
}

impl fmt::Display for Pause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tenths = (self.ms + 50) / 100;
        if !self.has_ended {
            write!(f, "over {} s", self.ms / 1_000)
        } else if tenths < 100 {
            write!(f, "{}.{} s", tenths / 10, tenths % 10)
        } else {
            write!(f, "{} s", (self.ms + 500) / 1_000)
        }
    }
}

/// The median and the maximum of the pauses of several runs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Summary {
    pub(super) runs: usize,
    pub(super) median: Pause,
    pub(super) max: Pause,
}

impl Summary {
    /// Returns `None` if there are no runs.
    pub(super) fn of(pauses: impl Iterator<Item = Pause>) -> Option<Self> {
        let mut sorted: Vec<Pause> = pauses.collect();
        sorted.sort_by_key(|pause| pause.ms);
        let runs = sorted.len();
        let (lower_ms, max_ms) = page::median_and_max(sorted.iter().map(|pause| pause.ms))?;
        let shorter_half = sorted.get(..=runs / 2)?;

        // A pause that has not ended could be longer than all those that follow it in this order.
        Some(Self {
            runs,
            median: Pause {
                ms: lower_ms.midpoint(shorter_half.last()?.ms),
                has_ended: shorter_half.iter().all(|pause| pause.has_ended),
            },
            max: Pause {
                ms: max_ms,
                has_ended: sorted.iter().all(|pause| pause.has_ended),
            },
        })
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.runs {
            1 => write!(f, "{}", self.median),
            _ => write!(f, "{} ({})", self.median, self.max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(pauses: &[(u64, bool)]) -> String {
        let pauses = pauses
            .iter()
            .map(|&(ms, has_ended)| Pause { ms, has_ended });
        Summary::of(pauses).unwrap().to_string()
    }

    #[test]
    fn median_of_two_runs_is_not_the_better_run() {
        assert_eq!(summary(&[(9_960, true), (400, true)]), "5.2 s (10 s)");
    }

    #[test]
    fn pause_without_an_end_stays_a_lower_limit() {
        assert_eq!(summary(&[(75_900, false)]), "over 75 s");
        assert_eq!(
            summary(&[(400, true), (75_000, false), (460, true)]),
            "0.5 s (over 75 s)"
        );
        assert_eq!(
            summary(&[(64_000, false), (70_000, true), (91_000, true)]),
            "over 70 s (over 91 s)"
        );
    }
}
