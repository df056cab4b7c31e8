//! Keeps the last hour of brokers, topics and consumer groups in memory, for the charts of the web
//! page.
//!
//! The memory is bounded, whatever the cluster has: each series has a fixed size, and their number
//! has a limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::groups::ROWS_MAX;
use super::metrics::METADATA_AGE_MAX;
use super::{DurationCounts, Monitor};
use tanist_model::answer::group::{GroupView, Progress};
use tanist_model::answer::trend::{Measure, POINTS, STEP_MS, Trend, TrendsView};
use tanist_model::basics::chain::sha256;
use tanist_model::basics::ids::{BrokerId, Digest, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::LOG_DIRS_INTERVAL_MAX;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::query::TrendQuery;
use tanist_observe::readings::BrokerLogDirs;

/// At most this many topics, and this many groups, have a time series. Together these series then
/// need about 16 MB.
const TRACKED_MAX: usize = 10_000;

/// A broker's traffic is unknown if its last measurement is older than this. The margin allows for
/// a late reading of its log directories.
const RATES_AGE_MAX: Duration = LOG_DIRS_INTERVAL_MAX.saturating_add(Duration::from_secs(30));

const BROKER_MEASURES: [Measure; 3] = [
    Measure::ResponseMicroseconds,
    Measure::Leaders,
    Measure::ReplicaLagSeconds,
];
const TOPIC_MEASURES: [Measure; 1] = [Measure::BytesPerSecond];
const GROUP_MEASURES: [Measure; 2] = [Measure::LagSeconds, Measure::UnreadRecords];

/// Stands for a value that is not known. An `Option` would double the memory.
const UNKNOWN: u32 = u32::MAX;

/// The samples of the last hour for each tracked broker, topic and group.
#[derive(Debug, Default)]
pub struct Trends {
    brokers: Tracked<BrokerId, 3>,
    topics: Tracked<TopicId, 1>,
    /// The key is the hash of the group's name, because clients can choose very long names.
    groups: Tracked<Digest, 2>,
    /// The response times at the last sample.
    response_times: BTreeMap<BrokerId, DurationCounts>,
}

/// `N` series for each key.
#[derive(Debug)]
struct Tracked<K, const N: usize>(BTreeMap<K, Box<[Series; N]>>);

#[derive(Debug, Clone)]
struct Series {
    /// The time of the newest point, in steps of `STEP_MS` since 1970.
    newest_step: u64,
    /// The newest first.
    points: [u32; POINTS],
}

impl Monitor {
    /// Adds the current values of the brokers to their series. Call this at least once in every
    /// `STEP_MS`, or a point stays unknown.
    pub fn sample_brokers(
        &mut self,
        now: Timestamp,
        wall_ms: u64,
        log_end_offset_age_max: Duration,
    ) {
        let Some(view) = self.brokers(&[], now, log_end_offset_age_max) else {
            return;
        };

        let before =
            std::mem::replace(&mut self.trends.response_times, self.response_times.clone());
        let is_current = view.metadata_age <= METADATA_AGE_MAX;
        let brokers = view.brokers.iter().map(|broker| {
            let response_time = self
                .response_times
                .get(&broker.id)
                .and_then(|all| all.mean_since(before.get(&broker.id)));
            let values = [
                response_time.and_then(|time| u64::try_from(time.as_micros()).ok()),
                is_current.then_some(broker.partitions_led.into()),
                broker.lag.map(|lag| lag.time.as_secs()),
            ];
            (broker.id, values)
        });

        self.trends.brokers.note(
            &brokers.collect(),
            |values| *values,
            BROKER_MEASURES,
            wall_ms,
        );
    }

    /// Returns the readings from which each topic's traffic is calculated. The caller can then do
    /// that calculation without holding the monitor's lock.
    pub fn traffic_readings(&self) -> Option<TrafficReadings> {
        let metadata = Arc::clone(&self.readings.metadata.as_ref()?.metadata);
        Some(TrafficReadings {
            metadata,
            log_dirs: self.readings.log_dirs.clone(),
        })
    }

    pub(super) fn trends_of(&self, query: &TrendQuery, wall_ms: u64) -> TrendsView {
        let Trends {
            brokers,
            topics,
            groups,
            ..
        } = &self.trends;
        let step = wall_ms / STEP_MS;
        let of_group = |name: &String| {
            groups.trends(Some(&sha256(name.as_bytes())), name, GROUP_MEASURES, step)
        };

        let trends = match query {
            TrendQuery::Broker(id) => {
                brokers.trends(Some(id), &id.to_string(), BROKER_MEASURES, step)
            }
            TrendQuery::Topic(name) => {
                let mut all = self
                    .readings
                    .metadata()
                    .into_iter()
                    .flat_map(|metadata| &metadata.topics);
                let id = all
                    .find(|(_, topic)| topic.name == name.text())
                    .map(|(id, _)| id);
                topics.trends(id, name.text(), TOPIC_MEASURES, step)
            }
            TrendQuery::Group(name) => of_group(name),
            TrendQuery::Groups(names) => names
                .iter()
                .take(ROWS_MAX)
                .flat_map(|name| of_group(name).into_iter().take(1))
                .collect(),
        };

        TrendsView {
            newest_wall_ms: step * STEP_MS,
            trends,
        }
    }
}

/// The readings from which the traffic of topics is computed.
#[derive(Debug)]
pub struct TrafficReadings {
    metadata: Arc<ClusterMetadata>,
    log_dirs: BTreeMap<BrokerId, Arc<BrokerLogDirs>>,
}

impl TrafficReadings {
    /// Returns the incoming bytes per second of each topic. The value is `None` if the leader of
    /// one of its partitions has no recent measurement.
    pub fn by_topic(&self, now: Timestamp) -> BTreeMap<TopicId, Option<u64>> {
        let mut traffic: Vec<(TopicId, Option<u64>)> = Vec::new();
        for (id, partition) in &self.metadata.partitions {
            let rate = partition.leader.map_or(Some(0), |leader| {
                let dirs = self.log_dirs.get(&leader)?;
                dirs.has_rates_since(now.minus(RATES_AGE_MAX))
                    .then(|| dirs.rate(id).unwrap_or(0))
            });
            match traffic.last_mut() {
                Some((topic, sum)) if *topic == id.topic => {
                    *sum = sum.zip(rate).map(|(sum, rate)| sum.saturating_add(rate))
                }
                Some(_) | None => traffic.push((id.topic, rate)),
            }
        }

        traffic.into_iter().collect()
    }
}

impl Trends {
    /// Notes the bytes per second of all topics.
    pub fn note_topics(&mut self, traffic: &BTreeMap<TopicId, Option<u64>>, wall_ms: u64) {
        self.topics
            .note(traffic, |rate| [*rate], TOPIC_MEASURES, wall_ms);
    }

    /// Notes the lag of all groups.
    pub fn note_groups(&mut self, groups: &[GroupView], wall_ms: u64) {
        let values = |progress: &Progress| {
            [progress.lag.time.as_secs(), progress.lag.records]
                .map(|value| progress.is_known().then_some(value))
        };
        let groups = groups
            .iter()
            .map(|group| (sha256(group.name.as_bytes()), group.progress));
        self.groups
            .note(&groups.collect(), values, GROUP_MEASURES, wall_ms);
    }
}

impl<K, const N: usize> Default for Tracked<K, N> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Copy, const N: usize> Tracked<K, N> {
    /// Adds the current values of each key in `all` to its series, and forgets the keys that are
    /// not in `all`.
    fn note<T>(
        &mut self,
        all: &BTreeMap<K, T>,
        values_of: impl Fn(&T) -> [Option<u64>; N],
        measures: [Measure; N],
        wall_ms: u64,
    ) {
        let is_crowded = all.len() > TRACKED_MAX;
        // If there are more keys than `TRACKED_MAX`, drop the series that have only zeros or
        // unknown values, to make room for others.
        self.0.retain(|key, series| {
            all.contains_key(key) && !(is_crowded && series.iter().all(Series::is_flat))
        });
        for (key, values) in all.iter().map(|(key, one)| (*key, values_of(one))) {
            let has_room = self.0.len() < TRACKED_MAX
                && (!is_crowded || values.iter().flatten().any(|value| *value > 0));
            if !has_room && !self.0.contains_key(&key) {
                continue;
            }

            let empty = || {
                Box::new(
                    [const {
                        Series {
                            newest_step: 0,
                            points: [UNKNOWN; POINTS],
                        }
                    }; N],
                )
            };

            for ((series, value), measure) in self
                .0
                .entry(key)
                .or_insert_with(empty)
                .iter_mut()
                .zip(values)
                .zip(measures)
            {
                series.note(value, measure, wall_ms / STEP_MS);
            }
        }
    }

    fn trends(&self, key: Option<&K>, name: &str, measures: [Measure; N], step: u64) -> Vec<Trend> {
        let all = key.and_then(|key| self.0.get(key));
        let trend = |(index, measure)| {
            let series: Option<&Series> = all.and_then(|all| all.get(index));
            Trend {
                of: name.to_owned(),
                measure,
                points: series.map(|series| series.until(step)).unwrap_or_default(),
            }
        };
        measures.into_iter().enumerate().map(trend).collect()
    }
}

impl Series {
    fn note(&mut self, value: Option<u64>, measure: Measure, step: u64) {
        self.advance_to(step);
        let (Some(value), Some(point)) = (value, self.points.first_mut()) else {
            return;
        };
        let value = u32::try_from(value).unwrap_or(u32::MAX).min(UNKNOWN - 1);
        *point = if *point == UNKNOWN || measure == Measure::Leaders {
            value
        } else {
            value.max(*point)
        };
    }

    /// Shifts the series so that its newest point belongs to `step`. If the clock has gone back,
    /// the points that are later than `step` are dropped.
    fn advance_to(&mut self, step: u64) {
        let distance = usize::try_from(step.abs_diff(self.newest_step))
            .unwrap_or(POINTS)
            .min(POINTS);
        if self.newest_step < step {
            self.points.rotate_right(distance);
            self.points
                .iter_mut()
                .take(distance)
                .for_each(|point| *point = UNKNOWN);
        } else {
            self.points
                .iter_mut()
                .take(distance)
                .for_each(|point| *point = UNKNOWN);
            self.points.rotate_left(distance);
        }

        self.newest_step = step;
    }

    fn is_flat(&self) -> bool {
        self.points.iter().all(|point| [0, UNKNOWN].contains(point))
    }

    fn until(&self, step: u64) -> Vec<Option<u32>> {
        let mut now = self.clone();
        now.advance_to(step);
        let known = now
            .points
            .iter()
            .rposition(|point| *point != UNKNOWN)
            .map_or(0, |oldest| oldest.saturating_add(1));
        now.points
            .iter()
            .take(known)
            .map(|point| (*point != UNKNOWN).then_some(*point))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: [Measure; 1] = [Measure::LagSeconds];

    /// Notes each value at the given second, and returns the series as it is at `asked_at_s`.
    fn points(values: &[(u64, Option<u64>)], asked_at_s: u64) -> Vec<Option<u32>> {
        let mut tracked = Tracked::default();
        values.iter().for_each(|(second, value)| {
            tracked.note(&[(1, *value)].into(), |value| [*value], LAG, second * 1000)
        });
        tracked
            .trends(Some(&1), "", LAG, asked_at_s * 1000 / STEP_MS)
            .remove(0)
            .points
    }

    #[test]
    fn points_keep_peaks_and_gaps_for_an_hour() {
        let values = [
            (0, Some(5)),
            (10, Some(9)),
            (20, Some(1)),
            (30, None),
            (90, Some(0)),
        ];
        assert_eq!(points(&values, 120), [None, Some(0), None, None, Some(9)]);
        assert_eq!(
            points(&values, 3600)
                .into_iter()
                .flatten()
                .collect::<Vec<_>>(),
            [0]
        );

        assert_eq!(points(&values, 3690), []);
        assert_eq!(
            points(&[(0, Some(1)), (60, Some(2)), (30, Some(3))], 60),
            [None, Some(3), Some(1)],
            "the clock went back"
        );
        assert_eq!(points(&[(0, Some(u64::MAX))], 0), [Some(u32::MAX - 1)]);
    }

    #[test]
    fn idle_topics_make_room_and_the_number_is_bounded() {
        let mut tracked = Tracked::default();
        let mut note = |count: usize, is_busy: fn(usize) -> bool| {
            tracked.note(
                &(0..count).map(|key| (key, is_busy(key))).collect(),
                |busy| [Some((*busy).into())],
                LAG,
                0,
            );
            (tracked.0.len(), tracked.0.contains_key(&(count - 1)))
        };

        assert_eq!(note(TRACKED_MAX, |_| false), (TRACKED_MAX, true));
        assert_eq!(
            note(3 * TRACKED_MAX, |key| key == 3 * TRACKED_MAX - 1),
            (1, true)
        );
        assert_eq!(note(3 * TRACKED_MAX, |_| true), (TRACKED_MAX, true));
        assert_eq!(note(5, |_| true), (5, true), "the others were deleted");
    }
}
