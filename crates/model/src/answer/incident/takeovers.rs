//! Who took over from a failed broker, why, and what that has cost producers with acks=1.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{BrokerId, PartitionId};
use crate::failover::outcome::{Outcome, StepStatus};
use crate::failover::plan::{Origin, Plan, Reasons, RecordsAtRisk, WinReason};
use crate::kafka::metadata::ClusterMetadata;

/// What Tanist's plans have done to the partitions of one failed broker. The trio leader keeps this
/// part of a summary for its alerts, because it cannot read the audit log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Takeovers {
    /// The broker that took over each partition, and why it was chosen. The reason is `None` if
    /// only the load has decided.
    pub chosen: BTreeMap<PartitionId, (BrokerId, Option<WinReason>)>,
    /// The leader that Tanist has most recently elected for each partition that was taken over.
    pub last_elected: BTreeMap<PartitionId, BrokerId>,
    /// The follower that Tanist has put next in line behind a silent leader, and why it was chosen.
    /// Has only the partitions for which Kafka would have elected another one.
    pub put_next: BTreeMap<PartitionId, (BrokerId, Option<WinReason>)>,
}

/// The records of producers with acks=1 that Tanist's elections are known to have deleted. Records
/// that only the failed broker had are lost too, but are not counted here.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcksOneLoss {
    /// A lower bound for the records that the failovers have deleted. `None` does not mean that
    /// nothing is lost.
    pub deleted: Option<RecordsAtRisk>,
    /// A lower bound for the records that the failbacks have deleted, including failbacks that a
    /// person has asked for.
    #[serde(default)]
    pub deleted_by_failback: Option<RecordsAtRisk>,
    /// How many records another follower had, but the new leader lacked.
    pub records_given_up: u64,
}

impl AcksOneLoss {
    /// Adds what a plan has cost the partitions of `broker`. Unless the plan `is_own`, it is from the
    /// incident of another broker.
    pub fn note_plan(&mut self, broker: BrokerId, plan: &Plan, outcome: &Outcome, is_own: bool) {
        if outcome.changed_nothing() {
            return;
        }

        let deleted = if is_own {
            outcome.deleted_in_own_incident()
        } else {
            outcome.deleted_of_also_failed.get(&broker).cloned()
        };
        if let Some(deleted) = deleted {
            self.note_deleted(plan, &deleted);
        }

        let mut choices = Vec::from_iter(&plan.choices);
        choices.retain(|choice| choice.records_given_up > 0);
        if !choices.is_empty() && plan.failed_brokers().any(|(failed, _)| failed == broker) {
            let taken: BTreeSet<PartitionId> = elections(plan, outcome)
                .into_iter()
                .filter(|(_, from, _)| *from == Some(broker))
                .map(|(id, ..)| id)
                .collect();
            for choice in choices {
                if choice.partitions.iter().any(|id| taken.contains(&id)) {
                    let given_up = &mut self.records_given_up;
                    *given_up = given_up.saturating_add(choice.records_given_up);
                }
            }
        }
    }

    /// Returns the partitions that have lost records.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        let all = self.deleted.iter().chain(&self.deleted_by_failback);
        all.flat_map(|loss| loss.partitions.iter())
    }

    fn note_deleted(&mut self, plan: &Plan, loss: &RecordsAtRisk) {
        let sum = match plan.origin {
            Origin::Failback { .. } | Origin::Undo { .. } => &mut self.deleted_by_failback,
            _ => &mut self.deleted,
        };

        let all = [sum.as_ref(), Some(loss)].into_iter().flatten();
        *sum = Some(RecordsAtRisk {
            partitions: all.clone().flat_map(|one| one.partitions.iter()).collect(),
            records: all
                .filter_map(|one| one.records)
                .reduce(u64::saturating_add),
        });
    }
}

impl Takeovers {
    /// Adds a plan that may have replaced `broker` as a leader. It can be from the incident of another
    /// broker.
    pub fn note_plan(&mut self, broker: BrokerId, plan: &Plan, outcome: &Outcome) {
        let is_failover = plan.failed_brokers().any(|(failed, _)| failed == broker);
        let mut taken = BTreeMap::new();
        for (id, from, to) in elections(plan, outcome) {
            if is_failover && from == Some(broker) {
                taken.insert(id, (to, None));
                self.last_elected.insert(id, to);
            } else if let Some(leader) = self.last_elected.get_mut(&id) {
                *leader = to;
            }
        }

        let reasons = Reasons::new(&plan.choices);
        for choice in &plan.choices {
            let reason = reasons.other_than_load(choice);
            for id in choice.partitions.iter() {
                if let Some((_, why)) = taken.get_mut(&id) {
                    *why = reason;
                }
            }
        }
        self.chosen.extend(taken);
        self.note_next_leaders(broker, plan, outcome);
    }

    fn note_next_leaders(&mut self, broker: BrokerId, plan: &Plan, outcome: &Outcome) {
        let reordered: BTreeSet<PartitionId> = outcome
            .applied_moves(plan)
            .filter(|moved| moved.leader == Some(broker) && moved.new_leader == broker)
            .flat_map(|moved| moved.partitions.iter())
            .collect();

        let reasons = Reasons::new(&plan.next_leaders);
        for choice in &plan.next_leaders {
            let Some(next) = choice.chosen else { continue };
            let reason = reasons.other_than_load(choice);
            let partitions = choice.partitions.iter().filter(|id| reordered.contains(id));
            self.put_next
                .extend(partitions.map(|id| (id, (next, reason))));
        }
    }

    /// Forgets the partitions that `broker` has got back. Call it when the broker fails again,
    /// because these partitions then need a new takeover.
    pub(super) fn note_new_failure(&mut self, broker: BrokerId) {
        self.put_next.clear();
        self.last_elected.retain(|_, leader| *leader != broker);
        self.chosen
            .retain(|id, _| self.last_elected.contains_key(id));
    }

    /// Returns whether any partition was taken over, and each such partition is still led by the
    /// broker that took it over.
    pub fn are_current(&self, metadata: &ClusterMetadata) -> bool {
        !self.chosen.is_empty()
            && self.chosen.iter().all(|(id, (leader, _))| {
                metadata
                    .partitions
                    .get(id)
                    .is_some_and(|partition| partition.leader == Some(*leader))
            })
    }
}

/// Returns each partition that a plan has given another leader, with the old and the new one.
fn elections(plan: &Plan, outcome: &Outcome) -> Vec<(PartitionId, Option<BrokerId>, BrokerId)> {
    let mut elections = Vec::new();
    for result in &outcome.steps {
        if let StepStatus::Done { applied, .. } = &result.status
            && let Some(step) = plan.steps.iter().find(|step| step.number == result.step)
        {
            for moved in step.action.moves() {
                if moved.leader != Some(moved.new_leader) {
                    let done = moved.partitions.iter().filter(|id| applied.contains(id));
                    elections.extend(done.map(|id| (id, moved.leader, moved.new_leader)));
                }
            }
        }
    }
    elections
}
