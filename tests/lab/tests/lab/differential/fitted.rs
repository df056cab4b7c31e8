//! Compares the model's timings with the results that this repository keeps of real clusters.
//!
//! The benchmarks ran on machines of different speed, so they give ranges. The differential
//! recordings only say in which class a duration falls. If a recording contradicts a timing,
//! `timing.rs` mentions it and there is no test.

use std::time::Duration;

use serde::Deserialize;

use tanist_lab::differential::script::{LARGE_RECORD_BYTES, LARGE_RECORDS};
use tanist_lab::differential::{
    Action, ActionGroup, CellRecord, DurationClass, InitialState, ReadingStage, Recording,
    StageRecord,
};
use tanist_sim::kafka::spec::{Settings, Version};
use tanist_sim::kafka::timing::{self, Range};

const RUNS: [&str; 2] = [
    include_str!("../../../../fixtures/kafka_behaviour/failovers.ndjson"),
    include_str!("../../../../fixtures/kafka_behaviour/outages.ndjson"),
];
const RELEASES: [(&str, &str); 3] = [
    (
        "4.3.1",
        include_str!("../../../../fixtures/kafka_behaviour/kafka-4.3.1.ndjson"),
    ),
    (
        "4.1.0",
        include_str!("../../../../fixtures/kafka_behaviour/kafka-4.1.0.ndjson"),
    ),
    (
        "3.9.1",
        include_str!("../../../../fixtures/kafka_behaviour/kafka-3.9.1.ndjson"),
    ),
];
/// The smaller number of partitions in the benchmarks. The work for each partition hardly matters.
const FEW: u32 = 6;
/// More than enough for a benchmark client to find the new leader and get a response.
const CLIENT: Duration = Duration::from_millis(250);

#[derive(Debug, Deserialize)]
struct Run {
    key: String,
    arm: String,
    fault: String,
    action: Option<String>,
    partitions: u32,
    act_took_ms: Option<u64>,
    one_worst_ms: Option<u64>,
}

impl Run {
    /// Returns how long the changing request took, if there was only one.
    fn request(&self) -> Option<Duration> {
        let is_single = matches!(
            self.action.as_deref(),
            Some("evict" | "fence" | "unregister")
        );
        self.act_took_ms
            .filter(|_| is_single)
            .map(Duration::from_millis)
    }

    /// Returns whether a process was killed or stopped and only Kafka reacted.
    fn is_left_to_kafka(&self) -> bool {
        ["kill", "hang"].contains(&self.fault.as_str())
            && self.action.as_deref().is_none_or(|action| action == "none")
    }
}

fn runs_of(partitions: u32) -> Vec<Run> {
    let lines = RUNS.into_iter().flat_map(str::lines);
    let runs = lines.map(|line| serde_json::from_str::<Run>(line).unwrap());
    runs.filter(|run| run.partitions == partitions).collect()
}

/// Returns the sorted durations of single requests that changed this many partitions.
fn requests_of(partitions: u32) -> Vec<Duration> {
    let mut took: Vec<Duration> = runs_of(partitions)
        .iter()
        .filter_map(Run::request)
        .collect();
    took.sort_unstable();
    assert!(took.len() >= 10, "{took:?}");
    took
}

fn recordings() -> Vec<(&'static str, Recording)> {
    RELEASES
        .into_iter()
        .map(|(kafka, text)| (kafka, Recording::read(text).unwrap()))
        .collect()
}

fn stage_record(line: &CellRecord, stage: ReadingStage) -> Option<&StageRecord> {
    line.stages
        .iter()
        .find(|stage_record| stage_record.stage == stage)
}

/// Returns all recorded waits before a stage, for the cells that waited exactly once.
fn took(state: InitialState, stage: ReadingStage) -> Vec<(&'static str, Action, DurationClass)> {
    let mut all = Vec::new();
    for (kafka, recording) in recordings() {
        for line in recording.cells.values().filter(|line| line.state == state) {
            if let Some([duration]) =
                stage_record(line, stage).map(|stage_record| &stage_record.waits[..])
            {
                all.push((kafka, line.action, *duration));
            }
        }
    }
    all
}

fn sum(parts: &[Range]) -> Range {
    parts
        .iter()
        .fold((Duration::ZERO, Duration::ZERO), |(least, most), part| {
            (least + part.0, most + part.1)
        })
}

fn middle(range: Range) -> Duration {
    (range.0 + range.1) / 2
}

/// Returns the model's time for a request that changes this many partitions.
fn admin_request_time(partitions: u32) -> Range {
    let records = timing::ADMIN_PER_RECORD * partitions;
    sum(&[
        timing::ONE_WAY,
        timing::TO_CONTROLLER,
        timing::ADMIN_RESPONSE,
        (records, records),
        timing::ONE_WAY,
    ])
}

