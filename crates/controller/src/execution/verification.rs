//! Checks in Kafka's metadata whether the steps of a plan have had their effects, and derives how
//! the plan ended.

use std::collections::{BTreeMap, BTreeSet};

use tanist_kafka_operations::preflight::second_order;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::recovery::{PartitionRecovery, RecoveryProgress};
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::missing_records::EXCESS_RECORDS_MAX;
use tanist_model::failover::outcome::{
    NotSentReason, Outcome, OutcomeStatus, StepOutcome, StepRefusal, StepStatus,
};
use tanist_model::failover::plan::{
    Action, ExpectedState, Move, Plan, PlanDigest, Step, StepCondition,
};
use tanist_model::kafka::metadata::{
    BrokerState, ClusterMetadata, Partition, PartitionSet, has_same_brokers,
};

/// The effects of sent steps that are missing in the metadata that was read afterwards.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct MissingEffects {
    /// The partitions in which a step's effect may still appear, by step number. The set is empty
    /// for a step that changes a whole broker.
    pub(super) pending: BTreeMap<u16, PartitionSet>,
    /// The partitions in which a step's effect will not appear, by step number and reason.
    pub(crate) refused: BTreeMap<(u16, StepRefusal), PartitionSet>,
}

impl MissingEffects {
    /// Returns whether there is nothing left to wait for.
    pub(crate) fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn has_lost_replicas(&self) -> bool {
        self.refused
            .keys()
            .any(|(_, why)| *why == StepRefusal::ReplicaLost)
    }

    /// Combines the views of two brokers. An effect, or a reason why there is none, counts only if
    /// both show it.
    pub(super) fn merge(self, other: Self) -> Self {
        let mut merged = Self::default();
        for (step, partitions) in self.pending.iter().chain(&other.pending) {
            add_partitions(&mut merged.pending, *step, partitions.iter());
        }

        for (first, second) in [
            (&self.refused, &other.refused),
            (&other.refused, &self.refused),
        ] {
            for ((step, why), partitions) in first {
                let confirmed = second.get(&(*step, *why));
                merged.add(*step, partitions.iter(), |id| {
                    let is_confirmed = confirmed.is_some_and(|set| set.contains(id));
                    is_confirmed.then_some(*why)
                });
            }
        }

        merged
    }

    /// Adds partitions that lack the effect of a step. For each, `refusal` returns why the effect
    /// will never appear, or `None` if it still may.
    fn add(
        &mut self,
        step: u16,
        partitions: impl Iterator<Item = PartitionId>,
        refusal: impl Fn(&PartitionId) -> Option<StepRefusal>,
    ) {
        let mut by_refusal: BTreeMap<Option<StepRefusal>, Vec<PartitionId>> = BTreeMap::new();
        for id in partitions {
            by_refusal.entry(refusal(&id)).or_default().push(id);
        }

        for (refusal, partitions) in by_refusal {
            match refusal {
                Some(why) => add_partitions(&mut self.refused, (step, why), partitions),
                None => add_partitions(&mut self.pending, step, partitions),
            }
        }
    }
}

fn add_partitions<K: Ord>(
    to: &mut BTreeMap<K, PartitionSet>,
    key: K,
    partitions: impl IntoIterator<Item = PartitionId>,
) {
    let set = to.entry(key).or_default();
    *set = set.iter().chain(partitions).collect();
}

/// Returns which effects of the sent steps are missing in the metadata.
///
/// The last step that changes a partition determines its expected state. A partition that Kafka has
/// refused is reported only if it has lost a replica. That can happen because a fast failover sends
/// several replica lists, and Kafka can accept the first and refuse the others.
pub(super) fn missing_effects(
    sent: &[(&Step, &StepStatus)],
    metadata: &ClusterMetadata,
) -> MissingEffects {
    let mut checked: BTreeSet<PartitionId> = BTreeSet::new();
    let mut missing = MissingEffects::default();
    for (step, status) in sent.iter().rev() {
        if let Action::Unregister { broker } = &step.action {
            if !serves_nothing(*broker, metadata) {
                missing.pending.insert(step.number, PartitionSet::default());
            }
            continue;
        }

        if let Action::Change(change) = &step.action {
            for recovery in change.recoveries() {
                let is_sent = refusal_of(&recovery.partition, status).is_none();
                if is_sent && recovery.progress(metadata) != RecoveryProgress::Done {
                    missing.add(step.number, [recovery.partition].into_iter(), |_| {
                        lost_election(recovery, metadata)
                    });
                }
            }
        }

        let (_, unchanged) = split_by_effect(step, metadata);
        let lacking = unchanged.iter().filter(|id| match refusal_of(id, status) {
            None => !checked.contains(id),
            // Expect no effect: the partition was left out of the request, or the removal of its
            // replica was cancelled.
            Some(StepRefusal::Stale) => false,
            Some(_) => lasting_difference(step, *id, metadata) == Some(StepRefusal::ReplicaLost),
        });
        missing.add(step.number, lacking, |id| {
            lasting_difference(step, *id, metadata)
        });

        for moved in step.action.moves() {
            checked.extend(moved.partitions.iter());
        }
    }

    missing
}

