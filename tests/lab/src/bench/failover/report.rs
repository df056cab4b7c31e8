//! Writes the failover table of BENCHMARKS.md from the stored results.
//!
//! Results of different Kafka releases, machines or builds are never combined.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use comfy_table::Table;

use super::measurement::FailoverMeasurement;
use super::testbed::DataStorage;
use super::{Arm, LeaderFault, PARTITION_COUNTS};
use crate::bench::page::{self, seconds};
use tanist_text::render::count_text;

const RELEASE: &str = "release";

/// Median and maximum in milliseconds. `None` means never.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Spread {
    pub(super) median: Option<u64>,
    max: Option<u64>,
}

impl Spread {
    /// Returns `None` if there are no runs.
    pub(super) fn of(worst: impl Iterator<Item = Option<u64>>) -> Option<Self> {
        let mut sorted: Vec<Option<u64>> = worst.collect();
        sorted.sort_by_key(|ms| ms.unwrap_or(u64::MAX));
        let median = *sorted.get(sorted.len().checked_sub(1)? / 2)?;
        Some(Self {
            median,
            max: *sorted.last()?,
        })
    }

    /// Returns how many times longer this median is than the other, in tenths. Returns `None` if
    /// one of them is "never" or the other is 0.
    fn factor_tenths(&self, short: &Self) -> Option<u64> {
        let (long, short) = self.median.zip(short.median)?;
        long.saturating_mul(10).checked_div(short)
    }
}

impl std::fmt::Display for Spread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} / {}", seconds(self.median), seconds(self.max))
    }
}

#[derive(Debug, Clone, Copy)]
struct RunStats {
    count: usize,
    acks_all: Spread,
    acks_one: Spread,
}

/// Runs with the same key share a table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct TableKey {
    kafka: String,
    settings: Vec<String>,
    data: DataStorage,
    cores: usize,
}

pub(super) fn section(measurements: &[&FailoverMeasurement]) -> String {
    let mut tables: BTreeMap<TableKey, Vec<&FailoverMeasurement>> = BTreeMap::new();
    for measurement in measurements {
        let table_key = TableKey {
            kafka: measurement.conditions.kafka.clone(),
            settings: measurement.settings.clone(),
            data: measurement.data,
            cores: measurement.conditions.cores,
        };
        tables.entry(table_key).or_default().push(measurement);
    }

    if tables.is_empty() {
        return "No results yet.".to_owned();
    }

    let describe = |(key, runs): (&TableKey, &Vec<_>)| {
        format!("{}\n\n{}", describe_conditions(key, runs), table(runs))
    };
    let sections: Vec<String> = tables.iter().map(describe).collect();
    sections.join("\n\n")
}

fn describe_conditions(table_key: &TableKey, measurements: &[&FailoverMeasurement]) -> String {
    let load = page::load_range(measurements);
    let TableKey {
        kafka,
        settings,
        data,
        cores,
    } = table_key;
    let data = match data {
        DataStorage::Memory => "in memory",
        DataStorage::Disk => "on a disk",
    };

    let runs = count_text(measurements.len(), "run");
    let set: String = settings
        .iter()
        .map(|line| format!(" with `{line}`"))
        .collect();
    format!(
        "{runs}. Kafka {kafka}{set}, its data {data}; cores: {cores}; load average in the \
         minute before a run: {load}."
    )
}

fn table(measurements: &[&FailoverMeasurement]) -> Table {
    let mut table = page::table([
        "fault",
        "partitions",
        "arm",
        "n",
        "acks=all p50 / max",
        "faster than stock",
        "acks=1 p50 / max",
    ]);

    for fault in LeaderFault::value_variants().iter().copied() {
        for partitions in PARTITION_COUNTS {
            for arm in Arm::value_variants().iter().copied() {
                for build in builds(measurements, arm) {
                    table.add_rows(row(
                        measurements,
                        &RowKey {
                            fault,
                            partitions,
                            arm,
                            build,
                        },
                    ));
                }
            }
        }
    }

    table
}

#[derive(Debug, Clone, Copy)]
struct RowKey<'a> {
    fault: LeaderFault,
    partitions: i32,
    arm: Arm,
    /// `release` or `debug`, or `None` without a trio.
    build: Option<&'a str>,
}

impl RowKey<'_> {
    fn name(&self) -> String {
        match self.build {
            None | Some(RELEASE) => self.arm.to_string(),
            Some(other) => format!("{} ({other} build)", self.arm),
        }
    }

    fn runs(&self, measurements: &[&FailoverMeasurement]) -> Option<RunStats> {
        let Self {
            fault,
            partitions,
            arm,
            build,
        } = *self;
        let own_runs = measurements.iter().filter(move |run| {
            (
                run.arm,
                run.fault,
                run.partitions,
                run.conditions.tanist_build.as_deref(),
            ) == (arm, fault, partitions, build)
        });

        let runs: Vec<&FailoverMeasurement> = own_runs.copied().collect();
        let all = Spread::of(runs.iter().map(|run| run.all_worst_ms))?;
        let one = Spread::of(runs.iter().map(|run| run.one_worst_ms))?;
        Some(RunStats {
            count: runs.len(),
            acks_all: all,
            acks_one: one,
        })
    }
}

