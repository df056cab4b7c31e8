//! The errors of the lab.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// Why the lab could not start, break, heal or measure a cluster.
#[derive(Debug, thiserror::Error)]
pub enum LabError {
    #[error("cannot start {program}: install it (Debian: apt-get install {package})")]
    ProgramMissing {
        program: &'static str,
        /// The Debian package that contains the program.
        package: &'static str,
        #[source]
        source: io::Error,
    },
    #[error("Maven cannot download Kafka {version}; the end of its output:\n{output}")]
    Jars { version: String, output: String },
    #[error("cannot {action} {path}")]
    File {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// An operating system call failed that did not concern a file.
    #[error("cannot {action}")]
    Socket {
        action: String,
        #[source]
        source: io::Error,
    },
    #[error("{command} failed: {output}")]
    Command { command: String, output: String },
    #[error("{node} exited while the lab waited for {awaited}; the end of its log:\n{log_tail}")]
    ProcessEnded {
        node: String,
        awaited: String,
        log_tail: String,
    },
    #[error(
        "timed out after {} while waiting for {awaited}; {last_seen}",
        humantime::format_duration(*.within)
    )]
    TimedOut {
        /// The condition, such as "b1 to exit".
        awaited: String,
        within: Duration,
        /// The last observed state, or the end of a log.
        last_seen: String,
    },
    #[error("cannot {fault}: {reason}")]
    UnsupportedFault { fault: String, reason: String },
    /// This machine lacks something that the fault needs. Tests report it and continue.
    #[error("skipped: {0}")]
    Skipped(String),
    /// Kafka refused a request or did not respond.
    #[error("cannot {action}: {response}")]
    Kafka { action: String, response: String },
    #[error(transparent)]
    Measure(#[from] tanist_measure::MeasureError),
    #[error("{0}")]
    Usage(String),
}

impl LabError {
    /// Returns a function for `map_err` that adds the action and the path to an I/O error.
    pub(crate) fn file(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File {
            action,
            path,
            source,
        }
    }

    /// Returns a function for `map_err` that adds the action to an I/O error.
    pub(crate) fn socket(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Socket { action, source }
    }
}
