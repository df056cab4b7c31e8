//! Chooses the new leaders of planned moves: for a demotion, and before a leader's replica is
//! removed. The scores are those of a failover, and so is the explanation in the audit log.

use std::collections::BTreeSet;

use super::choose::{
    ChoiceGroups, ChoiceResult, Lookups, best_candidate, kafka_accepts, kind_of_topic,
};
use super::restore::restore;
use crate::policy::Policy;
use crate::score::{LeaderScorer, PartitionLoad, ineligible_broker};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::demotion::with_demoted_last;
use tanist_model::change::plan::ReplicaChange;
use tanist_model::failover::decision::NoPlan;
use tanist_model::failover::plan::{Candidate, LeaderChoice, Origin, OriginalAssignment, Plan};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::Partition;

/// New replica orders, each with the chosen leader first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeaderMoves {
    pub moves: Vec<ReplicaChange>,
    /// The candidates for the partitions that get another leader.
    pub choices: Vec<LeaderChoice>,
    /// The partitions that keep their leader, because no other replica may lead.
    pub kept: Vec<PartitionId>,
}

impl From<Vec<ReplicaChange>> for LeaderMoves {
    /// Takes moves whose leaders were not chosen by their scores.
    fn from(moves: Vec<ReplicaChange>) -> Self {
        Self {
            moves,
            ..Self::default()
        }
    }
}

