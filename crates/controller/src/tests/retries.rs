//! Tests which failed plans count as attempts, and when the next plan follows.

use std::time::Duration;

use super::fixtures::{GONE, auto, failed_over, failing_over, quick_failback};
use super::world::World;
use crate::event::{Event, PauseFile};
use tanist_failover::fixture::partition;
use tanist_failover::policy::{Limits, Mode};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::outcome::{NotSentReason, OutcomeStatus, StepRefusal, StepStatus};

/// Responds to every step with `status` for a while. Calls `observe` every 250 ms.
fn in_vain(
    world: &mut World,
    span: Duration,
    status: &StepStatus,
    mut observe: impl FnMut(&mut World),
) {
    for _ in 0..span.as_millis() / 250 {
        observe(world);
        if world.responded < world.sent.len() {
            world.respond(status.clone());
        }
        world.pass_and_commit(Duration::from_millis(250));
    }
}

/// No step can be sent, because the controllers are electing.
const ELECTING: StepStatus = StepStatus::NotSent(NotSentReason::Unreachable);

/// The broker was killed and is back. Its failback is due in 2 s.
fn failing_back() -> World {
    let mut world = failed_over(quick_failback(Mode::Auto));
    world.revive();
    world
}

#[test]
fn slow_planning_delays_the_next_round() {
    for (planning_ms, sent_at_once) in [(1, 1), (200, 0)] {
        let mut world = auto();
        world.event(Event::PauseFile(PauseFile::Present));
        world.kill_and_commit();
        world.skip(Duration::from_millis(planning_ms));
        world.controller.step_ended(world.now().at);

        world.event(Event::PauseFile(PauseFile::Absent));
        world.commit();
        assert_eq!(world.sent.len(), sent_at_once, "{planning_ms} ms");
        world.pass_and_commit(Duration::from_millis(250));
        assert_eq!(world.sent.len(), 1, "{planning_ms} ms");
    }
}

#[test]
fn expired_first_step_does_not_count_as_an_attempt() {
    let mut world = failing_over();
    world.respond(StepStatus::NotSent(NotSentReason::Expired));
    world.commit();
    let outcome = &world.outcomes()[0];
    assert_eq!(
        outcome.steps[0].status,
        StepStatus::NotSent(NotSentReason::Expired)
    );
    assert!(outcome.changed_nothing());

    assert_eq!(
        world
            .controller
            .state()
            .outage(BrokerId(1))
            .unwrap()
            .attempts,
        0
    );
}

#[test]
fn plan_that_expires_in_slow_commits_raises_a_ticket() {
    let mut world = auto();
    world.kill();
    world.peers_say(GONE);
    for _ in 0..2 {
        world.pass(Duration::from_secs(1));
        world.commit_once();
    }
    assert!(world.sent.is_empty(), "{:?}", world.sent);

    world.commit_for_seconds(2);
    assert_eq!(
        world.outcomes()[0].steps[0].status,
        StepStatus::NotSent(NotSentReason::SlowCommit)
    );
    let alerts = &world.controller.state().alerts;
    assert!(alerts.contains_key("slow-commits"), "{alerts:?}");
    assert!(!world.sent.is_empty(), "the next plan runs");
}

#[test]
fn plan_is_done_if_kafka_shows_the_change_that_got_no_response() {
    let mut world = failing_over();
    let step = world.sent[0].step.clone();
    world.carry_out(&step, &(0..=5).map(partition).collect::<Vec<_>>());
    world.respond(StepStatus::NoResponse);
    world.live(Duration::from_secs(5));
    assert_eq!(
        world.statuses(),
        [OutcomeStatus::Done],
        "{:?}",
        world.outcomes()
    );
}

#[test]
fn controller_election_does_not_use_up_attempts() {
    let mut world = failing_over();
    let observe = |world: &mut World| {
        world.kill();
        world.report_metadata();
    };
    in_vain(&mut world, Duration::from_secs(8), &ELECTING, observe);
    let tries = world.outcomes().len();
    assert!((4..=6).contains(&tries), "{tries} tries in 8 s");
}

