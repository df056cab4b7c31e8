//! `bench-failover`: measures how long producers cannot write after a leader fails, with Kafka
//! alone and with Tanist.
//!
//! Each run has a new trio, so that no incident of an earlier run affects it. Several runs share a
//! cluster, which is restored after each run.

mod measurement;
mod planned_run;
mod report;
pub(super) mod testbed;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::bench::environment::BenchEnvironment;
use crate::bench::results::{self, BenchArgs, Results};
use crate::options::{KAFKA_DEFAULT, KafkaTimeouts};
use crate::{FaultKind, LabError};
use measurement::FailoverMeasurement;
use planned_run::PlannedRun;
use testbed::Testbed;

#[derive(Debug, Args)]
pub struct FailoverArgs {
    /// Who reacts to the fault
    #[arg(long, value_delimiter = ',', default_value = "stock,tuned,tanist")]
    arm: Vec<Arm>,
    /// Fault of the leader
    #[arg(long, value_delimiter = ',', default_value = "kill,hang")]
    fault: Vec<LeaderFault>,
    /// Number of partitions that the failed broker leads
    #[arg(long, value_delimiter = ',', default_value = "6,500,2000")]
    partitions: Vec<i32>,
    /// Runs of each combination [default: 10, or 3 with 2,000 partitions]
    #[arg(short, long)]
    n: Option<u32>,
    /// Stop after this many runs; run the same command again to continue
    #[arg(long)]
    at_most: Option<usize>,
    /// Seed for the order of the runs
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How long to wait for the recovery; a longer one counts as "never"
    #[arg(long, value_parser = humantime::parse_duration, default_value = "30s")]
    watch: Duration,
    /// Kafka setting for all nodes, as KEY=VALUE; such runs get a table of their own
    #[arg(long = "set")]
    settings: Vec<String>,
    /// Folder for Kafka's data; use a disk only if you want to measure the disk
    #[arg(long, default_value = "/dev/shm")]
    data_in: PathBuf,
    #[command(flatten)]
    common: BenchArgs,
}

#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    ValueEnum,
    Serialize,
    Deserialize,
    strum::Display,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
enum Arm {
    /// Kafka alone, with its default settings
    Stock,
    /// Kafka alone, with session timeout 3 s, heartbeat 0.5 s and replica lag 5 s
    Tuned,
    /// Tanist with its default settings in mode `auto`
    Tanist,
}

impl Arm {
    fn kafka_timeouts(self) -> KafkaTimeouts {
        if self == Self::Tuned {
            KafkaTimeouts::Tuned
        } else {
            KafkaTimeouts::Stock
        }
    }

