//! Computes how a partition changes in the metadata log: its leader, its ISR and the progress of a
//! reassignment.
//!
//! These are pure functions that follow the rules of `PartitionChangeBuilder` in Kafka's
//! controller.

use std::collections::BTreeSet;

use super::Kafka;
use super::spec::Version;
use super::state::Partition;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct PartitionState {
    pub(super) leader: Option<BrokerId>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) partition_epoch: u32,
    pub(super) replicas: Vec<BrokerId>,
    pub(super) isr: Vec<BrokerId>,
    pub(super) elr: Vec<BrokerId>,
    pub(super) last_known_leader: Option<BrokerId>,
    pub(super) adding: Vec<BrokerId>,
    pub(super) removing: Vec<BrokerId>,
}

impl PartitionState {
    pub(super) fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Returns this state after another change in the same batch. Both were computed from the `old`
    /// state, and the second one sets only the fields that differ from it.
    pub(super) fn followed_by(mut self, change: &Self, old: &Self) -> Self {
        let set = |field: &mut Vec<BrokerId>, new: &Vec<BrokerId>, old: &Vec<BrokerId>| {
            if new != old {
                field.clone_from(new);
            }
        };
        set(&mut self.replicas, &change.replicas, &old.replicas);
        set(&mut self.isr, &change.isr, &old.isr);
        set(&mut self.elr, &change.elr, &old.elr);
        set(&mut self.adding, &change.adding, &old.adding);
        set(&mut self.removing, &change.removing, &old.removing);
        if change.leader_epoch != old.leader_epoch {
            self.leader = change.leader;
            self.leader_epoch = LeaderEpoch(self.leader_epoch.0.saturating_add(1));
        }

        self.partition_epoch = self.partition_epoch.saturating_add(1);
        self
    }

    /// Returns the effective `min.insync.replicas`, which is never larger than the number of
    /// replicas.
    pub(super) fn min_isr(&self, configured: u16) -> usize {
        usize::from(configured).min(self.replicas.len())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Election {
    /// Keeps the leader if it is valid. Otherwise elects an ISR member.
    Online,
    /// Elects the first replica if it is in the ISR.
    Preferred,
    /// Elects an ISR member or, if there is none, any live replica.
    Unclean,
}

pub(super) struct PartitionChange<'a> {
    old: &'a PartitionState,
    kafka: &'a Kafka,
    min_isr: u16,
    election: Election,
    next: PartitionState,
    /// The broker that leaves the ISR. It must not lead, although its registration may still be
    /// active.
    leaving: Option<BrokerId>,
    unclean_shutdown: Option<BrokerId>,
}

impl<'a> PartitionChange<'a> {
    pub(super) fn new(kafka: &'a Kafka, partition: &'a Partition) -> Self {
        let old = partition.state.as_ref();
        let min_isr = kafka.min_isr(partition);
        Self {
            old,
            kafka,
            min_isr,
            election: Election::Online,
            next: old.clone(),
            leaving: None,
            unclean_shutdown: None,
        }
    }

