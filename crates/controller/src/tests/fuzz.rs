//! Damaged reports, requests and snapshots never cause a panic.

use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::Value;

use super::fixtures::{auto, failing_over, pause};
use super::world::VICTIM;
use crate::event::{Event, NodeRole, PauseFile, PeerReport};
use crate::state::decode_state;
use tanist_failover::fixture::{PLAIN, parse};
use tanist_failover::policy::Policy;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::ChangesDenied;
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{IncidentId, NodeId, Person, RequestId, Term};
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::operator::request::{OperatorRequest, RequestBody};

/// A value that no node would write.
fn hostile() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        Just(Value::from(u64::MAX)),
        Just(Value::from(i64::MIN)),
        Just(Value::from(-1)),
        Just(Value::from(0)),
        Just(Value::from(1.5)),
        Just(Value::from("")),
        Just(Value::from("n2")),
        Just(Value::Array(Vec::new())),
        Just(Value::Object(serde_json::Map::new())),
        any::<u64>().prop_map(Value::from),
    ]
}

/// Replaces values of a JSON document, counted from its start.
fn spoil(document: &mut Value, spoils: &[(usize, Value)]) {
    for (place, value) in spoils {
        let places = count(document);
        replace(document, &mut (place % places), value);
    }
}

fn count(value: &Value) -> usize {
    1 + match value {
        Value::Array(items) => items.iter().map(count).sum(),
        Value::Object(fields) => fields.values().map(count).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn replace(value: &mut Value, left: &mut usize, with: &Value) -> bool {
    if *left == 0 {
        *value = with.clone();
        return true;
    }
    *left -= 1;
    match value {
        Value::Array(items) => items.iter_mut().any(|item| replace(item, left, with)),
        Value::Object(fields) => fields.values_mut().any(|field| replace(field, left, with)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

fn reports() -> Vec<Value> {
    let unreachable = format!(
        "{PLAIN}n2 sees b1 refused 900ms sent 5s\nn2 metadata b1 missing\nn2 progress b1 3\n"
    );
    let report = |text: &str| {
        let report = parse(text).0.reports[&NodeId(2)].report.clone();
        serde_json::to_value(PeerReport {
            report,
            controller_ok_ago: None,
            changes_denied: ChangesDenied::No,
            authentication_problems: AuthenticationProblems::default(),
            pause_file: PauseFile::Absent,
            unrecorded: None,
            setting_digests: None,
            head: ChainHead::GENESIS,
            policy: Policy::default().digest(),
            history_rebuilt: true,
            leads: false,
            audit: Box::default(),
        })
        .unwrap()
    };

    vec![report(PLAIN), report(&unreachable)]
}

fn requests() -> Vec<Value> {
    let asks = [
        RequestBody::Status,
        RequestBody::PlanList,
        RequestBody::PlanShow {
            digest: "abcdef".parse().unwrap(),
        },
        RequestBody::Approve {
            digest: "abcdef".parse().unwrap(),
            reason: None,
        },
        RequestBody::Reject {
            digest: "abcdef".parse().unwrap(),
            reason: "no".parse().unwrap(),
        },
        RequestBody::Undo {
            incident: IncidentId(4),
        },
        pause(),
        RequestBody::Resume,
        RequestBody::BeginMaintenance {
            brokers: [VICTIM].into(),
            lasts: Duration::from_secs(60),
            reason: "a drill".parse().unwrap(),
        },
    ];

    let request = |body| OperatorRequest {
        id: RequestId(7),
        by: Person("ada".to_owned()),
        login: None,
        body,
    };
    asks.into_iter()
        .map(|ask| serde_json::to_value(request(ask)).unwrap())
        .collect()
}

fn answers() -> Vec<Value> {
    let mut world = failing_over();
    world.request_body(1, RequestBody::Status);
    world.request_body(2, RequestBody::PlanList);
    world
        .answers
        .iter()
        .map(|(_, answer)| serde_json::to_value(answer).unwrap())
        .collect()
}

fn often() -> ProptestConfig {
    ProptestConfig {
        cases: 128,
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

#[test]
fn damaged_report_never_panics() {
    let documents = reports();
    let spoils = prop::collection::vec((any::<usize>(), hostile()), 1..5);
    proptest!(often(), |(which in any::<Index>(), spoils in spoils)| {
        let mut document = which.get(&documents).clone();
        spoil(&mut document, &spoils);
        if let Ok(report) = serde_json::from_value::<PeerReport>(document) {
            let mut world = failing_over();
            for from in [NodeId(2), NodeId(3), NodeId(9)] {
                world.event(Event::Reported { from, report: report.clone() });
            }
            world.tick_after(Duration::from_millis(250));
            world.request_and_commit(1, RequestBody::Status);
        }
    });
}

#[test]
fn damaged_request_or_answer_never_panics() {
    let requests = requests();
    let answers = answers();
    let spoils = prop::collection::vec((any::<usize>(), hostile()), 1..4);
    proptest!(often(), |(which in any::<Index>(), spoils in spoils)| {
        let mut request = which.get(&requests).clone();
        spoil(&mut request, &spoils);
        if let Ok(request) = serde_json::from_value::<OperatorRequest>(request) {
            let mut world = failing_over();
            world.event(Event::OperatorAsked { ticket: 1, request });
            world.commit();
        }
        let mut answer = which.get(&answers).clone();
        spoil(&mut answer, &spoils);
        let _ = serde_json::from_value::<OperatorResponse>(answer);
    });
}

/// Installs a snapshot, and lets the node lead with it.
fn lead_with(bytes: &[u8]) {
    if let Ok(state) = decode_state(bytes) {
        let mut world = auto();
        world.install(state);
        world.event(Event::Role(NodeRole::Leader(Term(9))));
        world.commit_once();
        world.pass(Duration::from_millis(500));
        world.request_body(1, RequestBody::Status);
    }
}

#[test]
fn damaged_snapshot_never_panics() {
    let whole = failing_over().controller.state().encode_snapshot().unwrap();
    lead_with(&whole);
    let flips = prop::collection::vec((any::<Index>(), any::<u8>()), 0..4);
    proptest!(often(), |(flips in flips, cut in prop::option::of(any::<Index>()))| {
        let mut bytes = whole.clone();
        for (place, byte) in &flips {
            let place = place.index(bytes.len());
            bytes[place] = *byte;
        }
        if let Some(cut) = cut {
            bytes.truncate(cut.index(bytes.len()));
        }
        lead_with(&bytes);
    });

    let document: Value = serde_json::from_slice(&whole).unwrap();
    let spoils = prop::collection::vec((any::<usize>(), hostile()), 1..4);
    proptest!(often(), |(spoils in spoils)| {
        let mut document = document.clone();
        spoil(&mut document, &spoils);
        // Canonical JSON has no fractions.
        if let Ok(bytes) = to_canonical_bytes(&document) {
            lead_with(&bytes);
        }
    });
}
