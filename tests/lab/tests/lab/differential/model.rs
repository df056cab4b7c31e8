//! Runs the commands of a batch on the Kafka model and reads the same values as the lab does from
//! real Kafka. The timeouts and waits are those of the lab.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::ResponseError;
use tanist_lab::differential::controller_location::FAULTY_CONTROLLER;
use tanist_lab::differential::reading::{
    CellReading, MetadataLag, ObservedPartition, ObservedRegistration, PartitionMetadata,
    ReadError, Reading, ReassignmentProgress, ReportedPartition,
};
use tanist_lab::differential::request::HeartbeatEpoch;
use tanist_lab::differential::script::{
    BROKERS, CellTopic, FAULTY_BROKER, LARGE_RECORDS, metadata_apply_wait,
};
use tanist_lab::differential::state::REBALANCE_INTERVAL;
use tanist_lab::differential::{
    Action, CellBatch, CellRecord, ClusterKind, Condition, ControllerLocation, DurationClass,
    ReadingStage, Recorder, ScriptCommand, ScriptRequest,
};
use tanist_model::basics::ids::{BrokerEpoch, BrokerId, ControllerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata};
use tanist_sim::kafka::Kafka;
use tanist_sim::kafka::fault::Fault;
use tanist_sim::kafka::protocol::{
    Acks, CallId, Client, ClientEvent, ClusterRequest, ConnectionId, Delivery, Endpoint, NewTopic,
    Reassignment, RecordId, ReplicaAssignment, ReplicaSelection, ReplicationFactorChange, Reply,
    Request, Response, ThrottleRates, ThrottledReplicas,
};
use tanist_sim::kafka::spec::{ClusterSpec, Settings, Version};

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(700);
const ACKS_TIMEOUT: Duration = Duration::from_millis(1_500);
const PRODUCE_TIMEOUT: Duration = Duration::from_millis(2_000);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const REPLICATION_WAIT: Duration = Duration::from_millis(400);
const LAG_SAMPLES: usize = 3;
const LAG_SAMPLE_INTERVAL: Duration = Duration::from_millis(300);
const WARM_UP: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(30);
/// The model counts 100 bytes per record.
const CHUNK_RECORDS: u32 = 9_000;
const UNUSED_EPOCH_DISTANCE: i64 = 1_000_000;
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(40);

pub(crate) fn version(kafka: &str) -> Version {
    Version::from_release(kafka)
        .unwrap_or_else(|| panic!("the model does not support Kafka {kafka}"))
}

pub(crate) fn run_batch(version: Version, batch: &CellBatch, seed: u64) -> Vec<CellRecord> {
    let mut runner = ModelRunner::new(version, batch, seed);
    let mut recorder = Recorder::begin(batch);
    for command in batch.script() {
        runner.execute(command, &mut recorder);
    }
    recorder.finish()
}

struct ModelRunner {
    kafka: Kafka,
    replayed_after: Duration,
    now: Timestamp,
    cells: Vec<Action>,
    ids: BTreeMap<Action, PartitionId>,
    received: Vec<Delivery>,
    clients: u32,
    records: u64,
    broker_epochs: BTreeMap<BrokerId, i64>,
    first_epochs: BTreeMap<BrokerId, i64>,
    last: BTreeMap<Action, ObservedPartition>,
    partition_changes: BTreeMap<Action, Vec<ObservedPartition>>,
    brokers: BTreeMap<BrokerId, ObservedRegistration>,
    registration_changes: BTreeMap<BrokerId, Vec<ObservedRegistration>>,
}

struct PendingCall<K> {
    key: K,
    connection: ConnectionId,
    call: CallId,
    until: Timestamp,
}

