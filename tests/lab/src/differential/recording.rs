//! The format of recordings: one line of JSON for each cell, both from real Kafka and from the
//! model.
//!
//! Absolute numbers always differ between two clusters. So a reading is described relative to the
//! one before: how far an epoch has risen, or whether a log is behind. Durations are rounded to
//! classes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::action::Action;
use super::state::InitialState;

/// One line of a recording: what happened at each stage, for one state and one action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CellRecord {
    pub state: InitialState,
    pub action: Action,
    pub stages: Vec<StageRecord>,
}

/// The point in a cell's script at which the cluster is read.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::Display,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum ReadingStage {
    /// During the fault, while the page cache still hides it.
    Hidden,
    /// During the fault, before the action.
    Before,
    /// After the response to the action.
    Acted,
    /// After Kafka's own reaction.
    Later,
    /// After the fault was healed.
    Returned,
    /// After the restart of an unregistered broker.
    Restarted,
}

/// The results of one stage. Empty lists and maps are not written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StageRecord {
    pub stage: ReadingStage,
    /// Kafka's responses since the last stage: `ok` or the name of an error.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub responses: Vec<String>,
    /// How long the awaited changes took.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<DurationClass>,
    /// All states of the partition since the last stage, the current one last. Empty if nothing has
    /// changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub states: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reassignment: Option<String>,
    /// The registration of each broker since the last stage.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub brokers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata_lag: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub listed_brokers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub views: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub acks_one: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub acks_all: BTreeMap<String, String>,
    /// How each replica's log end offset compares with the leader's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub log_end_offsets: BTreeMap<String, String>,
}

/// A waiting time, coarse enough to be compared between runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DurationClass {
    #[serde(rename = "<1s")]
    Under1s,
    #[serde(rename = "<3s")]
    Under3s,
    #[serde(rename = "<6s")]
    Under6s,
    #[serde(rename = "<12s")]
    Under12s,
    #[serde(rename = ">12s")]
    Over12s,
    /// The awaited change did not happen.
    #[serde(rename = "never")]
    Never,
}

impl DurationClass {
    /// Returns the shortest class that fits. Exactly 1 s belongs to `Under3s`.
    pub fn from_span(span: Duration) -> Self {
        match span.as_millis() {
            0..1_000 => Self::Under1s,
            1_000..3_000 => Self::Under3s,
            3_000..6_000 => Self::Under6s,
            6_000..12_000 => Self::Under12s,
            _ => Self::Over12s,
        }
    }

    /// Returns whether two classes are equal or neighbours. Similar durations can fall into
    /// neighbouring classes.
    pub fn is_near(self, other: Self) -> bool {
        let rank = |class: Self| match class {
            Self::Under1s => 0_u8,
            Self::Under3s => 1,
            Self::Under6s => 2,
            Self::Under12s => 3,
            Self::Over12s => 4,
            Self::Never => 6,
        };
        rank(self).abs_diff(rank(other)) <= 1
    }
}

/// A line of a recording is not the JSON of a cell.
#[derive(Debug, thiserror::Error)]
#[error("line {line} is not a valid recording: record it again with `make differential`")]
pub struct RecordingError {
    /// Starts at 1.
    pub line: usize,
    #[source]
    pub source: serde_json::Error,
}

/// The recorded cells of the table, by row and column.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Recording {
    pub cells: BTreeMap<(InitialState, Action), CellRecord>,
}

impl Recording {
    /// Parses one cell from each line. If a cell occurs twice, the later line counts.
    ///
    /// Errors: [`RecordingError`] for the first invalid line.
    pub fn read(text: &str) -> Result<Self, RecordingError> {
        let mut lines = BTreeMap::new();
        for (number, text) in text.lines().enumerate() {
            let line: CellRecord = serde_json::from_str(text).map_err(|source| RecordingError {
                line: number + 1,
                source,
            })?;
            lines.insert((line.state, line.action), line);
        }
        Ok(Self { cells: lines })
    }

    /// Returns one line of JSON for each cell, ordered by state and action.
    pub fn write(&self) -> Result<String, serde_json::Error> {
        let mut text = String::new();
        for line in self.cells.values() {
            text.push_str(&serde_json::to_string(line)?);
            text.push('\n');
        }
        Ok(text)
    }
}
