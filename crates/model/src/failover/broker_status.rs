//! What Tanist remembers about each broker. All nodes derive it from the committed audit records.
//!
//! Tanist has to remember failures, because some of them show only while a broker leads. After the
//! failover, no sign of them is left. Decisions read this status; an incident only tells people the
//! story of a failure. `docs/internals/controller.md` shows the phases in a diagram.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fast_failover::OpenRequest;
use super::finding::Finding;
use super::finding_kind::FindingKind;
use super::plan::Purpose;
use super::replication::{BlockingFollowers, TriedRemedy};
use super::review::HoldReason;
use super::ruling::Objection;
use crate::basics::ids::{IncidentId, PartitionId, Person};
use crate::basics::json::is_default;
use crate::basics::time::{LogTime, Millis};
use crate::failover::plan::Plan;
use crate::kafka::metadata::PartitionSet;

/// How many earlier outages of a broker are remembered.
pub const EARLIER_OUTAGES_MAX: usize = 10;

/// For how long the earlier outages of a broker are remembered.
pub const EARLIER_OUTAGES_KEPT_FOR: Duration = Duration::from_hours(24);

/// What Tanist remembers about the failures of one broker. The default describes a broker without
/// any known failure.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BrokerStatus {
    /// The broker's present outage, if it has one. A new failure replaces this whole value, while
    /// all other fields of the status are kept.
    #[serde(skip_serializing_if = "is_default")]
    pub outage: Option<BrokerOutage>,
    #[serde(skip_serializing_if = "is_default")]
    pub repair: Repair,
    /// How often it has failed before the present outage, by kind. The count ends when the broker
    /// has neither an outage nor an alert.
    #[serde(skip_serializing_if = "is_default")]
    pub earlier_failures: BTreeMap<FindingKind, u16>,
    /// The failures that the broker may still have although nothing shows them, each with the time
    /// of its last finding. Only a [`Proof`] ends a suspicion.
    #[serde(skip_serializing_if = "is_default")]
    pub suspicions: BTreeMap<Suspicion, LogTime>,
    #[serde(skip_serializing_if = "is_default")]
    pub cool_down: Option<CoolDown>,
    /// `None` if `isolate.command` has not run since the broker was last healthy.
    #[serde(skip_serializing_if = "is_default")]
    pub isolation: Option<Isolation>,
    /// The requests of this broker's fast failovers that can still reach Kafka's controllers. The
    /// broker's outage lasts until these requests have ended.
    #[serde(skip_serializing_if = "is_default")]
    pub open_requests: Vec<OpenRequest>,
    /// When its earlier outages began, oldest first: at most [`EARLIER_OUTAGES_MAX`], for
    /// [`EARLIER_OUTAGES_KEPT_FOR`]. Clean restarts and warnings are left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_outages: Vec<LogTime>,
}

/// The newest failure of a broker, until the broker is healthy and leads its partitions again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerOutage {
    pub incident: IncidentId,
    pub cause: FindingKind,
    /// The failure from which the broker is restarting. It is set only while `cause` says that the
    /// broker is starting.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarts_after: Option<FindingKind>,
    pub failed_at: LogTime,
    /// For how long the failure had lasted when Tanist found its cause.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(with = "Millis", rename = "found_after_ms")]
    pub found_after: Duration,
    pub phase: Phase,
    /// How many plans for this outage have failed, not counting those that have certainly changed
    /// nothing.
    pub attempts: u16,
    /// How many records the new leaders lacked beyond the limits of their partitions
    /// (`Outcome::excess_records`). It is the sum over the plans of the failover, or over those of
    /// the failback once the broker has recovered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub excess_records: u64,
    /// The partitions from whose ISR Tanist has taken the broker.
    pub removed_from_isr: PartitionSet,
    /// The partitions whose leadership a failover has taken from the broker.
    #[serde(default, skip_serializing_if = "is_default")]
    pub moved_away: PartitionSet,
    /// The partitions whose leadership had returned to the failed broker, and that Tanist has moved
    /// away a second time. Tanist does not move them a third time, because another tool probably
    /// wants them on this broker.
    #[serde(default, skip_serializing_if = "is_default")]
    pub moved_away_twice: PartitionSet,
    /// Whether Tanist has sent a fast failover for this outage that Kafka has neither responded to
    /// nor carried out.
    pub has_failover_without_response: bool,
    /// The canary partition that people were last asked to approve. Later plans use the same
    /// partition, because an approval is valid only for an unchanged plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposed_canary: Option<PartitionId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reviews: OutageReviews,
    /// The guard's objections in the last decision, if each of them is an open request of a fast
    /// failover. While those requests stay open, Tanist need not plan the failback again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub held_by_requests: Vec<Objection>,
    /// Set if Tanist has left the failover to a person, because it would delete too many records or
    /// an unknown number. Tanist must remember this. Otherwise, the plan would start by itself just
    /// when replication heals, or under a new trio leader that lacks the readings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss_left_to_person: Option<BlockingFollowers>,
}

