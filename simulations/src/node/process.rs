//! A simulated Tanist process: the production controller, probes, actuator and Raft code. It passes
//! events between them in the same order as the real event loop.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::kafka_runner::KafkaRunner;
use crate::process_io::{CheckEvent, Frame, ProcessContext, ProcessInput, ProcessOutput};
use tanist_consensus::{Input, Output, Peer, RaftProposal};
use tanist_controller::Controller;
use tanist_controller::event::{Effect, Event, NodeRole, PeerMessage};
use tanist_controller::requests::router::{Routed, Router};
use tanist_controller::state::decode_state;
use tanist_controller::timing::{LocalTimings, TICK_INTERVAL};
use tanist_kafka_operations::timing::PollIntervals;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::{NodeId, Person, RaftIndex, RequestId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{Fact, Observation, ProbeRequest};
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_monitor::{AnswerSettings, SharedMonitor};
use tanist_review::user_message;

use super::NodeSetup;
use super::bug_injector::BugInjector;

/// How often a trio leader compares the Raft members with the settings, in Raft ticks. Equals one
/// second.
const MEMBER_CHECK_TICKS: u32 = 20;

/// How often the audit store is synced. The Raft log can then be cut up to the last synced audit
/// record.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// The defaults of the settings that answers depend on.
const ANSWER_SETTINGS: AnswerSettings = AnswerSettings {
    log_end_offset_age_max: Duration::from_secs(12),
    replicas_min: 3,
};

pub(crate) struct Process {
    pub(crate) peer: Peer,
    pub(crate) controller: Controller,
    pub(crate) kafka: KafkaRunner,
    bug_injector: BugInjector,
    queue: VecDeque<QueuedInput>,
    /// Identifies people by the tickets of their requests.
    router: Router<u64>,
    last_token: u64,
    member_change: Option<u64>,
    /// In the time of this process's clock.
    local_timing: LocalTimings,
    raft_tick: Duration,
    raft_ticks: u32,
    recorded_index: RaftIndex,
    exit_reason: Option<String>,
    /// Only set if the node answers questions.
    monitor: Option<SharedMonitor>,
}

enum QueuedInput {
    Raft(Input),
    Propose(Vec<RaftProposal>),
    Controller(Event),
    InstallSnapshot(Vec<u8>),
    EncodeSnapshot(RaftIndex),
    PeerMessage(NodeId, PeerMessage),
    RecordCommitted,
    Injected(Event),
}

impl Process {
    /// Starts a process. `first` contains the first outputs of the Raft code.
    pub(crate) fn start(
        setup: &NodeSetup,
        controller: Controller,
        peer: Peer,
        raft_tick: Duration,
        first: Vec<Output>,
        context: &mut ProcessContext<'_>,
    ) -> Self {
        let intervals = PollIntervals {
            ping_timeout: setup.policy.detect.timeout_max(),
            ..PollIntervals::default()
        };
        let mut process = Self {
            peer,
            controller,
            kafka: KafkaRunner::new(
                setup.brokers.clone(),
                intervals,
                setup.read_sizes,
                setup.injected,
            ),
            bug_injector: BugInjector::new(setup.injected, context.me, setup.voters.clone()),
            queue: VecDeque::new(),
            router: Router::default(),
            last_token: 0,
            member_change: None,
            local_timing: LocalTimings::starting_at(context.now()),
            raft_tick,
            raft_ticks: 0,
            recorded_index: RaftIndex(0),
            exit_reason: None,
            monitor: None,
        };

        context.schedule(process.raft_tick, ProcessInput::RaftTick);
        context.schedule(TICK_INTERVAL, ProcessInput::ControllerTick);
        context.schedule(CHECKPOINT_INTERVAL, ProcessInput::Checkpoint);
        process.kafka.start(context);
        process.apply_raft_outputs(context, first);
        process.drain_queue(context);
        process
    }

    pub(crate) fn answer_questions(&mut self, monitor: SharedMonitor) {
        self.monitor = Some(monitor);
    }

    pub(crate) fn handle(&mut self, context: &mut ProcessContext<'_>, input: ProcessInput) {
        match input {
            ProcessInput::RaftTick => self.raft_tick(context),
            ProcessInput::ControllerTick => self.tick(context),
            ProcessInput::Frame(from, Frame::Raft(message)) => {
                self.queue
                    .push_back(QueuedInput::Raft(Input::Message { from, message }));
            }
            ProcessInput::Frame(from, Frame::NonRaft(message)) => self
                .queue
                .push_back(QueuedInput::PeerMessage(from, *message)),
            ProcessInput::LinkDown(node) => self
                .queue
                .push_back(QueuedInput::Raft(Input::PeerUnreachable(node))),
            ProcessInput::DiskDone(token, took) => {
                self.local_timing.record_sync(took);
                self.queue
                    .push_back(QueuedInput::Raft(Input::Persisted(token)));
            }
            ProcessInput::DiskFailed => {
                self.exit_reason = Some("the Raft log cannot be written".to_owned())
            }
            ProcessInput::KafkaEvent(delivery) => self.kafka.on_kafka_event(context, *delivery),
            ProcessInput::KafkaTimer(timer) => self.kafka.on_timer(context, timer),
            ProcessInput::Reviewed(incident, plan, review) => {
                self.queue
                    .push_back(QueuedInput::Controller(Event::Reviewed {
                        incident,
                        plan,
                        review,
                    }));
            }
            ProcessInput::PauseFile(file) => self
                .queue
                .push_back(QueuedInput::Controller(Event::PauseFile(file))),
            ProcessInput::OperatorRequest(ticket, request) => {
                let routed = self
                    .router
                    .request(self.controller.role(), ticket, *request);
                self.carry_out(context, routed);
            }
            ProcessInput::Checkpoint => {
                context.schedule(CHECKPOINT_INTERVAL, ProcessInput::Checkpoint);
                self.queue.push_back(QueuedInput::Raft(Input::Compact {
                    up_to: self.recorded_index,
                }));
            }
        }

        self.drain_queue(context);
    }

    fn raft_tick(&mut self, context: &mut ProcessContext<'_>) {
        context.schedule(self.raft_tick, ProcessInput::RaftTick);
        self.raft_ticks = self.raft_ticks.wrapping_add(1);
        self.queue.push_back(QueuedInput::Raft(Input::Tick));
        if self.raft_ticks.checked_rem(MEMBER_CHECK_TICKS) == Some(0) {
            self.update_members();
        }
    }

    fn update_members(&mut self) {
        if !matches!(self.controller.role(), NodeRole::Leader(_))
            || !self.bug_injector.updates_members()
        {
            return;
        }

        if let Some(change) = self.peer.next_member_change() {
            self.last_token = self.last_token.wrapping_add(1);
            self.member_change = Some(self.last_token);
            self.queue
                .push_back(QueuedInput::Raft(Input::ChangeMembers {
                    token: self.last_token,
                    change,
                }));
        }
    }

    fn tick(&mut self, context: &mut ProcessContext<'_>) {
        let now = context.now();
        let timings = self.local_timing.record_tick(now);
        context.schedule(TICK_INTERVAL, ProcessInput::ControllerTick);
        self.kafka.expire_calls(context);
        let observation = Observation {
            at: now,
            fact: Fact::LocalHealth(timings),
        };
        self.queue
            .push_back(QueuedInput::Controller(Event::Observed(observation)));
        self.queue.push_back(QueuedInput::Controller(Event::Tick));
    }

    fn probe_now(&mut self, context: &mut ProcessContext<'_>, request: ProbeRequest) {
        self.kafka.client.probe_now(request);
        self.kafka.run(context);
    }

    fn drain_queue(&mut self, context: &mut ProcessContext<'_>) {
        loop {
            let at = context.now();
            let facts = std::mem::take(&mut context.facts);
            for fact in facts {
                let observation = Observation { at, fact };
                self.monitor
                    .iter()
                    .for_each(|monitor| monitor.with(|monitor| monitor.note(&observation)));
                self.queue
                    .push_back(QueuedInput::Controller(Event::Observed(observation)));
            }

            for done in self.kafka.take_results() {
                if let Event::StepFinished { operation, result } = &done {
                    context.notify_checks(CheckEvent::StepFinished(
                        *operation,
                        Box::new(result.status.clone()),
                    ));
                }
                self.queue.push_back(QueuedInput::Controller(done));
            }

            let Some(next) = self.queue.pop_front() else {
                break;
            };

            match next {
                QueuedInput::Raft(input) => {
                    let outputs = self.peer.step(input);
                    self.apply_raft_outputs(context, outputs);
                }
                QueuedInput::Propose(proposals) => {
                    let outputs = self.peer.propose_all(proposals);
                    self.apply_raft_outputs(context, outputs);
                }
                QueuedInput::Controller(event) if self.bug_injector.is_disabled() => {
                    self.step_controller(context, event)
                }
                QueuedInput::Controller(event) => {
                    for event in self.bug_injector.alter_event(event) {
                        self.step_controller(context, event);
                    }
                }
                QueuedInput::Injected(event) => self.step_controller(context, event),
                QueuedInput::InstallSnapshot(state) => self.install_snapshot(context, &state),
                QueuedInput::EncodeSnapshot(index) => self.encode_snapshot(index),
                QueuedInput::PeerMessage(from, message) => {
                    if let Some(routed) = self.router.message(from, message) {
                        self.carry_out(context, routed);
                    }
                }
                QueuedInput::RecordCommitted => {
                    for routed in self.router.record_committed(self.controller.role()) {
                        self.carry_out(context, routed);
                    }
                }
            }
        }

        if let Some(reason) = self.exit_reason.take() {
            context.outputs.push(ProcessOutput::Exit(reason));
        }
    }

    fn apply_raft_outputs(&mut self, context: &mut ProcessContext<'_>, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Send { to, message } => context
                    .outputs
                    .push(ProcessOutput::Send(to, Frame::Raft(Box::new(message)))),
                Output::Persist(persist) => context.outputs.push(ProcessOutput::Persist(persist)),
                Output::Committed(committed) => {
                    for record in committed.records {
                        let index = record.index;
                        let entry = record.bytes.to_vec();
                        self.queue
                            .push_back(QueuedInput::Controller(Event::Committed { index, entry }));
                        self.queue.push_back(QueuedInput::RecordCommitted);
                    }
                }
                // The trio leader proposes the member change again later. No audit record is lost.
                Output::Dropped { token, .. } if self.member_change == Some(token) => {}
                Output::Dropped { .. } => self
                    .queue
                    .push_back(QueuedInput::Controller(Event::ProposalDropped)),
                Output::LeadershipChanged(place) => {
                    let role = place.to_node_role(self.controller.me());
                    self.queue
                        .push_back(QueuedInput::Controller(Event::Role(role)));
                }
                Output::InstallSnapshot { state, .. } if state.is_empty() => {}
                Output::InstallSnapshot { state, .. } => self
                    .queue
                    .push_back(QueuedInput::InstallSnapshot(state.to_vec())),
                Output::NeedSnapshot { applied } => {
                    self.queue.push_back(QueuedInput::EncodeSnapshot(applied))
                }
                Output::Faulted(fault) => self.exit_reason = Some(fault.to_string()),
                Output::SnapshotTooLarge { bytes, .. } => {
                    context.notify_checks(CheckEvent::Warning(format!(
                        "the snapshot is too large to send to another node ({bytes} bytes)"
                    )));
                }
                Output::MembersChanged(members) => {
                    self.queue
                        .push_back(QueuedInput::Controller(Event::MemberStores(
                            members.stores(),
                        )))
                }
                Output::Proposed { .. } | Output::Rejected { .. } => {}
            }
        }
    }

    fn step_controller(&mut self, context: &mut ProcessContext<'_>, event: Event) {
        if let Event::Role(role) = &event {
            context.notify_checks(CheckEvent::RoleChanged(*role));
            self.kafka.set_role(*role);
            self.router.set_role(*role);
            if let Some(state) = self
                .bug_injector
                .forget_state(*role, self.controller.state())
            {
                let effects = self.controller.install_state(state);
                self.apply_effects(context, effects);
            }
        }

        let effects = self.controller.step(context.controller_time(), event);
        if self.bug_injector.is_disabled() {
            return self.apply_effects(context, effects);
        }

        let effects =
            self.bug_injector
                .alter_effects(effects, self.controller.role(), context.now());
        self.queue.extend(
            self.bug_injector
                .take_injected_events()
                .into_iter()
                .map(QueuedInput::Injected),
        );

        self.apply_effects(context, effects);
    }

    fn apply_effects(&mut self, context: &mut ProcessContext<'_>, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Propose(entries) => {
                    self.queue
                        .push_back(QueuedInput::Propose(RaftProposal::batch(
                            entries,
                            &mut self.last_token,
                        )));
                }
                Effect::StoreRecord(kept) => {
                    self.recorded_index = kept.raft_index;
                    self.monitor.iter().for_each(|monitor| {
                        monitor.with(|monitor| monitor.note_record(&kept.record))
                    });
                    context.notify_checks(CheckEvent::RecordCommitted(kept));
                }
                Effect::Probe(request) => self.probe_now(context, request),
                Effect::Send { to, message } => {
                    if let PeerMessage::Report(report) = &message {
                        self.queue.extend(
                            self.bug_injector
                                .fake_reports(report)
                                .into_iter()
                                .map(QueuedInput::Injected),
                        );
                    }
                    self.carry_out(context, Routed::Send { to, message });
                }
                Effect::Apply {
                    operation,
                    step,
                    term,
                    within,
                } => {
                    context.notify_checks(CheckEvent::StepStarted {
                        operation,
                        step: step.clone(),
                        term,
                        within,
                    });
                    self.kafka.apply(context, operation, *step, term, within);
                }
                // A plan is ready at once, because a simulated process needs no time.
                Effect::Plan(job) => self
                    .queue
                    .push_back(QueuedInput::Controller(job.run().into())),
                Effect::ReadBack {
                    operation,
                    excluded,
                    topics,
                } => self.kafka.read_back(context, operation, excluded, topics),
                Effect::TransferLeadership { to } => self
                    .queue
                    .push_back(QueuedInput::Raft(Input::TransferLeadership { to })),
                Effect::RequestReview {
                    incident,
                    plan,
                    brief,
                    ..
                } => {
                    let prompt = self.bug_injector.alter_prompt(user_message(&brief));
                    context
                        .outputs
                        .push(ProcessOutput::RequestReview(incident, plan, brief, prompt));
                }
                Effect::Answer { ticket, answer } => self.answer(context, ticket, answer),
                Effect::Notify(alerts) => context.notify_checks(CheckEvent::Notified(alerts)),
                Effect::Warn(message) => context.notify_checks(CheckEvent::Warning(message)),
                Effect::ReportBug(message) => context.notify_checks(CheckEvent::Bug(message)),
                Effect::Stop(reason) => self.exit_reason = Some(reason),
            }
        }
    }

    fn install_snapshot(&mut self, context: &mut ProcessContext<'_>, state: &[u8]) {
        match decode_state(state) {
            Ok(state) => {
                let effects = self.controller.install_state(state);
                self.apply_effects(context, effects);
            }
            Err(error) => self.exit_reason = Some(error.to_string()),
        }
    }

    fn encode_snapshot(&mut self, index: RaftIndex) {
        if let Ok(bytes) = self.controller.state().encode_snapshot() {
            self.queue
                .push_back(QueuedInput::Raft(Input::SnapshotTaken {
                    index,
                    state: Bytes::from(bytes),
                }));
        }
    }

    fn carry_out(&mut self, context: &mut ProcessContext<'_>, routed: Routed<u64>) {
        match routed {
            Routed::Event(event) => self.queue.push_back(QueuedInput::Controller(event)),
            Routed::AskMonitor { ticket, request } => self.ask_monitor(context, ticket, request),
            Routed::Send { to, message } => {
                context
                    .outputs
                    .push(ProcessOutput::Send(to, Frame::NonRaft(Box::new(message))));
            }
            Routed::Answer { client, answer } => {
                context.outputs.push(ProcessOutput::Answer(client, answer))
            }
            Routed::Ping(broker) => self.probe_now(context, ProbeRequest::Ping(broker)),
            // Simulated alerts have no receivers.
            Routed::SentAlerts(_) => {}
        }
    }

    fn ask_monitor(
        &mut self,
        context: &mut ProcessContext<'_>,
        ticket: u64,
        request: OperatorRequest,
    ) {
        if self.monitor.is_none() {
            return self
                .queue
                .push_back(QueuedInput::Controller(Event::OperatorAsked {
                    ticket,
                    request,
                }));
        }

        let answer = match (self.status(context), &self.monitor) {
            (Some(status), Some(monitor)) => {
                let now = context.now();
                monitor.with(|monitor| {
                    monitor.answer(&request.body, &status, Timestamp(0), now, ANSWER_SETTINGS)
                })
            }
            _ => OperatorResponse::OutcomeUnknown,
        };

        self.answer(context, ticket, Box::new(answer));
    }

    /// Returns the controller's status.
    fn status(&mut self, context: &mut ProcessContext<'_>) -> Option<Box<StatusView>> {
        let request = OperatorRequest {
            id: RequestId(0),
            by: Person("simulator".to_owned()),
            login: None,
            body: RequestBody::Status,
        };
        let mut status = None;
        let mut others = Vec::new();
        for effect in self.controller.step(
            context.controller_time(),
            Event::OperatorAsked { ticket: 0, request },
        ) {
            match effect {
                Effect::Answer { ticket: 0, answer } => {
                    status = if let OperatorResponse::Status(view) = *answer {
                        Some(view)
                    } else {
                        None
                    };
                }
                other => others.push(other),
            }
        }

        self.apply_effects(context, others);
        status
    }

    /// Adds the present impact on clients to an answer with the status or advice, as the request
    /// handler of a real node does.
    fn add_impacts(&mut self, context: &mut ProcessContext<'_>, answer: &mut OperatorResponse) {
        if self.monitor.is_none()
            || !matches!(
                answer,
                OperatorResponse::Status(_) | OperatorResponse::Advice(_)
            )
        {
            return;
        }

        let (Some(mut status), Some(monitor)) = (self.status(context), &self.monitor) else {
            return;
        };

        monitor.with(|monitor| monitor.complete_status(&mut status, None, context.now()));
        match answer {
            OperatorResponse::Status(view) => *view = status,
            OperatorResponse::Advice(view) => {
                monitor.with(|monitor| {
                    monitor.complete_advice(view, &status, context.now(), ANSWER_SETTINGS)
                });
            }
            _ => {}
        }
    }

    fn answer(
        &mut self,
        context: &mut ProcessContext<'_>,
        ticket: u64,
        mut answer: Box<OperatorResponse>,
    ) {
        self.add_impacts(context, &mut answer);
        if let Some(routed) = self.router.answer(ticket, answer) {
            self.carry_out(context, routed);
        }
    }
}
