//! `bench-lag`: measures how many acks=1 records a failover loses if a follower lags.
//!
//! These are runs of `bench-clients`, with their own results and table.

use clap::Args;

use super::measurement::{Measurement, runs_of};
use super::plan::{self, BrokerFault, Row};
use super::report::conditions;
use super::{RunArgs, WATCH_TIME, measure_missing};
use crate::bench::environment::BenchEnvironment;
use crate::bench::page;
use crate::bench::results::{BenchArgs, Results};
use crate::{LabError, Site};

const NAME: &str = "lag";

const ROWS: [Row; 2] = [Row::Stock, Row::Tanist];
const FAULT: BrokerFault = BrokerFault::KillWithLag;

/// The arguments of `bench-lag`.
#[derive(Debug, Args)]
pub struct LagArgs {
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

    let environment = BenchEnvironment::new(&args.common, WATCH_TIME)?;
    let runs = plan::plan(&ROWS, &[FAULT], args.limits.runs);
    let measured = Site::open(&args.common.kafka)?
        .run(async || measure_missing(runs, &environment, &args.limits, &mut results).await)?;
    args.common.write(NAME, &results, section)?;
    measured
}

fn section(all: &[&Measurement]) -> String {
    let mut losses = page::table([
        "a leader is killed while a follower lags",
        "runs",
        "partitions that this follower gets",
        "acknowledged `acks=1` records lost",
    ]);

    for row in ROWS {
        let runs = runs_of(all, row, FAULT);
        if runs.is_empty() {
            continue;
        }

        losses.add_row([
            row.to_string(),
            runs.len().to_string(),
            figures(&runs, |run| Some(run.loss?.led_by_slow_follower)),
            figures(&runs, |run| Some(run.loss?.records)),
        ]);
    }

    match conditions(all) {
        Some(conditions) => format!("{losses}\n\nMedian (and range) of the runs.\n{conditions}"),
        None => page::NO_RESULTS.to_owned(),
    }
}

/// Returns the median and the range, and says how many runs lack the figure.
fn figures(runs: &[&Measurement], figure: impl Fn(&Measurement) -> Option<u64>) -> String {
    let mut sorted: Vec<u64> = runs.iter().filter_map(|run| figure(run)).collect();
    sorted.sort_unstable();
    let (Some(min), Some(upper), Some((lower, max))) = (
        sorted.first(),
        sorted.get(sorted.len() / 2),
        page::median_and_max(sorted.iter()),
    ) else {
        return "not known".to_owned();
    };

    let text = format!("{} ({min} to {max})", lower.midpoint(*upper));
    match runs.len() - sorted.len() {
        0 => text,
        missing => format!("{text}, not known in {missing}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::clients::measurement::Loss;
    use crate::bench::clients::report::tests::measured;

    #[test]
    fn run_without_a_count_is_named() {
        let runs = plan::plan(&[Row::Tanist], &[FAULT], 3);
        let mut runs: Vec<Measurement> = runs.into_iter().map(measured).collect();
        for (run, records) in runs.iter_mut().zip([80, 60]) {
            run.loss = Some(Loss {
                records,
                led_by_slow_follower: 0,
            });
        }

        let text = section(&Vec::from_iter(&runs));
        assert!(text.contains("70 (60 to 80), not known in 1"), "{text}");
    }
}
