//! Plans the recovery of partitions whose last in-sync replica is gone: ranks the surviving copies,
//! and finds out what the election of each would lose.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning};
use tanist_model::change::recovery::{
    ElectableCopy, Loss, MissingCopy, PartitionRecovery, RecoveryObstacle, RecoveryProgress,
    RecoveryScope, SurvivingCopy, Unrecovered,
};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::failover::observation::CopyResponse;
use tanist_model::kafka::metadata::{BrokerState, NamedPartitions, Partition};
use tanist_observe::readings::Readings;

/// A step makes eight requests in a row, which must all fit into the time limit of its intent.
const PARTITIONS_PER_STEP: usize = 100;

/// A plan for this many partitions has about a megabyte.
const RECOVERED_PARTITIONS_MAX: usize = 2_000;

/// What is known about one replica.
enum Replica<'a> {
    Known(&'a SurvivingCopy),
    Missing(MissingCopy),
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
        let mut copies = Vec::new();
        let mut missing = BTreeMap::new();
        for &broker in &partition.replicas {
            match self.replica(&id, partition, broker)? {
                Replica::Known(copy) => copies.push(copy),
                Replica::Missing(why) => {
                    missing.insert(broker, why);
                }
            }
        }

        // The sort is stable, so equal copies keep the order of the replicas.
        copies.sort_by_key(|copy| (Reverse(copy.rank()), self.is_being_added(&id, copy.broker)));

        let mut ranked = copies.iter().map(|copy| ElectableCopy {
            copy: (*copy).clone(),
            loss: self.loss(&id, partition, copy, &copies),
        });
        let best = ranked.next().ok_or(RecoveryObstacle::NoCopy)?;
        if self.is_being_added(&id, best.copy.broker) {
            return Err(RecoveryObstacle::BestCopyIsBeingAdded);
        }

        let recovery = PartitionRecovery {
            partition: id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.clone(),
            awaited: partition.complete_copies().clone(),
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

    /// Fails for a running broker whose copy cannot be ranked, because it may be the best one.
    fn replica(
        &self,
        id: &PartitionId,
        partition: &Partition,
        broker: BrokerId,
    ) -> Result<Replica<'_>, RecoveryObstacle> {
        // Without the controllers, it does not know the present epoch, and may still take records.
        if self.cluster.work.fenced_but_running.contains(&broker) {
            return Err(RecoveryObstacle::FencedButRunning(broker));
        }

        let registration = self.cluster.metadata.brokers.get(&broker);
        let why = match registration.map(|known| known.state) {
            Some(BrokerState::Active) => match self.current_response(id, partition, broker) {
                Some(CopyResponse::Described(copy)) => return Ok(Replica::Known(copy)),
                Some(CopyResponse::NoResponse) => MissingCopy::NoResponse,
                Some(CopyResponse::Denied) => return Err(RecoveryObstacle::EpochsDenied),
                None => return Err(RecoveryObstacle::NotReadYet(broker)),
            },
            Some(BrokerState::Fenced | BrokerState::ShuttingDown) => MissingCopy::Down,
            Some(BrokerState::Unregistered) => MissingCopy::Unregistered,
            Some(BrokerState::Unknown) | None => MissingCopy::DownOrUnregistered,
        };
        Ok(Replica::Missing(why))
    }

    /// Returns what a broker has told since it last started, and since the partition lost its
    /// leader.
    fn current_response(
        &self,
        id: &PartitionId,
        partition: &Partition,
        broker: BrokerId,
    ) -> Option<&CopyResponse> {
        let readings = self.cluster.readings;
        let reading = readings.copies.get(&broker)?;
        let (epoch, response) = reading.copies.get(id)?;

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

    /// Returns what the election of one of `copies` loses.
    ///
    /// The last high watermark that Tanist has read can be seconds old, so a log that reaches it
    /// may still lack records. Only `min.insync.replicas` can rule that out. Each acknowledged
    /// record is on that many replicas, so if fewer are missing, the best copy has it. But a survivor
    /// can have lost its log too. So the last ISR must be known, and its members count as missing
    /// if their logs no longer reach the watermark.
    fn loss(
        &self,
        id: &PartitionId,
        partition: &Partition,
        elected: &SurvivingCopy,
        copies: &[&SurvivingCopy],
    ) -> Loss {
        let readings = self.cluster.readings;
        let lacking = readings
            .acknowledged_but_missing(id, elected)
            .max(gap_to_others(elected, copies));
        if lacking > 0 {
            return Loss::AtLeast(lacking);
        }

        let min_isr = partition.min_isr(self.cluster.metadata.topics.get(&id.topic));
        let (Some(watermark), Some(min_isr)) = (readings.last_high_watermark(id), min_isr) else {
            return Loss::Unknown;
        };

        let members = copies
            .iter()
            .filter(|copy| readings.last_isrs.contains(id, copy.broker));
        let (intact, damaged): (Vec<&SurvivingCopy>, Vec<_>) =
            members.partition(|copy| copy.log_end_offset >= watermark);
        let missing = partition.replicas.len() - copies.len() + damaged.len();
        let is_best = copies.iter().all(|other| other.rank() <= elected.rank());

        if missing < min_isr && is_best && !intact.is_empty() {
            Loss::Nothing
        } else {
            Loss::Unknown
        }
    }
}

/// Returns how many acknowledged records a copy certainly lacks, according to the high watermarks
/// of the other copies.
fn gap_to_others(copy: &SurvivingCopy, copies: &[&SurvivingCopy]) -> u64 {
    let mut gap = 0;
    for other in copies {
        let shared_until = if other.last_epoch > copy.last_epoch {
            copy.log_end_offset.min(other.last_epoch_start)
        } else {
            copy.log_end_offset
        };
        gap = gap.max(other.high_watermark.0.saturating_sub(shared_until.0));
    }
    gap
}

/// Returns why a recovery must stop, if a partition is no longer as its plan says. `None` for other
/// changes.
///
/// `steps_done` counts the steps that Kafka has accepted. The leaders of all but the last of them
/// were seen, and may have changed since for ordinary reasons.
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
        has_changed.then_some(ChangeRefusal::CopiesChanged)
    } else {
        Some(ChangeRefusal::OtherReplicaElected {
            partitions,
            leaders,
        })
    }
}

/// Returns whether a replica that was silent when the plan was made has described its copy since.
fn has_new_response(recovery: &PartitionRecovery, readings: &Readings) -> bool {
    recovery
        .missing_because(MissingCopy::NoResponse)
        .filter_map(|broker| {
            readings
                .copies
                .get(&broker)?
                .copies
                .get(&recovery.partition)
        })
        .any(|(epoch, response)| {
            *epoch == recovery.leader_epoch && *response != CopyResponse::NoResponse
        })
}
