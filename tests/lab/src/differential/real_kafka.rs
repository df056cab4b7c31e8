//! Runs the test table of `crate::differential` on real Kafka and records the results.
//!
//! Several batches share a cluster, each with its own topics. After a failed batch, the next one
//! gets a new cluster. Recorded results are not measured again, so an interrupted recording can
//! continue.

mod active_controller;
mod batch_runner;
mod metadata_log;
mod metadata_records;
mod probe;
mod requests;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;

use crate::LabError;
use crate::admin::error_chain;
use crate::cluster::Cluster;
use crate::differential::state::REBALANCE_INTERVAL;
use crate::differential::{CellBatch, CellRecord, ClusterKind, Recording};
use crate::options::{ClusterOptions, DiskKind, KAFKA_DEFAULT, KafkaTimeouts, KraftMode};
use batch_runner::BatchRunner;
use tanist_platform::clock;
use tanist_sim::kafka::spec::Version;

#[derive(Debug, Args)]
pub struct DifferentialArgs {
    /// Kafka releases
    #[arg(long, value_delimiter = ',', default_value = KAFKA_DEFAULT)]
    kafka: Vec<String>,
    /// Folder of the recordings, which has one file for each release
    #[arg(long, default_value = "tests/fixtures/kafka_behaviour")]
    record: PathBuf,
    /// States to record [default: all]
    #[arg(long, value_delimiter = ',')]
    state: Vec<String>,
    /// Record these states again even if they are already recorded
    #[arg(long)]
    again: bool,
    /// Start no new batch after this time
    #[arg(long, value_parser = humantime::parse_duration)]
    within: Option<Duration>,
}

/// After 300 s, Kafka would rebalance the leaders for the first time.
const CLUSTER_AGE_MAX: Duration = Duration::from_secs(240);
/// A failed batch is repeated once, on a new cluster.
const ATTEMPTS: u32 = 2;

/// Records the selected states on each Kafka release. Fails at once if a state is unknown.
pub async fn run(args: DifferentialArgs) -> Result<(), LabError> {
    let end = args.within.map(|within| clock::now() + within);
    let known: BTreeSet<String> = CellBatch::all()
        .iter()
        .map(|batch| batch.state.to_string())
        .collect();
    if let Some(unknown) = args.state.iter().find(|name| !known.contains(*name)) {
        let names: Vec<&str> = known.iter().map(String::as_str).collect();
        return Err(LabError::Usage(format!(
            "unknown state {unknown:?}; use one of {}",
            names.join(", ")
        )));
    }

    args.kafka
        .iter()
        .try_for_each(|kafka| simulated_version(kafka).map(|_| ()))?;
    for kafka in &args.kafka {
        let path = args.record.join(format!("kafka-{kafka}.ndjson"));
        let mut recording = read(&path)?;
        let mut todo: Vec<CellBatch> = CellBatch::all();
        todo.retain(|batch| args.state.is_empty() || args.state.contains(&batch.state.to_string()));
        let recorded = |batch: &CellBatch| {
            batch
                .cells
                .iter()
                .all(|cell| recording.cells.contains_key(&(batch.state, *cell)))
        };

        todo.retain(|batch| args.again || !recorded(batch));
        for cluster_kind in ClusterKind::ALL {
            let batches: Vec<&CellBatch> = todo
                .iter()
                .filter(|batch| batch.state.cluster_kind() == cluster_kind)
                .collect();
            let mut store = |lines: Vec<CellRecord>| {
                recording.cells.extend(
                    lines
                        .into_iter()
                        .map(|line| ((line.state, line.action), line)),
                );
                write(&path, &recording)
            };

            match run_batches(kafka, cluster_kind, &batches, end, &mut store).await {
                Err(LabError::Skipped(reason)) => {
                    println!("skipped: {} batches: {reason}", batches.len())
                }
                result => result?,
            }
        }
    }

    Ok(())
}

