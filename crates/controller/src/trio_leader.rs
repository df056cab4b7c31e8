//! The work that only the trio leader does: it decides, runs plans and answers operators.
//!
//! On the path of a crash, [`TrioLeader::decide`] gets a snapshot with the nodes' reports
//! (`observations.rs`) and Kafka's metadata. It runs detection, planning and the guard, and writes
//! an intent: the audit record that announces a plan. When Raft has committed the intent
//! (`records.rs`), the plan starts (`execution.rs`).
//!
//! Nothing in this file is stored or replicated. The next trio leader starts with a new
//! [`TrioLeader`], and knows only the replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::alert_rules::problem::Situation;
use super::alert_rules::tracker::AlertTracker;
use super::changes::advance_changes;
use super::changes::lost_replicas::{LostReplicas, switch_off_fast_failover};
use super::context::StepContext;
use super::event::{Changed, Effect, OperationId, ReadBackResult, StepResult};
use super::execution::PlanExecution;
use super::execution::verification::reconciled_outcome;
use super::failover::canary::record_transitions;
use super::failover::decision::{DecisionContext, TransientFindings, waits_for_running_plan};
use super::failover::failback::fail_back;
use super::failover::memory::IncidentMemories;
use super::failover::open_requests::{OpenRequests, add_responses};
use super::failover::probe_requests::ProbeRequests;
use super::failover::review::request_due_reviews;
use super::leadership_transfer::LeadershipTransfer;
use super::node_records::uncommitted_records;
use super::planning::{NewPlan, RequestSender, own_request};
use super::records::{IncidentRef, RecordWriter, batch_version};
use super::requests::changes::answer_repeated;
use super::requests::operators::{Answered, RequestContext, needs_committed_records};
use super::state::{Intent, State};
use super::write_outages::OutageAccounts;
use tanist_failover::detect::ClusterHealth;
use tanist_failover::evaluate::evaluate_judged;
use tanist_failover::timing::ROUND_INTERVAL;
use tanist_failover::together::awaits_neighbour;
use tanist_model::answer::incident::Takeovers;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::audit::cost::time_until_shown;
use tanist_model::audit::record::{AuditRecord, Body, OLDEST_RECORD_VERSION, Withdrawal};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId, Term};
use tanist_model::basics::time::{LogTime, Timestamp, truncate_to_ms};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::failover::decision::{DecidedAction, Decision};
use tanist_model::failover::observation::ProbeRequest;
use tanist_model::failover::outcome::{JointFailover, Outcome, OutcomeStatus};
use tanist_model::failover::plan::PlanDigest;
use tanist_model::failover::review::Review;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::lost_records::EpochEndsReading;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::notification::Notification;
use tanist_model::operator::request::OperatorRequest;

/// The trio leader pauses its decisions only after a planning round that took at least this long.
/// See [`TrioLeader::pause_after_planning`].
const PLANNING_PAUSE_MIN: Duration = Duration::from_millis(10);

/// How long the trio leader makes no decisions after it has asked Raft to hand its role to another
/// node. The Raft election takes no longer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// A node reports that it has rebuilt its audit log until it receives the audit record about that.
/// For this long after that record, such reports count as repeats and are not recorded.
const REPORT_REPEATED_MAX: Duration = Duration::from_secs(10);

/// What a node keeps in memory while it is the trio leader. All of it is dropped when the node
/// loses that role.
#[derive(Debug)]
pub(super) struct TrioLeader {
    pub(super) records: RecordWriter,
    memories: IncidentMemories,
    /// For each open incident, what the plans of this trio leader have done to replace the failed
    /// broker. Only alerts depend on this field.
    takeovers: BTreeMap<IncidentId, Takeovers>,
    transient_findings: TransientFindings,
    /// The plan that is running, if any.
    execution: Option<PlanExecution>,
    /// When the last plan of this trio leader ended. Older metadata does not show what the plan
    /// changed.
    plan_ended_at: Option<Timestamp>,
    /// The intents that this trio leader does not run, but whose results it is reading back from
    /// Kafka, by the ID of the read. See [`Self::reconcile`].
    reconciling: BTreeMap<OperationId, PlanDigest>,
    probe_requests: ProbeRequests,
    transfer: LeadershipTransfer,
    alerts: AlertTracker,
    outages: OutageAccounts,
    lost_replicas: LostReplicas,
    open_requests: OpenRequests,
    requests: Vec<WaitingRequest>,
    /// From this time on, a tick starts the next decision round, even if nothing has changed.
    decision_due_at: Timestamp,
    /// No decision round starts before this time. It is set after a slow round, and while another
    /// node takes over as the trio leader.
    decide_not_before: Timestamp,
    /// When the current call of `Controller::step` began, if that call has made a plan.
    planning_began_at: Option<Timestamp>,
}

