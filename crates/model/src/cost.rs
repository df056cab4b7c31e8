//! The one computation of what a failure has cost clients. Answers, alerts, pages and metrics all
//! take their figures from it, and the simulator compares them with the truth (check S17).
//!
//! Tanist writes nothing to Kafka's topics, so it concludes from its records when writes with
//! `acks=all` stopped and worked again. It gives a definite figure only if they show both.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::broker_record::Transition;
use crate::checkup::{BrokerFailure, Outage};
use crate::finding::{Ballot, Finding, FindingKind};
use crate::ids::{BrokerId, NodeId, Term};
use crate::observation::{LOG_END_INTERVAL, PING_INTERVAL, Reachability};
use crate::plan::{Action, Origin, Plan, PlanDigest, Step};
use crate::record::{
    Body, DecidedAction, Decision, FailoverStage, Inaction, NoPlan, Outcome, OutcomeStatus, Record,
};
use crate::snapshot::{ReceivedReport, Snapshot};
use crate::time::{LogTime, Millis, OptionalMillis, millis, truncate_to_ms};

/// Up to this many partitions, writes work within about a second of the new metadata.
///
/// Brokers show new metadata before they have applied it, which takes 2 ms for each partition.
/// Tanist cannot see when they are done, so larger failures get only a lower bound.
pub const DEFINITE_PARTITIONS_MAX: u32 = 500;

/// What one failure of a broker has cost clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Cost {
    pub writes: WriteStop,
    /// The part of that time in which a plan waited for a person.
    #[serde(with = "Millis", rename = "approval_ms")]
    pub approval: Duration,
    /// The part of that time that failbacks have caused.
    #[serde(with = "Millis", rename = "failbacks_ms")]
    pub failbacks: Duration,
    /// How many partitions had too few working replicas, so that no new leader could help them.
    pub beyond_help: u32,
    /// Whether the broker left its connections open. Clients that were connected to it then wait
    /// for their own timeouts, which Tanist cannot see.
    pub left_clients_waiting: bool,
    /// How long writes stop if Kafka is left alone. `None` if that is not known.
    pub kafka_alone: Option<Outage>,
    /// An estimate for mode `auto`, if Tanist had a sufficient plan but did not carry it out.
    #[serde(with = "OptionalMillis", rename = "in_mode_auto_ms")]
    pub in_mode_auto: Option<Duration>,
}

/// How long the worst partition refused writes with `acks=all`, from the broker's last sign of
/// life. Times are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WriteStop {
    #[serde(with = "Millis")]
    Lasted(Duration),
    /// The records do not show the whole time, for example because other brokers had failed too.
    #[serde(with = "Millis")]
    AtLeast(Duration),
    /// The newest record shows no end. With the time until that record.
    #[serde(with = "Millis")]
    Ongoing(Duration),
    Unknown,
}

impl WriteStop {
    /// Returns the time if it is definite.
    pub fn definite(self) -> Option<Duration> {
        match self {
            Self::Lasted(time) => Some(time),
            Self::AtLeast(_) | Self::Ongoing(_) | Self::Unknown => None,
        }
    }

    /// Returns the part of the time that the records show.
    pub fn recorded(self) -> Duration {
        match self {
            Self::Lasted(time) | Self::AtLeast(time) | Self::Ongoing(time) => time,
            Self::Unknown => Duration::ZERO,
        }
    }
}

impl Cost {
    /// Returns how much sooner writes worked than with Kafka alone, if both times are known and
    /// Tanist was faster.
    pub fn gain(&self) -> Option<Duration> {
        let alone = self.kafka_alone?.time()?;
        let gain = alone.checked_sub(self.writes.definite()?)?;
        (!gain.is_zero()).then_some(gain)
    }
}

