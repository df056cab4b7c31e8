//! What a failure has cost clients: the sum of its recorded outages ([`WriteOutage`]), beside an
//! estimate for Kafka alone. Answers, alerts and web pages take their figures from here, and the
//! simulator compares them with the truth (check S17).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::record::{AuditRecord, Body};
use super::write_outage::{Unseen, WriteOutage, WriteStop};
use crate::basics::ids::{BrokerId, NodeId};
use crate::basics::time::{LogTime, Millis, OptionalMillis, millis, truncate_to_ms};
use crate::failover::decision::{DecidedAction, Decision};
use crate::failover::finding::{Ballot, Finding};
use crate::failover::finding_kind::FindingKind;
use crate::failover::observation::{PING_INTERVAL, Reachability};
use crate::failover::outcome::{FailoverStage, Outcome};
use crate::failover::outlook::{BrokerFailure, Outage};
use crate::failover::plan::{Action, Plan, Step};

/// The most partitions for which the length of an outage is exact. Up to this number, writes work
/// within about a second after the metadata shows the new leaders. For larger outages, the length
/// is only a lower bound ([`Unseen::ManyPartitions`]).
pub const DEFINITE_PARTITIONS_MAX: u32 = 500;

/// What one failure of a broker has cost clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Cost {
    pub writes: WriteStop,
    /// How much of the write outage passed while a plan waited for a person's approval.
    #[serde(with = "Millis", rename = "approval_ms")]
    pub approval: Duration,
    /// The highest number of partitions that refused writes at the same time. This includes
    /// partitions in which the broker was only a follower.
    #[serde(default)]
    pub partitions_stalled: u32,
    /// How many partitions had too few working replicas, so that no new leader could help them.
    pub beyond_help: u32,
    /// Whether the broker left its connections open. Clients that were connected to it then wait
    /// for their own timeouts, which Tanist cannot see.
    pub left_clients_waiting: bool,
    /// Whether Tanist has elected other leaders for a silent broker, which responded again before
    /// Kafka would have replaced it.
    #[serde(default)]
    pub was_needless: bool,
    /// How long writes stop if Kafka is left alone. `None` if that is not known.
    pub kafka_alone: Option<Outage>,
    /// An estimate of how long writes would have stopped in mode `auto`. Present only if Tanist had
    /// a plan for all partitions, and only mode `observe` kept it from running.
    #[serde(with = "OptionalMillis", rename = "in_mode_auto_ms")]
    pub in_mode_auto: Option<Duration>,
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

/// Adds up the [`Cost`] of one failure from the audit records of its incident.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct CostMeter {
    /// The first precise diagnosis. A broker that starts again can look like another failure.
    kind: Option<FindingKind>,
    /// When the broker began to lag in the metadata log, if it lagged before the diagnosis in
    /// `kind`.
    lagged_since: Option<LogTime>,
    suspected_at: LogTime,
    /// The time from the broker's last sign of life until `suspected_at`. `None` before the first
    /// decision.
    #[serde(with = "OptionalMillis")]
    silence: Option<Duration>,
    left_clients_waiting: bool,
    has_led: bool,
    /// Whether the failure may have blocked writes although no outage is recorded. That is possible
    /// if writes can have waited for the broker as a follower, if Kafka had replaced the broker
    /// before Tanist looked, or if Tanist had no recent metadata.
    may_have_hurt_unseen: bool,
    /// Whether the broker leads a partition with `min.insync.replicas` above 1, so that writes need
    /// a follower too.
    needs_followers: bool,

    /// The sum of the outages that have ended.
    ended: Option<WriteStop>,
    ongoing: Option<WriteStop>,
    partitions: u32,
    beyond_help: u32,
    /// See [`WriteOutage::brokers`].
    pub brokers: BTreeSet<BrokerId>,
    pub unseen: BTreeSet<Unseen>,

    #[serde(with = "Millis")]
    approval: Duration,
    asked_at: Option<LogTime>,
    /// When Tanist first had a plan that covered all affected partitions, and that only mode
    /// `observe` kept from running.
    planned_at: Option<LogTime>,
    has_acted: bool,
    /// Whether Tanist has started a plan that elects other leaders.
    #[serde(default)]
    has_planned_election: bool,
    returned_at: Option<LogTime>,
}

