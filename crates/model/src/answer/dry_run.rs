//! Dry runs on a real cluster: `tanist whatif` tries a failure before it happens, and
//! `tanist replay` makes a decision again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::impact::TopicCounts;
use super::risk::FailureForecast;
use crate::basics::ids::{BrokerId, IncidentId, NodeId, Rack, RecordIndex, TopicId};
use crate::basics::time::{Millis, OptionalMillis};
use crate::failover::decision::Inaction;
use crate::failover::fast_failover::LeftInIsr;
use crate::failover::finding_kind::FindingKind;
use crate::failover::outlook::{BrokerFailure, Outage, Outlook};
use crate::failover::plan::{Plan, PlanDigest};
use crate::failover::replication::TightThrottle;
use crate::failover::review::Review;
use crate::failover::ruling::GuardRuling;
use crate::kafka::hidden::HiddenPartitions;
use crate::kafka::metadata::PartitionSet;
use crate::operator::dry_run::Replay;
use crate::operator::query::FailureTarget;
use crate::settings::mode::Mode;

/// What would follow from a failure now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhatIfView {
    pub fault: BrokerFailure,
    pub basis: ForecastBasis,
    pub kafka_alone: FailureForecast,
    /// The forecast if Tanist's plans run. It assumes that even those plans run that Tanist would
    /// only record, or that need an approval.
    pub with_tanist: FailureForecast,
    /// How long running producers would wait. `None` if no partition is interrupted and then
    /// accepts writes again.
    pub applications: Option<ApplicationWait>,
    /// How long each kind of client would wait. `applications` is derived from these times.
    pub outage: Option<Outlook>,
    /// When Tanist would run `isolate.command` by itself.
    #[serde(with = "OptionalMillis", rename = "isolates_after_ms")]
    pub isolates_after: Option<Duration>,
    pub controllers: ControllersAfter,
    /// Tanist's nodes that fail too, according to `node.shares_host_with`. The forecast assumes
    /// that all others go on. `None` if the failure concerns only brokers, and not their hosts.
    pub lost_nodes: Option<BTreeSet<NodeId>>,
    /// How many in-sync replicas are so new that Tanist has not read their log end offsets yet. The
    /// forecast assumes that each is as long as the longest other in-sync replica.
    pub unread_replicas: usize,
    /// One decision for each broker that works now and is assumed to fail, in the order in which
    /// Tanist would decide.
    pub decisions: Vec<ForecastDecision>,
    /// The new leaders, for groups of partitions that have the same old and new leaders. The
    /// largest groups come first. In a large cluster, the list leaves out some groups.
    pub leaders: Vec<NewLeaders>,
    pub brokers: Vec<BrokerForecast>,
    /// The names of the topics in this answer.
    pub topics: BTreeMap<TopicId, String>,
    /// The number of partitions of the internal topics in which Kafka stores consumer groups and
    /// transactions.
    #[serde(default)]
    pub coordinator_partitions: TopicCounts,
    pub review: Option<Box<Review>>,
}

/// How long running producers with default timeouts wait after a failure, for the partitions that
/// then accept writes again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationWait {
    /// The wait if no person intervenes.
    pub expected: Outage,
    pub kafka_alone: Outage,
    /// The wait if Tanist's plans run.
    pub with_tanist: Outage,
}

/// The state of the cluster from which a forecast starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForecastBasis {
    /// When the snapshot was taken, in milliseconds since 1970 UTC.
    pub wall_ms: u64,
    pub mode: Mode,
    /// The partitions that refuse writes even before the failure. The forecast counts them only if
    /// the failure makes them worse.
    pub stopped: TopicCounts,
    pub unknown: BTreeSet<UnknownFact>,
    /// The throttle that would keep followers from fetching from new leaders. The times of the
    /// forecast do not include the wait for these followers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle: Option<TightThrottle>,
}

