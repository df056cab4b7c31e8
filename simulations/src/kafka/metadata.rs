//! The metadata log: its records, how far each broker has read it, and which metadata each broker
//! uses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::events::BrokerTask;
use super::fast_failover::LateFailover;
use super::partition_change::PartitionState;
use super::protocol::FetchPosition;
use super::spec::Version;
use super::state::{
    Broker, BrokerPhase, Connectivity, MetadataBatch, PartitionIndex, ProcessState, RemovedReplica,
};
use super::{Kafka, scale, timing};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset};
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::metadata::{self, BrokerState, ClusterMetadata, Registration};

/// The most batches of metadata changes that are queued for a broker that cannot read the log.
/// Beyond that, they are merged.
const UNAPPLIED_BATCHES_MAX: usize = 64;

impl Kafka {
    /// Appends partition changes and `others` further records to the metadata log.
    pub(super) fn append_changes(
        &mut self,
        changes: Vec<(PartitionIndex, PartitionState)>,
        others: u64,
    ) {
        self.append_with_deletions(changes, Vec::new(), others);
    }

    pub(super) fn append_with_deletions(
        &mut self,
        changes: Vec<(PartitionIndex, PartitionState)>,
        gone: Vec<PartitionIndex>,
        others: u64,
    ) {
        self.bump_availability_version();
        self.save_stale_views();
        let records = u64::try_from(changes.len().saturating_add(gone.len())).unwrap_or(u64::MAX);
        self.grow_metadata_log(records.saturating_add(others).max(1));
        let changes: Vec<(PartitionIndex, Arc<PartitionState>)> = changes
            .into_iter()
            .map(|(index, state)| (index, Arc::new(state)))
            .collect();
        for (index, state) in &changes {
            self.append_writes_until_now(*index);
            if let Some(partition) = self.partition_mut(*index) {
                let id = partition.id;
                let before = std::mem::replace(&mut partition.state, Arc::clone(state));
                let is_removed = |broker: &&BrokerId| {
                    !state.replicas.contains(broker) && !before.adding.contains(broker)
                };
                let cause = self.late_failovers.remove(&id);
                if let Some(late) = cause
                    && !state.removing.is_empty()
                {
                    let cancellable_since =
                        (!state.isr.is_empty()).then(|| late.cancellable_since.unwrap_or(self.now));
                    self.late_failovers.insert(
                        id,
                        LateFailover {
                            cancellable_since,
                            ..late
                        },
                    );
                }

                let removed = |broker: &BrokerId| RemovedReplica {
                    partition: id,
                    broker: *broker,
                    had: before.replicas.len(),
                    cause,
                };
                self.removed_replicas
                    .extend(before.replicas.iter().filter(is_removed).map(removed));
                self.recent_states.add_state(self.now, *index, before);
            }
        }

        self.changed_partitions.extend(
            changes
                .iter()
                .map(|(index, _)| *index)
                .chain(gone.iter().copied()),
        );
        self.brokers_or_topics_changed = true;
        let batch = Arc::new(MetadataBatch {
            changes,
            deleted: gone,
        });

        let brokers: Vec<BrokerId> = self.brokers.keys().copied().collect();
        for id in brokers {
            let Some(broker) = self
                .brokers
                .get_mut(&id)
                .filter(|broker| broker.has_started())
            else {
                continue;
            };

            broker.unapplied_metadata.push_back(Arc::clone(&batch));
            if broker.reading_metadata_since.is_some() {
                self.schedule_apply(id, &batch);
            } else if broker.unapplied_metadata.len() > UNAPPLIED_BATCHES_MAX {
                broker.unapplied_metadata =
                    VecDeque::from([Arc::new(MetadataBatch::merge(&broker.unapplied_metadata))]);
            }
        }
    }

