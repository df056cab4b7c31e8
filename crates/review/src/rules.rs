//! Decides which plans are held against the house rules, and what the language model learns about
//! them for that.

use super::reply::cut;
use tanist_failover::policy::Policy;
use tanist_model::audit::change::Change;
use tanist_model::basics::ids::Actor;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::plan::{Origin, Plan};
use tanist_model::failover::review::{CheckedPlan, RuleCheck};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_text::render::MINUTE_MS;
use tanist_text::render::failover::house_rules::{change_description, leader_moves_description};

/// The limits of the description of a plan.
const PLAN_LINES_MAX: usize = 40;
const LINE_CHARS_MAX: usize = 5_000;

/// Returns how a plan that belongs to no change is held against the house rules. `None` if it is
/// not.
///
/// An isolation frees clients that wait, and an undo is what a person has just asked for.
pub fn plan_checked_as(plan: &Plan, policy: &Policy) -> Option<CheckedPlan> {
    if policy.llm.rules.is_empty() || plan.isolated_broker().is_some() {
        return None;
    }

    match plan.origin {
        Origin::Finding { .. } => Some(CheckedPlan::Failover),
        Origin::Failback { .. } => Some(CheckedPlan::Restore),
        Origin::Undo { .. }
        | Origin::UnwantedRemoval { .. }
        | Origin::Isolation { .. }
        | Origin::Change { .. } => None,
    }
}

/// The same for a change.
///
/// People must be able to stop Tanist and to correct a rule, so its own settings never wait for the
/// model. Neither does its repair of lost replicas, because the partitions are at risk until then.
pub fn change_checked_as(change: &Change, policy: &Policy) -> Option<CheckedPlan> {
    if policy.llm.rules.is_empty() || change.plan.tanist_setting().is_some() {
        return None;
    }
    if change.by != Actor::Tanist {
        return Some(CheckedPlan::Change);
    }

    match change.plan.request {
        ChangeRequest::Promote { .. } | ChangeRequest::Undo { .. } => Some(CheckedPlan::Restore),
        _ => None,
    }
}

/// Returns what the model needs to hold a plan against the house rules. `None` if
/// [`plan_checked_as`] exempts the plan. `wall_ms` is in milliseconds since 1970 UTC.
pub(super) fn plan_rule_check(
    plan: &Plan,
    metadata: &ClusterMetadata,
    policy: &Policy,
    wall_ms: u64,
) -> Option<Box<RuleCheck>> {
    let subject = plan_checked_as(plan, policy)?;
    Some(Box::new(rule_check(
        subject,
        leader_moves_description(plan, metadata),
        policy,
        wall_ms,
    )))
}

/// Returns what the model needs to hold a change against the house rules and the reason given for
/// it. `None` if [`change_checked_as`] exempts the change. `wall_ms` is in milliseconds since 1970
/// UTC.
pub(super) fn change_rule_check(
    change: &Change,
    metadata: &ClusterMetadata,
    policy: &Policy,
    wall_ms: u64,
) -> Option<Box<RuleCheck>> {
    let subject = change_checked_as(change, policy)?;
    let check = rule_check(
        subject,
        change_description(&change.plan, metadata),
        policy,
        wall_ms,
    );
    Some(Box::new(RuleCheck {
        reason: change.reason.clone(),
        ..check
    }))
}

/// The time has whole minutes, so that a request soon after its preview has the same prompt.
fn rule_check(subject: CheckedPlan, plan: Vec<String>, policy: &Policy, wall_ms: u64) -> RuleCheck {
    let wall_ms = wall_ms - wall_ms % MINUTE_MS;
    RuleCheck {
        rules: policy.llm.rules.clone(),
        subject,
        plan: limited(plan),
        wall_ms,
        reason: None,
    }
}

/// Lists of brokers and their racks have no limit of their own. The model is told of each cut.
fn limited(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > PLAN_LINES_MAX {
        lines.truncate(PLAN_LINES_MAX);
        lines.push("[cut]".to_owned());
    }
    lines
        .into_iter()
        .map(|line| cut(line, LINE_CHARS_MAX))
        .collect()
}
