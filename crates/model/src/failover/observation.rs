//! Observations that one node makes, and the report about them that it sends to the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use super::fast_failover::{KafkaRelease, OpenRequest};
use super::finding_kind::GrayFailure;
use crate::basics::ids::{
    BrokerId, ControllerEpoch, ControllerId, LeaderEpoch, Listener, Offset, PartitionId, TopicId,
};
use crate::basics::json::{is_default, schema_as};
use crate::basics::time::{Millis, OptionalMillis, Timestamp};
use crate::change::recovery::SurvivingReplica;
use crate::kafka::authentication::AuthenticationFailure;
use crate::kafka::lost_records::{EpochEndsReading, EpochQuery};
use crate::kafka::metadata::{ClusterMetadata, NamedPartitions, OngoingReassignment};

/// Time between two pings of a broker.
pub const PING_INTERVAL: Duration = Duration::from_millis(250);

/// Time between two regular readings of a broker's log end offsets.
pub const LOG_END_OFFSET_INTERVAL: Duration = Duration::from_secs(5);

/// How long after an election Tanist needs to see that a partition's `acks=all` writes still wait
/// for a follower. That takes three readings of the new leader.
pub const WAIT_SEEN_AGAIN_WITHIN: Duration = LOG_END_OFFSET_INTERVAL.saturating_mul(3);

/// The longest time between two regular readings of a broker's log directories.
pub const LOG_DIRS_INTERVAL_MAX: Duration = Duration::from_mins(2);

/// The slowest round trip to the surviving brokers with which a failover still works. A plan is
/// valid for 0.8 s after it is proposed to Raft (decision 2). Two round trips, the Raft commit and
/// the work of Kafka's controller must fit into that time.
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(330);

/// The slowest Raft commit of a plan that still leaves time for two round trips of `ROUND_TRIP_MAX`
/// before the plan expires.
pub const COMMIT_TIME_MAX: Duration = Duration::from_millis(100);

/// One observation of this node. It never leaves the node.
#[derive(Debug, Clone, PartialEq)]
pub struct Observation {
    pub at: Timestamp,
    pub fact: Fact,
}

/// The content of an observation, such as the result of one probe.
#[derive(Debug, Clone, PartialEq)]
pub enum Fact {
    /// The result of a ping (`ApiVersions`) on the persistent connection.
    Ping {
        broker: BrokerId,
        listener: Listener,
        /// When the ping was sent. A response shows that a failed broker works again only if its
        /// ping was sent after the failure.
        sent_at: Timestamp,
        outcome: PingOutcome,
    },
    /// A change of the persistent connection, or the result of a new connection after it closed.
    Connection {
        broker: BrokerId,
        listener: Listener,
        event: ConnectionEvent,
    },
    /// The result of an attempt to open another connection to a broker whose open connections work.
    /// `error` says why the attempt has failed, if it has.
    NewConnection {
        broker: BrokerId,
        error: Option<ProbeError>,
    },
    ClusterMetadata(MetadataReading),
    Quorum(QuorumReading),
    Offsets(OffsetsReading),
    /// The response of one broker to [`ProbeRequest::Sample`].
    Sample(OffsetsReading),
    FreshLogEndOffsets(FreshLogEndOffsetsReading),
    SurvivingReplicas(SurvivingReplicasReading),
    /// The broker has passed a request on to the active controller, and has returned the response.
    Forwarded {
        broker: BrokerId,
        sent_at: Timestamp,
    },
    LogDirs(LogDirsReading),
    /// Partitions that are being reassigned
    Reassignments {
        sent_at: Timestamp,
        partitions: BTreeMap<PartitionId, OngoingReassignment>,
    },
    /// The settings of all or some topics
    TopicSettings {
        /// The settings that Tanist monitors.
        effective: TopicSettings,
        /// The settings that people can change through Tanist, without defaults.
        own: TopicSettings,
    },
    /// The throttles of a broker, and its settings that people can change through Tanist
    BrokerSettings {
        broker: BrokerId,
        settings: Arc<BrokerSettings>,
    },
    /// The response to [`ProbeRequest::LeaderEpochEnds`].
    LeaderEpochEnds(EpochEndsReading),
    /// The Kafka release that a broker has reported on a new connection.
    Release {
        broker: BrokerId,
        release: KafkaRelease,
    },
    /// Kafka has responded to this node's request of a fast failover after the step had ended.
    LateResponse(OpenRequest),
    /// How well this node itself runs.
    LocalHealth(LocalHealthSample),
    /// A probe without a result. This says nothing about the broker's health.
    Unavailable {
        /// `None` if the probe was about the whole cluster.
        broker: Option<BrokerId>,
        probe: ProbeKind,
        error: ProbeError,
    },
}

