//! Answers `tanist brokers` and `tanist partitions`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use super::Monitor;
use tanist_model::answer::impact::Availability;
use tanist_model::answer::replication::{
    BrokerReplicasView, BrokersView, EffectiveSetting, LAGGING_AFTER, Lag, PartitionCounts,
    PartitionView, PartitionsView, ReplicaView,
};
use tanist_model::answer::response::{NotFound, OperatorResponse, RequestRefusal};
use tanist_model::answer::status::{BrokerView, StatusView};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::snapshot::BrokerLoad;
use tanist_model::kafka::metadata::{
    BrokerState, ClusterMetadata, Partition, PartitionWithTopic, Topic,
};
use tanist_model::operator::query::{
    PartitionFilter, PartitionPage, PartitionProblem, PartitionQuery,
};
use tanist_model::operator::question::NamedPartition;
use tanist_model::settings::topic::TOPIC_SETTINGS;
use tanist_observe::forecast::brokers_of;
use tanist_observe::partition_health::FreshFailures;
use tanist_observe::readings::CurrentMetadata;

/// The most partitions in one answer. Such an answer has a few hundred kilobytes, so it does not
/// delay the messages between the nodes.
const PARTITIONS_PER_PAGE: usize = 2000;

/// The answer to a search names at most this many topics.
const FOUND_TOPICS_MAX: usize = 20;

/// A partition and its problems.
struct PartitionRow<'a> {
    id: &'a PartitionId,
    partition: &'a Partition,
    topic: Option<&'a Topic>,
    /// The largest lag of its followers.
    lag: Lag,
    problems: Vec<PartitionProblem>,
}

/// Calculates lags at one moment.
pub(super) struct LagReader<'a> {
    monitor: &'a Monitor,
    /// Log end offsets that were read before this time are ignored.
    oldest: Timestamp,
}

