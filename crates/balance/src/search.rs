//! The state of the search: which broker has which replicas, and how loaded each broker is.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Add, Sub};

use super::{BalanceInput, BalanceLimits, BrokenRule, BrokerCapacity, Goal, PlacedPartition};
use tanist_model::basics::ids::{BrokerId, Rack};

/// The mean load of a broker for each goal. Relative loads make the goals comparable, and they
/// cannot overflow.
pub(super) const MEAN: i64 = 1 << 18;

/// How much load a broker may have: 10 % more than the mean.
const LIMIT: i64 = MEAN * 110 / 100;

/// If the brokers' mean traffic is lower than this, differences between them look large in percent,
/// but are not worth moving a partition.
pub const NEGLIGIBLE_BYTES_PER_SEC: u64 = 1 << 20;
const NEGLIGIBLE_DISK_BYTES: i128 = 1 << 30;

/// The penalty treats all higher loads like this one, so that its calculation cannot overflow.
const LOAD_MAX: i64 = 4096 * MEAN;
const ABOVE_LIMIT_MAX: i64 = 64 * MEAN;

/// In a broker's penalty, the load above the target weighs this many times as much as other load.
const WEIGHT_ABOVE_LIMIT: i64 = 100;

/// How many pairs of steps the search tries at most. Small clusters need such pairs, because one
/// partition is a large share of a broker's load. In large clusters, trying all pairs would take
/// too long.
const TRIES_MAX: u32 = 300_000;

/// The load of a broker, a replica or a leader. Each field is scaled so that a broker's mean is
/// [`MEAN`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Load {
    bytes_in: i64,
    bytes_out: i64,
    disk: i64,
    leaders: i64,
}

#[derive(Debug, Clone)]
pub(super) struct Broker {
    pub(super) id: BrokerId,
    pub(super) rack: usize,
    pub(super) usable: bool,
    /// Whether it may lead more partitions.
    pub(super) may_lead: bool,
    pub(super) load: Load,
    /// How many bytes the broker may still receive. Replicas that leave the broker add no space
    /// here, because moves may run at the same time.
    pub(super) free_bytes: u64,
    /// How many bytes must leave before the disk is within its limit.
    pub(super) excess_bytes: u64,
}

#[derive(Debug, Clone)]
pub(super) struct Partition<'a> {
    pub(super) source: &'a PlacedPartition,
    /// The brokers that have a replica, as positions in `Search::brokers`. The first one is the
    /// preferred leader.
    pub(super) replicas: Vec<usize>,
    pub(super) original: Vec<usize>,
    /// The load that each replica puts on its broker.
    replica: Load,
    /// The additional load on the leader's broker, without the traffic to the followers.
    leader: Load,
    /// The additional load on the leader's broker for each follower that fetches from it.
    follower: Load,
}

/// Whether the search also balances loads that are so small that any broker carries them easily.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SmallLoads {
    Count,
    Ignore,
}

#[derive(Debug, Clone)]
pub(super) struct Search<'a> {
    pub(super) brokers: Vec<Broker>,
    pub(super) partitions: Vec<Partition<'a>>,
    /// The partitions that the search has moved because they broke a rule, each with that rule.
    pub(super) repaired: BTreeMap<usize, BrokenRule>,
    /// How many more bytes the moves may transfer.
    pub(super) budget_bytes: u64,
    /// How many pairs of steps the search may still try.
    pub(super) tries_left: u32,
    /// The brokers' loads before the search.
    pub(super) start: Vec<Load>,
    /// The search tries to bring all brokers below this load.
    pub(super) target: i64,
    /// No broker may get more load than this, so that the fullest broker does not get worse.
    ceiling: Load,
}

