//! Records what clients see after a fault: leaders, registered brokers, accepted records and log
//! end offsets.
//!
//! Each request uses a new connection through the proxies. Only the controllers are asked directly.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time;

use crate::cluster::Cluster;
use crate::differential::Action;
use crate::differential::reading::{MetadataLag, ReadError, Reading, ReportedPartition};
use crate::{Acks, LabRequests, Listener};
use tanist_kafka_client::wire::{
    AccessMode, Connection, Endpoint, Obstacle, Options, PartitionView, Quorum, ReplicaSide,
    ResponseError, TopicFilter, TopicPartition, TopicView, WireError,
};
use tanist_model::basics::ids::BrokerId;

/// A healthy broker responds within milliseconds.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_millis(700);
/// Longer than a follower's fetch backoff of 1 s, so that every follower that can replicate has
/// done so.
const REPLICATION_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Longer than `REPLICATION_TIMEOUT`, so that a broker can still report a failed replication.
const PRODUCE_TIMEOUT: Duration = Duration::from_millis(2_000);
/// A follower needs one fetch request to get a new record.
const REPLICATION_DELAY: Duration = Duration::from_millis(400);
const LAG_SAMPLES: usize = 3;
const LAG_SAMPLE_INTERVAL: Duration = Duration::from_millis(300);

pub(super) type TopicNames = BTreeMap<Action, String>;

/// Runs all checks and adds the results to `reading`. Sends records only to the brokers in
/// `record_targets`.
pub(super) async fn probe_cluster(
    cluster: &Cluster,
    controller: &Connection,
    names: &TopicNames,
    record_targets: &[BrokerId],
    reading: &mut Reading,
) {
    let acks_one = ask_each(record_targets, |broker| {
        produce_to(cluster, names, broker, Acks::Leader)
    });
    let acks_all = ask_each(record_targets, |broker| {
        produce_to(cluster, names, broker, Acks::All)
    });
    let brokers = cluster.brokers();
    let views = ask_each(&brokers, |broker| query_metadata(cluster, names, broker));
    let (views, acks_one, acks_all, metadata_lag) = tokio::join!(
        views,
        acks_one,
        acks_all,
        sample_metadata_lag(cluster, controller)
    );

    reading.metadata_lag = metadata_lag;
    time::sleep(REPLICATION_DELAY).await;
    let ends = ask_each(&brokers, |broker| {
        query_log_end_offsets(cluster, names, broker)
    })
    .await;
    for (broker, response) in views {
        reading.listed_brokers.insert(
            broker,
            response
                .as_ref()
                .map(|response| response.0.clone())
                .map_err(Clone::clone),
        );
        for cell in names.keys() {
            let view = match &response {
                Ok((_, views)) => views.get(cell).cloned().unwrap_or(Err(ReadError::TimedOut)),
                Err(error) => Err(error.clone()),
            };
            reading
                .cells
                .entry(*cell)
                .or_default()
                .views
                .insert(broker, view);
        }
    }

    for (cell, ends) in by_cell(names, ends) {
        reading.cells.entry(cell).or_default().log_end_offsets = ends;
    }
    for (cell, acks_one) in by_cell(names, acks_one) {
        reading.cells.entry(cell).or_default().acks_one = acks_one;
    }
    for (cell, acks_all) in by_cell(names, acks_all) {
        reading.cells.entry(cell).or_default().acks_all = acks_all;
    }
}

/// Asks all brokers at the same time.
async fn ask_each<F: Future>(
    brokers: &[BrokerId],
    ask: impl Fn(BrokerId) -> F,
) -> Vec<(BrokerId, F::Output)> {
    let responses = futures::future::join_all(brokers.iter().copied().map(ask)).await;
    brokers.iter().copied().zip(responses).collect()
}

type MetadataResult = Result<
    (
        BTreeSet<BrokerId>,
        BTreeMap<Action, Result<ReportedPartition, ReadError>>,
    ),
    ReadError,
>;

async fn query_metadata(cluster: &Cluster, names: &TopicNames, broker: BrokerId) -> MetadataResult {
    let connection = open(cluster, broker).await?;
    let wanted: Vec<String> = names.values().cloned().collect();
    let response = connection
        .metadata(TopicFilter::Named(&wanted), RESPONSE_TIMEOUT)
        .await
        .map_err(|error| read_error(&error))?;
    let listed = response
        .body
        .brokers
        .iter()
        .map(|broker| BrokerId(broker.id))
        .collect();

    let topics: BTreeMap<&str, &TopicView> = response
        .body
        .topics
        .iter()
        .map(|topic| (topic.name.as_str(), topic))
        .collect();
    let response = names.iter().map(|(cell, name)| {
        (
            *cell,
            topics
                .get(name.as_str())
                .map_or(Err(ReadError::TimedOut), partition_view),
        )
    });

    Ok((listed, response.collect()))
}

fn partition_view(topic: &&TopicView) -> Result<ReportedPartition, ReadError> {
    if let Some(error) = topic.error {
        return Err(ReadError::Kafka(error.to_string()));
    }

    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    let shown = |partition: &PartitionView| ReportedPartition {
        leader: partition.leader.map(BrokerId),
        leader_epoch: partition.leader_epoch,
        isr: ids(&partition.isr),
        offline: ids(&partition.offline),
    };
    topic
        .partitions
        .iter()
        .find(|partition| partition.index == 0)
        .map(shown)
        .ok_or(ReadError::TimedOut)
}

