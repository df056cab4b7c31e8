//! Plays commands on a simulated world and returns their output.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::checks::Violation;
use crate::clock::TRUE_RATE;
use crate::kafka::fault::Listener;
use crate::kafka::protocol::{
    Acks, ClusterRequest, NewTopic, Reassignment, ReplicaAssignment, ReplicaSelection,
    ReplicationFactorChange, Request, ThrottleRates, ThrottledReplicas,
};
use crate::kafka::spec::Traffic;
use crate::never_worse::Difference;
use crate::world::{NodeFaultError, TimelineEvent, World};
use tanist_controller::event::PauseFile;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{NodeId, PartitionId, RecordIndex, TopicId};
use tanist_model::basics::input::{DigestPrefix, Reason, TopicName};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::recovery::RecoveryScope;
use tanist_model::change::request::{ChangeCommand, ChangeRequest, PartitionCount};
use tanist_model::failover::decision::DecidedAction;
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::operator::request::RequestBody;
use tanist_text::render::formatting::{count_text, join_and};
use tanist_text::render::{ReadFrom, Style, add_leadership, answer, why};

use super::command::{
    ChangeAction, Command, Expectation, ExternalChange, Moment, NodeAction, OperatorAction, Span,
};
use super::parse_commands::parse_question;
use super::settings::WorldSettings;
use super::timeline::{CommandOutput, Timeline};
use super::topic::{PartitionName, TopicChoice, TopicSettings};

/// How often `must converge` checks whether all incidents have ended.
const CONVERGE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// While `must converge` waits, a simulated person runs the commands that open tickets ask for.
/// This is the time between two such attempts.
const TICKET_INTERVAL: Duration = Duration::from_mins(6);

/// How long a command such as `until plan` waits for its event. This must be enough for a failback,
/// which begins after five minutes.
const MOMENT_TIMEOUT: Duration = Duration::from_mins(10);

/// How long to wait for the effect of a request before the next command.
const REQUEST_TIME: Duration = Duration::from_millis(200);

/// The time that the active controller needs to execute a request of another tool. It is too short
/// for a Tanist node to react to the change.
const EXECUTION_TIME: Duration = Duration::from_millis(10);

const NO_CONTROLLER: &str = "no controller is active";
const NO_SUCH_INCIDENT: &str = "Tanist has not opened this incident";

/// Plays commands one by one on a simulated world, and collects their failures.
#[derive(Default)]
pub struct Player {
    world: Option<World>,
    start: Timestamp,
    violation: Option<Violation>,
    failures: Vec<String>,
    muted: Option<String>,
    /// Commands and when they ended. Only recorded if outages are measured.
    history: Option<Vec<(Command, Timestamp)>>,
    timeline: Timeline,
    /// All committed audit records. `ask` answers questions about the past from them.
    records: Vec<(RecordIndex, AuditRecord)>,
    /// Tanist's answer to the last question or request. `None` if there was no request yet, or if
    /// the last one got no answer.
    last_answer: Option<OperatorResponse>,
}

impl Player {
    /// Returns a player that measures outages and records the commands.
    pub fn with_measurement() -> Self {
        Self {
            history: Some(Vec::new()),
            ..Self::default()
        }
    }

    /// Plays the faults in `history` again without Tanist, and returns the player at the end of
    /// that run. Each command takes as long as it did with Tanist.
    pub(super) fn with_kafka_alone(history: &[(Command, Timestamp)]) -> Self {
        let mut player = Self::with_measurement();
        for (command, ended_at) in history {
            player.replay_faults(command, *ended_at);
        }
        player
    }

    fn compare_with_kafka_alone(&mut self, world: &World) -> Option<String> {
        let alone = Self::with_kafka_alone(self.history());
        let (Some(with_tanist), Some(kafka_alone)) = (
            world.experience(),
            alone.world().and_then(World::experience),
        ) else {
            return Some(self.note_failure("outages are not measured in this run".to_owned()));
        };

        let harm = Difference::between(with_tanist, kafka_alone).harm();
        harm.and_then(|description| self.note_violation(world.fail("S16", description)))
            .or_else(|| self.compare_gains(world, &alone))
            .or(Some("yes".to_owned()))
    }