impl ModelRunner {
    fn new(version: Version, batch: &CellBatch, seed: u64) -> Self {
        let usual = ClusterSpec::usual(version, 3);
        let (mut spec, settings) = match batch.state.cluster_kind() {
            ClusterKind::Tuned | ClusterKind::TunedFreezable | ClusterKind::TunedStallable => {
                (usual, Settings::tuned(version))
            }
            ClusterKind::TunedBalancing => (
                usual,
                Settings {
                    rebalance_interval: REBALANCE_INTERVAL,
                    ..Settings::tuned(version)
                },
            ),
            ClusterKind::Stock => (usual, Settings::stock(version)),
            ClusterKind::Combined => (usual.with_combined_nodes(), Settings::stock(version)),
        };

        spec.settings = settings;
        let mut runner = Self {
            kafka: Kafka::new(&spec, seed),
            replayed_after: metadata_apply_wait(version),
            now: spec.start,
            cells: batch.cells.clone(),
            ids: BTreeMap::new(),
            received: Vec::new(),
            clients: 0,
            records: 0,
            broker_epochs: BTreeMap::new(),
            first_epochs: BTreeMap::new(),
            last: BTreeMap::new(),
            partition_changes: BTreeMap::new(),
            brokers: BTreeMap::new(),
            registration_changes: BTreeMap::new(),
        };

        // Let each seed start at another point of the brokers' heartbeat intervals.
        runner.pass(WARM_UP + Duration::from_millis(seed * 137 % 2_000));
        runner
    }

    fn execute(&mut self, command: ScriptCommand, recorder: &mut Recorder) {
        match command {
            ScriptCommand::ActivateController(active) => self.activate(active),
            ScriptCommand::CreateTopics(topics) => self.make(&topics, recorder),
            ScriptCommand::Write => self.write(Acks::Leader, 0),
            ScriptCommand::WriteLargeRecords => {
                (0..LARGE_RECORDS).for_each(|_| self.write(Acks::All, CHUNK_RECORDS - 1))
            }
            ScriptCommand::Inject(fault) => {
                self.kafka.inject(self.now, &fault).unwrap();
                self.watch();
            }
            ScriptCommand::Heal(fault) => {
                self.kafka.heal(self.now, &fault).unwrap();
                self.watch();
            }
            ScriptCommand::Prepare(cells, request) => {
                let cells = if cells.is_empty() {
                    vec![None]
                } else {
                    cells.into_iter().map(Some).collect()
                };
                for cell in cells {
                    let response = self.send(cell, &request);
                    assert_eq!(response, "ok", "prepare {request:?}");
                }
            }
            ScriptCommand::Act(cells, request) => {
                let response = self.send(cells.first().copied(), &request);
                for cell in cells {
                    recorder.add_response(cell, response.clone());
                }
            }
            ScriptCommand::Await(until, timeout) => {
                let duration = self.wait(&until, timeout);
                if until != Condition::TimeElapsed {
                    recorder.add_wait(duration);
                }
            }
            ScriptCommand::TakeReading(stage, write_to) => {
                self.take_reading(stage, &write_to, recorder)
            }
        }
    }

    /// Advances the time and records all changes on the way.
    fn pass_to(&mut self, end: Timestamp) {
        while let Some(due) = self.kafka.next_due().filter(|due| *due <= end) {
            self.kafka.advance(due);
            self.now = self.now.max(due);
            self.watch();
        }
        self.kafka.advance(end);
        self.now = self.now.max(end);
        self.watch();
    }

    fn pass(&mut self, span: Duration) {
        self.pass_to(self.now.plus(span));
    }

    fn watch(&mut self) {
        let truth = self.kafka.truth();
        let registrations = truth.registrations();
        for id in BROKERS {
            let now = match registrations.get(&id) {
                Some(one) => ObservedRegistration {
                    state: one.state,
                    epoch: Some(one.epoch.0),
                },
                None => ObservedRegistration {
                    state: BrokerState::Unregistered,
                    epoch: None,
                },
            };

            if let Some(epoch) = now.epoch {
                self.broker_epochs.insert(id, epoch);
            }
            if self.brokers.insert(id, now) != Some(now) {
                self.registration_changes.entry(id).or_default().push(now);
            }
        }

        for (cell, id) in &self.ids {
            let now = match truth.partition(*id) {
                Some(one) => ObservedPartition::Exists(PartitionMetadata {
                    leader: one.leader,
                    leader_epoch: one.leader_epoch.0,
                    partition_epoch: i32::try_from(one.partition_epoch).unwrap(),
                    replicas: one.replicas,
                    isr: one.isr.into_iter().collect(),
                    elr: one.elr.into_iter().collect(),
                }),
                None => ObservedPartition::Deleted,
            };

            if self.last.get(cell) != Some(&now) {
                self.last.insert(*cell, now.clone());
                self.partition_changes.entry(*cell).or_default().push(now);
            }
        }
    }