impl<'a> Search<'a> {
    /// Sets up the search with the cluster's present placement. `new` contains partitions that do
    /// not exist yet.
    pub(super) fn new(
        cluster: &'a BalanceInput,
        new: &'a [PlacedPartition],
        limits: &BalanceLimits,
        small_loads: SmallLoads,
    ) -> Self {
        let positions = positions(cluster);
        let mut brokers = brokers(cluster, &positions, limits);

        let mut partitions: Vec<Partition<'a>> =
            Vec::with_capacity(cluster.partitions.len() + new.len());
        let existing = cluster
            .partitions
            .iter()
            .map(|source| (source, source.replicas.as_slice()));
        for (source, replicas) in existing.chain(new.iter().map(|source| (source, [].as_slice()))) {
            let replicas: Vec<usize> = replicas
                .iter()
                .filter_map(|id| positions.get(id).copied())
                .collect();
            partitions.push(Partition {
                source,
                original: replicas.clone(),
                replicas,
                replica: Load::default(),
                leader: Load::default(),
                follower: Load::default(),
            });
        }

        let scales = Scales::new(&brokers, &partitions, small_loads);
        for partition in &mut partitions {
            scales.apply(partition);
            for (broker, load) in partition.shares() {
                if let Some(broker) = brokers.get_mut(broker) {
                    broker.load = broker.load + load;
                    let bytes = partition.source.bytes;
                    broker.excess_bytes = broker
                        .excess_bytes
                        .saturating_add(bytes.saturating_sub(broker.free_bytes));
                    broker.free_bytes = broker.free_bytes.saturating_sub(bytes);
                }
            }
        }

        Self {
            start: brokers.iter().map(|broker| broker.load).collect(),
            repaired: BTreeMap::new(),
            budget_bytes: limits.bytes_to_move_max,
            tries_left: TRIES_MAX,
            // Aim a little below the limit, so that a small change of the load does not make
            // another plan necessary.
            target: LIMIT - MEAN / 100,
            ceiling: Load {
                bytes_in: ceiling(&brokers, Goal::BytesIn),
                bytes_out: ceiling(&brokers, Goal::BytesOut),
                disk: ceiling(&brokers, Goal::Disk),
                leaders: ceiling(&brokers, Goal::Leaders),
            },
            brokers,
            partitions,
        }
    }

    /// Changes the replicas of a partition, and the load of the brokers with it.
    pub(super) fn set_replicas(&mut self, partition: usize, replicas: Vec<usize>) {
        let Some(partition) = self.partitions.get_mut(partition) else {
            return;
        };

        for (broker, load) in partition.shares() {
            if let Some(broker) = self.brokers.get_mut(broker) {
                broker.load = broker.load - load;
            }
        }

        let before = std::mem::replace(&mut partition.replicas, replicas);
        for (broker, load) in partition.shares() {
            if let Some(broker) = self.brokers.get_mut(broker) {
                broker.load = broker.load + load;
            }
        }

        let bytes = partition.source.bytes;
        for gone in &before {
            if partition.replicas.contains(gone) || partition.original.contains(gone) {
                continue;
            }
            self.budget_bytes = self.budget_bytes.saturating_add(bytes);
            if let Some(broker) = self.brokers.get_mut(*gone) {
                broker.free_bytes = broker.free_bytes.saturating_add(bytes);
            }
        }

        for added in &partition.replicas {
            if before.contains(added) || partition.original.contains(added) {
                continue;
            }
            self.budget_bytes = self.budget_bytes.saturating_sub(bytes);
            if let Some(broker) = self.brokers.get_mut(*added) {
                broker.free_bytes = broker.free_bytes.saturating_sub(bytes);
            }
        }
    }

    /// Returns how much the balance improves if this load moves from one broker to another. `None`
    /// if the receiving broker would exceed both the limit and the highest load that any broker had
    /// before the search.
    pub(super) fn gain(&self, from: usize, to: usize, load: Load) -> Option<i64> {
        let from = self.brokers.get(from)?.load;
        let to = self.brokers.get(to)?.load;
        let then = to + load;
        let is_too_full = Goal::ALL
            .iter()
            .any(|goal| load.of(*goal) > 0 && then.of(*goal) > self.ceiling.of(*goal));
        if is_too_full {
            return None;
        }

        Some(self.penalty(from) + self.penalty(to) - self.penalty(from - load) - self.penalty(then))
    }

    /// Rates the load of a broker: lower is better. Each balancing move lowers the sum of all
    /// brokers' penalties, so the search ends.
    pub(super) fn penalty(&self, load: Load) -> i64 {
        let mut penalty = 0;
        for goal in Goal::ALL {
            let load = load.of(goal).min(LOAD_MAX);
            let above = (load - self.target).clamp(0, ABOVE_LIMIT_MAX);
            penalty += load * load + WEIGHT_ABOVE_LIMIT * above * above;
        }
        penalty
    }

    pub(super) fn load(&self, broker: usize) -> Load {
        self.brokers
            .get(broker)
            .map(|broker| broker.load)
            .unwrap_or_default()
    }

    pub(super) fn may_lead(&self, broker: usize) -> bool {
        self.brokers
            .get(broker)
            .is_some_and(|broker| broker.may_lead)
    }

    pub(super) fn rack(&self, broker: usize) -> Option<usize> {
        self.brokers.get(broker).map(|broker| broker.rack)
    }

    pub(super) fn racks(&self, replicas: &[usize]) -> BTreeSet<usize> {
        replicas
            .iter()
            .filter_map(|broker| self.rack(*broker))
            .collect()
    }