/// Adds up the [`Cost`] of one failure from the records of its incident.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CostMeter {
    broker: Option<BrokerId>,
    /// The first precise diagnosis. A broker that starts again can look like another failure.
    kind: Option<FindingKind>,
    /// Since when the broker had lagged in the metadata log before that.
    lagged_since: Option<LogTime>,
    suspected_at: LogTime,
    /// From the last sign of life until `suspected_at`.
    #[serde(with = "Millis")]
    silence: Duration,
    left_clients_waiting: bool,
    newest: Option<(LogTime, Term)>,
    stop: Option<(StopCause, LogTime)>,
    /// The stops that have ended, without `silence`.
    #[serde(with = "Millis")]
    failure: Duration,
    #[serde(with = "Millis")]
    failbacks: Duration,
    #[serde(with = "Millis")]
    approval: Duration,
    asked_at: Option<LogTime>,
    /// When Tanist first had a plan that would have freed all partitions.
    planned_at: Option<LogTime>,
    /// When a failback began that may still turn out to have stopped writes.
    failback_at: Option<LogTime>,
    returned_at: Option<LogTime>,
    running: Option<RunningPlan>,
    /// `None` until a decision shows partitions that depend on the broker.
    exposure: Option<Exposure>,
    /// Whether writes are known to have waited at all.
    has_hurt: bool,
    has_acted: bool,
    /// Whether writes may have stopped for longer than the records show.
    is_incomplete: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum StopCause {
    Failure,
    Failback,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct RunningPlan {
    digest: PlanDigest,
    decided_at: LogTime,
    is_failback: bool,
    /// The last step that changes a leader or an ISR. Clients do not wait for later ones.
    last_step: u16,
}

/// How partitions depend on a failed broker at one decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
struct Exposure {
    /// A failover begins before Tanist knows whether the broker still copies from other leaders.
    if_copying: Waiting,
    if_stopped: Waiting,
    /// Whether another replica of these partitions has trouble too.
    has_other_trouble: bool,
    /// Whether a replication throttle may delay the first fetches from a new leader. Metadata does
    /// not show that wait. A reassignment can have a throttle that Tanist has not read yet.
    #[serde(default)]
    may_be_throttled: bool,

    /// Whether one of them needs more than its leader for a write.
    needs_followers: bool,
}

/// Counts partitions whose writes wait for a failed broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
struct Waiting {
    all: u32,
    not_in_plan: u32,
    beyond_help: u32,
}

impl Waiting {
    fn add(&mut self, is_in_plan: bool, has_enough_replicas: bool) {
        self.all += 1;
        self.not_in_plan += u32::from(!is_in_plan);
        self.beyond_help += u32::from(!has_enough_replicas);
    }

    fn is_freed_by_plan(self) -> bool {
        self.not_in_plan == 0 && self.beyond_help == 0
    }
}

impl CostMeter {
    /// Takes the next record of the incident. A new failure starts from zero.
    pub fn note(&mut self, record: &Record) {
        let at = record.at;

        // Log time leaves out the time between a leader's last record and the next election.
        if self.newest.is_some_and(|(_, term)| term != record.term) {
            self.is_incomplete |= self.stop.is_some() || self.failback_at.is_some();
        }

        match &record.body {
            Body::IncidentOpened(finding) | Body::FailedAgain(finding) => {
                *self = Self::default();
                self.broker = Some(finding.broker);
                self.note_finding(finding, at);
            }
            Body::IncidentReclassified { to, .. } => self.note_finding(to, at),
            Body::Decided(decision) => self.note_decision(decision, at),
            Body::InactionRepeated { why, .. } => self.note_inaction(why, at),
            Body::Outcome(outcome) => self.note_outcome(outcome),
            Body::FailedOverTogether(joint) => self.note_joint_failover(joint.after),
            Body::BrokerChanged { transition, .. } => self.note_transition(transition, at),
            Body::IncidentClosed { .. } => {
                self.failback_at = None;

                // After a plan, an incident stays open for minutes, so its end is no measure.
                if let Some((_, (last, _))) = self.stop.zip(self.newest)
                    && self.has_acted
                {
                    self.is_incomplete = true;
                    self.end_stop(last);
                }
                self.note_return(at);
            }
            _ => {}
        }

        self.newest = Some((at, record.term));
    }

    /// Returns the first precise diagnosis of the failure, if it needs a failover.
    pub fn kind(&self) -> Option<FindingKind> {
        self.kind
    }

    /// Returns the time from the broker's last sign of life until a node suspected it.
    pub fn silence(&self) -> Duration {
        self.silence
    }

    /// Returns how long writes have waited for a person's decision.
    pub fn approval(&self) -> Duration {
        self.approval
    }

    /// Returns how long writes have stopped.
    pub fn writes(&self) -> WriteStop {
        let ended = self.silence + self.failure + self.failbacks;
        match self.stop.zip(self.newest) {
            _ if !self.has_hurt => WriteStop::Unknown,
            Some(((_, since), (now, _))) => WriteStop::Ongoing(ended + now.since(since)),
            None if self.is_incomplete || self.failback_at.is_some() => WriteStop::AtLeast(ended),
            None => WriteStop::Lasted(ended),
        }
    }

    /// Returns the cost so far, or `None` if no writes depended on the broker.
    ///
    /// `session_timeout` is Kafka's `broker.session.timeout.ms`.
    pub fn cost(&self, session_timeout: Duration) -> Option<Cost> {
        if self.kind.is_none() || !(self.has_hurt || self.is_incomplete) {
            return None;
        }

        let in_mode_auto = match self.planned_at {
            Some(at) if !self.has_acted => {
                let failover = BrokerFailure::crash_with_tanist(self.waiting().all.into());
                Some(self.time_until(at) + failover)
            }
            _ => None,
        };

        Some(Cost {
            writes: self.writes(),
            approval: self.approval,
            failbacks: self.failbacks,
            beyond_help: self.waiting().beyond_help,
            left_clients_waiting: self.left_clients_waiting,
            kafka_alone: self.kafka_alone(session_timeout),
            in_mode_auto,
        })
    }

    /// Returns how long writes have waited for another broker that the running plan replaces too.
    /// `None` unless this outcome has certainly ended that wait.
    pub fn joint_time(&self, other: &Self, outcome: &Outcome) -> Option<Duration> {
        let freed_at = self.freed_at(self.running?, outcome)?;
        let time = freed_at.since(other.suspected_at) + self.silence.max(other.silence);
        (!self.is_incomplete && self.waiting().all <= DEFINITE_PARTITIONS_MAX).then_some(time)
    }

    fn kafka_alone(&self, session_timeout: Duration) -> Option<Outage> {
        let waiting = self.waiting();
        if waiting.beyond_help > 0 {
            return Some(Outage::UntilRepaired);
        }
        if let (WriteStop::Lasted(time), false) = (self.writes(), self.has_acted) {
            return Some(Outage::Measured(time.saturating_sub(self.failbacks)));
        }

        // A broker that lagged before it stopped may have a hung disk, or may be fenced already.
        if !self.has_hurt || self.lagged_since.is_some() {
            return None;
        }

        // Kafka shrinks the ISR after `replica.lag.time.max.ms`, which the records do not have.
        let failure = BrokerFailure::from_finding(self.kind?)?;
        let smaller_isr_helps = match failure {
            BrokerFailure::FollowersCutOff => !self.exposure?.needs_followers,
            BrokerFailure::DiskStalled => self.exposure?.if_copying.all == 0,
            _ => false,
        };
        if smaller_isr_helps {
            return None;
        }

        // Tanist's own figure leaves out the brokers' work on further partitions, so this one must.
        let partitions = waiting.all.min(DEFINITE_PARTITIONS_MAX);
        let alone = failure.outage_without_tanist(partitions.into(), session_timeout);
        Some(match (alone, self.returned_at) {
            (Outage::About(time), Some(at)) => Outage::About(time.min(self.time_until(at))),
            _ => alone,
        })
    }

    fn time_until(&self, at: LogTime) -> Duration {
        self.silence + at.since(self.suspected_at)
    }

    fn waiting(&self) -> Waiting {
        self.waiting_in(self.exposure.unwrap_or_default())
    }

    fn waiting_in(&self, exposure: Exposure) -> Waiting {
        let failure = self.kind.and_then(BrokerFailure::from_finding);
        if failure.is_none_or(BrokerFailure::stops_copying) {
            exposure.if_stopped
        } else {
            exposure.if_copying
        }
    }

    fn note_finding(&mut self, finding: &Finding, at: LogTime) {
        let since = LogTime(at.0.saturating_sub(millis(finding.unreachable_for)));
        if !finding.kind.needs_failover() {
            if self.kind.is_none() && finding.kind == FindingKind::MetadataLagging {
                self.lagged_since.get_or_insert(since);
            }
            return;
        }

        if self.kind.is_none() {
            // If a disk hangs, writes stop when the broker begins to lag. It answers until all its
            // threads wait for the disk.
            self.suspected_at = match self.lagged_since {
                Some(lagged) if finding.kind.hangs() => lagged.min(since),
                _ => since,
            };
            self.stop = Some((StopCause::Failure, self.suspected_at));
            self.has_hurt = finding.partitions_led > 0;
            self.left_clients_waiting = !is_refused(finding)
                && !matches!(
                    finding.kind,
                    FindingKind::FollowersCutOff | FindingKind::SlowFollower
                );

            // The incident had another finding before, and writes may have stopped then.
            self.is_incomplete = self.newest.is_some() || may_last_longer(finding);

            // Log time cannot go back before the first record.
            self.silence = truncate_to_ms(finding.unreachable_for).saturating_sub(at.since(since));
        }

        if matches!(self.kind, None | Some(FindingKind::LeaderUnreachable)) {
            self.kind = Some(finding.kind);
        }
    }

    fn note_decision(&mut self, decision: &Decision, at: LogTime) {
        if let Some(finding) = &decision.finding
            && finding.kind.needs_failover()
        {
            self.note_finding(finding, at);
            self.note_evidence(decision, finding, at);
        }

        // With Kafka alone, the outage would have ended now at the latest.
        let answers = |received: &ReceivedReport| {
            let seen = self.broker.and_then(|id| received.report.brokers.get(&id));
            seen.is_some_and(|seen| seen.reachability == Reachability::Recovering)
        };
        if self.has_acted && decision.snapshot.reports.values().any(answers) {
            self.returned_at.get_or_insert(at);
        }

        match &decision.verdict {
            DecidedAction::Act { .. } => {
                self.end_approval(at);
                if let Some((plan, digest)) = decision.plan.as_ref().zip(decision.plan_digest) {
                    self.begin_plan(plan, digest, at);
                }
            }
            DecidedAction::AwaitApproval { .. } if self.stop.is_some() => {
                self.asked_at.get_or_insert(at);
            }
            DecidedAction::DoNothing(why) => {
                self.end_approval(at);
                self.note_inaction(why, at);
            }
            DecidedAction::AwaitApproval { .. } | DecidedAction::WouldAct => {}
        }
    }

    fn note_evidence(&mut self, decision: &Decision, finding: &Finding, at: LogTime) {
        let snapshot = &decision.snapshot;
        if self.exposure.is_none() && self.stop.is_some() {
            self.silence = self.silence.max(silence_before(decision));

            // The nodes have started after the failure, or Kafka has reacted before them.
            let has_seen_it_work = snapshot.reports.values().any(|received| {
                let seen = received.report.brokers.get(&finding.broker);
                seen.is_some_and(|seen| seen.silent_for.is_some())
            });
            self.is_incomplete |= !has_seen_it_work || !snapshot.topology.is_active(finding.broker);

            // Kafka can also have replaced a broker that is listed as active. Leaders shrink ISRs
            // without a fence, and merged metadata can show the elections of a fence before the
            // fence itself. Writes may have waited until then.
            self.is_incomplete |= !self.has_hurt && has_left_all_isrs(finding.broker, snapshot);

            // The failure of another broker can hide the first signs of a gray one.
            let mut others = snapshot.constraints.brokers.iter();
            self.is_incomplete |= finding.kind.is_gray()
                && others.any(|(id, other)| *id != finding.broker && other.outage.is_some());
        }

        // Without recent metadata, the record may lack partitions that depend on the broker.
        let is_unknown = DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::TopologyUnknown));
        self.is_incomplete |=
            decision.verdict == is_unknown || snapshot.may_lead_unseen(finding.broker);

        let exposure = Exposure::of(finding.broker, snapshot, decision.plan.as_ref());
        let waiting = self.waiting_in(exposure);
        let is_over = DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::NothingAffected));
        if waiting.all == 0 || decision.verdict == is_over {
            return;
        }

        // Partitions depend on the failed broker again, and no record says since when.
        if self.stop.is_none() {
            self.is_incomplete = true;
            self.stop = Some((StopCause::Failure, at));
        }

        self.exposure = Some(exposure);
        self.has_hurt = true;
        self.is_incomplete |= exposure.has_other_trouble || exposure.may_be_throttled;
        let is_offered = matches!(
            decision.verdict,
            DecidedAction::WouldAct | DecidedAction::AwaitApproval { .. }
        );
        if is_offered && waiting.is_freed_by_plan() {
            self.planned_at.get_or_insert(at);
        }
    }

    fn note_inaction(&mut self, why: &Inaction, at: LogTime) {
        // If other brokers are missing too, their return can help, and this incident has no record
        // of it.
        let only_return_helps = self.waiting().beyond_help > 0
            && self.exposure.is_some_and(|seen| !seen.has_other_trouble);

        match why {
            Inaction::NoPlan(NoPlan::NothingAffected) if !only_return_helps => self.end_stop(at),
            // A broker that starts can be in its ISRs already. A lower limit must not count on.
            Inaction::NothingToDo(FindingKind::BrokerRecovering)
                if self.is_incomplete && !only_return_helps =>
            {
                self.end_stop(at);
            }
            Inaction::NoPlan(NoPlan::NotStableYet) => self.note_return(at),
            _ => {}
        }
    }

    fn note_transition(&mut self, transition: &Transition, at: LogTime) {
        match transition {
            Transition::Recovered => self.note_return(at),
            Transition::TrialFailed | Transition::TrialFailedWithAcksOne => {
                self.is_incomplete |= self.failback_at.is_none();
                self.has_hurt = true;
                let since = self.failback_at.take().unwrap_or(at);
                self.stop.get_or_insert((StopCause::Failback, since));
            }
            Transition::TrialAbandoned => self.is_incomplete |= self.failback_at.take().is_some(),
            Transition::Cleared(_) => {
                self.failback_at = None;
                self.end_stop(at);
            }
        }
    }

    fn note_return(&mut self, at: LogTime) {
        if self.kind.is_some() {
            self.returned_at.get_or_insert(at);
        }

        if let Some((StopCause::Failure, _)) = self.stop {
            // The signs of a gray failure can go while writes still fail.
            self.is_incomplete |= self.kind.is_some_and(FindingKind::is_gray);
            self.end_stop(at);
        }
    }

    fn note_joint_failover(&mut self, after: Option<Duration>) {
        self.has_acted = true;
        self.has_hurt = true;
        match after {
            Some(after) if self.stop == Some((StopCause::Failure, self.suspected_at)) => {
                self.exposure.get_or_insert_default();
                self.end_stop(self.suspected_at.plus(after.saturating_sub(self.silence)));
            }
            _ => self.is_incomplete = true,
        }
    }

    fn begin_plan(&mut self, plan: &Plan, digest: PlanDigest, at: LogTime) {
        let is_failback = match plan.origin {
            // Tanist takes the partition of a failed trial back with an undo.
            Origin::Undo { .. } => !matches!(self.stop, Some((StopCause::Failback, _))),
            Origin::Failback { .. } => true,
            _ => false,
        };

        let last = plan.steps.iter().rfind(|step| affects_clients(step));
        self.running = last.map(|step| RunningPlan {
            digest,
            decided_at: at,
            is_failback,
            last_step: step.number,
        });

        // For all other plans, the outcome tells whether they had an effect.
        self.has_acted |= last.is_none() && self.stop.is_some();
        if is_failback && last.is_some() {
            self.failback_at = Some(at);
        }
    }

    fn note_outcome(&mut self, outcome: &Outcome) {
        let Some(plan) = self.running.take_if(|plan| plan.digest == outcome.plan) else {
            return;
        };

        if !plan.is_failback {
            self.has_acted |=
                self.stop.is_some() && !outcome.changed_nothing() && !outcome.was_all_left_out();
            if let Some(at) = self.freed_at(plan, outcome) {
                self.end_stop(at);
            }
        } else if outcome.changed_nothing() {
            self.failback_at = None;
        } else if self.stop.is_none() {
            // Each partition is in one step, and pauses until the brokers know its new leader.
            let pauses = outcome.steps.iter().filter_map(|step| {
                time_until_verified(outcome, FailoverStage::Sent(step.step), step.step)
            });
            self.failbacks += pauses.max().unwrap_or_default();
            if outcome.status == OutcomeStatus::Done {
                self.failback_at = None;
            } else {
                self.is_incomplete = true;
            }
        }
    }

    /// Returns when the brokers showed the result of a plan, if it has freed all partitions.
    fn freed_at(&self, plan: RunningPlan, outcome: &Outcome) -> Option<LogTime> {
        let (cause, _) = self.stop?;
        let is_enough = cause == StopCause::Failback || self.waiting().is_freed_by_plan();
        if !is_enough || !outcome.has_applied_all_until(plan.last_step) {
            return None;
        }

        let took = time_until_verified(outcome, FailoverStage::Confirmed, plan.last_step)?;
        Some(plan.decided_at.plus(took))
    }

    fn end_stop(&mut self, at: LogTime) {
        self.end_approval(at);
        match self.stop.take() {
            Some((StopCause::Failure, since)) => self.failure += at.since(since),
            Some((StopCause::Failback, since)) => self.failbacks += at.since(since),
            None => return,
        }

        // A partition that lacks replicas accepts writes only when one of them has caught up.
        self.is_incomplete |= self.waiting().beyond_help > 0;
        self.is_incomplete |= self.has_hurt && self.exposure.is_none();
        self.is_incomplete |= self.waiting().all > DEFINITE_PARTITIONS_MAX;
    }

    fn end_approval(&mut self, at: LogTime) {
        if let Some(asked_at) = self.asked_at.take() {
            self.approval += at.since(asked_at);
        }
    }
}

