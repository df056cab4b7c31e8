//! `tanist replay`: makes recorded decisions again from their evidence, with the recorded settings
//! or with others.

mod silence;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::summary::summarize;
use tanist_failover::evaluate::{PlanningResult, apply_guard, evaluate_broker};
use tanist_failover::plan::{plan_digest, plan_failback, plan_undo};
use tanist_failover::policy::Policy;
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::dry_run::{
    ActionSummary, DecisionSummary, DifferenceCause, OtherLeaders, ReplayDifference, ReplayRefusal,
    ReplayView, ReplayedDecision,
};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, Digest, PartitionId};
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::plan::{Origin, Plan, PlanDigest};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::operator::dry_run::{Replay, TriedSetting};

/// The settings that a replay can try with other values. The audit records cannot show the effect
/// of the remaining settings, which control when a decision is made, or apply to requested changes.
const TRIABLE: [&str; 10] = [
    "act.mode",
    "act.fast_failover",
    "act.replace_silent_after",
    "approval.second_person",
    "detect.timeout",
    "guard.blast_radius",
    "score.rack_weight",
    "score.load_weight",
    "score.health_weight",
    "score.promotion.BROKER",
];

/// Whether a recorded decision gives the same result when it is computed again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplayResult {
    Same,
    Differs { what: String },
}

/// Replays the decisions of an incident. `entries` must contain these decisions, oldest first, and
/// the audit records of the settings under which they were made.
pub fn answer(question: &Replay, entries: &[AuditEntry]) -> OperatorResponse {
    match replay_incident(question, entries) {
        Ok(view) => OperatorResponse::Replayed(Box::new(view)),
        Err(why) => OperatorResponse::Refused(RequestRefusal::Replay(why)),
    }
}

fn replay_incident(question: &Replay, entries: &[AuditEntry]) -> Result<ReplayView, ReplayRefusal> {
    // A mistake in a setting is reported first, whatever the audit records are.
    with_settings(Policy::default(), &question.set)?;

    let policies: BTreeMap<Digest, Policy> = entries.iter().filter_map(policy_of).collect();
    let mut decisions = Vec::new();
    let mut topics = BTreeMap::new();
    let mut evidence = Vec::new();

    for entry in entries {
        if entry.record.incident != Some(question.incident) {
            continue;
        }
        let Body::Decided(decision) = &entry.record.body else {
            continue;
        };

        let policy = policies
            .get(&entry.record.policy)
            .ok_or(ReplayRefusal::SettingsUnknown(entry.index))?;
        let tried = with_settings(policy.clone(), &question.set)?;
        decisions.push(replayed(entry, decision, policy, &tried));
        for (id, topic) in &decision.snapshot.metadata.topics {
            topics.insert(*id, topic.name.clone());
        }
        evidence.push((decision.as_ref(), policy));
    }

    let (_, first_policy) = evidence
        .first()
        .ok_or(ReplayRefusal::NoDecisions(question.incident))?;
    let tried = with_settings((*first_policy).clone(), &question.set)?;
    let first_silence = silence::first_silence(&evidence, &tried);
    if let Some((silence, position)) = &first_silence {
        silence::mark_decisions(silence, *position, &mut decisions);
    }

    Ok(ReplayView {
        question: question.clone(),
        decisions,
        silence: first_silence.map(|(silence, _)| silence),
        topics,
    })
}

/// Returns the policy that an entry introduces. `None` for other entries, and for settings that
/// cannot be parsed.
fn policy_of(entry: &AuditEntry) -> Option<(Digest, Policy)> {
    let Body::PolicyChanged { settings } = &entry.record.body else {
        return None;
    };
    let policy = Policy::from_settings(settings).ok()?;
    Some((entry.record.policy, policy))
}

fn with_settings(mut policy: Policy, settings: &[TriedSetting]) -> Result<Policy, ReplayRefusal> {
    for TriedSetting { name, value } in settings {
        let written: Json = serde_json::from_str(value).unwrap_or_else(|_| value.as_str().into());
        if let Some(broker) = name.strip_prefix("score.promotion.")
            && let Ok(broker) = broker.parse()
        {
            let rule =
                serde_json::from_value(written).map_err(|error| invalid_value(name, error))?;
            policy.score.promotion.insert(broker, rule);
            continue;
        }

        let mut entries = policy.entries();
        let entry = entries
            .iter_mut()
            .find(|entry| entry.name == *name && TRIABLE.contains(&name.as_str()));
        let Some(entry) = entry else {
            return Err(ReplayRefusal::CannotTry {
                name: name.clone(),
                possible: TRIABLE.map(str::to_owned).to_vec(),
            });
        };
        entry.set(written).map_err(|why| invalid_value(name, why))?;
    }

    Ok(policy)
}

