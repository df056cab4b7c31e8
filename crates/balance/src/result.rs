//! Turns the result of a search into moves in the best order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::relieve::cost;
use super::search::{Load, Search};
use super::{Balance, Goal, GoalProgress, OversizedPartition, ReplicaMove};
use tanist_model::basics::ids::BrokerId;

/// A partition's new list of replicas, and the load that each broker gains or loses through it.
struct NewReplicas {
    result: ReplicaMove,
    effect: Vec<(usize, Load)>,
}

impl Search<'_> {
    /// Returns the result of the search. Drops all moves if they would hardly improve the balance
    /// and repair no broken rule.
    pub(super) fn into_improvement(self) -> Balance {
        let mut balance = self.into_balance();
        let is_better = balance
            .goals
            .iter()
            .any(|goal| goal.after_percent < goal.before_percent);
        if is_better || balance.moves.iter().any(|moved| moved.repairs.is_some()) {
            return balance;
        }

        balance.moves = Vec::new();
        for goal in &mut balance.goals {
            goal.after_percent = goal.before_percent;
        }
        balance
    }

    pub(super) fn into_balance(mut self) -> Balance {
        let end: Vec<Load> = self.brokers.iter().map(|broker| broker.load).collect();
        let mut goals = Vec::new();
        for goal in Goal::ALL {
            if self.matters(goal)
                && let Some(after_percent) = self.fullest_percent(goal, &end)
            {
                let before_percent = self
                    .fullest_percent(goal, &self.start)
                    .unwrap_or(after_percent);
                goals.push(GoalProgress {
                    goal,
                    before_percent,
                    after_percent,
                });
            }
        }

        let mut oversized = Vec::new();
        for partition in &self.partitions {
            for goal in Goal::ALL {
                if let Some(percent) = self.leader_percent(partition, goal) {
                    oversized.push(OversizedPartition {
                        partition: partition.source.id,
                        goal,
                        percent,
                    });
                }
            }
        }

        Balance {
            moves: self.replay_moves_by_gain(),
            goals,
            oversized,
        }
    }

    /// Takes back each move that turns out to be needless, because the brokers that it relieves
    /// stay within the target load without it.
    pub(super) fn undo_needless(&mut self) {
        let mut changes: Vec<(usize, NewReplicas)> = (0..self.partitions.len())
            .filter(|partition| !self.repaired.contains_key(partition))
            .filter_map(|partition| Some((partition, self.change(partition)?)))
            .collect();
        changes
            .sort_by_key(|(partition, change)| (Reverse(change.result.bytes_to_move), *partition));

        for (partition, change) in changes {
            if self.is_needless(&change) {
                let original = self
                    .partitions
                    .get(partition)
                    .map(|found| found.original.clone());
                self.set_replicas(partition, original.unwrap_or_default());
            }
        }
    }

    /// Returns whether all brokers that the change relieves stay within the limit without it.
    fn is_needless(&self, change: &NewReplicas) -> bool {
        change.effect.iter().all(|(broker, added)| {
            let load = self.load(*broker);
            Goal::ALL
                .iter()
                .all(|goal| added.of(*goal) >= 0 || load.of(*goal) - added.of(*goal) <= self.target)
        })
    }

    /// Returns all moves in the order in which they should run: first the repairs of broken rules,
    /// then the others by their gain per moved byte. To rate them, it resets the brokers' loads and
    /// applies the moves one by one.
    fn replay_moves_by_gain(&mut self) -> Vec<ReplicaMove> {
        let changes: Vec<NewReplicas> = (0..self.partitions.len())
            .filter_map(|partition| self.change(partition))
            .collect();
        for (broker, load) in self.brokers.iter_mut().zip(&self.start) {
            broker.load = *load;
        }

        let mut waiting: BinaryHeap<((bool, i64), Reverse<usize>)> = changes
            .iter()
            .enumerate()
            .map(|(position, change)| (self.priority(change), Reverse(position)))
            .collect();
        let mut order = Vec::with_capacity(changes.len());
        while let Some((_, Reverse(position))) = waiting.pop() {
            let Some(change) = changes.get(position) else {
                continue;
            };

            // The moves that were chosen so far have changed the loads, so rate this move again. If
            // another move is better now, put this one back into the queue.
            let now = (self.priority(change), Reverse(position));
            if waiting.peek().is_some_and(|next| now < *next) {
                waiting.push(now);
                continue;
            }

            for (broker, load) in &change.effect {
                if let Some(broker) = self.brokers.get_mut(*broker) {
                    broker.load = broker.load + *load;
                }
            }

            order.push(change.result.clone());
        }

        order
    }

    /// Returns whether the change is a repair, and its gain per moved byte at the present loads.
    fn priority(&self, change: &NewReplicas) -> (bool, i64) {
        let gain: i64 = change
            .effect
            .iter()
            .map(|(broker, load)| self.drop_in_penalty(*broker, *load))
            .sum();
        let is_repair = change.result.repairs.is_some();
        (is_repair, rough(gain / cost(change.result.bytes_to_move)))
    }

    fn drop_in_penalty(&self, broker: usize, added: Load) -> i64 {
        let load = self.load(broker);
        self.penalty(load) - self.penalty(load + added)
    }

    fn change(&self, position: usize) -> Option<NewReplicas> {
        let partition = self.partitions.get(position)?;
        if partition.replicas == partition.original {
            return None;
        }

        let new_replicas = partition
            .replicas
            .iter()
            .filter(|broker| !partition.original.contains(broker))
            .count();
        let new_replicas = if partition.original.is_empty() {
            0
        } else {
            u64::try_from(new_replicas).unwrap_or(u64::MAX)
        };

        let mut before = partition.clone();
        before.replicas.clone_from(&partition.original);
        let lost = before
            .shares()
            .map(|(broker, load)| (broker, Load::default() - load));
        let mut effect: Vec<(usize, Load)> = Vec::with_capacity(4);
        for (broker, load) in partition.shares().chain(lost) {
            match effect.iter_mut().find(|(other, _)| *other == broker) {
                Some((_, sum)) => *sum = *sum + load,
                None => effect.push((broker, load)),
            }
        }

        let result = ReplicaMove {
            partition: partition.source.id,
            old: self.broker_ids(&partition.original),
            new: self.broker_ids(&partition.replicas),
            bytes_to_move: partition.source.bytes.saturating_mul(new_replicas),
            repairs: self.repaired.get(&position).copied(),
        };
        Some(NewReplicas { result, effect })
    }

    fn broker_ids(&self, replicas: &[usize]) -> Vec<BrokerId> {
        replicas
            .iter()
            .filter_map(|broker| self.brokers.get(*broker))
            .map(|broker| broker.id)
            .collect()
    }
}

/// Rounds the gain of a move to its first four binary digits. Otherwise, each small change of the
/// loads would reorder the moves that wait in the queue.
fn rough(value: i64) -> i64 {
    let digits = value.unsigned_abs().checked_ilog2().unwrap_or(0);
    let cut = digits.saturating_sub(3);
    value >> cut << cut
}
