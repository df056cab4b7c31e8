//! Spreads leaders and replicas evenly over the brokers.
//!
//! This is a local search in whole numbers, so the same input gives the same moves on every node.
//! [`balance_leaders`] moves no data. [`balance_replicas`] also moves replicas. [`place_replicas`]
//! chooses brokers for new replicas.
//!
//! Each move concerns another partition, and none needs the space that another one frees. So the
//! first moves of a plan are a valid plan too, and moves can run at the same time.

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

/// Where a broker is, and what the optimiser may give to it.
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
    /// The first one is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The size of one replica.
    pub bytes: u64,
    /// What producers write.
    pub bytes_in_per_sec: u64,
    /// What consumers read. If unknown, the optimiser assumes that consumers read everything once.
    pub bytes_out_per_sec: Option<u64>,
    /// `false` if the partition must stay as it is, for example because Kafka is reassigning it.
    pub movable: bool,
}

/// What the moves must not exceed. By default, they transfer any amount and fill disks up to 80 %.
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

/// The moves, and what they change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Balance {
    /// Repairs come first, then the most useful moves. Empty if the cluster would improve by less
    /// than 1 %.
    pub moves: Vec<ReplicaMove>,
    /// Goals for which all brokers have little load are missing.
    pub goals: Vec<GoalProgress>,
    /// Partitions that are too large for any broker. Only producers can fix this, for example with
    /// more partitions or other keys.
    pub oversized: Vec<OversizedPartition>,
}

/// A new list of replicas for a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaMove {
    pub partition: PartitionId,
    /// Empty for a new partition.
    pub old: Vec<BrokerId>,
    /// The first one is the preferred leader.
    pub new: Vec<BrokerId>,
    /// What Kafka replicates. 0 if only the order changes.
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

/// The load of the fullest broker in percent of the mean: 100 is perfect.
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
    /// The partition's share of a broker's mean load.
    pub percent: u64,
}

/// Replicas that need a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Placement {
    /// New partitions with the load that is expected. Their replicas are ignored.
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