/// The model splits measured totals into parts. Times are in microseconds.
#[test]
fn sums_of_timings_match_measured_totals() {
    let there_and_back = |parts: &[Range]| sum(&[timing::ONE_WAY, sum(parts), timing::ONE_WAY]);
    for (name, model, least_us, most_us) in [
        (
            "ApiVersions",
            there_and_back(&[timing::PING_WORK]),
            1_000,
            2_000,
        ),
        (
            "DescribeQuorum",
            there_and_back(&[timing::TO_CONTROLLER, timing::QUORUM_WORK]),
            5_000,
            8_000,
        ),
        (
            "a change of six partitions",
            admin_request_time(FEW),
            50_000,
            95_000,
        ),
        (
            "acks=all",
            there_and_back(&[timing::REPLICATE, timing::PING_WORK]),
            2_000,
            6_000,
        ),
    ] {
        let least = Duration::from_micros(least_us);
        let most = Duration::from_micros(most_us);
        assert!((least..=most).contains(&middle(model)), "{name}: {model:?}");
        assert!(
            model.0 >= least / 2 && model.1 <= most * 3 / 2,
            "{name}: {model:?}"
        );
    }
}

#[test]
fn admin_request_times_match_recordings() {
    let recorded = requests_of(FEW);
    let least = recorded[0];
    let most = recorded[recorded.len() - 1];
    let model = admin_request_time(FEW);

    // The slowest of a few runs is random, so allow 10 % more.
    assert!(
        model.0 >= least && model.1 <= most * 11 / 10,
        "{model:?} is not within {least:?} to {most:?}"
    );
    let modelled = middle(model);
    let median = recorded[recorded.len() / 2];
    assert!(
        modelled <= median * 2 && median <= modelled * 2,
        "the model takes {modelled:?}, recorded {median:?}"
    );
}

/// The requests in flight when the connection is cut time out between at once and half a session
/// later.
#[test]
fn return_after_controller_cut_matches_recordings() {
    let session = Settings::stock(Version::V4_3).session_timeout;
    let earliest = timing::RESUME_DELAY.0
        + timing::METADATA_DELAY.0
        + timing::ISR_EXPANSION.0
        + timing::ISR_CHANGE_REQUEST.0;
    let latest = session / timing::SESSION_DIVISOR_AFTER_CUT
        + timing::METADATA_DELAY.1
        + timing::FETCH_RETRY.1
        + timing::ISR_CHANGE_REQUEST.1;

    let returned = took(InitialState::ControllerCut, ReadingStage::Returned);
    assert!(returned.len() >= 50, "{returned:?}");
    for (kafka, action, duration) in &returned {
        let range = DurationClass::from_span(earliest)..=DurationClass::from_span(latest);
        assert!(
            range.contains(duration),
            "{kafka} controller-cut/{action}: {range:?}"
        );
    }

    // The recordings contain both extremes.
    assert!(
        returned
            .iter()
            .any(|case| case.2 == DurationClass::from_span(earliest))
            && returned
                .iter()
                .any(|case| case.2 == DurationClass::from_span(latest))
    );
}

/// A broker may exit when each other broker has sent a heartbeat that confirms the new metadata.
#[test]
fn controlled_shutdown_time_matches_recordings() {
    let interval = Settings::tuned(Version::V4_3).heartbeat_interval;
    let earliest = timing::HEARTBEAT.0 + timing::SHUTDOWN_RETRY;
    let latest =
        timing::SHUTDOWN_RETRY + interval * 2 + timing::METADATA_DELAY.1 + timing::HEARTBEAT.1;
    let granted = took(InitialState::Terminated, ReadingStage::Before);
    assert!(granted.len() >= 50, "{granted:?}");
    for (kafka, action, duration) in &granted {
        let range = DurationClass::from_span(earliest)..=DurationClass::from_span(latest);
        assert!(
            range.contains(duration),
            "{kafka} terminated/{action}: {range:?}"
        );
    }

    assert!(
        granted
            .iter()
            .any(|case| case.2 == DurationClass::from_span(latest)),
        "{granted:?}"
    );
}

#[test]
fn session_expiry_matches_recordings() {
    for (arms, settings) in [
        (["stock", "trio-dead"], Settings::stock(Version::V4_3)),
        (["tuned", "tuned"], Settings::tuned(Version::V4_3)),
    ] {
        let session = settings.session_timeout;
        let acted_on = timing::METADATA_DELAY.1 + timing::LEADER_CHANGE_WORK * FEW;
        let earliest = session - settings.heartbeat_interval;
        let latest = session + session / timing::CHECKS_PER_SESSION + acted_on + CLIENT;
        let runs = runs_of(FEW);
        let kafka_only = runs
            .iter()
            .filter(|run| arms.contains(&run.arm.as_str()) && run.is_left_to_kafka());
        let mut count = 0;

        for run in kafka_only {
            let served = Duration::from_millis(run.one_worst_ms.unwrap());
            assert!(
                (earliest..=latest).contains(&served),
                "{}: not within {earliest:?} to {latest:?}",
                run.key
            );
            count += 1;
        }

        assert!(count >= 20, "{arms:?}: {count} runs");
    }
}