/// Returns why a partition will never get the planned replicas, if its replicas have changed in
/// another way since the decision.
///
/// If somebody else has moved the partition, nothing is wrong. If it has only lost replicas, the
/// step must not count as done, because Tanist's own request may have caused that.
fn lasting_difference(
    step: &Step,
    id: PartitionId,
    metadata: &ClusterMetadata,
) -> Option<StepRefusal> {
    let partition = metadata.partitions.get(&id)?;
    let planned = step
        .action
        .moves()
        .iter()
        .find(|moved| moved.partitions.contains(&id))?;
    if !planned.is_not_newer_than(partition)
        || has_same_brokers(&partition.replicas, &planned.new_replicas)
    {
        return None;
    }

    let has_unplanned_replica = partition
        .replicas
        .iter()
        .any(|broker| !planned.new_replicas.contains(broker));
    if has_unplanned_replica {
        return Some(StepRefusal::Stale);
    }

    match &step.action {
        Action::RemoveFromIsr { broker, .. } if !partition.replicas.contains(broker) => {
            Some(StepRefusal::ReplicaLost)
        }
        _ => Some(StepRefusal::NotConfirmed),
    }
}

/// For a recovery whose planned replica does not lead: returns a refusal if the leader epoch has
/// risen, because the election is then over.
fn lost_election(recovery: &PartitionRecovery, metadata: &ClusterMetadata) -> Option<StepRefusal> {
    let partition = metadata.partitions.get(&recovery.partition)?;
    (partition.leader_epoch > recovery.leader_epoch).then_some(StepRefusal::NotConfirmed)
}

fn refusal_of(id: &PartitionId, status: &StepStatus) -> Option<StepRefusal> {
    let StepStatus::Done { refused, .. } = status else {
        return None;
    };
    refused
        .iter()
        .find(|(_, set)| set.contains(id))
        .map(|(why, _)| *why)
}

/// Returns the partitions of a step with the expected state, and those without it.
fn split_by_effect(step: &Step, metadata: &ClusterMetadata) -> (PartitionSet, PartitionSet) {
    let expected = step.action.expected_state();
    let mut changed = Vec::new();
    let mut unchanged = Vec::new();
    for moved in step.action.moves() {
        for id in moved.partitions.iter() {
            // The partition may have been deleted.
            let Some(partition) = metadata.partitions.get(&id) else {
                continue;
            };

            let is_changed = match expected {
                ExpectedState::ReplicaOrderAndLeader => {
                    has_new_order(step, moved, partition) && moved.is_elected_in(partition)
                }
                ExpectedState::BrokerOutOfIsrs | ExpectedState::Accepted => true,
            };
            if is_changed {
                changed.push(id)
            } else {
                unchanged.push(id)
            }
        }
    }

    (
        changed.into_iter().collect(),
        unchanged.into_iter().collect(),
    )
}

/// Returns whether a partition has the planned replica order, in metadata that is not older than
/// the plan.
fn has_new_order(step: &Step, moved: &Move, partition: &Partition) -> bool {
    let is_newer = match &step.action {
        // The request of a fast failover always raises the leader epoch, so metadata with the old
        // epoch predates it.
        Action::RemoveFromIsr { .. } => partition.leader_epoch > moved.leader_epoch,
        _ => moved.is_not_newer_than(partition),
    };
    is_newer && is_in_new_order(step, moved, partition)
}

fn is_in_new_order(step: &Step, moved: &Move, partition: &Partition) -> bool {
    if partition.replicas == moved.new_replicas {
        return true;
    }

    // If the request of a fast failover was repeated, the partition can end with the request's
    // second replica order. Accept that order too.
    let Action::RemoveFromIsr { broker, .. } = &step.action else {
        return false;
    };
    partition.replicas == second_order(&moved.new_replicas, *broker)
}

