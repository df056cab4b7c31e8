//! The running plan: sends its steps one after the other, then verifies in Kafka what they did.
//!
//! It decides nothing. The plan and the results of the steps determine which step is next. If a
//! step fails, the plan stops, and the trio leader makes a new plan from a new snapshot (invariant
//! 9).

mod lag_read;
mod loss_count;
pub(super) mod verification;

use std::collections::BTreeSet;
use std::time::Duration;

use super::context::StepContext;
use super::event::{Effect, OperationId, ReadBackResult, StepResult};
use super::state::returns_leadership;
use lag_read::LagRead;
use loss_count::LossCount;
use tanist_failover::guard::{LossBudget, recheck};
use tanist_failover::timing::{CANARY_TIMEOUT, REPLICATED_WITHIN};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, IncidentId, Term, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::broker_status::BrokerStatus;
use tanist_model::failover::decision::Decision;
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::observation::{COMMIT_TIME_MAX, ProbeRequest};
use tanist_model::failover::outcome::{
    FailoverStage, NotSentReason, Outcome, OutcomeStatus, StepOutcome, StepRefusal, StepStatus,
    TimelineEntry,
};
use tanist_model::failover::plan::{
    Action, HEAD_START, Origin, Plan, PlanDigest, Step, StepCondition,
};
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::lost_records::EpochEndsReading;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};
use verification::{MissingEffects, missing_effects, outcome_status};

/// How often the trio leader reads the result back until it is as planned.
pub(super) const VERIFY_INTERVAL: Duration = Duration::from_millis(100);

/// When the trio leader stops reading the result back. Kafka's own failover would have ended by
/// then.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(5);

/// The same for a change that lacks a response: to its step, or of the second broker that should
/// show the result. The change continues from what the metadata shows.
const CHANGE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The same if Kafka has confirmed all steps, so that the brokers only show them late. On a busy
/// machine with thousands of partitions, they take more than 5 s. Another plan would then be based
/// on outdated metadata.
const LATE_METADATA_TIMEOUT: Duration = Duration::from_secs(30);

/// How long after the removal of a broker the first read-back starts, for each changed partition.
/// Before that, hardly any has its new leader, and a read-back costs the brokers time that they
/// need for the failover.
const READ_BACK_DELAY_PER_PARTITION: Duration = Duration::from_millis(1);

/// The limits of that delay.
const READ_BACK_DELAY_MIN: Duration = Duration::from_millis(150);
const READ_BACK_DELAY_MAX: Duration = Duration::from_secs(1);

