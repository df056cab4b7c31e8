//! Replication throttles (KIP-73): they limit how fast replicas outside the ISR catch up.
//!
//! Each broker has one quota as a leader and one as a follower. Topics define the replicas to which
//! the quotas apply. As in `ReplicationQuotaManager`, a response is sent in full and counted
//! afterwards, for the length of a window.
//!
//! The model is simpler than Kafka in three ways. Changed settings apply at once. Of the traffic to
//! ISR members, only the writes of [`WriteRate`](super::spec::WriteRate) count. And these writes
//! free the quota as soon as they stop, not within a window. `docs/internals/kafka-behaviour.md`
//! compares elections under a throttle with real brokers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::admin::{ChangeResult, done};
use super::events::BrokerTask;
use super::state::{FetchState, Partition, PartitionIndex, Replica};
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;

/// How fast a broker may send records to followers outside the ISR as a leader, and fetch missing
/// records as a follower. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct ThrottleRates {
    pub leader_bytes_per_s: Option<u64>,
    pub follower_bytes_per_s: Option<u64>,
}

/// The replicas of a topic to which the brokers' quotas apply.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ThrottledReplicas {
    pub leader: ReplicaSelection,
    pub follower: ReplicaSelection,
}

/// The replicas of a topic to which a throttle applies.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum ReplicaSelection {
    #[default]
    None,
    All,
    /// A list of `partition:broker`.
    Listed(BTreeSet<(i32, BrokerId)>),
}

#[derive(Debug, Clone, Default)]
pub(super) struct Quotas {
    leader: Quota,
    follower: Quota,
}

#[derive(Debug, Clone, Default)]
struct Quota {
    bytes_per_s: Option<u64>,
    /// Constant traffic to ISR members, and the cost of idle fetches.
    steady_bytes_per_s: u64,
    /// The oldest fetch comes first.
    fetched: VecDeque<(Timestamp, u64)>,
    /// The sum of `fetched`.
    fetched_bytes: u64,
    /// When the first fetch of the current count was made.
    counting_since: Timestamp,
}

impl Quota {
    /// Returns when the quota allows the next fetch, or `None` if there is no limit. That is when
    /// the bytes in the quota's window no longer exceed its rate.
    fn next_fetch_at(&self, now: Timestamp) -> Option<Timestamp> {
        let left = self.bytes_per_s?.saturating_sub(self.steady_bytes_per_s);
        let mut counted = self.fetched.iter().peekable();
        let mut sum = self.fetched_bytes;
        let mut at = now;
        for _ in 0..=self.fetched.len() {
            while let Some((_, bytes)) =
                counted.next_if(|(fetched, _)| fetched.plus(timing::QUOTA_WINDOW) <= at)
            {
                sum = sum.saturating_sub(*bytes);
            }

            let Some(needs) = sum
                .saturating_mul(timing::MICROS_PER_S)
                .checked_div(left)
                .map(Duration::from_micros)
            else {
                // The traffic to ISR members uses up the whole quota. Nothing is fetched until a
                // setting changes.
                return Some(now.plus(timing::QUOTA_WINDOW));
            };

            if needs <= self.counted_for(at) {
                return Some(at);
            }

            let enough = self
                .counting_since
                .plus(needs.saturating_sub(timing::QUOTA_HEAD_START));
            let forgotten = counted
                .peek()
                .map(|(fetched, _)| fetched.plus(timing::QUOTA_WINDOW));
            let in_time = (needs <= timing::QUOTA_WINDOW).then_some(enough);
            at = in_time.into_iter().chain(forgotten).min().unwrap_or(at);
        }

        Some(at)
    }

    fn counted_for(&self, at: Timestamp) -> Duration {
        at.since(self.counting_since)
            .saturating_add(timing::QUOTA_HEAD_START)
            .min(timing::QUOTA_WINDOW)
    }

    fn charge(&mut self, bytes: u64, now: Timestamp) {
        if self.bytes_per_s.is_none() || bytes == 0 {
            return;
        }
        let is_over =
            |(fetched, _): &mut (Timestamp, u64)| fetched.plus(timing::QUOTA_WINDOW) <= now;
        while let Some((_, bytes)) = self.fetched.pop_front_if(is_over) {
            self.fetched_bytes = self.fetched_bytes.saturating_sub(bytes);
        }
        if self.fetched.is_empty() {
            self.counting_since = now;
        }
        self.fetched.push_back((now, bytes));
        self.fetched_bytes = self.fetched_bytes.saturating_add(bytes);
    }
}

impl Quotas {
    /// Forgets the fetched bytes when the broker's process ends. The rates are settings of the
    /// cluster and stay.
    pub(super) fn reset(&mut self) {
        for quota in [&mut self.leader, &mut self.follower] {
            quota.fetched.clear();
            quota.fetched_bytes = 0;
        }
    }

