//! Operators' commands and their answers: pauses, maintenance, suggestions, and the approval of
//! plans.

use std::sync::Arc;
use std::time::Duration;

use super::fixtures::{
    FOLLOWER, GONE, UNSTABLE, approve, auto, begin_maintenance, in_mode, pause, quick_failback,
    recover, topic_setting,
};
use super::world::{TERM, VICTIM, World};
use crate::event::{Event, NodeRole, PauseFile};
use crate::state::State;
use tanist_failover::fixture::partition;
use tanist_failover::policy::{ActPolicy, Mode, Policy};
use tanist_model::answer::change::ChangeWait;
use tanist_model::answer::response::{NotFound, OperatorResponse, RequestRefusal};
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::audit::record::{Body, Withdrawal};
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId, NodeId, Person, Term};
use tanist_model::basics::risk::Risk;
use tanist_model::basics::time::LogTime;
use tanist_model::change::plan::{ChangePlan, ChangePreview, ChangeStep, ReplicaChange};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::plan::PlanDigest;
use tanist_model::failover::ruling::Objection;
use tanist_model::operator::request::RequestBody;

fn compression() -> ChangeRequest {
    topic_setting("compression.type", "zstd")
}

#[test]
fn repeated_command_is_carried_out_once() {
    let mut world = auto();
    world.request_body(7, pause());
    assert!(world.answers.is_empty(), "{:?}", world.answers);
    world.commit();
    assert!(
        matches!(
            world.answers[..],
            [(
                7,
                OperatorResponse::Done {
                    record: Some(_),
                    ..
                }
            )]
        ),
        "{:?}",
        world.answers
    );

    let head = world.controller.state().head;
    let records = world.records.len();
    world.request_and_commit(7, pause());
    assert!(
        matches!(
            world.answers[1],
            (7, OperatorResponse::Done { record: None, .. })
        ),
        "{:?}",
        world.answers
    );

    assert_eq!(
        (world.controller.state().head, world.records.len()),
        (head, records)
    );
    world.request_and_commit(8, pause());
    assert_eq!(world.records.len(), records + 1);
}

#[test]
fn assistant_can_withdraw_its_suggestion() {
    let mut world = auto();
    let suggest = || {
        RequestBody::Change(ChangeCommand::Suggest {
            request: compression(),
            reason: None,
        })
    };
    world.request_and_commit(1, suggest());
    world.request_and_commit(2, suggest());
    let changes = &world.controller.state().changes;
    assert_eq!(
        changes.len(),
        1,
        "the same suggestion is recorded only once"
    );

    let change = *changes.keys().next().unwrap();
    let withdraw = || RequestBody::Change(ChangeCommand::Withdraw { change });
    world.request_and_commit(3, withdraw());
    assert!(matches!(
        world.controller.state().changes[&change].status,
        ChangeStatus::Rejected { .. }
    ));
    world.request_and_commit(4, withdraw());
    let (_, last) = world.answers.last().unwrap();
    assert_eq!(
        *last,
        OperatorResponse::Refused(RequestRefusal::NotSuggested { change })
    );
}

#[test]
fn assistant_cannot_fill_the_audit_log_with_suggestions() {
    let mut world = auto();
    let refused =
        OperatorResponse::Refused(RequestRefusal::Change(ChangeRefusal::TooManySuggestions));
    let mut suggest = |number: u64| {
        world.request_and_commit(
            2 * number,
            RequestBody::Change(ChangeCommand::Suggest {
                request: compression(),
                reason: None,
            }),
        );
        let answer = world.answers.last().unwrap().1.clone();
        if let Some(change) = world.controller.state().changes.keys().last().copied() {
            world.request_and_commit(
                2 * number + 1,
                RequestBody::Change(ChangeCommand::Withdraw { change }),
            );
        }

        answer
    };

    for number in 0..20 {
        assert!(
            matches!(suggest(1 + number), OperatorResponse::Change(_)),
            "suggestion {number}"
        );
    }

    assert_eq!(suggest(21), refused);
}