    /// At the start, the active controller runs on the faulty broker. To move it, kill that process
    /// and start it again.
    fn activate(&mut self, active: ControllerLocation) {
        if active == ControllerLocation::Elsewhere {
            let kill = Fault::kill(FAULTY_BROKER);
            self.first_epochs = self.broker_epochs.clone();
            self.kafka.inject(self.now, &kill).unwrap();
            self.must(&Condition::OtherControllerActive);
            self.kafka.heal(self.now, &kill).unwrap();
            self.must(&Condition::Reregistered(FAULTY_BROKER));
            self.must(&Condition::AllHealthy);
        }
        assert!(active.matches(self.controller()), "{active:?}");
    }

    fn must(&mut self, until: &Condition) {
        assert_ne!(
            self.wait(until, HEALTHY_TIMEOUT),
            DurationClass::Never,
            "{until:?}"
        );
    }

    fn make(&mut self, topics: &[CellTopic], recorder: &mut Recorder) {
        for topic in topics {
            let made = self.create(topic.cell, &topic.replicas, topic.min_isr);
            assert_eq!(made, "ok", "{:?}", topic.cell);
        }
        self.pass(Duration::from_millis(500));
        self.first_epochs = self.broker_epochs.clone();
        recorder.set_baseline(&self.read_changes());
    }

    fn create(&mut self, cell: Action, replicas: &[BrokerId], min_isr: u16) -> String {
        let layout = ReplicaAssignment::Explicit(vec![replicas.to_vec()]);
        let topic = NewTopic {
            name: cell.to_string(),
            assignment: layout,
            min_isr: Some(min_isr),
        };
        match self.ask_controller(ClusterRequest::CreateTopic(topic)) {
            Ok(Response::TopicCreated(topic)) => {
                self.ids.insert(cell, PartitionId { topic, number: 0 });
                self.watch();
                "ok".to_owned()
            }
            other => response_text(other),
        }
    }

    fn write(&mut self, acks: Acks, preceding_records: u32) {
        let leaders: Vec<(Action, BrokerId)> = self
            .cells
            .iter()
            .filter_map(|cell| Some((*cell, self.state(*cell)?.leader?)))
            .collect();
        let requests: Vec<_> = leaders
            .into_iter()
            .map(|(cell, leader)| {
                (
                    cell,
                    Endpoint::Broker(leader),
                    self.produce(cell, acks, preceding_records, CALL_TIMEOUT),
                    CALL_TIMEOUT,
                )
            })
            .collect();

        for (cell, response) in self.gather(requests) {
            assert!(
                matches!(response, Ok(Response::Produced { .. })),
                "write to {cell}: {response:?}"
            );
        }
    }

    fn produce(
        &mut self,
        cell: Action,
        acks: Acks,
        preceding_records: u32,
        timeout: Duration,
    ) -> ClusterRequest {
        self.records += 1;
        ClusterRequest::Produce {
            partition: self.id(cell),
            acks,
            record: RecordId(self.records),
            preceding_records,
            timeout,
        }
    }

    fn id(&self, cell: Action) -> PartitionId {
        self.ids.get(&cell).copied().unwrap_or(PartitionId {
            topic: TopicId([0xee; 16]),
            number: 0,
        })
    }

    fn state(&self, cell: Action) -> Option<&PartitionMetadata> {
        match self.last.get(&cell)? {
            ObservedPartition::Exists(state) => Some(state),
            ObservedPartition::Deleted => None,
        }
    }

    fn controller(&self) -> ControllerId {
        self.kafka.truth().active_controller().unwrap()
    }

    fn ask_controller(
        &mut self,
        request: impl Into<ClusterRequest>,
    ) -> Result<Response, ReadError> {
        let endpoint = Endpoint::Controller(self.controller());
        self.gather(vec![((), endpoint, request.into(), CALL_TIMEOUT)])
            .pop()
            .unwrap()
            .1
    }

    /// Sends all requests at once, each on its own connection, and waits for each response or
    /// timeout.
    fn gather<K>(
        &mut self,
        requests: Vec<(K, Endpoint, ClusterRequest, Duration)>,
    ) -> Vec<(K, Result<Response, ReadError>)> {
        let pending_calls = self.send_all(requests);
        self.await_all(pending_calls)
    }

