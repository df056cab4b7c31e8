//! The last check before a step is sent. It finds which brokers to avoid and which partitions can
//! still be changed, and sums up the result of the step.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Move, Precondition, Step};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};

use super::request::Reassignment;

/// A partition whose planned move is still possible, according to new metadata.
#[derive(Debug, Clone)]
pub struct ReadyPartition {
    pub id: PartitionId,
    /// The replicas in the new order.
    pub replicas: Vec<BrokerId>,
    pub new_leader: BrokerId,
    /// Whether the replicas are already in the new order.
    pub is_ordered: bool,
    /// Whether the plan keeps the leader that the partition still has.
    pub keeps_leader: bool,
}

/// The partitions of a step, sorted by [`classify_moves`] into those to change and to leave out.
#[derive(Debug, Default)]
pub struct PreflightResult {
    pub ready: Vec<ReadyPartition>,
    pub already_done: Vec<PartitionId>,
    /// Partitions that changed after the plan was made, by reason.
    pub skipped: Vec<(StepRefusal, PartitionId)>,
}

impl ReadyPartition {
    /// Returns the changes that take a failed broker out of the ISR. Kafka applies them together.
    ///
    /// The first change removes the broker from the replicas, which also elects the new leader. The
    /// other two add it again, in two different orders. Kafka ignores a list that equals the
    /// partition's present order. With two orders, one always takes effect, even if Tanist has read
    /// outdated metadata or repeats the request.
    pub fn without(&self, failed: BrokerId) -> [Reassignment; 3] {
        let followers = self
            .replicas
            .iter()
            .copied()
            .filter(|broker| ![failed, self.new_leader].contains(broker));
        let others = std::iter::once(self.new_leader).chain(followers).collect();
        let lists = [
            others,
            second_order(&self.replicas, failed),
            self.replicas.clone(),
        ];

        lists.map(|replicas| Reassignment {
            partition: self.id,
            replicas: Some(replicas),
        })
    }
}

/// Returns the other replica order with which a fast failover adds the failed broker again. In the
/// request, it comes before the planned order, `replicas`. The partition ends up with it if Kafka
/// already had the planned order. With at least three replicas, the failed broker does not come
/// first.
pub fn second_order(replicas: &[BrokerId], failed: BrokerId) -> Vec<BrokerId> {
    let by = if replicas.len() > 2 && replicas.get(1) == Some(&failed) {
        2
    } else {
        1
    };
    let (end, begin) = replicas.split_at(by.min(replicas.len()));
    [begin, end].concat()
}

/// Returns brokers that should not receive the request: the failed broker, or leaders that the
/// step replaces.
pub fn brokers_to_avoid(step: &Step) -> BTreeSet<BrokerId> {
    let action = &step.action;
    if let Action::RemoveFromIsr { broker, .. } | Action::Unregister { broker } = action {
        return BTreeSet::from([*broker]);
    }

    let moves = action.moves();
    moves
        .iter()
        .filter_map(|moved| moved.leader)
        .filter(|leader| {
            step.preconditions
                .contains(&Precondition::StillUnreachable(*leader))
                || moves.iter().all(|moved| moved.new_leader != *leader)
        })
        .collect()
}

/// Combines the results for all partitions into the status of a step that was sent.
pub fn step_status(done: &[PartitionId], skipped: &[(StepRefusal, PartitionId)]) -> StepStatus {
    let mut by_reason: BTreeMap<StepRefusal, Vec<PartitionId>> = BTreeMap::new();
    for (reason, id) in skipped {
        by_reason.entry(*reason).or_default().push(*id);
    }

    StepStatus::Done {
        applied: done.iter().copied().collect(),
        refused: by_reason
            .into_iter()
            .map(|(reason, ids)| (reason, ids.into_iter().collect()))
            .collect(),
    }
}