#[test]
fn change_of_an_assistant_waits_for_a_person() {
    let mut world = auto();
    world.request_and_commit(
        1,
        RequestBody::Change(ChangeCommand::Suggest {
            request: compression(),
            reason: None,
        }),
    );
    world.pass_and_commit(Duration::from_secs(1));
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    let changes = &world.controller.state().changes;
    let (id, change) = changes
        .first_key_value()
        .expect("the suggestion is recorded");
    assert!(
        matches!(change.status, ChangeStatus::AwaitingApproval { .. }),
        "{:?}",
        change.status
    );

    let change = *id;
    world.request_and_commit(
        2,
        RequestBody::Change(ChangeCommand::Approve {
            change,
            reason: None,
        }),
    );
    world.pass_and_commit(Duration::from_secs(1));
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);

    // The same request of a person starts at once, because it is quick to undo.
    let mut world = auto();
    world.request_and_commit(
        1,
        RequestBody::Change(ChangeCommand::propose(compression())),
    );
    assert!(
        world
            .controller
            .state()
            .changes
            .values()
            .all(|change| change.status == ChangeStatus::Running)
    );
}

#[test]
fn pause_lasts_until_resume() {
    let mut world = auto();
    world.request_and_commit(1, pause());
    world.kill_and_commit();
    world.pass_and_commit(Duration::from_secs(1));
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    assert!(
        world
            .decisions()
            .iter()
            .all(|decision| matches!(decision.verdict, DecidedAction::DoNothing(_)))
    );

    world.request_and_commit(2, RequestBody::Resume);
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);
}

/// Returns a world in which Kafka moves a replica for the change.
fn reassigning(id: ChangeId) -> World {
    let mut world = auto();
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    let moved = ReplicaChange {
        partition: partition(0),
        from: ids(&[1, 2]),
        to: ids(&[1, 2, 3]),
    };
    let plan = ChangePlan {
        request: ChangeRequest::Replicas {
            topic: "t1".parse().unwrap(),
            count: 3,
            internal: false,
        },
        risk: Risk::Costly,
        steps: vec![ChangeStep::Reassign {
            partitions: vec![moved],
        }],
        finally: Some(ChangeStep::ChangeSettings {
            settings: Vec::new(),
        }),
        preview: ChangePreview::default(),
        warnings: Vec::new(),
    };

    let change = Change::new(
        Arc::new(plan),
        Person("ada".to_owned()).into(),
        0,
        0,
        LogTime::default(),
    );
    let mut state = world.controller.state().clone();
    state.changes.insert(
        id,
        Change {
            steps_done: 1,
            needs_cleanup: true,
            ..change
        },
    );

    world
        .metadata
        .partitions
        .get_mut(&partition(0))
        .unwrap()
        .reassigning = true;
    world.report_metadata();
    world.install(state);
    world.event(Event::Role(FOLLOWER));
    world.event(Event::Role(NodeRole::Leader(Term(5))));
    world.commit();
    world
}

#[test]
fn pause_does_not_hide_that_kafka_moves_data() {
    let id = ChangeId(IncidentId(2));
    let mut world = reassigning(id);
    world.request_and_commit(1, pause());
    let command = ChangeCommand::Pause {
        change: id,
        reason: "a drill".parse().unwrap(),
    };
    world.request_and_commit(2, RequestBody::Change(command));
    let [
        (1, OperatorResponse::Done { reassigning, .. }),
        (2, OperatorResponse::Change(view)),
    ] = &world.answers[..]
    else {
        panic!("{:?}", world.answers)
    };

    assert_eq!(
        (*reassigning, &view.summary.waits),
        (Some(id), &Some(ChangeWait::TanistPaused))
    );
    assert!(world.sent.is_empty(), "{:?}", world.sent);
}

#[test]
fn command_outcome_is_unknown_if_the_node_stops_leading() {
    let mut deposed = auto();
    deposed.request_body(1, pause());
    deposed.event(Event::Role(FOLLOWER));
    assert!(
        matches!(deposed.answers[..], [(1, OperatorResponse::OutcomeUnknown)]),
        "{:?}",
        deposed.answers
    );

    let mut replaced = auto();
    replaced.request_body(1, pause());
    replaced.install(State::default());
    assert!(
        matches!(
            replaced.answers[..],
            [(1, OperatorResponse::OutcomeUnknown)]
        ),
        "{:?}",
        replaced.answers
    );

    assert!(matches!(
        replaced.controller.role(),
        NodeRole::Leaderless(_)
    ));
}

