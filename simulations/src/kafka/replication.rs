//! Replication between leaders and followers, and clients that write at a constant rate.
//!
//! A follower that has caught up gets new records without an event for each fetch.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::events::BrokerTask;
use super::fault::Listener;
use super::partition_change::PartitionState;
use super::protocol::Response;
use super::state::{
    Broker, BrokerPhase, Connectivity, DelayedProduce, DiskState, FetchState, LeaderState,
    LostRange, NetworkPath, Partition, PartitionIndex, ProcessState, Replica,
};
use super::truth::WriteOutage;

use super::spec::LastFetch;
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch};
use tanist_model::basics::time::Timestamp;

impl Broker {
    pub(super) fn is_serving(&self) -> bool {
        self.process == ProcessState::Running
            && matches!(self.phase, BrokerPhase::Serving | BrokerPhase::ShuttingDown)
    }
}

impl Partition {
    /// Returns the offset up to which all ISR members have the leader's log, or `None` if one of
    /// them does not fetch.
    pub(super) fn in_sync_end(&self, leader: BrokerId) -> Option<u64> {
        let leading = self
            .replica(leader)
            .and_then(|replica| Some((replica, replica.leader_state.as_ref()?)));
        let (own, leading) = leading?;
        let mut common = own.log.end();
        for member in leading.isr.iter().filter(|member| **member != leader) {
            let follower = self
                .replica(*member)
                .filter(|follower| follower.is_caught_up_with(leader, own))?;
            common = common.min(follower.log.end());
        }
        Some(common)
    }

    /// Returns the leader's replica, if it leads in the epoch that the follower knows.
    pub(super) fn fetch_source(&self, follower: &Replica) -> Option<&Replica> {
        let leader = follower
            .applied_state
            .leader
            .filter(|leader| *leader != follower.broker)?;
        let leads = |replica: &&Replica| {
            replica
                .leader_state
                .as_ref()
                .is_some_and(|leading| leading.epoch == follower.applied_state.leader_epoch)
        };
        self.replica(leader).filter(leads)
    }
}

impl Replica {
    /// Returns whether this replica follows that leader in its current epoch and has caught up.
    pub(super) fn is_caught_up_with(&self, leader: BrokerId, leaders: &Self) -> bool {
        let epoch = leaders.leader_state.as_ref().map(|leading| leading.epoch);
        self.fetch_state == FetchState::CaughtUp
            && self.applied_state.leader == Some(leader)
            && Some(self.applied_state.leader_epoch) == epoch
    }
}

impl Kafka {
    /// Returns the offset up to which the leader can commit, or `None` if it waits for a follower.
    /// Besides the ISR, it waits for followers that it expects to join.
    pub(super) fn committable_end(&self, partition: &Partition, leader: BrokerId) -> Option<u64> {
        let common = partition.in_sync_end(leader)?;
        self.high_watermark_held_until(partition, leader, self.now)
            .is_none()
            .then_some(common)
    }

    pub(super) fn schedule_replication(&mut self, index: PartitionIndex, leader: BrokerId) {
        let Some(leading) = self.leader_state_mut(index, leader) else {
            return;
        };
        if !std::mem::replace(&mut leading.replication_scheduled, true) {
            let at = self.random_time((leader, index.0), timing::REPLICATE);
            self.schedule_broker_task(at, leader, BrokerTask::ReplicateRecords(index));
        }
    }

    pub(super) fn replicate_records(&mut self, leader: BrokerId, index: PartitionIndex) {
        self.append_writes_until_now(index);
        self.throttle_outside_isr(index, leader);
        let late = self
            .partition(index)
            .map(|partition| self.late_followers(partition, leader))
            .unwrap_or_default();
        if let Some(partition) = self.partition_mut(index) {
            if let Some(leading) = partition
                .replica_mut(leader)
                .and_then(|replica| replica.leader_state.as_mut())
            {
                leading.replication_scheduled = false;
            }
            partition.replicate_to_followers(leader, &late);
        }
        self.advance_high_watermark(index, leader);
    }

