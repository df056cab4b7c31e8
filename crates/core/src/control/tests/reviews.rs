//! When the controller asks for a review.

use std::time::Duration;

use super::fixtures::{GONE, failing_over, policy, quick_failback, says};
use super::world::World;
use crate::control::LlmReview;
use crate::decide::fixture::PLAIN;
use crate::decide::policy::Mode;
use tanist_model::record::DecisionVerdict;
use tanist_model::review::{ProceedReason, ReviewOutcome, ReviewVerdict};

const ON: LlmReview = LlmReview::On { timeout: Duration::from_secs(20) };

/// Returns the verdict and review outcome of the newest decision.
fn newest(world: &World) -> (&'static str, Option<ReviewOutcome>) {
    let decision = *world.decisions().last().unwrap();
    let verdict = match &decision.verdict {
        DecisionVerdict::Act { .. } => "act",
        DecisionVerdict::WouldAct => "would",
        DecisionVerdict::AwaitApproval { .. } => "approval",
        DecisionVerdict::DoNothing(_) => "nothing",
    };
    (verdict, decision.review)
}

#[test]
fn reversible_plan_runs_without_waiting_for_the_review() {
    let mut world = World::leading_of(PLAIN, policy(Mode::Auto), ON);
    world.kill();
    world.commit_once();
    assert_eq!((world.briefs.len(), world.sent.len()), (1, 1), "{:?}", world.kinds());
    assert_eq!(newest(&world), ("act", Some(ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview))));
    world.review(says(ReviewVerdict::Veto));
    world.commit();
    assert_eq!(world.kinds().last(), Some(&"review"));
    world.review(says(ReviewVerdict::Veto));
    world.commit();
    assert_eq!(world.count("review"), 1, "{:?}", world.kinds());
}

/// Lets a broker fail and return. The model answers the question about the failover with `failover`, and then the one about
/// the failback, if it asks one.
fn failback(failover: Option<ReviewVerdict>, failback: Option<ReviewVerdict>) -> World {
    let mut world = World::leading_of(PLAIN, quick_failback(Mode::Auto), ON);
    world.kill_and_commit();
    if let Some(verdict) = failover {
        world.review(says(verdict));
        world.commit();
    }
    world.live(Duration::from_secs(1));
    world.revive();
    world.live(Duration::from_secs(6));
    if let Some(verdict) = failback {
        world.review(says(verdict));
    }
    // No records arrive, so the check of the copies takes its full five seconds.
    world.live(Duration::from_secs(7));
    world
}

#[test]
fn failback_waits_for_the_review() {
    use ReviewVerdict::{Approve, Escalate, Veto};
    let newest = |world: &World| newest(world).0;
    let approved = failback(Some(Approve), Some(Approve));
    assert!(approved.kinds().contains(&"closed"), "{:?}", approved.kinds());
    assert_eq!(newest(&failback(Some(Approve), Some(Veto))), "approval");
    assert_eq!(newest(&failback(Some(Escalate), None)), "approval", "it doubts the failover");
    let mut silent = failback(None, None);
    assert!(!silent.kinds().contains(&"closed"), "it waits for 20 s: {:?}", silent.kinds());
    silent.live(Duration::from_secs(25));
    assert!(silent.kinds().contains(&"closed"), "{:?}", silent.kinds());
}

#[test]
fn record_says_if_no_language_model_is_configured() {
    let world = failing_over();
    assert_eq!(newest(&world), ("act", Some(ReviewOutcome::Proceed(ProceedReason::NoReviewer))));
}

#[test]
fn plan_that_is_not_sent_gets_a_review_too() {
    // An approval is requested when the failure is classified. Mode `observe` records both diagnoses.
    for (mode, verdict, plans) in [(Mode::Approve, "approval", 1), (Mode::Observe, "would", 2)] {
        let mut world = World::leading_of(PLAIN, policy(mode), ON);
        world.kill();
        world.peers_say(GONE);
        world.metadata_lag();
        world.commit();
        assert_eq!(newest(&world).0, verdict, "{mode:?}");
        assert_eq!((world.briefs.len(), world.sent.len()), (plans, 0), "{mode:?}");
    }
}
