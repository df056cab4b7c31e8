//! Writes a table of `make bench` into BENCHMARKS.md, with its commit and date.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde::Serialize;
use tanist_platform::clock;

/// The commit and the date of a measurement.
#[derive(Debug, Serialize)]
pub(super) struct Origin {
    commit: String,
    date: String,
}

impl Origin {
    pub(super) fn today() -> anyhow::Result<Self> {
        let output = Command::new("git")
            .args(["rev-parse", "--short=8", "HEAD"])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .context("cannot run git to find the measured commit: install git")?;
        ensure!(
            output.status.success(),
            "cannot find the measured commit: run the benchmark in a git checkout"
        );

        Ok(Self {
            commit: String::from_utf8(output.stdout)?.trim().to_owned(),
            date: clock::utc().date().to_string(),
        })
    }
}

/// Prints a table, and writes it between the markers with this name in BENCHMARKS.md.
pub(super) fn replace_table(name: &str, rows: &str) -> anyhow::Result<()> {
    print!("{rows}");
    let Origin { commit, date } = Origin::today()?;
    let section = format!("{rows}\nMeasured at commit {commit} ({date}).\n");

    let begin = format!("<!-- {name}: written by make bench -->");
    let end = format!("<!-- end of {name} -->");
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("BENCHMARKS.md");
    let old =
        fs::read_to_string(&page).with_context(|| format!("cannot read {}", page.display()))?;
    let around = old
        .split_once(&begin)
        .and_then(|(before, rest)| Some((before, rest.split_once(&end)?.1)));

    let (before, after) = around.with_context(|| {
        format!(
            "{} has no place for the table: add a line {begin:?} and a line {end:?}",
            page.display()
        )
    })?;
    fs::write(&page, format!("{before}{begin}\n\n{section}{end}{after}"))
        .with_context(|| format!("cannot write {}", page.display()))
}
