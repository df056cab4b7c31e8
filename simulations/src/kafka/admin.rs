//! Executes admin requests on the active controller: elections, reassignments, fencing and topics,
//! with Kafka's error codes.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use super::build::assign_round_robin;
use super::events::{ForwardedRequest, ModelEvent};
use super::partition_change::{Election, PartitionChange, PartitionState};
use super::protocol::{
    ClusterRequest, ElectionKind, Endpoint, NewTopic, OngoingReassignment, Reassignment,
    ReplicaAssignment, ReplicationFactorChange, Reply, Request, Response,
};
use super::registry::IsrRemoval;
use super::spec::{Version, WriteRate};
use super::state::{FenceState, PartitionIndex, ProcessState, Topic, UncleanElection};
use super::{Kafka, scale, timing};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::change::plan::SettingOwner;

/// `QuorumController.MAX_RECORDS_PER_USER_OP`.
const RECORDS_PER_REQUEST_MAX: usize = 10_000;

/// The response and the number of changed partitions.
pub(super) type ChangeResult = Result<(Response, usize), ResponseError>;

impl Kafka {
    /// Executes a request on the active controller. If there is none, tries again until the request
    /// times out.
    pub(super) fn execute_forwarded(&mut self, forwarded: Box<ForwardedRequest>) {
        if let Some((id, incarnation)) = forwarded.via {
            let broker = self
                .brokers
                .get(&id)
                .filter(|broker| broker.incarnation == incarnation);
            match broker.map(|broker| {
                (
                    broker.process,
                    self.link_to_active_controller(id).delivers_requests(),
                )
            }) {
                Some((ProcessState::Running, true)) => {}
                Some((ProcessState::Running | ProcessState::Stopped, _)) => {
                    return self.retry_forwarding(forwarded);
                }
                Some((ProcessState::Dead, _)) | None => return,
            }

            if !self.try_forwarding(id) {
                return self.retry_forwarding(forwarded);
            }
        } else {
            let endpoint = self
                .connections
                .get(&forwarded.socket)
                .map(|connection| connection.id.endpoint);
            if endpoint.is_some() && endpoint != self.active_controller.map(Endpoint::Controller) {
                return self.respond(
                    forwarded.socket,
                    Response::Error(ResponseError::NotController),
                    timing::PING_WORK,
                );
            }
        }

        let Some(active) = self.working_controller() else {
            return self.retry_forwarding(forwarded);
        };

        let (response, records) = match &forwarded.request {
            ClusterRequest::DescribeQuorum => (self.describe_quorum(active), None),
            ClusterRequest::Shared(Request::ListReassignments) => (self.reassignments(), None),
            request => {
                let (response, records) = self.execute(request);
                self.note_late_failovers(forwarded.socket, request);
                // The controller waits for no commit if it has changed no partition.
                let is_unchanged =
                    records == 0 && matches!(response, Response::Reply(Reply::PartitionResults(_)));
                (response, (!is_unchanged).then_some(records))
            }
        };

        let respond_at = match records {
            None => self.random_time_for(forwarded.socket, timing::QUORUM_WORK),
            Some(records) => self
                .random_time_for(forwarded.socket, timing::ADMIN_RESPONSE)
                .plus(scale(timing::ADMIN_PER_RECORD, records)),
        };
        let epoch = self.quorum_epoch;
        self.schedule_at(
            respond_at,
            ModelEvent::ControllerResponded(epoch, forwarded, Box::new(response)),
        );
    }

    fn retry_forwarding(&mut self, forwarded: Box<ForwardedRequest>) {
        if self.now >= forwarded.deadline {
            return self.respond(
                forwarded.socket,
                Response::Error(ResponseError::RequestTimedOut),
                timing::PING_WORK,
            );
        }
        self.schedule_at(
            self.now.plus(timing::FORWARD_RETRY),
            ModelEvent::RequestForwarded(forwarded),
        );
    }

    /// Sends the controller's response back towards the client. If the active controller has
    /// changed meanwhile, the forwarding broker sends the request again instead, although it has
    /// already taken effect.
    pub(super) fn return_response(
        &mut self,
        epoch: super::events::QuorumEpoch,
        forwarded: Box<ForwardedRequest>,
        response: Box<Response>,
    ) {
        let reachable = forwarded
            .via
            .is_none_or(|(id, _)| self.link_to_active_controller(id).delivers_responses());
        if forwarded.via.is_some()
            && (epoch != self.quorum_epoch || self.working_controller().is_none() || !reachable)
        {
            return self.retry_forwarding(forwarded);
        }
        self.connections
            .entry(forwarded.socket)
            .and_modify(|connection| connection.forwarded_at = Some(self.now));
        self.finish_request(forwarded.socket, response);
    }