    /// Returns whether more than one of these replicas is in the broker's rack.
    pub(super) fn shares_rack(&self, broker: usize, replicas: &[usize]) -> bool {
        let rack = self.rack(broker);
        let in_rack = replicas.iter().filter(|other| self.rack(**other) == rack);
        in_rack.count() > 1
    }

    /// Returns whether this kind of load is large enough to be worth reporting, on any broker
    /// before the search.
    pub(super) fn matters(&self, goal: Goal) -> bool {
        // A broker with the mean load can be a little below `MEAN` because of rounding, so accept
        // 90 %.
        self.start.iter().any(|load| load.of(goal) >= MEAN * 9 / 10)
    }

    /// Returns the load of the fullest broker in percent of the mean. `None` if no broker has any
    /// load.
    pub(super) fn fullest_percent(&self, goal: Goal, loads: &[Load]) -> Option<u64> {
        let mut brokers = 0_i128;
        for (broker, load) in self.brokers.iter().zip(loads) {
            let may_have_load = match goal {
                Goal::BytesIn | Goal::Disk => broker.usable,
                Goal::BytesOut | Goal::Leaders => broker.may_lead,
            };
            if load.of(goal) > 0 || may_have_load {
                brokers += 1;
            }
        }

        let total: i128 = loads.iter().map(|load| i128::from(load.of(goal))).sum();
        let fullest = i128::from(loads.iter().map(|load| load.of(goal)).max()?);
        u64::try_from((fullest * brokers * 100 + total / 2).checked_div(total)?).ok()
    }

    /// Returns the load of the partition's leader in percent of a broker's mean load, if that
    /// leader alone exceeds the target load of a broker.
    pub(super) fn leader_percent(&self, partition: &Partition<'_>, goal: Goal) -> Option<u64> {
        let load = partition.shares().next()?.1.of(goal);
        if load <= self.target {
            return None;
        }
        u64::try_from(load * 100 / MEAN).ok()
    }
}

impl Partition<'_> {
    /// Returns the load that the partition puts on each of its brokers.
    pub(super) fn shares(&self) -> impl Iterator<Item = (usize, Load)> + '_ {
        self.replicas
            .iter()
            .enumerate()
            .map(|(position, broker)| (*broker, self.share(position)))
    }

    /// Returns the additional load that a broker gets if it leads the partition.
    pub(super) fn leadership(&self) -> Load {
        let followers = i64::try_from(self.replicas.len())
            .unwrap_or(i64::MAX)
            .saturating_sub(1)
            .max(0);
        Load {
            bytes_out: self.leader.bytes_out + self.follower.bytes_out * followers,
            ..self.leader
        }
    }

    pub(super) fn position(&self, broker: usize) -> Option<usize> {
        self.replicas.iter().position(|replica| *replica == broker)
    }

    /// Returns the load of the replica at this position. For the first replica, it includes the
    /// load of leading.
    pub(super) fn share(&self, position: usize) -> Load {
        if position == 0 {
            self.replica + self.leadership()
        } else {
            self.replica
        }
    }
}

impl Load {
    pub(super) fn of(self, goal: Goal) -> i64 {
        match goal {
            Goal::BytesIn => self.bytes_in,
            Goal::BytesOut => self.bytes_out,
            Goal::Disk => self.disk,
            Goal::Leaders => self.leaders,
        }
    }

    pub(super) fn highest(self, goals: &[Goal]) -> i64 {
        goals.iter().map(|goal| self.of(*goal)).max().unwrap_or(0)
    }
}

impl Add for Load {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            bytes_in: self.bytes_in + other.bytes_in,
            bytes_out: self.bytes_out + other.bytes_out,
            disk: self.disk + other.disk,
            leaders: self.leaders + other.leaders,
        }
    }
}

impl Sub for Load {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            bytes_in: self.bytes_in - other.bytes_in,
            bytes_out: self.bytes_out - other.bytes_out,
            disk: self.disk - other.disk,
            leaders: self.leaders - other.leaders,
        }
    }
}

/// Gives each broker a position, in the order of the IDs. Includes brokers that are not registered
/// but appear in a replica list.
fn positions(cluster: &BalanceInput) -> BTreeMap<BrokerId, usize> {
    let named = cluster
        .partitions
        .iter()
        .flat_map(|partition| partition.replicas.iter().copied());
    let mut ids: BTreeSet<BrokerId> = cluster.brokers.keys().copied().collect();
    ids.extend(named);
    ids.into_iter().zip(0..).collect()
}

