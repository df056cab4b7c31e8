//! Forecasts how large a topic becomes with another retention, and whether a disk then fills up.

use std::time::Duration;

use super::{DISK_PERCENT_MAX, Planner};
use tanist_model::basics::ids::TopicId;
use tanist_model::change::plan::{
    ChangeWarning, DiskForecast, RetentionForecast, SettingChange, SettingOwner,
};
use tanist_model::operator::query::Traffic;
use tanist_model::settings::topic::{
    CLEANUP_POLICY, LOCAL_RETENTION_BYTES, LOCAL_RETENTION_MS, RETENTION_BYTES, RETENTION_MS,
    SAME_AS_RETENTION,
};
use tanist_observe::disk_growth::{DiskOutlook, Retention, disk_outlooks, is_tiered};

const HOUR_MS: u64 = 3_600_000;

/// Kafka's default for `segment.bytes`.
const DEFAULT_SEGMENT_BYTES: u64 = 1 << 30;

impl Planner<'_> {
    fn has_tiered_storage(&self, topic: TopicId) -> bool {
        let settings = self.cluster.readings.topic_settings.get(&topic);
        settings.is_some_and(is_tiered)
    }

    /// Returns the warning for a change that deletes records.
    pub(super) fn deletion_warning(&self, change: &SettingChange) -> ChangeWarning {
        let is_retention = matches!(change.name.as_str(), RETENTION_MS | RETENTION_BYTES);
        match change.owner {
            SettingOwner::Topic(topic) if is_retention && self.has_tiered_storage(topic) => {
                ChangeWarning::DeletesRemoteRecords
            }
            _ => ChangeWarning::DeletesRecords,
        }
    }

    /// Refuses values that Kafka refuses for a topic with tiered storage, or ignores for a topic
    /// without it. The error describes the allowed values.
    pub(super) fn check_tiered_storage(
        &self,
        topic: TopicId,
        name: &str,
        to: Option<&str>,
    ) -> Result<(), String> {
        let Some(settings) = self.cluster.readings.topic_settings.get(&topic) else {
            return Ok(());
        };

        if !is_tiered(settings) {
            if to.is_some() && matches!(name, LOCAL_RETENTION_MS | LOCAL_RETENTION_BYTES) {
                return Err("only the default, because this topic has no tiered storage".to_owned());
            }
            return Ok(());
        }

        let (local_name, total_name) = match name {
            RETENTION_MS | LOCAL_RETENTION_MS => (LOCAL_RETENTION_MS, RETENTION_MS),
            RETENTION_BYTES | LOCAL_RETENTION_BYTES => (LOCAL_RETENTION_BYTES, RETENTION_BYTES),
            CLEANUP_POLICY if to.is_some_and(|policy| policy != "delete") => {
                return Err("delete, because Kafka cannot compact tiered storage".to_owned());
            }
            _ => return Ok(()),
        };
        let local = self.number_after(topic, local_name, name, to);
        let total = self.number_after(topic, total_name, name, to);
        let (Some(local), Some(total @ 0..)) = (local, total) else {
            return Ok(());
        };

        if local == SAME_AS_RETENTION || (0..=total).contains(&local) {
            Ok(())
        } else if name == local_name {
            Err(format!("at most {total_name}, which is {total}"))
        } else {
            Err(format!(
                "at least {local_name}, which is {local}. Lower that setting first"
            ))
        }
    }

    /// Returns whether the size of each partition of the topic is known from at least one broker.
    fn knows_sizes(&self, topic: TopicId) -> bool {
        let log_dirs = &self.cluster.readings.log_dirs;
        self.cluster.partitions_of(topic).all(|(id, _)| {
            log_dirs
                .values()
                .any(|dirs| dirs.replica_bytes(&id).is_some())
        })
    }

    /// Forecasts how a new retention changes the topic's size on the brokers' disks. Remote storage
    /// is not counted.
    ///
    /// Returns `None` if the retention shrinks and the sizes are unknown, or if it stays the same
    /// for a topic without tiered storage.
    pub(super) fn retention_forecast(
        &self,
        topic: TopicId,
        name: &str,
        to: Option<&str>,
    ) -> Option<(
        RetentionForecast,
        Option<DiskForecast>,
        Option<ChangeWarning>,
    )> {
        let readings = self.cluster.readings;
        let mut settings = readings.topic_settings.get(&topic)?.clone();
        let now = Retention::on_disks(&settings);
        let value = to.map(str::to_owned).or_else(|| self.default_value(name))?;
        settings.insert(name.to_owned(), value);
        let then = Retention::on_disks(&settings);

        let is_longer = match name {
            RETENTION_MS | LOCAL_RETENTION_MS => is_raised(now.time, then.time),
            RETENTION_BYTES | LOCAL_RETENTION_BYTES => {
                is_raised(now.partition_bytes, then.partition_bytes)
            }
            _ => return None,
        };
        if !is_longer && !self.knows_sizes(topic) {
            return None;
        }
        if then == now {
            // With tiered storage, say that the usage of the disks stays the same. People may
            // expect that a shorter retention frees them.
            let unchanged = RetentionForecast {
                deleted_bytes_max: Some(0),
                ..self.add_up_replicas(topic, now, |bytes, _| Some(bytes))
            };
            return unchanged.is_tiered.then_some((unchanged, None, None));
        }
        if !is_longer {
            let segment_bytes = self
                .effective_value(topic, "segment.bytes")
                .and_then(|bytes| bytes.parse().ok())
                .unwrap_or(DEFAULT_SEGMENT_BYTES);
            let forecast = self.topic_shrinkage(topic, now, then, segment_bytes);
            return Some((forecast, None, None));
        }

        let outlooks = self.outlooks_with(topic, then);
        let fullest = outlooks
            .iter()
            .max_by_key(|outlook| (outlook.percent_then.unwrap_or(u16::MAX), outlook.broker));
        let disk = fullest.and_then(|outlook| {
            Some(DiskForecast {
                broker: outlook.broker,
                percent_before: u8::try_from(outlook.volume.percent()).unwrap_or(u8::MAX),
                percent_after: u8::try_from(outlook.percent_then?.min(100)).ok()?,
            })
        });

        let filled = outlooks
            .iter()
            .filter_map(|outlook| Some((outlook.full_after?, outlook.broker)))
            .min();
        let warning = filled.map(|(within, broker)| {
            let fits_ms = match now.time {
                Some(shorter) if then.time != now.time => longest(shorter, then.time, |time| {
                    let retention = Retention {
                        time: Some(time),
                        ..then
                    };
                    self.fits_on_disks(topic, retention)
                }),
                _ => None,
            };
            ChangeWarning::DiskFills {
                broker,
                within_s: within.as_secs(),
                fits_ms,
            }
        });

        let forecast = self.add_up_replicas(topic, now, |bytes, bytes_per_s| {
            Some(then.final_bytes(bytes_per_s)?.max(bytes))
        });
        Some((forecast, disk, warning))
    }

    /// Forecasts each disk if the topic gets this retention.
    fn outlooks_with(&self, topic: TopicId, retention: Retention) -> Vec<DiskOutlook> {
        disk_outlooks(self.cluster.readings, Traffic::PRESENT, |other, own| {
            if *other == topic { retention } else { own }
        })
    }

    fn fits_on_disks(&self, topic: TopicId, retention: Retention) -> bool {
        self.outlooks_with(topic, retention).iter().all(|disk| {
            disk.percent_then
                .is_some_and(|percent| percent <= u16::from(DISK_PERCENT_MAX))
        })
    }

    fn topic_shrinkage(
        &self,
        topic: TopicId,
        now: Retention,
        then: Retention,
        segment_bytes: u64,
    ) -> RetentionForecast {
        let least = self.add_up_replicas(topic, now, |bytes, _| {
            let by_time = then.time.map(|time| share_left(bytes, now.time, time));
            [Some(bytes), by_time, then.partition_bytes]
                .into_iter()
                .flatten()
                .min()
        });

        let likely = self.add_up_replicas(topic, now, |bytes, bytes_per_s| {
            let by_time = then.time.map(|time| {
                let arriving = bytes_per_s.saturating_mul(time.as_secs());
                arriving.max(share_left(bytes, now.time, time))
            });
            // Kafka deletes a segment only if the remaining log is still at least `retention.bytes`
            // long. So up to one segment more than the limit stays.
            let by_size = then.partition_bytes.map(|limit| {
                limit.saturating_add(bytes.saturating_sub(limit) % segment_bytes.max(1))
            });
            [Some(bytes), by_time, by_size].into_iter().flatten().min()
        });

        RetentionForecast {
            deleted_bytes_max: least
                .bytes_then
                .map(|then| least.bytes_now.saturating_sub(then)),
            ..likely
        }
    }

    /// Sums the present and the future sizes of the topic's replicas. `final_bytes` forecasts one
    /// replica from its size and the bytes that it receives per second.
    fn add_up_replicas(
        &self,
        topic: TopicId,
        now: Retention,
        final_bytes: impl Fn(u64, u64) -> Option<u64>,
    ) -> RetentionForecast {
        let mut forecast = RetentionForecast {
            bytes_now: 0,
            bytes_then: Some(0),
            bytes_per_s: 0,
            deleted_bytes_max: None,
            is_tiered: self.has_tiered_storage(topic),
        };

        for dirs in self.cluster.readings.log_dirs.values() {
            for (id, bytes) in dirs.replica_sizes().iter() {
                if id.topic != topic {
                    continue;
                }

                let bytes_per_s = self
                    .cluster
                    .readings
                    .daily_traffic
                    .arriving_bytes_per_s(id, *bytes, now.time);
                forecast.bytes_now = forecast.bytes_now.saturating_add(*bytes);
                forecast.bytes_per_s = forecast.bytes_per_s.saturating_add(bytes_per_s);
                let then = forecast.bytes_then.zip(final_bytes(*bytes, bytes_per_s));
                forecast.bytes_then = then.map(|(sum, bytes)| sum.saturating_add(bytes));
            }
        }

        forecast
    }
}