    fn execute(&mut self, request: &ClusterRequest) -> (Response, usize) {
        let changed = match request {
            ClusterRequest::Shared(Request::ElectLeaders { kind, partitions }) => {
                self.elect_leaders(*kind, partitions)
            }
            ClusterRequest::Shared(Request::Reassign {
                reassignments,
                factor_change,
            }) => Ok(self.reassign(reassignments, *factor_change)),
            ClusterRequest::Shared(Request::CheckReplica { partition, broker }) => {
                let alone = Reassignment {
                    partition: *partition,
                    replicas: Some(vec![*broker]),
                };
                Ok(self.reassign(&[alone], ReplicationFactorChange::Forbidden))
            }
            ClusterRequest::FenceBroker { broker, epoch } => self
                .fence_by_heartbeat(*broker, *epoch)
                .map(done)
                .ok_or(ResponseError::StaleBrokerEpoch),
            ClusterRequest::Shared(Request::UnregisterBroker(broker)) => {
                self.execute_unregistration(*broker)
            }
            ClusterRequest::Shared(Request::AlterSettings(settings)) => {
                self.alter_settings(settings)
            }
            ClusterRequest::Shared(Request::CreatePartitions {
                topic,
                existing,
                replicas,
            }) => self.create_partitions(
                *topic,
                usize::try_from(*existing).unwrap_or(usize::MAX),
                replicas,
            ),
            ClusterRequest::Shared(Request::CreateTopic(topic)) => {
                self.create_topic_with_settings(topic)
            }
            ClusterRequest::CreateTopic(topic) => self
                .create_topic(topic)
                .map(|(id, records)| (Response::TopicCreated(id), records)),
            ClusterRequest::DeleteTopic(topic) => self.delete_topic(*topic),
            ClusterRequest::SetMinIsr { topic, min_isr } => {
                self.set_min_isr(*topic, Some(*min_isr))
            }
            ClusterRequest::SetThrottleRates { broker, rates } => {
                self.set_throttle_rates(*broker, *rates)
            }
            ClusterRequest::SetThrottledReplicas { topic, throttled } => {
                self.set_throttled_replicas(*topic, throttled)
            }
            // Other requests are handled elsewhere.
            _ => Err(ResponseError::InvalidRequest),
        };

        changed.unwrap_or_else(|code| (Response::Error(code), 0))
    }

    fn execute_unregistration(&mut self, broker: BrokerId) -> ChangeResult {
        if self.changes_without(broker, IsrRemoval::Unregistered).len() >= RECORDS_PER_REQUEST_MAX {
            return Err(ResponseError::PolicyViolation);
        }
        self.unregister(broker)
            .map(done)
            .ok_or(ResponseError::BrokerIdNotRegistered)
    }

    fn elect_leaders(&mut self, kind: ElectionKind, partitions: &[PartitionId]) -> ChangeResult {
        let mut outcomes = BTreeMap::new();
        let mut changes: Vec<(PartitionIndex, PartitionState)> = Vec::new();
        for id in partitions.iter().copied() {
            let outcome = self
                .elect_leader(kind, id)
                .map(|change| changes.push(change))
                .err();
            outcomes.insert(id, outcome);
        }

        if changes.len() > RECORDS_PER_REQUEST_MAX {
            return Err(ResponseError::PolicyViolation);
        }

        if kind == ElectionKind::Unclean {
            for (index, state) in &changes {
                self.note_unclean_election(*index, state);
            }
        }

        let records = changes.len();
        if !changes.is_empty() {
            self.append_changes(changes, 0);
        }

        Ok((Reply::PartitionResults(outcomes).into(), records))
    }

