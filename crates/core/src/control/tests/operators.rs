//! Operators' commands and their answers.

use std::sync::Arc;
use std::time::Duration;

use super::fixtures::GONE;
use super::world::World;
use crate::control::event::{Event, NodeRole, PauseFile};
use crate::control::state::State;
use crate::decide::fixture::partition;
use crate::decide::policy::{Mode, Policy};
use tanist_model::change::{
    Change, ChangeCommand, ChangeId, ChangePlan, ChangePreview, ChangeRefusal, ChangeRequest, ChangeStatus, ChangeStep,
    ChangeWait, ReplicaChange,
};
use tanist_model::ids::{BrokerId, IncidentId, NodeId, Person, Term};
use tanist_model::operator::{NotFound, OperatorResponse, RequestBody, RequestRefusal};
use tanist_model::plan::Risk;
use tanist_model::record::DecisionVerdict;
use tanist_model::time::LogTime;

fn auto() -> World {
    World::leading(Policy { mode: Mode::Auto, ..Policy::default() })
}

fn pause() -> RequestBody {
    RequestBody::Pause { reason: "a drill".parse().unwrap() }
}

#[test]
fn repeated_command_is_carried_out_once() {
    let mut world = auto();
    world.request_body(7, pause());
    assert!(world.answers.is_empty(), "{:?}", world.answers);
    world.commit();
    assert!(matches!(world.answers[..], [(7, OperatorResponse::Done { record: Some(_), .. })]), "{:?}", world.answers);
    let (head, records) = (world.controller.state().head, world.records.len());
    world.request_body(7, pause());
    world.commit();
    assert!(matches!(world.answers[1], (7, OperatorResponse::Done { record: None, .. })), "{:?}", world.answers);
    assert_eq!((world.controller.state().head, world.records.len()), (head, records));
    world.request_body(8, pause());
    world.commit();
    assert_eq!(world.records.len(), records + 1);
}

#[test]
fn assistant_can_withdraw_its_suggestion() {
    let mut world = auto();
    let request = ChangeRequest::Setting {
        topic: "t1".parse().unwrap(),
        name: "compression.type".to_owned(),
        value: Some("zstd".to_owned()),
        internal: false,
    };
    let suggest = || RequestBody::Change(ChangeCommand::Suggest { request: request.clone() });
    world.request_body(1, suggest());
    world.commit();
    world.request_body(2, suggest());
    world.commit();
    let changes = &world.controller.state().changes;
    assert_eq!(changes.len(), 1, "the same suggestion is recorded only once");
    let change = *changes.keys().next().unwrap();
    let withdraw = || RequestBody::Change(ChangeCommand::Withdraw { change });
    world.request_body(3, withdraw());
    world.commit();
    assert!(matches!(world.controller.state().changes[&change].status, ChangeStatus::Rejected { .. }));
    world.request_body(4, withdraw());
    world.commit();
    let (_, last) = world.answers.last().unwrap();
    assert_eq!(*last, OperatorResponse::Refused(RequestRefusal::NotSuggested { change }));
}

#[test]
fn assistant_cannot_fill_the_audit_log_with_suggestions() {
    let mut world = auto();
    let refused = OperatorResponse::Refused(RequestRefusal::Change(ChangeRefusal::TooManySuggestions));
    let request = ChangeRequest::Setting {
        topic: "t1".parse().unwrap(),
        name: "compression.type".to_owned(),
        value: Some("zstd".to_owned()),
        internal: false,
    };
    let mut suggest = |number: u64| {
        let request = request.clone();
        world.request_body(2 * number, RequestBody::Change(ChangeCommand::Suggest { request }));
        world.commit();
        let answer = world.answers.last().unwrap().1.clone();
        if let Some(change) = world.controller.state().changes.keys().last().copied() {
            world.request_body(2 * number + 1, RequestBody::Change(ChangeCommand::Withdraw { change }));
            world.commit();
        }
        answer
    };
    for number in 0..20 {
        assert!(matches!(suggest(1 + number), OperatorResponse::Change(_)), "suggestion {number}");
    }
    assert_eq!(suggest(21), refused);
}

