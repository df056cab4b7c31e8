//! Injected bugs: each one breaks a rule on purpose, to prove that a check detects it.
//!
//! Production code has no switches for them. The simulator changes what one part of Tanist tells
//! another.

use std::str::FromStr;

use strum::{Display, EnumMessage, IntoStaticStr, VariantArray};

use super::kafka::spec::ClusterSpec;

/// The comment of each bug is also its description in `docs/internals/injected-bugs.md`.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Default,
    Display,
    EnumMessage,
    IntoStaticStr,
    VariantArray,
)]
#[strum(serialize_all = "kebab-case")]
pub enum InjectedBug {
    /// Nothing.
    #[default]
    None,
    /// Each node treats a single vote as a majority.
    QuorumOfOne,
    /// Each node is its own Raft group, so there are three leaders.
    SingleNodeRaft,
    /// The guard never gets new metadata and accepts its old metadata.
    StaleMetadata,
    /// Reports never expire.
    NoReportExpiry,
    /// A node votes even if its health score is bad.
    IgnoresLocalHealth,
    /// All nodes forget the cool-downs when the trio leader changes.
    ForgetsCoolDowns,
    /// All nodes forget which brokers are suspected when the trio leader changes.
    ForgetsSuspicions,
    /// All nodes forget what people have rejected when the trio leader changes.
    ForgetsRejections,
    /// All nodes forget the running plans when the trio leader changes.
    ForgetsIntents,
    /// All nodes forget an operator's pause when the trio leader changes.
    ForgetsPause,
    /// Tanist ignores pause files.
    IgnoresPauseFile,
    /// The actuator repeats requests that got no response.
    ResendsWithoutResponse,
    /// The actuator sends requests after the time limit of the step.
    SendsAfterLease,
    /// The actuator does not add a failed broker to the replicas again after it has removed it from
    /// the ISR.
    DropsFailedReplica,
    /// The actuator cancels no removal that a fast failover has started.
    KeepsRemovals,
    /// The actuator closes the connection when a step ends, although the cancel behind its fast
    /// failover has no response yet.
    ClosesBeforeCancel,
    /// The actuator sends a fast failover through a broker without checking that it reaches the
    /// controller.
    SkipsForwardCheck,
    /// The actuator does not ask Kafka whether it accepts the failed broker as a replica.
    SkipsReplicaCheck,
    /// A fast failover leaves two replicas out of its first list.
    RisksTwoReplicas,
    /// The actuator does not report that a broker may still hold a fast failover.
    ForgetsOpenRequests,
    /// Every Kafka release counts as tested.
    TrustsEveryRelease,
    /// The actuator asks for unclean elections.
    UncleanElections,
    /// The actuator does not check Kafka's state again before a write.
    SkipsPreflight,
    /// A step is sent when its plan is proposed, before it is committed.
    ActsBeforeCommit,
    /// A step may still be sent a minute after its plan was committed.
    OverlongLease,
    /// Each step is sent twice.
    ActsTwice,
    /// The second batch of a failback is sent before the first one is verified.
    SkipsVerification,
    /// A failed step counts as done, and the next step follows.
    IgnoresStepFailures,
    /// Observe mode changes Kafka.
    ObserveModeActs,
    /// A plan that needs approval runs without it.
    SkipsApproval,
    /// A plan runs although the guard holds it back.
    IgnoresGuard,
    /// Leadership moves to another in-sync replica than the one with the best score.
    IgnoresScore,
    /// A missing review counts as an approval.
    MissingReviewApproves,
    /// Prompts for the reviewer contain topic names.
    TopicNamesInPrompts,
    /// Log time comes from the wall clock.
    WallClockLogTime,
    /// The disk reports that data is synced although it is not.
    FakeSync,
    /// A trio leader continues to act after another node has replaced it.
    KeepsLeading,
    /// One node skips some audit records.
    SkipsRecords,
    /// A recovered broker never gets its leadership back.
    NoFailback,
    /// Incidents are closed before the broker has its leadership back.
    ClosesBeforeFailback,
    /// Incidents are never closed.
    NeverCloses,
    /// Each incident is opened dozens of times.
    ReopensIncidents,
    /// Each finished plan runs two more times.
    RepeatsPlans,
    /// Outcomes are never recorded.
    NoOutcomes,
    /// Outcomes are recorded minutes late.
    LateOutcomes,
    /// Outcomes do not say how the steps were verified.
    UnverifiedOutcomes,
    /// Each outage is recorded with a length of zero.
    ShortensOutages,
    /// The recovery of a broker is recorded twice.
    RecoversTwice,
    /// The probe counts the first refused connection twice.
    OneRefusalCountsTwice,
    /// The probe does not report closed connections.
    IgnoresClosedConnections,
    /// Once a broker has refused a connection, the node sees no lag of other brokers in the
    /// metadata log.
    HidesMetadataLag,
    /// The other nodes' votes for a stalled disk are lost.
    MissesStalledDisks,
    /// The other nodes' votes for a leader without followers are lost.
    MissesCutOffFollowers,
    /// The other nodes' votes for a slow follower are lost.
    MissesSlowFollowers,
    /// The other nodes' votes for any gray failure count as votes for a stalled disk.
    ConfusesGrayFailures,
    /// A hung broker is isolated without waiting for `isolate.after`.
    IsolatesAtOnce,
    /// A broker that does not respond to Tanist seems to be in no ISR, and to fetch no metadata.
    MissesSignsOfLife,
    /// `isolate.command` kills another broker than the hung one.
    IsolatesAnotherBroker,
    /// Pages about failed brokers are sent as tickets.
    DowngradesPages,
    /// Tanist nodes wait four times as long before they elect a new leader.
    SlowElections,
    /// Alerts of the level page are not sent.
    NeverPages,
    /// Each alert ends and begins again whenever another one changes.
    RepeatsAlerts,
    /// The new replicas of a change are one fewer than planned.
    DropsReplicas,
    /// The throttle of a change is never removed.
    KeepsThrottles,
    /// All surviving replicas seem to have the same leader epoch, so a recovery elects the longest.
    ElectsLongestLog,
    /// The high watermarks of surviving replicas seem ten times as high as they are.
    OverstatesLoss,
    /// After a failure, the logs of all followers seem equally long.
    HidesLag,
    /// Followers seem to have replicated all records of their leaders.
    HidesMissingRecords,
    /// Kafka commits records with a single in-sync replica and allows unclean elections.
    UncleanKafka,
}

impl InjectedBug {
    /// All bugs except [`Self::None`].
    pub const ALL: &'static [Self] = Self::VARIANTS.split_at(1).1;

    /// Returns the name for the command line and for `docs/internals/injected-bugs.md`.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the description of the bug, which is the doc comment of its variant.
    pub fn what(self) -> String {
        self.get_documentation()
            .unwrap_or_default()
            .trim()
            .replace('\n', " ")
    }
}

/// A name that no injected bug has. The message lists the valid names.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown injected bug {0:?}; use one of {names}",
    names = InjectedBug::ALL.iter().map(|bug| bug.name()).collect::<Vec<_>>().join(", ")
)]
pub struct UnknownInjectedBug(String);

impl FromStr for InjectedBug {
    type Err = UnknownInjectedBug;

    fn from_str(text: &str) -> Result<Self, UnknownInjectedBug> {
        Self::ALL
            .iter()
            .copied()
            .find(|bug| bug.name() == text)
            .ok_or_else(|| UnknownInjectedBug(text.to_owned()))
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
