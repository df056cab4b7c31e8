//! Collects what `/metrics` shows about the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strum::VariantArray;

use super::Monitor;
use super::changes::ChangeCounts;
use super::durations::{DurationCounts, FailoverPhase};
use super::replication::problems;
use tanist_model::answer::replication::{BrokerReplicasView, Lag, PartitionCounts};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{LogDirState, LogEndOffset, ProbeError, ProbeKind};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::kafka::per_replica::PerReplica;
use tanist_observe::partition_health::FreshFailures;

/// The metrics leave out metadata that is older than this. Otherwise a node that has lost its
/// connection to Kafka could keep an alert alive that the other nodes no longer confirm.
pub(super) const METADATA_AGE_MAX: Duration = Duration::from_secs(30);

/// The metrics report the active controller as unreachable when it has not responded for this long.
/// Tanist asks it several times a second, and Kafka needs up to 3 s to elect a new one.
const CONTROLLER_AGE_MAX: Duration = Duration::from_secs(5);

/// The values about Kafka that `/metrics` shows.
#[derive(Debug, Clone)]
pub struct ClusterMetrics {
    /// `None` if this node has no recent metadata.
    pub replication: Option<ReplicationMetrics>,
    pub changes: ChangeCounts,
    pub response_times: BTreeMap<BrokerId, DurationCounts>,
    pub failover_times: BTreeMap<FailoverPhase, DurationCounts>,
    /// The total time during which at least one partition accepted no writes, according to the
    /// audit records.
    pub write_outages: Duration,
    /// Time since the metadata was last confirmed, or since this node started.
    pub metadata_age: Duration,
    /// Time since the leaders and ISRs of all partitions were last read, or since this node
    /// started.
    pub partitions_age: Duration,
    /// Whether Kafka's controller responds through a broker. `None` if this node cannot tell.
    pub reaches_controller: Option<bool>,
    /// The number of controllers that do not follow the active controller. `None` if the active
    /// controller does not respond.
    pub controllers_behind: Option<usize>,
}

/// The metrics about partitions and replicas, which need recent metadata.
#[derive(Debug, Clone, Default)]
pub struct ReplicationMetrics {
    pub partitions: PartitionCounts,
    /// The number of replicated partitions that have all their replicas in the same rack, although
    /// the cluster has several racks.
    pub in_one_rack: u32,
    pub off_preferred_leader: u32,
    /// Partitions with fewer replicas than `risks.replicas_min`.
    pub below_policy: u32,
    /// How long the slowest reassignment has made no progress. Zero if there is none.
    pub reassignment_idle: Duration,
    pub throttled_topics: usize,
    pub brokers: Vec<BrokerReplicasView>,
    pub metadata_lags: BTreeMap<BrokerId, Duration>,
    pub log_dirs: Vec<(BrokerId, LogDirState)>,
}

/// The readings from which the per-topic metrics are calculated.
#[derive(Debug)]
pub struct TopicMetrics {
    pub metadata: Arc<ClusterMetadata>,
    pub log_end_offsets: PerReplica<LogEndOffset>,
}

impl Monitor {
    /// Returns the current values for `/metrics`. The lags ignore log end offsets that are older
    /// than `log_end_offset_age_max`.
    pub fn metrics(
        &self,
        now: Timestamp,
        log_end_offset_age_max: Duration,
        replicas_min: u32,
    ) -> ClusterMetrics {
        let current = self.readings.metadata.as_ref();
        let confirmed_at = current
            .map(|current| current.confirmed_at)
            .or(self.started_at);
        let metadata_age = confirmed_at.map_or(Duration::ZERO, |at| now.since(at));
        let recent = if metadata_age <= METADATA_AGE_MAX {
            current
        } else {
            None
        };

        // Prometheus does not see the first failover as an increase if there was no zero before.
        let mut failover_times: BTreeMap<_, _> = FailoverPhase::VARIANTS
            .iter()
            .map(|phase| (*phase, DurationCounts::default()))
            .collect();
        failover_times.extend(self.failover_times.clone());
        let reaches_controller = recent.and_then(|_| self.reaches_controller(now));
        ClusterMetrics {
            replication: recent.map(|current| {
                self.replication_metrics(
                    &current.metadata,
                    now,
                    log_end_offset_age_max,
                    replicas_min,
                )
            }),
            changes: self.changes.clone(),
            response_times: self.response_times.clone(),
            failover_times,
            metadata_age,
            partitions_age: current
                .map_or(metadata_age, |current| now.since(current.cluster_read_at)),
            write_outages: self.write_outages.total,
            reaches_controller,
            controllers_behind: (reaches_controller == Some(true))
                .then(|| self.readings.silent_controllers().len()),
        }
    }

