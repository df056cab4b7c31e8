//! Findings: a failure kind, with its evidence and each node's vote.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::VariantArray;

use super::ids::{BrokerId, Listener, NodeId};
use super::json::is_default;
use super::observation::{ClientTraffic, MetadataLagState, ProbeError, Reachability};
use super::time::Millis;

/// The kind of one broker's failure, with its evidence and each node's vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    pub kind: FindingKind,
    pub broker: BrokerId,
    /// The listener that failed, if the finding is about a listener.
    pub listener: Option<Listener>,
    pub votes: BTreeMap<NodeId, Vote>,
    pub catch_up: CatchUpResult,
    pub client_traffic: ClientTraffic,
    /// Partitions that the broker leads.
    pub partitions_led: u32,
    pub unreachable_brokers: u32,
    /// Time since the first vote that the broker is unreachable. For a gray failure, the time since
    /// its first sign.
    #[serde(with = "Millis", rename = "unreachable_for_ms")]
    pub unreachable_for: Duration,
}

/// The failure kinds. `docs/guides/failures.md` describes how each is handled.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    VariantArray,
    strum::Display,
    strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// The broker is starting. Tanist leaves it alone.
    BrokerRecovering,
    /// The broker has completed a controlled shutdown.
    BrokerShutDown,
    /// A leader does not answer, and it is not yet known whether it still follows the metadata log.
    LeaderUnreachable,
    /// The broker refuses connections and lags in the metadata log: its process has ended.
    BrokerCrashed,
    /// The broker does not answer and lags in the metadata log: the process is frozen, or the host
    /// is down or cut off.
    BrokerUnresponsive,
    /// The broker is unreachable for clients but still follows the metadata log.
    ClientListenerUnreachable,
    /// The broker answers and reaches the controllers, but stores neither the metadata log nor
    /// records.
    DiskStalled,
    /// The broker leads and answers, but no follower copies from it.
    FollowersCutOff,
    /// The broker answers and is in sync according to Kafka, but does not copy from several
    /// leaders.
    SlowFollower,
    /// Writes to partitions of this leader have waited for followers for half of
    /// `replica.lag.time.max.ms`. The leader or these followers can be the cause.
    WritesStuck,
    /// The broker seems healthy, but clients have stopped writing to it, and only to it.
    ClientWritesStopped,
    /// The broker answers but lags in the metadata log: it is cut off from the controllers, or its
    /// disk has stalled while clients write nothing.
    MetadataLagging,
    /// The broker answers but is unregistered, so it needs a restart.
    UnregisteredButRunning,
    ConflictingViews,
    /// Too few nodes can judge the broker.
    Unknown,
}

/// One node's vote on a broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Vote {
    pub ballot: Ballot,
    #[serde(with = "Millis", rename = "age_ms")]
    pub age: Duration,
    /// `None` if there is no report.
    pub reachability: Option<Reachability>,
    #[serde(with = "Millis", rename = "unchanged_for_ms")]
    pub unchanged_for: Duration,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gray_failure: Option<GrayFailure>,
}

/// What one node has seen of a broker that answers, but does not do its work. Kafka does not notice
/// such a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrayFailure {
    /// A kind for which [`FindingKind::is_gray`] holds.
    pub kind: FindingKind,
    /// Time since its first sign.
    #[serde(with = "Millis", rename = "lasts_ms")]
    pub lasts: Duration,
    /// How many partitions show it. It can affect more, because Tanist reads only some of them
    /// every second.
    pub partitions: u32,
    /// `false` if the same signs can have a harmless cause. A person then decides.
    pub is_certain: bool,
    /// Whether writes have stood still for half of `replica.lag.time.max.ms`. Doubts about the cause
    /// then no longer delay a failover, because Kafka is about to shrink the ISRs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_overdue: bool,
    /// The records that producers with acks=1 keep adding, and that no follower has. Another leader
    /// would delete them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub acks_one_records: u64,
}

/// How one node's report counts in the vote on whether a broker is unreachable.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Ballot {
    /// The node reports the broker as unreachable.
    Unreachable,
    /// The broker answered a request that the node sent after the broker was first reported as
    /// unreachable.
    Reachable,
    /// The node reports neither, for example because the broker is late.
    Undecided,
    Unavailable(ProbeError),
    /// The node's own health is too poor to vote.
    Abstained,
    /// The node has no vote on this broker because they share a host.
    NoVote,
    NoReport,
}

