//! Writes down what the language model is asked about a plan that moves leaders.
//!
//! The question contains no names of topics, racks or listeners, because users of the cluster could
//! hide instructions for the model in them. Only the check of house rules needs such names
//! (`rules.rs`). Brokers and nodes are identified by numbers, so the model can use the same IDs as
//! people do.
//!
//! Every list has a limit, so the question does not grow with the cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::rules::plan_rule_check;
use crate::facts_for_llm::candidates::{about_candidates, about_present_leaders};
use crate::facts_for_llm::effects::{about_side_effects, cost_of_waiting, isr_afterwards};
use crate::facts_for_llm::evidence::{
    about_failure, about_other_brokers, about_recovery, diagnosis, last_day, metadata_log, probes,
};
use crate::facts_for_llm::lists::{BROKERS_NAMED_MAX, broker_list};
use tanist_failover::policy::Policy;
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::decision::Decision;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::failover::plan::{Action, Origin, Plan};
use tanist_model::failover::review::{PlanStage, ReviewBrief};
use tanist_model::failover::snapshot::{MissingData, Snapshot};
use tanist_text::render::formatting::{count_text, duration_text};
use tanist_text::render::{sentences, writes_text};

/// Returns what the language model is asked about a plan, from the snapshot on which it is based.
/// `wall_ms` is in milliseconds since 1970 UTC, and matters only for house rules.
pub fn build_brief(
    finding: Option<&Finding>,
    plan: &Plan,
    stage: PlanStage,
    snapshot: &Snapshot,
    policy: &Policy,
    wall_ms: u64,
) -> ReviewBrief {
    let mut statements = reasons(finding, plan, snapshot, policy);
    statements.push(about_other_brokers(
        &subjects(plan, snapshot),
        snapshot,
        policy,
    ));
    if plan.failed_brokers().next().is_none() {
        let leaders = plan.elections().filter_map(|moved| moved.leader).collect();
        statements.extend(about_present_leaders(&leaders, &snapshot.loads));
    }
    statements.extend(about_candidates(plan, snapshot));
    statements.extend(isr_afterwards(plan, snapshot, policy));
    statements.extend(about_side_effects(plan, snapshot));

    ReviewBrief {
        plan: plan_text(plan),
        stage,
        planned_at: Some(snapshot.taken_at),
        statements,
        hindsight: Vec::new(),
        rule_check: plan_rule_check(plan, &snapshot.metadata, policy, wall_ms),
        doubts: policy.llm.doubts,
    }
}

/// Returns the value for [`ReviewBrief::hindsight`]. `outcome` is `None` unless the plan has ended,
/// and `writes` is what its failure has cost so far.
pub fn hindsight(
    decision: &Decision,
    outcome: Option<OutcomeStatus>,
    writes: WriteStop,
    now: &Snapshot,
    policy: &Policy,
) -> Vec<String> {
    let Some(plan) = &decision.plan else {
        return Vec::new();
    };

    // The real time may be longer, hence "at least" below: log time stands still while Tanist has
    // no trio leader.
    let ago = duration_text(now.taken_at.since(decision.snapshot.taken_at));
    let mut statements = vec![match outcome {
        Some(status) => format!(
            "The plan was made at least {ago} ago. Its result: {}.",
            sentences::outcome(status)
        ),
        None => format!("The plan was made at least {ago} ago, and has no result."),
    }];

    match writes {
        WriteStop::Unknown => {}
        WriteStop::Ongoing(_) => {
            statements.push("Some partitions still take no acks=all writes.".to_owned());
        }
        WriteStop::Lasted(_) | WriteStop::About(_) | WriteStop::AtLeast(_) => {
            statements.push(format!(
                "The partitions take acks=all writes again. Over the whole incident, {}.",
                writes_text(writes)
            ));
        }
    }

    if now.missing.contains(&MissingData::ClusterMetadata) {
        statements.push("Tanist has no recent metadata of the cluster.".to_owned());
        return statements;
    }

    let subjects = subjects(plan, &decision.snapshot);
    for &broker in subjects.iter().take(BROKERS_NAMED_MAX) {
        statements.push(format!(
            "{} {} {}",
            diagnosis(broker, now, policy),
            probes(broker, now, policy),
            metadata_log(broker, now, policy)
        ));
    }
    statements.push(about_other_brokers(&subjects, now, policy));
    statements
}

/// Returns the brokers that a plan chooses as leaders.
pub fn new_leaders(plan: &Plan) -> BTreeSet<BrokerId> {
    plan.choices
        .iter()
        .filter_map(|choice| choice.chosen)
        .collect()
}