impl Exposure {
    fn of(broker: BrokerId, snapshot: &Snapshot, plan: Option<&Plan>) -> Self {
        let mut failed = BTreeSet::from([broker]);
        failed.extend(plan.iter().flat_map(|plan| plan.also_failed.keys()));
        let down = unreachable_brokers(snapshot);

        let mut elected = BTreeSet::new();
        let mut shrunk = BTreeSet::new();
        for step in plan.iter().flat_map(|plan| &plan.steps) {
            for moved in step.action.moves() {
                if !failed.contains(&moved.new_leader) {
                    elected.extend(moved.partitions.iter());
                }
                if matches!(step.action, Action::RemoveFromIsr { .. }) {
                    shrunk.extend(moved.partitions.iter());
                }
            }
        }

        let mut exposure = Self::default();
        for (id, partition, topic) in snapshot.topology.partitions_with_topics() {
            if partition.complete_copies().is_disjoint(&failed) {
                continue;
            }

            let in_sync = partition.isr.difference(&failed);
            let working = in_sync.filter(|other| !down.contains(other)).count();
            let min_isr = partition.min_isr(topic);
            let needed = min_isr.unwrap_or(1);
            let is_led = partition.leader.is_none_or(|one| failed.contains(&one));

            exposure
                .if_stopped
                .add(shrunk.contains(id), working >= needed);
            if is_led {
                let has_enough = working > 0 && working + 1 >= needed;
                exposure.if_copying.add(elected.contains(id), has_enough);
                exposure.needs_followers |= needed > 1;
            }

            let mut others = partition
                .replicas
                .iter()
                .filter(|one| !failed.contains(one));
            exposure.may_be_throttled |=
                snapshot.throttled_topics.contains(&id.topic) || !snapshot.reassigning.is_empty();
            exposure.has_other_trouble |= min_isr.is_none()
                || others.any(|other| {
                    if !partition.isr.contains(other) {
                        return working < needed;
                    }
                    down.contains(other) || (!is_led && snapshot.writes_wait_for(*other, id))
                });
        }

        exposure
    }
}