impl Fact {
    /// Returns the broker whose connection the observation is about, if any.
    pub fn broker(&self) -> Option<BrokerId> {
        match self {
            Self::Ping { broker, .. }
            | Self::Connection { broker, .. }
            | Self::NewConnection { broker, .. } => Some(*broker),
            Self::Unavailable { broker, .. } => *broker,
            Self::ClusterMetadata(_)
            | Self::Quorum(_)
            | Self::Offsets(_)
            | Self::Sample(_)
            | Self::FreshLogEndOffsets(_)
            | Self::SurvivingReplicas(_)
            | Self::Forwarded { .. }
            | Self::LogDirs(_)
            | Self::Reassignments { .. }
            | Self::TopicSettings { .. }
            | Self::BrokerSettings { .. }
            | Self::LeaderEpochEnds(_)
            | Self::Release { .. }
            | Self::LateResponse(_)
            | Self::LocalHealth(_) => None,
        }
    }
}

/// A way in which a node watches Kafka: a connection, or a kind of request.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProbeKind {
    Connection,
    /// `ApiVersions`
    Ping,
    /// `Metadata`
    Metadata,
    /// `DescribeQuorum`
    Quorum,
    /// `ListOffsets` with replica ID -2
    Offsets,
    /// `DescribeLogDirs`
    LogDirs,
    /// `ListPartitionReassignments`
    Reassignments,
    /// `DescribeConfigs` for topics
    TopicSettings,
    /// `DescribeConfigs` for a broker
    BrokerSettings,
}

/// An extra probe outside the normal polling, for example after a connection has closed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeRequest {
    /// `DescribeQuorum`, sent to healthy brokers that are not excluded.
    Quorum {
        excluded: BTreeSet<BrokerId>,
    },
    /// Makes the regular readings of the next seconds cover these partitions, even in a large
    /// cluster, where they normally cover only a part. Repeat the request for as long as a plan may
    /// need the partitions.
    Watch(ReadScope),
    /// The metadata and the reassignments in progress, requested from brokers that are not
    /// excluded. It covers at least the partitions of the excluded brokers.
    ClusterMetadata {
        excluded: BTreeSet<BrokerId>,
        /// How many such requests have had no response. Each attempt goes to other brokers.
        attempt: usize,
    },
    /// Only the reassignments in progress, from one broker that is not excluded.
    Reassignments {
        excluded: BTreeSet<BrokerId>,
        /// Selects the broker to ask. Each higher number selects the next broker.
        turn: usize,
    },
    /// `ListOffsets`, sent to all brokers that are not excluded.
    Offsets {
        excluded: BTreeSet<BrokerId>,
        partitions: BTreeSet<PartitionId>,
    },
    /// Reads the log end offsets of a few partitions on each of these brokers. For the partitions
    /// that a broker leads, it also reads the high watermarks.
    Sample(BTreeMap<BrokerId, BTreeSet<PartitionId>>),
    /// The log end offsets of a follower whose leader is failing, or of that leader itself. The
    /// response of a leader is also a [`Fact::Sample`].
    FreshLogEndOffsets {
        /// Identifies this reading. The responses repeat the number.
        read: u64,
        follower: BrokerId,
        /// The partitions of each request. One is sent after the other.
        requests: Vec<Vec<PartitionId>>,
    },
    /// Asks a leader where earlier leader epochs end in its logs. If the leader does not respond,
    /// nothing is reported.
    LeaderEpochEnds {
        leader: BrokerId,
        queries: BTreeMap<PartitionId, EpochQuery>,
    },
    /// Checks whether this broker can forward a request to the active controller. If it cannot,
    /// nothing is reported.
    Forwarding(BrokerId),
    /// The settings of topics that a change has just altered.
    TopicSettings(BTreeSet<TopicId>),
    Ping(BrokerId),
}

