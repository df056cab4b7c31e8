//! The requests that Tanist sends to Kafka, and the replies.
//!
//! They use the types of `tanist_model`. The network converts topic names, addresses and API
//! versions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::network::Pong;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use tanist_model::change::plan::{SettingOwner, TopicToCreate};
use tanist_model::failover::observation::{
    BrokerSettings, LogDirsReading, OffsetsReading, QuorumReading,
};
use tanist_model::kafka::lost_records::{EpochQuery, LeaderEpochEnd};
pub use tanist_model::kafka::metadata::OngoingReassignment;
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata};

/// A request to one broker. [`Self::is_change`] tells which ones can change the cluster.
#[derive(Debug, Clone, PartialEq, Eq, strum::IntoStaticStr)]
pub enum Request {
    Ping,
    /// Reads all brokers and topics, with the eligible leader replicas. It is slower than
    /// [`Self::Metadata`].
    ClusterMetadata,
    /// Like [`Self::ClusterMetadata`], for all brokers and only these topics.
    ClusterMetadataOf(BTreeSet<TopicId>),
    /// Reads the positions of all brokers and controllers in the metadata log. The broker asks the
    /// active controller.
    Quorum,
    /// Reads the log end offsets of the broker's replicas, and the high watermarks of partitions
    /// that it leads.
    Offsets {
        hosted: Vec<PartitionId>,
        led: Vec<PartitionId>,
    },
    /// Reads where these leader epochs end in the broker's own logs, also if it does not lead.
    ///
    /// It is a `Fetch` beyond the end of each log, with the epoch as
    /// `LastFetchedEpoch` (KIP-595), so it returns no records. It needs the `Read` permission.
    FetchEpochEnds(BTreeMap<PartitionId, LeaderEpoch>),
    /// Reads the transactions that are open in the broker's own logs (`DescribeProducers`,
    /// KIP-664). It needs the `Read` permission.
    OpenTransactions(Vec<PartitionId>),
    LogDirs,
    /// Reads the throttles of the broker, and its settings that people can change.
    BrokerSettings,
    TopicSettings(BTreeSet<TopicId>),
    /// Reads these topics, or all if the set is empty. The broker responds from its own copy of the
    /// metadata, which may be outdated.
    Metadata(BTreeSet<TopicId>),
    /// Reads where earlier epochs end in logs that the broker leads (`OffsetForLeaderEpoch`). It
    /// needs only the `Describe` permission.
    LeaderEpochEnds(BTreeMap<PartitionId, EpochQuery>),
    DescribeCluster,
    ListReassignments,
    /// Changes replica lists. If a partition occurs several times, Kafka computes all changes from
    /// the present state and commits them together.
    Reassign {
        reassignments: Vec<Reassignment>,
        factor_change: ReplicationFactorChange,
    },
    /// Asks whether Kafka accepts a broker in a list of replicas, and changes nothing.
    ///
    /// The request is a reassignment to this broker alone, with
    /// [`ReplicationFactorChange::Forbidden`]. Kafka must refuse it, so the partition must have
    /// several replicas. The error is `InvalidReplicaAssignment` if the broker is cordoned or not
    /// registered, and otherwise `InvalidReplicationFactor`. Kafka before 4.1 would carry the
    /// reassignment out, so there the request fails as unsupported, without being sent.
    CheckReplica {
        partition: PartitionId,
        broker: BrokerId,
    },
    ElectLeaders {
        kind: ElectionKind,
        partitions: Vec<PartitionId>,
    },
    UnregisterBroker(BrokerId),
    /// Changes settings of topics and brokers. A broker accepts only its own settings.
    AlterSettings(NewSettings),
    /// Adds partitions with these replicas to a topic. Fails unless it has `existing` partitions.
    CreatePartitions {
        topic: TopicId,
        existing: u32,
        replicas: Vec<Vec<BrokerId>>,
    },
    CreateTopic(TopicToCreate),
}

