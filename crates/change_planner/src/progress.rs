//! What a running change does next.

use std::collections::BTreeSet;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::demotion::with_demoted_last;
use tanist_model::change::plan::{ChangePlan, ChangeStep, ReplicaChange};
use tanist_model::change::recovery::RecoveryProgress;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, PartitionSet, has_same_brokers};

use crate::reassignment::is_throttle;

/// What a running change does next, as [`next_step`] finds it from the present metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextStep {
    /// Send this step. When Kafka has accepted it, `index + 1` steps are done.
    Send {
        index: usize,
        step: ChangeStep,
    },
    /// Wait until the metadata shows the new replicas in sync, or the recovered leaders.
    Reassigning {
        partitions_left: u32,
    },
    Done,
}

/// What has happened since a change was planned, beyond what the metadata shows.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// How many steps Kafka has accepted.
    pub steps_done: usize,
    /// The partitions that have got their new replicas in addition to the old ones.
    pub added_first: PartitionSet,
    /// The brokers that must get no leadership, and stay last in the replica lists.
    pub demoted: BTreeSet<BrokerId>,
}

/// How far Kafka is with the reassignment of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReassignmentState {
    Open,
    Reassigning,
    Done,
}

/// Returns what a running change does next.
///
/// The metadata must be newer than Kafka's response to the last step. Otherwise that step is sent
/// again, which does no harm. If somebody has cancelled a reassignment of the plan, it is sent
/// again too. Partitions that somebody else has moved stay where they are.
pub fn next_step(
    plan: &ChangePlan,
    so_far: &Progress,
    metadata: &ClusterMetadata,
    reassigning: &BTreeSet<PartitionId>,
) -> NextStep {
    let Progress {
        steps_done,
        ref added_first,
        ref demoted,
    } = *so_far;
    let last_accepted = steps_done.saturating_sub(1);
    for (index, step) in plan.steps.iter().enumerate().skip(last_accepted) {
        let is_accepted = index < steps_done;
        let open = match step {
            ChangeStep::Reassign { partitions } => {
                let mut open = Vec::new();
                let mut in_progress = 0_u32;
                for change in partitions {
                    match progress(change, added_first, metadata, reassigning) {
                        ReassignmentState::Open => {
                            open.push(from_current_replicas(change, demoted, metadata))
                        }
                        ReassignmentState::Reassigning => {
                            in_progress = in_progress.saturating_add(1)
                        }
                        ReassignmentState::Done => {}
                    }
                }

                if open.is_empty() && in_progress > 0 {
                    return NextStep::Reassigning {
                        partitions_left: in_progress,
                    };
                }

                (!open.is_empty()).then_some(ChangeStep::Reassign { partitions: open })
            }
            ChangeStep::AddPartitions {
                topic,
                existing,
                replicas,
            } => {
                let partitions = metadata.partitions_of(*topic).count();
                let is_unchanged = u32::try_from(partitions) == Ok(*existing);

                // Wait until the brokers show the new partitions, a moment after Kafka's response.
                // If this change ended before that, the next change of the topic would be planned
                // without them.
                if is_accepted && is_unchanged {
                    return NextStep::Reassigning {
                        partitions_left: u32::try_from(replicas.len()).unwrap_or(u32::MAX),
                    };
                }

                is_unchanged.then(|| step.clone())
            }
            ChangeStep::Recover { partitions } => {
                let mut open = partitions.clone();
                open.retain(|recovery| recovery.progress(metadata) != RecoveryProgress::Done);

                // Do not send the next elections until the metadata shows that the planned replicas
                // have won the elections of this step.
                if is_accepted && !open.is_empty() {
                    return NextStep::Reassigning {
                        partitions_left: u32::try_from(open.len()).unwrap_or(u32::MAX),
                    };
                }

                (!open.is_empty()).then_some(ChangeStep::Recover { partitions: open })
            }
            _ if is_accepted => None,
            ChangeStep::MoveLeaders { partitions } => {
                let open: Vec<ReplicaChange> = partitions
                    .iter()
                    .filter(|change| change.to.first().is_some_and(|own| !demoted.contains(own)))
                    .map(|change| ReplicaChange {
                        to: with_demoted_last(&change.to, |own| demoted.contains(own)),
                        ..change.clone()
                    })
                    .filter(|change| !has_leader(change, metadata))
                    .collect();
                (!open.is_empty()).then_some(ChangeStep::MoveLeaders { partitions: open })
            }
            ChangeStep::CreateTopic(topic) => {
                let exists = metadata
                    .topics
                    .values()
                    .any(|known| known.name == topic.name.text());
                (!exists).then(|| step.clone())
            }
            ChangeStep::ChangeSettings { settings } => {
                // Leave out the throttle settings of deleted topics. Setting them would fail, and
                // stop the reassignments of the other topics.
                let mut open = settings.clone();
                open.retain(|setting| {
                    let topic = setting.owner.topic();
                    !is_throttle(&setting.name)
                        || topic.is_none_or(|topic| metadata.topics.contains_key(&topic))
                });
                (!open.is_empty()).then_some(ChangeStep::ChangeSettings { settings: open })
            }
            ChangeStep::CancelReassignments { .. } => Some(step.clone()),
            // A change of Tanist's own settings sends nothing to Kafka.
            ChangeStep::ChangeTanist { .. } => None,
        };

        if let Some(step) = open {
            return NextStep::Send { index, step };
        }
    }

    NextStep::Done
}

