//! The messages that ask the language model for a review. People see the same ones.

use tanist_model::review::{ReviewBrief, RuleCheck, RuleId};

use super::house_rules::weekday_and_time;

/// Returns the system message. There are only two, so that servers can cache them.
pub fn system_message(brief: &ReviewBrief) -> &'static str {
    if brief.rule_check.is_some() {
        concat!(
            include_str!("prompt/review.txt"),
            include_str!("prompt/rules.txt")
        )
    } else {
        include_str!("prompt/review.txt")
    }
}

/// Returns the user message: any house rules, the plan, and one line for each statement.
pub fn user_message(brief: &ReviewBrief) -> String {
    let mut lines = match &brief.rule_check {
        Some(check) => rule_check_lines(check),
        None => vec![format!("Plan: {}.", brief.plan)],
    };

    lines.push("Statements:".to_owned());
    for (id, statement) in brief.numbered_statements() {
        lines.push(format!("{id} {statement}"));
    }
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

    lines
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
