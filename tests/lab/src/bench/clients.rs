//! `bench-clients`: measures how long ordinary clients wait if they were connected before a fault.
//! Writes the README's first table, its details in BENCHMARKS.md, and a chart.
//!
//! Some faults also probe partitions on new connections, which work as soon as there is a new
//! leader. Real producers may wait much longer.

pub mod lag;
pub mod libraries;

mod applications;
mod chart;
mod measurement;
mod plan;
mod report;
mod testbed;
mod zone;

use std::fs;
use std::time::Duration;

use clap::Args;

use super::environment::BenchEnvironment;
use super::page;
use super::results::{BenchArgs, Results};
use crate::admin::error_chain;
use crate::{LabError, Site};
use measurement::Measurement;
use plan::{BrokerFault, PlannedRun, Row};
use report::Overview;
use tanist_platform::clock;
use testbed::BenchTestbed;

const NAME: &str = "clients";

/// Longer than the default timeouts of both producers.
const WATCH_TIME: Duration = Duration::from_secs(75);

/// The arguments of `bench-clients`.
#[derive(Debug, Args)]
pub struct ClientsArgs {
    /// Faults to measure [default: those of the README, and controller-host-lost]
    #[arg(long, value_delimiter = ',')]
    fault: Vec<BrokerFault>,
    /// Rows to measure
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Row::IN_README)]
    row: Vec<Row>,
    #[command(flatten)]
    limits: RunArgs,
    #[command(flatten)]
    common: BenchArgs,
}

/// How many runs are made, and which of them count.
#[derive(Debug, Args)]
struct RunArgs {
    /// Number of runs for each fault and row
    #[arg(long, default_value_t = 3)]
    runs: u32,
    /// Start no further run after this time, such as 70m
    #[arg(long, value_parser = humantime::parse_duration)]
    budget: Option<Duration>,
    /// Do not count a run if other programs used more than this share of the cores
    #[arg(long, default_value_t = 10)]
    other_work_percent_max: u64,
}

/// Runs `bench-clients`. Skips runs that have a result already, and all runs with `--report`.
pub async fn run(args: ClientsArgs) -> Result<(), LabError> {
    let mut results: Results<Measurement> = args.common.open(NAME)?;
    if args.common.report {
        return write_pages(&args.common, &results);
    }

    let site = match Site::open(&args.common.kafka) {
        Err(skipped @ LabError::Skipped(_)) => {
            eprintln!("bench-clients: {skipped}");
            return Ok(());
        }
        opened => opened?,
    };

    let mut faults = args.fault.clone();
    if faults.is_empty() {
        faults.extend(BrokerFault::IN_README);
        faults.push(BrokerFault::ControllerHostLost);
    }

    let environment = BenchEnvironment::new(&args.common, WATCH_TIME)?;
    let runs = plan::plan(&args.row, &faults, args.limits.runs);
    let measured =
        site.run(async || measure_missing(runs, &environment, &args.limits, &mut results).await)?;

    write_pages(&args.common, &results)?;
    measured
}

async fn measure_missing(
    runs: Vec<PlannedRun>,
    environment: &BenchEnvironment,
    args: &RunArgs,
    results: &mut Results<Measurement>,
) -> Result<(), LabError> {
    check_comparable(&results.all(), environment)?;

    let began = clock::now();
    let mut testbed = None;
    let mut failed = Vec::new();
    for run in runs {
        if results.has(&run.key(), &environment.commit) {
            continue;
        }
        if args.budget.is_some_and(|budget| began.elapsed() >= budget) {
            eprintln!("The time is used up. Run the same command again to continue.");
            break;
        }

        eprintln!("{} s: {}", began.elapsed().as_secs(), run.key());
        match measure(run, &mut testbed, environment).await {
            Ok(measured) if measured.other_work_percent > args.other_work_percent_max => {
                eprintln!("  not counted, because the machine was busy with other work");
                failed.push(run.key());
            }
            Ok(measured) => {
                eprintln!(
                    "  writes waited {}; other work: {} %",
                    measured.pauses.writes(),
                    measured.other_work_percent
                );
                results.append(measured)?;
            }
            Err(error) => {
                eprintln!("  {}", error_chain(&error));
                failed.push(run.key());
            }
        }
    }

    if failed.is_empty() {
        return Ok(());
    }
    Err(LabError::Usage(format!(
        "these runs failed for the reasons above: {}; run the same command again to repeat them",
        failed.join(", ")
    )))
}

/// Measures on the `last` cluster if it fits, and leaves the used one there unless the run fails.
async fn measure(
    run: PlannedRun,
    last: &mut Option<BenchTestbed>,
    environment: &BenchEnvironment,
) -> Result<Measurement, LabError> {
    let mut reused = last.take().filter(|testbed| testbed.is_reusable_for(run));
    if let Some(testbed) = &mut reused
        && let Err(error) = testbed.restore().await
    {
        eprintln!("  starting a new cluster: {}", error_chain(&error));
        reused = None;
    }

    let mut testbed = match reused {
        Some(testbed) => testbed,
        None => BenchTestbed::start(run.cluster_kind(), environment).await?,
    };
    let measured = testbed.measure(run, environment).await?;
    *last = Some(testbed);
    Ok(measured)
}

/// Refuses to mix Kafka releases, machines or kinds of builds in one median.
fn check_comparable(all: &[&Measurement], environment: &BenchEnvironment) -> Result<(), LabError> {
    for stored in all {
        let then = &stored.conditions;
        let now = environment.conditions(stored.run.row.has_trio());
        if then.kafka != now.kafka
            || then.cores != now.cores
            || then.tanist_build != now.tanist_build
        {
            return Err(LabError::Usage(format!(
                "cannot continue: the stored run \"{}\" had another Kafka release, number of \
                 cores or build; choose another file with --results",
                stored.key
            )));
        }
    }

    Ok(())
}

fn write_pages(args: &BenchArgs, results: &Results<Measurement>) -> Result<(), LabError> {
    let all = results.all();
    let Some(overview) = Overview::of(&all) else {
        println!(
            "{}\n\nThe pages stay unchanged until each cell of the README's table has a run. Run \
             `tanist-lab bench-clients` as root to measure the others.",
            report::details(&all)
        );
        return Ok(());
    };

    let file = args.page.with_file_name(report::CHART_FILE);
    fs::write(&file, chart::draw(&overview)).map_err(LabError::file("write", &file))?;
    let readme = args.page.with_file_name("README.md");
    page::write(&readme, NAME, &overview.readme_section())?;
    args.write(NAME, results, |all| overview.benchmarks_section(all))
}