/// Returns whether a broker leads no partition and is in no ISR with other members.
fn serves_nothing(broker: BrokerId, metadata: &ClusterMetadata) -> bool {
    !metadata.partitions.values().any(|partition| {
        partition.leader == Some(broker)
            || (partition.isr.len() > 1 && partition.isr.contains(&broker))
    })
}

/// Returns the outcome of an earlier trio leader's plan, according to the present metadata.
pub(crate) fn reconciled_outcome(
    plan: &Plan,
    digest: PlanDigest,
    metadata: &ClusterMetadata,
) -> Outcome {
    let mut steps: Vec<StepOutcome> = Vec::new();
    for step in &plan.steps {
        // If the previous step was not sent, a step that depends on it was not sent either. The
        // metadata cannot tell: such a step may restore the replica order that the partition had
        // before the plan.
        let follows = if step.when == StepCondition::AfterPreviousStep {
            steps.last()
        } else {
            None
        };
        let status = match follows.map(|previous| &previous.status) {
            Some(StepStatus::NotSent(why)) => StepStatus::NotSent(*why),
            _ => observed_status(step, metadata),
        };

        steps.push(StepOutcome {
            step: step.number,
            status,
            kafka_message: None,
            only_elected: false,
        });
    }

    let open_requests = possible_requests(plan, metadata);
    let mut outcome = Outcome {
        deleted: None,
        deleted_of_also_failed: BTreeMap::new(),
        excess_records: 0,
        plan: digest,
        status: outcome_status(&steps),
        steps,
        timeline: Vec::new(),
        open_requests,
    };

    // Assume that the elections have used up the whole shared limit for missing records. Only the
    // earlier trio leader knew the real number.
    if outcome.changed_something() && plan.elections().next().is_some() {
        outcome.excess_records = EXCESS_RECORDS_MAX;
    }
    outcome
}

/// Returns the fast failover requests that an earlier trio leader may have left open, one for each
/// failed broker. Only that trio leader knew through which broker it sent them, and whether Kafka
/// has responded. So any other broker may still hold them.
fn possible_requests(plan: &Plan, metadata: &ClusterMetadata) -> Vec<OpenRequest> {
    let failed: BTreeSet<BrokerId> = plan.failed_brokers().map(|(broker, _)| broker).collect();
    let held_by: BTreeSet<BrokerId> = metadata
        .brokers
        .keys()
        .copied()
        .filter(|broker| !failed.contains(broker))
        .collect();

    let mut requests = Vec::new();
    for removed in failed {
        let fast = plan.steps.iter().filter(
            |step| matches!(step.action, Action::RemoveFromIsr { broker, .. } if broker == removed),
        );
        let partitions: PartitionSet = fast
            .flat_map(|step| step.action.moves())
            .flat_map(|moved| moved.partitions.iter())
            .collect();
        if !partitions.is_empty() {
            requests.push(OpenRequest {
                partitions,
                held_by: held_by.clone(),
            });
        }
    }

    requests
}

/// Returns how a plan ended, according to the results of its steps.
pub(super) fn outcome_status(steps: &[StepOutcome]) -> OutcomeStatus {
    let mut has_done = false;
    let mut has_failed = false;
    let mut has_unconfirmed = false;
    for step in steps {
        match &step.status {
            StepStatus::Done { applied, refused } => {
                let unconfirmed = refused
                    .iter()
                    .any(|(why, _)| *why == StepRefusal::NotConfirmed);
                has_unconfirmed |= unconfirmed;
                has_done |= !unconfirmed || !applied.is_empty();
                // A partition that has changed since the decision is no failure of the step. It is
                // left to the next plan.
                has_failed |= refused.iter().any(|(why, _)| *why != StepRefusal::Stale);
            }
            StepStatus::NoResponse | StepStatus::NotConfirmed => return OutcomeStatus::Unknown,
            StepStatus::NotSent(_) | StepStatus::Refused(_) | StepStatus::DryRun => {
                has_failed = true
            }
        }
    }

    match (has_done, has_failed) {
        (true, false) => OutcomeStatus::Done,
        (true, true) => OutcomeStatus::Partial,
        // The replica order may have changed although the leader did not.
        (false, _) if has_unconfirmed => OutcomeStatus::Unknown,
        (false, _) => OutcomeStatus::NotDone,
    }
}