fn invalid_value(name: &str, why: impl std::fmt::Display) -> ReplayRefusal {
    ReplayRefusal::InvalidValue {
        name: name.to_owned(),
        why: why.to_string(),
    }
}

fn replayed(
    entry: &AuditEntry,
    decision: &Decision,
    policy: &Policy,
    tried: &Policy,
) -> ReplayedDecision {
    let inaction = if let DecidedAction::DoNothing(why) = &decision.verdict {
        Some(why)
    } else {
        None
    };
    let action = ActionSummary::of(policy.mode, decision.ruling.as_ref(), inaction);
    let recorded = summarize(
        decision.finding.as_ref(),
        decision.plan.as_ref().zip(decision.plan_digest),
        action,
    );

    let (cause, settings) = match replay(decision, policy) {
        ReplayResult::Same => (DifferenceCause::TriedSettings, tried),
        ReplayResult::Differs { .. } => (DifferenceCause::OtherRules, policy),
    };
    let (again, plan) = summarize_again(decision, settings);
    let differs = cause == DifferenceCause::OtherRules || again != recorded;
    let difference = differs.then(|| ReplayDifference {
        cause,
        again,
        leaders: other_leaders(decision.plan.as_ref(), plan.as_ref()),
    });

    ReplayedDecision {
        record: entry.index,
        wall_ms: entry.record.wall_ms,
        recorded,
        difference,
        timeout_effect: None,
    }
}

fn summarize_again(decision: &Decision, policy: &Policy) -> (DecisionSummary, Option<Plan>) {
    let (finding, planned) = decide_again(decision, policy);
    let plan = planned.as_ref().and_then(PlanningResult::plan);
    let ruling = planned.as_ref().and_then(PlanningResult::ruling);
    let inaction = inaction_again(decision, planned.as_ref(), policy);

    let action = ActionSummary::of(policy.mode, ruling, inaction.as_ref());
    let summary = summarize(finding.as_ref(), plan, action);
    (summary, plan.map(|(plan, _)| plan.clone()))
}

/// Returns the partitions for which two plans choose different leaders.
fn other_leaders(recorded: Option<&Plan>, again: Option<&Plan>) -> Vec<OtherLeaders> {
    let again = chosen_leaders(again);
    let mut groups = BTreeMap::<_, Vec<PartitionId>>::new();
    for (id, recorded) in chosen_leaders(recorded) {
        if let Some(again) = again.get(&id).filter(|again| **again != recorded) {
            groups.entry((recorded, *again)).or_default().push(id);
        }
    }

    groups
        .into_iter()
        .map(|((recorded, again), ids)| OtherLeaders {
            partitions: ids.into_iter().collect(),
            recorded,
            again,
        })
        .collect()
}

fn chosen_leaders(plan: Option<&Plan>) -> BTreeMap<PartitionId, Option<BrokerId>> {
    plan.into_iter()
        .flat_map(|plan| &plan.choices)
        .flat_map(|choice| choice.partitions.iter().map(|id| (id, choice.chosen)))
        .collect()
}