fn brokers(
    cluster: &BalanceInput,
    ids: &BTreeMap<BrokerId, usize>,
    limits: &BalanceLimits,
) -> Vec<Broker> {
    let names: BTreeSet<Option<&Rack>> = cluster
        .brokers
        .values()
        .map(|broker| broker.rack.as_ref())
        .collect();
    let racks: BTreeMap<Option<&Rack>, usize> = names.into_iter().zip(0..).collect();

    let mut brokers = Vec::with_capacity(ids.len());
    for id in ids.keys() {
        let known: Option<&BrokerCapacity> = cluster.brokers.get(id);
        let free_bytes = match known.and_then(|broker| broker.disk_bytes) {
            Some(disk_bytes) => disk_bytes / 100 * u64::from(limits.disk_percent_max),
            None => u64::MAX,
        };
        brokers.push(Broker {
            id: *id,
            rack: known
                .and_then(|broker| racks.get(&broker.rack.as_ref()).copied())
                .unwrap_or(racks.len()),
            usable: known.is_some_and(|broker| broker.usable),
            may_lead: known.is_some_and(|broker| broker.usable && broker.may_lead),
            load: Load::default(),
            free_bytes,
            excess_bytes: 0,
        });
    }

    brokers
}

/// Returns the load of the fullest broker, but at least the limit.
fn ceiling(brokers: &[Broker], goal: Goal) -> i64 {
    brokers
        .iter()
        .map(|broker| broker.load.of(goal))
        .fold(LIMIT, i64::max)
}

/// The cluster's total loads and its numbers of brokers. They convert bytes and leaders into shares
/// of a broker's mean load.
struct Scales {
    brokers: i128,
    leading_brokers: i128,
    bytes_in: i128,
    bytes_out: i128,
    disk: i128,
    leaders: i128,
}

impl Scales {
    fn new(brokers: &[Broker], partitions: &[Partition<'_>], small_loads: SmallLoads) -> Self {
        let mut used: BTreeSet<usize> = BTreeSet::new();
        let mut leading: BTreeSet<usize> = BTreeSet::new();
        let mut bytes_in = 0_i128;
        let mut bytes_out = 0_i128;
        let mut disk = 0_i128;
        let mut leaders = 0;
        for partition in partitions {
            // A new partition counts as one that has a single replica.
            let replicas = i128::try_from(partition.replicas.len())
                .unwrap_or(i128::MAX)
                .max(1);
            let source = partition.source;
            bytes_in += replicas * i128::from(source.bytes_in_per_sec);
            bytes_out += consumed(source) + (replicas - 1) * i128::from(source.bytes_in_per_sec);
            disk += replicas * i128::from(source.bytes);
            leaders += 1;
            used.extend(&partition.replicas);
            leading.extend(partition.replicas.first());
        }

        let mut brokers_with_replicas = 0_i128;
        let mut leading_brokers = 0_i128;
        for (position, broker) in brokers.iter().enumerate() {
            if broker.usable || used.contains(&position) {
                brokers_with_replicas += 1;
            }
            if broker.may_lead || leading.contains(&position) {
                leading_brokers += 1;
            }
        }

        if small_loads == SmallLoads::Ignore {
            let negligible = i128::from(NEGLIGIBLE_BYTES_PER_SEC);
            bytes_in = bytes_in.max(negligible * brokers_with_replicas);
            bytes_out = bytes_out.max(negligible * leading_brokers);
            disk = disk.max(NEGLIGIBLE_DISK_BYTES * brokers_with_replicas);
        }

        Self {
            brokers: brokers_with_replicas,
            leading_brokers,
            bytes_in,
            bytes_out,
            disk,
            leaders,
        }
    }

    fn apply(&self, partition: &mut Partition<'_>) {
        let source = partition.source;
        let bytes_in = i128::from(source.bytes_in_per_sec);
        let none = Load::default();

        partition.replica = Load {
            bytes_in: relative(bytes_in, self.brokers, self.bytes_in),
            disk: relative(source.bytes.into(), self.brokers, self.disk),
            ..none
        };
        partition.leader = Load {
            bytes_out: relative(consumed(source), self.leading_brokers, self.bytes_out),
            leaders: relative(1, self.leading_brokers, self.leaders),
            ..none
        };
        partition.follower = Load {
            bytes_out: relative(bytes_in, self.leading_brokers, self.bytes_out),
            ..none
        };
    }
}

fn consumed(partition: &PlacedPartition) -> i128 {
    partition
        .bytes_out_per_sec
        .unwrap_or(partition.bytes_in_per_sec)
        .into()
}

/// Scales a value so that an even share of `total` on this many brokers is [`MEAN`].
fn relative(value: i128, brokers: i128, total: i128) -> i64 {
    let scaled = value
        .saturating_mul(i128::from(MEAN))
        .saturating_mul(brokers);
    i64::try_from((scaled + total / 2).checked_div(total).unwrap_or(0)).unwrap_or(LOAD_MAX)
}
