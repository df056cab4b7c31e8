//! The real state of the simulated cluster, for checks and output. Clients cannot see it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Kafka;
use super::combined::ControllerEffect;
use super::fault::{FaultKind, FaultTarget, Listener};
use super::partition_change::PartitionState;
use super::protocol::{Acks, CallId, Client, RecordId};
use super::recent_state::KEPT_FOR;
use super::replication::whole_records;
use super::spec::{Version, WriteRate};
use super::state::{BrokerRegistration, DiskState, FetchState, Partition, ProcessState};
pub use super::state::{LostRange, RemovedReplica, UncleanElection};
pub(crate) use super::unreplicated::Truncation;
use tanist_model::basics::ids::{
    BrokerEpoch, BrokerId, ControllerId, LeaderEpoch, Offset, PartitionId, TopicId,
};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::SettingOwner;
use tanist_model::kafka::metadata::{self, BrokerState};

/// A read-only view of the cluster's real state, without the delays that clients have.
#[derive(Debug, Clone, Copy)]
pub struct Truth<'a> {
    pub(super) kafka: &'a Kafka,
}

/// A broker's registration at the controllers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistrationTruth {
    pub epoch: BrokerEpoch,
    pub state: BrokerState,
}

/// A partition's state at the controllers. Brokers may not know it yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionTruth {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: u32,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub elr: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
}

/// A failure of writes to a partition, for a client that knows the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteOutage {
    pub partition: PartitionId,
    /// Whether clients reach a broker that leads, even if it has not applied its new epoch yet.
    pub has_leader: bool,
    /// When the outage ends by itself. `None` if it lasts until another event.
    pub until: Option<Timestamp>,
}

