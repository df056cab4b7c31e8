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

/// The longest time between two regular readings of a broker's log directories.
pub const LOG_DIRS_INTERVAL_MAX: Duration = Duration::from_mins(2);

/// The slowest round trip to the surviving brokers with which a failover works. Two of them, the
/// commit and the controller's work must fit into the 0.8 s of an intent (decision 2).
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(330);

/// The slowest commit of an intent that leaves time for two of these round trips.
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
        /// Only the response to a request that was sent after a failure shows that the broker works
        /// again.
        sent_at: Timestamp,
        outcome: PingOutcome,
    },
    /// A change of the persistent connection, or the result of a new connection after it closed.
    Connection {
        broker: BrokerId,
        listener: Listener,
        event: ConnectionEvent,
    },
    /// Whether the broker accepts another connection while the ones that are open work. With the
    /// reason if it does not.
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
    /// What a broker has said about itself on a new connection.
    Release {
        broker: BrokerId,
        release: KafkaRelease,
    },
    /// Kafka has responded to a request of this node after the step had ended.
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
    /// Lets the regular readings of the next seconds cover these partitions, also in a large
    /// cluster. Repeat it for as long as a plan may need them.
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
        /// Each turn goes to the next broker.
        turn: usize,
    },
    /// `ListOffsets`, sent to all brokers that are not excluded.
    Offsets {
        excluded: BTreeSet<BrokerId>,
        partitions: BTreeSet<PartitionId>,
    },
    /// The log end offsets of a few partitions on each of these brokers, with the high watermarks
    /// of those that it leads.
    Sample(BTreeMap<BrokerId, BTreeSet<PartitionId>>),
    /// The log end offsets of a follower whose leader is failing, or of that leader itself. The
    /// response of a leader is also a [`Fact::Sample`].
    FreshLogEndOffsets {
        /// The responses repeat this number.
        read: u64,
        follower: BrokerId,
        /// The partitions of each request. One is sent after the other.
        requests: Vec<Vec<PartitionId>>,
    },
    /// Where earlier epochs end in a leader's logs. Without a response, there is no observation.
    LeaderEpochEnds {
        leader: BrokerId,
        queries: BTreeMap<PartitionId, EpochQuery>,
    },
    /// Whether this broker reaches the active controller. If it does not, there is no observation.
    Forwarding(BrokerId),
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
    /// All other partitions are from earlier readings.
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

    /// Returns whether a failover from this reading is only the first of two plans.
    pub fn has_only_busy_topics(&self) -> bool {
        matches!(self, Self::BusyTopics(_))
    }

    /// Returns whether a failover leaves this partition to its second plan.
    pub fn postpones(&self, id: &PartitionId) -> bool {
        matches!(self, Self::BusyTopics(topics) if !topics.contains(&id.topic))
    }
}

/// A response to `DescribeQuorum`: the active controller, and how far others follow its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReading {
    pub sent_at: Timestamp,
    pub controller: ControllerId,
    /// After a change of the epoch, the metadata lag is unknown until two more records have been
    /// written.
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
    /// Of partitions that the broker leads. All in-sync replicas have the records before this
    /// offset. Empty if only log end offsets were read.
    pub high_watermarks: BTreeMap<PartitionId, Offset>,
    /// Partitions whose leader does not tell its high watermark, because that has not reached the
    /// start of its epoch (KIP-207). No write with `acks=all` has succeeded in that epoch.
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
    /// With the leader epoch for which each response holds. A partition is missing if the broker
    /// has told its log end offset, but not its epochs.
    pub replicas: Arc<BTreeMap<PartitionId, (LeaderEpoch, ReplicaResponse)>>,
}

/// What a broker has told about one of these replicas.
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
    /// The leader epoch that the broker has applied. Compare offsets only if these epochs are equal
    /// and current.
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
    /// With defaults.
    pub effective: BTreeMap<String, String>,
    /// What somebody has set for this broker while it was running.
    pub own: BTreeMap<String, String>,
    /// What somebody has set for all brokers while they were running.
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
    /// For an unreachable broker: the time since it first became unreachable.
    #[serde(with = "Millis", rename = "unchanged_for_ms")]
    pub unchanged_for: Duration,
    /// How long ago the last request that got a response was sent.
    #[serde(with = "OptionalMillis", rename = "last_success_sent_ago_ms")]
    pub last_success_sent_ago: Option<Duration>,
    /// Time since the last response arrived.
    #[serde(with = "OptionalMillis", rename = "silent_for_ms")]
    pub silent_for: Option<Duration>,
    /// Silence after which this node reports the broker as unreachable, before it is adjusted for
    /// the node's local health.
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
    /// How long responses usually take at the moment, if clients notice it.
    #[serde(
        with = "OptionalMillis",
        rename = "slow_responses_ms",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub slow_responses: Option<Duration>,
    /// Whether responses and their throttle times usually take longer than [`ROUND_TRIP_MAX`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_too_slow_for_plans: bool,
    /// Whether the broker has been in no ISR since it returned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_catching_up: bool,
    /// Whether it was still active seconds after it became unreachable. A controlled shutdown
    /// fences a broker before it stops.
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
    /// No response for 1.5 times the usual gap. The node is probing again.
    Late,
    /// Two new connections were refused.
    Refused,
    /// The open connection is lost, and new ones end with [`ProbeError::ClosedEarly`]. Unlike a
    /// refusal, this never leads to a failover without a second sign.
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
    /// Metadata records since the broker became unreachable, or all records while it is reachable.
    /// 0 means that no record has been written yet.
    pub records_since_unreachable: u32,
    /// Whether the broker lagged behind any of these records.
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
    /// The broker is not in the response. This counts as lagging.
    Missing,
}

impl MetadataLagState {
    /// Returns whether the broker is behind or missing. An unknown state does not count.
    pub fn is_lagging(self) -> bool {
        matches!(self, Self::Lagging(_) | Self::Missing)
    }
}

/// Whether clients can write to the broker's partitions. Its followers' log end offsets show it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ClientTraffic {
    /// There are fewer than two readings since the broker became unreachable.
    #[default]
    Unknown,
    /// The last two readings are equal. The partitions may be idle, or between two batches.
    None,
    /// The partitions were busy, and have not grown for seconds. Nodes look for this only while the
    /// broker is [`Reachability::Closed`].
    Stopped,
    Active(u32),
}
