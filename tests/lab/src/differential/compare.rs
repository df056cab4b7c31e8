//! Compares a cell from the model with the recorded one. All fields must be equal, except for the
//! allowed differences.
//!
//! It is random in which order several replicas join or leave an ISR, and in how many records.
//! Consecutive changes of only ISR and ELR therefore count as one step.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::action::Action;
use super::allowed_difference::{self, AllowedDifference};
use super::recording::{CellRecord, DurationClass, ReadingStage, StageRecord};
use super::state::InitialState;

/// One field of a cell in which the model differs from the recording of real Kafka.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub state: InitialState,
    pub action: Action,
    pub stage: ReadingStage,
    pub field: RecordField,
    /// The broker that the field belongs to, if any.
    pub broker: Option<String>,
    pub recorded: String,
    pub simulated: String,
}

/// A field of a `StageRecord`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum RecordField {
    /// The list of stages itself.
    Stage,
    Responses,
    Waits,
    States,
    Reassignment,
    Brokers,
    MetadataLag,
    ListedBrokers,
    Views,
    AcksOne,
    AcksAll,
    LogEndOffsets,
}

impl RecordField {
    /// Returns the name under which a difference in this field is reported.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}/{} {} {}",
            self.state,
            self.action,
            self.stage,
            self.field.name()
        )?;
        if let Some(broker) = &self.broker {
            write!(f, " of {broker}")?;
        }

        write!(
            f,
            ": recorded [{}], simulated [{}]",
            self.recorded, self.simulated
        )
    }
}

/// Returns all differences that are not allowed.
pub fn differences(recorded: &CellRecord, simulated: &CellRecord) -> Vec<Difference> {
    all_differences(recorded, simulated)
        .into_iter()
        .filter(|difference| allowed_by(difference).is_none())
        .collect()
}

/// Returns the first entry that allows the difference, or `None` if it is an error.
pub fn allowed_by(difference: &Difference) -> Option<&'static AllowedDifference> {
    allowed_difference::ALLOWED_DIFFERENCES
        .iter()
        .find(|allowance| allowance.covers(difference))
}

/// Compares two cells field by field. The result includes the allowed differences.
pub fn all_differences(recorded: &CellRecord, simulated: &CellRecord) -> Vec<Difference> {
    let mut found = Vec::new();
    let stages = |line: &CellRecord| {
        line.stages
            .iter()
            .map(|record| record.stage.to_string())
            .collect::<Vec<_>>()
            .join(" ")
    };
    let differs = DifferenceContext {
        state: recorded.state,
        action: recorded.action,
        stage: ReadingStage::Before,
    };

    let left = stages(recorded);
    let right = stages(simulated);
    if left != right {
        found.push(differs.difference(RecordField::Stage, left, right));
        return found;
    }

    for (left, right) in recorded.stages.iter().zip(&simulated.stages) {
        let differs = DifferenceContext {
            stage: left.stage,
            ..differs
        };
        differs.compare_stages(left, right, &mut found);
    }

    found
}

#[derive(Debug, Clone, Copy)]
struct DifferenceContext {
    state: InitialState,
    action: Action,
    stage: ReadingStage,
}

impl DifferenceContext {
    fn compare_stages(self, left: &StageRecord, right: &StageRecord, found: &mut Vec<Difference>) {
        let mut lists = |field: RecordField, left: &[String], right: &[String]| {
            if left != right {
                found.push(self.difference(field, left.join(" | "), right.join(" | ")));
            }
        };
        lists(RecordField::Responses, &left.responses, &right.responses);
        lists(
            RecordField::States,
            &merge_isr_steps(&left.states),
            &merge_isr_steps(&right.states),
        );

        if left.reassignment != right.reassignment {
            let text = |reassignment: &Option<String>| reassignment.clone().unwrap_or_default();
            found.push(self.difference(
                RecordField::Reassignment,
                text(&left.reassignment),
                text(&right.reassignment),
            ));
        }

        let near = |(left, right): (&DurationClass, &DurationClass)| left.is_near(*right);
        if left.waits.len() != right.waits.len() || !left.waits.iter().zip(&right.waits).all(near) {
            found.push(self.difference(
                RecordField::Waits,
                format!("{:?}", left.waits),
                format!("{:?}", right.waits),
            ));
        }

        for (field, left, right) in [
            (RecordField::Brokers, &left.brokers, &right.brokers),
            (
                RecordField::MetadataLag,
                &left.metadata_lag,
                &right.metadata_lag,
            ),
            (
                RecordField::ListedBrokers,
                &left.listed_brokers,
                &right.listed_brokers,
            ),
            (RecordField::Views, &left.views, &right.views),
            (RecordField::AcksOne, &left.acks_one, &right.acks_one),
            (RecordField::AcksAll, &left.acks_all, &right.acks_all),
            (
                RecordField::LogEndOffsets,
                &left.log_end_offsets,
                &right.log_end_offsets,
            ),
        ] {
            self.compare_maps(field, left, right, found);
        }
    }

    fn compare_maps(
        self,
        field: RecordField,
        left: &BTreeMap<String, String>,
        right: &BTreeMap<String, String>,
        found: &mut Vec<Difference>,
    ) {
        let keys: BTreeSet<&String> = left.keys().chain(right.keys()).collect();
        for key in keys {
            let recorded = left.get(key);
            let simulated = right.get(key);
            if recorded != simulated {
                let text = |value: Option<&String>| value.cloned().unwrap_or_default();
                let difference = self.difference(field, text(recorded), text(simulated));
                found.push(Difference {
                    broker: Some(key.clone()),
                    ..difference
                });
            }
        }
    }

    fn difference(self, field: RecordField, recorded: String, simulated: String) -> Difference {
        let Self {
            state,
            action,
            stage,
        } = self;
        Difference {
            state,
            action,
            stage,
            field,
            broker: None,
            recorded,
            simulated,
        }
    }
}

/// Merges consecutive changes of the ISR into one step, and removes the number of its records.
fn merge_isr_steps(steps_in: &[String]) -> Vec<String> {
    let mut merged: Vec<String> = Vec::new();
    for step in steps_in {
        let isr_step = step
            .split_once(" e+0 p+")
            .and_then(|(leader, rest)| Some((leader, rest.split_once(", replicas ")?.1)));
        let Some((leader, rest)) = isr_step else {
            merged.push(step.clone());
            continue;
        };

        let replicas = rest
            .split_once(", isr")
            .map_or("", |(replicas, _)| replicas);
        let same = |last: &&String| {
            last.starts_with(&format!("{leader} "))
                && last.contains(&format!(", replicas {replicas}, isr"))
        };
        match merged.last().filter(same).cloned() {
            Some(last) => {
                merged.pop();
                let steps = last.split_once(" p+").map_or("", |(steps, _)| steps);
                merged.push(format!("{steps} p+, replicas {rest}"));
            }
            None => merged.push(step.clone()),
        }
    }

    // Remove the number of records from single ISR changes too, because another recording may have
    // two of them.
    for step in &mut merged {
        if let Some((head, rest)) = step.split_once(", replicas ")
            && let Some((steps, _)) = head.split_once(" p+")
            && head.contains(" e+0 ")
        {
            *step = format!("{steps} p+, replicas {rest}");
        }
    }

    merged
}