async fn produce_to(
    cluster: &Cluster,
    names: &TopicNames,
    broker: BrokerId,
    acks: Acks,
) -> PerCell<()> {
    let connection = open(cluster, broker).await?;
    let record = |name: &String| {
        (
            TopicPartition::new(name.clone(), 0),
            Bytes::from_static(b"differential"),
        )
    };
    let records: Vec<_> = names.values().map(record).collect();
    let response = connection
        .produce_waiting(&records, acks, REPLICATION_TIMEOUT, PRODUCE_TIMEOUT)
        .await
        .map_err(|error| read_error(&error))?;

    Ok(response
        .body
        .into_iter()
        .map(|sent| (sent.partition.topic, sent.offset.map(drop).map_err(refusal)))
        .collect())
}

async fn query_log_end_offsets(
    cluster: &Cluster,
    names: &TopicNames,
    broker: BrokerId,
) -> PerCell<i64> {
    let connection = open(cluster, broker).await?;
    let wanted: Vec<TopicPartition> = names
        .values()
        .map(|name| TopicPartition::new(name.clone(), 0))
        .collect();
    let response = connection
        .end_offsets(&wanted, ReplicaSide::OwnLog, RESPONSE_TIMEOUT)
        .await
        .map_err(|error| read_error(&error))?;

    Ok(response
        .body
        .into_iter()
        .map(|end| (end.partition.topic, end.end_offset.map_err(refusal)))
        .collect())
}

/// One broker's response for each topic, or why there is none.
type PerCell<T> = Result<BTreeMap<String, Result<T, ReadError>>, ReadError>;

fn by_cell<T: Clone>(
    names: &TopicNames,
    responses: Vec<(BrokerId, PerCell<T>)>,
) -> BTreeMap<Action, BTreeMap<BrokerId, Result<T, ReadError>>> {
    let mut cells: BTreeMap<Action, BTreeMap<BrokerId, Result<T, ReadError>>> = BTreeMap::new();
    for (broker, response) in responses {
        for (cell, name) in names {
            let response = match &response {
                Ok(topics) => topics
                    .get(name)
                    .cloned()
                    .unwrap_or(Err(ReadError::TimedOut)),
                Err(error) => Err(error.clone()),
            };
            cells.entry(*cell).or_default().insert(broker, response);
        }
    }

    cells
}

/// A broker lags if it is behind in every sample. A healthy broker catches up between two metadata
/// records.
async fn sample_metadata_lag(
    cluster: &Cluster,
    controller: &Connection,
) -> BTreeMap<BrokerId, MetadataLag> {
    let mut best: BTreeMap<BrokerId, MetadataLag> = cluster
        .brokers()
        .into_iter()
        .map(|id| (id, MetadataLag::NotListed))
        .collect();
    for sample in 0..LAG_SAMPLES {
        if sample > 0 {
            time::sleep(LAG_SAMPLE_INTERVAL).await;
        }
        let Ok(response) = controller.quorum(RESPONSE_TIMEOUT).await else {
            continue;
        };

        let end = active_log_end_offset(&response.body);
        // In combined mode, a node is both voter and broker. The active controller is at the end of
        // the log.
        for reader in response.body.voters.iter().chain(&response.body.observers) {
            // A voter that has not fetched from a new leader yet has no offset.
            if let (Some(at), Some(metadata_lag)) =
                (reader.log_end_offset, best.get_mut(&BrokerId(reader.id)))
            {
                let caught_up = Some(at) == end || *metadata_lag == MetadataLag::CaughtUp;
                *metadata_lag = if caught_up {
                    MetadataLag::CaughtUp
                } else {
                    MetadataLag::Lagging
                };
            }
        }
    }

    best
}

fn active_log_end_offset(quorum: &Quorum) -> Option<i64> {
    quorum
        .voters
        .iter()
        .find(|voter| Some(voter.id) == quorum.leader)?
        .log_end_offset
}

async fn open(cluster: &Cluster, broker: BrokerId) -> Result<Connection, ReadError> {
    let address = cluster
        .broker_address(broker, Listener::Clients)
        .ok_or(ReadError::Refused)?;
    let options = Options {
        connect_within: RESPONSE_TIMEOUT,
        client_id: "tanist-differential".into(),
        ..Options::new(AccessMode::ReadWrite)
    };
    let endpoint = Endpoint::new(address.ip().to_string(), address.port());
    Connection::open(&endpoint, &options)
        .await
        .map_err(|error| read_error(&error))
}

fn refusal(code: ResponseError) -> ReadError {
    ReadError::Kafka(code.to_string())
}

fn read_error(error: &WireError) -> ReadError {
    match error {
        WireError::Unreachable {
            why: Obstacle::ConnectTimedOut | Obstacle::NeverItsTurn,
            ..
        }
        | WireError::NoResponse { .. } => ReadError::TimedOut,
        WireError::Refused { code, .. } | WireError::Denied { code, .. } => refusal(*code),
        WireError::Unreachable { .. }
        | WireError::ClosedEarly { .. }
        | WireError::AuthenticationFailed { .. }
        | WireError::Closed { .. }
        | WireError::Unsupported { .. }
        | WireError::Malformed { .. }
        | WireError::ReadOnly { .. }
        | WireError::Unsendable { .. } => ReadError::Refused,
    }
}
