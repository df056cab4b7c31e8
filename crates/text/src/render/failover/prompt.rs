//! The messages that ask the language model for a review. People see the same ones.

use tanist_model::failover::review::{
    CheckedPlan, Doubts, PlanStage, ReviewBrief, RuleCheck, RuleId,
};

use super::house_rules::weekday_and_time;

/// Returns the system message for the language model. It has only two variants, with and without
/// house rules, so that the model's server can cache it.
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

/// Returns the user message: the plan, what a doubt causes, any house rules, and one line for each
/// statement.
pub fn user_message(brief: &ReviewBrief) -> String {
    let mut lines = vec![
        format!("Plan: {}.", brief.plan),
        format!("{} {}", stage_text(brief.stage), effect_of_doubt(brief)),
    ];
    if let Some(check) = &brief.rule_check {
        lines.extend(rule_check_lines(check));
    }

    let mut statements = brief
        .numbered_statements()
        .map(|(id, statement)| format!("{id} {statement}"));
    if brief.hindsight.is_empty() {
        lines.push("Statements:".to_owned());
    } else {
        lines.push("Statements from when the plan was made:".to_owned());
        lines.extend(statements.by_ref().take(brief.statements.len()));
        lines.push("Statements from now:".to_owned());
    }
    lines.extend(statements);
    lines.join("\n")
}

fn stage_text(stage: PlanStage) -> &'static str {
    match stage {
        PlanStage::CanWait => "It has not run.",
        PlanStage::FailoverWaits => "It waits for your answer.",
        PlanStage::AwaitsApproval => "It waits for a person's approval.",
        PlanStage::HasRun => "It has run without waiting for you. Judge whether it was right.",
        PlanStage::WhatIf => {
            "This is a dry run: the failure and its signs are only assumed. Judge the response."
        }
        PlanStage::DryRun => "This is a dry run. Judge whether it would have been right to run it.",
    }
}

fn effect_of_doubt(brief: &ReviewBrief) -> &'static str {
    let checked_as = brief.rule_check.as_ref().map(|check| check.subject);
    match (brief.stage, brief.doubts) {
        (PlanStage::AwaitsApproval, Doubts::Hold) => {
            "That person reads your answer. After a doubt, a later failback can need an approval too."
        }
        (PlanStage::DryRun | PlanStage::WhatIf, _) | (_, Doubts::Advise) => {
            "People can read a doubt, but it holds nothing back."
        }
        (PlanStage::CanWait, Doubts::Hold) => "After a doubt, it runs only if a person approves.",
        (PlanStage::FailoverWaits, Doubts::Hold) => {
            "A doubt pages a person, and Tanist does nothing about the failure until they approve."
        }
        (PlanStage::HasRun, Doubts::Hold) if checked_as == Some(CheckedPlan::Failover) => {
            "A doubt undoes nothing. After a broken rule, people get a ticket. After another \
             doubt, a later failback can need a person's approval."
        }
        (PlanStage::HasRun, Doubts::Hold) => {
            "A doubt undoes nothing, but a later failback can then need a person's approval."
        }
    }
}

/// Returns the part of the prompt with the house rules, the plan's details and the person's reason.
///
/// Texts and names that people have chosen are written as JSON strings, so that they cannot break
/// out of their quotes. The model may still obey an instruction in them. It can then miss a rule or
/// delay a plan, but it cannot allow a plan that the guard holds back.
fn rule_check_lines(check: &RuleCheck) -> Vec<String> {
    let mut lines = vec!["House rules:".to_owned()];
    for (id, rule) in check.demands() {
        if id != RuleId::Reason {
            lines.push(format!("{id} {}", quoted(rule)));
        }
    }

    lines.push(format!("Time: {}", weekday_and_time(check.wall_ms)));
    lines.push("Details of the plan:".to_owned());
    lines.extend(check.plan.iter().map(|line| quoted(line)));
    if let Some(reason) = &check.reason {
        lines.push(format!("The person's reason: {}", quoted(reason.text())));
    }

    lines
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
