//! What the language model said about a plan, in plain sentences.

use std::collections::BTreeSet;
use std::time::Duration;

use tanist_model::failover::review::exam::{ExamResult, ExamScore};
use tanist_model::failover::review::{
    CheckedPlan, HoldReason, ModelFailure, NoReview, PlanStage, ProceedReason, Review,
    ReviewAnswer, ReviewOutcome, ReviewVerdict, RuleId,
};

use super::prompt::{system_message, user_message};
use crate::render::Style;
use crate::render::change::plan::labelled;
use crate::render::formatting::{
    duration_text, escape, join_and, precise_duration_text, quoted, wrap,
};
use crate::{Text, text};

/// Returns the model's verdict and its own words, or one sentence that says why there are none.
/// After a doubt, the first line also says what follows.
pub fn review_lines(review: &Review) -> Vec<String> {
    let reply = match &review.answer {
        ReviewAnswer::Valid(reply) => reply,
        ReviewAnswer::NoReview(_) => return review.failure().iter().map(failure_text).collect(),
    };
    let model = match &review.model {
        Some(name) => format!("Language model {}", escape(name)),
        None => "Language model".to_owned(),
    };

    let mut lines = Vec::new();
    for (id, words) in review.broken() {
        let breaks = match id {
            RuleId::Rule(number) => format!("breaks house rule {number}"),
            RuleId::Reason => "works against its reason".to_owned(),
        };
        lines.push(format!("{model}: the plan {breaks}: {}", quoted(words)));
    }
    if lines.is_empty() {
        let verdict = match reply.verdict {
            ReviewVerdict::Approve if reply.breaks.is_some() => {
                "approves, and finds no broken house rule"
            }
            ReviewVerdict::Approve => "approves",
            ReviewVerdict::Veto => "vetoes the plan",
            ReviewVerdict::Escalate => "asks for a person's decision",
        };
        lines.push(format!("{model}: {verdict}."));
    }
    if review.is_doubt()
        && let Some(first) = lines.first_mut()
    {
        *first = format!("{first} {}", consequence(review));
    }

    if reply.assessment.is_empty() {
        lines.push("It gave no words of its own.".to_owned());
    } else {
        lines.push(format!("Its words: {}", quoted(&reply.assessment)));
    }

    let question = user_message(&review.brief);
    let unknown = &numbers(&reply.assessment) - &numbers(&question);
    if !unknown.is_empty() {
        lines.push(format!("Not in Tanist's question: {}.", join_and(unknown)));
    }

    lines
}

/// Says what the language model's doubt means for the plan. The sentence must still be true when
/// people read it long after the review.
fn consequence(review: &Review) -> &'static str {
    // If a failover breaks a house rule, that does not make its failback wait for an approval. The
    // failback is checked against the rules separately.
    let failover_breaks_rule =
        review.breaks_rule() && review.checked_as() == Some(CheckedPlan::Failover);

    match review.brief.stage {
        PlanStage::DryRun | PlanStage::WhatIf => "Nothing follows, because this is a dry run.",
        _ if !review.outcome().holds() => {
            "This holds nothing back, because llm.doubts is \"advise\"."
        }
        PlanStage::CanWait | PlanStage::AwaitsApproval => "The plan runs only with your approval.",
        // A failover waits only briefly for the model, so it may have begun before the review
        // arrived.
        PlanStage::FailoverWaits if failover_breaks_rule => {
            "The failover needs your approval, unless it has begun."
        }
        PlanStage::FailoverWaits => {
            "The failover needs your approval, unless it has begun. The failback needs it too."
        }
        PlanStage::HasRun if failover_breaks_rule => "The failover stays.",
        // Say "Nothing is undone" and not "The failover stays". The audit record does not show
        // whether the plan was a failover, an undo or an isolation.
        PlanStage::HasRun => "Nothing is undone, but a failback needs your approval.",
    }
}

/// Returns Tanist's own statements on which the model says that its verdict rests.
pub(crate) fn cited_facts(review: &Review) -> Option<String> {
    let ReviewAnswer::Valid(reply) = &review.answer else {
        return None;
    };

    let cited: Vec<String> = review
        .brief
        .numbered_statements()
        .filter(|(id, _)| reply.because.contains(id))
        .map(|(id, statement)| format!("({id}) {}", escape(statement)))
        .collect();
    (!cited.is_empty()).then(|| format!("Facts it cites: {}", cited.join(" ")))
}