/// Why a probe has no result. None of these reasons means that the broker has failed.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProbeError {
    NotTried,
    /// Kafka refused the request. The broker itself works.
    Denied,
    /// This node could not authenticate. The broker itself may work.
    AuthenticationFailed(AuthenticationFailure),
    /// The connection was accepted, and closed before the first response. A proxy that cannot reach
    /// its broker does that, and so does a healthy broker with too many connections.
    ClosedEarly,
    /// The DNS does not know the listener's name, or there is no network route to it.
    NoRoute,
    /// This node cannot open a connection, for example because its DNS server fails or it has too
    /// many open files. That says nothing about the broker.
    Local,
    Malformed,
    /// The broker belongs to another cluster than the configured one.
    WrongCluster,
    /// No broker or controller responded in time.
    NoResponse,
    /// The response is older than the event that it should explain.
    Stale,
    /// Kafka supports no version of the request that Tanist supports.
    Unsupported,
}

impl ProbeError {
    /// Returns whether the broker has responded, and would give the same response if it were asked
    /// again at once.
    pub fn is_refusal(self) -> bool {
        matches!(self, Self::Denied | Self::Unsupported)
    }
}

/// Whether a broker has responded to a ping in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PingOutcome {
    Responded {
        rtt: Duration,
    },
    /// The broker has responded, but reads no further ping for some time, because of a quota.
    Throttled {
        rtt: Duration,
        muted_for: Duration,
    },
    /// The ping got no response within `after`. The connection is closed.
    TimedOut {
        after: Duration,
    },
}

/// What has happened to a connection to a broker, or to an attempt to open one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionEvent {
    /// A new connection was opened and got its first response.
    Opened,
    /// The broker closed the persistent connection (FIN or RST).
    Closed,
    Refused,
    /// A new connection was not accepted in time.
    TimedOut,
}

/// The cluster's metadata, merged from the responses of one or more brokers.
#[derive(Debug, Clone, PartialEq)]
pub struct MetadataReading {
    pub metadata: Arc<ClusterMetadata>,
    /// The brokers that have responded. For each partition, the higher leader epoch counts.
    pub sources: BTreeSet<BrokerId>,
    pub sent_at: Timestamp,
    /// The partitions that this reading has covered. The data of all other partitions in `metadata`
    /// comes from earlier readings.
    pub scope: ReadScope,
}

/// Which partitions a reading of the metadata covers. It always covers the states of all brokers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReadScope {
    #[default]
    Cluster,
    /// The partitions with a replica on one of these brokers.
    Brokers(BTreeSet<BrokerId>),
    /// The topics with traffic on a broker that has just failed. Its other topics are read next.
    BusyTopics(BTreeSet<TopicId>),
}

impl ReadScope {
    /// Returns whether it covers a partition with these replicas.
    pub fn covers(&self, id: &PartitionId, replicas: &[BrokerId]) -> bool {
        match self {
            Self::BusyTopics(topics) => topics.contains(&id.topic),
            _ => replicas.iter().any(|replica| self.covers_broker(*replica)),
        }
    }

