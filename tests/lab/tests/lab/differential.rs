//! Compares the Kafka model with recordings of real Kafka, cell by cell. `make soak` also runs some
//! cells on a real cluster.
//!
//! `make differential` writes the recordings.

mod fitted;
mod model;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use tanist_lab::differential::compare::{self, Difference};
use tanist_lab::differential::recording::StageRecord;
use tanist_lab::differential::{
    Action, CellBatch, InitialState, Recording, allowed_difference, table,
};

const RELEASES: [&str; 6] = ["4.4.0", "4.3.1", "4.2.0", "4.1.0", "4.0.0", "3.9.1"];
/// Random times differ between seeds. The results must not.
const SEEDS: u64 = if cfg!(feature = "soak") { 3 } else { 1 };

fn text_of(kafka: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(format!("../fixtures/kafka_behaviour/kafka-{kafka}.ndjson"));
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn recording_of(kafka: &str) -> Recording {
    Recording::read(&text_of(kafka)).unwrap()
}

/// Lists the differences, with a summary by field and state.
fn report(kafka: &str, found: &[(u64, Difference)]) -> String {
    let mut kinds: BTreeMap<(&str, InitialState), usize> = BTreeMap::new();
    for (_, difference) in found {
        *kinds
            .entry((difference.field.name(), difference.state))
            .or_default() += 1;
    }
    let mut text = format!("{kafka}: {} difference(s): {kinds:?}\n", found.len());
    for (seed, difference) in found.iter().take(LINES_MAX) {
        writeln!(text, "seed {seed}: {difference}").unwrap();
    }
    text
}

const LINES_MAX: usize = 400;

fn check_release(kafka: &str) {
    let recording = recording_of(kafka);
    let mut found = Vec::new();
    for batch in CellBatch::all() {
        for seed in 1..=SEEDS {
            for played in model::run_batch(model::version(kafka), &batch, seed) {
                // Another test checks that no cell is missing.
                let Some(recorded) = recording.cells.get(&(played.state, played.action)) else {
                    continue;
                };
                found.extend(
                    compare::differences(recorded, &played)
                        .into_iter()
                        .map(|difference| (seed, difference)),
                );
            }
        }
    }

    assert!(found.is_empty(), "{}", report(kafka, &found));
}

#[test]
fn model_matches_kafka_4_4_0() {
    check_release("4.4.0");
}

#[test]
fn model_matches_kafka_4_3_1() {
    check_release("4.3.1");
}

#[test]
fn model_matches_kafka_4_2_0() {
    check_release("4.2.0");
}

#[test]
fn model_matches_kafka_4_1_0() {
    check_release("4.1.0");
}

#[test]
fn model_matches_kafka_4_0_0() {
    check_release("4.0.0");
}

#[test]
fn model_matches_kafka_3_9_1() {
    check_release("3.9.1");
}

#[test]
fn every_cell_is_recorded_or_skipped_with_reason() {
    for kafka in RELEASES {
        let recording = recording_of(kafka);
        for &state in InitialState::ALL {
            for &action in Action::ALL {
                let played = table::skip_reason(state, action).is_none();
                let recorded = recording.cells.contains_key(&(state, action));
                assert_eq!(
                    played, recorded,
                    "{kafka} {state}/{action}: the table requires a recording, one exists"
                );
            }
        }
    }
}

#[test]
fn recording_does_not_change_when_read_and_written() {
    for kafka in RELEASES {
        let text = text_of(kafka);
        assert_eq!(
            Recording::read(&text).unwrap().write().unwrap(),
            text,
            "{kafka}"
        );
    }
}

#[test]
fn recording_of_another_release_differs() {
    let recording = recording_of("4.3.1");
    let batch = CellBatch::all()
        .into_iter()
        .find(|batch| batch.state == InitialState::Shrunk)
        .unwrap();
    let played = model::run_batch(model::version("3.9.1"), &batch, 1);
    let found: Vec<Difference> = played
        .iter()
        .filter_map(|played| {
            Some(compare::differences(
                recording.cells.get(&(played.state, played.action))?,
                played,
            ))
        })
        .flatten()
        .collect();

    assert!(
        !found.is_empty(),
        "without ELR, the partition must lose its leader after the fence"
    );
}

#[test]
fn change_of_any_field_is_detected() {
    let recording = recording_of("4.3.1");
    for line in recording.cells.values() {
        for stage in 0..line.stages.len() {
            for change in CHANGES {
                let mut changed_line = line.clone();
                if change(&mut changed_line.stages[stage]) {
                    let found = compare::differences(line, &changed_line);
                    assert!(
                        !found.is_empty(),
                        "{}/{} {}",
                        line.state,
                        line.action,
                        line.stages[stage].stage
                    );
                }
            }
        }
    }
}

/// Each function changes one field, and returns `false` if the stage does not have it.
const CHANGES: &[fn(&mut StageRecord) -> bool] = &[
    |record| {
        record
            .responses
            .first_mut()
            .map(|response| response.push('!'))
            .is_some()
    },
    |record| {
        let changed = !record.states.is_empty();
        if changed {
            record.states = vec!["nothing that was ever seen".to_owned()];
        }
        changed
    },
    |record| {
        record.reassignment = Some("adding 4, removing -".to_owned());
        true
    },
    |record| change_last_value(&mut record.brokers),
    |record| change_last_value(&mut record.metadata_lag),
    |record| change_last_value(&mut record.listed_brokers),
    |record| change_last_value(&mut record.views),
    |record| change_last_value(&mut record.acks_one),
    |record| change_last_value(&mut record.acks_all),
    |record| change_last_value(&mut record.log_end_offsets),
];

fn change_last_value(map: &mut BTreeMap<String, String>) -> bool {
    map.values_mut()
        .next_back()
        .map(|text| *text = "nothing that was ever seen".to_owned())
        .is_some()
}

#[test]
fn every_allowed_difference_applies_to_recorded_cell() {
    for allowance in allowed_difference::ALLOWED_DIFFERENCES {
        let about = RELEASES.iter().any(|kafka| {
            recording_of(kafka).cells.values().any(|line| {
                let stages = line.stages.iter().map(|record| record.stage);
                stages
                    .into_iter()
                    .any(|stage| allowance.applies_to(line.state, line.action, stage))
            })
        });
        assert!(about, "{allowance:?}");
        assert!(
            !allowance.reason.is_empty() && !allowance.texts.is_empty(),
            "{allowance:?}"
        );
    }
}
