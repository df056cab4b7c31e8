//! The controller of one node, without I/O. The driver and the simulator call only
//! [`Controller::step`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::alert_rules::notifications::NotificationSender;
use super::context::{ControllerOptions, Now, StepContext};
use super::event::{Changed, CommittedRecord, Effect, Event, NodeRole, OperationId, PeerMessage};
use super::observations::Observations;
use super::planning::{Planned, RequestSender};
use super::requests::changes::{
    answer_question, answer_with_advice, answer_with_preview, order_preview,
};
use super::requests::dry_run::order_dry_run;
use super::requests::status::{maintenance, plans, show_plan, status};
use super::state::{State, UnappliedEntry};
use super::trio_leader::{Backlog, TrioLeader};
use tanist_change_planner::tanist_settings::with_changed_settings;
use tanist_failover::policy::{Mode, Policy};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::audit::chunk::ChunkError;
use tanist_model::audit::record::{AuditRecord, Body, NodeVersion};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{Digest, NodeId, RaftIndex, Term};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::request::ChangeCommand;
use tanist_model::failover::observation::{Fact, Observation, ProbeRequest};
use tanist_model::operator::request::{AnsweredBy, OperatorRequest, RequestBody};
use tanist_model::settings::node::NodeSettings;
use tanist_observe::tracker::{BrokerTracker, TrackerUpdate};
use tanist_text::render::alerts::alert_log_line;

/// The whole controller of one node.
#[derive(Debug)]
pub struct Controller {
    /// Its policy contains the settings that people have changed.
    options: ControllerOptions,
    /// The policy in this node's settings file.
    file_policy: Policy,
    pub(super) policy_digest: Digest,
    observations: Observations,
    /// The replicated state. Only committed audit records change it.
    state: State,
    role: NodeRole,
    /// What only the trio leader needs. It is lost when this node stops leading.
    trio_leader: Option<TrioLeader>,
    /// Whether this node has led or followed a trio leader since it started. If not, all nodes may
    /// have been down.
    has_known_a_trio_leader: bool,
    /// The audit record that the next committed entry completes, if the driver has decoded it.
    decoded: Option<Box<AuditRecord>>,
    /// When this node received the last audit record.
    last_record_seen_at: Timestamp,
    /// When this node last stopped leading, or following a trio leader.
    trio_leader_lost_at: Timestamp,
    last_operation: OperationId,
    notifications: NotificationSender,
    /// The effects of the current step.
    effects: Vec<Effect>,
}

impl Controller {
    /// Starts a controller with the state that was stored on disk.
    pub fn new(options: ControllerOptions, state: State) -> Self {
        let listener = options.listener.clone();
        let colocated_brokers = options.colocated_brokers.clone();
        let tracker = BrokerTracker::new(options.me, &options.policy, listener, colocated_brokers);

        let mut controller = Self {
            policy_digest: options.policy.digest(),
            file_policy: options.policy.clone(),
            observations: Observations::new(options.voters.clone(), tracker, options.pause_file),
            state,
            role: NodeRole::Leaderless(Term(0)),
            trio_leader: None,
            has_known_a_trio_leader: false,
            decoded: None,
            last_record_seen_at: Timestamp(u64::MAX),
            trio_leader_lost_at: Timestamp(0),
            last_operation: OperationId(0),
            notifications: NotificationSender::default(),
            effects: Vec::new(),
            options,
        };

        controller.use_changed_settings();
        controller
    }

    /// Adds the part of the settings file that the trio records and compares beside the policy.
    pub fn with_settings(mut self, settings: NodeSettings) -> Self {
        self.observations.node_records.settings = Some(settings);
        self
    }

    /// Names the build of this node. The trio records it, and chooses the record format by it.
    pub fn with_version(mut self, version: NodeVersion) -> Self {
        self.observations.node_records.version = Some(version);
        self
    }

    /// Returns whether this node has refused requests that no committed audit record contains yet.
    pub fn has_unrecorded_refusals(&self) -> bool {
        self.observations.node_records.has_refusals()
    }