    /// Returns whether it covers all partitions of a broker.
    pub fn covers_broker(&self, broker: BrokerId) -> bool {
        match self {
            Self::Cluster => true,
            Self::Brokers(brokers) => brokers.contains(&broker),
            Self::BusyTopics(_) => false,
        }
    }

    /// Returns whether this reading covers only the busy topics of a failed broker. The failover
    /// then takes two plans, and the second one covers the other topics.
    pub fn has_only_busy_topics(&self) -> bool {
        matches!(self, Self::BusyTopics(_))
    }

    /// Returns whether this reading covers only the busy topics of a failed broker, and the
    /// partition is not in one of them. A second failover plan then handles the partition.
    pub fn postpones(&self, id: &PartitionId) -> bool {
        matches!(self, Self::BusyTopics(topics) if !topics.contains(&id.topic))
    }
}

/// A response to `DescribeQuorum`: the active controller, and how far others follow its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReading {
    pub sent_at: Timestamp,
    pub controller: ControllerId,
    /// The epoch of the active controller. After it changes, the brokers' metadata lag is unknown
    /// until two more metadata records have been written.
    pub controller_epoch: ControllerEpoch,
    pub high_watermark: Offset,
    pub controller_log_end_offset: Offset,
    /// Each broker's position in the metadata log. A broker that is missing here lags.
    pub log_end_offsets: BTreeMap<BrokerId, Offset>,
    /// All controllers that vote, and how long ago each of them last fetched from the active one.
    /// `None` if it has not fetched since the last election.
    pub voters: BTreeMap<ControllerId, Option<Duration>>,
}

/// The offsets that one broker reports for its own replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetsReading {
    pub broker: BrokerId,
    pub sent_at: Timestamp,
    pub log_end_offsets: BTreeMap<PartitionId, LogEndOffset>,
    /// The high watermarks of the partitions that the broker leads. Empty if only log end offsets
    /// were read.
    pub high_watermarks: BTreeMap<PartitionId, Offset>,
    /// The partitions whose leader refuses to tell its high watermark, because the high watermark
    /// has not reached the start of the leader's epoch (KIP-207). No write with `acks=all` has
    /// succeeded in that epoch.
    pub withheld: BTreeSet<PartitionId>,
}

/// The response to one request of [`ProbeRequest::FreshLogEndOffsets`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreshLogEndOffsetsReading {
    pub read: u64,
    pub follower: BrokerId,
    /// Empty if the request has failed.
    pub log_end_offsets: BTreeMap<PartitionId, LogEndOffset>,
}

/// What one broker has told about its replicas of all partitions without a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivingReplicasReading {
    pub broker: BrokerId,
    pub sent_at: Timestamp,
    /// The broker's response about each replica, with the leader epoch for which it holds. A
    /// partition is missing if the broker has told its log end offset, but not its epochs.
    pub replicas: Arc<BTreeMap<PartitionId, (LeaderEpoch, ReplicaResponse)>>,
}

/// What a broker has told about its replica of a partition without a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaResponse {
    Described(SurvivingReplica),
    /// Tanist may not read the epochs.
    Denied,
    /// The broker has not told its log end offset.
    NoResponse,
}

/// The log end offset of one replica, as its broker has reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct LogEndOffset {
    pub offset: Offset,
    /// The leader epoch that the broker has applied. Compare the offsets of two replicas only if
    /// both have the partition's current epoch.
    pub leader_epoch: Option<LeaderEpoch>,
}

schema_as!((Offset, Option<LeaderEpoch>): LogEndOffset);

/// Written as `[offset, leader epoch]`, because an audit record can contain thousands of these.
impl Serialize for LogEndOffset {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.offset, self.leader_epoch).serialize(serializer)
    }
}