    pub(super) fn rates(&self) -> ThrottleRates {
        ThrottleRates {
            leader_bytes_per_s: self.leader.bytes_per_s,
            follower_bytes_per_s: self.follower.bytes_per_s,
        }
    }

    fn is_limited(&self) -> bool {
        self.leader.bytes_per_s.is_some() || self.follower.bytes_per_s.is_some()
    }
}

impl ReplicaSelection {
    fn contains(&self, partition: PartitionId, broker: BrokerId) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Listed(some) => some.contains(&(partition.number, broker)),
        }
    }
}

pub(super) enum FetchAllowance {
    All,
    Records(u64),
    NotBefore(Timestamp),
}

/// The bytes that a follower has got from each leader in one fetch. Only throttled bytes count.
#[derive(Default)]
pub(super) struct FetchedBytes(BTreeMap<BrokerId, u64>);

impl Partition {
    pub(super) fn has_in_isr(&self, leader: BrokerId, follower: BrokerId) -> bool {
        let leading = self
            .replica(leader)
            .and_then(|replica| replica.leader_state.as_ref());
        leading.is_some_and(|leading| leading.isr.contains(&follower))
    }
}

impl Kafka {
    fn throttled_replicas(&self, partition: PartitionId) -> Option<&ThrottledReplicas> {
        self.catalogue
            .topics
            .get(&partition.topic)
            .map(|topic| &topic.throttled_replicas)
    }

    /// Returns when a follower may fetch, or `None` if it is not throttled. A leader does not
    /// throttle its ISR members (`ReplicaManager.shouldLeaderThrottle`).
    fn throttled_until(
        &self,
        partition: &Partition,
        follower: BrokerId,
        leader: &Replica,
    ) -> Option<Timestamp> {
        let throttled = self.throttled_replicas(partition.id)?;
        let quotas = |id: BrokerId| self.brokers.get(&id).map(|broker| &broker.quotas);
        let in_sync = partition.has_in_isr(leader.broker, follower);

        let leader_opens = if !in_sync && throttled.leader.contains(partition.id, leader.broker) {
            quotas(leader.broker).and_then(|quotas| quotas.leader.next_fetch_at(self.now))
        } else {
            None
        };

        // A follower throttles itself only while it is behind the high watermark, or while it
        // cannot tell that yet because the leader epoch is new
        // (`RemoteLeaderEndPoint.shouldFollowerThrottle`).
        let epoch = leader.applied_state.leader_epoch;
        let has_fetched = partition
            .replica(follower)
            .is_some_and(|replica| replica.log.epoch_end(epoch).is_some());
        let may_lag = !in_sync || !has_fetched;
        let follower_opens = if may_lag && throttled.follower.contains(partition.id, follower) {
            quotas(follower).and_then(|quotas| quotas.follower.next_fetch_at(self.now))
        } else {
            None
        };

        leader_opens.into_iter().chain(follower_opens).max()
    }

    /// Returns whether a quota applies to this fetch, even if it is not used up.
    pub(super) fn is_throttled(
        &self,
        partition: &Partition,
        follower: BrokerId,
        leader: &Replica,
    ) -> bool {
        self.throttled_until(partition, follower, leader).is_some()
    }

    /// Returns until when a leader holds back its high watermark for followers that it expects to
    /// join the ISR soon (`Partition.shouldWaitForReplicaToJoinIsr`). Returns `None` if it does not
    /// hold it back at the time `at`.
    ///
    /// Only throttled followers matter: all others join within milliseconds.
    pub(super) fn high_watermark_held_until(
        &self,
        partition: &Partition,
        leader: BrokerId,
        at: Timestamp,
    ) -> Option<Timestamp> {
        let may_join = |replica: &&Replica| {
            replica.broker != leader
                && matches!(replica.fetch_state, FetchState::Throttled(_))
                && self.is_active(replica.broker)
                && !partition.has_in_isr(leader, replica.broker)
        };
        let lag_deadline =
            |replica: &Replica| Some(replica.caught_up_at?.plus(self.settings.replica_lag_max));
        partition
            .replicas
            .iter()
            .filter(may_join)
            .filter_map(lag_deadline)
            .filter(|end| at <= *end)
            .max()
    }

