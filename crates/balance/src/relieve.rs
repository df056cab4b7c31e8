//! Takes load off the fullest brokers.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Goal;
use super::search::{Load, MEAN, Search};

/// What the search may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Only the order of replicas. This moves no data.
    Leaders,
    Replicas,
}

/// One way to take load off a broker. The number is the partition's position in
/// `Search::partitions`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// Another replica becomes the preferred leader.
    Lead(usize),
    /// The broker's replica moves to another broker.
    Move(usize),
}

/// The search ends after this many rounds. About 20 are enough for most clusters.
const ROUNDS_MAX: usize = 60;

/// How many of the least loaded brokers in each rack are candidates for a moved replica. There may
/// be hundreds of brokers, too many to try them all.
const HOSTS_PER_RACK: usize = 6;

/// A fixed cost that is added for each changed partition, so that the search prefers few changes.
/// The unit is that of `MEAN`, a broker's mean load.
const COST_OF_A_CHANGE: i64 = MEAN / 16_384;

/// After this many steps, the search looks for the least loaded brokers again, because the steps
/// have added load to those that it had found.
const STEPS_PER_HOSTS: usize = 32;

impl Search<'_> {
    /// Takes load off the fullest brokers, until all are below the target load or no step helps any
    /// more.
    pub(super) fn balance(&mut self, scope: Scope) {
        let goals = scope.goals();
        let mut level = self
            .brokers
            .iter()
            .map(|broker| broker.load.highest(goals))
            .max()
            .unwrap_or(0);

        for _ in 0..ROUNDS_MAX {
            // Lower the allowed level a little in each round, so that the fullest brokers approach
            // the target together. If the budget of bytes to move runs out, all of them have then
            // improved.
            let above = level - self.target;
            let is_last = scope == Scope::Leaders || above < MEAN / 50;
            level = if is_last {
                self.target
            } else {
                self.target + above / 4 * 3
            };

            let before = self.excess_load(goals);
            for (broker, steps) in self.steps(level, scope) {
                self.relieve(broker, steps, level, scope);
            }

            let after = self.excess_load(goals);
            let is_stuck = is_last && after >= before - before / 50;
            if after == 0 || (is_stuck && !self.exchange(scope)) {
                break;
            }
        }
    }

    /// Returns by how much the brokers exceed the target load, summed over all brokers and these
    /// goals.
    fn excess_load(&self, goals: &[Goal]) -> i64 {
        let mut excess = 0;
        for broker in &self.brokers {
            for goal in goals {
                excess += (broker.load.of(*goal) - self.target).max(0);
            }
        }
        excess
    }

    /// Returns the brokers above this level, the fullest first.
    fn brokers_above(&self, level: i64, goals: &[Goal]) -> Vec<usize> {
        let mut full: Vec<usize> = (0..self.brokers.len())
            .filter(|broker| self.load(*broker).highest(goals) > level)
            .collect();
        full.sort_by_key(|broker| Reverse(self.load(*broker).highest(goals)));
        full
    }

    /// Returns the brokers above this level, the fullest first, with all steps that take load off
    /// them.
    fn steps(&self, level: i64, scope: Scope) -> Vec<(usize, Vec<Step>)> {
        let full = self.brokers_above(level, scope.goals());
        let mut slots: Vec<Option<usize>> = vec![None; self.brokers.len()];
        for (slot, broker) in full.iter().enumerate() {
            if let Some(entry) = slots.get_mut(*broker) {
                *entry = Some(slot);
            }
        }

        let mut steps: Vec<(usize, Vec<Step>)> = full
            .into_iter()
            .map(|broker| (broker, Vec::new()))
            .collect();
        for (partition, found) in self.partitions.iter().enumerate() {
            if !found.source.movable {
                continue;
            }

            let considered = if scope == Scope::Leaders {
                1
            } else {
                found.replicas.len()
            };
            for (position, broker) in found.replicas.iter().take(considered).enumerate() {
                let slot = slots.get(*broker).copied().flatten();
                let Some((_, list)) = slot.and_then(|slot| steps.get_mut(slot)) else {
                    continue;
                };
                if position == 0 {
                    list.push(Step::Lead(partition));
                }
                if scope == Scope::Replicas {
                    list.push(Step::Move(partition));
                }
            }
        }

        steps
    }

    /// Takes load off a broker until it is below the level. Steps that cost little for their effect
    /// come first.
    fn relieve(&mut self, broker: usize, steps: Vec<Step>, level: i64, scope: Scope) {
        let goals = scope.goals();
        let mut ranked: Vec<(i64, Reverse<Step>)> = steps
            .into_iter()
            .map(|step| (self.effect(broker, step, level, goals), Reverse(step)))
            .filter(|(effect, _)| *effect > 0)
            .collect();
        ranked.sort_unstable_by(|one, other| other.cmp(one));

        let mut hosts = Vec::new();
        for (count, (_, Reverse(step))) in ranked.into_iter().enumerate() {
            let load = self.load(broker);
            let missed: Vec<Goal> = goals
                .iter()
                .copied()
                .filter(|goal| load.of(*goal) > level)
                .collect();
            if missed.is_empty() {
                return;
            }
            if scope == Scope::Replicas && count % STEPS_PER_HOSTS == 0 {
                hosts = self.hosts(&missed);
            }

            // Rate the step again. Earlier steps may already have removed the load that it was
            // meant to remove.
            if self.effect(broker, step, level, goals) != 0
                && let Some((gain, Reverse(to))) = self.best_choice(broker, step, &hosts)
                && gain > 0
            {
                self.take(broker, step, to);
            }
        }
    }

    /// Rates a step: the load above `level` that it takes off the broker, divided by its cost. The
    /// cost includes the data that it transfers, and the load that it moves needlessly.
    fn effect(&self, broker: usize, step: Step, level: i64, goals: &[Goal]) -> i64 {
        let Some(partition) = self.partitions.get(step.partition()) else {
            return 0;
        };
        let Some(position) = partition.position(broker) else {
            return 0;
        };

        let (moved, transfer) = match step {
            Step::Lead(_) if position != 0 => return 0,
            Step::Lead(_) => (partition.leadership(), 0),
            Step::Move(_) => (
                partition.share(position),
                partition.share(position).of(Goal::Disk),
            ),
        };

        let load = self.load(broker);
        let useful: i64 = goals
            .iter()
            .map(|goal| moved.of(*goal).min((load.of(*goal) - level).max(0)))
            .sum();
        let total: i64 = Goal::ALL.iter().map(|goal| moved.of(*goal)).sum();

        // Scale up first, so that the integer division does not round small differences away.
        useful.saturating_mul(1 << 20) / (transfer + (total - useful) + COST_OF_A_CHANGE)
    }

    /// Returns the brokers that could take over the leadership or the replica that `step` removes
    /// from `broker`. Each comes with a rating of how much the balance would improve.
    fn choices(&self, broker: usize, step: Step, hosts: &[usize]) -> Vec<(i64, Reverse<usize>)> {
        let Some(found) = self.partitions.get(step.partition()) else {
            return Vec::new();
        };
        let Some(position) = found.position(broker) else {
            return Vec::new();
        };

        match step {
            Step::Lead(_) if position != 0 => Vec::new(),
            Step::Lead(_) => found
                .replicas
                .iter()
                .filter(|other| **other != broker && self.may_lead(**other))
                .filter_map(|follower| self.choice(broker, *follower, found.leadership()))
                .collect(),
            Step::Move(partition) => hosts
                .iter()
                .filter(|host| self.may_take_over(partition, position, **host))
                .filter_map(|host| self.choice(broker, *host, found.share(position)))
                .collect(),
        }
    }

    fn choice(&self, from: usize, to: usize, load: Load) -> Option<(i64, Reverse<usize>)> {
        Some((self.gain(from, to, load)?, Reverse(to)))
    }

    /// Returns the broker that should take over in this step, and how much the balance improves. In
    /// a tie, the broker with the lowest ID wins.
    pub(super) fn best_choice(
        &self,
        broker: usize,
        step: Step,
        hosts: &[usize],
    ) -> Option<(i64, Reverse<usize>)> {
        self.choices(broker, step, hosts).into_iter().max()
    }

    pub(super) fn take(&mut self, broker: usize, step: Step, to: usize) {
        let Some(found) = self.partitions.get(step.partition()) else {
            return;
        };

        let mut replicas = found.replicas.clone();
        match step {
            Step::Lead(_) => {
                // The new leader moves to the front, and the other replicas keep their order.
                if let Some(position) = found.position(to)
                    && let Some(first) = replicas.get_mut(..=position)
                {
                    first.rotate_right(1);
                }
            }
            Step::Move(_) => {
                for replica in &mut replicas {
                    if *replica == broker {
                        *replica = to;
                    }
                }
            }
        }

        self.set_replicas(step.partition(), replicas);
    }

    /// Tries pairs of steps for the overloaded brokers that no single step helps. The first step
    /// moves load to another broker, and the second one takes other load off that broker. Returns
    /// whether anything has changed.
    fn exchange(&mut self, scope: Scope) -> bool {
        if self.tries_left == 0 {
            return false;
        }

        let hosts: Vec<usize> = (0..self.brokers.len()).collect();
        let steps: BTreeMap<usize, Vec<Step>> = self.steps(-1, scope).into_iter().collect();

        let mut changed = false;
        for broker in self.brokers_above(self.target, scope.goals()) {
            let mut best: Option<(i64, Step, usize, Step, usize)> = None;
            for first in steps.get(&broker).into_iter().flatten() {
                if self.tries_left == 0
                    || self.effect(broker, *first, self.target, scope.goals()) == 0
                {
                    continue;
                }

                for (gain, Reverse(host)) in self.choices(broker, *first, &hosts) {
                    let before = self
                        .partitions
                        .get(first.partition())
                        .map(|found| found.replicas.clone());
                    let transfer = self.added_transfer(broker, *first, host);
                    self.take(broker, *first, host);

                    for second in steps.get(&host).into_iter().flatten() {
                        if second.partition() == first.partition() {
                            continue;
                        }
                        self.tries_left = self.tries_left.saturating_sub(1);
                        for (more, Reverse(to)) in self.choices(host, *second, &hosts) {
                            let cost = (transfer + self.added_transfer(host, *second, to)).max(0)
                                + COST_OF_A_CHANGE;
                            let rate = (gain + more) / cost;
                            if rate > 0 && best.is_none_or(|(other, ..)| rate > other) {
                                best = Some((rate, *first, host, *second, to));
                            }
                        }
                    }

                    self.set_replicas(first.partition(), before.unwrap_or_default());
                }
            }

            if let Some((_, first, host, second, to)) = best {
                self.take(broker, first, host);
                self.take(host, second, to);
                changed = true;
            }
        }

        changed
    }

    /// Returns how much more data Kafka must replicate if the step is taken, relative to the mean
    /// disk usage of a broker.
    fn added_transfer(&self, broker: usize, step: Step, to: usize) -> i64 {
        let Step::Move(partition) = step else {
            return 0;
        };
        let Some(found) = self.partitions.get(partition) else {
            return 0;
        };

        let size = found.share(1).of(Goal::Disk);
        let mut transfer = 0;
        if !found.original.contains(&to) {
            transfer += size;
        }
        if !found.original.contains(&broker) {
            transfer -= size;
        }
        transfer
    }

    /// Returns whether `host` can take over the partition's replica at `position`. It cannot if the
    /// partition would then span fewer racks.
    pub(super) fn may_take_over(&self, partition: usize, position: usize, host: usize) -> bool {
        let Some(found) = self.partitions.get(partition) else {
            return false;
        };
        let Some(source) = found.replicas.get(position) else {
            return false;
        };

        let other_racks = found
            .replicas
            .iter()
            .filter(|broker| *broker != source)
            .map(|broker| self.rack(*broker));
        let old = self.rack(*source);
        let new = self.rack(host);
        let keeps_racks = new == old
            || !other_racks.clone().any(|rack| rack == new)
            || other_racks.clone().any(|rack| rack == old);

        keeps_racks && (position != 0 || self.may_lead(host)) && self.may_host(partition, host)
    }

    /// Returns whether a broker can take a replica of this partition: it has none yet, and enough
    /// space.
    pub(super) fn may_host(&self, partition: usize, broker: usize) -> bool {
        let Some(partition) = self.partitions.get(partition) else {
            return false;
        };
        let Some(capacity) = self.brokers.get(broker) else {
            return false;
        };

        let bytes = partition.source.bytes;
        let fits = bytes <= capacity.free_bytes && bytes <= self.budget_bytes;
        capacity.usable
            && !partition.replicas.contains(&broker)
            && (fits || partition.original.contains(&broker))
    }

    /// Returns the candidates for a moved replica. From each rack, these are the brokers with the
    /// least load overall, and those with the least load of the `missed` kinds, of which the source
    /// broker has too much.
    fn hosts(&self, missed: &[Goal]) -> Vec<usize> {
        let mut hosts = self.least_loaded(|load| self.penalty(load));
        hosts.extend(self.least_loaded(|load| missed.iter().map(|goal| load.of(*goal)).sum()));
        hosts.sort_unstable();
        hosts.dedup();
        hosts
    }

    fn least_loaded(&self, rate: impl Fn(Load) -> i64) -> Vec<usize> {
        let mut hosts: Vec<(usize, i64, usize)> = self
            .brokers
            .iter()
            .enumerate()
            .filter(|(_, broker)| broker.usable)
            .map(|(host, broker)| (broker.rack, rate(broker.load), host))
            .collect();
        hosts.sort_unstable();

        hosts
            .chunk_by(|(rack, ..), (next, ..)| rack == next)
            .flat_map(|rack| rack.iter().take(HOSTS_PER_RACK))
            .map(|(.., host)| *host)
            .collect()
    }
}

impl Step {
    fn partition(self) -> usize {
        match self {
            Self::Lead(partition) | Self::Move(partition) => partition,
        }
    }
}

impl Scope {
    fn goals(self) -> &'static [Goal] {
        match self {
            Self::Leaders => &[Goal::BytesOut, Goal::Leaders],
            Self::Replicas => &Goal::ALL,
        }
    }
}

/// Returns what moving this many bytes costs, in MiB. Each move costs at least 1, so that few
/// partitions change.
pub(super) fn cost(bytes: u64) -> i64 {
    i64::try_from(bytes >> 20).unwrap_or(i64::MAX - 1) + 1
}
