//! `ListOffsets`: the log end offsets of replicas.
//!
//! With replica ID -2, each broker returns the log end offset of its own replica, even if it is a follower or if the
//! partition has no leader.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Answer, Api, Connection, ResponseError, TopicPartition, WireError, topic_name};

const LATEST: i64 = -1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaSide {
    /// The log end offset of this broker's replica.
    OwnLog,
    /// The high watermark. Only the leader answers.
    HighWatermark,
}

/// The last offset of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndOffset {
    pub partition: TopicPartition,
    /// The first offset that the log does not contain, or the error.
    pub end_offset: Result<i64, ResponseError>,
    /// The leader epoch that the broker has applied. Compare offsets only if these epochs are equal.
    pub leader_epoch: Option<i32>,
}

impl Connection {
    /// Reads the offsets of this broker's replicas in one request. Each partition may occur only once, or Kafka refuses
    /// the request.
    pub async fn end_offsets(
        &self,
        partitions: &[TopicPartition],
        side: ReplicaSide,
        within: Duration,
    ) -> Result<Answer<Vec<EndOffset>>, WireError> {
        let replica = match side {
            ReplicaSide::OwnLog => -2,
            ReplicaSide::HighWatermark => -1,
        };
        let mut by_topic: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for TopicPartition { topic, partition } in partitions {
            by_topic.entry(topic).or_default().push(
                ListOffsetsPartition::default()
                    .with_partition_index(*partition)
                    .with_current_leader_epoch(-1)
                    .with_timestamp(LATEST),
            );
        }
        let topics = by_topic.into_iter().map(|(topic, partitions)| {
            ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
        });
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(replica)).with_topics(topics.collect());
        self.call(Api::ListOffsets, &request, decode, within).await
    }
}

pub(super) fn decode(reader: &mut Reader, _version: i16) -> Result<Decoded<Vec<EndOffset>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let topics = reader.array(3, |r| {
        let topic = r.string()?;
        let partitions = r.array(27, |r| partition(r, &topic))?;
        r.tags()?;
        Ok(partitions)
    })?;
    reader.tags()?;
    Ok(Decoded::of(throttle_ms, topics.into_iter().flatten().collect()))
}

fn partition(reader: &mut Reader, topic: &str) -> Result<EndOffset, Malformed> {
    let partition = TopicPartition::new(topic, reader.i32()?);
    let error = ResponseError::try_from_code(reader.i16()?);
    let _timestamp = reader.i64()?;
    let offset = reader.i64_or_none()?;
    let leader_epoch = reader.node_id_or_none()?;
    reader.tags()?;
    let end_offset = match (error, offset) {
        (Some(error), _) => Err(error),
        (None, Some(offset)) => Ok(offset),
        (None, None) => return Err(reader.malformed("a partition has neither an offset nor an error")),
    };
    Ok(EndOffset { partition, end_offset, leader_epoch })
}