    /// Appends to the logs what clients, which write at a constant rate, have written since the
    /// last call. Call this before every change that can start or stop these writes.
    pub(super) fn append_writes_until_now(&mut self, index: PartitionIndex) {
        let now = self.now;
        let Some(partition) = self.partition(index) else {
            return;
        };

        let flow = partition.write_rate;
        let span = now.since(partition.written_until);
        if flow == super::spec::WriteRate::default() || span.is_zero() {
            return;
        }

        let serving = self.writable_leader(partition);
        let deposed = self.deposed_leader(partition);
        let accepts_acks_all =
            serving.is_some_and(|(leader, all)| all || self.accepts_acks_all(partition, leader));
        let late = serving
            .map(|(leader, _)| self.late_followers(partition, leader))
            .unwrap_or_default();
        let has_one_producer = self.waiting_writes.has_one_producer;
        let is_queued = serving.is_some_and(|(leader, _)| self.holds_up_producer(leader));
        let last_fetch = serving
            .map(|(leader, _)| self.last_fetches_from(leader))
            .unwrap_or_default();
        if let Some(deposed) = deposed {
            self.acknowledge_after_election(index, deposed, span);
        }
        let Some(partition) = self.partition_mut(index) else {
            return;
        };

        partition.written_until = now;
        let Some((leader, all)) = serving else { return };
        let committed = if all && !is_queued {
            whole_records(&mut partition.partial_records.0, flow.acks_all_per_s, span)
        } else {
            0
        };
        let acknowledged_by_leader =
            whole_records(&mut partition.partial_records.1, flow.acks_one_per_s, span);

        // A follower can stop fetching after it has replicated the last unacknowledged record. All
        // logs are then equally long, which hides its lag until the clients write one more record.
        let log_end_offset =
            |broker: &BrokerId| partition.replica(*broker).map(|replica| replica.log.end());
        let hides_a_lag = !all
            && !has_one_producer
            && partition.in_sync_end(leader).is_none()
            && partition
                .state
                .isr
                .iter()
                .all(|member| log_end_offset(member) == log_end_offset(&leader));

        let mut last_response = None;
        if let Some(replica) = partition.replica_mut(leader) {
            // Clients have sent one `acks=all` record, which the leader has written. From now on, a
            // follower that does not fetch lags.
            let adds_waiting_record = !all
                && accepts_acks_all
                && flow.acks_all_per_s > 0
                && !is_queued
                && (hides_a_lag || !replica.has_waiting_records());
            let is_first_to_wait =
                adds_waiting_record && replica.high_watermark == replica.log.end();
            replica.log.append(
                committed
                    .saturating_add(acknowledged_by_leader)
                    .saturating_add(u64::from(adds_waiting_record)),
            );
            if is_first_to_wait && !last_fetch.is_empty() {
                last_response = Some(replica.log.clone());
            }
        }

        for follower in last_fetch {
            if let Some(log) = &last_response
                && let Some(replica) = partition.replica_mut(follower)
            {
                replica.log.copy_from(log);
            }
        }

        if !all || !late.is_empty() {
            // The records with `acks=1`. The waiting `acks=all` record comes before them and is not
            // acknowledged.
            self.add_unreplicated(index, leader, acknowledged_by_leader);
        }

        self.throttle_outside_isr(index, leader);
        let Some(partition) = self.partition_mut(index) else {
            return;
        };

        partition.replicate_to_followers(leader, &late);
        if all {
            let (Some(end), Some(replica)) =
                (partition.in_sync_end(leader), partition.replica_mut(leader))
            else {
                return;
            };
            replica.high_watermark = end;
            partition.forget_replicated(leader);
            if committed > 0 {
                let Some(log) = partition.replica(leader).map(|replica| replica.log.clone()) else {
                    return;
                };
                self.note_acknowledged(index, &log, end);
            }
        }
    }

    /// Returns whether the only producer waits for a response from this leader, because one of its
    /// partitions has a record that cannot be committed.
    fn holds_up_producer(&self, leader: BrokerId) -> bool {
        if !self.waiting_writes.has_one_producer {
            return false;
        }

        self.hosted(leader).into_iter().any(|index| {
            self.partition(index).is_some_and(|partition| {
                let own = partition.replica(leader);
                partition.write_rate.acks_all_per_s > 0
                    && self.leads(index, leader)
                    && self.accepts_acks_all(partition, leader)
                    && self.committable_end(partition, leader).is_none()
                    && own.is_some_and(|own| own.high_watermark < own.log.end())
            })
        })
    }

