//! Plans the recovery of partitions whose last in-sync replica is gone: ranks the surviving
//! replicas, and finds out what the election of each would lose.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning};
use tanist_model::change::recovery::{
    ElectableReplica, Loss, MissingReplica, PartitionRecovery, RecoveryObstacle, RecoveryProgress,
    RecoveryScope, SurvivingReplica, Unrecovered,
};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::failover::observation::ReplicaResponse;
use tanist_model::kafka::metadata::{BrokerState, NamedPartitions, Partition};
use tanist_observe::readings::Readings;

/// The most partitions that one step recovers. A step makes eight requests in a row, and all of
/// them must fit into the time limit for running that step.
const PARTITIONS_PER_STEP: usize = 100;

/// The most partitions that one plan recovers. Such a plan has about a megabyte.
const RECOVERED_PARTITIONS_MAX: usize = 2_000;

/// What is known about one replica.
enum Replica<'a> {
    Known(&'a SurvivingReplica),
    Missing(MissingReplica),
}

impl Planner<'_> {
    pub(super) fn recover(&self, scope: &RecoveryScope) -> Result<ChangePlan, ChangeRefusal> {
        let mut recoveries = Vec::new();
        let mut obstacles: BTreeMap<RecoveryObstacle, Vec<PartitionId>> = BTreeMap::new();
        for (id, partition) in self.partitions_in(scope)? {
            if partition.leader.is_some() {
                continue;
            }

            match self.recover_partition(id, partition) {
                Ok(recovery) if recoveries.len() < RECOVERED_PARTITIONS_MAX => {
                    recoveries.push(recovery)
                }
                Ok(_) => obstacles
                    .entry(RecoveryObstacle::PlanIsFull)
                    .or_default()
                    .push(id),
                Err(obstacle) => obstacles.entry(obstacle).or_default().push(id),
            }
        }

        let unrecovered: Unrecovered = obstacles
            .into_iter()
            .map(|(obstacle, partitions)| (obstacle, self.named(partitions)))
            .collect();
        let warnings = match (recoveries.is_empty(), unrecovered.is_empty()) {
            (true, true) => return Err(ChangeRefusal::NothingToRecover),
            (true, false) => return Err(ChangeRefusal::CannotRecover(unrecovered)),
            (false, true) => Vec::new(),
            (false, false) => vec![ChangeWarning::NotRecovered(unrecovered)],
        };

        let steps = recoveries
            .chunks(PARTITIONS_PER_STEP)
            .map(|partitions| ChangeStep::Recover {
                partitions: partitions.to_vec(),
            })
            .collect();
        Ok(self.plan(Risk::DataLoss, steps, warnings))
    }

    fn partitions_in(
        &self,
        scope: &RecoveryScope,
    ) -> Result<Vec<(PartitionId, &Partition)>, ChangeRefusal> {
        let metadata = self.cluster.metadata;
        let all = metadata
            .partitions
            .iter()
            .map(|(id, partition)| (*id, partition));

        match scope {
            RecoveryScope::All => Ok(all.collect()),
            RecoveryScope::Broker(broker) => {
                self.cluster.check_broker(*broker)?;
                Ok(all
                    .filter(|(_, partition)| partition.replicas.contains(broker))
                    .collect())
            }
            RecoveryScope::Topic(name) => {
                let (topic, _) = self.cluster.topic(name)?;
                Ok(metadata.partitions_of(topic).collect())
            }
            RecoveryScope::Partition {
                topic: name,
                number,
            } => {
                let (topic, _) = self.cluster.topic(name)?;
                let id = PartitionId {
                    topic,
                    number: *number,
                };
                match metadata.partitions.get(&id) {
                    Some(partition) => Ok(vec![(id, partition)]),
                    None => Err(ChangeRefusal::UnknownPartition {
                        topic: name.clone(),
                        number: *number,
                    }),
                }
            }
        }
    }

    fn recover_partition(
        &self,
        id: PartitionId,
        partition: &Partition,
    ) -> Result<PartitionRecovery, RecoveryObstacle> {
        let mut survivors = Vec::new();
        let mut missing = BTreeMap::new();
        for &broker in &partition.replicas {
            match self.replica(&id, partition, broker)? {
                Replica::Known(replica) => survivors.push(replica),
                Replica::Missing(why) => {
                    missing.insert(broker, why);
                }
            }
        }

        // The sort is stable, so equally good replicas keep the order of the replica list.
        survivors.sort_by_key(|replica| {
            (
                Reverse(replica.rank()),
                self.is_being_added(&id, replica.broker),
            )
        });

        let mut ranked = survivors.iter().map(|replica| ElectableReplica {
            replica: (*replica).clone(),
            loss: self.loss(&id, partition, replica, &survivors),
        });
        let best = ranked.next().ok_or(RecoveryObstacle::NoReplica)?;
        if self.is_being_added(&id, best.replica.broker) {
            return Err(RecoveryObstacle::BestReplicaIsBeingAdded);
        }

        let recovery = PartitionRecovery {
            partition: id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.clone(),
            awaited: partition.complete_replicas().clone(),
            best,
            others: ranked.collect(),
            missing,
        };

        let order = recovery.new_order();
        let mut log_dirs = order
            .iter()
            .filter_map(|broker| self.cluster.readings.log_dirs.get(broker));
        if order != partition.replicas && log_dirs.any(|dirs| dirs.all_cordoned()) {
            return Err(RecoveryObstacle::Cordoned);
        }

        Ok(recovery)
    }

    /// Returns what is known about the partition's replica on this broker. Fails if the broker runs
    /// but its replica cannot be ranked, because that replica may be the best one.
    fn replica(
        &self,
        id: &PartitionId,
        partition: &Partition,
        broker: BrokerId,
    ) -> Result<Replica<'_>, RecoveryObstacle> {
        // A broker that is fenced but runs is cut off from the controllers. It does not know the
        // present leader epoch, and may still accept records.
        if self.cluster.work.fenced_but_running.contains(&broker) {
            return Err(RecoveryObstacle::FencedButRunning(broker));
        }

        let registration = self.cluster.metadata.brokers.get(&broker);
        let why = match registration.map(|known| known.state) {
            Some(BrokerState::Active) => match self.current_response(id, partition, broker) {
                Some(ReplicaResponse::Described(replica)) => return Ok(Replica::Known(replica)),
                Some(ReplicaResponse::NoResponse) => MissingReplica::NoResponse,
                Some(ReplicaResponse::Denied) => return Err(RecoveryObstacle::EpochsDenied),
                None => return Err(RecoveryObstacle::NotReadYet(broker)),
            },
            Some(BrokerState::Fenced | BrokerState::ShuttingDown) => MissingReplica::Down,
            Some(BrokerState::Unregistered) => MissingReplica::Unregistered,
            Some(BrokerState::Unknown) | None => MissingReplica::DownOrUnregistered,
        };
        Ok(Replica::Missing(why))
    }

    /// Returns the broker's description of its replica. `None` if there is none, or if it is older
    /// than the broker's last start or the partition's present leader epoch.
    fn current_response(
        &self,
        id: &PartitionId,
        partition: &Partition,
        broker: BrokerId,
    ) -> Option<&ReplicaResponse> {
        let readings = self.cluster.readings;
        let reading = readings.surviving_replicas.get(&broker)?;
        let (epoch, response) = reading.replicas.get(id)?;

        let unfenced_at = readings.unfenced_at.get(&broker);
        let is_since_start = unfenced_at.is_none_or(|at| reading.sent_at >= *at);
        (is_since_start && *epoch == partition.leader_epoch).then_some(response)
    }

    fn is_being_added(&self, id: &PartitionId, broker: BrokerId) -> bool {
        let Some((_, ongoing)) = &self.cluster.readings.reassigning else {
            return false;
        };
        ongoing
            .get(id)
            .is_some_and(|moving| moving.adding.contains(&broker))
    }

    /// Returns how many acknowledged records are lost if `elected`, one of the `survivors`, becomes
    /// the leader.
    ///
    /// The last high watermark that Tanist has read can be seconds old, so a log that reaches it
    /// may still lack records. Only `min.insync.replicas` can rule that out. Each acknowledged
    /// record is on that many replicas, so if fewer replicas than that are missing, the best
    /// survivor has the record. But a survivor can have lost its log too. So the last ISR must be
    /// known, and a member of it counts as missing if its log no longer reaches the high watermark.
    fn loss(
        &self,
        id: &PartitionId,
        partition: &Partition,
        elected: &SurvivingReplica,
        survivors: &[&SurvivingReplica],
    ) -> Loss {
        let readings = self.cluster.readings;
        let lacking = readings
            .acknowledged_but_missing(id, elected)
            .max(missing_compared_to_others(elected, survivors));
        if lacking > 0 {
            return Loss::AtLeast(lacking);
        }

        let min_isr = partition.min_isr(self.cluster.metadata.topics.get(&id.topic));
        let (Some(watermark), Some(min_isr)) = (readings.last_high_watermark(id), min_isr) else {
            return Loss::Unknown;
        };

        let members = survivors
            .iter()
            .filter(|replica| readings.last_isrs.contains(id, replica.broker));
        let (intact, damaged): (Vec<&SurvivingReplica>, Vec<_>) =
            members.partition(|replica| replica.log_end_offset >= watermark);
        let missing = partition.replicas.len() - survivors.len() + damaged.len();
        let is_best = survivors.iter().all(|other| other.rank() <= elected.rank());

        if missing < min_isr && is_best && !intact.is_empty() {
            Loss::Nothing
        } else {
            Loss::Unknown
        }
    }
}