    /// Applies the settings that people have changed.
    fn use_changed_settings(&mut self) {
        let policy = with_changed_settings(&self.file_policy, &self.state.settings);
        if policy != self.options.policy {
            self.policy_digest = policy.digest();
            self.observations.tracker.set_policy(&policy);
            self.options.policy = policy;
        }
    }

    /// Takes one event and returns what the driver has to do.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Effect> {
        // Observe: committed audit records change the replicated state, other events the
        // observations or the trio leader.
        let is_tick = matches!(event, Event::Tick);
        let change = self.observe(now, event);

        // Report: the other nodes learn at once what this node sees, and otherwise every 250 ms.
        if change == Changed::OwnView || (is_tick && self.observations.report_is_due(now.at)) {
            self.report(now);
        }

        // Only the trio leader does the rest.
        if change != Changed::Nothing
            && let (mut context, Some(leader)) = self.parts(now)
        {
            // Execute: the running plan continues as far as the facts allow. Then waiting operators
            // get their turn.
            leader.execute(&mut context);
            leader.answer_operators(&mut context);

            // Decide, but never while audit records are being committed. The state does not show
            // them yet, so the trio leader could open an incident twice, or make a second plan for
            // the same failure (invariant 9). Little time is lost, because the commit of the last
            // record starts the next decision.
            if change >= Changed::Decision && leader.may_decide(now.at) {
                let snapshot = context.assemble();
                leader.decide(&mut context, &snapshot);
            }

            // Record: everything written above becomes one batch. A plan runs once its intent is
            // committed.
            leader.records.propose(&mut context);
        }

        if is_tick {
            // A trio leader sends only committed alerts. If it can commit nothing, people must hear
            // of failures all the same.
            let role = match &self.trio_leader {
                Some(leader) if leader.records.is_stuck(now.at) => {
                    NodeRole::Leaderless(leader.records.term)
                }
                _ => self.role,
            };
            self.observations.leads = matches!(role, NodeRole::Leader(_));

            let mut notifications = std::mem::take(&mut self.notifications);
            notifications.update(&mut self.parts(now).0, role);
            self.notifications = notifications;
        }

        // If nothing is urgent, there is time to decode an intent before its commit.
        if self.effects.is_empty()
            && let Some(leader) = self.trio_leader.as_mut()
        {
            leader.records.decode_intent();
        }

