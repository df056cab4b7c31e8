//! Combined nodes: a broker and a controller with the same ID share a process, a disk and a
//! metadata log.
//!
//! The rules come from Kafka's code (`KafkaRaftServer`, `SharedServer`, `KafkaRaftClient`) and from
//! the recordings in `tests/fixtures/kafka_behaviour`, except for stalled devices, which are not
//! recorded. The model leaves out two details: a voter without a connection does not become a
//! candidate, and a hung controller steps down as soon as another one is active.

use std::time::Duration;

use super::fault::{Direction, FaultKind, FaultTarget};
use super::protocol::FetchPosition;
use super::state::{Broker, Connectivity, DiskState, ProcessState};
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerId, ControllerId};

/// The effect of a broker's fault on the controller in the same process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ControllerEffect {
    Killed,
    Stopped,
    /// The controller ends after the broker, which may need it to shut down.
    ShutDown,
    /// The controller shares the faulty disk or network connection.
    LinkOrDisk,
}

impl ControllerEffect {
    pub(super) fn from_broker_fault(kind: FaultKind) -> Option<Self> {
        match kind {
            FaultKind::Kill | FaultKind::DiskFail => Some(Self::Killed),
            FaultKind::Hang => Some(Self::Stopped),
            FaultKind::Terminate => Some(Self::ShutDown),
            FaultKind::ControllerFreeze(_)
            | FaultKind::ControllerCut
            | FaultKind::DiskFreeze
            | FaultKind::DiskStall => Some(Self::LinkOrDisk),
            FaultKind::ClientCut(_)
            | FaultKind::ClientFreeze(..)
            | FaultKind::ClientDelay(..)
            | FaultKind::ClientLimit(..)
            | FaultKind::ClientDeny(_)
            | FaultKind::AlterDeny(_)
            | FaultKind::ClientThrottle(..)
            | FaultKind::ClientCap(_)
            | FaultKind::ClientProxy(_)
            | FaultKind::MetadataDelay(_)
            | FaultKind::HangAtFailover
            | FaultKind::CutAtFailover
            | FaultKind::Cordon
            | FaultKind::FetchFreeze
            | FaultKind::Lag(_)
            | FaultKind::ReplicationFreeze(_) => None,
        }
    }
}

impl Kafka {
    pub(super) fn controller_of(&self, id: BrokerId) -> Option<ControllerId> {
        Some(ControllerId(id.0)).filter(|controller| self.controllers.contains_key(controller))
    }

    pub(super) fn broker_of(&self, id: ControllerId) -> Option<BrokerId> {
        Some(BrokerId(id.0)).filter(|broker| self.brokers.contains_key(broker))
    }

    /// Returns the process that a target names. Combined nodes are represented by their broker.
    pub(super) fn resolve_process(&self, target: FaultTarget) -> FaultTarget {
        let broker = match target {
            FaultTarget::Controller(id) => self.broker_of(id),
            FaultTarget::Broker(_) => None,
        };
        broker.map_or(target, FaultTarget::Broker)
    }

    pub(super) fn apply_fault_to_controller(&mut self, kind: FaultKind, target: FaultTarget) {
        let Some((id, effect)) = self.controller_effect(kind, target) else {
            return;
        };

        match effect {
            ControllerEffect::Killed => {
                self.end_controller(id, timing::QUORUM_FETCH_TIMEOUT, timing::QUORUM_ELECTION)
            }
            ControllerEffect::Stopped => self.stop_controller(id),
            ControllerEffect::ShutDown => {}
            ControllerEffect::LinkOrDisk => {
                self.update_quorum(timing::QUORUM_FETCH_TIMEOUT, timing::QUORUM_ELECTION)
            }
        }
    }

    pub(super) fn heal_fault_of_controller(&mut self, kind: FaultKind, target: FaultTarget) {
        let Some((id, effect)) = self.controller_effect(kind, target) else {
            return;
        };
        match effect {
            ControllerEffect::Killed | ControllerEffect::ShutDown => self.start_controller(id),
            ControllerEffect::Stopped => self.continue_controller(id),
            ControllerEffect::LinkOrDisk => {
                self.update_quorum(Duration::ZERO, timing::QUORUM_ELECTION)
            }
        }
    }

    fn controller_effect(
        &self,
        kind: FaultKind,
        target: FaultTarget,
    ) -> Option<(ControllerId, ControllerEffect)> {
        let FaultTarget::Broker(id) = target else {
            return None;
        };
        self.controller_of(id)
            .zip(ControllerEffect::from_broker_fault(kind))
    }

    /// Returns whether a controller can vote and be elected.
    ///
    /// On a combined node, broker and controller read the same log. If the broker cannot read it,
    /// the controller cannot follow the quorum.
    pub(super) fn can_vote(&self, id: ControllerId) -> bool {
        let follows = self.controllers.get(&id).is_some_and(|controller| {
            controller.process == ProcessState::Running && controller.following_since.is_some()
        });
        let fetches = |broker| {
            !self.metadata_log_hangs(broker)
                && self.link_to_active_controller(broker) == Connectivity::Open
        };
        follows && self.broker_of(id).is_none_or(fetches)
    }

    /// Returns the state of a broker's connection to the active controller. Within one process, it
    /// cannot be cut.
    pub(super) fn link_to_active_controller(&self, id: BrokerId) -> Connectivity {
        if self.active_controller.is_some() && self.active_controller == self.controller_of(id) {
            return Connectivity::Open;
        }

        // On a combined node, the thread that writes the metadata log also learns about controller
        // elections. If that log hangs, the broker keeps asking the previous active controller.
        let missed_election = |broker: &&Broker| {
            self.metadata_log_hangs(id) && broker.last_metadata_fetch < self.controller_active_since
        };
        match self.brokers.get(&id) {
            Some(broker) if missed_election(&broker) => Connectivity::Frozen(Direction::Both),
            Some(broker) => broker.controller_link,
            None => Connectivity::Open,
        }
    }

    /// Returns whether a broker's process is stuck in the metadata log because of a faulty disk.
    ///
    /// A broker does not flush this log, so it notices a stalled device only when the file system
    /// blocks. A voter flushes each record, so it notices within 0.5 s.
    pub(super) fn metadata_log_hangs(&self, id: BrokerId) -> bool {
        match self.brokers.get(&id).map(|broker| broker.disk) {
            Some(DiskState::Blocked) => true,
            Some(DiskState::Stalling) => self.controller_of(id).is_some(),
            Some(DiskState::Healthy) | None => false,
        }
    }

    /// Returns the broker whose disk blocks this controller. Quorum requests and reads of the
    /// metadata log then have to wait.
    pub(super) fn blocked_by_disk_of(&self, id: ControllerId) -> Option<BrokerId> {
        self.broker_of(id)
            .filter(|broker| self.metadata_log_hangs(*broker))
    }

    /// Returns a voter's position as the active controller knows it. For a separate controller that
    /// takes part in the quorum, this is `caught_up`.
    ///
    /// Returns `None` if the voter has not fetched since the last election, such as a former active
    /// controller that is dead or stopped.
    pub(super) fn voter_position(
        &self,
        id: ControllerId,
        caught_up: FetchPosition,
    ) -> Option<FetchPosition> {
        let active_for = self.now.since(self.controller_active_since);
        match self.broker_of(id) {
            Some(broker) => self
                .metadata_position(broker)
                .filter(|position| position.fetched_ago <= active_for),
            None => self.can_vote(id).then_some(caught_up),
        }
    }
}
