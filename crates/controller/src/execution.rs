//! Runs a plan on the trio leader: sends its steps one after the other, and then reads Kafka's
//! metadata to verify what they did (the read-back).
//!
//! On the path of a crash, the plan arrives here when Raft has committed its intent, the audit
//! record that announces it (`records.rs`). The guard checks each step again. The step then leaves
//! the controller as `Effect::Apply`, and `step_sender.rs` in `kafka_operations` sends it to Kafka.
//!
//! This file does not choose what to change. The plan and the results of its steps determine which
//! step is next. If a step fails, the plan stops, and the trio leader makes a new plan from a new
//! snapshot (invariant 9). The numbered invariants are in `ARCHITECTURE.md`, and the numbered
//! decisions in `docs/internals/decisions`.

mod lag_read;
mod loss_count;
pub(super) mod verification;

use std::collections::BTreeSet;
use std::time::Duration;

use super::context::StepContext;
use super::event::{Effect, OperationId, ReadBackResult, StepResult};
use super::isr_wait::await_isr;
use super::state::{replaced_epochs, returns_leadership};
use lag_read::LagRead;
use loss_count::LossCount;
use tanist_failover::guard::{LossBudget, recheck};
use tanist_failover::timing::{CANARY_TIMEOUT, REPLICATED_WITHIN};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, IncidentId, Term, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::ChangeStage;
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

/// How long the trio leader waits before it reads Kafka's metadata again, if the sent steps are not
/// verified yet.
pub(super) const VERIFY_INTERVAL: Duration = Duration::from_millis(100);

/// How long the trio leader normally reads Kafka's metadata to verify the sent steps. If the
/// metadata still does not show their effects, the plan ends (decision 5).
const VERIFY_TIMEOUT: Duration = Duration::from_secs(5);

/// Replaces `VERIFY_TIMEOUT` for a change that a person requested, if a response is missing:
/// Kafka's response to the step, or the metadata of the second broker that should show the result.
/// The next plan of the change continues from what the metadata shows.
const CHANGE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces `VERIFY_TIMEOUT` if Kafka has responded to all sent steps with success, but the
/// brokers' metadata does not show the result yet. On a busy machine with thousands of partitions,
/// brokers need more than 5 s for that. If the plan ended earlier, the next one would be based on
/// outdated metadata.
const LATE_METADATA_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the trio leader waits before it first reads Kafka's metadata to verify a removal from
/// the ISRs, for each partition in the plan's largest step. Earlier, hardly any partition has its
/// new leader, and the read would cost the brokers time that they need for the failover.
const READ_BACK_DELAY_PER_PARTITION: Duration = Duration::from_millis(1);

/// The limits of the whole delay that `READ_BACK_DELAY_PER_PARTITION` adds up to.
const READ_BACK_DELAY_MIN: Duration = Duration::from_millis(150);
const READ_BACK_DELAY_MAX: Duration = Duration::from_secs(1);

