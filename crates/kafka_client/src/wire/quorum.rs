//! `DescribeQuorum`: the position of every controller and broker in the metadata log.
//!
//! The active controller responds. A broker forwards the request, and a standby controller refuses
//! it with `NOT_LEADER_OR_FOLLOWER`.

use std::time::Duration;

use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Endpoint, Response, ResponseError, WireError, topic_name};

const METADATA_TOPIC: &str = "__cluster_metadata";

/// The state of the metadata log, as the active controller sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Quorum {
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    /// The end of the committed records.
    pub high_watermark: Option<i64>,
    pub voters: Vec<QuorumReplica>,
    /// Brokers, and controllers that do not vote.
    pub observers: Vec<QuorumReplica>,
    /// The addresses of the controllers (from Kafka 3.9 on).
    pub nodes: Vec<QuorumNode>,
}

/// The position of one node, as the active controller knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReplica {
    pub id: i32,
    /// The first offset that the node does not have.
    pub log_end_offset: Option<i64>,
    /// When the node last fetched, in milliseconds on the active controller's clock. Compare it
    /// only within the same response.
    pub last_fetch_ms: Option<i64>,
    /// When the node last had caught up, in milliseconds on the active controller's clock. Compare
    /// it only within the same response.
    pub last_caught_up_ms: Option<i64>,
}

/// A controller with its addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumNode {
    pub id: i32,
    /// Addresses by listener name.
    pub listeners: Vec<(String, Endpoint)>,
}

impl Connection {
    /// Reads the position of every node. A standby controller returns [`WireError::Refused`] with
    /// `NotLeaderOrFollower`.
    pub async fn quorum(&self, within: Duration) -> Result<Response<Quorum>, WireError> {
        let topic = TopicData::default()
            .with_topic_name(topic_name(METADATA_TOPIC))
            .with_partitions(vec![PartitionData::default().with_partition_index(0)]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        self.call(Api::DescribeQuorum, &request, decode, within)
            .await
    }
}

pub(super) fn decode(reader: &mut Reader, version: i16) -> Result<Decoded<Quorum>, Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let message = if version >= 2 {
        reader.nullable_string()?
    } else {
        None
    };
    let topics = reader.array(3, |r| {
        let _name = r.string()?;
        let partitions = r.array(25, |r| partition(r, version))?;
        r.tags()?;
        Ok(partitions)
    })?;

    let nodes = if version >= 2 {
        reader.array(6, node)?
    } else {
        Vec::new()
    };
    reader.tags()?;
    let part = topics.into_iter().flatten().next();
    if error.is_some() {
        return Ok(Decoded {
            throttle_ms: 0,
            error,
            message,
            body: Quorum::default(),
        });
    }

    let Some(part) = part else {
        return Err(reader.malformed("the metadata partition is missing in the response"));
    };

    Ok(Decoded {
        body: Quorum { nodes, ..part.body },
        ..part
    })
}

fn partition(reader: &mut Reader, version: i16) -> Result<Decoded<Quorum>, Malformed> {
    let _index = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let message = if version >= 2 {
        reader.nullable_string()?
    } else {
        None
    };
    let leader = reader.node_id_or_none()?;
    let leader_epoch = reader.i32()?;
    let high_watermark = reader.i64_or_none()?;
    let voters = reader.array(29, |r| replica(r, version))?;
    let observers = reader.array(29, |r| replica(r, version))?;
    reader.tags()?;

    let body = Quorum {
        leader,
        leader_epoch,
        high_watermark,
        voters,
        observers,
        nodes: Vec::new(),
    };
    Ok(Decoded {
        throttle_ms: 0,
        error,
        message,
        body,
    })
}

fn replica(reader: &mut Reader, version: i16) -> Result<QuorumReplica, Malformed> {
    let id = reader.i32()?;
    if version >= 2 {
        let _directory = reader.uuid()?;
    }

    let log_end_offset = reader.i64_or_none()?;
    let last_fetch_ms = reader.i64_or_none()?;
    let last_caught_up_ms = reader.i64_or_none()?;
    reader.tags()?;
    Ok(QuorumReplica {
        id,
        log_end_offset,
        last_fetch_ms,
        last_caught_up_ms,
    })
}

fn node(reader: &mut Reader) -> Result<QuorumNode, Malformed> {
    let id = reader.i32()?;
    let listeners = reader.array(5, |r| {
        let name = r.string()?;
        let host = r.string()?;
        let port = r.u16()?;
        r.tags()?;
        Ok((name, Endpoint { host, port }))
    })?;
    reader.tags()?;
    Ok(QuorumNode { id, listeners })
}