impl Monitor {
    /// Returns all brokers with their replicas. `observed` is the view of Tanist's nodes, which
    /// notice a failure earlier than Kafka. Log end offsets that are older than
    /// `log_end_offset_age_max` are ignored.
    pub fn brokers(
        &self,
        observed: &[BrokerView],
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> Option<BrokersView> {
        let current = self.readings.metadata.as_ref()?;
        let lags = self.lags(now, log_end_offset_age_max);
        let mut out_of_sync: BTreeMap<BrokerId, u32> = BTreeMap::new();
        let mut slowest: BTreeMap<BrokerId, (Lag, &PartitionId)> = BTreeMap::new();
        for (id, partition) in &current.metadata.partitions {
            for replica in &partition.replicas {
                if !partition.isr.contains(replica) {
                    *out_of_sync.entry(*replica).or_default() += 1;
                }
                if let Some(lag) = lags
                    .of(id, partition, *replica)
                    .filter(|lag| lag.records > 0)
                    && slowest
                        .get(replica)
                        .is_none_or(|(largest, _)| *largest < lag)
                {
                    slowest.insert(*replica, (lag, id));
                }
            }
        }

        let partition_name = |id: &PartitionId| {
            let topic = current.metadata.topics.get(&id.topic)?;
            Some(format!("{}-{}", topic.name, id.number))
        };
        let view = |(id, load): (&BrokerId, &BrokerLoad)| {
            let registration = current.metadata.brokers.get(id);
            let slowest = slowest.get(id);
            let seen = observed.iter().find(|broker| broker.id == *id);
            BrokerReplicasView {
                id: *id,
                rack: registration.and_then(|registration| registration.rack.clone()),
                state: registration
                    .map_or(BrokerState::Unregistered, |registration| registration.state),
                unreachable: seen.is_some_and(BrokerView::is_unreachable),
                finding: seen.and_then(|broker| broker.finding),
                partitions_led: load.partitions_led,
                replicas: load.replicas,
                replicas_out_of_sync: out_of_sync.get(id).copied().unwrap_or_default(),
                lag: lags
                    .is_known(*id)
                    .then(|| slowest.map(|(lag, _)| *lag).unwrap_or_default()),
                slowest_partition: slowest.and_then(|(_, id)| partition_name(id)),
                log_bytes: self.readings.disk_usage.get(id).map(|(bytes, _)| *bytes),
                bytes_in_per_s: self
                    .readings
                    .disk_usage
                    .get(id)
                    .and_then(|(_, growth)| *growth),
                disk_percent: self
                    .readings
                    .log_dirs
                    .get(id)
                    .and_then(|dirs| dirs.disks())
                    .map(|disks| disks.percent()),
            }
        };

        let metadata_age = now.since(current.confirmed_at);
        Some(BrokersView {
            metadata_age,
            partitions_age: now.since(current.cluster_read_at),
            brokers: current.loads.iter().map(view).collect(),
        })
    }

    /// Lists the partitions that match `query`. The lags ignore log end offsets that are older than
    /// `log_end_offset_age_max`.
    pub fn partitions(
        &self,
        query: &PartitionQuery,
        status: &StatusView,
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> OperatorResponse {
        let Some(current) = &self.readings.metadata else {
            return OperatorResponse::Refused(RequestRefusal::NoMetadata);
        };

        if let Some(name) = &query.topic
            && !current
                .metadata
                .topics
                .values()
                .any(|topic| topic.name == name.text())
        {
            let similar = current.metadata.topics_like(name.text());
            return OperatorResponse::NotFound(NotFound::Topic {
                name: name.clone(),
                similar,
            });
        }

        let lags = self.lags(now, log_end_offset_age_max);
        let failures = FreshFailures::of(&status.brokers, &self.readings);
        let metadata = current.metadata.as_ref();
        let stopping = match query
            .filter
            .stops_without
            .clone()
            .map(|target| brokers_of(&[target].into(), metadata))
        {
            None => None,
            Some(Ok(brokers)) => {
                let forecast = self
                    .fresh_failures(status, now, log_end_offset_age_max)
                    .forecast(metadata, &brokers);
                Some(
                    forecast
                        .offline
                        .into_iter()
                        .chain(forecast.under_min_isr)
                        .collect::<BTreeSet<_>>(),
                )
            }
            Some(Err(unknown)) => return OperatorResponse::NotFound(unknown),
        };

        let found = query
            .filter
            .search
            .as_ref()
            .map(|text| search(text.text(), metadata));
        let is_wanted = |row: &PartitionRow<'_>| {
            let is_found = |found: &BTreeMap<TopicId, Option<i32>>| {
                found
                    .get(&row.id.topic)
                    .is_some_and(|only| only.is_none_or(|number| number == row.id.number))
            };
            query
                .topic
                .as_ref()
                .is_none_or(|name| row.topic_name() == name.text())
                && found.as_ref().is_none_or(is_found)
                && stopping
                    .as_ref()
                    .is_none_or(|stopping| stopping.contains(row.id))
                && has_replicas_as(row.partition, &query.filter)
        };

        let mut view = match query.page {
            PartitionPage::Worst { limit } => worst(
                lags.rows(current, &failures, None).filter(is_wanted),
                query.problem,
                &lags,
                limit,
            ),
            PartitionPage::After(last) => page(
                lags.rows(current, &failures, last).filter(is_wanted),
                query,
                &lags,
                last,
            ),
        };

        for (id, only) in found.iter().flatten() {
            let count = if only.is_some() {
                1
            } else {
                metadata.partitions_of(*id).count()
            };
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            view.found_topics.extend(
                metadata
                    .topics
                    .get(id)
                    .map(|topic| (topic.name.clone(), count)),
            );
        }

        view.found_topics = view
            .found_topics
            .into_iter()
            .take(FOUND_TOPICS_MAX)
            .collect();
        view.metadata_age = now.since(current.confirmed_at);
        view.partitions_age = now.since(current.cluster_read_at);
        view.problem = query.problem;
        view.settings = self.effective_settings(query, metadata);
        OperatorResponse::Partitions(Box::new(view))
    }

    /// Returns the settings of the query's topic that Tanist can change, as far as it knows them.
    fn effective_settings(
        &self,
        query: &PartitionQuery,
        metadata: &ClusterMetadata,
    ) -> Vec<EffectiveSetting> {
        let name = query.topic.as_ref().map(|name| name.text());
        let mut topics = metadata.topics.iter();
        let Some((topic, _)) = topics.find(|(_, topic)| Some(topic.name.as_str()) == name) else {
            return Vec::new();
        };

        let own = self.readings.own_topic_settings.get(topic);
        let monitored = self.readings.topic_settings.get(topic);
        let effective = |name: &str| {
            let own = own.and_then(|values| values.get(name));
            Some(EffectiveSetting {
                name: name.to_owned(),
                value: own.or_else(|| monitored?.get(name))?.clone(),
                is_default: own.is_none(),
            })
        };
        TOPIC_SETTINGS
            .iter()
            .filter_map(|setting| effective(setting.name))
            .collect()
    }

    pub(super) fn lags(&self, now: Timestamp, log_end_offset_age_max: Duration) -> LagReader<'_> {
        LagReader {
            monitor: self,
            oldest: now.minus(log_end_offset_age_max),
        }
    }
}

