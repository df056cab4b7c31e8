//! Snapshots: everything that one decision depends on, from all nodes, with a list of missing data.
//!
//! Together with the policy, a snapshot is complete, so a recorded decision can be computed again
//! at any time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::broker_status::{BrokerOutage, BrokerStatus, EARLIER_OUTAGES_KEPT_FOR, Eligibility};
use super::fast_failover::KafkaRelease;
use super::missing_records::MissingRecords;
use super::observation::{LogEndOffset, ProbeError, ProbeKind, ReadScope, Report};
use super::plan::{Origin, Purpose};
use super::replication::{ElectionObstacle, ExhaustedThrottle, StuckRemedy};
use crate::basics::ids::{
    BrokerId, ChangeId, ControllerId, IncidentId, NodeId, PartitionId, TopicId,
};
use crate::basics::json::is_default;
use crate::basics::time::{LogTime, Millis};
use crate::kafka::metadata::{ClusterMetadata, Partition, PartitionSet};
use crate::kafka::per_replica::PerReplica;

/// Everything that one decision depends on, apart from the policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Snapshot {
    pub taken_at: LogTime,
    /// The trio leader.
    pub taken_by: NodeId,
    pub controller: Option<ControllerId>,
    /// The latest report of each node. The trio leader's own report has age 0.
    pub reports: BTreeMap<NodeId, ReceivedReport>,
    /// All Tanist nodes. A majority counts all of them, even those without a report.
    pub voters: BTreeSet<NodeId>,
    pub metadata: Arc<ClusterMetadata>,
    #[serde(with = "Millis", rename = "metadata_age_ms")]
    pub metadata_age: Duration,
    /// The brokers that have sent the metadata.
    pub metadata_sources: BTreeSet<BrokerId>,
    /// The partitions that the newest reading of the metadata has covered. `metadata_age` and
    /// `metadata_sources` apply only to them, so no plan may change other partitions.
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub metadata_scope: ReadScope,
    /// The load of each broker in the whole cluster. `metadata` may contain only the partitions
    /// that the decision affects.
    pub loads: BTreeMap<BrokerId, BrokerLoad>,
    /// The log end offsets from the regular readings, which are some seconds old. Idle replicas on
    /// brokers with many replicas can be missing.
    pub log_end_offsets: PerReplica<LogEndOffset>,
    /// The log end offsets of in-sync followers, read after the first sign that their leader has
    /// failed.
    #[serde(default, skip_serializing_if = "PerReplica::is_empty")]
    pub fresh_log_end_offsets: PerReplica<LogEndOffset>,
    /// The records that each in-sync follower lacks of its leader's log. Followers that lack
    /// nothing have no entry.
    #[serde(default, skip_serializing_if = "PerReplica::is_empty")]
    pub missing_records: PerReplica<MissingRecords>,
    /// The partitions for which Tanist does not know how many records the followers lack. Their
    /// leader does not respond, and may have got many records since its last reading.
    #[serde(default, skip_serializing_if = "PartitionSet::is_empty")]
    pub missing_records_unknown: PartitionSet,
    /// How many records per second each replica got, between the last two readings that showed
    /// growth. Idle replicas are missing.
    #[serde(default, skip_serializing_if = "PerReplica::is_empty")]
    pub records_in_per_sec: PerReplica<u64>,
    /// How fast each replica grew between the last two readings of its broker's log directories.
    /// Replicas that did not grow are missing.
    #[serde(default, skip_serializing_if = "PerReplica::is_empty")]
    pub bytes_in_per_sec: PerReplica<u64>,
    /// The sizes of the replicas of `__transaction_state`. Those that are newer than their broker's
    /// last reading are missing.
    #[serde(default, skip_serializing_if = "PerReplica::is_empty")]
    pub transaction_log_bytes: PerReplica<u64>,
    /// Partitions that are being reassigned, from `ListPartitionReassignments`.
    pub reassigning: BTreeSet<PartitionId>,
    /// Brokers whose log directories are all cordoned (KIP-1066). They must not lead, and no
    /// replica list may name them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub cordoned: BTreeSet<BrokerId>,
    /// The replicas whose log directory is certainly recorded in Kafka's metadata, by broker. Only
    /// brokers with several log directories, or with an unknown number, have an entry. On all other
    /// brokers, the directory of every replica is recorded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub known_directories: BTreeMap<BrokerId, Arc<PartitionSet>>,
    /// The Kafka releases that brokers of this cluster run, and on which the project has not tested
    /// fast failovers.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub untested_releases: BTreeSet<KafkaRelease>,
    /// Brokers that Kafka has unfenced some seconds ago, and that have not responded since. They
    /// may not have opened their client ports yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub just_unfenced: BTreeSet<BrokerId>,
    /// Topics with throttled replicas, unless the limits are far above the traffic.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub throttled_topics: BTreeSet<TopicId>,
    /// Brokers whose throttle as a follower is below their traffic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exhausted_throttles: BTreeMap<BrokerId, ExhaustedThrottle>,
    /// In-sync followers that have lacked records for seconds, with the partitions whose writes
    /// wait for them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stalled_followers: BTreeMap<BrokerId, PartitionSet>,
    /// In-sync followers that keep lacking more than a second of a partition's records.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub late_followers: BTreeSet<BrokerId>,
    /// The partitions whose writes have waited for followers for half of `replica.lag.time.max.ms`,
    /// grouped by the action that would unblock them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stuck: Vec<(StuckRemedy, PartitionSet)>,
    /// The brokers that fetch from no leader in the whole cluster, each with the evidence for that.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub not_fetching: BTreeMap<BrokerId, BTreeSet<ElectionObstacle>>,
    /// Constraints from Tanist's own replicated state.
    pub constraints: ActiveConstraints,
    pub missing: BTreeSet<MissingData>,
}

