//! Requests that only the lab and tests send. The released program does not contain them: it can
//! write no records, set no passwords, delete no topics and fence no brokers.
//!
//! The lab trusts its brokers, so the crate `kafka-protocol` decodes the responses.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{EpochEndOffset, SnapshotId};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerId, DeleteTopicsRequest, DeleteTopicsResponse, FetchRequest,
    FetchResponse, ProduceRequest, ProduceResponse,
};
use kafka_protocol::protocol::{Decodable, StrBytes};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use uuid::Uuid;

use crate::Acks;
use tanist_kafka_client::wire::reader::Reader;
use tanist_kafka_client::wire::{
    Api, Connection, Decoded, Malformed, Response, ResponseError, TopicPartition, WireError,
    millis, salt_password, topic_name,
};
use tanist_model::kafka::authentication::SaslMechanism;
use tanist_platform::clock;

/// The fixed ID that Kafka gives to `__cluster_metadata`.
pub const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);

/// Iterations of SCRAM for new passwords, which is Kafka's default.
const SCRAM_ITERATIONS: u16 = 4_096;

type RequestResult<T> = Result<Response<T>, WireError>;

/// The result of `Produce` for one partition.
#[derive(Debug)]
pub struct Appended {
    pub partition: TopicPartition,
    /// The offset of the record, or the error.
    pub offset: Result<i64, ResponseError>,
}

/// Where to start reading, and how long to wait for new records.
#[derive(Debug)]
pub struct FetchFrom {
    /// The expected cluster. Another one refuses with `InconsistentClusterId`.
    pub cluster_id: Option<String>,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    /// The current leader epoch, if the caller knows it.
    pub leader_epoch: Option<i32>,
    /// The epoch of the caller's last record. With it, the leader can tell where the two logs
    /// diverge.
    pub last_fetched_epoch: Option<i32>,
    /// At least one complete batch is returned, whatever its size.
    pub bytes_max: i32,
    pub wait: Duration,
}

/// The result of `Fetch` for one partition.
#[derive(Debug, Default)]
pub struct Fetched {
    /// The error of the partition, such as `NotLeaderOrFollower`.
    pub error: Option<ResponseError>,
    /// The end of the committed records.
    pub high_watermark: Option<i64>,
    pub log_start: Option<i64>,
    /// Set if the logs of caller and leader have diverged. There are no records then.
    pub diverging: Option<EpochEndOffset>,
    /// Set if the requested offset was deleted. There are no records then.
    pub snapshot: Option<SnapshotId>,
    pub batches: Vec<Batch>,
}

/// A decoded record batch from a partition's log.
#[derive(Debug)]
pub struct Batch {
    pub base_offset: i64,
    /// The offset after the last record.
    pub next_offset: i64,
    /// The epoch of the leader that has written the batch.
    pub leader_epoch: i32,
    pub control: bool,
    pub records: Vec<Record>,
}

/// Adds the requests that only tests may send to a connection.
#[expect(
    async_fn_in_trait,
    reason = "no caller is generic, so the compiler sees that the futures are Send"
)]
pub trait LabRequests {
    /// Writes one record to each of these partitions, without retries. This broker must lead all of
    /// them.
    async fn produce(
        &self,
        records: &[(TopicPartition, Bytes)],
        acks: Acks,
        within: Duration,
    ) -> RequestResult<Vec<Appended>> {
        self.produce_waiting(records, acks, within, within).await
    }

    /// Like [`Self::produce`], but the broker waits for replicas only for `wait`, which must be
    /// shorter than `within`. A partition whose replicas do not respond then returns
    /// `RequestTimedOut`, instead of delaying the other results.
    async fn produce_waiting(
        &self,
        records: &[(TopicPartition, Bytes)],
        acks: Acks,
        wait: Duration,
        within: Duration,
    ) -> RequestResult<Vec<Appended>>;

    /// Reads records of one partition, without a fetch session. `within` must be longer than
    /// `from.wait`.
    async fn fetch(&self, from: &FetchFrom, within: Duration) -> RequestResult<Fetched>;

    /// Sets a user's password for a SCRAM mechanism, or removes it. Returns Kafka's error, if there
    /// is one.
    async fn set_password(
        &self,
        user: &str,
        mechanism: SaslMechanism,
        password: Option<&str>,
        within: Duration,
    ) -> RequestResult<Option<ResponseError>>;

    /// Returns the first error of a topic, if there is one.
    async fn delete_topics(
        &self,
        names: &[String],
        within: Duration,
    ) -> RequestResult<Option<ResponseError>>;

    /// Fences a broker: it leaves every ISR and loses its leaderships until its next heartbeat.
    ///
    /// Returns [`WireError::Refused`] with `StaleBrokerEpoch` if the broker has restarted, or with
    /// `NotController` from a standby controller. Nothing has changed then.
    async fn fence(
        &self,
        broker: i32,
        broker_epoch: i64,
        metadata_offset: i64,
        within: Duration,
    ) -> RequestResult<()>;
}

