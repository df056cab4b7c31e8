//! Answers the questions of the probes in [`crate::kafka::probe`]: sends requests, and converts names and numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::task::JoinSet;

use super::reader::{KafkaReader, no_route, probe_error};
use super::reusable_connection::ReusableConnection;
use crate::adapters::clock;
use crate::adapters::kafka::topology::{registrations, to_model};
use crate::adapters::kafka::wire::{
    Answer, Api, CloseReason, ClusterView, Configured, Connection, EndOffset, Endpoints, LogDir, Obstacle, Options,
    Quorum, QuorumReplica, Reassigning, RegisteredBroker, ReplicaSide, ResponseError, TopicEligibility, TopicFilter,
    TopicPartition, WireError,
};
use crate::kafka::probe::{
    MetadataView, PingConnection, PingError, Pong, ProbeClient, ProbeState, ReplicaOffsets, TopicSettings,
};
use crate::model::broker_setting::BROKER_SETTINGS;
use crate::model::change::advice::KafkaTimeout;
use crate::model::ids::{BrokerId, ControllerEpoch, ControllerId, LeaderEpoch, Offset, PartitionId, TopicId};
use crate::model::observation::{BrokerSettings, Fact, LogDirState, LogDirsReading, LogEnd, ProbeError, QuorumReading};
use crate::model::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};
use crate::model::time::Timestamp;
use crate::model::topic_setting::{MIN_ISR, TOPIC_SETTINGS};
use crate::model::topology::{OngoingReassignment, Topology};

/// Number of partitions in one request, which then has about 400 kB.
const PARTITIONS_PER_REQUEST: usize = 10_000;

const TOPICS_PER_REQUEST: usize = 500;

/// The settings of topics that decide how safe records are and how long they stay, and those that slow down replication.
const MONITORED_SETTINGS: [&str; 8] = [
    MIN_ISR,
    "unclean.leader.election.enable",
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "max.message.bytes",
    THROTTLED_REPLICAS[0],
    THROTTLED_REPLICAS[1],
];

impl ProbeClient for KafkaReader {
    type Connection = Connection;

    fn state(&self) -> &ProbeState {
        &self.state
    }

    fn now(&self) -> Timestamp {
        clock::timestamp()
    }

    async fn sleep(&self, span: Duration) {
        tokio::time::sleep(span).await;
    }

    async fn run_together(&self, tasks: Vec<BoxFuture<'static, ()>>) {
        tasks.into_iter().collect::<JoinSet<()>>().join_all().await;
    }

    async fn report(&self, fact: Fact) {
        Self::report(self, fact).await;
    }

    fn learn_topology(&self, topology: &Arc<Topology>) {
        Self::learn_topology(self, topology);
    }

