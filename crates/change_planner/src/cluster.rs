//! What the planner knows about the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::undo::drained_brokers;
use super::{DISK_PERCENT_MAX, MOVED_PARTITIONS_MAX, PlannedWork, SMALL_MOVE_BYTES};
use tanist_balance::{BalanceInput, BalanceLimits, BrokerCapacity, PlacedPartition};
use tanist_failover::policy::{Policy, PromotionRule};
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId, Rack, TopicId};
use tanist_model::basics::input::TopicName;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::refusal::{ChangeRefusal, ExcludedBrokers};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, Topic};
use tanist_observe::readings::{BrokerLogDirs, Disks, Readings, Volume, per_replica};

pub(super) struct Cluster<'a> {
    pub(super) readings: &'a Readings,
    pub(super) metadata: &'a ClusterMetadata,
    moving: BTreeSet<PartitionId>,
    pub(super) excluded: ExcludedBrokers,
    pub(super) work: PlannedWork,
}

/// Returns whether a volume has so much space left that a small reassignment does no harm, however
/// full it is.
pub(super) fn takes_small_move(volume: Volume) -> bool {
    volume.free() >= SMALL_MOVE_BYTES.saturating_mul(10)
}

fn has_usable_disk(known: &BrokerLogDirs) -> bool {
    let dirs = known.dirs();
    !known.all_cordoned() && (dirs.is_empty() || dirs.iter().any(|dir| !dir.offline))
}

/// Returns the size of a disk on which this many bytes just stay within `DISK_PERCENT_MAX`.
fn disk_bytes_for(replica_bytes: u64) -> u64 {
    replica_bytes / u64::from(DISK_PERCENT_MAX) * 100 + 100
}

impl<'a> Cluster<'a> {
    /// Builds the planner's view of the cluster. `past` has the changes that were carried out,
    /// which tell which brokers are drained.
    pub(super) fn new(
        readings: &'a Readings,
        past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
    ) -> Result<Self, ChangeRefusal> {
        let metadata = &readings
            .metadata
            .as_ref()
            .ok_or(ChangeRefusal::ClusterUnknown)?
            .metadata;
        let excluded = ExcludedBrokers {
            drained: drained_brokers(past, metadata),
            ..ExcludedBrokers::default()
        };

        Ok(Self {
            readings,
            metadata,
            moving: readings.moving_partitions(),
            excluded,
            work: PlannedWork::default(),
        })
    }

    /// Adds the brokers that plans must spare. Brokers in maintenance get no new replicas, and
    /// demoted brokers get no leadership.
    pub(super) fn during(mut self, work: &PlannedWork) -> Self {
        self.excluded.maintenance.clone_from(&work.maintenance);
        self.work.clone_from(work);
        self
    }

    /// Returns `false` if the broker is demoted or recovers from a failure, or if the settings
    /// exclude it.
    pub(super) fn may_lead(&self, broker: BrokerId, policy: &Policy) -> bool {
        policy.score.promotion.get(&broker) != Some(&PromotionRule::Never)
            && !self.work.demoted.contains(&broker)
            && !self.work.recovering.contains(&broker)
    }

    pub(super) fn topic(&self, name: &TopicName) -> Result<(TopicId, &Topic), ChangeRefusal> {
        self.metadata
            .topics
            .iter()
            .find(|(_, topic)| topic.name == name.text())
            .map(|(id, topic)| (*id, topic))
            .ok_or_else(|| ChangeRefusal::UnknownTopic {
                topic: name.clone(),
                similar: self.metadata.topics_like(name.text()),
            })
    }

