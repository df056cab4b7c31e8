//! Writes the table about decisions in BENCHMARKS.md: the time per partition for four cluster
//! sizes.

use std::fmt::Write as _;
use std::fs;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;
use tanist_failover::policy::{Mode, Policy};

use super::page::{Origin, replace_table};
use super::{LAYOUTS, PARTITION_COUNTS, ReplicaLayout, cpu_time, decide, metadata, tracker};

pub(super) const RUNS: usize = 21;

/// One cell of the table and one line of the results file.
#[derive(Debug, Serialize)]
struct TableCell {
    layout: &'static str,
    partitions: i32,
    runs: usize,
    min_us: u128,
    median_us: u128,
    max_us: u128,
    median_ns_per_partition: u128,
    origin: Origin,
}

/// Measures all cells, stores them in `benches/results/core.ndjson` and updates the table.
pub(super) fn write() -> anyhow::Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let policy = Policy {
        mode: Mode::Auto,
        ..Policy::default()
    };
    let mut lines = String::new();
    let mut rows = header();
    for (layout_name, layout) in LAYOUTS {
        let measured = PARTITION_COUNTS
            .iter()
            .map(|count| measure(layout_name, layout, *count, &policy));
        let cells: Vec<TableCell> = measured.collect::<anyhow::Result<_>>()?;
        for cell in &cells {
            writeln!(lines, "{}", serde_json::to_string(cell)?)?;
        }
        rows.push_str(&row(layout_name, &cells));
    }

    let results = root.join("benches/results/core.ndjson");
    fs::write(&results, lines).with_context(|| format!("cannot write {}", results.display()))?;
    replace_table("core", &rows)
}

fn measure(
    layout_name: &'static str,
    layout: ReplicaLayout,
    partitions: i32,
    policy: &Policy,
) -> anyhow::Result<TableCell> {
    let tracker = tracker(&Arc::new(metadata(partitions, layout)), policy);
    assert_eq!(decide(&tracker, policy), None, "the plan must be allowed");
    let run = |_| -> anyhow::Result<Duration> {
        let start = cpu_time()?;
        black_box(decide(&tracker, policy));
        Ok(cpu_time()?.saturating_sub(start))
    };
    let mut runs: Vec<Duration> = (0..RUNS).map(run).collect::<anyhow::Result<_>>()?;
    runs.sort_unstable();
    let at = |index: usize| runs.get(index).copied().unwrap_or_default();
    let median = at(RUNS / 2);

    Ok(TableCell {
        layout: layout_name,
        partitions,
        runs: RUNS,
        min_us: at(0).as_micros(),
        median_us: median.as_micros(),
        max_us: at(RUNS - 1).as_micros(),
        median_ns_per_partition: median.as_nanos() / u128::from(partitions.unsigned_abs()),
        origin: Origin::today()?,
    })
}

fn header() -> String {
    let sizes: String = PARTITION_COUNTS
        .iter()
        .map(|size| format!(" {},000 partitions |", size / 1000))
        .collect();
    format!(
        "| the dead broker |{sizes} time for each partition, 200,000 : 10,000 |\n| --- |{} --- |\n",
        " --- |".repeat(PARTITION_COUNTS.len())
    )
}

fn row(layout_name: &str, cells: &[TableCell]) -> String {
    let cell = |cell: &TableCell| {
        let tenths = cell.median_us / 100;
        format!(
            " {}.{} ms, {} ns each |",
            tenths / 10,
            tenths % 10,
            cell.median_ns_per_partition
        )
    };

    let ns_per_partition = || cells.iter().map(|cell| cell.median_ns_per_partition);
    let growth = 100 * ns_per_partition().next_back().unwrap_or(0)
        / ns_per_partition().next().unwrap_or(1).max(1);
    let cells: String = cells.iter().map(cell).collect();
    format!(
        "| {layout_name} |{cells} {}.{:02} x |\n",
        growth / 100,
        growth % 100
    )
}
