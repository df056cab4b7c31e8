//! The guard's checks of steps that take a broker out of service, and of the steps of requested
//! changes.

use std::collections::BTreeSet;

use super::context::{GuardContext, expected_blast_radius_objection};
use super::{Objections, check_named_brokers, object_to};
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::plan::{ChangeStep, ReplicaChange, SettingChange, TopicToCreate};
use tanist_model::change::recovery::PartitionRecovery;
use tanist_model::failover::plan::{Action, Step};
use tanist_model::failover::ruling::Objection;
use tanist_model::kafka::metadata::{Partition, PartitionSet};
use tanist_model::settings::topic::MIN_ISR;

pub(super) fn check_broker_step(
    step: &Step,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    match &step.action {
        Action::RemoveFromIsr { broker, .. } => {
            objections.extend(expected_blast_radius_objection(*broker, context))
        }
        Action::Unregister { broker } => {
            objections.extend(expected_blast_radius_objection(*broker, context));
            check_unregister(*broker, context, objections);
            check_collateral(*broker, context, objections);
        }
        Action::Isolate { broker } => {
            if context.mostly_refused(*broker) {
                objections.insert(Objection::ProcessEnded(*broker));
            }
        }
        Action::ReorderAndElect { .. } | Action::ElectPreferred { .. } | Action::Change(_) => {}
    }
}

/// Objects to unregistering a broker if too few brokers would remain for the highest replication
/// factor, because Kafka refuses replica lists that name an unregistered broker. Also objects if
/// the broker is the only replica that can lead a partition.
fn check_unregister(broker: BrokerId, context: &GuardContext<'_>, objections: &mut Objections) {
    let metadata = &context.snapshot.metadata;
    let left = metadata
        .brokers
        .keys()
        .filter(|other| **other != broker && context.is_registered(**other))
        .count();
    let factor = metadata
        .partitions
        .values()
        .map(|partition| partition.replicas.len())
        .max()
        .unwrap_or(0);

    if !context.is_registered(broker) || left < factor {
        objections.insert(Objection::NamesUnregistered(broker));
    }

    let partitions: PartitionSet = metadata
        .partitions
        .iter()
        .filter(|(_, partition)| is_only_member(broker, partition))
        .map(|(id, _)| *id)
        .collect();
    if !partitions.is_empty() {
        objections.insert(Objection::OnlyMember { broker, partitions });
    }
}

/// Returns whether a partition depends on this broker alone. That is so if the broker is alone in
/// the ISR and the ELR is empty. It is also so if the broker is alone in the ELR, because only it
/// could then lead if the ISR were lost.
fn is_only_member(broker: BrokerId, partition: &Partition) -> bool {
    let is_alone_in_elr = partition.elr.len() == 1 && partition.elr.contains(&broker);
    let is_alone_in_isr = partition.isr.len() == 1 && partition.isr.contains(&broker);
    is_alone_in_elr || (is_alone_in_isr && partition.elr.is_empty())
}

/// Objects if partitions would become unavailable or be left below the minimum ISR, although Kafka
/// alone would not cause that. If the minimum ISR is unknown, all replicas are required.
fn check_collateral(broker: BrokerId, context: &GuardContext<'_>, objections: &mut Objections) {
    let unreachable = context.unreachable_votes(broker) >= context.votes_needed();
    let mut unavailable = Vec::new();
    let mut under_min_isr = Vec::new();

    for (id, partition) in &context.snapshot.metadata.partitions {
        if !partition.isr.contains(&broker) {
            continue;
        }

        let is_available = partition
            .leader
            .is_some_and(|leader| leader != broker || !unreachable);
        let configured = context
            .snapshot
            .metadata
            .topics
            .get(&id.topic)
            .and_then(|topic| topic.min_isr);
        let min_isr = configured.map_or(partition.replicas.len(), |min| {
            usize::from(min).min(partition.replicas.len())
        });

        let left = partition.isr.len() - 1;
        if is_available && left == 0 {
            unavailable.push(*id);
        } else if is_available && left < min_isr {
            under_min_isr.push(*id);
        }
    }

    object_to(unavailable, Objection::Collateral, objections);
    object_to(under_min_isr, Objection::MinIsr, objections);
}