    fn send_all<K>(
        &mut self,
        requests: Vec<(K, Endpoint, ClusterRequest, Duration)>,
    ) -> Vec<PendingCall<K>> {
        let mut pending_calls = Vec::new();
        for (key, to, request, timeout) in requests {
            self.clients += 1;
            let connection_id = ConnectionId::new(Client::Application(self.clients), to);
            let call = self.kafka.send_request(self.now, connection_id, request);
            pending_calls.push(PendingCall {
                key,
                connection: connection_id,
                call,
                until: self.now.plus(timeout),
            });
        }

        pending_calls
    }

    fn await_all<K>(
        &mut self,
        mut pending_calls: Vec<PendingCall<K>>,
    ) -> Vec<(K, Result<Response, ReadError>)> {
        let mut responses = Vec::new();
        while !pending_calls.is_empty() {
            self.received.extend(self.kafka.take_deliveries());
            let arrival = |pending: &PendingCall<K>| {
                let matches = |delivery: &&Delivery| {
                    delivery.connection == pending.connection
                        && has_response(delivery, pending.call)
                };
                self.received
                    .iter()
                    .filter(matches)
                    .map(|delivery| delivery.at)
                    .min()
                    .filter(|at| *at <= pending.until)
            };

            let next = pending_calls
                .iter()
                .enumerate()
                .map(|(index, pending)| (arrival(pending), pending.until, index));
            let (arrived, until, index) = next
                .min_by_key(|(arrived, until, index)| (arrived.unwrap_or(*until), *index))
                .unwrap();
            let at = arrived.unwrap_or(until);

            // An earlier event may lead to an earlier response.
            if let Some(due) = self.kafka.next_due().filter(|due| *due < at) {
                self.pass_to(due);
                continue;
            }

            self.pass_to(at.max(self.now));
            let pending = pending_calls.remove(index);
            let response = if arrived.is_some() {
                self.response_of(&pending)
            } else {
                Err(ReadError::TimedOut)
            };
            self.kafka.close(self.now, pending.connection);
            self.received
                .retain(|delivery| delivery.connection != pending.connection);
            responses.push((pending.key, response));
        }

        responses
    }

    fn response_of<K>(&self, pending: &PendingCall<K>) -> Result<Response, ReadError> {
        let matches = |delivery: &&Delivery| {
            delivery.connection == pending.connection && has_response(delivery, pending.call)
        };
        match &self
            .received
            .iter()
            .filter(matches)
            .min_by_key(|delivery| delivery.at)
            .unwrap()
            .event
        {
            ClientEvent::Responded { response, .. } => Ok((**response).clone()),
            ClientEvent::Refused | ClientEvent::Closed | ClientEvent::Opened => {
                Err(ReadError::Refused)
            }
        }
    }

    fn send(&mut self, cell: Option<Action>, request: &ScriptRequest) -> String {
        let partition = self.id(cell.unwrap_or(Action::None));
        let request = match request {
            ScriptRequest::Elect(kind) => Request::ElectLeaders {
                kind: *kind,
                partitions: vec![partition],
            }
            .into(),
            ScriptRequest::Reassign {
                replicas,
                factor_change,
            } => {
                let reassignments = vec![Reassignment {
                    partition,
                    replicas: replicas.clone(),
                }];
                Request::Reassign {
                    reassignments,
                    factor_change: *factor_change,
                }
                .into()
            }
            ScriptRequest::ReassignTogether(lists) => {
                let reassignment = |replicas: &Vec<BrokerId>| Reassignment {
                    partition,
                    replicas: Some(replicas.clone()),
                };
                let reassignments = lists.iter().map(reassignment).collect();
                Request::Reassign {
                    reassignments,
                    factor_change: ReplicationFactorChange::Allowed,
                }
                .into()
            }
            ScriptRequest::CreateTopic(replicas) => return self.create(cell.unwrap(), replicas, 2),
            ScriptRequest::DeleteTopic => ClusterRequest::DeleteTopic(partition.topic),
            ScriptRequest::Fence(broker, incarnation) => {
                let present = self.broker_epochs.get(broker).copied().unwrap();
                let epoch = match incarnation {
                    HeartbeatEpoch::Current => present,
                    HeartbeatEpoch::Older => present - 1,
                    HeartbeatEpoch::Newer => present + UNUSED_EPOCH_DISTANCE,
                };
                ClusterRequest::FenceBroker {
                    broker: *broker,
                    epoch: BrokerEpoch(epoch),
                }
            }
            ScriptRequest::Unregister(broker) => Request::UnregisterBroker(*broker).into(),
            ScriptRequest::ThrottleAllReplicas => {
                let throttled = ThrottledReplicas {
                    leader: ReplicaSelection::All,
                    follower: ReplicaSelection::All,
                };
                ClusterRequest::SetThrottledReplicas {
                    topic: partition.topic,
                    throttled,
                }
            }
            ScriptRequest::SetLeaderThrottleRate(broker, per_s) => {
                ClusterRequest::SetThrottleRates {
                    broker: *broker,
                    rates: ThrottleRates {
                        leader_bytes_per_s: *per_s,
                        follower_bytes_per_s: None,
                    },
                }
            }
        };

        let by_name = matches!(request, ClusterRequest::DeleteTopic(_));
        let response = response_text(self.ask_controller(request));
        // The lab deletes topics by name, so real Kafka returns another error for an unknown topic.
        if by_name && response == ResponseError::UnknownTopicId.to_string() {
            return ResponseError::UnknownTopicOrPartition.to_string();
        }

        response
    }