/// One broker's response to `DescribeLogDirs`: its directories and the sizes of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirsReading {
    pub broker: BrokerId,
    pub sent_at: Timestamp,
    pub dirs: Vec<LogDirState>,
    pub replica_bytes: BTreeMap<PartitionId, u64>,
    /// The position in `dirs` of the directory with each replica. Empty if the broker has only one
    /// directory.
    pub replica_dirs: BTreeMap<PartitionId, usize>,
    /// The replicas of topics that Tanist's user may not describe.
    pub hidden: NamedPartitions,
}

/// A log directory and the volume that it is on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirState {
    pub path: String,
    /// Whether Kafka has given up the directory after an I/O error.
    pub offline: bool,
    /// The total and the free space of the volume, if the broker reports them.
    pub volume_bytes: Option<(u64, u64)>,
    /// Whether the directory takes no new replicas (KIP-1066). `None` before Kafka 4.3.
    pub cordoned: Option<bool>,
}

impl LogDirState {
    /// Returns how full its volume is, rounded down. `None` if the broker has not told.
    pub fn used_percent(&self) -> Option<u8> {
        let (total, free) = self.volume_bytes?;
        let used = total.saturating_sub(free);
        u8::try_from(used.saturating_mul(100).checked_div(total)?).ok()
    }
}

/// The values of settings for each topic. An effective value can be a default of the brokers.
pub type TopicSettings = Arc<BTreeMap<TopicId, BTreeMap<String, String>>>;

/// The values of a broker's settings.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BrokerSettings {
    /// The values that apply to the broker, including defaults.
    pub effective: BTreeMap<String, String>,
    /// The dynamic settings that somebody has set for this broker alone.
    pub own: BTreeMap<String, String>,
    /// The dynamic settings that somebody has set as the default for all brokers.
    pub shared: BTreeMap<String, String>,
}

/// Delays on this node's own machine, from which its health score is computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LocalHealthSample {
    pub timer_lag: Duration,
    /// The longest fsync since the last sample.
    pub slowest_fsync: Duration,
}

/// One node's report on all brokers. It contains ages instead of timestamps, because the nodes'
/// clocks differ.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// The node's health score about itself, from 0 (good) to 8. From
    /// `detect.abstain_at_health_score` on it does not vote.
    pub local_health: u8,
    /// Whether this node's requests reach the active controller.
    pub reaches_controller: bool,
    pub brokers: BTreeMap<BrokerId, BrokerObservation>,
    /// Brokers on which this node has no vote (`node.shares_host_with`).
    pub no_vote_on: BTreeSet<BrokerId>,
}

/// One node's view of one broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerObservation {
    pub listener: Listener,
    pub reachability: Reachability,
    /// For how long `reachability` has been unchanged. For an unreachable broker, the time counts
    /// from when it first became unreachable.
    #[serde(with = "Millis", rename = "unchanged_for_ms")]
    pub unchanged_for: Duration,
    /// How long ago the last request that got a response was sent.
    #[serde(with = "OptionalMillis", rename = "last_success_sent_ago_ms")]
    pub last_success_sent_ago: Option<Duration>,
    /// Time since the last response arrived.
    #[serde(with = "OptionalMillis", rename = "silent_for_ms")]
    pub silent_for: Option<Duration>,
    /// How long the broker may be silent before this node reports it as unreachable.
    #[serde(with = "Millis", rename = "timeout_ms")]
    pub timeout: Duration,
    pub metadata_lag: MetadataLag,
    pub client_traffic: ClientTraffic,
    /// Why new connections fail, although the ones that are open work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_connection_error: Option<ProbeError>,
    /// How often the broker has recently paused for seconds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub long_pauses: u32,
    /// How long the broker's responses usually take at the moment. `None` unless they are so slow
    /// that clients notice it.
    #[serde(
        with = "OptionalMillis",
        rename = "slow_responses_ms",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub slow_responses: Option<Duration>,
    /// Whether the broker's responses, including the throttle times of quotas, usually take longer
    /// than [`ROUND_TRIP_MAX`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_too_slow_for_plans: bool,
    /// Whether the broker has been in no ISR since it returned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_catching_up: bool,
    /// Whether Kafka's metadata still showed the broker as active seconds after it became
    /// unreachable. That rules out a controlled shutdown, which fences a broker before it stops.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failed_while_active: bool,
    /// Whether the broker has closed or refused a connection since its last response. A process
    /// that hangs does neither.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_closed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gray_failure: Option<GrayFailure>,
    /// For how long the broker has responded without a failure or a long pause. `None` if it does
    /// not now.
    #[serde(
        with = "OptionalMillis",
        rename = "healthy_for_ms",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub healthy_for: Option<Duration>,
}

