//! Requests that change replicas: the replication factor, and which brokers have which partitions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::ownership::OwnedField;
use super::{Cluster, MOVED_PARTITIONS_MAX, Planner, count, min_isr};
use tanist_balance::{Balance, Placement, ReplicaMove, balance_leaders, balance_replicas};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::input::TopicName;
use tanist_model::change::plan::{ChangePlan, ChangeWarning, ReplicaChange};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{BalanceGoal, ChangeRequest};
use tanist_model::kafka::metadata::Partition;

impl Planner<'_> {
    pub(super) fn set_replication_factor(
        &self,
        topic: &TopicName,
        factor: u16,
        internal: bool,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let (id, found) = self.cluster.topic(topic)?;
        let intended = replicas_request(topic, factor, true);
        Self::check_internal(topic, found, internal, intended)?;

        let min_isr = min_isr(found);
        let wanted = usize::from(factor);
        let partitions: Vec<(PartitionId, &Partition)> = self
            .cluster
            .partitions_of(id)
            .filter(|(_, partition)| partition.replicas.len() != wanted)
            .collect();
        if partitions.is_empty() {
            return Err(ChangeRefusal::NothingToChange);
        }

        if factor < min_isr {
            let differs = partitions
                .iter()
                .any(|(_, partition)| partition.replicas.len() != usize::from(min_isr));
            let nearest = differs.then(|| Box::new(replicas_request(topic, min_isr, internal)));
            return Err(ChangeRefusal::FactorTooLow {
                lowest: min_isr,
                nearest,
            });
        }

        self.check_owner(topic, &[OwnedField::ReplicationFactor(factor)])?;

        let factors: BTreeSet<usize> = self
            .cluster
            .partitions_of(id)
            .map(|(_, partition)| partition.replicas.len())
            .collect();

        let changes = self.factor_changes(partitions, wanted, |_, available| {
            let is_more = factors
                .last()
                .is_some_and(|most| usize::from(available) > *most);
            (available >= min_isr && is_more).then(|| replicas_request(topic, available, internal))
        })?;
        let mut plan = self.change_replicas(changes)?;
        if let [only] = Vec::from_iter(factors).as_slice() {
            plan.preview.old_factor = Some(super::factor(*only));
        }
        if found.internal {
            plan.warnings.push(ChangeWarning::InternalTopic);
        }

        Ok(plan)
    }

    /// Returns the changes that give these partitions `wanted` replicas. For `nearest`, see
    /// [`Self::no_place`].
    pub(super) fn factor_changes(
        &self,
        partitions: Vec<(PartitionId, &Partition)>,
        wanted: usize,
        nearest: impl FnOnce(TopicId, u16) -> Option<ChangeRequest>,
    ) -> Result<Vec<ReplicaChange>, ChangeRefusal> {
        let (growing, shrinking): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .partition(|(_, partition)| partition.replicas.len() < wanted);
        let growing: BTreeSet<PartitionId> = growing.into_iter().map(|(id, _)| id).collect();
        let mut changes: Vec<ReplicaChange> = Vec::new();
        if !growing.is_empty() {
            let placement = Placement::ReplicationFactor {
                partitions: growing,
                replication_factor: wanted,
            };
            let placed = self
                .place(&placement)
                .map_err(|why| self.no_place(why, nearest))?;
            changes.extend(replica_changes(placed));
            changes.sort_by_key(|change| change.partition);
        }

        for (id, partition) in shrinking {
            changes.push(self.without_followers(id, partition, wanted));
        }

        Ok(changes)
    }

    /// Removes followers until the partition has `wanted` replicas: first those that are out of
    /// sync, then those that share their rack, then those on brokers with many replicas.
    fn without_followers(
        &self,
        id: PartitionId,
        partition: &Partition,
        wanted: usize,
    ) -> ReplicaChange {
        let mut to = partition.replicas.clone();
        while to.len() > wanted {
            let least_useful = to
                .iter()
                .copied()
                .filter(|broker| partition.leader != Some(*broker))
                .min_by_key(|broker| {
                    (
                        partition.isr.contains(broker),
                        !self.is_rack_covered(*broker, &to, partition),
                        Reverse((self.replicas_on(*broker), *broker)),
                    )
                });
            let Some(removed) = least_useful else {
                break;
            };

            to.retain(|broker| *broker != removed);
        }

        ReplicaChange {
            partition: id,
            from: partition.replicas.clone(),
            to,
        }
    }

    /// Returns whether another of these replicas is in sync and in the broker's rack.
    fn is_rack_covered(
        &self,
        broker: BrokerId,
        replicas: &[BrokerId],
        partition: &Partition,
    ) -> bool {
        let others = replicas
            .iter()
            .copied()
            .filter(|other| *other != broker && partition.isr.contains(other));
        self.cluster.racks(others.clone()) == self.cluster.racks(others.chain([broker]))
    }

    fn replicas_on(&self, broker: BrokerId) -> u32 {
        let Some(known) = &self.cluster.readings.metadata else {
            return 0;
        };
        known.loads.get(&broker).map_or(0, |load| load.replicas)
    }

    pub(super) fn drain(&self, broker: BrokerId) -> Result<ChangePlan, ChangeRefusal> {
        // A drained broker that has left the cluster is unknown to Kafka.
        let is_gone = !self.cluster.metadata.brokers.contains_key(&broker);
        if is_gone && self.cluster.excluded.drained.contains(&broker) {
            return Err(ChangeRefusal::NothingToChange);
        }

        self.cluster.check_broker(broker)?;
        self.check_leaders_for_drain(broker)?;

        let placement = Placement::Drain { broker };
        let placed = self.place(&placement).map_err(|why| {
            self.no_place(why, |topic, available| {
                self.fewer_replicas(topic, available)
            })
        })?;
        let plan = self.change_replicas(replica_changes(placed));

        // Move the replicas that Tanist can see even if the broker has others that are hidden from
        // Tanist, because the broker may be dead. Refuse only if hidden ones are all that is left.
        match (plan, self.cluster.readings.hidden_partitions_on(broker)) {
            (Err(ChangeRefusal::NothingToChange), Some(hidden)) => {
                Err(ChangeRefusal::HiddenPartitions(hidden))
            }
            (plan, _) => plan,
        }
    }

    /// Refuses if a partition of this broker has no leader. It must be recovered before a drain.
    pub(super) fn check_leaders_for_drain(&self, broker: BrokerId) -> Result<(), ChangeRefusal> {
        let metadata = self.cluster.metadata;
        let mut offline = Vec::new();
        let mut awaited: BTreeSet<BrokerId> = BTreeSet::new();
        for (id, partition) in &metadata.partitions {
            if partition.leader.is_none() && partition.replicas.contains(&broker) {
                offline.push(*id);
                awaited.extend(partition.complete_replicas());
            }
        }
        if offline.is_empty() {
            return Ok(());
        }

        awaited.retain(|replica| !metadata.is_active(*replica));
        Err(ChangeRefusal::NoLeaderToFetchFrom {
            broker,
            partitions: self.named(offline),
            awaited,
        })
    }

    /// Returns a request that lowers the topic's replication factor to `count`, so that the brokers
    /// that remain after a drain suffice. `None` if `count` is below `min.insync.replicas`.
    fn fewer_replicas(&self, topic: TopicId, count: u16) -> Option<ChangeRequest> {
        let found = self.cluster.metadata.topics.get(&topic)?;
        if count < min_isr(found) {
            return None;
        }

        Some(ChangeRequest::Replicas {
            topic: found.name.parse().ok()?,
            count,
            internal: found.internal,
        })
    }

    pub(super) fn balance(
        &self,
        what: BalanceGoal,
        bytes_max: Option<u64>,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let input = self.cluster.balance_input(self.policy);
        let limits = Cluster::limits(bytes_max.unwrap_or(u64::MAX));
        let balance = match what {
            BalanceGoal::Leaders => balance_leaders(&input, &limits),
            BalanceGoal::Replicas => balance_replicas(&input, &limits),
        };
        self.plan_moves(balance)
    }

    /// Turns the optimiser's moves into a plan.
    pub(super) fn plan_moves(&self, mut balance: Balance) -> Result<ChangePlan, ChangeRefusal> {
        let found = balance.moves.len();
        // Drop the moves that Kafka cannot complete until a broker returns, because they would
        // block the other moves. If all moves are like that, keep them, so that the refusal names
        // the broker.
        if balance.moves.iter().any(|moved| !self.waits(moved)) {
            balance.moves.retain(|moved| !self.waits(moved));
        }

        // The optimiser's moves stay a valid plan if the last ones are cut off.
        balance.moves.truncate(MOVED_PARTITIONS_MAX);
        let left_out = found - balance.moves.len();

        let hot: BTreeSet<PartitionId> = balance
            .oversized
            .iter()
            .map(|found| found.partition)
            .collect();
        let mut plan = self.change_replicas(replica_changes(balance))?;
        if !hot.is_empty() {
            plan.warnings.push(ChangeWarning::HotPartitions {
                partitions: hot.into_iter().collect(),
            });
        }

        if left_out > 0 {
            plan.warnings.push(ChangeWarning::MoreMoves {
                partitions: count(left_out),
            });
        }

        Ok(plan)
    }

    fn waits(&self, moved: &ReplicaMove) -> bool {
        self.awaited_broker(&replica_change(moved)).is_some()
    }

    /// Moves partitions to brokers that somebody has chosen.
    pub(super) fn reassign(
        &self,
        replicas: &BTreeMap<TopicName, BTreeMap<i32, Vec<BrokerId>>>,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let mut changes = Vec::new();
        let mut warnings = BTreeSet::new();
        for (topic, partitions) in replicas {
            let (id, found) = self.cluster.topic(topic)?;
            if found.internal {
                warnings.insert(ChangeWarning::InternalTopic);
            }

            for (number, to) in partitions {
                let partition = PartitionId {
                    topic: id,
                    number: *number,
                };
                let Some(current) = self.cluster.metadata.partitions.get(&partition) else {
                    return Err(ChangeRefusal::UnknownPartition {
                        topic: topic.clone(),
                        number: *number,
                    });
                };

                let distinct: BTreeSet<BrokerId> = to.iter().copied().collect();
                if to.is_empty() || distinct.len() < to.len() {
                    return Err(ChangeRefusal::InvalidReplicas {
                        topic: topic.clone(),
                        number: *number,
                    });
                }

                for broker in to {
                    self.cluster.check_broker(*broker)?;
                }
                if to.len() != current.replicas.len() {
                    self.check_owner(
                        topic,
                        &[OwnedField::ReplicationFactor(super::factor(to.len()))],
                    )?;
                }

                changes.push(ReplicaChange {
                    partition,
                    from: current.replicas.clone(),
                    to: to.clone(),
                });
            }
        }

        let mut plan = self.change_replicas(changes)?;
        plan.warnings.extend(warnings);
        Ok(plan)
    }

    /// Refuses a log directory that is not the only one of its broker, because Kafka chooses among
    /// several. The rollback files of newer releases name the directory of each replica.
    pub(super) fn check_log_dirs(
        &self,
        named: &BTreeSet<(BrokerId, String)>,
    ) -> Result<(), ChangeRefusal> {
        for (broker, path) in named {
            let known = self.cluster.readings.log_dirs.get(broker);
            let known = known.ok_or(ChangeRefusal::ClusterUnknown)?;
            if !matches!(known.dirs(), [only] if only.path == *path) {
                return Err(ChangeRefusal::InvalidValue {
                    name: format!("log_dirs of {broker}"),
                    value: path.clone(),
                    allowed: "\"any\", or the broker's only log directory, because Tanist cannot \
                              choose one"
                        .to_owned(),
                });
            }
        }
        Ok(())
    }
}

fn replica_changes(balance: Balance) -> impl Iterator<Item = ReplicaChange> {
    balance
        .moves
        .into_iter()
        .map(|moved| replica_change(&moved))
}

fn replica_change(moved: &ReplicaMove) -> ReplicaChange {
    ReplicaChange {
        partition: moved.partition,
        from: moved.old.clone(),
        to: moved.new.clone(),
    }
}

pub(super) fn replicas_request(topic: &TopicName, count: u16, internal: bool) -> ChangeRequest {
    ChangeRequest::Replicas {
        topic: topic.clone(),
        count,
        internal,
    }
}