    /// Returns the followers that get one more response from this leader, although either is cut off.
    fn last_fetches_from(&self, leader: BrokerId) -> Vec<BrokerId> {
        let mut followers = match self.waiting_writes.last_fetch {
            LastFetch::None => return Vec::new(),
            LastFetch::Of(follower) => vec![follower],
            LastFetch::All => self.brokers.keys().copied().collect(),
        };

        let own = self.brokers.get(&leader);
        let is_cut_off = own.is_some_and(|own| own.replication_frozen.is_some());
        followers.retain(|follower| {
            let other = self.brokers.get(follower);
            *follower != leader
                && (is_cut_off || other.is_some_and(|other| other.is_fetching_frozen))
        });
        followers
    }

    /// Returns the offset up to which records are acknowledged with `acks=all` by now. Includes
    /// records that `append_writes_until_now` has not added to the log yet.
    pub(super) fn committed_by_now(&self, partition: &Partition) -> u64 {
        let known = partition.acknowledged_log.end();
        let Some((leader, true)) = self.writable_leader(partition) else {
            return known;
        };

        let mut carried = partition.partial_records.0;
        let flowed = whole_records(
            &mut carried,
            partition.write_rate.acks_all_per_s,
            self.now.since(partition.written_until),
        );
        let log_end_offset = partition
            .replica(leader)
            .map_or(0, |replica| replica.log.end());
        if flowed == 0
            || self.holds_up_producer(leader)
            || !self.late_followers(partition, leader).is_empty()
        {
            known
        } else {
            known.max(log_end_offset.saturating_add(flowed))
        }
    }

    /// Returns the leader if it accepts records from clients, and whether it accepts `acks=all`.
    pub(super) fn writable_leader(&self, partition: &Partition) -> Option<(BrokerId, bool)> {
        self.writable_leader_via(Listener::Clients, partition)
    }

    pub(super) fn writable_leader_via(
        &self,
        listener: Listener,
        partition: &Partition,
    ) -> Option<(BrokerId, bool)> {
        let leader = self.working_leader(listener, partition)?;
        Some((
            leader,
            self.accepts_acks_all(partition, leader)
                && self.committable_end(partition, leader).is_some(),
        ))
    }

    /// Returns how writes would fail at the given time if no other event happens before, or
    /// `None` if all would succeed.
    pub(super) fn write_outage(&self, partition: &Partition, at: Timestamp) -> Option<WriteOutage> {
        let outage = |until| {
            Some(WriteOutage {
                partition: partition.id,
                has_leader: self.acting_leader(Listener::Clients, partition).is_some(),
                until,
            })
        };
        let Some(leader) = self.working_leader(Listener::Clients, partition) else {
            return outage(None);
        };
        if !self.accepts_acks_all(partition, leader) || partition.in_sync_end(leader).is_none() {
            return outage(None);
        }

        let until = self
            .high_watermark_held_until(partition, leader, at)
            .or_else(|| self.stalled_by_lag_until(partition, leader, at))?;
        outage(Some(until))
    }

    fn working_leader(&self, listener: Listener, partition: &Partition) -> Option<BrokerId> {
        let (leader, epoch) = self.acting_leader(listener, partition)?;
        (epoch == partition.state.leader_epoch).then_some(leader)
    }

    /// Returns the elected leader if it is reachable and knows that it leads, with its epoch.
    fn acting_leader(
        &self,
        listener: Listener,
        partition: &Partition,
    ) -> Option<(BrokerId, LeaderEpoch)> {
        let leader = partition.state.leader?;
        let epoch = self.acting_epoch(listener, partition, leader)?;
        Some((leader, epoch))
    }

    /// Returns a replaced leader that still takes records from its connected clients, because it
    /// does not read the metadata log. The model ignores the short time that a healthy leader needs
    /// to learn of its replacement.
    pub(super) fn deposed_leader(&self, partition: &Partition) -> Option<BrokerId> {
        partition
            .replicas
            .iter()
            .filter(|replica| replica.leader_state.is_some())
            .map(|replica| replica.broker)
            .filter(|id| partition.state.leader.is_some_and(|leader| leader != *id))
            .find(|id| {
                self.truth().not_reading_metadata_for(*id).is_some()
                    && self
                        .acting_epoch(Listener::Clients, partition, *id)
                        .is_some()
            })
    }

