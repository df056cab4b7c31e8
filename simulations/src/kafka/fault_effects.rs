//! The effects of each fault on processes, disks and connections, and how they end.

use std::time::Duration;

use super::events::{BrokerTask, ModelEvent};
use super::fault::{Fault, FaultKind, FaultTarget, ImpossibleFault, Listener};
use super::protocol::Endpoint;
use super::state::{
    BrokerPhase, Connectivity, Controller, DeniedRequests, DiskState, FetchState, IncarnationId,
    NetworkPath, PathState, ProcessState, Shutdown,
};
use super::{Kafka, scale, timing};
use tanist_model::basics::ids::{BrokerId, ControllerId};

impl Kafka {
    /// Checks that all targets exist.
    pub(super) fn check_fault(&self, fault: &Fault) -> Result<(), ImpossibleFault> {
        let is_missing = |target: &&FaultTarget| match target {
            FaultTarget::Broker(id) => !self.brokers.contains_key(id),
            FaultTarget::Controller(id) => !self.controllers.contains_key(id),
        };
        let missing = fault.targets.iter().find(is_missing);
        missing.map_or(Ok(()), |target| {
            Err(ImpossibleFault {
                fault: fault.to_string(),
                target: *target,
            })
        })
    }

    pub(super) fn apply_fault(&mut self, kind: FaultKind, target: FaultTarget) {
        let target = self.resolve_process(target);
        match (target, kind) {
            (FaultTarget::Broker(id), FaultKind::Kill | FaultKind::DiskFail) => {
                self.kill_broker(id)
            }
            (FaultTarget::Broker(id), FaultKind::Terminate) => self.terminate_broker(id),
            (FaultTarget::Broker(id), FaultKind::Hang) => self.stop_broker(id),
            (FaultTarget::Broker(id), FaultKind::DiskFreeze) => {
                self.set_disk(id, DiskState::Blocked)
            }
            (FaultTarget::Broker(id), FaultKind::DiskStall) => {
                let shows = self.random_time((id, "disk"), timing::STALL_BLOCKS_WRITES);
                if let Some(broker) = self
                    .brokers
                    .get_mut(&id)
                    .filter(|broker| broker.disk == DiskState::Healthy)
                {
                    broker.disk = DiskState::Stalling;
                    self.schedule_broker_task(shows, id, BrokerTask::BlockWrites);
                }
            }
            (FaultTarget::Broker(id), FaultKind::FetchFreeze) => {
                self.change_broker(id, |broker| broker.is_fetching_frozen = true)
            }
            (FaultTarget::Broker(id), FaultKind::Lag(lag)) => {
                self.change_broker(id, |broker| broker.lag = lag);
                self.begin_lag(id);
            }
            (FaultTarget::Broker(id), FaultKind::ReplicationFreeze(direction)) => {
                self.change_broker(id, |broker| broker.replication_frozen = Some(direction));
            }
            (FaultTarget::Broker(id), FaultKind::MetadataDelay(delay)) => {
                self.change_broker(id, |broker| broker.metadata_delay = delay);
            }
            (FaultTarget::Broker(id), FaultKind::ControllerFreeze(direction)) => {
                self.set_controller_link(id, Connectivity::Frozen(direction))
            }
            (FaultTarget::Broker(id), FaultKind::ControllerCut) => {
                self.set_controller_link(id, Connectivity::Cut)
            }
            (FaultTarget::Broker(id), FaultKind::HangAtFailover | FaultKind::CutAtFailover) => {
                self.set_fault_at_failover(id, kind.at_failover());
            }
            (FaultTarget::Broker(id), FaultKind::Cordon) => self.set_cordon(id, true),
            (FaultTarget::Broker(id), _) => self.change_listeners(id, kind, PathState::start_fault),
            (FaultTarget::Controller(id), FaultKind::Kill) => {
                self.end_controller(id, timing::QUORUM_FETCH_TIMEOUT, timing::QUORUM_ELECTION);
            }
            (FaultTarget::Controller(id), FaultKind::Terminate) => {
                self.end_controller(id, Duration::ZERO, timing::QUORUM_RESIGNATION);
            }
            (FaultTarget::Controller(id), FaultKind::Hang) => self.stop_controller(id),
            // The parser rejects these combinations.
            (FaultTarget::Controller(_), _) => {}
        }

        self.apply_fault_to_controller(kind, target);
    }

