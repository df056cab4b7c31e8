//! Responds to requests at brokers and controllers. Brokers respond from their own metadata, which
//! may be outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::events::{ForwardedRequest, ModelEvent};
use super::protocol::{ClusterRequest, Endpoint, LogDirs, Reply, Request, Response};
use super::spec::Version;
use super::state::{Broker, DiskState, IncarnationId, PartitionIndex, ProcessState, Socket};
use super::{Kafka, scale, timing};
use tanist_kafka_operations::FetchedEpochEnd;
use tanist_kafka_operations::read_cost;
use tanist_model::basics::ids::{
    BrokerId, ControllerId, LeaderEpoch, Offset, PartitionId, TopicId,
};
use tanist_model::change::plan::SettingOwner;
use tanist_model::failover::observation::LogEndOffset;
use tanist_model::kafka::lost_records::{EpochQuery, LeaderEpochEnd};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Topic};

impl Kafka {
    pub(super) fn process(&self, endpoint: Endpoint) -> ProcessState {
        match endpoint {
            Endpoint::Broker(id) => self
                .brokers
                .get(&id)
                .map_or(ProcessState::Dead, |broker| broker.process),
            Endpoint::Controller(id) => self
                .controllers
                .get(&id)
                .map_or(ProcessState::Dead, |controller| controller.process),
        }
    }

    /// Returns whether a port is open. This includes stopped processes, because their kernel
    /// accepts connections.
    pub(super) fn is_listening(&self, endpoint: Endpoint) -> bool {
        match endpoint {
            Endpoint::Broker(id) => self.brokers.get(&id).is_some_and(Broker::has_started),
            Endpoint::Controller(id) => self
                .controllers
                .get(&id)
                .is_some_and(|controller| controller.following_since.is_some()),
        }
    }

    pub(super) fn begin_request(&mut self, socket: Socket, request: ClusterRequest) {
        let Some(connection_id) = self
            .connections
            .get(&socket)
            .map(|connection| connection.id)
        else {
            return;
        };

        if self
            .path_state(connection_id)
            .denied
            .is_some_and(|denied| denied.covers(&request))
        {
            let code = if request.needs_topic_permissions() {
                ResponseError::TopicAuthorizationFailed
            } else {
                ResponseError::ClusterAuthorizationFailed
            };
            return self.respond(socket, Response::Error(code), timing::PING_WORK);
        }

        match connection_id.endpoint {
            Endpoint::Broker(id) => self.begin_broker_request(socket, id, request),
            Endpoint::Controller(id) => self.begin_controller_request(socket, id, request),
        }
    }

    pub(super) fn respond(
        &mut self,
        socket: Socket,
        response: impl Into<Response>,
        work: timing::Range,
    ) {
        let done = self.random_time_for(socket, work);
        self.schedule_at(
            done,
            ModelEvent::ResponseReady(socket, Box::new(response.into())),
        );
    }

