//! Creates the simulated cluster in a state as if it had run for a long time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::events::{BrokerTask, ControllerTask, QuorumEpoch};
use super::log::Log;
use super::partition_change::PartitionState;
use super::protocol::ReplicaAssignment;
use super::spec::{BrokerSpec, ClusterSpec, TopicSpec, Traffic};
use super::state::{
    Broker, BrokerPhase, BrokerRegistration, Catalogue, Connectivity, ControlledShutdown,
    Controller, DiskState, FenceState, FetchState, IncarnationId, Partition, PartitionIndex,
    ProcessState, Replica, Shutdown, Topic,
};
use super::throttle::Quotas;
use super::{Kafka, timing};
use crate::delays::Delays;
use crate::event_queue::EventQueue;
use crate::sim_rng::SimRng;
use tanist_model::basics::ids::{BrokerEpoch, BrokerId, PartitionId, TopicId};
use tanist_model::kafka::metadata::ClusterMetadata;

/// A new metadata log contains some records before the first broker registers. Their exact number
/// does not matter.
const INITIAL_METADATA_RECORDS: u64 = 10;

impl Kafka {
    /// Creates a cluster in which all brokers are registered, all replicas are in sync and the
    /// first replicas lead.
    ///
    /// Replica lists may name unknown brokers. Kafka keeps them, too.
    pub fn new(spec: &ClusterSpec, seed: u64) -> Self {
        let empty = Arc::new(ClusterMetadata {
            cluster: spec.cluster.clone(),
            ..ClusterMetadata::default()
        });
        let controller = Controller {
            process: ProcessState::Running,
            incarnation: 0,
            following_since: Some(spec.start),
        };

        let mut kafka = Self {
            version: spec.version,
            settings: spec.settings,
            waiting_writes: spec.waiting_writes,
            now: spec.start,
            events: EventQueue::default(),
            delays: Delays::new(seed),
            controller_election_rng: SimRng::for_purpose(seed, "controller elections"),
            deliveries: Vec::new(),
            last_call: 0,
            last_incarnation: 0,
            triggered_faults: Vec::new(),
            controllers: spec
                .controllers
                .iter()
                .map(|id| (*id, controller))
                .collect(),
            active_controller: spec.controllers.first().copied(),
            quorum_epoch: QuorumEpoch(1),
            controller_active_since: spec.start,
            election_scheduled: false,
            registrations: BTreeMap::new(),
            metadata_log_end_offset: INITIAL_METADATA_RECORDS,
            metadata_log_growth: VecDeque::new(),
            metadata_log_end_offset_before: INITIAL_METADATA_RECORDS,
            brokers: BTreeMap::new(),
            catalogue: Catalogue::default(),
            partitions: Vec::new(),
            topics_created: 0,
            stored_settings: BTreeMap::new(),
            lost_ranges: Vec::new(),
            lost_unreplicated: 0,
            truncations: Vec::new(),
            unclean_elections: Vec::new(),
            removed_replicas: Vec::new(),
            late_failovers: BTreeMap::new(),
            recent_states: super::recent_state::RecentStates::default(),

            metadata: Arc::clone(&empty),
            changed_partitions: BTreeSet::new(),
            brokers_or_topics_changed: true,
            connections: BTreeMap::new(),
            open_sockets: BTreeMap::new(),
            last_socket: 0,
            network_paths: BTreeMap::new(),
            postponed: BTreeMap::new(),
            availability_version: 0,
        };

        let mut phases = SimRng::for_purpose(seed, "kafka");
        for broker in &spec.brokers {
            kafka.add_initial_broker(broker, &mut phases);
        }
        spec.topics
            .iter()
            .for_each(|topic| kafka.add_initial_topic(topic));
        kafka.metadata_log_end_offset_before = kafka.metadata_log_end_offset;
        kafka
            .brokers
            .values_mut()
            .for_each(|broker| broker.metadata_read_to = kafka.metadata_log_end_offset);

        kafka.schedule_controller_tasks();
        kafka
    }