    /// Records an unclean election for the checks, with the number of acknowledged records that
    /// each replica has. That must be noted now, because the followers will truncate their logs.
    fn note_unclean_election(&mut self, index: PartitionIndex, next: &PartitionState) {
        let (Some(partition), Some(leader)) = (self.partition(index), next.leader) else {
            return;
        };

        let mut high_watermark = 0;
        let mut kept_records = BTreeMap::new();
        for replica in &partition.replicas {
            high_watermark = replica.high_watermark.max(high_watermark);
            let kept = partition.acknowledged_log.common_records(&replica.log);
            kept_records.insert(replica.broker, kept);
        }

        let election = UncleanElection {
            partition: partition.id,
            leaderless_epoch: partition.state.leader_epoch,
            leader,
            acknowledged_end: partition.acknowledged_log.end(),
            high_watermark,
            kept_records,
        };
        self.unclean_elections.push(election);
    }

    fn elect_leader(
        &self,
        kind: ElectionKind,
        id: PartitionId,
    ) -> Result<(PartitionIndex, PartitionState), ResponseError> {
        let index = *self
            .catalogue
            .partitions
            .get(&id)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let partition = self
            .partition(index)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let state = &partition.state;

        let (election, needless, refusal) = match kind {
            ElectionKind::Preferred => (
                Election::Preferred,
                state.leader.is_some() && state.leader == state.replicas.first().copied(),
                ResponseError::PreferredLeaderNotAvailable,
            ),
            ElectionKind::Unclean => (
                Election::Unclean,
                state.leader.is_some(),
                ResponseError::EligibleLeadersNotAvailable,
            ),
        };

        if needless {
            return Err(ResponseError::ElectionNotNeeded);
        }

        let change = PartitionChange::new(self, partition)
            .electing(election)
            .build();
        change.map(|state| (index, state)).ok_or(refusal)
    }

    /// Executes the reassignments of one request. Computes every change from the present state and
    /// commits all of them together. So if a partition occurs twice, its second change only
    /// replaces the fields that it sets.
    fn reassign(
        &mut self,
        reassignments: &[Reassignment],
        factor_change: ReplicationFactorChange,
    ) -> (Response, usize) {
        let mut outcomes = BTreeMap::new();
        let mut changes: BTreeMap<PartitionIndex, PartitionState> = BTreeMap::new();
        let mut records = 0;
        for reassignment in reassignments {
            let outcome = match self.reassign_partition(reassignment, factor_change) {
                Ok(None) => None,
                Ok(Some(_)) if records >= RECORDS_PER_REQUEST_MAX => {
                    Some(ResponseError::UnknownServerError)
                }
                Ok(Some((index, change))) => {
                    records += 1;
                    let both = match (changes.remove(&index), self.partition(index)) {
                        (Some(first), Some(old)) => first.followed_by(&change, &old.state),
                        _ => change,
                    };
                    changes.insert(index, both);
                    None
                }
                Err(code) => Some(code),
            };

            let result = outcomes.entry(reassignment.partition).or_insert(outcome);
            *result = result.or(outcome);
        }

        if !changes.is_empty() {
            let others = u64::try_from(records.saturating_sub(changes.len())).unwrap_or(u64::MAX);
            self.append_changes(changes.into_iter().collect(), others);
        }

        (Reply::PartitionResults(outcomes).into(), records)
    }

    fn reassign_partition(
        &self,
        reassignment: &Reassignment,
        factor_change: ReplicationFactorChange,
    ) -> Result<Option<(PartitionIndex, PartitionState)>, ResponseError> {
        let index = *self
            .catalogue
            .partitions
            .get(&reassignment.partition)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let partition = self
            .partition(index)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let state = &partition.state;
        let change = PartitionChange::new(self, partition).electing(self.automatic_election());

        let Some(wanted) = &reassignment.replicas else {
            if !state.is_reassigning() {
                return Err(ResponseError::NoReassignmentInProgress);
            }

            let left = state
                .isr
                .iter()
                .any(|broker| !state.adding.contains(broker));
            if !left && !self.settings.unclean_election {
                return Err(ResponseError::InvalidReplicaAssignment);
            }

            return Ok(change
                .cancel_reassignment()
                .build()
                .map(|state| (index, state)));
        };

        self.check_replicas(wanted)?;
        let current_count = state
            .replicas
            .iter()
            .filter(|broker| !state.removing.contains(broker))
            .count();
        if factor_change == ReplicationFactorChange::Forbidden
            && self.version >= Version::V4_1
            && current_count != wanted.len()
        {
            return Err(ResponseError::InvalidReplicationFactor);
        }

        Ok(change
            .reassign_to(wanted)
            .build()
            .map(|state| (index, state)))
    }

