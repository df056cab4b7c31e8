//! Decides which plans the language model checks against the house rules, and what it is told about
//! a plan for that check.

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

/// The most lines, and the most characters per line, in the description of a plan for the model.
const PLAN_LINES_MAX: usize = 40;
const LINE_CHARS_MAX: usize = 5_000;

/// Returns as which kind of plan the model checks `plan` against the house rules, or `None` if the
/// plan is exempt. For the steps of a change, see `change_checked_as`.
///
/// An isolation is exempt because clients are waiting for it. An undo is exempt because a person
/// has just asked for it.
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

/// Returns as which kind of plan the model checks `change` against the house rules, or `None` if
/// the change is exempt.
///
/// Changes of Tanist's own settings are exempt, because people must always be able to stop Tanist
/// and to correct a rule. Tanist's repair of lost replicas is exempt too, because the partitions
/// are at risk until it has run.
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

/// Returns the input for the model's check of a plan against the house rules. Returns `None` if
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

/// Returns the input for the model's check of a change against the house rules, and against the
/// reason that its requester has given. Returns `None` if [`change_checked_as`] exempts the change.
/// `wall_ms` is in milliseconds since 1970 UTC.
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

/// Builds the input for a check against the house rules. The time is rounded down to whole minutes,
/// so that a change that is requested soon after its preview gets the same prompt.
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

/// Shortens the description of a plan, whose lists of brokers and racks can have any length. Each
/// cut is marked, so that the model knows about it.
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