    /// Starts to throttle followers that have caught up but are not in the ISR.
    pub(super) fn throttle_outside_isr(&mut self, index: PartitionIndex, leader: BrokerId) {
        let Some(partition) = self.partition(index) else {
            return;
        };
        let Some(source) = partition.replica(leader) else {
            return;
        };

        if source
            .leader_state
            .as_ref()
            .is_none_or(|leading| partition.replicas.len() <= leading.isr.len())
        {
            return;
        }

        if self
            .brokers
            .get(&leader)
            .is_some_and(|broker| broker.pending_isr_changes.contains(&index))
        {
            // The leader has asked the controller to change the ISR. The follower joins soon, or
            // the request is refused.
            return;
        }

        let needs_throttle = |replica: &&Replica| {
            replica.is_caught_up_with(leader, source)
                && !partition.has_in_isr(leader, replica.broker)
                && replica.log.end() < source.log.end()
                && self.is_throttled(partition, replica.broker, source)
        };
        let needs_throttle: Vec<BrokerId> = partition
            .replicas
            .iter()
            .filter(needs_throttle)
            .map(|replica| replica.broker)
            .collect();

        for id in needs_throttle {
            self.throttle_until(id, &BTreeMap::from([(index, self.now)]));
        }
    }

    /// Returns how much a follower may fetch of this partition now. Each fetch has a size limit per
    /// partition, and another for all its partitions together.
    pub(super) fn fetch_allowance(
        &self,
        index: PartitionIndex,
        id: BrokerId,
        leader: BrokerId,
        fetched: &mut FetchedBytes,
    ) -> FetchAllowance {
        let Some(partition) = self.partition(index) else {
            return FetchAllowance::All;
        };
        let Some((source, follower)) = partition.replica(leader).zip(partition.replica(id)) else {
            return FetchAllowance::All;
        };

        let missing = source.log.end().saturating_sub(follower.log.end());
        if missing == 0 {
            return FetchAllowance::All;
        }

        let Some(opens) = self.throttled_until(partition, id, source) else {
            return FetchAllowance::All;
        };
        if self.now < opens {
            return FetchAllowance::NotBefore(opens);
        }

        let fetched_from_leader = fetched.0.entry(leader).or_default();
        let room = timing::FETCH_BYTES_MAX
            .saturating_sub(*fetched_from_leader)
            .min(timing::FETCH_PARTITION_BYTES_MAX);
        let records = missing.min(room / timing::BYTES_PER_RECORD);
        *fetched_from_leader =
            fetched_from_leader.saturating_add(records.saturating_mul(timing::BYTES_PER_RECORD));
        match records {
            0 => FetchAllowance::NotBefore(self.now.plus(timing::NEXT_FETCH)),
            _ if records == missing => FetchAllowance::All,
            _ => FetchAllowance::Records(records),
        }
    }

    pub(super) fn charge_quotas(&mut self, follower: BrokerId, fetched: &FetchedBytes) {
        let now = self.now;
        for (leader, bytes) in &fetched.0 {
            if let Some(broker) = self.brokers.get_mut(leader) {
                broker.quotas.leader.charge(*bytes, now);
            }
        }

        let all = fetched
            .0
            .values()
            .fold(0, |all: u64, bytes| all.saturating_add(*bytes));
        if let Some(broker) = self.brokers.get_mut(&follower) {
            broker.quotas.follower.charge(all, now);
        }
    }

    /// Updates the constant traffic of throttled brokers. Traffic to ISR members is not throttled,
    /// but uses up the quota.
    pub(super) fn update_steady_traffic(&mut self) {
        let limited: Vec<BrokerId> = self
            .brokers
            .iter()
            .filter(|(_, broker)| broker.quotas.is_limited())
            .map(|(id, _)| *id)
            .collect();
        for id in limited {
            let sent = self.steady_bytes_per_s(id, |per_s, partition, throttled| {
                let leads = partition.state.leader == Some(id)
                    && throttled.leader.contains(partition.id, id);
                let caught_up = partition
                    .replicas
                    .iter()
                    .filter(|replica| replica.fetch_state == FetchState::CaughtUp)
                    .count();
                if leads {
                    per_s.saturating_mul(u64::try_from(caught_up).unwrap_or(u64::MAX))
                } else {
                    0
                }
            });

            let fetched = self.steady_bytes_per_s(id, |per_s, partition, throttled| {
                let caught_up = partition
                    .replica(id)
                    .is_some_and(|replica| replica.fetch_state == FetchState::CaughtUp);
                if caught_up && throttled.follower.contains(partition.id, id) {
                    per_s
                } else {
                    0
                }
            });

            if let Some(broker) = self.brokers.get_mut(&id) {
                broker.quotas.leader.steady_bytes_per_s =
                    sent.saturating_add(timing::IDLE_FETCH_BYTES_PER_S);
                broker.quotas.follower.steady_bytes_per_s =
                    fetched.saturating_add(timing::IDLE_FETCH_BYTES_PER_S);
            }
        }
    }