/// A fact that a forecast needs, but that Tanist does not know. The failure can then stop more
/// partitions than the forecast says.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnknownFact {
    /// The metadata is too old.
    Metadata,
    MinIsr,
    /// It is not known which controllers Kafka has, and so whether controllers fail together with
    /// the brokers.
    Controllers,
    /// The racks of these brokers are not known, so it is not known whether they fail together with
    /// a rack.
    Racks(BTreeSet<BrokerId>),
    /// An ACL hides these partitions from Tanist, and a failed broker has replicas of them. It is
    /// not known what happens to them.
    HiddenPartitions(HiddenPartitions),
}

/// Whether Kafka can still elect leaders after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ControllersAfter {
    KeepMajority,
    /// A failed broker is also the active controller. The others first elect a new one.
    ElectAnother,
    /// A failed broker is also the active controller, and the others elect a new one. But the
    /// brokers keep forwarding Tanist's requests to the silent controller until Kafka has replaced
    /// the leaders itself.
    ForwardingBlocked,
    /// Some failed brokers are also controllers, and the remaining controllers are no majority.
    LoseMajority,
    /// Tanist does not know Kafka's controllers, or hosts fail and some controllers are not
    /// brokers, so that Kafka does not tell their racks or machines. The forecast assumes that
    /// these controllers keep running.
    Unknown,
}

/// What Tanist would decide about one failed broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForecastDecision {
    pub broker: BrokerId,
    pub conclusion: DecisionSummary,
    /// The partitions that would get no fast failover.
    pub left_in_isr: Vec<LeftInIsr>,
    /// The whole plan. It is present only if details were requested. If many brokers fail, only the
    /// first ones have it.
    pub plan: Option<Plan>,
}

/// The result of detection, planning and guard, in short.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DecisionSummary {
    pub finding: Option<FindingKind>,
    pub plan: Option<PlanDigest>,
    /// The steps of the plan in words.
    pub steps: Vec<String>,
    pub reaction: ActionSummary,
}

/// What Tanist would do about a failure, without the details of its plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ActionSummary {
    Acts,
    AsksForApproval,
    /// The mode is `observe`.
    OnlyRecords,
    DoesNotAct(Inaction),
    /// Detection finds nothing.
    DoesNotNotice,
}

/// A group of partitions that share their present leader, and would also share their leader after
/// the failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewLeaders {
    pub partitions: PartitionSet,
    pub now: BrokerId,
    /// The leader after the failure if Kafka is left alone. `None` if there would be no leader.
    pub kafka_alone: Option<BrokerId>,
    pub with_tanist: Option<BrokerId>,
    /// The eligible replicas with their scores, the best first.
    pub scores: Vec<ScoredReplica>,
}

/// A replica that could lead a group of partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScoredReplica {
    pub broker: BrokerId,
    /// Lower is better.
    pub score_permille: u32,
    pub rack: Option<Rack>,
    /// The replica is at most this many records behind in each partition. `None` if unknown.
    pub lag_records_max: Option<u64>,
}

/// What one broker leads now, and would lead after a failure with Tanist and without it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerForecast {
    pub broker: BrokerId,
    pub rack: Option<Rack>,
    pub fate: BrokerFate,
    pub now: LeaderLoad,
    pub kafka_alone: LeaderLoad,
    pub with_tanist: LeaderLoad,
}

/// Whether a broker is among those that fail in a dry run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BrokerFate {
    Works,
    Fails,
    IsDownAlready,
}

/// What a broker leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct LeaderLoad {
    pub partitions: u32,
    /// The bytes per second that clients write to the partitions that the broker leads. `None`
    /// until its log directories were read twice.
    pub bytes_in_per_s: Option<u64>,
}

/// The answer to `tanist whatif --all`: one forecast for the failure of each broker and of each
/// rack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SingleFailuresView {
    pub fault: BrokerFailure,
    pub basis: ForecastBasis,
    /// The worst comes first.
    pub failures: Vec<SingleFailure>,
}