/// What has happened since a broker's first failure. Unlike an outage, it is kept when the broker
/// fails again. It ends with the broker's last outage.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Repair {
    pub began_at: LogTime,
    #[serde(default, skip_serializing_if = "is_default")]
    pub restored: Restored,
    /// The purposes of the plans that a person has rejected.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rejections: BTreeSet<Purpose>,
    /// The broker's fault, if its failover is left to a person: a person has rejected the failover,
    /// or was asked about it because it would delete records. The rejection or the question ends
    /// when this fault is over, or when another fault begins.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fault_left_to_person: Option<FindingKind>,
    /// Whether a fast failover has removed replicas although Kafka responded to it in time. If so,
    /// this cluster handles the request differently from the tested Kafka releases.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed_replicas_at_once: bool,
    /// The partitions from which the request of a fast failover has removed the broker's replica,
    /// or may have. Tanist adds only these replicas again. Another tool has removed any other.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replicas_at_risk: PartitionSet,
    /// For each partition, the last time that Tanist took this broker out of its ISR, and the last
    /// time that it replaced this broker as its leader, because records were not replicated.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tried_remedies: Vec<TriedRemedy>,
    /// The broker's last canary partition, if the followers did not fetch it from the broker. The
    /// failback then waits until they do, or until a person starts the failback again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_canary: Option<Canary>,
}

/// Whether and how the changes of a failover were undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Restored {
    /// The failover's changes were not undone, or it made none.
    #[default]
    No,
    ByFailback,
    /// By an operator's `undo`.
    ByOperator,
}

/// What follows from the language model's reviews of the plans for one outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct OutageReviews {
    /// When the failover began to wait for the language model's review. A new trio leader continues
    /// this wait instead of starting it again.
    pub awaited_since: Option<LogTime>,
    /// Why the model doubts one of the plans. A person then decides about the failback.
    pub doubt: Option<HoldReason>,
    /// Whether a house rule holds the failover back. Such a rule does not hold back the failback,
    /// which only undoes the failover.
    pub rule_holds_failover: bool,
}

/// How far Tanist is with a failed broker, from the confirmed failure to the failback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// A majority has seen the failure, and no plan has run.
    Confirmed,
    /// A failover has begun or ended.
    Evacuated,
    /// `isolate.command` has been started.
    Isolated,
    /// The broker shows no failure any more, and waits to get its leadership back.
    Recovering,
    /// The broker leads its canary partition, to show that it can.
    LeadsCanary(Canary),
}

/// A canary partition: the one partition that a recovered broker leads before it gets the others
/// back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Canary {
    pub partition: PartitionId,
    pub began_at: LogTime,
    /// Whether the canary partition passes only if the followers fetch a new record from the
    /// broker. If `false`, it also passes without new records, and fails only if a follower stays
    /// behind.
    pub needs_fetch: bool,
}

/// A failure that a broker may still have although nothing shows it, because it shows only while
/// the broker leads.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Suspicion {
    FollowersCutOff,
    /// Followers could not fetch from the broker while producers wrote with acks=1. A canary
    /// partition is then risky: if it fails, the next failover deletes those producers' records.
    FollowersCutOffWithAcksOne,
}

/// The evidence that ends a suspicion, so that the broker may lead again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Proof {
    /// The broker leads a partition that gets records, and the followers replicate them.
    FollowersFetched,
    /// The broker's canary partition had no records to replicate. A suspected broker gets such an
    /// idle canary partition only if a person decides so.
    NothingToFetch,
    PersonAgrees(Person),
}

/// A change of a [`BrokerStatus`] that follows neither from a finding nor from a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Transition {
    Recovered,
    /// The broker does not lead its canary partition, so that partition cannot show whether the
    /// broker is repaired.
    CanaryAbandoned,
    /// Not all followers have fetched a new record of the canary partition in time. The broker
    /// still keeps that partition: it may be healthy, and another election would delete the records
    /// that only it has. If the broker is broken, the partition's writes get stuck, and an ordinary
    /// failover follows.
    CanaryFailed,
    /// The broker is no longer suspected. If it has a canary partition, that partition has passed.
    Cleared(Proof),
}

/// Whether a broker may get leadership, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Eligibility {
    Yes,
    /// The broker has recently lost its leadership in a failover. No requested change chooses it as
    /// a leader. A failover prefers other brokers, unless they lag or this broker has only paused
    /// once.
    NotPreferred,
    /// The broker is suspected: Tanist cannot tell whether it is repaired. Tanist gives it one
    /// canary partition, and other partitions only as a last resort.
    AfterCanary,
}

/// The time after a failover in which other brokers are preferred as leaders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CoolDown {
    pub cause: FindingKind,
    pub until: LogTime,
}

/// What has become of the attempt to isolate a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// The command runs, or its result is not known.
    Started,
    Done,
    Failed,
}

impl BrokerStatus {
    /// Returns whether the broker may become a leader, judging by its earlier failures. Failovers,
    /// failbacks, changes and advice all use this function.
    pub fn may_lead(&self, now: LogTime) -> Eligibility {
        let cools_down = self
            .cool_down
            .is_some_and(|cool_down| now < cool_down.until);

        if !self.suspicions.is_empty() {
            Eligibility::AfterCanary
        } else if cools_down {
            Eligibility::NotPreferred
        } else {
            Eligibility::Yes
        }
    }

