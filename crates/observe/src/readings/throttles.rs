//! Finds followers whose replication throttle (KIP-73) is used up by what producers write.
//!
//! Kafka does not throttle a follower that is in sync. But in a new leader epoch, a follower knows
//! that only from its first fetch, and the throttle holds that fetch back. Writes with acks=all
//! then wait until the follower leaves the ISR.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Readings;
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::copying::ExhaustedThrottle;
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};
use tanist_model::kafka::topology::{PartitionSet, Topology};

/// A throttle of more than this many times the traffic holds no follower back. That leaves room
/// for bursts, and for a leader that sends each record to several followers.
const NEAR_TRAFFIC_FACTOR: u64 = 5;

/// A throttle that stalls producers lowers the traffic, and must not look generous for that.
const PEAK_KEPT_FOR: Duration = Duration::from_mins(10);

/// What counts towards the throttle of one follower.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ThrottledFetches {
    bytes_per_s: u64,
    /// What it would also have to fetch if it led nothing.
    led_bytes_per_s: u64,
    partitions: Arc<PartitionSet>,
}

impl Readings {
    /// Returns the throttled topics, unless all limits are known to be far above the traffic.
    pub fn tightly_throttled_topics(&self) -> BTreeSet<TopicId> {
        if self.may_reach_a_throttle() {
            self.throttled_topics().copied().collect()
        } else {
            BTreeSet::new()
        }
    }

    fn may_reach_a_throttle(&self) -> bool {
        let Some((peak_bytes_per_s, _)) = self.peak_traffic else {
            return true;
        };

        let mut limits = self
            .broker_settings
            .values()
            .flat_map(|settings| THROTTLE_RATES.map(|name| settings.effective.get(name)))
            .filter_map(|limit| limit?.parse::<u64>().ok());
        self.broker_settings.is_empty()
            || limits.any(|limit| limit <= peak_bytes_per_s.saturating_mul(NEAR_TRAFFIC_FACTOR))
    }

    /// Returns whether a throttle can be the reason why an in-sync follower does not copy a partition.
    ///
    /// The copies of a reassignment use up any throttle. Kafka averages the rate over 11 s, so their
    /// effect outlasts even a reassignment that was too short to be listed.
    pub(super) fn may_be_throttled(&self, follower: BrokerId, id: &PartitionId) -> bool {
        if !self.is_named_by_throttle(follower, id) {
            return false;
        }

        let has_copies = self
            .reassigning
            .as_ref()
            .is_some_and(|(_, ongoing)| !ongoing.is_empty());
        let has_just_copied = self.throttled_copy_at.contains_key(&follower)
            && self.follower_throttle(follower).is_some();

        has_copies || has_just_copied || self.may_reach_a_throttle()
    }

    fn is_named_by_throttle(&self, follower: BrokerId, id: &PartitionId) -> bool {
        self.throttled_fetches
            .get(&follower)
            .is_some_and(|fetches| fetches.partitions.contains(id))
    }

    /// Notes which brokers have copied a new replica of a throttled topic since the metadata `before`.
    pub(super) fn note_throttled_copies(&mut self, before: &Topology, now: Timestamp) {
        // By then, Kafka drops a follower that is still held back.
        let counts_for = self.replica_lag_time_max();
        self.throttled_copy_at
            .retain(|_, at| now.since(*at) <= counts_for);

        let Some(topology) = self
            .topology()
            .filter(|topology| !std::ptr::eq(before, *topology))
        else {
            return;
        };
        let mut copiers = BTreeSet::new();
        for (id, partition) in self
            .throttled_topics()
            .flat_map(|topic| topology.partitions_of(*topic))
        {
            if let Some(old) = before.partitions.get(&id) {
                let joined = partition.isr.difference(&old.isr).copied();
                copiers.extend(
                    joined.filter(|broker| old.reassigning || !old.replicas.contains(broker)),
                );
            }
        }

        if !copiers.is_empty() {
            self.throttled_copy_at
                .extend(copiers.into_iter().map(|broker| (broker, now)));
            self.throttled_fetches = self.sum_throttled_fetches();
        }
    }