    /// Tanist reports how long an outage would have lasted with Kafka alone. If it has made such
    /// claims, this plays the run again without Tanist, and checks that they do not exaggerate.
    pub(crate) fn check_gains(&mut self) {
        let Some(world) = self.world.take() else {
            return;
        };

        if world
            .claims()
            .is_some_and(|(claims, real)| claims.has_gain(real))
        {
            let alone = Self::with_kafka_alone(self.history());
            self.compare_gains(&world, &alone);
        }
        self.world = Some(world);
    }

    fn compare_gains(&mut self, world: &World, alone: &Self) -> Option<String> {
        let (claims, real) = world.claims()?;
        let (_, alone) = alone.world()?.claims()?;
        self.note_wrong_claim(world, claims.wrong_gain(real, alone.refusals)?)
    }

    /// Plays a command, and then checks the outages that Tanist reports.
    fn execute_and_check(&mut self, world: &mut World, command: &Command) -> Option<String> {
        let since = world.now();
        let answer = self.execute(world, command);
        let wrong = world
            .claims()
            .and_then(|(claims, real)| claims.wrong_outage(real, since));
        wrong
            .and_then(|description| self.note_wrong_claim(world, description))
            .or(answer)
    }

    fn note_wrong_claim(&mut self, world: &World, description: String) -> Option<String> {
        if self.violation.is_some() {
            return None;
        }
        self.note_violation(world.fail("S17", description))
    }

    /// Returns the commands and when they ended. Empty unless outages are measured.
    pub(super) fn history(&self) -> &[(Command, Timestamp)] {
        self.history.as_deref().unwrap_or_default()
    }

    /// Adds a command that has just ended to the history, from which the run is repeated with Kafka
    /// alone.
    ///
    /// Some faults begin when Tanist sends a fast failover, which never happens with Kafka alone.
    /// Such a fault is added as a command of its own, so that it begins at the same time in both
    /// runs.
    fn record_command(&mut self, command: &Command, world: &mut World) {
        let Some(history) = self.history.as_mut() else {
            return;
        };
        let mut current = command.clone();
        for (at, fault) in world.take_triggered_faults() {
            history.push((current, at));
            current = Command::Inflict(fault);
        }
        history.push((current, world.now()));
    }

    /// Plays one command and returns the lines of its output. A `world` command starts a new world.
    pub fn play(&mut self, command: &Command) -> Vec<String> {
        let output = self.output_of(command);
        or_nothing_happens(self.timeline.lines(&output))
    }

    pub(super) fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// Like [`Self::play`], but returns the events themselves instead of lines of text.
    pub(super) fn output_of(&mut self, command: &Command) -> CommandOutput {
        if let Command::World(setting) = command {
            let mut world = self.start_world(setting);
            world.add_cluster_changes_to_timeline();
            world.allow_questions();
            self.start = world.now();
            self.timeline = Timeline::new(setting, world.kafka());
            self.record_command(command, &mut world);
            self.world = Some(world);
            let cluster = setting.describe_cluster();
            return CommandOutput::only_answer(format!(
                "{cluster}, all in sync; three nodes start"
            ));
        }

        if self.violation.is_some()
            && !matches!(command, Command::Expect(Expectation::Violation(_)))
        {
            return CommandOutput::only_answer("not run: an invariant has been violated");
        }

        let Some(mut world) = self.world.take() else {
            return CommandOutput::only_answer("there is no world yet: start with `world`");
        };

        let answer = self.execute_and_check(&mut world, command);
        self.record_command(command, &mut world);
        let output = self.take_output(&mut world, answer);
        self.world = Some(world);
        output
    }

    /// Lets time pass and returns the new output. Does nothing without a world or after a
    /// violation.
    pub fn advance(&mut self, span: Duration) -> Vec<String> {
        let Some(mut world) = self.world.take_if(|_| self.violation.is_none()) else {
            return Vec::new();
        };
        let answer = self.execute(&mut world, &Command::Run(span));
        let output = self.take_output(&mut world, answer);
        self.world = Some(world);
        self.timeline.lines(&output)
    }

    /// Stops the check with this number, such as `S10`, from reporting violations. Must be called
    /// before the world is created.
    pub fn mute(&mut self, number: &str) {
        self.muted = Some(number.to_owned());
    }

    fn start_world(&self, setting: &WorldSettings) -> World {
        let mut world = World::new(&setting.world_setup());
        world.enforcement.muted.clone_from(&self.muted);
        world.enforcement.counts_rates = setting.counts_rates;
        if self.history.is_some() {
            world.measure_outages();
        }
        world
    }

