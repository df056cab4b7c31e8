//! Decisions, with everything that is needed to compute them again.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fast_failover::LeftInIsr;
use super::finding::Finding;
use super::finding_kind::FindingKind;
use super::plan::{Ineligible, Plan, PlanDigest};
use super::replication::BlockingFollowers;
use super::review::ReviewOutcome;
use super::ruling::{GuardRuling, Objection};
use super::snapshot::Snapshot;
use crate::basics::ids::BrokerId;
use crate::basics::time::{LogTime, Millis};
use crate::kafka::metadata::PartitionSet;

/// What Tanist has decided, with the evidence that is needed to compute it again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Decision {
    /// `None` for a failback or an undo.
    pub finding: Option<Finding>,
    /// Contains only the partitions that the decision depends on, or that show whom Kafka has
    /// elected.
    pub snapshot: Box<Snapshot>,
    pub plan: Option<Plan>,
    pub plan_digest: Option<PlanDigest>,
    /// Whether the plan was made from an earlier snapshot, and has waited for a person since. Only
    /// the guard has then used this decision's snapshot, to check the plan again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_earlier_plan: bool,
    pub ruling: Option<GuardRuling>,
    /// The result of the language model's review. It is also set if no review was requested. `None`
    /// while the review has not arrived.
    pub review: Option<ReviewOutcome>,
    pub verdict: DecidedAction,
}

impl Decision {
    /// Returns whether only mode `observe` has kept the plan from running. That is not so if mode
    /// `auto` would have asked a person.
    pub fn would_run_in_mode_auto(&self) -> bool {
        self.verdict == DecidedAction::WouldAct && self.ruling == Some(GuardRuling::Allowed)
    }

    /// Returns whether Tanist leaves it to Kafka to replace a silent leader.
    pub fn leaves_election_to_kafka(&self) -> bool {
        let has_nothing_to_prepare = matches!(
            self.verdict,
            DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::LeftToKafka(_)))
        );
        has_nothing_to_prepare
            || self
                .plan
                .as_ref()
                .is_some_and(Plan::leaves_election_to_kafka)
    }

    /// See [`GuardRuling::blocking_followers`].
    pub fn blocking_followers(&self) -> Option<&BlockingFollowers> {
        self.ruling.as_ref()?.blocking_followers()
    }

    /// Returns the brokers because of which the plan needs an approval, if the reason is that its
    /// elections could delete too many records.
    pub fn followers_with_missing_records(&self) -> Option<&BlockingFollowers> {
        self.blocking_followers()
            .filter(|followers| followers.may_lack_records())
    }
}

/// Whether a plan runs, waits for approval or is only recorded, or why nothing happens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DecidedAction {
    /// The plan runs after this audit record is committed.
    Act {
        /// How long after the proposal of this audit record the first step may be sent.
        #[serde(with = "Millis", rename = "valid_for_ms")]
        valid_for: Duration,
        /// After a failover, Tanist prefers other brokers than the failed one as new leaders until
        /// this time.
        cool_down_until: LogTime,
    },
    /// The mode is `observe`. The ruling says whether mode `auto` would have asked a person.
    WouldAct,
    AwaitApproval {
        expires_at: LogTime,
        approvals_needed: u8,
    },
    DoNothing(Inaction),
}

/// Why Tanist does not act.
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
pub enum Inaction {
    /// The finding needs no action, for example because the broker is restarting.
    NothingToDo(FindingKind),
    /// Tanist only alerts about findings of this kind.
    WarningOnly(FindingKind),
    Held(Vec<Objection>),
    NoPlan(NoPlan),
    /// This broker has failed together with the one named here. The plan for the named broker
    /// covers both.
    InPlanFor(BrokerId),
    /// The plan was carried out as often as one incident allows, and the failure remains.
    RetriesExhausted,
    /// The brokers respond so slowly that the plan would expire before it is sent. Only dry runs
    /// give this reason: in a real failure, Tanist tries anyway.
    BrokersTooSlow,
    /// The failover begins to wait for the language model (`llm.failover_waits`).
    AwaitsReview,
    /// A change waits, because other replicas have fallen behind while it moved data. The change
    /// could be the cause.
    ReplicasBehind,
    /// A change waits, because the broker to which it moves data is down.
    BrokerDown(BrokerId),
}