    /// Returns how often the broker has failed, by kind, including its present outage. The result
    /// is empty if somebody has shut the broker down, because it then no longer counts as failing
    /// repeatedly.
    pub fn failures(&self) -> BTreeMap<FindingKind, u16> {
        let mut failures = self.earlier_failures.clone();
        match self.outage.as_ref().map(BrokerOutage::counts_as) {
            Some(FindingKind::BrokerShutDown) => failures.clear(),
            Some(kind) => {
                let count = failures.entry(kind).or_default();
                *count = count.saturating_add(1);
            }
            None => {}
        }
        failures
    }

    /// Returns the phase of the broker's outage, or `None` if it has no outage.
    pub fn phase(&self) -> Option<&Phase> {
        self.outage.as_ref().map(|outage| &outage.phase)
    }

    /// Returns whether a fault is left to a person ([`Repair::fault_left_to_person`]), and ends as
    /// soon as the broker has no finding. If the fault was that followers did not fetch, it ends
    /// only with a [`Proof`].
    pub fn awaits_end_of_finding(&self) -> bool {
        let fault = self.repair.fault_left_to_person;
        fault.is_some_and(|fault| !fault.lacks_followers())
    }

    /// Returns whether the broker has got a canary partition that has no result yet.
    pub fn leads_canary(&self) -> bool {
        matches!(self.phase(), Some(Phase::LeadsCanary(_)))
    }

    /// Returns the broker's canary partition that has not passed: one that has no result yet, or
    /// has failed.
    pub fn unpassed_canary(&self) -> Option<&Canary> {
        match self.phase() {
            Some(Phase::LeadsCanary(canary)) => Some(canary),
            _ => self.repair.failed_canary.as_ref(),
        }
    }
}

impl Eligibility {
    /// Returns whether the broker needs at least a canary partition before it leads again.
    pub fn is_suspected(self) -> bool {
        self == Self::AfterCanary
    }
}

impl BrokerOutage {
    /// Returns an outage that has just been confirmed, with no attempt at a failover yet.
    pub fn new(incident: IncidentId, cause: FindingKind, failed_at: LogTime) -> Self {
        Self {
            incident,
            cause,
            restarts_after: None,
            failed_at,
            found_after: Duration::ZERO,
            phase: Phase::Confirmed,
            attempts: 0,
            excess_records: 0,
            removed_from_isr: PartitionSet::default(),
            moved_away: PartitionSet::default(),
            moved_away_twice: PartitionSet::default(),
            has_failover_without_response: false,
            proposed_canary: None,
            reviews: OutageReviews::default(),
            held_by_requests: Vec::new(),
            loss_left_to_person: None,
        }
    }

    /// Returns the kind under which this failure is counted. If the broker is starting again, that
    /// is still the failure that brought it down, such as a crash.
    pub fn counts_as(&self) -> FindingKind {
        self.restarts_after.unwrap_or(self.cause)
    }

    /// Returns whether this outage counts as a failure. A clean restart does not, and neither does
    /// a warning for which no plan has run.
    pub fn is_failure(&self) -> bool {
        let kind = self.counts_as();
        self.has_had_plan() || kind.is_failure() || kind.is_gray()
    }

    /// Returns whether the outage is past [`Phase::Confirmed`].
    pub fn has_had_plan(&self) -> bool {
        self.phase != Phase::Confirmed
    }

    /// Returns whether `plan` would be the first of this outage, or the first that replaces the broker
    /// as a leader.
    pub fn is_first_failover(&self, plan: &Plan) -> bool {
        !self.has_had_plan() || (self.moved_away.is_empty() && plan.elections().next().is_some())
    }
}

impl OutageReviews {
    /// Returns the language model's reason to leave the failover to a person. Returns `None` if
    /// there is no such reason, or if the failover has not waited for a review.
    pub fn failover_doubt(&self) -> Option<HoldReason> {
        self.awaited_since?;
        if self.rule_holds_failover {
            Some(HoldReason::BreaksRule)
        } else {
            self.doubt
        }
    }
}

impl Suspicion {
    /// Returns the suspicion that remains after this finding has disappeared. Returns `None` if the
    /// finding leaves no suspicion.
    pub fn of(finding: &Finding) -> Option<Self> {
        match finding.kind {
            FindingKind::FollowersCutOff | FindingKind::WritesStuck => Some(Self::FollowersCutOff),
            // These failures also show while the broker is only a follower, so they leave no
            // suspicion. The broker counts as repaired once it has been healthy for long enough.
            FindingKind::BrokerRecovering
            | FindingKind::BrokerShutDown
            | FindingKind::LeaderUnreachable
            | FindingKind::BrokerCrashed
            | FindingKind::BrokerUnresponsive
            | FindingKind::ClientListenerUnreachable
            | FindingKind::DiskStalled
            | FindingKind::SlowFollower
            | FindingKind::MetadataLagging
            | FindingKind::UnregisteredButRunning
            | FindingKind::ConflictingViews
            | FindingKind::Unknown => None,
        }
    }
}
