//! Sentences about a plan: its origin, its risk and its steps.

use std::collections::BTreeMap;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::plan::{Action, Origin, Plan, StepCondition};

use super::findings::problem;
use crate::render::formatting::{TopicNames, count_text, escape, join_and};

pub(in crate::render) fn origin(origin: &Origin) -> String {
    match origin {
        Origin::Finding { kind, broker } => problem(*kind, *broker),
        Origin::Failback { broker, incident } => format!("{broker} has recovered from {incident}"),
        Origin::UnwantedRemoval { incident } => {
            format!("the failover of {incident} has begun to remove replicas")
        }
        Origin::Isolation { broker, by } => format!("{} asked to isolate {broker}", escape(&by.0)),
        Origin::Undo { incident, by } => format!("{} asked to undo {incident}", escape(&by.0)),
        Origin::Change { change, by, .. } => format!("{} requested {change}", escape(by.name())),
    }
}

pub(in crate::render) fn risk(risk: Risk) -> &'static str {
    match risk {
        Risk::None => "none (changes nothing)",
        Risk::Reversible => "reversible (can be undone in seconds)",
        Risk::Costly => "costly (moves data or needs a restart)",
        Risk::DataLoss => "data-loss (may lose acknowledged records)",
    }
}

pub(in crate::render) fn when(when: StepCondition) -> &'static str {
    match when {
        StepCondition::Immediately => "immediately",
        StepCondition::AfterPreviousStep => "after the previous step",
        StepCondition::AfterHeadStart => "1 s after the busiest partitions",
    }
}

/// Says what a step does, without its partitions.
pub(in crate::render) fn action(action: &Action) -> String {
    let moved: usize = action
        .moves()
        .iter()
        .map(|moved| moved.partitions.len())
        .sum();
    let keeps_leaders = action
        .moves()
        .iter()
        .all(|moved| moved.leader == Some(moved.new_leader));

    match action {
        Action::RemoveFromIsr { broker, .. } => {
            let election = if keeps_leaders {
                ""
            } else {
                " and elect new leaders"
            };
            format!(
                "take {broker} out of the ISR of {}{election}",
                count_text(moved, "partition")
            )
        }
        Action::ReorderAndElect { .. } if keeps_leaders => {
            format!("reorder the replicas of {}", count_text(moved, "partition"))
        }
        Action::ReorderAndElect { .. } => {
            format!("move the leadership of {}", count_text(moved, "partition"))
        }
        Action::ElectPreferred { .. } => format!(
            "elect the preferred leaders of {}",
            count_text(moved, "partition")
        ),
        Action::Isolate { broker } => {
            format!("run isolate.command for {broker}, which cannot be undone")
        }
        Action::Unregister { broker } => format!("unregister {broker}"),
        Action::Change(step) => change_step(step),
    }
}

/// Says what all steps of a plan do together, with the names of new leaders and their partitions.
pub(in crate::render) fn plan_in_short(plan: &Plan, names: &TopicNames) -> String {
    let named = |ids: &[PartitionId]| names.partitions(&ids.iter().copied().collect());
    let mut parts = Vec::new();
    let mut removed: BTreeMap<BrokerId, usize> = BTreeMap::new();
    let mut elected: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    let mut reordered = Vec::new();
    for step in &plan.steps {
        match &step.action {
            Action::Change(change) if !change.moved_partitions().is_empty() => {
                let ids: Vec<_> = change
                    .moved_partitions()
                    .iter()
                    .map(|moved| moved.partition)
                    .collect();
                parts.push(format!("{} ({})", change_step(change), named(&ids)));
            }
            Action::Change(change @ ChangeStep::Recover { partitions }) => {
                let ids: Vec<_> = partitions.iter().map(|one| one.partition).collect();
                parts.push(format!("{} ({})", change_step(change), named(&ids)));
            }
            other if other.moves().is_empty() => parts.push(action(other)),
            _ => {}
        }

        for moved in step.action.moves() {
            let keeps_leader = moved.leader == Some(moved.new_leader);
            if let Action::RemoveFromIsr { broker, .. } = step.action {
                *removed.entry(broker).or_default() += moved.partitions.len();
            } else if keeps_leader {
                reordered.extend(moved.partitions.iter());
            }
            if !keeps_leader {
                elected
                    .entry(moved.new_leader)
                    .or_default()
                    .extend(moved.partitions.iter());
            }
        }
    }

    for (broker, count) in removed {
        parts.push(format!(
            "take {broker} out of the ISR of {}",
            count_text(count, "partition")
        ));
    }

    if !elected.is_empty() {
        parts.push(elections_in_short(&elected, names));
    }
    if !reordered.is_empty() {
        parts.push(format!("reorder the replicas of {}", named(&reordered)));
    }

    let purpose = match plan.origin {
        Origin::Failback { .. } => " (failback)",
        Origin::Undo { .. } | Origin::UnwantedRemoval { .. } => " (undo)",
        _ => "",
    };
    parts.join("; ") + purpose
}

fn elections_in_short(
    elected: &BTreeMap<BrokerId, Vec<PartitionId>>,
    names: &TopicNames,
) -> String {
    /// More names would not fit into a row of a table.
    const NAMED_LEADERS_MAX: usize = 4;

    let named = elected.iter().take(NAMED_LEADERS_MAX);
    let more = (elected.len() > NAMED_LEADERS_MAX)
        .then(|| count_text(elected.len() - NAMED_LEADERS_MAX, "more broker"));

    if elected.values().any(|ids| names.shortens(ids.len())) {
        let leaders = named.map(|(broker, _)| broker.to_string());
        let all = names.partitions(&elected.values().flatten().copied().collect());
        return format!("elect {} for {all}", join_and(leaders.chain(more)));
    }

    let leaders = named.map(|(broker, ids)| {
        let own = names.partitions(&ids.iter().copied().collect());
        format!("{broker} for {own}")
    });
    format!("elect {}", join_and(leaders.chain(more)))
}

/// Says what a step of a change does: "change the replicas of 3 partitions".
fn change_step(step: &ChangeStep) -> String {
    match step {
        ChangeStep::Reassign { partitions } => {
            format!(
                "change the replicas of {}",
                count_text(partitions.len(), "partition")
            )
        }
        ChangeStep::CancelReassignments { partitions } => {
            format!(
                "stop reassigning {}",
                count_text(partitions.len(), "partition")
            )
        }
        ChangeStep::MoveLeaders { partitions } => {
            format!(
                "move the leadership of {}",
                count_text(partitions.len(), "partition")
            )
        }
        ChangeStep::Recover { partitions } => {
            format!(
                "elect the best surviving replica of {}",
                count_text(partitions.len(), "partition")
            )
        }
        ChangeStep::ChangeSettings { settings } => {
            format!("change {}", count_text(settings.len(), "setting"))
        }
        ChangeStep::AddPartitions { replicas, .. } => {
            format!("add {}", count_text(replicas.len(), "partition"))
        }
        ChangeStep::CreateTopic(topic) => {
            format!(
                "create {} with {}",
                topic.name,
                count_text(topic.replicas.len(), "partition")
            )
        }
        ChangeStep::ChangeTanist { name, .. } => format!("change {}", escape(name)),
    }
}
