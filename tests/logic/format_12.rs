//! Reads records of format 12: the audit logs that its last commit recorded on real clusters, and
//! one record for each variant that format 1 lacks.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tanist_controller::state::State;
use tanist_model::audit::export::split_line;
use tanist_model::audit::record::{AuditRecord, Body, decode_record};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::ids::{BrokerId, RaftIndex};
use tanist_model::failover::broker_status::{BrokerStatus, Phase, Suspicion, Transition};
use tanist_model::failover::decision::Decision;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Origin, Purpose};

use crate::recorded::from_export;

fn unpack() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/fixtures/frozen/recorded-12.tar.gz"
    );
    let unpacked = Command::new("tar")
        .args(["-xzf", archive, "--no-same-owner"])
        .current_dir(&folder)
        .status();
    assert!(unpacked.unwrap().success());
    folder
}

fn stored_records(export: &str) -> Vec<&[u8]> {
    let lines = export.lines().skip(1);
    lines
        .map(|line| split_line(line.as_bytes()).unwrap().1)
        .collect()
}

/// Counts the numbers, texts and flags, apart from those that only the rules of format 12 read, and
/// the digest of a secret.
fn values(tree: &Value) -> usize {
    let dropped = [
        "failed_trials",
        "is_taken_back",
        "replicas_before",
        "isolate_command",
    ];
    match tree {
        Value::Object(fields) => fields
            .iter()
            .filter(|(name, _)| !dropped.contains(&name.as_str()))
            .map(|(_, field)| values(field))
            .sum(),
        Value::Array(items) => items.iter().map(values).sum(),
        _ => 1,
    }
}

#[test]
fn recorded_logs_lose_no_value_and_keep_their_hashes() {
    let folder = unpack();
    let files = Vec::from_iter(fs::read_dir(&folder).unwrap());
    assert_eq!(files.len(), 6);

    for file in files.into_iter().map(|entry| entry.unwrap().path()) {
        let export = fs::read_to_string(&file).unwrap();
        let mut state = State::default();
        for bytes in stored_records(&export) {
            let record = decode_record(bytes).unwrap();
            assert_eq!(record.version, 1);
            assert_eq!(
                values(&serde_json::to_value(&record).unwrap()),
                values(&serde_json::from_slice(bytes).unwrap()),
                "{}",
                String::from_utf8_lossy(bytes)
            );
            state.apply_stored(RaftIndex(1), bytes).unwrap();
        }

        let last = export.lines().next_back().unwrap();
        assert_eq!(state.head, split_line(last.as_bytes()).unwrap().0);
        assert_eq!(state.record_version, 1);

        let list = from_export(&["audit", "list", "--all", "--csv"], &file);
        assert_eq!(list.lines().count(), export.lines().count());
        let report = from_export(&["report", "--since", "2020-01-01"], &file);
        assert!(report.contains("brokers have failed"), "{report}");
    }
}

/// Returns the first record of a real failover that has a plan.
fn failover() -> Value {
    let export = fs::read_to_string(unpack().path().join("history-auto.ndjson")).unwrap();
    stored_records(&export)
        .into_iter()
        .map(|bytes| serde_json::from_slice::<Value>(bytes).unwrap())
        .find(|record| record["body"]["decided"]["plan"].is_object())
        .unwrap()
}

fn decode(record: &Value) -> AuditRecord {
    decode_record(&to_canonical_bytes(record).unwrap()).unwrap()
}

fn decision(change: impl FnOnce(&mut Value)) -> Decision {
    let mut record = failover();
    change(&mut record["body"]["decided"]);
    match decode(&record).body {
        Body::Decided(decision) => *decision,
        other => panic!("{other:?}"),
    }
}

fn status(old: Value) -> BrokerStatus {
    let set = |decided: &mut Value| decided["snapshot"]["constraints"]["brokers"]["7"] = old;
    decision(set).snapshot.constraints.brokers[&BrokerId(7)].clone()
}

fn outage(phase: &Value) -> Value {
    json!({
        "incident": 4, "cause": "client_writes_stopped", "failed_at": 5, "phase": phase,
        "attempts": 0, "failed_trials": 1, "removed_from_isr": {}, "has_unanswered_failover": true,
    })
}

#[test]
fn guess_about_stopped_writes_becomes_lost_clients() {
    let lost = FindingKind::ClientListenerUnreachable;
    let found = decision(|decided| decided["finding"]["kind"] = json!("client_writes_stopped"));
    assert_eq!(found.finding.unwrap().kind, lost);

    let guessed = status(json!({
        "earlier_failures": { "client_writes_stopped": 2 },
        "suspicions": { "clients_cut_off": 5 },
        "stopped_writes_accepted_at": 9,
    }));
    assert_eq!(guessed.earlier_failures, [(lost, 2)].into());
    assert!(guessed.suspicions.is_empty());

    let confirmed = status(json!({ "suspicions": { "clients_cut_off_confirmed": 5 } }));
    assert!(
        confirmed
            .suspicions
            .keys()
            .eq([&Suspicion::FollowersCutOff])
    );
}

#[test]
fn failed_trial_becomes_a_failed_canary_partition() {
    let trial = json!({
        "partition": format!("{}:3", "a".repeat(32)), "began_at": 7, "replicas_before": [2, 7],
        "needs_copy": true, "failed_at": 8, "is_taken_back": false,
    });
    let failed = status(json!({ "outage": outage(&json!({ "trial_failed": trial })) }));
    let outage = failed.outage.unwrap();
    assert_eq!(outage.phase, Phase::Recovering);
    assert!(outage.has_failover_without_response);
    assert!(failed.repair.failed_canary.unwrap().needs_fetch);

    let mut record = failover();
    let changed = json!({ "broker": 7, "transition": "trial_failed_with_acks_one" });
    record["body"] = json!({ "broker_changed": changed });
    let expected = Body::BrokerChanged {
        broker: BrokerId(7),
        transition: Transition::CanaryFailed,
    };
    assert_eq!(decode(&record).body, expected);
}

#[test]
fn plan_after_a_failed_trial_becomes_a_failover_of_its_leader() {
    let taken_back = decision(|decided| {
        decided["plan"]["origin"] = json!({ "failed_trial": { "incident": 4 } });
    });
    let plan = taken_back.plan.unwrap();
    let expected = Origin::Finding {
        kind: FindingKind::FollowersCutOff,
        broker: plan.steps[0].action.moves()[0].leader.unwrap(),
    };
    assert_eq!(plan.origin, expected);
}

#[test]
fn rejections_still_hold() {
    let rejected = status(json!({
        "outage": outage(&json!("confirmed")),
        "repair": { "began_at": 5, "rejections": { "failback": 7, "failover": 6 } },
    }));
    let repair = rejected.repair;
    assert_eq!(
        repair.rejections,
        [Purpose::Failover, Purpose::Failback].into()
    );
    assert_eq!(
        repair.fault_left_to_person,
        Some(FindingKind::ClientListenerUnreachable)
    );
}

#[test]
fn text_that_equals_an_old_name_stays() {
    let mut record = failover();
    let paused = json!({ "by": "topology", "reason": "leader_elected", "request": 1 });
    record["body"] = json!({ "paused": paused });
    assert_eq!(
        serde_json::to_value(decode(&record)).unwrap()["body"],
        record["body"]
    );
}
