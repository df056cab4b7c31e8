//! Which steps are sent to Kafka, and how plans end.

use std::time::Duration;

use super::fixtures::{
    FOLLOWER, GONE, auto, begin_maintenance, failing_over, in_mode, pause, policy, record_of_n2,
};
use super::world::{TERM, VICTIM, World};
use crate::event::{Event, NodeRole, PauseFile, ReadBackResult, StepResult};
use tanist_failover::policy::{ActPolicy, Limits, Mode, PLAN_VALID_FOR, Policy};
use tanist_model::audit::chunk::to_entries;
use tanist_model::audit::record::Body;
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::ids::{BrokerId, Term};
use tanist_model::change::request::ChangeCommand;
use tanist_model::failover::broker_status::CoolDown;
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::fast_failover::{OpenRequest, RequestEnd};
use tanist_model::failover::observation::Fact;
use tanist_model::failover::outcome::{FailoverStage, OutcomeStatus, StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Candidate, CandidateResult, Ineligible};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::request::RequestBody;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn no_step_is_sent_before_the_intent_is_committed() {
    let mut world = auto();
    world.kill();
    assert!(!world.proposed.is_empty());
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    world.commit();
    let [sent] = world.sent.as_slice() else {
        panic!("{:?}", world.sent)
    };

    assert_eq!((sent.term, sent.step.number), (TERM, 1));
    assert!(
        matches!(
            sent.step.action,
            Action::RemoveFromIsr { broker: VICTIM, .. }
        ),
        "{:?}",
        sent.step.action
    );

    assert!(sent.within <= PLAN_VALID_FOR);
    assert_eq!(
        world.kinds(),
        [
            "trio leader elected",
            "policy",
            "initialized",
            "opened",
            "decided"
        ]
    );

    let state = world.controller.state();
    assert_eq!(
        state
            .incidents
            .values()
            .map(|incident| incident.broker)
            .collect::<Vec<_>>(),
        [VICTIM]
    );

    assert_eq!((state.intents.len(), state.original_orders.len()), (1, 6));
}

fn request_held_by_b2(world: &World) -> OpenRequest {
    OpenRequest {
        partitions: world.metadata.partitions.keys().copied().collect(),
        held_by: [BrokerId(2)].into(),
    }
}

/// Carries out the last step, but its request gets no response in time.
fn carry_out_without_response(world: &mut World, request: &OpenRequest) {
    let sent = world.sent.last().unwrap().clone();
    world.event(Event::StepFinished {
        operation: sent.operation,
        result: StepResult {
            status: StepStatus::NoResponse,
            message: None,
            kafka_message: None,
            only_elected: false,
            open_request: Some(request.clone()),
        },
    });

    let partitions: Vec<_> = request.partitions.iter().collect();
    world.carry_out(&sent.step, &partitions);
}

#[test]
fn late_response_during_a_plan_is_recorded_in_its_outcome() {
    let mut world = failing_over();
    let mut request = request_held_by_b2(&world);
    carry_out_without_response(&mut world, &request);
    world.fact(Fact::LateResponse(request.clone()));
    world.read_back();
    world.commit();

    request.held_by.clear();
    assert_eq!(world.outcomes()[0].open_requests, [request]);
}

#[test]
fn response_to_an_ended_request_leaves_an_equal_one_open() {
    let mut world = failing_over();
    let request = request_held_by_b2(&world);

    // An earlier failover has sent an equal request. That request gets its response and ends while
    // the present plan runs.
    world.fact(Fact::LateResponse(request.clone()));
    let ended = Body::RequestEnded {
        request: request.clone(),
        why: RequestEnd::Responded,
        intact: Default::default(),
    };
    let at = world.controller.state().last_record_at;
    let record = record_of_n2(at, 0, TERM, world.controller.policy_digest, ended);
    let entries = to_entries(to_canonical_bytes(&record).unwrap()).unwrap();
    world.proposed.extend(entries);
    world.commit();
    assert_eq!(world.controller.state().intents.len(), 1);

    carry_out_without_response(&mut world, &request);
    world.read_back();
    world.commit();
    assert_eq!(world.outcomes()[0].open_requests, [request]);
}

#[test]
fn finished_plan_is_verified_and_recorded() {
    let mut world = failing_over();
    world.done();
    world.read_back();
    world.commit();
    assert_eq!(world.statuses(), [OutcomeStatus::Done]);
    assert!(world.controller.state().intents.is_empty());
    assert_eq!(world.sent.len(), 1);
}

