//! Prints the time of a decision, also per partition, for four cluster sizes.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use tanist_failover::policy::{Mode, Policy};

use super::{LAYOUTS, PARTITION_COUNTS, ReplicaLayout, cpu_time, decide, metadata, tracker};

pub(super) const RUNS: usize = 21;

/// The medians of the runs with one layout and size.
#[derive(Debug)]
struct TableCell {
    median_us: u128,
    median_ns_per_partition: u128,
}

pub(super) fn print() -> anyhow::Result<()> {
    let policy = Policy {
        mode: Mode::Auto,
        ..Policy::default()
    };
    let mut rows = header();
    for (layout_name, layout) in LAYOUTS {
        let measured = PARTITION_COUNTS
            .iter()
            .map(|count| measure(layout, *count, &policy));
        let cells: Vec<TableCell> = measured.collect::<anyhow::Result<_>>()?;
        rows.push_str(&row(layout_name, &cells));
    }

    println!("{rows}");
    Ok(())
}

fn measure(layout: ReplicaLayout, partitions: i32, policy: &Policy) -> anyhow::Result<TableCell> {
    let tracker = tracker(&Arc::new(metadata(partitions, layout)), policy);
    assert_eq!(decide(&tracker, policy), None, "the plan must be allowed");
    let run = |_| -> anyhow::Result<Duration> {
        let start = cpu_time()?;
        black_box(decide(&tracker, policy));
        Ok(cpu_time()?.saturating_sub(start))
    };
    let mut runs: Vec<Duration> = (0..RUNS).map(run).collect::<anyhow::Result<_>>()?;
    runs.sort_unstable();
    let median = runs.get(RUNS / 2).copied().unwrap_or_default();

    Ok(TableCell {
        median_us: median.as_micros(),
        median_ns_per_partition: median.as_nanos() / u128::from(partitions.unsigned_abs()),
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
