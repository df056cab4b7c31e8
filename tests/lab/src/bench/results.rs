//! Stores the result of each run at once as a line of JSON. A stopped benchmark can therefore
//! continue later.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::origin::Origin;
use super::page;
use crate::LabError;
use crate::options::KAFKA_DEFAULT;
use tanist_text::render::count_text;

pub(super) trait Measurement: Serialize + DeserializeOwned {
    /// Returns the name that identifies the run. Runs of one table cell differ only after a `#`.
    fn key(&self) -> &str;

    fn conditions(&self) -> &RunConditions;
}

/// What a reader must know to judge the result of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunConditions {
    pub(super) origin: Origin,
    pub(super) kafka: String,
    pub(super) cores: usize,
    /// `release`, `debug` or `make simulator`, or `None` without Tanist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tanist_build: Option<String>,
    /// Load average of the minute before the run.
    pub(super) load_before: Option<String>,
}

impl RunConditions {
    pub(super) fn now(commit: &str, kafka: &str, tanist_build: Option<String>) -> Self {
        Self {
            origin: Origin::today(commit),
            kafka: kafka.to_owned(),
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            tanist_build,
            load_before: load_average(),
        }
    }
}

fn load_average() -> Option<String> {
    fs::read_to_string("/proc/loadavg")
        .ok()?
        .split(' ')
        .next()
        .map(str::to_owned)
}

#[derive(Debug, Args)]
pub(super) struct BenchArgs {
    /// Kafka release
    #[arg(long, default_value = KAFKA_DEFAULT)]
    pub(super) kafka: String,
    /// Release build of tanist [default: next to this program]
    #[arg(long)]
    pub(super) program: Option<PathBuf>,
    /// Commit to store with the results [default: from `tanist --version`, or from git without Tanist]
    #[arg(long)]
    pub(super) commit: Option<String>,
    /// File for the results [default: benches/results/BENCHMARK.ndjson]
    #[arg(long)]
    results: Option<PathBuf>,
    /// Path of BENCHMARKS.md; the README is found from there
    #[arg(long, default_value = "BENCHMARKS.md")]
    pub(super) page: PathBuf,
    /// Do not measure anything, only report the stored runs
    #[arg(long)]
    pub(super) report: bool,
}

impl BenchArgs {
    pub(super) fn open<F: Measurement>(&self, name: &str) -> Result<Results<F>, LabError> {
        Results::open(&self.results_file(name))
    }

    pub(super) fn write<F: Measurement>(
        &self,
        name: &str,
        results: &Results<F>,
        section: impl Fn(&[&F]) -> String,
    ) -> Result<(), LabError> {
        page::write(&self.page, name, &section(&results.all()))?;
        let page = self.page.display();
        let file = self.results_file(name);
        println!(
            "{page}: updated the table from {} in {}",
            count_text(results.all().len(), "run"),
            file.display()
        );
        Ok(())
    }

    fn results_file(&self, name: &str) -> PathBuf {
        self.results
            .clone()
            .unwrap_or_else(|| PathBuf::from(format!("benches/results/{name}.ndjson")))
    }
}

#[derive(Debug)]
pub(super) struct Results<F> {
    measurements: BTreeMap<String, F>,
    file: File,
}

impl<F: Measurement> Results<F> {
    fn open(path: &Path) -> Result<Self, LabError> {
        if let Some(folder) = path
            .parent()
            .filter(|folder| !folder.as_os_str().is_empty())
        {
            fs::create_dir_all(folder).map_err(LabError::file("make", folder))?;
        }

        let stored = if path.exists() {
            fs::read_to_string(path).map_err(LabError::file("read", path))?
        } else {
            String::new()
        };
        let measurements = parse(&stored).map_err(|(line, error)| {
            LabError::Usage(format!(
                "{}:{line}: {error}; correct the line or choose another file with --results",
                path.display()
            ))
        })?;

        let file = File::options()
            .create(true)
            .append(true)
            .open(path)
            .map_err(LabError::file("open", path))?;
        Ok(Self { measurements, file })
    }