    fn take_events(&mut self, world: &mut World) -> Vec<(Timestamp, TimelineEvent)> {
        let events = world.take_timeline();
        for (_, event) in &events {
            if let TimelineEvent::RecordCommitted(_, record) = event {
                self.timeline.note(record);
            }
        }
        events
    }

    fn take_output(&mut self, world: &mut World, answer: Option<String>) -> CommandOutput {
        let mut events = Vec::new();
        for (at, event) in self.take_events(world) {
            if let TimelineEvent::RecordCommitted(index, record) = &event {
                self.records.push((*index, record.as_ref().clone()));
            }
            events.push((at.since(self.start), event));
        }

        CommandOutput { events, answer }
    }

    /// Plays a command and returns the events. After `must converge`, an open plan or incident is a
    /// violation.
    pub fn run(&mut self, command: &Command) -> Vec<(Timestamp, TimelineEvent)> {
        if let Command::World(setting) = command {
            let mut world = self.start_world(setting);
            self.record_command(command, &mut world);
            self.world = Some(world);
            return Vec::new();
        }

        let Some(mut world) = self.world.take() else {
            return Vec::new();
        };

        let _ = self.execute_and_check(&mut world, command);
        self.record_command(command, &mut world);
        if let (Command::Converge(_), None, Some(unfinished)) =
            (command, &self.violation, world.unfinished())
        {
            self.violation = Some(unfinished);
        }

        let events = self.take_events(&mut world);
        self.world = Some(world);
        events
    }

    /// Plays faults, traffic and changes of other tools, and lets time pass until `until`. Skips
    /// operator requests and expectations.
    fn replay_faults(&mut self, command: &Command, until: Timestamp) {
        if let Command::World(setting) = command {
            let mut world = self.start_world(&WorldSettings {
                operator_interval: None,
                ..(**setting).clone()
            });
            for node in [1, 2, 3].map(NodeId) {
                // This cannot fail, because all nodes of a new world are running.
                let _ = world.crash(node);
            }
            self.world = Some(world);
            return;
        }

        let Some(mut world) = self.world.take() else {
            return;
        };
        if let Command::Inflict(_)
        | Command::Heal(_)
        | Command::Traffic(..)
        | Command::ExternalChange(_) = command
        {
            // Impossible commands were reported when the scenario was played first.
            let _ = self.execute(&mut world, command);
        }
        while world.now() < until {
            // Continue even if a check reports a violation: only the simulated Kafka matters here.
            let _ = world.run_for(until.since(world.now()));
        }

        self.world = Some(world);
    }

    /// Returns the broken invariant that has stopped the run, if any.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Returns the messages of failed commands and expectations, oldest first.
    pub fn failures(&self) -> &[String] {
        &self.failures
    }

    /// Returns the world, or `None` before the `world` command.
    pub fn world(&self) -> Option<&World> {
        self.world.as_ref()
    }

    /// Returns the world for direct changes, or `None` before the `world` command.
    pub fn world_mut(&mut self) -> Option<&mut World> {
        self.world.as_mut()
    }

    /// Returns all committed audit records, oldest first.
    pub fn records(&self) -> &[(RecordIndex, AuditRecord)] {
        &self.records
    }

    fn execute(&mut self, world: &mut World, command: &Command) -> Option<String> {
        match command {
            Command::World(_) => None,
            Command::Run(span) => self.note_violation(world.run_for(*span)),
            Command::Until(span) => {
                let end = self.start.plus(*span);
                self.note_violation(world.run_for(end.since(world.now())))
            }
            Command::UntilNext(moment) => {
                match world.run_until_event(|event| is_moment(*moment, event), MOMENT_TIMEOUT) {
                    Ok(true) => None,
                    Ok(false) => Some(self.note_failure(format!(
                        "there is no {moment} within {}",
                        Span(MOMENT_TIMEOUT)
                    ))),
                    Err(violation) => self.note_violation(Err(violation)),
                }
            }
            Command::Inflict(fault) => Some(match world.inflict(fault) {
                Ok(()) => format!("begins: {fault}"),
                Err(error) => self.note_failure(error.to_string()),
            }),
            Command::Heal(fault) => Some(match world.heal(fault) {
                Ok(()) => format!("ends: {fault}"),
                Err(error) => self.note_failure(error.to_string()),
            }),
            Command::Traffic(topic, traffic) => Some(set_traffic(world, topic.as_ref(), *traffic)),
            Command::Node(node, what) => self.node_action(world, *node, *what),
            Command::Link(from, to, fault) => {
                world.set_link_fault(*from, *to, *fault);
                Some(format!("the link from {from} to {to} has changed"))
            }
            Command::Operator { by, via, action } => self.operator_action(world, by, *via, action),
            Command::Ask(question) => {
                let Some(request) = self.request_for(question) else {
                    return Some(self.note_failure(NO_SUCH_INCIDENT.to_owned()));
                };
                self.last_answer = self.ask(world, &request);
                Some(
                    self.last_answer
                        .as_ref()
                        .map_or_else(|| "no answer".to_owned(), shown),
                )
            }
            Command::ExternalChange(what) => self.external_change(world, what),
            Command::Expect(what) => self.check_expectation(world, what),
            Command::Converge(span) => self.converge(world, *span),
        }
    }

