//! Audit records about logins, refused requests and the settings files of the nodes.

use std::time::Duration;

use super::fixtures::{FOLLOWER, auto, failing_over, pause};
use super::world::World;
use crate::event::{Event, NodeRole, Unrecorded};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{Digest, NodeId, Person, RequestId, Term};
use tanist_model::operator::access::{Login, RefusalBatch, Refusals};
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::settings::node::{ComparedSetting, NodeSettings};
use tanist_text::render::{Style, open_alerts};

#[test]
fn only_the_records_of_a_request_have_its_login() {
    let mut world = auto();
    // The second audit record waits in the queue while the first one is being committed.
    world.request_body(1, pause());
    world.request_body(2, pause());
    let request = OperatorRequest {
        id: RequestId(3),
        by: Person("olga".to_owned()),
        login: Some(Box::new(Login::SOCKET)),
        body: pause(),
    };
    world.event(Event::OperatorAsked { ticket: 3, request });
    world.commit();
    world.request_and_commit(4, RequestBody::Resume);

    let logins: Vec<_> = world
        .records
        .iter()
        .filter_map(|record| Some((record.body.kind(), record.login.as_deref()?)))
        .collect();
    assert_eq!(logins, [("paused", &Login::SOCKET)]);
}

fn refusals(unlisted: u64) -> Refusals {
    Refusals {
        listed: Vec::new(),
        unlisted,
    }
}

fn recorded_refusals(world: &World) -> Vec<(NodeId, u64)> {
    world.find(|body| match body {
        Body::RequestsRefused { node, batch } => Some((*node, batch.refusals.total())),
        _ => None,
    })
}

#[test]
fn refusals_survive_a_dropped_proposal() {
    let mut world = auto();
    for count in [1, 20, 300] {
        world.event(Event::Refused(refusals(count)));
        world.pass(Duration::from_millis(500));
    }
    world.proposed.clear();
    world.event(Event::ProposalDropped);

    world.commit_for_seconds(3);
    assert_eq!(
        recorded_refusals(&world),
        [(NodeId(1), 1), (NodeId(1), 320)]
    );
}

#[test]
fn repeated_refusals_are_recorded_once_after_the_failover() {
    let mut world = failing_over();
    let reported: &mut Unrecorded = world.unrecorded.entry(NodeId(2)).or_default();
    reported.refusals = Some(RefusalBatch {
        until_wall_ms: 7,
        refusals: refusals(5),
    });
    world.pass_and_commit(Duration::from_millis(250));
    assert!(recorded_refusals(&world).is_empty());

    world.live(Duration::from_secs(5));
    assert_eq!(recorded_refusals(&world), [(NodeId(2), 5)]);
}

fn status(world: &mut World) -> StatusView {
    world.request_body(99, RequestBody::Status);
    match world.answers.pop() {
        Some((_, OperatorResponse::Status(view))) => *view,
        other => panic!("{other:?}"),
    }
}

#[test]
fn different_settings_are_reported_without_recording_secrets() {
    let mut world = auto();
    let with_command = NodeSettings {
        digests: [(ComparedSetting::IsolateCommand, Digest([1; 32]))].into(),
        ..NodeSettings::default()
    };
    world.controller = world.controller.with_settings(with_command.clone());
    for node in [NodeId(2), NodeId(3)] {
        world.unrecorded.entry(node).or_default().settings = Some(NodeSettings::default());
    }

    world.commit_for_seconds(305);
    let view = status(&mut world);
    let expected = "The settings of n1 differ from those of n2 in isolate.command.";
    assert_eq!(view.problems.len(), 1);
    assert!(view.problems[0].starts_with(expected), "{view:?}");
    assert!(view.alerts.iter().any(|alert| alert.key == "settings"));
    assert_eq!(world.count("node settings"), 3);

    for reported in world.unrecorded.values_mut() {
        reported.settings = Some(with_command.clone());
    }
    world.commit_for_seconds(2);
    assert!(status(&mut world).problems.is_empty());

    let digests = world.find(|body| match body {
        Body::NodeSettingsChanged { settings, .. } => Some(settings.digests.len()),
        _ => None,
    });
    assert_eq!(digests, [0, 0, 0]);
}

#[test]
fn connected_nodes_without_a_leader_send_and_show_an_alert() {
    let mut world = auto();
    world.event(Event::Role(NodeRole::Leaderless(Term(4))));
    let text = open_alerts(&status(&mut world), Style::plain(200)).plain();
    assert!(text.contains("alerts may be missing"), "{text}");

    world.pass(Duration::from_secs(20));
    let sent = world.notified.pop().flatten().unwrap();
    assert!(sent.iter().any(|alert| alert.key == "no-majority"));
    assert_eq!(status(&mut world).alerts, sent);
}

#[test]
fn follower_sends_alerts_while_the_leader_has_no_receivers() {
    let mut world = auto();
    let with_receivers = NodeSettings {
        digests: [(ComparedSetting::Receivers, Digest([1; 32]))].into(),
        ..NodeSettings::default()
    };
    world.controller = world.controller.with_settings(with_receivers.clone());
    world.unrecorded.entry(NodeId(2)).or_default().settings = Some(NodeSettings::default());
    world.commit_for_seconds(305);

    world.event(Event::Role(FOLLOWER));
    world.pass(Duration::from_secs(1));
    let sent = world.notified.pop().flatten().unwrap();
    assert!(sent.iter().any(|alert| alert.key == "settings"));

    world.unrecorded.entry(NodeId(2)).or_default().settings = Some(with_receivers);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.notified.pop(), Some(None));
}
