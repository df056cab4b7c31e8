//! Moves replicas that share a rack although another rack is unused, or that are on a disk that is
//! too full.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::BrokenRule;
use super::relieve::Step;
use super::search::Search;

impl Search<'_> {
    pub(super) fn repair(&mut self) {
        let hosts: Vec<usize> = (0..self.brokers.len())
            .filter(|host| self.brokers.get(*host).is_some_and(|broker| broker.usable))
            .collect();
        let racks = self.racks(&hosts);
        for partition in 0..self.partitions.len() {
            while let Some((broker, host)) = self.shared_rack(partition, &hosts, &racks) {
                self.take(broker, Step::Move(partition), host);
                self.repaired.insert(partition, BrokenRule::SharedRack);
            }
        }

        if self.brokers.iter().any(|broker| broker.excess_bytes != 0) {
            self.empty_full_disks(&hosts);
        }
    }

    /// Returns a move that spreads the partition over one more rack: a broker whose replica shares
    /// its rack with another replica, and the best target in a rack that has none.
    fn shared_rack(
        &self,
        partition: usize,
        hosts: &[usize],
        racks: &BTreeSet<usize>,
    ) -> Option<(usize, usize)> {
        let found = self
            .partitions
            .get(partition)
            .filter(|partition| partition.source.movable)?;
        let used = self.racks(&found.replicas);
        if used.len() == found.replicas.len() || racks.is_subset(&used) {
            return None;
        }

        let in_new_racks: Vec<usize> = hosts
            .iter()
            .copied()
            .filter(|host| self.rack(*host).is_some_and(|rack| !used.contains(&rack)))
            .collect();
        let (_, Reverse(broker), Reverse(host)) = found
            .replicas
            .iter()
            .filter(|broker| self.shares_rack(**broker, &found.replicas))
            .filter_map(|broker| {
                let (gain, host) =
                    self.best_choice(*broker, Step::Move(partition), &in_new_racks)?;
                Some((gain, Reverse(*broker), host))
            })
            .max()?;

        Some((broker, host))
    }

    /// Moves the largest replicas away from disks that are above their limit.
    fn empty_full_disks(&mut self, hosts: &[usize]) {
        let mut replicas: Vec<(Reverse<u64>, usize, usize)> = Vec::new();
        for (partition, found) in self.partitions.iter().enumerate() {
            if !found.source.movable {
                continue;
            }
            for &broker in &found.replicas {
                if self.is_too_full(broker) {
                    replicas.push((Reverse(found.source.bytes), partition, broker));
                }
            }
        }
        replicas.sort_unstable();

        for (Reverse(bytes), partition, broker) in replicas {
            if bytes == 0 || !self.is_too_full(broker) {
                continue;
            }
            let step = Step::Move(partition);
            let Some((_, Reverse(host))) = self.best_choice(broker, step, hosts) else {
                continue;
            };

            self.take(broker, step, host);
            self.repaired
                .entry(partition)
                .or_insert(BrokenRule::FullDisk);
            if let Some(broker) = self.brokers.get_mut(broker) {
                broker.excess_bytes = broker.excess_bytes.saturating_sub(bytes);
            }
        }
    }

    fn is_too_full(&self, broker: usize) -> bool {
        self.brokers
            .get(broker)
            .is_some_and(|broker| broker.excess_bytes != 0)
    }
}