fn builds<'a>(measurements: &[&'a FailoverMeasurement], arm: Arm) -> BTreeSet<Option<&'a str>> {
    measurements
        .iter()
        .filter(|run| run.arm == arm)
        .map(|run| run.conditions.tanist_build.as_deref())
        .collect()
}

/// Returns `None` if the row has no runs.
fn row(measurements: &[&FailoverMeasurement], row_key: &RowKey<'_>) -> Option<Vec<String>> {
    let RowKey {
        fault,
        partitions,
        arm,
        ..
    } = *row_key;
    let own = row_key.runs(measurements)?;
    let head = [
        fault.kind().to_string(),
        partitions.to_string(),
        row_key.name(),
        own.count.to_string(),
    ];

    let stock = RowKey {
        arm: Arm::Stock,
        build: None,
        ..*row_key
    }
    .runs(measurements)
    .filter(|_| arm != Arm::Stock);
    let speedup = stock.and_then(|stock| stock.acks_all.factor_tenths(&own.acks_all));
    let speedup = speedup.map_or_else(
        || "-".to_owned(),
        |tenths| format!("{}.{} x", tenths / 10, tenths % 10),
    );

    let tail = [own.acks_all.to_string(), speedup, own.acks_one.to_string()];
    Some(head.into_iter().chain(tail).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::results::parse;

    fn line(kafka: &str, arm: &str, run: u32, all: &str) -> String {
        let (arm, word) = arm.split_once(' ').unwrap_or((arm, ""));
        let build = if word.is_empty() {
            "null".to_owned()
        } else {
            format!("{word:?}")
        };
        format!(
            r#"{{"key":"{kafka} {arm} {word} {run}","kafka":"{kafka}","data":"memory","arm":"{arm}","fault":"kill","partitions":6,"run":{run},"runs_before":0,"watched_ms":30000,"tanist_build":{build},"cores":2,"load_before":"9.50","all_worst_ms":{all},"all_median_ms":1,"one_worst_ms":500,"one_median_ms":1}}"#
        )
    }

    fn report(lines: &[String]) -> String {
        let figures = parse::<FailoverMeasurement>(&lines.join("\n")).unwrap();
        section(&figures.values().collect::<Vec<_>>())
    }

    /// Returns the cells of each row that shows this arm after a kill.
    fn rows(text: &str, arm: &str) -> Vec<Vec<String>> {
        let cells = |line: &str| {
            line.split('|')
                .map(str::trim)
                .filter(|cell| !cell.is_empty())
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let rows = text.lines().map(cells);
        rows.filter(|row| row.len() == 7 && row[0] == "kill" && row[1] == "6" && row[2] == arm)
            .collect()
    }

    #[test]
    fn arm_without_results_has_no_row() {
        let text = report(&[
            line("4.3.1", "stock", 1, "8500"),
            line("4.3.1", "stock", 2, "8700"),
            line("4.3.1", "tanist release", 1, "500"),
            line("4.3.1", "tanist release", 2, "900"),
            line("4.3.1", "tanist release", 3, "null"),
        ]);
        assert_eq!(rows(&text, "stock")[0][3..5], ["2", "8.50 s / 8.70 s"]);
        let tanist = ["3", "0.90 s / never", "9.4 x", "0.50 s / 0.50 s"];
        assert_eq!(rows(&text, "tanist")[0][3..], tanist);
        assert!(rows(&text, "tuned").is_empty());
        assert!(text.starts_with(
            "5 runs. Kafka 4.3.1, its data in memory; cores: 2; load average in the minute \
             before a run: 9.50 to 9.50"
        ));
    }

    #[test]
    fn kafka_releases_and_builds_are_not_combined() {
        let text = report(&[
            line("4.3.1", "stock", 1, "8500"),
            line("3.9.1", "stock", 1, "9900"),
            line("4.3.1", "tanist release", 1, "500"),
            line("4.3.1", "tanist debug", 1, "2000"),
        ]);
        let stock: Vec<String> = rows(&text, "stock")
            .iter()
            .map(|row| row[3..5].join(": "))
            .collect();

        assert_eq!(stock, ["1: 9.90 s / 9.90 s", "1: 8.50 s / 8.50 s"]);
        // Each release has its own table.
        let tanist: Vec<String> = rows(&text, "tanist")
            .iter()
            .map(|row| row[3..5].join(": "))
            .collect();
        assert_eq!(tanist, ["1: 0.50 s / 0.50 s"]);
        let slow = rows(&text, "tanist (debug build)");
        assert_eq!(slow.len(), 1);
        assert_eq!(slow[0][4], "2.00 s / 2.00 s");
        assert_eq!(report(&[]), "No results yet.");
    }
}
