//! Checks that no acknowledged record was lost, by reading every partition to its end.
//!
//! If records are missing, all replicas are read, including followers (KIP-392). The report then
//! shows whether a replica lost the records or the wrong replica became leader.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crate::admin::{self, error_chain};
use crate::cluster::Cluster;
use crate::requests::FetchFrom;
use crate::{BrokerId, LabError, LabRequests, Listener};
use tanist_kafka_client::wire::{Connection, PartitionView, TopicView};
use tanist_measure::writer::RecordLocation;

/// The result of comparing a topic's records with those that Kafka has acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinalRead {
    /// Number of different record IDs that were read.
    pub read: usize,
    /// IDs of records that were acknowledged with acks=all but are not at the acknowledged offset.
    pub lost: Vec<u64>,
    /// The state of each replica of the partitions with missing records.
    pub replica_report: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ReplicaLog {
    log_start: Option<i64>,
    high_watermark: Option<i64>,
    /// First offset, next offset and leader epoch of each batch.
    batches: Vec<(i64, i64, i32)>,
    /// All offsets of each record ID. If a producer misses an acknowledgement, it may write the
    /// record twice.
    ids: BTreeMap<u64, BTreeSet<i64>>,
}

const FETCH_BYTES: i32 = 1 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
const BATCHES_SHOWN: usize = 6;

/// Reads every partition of `topic` from its leader and returns which acknowledged records are
/// missing. Heal all faults first.
pub async fn final_read(
    cluster: &Cluster,
    topic: &str,
    acknowledged: &BTreeMap<u64, RecordLocation>,
) -> Result<FinalRead, LabError> {
    let view = cluster.topic(topic).await?;
    let mut read = 0;
    let mut lost = Vec::new();
    let mut replica_report = Vec::new();
    for partition in &view.partitions {
        let Some(leader) = partition.leader else {
            return Err(LabError::Kafka {
                action: format!("read {topic}"),
                response: format!("partition {} has no leader", partition.index),
            });
        };

        let replica_log = read_replica(cluster, &view, partition.index, leader).await?;
        read += replica_log.ids.len();
        let missing: Vec<(u64, RecordLocation)> = acknowledged
            .iter()
            .filter(|(id, location)| {
                location.partition == partition.index && !replica_log.contains(**id, **location)
            })
            .map(|(id, location)| (*id, *location))
            .collect();

        if !missing.is_empty() {
            replica_report.extend(describe_replicas(cluster, &view, partition, &missing).await);
        }

        lost.extend(missing.into_iter().map(|(id, _)| id));
    }

    lost.sort_unstable();
    Ok(FinalRead {
        read,
        lost,
        replica_report,
    })
}

impl ReplicaLog {
    fn contains(&self, id: u64, location: RecordLocation) -> bool {
        self.ids
            .get(&id)
            .is_some_and(|at| location.offset.is_none_or(|offset| at.contains(&offset)))
    }
}

impl fmt::Display for ReplicaLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            log_start,
            high_watermark,
            batches,
            ids,
        } = self;
        write!(
            f,
            "log start {log_start:?}, high watermark {high_watermark:?}, {} ids",
            ids.len()
        )?;

        for (base, next, epoch) in batches.iter().take(BATCHES_SHOWN) {
            write!(f, "; {base}..{next} of epoch {epoch}")?;
        }

        let mut expected = 0;
        for (base, next, epoch) in batches {
            if *base != expected {
                write!(f, "; HOLE {expected}..{base} before epoch {epoch}")?;
            }
            expected = *next;
        }

        Ok(())
    }
}

async fn describe_replicas(
    cluster: &Cluster,
    topic: &TopicView,
    partition: &PartitionView,
    missing: &[(u64, RecordLocation)],
) -> Vec<String> {
    let name = format!("{}-{}", topic.name, partition.index);
    let mut lines = vec![format!(
        "{name}: leader {:?}, leader epoch {:?}, ISR {:?}; missing records: {missing:?}",
        partition.leader, partition.leader_epoch, partition.isr
    )];
    for replica in partition.replicas.iter().copied().collect::<BTreeSet<_>>() {
        let state = match read_replica(cluster, topic, partition.index, replica).await {
            Ok(replica_log) => {
                let held: Vec<_> = missing
                    .iter()
                    .filter_map(|(id, _)| Some((*id, replica_log.ids.get(id)?)))
                    .collect();
                format!("{replica_log}; missing records found here (ID, offset): {held:?}")
            }
            Err(error) => error_chain(&error),
        };
        lines.push(format!("{name} on b{replica}: {state}"));
    }

    lines
}

async fn read_replica(
    cluster: &Cluster,
    topic: &TopicView,
    partition: i32,
    broker: i32,
) -> Result<ReplicaLog, LabError> {
    let failed = |response: String| LabError::Kafka {
        action: format!(
            "read partition {partition} of {} from b{broker}",
            topic.name
        ),
        response,
    };
    let address = cluster
        .direct_broker_address(BrokerId(broker), Listener::Clients)
        .ok_or_else(|| failed("no such broker".to_owned()))?;
    let connection = admin::connect(address)
        .await
        .map_err(|error| failed(error_chain(&error)))?;
    read_to_end(&connection, topic, partition)
        .await
        .map_err(failed)
}

async fn read_to_end(
    connection: &Connection,
    topic: &TopicView,
    partition: i32,
) -> Result<ReplicaLog, String> {
    let mut replica_log = ReplicaLog::default();
    let mut offset = 0;
    loop {
        let from = FetchFrom {
            cluster_id: None,
            topic_id: topic.id,
            partition,
            offset,
            leader_epoch: None,
            last_fetched_epoch: None,
            bytes_max: FETCH_BYTES,
            wait: Duration::ZERO,
        };

        let fetched = connection
            .fetch(&from, FETCH_TIMEOUT)
            .await
            .map_err(|error| error_chain(&error))?
            .body;
        if let Some(error) = fetched.error {
            return Err(format!("{error:?}"));
        }

        let end = fetched.high_watermark.ok_or("no high watermark")?;
        replica_log.log_start = fetched.log_start;
        replica_log.high_watermark = Some(end);
        let Some(next) = fetched.batches.last().map(|batch| batch.next_offset) else {
            // An empty response before the end would hide lost records.
            return if end <= offset {
                Ok(replica_log)
            } else {
                Err(format!("nothing at offset {offset} of {end}"))
            };
        };

        for batch in &fetched.batches {
            replica_log
                .batches
                .push((batch.base_offset, batch.next_offset, batch.leader_epoch));
            for record in &batch.records {
                let value = record
                    .value
                    .as_ref()
                    .and_then(|value| std::str::from_utf8(value).ok());
                if let Some(id) = value.and_then(|text| text.parse().ok()) {
                    replica_log.ids.entry(id).or_default().insert(record.offset);
                }
            }
        }

        offset = next;
    }
}
