//! `Fetch` and `DescribeProducers`: the leader epochs and open transactions in a replica's log.
//!
//! Each broker responds for its own replica, even if the partition has no leader. Both requests
//! need the `Read` permission on the topic, but neither returns records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DescribeProducersRequest, FetchRequest};
use uuid::Uuid;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Response, ResponseError, TopicPartition, WireError, topic_name};
use tanist_kafka_operations::FetchedEpochEnd;
use tanist_model::basics::ids::{LeaderEpoch, Offset, PartitionId, TopicId};

/// The tagged field `DivergingEpoch` of a partition in the response to `Fetch`.
const DIVERGING_EPOCH_TAG: u32 = 0;

/// Where the requested epoch ends in one replica, or the error.
pub type ReplicaEpochEnd = (PartitionId, Result<FetchedEpochEnd, ResponseError>);

/// The first offset of each transaction that is open in one replica.
pub type ReplicaTransactions = (TopicPartition, BTreeSet<Offset>);

impl Connection {
    /// Reads where these leader epochs end in this broker's replicas.
    ///
    /// Partitions can be missing in the response. For example, it is empty if a quota is exceeded.
    pub async fn epoch_ends(
        &self,
        epochs: &[(PartitionId, LeaderEpoch)],
        within: Duration,
    ) -> Result<Response<Vec<ReplicaEpochEnd>>, WireError> {
        let mut by_topic: BTreeMap<TopicId, Vec<FetchPartition>> = BTreeMap::new();
        for (partition, epoch) in epochs {
            // Ask for the highest possible offset. Every epoch ends before it, so Kafka returns the
            // end of the epoch instead of records.
            by_topic.entry(partition.topic).or_default().push(
                FetchPartition::default()
                    .with_partition(partition.number)
                    .with_fetch_offset(i64::MAX)
                    .with_last_fetched_epoch(epoch.0),
            );
        }

        let topics = by_topic.into_iter().map(|(topic, partitions)| {
            FetchTopic::default()
                .with_topic_id(Uuid::from_bytes(topic.0))
                .with_partitions(partitions)
        });

        // The defaults are those of a consumer that does not wait and opens no fetch session.
        let request = FetchRequest::default().with_topics(topics.collect());
        self.call(Api::Fetch, &request, decode_epoch_ends, within)
            .await
    }

    /// Reads the transactions that are open in this broker's replicas (KIP-664). Partitions with an
    /// error are missing in the response.
    pub async fn open_transactions(
        &self,
        partitions: &[TopicPartition],
        within: Duration,
    ) -> Result<Response<Vec<ReplicaTransactions>>, WireError> {
        let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for TopicPartition { topic, partition } in partitions {
            by_topic.entry(topic).or_default().push(*partition);
        }

        let topics = by_topic.into_iter().map(|(topic, partitions)| {
            TopicRequest::default()
                .with_name(topic_name(topic))
                .with_partition_indexes(partitions)
        });
        let request = DescribeProducersRequest::default().with_topics(topics.collect());
        self.call(
            Api::DescribeProducers,
            &request,
            decode_transactions,
            within,
        )
        .await
    }
}

pub(super) fn decode_epoch_ends(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<ReplicaEpochEnd>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let _session_id = reader.i32()?;
    let topics = reader.array(18, |r| {
        let topic = TopicId(r.uuid()?.into_bytes());
        let partitions = r.array(37, |r| epoch_end(r, topic))?;
        r.tags()?;
        Ok(partitions)
    })?;

    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message: None,
        body: topics.into_iter().flatten().flatten().collect(),
    })
}

/// Decodes one partition of a `Fetch` response. Returns `None` if it has no error, but lacks the
/// end of the epoch or the high watermark. A broker that has become the leader can respond like
/// that, to send consumers to another replica (KIP-392).
fn epoch_end(reader: &mut Reader, topic: TopicId) -> Result<Option<ReplicaEpochEnd>, Malformed> {
    let number = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let high_watermark = offset_or_none(reader)?;
    let _last_stable_offset = reader.i64()?;
    let _log_start_offset = reader.i64()?;
    let _aborted_transactions = reader.nullable_array(17, |r| {
        let _producer_id = r.i64()?;
        let _first_offset = r.i64()?;
        r.tags()
    })?;
    let _preferred_read_replica = reader.i32()?;
    let _records = reader.nullable_bytes()?;

    let mut end = None;
    reader.tagged(|tag, value| {
        if tag == DIVERGING_EPOCH_TAG {
            let _epoch = value.i32()?;
            end = offset_or_none(value)?;
        }
        Ok(())
    })?;

    let result = match (error, end.zip(high_watermark)) {
        (Some(error), _) => Err(error),
        (None, Some((end, high_watermark))) => Ok(FetchedEpochEnd {
            end,
            high_watermark,
        }),
        (None, None) => return Ok(None),
    };
    Ok(Some((PartitionId { topic, number }, result)))
}

pub(super) fn decode_transactions(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<ReplicaTransactions>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let topics = reader.array(3, |r| {
        let topic = r.string()?;
        let partitions = r.array(9, |r| transactions(r, &topic))?;
        r.tags()?;
        Ok(partitions)
    })?;

    reader.tags()?;
    Ok(Decoded::of(
        throttle_ms,
        topics.into_iter().flatten().flatten().collect(),
    ))
}

/// Returns `None` if the partition has an error.
fn transactions(
    reader: &mut Reader,
    topic: &str,
) -> Result<Option<ReplicaTransactions>, Malformed> {
    let partition = TopicPartition::new(topic, reader.i32()?);
    let error = reader.i16()?;
    let _message = reader.nullable_string()?;
    let starts = reader.array(37, |r| {
        let _producer_id = r.i64()?;
        let _producer_epoch = r.i32()?;
        let _last_sequence = r.i32()?;
        let _last_timestamp = r.i64()?;
        let _coordinator_epoch = r.i32()?;
        let transaction_start = offset_or_none(r)?;
        r.tags()?;
        Ok(transaction_start)
    })?;

    reader.tags()?;
    let starts = starts.into_iter().flatten().collect();
    Ok((error == 0).then_some((partition, starts)))
}

fn offset_or_none(reader: &mut Reader) -> Result<Option<Offset>, Malformed> {
    Ok(u64::try_from(reader.i64()?).ok().map(Offset))
}