impl Truth<'_> {
    /// Returns the ID and name of each topic, ordered by ID.
    pub fn topics(&self) -> impl Iterator<Item = (TopicId, &str)> {
        self.kafka
            .catalogue
            .topics
            .iter()
            .map(|(id, topic)| (*id, topic.name.as_str()))
    }

    /// Returns the name of a topic, or `None` if it does not exist.
    pub(crate) fn topic_name(&self, id: TopicId) -> Option<&str> {
        Some(&self.kafka.catalogue.topics.get(&id)?.name)
    }

    /// Returns the partitions of all topics, ordered by ID.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.kafka.catalogue.partitions.keys().copied()
    }

    /// Names a partition in the message of a check: `orders-3`, or `p3` if there is no other topic.
    pub(crate) fn partition_name(&self, id: PartitionId) -> String {
        let topics = &self.kafka.catalogue.topics;
        match topics.get(&id.topic) {
            Some(topic) if topics.len() > 1 => format!("{}-{}", topic.name, id.number),
            None if !topics.is_empty() => format!("partition {} of a deleted topic", id.number),
            _ => format!("p{}", id.number),
        }
    }

    /// Returns a copy of the partition's state, or `None` if it does not exist.
    pub fn partition(&self, id: PartitionId) -> Option<PartitionTruth> {
        let partition = self.find(id)?;
        let state = &partition.state;
        Some(PartitionTruth {
            leader: state.leader,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            replicas: state.replicas.clone(),
            isr: state.isr.clone(),
            elr: state.elr.clone(),
            adding: state.adding.clone(),
            removing: state.removing.clone(),
        })
    }

    /// Returns the elected leader, which may be dead. `None` if there is none, or no such
    /// partition.
    pub fn leader(&self, id: PartitionId) -> Option<BrokerId> {
        self.find(id)?.state.leader
    }

    /// Returns the replicas with the preferred leader first, or `None` if there is no such
    /// partition.
    pub fn replicas(&self, id: PartitionId) -> Option<&[BrokerId]> {
        Some(self.find(id)?.state.replicas.as_slice())
    }

    /// Returns the ISR at the controllers, or `None` if there is no such partition.
    pub fn isr(&self, id: PartitionId) -> Option<&[BrokerId]> {
        Some(self.find(id)?.state.isr.as_slice())
    }

    /// Returns the effective `min.insync.replicas`, which is never larger than the number of
    /// replicas.
    pub fn min_isr(&self, id: PartitionId) -> Option<usize> {
        let partition = self.find(id)?;
        Some(partition.state.min_isr(self.kafka.min_isr(partition)))
    }

    /// Returns a setting that was changed with `IncrementalAlterConfigs` or when the topic was
    /// created.
    pub fn setting(&self, owner: SettingOwner, name: &str) -> Option<&str> {
        self.kafka
            .stored_settings
            .get(&owner)?
            .get(name)
            .map(String::as_str)
    }

    /// Returns the owner and name of each setting that was changed with `IncrementalAlterConfigs`
    /// or when its topic was created.
    pub fn changed_settings(&self) -> impl Iterator<Item = (SettingOwner, &str)> {
        let stored = self.kafka.stored_settings.iter();
        stored.flat_map(|(owner, settings)| settings.keys().map(|name| (*owner, name.as_str())))
    }

    /// Returns all registered brokers, including fenced ones.
    pub fn registrations(&self) -> BTreeMap<BrokerId, RegistrationTruth> {
        self.kafka
            .registrations
            .iter()
            .map(|(id, registration)| (*id, registration_truth(registration)))
            .collect()
    }

    /// Returns the broker's epoch and state, or `None` if it is not registered.
    pub fn registration(&self, id: BrokerId) -> Option<RegistrationTruth> {
        self.kafka.registrations.get(&id).map(registration_truth)
    }

    /// Returns the number of registered brokers, including fenced ones.
    pub fn registered_count(&self) -> usize {
        self.kafka.registrations.len()
    }

    /// Returns the active controller, or `None` if there is none that works.
    pub fn active_controller(&self) -> Option<ControllerId> {
        self.kafka.working_controller()
    }

    /// Returns the end offset of the controllers' metadata log.
    pub fn metadata_log_end_offset(&self) -> Offset {
        Offset(self.kafka.metadata_log_end_offset)
    }

    /// Returns the broker that runs in the target's process, or `None` for a dedicated controller.
    pub fn broker_in_process(&self, target: FaultTarget) -> Option<BrokerId> {
        match self.kafka.resolve_process(target) {
            FaultTarget::Broker(id) => Some(id),
            FaultTarget::Controller(_) => None,
        }
    }

    /// Returns the controller in the broker's process, if the fault affects it too.
    pub fn affected_controller(&self, kind: FaultKind, id: BrokerId) -> Option<ControllerId> {
        if ControllerEffect::from_broker_fault(kind).is_some() {
            self.kafka.controller_of(id)
        } else {
            None
        }
    }

    /// Returns how long a broker has read the metadata log without interruption.
    pub fn reading_metadata_for(&self, id: BrokerId) -> Option<Duration> {
        let since = self.kafka.brokers.get(&id)?.reading_metadata_since?;
        let now = self.kafka.now;
        (since <= now).then(|| now.since(since))
    }

    /// Returns how much later than usual the slowest broker applies metadata changes. This can
    /// outlast the fault, because new changes still queue behind the delayed ones.
    pub fn metadata_delay_max(&self) -> Duration {
        self.kafka
            .brokers
            .values()
            .map(|broker| {
                broker
                    .metadata_delay
                    .max(broker.busy_until.since(self.kafka.now))
            })
            .max()
            .unwrap_or_default()
    }

    /// Returns the delay that faults add to a round trip on the slowest connection.
    pub fn round_trip_delay_max(&self) -> Duration {
        let delays = self.kafka.network_paths.values().map(|path| path.delay);
        2 * delays.max().unwrap_or_default()
    }

    /// Returns for how long a broker has been unable to read the metadata log.
    pub fn not_reading_metadata_for(&self, id: BrokerId) -> Option<Duration> {
        let broker = self.kafka.brokers.get(&id)?;
        broker
            .reading_metadata_since
            .is_none()
            .then(|| self.kafka.now.since(broker.last_metadata_fetch))
    }

    /// Returns how many `acks=1` records old leaders of this partition have acknowledged after
    /// another one was elected.
    pub(crate) fn acknowledged_after_election(&self, id: PartitionId) -> u64 {
        let index = self.kafka.catalogue.partitions.get(&id);
        index
            .and_then(|index| self.kafka.partition(*index))
            .map_or(0, |partition| partition.acknowledged_after_election)
    }

    /// Returns whether the broker was in the ISR, or the ISR was empty, at any time after `since`.
    /// This includes outdated metadata on other brokers, because Tanist may have read it there.
    ///
    /// Returns `true` if the recorded history does not go back that far, or if the partition no
    /// longer exists.
    pub fn was_in_sync(&self, id: PartitionId, broker: BrokerId, since: Timestamp) -> bool {
        let Some(index) = self.kafka.catalogue.partitions.get(&id).copied() else {
            return true;
        };

        let may_contain =
            |state: &PartitionState| state.isr.is_empty() || state.isr.contains(&broker);
        if self
            .kafka
            .existing_partition(index)
            .is_none_or(|partition| may_contain(&partition.state))
        {
            return true;
        }

        let may_contain_in_view =
            |seen: &metadata::Partition| seen.isr.is_empty() || seen.isr.contains(&broker);
        let mut views = self
            .kafka
            .brokers
            .values()
            .filter_map(|broker| broker.stale_view.as_ref()?.partitions.get(&id));
        let oldest = self.kafka.recent_states.oldest_stale_view(since);
        views.any(may_contain_in_view)
            || oldest.plus(KEPT_FOR) < self.kafka.now
            || self
                .kafka
                .recent_states
                .states_since(index, oldest)
                .any(may_contain)
    }

    /// Returns for each client the largest number of requests and responses that wait on one of its
    /// connections.
    pub fn longest_queues(&self) -> BTreeMap<Client, usize> {
        let mut longest = BTreeMap::new();
        for connection in self.kafka.connections.values() {
            let waits = connection
                .in_flight
                .len()
                .saturating_add(connection.received.len())
                .saturating_add(connection.held_responses.len());
            let most: &mut usize = longest.entry(connection.id.client).or_default();
            *most = waits.max(*most);
        }
        longest
    }

    /// Returns whether the broker is the elected leader of any partition. Scans all partitions.
    pub fn leads(&self, id: BrokerId) -> bool {
        let led = |partition: &Partition| partition.exists && partition.state.leader == Some(id);
        self.kafka.partitions.iter().any(led)
    }

    /// Returns whether writes wait for a throttled replica to join the ISR: the leader holds its
    /// high watermark back for it, or too few replicas are in sync without it.
    pub fn waits_for_throttled_replica(&self, id: PartitionId) -> bool {
        let (Some(partition), Some(leader), Some(isr)) =
            (self.find(id), self.leader(id), self.isr(id))
        else {
            return false;
        };
        let is_held = self
            .kafka
            .high_watermark_held_until(partition, leader, self.kafka.now)
            .is_some();
        let is_below_minimum = self.min_isr(id).is_some_and(|min_isr| isr.len() < min_isr);

        is_held || (is_below_minimum && self.has_throttled_follower(id))
    }

    /// Returns whether a throttle holds back a member of the ISR, and all other members keep up.
    pub(crate) fn waits_only_for_throttle(&self, id: PartitionId) -> bool {
        let Some(partition) = self.find(id) else {
            return false;
        };
        let mut late = partition
            .replicas
            .iter()
            .filter(|replica| {
                replica.leader_state.is_none() && partition.state.isr.contains(&replica.broker)
            })
            .filter(|replica| replica.fetch_state != FetchState::CaughtUp)
            .peekable();

        late.peek().is_some()
            && late.all(|replica| matches!(replica.fetch_state, FetchState::Throttled(_)))
    }

    pub(crate) fn has_throttled_follower(&self, id: PartitionId) -> bool {
        self.find(id).is_some_and(|partition| {
            partition
                .replicas
                .iter()
                .any(|replica| matches!(replica.fetch_state, FetchState::Throttled(_)))
        })
    }

    /// Returns whether clients write several records a second to the partition, with acks=all.
    pub fn is_written(&self, id: PartitionId) -> bool {
        self.find(id)
            .is_some_and(|partition| partition.write_rate.acks_all_per_s > 1)
    }

    /// Like [`Self::is_written`], with any `acks`.
    pub(crate) fn is_busy(&self, id: PartitionId) -> bool {
        self.records_per_s(id) > 1
    }

    /// Returns whether the partition has had the same traffic, without bursts, for this long.
    pub(crate) fn has_steady_traffic(&self, id: PartitionId, span: Duration) -> bool {
        self.kafka
            .catalogue
            .topics
            .get(&id.topic)
            .is_some_and(|topic| {
                topic.traffic.bursts.is_none() && self.kafka.now.since(topic.traffic_since) >= span
            })
    }

    /// Returns what clients try to write to the partition at this moment.
    pub(crate) fn write_rate(&self, id: PartitionId) -> WriteRate {
        self.find(id)
            .map(|partition| partition.write_rate)
            .unwrap_or_default()
    }

    /// Returns how many records clients try to write to the partition in each second.
    pub(crate) fn records_per_s(&self, id: PartitionId) -> u64 {
        let rate = self.write_rate(id);
        u64::from(rate.acks_all_per_s) + u64::from(rate.acks_one_per_s)
    }

    /// Returns how many records clients have tried to write to the partition between two times.
    pub(crate) fn records_offered(&self, id: PartitionId, from: Timestamp, to: Timestamp) -> u64 {
        self.find(id)
            .map_or(0, |partition| partition.records_offered(from, to))
    }

    /// Returns how many acknowledged `acks=1` records each follower lacks. Followers that lack none
    /// have no entry.
    pub(crate) fn unreplicated_by_follower(&self) -> BTreeMap<(PartitionId, BrokerId), u64> {
        let mut lacking = BTreeMap::new();
        for partition in &self.kafka.partitions {
            for range in &partition.unreplicated {
                for replica in &partition.replicas {
                    let replicated = replica.log.epoch_end(range.epoch).unwrap_or(0);
                    if replicated < range.to {
                        *lacking.entry((partition.id, replica.broker)).or_default() +=
                            range.to - replicated.max(range.from);
                    }
                }
            }
        }
        lacking
    }

    /// Returns how many of the leader's records `other` has replicated, and `replica` has not.
    pub(crate) fn records_lacking(
        &self,
        id: PartitionId,
        replica: BrokerId,
        other: BrokerId,
    ) -> u64 {
        let [own, others] = [replica, other].map(|broker| self.records_replicated(id, broker));
        others.unwrap_or(0).saturating_sub(own.unwrap_or(0))
    }

    fn records_replicated(&self, id: PartitionId, follower: BrokerId) -> Option<u64> {
        let partition = self.find(id)?;
        let leader = partition.replica(self.leader(id)?)?;
        Some(partition.replica(follower)?.log.common_records(&leader.log))
    }

    /// Returns whether the broker serves requests and its disk is not blocked.
    pub fn is_operational(&self, id: BrokerId) -> bool {
        self.kafka
            .brokers
            .get(&id)
            .is_some_and(|broker| broker.is_serving() && broker.disk != DiskState::Blocked)
    }

    /// Returns whether the broker is in an ISR, and keeps up with the leader of that partition.
    pub fn keeps_up(&self, id: BrokerId) -> bool {
        self.kafka
            .partitions
            .iter()
            .filter(|partition| partition.exists)
            .any(|partition| {
                let keeps_up = partition
                    .replica(id)
                    .is_some_and(|replica| replica.fetch_state == FetchState::CaughtUp);
                keeps_up && partition.state.isr.contains(&id)
            })
    }

    /// Returns the leader epoch at the controllers, or `None` if there is no such partition.
    pub fn leader_epoch(&self, id: PartitionId) -> Option<LeaderEpoch> {
        Some(self.find(id)?.state.leader_epoch)
    }

    /// Returns `replica.lag.time.max.ms`.
    pub fn replica_lag_max(&self) -> Duration {
        self.kafka.settings.replica_lag_max
    }

    /// Returns whether the broker's process exists, even if it hangs.
    pub fn has_process(&self, id: BrokerId) -> bool {
        self.kafka
            .brokers
            .get(&id)
            .is_some_and(|broker| broker.process != ProcessState::Dead)
    }

    /// Returns whether a client that uses `listener` and knows the leader could write now.
    pub fn accepts_writes(&self, id: PartitionId, acks: Acks, listener: Listener) -> bool {
        let serving = self
            .find(id)
            .and_then(|partition| self.kafka.writable_leader_via(listener, partition));
        match acks {
            Acks::Leader => serving.is_some(),
            Acks::All => serving.is_some_and(|(_, all)| all),
        }
    }

    /// Returns all partitions that will refuse writes with `acks=all` at the given time, if no
    /// other event happens before.
    pub fn write_outages(&self, at: Timestamp) -> impl Iterator<Item = WriteOutage> {
        let kafka = self.kafka;
        let existing = kafka.partitions.iter().filter(|partition| partition.exists);
        existing.filter_map(move |partition| kafka.write_outage(partition, at))
    }

    /// Returns the number of records up to the last one that was acknowledged with `acks=all`,
    /// including those lost later. The logs do not tell which `acks` a record had, so the `acks=1`
    /// records between them count too.
    pub fn committed_records(&self) -> u64 {
        let kept = self
            .kafka
            .partitions
            .iter()
            .map(|partition| self.kafka.committed_by_now(partition));
        kept.fold(self.lost_records(), u64::saturating_add)
    }

    /// Returns the number of records in all [`Self::lost_ranges`].
    pub fn lost_records(&self) -> u64 {
        self.lost_ranges()
            .iter()
            .map(|lost| lost.to.saturating_sub(lost.from))
            .fold(0, u64::saturating_add)
    }

    /// Returns all replicas that partitions have lost, oldest loss first.
    pub fn removed_replicas(&self) -> &[RemovedReplica] {
        &self.kafka.removed_replicas
    }

    /// Returns the unclean elections that requests have caused, oldest first.
    pub fn unclean_elections(&self) -> &[UncleanElection] {
        &self.kafka.unclean_elections
    }

    /// Returns a broker that can still forward a fast failover of this partition, or repeat one.
    pub fn holder_of_failover(&self, partition: PartitionId) -> Option<BrokerId> {
        self.kafka.holder_of_failover(partition)
    }

    /// Returns whether a request that was just sent uses a connection on which no response from the
    /// active controller has come back since `since`. The sender then does not know whether that
    /// broker reaches the controller.
    pub fn takes_untried_way(&self, call: CallId, since: Timestamp) -> bool {
        self.kafka
            .connection_of(call)
            .is_some_and(|connection| connection.forwarded_at.is_none_or(|at| at < since))
    }

    /// Returns `broker.session.timeout.ms`.
    pub fn session_timeout(&self) -> Duration {
        self.kafka.settings.session_timeout
    }

    /// Returns the Kafka version that is simulated.
    pub fn version(&self) -> Version {
        self.kafka.version
    }

    /// Returns the ranges of records that were acknowledged with `acks=all` and then lost, in the
    /// order in which they were lost.
    pub fn lost_ranges(&self) -> &[LostRange] {
        &self.kafka.lost_ranges
    }

    /// Returns the number of lost records that only the leader had acknowledged (`acks=1`). Kafka
    /// allows this loss.
    ///
    /// Records below the high watermark are not counted. Only an unclean election can lose them.
    pub fn lost_unreplicated(&self) -> u64 {
        self.kafka.lost_unreplicated
    }

    /// Returns the number of lost `acks=1` records, including those that replaced leaders have
    /// acknowledged since the model last updated their logs. Use this to compare two runs, because
    /// each run updates the logs at different times.
    pub(crate) fn lost_unreplicated_by_now(&self) -> u64 {
        let kafka = self.kafka;
        let partitions = kafka.partitions.iter();
        partitions
            .filter(|partition| kafka.deposed_leader(partition).is_some())
            .map(|partition| {
                let span = kafka.now.since(partition.written_until);
                let mut carried = partition.partial_records.1;
                whole_records(&mut carried, partition.write_rate.acks_one_per_s, span)
            })
            .fold(self.lost_unreplicated(), u64::saturating_add)
    }

    /// Returns the elections that have deleted unreplicated `acks=1` records, oldest first.
    pub(crate) fn truncations(&self) -> &[Truncation] {
        &self.kafka.truncations
    }

    /// Returns how many of all lost `acks=1` records a follower had replicated.
    pub(crate) fn lost_although_replicated(&self) -> u64 {
        let partitions = self.kafka.partitions.iter();
        partitions
            .map(|partition| partition.lost_although_replicated)
            .sum()
    }

    /// Returns offset and epoch of the newest record known to be acknowledged with `acks=all`.
    pub fn newest_acknowledged(&self, id: PartitionId) -> Option<(Offset, LeaderEpoch)> {
        let acked = &self.find(id)?.acknowledged_log;
        let last = acked.end().checked_sub(1)?;
        Some((Offset(last), acked.epoch_at(last)?))
    }

    /// Returns the records in the leader's log that came from individual produce requests. Empty
    /// without a leader.
    pub fn records(&self, id: PartitionId) -> Vec<(Offset, RecordId)> {
        let Some(partition) = self.find(id) else {
            return Vec::new();
        };

        let Some(log) = partition
            .state
            .leader
            .and_then(|leader| partition.replica(leader))
            .map(|replica| &replica.log)
        else {
            return Vec::new();
        };

        let kept = partition
            .records
            .iter()
            .filter(|((at, epoch), _)| log.epoch_at(*at) == Some(*epoch));
        kept.map(|((at, _), record)| (Offset(*at), *record))
            .collect()
    }

    fn find(&self, id: PartitionId) -> Option<&Partition> {
        self.kafka
            .existing_partition(*self.kafka.catalogue.partitions.get(&id)?)
    }
}

fn registration_truth(registration: &BrokerRegistration) -> RegistrationTruth {
    RegistrationTruth {
        epoch: registration.epoch,
        state: registration.broker_state(),
    }
}