    /// Asks all bootstrap addresses at the same time.
    async fn find_first_brokers(&self) -> Result<(), ProbeError> {
        let mut last_error = ProbeError::NoAnswer;
        let bootstrap = self.options.bootstrap.iter();
        let connections: Vec<ReusableConnection> =
            bootstrap.map(|peer| ReusableConnection::new(peer.clone(), self.connection_options())).collect();
        let mut answers: FuturesUnordered<_> =
            connections.iter().map(|connection| self.describe_cluster(connection)).collect();
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(answer) if self.is_expected_cluster(&answer.body.cluster_id) => {
                    self.learn_registered(&answer.body.nodes);
                    return Ok(());
                }
                Ok(_) => last_error = ProbeError::WrongCluster,
                Err(error) => last_error = probe_error(&error),
            }
        }
        Err(last_error)
    }

    async fn read_metadata(&self, broker: BrokerId) -> Result<MetadataView, ProbeError> {
        let broker = self.broker(broker).ok_or(ProbeError::NoAnswer)?;
        // This sends two requests over the same connection.
        self.count_request(&broker);
        self.count_request(&broker);
        let answers = async {
            let connection = broker.topology.connection().await?;
            let within = self.options.intervals.request_timeout;
            let (cluster, topics) =
                tokio::join!(connection.cluster(Endpoints::Brokers, within), read_topics(&connection, within));
            let cluster = broker.topology.drop_if_broken(cluster).await?.body;
            Ok((cluster, broker.topology.drop_if_broken(topics).await?.body))
        };
        let (cluster, topics) = answers.await.map_err(|error: WireError| probe_error(&error))?;
        if !self.is_expected_cluster(&cluster.cluster_id) {
            return Err(ProbeError::WrongCluster);
        }
        self.learn_registered(&cluster.nodes);
        let brokers = registrations(&cluster);
        let topology = Arc::new(Topology { brokers, ..to_model(cluster.cluster_id, topics) });
        Ok(MetadataView { topology, includes_fenced: cluster.includes_fenced })
    }

    async fn read_reassignments(
        &self,
        broker: BrokerId,
    ) -> Result<BTreeMap<PartitionId, OngoingReassignment>, ProbeError> {
        let broker = self.broker(broker).ok_or(ProbeError::NoAnswer)?;
        let answer = async {
            let connection = broker.background.connection().await?;
            let answer = connection.reassignments(self.options.intervals.request_timeout).await;
            broker.background.drop_if_broken(answer).await
        };
        let answer = answer.await.map_err(|error: WireError| probe_error(&error))?;
        let topology = self.state.topology();
        let ids = topology.as_deref().map(ids_by_name).unwrap_or_default();
        let reassignment = |reassigning: Reassigning| {
            let topic = *ids.get(reassigning.partition.topic.as_str())?;
            let id = PartitionId { topic, number: reassigning.partition.partition };
            let [replicas, adding, removing] = [reassigning.replicas, reassigning.adding, reassigning.removing]
                .map(|ids| ids.into_iter().map(BrokerId).collect());
            Some((id, OngoingReassignment { replicas, adding, removing }))
        };
        Ok(answer.body.into_iter().filter_map(reassignment).collect())
    }

    async fn read_topic_settings(
        &self,
        broker: BrokerId,
        topics: BTreeSet<TopicId>,
    ) -> Result<TopicSettings, ProbeError> {
        let (broker, topology) = self.broker(broker).zip(self.state.topology()).ok_or(ProbeError::NoAnswer)?;
        let ids = ids_by_name(&topology);
        let mut read = TopicSettings::default();
        let changeable: BTreeSet<&str> = TOPIC_SETTINGS.iter().map(|setting| setting.name).collect();
        let wanted: Vec<&str> = changeable.union(&MONITORED_SETTINGS.into()).copied().collect();
        let names = topics.iter().filter_map(|id| topology.topics.get(id));
        let names: Vec<_> = names.map(|topic| Configured::Topic(topic.name.clone())).collect();
        for chunk in names.chunks(TOPICS_PER_REQUEST) {
            let answer = async {
                let connection = broker.background.connection().await?;
                let request = connection.settings(chunk, &wanted, self.options.intervals.request_timeout);
                broker.background.drop_if_broken(request.await).await
            };
            for setting in answer.await.map_err(|error: WireError| probe_error(&error))?.body.found {
                let (Configured::Topic(name), Some(value)) = (setting.of, setting.value) else { continue };
                let Some(id) = ids.get(name.as_str()) else { continue };
                if setting.name == MIN_ISR
                    && let Ok(value) = value.parse()
                {
                    read.min_isr.insert(*id, value);
                }
                // A topic without own settings needs an entry too, because its settings are known.
                let own = read.own.entry(*id).or_default();
                if setting.is_own && changeable.contains(setting.name.as_str()) {
                    own.insert(setting.name.clone(), value.clone());
                }
                if MONITORED_SETTINGS.contains(&setting.name.as_str()) {
                    read.effective.entry(*id).or_default().insert(setting.name, value);
                }
            }
        }
        Ok(read)
    }

    async fn open_for_pings(&self, broker: BrokerId) -> Result<Connection, PingError> {
        let broker = self.broker(broker).ok_or(PingError::Closed)?;
        let opened = Connection::open(&broker.endpoint, &self.connection_options()).await;
        opened.map_err(|error| match error {
            // The broker has closed the connection before it answered.
            WireError::Closed { .. } => PingError::Other(probe_error(&error)),
            error => ping_error(&error),
        })
    }

    async fn try_connection(&self, broker: BrokerId) -> Result<(), ProbeError> {
        let broker = self.broker(broker).ok_or(ProbeError::NoAnswer)?;
        // Clients wait for a slow broker, too.
        let options = Options { connect_within: self.options.intervals.ping_timeout, ..self.connection_options() };
        let opened = Connection::open(&broker.endpoint, &options).await;
        opened.map(drop).map_err(|error| probe_error(&error))
    }

    async fn read_offsets(
        &self,
        broker: BrokerId,
        hosted: Vec<PartitionId>,
        led: Vec<PartitionId>,
    ) -> Result<ReplicaOffsets, ProbeError> {
        let log_ends = self.list_offsets(broker, &hosted, ReplicaSide::OwnLog).await?;
        // Log ends are useful without high watermarks, too.
        let high_watermarks = self.list_offsets(broker, &led, ReplicaSide::HighWatermark).await.unwrap_or_default();
        let high_watermarks = high_watermarks.into_iter().map(|(id, end)| (id, end.offset)).collect();
        Ok(ReplicaOffsets { log_ends, high_watermarks })
    }

    async fn read_log_dirs(&self, broker: BrokerId) -> Result<LogDirsReading, ProbeError> {
        let sent_at = clock::timestamp();
        let peer = self.broker(broker).ok_or(ProbeError::NoAnswer)?;
        let dirs = async {
            let connection = peer.log_dirs.connection().await?;
            peer.log_dirs.drop_if_broken(connection.log_dirs(self.options.intervals.request_timeout).await).await
        };
        let answer = dirs.await.map_err(|error: WireError| probe_error(&error))?;
        let topology = self.state.topology();
        let ids = topology.as_deref().map(ids_by_name).unwrap_or_default();
        let dirs = answer.body.iter().map(log_dir_state).collect();
        let (mut replica_bytes, mut replica_dirs) = (BTreeMap::new(), BTreeMap::new());
        for (position, dir) in answer.body.iter().enumerate() {
            let sizes = replica_sizes(dir, &ids);
            if 1 < answer.body.len() {
                replica_dirs.extend(sizes.keys().map(|id| (*id, position)));
            }
            replica_bytes.extend(sizes);
        }
        Ok(LogDirsReading { broker, sent_at, dirs, replica_bytes, replica_dirs })
    }

    async fn read_broker_settings(&self, broker: BrokerId) -> Result<BrokerSettings, ProbeError> {
        let peer = self.broker(broker).ok_or(ProbeError::NoAnswer)?;
        let changeable = BROKER_SETTINGS.iter().map(|known| known.setting.name);
        let names: Vec<&str> = changeable.chain(THROTTLE_RATES).chain([KafkaTimeout::BrokerSession.name()]).collect();
        let owners = [Configured::Broker(broker.0), Configured::AllBrokers];
        let answer = async {
            let connection = peer.log_dirs.connection().await?;
            let request = connection.settings(&owners, &names, self.options.intervals.request_timeout);
            peer.log_dirs.drop_if_broken(request.await).await
        };
        let answer = answer.await.map_err(|error: WireError| probe_error(&error))?;
        if !answer.body.refused.is_empty() {
            return Err(ProbeError::Denied);
        }
        let mut settings = BrokerSettings::default();
        for found in answer.body.found {
            let Some(value) = found.value else { continue };
            match (found.of, found.is_own) {
                (Configured::Broker(_), is_own) => {
                    if is_own {
                        settings.own.insert(found.name.clone(), value.clone());
                    }
                    settings.effective.insert(found.name, value);
                }
                (Configured::AllBrokers, true) => drop(settings.shared.insert(found.name, value)),
                (Configured::AllBrokers, false) | (Configured::Topic(_), _) => {}
            }
        }
        Ok(settings)
    }

    async fn read_quorum(&self, broker: BrokerId) -> Result<QuorumReading, ProbeError> {
        let answer = self.ask_quorum(&self.broker(broker).ok_or(ProbeError::NoAnswer)?.metadata_lag).await?;
        quorum_reading(&answer).ok_or(ProbeError::NoAnswer)
    }
}

