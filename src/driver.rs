//! The event loop of a node: passes events to the controller, and carries out its effects through
//! the ports to Kafka, Raft and the language model.
//!
//! After a crash, the loop gets the closed and refused connections from the pings
//! (`probe/pings.rs`), and passes each to `Controller::step`. The effects that come back send this
//! node's report to the other nodes. On the trio leader, they later propose the failover to Raft
//! and send it to Kafka.
//!
//! The driver makes no decisions. Slow work runs in separate tasks and returns as an event, so it
//! never blocks the loop.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::MissedTickBehavior;
use tracing::{Instrument as _, Span};

use crate::ports::{Actuator, Consensus, ConsensusEvent, Probe, Reviewer};
use tanist_controller::event::{
    AuditReport, CommittedRecord, Effect, Event, GroupSummary, NodeRole, PauseFile, StepResult,
};
use tanist_controller::planning::{PlanningJob, RequestSender};
use tanist_controller::requests::router::{Routed, Router};
use tanist_controller::state::decode_state;
use tanist_controller::timing::{LocalTimings, TICK_INTERVAL};
use tanist_controller::{Controller, Now};
use tanist_failover::policy::Mode;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::audit::gap::AuditGap;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{NodeId, RaftIndex};
use tanist_model::failover::maintenance::Maintenances;
use tanist_model::failover::observation::{Fact, Observation, ProbeRequest, ReadScope};
use tanist_model::failover::review::REVIEW_TIME_MAX;
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::operator::access::Refusals;
use tanist_model::operator::notification::Notification;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::operator::sent_alert::SentAlerts;
use tanist_model::settings::changeable::ChangedSettings;

/// An operator's request that waits for its answer.
#[derive(Debug)]
pub struct PendingRequest {
    pub request: OperatorRequest,
    pub reply: oneshot::Sender<OperatorResponse>,
}

/// What the other parts of a node tell the driver.
#[derive(Debug)]
pub struct Inputs {
    pub requests: mpsc::Receiver<PendingRequest>,
    /// Reports that this node's pause file was created or removed. The file pauses the whole trio.
    pub pause_file: mpsc::Receiver<PauseFile>,
    /// Reports that this node's audit log was damaged, and has been set aside to be rebuilt.
    pub history_rebuilt: mpsc::Receiver<()>,
    pub audit_report: watch::Receiver<AuditReport>,
    /// Reports every change of the problems with authentication to Kafka.
    pub authentication_problems: mpsc::Receiver<AuthenticationProblems>,
    pub group_summaries: mpsc::Receiver<GroupSummary>,
    /// The requests that this node's servers have refused, for the audit log. Each batch comes with
    /// a channel. The driver confirms on the newest channel when all batches are recorded, so that
    /// a node that stops can wait for that.
    pub refusals: mpsc::Receiver<(Refusals, oneshot::Sender<()>)>,
    /// The results of the jobs in [`Outputs::planning_jobs`] and [`Outputs::preview_jobs`].
    pub planned: mpsc::Receiver<Event>,
}

/// What the driver tells the other parts of a node. By default, nothing listens.
#[derive(Debug)]
pub struct Outputs {
    /// Committed audit records, in log order.
    pub history: mpsc::UnboundedSender<HistoryUpdate>,
    /// The probe's observations, for the monitor. The monitor answers questions about the cluster,
    /// and no failover depends on it.
    pub observations: mpsc::Sender<Observation>,
    /// The operators' requests that the monitor answers, including those that other nodes have
    /// forwarded to this one.
    pub monitor_requests: mpsc::Sender<PendingRequest>,
    /// Where each node's audit log ends. For this node, it is the last committed audit record. For
    /// another node, it is the last stored one, according to a recent report.
    pub audit_heads: watch::Sender<BTreeMap<NodeId, ChainHead>>,
    /// All active alerts, or `None` while another node sends them to people.
    pub notifications: watch::Sender<Option<Vec<Notification>>>,
    /// What the other nodes know about the alerts that have been sent to people, for the task that
    /// sends alerts.
    pub sent_alerts: mpsc::Sender<SentAlerts>,
    pub maintenance: watch::Sender<Maintenances>,
    pub mode: watch::Sender<Mode>,
    pub settings: watch::Sender<ChangedSettings>,
    pub planning_jobs: mpsc::Sender<Box<PlanningJob>>,
    pub preview_jobs: mpsc::Sender<Box<PlanningJob>>,
}

