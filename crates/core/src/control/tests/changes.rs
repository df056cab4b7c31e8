//! Requested changes are planned outside of the controller.

use std::time::Duration;

use super::world::World;
use crate::control::LlmReview;
use crate::control::event::{Event, NodeRole};
use crate::decide::fixture::PLAIN;
use crate::decide::policy::{Mode, Policy};
use tanist_model::change::{BalanceGoal, ChangeCommand, ChangeId, ChangeRefusal, ChangeRequest, ChangeStatus};
use tanist_model::ids::{NodeId, Term};
use tanist_model::operator::{OperatorResponse, RequestBody, RequestRefusal};
use tanist_model::review::{ModelReply, ReviewAnswer, ReviewVerdict};

impl World {
    fn ask_about_change(&mut self, id: u64, command: ChangeCommand) {
        self.request_body(id, RequestBody::Change(command));
    }

    /// Returns the status of the only change.
    fn change(&self) -> (ChangeId, ChangeStatus) {
        let changes: Vec<_> = self.controller.state().changes.iter().collect();
        let [(id, change)] = changes[..] else { panic!("{changes:?}") };
        (*id, change.status.clone())
    }

    fn move_partition(&mut self) {
        for partition in self.topology.partitions.values_mut() {
            partition.replicas.rotate_left(1);
        }
        self.report_topology();
    }
}

fn leading(mode: Mode) -> World {
    let mut world = World::leading(Policy { mode, ..Policy::default() });
    world.holds_plans = true;
    world
}

fn balance() -> ChangeRequest {
    ChangeRequest::Balance { what: BalanceGoal::Leaders, bytes_max: None }
}

#[test]
fn change_is_recorded_once_its_plan_is_made() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::Propose { request: balance() });
    world.commit();
    assert!(world.answers.is_empty() && world.controller.state().changes.is_empty());
    world.plan();
    world.commit();
    let (id, status) = world.change();
    assert!(matches!(status, ChangeStatus::AwaitingApproval { .. }), "{status:?}");
    // An approval plans the request again, because a setting may have become dangerous meanwhile.
    world.ask_about_change(2, ChangeCommand::Approve { change: id });
    assert_eq!(world.answers.len(), 1);
    world.plan();
    world.commit();
    assert_eq!(world.change(), (id, ChangeStatus::Running));
    assert!(world.answers.iter().all(|(_, answer)| matches!(answer, OperatorResponse::Change(_))));
}

#[test]
fn automatic_change_waits_for_a_person_if_the_model_doubts_it() {
    for (verdict, waits) in [(ReviewVerdict::Approve, false), (ReviewVerdict::Veto, true)] {
        let review = LlmReview::On { timeout: Duration::from_secs(10) };
        let mut world = World::leading_of(PLAIN, Policy { mode: Mode::Auto, ..Policy::default() }, review);
        let (topic, name, value) = ("t1".parse().unwrap(), "compression.type".to_owned(), Some("zstd".to_owned()));
        let request = ChangeRequest::Setting { topic, name, value, internal: false };
        world.ask_about_change(1, ChangeCommand::Propose { request });
        world.live(Duration::from_secs(2));
        assert!(world.decisions().is_empty(), "{:?}", world.kinds());
        world.review(ReviewAnswer::Valid(ModelReply { because: Vec::new(), verdict, comment: String::new() }));
        world.live(Duration::from_secs(2));
        assert_eq!(world.decisions().is_empty(), waits, "{:?}", world.kinds());
        let change = &world.controller.state().changes[&world.change().0];
        assert_eq!(change.approvals_needed, u8::from(waits));
    }
}

#[test]
fn harmful_setting_waits_for_an_approval_in_mode_auto() {
    for (name, value, waits) in [("compression.type", "zstd", false), ("min.insync.replicas", "3", true)] {
        let mut world = leading(Mode::Auto);
        let (topic, name, value) = ("t1".parse().unwrap(), name.to_owned(), Some(value.to_owned()));
        let request = ChangeRequest::Setting { topic, name, value, internal: false };
        world.ask_about_change(1, ChangeCommand::Propose { request });
        world.plan();
        world.commit();
        let (_, status) = world.change();
        assert_eq!(matches!(status, ChangeStatus::AwaitingApproval { .. }), waits, "{status:?}");
    }
}

#[test]
fn repeated_request_returns_the_same_change() {
    let mut world = leading(Mode::Approve);
    for _ in 0..2 {
        world.ask_about_change(1, ChangeCommand::Propose { request: balance() });
        world.plan();
        world.commit();
    }
    let (id, _) = world.change();
    let found: Vec<_> = world.answers.iter().map(|(_, answer)| answer).collect();
    let [OperatorResponse::Change(first), OperatorResponse::Change(second)] = found[..] else { panic!("{found:?}") };
    assert_eq!([first.summary.id, second.summary.id], [Some(id); 2]);
}

#[test]
fn failover_does_not_wait_for_a_plan() {
    let mut world = leading(Mode::Auto);
    world.ask_about_change(1, ChangeCommand::Propose { request: balance() });
    world.kill();
    world.commit();
    world.pass(Duration::from_secs(1));
    world.commit();
    assert!(!world.sent.is_empty() && world.answers.is_empty(), "{:?}", world.kinds());
}

#[test]
fn outdated_plan_is_not_recorded() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::Propose { request: balance() });
    world.move_partition();
    world.plan();
    world.commit();
    let changed = OperatorResponse::Refused(RequestRefusal::Change(ChangeRefusal::ClusterChanged));
    assert_eq!(world.answers, [(1, changed)]);
    assert!(world.controller.state().changes.is_empty());
}

#[test]
fn outdated_change_is_replaced_when_it_is_approved() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::Propose { request: balance() });
    world.plan();
    world.commit();
    let (id, _) = world.change();
    world.move_partition();
    world.ask_about_change(2, ChangeCommand::Approve { change: id });
    world.plan();
    world.commit();
    let changes = &world.controller.state().changes;
    assert_eq!(changes[&id].status, ChangeStatus::OutOfDate { why: ChangeRefusal::ClusterChanged });
    assert_eq!(changes.values().next_back().and_then(|new| new.replaces), Some(id));
    let (_, OperatorResponse::Change(answer)) = &world.answers[1] else { panic!("{:?}", world.answers) };
    let (_, old_plan) = answer.replaces.as_ref().unwrap();
    assert_ne!(*old_plan, answer.plan);
}

#[test]
fn node_that_stops_leading_passes_the_request_on() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::Propose { request: balance() });
    world.ask_about_change(2, ChangeCommand::Preview { request: balance() });
    world.event(Event::Role(NodeRole::Follower { leader: NodeId(2), term: Term(4) }));
    world.plan();
    let [(1, OperatorResponse::NotLeader { leader: NodeId(2) }), (2, OperatorResponse::Change(preview))] =
        &world.answers[..]
    else {
        panic!("{:?}", world.answers)
    };
    assert_eq!(preview.summary.id, None);
}