#[test]
fn change_that_kafka_does_not_show_is_not_recorded_as_done() {
    let end = |unmoved: usize| {
        let mut world = failing_over();
        world.done_but_for(unmoved);
        world.read_back_for(Duration::from_secs(31));
        let outcome = world.outcomes()[0].clone();
        let StepStatus::Done {
            applied: done,
            refused: not,
        } = &outcome.steps[0].status
        else {
            panic!("{:?}", outcome.steps)
        };

        let not = not
            .iter()
            .map(|(why, set)| (*why, set.len()))
            .collect::<Vec<_>>();
        (outcome.status, done.len(), not)
    };

    assert_eq!(end(0), (OutcomeStatus::Done, 6, vec![]));
    assert_eq!(
        end(2),
        (
            OutcomeStatus::Partial,
            4,
            vec![(StepRefusal::NotConfirmed, 2)]
        )
    );

    assert_eq!(
        end(6),
        (
            OutcomeStatus::Unknown,
            0,
            vec![(StepRefusal::NotConfirmed, 6)]
        )
    );
}

/// Returns the result of a read-back from two brokers, of which these have responded.
fn of_two(metadata_views: Vec<ClusterMetadata>) -> ReadBackResult {
    ReadBackResult {
        metadata_views,
        metadata_wanted: 2,
    }
}

/// Runs a plan, and responds to its read-backs with the result of `views`, which gets the metadata
/// from before and after the plan. Returns the status of each recorded outcome, with the last stage
/// of its timeline.
fn read_back_as(
    views: fn(&ClusterMetadata, &ClusterMetadata) -> ReadBackResult,
    span: Duration,
) -> Vec<(OutcomeStatus, Option<FailoverStage>)> {
    let mut world = failing_over();
    let before = world.metadata.clone();
    world.done();
    for _ in 0..=span.as_millis() / 250 {
        while let Some(operation) = world.read_backs.pop() {
            let views = views(&before, &world.metadata);
            world.event(Event::ReadBack {
                operation,
                result: views,
            });
        }
        world.commit();
        world.pass_and_commit(Duration::from_millis(250));
    }

    world
        .outcomes()
        .iter()
        .map(|outcome| {
            (
                outcome.status,
                outcome.timeline.last().map(|mark| mark.stage),
            )
        })
        .collect()
}

#[test]
fn change_seen_by_one_of_two_brokers_is_not_verified() {
    let one_lags =
        |before: &ClusterMetadata, now: &ClusterMetadata| of_two(vec![now.clone(), before.clone()]);
    assert_eq!(read_back_as(one_lags, SECOND), []);
    let both = |_: &ClusterMetadata, now: &ClusterMetadata| of_two(vec![now.clone(), now.clone()]);
    assert_eq!(
        read_back_as(both, SECOND),
        [(OutcomeStatus::Done, Some(FailoverStage::Verified))]
    );

    // Kafka has confirmed the change, so the other broker will show it.
    assert_eq!(read_back_as(one_lags, SECOND * 29), []);
    assert_eq!(
        read_back_as(one_lags, SECOND * 31)[0],
        (OutcomeStatus::Unknown, Some(FailoverStage::Responded(1)))
    );
}

/// Somebody has replaced the failed broker in all replica lists.
fn replaced_victim(now: &ClusterMetadata) -> ClusterMetadata {
    let mut taken = now.clone();
    for partition in taken.partitions.values_mut() {
        partition
            .replicas
            .iter_mut()
            .filter(|broker| **broker == VICTIM)
            .for_each(|broker| *broker = BrokerId(9));
        partition.isr.remove(&VICTIM);
    }
    taken
}

#[test]
fn plan_after_which_a_replica_is_lost_is_not_done() {
    let without_victim = |_: &ClusterMetadata, now: &ClusterMetadata| {
        let mut now = now.clone();
        now.partitions
            .values_mut()
            .for_each(|partition| partition.replicas.retain(|broker| *broker != VICTIM));
        of_two(vec![now.clone(), now])
    };
    assert_eq!(
        read_back_as(without_victim, SECOND * 3),
        [(OutcomeStatus::Partial, Some(FailoverStage::Responded(1)))]
    );
}

#[test]
fn plan_succeeds_if_another_tool_reassigned_its_partitions() {
    let both = |_: &ClusterMetadata, now: &ClusterMetadata| of_two(vec![replaced_victim(now); 2]);
    assert_eq!(
        read_back_as(both, SECOND),
        [(OutcomeStatus::Done, Some(FailoverStage::Verified))]
    );
    let one = |_: &ClusterMetadata, now: &ClusterMetadata| {
        of_two(vec![replaced_victim(now), now.clone()])
    };
    assert_eq!(
        read_back_as(one, SECOND),
        [],
        "one broker may have old metadata"
    );
}