/// The forecast for one failure in the list of `tanist whatif --all`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SingleFailure {
    pub failed: FailureTarget,
    /// How many partitions have no leader that clients can reach.
    pub offline: u32,
    /// How many partitions have a reachable leader, but refuse writes with `acks=all`.
    pub under_min_isr: u32,
    /// Whether `offline` and `under_min_isr` leave out partitions that an ACL hides from Tanist.
    #[serde(default)]
    pub has_hidden_partitions: bool,
    /// How many partitions the failed brokers lead.
    pub leaders: u32,
    pub applications: Option<ApplicationWait>,
    pub outage: Option<Outlook>,
    /// See [`WhatIfView::reaction`].
    pub reaction: Option<ActionSummary>,
}

/// The answer to `tanist replay`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplayView {
    pub question: Replay,
    /// The oldest comes first.
    pub decisions: Vec<ReplayedDecision>,
    /// How long the broker did not respond. Present only if the replay tries another
    /// `detect.timeout`, and the broker was silent.
    pub silence: Option<Silence>,
    pub topics: BTreeMap<TopicId, String>,
}

/// A recorded decision, compared with the result of making it again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplayedDecision {
    pub record: RecordIndex,
    pub wall_ms: u64,
    pub recorded: DecisionSummary,
    /// How the replayed decision differs from the recorded one. `None` if they are the same, or if
    /// `timeout_effect` says that they cannot be compared.
    pub difference: Option<ReplayDifference>,
    /// `None` if the tried `detect.timeout` does not concern this decision.
    pub timeout_effect: Option<TimeoutEffect>,
}

/// What another `detect.timeout` means for a recorded decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TimeoutEffect {
    Sooner,
    Later,
    /// The broker responds again within the tried timeout, so Tanist would not make this decision.
    NotMade,
    /// The audit records do not show whether Tanist would make this decision with the tried
    /// timeout.
    Unknown,
    /// An earlier decision is `NotMade` or `Unknown` with the tried timeout. The evidence of this
    /// later decision then no longer applies, so it is not replayed.
    NotReplayed,
}

/// How and why a replayed decision differs from the recorded one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplayDifference {
    pub cause: DifferenceCause,
    pub again: DecisionSummary,
    /// The partitions that would get another leader.
    pub leaders: Vec<OtherLeaders>,
}

/// Why a replay has another result than the recorded decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceCause {
    TriedSettings,
    /// The same evidence and settings give another result. The rules have changed, or Tanist has a
    /// bug.
    OtherRules,
}

/// Partitions for which a replay chooses another leader than the recorded decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OtherLeaders {
    pub partitions: PartitionSet,
    pub recorded: Option<BrokerId>,
    pub again: Option<BrokerId>,
}

/// How long a broker did not respond, together with the recorded and the tried value of
/// `detect.timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Silence {
    pub broker: BrokerId,
    #[serde(with = "Millis", rename = "lasted_ms")]
    pub lasted: Duration,
    pub end: SilenceEnd,
    #[serde(with = "Millis", rename = "recorded_timeout_ms")]
    pub recorded_timeout: Duration,
    #[serde(with = "Millis", rename = "tried_timeout_ms")]
    pub tried_timeout: Duration,
}

/// Whether the audit records show when a silent broker responded again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SilenceEnd {
    Responded,
    /// No audit record shows a response, so the silence may have lasted longer.
    NotRecorded,
}

/// Why Tanist cannot replay the decisions of an incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReplayRefusal {
    NoDecisions(IncidentId),
    /// The settings of this decision are not among the audit records, or this version of Tanist
    /// does not know them.
    SettingsUnknown(RecordIndex),
    /// A replay cannot try this setting: it does not exist, or the audit records cannot show its
    /// effect.
    CannotTry {
        name: String,
        possible: Vec<String>,
    },
    InvalidValue {
        name: String,
        why: String,
    },
}