    fn wait(&mut self, until: &Condition, timeout: Duration) -> DurationClass {
        let began = self.now;
        let end = self.now.plus(timeout);
        if *until == Condition::TimeElapsed {
            self.pass(timeout);
            return DurationClass::from_span(timeout);
        }

        while !self.holds(until) {
            if end <= self.now {
                return DurationClass::Never;
            }
            self.pass(POLL_INTERVAL);
        }

        DurationClass::from_span(self.now.since(began))
    }

    fn holds(&self, until: &Condition) -> bool {
        let broker_state = |broker: &BrokerId| self.brokers.get(broker).map(|known| known.state);
        let mut states = self
            .cells
            .iter()
            .filter_map(|cell| self.state(*cell).map(|state| (*cell, state)));
        match until {
            Condition::Fenced(broker) => {
                matches!(
                    broker_state(broker),
                    Some(BrokerState::Fenced | BrokerState::Unregistered)
                )
            }
            Condition::Active(broker) => broker_state(broker) == Some(BrokerState::Active),
            Condition::Reregistered(broker) => {
                self.broker_epochs.get(broker) != self.first_epochs.get(broker)
            }
            Condition::Isr(wanted) => states.all(|(_, state)| state.isr.iter().eq(wanted)),
            Condition::Leaderless => states.all(|(_, state)| state.leader.is_none()),
            Condition::Balanced => {
                states.all(|(_, state)| state.leader == state.replicas.first().copied())
            }
            Condition::AllHealthy => {
                let whole = |(cell, state): (Action, &PartitionMetadata)| {
                    state.leader.is_some()
                        && state.isr.len() == state.replicas.len()
                        && self.reassignment(cell).is_none()
                };
                BROKERS
                    .iter()
                    .all(|id| broker_state(id) == Some(BrokerState::Active))
                    && states.all(whole)
            }
            Condition::OtherControllerActive => self
                .kafka
                .truth()
                .active_controller()
                .is_some_and(|id| id != FAULTY_CONTROLLER),
            Condition::TimeElapsed => true,
        }
    }

    fn reassignment(&self, cell: Action) -> Option<ReassignmentProgress> {
        let truth = self.kafka.truth().partition(self.id(cell))?;
        let reassignment = ReassignmentProgress {
            adding: truth.adding.into_iter().collect(),
            removing: truth.removing.into_iter().collect(),
        };
        (reassignment != ReassignmentProgress::default()).then_some(reassignment)
    }

    fn read_changes(&mut self) -> Reading {
        let mut registrations = std::mem::take(&mut self.registration_changes);
        for (id, registered) in &self.brokers {
            registrations
                .entry(*id)
                .or_insert_with(|| vec![*registered]);
        }

        let mut reading = Reading {
            registrations,
            ..Reading::default()
        };
        for cell in &self.cells {
            let path = self.partition_changes.remove(cell).unwrap_or_default();
            reading.cells.insert(
                *cell,
                CellReading {
                    states: path,
                    ..CellReading::default()
                },
            );
        }

        reading
    }