#[test]
fn one_broker_verifies_a_plan_if_no_other_responds() {
    let one_of_two = |_: &ClusterMetadata, now: &ClusterMetadata| of_two(vec![now.clone()]);
    assert_eq!(read_back_as(one_of_two, SECOND), []);
    let by_one = [(OutcomeStatus::Done, Some(FailoverStage::VerifiedByOne))];
    assert_eq!(read_back_as(one_of_two, SECOND * 6), by_one);
    let the_only_one = |_: &ClusterMetadata, now: &ClusterMetadata| ReadBackResult {
        metadata_views: vec![now.clone()],
        metadata_wanted: 1,
    };
    assert_eq!(read_back_as(the_only_one, SECOND), by_one);
    let no_response = |_: &ClusterMetadata, _: &ClusterMetadata| of_two(Vec::new());
    assert_eq!(
        read_back_as(no_response, SECOND * 6)[0].0,
        OutcomeStatus::Unknown
    );
}

#[test]
fn metadata_older_than_the_last_plan_causes_no_new_plan() {
    let mut world = failing_over();
    world.done();
    world.skip(Duration::from_millis(50));
    world.read_back_alone();
    world.commit();
    let actions = |world: &World| {
        world
            .decisions()
            .iter()
            .filter(|decision| matches!(decision.verdict, DecidedAction::Act { .. }))
            .count()
    };

    assert_eq!((world.outcomes().len(), actions(&world)), (1, 1));
    world.tick_after(Duration::from_millis(300));
    world.commit();
    assert_eq!(
        actions(&world),
        1,
        "the old metadata still shows the old leader"
    );
    world.pass_and_commit(Duration::from_secs(2));
    assert_eq!(actions(&world), 1, "the new one shows the new leaders");
    assert!(world.decisions().len() > 1, "{:?}", world.kinds());
}

#[test]
fn only_auto_mode_sends_a_plan_without_approval() {
    let verdict = |mode| {
        let mut world = in_mode(mode);
        world.kill_and_commit();
        world.pass_and_commit(Duration::from_secs(2));
        (
            world.decisions()[0].verdict.clone(),
            world.sent.len(),
            world.controller.state().intents.len(),
        )
    };

    let (auto, sent, intents) = verdict(Mode::Auto);
    assert!(matches!(auto, DecidedAction::Act { .. }), "{auto:?}");
    assert_eq!((sent, intents), (1, 1));
    let (approve, sent, intents) = verdict(Mode::Approve);
    assert!(
        matches!(
            approve,
            DecidedAction::AwaitApproval {
                approvals_needed: 1,
                ..
            }
        ),
        "{approve:?}"
    );

    assert_eq!((sent, intents), (0, 0));
    let (observe, sent, intents) = verdict(Mode::Observe);
    assert!(matches!(observe, DecidedAction::WouldAct), "{observe:?}");
    assert_eq!((sent, intents), (0, 0));
}

#[test]
fn deposed_trio_leader_sends_nothing() {
    let mut world = auto();
    world.kill();
    world.event(Event::Role(FOLLOWER));
    world.commit();
    world.pass(Duration::from_secs(2));
    assert_eq!(world.controller.state().intents.len(), 1);
    assert!(world.sent.is_empty(), "{:?}", world.sent);
}

#[test]
fn new_leader_checks_a_running_plan_and_does_not_repeat_it() {
    let mut world = auto();
    world.kill();
    world.commit_once();
    let sent = world.sent.len();
    world.event(Event::Role(NodeRole::Leaderless(Term(4))));
    world.proposed.clear();
    world.event(Event::Role(NodeRole::Leader(Term(5))));
    assert_eq!(world.read_backs.len(), 1);
    world.commit();
    assert_eq!(world.sent.len(), sent);
}

#[test]
fn time_of_the_commit_counts_against_the_intent() {
    let commit_time = Duration::from_millis(300);
    let mut world = auto();
    world.kill();
    world.skip(commit_time);
    world.commit();
    assert_eq!(world.sent[0].within, PLAN_VALID_FOR - commit_time);
}

#[test]
fn intent_that_is_committed_too_late_is_extended_first() {
    let mut world = auto();
    world.kill();
    world.skip(SECOND);
    world.peers_say(GONE);
    world.commit_once();
    assert!(world.sent.is_empty(), "{:?}", world.sent);

    let commit_time = Duration::from_millis(20);
    world.skip(commit_time);
    world.commit();
    assert_eq!(world.count("intent extended"), 1, "{:?}", world.kinds());
    assert_eq!(world.sent[0].within, PLAN_VALID_FOR - commit_time);
}

