//! `bench-noise`: measures how far the log end offsets of two healthy followers differ. A failover
//! should not take such a difference for lag.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use tokio::time;

use super::other_work::{self, CpuTicks};
use super::results::{self, BenchArgs, Results, RunConditions};
use super::{origin, page};
use crate::client::{BatchLoad, Traffic};
use crate::{Cluster, ClusterOptions, LabError, NetworkKind, Site};
use tanist_platform::clock;

const NAME: &str = "noise";

/// 150 records fill the default batch of the Java producer (16 kB), and 9,000 that of librdkafka
/// (1 MB).
const ROWS: [Traffic; 5] = [
    Traffic::steady(500),
    Traffic::steady(5_000),
    Traffic::bursty(500, 150),
    Traffic::bursty(500, 1_000),
    Traffic::bursty(5_000, 9_000),
];

/// Lets the JVMs compile their code, and the followers catch up after the topic's creation.
const WARM_UP_TIME: Duration = Duration::from_secs(2);
/// Enough for several thousand comparisons.
const WATCH_TIME: Duration = Duration::from_secs(10);
/// Divides no interval of the producer, so that the readings meet each moment between two batches.
const READING_INTERVAL: Duration = Duration::from_millis(7);

/// The arguments of `bench-noise`.
#[derive(Debug, Args)]
pub struct NoiseArgs {
    #[command(flatten)]
    common: BenchArgs,
}

#[derive(Debug, Serialize, Deserialize)]
struct Measurement {
    key: String,
    traffic: Traffic,
    conditions: RunConditions,
    other_work_percent: u64,
    /// How often a partition's followers differed by each number of records.
    differences: BTreeMap<i64, u64>,
}

impl results::Measurement for Measurement {
    fn key(&self) -> &str {
        &self.key
    }

    fn conditions(&self) -> &RunConditions {
        &self.conditions
    }
}

/// Runs `bench-noise`, and prints its table. Skips rows that have a result already, and all rows with `--report`.
pub fn run(NoiseArgs { common }: &NoiseArgs) -> Result<(), LabError> {
    let mut results: Results<Measurement> = common.open(NAME)?;
    let commit = match &common.commit {
        Some(commit) => commit.clone(),
        None => origin::checked_out_commit()?,
    };
    let mut missing = ROWS.to_vec();
    missing.retain(|traffic| !results.has(&key(traffic), &commit));

    if !common.report && !missing.is_empty() {
        // On hosts, no proxy of the lab delays the followers.
        let options = ClusterOptions {
            kafka: common.kafka.clone(),
            network: NetworkKind::Hosts,
            temporary_parent: Some("/dev/shm".into()),
            ..ClusterOptions::default()
        };
        Site::open(&common.kafka)?.run(async || {
            let cluster = Cluster::start(options).await?;
            for traffic in missing {
                eprintln!("{}", key(&traffic));
                results.append(measure(&cluster, traffic, &commit).await?)?;
            }
            Ok::<(), LabError>(())
        })??;
    }

    println!("{}", section(&results.all()));
    Ok(())
}

/// Also the name of the topic.
fn key(traffic: &Traffic) -> String {
    format!(
        "{}-per-s-in-batches-of-{}",
        traffic.records_per_s, traffic.batch_records
    )
}

async fn measure(
    cluster: &Cluster,
    traffic: Traffic,
    commit: &str,
) -> Result<Measurement, LabError> {
    let key = key(&traffic);
    let load = BatchLoad::start(cluster, &key, traffic).await?;
    time::sleep(WARM_UP_TIME).await;

    let conditions = RunConditions::now(commit, &cluster.options().kafka, None);
    let cpu = CpuTicks::read()?;
    let began = clock::now();
    let mut readings = time::interval(READING_INTERVAL);
    readings.set_missed_tick_behavior(time::MissedTickBehavior::Skip);

    let mut differences = BTreeMap::new();
    while began.elapsed() < WATCH_TIME {
        readings.tick().await;
        for (shorter, longer) in load.compare_followers().await? {
            *differences.entry(longer - shorter).or_default() += 1;
        }
    }

    Ok(Measurement {
        key,
        traffic,
        conditions,
        other_work_percent: CpuTicks::read()?.other_work_percent_since(cpu),
        differences,
    })
}

fn section(all: &[&Measurement]) -> String {
    let mut table = page::table([
        "records/s in a partition",
        "records in a batch",
        "comparisons",
        "with a difference",
        "records, p99",
        "p99.9",
        "max",
    ]);

    for traffic in ROWS {
        let Some(run) = all.iter().find(|run| run.traffic == traffic) else {
            continue;
        };

        let unequal: u64 = run.differences.range(1..).map(|(_, count)| count).sum();
        let mut cells = vec![
            traffic.records_per_s.to_string(),
            traffic.batch_records.to_string(),
            run.differences.values().sum::<u64>().to_string(),
            unequal.to_string(),
        ];
        for permille in [990, 999, 1_000] {
            let records = quantile(&run.differences, permille);
            cells.push(records.map_or_else(|| "-".to_owned(), |records| records.to_string()));
        }
        table.add_row(cells);
    }

    match other_work::describe(all.iter().map(|run| run.other_work_percent)) {
        Some(other_work) => format!(
            "{table}\n\n{}\n{other_work}",
            page::describe_conditions(all)
        ),
        None => page::NO_RESULTS.to_owned(),
    }
}

/// Returns the smallest value that this share of all counted values does not exceed.
fn quantile(counts: &BTreeMap<i64, u64>, permille: u64) -> Option<i64> {
    let wanted = (counts.values().sum::<u64>() * permille).div_ceil(1_000);
    let mut seen = 0;
    for (value, count) in counts {
        seen += count;
        if seen >= wanted {
            return Some(*value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_difference_shows_only_in_high_quantiles() {
        let counts = BTreeMap::from([(0, 990), (5, 9), (40, 1)]);
        let found = [990, 999, 1_000].map(|permille| quantile(&counts, permille));
        assert_eq!(found, [Some(0), Some(5), Some(40)]);
    }
}