/// Checks that a decision gives the same result again, in every detail (invariant 1).
pub fn replay(decision: &Decision, policy: &Policy) -> ReplayResult {
    let (finding, planned) = decide_again(decision, policy);
    let plan = planned.as_ref().and_then(PlanningResult::plan);
    let ruling = planned.as_ref().and_then(PlanningResult::ruling);
    let inaction = inaction_again(decision, planned.as_ref(), policy);

    if decision.finding.is_none() && decision.plan.is_none() {
        return ReplayResult::Differs {
            what: "the record has neither a finding nor a plan".to_owned(),
        };
    }

    if finding != decision.finding {
        return differs(
            "the finding",
            kind_text(decision.finding.as_ref()),
            kind_text(finding.as_ref()),
        );
    }

    let digest_again = plan.map(|(_, digest)| digest);
    if digest_again != decision.plan_digest
        || decision.plan.as_ref().map(plan_digest) != decision.plan_digest
    {
        return differs(
            "the plan",
            digest_text(decision.plan_digest),
            digest_text(digest_again),
        );
    }

    if ruling != decision.ruling.as_ref() {
        return differs(
            "the ruling",
            format!("{:?}", decision.ruling),
            format!("{ruling:?}"),
        );
    }

    match (&decision.verdict, inaction) {
        (DecidedAction::DoNothing(recorded), again) if again.as_ref() != Some(recorded) => differs(
            "the reason for not acting",
            format!("{recorded:?}"),
            format!("{again:?}"),
        ),
        (DecidedAction::DoNothing(_), _) | (_, None) => ReplayResult::Same,
        (_, Some(again)) => differs("the verdict", "an action", format!("{again:?}")),
    }
}

/// Makes a recorded decision again, and returns its finding and its planning result. Both are
/// `None` if detection finds nothing this time.
fn decide_again(decision: &Decision, policy: &Policy) -> (Option<Finding>, Option<PlanningResult>) {
    match (&decision.finding, &decision.plan) {
        (finding, Some(plan)) if decision.is_earlier_plan => {
            let planned = apply_guard(plan.clone(), finding.as_ref(), &decision.snapshot, policy);
            (finding.clone(), Some(planned))
        }
        (Some(finding), _) => evaluate_broker(finding.broker, &decision.snapshot, policy)
            .map(|again| (again.finding, again.planned))
            .unzip(),
        (None, Some(plan)) => (None, Some(replay_restore(plan, &decision.snapshot, policy))),
        (None, None) => (None, None),
    }
}

fn inaction_again(
    decision: &Decision,
    planned: Option<&PlanningResult>,
    policy: &Policy,
) -> Option<Inaction> {
    if let Some(inaction) = planned.and_then(PlanningResult::inaction) {
        return Some(inaction);
    }

    // Take these two reasons from the recorded verdict. They cannot be computed again, because the
    // snapshot says neither how many attempts the incident has had, nor whether it has a review.
    match decision.verdict {
        DecidedAction::DoNothing(Inaction::RetriesExhausted) => Some(Inaction::RetriesExhausted),
        DecidedAction::DoNothing(Inaction::AwaitsReview)
            if !policy.llm.failover_waits.is_zero() =>
        {
            Some(Inaction::AwaitsReview)
        }
        _ => None,
    }
}

/// Replays a plan that has no finding. A failback or an undo is planned again, from the original
/// replica order in the recorded plan. Other plans are only checked again by the guard.
fn replay_restore(recorded: &Plan, snapshot: &Snapshot, policy: &Policy) -> PlanningResult {
    let planned = match &recorded.origin {
        // The snapshot does not say which replicas a reassignment removes. Only the guard decides
        // again.
        Origin::UnwantedRemoval { .. } => Ok(recorded.clone()),
        Origin::Failback { broker, incident } => {
            plan_failback(*broker, *incident, &recorded.undo, snapshot, policy)
        }
        Origin::Undo { incident, by } => plan_undo(*incident, by, &recorded.undo, snapshot, policy),
        // A person has asked for this step. Only the guard decides again.
        Origin::Isolation { .. } | Origin::Change { .. } => Ok(recorded.clone()),
        Origin::Finding { .. } => Err(NoPlan::MetadataUnknown),
    };

    match planned {
        Err(reason) => PlanningResult::NoPlan(Inaction::NoPlan(reason)),
        Ok(plan) => apply_guard(plan, None, snapshot, policy),
    }
}

fn differs(
    what: &str,
    recorded: impl std::fmt::Display,
    again: impl std::fmt::Display,
) -> ReplayResult {
    ReplayResult::Differs {
        what: format!("{what}: recorded {recorded}, decided again {again}"),
    }
}

fn kind_text(finding: Option<&Finding>) -> String {
    finding.map_or_else(|| "none".to_owned(), |finding| finding.kind.to_string())
}

fn digest_text(digest: Option<PlanDigest>) -> String {
    digest.map_or_else(|| "none".to_owned(), |digest| digest.short())
}
