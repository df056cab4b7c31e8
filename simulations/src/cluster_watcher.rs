//! Finds changes in the simulated cluster for the timeline, by comparing its state before and
//! after.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::basics::ids::{BrokerId, Offset, PartitionId};
use tanist_model::kafka::metadata::BrokerState;

use super::kafka::Kafka;

/// A change in the simulated cluster. Partitions with the same change share one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterChange {
    /// `from` or `to` is `None` if the partitions had or have no leader.
    LeaderChanged {
        from: Option<BrokerId>,
        to: Option<BrokerId>,
        partitions: Vec<PartitionId>,
    },
    /// How many acks=1 records were lost, and how many of them a follower had replicated.
    AcksOneRecordsLost { records: u64, replicated: u64 },
    /// The broker, and from how many partitions' ISRs it was removed.
    LeftIsr(BrokerId, usize),
    /// The broker, and how many partitions' ISRs it joined.
    JoinedIsr(BrokerId, usize),
    /// `None` means that the broker is no longer registered.
    BrokerStateChanged(BrokerId, Option<BrokerState>),
}

impl ClusterChange {
    /// Returns the broker that has joined or left ISRs, or `None` for any other change.
    pub(crate) fn isr_member(&self) -> Option<BrokerId> {
        match self {
            Self::LeftIsr(broker, _) | Self::JoinedIsr(broker, _) => Some(*broker),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct PartitionState {
    leader: Option<BrokerId>,
    isr: Vec<BrokerId>,
}

#[derive(Debug, Default)]
pub(crate) struct ClusterWatcher {
    metadata_end: Offset,
    partitions: BTreeMap<PartitionId, PartitionState>,
    brokers: BTreeMap<BrokerId, BrokerState>,
    lost_acks_one: u64,
    lost_although_replicated: u64,
}

impl ClusterWatcher {
    pub(crate) fn new(kafka: &Kafka) -> Self {
        let mut watch = Self::default();
        let _ = watch.take_changes(kafka);
        watch
    }

    pub(crate) fn take_changes(&mut self, kafka: &Kafka) -> Vec<ClusterChange> {
        let truth = kafka.truth();
        let mut changes: Vec<ClusterChange> = self.new_acks_one_losses(kafka).into_iter().collect();
        let end = truth.metadata_log_end_offset();
        if self.metadata_end == end && end != Offset(0) {
            return changes;
        }

        self.metadata_end = end;
        changes.extend(self.broker_state_changes(kafka));
        let mut leads: BTreeMap<(Option<BrokerId>, Option<BrokerId>), Vec<PartitionId>> =
            BTreeMap::new();
        let (mut left, mut joined): (BTreeMap<BrokerId, usize>, BTreeMap<BrokerId, usize>) =
            Default::default();
        for id in truth.partitions() {
            let (leader, Some(isr)) = (truth.leader(id), truth.isr(id)) else {
                continue;
            };

            if self
                .partitions
                .get(&id)
                .is_some_and(|before| before.leader == leader && before.isr == isr)
            {
                continue;
            }

            let now = PartitionState {
                leader,
                isr: isr.to_vec(),
            };
            let Some(before) = self.partitions.insert(id, now) else {
                continue;
            };
            if before.leader != leader {
                leads.entry((before.leader, leader)).or_default().push(id);
            }

            for (count, members, others) in [
                (&mut left, before.isr.as_slice(), isr),
                (&mut joined, isr, before.isr.as_slice()),
            ] {
                for broker in members.iter().filter(|broker| !others.contains(broker)) {
                    let sum = count.entry(*broker).or_default();
                    *sum = sum.saturating_add(1);
                }
            }
        }

        changes.extend(leads.into_iter().map(|((from, to), partitions)| {
            ClusterChange::LeaderChanged {
                from,
                to,
                partitions,
            }
        }));
        changes.extend(
            left.into_iter()
                .map(|(broker, count)| ClusterChange::LeftIsr(broker, count)),
        );

        changes.extend(
            joined
                .into_iter()
                .map(|(broker, count)| ClusterChange::JoinedIsr(broker, count)),
        );
        changes
    }

    fn new_acks_one_losses(&mut self, kafka: &Kafka) -> Option<ClusterChange> {
        let truth = kafka.truth();
        let records = truth.lost_unreplicated().saturating_sub(self.lost_acks_one);
        if records == 0 {
            return None;
        }

        let replicated = truth
            .lost_although_replicated()
            .saturating_sub(self.lost_although_replicated);
        self.lost_acks_one += records;
        self.lost_although_replicated += replicated;
        Some(ClusterChange::AcksOneRecordsLost {
            records,
            replicated,
        })
    }

    fn broker_state_changes(&mut self, kafka: &Kafka) -> Vec<ClusterChange> {
        let now: BTreeMap<BrokerId, BrokerState> = kafka
            .truth()
            .registrations()
            .iter()
            .map(|(id, registration)| (*id, registration.state))
            .collect();
        let before = std::mem::replace(&mut self.brokers, now);
        let ids: BTreeSet<BrokerId> = before.keys().chain(self.brokers.keys()).copied().collect();
        let changed = ids
            .into_iter()
            .filter(|id| before.get(id) != self.brokers.get(id));
        changed
            .map(|id| ClusterChange::BrokerStateChanged(id, self.brokers.get(&id).copied()))
            .collect()
    }
}
