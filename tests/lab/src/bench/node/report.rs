//! Writes the node table of BENCHMARKS.md: median and maximum over all runs and nodes.

use std::collections::BTreeSet;

use comfy_table::Table;

use super::measurement::{NodeMeasurement, NodeUsage, RequestStats, TrioRole, hundredths};
use crate::bench::page::{self, median_and_max};

pub(super) fn section(measurements: &[&NodeMeasurement]) -> String {
    format!(
        "{}\n\n{}",
        page::describe_conditions(measurements),
        table(measurements)
    )
}

fn table(measurements: &[&NodeMeasurement]) -> Table {
    let mut table = page::table([
        "partitions",
        "node",
        "n",
        "resident memory, p50 / max",
        "allocated memory",
        "peak memory",
        "CPU of one core",
        "requests/s per broker",
        "max in one second",
    ]);

    for partitions in measurements
        .iter()
        .map(|run| run.partitions)
        .collect::<BTreeSet<_>>()
    {
        for role in [TrioRole::Leader, TrioRole::Follower] {
            table.add_row(row(measurements, partitions, role));
        }
    }

    table
}

fn row(measurements: &[&NodeMeasurement], partitions: u32, role: TrioRole) -> Vec<String> {
    let runs = || {
        measurements
            .iter()
            .filter(move |run| run.partitions == partitions)
    };
    let nodes = || {
        runs()
            .flat_map(|run| run.nodes.iter().map(move |node| (*run, node)))
            .filter(|(_, n)| n.trio_role == role)
    };

    let spread = |of: &dyn Fn(&NodeMeasurement, &NodeUsage) -> u64, write: fn(u64) -> String| {
        let spread = median_and_max(nodes().map(|(run, node)| of(run, node)));
        spread.map_or_else(
            || "not measured".to_owned(),
            |(median, max)| format!("{} / {}", write(median), write(max)),
        )
    };
    let busiest = |run: &NodeMeasurement,
                   node: &NodeUsage,
                   of: fn(&NodeMeasurement, &RequestStats) -> u64| {
        node.requests
            .iter()
            .map(|requests| of(run, requests))
            .max()
            .unwrap_or_default()
    };

    vec![
        partitions.to_string(),
        role.to_string(),
        nodes().count().to_string(),
        spread(&|_, node| node.memory.resident_kib, mib),
        spread(&|_, node| node.memory.anonymous_kib, mib),
        spread(&|_, node| node.memory.peak_kib, mib),
        spread(&|run, node| run.cpu_permille(node), percent),
        spread(
            &|run, node| busiest(run, node, NodeMeasurement::rate_centi),
            hundredths,
        ),
        spread(
            &|run, node| busiest(run, node, |_, requests| requests.max_per_s),
            |max| max.to_string(),
        ),
    ]
}

/// Rounds up, so that rounding never hides that a limit is exceeded.
fn mib(kib: u64) -> String {
    let tenths = kib.saturating_mul(10).div_ceil(1_024);
    format!("{}.{} MiB", tenths / 10, tenths % 10)
}

fn percent(permille: u64) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::results::parse;

    fn line(run: u32, resident_kib: u64, cpu_ms: u64, total: u64) -> String {
        let node = |id: u8, role: &str, kib: u64| {
            format!(
                r#"{{"id":{id},"trio_role":"{role}","resident_kib":{kib},"peak_kib":{kib},"anonymous_kib":1024,"cpu_ms":{cpu_ms},"requests":[{{"target":"b1","total":{total},"max_per_s":9}},{{"target":"b2","total":1,"max_per_s":1}}]}}"#
            )
        };
        format!(
            r#"{{"key":"{run}","origin":{{"commit":"08b20f88","date":"2026-12-31"}},"kafka":"4.3.1","partitions":2000,"run":{run},"watched_ms":60000,"tanist_build":"release","cores":2,"load_before":"1.10","nodes":[{},{}]}}"#,
            node(1, "leader", resident_kib),
            node(2, "follower", 20_480)
        )
    }

    #[test]
    fn table_shows_the_busiest_broker() {
        let lines = [line(1, 40_961, 1_800, 330), line(2, 30_720, 600, 300)];
        let figures = parse::<NodeMeasurement>(&lines.join("\n")).unwrap();
        let text = table(&figures.values().collect::<Vec<_>>()).to_string();
        let row = |words: [&str; 2]| {
            let line = text
                .lines()
                .find(|line| words.iter().all(|word| line.contains(word)))
                .unwrap();
            line.split('|')
                .map(str::trim)
                .filter(|cell| !cell.is_empty())
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };

        let leader = [
            "2",
            "30.0 MiB / 40.1 MiB",
            "1.0 MiB / 1.0 MiB",
            "30.0 MiB / 40.1 MiB",
            "1.0 % / 3.0 %",
            "5.00 / 5.50",
            "9 / 9",
        ];

        assert_eq!(row(["2000", "leader"])[2..], leader);
    }
}