impl KafkaReader {
    async fn list_offsets(
        &self,
        broker: BrokerId,
        partitions: &[PartitionId],
        side: ReplicaSide,
    ) -> Result<BTreeMap<PartitionId, LogEnd>, ProbeError> {
        let (broker, topology) = self.broker(broker).zip(self.state.topology()).ok_or(ProbeError::NoAnswer)?;
        let with_name =
            |id: &PartitionId| Some(TopicPartition::new(topology.topics.get(&id.topic)?.name.clone(), id.number));
        let partitions: Vec<TopicPartition> = partitions.iter().filter_map(with_name).collect();
        let ids = ids_by_name(&topology);
        let mut offsets = BTreeMap::new();
        for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let answer = async {
                let connection = broker.offsets.connection().await?;
                let within = self.options.intervals.request_timeout;
                broker.offsets.drop_if_broken(connection.end_offsets(chunk, side, within).await).await
            };
            let answer = answer.await.map_err(|error: WireError| probe_error(&error))?;
            offsets.extend(answer.body.into_iter().filter_map(|end| log_end(end, &ids)));
        }
        Ok(offsets)
    }

    async fn describe_cluster(&self, reusable: &ReusableConnection) -> Result<Answer<ClusterView>, WireError> {
        let connection = reusable.connection().await?;
        let answer = connection.cluster(Endpoints::Brokers, self.options.intervals.request_timeout).await;
        reusable.drop_if_broken(answer).await
    }

    fn learn_registered(&self, nodes: &[RegisteredBroker]) {
        self.learn_brokers(nodes.iter().map(|node| (BrokerId(node.id), node.endpoint.clone())));
    }

    async fn ask_quorum(&self, reusable: &ReusableConnection) -> Result<Answer<Quorum>, ProbeError> {
        let connection = reusable.connection().await.map_err(|error| probe_error(&error))?;
        let answer = connection.quorum(self.options.intervals.request_timeout).await;
        if let Err(error) = &answer
            && error.code() != Some(ResponseError::NotLeaderOrFollower)
        {
            tracing::debug!(%error, "cannot read the metadata lag of the brokers");
        }
        reusable.drop_if_broken(answer).await.map_err(|error| probe_error(&error))
    }
}

