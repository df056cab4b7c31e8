//! The controller of one Tanist node, which makes all decisions and does no I/O. The driver or the
//! simulator passes each event to [`Controller::step`], and carries out the effects that it
//! returns.
//!
//! After a crash, the driver (`src/driver.rs`) brings the closed and refused connections here.
//! `step` passes them to the tracker (`crates/observe`), which finds the broker unreachable, and
//! sends the result to the other nodes (`observations.rs`). On the trio leader, `step` then lets
//! `trio_leader.rs` decide about a failover.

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
use tanist_model::audit::change::{ChangeRecord, ChangeStatus};
use tanist_model::audit::chunk::ChunkError;
use tanist_model::audit::record::{AuditRecord, Body, NodeVersion};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{ChangeId, Digest, NodeId, RaftIndex, Term};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::request::ChangeCommand;
use tanist_model::failover::observation::{Fact, Observation, ProbeRequest};
use tanist_model::operator::request::{AnsweredBy, OperatorRequest, RequestBody};
use tanist_model::settings::node::NodeSettings;
use tanist_observe::tracker::{BrokerTracker, TrackerUpdate};
use tanist_text::render::alerts::alert_log_line;

/// The decision logic of one Tanist node: its observations, its copy of the replicated state and,
/// while it is the trio leader, the running plan.
#[derive(Debug)]
pub struct Controller {
    /// This node's identity and settings. `options.policy` is the policy that applies now:
    /// `file_policy` with the settings that people have changed through Tanist.
    options: ControllerOptions,
    /// The policy as it stands in this node's settings file. The policy consists of the settings
    /// that can change a decision.
    file_policy: Policy,
    pub(super) policy_digest: Digest,
    observations: Observations,
    /// The replicated state. Only committed audit records change it.
    state: State,
    role: NodeRole,
    /// The state that only the trio leader has, such as the running plan. `None` on other nodes. It
    /// is not replicated, and is lost when this node stops leading.
    trio_leader: Option<TrioLeader>,
    /// Whether this node has been the trio leader, or has followed one, since it started. If it
    /// becomes the trio leader without that, all nodes may have been down. It then withdraws the
    /// plans that wait for approval.
    has_known_a_trio_leader: bool,
    /// A large audit record that the driver has decoded in advance. The next committed Raft entry
    /// is its last chunk. See [`Self::large_record`].
    decoded: Option<Box<AuditRecord>>,
    /// When this node last applied a committed audit record. Before the first one, it is the
    /// highest timestamp, so the time since then is zero.
    last_record_seen_at: Timestamp,
    /// When this node last stopped being the trio leader, or stopped following one.
    trio_leader_lost_at: Timestamp,
    last_operation: OperationId,
    notifications: NotificationSender,
    /// The effects that the current call of [`Self::step`] has collected so far.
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

    /// Sets the settings outside of the policy that must be equal on all nodes. The trio leader
    /// records them in the audit log, and compares them between the nodes.
    pub fn with_settings(mut self, settings: NodeSettings) -> Self {
        self.observations.node_records.settings = Some(settings);
        self
    }

    /// Sets the version of Tanist that this node runs. The trio leader records it, and writes audit
    /// records in a format that all nodes can read.
    pub fn with_version(mut self, version: NodeVersion) -> Self {
        self.observations.node_records.version = Some(version);
        self
    }

    /// Returns whether this node's servers have refused requests that no committed audit record
    /// lists yet.
    pub fn has_unrecorded_refusals(&self) -> bool {
        self.observations.node_records.has_refusals()
    }

    /// Updates the policy: takes the one from the settings file, and applies the settings that
    /// people have changed through Tanist.
    fn use_changed_settings(&mut self) {
        let policy = with_changed_settings(&self.file_policy, &self.state.settings);
        if policy != self.options.policy {
            self.policy_digest = policy.digest();
            self.observations.tracker.set_policy(&policy);
            self.options.policy = policy;
        }
    }

    /// Handles one event, and returns the effects that the driver has to carry out.
    ///
    /// The phases run in this order: observe, report, execute, decide, record. Only the trio leader
    /// runs the last three.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Effect> {
        // Observe: take in the event. A committed audit record changes the replicated state. Other
        // events change this node's observations, or the state of the trio leader.
        let is_tick = matches!(event, Event::Tick);
        let change = self.observe(now, event);

        // Report: send this node's view to the other nodes, at once if it has changed, and
        // otherwise every 250 ms.
        if change == Changed::OwnView || (is_tick && self.observations.report_is_due(now.at)) {
            self.report(now);
        }

        // Only the trio leader executes, decides and records.
        if change != Changed::Nothing
            && let (mut context, Some(leader)) = self.parts(now)
        {
            // Execute: continue the running plan until it has to wait, for example for a response
            // from Kafka. Then carry out the operators' requests that wait.
            leader.execute(&mut context);
            leader.answer_operators(&mut context);

            // Decide: look for failures and make plans, but never while audit records are being
            // committed. The state does not show those records yet, so the trio leader could open
            // an incident twice, or make a second plan for the same failure (invariant 9). Little
            // time is lost, because the commit of the last record starts the next decision.
            if change >= Changed::Decision && leader.may_decide(now.at) {
                let snapshot = context.assemble();
                leader.decide(&mut context, &snapshot);
            }

            // Record: propose the audit records from the phases above to Raft, as one batch. A plan
            // runs only after its intent, the record that announces it, is committed.
            leader.records.propose(&mut context);
        }