    fn add_initial_broker(&mut self, spec: &BrokerSpec, phases: &mut SimRng) {
        self.metadata_log_end_offset = self.metadata_log_end_offset.saturating_add(2);
        self.last_incarnation = self.last_incarnation.saturating_add(1);
        let incarnation = IncarnationId(self.last_incarnation);
        let epoch = BrokerEpoch(i64::try_from(self.metadata_log_end_offset).unwrap_or(i64::MAX));
        let last_heartbeat = self.now;
        let metadata_read_to = self.metadata_log_end_offset;
        let registered = BrokerRegistration {
            epoch,
            incarnation,
            fence: FenceState::Unfenced,
            shutdown: ControlledShutdown::NotRequested,
            last_heartbeat,
            metadata_read_to,
        };

        self.registrations.insert(spec.id, registered);
        let broker = Broker {
            rack: spec.rack.clone(),
            process: ProcessState::Running,
            incarnation,
            phase: BrokerPhase::Serving,
            epoch: Some(epoch),
            last_shutdown: Shutdown::Clean,
            starts_after_shutdown: false,
            disk: DiskState::Healthy,
            replication_frozen: None,
            is_fetching_frozen: false,
            lag: Duration::ZERO,
            metadata_delay: Duration::ZERO,
            reading_work: Duration::ZERO,
            wants_cordon: false,
            is_cordoned: false,
            fault_at_failover: None,
            controller_link: Connectivity::Open,
            heartbeat_overdue: false,
            forwarding: None,
            reading_metadata_since: Some(self.now),
            metadata_read_to: 0,
            last_metadata_fetch: self.now,
            metadata_read_session: 0,
            unapplied_metadata: VecDeque::new(),
            busy_until: self.now,
            stale_view: None,
            stale_view_since: self.now,
            hosted: BTreeSet::new(),
            pending_isr_changes: BTreeSet::new(),
            waiting_for_disk: Vec::new(),
            quotas: Quotas::default(),
        };

        self.brokers.insert(spec.id, broker);

        // Brokers send heartbeats and check followers at different times, so start each at a random
        // time.
        for (task, interval) in [
            (BrokerTask::SendHeartbeat, self.settings.heartbeat_interval),
            (BrokerTask::CheckFollowerLag, self.lag_check_interval()),
        ] {
            let phase = phases.duration_in((Duration::ZERO, interval));
            self.schedule_broker_task(self.now.plus(phase), spec.id, task);
        }
    }

    fn add_initial_topic(&mut self, spec: &TopicSpec) {
        let lists = match &spec.assignment {
            ReplicaAssignment::Explicit(lists) => lists.clone(),
            ReplicaAssignment::RoundRobin { partitions, factor } => {
                let brokers: Vec<BrokerId> = self.brokers.keys().copied().collect();
                assign_round_robin(&brokers, *partitions, *factor)
            }
        };
        self.metadata_log_end_offset = self
            .metadata_log_end_offset
            .saturating_add(u64::try_from(lists.len()).unwrap_or(0))
            .saturating_add(1);

        let topic = Topic {
            name: spec.name.clone(),
            min_isr: spec.min_isr,
            ..Topic::default()
        };
        for index in self.add_topic(spec.id, topic, &lists) {
            let Some(partition) = self.partition(index) else {
                continue;
            };

            let state = Arc::clone(&partition.state);
            for id in &state.replicas {
                self.add_replica(index, *id, &state);
            }
            if let Some(leader) = state.leader {
                self.become_leader(index, leader, &state);
            }

            self.start_caught_up(index);
        }

        let traffic = Traffic {
            rate: spec.write_rate,
            busy: spec.written_partitions,
            bursts: spec.bursts,
        };
        self.start_traffic(spec.id, traffic);
    }

    /// Adds a topic with these replica lists.
    pub(super) fn add_topic(
        &mut self,
        id: TopicId,
        topic: Topic,
        lists: &[Vec<BrokerId>],
    ) -> Vec<PartitionIndex> {
        self.catalogue.topics.insert(id, topic);
        self.add_partitions(id, lists)
    }