/// Returns the topics whose name contains `text`, ignoring case. A text such as `orders-7` can also
/// name one partition. The partition's number is then returned with its topic.
fn search(text: &str, metadata: &ClusterMetadata) -> BTreeMap<TopicId, Option<i32>> {
    let text = text.to_ascii_lowercase();
    let names: Vec<(TopicId, String)> = metadata
        .topics
        .iter()
        .map(|(id, topic)| (*id, topic.name.to_ascii_lowercase()))
        .collect();
    let mut found: BTreeMap<_, _> = names
        .iter()
        .filter(|(_, name)| name.contains(&text))
        .map(|(id, _)| (*id, None))
        .collect();

    if let Ok(NamedPartition { topic, number }) = text.parse() {
        // The text may name a partition: `logs-1` is partition 1 of `logs`. If no topic has matched
        // so far and none is called `logs`, accept any topic whose name contains `logs`. Otherwise
        // require the exact name, so that a search for `logs-1` does not also return partition 1 of
        // the topic `logs-2`.
        let is_exact = !found.is_empty() || names.iter().any(|(_, name)| *name == topic);
        for (id, _) in names.iter().filter(|(_, name)| {
            if is_exact {
                *name == topic
            } else {
                name.contains(&topic)
            }
        }) {
            if metadata
                .partitions
                .contains_key(&PartitionId { topic: *id, number })
            {
                found.insert(*id, Some(number));
            }
        }
    }

    found
}

/// Returns whether the leader and the replicas of a partition are as the filter asks.
fn has_replicas_as(partition: &Partition, filter: &PartitionFilter) -> bool {
    let is_out_of_sync =
        |broker| partition.replicas.contains(&broker) && !partition.isr.contains(&broker);
    filter
        .broker
        .is_none_or(|broker| partition.replicas.contains(&broker))
        && filter
            .leader
            .is_none_or(|leader| partition.leader == Some(leader))
        && filter.out_of_sync.is_none_or(is_out_of_sync)
        && (partition.reassigning || !filter.reassigning)
}

/// Returns up to `limit` partitions, those with the worst problems first. The counts in the answer
/// cover all `rows`.
fn worst<'a>(
    rows: impl Iterator<Item = PartitionRow<'a>>,
    wanted: Option<PartitionProblem>,
    lags: &LagReader<'_>,
    limit: u32,
) -> PartitionsView {
    let mut counts = PartitionCounts::default();
    let mut found = Vec::new();
    for row in rows {
        counts.add(&row.problems, row.partition.reassigning);
        if row.has(wanted) {
            found.push(row);
        }
    }

    found.sort_by_cached_key(|row| {
        (
            PartitionProblem::rank(&row.problems),
            Reverse(row.lag),
            row.topic_name(),
            row.id.number,
        )
    });
    let limit = usize::try_from(limit)
        .unwrap_or(usize::MAX)
        .min(PARTITIONS_PER_PAGE);
    let partitions = found.iter().take(limit).map(|row| lags.view(row)).collect();
    PartitionsView {
        counts,
        partitions,
        ..PartitionsView::default()
    }
}

/// Returns one page of partitions, which begins after `last`. The first page also has the counts
/// for all pages.
fn page<'a>(
    rows: impl Iterator<Item = PartitionRow<'a>>,
    query: &PartitionQuery,
    lags: &LagReader<'_>,
    last: Option<PartitionId>,
) -> PartitionsView {
    let mut counts = PartitionCounts::default();
    let mut partitions = Vec::new();
    let mut more_after = None;
    for row in rows {
        if last.is_none() {
            counts.add(&row.problems, row.partition.reassigning);
        }
        if !row.has(query.problem) {
            continue;
        }

        if partitions.len() < PARTITIONS_PER_PAGE {
            partitions.push((*row.id, lags.view(&row)));
        } else {
            more_after = partitions.last().map(|(id, _)| *id);
            if last.is_some() {
                break;
            }
        }
    }

    let partitions = partitions.into_iter().map(|(_, view)| view).collect();
    PartitionsView {
        counts,
        partitions,
        more_after,
        ..PartitionsView::default()
    }
}