    fn take_reading(
        &mut self,
        stage: ReadingStage,
        write_to: &[BrokerId],
        recorder: &mut Recorder,
    ) {
        self.pass(self.replayed_after);
        let mut reading = self.read_changes();
        if stage != ReadingStage::Before {
            for cell in self.cells.clone() {
                reading.cells.entry(cell).or_default().reassignment = self.reassignment(cell);
            }
            self.probe_cluster(write_to, &mut reading);
        }
        recorder.add_reading(stage, &reading);
    }

    fn probe_cluster(&mut self, write_to: &[BrokerId], reading: &mut Reading) {
        let mut requests = Vec::new();
        for broker in BROKERS {
            let request = Request::Metadata(BTreeSet::new()).into();
            requests.push((
                ProbeKey::View(broker),
                Endpoint::Broker(broker),
                request,
                RESPONSE_TIMEOUT,
            ));
        }

        for cell in self.cells.clone() {
            for broker in write_to {
                for acks in [Acks::Leader, Acks::All] {
                    let produce = self.produce(cell, acks, 0, ACKS_TIMEOUT);
                    let key = ProbeKey::Produce(cell, *broker, acks);
                    requests.push((key, Endpoint::Broker(*broker), produce, PRODUCE_TIMEOUT));
                }
            }
        }

        // The lab takes its samples while it waits for the responses. A longer reading would
        // shorten the wait that follows it.
        let pending_calls = self.send_all(requests);
        reading.metadata_lag = self.sample_metadata_lag();

        for (key, response) in as_one_request(self.await_all(pending_calls)) {
            match key {
                ProbeKey::View(broker) => self.view(broker, response, reading),
                ProbeKey::Produce(cell, broker, acks) => {
                    let result = produce_result(response);
                    let cell = reading.cells.entry(cell).or_default();
                    match acks {
                        Acks::Leader => cell.acks_one.insert(broker, result),
                        Acks::All => cell.acks_all.insert(broker, result),
                    };
                }
            }
        }

        self.pass(REPLICATION_WAIT);
        let partitions: Vec<PartitionId> = self.cells.iter().map(|cell| self.id(*cell)).collect();
        let ends = BROKERS.map(|broker| {
            (
                broker,
                Endpoint::Broker(broker),
                ClusterRequest::ListOffsets(partitions.clone()),
                RESPONSE_TIMEOUT,
            )
        });

        for (broker, response) in self.gather(ends.to_vec()) {
            for cell in self.cells.clone() {
                let end = end(&response, self.id(cell));
                reading
                    .cells
                    .entry(cell)
                    .or_default()
                    .log_end_offsets
                    .insert(broker, end);
            }
        }
    }

    fn view(&self, broker: BrokerId, response: Result<Response, ReadError>, reading: &mut Reading) {
        let metadata = match response {
            Ok(Response::Reply(Reply::Metadata(metadata))) => Ok(metadata),
            Ok(Response::Error(code)) => Err(ReadError::Kafka(code.to_string())),
            Ok(other) => panic!("metadata: {other:?}"),
            Err(error) => Err(error),
        };
        let listed = metadata
            .as_ref()
            .map(|seen_metadata| listed(seen_metadata))
            .map_err(Clone::clone);

        reading.listed_brokers.insert(broker, listed);
        for cell in &self.cells {
            let view = metadata
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|shape| view(shape, self.id(*cell)));
            reading
                .cells
                .entry(*cell)
                .or_default()
                .views
                .insert(broker, view);
        }
    }

    fn sample_metadata_lag(&mut self) -> BTreeMap<BrokerId, MetadataLag> {
        let mut best: BTreeMap<BrokerId, MetadataLag> = BROKERS
            .iter()
            .map(|id| (*id, MetadataLag::NotListed))
            .collect();
        for sample in 0..LAG_SAMPLES {
            if sample > 0 {
                self.pass(LAG_SAMPLE_INTERVAL);
            }
            let Ok(Response::Quorum(quorum)) = self.ask_controller(ClusterRequest::DescribeQuorum)
            else {
                continue;
            };

            // Combined nodes are listed as voters. The active controller is not listed and is
            // always at the end of the log.
            let voters = quorum
                .voters
                .into_iter()
                .map(|(id, position)| (BrokerId(id.0), position.log_end_offset));
            let observers = quorum
                .observers
                .into_iter()
                .map(|(id, position)| (id, position.log_end_offset));

            for (id, at) in observers
                .chain(voters)
                .chain([(BrokerId(quorum.leader.0), quorum.log_end_offset)])
            {
                if let Some(metadata_lag) = best.get_mut(&id) {
                    let level =
                        at == quorum.log_end_offset || *metadata_lag == MetadataLag::CaughtUp;
                    *metadata_lag = if level {
                        MetadataLag::CaughtUp
                    } else {
                        MetadataLag::Lagging
                    };
                }
            }
        }

        best
    }
}