    pub(super) fn heal_fault(&mut self, kind: FaultKind, target: FaultTarget) {
        let target = self.resolve_process(target);
        match (target, kind) {
            (
                FaultTarget::Broker(id),
                FaultKind::Kill | FaultKind::Terminate | FaultKind::DiskFail,
            ) => self.start_broker(id),
            (FaultTarget::Broker(id), FaultKind::Hang) => self.continue_broker(id),
            (FaultTarget::Broker(id), FaultKind::DiskFreeze | FaultKind::DiskStall) => {
                self.set_disk(id, DiskState::Healthy)
            }
            (FaultTarget::Broker(id), FaultKind::FetchFreeze) => {
                self.change_broker(id, |broker| broker.is_fetching_frozen = false)
            }
            (FaultTarget::Broker(id), FaultKind::Lag(_)) => {
                self.change_broker(id, |broker| broker.lag = Duration::ZERO)
            }
            (FaultTarget::Broker(id), FaultKind::ReplicationFreeze(_)) => {
                self.change_broker(id, |broker| broker.replication_frozen = None);
            }
            (FaultTarget::Broker(id), FaultKind::MetadataDelay(_)) => {
                self.change_broker(id, |broker| broker.metadata_delay = Duration::ZERO);
            }
            (
                FaultTarget::Broker(id),
                FaultKind::ControllerFreeze(_) | FaultKind::ControllerCut,
            ) => {
                self.set_controller_link(id, Connectivity::Open);
            }
            (FaultTarget::Broker(id), FaultKind::HangAtFailover | FaultKind::CutAtFailover) => {
                self.set_fault_at_failover(id, None);
                kind.at_failover()
                    .into_iter()
                    .for_each(|begun| self.heal_fault(begun, target));
            }
            (FaultTarget::Broker(id), FaultKind::Cordon) => self.set_cordon(id, false),
            (FaultTarget::Broker(id), _) => self.change_listeners(id, kind, PathState::end_fault),
            (FaultTarget::Controller(id), FaultKind::Kill | FaultKind::Terminate) => {
                self.start_controller(id)
            }
            (FaultTarget::Controller(id), FaultKind::Hang) => self.continue_controller(id),
            (FaultTarget::Controller(_), _) => {}
        }

        self.heal_fault_of_controller(kind, target);
    }

    /// Changes a broker's state. Then updates whether it reads the metadata log, and which
    /// followers of its partitions can fetch.
    fn change_broker(&mut self, id: BrokerId, change: impl FnOnce(&mut super::state::Broker)) {
        let indexes = self.hosted(id);
        self.append_all_writes_until_now(&indexes);
        if let Some(broker) = self.brokers.get_mut(&id) {
            change(broker);
        }
        self.update_metadata_reading(id, timing::RESUME_DELAY);
        self.update_fetching(&indexes, timing::FETCH_RETRY);
    }

    fn kill_broker(&mut self, id: BrokerId) {
        if self.process(Endpoint::Broker(id)) == ProcessState::Dead {
            return;
        }
        self.acknowledge_last_records(id);
        self.end_process(id, Shutdown::Unclean);
    }

    fn end_process(&mut self, id: BrokerId, ended: Shutdown) {
        self.drop_stale_view(id);
        self.change_broker(id, |broker| {
            broker.process = ProcessState::Dead;
            broker.phase = BrokerPhase::Starting;
            broker.last_shutdown = ended;
            broker.starts_after_shutdown = false;
            broker.heartbeat_overdue = false;
            broker.forwarding = None;
            broker.unapplied_metadata.clear();
            broker.pending_isr_changes.clear();
            broker.waiting_for_disk.clear();
            broker.quotas.reset();
        });

        for index in self.hosted(id) {
            if let Some(replica) = self.replica_mut(index, id) {
                replica.leader_state = None;
                replica.fetch_state = FetchState::Idle;
            }
        }

        self.postponed.remove(&Endpoint::Broker(id));
        self.close_all_connections(Endpoint::Broker(id));
    }

    fn start_broker(&mut self, id: BrokerId) {
        self.last_incarnation = self.last_incarnation.saturating_add(1);
        let incarnation = IncarnationId(self.last_incarnation);
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };
        if broker.process != ProcessState::Dead {
            broker.starts_after_shutdown = broker.phase == BrokerPhase::ShuttingDown;
            return;
        }