        if is_tick {
            // Update the alerts that this node sends to people. A trio leader sends only alerts
            // that Raft has committed. If its commits are stuck, people must still hear of
            // failures, so it handles alerts like a node without a trio leader.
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

        // The trio leader decodes a proposed intent while the other nodes store it, so that the
        // plan can start sooner after the commit. Decoding can take tens of milliseconds, so it
        // waits for a step that has no effects to delay.
        if self.effects.is_empty()
            && let Some(leader) = self.trio_leader.as_mut()
        {
            leader.records.decode_intent();
        }

        std::mem::take(&mut self.effects)
    }

    /// Tells the controller when [`Self::step`] has returned, because it reads no clock itself. If
    /// the step spent long on planning, the trio leader pauses its decisions, so that other events
    /// get their turn. The simulator, whose steps take no time, need not call this.
    pub fn step_ended(&mut self, at: Timestamp) {
        if let Some(leader) = &mut self.trio_leader {
            leader.pause_after_planning(at);
        }
    }

    /// Returns the replicated state, for Raft snapshots and for the store.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the last audit record that each node has stored on disk. Nodes without a recent
    /// report are left out.
    pub fn stored_heads(&self, now: Timestamp) -> BTreeMap<NodeId, ChainHead> {
        self.observations.stored_heads(now)
    }

    #[cfg(test)]
    pub(super) fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    /// Returns a function that decodes a large audit record, if this committed Raft entry is the
    /// last chunk of one. Returns `None` if the trio leader has already decoded its proposed
    /// intent.
    ///
    /// Decoding would block the event loop. So the driver runs the function on another thread, and
    /// passes the result as [`Event::Decoded`] before it passes the entry.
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

    /// Replaces the replicated state with a Raft snapshot from another node. Returns the effects
    /// that the driver has to carry out.
    ///
    /// A node that needs a snapshot is no longer the trio leader. Operators who still wait for it
    /// are told that the outcome of their requests is unknown.
    pub fn install_state(&mut self, state: State) -> Vec<Effect> {
        self.stop_leading();
        if let NodeRole::Leader(term) = self.role {
            self.role = NodeRole::Leaderless(term);
        }

        // Forget Kafka's late responses to fast failovers. The audit records that the snapshot
        // skips may have ended such a request and opened an equal one, which an old response must
        // not end.
        self.observations.node_records.drop_all_responses();
        // Forget which plans lack a review, because the skipped audit records may contain the
        // reviews.
        self.observations.unreviewed.plans.clear();

        self.state = state;
        self.use_changed_settings();
        std::mem::take(&mut self.effects)
    }

    /// Returns the ID of this node in the trio.
    pub fn me(&self) -> NodeId {
        self.options.me
    }

    /// Returns the mode that applies now: whether Tanist only observes, asks for approval, or acts
    /// by itself.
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

    /// Returns how many audit records, operators and reviews the trio leader holds in memory. All
    /// counts are zero on other nodes.
    pub fn backlog(&self) -> Backlog {
        self.trio_leader
            .as_ref()
            .map_or_else(Backlog::default, TrioLeader::backlog)
    }

    /// Splits the controller into the context that all phases of a step use, and the state of the
    /// trio leader. The latter is `None` on other nodes.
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

    /// Calls `observe` with the trio leader's state, if this node is the trio leader. On other
    /// nodes, does nothing and returns `Changed::Nothing`.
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

    /// Takes in one event. Returns what it has changed, which selects the phases that
    /// [`Self::step`] runs next.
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