impl Default for Outputs {
    fn default() -> Self {
        Self {
            history: mpsc::unbounded_channel().0,
            observations: mpsc::channel(1).0,
            monitor_requests: mpsc::channel(1).0,
            audit_heads: watch::Sender::default(),
            notifications: watch::Sender::default(),
            sent_alerts: mpsc::channel(1).0,
            maintenance: watch::Sender::default(),
            mode: watch::Sender::default(),
            settings: watch::Sender::default(),
            planning_jobs: mpsc::channel(1).0,
            preview_jobs: mpsc::channel(1).0,
        }
    }
}

/// What the driver tells the task that writes the audit log.
#[derive(Debug)]
pub enum HistoryUpdate {
    Record(Box<CommittedRecord>),
    /// A Raft snapshot has replaced the state, so this node has skipped audit records. Fetch them
    /// from another node, up to this record.
    FetchUpTo(ChainHead),
    /// All ranges of audit records that the trio has recorded as lost or expired so far.
    Gaps(Vec<AuditGap>),
}

/// The driver's access to Kafka, the Raft log and the language model. See [`crate::ports`].
#[derive(Debug)]
pub struct Ports<P, A, L, V> {
    pub probe: P,
    pub actuator: Arc<A>,
    /// Tells the actuator this node's Raft role and term, so that it sends nothing to Kafka for a
    /// term that has ended.
    pub roles: watch::Sender<NodeRole>,
    pub consensus: L,
    pub reviewer: Arc<V>,
}

/// Why the event loop has ended. Every reason except `Requested` is a failure.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    #[error("stopped as asked")]
    Requested,
    #[error("this node cannot continue: {0}")]
    Faulted(String),
    #[error("the Raft log stopped; see the messages above for the reason")]
    ConsensusEnded,
    /// A task of the driver has panicked, so the plan or review that waits for its result would
    /// never end. The node stops instead. The next trio leader reads back from Kafka what became of
    /// a running plan.
    #[error("{0}: start this node again, and report this as a bug")]
    TaskPanicked(String),
}

/// Owns a node's controller, gives it one event at a time, and carries out its effects.
#[derive(Debug)]
pub struct Driver<P, A, L, V> {
    controller: Controller,
    ports: Ports<P, A, L, V>,
    inputs: Inputs,
    outputs: Outputs,
    now: fn() -> Now,
    /// The tasks that send a step to Kafka, read the result back, or ask for a review. Each ends
    /// with an event for the controller.
    operations: JoinSet<Event>,
    /// The task that decodes a large audit record outside the event loop. It returns the index and
    /// the bytes of the record's last Raft entry, and the record if it could be decoded.
    decoding: JoinSet<(RaftIndex, Vec<u8>, Option<AuditRecord>)>,
    /// The Raft events that arrived while `decoding` ran. They are handled after its audit record.
    delayed: Vec<ConsensusEvent>,
    router: Router<oneshot::Sender<OperatorResponse>>,
    local_timings: LocalTimings,
    /// The tasks that wait for an answer of the monitor. Each returns it with the router's ticket,
    /// which identifies who has asked.
    monitor_answers: JoinSet<(u64, Result<OperatorResponse, oneshot::error::RecvError>)>,
    /// Where to confirm that all refused requests are in the audit log. See [`Inputs::refusals`].
    refusals_recorded: Option<oneshot::Sender<()>>,
    /// Why the controller wants to end the process.
    stopped: Option<StopReason>,
}