    /// Returns whether a throttle names an in-sync follower of a partition that has a replica on one
    /// of these brokers.
    pub fn throttles_followers_beside(&self, brokers: &BTreeSet<BrokerId>) -> bool {
        let Some(topology) = self.topology() else {
            return false;
        };

        self.throttled_fetches.iter().any(|(follower, fetches)| {
            fetches
                .partitions
                .iter()
                .filter_map(|id| topology.partitions.get(&id))
                .filter(|partition| partition.isr.contains(follower))
                .flat_map(|partition| &partition.replicas)
                .any(|replica| brokers.contains(replica))
        })
    }

    /// Must be called after each reading of log directories.
    pub(super) fn note_peak_traffic(&mut self, now: Timestamp) {
        let busiest = self
            .log_dirs
            .values()
            .filter(|dirs| dirs.has_rates_since(now.minus(PEAK_KEPT_FOR)))
            .map(|dirs| {
                dirs.rates()
                    .iter()
                    .map(|(_, rate)| *rate)
                    .fold(0, u64::saturating_add)
            })
            .max();

        if let Some(busiest) = busiest
            && self
                .peak_traffic
                .is_none_or(|(peak, at)| busiest >= peak || now.since(at) >= PEAK_KEPT_FOR)
        {
            self.peak_traffic = Some((busiest, now));
        }
    }

    /// Returns the brokers whose throttle is used up, or would be if they lost their leadership.
    pub fn exhausted_throttles(&self) -> BTreeMap<BrokerId, ExhaustedThrottle> {
        let mut exhausted = BTreeMap::new();
        for (broker, fetches) in &self.throttled_fetches {
            if let Some(limit) = self.follower_throttle(*broker)
                && fetches.bytes_per_s.saturating_add(fetches.led_bytes_per_s) >= limit
            {
                let throttle = ExhaustedThrottle {
                    partitions: Arc::clone(&fetches.partitions),
                    is_used_up_now: fetches.bytes_per_s >= limit,
                };
                exhausted.insert(*broker, throttle);
            }
        }

        exhausted
    }

    /// Returns how many bytes per second a broker may fetch for its throttled replicas.
    fn follower_throttle(&self, broker: BrokerId) -> Option<u64> {
        let [_, setting] = THROTTLE_RATES;
        let settings = self.broker_settings.get(&broker)?;
        settings.effective.get(setting)?.parse().ok()
    }

    /// This reads all throttled partitions, so it runs only for new settings or replicas, and
    /// not for each decision.
    pub(super) fn sum_throttled_fetches(&self) -> BTreeMap<BrokerId, ThrottledFetches> {
        let mut sums: BTreeMap<BrokerId, ThrottledFetches> = BTreeMap::new();
        let Some(topology) = self.topology() else {
            return sums;
        };

        let [_, setting] = THROTTLED_REPLICAS;
        let mut throttled: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();

        for (topic, settings) in self.topic_settings.iter() {
            let Some(named) = settings.get(setting).filter(|named| !named.is_empty()) else {
                continue;
            };

            let named: BTreeSet<&str> = named.split(',').collect();
            for (id, partition) in topology.partitions_of(*topic) {
                let growth = partition
                    .leader
                    .and_then(|leader| self.log_dirs.get(&leader)?.rate(&id))
                    .unwrap_or(0);

                // A replica outside of the ISR fetches too, and may join before the next reading.
                for &broker in &partition.replicas {
                    let is_named = named.contains("*")
                        || named.contains(format!("{}:{}", id.number, broker.0).as_str());
                    if !is_named {
                        continue;
                    }

                    let sum = sums.entry(broker).or_default();
                    throttled.entry(broker).or_default().push(id);
                    if partition.leader == Some(broker) {
                        sum.led_bytes_per_s = sum.led_bytes_per_s.saturating_add(growth);
                    } else {
                        sum.bytes_per_s = sum.bytes_per_s.saturating_add(growth);
                    }
                }
            }
        }

        for (broker, ids) in throttled {
            sums.entry(broker).or_default().partitions = Arc::new(ids.into_iter().collect());
        }

        sums
    }
}
