//! Approving and rejecting plans.

use std::time::Duration;

use super::world::{TERM, VICTIM, World};
use crate::control::event::{Event, NodeRole, PauseFile};
use crate::decide::policy::{ActPolicy, Mode, Policy};
use tanist_model::ids::{NodeId, Person, RequestId, Term};
use tanist_model::operator::{NotFound, OperatorRequest, OperatorResponse, RequestBody, RequestRefusal};
use tanist_model::plan::PlanDigest;
use tanist_model::record::{Body, Withdrawal};
use tanist_model::ruling::Objection;

const STANDS_FOR: Duration = Duration::from_secs(3);

impl World {
    /// Sends an operator's request. Its ID is also the ticket.
    pub(super) fn request_body(&mut self, id: u64, body: RequestBody) {
        self.ask_as("ada", id, body);
    }

    pub(super) fn ask_as(&mut self, person: &str, id: u64, body: RequestBody) {
        let request = OperatorRequest { id: RequestId(id), by: Person(person.to_owned()), body };
        self.event(Event::OperatorAsked { ticket: id, request });
    }
}

fn policy(mode: Mode) -> Policy {
    let action = ActPolicy { approval_expires: STANDS_FOR, ..ActPolicy::default() };
    Policy { mode, act: action, ..Policy::default() }
}

/// The broker was killed, and the plan waits for approval.
fn awaiting_approval() -> (World, PlanDigest) {
    let mut world = World::leading(policy(Mode::Approve));
    world.kill();
    world.commit();
    assert_eq!(pending_approvals(&world), [], "the failure is not classified yet");
    world.pass(Duration::from_secs(1));
    world.commit();
    let [plan] = pending_approvals(&world)[..] else { panic!("{:?}", world.kinds()) };
    (world, plan)
}

fn pending_approvals(world: &World) -> Vec<PlanDigest> {
    world.controller.state().pending_approvals.keys().copied().collect()
}

/// The plans that were withdrawn without a new one.
fn withdrawn(world: &World) -> Vec<PlanDigest> {
    let superseded = Withdrawal::Superseded { by: None };
    let plan = |body: &Body| {
        let Body::Withdrawn { plan, why } = body else { return None };
        (*why == superseded).then_some(*plan)
    };
    world.records.iter().filter_map(|record| plan(&record.body)).collect()
}

fn approve(plan: PlanDigest) -> RequestBody {
    RequestBody::Approve { digest: plan.to_string().parse().unwrap() }
}

fn reject(plan: PlanDigest) -> RequestBody {
    RequestBody::Reject { digest: plan.to_string().parse().unwrap(), reason: "not today".parse().unwrap() }
}

#[test]
fn approved_plan_runs() {
    let (mut world, plan) = awaiting_approval();
    world.request_body(1, approve(plan));
    assert!(world.sent.is_empty() && world.answers.is_empty());
    world.commit();
    assert!(
        matches!(world.answers[..], [(1, OperatorResponse::Done { record: Some(_), plan: Some(done), .. })] if done == plan)
    );
    assert_eq!(world.sent.len(), 1);
    let kinds = world.kinds();
    assert_eq!(kinds.iter().filter(|kind| ["approved", "decided"].contains(kind)).count(), 3, "{kinds:?}");
    assert_eq!(pending_approvals(&world), []);
}

#[test]
fn expired_plan_cannot_be_approved() {
    let (mut world, plan) = awaiting_approval();
    // The expiry is not recorded yet.
    world.skip(STANDS_FOR);
    world.request_body(1, approve(plan));
    world.pass(Duration::from_millis(250));
    world.commit();
    world.request_body(2, approve(plan));
    let expired = || OperatorResponse::Refused(RequestRefusal::Expired { plan });
    let withdrawn = |body: &Body| matches!(body, Body::Withdrawn { why: Withdrawal::Expired, .. });
    assert!(world.records.iter().any(|record| withdrawn(&record.body)), "{:?}", world.kinds());
    // While the broker is down, Tanist may ask again for approval of the same plan. The second request then answers
    // this new question.
    match world.answers.as_slice() {
        [(1, first)] => assert_eq!(*first, expired()),
        [(1, first), (2, second)] => assert_eq!((first, second), (&expired(), &expired())),
        other => panic!("{other:?}"),
    }
    assert!(world.sent.is_empty());
}