impl LabRequests for Connection {
    async fn produce_waiting(
        &self,
        records: &[(TopicPartition, Bytes)],
        acks: Acks,
        wait: Duration,
        within: Duration,
    ) -> RequestResult<Vec<Appended>> {
        let mut batches = Vec::new();
        for (partition, value) in records {
            batches.push((partition.clone(), encode_batch(value, 1)?));
        }
        produce_batches(self, &batches, acks, wait, within).await
    }

    async fn fetch(&self, from: &FetchFrom, within: Duration) -> RequestResult<Fetched> {
        let partition = FetchPartition::default()
            .with_partition(from.partition)
            .with_current_leader_epoch(from.leader_epoch.unwrap_or(-1))
            .with_fetch_offset(from.offset)
            .with_last_fetched_epoch(from.last_fetched_epoch.unwrap_or(-1))
            .with_partition_max_bytes(from.bytes_max);
        let request = FetchRequest::default()
            .with_cluster_id(from.cluster_id.clone().map(StrBytes::from_string))
            .with_max_wait_ms(millis(from.wait))
            .with_min_bytes(1)
            .with_max_bytes(from.bytes_max)
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic_id(from.topic_id)
                    .with_partitions(vec![partition]),
            ]);

        self.call(Api::Fetch, &request, decode_fetch, within).await
    }

    async fn set_password(
        &self,
        user: &str,
        mechanism: SaslMechanism,
        password: Option<&str>,
        within: Duration,
    ) -> RequestResult<Option<ResponseError>> {
        let name = StrBytes::from_string(user.to_owned());
        let number = if mechanism == SaslMechanism::ScramSha256 {
            1
        } else {
            2
        };
        let request = match password {
            None => AlterUserScramCredentialsRequest::default().with_deletions(vec![
                ScramCredentialDeletion::default()
                    .with_name(name)
                    .with_mechanism(number),
            ]),
            Some(password) => {
                let salt = Uuid::new_v4().into_bytes();
                let rounds = NonZeroU32::MIN.saturating_add(u32::from(SCRAM_ITERATIONS - 1));
                let salted = salt_password(mechanism, password.as_bytes(), &salt, rounds);
                AlterUserScramCredentialsRequest::default().with_upsertions(vec![
                    ScramCredentialUpsertion::default()
                        .with_name(name)
                        .with_mechanism(number)
                        .with_iterations(i32::from(SCRAM_ITERATIONS))
                        .with_salt(salt.to_vec().into())
                        .with_salted_password(salted.into()),
                ])
            }
        };

        let first_error = |reader: &mut Reader, version| {
            let response: AlterUserScramCredentialsResponse = decode(reader, version)?;
            let error = response
                .results
                .iter()
                .find_map(|result| ResponseError::try_from_code(result.error_code));
            Ok(Decoded::of(response.throttle_time_ms, error))
        };
        self.call(
            Api::AlterUserScramCredentials,
            &request,
            first_error,
            within,
        )
        .await
    }

    async fn delete_topics(
        &self,
        names: &[String],
        within: Duration,
    ) -> RequestResult<Option<ResponseError>> {
        let topics = names
            .iter()
            .map(|name| DeleteTopicState::default().with_name(Some(topic_name(name))));
        let request = DeleteTopicsRequest::default()
            .with_topics(topics.collect())
            .with_timeout_ms(millis(within));
        let first_error = |reader: &mut Reader, version| {
            let response: DeleteTopicsResponse = decode(reader, version)?;
            let error = response
                .responses
                .iter()
                .find_map(|result| ResponseError::try_from_code(result.error_code));
            Ok(Decoded::of(response.throttle_time_ms, error))
        };

        self.call(Api::DeleteTopics, &request, first_error, within)
            .await
    }

    async fn fence(
        &self,
        broker: i32,
        broker_epoch: i64,
        metadata_offset: i64,
        within: Duration,
    ) -> RequestResult<()> {
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(broker))
            .with_broker_epoch(broker_epoch)
            .with_current_metadata_offset(metadata_offset)
            .with_want_fence(true);
        let only_error = |reader: &mut Reader, version| {
            let response: BrokerHeartbeatResponse = decode(reader, version)?;
            let error = ResponseError::try_from_code(response.error_code);
            Ok(Decoded {
                error,
                ..Decoded::of(response.throttle_time_ms, ())
            })
        };

        self.call(Api::BrokerHeartbeat, &request, only_error, within)
            .await
    }
}

/// Like [`LabRequests::produce_waiting`], with a result of [`encode_batch`] for each partition.
pub(crate) async fn produce_batches(
    connection: &Connection,
    batches: &[(TopicPartition, Bytes)],
    acks: Acks,
    wait: Duration,
    within: Duration,
) -> RequestResult<Vec<Appended>> {
    let mut by_topic: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, batch) in batches {
        let data = PartitionProduceData::default()
            .with_index(*partition)
            .with_records(Some(batch.clone()));
        by_topic.entry(topic).or_default().push(data);
    }

    let topics = by_topic.into_iter().map(|(topic, partitions)| {
        TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(partitions)
    });
    let acks = match acks {
        Acks::Leader => 1,
        Acks::All => -1,
    };

    let request = ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(millis(wait))
        .with_topic_data(topics.collect());
    connection
        .call(Api::Produce, &request, decode_produce, within)
        .await
}