    fn steady_bytes_per_s(
        &self,
        id: BrokerId,
        counts: impl Fn(u64, &Partition, &ThrottledReplicas) -> u64,
    ) -> u64 {
        let Some(broker) = self.brokers.get(&id) else {
            return 0;
        };

        let partitions = broker
            .hosted
            .iter()
            .filter_map(|index| self.partition(*index));
        let flow = |partition: &Partition| {
            let records = partition
                .write_rate
                .acks_all_per_s
                .saturating_add(partition.write_rate.acks_one_per_s);
            let per_s = u64::from(records).saturating_mul(timing::BYTES_PER_RECORD);
            self.throttled_replicas(partition.id)
                .map_or(0, |throttled| counts(per_s, partition, throttled))
        };

        partitions.map(flow).fold(0, u64::saturating_add)
    }

    /// Lets followers wait until their quota allows the next fetch.
    pub(super) fn throttle_until(
        &mut self,
        id: BrokerId,
        throttled: &BTreeMap<PartitionIndex, Timestamp>,
    ) {
        let now = self.now;
        let lag_max = self.settings.replica_lag_max;
        for (index, until) in throttled {
            let Some(partition) = self.partition_mut(*index) else {
                continue;
            };

            let leader = partition.state.leader;
            let Some(replica) = partition.replica_mut(id) else {
                continue;
            };

            let before = std::mem::replace(&mut replica.fetch_state, FetchState::Throttled(*until));
            if before == FetchState::CaughtUp {
                replica.caught_up_at = Some(now);
            }

            // The leader's high watermark waits for this follower until this time (see
            // `high_watermark_held_until`). No event marks the end, so schedule one at that time
            // and one just after it.
            let lag_deadline = replica
                .caught_up_at
                .map(|at| at.plus(lag_max))
                .filter(|end| now <= *end);
            let newly_throttled = !matches!(before, FetchState::Throttled(_));
            if let Some((leader, lag_deadline)) = leader.zip(lag_deadline)
                && newly_throttled
            {
                self.schedule_broker_task(
                    lag_deadline,
                    leader,
                    BrokerTask::ReplicateRecords(*index),
                );
                self.schedule_broker_task(
                    lag_deadline.plus(timing::NEXT_FETCH),
                    leader,
                    BrokerTask::ReplicateRecords(*index),
                );
            }
        }

        for at in throttled.values().copied().collect::<BTreeSet<_>>() {
            self.schedule_broker_task(at, id, BrokerTask::ContinueCatchUp);
        }
    }

    pub(super) fn next_fetch_at(
        &self,
        index: PartitionIndex,
        id: BrokerId,
        leader: BrokerId,
    ) -> Timestamp {
        let soon = self.now.plus(timing::NEXT_FETCH);
        let opens = self.partition(index).and_then(|partition| {
            let source = partition.replica(leader)?;
            self.throttled_until(partition, id, source)
        });
        opens.map_or(soon, |opens| opens.max(soon))
    }

    /// Checks all waiting followers again after a change of the settings.
    fn recheck_throttled(&mut self) {
        let at = self.now.plus(timing::NEXT_FETCH);
        let ids: Vec<BrokerId> = self.brokers.keys().copied().collect();
        for id in ids {
            let mut throttled = BTreeMap::new();
            let mut unthrottled = Vec::new();
            for index in self.hosted(id) {
                let Some(partition) = self.partition(index) else {
                    continue;
                };

                let waits =
                    |replica: &&Replica| matches!(replica.fetch_state, FetchState::Throttled(_));
                let Some(follower) = partition.replica(id).filter(waits) else {
                    continue;
                };

                let source = partition.fetch_source(follower);
                if source.is_some_and(|source| self.is_throttled(partition, id, source)) {
                    throttled.insert(index, at);
                } else {
                    unthrottled.push(index);
                }
            }

            self.throttle_until(id, &throttled);
            for index in &unthrottled {
                if let Some(replica) = self.replica_mut(*index, id) {
                    replica.fetch_state = FetchState::Idle;
                }
            }

            self.update_fetching(&unthrottled, timing::FIRST_FETCH);
        }
    }

    pub(super) fn set_throttle_rates(
        &mut self,
        id: BrokerId,
        rates: ThrottleRates,
    ) -> ChangeResult {
        if !self.registrations.contains_key(&id) {
            return Err(ResponseError::BrokerIdNotRegistered);
        }
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.quotas.leader.bytes_per_s = rates.leader_bytes_per_s;
            broker.quotas.follower.bytes_per_s = rates.follower_bytes_per_s;
        }
        self.append_changes(Vec::new(), 2);
        self.update_steady_traffic();
        self.recheck_throttled();
        Ok(done(2))
    }

    pub(super) fn set_throttled_replicas(
        &mut self,
        id: TopicId,
        throttled: &ThrottledReplicas,
    ) -> ChangeResult {
        let topic = self
            .catalogue
            .topics
            .get_mut(&id)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        topic.throttled_replicas.clone_from(throttled);
        self.append_changes(Vec::new(), 2);
        self.update_steady_traffic();
        self.recheck_throttled();
        Ok(done(2))
    }
}
