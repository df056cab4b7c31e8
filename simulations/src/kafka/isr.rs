//! Changes of the ISR: a leader removes lagging followers, adds those that have caught up, and asks
//! the controller to record it.

use std::sync::Arc;
use std::time::Duration;

use super::events::BrokerTask;
use super::partition_change::{PartitionChange, PartitionState};
use super::state::{Connectivity, DiskState, FetchState, Partition, PartitionIndex};
use super::{Kafka, timing};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;

impl Partition {
    /// Returns the ISR members that have lagged for too long. If the leader has no newer records, a
    /// silent follower does not lag.
    fn lagging_followers(
        &self,
        leader: BrokerId,
        lag_max: Duration,
        now: Timestamp,
    ) -> Vec<BrokerId> {
        let Some(own) = self.replica(leader) else {
            return Vec::new();
        };
        let Some(leading) = own.leader_state.as_ref() else {
            return Vec::new();
        };

        let lags = |member: &BrokerId| match self.replica(*member) {
            Some(follower) => {
                // Compare the contents too: a former leader's log can be as long as this leader's,
                // but hold different records.
                follower.fetch_state != FetchState::CaughtUp
                    && (follower.log.end() != own.log.end()
                        || follower.log.common_records(&own.log) < own.log.end())
                    && follower
                        .caught_up_at
                        .is_none_or(|at| now.since(at) > lag_max)
            }
            // The follower's broker has not created this replica yet. Its lag counts from the
            // election of the leader.
            None => own.log.end() != 0 && own.caught_up_at.is_none_or(|at| now.since(at) > lag_max),
        };

        leading
            .isr
            .iter()
            .filter(|member| **member != leader && lags(member))
            .copied()
            .collect()
    }
}

impl Kafka {
    pub(super) fn request_isr_change(&mut self, index: PartitionIndex, leader: BrokerId) {
        let Some(broker) = self.brokers.get_mut(&leader) else {
            return;
        };
        let first = broker.pending_isr_changes.is_empty();
        broker.pending_isr_changes.insert(index);
        if first {
            self.schedule_isr_changes(leader);
        }
    }

    pub(super) fn schedule_isr_changes(&mut self, leader: BrokerId) {
        let at = self.random_time((leader, "ISR"), timing::ISR_CHANGE_REQUEST);
        self.schedule_broker_task(at, leader, BrokerTask::SendIsrChanges);
    }

    /// Sends the leader's ISR changes to the controller, or keeps them until that is possible.
    pub(super) fn send_isr_changes(&mut self, id: BrokerId) {
        let Some(broker) = self.brokers.get(&id) else {
            return;
        };

        let blocked = self.link_to_active_controller(id) != Connectivity::Open
            || broker.disk == DiskState::Blocked
            || !broker.is_serving();
        if blocked
            || self.working_controller().is_none()
            || self
                .registrations
                .get(&id)
                .map(|registration| registration.epoch)
                != broker.epoch
        {
            return;
        }

        // Append the clients' writes up to now before the pending ISR changes are taken. While a
        // change is pending, no throttle holds back the follower that is about to join.
        for index in broker.pending_isr_changes.clone() {
            self.append_writes_until_now(index);
        }

        let indexes = self
            .brokers
            .get_mut(&id)
            .map(|broker| std::mem::take(&mut broker.pending_isr_changes))
            .unwrap_or_default();
        let mut changes = Vec::new();
        for index in indexes {
            if let Some(state) = self.next_isr_state(index, id) {
                changes.push((index, state));
            }
        }

        if changes.is_empty() {
            return;
        }

        let indexes: Vec<PartitionIndex> = changes.iter().map(|(index, _)| *index).collect();
        self.append_changes(changes, 0);
        // The leader learns the result from the response, before it reads the metadata log.
        for index in indexes {
            let Some(state) = self
                .partition(index)
                .map(|partition| Arc::clone(&partition.state))
            else {
                continue;
            };
            let leading = self.leader_state_mut(index, id);
            if let Some(leading) = leading.filter(|leading| leading.epoch == state.leader_epoch) {
                leading.update_isr(&state);
            }
            self.advance_high_watermark(index, id);
        }
    }

    /// Returns the state after a leader's request for another ISR, or `None` if the controller
    /// refuses it or nothing changes.
    fn next_isr_state(&self, index: PartitionIndex, id: BrokerId) -> Option<PartitionState> {
        let partition = self.existing_partition(index)?;
        let leader_replica = partition.replica(id)?;
        let leading = leader_replica.leader_state.as_ref()?;
        let state = &partition.state;
        if state.leader != Some(id) || state.leader_epoch != leading.epoch {
            return None;
        }

        let lagging = partition.lagging_followers(id, self.settings.replica_lag_max, self.now);
        let eligible = |member: &BrokerId| self.is_active(*member);
        let joins = |member: &BrokerId| {
            let caught_up = partition
                .replica(*member)
                .is_some_and(|replica| replica.is_caught_up_with(id, leader_replica));
            !state.isr.contains(member) && caught_up && eligible(member)
        };
        let stays = state.isr.iter().filter(|member| !lagging.contains(member));
        let isr: Vec<BrokerId> = stays
            .chain(state.replicas.iter().filter(|member| joins(member)))
            .copied()
            .collect();

        if isr.iter().any(|member| !eligible(member)) {
            // INELIGIBLE_REPLICA: the leader asks again when it has newer metadata.
            return None;
        }

        PartitionChange::new(self, partition).with_isr(isr).build()
    }

    /// Lets leaders know that this unfenced broker has caught up and can join their ISR.
    pub(super) fn announce_caught_up(&mut self, id: BrokerId) {
        for index in self.hosted(id) {
            let Some(partition) = self.partition(index) else {
                continue;
            };

            let Some(follower) = partition
                .replica(id)
                .filter(|replica| replica.fetch_state == FetchState::CaughtUp)
            else {
                continue;
            };

            let Some(source) = partition.fetch_source(follower) else {
                continue;
            };

            let outside_isr = source
                .leader_state
                .as_ref()
                .is_some_and(|leading| !leading.isr.contains(&id));
            let leader = source.broker;
            if outside_isr {
                self.request_isr_change(index, leader);
            }
        }
    }

    pub(super) fn lag_check_interval(&self) -> Duration {
        self.settings.replica_lag_max / timing::CHECKS_PER_REPLICA_LAG
    }

    pub(super) fn check_follower_lag(&mut self, id: BrokerId) {
        self.schedule_broker_task(
            self.now.plus(self.lag_check_interval()),
            id,
            BrokerTask::CheckFollowerLag,
        );
        let blocked = |broker: &super::state::Broker| {
            broker.disk == DiskState::Blocked || !broker.is_serving()
        };
        if self.brokers.get(&id).is_none_or(blocked) {
            return;
        }

        let now = self.now;
        let lag_max = self.settings.replica_lag_max;
        for index in self.hosted(id) {
            // Skip partitions in which all ISR members fetch. None of them can lag, so the clients'
            // steady writes need not be appended.
            if !self.leads(index, id)
                || self
                    .partition(index)
                    .is_some_and(|partition| partition.in_sync_end(id).is_some())
            {
                continue;
            }

            self.append_writes_until_now(index);
            let lagging = self
                .partition(index)
                .map(|partition| partition.lagging_followers(id, lag_max, now));
            if lagging.is_some_and(|lagging| !lagging.is_empty()) {
                self.request_isr_change(index, id);
            }
        }
    }
}