/// Whether the broker follows the metadata log, according to all nodes together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CatchUpResult {
    pub state: MetadataLagState,
    /// Metadata records since the broker became unreachable, as counted by the node that saw most
    /// of them.
    pub records_since_unreachable: u32,
    /// Whether the broker lagged behind any of these records.
    pub lagged_since_unreachable: bool,
    /// Consecutive metadata records that the broker has fetched in time.
    pub caught_up_records: u32,
}

impl Finding {
    /// See [`GrayFailure::acks_one_records`]. The node that has seen most counts.
    pub fn acks_one_records(&self) -> u64 {
        self.votes
            .values()
            .filter_map(|vote| vote.gray_failure)
            .map(|seen| seen.acks_one_records)
            .max()
            .unwrap_or(0)
    }

    /// Returns whether nothing but stuck partitions speaks against the broker. Its plan then leaves all
    /// other partitions alone.
    pub fn concerns_only_stuck_partitions(&self) -> bool {
        let mut seen = self.votes.values().filter_map(|vote| vote.gray_failure);
        matches!(
            self.kind,
            FindingKind::WritesStuck | FindingKind::SlowFollower
        ) && !seen.any(|seen| seen.kind == self.kind && seen.is_certain)
    }

    /// Returns how many partitions need a new leader because of this failure.
    pub fn leaders_to_replace(&self) -> u32 {
        if self.kind == FindingKind::SlowFollower {
            0
        } else {
            self.partitions_led
        }
    }
}

impl FindingKind {
    /// Says what is wrong with the broker of this name. Prompts use other names than people do.
    pub fn problem(self, broker: &str) -> String {
        match self {
            Self::BrokerRecovering => format!("{broker} is starting"),
            Self::BrokerShutDown => format!("{broker} was shut down"),
            Self::LeaderUnreachable => format!("{broker} is unreachable"),
            Self::BrokerCrashed => format!("{broker} has crashed"),
            Self::BrokerUnresponsive => format!("{broker} does not respond"),
            Self::ClientListenerUnreachable => format!("clients cannot connect to {broker}"),
            Self::DiskStalled => format!("the disk of {broker} hangs"),
            Self::FollowersCutOff => format!("other brokers do not copy from {broker}"),
            Self::SlowFollower => format!("{broker} does not copy from other brokers"),
            Self::WritesStuck => format!("writes to {broker} are stuck"),
            Self::ClientWritesStopped => format!("clients have stopped writing to {broker}"),
            Self::MetadataLagging => format!("{broker} lags in the metadata log"),
            Self::UnregisteredButRunning => {
                format!("{broker} runs but is not registered with Kafka")
            }
            Self::ConflictingViews => format!("the Tanist nodes disagree about {broker}"),
            Self::Unknown => format!("the Tanist nodes cannot judge {broker}"),
        }
    }

    /// Returns `true` if clients cannot reach the broker, and it was not shut down.
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::LeaderUnreachable
                | Self::BrokerCrashed
                | Self::BrokerUnresponsive
                | Self::ClientListenerUnreachable
        )
    }

    /// Returns `true` if the broker answers Tanist, but writes do not work because of it.
    pub fn is_gray(self) -> bool {
        matches!(
            self,
            Self::DiskStalled
                | Self::FollowersCutOff
                | Self::SlowFollower
                | Self::ClientWritesStopped
                | Self::WritesStuck
        )
    }

    /// Returns `true` if the broker leads partitions that its followers do not copy.
    pub fn lacks_followers(self) -> bool {
        matches!(self, Self::FollowersCutOff | Self::WritesStuck)
    }

    /// Returns `true` if the broker keeps connections open, but does not answer the writes on them.
    pub fn hangs(self) -> bool {
        matches!(self, Self::BrokerUnresponsive | Self::DiskStalled)
    }

    /// Returns `true` if Tanist answers this kind with a failover.
    pub fn needs_failover(self) -> bool {
        self.is_failure() || self.is_gray()
    }

    /// Returns `true` if the broker's process does not serve clients, for whatever reason.
    pub fn has_stopped(self) -> bool {
        self.is_failure() || matches!(self, Self::BrokerShutDown | Self::BrokerRecovering)
    }

    /// Returns the kind as one word, such as `LeaderUnreachable`.
    pub fn name(self) -> &'static str {
        self.into()
    }
}