/// Returns whether a broker has replicas, but neither leads nor is an in-sync follower.
fn has_left_all_isrs(broker: BrokerId, snapshot: &Snapshot) -> bool {
    // The topology in a record leaves out the partitions that the broker could not lead.
    snapshot
        .loads
        .get(&broker)
        .is_some_and(|load| load.replicas > 0 && load.partitions_led == 0 && load.shared_isrs == 0)
}

/// Returns the brokers that most of the reporting nodes cannot reach.
fn unreachable_brokers(snapshot: &Snapshot) -> BTreeSet<BrokerId> {
    let is_unreachable = |broker: &BrokerId| {
        let reports = snapshot.reports.values();
        let seen = reports.filter_map(|received| received.report.brokers.get(broker));
        2 * seen
            .filter(|seen| seen.reachability.is_unreachable())
            .count()
            > snapshot.reports.len()
    };
    snapshot
        .topology
        .brokers
        .keys()
        .copied()
        .filter(is_unreachable)
        .collect()
}

/// Returns whether a step changes a leader or an ISR, and not only the order of replicas.
pub fn affects_clients(step: &Step) -> bool {
    let mut moves = step.action.moves().iter();
    matches!(step.action, Action::RemoveFromIsr { .. })
        || moves.any(|moved| moved.leader != Some(moved.new_leader))
}