/// Checks the new replicas or settings of a step before it is committed and again before it is sent.
pub(super) fn check_change_step(
    step: &Step,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    let Action::Change(change) = &step.action else {
        return;
    };

    let named: BTreeSet<BrokerId> = match change {
        ChangeStep::Reassign { partitions } => {
            check_reassignments(partitions, context, objections);
            partitions
                .iter()
                .flat_map(|change| change.to.iter().copied())
                .collect()
        }
        ChangeStep::Recover { partitions } => {
            for recovery in partitions {
                check_recovery(recovery, context, objections);
            }
            return;
        }
        ChangeStep::ChangeSettings { settings } => {
            for setting in settings {
                check_new_min_isr(setting, context, objections);
            }
            return;
        }
        ChangeStep::AddPartitions { replicas, .. }
        | ChangeStep::CreateTopic(TopicToCreate { replicas, .. }) => {
            replicas.iter().flatten().copied().collect()
        }
        ChangeStep::CancelReassignments { .. }
        | ChangeStep::MoveLeaders { .. }
        | ChangeStep::ChangeTanist { .. } => return,
    };

    check_named_brokers(&named, context, objections);
}

/// Objects to a topic's new minimum ISR if it would stop writes that work now. A replica can leave
/// the ISR between the approval of a change and its start.
fn check_new_min_isr(
    setting: &SettingChange,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    if setting.name != MIN_ISR {
        return;
    }
    let wanted: Option<usize> = setting.to.as_ref().and_then(|value| value.parse().ok());
    let (Some(topic), Some(wanted)) = (setting.owner.topic(), wanted) else {
        return;
    };

    let metadata = &context.snapshot.metadata;
    let mut stopped = Vec::new();
    for (id, partition) in metadata.partitions_of(topic) {
        let needed_now = partition.min_isr(metadata.topics.get(&topic)).unwrap_or(1);
        let needed_then = wanted.min(partition.replicas.len());
        if (needed_now..needed_then).contains(&partition.isr.len()) {
            stopped.push(id);
        }
    }

    object_to(stopped, Objection::MinIsr, objections);
}

/// Checks an unclean election (invariant 7). The partition must have had no leader since its
/// replicas were read. The chosen replica must be on a running broker, and no other replica may
/// have a later epoch, or a longer log in the same epoch.
///
/// A fast failover whose request has no response is no reason to hold the election back. The
/// partition would stay down for up to half an hour, and its replica order is read again just
/// before the election.
fn check_recovery(
    recovery: &PartitionRecovery,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    let metadata = &context.snapshot.metadata;
    let id = recovery.partition;
    let Some(partition) = metadata.partitions.get(&id) else {
        objections.insert(Objection::ClusterStateChanged);
        return;
    };

    let best = &recovery.best.replica;
    if partition.leader.is_some()
        || partition.leader_epoch != recovery.leader_epoch
        || !metadata.is_active(best.broker)
    {
        objections.insert(Objection::ClusterStateChanged);
    }

    let has_better_replica = recovery.others.iter().any(|other| {
        (other.replica.last_epoch, other.replica.log_end_offset)
            > (best.last_epoch, best.log_end_offset)
    });
    if has_better_replica {
        objections.insert(Objection::TargetNotInSync {
            partition: id,
            target: best.broker,
        });
    }

    let order = recovery.new_order();
    let adds_replica = order
        .iter()
        .any(|broker| !partition.replicas.contains(broker));
    let drops_replica = partition
        .replicas
        .iter()
        .any(|broker| !order.contains(broker) && context.is_registered(*broker));
    if adds_replica || drops_replica {
        objections.insert(Objection::NotAPermutation { partition: id });
    }

    // If the replica order is right already, the step sends no replica list. Kafka then cannot
    // refuse one of its brokers, so the check is not needed.
    if order != partition.replicas {
        check_named_brokers(&order, context, objections);
    }
}

fn check_reassignments(
    partitions: &[ReplicaChange],
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    let metadata = &context.snapshot.metadata;
    let mut reassigning = Vec::new();
    let mut too_few = Vec::new();

    for change in partitions {
        let id = change.partition;
        let Some(partition) = metadata.partitions.get(&id) else {
            objections.insert(Objection::ClusterStateChanged);
            continue;
        };

        if partition.reassigning || context.snapshot.reassigning.contains(&id) {
            reassigning.push(id);
        } else if partition.replicas != change.from && partition.replicas != change.to {
            objections.insert(Objection::ClusterStateChanged);
        }

        // The leadership must have moved before. Otherwise Kafka would elect the first follower, at
        // a moment that Tanist cannot choose, and without the limit for deleted records.
        if change.removes_leader_of(partition) {
            objections.insert(Objection::ClusterStateChanged);
        }

        let min_isr = partition
            .min_isr(metadata.topics.get(&id.topic))
            .unwrap_or(1);
        let different: BTreeSet<&BrokerId> = change.to.iter().collect();
        // Removing what was added a moment ago does not lower the replication factor.
        let keeps_factor = context.snapshot.constraints.added_first.contains(&id);
        if different.len() < change.to.len() || (different.len() < min_isr && !keeps_factor) {
            too_few.push(id);
        }
    }

    object_to(reassigning, Objection::ReassignmentInProgress, objections);
    object_to(too_few, Objection::MinIsr, objections);
}
