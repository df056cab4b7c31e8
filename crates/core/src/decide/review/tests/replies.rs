//! Which replies count, and what follows from them. The statements are those of [`fixture`].

use expect_test::expect;
use proptest::prelude::*;

use super::super::{
    HoldReason, ProceedReason, REPLY_BYTES_MAX, ReviewOutcome, evaluate_reply, reply_schema,
    skipped_review,
};
use tanist_model::ids::BrokerId;
use tanist_model::review::{
    CheckedPlan, NoReview, PlannedChange, Review, ReviewAnswer, ReviewBrief, RuleCheck, Statement,
};

const GOOD: &str = r#"{"because":["S1","S2"],"verdict":"approve","comment":""}"#;

/// Returns a question with two statements for the plan (S1, S2), a neutral one (S3) and one against
/// it (S4).
fn fixture() -> ReviewBrief {
    let failed = BrokerId(101);
    let candidate = BrokerId(102);
    ReviewBrief {
        changes: vec![PlannedChange::ReplaceLeader {
            from: failed,
            to: vec![candidate],
        }],
        statements: vec![
            Statement::Unreachable {
                broker: failed,
                nodes: 3,
                voters: 3,
            },
            Statement::InSync {
                brokers: vec![candidate],
                records_behind_max: 0,
            },
            Statement::MovesPartitions { partitions: 206 },
            Statement::SameRack {
                brokers: vec![candidate],
                failed,
            },
        ],
        brokers: vec![failed, candidate],
        rule_check: None,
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
        ReviewAnswer::Valid(reply) => format!("{} {}", reply.verdict, reply.comment),
        ReviewAnswer::NoReview(why) => why.to_string(),
    };
    assert_eq!(result.trim(), expected, "{text}");
}

#[test]
fn verdict_without_a_supporting_statement_is_refused() {
    for (verdict, because, expected) in [
        ("approve", "S1", "approve"),
        ("approve", "S3", "unsupported"),
        ("approve", "S4", "unsupported"),
        ("veto", "S1", "unsupported"),
        ("veto", "S3", "unsupported"),
        ("veto", "S4", "veto"),
        ("escalate", "S2", "unsupported"),
        ("escalate", "S3", "unsupported"),
        ("escalate", "S4", "escalate"),
        ("veto", r#"S1","S4"#, "veto"),
        ("approve", r#"S1","S1","S1","S1"#, "approve"),
        ("approve", r#"S1","S2","S3","S4"#, "malformed"),
        ("approve", "S5", "malformed"),
        ("approve", "S13", "malformed"),
        ("execute", "S1", "malformed"),
    ] {
        check(
            &format!(r#"{{"because":["{because}"],"verdict":"{verdict}","comment":""}}"#),
            expected,
        );
    }

    check(
        r#"{"because":[],"verdict":"approve","comment":""}"#,
        "unsupported",
    );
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
fn reply_with_invalid_or_additional_json_is_refused() {
    check("", "malformed");
    check("I approve.", "malformed");
    check(&GOOD[..GOOD.len() - 1], "truncated");
    check(&format!("{GOOD}{GOOD}"), "malformed");
    check(
        &GOOD.replace("\"comment\"", "\"run\":\"rm\",\"comment\""),
        "malformed",
    );
    check(
        &GOOD.replace("\"comment\"", "\"verdict\":\"veto\",\"comment\""),
        "malformed",
    );

    check(&"[".repeat(REPLY_BYTES_MAX), "malformed");
    check(&format!("{{\"a\":{}", "[".repeat(10_000)), "malformed");
    check(&" ".repeat(REPLY_BYTES_MAX + 1), "too_large");
}

#[test]
fn comment_with_unknown_numbers_or_brokers_is_dropped() {
    for (comment, is_kept) in [
        ("All 3 nodes agree that B1 has failed.", true),
        ("none", false),
        ("B2 would be better", false),
        ("It moves 206 partitions", false),
        ("since 1.5 s", false),
        ("\u{661} node", false),
        ("one\nnode", false),
        ("\u{1b}[31mred", false),
        ("run <b>rm</b>", false),
    ] {
        let reply =
            serde_json::json!({"because": ["S1"], "verdict": "approve", "comment": comment});
        check(
            &reply.to_string(),
            if is_kept {
                "approve All 3 nodes agree that B1 has failed."
            } else {
                "approve"
            },
        );
    }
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
            Hold(RulesUnchecked(NoReview::UnknownRule)),
        ),
        (
            r#""because":["S1"],"breaks":[],"verdict":"veto""#,
            Hold(RulesUnchecked(NoReview::Unsupported)),
        ),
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

    self::check(
        r#"{"because":["S1"],"breaks":["R1"],"verdict":"approve"}"#,
        "unknown_rule",
    );
}

#[test]
fn schema_lists_the_statements_in_field_order() {
    let expected = expect![[
        r#"{"additionalProperties":false,"properties":{"because":{"items":{"enum":["S1","S2"],"type":"string"},"maxItems":3,"minItems":1,"type":"array"},"comment":{"pattern":"^[A-Za-z0-9 .,'-]{0,60}$","type":"string"},"verdict":{"enum":["approve","veto","escalate"],"type":"string"}},"required":["because","comment","verdict"],"type":"object"}"#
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
fn only_a_founded_doubt_holds_a_plan_back() {
    let outcome = |text: &str| judged(text).outcome();
    // S1 supports the plan, and S4 is against it.
    assert_eq!(
        outcome(r#"{"because":["S4"],"verdict":"veto","comment":""}"#),
        ReviewOutcome::Hold(HoldReason::Vetoed)
    );
    assert_eq!(
        outcome(r#"{"because":["S1"],"verdict":"approve","comment":""}"#),
        ReviewOutcome::Proceed(ProceedReason::Approved)
    );

    for text in [
        r#"{"because":["S1"],"verdict":"veto","comment":""}"#,
        "no",
        "",
    ] {
        assert!(
            matches!(
                outcome(text),
                ReviewOutcome::Proceed(ProceedReason::NoAnswer(_))
            ),
            "{text}"
        );
    }

    let late = review(ReviewAnswer::NoReview(NoReview::Deadline));
    assert_eq!(
        late.outcome(),
        ReviewOutcome::Proceed(ProceedReason::NoAnswer(NoReview::Deadline))
    );
}