/// Returns the time from a stage until the brokers showed the result of a step.
pub fn time_until_verified(outcome: &Outcome, from: FailoverStage, step: u16) -> Option<Duration> {
    let start = outcome.timeline.iter().find(|entry| entry.stage == from)?;
    let verified = outcome
        .timeline
        .iter()
        .skip_while(|entry| entry.stage != FailoverStage::Sent(step))
        .find(|entry| {
            matches!(
                entry.stage,
                FailoverStage::Verified | FailoverStage::VerifiedByOne
            )
        })?;

    // The replicated state keeps whole milliseconds.
    Some(Duration::from_millis(
        verified.after_us.saturating_sub(start.after_us) / 1000,
    ))
}

/// Returns whether a gray failure may stop writes for longer than the nodes can see it.
fn may_last_longer(finding: &Finding) -> bool {
    // Only the log ends show these, so their first sign can come one reading late. They can also
    // stop writes again without a new sign, if Kafka elects the broker.
    if matches!(
        finding.kind,
        FindingKind::FollowersCutOff | FindingKind::SlowFollower | FindingKind::ClientWritesStopped
    ) {
        return true;
    }

    // The failure may have begun before the nodes had two readings to compare.
    let watched_min = finding.unreachable_for + 2 * LOG_END_INTERVAL;
    finding.kind.is_gray()
        && finding
            .votes
            .values()
            .all(|vote| vote.unchanged_for < watched_min)
}

fn is_refused(finding: &Finding) -> bool {
    let mut votes = finding.votes.values();
    votes.any(|vote| vote.reachability.is_some_and(Reachability::is_refused))
}

/// Returns how long a broker had been silent when a node first suspected it. Refused connections
/// are noticed at once, but a process can hang before it dies.
pub fn silence_before(decision: &Decision) -> Duration {
    let Some(finding) = &decision.finding else {
        return Duration::ZERO;
    };

    let has_lost_it = |node: &NodeId| {
        finding
            .votes
            .get(node)
            .is_some_and(|vote| vote.ballot == Ballot::Unreachable)
    };
    let reports = decision
        .snapshot
        .reports
        .iter()
        .filter(|(node, _)| has_lost_it(node));

    let silences = reports.filter_map(|(_, received)| {
        let silent_for = received.report.brokers.get(&finding.broker)?.silent_for?;
        Some(silent_for.saturating_add(received.age))
    });
    let silence = silences
        .min()
        .unwrap_or_default()
        .saturating_sub(finding.unreachable_for);

    let has_missed_a_ping = silence > 2 * PING_INTERVAL;
    if is_refused(finding) && !has_missed_a_ping {
        Duration::ZERO
    } else {
        silence
    }
}
