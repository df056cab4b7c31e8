//! The language model's review of a plan: what to ask, how to read the answer, and what follows
//! from it.
//!
//! A review can hold back a plan that the guard allows. It can never allow more than the guard.

mod brief;
pub mod exam;
mod reply;
mod rules;

pub use brief::{build_brief, build_change_brief};
pub use reply::{REPLY_BYTES_MAX, evaluate_reply, reply_schema};
pub use rules::{change_checked_as, change_rule_check, plan_checked_as, plan_rule_check};
pub use tanist_model::review::{HoldReason, ProceedReason, ReviewOutcome};

use sha2::{Digest as _, Sha256};

use tanist_model::ids::{BrokerId, Digest};
use tanist_model::review::{
    NoReview, Review, ReviewAnswer, ReviewBrief, RuleCheck, RuleId, StatementId,
};
use tanist_text::render::house_rules::weekday_and_time;

/// Returns the system message. There are only two, so that servers can cache them.
pub fn system_message(brief: &ReviewBrief) -> &'static str {
    if brief.rule_check.is_some() {
        include_str!("review/rules_prompt.txt")
    } else {
        include_str!("review/prompt.txt")
    }
}

/// Returns the user message: the plan, then one line for each statement.
pub fn user_message(brief: &ReviewBrief) -> String {
    let name = |broker| token(brief, broker);
    let changes: Vec<String> = brief
        .changes
        .iter()
        .map(|change| change.text(&name))
        .collect();
    let mut lines = match &brief.rule_check {
        Some(check) => rule_check_lines(check),
        None => vec![format!("Plan: {}.", changes.join(", then "))],
    };

    let statements = StatementId::first(brief.statements.len()).zip(&brief.statements);
    lines.extend(statements.map(|(id, statement)| format!("{id} {}", statement.text(&name))));
    lines.join("\n")
}

/// Words and names of people are written as JSON strings, so that they cannot end their quotation.
/// A model may follow them all the same. It can then miss a rule or delay a plan, but not allow one
/// that the guard refuses.
fn rule_check_lines(check: &RuleCheck) -> Vec<String> {
    let mut lines = vec!["House rules:".to_owned()];
    for (id, rule) in check.demands() {
        if id != RuleId::Reason {
            lines.push(format!("{id} {}", quoted(rule)));
        }
    }

    lines.push(format!("Time: {}", weekday_and_time(check.wall_ms)));
    lines.push("Plan:".to_owned());
    lines.extend(check.plan.iter().map(|line| quoted(line)));
    if let Some(reason) = &check.reason {
        lines.push(format!("The person's reason: {}", quoted(reason.text())));
    }

    lines.push("Statements:".to_owned());
    lines
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Returns what the prompt calls a broker: B1, B2 and so on. House rules know only real names.
fn token(brief: &ReviewBrief, broker: BrokerId) -> String {
    if brief.rule_check.is_some() {
        return broker.to_string();
    }

    match brief.brokers.iter().position(|known| *known == broker) {
        Some(place) => format!("B{}", place + 1),
        None => "a broker".to_owned(),
    }
}

/// Returns the review of a plan about which the model was not asked or did not answer.
pub fn skipped_review(brief: &ReviewBrief, why: NoReview) -> Review {
    let prompt = Sha256::new()
        .chain_update(system_message(brief))
        .chain_update(user_message(brief));
    Review {
        brief: brief.clone(),
        prompt: Digest(prompt.finalize().into()),
        model: None,
        answer: ReviewAnswer::NoReview(why),
        latency_ms: 0,
    }
}

#[cfg(test)]
mod tests;