/// An operator's request that is not carried out yet.
#[derive(Debug)]
struct WaitingRequest {
    sender: RequestSender,
    request: OperatorRequest,
    /// The plan for a requested change to the cluster. `None` for all other requests.
    plan: Option<NewPlan>,
}

/// The lengths of the trio leader's queues. The simulator checks that none grows without limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Backlog {
    /// Audit records that wait to be proposed to Raft in the next batch.
    pub records: usize,
    /// Operators who wait for an answer.
    pub operators: usize,
    /// The largest number of reviews by the language model that the trio leader remembers for one
    /// incident.
    pub reviews: usize,
}

impl TrioLeader {
    /// Sets up a node that has just been elected as the trio leader. It records the election, and
    /// begins to read back from Kafka what became of plans that earlier trio leaders left open.
    ///
    /// `leaderless_for` is `None` if this node has known no trio leader since its start. All nodes
    /// were down then, so the plans and changes that wait for an approval are withdrawn.
    /// `unrecorded` is how long the previous trio leader stayed in its role after its last audit
    /// record. That time is added to the write outages that are still open.
    pub(super) fn new(
        context: &mut StepContext<'_>,
        term: Term,
        leaderless_for: Option<Duration>,
        unrecorded: Duration,
    ) -> Self {
        let now = context.now.at;
        let state = context.state;
        let mut leader = Self {
            records: RecordWriter::new(term, now, state.last_record_at),
            memories: BTreeMap::new(),
            takeovers: BTreeMap::new(),
            transient_findings: BTreeMap::new(),
            execution: None,
            plan_ended_at: None,
            reconciling: BTreeMap::new(),
            probe_requests: ProbeRequests::default(),
            transfer: LeadershipTransfer::default(),
            alerts: AlertTracker::default(),
            outages: OutageAccounts::take_over(state, now, unrecorded),
            lost_replicas: LostReplicas::default(),
            open_requests: OpenRequests::default(),
            requests: Vec::new(),
            decision_due_at: now,
            decide_not_before: now,
            planning_began_at: None,
        };

        context.observations.tracker.renew_traffic_probes();

        // An ordinary election hides no failure, because the nodes keep observing. Format 1 lacks
        // this record, and a trio without any record has missed nothing.
        if leaderless_for.is_none_or(|time| time >= context.options.policy.detect.timeout)
            && batch_version(context) > OLDEST_RECORD_VERSION
            && state.head != ChainHead::GENESIS
        {
            let lasted = leaderless_for.map(truncate_to_ms);
            leader
                .records
                .write(IncidentRef::None, Body::Unwatched { lasted });
        }
        leader
            .records
            .write(IncidentRef::None, Body::TrioLeaderElected);
        if state.policy != Some(context.policy_digest) {
            let settings = context.options.policy.settings();
            leader
                .records
                .write(IncidentRef::None, Body::PolicyChanged { settings });
        }

        if leaderless_for.is_none() {
            for (plan, pending) in &state.pending_approvals {
                let body = Body::Withdrawn {
                    plan: *plan,
                    why: Withdrawal::AllNodesDown,
                };
                leader
                    .records
                    .write(IncidentRef::Open(pending.incident), body);
            }

            for (id, change) in &state.changes {
                if matches!(change.status, ChangeStatus::AwaitingApproval { .. }) {
                    let why = ChangeRefusal::AllNodesDown;
                    leader
                        .records
                        .write_status(*id, ChangeStatus::OutOfDate { why });
                }
            }
        }

        for digest in state.intents.keys() {
            leader.reconcile(context, *digest);
        }

        leader
    }

