//! Broker registrations: registration, heartbeats, fencing, controlled shutdown and unregistration.

use std::time::Duration;

use super::events::BrokerTask;
use super::partition_change::{PartitionChange, PartitionState};
use super::spec::Version;
use super::state::{
    BrokerPhase, BrokerRegistration, Connectivity, ControlledShutdown, DiskState, FenceState,
    IncarnationId, PartitionIndex, Shutdown,
};
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerEpoch, BrokerId};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IsrRemoval {
    /// The broker is fenced or shuts down cleanly.
    Fenced,
    /// The broker has returned after an unclean shutdown, so records may be missing from its log.
    UncleanShutdown,
    Unregistered,
}

impl Kafka {
    pub(super) fn existing_partitions(&self) -> Vec<PartitionIndex> {
        let there = |(at, partition): (usize, &super::state::Partition)| {
            partition.exists.then_some(PartitionIndex(at))
        };
        self.partitions
            .iter()
            .enumerate()
            .filter_map(there)
            .collect()
    }

    pub(super) fn register(&mut self, id: BrokerId, attempt: u32) {
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };

        if broker.disk == DiskState::Blocked {
            // A broker with a blocked disk hangs while it reads its logs.
            let again = self.now.plus(timing::NO_OP_INTERVAL);
            return self.schedule_broker_task(again, id, BrokerTask::Register(attempt));
        }

        if broker.phase != BrokerPhase::Starting {
            return;
        }

        let incarnation = broker.incarnation;
        let unclean = broker.last_shutdown == Shutdown::Unclean;
        let connected = self.link_to_active_controller(id) == Connectivity::Open;
        if !connected
            || self.working_controller().is_none()
            || self.has_duplicate_session(id, incarnation)
        {
            let again = self.now.plus(self.register_backoff(attempt));
            return self.schedule_broker_task(
                again,
                id,
                BrokerTask::Register(attempt.saturating_add(1)),
            );
        }

        let removes_from_elr = self.version != Version::V3_9 && self.settings.elr;
        // Registration fences the broker. If its old registration was not fenced yet, this removes
        // it from every ISR.
        let unfenced = self
            .registrations
            .get(&id)
            .is_some_and(|registration| registration.fence == FenceState::Unfenced);
        let changes = match (unclean && removes_from_elr, unfenced) {
            (true, _) => self.changes_without(id, IsrRemoval::UncleanShutdown),
            (false, true) => self.changes_without(id, IsrRemoval::Fenced),
            (false, false) => Vec::new(),
        };

        self.save_stale_views();
        let epoch = BrokerEpoch(i64::try_from(self.metadata_log_end_offset).unwrap_or(i64::MAX));
        let registration = BrokerRegistration {
            epoch,
            incarnation,
            fence: FenceState::Fenced,
            shutdown: ControlledShutdown::NotRequested,
            last_heartbeat: self.now,
            metadata_read_to: 0,
        };