    /// Returns whether this run has a result of this commit. Kafka alone is measured again for each
    /// commit too, because the clients and the machine may have changed.
    pub(super) fn has(&self, key: &str, commit: &str) -> bool {
        self.measurements
            .get(key)
            .is_some_and(|stored| stored.conditions().origin.commit == commit)
    }

    pub(super) fn all(&self) -> Vec<&F> {
        self.measurements.values().collect()
    }

    pub(super) fn append(&mut self, measurement: F) -> Result<(), LabError> {
        let line = serde_json::to_string(&measurement)
            .map_err(|error| LabError::Usage(error.to_string()))?;
        writeln!(self.file, "{line}")
            .and_then(|()| self.file.sync_data())
            .map_err(LabError::file("write", "the results file"))?;
        insert(&mut self.measurements, measurement);
        Ok(())
    }
}

/// Adds a run, and drops the runs of its cell from another commit. No median thus mixes commits.
fn insert<F: Measurement>(measurements: &mut BTreeMap<String, F>, new: F) {
    let cell = new.key().split('#').next();
    let commit = &new.conditions().origin.commit;
    measurements.retain(|key, old| {
        key.split('#').next() != cell || old.conditions().origin.commit == *commit
    });
    measurements.insert(new.key().to_owned(), new);
}

/// Parses the lines of a results file. An error contains the number of the line.
pub(super) fn parse<F: Measurement>(
    text: &str,
) -> Result<BTreeMap<String, F>, (usize, serde_json::Error)> {
    let mut measurements = BTreeMap::new();
    for (number, line) in text.lines().enumerate() {
        let measurement: F = serde_json::from_str(line).map_err(|error| (number + 1, error))?;
        insert(&mut measurements, measurement);
    }
    Ok(measurements)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
    struct Run {
        key: String,
        conditions: RunConditions,
    }

    impl Measurement for Run {
        fn key(&self) -> &str {
            &self.key
        }

        fn conditions(&self) -> &RunConditions {
            &self.conditions
        }
    }

    fn run(key: &str, commit: &str, build: Option<&str>) -> Run {
        Run {
            key: key.to_owned(),
            conditions: RunConditions::now(commit, "4.4.0", build.map(str::to_owned)),
        }
    }

    #[test]
    fn stopped_benchmark_continues_with_the_missing_runs() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("new/results.ndjson");
        for key in ["kill #1", "kill #2"] {
            let mut results = Results::<Run>::open(&file).unwrap();
            assert!(!results.has(key, "old"));
            results.append(run(key, "old", Some("release"))).unwrap();
            assert!(results.has(key, "old"));
        }

        assert_eq!(Results::<Run>::open(&file).unwrap().all().len(), 2);
    }

    #[test]
    fn new_commit_replaces_only_its_own_cell() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("results.ndjson");
        let mut results = Results::<Run>::open(&file).unwrap();
        results.append(run("alone #1", "old", None)).unwrap();
        for key in ["hang #1", "kill #1", "kill #2"] {
            results.append(run(key, "old", Some("release"))).unwrap();
        }
        results
            .append(run("kill #1", "new", Some("release")))
            .unwrap();

        let reopened = Results::<Run>::open(&file).unwrap();
        assert_eq!(reopened.all(), results.all());
        assert!(!reopened.has("alone #1", "new"));
        assert!(reopened.has("kill #1", "new"));
        assert!(!reopened.has("kill #2", "old"));
        assert!(reopened.has("hang #1", "old"));
        assert!(!reopened.has("hang #1", "new"));
    }

    #[test]
    fn invalid_line_is_reported_with_its_number() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("results.ndjson");
        let valid = serde_json::to_string(&run("a", "old", None)).unwrap();
        fs::write(&file, format!("{valid}\nnonsense\n")).unwrap();
        let error = Results::<Run>::open(&file).unwrap_err().to_string();
        assert!(
            error.contains("results.ndjson:2:") && error.contains("--results"),
            "{error}"
        );
    }
}