    fn note_violation(&mut self, ran: Result<(), Violation>) -> Option<String> {
        let violation = ran.err()?;
        let text = format!("violation {violation}");
        self.violation = Some(violation);
        Some(text)
    }

    fn note_failure(&mut self, message: String) -> String {
        self.failures.push(message.clone());
        format!("no: {message}")
    }

    fn node_action(&mut self, world: &mut World, node: NodeId, what: NodeAction) -> Option<String> {
        let done: Result<&str, NodeFaultError> = match what {
            NodeAction::Crash => world.crash(node).map(|()| "is dead"),
            NodeAction::Restart => world.start(node).map(|()| "starts"),
            NodeAction::Suspend => world.suspend_process(node).map(|()| "is suspended"),
            NodeAction::Continue => {
                let ran = world.continue_process(node);
                if ran.is_err() {
                    return self.note_violation(ran);
                }
                Ok("continues")
            }
            NodeAction::Disk(fault) => {
                let message = if fault.is_some() {
                    "has a disk fault"
                } else {
                    "has a healthy disk again"
                };
                world.set_disk_fault(node, fault).map(|()| message)
            }
            NodeAction::Slow(each) => {
                world.set_processing_delay(node, each);
                Ok(if each.is_zero() {
                    "runs at normal speed again"
                } else {
                    "runs slowly"
                })
            }
            NodeAction::ClockRate(permille) => {
                world.set_clock_rate(node, permille.saturating_mul(TRUE_RATE / 1000));
                Ok("has a different clock rate")
            }
            NodeAction::WallClockJump(by) => {
                world.shift_wall_clock(node, by);
                Ok("has a different wall-clock time")
            }
            NodeAction::Isolate(cut) => {
                world.set_isolation(node, cut);
                Ok(if cut == crate::net::Cut::Yes {
                    "is cut off from the others"
                } else {
                    "is connected again"
                })
            }
            NodeAction::PauseFile(file) => {
                world.set_pause_file(node, file);
                Ok(match file {
                    PauseFile::Present => "has a pause file",
                    PauseFile::Unreadable => "has a pause file that cannot be read",
                    PauseFile::Absent => "has no pause file",
                })
            }
        };

        Some(match done {
            Ok(words) => format!("{node} {words}"),
            Err(error) => self.note_failure(error.to_string()),
        })
    }

    fn operator_action(
        &mut self,
        world: &mut World,
        by: &str,
        via: NodeId,
        action: &OperatorAction,
    ) -> Option<String> {
        let Ok(reason) = "because a scenario says so".parse::<Reason>() else {
            return None;
        };

        let body = match action {
            OperatorAction::Pause => RequestBody::Pause { reason },
            OperatorAction::Resume => RequestBody::Resume,
            OperatorAction::BeginMaintenance(broker, lasts) => RequestBody::BeginMaintenance {
                brokers: [*broker].into(),
                lasts: *lasts,
                reason,
            },
            OperatorAction::EndMaintenance(broker) => RequestBody::EndMaintenance {
                brokers: [*broker].into(),
            },
            OperatorAction::Undo(name) => {
                let id = self.timeline.with_ids(name);
                let Some(incident) = id.and_then(|id| id.parse().ok()) else {
                    return Some(self.note_failure(NO_SUCH_INCIDENT.to_owned()));
                };
                RequestBody::Undo { incident }
            }
            OperatorAction::Change(action) => match change_command(world, action, reason) {
                Some(command) => RequestBody::Change(command),
                None => return Some(self.note_failure("there is no change".to_owned())),
            },
            OperatorAction::Approve | OperatorAction::Reject => {
                let Some(digest) = newest_pending_approval(world) else {
                    return Some(self.note_failure("no plan waits for approval".to_owned()));
                };
                if *action == OperatorAction::Approve {
                    RequestBody::Approve {
                        digest,
                        reason: None,
                    }
                } else {
                    RequestBody::Reject { digest, reason }
                }
            }
        };

        let ticket = world.send_operator_request(via, by, body);
        let ran = world.run_for(REQUEST_TIME);
        self.last_answer = world.take_answer(ticket);
        self.note_violation(ran)
    }

