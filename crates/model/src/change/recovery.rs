//! The recovery of partitions whose last in-sync replica is gone: the surviving replicas, the one
//! to elect, and what its election loses.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::basics::input::TopicName;
use crate::kafka::metadata::{ClusterMetadata, NamedPartitions, has_same_brokers};

/// Which partitions without a leader to recover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryScope {
    All,
    /// Those with a replica on this broker.
    Broker(BrokerId),
    Topic(TopicName),
    Partition {
        topic: TopicName,
        number: i32,
    },
}

/// The log of one replica of a partition without a leader, as its broker has described it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SurvivingReplica {
    pub broker: BrokerId,
    /// The newest leader epoch in the log (KIP-101). `None` if the log has none, because it is
    /// empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The offset at which `last_epoch` begins. From this offset on, a replica without that epoch
    /// has different records, or none.
    pub last_epoch_start: Offset,
    pub log_end_offset: Offset,
    /// The high watermark that this replica knows. The records before it were acknowledged. Later
    /// records may have been acknowledged too.
    pub high_watermark: Offset,
    /// The first offsets of transactions whose end is not in this log, in ascending order.
    /// Consumers with `read_committed` stop at the first. `None` if the broker has not told.
    pub open_transactions: Option<Vec<Offset>>,
}

impl SurvivingReplica {
    /// Returns how good the replica is. Higher is better.
    ///
    /// The newest leader epoch counts first, and the log end offset only second. A former leader
    /// can have a longer log with records that no follower has replicated, and still lack the
    /// records that its successor has acknowledged.
    pub fn rank(&self) -> (Option<LeaderEpoch>, Offset) {
        (self.last_epoch, self.log_end_offset)
    }
}

/// How many records that were acknowledged with acks=all are lost if a replica is elected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    /// No such record is lost, unless the replica's machine has lost power and with it the last
    /// seconds of its log.
    Nothing,
    /// At least this many records are lost. The figure counts offsets, so the marker at the end of
    /// a transaction counts as a record.
    AtLeast(u64),
    Unknown,
}

impl Loss {
    /// Returns how many records are certainly lost.
    pub fn known_records(self) -> u64 {
        match self {
            Self::AtLeast(records) => records,
            Self::Nothing | Self::Unknown => 0,
        }
    }

    /// Adds up the losses of several partitions.
    pub fn total(losses: impl Iterator<Item = Self>) -> Self {
        losses.fold(Self::Nothing, |sum, loss| {
            match sum.known_records().saturating_add(loss.known_records()) {
                0 if sum == Self::Nothing => loss,
                0 => Self::Unknown,
                records => Self::AtLeast(records),
            }
        })
    }
}

/// What the unclean elections of recoveries have lost together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryLoss {
    pub new_leaders: BTreeSet<BrokerId>,
    pub partitions: usize,
    pub loss: Loss,
}

impl RecoveryLoss {
    /// Returns `None` without a recovery.
    pub fn of(all: &[&PartitionRecovery]) -> Option<Self> {
        (!all.is_empty()).then(|| Self {
            new_leaders: all.iter().map(|recovery| recovery.new_leader()).collect(),
            partitions: all.len(),
            loss: Loss::total(all.iter().map(|recovery| recovery.best.loss)),
        })
    }
}

/// A replica that Kafka could elect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ElectableReplica {
    pub replica: SurvivingReplica,
    pub loss: Loss,
}

/// Why Tanist does not know the log of a replica.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum MissingReplica {
    /// Kafka lists the broker as active, but it does not respond, or its log directory has failed.
    NoResponse,
    Down,
    /// Kafka accepts no list of replicas with this broker, so the recovery removes its replica.
    Unregistered,
    /// The broker is down or unregistered; Kafka 3.9 does not tell which. The recovery removes the
    /// replica only if Kafka refuses a new replica order that names this broker.
    DownOrUnregistered,
}

/// How one partition gets a leader again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartitionRecovery {
    pub partition: PartitionId,
    /// The leader epoch in which the replicas were read. The partition has no leader in this epoch,
    /// so no log grows during it.
    pub leader_epoch: LeaderEpoch,
    /// The replicas before the recovery.
    pub replicas: Vec<BrokerId>,
    /// The last in-sync replicas, for which Kafka waits.
    pub awaited: BTreeSet<BrokerId>,
    /// The new leader.
    pub best: ElectableReplica,
    /// The other replicas by rank. If the best one fails just before the election, Kafka elects the
    /// first of these.
    pub others: Vec<ElectableReplica>,
    pub missing: BTreeMap<BrokerId, MissingReplica>,
}