#[test]
fn follower_names_the_leader_instead_of_running_a_command() {
    let mut world = auto();
    world.event(Event::Role(FOLLOWER));
    world.request_body(1, pause());
    assert!(
        matches!(
            world.answers[..],
            [(1, OperatorResponse::NotTrioLeader { leader: NodeId(2) })]
        ),
        "{:?}",
        world.answers
    );
}

#[test]
fn maintenance_can_be_extended_and_ended_early() {
    let begin = |broker, seconds| begin_maintenance(BrokerId(broker), seconds);
    let end = |broker: i32| RequestBody::EndMaintenance {
        brokers: [BrokerId(broker)].into(),
    };
    let mut world = auto();
    for (id, body) in [
        begin(1, 60),
        begin(1, 7200),
        begin(2, 60),
        end(2),
        end(2),
        begin(9, 60),
    ]
    .into_iter()
    .enumerate()
    {
        world.request_and_commit(u64::try_from(id).unwrap(), body);
    }

    let brokers = |answer: &OperatorResponse| match answer {
        OperatorResponse::Maintenance(all) => {
            format!("{:?}", all.keys().map(|id| id.0).collect::<Vec<_>>())
        }
        OperatorResponse::NotFound(NotFound::Maintenance(broker)) => {
            format!("{broker} is not in maintenance")
        }
        OperatorResponse::NotFound(NotFound::FailureTarget { target, .. }) => {
            format!("{target} does not exist")
        }
        other => format!("{other:?}"),
    };

    let answers: Vec<String> = world
        .answers
        .iter()
        .map(|(_, answer)| brokers(answer))
        .collect();
    assert_eq!(
        answers,
        [
            "[1]",
            "[1]",
            "[1, 2]",
            "[1]",
            "b2 is not in maintenance",
            "b9 does not exist"
        ]
    );

    world.pass(Duration::from_secs(100));
    world.answers.clear();
    world.request_body(9, RequestBody::Maintenance);
    assert_eq!(brokers(&world.answers[0].1), "[1]");
}

#[test]
fn pause_file_still_counts_if_its_node_stops_responding() {
    for file in [PauseFile::Present, PauseFile::Unreadable] {
        let mut world = auto();
        world.files.insert(NodeId(3), file);
        world.pass_and_commit(Duration::from_millis(250));
        assert_eq!(world.kinds().last(), Some(&"pause file"));
        assert_eq!(
            world.controller.state().pause_files,
            [(NodeId(3), file)].into()
        );

        // n3 falls silent for longer than its reports are kept. Its pause file must still apply.
        world.silent.insert(NodeId(3));
        world.kill();
        world.peers_say(GONE);
        world.pass_and_commit(Duration::from_secs(15));
        world.request_body(1, RequestBody::Resume);
        let refusal = OperatorResponse::Refused(RequestRefusal::PausedByFile { node: NodeId(3) });
        assert_eq!(world.answers, [(1, refusal)]);
        assert!(world.sent.is_empty(), "{:?}", world.sent);
        world.silent.clear();
        world.files.clear();
        world.pass_and_commit(Duration::from_millis(500));
        assert_eq!(world.count("pause file"), 2);
        assert!(world.controller.state().pause_files.is_empty());
        assert_eq!(world.sent.len(), 1, "{:?}", world.sent);
    }
}

const STANDS_FOR: Duration = Duration::from_secs(3);

/// Returns a policy under which approvals expire soon.
fn impatient(mode: Mode) -> Policy {
    let action = ActPolicy {
        approval_expires: STANDS_FOR,
        ..ActPolicy::default()
    };
    Policy {
        mode,
        act: action,
        ..Policy::default()
    }
}

/// The broker was killed, and the plan waits for approval.
fn awaiting_approval() -> (World, PlanDigest) {
    let mut world = World::leading(impatient(Mode::Approve));
    world.kill_and_commit();
    assert_eq!(
        pending_approvals(&world),
        [],
        "the failure is not classified yet"
    );
    world.pass_and_commit(Duration::from_secs(1));
    let [plan] = pending_approvals(&world)[..] else {
        panic!("{:?}", world.kinds())
    };
    (world, plan)
}

fn pending_approvals(world: &World) -> Vec<PlanDigest> {
    world
        .controller
        .state()
        .pending_approvals
        .keys()
        .copied()
        .collect()
}