    /// Returns the request for a question, or `None` if it names an incident that does not exist.
    fn request_for(&self, question: &str) -> Option<RequestBody> {
        let question = self.timeline.with_ids(question)?;
        parse_question(&question.split_whitespace().collect::<Vec<_>>())
    }

    /// Answers a question as the command line does. Returns `None` if no node answers in time.
    fn ask(&mut self, world: &mut World, request: &RequestBody) -> Option<OperatorResponse> {
        if let RequestBody::Why { question } = request {
            let monitor = world.leader().and_then(|leader| world.monitor(leader));
            let metadata = monitor
                .as_ref()
                .and_then(|monitor| monitor.with(|monitor| monitor.readings().metadata().cloned()));
            let mut explanation = why(
                question,
                &self.records,
                ReadFrom::START,
                metadata.as_ref(),
                DEFAULT_SESSION_TIMEOUT,
            );
            if let Some(monitor) = &monitor {
                monitor.with(|monitor| monitor.add_present_leaders(question, &mut explanation));
            }

            if let Some(broker) = question.only_broker()
                && let Some(view) =
                    monitor.and_then(|monitor| monitor.with(|monitor| monitor.leadership(broker)))
                && let Some(state) = world.leader().and_then(|leader| world.state_of(leader))
            {
                let failed = state
                    .incidents
                    .values()
                    .map(|incident| incident.broker)
                    .collect();
                add_leadership(
                    &mut explanation,
                    &view,
                    &failed,
                    &state.maintenance,
                    &state.demotions,
                );
            }

            return Some(OperatorResponse::Explained(Box::new(explanation)));
        }

        let leader = world.leader().unwrap_or(NodeId(1));
        let ticket = world.send_operator_request(leader, "olga", request.clone());
        self.violation = self.violation.take().or(world.run_for(REQUEST_TIME).err());
        world.take_answer(ticket)
    }

    /// Returns whether the last answer contains a text, wherever its lines break. `None` if there
    /// is no answer, or if the text names an incident that does not exist.
    fn last_answer_says(&self, text: &str) -> Option<bool> {
        let said = answer(self.last_answer.as_ref()?, Style::plain(u16::MAX));
        let words: Vec<&str> = said.split_whitespace().collect();
        Some(words.join(" ").contains(&self.timeline.with_ids(text)?))
    }

    fn external_change(&mut self, world: &mut World, what: &ExternalChange) -> Option<String> {
        let requests = match what {
            ExternalChange::Reassign(partition, brokers) => {
                let partition = partition_id(world, partition);
                let reassignments = vec![Reassignment {
                    partition,
                    replicas: Some(brokers.clone()),
                }];
                vec![
                    Request::Reassign {
                        reassignments,
                        factor_change: ReplicationFactorChange::Allowed,
                    }
                    .into(),
                ]
            }
            ExternalChange::Elect(kind) => {
                let partitions = world.kafka().truth().partitions().collect();
                vec![
                    Request::ElectLeaders {
                        kind: *kind,
                        partitions,
                    }
                    .into(),
                ]
            }
            ExternalChange::Create(topic) => return self.create_topic(world, topic),
            ExternalChange::Delete(topic) => {
                vec![ClusterRequest::DeleteTopic(topic_id(world, topic))]
            }
            ExternalChange::Throttle(per_s) => throttle_requests(world, *per_s),
            ExternalChange::Unregister(broker) => vec![Request::UnregisterBroker(*broker).into()],
            ExternalChange::MinIsr(topic, min_isr) => vec![ClusterRequest::SetMinIsr {
                topic: topic_id(world, topic),
                min_isr: *min_isr,
            }],
        };

        let Some(active) = world.kafka().truth().active_controller() else {
            return Some(self.note_failure(NO_CONTROLLER.to_owned()));
        };

        world.send_external_requests(active, requests);
        self.note_violation(world.run_for(REQUEST_TIME))
    }