impl ActionSummary {
    /// Returns what Tanist does in this mode. `inaction` is the reason why a plan does not exist or
    /// must not run.
    pub fn of(mode: Mode, ruling: Option<&GuardRuling>, inaction: Option<&Inaction>) -> Self {
        match (inaction, ruling) {
            (Some(why), _) => Self::DoesNotAct(why.clone()),
            (None, None) => Self::DoesNotNotice,
            (None, Some(GuardRuling::Held(objections))) => {
                Self::DoesNotAct(Inaction::Held(objections.clone()))
            }
            (None, Some(_)) if mode == Mode::Observe => Self::OnlyRecords,
            (None, Some(GuardRuling::NeedsApproval { .. })) => Self::AsksForApproval,
            (None, Some(GuardRuling::Allowed)) => Self::Acts,
        }
    }

    /// Returns whether there is a plan that the guard does not hold back.
    pub fn has_plan_to_run(&self) -> bool {
        matches!(self, Self::Acts | Self::AsksForApproval | Self::OnlyRecords)
    }
}

impl ForecastBasis {
    /// Returns `false` if more partitions can stop than the forecast says.
    pub fn is_complete(&self) -> bool {
        let is_measured = |throttle: &TightThrottle| throttle.unmeasured.is_empty();
        self.unknown.is_empty() && self.throttle.as_ref().is_none_or(is_measured)
    }
}

impl WhatIfView {
    /// Returns the most important of Tanist's reactions to the failed brokers. A reaction that
    /// keeps a plan from running ranks first. Returns `None` if Tanist has nothing to decide.
    pub fn reaction(&self) -> Option<&ActionSummary> {
        let rank = |reaction: &&ActionSummary| match reaction {
            ActionSummary::DoesNotAct(Inaction::Held(_) | Inaction::BrokersTooSlow)
            | ActionSummary::DoesNotNotice => 0,
            ActionSummary::AsksForApproval | ActionSummary::OnlyRecords => 1,
            ActionSummary::Acts => 2,
            ActionSummary::DoesNotAct(_) => 3,
        };
        self.decisions
            .iter()
            .map(|decision| &decision.conclusion.reaction)
            .min_by_key(rank)
    }

    /// Returns what happens if no person does anything.
    pub fn expected(&self) -> &FailureForecast {
        if self.reaction() == Some(&ActionSummary::Acts) {
            &self.with_tanist
        } else {
            &self.kafka_alone
        }
    }

    /// Returns `true` if the forecast is complete, and the failure would stop no partition that
    /// works now.
    pub fn is_safe(&self) -> bool {
        !self.expected().stops_writes() && self.basis.is_complete()
    }

    /// Returns how many partitions the failing brokers lead now.
    pub fn leaders_lost(&self) -> u32 {
        let failing = self
            .brokers
            .iter()
            .filter(|broker| broker.fate == BrokerFate::Fails);
        failing
            .map(|broker| broker.now.partitions)
            .fold(0, u32::saturating_add)
    }
}

impl SingleFailure {
    /// Returns whether a partition would be offline or refuse writes with `acks=all`.
    pub fn stops_writes(&self) -> bool {
        self.offline > 0 || self.under_min_isr > 0
    }
}

impl SingleFailuresView {
    /// Returns `true` if it is known that no single failure stops a partition.
    pub fn is_safe(&self) -> bool {
        !self.failures.iter().any(SingleFailure::stops_writes) && self.basis.is_complete()
    }
}

impl Silence {
    /// Returns what the tried timeout means for the first decision about this silence.
    pub fn effect(&self) -> TimeoutEffect {
        match self.end {
            _ if self.tried_timeout < self.recorded_timeout => TimeoutEffect::Sooner,
            _ if self.tried_timeout <= self.lasted => TimeoutEffect::Later,
            SilenceEnd::Responded => TimeoutEffect::NotMade,
            SilenceEnd::NotRecorded => TimeoutEffect::Unknown,
        }
    }
}

impl ReplayView {
    /// Returns `false` if a replayed decision differs from the recorded one although both had the
    /// same settings.
    pub fn is_repeatable(&self) -> bool {
        let mut differences = self
            .decisions
            .iter()
            .filter_map(|decision| decision.difference.as_ref());
        differences.all(|difference| difference.cause == DifferenceCause::TriedSettings)
    }
}
