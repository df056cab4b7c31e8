//! The commit and the date of a measurement.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

use crate::LabError;
use tanist_platform::clock;

/// As many as `tanist --version` prints.
const COMMIT_DIGITS: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) commit: String,
    /// The day in UTC, such as `2026-12-31`.
    date: String,
}

impl Origin {
    pub(super) fn today(commit: &str) -> Self {
        Self {
            commit: commit.to_owned(),
            date: clock::utc().date().to_string(),
        }
    }
}

/// Returns a text such as `at commit 08b20f88 (2026-12-31)` for each commit, with the day of its
/// last run.
pub(super) fn describe<'a>(origins: impl Iterator<Item = &'a Origin>) -> Vec<String> {
    let mut last_days: BTreeMap<&str, &str> = BTreeMap::new();
    for origin in origins {
        let last_day = last_days.entry(&origin.commit).or_default();
        *last_day = std::cmp::max(*last_day, origin.date.as_str());
    }

    last_days
        .iter()
        .map(|(commit, day)| format!("at commit {commit} ({day})"))
        .collect()
}

/// Returns the commit that `tanist --version` names.
pub(super) fn program_commit(program: &Path) -> Result<String, LabError> {
    printed_commit(program, &["--version"])
}

/// Returns the commit of the working directory, for a benchmark that runs no Tanist.
pub(super) fn checked_out_commit() -> Result<String, LabError> {
    printed_commit(Path::new("git"), &["rev-parse", "HEAD"])
}

fn printed_commit(program: &Path, arguments: &[&str]) -> Result<String, LabError> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .map_err(LabError::file("run", program))?;

    find_commit(&String::from_utf8_lossy(&output.stdout)).ok_or_else(|| {
        LabError::Usage(format!(
            "`{} {}` prints no commit: name the commit with --commit",
            program.display(),
            arguments.join(" ")
        ))
    })
}

fn find_commit(text: &str) -> Option<String> {
    text.split(|letter: char| !letter.is_ascii_hexdigit())
        .find_map(|digits| digits.get(..COMMIT_DIGITS))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_is_read_from_the_version() {
        assert_eq!(
            find_commit("tanist 0.1.0 (08b20f88)\n").unwrap(),
            "08b20f88"
        );
        assert_eq!(find_commit("tanist 0.1.0 (unknown commit)\n"), None);
    }
}
