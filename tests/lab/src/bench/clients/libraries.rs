//! `bench-applications`: measures how long applications with different client libraries wait after
//! a kill and a hang. Those of `benches/applications` run beside the clients of `bench-clients`.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use tokio::time;

use super::WATCH_TIME;
use super::applications::{Applications, POLL_INTERVAL, WATCH_TIME_MIN, WORKS_AGAIN_AFTER};
use super::measurement::Pause;
use super::plan::{BrokerFault, PlannedRun, Row};
use super::report::cell;
use super::testbed::{BenchTestbed, VICTIM};
use crate::bench::environment::{BenchEnvironment, WARM_UP_TIMEOUT, millis};
use crate::bench::page;
use crate::bench::results::{self, BenchArgs, Results, RunConditions};
use crate::client::printed_stats;
use crate::folder::Folder;
use crate::process::Process;
use crate::wait::Wait;
use crate::{Cluster, LabError, Listener, Site};
use tanist_platform::clock;

const NAME: &str = "applications";

const SCRIPT: &str = "benches/applications/run.sh";
const PROGRAMS: [&str; 4] = ["go", "node", "python", "streams"];

/// Each has a topic with its name.
const LIBRARIES: [&str; 6] = [
    "kafka-streams",
    "franz-go",
    "sarama",
    "kafka-go",
    "kafkajs",
    "kafka-python",
];

const COLUMNS: [(BrokerFault, Row); 4] = [
    (BrokerFault::Kill, Row::Stock),
    (BrokerFault::Kill, Row::Tanist),
    (BrokerFault::Hang, Row::Tanist),
    (BrokerFault::Hang, Row::Recommended),
];

/// Each partition gets a record four times in this time.
const WAITS_AFTER: Duration = Duration::from_secs(1);
/// About five seconds of traffic.
const WARM_UP_RECORDS: usize = 120;

/// The arguments of `bench-applications`.
#[derive(Debug, Args)]
pub struct LibrariesArgs {
    /// Number of runs for each column
    #[arg(long, default_value_t = 1)]
    runs: u32,
    #[command(flatten)]
    common: BenchArgs,
}

#[derive(Debug, Serialize, Deserialize)]
struct LibrariesMeasurement {
    key: String,
    #[serde(flatten)]
    run: PlannedRun,
    #[serde(flatten)]
    conditions: RunConditions,
    pauses: BTreeMap<String, Pause>,
    /// The libraries that have reported an error for a record, instead of sending it again.
    gave_up: Vec<String>,
}

impl results::Measurement for LibrariesMeasurement {
    fn key(&self) -> &str {
        &self.key
    }

    fn conditions(&self) -> &RunConditions {
        &self.conditions
    }
}

/// Runs `bench-applications`. Skips runs that have a result already, and all runs with `--report`.
pub fn run(args: &LibrariesArgs) -> Result<(), LabError> {
    let mut results: Results<LibrariesMeasurement> = args.common.open(NAME)?;
    if !args.common.report {
        let environment = BenchEnvironment::new(&args.common, WATCH_TIME)?;
        Site::open(&args.common.kafka)?
            .run(async || measure_missing(args.runs, &environment, &mut results).await)??;
    }

    args.common.write(NAME, &results, section)
}

async fn measure_missing(
    rounds: u32,
    environment: &BenchEnvironment,
    results: &mut Results<LibrariesMeasurement>,
) -> Result<(), LabError> {
    for round in 1..=rounds {
        for (fault, row) in COLUMNS {
            let run = PlannedRun { row, fault, round };
            if !results.has(&run.key(), &environment.commit) {
                eprintln!("{}", run.key());
                results.append(measure(run, environment).await?)?;
            }
        }
    }
    Ok(())
}