#[test]
fn approval_of_a_replaced_plan_names_the_new_plan() {
    let (mut world, plan) = awaiting_approval();
    for partition in world.topology.partitions.values_mut() {
        partition.isr.remove(&tanist_model::ids::BrokerId(2));
    }
    world.report_topology();
    world.request_body(1, approve(plan));
    world.commit();
    let [(1, OperatorResponse::Superseded { plan: meant, by: Some(by), difference })] = &world.answers[..] else {
        panic!("{:?}", world.answers)
    };
    assert_eq!(*meant, plan);
    assert_ne!(*by, plan);
    assert_eq!(difference.iter().map(|difference| difference.part.as_str()).collect::<Vec<_>>(), ["steps"]);
    assert!(world.sent.is_empty());
}

#[test]
fn approval_request_is_withdrawn_if_no_replica_can_lead() {
    let (mut world, plan) = awaiting_approval();
    for partition in world.topology.partitions.values_mut() {
        partition.isr = [VICTIM].into();
    }
    world.report_topology();
    world.pass(Duration::from_millis(250));
    world.commit();
    assert_eq!((pending_approvals(&world), withdrawn(&world)), (vec![], vec![plan]), "{:?}", world.kinds());
    world.request_body(1, approve(plan));
    let [(1, OperatorResponse::Superseded { by: None, .. })] = &world.answers[..] else {
        panic!("{:?}", world.answers)
    };
    assert!(world.sent.is_empty());
}

/// An approved plan has run, and the broker is back. `peers` tells how the other nodes see it.
fn moved_after_approval(peers: &'static str) -> World {
    let action = ActPolicy { failback_after: Duration::from_secs(2), ..ActPolicy::default() };
    let mut world = World::leading(Policy { mode: Mode::Approve, act: action, ..Policy::default() });
    world.kill();
    world.pass(Duration::from_secs(1));
    world.commit();
    world.request_body(1, approve(pending_approvals(&world)[0]));
    world.commit();
    world.live(Duration::from_secs(1));
    assert_eq!(world.outcomes().len(), 1, "{:?}", world.kinds());
    world.revive_as(peers);
    world
}

/// The broker is not stable yet.
const UNSTABLE: &str = "n2 sees b1 reachable 100ms\nn3 sees b1 reachable 100ms\n";

#[test]
fn failback_plan_is_withdrawn_if_broker_is_unstable_again() {
    let mut world = moved_after_approval("");
    world.live(Duration::from_secs(15));
    let [plan] = pending_approvals(&world)[..] else { panic!("{:?}", world.kinds()) };
    assert_eq!(withdrawn(&world), []);
    world.revive_as(UNSTABLE);
    world.pass(Duration::from_millis(250));
    world.commit();
    assert_eq!((pending_approvals(&world), withdrawn(&world)), (vec![], vec![plan]), "{:?}", world.kinds());
}

#[test]
fn undo_waits_for_approval_even_if_the_broker_is_unstable() {
    let mut world = moved_after_approval(UNSTABLE);
    let incident = *world.controller.state().incidents.keys().next().unwrap();
    world.request_body(2, RequestBody::Undo { incident });
    world.commit();
    assert!(matches!(world.answers[1], (2, OperatorResponse::PendingApproval { .. })), "{:?}", world.answers);
    world.live(Duration::from_secs(1));
    assert_eq!((pending_approvals(&world).len(), withdrawn(&world)), (1, vec![]), "{:?}", world.kinds());
}

#[test]
fn approval_while_tanist_is_paused_is_refused() {
    let (mut world, plan) = awaiting_approval();
    world.event(Event::PauseFile(PauseFile::Present));
    world.commit();
    world.request_body(1, approve(plan));
    world.commit();
    assert_eq!(world.answers, [(1, OperatorResponse::Refused(RequestRefusal::Held(vec![Objection::Paused])))]);
    assert!(world.sent.is_empty());
}

#[test]
fn rejected_plan_does_not_ask_for_approval_again() {
    let (mut world, plan) = awaiting_approval();
    world.request_body(1, reject(plan));
    world.commit();
    world.pass(Duration::from_secs(2));
    world.commit();
    assert!(matches!(world.answers[..], [(1, OperatorResponse::Done { record: Some(_), .. })]), "{:?}", world.answers);
    assert!(!pending_approvals(&world).contains(&plan), "{:?}", pending_approvals(&world));
    world.request_body(2, approve(plan));
    assert!(matches!(world.answers[1], (2, OperatorResponse::NotFound(NotFound::Plan(_)))), "{:?}", world.answers);
}