    /// With 2,000 partitions, a run takes minutes. The shorter session timeout makes no other
    /// difference there.
    fn is_measured_with(self, partitions: i32) -> bool {
        self != Self::Tuned || partitions < MANY_PARTITIONS
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum LeaderFault {
    /// Kill the process (SIGKILL)
    Kill,
    /// Make the process hang (SIGSTOP)
    Hang,
}

impl LeaderFault {
    fn kind(self) -> FaultKind {
        match self {
            Self::Kill => FaultKind::Kill,
            Self::Hang => FaultKind::Hang,
        }
    }
}

const PARTITION_COUNTS: [i32; 3] = [6, 500, MANY_PARTITIONS];
const MANY_PARTITIONS: i32 = 2_000;

const STORED_RESULTS: &str = include_str!("../../../../benches/results/failover.ndjson");

/// Returns how long Kafka alone refuses acks=all after the leader of this many partitions was
/// killed: the median of the results in the repository. Returns `None` if there are no results, or
/// if Kafka did not recover.
pub(crate) fn kafka_baseline(partitions: i32) -> Option<Duration> {
    let stored = results::parse::<FailoverMeasurement>(STORED_RESULTS).ok()?;
    let stock = |run: &&FailoverMeasurement| {
        (
            run.arm,
            run.fault,
            run.partitions,
            run.conditions.kafka.as_str(),
            run.settings.is_empty(),
        ) == (
            Arm::Stock,
            LeaderFault::Kill,
            partitions,
            KAFKA_DEFAULT,
            true,
        )
    };

    report::Spread::of(stored.values().filter(stock).map(|run| run.all_worst_ms))?
        .median
        .map(Duration::from_millis)
}

/// Runs `bench-failover`. Skips runs that have a result already, and all runs with `--report`.
pub async fn run(args: FailoverArgs) -> Result<(), LabError> {
    let mut results: Results<FailoverMeasurement> = args.common.open("failover")?;
    if !args.common.report {
        let environment = BenchEnvironment::new(&args.common, args.settings.clone(), args.watch)?;
        let todo = results.unmeasured(planned_runs(&args), |planned_run| {
            planned_run.key(&args.common.kafka, &args.settings)
        });
        let total = todo.len();
        let mut previous: Option<Testbed> = None;
        for (done, planned_run) in group_by_requirements(todo)
            .into_iter()
            .take(args.at_most.unwrap_or(usize::MAX))
            .enumerate()
        {
            let mut testbed = match previous.take() {
                Some(testbed)
                    if testbed.requirements == planned_run.requirements()
                        && testbed.runs <= RUNS_PER_CLUSTER =>
                {
                    testbed
                }
                Some(_) | None => {
                    let testbed =
                        Testbed::start(planned_run.requirements(), &environment, &args.data_in)
                            .await?;
                    warm_up(testbed, planned_run, &environment).await?
                }
            };

            let measurement = planned_run.measure(&testbed, &environment).await?;
            eprintln!("{} of {total}: {measurement}", done + 1);
            results.append(measurement)?;
            testbed.restore(&planned_run.fault_on_leader()).await?;
            previous = Some(testbed);
        }
    }

    args.common.write("failover", &results, report::section)
}

/// Runs one fault without storing the result. The first runs on a new cluster take 0.1 to 0.6 s
/// longer, because its JVMs are not warm.
async fn warm_up(
    mut testbed: Testbed,
    first: PlannedRun,
    environment: &BenchEnvironment,
) -> Result<Testbed, LabError> {
    let planned_run = PlannedRun {
        arm: Arm::Stock,
        fault: LeaderFault::Kill,
        run: 0,
        ..first
    };
    planned_run.measure(&testbed, environment).await?;
    testbed.restore(&planned_run.fault_on_leader()).await?;
    Ok(testbed)
}

/// Runs on one cluster after its warm-up. Few, so that runs that are close in the order are also
/// close in time.
const RUNS_PER_CLUSTER: u32 = 10;

/// Groups runs that can share a cluster, up to `RUNS_PER_CLUSTER` at a time. Otherwise keeps the
/// order.
fn group_by_requirements(mut remaining: Vec<PlannedRun>) -> Vec<PlannedRun> {
    let mut order = Vec::new();
    while let Some(requirements) = remaining.first().map(PlannedRun::requirements) {
        let mut free = RUNS_PER_CLUSTER;
        let (group, later): (Vec<_>, _) = remaining.into_iter().partition(|planned_run| {
            let taken = free > 0 && planned_run.requirements() == requirements;
            free -= u32::from(taken);
            taken
        });
        order.extend(group);
        remaining = later;
    }
    order
}

/// Returns all selected runs in a random order, so that a busy minute does not affect all runs of
/// one kind. The order depends only on the seed.
fn planned_runs(args: &FailoverArgs) -> Vec<PlannedRun> {
    let mut runs = BTreeSet::new();
    for arm in args.arm.iter().copied() {
        for fault in args.fault.iter().copied() {
            for partitions in args
                .partitions
                .iter()
                .copied()
                .filter(|partitions| arm.is_measured_with(*partitions))
            {
                let n = args
                    .n
                    .unwrap_or(if partitions < MANY_PARTITIONS { 10 } else { 3 });
                runs.extend((1..=n).map(|run| PlannedRun {
                    arm,
                    fault,
                    partitions,
                    run,
                }));
            }
        }
    }

    let mut runs: Vec<PlannedRun> = runs.into_iter().collect();
    runs.sort_by_key(|planned_run| {
        Sha256::digest(format!(
            "{} {}",
            args.seed,
            planned_run.key(&args.common.kafka, &[])
        ))
        .to_vec()
    });

    runs
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Words {
        #[command(flatten)]
        args: FailoverArgs,
    }

    fn keys(line: &str) -> Vec<String> {
        let args = Words::parse_from(line.split(' ')).args;
        planned_runs(&args)
            .iter()
            .map(|cell| cell.key("4.3.1", &[]))
            .collect()
    }

    #[test]
    fn default_arguments_plan_ten_runs_and_three_with_many_partitions() {
        assert_eq!(keys("bench").len(), 3 * 2 * 2 * 10 + 2 * 2 * 3);
    }

    #[test]
    fn stored_results_contain_runs_of_kafka_alone() {
        results::parse::<FailoverMeasurement>(STORED_RESULTS).unwrap();
        let baseline = kafka_baseline(6).unwrap();
        assert!(baseline > Duration::from_secs(5), "{baseline:?}");
        assert_eq!(kafka_baseline(7), None);
    }

    #[test]
    fn runs_that_share_a_cluster_are_grouped_and_none_is_lost() {
        let args = Words::parse_from(["bench"]).args;
        let plain = planned_runs(&args);
        let order = group_by_requirements(planned_runs(&args));
        assert_eq!(
            plain.iter().collect::<BTreeSet<_>>(),
            order.iter().collect::<BTreeSet<_>>()
        );
        assert_eq!(plain.len(), order.len());
        let share = usize::try_from(RUNS_PER_CLUSTER).unwrap();
        let starts = 1 + order
            .windows(2)
            .filter(|pair| pair[0].requirements() != pair[1].requirements())
            .count();

        let shared = order
            .chunks(share)
            .filter(|runs| {
                runs.iter()
                    .all(|run| run.requirements() == runs[0].requirements())
            })
            .count();
        assert!(
            shared >= order.len() / share * 9 / 10 && starts <= order.len() / share + 2,
            "{shared} {starts}"
        );
    }

    #[test]
    fn order_depends_only_on_the_seed() {
        let first = keys("bench -n 2");
        assert_eq!(first, keys("bench -n 2 --seed 1"));
        let mut second = keys("bench -n 2 --seed 2");
        assert_ne!(first, second);
        let mut sorted = first;
        sorted.sort();
        second.sort();
        assert_eq!(sorted, second);
    }
}