fn progress(
    change: &ReplicaChange,
    added_first: &PartitionSet,
    metadata: &ClusterMetadata,
    reassigning: &BTreeSet<PartitionId>,
) -> ReassignmentState {
    // The topic may have been deleted.
    let Some(partition) = metadata.partitions.get(&change.partition) else {
        return ReassignmentState::Done;
    };

    let current = broker_set(&partition.replicas);
    let wanted = broker_set(&change.to);

    // Kafka lists old and new replicas until all new ones are in sync. If more replicas remain
    // although all wanted ones are in sync, somebody else has assigned them.
    let is_added_first = added_first.contains(&change.partition);
    let awaited = if is_added_first {
        change.added().collect()
    } else {
        wanted.clone()
    };
    let is_catching_up =
        change.adds_replicas() && wanted.is_subset(&current) && !awaited.is_subset(&partition.isr);
    // Kafka removes the old replicas only at the end of a reassignment. If they are gone and the
    // partition has lost its leader since, count the move as done. The partition may need a person,
    // and must not keep all other changes waiting.
    let has_moved = !broker_set(&change.from).is_subset(&current);
    let has_caught_up = (has_moved && partition.leader.is_none())
        || change.added().all(|broker| partition.isr.contains(&broker));
    if current == wanted && has_caught_up && !partition.reassigning {
        ReassignmentState::Done
    } else if is_catching_up || partition.reassigning || reassigning.contains(&change.partition) {
        ReassignmentState::Reassigning
    } else if current == broker_set(&change.from)
        || (is_added_first && change.is_halfway(&partition.replicas))
    {
        ReassignmentState::Open
    } else {
        ReassignmentState::Done
    }
}

fn broker_set(replicas: &[BrokerId]) -> BTreeSet<BrokerId> {
    replicas.iter().copied().collect()
}

/// Returns the reassignment to send for a planned one. `from` has the partition's present replicas,
/// because they may have been reordered since the plan was made.
///
/// If a later step elects another preferred leader, the present leader stays first until then.
/// Kafka's own rebalance would otherwise elect the new one, without the guard.
fn from_current_replicas(
    change: &ReplicaChange,
    demoted: &BTreeSet<BrokerId>,
    metadata: &ClusterMetadata,
) -> ReplicaChange {
    let mut sent = change.clone();
    sent.to = with_demoted_last(&change.to, |own| demoted.contains(own));
    if let Some(partition) = metadata.partitions.get(&change.partition) {
        sent.from.clone_from(&partition.replicas);
        if change.from.first() != sent.to.first() {
            sent.to.sort_by_key(|own| partition.leader != Some(*own));
        }
    }
    sent
}

fn has_leader(change: &ReplicaChange, metadata: &ClusterMetadata) -> bool {
    let Some(partition) = metadata.partitions.get(&change.partition) else {
        return true;
    };

    is_skipped(change, partition)
        || (partition.replicas == change.to && partition.leader.as_ref() == change.to.first())
}

/// Returns whether a step that moves leaders skips this partition, instead of waiting for it. It
/// does if the planned leader is out of sync, or if somebody has moved the partition to other
/// brokers.
fn is_skipped(change: &ReplicaChange, partition: &Partition) -> bool {
    let can_lead = change
        .to
        .first()
        .is_some_and(|broker| partition.isr.contains(broker));
    !can_lead || !has_same_brokers(&partition.replicas, &change.to)
}
