//! Metrics of single topics, with the names and labels of kafka_exporter, so that existing dashboards work.
//!
//! Consumer groups and the oldest offsets are missing, because Tanist does not read them.

use std::collections::BTreeMap;
use std::fmt;

use super::{NO_LABELS, Page};
use tanist_core::monitor::TopicMetrics;
use tanist_model::ids::BrokerId;
use tanist_model::topology::Partition;

struct PartitionRow<'a> {
    topic: &'a str,
    number: i32,
    partition: &'a Partition,
    log_end: Option<u64>,
}

pub(super) fn write(
    page: &mut Page<'_>,
    metrics: &TopicMetrics,
    addresses: &BTreeMap<BrokerId, (String, u16)>,
) -> fmt::Result {
    let topology = &metrics.topology;
    let brokers = topology.brokers.iter().filter(|(_, broker)| !broker.state.is_out_of_service());
    page.gauge("kafka_brokers", "Number of brokers", [(NO_LABELS, brokers.clone().count())])?;
    let info = brokers.filter_map(|(id, _)| {
        let (host, port) = addresses.get(id)?;
        Some(([("id", id.0.to_string()), ("address", format!("{host}:{port}"))], 1_u32))
    });
    page.gauge("kafka_broker_info", "Always 1", info)?;
    let mut log_ends = metrics.log_ends.sorted_lookup();
    let rows = topology.partitions_with_topics().filter_map(|(id, partition, topic)| {
        let log_end = partition.leader.and_then(|leader| log_ends.get(id, leader)).map(|end| end.offset.0);
        Some(PartitionRow { topic: &topic?.name, number: id.number, partition, log_end })
    });
    let rows: Vec<PartitionRow<'_>> = rows.collect();
    let topics = rows.chunk_by(|row, next| row.topic == next.topic);
    let counts = topics.filter_map(|of_topic| Some(([("topic", of_topic.first()?.topic)], of_topic.len())));
    page.gauge("kafka_topic_partitions", "Number of partitions", counts)?;
    let mut each = |name, help, value: fn(&PartitionRow<'_>) -> Option<u64>| {
        let values = rows.iter().filter_map(|row| {
            let labels = ([("topic", row.topic)], [("partition", row.number)]);
            Some((labels, value(row)?))
        });
        page.gauge(name, help, values)
    };
    each("kafka_topic_partition_current_offset", "End of the leader's log", |row| row.log_end)?;
    each("kafka_topic_partition_leader", "ID of the leader", |row| u64::try_from(row.partition.leader?.0).ok())?;
    each("kafka_topic_partition_replicas", "Number of replicas", |row| {
        u64::try_from(row.partition.replicas.len()).ok()
    })?;
    each("kafka_topic_partition_in_sync_replica", "Number of replicas in sync", |row| {
        u64::try_from(row.partition.isr.len()).ok()
    })?;
    each("kafka_topic_partition_leader_is_preferred", "Whether the first replica leads", |row| {
        Some((row.partition.leader.is_some() && row.partition.leader.as_ref() == row.partition.replicas.first()).into())
    })?;
    each("kafka_topic_partition_under_replicated_partition", "Whether a replica is not in sync", |row| {
        Some((row.partition.isr.len() < row.partition.replicas.len()).into())
    })
}