/// The state of the running plan.
#[derive(Debug)]
pub(super) struct PlanExecution {
    pub(super) incident: IncidentId,
    pub(super) digest: PlanDigest,
    pub(super) plan: Plan,
    /// The Raft term in which the plan's intent, the audit record that announces it, was committed.
    term: Term,
    /// The failed brokers that the plan acts against. Empty for other plans, such as a failback.
    pub(super) failed: BTreeSet<BrokerId>,
    pub(super) began_at: Timestamp,
    /// No step is sent after this time.
    valid_until: Timestamp,
    /// How long steps may be sent after the trio leader has proposed the plan's intent to Raft.
    /// Each extension of the intent grants this time again.
    valid_for: Duration,
    /// How long Raft took to commit the plan's intent, or its last extension.
    commit_time: Duration,
    /// The last step that got a second try, because a slow Raft commit had used up its time limit.
    /// A step gets only one such try.
    retried_step: Option<u16>,
    /// The results of the finished steps.
    step_outcomes: Vec<StepOutcome>,
    /// The error message with which the step that has just ended was refused, if any. `finish_step`
    /// moves it into `step_outcomes`.
    kafka_message: Option<String>,
    /// [`StepOutcome::only_elected`] of the step that has just ended. It moves on in the same way.
    only_elected: bool,
    /// The fast failover requests of finished steps that can still remove replicas, for example
    /// because a broker has not responded and may forward the request later.
    open_requests: Vec<OpenRequest>,
    /// How many entries of `step_outcomes`, counted from the first, are verified in Kafka's
    /// metadata.
    steps_verified: usize,
    phase: ExecutionPhase,
    timeline: Vec<TimelineEntry>,
    /// When a node first suspected that the broker had failed. The times in `timeline` count from
    /// here.
    pub(super) suspected_at: Timestamp,
    /// Whether the failover of another broker waits for this plan to end. Only one plan runs at a
    /// time.
    delays_a_failover: bool,
    /// The read of log end offsets that precedes the next step. `None` if it has not begun, or if
    /// the step needs none.
    lag_read: Option<LagRead>,
    loss_budget: LossBudget,
    loss_count: LossCount,
    /// The brokers whose follower replication throttle was known to be below their traffic when the
    /// plan was made.
    known_throttles: BTreeSet<BrokerId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum ExecutionPhase {
    /// The next step can be sent.
    Next,
    ReadingLag,
    AwaitingStep(OperationId),
    /// The steps with the busiest partitions are sent. The next step waits until this time, so that
    /// the brokers apply those partitions first.
    HeadStart(Timestamp),
    /// The trio leader reads Kafka's metadata to verify the sent steps. `operation` is the read in
    /// progress. If it is `None`, the next read starts at `due_at`.
    Verifying {
        operation: Option<OperationId>,
        since: Timestamp,
        due_at: Timestamp,
    },
    /// A failback has given the recovered broker one canary partition, and verified that move at
    /// this time. The other steps wait until `failover/canary.rs` has judged whether followers
    /// fetch from the broker.
    AwaitingCanary(Timestamp),
    /// The first election of a change is verified, and not all members of its ISR have applied it.
    AwaitingIsr {
        since: Timestamp,
        due_at: Timestamp,
    },
    /// The next step waits until Raft has committed the audit record that gives the plan a new time
    /// limit.
    AwaitingExtension,
    Extended,
    /// All steps are verified. The trio leader asks the new partition leaders where the previous
    /// leader epoch ends in their logs, to count the records that the elections have deleted.
    CountingLoss {
        since: Timestamp,
        due_at: Timestamp,
    },
    RecordingOutcome,
}

impl PlanExecution {
    /// Starts a plan whose intent, the audit record that announces it, is committed. Raft needed
    /// `commit_time` for that.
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
            only_elected: false,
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

    /// Continues the plan if it has nothing to wait for. Returns an audit record if the caller must
    /// commit one: an extension of the plan's time limit, or the plan's outcome.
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
            ExecutionPhase::AwaitingIsr { since, due_at } => {
                self.continue_after_isr(context, since, due_at)
            }
            ExecutionPhase::AwaitingCanary(since) => self.continue_after_canary(context, since),
            // This plan has moved its busiest partitions, and the failover of another broker waits.
            // The busy partitions of that broker matter more than the idle ones that are left here.
            // So this plan stops, and a later plan moves the rest. A plan for a gray failure does
            // not stop: without its busy partitions, the broker shows no sign of the failure, so no
            // later plan would come.
            ExecutionPhase::HeadStart(_)
                if self.delays_a_failover && self.handles_only_failures() =>
            {
                let number = self.next_step()?.number;
                let status = StepStatus::NotSent(NotSentReason::PreconditionFailed);
                self.stop(context, number, status)
            }
            // The brokers have had their time for the busiest partitions. The plan's time limit has
            // passed meanwhile, so the next step needs an extension (decision 2). The earlier steps
            // are not verified now, because the brokers are busy. That is safe because Kafka has
            // responded to them, and the next step changes other partitions. The verification at
            // the end of the plan covers all steps.
            ExecutionPhase::HeadStart(until) if now >= until => Some(self.extend()),
            // The operator's `isolate.command` is running, and the failover of another broker waits
            // for this plan (invariant 9). The command can take many seconds, so the plan ends
            // without its result. The command does not change Kafka's metadata, so it can keep
            // running during that failover.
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

    /// Sets a new time limit and lets the next steps be sent. Called when Raft has committed the
    /// audit record that `extend` returned, which took `commit_time`.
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