        broker.process = ProcessState::Running;
        broker.phase = BrokerPhase::Starting;
        broker.incarnation = incarnation;
        broker.epoch = None;
        let recovery = match broker.last_shutdown {
            Shutdown::Clean => Duration::ZERO,
            Shutdown::Unclean => scale(timing::RECOVERY_PER_PARTITION, broker.hosted.len()),
        };
        let registers = self
            .random_time((id, "start"), timing::BROKER_START)
            .plus(recovery);
        self.schedule_broker_task(registers, id, BrokerTask::Register(0));
    }

    /// Starts a controlled shutdown. A process that is still starting ends at once, and a stopped
    /// process reacts when it continues.
    fn terminate_broker(&mut self, id: BrokerId) {
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };

        broker.starts_after_shutdown = false;
        match (broker.process, broker.phase) {
            (ProcessState::Dead, _) | (_, BrokerPhase::ShuttingDown) => {}
            (_, BrokerPhase::Starting | BrokerPhase::CatchingUp) => self.finish_shutdown(id),
            (_, BrokerPhase::Serving) => {
                broker.phase = BrokerPhase::ShuttingDown;
                let asks = self.random_time((id, "heartbeat"), timing::HEARTBEAT);
                self.schedule_broker_task(asks, id, BrokerTask::RequestShutdown);
            }
        }
    }

    /// Ends a broker's process after a controlled shutdown. On a combined node, the controller ends
    /// last, because the broker may need it to shut down.
    pub(super) fn finish_shutdown(&mut self, id: BrokerId) {
        let starts_again = self
            .brokers
            .get(&id)
            .is_some_and(|broker| broker.starts_after_shutdown);

        self.end_process(id, Shutdown::Clean);
        if let Some(controller) = self.controller_of(id) {
            self.end_controller(controller, Duration::ZERO, timing::QUORUM_RESIGNATION);
        }

        if starts_again {
            self.heal_fault(FaultKind::Terminate, FaultTarget::Broker(id));
        }
    }

    fn stop_broker(&mut self, id: BrokerId) {
        if self.process(Endpoint::Broker(id)) == ProcessState::Running {
            self.change_broker(id, |broker| broker.process = ProcessState::Stopped);
        }
    }

    fn continue_broker(&mut self, id: BrokerId) {
        if self.process(Endpoint::Broker(id)) != ProcessState::Stopped {
            return;
        }
        self.change_broker(id, |broker| broker.process = ProcessState::Running);
        self.resume_postponed(Endpoint::Broker(id));
        self.send_overdue_requests(id, timing::RESUME_DELAY);
    }

    /// Schedules the events that were due while the process was stopped. Its threads continue in any
    /// order.
    fn resume_postponed(&mut self, endpoint: Endpoint) {
        let mut tasks = 0_u64;
        for event in self.postponed.remove(&endpoint).unwrap_or_default() {
            let at = if let ModelEvent::ResponseReady(socket, _) = &event {
                self.random_time_for(*socket, timing::RESUME_DELAY)
            } else {
                tasks += 1;
                self.random_time((endpoint, tasks), timing::RESUME_DELAY)
            };
            self.schedule_at(at, event);
        }
        for socket in self.sockets_of(endpoint) {
            self.serve_next(socket);
        }
    }

    fn set_disk(&mut self, id: BrokerId, disk: DiskState) {
        self.change_broker(id, |broker| broker.disk = disk);
        if disk == DiskState::Healthy {
            let blocked = self
                .brokers
                .get_mut(&id)
                .map(|broker| std::mem::take(&mut broker.waiting_for_disk));
            for socket in blocked.unwrap_or_default() {
                let served = self
                    .connections
                    .get(&socket)
                    .and_then(|connection| connection.serving.clone());
                if let Some((_, request)) = served {
                    self.begin_request(socket, request);
                }
            }

            self.send_overdue_requests(id, timing::RESUME_DELAY);
        }
    }

    pub(super) fn block_writes(&mut self, id: BrokerId) {
        if self
            .brokers
            .get(&id)
            .is_some_and(|broker| broker.disk == DiskState::Stalling)
        {
            self.set_disk(id, DiskState::Blocked);
        }
    }

    fn set_controller_link(&mut self, id: BrokerId, link: Connectivity) {
        let before = self.brokers.get(&id).map(|broker| broker.controller_link);
        self.change_broker(id, |broker| broker.controller_link = link);
        if link == Connectivity::Open {
            let (least, most) = timing::RESUME_DELAY;
            let request_timeout = self.settings.session_timeout / timing::SESSION_DIVISOR_AFTER_CUT;
            self.send_overdue_requests(
                id,
                (
                    least,
                    if before == Some(Connectivity::Cut) {
                        request_timeout
                    } else {
                        most
                    },
                ),
            );
        }
    }

    fn change_listeners(
        &mut self,
        id: BrokerId,
        kind: FaultKind,
        change: fn(&mut PathState, FaultKind),
    ) {
        if let FaultKind::ClientLimit(..) = kind {
            // The model has no limit of the bandwidth.
            return;
        }

        let indexes = self.hosted(id);
        self.append_all_writes_until_now(&indexes);
        for listener in
            Listener::all().filter(|listener| kind.affected_listeners().includes(*listener))
        {
            self.change_path(NetworkPath::Broker(id, listener), |path_state| {
                change(path_state, kind)
            });
        }
    }

    pub(super) fn end_controller(
        &mut self,
        id: ControllerId,
        delay: Duration,
        election: timing::Range,
    ) {
        let Some(controller) = self
            .controllers
            .get_mut(&id)
            .filter(|controller| controller.process != ProcessState::Dead)
        else {
            return;
        };
        controller.process = ProcessState::Dead;
        controller.following_since = None;
        self.postponed.remove(&Endpoint::Controller(id));
        self.close_all_connections(Endpoint::Controller(id));
        self.update_quorum(delay, election);
    }

    pub(super) fn start_controller(&mut self, id: ControllerId) {
        let Some(controller) = self
            .controllers
            .get_mut(&id)
            .filter(|controller| controller.process == ProcessState::Dead)
        else {
            return;
        };

        let incarnation = controller.incarnation.saturating_add(1);
        *controller = Controller {
            process: ProcessState::Running,
            incarnation,
            following_since: None,
        };
        let started = self.random_time((id, "start"), timing::CONTROLLER_START);
        self.schedule_at(started, ModelEvent::ControllerStarted(id, incarnation));
    }

    pub(super) fn stop_controller(&mut self, id: ControllerId) {
        if let Some(controller) = self
            .controllers
            .get_mut(&id)
            .filter(|controller| controller.process == ProcessState::Running)
        {
            controller.process = ProcessState::Stopped;
            self.update_quorum(timing::QUORUM_FETCH_TIMEOUT, timing::QUORUM_ELECTION);
        }
    }

    pub(super) fn continue_controller(&mut self, id: ControllerId) {
        if let Some(controller) = self
            .controllers
            .get_mut(&id)
            .filter(|controller| controller.process == ProcessState::Stopped)
        {
            controller.process = ProcessState::Running;
            self.update_quorum(Duration::ZERO, timing::QUORUM_ELECTION);
            self.resume_postponed(Endpoint::Controller(id));
        }
    }
}