impl Snapshot {
    /// Returns whether the brokers that respond belong to another Kafka cluster. Their responses
    /// say nothing about the brokers of this snapshot.
    pub fn reaches_other_cluster(&self) -> bool {
        let other = MissingData::Probe(ProbeKind::Metadata, ProbeError::WrongCluster);
        self.missing.contains(&other)
    }

    /// Returns whether the metadata is too old to show what an active broker leads now.
    pub fn may_lead_unseen(&self, broker: BrokerId) -> bool {
        self.missing.contains(&MissingData::ClusterMetadata) && self.metadata.is_active(broker)
    }

    /// Returns when the remembered earlier outages of a broker began, oldest first.
    pub fn earlier_outages(&self, broker: BrokerId) -> &[LogTime] {
        let Some(status) = self.constraints.brokers.get(&broker) else {
            return &[];
        };

        // Skip the outages that are too old. The replicated state removes them only when it applies
        // its next audit record.
        let began = &status.earlier_outages;
        let too_old =
            began.partition_point(|at| self.taken_at.since(*at) >= EARLIER_OUTAGES_KEPT_FOR);
        began.get(too_old..).unwrap_or_default()
    }

    /// Returns the records that `follower` lacks in a partition. Returns `None` if there is no
    /// recent reading of the log end offset of `leader`.
    pub fn missing_records_of(
        &self,
        id: &PartitionId,
        leader: BrokerId,
        follower: BrokerId,
    ) -> Option<MissingRecords> {
        let is_read = self.log_end_offsets.get(id, leader).is_some();
        self.missing_records
            .get(id, follower)
            .or(is_read.then(MissingRecords::default))
    }

    /// Returns whether Kafka's list of reassignments or the metadata shows a reassignment.
    pub fn is_being_reassigned(&self, id: &PartitionId) -> bool {
        let partition = self.metadata.partitions.get(id);
        self.reassigning.contains(id) || partition.is_some_and(|partition| partition.reassigning)
    }

    /// Returns whether writes to the partition have waited for this follower for seconds.
    pub fn writes_wait_for(&self, follower: BrokerId, id: &PartitionId) -> bool {
        self.stalled_followers
            .get(&follower)
            .is_some_and(|partitions| partitions.contains(id))
    }

    /// Returns whether the partition's writes are stuck, and `remedy` would unblock them.
    pub fn is_remedy(&self, remedy: StuckRemedy, id: &PartitionId) -> bool {
        self.stuck
            .iter()
            .any(|(known, partitions)| *known == remedy && partitions.contains(id))
    }

    /// Returns whether the partition's writes are stuck, and electing a follower would unblock
    /// them.
    pub fn needs_election(&self, id: &PartitionId) -> bool {
        self.stuck.iter().any(|(remedy, partitions)| {
            matches!(remedy, StuckRemedy::Elect(_)) && partitions.contains(id)
        })
    }

    /// Returns the broker's recorded outage, or `None` if it has none.
    pub fn outage(&self, broker: BrokerId) -> Option<&BrokerOutage> {
        self.constraints.brokers.get(&broker)?.outage.as_ref()
    }

    /// Returns whether Kafka has not responded to a fast failover of this broker. A fast failover
    /// of another broker counts too, as long as its request is still open.
    pub fn has_failover_without_response(&self, broker: BrokerId) -> bool {
        self.constraints.brokers.iter().any(|(id, status)| {
            let outage = status.outage.as_ref();
            outage.is_some_and(|outage| outage.has_failover_without_response)
                && (*id == broker || !status.open_requests.is_empty())
        })
    }

    /// See [`BrokerStatus::may_lead`].
    pub fn may_lead(&self, broker: BrokerId) -> Eligibility {
        self.constraints
            .brokers
            .get(&broker)
            .map_or(Eligibility::Yes, |status| status.may_lead(self.taken_at))
    }