        self.registrations.insert(id, registration);
        self.append_changes(changes, 1);
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.epoch = Some(epoch);
            broker.phase = BrokerPhase::CatchingUp;
        }

        self.update_metadata_reading(id, timing::RESUME_DELAY);
        let at = self.random_time((id, "start"), timing::METADATA_LOAD);
        self.schedule_broker_task(at, id, BrokerTask::FinishStartup);
    }

    fn register_backoff(&self, attempt: u32) -> Duration {
        match self.version {
            Version::V3_9 | Version::V4_0 => {
                let backoff =
                    timing::REGISTER_BACKOFF.saturating_mul(2_u32.saturating_pow(attempt));
                backoff.min(self.settings.session_timeout)
            }
            Version::V4_1 | Version::V4_2 | Version::V4_3 | Version::V4_4 | Version::Next => {
                self.settings.heartbeat_interval
            }
        }
    }

    /// Returns whether the controller still has a session of an earlier process of this broker
    /// (`DUPLICATE_BROKER_REGISTRATION`). In 3.9, a fenced broker has no session.
    fn has_duplicate_session(&self, id: BrokerId, incarnation: IncarnationId) -> bool {
        let Some(registration) = self
            .registrations
            .get(&id)
            .filter(|registration| registration.incarnation != incarnation)
        else {
            return false;
        };

        let active = self.now
            < registration
                .last_heartbeat
                .plus(self.settings.session_timeout);
        match self.version {
            Version::V3_9 => active && registration.fence == FenceState::Unfenced,
            _ => active,
        }
    }

    /// Ends the startup of a broker that has read the metadata log. It now knows which partitions
    /// it hosts, and opens its listeners.
    pub(super) fn finish_startup(&mut self, id: BrokerId) {
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };
        if broker.reading_metadata_since.is_none() {
            let again = self.now.plus(timing::NO_OP_INTERVAL);
            return self.schedule_broker_task(again, id, BrokerTask::FinishStartup);
        }

        broker.phase = BrokerPhase::Serving;
        broker.unapplied_metadata.clear();
        broker.last_shutdown = Shutdown::Unclean;
        self.drop_stale_view(id);
        for index in self.hosted(id) {
            let kept = self
                .existing_partition(index)
                .is_some_and(|partition| partition.state.replicas.contains(&id));
            if !kept {
                // Kafka renames the directory to `-stray` and does not read it again.
                self.drop_replica(index, id);
            }
        }

        let mut own = Vec::new();
        for index in self.existing_partitions() {
            let Some(state) = self
                .partition(index)
                .map(|partition| std::sync::Arc::clone(&partition.state))
            else {
                continue;
            };
            if state.replicas.contains(&id) {
                self.apply_partition_state(index, id, &state);
                own.push(index);
            }
        }

        self.update_fetching(&own, timing::FIRST_FETCH);
        let first_heartbeat = self.random_time((id, "heartbeat"), timing::HEARTBEAT);
        self.schedule_broker_task(first_heartbeat, id, BrokerTask::SendHeartbeat);
        let interval = (std::time::Duration::ZERO, self.lag_check_interval());
        let first_lag_check = self.random_time((id, "lag check"), interval);
        self.schedule_broker_task(first_lag_check, id, BrokerTask::CheckFollowerLag);
    }

    pub(super) fn send_heartbeat(&mut self, id: BrokerId) {
        let interval = self.settings.heartbeat_interval;
        let controller_works = self.working_controller().is_some();
        let link = self.link_to_active_controller(id);
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };
        if broker.phase != BrokerPhase::Serving {
            return;
        }

        let received = controller_works && link.delivers_requests();
        if received {
            broker.is_cordoned = broker.wants_cordon;
        }
        if !received || !link.delivers_responses() {
            broker.heartbeat_overdue = true;
        } else {
            let next = self.now.plus(interval);
            self.schedule_broker_task(next, id, BrokerTask::SendHeartbeat);
        }

        if received {
            self.receive_heartbeat(id);
        }
    }

    /// Changes `cordoned.log.dirs`. The controller learns of it only from the broker's heartbeats
    /// (KIP-1066), so nothing changes while the broker is dead. In the model, a live broker tells
    /// the controller at once.
    pub(super) fn set_cordon(&mut self, id: BrokerId, is_wanted: bool) {
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };

        broker.wants_cordon = is_wanted;
        if broker.has_started() {
            broker.is_cordoned = is_wanted;
        }
    }

    fn receive_heartbeat(&mut self, id: BrokerId) {
        let now = self.now;
        let epoch = self.brokers.get(&id).and_then(|broker| broker.epoch);
        let read_to = self
            .metadata_position(id)
            .map_or(0, |position| position.log_end_offset.0);

        // The heartbeat must have the registered broker epoch. Otherwise Kafka responds with
        // STALE_BROKER_EPOCH, and the broker keeps trying.
        let Some(registration) = self
            .registrations
            .get_mut(&id)
            .filter(|registration| Some(registration.epoch) == epoch)
        else {
            return;
        };

        registration.last_heartbeat = now;
        registration.metadata_read_to = read_to;
        let registered_at = u64::try_from(registration.epoch.0).unwrap_or(0);
        if registration.fence == FenceState::Fenced
            && registration.shutdown == ControlledShutdown::NotRequested
            && registered_at < read_to
        {
            self.unfence(id);
        }
    }

    fn unfence(&mut self, id: BrokerId) {
        self.save_stale_views();
        if let Some(registration) = self.registrations.get_mut(&id) {
            registration.fence = FenceState::Unfenced;
        }

        let mut changes = Vec::new();
        for index in self.existing_partitions() {
            let Some(partition) = self
                .partition(index)
                .filter(|partition| partition.state.leader.is_none())
            else {
                continue;
            };
            let change = PartitionChange::new(self, partition).electing(self.automatic_election());
            changes.extend(change.build().map(|state| (index, state)));
        }

        self.append_changes(changes, 1);
        let shown = self.random_time((id, "fetch"), timing::ISR_EXPANSION);
        self.schedule_broker_task(shown, id, BrokerTask::AnnounceCaughtUp);
    }

    /// Fences a broker and returns the number of changed partitions.
    pub(super) fn fence(&mut self, id: BrokerId) -> usize {
        self.save_stale_views();
        let Some(registration) = self.registrations.get_mut(&id) else {
            return 0;
        };
        registration.fence = FenceState::Fenced;
        let changes = self.changes_without(id, IsrRemoval::Fenced);
        let records = changes.len();
        self.append_changes(changes, 1);
        records
    }

    /// Executes a heartbeat with `WantFence`. Returns the number of changed partitions, or `None`
    /// if the epoch is wrong.
    ///
    /// As in 4.x, this heartbeat renews the session, so a restarted broker has to wait for its end.
    pub(super) fn fence_by_heartbeat(&mut self, id: BrokerId, epoch: BrokerEpoch) -> Option<usize> {
        self.save_stale_views();
        let now = self.now;
        let registration = self
            .registrations
            .get_mut(&id)
            .filter(|registration| registration.epoch == epoch)?;
        registration.last_heartbeat = now;
        Some(if registration.fence == FenceState::Fenced {
            0
        } else {
            self.fence(id)
        })
    }

    pub(super) fn unregister(&mut self, id: BrokerId) -> Option<usize> {
        self.registrations.get(&id)?;
        self.save_stale_views();
        let changes = self.changes_without(id, IsrRemoval::Unregistered);
        self.registrations.remove(&id);
        let records = changes.len();
        self.append_changes(changes, 1);
        Some(records)
    }

    /// Returns the new state of every partition whose ISR contains the broker, with the broker
    /// removed. Unless the reason is a fence, this includes partitions whose ELR contains the
    /// broker.
    pub(super) fn changes_without(
        &self,
        id: BrokerId,
        reason: IsrRemoval,
    ) -> Vec<(PartitionIndex, PartitionState)> {
        let mut changes = Vec::new();
        for index in self.existing_partitions() {
            let Some(partition) = self.partition(index) else {
                continue;
            };

            let state = &partition.state;
            let eligible = reason != IsrRemoval::Fenced && state.elr.contains(&id);
            if !state.isr.contains(&id) && !eligible {
                continue;
            }

            let change = PartitionChange::new(self, partition).electing(self.automatic_election());
            let change = match reason {
                // An unregistered broker stays in the ELR if the ISR is below its minimum, and can
                // lead when it returns.
                IsrRemoval::Fenced | IsrRemoval::Unregistered => change.without(id),
                IsrRemoval::UncleanShutdown => change.after_unclean_shutdown_of(id),
            };
            changes.extend(change.build().map(|state| (index, state)));
        }

        changes
    }

    /// Asks the controller whether a broker in controlled shutdown may exit. It may once all active
    /// brokers have read the metadata records that move its leaderships away.
    pub(super) fn request_shutdown(&mut self, id: BrokerId) {
        let again = self.now.plus(self.settings.heartbeat_interval);
        let Some(broker) = self.brokers.get(&id) else {
            return;
        };

        let link = self.link_to_active_controller(id);
        let epoch = broker.epoch;
        if link != Connectivity::Open || self.working_controller().is_none() {
            return self.schedule_broker_task(again, id, BrokerTask::RequestShutdown);
        }

        self.save_stale_views();
        let now = self.now;
        let Some(registration) = self
            .registrations
            .get_mut(&id)
            .filter(|registration| Some(registration.epoch) == epoch)
        else {
            // An unregistered broker never gets permission.
            return self.schedule_broker_task(again, id, BrokerTask::RequestShutdown);
        };

        registration.last_heartbeat = now;
        if registration.shutdown == ControlledShutdown::NotRequested {
            registration.shutdown = ControlledShutdown::RequestedAt(self.metadata_log_end_offset);
            let fenced = registration.fence == FenceState::Fenced;
            let changes = if fenced {
                Vec::new()
            } else {
                self.changes_without(id, IsrRemoval::Fenced)
            };
            self.append_changes(changes, 1);
            let end = self.metadata_log_end_offset;
            if let Some(registration) = self.registrations.get_mut(&id) {
                registration.shutdown = ControlledShutdown::RequestedAt(end);
            }

            return self.schedule_broker_task(
                now.plus(timing::SHUTDOWN_RETRY),
                id,
                BrokerTask::RequestShutdown,
            );
        }

        let ControlledShutdown::RequestedAt(end) = registration.shutdown else {
            return;
        };

        if self
            .registrations
            .values()
            .any(|registration| registration.is_active() && registration.metadata_read_to < end)
        {
            return self.schedule_broker_task(again, id, BrokerTask::RequestShutdown);
        }

        if let Some(registration) = self.registrations.get_mut(&id) {
            registration.fence = FenceState::Fenced;
        }

        self.append_changes(Vec::new(), 1);
        let exit = self.random_time((id, "exit"), timing::PROCESS_EXIT);
        self.schedule_broker_task(exit, id, BrokerTask::Exit);
    }
}