#[test]
fn expired_intent_is_extended_before_the_next_step() {
    let limits = Limits {
        partitions_per_request: 3,
        ..Limits::default()
    };
    let mut world = World::leading(Policy {
        limits,
        ..policy(Mode::Auto)
    });
    world.kill_and_commit();
    world.skip(PLAN_VALID_FOR);
    world.peers_say(GONE);
    world.done();
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);

    // The first step is verified before the next one.
    world.read_back();
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);
    world.commit();
    assert_eq!(world.sent[1].step.number, 2, "{:?}", world.sent);
    assert!(
        world.kinds().contains(&"intent extended"),
        "{:?}",
        world.kinds()
    );
}

#[test]
fn cool_downs_end_before_the_broker_leads_again() {
    for (failback_after, cool_down) in [(7, 7), (3600, 300)] {
        let act = ActPolicy {
            failback_after: Duration::from_secs(failback_after),
            ..ActPolicy::default()
        };
        let mut world = World::leading(Policy {
            act,
            ..policy(Mode::Auto)
        });
        world.kill_and_commit();
        assert_eq!(world.sent.len(), 1, "{:?}", world.kinds());
        let state = world.controller.state();
        let taken_at = world.decisions()[0].snapshot.taken_at;
        let after =
            |one: Option<&CoolDown>| one.map(|cool_down| cool_down.until.since(taken_at).as_secs());
        assert_eq!(
            after(state.brokers[&VICTIM].cool_down.as_ref()),
            Some(cool_down)
        );
    }
}

#[test]
fn broker_in_maintenance_gets_no_plan_and_no_leaders() {
    let maintained = |broker: BrokerId| {
        let mut world = auto();
        // Reject the demotion that the maintenance requests, so that the broker keeps its
        // leadership.
        world.request_and_commit(1, pause());
        world.request_and_commit(2, begin_maintenance(broker, 60));
        let change = *world.controller.state().changes.keys().next().unwrap();
        let reject = ChangeCommand::Reject {
            change,
            reason: "no".parse().unwrap(),
        };

        world.request_and_commit(3, RequestBody::Change(reject));
        world.request_and_commit(4, RequestBody::Resume);
        world.kill_and_commit();
        world
    };

    let own = maintained(VICTIM);
    assert!(
        own.sent.is_empty() && own.decisions().is_empty(),
        "{:?}",
        own.kinds()
    );
    let target = maintained(BrokerId(2));
    let to: Vec<_> = target.sent[0]
        .step
        .action
        .moves()
        .iter()
        .map(|moved| moved.new_leader)
        .collect();

    assert_eq!(to, [BrokerId(3)]);
    let choices = &target.decisions()[0].plan.as_ref().unwrap().choices;
    let unfit = |candidate: &Candidate| {
        candidate.broker == BrokerId(2)
            && candidate.result == CandidateResult::Ineligible(Ineligible::Maintenance)
    };
    assert!(
        choices
            .iter()
            .all(|choice| choice.candidates.iter().any(unfit)),
        "{choices:?}"
    );
}

#[test]
fn no_plan_is_sent_while_a_pause_file_exists() {
    let mut world = auto();
    world.event(Event::PauseFile(PauseFile::Present));
    world.kill_and_commit();
    world.pass_and_commit(Duration::from_secs(2));
    assert!(world.sent.is_empty(), "{:?}", world.sent);
    assert!(matches!(
        world.decisions()[0].verdict,
        DecidedAction::DoNothing(_)
    ));
    world.event(Event::PauseFile(PauseFile::Absent));
    world.pass_and_commit(Duration::from_millis(500));
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);
}

#[test]
fn intent_that_was_proposed_twice_runs_once() {
    let mut world = auto();
    world.kill();
    // Raft has reported the batch as dropped, but commits both it and its replacement.
    world.proposed.extend(world.proposed.clone());
    world.commit();
    let intents = world.find(|body| match body {
        Body::Decided(decision) => {
            matches!(decision.verdict, DecidedAction::Act { .. }).then_some(())
        }
        _ => None,
    });
    assert_eq!((intents.len(), world.sent.len()), (2, 1));
}

#[test]
fn slow_batch_is_not_proposed_again() {
    let mut world = auto();
    world.kill();
    let entries = world.proposed.len();
    assert!(entries > 0);

    world.pass(Duration::from_secs(12));
    assert_eq!(world.proposed.len(), entries);
}