        let tracker = &mut self.observations.tracker;
        tracker.note_remedies(now.at, self.state.tried_remedies());
        let update = tracker.tick(now.at);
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
            // The trio leader has asked for this metadata because a decision lacks it, for example
            // to tell a crash from a controlled shutdown.
            Fact::ClusterMetadata(_) if leader.awaits_metadata() => Changed::Decision,
            _ => Changed::Nothing,
        });

        change.max(leader_change)
    }

    /// Requests the extra probes that the tracker asks for. Returns whether the other nodes need a
    /// new report at once.
    fn apply_tracker_update(&mut self, update: TrackerUpdate) -> Changed {
        // The tracker asks for log end offsets to see whether clients still write to an unreachable
        // broker. Only the trio leader needs them. The other nodes skip these probes, because the
        // remaining brokers are busy with the failover.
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

    /// Sends this node's view of the brokers to both other nodes, and not only to the trio leader.
    /// Each of them can then take over as the trio leader, or answer `tanist status`.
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

    /// Applies a committed Raft entry to the replicated state. The entry is an audit record, or one
    /// chunk of a large one.
    fn apply_committed(&mut self, now: Now, index: RaftIndex, entry: &[u8]) -> Changed {
        let records = self.trio_leader.as_mut().map(|leader| &mut leader.records);
        let decoded = self.decoded.take().map(|record| *record);
        let applied = self.state.apply_predecoded(index, entry, |bytes| {
            decoded.or_else(|| records?.take_decoded_intent(bytes))
        });

        match applied {
            Ok(Some((committed, impossible))) => {
                // The audit record asks for an impossible transition of a broker's status, which is
                // a bug. Report it, but keep running. All nodes apply the record in the same way,
                // so all would stop at it, also after each restart, and no broker would get a
                // failover.
                if let Some(impossible) = impossible {
                    self.effects.push(Effect::ReportBug(impossible.to_string()));
                }
                self.record_committed(now, committed)
            }
            Ok(None) => Changed::Nothing,
            // The entry repeats a chunk of a large audit record, or continues a record whose trio
            // leader was replaced. Skipping it is safe, because every node skips it.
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
            // This node cannot apply the entry, but nodes of another release may. If this node
            // skipped it, its state would differ from theirs, and as the trio leader it could
            // decide differently (invariant 1). So the node stops.
            Err(error) => {
                self.effects.push(Effect::Stop(error.to_string()));
                Changed::Nothing
            }
        }
    }

    /// Handles an audit record that was just applied to the state: updates this node's
    /// observations, asks the driver to store the record, and passes it to the trio leader.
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
            self.read_changed_topics(&record);
        }

        self.log_alert(&record);
        self.lead(now, |leader, context| {
            leader.record_committed(context, head, &record)
        })
    }

    /// Reads the settings of the topics that a change has just altered, so that each node's answers
    /// show the new values.
    fn read_changed_topics(&mut self, record: &AuditRecord) {
        let Body::Change(ChangeRecord::StatusChanged {
            status: ChangeStatus::Done,
            ..
        }) = record.body
        else {
            return;
        };

        let change = record
            .incident
            .and_then(|id| self.state.changes.get(&ChangeId(id)));
        let topics = change.map(|change| change.plan.topics_with_new_settings());
        if let Some(topics) = topics.filter(|topics| !topics.is_empty()) {
            self.effects
                .push(Effect::Probe(ProbeRequest::TopicSettings(topics)));
        }
    }

    /// Writes a log line if the audit record raises or ends an alert. Every node does so, because
    /// the trio leader that wrote the record may be down.
    ///
    /// A node that knows no trio leader logs nothing. After a start, it only replays audit records
    /// from its own disk, and has logged their alerts before.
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
                let leaderless_for = self
                    .has_known_a_trio_leader
                    .then(|| now.at.since(self.trio_leader_lost_at));
                self.has_known_a_trio_leader = true;

                let unrecorded = self.trio_leader_lost_at.since(self.last_record_seen_at);
                let (mut context, _) = self.parts(now);
                self.trio_leader = Some(TrioLeader::new(
                    &mut context,
                    term,
                    leaderless_for,
                    unrecorded,
                ));
            }
            NodeRole::Follower { .. } => self.has_known_a_trio_leader = true,
            NodeRole::Leaderless(_) => {}
        }

        Changed::RunningPlan
    }

    /// Drops the state of the trio leader, if this node has it. Tells waiting operators that their
    /// requests may or may not be committed.
    ///
    /// A running plan is dropped too, even between two steps, because its intent allows requests to
    /// Kafka only in its own Raft term (invariant 2). Kafka may then have carried out only a part
    /// of the plan. The intent stays in the replicated state, so the next trio leader reads back
    /// what was done and decides again (invariant 10).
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

    /// Handles an operator's request. Any node answers a question such as `tanist status`. A
    /// command is queued if this node is the trio leader. Other nodes answer it with the ID of the
    /// trio leader, or say that there is no majority.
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
            // On a node that is not the trio leader, `log_time` is the time of the last audit
            // record. Add the time since that record arrived, so that the answer is as of now.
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
                    last: context.state.head.index,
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
                // The audit log and the monitor answer all other requests. Such a request reaches
                // the controller only while the part that should answer it is not ready.
                (AnsweredBy::AuditLog, _) => {
                    OperatorResponse::Refused(RequestRefusal::AuditRebuilding)
                }
                _ => OperatorResponse::Refused(RequestRefusal::NoMetadata),
            },
        };

        context.answer(sender, answer);
        Changed::Nothing
    }

    /// Handles the result of a planning job, which another thread has run for `request`. A preview,
    /// advice or a dry run is answered at once. A change that should be carried out is queued with
    /// its plan, if this node is the trio leader.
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

/// Returns the answer to a command that only the trio leader can carry out. It names the trio
/// leader or, if this node follows none, the nodes that are still reachable.
fn not_leading(context: &StepContext<'_>, role: NodeRole) -> OperatorResponse {
    match role {
        NodeRole::Follower { leader, .. } => OperatorResponse::NotTrioLeader { leader },
        NodeRole::Leader(term) | NodeRole::Leaderless(term) => {
            let nodes: BTreeSet<NodeId> = context.reachable_nodes().collect();
            OperatorResponse::NoQuorum {
                term,
                reachable_nodes: nodes.into_iter().collect(),
            }
        }
    }
}
