//! `OffsetForLeaderEpoch`: where an earlier epoch ends in the log of a leader.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Response, TopicPartition, WireError, topic_name};
use tanist_model::basics::ids::{LeaderEpoch, Offset};
use tanist_model::kafka::lost_records::{EpochQuery, LeaderEpochEnd};

type PartitionEnd = (TopicPartition, LeaderEpochEnd);

impl Connection {
    /// Reads the ends of epochs in partitions that this broker leads. Partitions with an error or
    /// an unknown epoch are missing in the response.
    pub async fn leader_epoch_ends(
        &self,
        queries: &[(TopicPartition, EpochQuery)],
        within: Duration,
    ) -> Result<Response<Vec<PartitionEnd>>, WireError> {
        self.call(Api::OffsetForLeaderEpoch, &request(queries), decode, within)
            .await
    }
}

fn request(queries: &[(TopicPartition, EpochQuery)]) -> OffsetForLeaderEpochRequest {
    let mut by_topic: BTreeMap<&str, Vec<OffsetForLeaderPartition>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, query) in queries {
        by_topic.entry(topic).or_default().push(
            OffsetForLeaderPartition::default()
                .with_partition(*partition)
                .with_current_leader_epoch(query.current.map_or(-1, |epoch| epoch.0))
                .with_leader_epoch(query.earlier.0),
        );
    }

    let topics = by_topic.into_iter().map(|(topic, partitions)| {
        OffsetForLeaderTopic::default()
            .with_topic(topic_name(topic))
            .with_partitions(partitions)
    });
    OffsetForLeaderEpochRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(topics.collect())
}

pub(super) fn decode(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<PartitionEnd>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let topics = reader.array(3, |r| {
        let topic = r.string()?;
        let partitions = r.array(19, |r| partition(r, &topic))?;
        r.tags()?;
        Ok(partitions)
    })?;
    reader.tags()?;

    let ends = topics.into_iter().flatten().flatten().collect();
    Ok(Decoded::of(throttle_ms, ends))
}

fn partition(reader: &mut Reader, topic: &str) -> Result<Option<PartitionEnd>, Malformed> {
    let error = reader.i16()?;
    let partition = TopicPartition::new(topic, reader.i32()?);
    let epoch = reader.node_id_or_none()?.map(LeaderEpoch);
    let end = u64::try_from(reader.i64()?).ok().map(Offset);
    reader.tags()?;

    Ok(match (error, epoch, end) {
        (0, Some(epoch), Some(end)) => Some((partition, LeaderEpochEnd { epoch, end })),
        _ => None,
    })
}