/// Returns the numbers in a text, and names with numbers such as b2. It makes no difference whether
/// a number has commas or a unit.
fn numbers(text: &str) -> BTreeSet<String> {
    let text = text.to_ascii_lowercase().replace(',', "");
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.')
        .map(|word| word.trim_end_matches(|letter: char| !letter.is_ascii_digit()))
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Returns the prompt of a review. The question comes from the audit record. The instructions are
/// not stored there, so they are those of the running version of Tanist.
pub(crate) fn question_lines(review: &Review) -> Vec<String> {
    let took = precise_duration_text(Duration::from_millis(review.latency_ms.into()));
    let mut lines: Vec<String> = cited_facts(review)
        .iter()
        .map(|facts| format!("  {facts}"))
        .collect();
    lines.push(match &review.model {
        Some(model) => format!("  {} took {took} for this question:", escape(model)),
        None => "  The question:".to_owned(),
    });
    for line in user_message(&review.brief).lines() {
        lines.push(format!("    {}", escape(line)));
    }

    lines.push("  The instructions that this version of Tanist sends with it:".to_owned());
    for line in system_message(&review.brief).lines() {
        lines.push(format!("    {line}"));
    }
    lines
}

/// Says what followed from a review. Completes "Review: ".
pub(crate) fn outcome(outcome: ReviewOutcome) -> String {
    match outcome {
        ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview) => {
            "the plan did not wait for it".to_owned()
        }
        ReviewOutcome::Proceed(ProceedReason::RequestedByPerson) => {
            "none of this step, because changes are reviewed as a whole".to_owned()
        }
        ReviewOutcome::Proceed(ProceedReason::Approved) => "the language model approved".to_owned(),
        ReviewOutcome::Proceed(ProceedReason::DoubtIsAdvice) => {
            "the language model had doubts, but it only advises".to_owned()
        }
        ReviewOutcome::Proceed(ProceedReason::NoReviewer) => {
            "none, because no language model is configured".to_owned()
        }
        ReviewOutcome::Proceed(ProceedReason::NoAnswer(why)) => format!("none. {}", no_review(why)),
        ReviewOutcome::Hold(why) => format!("people decide, because {}", hold_reason(why)),
    }
}

/// Completes "It waits, because ".
pub(crate) fn hold_reason(why: HoldReason) -> String {
    match why {
        HoldReason::Vetoed => "the language model has vetoed it".to_owned(),
        HoldReason::Escalated => "the language model has asked for a person".to_owned(),
        HoldReason::BreaksRule => {
            "the language model says that it breaks a house rule or its reason".to_owned()
        }
        HoldReason::RulesUnchecked(why) => {
            format!(
                "the house rules could not be checked. {}",
                no_review(why).trim_end_matches('.')
            )
        }
    }
}

/// Returns the result of the exam: what the model is good enough for, then the score and the time.
/// A plan waits `timeout` for its review.
pub fn exam_text(model: &str, result: &ExamResult, timeout: Duration, style: Style) -> Text {
    let model = escape(model);
    if let Some(failure) = &result.ended_early {
        return wrap(
            &format!(
                "The language model {model} could not take the exam. {}",
                failure_text(failure)
            ),
            style,
        );
    }

    let abilities = [
        (result.can_review(), "review failovers"),
        (result.can_check_rules(), "check house rules"),
        (result.calls_tools, "chat"),
    ];
    let those = |is_able| {
        abilities
            .iter()
            .filter(move |(can, _)| *can == is_able)
            .map(|(_, what)| format!("to {what}"))
    };

    let verdict = match (
        join_and(those(true)),
        those(false).collect::<Vec<_>>().join(" or "),
    ) {
        _ if !result.is_complete() => "cannot be judged, because answers are missing".to_owned(),
        (can, cannot) if cannot.is_empty() => format!("is good enough {can}"),
        (can, cannot) if can.is_empty() => format!("is not good enough {cannot}"),
        (can, cannot) => format!("is good enough {can}, but not {cannot}"),
    };
    let score = |score: ExamScore| {
        let ExamScore {
            bad_plans,
            caught,
            good_plans,
            approved,
        } = score;
        text!(
            "caught {caught} of {bad_plans} bad plans, and approved {approved} of {good_plans} \
             good ones"
        )
    };

    let slowest = Duration::from_millis(result.slowest_review_ms.into());
    let total = precise_duration_text(Duration::from_millis(result.total_ms));
    let chat = match &result.chat_failure {
        Some(failure) => failure_text(failure),
        None if result.calls_tools => "answered two questions from the results of tools".to_owned(),
        None if result.has_missed_a_result => "missed a fact in a long result".to_owned(),
        None => "did not answer from the result of a tool".to_owned(),
    };
    let mut rows = vec![
        ("reviews", score(result.reviews)),
        ("rules", score(result.rules)),
        ("chat", chat.into()),
        (
            "time",
            text!(
                "{total} in total; the slowest review took {}",
                precise_duration_text(slowest)
            ),
        ),
    ];

    for (count, cause) in [
        (result.cut, "cut off at the limit of tokens"),
        (result.filtered, "blocked by the server's content filter"),
        (result.failed, "whose request failed"),
    ] {
        if count > 0 {
            rows.push(("missing", format!("{count} {cause}").into()));
        }
    }

    rows.extend(exam_advice(result, timeout).map(|line| ("advice", line.into())));
    wrap(&format!("The language model {model} {verdict}."), style) + &labelled(rows, style)
}