fn decode<R: Decodable>(reader: &mut Reader, version: i16) -> Result<R, Malformed> {
    R::decode(&mut reader.take_rest(), version)
        .map_err(|_error| reader.malformed("kafka-protocol cannot decode it"))
}

fn decode_produce(reader: &mut Reader, version: i16) -> Result<Decoded<Vec<Appended>>, Malformed> {
    let response: ProduceResponse = decode(reader, version)?;
    let appended = response.responses.iter().flat_map(|topic| {
        topic.partition_responses.iter().map(|result| Appended {
            partition: TopicPartition::new(topic.name.as_str(), result.index),
            offset: ResponseError::try_from_code(result.error_code)
                .map_or(Ok(result.base_offset), Err),
        })
    });
    Ok(Decoded::of(response.throttle_time_ms, appended.collect()))
}

fn decode_fetch(reader: &mut Reader, version: i16) -> Result<Decoded<Fetched>, Malformed> {
    let response: FetchResponse = decode(reader, version)?;
    if let error @ Some(_) = ResponseError::try_from_code(response.error_code) {
        return Ok(Decoded {
            error,
            ..Decoded::of(response.throttle_time_ms, Fetched::default())
        });
    }

    let partition = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .next();
    let partition =
        partition.ok_or_else(|| reader.malformed("the partition is missing in the response"))?;

    // Kafka sends -1 for an offset that does not exist.
    let fetched = Fetched {
        error: ResponseError::try_from_code(partition.error_code),
        high_watermark: Some(partition.high_watermark).filter(|offset| *offset >= 0),
        log_start: Some(partition.log_start_offset).filter(|offset| *offset >= 0),
        diverging: Some(partition.diverging_epoch).filter(|epoch| epoch.end_offset >= 0),
        snapshot: Some(partition.snapshot_id).filter(|snapshot| snapshot.end_offset >= 0),
        batches: decode_batches(partition.records.unwrap_or_default())?,
    };

    Ok(Decoded::of(response.throttle_time_ms, fetched))
}

/// Returns one batch of `count` records with this value.
pub(crate) fn encode_batch(value: &Bytes, count: u32) -> Result<Bytes, WireError> {
    let record = Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence: NO_SEQUENCE,
        timestamp: i64::try_from(clock::wall_ms()).unwrap_or(i64::MAX),
        key: None,
        value: Some(value.clone()),
        headers: Default::default(),
    };

    // The encoder begins a new batch unless the sequence numbers grow with the offsets.
    let records: Vec<Record> = (0..count)
        .zip(NO_SEQUENCE..)
        .map(|(offset, sequence)| Record {
            offset: offset.into(),
            sequence,
            ..record.clone()
        })
        .collect();

    let api = Api::Produce;
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode(
        &mut batch,
        &records,
        &RecordEncodeOptions {
            version: 2,
            compression: Compression::None,
        },
    )
    .map_err(|error| WireError::Unsendable {
        api,
        version: api.versions().max,
        what: error.to_string(),
    })?;

    Ok(batch.freeze())
}

/// Decodes all complete batches. Ignores an incomplete last one, as Kafka's own clients do.
fn decode_batches(mut bytes: Bytes) -> Result<Vec<Batch>, Malformed> {
    let mut batches = Vec::new();
    while starts_with_complete_batch(&bytes) {
        let invalid = Malformed {
            what: "a record batch is damaged, compressed or empty",
            left_bytes: bytes.len(),
        };
        let records = RecordBatchDecoder::decode(&mut bytes)
            .map_err(|_error| invalid)?
            .records;
        let (first, last) = records.first().zip(records.last()).ok_or(invalid)?;
        let base_offset = first.offset;
        let next_offset = last.offset + 1;
        let leader_epoch = first.partition_leader_epoch;
        let control = first.control;

        batches.push(Batch {
            base_offset,
            next_offset,
            leader_epoch,
            control,
            records,
        });
    }

    Ok(batches)
}

/// A batch begins with its offset (8 bytes) and the length of the rest (4 bytes).
fn starts_with_complete_batch(bytes: &[u8]) -> bool {
    let Some((&[.., a, b, c, d], rest)) = bytes.split_first_chunk::<12>() else {
        return false;
    };
    u32::from_be_bytes([a, b, c, d]) as usize <= rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_batches_are_decoded_and_incomplete_one_ignored() {
        let batch = encode_batch(&Bytes::from_static(b"a value"), 1).unwrap();
        let two = Bytes::from(batch.repeat(2));
        let read = decode_batches(two.clone()).unwrap();
        assert_eq!(read.len(), 2);
        assert_eq!(
            (read[0].base_offset, read[0].next_offset, read[0].control),
            (0, 1, false)
        );
        assert_eq!(
            read[0].records[0].value.as_deref(),
            Some(b"a value".as_slice())
        );

        for missing in 1..batch.len() {
            let read = decode_batches(two.slice(..two.len() - missing)).unwrap();
            assert_eq!(read.len(), 1, "the last {missing} bytes are missing");
        }
    }
}