        std::mem::take(&mut self.effects)
    }

    /// Takes the time at which [`Self::step`] has returned, because the controller reads no clock.
    /// The simulator, whose steps take no time, need not call this.
    pub fn step_ended(&mut self, at: Timestamp) {
        if let Some(leader) = &mut self.trio_leader {
            leader.pause_after_planning(at);
        }
    }

    /// Returns the replicated state, for Raft snapshots and for the store.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the last audit record that each node has stored. Silent nodes are left out.
    pub fn stored_heads(&self, now: Timestamp) -> BTreeMap<NodeId, ChainHead> {
        self.observations.stored_heads(now)
    }

    #[cfg(test)]
    pub(super) fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    /// Returns a function that decodes a large audit record, if this committed entry completes one.
    ///
    /// The driver runs it on another thread, and passes [`Event::Decoded`] before the entry.
    pub fn large_record(
        &self,
        entry: &[u8],
    ) -> Option<impl FnOnce() -> Option<AuditRecord> + Send + use<>> {
        let is_decoded = self
            .trio_leader
            .as_ref()
            .is_some_and(|leader| leader.records.has_decoded_intent());
        if is_decoded {
            None
        } else {
            self.state.large_record(entry)
        }
    }

    /// Replaces the replicated state by another node's snapshot. Returns what the driver has to do.
    ///
    /// A node that needs a snapshot does not lead any more, so waiting operators are told that the
    /// outcome is unknown.
    pub fn install_state(&mut self, state: State) -> Vec<Effect> {
        self.stop_leading();
        if let NodeRole::Leader(term) = self.role {
            self.role = NodeRole::Leaderless(term);
        }

        // The skipped audit records may have ended a request and opened an equal one.
        self.observations.node_records.drop_all_responses();
        // They may also contain reviews.
        self.observations.unreviewed.plans.clear();

        self.state = state;
        self.use_changed_settings();
        std::mem::take(&mut self.effects)
    }

    /// Returns the ID of this node in the trio.
    pub fn me(&self) -> NodeId {
        self.options.me
    }

    /// Returns what Tanist may do now.
    pub fn mode(&self) -> Mode {
        self.options.policy.mode
    }

    /// Returns this node's Raft role and term, as far as the controller has learned of them.
    pub fn role(&self) -> NodeRole {
        self.role
    }

    /// Returns this node's view of the brokers, for metrics.
    pub fn broker_tracker(&self) -> &BrokerTracker {
        &self.observations.tracker
    }

    /// Returns how much waits at this node. Nothing does if it is not the trio leader.
    pub fn backlog(&self) -> Backlog {
        self.trio_leader
            .as_ref()
            .map_or_else(Backlog::default, TrioLeader::backlog)
    }

    /// Returns what a phase may use, and the trio leader's part if this node leads.
    fn parts(&mut self, now: Now) -> (StepContext<'_>, Option<&mut TrioLeader>) {
        let leader = self.trio_leader.as_mut();
        let log_time = match &leader {
            Some(leader) => leader.records.log_time(now.at),
            None => self.state.last_record_at,
        };

        let context = StepContext {
            now,
            log_time,
            options: &self.options,
            file_policy: &self.file_policy,
            policy_digest: self.policy_digest,
            state: &self.state,
            observations: &mut self.observations,
            effects: &mut self.effects,
            last_operation: &mut self.last_operation,
        };

        (context, leader)
    }

    /// Passes an event to the trio leader. On other nodes, it changes nothing.
    fn lead(
        &mut self,
        now: Now,
        observe: impl FnOnce(&mut TrioLeader, &mut StepContext<'_>) -> Changed,
    ) -> Changed {
        match self.parts(now) {
            (mut context, Some(leader)) => observe(leader, &mut context),
            (_, None) => Changed::Nothing,
        }
    }

    fn observe(&mut self, now: Now, event: Event) -> Changed {
        match event {
            Event::Tick => self.tick(now),
            Event::Observed(observation) => self.receive_observation(now, &observation),
            Event::Reported { from, report } => {
                self.observations.receive_report(now.at, from, report)
            }
            Event::Role(role) => self.change_role(now, role),
            Event::MemberStores(stores) => {
                self.observations.member_stores = stores;
                Changed::Nothing
            }
            Event::RaftVoters(count) => {
                self.observations.votes_alone = count == 1 && self.options.voters.len() > 1;
                Changed::Nothing
            }
            Event::DuplicateNode(node) => {
                self.observations.duplicates.insert(node, now.at);
                Changed::Nothing
            }
            Event::OtherTrio(node) => {
                self.observations.in_other_trio.insert(node, now.at);
                Changed::Nothing
            }
            Event::PeerFaulted { from, reason } => {
                self.observations.receive_fault(now.at, from, &reason);
                Changed::Nothing
            }
            Event::Decoded(record) => {
                self.decoded = Some(record);
                Changed::Nothing
            }
            Event::Committed { index, entry } => self.apply_committed(now, index, &entry),
            Event::ProposalDropped => self.lead(now, TrioLeader::proposal_dropped),
            Event::StepFinished { operation, result } => self.lead(now, |leader, context| {
                leader.step_finished(context, operation, result)
            }),
            Event::ReadBack { operation, result } => self.lead(now, |leader, context| {
                leader.receive_read_back(context, operation, &result)
            }),
            Event::Reviewed {
                incident,
                plan,
                review,
            } => self.lead(now, |leader, _| {
                leader.receive_review(incident, plan, *review)
            }),
            Event::OperatorAsked { ticket, request } => {
                self.receive_request(now, RequestSender::Operator { ticket }, request)
            }
            Event::Planned {
                sender,
                request,
                planned,
            } => self.receive_plan(now, sender, *request, *planned),
            Event::AuditReport(report) => {
                self.observations.audit = report;
                Changed::Nothing
            }
            Event::HistoryRebuilt => {
                self.observations.history_rebuilt = true;
                Changed::OwnView
            }
            Event::AuthenticationProblems(problems) => {
                self.observations.authentication_problems = problems;
                Changed::Nothing
            }
            Event::GroupsRead(groups) => {
                self.observations.groups = groups;
                Changed::Nothing
            }
            Event::Refused(refusals) => {
                self.observations.node_records.refusals.merge(refusals);
                Changed::Nothing
            }
            Event::PauseFile(file) => {
                self.observations.pause_file = file;
                Changed::OwnView
            }
        }
    }

    fn tick(&mut self, now: Now) -> Changed {
        self.observations
            .node_records
            .update(self.options.me, &self.state, now.wall_ms);

        let update = self.observations.tracker.tick(now.at);
        if let Some(line) = self.observations.metadata_log_line(now.at) {
            self.effects.push(Effect::Warn(line));
        }

        let change = self.apply_tracker_update(update);
        change.max(self.lead(now, TrioLeader::tick))
    }

    fn receive_observation(&mut self, now: Now, observation: &Observation) -> Changed {
        let update = self.observations.tracker.note(observation);
        let change = self.apply_tracker_update(update);

        if let Fact::LateResponse(request) = &observation.fact {
            self.observations
                .node_records
                .note_late_response(request.clone(), &self.state);
        }

        let leader_change = self.lead(now, |leader, context| match &observation.fact {
            Fact::FreshLogEndOffsets(reading) => {
                let ends_the_wait = context.observations.fresh_log_end_offsets.note(reading);
                if ends_the_wait {
                    Changed::Decision
                } else {
                    Changed::Nothing
                }
            }
            Fact::Quorum(_) | Fact::Sample(_) => Changed::RunningPlan,
            Fact::LeaderEpochEnds(reading) => leader.receive_epoch_ends(reading),
            Fact::LateResponse(_) => Changed::Decision,
            // The other nodes' votes may have waited for this metadata.
            Fact::ClusterMetadata(_) if leader.awaits_metadata() => Changed::Decision,
            _ => Changed::Nothing,
        });

        change.max(leader_change)
    }

    /// Sends the probes that this node's tracker requests.
    fn apply_tracker_update(&mut self, update: TrackerUpdate) -> Changed {
        // Only the trio leader needs log end offsets. The brokers are busy with the failover, so
        // the other nodes do not ask.
        let leads = self.trio_leader.is_some();
        for probe in update.probes {
            if leads || !matches!(probe, ProbeRequest::Offsets { .. }) {
                self.effects.push(Effect::Probe(probe));
            }
        }

        if update.changed {
            Changed::OwnView
        } else {
            Changed::Nothing
        }
    }

    /// Sends this node's view to both other nodes, so that each of them can lead or answer
    /// `status`.
    fn report(&mut self, now: Now) {
        let report = self
            .observations
            .next_report(now.at, self.state.head, self.policy_digest);

        let me = self.options.me;
        for peer in self.options.voters.iter().filter(|peer| **peer != me) {
            self.effects.push(Effect::Send {
                to: *peer,
                message: PeerMessage::Report(Box::new(report.clone())),
            });
        }
    }

    fn apply_committed(&mut self, now: Now, index: RaftIndex, entry: &[u8]) -> Changed {
        let records = self.trio_leader.as_mut().map(|leader| &mut leader.records);
        let decoded = self.decoded.take().map(|record| *record);
        let applied = self.state.apply_predecoded(index, entry, |bytes| {
            decoded.or_else(|| records?.take_decoded_intent(bytes))
        });

        match applied {
            Ok(Some((committed, impossible))) => {
                // All nodes apply the audit record in the same way. If they stopped, they would
                // stop at it after each restart too, and no broker would get a failover.
                if let Some(impossible) = impossible {
                    self.effects.push(Effect::ReportBug(impossible.to_string()));
                }
                self.record_committed(now, committed)
            }
            Ok(None) => Changed::Nothing,
            // A repeated chunk, or the rest of an audit record whose trio leader was replaced. No
            // node gets a record from it.
            Err(
                error @ UnappliedEntry::UnexpectedChunk(
                    _,
                    ChunkError::OutOfOrder { .. } | ChunkError::AnotherRecord { .. },
                ),
            ) => {
                self.effects.push(Effect::Warn(format!(
                    "a committed entry was skipped on every node: {error}"
                )));
                Changed::Nothing
            }
            // Nodes of another release may apply this audit record. If this node skipped it, its
            // state would differ from theirs, and as the trio leader it could decide differently
            // (invariant 1). So it stops.
            Err(error) => {
                self.effects.push(Effect::Stop(error.to_string()));
                Changed::Nothing
            }
        }
    }

    /// Stores an audit record that was just applied to the state, and passes it to the trio leader.
    fn record_committed(&mut self, now: Now, committed: CommittedRecord) -> Changed {
        let head = committed.head;
        let record = committed.record.clone();

        self.last_record_seen_at = now.at;
        self.observations.last_record_delay = Some(Duration::from_millis(
            now.wall_ms.saturating_sub(record.wall_ms),
        ));
        self.observations.unreviewed.note(&record);
        self.observations
            .node_records
            .drop_recorded_responses(&self.state);
        if let Body::RequestEnded { request, .. } = &record.body {
            self.observations.node_records.drop_response(request);
        }
        if matches!(record.body, Body::AuditLogRebuilt { node } if node == self.options.me) {
            self.observations.history_rebuilt = false;
        }

        self.effects.push(Effect::StoreRecord(Box::new(committed)));
        if matches!(record.body, Body::Change(_)) {
            self.use_changed_settings();
        }

        self.log_alert(&record);
        self.lead(now, |leader, context| {
            leader.record_committed(context, head, &record)
        })
    }

    /// Logs an alert on every node, because the node that wrote it may be down.
    ///
    /// Before a node knows the trio leader, it only replays audit records from its own disk, which
    /// it has logged before.
    fn log_alert(&mut self, record: &AuditRecord) {
        if matches!(self.role, NodeRole::Leaderless(_)) {
            return;
        }

        let line = match &record.body {
            Body::Alert { alert } => alert_log_line(alert),
            Body::AlertEnded { key } => format!("alert {key} has ended"),
            _ => return,
        };
        self.effects.push(Effect::Warn(line));
    }

    fn change_role(&mut self, now: Now, role: NodeRole) -> Changed {
        let before = std::mem::replace(&mut self.role, role);
        if before == role {
            return Changed::Nothing;
        }

        if !matches!(before, NodeRole::Leaderless(_)) {
            self.trio_leader_lost_at = now.at;
        }
        self.stop_leading();
        match role {
            NodeRole::Leader(term) => {
                let all_nodes_were_down = !self.has_known_a_trio_leader;
                self.has_known_a_trio_leader = true;

                let unrecorded = self.trio_leader_lost_at.since(self.last_record_seen_at);
                let (mut context, _) = self.parts(now);
                self.trio_leader = Some(TrioLeader::new(
                    &mut context,
                    term,
                    all_nodes_were_down,
                    unrecorded,
                ));
            }
            NodeRole::Follower { .. } => self.has_known_a_trio_leader = true,
            NodeRole::Leaderless(_) => {}
        }

        Changed::RunningPlan
    }

    /// Drops the trio leader's part, and tells waiting operators that their audit records may or
    /// may not be committed.
    ///
    /// A running plan is dropped too, even between two steps, because its intent allows requests
    /// only in its own Raft term (invariant 2). Kafka may then have carried out only a part of the
    /// plan. The intent stays in the replicated state, so the next trio leader reads back what was
    /// done and decides again (invariant 10).
    fn stop_leading(&mut self) {
        let Some(leader) = self.trio_leader.take() else {
            return;
        };

        self.observations.fresh_log_end_offsets.clear();
        for sender in leader.into_senders() {
            self.effects
                .extend(Effect::answer(sender, OperatorResponse::OutcomeUnknown));
        }
    }

    /// Answers questions on every node, and leaves commands to the trio leader.
    fn receive_request(
        &mut self,
        now: Now,
        sender: RequestSender,
        request: OperatorRequest,
    ) -> Changed {
        let role = self.role;
        let since_record = now.at.since(self.last_record_seen_at);
        let own_alerts = self.notifications.sent_without_trio_leader();
        let (mut context, leader) = self.parts(now);
        if leader.is_none() {
            // Without audit records, the time of the log stands still on a node that does not lead.
            context.log_time = context.log_time.plus(since_record);
        }

        let answer = match &request.body {
            RequestBody::Status => {
                let mut view = status(&mut context, role);
                if let Some(alerts) = own_alerts {
                    view.alerts = alerts;
                }
                OperatorResponse::Status(Box::new(view))
            }
            RequestBody::StateExport => match context.state.encode_snapshot() {
                Ok(bytes) => OperatorResponse::ExportPage {
                    lines: vec![String::from_utf8_lossy(&bytes).into_owned()],
                    next: None,
                },
                Err(_) => OperatorResponse::OutcomeUnknown,
            },
            RequestBody::PlanList => OperatorResponse::Plans(plans(&mut context)),
            RequestBody::PlanShow { digest } => show_plan(&mut context, digest),
            RequestBody::Maintenance => OperatorResponse::Maintenance(maintenance(&context)),
            RequestBody::Change(ChangeCommand::Preview { .. } | ChangeCommand::Advise) => {
                order_preview(&mut context, sender, &request);
                return Changed::Nothing;
            }
            RequestBody::WhatIf(_) | RequestBody::Snapshot { .. } => {
                order_dry_run(&mut context, sender, &request);
                return Changed::Nothing;
            }
            RequestBody::Change(command) => match (answer_question(&context, command), leader) {
                (Some(answer), _) => answer,
                (None, Some(leader)) => return leader.receive_request(sender, request, None),
                (None, None) => not_leading(&context, role),
            },
            body => match (body.rule().answered_by, leader) {
                (AnsweredBy::TrioLeadersController, Some(leader)) => {
                    return leader.receive_request(sender, request, None);
                }
                (AnsweredBy::TrioLeadersController, None) => not_leading(&context, role),
                // These requests only arrive here if the part that answers them is not ready.
                (AnsweredBy::AuditLog, _) => {
                    OperatorResponse::Refused(RequestRefusal::AuditRebuilding)
                }
                _ => OperatorResponse::Refused(RequestRefusal::NoMetadata),
            },
        };

        context.answer(sender, answer);
        Changed::Nothing
    }

    /// Answers questions with their plan, and leaves commands to the trio leader.
    fn receive_plan(
        &mut self,
        now: Now,
        sender: RequestSender,
        request: OperatorRequest,
        planned: Planned,
    ) -> Changed {
        let role = self.role;
        let (mut context, leader) = self.parts(now);

        let answer = match (planned, leader) {
            (Planned::Answer(answer), _) => answer,
            (Planned::Advice(advice), _) => answer_with_advice(advice),
            (Planned::Change(plan), _) if request.body.only_reads() => {
                answer_with_preview(&context, &request, plan)
            }
            (Planned::Change(plan), Some(leader)) => {
                return leader.receive_request(sender, request, Some(plan));
            }
            (Planned::Change(_), None) => not_leading(&context, role),
        };

        context.answer(sender, answer);
        Changed::Nothing
    }
}

/// Tells an operator which node leads, or which nodes are left if there is no majority.
fn not_leading(context: &StepContext<'_>, role: NodeRole) -> OperatorResponse {
    match role {
        NodeRole::Follower { leader, .. } => OperatorResponse::NotLeader { leader },
        NodeRole::Leader(term) | NodeRole::Leaderless(term) => {
            let nodes: BTreeSet<NodeId> = context.reachable_nodes().collect();
            OperatorResponse::NoQuorum {
                term,
                reachable_nodes: nodes.into_iter().collect(),
            }
        }
    }
}
