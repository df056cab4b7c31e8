//! Decodes the records of Kafka's metadata log that the recordings need.
//!
//! A record consists of frame version, record type and record version (unsigned varints) and the
//! record in flexible encoding. Record types without information about brokers, topics or
//! partitions are skipped. A newer version of a needed type is refused, because a wrong guess would
//! give wrong metadata.
//!
//! Source: `metadata/src/main/resources/common/metadata/*.json` of Kafka 3.7 to 4.3.

use bytes::Bytes;

use crate::differential::reading::PartitionMetadata;
use tanist_kafka_client::wire::Malformed;
use tanist_kafka_client::wire::reader::Reader;
use tanist_model::basics::ids::{BrokerEpoch, BrokerId, PartitionId, TopicId};

#[derive(Debug)]
pub(super) enum MetadataRecord {
    RegisterBroker {
        broker: BrokerId,
        epoch: BrokerEpoch,
        fenced: bool,
        shutting_down: bool,
    },
    UnregisterBroker {
        broker: BrokerId,
    },
    // `None` leaves the fencing as it is.
    BrokerRegistrationChange {
        broker: BrokerId,
        fenced: Option<bool>,
        shutting_down: bool,
    },
    Topic {
        topic: TopicId,
        name: String,
    },
    RemoveTopic {
        topic: TopicId,
    },
    // A new partition, or a partition in a snapshot.
    Partition {
        partition: PartitionId,
        tracked: TrackedPartition,
    },
    PartitionChange {
        partition: PartitionId,
        change: PartitionChange,
    },
    // Clears the eligible leader replicas of a topic, or of all topics if there is no name.
    ClearElr {
        topic: Option<String>,
    },
    Other,
}

#[derive(Debug, Clone)]
pub(super) struct TrackedPartition {
    pub(super) state: PartitionMetadata,
    pub(super) adding: bool,
    pub(super) removing: bool,
}

/// Fields with `None` stay as they are.
#[derive(Debug, Default)]
pub(super) struct PartitionChange {
    pub(super) isr: Option<Vec<BrokerId>>,
    /// The new leader, or `Some(None)` if there is none. Each change of the leader raises the
    /// leader epoch by one.
    pub(super) leader: Option<Option<BrokerId>>,
    pub(super) replicas: Option<Vec<BrokerId>>,
    pub(super) adding: Option<bool>,
    pub(super) removing: Option<bool>,
    pub(super) elr: Option<Vec<BrokerId>>,
}

/// In a `PartitionChange`, this value means that the leader stays.
const LEADER_UNCHANGED: i32 = -2;

/// Decodes a record. Refuses unknown versions of the needed types.
pub(super) fn decode_record(value: Bytes) -> Result<MetadataRecord, Malformed> {
    let mut reader = Reader::new(value);
    let frame_version = reader.uvarint()?;
    if frame_version != 1 {
        return Err(reader.malformed("a metadata record has an unknown frame version"));
    }

    let kind = reader.uvarint()?;
    let version = reader.uvarint()?;
    let newest = match kind {
        0 => 4,
        3 | 5 => 2,
        17 => 3,
        1 | 2 | 7 | 8 | 9 | 28 => 0,
        _ => return Ok(MetadataRecord::Other),
    };

    if newest < version {
        return Err(reader.malformed("a metadata record is newer than the lab supports"));
    }

    let record = decode_body(&mut reader, kind, version)?;
    reader.end()?;
    Ok(record)
}

fn decode_body(reader: &mut Reader, kind: u32, version: u32) -> Result<MetadataRecord, Malformed> {
    let record = match kind {
        0 => return register(reader, version),
        3 => return partition(reader, version),
        5 => return partition_change(reader),
        17 => return registration_change(reader),
        1 => {
            let broker = BrokerId(reader.i32()?);
            reader.i64()?;
            MetadataRecord::UnregisterBroker { broker }
        }
        2 => {
            let name = reader.string()?;
            MetadataRecord::Topic {
                name,
                topic: topic_id(reader)?,
            }
        }
        7 | 8 => {
            let broker = BrokerId(reader.i32()?);
            reader.i64()?;
            MetadataRecord::BrokerRegistrationChange {
                broker,
                fenced: Some(kind == 7),
                shutting_down: false,
            }
        }
        9 => MetadataRecord::RemoveTopic {
            topic: topic_id(reader)?,
        },
        28 => MetadataRecord::ClearElr {
            topic: Some(reader.string()?).filter(|name| !name.is_empty()),
        },
        _ => return Err(reader.malformed("a metadata record has an unexpected type")),
    };

    reader.tags()?;
    Ok(record)
}