impl PathState {
    fn start_fault(&mut self, kind: FaultKind) {
        match kind {
            FaultKind::ClientCut(_) => self.connectivity = Connectivity::Cut,
            FaultKind::ClientFreeze(_, direction) => {
                self.connectivity = Connectivity::Frozen(direction)
            }
            FaultKind::ClientDelay(_, delay) => self.delay = delay,
            FaultKind::ClientThrottle(_, span) => self.throttle = Some(span),
            FaultKind::ClientDeny(_) => self.denied = Some(DeniedRequests::All),
            FaultKind::AlterDeny(_) => self.denied = Some(DeniedRequests::Changes),
            FaultKind::ClientCap(_) => self.closes_new_connections = true,
            FaultKind::ClientProxy(_) => self.has_proxy = true,
            _ => {}
        }
    }

    fn end_fault(&mut self, kind: FaultKind) {
        match kind {
            FaultKind::ClientCut(_) | FaultKind::ClientFreeze(..) => {
                self.connectivity = Connectivity::Open
            }
            FaultKind::ClientDelay(..) => self.delay = Duration::ZERO,
            FaultKind::ClientThrottle(..) => self.throttle = None,
            FaultKind::ClientDeny(_) | FaultKind::AlterDeny(_) => self.denied = None,
            FaultKind::ClientCap(_) => self.closes_new_connections = false,
            FaultKind::ClientProxy(_) => self.has_proxy = false,
            _ => {}
        }
    }
}