    /// Checks that each replica is listed once, registered and not cordoned (KAFKA-20832). It may
    /// be fenced.
    fn check_replicas(&self, wanted: &[BrokerId]) -> Result<(), ResponseError> {
        let distinct: BTreeSet<&BrokerId> = wanted.iter().collect();
        let known = wanted
            .iter()
            .all(|broker| self.registrations.contains_key(broker) && !self.is_cordoned(*broker));
        if wanted.is_empty() || distinct.len() != wanted.len() || !known {
            return Err(ResponseError::InvalidReplicaAssignment);
        }
        Ok(())
    }

    /// Returns whether all log directories of the broker are cordoned (KIP-1066).
    pub(super) fn is_cordoned(&self, id: BrokerId) -> bool {
        self.version >= Version::V4_3
            && self
                .brokers
                .get(&id)
                .is_some_and(|broker| broker.is_cordoned)
    }

    fn reassignments(&self) -> Response {
        let reassigning = self
            .partitions
            .iter()
            .filter(|partition| partition.exists && partition.state.is_reassigning());
        let ongoing = |partition: &super::state::Partition| OngoingReassignment {
            replicas: partition.state.replicas.clone(),
            adding: partition.state.adding.clone(),
            removing: partition.state.removing.clone(),
        };

        Reply::Reassignments(
            reassigning
                .map(|partition| (partition.id, ongoing(partition)))
                .collect(),
        )
        .into()
    }

    pub(super) fn create_topic(
        &mut self,
        wanted: &NewTopic,
    ) -> Result<(TopicId, usize), ResponseError> {
        if self
            .catalogue
            .topics
            .values()
            .any(|topic| topic.name == wanted.name)
        {
            return Err(ResponseError::TopicAlreadyExists);
        }

        let lists = match &wanted.assignment {
            ReplicaAssignment::RoundRobin { partitions: 0, .. } => {
                return Err(ResponseError::InvalidPartitions);
            }
            ReplicaAssignment::RoundRobin { partitions, factor } => {
                self.place_replicas(*partitions, *factor)?
            }
            ReplicaAssignment::Explicit(lists) => {
                lists
                    .iter()
                    .try_for_each(|list| self.check_replicas(list))?;
                if lists
                    .iter()
                    .any(|list| Some(list.len()) != lists.first().map(Vec::len))
                {
                    // "inconsistent replication factor between partitions"
                    return Err(ResponseError::InvalidReplicaAssignment);
                }
                lists.clone()
            }
        };

        if lists.is_empty() {
            return Err(ResponseError::InvalidPartitions);
        }

        let active = |broker: &BrokerId| self.is_active(*broker);
        if lists.iter().any(|list| !list.iter().any(active)) {
            return Err(match wanted.assignment {
                ReplicaAssignment::RoundRobin { .. } => ResponseError::InvalidReplicationFactor,
                ReplicaAssignment::Explicit(_) => ResponseError::InvalidReplicaAssignment,
            });
        }

        self.topics_created = self.topics_created.saturating_add(1);
        let mut id = [0xee; 16];
        let number = self.topics_created.to_be_bytes();
        id.iter_mut()
            .rev()
            .zip(number.iter().rev())
            .for_each(|(to, from)| *to = *from);
        let topic = Topic {
            name: wanted.name.clone(),
            min_isr: wanted.min_isr,
            ..Topic::default()
        };

        let indexes = self.add_topic(TopicId(id), topic, &lists);
        Ok((TopicId(id), self.append_new_partitions(&indexes)))
    }

    fn create_partitions(
        &mut self,
        id: TopicId,
        existing: usize,
        lists: &[Vec<BrokerId>],
    ) -> ChangeResult {
        let topic = self
            .catalogue
            .topics
            .get(&id)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let count = topic.partitions.len();
        let first = topic.partitions.first().copied();
        if existing.saturating_add(lists.len()) <= count {
            return Err(ResponseError::InvalidPartitions);
        }

        let factor = first
            .and_then(|index| self.partition(index))
            .map(|partition| partition.state.replicas.len());
        let active = |broker: &BrokerId| self.is_active(*broker);

        // Kafka compares the number of lists with the number of new partitions.
        if existing != count
            || lists
                .iter()
                .any(|list| Some(list.len()) != factor || !list.iter().any(active))
        {
            return Err(ResponseError::InvalidReplicaAssignment);
        }

        lists
            .iter()
            .try_for_each(|list| self.check_replicas(list))?;
        let indexes = self.add_partitions(id, lists);
        Ok(done(self.append_new_partitions(&indexes)))
    }

