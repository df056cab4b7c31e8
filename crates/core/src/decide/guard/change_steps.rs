//! The guard's checks of requested changes.

use std::collections::BTreeSet;

use super::Objections;
use super::context::GuardContext;
use tanist_model::change::{ChangeStep, ReplicaChange, TopicToCreate};
use tanist_model::ids::{BrokerId, PartitionId};
use tanist_model::plan::{Action, Step};
use tanist_model::ruling::Objection;

/// Checks the new replicas of a step before it is committed and again before it is sent.
pub(super) fn check_change_step(step: &Step, context: &GuardContext<'_>, objections: &mut Objections) {
    let Action::Change(change) = &step.action else { return };
    let named: BTreeSet<BrokerId> = match change {
        ChangeStep::Reassign { partitions } => {
            check_reassignments(partitions, context, objections);
            partitions.iter().flat_map(|change| change.to.iter().copied()).collect()
        }
        ChangeStep::AddPartitions { replicas, .. } | ChangeStep::CreateTopic(TopicToCreate { replicas, .. }) => {
            replicas.iter().flatten().copied().collect()
        }
        ChangeStep::CancelReassignments { .. }
        | ChangeStep::MoveLeaders { .. }
        | ChangeStep::ChangeSettings { .. }
        | ChangeStep::ChangeTanist { .. } => return,
    };
    let unregistered = named.iter().filter(|broker| !context.is_registered(**broker));
    objections.extend(unregistered.map(|broker| Objection::NamesUnregistered(*broker)));
    let cordoned = named.iter().filter(|broker| context.snapshot.cordoned.contains(broker));
    objections.extend(cordoned.map(|broker| Objection::NamesCordoned(*broker)));
}

fn check_reassignments(partitions: &[ReplicaChange], context: &GuardContext<'_>, objections: &mut Objections) {
    let topology = &context.snapshot.topology;
    let (mut reassigning, mut too_few): (Vec<PartitionId>, Vec<PartitionId>) = (Vec::new(), Vec::new());
    for change in partitions {
        let id = change.partition;
        let Some(partition) = topology.partitions.get(&id) else {
            objections.insert(Objection::ClusterStateChanged);
            continue;
        };
        if partition.reassigning || context.snapshot.reassigning.contains(&id) {
            reassigning.push(id);
        } else if partition.replicas != change.from && partition.replicas != change.to {
            objections.insert(Objection::ClusterStateChanged);
        }
        let min_isr = partition.min_isr(topology.topics.get(&id.topic)).unwrap_or(1);
        let different: BTreeSet<&BrokerId> = change.to.iter().collect();
        if different.len() < change.to.len() || different.len() < min_isr {
            too_few.push(id);
        }
    }
    if !reassigning.is_empty() {
        objections.insert(Objection::ReassignmentInProgress(reassigning.into_iter().collect()));
    }
    if !too_few.is_empty() {
        objections.insert(Objection::MinIsr(too_few.into_iter().collect()));
    }
}