    pub(super) fn partitions_of(
        &self,
        topic: TopicId,
    ) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.metadata.partitions_of(topic)
    }

    pub(super) fn check_broker(&self, broker: BrokerId) -> Result<(), ChangeRefusal> {
        if self.metadata.brokers.contains_key(&broker) {
            return Ok(());
        }
        Err(ChangeRefusal::UnknownBroker {
            broker,
            known: self.metadata.brokers.keys().copied().collect(),
        })
    }

    /// Returns whether the partition cannot be moved now: Kafka is already reassigning it, or it
    /// has no leader from which new replicas could fetch.
    pub(super) fn is_busy(&self, id: &PartitionId, partition: &Partition) -> bool {
        partition.leader.is_none() || partition.reassigning || self.moving.contains(id)
    }

    pub(super) fn active_brokers(&self) -> BTreeSet<BrokerId> {
        self.metadata
            .brokers
            .keys()
            .copied()
            .filter(|broker| self.metadata.is_active(*broker))
            .collect()
    }

    /// Returns whether the broker can take replicas.
    fn is_usable(&self, broker: BrokerId) -> bool {
        self.metadata.is_active(broker)
            && !self.excluded.drained.contains(&broker)
            && !self.excluded.maintenance.contains(&broker)
            && self
                .readings
                .log_dirs
                .get(&broker)
                .is_none_or(|known| has_usable_disk(known))
    }

    fn rack(&self, broker: BrokerId) -> Option<&Rack> {
        self.metadata.brokers.get(&broker)?.rack.as_ref()
    }

    /// Returns the number of racks of these brokers. Brokers without a rack count as one rack.
    pub(super) fn racks(&self, brokers: impl IntoIterator<Item = BrokerId>) -> usize {
        brokers
            .into_iter()
            .map(|broker| self.rack(broker))
            .collect::<BTreeSet<_>>()
            .len()
    }

    pub(super) fn usable_brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.metadata
            .brokers
            .keys()
            .copied()
            .filter(|broker| self.is_usable(*broker))
    }

    pub(super) fn has_racks(&self) -> bool {
        self.metadata
            .brokers
            .values()
            .any(|broker| broker.rack.is_some())
    }

    /// Returns the size of the partition's largest replica.
    pub(super) fn bytes(&self, id: &PartitionId) -> Option<u64> {
        let partition = self.metadata.partitions.get(id)?;
        partition
            .replicas
            .iter()
            .filter_map(|broker| self.readings.log_dirs.get(broker)?.replica_bytes(id))
            .max()
    }

    pub(super) fn disks(&self, broker: BrokerId) -> Option<Disks> {
        self.readings.log_dirs.get(&broker)?.disks()
    }

    pub(super) fn limits(bytes_to_move_max: u64) -> BalanceLimits {
        BalanceLimits {
            bytes_to_move_max,
            disk_percent_max: DISK_PERCENT_MAX,
        }
    }

    /// Returns the cluster as the optimiser needs it.
    pub(super) fn balance_input(&self, policy: &Policy) -> BalanceInput {
        let replica_bytes = self.mean_replica_bytes();
        let mut brokers = BTreeMap::new();
        for &id in self.metadata.brokers.keys() {
            let capacity = BrokerCapacity {
                rack: self.rack(id).cloned(),
                disk_bytes: self.kafka_disk_bytes(id, replica_bytes),
                usable: self.is_usable(id),
                may_lead: self.may_lead(id, policy),
            };
            brokers.insert(id, capacity);
        }

        let sizes = per_replica(&self.readings.log_dirs, |dirs| dirs.replica_sizes());
        let rates = per_replica(&self.readings.log_dirs, |dirs| dirs.rates());
        let mut sizes = sizes.sorted_lookup();
        let mut rates = rates.sorted_lookup();

        let mut partitions = Vec::with_capacity(self.metadata.partitions.len());
        for (id, partition) in &self.metadata.partitions {
            let bytes = partition
                .replicas
                .iter()
                .filter_map(|broker| sizes.get(id, *broker))
                .max();
            let bytes_in_per_sec = partition.leader.and_then(|leader| rates.get(id, leader));
            partitions.push(PlacedPartition {
                id: *id,
                replicas: partition.replicas.clone(),
                bytes: bytes.unwrap_or(0),
                bytes_in_per_sec: bytes_in_per_sec.unwrap_or(0),
                bytes_out_per_sec: None,
                movable: !self.is_busy(id, partition),
            });
        }

        BalanceInput {
            brokers,
            partitions,
        }
    }

    fn mean_replica_bytes(&self) -> u64 {
        let brokers = self.readings.disk_usage.values();
        let bytes = brokers.fold(0, |sum: u64, (bytes, _)| sum.saturating_add(*bytes));
        let replicas: usize = self
            .metadata
            .partitions
            .values()
            .map(|partition| partition.replicas.len())
            .sum();
        bytes / u64::try_from(replicas).unwrap_or(u64::MAX).max(1)
    }

    /// Returns the broker's disk size for the optimiser, which knows only replicas. The real size
    /// is reduced by the space that other files take.
    ///
    /// Kafka fills several disks of one broker unevenly. So such a broker has room only for the
    /// replicas that fit until its first disk is full, assuming that all have the mean size.
    fn kafka_disk_bytes(&self, broker: BrokerId, mean_replica_bytes: u64) -> Option<u64> {
        let known = self.readings.log_dirs.get(&broker)?;
        let disks = known.disks()?;
        let replicas = known.total_replica_bytes();
        let volumes = disks.volumes();

        let mut used = 0_u64;
        let mut total = 0_u64;
        for volume in volumes {
            used = used.saturating_add(volume.used);
            total = total.saturating_add(volume.total);
        }
        let other_files = used.saturating_sub(replicas);
        let mut size = total.saturating_sub(other_files / u64::from(DISK_PERCENT_MAX) * 100);

        let has_space = volumes.iter().all(|volume| takes_small_move(*volume));
        if volumes.len() != 1 {
            let room = disks.room(mean_replica_bytes, DISK_PERCENT_MAX, MOVED_PARTITIONS_MAX);
            size = size.min(disk_bytes_for(replicas.saturating_add(room)));
        }
        if has_space {
            size = size.max(disk_bytes_for(replicas.saturating_add(SMALL_MOVE_BYTES)));
        }

        Some(size)
    }
}
