//! The newest readings of the whole cluster that one node has.

mod daily_traffic;
mod disks;
mod fetching;
mod inherited_waits;
mod last_isrs;
mod log_dirs;
mod log_end_offsets;
mod lost_records;
mod response_times;
mod stuck;
mod throttles;
mod trials;
mod unchanged_leaders;
mod unread_leader;
mod waiting_writes;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use self::fetching::FetchTable;
use self::lost_records::Acknowledged;
use self::waiting_writes::WaitingWrites;
use tanist_failover::timing::SETTLES_WITHIN;
use tanist_model::answer::advice::KafkaTimeout;
use tanist_model::answer::risk::{NoOffsetsTopic, UnavailableProbe};
use tanist_model::basics::ids::{
    BrokerId, ControllerId, LeaderEpoch, Offset, PartitionId, TopicId,
};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::recovery::SurvivingReplica;
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::failover::missing_records::MissingRecords;
use tanist_model::failover::observation::{
    BrokerSettings, Fact, LOG_END_OFFSET_INTERVAL, LogDirsReading, LogEndOffset, MetadataReading,
    Observation, OffsetsReading, ProbeError, ProbeKind, ProbeRequest, QuorumReading, ReadScope,
    SurvivingReplicasReading, TopicSettings,
};
use tanist_model::failover::snapshot::{BrokerLoad, broker_loads};
use tanist_model::kafka::hidden::HiddenPartitions;
use tanist_model::kafka::lost_records::{LeaderEpochEnd, LostRecords};
use tanist_model::kafka::metadata::{ClusterMetadata, NamedPartitions, OngoingReassignment};
use tanist_model::kafka::per_replica::{BrokerValues, PerReplica};
use tanist_model::kafka::throttle::THROTTLED_REPLICAS;
use tanist_model::kafka::timeouts::{BrokerTimeout, DEFAULT_SESSION_TIMEOUT};

pub use self::daily_traffic::DailyTraffic;
pub use self::disks::{Disks, Volume};
pub(super) use self::fetching::{GrayEvidence, leaders_without_followers};
pub use self::last_isrs::LastIsrs;
pub use self::log_dirs::BrokerLogDirs;
pub(super) use self::log_end_offsets::ReplicaLogEndOffset;
pub use self::log_end_offsets::{BrokerLogEndOffsets, IDLE_AFTER};
pub use self::response_times::ResponseTimes;
pub use self::stuck::first_remedies;
use self::trials::Trials;
pub(super) use self::unchanged_leaders::UnchangedLeaders;
pub(super) use self::waiting_writes::UnfetchedRecords;
pub use self::waiting_writes::WaitingPartition;

/// How long this node remembers that a partition has lost acknowledged records. The alert about the
/// loss lasts as long.
const LOST_RECORDS_KEPT_FOR: Duration = Duration::from_hours(1);

/// A controller that has not fetched from the active controller for this long is reported as not
/// following it. A healthy one fetches at least every 0.5 s, and Kafka itself waits 2 s before it
/// elects a new active controller.
const SILENT_CONTROLLER_AFTER: Duration = Duration::from_secs(5);