    /// Returns the senders of all requests that have no answer yet, so that a node that stops being
    /// the trio leader can tell them.
    pub(super) fn into_senders(self) -> impl Iterator<Item = RequestSender> {
        self.requests
            .into_iter()
            .map(|waiting| waiting.sender)
            .chain(self.records.into_senders())
    }

    pub(super) fn backlog(&self) -> Backlog {
        Backlog {
            records: self.records.queue_len(),
            operators: self
                .records
                .waiting_operator_count()
                .saturating_add(self.requests.len()),
            reviews: self
                .memories
                .values()
                .map(|memory| memory.reviews.len())
                .max()
                .unwrap_or_default(),
        }
    }

    pub(super) fn tick(&mut self, context: &mut StepContext<'_>) -> Changed {
        if context.now.at >= self.decision_due_at {
            Changed::Decision
        } else {
            Changed::RunningPlan
        }
    }

    /// Forgets a batch of audit records that Raft has dropped, and tells the waiting operators that
    /// the outcome is unknown. The next decision round writes the records again if they are still
    /// needed.
    ///
    /// This function does not start that round, but leaves it to a later event such as the next
    /// tick. Raft refuses all proposals during a leadership transfer, so a retry at once would be
    /// dropped too.
    pub(super) fn proposal_dropped(&mut self, context: &mut StepContext<'_>) -> Changed {
        self.records.batch_dropped();
        self.records.answer_unknown(context, |_| true);
        Changed::Nothing
    }

    /// Acts on an audit record that Raft has committed: for example, an intent starts its plan, and
    /// an outcome ends it. Ignores records that this node did not write in its current Raft term.
    pub(super) fn record_committed(
        &mut self,
        context: &mut StepContext<'_>,
        head: ChainHead,
        record: &AuditRecord,
    ) -> Changed {
        // Only an intent of the current Raft term may start a plan (invariant 2). The trio leader
        // of an earlier term, even if it was this node, may have sent the steps of its intent
        // already. For those intents, `reconcile` only reads the result back from Kafka.
        if record.written_by != context.options.me || record.term != self.records.term {
            return Changed::Nothing;
        }

        self.records.committed();
        match &record.body {
            Body::Decided(decision) => self.decision_committed(context, record, decision),
            Body::IntentExtended {
                plan, valid_for, ..
            } => {
                if let Some(execution) = self.execution.as_mut() {
                    let commit_time = context.log_time.since(record.at);
                    execution.extended(context.now.at, *plan, *valid_for, commit_time);
                }
            }
            Body::Outcome(outcome) => {
                self.record_failed_change(context.state, record);
                self.alerts.note_end_of_plan(context.now.at);
                if let Some(ended) = self
                    .execution
                    .take_if(|execution| execution.digest == outcome.plan)
                {
                    self.plan_ended_at = Some(context.now.at);
                    let excluded = ended.failed;
                    context
                        .effects
                        .push(Effect::Probe(ProbeRequest::ClusterMetadata {
                            excluded,
                            attempt: 0,
                        }));
                }
            }
            Body::LeadershipTransferred { to, .. } => {
                self.decide_not_before = context.now.at.plus(TRANSFER_TIMEOUT);
                context.effects.push(Effect::TransferLeadership { to: *to });
            }
            _ => {}
        }

        self.records.answer_committed(context, head.index, record);
        Changed::Decision
    }

    /// Records that a requested change has failed, if the plan of `outcome` was its last allowed
    /// attempt. The replicated state counts the attempts and marks the change as failed by itself,
    /// but a reader of the audit log would not see that without an audit record.
    fn record_failed_change(&mut self, state: &State, outcome: &AuditRecord) {
        if let Some(id) = outcome.incident.map(ChangeId)
            && let Some(change) = state.changes.get(&id)
            && matches!(change.status, ChangeStatus::Failed { .. })
            && change.ended_at == Some(outcome.at)
        {
            self.records.write_status(id, change.status.clone());
        }
    }

