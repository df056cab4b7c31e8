//! What a running change does next.

use std::collections::BTreeSet;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::plan::{ChangePlan, ChangeStep, ReplicaChange};
use tanist_model::change::recovery::RecoveryProgress;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, has_same_brokers};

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

/// How far Kafka is with the reassignment of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReassignmentState {
    Open,
    Reassigning,
    Done,
}

/// Returns what a running change does next. `steps_done` counts the steps that Kafka has accepted.
///
/// The metadata must be newer than Kafka's response to the last step. Otherwise that step is sent
/// again, which does no harm. If somebody has cancelled a reassignment of the plan, it is sent
/// again too. Partitions that somebody else has moved stay where they are.
pub fn next_step(
    plan: &ChangePlan,
    steps_done: usize,
    metadata: &ClusterMetadata,
    reassigning: &BTreeSet<PartitionId>,
) -> NextStep {
    let last_accepted = steps_done.saturating_sub(1);
    for (index, step) in plan.steps.iter().enumerate().skip(last_accepted) {
        let is_accepted = index < steps_done;
        let open = match step {
            ChangeStep::Reassign { partitions } => {
                let mut open = Vec::new();
                let mut in_progress = 0_u32;
                for change in partitions {
                    match progress(change, metadata, reassigning) {
                        ReassignmentState::Open => {
                            open.push(from_current_replicas(change, metadata))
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
                    .filter(|change| !has_leader(change, &plan.request, metadata))
                    .cloned()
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
    let is_catching_up =
        change.adds_replicas() && wanted.is_subset(&current) && !wanted.is_subset(&partition.isr);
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
    } else if current == broker_set(&change.from) {
        ReassignmentState::Open
    } else {
        ReassignmentState::Done
    }
}

fn broker_set(replicas: &[BrokerId]) -> BTreeSet<BrokerId> {
    replicas.iter().copied().collect()
}

/// Returns the change with `from` set to the partition's present replicas, because a failover may
/// have reordered them since the plan was made.
fn from_current_replicas(change: &ReplicaChange, metadata: &ClusterMetadata) -> ReplicaChange {
    let current = metadata
        .partitions
        .get(&change.partition)
        .map(|partition| partition.replicas.clone());
    ReplicaChange {
        from: current.unwrap_or_else(|| change.from.clone()),
        ..change.clone()
    }
}

fn has_leader(change: &ReplicaChange, request: &ChangeRequest, metadata: &ClusterMetadata) -> bool {
    let Some(partition) = metadata.partitions.get(&change.partition) else {
        return true;
    };

    if is_skipped(change, partition) {
        return true;
    }

    // In a demotion, another follower can get the leadership if the planned one lags. So accept any
    // leader that is not being demoted.
    let mut wanted = change.to.clone();
    if let ChangeRequest::Demote { brokers, .. } = request
        && let Some(leader) = partition.leader.filter(|leader| !brokers.contains(leader))
    {
        wanted.sort_by_key(|replica| *replica != leader);
    }
    partition.replicas == wanted && partition.leader == wanted.first().copied()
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