/// Returns how many acknowledged records a replica certainly lacks, according to the high
/// watermarks of the other replicas.
fn missing_compared_to_others(replica: &SurvivingReplica, survivors: &[&SurvivingReplica]) -> u64 {
    let mut missing = 0;
    for other in survivors {
        let shared_until = if other.last_epoch > replica.last_epoch {
            replica.log_end_offset.min(other.last_epoch_start)
        } else {
            replica.log_end_offset
        };
        missing = missing.max(other.high_watermark.0.saturating_sub(shared_until.0));
    }
    missing
}

/// Returns why a running recovery must stop: a partition has changed since the plan was made, or
/// Kafka has elected another replica. Returns `None` if it may go on, or if the change is no
/// recovery.
///
/// `steps_done` counts the steps that Kafka has accepted. Of these, only the last one is checked.
/// Tanist has already seen the planned leaders of the earlier steps, and they may have changed
/// since for ordinary reasons.
pub fn recovery_stop(
    plan: &ChangePlan,
    steps_done: usize,
    readings: &Readings,
) -> Option<ChangeRefusal> {
    let metadata = readings.metadata()?;
    let mut has_changed = false;
    let mut partitions = NamedPartitions::new();
    let mut leaders = BTreeSet::new();

    let unconfirmed = plan.steps.iter().skip(steps_done.saturating_sub(1));
    for recovery in unconfirmed.flat_map(ChangeStep::recoveries) {
        match recovery.progress(metadata) {
            RecoveryProgress::Done => {}
            RecoveryProgress::AwaitsElection => has_changed |= has_new_response(recovery, readings),
            RecoveryProgress::Changed => has_changed = true,
            RecoveryProgress::OtherLeader(leader) => {
                let PartitionId { topic, number } = recovery.partition;
                let known = metadata.topics.get(&topic);
                let name = known.map_or_else(|| topic.to_string(), |known| known.name.clone());
                partitions.entry(name).or_default().insert(number);
                leaders.insert(leader);
            }
        }
    }

    if leaders.is_empty() {
        has_changed.then_some(ChangeRefusal::SurvivingReplicasChanged)
    } else {
        Some(ChangeRefusal::OtherReplicaElected {
            partitions,
            leaders,
        })
    }
}

/// Returns whether a replica that was silent when the plan was made has described its log since.
fn has_new_response(recovery: &PartitionRecovery, readings: &Readings) -> bool {
    recovery
        .missing_because(MissingReplica::NoResponse)
        .filter_map(|broker| {
            readings
                .surviving_replicas
                .get(&broker)?
                .replicas
                .get(&recovery.partition)
        })
        .any(|(epoch, response)| {
            *epoch == recovery.leader_epoch && *response != ReplicaResponse::NoResponse
        })
}