    /// Starts the plan of a committed decision, if that decision is an intent to act and no other
    /// plan is running.
    fn decision_committed(
        &mut self,
        context: &mut StepContext<'_>,
        record: &AuditRecord,
        decision: &Decision,
    ) {
        let (Some(plan), Some(digest), Some(incident)) =
            (&decision.plan, decision.plan_digest, record.incident)
        else {
            return;
        };

        match decision.verdict {
            // A second intent was committed while a plan runs. That can happen after Raft has
            // dropped a batch: a part of that batch can still be committed, and so can the batch
            // that replaced it. Only the first intent may run (invariant 9). If the second has
            // another plan, `reconcile` closes it without sending a step. If it has the same plan,
            // the outcome of the running plan closes both.
            DecidedAction::Act { .. } if self.execution.is_some() => {
                if let Some(running) = &self.execution
                    && running.digest != digest
                {
                    self.reconcile(context, digest);
                }
            }
            DecidedAction::Act { valid_for, .. } => {
                let commit_time = context.log_time.since(record.at);
                self.execution = Some(PlanExecution::new(
                    context,
                    self.records.term,
                    incident,
                    digest,
                    plan.clone(),
                    valid_for,
                    decision,
                    commit_time,
                ));
            }
            DecidedAction::AwaitApproval { .. }
            | DecidedAction::WouldAct
            | DecidedAction::DoNothing(_) => {}
        }
    }

    /// Advances the running plan, if there is one, until it has to wait or has ended.
    pub(super) fn execute(&mut self, context: &mut StepContext<'_>) {
        let record = self
            .execution
            .as_mut()
            .and_then(|execution| execution.advance(context));
        self.write_for_plan(context, record);
    }

    pub(super) fn step_finished(
        &mut self,
        context: &mut StepContext<'_>,
        operation: OperationId,
        result: StepResult,
    ) -> Changed {
        let change = context
            .observations
            .note_step(context.now.at, &result.status);
        let record = self
            .execution
            .as_mut()
            .and_then(|execution| execution.step_finished(context, operation, result));
        self.write_for_plan(context, record);
        change
    }

    pub(super) fn receive_read_back(
        &mut self,
        context: &mut StepContext<'_>,
        operation: OperationId,
        result: &ReadBackResult,
    ) -> Changed {
        if let Some(digest) = self.reconciling.remove(&operation) {
            self.close_reconciled_intent(context, digest, result);
        } else if let Some(execution) = self.execution.as_mut() {
            let record = execution.receive_read_back(context, operation, result);
            self.write_for_plan(context, record);
        }
        Changed::RunningPlan
    }

    pub(super) fn receive_epoch_ends(&mut self, reading: &EpochEndsReading) -> Changed {
        if let Some(execution) = &mut self.execution {
            execution.receive_epoch_ends(reading);
        }
        Changed::RunningPlan
    }

    /// Writes the audit record that the running plan needs before it can continue or end. If that
    /// record is the plan's outcome, this also notes how long the next plan of the incident must
    /// wait.
    fn write_for_plan(&mut self, context: &mut StepContext<'_>, body: Option<Body>) {
        let Some(execution) = &self.execution else {
            return;
        };
        let Some(body) = body else {
            return;
        };

        let id = execution.incident;
        let Body::Outcome(mut outcome) = body else {
            return self.records.write(IncidentRef::Open(id), body);
        };
        add_responses(
            &mut outcome,
            context.observations.node_records.late_responses(),
        );

        let status = outcome.status;
        if status != OutcomeStatus::Done {
            let warning = format!("plan {} of {id} ended {status:?}", outcome.plan.short());
            context.effects.push(Effect::Warn(warning));
        }

        if let Some(after) = time_until_shown(&execution.plan, &outcome) {
            self.outages
                .note_verified(execution.suspected_at.plus(after));
        }

        let memory = self.memories.entry(id).or_default();
        memory.back_off_after(
            execution.began_at,
            context.now.at,
            &execution.plan,
            &outcome,
        );
        self.write_outcome(context, id, outcome);
    }

