//! Forecasts when disks are full. A replica grows until Kafka deletes as many old records as new
//! ones arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::readings::{Readings, Volume};
use tanist_model::basics::ids::{BrokerId, TopicId};
use tanist_model::operator::query::Traffic;
use tanist_model::settings::topic::{
    CLEANUP_POLICY, LOCAL_RETENTION_BYTES, LOCAL_RETENTION_MS, REMOTE_STORAGE, RETENTION_BYTES,
    RETENTION_MS,
};

/// A disk that is at least this full is reported as a risk, and raises a ticket (an alert that is
/// not urgent).
pub const NEARLY_FULL_PERCENT: u8 = 85;

/// How much Kafka keeps of a topic. `None` means that there is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    pub time: Option<Duration>,
    pub partition_bytes: Option<u64>,
}

/// How a replica grows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Growth {
    bytes_per_s: u64,
    /// How many more bytes the replica gains until retention stops its growth. `None` if it grows
    /// forever.
    left: Option<u64>,
}

/// What becomes of a disk if the traffic stays as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskOutlook {
    pub broker: BrokerId,
    pub volume: Volume,
    /// How full the disk will be, in percent, when all its replicas have stopped growing. `None` if
    /// one grows forever.
    pub percent_then: Option<u16>,
    /// `None` if the disk does not fill up.
    pub full_after: Option<Duration>,
}

impl Retention {
    /// Derives the retention from a topic's settings. A compacted topic gets a retention time of
    /// zero, which stands for no growth: it keeps one record of each key, so its size hardly
    /// changes.
    pub fn of(settings: &BTreeMap<String, String>) -> Self {
        if is_compacted(settings) {
            return Self {
                time: Some(Duration::ZERO),
                partition_bytes: None,
            };
        }

        Self {
            time: limit(settings, RETENTION_MS).map(Duration::from_millis),
            partition_bytes: limit(settings, RETENTION_BYTES),
        }
    }

    /// Returns a topic's retention on the brokers' own disks. With tiered storage, the remote
    /// storage can keep more.
    pub fn on_disks(settings: &BTreeMap<String, String>) -> Self {
        let all = Self::of(settings);
        if !is_tiered(settings) {
            return all;
        }

        // A local limit is never the larger one, because Kafka rejects a local retention above the
        // topic's total retention.
        let local_time = limit(settings, LOCAL_RETENTION_MS).map(Duration::from_millis);
        Self {
            time: local_time.or(all.time),
            partition_bytes: limit(settings, LOCAL_RETENTION_BYTES).or(all.partition_bytes),
        }
    }

    /// Returns the size at which a replica stops growing.
    pub fn final_bytes(self, bytes_per_s: u64) -> Option<u64> {
        let by_time = self
            .time
            .map(|time| bytes_per_s.saturating_mul(time.as_secs()));
        by_time.into_iter().chain(self.partition_bytes).min()
    }
}

/// Returns whether Kafka only compacts a topic with these settings, and deletes nothing by age.
pub fn is_compacted(settings: &BTreeMap<String, String>) -> bool {
    settings
        .get(CLEANUP_POLICY)
        .is_some_and(|policy| policy == "compact")
}

/// Returns whether a topic with these settings has tiered storage.
pub fn is_tiered(settings: &BTreeMap<String, String>) -> bool {
    settings
        .get(REMOTE_STORAGE)
        .is_some_and(|value| value == "true")
}

/// Returns the topics with tiered storage that have a replica on `broker`. Lowering their local
/// retention frees disk space without losing records.
pub fn tiered_topics(readings: &Readings, broker: BrokerId) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let Some(metadata) = readings.metadata() else {
        return names;
    };

    for (id, topic) in &metadata.topics {
        if readings.topic_settings.get(id).is_some_and(is_tiered)
            && metadata
                .partitions_of(*id)
                .any(|(_, partition)| partition.replicas.contains(&broker))
        {
            names.insert(topic.name.clone());
        }
    }
    names
}

/// Returns `None` if the setting is missing or sets no limit of its own (-1 or -2).
fn limit(settings: &BTreeMap<String, String>, name: &str) -> Option<u64> {
    settings.get(name)?.parse().ok()
}

/// How many replicas a new topic has, and how long Kafka keeps its records (`log.retention.hours`).
const NEW_TOPIC_REPLICAS: u64 = 3;
const NEW_TOPIC_KEPT_S: u64 = 7 * 86_400;

