//! Chooses brokers for new replicas.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::relieve::Step;
use super::search::{Broker, Partition, Search, SmallLoads};
use super::{Balance, BalanceInput, BalanceLimits, PlacedPartition, Placement, PlacementRefusal};
use tanist_model::ids::{BrokerId, PartitionId};

/// Chooses the least loaded broker in a rack that the partition does not use yet.
///
/// Ignores `copied_bytes_max`. New partitions also spread over the brokers if some of these have
/// little load, because nobody knows the load of a new topic.
///
/// # Errors
///
/// If not all replicas find a broker, nothing is placed.
pub fn place_replicas(
    cluster: &BalanceInput,
    placement: &Placement,
    limits: &BalanceLimits,
) -> Result<Balance, PlacementRefusal> {
    let new = match placement {
        Placement::NewPartitions { partitions, .. } => with_expected_load(partitions, cluster),
        Placement::ReplicationFactor { .. } | Placement::Drain { .. } => Vec::new(),
    };
    let limits = BalanceLimits {
        copied_bytes_max: u64::MAX,
        ..*limits
    };
    let mut search = Search::new(cluster, &new, &limits, SmallLoads::Count);
    let existing = cluster.partitions.len();

    match placement {
        Placement::NewPartitions {
            replication_factor, ..
        } => {
            let positions: Vec<usize> = (existing..existing + new.len()).collect();
            search.place(
                positions.clone(),
                |_| *replication_factor,
                Spread::OverBrokers,
            )?;
            search.spread_leaders(positions);
        }
        Placement::ReplicationFactor {
            partitions,
            replication_factor,
        } => {
            let is_listed = |partition: &PlacedPartition| partitions.contains(&partition.id);
            let listed = search
                .positions_of(|position| cluster.partitions.get(position).is_some_and(is_listed))?;
            for partition in &listed {
                search.remove_replicas(*partition, *replication_factor);
            }
            search.place(listed, |_| *replication_factor, Spread::ByLoad)?;
        }
        Placement::Drain { broker } => search.drain(*broker)?,
    }

    Ok(search.into_balance())
}

/// How to choose among brokers in equally good racks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Spread {
    ByLoad,
    /// First by the number of replicas that this plan adds.
    OverBrokers,
}

