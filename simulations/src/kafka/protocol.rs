//! The messages between clients and the simulated cluster: connections, requests, responses and
//! events.
//!
//! They are values, not bytes. Other tests check the wire format against real Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use kafka_protocol::ResponseError;

pub use super::consume::{FetchRequest, FetchedRecords};
pub use super::throttle::{ReplicaSelection, ThrottleRates, ThrottledReplicas};
pub use tanist_kafka_operations::{
    ElectionKind, OngoingReassignment, Reassignment, ReplicationFactorChange, Reply, Request,
};
use tanist_model::basics::ids::{
    BrokerEpoch, BrokerId, ControllerEpoch, ControllerId, LeaderEpoch, NodeId, Offset, PartitionId,
    TopicId,
};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::failover::observation::LogEndOffset;

/// The sender of a request. Each Tanist node has its own listener on the brokers; all others share
/// the clients' listener.
///
/// Add a new variant at the end, because the random delays are derived from each variant's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Client {
    Node(NodeId),
    Application(u32),
    Operator(u32),
    /// A client that only reads.
    Consumer(u32),
}

/// The broker or controller to which a client connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Endpoint {
    Broker(BrokerId),
    Controller(ControllerId),
}

/// Identifies one of several connections between a client and a server. Kafka processes the
/// requests of a connection one at a time and in order. A client that must not wait behind a slow
/// request uses another `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId {
    pub client: Client,
    pub endpoint: Endpoint,
    pub index: u8,
}

/// Identifies a connect or a request, so that the client can match the events that follow. It is
/// never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

/// A record, named by the client that writes it. A client never uses a number twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId(pub u64);

/// Which replicas must have a record before the leader acknowledges it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Acks {
    /// `acks=1`.
    Leader,
    /// `acks=all`, which also needs `min.insync.replicas`.
    All,
}

/// A topic to create. Without `min_isr`, the cluster's setting applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub assignment: ReplicaAssignment,
    pub min_isr: Option<u16>,
}

/// How the replicas of a new topic are placed on the brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaAssignment {
    /// Round robin over the active brokers.
    RoundRobin {
        partitions: u32,
        factor: u16,
    },
    Explicit(Vec<Vec<BrokerId>>),
}

/// Any request to the simulated cluster. As in Kafka, not every server accepts each of them: a
/// controller closes the connection on `Produce`, and a standby controller responds with
/// `NotController`.
#[derive(Debug, Clone, PartialEq, Eq, strum::IntoStaticStr)]
pub enum ClusterRequest {
    /// A request of the production code, or the same request from another tool.
    Shared(Request),
    ApiVersions,
    DescribeQuorum,
    /// `ListOffsets` with replica ID -2: the log end offsets of the broker's own replicas. An empty
    /// list asks for all of them. Also returns the high watermarks of the partitions that the
    /// broker leads, as replica ID -1 does.
    ListOffsets(Vec<PartitionId>),
    DescribeLogDirs,
    /// `DescribeConfigs` for the throttles of the broker and of all topics, and for
    /// `min.insync.replicas`. `topics` only sets how long the broker works on it.
    DescribeConfigs {
        topics: usize,
    },
    /// The brokers, and one page of partitions. A page that is not full is the last one.
    DescribeTopicPartitions {
        /// `None` means all.
        topics: Option<BTreeSet<TopicId>>,
        after: Option<PartitionId>,
        partitions_max: usize,
    },
    CreateTopic(NewTopic),
    DeleteTopic(TopicId),
    /// `BrokerHeartbeat` with `WantFence`, sent in a broker's name to a controller. Fails if
    /// `epoch` is not the broker's current epoch. Only the lab sends it to real Kafka.
    FenceBroker {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// `IncrementalAlterConfigs` for a topic's `min.insync.replicas`.
    SetMinIsr {
        topic: TopicId,
        min_isr: u16,
    },
    /// `IncrementalAlterConfigs` for `leader.replication.throttled.rate` and
    /// `follower.replication.throttled.rate`. A broker accepts only changes to its own settings.
    SetThrottleRates {
        broker: BrokerId,
        rates: ThrottleRates,
    },
    /// `IncrementalAlterConfigs` for a topic's `leader.replication.throttled.replicas` and
    /// `follower.replication.throttled.replicas`.
    SetThrottledReplicas {
        topic: TopicId,
        throttled: ThrottledReplicas,
    },
    /// `Produce` with one named record.
    Produce {
        partition: PartitionId,
        acks: Acks,
        record: RecordId,
        /// How many filler records without a `RecordId` come first in the batch.
        preceding_records: u32,
        /// The leader responds with `RequestTimedOut` after this time, but the record stays in its
        /// log.
        timeout: Duration,
    },
    /// `Fetch` from the leader by a consumer, up to the high watermark.
    Fetch(FetchRequest),
    /// `Metadata` for one partition: the leader according to this broker.
    FindLeader(PartitionId),
}

/// What the simulated cluster replies to a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    Error(ResponseError),
    ApiVersions(KafkaRelease),
    /// The reply to a request of the production code.
    Reply(Reply),
    Quorum(Quorum),
    Offsets {
        log_end_offsets: Vec<(PartitionId, Result<LogEndOffset, ResponseError>)>,
        high_watermarks: BTreeMap<PartitionId, Offset>,
    },
    LogDirs(LogDirs),
    Configs {
        broker_throttles: BTreeMap<String, String>,
        topic_throttles: BTreeMap<TopicId, BTreeMap<String, String>>,
        /// Settings such as `retention.ms`, which the model only stores.
        other_topic_settings: BTreeMap<TopicId, BTreeMap<String, String>>,
        min_isr: BTreeMap<TopicId, u16>,
    },
    TopicCreated(TopicId),
    Produced {
        offset: Offset,
        leader_epoch: LeaderEpoch,
    },
    Fetched(FetchedRecords),
    PartitionLeader {
        leader: Option<BrokerId>,
        /// The epoch of the leader, or of the change that left the partition without one.
        leader_epoch: LeaderEpoch,
    },
}