/// The plans that were withdrawn without a new one.
fn withdrawn(world: &World) -> Vec<PlanDigest> {
    world.find(|body| match body {
        Body::Withdrawn {
            plan,
            why: Withdrawal::Superseded { by: None },
        } => Some(*plan),
        _ => None,
    })
}

fn reject(plan: PlanDigest) -> RequestBody {
    RequestBody::Reject {
        digest: plan.to_string().parse().unwrap(),
        reason: "not today".parse().unwrap(),
    }
}

#[test]
fn approved_plan_runs() {
    let (mut world, plan) = awaiting_approval();
    world.request_body(1, approve(plan));
    assert!(world.sent.is_empty() && world.answers.is_empty());
    world.commit();
    assert!(matches!(
        world.answers[..],
        [(1, OperatorResponse::Done { record: Some(_), plan: Some(done), .. })] if done == plan
    ));
    assert_eq!(world.sent.len(), 1);
    let kinds = world.kinds();

    assert_eq!(
        kinds
            .iter()
            .filter(|kind| ["approved", "decided"].contains(kind))
            .count(),
        3,
        "{kinds:?}"
    );
    assert_eq!(pending_approvals(&world), []);
}

#[test]
fn expired_plan_cannot_be_approved() {
    let (mut world, plan) = awaiting_approval();
    // The expiry is not recorded yet.
    world.skip(STANDS_FOR);
    world.request_body(1, approve(plan));
    world.pass_and_commit(Duration::from_millis(250));
    world.request_body(2, approve(plan));
    let expired = || OperatorResponse::Refused(RequestRefusal::Expired { plan });
    let withdrawn = |body: &Body| {
        matches!(
            body,
            Body::Withdrawn {
                why: Withdrawal::Expired,
                ..
            }
        )
    };

    assert!(
        world.records.iter().any(|record| withdrawn(&record.body)),
        "{:?}",
        world.kinds()
    );

    // While the broker is down, Tanist may ask again for approval of the same plan. The second
    // request then answers this new question.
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
    for partition in world.metadata.partitions.values_mut() {
        partition
            .isr
            .remove(&tanist_model::basics::ids::BrokerId(2));
    }

    world.report_metadata();
    world.request_and_commit(1, approve(plan));
    let [
        (
            1,
            OperatorResponse::Superseded {
                plan: meant,
                by: Some(by),
                difference,
            },
        ),
    ] = &world.answers[..]
    else {
        panic!("{:?}", world.answers)
    };

    assert_eq!(*meant, plan);
    assert_ne!(*by, plan);
    assert_eq!(
        difference
            .iter()
            .map(|difference| difference.part.as_str())
            .collect::<Vec<_>>(),
        ["steps"]
    );

    assert!(world.sent.is_empty());
}

#[test]
fn approval_request_is_withdrawn_if_no_replica_can_lead() {
    let (mut world, plan) = awaiting_approval();
    for partition in world.metadata.partitions.values_mut() {
        partition.isr = [VICTIM].into();
    }

    world.report_metadata();
    world.pass_and_commit(Duration::from_millis(250));
    assert_eq!(
        (pending_approvals(&world), withdrawn(&world)),
        (vec![], vec![plan]),
        "{:?}",
        world.kinds()
    );
    world.request_body(1, approve(plan));
    let [(1, OperatorResponse::Superseded { by: None, .. })] = &world.answers[..] else {
        panic!("{:?}", world.answers)
    };

    assert!(world.sent.is_empty());
}

/// An approved plan has run, and the broker is back. `peers` tells how the other nodes see it.
fn moved_after_approval(peers: &'static str) -> World {
    let mut world = World::leading(quick_failback(Mode::Approve));
    world.kill();
    world.pass_and_commit(Duration::from_secs(1));
    world.request_and_commit(1, approve(pending_approvals(&world)[0]));
    world.live(Duration::from_secs(1));
    assert_eq!(world.outcomes().len(), 1, "{:?}", world.kinds());
    world.revive_as(peers);
    world
}

