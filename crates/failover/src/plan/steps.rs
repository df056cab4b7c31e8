//! Builds the steps of a plan: groups partitions with the same move, and limits the size of each
//! request.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::choose::TopicKind;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use tanist_model::failover::plan::{
    Action, Move, OriginalAssignment, Precondition, Step, StepCondition,
};
use tanist_model::kafka::metadata::Partition;

/// A change of one partition's replica order. It borrows the lists, because there can be tens of
/// thousands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartitionMove<'a> {
    pub(super) id: PartitionId,
    pub(super) topic_kind: TopicKind,
    pub(super) leader: Option<BrokerId>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) from: Cow<'a, [BrokerId]>,
    pub(super) to: Cow<'a, [BrokerId]>,
    pub(super) new_leader: BrokerId,
}

impl<'a> PartitionMove<'a> {
    pub(super) fn new(
        id: PartitionId,
        kind: TopicKind,
        partition: &'a Partition,
        to: Cow<'a, [BrokerId]>,
        new_leader: BrokerId,
    ) -> Self {
        let leader = partition.leader;
        let leader_epoch = partition.leader_epoch;
        let from = Cow::Borrowed(partition.replicas.as_slice());
        Self {
            id,
            topic_kind: kind,
            leader,
            leader_epoch,
            from,
            to,
            new_leader,
        }
    }
}

#[derive(Debug)]
pub(super) struct StepBuilder {
    steps: Vec<Step>,
    partitions_max: usize,
    /// Whether the next step waits for a moment, so that the brokers can apply the earlier steps.
    has_head_start: bool,
}

impl StepBuilder {
    pub(super) fn new(partitions_max: u32) -> Self {
        let partitions_max = usize::try_from(partitions_max).unwrap_or(usize::MAX).max(1);
        Self {
            steps: Vec::new(),
            partitions_max,
            has_head_start: false,
        }
    }

    /// Lets the brokers apply the steps so far before they get the next one.
    pub(super) fn give_head_start(&mut self) {
        self.has_head_start = true;
    }

    /// Adds a step. Only the first step with a `StillFailing` precondition keeps it. The elections
    /// of that step end the signs of a gray failure, so the same precondition would stop the later
    /// steps.
    pub(super) fn push(
        &mut self,
        when: StepCondition,
        action: Action,
        mut preconditions: Vec<Precondition>,
    ) {
        preconditions.retain(|condition| {
            let mut earlier = self.steps.iter().flat_map(|step| &step.preconditions);
            !matches!(condition, Precondition::StillFailing(..))
                || !earlier.any(|known| known == condition)
        });

        let number = u16::try_from(self.steps.len() + 1).unwrap_or(u16::MAX);
        let when = if std::mem::take(&mut self.has_head_start) {
            StepCondition::AfterHeadStart
        } else {
            when
        };
        self.steps.push(Step {
            number,
            when,
            action,
            preconditions,
        });
    }

    /// Adds as many steps as needed, first for user topics and then for internal ones.
    pub(super) fn push_moves<'c, 'a: 'c>(
        &mut self,
        when: StepCondition,
        changes: impl IntoIterator<Item = &'c PartitionMove<'a>>,
        preconditions: &[Precondition],
        action: impl Fn(Vec<Move>) -> Action,
    ) {
        let mut changes: Vec<&PartitionMove<'_>> = changes.into_iter().collect();
        changes.sort_by_key(|change| (change.topic_kind, change.id));
        for chunk in changes.chunks(self.partitions_max) {
            self.push(when, action(group_moves(chunk)), preconditions.to_vec());
        }
    }

    /// Adds steps that reorder replicas and elect leaders, then those that only elect leaders
    /// because the order is already right.
    pub(super) fn push_elections<'c, 'a: 'c>(
        &mut self,
        when: StepCondition,
        changes: impl IntoIterator<Item = &'c PartitionMove<'a>>,
        preconditions: &[Precondition],
    ) {
        let (ordered, unordered): (Vec<_>, Vec<_>) = changes
            .into_iter()
            .partition(|change| change.from == change.to);
        self.push_moves(when, unordered, preconditions, |moves| {
            Action::ReorderAndElect { moves }
        });
        self.push_moves(when, ordered, preconditions, |moves| {
            Action::ElectPreferred { moves }
        });
    }

    pub(super) fn finish(self) -> Vec<Step> {
        self.steps
    }
}

fn group_moves(changes: &[&PartitionMove<'_>]) -> Vec<Move> {
    type Key<'a> = (
        &'a [BrokerId],
        &'a [BrokerId],
        Option<BrokerId>,
        LeaderEpoch,
        BrokerId,
    );
    let mut groups: BTreeMap<Key<'_>, Vec<PartitionId>> = BTreeMap::new();
    for change in changes {
        let key = (
            change.from.as_ref(),
            change.to.as_ref(),
            change.leader,
            change.leader_epoch,
            change.new_leader,
        );
        groups.entry(key).or_default().push(change.id);
    }

    let mut moves = Vec::with_capacity(groups.len());
    for ((from, to, leader, leader_epoch, new_leader), ids) in groups {
        moves.push(Move {
            partitions: ids.into_iter().collect(),
            leader,
            leader_epoch,
            old_replicas: from.to_vec(),
            new_replicas: to.to_vec(),
            new_leader,
        });
    }
    moves
}

/// Returns the current replica order of the partitions, which a failback restores later.
pub(super) fn original_orders<'a>(
    partitions: impl Iterator<Item = (PartitionId, &'a Partition)>,
) -> Vec<OriginalAssignment> {
    let mut groups: BTreeMap<(&[BrokerId], Option<BrokerId>), Vec<PartitionId>> = BTreeMap::new();
    for (id, partition) in partitions {
        groups
            .entry((&partition.replicas, partition.leader))
            .or_default()
            .push(id);
    }

    groups
        .into_iter()
        .map(|((replicas, leader), ids)| OriginalAssignment {
            partitions: ids.into_iter().collect(),
            replicas: replicas.to_vec(),
            leader,
        })
        .collect()
}