/// Whether a broker responds, as one node sees it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    Reachable,
    /// The broker has not responded for 1.5 times the usual time between its responses. The node is
    /// probing it again.
    Late,
    /// Two new connections were refused.
    Refused,
    /// The open connection is lost, and new ones end with [`ProbeError::ClosedEarly`]. Unlike
    /// `Refused`, this state leads to a failover only together with a second sign of a failure.
    Closed,
    /// No response within the timeout.
    TimedOut,
    /// The broker responds again, but not yet for long enough to count as healthy.
    Recovering,
    Unknown(ProbeError),
}

impl Reachability {
    /// Returns whether the broker responds, even if late or only for a short time yet.
    pub fn responds(self) -> bool {
        matches!(self, Self::Reachable | Self::Late | Self::Recovering)
    }

    /// Returns whether the broker refuses connections or has timed out. Being late is not enough.
    pub fn is_unreachable(self) -> bool {
        self.is_refused() || self == Self::TimedOut
    }

    /// Returns whether new connections fail at once, before or after they were accepted.
    pub fn is_refused(self) -> bool {
        matches!(self, Self::Refused | Self::Closed)
    }
}

/// Whether a broker follows the metadata log, according to this node's `DescribeQuorum` requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MetadataLag {
    pub state: MetadataLagState,
    /// How many metadata records were written since the broker became unreachable. While it is
    /// reachable, all records are counted. 0 means that no record has been written yet.
    pub records_since_unreachable: u32,
    /// Whether the broker has lagged behind any of the metadata records that
    /// `records_since_unreachable` counts.
    pub lagged_since_unreachable: bool,
    /// Consecutive metadata records that the broker has fetched in time.
    pub caught_up_records: u32,
    /// For how long the broker has lagged without a sign of life: it has fetched no metadata
    /// record, and has joined no ISR. Zero if it does not lag, or if that is not known.
    #[serde(
        with = "Millis",
        rename = "stalled_for_ms",
        default,
        skip_serializing_if = "is_default"
    )]
    pub stalled_for: Duration,
}

/// Whether a broker keeps up with Kafka's metadata log.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum MetadataLagState {
    /// There is no result yet, or the active controller has changed less than two records ago.
    #[default]
    Unknown,
    CaughtUp,
    /// The broker lacks this many records that another broker had earlier.
    Lagging(u64),
    /// The `DescribeQuorum` response does not list the broker. This counts as lagging.
    Missing,
}

impl MetadataLagState {
    /// Returns whether the broker is behind or missing. An unknown state does not count.
    pub fn is_lagging(self) -> bool {
        matches!(self, Self::Lagging(_) | Self::Missing)
    }
}

/// Whether clients still write to the partitions of an unreachable broker. Tanist sees that in the
/// log end offsets of the followers.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ClientTraffic {
    /// There are fewer than two readings since the broker became unreachable.
    #[default]
    Unknown,
    /// The log end offsets have not grown between the last two readings. The partitions may be
    /// idle, or between two batches.
    None,
    /// The partitions were busy, and have not grown for seconds. Nodes look for this only while the
    /// broker is [`Reachability::Closed`].
    Stopped,
    Active(u32),
}