/// The lab sends each broker one request for all cells. If one partition does not respond, the
/// others' responses are missing too.
fn as_one_request(
    responses: Vec<(ProbeKey, Result<Response, ReadError>)>,
) -> Vec<(ProbeKey, Result<Response, ReadError>)> {
    let held_back: BTreeSet<(BrokerId, Acks)> = responses
        .iter()
        .filter(|(_, response)| *response == Err(ReadError::TimedOut))
        .filter_map(|(what, _)| match what {
            ProbeKey::View(_) => None,
            ProbeKey::Produce(_, broker, acks) => Some((*broker, *acks)),
        })
        .collect();
    let held = |what: &ProbeKey| -> bool {
        matches!(what, ProbeKey::Produce(_, broker, acks) if held_back.contains(&(*broker, *acks)))
    };

    responses
        .into_iter()
        .map(|(what, response)| {
            if held(&what) {
                (what, Err(ReadError::TimedOut))
            } else {
                (what, response)
            }
        })
        .collect()
}

#[derive(Clone)]
enum ProbeKey {
    View(BrokerId),
    Produce(Action, BrokerId, Acks),
}

/// A closed connection is reported for the call that opened it. Here, each connection has only one
/// call.
fn has_response(delivery: &Delivery, call: CallId) -> bool {
    match delivery.event {
        ClientEvent::Opened => false,
        ClientEvent::Refused | ClientEvent::Responded { .. } | ClientEvent::Closed => {
            delivery.call == call
        }
    }
}

fn listed(metadata: &ClusterMetadata) -> BTreeSet<BrokerId> {
    let shown =
        |state: BrokerState| matches!(state, BrokerState::Active | BrokerState::ShuttingDown);
    metadata
        .brokers
        .iter()
        .filter(|(_, known)| shown(known.state))
        .map(|(id, _)| *id)
        .collect()
}

fn view(metadata: &ClusterMetadata, id: PartitionId) -> Result<ReportedPartition, ReadError> {
    let unknown = || ReadError::Kafka(ResponseError::UnknownTopicOrPartition.to_string());
    let partition = metadata.partitions.get(&id).ok_or_else(unknown)?;
    let listed = listed(metadata);
    Ok(ReportedPartition {
        leader: partition.leader,
        leader_epoch: partition.leader.map(|_| partition.leader_epoch.0),
        isr: partition.isr.clone(),
        offline: partition
            .replicas
            .iter()
            .copied()
            .filter(|id| !listed.contains(id))
            .collect(),
    })
}

fn produce_result(response: Result<Response, ReadError>) -> Result<(), ReadError> {
    let response = response?;
    if let Response::Error(code) = response {
        return Err(ReadError::Kafka(code.to_string()));
    }
    assert!(
        matches!(response, Response::Produced { .. }),
        "produce: {response:?}"
    );
    Ok(())
}

fn end(response: &Result<Response, ReadError>, id: PartitionId) -> Result<i64, ReadError> {
    match response {
        Ok(Response::Offsets {
            log_end_offsets: ends,
            ..
        }) => match ends.iter().find(|(of, _)| *of == id).map(|(_, end)| end) {
            Some(Ok(end)) => Ok(i64::try_from(end.offset.0).unwrap()),
            Some(Err(code)) => Err(ReadError::Kafka(code.to_string())),
            None => Err(ReadError::TimedOut),
        },
        Ok(Response::Error(code)) => Err(ReadError::Kafka(code.to_string())),
        Ok(other) => panic!("log end offsets: {other:?}"),
        Err(error) => Err(error.clone()),
    }
}

fn response_text(response: Result<Response, ReadError>) -> String {
    match response {
        Ok(Response::Error(code)) => code.to_string(),
        Ok(Response::Reply(Reply::PartitionResults(outcomes))) => outcomes
            .into_values()
            .next()
            .flatten()
            .map_or_else(|| "ok".to_owned(), |code| code.to_string()),
        Ok(_) => "ok".to_owned(),
        Err(_) => "no response".to_owned(),
    }
}
