//! Stores the result of each run at once as a line of JSON. A stopped benchmark can therefore
//! continue later.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::page;
use crate::LabError;
use crate::options::KAFKA_DEFAULT;
use tanist_text::render::count_text;

pub(super) trait Measurement: Serialize + DeserializeOwned {
    /// Returns the name that identifies the run.
    fn key(&self) -> &str;

    fn conditions(&self) -> &RunConditions;
}

/// What a reader must know to judge the result of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunConditions {
    pub(super) kafka: String,
    pub(super) cores: usize,
    /// `release`, `debug` or `make simulator`, or `None` without Tanist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tanist_build: Option<String>,
    /// Load average of the minute before the run.
    pub(super) load_before: Option<String>,
}

impl RunConditions {
    pub(super) fn now(kafka: &str, tanist_build: Option<String>) -> Self {
        Self {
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
    /// File for the results [default: benches/results/<BENCHMARK>.ndjson]
    #[arg(long)]
    results: Option<PathBuf>,
    /// Page that contains the benchmark's table
    #[arg(long, default_value = "BENCHMARKS.md")]
    pub(super) page: PathBuf,
    /// Do not measure anything, only update the table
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

    pub(super) fn unmeasured<C>(&self, cells: Vec<C>, key: impl Fn(&C) -> String) -> Vec<C> {
        cells
            .into_iter()
            .filter(|cell| !self.measurements.contains_key(&key(cell)))
            .collect()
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
        self.measurements
            .insert(measurement.key().to_owned(), measurement);
        Ok(())
    }
}

/// Parses the lines of a results file. An error contains the number of the line.
pub(super) fn parse<F: Measurement>(
    text: &str,
) -> Result<BTreeMap<String, F>, (usize, serde_json::Error)> {
    let mut measurements = BTreeMap::new();
    for (number, line) in text.lines().enumerate() {
        let measurement: F = serde_json::from_str(line).map_err(|error| (number + 1, error))?;
        measurements.insert(measurement.key().to_owned(), measurement);
    }
    Ok(measurements)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
    struct Run {
        key: String,
    }

    impl Measurement for Run {
        fn key(&self) -> &str {
            &self.key
        }

        fn conditions(&self) -> &RunConditions {
            unreachable!("not used in these tests")
        }
    }

    fn run(key: &str) -> Run {
        Run {
            key: key.to_owned(),
        }
    }

    #[test]
    fn stopped_benchmark_continues_with_the_missing_runs() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("new/results.ndjson");
        let cells = || vec!["a", "b", "c"];
        let missing =
            |results: &Results<Run>| results.unmeasured(cells(), |cell| (*cell).to_owned());
        let mut first = Results::open(&file).unwrap();
        assert_eq!(missing(&first), cells());
        first.append(run("b")).unwrap();
        assert_eq!(missing(&first), ["a", "c"]);
        drop(first);
        let mut second = Results::open(&file).unwrap();
        assert_eq!((missing(&second), second.all().len()), (vec!["a", "c"], 1));
        second.append(run("a")).unwrap();
        second.append(run("c")).unwrap();
        let third = Results::<Run>::open(&file).unwrap();
        assert_eq!(
            (missing(&third), third.all()),
            (Vec::new(), vec![&run("a"), &run("b"), &run("c")])
        );
    }

    #[test]
    fn invalid_line_is_reported_with_its_number() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("results.ndjson");
        fs::write(&file, "{\"key\":\"a\"}\nnonsense\n").unwrap();
        let error = Results::<Run>::open(&file).unwrap_err().to_string();
        assert!(
            error.contains("results.ndjson:2:") && error.contains("--results"),
            "{error}"
        );
    }
}