    fn create_topic(&mut self, world: &mut World, topic: &TopicSettings) -> Option<String> {
        let Some(active) = world.kafka().truth().active_controller() else {
            return Some(self.note_failure(NO_CONTROLLER.to_owned()));
        };

        let repeated = topic.repetitions().map(|repeated| repeated.name);
        let names: BTreeSet<String> = repeated.chain([topic.name.clone()]).collect();
        if let Some((_, name)) = world
            .kafka()
            .truth()
            .topics()
            .find(|(_, name)| names.contains(*name))
        {
            return Some(self.note_failure(format!("the topic {name} exists already")));
        }

        for name in &names {
            let request = ClusterRequest::CreateTopic(NewTopic {
                name: name.clone(),
                assignment: ReplicaAssignment::RoundRobin {
                    partitions: topic.partitions,
                    factor: topic.replication,
                },
                min_isr: topic.min_isr,
            });
            world.send_external_requests(active, vec![request]);
        }
        if let Some(violation) = self.note_violation(world.run_for(EXECUTION_TIME)) {
            return Some(violation);
        }

        let created: BTreeMap<TopicId, String> = world
            .kafka()
            .truth()
            .topics()
            .filter(|(_, name)| names.contains(*name))
            .map(|(id, name)| (id, name.to_owned()))
            .collect();
        if created.len() < names.len() {
            return Some(self.note_failure(format!(
                "Kafka has not created {}: it needs a working controller, and enough brokers",
                topic.name
            )));
        }

        world.note_initial_orders(&created.keys().copied().collect());
        for id in created.keys() {
            world.set_traffic(*id, topic.traffic);
        }
        self.timeline.add_topics(created);

        let ran = world.run_for(REQUEST_TIME.saturating_sub(EXECUTION_TIME));
        self.note_violation(ran)
            .or(Some(format!("Kafka has created {}", topic.describe())))
    }

    fn check_expectation(&mut self, world: &World, what: &Expectation) -> Option<String> {
        let truth = world.kafka().truth();
        let holds = match what {
            Expectation::LeadsNothing(broker) => !truth.leads(*broker),
            Expectation::LedBy(partition, broker) => {
                truth.leader(partition_id(world, partition)) == Some(*broker)
            }
            Expectation::AllServe => truth
                .partitions()
                .all(|id| truth.accepts_writes(id, Acks::All, Listener::Clients)),
            Expectation::BusyServe => truth
                .partitions()
                .filter(|id| truth.is_written(*id))
                .all(|id| truth.accepts_writes(id, Acks::All, Listener::Clients)),
            Expectation::Blocked(partition) => {
                !truth.accepts_writes(partition_id(world, partition), Acks::All, Listener::Clients)
            }
            Expectation::NothingLost => world.nothing_lost(),
            Expectation::NothingSent => world.statistics().change_requests == 0,
            Expectation::NeverWorse => return self.compare_with_kafka_alone(world),
            Expectation::HasTrioLeader => world.leader().is_some(),
            Expectation::AlertLevel(level) => world.alert_level() == *level,
            Expectation::AlertCount(count) => world.alert_count() == *count,
            Expectation::NoIncident => !self.timeline.has_incidents(),
            Expectation::AnswerSays(text) => self.last_answer_says(text) == Some(true),
            Expectation::AnswerLacks(text) => self.last_answer_says(text) == Some(false),
            Expectation::Violation(number) => self
                .violation
                .as_ref()
                .is_some_and(|violation| violation.invariant == number.as_str()),
        };

        if !holds {
            return Some(self.note_failure(format!("expected {what}")));
        }

        // Kafka may lose `acks=1` records, so `nothing lost` still holds. Name the number of these
        // records, because a plain "yes" would hide the loss.
        let lost_acks_one = truth.lost_unreplicated();
        if *what == Expectation::NothingLost && lost_acks_one > 0 {
            return Some(format!(
                "yes, except for {}",
                count_text(lost_acks_one, "acks=1 record")
            ));
        }

        Some("yes".to_owned())
    }

    fn converge(&mut self, world: &mut World, within: Duration) -> Option<String> {
        let began = world.now();
        let mut last = None;
        let mut looked_at_tickets = began;
        while world.now().since(began) < within {
            if world.now().since(looked_at_tickets) >= TICKET_INTERVAL {
                looked_at_tickets = world.now();
                repeat_failed_failback(world);
                repeat_rejected_return(world);
            }

            if let Some(answer) = self.note_violation(world.run_for(CONVERGE_POLL_INTERVAL)) {
                return Some(answer);
            }

            last = world.unfinished();
            if last.is_none() {
                let took = world.now().since(began).as_secs();
                return Some(format!("all plans and incidents have ended after {took}s"));
            }
        }

        let reason = last.map_or_else(
            || "the time limit is zero".to_owned(),
            |violation| violation.description.clone(),
        );
        Some(self.note_failure(format!("not ended within {}s: {reason}", within.as_secs())))
    }
}

