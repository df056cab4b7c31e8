//! Sums up a decision, so that dry runs can show and compare it.

use tanist_model::answer::dry_run::{ActionSummary, DecisionSummary};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::plan::{Plan, PlanDigest};
use tanist_text::render::step_text;

/// Sums up a decision for people.
pub(super) fn summarize(
    finding: Option<&Finding>,
    plan: Option<(&Plan, PlanDigest)>,
    reaction: ActionSummary,
) -> DecisionSummary {
    DecisionSummary {
        finding: finding.map(|finding| finding.kind),
        plan: plan.map(|(_, digest)| digest),
        steps: plan
            .iter()
            .flat_map(|(plan, _)| &plan.steps)
            .map(step_text)
            .collect(),
        reaction,
    }
}