    /// Writes the outcome of a plan. If the plan has replaced several failed brokers at once, the
    /// incident of each other broker gets an audit record that points to `incident`.
    fn write_outcome(&mut self, context: &StepContext<'_>, incident: IncidentId, outcome: Outcome) {
        let notes = self.joint_failovers(context, incident, &outcome);
        if let Some(broker) = context.state.broker_of(incident)
            && let Some(intent) = context.state.intents.get(&outcome.plan)
        {
            let takeovers = self.takeovers.entry(incident).or_default();
            takeovers.note_plan(broker, &intent.plan, &outcome);

            for (id, _) in &notes {
                if let Some(other) = context.state.broker_of(*id) {
                    let takeovers = self.takeovers.entry(*id).or_default();
                    takeovers.note_plan(other, &intent.plan, &outcome);
                }
            }
        }

        self.records
            .write(IncidentRef::Open(incident), Body::Outcome(outcome));
        for (id, note) in notes {
            self.records
                .write(IncidentRef::Open(id), Body::FailedOverTogether(note));
        }
    }

    /// For a plan that covers several failed brokers, returns the incidents of the other brokers
    /// that it has really replaced. Each comes with the content of the audit record that says so.
    fn joint_failovers(
        &self,
        context: &StepContext<'_>,
        incident: IncidentId,
        outcome: &Outcome,
    ) -> Vec<(IncidentId, JointFailover)> {
        let Some(Intent { plan, .. }) = context.state.intents.get(&outcome.plan) else {
            return Vec::new();
        };

        let mut notes = Vec::new();
        for &broker in plan.also_failed.keys() {
            let Some(outage) = context.state.outage(broker) else {
                continue;
            };
            let is_replaced = outcome
                .applied_moves(plan)
                .any(|moved| moved.old_replicas.contains(&broker));
            if !is_replaced {
                continue;
            }

            let note = JointFailover {
                incident,
                new_leaders: outcome.successors_of(broker, plan),
            };
            notes.push((outage.incident, note));
        }

        notes
    }

    /// Begins to read back from Kafka what became of the plan of an intent that this trio leader
    /// does not run. Usually, an earlier trio leader has left that intent open. None of the plan's
    /// steps is sent again (invariant 10).
    ///
    /// The audit log does not show whether the last steps were sent, and a repeated step could undo
    /// a change that somebody has made since (decision 5). Until the outcome is recorded, the guard
    /// holds back every other plan, even a failover (invariant 9). If the broker still needs a
    /// failover then, a new snapshot gives a new plan.
    fn reconcile(&mut self, context: &mut StepContext<'_>, digest: PlanDigest) {
        let operation = context.next_operation();
        self.reconciling.insert(operation, digest);

        // The read-back leaves out unhealthy brokers. It would otherwise wait for two responses
        // although a failed broker may never respond, and only one other broker may be left.
        let now = context.now.at;
        let excluded = context.observations.tracker.unhealthy_brokers(now);
        context.effects.push(Effect::ReadBack {
            operation,
            excluded,
            topics: BTreeSet::new(),
        });
    }

    /// Writes the outcome of an intent from the metadata that [`Self::reconcile`] has requested, or
    /// repeats the read if too few brokers have responded.
    fn close_reconciled_intent(
        &mut self,
        context: &mut StepContext<'_>,
        digest: PlanDigest,
        result: &ReadBackResult,
    ) {
        let Some(intent) = context.state.intents.get(&digest) else {
            return;
        };

        // A broker that is cut off from Kafka's controllers responds with old metadata. So the trio
        // leader repeats the read-back until two brokers respond (decision 5), if two are healthy.
        // Even current metadata does not show a request that a broker still holds and may forward
        // later. So the outcome lists a fast failover as an open request, and `open_requests.rs`
        // watches its partitions.
        if !result.is_complete() {
            return self.reconcile(context, digest);
        }
        let responses = result.metadata_views.iter().cloned().map(Arc::new);
        let Some(metadata) = ClusterMetadata::merge_responses(responses) else {
            return self.reconcile(context, digest);
        };
        let mut outcome = reconciled_outcome(&intent.plan, digest, &metadata);

        // An open request lasts until no broker can still hold it. Do not wait for a broker that
        // was down before this failure: it cannot have received the request, and may never return.
        let state = context.state;
        let failed_at = state
            .broker_of(intent.incident)
            .map(|broker| state.failed_at(broker))
            .unwrap_or_default();
        for request in &mut outcome.open_requests {
            request
                .held_by
                .retain(|broker| !was_down_before(*broker, failed_at, state, &metadata));
        }

        self.write_outcome(context, intent.incident, outcome);
    }

