//! Finds replicas that catch up so slowly that somebody has to change the replication throttle
//! (KIP-73).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::readings::Readings;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::kafka::throttle::{SlowReplication, THROTTLE_RATES, THROTTLED_REPLICAS};

/// A throttled reassignment is reported as too slow if it would take longer than this. People who
/// throttle one on purpose expect that it takes days, but not weeks.
const TOO_LONG: Duration = Duration::from_hours(24 * 7);

/// The replicas that catch up under one throttle rate of one broker, as leader or as follower.
#[derive(Default)]
struct LimitedReplication {
    bytes_per_s: u64,
    missing_bytes: u64,
    /// How many bytes per second producers add to `partitions`.
    new_bytes_per_s: u64,
    partitions: BTreeSet<PartitionId>,
}

/// Returns the reassignments that a throttle delays too much. Ignores the partitions for which
/// `is_planned` returns `true`.
pub fn slow_replication(
    readings: &Readings,
    is_planned: impl Fn(&PartitionId) -> bool,
) -> Option<SlowReplication> {
    let metadata = readings.metadata()?;
    // Each broker has one limit as a leader and another one as a follower.
    let mut limits: BTreeMap<(BrokerId, &str), LimitedReplication> = BTreeMap::new();
    for (topic, settings) in readings.topic_settings.iter() {
        let named = THROTTLED_REPLICAS.map(|name| settings.get(name).map_or("", String::as_str));
        if named.iter().all(|replicas| replicas.is_empty()) {
            continue;
        }

        for (id, partition) in metadata
            .partitions_of(*topic)
            .filter(|(id, _)| !is_planned(id))
        {
            let Some(leader) = partition.leader else {
                continue;
            };

            let growth = readings
                .log_dirs
                .get(&leader)
                .and_then(|dirs| dirs.rate(&id))
                .unwrap_or(0);
            let behind = partition
                .replicas
                .iter()
                .copied()
                .filter(|broker| !partition.isr.contains(broker))
                .filter(|broker| metadata.is_active(*broker));

            for follower in behind {
                let replicated = replica_bytes(readings, id, follower);
                let missing = replica_bytes(readings, id, leader).saturating_sub(replicated);
                let sides = [leader, follower].into_iter().zip(THROTTLE_RATES);
                for ((broker, rate), replicas) in sides.zip(named) {
                    let Some(bytes_per_s) = limit_bytes_per_s(readings, broker, rate) else {
                        continue;
                    };
                    if !names_replica(replicas, id, broker) {
                        continue;
                    }

                    let limited = limits.entry((broker, rate)).or_default();
                    limited.bytes_per_s = bytes_per_s;
                    limited.missing_bytes = limited.missing_bytes.saturating_add(missing);
                    limited.new_bytes_per_s = limited.new_bytes_per_s.saturating_add(growth);
                    limited.partitions.insert(id);
                }
            }
        }
    }

    too_slow(limits)
}

/// Returns one summary of all throttles under which reassignments would take longer than
/// `TOO_LONG`. Returns `None` if there are none.
fn too_slow(limits: BTreeMap<(BrokerId, &str), LimitedReplication>) -> Option<SlowReplication> {
    let slow: Vec<(BrokerId, Option<Duration>, LimitedReplication)> = limits
        .into_iter()
        .map(|((broker, _), limited)| (broker, limited.takes(), limited))
        .filter(|(_, takes, _)| takes.is_none_or(|takes| takes > TOO_LONG))
        .collect();
    let partitions: BTreeSet<PartitionId> = slow
        .iter()
        .flat_map(|(.., limited)| limited.partitions.iter().copied())
        .collect();

    Some(SlowReplication {
        partitions: partitions.into_iter().collect(),
        brokers: slow.iter().map(|(broker, ..)| *broker).collect(),
        bytes_per_s: slow.iter().map(|(.., limited)| limited.bytes_per_s).min()?,
        // `None` means that a reassignment never ends.
        takes: slow
            .iter()
            .map(|(_, takes, _)| *takes)
            .reduce(|longest, takes| Some(longest?.max(takes?)))
            .flatten(),
    })
}