/// What one node has last read from Kafka. Each part comes from its own probe, so the parts differ
/// in age.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Readings {
    /// The newest metadata. For each partition, it keeps the state with the highest leader epoch
    /// seen so far.
    pub metadata: Option<CurrentMetadata>,
    pub log_end_offsets: BTreeMap<BrokerId, BrokerLogEndOffsets>,
    /// Each broker's last reading of its replicas of the partitions that have no leader.
    pub surviving_replicas: BTreeMap<BrokerId, SurvivingReplicasReading>,
    pub last_isrs: LastIsrs,
    pub(crate) unchanged_leaders: UnchangedLeaders,
    /// For each leader, the records that it has above the high watermark. Writes with `acks=all`
    /// wait until the followers have fetched them.
    waiting_writes: BTreeMap<BrokerId, WaitingWrites>,
    pub(crate) fetch_table: FetchTable,
    pub(crate) trials: Trials,
    /// The partitions that got a new leader while their `acks=all` writes waited for a follower.
    /// Each has its high watermark at that election, and the time at which the metadata first
    /// showed the new leader.
    elected_while_waiting: BTreeMap<PartitionId, (Offset, Timestamp)>,
    acknowledged: Acknowledged,
    /// The newest loss of acknowledged records in each partition. This node forgets these losses
    /// when it restarts.
    pub lost_records: BTreeMap<PartitionId, LostRecords>,
    /// The log directories of each broker. They are in an `Arc`, so that cloning the readings costs
    /// little.
    pub log_dirs: BTreeMap<BrokerId, Arc<BrokerLogDirs>>,
    /// For each broker, its replicas of the topics that an ACL hides from Tanist. The entries of a
    /// broker that is down stay until the metadata shows their topic, even if the metadata no
    /// longer lists the broker.
    hidden: BTreeMap<BrokerId, NamedPartitions>,
    pub daily_traffic: Arc<DailyTraffic>,
    /// The reassignments in progress, with the time at which Tanist requested the list.
    pub reassigning: Option<(Timestamp, BTreeMap<PartitionId, OngoingReassignment>)>,
    /// The active controller, with the time of the last request whose response named it.
    pub controller: Option<(ControllerId, Timestamp)>,
    /// See [`QuorumReading::voters`].
    pub voters: BTreeMap<ControllerId, Option<Duration>>,
    /// The effective values of the topic settings that Tanist monitors, including defaults.
    pub topic_settings: TopicSettings,
    /// The topic settings that people can change through Tanist. Contains only the values that are
    /// set on the topic itself, and no defaults.
    pub own_topic_settings: TopicSettings,
    pub broker_settings: BTreeMap<BrokerId, Arc<BrokerSettings>>,
    throttled_fetches: BTreeMap<BrokerId, throttles::ThrottledFetches>,
    /// The most bytes per second that the logs of one broker have recently gained, and when.
    peak_traffic: Option<(u64, Timestamp)>,
    /// When a tight replication throttle or a throttled reassignment last ended. Offsets that were
    /// read before this time can still show followers that the throttle held back.
    throttle_eased_at: Timestamp,
    /// The brokers that have recently finished a new replica of a throttled topic, and when.
    throttled_reassignment_at: BTreeMap<BrokerId, Timestamp>,
    /// The release that each broker ran when it last responded.
    pub releases: BTreeMap<BrokerId, KafkaRelease>,
    /// When this node last saw each broker become active. Brokers that were active from the start
    /// are missing.
    pub unfenced_at: BTreeMap<BrokerId, Timestamp>,
    /// Cluster-wide probes without a result, and since when.
    pub probe_errors: BTreeMap<ProbeKind, (Timestamp, ProbeError)>,
    pub broker_probe_errors: BTreeMap<(ProbeKind, BrokerId), ProbeError>,
    pub response_times: ResponseTimes,
    /// For each broker, the bytes on its disks and the incoming bytes per second of the partitions
    /// that it leads.
    pub disk_usage: BTreeMap<BrokerId, (u64, Option<u64>)>,
}

/// The newest metadata, with its sources and its age.
#[derive(Debug, Clone, PartialEq)]
pub struct CurrentMetadata {
    pub metadata: Arc<ClusterMetadata>,
    /// The brokers that have sent it.
    pub sources: BTreeSet<BrokerId>,
    /// When it was requested.
    pub confirmed_at: Timestamp,
    /// The partitions that the newest reading covered. `sources` and `confirmed_at` apply only to
    /// these.
    pub scope: ReadScope,
    /// When all partitions were last requested.
    pub cluster_read_at: Timestamp,
    /// The load of each broker as the metadata shows it. The fields for bytes are not filled in.
    pub loads: Arc<BTreeMap<BrokerId, BrokerLoad>>,
}

impl Readings {
    /// Returns the newest metadata, or `None` before the first reading.
    pub fn metadata(&self) -> Option<&ClusterMetadata> {
        self.metadata
            .as_ref()
            .map(|current| current.metadata.as_ref())
    }