    /// Handles the result of the step that was sent, and ignores results of other operations.
    /// Returns an audit record if the caller must commit one.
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
            // The timeline already lists the step as sent, but the step sender has not sent it to
            // Kafka. Remove that entry.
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
        self.only_elected = result.only_elected;
        self.open_requests.extend(result.open_request);
        match result.status {
            StepStatus::Done { .. } | StepStatus::DryRun => {
                self.finish_step(number, result.status);
                self.phase = ExecutionPhase::Next;
                None
            }
            // Without a response, Kafka may have applied the step, or a broker may still hold the
            // request. Sending the step again could undo a change that somebody has made meanwhile
            // (decision 5), and the next step may depend on this one. So send nothing else until
            // Kafka's metadata shows the step's effect. If it never does, the outcome is unknown.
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

    /// Compares the metadata that the brokers have returned with what the sent steps should have
    /// changed. Then schedules another read, continues the plan, or ends it.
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

        // Each broker responds from its own metadata cache, which may be behind. A missing effect
        // therefore does not prove that a step has failed, and the trio leader reads again until a
        // timeout (decision 5). It waits longer if Kafka has responded to the steps with success,
        // because a new plan would be based on the same old metadata. But no other plan can run
        // meanwhile (invariant 9), so the longer timeout does not apply if a failover is waiting.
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
            // A response is missing, and a failover waits for this plan. The response may have been
            // lost with the broker that has failed, so stop waiting for it. That is safe because
            // the step is not sent again, and each step of the failover reads its partitions again
            // before it changes them.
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
            // A fast failover has removed replicas from the failed broker, instead of only
            // shrinking the ISRs. End the plan, because its next step could remove more.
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

    /// Ends the plan although Kafka's metadata does not show the effects in `missing`, and corrects
    /// the results of those steps.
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

        // Some steps need two requests, such as a reorder of replicas and an election. If the time
        // limit passes between them, the outcome is unknown and the plan stops. So if earlier steps
        // have left less than half of the time, this step waits for a new time limit.
        let time_left = self.valid_until.since(now);
        let can_be_extended = self.unverified().next().is_some();
        if time_left.is_zero() || (can_be_extended && time_left < self.valid_for / 2) {
            return self.intent_expired(context, step.number);
        }

        // A person has paused or ended the change since this plan began.
        if let Origin::Change {
            change,
            stage: ChangeStage::Step(_),
            ..
        } = self.plan.origin
            && let Some(change) = context.state.changes.get(&change)
            && change.status != ChangeStatus::Running
        {
            let status = StepStatus::NotSent(NotSentReason::PreconditionFailed);
            return self.stop(context, step.number, status);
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
        // `metadata_age_max`, and may show a replica as in sync that has left the ISR. That is
        // acceptable because the step sender reads the partitions again before it moves their
        // leaders (invariant 7).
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
        self.loss_count
            .begin_step(step, &snapshot, policy, readings);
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

    /// Returns whether a step of a failover would begin a new leader epoch in a partition whose
    /// replication throttle is too low for the traffic, although the plan did not know that. The
    /// throttle could keep a follower from fetching from the new leader.
    ///
    /// The step sender checks throttles too, but only against its own last reading. Once an earlier
    /// step has read the lower rate, the step sender no longer sees it as new.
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

        // Reading the log end offsets was slow, and has used time that the step needs for its own
        // requests. Get a new time limit first.
        if context.now.at.since(read.began_at) > VERIFY_INTERVAL {
            return Some(self.extend());
        }
        let step = self.next_step()?.clone();
        self.send_step(context, &step)
    }

    fn verify(&mut self, context: &mut StepContext<'_>) -> Option<Body> {
        // An isolation runs the operator's `isolate.command`. Kafka's metadata does not show what
        // that command has done, so there is nothing to verify.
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

        // Do not ask brokers that have failed, are unreachable or lag in the metadata log. Their
        // metadata may be too old to show the result.
        let unhealthy = context.observations.tracker.unhealthy_brokers(now);
        let excluded = self.failed.iter().copied().chain(unhealthy).collect();
        context.effects.push(Effect::ReadBack {
            operation,
            excluded,
            topics: self.topics_to_verify(),
        });
    }

    /// Returns the topics whose metadata must be read to verify the sent steps. Returns an empty
    /// set, which stands for the whole cluster, if one of these steps does not name its partitions.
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

            // The check of the canary partition begins only when this node's metadata shows its new
            // leader, so request the metadata now.
            context
                .effects
                .push(Effect::Probe(ProbeRequest::ClusterMetadata {
                    excluded: BTreeSet::new(),
                    attempt: 0,
                }));
            self.phase = ExecutionPhase::AwaitingCanary(context.now.at);
            return None;
        }

        let now = context.now.at;
        if self.next_step().is_none() {
            return self.count_loss(context, now, now);
        }

        // Begin to count the records that the elections have deleted so far. The plan may have to
        // end early for a failover, and would then not reach the count after its last step.
        self.loss_count.ask(context.effects);
        if let Origin::Change { .. } = self.plan.origin {
            return self.continue_after_isr(context, now, now);
        }
        Some(self.continue_or_finish())
    }

    /// Continues the plan of a change once the ISR has applied its first election. A plan must be
    /// short, so if that takes long, it ends, and the change waits without a plan.
    fn continue_after_isr(
        &mut self,
        context: &mut StepContext<'_>,
        since: Timestamp,
        mut due_at: Timestamp,
    ) -> Option<Body> {
        let replaced = replaced_epochs(&self.plan, &self.step_outcomes);
        if await_isr(&replaced, &mut due_at, VERIFY_INTERVAL, context).is_empty() {
            return Some(self.continue_or_finish());
        }
        if self.must_give_way() || context.now.at.since(since) >= REPLICATED_WITHIN {
            return Some(self.give_way());
        }

        self.phase = ExecutionPhase::AwaitingIsr { since, due_at };
        None
    }