impl LimitedReplication {
    fn takes(&self) -> Option<Duration> {
        let left = self.bytes_per_s.saturating_sub(self.new_bytes_per_s);
        self.missing_bytes
            .checked_div(left)
            .map(Duration::from_secs)
    }
}

/// Returns whether a setting such as `*` or `0:1,3:2` names the partition's replica on this broker.
fn names_replica(replicas: &str, partition: PartitionId, broker: BrokerId) -> bool {
    let wanted = format!("{}:{}", partition.number, broker.0);
    replicas == "*" || replicas.split(',').any(|replica| replica == wanted)
}

/// Returns 0 if the size is unknown.
fn replica_bytes(readings: &Readings, partition: PartitionId, broker: BrokerId) -> u64 {
    readings
        .log_dirs
        .get(&broker)
        .and_then(|dirs| dirs.replica_bytes(&partition))
        .unwrap_or(0)
}

/// Returns the broker's value of one of the [`THROTTLE_RATES`].
fn limit_bytes_per_s(readings: &Readings, broker: BrokerId, name: &str) -> Option<u64> {
    let settings = readings.broker_settings.get(&broker)?;
    settings.effective.get(name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use tanist_failover::fixture::{log_dirs_reading, metadata_reading, partition, topic};
    use tanist_model::basics::time::Timestamp;
    use tanist_model::failover::observation::BrokerSettings;

    const GB: u64 = 1_000_000_000;

    /// Moves 800 GB from b1 to b2 with this limit on b1, while producers write `written` bytes per
    /// second.
    fn replicate(bytes_per_s: &str, replicas: &str, written: u64) -> Option<SlowReplication> {
        let mut readings = Readings::default();
        readings.note_metadata(&metadata_reading(
            "broker b1\nbroker b2\nbroker b3\np0 led b1 of 1,2,3 isr 1,3\n",
            Timestamp(1),
        ));
        let reading = |broker, second: u64, bytes| {
            log_dirs_reading(
                broker,
                Timestamp(second * 1_000_000),
                Vec::new(),
                [(partition(0), bytes)].into(),
            )
        };

        readings.note_log_dirs(&reading(1, 10, 800 * GB - 10 * written));
        readings.note_log_dirs(&reading(1, 20, 800 * GB));
        readings.note_log_dirs(&reading(2, 20, 0));
        let rate = BTreeMap::from([(THROTTLE_RATES[0].to_owned(), bytes_per_s.to_owned())]);
        let settings = BrokerSettings {
            effective: rate,
            ..BrokerSettings::default()
        };
        readings
            .broker_settings
            .insert(BrokerId(1), Arc::new(settings));
        let named = [(THROTTLED_REPLICAS[0].to_owned(), replicas.to_owned())].into();
        readings.topic_settings = Arc::new([(topic(1), named)].into());
        slow_replication(&readings, |_| false)
    }

    #[test]
    fn only_replication_that_takes_weeks_is_reported() {
        let days = |found: Option<SlowReplication>| {
            found.map(|slow| slow.takes.map(|takes| takes.as_secs() / 86_400))
        };
        assert_eq!(days(replicate("10", "*", 0)), Some(Some(925_925)));
        assert_eq!(days(replicate("10", "0:1", 0)), Some(Some(925_925)));
        assert_eq!(
            days(replicate("10", "0:3,1:1", 0)),
            None,
            "another replica is throttled"
        );

        assert_eq!(
            days(replicate("5000000", "*", 0)),
            None,
            "less than two days"
        );
        assert_eq!(
            days(replicate("5000000", "*", 4_500_000)),
            Some(Some(18)),
            "producers use the limit too"
        );
        assert_eq!(
            days(replicate("5000000", "*", 6_000_000)),
            Some(None),
            "it never ends"
        );
    }
}