#[test]
fn failback_plan_is_withdrawn_if_broker_is_unstable_again() {
    let mut world = moved_after_approval("");
    world.live(Duration::from_secs(15));
    let [plan] = pending_approvals(&world)[..] else {
        panic!("{:?}", world.kinds())
    };

    assert_eq!(withdrawn(&world), []);
    world.revive_as(UNSTABLE);
    world.pass_and_commit(Duration::from_millis(250));
    assert_eq!(
        (pending_approvals(&world), withdrawn(&world)),
        (vec![], vec![plan]),
        "{:?}",
        world.kinds()
    );
}

#[test]
fn undo_waits_for_approval_even_if_the_broker_is_unstable() {
    let mut world = moved_after_approval(UNSTABLE);
    let incident = world.first_incident();
    world.request_and_commit(2, RequestBody::Undo { incident });
    assert!(
        matches!(
            world.answers[1],
            (2, OperatorResponse::PendingApproval { .. })
        ),
        "{:?}",
        world.answers
    );

    world.live(Duration::from_secs(1));
    assert_eq!(
        (pending_approvals(&world).len(), withdrawn(&world)),
        (1, vec![]),
        "{:?}",
        world.kinds()
    );
}

#[test]
fn approval_while_tanist_is_paused_is_refused() {
    let (mut world, plan) = awaiting_approval();
    world.event(Event::PauseFile(PauseFile::Present));
    world.commit();
    world.request_and_commit(1, approve(plan));
    assert_eq!(
        world.answers,
        [(
            1,
            OperatorResponse::Refused(RequestRefusal::Held(vec![Objection::Paused]))
        )]
    );
    assert!(world.sent.is_empty());
}

#[test]
fn rejected_plan_does_not_ask_for_approval_again() {
    let (mut world, plan) = awaiting_approval();
    world.request_and_commit(1, reject(plan));
    world.pass_and_commit(Duration::from_secs(2));
    assert!(
        matches!(
            world.answers[..],
            [(
                1,
                OperatorResponse::Done {
                    record: Some(_),
                    ..
                }
            )]
        ),
        "{:?}",
        world.answers
    );

    assert!(
        !pending_approvals(&world).contains(&plan),
        "{:?}",
        pending_approvals(&world)
    );
    world.request_body(2, approve(plan));
    assert!(
        matches!(
            world.answers[1],
            (2, OperatorResponse::NotFound(NotFound::Plan(_)))
        ),
        "{:?}",
        world.answers
    );
}

#[test]
fn observe_mode_refuses_approvals() {
    let mut world = World::leading(impatient(Mode::Observe));
    world.request_body(
        1,
        RequestBody::Approve {
            digest: "abcdef".parse().unwrap(),
            reason: None,
        },
    );
    assert_eq!(
        world.answers,
        [(1, OperatorResponse::Refused(RequestRefusal::ObserveOnly))]
    );
}

/// A plan that needs the approval of two people.
fn needing_two() -> (World, PlanDigest) {
    let (mut world, plan) = awaiting_approval();
    let mut state = world.controller.state().clone();
    state
        .pending_approvals
        .get_mut(&plan)
        .unwrap()
        .approvals_required = 2;
    world.install(state);
    world.event(Event::Role(NodeRole::Follower {
        leader: NodeId(2),
        term: Term(TERM.0 + 1),
    }));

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
    assert_eq!(
        world.answers,
        [(
            1,
            OperatorResponse::MoreApprovalsNeeded { plan, missing: 1 }
        )]
    );

    world.ask_as("ada", 2, approve(plan));
    let again = RequestRefusal::AlreadyApproved {
        by: Person("ada".to_owned()),
    };
    assert_eq!(world.answers[1], (2, OperatorResponse::Refused(again)));
    assert!(world.sent.is_empty());
    world.ask_as("bob", 3, approve(plan));
    world.commit();
    assert!(
        matches!(world.answers[2], (3, OperatorResponse::Done { .. })),
        "{:?}",
        world.answers
    );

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
            [
                (1, OperatorResponse::MoreApprovalsNeeded { .. }),
                (2, OperatorResponse::Done { .. })
            ]
        ),
        "{:?}",
        two.answers
    );

    assert_eq!(two.sent.len(), 1);

    let (mut one, plan) = awaiting_approval();
    one.ask_as("ada", 1, approve(plan));
    one.ask_as("bob", 2, approve(plan));
    one.commit();
    assert_eq!(
        (one.sent.len(), one.answers.len()),
        (1, 2),
        "{:?}",
        one.answers
    );

    assert!(
        matches!(one.answers[0], (1, OperatorResponse::Done { .. })),
        "{:?}",
        one.answers
    );
    assert!(
        !matches!(one.answers[1], (2, OperatorResponse::Done { .. })),
        "{:?}",
        one.answers
    );
}

