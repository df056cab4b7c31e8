//! Finds followers whose replication throttle (KIP-73) is used up by what producers write.
//!
//! Kafka does not throttle a follower that is in sync. But in a new leader epoch, a follower learns
//! that it is in sync only from its first fetch, and the throttle holds that fetch back. Writes
//! with acks=all then wait until the follower leaves the ISR.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Readings;
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::replication::ExhaustedThrottle;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, PartitionSet};
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};

/// A throttle of more than this many times the traffic holds no follower back. That leaves room
/// for bursts, and for a leader that sends each record to several followers.
const NEAR_TRAFFIC_FACTOR: u64 = 5;

/// How long the peak traffic is remembered for the comparison with throttles. A throttle that
/// stalls producers lowers the current traffic, and would then look generous.
const PEAK_KEPT_FOR: Duration = Duration::from_mins(10);

/// Kafka's default for the rate of a throttle.
const NO_LIMIT: u64 = i64::MAX.unsigned_abs();

/// The partitions to which one broker's follower throttle applies, and their traffic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ThrottledFetches {
    now: FetchRate,
    /// The traffic that the broker would have to fetch if it also followed the partitions that it
    /// leads now.
    without_leadership: FetchRate,
    partitions: Arc<PartitionSet>,
}

/// The traffic of several partitions together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct FetchRate {
    measured_bytes_per_s: u64,
    has_unmeasured: bool,
}

impl FetchRate {
    fn add(&mut self, bytes_per_s: Option<u64>) {
        match bytes_per_s {
            Some(more) => {
                self.measured_bytes_per_s = self.measured_bytes_per_s.saturating_add(more)
            }
            None => self.has_unmeasured = true,
        }
    }
}

impl Readings {
    /// Returns the topics that have a replication throttle. Returns none if all brokers' throttle
    /// rates are known to be far above the traffic.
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

    /// Returns whether a throttle can be the reason why an in-sync follower does not fetch a
    /// partition.
    ///
    /// A reassignment can use up even a throttle that is far above the producers' traffic. Kafka
    /// averages the rate over 11 s, so a follower can be throttled even after a reassignment that
    /// was too short for Tanist to see in Kafka's list.
    pub(super) fn may_be_throttled(&self, follower: BrokerId, id: &PartitionId) -> bool {
        if !self.is_named_by_throttle(follower, id) {
            return false;
        }

        let has_reassignments = self
            .reassigning
            .as_ref()
            .is_some_and(|(_, ongoing)| !ongoing.is_empty());
        let has_just_reassigned = self.throttled_reassignment_at.contains_key(&follower)
            && self.follower_throttle(follower).is_some();

        has_reassignments || has_just_reassigned || self.may_reach_a_throttle()
    }

    fn is_named_by_throttle(&self, follower: BrokerId, id: &PartitionId) -> bool {
        self.throttled_fetches
            .get(&follower)
            .is_some_and(|fetches| fetches.partitions.contains(id))
    }

    /// Notes which brokers have caught up with a new replica of a throttled topic since the
    /// metadata `before`.
    pub(super) fn note_throttled_reassignments(
        &mut self,
        before: &ClusterMetadata,
        now: Timestamp,
    ) {
        // Remember a broker for `replica.lag.time.max.ms`. If the throttle still holds it back
        // after that time, Kafka drops it from the ISR.
        let counts_for = self.replica_lag_time_max();
        self.throttled_reassignment_at
            .retain(|_, at| now.since(*at) <= counts_for);

        let Some(metadata) = self
            .metadata()
            .filter(|metadata| !std::ptr::eq(before, *metadata))
        else {
            return;
        };
        let mut receivers = BTreeSet::new();
        for (id, partition) in self
            .throttled_topics()
            .flat_map(|topic| metadata.partitions_of(*topic))
        {
            if let Some(old) = before.partitions.get(&id) {
                let joined = partition.isr.difference(&old.isr).copied();
                receivers.extend(
                    joined.filter(|broker| old.reassigning || !old.replicas.contains(broker)),
                );
            }
        }

        if !receivers.is_empty() {
            self.throttled_reassignment_at
                .extend(receivers.into_iter().map(|broker| (broker, now)));
            self.throttled_fetches = self.sum_throttled_fetches();
        }
    }

