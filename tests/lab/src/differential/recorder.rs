//! Converts readings into recordings, which contain relative values instead of absolute ones.

use std::collections::{BTreeMap, BTreeSet};

use super::action::Action;
use super::reading::{
    CellReading, MetadataLag, ObservedPartition, ObservedRegistration, PartitionMetadata,
    ReadError, Reading, ReassignmentProgress, ReportedPartition,
};
use super::recording::{CellRecord, DurationClass, ReadingStage, StageRecord};
use super::script::CellBatch;
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::BrokerState;

/// Collects the results of one batch.
#[derive(Debug, Default)]
pub struct Recorder {
    lines: BTreeMap<Action, CellRecord>,
    responses: BTreeMap<Action, Vec<String>>,
    took: Vec<DurationClass>,
    last_partitions: BTreeMap<Action, ObservedPartition>,
    last_registrations: BTreeMap<BrokerId, ObservedRegistration>,
}

impl Recorder {
    /// Starts an empty record for each cell of the batch.
    pub fn begin(batch: &CellBatch) -> Self {
        let line = |action: Action| {
            (
                action,
                CellRecord {
                    state: batch.state,
                    action,
                    stages: Vec::new(),
                },
            )
        };

        Self {
            lines: batch.cells.iter().copied().map(line).collect(),
            ..Self::default()
        }
    }

    /// Sets the state after the topics were created. The first reading is compared with it.
    pub fn set_baseline(&mut self, reading: &Reading) {
        for (action, cell) in &reading.cells {
            if let Some(last) = cell.states.last() {
                self.last_partitions.insert(*action, last.clone());
            }
        }
        self.remember(reading);
    }

    /// Notes Kafka's response to a request of this cell.
    pub fn add_response(&mut self, action: Action, response: String) {
        self.responses.entry(action).or_default().push(response);
    }

    /// Adds a duration that applies to all cells of the batch.
    pub fn add_wait(&mut self, duration: DurationClass) {
        self.took.push(duration);
    }

    /// Adds a stage with this reading to the records of the cells.
    pub fn add_reading(&mut self, stage: ReadingStage, reading: &Reading) {
        let brokers = by_broker(&reading.registrations, |id, changes| {
            self.registration_text(id, changes)
        });
        let metadata_lag = by_broker(&reading.metadata_lag, |_, lag| {
            metadata_lag_text(*lag).to_owned()
        });
        let listed_brokers = results_text(&reading.listed_brokers, ids_of_set);
        let empty = CellReading::default();
        for (action, line) in &mut self.lines {
            let cell = reading.cells.get(action).unwrap_or(&empty);
            let before = self.last_partitions.get(action);
            let stage_record = StageRecord {
                stage,
                responses: self.responses.remove(action).unwrap_or_default(),
                waits: self.took.clone(),
                states: path_text(before, &cell.states),
                reassignment: cell.reassignment.as_ref().map(reassignment_text),
                brokers: brokers.clone(),
                metadata_lag: metadata_lag.clone(),
                listed_brokers: listed_brokers.clone(),
                views: views_text(cell, before),
                acks_one: results_text(&cell.acks_one, |()| "ok".to_owned()),
                acks_all: results_text(&cell.acks_all, |()| "ok".to_owned()),
                log_end_offsets: ends_text(cell, before),
            };

            line.stages.push(stage_record);
            if let Some(last) = cell.states.last() {
                self.last_partitions.insert(*action, last.clone());
            }
        }

        self.took.clear();
        self.remember(reading);
    }

    /// Returns the record of each cell, ordered by action.
    pub fn finish(self) -> Vec<CellRecord> {
        self.lines.into_values().collect()
    }

    fn remember(&mut self, reading: &Reading) {
        for (id, changes) in &reading.registrations {
            if let Some(last) = changes.last() {
                self.last_registrations.insert(*id, *last);
            }
        }
    }

    /// Returns `active`, or `active > fenced > active` if the registration has changed. A star
    /// marks a new broker epoch.
    fn registration_text(&self, id: BrokerId, changes: &[ObservedRegistration]) -> String {
        let mut epoch = self
            .last_registrations
            .get(&id)
            .and_then(|before| before.epoch);
        let mut words: Vec<String> = Vec::new();
        let before = self.last_registrations.get(&id).copied();
        let mut last = None;
        for registration in before.iter().chain(changes) {
            // Skip changes that affect neither state nor epoch.
            if last.replace(*registration) == Some(*registration) {
                continue;
            }
            let star = if registration.epoch.is_some() && registration.epoch != epoch {
                "*"
            } else {
                ""
            };
            epoch = registration.epoch.or(epoch);
            words.push(format!("{}{star}", broker_state_text(registration.state)));
        }

        words.join(" > ")
    }
}

fn by_broker<T>(
    values: &BTreeMap<BrokerId, T>,
    text: impl Fn(BrokerId, &T) -> String,
) -> BTreeMap<String, String> {
    values
        .iter()
        .map(|(id, value)| (id.0.to_string(), text(*id, value)))
        .collect()
}

