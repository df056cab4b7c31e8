//! Metrics of topics and consumer groups, with the names and labels of kafka_exporter, so that
//! existing dashboards work.

use std::collections::BTreeMap;
use std::fmt;

use super::{MetricsWriter, NO_LABELS};
use tanist_model::answer::group::GroupPartition;
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::Partition;
use tanist_monitor::TopicMetrics;
use tanist_monitor::groups::GroupReport;

struct PartitionRow<'a> {
    topic: &'a str,
    number: i32,
    partition: &'a Partition,
    log_end_offset: Option<u64>,
}

pub(super) fn write(
    page: &mut MetricsWriter<'_>,
    metrics: &TopicMetrics,
    addresses: &BTreeMap<BrokerId, (String, u16)>,
) -> fmt::Result {
    let metadata = &metrics.metadata;
    let brokers = metadata
        .brokers
        .iter()
        .filter(|(_, broker)| !broker.state.is_out_of_service());
    page.gauge(
        "kafka_brokers",
        "Number of brokers",
        [(NO_LABELS, brokers.clone().count())],
    )?;

    let info = brokers.filter_map(|(id, _)| {
        let (host, port) = addresses.get(id)?;
        Some((
            [
                ("id", id.0.to_string()),
                ("address", format!("{host}:{port}")),
            ],
            1_u32,
        ))
    });

    page.gauge("kafka_broker_info", "Always 1", info)?;
    let mut log_end_offsets = metrics.log_end_offsets.sorted_lookup();
    let rows = metadata
        .partitions_with_topics()
        .filter_map(|(id, partition, topic)| {
            let log_end_offset = partition
                .leader
                .and_then(|leader| log_end_offsets.get(id, leader))
                .map(|end| end.offset.0);
            Some(PartitionRow {
                topic: &topic?.name,
                number: id.number,
                partition,
                log_end_offset,
            })
        });

    let rows: Vec<PartitionRow<'_>> = rows.collect();
    let topics = rows.chunk_by(|row, next| row.topic == next.topic);
    let counts =
        topics.filter_map(|of_topic| Some(([("topic", of_topic.first()?.topic)], of_topic.len())));
    page.gauge("kafka_topic_partitions", "Number of partitions", counts)?;
    let mut each = |name, help, value: fn(&PartitionRow<'_>) -> Option<u64>| {
        let values = rows.iter().filter_map(|row| {
            let labels = ([("topic", row.topic)], [("partition", row.number)]);
            Some((labels, value(row)?))
        });
        page.gauge(name, help, values)
    };

    each(
        "kafka_topic_partition_current_offset",
        "End of the leader's log",
        |row| row.log_end_offset,
    )?;
    each("kafka_topic_partition_leader", "ID of the leader", |row| {
        u64::try_from(row.partition.leader?.0).ok()
    })?;
    each(
        "kafka_topic_partition_replicas",
        "Number of replicas",
        |row| u64::try_from(row.partition.replicas.len()).ok(),
    )?;

    each(
        "kafka_topic_partition_in_sync_replica",
        "Number of replicas in sync",
        |row| u64::try_from(row.partition.isr.len()).ok(),
    )?;
    each(
        "kafka_topic_partition_leader_is_preferred",
        "Whether the first replica leads",
        |row| {
            Some(
                (row.partition.leader.is_some()
                    && row.partition.leader.as_ref() == row.partition.replicas.first())
                .into(),
            )
        },
    )?;

    each(
        "kafka_topic_partition_under_replicated_partition",
        "Whether a replica is not in sync",
        |row| Some((row.partition.isr.len() < row.partition.replicas.len()).into()),
    )
}

pub(super) fn write_groups(
    page: &mut MetricsWriter<'_>,
    topics: &TopicMetrics,
    report: &GroupReport,
) -> fmt::Result {
    let starts = report.log_starts.iter().filter_map(|(id, start)| {
        let topic = topics.metadata.topics.get(&id.topic)?.name.as_str();
        Some((([("topic", topic)], [("partition", id.number)]), start.0))
    });
    page.gauge(
        "kafka_topic_partition_oldest_offset",
        "Start of the leader's log",
        starts,
    )?;

    let groups = &report.all.groups;
    let members = groups.iter().filter_map(|group| {
        Some((
            [("consumergroup", group.name.as_str())],
            group.member_count?,
        ))
    });
    page.gauge("kafka_consumergroup_members", "Number of members", members)?;
    let known = groups.iter().filter(|group| group.progress.is_known());

    let times = known.map(|group| {
        (
            [("consumergroup", group.name.as_str())],
            group.progress.lag.time.as_secs(),
        )
    });
    page.gauge(
        "tanist_consumergroup_lag_seconds",
        "Age of the oldest record that the group has not read",
        times,
    )?;

    let mut each_and_sum = |name: &str, help: &str, value: fn(&GroupPartition) -> Option<u64>| {
        let mut sums: BTreeMap<[(&str, &str); 2], u64> = BTreeMap::new();
        let rows = groups
            .iter()
            .flat_map(|group| group.partitions.iter().map(move |row| (&group.name, row)));
        let values = rows.filter_map(|(group, row)| {
            let labels = [
                ("consumergroup", group.as_str()),
                ("topic", row.partition.topic.as_str()),
            ];
            let value = value(row)?;
            let sum = sums.entry(labels).or_default();
            *sum = sum.saturating_add(value);
            Some(((labels, [("partition", row.partition.number)]), value))
        });

        page.gauge(name, help, values)?;
        page.gauge(
            &format!("{name}_sum"),
            &format!("{help}, summed over the partitions"),
            sums,
        )
    };

    each_and_sum(
        "kafka_consumergroup_current_offset",
        "Committed offset",
        |row| Some(row.committed?.0),
    )?;
    each_and_sum("kafka_consumergroup_lag", "Unread records", |row| {
        row.committed.and(row.end).map(|_| row.progress.lag.records)
    })
}