    /// Returns whether any of `brokers` has a replica of a partition in which an in-sync replica is
    /// under a follower throttle.
    pub fn throttles_followers_beside(&self, brokers: &BTreeSet<BrokerId>) -> bool {
        let Some(metadata) = self.metadata() else {
            return false;
        };

        self.throttled_fetches.iter().any(|(follower, fetches)| {
            fetches
                .partitions
                .iter()
                .filter_map(|id| metadata.partitions.get(&id))
                .filter(|partition| partition.isr.contains(follower))
                .flat_map(|partition| &partition.replicas)
                .any(|replica| brokers.contains(replica))
        })
    }

    /// Returns the partitions in which a new leader would have to wait for an in-sync follower,
    /// because that broker uses up its throttle with a reassignment, or has just done so.
    pub fn throttled_by_reassignments(&self) -> PartitionSet {
        let Some(metadata) = self.metadata() else {
            return PartitionSet::default();
        };

        let mut throttled = Vec::new();
        for (follower, fetches) in &self.throttled_fetches {
            let (in_sync, behind): (Vec<_>, Vec<_>) = fetches
                .partitions
                .iter()
                .filter_map(|id| Some((id, metadata.partitions.get(&id)?)))
                .partition(|(_, partition)| partition.isr.contains(follower));
            let is_used_up = self.throttled_reassignment_at.contains_key(follower)
                || behind.iter().any(|(_, partition)| partition.reassigning);
            if is_used_up && self.follower_throttle(*follower).is_some() {
                throttled.extend(in_sync.iter().map(|(id, _)| *id));
            }
        }
        throttled.into_iter().collect()
    }

    /// Updates the peak traffic of the busiest broker. Must be called after each reading of log
    /// directories.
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

    /// Recalculates the throttled traffic if some of it was not measured before. Must be called
    /// after each reading of log directories. Otherwise elections would keep waiting for a
    /// measurement that has already arrived.
    pub(super) fn note_measured_traffic(&mut self) {
        let mut sums = self.throttled_fetches.values();
        if sums.any(|fetches| fetches.without_leadership.has_unmeasured) {
            self.throttled_fetches = self.sum_throttled_fetches();
        }
    }

    /// Returns the brokers whose throttle is used up, or would be if they lost their leadership.
    pub fn exhausted_throttles(&self) -> BTreeMap<BrokerId, ExhaustedThrottle> {
        let mut exhausted = BTreeMap::new();
        for (broker, fetches) in &self.throttled_fetches {
            if let Some(limit) = self.follower_throttle(*broker)
                && self.uses_up(fetches.without_leadership, limit)
            {
                let is_used_up_now = self.uses_up(fetches.now, limit);
                let rate = if is_used_up_now {
                    fetches.now
                } else {
                    fetches.without_leadership
                };
                let throttle = ExhaustedThrottle {
                    partitions: Arc::clone(&fetches.partitions),
                    is_used_up_now,
                    is_unmeasured: rate.measured_bytes_per_s < limit,
                };
                exhausted.insert(*broker, throttle);
            }
        }

        exhausted
    }

    /// Returns whether the traffic `rate` uses up a throttle. Traffic that is not measured yet is
    /// assumed to use it up, unless all throttle rates are far above the traffic of the busiest
    /// broker.
    fn uses_up(&self, rate: FetchRate, limit_bytes_per_s: u64) -> bool {
        rate.measured_bytes_per_s >= limit_bytes_per_s
            || (rate.has_unmeasured && self.may_reach_a_throttle())
    }

    /// Returns how many bytes per second producers write to a partition. `None` if that is not
    /// measured yet.
    pub fn traffic(&self, id: &PartitionId, partition: &Partition) -> Option<u64> {
        let Some(leader) = partition.leader else {
            return Some(0);
        };

        // Prefer the growth of the leader's replica. It is unknown if that replica is new, or if
        // the leader failed before its second reading. Then take the slowest in-sync replica,
        // because a follower that has just caught up has grown faster than the partition.
        let rate_on = |broker: &BrokerId| self.log_dirs.get(broker)?.measured_rate(id);
        rate_on(&leader).or_else(|| partition.isr.iter().filter_map(rate_on).min())
    }

    /// Returns how many bytes per second a broker may fetch for its throttled replicas.
    fn follower_throttle(&self, broker: BrokerId) -> Option<u64> {
        let [_, setting] = THROTTLE_RATES;
        let settings = self.broker_settings.get(&broker)?;
        let limit = settings.effective.get(setting)?.parse().ok()?;
        (limit < NO_LIMIT).then_some(limit)
    }

