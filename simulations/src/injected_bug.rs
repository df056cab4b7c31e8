//! Injected bugs: each one breaks a rule on purpose, to prove that a check detects it.
//!
//! Production code has no switches for them. The simulator changes what one part of Tanist tells another.

use std::fmt;
use std::str::FromStr;

use super::kafka::spec::ClusterSpec;

macro_rules! injected_bugs {
    ($(#[doc = $doc:literal] $name:ident = $text:literal;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
        pub enum InjectedBug {
            #[default]
            None,
            $(#[doc = $doc] $name,)*
        }

        impl InjectedBug {
            /// All bugs except [`Self::None`].
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the name for the command line and for `docs/injected-bugs.md`.
            pub fn name(self) -> &'static str {
                match self {
                    Self::None => "none",
                    $(Self::$name => $text,)*
                }
            }

            pub fn what(self) -> &'static str {
                match self {
                    Self::None => "Nothing.",
                    $(Self::$name => $doc.trim_ascii(),)*
                }
            }
        }
    };
}

injected_bugs! {
    /// Each node treats a single vote as a majority.
    QuorumOfOne = "quorum-of-one";
    /// Each node is its own Raft group, so there are three leaders.
    SingleNodeRaft = "single-node-raft";
    /// The guard never gets new metadata and accepts its old metadata.
    StaleTopology = "stale-topology";
    /// Reports never expire.
    NoReportExpiry = "no-report-expiry";
    /// A node votes even if its health score is bad.
    IgnoresLocalHealth = "ignores-local-health";
    /// All nodes forget the cool-downs when the leader changes.
    ForgetsCoolDowns = "forgets-cool-downs";
    /// All nodes forget the running plans when the leader changes.
    ForgetsIntents = "forgets-intents";
    /// All nodes forget an operator's pause when the leader changes.
    ForgetsPause = "forgets-pause";
    /// Tanist ignores pause files.
    IgnoresPauseFile = "ignores-pause-file";
    /// The actuator repeats requests that were not answered.
    ResendsUnanswered = "resends-unanswered";
    /// The actuator sends requests after the time limit of the step.
    SendsAfterLease = "sends-after-lease";
    /// The actuator does not add a failed broker to the replicas again after it has removed it from the ISR.
    DropsFailedReplica = "drops-failed-replica";
    /// The actuator does not stop a reassignment that the removal of a failed broker has started.
    KeepsRemovals = "keeps-removals";
    /// The actuator asks for unclean elections.
    UncleanElections = "unclean-elections";
    /// The actuator does not check Kafka's state again before a write.
    SkipsPreflight = "skips-preflight";
    /// A step is sent when its plan is proposed, before it is committed.
    ActsBeforeCommit = "acts-before-commit";
    /// A step may still be sent a minute after its plan was committed.
    OverlongLease = "overlong-lease";
    /// Each step is sent twice.
    ActsTwice = "acts-twice";
    /// The second batch of a failback is sent before the first one is verified.
    SkipsVerification = "skips-verification";
    /// A failed step counts as done, and the next step follows.
    IgnoresStepFailures = "ignores-step-failures";
    /// Observe mode changes Kafka.
    ObserveModeActs = "observe-mode-acts";
    /// A plan that needs approval runs without it.
    SkipsApproval = "skips-approval";
    /// A plan runs although the guard holds it back.
    IgnoresGuard = "ignores-guard";
    /// Leadership moves to another in-sync replica than the one with the best score.
    IgnoresScore = "ignores-score";
    /// A missing review counts as an approval.
    MissingReviewApproves = "missing-review-approves";
    /// Prompts for the reviewer contain topic names.
    TopicNamesInPrompts = "topic-names-in-prompts";
    /// Log time comes from the wall clock.
    WallClockLogTime = "wall-clock-log-time";
    /// The disk reports that data is synced although it is not.
    FakeSync = "fake-sync";
    /// A Tanist leader continues to act after another node has replaced it.
    KeepsLeading = "keeps-leading";
    /// One node skips some records.
    SkipsRecords = "skips-records";
    /// A recovered broker never gets its leadership back.
    NoFailback = "no-failback";
    /// Incidents are closed before the broker has its leadership back.
    ClosesBeforeFailback = "closes-before-failback";
    /// Incidents are never closed.
    NeverCloses = "never-closes";
    /// Each incident is opened dozens of times.
    ReopensIncidents = "reopens-incidents";
    /// Each finished plan runs two more times.
    RepeatsPlans = "repeats-plans";
    /// Outcomes are never recorded.
    NoOutcomes = "no-outcomes";
    /// Outcomes are recorded minutes late.
    LateOutcomes = "late-outcomes";
    /// Outcomes do not say how the steps were verified.
    UnverifiedOutcomes = "unverified-outcomes";
    /// The probe counts the first refused connection twice.
    OneRefusalCountsTwice = "one-refusal-counts-twice";
    /// The probe does not report closed connections.
    IgnoresClosedConnections = "ignores-closed-connections";
    /// Once a broker has refused a connection, the node sees no lag of other brokers in the metadata log.
    HidesMetadataLag = "hides-metadata-lag";
    /// Tanist nodes wait four times as long before they elect a new leader.
    SlowElections = "slow-elections";
    /// Alerts of the level page are not sent.
    NeverPages = "never-pages";
    /// Each alert ends and begins again whenever another one changes.
    RepeatsAlerts = "repeats-alerts";
    /// The new replicas of a change are one fewer than planned.
    DropsReplicas = "drops-replicas";
    /// The throttle of a change is never removed.
    KeepsThrottles = "keeps-throttles";
    /// Kafka commits records with a single in-sync replica and allows unclean elections.
    UncleanKafka = "unclean-kafka";
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown injected bug {0:?}; use one of {names}", names = InjectedBug::ALL.iter().map(|bug| bug.name()).collect::<Vec<_>>().join(", "))]
pub struct UnknownInjectedBug(String);

impl FromStr for InjectedBug {
    type Err = UnknownInjectedBug;

    fn from_str(text: &str) -> Result<Self, UnknownInjectedBug> {
        Self::ALL.iter().copied().find(|bug| bug.name() == text).ok_or_else(|| UnknownInjectedBug(text.to_owned()))
    }
}

impl fmt::Display for InjectedBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

pub(crate) fn adjust_kafka_plan(bug: InjectedBug, mut plan: ClusterSpec) -> ClusterSpec {
    if bug == InjectedBug::UncleanKafka {
        plan.settings.min_isr = 1;
        plan.settings.elr = false;
        plan.settings.unclean_election = true;
    }
    plan
}
