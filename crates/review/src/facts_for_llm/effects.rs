//! Tells the language model what happens without a plan, and what the plan leaves behind.

use std::collections::{BTreeMap, BTreeSet};

use super::lists::{broker_list, partitions_with_traffic};
use tanist_failover::detect::detect;
use tanist_failover::plan::{FailoverKind, failover_kind};
use tanist_failover::policy::Policy;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Action, Origin, Plan};
use tanist_model::failover::snapshot::Snapshot;
use tanist_text::render::failover::fast_failover;
use tanist_text::render::formatting::{count_text, duration_text};

const ISR_SHRINKS_TO_LEADER: &str = "Kafka alone drops the followers from the ISR, by default \
    after 30 s. No other broker can take over after that.";

/// Returns a statement about what it costs clients if the plan waits. Returns `None` for the step
/// of a change.
pub(crate) fn cost_of_waiting(plan: &Plan, snapshot: &Snapshot) -> Option<String> {
    let cost = match plan.origin {
        _ if plan.isolated_broker().is_some() => {
            "clients that were connected to the broker wait for their own timeouts, by default for \
             about a minute."
                .to_owned()
        }
        Origin::Finding { kind, .. } => {
            format!(
                "{}. {}",
                affected_traffic(kind, plan, snapshot),
                kafka_alone(kind)
            )
        }
        Origin::Failback { .. } | Origin::Undo { .. } => {
            let moved: Vec<PartitionId> = plan
                .elections()
                .flat_map(|moved| moved.partitions.iter())
                .collect();
            format!(
                "little. Other brokers keep the extra load of {}.",
                partitions_with_traffic(&moved, snapshot)
            )
        }
        Origin::UnwantedRemoval { .. } => {
            "Kafka deletes replicas that the failover meant to keep.".to_owned()
        }
        Origin::Isolation { .. } | Origin::Change { .. } => {
            return None;
        }
    };
    Some(format!("Cost of waiting: {cost}"))
}

/// Describes the traffic that a failure affects: that of the partitions which the failed brokers
/// lead, and that of the partitions in which they are in-sync followers that no longer fetch.
fn affected_traffic(kind: FindingKind, plan: &Plan, snapshot: &Snapshot) -> String {
    let failed: BTreeSet<BrokerId> = plan.failed_brokers().map(|(broker, _)| broker).collect();
    let not_fetching = failed_followers(plan.failed_brokers());

    let mut led = Vec::new();
    let mut followed = Vec::new();
    for (id, partition) in &snapshot.metadata.partitions {
        if partition
            .leader
            .is_some_and(|leader| failed.contains(&leader))
        {
            if kind != FindingKind::WritesStuck || snapshot.needs_election(id) {
                led.push(*id);
            }
        } else if !partition.isr.is_disjoint(&not_fetching) {
            followed.push(*id);
        }
    }

    let failed = broker_list(&failed);
    let led = partitions_with_traffic(&led, snapshot);
    let mut parts = Vec::new();
    if kind != FindingKind::SlowFollower {
        parts.push(format!("clients need {failed} as the leader of {led}"));
    }
    if !followed.is_empty() {
        parts.push(format!(
            "acks=all writes need {failed} as an in-sync follower of {}",
            partitions_with_traffic(&followed, snapshot)
        ));
    }
    if kind == FindingKind::SlowFollower {
        parts.push(format!(
            "its failure does not affect the {led} that it leads"
        ));
    }
    parts.join("; ")
}

fn kafka_alone(kind: FindingKind) -> &'static str {
    match kind {
        FindingKind::SlowFollower => "Kafka alone drops it from the ISR, by default after 30 s.",
        FindingKind::BrokerCrashed => "Kafka alone elects, by default after 9 s.",
        kind if kind.lacks_followers() => ISR_SHRINKS_TO_LEADER,
        _ => "Kafka alone elects only if the broker's heartbeats stop, by default 9 s later.",
    }
}

/// Returns the failed brokers that do not work as followers either.
fn failed_followers(
    failures: impl IntoIterator<Item = (BrokerId, FindingKind)>,
) -> BTreeSet<BrokerId> {
    failures
        .into_iter()
        .filter(|(_, kind)| failover_kind(*kind) == Some(FailoverKind::RemoveFromIsr))
        .map(|(broker, _)| broker)
        .collect()
}

/// Returns the partitions that the plan moves, and those with a failed broker in the ISR. The
/// snapshot in an audit record keeps all of these, although it leaves out the rest of the cluster.
fn concerned_partitions(plan: &Plan, snapshot: &Snapshot) -> BTreeSet<PartitionId> {
    let failed: BTreeSet<BrokerId> = plan
        .failed_brokers()
        .map(|(broker, _)| broker)
        .chain(plan.isolated_broker())
        .collect();
    snapshot
        .metadata
        .partitions
        .iter()
        .filter(|(_, partition)| !partition.isr.is_disjoint(&failed))
        .map(|(id, _)| *id)
        .chain(plan.moves().flat_map(|moved| moved.partitions.iter()))
        .collect()
}

