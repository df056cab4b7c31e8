//! `ListOffsets`: the log end offsets of replicas, and other offsets in the log of a leader.
//!
//! With replica ID -2, each broker returns the log end offset of its own replica, even if it is a
//! follower or if the partition has no leader.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Response, ResponseError, TopicPartition, WireError, topic_name};
use tanist_model::basics::ids::Offset;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A place in a leader's log whose offset `ListOffsets` can look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogPoint {
    Start,
    /// The end for consumers with `read_committed`.
    LastStable,
    HighWatermark,
    /// The first record with this timestamp or a later one, in milliseconds since 1970 UTC.
    Time {
        wall_ms: u64,
    },
}

/// A partition with the offset that was looked up, and for [`LogPoint::Time`] also the timestamp of
/// the record there. `None` if all records are older than the requested time.
pub type FoundRecord = (TopicPartition, Option<(Offset, u64)>);

/// Which end of a partition a broker is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaSide {
    /// The log end offset of this broker's replica.
    OwnLog,
    /// The high watermark. Only the leader responds.
    HighWatermark,
}

/// The last offset of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndOffset {
    pub partition: TopicPartition,
    /// The first offset that the log does not contain, or the error.
    pub end_offset: Result<i64, ResponseError>,
    /// The leader epoch that the broker has applied. Compare offsets only if these epochs are
    /// equal.
    pub leader_epoch: Option<i32>,
}

impl Connection {
    /// Reads the offsets of this broker's replicas in one request. Each partition may occur only
    /// once, or Kafka refuses the request.
    pub async fn end_offsets(
        &self,
        partitions: &[TopicPartition],
        side: ReplicaSide,
        within: Duration,
    ) -> Result<Response<Vec<EndOffset>>, WireError> {
        let replica = match side {
            ReplicaSide::OwnLog => -2,
            ReplicaSide::HighWatermark => -1,
        };
        let request = request(partitions.iter().map(|partition| (partition, LATEST)))
            .with_replica_id(BrokerId(replica));
        self.call(Api::ListOffsets, &request, decode, within).await
    }

    /// Looks up one point in the log of each of these partitions, which this broker must lead.
    /// Needs only the `Describe` permission. Do not mix [`LogPoint::LastStable`] with other points.
    /// Partitions with an error are missing in the response.
    pub async fn look_up(
        &self,
        points: &[(TopicPartition, LogPoint)],
        within: Duration,
    ) -> Result<Response<Vec<FoundRecord>>, WireError> {
        let timestamps = points.iter().map(|(partition, point)| match *point {
            LogPoint::Start => (partition, EARLIEST),
            LogPoint::LastStable | LogPoint::HighWatermark => (partition, LATEST),
            LogPoint::Time { wall_ms } => (partition, i64::try_from(wall_ms).unwrap_or(i64::MAX)),
        });
        let read_committed = points
            .iter()
            .any(|(_, point)| *point == LogPoint::LastStable);
        let request = request(timestamps)
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(read_committed.into());
        self.call(Api::ListOffsets, &request, decode_found, within)
            .await
    }
}

fn request<'a>(timestamps: impl Iterator<Item = (&'a TopicPartition, i64)>) -> ListOffsetsRequest {
    let mut by_topic: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, timestamp) in timestamps {
        by_topic.entry(topic).or_default().push(
            ListOffsetsPartition::default()
                .with_partition_index(*partition)
                .with_current_leader_epoch(-1)
                .with_timestamp(timestamp),
        );
    }

    let topics = by_topic.into_iter().map(|(topic, partitions)| {
        ListOffsetsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions)
    });
    ListOffsetsRequest::default().with_topics(topics.collect())
}

fn decode_found(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<FoundRecord>>, Malformed> {
    let Decoded {
        throttle_ms, body, ..
    } = decode_each(reader, |reader, topic| {
        let partition = TopicPartition::new(topic, reader.i32()?);
        let error = reader.i16()?;
        let wall_ms = reader.i64()?;
        let offset = reader.i64()?;
        let _leader_epoch = reader.i32()?;
        reader.tags()?;
        let record = u64::try_from(offset)
            .ok()
            .map(|offset| (Offset(offset), u64::try_from(wall_ms).unwrap_or(0)));
        Ok((error == 0).then_some((partition, record)))
    })?;

    Ok(Decoded::of(
        throttle_ms,
        body.into_iter().flatten().collect(),
    ))
}

pub(super) fn decode(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<EndOffset>>, Malformed> {
    decode_each(reader, partition)
}

fn decode_each<T>(
    reader: &mut Reader,
    partition: fn(&mut Reader, &str) -> Result<T, Malformed>,
) -> Result<Decoded<Vec<T>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let topics = reader.array(3, |r| {
        let topic = r.string()?;
        let partitions = r.array(27, |r| partition(r, &topic))?;
        r.tags()?;
        Ok(partitions)
    })?;
    reader.tags()?;
    Ok(Decoded::of(
        throttle_ms,
        topics.into_iter().flatten().collect(),
    ))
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
        (None, None) => {
            return Err(reader.malformed("a partition has neither an offset nor an error"));
        }
    };

    Ok(EndOffset {
        partition,
        end_offset,
        leader_epoch,
    })
}
