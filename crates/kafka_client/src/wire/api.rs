//! The requests that Tanist can send, with their versions, and whether they change Kafka.
//!
//! All listed versions use flexible encoding: request header 2 and response header 1. There are two
//! exceptions: `ApiVersions` always has response header 0, and `SaslHandshake` uses the old
//! encoding.

use std::fmt;

/// A kind of request, with its name in Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::Display, strum::EnumIter)]
pub enum Api {
    /// Returns the supported versions. Also used as ping.
    ApiVersions,
    /// Names the SASL mechanism of the authentication that follows.
    SaslHandshake,
    /// Contains one message of an authentication.
    SaslAuthenticate,
    /// Brokers, topics, leaders and ISR.
    Metadata,
    /// Like `Metadata`, but with the eligible leader replicas, and in pages (from Kafka 3.8 on).
    DescribeTopicPartitions,
    DescribeCluster,
    /// The position of every node in the metadata log.
    DescribeQuorum,
    ListOffsets,
    /// Tanist uses it only to find where leader epochs end. Only the test lab fetches records.
    Fetch,
    /// The open transactions of a replica.
    DescribeProducers,
    DescribeLogDirs,
    ListPartitionReassignments,
    /// Where an epoch ends in a leader's log.
    OffsetForLeaderEpoch,
    DescribeConfigs,
    DescribeAcls,
    /// The consumer groups that a broker coordinates.
    ListGroups,
    /// The positions of consumer groups.
    OffsetFetch,
    /// The members of groups with the classic protocol.
    DescribeGroups,
    /// The members of groups with the protocol of KIP-848 (from Kafka 4.0 on).
    ConsumerGroupDescribe,
    CreateTopics,
    /// Adds partitions to a topic.
    CreatePartitions,
    ElectLeaders,
    AlterPartitionReassignments,
    IncrementalAlterConfigs,
    UnregisterBroker,
    // Only the test lab sends the following requests. They are listed here so that its connections
    // also check the access mode and the versions.
    Produce,
    DeleteTopics,
    /// Sets the password of a user.
    AlterUserScramCredentials,
    /// A heartbeat in the name of a broker, which fences it.
    BrokerHeartbeat,
}

/// Whether a request can change Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Touch {
    Looks,
    Changes,
}

/// Whether a connection may change Kafka. This cannot change while it is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessMode {
    /// Requests that change Kafka are refused before anything is sent.
    ReadOnly,
    ReadWrite,
}

/// An inclusive range of versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    pub min: i16,
    pub max: i16,
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.min, self.max)
    }
}

impl Api {
    /// Returns the API key, the lowest and the highest version that Tanist supports, and whether
    /// the request changes Kafka.
    ///
    /// Each range begins with a version that Kafka 3.7 supports, and ends where newer versions
    /// contain nothing that Tanist needs.
    fn row(self) -> (i16, i16, i16, Touch) {
        match self {
            Self::Produce => (0, 9, 9, Touch::Changes),
            // Version 12 added the ends of epochs. Version 13 added topic IDs, which fetches from
            // the metadata log require.
            Self::Fetch => (1, 13, 13, Touch::Looks),
            Self::ListOffsets => (2, 7, 7, Touch::Looks),
            Self::Metadata => (3, 12, 12, Touch::Looks),
            // Version 1 introduced `SaslAuthenticate`.
            Self::SaslHandshake => (17, 1, 1, Touch::Looks),
            Self::ApiVersions => (18, 0, 3, Touch::Looks),
            // Version 8 can ask about several groups at once.
            Self::OffsetFetch => (9, 8, 8, Touch::Looks),
            Self::DescribeGroups => (15, 5, 5, Touch::Looks),
            // Version 4 added the group's state, and version 5 (Kafka 3.8) its protocol.
            Self::ListGroups => (16, 4, 5, Touch::Looks),
            Self::CreateTopics => (19, 7, 7, Touch::Changes),
            Self::DeleteTopics => (20, 6, 6, Touch::Changes),
            Self::OffsetForLeaderEpoch => (23, 4, 4, Touch::Looks),
            Self::DescribeAcls => (29, 3, 3, Touch::Looks),
            Self::DescribeConfigs => (32, 4, 4, Touch::Looks),
            // Version 5 (Kafka 4.3) shows cordoned directories.
            Self::DescribeLogDirs => (35, 4, 5, Touch::Looks),
            Self::CreatePartitions => (37, 3, 3, Touch::Changes),
            // Version 1 added the lifetime of the session.
            Self::SaslAuthenticate => (36, 2, 2, Touch::Looks),
            Self::ElectLeaders => (43, 2, 2, Touch::Changes),
            Self::IncrementalAlterConfigs => (44, 1, 1, Touch::Changes),
            // Version 1 (Kafka 4.1) can forbid changes of the replication factor.
            Self::AlterPartitionReassignments => (45, 0, 1, Touch::Changes),
            Self::ListPartitionReassignments => (46, 0, 0, Touch::Looks),
            Self::AlterUserScramCredentials => (51, 0, 0, Touch::Changes),
            // Version 1 added fetch times, and version 2 the addresses of controllers.
            Self::DescribeQuorum => (55, 1, 2, Touch::Looks),
            // Version 1 added controllers, and version 2 (Kafka 4.0) fenced brokers.
            Self::DescribeCluster => (60, 1, 2, Touch::Looks),
            Self::DescribeProducers => (61, 0, 0, Touch::Looks),
            Self::BrokerHeartbeat => (63, 0, 0, Touch::Changes),
            Self::UnregisterBroker => (64, 0, 0, Touch::Changes),
            Self::ConsumerGroupDescribe => (69, 0, 0, Touch::Looks),
            Self::DescribeTopicPartitions => (75, 0, 0, Touch::Looks),
        }
    }

    /// Returns the API key, which names the request in its header.
    pub fn key(self) -> i16 {
        self.row().0
    }

    /// Returns the versions that Tanist can send. A broker may support others.
    pub fn versions(self) -> Versions {
        let (_, min, max, _) = self.row();
        Versions { min, max }
    }

    /// Returns whether this request only reads, or can change Kafka.
    pub fn touch(self) -> Touch {
        self.row().3
    }
}

impl AccessMode {
    /// Returns whether a connection in this access mode may send the request.
    pub fn permits(self, api: Api) -> bool {
        self == Self::ReadWrite || api.touch() == Touch::Looks
    }
}
