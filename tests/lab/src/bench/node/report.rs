//! Writes the node table of BENCHMARKS.md. Each figure is the median of the runs, and of each run
//! the highest node counts.

use std::collections::BTreeMap;

use comfy_table::Table;

use super::measurement::{NodeMeasurement, NodeUsage};
use crate::bench::page::{self, median_and_max};
use crate::client::Background;

pub(super) fn section(measurements: &[&NodeMeasurement]) -> String {
    format!(
        "{}\n\n{}",
        page::describe_conditions(measurements),
        table(measurements)
    )
}

pub(super) fn table(measurements: &[&NodeMeasurement]) -> Table {
    let mut table = page::table([
        "partitions",
        "runs",
        "CPU added to all brokers",
        "CPU of a node",
        "its memory (peak)",
        "it sends",
        "it reads",
        "first sign to request",
        "slowest answer",
        "worst health score beside 100 readers",
    ]);

    let mut rows: BTreeMap<_, Vec<&NodeMeasurement>> = BTreeMap::new();
    for run in measurements {
        rows.entry((run.is_in_use, run.partitions))
            .or_default()
            .push(run);
    }

    for ((is_in_use, partitions), runs) in rows {
        let added = runs.iter().map(|run| {
            run.brokers_with_trio_permille
                .saturating_sub(run.brokers_alone_permille)
        });
        table.add_row([
            if is_in_use {
                format!("{partitions}, and {} in use", Background::PARTITIONS)
            } else {
                partitions.to_string()
            },
            runs.len().to_string(),
            percent(median(added)),
            percent(of_nodes(&runs, |node| node.cpu_permille)),
            format!(
                "{} MiB ({})",
                of_nodes(&runs, |node| node.memory.resident_kib).div_ceil(1_024),
                of_nodes(&runs, |node| node.memory.peak_kib).div_ceil(1_024)
            ),
            format!("{} requests/s", of_nodes(&runs, |node| node.requests_per_s)),
            format!(
                "{} kB/s",
                of_nodes(&runs, |node| node.read_bytes_per_s).div_ceil(1_000)
            ),
            request_time(&runs),
            slowest_answer(&runs),
            worst_health_score(&runs),
        ]);
    }

    table
}

fn median(values: impl Iterator<Item = u64>) -> u64 {
    median_and_max(values).map_or(0, |(median, _)| median)
}

fn of_nodes(runs: &[&NodeMeasurement], figure: fn(&NodeUsage) -> u64) -> u64 {
    median(
        runs.iter()
            .filter_map(|run| run.nodes.iter().map(figure).max()),
    )
}

fn request_time(runs: &[&NodeMeasurement]) -> String {
    let sent = runs
        .iter()
        .filter_map(|run| Some(run.request.as_ref()?.sent_ms));
    let missed = runs.len() - sent.clone().count();
    match median_and_max(sent) {
        None => "no failover".to_owned(),
        Some((ms, _)) if missed == 0 => format!("{ms} ms"),
        Some((ms, _)) => format!("{ms} ms, and no failover in {missed}"),
    }
}

fn slowest_answer(runs: &[&NodeMeasurement]) -> String {
    let slowest = runs.iter().flat_map(|run| run.answer_ms.values()).max();
    slowest.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"))
}

fn worst_health_score(runs: &[&NodeMeasurement]) -> String {
    let worst = runs
        .iter()
        .filter_map(|run| Some(run.crowd?.health_score_max))
        .max();
    worst.map_or_else(|| "-".to_owned(), |score| score.to_string())
}

fn percent(permille: u64) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn run(request: &Value) -> NodeMeasurement {
        let node = |kib: u64| {
            json!({
                "resident_kib": kib, "peak_kib": 51_200, "anonymous_kib": 1,
                "cpu_permille": 31, "requests_per_s": 30, "read_bytes_per_s": 4_000,
            })
        };
        let line = json!({
            "key": "", "origin": { "commit": "08b20f88", "date": "2026-12-31" },
            "kafka": "4.4.0", "cores": 2, "partitions": 150,
            "watched_ms": 60_000, "brokers_alone_permille": 100, "brokers_with_trio_permille": 250,
            "nodes": [node(20_480), node(40_961)], "request": request,
        });
        serde_json::from_value(line).unwrap()
    }

    #[test]
    fn table_shows_the_highest_node_and_missed_failovers() {
        let in_time = run(&json!({ "sent_ms": 70, "responded_ms": 120 }));
        let text = table(&[&in_time, &run(&Value::Null)]).to_string();
        for cell in ["15.0 %", "41 MiB (50)", "70 ms, and no failover in 1"] {
            assert!(text.contains(cell), "{cell} is missing in\n{text}");
        }
    }
}