#[test]
fn isr_shrink_time_matches_recordings() {
    let lag = Settings::tuned(Version::V4_3).replica_lag_max;
    let range = DurationClass::from_span(lag)
        ..=DurationClass::from_span(
            lag + lag / timing::CHECKS_PER_REPLICA_LAG + timing::ISR_CHANGE_REQUEST.1,
        );
    let shrunk = took(InitialState::Shrunk, ReadingStage::Before);
    assert!(
        shrunk
            .iter()
            .all(|(_, _, duration)| range.contains(duration)),
        "{range:?}: {shrunk:?}"
    );

    // The lag limit alone does not explain all recorded times.
    assert!(
        shrunk
            .iter()
            .any(|(_, _, duration)| duration == range.end()),
        "{shrunk:?}"
    );
}

/// An unregistered broker has no session to wait for.
#[test]
fn restart_time_matches_recordings() {
    let model = sum(&[
        timing::BROKER_START,
        timing::METADATA_LOAD,
        timing::HEARTBEAT,
        timing::ISR_EXPANSION,
        timing::ISR_CHANGE_REQUEST,
    ]);
    let started = took(InitialState::Unregistered, ReadingStage::Restarted);
    assert!(started.len() >= 60, "{started:?}");

    for (kafka, action, duration) in started {
        assert_eq!(
            duration,
            DurationClass::from_span(middle(model)),
            "{kafka} unregistered/{action}: {model:?}"
        );
    }
}

/// A stopped broker lacks hardly any records, so only these timings count.
#[test]
fn time_until_a_fenced_broker_returns_matches_recordings() {
    let fetched = timing::ISR_EXPANSION.1.max(timing::FETCH_RETRY.1);
    let latest =
        timing::RESUME_DELAY.1 + timing::METADATA_DELAY.1 + fetched + timing::ISR_CHANGE_REQUEST.1;
    let returned = took(InitialState::Fenced, ReadingStage::Returned);
    assert!(returned.len() >= 50, "{returned:?}");
    for (kafka, action, duration) in returned {
        assert_eq!(
            duration,
            DurationClass::from_span(latest),
            "{kafka} fenced/{action}: {latest:?}"
        );
    }
}

/// With a throttle of 1 B/s, broker 3 lacks both chunks of each partition. It has them within 1 s
/// of the last of three requests that remove the throttle.
#[test]
fn catch_up_rate_matches_recordings() {
    let replica_3 = |line: &CellRecord, stage, expected: &str| {
        stage_record(line, stage)
            .is_some_and(|stage_record| stage_record.log_end_offsets["3"] == expected)
    };
    let catches_up = |line: &&CellRecord| {
        line.state == InitialState::Throttled
            && line.action.group() == ActionGroup::Topics
            && replica_3(line, ReadingStage::Later, "behind")
            && replica_3(line, ReadingStage::Returned, "level")
    };

    let longest = requests_of(FEW).into_iter().max().unwrap();
    for (kafka, recording) in recordings() {
        let lines: Vec<&CellRecord> = recording.cells.values().filter(catches_up).collect();
        assert!(lines.len() >= 10, "{kafka}: {} partitions", lines.len());
        for line in &lines {
            let took = stage_record(line, ReadingStage::Returned)
                .map(|stage_record| &stage_record.waits[..]);
            assert_eq!(
                took,
                Some(&[DurationClass::Under1s][..]),
                "{kafka} throttled/{}",
                line.action
            );
        }

        let chunks = u64::try_from(lines.len()).unwrap() * u64::from(LARGE_RECORDS);
        let records =
            chunks * u64::try_from(LARGE_RECORD_BYTES).unwrap() / timing::BYTES_PER_RECORD;
        let within = Duration::from_secs(1) + longest * 3;
        let replicated = u128::from(timing::CATCH_UP_RECORDS_PER_S) * within.as_millis() / 1_000;
        assert!(
            u128::from(records) <= replicated,
            "{kafka}: {records} records, the model replicates {replicated}"
        );
    }
}

#[test]
fn log_growth_is_kept_until_all_brokers_have_it() {
    assert!(timing::METADATA_DELAY.1 < timing::GROWTH_KEPT_FOR);
    // `metadata_position` reports a last fetch that is at most this old.
    assert!(timing::METADATA_FETCH_WAIT < timing::GROWTH_KEPT_FOR);
}