/// Returns the brokers whose failure or recovery the plan handles.
fn subjects(plan: &Plan, snapshot: &Snapshot) -> BTreeSet<BrokerId> {
    let first = match plan.origin {
        Origin::Finding { broker, .. }
        | Origin::Failback { broker, .. }
        | Origin::Isolation { broker, .. } => Some(broker),
        Origin::Undo { incident, .. } | Origin::UnwantedRemoval { incident } => {
            snapshot.broker_of(incident)
        }
        Origin::Change { .. } => None,
    };
    plan.also_failed.keys().copied().chain(first).collect()
}

/// Says why there is a plan, and what waiting costs.
fn reasons(
    finding: Option<&Finding>,
    plan: &Plan,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Vec<String> {
    let mut statements = Vec::new();
    if plan.origin.requester().is_some() {
        statements.push("A person has asked for this plan.".to_owned());
    }
    if let Some(finding) = finding {
        statements.extend(about_failure(finding, snapshot, policy));
    }

    for broker in subjects(plan, snapshot).into_iter().take(BROKERS_NAMED_MAX) {
        match &plan.origin {
            _ if finding.is_some_and(|finding| finding.broker == broker) => {}
            Origin::Failback { .. } | Origin::Undo { .. } => {
                statements.extend(about_recovery(broker, plan, snapshot, policy));
            }
            Origin::Finding { .. }
            | Origin::UnwantedRemoval { .. }
            | Origin::Isolation { .. }
            | Origin::Change { .. } => {
                statements.push(format!(
                    "{} {}",
                    diagnosis(broker, snapshot, policy),
                    probes(broker, snapshot, policy)
                ));
            }
        }
        statements.push(last_day(broker, snapshot));
    }

    statements.extend(cost_of_waiting(plan, snapshot));
    statements
}

/// Says what the steps do. Completes "The plan will".
fn plan_text(plan: &Plan) -> String {
    let mut parts = Vec::new();
    let mut described: BTreeSet<PartitionId> = plan
        .elections()
        .flat_map(|moved| moved.partitions.iter())
        .collect();
    if !described.is_empty() {
        let old: BTreeSet<BrokerId> = plan.elections().filter_map(|moved| moved.leader).collect();
        let new = broker_list(&plan.elections().map(|moved| moved.new_leader).collect());
        let partitions = count_text(described.len(), "partition");
        parts.push(match plan.origin {
            _ if old.is_empty() => format!("make {new} lead {partitions}"),
            Origin::Failback { .. } => format!(
                "make {new} lead {partitions} again, in place of {}",
                broker_list(&old)
            ),
            _ => format!(
                "replace leader {} with {new} in {partitions}",
                broker_list(&old)
            ),
        });
    }

    let mut removed: BTreeMap<PartitionId, BrokerId> = BTreeMap::new();
    for step in &plan.steps {
        match &step.action {
            Action::RemoveFromIsr { broker, moves } => {
                let partitions = moves.iter().flat_map(|moved| moved.partitions.iter());
                removed.extend(partitions.map(|id| (id, *broker)));
            }
            Action::Unregister { broker } => parts.push(format!("unregister {broker}")),
            Action::Isolate { broker } => {
                parts.push(format!(
                    "kill or cut off {broker}, to free its waiting clients"
                ));
            }
            Action::ReorderAndElect { .. } | Action::ElectPreferred { .. } | Action::Change(_) => {}
        }
    }
    if !removed.is_empty() {
        parts.push(format!(
            "take {} out of the ISR of {}",
            broker_list(&removed.values().copied().collect()),
            count_text(removed.len(), "partition")
        ));
        described.extend(removed.keys());
    }

    let reordered: BTreeSet<PartitionId> = plan
        .moves()
        .flat_map(|moved| moved.partitions.iter())
        .filter(|id| !described.contains(id))
        .collect();
    if !reordered.is_empty() {
        parts.push(format!(
            "reorder the replicas of {} without changing the leader",
            count_text(reordered.len(), "partition")
        ));
    }

    let next: BTreeSet<BrokerId> = plan
        .next_leaders
        .iter()
        .filter_map(|choice| choice.chosen)
        .collect();
    if !next.is_empty() {
        parts.push(format!(
            "leave it to Kafka to replace the silent leader, so that Kafka elects {} if it fences it",
            broker_list(&next)
        ));
    }
    parts.join(", and ")
}