#[test]
fn observe_mode_refuses_approvals() {
    let mut world = World::leading(policy(Mode::Observe));
    world.request_body(1, RequestBody::Approve { digest: "abcdef".parse().unwrap() });
    assert_eq!(world.answers, [(1, OperatorResponse::Refused(RequestRefusal::ObserveOnly))]);
}

/// A plan that needs the approval of two people.
fn needing_two() -> (World, PlanDigest) {
    let (mut world, plan) = awaiting_approval();
    let mut state = world.controller.state().clone();
    state.pending_approvals.get_mut(&plan).unwrap().approvals_required = 2;
    world.install(state);
    world.event(Event::Role(NodeRole::Follower { leader: NodeId(2), term: Term(TERM.0 + 1) }));
    world.event(Event::Role(NodeRole::Leader(Term(TERM.0 + 2))));
    world.commit();
    assert_eq!(pending_approvals(&world), [plan], "{:?}", world.kinds());
    (world, plan)
}

#[test]
fn second_approval_must_come_from_another_person() {
    let (mut world, plan) = needing_two();
    world.ask_as("ada", 1, approve(plan));
    world.commit();
    assert_eq!(world.answers, [(1, OperatorResponse::MoreApprovalsNeeded { plan, missing: 1 })]);
    world.ask_as("ada", 2, approve(plan));
    let again = RequestRefusal::AlreadyApproved { by: Person("ada".to_owned()) };
    assert_eq!(world.answers[1], (2, OperatorResponse::Refused(again)));
    assert!(world.sent.is_empty());
    world.ask_as("bob", 3, approve(plan));
    world.commit();
    assert!(matches!(world.answers[2], (3, OperatorResponse::Done { .. })), "{:?}", world.answers);
    assert_eq!(world.sent.len(), 1);
}

#[test]
fn simultaneous_approvals_both_count() {
    let (mut two, plan) = needing_two();
    two.ask_as("ada", 1, approve(plan));
    two.ask_as("bob", 2, approve(plan));
    two.commit();
    assert!(
        matches!(
            two.answers[..],
            [(1, OperatorResponse::MoreApprovalsNeeded { .. }), (2, OperatorResponse::Done { .. })]
        ),
        "{:?}",
        two.answers
    );
    assert_eq!(two.sent.len(), 1);

    let (mut one, plan) = awaiting_approval();
    one.ask_as("ada", 1, approve(plan));
    one.ask_as("bob", 2, approve(plan));
    one.commit();
    assert_eq!((one.sent.len(), one.answers.len()), (1, 2), "{:?}", one.answers);
    assert!(matches!(one.answers[0], (1, OperatorResponse::Done { .. })), "{:?}", one.answers);
    assert!(!matches!(one.answers[1], (2, OperatorResponse::Done { .. })), "{:?}", one.answers);
}

#[test]
fn waiting_commands_are_answered_if_the_node_stops_leading() {
    let (mut world, plan) = awaiting_approval();
    world.ask_as("ada", 1, reject(plan));
    world.ask_as("bob", 2, approve(plan));
    world.event(Event::Role(NodeRole::Leaderless(Term(TERM.0 + 1))));
    let mut answers = world.answers.clone();
    answers.sort_by_key(|(ticket, _)| *ticket);
    assert_eq!(answers, [(1, OperatorResponse::OutcomeUnknown), (2, OperatorResponse::OutcomeUnknown)]);
}

#[test]
fn record_of_another_operator_does_not_confirm_a_command() {
    let pause = || RequestBody::Pause { reason: "a drill".parse().unwrap() };
    let mut world = World::leading(policy(Mode::Auto));
    world.ask_as("bob", 1, pause());
    let bobs = std::mem::take(&mut world.proposed);
    // The leader stops waiting for this record, but Raft commits it later.
    world.pass(Duration::from_secs(11));
    world.proposed.clear();
    world.ask_as("ada", 2, pause());
    world.proposed = bobs;
    world.commit_once();
    assert!(
        matches!(world.answers[..], [(1, OperatorResponse::Done { .. }), (2, OperatorResponse::OutcomeUnknown)]),
        "{:?}",
        world.answers
    );
}
