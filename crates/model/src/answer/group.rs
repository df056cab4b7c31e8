//! Consumer groups: how far each one is behind, and why. All times are in milliseconds since 1970
//! UTC.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::replication::Lag;
use super::risk::NoOffsetsTopic;
use crate::basics::ids::{BrokerId, Offset};
use crate::basics::time::{Millis, OptionalMillis};
use crate::operator::query::GroupQuery;
use crate::operator::question::NamedPartition;

/// The answer to `tanist groups`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct GroupsView {
    pub query: GroupQuery,
    /// The worst comes first. A long list is cut.
    pub groups: Vec<GroupView>,
    /// The number of selected groups, of those that do not keep up, and of those about which this
    /// is not known.
    pub count: usize,
    pub in_trouble: usize,
    pub not_known: usize,
    /// The number of groups that Kafka lists, but that Tanist may not describe.
    pub denied: usize,
    /// The number of share groups in the cluster. Their lag is not known.
    #[serde(default)]
    pub share_groups: usize,
    /// Whether Kafka is known to have no authorizer. Otherwise, it may hide groups from Tanist's
    /// user.
    pub shows_all: bool,
    pub no_offsets_topic: Option<NoOffsetsTopic>,
    /// Brokers that did not respond. They may know more groups.
    pub silent_brokers: BTreeSet<BrokerId>,
    pub read_wall_ms: u64,
    pub cost: ReadingCost,
}

/// A kind of group that commits no offsets, so that Tanist cannot follow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnwatchedGroup {
    /// KIP-932.
    Share,
    /// For example the workers of Kafka Connect.
    NoConsumers,
}

/// What it has cost the brokers to respond once about all groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReadingCost {
    pub requests: u32,
    /// The sum of the response times of the broker that needed longest.
    #[serde(with = "Millis", rename = "busiest_broker_ms")]
    pub busiest_broker: Duration,
}

/// How far one consumer group is behind, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupView {
    pub name: String,
    pub state: GroupState,
    pub progress: Progress,
    /// Why the group does not keep up, or why this is not known.
    pub diagnosis: Option<Diagnosis>,
    /// Whether a partition has had no commit for many minutes although it has unread records.
    pub has_stopped: bool,
    pub retention: Option<RetentionRisk>,
    /// Those of the last day, the newest first.
    pub jumps: Vec<CommitJump>,
    /// The topics that it reads.
    pub topics: BTreeSet<String>,
    /// The topics that it has left, and in which it has not read everything.
    pub left_topics: BTreeSet<String>,
    /// `None` if Tanist cannot read the members, as in groups with the protocol of KIP-1071.
    pub member_count: Option<usize>,
    pub partition_count: usize,
    /// The worst come first. Both lists are empty unless the query names this group, and long ones
    /// are cut.
    pub members: Vec<MemberView>,
    pub partitions: Vec<GroupPartition>,
}

/// Whether a group keeps up, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    InTrouble,
    NotKnown,
    /// There is evidence for each of its partitions.
    KeepsUp,
}

/// The commits of a group in one topic have moved over records without reading them, or have moved
/// back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommitJump {
    pub kind: JumpKind,
    pub topic: String,
    pub records: u64,
    pub at_wall_ms: u64,
}

/// How a group's committed offsets have moved other than by reading.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum JumpKind {
    /// Kafka had deleted the records before the group came to them.
    OverDeleted,
    /// The offsets were set forward while the group had no members.
    Forward,
    Back,
}

/// The state of a consumer group at its coordinator, reduced to three cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GroupState {
    /// It has no members. Consumers that assign partitions themselves can still commit offsets.
    #[default]
    Empty,
    Rebalancing,
    Stable,
}

/// One consumer of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    pub id: String,
    /// Its `group.instance.id`, or else its `client.id`.
    pub name: String,
    pub host: String,
}

/// One consumer, with its progress in the partitions that are assigned to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    pub member: Member,
    pub partition_count: usize,
    pub progress: Progress,
}

/// A partition that a group reads, or for which it has committed an offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupPartition {
    pub partition: NamedPartition,
    /// `None` if the group has never committed for it.
    pub committed: Option<Offset>,
    /// The last high watermark that Tanist could read.
    pub end: Option<Offset>,
    /// The name of the member that reads it.
    pub member: Option<String>,
    /// `false` if the group has left the topic. The partition then does not count for the lag of
    /// the group.
    pub is_subscribed: bool,
    pub progress: Progress,
}

/// How well one or several partitions are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// The number of unread records, and the age of the oldest one.
    pub lag: Lag,
    /// Whether the real lag may be larger. Unless the lag is already too large, it is then not
    /// known.
    pub is_lower_bound: bool,
    /// Whether the lag is more than the time between two commits explains.
    pub is_behind: bool,
    /// `None` if it is not behind, or if it was already when Tanist began to watch.
    pub behind_since_wall_ms: Option<u64>,
    /// `None` in the first minute.
    pub rates: Option<Rates>,
}

/// Records per minute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rates {
    pub read_per_min: u64,
    pub written_per_min: u64,
}

/// How fast consumers read, compared with the producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    Slower,
    Same,
    Faster,
}