    /// Asks the new partition leaders how many records the elections have deleted, and ends the
    /// plan when all have responded. The plan ends with an incomplete count after
    /// `REPLICATED_WITHIN`, or at once if a failover waits for it.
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

    /// Returns the status of the broker that gets its leadership back through this plan. Returns
    /// `None` unless the plan is a failback or an undo.
    fn recovering_broker<'a>(&self, context: &StepContext<'a>) -> Option<&'a BrokerStatus> {
        if !returns_leadership(&self.plan.origin) {
            return None;
        }

        let broker = context.state.broker_of(self.incident)?;
        context.state.brokers.get(&broker)
    }

    /// Continues a failback once followers fetch the canary partition from the recovered broker,
    /// and ends the plan if they do not. The plan also ends if a failover waits or the result is
    /// overdue. `failover/canary.rs` then still judges the partition.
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

    /// Returns whether this plan should end early, because a failover waits for it and the plan
    /// itself is not urgent: it is a failback, an undo or a requested change.
    fn must_give_way(&self) -> bool {
        self.delays_a_failover && self.plan.origin.can_wait()
    }

    /// Ends the plan early, and records its remaining steps as not sent. Their work is left to a
    /// later plan.
    fn give_way(&mut self) -> Body {
        if let Some(number) = self.next_step().map(|step| step.number) {
            self.finish_step(
                number,
                StepStatus::NotSent(NotSentReason::PreconditionFailed),
            );
        }
        self.finish(None)
    }

    /// Notes whether one of these failed brokers has a failover that waits for this plan to end.
    /// Brokers that this plan handles itself do not count.
    pub(super) fn note_waiting_failovers(&mut self, mut brokers: impl Iterator<Item = BrokerId>) {
        self.delays_a_failover = brokers.any(|broker| {
            !self.failed.contains(&broker) && self.plan.isolated_broker() != Some(broker)
        });
    }

    /// Returns whether a broker that this plan makes a partition leader is now fenced, shutting
    /// down or not registered. Waiting longer for the metadata to show it as the leader is then
    /// useless.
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

    /// Returns the audit record that gives the plan a new time limit. The next step waits for its
    /// commit, which proves that this node is still the trio leader.
    ///
    /// A trio leader that is cut off from the other nodes does not notice at once that they have
    /// elected another one, and Kafka would carry out the requests of both. But the node that is
    /// cut off cannot commit this audit record. So it sends nothing after its present time limit,
    /// which is shorter than the shortest Raft election timeout (decision 2).
    fn extend(&mut self) -> Body {
        self.phase = ExecutionPhase::AwaitingExtension;
        Body::IntentExtended {
            plan: self.digest,
            steps: self.step_outcomes.clone(),
            valid_for: self.valid_for,
        }
    }

    /// Handles a step that has too little time left to be sent.
    ///
    /// If earlier steps are not verified yet, they are verified first, and the plan can then get a
    /// new time limit. If there are none and a slow Raft commit has used up the time, the step gets
    /// one more try. In all other cases, the plan stops.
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

        // The intent contains the whole plan and can have megabytes. The audit record that extends
        // its time limit is small, so Raft may commit it faster.
        self.retried_step = Some(number);
        Some(self.extend())
    }

    /// Stops the plan, because step `number` has failed or may not be sent. If steps of the plan
    /// may have changed Kafka, the plan ends only after a read of Kafka's metadata.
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
            only_elected: std::mem::take(&mut self.only_elected),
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

    /// Returns how long to wait before the first read of Kafka's metadata that verifies the plan. A
    /// plan that removes a broker from the ISRs gives the brokers time to apply the new leaders.
    /// Other plans do not wait.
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

    /// Returns the effects of the unverified steps that the brokers' metadata does not show.
    /// Returns `None` if no broker has responded.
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

    /// Corrects the result of a step to which Kafka responded with success: the partitions in
    /// `missing` now count as refused, for the reason `why`. An empty `missing` stands for the
    /// whole step, which then counts as not confirmed.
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

    /// Marks all finished steps as verified in Kafka's metadata. A step that got no response now
    /// counts as done, unless it belongs to a requested change.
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

/// Returns the time until which steps may be sent, if a plan's intent or an extension of it is
/// committed `now`.
///
/// `valid_for` counts from the proposal to Raft, so the time of the commit is subtracted. A Raft
/// follower restarts its election timer when the audit record arrives, and the trio leader may
/// learn of the commit much later. A limit that counted from the commit could still run when
/// another node has become the trio leader, and both would send requests to Kafka (decision 2).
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
