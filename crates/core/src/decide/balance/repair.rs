//! Moves replicas that break a rule.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::BrokenRule;
use super::relieve::Step;
use super::search::Search;

impl Search<'_> {
    pub(super) fn repair(&mut self) {
        let receives = |host: &usize| self.brokers.get(*host).is_some_and(|broker| broker.usable);
        let hosts: Vec<usize> = (0..self.brokers.len()).filter(receives).collect();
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

    /// Returns a broker whose replica shares its rack with another one, and the best broker in a
    /// rack without a replica.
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

        let shares_rack = |broker: &&usize| {
            found
                .replicas
                .iter()
                .filter(|other| self.rack(**other) == self.rack(**broker))
                .nth(1)
                .is_some()
        };
        let is_new_rack = |host: &usize| self.rack(*host).is_some_and(|rack| !used.contains(&rack));
        let new_racks: Vec<usize> = hosts.iter().copied().filter(is_new_rack).collect();

        let best_of = |broker: &usize| {
            let (gain, host) = self
                .choices(*broker, Step::Move(partition), &new_racks)
                .into_iter()
                .max()?;
            Some((gain, Reverse(*broker), host))
        };
        let best = found
            .replicas
            .iter()
            .filter(shares_rack)
            .filter_map(best_of)
            .max();

        best.map(|(_, Reverse(broker), Reverse(host))| (broker, host))
    }

    /// Moves the largest replicas away from disks that are above their limit.
    fn empty_full_disks(&mut self, hosts: &[usize]) {
        let excess = |search: &Self, broker: usize| {
            search
                .brokers
                .get(broker)
                .map_or(0, |broker| broker.excess_bytes)
        };
        let mut replicas: Vec<(Reverse<u64>, usize, usize)> = Vec::new();
        for (partition, found) in self
            .partitions
            .iter()
            .enumerate()
            .filter(|(_, placed)| placed.source.movable)
        {
            let full = found
                .replicas
                .iter()
                .filter(|broker| excess(self, **broker) != 0);
            replicas.extend(full.map(|broker| (Reverse(found.source.bytes), partition, *broker)));
        }

        replicas.sort_unstable();
        for (Reverse(bytes), partition, broker) in replicas
            .into_iter()
            .filter(|(Reverse(bytes), ..)| *bytes != 0)
        {
            if excess(self, broker) == 0 {
                continue;
            }

            if let Some((_, Reverse(host))) = self
                .choices(broker, Step::Move(partition), hosts)
                .into_iter()
                .max()
            {
                self.take(broker, Step::Move(partition), host);
                self.repaired
                    .entry(partition)
                    .or_insert(BrokenRule::FullDisk);
                if let Some(broker) = self.brokers.get_mut(broker) {
                    broker.excess_bytes = broker.excess_bytes.saturating_sub(bytes);
                }
            }
        }
    }
}