/// Returns the line "nothing happens" if a command has no output. In a scenario's file, a blank
/// line would end the command's block.
pub(super) fn or_nothing_happens(mut lines: Vec<String>) -> Vec<String> {
    if lines.is_empty() {
        lines.push("nothing happens".to_owned());
    }
    lines
}

/// Replaces the traffic of a topic, or of all topics for `None`, and returns the output.
fn set_traffic(world: &mut World, topic: Option<&TopicChoice>, traffic: Traffic) -> String {
    let truth = world.kafka().truth();
    let (ids, names): (Vec<TopicId>, Vec<String>) = truth
        .topics()
        .filter(|(_, name)| topic.is_none_or(|topic| topic.matches(name)))
        .map(|(id, name)| (id, name.to_owned()))
        .unzip();
    for id in ids {
        world.set_traffic(id, traffic);
    }

    let names = join_and(names);
    if traffic == Traffic::default() {
        format!("clients stop writing to {names}")
    } else if traffic.bursts.is_some() {
        format!("clients write to {names} in bursts")
    } else {
        format!("clients write to {names} steadily")
    }
}

fn is_moment(moment: Moment, event: &TimelineEvent) -> bool {
    match (moment, event) {
        (Moment::Plan, TimelineEvent::RecordCommitted(_, record)) => {
            matches!(
                &record.body,
                Body::Decided(decision) if matches!(decision.verdict, DecidedAction::Act { .. })
            )
        }
        (Moment::Outcome, TimelineEvent::RecordCommitted(_, record)) => {
            matches!(record.body, Body::Outcome(_))
        }
        (Moment::Request, TimelineEvent::ChangeRequestSent(..)) => true,
        _ => false,
    }
}

/// Returns the request for an action, or `None` if its topic or the newest change does not exist.
fn change_command(world: &World, action: &ChangeAction, reason: Reason) -> Option<ChangeCommand> {
    let from_newest = |skipped: usize| {
        let changes = &world.state_of(world.leader()?)?.changes;
        changes.keys().nth_back(skipped).copied()
    };
    let newest = || from_newest(0);
    let request = match action.clone() {
        ChangeAction::Replicas(topic, count) => ChangeRequest::Replicas {
            topic: find_topic(world, &topic)?.1,
            count,
            internal: false,
        },
        ChangeAction::Partitions(topic, total) => ChangeRequest::Partitions {
            topic: find_topic(world, &topic)?.1,
            count: PartitionCount::To(total),
        },
        ChangeAction::Drain(broker) => ChangeRequest::Drain { broker },
        ChangeAction::Return(broker) => ChangeRequest::Return { broker },
        ChangeAction::Demote(broker, lasts) => {
            let end = lasts.map_or(DemotionEnd::OnRequest, |lasts| DemotionEnd::After { lasts });
            ChangeRequest::Demote {
                brokers: [broker].into(),
                end,
            }
        }
        ChangeAction::Promote(broker) => ChangeRequest::Promote {
            brokers: [broker].into(),
        },
        ChangeAction::Balance(what) => ChangeRequest::Balance {
            what,
            bytes_max: None,
        },
        ChangeAction::MinIsr(topic, least) => ChangeRequest::Setting {
            topic: find_topic(world, &topic)?.1,
            name: "min.insync.replicas".to_owned(),
            value: Some(least.to_string()),
            internal: false,
        },
        ChangeAction::Mode(mode) => ChangeRequest::TanistSetting {
            name: "act.mode".to_owned(),
            value: Some(mode.to_string()),
            reason: Some(reason),
        },
        ChangeAction::Recover(broker) => ChangeRequest::Recover {
            scope: broker.map_or(RecoveryScope::All, RecoveryScope::Broker),
        },
        ChangeAction::Undo => ChangeRequest::Undo { change: newest()? },
        ChangeAction::UndoPrevious => ChangeRequest::Undo {
            change: from_newest(1)?,
        },
        ChangeAction::Approve => {
            return Some(ChangeCommand::Approve {
                change: newest()?,
                reason: None,
            });
        }
        ChangeAction::Override => {
            return Some(ChangeCommand::Approve {
                change: newest()?,
                reason: Some(reason),
            });
        }
        ChangeAction::Reject => {
            return Some(ChangeCommand::Reject {
                change: newest()?,
                reason,
            });
        }
        ChangeAction::Pause => {
            return Some(ChangeCommand::Pause {
                change: newest()?,
                reason,
            });
        }
        ChangeAction::Resume => return Some(ChangeCommand::Resume { change: newest()? }),
    };

    Some(ChangeCommand::propose(request))
}