/// Forecasts how each disk fills under `traffic`. `retention` gets a topic and its current
/// retention, and returns the retention to assume.
///
/// During the first day of a node, this is only a guess: see
/// [`super::readings::DailyTraffic::known_in`].
pub fn disk_outlooks(
    readings: &Readings,
    traffic: Traffic,
    retention: impl Fn(&TopicId, Retention) -> Retention,
) -> Vec<DiskOutlook> {
    let volumes = readings
        .log_dirs
        .values()
        .filter_map(|dirs| dirs.disks())
        .map(|disks| disks.volumes().len())
        .sum::<usize>();

    let new_bytes_per_s = traffic
        .new_topic_bytes_per_s
        .saturating_mul(NEW_TOPIC_REPLICAS)
        .checked_div(u64::try_from(volumes).unwrap_or(u64::MAX))
        .unwrap_or_default();
    let new_topic = Growth {
        bytes_per_s: new_bytes_per_s,
        left: Some(new_bytes_per_s.saturating_mul(NEW_TOPIC_KEPT_S)),
    };

    let mut outlooks = Vec::new();
    for (broker, dirs) in &readings.log_dirs {
        let Some(disks) = dirs.disks() else { continue };
        let mut growths: Vec<Vec<Growth>> = vec![vec![new_topic]; disks.volumes().len()];
        for (id, bytes) in dirs.replica_sizes().iter() {
            let now = readings
                .topic_settings
                .get(&id.topic)
                .map(Retention::on_disks)
                .unwrap_or_default();
            let bytes_per_s = readings
                .daily_traffic
                .arriving_bytes_per_s(id, *bytes, now.time)
                .saturating_mul(traffic.times.into());
            let final_bytes = retention(&id.topic, now).final_bytes(bytes_per_s);
            let left = final_bytes.map(|then| then.saturating_sub(*bytes));

            if let Some(growths) = disks
                .volume_of(dirs.dir_of(id))
                .and_then(|volume| growths.get_mut(volume))
            {
                growths.push(Growth { bytes_per_s, left });
            }
        }

        for (volume, growths) in disks.volumes().iter().zip(&growths) {
            outlooks.push(DiskOutlook {
                broker: *broker,
                volume: *volume,
                percent_then: final_percent(*volume, growths),
                full_after: full_after(volume.free(), growths),
            });
        }
    }

    outlooks
}

/// Returns the used share when nothing grows any more, or `None` if something grows forever.
fn final_percent(mut volume: Volume, growths: &[Growth]) -> Option<u16> {
    for growth in growths {
        if growth.bytes_per_s > 0 {
            volume.used = volume.used.saturating_add(growth.left?);
        }
    }
    Some(volume.percent())
}

/// Returns when replicas have filled the free bytes of a disk.
fn full_after(mut free: u64, growths: &[Growth]) -> Option<Duration> {
    let mut ending: Vec<(u64, u64)> = Vec::new();
    for growth in growths.iter().filter(|growth| growth.bytes_per_s > 0) {
        let end = growth
            .left
            .map_or(u64::MAX, |left| left / growth.bytes_per_s.max(1));
        ending.push((end, growth.bytes_per_s));
    }
    ending.sort_unstable();

    // Go through the replicas in the order in which they stop growing. In between, the disk fills
    // at a constant rate.
    let mut rate = ending
        .iter()
        .fold(0_u64, |sum, (_, rate)| sum.saturating_add(*rate));
    let mut now = 0;
    for (end, of_one) in ending {
        let needed = free.checked_div(rate)?;
        if end.saturating_sub(now) >= needed {
            return Some(Duration::from_secs(now.saturating_add(needed)));
        }

        free = free.saturating_sub(rate.saturating_mul(end.saturating_sub(now)));
        now = end;
        rate = rate.saturating_sub(of_one);
    }

    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(free: u64, growths: &[(u64, Option<u64>)], expected: Option<u64>) {
        let growths: Vec<Growth> = growths
            .iter()
            .map(|(bytes_per_s, left)| Growth {
                bytes_per_s: *bytes_per_s,
                left: *left,
            })
            .collect();
        assert_eq!(
            full_after(free, &growths),
            expected.map(Duration::from_secs),
            "{free} {growths:?}"
        );
    }

    #[test]
    fn retention_of_zero_is_no_compaction() {
        let settings = |name: &str, value: &str| BTreeMap::from([(name.into(), value.into())]);
        assert!(!is_compacted(&settings(RETENTION_MS, "0")));
        assert!(is_compacted(&settings(CLEANUP_POLICY, "compact")));
    }

    #[test]
    fn disk_fills_until_all_replicas_stop_growing() {
        check(1000, &[], None);
        check(1000, &[(10, None)], Some(100));
        check(1000, &[(10, Some(900))], None);
        check(1000, &[(10, Some(900)), (0, None)], None);
        // For 10 s, 20 bytes arrive each second, and then 10.
        check(1000, &[(10, Some(100)), (10, None)], Some(90));
        check(150, &[(10, Some(100)), (10, None)], Some(7));
    }

    #[test]
    fn retention_limits_the_size_by_time_or_by_bytes() {
        let of = |values: &[(&str, &str)]| {
            Retention::of(
                &values
                    .iter()
                    .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                    .collect(),
            )
        };
        assert_eq!(of(&[("retention.ms", "60000")]).final_bytes(10), Some(600));
        assert_eq!(
            of(&[("retention.ms", "60000"), ("retention.bytes", "500")]).final_bytes(10),
            Some(500)
        );

        assert_eq!(
            of(&[("retention.ms", "-1"), ("retention.bytes", "-1")]).final_bytes(10),
            None
        );
        assert_eq!(
            of(&[("retention.ms", "60000"), ("cleanup.policy", "compact")]).final_bytes(10),
            Some(0)
        );
    }
}