/// The state of the running plan.
#[derive(Debug)]
pub(super) struct PlanExecution {
    pub(super) incident: IncidentId,
    pub(super) digest: PlanDigest,
    pub(super) plan: Plan,
    /// The term in which the intent was committed.
    term: Term,
    /// The failed brokers, if the plan handles findings.
    pub(super) failed: BTreeSet<BrokerId>,
    pub(super) began_at: Timestamp,
    /// No step is sent after this time.
    valid_until: Timestamp,
    /// How long the intent and each extension are valid after they were proposed.
    valid_for: Duration,
    /// How long the commit of the intent or of its last extension took.
    commit_time: Duration,
    /// The last step that got an extension because of a slow commit.
    retried_step: Option<u16>,
    /// The results of the finished steps.
    step_outcomes: Vec<StepOutcome>,
    /// Kafka's words about the step that has just ended.
    kafka_message: Option<String>,
    /// The requests of the finished steps that can still change Kafka.
    open_requests: Vec<OpenRequest>,
    /// How many steps were verified in Kafka.
    steps_verified: usize,
    phase: ExecutionPhase,
    timeline: Vec<TimelineEntry>,
    /// When a node first suspected the broker. The timeline starts here.
    pub(super) suspected_at: Timestamp,
    /// Whether Tanist cannot replace a failed broker until this plan has ended.
    delays_a_failover: bool,
    /// The read for the next step, once it has begun.
    lag_read: Option<LagRead>,
    loss_budget: LossBudget,
    loss_count: LossCount,
    /// The brokers whose throttles the planner knew to be below their traffic.
    known_throttles: BTreeSet<BrokerId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum ExecutionPhase {
    /// The next step can be sent.
    Next,
    ReadingLag,
    AwaitingStep(OperationId),
    /// The brokers apply the steps with the busiest partitions, until this time.
    HeadStart(Timestamp),
    /// The result is read back from Kafka: now, if there is an operation, or else when it is due.
    Verifying {
        operation: Option<OperationId>,
        since: Timestamp,
        due_at: Timestamp,
    },
    /// The first partition of a failback has moved at this time. `failover/canary.rs` judges its
    /// new leader.
    AwaitingCanary(Timestamp),
    /// The audit record that extends the intent is being committed.
    AwaitingExtension,
    Extended,
    /// All steps are verified, and the new leaders are asked what they have deleted.
    CountingLoss {
        since: Timestamp,
        due_at: Timestamp,
    },
    RecordingOutcome,
}

impl PlanExecution {
    /// Starts a plan whose intent is committed. The commit took `commit_time`.
    #[expect(
        clippy::too_many_arguments,
        reason = "the plan, its identity and its times come from different sources"
    )]
    pub(super) fn new(
        context: &StepContext<'_>,
        term: Term,
        incident: IncidentId,
        digest: PlanDigest,
        plan: Plan,
        valid_for: Duration,
        decision: &Decision,
        commit_time: Duration,
    ) -> Self {
        let now = context.now.at;
        let failed = plan.failed_brokers().map(|(broker, _)| broker).collect();
        let unreachable_for = decision
            .finding
            .as_ref()
            .map_or(Duration::ZERO, |finding| finding.unreachable_for);
        let suspected_at = now.minus(commit_time).minus(unreachable_for);

        let mut execution = Self {
            incident,
            digest,
            plan,
            term,
            failed,
            began_at: now,
            valid_until: time_limit(now, valid_for, commit_time),
            valid_for,
            commit_time,
            retried_step: None,
            step_outcomes: Vec::new(),
            kafka_message: None,
            open_requests: Vec::new(),
            steps_verified: 0,
            phase: ExecutionPhase::Next,
            timeline: Vec::new(),
            suspected_at,
            delays_a_failover: false,
            lag_read: None,
            known_throttles: decision
                .snapshot
                .exhausted_throttles
                .keys()
                .copied()
                .collect(),
            loss_count: LossCount::default(),
            loss_budget: LossBudget::new(decision.blocking_followers()),
        };

        execution.mark(suspected_at, FailoverStage::Suspected);
        execution.mark(now.minus(commit_time), FailoverStage::Confirmed);
        execution.mark(now, FailoverStage::Committed);
        execution
    }

    /// Continues as far as the present facts allow. Returns the audit record that the plan needs
    /// before it can continue.
    pub(super) fn advance(&mut self, context: &mut StepContext<'_>) -> Option<Body> {
        let now = context.now.at;
        match self.phase {
            ExecutionPhase::Next | ExecutionPhase::Extended => self.send_next_step(context),
            ExecutionPhase::Verifying {
                operation: None,
                since,
                due_at,
            } if now >= due_at => {
                self.read_back(context, since);
                None
            }
            ExecutionPhase::CountingLoss { since, due_at } => {
                self.count_loss(context, since, due_at)
            }
            ExecutionPhase::ReadingLag => self.continue_after_lag_read(context),
            ExecutionPhase::AwaitingCanary(since) => self.continue_after_canary(context, since),
            // The busy partitions of another failed broker matter more than the idle ones of this
            // plan. The next plan takes them up, unless the failure is gray: without its busy
            // partitions, it shows no signs.
            ExecutionPhase::HeadStart(_)
                if self.delays_a_failover && self.handles_only_failures() =>
            {
                let number = self.next_step()?.number;
                let status = StepStatus::NotSent(NotSentReason::PreconditionFailed);
                self.stop(context, number, status)
            }
            // The time limit of the intent has passed by now, so the next step needs one of its own
            // (decision 2). The steps before are not read back, because the brokers are busy. Kafka
            // has responded to them, and the next step changes other partitions. The read-back at
            // the end covers them all.
            ExecutionPhase::HeadStart(until) if now >= until => Some(self.extend()),
            // The command can take many seconds, and no other plan runs meanwhile (invariant 9). It
            // does not change Kafka's metadata, so it can go on beside the failover of another
            // broker.
            ExecutionPhase::AwaitingStep(_)
                if self.plan.isolated_broker().is_some() && self.delays_a_failover =>
            {
                self.finish_step(self.next_step()?.number, StepStatus::NoResponse);
                Some(self.finish(None))
            }
            ExecutionPhase::AwaitingStep(_)
            | ExecutionPhase::HeadStart(_)
            | ExecutionPhase::Verifying { .. }
            | ExecutionPhase::AwaitingExtension
            | ExecutionPhase::RecordingOutcome => None,
        }
    }

    /// Returns whether each broker that the plan replaces is unreachable, and was not shut down.
    fn handles_only_failures(&self) -> bool {
        self.plan
            .failed_brokers()
            .all(|(_, kind)| kind.is_failure())
    }

    /// Lets the next steps be sent, because the audit record that extends the intent is committed.
    /// The commit took `commit_time`.
    pub(super) fn extended(
        &mut self,
        now: Timestamp,
        plan: PlanDigest,
        valid_for: Duration,
        commit_time: Duration,
    ) {
        if self.digest == plan && self.phase == ExecutionPhase::AwaitingExtension {
            self.valid_until = time_limit(now, valid_for, commit_time);
            self.commit_time = commit_time;
            self.phase = ExecutionPhase::Extended;
        }
    }

    /// Takes the result of the step that was sent.
    pub(super) fn step_finished(
        &mut self,
        context: &mut StepContext<'_>,
        operation: OperationId,
        result: StepResult,
    ) -> Option<Body> {
        if self.phase != ExecutionPhase::AwaitingStep(operation) {
            return None;
        }

        let number = self.next_step()?.number;
        match result.status {
            // The actuator had the step, but has kept it back.
            StepStatus::NotSent(_)
            | StepStatus::DryRun
            | StepStatus::Refused(StepRefusal::Stale) => self
                .timeline
                .retain(|entry| entry.stage != FailoverStage::Sent(number)),
            StepStatus::NoResponse => {}
            StepStatus::Done { .. } | StepStatus::Refused(_) | StepStatus::NotConfirmed => {
                self.mark(context.now.at, FailoverStage::Responded(number));
            }
        }

        if let Some(message) = result.message {
            context
                .effects
                .push(Effect::Warn(format!("step {number}: {message}")));
        }

        self.kafka_message = result.kafka_message;
        self.open_requests.extend(result.open_request);
        match result.status {
            StepStatus::Done { .. } | StepStatus::DryRun => {
                self.finish_step(number, result.status);
                self.phase = ExecutionPhase::Next;
                None
            }
            // Kafka may have applied the step, or a broker may still hold the request. Sending it
            // again could undo a change that somebody has made meanwhile (decision 5), and the next
            // step may depend on it. So send nothing else before the read-back shows the step. If
            // it never does, the outcome is unknown.
            StepStatus::NoResponse => {
                self.finish_step(number, result.status);
                self.verify(context)
            }
            StepStatus::NotSent(NotSentReason::Expired) => self.intent_expired(context, number),
            StepStatus::NotSent(_) | StepStatus::Refused(_) | StepStatus::NotConfirmed => {
                self.stop(context, number, result.status)
            }
        }
    }

    /// Compares what the brokers show with what the sent steps should have changed.
    pub(super) fn receive_read_back(
        &mut self,
        context: &mut StepContext<'_>,
        operation: OperationId,
        result: &ReadBackResult,
    ) -> Option<Body> {
        let now = context.now.at;
        let ExecutionPhase::Verifying {
            operation: Some(awaited),
            since,
            ..
        } = self.phase
        else {
            return None;
        };

        if awaited != operation {
            return None;
        }

        // Each broker responds from its own copy of the metadata, which may be behind. A missing
        // effect therefore does not prove that a step has failed, and the trio leader reads again
        // until a timeout (decision 5). It waits longer if Kafka has confirmed the steps, because a
        // new plan would be based on the same old metadata. But no other plan can run meanwhile
        // (invariant 9), so the shorter timeout applies if another failover is waiting.
        let missing = self.missing_effects(&result.metadata_views);
        let shows_result = missing.as_ref().is_some_and(MissingEffects::is_complete);
        let is_verified = result.is_complete() && shows_result;
        let is_confirmed = self
            .unverified()
            .all(|outcome| matches!(outcome.status, StepStatus::Done { .. }));
        let shows_old_state = missing
            .as_ref()
            .is_some_and(|missing| !missing.is_complete());
        let is_late = is_confirmed
            && shows_old_state
            && !self.delays_a_failover
            && !self.has_lost_a_leader(context);
        let lacks_a_response = !is_confirmed || (shows_result && !result.is_complete());

        let timeout = if is_late {
            LATE_METADATA_TIMEOUT
        } else if lacks_a_response && self.must_give_way() {
            // The response may have been lost with the failed broker. The step is not sent again,
            // and each step of the failover reads its partitions anew.
            Duration::ZERO
        } else if lacks_a_response && matches!(self.plan.origin, Origin::Change { .. }) {
            CHANGE_RESPONSE_TIMEOUT
        } else {
            VERIFY_TIMEOUT
        };
        if !is_verified && now.since(since) < timeout {
            self.phase = ExecutionPhase::Verifying {
                operation: None,
                since,
                due_at: now.plus(VERIFY_INTERVAL),
            };
            return None;
        }

        match missing {
            // The next step could cost more replicas.
            Some(missing) if missing.has_lost_replicas() => {
                self.mark_verified();
                Some(self.finish_without(&missing))
            }
            Some(missing) if missing.is_complete() => {
                let by_one_broker = result.metadata_views.len() < 2;
                let stage = if by_one_broker {
                    FailoverStage::VerifiedByOne
                } else {
                    FailoverStage::Verified
                };
                self.mark(now, stage);
                self.verified(context, &missing)
            }
            Some(missing) => Some(self.finish_without(&missing)),
            None => Some(self.finish(Some(OutcomeStatus::Unknown))),
        }
    }

    /// Ends the plan although these effects are missing.
    fn finish_without(&mut self, missing: &MissingEffects) -> Body {
        self.retract_refused(missing);
        for (step, partitions) in &missing.pending {
            self.retract(*step, partitions, StepRefusal::NotConfirmed);
        }
        self.finish(None)
    }

    fn send_next_step(&mut self, context: &mut StepContext<'_>) -> Option<Body> {
        let Some(step) = self.next_step().cloned() else {
            return self.verify(context);
        };

        match step.when {
            StepCondition::AfterPreviousStep if self.phase != ExecutionPhase::Extended => {
                self.verify(context)
            }
            StepCondition::AfterHeadStart if self.phase != ExecutionPhase::Extended => {
                self.phase = ExecutionPhase::HeadStart(context.now.at.plus(HEAD_START));
                None
            }
            StepCondition::Immediately
            | StepCondition::AfterPreviousStep
            | StepCondition::AfterHeadStart => self.send_step(context, &step),
        }
    }

    fn send_step(&mut self, context: &mut StepContext<'_>, step: &Step) -> Option<Body> {
        let now = context.now.at;

        // A step whose time ends between its two requests has an unknown outcome, and stops the plan.
        // So a later step that has less than half of the time waits for an extension.
        let time_left = self.valid_until.since(now);
        let can_be_extended = self.unverified().next().is_some();
        if time_left.is_zero() || (can_be_extended && time_left < self.valid_for / 2) {
            return self.intent_expired(context, step.number);
        }

        if self.lag_read.is_none() {
            self.lag_read = LagRead::begin(context, &self.plan, step, &self.loss_budget);
            if self.lag_read.is_some() {
                self.phase = ExecutionPhase::ReadingLag;
                return None;
            }
        }

        // The plan was made before its commit. Since then, an operator may have paused Tanist, or
        // the failed broker may have responded again. So the guard checks the step against a new
        // snapshot (invariant 3). The metadata in that snapshot can be as old as
        // `metadata_age_max`, and may show a replica that has left the ISR. That is acceptable
        // because the actuator reads the partitions again before it moves their leaders (invariant
        // 7).
        let mut snapshot = context.assemble();
        if let Some(read) = &self.lag_read {
            let without_response = read.without_response(context);
            snapshot.missing_records_unknown = snapshot
                .missing_records_unknown
                .iter()
                .chain(without_response)
                .collect();
        }
        let mut objections = recheck(step, &self.plan, &snapshot, &context.options.policy);
        if self.meets_new_throttle(step, &snapshot) {
            objections.push(Objection::ClusterStateChanged);
        }
        if !objections.is_empty() {
            let reason = if objections.contains(&Objection::Paused) {
                NotSentReason::Paused
            } else if objections.contains(&Objection::ControllerUnreachable) {
                NotSentReason::Unreachable
            } else {
                NotSentReason::PreconditionFailed
            };
            return self.stop(context, step.number, StepStatus::NotSent(reason));
        }
        let policy = &context.options.policy;
        if self
            .loss_budget
            .spend(step, &self.plan, &snapshot, policy)
            .is_some()
        {
            return self.stop(
                context,
                step.number,
                StepStatus::NotSent(NotSentReason::MissingRecords),
            );
        }

        let readings = context.observations.tracker.readings();
        self.loss_count.begin_step(step, &snapshot, readings);
        self.mark(now, FailoverStage::Sent(step.number));
        let operation = context.next_operation();
        self.phase = ExecutionPhase::AwaitingStep(operation);
        let within = self.valid_until.since(now);
        context.effects.push(Effect::Apply {
            operation,
            step: Box::new(step.clone()),
            term: self.term,
            within,
        });

        None
    }

    /// Returns whether a step of a failover would begin a leader epoch under a throttle that its plan
    /// did not know. The actuator notices a lower rate only once, in an earlier step.
    fn meets_new_throttle(&self, step: &Step, snapshot: &Snapshot) -> bool {
        if self.failed.is_empty() {
            return false;
        }

        let shortens_isr = matches!(step.action, Action::RemoveFromIsr { .. });
        let mut partitions = step
            .action
            .moves()
            .iter()
            .filter(|moved| shortens_isr || moved.leader != Some(moved.new_leader))
            .flat_map(|moved| moved.partitions.iter());
        partitions.any(|id| {
            snapshot
                .exhausted_throttles
                .iter()
                .any(|(broker, throttle)| {
                    !self.known_throttles.contains(broker) && throttle.partitions.contains(&id)
                })
        })
    }

    fn continue_after_lag_read(&mut self, context: &mut StepContext<'_>) -> Option<Body> {
        let read = self.lag_read.as_ref()?;
        if !read.has_ended(context) {
            return self.must_give_way().then(|| self.give_way());
        }

        // A slow read has taken time that the step needs for its own requests.
        if context.now.at.since(read.began_at) > VERIFY_INTERVAL {
            return Some(self.extend());
        }
        let step = self.next_step()?.clone();
        self.send_step(context, &step)
    }

    fn verify(&mut self, context: &mut StepContext<'_>) -> Option<Body> {
        // Kafka's metadata does not show what the command has done.
        if self.plan.isolated_broker().is_some() {
            return Some(self.finish(None));
        }

        let now = context.now.at;
        let due_at = now.plus(self.read_back_delay());
        self.phase = ExecutionPhase::Verifying {
            operation: None,
            since: now,
            due_at,
        };
        if now >= due_at {
            self.read_back(context, now);
        }

        None
    }

    fn read_back(&mut self, context: &mut StepContext<'_>, since: Timestamp) {
        let now = context.now.at;
        let operation = context.next_operation();
        self.phase = ExecutionPhase::Verifying {
            operation: Some(operation),
            since,
            due_at: now,
        };

        // Only brokers that follow the metadata log can confirm a result.
        let unhealthy = context.observations.tracker.unhealthy_brokers(now);
        let excluded = self.failed.iter().copied().chain(unhealthy).collect();
        context.effects.push(Effect::ReadBack {
            operation,
            excluded,
            topics: self.topics_to_verify(),
        });
    }

    /// Returns the topics of the unverified steps, or none if one of these steps does not name its
    /// partitions. The read-back then covers the whole cluster.
    fn topics_to_verify(&self) -> BTreeSet<TopicId> {
        let mut topics = BTreeSet::new();
        for step in self
            .unverified()
            .filter_map(|outcome| find_step(&self.plan, outcome.step))
        {
            match &step.action {
                Action::Change(change) if !change.moved_partitions().is_empty() => {
                    topics.extend(
                        change
                            .moved_partitions()
                            .iter()
                            .map(|moved| moved.partition.topic),
                    );
                }
                action if action.moves().is_empty() => return BTreeSet::new(),
                action => {
                    let partitions = action
                        .moves()
                        .iter()
                        .flat_map(|moved| moved.partitions.iter());
                    topics.extend(partitions.map(|id| id.topic));
                }
            }
        }
        topics
    }

    fn verified(
        &mut self,
        context: &mut StepContext<'_>,
        missing: &MissingEffects,
    ) -> Option<Body> {
        self.mark_verified();
        self.retract_refused(missing);

        let status = self.recovering_broker(context);
        if status.and_then(BrokerStatus::unpassed_canary).is_some() {
            if !self.step_outcomes.iter().any(has_moved_partitions) {
                return Some(self.give_way());
            }

            self.loss_count.ask(context.effects);

            // The canary partition is watched once this node's metadata shows the new leader.
            context
                .effects
                .push(Effect::Probe(ProbeRequest::ClusterMetadata {
                    excluded: BTreeSet::new(),
                    attempt: 0,
                }));
            self.phase = ExecutionPhase::AwaitingCanary(context.now.at);
            return None;
        }

        if self.next_step().is_none() {
            return self.count_loss(context, context.now.at, context.now.at);
        }

        // The plan may have to give way before its last step.
        self.loss_count.ask(context.effects);
        Some(self.continue_or_finish())
    }

    /// Ends the plan once its loss is counted. A new leader that does not respond soon, or a
    /// failover that waits, leaves the count incomplete.
    fn count_loss(
        &mut self,
        context: &mut StepContext<'_>,
        since: Timestamp,
        due_at: Timestamp,
    ) -> Option<Body> {
        let now = context.now.at;
        if self.loss_count.is_complete()
            || self.delays_a_failover
            || now.since(since) >= REPLICATED_WITHIN
        {
            return Some(self.finish(None));
        }

        if now >= due_at {
            self.loss_count.ask(context.effects);
            let due_at = now.plus(VERIFY_INTERVAL);
            self.phase = ExecutionPhase::CountingLoss { since, due_at };
        }
        None
    }

    pub(super) fn receive_epoch_ends(&mut self, reading: &EpochEndsReading) {
        self.loss_count.note(reading);
    }

    fn continue_or_finish(&mut self) -> Body {
        let can_continue =
            self.next_step().is_some() && self.step_outcomes.iter().all(has_succeeded);

        if !can_continue {
            self.finish(None)
        } else if self.must_give_way() {
            self.give_way()
        } else {
            self.extend()
        }
    }

    /// Returns the status of the broker that gets its leadership back through this plan.
    fn recovering_broker<'a>(&self, context: &StepContext<'a>) -> Option<&'a BrokerStatus> {
        if !returns_leadership(&self.plan.origin) {
            return None;
        }

        let broker = context.state.broker_of(self.incident)?;
        context.state.brokers.get(&broker)
    }

    /// Continues only if the broker's canary partition has passed. If the plan has to end before,
    /// the canary partition is still judged.
    fn continue_after_canary(
        &mut self,
        context: &StepContext<'_>,
        since: Timestamp,
    ) -> Option<Body> {
        let status = self.recovering_broker(context);
        if status.is_some_and(BrokerStatus::leads_canary) {
            let is_overdue = context.now.at.since(since) >= CANARY_TIMEOUT + VERIFY_TIMEOUT;
            return (self.delays_a_failover || is_overdue).then(|| self.give_way());
        }

        if let Some(canary) = status.and_then(BrokerStatus::unpassed_canary) {
            let first_step = self.plan.steps.first()?.number;
            let partitions: PartitionSet = [canary.partition].into_iter().collect();
            self.retract(first_step, &partitions, StepRefusal::NotReplicated);
            return Some(self.finish(None));
        }

        Some(self.continue_or_finish())
    }

    /// Returns whether a failover waits for this plan, while no client does.
    fn must_give_way(&self) -> bool {
        self.delays_a_failover && self.plan.origin.can_wait()
    }

    /// Ends the plan without its remaining steps. A later plan takes them up.
    fn give_way(&mut self) -> Body {
        if let Some(number) = self.next_step().map(|step| step.number) {
            self.finish_step(
                number,
                StepStatus::NotSent(NotSentReason::PreconditionFailed),
            );
        }
        self.finish(None)
    }

    /// Notes the failed brokers whose plans wait for this one.
    pub(super) fn note_waiting_failovers(&mut self, mut brokers: impl Iterator<Item = BrokerId>) {
        self.delays_a_failover = brokers.any(|broker| {
            !self.failed.contains(&broker) && self.plan.isolated_broker() != Some(broker)
        });
    }

    /// Returns whether a new leader of this plan has stopped since. The brokers will then never
    /// show the result.
    fn has_lost_a_leader(&self, context: &StepContext<'_>) -> bool {
        let Some(metadata) = context.metadata() else {
            return false;
        };

        self.plan
            .steps
            .iter()
            .flat_map(|step| step.action.moves())
            .any(|moved| !metadata.is_active(moved.new_leader))
    }

    /// Asks for the audit record that lets the next steps be sent. Its commit proves that this node
    /// still leads.
    ///
    /// A trio leader that is cut off from the other nodes does not notice at once that they have
    /// elected another one, and Kafka would carry out the requests of both. Such a trio leader
    /// cannot commit this record. So it sends nothing after its present time limit, which is
    /// shorter than the shortest election timeout (decision 2).
    fn extend(&mut self) -> Body {
        self.phase = ExecutionPhase::AwaitingExtension;
        Body::IntentExtended {
            plan: self.digest,
            steps: self.step_outcomes.clone(),
            valid_for: self.valid_for,
        }
    }

    /// Verifies what was done so far. The intent is then extended, but only if there was something
    /// to verify, or if a slow commit has taken the step's time.
    fn intent_expired(&mut self, context: &mut StepContext<'_>, number: u16) -> Option<Body> {
        if self.unverified().next().is_some() {
            return self.verify(context);
        }

        if self.commit_time <= COMMIT_TIME_MAX {
            return self.stop(context, number, StepStatus::NotSent(NotSentReason::Expired));
        }
        if self.retried_step == Some(number) {
            let status = StepStatus::NotSent(NotSentReason::SlowCommit);
            return self.stop(context, number, status);
        }

        // An intent can have megabytes. An extension is small, so its commit may be faster.
        self.retried_step = Some(number);
        Some(self.extend())
    }

    /// Stops the plan, because a step failed. Verifies what was done before.
    fn stop(
        &mut self,
        context: &mut StepContext<'_>,
        number: u16,
        status: StepStatus,
    ) -> Option<Body> {
        self.finish_step(number, status);
        self.skip_remaining_steps();

        let needs_read_back = self
            .step_outcomes
            .iter()
            .any(|outcome| may_have_changed_kafka(&outcome.status));
        if needs_read_back {
            self.verify(context)
        } else {
            Some(self.finish(None))
        }
    }

    fn finish(&mut self, status: Option<OutcomeStatus>) -> Body {
        self.skip_remaining_steps();
        self.phase = ExecutionPhase::RecordingOutcome;
        Body::Outcome(Outcome {
            plan: self.digest,
            status: status.unwrap_or_else(|| outcome_status(&self.step_outcomes)),
            steps: self.step_outcomes.clone(),
            timeline: self.timeline.clone(),
            open_requests: self.open_requests.clone(),
            deleted: self.loss_count.deleted(),
            deleted_of_also_failed: self.loss_count.deleted_of_also_failed(&self.plan),
            excess_records: self.loss_budget.used(),
        })
    }

    fn mark(&mut self, at: Timestamp, stage: FailoverStage) {
        let after = at.since(self.suspected_at);
        self.timeline.push(TimelineEntry {
            stage,
            after_us: u64::try_from(after.as_micros()).unwrap_or(u64::MAX),
        });
    }

    fn next_step(&self) -> Option<&Step> {
        self.plan.steps.iter().find(|step| {
            self.step_outcomes
                .iter()
                .all(|outcome| outcome.step != step.number)
        })
    }

    fn finish_step(&mut self, step: u16, status: StepStatus) {
        self.lag_read = None;
        self.loss_count.finish_step(&status);
        self.step_outcomes.push(StepOutcome {
            step,
            status,
            kafka_message: self.kafka_message.take(),
        });
    }

    fn skip_remaining_steps(&mut self) {
        while let Some(number) = self.next_step().map(|step| step.number) {
            self.finish_step(
                number,
                StepStatus::NotSent(NotSentReason::EarlierStepFailed),
            );
        }
    }

    /// Returns how long the first read-back waits: only after a failed broker was removed from the
    /// ISRs, until the partitions have new leaders.
    fn read_back_delay(&self) -> Duration {
        let steps = &self.plan.steps;
        let removes_from_isr = steps
            .iter()
            .any(|step| matches!(step.action, Action::RemoveFromIsr { .. }));
        if !removes_from_isr {
            return Duration::ZERO;
        }

        let most = steps.iter().map(partition_count).max().unwrap_or_default();
        READ_BACK_DELAY_PER_PARTITION
            .saturating_mul(u32::try_from(most).unwrap_or(u32::MAX))
            .clamp(READ_BACK_DELAY_MIN, READ_BACK_DELAY_MAX)
    }

    /// Returns the results that are not verified yet, of steps that may have changed Kafka.
    fn unverified(&self) -> impl Iterator<Item = &StepOutcome> {
        self.step_outcomes
            .iter()
            .skip(self.steps_verified)
            .filter(|outcome| may_have_changed_kafka(&outcome.status))
    }

    /// Returns which effects of the unverified steps are missing in Kafka. Returns nothing if no
    /// broker responded.
    fn missing_effects(&self, metadata_views: &[ClusterMetadata]) -> Option<MissingEffects> {
        let mut sent = Vec::new();
        for outcome in self.unverified() {
            if let Some(step) = find_step(&self.plan, outcome.step) {
                sent.push((step, &outcome.status));
            }
        }
        sent.sort_by_key(|(step, _)| step.number);

        metadata_views
            .iter()
            .map(|metadata| missing_effects(&sent, metadata))
            .reduce(MissingEffects::merge)
    }

    fn retract_refused(&mut self, missing: &MissingEffects) {
        for ((step, why), partitions) in &missing.refused {
            self.retract(*step, partitions, *why);
        }
    }

    /// Corrects the result of a step to which Kafka responded with success, but whose effects are
    /// missing.
    fn retract(&mut self, step: u16, missing: &PartitionSet, why: StepRefusal) {
        for outcome in &mut self.step_outcomes {
            if outcome.step != step {
                continue;
            }
            let StepStatus::Done { applied, refused } = &mut outcome.status else {
                continue;
            };

            if missing.is_empty() {
                outcome.status = StepStatus::NotConfirmed;
            } else {
                *applied = applied.iter().filter(|id| !missing.contains(id)).collect();
                refused.push((why, missing.clone()));
            }
        }
    }

    /// Notes that all sent steps had their effects, also those without a response.
    fn mark_verified(&mut self) {
        self.steps_verified = self.step_outcomes.len();

        for outcome in &mut self.step_outcomes {
            if outcome.status != StepStatus::NoResponse {
                continue;
            }

            let step = find_step(&self.plan, outcome.step);
            if step.is_some_and(|step| matches!(step.action, Action::Change(_))) {
                continue; // Metadata does not show everything that a change does.
            }

            let applied = step
                .into_iter()
                .flat_map(|step| step.action.moves())
                .flat_map(|moved| moved.partitions.iter())
                .collect();
            outcome.status = StepStatus::Done {
                applied,
                refused: Vec::new(),
            };
        }
    }
}

/// Returns until when an audit record that is committed now lets steps be sent.
///
/// The time counts from the proposal. A follower restarts its election timer when the audit record
/// arrives, and the trio leader may learn of the commit much later (decision 2).
fn time_limit(now: Timestamp, valid_for: Duration, commit_time: Duration) -> Timestamp {
    now.plus(valid_for.saturating_sub(commit_time))
}

fn may_have_changed_kafka(status: &StepStatus) -> bool {
    matches!(status, StepStatus::Done { .. } | StepStatus::NoResponse)
}

fn has_succeeded(outcome: &StepOutcome) -> bool {
    matches!(outcome.status, StepStatus::Done { .. } | StepStatus::DryRun)
}

fn has_moved_partitions(outcome: &StepOutcome) -> bool {
    matches!(&outcome.status, StepStatus::Done { applied, .. } if !applied.is_empty())
}

fn find_step(plan: &Plan, number: u16) -> Option<&Step> {
    plan.steps.iter().find(|step| step.number == number)
}

/// Returns how many partitions the moves of a step name.
fn partition_count(step: &Step) -> usize {
    step.action
        .moves()
        .iter()
        .map(|moved| moved.partitions.len())
        .sum()
}