fn results_text<T>(
    results: &BTreeMap<BrokerId, Result<T, ReadError>>,
    text: impl Fn(&T) -> String,
) -> BTreeMap<String, String> {
    by_broker(results, |_, result| {
        result.as_ref().map_or_else(error_text, &text)
    })
}

fn broker_state_text(state: BrokerState) -> &'static str {
    match state {
        BrokerState::Active => "active",
        BrokerState::Fenced => "fenced",
        BrokerState::ShuttingDown => "leaving",
        BrokerState::Unregistered => "unregistered",
        BrokerState::Unknown => "unknown",
    }
}

fn metadata_lag_text(metadata_lag: MetadataLag) -> &'static str {
    match metadata_lag {
        MetadataLag::CaughtUp => "level",
        MetadataLag::Lagging => "behind",
        MetadataLag::NotListed => "absent",
    }
}

fn error_text(error: &ReadError) -> String {
    match error {
        ReadError::Refused => "refused".to_owned(),
        ReadError::TimedOut => "silent".to_owned(),
        ReadError::Kafka(name) => name.clone(),
    }
}

fn ids_of_set(set: &BTreeSet<BrokerId>) -> String {
    ids(set.iter())
}

fn ids<'a>(ids: impl Iterator<Item = &'a BrokerId>) -> String {
    let words: Vec<String> = ids.map(|id| id.0.to_string()).collect();
    if words.is_empty() {
        "-".to_owned()
    } else {
        words.join(" ")
    }
}

fn leader_text(leader: Option<BrokerId>) -> String {
    leader.map_or_else(|| "nobody".to_owned(), |id| id.0.to_string())
}

/// Describes each state, and by how much both epochs have risen since the state before.
fn path_text(before: Option<&ObservedPartition>, states: &[ObservedPartition]) -> Vec<String> {
    let mut last = before;
    let mut words = Vec::new();
    for state in states {
        words.push(match state {
            ObservedPartition::Deleted => "gone".to_owned(),
            ObservedPartition::Exists(state) => state_text(state, last),
        });
        last = Some(state);
    }
    words
}

fn state_text(state: &PartitionMetadata, last: Option<&ObservedPartition>) -> String {
    let steps = match last {
        Some(ObservedPartition::Exists(last)) => format!(
            "e+{} p+{}",
            state.leader_epoch.saturating_sub(last.leader_epoch),
            state.partition_epoch.saturating_sub(last.partition_epoch)
        ),
        Some(ObservedPartition::Deleted) | None => "new".to_owned(),
    };
    format!(
        "leader {} {steps}, replicas {}, isr {}, elr {}",
        leader_text(state.leader),
        ids(state.replicas.iter()),
        ids_of_set(&state.isr),
        ids_of_set(&state.elr)
    )
}

fn reassignment_text(reassignment: &ReassignmentProgress) -> String {
    format!(
        "adding {}, removing {}",
        ids_of_set(&reassignment.adding),
        ids_of_set(&reassignment.removing)
    )
}

/// Returns the current state of a cell's partition, if it exists.
fn present<'a>(
    cell: &'a CellReading,
    before: Option<&'a ObservedPartition>,
) -> Option<&'a PartitionMetadata> {
    match cell.states.last().or(before) {
        Some(ObservedPartition::Exists(state)) => Some(state),
        Some(ObservedPartition::Deleted) | None => None,
    }
}

fn views_text(cell: &CellReading, before: Option<&ObservedPartition>) -> BTreeMap<String, String> {
    let truth = present(cell, before);
    let age =
        |view: &ReportedPartition| match (view.leader_epoch, truth.map(|truth| truth.leader_epoch))
        {
            (Some(reported), Some(now)) if reported < now => " (old)",
            (_, _) => "",
        };
    let text = |view: &ReportedPartition| {
        let leader = leader_text(view.leader);
        format!(
            "leader {leader}{}, isr {}, offline {}",
            age(view),
            ids_of_set(&view.isr),
            ids_of_set(&view.offline)
        )
    };

    results_text(&cell.views, text)
}

/// Compares each log end offset with the leader's, or with the highest one if the leader does not
/// respond. The result is `level`, `behind` or `ahead`.
fn ends_text(cell: &CellReading, before: Option<&ObservedPartition>) -> BTreeMap<String, String> {
    let leader = present(cell, before).and_then(|truth| truth.leader);
    let leader_end = leader.and_then(|leader| cell.log_end_offsets.get(&leader)?.as_ref().ok());
    let longest = cell
        .log_end_offsets
        .values()
        .filter_map(|end| end.as_ref().ok())
        .max();
    let text = |end: &i64| match Some(end).cmp(&leader_end.or(longest)) {
        std::cmp::Ordering::Less => "behind".to_owned(),
        std::cmp::Ordering::Equal => "level".to_owned(),
        std::cmp::Ordering::Greater => "ahead".to_owned(),
    };

    results_text(&cell.log_end_offsets, text)
}