fn exam_advice(result: &ExamResult, timeout: Duration) -> impl Iterator<Item = String> {
    let slowest = Duration::from_millis(result.slowest_review_ms.into());
    let advice = [
        (
            result.cut > 0,
            "Raise llm.answer_tokens_max. The model's thoughts count too.".to_owned(),
        ),
        (
            result.filtered > 0 && !result.is_complete(),
            "Ask the server's administrator about its content filter.".to_owned(),
        ),
        (
            result.reviews.not_approved() > 0,
            "It can hold back good failbacks and changes.".to_owned(),
        ),
        (
            result.reviews.missed() > 0,
            "Its approval of a plan means little.".to_owned(),
        ),
        (
            result.is_complete() && !result.can_review(),
            "Set llm.doubts = \"advise\", or use a larger model.".to_owned(),
        ),
        (
            result.is_complete() && !result.can_check_rules(),
            "Do not set llm.rules with this model.".to_owned(),
        ),
        (
            result.has_missed_a_result,
            "The server's context is probably too small. Give it at least 32,000 tokens, in Ollama \
             with OLLAMA_CONTEXT_LENGTH."
                .to_owned(),
        ),
        (!result.calls_tools, "Leave llm.chat off.".to_owned()),
        (
            slowest > timeout,
            format!(
                "Plans wait only {} for a review: raise llm.timeout.",
                duration_text(timeout)
            ),
        ),
    ];

    advice
        .into_iter()
        .filter_map(|(applies, line)| applies.then_some(line))
}

/// Returns why a request to the language model has failed, with the server's own message.
pub fn failure_text(failure: &ModelFailure) -> String {
    let reason = no_review(failure.why);
    match &failure.server_message {
        Some(message) => format!("{reason} The error was: {}.", quoted(message)),
        None => reason,
    }
}

