//! Spreads leaders and replicas evenly over the brokers.
//!
//! This is a local search in whole numbers, so the same input gives the same moves on every node.
//! [`balance_leaders`] moves no data. [`balance_replicas`] also moves replicas. [`place_replicas`]
//! chooses brokers for new replicas.
//!
//! A plan moves each partition at most once, and no move needs the disk space that another move
//! frees. So a plan stays valid if its last moves are cut off, and its moves can run at the same
//! time.

mod place;
mod relieve;
mod repair;
mod result;
mod search;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use place::place_replicas;

use self::relieve::Scope;
pub use self::search::NEGLIGIBLE_BYTES_PER_SEC;
use self::search::{Search, SmallLoads};
pub use tanist_model::answer::advice::Goal;
use tanist_model::basics::ids::{BrokerId, PartitionId, Rack};

/// What the optimiser knows about a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BalanceInput {
    pub brokers: BTreeMap<BrokerId, BrokerCapacity>,
    pub partitions: Vec<PlacedPartition>,
}

/// A broker's rack and disk size, and whether the optimiser may give it replicas and leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerCapacity {
    /// Brokers without a rack count as one rack.
    pub rack: Option<Rack>,
    /// The size of the disks, if known.
    pub disk_bytes: Option<u64>,
    /// Whether the broker may get more replicas, and lead more partitions.
    pub usable: bool,
    /// `false` if the broker may only have replicas that follow.
    pub may_lead: bool,
}

/// A partition with its present brokers, its size and its traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedPartition {
    pub id: PartitionId,
    /// The brokers that have a replica. The first one is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The size of one replica.
    pub bytes: u64,
    /// How many bytes per second producers write to the partition.
    pub bytes_in_per_sec: u64,
    /// How many bytes per second consumers read. If that is unknown, the optimiser assumes that
    /// consumers read each record once.
    pub bytes_out_per_sec: Option<u64>,
    /// `false` if the partition must stay as it is, for example because Kafka is reassigning it.
    pub movable: bool,
}

/// The limits for the moves of a plan. By default, moves may transfer any amount of data, and may
/// fill disks up to 80 %.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalanceLimits {
    /// How many bytes all moves together may transfer.
    pub bytes_to_move_max: u64,
    /// No disk gets fuller than this. If a disk is already fuller, it gets no more replicas.
    pub disk_percent_max: u8,
}

impl Default for BalanceLimits {
    fn default() -> Self {
        Self {
            bytes_to_move_max: u64::MAX,
            disk_percent_max: 80,
        }
    }
}

/// The optimiser's result: the moves, and how evenly the load is spread before and after them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Balance {
    /// Moves that repair a broken rule come first, then the most useful ones. Empty if nothing is
    /// repaired and the balance would improve by less than 1 %.
    pub moves: Vec<ReplicaMove>,
    /// The balance before and after the moves, for each kind of load. A kind is left out if all
    /// brokers have little of it.
    pub goals: Vec<GoalProgress>,
    /// Partitions that are too large for any broker. Only producers can fix this, for example with
    /// more partitions or other keys.
    pub oversized: Vec<OversizedPartition>,
}

/// A new list of replicas for a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaMove {
    pub partition: PartitionId,
    /// The replicas before the move. Empty for a new partition.
    pub old: Vec<BrokerId>,
    /// The replicas after the move. The first one is the preferred leader.
    pub new: Vec<BrokerId>,
    /// How many bytes Kafka must replicate for this move. 0 if only the order of the replicas
    /// changes.
    pub bytes_to_move: u64,
    /// The rule that the partition broke before, if the move repairs it.
    pub repairs: Option<BrokenRule>,
}

/// A fault of the placement that [`balance_replicas`] repairs before it spreads the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokenRule {
    /// Several replicas are in one rack although another rack has none.
    SharedRack,
    /// A broker's disk is fuller than the limit.
    FullDisk,
}

/// For one kind of load, the load of the fullest broker before and after the moves, in percent of
/// the mean. 100 is a perfect balance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GoalProgress {
    pub goal: Goal,
    pub before_percent: u64,
    pub after_percent: u64,
}

/// A partition whose leader alone has more load than a broker should have, so no move can help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OversizedPartition {
    pub partition: PartitionId,
    pub goal: Goal,
    /// The load of the partition's leader, in percent of a broker's mean load.
    pub percent: u64,
}

/// A request to choose brokers for replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Placement {
    /// Places new partitions, given their expected load. Their `replicas` fields are ignored.
    NewPartitions {
        partitions: Vec<PlacedPartition>,
        replication_factor: usize,
    },
    /// Adds or removes replicas.
    ReplicationFactor {
        partitions: BTreeSet<PartitionId>,
        replication_factor: usize,
    },
    /// Moves all replicas away from a broker.
    Drain { broker: BrokerId },
}

/// Why replicas cannot be placed. The lists contain all partitions that are affected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlacementRefusal {
    TooFewBrokers {
        partition: PartitionId,
        replication_factor: usize,
        brokers: usize,
    },
    TooLittleDisk(Vec<PartitionId>),
    FewerRacks(Vec<PartitionId>),
    NotMovable(Vec<PartitionId>),
}

/// Changes only the order of replicas, and so the preferred leaders. Moves no data.
pub fn balance_leaders(cluster: &BalanceInput, limits: &BalanceLimits) -> Balance {
    let mut search = Search::new(cluster, &[], limits, SmallLoads::Ignore);
    search.balance(Scope::Leaders);
    search.undo_needless();
    search.into_improvement()
}

/// Changes leaders first, and then moves the replicas with the highest gain per moved byte.
pub fn balance_replicas(cluster: &BalanceInput, limits: &BalanceLimits) -> Balance {
    let mut search = Search::new(cluster, &[], limits, SmallLoads::Ignore);
    search.repair();
    search.balance(Scope::Leaders);
    search.balance(Scope::Replicas);
    search.balance(Scope::Leaders);
    search.undo_needless();
    search.into_improvement()
}

impl Balance {
    /// Returns how much Kafka replicates for all moves together. New partitions count as 0.
    pub fn bytes_to_move(&self) -> u64 {
        self.moves
            .iter()
            .fold(0, |sum, moved| sum.saturating_add(moved.bytes_to_move))
    }
}