    /// Sums up, for each broker, the traffic of the partitions to which its follower throttle
    /// applies. This reads all throttled partitions, so it does not run for each decision. It runs
    /// only after new settings, new replicas or new measurements.
    pub(super) fn sum_throttled_fetches(&self) -> BTreeMap<BrokerId, ThrottledFetches> {
        let mut sums: BTreeMap<BrokerId, ThrottledFetches> = BTreeMap::new();
        let Some(metadata) = self.metadata() else {
            return sums;
        };

        let [_, setting] = THROTTLED_REPLICAS;
        let mut throttled: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();

        for (topic, settings) in self.topic_settings.iter() {
            let Some(named) = settings.get(setting).filter(|named| !named.is_empty()) else {
                continue;
            };

            let named: BTreeSet<&str> = named.split(',').collect();
            for (id, partition) in metadata.partitions_of(*topic) {
                let growth = self.traffic(&id, partition);

                // Include the replicas outside of the ISR: they fetch too, and may join it before
                // the next reading.
                for &broker in &partition.replicas {
                    let is_named = named.contains("*")
                        || named.contains(format!("{}:{}", id.number, broker.0).as_str());
                    if !is_named {
                        continue;
                    }

                    let sum = sums.entry(broker).or_default();
                    throttled.entry(broker).or_default().push(id);
                    sum.without_leadership.add(growth);
                    if partition.leader != Some(broker) {
                        sum.now.add(growth);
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

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::{log_dirs_reading, metadata_reading, partition, topic};
    use tanist_model::failover::observation::BrokerSettings;

    fn is_used_up(limit: u64, sizes: &[(i32, &[u64])]) -> bool {
        exhausted(limit, sizes).is_some()
    }

    /// Returns the throttle of b2 if its traffic uses up `limit`. Each entry of `sizes` is one
    /// reading: a broker with the sizes of p0 and p1, or only of p0. A broker is read every 10 s.
    fn exhausted(limit: u64, sizes: &[(i32, &[u64])]) -> Option<ExhaustedThrottle> {
        let mut readings = Readings::default();
        readings.note_metadata(&metadata_reading(
            "broker b1\nbroker b2\np0..p1 led b1 of 1,2 isr 1,2\n",
            Timestamp(1),
        ));
        let settings = BrokerSettings {
            effective: [(THROTTLE_RATES[1].to_owned(), limit.to_string())].into(),
            ..BrokerSettings::default()
        };
        readings.broker_settings = [(BrokerId(2), Arc::new(settings))].into();
        let named = [(THROTTLED_REPLICAS[1].to_owned(), "*".to_owned())].into();
        readings.topic_settings = Arc::new([(topic(1), named)].into());
        readings.throttled_fetches = readings.sum_throttled_fetches();

        for (round, (broker, bytes)) in (1..).zip(sizes) {
            let at = Timestamp(round * 10_000_000);
            let replicas = (0..).map(partition).zip(bytes.iter().copied()).collect();
            readings.note_log_dirs(&log_dirs_reading(*broker, at, Vec::new(), replicas));
        }
        readings.exhausted_throttles().remove(&BrokerId(2))
    }

    #[test]
    fn measured_part_above_the_limit_counts_as_measured() {
        let is_unmeasured = |limit| {
            exhausted(limit, &[(1, &[0]), (1, &[1000, 0])])
                .unwrap()
                .is_unmeasured
        };
        assert!(!is_unmeasured(100));
        assert!(is_unmeasured(101));
    }

    #[test]
    fn unmeasured_traffic_uses_up_any_limit() {
        assert!(is_used_up(1_000_000, &[]));
        assert!(is_used_up(1_000_000, &[(1, &[0, 0])]));
        assert!(!is_used_up(NO_LIMIT, &[]));
    }

    #[test]
    fn idle_partition_is_measured() {
        assert!(!is_used_up(200, &[(1, &[0, 7]), (1, &[1000, 7])]));
        assert!(is_used_up(100, &[(1, &[0, 7]), (1, &[1000, 7])]));
    }

    #[test]
    fn new_partition_counts_only_near_the_limit() {
        assert!(is_used_up(500, &[(1, &[0]), (1, &[1000, 0])]));
        assert!(!is_used_up(501, &[(1, &[0]), (1, &[1000, 0])]));
    }

    #[test]
    fn deleted_segment_hides_only_the_first_measurement() {
        assert!(is_used_up(200, &[(1, &[0, 9]), (1, &[1000, 7])]));
        let measured_before: [(i32, &[u64]); 3] = [(1, &[0, 9]), (1, &[1000, 9]), (1, &[2000, 7])];
        assert!(!is_used_up(200, &measured_before));
    }

    #[test]
    fn follower_measures_for_an_unread_leader() {
        assert!(!is_used_up(200, &[(2, &[0, 0]), (2, &[1000, 0])]));
    }
}