impl Search<'_> {
    /// Returns the positions of the chosen partitions, or refuses if Kafka cannot move one of them.
    fn positions_of(
        &self,
        is_chosen: impl Fn(usize) -> bool,
    ) -> Result<Vec<usize>, PlacementRefusal> {
        let chosen: Vec<usize> = (0..self.partitions.len())
            .filter(|position| is_chosen(*position))
            .collect();
        let partition = |position: &usize| {
            self.partitions
                .get(*position)
                .map(|partition| partition.source)
        };
        let fixed = chosen
            .iter()
            .filter_map(partition)
            .filter(|partition| !partition.movable);

        refuse_if_any(
            fixed.map(|partition| partition.id).collect(),
            PlacementRefusal::NotMovable,
        )?;
        Ok(chosen)
    }

    fn drain(&mut self, drained: BrokerId) -> Result<(), PlacementRefusal> {
        let Some(drained) = self.brokers.iter().position(|broker| broker.id == drained) else {
            return Ok(());
        };
        if let Some(broker) = self.brokers.get_mut(drained) {
            broker.usable = false;
            broker.may_lead = false;
        }

        let partitions = self.positions_of(|position| {
            self.partitions
                .get(position)
                .is_some_and(|partition| partition.replicas.contains(&drained))
        })?;
        let sizes: Vec<usize> = self
            .partitions
            .iter()
            .map(|partition| partition.original.len())
            .collect();

        let size = |partition: usize| sizes.get(partition).copied().unwrap_or(0);
        for partition in &partitions {
            self.remove(*partition, drained);
        }

        self.place(partitions.clone(), size, Spread::ByLoad)?;
        for partition in partitions {
            if self
                .partitions
                .get(partition)
                .is_some_and(|found| found.original.first() == Some(&drained))
            {
                self.choose_leader(partition, &[]);
            }
        }

        Ok(())
    }

    /// Adds replicas until each partition has as many as it should have.
    fn place(
        &mut self,
        mut partitions: Vec<usize>,
        replication_factor: impl Fn(usize) -> usize,
        spread: Spread,
    ) -> Result<(), PlacementRefusal> {
        // Large partitions find a place more easily while all brokers have space.
        let bytes = |partition: &usize| {
            self.partitions
                .get(*partition)
                .map_or(0, |partition| partition.source.bytes)
        };
        partitions.sort_by_key(|partition| Reverse(bytes(partition)));
        let mut added = vec![0_usize; self.brokers.len()];
        let mut without_place = Vec::new();

        for partition in &partitions {
            let factor = replication_factor(*partition);
            while let Some(found) = self
                .partitions
                .get(*partition)
                .filter(|found| found.replicas.len() < factor)
            {
                let could_host = |(host, broker): &(usize, &Broker)| {
                    broker.usable || found.replicas.contains(host)
                };
                let brokers = self.brokers.iter().enumerate().filter(could_host).count();
                if brokers < factor {
                    let partition = found.source.id;
                    return Err(PlacementRefusal::TooFewBrokers {
                        partition,
                        replication_factor: factor,
                        brokers,
                    });
                }

                let Some(target) = self.best_new_host(*partition, &added, spread) else {
                    without_place.push(found.source.id);
                    break;
                };

                let replicas = found.replicas.iter().copied().chain([target]).collect();
                self.set_replicas(*partition, replicas);
                if let Some(count) = added.get_mut(target) {
                    *count += 1;
                }
            }
        }

        refuse_if_any(without_place, PlacementRefusal::TooLittleDisk)?;
        let loses_racks = |partition: &usize| {
            let partition = self.partitions.get(*partition)?;
            let racks = |replicas: &[usize]| self.racks(replicas).len();
            let wanted = racks(&partition.original).min(partition.replicas.len());
            (racks(&partition.replicas) < wanted).then_some(partition)
        };

        // If brokers in another rack were usable, only their disks were too full.
        let lacks_disk = |partition: &&Partition<'_>| {
            let used = self.racks(&partition.replicas);
            self.brokers
                .iter()
                .any(|broker| broker.usable && !used.contains(&broker.rack))
        };
        let (full, without_rack): (Vec<_>, Vec<_>) = partitions
            .iter()
            .filter_map(loses_racks)
            .partition(lacks_disk);

        let ids = |partitions: Vec<&Partition<'_>>| {
            partitions
                .iter()
                .map(|partition| partition.source.id)
                .collect()
        };
        refuse_if_any(ids(full), PlacementRefusal::TooLittleDisk)?;
        refuse_if_any(ids(without_rack), PlacementRefusal::FewerRacks)
    }

    fn best_new_host(&self, partition: usize, added: &[usize], spread: Spread) -> Option<usize> {
        let found = self.partitions.get(partition)?;
        let is_first = found.replicas.is_empty();
        let used = self.racks(&found.replicas);
        let load = found.share(if is_first { 0 } else { 1 });
        let hosts = self
            .brokers
            .iter()
            .enumerate()
            .filter(|(host, _)| self.may_host(partition, *host));

        let rate = |(host, broker): (usize, &Broker)| {
            let count = added.get(host).copied().unwrap_or(0);
            let more = self.penalty(broker.load + load) - self.penalty(broker.load);
            let first = if spread == Spread::OverBrokers {
                count
            } else {
                0
            };
            (
                is_first && !broker.may_lead,
                used.contains(&broker.rack),
                first,
                more,
                count,
                host,
            )
        };

        hosts.map(rate).min().map(|(.., host)| host)
    }

    /// Lets all brokers lead about as many of these partitions.
    fn spread_leaders(&mut self, partitions: Vec<usize>) {
        let mut led = vec![0; self.brokers.len()];
        for partition in partitions {
            self.choose_leader(partition, &led);
            let leader = self
                .partitions
                .get(partition)
                .and_then(|found| found.replicas.first());
            if let Some(count) = leader.and_then(|leader| led.get_mut(*leader)) {
                *count += 1;
            }
        }
    }

    /// Makes the replica on the least loaded broker the preferred leader. If `led` says how many
    /// partitions each broker leads, the lowest number counts first.
    fn choose_leader(&mut self, partition: usize, led: &[usize]) {
        let Some(found) = self.partitions.get(partition) else {
            return;
        };

        let rate = |(position, broker): (usize, &usize)| {
            let leadership = found.leadership();
            let load = if position == 0 {
                self.load(*broker) - leadership
            } else {
                self.load(*broker)
            };
            let led = led.get(*broker).copied().unwrap_or(0);
            (
                led,
                self.penalty(load + leadership) - self.penalty(load),
                position,
                *broker,
            )
        };

        let able = found
            .replicas
            .iter()
            .enumerate()
            .filter(|(_, broker)| self.may_lead(**broker));
        if let Some((.., broker)) = able.map(rate).min() {
            self.take(broker, Step::Lead(partition), broker);
        }
    }

    /// Removes followers until the partition has no more than this many replicas. Keeps as many
    /// racks as possible, and relieves the fullest brokers.
    fn remove_replicas(&mut self, partition: usize, replication_factor: usize) {
        while let Some(found) = self
            .partitions
            .get(partition)
            .filter(|placed| replication_factor < placed.replicas.len())
        {
            let rate = |follower: &usize| {
                let shares_rack = found
                    .replicas
                    .iter()
                    .filter(|other| self.rack(**other) == self.rack(*follower))
                    .nth(1)
                    .is_some();
                let load = self.load(*follower);
                (
                    shares_rack,
                    self.penalty(load) - self.penalty(load - found.share(1)),
                    Reverse(*follower),
                )
            };

            let Some((.., Reverse(follower))) = found.replicas.iter().skip(1).map(rate).max()
            else {
                return;
            };

            self.remove(partition, follower);
        }
    }

    fn remove(&mut self, partition: usize, broker: usize) {
        if let Some(found) = self.partitions.get(partition) {
            let replicas = found
                .replicas
                .iter()
                .copied()
                .filter(|replica| *replica != broker)
                .collect();
            self.set_replicas(partition, replicas);
        }
    }
}

