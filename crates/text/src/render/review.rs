//! What the language model said about a plan, in plain sentences.

use std::time::Duration;

use tanist_model::ids::BrokerId;
use tanist_model::review::{
    HoldReason, ModelReply, NoReview, ProceedReason, Review, ReviewAnswer, ReviewOutcome, ReviewVerdict, Sign,
    StatementId,
};

use super::formatting::{escape, join_and, precise_duration_text};

/// Returns the model's verdict with its reasons, or one sentence that says why there is none.
pub fn review_lines(review: &Review) -> Vec<String> {
    let name = &|broker: BrokerId| broker.to_string();
    let reply = match &review.answer {
        ReviewAnswer::Valid(reply) => reply,
        ReviewAnswer::NoReview(why) => return vec![no_review(*why)],
    };
    let verdict = match reply.verdict {
        ReviewVerdict::Approve => "approves",
        ReviewVerdict::Veto => "vetoes the plan",
        ReviewVerdict::Escalate => "asks for a person's decision",
    };
    let reasons = reply.because.iter().filter_map(|id| id.find(&review.brief.statements));
    let reasons: String = reasons.map(|statement| format!(" \"{}\"", statement.text(name))).collect();
    let mut lines = vec![format!("Language model: {verdict}.{reasons}")];
    if !reply.comment.trim().is_empty() {
        lines.push(format!("Its comment: \"{}\"", comment(reply, &review.brief.brokers)));
    }
    lines
}

/// Returns what the model was asked, with the sign of each statement.
pub(super) fn question_lines(review: &Review) -> Vec<String> {
    let name = &|broker: BrokerId| broker.to_string();
    let changes = join_and(review.brief.changes.iter().map(|change| change.text(name)));
    let took = precise_duration_text(Duration::from_millis(review.latency_ms.into()));
    let asked = match &review.model {
        Some(model) => format!("  {} took {took} for", escape(model)),
        None => "  not asked about".to_owned(),
    };
    let mut lines = vec![format!("{asked} this plan: {changes}")];
    for (id, statement) in StatementId::first(review.brief.statements.len()).zip(&review.brief.statements) {
        let sign = match statement.sign() {
            Sign::For => "for the plan",
            Sign::Neutral => "neutral",
            Sign::Against => "against the plan",
        };
        lines.push(format!("  {id} ({sign}) {}", statement.text(name)));
    }
    lines
}

/// Says what followed from a review. Completes "Review: ".
pub(super) fn outcome(outcome: ReviewOutcome) -> String {
    match outcome {
        ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview) => "the plan did not wait for it".to_owned(),
        ReviewOutcome::Proceed(ProceedReason::RequestedByPerson) => {
            "none of this step, because changes are reviewed as a whole".to_owned()
        }
        ReviewOutcome::Proceed(ProceedReason::Approved) => "the language model approved".to_owned(),
        ReviewOutcome::Proceed(ProceedReason::NoReviewer) => "none, because no language model is configured".to_owned(),
        ReviewOutcome::Proceed(ProceedReason::NoAnswer(why)) => format!("none. {}", no_review(why)),
        ReviewOutcome::Hold(HoldReason::Vetoed) => "the language model vetoed the plan; people decide".to_owned(),
        ReviewOutcome::Hold(HoldReason::Escalated) => "the language model asked for a person; people decide".to_owned(),
    }
}

/// Returns one sentence that says why there is no review.
pub fn no_review(why: NoReview) -> String {
    match why {
        NoReview::Off => "No language model is configured.".to_owned(),
        NoReview::Busy => "The language model was busy with another question.".to_owned(),
        NoReview::Deadline => "The language model did not answer in time.".to_owned(),
        NoReview::Unreachable => "The language model's server cannot be reached: check llm.url.".to_owned(),
        NoReview::Redirected { status } => {
            format!("The language model's server redirected the request (HTTP {status}): correct llm.url.")
        }
        NoReview::Refused { status } => {
            format!(
                "The language model's server refused the request (HTTP {status}): check llm.model and llm.key_file."
            )
        }
        NoReview::RateLimited => "The language model's server has had too many requests.".to_owned(),
        NoReview::ServerFailed { status } => format!("The language model's server failed (HTTP {status})."),
        NoReview::TooLarge => "The language model's answer was too long.".to_owned(),
        NoReview::InvalidResponse => {
            "The server at llm.url did not return a chat completion: check the address.".to_owned()
        }
        NoReview::Empty => "The language model's answer was empty.".to_owned(),
        NoReview::Declined => "The language model refused to answer.".to_owned(),
        NoReview::Truncated => {
            "The language model's answer was cut off: raise llm.answer_tokens_max if this happens often.".to_owned()
        }
        NoReview::Malformed => "The language model did not answer in the required format.".to_owned(),
        NoReview::Unsupported => {
            "The language model's answer does not count, because its reasons do not support its verdict.".to_owned()
        }
    }
}