    /// Returns the log end offsets of all brokers that were requested at `oldest` or later.
    pub fn log_end_offsets_since(&self, oldest: Timestamp) -> PerReplica<LogEndOffset> {
        per_replica(&self.log_end_offsets, |own| own.since(oldest))
    }

    /// Returns the last high watermark that this node has read of a partition, also if it has no
    /// leader now. More records may have been acknowledged in the seconds after that reading.
    pub fn last_high_watermark(&self, partition: &PartitionId) -> Option<Offset> {
        self.acknowledged.high_watermark(partition)
    }

    /// Returns how many records below [`Self::last_high_watermark`] a replica certainly lacks.
    pub fn acknowledged_but_missing(
        &self,
        partition: &PartitionId,
        replica: &SurvivingReplica,
    ) -> u64 {
        // A log without epochs is compared only by its end.
        let epoch = replica.last_epoch.unwrap_or(LeaderEpoch(i32::MAX));
        self.acknowledged.lacking(
            partition,
            LeaderEpochEnd {
                epoch,
                end: replica.log_end_offset,
            },
        )
    }

    /// Returns Kafka's `broker.session.timeout.ms`, or its default if Tanist may not read it.
    pub fn session_timeout(&self) -> Duration {
        self.broker_setting(KafkaTimeout::BrokerSession.name())
            .and_then(|ms| ms.parse().ok())
            .map_or(DEFAULT_SESSION_TIMEOUT, Duration::from_millis)
    }

    /// Returns Kafka's `replica.lag.time.max.ms`, or its default if Tanist may not read it.
    pub fn replica_lag_time_max(&self) -> Duration {
        self.broker_setting(KafkaTimeout::ReplicaLag.name())
            .and_then(|ms| ms.parse().ok())
            .map_or(
                tanist_failover::timing::REPLICA_LAG_TIME_MAX,
                Duration::from_millis,
            )
    }

    /// Returns the value of a setting that is the same on all brokers. `None` if Tanist may not
    /// read it.
    pub fn broker_setting(&self, name: &str) -> Option<&str> {
        self.broker_settings
            .values()
            .find_map(|settings| settings.effective.get(name))
            .map(String::as_str)
    }

    /// Returns the Kafka release of each broker of the cluster that has responded to this node.
    pub fn broker_releases(&self) -> impl Iterator<Item = KafkaRelease> {
        self.metadata()
            .into_iter()
            .flat_map(|metadata| metadata.brokers.keys())
            .filter_map(|broker| self.releases.get(broker).copied())
    }

    /// Compares the values of all brokers with these recommended ones.
    pub fn compare_timeouts(&self, recommended: &[(&str, u32)]) -> Vec<BrokerTimeout> {
        let value = |broker: BrokerId, name: &str| -> Option<u64> {
            let settings = self.broker_settings.get(&broker)?;
            settings.effective.get(name)?.parse().ok()
        };

        let mut compared = Vec::new();
        for &(name, ms) in recommended {
            let values = self
                .metadata()
                .into_iter()
                .flat_map(|metadata| metadata.brokers.keys())
                .map(|broker| (*broker, value(*broker, name)));
            compared.push(BrokerTimeout::compare((name, ms), values));
        }
        compared
    }

    /// Returns a problem if there are too few brokers to create `__consumer_offsets`. Returns
    /// `None` if there are enough, or while the metadata or the topic's replication factor is
    /// unknown.
    pub fn no_offsets_topic(&self) -> Option<NoOffsetsTopic> {
        let metadata = self.metadata()?;
        let topics = metadata.topics.values().map(|topic| topic.name.as_str());
        NoOffsetsTopic::find(
            topics,
            self.broker_setting(NoOffsetsTopic::SETTING)?,
            metadata.brokers.len(),
        )
    }

    /// Returns the partitions that an ACL hides from this node.
    pub fn hidden_partitions(&self) -> Option<HiddenPartitions> {
        HiddenPartitions::sum(&self.hidden)
    }

    /// Returns the hidden partitions of which this broker has a replica.
    pub fn hidden_partitions_on(&self, broker: BrokerId) -> Option<HiddenPartitions> {
        HiddenPartitions::sum(self.hidden.get_key_value(&broker))
    }