    pub(super) fn awaits_metadata(&self) -> bool {
        self.probe_requests.awaits_metadata()
    }

    /// Records the language model's review of a plan, if this trio leader has requested that review
    /// and does not have it yet.
    pub(super) fn receive_review(
        &mut self,
        incident: IncidentId,
        plan: PlanDigest,
        review: Review,
    ) -> Changed {
        let request = self
            .memories
            .get_mut(&incident)
            .and_then(|memory| memory.reviews.get_mut(&plan));
        let Some(request) = request.filter(|request| request.review.is_none()) else {
            return Changed::Nothing;
        };

        request.review = Some(review.clone());
        self.records
            .write(IncidentRef::Open(incident), Body::Review(Box::new(review)));
        Changed::Decision
    }

    pub(super) fn receive_request(
        &mut self,
        sender: RequestSender,
        request: OperatorRequest,
        plan: Option<NewPlan>,
    ) -> Changed {
        self.requests.push(WaitingRequest {
            sender,
            request,
            plan,
        });
        Changed::RunningPlan
    }

    /// Carries out the waiting requests of operators. A request that depends on the latest
    /// replicated state, such as an approval, keeps waiting until all audit records are committed.
    pub(super) fn answer_operators(&mut self, context: &mut StepContext<'_>) {
        for waiting in std::mem::take(&mut self.requests) {
            let sender = waiting.sender;
            let request = &waiting.request;
            if context.state.has_seen_request(&request.by, request.id) {
                context.answer(sender, answer_repeated(context, request));
                continue;
            }
            // Raft has not committed the last batch of audit records in time, and may not do so for
            // hours. Answer at once, so that requests do not pile up meanwhile.
            if self.records.is_stuck(context.now.at) {
                context.answer(sender, OperatorResponse::OutcomeUnknown);
                continue;
            }
            if needs_committed_records(&request.body) && !self.records.has_committed_all() {
                self.requests.push(waiting);
                continue;
            }

            let queue_len = self.records.queue_len();
            let records = &mut self.records;
            let memories = &self.memories;
            let answer = RequestContext {
                step: context,
                records,
                memories,
                sender,
                request,
                plan: waiting.plan,
            }
            .carry_out();
            if let Some(login) = &request.login {
                self.records.add_login(queue_len, login);
            }

            if let Answered::Now(answer) = answer {
                context.answer(sender, answer);
            }
        }
    }

    /// Returns whether a decision round may run now, and sets when the next one is due. No round
    /// runs while audit records wait for their commit, or before `decide_not_before`.
    pub(super) fn may_decide(&mut self, now: Timestamp) -> bool {
        if !self.records.has_committed_all() {
            return false;
        }

        let may_decide = now >= self.decide_not_before;
        self.decision_due_at = if may_decide {
            now.plus(ROUND_INTERVAL)
        } else {
            self.decide_not_before
        };
        may_decide
    }