impl From<Request> for ClusterRequest {
    fn from(request: Request) -> Self {
        Self::Shared(request)
    }
}

impl From<Reply> for Response {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

impl Response {
    /// The most records that the response to one fetch lists by their ID.
    pub const FETCH_RECORDS_MAX: usize = 500;
}

/// The response to `DescribeQuorum`. Controllers are voters, and brokers are observers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    pub leader: ControllerId,
    pub epoch: ControllerEpoch,
    pub high_watermark: Offset,
    pub log_end_offset: Offset,
    pub observers: BTreeMap<BrokerId, FetchPosition>,
    pub voters: BTreeMap<ControllerId, FetchPosition>,
    /// Voters that have not fetched since the last election.
    pub silent_voters: BTreeSet<ControllerId>,
}

/// A position in the metadata log, as the active controller knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    pub log_end_offset: Offset,
    pub fetched_ago: Duration,
}

/// The contents of a broker's only log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirs {
    /// See [`LogDirState`](tanist_model::failover::observation::LogDirState).
    pub cordoned: Option<bool>,
    pub replica_bytes: BTreeMap<PartitionId, u64>,
}

/// An event of a connection that is on its way to the client.
#[derive(Debug, Clone, PartialEq)]
pub struct Delivery {
    /// When the event arrives at the client. This may be later than now.
    pub at: Timestamp,
    pub connection: ConnectionId,
    /// The call that the event belongs to. For a closed connection, this is the call that opened
    /// it.
    pub call: CallId,
    pub event: ClientEvent,
}

/// What a client receives. If nothing arrives, the client has to time out and close the connection
/// itself.
#[derive(Debug, Clone, PartialEq)]
pub enum ClientEvent {
    Opened,
    /// The port is closed, or a firewall rejects the connection.
    Refused,
    Responded {
        response: Box<Response>,
        /// Set if a quota was exceeded. The server reads nothing more from this connection for this
        /// time.
        throttle_time: Option<Duration>,
    },
    /// The server closed the connection (FIN or RST). Open requests on it will get no response.
    Closed,
}

impl ConnectionId {
    /// Returns the client's first connection to a server.
    pub fn new(from: Client, to: Endpoint) -> Self {
        Self {
            client: from,
            endpoint: to,
            index: 0,
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => node.fmt(f),
            Self::Application(number) => write!(f, "client{number}"),
            Self::Operator(number) => write!(f, "operator{number}"),
            Self::Consumer(number) => write!(f, "consumer{number}"),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(broker) => broker.fmt(f),
            Self::Controller(controller) => controller.fmt(f),
        }
    }
}