impl PingConnection for Connection {
    fn greeting(&self) -> Pong {
        pong(Self::greeting(self))
    }

    async fn ping(&self, within: Duration) -> Result<Pong, PingError> {
        Self::ping(self, within).await.map(|answer| pong(&answer)).map_err(|error| ping_error(&error))
    }

    async fn closed(&self) -> PingError {
        closed_because(Self::closed(self).await.reason)
    }
}

fn pong<T>(answer: &Answer<T>) -> Pong {
    let sent_at = clock::timestamp_of(answer.asked_at);
    Pong { sent_at, round_trip: answer.round_trip, throttled_for: answer.throttled_for }
}

fn closed_because(reason: CloseReason) -> PingError {
    match reason {
        // This node could not log in again, so it closed the connection itself.
        CloseReason::LoginFailed(failure) => PingError::Other(ProbeError::LoginFailed(failure)),
        CloseReason::Finished
        | CloseReason::Reset
        | CloseReason::Network(_)
        | CloseReason::Violation(_)
        | CloseReason::Ours => PingError::Closed,
    }
}

fn ping_error(error: &WireError) -> PingError {
    match error {
        WireError::Unreachable { why, .. } if no_route(*why) => PingError::Other(ProbeError::NoRoute),
        WireError::Unreachable { why: Obstacle::Refused, .. } => PingError::Refused,
        WireError::Unreachable { .. } => PingError::ConnectTimedOut,
        WireError::Unanswered { within, .. } => PingError::NoAnswer(*within),
        WireError::Closed { reason, .. } => closed_because(*reason),
        WireError::ConnectionCapped { .. }
        | WireError::LoginFailed { .. }
        | WireError::Unsupported { .. }
        | WireError::Malformed { .. }
        | WireError::Denied { .. }
        | WireError::Refused { .. }
        | WireError::ReadOnly { .. }
        | WireError::Unsendable { .. } => PingError::Other(probe_error(error)),
    }
}

