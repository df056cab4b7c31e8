//! `bench-node`: measures how much memory, CPU time and requests each Tanist node needs while the
//! cluster is healthy.
//!
//! The lab's proxies count the requests, so the result does not depend on Tanist's own metrics.

mod measurement;
mod planned_run;
mod report;
mod usage;

use std::time::Duration;

use clap::Args;

use super::environment::BenchEnvironment;
use super::results::{BenchArgs, Results};
use crate::LabError;
use measurement::NodeMeasurement;
use planned_run::PlannedRun;

#[derive(Debug, Args)]
pub struct NodeArgs {
    /// Number of partitions, each with three replicas
    #[arg(long, value_delimiter = ',', default_value = "2000")]
    partitions: Vec<u32>,
    /// Runs of each combination
    #[arg(short, long, default_value_t = 3)]
    n: u32,
    /// How long to watch the nodes
    #[arg(long, value_parser = humantime::parse_duration, default_value = "60s")]
    watch: Duration,
    #[command(flatten)]
    common: BenchArgs,
}

/// Runs `bench-node`. Skips runs that have a result already, and all runs with `--report`.
pub async fn run(args: NodeArgs) -> Result<(), LabError> {
    let mut results: Results<NodeMeasurement> = args.common.open("node")?;
    if !args.common.report {
        let environment = BenchEnvironment::new(&args.common, args.watch)?;
        let mut todo = planned_runs(&args);
        todo.retain(|run| !results.has(&run.key(&args.common.kafka), &environment.commit));
        let total = todo.len();
        for (done, planned_run) in todo.into_iter().enumerate() {
            let measurement = planned_run.measure(&environment).await?;
            eprintln!("{} of {total}: {measurement}", done + 1);
            results.append(measurement)?;
        }
    }

    args.common.write("node", &results, report::section)
}

fn planned_runs(args: &NodeArgs) -> Vec<PlannedRun> {
    let sizes = |run| {
        args.partitions.iter().map(move |partitions| PlannedRun {
            partitions: *partitions,
            run,
        })
    };
    (1..=args.n).flat_map(sizes).collect()
}