    /// Returns the epoch in which a broker believes that it leads, if it is reachable and works.
    fn acting_epoch(
        &self,
        listener: Listener,
        partition: &Partition,
        leader: BrokerId,
    ) -> Option<LeaderEpoch> {
        let link = self
            .network_paths
            .get(&NetworkPath::Broker(leader, listener))
            .map_or(Connectivity::Open, |path| path.connectivity);
        let works = |broker: &&Broker| broker.is_serving() && broker.disk != DiskState::Blocked;
        self.brokers.get(&leader).filter(works)?;
        let leading = partition.replica(leader)?.leader_state.as_ref()?;

        (link == Connectivity::Open).then_some(leading.epoch)
    }

    /// Returns whether the ISR that the leader knows is large enough.
    pub(super) fn accepts_acks_all(&self, partition: &Partition, leader: BrokerId) -> bool {
        let Some(replica) = partition.replica(leader) else {
            return false;
        };
        let needed = replica.applied_state.min_isr(self.min_isr(partition));
        replica
            .leader_state
            .as_ref()
            .is_some_and(|leading| leading.isr.len() >= needed)
    }

    pub(super) fn apply_partition_state(
        &mut self,
        index: PartitionIndex,
        id: BrokerId,
        state: &Arc<PartitionState>,
    ) {
        self.append_writes_until_now(index);
        let hosts = self
            .partition(index)
            .is_some_and(|partition| partition.replica(id).is_some());
        if !state.replicas.contains(&id) {
            if hosts {
                self.drop_replica(index, id);
            }
            return;
        }

        if !hosts {
            self.add_replica(index, id, state);
        }
        if state.leader == Some(id) {
            return self.become_leader(index, id, state);
        }

        let now = self.now;
        let Some(replica) = self.replica_mut(index, id) else {
            return;
        };

        if replica.applied_state.leader_epoch != state.leader_epoch
            || replica.leader_state.is_some()
        {
            replica.stop_fetching(now);
        }

        replica.applied_state = Arc::clone(state);
        let waiting = replica
            .leader_state
            .take()
            .map(|leading| leading.delayed_produces)
            .unwrap_or_default();
        self.reject_produces(waiting);
    }

    /// Makes a broker the leader, or updates the ISR that it knows if it already leads in this
    /// epoch.
    pub(super) fn become_leader(
        &mut self,
        index: PartitionIndex,
        id: BrokerId,
        state: &Arc<PartitionState>,
    ) {
        let now = self.now;
        let Some(partition) = self.partition_mut(index) else {
            return;
        };
        let Some(replica) = partition.replica_mut(id) else {
            return;
        };

        replica.applied_state = Arc::clone(state);
        match replica
            .leader_state
            .as_mut()
            .filter(|leading| leading.epoch == state.leader_epoch)
        {
            Some(leading) => leading.update_isr(state),
            None => {
                let before = replica.leader_state.take();
                replica.fetch_state = FetchState::Idle;
                replica.log.begin_epoch(state.leader_epoch);
                let epoch = state.leader_epoch;
                replica.leader_state = Some(Box::new(LeaderState::new(state)));
                let log = replica.log.clone();

                // The lag of each follower is measured anew (`Partition.resetReplicaState`).
                let since = |id: BrokerId| state.isr.contains(&id).then_some(now);
                partition
                    .replicas
                    .iter_mut()
                    .for_each(|replica| replica.caught_up_at = since(replica.broker));
                let common = partition.acknowledged_log.common_records(&log);
                let acked = partition.acknowledged_log.end();
                let id = partition.id;

                if common < acked && partition.state.leader_epoch == epoch {
                    partition.acknowledged_log = partition.acknowledged_log.truncated(common);
                    self.lost_ranges.push(LostRange {
                        partition: id,
                        from: common,
                        to: acked,
                        at: now,
                    });
                }

                self.count_lost_unreplicated(index, epoch, &log);
                self.reject_produces(
                    before
                        .map(|before| before.delayed_produces)
                        .unwrap_or_default(),
                );
            }
        }

        self.advance_high_watermark(index, id);
        self.check_isr_expansion(index, id);
    }