    pub(super) fn grow_metadata_log(&mut self, records: u64) {
        self.metadata_log_end_offset = self.metadata_log_end_offset.saturating_add(records);
        self.metadata_log_growth
            .push_back((self.now, self.metadata_log_end_offset));
        while self
            .metadata_log_growth
            .front()
            .is_some_and(|(at, _)| at.plus(timing::GROWTH_KEPT_FOR) < self.now)
        {
            self.metadata_log_end_offset_before = self
                .metadata_log_growth
                .pop_front()
                .map_or(self.metadata_log_end_offset_before, |(_, end)| end);
        }

        self.recent_states.drop_expired(self.now);
    }

    /// Saves a copy of the current metadata for each broker that will learn of the next change
    /// late. Such a broker responds from this copy meanwhile.
    ///
    /// Brokers that read the log have a change within [`timing::METADATA_DELAY`]. The model treats
    /// this as immediate, because a copy of the metadata for each change would be expensive.
    /// Brokers before 4.1 need up to 0.5 s, so they get a copy.
    pub(super) fn save_stale_views(&mut self) {
        let delayed = self.version < Version::V4_1;
        let needs_view = |broker: &Broker| {
            let is_late = delayed
                || broker.reading_metadata_since.is_none()
                || !broker.metadata_delay.is_zero();
            broker.has_started() && broker.stale_view.is_none() && is_late
        };
        if !self.brokers.values().any(needs_view) {
            return;
        }

        let before = self.metadata();
        for broker in self
            .brokers
            .values_mut()
            .filter(|broker| needs_view(broker))
        {
            broker.stale_view = Some(Arc::clone(&before));
            broker.stale_view_since = self.now;
        }
    }