    /// Stores an observation about the cluster. Ignores observations about connections.
    pub fn note(&mut self, observation: &Observation) {
        let throttled = match observation.fact {
            Fact::TopicSettings { .. } | Fact::BrokerSettings { .. } => {
                self.tightly_throttled_topics()
            }
            _ => BTreeSet::new(),
        };

        self.response_times.note(observation);
        self.store(observation);
        if !throttled.is_empty() && !throttled.is_subset(&self.tightly_throttled_topics()) {
            self.throttle_eased_at = observation.at;
        }
    }

    fn store(&mut self, observation: &Observation) {
        match &observation.fact {
            Fact::ClusterMetadata(reading) => self.note_metadata(reading),
            Fact::Quorum(reading) => self.note_quorum(reading),
            Fact::Offsets(reading) => self.note_offsets(reading),
            Fact::Sample(reading) => self.note_sample(reading),
            Fact::LogDirs(reading) => self.note_log_dirs(reading),
            Fact::SurvivingReplicas(reading) => {
                self.surviving_replicas
                    .insert(reading.broker, reading.clone());
            }
            Fact::Reassignments {
                sent_at,
                partitions,
            } => self.note_reassignments(*sent_at, partitions),
            Fact::TopicSettings { effective, own } => {
                self.note_topic_settings(effective, own);
                self.throttled_fetches = self.sum_throttled_fetches();
            }
            Fact::BrokerSettings { broker, settings } => {
                self.broker_settings.insert(*broker, Arc::clone(settings));
                if let Some(current) = &self.metadata {
                    self.broker_settings
                        .retain(|broker, _| current.metadata.brokers.contains_key(broker));
                }
            }
            Fact::LeaderEpochEnds(reading) => {
                let lost = self.acknowledged.note_epoch_ends(reading, observation.at);
                self.lost_records.extend(lost);
            }
            Fact::Release { broker, release } => {
                self.releases.insert(*broker, *release);
            }
            Fact::Unavailable {
                broker: Some(_),
                probe: ProbeKind::Connection | ProbeKind::Ping,
                ..
            } => {}
            Fact::Unavailable {
                broker,
                probe,
                error,
            } => {
                self.note_probe_error(observation.at, *broker, *probe, *error);
            }
            Fact::Ping { .. }
            | Fact::Connection { .. }
            | Fact::NewConnection { .. }
            | Fact::Forwarded { .. }
            | Fact::FreshLogEndOffsets(_)
            | Fact::LateResponse(_)
            | Fact::LocalHealth(_) => {}
        }
    }

    /// Stores new metadata.
    ///
    /// If the reading was requested before the newest known metadata, only its partitions with a
    /// higher leader epoch are taken over. The result must not depend on the order in which two
    /// brokers respond.
    pub fn note_metadata(&mut self, reading: &MetadataReading) {
        let (metadata, sources, confirmed_at, scope) = match &self.metadata {
            Some(known) if reading.sent_at < known.confirmed_at => (
                known.metadata.completed_by(&reading.metadata),
                known.sources.clone(),
                known.confirmed_at,
                known.scope.clone(),
            ),
            known => {
                self.probe_errors.remove(&ProbeKind::Metadata);
                // The response of a lagging broker must not undo an election that is already known.
                let completed = match known {
                    Some(known) => reading.metadata.completed_by(&known.metadata),
                    None => Arc::clone(&reading.metadata),
                };
                (
                    completed,
                    reading.sources.clone(),
                    reading.sent_at,
                    reading.scope.clone(),
                )
            }
        };

        let loads = match &self.metadata {
            Some(current) if Arc::ptr_eq(&current.metadata, &metadata) => {
                Arc::clone(&current.loads)
            }
            _ => Arc::new(broker_loads(&metadata)),
        };

        for hidden in self.hidden.values_mut().filter(|hidden| !hidden.is_empty()) {
            for topic in metadata.topics.values() {
                hidden.remove(&topic.name);
            }
        }

        self.note_inherited_waits(&metadata, confirmed_at);
        self.log_end_offsets
            .retain(|broker, _| loads.contains_key(broker));
        self.surviving_replicas
            .retain(|broker, _| loads.contains_key(broker));
        for (leader, writes) in &mut self.waiting_writes {
            writes.retain_led(*leader, &metadata);
        }
        self.unfenced_at
            .retain(|broker, _| metadata.is_active(*broker));

        if let Some(before) = &self.metadata {
            if !Arc::ptr_eq(&before.metadata, &metadata) {
                self.last_isrs.note(&before.metadata, &metadata);
                self.unchanged_leaders.note(&before.metadata, &metadata);
            }

            for &broker in metadata.brokers.keys() {
                if metadata.is_active(broker) && !before.metadata.is_active(broker) {
                    self.unfenced_at.insert(broker, confirmed_at);
                }
            }
        }

        let cluster_read_at = match &self.metadata {
            // Only a reading of the whole cluster moves this time forward. A reading that arrives
            // out of order contributes only its elections, and does not move it either.
            Some(known) if scope != ReadScope::Cluster => known.cluster_read_at,
            _ => confirmed_at,
        };
        let before = self.metadata.replace(CurrentMetadata {
            metadata,
            sources,
            confirmed_at,
            scope,
            cluster_read_at,
            loads,
        });
        if let Some(before) = before {
            self.note_throttled_reassignments(&before.metadata, confirmed_at);
        }
        self.note_waits();
    }

