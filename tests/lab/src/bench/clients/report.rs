//! The tables of `bench-clients` in the README and in BENCHMARKS.md.

use std::collections::BTreeSet;

use clap::ValueEnum;

use super::measurement::{Measurement, Pause, Summary, runs_of};
use super::plan::{BrokerFault, Row};
use crate::bench::{origin, other_work, page};
use tanist_text::render::count_text;

/// Relative to both pages.
pub(super) const CHART_FILE: &str = "docs/images/pauses.svg";

/// The pauses of writes that the README and the chart show.
#[derive(Debug)]
pub(super) struct Overview {
    /// Each row has the faults in the order of [`BrokerFault::IN_README`].
    pub(super) rows: Vec<(Row, Vec<Cell>)>,
    /// Says what the figures are, and from how many runs.
    pub(super) caption: String,
    /// The same for the README, with the size of the cluster and the commit of Tanist.
    readme_caption: String,
}

/// The runs of one fault in one row.
#[derive(Debug)]
pub(super) struct Cell {
    pub(super) writes: Summary,
    /// The median and the maximum of the lost acks=1 records, if the runs have counted them.
    lost_records: Option<(u64, u64)>,
}

impl Cell {
    fn of(runs: &[&Measurement]) -> Option<Self> {
        let losses = runs.iter().filter_map(|run| Some(run.loss?.records));
        Some(Self {
            writes: Summary::of(runs.iter().map(|run| run.pauses.writes()))?,
            lost_records: page::median_and_max(losses),
        })
    }

    fn text(&self, pause_text: fn(&Summary) -> String) -> String {
        let pause = pause_text(&self.writes);
        match self.lost_records {
            None => pause,
            Some((_, 0)) => format!("{pause}, no record lost"),
            Some((median, max)) => {
                let records = count_text(median, "`acks=1` record");
                format!("{pause}, {records} lost (at most {max})")
            }
        }
    }
}

impl Overview {
    /// Returns `None` until each cell has a run.
    pub(super) fn of(all: &[&Measurement]) -> Option<Self> {
        let mut rows = Vec::new();
        let mut counts = BTreeSet::new();
        let mut origins = Vec::new();
        for row in Row::IN_README {
            let mut cells = Vec::new();
            for fault in BrokerFault::IN_README {
                let runs = runs_of(all, row, fault);
                cells.push(Cell::of(&runs)?);
                counts.insert(runs.len());
                origins.extend(runs.into_iter().map(|run| &run.conditions.origin));
            }
            rows.push((row, cells));
        }

        let origin = match origin::describe(origins.into_iter()).as_slice() {
            [only] => only.clone(),
            _ => "at [several commits](BENCHMARKS.md)".to_owned(),
        };
        let figures = match (*counts.first()?, *counts.last()?) {
            (_, 1) => "Single runs".to_owned(),
            (min, max) if min == max => format!("Medians of {max} runs"),
            (min, max) => format!("Medians of {min} to {max} runs"),
        };
        let mut readme_caption = format!(
            "{figures} on three brokers, {origin}. Producers write to six partitions with \
             `acks=all`, and the slower of Java and librdkafka counts."
        );

        let has_single_runs = counts.remove(&1);
        let mut caption = match counts.first().zip(counts.last()) {
            None => "Single runs".to_owned(),
            Some((min, max)) if min == max => format!("Median (and maximum) of {max} runs"),
            Some((min, max)) => format!("Median (and maximum) of {min} to {max} runs"),
        };
        caption.push_str(", for the slower of librdkafka and Java.");
        if has_single_runs && !counts.is_empty() {
            caption.push_str(" A figure alone is a single run.");
        }

        let mut builds = all
            .iter()
            .filter_map(|run| run.conditions.tanist_build.as_deref());
        if builds.any(|build| build != "release") {
            caption.push_str(" Not a release build.");
            readme_caption.push_str(" Not a release build.");
        }

        Some(Self {
            rows,
            caption,
            readme_caption,
        })
    }

    /// Returns a table with a line for each fault, and a column for each [`Row`].
    fn table(&self, pause_text: fn(&Summary) -> String) -> String {
        let columns = Row::IN_README.map(|row| row.to_string());
        let mut text = format!(
            "| How long do producers wait when ... | {} |\n|---|{}\n",
            columns.join(" | "),
            "---|".repeat(columns.len())
        );
        for (index, fault) in BrokerFault::IN_README.into_iter().enumerate() {
            let cells: Vec<String> = self
                .rows
                .iter()
                .filter_map(|(_, cells)| cells.get(index))
                .map(|cell| cell.text(pause_text))
                .collect();
            text.push_str(&format!("| {fault} | {} |\n", cells.join(" | ")));
        }

        text
    }