/// What has become of a partition since its recovery was planned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryProgress {
    /// It still has no leader, and the same brokers run.
    AwaitsElection,
    /// The best replica leads, or the topic was deleted.
    Done,
    /// This broker leads now. It has neither the best replica nor one of the last in-sync replicas,
    /// for which Kafka was waiting.
    OtherLeader(BrokerId),
    /// The plan no longer matches the partition, for example because a broker has returned or
    /// failed.
    Changed,
}

impl PartitionRecovery {
    /// Returns the broker to elect.
    pub fn new_leader(&self) -> BrokerId {
        self.best.replica.broker
    }

    /// Returns all replicas that have responded, the best one first.
    pub fn survivors(&self) -> impl Iterator<Item = &ElectableReplica> {
        std::iter::once(&self.best).chain(&self.others)
    }

    /// Returns the brokers whose logs are not known for this reason.
    pub fn missing_because(&self, reason: MissingReplica) -> impl Iterator<Item = BrokerId> {
        self.missing
            .iter()
            .filter(move |(_, why)| **why == reason)
            .map(|(broker, _)| *broker)
    }

    /// Returns the list of replicas for the election: the surviving ones by rank, and then the
    /// unknown ones. Kafka elects the first that runs.
    pub fn new_order(&self) -> Vec<BrokerId> {
        let mut order: Vec<BrokerId> = self.survivors().map(|known| known.replica.broker).collect();
        for broker in &self.replicas {
            let why = self.missing.get(broker);
            if why.is_some_and(|why| *why != MissingReplica::Unregistered) {
                order.push(*broker);
            }
        }
        order
    }

    /// Compares the plan with the present metadata.
    pub fn progress(&self, metadata: &ClusterMetadata) -> RecoveryProgress {
        let Some(partition) = metadata.partitions.get(&self.partition) else {
            return RecoveryProgress::Done;
        };

        // This metadata is older than the plan, so it may show a leader that is long gone. Do not
        // judge the election by it.
        if partition.leader_epoch < self.leader_epoch {
            return RecoveryProgress::Changed;
        }

        if let Some(leader) = partition.leader {
            // Find out whether this leader has won the first election since the plan was made. That
            // election raises the epoch by one, and the removal of a replica raises it once more.
            // After further elections, the metadata no longer shows who has won the first.
            let has_lost_replica = partition.replicas.len() < self.replicas.len();
            let new_epochs = partition.leader_epoch.0.abs_diff(self.leader_epoch.0);
            let is_first_leader = new_epochs <= 1 + u32::from(has_lost_replica);

            return if leader == self.new_leader() {
                RecoveryProgress::Done
            } else if is_first_leader && !self.awaited.contains(&leader) {
                RecoveryProgress::OtherLeader(leader)
            } else {
                RecoveryProgress::Changed
            };
        }

        let has_failed = self
            .survivors()
            .any(|known| !metadata.is_active(known.replica.broker));
        let has_returned = self
            .missing
            .iter()
            .any(|(broker, why)| *why != MissingReplica::NoResponse && metadata.is_active(*broker));
        let is_same_partition = partition.leader_epoch == self.leader_epoch
            && has_same_brokers(&partition.replicas, &self.replicas);

        if is_same_partition && !has_failed && !has_returned {
            RecoveryProgress::AwaitsElection
        } else {
            RecoveryProgress::Changed
        }
    }
}

/// Why a plan elects no leader for a partition.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryObstacle {
    /// No replica responds.
    NoReplica,
    /// Tanist lacks the `Read` permission on the topic, without which Kafka does not tell the
    /// epochs.
    EpochsDenied,
    /// This running broker has not described its replica yet. Tanist asks every 5 s.
    NotReadYet(BrokerId),
    /// This broker responds and may have the best replica, but Kafka elects no fenced broker.
    FencedButRunning(BrokerId),
    /// A reassignment is still adding the best replica. Kafka would delete this replica if the
    /// reassignment were cancelled.
    BestReplicaIsBeingAdded,
    /// Kafka accepts no new order of replicas that names a cordoned broker (KIP-1066).
    Cordoned,
    /// The plan has reached its limit of partitions. These partitions are left to the next plan.
    PlanIsFull,
}

/// The partitions that a recovery leaves without a leader, by reason. This is a list and not a map,
/// because a reason that contains a broker cannot be a key in JSON.
pub type Unrecovered = Vec<(RecoveryObstacle, NamedPartitions)>;