async fn run_batches(
    kafka: &str,
    cluster_kind: ClusterKind,
    batches: &[&CellBatch],
    end: Option<Instant>,
    store: &mut impl FnMut(Vec<CellRecord>) -> Result<(), LabError>,
) -> Result<(), LabError> {
    let mut current: Option<(BatchRunner, Instant)> = None;
    for batch in batches {
        for attempt in 1..=ATTEMPTS {
            if end.is_some_and(|end| end <= clock::now()) {
                return Ok(());
            }

            current = current.filter(|(_, since)| since.elapsed() < CLUSTER_AGE_MAX);
            let (mut runner, since) = match current.take() {
                Some(current) => current,
                None => (start(kafka, cluster_kind).await?, clock::now()),
            };
            let began = clock::now();
            match runner.run(batch).await {
                Ok(lines) => {
                    let cells = lines.len();
                    store(lines)?;
                    eprintln!(
                        "{kafka} {} {:?}: {cells} cells in {:?}",
                        batch.state,
                        batch.group,
                        began.elapsed()
                    );
                    current = Some((runner, since));
                    break;
                }
                Err(error) => {
                    eprintln!(
                        "{kafka} {} {:?}: attempt {attempt}: {}",
                        batch.state,
                        batch.group,
                        error_chain(&error)
                    );
                    if attempt == ATTEMPTS {
                        return Err(error);
                    }
                }
            }
        }
    }

    Ok(())
}

fn simulated_version(kafka: &str) -> Result<Version, LabError> {
    Version::from_release(kafka).ok_or_else(|| {
        LabError::Usage(format!(
            "the simulator has no model of Kafka {kafka}: use a release from 3.9 to 4.4"
        ))
    })
}

async fn start(kafka: &str, cluster_kind: ClusterKind) -> Result<BatchRunner, LabError> {
    let version = simulated_version(kafka)?;
    BatchRunner::of(
        Cluster::start(cluster_options(kafka, cluster_kind)).await?,
        version,
    )
    .await
}

fn cluster_options(kafka: &str, cluster_kind: ClusterKind) -> ClusterOptions {
    let tuned = ClusterOptions {
        kafka: kafka.to_owned(),
        ..ClusterOptions::tuned()
    };
    let stock = ClusterOptions {
        timeouts: KafkaTimeouts::Stock,
        ..tuned.clone()
    };
    let rebalance = format!(
        "leader.imbalance.check.interval.seconds={}",
        REBALANCE_INTERVAL.as_secs()
    );

    match cluster_kind {
        ClusterKind::Tuned => tuned,
        ClusterKind::TunedFreezable => ClusterOptions {
            disk: DiskKind::Freezable,
            ..tuned
        },
        ClusterKind::TunedStallable => ClusterOptions {
            disk: DiskKind::Stallable,
            ..tuned
        },
        ClusterKind::TunedBalancing => ClusterOptions {
            settings: vec![rebalance],
            ..tuned
        },
        ClusterKind::Stock => stock,
        ClusterKind::Combined => ClusterOptions {
            disk: DiskKind::Freezable,
            kraft_mode: KraftMode::Combined,
            ..stock
        },
    }
}

/// Runs batches that need the same kind of cluster. Does not store the results.
pub async fn run_on_one_cluster(
    kafka: &str,
    cluster_kind: ClusterKind,
    batches: &[CellBatch],
) -> Result<Vec<CellRecord>, LabError> {
    let mut runner = start(kafka, cluster_kind).await?;
    let mut lines = Vec::new();
    for batch in batches {
        lines.extend(runner.run(batch).await?);
    }
    Ok(lines)
}

fn read(path: &Path) -> Result<Recording, LabError> {
    if !path.exists() {
        return Ok(Recording::default());
    }
    let text = fs::read_to_string(path).map_err(LabError::file("read", path))?;
    Recording::read(&text)
        .map_err(|error| LabError::Usage(format!("{}: {}", path.display(), error_chain(&error))))
}

/// Writes to a temporary file and renames it, so that an interrupted run does not damage the
/// recording.
fn write(path: &Path, recording: &Recording) -> Result<(), LabError> {
    let text = recording
        .write()
        .map_err(|error| LabError::Usage(format!("cannot write a line: {error}")))?;
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(LabError::file("make", folder))?;
    }
    let part = path.with_extension("part");
    fs::write(&part, text).map_err(LabError::file("write", &part))?;
    fs::rename(&part, path).map_err(LabError::file("rename", &part))
}