/// Returns whether a limit becomes higher. `None` means that there is no limit.
fn is_raised<T: Ord>(old: Option<T>, new: Option<T>) -> bool {
    match (old, new) {
        (Some(old), Some(new)) => new > old,
        (Some(_), None) => true,
        (None, _) => false,
    }
}

/// Estimates how many of these bytes are left if the retention time shrinks from `old` to `new`. An
/// `old` of `None` means unlimited retention.
fn share_left(bytes: u64, old: Option<Duration>, new: Duration) -> u64 {
    let old_ms = old.map_or(u128::MAX, |time| time.as_millis().max(1));
    u64::try_from(u128::from(bytes) * new.as_millis() / old_ms).unwrap_or(u64::MAX)
}

/// Returns the longest retention time between `shorter` and `longer` for which `fits` is true. The
/// result is in milliseconds, rounded to whole hours.
fn longest(
    shorter: Duration,
    longer: Option<Duration>,
    fits: impl Fn(Duration) -> bool,
) -> Option<u64> {
    let mut low = hours(shorter);
    let mut high = longer.map_or(24 * 365, hours);
    while low + 1 < high {
        let middle = low.midpoint(high);
        if fits(Duration::from_secs(middle.saturating_mul(3600))) {
            low = middle;
        } else {
            high = middle;
        }
    }

    (low > hours(shorter)).then_some(low.saturating_mul(HOUR_MS))
}

fn hours(time: Duration) -> u64 {
    time.as_secs() / 3600
}