/// Compares the moves of an action with new metadata.
pub fn classify_moves(action: &Action, fresh: &ClusterMetadata) -> PreflightResult {
    let mut result = PreflightResult::default();
    for moved in action.moves() {
        for id in moved.partitions.iter() {
            // Requests need the topic's name, so partitions without one cannot be changed.
            let has_name = fresh.topics.contains_key(&id.topic);
            let status = match fresh.partitions.get(&id) {
                Some(partition) if has_name => classify_move(moved, action, partition),
                _ => MoveStatus::Changed,
            };

            match status {
                MoveStatus::AlreadyDone => result.already_done.push(id),
                MoveStatus::Changed => result.skipped.push((StepRefusal::Stale, id)),
                MoveStatus::Ready { is_ordered } => {
                    result.ready.push(ReadyPartition {
                        id,
                        replicas: moved.new_replicas.clone(),
                        new_leader: moved.new_leader,
                        is_ordered,
                        keeps_leader: moved.leader == Some(moved.new_leader)
                            && fresh.partitions.get(&id).and_then(|known| known.leader)
                                == moved.leader,
                    });
                }
            }
        }
    }

    result
}

enum MoveStatus {
    AlreadyDone,
    Changed,
    Ready { is_ordered: bool },
}

fn classify_move(moved: &Move, action: &Action, partition: &Partition) -> MoveStatus {
    let is_ordered = partition.replicas == moved.new_replicas;
    let already_leads = partition.leader == Some(moved.new_leader);
    if !moved.is_not_newer_than(partition) {
        return MoveStatus::Changed;
    }
    if is_ordered && moved.is_elected_in(partition) {
        return MoveStatus::AlreadyDone;
    }

    // If the ISR is empty, an ELR member can lead. Metadata does not show the ELR, so the
    // controller decides. It returns error 80 if the new leader is not eligible.
    let is_clean = partition.isr.contains(&moved.new_leader) || partition.isr.is_empty();
    let is_as_planned = (is_ordered || partition.replicas == moved.old_replicas)
        && (partition.leader == moved.leader || already_leads || partition.leader.is_none());

    // A removal from the ISR needs a new replica order, or Kafka would drop the broker from the
    // replicas. It also needs all replicas in sync: if the request arrived late, Kafka would drop
    // each replica that is out of sync now.
    let is_possible = match action {
        Action::RemoveFromIsr { .. } => partition.is_fully_in_sync() && !is_ordered,
        _ => true,
    };

    if is_as_planned && is_clean && is_possible {
        MoveStatus::Ready { is_ordered }
    } else {
        MoveStatus::Changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{LeaderEpoch, TopicId};
    use tanist_model::kafka::metadata::Topic;

    fn cluster(replicas: [i32; 3], isr: &[i32], leader: i32, epoch: i32) -> ClusterMetadata {
        let topic = TopicId([1; 16]);
        let mut metadata = ClusterMetadata::default();
        metadata.topics.insert(
            topic,
            Topic {
                name: "orders".to_owned(),
                internal: false,
                min_isr: None,
            },
        );

        let partition = Partition {
            leader: (leader > 0).then_some(BrokerId(leader)),
            leader_epoch: LeaderEpoch(epoch),
            replicas: replicas.map(BrokerId).to_vec(),
            isr: isr.iter().copied().map(BrokerId).collect(),
            elr: std::collections::BTreeSet::new(),
            reassigning: false,
        };
        metadata
            .partitions
            .insert(PartitionId { topic, number: 0 }, partition);
        metadata
    }

    fn check(removed: Option<i32>, fresh: &ClusterMetadata) -> String {
        let id = PartitionId {
            topic: TopicId([1; 16]),
            number: 0,
        };
        let moves = vec![Move {
            partitions: [id].into_iter().collect(),
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(5),
            old_replicas: [1, 2, 3].map(BrokerId).to_vec(),
            new_replicas: [2, 1, 3].map(BrokerId).to_vec(),
            new_leader: BrokerId(2),
        }];

        let action = match removed {
            Some(broker) => Action::RemoveFromIsr {
                broker: BrokerId(broker),
                moves,
            },
            None => Action::ReorderAndElect { moves },
        };
        let result = classify_moves(&action, fresh);
        match (
            result.ready.as_slice(),
            result.already_done.len(),
            result.skipped.len(),
        ) {
            ([ready], 0, 0) if ready.is_ordered => "elect".to_owned(),
            ([_], 0, 0) => "reorder".to_owned(),
            ([], 1, 0) => "already done".to_owned(),
            ([], 0, 1) => "changed".to_owned(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn partition_as_planned_is_ready() {
        assert_eq!(
            check(None, &cluster([1, 2, 3], &[1, 2, 3], 1, 5)),
            "reorder"
        );
        assert_eq!(check(None, &cluster([1, 2, 3], &[2], -1, 6)), "reorder");
        assert_eq!(check(None, &cluster([2, 1, 3], &[1, 2, 3], 1, 5)), "elect");
        assert_eq!(
            check(Some(1), &cluster([1, 2, 3], &[1, 2, 3], 1, 5)),
            "reorder"
        );
    }

    #[test]
    fn partition_with_the_new_leader_is_done() {
        assert_eq!(
            check(None, &cluster([2, 1, 3], &[2, 3], 2, 6)),
            "already done"
        );
        assert_eq!(
            check(Some(1), &cluster([2, 1, 3], &[2, 3], 2, 6)),
            "already done"
        );
    }

    #[test]
    fn partition_changed_by_others_is_skipped() {
        for removed in [None, Some(1)] {
            assert_eq!(
                check(removed, &cluster([1, 2, 4], &[1, 2], 1, 5)),
                "changed"
            );
            assert_eq!(
                check(removed, &cluster([1, 2, 3], &[1, 2, 3], 3, 6)),
                "changed"
            );
            assert_eq!(
                check(removed, &cluster([1, 2, 3], &[1, 3], 1, 5)),
                "changed"
            );

            assert_eq!(check(removed, &ClusterMetadata::default()), "changed");
        }

        assert_eq!(
            check(Some(1), &cluster([1, 2, 3], &[2, 3], 2, 6)),
            "changed",
            "Kafka has fenced the broker"
        );
        assert_eq!(
            check(Some(1), &cluster([1, 2, 3], &[1, 2], 1, 5)),
            "changed",
            "b3 has left the ISR"
        );

        assert_eq!(
            check(Some(1), &cluster([2, 1, 3], &[1, 2, 3], 1, 5)),
            "changed",
            "the order would stay the same"
        );
    }

    #[test]
    fn metadata_older_than_the_plan_is_skipped() {
        // During a failback, the state from before the failover looks like the planned state, apart
        // from its older leader epoch. A broker that was frozen may still return that old state.
        assert_eq!(
            check(None, &cluster([2, 1, 3], &[1, 2, 3], 2, 4)),
            "changed"
        );
        assert_eq!(check(None, &cluster([2, 1, 3], &[1, 2, 3], 2, 5)), "elect");
    }

    #[test]
    fn removal_names_the_other_replicas_and_then_all_in_two_orders() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let check = |replicas: &[i32], expected: [&[i32]; 3]| {
            let id = PartitionId {
                topic: TopicId([1; 16]),
                number: 0,
            };
            let replicas = ids(replicas);
            let new_leader = BrokerId(3);
            let ready = ReadyPartition {
                id,
                replicas,
                new_leader,
                is_ordered: false,
                keeps_leader: false,
            };

            let lists = ready
                .without(BrokerId(1))
                .map(|change| change.replicas.unwrap());
            assert_eq!(lists, expected.map(ids));
        };

        check(&[3, 1], [&[3], &[1, 3], &[3, 1]]);
        check(&[3, 2, 1], [&[3, 2], &[2, 1, 3], &[3, 2, 1]]);
        check(&[3, 1, 2], [&[3, 2], &[2, 3, 1], &[3, 1, 2]]);
        check(&[3, 2, 4, 1], [&[3, 2, 4], &[2, 4, 1, 3], &[3, 2, 4, 1]]);
    }
}
