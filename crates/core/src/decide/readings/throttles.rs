//! Finds followers whose replication throttle (KIP-73) is used up by what producers write.
//!
//! Kafka does not throttle a follower that is in sync. But in a new leader epoch, a follower knows
//! that only from its first fetch, and the throttle holds that fetch back. Writes with acks=all
//! then wait until the follower leaves the ISR.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Readings;
use tanist_model::copying::ExhaustedThrottle;
use tanist_model::ids::{BrokerId, PartitionId};
use tanist_model::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};
use tanist_model::topology::PartitionSet;

/// What counts towards the throttle of one follower.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ThrottledFetches {
    bytes_per_s: u64,
    /// What it would also have to fetch if it led nothing.
    led_bytes_per_s: u64,
    partitions: Arc<PartitionSet>,
}

impl Readings {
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

    /// This reads all throttled partitions, so it runs once for each reading of the settings, and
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
