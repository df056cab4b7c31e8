//! `Metadata`: brokers, topics and partitions as one broker sees them.
//!
//! The response may be outdated. Ask two brokers and believe the higher leader epoch. It contains
//! only unfenced brokers.

use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use uuid::Uuid;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Allowed, Api, Connection, Endpoint, Response, ResponseError, WireError, topic_name};

/// Number of topics in one request. The response for 1,000 topics with 12 partitions each has about
/// 1 MB.
const TOPICS_PER_REQUEST: usize = 1_000;

/// Which topics a `Metadata` request asks for.
#[derive(Debug, Clone, Copy)]
pub enum TopicFilter<'a> {
    All,
    /// Only brokers, no topics.
    Brokers,
    /// These topics, even if they do not exist.
    Named(&'a [String]),
}

/// The cluster as one broker sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MetadataView {
    pub cluster_id: Option<String>,
    pub brokers: Vec<BrokerNode>,
    pub topics: Vec<TopicView>,
}

/// An unfenced broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerNode {
    pub id: i32,
    /// Its address on the listener of this connection.
    pub endpoint: Endpoint,
    pub rack: Option<String>,
}

/// A topic in one broker's copy of the metadata, which may be outdated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicView {
    pub name: String,
    /// Zero if the topic does not exist.
    pub id: Uuid,
    /// Whether Kafka itself uses the topic.
    pub internal: bool,
    pub error: Option<ResponseError>,
    pub partitions: Vec<PartitionView>,
}

/// A partition in one broker's copy of the metadata, which may be outdated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionView {
    pub index: i32,
    /// Such as `LEADER_NOT_AVAILABLE`.
    pub error: Option<ResponseError>,
    pub leader: Option<i32>,
    pub leader_epoch: Option<i32>,
    /// The preferred leader comes first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas. If the partition has no leader, this is the last known ISR.
    pub isr: Vec<i32>,
    /// Replicas outside the ISR that can become leader without data loss. Only
    /// `DescribeTopicPartitions` lists them.
    pub elr: Vec<i32>,
    /// Replicas on fenced or unregistered brokers, or in failed directories.
    pub offline: Vec<i32>,
}

impl Connection {
    /// Sends `Metadata`. A long list of names takes several requests, which share the time limit.
    pub async fn metadata(
        &self,
        topics: TopicFilter<'_>,
        within: Duration,
    ) -> Result<Response<MetadataView>, WireError> {
        match topics {
            TopicFilter::All => self.metadata_of(None, within).await,
            TopicFilter::Brokers => self.metadata_of(Some(&[]), within).await,
            TopicFilter::Named(names) => {
                let mut chunks = names.chunks(TOPICS_PER_REQUEST);
                let mut response = self
                    .metadata_of(Some(chunks.next().unwrap_or_default()), within)
                    .await?;
                for chunk in chunks {
                    let remaining = within.saturating_sub(response.asked_at.elapsed());
                    let more = response.add_times(self.metadata_of(Some(chunk), remaining).await?);
                    response.body.topics.extend(more.topics);
                }
                Ok(response)
            }
        }
    }

    /// Asks Kafka which operations on a topic this connection's user may perform, without trying
    /// them.
    pub async fn allowed_on_topic(
        &self,
        topic: &str,
        within: Duration,
    ) -> Result<Response<Allowed>, WireError> {
        let request = metadata_request(Some(&[topic.to_owned()]))
            .with_include_topic_authorized_operations(true);
        self.call(Api::Metadata, &request, decode_allowed, within)
            .await
    }

    async fn metadata_of(
        &self,
        names: Option<&[String]>,
        within: Duration,
    ) -> Result<Response<MetadataView>, WireError> {
        self.call(Api::Metadata, &metadata_request(names), decode, within)
            .await
    }
}

fn metadata_request(names: Option<&[String]>) -> MetadataRequest {
    let requested_topic =
        |name: &String| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    MetadataRequest::default()
        .with_topics(names.map(|names| names.iter().map(requested_topic).collect()))
        .with_allow_auto_topic_creation(false)
}

pub(super) fn decode(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<MetadataView>, Malformed> {
    let (throttle_ms, metadata, _) = read(reader)?;
    Ok(Decoded::of(throttle_ms, metadata))
}

/// Decodes a `Metadata` response, and returns the operations that are allowed on its first topic.
fn decode_allowed(reader: &mut Reader, _version: i16) -> Result<Decoded<Allowed>, Malformed> {
    let (throttle_ms, _, allowed) = read(reader)?;
    Ok(Decoded::of(
        throttle_ms,
        allowed.into_iter().next().unwrap_or(Allowed(0)),
    ))
}

fn read(reader: &mut Reader) -> Result<(i32, MetadataView, Vec<Allowed>), Malformed> {
    let throttle_ms = reader.i32()?;
    let brokers = reader.array(11, broker)?;
    let cluster_id = reader.nullable_string()?;

    // In KRaft mode, the controller ID in this response is a random broker.
    let _random_broker = reader.i32()?;
    let (topics, allowed) = reader.array(26, topic)?.into_iter().unzip();
    reader.tags()?;
    Ok((
        throttle_ms,
        MetadataView {
            cluster_id,
            brokers,
            topics,
        },
        allowed,
    ))
}

fn broker(reader: &mut Reader) -> Result<BrokerNode, Malformed> {
    let id = reader.i32()?;
    let host = reader.string()?;
    let port = port(reader)?;
    let rack = reader.nullable_string()?;
    reader.tags()?;
    Ok(BrokerNode {
        id,
        endpoint: Endpoint { host, port },
        rack,
    })
}

/// Reads a port, which Kafka sends as 32 bits.
pub(super) fn port(reader: &mut Reader) -> Result<u16, Malformed> {
    u16::try_from(reader.i32()?)
        .map_err(|_wide| reader.malformed("a port is not between 0 and 65535"))
}

fn topic(reader: &mut Reader) -> Result<(TopicView, Allowed), Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let name = reader.string()?;
    let id = reader.uuid()?;
    let internal = reader.bool()?;
    let partitions = reader.array(18, partition)?;
    let allowed = Allowed(reader.i32()?);
    reader.tags()?;
    Ok((
        TopicView {
            name,
            id,
            internal,
            error,
            partitions,
        },
        allowed,
    ))
}

fn partition(reader: &mut Reader) -> Result<PartitionView, Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let index = reader.i32()?;
    let leader = reader.node_id_or_none()?;
    let leader_epoch = reader.node_id_or_none()?;
    let replicas = reader.node_ids()?;
    let isr = reader.node_ids()?;
    let offline = reader.node_ids()?;
    reader.tags()?;
    Ok(PartitionView {
        index,
        error,
        leader,
        leader_epoch,
        replicas,
        isr,
        elr: Vec::new(),
        offline,
    })
}