/// The new value of each setting, by topic or broker. `None` returns a setting to its default.
pub type NewSettings = BTreeMap<SettingOwner, BTreeMap<String, Option<String>>>;

impl Request {
    /// Returns whether the request can change Kafka.
    pub fn is_change(&self) -> bool {
        matches!(
            self,
            Self::Reassign { .. }
                | Self::ElectLeaders { .. }
                | Self::UnregisterBroker(_)
                | Self::AlterSettings(_)
                | Self::CreatePartitions { .. }
                | Self::CreateTopic(_)
        )
    }
}

/// A new replica list, or `None` to cancel a reassignment in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    pub partition: PartitionId,
    /// The preferred leader comes first.
    pub replicas: Option<Vec<BrokerId>>,
}

/// `AllowReplicationFactorChange` (KIP-860). Kafka ignores it before 4.1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicationFactorChange {
    Forbidden,
    Allowed,
}

/// The `ElectionType` of Kafka's `ElectLeaders` request (KIP-460).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ElectionKind {
    /// Elects the first replica in the list if it is in sync.
    Preferred,
    /// Elects a replica that is not in sync, if the partition has no leader. May lose acknowledged
    /// records.
    Unclean,
}

/// A broker's response to a [`Request`]. It can contain errors of single partitions or topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Pong(Pong),
    Quorum(QuorumReading),
    Offsets(OffsetsReading),
    /// The error is `OffsetOutOfRange` if the epoch is newer than all epochs of the log.
    FetchedEpochEnds(BTreeMap<PartitionId, Result<FetchedEpochEnd, ResponseError>>),
    /// The first offset of each open transaction. Partitions with an error are missing.
    OpenTransactions(BTreeMap<PartitionId, BTreeSet<Offset>>),
    LogDirs(LogDirsReading),
    BrokerSettings(BrokerSettings),
    TopicSettings(TopicSettings),
    /// The cluster as the broker sees it. It lacks `min.insync.replicas` and reassignments.
    Metadata(Arc<ClusterMetadata>),
    /// Where the requested leader epoch ends in each partition. Partitions with an error are
    /// missing.
    LeaderEpochEnds(BTreeMap<PartitionId, LeaderEpochEnd>),
    Cluster {
        /// The registered brokers: `Active` or `Fenced`.
        registered: BTreeMap<BrokerId, BrokerState>,
        /// Whether this Kafka version lists fenced brokers (4.0 and later).
        includes_fenced: bool,
    },
    Reassignments(BTreeMap<PartitionId, OngoingReassignment>),
    /// The error of each partition, or `None` if the request succeeded for it. A partition that
    /// occurred several times has an error if one of its changes failed.
    PartitionResults(BTreeMap<PartitionId, Option<ResponseError>>),
    /// The error of each topic or broker, or `None` if its settings were changed.
    SettingResults(BTreeMap<SettingOwner, Option<ResponseError>>),
    TopicCreated(TopicId),
    Done,
}

/// A replica's response to [`Request::FetchEpochEnds`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchedEpochEnd {
    /// Where the next epoch of the log begins, or the log end offset if there is none.
    pub end: Offset,
    pub high_watermark: Offset,
}

/// See [`Fact::TopicSettings`](tanist_model::failover::observation::Fact).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicSettings {
    pub effective: BTreeMap<TopicId, BTreeMap<String, String>>,
    pub own: BTreeMap<TopicId, BTreeMap<String, String>>,
    pub min_isr: BTreeMap<TopicId, u16>,
}

/// Returns whether an error code means that a permission or authentication is missing.
pub fn is_denial(code: ResponseError) -> bool {
    matches!(
        code,
        ResponseError::TopicAuthorizationFailed
            | ResponseError::GroupAuthorizationFailed
            | ResponseError::ClusterAuthorizationFailed
            | ResponseError::SaslAuthenticationFailed
    )
}