impl<P: Probe, A: Actuator + 'static, L: Consensus, V: Reviewer + 'static> Driver<P, A, L, V> {
    /// Creates a driver, which does nothing until [`Self::run`] is called. `now` reads the
    /// monotonic clock and the wall clock.
    pub fn new(
        controller: Controller,
        ports: Ports<P, A, L, V>,
        inputs: Inputs,
        outputs: Outputs,
        now: fn() -> Now,
    ) -> Self {
        Self {
            controller,
            ports,
            inputs,
            outputs,
            now,
            operations: JoinSet::new(),
            decoding: JoinSet::new(),
            delayed: Vec::new(),
            router: Router::default(),
            local_timings: LocalTimings::default(),
            monitor_answers: JoinSet::new(),
            refusals_recorded: None,
            stopped: None,
        }
    }

    /// Runs until `stop` completes or the node has to stop.
    pub async fn run(mut self, stop: impl Future<Output = ()>) -> StopReason {
        let mut ticks = tokio::time::interval(TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.local_timings = LocalTimings::starting_at((self.now)().at);
        tokio::pin!(stop);
        loop {
            // If the loop was delayed, several branches are ready, and the first one wins.
            //
            // Raft events come before observations, so that the controller learns of a new term
            // before it decides again. Observations come before the tick, because a tick turns a
            // broker's silence into a timeout: a response that still waits in the queue must count
            // first. Operators' requests come last, so that they cannot delay the tick. A late tick
            // worsens this node's health score, and a node in poor health does not vote on brokers.
            tokio::select! {
                biased;
                () = &mut stop => return StopReason::Requested,
                Some(decoded) = self.decoding.join_next() => {
                    if let Err(stopped) = self.apply_decoded(decoded) { return stopped }
                }
                event = self.ports.consensus.next() => match event {
                    Some(event) => {
                        if let Err(stopped) = self.handle_consensus_event(event) { return stopped }
                    }
                    None => return StopReason::ConsensusEnded,
                },
                observation = self.ports.probe.next() => if let Some(observation) = observation {
                    // Drop the observation for the monitor if its queue is full, so that it cannot
                    // delay a failover. Later readings replace those that it misses.
                    let _ = self.outputs.observations.try_send(observation.clone());
                    self.step(Event::Observed(observation));
                },
                Some(done) = self.operations.join_next() => {
                    match done {
                        Ok(event) => self.step(event),
                        Err(error) => return StopReason::TaskPanicked(error.to_string()),
                    }
                }
                Some(Ok((ticket, answer))) = self.monitor_answers.join_next() => {
                    self.answer(
                        ticket,
                        Box::new(answer.unwrap_or(OperatorResponse::OutcomeUnknown)),
                    );
                }
                Some(planned) = self.inputs.planned.recv() => self.step(planned),
                Some(file) = self.inputs.pause_file.recv() => self.step(Event::PauseFile(file)),
                Some(()) = self.inputs.history_rebuilt.recv() => self.step(Event::HistoryRebuilt),
                Ok(()) = self.inputs.audit_report.changed() => {
                    let report = self.inputs.audit_report.borrow().clone();
                    self.step(Event::AuditReport(Box::new(report)))
                }
                Some(problems) = self.inputs.authentication_problems.recv() => {
                    self.step(Event::AuthenticationProblems(problems))
                }
                Some(groups) = self.inputs.group_summaries.recv() => {
                    self.step(Event::GroupsRead(groups))
                }
                Some((refusals, recorded)) = self.inputs.refusals.recv() => {
                    self.refusals_recorded = Some(recorded);
                    self.step(Event::Refused(refusals));
                }
                _ = ticks.tick() => {
                    self.publish_stored_heads();
                    let now = (self.now)();
                    let own = self.local_timings.record_tick(now.at);
                    self.step(Event::Observed(Observation {
                        at: now.at,
                        fact: Fact::LocalHealth(own),
                    }));
                    self.step(Event::Tick);
                    self.confirm_recorded_refusals();
                }
                Some(question) = self.inputs.requests.recv() => self.handle_request(question),
            }
        }
    }

    fn handle_consensus_event(&mut self, event: ConsensusEvent) -> Result<(), StopReason> {
        // While a large audit record is decoded, later Raft events wait, because the log must be
        // applied in order. Messages from the other nodes do not wait: their reports on the brokers
        // would soon be too old to count as votes.
        //
        // A change of the role waits too, so the actuator may not know yet that this node is no
        // longer the trio leader. That is safe, because a step is not sent after its time limit,
        // which ends before another node can be elected (decision 2).
        if !self.decoding.is_empty() && !matches!(event, ConsensusEvent::MessageReceived { .. }) {
            self.delayed.push(event);
            return Ok(());
        }

        match event {
            ConsensusEvent::Role(role) => {
                // Tell the actuator first, so that it stops sending steps of the old term.
                let before = self.ports.roles.send_replace(role);
                if role != before {
                    log_role(role);
                }
                self.step(Event::Role(role));
                self.router.set_role(role);
            }
            ConsensusEvent::Committed { index, entry } => {
                match self.controller.large_record(&entry) {
                    Some(decode) => drop(
                        self.decoding
                            .spawn_blocking(move || (index, entry, decode())),
                    ),
                    None => return self.apply_committed(index, entry),
                }
            }
            ConsensusEvent::MemberStores(stores) => self.step(Event::MemberStores(stores)),
            ConsensusEvent::RaftVoters(count) => self.step(Event::RaftVoters(count)),
            ConsensusEvent::OtherTrio(node) => self.step(Event::OtherTrio(node)),
            ConsensusEvent::DuplicateNode(node) => self.step(Event::DuplicateNode(node)),
            ConsensusEvent::ProposalDropped => self.step(Event::ProposalDropped),
            ConsensusEvent::InstallSnapshot { index, state } => {
                match decode_state(&state) {
                    Ok(state) => {
                        let me = self.controller.me();
                        let head = state.head;
                        for effect in self.controller.install_state(state) {
                            self.execute(effect);
                        }
                        self.ports.roles.send_replace(self.controller.role());
                        self.publish_audit_head(me, head);
                        self.publish_state();
                        // Sending cannot fail: the task that writes the audit log lives as long as
                        // the process.
                        let _ = self.outputs.history.send(HistoryUpdate::FetchUpTo(head));
                        self.publish_gaps();
                    }
                    Err(error) => {
                        return Err(StopReason::Faulted(format!(
                            "the state at log index {index}: {error}"
                        )));
                    }
                }
            }
            ConsensusEvent::SnapshotWanted { index } => {
                match self.controller.state().encode_snapshot() {
                    Ok(bytes) => self.ports.consensus.save_snapshot(index, bytes),
                    Err(error) => {
                        tracing::error!(
                            %error,
                            "cannot encode the state; the Raft log grows until this works again"
                        );
                    }
                }
            }
            ConsensusEvent::MessageReceived { from, message } => {
                if let Some(routed) = self.router.message(from, message) {
                    self.carry_out(routed);
                }
            }
            ConsensusEvent::Synced(took) => self.local_timings.record_sync(took),
            ConsensusEvent::Faulted(reason) => return Err(StopReason::Faulted(reason)),
        }

        Ok(())
    }

    fn apply_decoded(
        &mut self,
        decoded: Result<(RaftIndex, Vec<u8>, Option<AuditRecord>), JoinError>,
    ) -> Result<(), StopReason> {
        let (index, entry, record) =
            decoded.map_err(|error| StopReason::TaskPanicked(error.to_string()))?;
        if let Some(record) = record {
            self.step(Event::Decoded(Box::new(record)));
        }
        self.apply_committed(index, entry)?;
        std::mem::take(&mut self.delayed)
            .into_iter()
            .try_for_each(|event| self.handle_consensus_event(event))
    }

    fn apply_committed(&mut self, index: RaftIndex, entry: Vec<u8>) -> Result<(), StopReason> {
        self.step(Event::Committed { index, entry });
        for routed in self.router.record_committed(self.controller.role()) {
            self.carry_out(routed);
        }
        self.publish_state();
        self.stopped.take().map_or(Ok(()), Err)
    }

    fn handle_request(&mut self, PendingRequest { mut request, reply }: PendingRequest) {
        if let Some(login) = &mut request.login {
            login.node = Some(self.controller.me());
        }

        self.router.forget(oneshot::Sender::is_closed);
        let routed = self.router.request(self.controller.role(), reply, request);
        self.carry_out(routed);
    }

    fn carry_out(&mut self, routed: Routed<oneshot::Sender<OperatorResponse>>) {
        match routed {
            Routed::Event(event) => self.step(event),
            Routed::AskMonitor { ticket, request } => {
                // The monitor answers questions about a restart only with metadata that was read
                // after the question. Let the probe read all partitions for it.
                if let RequestBody::RestartCheck(_) | RequestBody::RestartStatus = request.body {
                    self.ports
                        .probe
                        .request(ProbeRequest::Watch(ReadScope::Cluster));
                }

                let (reply, answer) = oneshot::channel();
                // If the monitor's queue is full, the request is dropped with its reply channel.
                // The operator then gets `OutcomeUnknown`.
                let _ = self
                    .outputs
                    .monitor_requests
                    .try_send(PendingRequest { request, reply });
                self.monitor_answers
                    .spawn(async move { (ticket, answer.await) });
            }
            Routed::Send { to, message } => self.ports.consensus.send(to, message),
            // Sending fails only if the operator has disconnected, and needs no answer any more.
            Routed::Answer { client, answer } => drop(client.send(*answer)),
            Routed::Ping(broker) => self.ports.probe.request(ProbeRequest::Ping(broker)),
            Routed::SentAlerts(alerts) => {
                // If the queue is full, the message is dropped. The other node sends it again.
                let _ = self.outputs.sent_alerts.try_send(alerts);
            }
        }
    }

    fn answer(&mut self, ticket: u64, answer: Box<OperatorResponse>) {
        if let Some(routed) = self.router.answer(ticket, answer) {
            self.carry_out(routed);
        }
    }

    fn publish_audit_head(&self, node: NodeId, head: ChainHead) {
        self.outputs.audit_heads.send_modify(|heads| {
            heads.insert(node, head);
        });
    }

    /// Publishes the last audit record that each other node has stored, and the last one that this
    /// node knows to be committed.
    fn publish_stored_heads(&self) {
        let mut heads = self.controller.stored_heads((self.now)().at);
        heads.insert(self.controller.me(), self.controller.state().head);
        self.outputs.audit_heads.send_replace(heads);
    }

    fn confirm_recorded_refusals(&mut self) {
        if !self.controller.has_unrecorded_refusals()
            && let Some(recorded) = self.refusals_recorded.take()
        {
            // Sending fails if the task that counts refused requests has newer ones, or has stopped
            // waiting. It then needs no confirmation.
            let _ = recorded.send(());
        }
    }

    fn publish_gaps(&self) {
        let gaps = self.controller.state().audit_gaps.clone();
        // Sending cannot fail: the task that writes the audit log lives as long as the process.
        let _ = self.outputs.history.send(HistoryUpdate::Gaps(gaps));
    }

    fn publish_state(&self) {
        publish(&self.outputs.mode, &self.controller.mode());
        let state = self.controller.state();
        publish(&self.outputs.maintenance, &state.maintenance);
        publish(&self.outputs.settings, &state.settings);
    }

    fn step(&mut self, event: Event) {
        let effects = self.controller.step((self.now)(), event);
        self.controller.step_ended((self.now)().at);
        for effect in effects {
            self.execute(effect);
        }
    }

    /// Returns a tracing span that names the running plan in log lines, or a disabled span if no
    /// plan runs. Only one plan runs at a time (invariant 9).
    fn plan_span(&self) -> Span {
        let intents = &self.controller.state().intents;
        let Some((plan, intent)) = intents.iter().max_by_key(|(_, intent)| intent.record) else {
            return Span::none();
        };

        tracing::info_span!(
            "plan",
            id = %plan.short(),
            incident = intent.incident.0,
            step = tracing::field::Empty
        )
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Propose(entries) => self.ports.consensus.propose(entries),
            Effect::StoreRecord(record) => {
                let me = self.controller.me();
                let head = record.head;
                let names_gap = matches!(record.record.body, Body::AuditGap { .. });
                self.publish_audit_head(me, head);
                // Sending cannot fail: the task that writes the audit log lives as long as the
                // process.
                let _ = self.outputs.history.send(HistoryUpdate::Record(record));
                if names_gap {
                    self.publish_gaps();
                }
            }
            Effect::Probe(request) => self.ports.probe.request(request),
            Effect::Send { to, message } => self.ports.consensus.send(to, message),
            // Another node can become the trio leader while the task below sends the step, and
            // Kafka would carry out the requests of both nodes. So before each request, the
            // actuator checks that `term` has not ended and `within` has not passed (invariant 2).
            // The driver never repeats a step: if Kafka does not respond, the controller reads from
            // the metadata what has happened (decision 5).
            Effect::Apply {
                operation,
                step,
                term,
                within,
            } => {
                let actuator = Arc::clone(&self.ports.actuator);
                let span = self.plan_span();
                span.record("step", step.number);
                self.operations.spawn(async move {
                    let result = actuator.apply(&step, term, within).instrument(span).await;
                    Event::StepFinished {
                        operation,
                        result: StepResult::new(&step, result),
                    }
                });
            }
            Effect::ReadBack {
                operation,
                excluded,
                topics,
            } => {
                let actuator = Arc::clone(&self.ports.actuator);
                let span = self.plan_span();
                self.operations.spawn(async move {
                    let result = actuator
                        .read_back(&excluded, &topics)
                        .instrument(span)
                        .await;
                    Event::ReadBack { operation, result }
                });
            }
            Effect::TransferLeadership { to } => self.ports.consensus.transfer_leadership(to),
            Effect::RequestReview {
                incident,
                plan,
                brief,
            } => {
                let reviewer = Arc::clone(&self.ports.reviewer);
                let span = tracing::info_span!("plan", id = %plan.short(), incident = incident.0);
                self.operations.spawn(async move {
                    let review = reviewer.review(&brief, REVIEW_TIME_MAX).instrument(span);
                    let review = Box::new(review.await);
                    Event::Reviewed {
                        incident,
                        plan,
                        review,
                    }
                });
            }
            Effect::Plan(job) => {
                let sender = job.sender;
                let planner = if job.is_preview() {
                    &self.outputs.preview_jobs
                } else {
                    &self.outputs.planning_jobs
                };
                if planner.try_send(job).is_err()
                    && let RequestSender::Operator { ticket } = sender
                {
                    self.answer(
                        ticket,
                        Box::new(OperatorResponse::Refused(RequestRefusal::Busy)),
                    );
                }
            }
            Effect::Answer { ticket, answer } => self.answer(ticket, answer),
            Effect::Notify(alerts) => {
                self.outputs.notifications.send_replace(alerts);
            }
            Effect::Warn(message) => tracing::warn!("{message}"),
            Effect::ReportBug(message) => tracing::error!("{message}"),
            Effect::Stop(reason) => self.stopped = Some(StopReason::Faulted(reason)),
        }
    }
}

fn log_role(role: NodeRole) {
    match role {
        NodeRole::Leader(term) => tracing::info!(term = term.0, "this node leads the trio"),
        NodeRole::Follower { leader, term } => {
            tracing::info!(term = term.0, %leader, "this node follows the trio leader");
        }
        NodeRole::Leaderless(term) => {
            tracing::info!(
                term = term.0,
                "this node waits for the election of a trio leader"
            );
        }
    }
}

/// Sends `current` to a watch channel, unless the channel already holds an equal value. Receivers
/// therefore wake only for a change.
pub fn publish<T: Clone + PartialEq>(to: &watch::Sender<T>, current: &T) {
    to.send_if_modified(|known| {
        let has_changed = known != current;
        if has_changed {
            known.clone_from(current);
        }
        has_changed
    });
}

#[cfg(test)]
mod tests;