#[test]
fn change_of_an_assistant_waits_for_a_person() {
    let mut world = auto();
    let request = |value: &str| ChangeRequest::Setting {
        topic: "t1".parse().unwrap(),
        name: "compression.type".to_owned(),
        value: Some(value.to_owned()),
        internal: false,
    };
    world.request_body(1, RequestBody::Change(ChangeCommand::Suggest { request: request("zstd") }));
    world.commit();
    world.pass(Duration::from_secs(1));
    world.commit();
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    let changes = &world.controller.state().changes;
    let (id, change) = changes.first_key_value().expect("the suggestion is recorded");
    assert!(matches!(change.status, ChangeStatus::AwaitingApproval { .. }), "{:?}", change.status);

    let change = *id;
    world.request_body(2, RequestBody::Change(ChangeCommand::Approve { change }));
    world.commit();
    world.pass(Duration::from_secs(1));
    world.commit();
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);

    // The same request of a person starts at once, because it is quick to undo.
    let mut world = auto();
    world.request_body(1, RequestBody::Change(ChangeCommand::Propose { request: request("zstd") }));
    world.commit();
    assert!(world.controller.state().changes.values().all(|change| change.status == ChangeStatus::Running));
}

#[test]
fn pause_lasts_until_resume() {
    let mut world = auto();
    world.request_body(1, pause());
    world.commit();
    world.kill();
    world.commit();
    world.pass(Duration::from_secs(1));
    world.commit();
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    assert!(world.decisions().iter().all(|decision| matches!(decision.verdict, DecisionVerdict::DoNothing(_))));
    world.request_body(2, RequestBody::Resume);
    world.commit();
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);
}

/// Returns a world in which Kafka copies a replica for the change.
fn copying(id: ChangeId) -> World {
    let mut world = auto();
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    let moved = ReplicaChange { partition: partition(0), from: ids(&[1, 2]), to: ids(&[1, 2, 3]) };
    let plan = ChangePlan {
        request: ChangeRequest::Replicas { topic: "t1".parse().unwrap(), count: 3, internal: false },
        risk: Risk::Costly,
        steps: vec![ChangeStep::Reassign { partitions: vec![moved] }],
        finally: Some(ChangeStep::ChangeSettings { settings: Vec::new() }),
        preview: ChangePreview::default(),
        warnings: Vec::new(),
    };
    let change = Change::new(Arc::new(plan), Person("ada".to_owned()), 0, 0, LogTime::default());
    let mut state = world.controller.state().clone();
    state.changes.insert(id, Change { steps_done: 1, needs_cleanup: true, ..change });
    world.topology.partitions.get_mut(&partition(0)).unwrap().reassigning = true;
    world.report_topology();
    world.install(state);
    world.event(Event::Role(NodeRole::Follower { leader: NodeId(2), term: Term(4) }));
    world.event(Event::Role(NodeRole::Leader(Term(5))));
    world.commit();
    world
}

#[test]
fn pause_does_not_hide_that_kafka_copies_data() {
    let id = ChangeId(IncidentId(2));
    let mut world = copying(id);
    world.request_body(1, pause());
    world.commit();
    let command = ChangeCommand::Pause { change: id, reason: "a drill".parse().unwrap() };
    world.request_body(2, RequestBody::Change(command));
    world.commit();
    let [(1, OperatorResponse::Done { copying, .. }), (2, OperatorResponse::Change(view))] = &world.answers[..] else {
        panic!("{:?}", world.answers)
    };
    assert_eq!((*copying, &view.summary.waits), (Some(id), &Some(ChangeWait::TanistPaused)));
    assert!(world.sent.is_empty(), "{:?}", world.sent);
}