    fn note_probe_error(
        &mut self,
        at: Timestamp,
        broker: Option<BrokerId>,
        probe: ProbeKind,
        error: ProbeError,
    ) {
        if let Some(broker) = broker {
            // Remember a single broker's error only for its offsets and log directories, which no
            // other broker can report. For all other data, Tanist can ask another broker.
            if matches!(probe, ProbeKind::Offsets | ProbeKind::LogDirs) {
                self.broker_probe_errors.insert((probe, broker), error);
            }
            return;
        }

        let (_, last_error) = self.probe_errors.entry(probe).or_insert((at, error));
        *last_error = error;
    }

    fn note_quorum(&mut self, reading: &QuorumReading) {
        self.probe_errors.remove(&ProbeKind::Quorum);
        if self.controller.is_none_or(|(_, at)| reading.sent_at >= at) {
            self.controller = Some((reading.controller, reading.sent_at));
            self.voters.clone_from(&reading.voters);
        }
    }

    /// Returns the partitions that Kafka moves to other brokers.
    ///
    /// The list of them is read every 30 s, and a failover must not wait for the next one. Newer
    /// metadata shows which moves have ended: Kafka ends a move as soon as all replicas are in
    /// sync.
    pub fn moving_partitions(&self) -> BTreeSet<PartitionId> {
        let Some((listed_at, listed)) = &self.reassigning else {
            return BTreeSet::new();
        };

        let mut moving: BTreeSet<PartitionId> = listed.keys().copied().collect();
        if let Some(current) = &self.metadata
            && current.confirmed_at > *listed_at
        {
            moving.retain(|id| {
                let partition = current.metadata.partitions.get(id);
                partition.is_some_and(|partition| partition.isr.len() != partition.replicas.len())
            });
        }

        moving
    }

    pub(crate) fn moving_topics(&self) -> BTreeSet<TopicId> {
        self.moving_partitions().iter().map(|id| id.topic).collect()
    }

    /// Returns the data that this node cannot read, and why.
    pub fn unavailable_probes(&self) -> impl Iterator<Item = UnavailableProbe> {
        let by_cluster = self
            .probe_errors
            .iter()
            .map(|(&probe, &(_, error))| UnavailableProbe {
                error,
                probe,
                broker: None,
            });
        let by_broker = self
            .broker_probe_errors
            .iter()
            .map(|(&(probe, broker), &error)| UnavailableProbe {
                error,
                probe,
                broker: Some(broker),
            });

        by_cluster.chain(by_broker)
    }

