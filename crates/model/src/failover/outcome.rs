//! The result of a plan: what became of each step, and when each stage of the failover was reached.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fast_failover::OpenRequest;
use super::plan::{Action, Move, Plan, PlanDigest, RecordsAtRisk};
use crate::basics::ids::{BrokerId, IncidentId, PartitionId};
use crate::basics::time::truncate_to_ms;
use crate::change::recovery::PartitionRecovery;
use crate::kafka::metadata::PartitionSet;

/// What became of a plan and of each of its steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outcome {
    pub plan: PlanDigest,
    pub steps: Vec<StepOutcome>,
    pub status: OutcomeStatus,
    pub timeline: Vec<TimelineEntry>,
    /// The requests of the plan that can still change Kafka.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_requests: Vec<OpenRequest>,
    /// A lower bound for the records that the plan's elections have deleted. `None` if the readings
    /// show no such records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted: Option<RecordsAtRisk>,
    /// The part of `deleted` that belongs to each broker of [`Plan::also_failed`], because that
    /// broker led the partitions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deleted_of_also_failed: BTreeMap<BrokerId, RecordsAtRisk>,
    /// How many records the plan's new leaders lacked beyond the limits of their partitions. These
    /// count towards [`EXCESS_RECORDS_MAX`](crate::failover::missing_records::EXCESS_RECORDS_MAX).
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub excess_records: u64,
}

/// Records that a broker was replaced by the plan of another incident, because both brokers had
/// failed together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JointFailover {
    /// The incident that has the plan, its evidence and its outcome.
    pub incident: IncidentId,
    pub new_leaders: BTreeSet<BrokerId>,
}

impl Outcome {
    /// Returns the number in [`Self::deleted`], or 0.
    pub fn deleted_records(&self) -> u64 {
        self.deleted
            .as_ref()
            .and_then(|loss| loss.records)
            .unwrap_or(0)
    }

    /// Returns the part of [`Self::deleted`] that belongs to the plan's own incident. It leaves out
    /// the partitions of the other brokers that the same plan has replaced.
    pub fn deleted_in_own_incident(&self) -> Option<RecordsAtRisk> {
        let all = self.deleted.as_ref()?;
        let others = self.deleted_of_also_failed.values();
        let of_others: u64 = others.clone().filter_map(|loss| loss.records).sum();
        let partitions: PartitionSet = all
            .partitions
            .iter()
            .filter(|id| others.clone().all(|loss| !loss.partitions.contains(id)))
            .collect();

        (!partitions.is_empty()).then(|| RecordsAtRisk {
            partitions,
            records: all.records.map(|records| records.saturating_sub(of_others)),
        })
    }

    /// Returns `true` if Kafka was certainly not changed, because nothing was sent or Kafka refused
    /// every step. Such a plan does not count as an attempt.
    pub fn changed_nothing(&self) -> bool {
        let unchanged = |status: &StepStatus| match status {
            StepStatus::NotSent(_) | StepStatus::Refused(_) => true,
            StepStatus::Done { .. }
            | StepStatus::NotConfirmed
            | StepStatus::NoResponse
            | StepStatus::DryRun => false,
        };
        self.status == OutcomeStatus::NotDone
            && self.steps.iter().all(|step| unchanged(&step.status))
    }

    /// Returns `true` if Kafka was certainly changed.
    pub fn changed_something(&self) -> bool {
        let moved = |step: &StepOutcome| {
            matches!(
                &step.status,
                StepStatus::Done { applied, .. } if !applied.is_empty()
            )
        };
        self.has_worked() && self.steps.iter().any(moved)
    }

    /// Returns how long after the failure a broker confirmed the new leaders.
    pub fn verified_after(&self) -> Option<Duration> {
        let is_verified = |entry: &&TimelineEntry| {
            matches!(
                entry.stage,
                FailoverStage::Verified | FailoverStage::VerifiedByOne
            )
        };
        self.timeline
            .iter()
            .find(is_verified)
            .map(|entry| truncate_to_ms(Duration::from_micros(entry.after_us)))
    }