impl<'a> PartitionRow<'a> {
    fn topic_name(&self) -> &'a str {
        self.topic.map_or("", |topic| &topic.name)
    }

    fn has(&self, wanted: Option<PartitionProblem>) -> bool {
        wanted.is_none_or(|wanted| self.problems.contains(&wanted))
    }
}

impl LagReader<'_> {
    /// Returns the lag of a follower. `None` for a leader, and if the broker has not reported its
    /// log end offset recently.
    pub(super) fn of(
        &self,
        id: &PartitionId,
        partition: &Partition,
        replica: BrokerId,
    ) -> Option<Lag> {
        if partition.leader == Some(replica) {
            return None;
        }
        let (end, at) = self
            .monitor
            .readings
            .log_end_offsets
            .get(&replica)?
            .get(id)
            .filter(|(_, at)| self.oldest <= *at)?;
        Some(self.monitor.leader_logs.lag(id, end.offset, at))
    }

    /// Returns whether the broker has reported log end offsets recently.
    fn is_known(&self, broker: BrokerId) -> bool {
        self.monitor
            .readings
            .log_end_offsets
            .get(&broker)
            .is_some_and(|own| !own.since(self.oldest).is_empty())
    }

    /// Returns the partitions that follow `after`, in the order of their IDs.
    fn rows<'b>(
        &self,
        current: &'b CurrentMetadata,
        failures: &FreshFailures,
        after: Option<PartitionId>,
    ) -> impl Iterator<Item = PartitionRow<'b>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        current
            .metadata
            .partitions
            .range((from, Bound::Unbounded))
            .map(|(id, partition)| {
                let topic = current.metadata.topics.get(&id.topic);
                let lags = partition
                    .replicas
                    .iter()
                    .filter_map(|replica| self.of(id, partition, *replica));
                let lag = lags.max().unwrap_or_default();
                let problems = problems(&current.metadata, (id, partition, topic), failures, lag);
                PartitionRow {
                    id,
                    partition,
                    topic,
                    lag,
                    problems,
                }
            })
    }

    fn view(&self, row: &PartitionRow<'_>) -> PartitionView {
        let partition = row.partition;
        let replica = |broker: &BrokerId| ReplicaView {
            broker: *broker,
            in_sync: partition.isr.contains(broker),
            lag: self.of(row.id, partition, *broker),
        };
        PartitionView {
            topic: row.topic_name().to_owned(),
            partition: row.id.number,
            leader: partition.leader,
            replicas: partition.replicas.iter().map(replica).collect(),
            min_isr: partition.min_isr(row.topic),
            reassigning: partition.reassigning,
            problems: row.problems.clone(),
        }
    }
}

