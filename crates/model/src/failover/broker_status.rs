//! What Tanist remembers about each broker. All nodes derive it from the committed audit records.
//!
//! Some failures show only while a broker leads, so their failover removes all signs of them. An
//! incident tells people the story of a failure, but decisions read this status.
//! `docs/internals/controller.md` shows the phases in a diagram.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fast_failover::OpenRequest;
use super::finding::Finding;
use super::finding_kind::FindingKind;
use super::plan::Purpose;
use super::replication::BlockingFollowers;
use super::review::HoldReason;
use super::ruling::Objection;
use crate::basics::ids::{IncidentId, PartitionId, Person};
use crate::basics::json::is_default;
use crate::basics::time::{LogTime, Millis};
use crate::kafka::metadata::PartitionSet;

/// How many earlier outages of a broker are remembered.
pub const EARLIER_OUTAGES_MAX: usize = 10;

/// For how long they are remembered.
pub const EARLIER_OUTAGES_KEPT_FOR: Duration = Duration::from_hours(24);

/// The default describes a broker against which Tanist holds nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BrokerStatus {
    /// A new failure replaces the whole value. All other fields survive it.
    #[serde(skip_serializing_if = "is_default")]
    pub outage: Option<BrokerOutage>,
    #[serde(skip_serializing_if = "is_default")]
    pub repair: Repair,
    /// How often it has failed before the present outage, by kind. The count ends when the broker
    /// has neither an outage nor an alert.
    #[serde(skip_serializing_if = "is_default")]
    pub earlier_failures: BTreeMap<FindingKind, u16>,
    /// With the time of the last finding for each. Only a [`Proof`] ends them.
    #[serde(skip_serializing_if = "is_default")]
    pub suspicions: BTreeMap<Suspicion, LogTime>,
    #[serde(skip_serializing_if = "is_default")]
    pub cool_down: Option<CoolDown>,
    /// `None` if `isolate.command` has not run since the broker was last healthy.
    #[serde(skip_serializing_if = "is_default")]
    pub isolation: Option<Isolation>,
    /// Its fast failovers that can still change Kafka. The outage lasts until they have ended.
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
    /// Why the broker was down, while `cause` says that it is starting.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarts_after: Option<FindingKind>,
    pub failed_at: LogTime,
    /// For how long the failure had lasted when Tanist found its cause.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(with = "Millis", rename = "found_after_ms")]
    pub found_after: Duration,
    pub phase: Phase,
    /// How many of its plans have failed, although they may have changed something.
    pub attempts: u16,
    /// The sum of `Outcome::excess_records` over the plans of its failover, or over those of its
    /// failback once it has recovered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub excess_records: u64,
    /// The partitions from whose ISR Tanist has taken the broker.
    pub removed_from_isr: PartitionSet,
    /// The partitions whose leadership a failover has taken from the broker.
    #[serde(default, skip_serializing_if = "is_default")]
    pub moved_away: PartitionSet,
    /// Those that had returned to it, and were moved a second time. They get no third move, because
    /// another tool probably wants them there.
    #[serde(default, skip_serializing_if = "is_default")]
    pub moved_away_twice: PartitionSet,
    /// Whether Kafka has neither responded to nor carried out a fast failover.
    pub has_failover_without_response: bool,
    /// The canary partition that people were last asked to approve. Later plans keep it,
    /// because an answer counts only for the same plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposed_canary: Option<PartitionId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reviews: OutageReviews,
    /// The guard's objections in the last decision, if all of them are open requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub held_by_requests: Vec<Objection>,
    /// The loss of records for which its failover was left to a person. Otherwise, the plan would
    /// start by itself just when replication heals, or under a new trio leader that lacks the
    /// readings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss_left_to_person: Option<BlockingFollowers>,
}

