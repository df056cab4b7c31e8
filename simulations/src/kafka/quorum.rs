//! The controllers: the election of the active one, and its periodic tasks.

use std::time::Duration;

use super::events::{BrokerTask, ControllerTask, ModelEvent, QuorumEpoch};
use super::partition_change::{Election, PartitionChange};
use super::protocol::{Endpoint, FetchPosition, Quorum, Response};
use super::spec::Version;
use super::state::{FenceState, ProcessState};
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerId, ControllerEpoch, ControllerId, Offset};

/// `ReplicationControlManager.MAX_ELECTIONS_PER_IMBALANCE`.
const ELECTIONS_PER_PASS: usize = 1_000;

impl Kafka {
    /// Returns the active controller if it runs and has a majority.
    pub(super) fn working_controller(&self) -> Option<ControllerId> {
        self.active_controller
            .filter(|id| self.can_vote(*id) && self.has_majority())
    }

    fn has_majority(&self) -> bool {
        let voting = self
            .controllers
            .keys()
            .filter(|id| self.can_vote(**id))
            .count();
        self.controllers.len() < voting.saturating_mul(2)
    }

    /// Updates brokers and the quorum after a change in what the controllers can do. If no active
    /// controller works, the others start an election after `delay`.
    pub(super) fn update_quorum(&mut self, delay: Duration, election: timing::Range) {
        let ids: Vec<BrokerId> = self.brokers.keys().copied().collect();
        ids.iter()
            .for_each(|id| self.update_metadata_reading(*id, timing::FIND_CONTROLLER));
        if self.working_controller().is_some() {
            ids.into_iter()
                .for_each(|id| self.send_overdue_requests(id, timing::FIND_CONTROLLER));
            return;
        }
        if !std::mem::replace(&mut self.election_scheduled, true) {
            let at = self.random_time("election", election).plus(delay);
            self.schedule_at(at, ModelEvent::ElectController);
        }
    }

    pub(super) fn elect_controller(&mut self) {
        self.election_scheduled = false;
        if self.working_controller().is_some() {
            return;
        }
        if !self.has_majority() {
            self.active_controller = None;
            return;
        }

        let able: Vec<ControllerId> = self
            .controllers
            .keys()
            .copied()
            .filter(|id| self.can_vote(*id))
            .collect();
        let Some(winner) = self.controller_election_rng.choose(&able).copied() else {
            return;
        };

        self.active_controller = Some(winner);
        self.quorum_epoch = QuorumEpoch(self.quorum_epoch.0.saturating_add(1));
        let now = self.now;
        self.controller_active_since = now;

        // A new active controller does not know the last heartbeats, so it restarts every session.
        self.registrations
            .values_mut()
            .for_each(|registration| registration.last_heartbeat = now);
        self.grow_metadata_log(2);
        self.schedule_controller_tasks();
        self.update_quorum(Duration::ZERO, timing::QUORUM_ELECTION);
    }

    pub(super) fn finish_controller_start(&mut self, id: ControllerId, incarnation: u64) {
        let now = self.now;
        let Some(controller) = self
            .controllers
            .get_mut(&id)
            .filter(|controller| controller.incarnation == incarnation)
        else {
            return;
        };

        match controller.process {
            ProcessState::Running => {
                controller.following_since = Some(now);

                // An active controller that restarts has resigned (`QuorumState.initialize`), even
                // if the others have not elected its successor yet.
                if self.active_controller == Some(id) {
                    self.active_controller = None;
                }
                self.update_quorum(Duration::ZERO, timing::QUORUM_ELECTION);
            }
            ProcessState::Stopped => self.postpone(
                Endpoint::Controller(id),
                ModelEvent::ControllerStarted(id, incarnation),
            ),
            ProcessState::Dead => {}
        }
    }

    /// Sends a broker's overdue heartbeat and ISR changes to the controller.
    pub(super) fn send_overdue_requests(&mut self, id: BrokerId, range: timing::Range) {
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };

