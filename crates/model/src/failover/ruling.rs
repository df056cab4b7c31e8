//! Rulings: the guard's answer about a plan. If the guard stops a plan, it gives every reason.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::plan::Purpose;
use super::replication::BlockingFollowers;
use crate::basics::ids::{BrokerId, IncidentId, PartitionId, Rack};
use crate::basics::risk::Risk;
use crate::basics::time::Millis;
use crate::kafka::metadata::PartitionSet;

/// The guard's answer about a plan: it may run, it needs approval, or it is held back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[must_use]
pub enum GuardRuling {
    Allowed,
    /// The plan may run after enough people have approved it.
    NeedsApproval {
        risk: Risk,
        approvals_needed: u8,
        /// How long the plan waits for approval.
        #[serde(with = "Millis", rename = "expires_in_ms")]
        expires_in: Duration,
        /// The brokers for which an election should wait. A person who approves the plan accepts
        /// that writes wait for these brokers, or that the records which they lack are deleted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        blocking_followers: Option<BlockingFollowers>,
    },
    Held(Vec<Objection>),
}

impl GuardRuling {
    /// Returns the brokers that would block writes as followers if a person approved the plan.
    pub fn blocking_followers(&self) -> Option<&BlockingFollowers> {
        match self {
            Self::NeedsApproval {
                blocking_followers, ..
            } => blocking_followers.as_ref(),
            Self::Allowed | Self::Held(_) => None,
        }
    }
}

/// One reason why the guard stops a plan.
#[derive(
    Debug,
    Clone,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
pub enum Objection {
    /// Too few nodes confirm the failure.
    NoMajority {
        votes: u8,
        needed: u8,
    },
    /// The deciding node does not reach Kafka's active controller.
    ControllerUnreachable,
    /// Only this broker supplied the metadata, although others could have been asked.
    SingleMetadataSource(BrokerId),
    /// The newest metadata does not cover all partitions of the plan.
    PartitionsNotRead,
    StaleSnapshot {
        #[serde(with = "Millis", rename = "age_ms")]
        age: Duration,
        #[serde(with = "Millis", rename = "limit_ms")]
        limit: Duration,
    },
    /// Another tool or a person is moving these partitions.
    ReassignmentInProgress(PartitionSet),
    Maintenance(BrokerId),
    Paused,
    /// A person has rejected a plan with this purpose for the broker.
    Rejected(BrokerId, Purpose),
    /// The plan gives leadership to a suspected broker, which may not be repaired. It is not a test
    /// with a canary partition, and the election is not a last resort.
    Suspected(BrokerId),
    /// Too many brokers are unreachable, or brokers in several racks. Tanist's own network may be
    /// at fault.
    BlastRadius {
        unreachable: u32,
        limit: u32,
        racks: BTreeSet<Rack>,
    },
    ClientTraffic {
        active_partitions: u32,
    },
    /// No node has seen yet whether clients still write to the broker.
    ClientTrafficUnknown,
    /// The broker runs, but closes new connections right after it has accepted them. None of its
    /// busy partitions has stopped growing, so clients that are already connected may still work.
    OnlyClosedConnections(BrokerId),
    /// The new leader is not in sync, is unreachable, or lags in the metadata log.
    TargetNotInSync {
        partition: PartitionId,
        target: BrokerId,
    },
    /// After the election, writes would wait for these members of the ISR, or the election would
    /// delete too many records. A person can override this objection.
    WouldStallOrTruncate(BlockingFollowers),
    /// The new order would change the set of replicas, or elect another leader than the plan says.
    NotAPermutation {
        partition: PartitionId,
    },
    /// The request could halt Kafka's controllers, because they do not know the log directories of
    /// new replicas yet.
    MayHaltControllers(PartitionSet),
    /// A fast failover of these partitions is not allowed, or could cost them more than one
    /// replica.
    MayLoseReplicas(PartitionSet),
    /// The request of an earlier fast failover is still open, and the brokers in `held_by` may
    /// forward it to Kafka's controllers. It would then undo or disturb this plan.
    OpenRequest {
        partitions: PartitionSet,
        held_by: BTreeSet<BrokerId>,
    },
    /// Partitions would be left below `min.insync.replicas`, and Kafka alone would not cause that.
    MinIsr(PartitionSet),
    /// Partitions that work now would become unavailable, and Kafka alone would not cause that.
    Collateral(PartitionSet),
    /// A replica list names an unregistered broker, or too few registered brokers would remain for
    /// the highest replication factor.
    NamesUnregistered(BrokerId),
    NamesCordoned(BrokerId),
    /// The broker is the only ISR or ELR member of these partitions.
    OnlyMember {
        broker: BrokerId,
        partitions: PartitionSet,
    },
    TooManyMoves {
        moves: u32,
        limit: u32,
    },
    /// This leader may still run, and may have too many records that its followers lack.
    MissingRecordsUnknown(BrokerId),
    /// These followers lag, so after an election, writes would wait until they have caught up. The
    /// failure may end sooner than that.
    FollowersLag(BTreeSet<BrokerId>),
    /// The plan isolates a broker whose process has ended already. `isolate.command` could kill the
    /// new process that is starting.
    ProcessEnded(BrokerId),
    PlanInFlight(IncidentId),
    ClusterStateChanged,
}

impl Objection {
    /// Returns `true` if the objection passes by itself, so that no alert is needed.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::ClientTrafficUnknown
                | Self::PlanInFlight(_)
                | Self::ClusterStateChanged
                | Self::StaleSnapshot { .. }
                | Self::PartitionsNotRead
                | Self::SingleMetadataSource(_)
                | Self::MayHaltControllers(_)
                | Self::OpenRequest { .. }
        )
    }

    /// Returns the kind of the objection as one word, without its data.
    pub fn name(&self) -> &'static str {
        self.into()
    }
}
