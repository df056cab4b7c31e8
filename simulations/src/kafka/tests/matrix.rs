//! Compares the model with the recorded matrix of faults and actions
//! (`tests/fixtures/kafka_behaviour/outages.ndjson`). This file only defines how much the values
//! may differ, and why.
#![cfg(test)]

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

use super::lab::{Lab, secs, usual};
use crate::kafka::spec::{Settings, Version};

const RECORDED: &str = include_str!("../../../../tests/fixtures/kafka_behaviour/outages.ndjson");

/// How much sooner than real Kafka the model may recover. It simulates neither a follower's second
/// backoff nor cold Java code.
const LATE: Duration = Duration::from_millis(1_000);

/// A factor in tenths, by which some recorded times are divided. Those cells of the matrix were
/// recorded later and took 1.6 to 3.2 times as long, probably because of a slower machine.
const SLOWER: u32 = 25;
const AS_SLOW: u32 = 10;

#[derive(Debug, Deserialize)]
struct Run {
    arm: String,
    fault: String,
    action: String,
    delay_ms: u64,
    partitions: usize,
    watched_ms: u64,
    all_worst_ms: Option<u64>,
    one_worst_ms: Option<u64>,
}

/// One cell of the matrix: Kafka's settings (such as `tuned`), fault, action, delay in ms, and
/// number of partitions.
type Cell = (String, String, String, u64, usize);

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn model_matches_the_measured_outages() {
    let mut cells: BTreeMap<Cell, Vec<Run>> = BTreeMap::new();
    for run in RECORDED
        .lines()
        .map(|line| serde_json::from_str::<Run>(line).unwrap())
    {
        let cell = (
            run.arm.clone(),
            run.fault.clone(),
            run.action.clone(),
            run.delay_ms,
            run.partitions,
        );
        cells.entry(cell).or_default().push(run);
    }

    let wrong: Vec<String> = cells
        .iter()
        .flat_map(|(cell, runs)| differing(cell, runs))
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn differing(cell: &Cell, runs: &[Run]) -> Vec<String> {
    let (arm, fault, action, delay_ms, partitions) = cell;
    let mut spec = usual(Version::V4_3, *partitions);
    if arm == "tuned" {
        spec.settings = Settings::tuned(Version::V4_3);
    }

    let watch = runs.iter().map(|run| run.watched_ms).max().unwrap();
    let watch = Duration::from_millis(watch.saturating_sub(*delay_ms));
    let delay = Duration::from_millis(*delay_ms);
    let seeds = if *partitions <= 6 { 1..4 } else { 1..2 };
    let mut wrong = Vec::new();
    for seed in seeds {
        let (all, one) = Lab::new(&spec, seed).recovery_times(
            &format!("{fault} b1"),
            actions(action),
            delay,
            watch,
        );
        let recorded_all: Vec<Option<u64>> = runs.iter().map(|run| run.all_worst_ms).collect();
        let recorded_one: Vec<Option<u64>> = runs.iter().map(|run| run.one_worst_ms).collect();
        let tolerance = tolerance(cell);

        for (acks, model, recorded, tolerance) in [
            ("all", all, recorded_all, tolerance.0),
            ("1", one, recorded_one, tolerance.1),
        ] {
            if !is_alike(
                model,
                &recorded,
                tolerance + LATE,
                tolerance,
                slowness(cell),
            ) {
                wrong.push(format!(
                    "{cell:?} seed {seed}: acks={acks} {model:?}, recorded {recorded:?} ms, \
                     tolerance {tolerance:?}"
                ));
            }
        }
    }

    wrong
}

/// Translates a recorded action for `Lab::perform`.
fn actions(action: &str) -> &'static str {
    match action {
        "none" => "none",
        "elect" => "reorder+prefer",
        "fence" => "fence",
        "reorder-fence" => "reorder+fence",
        "elect-fence" => "reorder+prefer+fence",
        "unregister" => "unregister",
        "reorder-unregister" => "reorder+unregister",
        "evict" => "evict",
        other => panic!("unknown action {other}"),
    }
}

/// Returns how far the model may be outside the recorded range, for `acks=all` and for `acks=1`.
fn tolerance(cell: &Cell) -> (Duration, Duration) {
    let (arm, fault, action, _, partitions) = cell;
    let tuned = arm == "tuned";
    // When the session ends depends on the time since the last heartbeat: 7 to 10.2 s after a
    // crash.
    let heartbeat = if tuned { secs(0.5) } else { secs(3.2) };

    // A follower that hears of a new leader before that leader does waits
    // `replica.fetch.backoff.ms` (1 s). The recording client tries every 0.1 s.
    let backoff = secs(1.2);

    // Leaders look for lagging followers every half of `replica.lag.time.max.ms`.
    let lag = if tuned { secs(2.5) } else { secs(15.0) };
    let ends_by_itself =
        action == "none" || (action == "elect" && ["kill", "hang"].contains(&fault.as_str()));
    let all = if ends_by_itself {
        heartbeat + backoff
    } else if action == "elect" && fault == "disk-freeze" {
        lag + backoff
    } else {
        backoff
    };

    let one = if action == "none" {
        heartbeat + secs(0.5)
    } else {
        secs(0.5)
    };

    // With many partitions, most of the time is the brokers' work for each record. It differs by
    // half between machines.
    let work = if *partitions <= 6 {
        Duration::ZERO
    } else {
        secs(0.0025) * u32::try_from(*partitions).unwrap()
    };
    (
        all + work * AS_SLOW / slowness(cell),
        one + work * AS_SLOW / slowness(cell),
    )
}

/// Returns how long the recording machine needed for this cell, in tenths of the model's time.
fn slowness((_, _, action, _, partitions): &Cell) -> u32 {
    let recorded_later = *partitions > 500 || action == "elect-fence";
    if recorded_later { SLOWER } else { AS_SLOW }
}

fn is_alike(
    model: Option<Duration>,
    recorded: &[Option<u64>],
    sooner: Duration,
    later: Duration,
    slowness: u32,
) -> bool {
    let Some(model) = model else {
        return recorded.contains(&None);
    };

    let figures: Vec<Duration> = recorded
        .iter()
        .flatten()
        .map(|ms| Duration::from_millis(*ms))
        .collect();
    let (Some(least), Some(most)) = (figures.iter().min(), figures.iter().max()) else {
        return false;
    };

    ((*least * AS_SLOW / slowness).saturating_sub(sooner)..=*most * AS_SLOW / slowness + later)
        .contains(&model)
}