pub(super) fn problems(
    metadata: &ClusterMetadata,
    row @ (_, partition, topic): PartitionWithTopic<'_>,
    failures: &FreshFailures,
    lag: Lag,
) -> Vec<PartitionProblem> {
    let state = failures.outlook(metadata, row).now;
    let knows_min_isr = partition.min_isr(topic).is_some();
    let applies = [
        (
            PartitionProblem::Offline,
            state <= Availability::LeaderUnreachable,
        ),
        (
            PartitionProblem::UnderMinIsr,
            state == Availability::RefusesWrites,
        ),
        (
            PartitionProblem::AtMinIsr,
            state == Availability::AtMinIsr && knows_min_isr,
        ),
        (
            PartitionProblem::UnderReplicated,
            partition.isr.len() < partition.replicas.len() && !partition.reassigning,
        ),
        (PartitionProblem::Lagging, lag.time >= LAGGING_AFTER),
    ];

    applies
        .into_iter()
        .filter(|(_, applies)| *applies)
        .map(|(problem, _)| problem)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::tests::monitor_at;
    use tanist_model::basics::ids::Offset;
    use tanist_model::failover::observation::{Fact, LogEndOffset, Observation, OffsetsReading};

    const AGE_MAX: Duration = Duration::from_secs(12);

    const BROKERS: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c fenced\n";

    fn at(seconds: u64) -> Timestamp {
        Timestamp(1_000_000 * seconds)
    }

    /// Reads the log end offsets of all replicas of a broker.
    fn read_log_end_offsets(
        monitor: &mut Monitor,
        broker: i32,
        seconds: u64,
        end: impl Fn(&PartitionId) -> u64,
    ) {
        let metadata = Arc::clone(&monitor.readings.metadata.as_ref().unwrap().metadata);
        let broker = BrokerId(broker);
        let hosted = metadata
            .partitions
            .iter()
            .filter(|(_, partition)| partition.replicas.contains(&broker));
        let log_end_offsets = hosted
            .map(|(id, _)| {
                (
                    *id,
                    LogEndOffset {
                        offset: Offset(end(id)),
                        leader_epoch: None,
                    },
                )
            })
            .collect();

        let reading = OffsetsReading {
            broker,
            sent_at: at(seconds),
            log_end_offsets,
            high_watermarks: BTreeMap::new(),
            withheld: [].into(),
        };
        monitor.note(&Observation {
            at: at(seconds),
            fact: Fact::Offsets(reading),
        });
    }

    fn partitions(
        monitor: &Monitor,
        problem: Option<PartitionProblem>,
        page: PartitionPage,
    ) -> PartitionsView {
        let query = PartitionQuery {
            topic: None,
            problem,
            filter: PartitionFilter::default(),
            page,
        };
        match monitor.partitions(&query, &StatusView::empty(), at(131), AGE_MAX) {
            OperatorResponse::Partitions(view) => *view,
            other => panic!("{other:?}"),
        }
    }

    /// b2 has stopped fetching p0 at record 1,000.
    fn lagging() -> Monitor {
        let text = format!(
            "{BROKERS}p0..p1 led b1 of 1,2 isr 1,2 min 1\n\
             p2 led none of 3 isr 3\n\
             p3 led b2 of 1,2,3 isr 2\n\
             p4 led b1 of 1,2,3 isr 1,2 reassigning\n\
             p5 led b1 of 1 isr 1\n"
        );
        let mut monitor = monitor_at(at(100), &text);
        for seconds in (100..=130).step_by(5) {
            read_log_end_offsets(&mut monitor, 1, seconds, |_| 10 * seconds);
            read_log_end_offsets(&mut monitor, 2, seconds, |id| {
                if id.number == 0 { 1000 } else { 10 * seconds }
            });
        }

        monitor
    }

    #[test]
    fn worst_partitions_come_first() {
        let monitor = lagging();
        let view = partitions(&monitor, None, PartitionPage::Worst { limit: 5 });
        let order: Vec<(i32, &[PartitionProblem])> = view
            .partitions
            .iter()
            .map(|partition| (partition.partition, partition.problems.as_slice()))
            .collect();
        let expected: [(i32, &[PartitionProblem]); 5] = [
            (2, &[PartitionProblem::Offline]),
            (
                3,
                &[
                    PartitionProblem::AtMinIsr,
                    PartitionProblem::UnderReplicated,
                ],
            ),
            (0, &[PartitionProblem::Lagging]),
            (5, &[PartitionProblem::AtMinIsr]),
            (1, &[]),
        ];

        assert_eq!(order, expected);
        let counts = PartitionCounts {
            partitions: 6,
            offline: 1,
            under_min_isr: 0,
            at_min_isr: 2,
            under_replicated: 1,
            lagging: 1,
            reassigning: 1,
        };

        assert_eq!(view.counts, counts);
        assert_eq!(counts.matching(Some(PartitionProblem::AtMinIsr)), 2);
    }

    #[test]
    fn filters_choose_partitions_by_name_and_by_broker() {
        let monitor = lagging();
        let any = PartitionFilter::default;
        let search = |text: &str| PartitionFilter {
            search: text.parse().ok(),
            ..any()
        };
        let cases: [(PartitionFilter, &[i32]); 8] = [
            (search("T"), &[0, 1, 2, 3, 4, 5]),
            (search("t-3"), &[3]),
            (search("t1-6"), &[]),
            (
                PartitionFilter {
                    broker: Some(BrokerId(3)),
                    ..any()
                },
                &[2, 3, 4],
            ),
            (
                PartitionFilter {
                    leader: Some(BrokerId(2)),
                    ..any()
                },
                &[3],
            ),
            (
                PartitionFilter {
                    out_of_sync: Some(BrokerId(3)),
                    ..any()
                },
                &[3, 4],
            ),
            (
                PartitionFilter {
                    stops_without: "rack:b".parse().ok(),
                    ..any()
                },
                &[3],
            ),
            (
                PartitionFilter {
                    reassigning: true,
                    ..any()
                },
                &[4],
            ),
        ];

        for (filter, expected) in cases {
            let query = PartitionQuery {
                topic: None,
                problem: None,
                filter,
                page: PartitionPage::After(None),
            };
            let answer = monitor.partitions(&query, &StatusView::empty(), at(131), AGE_MAX);
            let OperatorResponse::Partitions(view) = answer else {
                panic!("{answer:?}")
            };

            let listed: Vec<i32> = view
                .partitions
                .iter()
                .map(|partition| partition.partition)
                .collect();
            assert_eq!(
                (listed.as_slice(), view.counts.partitions as usize),
                (expected, expected.len()),
                "{query:?}"
            );
        }
    }

    #[test]
    fn lag_is_shown_in_records_and_time() {
        let monitor = lagging();
        let view = partitions(
            &monitor,
            Some(PartitionProblem::Lagging),
            PartitionPage::After(None),
        );
        let lag = Lag {
            records: 300,
            time: Duration::from_secs(30),
        };

        let replicas: Vec<_> = view
            .partitions
            .iter()
            .flat_map(|partition| &partition.replicas)
            .collect();
        let replica = |id, lag| ReplicaView {
            broker: BrokerId(id),
            in_sync: true,
            lag,
        };

        assert_eq!(replicas, [&replica(1, None), &replica(2, Some(lag))]);
    }

    #[test]
    fn broker_shows_its_slowest_replica() {
        let monitor = lagging();
        let view = monitor.brokers(&[], at(131), AGE_MAX).unwrap();
        let told: Vec<_> = view
            .brokers
            .iter()
            .map(|broker| {
                (
                    broker.replicas,
                    broker.replicas_out_of_sync,
                    broker.lag,
                    broker.slowest_partition.as_deref(),
                )
            })
            .collect();

        let lag = Lag {
            records: 300,
            time: Duration::from_secs(30),
        };
        assert_eq!(
            told,
            [
                (5, 1, Some(Lag::default()), None),
                (4, 0, Some(lag), Some("t1-0")),
                (3, 2, None, None)
            ]
        );

        let later = monitor.brokers(&[], at(143), AGE_MAX).unwrap();
        assert!(
            later.brokers.iter().all(|broker| broker.lag.is_none()),
            "the log end offsets are too old"
        );
    }

    #[test]
    fn all_pages_together_contain_each_partition_once() {
        let monitor = monitor_at(
            at(100),
            &format!("{BROKERS}p0..p4999 led b1 of 1,2,3 isr 1,2\n"),
        );
        let mut seen = Vec::new();
        let mut last = None;
        let mut pages = 0;
        loop {
            let view = partitions(
                &monitor,
                Some(PartitionProblem::UnderReplicated),
                PartitionPage::After(last),
            );
            assert_eq!(
                view.counts.partitions,
                if last.is_none() { 5000 } else { 0 }
            );

            seen.extend(view.partitions.iter().map(|partition| partition.partition));
            pages += 1;
            last = view.more_after;
            if last.is_none() {
                break;
            }
        }

        assert_eq!((pages, seen), (3, (0..5000).collect()));
    }

    #[test]
    fn unknown_topic_and_missing_metadata_are_refused() {
        let topic = Some("t2".parse().unwrap());
        let page = PartitionPage::Worst { limit: 9 };
        let query = PartitionQuery {
            topic,
            problem: None,
            filter: PartitionFilter::default(),
            page,
        };
        let ask =
            |monitor: &Monitor| monitor.partitions(&query, &StatusView::empty(), at(131), AGE_MAX);
        let OperatorResponse::NotFound(NotFound::Topic { similar, .. }) = ask(&lagging()) else {
            panic!("t2 exists")
        };

        assert_eq!(similar, ["t1"]);
        assert_eq!(
            ask(&Monitor::default()),
            OperatorResponse::Refused(RequestRefusal::NoMetadata)
        );
    }
}