    /// Responds to a request whose cost grows with the size of the cluster, and adds `work` to the
    /// broker's CPU time.
    fn respond_with_reading(
        &mut self,
        socket: Socket,
        id: BrokerId,
        response: impl Into<Response>,
        work: Duration,
    ) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.reading_work += work;
        }

        let done = self.random_time_for(socket, timing::LOCAL_WORK);
        self.schedule_at(
            done.max(self.now.plus(work)),
            ModelEvent::ResponseReady(socket, Box::new(response.into())),
        );
    }

    /// Returns each broker's CPU time so far for the requests whose cost grows with the size of the
    /// cluster.
    pub fn reading_work(&self) -> Vec<Duration> {
        self.brokers
            .values()
            .map(|broker| broker.reading_work)
            .collect()
    }

    fn begin_broker_request(&mut self, socket: Socket, id: BrokerId, request: ClusterRequest) {
        match request {
            ClusterRequest::ApiVersions => self.respond(
                socket,
                Response::ApiVersions(self.version.release()),
                timing::PING_WORK,
            ),
            ClusterRequest::Shared(Request::Metadata(topics)) => {
                let topics = Some(&topics).filter(|topics| !topics.is_empty());
                let view = self.metadata_response(id, topics, None, usize::MAX);
                let work = scale(read_cost::METADATA_WORK, view.partitions.len());
                self.respond_with_reading(socket, id, Reply::Metadata(view), work);
            }
            ClusterRequest::DescribeTopicPartitions {
                topics,
                after,
                partitions_max,
            } => {
                let page = self.metadata_response(id, topics.as_ref(), after, partitions_max);
                let work = scale(read_cost::DESCRIBE_PARTITION_WORK, page.partitions.len());
                self.respond_with_reading(socket, id, Reply::Metadata(page), work);
            }
            ClusterRequest::Shared(Request::LeaderEpochEnds(queries)) => {
                let ends = self.leader_epoch_ends(id, queries);
                self.respond(socket, Reply::LeaderEpochEnds(ends), timing::LOCAL_WORK);
            }
            ClusterRequest::Shared(Request::DescribeCluster) => {
                let view = self.metadata_seen_by(id);
                self.respond(socket, self.cluster_response(&view), timing::LOCAL_WORK);
            }
            ClusterRequest::ListOffsets(partitions) => self.list_offsets(socket, id, &partitions),
            ClusterRequest::Shared(Request::FetchEpochEnds(epochs)) => {
                self.fetch_epoch_ends(socket, id, &epochs)
            }
            ClusterRequest::Shared(Request::OpenTransactions(partitions)) => {
                self.open_transactions(socket, id, &partitions)
            }
            ClusterRequest::DescribeLogDirs => self.log_dirs(socket, id),
            ClusterRequest::DescribeConfigs { topics } => self.describe_configs(socket, id, topics),
            ClusterRequest::Shared(Request::CheckReplica { .. })
                if self.version < Version::V4_1 =>
            {
                self.respond(
                    socket,
                    Response::Error(ResponseError::UnsupportedVersion),
                    timing::PING_WORK,
                );
            }
            ClusterRequest::Produce { .. } => self.produce(socket, id),
            ClusterRequest::Fetch(fetch_request) => {
                self.respond(socket, self.fetch(id, fetch_request), timing::LOCAL_WORK)
            }
            ClusterRequest::FindLeader(partition) => {
                self.respond(socket, self.find_leader(id, partition), timing::LOCAL_WORK)
            }
            // Only controllers support this request. Brokers close the connection on an unknown
            // request.
            ClusterRequest::FenceBroker { .. } => self.close_by_server(socket, timing::ONE_WAY),
            ClusterRequest::SetThrottleRates { broker, .. } if broker != id => {
                // "Unexpected broker id": a broker accepts only its own settings.
                self.respond(
                    socket,
                    Response::Error(ResponseError::InvalidRequest),
                    timing::PING_WORK,
                );
            }
            ClusterRequest::Shared(Request::AlterSettings(ref settings))
                if settings.keys().any(
                    |owner| matches!(owner, SettingOwner::Broker(broker) if *broker != id),
                ) =>
            {
                self.respond(
                    socket,
                    Response::Error(ResponseError::InvalidRequest),
                    timing::PING_WORK,
                );
            }
            _ => {
                let incarnation = self.brokers.get(&id).map(|broker| broker.incarnation);
                self.forward_request(
                    socket,
                    incarnation.map(|incarnation| (id, incarnation)),
                    request,
                );
            }
        }
    }

    fn begin_controller_request(
        &mut self,
        socket: Socket,
        id: ControllerId,
        request: ClusterRequest,
    ) {
        if let Some(broker) = self.blocked_by_disk_of(id)
            && request == ClusterRequest::DescribeQuorum
        {
            return self.wait_for_disk(socket, broker);
        }

        let active = self.active_controller == Some(id);
        match request {
            ClusterRequest::ApiVersions => self.respond(
                socket,
                Response::ApiVersions(self.version.release()),
                timing::PING_WORK,
            ),
            ClusterRequest::Shared(
                Request::Metadata(_)
                | Request::LeaderEpochEnds(_)
                | Request::FetchEpochEnds(_)
                | Request::OpenTransactions(_),
            )
            | ClusterRequest::ListOffsets(_)
            | ClusterRequest::DescribeLogDirs
            | ClusterRequest::DescribeConfigs { .. }
            | ClusterRequest::DescribeTopicPartitions { .. }
            | ClusterRequest::Produce { .. }
            | ClusterRequest::Fetch(_)
            | ClusterRequest::FindLeader(_) => self.close_by_server(socket, timing::ONE_WAY),
            ClusterRequest::DescribeQuorum if !active => {
                self.respond(
                    socket,
                    Response::Error(ResponseError::NotLeaderOrFollower),
                    timing::PING_WORK,
                );
            }
            ClusterRequest::Shared(Request::DescribeCluster) => {
                let metadata = self.metadata();
                self.respond(socket, self.cluster_response(&metadata), timing::LOCAL_WORK);
            }
            _ if !active => {
                self.respond(
                    socket,
                    Response::Error(ResponseError::NotController),
                    timing::PING_WORK,
                );
            }
            _ => self.forward_request(socket, None, request),
        }
    }

    fn forward_request(
        &mut self,
        socket: Socket,
        via: Option<(BrokerId, IncarnationId)>,
        request: ClusterRequest,
    ) {
        let forwarded = ForwardedRequest {
            socket,
            via,
            request,
            deadline: self.now.plus(timing::FORWARD_TIMEOUT),
        };
        let arrives = self.random_time_for(socket, timing::TO_CONTROLLER);
        self.schedule_at(arrives, ModelEvent::RequestForwarded(Box::new(forwarded)));
    }

    fn cluster_response(&self, view: &ClusterMetadata) -> Response {
        let includes_fenced = self.version != Version::V3_9;
        let registered =
            view.brokers
                .iter()
                .filter_map(|(id, registration)| match registration.state {
                    BrokerState::Active | BrokerState::ShuttingDown => {
                        Some((*id, BrokerState::Active))
                    }
                    BrokerState::Fenced => includes_fenced.then_some((*id, BrokerState::Fenced)),
                    BrokerState::Unregistered | BrokerState::Unknown => None,
                });

        Reply::Cluster {
            registered: registered.collect(),
            includes_fenced,
        }
        .into()
    }

    /// Returns a broker's metadata without `min.insync.replicas`. As in Kafka, only
    /// `DescribeConfigs` shows that.
    fn metadata_response(
        &mut self,
        id: BrokerId,
        topics: Option<&BTreeSet<TopicId>>,
        after: Option<PartitionId>,
        partitions_max: usize,
    ) -> Arc<ClusterMetadata> {
        let view = self.metadata_seen_by(id);
        let first_topic = after.map_or(Bound::Unbounded, |last| Bound::Included(last.topic));
        let partitions = view
            .topics
            .range((first_topic, Bound::Unbounded))
            .filter(|(topic, _)| topics.is_none_or(|named| named.contains(topic)))
            .flat_map(|(topic, _)| view.partitions_of(*topic))
            .filter(|(partition, _)| after.is_none_or(|last| *partition > last))
            .take(partitions_max)
            .map(|(partition, state)| (partition, state.clone()))
            .collect();

        let mut response = ClusterMetadata {
            cluster: view.cluster.clone(),
            brokers: view.brokers.clone(),
            topics: BTreeMap::new(),
            partitions,
        };
        for partition in response.partitions.keys().filter(|first| first.number == 0) {
            if let Some(topic) = view.topics.get(&partition.topic) {
                let shown = Topic {
                    min_isr: None,
                    ..topic.clone()
                };
                response.topics.insert(partition.topic, shown);
            }
        }
        Arc::new(response)
    }

    fn list_offsets(&mut self, socket: Socket, id: BrokerId, partitions: &[PartitionId]) {
        let log_end_offsets = self.log_end_offsets(id, partitions);
        let high_watermarks: BTreeMap<PartitionId, Offset> = log_end_offsets
            .iter()
            .filter_map(|(partition, _)| Some((*partition, self.high_watermark(id, *partition)?)))
            .collect();

        let work = scale(
            read_cost::OFFSET_WORK,
            log_end_offsets.len() + high_watermarks.len(),
        );
        let response = Response::Offsets {
            log_end_offsets,
            high_watermarks,
        };
        self.respond_with_reading(socket, id, response, work);
    }

    fn describe_configs(&mut self, socket: Socket, id: BrokerId, topics: usize) {
        let (broker_throttles, topic_throttles) = self.throttles(id);
        let min_isr = self
            .metadata_seen_by(id)
            .topics
            .iter()
            .filter_map(|(id, topic)| Some((*id, topic.min_isr?)))
            .collect();

        let response = Response::Configs {
            broker_throttles,
            topic_throttles,
            other_topic_settings: self.other_topic_settings(),
            min_isr,
        };
        self.respond_with_reading(
            socket,
            id,
            response,
            scale(read_cost::TOPIC_SETTINGS_WORK, topics),
        );
    }

    /// Returns the metadata that a broker uses.
    pub(super) fn metadata_seen_by(&mut self, id: BrokerId) -> Arc<ClusterMetadata> {
        match self
            .brokers
            .get(&id)
            .and_then(|broker| broker.stale_view.clone())
        {
            Some(view) => view,
            None => self.metadata(),
        }
    }

    fn log_end_offsets(
        &mut self,
        id: BrokerId,
        wanted: &[PartitionId],
    ) -> Vec<(PartitionId, Result<LogEndOffset, ResponseError>)> {
        if wanted.is_empty() {
            let indexes = self.hosted(id);
            return indexes
                .into_iter()
                .filter_map(|index| self.log_end_offset(id, index))
                .collect();
        }

        let end = |partition: &PartitionId| {
            let index = self.index_at_broker(id, *partition);
            let known = index.and_then(|index| self.log_end_offset(id, index));
            known.unwrap_or((*partition, Err(ResponseError::UnknownTopicOrPartition)))
        };
        wanted.iter().map(end).collect()
    }

    /// Responds to `OffsetForLeaderEpoch` for the partitions that the broker leads in the named
    /// epoch.
    fn leader_epoch_ends(
        &self,
        id: BrokerId,
        queries: BTreeMap<PartitionId, EpochQuery>,
    ) -> BTreeMap<PartitionId, LeaderEpochEnd> {
        queries
            .into_iter()
            .filter_map(|(partition, query)| {
                let index = self.index_at_broker(id, partition)?;
                let replica = self.partition(index)?.replica(id)?;
                let epoch = replica.leader_state.as_ref()?.epoch;
                if query.current.is_some_and(|current| current != epoch) {
                    return None;
                }
                Some((partition, replica.log.end_of_earlier_epoch(query.earlier)?))
            })
            .collect()
    }

    /// Returns `None` if the broker does not lead the partition.
    fn high_watermark(&self, id: BrokerId, partition: PartitionId) -> Option<Offset> {
        let index = self.index_at_broker(id, partition)?;
        let replica = self.partition(index)?.replica(id)?;
        replica
            .leader_state
            .as_ref()
            .map(|_| Offset(replica.high_watermark))
    }

    /// Returns the log end offset of a broker's replica, or an error if it has none. Returns `None`
    /// if the partition does not exist.
    fn log_end_offset(
        &mut self,
        id: BrokerId,
        index: PartitionIndex,
    ) -> Option<(PartitionId, Result<LogEndOffset, ResponseError>)> {
        self.append_writes_until_now(index);
        let partition = self.partition(index)?;
        let end = partition.replica(id).map(|replica| LogEndOffset {
            offset: Offset(replica.log.end()),
            leader_epoch: Some(replica.applied_state.leader_epoch),
        });
        Some((
            partition.id,
            end.ok_or_else(|| self.not_leader_error(id, partition.id)),
        ))
    }

    /// Responds to a `Fetch` beyond the end of each log. The broker need not lead.
    fn fetch_epoch_ends(
        &mut self,
        socket: Socket,
        id: BrokerId,
        epochs: &BTreeMap<PartitionId, LeaderEpoch>,
    ) {
        let mut ends = BTreeMap::new();
        for (partition, epoch) in epochs {
            ends.insert(*partition, self.fetch_epoch_end(id, *partition, *epoch));
        }
        self.respond(socket, Reply::FetchedEpochEnds(ends), timing::LOCAL_WORK);
    }

    fn fetch_epoch_end(
        &mut self,
        id: BrokerId,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<FetchedEpochEnd, ResponseError> {
        let index = self
            .index_at_broker(id, partition)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        self.append_writes_until_now(index);
        let Some(replica) = self.partition(index).and_then(|known| known.replica(id)) else {
            return Err(self.not_leader_error(id, partition));
        };

        // Kafka reads -1 as "no epoch", and then refuses the offset.
        match replica.log.end_offset_for(epoch) {
            Some(end) if epoch.0 >= 0 => Ok(FetchedEpochEnd {
                end: Offset(end),
                high_watermark: Offset(replica.high_watermark),
            }),
            _ => Err(ResponseError::OffsetOutOfRange),
        }
    }

    /// Responds to `DescribeProducers`. The model has no transactions.
    fn open_transactions(&mut self, socket: Socket, id: BrokerId, partitions: &[PartitionId]) {
        let mut open = BTreeMap::new();
        for partition in partitions {
            let replica = self
                .index_at_broker(id, *partition)
                .and_then(|index| self.partition(index)?.replica(id));
            if replica.is_some() {
                open.insert(*partition, BTreeSet::new());
            }
        }
        self.respond(socket, Reply::OpenTransactions(open), timing::LOCAL_WORK);
    }

    /// Responds to `DescribeLogDirs`. It reads the file system, so it waits while the disk is
    /// blocked.
    pub(super) fn log_dirs(&mut self, socket: Socket, id: BrokerId) {
        if self
            .brokers
            .get(&id)
            .is_some_and(|broker| broker.disk == DiskState::Blocked)
        {
            return self.wait_for_disk(socket, id);
        }

        let cordoned = (self.version >= Version::V4_3).then(|| self.is_cordoned(id));
        let mut dirs = LogDirs {
            cordoned,
            replica_bytes: BTreeMap::new(),
        };
        for index in self.hosted(id) {
            self.append_writes_until_now(index);
            let Some(partition) = self.partition(index) else {
                continue;
            };
            if let Some(replica) = partition.replica(id) {
                dirs.replica_bytes.insert(
                    partition.id,
                    replica.log.end().saturating_mul(timing::BYTES_PER_RECORD),
                );
            }
        }

        let work = scale(read_cost::REPLICA_SIZE_WORK, dirs.replica_bytes.len());
        self.respond_with_reading(socket, id, Response::LogDirs(dirs), work);
    }

    pub(super) fn wait_for_disk(&mut self, socket: Socket, id: BrokerId) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.waiting_for_disk.push(socket);
        }
    }
}