/// Uses a new cluster, because an open transaction of the last run would stop the consumer.
async fn measure(
    run: PlannedRun,
    environment: &BenchEnvironment,
) -> Result<LibrariesMeasurement, LabError> {
    let mut testbed = BenchTestbed::start(run.cluster_kind(), environment).await?;
    for library in LIBRARIES {
        testbed.add_topic(library).await?;
    }

    let folder = Folder::make(None, None)?;
    let trio = testbed.start_trio(run, &folder, environment).await?;
    let mut usual = Applications::start(&testbed.lab.cluster, run).await?;
    let others = OtherApplications::start(&testbed.lab.cluster, run.row)?;
    usual.await_warm().await?;
    others.await_warm().await?;
    time::sleep(run.phase()).await;

    let conditions = environment.conditions(trio.is_some());
    usual.reset();
    let since_wall_ms = clock::wall_ms();
    testbed.inject(run, VICTIM)?;

    let began = clock::now();
    let mut waited_at = began;
    loop {
        time::sleep(POLL_INTERVAL).await;
        let mut pauses = others.pauses(since_wall_ms)?;
        let usual = usual.pauses()?;
        pauses.insert("java".to_owned(), usual.java);
        pauses.insert("librdkafka".to_owned(), usual.librdkafka);

        if pauses.values().any(|pause| !pause.has_ended) {
            waited_at = clock::now();
        }
        let is_over = waited_at.elapsed() >= WORKS_AGAIN_AFTER && began.elapsed() >= WATCH_TIME_MIN;
        if is_over || began.elapsed() >= environment.watch_time {
            return Ok(LibrariesMeasurement {
                key: run.key(),
                run,
                conditions,
                pauses,
                gave_up: others.gave_up()?,
            });
        }
    }
}

/// Dropping it ends their processes.
struct OtherApplications {
    _processes: Vec<Process>,
    log: PathBuf,
}

impl OtherApplications {
    fn start(cluster: &Cluster, row: Row) -> Result<Self, LabError> {
        let log = cluster.folder().join("applications.log");
        let brokers: Vec<String> = cluster
            .bootstrap(Listener::Clients)
            .iter()
            .map(ToString::to_string)
            .collect();
        let timeouts = if row.has_recommended_timeouts() {
            "short"
        } else {
            "default"
        };

        let mut processes = Vec::new();
        for program in PROGRAMS {
            let command = [SCRIPT, program, &brokers.join(","), timeouts].map(str::to_owned);
            processes.push(cluster.spawner.spawn(program, &command, &log)?);
        }
        Ok(Self {
            _processes: processes,
            log,
        })
    }

    fn printed(&self) -> Result<String, LabError> {
        fs::read_to_string(&self.log).map_err(LabError::file("read", &self.log))
    }

    async fn await_warm(&self) -> Result<(), LabError> {
        let wait = Wait::begin("all applications to write", WARM_UP_TIMEOUT);
        for library in LIBRARIES {
            while printed_stats(&self.printed()?, library, 0).records < WARM_UP_RECORDS {
                wait.pause(WAITS_AFTER, || {
                    format!("{library} does not: run `{SCRIPT} install`")
                })
                .await?;
            }
        }
        Ok(())
    }

    fn pauses(&self, since_wall_ms: u64) -> Result<BTreeMap<String, Pause>, LabError> {
        let printed = self.printed()?;
        let mut pauses = BTreeMap::new();
        for library in LIBRARIES {
            let stats = printed_stats(&printed, library, since_wall_ms);
            let pause = Pause {
                ms: millis(stats.gap_max),
                has_ended: stats.silent_for < WAITS_AFTER,
            };
            pauses.insert(library.to_owned(), pause);
        }
        Ok(pauses)
    }

    fn gave_up(&self) -> Result<Vec<String>, LabError> {
        let printed = self.printed()?;
        let mut libraries = LIBRARIES.map(str::to_owned).to_vec();
        libraries.retain(|library| printed.contains(&format!("{library} failed")));
        Ok(libraries)
    }
}

fn section(all: &[&LibrariesMeasurement]) -> String {
    let mut table = page::table([
        "library",
        "kill, Kafka alone",
        "kill, Tanist",
        "hang, Tanist",
        "hang, Tanist and short timeouts",
    ]);
    for library in ["java", "librdkafka"].into_iter().chain(LIBRARIES) {
        let mut cells = vec![library.to_owned()];
        for column in COLUMNS {
            let runs = all
                .iter()
                .filter(|measured| (measured.run.fault, measured.run.row) == column);
            let mut text = cell(
                runs.clone()
                    .filter_map(|measured| measured.pauses.get(library).copied()),
            );
            if runs
                .flat_map(|measured| &measured.gave_up)
                .any(|name| name == library)
            {
                text.push_str(", records failed");
            }
            cells.push(text);
        }
        table.add_row(cells);
    }
    format!("{table}\n\n{}", page::describe_conditions(all))
}