impl Inaction {
    /// Returns the kind of the reason as one word, without its data.
    pub fn name(&self) -> &'static str {
        match self {
            Self::NoPlan(why) => why.into(),
            other => other.into(),
        }
    }

    /// Returns `true` if two reasons differ only in numbers that change all the time, such as ages.
    pub fn same_kind(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Held(left), Self::Held(right)) => {
                left.len() == right.len()
                    && self
                        .blocking_followers()
                        .map(BlockingFollowers::without_number)
                        == other
                            .blocking_followers()
                            .map(BlockingFollowers::without_number)
                    && left
                        .iter()
                        .zip(right)
                        .all(|(this, that)| this.name() == that.name())
            }
            (
                Self::NoPlan(NoPlan::NotReadyToRestore(this, _)),
                Self::NoPlan(NoPlan::NotReadyToRestore(that, _)),
            ) => this == that,
            (Self::NoPlan(this), Self::NoPlan(that)) => {
                std::mem::discriminant(this) == std::mem::discriminant(that)
            }
            _ => self == other,
        }
    }

    /// Returns whether a failback waits for a problem to end, and not only for the broker to stay
    /// healthy long enough.
    pub fn is_obstacle_to_failback(&self) -> bool {
        match self {
            Self::Held(objections) => objections.contains(&Objection::Paused),
            other => matches!(
                other,
                Self::NoPlan(NoPlan::NotReadyToRestore(..) | NoPlan::Slow)
            ),
        }
    }

    /// Returns the followers because of which the guard holds an election back. Returns `None` if
    /// Tanist does not act for another reason.
    pub fn blocking_followers(&self) -> Option<&BlockingFollowers> {
        let Self::Held(objections) = self else {
            return None;
        };

        objections.iter().find_map(|objection| match objection {
            Objection::WouldStallOrTruncate(followers) => Some(followers),
            _ => None,
        })
    }

    /// Returns whether an operator must be told that Tanist does not act for this reason.
    pub fn needs_alert(&self) -> bool {
        match self {
            // Tanist cannot protect brokers that it cannot judge, so an operator must know.
            Self::NothingToDo(FindingKind::Unknown | FindingKind::ConflictingViews) => true,
            Self::NothingToDo(_)
            | Self::InPlanFor(_)
            | Self::AwaitsReview
            | Self::ReplicasBehind
            | Self::BrokerDown(_)
            | Self::NoPlan(
                NoPlan::NothingAffected
                | NoPlan::LeftToKafka(_)
                | NoPlan::NothingToRestore
                | NoPlan::NotStableYet
                | NoPlan::Slow,
            ) => false,
            Self::Held(objections) if objections.iter().all(Objection::is_temporary) => false,
            Self::WarningOnly(_)
            | Self::Held(_)
            | Self::NoPlan(
                NoPlan::NoEligibleReplica(_)
                | NoPlan::ElectionPostponed(..)
                | NoPlan::NotReadyToRestore(..)
                | NoPlan::MetadataUnknown
                | NoPlan::BrokerNeeded(_)
                | NoPlan::LeftInIsr(_)
                | NoPlan::ReplicaUnregistered(..)
                | NoPlan::NotProven
                | NoPlan::NotReplicated,
            )
            | Self::BrokersTooSlow
            | Self::RetriesExhausted => true,
        }
    }
}

/// Why the planner has made no plan.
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
pub enum NoPlan {
    /// A failover would change nothing. The broker may still lead: a slow follower keeps its
    /// leadership.
    NothingAffected,
    NoEligibleReplica(PartitionSet),
    /// The election of these partitions is postponed for the given reason. Other replicas can lead
    /// them as soon as that reason is gone.
    ElectionPostponed(Ineligible, PartitionSet),
    /// The leader of these partitions is only silent, so Kafka decides when it is replaced. Its
    /// election would take the follower that Tanist prefers.
    LeftToKafka(PartitionSet),
    /// Kafka refuses every new order of these partitions, because they have a replica on this
    /// unregistered broker.
    ReplicaUnregistered(BrokerId, PartitionSet),
    MetadataUnknown,
    /// The broker leads nothing, but writes with `acks=all` to these partitions wait until it
    /// returns or Kafka fences it.
    BrokerNeeded(PartitionSet),
    /// The failed broker leads nothing, and these partitions would accept writes if it left their
    /// ISRs. But they get no fast failover, for the given reasons.
    LeftInIsr(Vec<LeftInIsr>),
    /// The broker has not been healthy for long enough to lead again.
    NotStableYet,
    /// The broker responds slowly or replicates late, so it does not lead again yet.
    Slow,
    /// The recovered broker has led a canary partition, and the followers did not fetch from it.
    NotReplicated,
    /// The broker is suspected, and no canary partition can show whether it is repaired.
    NotProven,
    /// These partitions cannot get their original leader back yet, because of this obstacle. If
    /// other partitions have other obstacles, those are reported once this one is gone.
    NotReadyToRestore(RestoreObstacle, PartitionSet),

    NothingToRestore,
}

/// What a partition waits for before it gets its original order and leader back.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestoreObstacle {
    /// The original leader, or the broker that has returned, is not in the ISR.
    NotInSync(BrokerId),
    /// Too few replicas are in the ISR. The brokers named here are out of sync.
    TooFewInSync(BTreeSet<BrokerId>),
    Reassigning,
    /// Kafka refuses the list of replicas, because this broker is cordoned or not registered.
    ReplicaRefused(BrokerId),
    /// The original leader is suspected, and needs a canary partition of its own.
    Suspected(BrokerId),
    /// The original leader lags in the metadata log.
    MetadataLagging(BrokerId),
    /// The original leader has not been healthy for `act.failback_after`, or is slow.
    NotStable(BrokerId),
}
