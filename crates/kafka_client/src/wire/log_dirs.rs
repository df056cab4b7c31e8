//! `DescribeLogDirs`: a broker's log directories, their errors and their replicas.
//!
//! The field `OffsetLag` is not decoded, because it is practically always 0 (see
//! `docs/internals/kafka-behaviour.md`).

use std::time::Duration;

use kafka_protocol::messages::DescribeLogDirsRequest;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Response, ResponseError, TopicFilter, TopicPartition, WireError};
use tanist_model::kafka::metadata::NamedPartitions;

/// One directory of a broker's `log.dirs`, with the replicas in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    pub path: String,
    /// `KAFKA_STORAGE_ERROR` if the directory is offline.
    pub error: Option<ResponseError>,
    /// The size of the volume, if the broker reports it.
    pub total_bytes: Option<i64>,
    /// The free space of the volume, if the broker reports it.
    pub usable_bytes: Option<i64>,
    /// Whether the directory takes no new replicas (KIP-1066). `None` before Kafka 4.3.
    pub cordoned: Option<bool>,
    pub replicas: Vec<HostedReplica>,
}

/// The replica of a partition in one log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostedReplica {
    pub partition: TopicPartition,
    pub size_bytes: i64,
    /// Whether this replica is being moved here from another directory.
    pub future: bool,
}

impl Connection {
    /// Lists a broker's log directories with all replicas. Use a separate connection, because this
    /// can block on a stalled disk.
    pub async fn log_dirs(&self, within: Duration) -> Result<Response<Vec<LogDir>>, WireError> {
        let all_topics = DescribeLogDirsRequest::default().with_topics(None);
        self.call(Api::DescribeLogDirs, &all_topics, decode, within)
            .await
    }

    /// Returns the entries of `partitions` whose topics an ACL hides from this user.
    ///
    /// A list of all topics silently leaves out hidden topics, but also topics that were just
    /// created or deleted. Only a request that names the topics tells these cases apart.
    pub async fn hidden_among(
        &self,
        mut partitions: NamedPartitions,
        within: Duration,
    ) -> Result<NamedPartitions, WireError> {
        if partitions.is_empty() {
            return Ok(partitions);
        }

        let names: Vec<String> = partitions.keys().cloned().collect();
        let response = self.metadata(TopicFilter::Named(&names), within).await?;
        let denied = response
            .body
            .topics
            .iter()
            .filter(|topic| topic.error == Some(ResponseError::TopicAuthorizationFailed));
        Ok(denied
            .filter_map(|topic| partitions.remove_entry(&topic.name))
            .collect())
    }
}

impl LogDir {
    /// Returns the partitions that have a replica in one of these directories.
    pub fn partitions_in(dirs: &[Self]) -> NamedPartitions {
        let mut partitions = NamedPartitions::new();
        for replica in dirs.iter().flat_map(|dir| &dir.replicas) {
            let TopicPartition { topic, partition } = &replica.partition;
            partitions
                .entry(topic.clone())
                .or_default()
                .insert(*partition);
        }
        partitions
    }
}

pub(super) fn decode(reader: &mut Reader, version: i16) -> Result<Decoded<Vec<LogDir>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let dirs = reader.array(21, |reader| dir(reader, version))?;
    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message: None,
        body: dirs,
    })
}

fn dir(reader: &mut Reader, version: i16) -> Result<LogDir, Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let path = reader.string()?;
    let topics = reader.array(3, |r| {
        let topic = r.string()?;
        let replicas = r.array(22, |r| replica(r, &topic))?;
        r.tags()?;
        Ok(replicas)
    })?;
    let total_bytes = reader.i64_or_none()?;
    let usable_bytes = reader.i64_or_none()?;
    let cordoned = if version >= 5 {
        Some(reader.bool()?)
    } else {
        None
    };

    reader.tags()?;
    Ok(LogDir {
        path,
        error,
        total_bytes,
        usable_bytes,
        cordoned,
        replicas: topics.into_iter().flatten().collect(),
    })
}

fn replica(reader: &mut Reader, topic: &str) -> Result<HostedReplica, Malformed> {
    let partition = TopicPartition::new(topic, reader.i32()?);
    let size_bytes = reader.i64()?;
    let _offset_lag = reader.i64()?;
    let future = reader.bool()?;
    reader.tags()?;
    Ok(HostedReplica {
        partition,
        size_bytes,
        future,
    })
}