    pub(super) fn readme_section(&self) -> String {
        let table = self.table(|summary| summary.median.to_string());
        format!("{table}\n{}", self.readme_caption)
    }

    pub(super) fn benchmarks_section(&self, all: &[&Measurement]) -> String {
        format!(
            "![The next table as a bar chart]({CHART_FILE})\n\n{}\n{}\n\n{}",
            self.table(Summary::to_string),
            self.caption,
            details(all)
        )
    }
}

/// Returns the figures of each client for all measured cells, and the conditions of the runs.
pub(super) fn details(all: &[&Measurement]) -> String {
    let mut writes = page::table(["fault", "with", "runs", "librdkafka writes", "Java writes"]);
    let mut hosts = page::table([
        "fault",
        "with",
        "runs",
        "librdkafka writes",
        "Java writes",
        "reads of a group",
        "transactions",
    ]);
    let mut probed = page::table([
        "fault",
        "with",
        "runs",
        "librdkafka writes",
        "Java writes",
        "new connections, acks=all",
        "acks=1",
    ]);

    for &fault in BrokerFault::value_variants() {
        for &row in Row::value_variants() {
            let runs = runs_of(all, row, fault);
            if runs.is_empty() {
                continue;
            }

            let mut cells = vec![
                fault.to_string(),
                row.to_string(),
                runs.len().to_string(),
                cell(runs.iter().map(|run| run.pauses.librdkafka)),
                cell(runs.iter().map(|run| run.pauses.java)),
            ];
            if fault.loses_host() {
                cells.push(cell(runs.iter().filter_map(|run| run.pauses.reads)));
                cells.push(cell(runs.iter().filter_map(|run| run.pauses.transactions)));
                hosts.add_row(cells);
            } else if fault.probed_partitions().is_some() {
                let pauses = runs.iter().filter_map(|run| run.new_connections);
                cells.push(cell(pauses.clone().map(|pauses| pauses.acks_all)));
                cells.push(cell(pauses.map(|pauses| pauses.acks_one)));
                probed.add_row(cells);
            } else {
                writes.add_row(cells);
            }
        }
    }

    let tables: Vec<String> = [writes, hosts, probed]
        .iter()
        .filter(|table| !table.is_empty())
        .map(ToString::to_string)
        .collect();
    match conditions(all) {
        Some(conditions) => format!("{}\n\n{conditions}", tables.join("\n\n")),
        None => page::NO_RESULTS.to_owned(),
    }
}

/// Describes the machine and the builds. Returns `None` if there are no runs.
pub(super) fn conditions(all: &[&Measurement]) -> Option<String> {
    let other_work = other_work::describe(all.iter().map(|run| run.other_work_percent))?;
    let lab_builds: BTreeSet<&str> = all.iter().map(|run| run.lab_build.as_str()).collect();
    Some(format!(
        "{}\n{other_work}\nBuild of the lab, with its proxies and librdkafka: {}.",
        page::describe_conditions(all),
        Vec::from_iter(lab_builds).join(", ")
    ))
}

