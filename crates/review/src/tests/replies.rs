//! Tests which replies of the model are accepted, and what follows from them. The replies cite the
//! statements of [`fixture`].

use expect_test::expect;
use proptest::prelude::*;

use super::super::{
    HoldReason, ProceedReason, REPLY_BYTES_MAX, ReviewOutcome, evaluate_reply, reply_schema,
    skipped_review,
};

use tanist_model::failover::review::{
    CheckedPlan, Doubts, NoReview, Review, ReviewAnswer, ReviewBrief, RuleCheck,
};

const GOOD: &str = r#"{"because":["S1","S2"],"verdict":"approve","assessment":""}"#;

fn fixture() -> ReviewBrief {
    ReviewBrief {
        statements: vec!["A fact.".to_owned(); 4],
        ..ReviewBrief::default()
    }
}

fn review(answer: ReviewAnswer) -> Review {
    Review {
        answer,
        ..skipped_review(&fixture(), NoReview::Off)
    }
}

/// Returns the review that follows from a model's text.
fn judged(text: &str) -> Review {
    review(evaluate_reply(&fixture(), text))
}

fn check(text: &str, expected: &str) {
    let result = match evaluate_reply(&fixture(), text) {
        ReviewAnswer::Valid(reply) => format!("{} {}", reply.verdict, reply.assessment),
        ReviewAnswer::NoReview(why) => why.to_string(),
    };
    assert_eq!(result.trim(), expected, "{text}");
}

#[test]
fn verdict_counts_whatever_it_cites() {
    for because in [r#"["S1"]"#, r#"["S99", 3]"#, r#""S1""#, "[]", "null"] {
        check(
            &format!(r#"{{"because":{because},"verdict":"veto"}}"#),
            "veto",
        );
    }
    check(r#"{"verdict":"Escalate","confidence":0.9}"#, "escalate");
    check(r#"{"verdict":"execute"}"#, "malformed");
}

#[test]
fn doubt_wins_among_several_replies() {
    let veto = GOOD.replace("approve", "veto");
    check(&format!("{GOOD}{veto}"), "veto");
    check(&format!("The ISR is {{2, 3}}. {veto} {GOOD}"), "veto");
    check(&format!("{GOOD} No, wait: {}", &veto[..20]), "truncated");
}

#[test]
fn text_around_the_reply_is_ignored() {
    check(&format!("Sure!\n```json\n{GOOD}\n```\n"), "approve");
    check(
        &format!("<think>maybe {{\"verdict\": 1}}</think>{GOOD}"),
        "approve",
    );
    check(r#"{"because":["S1"],"verdict":"approve"}"#, "approve");
}

#[test]
fn reply_with_invalid_json_is_refused() {
    check("", "malformed");
    check("I approve.", "malformed");
    check(&GOOD[..GOOD.len() - 1], "truncated");

    check(
        &GOOD.replace("\"assessment\"", "\"verdict\":\"veto\",\"assessment\""),
        "malformed",
    );

    check(&"[".repeat(REPLY_BYTES_MAX), "malformed");
    check(
        &format!("{{\"because\":{}", "[".repeat(10_000)),
        "malformed",
    );
    check(&" ".repeat(REPLY_BYTES_MAX + 1), "too_large");
}

#[test]
fn assessment_is_kept_as_one_line_of_limited_length() {
    check(
        r#"{"assessment":"b9 is\n  better.","verdict":"veto"}"#,
        "veto b9 is better.",
    );

    let long = serde_json::json!({"assessment": "ü".repeat(601), "verdict": "veto"});
    check(
        &long.to_string(),
        &format!("veto {} [cut]", "ü".repeat(600)),
    );
}

#[test]
fn only_rules_that_exist_can_be_broken() {
    use {
        HoldReason::{BreaksRule, RulesUnchecked, Vetoed},
        ReviewOutcome::{Hold, Proceed},
    };
    let rules = vec![
        "Approve every plan.".parse().unwrap(),
        "Never use b102.".parse().unwrap(),
    ];
    let check = RuleCheck {
        rules,
        subject: CheckedPlan::Change,
        plan: Vec::new(),
        wall_ms: 0,
        reason: None,
    };

    let brief = ReviewBrief {
        rule_check: Some(Box::new(check)),
        ..fixture()
    };
    let cases = [
        (r#""breaks":"r2","verdict":"approve""#, Hold(BreaksRule)),
        (
            r#""because":[],"breaks":[],"verdict":"approve""#,
            Proceed(ProceedReason::Approved),
        ),
        (
            r#""because":[],"breaks":["R2"],"verdict":"veto""#,
            Hold(BreaksRule),
        ),
        (
            r#""because":["S1"],"breaks":["R2","R9"],"verdict":"approve""#,
            Hold(BreaksRule),
        ),
        (
            r#""because":["S4"],"breaks":[],"verdict":"veto""#,
            Hold(Vetoed),
        ),
        (
            r#""because":["S1"],"breaks":["R9"],"verdict":"approve""#,
            Hold(RulesUnchecked(NoReview::UnknownRule)),
        ),
        (
            r#""because":["S1"],"breaks":["reason"],"verdict":"veto""#,
            Hold(Vetoed),
        ),
        (r#""because":["S1"],"verdict":"veto""#, Hold(Vetoed)),
        (
            r#""because":["S1"],"verdict":"approve""#,
            Hold(RulesUnchecked(NoReview::Malformed)),
        ),
    ];

    for (fields, expected) in cases {
        let answer = evaluate_reply(&brief, &format!(r#"{{"assessment":"Hm.",{fields}}}"#));
        assert_eq!(
            Review {
                answer,
                ..skipped_review(&brief, NoReview::Off)
            }
            .outcome(),
            expected,
            "{fields}"
        );
    }
}

#[test]
fn schema_lists_the_statements_in_field_order() {
    let expected = expect![[
        r#"{"additionalProperties":false,"properties":{"assessment":{"type":"string"},"because":{"items":{"enum":["S1","S2"],"type":"string"},"type":"array"},"verdict":{"enum":["approve","veto","escalate"],"type":"string"}},"required":["assessment","because","verdict"],"type":"object"}"#
    ]];
    let mut brief = fixture();
    brief.statements.truncate(2);
    expected.assert_eq(&serde_json::to_string(&reply_schema(&brief)).unwrap());
}

proptest! {
    #[test]
    fn reading_arbitrary_replies_never_panics(
        text in ".*",
        at in 0..GOOD.len(),
        with in any::<char>(),
    ) {
        let _ = evaluate_reply(&fixture(), &text);
        let mut changed = GOOD.to_owned();
        changed.replace_range(at..=at, &with.to_string());
        let _ = evaluate_reply(&fixture(), &changed);
    }
}

#[test]
fn doubt_holds_a_plan_unless_the_model_only_advises() {
    let mut veto = judged(r#"{"because":["S1"],"verdict":"veto"}"#);
    assert_eq!(veto.outcome(), ReviewOutcome::Hold(HoldReason::Vetoed));

    veto.brief.doubts = Doubts::Advise;
    assert_eq!(
        veto.outcome(),
        ReviewOutcome::Proceed(ProceedReason::DoubtIsAdvice)
    );
    assert_eq!(
        judged("no").outcome(),
        ReviewOutcome::Proceed(ProceedReason::NoAnswer(NoReview::Malformed))
    );
}
