//! Delivers inputs to the simulated processes and carries out their outputs.

use std::time::Duration;

use crate::checks::Violation;
use crate::disk::{SYNC_TIME, WriteCompletion};
use crate::kafka::protocol::Client;
use crate::node::RunState;
use crate::process_io::{CheckEvent, Frame, ProcessContext, ProcessInput, ProcessOutput};
use crate::reviewer::{OpenReview, SimulatedReviewer};
use tanist_controller::event::{NodeRole, PeerMessage};
use tanist_model::audit::record::finding_of;
use tanist_model::basics::ids::NodeId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::plan::Action;
use tanist_model::failover::review::Review;

use super::{ScheduledInput, TimelineEvent, World, scene};

impl World {
    pub(super) fn deliver_kafka_events(&mut self) {
        if let Some(watch) = self.cluster_watcher.as_mut() {
            let at = self.now;
            self.timeline.extend(
                watch
                    .take_changes(&self.kafka)
                    .into_iter()
                    .map(|changed| (at, TimelineEvent::ClusterChanged(changed))),
            );
        }

        for delivery in self.kafka.take_deliveries() {
            match delivery.connection.client {
                Client::Node(to) => self.schedule_input(
                    to,
                    delivery.at,
                    ProcessInput::KafkaEvent(Box::new(delivery)),
                ),
                Client::Consumer(_) => self.consumers.schedule_event(delivery),
                Client::Application(_) | Client::Operator(_) => {}
            }
        }
    }

    /// Delivers an input to a process if it is still the same incarnation. A slow process handles
    /// its inputs in the order of their arrival.
    pub(super) fn deliver(&mut self, arrival: ScheduledInput) -> Result<(), Violation> {
        let ScheduledInput {
            to,
            incarnation,
            input: what,
        } = arrival;
        let Some(machine) = self
            .machines
            .get_mut(&to)
            .filter(|machine| machine.incarnation == incarnation)
        else {
            return Ok(());
        };

        if machine.process.is_none() {
            return Ok(());
        }
        if let Some(ProcessInput::DiskDone(token, _)) = &what {
            // The write is complete, even if the process is suspended.
            machine.disk.complete(*token);
        }
        if machine.run_state == RunState::Suspended {
            machine.pending_inputs.extend(what);
            return Ok(());
        }

        let was_empty = machine.pending_inputs.is_empty();
        let busy = self.now < machine.busy_until;
        machine.pending_inputs.extend(what);
        let next = if busy {
            None
        } else {
            machine.pending_inputs.pop_front()
        };
        if next.is_some() {
            machine.busy_until = self.now.plus(machine.processing_delay);
        }

        // When the process is free again, it takes the first waiting input, and then schedules the
        // next one.
        if !machine.pending_inputs.is_empty() && (next.is_some() || was_empty) {
            let at = machine.busy_until;
            self.event_queue.push(
                at,
                ScheduledInput {
                    to,
                    incarnation,
                    input: None,
                },
            );
        }

        next.map_or(Ok(()), |what| self.run_process(to, what))
    }

    pub(super) fn run_process(&mut self, to: NodeId, what: ProcessInput) -> Result<(), Violation> {
        let Some(machine) = self.machines.get_mut(&to) else {
            return Ok(());
        };

        let clock = machine.clock;
        let Some(process) = machine.process.as_mut() else {
            return Ok(());
        };

        let mut out = std::mem::take(&mut self.output_buffer);
        self.statistics.node_steps = self.statistics.node_steps.saturating_add(1);
        self.trace.fold(self.now.0);
        self.trace.fold(to.0 << 8 | input_kind(&what));
        let mut context = ProcessContext::new(to, self.now, clock, &mut self.kafka, &mut out);
        process.handle(&mut context, what);
        self.apply_outputs(to, out)?;
        self.deliver_kafka_events();
        self.check_nodes(&[to])
    }

    pub(super) fn apply_outputs(
        &mut self,
        from: NodeId,
        mut out: Vec<ProcessOutput>,
    ) -> Result<(), Violation> {
        self.trace
            .fold(u64::try_from(out.len()).unwrap_or(u64::MAX));
        for one in out.drain(..) {
            match one {
                ProcessOutput::Send(to, frame) => self.send_frame(from, to, frame),
                ProcessOutput::Persist(persist) => self.persist(from, persist),
                ProcessOutput::Schedule(at, what) => self.schedule_input(from, at, what),
                ProcessOutput::RequestReview(incident, plan, brief, prompt) => {
                    if self.setup.policy.llm.rules.is_empty() {
                        self.checks.check_prompt(scene!(self), from, &prompt)?;
                    }

                    let question = OpenReview {
                        brief,
                        node: from,
                        incident,
                        plan,
                    };
                    if self.setup.reviewer == SimulatedReviewer::Real {
                        self.open_reviews.push(question);
                    } else {
                        let (after, review) = self
                            .setup
                            .reviewer
                            .review(&question.brief, &mut self.rngs.reviewer);
                        self.answer_review(&question, review, after);
                    }
                }
                ProcessOutput::Answer(ticket, answer) => {
                    if !self.other_terminals.remove(&ticket) {
                        self.timeline.push((
                            self.now,
                            TimelineEvent::OperatorAnswered(ticket, answer.clone()),
                        ));
                    }
                    self.operator_answers.insert(ticket, *answer);
                }
                ProcessOutput::CheckEvent(note) => self.on_check_event(from, note)?,
                ProcessOutput::Exit(reason) => {
                    self.timeline
                        .push((self.now, TimelineEvent::ProcessExited(from, reason)));
                    self.exit_process(from);
                }
            }
        }

        self.output_buffer = out;
        Ok(())
    }

