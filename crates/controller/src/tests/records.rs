//! Which audit records and log lines the trio leader writes, and the state that follows from them.

use std::time::Duration;

use super::fixtures::{GONE, auto, failed_over, failing_over, pause, policy, record_of_n2};
use super::world::{VICTIM, World};
use crate::event::{Effect, Event, PauseFile};
use crate::state::decode_state;
use tanist_failover::policy::{Mode, Policy};
use tanist_model::audit::record::{Body, NodeVersion, RECORD_VERSION};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};
use tanist_model::failover::broker_status::{Phase, Transition};
use tanist_model::failover::observation::{Fact, ProbeError, ProbeKind};
use tanist_model::operator::request::RequestBody;

/// The broker was killed while Tanist is paused.
fn held() -> World {
    let mut world = auto();
    world.event(Event::PauseFile(PauseFile::Present));
    world.kill_and_commit();
    // This node classifies the failure before the other nodes do.
    world.metadata_lag();
    world.peers_say(GONE);
    world.commit();
    world
}

fn repetitions(world: &World) -> Vec<(u64, Duration)> {
    world.find(|body| match body {
        Body::InactionRepeated {
            rounds, duration, ..
        } => Some((*rounds, *duration)),
        _ => None,
    })
}

#[test]
fn state_survives_encoding_and_decoding() {
    let mut world = auto();
    world.request_and_commit(1, pause());
    world.request_and_commit(2, RequestBody::Resume);
    world.kill_and_commit();
    let state = world.controller.state();
    assert_eq!(
        (
            state.intents.len(),
            state.brokers.len(),
            state.recent_requests.len()
        ),
        (1, 1, 2)
    );

    let bytes = state.encode_snapshot().unwrap();
    assert_eq!(&decode_state(&bytes).unwrap(), state);
    assert!(decode_state(&bytes[1..]).is_err());
}