#[test]
fn controller_election_delays_a_failback() {
    let mut world = failing_back();
    let before = world.outcomes().len();
    in_vain(&mut world, Duration::from_secs(40), &ELECTING, |_| ());
    let tries = world.outcomes().len() - before;
    assert!((4..=9).contains(&tries), "{tries} tries");
    world.live(Duration::from_secs(15));
    assert_eq!(
        world.statuses().last(),
        Some(&OutcomeStatus::Done),
        "{:?}",
        world.kinds()
    );

    assert!(world.kinds().contains(&"closed"), "{:?}", world.kinds());
}

#[test]
fn refused_failback_is_retried() {
    let mut world = failing_back();
    let before = world.outcomes().len();
    in_vain(
        &mut world,
        Duration::from_secs(40),
        &StepStatus::Refused(StepRefusal::Denied),
        |_| (),
    );
    let tries = world.outcomes().len() - before;
    assert!((4..=9).contains(&tries), "{tries} tries in 40 s");
    world.live(Duration::from_secs(60));

    assert_eq!(
        world.statuses().last(),
        Some(&OutcomeStatus::Done),
        "once the permission is given: {:?}",
        world.kinds()
    );
    assert!(world.kinds().contains(&"closed"), "{:?}", world.kinds());
}

#[test]
fn partly_done_failback_does_not_use_up_attempts() {
    let mut world = failing_back();
    let before = world.outcomes().len();
    // The first step of each plan succeeds. Then the controllers start an election.
    for _ in 0..400 {
        if world.responded < world.sent.len() {
            let first = world.sent.last().unwrap().step.number == 1;
            if first {
                world.done()
            } else {
                world.respond(ELECTING)
            }
        }
        world.read_back_for(Duration::from_millis(250));
    }

    let parts = world.statuses().split_off(before);
    assert_eq!(
        parts,
        [vec![OutcomeStatus::Partial; 5], vec![OutcomeStatus::Done]].concat()
    );
    assert!(world.kinds().contains(&"closed"), "{:?}", world.kinds());
}

#[test]
fn failback_with_unknown_outcome_is_retried_after_30_s() {
    let mut world = failing_back();
    let before = world.outcomes().len();
    let mut tried = Vec::new();
    for quarter in 0..480_u32 {
        if world.responded < world.sent.len() {
            tried.push(quarter / 4);
            world.respond(StepStatus::NoResponse);
        }
        world.read_back_for(Duration::from_millis(250));
    }

    let unknown = world.statuses().split_off(before);
    assert_eq!(
        unknown,
        [OutcomeStatus::Unknown; 3],
        "tried at second {tried:?}"
    );
    let rests: Vec<u32> = tried.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(
        (30..45).contains(&rests[0]) && (60..75).contains(&rests[1]),
        "tried at second {tried:?}"
    );

    world.live(Duration::from_secs(150));
    assert_eq!(
        world.statuses().last(),
        Some(&OutcomeStatus::Done),
        "once Kafka responds again: {:?}",
        world.kinds()
    );
    assert!(world.kinds().contains(&"closed"), "{:?}", world.kinds());
}

#[test]
fn plan_waits_briefly_for_late_log_end_offsets() {
    let chosen = |arrives: bool| {
        let mut world = auto();
        world.late_ends = [BrokerId(2)].into();
        world.live(Limits::default().log_end_offset_age_max + Duration::from_secs(1));
        world.kill();
        assert!(
            world.proposed.is_empty(),
            "nothing is planned without it at once"
        );
        if arrives {
            world.late_ends.clear();
            world.poll();
        } else {
            world.pass(Duration::from_millis(500));
        }

        world.commit();
        world.decisions()[0].plan.as_ref().unwrap().choices[0].chosen
    };

    assert_eq!(chosen(true), Some(BrokerId(2)));
    assert_eq!(chosen(false), Some(BrokerId(3)));
}

#[test]
fn dropped_proposal_is_repeated_by_the_next_decision() {
    let mut world = auto();
    world.kill();
    assert!(!world.proposed.is_empty());
    world.proposed.clear();
    world.event(Event::ProposalDropped);
    assert!(
        world.proposed.is_empty(),
        "the log that is handing over would drop it again, and so on for ever"
    );
    world.pass_and_commit(Duration::from_millis(250));
    assert_eq!(world.sent.len(), 1, "{:?}", world.sent);
}
