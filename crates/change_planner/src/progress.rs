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

/// How far Kafka is with a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReassignmentState {
    Open,
    Reassigning,
    Done,
}

/// Returns what a running change does next. `steps_done` counts the steps that Kafka has accepted.
///
/// The metadata must be newer than Kafka's last response. Otherwise a step is sent again, which
/// changes nothing. If somebody has cancelled a reassignment, it begins again. Partitions that
/// somebody else has moved stay where they are.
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

                // Brokers show the partitions a moment after Kafka's response. If the change ended
                // earlier, the next one for this topic would leave them out.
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

                // The next elections wait until the right replicas are seen to have won these.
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
                // A deleted topic needs no throttle, and must not stop the reassignments of the
                // others.
                let mut open = settings.clone();
                open.retain(|setting| {
                    let topic = setting.owner.topic();
                    !is_throttle(&setting.name)
                        || topic.is_none_or(|topic| metadata.topics.contains_key(&topic))
                });
                (!open.is_empty()).then_some(ChangeStep::ChangeSettings { settings: open })
            }
            ChangeStep::CancelReassignments { .. } => Some(step.clone()),
            // This never needs Kafka.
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
    // Kafka removes old replicas only after the reassignment. If the partition has lost its leader
    // since, it may need a person, and must not keep all other changes waiting.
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

/// A failover may have changed the order of the replicas meanwhile.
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

    // In a demotion, another follower stands in for one that lags.
    let mut wanted = change.to.clone();
    if let ChangeRequest::Demote { brokers, .. } = request
        && let Some(leader) = partition.leader.filter(|leader| !brokers.contains(leader))
    {
        wanted.sort_by_key(|replica| *replica != leader);
    }
    partition.replicas == wanted && partition.leader == wanted.first().copied()
}

/// Somebody else may have moved the partition, or its new leader may have failed. A move of leaders
/// does not wait for that.
fn is_skipped(change: &ReplicaChange, partition: &Partition) -> bool {
    let can_lead = change
        .to
        .first()
        .is_some_and(|broker| partition.isr.contains(broker));
    !can_lead || !has_same_brokers(&partition.replicas, &change.to)
}