impl CostMeter {
    /// Adds the next audit record of the incident. If the record opens a new failure, the cost
    /// starts again from zero.
    pub fn note(&mut self, record: &AuditRecord) {
        let at = record.at;
        match &record.body {
            Body::IncidentOpened(finding) | Body::FailedAgain(finding) => {
                *self = Self {
                    ongoing: self.ongoing,
                    ..Self::default()
                };
                self.note_finding(finding, at);
            }
            Body::IncidentReclassified { to, .. } => self.note_finding(to, at),
            Body::Decided(decision) => self.note_decision(decision, at),
            Body::Outcome(outcome) => {
                self.has_acted |= !outcome.changed_nothing() && !outcome.was_all_left_out()
            }
            Body::FailedOverTogether(joint) => {
                self.has_acted = true;
                self.has_planned_election |= !joint.new_leaders.is_empty();
            }
            Body::WriteOutage(outage) => self.note_outage(outage, at),
            Body::BrokerChanged { .. } => {
                self.returned_at.get_or_insert(at);
            }
            _ => {}
        }
    }

    /// Returns the first precise diagnosis of the failure, if it needs a failover.
    pub fn kind(&self) -> Option<FindingKind> {
        self.kind
    }

    /// Returns the time from the broker's last sign of life until a node suspected it.
    pub fn silence(&self) -> Duration {
        self.silence.unwrap_or_default()
    }

    /// Returns how long writes have waited for a person's decision.
    pub fn approval(&self) -> Duration {
        self.approval
    }

    /// Returns the time from the broker's last sign of life until `at`.
    pub fn time_until(&self, at: LogTime) -> Duration {
        self.silence() + at.since(self.suspected_at)
    }

    /// Returns how long writes have stopped.
    pub fn writes(&self) -> WriteStop {
        let parts = self.ended.into_iter().chain(self.ongoing);
        parts.reduce(WriteStop::plus).unwrap_or(WriteStop::Unknown)
    }

    /// Returns the cost so far, or `None` if no writes depended on the broker.
    ///
    /// `session_timeout` is Kafka's `broker.session.timeout.ms`.
    pub fn cost(&self, session_timeout: Duration) -> Option<Cost> {
        let writes = self.writes();
        if writes == WriteStop::Unknown
            && !self.has_led
            && !self.has_acted
            && !self.may_have_hurt_unseen
        {
            return None;
        }

        let in_mode_auto = match self.planned_at {
            Some(at) if !self.has_acted && self.beyond_help == 0 => {
                Some(self.time_until(at) + BrokerFailure::crash_with_tanist(self.partitions.into()))
            }
            _ => None,
        };

        Some(Cost {
            writes,
            approval: self.approval,
            partitions_stalled: self.partitions,
            beyond_help: self.beyond_help,
            left_clients_waiting: self.left_clients_waiting,
            was_needless: self.has_acted
                && self.has_planned_election
                && self.has_only_paused(session_timeout),
            kafka_alone: self.kafka_alone(session_timeout),
            in_mode_auto,
        })
    }

    /// Returns whether a silent broker responded again before Kafka would have fenced it.
    fn has_only_paused(&self, session_timeout: Duration) -> bool {
        let fenced_after = BrokerFailure::Hang.outage_without_tanist(0, session_timeout);
        let is_silent = matches!(
            self.kind,
            Some(FindingKind::BrokerUnresponsive | FindingKind::LeaderUnreachable)
        );

        is_silent
            && self.left_clients_waiting
            && self
                .returned_at
                .zip(fenced_after.time())
                .is_some_and(|(at, fenced_after)| self.time_until(at) < fenced_after)
    }

