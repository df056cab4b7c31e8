//! Chooses brokers for new replicas.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::relieve::Step;
use super::search::{Partition, Search, SmallLoads};
use super::{Balance, BalanceInput, BalanceLimits, PlacedPartition, Placement, PlacementRefusal};
use tanist_model::basics::ids::{BrokerId, PartitionId};

/// Chooses a broker for each new replica: the least loaded one in a rack that the partition does
/// not use yet.
///
/// Ignores `bytes_to_move_max`. New partitions are spread over all brokers, even if some brokers
/// have much less load than others, because the load of a new topic is not known yet.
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
        bytes_to_move_max: u64::MAX,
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
            let listed =
                search.positions_of(|partition| partitions.contains(&partition.source.id))?;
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
    /// Prefers the broker that has got the fewest replicas from this plan. The load only breaks a
    /// tie.
    OverBrokers,
}

impl Search<'_> {
    /// Returns the positions of the chosen partitions, or refuses if Kafka cannot move one of them.
    fn positions_of(
        &self,
        is_chosen: impl Fn(&Partition<'_>) -> bool,
    ) -> Result<Vec<usize>, PlacementRefusal> {
        let mut chosen = Vec::new();
        let mut fixed = Vec::new();
        for (position, partition) in self.partitions.iter().enumerate() {
            if !is_chosen(partition) {
                continue;
            }
            chosen.push(position);
            if !partition.source.movable {
                fixed.push(partition.source.id);
            }
        }

        refuse_if_any(fixed, PlacementRefusal::NotMovable)?;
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

        let partitions = self.positions_of(|partition| partition.replicas.contains(&drained))?;
        let sizes: Vec<usize> = self
            .partitions
            .iter()
            .map(|partition| partition.original.len())
            .collect();

        for partition in &partitions {
            self.remove(*partition, drained);
        }

        self.place(
            partitions.clone(),
            |partition| sizes.get(partition).copied().unwrap_or(0),
            Spread::ByLoad,
        )?;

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
        // Place the largest partitions first, while all brokers still have space for them.
        partitions.sort_by_key(|partition| {
            let found = self.partitions.get(*partition);
            Reverse(found.map_or(0, |found| found.source.bytes))
        });

        let mut held = vec![0_usize; self.brokers.len()];
        for host in self.partitions.iter().flat_map(|found| &found.replicas) {
            if let Some(count) = held.get_mut(*host) {
                *count += 1;
            }
        }

        let mut added = vec![0_usize; self.brokers.len()];
        let mut without_place = Vec::new();
        for partition in &partitions {
            let factor = replication_factor(*partition);
            while let Some(found) = self.partitions.get(*partition)
                && found.replicas.len() < factor
            {
                let brokers = self
                    .brokers
                    .iter()
                    .enumerate()
                    .filter(|(host, broker)| broker.usable || found.replicas.contains(host))
                    .count();
                if brokers < factor {
                    let partition = found.source.id;
                    return Err(PlacementRefusal::TooFewBrokers {
                        partition,
                        replication_factor: factor,
                        brokers,
                    });
                }

                let Some(target) = self.best_new_host(*partition, &held, &added, spread) else {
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
        self.check_racks(&partitions)
    }

    /// Refuses the placement if a partition spans fewer racks than before, although it has enough
    /// replicas to span more.
    fn check_racks(&self, partitions: &[usize]) -> Result<(), PlacementRefusal> {
        let mut without_disk = Vec::new();
        let mut without_rack = Vec::new();
        for position in partitions {
            let Some(partition) = self.partitions.get(*position) else {
                continue;
            };
            let used = self.racks(&partition.replicas);
            let racks_before = self.racks(&partition.original).len();
            if used.len() >= racks_before.min(partition.replicas.len()) {
                continue;
            }

            // If a rack that the partition does not use has a usable broker, that broker was not
            // chosen because its disk is too full.
            let has_other_rack = self
                .brokers
                .iter()
                .any(|broker| broker.usable && !used.contains(&broker.rack));
            if has_other_rack {
                without_disk.push(partition.source.id);
            } else {
                without_rack.push(partition.source.id);
            }
        }

        refuse_if_any(without_disk, PlacementRefusal::TooLittleDisk)?;
        refuse_if_any(without_rack, PlacementRefusal::FewerRacks)
    }

    /// Returns the best broker for one more replica of the partition.
    ///
    /// `held` says how many replicas each broker had before this plan, and `added` how many it has
    /// got since. Their sum breaks a tie in load, for example if the partition is empty.
    fn best_new_host(
        &self,
        partition: usize,
        held: &[usize],
        added: &[usize],
        spread: Spread,
    ) -> Option<usize> {
        let found = self.partitions.get(partition)?;
        let is_first = found.replicas.is_empty();
        let used = self.racks(&found.replicas);
        let load = found.share(if is_first { 0 } else { 1 });

        let hosts = self
            .brokers
            .iter()
            .enumerate()
            .filter(|(host, _)| self.may_host(partition, *host));
        let (best, _) = hosts.min_by_key(|&(host, broker)| {
            let cannot_lead = is_first && !broker.may_lead;
            let shares_rack = used.contains(&broker.rack);
            let count = added.get(host).copied().unwrap_or(0);
            let crowding = if spread == Spread::OverBrokers {
                count
            } else {
                0
            };
            let penalty = self.penalty(broker.load + load) - self.penalty(broker.load);
            let replicas = held.get(host).copied().unwrap_or(0) + count;
            (cannot_lead, shares_rack, crowding, penalty, replicas, host)
        })?;

        Some(best)
    }

    /// Chooses the preferred leaders of these partitions, so that each broker leads about the same
    /// number of them.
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

    /// Makes the replica on the least loaded broker the preferred leader. If `led` is not empty, it
    /// says how many partitions each broker leads. The broker that leads the fewest then wins, and
    /// the load only breaks a tie.
    fn choose_leader(&mut self, partition: usize, led: &[usize]) {
        let Some(found) = self.partitions.get(partition) else {
            return;
        };

        let leadership = found.leadership();
        let able = found
            .replicas
            .iter()
            .copied()
            .enumerate()
            .filter(|(_, broker)| self.may_lead(*broker));
        let best = able.min_by_key(|&(position, broker)| {
            let load = if position == 0 {
                self.load(broker) - leadership
            } else {
                self.load(broker)
            };
            let led = led.get(broker).copied().unwrap_or(0);
            let penalty = self.penalty(load + leadership) - self.penalty(load);
            (led, penalty, position)
        });

        if let Some((_, broker)) = best {
            self.take(broker, Step::Lead(partition), broker);
        }
    }

    /// Removes followers until the partition has no more than this many replicas. Keeps as many
    /// racks as possible, and relieves the fullest brokers.
    fn remove_replicas(&mut self, partition: usize, replication_factor: usize) {
        while let Some(found) = self.partitions.get(partition)
            && found.replicas.len() > replication_factor
        {
            let followers = found.replicas.iter().skip(1).copied();
            let least_useful = followers.max_by_key(|&follower| {
                let shares_rack = self.shares_rack(follower, &found.replicas);
                let load = self.load(follower);
                let relief = self.penalty(load) - self.penalty(load - found.share(1));
                (shares_rack, relief, Reverse(follower))
            });
            let Some(follower) = least_useful else {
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

/// Returns the new partitions. Those without an expected size and traffic get the mean of the
/// cluster's partitions.
fn with_expected_load(new: &[PlacedPartition], cluster: &BalanceInput) -> Vec<PlacedPartition> {
    let bytes = mean(&cluster.partitions, |placed| placed.bytes);
    let bytes_in_per_sec = mean(&cluster.partitions, |placed| placed.bytes_in_per_sec);

    let mut partitions = new.to_vec();
    for partition in &mut partitions {
        if partition.bytes == 0 && partition.bytes_in_per_sec == 0 {
            partition.bytes = bytes;
            partition.bytes_in_per_sec = bytes_in_per_sec;
            partition.bytes_out_per_sec = None;
        }
    }
    partitions
}

fn mean(partitions: &[PlacedPartition], value: fn(&PlacedPartition) -> u64) -> u64 {
    let count = u64::try_from(partitions.len()).unwrap_or(u64::MAX).max(1);
    partitions.iter().map(value).fold(0, u64::saturating_add) / count
}

fn refuse_if_any(
    partitions: Vec<PartitionId>,
    reason: fn(Vec<PartitionId>) -> PlacementRefusal,
) -> Result<(), PlacementRefusal> {
    let distinct: BTreeSet<PartitionId> = partitions.into_iter().collect();
    if distinct.is_empty() {
        Ok(())
    } else {
        Err(reason(distinct.into_iter().collect()))
    }
}