#[test]
fn node_stops_at_a_record_that_it_cannot_read() {
    for (version, advice) in [(RECORD_VERSION, "on all nodes"), (999, "upgrade Tanist")] {
        let mut world = auto();
        let before = world.controller.state().clone();
        let entry = format!(r#"{{"body":{{"from_the_future":{{}}}},"version":{version}}}"#);

        world.event(Event::Committed {
            index: RaftIndex(before.applied.0 + 1),
            entry: entry.into_bytes(),
        });

        assert_eq!(world.controller.state().head, before.head);
        assert!(
            world.stopped.unwrap().ends_with(advice),
            "version {version}"
        );
    }
}

#[test]
fn each_new_build_of_a_node_is_recorded_once() {
    let build = |program: &str, record_version| NodeVersion {
        program: program.to_owned(),
        record_version,
    };
    let mut world = auto();
    world.controller = world.controller.with_version(build("1.0", RECORD_VERSION));

    let upgrade_and_back = [
        build("2.0", RECORD_VERSION + 1),
        build("1.0", RECORD_VERSION),
    ];
    for version in upgrade_and_back {
        world.unrecorded.entry(NodeId(2)).or_default().version = Some(version.clone());
        world.commit_for_seconds(3);
        assert_eq!(world.controller.state().node_versions[&NodeId(2)], version);
    }
    assert_eq!(world.count("node version"), 3);
}

#[test]
fn state_of_another_version_is_read_if_its_records_are_known() {
    let world = auto();
    let bytes = world.controller.state().encode_snapshot().unwrap();
    let mut document: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
    document["state"]["from_the_future"] = 7.into();
    let decode =
        |document: &serde_json::Value| decode_state(&serde_json::to_vec(document).unwrap());
    assert_eq!(&decode(&document).unwrap(), world.controller.state());
    document["state"]["record_version"] = 999.into();
    assert!(decode(&document).is_err());
}

#[test]
fn state_of_format_1_keeps_its_replicas_at_risk() {
    let world = failed_over(policy(Mode::Auto));
    let state = world.controller.state();
    let at_risk = |document: &serde_json::Value| {
        let state = decode_state(&serde_json::to_vec(document).unwrap()).unwrap();
        state.brokers[&VICTIM].repair.replicas_at_risk.clone()
    };

    let bytes = state.encode_snapshot().unwrap();
    let mut document: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
    assert!(at_risk(&document).is_empty());

    document.as_object_mut().unwrap().remove("format");
    assert!(!state.original_orders.is_empty());
    assert!(
        at_risk(&document)
            .iter()
            .eq(state.original_orders.keys().copied())
    );
}

#[test]
fn reason_for_not_acting_is_recorded_again_after_a_minute() {
    let mut world = held();
    world.commit_for_seconds(50);
    assert_eq!(
        (world.decisions().len(), repetitions(&world).len()),
        (1, 0),
        "{:?}",
        world.kinds()
    );
    world.commit_for_seconds(15);
    let again = repetitions(&world);

    assert_eq!(
        (world.decisions().len(), again.len()),
        (1, 1),
        "{:?}",
        world.kinds()
    );
    assert!(
        again[0].0 > 100 && again[0].1 == Duration::from_secs(60),
        "{again:?}"
    );
}

#[test]
fn reason_for_not_acting_is_recorded_once_if_it_ends_soon() {
    let mut world = auto();
    world.event(Event::PauseFile(PauseFile::Present));
    world.kill_and_commit();
    world.revive();
    world.commit();
    world.commit_for_seconds(12);
    assert!(
        world.controller.state().incidents.is_empty(),
        "{:?}",
        world.kinds()
    );
    assert_eq!(repetitions(&world), []);
}

#[test]
fn expired_cool_down_is_dropped_by_the_next_record() {
    let mut world = failing_over();
    let short = Policy::default().cool_down();
    world.skip(short.saturating_sub(Duration::from_secs(1)));
    world.request_and_commit(1, pause());
    assert!(
        world
            .controller
            .state()
            .brokers
            .values()
            .any(|status| status.cool_down.is_some())
    );

    world.skip(Duration::from_secs(2));
    world.request_and_commit(2, RequestBody::Resume);
    assert!(
        world
            .controller
            .state()
            .brokers
            .values()
            .all(|status| status.cool_down.is_none())
    );
}

#[test]
fn loss_and_return_of_metadata_are_each_logged_once() {
    let mut world = World::leading(Policy::default());
    let blind = Fact::Unavailable {
        broker: None,
        probe: ProbeKind::Metadata,
        error: ProbeError::NoResponse,
    };
    for _ in 0..10 {
        world.fact(blind.clone());
        world.tick_after(Duration::from_secs(1));
    }

    let warning = "this node cannot check the cluster metadata (no response): check that Kafka is \
                   running, and that this node can reach its addresses";
    assert_eq!(world.warned, [warning]);
    world.report_metadata();
    world.tick_after(Duration::from_secs(1));
    assert_eq!(
        world.warned,
        [warning, "the cluster's metadata is available again"]
    );
}

/// Commits a transition of the victim. Returns whether the node reports a bug.
fn reports_bug(world: &mut World, transition: Transition) -> bool {
    let state = world.controller.state();
    let body = Body::BrokerChanged {
        broker: VICTIM,
        transition,
    };
    let policy = world.controller.policy_digest;
    let record = record_of_n2(state.last_record_at, 0, Term(4), policy, body);
    let event = Event::Committed {
        index: RaftIndex(state.applied.0 + 1),
        entry: to_canonical_bytes(&record).unwrap(),
    };

    let effects = world.controller.step(world.now(), event);
    effects
        .iter()
        .any(|effect| matches!(effect, Effect::ReportBug(_)))
}

#[test]
fn impossible_transition_is_reported_and_keeps_the_phase() {
    assert!(reports_bug(&mut auto(), Transition::Recovered));

    let mut world = failed_over(policy(Mode::Auto));
    assert!(reports_bug(&mut world, Transition::CanaryFailed));
    let outage = world.controller.state().outage(VICTIM).unwrap();
    assert_eq!(outage.phase, Phase::Evacuated);

    assert!(!reports_bug(&mut world, Transition::Recovered));
    assert!(reports_bug(&mut world, Transition::Recovered));
}

#[test]
fn end_of_a_canary_behind_a_new_failover_is_no_bug() {
    assert!(!reports_bug(&mut failing_over(), Transition::CanaryFailed));
}