    /// Adds partitions with these replica lists to a topic. Active brokers are in the ISR.
    pub(super) fn add_partitions(
        &mut self,
        topic: TopicId,
        lists: &[Vec<BrokerId>],
    ) -> Vec<PartitionIndex> {
        let existing = self
            .catalogue
            .topics
            .get(&topic)
            .map_or(0, |topic| topic.partitions.len());
        let mut indexes = Vec::new();
        for (number, replicas) in (existing..).zip(lists) {
            let isr: Vec<BrokerId> = replicas
                .iter()
                .filter(|broker| self.is_active(**broker))
                .copied()
                .collect();
            let state = PartitionState {
                leader: isr.first().copied(),
                replicas: replicas.clone(),
                isr,
                ..PartitionState::default()
            };

            let id = PartitionId {
                topic,
                number: i32::try_from(number).unwrap_or(i32::MAX),
            };
            let index = PartitionIndex(self.partitions.len());
            self.partitions.push(Partition {
                id,
                exists: true,
                state: Arc::new(state),
                replicas: Vec::with_capacity(replicas.len()),
                acknowledged_log: Log::default(),
                unreplicated: Vec::new(),
                lost_although_replicated: 0,
                acknowledged_after_election: 0,
                records: BTreeMap::new(),
                write_rate: super::spec::WriteRate::default(),
                write_rates: Vec::new(),
                written_until: self.now,
                partial_records: (0, 0),
            });

            self.catalogue.partitions.insert(id, index);
            self.changed_partitions.insert(index);
            indexes.push(index);
        }

        if let Some(topic) = self.catalogue.topics.get_mut(&topic) {
            topic.partitions.extend(&indexes);
        }

        self.brokers_or_topics_changed = true;
        indexes
    }

    pub(super) fn add_replica(
        &mut self,
        index: PartitionIndex,
        id: BrokerId,
        view: &Arc<PartitionState>,
    ) {
        let Some((partition, broker)) = self
            .partitions
            .get_mut(index.0)
            .zip(self.brokers.get_mut(&id))
        else {
            return;
        };

        broker.hosted.insert(index);
        partition.replicas.push(Replica {
            broker: id,
            log: Log::default(),
            high_watermark: 0,
            applied_state: Arc::clone(view),
            leader_state: None,
            fetch_state: FetchState::Idle,
            caught_up_at: view.isr.contains(&id).then_some(self.now),
        });
    }

    fn start_caught_up(&mut self, index: PartitionIndex) {
        let Some(partition) = self.partition_mut(index) else {
            return;
        };

        let leader = partition.state.leader;
        let Some(log) = leader
            .and_then(|leader| partition.replica(leader))
            .map(|replica| replica.log.clone())
        else {
            return;
        };

        for replica in partition
            .replicas
            .iter_mut()
            .filter(|replica| Some(replica.broker) != leader)
        {
            replica.log.copy_from(&log);
            replica.fetch_state = FetchState::CaughtUp;
        }
    }

    pub(super) fn schedule_controller_tasks(&mut self) {
        self.schedule_controller_task(timing::NO_OP_INTERVAL, ControllerTask::WriteNoOpRecord);
        self.schedule_controller_task(self.session_check_interval(), ControllerTask::CheckSessions);
        if self.settings.auto_rebalance {
            self.schedule_controller_task(
                self.settings.rebalance_interval,
                ControllerTask::RebalanceLeaders,
            );
        }
    }
}

/// Assigns replicas round robin. Each partition starts one broker further.
pub(super) fn assign_round_robin(
    brokers: &[BrokerId],
    partitions: u32,
    factor: u16,
) -> Vec<Vec<BrokerId>> {
    let count = usize::try_from(partitions).unwrap_or(0);
    let ring = |from: usize| {
        brokers
            .iter()
            .cycle()
            .skip(from)
            .take(usize::from(factor).min(brokers.len()))
            .copied()
    };
    (0..count)
        .map(|number| ring(number.checked_rem(brokers.len()).unwrap_or(0)).collect())
        .collect()
}