#[test]
fn command_outcome_is_unknown_if_the_node_stops_leading() {
    let mut deposed = auto();
    deposed.request_body(1, pause());
    deposed.event(Event::Role(NodeRole::Follower { leader: NodeId(2), term: Term(4) }));
    assert!(matches!(deposed.answers[..], [(1, OperatorResponse::OutcomeUnknown)]), "{:?}", deposed.answers);

    let mut replaced = auto();
    replaced.request_body(1, pause());
    replaced.install(State::default());
    assert!(matches!(replaced.answers[..], [(1, OperatorResponse::OutcomeUnknown)]), "{:?}", replaced.answers);
    assert!(matches!(replaced.controller.role(), NodeRole::Leaderless(_)));
}

#[test]
fn follower_names_the_leader_instead_of_running_a_command() {
    let mut world = auto();
    world.event(Event::Role(NodeRole::Follower { leader: NodeId(2), term: Term(4) }));
    world.request_body(1, pause());
    assert!(
        matches!(world.answers[..], [(1, OperatorResponse::NotLeader { leader: NodeId(2) })]),
        "{:?}",
        world.answers
    );
}

#[test]
fn maintenance_can_be_extended_and_ended_early() {
    let begin = |broker: i32, seconds: u64| RequestBody::BeginMaintenance {
        brokers: [BrokerId(broker)].into(),
        lasts: Duration::from_secs(seconds),
        reason: "new disks".parse().unwrap(),
    };
    let end = |broker: i32| RequestBody::EndMaintenance { brokers: [BrokerId(broker)].into() };
    let mut world = auto();
    for (id, body) in [begin(1, 60), begin(1, 7200), begin(2, 60), end(2), end(2), begin(9, 60)].into_iter().enumerate()
    {
        world.request_body(u64::try_from(id).unwrap(), body);
        world.commit();
    }
    let brokers = |answer: &OperatorResponse| match answer {
        OperatorResponse::Maintenance(all) => format!("{:?}", all.keys().map(|id| id.0).collect::<Vec<_>>()),
        OperatorResponse::NotFound(NotFound::Maintenance(broker)) => format!("{broker} is not in maintenance"),
        OperatorResponse::NotFound(NotFound::FailureTarget { target, .. }) => format!("{target} does not exist"),
        other => format!("{other:?}"),
    };
    let answers: Vec<String> = world.answers.iter().map(|(_, answer)| brokers(answer)).collect();
    assert_eq!(answers, ["[1]", "[1]", "[1, 2]", "[1]", "b2 is not in maintenance", "b9 does not exist"]);
    world.pass(Duration::from_secs(100));
    world.answers.clear();
    world.request_body(9, RequestBody::Maintenance);
    assert_eq!(brokers(&world.answers[0].1), "[1]");
}

#[test]
fn pause_file_still_counts_if_its_node_stops_answering() {
    for file in [PauseFile::Present, PauseFile::Unreadable] {
        let mut world = auto();
        world.files.insert(NodeId(3), file);
        world.pass(Duration::from_millis(250));
        world.commit();
        assert_eq!(world.kinds().last(), Some(&"pause file"));
        assert_eq!(world.controller.state().pause_files, [(NodeId(3), file)].into());
        // Reports are kept for less time than this.
        world.silent.insert(NodeId(3));
        world.kill();
        world.peers_say(GONE);
        world.pass(Duration::from_secs(15));
        world.commit();
        world.request_body(1, RequestBody::Resume);
        let refusal = OperatorResponse::Refused(RequestRefusal::PausedByFile { node: NodeId(3) });
        assert_eq!(world.answers, [(1, refusal)]);
        assert!(world.sent.is_empty(), "{:?}", world.sent);
        world.silent.clear();
        world.files.clear();
        world.pass(Duration::from_millis(500));
        world.commit();
        assert_eq!(world.kinds().iter().filter(|kind| **kind == "pause file").count(), 2);
        assert!(world.controller.state().pause_files.is_empty());
        assert_eq!(world.sent.len(), 1, "{:?}", world.sent);
    }
}
