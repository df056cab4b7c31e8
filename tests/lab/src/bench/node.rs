//! `bench-node`: measures what a trio costs beside clusters of several sizes, and how soon it
//! responds to a crash there.
//!
//! The lab's proxies count requests and bytes, so the result does not depend on Tanist's own
//! metrics.

mod growing_cluster;
mod measurement;
mod report;
mod usage;

use std::time::Duration;

use clap::Args;

use super::environment::BenchEnvironment;
use super::results::{BenchArgs, Results};
use crate::LabError;
use growing_cluster::GrowingCluster;
use measurement::{NodeMeasurement, run_key};

#[derive(Debug, Args)]
pub struct NodeArgs {
    /// Sizes of the cluster
    #[arg(long, value_delimiter = ',', default_value = "150,10000,30000")]
    partitions: Vec<u32>,
    /// Add 600 replicated partitions that get a few records, and topics that come and go
    #[arg(long)]
    in_use: bool,
    /// Runs of each size
    #[arg(short, long, default_value_t = 3)]
    n: u32,
    /// How long to watch the nodes. Their rarest reading comes every two minutes
    #[arg(long, value_parser = humantime::parse_duration, default_value = "2m")]
    watch: Duration,
    #[command(flatten)]
    common: BenchArgs,
}

/// Runs `bench-node`. Skips runs that have a result already, and all runs with `--report`.
pub async fn run(args: NodeArgs) -> Result<(), LabError> {
    let mut results: Results<NodeMeasurement> = args.common.open("node")?;
    if !args.common.report {
        measure_missing(&args, &mut results).await?;
    }

    args.common.write("node", &results, report::section)
}

async fn measure_missing(
    args: &NodeArgs,
    results: &mut Results<NodeMeasurement>,
) -> Result<(), LabError> {
    let environment = BenchEnvironment::new(&args.common, args.watch)?;

    let mut missing = Vec::new();
    for &partitions in &args.partitions {
        for run in 1..=args.n {
            let key = run_key(&environment, partitions, args.in_use, run);
            if !results.has(&key, &environment.commit) {
                missing.push((partitions, key));
            }
        }
    }
    if missing.is_empty() {
        return Ok(());
    }

    missing.sort_by_key(|(partitions, _)| *partitions);
    let mut cluster = GrowingCluster::start(&environment).await?;
    if args.in_use {
        cluster.put_to_use().await?;
    }
    for (partitions, key) in missing {
        cluster.grow_to(partitions).await?;
        let measurement = cluster.measure(key, &environment).await?;
        eprintln!("{}", report::table(&[&measurement]));
        results.append(measurement)?;
    }
    Ok(())
}