fn register(reader: &mut Reader, version: u32) -> Result<MetadataRecord, Malformed> {
    let broker = BrokerId(reader.i32()?);
    if version >= 2 {
        let _is_migrating = reader.bool()?;
    }

    let _incarnation = reader.uuid()?;
    let epoch = BrokerEpoch(reader.i64()?);
    reader.array(7, |r| {
        let _name = r.string()?;
        let _host = r.string()?;
        let _port = r.u16()?;
        let _protocol = r.i16()?;
        r.tags()
    })?;

    reader.array(6, |r| {
        let _name = r.string()?;
        let _min = r.i16()?;
        let _max = r.i16()?;
        r.tags()
    })?;
    let _rack = reader.nullable_string()?;
    let fenced = reader.bool()?;
    let shutting_down = if version >= 1 { reader.bool()? } else { false };
    reader.tags()?;

    Ok(MetadataRecord::RegisterBroker {
        broker,
        epoch,
        fenced,
        shutting_down,
    })
}

fn registration_change(reader: &mut Reader) -> Result<MetadataRecord, Malformed> {
    let broker = BrokerId(reader.i32()?);
    let _epoch = reader.i64()?;
    let mut fenced = None;
    let mut shutting_down = false;
    reader.tagged(|tag, r| {
        match tag {
            0 => {
                fenced = match r.i8()? {
                    1 => Some(true),
                    -1 => Some(false),
                    _ => None,
                }
            }
            1 => shutting_down = r.i8()? == 1,
            _ => {}
        }
        Ok(())
    })?;

    Ok(MetadataRecord::BrokerRegistrationChange {
        broker,
        fenced,
        shutting_down,
    })
}

fn partition(reader: &mut Reader, version: u32) -> Result<MetadataRecord, Malformed> {
    let number = reader.i32()?;
    let partition = PartitionId {
        topic: topic_id(reader)?,
        number,
    };
    let replicas = brokers(reader.node_ids()?);
    let isr = brokers(reader.node_ids()?);
    let removing = !reader.nullable_node_ids()?.is_empty();
    let adding = !reader.nullable_node_ids()?.is_empty();
    let leader = reader.node_id_or_none()?.map(BrokerId);
    let leader_epoch = reader.i32()?;
    let _partition_epoch = reader.i32()?;
    if version >= 1 {
        reader.array(16, Reader::uuid)?;
    }

    let mut elr = Vec::new();
    reader.tagged(|tag, r| {
        if tag == 1 {
            elr = brokers(r.nullable_node_ids()?);
        }
        Ok(())
    })?;
    let isr = isr.into_iter().collect();
    let elr = elr.into_iter().collect();

    let state = PartitionMetadata {
        leader,
        leader_epoch,
        partition_epoch: 0,
        replicas,
        isr,
        elr,
    };
    Ok(MetadataRecord::Partition {
        partition,
        tracked: TrackedPartition {
            state,
            adding,
            removing,
        },
    })
}

fn partition_change(reader: &mut Reader) -> Result<MetadataRecord, Malformed> {
    let number = reader.i32()?;
    let partition = PartitionId {
        topic: topic_id(reader)?,
        number,
    };
    let mut change = PartitionChange::default();
    reader.tagged(|tag, r| {
        let list = |r: &mut Reader| r.nullable_array(4, Reader::i32).map(|ids| ids.map(brokers));
        match tag {
            0 => change.isr = list(r)?,
            1 => {
                let leader = r.i32()?;
                change.leader = (leader != LEADER_UNCHANGED)
                    .then_some(Some(BrokerId(leader)).filter(|id| id.0 >= 0));
            }
            2 => change.replicas = list(r)?,
            3 => change.removing = list(r)?.map(|ids| !ids.is_empty()),
            4 => change.adding = list(r)?.map(|ids| !ids.is_empty()),
            6 => change.elr = list(r)?,
            _ => {}
        }

        Ok(())
    })?;

    Ok(MetadataRecord::PartitionChange { partition, change })
}

fn topic_id(reader: &mut Reader) -> Result<TopicId, Malformed> {
    Ok(TopicId(*reader.uuid()?.as_bytes()))
}

fn brokers(ids: Vec<i32>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}