    /// Returns the controllers that do not follow the active one.
    pub fn silent_controllers(&self) -> Vec<ControllerId> {
        self.voters
            .iter()
            .filter(|(_, ago)| ago.is_none_or(|ago| ago > SILENT_CONTROLLER_AFTER))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns the topics whose replication is slowed down.
    pub fn throttled_topics(&self) -> impl Iterator<Item = &TopicId> {
        self.topic_settings
            .iter()
            .filter(|(_, settings)| has_throttle(settings))
            .map(|(id, _)| id)
    }

    /// Returns whether a majority of Kafka's controllers works without this one. `false` if they
    /// are not known.
    pub fn keeps_majority_without(&self, own: ControllerId) -> bool {
        let silent = self.silent_controllers();
        let working = self
            .voters
            .keys()
            .filter(|id| **id != own && !silent.contains(id))
            .count();

        working > self.voters.len() / 2
    }

    /// Returns the time since a request last reached the active controller.
    pub fn controller_ok_ago(&self, now: Timestamp) -> Option<Duration> {
        self.controller.map(|(_, at)| now.since(at))
    }

    pub(super) fn note_offsets(&mut self, reading: &OffsetsReading) {
        self.probe_errors.remove(&ProbeKind::Offsets);
        self.broker_probe_errors
            .remove(&(ProbeKind::Offsets, reading.broker));

        self.note_lost_records(reading);
        self.note_log_end_offsets(reading);
        self.note_replication(reading, true);
    }

    /// Notes any acknowledged records that the leader in `reading` has lost, and forgets old
    /// losses.
    fn note_lost_records(&mut self, reading: &OffsetsReading) {
        let Some(current) = &self.metadata else {
            return;
        };
        if reading.high_watermarks.is_empty() {
            return;
        }

        let lost = self.acknowledged.note(reading, &current.metadata);
        self.lost_records.extend(lost);

        self.lost_records.retain(|id, loss| {
            let is_recent = reading.sent_at.since(loss.noticed_at) < LOST_RECORDS_KEPT_FOR;
            is_recent && current.metadata.partitions.contains_key(id)
        });
    }

    /// Returns a probe that checks whether the broker of `reading` still has all acknowledged
    /// records of the partitions for which it was elected. Returns `None` if every such election
    /// has been checked.
    pub(super) fn epoch_probe_after(&self, reading: &OffsetsReading) -> Option<ProbeRequest> {
        let queries = self.acknowledged.open_queries(reading);
        (!queries.is_empty()).then_some(ProbeRequest::LeaderEpochEnds {
            leader: reading.broker,
            queries,
        })
    }

    /// Stores the log end offsets of a broker, and forgets those of replicas that it no longer has.
    fn note_log_end_offsets(&mut self, reading: &OffsetsReading) {
        let log_end_offsets = self.log_end_offsets.entry(reading.broker).or_default();
        log_end_offsets.note(reading);

        let Some(current) = &self.metadata else {
            return;
        };
        let replicas = current
            .loads
            .get(&reading.broker)
            .map_or(0, |load| load.replicas);
        if log_end_offsets.len() > usize::try_from(replicas).unwrap_or(usize::MAX) {
            log_end_offsets.retain_replicas(reading.broker, &current.metadata);
        }
    }

    fn note_sample(&mut self, reading: &OffsetsReading) {
        self.broker_probe_errors
            .remove(&(ProbeKind::Offsets, reading.broker));
        self.log_end_offsets
            .entry(reading.broker)
            .or_default()
            .note(reading);
        self.note_replication(reading, false);
    }

    fn note_replication(&mut self, reading: &OffsetsReading, is_regular: bool) {
        let broker = reading.broker;
        let mut writes = self.waiting_writes.remove(&broker).unwrap_or_default();
        writes.note(reading, self, is_regular);
        self.waiting_writes.insert(broker, writes);
        for (leader, writes) in &mut self.waiting_writes {
            writes.measure_lags(*leader, &self.log_end_offsets);
        }

        let deadline = self.stuck_deadline().unwrap_or(SETTLES_WITHIN);
        self.trials.note_reading(reading, deadline);
        if let Some(current) = &self.metadata {
            self.trials.note_rejoined(&current.metadata);
        }
        self.note_progress(reading);
        self.note_fetches(broker);
        self.note_waits();
    }

    /// Returns the partitions whose leader had records after the high watermark when it was read
    /// last.
    pub(super) fn unfetched_records(&self) -> impl Iterator<Item = UnfetchedRecords> {
        self.waiting_writes
            .iter()
            .flat_map(|(leader, writes)| writes.unfetched(*leader))
    }

    /// Returns the last log end offset of a replica, and when it was requested.
    pub fn log_end_offset(
        &self,
        id: &PartitionId,
        broker: BrokerId,
    ) -> Option<(LogEndOffset, Timestamp)> {
        self.log_end_offsets.get(&broker)?.get(id)
    }

    /// Returns how many of its leader's records each in-sync follower lacks. `fresh` has extra
    /// readings of the followers' log end offsets, which are used where they are newer.
    pub fn missing_records(&self, fresh: &PerReplica<LogEndOffset>) -> PerReplica<MissingRecords> {
        let Some(metadata) = self.metadata() else {
            return PerReplica::default();
        };

        let mut missing_records = Vec::new();
        for (&leader, writes) in &self.waiting_writes {
            for UnfetchedRecords { id, .. } in writes.unfetched(leader) {
                let partition = match metadata.partitions.get(&id) {
                    Some(partition) if partition.leader == Some(leader) => partition,
                    _ => continue,
                };
                for &follower in partition.isr.iter().filter(|member| **member != leader) {
                    let regular = self.log_end_offset(&id, follower).map(|(end, _)| end);
                    let newest = regular
                        .into_iter()
                        .chain(fresh.get(&id, follower))
                        .max_by_key(|end| (end.leader_epoch, end.offset));
                    missing_records.extend(
                        writes
                            .missing_records_of(&id, follower, newest)
                            .map(|missing| (id, follower, missing)),
                    );
                }
            }
        }
        missing_records.into_iter().collect()
    }

    /// Returns the brokers that stay in an ISR, although they keep lacking more than a second of that
    /// partition's records.
    pub fn late_followers(&self, now: Timestamp) -> BTreeSet<BrokerId> {
        self.waiting_writes
            .values()
            .flat_map(|writes| writes.late_followers(now))
            .collect()
    }

    /// Returns whether the followers of `leader` have received no record from it for a whole
    /// `LOG_END_OFFSET_INTERVAL`. Internal topics are ignored, because a broker also writes to them
    /// without any client.
    ///
    /// If `busy_until` is given, the result is `true` only if one of the broker's partitions was
    /// still busy at that time or later.
    pub fn have_writes_stopped(&self, leader: BrokerId, busy_until: Option<Timestamp>) -> bool {
        let Some(metadata) = self.metadata() else {
            return false;
        };

        let mut logs = Vec::new();
        for &follower in self
            .log_end_offsets
            .keys()
            .filter(|broker| **broker != leader)
        {
            logs.extend(self.replicas_of(follower).filter(|log| {
                let topic = metadata.topics.get(&log.id.topic);
                let is_follower = metadata.partitions.get(&log.id).is_some_and(|partition| {
                    partition.leader == Some(leader) && partition.isr.contains(&follower)
                });
                is_follower && topic.is_none_or(|topic| !topic.internal)
            }));
        }

        let Some(read_at) = logs.iter().map(|log| log.requested_at).max() else {
            return false;
        };
        let has_grown = logs.iter().any(|log| {
            log.growth.grew_after.is_some()
                && read_at.since(log.growth.still_since) < LOG_END_OFFSET_INTERVAL
        });

        !has_grown && busy_until.is_none_or(|at| logs.iter().any(|log| log.was_busy_until(at)))
    }

    /// Returns the newest reading of each replica of a broker.
    pub(super) fn replicas_of(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = ReplicaLogEndOffset> {
        self.log_end_offsets
            .get(&broker)
            .into_iter()
            .flat_map(BrokerLogEndOffsets::replicas)
    }

    /// Returns the partitions that a broker has fetched from their present leader after this time,
    /// each with that leader.
    pub fn fetched_by(
        &self,
        follower: BrokerId,
        after: Timestamp,
    ) -> impl Iterator<Item = (PartitionId, BrokerId)> {
        self.replicas_of(follower)
            .filter(move |replica| replica.has_grown_after(after))
            .filter_map(move |replica| {
                let partition = self.metadata()?.partitions.get(&replica.id)?;
                let leader = partition.leader.filter(|leader| *leader != follower)?;
                replica
                    .has_fetched_after(after, partition)
                    .then_some((replica.id, leader))
            })
    }

    pub fn note_log_dirs(&mut self, reading: &LogDirsReading) {
        self.probe_errors.remove(&ProbeKind::LogDirs);
        self.broker_probe_errors
            .remove(&(ProbeKind::LogDirs, reading.broker));

        let fresh =
            BrokerLogDirs::new(reading, self.log_dirs.get(&reading.broker).map(Arc::as_ref));

        // Calculated here because log directories are read only every 30 s, but snapshots are taken
        // all the time.
        let growth = self
            .metadata()
            .and_then(|metadata| fresh.led_growth_bytes_per_s(reading.broker, metadata));
        self.disk_usage
            .insert(reading.broker, (fresh.total_replica_bytes(), growth));
        if let Some(current) = &self.metadata {
            Arc::make_mut(&mut self.daily_traffic).note(
                reading.broker,
                reading.sent_at,
                &fresh,
                &current.metadata,
            );
        }

        self.hidden.insert(reading.broker, reading.hidden.clone());
        self.log_dirs.insert(reading.broker, Arc::new(fresh));
        self.note_peak_traffic(reading.sent_at);
        self.note_measured_traffic();
    }

    /// Returns whether Kafka can complete a reassignment while a replica that is not being moved is
    /// out of sync. Before 4.3, Kafka waits for that replica (KAFKA-19975).
    pub fn moves_end_without_other_replicas(&self) -> bool {
        !self.log_dirs.is_empty()
            && self
                .log_dirs
                .values()
                .all(|dirs| dirs.is_kafka_4_3_or_later())
    }

    pub(super) fn note_reassignments(
        &mut self,
        sent_at: Timestamp,
        partitions: &BTreeMap<PartitionId, OngoingReassignment>,
    ) {
        self.probe_errors.remove(&ProbeKind::Reassignments);
        if self
            .reassigning
            .as_ref()
            .is_none_or(|(at, _)| sent_at >= *at)
        {
            let before = self.reassigning.replace((sent_at, partitions.clone()));
            let have_ended =
                partitions.is_empty() && before.is_some_and(|(_, old)| !old.is_empty());
            if have_ended && self.throttled_topics().next().is_some() {
                self.throttle_eased_at = self.throttle_eased_at.max(sent_at);
            }
        }
    }

    /// Stores the settings of these topics, and forgets those of deleted topics.
    fn note_topic_settings(&mut self, effective: &TopicSettings, own: &TopicSettings) {
        for (known, fresh) in [
            (&mut self.topic_settings, effective),
            (&mut self.own_topic_settings, own),
        ] {
            let known = Arc::make_mut(known);
            known.extend(fresh.iter().map(|(topic, values)| (*topic, values.clone())));
            if let Some(current) = &self.metadata {
                known.retain(|topic, _| current.metadata.topics.contains_key(topic));
            }
        }
    }
}

fn has_throttle(topic_settings: &BTreeMap<String, String>) -> bool {
    THROTTLED_REPLICAS
        .iter()
        .filter_map(|name| topic_settings.get(*name))
        .any(|replicas| !replicas.is_empty())
}

fn is_led_by(id: &PartitionId, broker: BrokerId, metadata: &ClusterMetadata) -> bool {
    metadata
        .partitions
        .get(id)
        .is_some_and(|partition| partition.leader == Some(broker))
}

/// Collects one kind of value from the readings of all brokers.
pub fn per_replica<R, T: Copy>(
    readings: &BTreeMap<BrokerId, R>,
    values: impl Fn(&R) -> BrokerValues<T>,
) -> PerReplica<T> {
    let mut all = PerReplica::default();
    for (broker, own) in readings {
        all.set_broker(*broker, values(own));
    }
    all
}