    /// Runs one decision round on a snapshot: judges each broker, plans failovers, lets the guard
    /// check them, and queues the resulting audit records. Failbacks, requested changes and alerts
    /// follow.
    ///
    /// This function changes nothing in Kafka. A plan starts only when Raft has committed its
    /// intent.
    pub(super) fn decide(&mut self, context: &mut StepContext<'_>, snapshot: &Snapshot) {
        if self.transfer.begin(context, &mut self.records) {
            return; // Another node is about to become the trio leader.
        }

        let health = &ClusterHealth::judge(snapshot, &context.options.policy);
        self.outages.look(context, snapshot);
        self.write_trio_facts(context, snapshot);
        self.probe_requests.send(context, health, snapshot);
        if switch_off_fast_failover(context, &mut self.records) {
            return; // The next plan must wait until the changed setting is committed.
        }

        // If a failover still waits for the followers' log end offsets, end the round here. Only
        // one plan runs at a time, so no other plan may start ahead of that failover. The last
        // response starts the next round, and each tick checks whether the wait has timed out.
        let fresh_log_end_offsets = &mut context.observations.fresh_log_end_offsets;
        if fresh_log_end_offsets.awaits_log_end_offsets(
            context.now.at,
            snapshot,
            &context.options.policy,
        ) {
            self.decision_due_at = context.now.at;
            return;
        }

        let findings = evaluate_judged(health, snapshot, &context.options.policy);
        if findings
            .iter()
            .any(|evaluated| evaluated.planned.plan().is_some())
        {
            self.planning_began_at = Some(context.now.at);
        }

        let found: Vec<BrokerId> = findings
            .iter()
            .map(|evaluated| evaluated.finding.broker)
            .collect();
        if let Some(execution) = &mut self.execution {
            let waiting = findings
                .iter()
                .filter(|evaluated| waits_for_running_plan(evaluated, context.state))
                .map(|evaluated| evaluated.finding.broker);
            execution.note_waiting_failovers(waiting);
        }

        let mut round = DecisionContext {
            step: context,
            snapshot,
            health,
            records: &mut self.records,
            memories: &mut self.memories,
            transient_findings: &mut self.transient_findings,
            plan_ended_at: self.plan_ended_at,
        };

        // The order of the calls below sets the priority of plans, because only the first intent of
        // a round is recorded (`records.rs`). Failovers come first, then cancels of unwanted
        // replica removals, then failbacks, and last requested changes. After a plan has ended, all
        // of them wait for newer metadata (`plan_ended_at`), so none overtakes another.
        let mut has_waiting_failover = false;
        for evaluated in &findings {
            let awaits_neighbour = evaluated.planned.plan().is_some()
                && awaits_neighbour(
                    &evaluated.finding,
                    health,
                    snapshot,
                    &round.step.options.policy,
                );
            if !awaits_neighbour && !round.awaits_partitions(evaluated) {
                round.handle_finding(evaluated);
            } else {
                has_waiting_failover = true;
            }
        }

        self.open_requests.watch(&mut round);
        record_transitions(&mut round, &found);
        fail_back(&mut round, &found);
        if let Some((sender, request)) =
            advance_changes(&mut round, &mut self.lost_replicas, &found)
        {
            self.requests.push(WaitingRequest {
                sender,
                request: own_request(request, context.state.head.index),
                plan: None,
            });
        }

        request_due_reviews(context, &mut self.memories, snapshot);
        self.forget_ended(context, &found);
        if !has_waiting_failover {
            self.outages.write(context, &mut self.records);
        }
        self.write_alerts(context, health, snapshot);
        if !has_waiting_failover {
            self.write_node_records(context);
        }
    }

    /// Writes the audit records that nodes request in their reports, such as their version and
    /// settings. Does nothing while a plan runs or other audit records wait, so that it delays
    /// neither.
    fn write_node_records(&mut self, context: &StepContext<'_>) {
        if !self.records.has_committed_all() || !context.state.intents.is_empty() {
            return;
        }

        for (node, (_, report)) in &context.observations.reports {
            let Some(reported) = &report.unrecorded else {
                continue;
            };
            for body in uncommitted_records(*node, reported, context.state) {
                self.records.write(IncidentRef::None, body);
            }
        }
    }

    /// Records which alerts began, changed or ended.
    fn write_alerts(
        &mut self,
        context: &StepContext<'_>,
        health: &ClusterHealth,
        snapshot: &Snapshot,
    ) {
        if !self.alerts.is_check_due(context.now.at) {
            return;
        }

        let state = context.state;
        self.takeovers
            .retain(|id, _| state.broker_of(*id).is_some());
        let mut situation = Situation::new(context, health, snapshot, None);
        situation.takeovers = Some(&self.takeovers);
        let active = self.alerts.check(context.now, situation, &state.alerts);

        for alert in active.values() {
            if state.alerts.get(&alert.key) != Some(alert) {
                let body = Body::Alert {
                    alert: alert.clone(),
                };
                self.records.write(incident_of_alert(alert), body);
            }
        }

        for (key, alert) in &state.alerts {
            if !active.contains_key(key) {
                let body = Body::AlertEnded { key: key.clone() };
                self.records.write(incident_of_alert(alert), body);
            }
        }
    }

