use super::{judged, review};
use crate::decide::review::{HoldReason, ProceedReason, ReviewOutcome, apply_review};
use tanist_model::review::{NoReview, ReviewAnswer};

#[test]
fn only_a_founded_doubt_holds_a_plan_back() {
    let outcome = |text: &str| apply_review(&judged(text));
    // S1 supports the plan, and S4 is against it.
    assert_eq!(outcome(r#"{"because":["S4"],"verdict":"veto","comment":""}"#), ReviewOutcome::Hold(HoldReason::Vetoed));
    assert_eq!(
        outcome(r#"{"because":["S1"],"verdict":"approve","comment":""}"#),
        ReviewOutcome::Proceed(ProceedReason::Approved)
    );
    for text in [r#"{"because":["S1"],"verdict":"veto","comment":""}"#, "no", ""] {
        assert!(matches!(outcome(text), ReviewOutcome::Proceed(ProceedReason::NoAnswer(_))), "{text}");
    }
    let late = review(ReviewAnswer::NoReview(NoReview::Deadline));
    assert_eq!(apply_review(&late), ReviewOutcome::Proceed(ProceedReason::NoAnswer(NoReview::Deadline)));
}
