//! Followers that have to catch up with their leader.

use std::collections::BTreeMap;
use std::time::Duration;

use super::events::BrokerTask;
use super::state::{Broker, DiskState, FetchState, Partition, PartitionIndex, Replica};
use super::throttle::{FetchAllowance, FetchedBytes};
use super::{Kafka, timing};
use tanist_model::basics::ids::BrokerId;

impl Kafka {
    fn can_fetch(&self, partition: &Partition, follower: &Replica) -> bool {
        // A leader does not serve a new replica until it has the metadata change that added it.
        let knows = |source: &&Replica| source.applied_state.replicas.contains(&follower.broker);
        let Some(source) = partition.fetch_source(follower).filter(knows) else {
            return false;
        };
        let pulls = |broker: &Broker| {
            broker.is_serving() && broker.disk != DiskState::Blocked && !broker.is_fetching_frozen
        };
        let gives = |broker: &Broker| broker.is_serving() && broker.replication_frozen.is_none();
        self.brokers.get(&follower.broker).is_some_and(pulls)
            && self.brokers.get(&source.broker).is_some_and(gives)
    }

    /// Updates which followers of these partitions can fetch. A follower that can fetch again will
    /// have caught up after a delay from `range` plus the time to fetch its missing records.
    pub(super) fn update_fetching(&mut self, indexes: &[PartitionIndex], range: timing::Range) {
        let mut beginning: BTreeMap<BrokerId, (Vec<PartitionIndex>, u64)> = BTreeMap::new();
        for index in indexes {
            let Some(partition) = self.partition(*index) else {
                continue;
            };

            let mut disconnected = Vec::new();
            for follower in partition
                .replicas
                .iter()
                .filter(|replica| replica.leader_state.is_none())
            {
                match (follower.fetch_state, self.can_fetch(partition, follower)) {
                    (FetchState::Idle, true) => {
                        // A follower that begins to fetch needs time for its missing records. Do
                        // not count those of a throttled follower here: each of its fetches takes
                        // its own time later.
                        let free = |source: &&Replica| {
                            !self.is_throttled(partition, follower.broker, source)
                        };
                        let source = partition.fetch_source(follower).filter(free);
                        let missing = source.map_or(0, |source| {
                            source.log.end().saturating_sub(follower.log.end())
                        });
                        let (list, all) = beginning.entry(follower.broker).or_default();
                        list.push(*index);
                        *all = all.saturating_add(missing);
                    }
                    (
                        FetchState::CatchingUp(_) | FetchState::Throttled(_) | FetchState::CaughtUp,
                        false,
                    ) => disconnected.push(follower.broker),
                    (FetchState::Idle, false) | (_, true) => {}
                }
            }

            let now = self.now;
            let Some(partition) = self.partition_mut(*index) else {
                continue;
            };

            for replica in partition
                .replicas
                .iter_mut()
                .filter(|replica| disconnected.contains(&replica.broker))
            {
                replica.stop_fetching(now);
            }
        }

        for (id, (indexes, missing)) in beginning {
            let micros =
                missing.saturating_mul(timing::MICROS_PER_S) / timing::CATCH_UP_RECORDS_PER_S;
            let done = self
                .random_time((id, "fetch"), range)
                .plus(Duration::from_micros(micros));
            for index in indexes {
                if let Some(replica) = self.replica_mut(index, id) {
                    replica.fetch_state = FetchState::CatchingUp(done);
                }
            }
            self.schedule_broker_task(done, id, BrokerTask::ContinueCatchUp);
        }
    }

    /// Continues the catch-up of this broker's followers. Those that are due have now caught up,
    /// and throttled ones fetch as much as their quotas allow.
    pub(super) fn continue_catch_up(&mut self, id: BrokerId) {
        let now = self.now;
        self.update_steady_traffic();
        let mut fetched = FetchedBytes::default();
        let mut partly_fetched = Vec::new();
        let mut throttled = BTreeMap::new();
        for index in self.hosted(id) {
            let due = |replica: &&Replica| {
                matches!(
                    replica.fetch_state,
                    FetchState::CatchingUp(at) | FetchState::Throttled(at) if at <= now
                )
            };
            let Some(partition) = self.partition(index) else {
                continue;
            };
            let Some(follower) = partition.replica(id).filter(due) else {
                continue;
            };

            let source = match partition.fetch_source(follower) {
                Some(source) if self.can_fetch(partition, follower) => Some(source.broker),
                _ => None,
            };
            let Some(leader) = source else {
                if let Some(replica) = self.replica_mut(index, id) {
                    replica.fetch_state = FetchState::Idle;
                }
                continue;
            };

            self.append_writes_until_now(index);
            match self.fetch_allowance(index, id, leader, &mut fetched) {
                FetchAllowance::All => self.finish_catch_up(index, id, leader),
                FetchAllowance::Records(records) => {
                    self.fetch_part(index, id, leader, records);
                    partly_fetched.push((index, leader));
                }
                FetchAllowance::NotBefore(at) => {
                    throttled.insert(index, at);
                }
            }
        }

        self.charge_quotas(id, &fetched);
        throttled.extend(
            partly_fetched
                .into_iter()
                .map(|(index, leader)| (index, self.next_fetch_at(index, id, leader))),
        );
        self.throttle_until(id, &throttled);
    }

    fn finish_catch_up(&mut self, index: PartitionIndex, id: BrokerId, leader: BrokerId) {
        let now = self.now;
        let Some(partition) = self.partition_mut(index) else {
            return;
        };

        let in_isr = partition.has_in_isr(leader, id);
        let source = partition
            .replica(leader)
            .map(|replica| (replica.log.clone(), replica.high_watermark));
        let Some((log, high_watermark)) = source else {
            return;
        };

        if let Some(replica) = partition.replica_mut(id) {
            replica.log.copy_from(&log);
            replica.high_watermark = high_watermark;
            replica.fetch_state = FetchState::CaughtUp;
            replica.caught_up_at = Some(now);
        }

        self.advance_high_watermark(index, leader);
        if !in_isr {
            self.request_isr_change(index, leader);
        }
    }

    /// Truncates the follower's log where it diverges from the leader's, then fetches the next
    /// records.
    fn fetch_part(&mut self, index: PartitionIndex, id: BrokerId, leader: BrokerId, records: u64) {
        let Some(partition) = self.partition_mut(index) else {
            return;
        };

        let source = partition
            .replica(leader)
            .map(|replica| (replica.log.clone(), replica.high_watermark));
        let Some(((log, high_watermark), replica)) = source.zip(partition.replica_mut(id)) else {
            return;
        };

        let common = replica.log.common_records(&log);
        replica
            .log
            .copy_prefix(&log, common.saturating_add(records));
        replica.high_watermark = high_watermark.min(replica.log.end());
    }
}