    /// Drops what the trio leader remembers about closed incidents and ended changes, unless a
    /// review is still awaited. Also drops the transient findings of brokers that have no finding
    /// any more.
    fn forget_ended(&mut self, context: &StepContext<'_>, found: &[BrokerId]) {
        self.transient_findings
            .retain(|broker, _| found.contains(broker));

        let state = context.state;
        self.memories.retain(|id, memory| {
            state.broker_of(*id).is_some()
                || is_running_change(*id, state)
                || memory.awaits_review()
        });
    }

    /// Records news about the trio itself: the Kafka cluster's ID, nodes that have joined, pause
    /// files, rebuilt audit logs, gaps in the audit log, and expired requests for approval.
    fn write_trio_facts(&mut self, context: &StepContext<'_>, snapshot: &Snapshot) {
        let state = context.state;
        let observations = &context.observations;
        let cluster = &snapshot.metadata.cluster;
        if state.cluster_id.is_none() && !cluster.0.is_empty() {
            self.records.write(
                IncidentRef::None,
                Body::Initialized {
                    cluster: cluster.clone(),
                },
            );
        }

        for (node, store) in &observations.member_stores {
            if state.member_stores.get(node) != Some(store) {
                let body = Body::MemberJoined {
                    node: *node,
                    store: store.clone(),
                };
                self.records.write(IncidentRef::None, body);
            }
        }

        for (node, file) in observations.changed_pause_files(state) {
            self.records
                .write(IncidentRef::None, Body::PauseFileChanged { node, file });
        }

        for (node, (_, report)) in &observations.reports {
            // A node keeps reporting its rebuilt audit log until it has received the audit record
            // about it. Do not record these repeats.
            let is_recorded = state
                .rebuilt_audit_logs
                .get(node)
                .is_some_and(|at| snapshot.taken_at.since(*at) < REPORT_REPEATED_MAX);
            if report.history_rebuilt && !is_recorded {
                self.records
                    .write(IncidentRef::None, Body::AuditLogRebuilt { node: *node });
            }
        }

        if let Some(gap) = observations.agreed_gap(context.now.at, &state.audit_gaps) {
            let earlier = state.audit_gaps.clone();
            self.records
                .write(IncidentRef::None, Body::AuditGap { gap, earlier });
        }

        for (plan, pending) in &state.pending_approvals {
            if snapshot.taken_at >= pending.expires_at {
                let body = Body::Withdrawn {
                    plan: *plan,
                    why: Withdrawal::Expired,
                };
                self.records
                    .write(IncidentRef::Open(pending.incident), body);
            }
        }
    }

    /// After a round that has made a plan, pauses decisions for as long as that round took, but at
    /// most for [`ROUND_INTERVAL`].
    ///
    /// Each report from a node starts a round, and each round plans again while a failure lasts.
    /// With thousands of partitions or a slow machine, reports arrive faster than rounds end.
    /// Without a pause, the trio leader would read nothing else, not even Kafka's response to the
    /// running plan.
    pub(super) fn pause_after_planning(&mut self, now: Timestamp) {
        if let Some(began_at) = self.planning_began_at.take()
            && now.since(began_at) >= PLANNING_PAUSE_MIN
        {
            let pause = now.since(began_at).min(ROUND_INTERVAL);
            self.decide_not_before = now.plus(pause);
        }
    }
}

/// Returns whether Kafka's metadata does not show `broker` as active, and its recorded outage began
/// before `time`.
fn was_down_before(
    broker: BrokerId,
    time: LogTime,
    state: &State,
    metadata: &ClusterMetadata,
) -> bool {
    !metadata.is_active(broker)
        && state
            .outage(broker)
            .is_some_and(|outage| outage.failed_at < time)
}

/// Returns whether `id` belongs to a requested change that is still active, or whose replication
/// throttle rates are still set on brokers.
fn is_running_change(id: IncidentId, state: &State) -> bool {
    state
        .changes
        .get(&ChangeId(id))
        .is_some_and(|change| change.is_active() || !change.rates_left_on.is_empty())
}

fn incident_of_alert(alert: &Notification) -> IncidentRef {
    alert.incident.map_or(IncidentRef::None, IncidentRef::Open)
}