    fn kafka_alone(&self, session_timeout: Duration) -> Option<Outage> {
        if self.beyond_help > 0 {
            return Some(Outage::UntilRepaired);
        }
        // If the broker has kept its partitions through a pause, the pause itself was the outage.
        let has_changed_nothing = !self.has_acted
            || (!self.has_planned_election && self.has_only_paused(session_timeout));
        if let (WriteStop::Lasted(time), true) = (self.writes(), has_changed_nothing) {
            return Some(Outage::Measured(time));
        }

        // Give no estimate if the broker lagged in the metadata log before it stopped. Its disk may
        // hang, or Kafka may have fenced it already.
        if self.lagged_since.is_some() || self.writes() == WriteStop::Unknown {
            return None;
        }

        // Give no estimate if Kafka would end the outage by shrinking the ISR. It does so after
        // `replica.lag.time.max.ms`, and the audit records do not have that value.
        let failure = BrokerFailure::from_finding(self.kind?)?;
        let smaller_isr_helps = match failure {
            BrokerFailure::FollowersCutOff => !self.needs_followers,
            BrokerFailure::DiskStalled => !self.has_led,
            _ => false,
        };
        if smaller_isr_helps {
            return None;
        }

        // Limit the number of partitions, so that the two times can be compared. The measured time
        // with Tanist also leaves out the time that brokers need to apply further partitions.
        let partitions = self.partitions.min(DEFINITE_PARTITIONS_MAX);
        let alone = failure.outage_without_tanist(partitions.into(), session_timeout);
        Some(match (alone, self.returned_at) {
            (Outage::About(time), Some(at)) => Outage::About(time.min(self.time_until(at))),
            _ => alone,
        })
    }

    fn note_finding(&mut self, finding: &Finding, at: LogTime) {
        if self.kind.is_none() {
            let since = LogTime(at.0.saturating_sub(millis(finding.unreachable_for)));
            let lags = finding.kind == FindingKind::MetadataLagging;
            if lags {
                self.lagged_since.get_or_insert(since);
            }

            // If a disk hangs, count the outage from when the broker began to lag in the metadata
            // log, because writes stop then. The broker still responds until all its threads wait
            // for the disk.
            self.suspected_at = match self.lagged_since {
                Some(lagged) if lags || finding.kind.hangs() => lagged.min(since),
                _ => since,
            };
        }
        if !finding.kind.needs_failover() {
            return;
        }

        if self.kind.is_none() {
            self.has_led = finding.partitions_led > 0;
            self.left_clients_waiting = !is_refused(finding)
                && !finding.kind.lacks_followers()
                && finding.kind != FindingKind::SlowFollower;
        }
        if matches!(self.kind, None | Some(FindingKind::LeaderUnreachable)) {
            self.kind = Some(finding.kind);
        }
    }

    fn note_decision(&mut self, decision: &Decision, at: LogTime) {
        let Some(finding) = &decision.finding else {
            return;
        };

        // Note when the broker responds again. With Kafka alone, the outage would have ended at
        // that time at the latest.
        let responding_for = finding
            .votes
            .values()
            .filter(|vote| vote.reachability == Some(Reachability::Recovering))
            .map(|vote| vote.unchanged_for.saturating_add(vote.age))
            .max();
        if let Some(time) = responding_for
            && self.has_acted
        {
            let since = LogTime(at.0.saturating_sub(millis(time)));
            self.returned_at.get_or_insert(since.max(self.suspected_at));
        }
        if !finding.kind.needs_failover() {
            return;
        }

        self.note_finding(finding, at);
        if self.silence.is_none() {
            // Log time begins at zero, and stands still while there is no record. So the failure can
            // be older than all log time.
            let before_log = finding
                .unreachable_for
                .saturating_sub(Duration::from_millis(at.0));
            self.silence = Some(silence_before(decision) + truncate_to_ms(before_log));
            let load = decision.snapshot.loads.get(&finding.broker);
            let still_fetches = finding.kind == FindingKind::ClientListenerUnreachable;
            self.may_have_hurt_unseen = decision.snapshot.may_lead_unseen(finding.broker)
                || load.is_some_and(|load| {
                    load.replicas > 0 && (load.shared_isrs == 0 || !still_fetches)
                });

            let mut partitions = decision.snapshot.metadata.partitions_with_topics();
            self.needs_followers = partitions.any(|(_, partition, topic)| {
                partition.leader == Some(finding.broker)
                    && partition.min_isr(topic).is_some_and(|min_isr| min_isr > 1)
            });
        }

        if let (DecidedAction::Act { .. }, Some(plan)) = (&decision.verdict, &decision.plan) {
            self.has_planned_election |= plan.elections().next().is_some();
        }

        self.note_wait_for_person(decision, at);
        if let DecidedAction::Act { .. } | DecidedAction::DoNothing(_) = decision.verdict {
            return;
        }

        // A plan that waits for approval gives no estimate for mode `auto`. Its audit record does
        // not say whether that mode would have asked a person too.
        if decision.would_run_in_mode_auto()
            && decision.plan.as_ref().is_some_and(frees_all_partitions)
        {
            self.planned_at.get_or_insert(at);
        }
    }

