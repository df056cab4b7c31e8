//! Simulates a Kafka cluster on a virtual clock. The same seed gives the same run.
//!
//! Clients send requests over connections that can be cut, frozen or delayed, and get Kafka's error
//! codes back. The model leaves out consumer groups, transactions, tiered storage and share groups.
//! It does not simulate each fetch: it computes what was replicated between two events.

mod admin;
mod build;
mod combined;
mod consume;
mod events;
pub mod fast_failover;
pub mod fault;
mod fault_effects;
mod follower_fetch;
mod forwarding;
mod isr;
mod lag;
mod log;
mod metadata;
mod net;
mod partition_change;
mod produce;
pub mod protocol;
mod quorum;
mod recent_state;
mod registry;
mod replication;
mod serve;
mod settings;
pub mod spec;
mod state;
#[cfg(test)]
mod tests;
mod throttle;
pub mod timing;
mod traffic;
pub mod truth;
mod unreplicated;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use super::delays::Delays;
use super::event_queue::EventQueue;
use super::sim_rng::SimRng;
use events::{BrokerTask, ControllerTask, ModelEvent, QuorumEpoch};
use fault::{Fault, ImpossibleFault};
use protocol::{CallId, ClusterRequest, ConnectionId, Delivery, Endpoint};
use spec::{Settings, Version, WaitingWrites};
use state::{
    Broker, BrokerRegistration, Catalogue, Connection, Controller, IncarnationId, LeaderState,
    NetworkPath, Partition, PartitionIndex, PathState, ProcessState, Replica, Socket,
};
use tanist_model::basics::ids::{BrokerId, ControllerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::SettingOwner;
use tanist_model::kafka::metadata::ClusterMetadata;
use truth::Truth;

/// A simulated cluster: brokers, controllers, their disks and the network paths to them.
#[derive(Debug)]
pub struct Kafka {
    version: Version,
    settings: Settings,
    waiting_writes: WaitingWrites,
    now: Timestamp,
    events: EventQueue<ModelEvent>,
    delays: Delays,
    /// Picks the winner of each controller election. Tanist's requests draw nothing from it, so a
    /// world has the same active controllers with and without Tanist.
    controller_election_rng: SimRng,
    deliveries: Vec<Delivery>,
    last_call: u64,
    last_incarnation: u64,
    /// The faults that began when a fast failover reached their broker, such as `hang-at-failover`,
    /// with the time.
    triggered_faults: Vec<(Timestamp, Fault)>,

    controllers: BTreeMap<ControllerId, Controller>,
    active_controller: Option<ControllerId>,
    quorum_epoch: QuorumEpoch,
    controller_active_since: Timestamp,
    election_scheduled: bool,
    registrations: BTreeMap<BrokerId, BrokerRegistration>,
    metadata_log_end_offset: u64,
    metadata_log_growth: VecDeque<(Timestamp, u64)>,
    /// The log end offset before the first entry of `metadata_log_growth`.
    metadata_log_end_offset_before: u64,

    brokers: BTreeMap<BrokerId, Broker>,
    catalogue: Catalogue,
    partitions: Vec<Partition>,
    topics_created: u64,
    stored_settings: BTreeMap<SettingOwner, BTreeMap<String, String>>,
    lost_ranges: Vec<state::LostRange>,
    /// Records that only the leader had acknowledged (`acks=1`) and that were lost when another
    /// broker became leader.
    lost_unreplicated: u64,
    truncations: Vec<unreplicated::Truncation>,
    unclean_elections: Vec<state::UncleanElection>,
    /// All replicas that partitions have lost, except for those that were still being added.
    removed_replicas: Vec<state::RemovedReplica>,
    /// The replica removals that fast failovers have started by running late. An entry stays until
    /// the removal ends or is cancelled.
    late_failovers: BTreeMap<PartitionId, fast_failover::LateFailover>,
    recent_states: recent_state::RecentStates,

    /// The metadata as clients see it. It is updated only when it is read; the next two fields list
    /// what has changed since.
    metadata: Arc<ClusterMetadata>,
    changed_partitions: BTreeSet<PartitionIndex>,
    brokers_or_topics_changed: bool,

    connections: BTreeMap<Socket, Connection>,
    open_sockets: BTreeMap<ConnectionId, Socket>,
    last_socket: u64,
    network_paths: BTreeMap<NetworkPath, PathState>,
    /// Events that were due while their process was stopped. They happen when the process
    /// continues.
    postponed: BTreeMap<Endpoint, Vec<ModelEvent>>,
    availability_version: u64,
}

impl Kafka {
    /// Returns the time of the next scheduled event, or `None` if there is none.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.events.next_at()
    }

    /// Processes all events that are due up to and including `now`. An earlier `now` than before
    /// changes nothing.
    pub fn advance(&mut self, now: Timestamp) {
        while self.next_due().is_some_and(|at| at <= now) {
            if let Some((at, event)) = self.events.pop() {
                self.now = self.now.max(at);
                self.handle_event(event);
            }
        }
        self.now = self.now.max(now);
    }

    /// Opens a connection. `ClientEvent::Opened` or `ClientEvent::Refused` follows, or nothing if
    /// the path is frozen.
    ///
    /// A stopped process still accepts connections, because its kernel does. An open connection
    /// with the same ID is closed first.
    pub fn connect(&mut self, now: Timestamp, connection_id: ConnectionId) -> CallId {
        self.advance(now);
        self.open_connection(connection_id)
    }

    /// Closes a connection on the client's side. The client gets no more events from it, but
    /// requests on their way may still take effect.
    pub fn close(&mut self, now: Timestamp, connection_id: ConnectionId) {
        self.advance(now);
        self.close_connection(connection_id);
    }

    /// Sends a request, and opens the connection first if necessary. The client gets a response, a
    /// refused or closed connection, or nothing.
    pub fn send_request(
        &mut self,
        now: Timestamp,
        connection_id: ConnectionId,
        request: impl Into<ClusterRequest>,
    ) -> CallId {
        self.advance(now);
        self.transmit(connection_id, request.into())
    }

    /// Takes the events for clients that were produced since the last call. Some may arrive later
    /// than now: see `Delivery::at`.
    pub fn take_deliveries(&mut self) -> Vec<Delivery> {
        std::mem::take(&mut self.deliveries)
    }

    /// Starts a fault.
    ///
    /// Returns an error and changes nothing if a target does not exist or cannot have this fault.
    pub fn inject(&mut self, now: Timestamp, fault: &Fault) -> Result<(), ImpossibleFault> {
        self.check_fault(fault)?;
        self.advance(now);
        self.bump_availability_version();
        fault
            .targets
            .iter()
            .for_each(|target| self.apply_fault(fault.kind, *target));
        Ok(())
    }

    /// Ends a fault: starts or continues a process, opens a path, or repairs a disk.
    ///
    /// Returns an error and changes nothing if a target does not exist or cannot have this fault.
    pub fn heal(&mut self, now: Timestamp, fault: &Fault) -> Result<(), ImpossibleFault> {
        self.check_fault(fault)?;
        self.advance(now);
        self.bump_availability_version();
        fault
            .targets
            .iter()
            .for_each(|target| self.heal_fault(fault.kind, *target));
        Ok(())
    }

    /// Returns a view of the real state, which no client can see.
    pub fn truth(&self) -> Truth<'_> {
        Truth { kafka: self }
    }

    /// Returns a number that changes whenever clients may have gained or lost access to a
    /// partition. If it is the same as before, the write outages are the same too, except that some
    /// end by themselves (`WriteOutage::until`).
    pub(crate) fn availability_version(&self) -> u64 {
        self.availability_version
    }

    fn bump_availability_version(&mut self) {
        self.availability_version = self.availability_version.wrapping_add(1);
    }

    fn handle_event(&mut self, event: ModelEvent) {
        match event {
            ModelEvent::ControllerTask(epoch, task) => self.run_controller_task(epoch, task),
            ModelEvent::ElectController => self.elect_controller(),
            ModelEvent::ControllerStarted(id, incarnation) => {
                self.finish_controller_start(id, incarnation)
            }
            ModelEvent::BrokerTask(broker, incarnation, task) => {
                self.run_broker_task(broker, incarnation, task)
            }
            ModelEvent::BurstBeginsOrEnds(topic, since) => self.update_write_rates(topic, since),
            ModelEvent::SendLateFetch(id) => self.send_late_fetch(id),
            ModelEvent::ConnectArrived(socket) => self.accept_connection(socket),
            ModelEvent::RequestArrived(socket) => self.receive_request(socket),
            ModelEvent::ResponseReady(socket, response) => self.finish_request(socket, response),
            ModelEvent::RequestForwarded(forwarded) => self.execute_forwarded(forwarded),
            ModelEvent::ControllerResponded(epoch, forwarded, response) => {
                self.return_response(epoch, forwarded, response)
            }
        }
    }

    fn run_controller_task(&mut self, epoch: QuorumEpoch, task: ControllerTask) {
        if self.active_controller.is_none() || epoch != self.quorum_epoch {
            return;
        }
        match task {
            ControllerTask::WriteNoOpRecord => self.write_no_op_record(),
            ControllerTask::CheckSessions => self.check_sessions(),
            ControllerTask::RebalanceLeaders => self.rebalance_leaders(),
        }
    }

    fn run_broker_task(&mut self, id: BrokerId, incarnation: IncarnationId, task: BrokerTask) {
        match self
            .brokers
            .get(&id)
            .filter(|broker| broker.incarnation == incarnation)
            .map(|broker| broker.process)
        {
            Some(ProcessState::Running) => {}
            Some(ProcessState::Stopped) => {
                self.postpone(
                    Endpoint::Broker(id),
                    ModelEvent::BrokerTask(id, incarnation, task),
                );
                return;
            }
            Some(ProcessState::Dead) | None => return,
        }

        if task.may_change_availability() {
            self.bump_availability_version();
        }

        match task {
            BrokerTask::Register(attempt) => self.register(id, attempt),
            BrokerTask::FinishStartup => self.finish_startup(id),
            BrokerTask::SendHeartbeat => self.send_heartbeat(id),
            BrokerTask::ApplyMetadata(reading) => self.apply_metadata(id, reading),
            BrokerTask::ContinueCatchUp => self.continue_catch_up(id),
            BrokerTask::SendIsrChanges => self.send_isr_changes(id),
            BrokerTask::AnnounceCaughtUp => self.announce_caught_up(id),
            BrokerTask::CheckFollowerLag => self.check_follower_lag(id),
            BrokerTask::ReplicateRecords(index) => self.replicate_records(id, index),
            BrokerTask::ReceiveLateFetch(fetched) => self.receive_late_fetch(id, &fetched),
            BrokerTask::ExpireProduce(index, call) => self.expire_produce(id, index, call),
            BrokerTask::BlockWrites => self.block_writes(id),
            BrokerTask::RequestShutdown => self.request_shutdown(id),
            BrokerTask::Exit => self.finish_shutdown(id),
        }
    }

    fn postpone(&mut self, endpoint: Endpoint, event: ModelEvent) {
        self.postponed.entry(endpoint).or_default().push(event);
    }

    fn schedule_at(&mut self, at: Timestamp, event: ModelEvent) {
        self.events.push(at.max(self.now), event);
    }

    fn schedule_broker_task(&mut self, at: Timestamp, id: BrokerId, task: BrokerTask) {
        if let Some(incarnation) = self.brokers.get(&id).map(|broker| broker.incarnation) {
            self.schedule_at(at, ModelEvent::BrokerTask(id, incarnation, task));
        }
    }

    fn schedule_controller_task(&mut self, after: Duration, task: ControllerTask) {
        self.schedule_at(
            self.now.plus(after),
            ModelEvent::ControllerTask(self.quorum_epoch, task),
        );
    }

    /// Returns now plus a random delay within `range`. `subject` names the activity that takes this
    /// time; different subjects get independent delays.
    fn random_time(&self, subject: impl Hash, range: timing::Range) -> Timestamp {
        self.now.plus(self.delays.draw(self.now, subject, range))
    }

    /// Returns a partition, even a deleted one. Brokers that do not know about the deletion still
    /// host it.
    fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(index.0)
    }

    fn partition_mut(&mut self, index: PartitionIndex) -> Option<&mut Partition> {
        self.partitions.get_mut(index.0)
    }

    fn replica_mut(&mut self, index: PartitionIndex, id: BrokerId) -> Option<&mut Replica> {
        self.partition_mut(index)?.replica_mut(id)
    }

    fn leader_state_mut(
        &mut self,
        index: PartitionIndex,
        id: BrokerId,
    ) -> Option<&mut LeaderState> {
        self.replica_mut(index, id)?.leader_state.as_deref_mut()
    }

    /// Returns whether a broker is registered, unfenced and not shutting down.
    fn is_active(&self, id: BrokerId) -> bool {
        self.registrations
            .get(&id)
            .is_some_and(BrokerRegistration::is_active)
    }

    fn existing_partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partition(index).filter(|partition| partition.exists)
    }

    /// Finds a partition on a broker. This can be a deleted partition that the broker still hosts.
    fn index_at_broker(&self, id: BrokerId, partition: PartitionId) -> Option<PartitionIndex> {
        let hosted_index = || {
            let mut hosted = self.brokers.get(&id)?.hosted.iter();
            hosted.find(|index| {
                self.partition(**index)
                    .is_some_and(|candidate| candidate.id == partition)
            })
        };
        self.catalogue
            .partitions
            .get(&partition)
            .or_else(hosted_index)
            .copied()
    }

    fn hosted(&self, id: BrokerId) -> Vec<PartitionIndex> {
        self.brokers
            .get(&id)
            .map(|broker| broker.hosted.iter().copied().collect())
            .unwrap_or_default()
    }

    fn min_isr(&self, partition: &Partition) -> u16 {
        let own = self
            .catalogue
            .topics
            .get(&partition.id.topic)
            .and_then(|topic| topic.min_isr);
        own.unwrap_or(self.settings.min_isr)
    }

    fn next_call_id(&mut self) -> CallId {
        self.last_call = self.last_call.saturating_add(1);
        CallId(self.last_call)
    }
}

fn scale(span: Duration, records: usize) -> Duration {
    span.saturating_mul(u32::try_from(records).unwrap_or(u32::MAX))
}