/// What has happened since a broker's first failure. It survives new failures, and ends with the
/// last outage.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Repair {
    pub began_at: LogTime,
    #[serde(default, skip_serializing_if = "is_default")]
    pub restored: Restored,
    /// The purposes of the plans that a person has rejected.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rejections: BTreeSet<Purpose>,
    /// The fault whose failover a person has rejected, or was asked about because of missing
    /// records. The rejection and the question end when this fault is over, or when another one
    /// begins.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fault_left_to_person: Option<FindingKind>,
    /// Whether a fast failover has removed replicas although Kafka responded to it in time. This
    /// cluster then treats the request in another way than the tested ones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed_replicas_at_once: bool,
    /// The broker's last canary partition, if its followers did not fetch. The failback then waits
    /// until they do, or until a person starts it again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_canary: Option<Canary>,
}

/// Whether and how the changes of a failover were undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Restored {
    /// They were not, or there were none.
    #[default]
    No,
    ByFailback,
    /// By an operator's `undo`.
    ByOperator,
}

/// What follows from the language model's reviews of the plans for one outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct OutageReviews {
    /// When the failover began to wait for its review. A new trio leader does not wait anew.
    pub awaited_since: Option<LogTime>,
    /// Why the model doubts one of the plans. A person then decides about the failback.
    pub doubt: Option<HoldReason>,
    /// Whether a house rule holds the failover back. It does not hold the failback, which takes
    /// back what the failover has done.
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
    /// The broker shows no failure any more, and waits for its failback.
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
    /// Whether the canary partition fails unless followers fetch a new record. Otherwise, it fails
    /// only if they stay behind.
    pub needs_fetch: bool,
}

/// A failure that may last although nothing shows it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Suspicion {
    FollowersCutOff,
    /// The same, while producers wrote with acks=1. If a canary partition fails, the next failover
    /// deletes their records.
    FollowersCutOffWithAcksOne,
}

/// Why a broker may lead again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Proof {
    /// It leads a partition that gets records, and its followers replicate them.
    FollowersFetched,
    /// Its canary partition had no records to replicate. A suspected broker gets such a partition
    /// only from a person.
    NothingToFetch,
    PersonAgrees(Person),
}

/// A change of a [`BrokerStatus`] that follows neither from a finding nor from a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Transition {
    Recovered,
    /// The broker does not lead its canary partition, so that partition shows nothing.
    CanaryAbandoned,
    /// The followers have not all fetched a new record in time. The broker keeps the partition: it
    /// may be healthy, and another election would delete the records that only it has. If it is
    /// broken, its writes get stuck, and an ordinary failover follows.
    CanaryFailed,
    /// Its canary partition has passed, if it has one, and all suspicions end.
    Cleared(Proof),
}

/// Whether a broker may get leadership, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Eligibility {
    Yes,
    /// It has lost its leadership recently. No requested change chooses it. A failover prefers
    /// others, unless they lag or it has only paused once.
    NotPreferred,
    /// It is suspected. Tanist gives it one canary partition, and others only as a last resort.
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
    /// Returns whether the broker's past lets it lead. Failovers, failbacks, changes and advice all
    /// ask this.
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

    /// Returns how often the broker has failed, by kind, including its present outage. A broker
    /// that somebody has shut down no longer keeps failing.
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

    /// Returns whether [`Repair::fault_left_to_person`] is over as soon as the broker has no finding.
    /// If followers did not fetch, it takes a [`Proof`].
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

    /// Returns the kind as which the failure counts. A broker that starts again has still crashed.
    pub fn counts_as(&self) -> FindingKind {
        self.restarts_after.unwrap_or(self.cause)
    }

    /// Returns `false` for a clean restart, and for a warning without a plan.
    pub fn is_failure(&self) -> bool {
        let kind = self.counts_as();
        self.has_had_plan() || kind.is_failure() || kind.is_gray()
    }

    /// Returns whether the outage is past [`Phase::Confirmed`].
    pub fn has_had_plan(&self) -> bool {
        self.phase != Phase::Confirmed
    }
}

impl OutageReviews {
    /// Returns why a failover that has waited for its review is left to a person.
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
    /// Returns what remains of a finding when its signs are gone.
    pub fn of(finding: &Finding) -> Option<Self> {
        match finding.kind {
            FindingKind::FollowersCutOff | FindingKind::WritesStuck => Some(Self::FollowersCutOff),
            // These also show while the broker only follows. It is repaired when it has been
            // healthy for long enough.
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