    /// Returns the newest metadata and log end offsets, which other tasks can read without locking
    /// the monitor.
    pub fn topic_metrics(&self) -> Option<TopicMetrics> {
        let metadata = Arc::clone(&self.readings.metadata.as_ref()?.metadata);
        Some(TopicMetrics {
            metadata,
            log_end_offsets: self.readings.log_end_offsets_since(Timestamp(0)),
        })
    }

    fn replication_metrics(
        &self,
        metadata: &ClusterMetadata,
        now: Timestamp,
        log_end_offset_age_max: Duration,
        replicas_min: u32,
    ) -> ReplicationMetrics {
        let brokers = self
            .brokers(&[], now, log_end_offset_age_max)
            .map(|view| view.brokers)
            .unwrap_or_default();
        let mut metrics = ReplicationMetrics {
            reassignment_idle: self.reassignments.stalled(now, Duration::ZERO).1,
            throttled_topics: self.readings.throttled_topics().count(),
            metadata_lags: metadata
                .brokers
                .keys()
                .filter_map(|id| Some((*id, self.metadata_log.lag(*id)?)))
                .collect(),
            log_dirs: self.log_dirs(metadata),
            brokers,
            ..ReplicationMetrics::default()
        };

        let rack = |broker: &BrokerId| {
            metadata
                .brokers
                .get(broker)
                .and_then(|registration| registration.rack.as_ref())
        };
        let has_several_racks = metadata
            .brokers
            .keys()
            .map(rack)
            .collect::<BTreeSet<_>>()
            .len()
            > 1;

        // Judge the partitions by the metadata alone, so that these counts agree with Kafka's own
        // metrics.
        let metadata_only = FreshFailures::default();
        for row @ (_, partition, _) in metadata.partitions_with_topics() {
            // Pass no lag: `/metrics` shows the lag of each broker, and does not count lagging
            // partitions.
            metrics.partitions.add(
                &problems(metadata, row, &metadata_only, Lag::default()),
                partition.reassigning,
            );
            let replicas = &partition.replicas;
            let mut racks = replicas.iter().map(rack);
            let first_rack = racks.next().flatten();
            let in_one_rack = first_rack.is_some() && racks.all(|other| other == first_rack);
            metrics.in_one_rack +=
                u32::from(has_several_racks && replicas.len() > 1 && in_one_rack);
            let off_preferred =
                partition.leader.is_some() && partition.leader.as_ref() != replicas.first();
            metrics.off_preferred_leader += u32::from(off_preferred);
            metrics.below_policy +=
                u32::from(u32::try_from(replicas.len()).is_ok_and(|count| count < replicas_min));
        }

        metrics
    }

    /// Returns the log directories of all brokers that are in service. The state of others is
    /// unknown.
    fn log_dirs(&self, metadata: &ClusterMetadata) -> Vec<(BrokerId, LogDirState)> {
        let in_service = |broker: &BrokerId| {
            metadata
                .brokers
                .get(broker)
                .is_some_and(|known| !known.state.is_out_of_service())
        };
        let brokers = self
            .readings
            .log_dirs
            .iter()
            .filter(|(broker, _)| in_service(broker));

        brokers
            .flat_map(|(broker, dirs)| dirs.dirs().iter().map(|dir| (*broker, dir.clone())))
            .collect()
    }

    /// Returns whether the active controller responds, or `None` if this node cannot tell. Fresh
    /// metadata does not prove that, because brokers serve metadata even if the controllers have
    /// lost their majority.
    fn reaches_controller(&self, now: Timestamp) -> Option<bool> {
        let recent = |at: Timestamp| now.since(at) <= CONTROLLER_AGE_MAX;
        if self.readings.controller.is_some_and(|(_, at)| recent(at)) {
            return Some(true);
        }
        let (since, error) = self.readings.probe_errors.get(&ProbeKind::Quorum)?;
        (*error == ProbeError::NoResponse && !recent(*since)).then_some(false)
    }
}