/// Returns the result of a step that may have been sent, according to the metadata.
fn observed_status(step: &Step, metadata: &ClusterMetadata) -> StepStatus {
    match &step.action {
        // The metadata does not show the result of these steps. A change finds out by itself how
        // far it got, and only the earlier trio leader knew whether it has run the isolation
        // command.
        Action::Change(_) | Action::Isolate { .. } => StepStatus::NoResponse,
        // Judge by the broker's registration. That the broker has no partitions proves nothing,
        // because it may only be fenced.
        Action::Unregister { broker } => {
            match metadata.brokers.get(broker).map(|broker| broker.state) {
                Some(BrokerState::Unregistered) => done_status(PartitionSet::default()),
                Some(BrokerState::Active | BrokerState::Fenced | BrokerState::ShuttingDown) => {
                    StepStatus::NotSent(NotSentReason::TermChanged)
                }
                Some(BrokerState::Unknown) | None => StepStatus::NoResponse,
            }
        }
        Action::RemoveFromIsr { .. }
        | Action::ReorderAndElect { .. }
        | Action::ElectPreferred { .. } => {
            let (changed, unchanged) = split_by_effect(step, metadata);

            // A new replica order proves that the step was sent, because only Tanist reorders
            // replicas. New leaders alone do not: Kafka's own failover can elect the planned ones
            // by chance.
            let moves = step.action.moves();
            let reorders = moves
                .iter()
                .any(|moved| moved.old_replicas != moved.new_replicas);
            let is_reordered = moves
                .iter()
                .any(|moved| is_reordered(step, moved, metadata));

            match (changed.is_empty(), unchanged.is_empty()) {
                (false, true) if is_reordered || !reorders => done_status(changed),
                (_, false) if is_reordered => StepStatus::Done {
                    applied: changed,
                    refused: vec![(StepRefusal::NotConfirmed, unchanged)],
                },
                _ => StepStatus::NotSent(NotSentReason::TermChanged),
            }
        }
    }
}

fn is_reordered(step: &Step, moved: &Move, metadata: &ClusterMetadata) -> bool {
    moved
        .partitions
        .iter()
        .filter_map(|id| metadata.partitions.get(&id))
        .any(|partition| {
            let is_new =
                partition.replicas != moved.old_replicas && moved.is_not_newer_than(partition);
            is_new && is_in_new_order(step, moved, partition)
        })
}

fn done_status(partitions: PartitionSet) -> StepStatus {
    StepStatus::Done {
        applied: partitions,
        refused: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::TopicId;

    #[test]
    fn outcome_of_a_plan_follows_from_the_results_of_its_steps() {
        let set = |partitions: &[i32]| -> PartitionSet {
            partitions
                .iter()
                .map(|partition| PartitionId {
                    topic: TopicId([0; 16]),
                    number: *partition,
                })
                .collect()
        };

        let done = |applied: &[i32], refused: &[(StepRefusal, i32)]| StepStatus::Done {
            applied: set(applied),
            refused: refused
                .iter()
                .map(|(why, partition)| (*why, set(&[*partition])))
                .collect(),
        };
        let results = [
            ("done", done(&[0], &[])),
            ("partly stale", done(&[0], &[(StepRefusal::Stale, 1)])),
            (
                "partly refused",
                done(&[0], &[(StepRefusal::PreferredNotAvailable, 1)]),
            ),
            (
                "partly unconfirmed",
                done(&[0], &[(StepRefusal::NotConfirmed, 1)]),
            ),
            (
                "all unconfirmed",
                done(&[], &[(StepRefusal::NotConfirmed, 1)]),
            ),
            ("not sent", StepStatus::NotSent(NotSentReason::Paused)),
            ("refused", StepStatus::Refused(StepRefusal::Denied)),
            ("dry run", StepStatus::DryRun),
            ("no response", StepStatus::NoResponse),
            ("not confirmed", StepStatus::NotConfirmed),
        ];

        // One row and one column per result. D: done, P: partial, N: not done, U: unknown.
        let mut table = String::new();
        for (name, first) in &results {
            let ends = results.iter().map(|(_, second)| {
                let steps = [first, second].map(|status| StepOutcome {
                    step: 1,
                    status: status.clone(),
                    kafka_message: None,
                    only_elected: false,
                });
                format!(" {:.1}", format!("{:?}", outcome_status(&steps)))
            });
            table.push_str(&format!("{name:18}{}\n", ends.collect::<String>()));
        }

        expect![[r#"
            done               D D P P P P P P U U
            partly stale       D D P P P P P P U U
            partly refused     P P P P P P P P U U
            partly unconfirmed P P P P P P P P U U
            all unconfirmed    P P P P U U U U U U
            not sent           P P P P U N N N U U
            refused            P P P P U N N N U U
            dry run            P P P P U N N N U U
            no response        U U U U U U U U U U
            not confirmed      U U U U U U U U U U
        "#]]
        .assert_eq(&table);
    }
}