#[test]
fn first_leader_keeps_approvals_if_it_is_elected_again() {
    let (mut world, plan) = awaiting_approval();
    world.event(Event::Role(NodeRole::Leaderless(TERM)));
    world.event(Event::Role(NodeRole::Leader(Term(TERM.0 + 1))));
    world.commit();

    let withdrawals = world.find(|body| match body {
        Body::Withdrawn { why, .. } => Some(why),
        _ => None,
    });
    assert!(withdrawals.is_empty(), "{withdrawals:?}");
    let state = world.controller.state();
    assert!(state.pending_approvals.contains_key(&plan));
}

#[test]
fn waiting_commands_are_answered_if_the_node_stops_leading() {
    let (mut world, plan) = awaiting_approval();
    world.ask_as("ada", 1, reject(plan));
    world.ask_as("bob", 2, approve(plan));
    world.event(Event::Role(NodeRole::Leaderless(Term(TERM.0 + 1))));
    let mut answers = world.answers.clone();
    answers.sort_by_key(|(ticket, _)| *ticket);
    assert_eq!(
        answers,
        [
            (1, OperatorResponse::OutcomeUnknown),
            (2, OperatorResponse::OutcomeUnknown)
        ]
    );
}

#[test]
fn record_of_another_operator_does_not_confirm_a_command() {
    let mut world = World::leading(impatient(Mode::Auto));
    world.ask_as("bob", 1, pause());
    let bobs = std::mem::take(&mut world.proposed);

    // Raft reports an unknown outcome for this audit record, but commits it later.
    world.event(Event::ProposalDropped);
    world.ask_as("ada", 2, pause());
    world.proposed = bobs;
    world.commit_once();
    assert!(
        matches!(
            world.answers[..],
            [
                (1, OperatorResponse::OutcomeUnknown),
                (2, OperatorResponse::OutcomeUnknown)
            ]
        ),
        "{:?}",
        world.answers
    );
}

#[test]
fn stuck_leader_answers_new_commands_at_once() {
    let mut world = World::leading(impatient(Mode::Auto));
    world.ask_as("bob", 1, pause());
    world.pass(Duration::from_secs(11));
    world.ask_as("ada", 2, pause());
    assert_eq!(world.answers, [(2, OperatorResponse::OutcomeUnknown)]);

    world.commit();
    let last = world.answers.last();
    assert!(matches!(last, Some((1, OperatorResponse::Done { .. }))));
}

#[test]
fn recovery_ends_plans_and_changes_that_await_approval() {
    let mut world = in_mode(Mode::Approve);
    let suggestion = ChangeCommand::Suggest {
        request: compression(),
        reason: None,
    };
    world.request_and_commit(1, RequestBody::Change(suggestion));
    world.kill_and_commit();
    world.peers_say(GONE);
    world.commit_for_seconds(3);
    assert!(!world.controller.state().pending_approvals.is_empty());

    recover(&mut world);
    let state = world.controller.state();
    assert!(state.pending_approvals.is_empty());
    let withdrawn = state.withdrawn_plans.back().unwrap();
    assert_eq!(withdrawn.reason, Withdrawal::TrioRecovered);

    let change = state.changes.values().next().unwrap();
    let why = ChangeRefusal::TrioRecovered;
    assert_eq!(change.status, ChangeStatus::OutOfDate { why });
}

#[test]
fn only_voter_is_paused_until_a_second_node_votes() {
    let mut world = auto();
    world.event(Event::RaftVoters(1));
    world.request_and_commit(1, RequestBody::Resume);
    let refusal = OperatorResponse::Refused(RequestRefusal::NoSecondNode);
    assert_eq!(world.answers, [(1, refusal)]);
    world.kill_and_commit();
    assert!(world.sent.is_empty(), "{:?}", world.sent);

    world.event(Event::RaftVoters(2));
    world.commit_for_seconds(1);
    assert!(!world.sent.is_empty());
}