    pub(super) fn drop_stale_view(&mut self, id: BrokerId) {
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };
        if broker.stale_view.take().is_some() {
            self.recent_states
                .add_stale_view(broker.stale_view_since, self.now);
        }
    }

    fn schedule_apply(&mut self, id: BrokerId, batch: &MetadataBatch) {
        let read = self.random_time((id, "metadata"), self.version.metadata_delay());
        let mut elected = 0_usize;
        let mut others = 0_usize;
        for (index, state) in &batch.changes {
            let view = self
                .partition(*index)
                .and_then(|partition| partition.replica(id));
            match view.map(|replica| replica.applied_state.leader_epoch == state.leader_epoch) {
                Some(false) => elected = elected.saturating_add(1),
                Some(true) => others = others.saturating_add(1),
                None => {}
            }
        }

        let work = scale(timing::LEADER_CHANGE_WORK, elected)
            .saturating_add(scale(timing::OTHER_CHANGE_WORK, others));
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };

        let begins = read
            .plus(broker.metadata_delay)
            .max(broker.busy_until)
            .max(broker.reading_metadata_since.unwrap_or(read));
        broker.busy_until = begins.plus(work);
        let at = broker.busy_until;
        let reading = broker.metadata_read_session;
        self.schedule_broker_task(at, id, BrokerTask::ApplyMetadata(reading));
    }

    /// Applies the oldest batch that the broker has not applied yet.
    pub(super) fn apply_metadata(&mut self, id: BrokerId, reading: u64) {
        let Some(broker) = self.brokers.get_mut(&id) else {
            return;
        };
        if broker.metadata_read_session != reading || broker.reading_metadata_since.is_none() {
            return;
        }
        let Some(batch) = broker.unapplied_metadata.pop_front() else {
            return;
        };
        if broker.unapplied_metadata.is_empty() {
            self.drop_stale_view(id);
        } else if !broker.metadata_delay.is_zero()
            && let Some(view) = &mut broker.stale_view
        {
            // Show this batch in the broker's outdated metadata now. That copy is dropped only
            // after the last queued batch, which can be seconds away.
            let view = Arc::make_mut(view);
            for (index, state) in &batch.changes {
                if let Some(partition) = self.partitions.get(index.0)
                    && let Some(shown) = view.partitions.get_mut(&partition.id)
                {
                    *shown = partition_metadata(state);
                }
            }
        }

        let mut touched = Vec::new();
        for (index, state) in &batch.changes {
            let concerned = state.replicas.contains(&id)
                || self
                    .partition(*index)
                    .is_some_and(|partition| partition.replica(id).is_some());
            if concerned {
                self.apply_partition_state(*index, id, state);
                touched.push(*index);
            }
        }

        batch
            .deleted
            .iter()
            .for_each(|index| self.drop_replica(*index, id));
        self.update_fetching(&touched, timing::FIRST_FETCH);
    }

    /// Updates whether a broker can read the metadata log. After an interruption, it starts to read
    /// again after a delay from `range`.
    pub(super) fn update_metadata_reading(&mut self, id: BrokerId, range: timing::Range) {
        let connected = self.working_controller().is_some()
            && self.link_to_active_controller(id) == Connectivity::Open;
        let Some(broker) = self.brokers.get(&id) else {
            return;
        };

        let can = connected
            && broker.process == ProcessState::Running
            && broker.phase != BrokerPhase::Starting
            && !self.metadata_log_hangs(id);
        match (broker.reading_metadata_since, can) {
            (Some(_), true) | (None, false) => {}
            (Some(_), false) => {
                let position = self.metadata_position(id);
                let now = self.now;
                let Some(broker) = self.brokers.get_mut(&id) else {
                    return;
                };
                broker.metadata_read_to = position.map_or(broker.metadata_read_to, |position| {
                    position.log_end_offset.0
                });
                broker.last_metadata_fetch = now
                    .minus(position.map_or_else(Default::default, |position| position.fetched_ago));
                broker.reading_metadata_since = None;
            }
            (None, true) => {
                let since = self.random_time((id, "metadata"), range);
                let Some(broker) = self.brokers.get_mut(&id) else {
                    return;
                };
                broker.reading_metadata_since = Some(since);
                broker.metadata_read_session = broker.metadata_read_session.saturating_add(1);
                broker.busy_until = since;
                let waiting: Vec<Arc<MetadataBatch>> =
                    broker.unapplied_metadata.iter().cloned().collect();
                waiting
                    .iter()
                    .for_each(|batch| self.schedule_apply(id, batch));
            }
        }
    }

    /// Returns a broker's position in the metadata log, as the active controller knows it from the
    /// last fetch.
    pub(super) fn metadata_position(&self, id: BrokerId) -> Option<FetchPosition> {
        let broker = self.brokers.get(&id)?;
        let since = match broker
            .reading_metadata_since
            .filter(|since| *since <= self.now)
        {
            Some(since) => since,
            None => {
                let fetched_ago = self.now.since(broker.last_metadata_fetch);
                return Some(FetchPosition {
                    log_end_offset: Offset(broker.metadata_read_to),
                    fetched_ago,
                });
            }
        };

        let known = |(at, end): &(Timestamp, u64)| {
            let lag = self
                .delays
                .draw(*at, (id, "metadata"), timing::METADATA_DELAY);
            (at.plus(lag).max(since), *end)
        };
        let newest = self
            .metadata_log_growth
            .iter()
            .rev()
            .map(known)
            .find(|(fetched, _)| *fetched <= self.now);

        let (fetched, end) = newest.unwrap_or((since, self.metadata_log_end_offset_before));
        let fetched_ago = self.now.since(fetched).min(timing::METADATA_FETCH_WAIT);
        Some(FetchPosition {
            log_end_offset: Offset(end.max(broker.metadata_read_to)),
            fetched_ago,
        })
    }

    /// Returns the metadata as clients see it.
    pub fn metadata(&mut self) -> Arc<ClusterMetadata> {
        self.update_metadata();
        Arc::clone(&self.metadata)
    }

    /// Brings the cached metadata up to date. If a caller still holds the old value, it is copied
    /// first.
    fn update_metadata(&mut self) {
        if self.changed_partitions.is_empty() && !self.brokers_or_topics_changed {
            return;
        }

        let brokers = self.metadata_registrations();
        let topics = self.metadata_topics();
        let metadata = Arc::make_mut(&mut self.metadata);
        metadata.brokers = brokers;
        metadata.topics = topics;
        for index in std::mem::take(&mut self.changed_partitions) {
            let Some(partition) = self.partitions.get(index.0) else {
                continue;
            };
            if partition.exists {
                metadata
                    .partitions
                    .insert(partition.id, partition_metadata(&partition.state));
            } else {
                metadata.partitions.remove(&partition.id);
            }
        }

        self.brokers_or_topics_changed = false;
    }

    fn metadata_topics(&self) -> BTreeMap<tanist_model::basics::ids::TopicId, metadata::Topic> {
        let shaped = |topic: &super::state::Topic| metadata::Topic {
            name: topic.name.clone(),
            internal: topic.name.starts_with("__"),
            min_isr: Some(topic.min_isr.unwrap_or(self.settings.min_isr)),
        };
        self.catalogue
            .topics
            .iter()
            .map(|(id, topic)| (*id, shaped(topic)))
            .collect()
    }

    fn metadata_registrations(&self) -> BTreeMap<BrokerId, Registration> {
        let mut all: BTreeMap<BrokerId, Registration> = BTreeMap::new();
        for (id, registration) in &self.registrations {
            let state = self.state_for_clients(registration.broker_state());
            let rack = self.brokers.get(id).and_then(|broker| broker.rack.clone());
            all.insert(*id, Registration { rack, state });
        }

        if self
            .brokers
            .keys()
            .any(|id| !self.registrations.contains_key(id))
        {
            let existing = self.partitions.iter().filter(|partition| partition.exists);
            let named: BTreeSet<BrokerId> = existing
                .flat_map(|partition| partition.state.replicas.iter().copied())
                .collect();
            for id in named {
                let missing = Registration {
                    rack: None,
                    state: self.state_for_clients(BrokerState::Unregistered),
                };
                all.entry(id).or_insert(missing);
            }
        }

        all
    }

    /// Returns a broker's state as clients see it. They never learn that a broker is shutting down.
    /// Before Kafka 4.0, they also cannot tell a fenced broker from an unregistered one.
    fn state_for_clients(&self, state: BrokerState) -> BrokerState {
        match state {
            BrokerState::Fenced | BrokerState::Unregistered if self.version == Version::V3_9 => {
                BrokerState::Unknown
            }
            BrokerState::ShuttingDown => BrokerState::Active,
            state => state,
        }
    }
}

