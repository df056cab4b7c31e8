//! Which members of an ISR would not copy from a new leader.
//!
//! A new leader waits for each member for the whole `replica.lag.time.max.ms`, and so do writes
//! with `acks=all`. If too few members remain after that, these writes fail until somebody removes
//! the cause. The guard and the planner of failovers both ask [`CopyCheck`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::finding::FindingKind;
use crate::ids::{BrokerId, PartitionId};
use crate::snapshot::Snapshot;
use crate::topology::{Partition, PartitionSet};

/// Why a broker would not copy a partition in a new leader epoch.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CopyObstacle {
    /// Its replication throttle as a follower is below its traffic.
    Throttle,
    /// It answers, but has a failure that stops its fetches.
    Finding(FindingKind),
    /// Writes to the partition wait for it already, and a new leader is no cure.
    Stalled,
    /// It leads the partition now, and has dropped out of the ISRs of other leaders.
    LeftIsrs,
}

/// Members of an ISR that would block writes after a plan, all for the same cause.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct BlockingFollowers {
    pub cause: CopyObstacle,
    pub brokers: BTreeSet<BrokerId>,
}

/// What can end the wait of a stuck partition for a follower that does not copy.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Cure {
    /// Enough other followers copy.
    RemoveFromIsr(BrokerId),
    /// The follower is needed, or none copies. It has all acknowledged records, and as the leader
    /// it no longer has to fetch.
    Elect(BrokerId),
}

/// A broker's throttle as a follower, if it is below what producers write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExhaustedThrottle {
    /// The partitions in which the broker's replica is throttled.
    pub partitions: Arc<PartitionSet>,
    /// If `false`, it is used up only when the broker also copies the partitions that it leads.
    pub is_used_up_now: bool,
}

/// Answers for the partitions of one plan which members of their ISR cannot copy.
#[derive(Debug)]
pub struct CopyCheck<'a> {
    snapshot: &'a Snapshot,
    /// The working leaders that wait for each follower. `None` stands for the leaders of partitions
    /// that the snapshot in a record lacks.
    waiting_leaders: BTreeMap<BrokerId, BTreeSet<Option<BrokerId>>>,
}

impl<'a> CopyCheck<'a> {
    /// `failed` are the brokers that the plan replaces. A follower is not to blame if they wait.
    pub fn new(snapshot: &'a Snapshot, failed: &BTreeSet<BrokerId>) -> Self {
        let mut waiting_leaders = BTreeMap::new();
        for (follower, stalled) in &snapshot.stalled_followers {
            let leaders = stalled
                .iter()
                .map(|id| snapshot.topology.partitions.get(&id)?.leader)
                .filter(|leader| leader.is_none_or(|leader| !failed.contains(&leader)));
            waiting_leaders.insert(*follower, leaders.collect());
        }

        Self {
            snapshot,
            waiting_leaders,
        }
    }

    /// Returns the members of the ISR that would not copy if `leader` led in a new epoch, once for
    /// each cause. With `None`, every member counts as a follower.
    pub fn obstacles(
        &self,
        id: &PartitionId,
        partition: &Partition,
        leader: Option<BrokerId>,
    ) -> Vec<(BrokerId, CopyObstacle)> {
        let snapshot = self.snapshot;
        let mut obstacles = Vec::new();

        for &member in &partition.isr {
            if Some(member) == leader {
                continue;
            }
            let is_old_leader = Some(member) == partition.leader;

            if let Some(throttle) = snapshot.exhausted_throttles.get(&member)
                && (throttle.is_used_up_now || is_old_leader)
                && throttle.partitions.contains(id)
            {
                obstacles.push((member, CopyObstacle::Throttle));
            }

            // If only the old leader waits for it, that leader may be the cause.
            if snapshot.writes_wait_for(member, id)
                && (leader == partition.leader || self.stalls_other_leader(member, partition))
            {
                obstacles.push((member, CopyObstacle::Stalled));
            }

            for &cause in snapshot.not_copying.get(&member).into_iter().flatten() {
                if cause != CopyObstacle::LeftIsrs || is_old_leader {
                    obstacles.push((member, cause));
                }
            }
        }

        obstacles
    }

    fn stalls_other_leader(&self, follower: BrokerId, partition: &Partition) -> bool {
        self.waiting_leaders
            .get(&follower)
            .is_some_and(|leaders| leaders.iter().any(|leader| *leader != partition.leader))
    }
}