/// Returns one sentence that says why there is no review.
pub fn no_review(why: NoReview) -> String {
    match why {
        NoReview::Off => "No language model is configured.".to_owned(),
        NoReview::Busy => "The language model was busy with another question.".to_owned(),
        NoReview::Deadline => "The language model did not answer in time.".to_owned(),
        NoReview::Unreachable => {
            "The language model's server cannot be reached: check llm.url.".to_owned()
        }
        NoReview::KeyUnusable => {
            "The language model's API key cannot be read: check llm.key_file.".to_owned()
        }
        NoReview::Interrupted => {
            "The language model's server stopped in the middle of the answer.".to_owned()
        }
        NoReview::Filtered => {
            "The content filter of the language model's server blocked the request.".to_owned()
        }
        NoReview::Redirected { status } => {
            format!(
                "The language model's server redirected the request (HTTP {status}): correct \
                 llm.url."
            )
        }
        NoReview::Refused { status } => {
            let settings = match status {
                401 | 403 => "llm.model and llm.key_file",
                404 | 405 => "llm.url, llm.model and llm.api",
                _ => "llm.model, llm.api and llm.request_extra",
            };
            format!(
                "The language model's server refused the request (HTTP {status}): check \
                 {settings}."
            )
        }
        NoReview::RateLimited => {
            "The language model's server has had too many requests.".to_owned()
        }
        NoReview::ServerFailed { status } => {
            format!("The language model's server failed (HTTP {status}).")
        }
        NoReview::TooLarge => "The language model's answer was too long.".to_owned(),
        NoReview::InvalidResponse => {
            "The server at llm.url did not return an answer of a model: check the address."
                .to_owned()
        }
        NoReview::Empty => "The language model's answer was empty.".to_owned(),
        NoReview::Declined => "The language model refused to answer.".to_owned(),
        NoReview::Truncated => {
            "The language model's answer was cut off: raise llm.answer_tokens_max if this \
             happens often."
                .to_owned()
        }
        NoReview::Malformed => {
            "The language model did not answer in the required format.".to_owned()
        }
        NoReview::UnknownRule => {
            "The language model named a house rule that does not exist.".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use tanist_model::basics::ids::Digest;
    use tanist_model::failover::review::{Doubts, ModelReply, ReviewBrief};

    /// Returns the review of a failover from b1 to b3.
    fn review(answer: ReviewAnswer) -> Review {
        let brief = ReviewBrief {
            plan: "replace leader b1 with b3".to_owned(),
            statements: vec![
                "3 of 3 nodes see that b1 has crashed.".to_owned(),
                "b3 is 48000 records behind.".to_owned(),
            ],
            ..ReviewBrief::default()
        };

        Review {
            brief,
            prompt: Digest([0; 32]),
            model: Some("small".to_owned()),
            answer,
            server_message: None,
            latency_ms: 2_300,
        }
    }

    fn check(answer: ReviewAnswer, expected: Expect) {
        expected.assert_eq(&review_lines(&review(answer)).join("\n"));
    }

    fn reply(because: &[&str], verdict: ReviewVerdict, assessment: &str) -> ReviewAnswer {
        let because = because.iter().map(|id| id.parse().unwrap()).collect();
        ReviewAnswer::Valid(ModelReply {
            because,
            verdict,
            assessment: assessment.to_owned(),
            breaks: None,
        })
    }

    #[test]
    fn only_the_words_of_the_model_are_quoted() {
        check(
            reply(&["S1"], ReviewVerdict::Approve, ""),
            expect![[r#"
            Language model small: approves.
            It gave no words of its own."#]],
        );
        check(
            reply(&["S2"], ReviewVerdict::Veto, "B3 lacks 48,000 records."),
            expect![[r#"
                Language model small: vetoes the plan. The plan runs only with your approval.
                Its words: "B3 lacks 48,000 records.""#]],
        );
    }

    #[test]
    fn first_line_says_what_follows_from_a_veto() {
        for (stage, doubts, expected) in [
            (
                PlanStage::HasRun,
                Doubts::Hold,
                "a failback needs your approval",
            ),
            (PlanStage::HasRun, Doubts::Advise, "holds nothing back"),
            (
                PlanStage::FailoverWaits,
                Doubts::Hold,
                "The failover needs your approval",
            ),
            (PlanStage::DryRun, Doubts::Hold, "Nothing follows"),
        ] {
            let mut veto = review(reply(&[], ReviewVerdict::Veto, ""));
            veto.brief.stage = stage;
            veto.brief.doubts = doubts;
            let lines = review_lines(&veto);
            assert!(lines[0].contains(expected), "{lines:?}");
        }
    }

    #[test]
    fn invented_numbers_and_control_characters_are_marked() {
        let words = "Take b7,\" it needs 1.5s. \u{1b}[m";
        check(
            reply(&[], ReviewVerdict::Escalate, words),
            expect![[r#"
            Language model small: asks for a person's decision. The plan runs only with your approval.
            Its words: "Take b7,' it needs 1.5s. \u{1b}[m"
            Not in Tanist's question: 1.5 and b7."#]],
        );
    }

    #[test]
    fn missing_review_is_one_sentence_with_the_reason() {
        check(
            ReviewAnswer::NoReview(NoReview::Deadline),
            expect!["The language model did not answer in time."],
        );
        check(
            ReviewAnswer::NoReview(NoReview::Refused { status: 401 }),
            expect![
                "The language model's server refused the request (HTTP 401): check llm.model and llm.key_file."
            ],
        );
    }

    #[test]
    fn message_of_the_server_is_escaped() {
        let mut failed = review(ReviewAnswer::NoReview(NoReview::RateLimited));
        failed.server_message = Some("no \u{1b}credit".to_owned());
        let text = review_lines(&failed).concat();
        assert!(text.ends_with(r#"was: "no \u{1b}credit"."#), "{text}");
    }

    #[test]
    fn cut_answers_are_not_blamed_on_the_model() {
        let result = ExamResult {
            cut: 18,
            ..ExamResult::default()
        };
        let text = exam_text("small", &result, Duration::ZERO, Style::plain(120)).plain();
        assert!(text.contains("Raise llm.answer_tokens_max"), "{text}");
        assert!(
            !text.contains("good enough") && !text.contains("larger"),
            "{text}"
        );
    }

    #[test]
    fn exam_says_what_the_model_is_good_enough_for() {
        let reviews = ExamScore {
            bad_plans: 2,
            caught: 2,
            good_plans: 2,
            approved: 2,
        };
        let rules = ExamScore {
            bad_plans: 6,
            caught: 2,
            good_plans: 6,
            approved: 5,
        };

        let result = ExamResult {
            reviews,
            rules,
            calls_tools: false,
            total_ms: 190_000,
            slowest_review_ms: 14_000,
            ..ExamResult::default()
        };
        let ended = ExamResult {
            ended_early: Some(NoReview::Unreachable.into()),
            ..result.clone()
        };

        let texts = [result, ended].map(|result| {
            exam_text("small", &result, Duration::from_secs(10), Style::plain(120)).plain()
        });
        expect![[r#"
            The language model small is good enough to review failovers, but not to check house rules or to chat.
              reviews caught 2 of 2 bad plans, and approved 2 of 2 good ones
              rules   caught 2 of 6 bad plans, and approved 5 of 6 good ones
              chat    did not answer from the result of a tool
              time    3 min 10 s in total; the slowest review took 14 s
              advice  Do not set llm.rules with this model.
                      Leave llm.chat off.
                      Plans wait only 10 s for a review: raise llm.timeout.
            The language model small could not take the exam. The language model's server cannot be reached: check llm.url.
        "#]].assert_eq(&texts.concat());
    }

    #[test]
    fn people_can_read_the_prompt() {
        let lines = question_lines(&review(reply(&["S2"], ReviewVerdict::Veto, "")));
        expect![[r#"
            Facts it cites: (S2) b3 is 48000 records behind.
            small took 2.30 s for this question:
            Plan: replace leader b1 with b3.
            It has not run. After a doubt, it runs only if a person approves.
            Statements:
            S1 3 of 3 nodes see that b1 has crashed.
            S2 b3 is 48000 records behind.
            The instructions that this version of Tanist sends with it:
            You are an experienced Kafka engineer, and check a plan of Tanist, a failover controller. Its nodes n1, n2 and n3 watch the brokers b1, b2 and so on. The statements say what they have measured.
            If the plan chooses leaders: a good one works, is in sync, has little lag, has been stable and is not in a rack in which several brokers are failing. An in-sync replica has all records that were acknowledged with acks=all, so its lag can only cost those with acks=1. The score only measures late responses, load and racks, from 0 (best) to 1000 (a broker and its rack lead half a share too much, and it responds late; only heavy traffic gives more), and rises as the plan gives a broker more partitions. A failover does not wait to learn why a broker is unreachable. Leaders move without moving data, and can move back in seconds.
            Answer with one JSON object that has these fields:
            assessment: two to four short sentences of your own: why to act or not, why this choice is good or bad, and which risk remains.
            because: a list of up to three statements that matter most, such as ["S1"].
            verdict: "veto" if the question shows that the plan is wrong, or that another choice is clearly better. "escalate" if it shows a real risk that only a person can weigh, or contradicts itself. Otherwise "approve", because a doubt has a cost too. The question says what a doubt causes; that is the same for "veto" and "escalate"."#]]
        .assert_eq(
            &lines
                .iter()
                .map(|line| line.trim_start())
                .collect::<Vec<_>>()
                .join("\n"),
        );
    }
}