impl MetadataBatch {
    /// Merges batches. A broker that reads them late sees only the final state of each partition.
    fn merge(batches: &VecDeque<Arc<Self>>) -> Self {
        let changes = batches.iter().flat_map(|batch| &batch.changes);
        let newest: BTreeMap<PartitionIndex, Arc<PartitionState>> = changes
            .map(|(index, state)| (*index, Arc::clone(state)))
            .collect();
        let gone = batches
            .iter()
            .flat_map(|batch| batch.deleted.iter().copied())
            .collect();
        Self {
            changes: newest.into_iter().collect(),
            deleted: gone,
        }
    }
}

impl Broker {
    /// Returns whether the broker has read the metadata log since its start and follows it.
    pub(super) fn has_started(&self) -> bool {
        self.process != ProcessState::Dead
            && matches!(self.phase, BrokerPhase::Serving | BrokerPhase::ShuttingDown)
    }
}

fn partition_metadata(state: &PartitionState) -> metadata::Partition {
    metadata::Partition {
        leader: state.leader,
        leader_epoch: LeaderEpoch(state.leader_epoch.0),
        replicas: state.replicas.clone(),
        isr: state.isr.iter().copied().collect(),
        elr: state.elr.iter().copied().collect(),
        reassigning: state.is_reassigning(),
    }
}