    /// Returns whether a person's rejection holds back plans with this purpose for the broker.
    pub fn is_rejected(&self, broker: BrokerId, purpose: Purpose) -> bool {
        let status = self.constraints.brokers.get(&broker);
        status.is_some_and(|status| status.repair.rejections.contains(&purpose))
    }

    /// Returns the broker whose outage an open incident is about.
    pub fn broker_of(&self, incident: IncidentId) -> Option<BrokerId> {
        let mut brokers = self.constraints.brokers.keys().copied();
        brokers.find(|broker| {
            self.outage(*broker)
                .is_some_and(|outage| outage.incident == incident)
        })
    }

    /// Returns `true` if Kafka's metadata certainly names the log directories of all replicas, or
    /// of all but one. If it does not, the request of a fast failover, which names the partition
    /// several times, can halt Kafka's controllers.
    pub fn knows_directories(&self, id: &PartitionId, partition: &Partition) -> bool {
        let is_unknown = |broker: &&BrokerId| {
            self.known_directories
                .get(broker)
                .is_some_and(|known| !known.contains(id))
        };
        partition.replicas.iter().filter(is_unknown).count() < 2
    }
}

/// How many partitions, how much data and how much traffic one broker has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BrokerLoad {
    pub partitions_led: u32,
    /// Partitions of internal topics that it leads. It is the coordinator of their groups and
    /// transactions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub internal_partitions_led: u32,
    pub replicas: u32,
    /// ISRs with at least two members, one of which is this broker.
    pub shared_isrs: u32,
    /// `None` if its log directories were not read.
    pub bytes: Option<u64>,
    /// Growth of the partitions that it leads. `None` until its log directories were read twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_in_per_sec: Option<u64>,
}

/// Pauses, maintenance and the past of brokers, from Tanist's replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ActiveConstraints {
    /// Also `true` if a node cannot read its pause file.
    pub paused: bool,
    pub maintenance: BTreeSet<BrokerId>,
    /// Brokers that people have demoted. They are the last choice as new leaders.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub demoted: BTreeSet<BrokerId>,
    /// The partitions to which a running change has added replicas before it removes the old ones.
    #[serde(default, skip_serializing_if = "PartitionSet::is_empty")]
    pub added_first: PartitionSet,
    /// The changes that have moved a leader a moment ago.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub have_elected: BTreeSet<ChangeId>,
    /// The incident whose plan is running. Only one disruptive plan runs at a time.
    pub in_flight: Option<IncidentId>,
    /// What Tanist remembers about brokers that have failed.
    pub brokers: BTreeMap<BrokerId, BrokerStatus>,
    /// `None` if the trio leader has no `isolate.command`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLimits>,
}

impl ActiveConstraints {
    /// Returns whether a failback, an undo or a change must move one partition alone before the
    /// others. A change need not if the brokers have just applied its last elections.
    pub fn begins_with_one_partition(&self, origin: &Origin) -> bool {
        !matches!(origin, Origin::Change { change, .. } if self.have_elected.contains(change))
    }
}

/// When Tanist may isolate a broker without asking a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IsolationLimits {
    /// The setting `isolate.after`.
    #[serde(with = "Millis", rename = "after_ms")]
    pub after: Duration,
    /// The brokers whose process Kafka's controllers do not need for their majority, as far as that
    /// is known for each broker on its own. The guard checks further conditions before an
    /// isolation.
    pub dispensable: BTreeSet<BrokerId>,
}

/// Something that was not known when a snapshot was taken.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MissingData {
    Report(NodeId),
    ClusterMetadata,
    LogEndOffsets(BrokerId),
    Probe(ProbeKind, ProbeError),
    /// The effective `min.insync.replicas` of some topics is unknown.
    MinIsr,
    Controller,
}

/// A node's report, with its age at the time of the snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceivedReport {
    pub node: NodeId,
    #[serde(with = "Millis", rename = "age_ms")]
    pub age: Duration,
    pub report: Report,
}

pub fn broker_loads(metadata: &ClusterMetadata) -> BTreeMap<BrokerId, BrokerLoad> {
    let mut loads: BTreeMap<BrokerId, BrokerLoad> = metadata
        .brokers
        .keys()
        .map(|broker| (*broker, BrokerLoad::default()))
        .collect();
    for (_, partition, topic) in metadata.partitions_with_topics() {
        if let Some(leader) = partition.leader {
            let load = loads.entry(leader).or_default();
            load.partitions_led += 1;
            load.internal_partitions_led += u32::from(topic.is_some_and(|topic| topic.internal));
        }

        for replica in &partition.replicas {
            loads.entry(*replica).or_default().replicas += 1;
        }

        if partition.isr.len() > 1 {
            for member in &partition.isr {
                loads.entry(*member).or_default().shared_isrs += 1;
            }
        }
    }

    loads
}