/// Why a group does not keep up, with the evidence from its worst partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Diagnosis {
    pub cause: LagCause,
    pub partition: NamedPartition,
    /// The records that wait for the group in the whole topic of this partition.
    pub records_in_topic: u64,
    pub member: Option<Member>,
    pub rates: Option<Rates>,
    /// The mean response time of the partition's leader or of the group's coordinator, whichever is
    /// slower.
    #[serde(with = "OptionalMillis", rename = "kafka_responds_in_ms")]
    pub kafka_responds_in: Option<Duration>,
}

/// Why a consumer group does not keep up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LagCause {
    /// The group's coordinator does not respond, or it has none.
    NoCoordinator(Option<BrokerId>),
    /// The group's partition of `__consumer_offsets` has too few in-sync replicas.
    CommitsRefused,
    /// The partition's leader does not respond, or it has none.
    NoLeader(Option<BrokerId>),
    SlowBroker(BrokerId),
    /// Consumers with `read_committed` wait at the last stable offset (KIP-98).
    OpenTransaction,
    /// The time is `None` if Tanist has never seen a member.
    NoMembers {
        since_wall_ms: Option<u64>,
    },
    /// The members that read only this topic have gone, and those for other topics go on.
    NoReader {
        since_wall_ms: u64,
    },
    /// All members leave and new ones join, again and again, while the same records wait.
    CrashLoop,
    Rebalances,
    /// The member commits for none of its partitions.
    StuckMember {
        since_wall_ms: u64,
    },
    /// The member commits for its other partitions.
    StuckPartition {
        since_wall_ms: u64,
    },
    /// [`GroupView::jumps`] has the details.
    OffsetsReset,
    /// The partition receives far more records than the others of its topic.
    HotPartition,
    /// The producers write more than when the group last kept up.
    MoreTraffic {
        before_per_min: u64,
    },
    /// The other members keep up.
    SlowMember,
    SlowConsumers,
    CatchingUp,
    Unknown(MissingEvidence),
}

/// Why Tanist names no cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MissingEvidence {
    /// Tanist has not watched long enough since its start, or since something has changed.
    TooEarly,
    /// The partition has records, but the group has never committed for it.
    NoCommit,
    /// The commit lies after the end of the log, for example because the topic was created again.
    CommitAfterEnd,
    /// Records wait and no member reads them. Its consumers may be restarting, or may assign
    /// partitions themselves.
    NoMemberNow,
    /// No member reads the topic, but the group may have left it on purpose.
    MayHaveLeftTopic,
    /// The remaining offsets may be markers or aborted records of transactions, which some
    /// consumers never commit.
    MayBeTransactions,
    /// Tanist cannot rule out Kafka, or its own network.
    KafkaUnclear,
    /// The lag neither grows nor shrinks.
    SamePace,
}

/// Kafka deletes unread records of a topic soon, or has done so.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetentionRisk {
    pub topic: String,
    /// The unread records that are deleted already.
    pub lost_records: u64,
}

impl GroupView {
    /// Returns whether the group keeps up. A known cause counts as trouble before the group is
    /// behind.
    pub fn standing(&self) -> Standing {
        match self.diagnosis.as_ref().map(|found| found.cause) {
            _ if self.progress.is_behind => Standing::InTrouble,
            Some(LagCause::Unknown(_)) => Standing::NotKnown,
            Some(_) => Standing::InTrouble,
            None if self.progress.is_known() => Standing::KeepsUp,
            None => Standing::NotKnown,
        }
    }

    /// Returns whether there is more to say than that the group keeps up.
    pub fn needs_explanation(&self) -> bool {
        self.standing() != Standing::KeepsUp || self.retention.is_some() || !self.jumps.is_empty()
    }
}

impl Progress {
    /// Returns the progress of something about which nothing is known.
    pub fn unknown() -> Self {
        Self {
            is_lower_bound: true,
            ..Self::default()
        }
    }

    /// Returns whether the lag is known well enough to say whether it is too large.
    pub fn is_known(self) -> bool {
        self.is_behind || !self.is_lower_bound
    }

    /// Adds up records and rates. The times are those of the worst part.
    pub fn sum(parts: impl IntoIterator<Item = Self>) -> Self {
        let add = |all: Self, part: Self| {
            let behind = [all, part].into_iter().filter(|one| one.is_behind);
            let rates = all
                .rates
                .into_iter()
                .chain(part.rates)
                .reduce(|all, part| Rates {
                    read_per_min: all.read_per_min.saturating_add(part.read_per_min),
                    written_per_min: all.written_per_min.saturating_add(part.written_per_min),
                });

            let records = all.lag.records.saturating_add(part.lag.records);
            Self {
                lag: Lag {
                    time: all.lag.time.max(part.lag.time),
                    records,
                },
                is_lower_bound: all.is_lower_bound || part.is_lower_bound,
                is_behind: all.is_behind || part.is_behind,
                // `None` is earlier than any time.
                behind_since_wall_ms: behind.map(|one| one.behind_since_wall_ms).min().flatten(),
                rates,
            }
        };

        parts.into_iter().fold(Self::default(), add)
    }
}

impl Rates {
    /// Ignores differences below a tenth, because consumers commit only every few seconds.
    pub fn pace(self) -> Pace {
        let Self {
            read_per_min: read,
            written_per_min: written,
        } = self;
        match (
            read.abs_diff(written) <= read.max(written) / 10,
            read < written,
        ) {
            (true, _) => Pace::Same,
            (false, true) => Pace::Slower,
            (false, false) => Pace::Faster,
        }
    }
}