    pub(super) fn electing(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    pub(super) fn without(mut self, broker: BrokerId) -> Self {
        self.next.isr.retain(|member| *member != broker);
        self.leaving = Some(broker);
        self
    }

    /// Removes a broker that has returned after an unclean shutdown.
    pub(super) fn after_unclean_shutdown_of(mut self, broker: BrokerId) -> Self {
        self.unclean_shutdown = Some(broker);
        self.without(broker)
    }

    pub(super) fn with_isr(mut self, isr: Vec<BrokerId>) -> Self {
        self.next.isr = isr;
        self
    }

    /// Starts a reassignment. The replicas to remove stay at the end of the list, ordered by ID. As
    /// in Kafka, an earlier reassignment stays in force where the new one adds or removes nothing.
    pub(super) fn reassign_to(mut self, wanted: &[BrokerId]) -> Self {
        let present = &self.old.replicas;
        let removing: BTreeSet<BrokerId> = present
            .iter()
            .filter(|broker| !wanted.contains(broker))
            .copied()
            .collect();
        let adding: BTreeSet<BrokerId> = wanted
            .iter()
            .filter(|broker| !present.contains(broker))
            .copied()
            .collect();

        self.next.replicas = wanted.iter().chain(&removing).copied().collect();
        if !adding.is_empty() {
            self.next.adding = adding.into_iter().collect();
        }
        if !removing.is_empty() {
            self.next.removing = removing.into_iter().collect();
        }

        self
    }

    pub(super) fn cancel_reassignment(mut self) -> Self {
        let adding = std::mem::take(&mut self.next.adding);
        self.next.removing.clear();
        self.next.replicas.retain(|broker| !adding.contains(broker));
        self.next.isr.retain(|broker| !adding.contains(broker));
        self
    }

    /// Returns the new state, or `None` if nothing changes.
    pub(super) fn build(mut self) -> Option<PartitionState> {
        self.complete_reassignment();
        self.update_elr();
        let elected = self.elect();

        // The leader epoch also rises if replicas were removed, so that they notice it.
        let epoch_rises = elected != self.old.leader
            || self
                .old
                .replicas
                .iter()
                .any(|broker| !self.next.replicas.contains(broker));
        if self.next.isr.is_empty() && !self.kafka.settings.elr {
            self.next.isr.clone_from(&self.old.isr);
        }

        self.next.leader = elected;
        self.update_last_known_leader();
        if epoch_rises {
            self.next.leader_epoch = LeaderEpoch(self.old.leader_epoch.0.saturating_add(1));
        }
        if self.next == *self.old {
            return None;
        }

        self.next.partition_epoch = self.old.partition_epoch.saturating_add(1);
        Some(self.next)
    }

    fn complete_reassignment(&mut self) {
        if !self.next.is_reassigning() {
            return;
        }

        let without_removed = |list: &[BrokerId]| -> Vec<BrokerId> {
            list.iter()
                .filter(|broker| !self.next.removing.contains(broker))
                .copied()
                .collect()
        };
        let isr = without_removed(&self.next.isr);
        let replicas = without_removed(&self.next.replicas);
        let all_of = |wanted: &[BrokerId]| wanted.iter().all(|broker| isr.contains(broker));

        let before = self
            .next
            .replicas
            .iter()
            .filter(|broker| !self.next.adding.contains(broker))
            .count();
        let complete = match self.kafka.version {
            // KAFKA-15665: the ISR must contain the whole new list.
            Version::V3_9 | Version::V4_0 | Version::V4_1 | Version::V4_2 => all_of(&replicas),
            // KAFKA-19975: the ISR must contain all added replicas, and the whole new list only if
            // it is shorter.
            Version::V4_3 | Version::V4_4 | Version::Next => {
                all_of(&self.next.adding) && (before <= replicas.len() || all_of(&replicas))
            }
        };

        if !isr.is_empty() && complete {
            self.next.isr = isr;
            self.next.replicas = replicas;
            self.next.adding.clear();
            self.next.removing.clear();
            self.next
                .elr
                .retain(|broker| self.next.replicas.contains(broker));
        }
    }

    /// Updates the replicas that can still lead although they have left the ISR (KIP-966).
    fn update_elr(&mut self) {
        if !self.kafka.settings.elr {
            return;
        }

        // Kafka uses the old number of replicas here, and keeps replicas that are being removed.
        // The recordings of `remove-to-one` show it.
        if self.old.min_isr(self.min_isr) <= self.next.isr.len() {
            self.next.elr.clear();
            return;
        }

        let mut candidates: Vec<BrokerId> =
            self.old.elr.iter().chain(&self.old.isr).copied().collect();
        candidates.sort_unstable();
        candidates.dedup();
        candidates.retain(|broker| {
            !self.next.isr.contains(broker) && self.unclean_shutdown != Some(*broker)
        });
        self.next.elr = candidates;
    }

    fn is_acceptable(&self, broker: BrokerId) -> bool {
        self.leaving != Some(broker) && self.kafka.is_active(broker)
    }

    fn may_lead(&self, broker: BrokerId) -> bool {
        let clean = self.next.isr.contains(&broker)
            || (self.next.isr.is_empty() && self.next.elr.contains(&broker));
        clean && self.is_acceptable(broker)
    }

    /// Returns the new leader. If it was not in the ISR, it becomes the only ISR member.
    fn elect(&mut self) -> Option<BrokerId> {
        let first_valid = |change: &Self| {
            change
                .next
                .replicas
                .iter()
                .copied()
                .find(|broker| change.may_lead(*broker))
        };
        let present = self.old.leader.filter(|leader| self.may_lead(*leader));

        let first = self
            .next
            .replicas
            .first()
            .copied()
            .filter(|first| self.may_lead(*first));
        let elected = match self.election {
            Election::Preferred => first.or(present).or_else(|| first_valid(self)),
            Election::Online | Election::Unclean => present.or_else(|| first_valid(self)),
        };

        if let Some(elected) = elected {
            if self.next.isr.is_empty() {
                self.next.isr = vec![elected];
                self.next.elr.retain(|broker| *broker != elected);
            }
            return Some(elected);
        }

        let unclean = self.last_known_leader().or_else(|| {
            let mut living = self
                .next
                .replicas
                .iter()
                .copied()
                .filter(|broker| self.is_acceptable(*broker));
            if self.election == Election::Unclean {
                living.next()
            } else {
                None
            }
        })?;

        self.next.isr = vec![unclean];
        self.next.elr.clear();
        Some(unclean)
    }

    fn last_known_leader(&self) -> Option<BrokerId> {
        let none_clean = self.next.isr.is_empty() && self.next.elr.is_empty();
        self.old
            .last_known_leader
            .filter(|last| self.kafka.settings.elr && none_clean && self.is_acceptable(*last))
    }

    fn update_last_known_leader(&mut self) {
        if !self.kafka.settings.elr {
            return;
        }
        match self.next.leader {
            Some(_) => self.next.last_known_leader = None,
            None => self.next.last_known_leader = self.old.leader.or(self.old.last_known_leader),
        }
    }
}