    /// Returns the moves of the plan that Kafka has carried out for at least one partition.
    pub fn applied_moves<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = &'a Move> {
        plan.steps.iter().flat_map(|step| {
            let status = self
                .steps
                .iter()
                .find(|result| result.step == step.number)
                .map(|result| &result.status);
            step.action
                .moves()
                .iter()
                .filter(move |moved| match status {
                    Some(StepStatus::Done { applied, .. }) => {
                        moved.partitions.iter().any(|id| applied.contains(&id))
                    }
                    _ => false,
                })
        })
    }

    /// Returns the brokers to which the plan has given partitions of this leader.
    pub fn successors_of(&self, leader: BrokerId, plan: &Plan) -> BTreeSet<BrokerId> {
        let taken = self
            .applied_moves(plan)
            .filter(|moved| moved.leader == Some(leader) && moved.new_leader != leader);
        taken.map(|moved| moved.new_leader).collect()
    }

    /// Returns whether the plan was carried out, completely or in part.
    pub fn has_worked(&self) -> bool {
        matches!(self.status, OutcomeStatus::Done | OutcomeStatus::Partial)
    }

    /// Returns whether Kafka has refused a step for this partition.
    pub fn has_refused(&self, partition: PartitionId) -> bool {
        self.steps.iter().any(|step| match &step.status {
            StepStatus::Done { refused, .. } => {
                refused.iter().any(|(_, set)| set.contains(&partition))
            }
            _ => false,
        })
    }

    /// Returns the partitions of a recovery that have got their new leader.
    pub fn recovered<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = &'a PartitionRecovery> {
        let planned = plan.steps.iter().flat_map(|step| match &step.action {
            Action::Change(change) => change.recoveries(),
            _ => &[],
        });
        planned.filter(|recovery| self.has_worked() && !self.has_refused(recovery.partition))
    }

    /// Returns `true` if each step of the plan had partitions to change, and all of these
    /// partitions were left out or refused.
    pub fn was_all_left_out(&self) -> bool {
        self.steps.iter().all(|step| match &step.status {
            StepStatus::Done { applied, refused } => applied.is_empty() && !refused.is_empty(),
            _ => false,
        })
    }

    /// Returns `true` if every step was done, or was left out because the cluster had changed since
    /// the plan was made.
    pub fn was_only_outdated(&self) -> bool {
        self.steps.iter().all(|step| match &step.status {
            StepStatus::Done { refused, .. } => {
                refused.iter().all(|(why, _)| *why == StepRefusal::Stale)
            }
            StepStatus::Refused(why) => *why == StepRefusal::Stale,
            StepStatus::NotSent(why) => {
                matches!(
                    why,
                    NotSentReason::PreconditionFailed
                        | NotSentReason::MissingRecords
                        | NotSentReason::EarlierStepFailed
                )
            }
            StepStatus::NoResponse | StepStatus::NotConfirmed | StepStatus::DryRun => false,
        })
    }

    /// Returns `true` if Kafka refused a step for a reason that remains, such as a missing
    /// permission.
    pub fn is_refused(&self) -> bool {
        let refused = |status: &StepStatus| {
            matches!(
                status,
                StepStatus::Refused(reason) if *reason != StepRefusal::Stale
            )
        };
        self.steps.iter().any(|step| refused(&step.status))
    }
}

/// How much of a plan was carried out.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum OutcomeStatus {
    Done,
    Partial,
    NotDone,
    /// It is unknown what was changed. Tanist alerts an operator.
    Unknown,
}

/// What became of one step of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StepOutcome {
    pub step: u16,
    pub status: StepStatus,
    /// Kafka's own words, if it refused the step, or the error of `isolate.command`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka_message: Option<String>,
    /// Whether a step that should take a broker out of the ISRs has only elected the new leaders,
    /// because no second broker confirmed the partitions' replicas in time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_elected: bool,
}

/// Whether a step was sent, and what Kafka did with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepStatus {
    /// Kafka carried out the step. For a change of leadership, its metadata confirms this.
    Done {
        applied: PartitionSet,
        /// Partitions that were left out or refused, by reason.
        refused: Vec<(StepRefusal, PartitionSet)>,
    },
    NotSent(NotSentReason),
    Refused(StepRefusal),
    /// The request got no response. Tanist reads the state back and never sends the request again.
    NoResponse,
    /// Kafka responded, but its metadata does not show the change.
    NotConfirmed,
    DryRun,
}

impl StepStatus {
    /// Returns whether a partition no longer has its replica on the failed broker after the step.
    pub fn has_lost_replicas(&self) -> bool {
        matches!(
            self,
            Self::Done { refused, .. }
                if refused.iter().any(|(why, _)| *why == StepRefusal::ReplicaLost)
        )
    }
}

/// Why a step has failed, as a whole or for some partitions.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum StepRefusal {
    Stale,
    /// The broker has restarted and has a new epoch.
    BrokerRestarted,
    /// The preferred leader was not available (Kafka error 80).
    PreferredNotAvailable,
    Denied,
    /// Kafka's metadata does not show the change.
    NotConfirmed,
    /// The partition no longer has its replica on the failed broker.
    ReplicaLost,
    /// The new leader works, but its followers do not fetch from it.
    NotReplicated,
    /// The user of this node lacks a permission that only requested changes need.
    ChangeDenied,
    TopicExists,
    /// Kafka's own policy for new topics or settings forbids it, or the request changes too many
    /// partitions.
    PolicyViolation,
    /// Kafka cannot assign these replicas, for example because a broker is not registered.
    InvalidReplicas,
    /// Kafka does not know the setting, or does not accept the value.
    InvalidSetting,
    /// `isolate.command` could not be started, has reported an error, or has not ended in time.
    CommandFailed,
    KafkaError(i16),
}

/// Why Tanist has not sent a step to Kafka.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum NotSentReason {
    Unreachable,
    Expired,
    /// The plan's time limit (its intent) has expired, and so has the extension of that limit. Slow
    /// Raft commits had used up much of the time.
    SlowCommit,
    TermChanged,
    PreconditionFailed,
    Paused,
    EarlierStepFailed,
    /// The last check before an unregistration could not tell whether the broker responds.
    BrokerMayBeAlive,
    /// The new leaders lacked too many records, or an unknown number.
    MissingRecords,
}

/// When a failover has reached one of its stages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TimelineEntry {
    pub stage: FailoverStage,
    /// Microseconds since this node first saw the broker as unreachable.
    pub after_us: u64,
}

/// A point on the way from the first sign of a failure to the verified new leaders.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum FailoverStage {
    Suspected,
    /// A majority of the nodes sees the broker as unreachable. Tanist makes the plan at the same
    /// moment.
    Confirmed,
    Committed,
    Sent(u16),
    Responded(u16),
    /// Two brokers confirm the new leader.
    Verified,
    /// One broker confirms the new leader, and no second one responded in time.
    VerifiedByOne,
}