    /// Returns and removes the questions for a real language model.
    pub(crate) fn take_open_reviews(&mut self) -> Vec<OpenReview> {
        std::mem::take(&mut self.open_reviews)
    }

    /// Delivers the language model's review to the node that asked for it, with a delay of `after`.
    pub(crate) fn answer_review(&mut self, question: &OpenReview, review: Review, after: Duration) {
        self.checks.on_review(question.incident, &review);
        let input = ProcessInput::Reviewed(question.incident, question.plan, Box::new(review));
        self.schedule_input(question.node, self.now.plus(after), input);
    }

    pub(super) fn schedule_input(&mut self, to: NodeId, at: Timestamp, what: ProcessInput) {
        let Some(incarnation) = self.machines.get(&to).map(|machine| machine.incarnation) else {
            return;
        };
        self.event_queue.push(
            at.max(self.now),
            ScheduledInput {
                to,
                incarnation,
                input: Some(what),
            },
        );
    }

    fn send_frame(&mut self, from: NodeId, to: NodeId, frame: Frame) {
        self.statistics.frames = self.statistics.frames.saturating_add(1);
        if let Frame::NonRaft(message) = &frame
            && let PeerMessage::Report(report) = message.as_ref()
        {
            self.checks.on_report(scene!(self), from, report);
        }
        if let Frame::Raft(message) = &frame {
            self.checks.on_raft_message(scene!(self), from, message);
        }

        if !self.has_process(to) {
            return;
        }

        let [first, second] = self.net.send(self.now, from, to, (&frame).into());
        if let Some(at) = second {
            self.schedule_input(to, at, ProcessInput::Frame(from, frame.clone()));
        }
        if let Some(at) = first {
            self.schedule_input(to, at, ProcessInput::Frame(from, frame));
        }
    }

    fn persist(&mut self, node: NodeId, persist: tanist_consensus::Persist) {
        let token = persist.token;
        let synced = persist.must_sync;
        let now = self.now;
        let Some(machine) = self.machines.get_mut(&node) else {
            return;
        };

        let sync_time = self.delays.draw(now, (node, "sync"), SYNC_TIME);
        match machine.disk.write(now, persist, sync_time) {
            WriteCompletion::At(at) => {
                let took = if synced {
                    at.since(now)
                } else {
                    std::time::Duration::ZERO
                };
                self.schedule_input(node, at, ProcessInput::DiskDone(token, took));
            }
            WriteCompletion::AfterStall => {
                machine.stalled_writes.push((token, synced.then_some(now)))
            }
            WriteCompletion::Failed => self.schedule_input(node, now, ProcessInput::DiskFailed),
        }
    }

    fn on_check_event(&mut self, node: NodeId, note: CheckEvent) -> Result<(), Violation> {
        self.checks.on_event(scene!(self), node, &note)?;
        match note {
            CheckEvent::StepStarted { step, .. } => {
                if let Action::Isolate { broker } = step.action {
                    self.isolate(broker);
                }
            }
            CheckEvent::RoleChanged(NodeRole::Leader(term)) => self
                .timeline
                .push((self.now, TimelineEvent::BecameTrioLeader(node, term))),
            CheckEvent::RoleChanged(NodeRole::Follower { .. } | NodeRole::Leaderless(_))
            | CheckEvent::StepFinished(..) => {}
            CheckEvent::RecordCommitted(kept) => {
                self.trace.fold_bytes(&kept.head.hash.0);
                if self.last_record < kept.head.index {
                    self.last_record = kept.head.index;

                    self.claims.note(&kept.record, self.now);
                    if let Some(finding) = finding_of(&kept.record.body) {
                        self.fault_history.note_finding(finding, self.now);
                    }
                    self.timeline.push((
                        self.now,
                        TimelineEvent::RecordCommitted(kept.head.index, Box::new(kept.record)),
                    ));
                }
            }
            CheckEvent::ChangeRequestSent { request, .. } => {
                self.statistics.change_requests = self.statistics.change_requests.saturating_add(1);
                self.timeline
                    .push((self.now, TimelineEvent::ChangeRequestSent(node, request)));
            }
            CheckEvent::Notified(alerts) => {
                let suspended = self
                    .machines
                    .iter()
                    .filter(|(_, machine)| machine.run_state == RunState::Suspended)
                    .map(|(id, _)| *id)
                    .collect();
                let messages = self.inbox.receive(self.now, node, alerts, &suspended);
                self.timeline.extend(
                    messages
                        .into_iter()
                        .map(|message| (self.now, TimelineEvent::Alert(Box::new(message)))),
                );
            }
            CheckEvent::Warning(message) | CheckEvent::Bug(message) => self
                .timeline
                .push((self.now, TimelineEvent::Warning(node, message))),
        }

        Ok(())
    }
}

/// Returns a number for each kind of input, for the trace.
fn input_kind(what: &ProcessInput) -> u64 {
    match what {
        ProcessInput::RaftTick => 1,
        ProcessInput::ControllerTick => 2,
        ProcessInput::Frame(_, Frame::Raft(_)) => 3,
        ProcessInput::Frame(_, Frame::NonRaft(_)) => 4,
        ProcessInput::LinkDown(_) => 5,
        ProcessInput::DiskDone(..) => 6,
        ProcessInput::DiskFailed => 7,
        ProcessInput::KafkaEvent(_) => 8,
        ProcessInput::KafkaTimer(_) => 9,
        ProcessInput::Reviewed(..) => 11,
        ProcessInput::PauseFile(_) => 12,
        ProcessInput::OperatorRequest(..) => 13,
        ProcessInput::Checkpoint => 14,
    }
}