/// Partitions without an expected load count as average ones.
fn with_expected_load(new: &[PlacedPartition], cluster: &BalanceInput) -> Vec<PlacedPartition> {
    let count = u64::try_from(cluster.partitions.len())
        .unwrap_or(u64::MAX)
        .max(1);
    let mean = |value: fn(&PlacedPartition) -> u64| {
        cluster
            .partitions
            .iter()
            .fold(0, |sum: u64, placed| sum.saturating_add(value(placed)))
            / count
    };

    let bytes = mean(|placed| placed.bytes);
    let bytes_in_per_sec = mean(|placed| placed.bytes_in_per_sec);
    let with_load = |partition: &PlacedPartition| {
        if partition.bytes == 0 && partition.bytes_in_per_sec == 0 {
            PlacedPartition {
                bytes,
                bytes_in_per_sec,
                bytes_out_per_sec: None,
                ..partition.clone()
            }
        } else {
            partition.clone()
        }
    };

    new.iter().map(with_load).collect()
}

fn refuse_if_any(
    mut partitions: Vec<PartitionId>,
    reason: fn(Vec<PartitionId>) -> PlacementRefusal,
) -> Result<(), PlacementRefusal> {
    let distinct: BTreeSet<PartitionId> = partitions.drain(..).collect();
    if distinct.is_empty() {
        Ok(())
    } else {
        Err(reason(distinct.into_iter().collect()))
    }
}