    /// Appends new partitions to the metadata log and returns their number.
    fn append_new_partitions(&mut self, indexes: &[PartitionIndex]) -> usize {
        let states = |index: &PartitionIndex| {
            self.partition(*index)
                .map(|partition| (*index, PartitionState::clone(&partition.state)))
        };
        let changes: Vec<(PartitionIndex, PartitionState)> =
            indexes.iter().filter_map(states).collect();
        let records = changes.len();
        self.append_changes(changes, 1);
        records
    }

    fn place_replicas(
        &self,
        partitions: u32,
        factor: u16,
    ) -> Result<Vec<Vec<BrokerId>>, ResponseError> {
        let of = |fence: FenceState| {
            self.registrations
                .iter()
                .filter(move |(_, registration)| registration.fence == fence)
                .map(|(id, _)| *id)
        };
        let unfenced: Vec<BrokerId> = of(FenceState::Unfenced).collect();
        let brokers = if usize::from(factor) <= unfenced.len() {
            unfenced
        } else {
            unfenced.into_iter().chain(of(FenceState::Fenced)).collect()
        };

        if factor == 0 || brokers.len() < usize::from(factor) {
            return Err(ResponseError::InvalidReplicationFactor);
        }

        Ok(assign_round_robin(&brokers, partitions, factor))
    }

    fn delete_topic(&mut self, id: TopicId) -> ChangeResult {
        // Save the old metadata for outdated brokers before the topic is removed from it.
        let topic = self
            .catalogue
            .topics
            .get(&id)
            .ok_or(ResponseError::UnknownTopicId)?;
        let indexes = topic.partitions.clone();
        self.save_stale_views();
        self.catalogue.topics.remove(&id);
        self.stored_settings.remove(&SettingOwner::Topic(id));

        for index in &indexes {
            self.append_writes_until_now(*index);
            if let Some(partition) = self.partitions.get_mut(index.0) {
                partition.exists = false;
                partition.write_rate = WriteRate::default();
                self.catalogue.partitions.remove(&partition.id);
            }
        }

        let records = indexes.len();
        self.append_with_deletions(Vec::new(), indexes, 1);
        Ok(done(records))
    }

    /// Sets `min.insync.replicas` of a topic, or returns it to the cluster's default.
    pub(super) fn set_min_isr(&mut self, id: TopicId, min_isr: Option<u16>) -> ChangeResult {
        if min_isr == Some(0) {
            return Err(ResponseError::InvalidConfig);
        }

        let topic = self
            .catalogue
            .topics
            .get(&id)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let indexes = topic.partitions.clone();
        self.append_all_writes_until_now(&indexes);
        self.save_stale_views();
        if let Some(topic) = self.catalogue.topics.get_mut(&id) {
            topic.min_isr = min_isr;
        }

        // The model applies settings at once. So also update the outdated metadata of slow brokers,
        // or they would report the old value.
        for broker in self.brokers.values_mut() {
            if !broker.metadata_delay.is_zero()
                && let Some(view) = &mut broker.stale_view
                && let Some(topic) = std::sync::Arc::make_mut(view).topics.get_mut(&id)
            {
                topic.min_isr = min_isr.or(Some(self.settings.min_isr));
            }
        }

        // A changed minimum clears the ELR, because its members were eligible under the old one.
        let cleared = |index: &PartitionIndex| {
            let state = &self
                .partition(*index)
                .filter(|partition| !partition.state.elr.is_empty())?
                .state;
            let partition_epoch = state.partition_epoch.saturating_add(1);
            Some((
                *index,
                PartitionState {
                    elr: Vec::new(),
                    partition_epoch,
                    ..PartitionState::clone(state)
                },
            ))
        };

        let changes: Vec<(PartitionIndex, PartitionState)> =
            indexes.iter().filter_map(cleared).collect();
        let records = changes.len();
        self.append_changes(changes, 1);
        Ok(done(records))
    }
}

/// Returns the response to a request that succeeded, with the number of changed partitions.
pub(super) fn done(records: usize) -> (Response, usize) {
    (Reply::Done.into(), records)
}
