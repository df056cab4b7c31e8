//! `bench-lag`: measures how many acks=1 records a failover keeps if a follower lags, and how much
//! time the choice of the leaders takes.
//!
//! These are runs of `bench-clients`. They have their own results and tables, because they can
//! compare two programs side by side.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::measurement::{Measurement, runs_of};
use super::plan::{self, BrokerFault, PlannedRun, Row};
use super::report::{cell, conditions};
use super::{RunArgs, WATCH_TIME, measure_missing};
use crate::bench::environment::BenchEnvironment;
use crate::bench::page;
use crate::bench::results::{BenchArgs, Results};
use crate::{LabError, Site};

const NAME: &str = "lag";

const ROWS: [Row; 3] = [Row::Stock, Row::Baseline, Row::Tanist];
const FAULTS: [BrokerFault; 3] = [
    BrokerFault::KillWithLag,
    BrokerFault::Kill,
    BrokerFault::KillLarge,
];

/// The arguments of `bench-lag`.
#[derive(Debug, Args)]
pub struct LagArgs {
    /// Faults to measure
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = FAULTS)]
    fault: Vec<BrokerFault>,
    /// Older tanist to compare with; must be the same kind of build
    #[arg(long, requires = "baseline_commit")]
    baseline: Option<PathBuf>,
    /// Commit of the older tanist, for the tables
    #[arg(long, requires = "baseline")]
    baseline_commit: Option<String>,
    #[command(flatten)]
    limits: RunArgs,
    #[command(flatten)]
    common: BenchArgs,
}

/// Runs `bench-lag`. Skips runs that have a result already, and all runs with `--report`.
pub fn run(args: &LagArgs) -> Result<(), LabError> {
    let mut results: Results<Measurement> = args.common.open(NAME)?;
    if args.common.report {
        return args.common.write(NAME, &results, section);
    }

    let present = BenchEnvironment::new(&args.common, WATCH_TIME)?;
    let baseline = match (&args.baseline, &args.baseline_commit) {
        (Some(program), Some(commit)) => Some(present.for_baseline(program, commit)?),
        _ => None,
    };

    let mut runs = Vec::new();
    for run in planned_runs(&args.fault, args.limits.runs) {
        match (run.row, &baseline) {
            (Row::Baseline, Some(baseline)) => runs.push((run, baseline)),
            (Row::Baseline, None) => {}
            _ => runs.push((run, &present)),
        }
    }

    let measured = Site::open(&args.common.kafka)?
        .run(async || measure_missing(runs, &args.limits, &mut results).await)?;
    args.common.write(NAME, &results, section)?;
    measured
}

/// Returns the runs cluster by cluster, so that the programs take turns on the same brokers.
fn planned_runs(faults: &[BrokerFault], rounds: Option<u32>) -> Vec<PlannedRun> {
    let mut runs = plan::plan(&ROWS, faults, rounds);

    // `bench-clients` has the pauses with Kafka alone.
    runs.retain(|run| run.row.has_trio() || run.fault == BrokerFault::KillWithLag);
    runs.sort_by_key(|run| run.cluster_kind());
    runs
}

fn section(all: &[&Measurement]) -> String {
    let mut losses = page::table([
        "a leader is killed while a follower lags",
        "runs",
        "partitions that this follower gets",
        "acknowledged `acks=1` records lost",
    ]);
    let mut times = page::table([
        "a broker",
        "with",
        "runs",
        "first sign to request",
        "to Kafka's answer",
        "librdkafka waits",
        "Java waits",
    ]);

    for &fault in BrokerFault::value_variants() {
        for row in ROWS {
            let runs = runs_of(all, row, fault);
            let Some(first) = runs.first() else {
                continue;
            };
            let name = match &first.baseline_commit {
                Some(commit) => format!("Tanist at commit {commit}"),
                None => row.to_string(),
            };

            if fault == BrokerFault::KillWithLag {
                losses.add_row([
                    name.clone(),
                    runs.len().to_string(),
                    figures(&runs, "", |run| Some(run.loss?.led_by_slow_follower)),
                    figures(&runs, "", |run| Some(run.loss?.records)),
                ]);
            }
            if row.has_trio() {
                times.add_row([
                    fault.to_string(),
                    name,
                    runs.len().to_string(),
                    figures(&runs, " ms", |run| Some(run.request?.sent_ms)),
                    figures(&runs, " ms", |run| Some(run.request?.answered_ms)),
                    cell(runs.iter().map(|run| run.pauses.librdkafka)),
                    cell(runs.iter().map(|run| run.pauses.java)),
                ]);
            }
        }
    }

    match conditions(all) {
        Some(conditions) => format!(
            "{losses}\n\n{times}\n\nMedian (and range, or maximum) of the runs.\n{conditions}"
        ),
        None => page::NO_RESULTS.to_owned(),
    }
}

/// Returns the median and the range. A run without the figure is named, because Tanist may not have
/// acted in it.
fn figures(
    runs: &[&Measurement],
    unit: &str,
    figure: impl Fn(&Measurement) -> Option<u64>,
) -> String {
    let mut sorted: Vec<u64> = runs.iter().filter_map(|run| figure(run)).collect();
    sorted.sort_unstable();
    let (Some(min), Some(upper), Some((lower, max))) = (
        sorted.first(),
        sorted.get(sorted.len() / 2),
        page::median_and_max(sorted.iter()),
    ) else {
        return "not known".to_owned();
    };

    let text = format!("{}{unit} ({min} to {max})", lower.midpoint(*upper));
    match runs.len() - sorted.len() {
        0 => text,
        missing => format!("{text}, not known in {missing}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::clients::report::tests::measured;
    use crate::bench::request_times::RequestTimes;

    #[test]
    fn programs_take_turns_on_one_cluster() {
        let runs = planned_runs(&[BrokerFault::Kill, BrokerFault::KillLarge], Some(2));
        assert!(runs.is_sorted_by_key(|run| run.cluster_kind()));

        let rows: Vec<Row> = runs.iter().map(|run| run.row).collect();
        assert_eq!(
            rows,
            [Row::Baseline, Row::Tanist, Row::Tanist, Row::Baseline].repeat(2)
        );
    }

    #[test]
    fn run_without_a_request_is_named() {
        let runs = plan::plan(&[Row::Tanist], &[BrokerFault::Kill], Some(3));
        let mut runs: Vec<Measurement> = runs.into_iter().map(measured).collect();
        for (run, sent_ms) in runs.iter_mut().zip([80, 60]) {
            run.request = Some(RequestTimes {
                sent_ms,
                answered_ms: 200,
            });
        }

        let text = section(&Vec::from_iter(&runs));
        assert!(text.contains("70 ms (60 to 80), not known in 1"), "{text}");
    }
}
