//! Writes the tables in BENCHMARKS.md. Text outside the markers stays unchanged.

use std::fs;
use std::path::Path;

use comfy_table::Table;
use comfy_table::presets::ASCII_MARKDOWN;

use super::origin;
use super::results::{Measurement, RunConditions};
use crate::LabError;
use tanist_text::render::count_text;

pub(super) const NO_RESULTS: &str = "No results yet.";

pub(super) fn write(page: &Path, name: &str, section: &str) -> Result<(), LabError> {
    let old = fs::read_to_string(page).map_err(LabError::file("read", page))?;
    let new = replace_section(&old, name, section).ok_or_else(|| {
        let (begin, end) = markers(name);
        LabError::Usage(format!(
            "{} has no place for the table: add a line {begin:?} and a line {end:?}",
            page.display()
        ))
    })?;
    fs::write(page, new).map_err(LabError::file("write", page))
}

fn markers(name: &str) -> (String, String) {
    (
        format!("<!-- {name}: written by tanist-lab bench-{name} -->"),
        format!("<!-- end of {name} -->"),
    )
}

fn replace_section(page: &str, name: &str, section: &str) -> Option<String> {
    let (begin, end) = markers(name);
    let (before, rest) = page.split_once(&begin)?;
    let (_, after) = rest.split_once(&end)?;
    Some(format!("{before}{begin}\n\n{section}\n{end}{after}"))
}

pub(super) fn table<const COLUMNS: usize>(header: [&str; COLUMNS]) -> Table {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN);
    table.set_header(header);
    table
}

pub(super) fn describe_conditions<F: Measurement>(measurements: &[&F]) -> String {
    let runs: Vec<&RunConditions> = measurements
        .iter()
        .map(|measurement| measurement.conditions())
        .collect();
    let list = |mut values: Vec<String>| {
        values.sort();
        values.dedup();
        if values.is_empty() {
            "-".to_owned()
        } else {
            values.join(", ")
        }
    };

    let kafka = list(runs.iter().map(|run| run.kafka.clone()).collect());
    let cores = list(runs.iter().map(|run| run.cores.to_string()).collect());
    let builds = list(
        runs.iter()
            .filter_map(|run| run.tanist_build.clone())
            .collect(),
    );
    let load = load_range(measurements);
    format!(
        "{}. Kafka {kafka}; cores: {cores}; load average in the minute before a run: \
         {load}; build of Tanist: {builds}.\n{}",
        count_text(runs.len(), "run"),
        describe_origins(&runs)
    )
}

fn describe_origins(runs: &[&RunConditions]) -> String {
    let origins = origin::describe(runs.iter().map(|run| &run.origin));
    let warning = if origins.len() > 1 {
        "**The figures are from several commits.** "
    } else {
        ""
    };
    format!("{warning}Measured {}.", origins.join(" and "))
}

fn load_range<F: Measurement>(measurements: &[&F]) -> String {
    let mut loads: Vec<&str> = measurements
        .iter()
        .filter_map(|measurement| measurement.conditions().load_before.as_deref())
        .collect();
    // All numbers have two decimals, so a longer text is a larger number.
    loads.sort_by_key(|load| (load.len(), *load));
    match (loads.first(), loads.last()) {
        (Some(min), Some(max)) => format!("{min} to {max}"),
        _ => "-".to_owned(),
    }
}

/// Returns the median (the lower one of two) and the maximum.
pub(super) fn median_and_max<T: Ord + Copy>(values: impl Iterator<Item = T>) -> Option<(T, T)> {
    let mut sorted: Vec<T> = values.collect();
    sorted.sort_unstable();
    let median = *sorted.get(sorted.len().checked_sub(1)? / 2)?;
    Some((median, *sorted.last()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_between_the_markers_changes() {
        let (begin, end) = markers("node");
        let page = format!("above\n{begin}\nold\n{end}\nbelow\n");
        let new = replace_section(&page, "node", "table").unwrap();
        assert_eq!(new, format!("above\n{begin}\n\ntable\n{end}\nbelow\n"));
        assert_eq!(replace_section(&new, "node", "table").unwrap(), new);
        assert_eq!(replace_section(&page, "rolling", "table"), None);
        assert_eq!(replace_section("no markers", "node", "table"), None);
    }

    #[test]
    fn median_of_two_is_the_lower_one() {
        assert_eq!(median_and_max([3, 1, 2].into_iter()), Some((2, 3)));
        assert_eq!(median_and_max([4, 1].into_iter()), Some((1, 4)));
        assert_eq!(median_and_max(std::iter::empty::<u8>()), None);
    }
}