/// Returns the model's comment with broker names in place of the tokens B1, B2 and so on.
fn comment(reply: &ModelReply, brokers: &[BrokerId]) -> String {
    let named = |word: &str| {
        let place: usize = word.strip_prefix('B')?.parse().ok()?;
        brokers.get(place.checked_sub(1)?).map(ToString::to_string)
    };
    let comment = escape(reply.comment.trim());
    let mut text = String::new();
    for piece in comment.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric()) {
        let word = piece.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric());
        let end = piece.strip_prefix(word).unwrap_or_default();
        text.push_str(&named(word).unwrap_or_else(|| word.to_owned()));
        text.push_str(end);
    }
    text
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use tanist_model::ids::Digest;
    use tanist_model::review::{PlannedChange, ReviewBrief, Statement};

    /// Returns the review of a failover from b1 to b3.
    fn review(answer: ReviewAnswer) -> Review {
        let (failed, leader) = (BrokerId(1), BrokerId(3));
        let brief = ReviewBrief {
            changes: vec![PlannedChange::ReplaceLeader { from: failed, to: vec![leader] }],
            statements: vec![
                Statement::Unreachable { broker: failed, nodes: 3, voters: 3 },
                Statement::InSync { brokers: vec![leader], records_behind_max: 0 },
                Statement::SameRack { brokers: vec![leader], failed },
            ],
            brokers: vec![failed, leader],
        };
        Review { brief, prompt: Digest([0; 32]), model: Some("small".to_owned()), answer, latency_ms: 2_300 }
    }

    fn check(answer: ReviewAnswer, expected: Expect) {
        expected.assert_eq(&review_lines(&review(answer)).join("\n"));
    }

    fn reply(because: &[&str], verdict: ReviewVerdict, comment: &str) -> ReviewAnswer {
        let because = because.iter().map(|id| id.parse().unwrap()).collect();
        ReviewAnswer::Valid(ModelReply { because, verdict, comment: comment.to_owned() })
    }

    #[test]
    fn review_is_shown_with_real_broker_names() {
        check(
            reply(&["S1", "S2"], ReviewVerdict::Approve, ""),
            expect![[
                r#"Language model: approves. "3 of 3 nodes cannot reach b1." "b3 is in sync and 0 records behind.""#
            ]],
        );
        check(
            reply(&["S3"], ReviewVerdict::Veto, "B2 may fail like B1."),
            expect![[r#"
            Language model: vetoes the plan. "b3 is in the same rack as b1."
            Its comment: "b3 may fail like b1.""#]],
        );
    }

    #[test]
    fn missing_review_is_one_sentence_with_the_reason() {
        check(ReviewAnswer::NoReview(NoReview::Deadline), expect!["The language model did not answer in time."]);
        check(
            ReviewAnswer::NoReview(NoReview::Refused { status: 401 }),
            expect!["The language model's server refused the request (HTTP 401): check llm.model and llm.key_file."],
        );
    }

    #[test]
    fn review_shows_which_statements_speak_for_the_plan() {
        let lines = question_lines(&review(ReviewAnswer::NoReview(NoReview::Deadline)));
        expect![[r#"
              small took 2.30 s for this plan: replace leader b1 with b3
              S1 (for the plan) 3 of 3 nodes cannot reach b1.
              S2 (for the plan) b3 is in sync and 0 records behind.
              S3 (against the plan) b3 is in the same rack as b1."#]]
        .assert_eq(&lines.iter().map(|line| line.trim_start()).collect::<Vec<_>>().join("\n"));
    }
}