/// Runs `tanist undo` for a broker that is suspected or whose failback was rejected. The ticket
/// about such a broker asks people to do that.
fn repeat_failed_failback(world: &mut World) {
    let Some(leader) = world.leader() else { return };
    let Some(state) = world.state_of(leader) else {
        return;
    };

    let is_suspected = |broker| {
        state
            .brokers
            .get(&broker)
            .is_some_and(|status| !status.suspicions.is_empty())
    };
    let failed = state
        .incidents
        .iter()
        .filter(|(_, incident)| {
            is_suspected(incident.broker)
                || state
                    .repair(incident.broker)
                    .is_some_and(|repair| !repair.rejections.is_empty())
        })
        .map(|(id, _)| *id)
        .min();

    if let Some(incident) = failed {
        world.send_operator_request(leader, "bob", RequestBody::Undo { incident });
    }
}

/// Runs `tanist change return` if the newest change of that kind was rejected. The ticket about
/// lost replicas asks people to do that.
fn repeat_rejected_return(world: &mut World) {
    let Some(leader) = world.leader() else { return };
    let changes = world
        .state_of(leader)
        .into_iter()
        .flat_map(|state| state.changes.values());
    let newest = changes
        .rev()
        .find(|change| matches!(change.plan.request, ChangeRequest::Return { .. }));
    let rejected = newest.filter(|change| matches!(change.status, ChangeStatus::Rejected { .. }));

    if let Some(request) = rejected.map(|change| change.plan.request.clone()) {
        world.send_operator_request(
            leader,
            "bob",
            RequestBody::Change(ChangeCommand::propose(request)),
        );
    }
}

fn newest_pending_approval(world: &World) -> Option<DigestPrefix> {
    let state = world.state_of(world.leader()?)?;
    let (digest, _) = state
        .pending_approvals
        .iter()
        .max_by_key(|(_, pending)| pending.record)?;
    digest.to_string().parse().ok()
}

/// Returns the requests that `kafka-configs` would send to limit replication.
fn throttle_requests(world: &World, per_s: Option<u64>) -> Vec<ClusterRequest> {
    let selection = || {
        if per_s.is_some() {
            ReplicaSelection::All
        } else {
            ReplicaSelection::None
        }
    };
    let rates = ThrottleRates {
        leader_bytes_per_s: per_s,
        follower_bytes_per_s: per_s,
    };

    let brokers = world.kafka().truth().registrations().into_keys();
    let rates = brokers.map(|broker| ClusterRequest::SetThrottleRates { broker, rates });
    let throttled = ThrottledReplicas {
        leader: selection(),
        follower: selection(),
    };
    let truth = world.kafka().truth();
    truth
        .topics()
        .map(|(topic, _)| ClusterRequest::SetThrottledReplicas {
            topic,
            throttled: throttled.clone(),
        })
        .chain(rates)
        .collect()
}

/// Returns an answer without blank lines, because these end the output of a command.
fn shown(response: &OperatorResponse) -> String {
    let text = answer(response, Style::plain(120));
    text.lines()
        .filter(|line| !line.is_empty())
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns the ID and the name of a topic, or `None` if it was deleted.
fn find_topic(world: &World, topic: &TopicChoice) -> Option<(TopicId, TopicName)> {
    let truth = world.kafka().truth();
    let (id, name) = truth.topics().find(|(_, name)| topic.matches(name))?;
    Some((id, name.parse().ok()?))
}

/// Returns the ID of a topic. For a deleted topic, returns one that Kafka does not know.
fn topic_id(world: &World, topic: &TopicChoice) -> TopicId {
    find_topic(world, topic)
        .map(|(id, _)| id)
        .unwrap_or_default()
}

fn partition_id(world: &World, partition: &PartitionName) -> PartitionId {
    PartitionId {
        topic: topic_id(world, &partition.topic),
        number: i32::try_from(partition.number).unwrap_or(i32::MAX),
    }
}