/// Returns a plan that gives partitions their new replica orders, and elects the first replica of
/// each. Returns the same errors as [`plan_failback`](super::plan_failback).
pub fn plan_leader_moves(
    origin: Origin,
    chosen: LeaderMoves,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Result<Plan, NoPlan> {
    let orders: Vec<OriginalAssignment> = chosen
        .moves
        .into_iter()
        .map(|change| OriginalAssignment {
            partitions: [change.partition].into_iter().collect(),
            leader: change.to.first().copied(),
            replicas: change.to,
        })
        .collect();
    let mut plan = restore(origin, &orders, snapshot, policy)?;

    // The plan has a choice without scores for each partition that it moves. Replace those for which
    // there are scores.
    let mut unexplained: BTreeSet<PartitionId> = plan.partitions_in_undo().collect();
    let mut choices = chosen.choices;
    choices.append(&mut plan.choices);
    for choice in &mut choices {
        let partitions = choice.partitions.iter();
        choice.partitions = partitions.filter(|id| unexplained.remove(id)).collect();
    }
    choices.retain(|choice| !choice.partitions.is_empty());

    Ok(Plan { choices, ..plan })
}

/// Returns the moves after which `brokers` lead nothing, and are no partition's preferred leader.
/// It makes at most `moves_max` moves, and puts a broker first only where `may_get` allows that.
///
/// An election alone would not last: every five minutes, Kafka elects the first replica of each
/// partition (`auto.leader.rebalance.enable`). So a demoted broker becomes the last replica.
pub fn moves_away_from(
    brokers: &BTreeSet<BrokerId>,
    may_get: impl Fn(&PartitionId, BrokerId) -> bool,
    moves_max: usize,
    snapshot: &Snapshot,
    policy: &Policy,
) -> LeaderMoves {
    let leaving = brokers | &snapshot.constraints.demoted;
    Chooser::new(&leaving, snapshot, policy).move_away_from(brokers, may_get, moves_max)
}

/// Returns all of [`moves_away_from`] at once, for a preview. It has no `choices`, because
/// collecting them takes longer than scoring.
pub fn preview_moves_away_from(
    brokers: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> LeaderMoves {
    let leaving = brokers | &snapshot.constraints.demoted;
    let chooser = Chooser {
        groups: None,
        ..Chooser::new(&leaving, snapshot, policy)
    };
    chooser.move_away_from(brokers, |_, _| true, usize::MAX)
}

/// Returns the moves that take the leadership from the replicas which these reassignments remove,
/// and give it to in-sync replicas that stay.
pub fn moves_before_removal(
    reassignments: &[ReplicaChange],
    snapshot: &Snapshot,
    policy: &Policy,
) -> LeaderMoves {
    let demoted = &snapshot.constraints.demoted;
    let mut chooser = Chooser::new(demoted, snapshot, policy);
    let mut sorted: Vec<&ReplicaChange> = reassignments.iter().collect();
    sorted.sort_by_key(|change| change.partition);

    for change in sorted {
        let id = &change.partition;
        if let Some(partition) = snapshot.metadata.partitions.get(id)
            && change.removes_leader_of(partition)
        {
            let stays = |own| change.to.contains(&own);
            chooser.elect(id, partition, stays, change.to.first().copied());
        }
    }

    chooser.finish()
}

/// Chooses leaders for partitions, which must come in sorted order.
struct Chooser<'a> {
    snapshot: &'a Snapshot,
    policy: &'a Policy,
    leaving: &'a BTreeSet<BrokerId>,
    scorer: LeaderScorer<'a>,
    lookups: Lookups<'a>,
    /// The candidates of the present partition. All partitions share this buffer.
    scored: Vec<Candidate>,
    groups: Option<ChoiceGroups>,
    result: LeaderMoves,
}

impl<'a> Chooser<'a> {
    fn new(leaving: &'a BTreeSet<BrokerId>, snapshot: &'a Snapshot, policy: &'a Policy) -> Self {
        Self {
            snapshot,
            policy,
            leaving,
            scorer: LeaderScorer::for_planned_move(leaving.clone(), snapshot, policy),
            lookups: Lookups::new(snapshot),
            scored: Vec::new(),
            groups: Some(ChoiceGroups::default()),
            result: LeaderMoves::default(),
        }
    }

    fn move_away_from(
        mut self,
        brokers: &BTreeSet<BrokerId>,
        may_get: impl Fn(&PartitionId, BrokerId) -> bool,
        moves_max: usize,
    ) -> LeaderMoves {
        let snapshot = self.snapshot;
        // There are few of them, and each partition of the cluster looks them up.
        let brokers = Vec::from_iter(brokers.iter().copied());
        for (id, partition) in &snapshot.metadata.partitions {
            let Some(leader) = partition.leader else {
                continue;
            };
            let preferred = partition.replicas.first();
            let is_led = brokers.contains(&leader);
            if !is_led && !preferred.is_some_and(|first| brokers.contains(first)) {
                continue;
            }
            if self.result.moves.len() >= moves_max {
                break;
            }

            if is_led {
                self.elect(id, partition, |own| may_get(id, own), preferred.copied());
            } else if may_get(id, leader)
                && ineligible_broker(leader, self.leaving, snapshot, self.policy).is_none()
                && kafka_accepts(&partition.replicas, snapshot)
            {
                self.put_first(id, partition, leader);
            }
        }

        self.finish()
    }

    /// Gives a partition to the best replica that `may_get` it and is not leaving. `intended` is
    /// the broker that is meant to lead it in the end. If that one is as safe as the best, it wins
    /// without a comparison of the load, which saves a second election.
    fn elect(
        &mut self,
        id: &PartitionId,
        partition: &Partition,
        may_get: impl Fn(BrokerId) -> bool,
        intended: Option<BrokerId>,
    ) {
        let load = self.score_replicas(id, partition, may_get);
        let scored = self.scored.as_slice();
        let safety = |broker: BrokerId| {
            let candidate = scored.iter().find(|candidate| candidate.broker == broker)?;
            Some(candidate.score()?.without_load())
        };

        let best = best_candidate(scored);
        let intended = intended.filter(|intended| safety(*intended) == best.and_then(safety));
        let Some(chosen) = best.and(intended.or(best)) else {
            return self.result.kept.push(*id);
        };

        if let Some(groups) = &mut self.groups {
            let result = ChoiceResult {
                chosen: Some(chosen),
                kafka_choice: None,
                log_end_offsets: None,
                gives_up_records: false,
            };
            // The scores do not explain why the intended leader has won.
            let reasons = if best == Some(chosen) { scored } else { &[] };
            groups.add(result, reasons, *id, 0);
        }
        self.scorer.assign_leader(chosen, load);
        self.put_first(id, partition, chosen);
    }

    /// Fills `scored`, and returns the load that the partition's next leader takes on.
    fn score_replicas(
        &mut self,
        id: &PartitionId,
        partition: &Partition,
        may_get: impl Fn(BrokerId) -> bool,
    ) -> PartitionLoad {
        let kind = kind_of_topic(self.snapshot.metadata.topics.get(&id.topic));
        let load = self.lookups.load(id, partition, kind);
        let mut missing = self.lookups.missing_records(id, partition);

        self.scored.clear();
        for &own in &partition.replicas {
            if !self.leaving.contains(&own) && may_get(own) {
                let candidate = self
                    .scorer
                    .score_successor(partition, own, missing(own), load);
                self.scored.push(candidate);
            }
        }
        load
    }

    fn put_first(&mut self, id: &PartitionId, partition: &Partition, leader: BrokerId) {
        let mut to = with_demoted_last(&partition.replicas, |broker| {
            self.leaving.contains(broker) || partition.leader == Some(*broker)
        });
        to.sort_by_key(|replica| *replica != leader);

        self.result.moves.push(ReplicaChange {
            partition: *id,
            from: partition.replicas.clone(),
            to,
        });
    }

    fn finish(self) -> LeaderMoves {
        LeaderMoves {
            choices: self.groups.unwrap_or_default().finish(self.snapshot),
            ..self.result
        }
    }
}
