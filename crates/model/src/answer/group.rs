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
    /// The number of selected groups. `in_trouble` counts those that do not keep up, and
    /// `not_known` those for which Tanist cannot tell.
    pub count: usize,
    pub in_trouble: usize,
    pub not_known: usize,
    /// The number of groups that Kafka lists, but that Tanist may not describe.
    pub denied: usize,
    /// The number of share groups in the cluster. Their lag is not known.
    #[serde(default)]
    pub share_groups: usize,
    /// Whether Tanist certainly sees all groups, because Kafka is known to have no authorizer. An
    /// authorizer may hide groups from Tanist's user.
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
    /// A share group (KIP-932).
    Share,
    /// A group whose members are not consumers, such as the workers of Kafka Connect.
    NoConsumers,
}

/// What one reading of all consumer groups has cost the brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReadingCost {
    pub requests: u32,
    /// The total time that the slowest broker needed for its responses.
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
    /// The jumps of the group's committed offsets during the last day, the newest first.
    pub jumps: Vec<CommitJump>,
    /// The topics that it reads.
    pub topics: BTreeSet<String>,
    /// The topics that the group no longer subscribes to, although it has not read all their
    /// records.
    pub left_topics: BTreeSet<String>,
    /// `None` if Tanist cannot read the members, as in groups with the protocol of KIP-1071.
    pub member_count: Option<usize>,
    pub partition_count: usize,
    /// The members of the group, the worst first. This list and `partitions` are empty unless the
    /// query names this group. Long lists are cut.
    pub members: Vec<MemberView>,
    pub partitions: Vec<GroupPartition>,
}

/// Whether a consumer group keeps up with the producers. The worst variant comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    InTrouble,
    NotKnown,
    /// Tanist has evidence that the group keeps up in each of its partitions.
    KeepsUp,
}

/// A group's committed offsets in one topic have skipped unread records, or have moved back.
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
    /// The offsets have skipped records that Kafka had deleted before the group read them.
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
    /// Whether the real lag may be larger than `lag`. Tanist then cannot say that the group keeps
    /// up, only that it is behind if `lag` is too large already.
    pub is_lower_bound: bool,
    /// Whether the lag is more than the time between two commits explains.
    pub is_behind: bool,
    /// Since when the consumers are behind. `None` if they are not behind, or were behind already
    /// when Tanist began to watch.
    pub behind_since_wall_ms: Option<u64>,
    /// How fast records are read and written. `None` in the first minute of watching.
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
    /// No member reads this topic any more. The members that read only this topic have left, while
    /// the members for other topics go on.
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
    /// The member has stopped committing for this partition, but still commits for its other
    /// partitions.
    StuckPartition {
        since_wall_ms: u64,
    },
    /// The group's committed offsets were reset. [`GroupView::jumps`] has the details.
    OffsetsReset,
    /// The partition receives far more records than the others of its topic.
    HotPartition,
    /// The producers write more than when the group last kept up.
    MoreTraffic {
        before_per_min: u64,
    },
    /// One member reads too slowly, while the other members keep up.
    SlowMember,
    SlowConsumers,
    CatchingUp,
    Unknown(MissingEvidence),
}

/// Why Tanist cannot name the cause of a consumer group's lag.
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
    /// The group may have read everything. The remaining offsets may be transaction markers or
    /// aborted records, which some consumers never commit.
    MayBeTransactions,
    /// Tanist cannot rule out that Kafka or Tanist's own network is the cause.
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
    /// Returns whether the group keeps up. If Tanist has diagnosed a cause, the group is in trouble
    /// even before it falls behind.
    pub fn standing(&self) -> Standing {
        match self.diagnosis.as_ref().map(|found| found.cause) {
            _ if self.progress.is_behind => Standing::InTrouble,
            Some(LagCause::Unknown(_)) => Standing::NotKnown,
            Some(_) => Standing::InTrouble,
            None if self.progress.is_known() => Standing::KeepsUp,
            None => Standing::NotKnown,
        }
    }

    /// Returns whether the answer has to explain something about the group: it is not known to keep
    /// up, its unread records are at risk, or its offsets have jumped.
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

    /// Combines the progress of several partitions. It adds up their records and rates, and takes
    /// the times from the worst one.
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
                // `None` means "behind since before Tanist watched", so it correctly sorts before
                // any time.
                behind_since_wall_ms: behind.map(|one| one.behind_since_wall_ms).min().flatten(),
                rates,
            }
        };

        parts.into_iter().fold(Self::default(), add)
    }
}

impl Rates {
    /// Compares the read rate with the write rate. Differences of up to a tenth count as the same
    /// pace, because consumers commit only every few seconds.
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