    /// Asks for an ISR change if a follower outside the ISR has caught up. It may have done so
    /// before the leader learned that it had left the ISR. In Kafka, its next fetch shows this.
    fn check_isr_expansion(&mut self, index: PartitionIndex, leader: BrokerId) {
        let Some(partition) = self.partition(index) else {
            return;
        };
        let Some(own) = partition.replica(leader) else {
            return;
        };

        let mut caught_up = partition
            .replicas
            .iter()
            .filter(|replica| replica.is_caught_up_with(leader, own));
        if caught_up.any(|replica| !partition.has_in_isr(leader, replica.broker)) {
            self.request_isr_change(index, leader);
        }
    }

    pub(super) fn drop_replica(&mut self, index: PartitionIndex, id: BrokerId) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.hosted.remove(&index);
            broker.pending_isr_changes.remove(&index);
        }
        let Some(partition) = self.partitions.get_mut(index.0) else {
            return;
        };

        let Some(at) = partition
            .replicas
            .iter()
            .position(|replica| replica.broker == id)
        else {
            return;
        };

        let replica = partition.replicas.remove(at);
        self.reject_produces(
            replica
                .leader_state
                .map(|leading| leading.delayed_produces)
                .unwrap_or_default(),
        );
    }

    fn reject_produces(&mut self, waiting: Vec<DelayedProduce>) {
        for waiting in waiting {
            self.respond(
                waiting.socket,
                Response::Error(ResponseError::NotLeaderOrFollower),
                timing::PING_WORK,
            );
        }
    }

    pub(super) fn append_all_writes_until_now(&mut self, indexes: &[PartitionIndex]) {
        indexes
            .iter()
            .for_each(|index| self.append_writes_until_now(*index));
    }
}

impl LeaderState {
    fn new(state: &PartitionState) -> Self {
        let epoch = state.leader_epoch;
        let partition_epoch = state.partition_epoch;
        Self {
            epoch,
            partition_epoch,
            isr: state.isr.clone(),
            delayed_produces: Vec::new(),
            replication_scheduled: false,
        }
    }

    /// Updates the ISR, unless the change is older than the one that the leader knows.
    pub(super) fn update_isr(&mut self, state: &PartitionState) {
        if self.partition_epoch <= state.partition_epoch {
            self.partition_epoch = state.partition_epoch;
            self.isr.clone_from(&state.isr);
        }
    }
}

impl Replica {
    /// Returns whether this leader has written records that not all ISR members have. The records
    /// of earlier leaders do not count, because a new leader learns only from the first fetches how
    /// many of them are replicated.
    fn has_waiting_records(&self) -> bool {
        let end = self.log.end();
        let epoch = self.leader_state.as_ref().map(|leading| leading.epoch);
        self.high_watermark < end && self.log.epoch_at(end.saturating_sub(1)) == epoch
    }

    pub(super) fn stop_fetching(&mut self, now: Timestamp) {
        if self.fetch_state == FetchState::CaughtUp {
            self.caught_up_at = Some(now);
        }
        self.fetch_state = FetchState::Idle;
    }
}

impl Partition {
    /// Replicates the leader's new records to the followers that have caught up, except the late
    /// ones.
    fn replicate_to_followers(&mut self, leader: BrokerId, late: &[BrokerId]) {
        let Some(at) = self
            .replicas
            .iter()
            .position(|replica| replica.broker == leader)
        else {
            return;
        };

        // Take the leader out of the list, so that its log can be read while the others are
        // changed.
        let own = self.replicas.swap_remove(at);
        for follower in &mut self.replicas {
            if follower.is_caught_up_with(leader, &own) && !late.contains(&follower.broker) {
                follower.log.copy_from(&own.log);
                follower.high_watermark = own.high_watermark;
            }
        }

        self.replicas.push(own);
    }
}

/// Returns the number of whole records in a time span, and keeps the fraction in `carried`.
pub(super) fn whole_records(carried: &mut u64, per_s: u32, span: Duration) -> u64 {
    let micros = u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
    let all = u64::from(per_s)
        .saturating_mul(micros)
        .saturating_add(*carried);
    *carried = all % timing::MICROS_PER_S;
    all / timing::MICROS_PER_S
}
