//! Finds the partitions whose followers are too far behind a leader that may still run.
//!
//! The guard would hold back a whole plan because of one such partition. So the plan leaves these
//! partitions out for as long as Kafka would wait for their leader. After that, the guard lets them
//! move or asks a person.

use std::collections::BTreeMap;

use super::choose::{Target, has_crashed};
use crate::policy::Policy;
use crate::votes::{client_traffic, is_lagging, is_newly_unreachable};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::missing_records::EXCESS_RECORDS_MAX;
use tanist_model::failover::observation::ClientTraffic;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::PartitionSet;

/// The failed brokers of one plan that are newly unreachable, and have not crashed.
#[derive(Debug)]
pub(super) struct AwaitedBrokers<'a> {
    snapshot: &'a Snapshot,
    /// For each broker, whether it still follows the metadata log. If it does, Kafka would not
    /// fence it, and it would stay the leader.
    is_kept: BTreeMap<BrokerId, bool>,
}

impl<'a> AwaitedBrokers<'a> {
    pub(super) fn new(
        failed: impl Iterator<Item = BrokerId>,
        snapshot: &'a Snapshot,
        policy: &Policy,
    ) -> Self {
        let is_kept = failed
            .filter(|broker| is_newly_unreachable(*broker, snapshot, policy))
            .filter(|broker| !has_crashed(*broker, snapshot, policy))
            // Skip a broker if a person has already been asked about the records that its failover
            // would delete. That question stays with the person.
            .filter(|broker| {
                let outage = snapshot.outage(*broker);
                outage.is_none_or(|outage| outage.loss_left_to_person.is_none())
            })
            .map(|broker| (broker, !is_lagging(broker, snapshot, policy)))
            // Skip a broker that follows the metadata log while clients still write to it. The
            // guard then holds the whole plan back, and gives the reason.
            .filter(|&(broker, is_kept)| {
                let traffic = client_traffic(broker, snapshot, policy);
                !(is_kept && matches!(traffic, ClientTraffic::Active(_)))
            })
            .collect();
        Self { snapshot, is_kept }
    }

    pub(super) fn are_missing_records_unknown(&self, id: &PartitionId, broker: BrokerId) -> bool {
        self.is_kept.contains_key(&broker) && self.snapshot.missing_records_unknown.contains(id)
    }

    /// Returns whether the partition exceeds its own limit for missing records or for lag, if
    /// `leader` replaces `broker`.
    pub(super) fn exceeds_own_limit(
        &self,
        id: &PartitionId,
        broker: BrokerId,
        leader: BrokerId,
    ) -> bool {
        self.excess_loss(id, broker, leader) > 0 || self.excess_lag(id, broker) > 0
    }

    /// Returns whether these elections together exceed `EXCESS_RECORDS_MAX`, the allowance for
    /// records beyond the partitions' own limits. The deleted records and the lag are each compared
    /// with it. For deleted records, earlier plans of the failover have used up a part.
    pub(super) fn exceed_limit(&self, targets: &[Target<'_>]) -> bool {
        let mut loss: u64 = 0;
        let mut lag: u64 = 0;
        for target in targets {
            if let Some(broker) = target.partition.leader {
                loss = loss.saturating_add(self.excess_loss(&target.id, broker, target.leader));
                lag = lag.saturating_add(self.excess_lag(&target.id, broker));
            }
        }

        let brokers = self.is_kept.keys();
        let used = brokers
            .filter_map(|broker| Some(self.snapshot.outage(*broker)?.excess_records))
            .max();
        loss > EXCESS_RECORDS_MAX.saturating_sub(used.unwrap_or(0)) || lag > EXCESS_RECORDS_MAX
    }

    /// Returns whether the followers of these partitions of `broker` together lag by more than that
    /// allowance. See [`Self::excess_lag`].
    pub(super) fn followers_lag(&self, partitions: &PartitionSet, broker: BrokerId) -> bool {
        let lags = partitions.iter().map(|id| self.excess_lag(&id, broker));
        lags.fold(0, u64::saturating_add) > EXCESS_RECORDS_MAX
    }

    /// Returns how many records beyond the partition's limit `leader` would probably delete.
    fn excess_loss(&self, id: &PartitionId, broker: BrokerId, leader: BrokerId) -> u64 {
        if !self.is_kept.contains_key(&broker) {
            return 0;
        }

        let missing = self
            .snapshot
            .missing_records
            .get(id, leader)
            .unwrap_or_default();
        let records = missing.records.max(missing.lag_records);
        records.saturating_sub(missing.limit_records)
    }

    /// Returns the sum of the records by which the followers lag beyond the partition's limit.
    /// Returns 0 unless `broker` still follows the metadata log, so that Kafka would keep it as the
    /// leader.
    ///
    /// The lag matters because, after an election, writes with acks=all pause until the slowest
    /// follower has fetched. It costs less to wait out a short fault of the client network.
    fn excess_lag(&self, id: &PartitionId, broker: BrokerId) -> u64 {
        if self.is_kept.get(&broker) != Some(&true) {
            return 0;
        }

        let missing_records = self.snapshot.missing_records.replica_values(*id);
        missing_records
            .map(|(_, missing)| missing.lag_records.saturating_sub(missing.limit_records))
            .fold(0, u64::saturating_add)
    }
}