pub(super) fn cell(pauses: impl Iterator<Item = Pause>) -> String {
    Summary::of(pauses).map_or_else(|| "-".to_owned(), |summary| summary.to_string())
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use super::*;
    use crate::bench::clients::chart;
    use crate::bench::clients::measurement::{Loss, NewConnections};
    use crate::bench::clients::plan::{PlannedRun, plan};
    use crate::client::Recovery;

    pub(crate) fn measured(run: PlannedRun) -> Measurement {
        let line = serde_json::json!({
            "key": run.key(), "row": run.row, "fault": run.fault, "round": run.round,
            "origin": { "commit": "08b20f88", "date": "2026-12-31" },
            "tanist_build": run.row.has_trio().then_some("release"),
            "kafka": "4.4.0", "cores": 2, "tanist_sha256": "", "lab_build": "debug",
            "other_work_percent": run.round, "runs_before": 0, "victim": crate::BrokerId(1),
            "librdkafka": { "ms": 500, "has_ended": true },
            "java": { "ms": run.round * 1_000, "has_ended": true },
            "reads": { "ms": 64_000, "has_ended": false },
        });
        serde_json::from_value(line).unwrap()
    }

    #[test]
    fn only_probed_faults_show_new_connections() {
        let [plain, mut probed] = [BrokerFault::Kill, BrokerFault::KillProbed].map(|fault| {
            measured(PlannedRun {
                row: Row::Tanist,
                fault,
                round: 1,
            })
        });
        let [acks_all, acks_one] = [None, Some(Duration::from_millis(200))].map(|slowest| {
            Pause::from(Recovery {
                recovered_after: [(0, Some(Duration::ZERO)), (1, slowest)].into(),
                watched: Duration::from_secs(75),
            })
        });
        probed.new_connections = Some(NewConnections { acks_all, acks_one });

        assert!(!details(&[&plain]).contains("new connections"));
        let text = details(&[&plain, &probed]);
        assert!(text.replace(' ', "").contains("|over75s|0.2s|"), "{text}");
    }

    #[test]
    fn runs_of_two_commits_are_marked_on_both_pages() {
        let runs = plan(&Row::IN_README, &BrokerFault::IN_README, 1);
        let mut runs: Vec<Measurement> = runs.into_iter().map(measured).collect();
        let alone = runs.iter_mut().find(|run| !run.run.row.has_trio()).unwrap();
        alone.conditions.origin = origin::Origin::today("12345678");

        let all: Vec<&Measurement> = runs.iter().collect();
        let readme = Overview::of(&all).unwrap().readme_section();
        assert!(readme.contains("several commits"), "{readme}");
        let page = details(&all);
        assert!(page.contains("several commits"), "{page}");
    }

    #[test]
    fn readme_has_one_figure_in_each_cell() {
        let runs = plan(&Row::IN_README, &BrokerFault::IN_README, 3);
        let runs: Vec<Measurement> = runs.into_iter().map(measured).collect();
        let all: Vec<&Measurement> = runs.iter().collect();

        let text = Overview::of(&all).unwrap().readme_section();
        assert!(text.contains("| a broker crashes | 2.0 s |"), "{text}");
        assert!(text.contains("of 3 runs on three brokers"), "{text}");
    }

    #[test]
    fn cut_off_zone_shows_its_lost_records() {
        let runs = plan(&Row::IN_README, &BrokerFault::IN_README, 3);
        let mut runs: Vec<Measurement> = runs.into_iter().map(measured).collect();
        for cut in runs
            .iter_mut()
            .filter(|run| run.run.fault == BrokerFault::ZoneCut)
        {
            let elects = cut.run.row.has_recommended_timeouts();
            cut.loss = Some(Loss {
                records: u64::from(elects) * u64::from(cut.run.round) * 100,
                ..Loss::default()
            });
        }

        let text = Overview::of(&Vec::from_iter(&runs))
            .unwrap()
            .readme_section();
        let cells =
            "for 6 s | 2.0 s, no record lost | 2.0 s, 200 `acks=1` records lost (at most 300) |";
        assert!(text.contains(cells), "{text}");
    }

    #[test]
    fn partial_results_say_how_many_runs_they_have() {
        let runs = plan(&Row::IN_README, &BrokerFault::IN_README, 3);
        let runs: Vec<Measurement> = runs.into_iter().map(measured).collect();
        let all: Vec<&Measurement> = runs.iter().collect();

        assert!(Overview::of(&all[..27]).is_none());
        for (count, expected) in [
            (28, "Single runs"),
            (29, "A figure alone is a single run"),
            (57, "of 2 to 3 runs"),
            (84, "of 3 runs"),
            (84, "| a broker crashes | 2.0 s (3.0 s) |"),
            (84, "over 64 s (over 64 s)"),
            (84, "at most 3 %"),
            (84, "\nMeasured at commit 08b20f88 (2026-12-31).\n"),
        ] {
            let some = &all[..count];
            let text = Overview::of(some).unwrap().benchmarks_section(some);
            assert!(text.contains(expected), "{expected}: {text}");
        }

        let svg = chart::draw(&Overview::of(&all).unwrap());
        assert_eq!(svg.matches(">2.0 s (3.0 s)<").count(), 24);
        assert_eq!(svg.matches(r#"width="140""#).count(), 24);
    }
}
