//! Answers `tanist capacity`: how large topics are, how much arrives, and when disks are full.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Monitor;
use tanist_model::answer::capacity::{CapacityView, DiskFilling, DiskView, TopicSize};
use tanist_model::basics::ids::{PartitionId, TopicId};
use tanist_model::kafka::metadata::Topic;
use tanist_model::operator::query::Traffic;
use tanist_model::settings::topic::RETENTION_MS;
use tanist_observe::disk_growth::{DiskOutlook, Retention, disk_outlooks, is_compacted};

/// An answer lists at most this many topics.
const TOPICS_MAX: usize = 300;

impl Monitor {
    /// Returns sizes, the present traffic, and a forecast. `None` if the metadata is not known yet.
    pub fn capacity(&self, traffic: Traffic) -> Option<CapacityView> {
        let readings = &self.readings;
        let metadata = readings.metadata()?;
        let known_in = readings.daily_traffic.known_in();
        let mut outlooks = disk_outlooks(readings, traffic, |_, own| own);
        let has_forecast = known_in.is_none() && !readings.topic_settings.is_empty();
        if !has_forecast {
            outlooks.sort_by_key(|disk| (Reverse(disk.volume.percent()), disk.broker));
        } else {
            outlooks.sort_by_key(|disk| {
                let percent = disk.percent_then.unwrap_or(u16::MAX);
                (
                    disk.full_after.is_none(),
                    disk.full_after,
                    Reverse(percent),
                    disk.broker,
                )
            });
        }

        let view = |&DiskOutlook {
                        broker,
                        volume,
                        percent_then,
                        full_after,
                    }: &DiskOutlook| DiskView {
            broker,
            total_bytes: volume.total,
            free_bytes: volume.free(),
            forecast: has_forecast.then_some(DiskFilling {
                percent_then,
                full_after,
            }),
        };

        let disks = outlooks.iter().map(view).collect();
        let mut sizes: BTreeMap<TopicId, (u64, u64)> = BTreeMap::new();
        for (broker, dirs) in &readings.log_dirs {
            let leads = |id: &PartitionId| {
                metadata
                    .partitions
                    .get(id)
                    .is_some_and(|partition| partition.leader == Some(*broker))
            };
            for (id, bytes) in dirs.replica_sizes().iter() {
                let size = sizes.entry(id.topic).or_default();
                size.0 = size.0.saturating_add(*bytes);
                if let Some(rate) = dirs.rate(id)
                    && leads(id)
                {
                    size.1 = size.1.saturating_add(rate);
                }
            }
        }

        let mut topics: Vec<TopicSize> = metadata
            .topics
            .iter()
            .map(|(id, topic)| self.topic_size(*id, topic, sizes.get(id).copied()))
            .collect();
        topics.sort_by_key(|topic| {
            (
                Reverse(topic.bytes),
                Reverse(topic.bytes_in_per_s),
                topic.name.clone(),
            )
        });

        let more_topics =
            u32::try_from(topics.len().saturating_sub(TOPICS_MAX)).unwrap_or(u32::MAX);
        topics.truncate(TOPICS_MAX);
        Some(CapacityView {
            traffic,
            known_in,
            disks,
            topics,
            more_topics,
        })
    }

    fn topic_size(&self, id: TopicId, topic: &Topic, size: Option<(u64, u64)>) -> TopicSize {
        let readings = &self.readings;
        let (bytes, bytes_in_per_s) = size.unwrap_or_default();
        let partitions = readings
            .metadata
            .iter()
            .map(|current| current.metadata.partitions_of(id).count())
            .sum::<usize>();
        let retention = readings
            .topic_settings
            .get(&id)
            .map(Retention::of)
            .unwrap_or_default();

        let mut settings = readings
            .own_topic_settings
            .get(&id)
            .cloned()
            .unwrap_or_default();

        // Leave `retention.ms` out of the list of settings, because the answer has a column of its
        // own for it.
        settings.remove(RETENTION_MS);
        TopicSize {
            name: topic.name.clone(),
            partitions: u32::try_from(partitions).unwrap_or(u32::MAX),
            bytes,
            bytes_in_per_s,
            has_known_settings: readings.topic_settings.contains_key(&id),
            retention: retention.time,
            is_compacted: readings.topic_settings.get(&id).is_some_and(is_compacted),
            settings,
        }
    }
}