/// Reads the topics, with their eligible leader replicas if the broker supports that.
async fn read_topics(connection: &Connection, within: Duration) -> Result<Answer<Vec<TopicEligibility>>, WireError> {
    if connection.features().agreed(Api::DescribeTopicPartitions).is_some() {
        return Ok(connection.eligibility(&[], within).await?.map(|view| view.topics));
    }
    let view = connection.topology(TopicFilter::All, within).await?;
    Ok(view.map(|view| view.topics.into_iter().map(Into::into).collect()))
}

/// Converts an answer. Returns `None` if it does not contain the leader or the high watermark.
fn quorum_reading(answer: &Answer<Quorum>) -> Option<QuorumReading> {
    let quorum = &answer.body;
    let leader = quorum.leader?;
    let replicas = || quorum.voters.iter().chain(&quorum.observers);
    let end = |replica: &QuorumReplica| replica.log_end_offset.and_then(offset);
    // The active controller counts as having fetched at the time of its answer.
    let now_ms = quorum.voters.iter().filter_map(|voter| voter.last_fetch_ms).max();
    let fetched_ago = |voter: &QuorumReplica| {
        let ago_ms = now_ms?.saturating_sub(voter.last_fetch_ms?);
        u64::try_from(ago_ms).ok().map(Duration::from_millis)
    };
    Some(QuorumReading {
        sent_at: clock::timestamp_of(answer.asked_at),
        controller: ControllerId(leader),
        controller_epoch: ControllerEpoch(quorum.leader_epoch),
        high_watermark: quorum.high_watermark.and_then(offset)?,
        controller_log_end: replicas().find(|replica| replica.id == leader).and_then(end)?,
        log_ends: replicas().filter_map(|replica| Some((BrokerId(replica.id), end(replica)?))).collect(),
        voters: quorum.voters.iter().map(|voter| (ControllerId(voter.id), fetched_ago(voter))).collect(),
    })
}

fn offset(raw: i64) -> Option<Offset> {
    u64::try_from(raw).ok().map(Offset)
}

fn ids_by_name(topology: &Topology) -> BTreeMap<&str, TopicId> {
    topology.topics.iter().map(|(id, topic)| (topic.name.as_str(), *id)).collect()
}

fn log_end(end: EndOffset, ids: &BTreeMap<&str, TopicId>) -> Option<(PartitionId, LogEnd)> {
    let id = PartitionId { topic: *ids.get(end.partition.topic.as_str())?, number: end.partition.partition };
    let offset = Offset(u64::try_from(end.end_offset.ok()?).ok()?);
    Some((id, LogEnd { offset, leader_epoch: end.leader_epoch.map(LeaderEpoch) }))
}

fn log_dir_state(dir: &LogDir) -> LogDirState {
    let bytes = |count: Option<i64>| count.and_then(|count| u64::try_from(count).ok());
    LogDirState {
        path: dir.path.clone(),
        offline: dir.error.is_some(),
        volume_bytes: bytes(dir.total_bytes).zip(bytes(dir.usable_bytes)),
        cordoned: dir.cordoned,
    }
}

fn replica_sizes(dir: &LogDir, ids: &BTreeMap<&str, TopicId>) -> BTreeMap<PartitionId, u64> {
    let replicas = dir.replicas.iter().filter(|replica| !replica.future);
    replicas
        .filter_map(|replica| {
            let topic = *ids.get(replica.partition.topic.as_str())?;
            let size = u64::try_from(replica.size_bytes).ok()?;
            Some((PartitionId { topic, number: replica.partition.partition }, size))
        })
        .collect()
}
