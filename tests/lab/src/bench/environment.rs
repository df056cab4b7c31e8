//! What all benchmarks share: the measured program and the conditions of a run.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sha2::{Digest, Sha256};

use super::origin;
use super::results::{BenchArgs, RunConditions};
use crate::LabError;
use crate::trio::TrioOptions;

/// Long, because JVMs start slowly on a busy machine.
pub(super) const WARM_UP_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Clone)]
pub(super) struct BenchEnvironment {
    program: PathBuf,
    pub(super) program_sha256: String,
    /// The commit from which the program was built.
    pub(super) commit: String,
    pub(super) kafka: String,
    /// See [`build_type`].
    build: String,
    /// How long each run watches the cluster.
    pub(super) watch_time: Duration,
}

impl BenchEnvironment {
    /// Finds the `tanist` program. Warns if it is not a release build.
    pub(super) fn new(args: &BenchArgs, watch_time: Duration) -> Result<Self, LabError> {
        let own = std::env::current_exe().map_err(LabError::file("find", "this program"))?;
        let program = args
            .program
            .clone()
            .unwrap_or_else(|| own.with_file_name("tanist"));
        if !program.is_file() {
            let shown = program.display();
            return Err(LabError::Usage(format!(
                "cannot find {shown}: run `cargo build --release` or use --program PATH"
            )));
        }

        let build = build_type(&program);
        if build != "release" {
            eprintln!(
                "tanist-lab: {} is not a release build; the results will be marked",
                program.display()
            );
        }

        let commit = match &args.commit {
            Some(commit) => commit.clone(),
            None => origin::program_commit(&program)?,
        };

        Ok(Self {
            commit,
            program_sha256: checksum(&program)?,
            program,
            kafka: args.kafka.clone(),
            build,
            watch_time,
        })
    }

    /// Returns Tanist's default settings, except for mode `auto`. The short times of tests would
    /// distort the results.
    pub(super) fn trio_options(&self) -> TrioOptions {
        TrioOptions {
            program: self.program.clone(),
            settings: Vec::new(),
            cluster_id: None,
        }
        .with_setting("act.mode", "\"auto\"")
    }

    pub(super) fn conditions(&self, has_trio: bool) -> RunConditions {
        RunConditions::now(
            &self.commit,
            &self.kafka,
            has_trio.then(|| self.build.clone()),
        )
    }
}

fn checksum(program: &Path) -> Result<String, LabError> {
    let bytes = fs::read(program).map_err(LabError::file("read", program))?;
    Ok(hex::encode(Sha256::digest(bytes)))
}

/// Returns the kind of a build, which its folder shows: `release`, `debug` or `make simulator`.
fn build_type(program: &Path) -> String {
    // `make checked` builds this one with debug checks.
    if program.ends_with("checked/release/tanist") {
        return "debug".to_owned();
    }

    // `make dist` builds this one: a release build with link-time optimisation.
    if program.ends_with("lto/tanist") {
        return "release".to_owned();
    }

    let folder = program.parent().and_then(|folder| folder.file_name());
    folder.map_or_else(
        || "unknown".to_owned(),
        |name| name.to_string_lossy().into_owned(),
    )
}

pub(super) fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
