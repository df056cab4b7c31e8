//! Who took over from a failed broker, why, and what that has cost producers with acks=1. The alert
//! and `tanist why` share these sentences.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::outcome::{Outcome, StepStatus};
use tanist_model::failover::plan::{Plan, RecordsAtRisk};
use tanist_model::kafka::topology::{PartitionSet, Topology};

use crate::render::failover::choices::Reasons;
use crate::render::formatting::{BRIEF_NAMES_MAX, TopicNames, count_text, join_and};
use crate::render::sentences;

/// What Tanist's plans have done to the partitions of one failed broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Takeovers {
    /// Who took each partition over, and why. Without a reason, the load has decided.
    pub(super) chosen: BTreeMap<PartitionId, (BrokerId, Option<String>)>,
    /// Whom Tanist has elected last for these partitions.
    pub(super) last_elected: BTreeMap<PartitionId, BrokerId>,
    deleted: Vec<RecordsAtRisk>,
    records_given_up: u64,
}

impl Takeovers {
    /// Adds a plan from the incident of `broker`.
    pub fn note_own_plan(&mut self, broker: BrokerId, plan: &Plan, outcome: &Outcome) {
        if !outcome.changed_nothing() {
            self.note_elections(broker, plan, outcome);
            self.deleted.extend(outcome.loss(plan).cloned());
        }
    }

    pub(super) fn note_elections(&mut self, broker: BrokerId, plan: &Plan, outcome: &Outcome) {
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
            let mut is_carried_out = false;
            let reason = reasons.other_than_load(choice);
            for id in choice.partitions.iter() {
                if let Some((_, why)) = taken.get_mut(&id) {
                    why.clone_from(&reason);
                    is_carried_out = true;
                }
            }
            if is_carried_out {
                self.records_given_up = self
                    .records_given_up
                    .saturating_add(choice.records_given_up);
            }
        }
        self.chosen.extend(taken);
    }

    /// Returns the partitions that the sentences can name.
    pub(in crate::render) fn partitions(&self) -> PartitionSet {
        let with_loss = self.deleted.iter().flat_map(|loss| loss.partitions.iter());
        self.chosen.keys().copied().chain(with_loss).collect()
    }

    /// Returns whether brokers have taken over, and all of them still lead these partitions.
    pub(in crate::render) fn are_current(&self, topology: &Topology) -> bool {
        !self.chosen.is_empty()
            && self.chosen.iter().all(|(id, (leader, _))| {
                topology
                    .partitions
                    .get(id)
                    .is_some_and(|partition| partition.leader == Some(*leader))
            })
    }

    /// Returns at most two sentences about new leaders. A large broker has hundreds of reasons.
    pub(in crate::render) fn sentences(&self, broker: BrokerId, names: &TopicNames) -> Vec<String> {
        let mut by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, (leader, reason)) in &self.chosen {
            by_reason.entry(reason).or_default().push((*id, *leader));
        }
        let mut groups: Vec<_> = by_reason.into_iter().collect();
        groups.sort_by_key(|(reason, taken)| (reason.is_none(), Reverse(taken.len())));
        let others = groups.split_off(if groups.len() > 2 { 1 } else { groups.len() });

        let mut sentences = Vec::new();
        for (reason, taken) in groups {
            let why = match reason {
                Some(reason) => format!("because {reason}"),
                None => "chosen by load among the in-sync followers".to_owned(),
            };
            sentences.push(format!(
                "{} from {broker}, {why}.",
                took_over(&taken, names),
            ));
        }
        let others: Vec<_> = others.into_iter().flat_map(|(_, taken)| taken).collect();
        if !others.is_empty() {
            sentences.push(format!("For other reasons, {}.", took_over(&others, names)));
        }

        sentences
    }

    /// Returns what the failovers and failbacks have deleted together.
    pub(in crate::render) fn deleted(&self) -> Option<RecordsAtRisk> {
        let losses = self.deleted.iter();
        (!self.deleted.is_empty()).then(|| RecordsAtRisk {
            partitions: losses
                .clone()
                .flat_map(|loss| loss.partitions.iter())
                .collect(),
            records: losses
                .filter_map(|loss| loss.records)
                .reduce(u64::saturating_add),
        })
    }

    /// Returns `None` if no plan has counted lost records.
    pub(in crate::render) fn acks_one_loss(
        &self,
        broker: BrokerId,
        names: &TopicNames,
    ) -> Option<String> {
        if let Some(all) = self.deleted() {
            Some(format!(
                "acks=1: {}. It is not known whether any were acknowledged.",
                sentences::deleted_records(&all, names)
            ))
        } else if self.records_given_up > 0 {
            Some(format!(
                "acks=1: up to {} that another follower had, and any that only {broker} had.",
                count_text(self.records_given_up, "record")
            ))
        } else {
            None
        }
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

fn took_over(taken: &[(PartitionId, BrokerId)], names: &TopicNames) -> String {
    by_leader(taken, ("took over", "took over"), names)
}

/// Says which broker has which partitions. The verb is given for one broker and for several.
pub(super) fn by_leader(
    leaders: &[(PartitionId, BrokerId)],
    (singular, plural): (&str, &str),
    names: &TopicNames,
) -> String {
    let mut shares: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    for (id, leader) in leaders {
        shares.entry(*leader).or_default().push(*id);
    }

    // "b2 and b3 took over orders-0 and orders-4" would suggest pairs that can be wrong.
    if shares.len() == 1 || leaders.len() <= BRIEF_NAMES_MAX {
        let has_lists = shares.len() < leaders.len();
        let clauses = shares.into_iter().map(|(leader, ids)| {
            format!(
                "{leader} {singular} {}",
                names.partitions(&ids.into_iter().collect())
            )
        });
        return if has_lists {
            Vec::from_iter(clauses).join(", and ")
        } else {
            join_and(clauses)
        };
    }

    let partitions = leaders.iter().map(|(id, _)| *id).collect();
    format!(
        "{} {plural} {}",
        sentences::few_brokers(shares.keys()),
        names.partitions(&partitions)
    )
}