/// Describes the weakest ISR after all steps of a plan. This comes from the steps and
/// the snapshot, so that the model can notice a mistake of the planner.
pub(crate) fn isr_afterwards(plan: &Plan, snapshot: &Snapshot, policy: &Policy) -> Vec<String> {
    let metadata = &snapshot.metadata;
    let failures: BTreeMap<BrokerId, FindingKind> = detect(snapshot, policy)
        .iter()
        .map(|found| (found.broker, found.kind))
        .chain(plan.failed_brokers())
        .collect();
    let not_fetching = failed_followers(failures.clone());

    let mut isrs = BTreeMap::new();
    for id in concerned_partitions(plan, snapshot) {
        if let Some(partition) = metadata.partitions.get(&id) {
            let minimum = partition.min_isr(metadata.topics.get(&id.topic));
            let mut working = &partition.isr - &not_fetching;
            // A broker that has failed only as a follower still stores the records of the
            // partitions that it leads.
            working.extend(
                partition
                    .leader
                    .filter(|leader| failures.get(leader) == Some(&FindingKind::SlowFollower)),
            );
            isrs.insert(id, (working, minimum));
        }
    }

    for step in &plan.steps {
        match &step.action {
            Action::RemoveFromIsr { broker, moves } => {
                for id in moves.iter().flat_map(|moved| moved.partitions.iter()) {
                    if let Some((isr, _)) = isrs.get_mut(&id) {
                        isr.remove(broker);
                    }
                }
            }
            Action::Unregister { broker } | Action::Isolate { broker } => {
                for (isr, _) in isrs.values_mut() {
                    isr.remove(broker);
                }
            }
            Action::ReorderAndElect { .. } | Action::ElectPreferred { .. } | Action::Change(_) => {}
        }
    }

    // The weakest ISR has the fewest replicas above its `min.insync.replicas`. If that minimum is
    // unknown, assume that the ISR is exactly at it.
    let weakest = isrs
        .values()
        .map(|(isr, minimum)| (isr.len(), *minimum))
        .min_by_key(|(in_sync, minimum)| {
            in_sync.cast_signed() - minimum.unwrap_or(*in_sync).cast_signed()
        });
    let mut statements: Vec<String> = weakest
        .map(|(in_sync, minimum)| isr_statement(in_sync, minimum))
        .into_iter()
        .collect();

    if !plan.left_in_isr.is_empty() {
        statements.push(format!(
            "Afterwards, {}.",
            fast_failover::left_in_isr(&plan.left_in_isr)
        ));
    }
    statements
}

fn isr_statement(in_sync: usize, minimum: Option<usize>) -> String {
    let effect = match minimum {
        Some(minimum) if in_sync >= minimum => {
            format!("That is enough for min.insync.replicas={minimum}")
        }
        Some(minimum) => format!("That is below min.insync.replicas={minimum}, so acks=all fails"),
        None => "Its min.insync.replicas is not known".to_owned(),
    };
    format!(
        "Afterwards, the weakest ISR has {} that can store new records. {effect}.",
        count_text(in_sync, "replica")
    )
}

pub(crate) fn about_side_effects(plan: &Plan, snapshot: &Snapshot) -> Vec<String> {
    let mut statements = Vec::new();
    for step in &plan.steps {
        let effect = match step.action {
            Action::RemoveFromIsr { .. } => {
                "A broker that is taken out of an ISR stays a replica, and rejoins by itself when \
                 it fetches again."
                    .to_owned()
            }
            Action::Unregister { broker } => {
                format!("{broker} must restart before it can serve again.")
            }
            Action::Isolate { broker } => isolation_effect(broker, snapshot),
            Action::ReorderAndElect { .. } | Action::ElectPreferred { .. } | Action::Change(_) => {
                continue;
            }
        };
        if !statements.contains(&effect) {
            statements.push(effect);
        }
    }

    if !plan.records_at_risk.is_empty() {
        statements.push(records_at_risk(plan));
    }
    let reassigning = &concerned_partitions(plan, snapshot) & &snapshot.reassigning;
    if !reassigning.is_empty() {
        statements.push(format!(
            "A reassignment is in progress in {} of the affected partitions.",
            reassigning.len()
        ));
    }
    statements
}

fn isolation_effect(broker: BrokerId, snapshot: &Snapshot) -> String {
    let load = snapshot.loads.get(&broker).copied().unwrap_or_default();
    let mut text = format!(
        "The plan runs a command that the operators have set up. It can kill {broker}, and cannot \
         be undone. {broker} now leads {}, and is in {} with other brokers.",
        count_text(load.partitions_led, "partition"),
        count_text(load.shared_isrs, "ISR")
    );

    if let Some(limits) = &snapshot.constraints.isolation {
        let keep = if limits.dispensable.contains(&broker) {
            "keep"
        } else {
            "may lose"
        };
        text += &format!(
            " The operators want the command after a hang of {}. Kafka's controllers {keep} their \
             majority without {broker}.",
            duration_text(limits.after)
        );
    }
    text
}

fn records_at_risk(plan: &Plan) -> String {
    let at_risk = plan.records_at_risk.iter().map(|risk| risk.records);
    let records = at_risk.clone().flatten().fold(0, u64::saturating_add);
    let is_complete = at_risk.into_iter().all(|records| records.is_some());

    let known = match (records, is_complete) {
        (0, false) => "It is not known how many records only the old leaders have".to_owned(),
        _ => format!(
            "In the last readings, the old leaders had {}{} more than the new ones",
            if is_complete { "" } else { "at least " },
            count_text(records, "record")
        ),
    };
    format!("{known}. Any election loses the acks=1 records that are not replicated by then.")
}
