//! Finds the members of an ISR that would not fetch from a new leader. The planner of failovers and
//! the guard both ask [`FetchCheck`].

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::replication::ElectionObstacle;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::Partition;

/// Answers for the partitions of one plan which members of their ISR cannot fetch.
#[derive(Debug)]
pub(crate) struct FetchCheck<'a> {
    snapshot: &'a Snapshot,
    /// For each stalled follower, the leaders whose writes wait for it, except failed leaders.
    /// `None` stands for the leader of a partition that was pruned from the snapshot of an audit
    /// record.
    waiting_leaders: BTreeMap<BrokerId, BTreeSet<Option<BrokerId>>>,
}

impl<'a> FetchCheck<'a> {
    /// `failed` are the brokers that the plan replaces. If writes on one of these brokers wait for
    /// a follower, that does not count against the follower.
    pub(crate) fn new(snapshot: &'a Snapshot, failed: &BTreeSet<BrokerId>) -> Self {
        let mut waiting_leaders = BTreeMap::new();
        for (follower, stalled) in &snapshot.stalled_followers {
            let leaders = stalled
                .iter()
                .map(|id| snapshot.metadata.partitions.get(&id)?.leader)
                .filter(|leader| leader.is_none_or(|leader| !failed.contains(&leader)));
            waiting_leaders.insert(*follower, leaders.collect());
        }

        Self {
            snapshot,
            waiting_leaders,
        }
    }

    /// Returns the members of the ISR that would not fetch if `leader` led the partition in a new
    /// epoch. A member appears once for each cause. If `leader` is `None`, all members are checked.
    pub(crate) fn obstacles(
        &self,
        id: &PartitionId,
        partition: &Partition,
        leader: Option<BrokerId>,
    ) -> Vec<(BrokerId, ElectionObstacle)> {
        let snapshot = self.snapshot;
        let mut obstacles = Vec::new();

        for &member in &partition.isr {
            if Some(member) == leader {
                continue;
            }
            let is_old_leader = Some(member) == partition.leader;

            if let Some(throttle) = snapshot.exhausted_throttles.get(&member)
                && throttle.holds_back(member, id, partition)
            {
                obstacles.push((member, ElectionObstacle::Throttle));
            }

            // A stalled follower is an obstacle if the leader stays, or if it stalls another leader
            // too. If only the old leader waits for it, the fault may be with that leader.
            if snapshot.writes_wait_for(member, id)
                && (leader == partition.leader || self.stalls_other_leader(member, partition))
            {
                obstacles.push((member, ElectionObstacle::Stalled));
            }

            for &cause in snapshot.not_fetching.get(&member).into_iter().flatten() {
                if cause != ElectionObstacle::LeftIsrs || is_old_leader {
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