        let heartbeat_overdue = std::mem::take(&mut broker.heartbeat_overdue);
        let has_isr_changes = !broker.pending_isr_changes.is_empty();
        if heartbeat_overdue {
            let at = self.random_time((id, "heartbeat"), range);
            self.schedule_broker_task(at, id, BrokerTask::SendHeartbeat);
        }
        if has_isr_changes {
            let at = self.random_time((id, "ISR"), range);
            self.schedule_broker_task(at, id, BrokerTask::SendIsrChanges);
        }
    }

    pub(super) fn write_no_op_record(&mut self) {
        if self.working_controller().is_some() {
            self.grow_metadata_log(1);
        }
        self.schedule_controller_task(timing::NO_OP_INTERVAL, ControllerTask::WriteNoOpRecord);
    }

    pub(super) fn session_check_interval(&self) -> Duration {
        self.settings.session_timeout / timing::CHECKS_PER_SESSION
    }

    /// Fences the broker whose session expired first. Each check fences only one broker.
    pub(super) fn check_sessions(&mut self) {
        let session = self.settings.session_timeout;
        let unfenced = self
            .registrations
            .iter()
            .filter(|(_, registration)| registration.fence == FenceState::Unfenced);
        let oldest = unfenced
            .map(|(id, registration)| (registration.last_heartbeat, *id))
            .min();
        let controller_works = self.working_controller().is_some();
        let expired =
            oldest.filter(|(contact, _)| controller_works && self.now >= contact.plus(session));

        let next = match (expired, self.version, oldest) {
            (Some((_, id)), _, _) => {
                self.fence(id);
                timing::SESSION_RECHECK
            }
            // Kafka 3.9 checks again when the oldest session can expire.
            (None, Version::V3_9, Some((contact, _))) => contact
                .plus(session)
                .since(self.now)
                .max(timing::SESSION_RECHECK),
            (None, _, _) => self.session_check_interval(),
        };

        self.schedule_controller_task(next, ControllerTask::CheckSessions);
    }

    /// Returns leadership to the first replica of each partition (`auto.leader.rebalance.enable`).
    ///
    /// The times are those of 4.x. Kafka 3.9 waits for one interval after a partition has become
    /// imbalanced, so it can be up to one interval later
    /// (`QuorumController.maybeScheduleNextBalancePartitionLeaders`).
    pub(super) fn rebalance_leaders(&mut self) {
        self.schedule_controller_task(
            self.settings.rebalance_interval,
            ControllerTask::RebalanceLeaders,
        );
        if self.working_controller().is_none() {
            return;
        }

        let mut changes = Vec::new();
        for index in self.existing_partitions() {
            let Some(partition) = self.partition(index) else {
                continue;
            };
            if partition.state.leader == partition.state.replicas.first().copied() {
                continue;
            }
            let change = PartitionChange::new(self, partition).electing(Election::Preferred);
            changes.extend(change.build().map(|state| (index, state)));
            if changes.len() >= ELECTIONS_PER_PASS {
                break;
            }
        }

        if !changes.is_empty() {
            self.append_changes(changes, 0);
        }
    }

    /// Returns the kind of election that the controller starts by itself.
    pub(super) fn automatic_election(&self) -> Election {
        if self.settings.unclean_election {
            Election::Unclean
        } else {
            Election::Online
        }
    }

    pub(super) fn describe_quorum(&self, leader: ControllerId) -> Response {
        let known =
            |position: &FetchPosition| position.fetched_ago < timing::OBSERVER_SESSION_TIMEOUT;
        // The broker of a combined node is listed as a voter, not as an observer.
        let observers = self
            .brokers
            .keys()
            .filter(|id| self.controller_of(**id).is_none());
        let brokers =
            observers.filter_map(|id| Some((*id, self.metadata_position(*id).filter(known)?)));
        let caught_up = FetchPosition {
            log_end_offset: Offset(self.metadata_log_end_offset),
            fetched_ago: Duration::ZERO,
        };

        let others = || self.controllers.keys().copied().filter(|id| *id != leader);
        let position = |id| self.voter_position(id, caught_up);
        Response::Quorum(Quorum {
            leader,
            epoch: ControllerEpoch(self.quorum_epoch.0),
            high_watermark: Offset(self.metadata_log_end_offset),
            log_end_offset: Offset(self.metadata_log_end_offset),
            observers: brokers.collect(),
            voters: others()
                .filter_map(|id| Some((id, position(id)?)))
                .collect(),
            silent_voters: others().filter(|id| position(*id).is_none()).collect(),
        })
    }
}