    /// Adds only whether a decision makes writes wait for a person. The decision can be from another
    /// incident, if its plan also replaces the broker of this one.
    pub fn note_wait_for_person(&mut self, decision: &Decision, at: LogTime) {
        match decision.verdict {
            DecidedAction::Act { .. } | DecidedAction::DoNothing(_) => self.end_approval(at),
            DecidedAction::AwaitApproval { .. }
                if self.ended.is_none() || self.ongoing.is_some() =>
            {
                self.asked_at.get_or_insert(at);
            }
            DecidedAction::AwaitApproval { .. } | DecidedAction::WouldAct => {}
        }
    }

    fn note_outage(&mut self, outage: &WriteOutage, at: LogTime) {
        self.partitions = self.partitions.max(outage.partitions);
        self.beyond_help = self.beyond_help.max(outage.beyond_help);
        self.brokers.extend(&outage.brokers);
        self.unseen.extend(&outage.unseen);
        self.ongoing = Some(outage.length());

        if outage.ended_ago.is_some() {
            self.ended = Some(self.writes());
            self.ongoing = None;
            self.end_approval(at);
            self.approval = self.approval.min(self.writes().recorded());
        }
    }

    fn end_approval(&mut self, at: LogTime) {
        if let Some(asked_at) = self.asked_at.take() {
            self.approval += at.since(asked_at);
        }
    }
}

fn frees_all_partitions(plan: &Plan) -> bool {
    plan.left_in_isr.is_empty()
        && plan.next_leaders.is_empty()
        && plan.choices.iter().all(|choice| choice.chosen.is_some())
}

/// Returns whether a step changes a leader or an ISR, and not only the order of replicas.
fn affects_clients(step: &Step) -> bool {
    let mut moves = step.action.moves().iter();
    matches!(step.action, Action::RemoveFromIsr { .. })
        || moves.any(|moved| moved.leader != Some(moved.new_leader))
}

/// Returns the time from the first suspicion until the brokers' metadata confirmed the plan's last
/// step that affects clients.
pub fn time_until_shown(plan: &Plan, outcome: &Outcome) -> Option<Duration> {
    let step = plan
        .steps
        .iter()
        .rfind(|step| affects_clients(step))?
        .number;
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

    // Round down to whole milliseconds, because the replicated state stores no finer times.
    Some(Duration::from_millis(verified.after_us / 1000))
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

impl WriteOutage {
    /// Returns for how long at least one partition was blocked between `from_ms` and `to_ms`, which
    /// are milliseconds since 1970 UTC. Outages that overlap count once. The audit records come
    /// oldest first. Returns `None` if they show no outage in that period.
    pub fn total<'a>(
        records: impl IntoIterator<Item = &'a AuditRecord>,
        from_ms: u64,
        to_ms: u64,
    ) -> Option<WriteStop> {
        let mut spans = Vec::new();
        let mut ongoing = BTreeMap::new();
        for record in records {
            let Body::WriteOutage(outage) = &record.body else {
                continue;
            };

            let (start, end) = outage.span_ms(record.wall_ms);
            if outage.ended_ago.is_some() {
                ongoing.remove(&record.incident);
                spans.push((start, end, outage.length()));
            } else {
                ongoing.insert(record.incident, (start, to_ms, outage.length()));
            }
        }
        spans.extend(ongoing.into_values());
        spans.retain(|(start, end, _)| *start <= to_ms && *end >= from_ms);
        spans.sort();

        let mut counted_until = from_ms;
        let mut parts = Vec::new();
        for (start, end, length) in spans {
            let new_ms = end.min(to_ms).saturating_sub(start.max(counted_until));
            parts.push(length.with_time(Duration::from_millis(new_ms)));
            counted_until = counted_until.max(end);
        }
        parts.into_iter().reduce(WriteStop::plus)
    }
}
