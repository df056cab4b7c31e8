//! `Fetch` by topic ID. Reads one partition at a time, without fetch sessions. Only the lab and the tests use this.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::connection::Decoded;
use super::moves::millis;
use super::reader::{Malformed, Reader};
use super::{Answer, Api, Connection, ResponseError, WireError};

/// Where to start reading, and how long to wait for new records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchFrom {
    /// The expected cluster. Another one refuses with `InconsistentClusterId`.
    pub cluster_id: Option<String>,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    /// The current leader epoch, if the caller knows it.
    pub leader_epoch: Option<i32>,
    /// The epoch of the caller's last record. With it, the leader can tell where the two logs diverge.
    pub last_fetched_epoch: Option<i32>,
    /// In bytes. At least one complete batch is returned, whatever its size.
    pub bytes_max: i32,
    pub wait: Duration,
}

/// Where the logs of caller and leader diverge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The last common epoch.
    pub epoch: i32,
    /// The end of this epoch in the leader's log.
    pub end_offset: i64,
}

/// Identifies a snapshot of the metadata log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotId {
    /// The first offset after the snapshot.
    pub end_offset: i64,
    /// The epoch of the last record.
    pub epoch: i32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The error of the partition, such as `NotLeaderOrFollower`.
    pub error: Option<ResponseError>,
    /// The end of the committed records.
    pub high_watermark: Option<i64>,
    pub log_start: Option<i64>,
    /// The ID and epoch of the leader, if the broker returns them.
    pub leader: Option<(i32, i32)>,
    /// Set if the logs have diverged. There are no records then.
    pub diverging: Option<EpochEnd>,
    /// Set if the requested offset was deleted. Read this snapshot first; there are no records then.
    pub snapshot: Option<SnapshotId>,
    /// Record batches for [`super::batches`]. The last one may be incomplete.
    pub records: Bytes,
}

impl Connection {
    /// Reads records of a partition from its leader. `within` must be longer than `from.wait`.
    pub async fn fetch(&self, from: &FetchFrom, within: Duration) -> Result<Answer<Fetched>, WireError> {
        let partition = FetchPartition::default()
            .with_partition(from.partition)
            .with_current_leader_epoch(from.leader_epoch.unwrap_or(-1))
            .with_fetch_offset(from.offset)
            .with_last_fetched_epoch(from.last_fetched_epoch.unwrap_or(-1))
            .with_log_start_offset(-1)
            .with_partition_max_bytes(from.bytes_max);
        let topic = FetchTopic::default().with_topic_id(from.topic_id).with_partitions(vec![partition]);
        let cluster_id = from.cluster_id.clone().map(StrBytes::from_string);
        let request = FetchRequest::default()
            .with_cluster_id(cluster_id)
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(millis(from.wait))
            .with_min_bytes(1)
            .with_max_bytes(from.bytes_max)
            .with_isolation_level(0)
            .with_session_id(0)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        self.call(Api::Fetch, &request, decode_fetch, within).await
    }
}

pub(super) fn decode_fetch(reader: &mut Reader, _version: i16) -> Result<Decoded<Fetched>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let _session = reader.i32()?;
    let topics = reader.array(18, |r| {
        let _topic = r.uuid()?;
        let partitions = r.array(37, fetched)?;
        r.tags()?;
        Ok(partitions)
    })?;
    reader.tags()?;
    let body = topics.into_iter().flatten().next();
    if error.is_some() {
        return Ok(Decoded { throttle_ms, error, message: None, body: body.unwrap_or_else(empty) });
    }
    let Some(body) = body else { return Err(reader.malformed("the partition is missing in the answer")) };
    Ok(Decoded::of(throttle_ms, body))
}

fn empty() -> Fetched {
    Fetched {
        error: None,
        high_watermark: None,
        log_start: None,
        leader: None,
        diverging: None,
        snapshot: None,
        records: Bytes::new(),
    }
}

fn fetched(reader: &mut Reader) -> Result<Fetched, Malformed> {
    let mut fetched = empty();
    let _partition = reader.i32()?;
    fetched.error = ResponseError::try_from_code(reader.i16()?);
    fetched.high_watermark = reader.i64_or_none()?;
    let _last_stable = reader.i64()?;
    fetched.log_start = reader.i64_or_none()?;
    reader.nullable_array(17, |r| {
        let (_producer, _first_offset) = (r.i64()?, r.i64()?);
        r.tags()
    })?;
    let _preferred_read_replica = reader.i32()?;
    fetched.records = reader.nullable_bytes()?.unwrap_or_default();
    reader.tagged(|tag, r| {
        match tag {
            0 => fetched.diverging = Some(EpochEnd { epoch: r.i32()?, end_offset: r.i64()? }),
            1 => fetched.leader = leader(r)?,
            2 => {
                let (end_offset, epoch) = (r.i64()?, r.i32()?);
                // -1 means that there is no snapshot.
                fetched.snapshot = (0 <= end_offset).then_some(SnapshotId { end_offset, epoch });
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok(fetched)
}

fn leader(reader: &mut Reader) -> Result<Option<(i32, i32)>, Malformed> {
    let leader = reader.node_id_or_none()?;
    let epoch = reader.i32()?;
    Ok(leader.map(|id| (id, epoch)))
}
