//! One controller with simulated surroundings: brokers, other nodes and a Raft log. Only the test
//! moves the time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::event::{
    AuditReport, Effect, Event, NodeRole, OperationId, PauseFile, PeerMessage, PeerReport,
    ReadBackResult, StepResult, Unrecorded,
};
use crate::planning::PlanningJob;
use crate::state::State;
use crate::{Controller, ControllerOptions, LlmReview, Now};
use tanist_failover::fixture::offsets_reading;
use tanist_failover::fixture::{PLAIN, parse};
use tanist_failover::policy::Policy;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::{AuditRecord, ChangesDenied};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{
    BrokerId, ClusterId, IncidentId, Listener, NodeId, Offset, PartitionId, Person, RaftIndex,
    RequestId, Term,
};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    ConnectionEvent, Fact, FreshLogEndOffsetsReading, LogDirState, LogDirsReading, LogEndOffset,
    MetadataReading, Observation, OffsetsReading, PingOutcome, ProbeError, ProbeKind, ProbeRequest,
    QuorumReading, ReadScope,
};
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::plan::{Action, PlanDigest, Step};
use tanist_model::failover::review::{NoReview, Review, ReviewAnswer, ReviewBrief};
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};
use tanist_model::operator::notification::Notification;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_review::skipped_review;

/// The broker that fails.
pub(super) const VICTIM: BrokerId = BrokerId(1);

/// The term in which the controller leads.
pub(super) const TERM: Term = Term(3);

/// The second node cannot reach the broker any more. The third one has not noticed it yet.
const REFUSED: &str = "n2 sees b1 refused 50ms sent 5s\nn3 sees b1 late 20ms sent 5s\n\
                       n2 metadata b1 caught-up records 0\nn3 metadata b1 caught-up records 0\n";

/// A step that the controller has sent.
#[derive(Debug, Clone)]
pub(super) struct Sent {
    pub(super) operation: OperationId,
    pub(super) step: Step,
    pub(super) term: Term,
    pub(super) within: Duration,
}

/// A controller, its surroundings, and its effects so far.
pub(super) struct World {
    pub(super) controller: Controller,
    pub(super) metadata: ClusterMetadata,
    /// The cluster as the other nodes see it, in lines of a fixture.
    fixture: &'static str,
    ms: u64,
    poll_due: u64,
    raft: u64,
    /// Entries that are proposed, but not committed yet.
    pub(super) proposed: Vec<Vec<u8>>,
    /// The committed audit records.
    pub(super) records: Vec<AuditRecord>,
    pub(super) sent: Vec<Sent>,
    /// The read-backs without a response.
    pub(super) read_backs: Vec<OperationId>,
    /// The extra pings: which node, which broker.
    pub(super) pinged: Vec<(NodeId, BrokerId)>,
    /// The metadata requests, with attempt number and excluded brokers.
    pub(super) metadata_requests: Vec<(usize, BTreeSet<BrokerId>)>,
    /// The responses with fresh log end offsets that followers have not sent yet. A follower holds
    /// its response back while it is in `late_ends`.
    held_log_end_offsets: Vec<FreshLogEndOffsetsReading>,
    /// The brokers that were asked for a sample of their offsets, and have not responded yet.
    sampled: Vec<BrokerId>,
    /// Whether a step waits for the metadata lag.
    is_lag_wanted: bool,
    /// The extra probes that the controller has requested, except pings and metadata requests.
    pub(super) probes: Vec<ProbeRequest>,
    /// The requests to the language model.
    pub(super) briefs: Vec<(IncidentId, PlanDigest, ReviewBrief)>,
    /// The planning jobs that the controller has requested, and that have not run yet.
    pub(super) planning_jobs: Vec<PlanningJob>,
    /// Whether plans are made only when the test asks for it. Otherwise, they are made at once.
    pub(super) holds_plans: bool,
    /// The answers to operators, with their tickets.
    pub(super) answers: Vec<(u64, OperatorResponse)>,
    /// The lists of alerts for people.
    pub(super) notified: Vec<Option<Vec<Notification>>>,
    /// The logged warnings.
    pub(super) warned: Vec<String>,
    pub(super) stopped: Option<String>,
    /// The brokers that do not respond to this node.
    down: BTreeSet<BrokerId>,
    /// When the log directories of each broker are read again. Each broker has one directory.
    pub(super) log_dirs_due: BTreeMap<BrokerId, u64>,
    pub(super) late_ends: BTreeSet<BrokerId>,
    /// The kinds of infrequent readings that Kafka refuses. Infrequent readings of other kinds get
    /// no response.
    pub(super) refused_readings: Vec<ProbeKind>,
    /// The brokers whose logs get new records.
    pub(super) growing: BTreeSet<BrokerId>,
    /// How many of the sent steps have a response.
    pub(super) responded: usize,
    /// The reports of the other nodes, in lines of a fixture.
    peers: &'static str,
    /// When the other nodes began to send the reports in `peers`.
    peers_since: u64,
    /// The pause files of the other nodes.
    pub(super) files: BTreeMap<NodeId, PauseFile>,
    /// What the other nodes ask the trio leader to record.
    pub(super) unrecorded: BTreeMap<NodeId, Unrecorded>,
    /// The nodes whose reports do not arrive.
    pub(super) silent: BTreeSet<NodeId>,
    pub(super) rebuilt: BTreeSet<NodeId>,
    /// What the other nodes report about their authentication.
    pub(super) authentication_problems: BTreeMap<NodeId, AuthenticationProblems>,
    pub(super) audit: BTreeMap<NodeId, AuditReport>,
    /// Whether changes reach Kafka's active controller.
    pub(super) controller_reachable: bool,
    /// The nodes to which leadership was transferred.
    pub(super) transfers: Vec<NodeId>,
}

fn path() -> Listener {
    Listener("CLIENTS".into())
}

impl World {
    /// Returns the trio leader of a healthy cluster with its first audit records committed.
    pub(super) fn leading(policy: Policy) -> Self {
        Self::leading_of(PLAIN, policy, LlmReview::Off)
    }

    /// Like `leading`, but for the cluster that the fixture `metadata` describes.
    pub(super) fn leading_of(metadata: &'static str, policy: Policy, review: LlmReview) -> Self {
        let mut world = Self::starting(metadata, policy, review);
        world.event(Event::Role(NodeRole::Leader(TERM)));
        world.commit();
        world
    }

    fn starting(seen_metadata: &'static str, policy: Policy, review: LlmReview) -> Self {
        let options = ControllerOptions {
            me: NodeId(1),
            voters: (1..=3).map(NodeId).collect(),
            policy,
            replicas_min: 3,
            listener: path(),
            colocated_brokers: BTreeSet::new(),
            llm_review: review,
            isolate_after: None,
            bootstrap_servers: Vec::new(),
            pause_file: PauseFile::Absent,
        };

        let mut metadata = parse(seen_metadata).0.metadata.as_ref().clone();
        metadata.cluster = ClusterId("calm".to_owned());
        let mut world = Self {
            controller: Controller::new(options, State::default()),
            metadata,
            fixture: seen_metadata,
            ms: 100_000,
            poll_due: 101_000,
            raft: 0,
            proposed: Vec::new(),
            records: Vec::new(),
            sent: Vec::new(),
            read_backs: Vec::new(),
            pinged: Vec::new(),
            metadata_requests: Vec::new(),
            held_log_end_offsets: Vec::new(),
            sampled: Vec::new(),
            is_lag_wanted: false,
            probes: Vec::new(),
            briefs: Vec::new(),
            planning_jobs: Vec::new(),
            holds_plans: false,
            answers: Vec::new(),
            notified: Vec::new(),
            warned: Vec::new(),
            stopped: None,
            down: BTreeSet::new(),
            log_dirs_due: BTreeMap::new(),
            late_ends: BTreeSet::new(),
            refused_readings: vec![
                ProbeKind::Reassignments,
                ProbeKind::TopicSettings,
                ProbeKind::BrokerSettings,
            ],
            growing: BTreeSet::new(),
            responded: 0,
            peers: "",
            peers_since: 0,
            files: BTreeMap::new(),
            unrecorded: BTreeMap::new(),
            silent: BTreeSet::new(),
            rebuilt: BTreeSet::new(),
            authentication_problems: BTreeMap::new(),
            audit: BTreeMap::new(),
            controller_reachable: true,
            transfers: Vec::new(),
        };

        world.poll();
        world.pass(Duration::from_secs(5));
        world
    }

    pub(super) fn now(&self) -> Now {
        Now {
            at: Timestamp(1000 * self.ms),
            wall_ms: self.ms,
        }
    }

    /// Passes an event to the controller, and keeps the effects.
    pub(super) fn event(&mut self, event: Event) {
        let effects = self.controller.step(self.now(), event);
        self.keep(effects);
        if !self.holds_plans {
            self.plan();
        }

        let responses: Vec<_> = self
            .held_log_end_offsets
            .extract_if(.., |response| !self.late_ends.contains(&response.follower))
            .collect();
        for response in responses {
            self.fact(Fact::FreshLogEndOffsets(response));
        }
        while let Some(broker) = self.sampled.pop() {
            let reading = offsets_reading(broker.0, self.now().at, self.log_end_offsets_of(broker));
            self.fact(Fact::Sample(reading));
        }
        if std::mem::take(&mut self.is_lag_wanted) {
            self.metadata_lag();
        }
    }

    fn note_probe(&mut self, probe: ProbeRequest) {
        if let ProbeRequest::FreshLogEndOffsets {
            read,
            follower,
            requests,
        } = &probe
        {
            let mut log_end_offsets = self.log_end_offsets_of(*follower);
            let asked: BTreeSet<_> = requests.iter().flatten().collect();
            log_end_offsets.retain(|id, _| asked.contains(id));
            self.held_log_end_offsets.push(FreshLogEndOffsetsReading {
                read: *read,
                follower: *follower,
                log_end_offsets,
            });
        }
        if let ProbeRequest::Sample(sample) = &probe {
            self.sampled.extend(sample.keys());
        }
        // Before a step, the controller asks for a sample of the log end offsets and then for the
        // quorum. So this request means that a step waits for the metadata lag.
        if matches!(probe, ProbeRequest::Quorum { .. }) && !self.sampled.is_empty() {
            self.is_lag_wanted = true;
        }
        self.probes.push(probe);
    }

    fn log_end_offsets_of(&self, broker: BrokerId) -> BTreeMap<PartitionId, LogEndOffset> {
        let offset = Offset(if self.growing.contains(&broker) {
            self.ms
        } else {
            1000
        });
        let end = |known: &Partition| LogEndOffset {
            offset,
            leader_epoch: Some(known.leader_epoch),
        };

        let partitions = self.metadata.partitions.iter();
        partitions.map(|(id, known)| (*id, end(known))).collect()
    }

    /// Runs the planning jobs that the controller has requested, and passes it the results.
    pub(super) fn plan(&mut self) {
        for job in std::mem::take(&mut self.planning_jobs) {
            self.event(job.run().into());
        }
    }

    fn keep(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Propose(entries) => self.proposed.extend(entries),
                Effect::StoreRecord(kept) => self.records.push(kept.record),
                Effect::Apply {
                    operation,
                    step,
                    term,
                    within,
                } => {
                    self.sent.push(Sent {
                        operation,
                        step: *step,
                        term,
                        within,
                    });
                }
                Effect::ReadBack { operation, .. } => self.read_backs.push(operation),
                Effect::Plan(job) => self.planning_jobs.push(*job),
                Effect::Answer { ticket, answer } => self.answers.push((ticket, *answer)),
                Effect::RequestReview {
                    incident,
                    plan,
                    brief,
                } => self.briefs.push((incident, plan, *brief)),
                Effect::Probe(ProbeRequest::Ping(broker)) => self.pinged.push((NodeId(1), broker)),
                Effect::Send {
                    to,
                    message: PeerMessage::Ping(broker),
                } => self.pinged.push((to, broker)),
                Effect::Notify(alerts) => self.notified.push(alerts),
                Effect::Warn(message) => self.warned.push(message),
                Effect::ReportBug(message) => panic!("{message}"),
                Effect::Stop(reason) => self.stopped = Some(reason),
                Effect::TransferLeadership { to } => self.transfers.push(to),
                Effect::Probe(ProbeRequest::ClusterMetadata { excluded, attempt }) => {
                    self.metadata_requests.push((attempt, excluded))
                }
                Effect::Probe(probe) => self.note_probe(probe),
                Effect::Send { .. } => {}
            }
        }
    }

    pub(super) fn fact(&mut self, fact: Fact) {
        let at = self.now().at;
        self.event(Event::Observed(Observation { at, fact }));
    }

    /// Sends an operator's request. Its ID is also the ticket.
    pub(super) fn request_body(&mut self, id: u64, body: RequestBody) {
        self.ask_as("ada", id, body);
    }

    pub(super) fn request_and_commit(&mut self, id: u64, body: RequestBody) {
        self.request_body(id, body);
        self.commit();
    }

    pub(super) fn ask_as(&mut self, person: &str, id: u64, body: RequestBody) {
        let request = OperatorRequest {
            id: RequestId(id),
            by: Person(person.to_owned()),
            login: None,
            body,
        };
        self.event(Event::OperatorAsked {
            ticket: id,
            request,
        });
    }

    /// Commits until nothing is proposed any more.
    pub(super) fn commit(&mut self) {
        while !self.proposed.is_empty() {
            self.commit_once();
        }
    }

    /// Commits the present proposals.
    pub(super) fn commit_once(&mut self) {
        for entry in std::mem::take(&mut self.proposed) {
            self.raft += 1;
            self.event(Event::Committed {
                index: RaftIndex(self.raft),
                entry,
            });
        }
    }

    /// Lets time pass. Every 250 ms, the brokers respond, the other nodes report, and the
    /// controller gets a tick.
    pub(super) fn pass(&mut self, span: Duration) {
        for _ in 0..span.as_millis() / 250 {
            self.skip(Duration::from_millis(250));
            self.observe();
            self.event(Event::Tick);
        }
    }

    /// Lets time pass, and only then commits the proposals.
    pub(super) fn pass_and_commit(&mut self, span: Duration) {
        self.pass(span);
        self.commit();
    }

    /// Lets time pass, and commits the proposals every 250 ms.
    pub(super) fn commit_for_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * 4 {
            self.pass_and_commit(Duration::from_millis(250));
        }
    }

    /// Lets time pass without any response or report.
    pub(super) fn tick_after(&mut self, span: Duration) {
        self.skip(span);
        self.event(Event::Tick);
    }

    /// Moves the clock, and nothing else.
    pub(super) fn skip(&mut self, span: Duration) {
        self.ms += u64::try_from(span.as_millis()).unwrap();
    }

    pub(super) fn observe(&mut self) {
        for broker in self.alive() {
            let outcome = PingOutcome::Responded {
                rtt: Duration::from_millis(1),
            };
            self.fact(Fact::Ping {
                broker,
                listener: path(),
                sent_at: self.now().at,
                outcome,
            });
        }

        if self.poll_due <= self.ms {
            self.poll_due = self.ms + 1000;
            self.poll();
        }

        self.receive_reports();
    }

    fn alive(&self) -> Vec<BrokerId> {
        self.metadata
            .brokers
            .keys()
            .copied()
            .filter(|broker| !self.down.contains(broker))
            .collect()
    }

    /// From now on, passing time brings only pings and reports.
    pub(super) fn stop_polling(&mut self) {
        self.poll_due = u64::MAX;
    }

    /// Reads the metadata, the log end offsets and the metadata lag.
    pub(super) fn poll(&mut self) {
        self.report_metadata();
        for broker in self
            .alive()
            .into_iter()
            .filter(|broker| !self.late_ends.contains(broker))
            .collect::<Vec<_>>()
        {
            let log_end_offsets = self.log_end_offsets_of(broker);
            let sent_at = self.now().at;
            let high_watermarks = BTreeMap::new();
            self.fact(Fact::Offsets(OffsetsReading {
                broker,
                sent_at,
                log_end_offsets,
                high_watermarks,
                withheld: [].into(),
            }));

            for probe in self.refused_readings.clone() {
                self.fact(Fact::Unavailable {
                    broker: Some(broker),
                    probe,
                    error: ProbeError::Denied,
                });
            }

            let due = self.log_dirs_due.entry(broker).or_default();
            if *due <= self.ms {
                *due = self.ms + 30_000;
                let dir = LogDirState {
                    path: "/data".into(),
                    offline: false,
                    volume_bytes: None,
                    cordoned: None,
                };
                let dirs = vec![dir];
                let replica_bytes = BTreeMap::new();
                let replica_dirs = BTreeMap::new();

                self.fact(Fact::LogDirs(LogDirsReading {
                    broker,
                    sent_at,
                    dirs,
                    replica_bytes,
                    replica_dirs,
                    hidden: BTreeMap::new(),
                }));
            }
        }

        self.metadata_lag();
    }

    /// Reads the metadata.
    pub(super) fn report_metadata(&mut self) {
        let metadata = Arc::new(self.metadata.clone());
        let sent_at = self.now().at;
        self.fact(Fact::ClusterMetadata(MetadataReading {
            metadata,
            sources: BTreeSet::new(),
            sent_at,
            scope: ReadScope::Cluster,
        }));
    }

    /// Reads the metadata lag. Brokers that are down are missing in it.
    pub(super) fn metadata_lag(&mut self) {
        let end = Offset(self.ms);
        let brokers = self
            .alive()
            .into_iter()
            .map(|broker| (broker, end))
            .collect();
        let reading = QuorumReading::sample(9, self.now().at, end, brokers);
        if self.controller_reachable {
            self.fact(Fact::Quorum(reading));
        }
    }

    fn receive_reports(&mut self) {
        let reports = parse(&format!("{}{}", self.fixture, self.peers)).0.reports;
        for from in [NodeId(2), NodeId(3)]
            .into_iter()
            .filter(|from| !self.silent.contains(from))
            .collect::<Vec<_>>()
        {
            let mut report = reports[&from].report.clone();
            for broker in report
                .brokers
                .values_mut()
                .filter(|broker| broker.reachability.is_unreachable())
            {
                let since = Duration::from_millis(self.ms - self.peers_since);
                broker.last_success_sent_ago = broker.last_success_sent_ago.map(|ago| ago + since);
            }

            let role = self.controller.role();
            let leads = matches!(role, NodeRole::Follower { leader, .. } if leader == from);
            let report = PeerReport {
                controller_ok_ago: report.reaches_controller.then_some(Duration::ZERO),
                report,
                changes_denied: ChangesDenied::No,
                authentication_problems: self
                    .authentication_problems
                    .get(&from)
                    .cloned()
                    .unwrap_or_default(),
                pause_file: self.files.get(&from).copied().unwrap_or_default(),
                unrecorded: self.unrecorded.get(&from).cloned().map(Box::new),
                setting_digests: self
                    .unrecorded
                    .get(&from)
                    .and_then(|own| Some(own.settings.as_ref()?.digests.clone())),
                head: ChainHead::GENESIS,
                policy: self.controller.policy_digest,
                history_rebuilt: self.rebuilt.contains(&from),
                leads,
                audit: Box::new(self.audit.get(&from).cloned().unwrap_or_default()),
            };

            self.event(Event::Reported { from, report });
        }
    }

    /// Changes the reports of the other nodes.
    pub(super) fn peers_say(&mut self, lines: &'static str) {
        self.peers = lines;
        self.peers_since = self.ms;
        self.receive_reports();
    }

    /// Kills the broker. This node and the second one notice it.
    pub(super) fn kill(&mut self) {
        self.lose(VICTIM);
        self.report_metadata();
        self.peers_say(REFUSED);
    }

    pub(super) fn kill_and_commit(&mut self) {
        self.kill();
        self.commit();
    }

    /// Closes a broker's connection, and refuses new ones from this node.
    pub(super) fn lose(&mut self, broker: BrokerId) {
        self.down.insert(broker);
        for event in [
            ConnectionEvent::Closed,
            ConnectionEvent::Refused,
            ConnectionEvent::Refused,
        ] {
            self.fact(Fact::Connection {
                broker,
                listener: path(),
                event,
            });
            self.skip(Duration::from_millis(5));
        }
    }

    /// Restarts the broker.
    pub(super) fn revive(&mut self) {
        self.revive_as("");
    }

    /// Restarts the broker, which fetches what it has missed, and changes the reports of the other
    /// nodes.
    pub(super) fn revive_as(&mut self, peers: &'static str) {
        self.respond_again(peers);
        self.report_metadata();
    }

    /// Like `revive_as`, but does not report new metadata to the controller.
    pub(super) fn respond_again(&mut self, peers: &'static str) {
        self.down.remove(&VICTIM);
        for partition in self
            .metadata
            .partitions
            .values_mut()
            .filter(|partition| partition.replicas.contains(&VICTIM))
        {
            partition.isr.insert(VICTIM);
        }

        self.fact(Fact::Connection {
            broker: VICTIM,
            listener: path(),
            event: ConnectionEvent::Opened,
        });
        self.peers_say(peers);
    }

    /// Carries out the last step that was sent.
    pub(super) fn done(&mut self) {
        self.done_but_for(0);
    }

    /// Responds to the last step as done, but leaves out some of its partitions.
    pub(super) fn done_but_for(&mut self, unmoved: usize) {
        let step = self.sent.last().unwrap().step.clone();
        let all: Vec<PartitionId> = step
            .action
            .moves()
            .iter()
            .flat_map(|moved| moved.partitions.iter())
            .collect();
        self.carry_out(&step, &all[..all.len() - unmoved]);
        self.respond(StepStatus::Done {
            applied: all.into_iter().collect(),
            refused: Vec::new(),
        })
    }

    /// Changes these partitions as the step says.
    pub(super) fn carry_out(&mut self, step: &Step, partitions: &[PartitionId]) {
        for one in step.action.moves() {
            for id in one.partitions.iter().filter(|id| partitions.contains(id)) {
                let partition = self.metadata.partitions.get_mut(&id).unwrap();
                let replicas = one.new_replicas.clone();
                let mut moved = Partition {
                    replicas,
                    leader: Some(one.new_leader),
                    ..partition.clone()
                };
                if let Action::RemoveFromIsr { broker, .. } = &step.action {
                    moved.isr.remove(broker);
                }
                *partition = moved.with_epoch_after(Some(&*partition));
            }
        }
    }

    /// Responds to the last step.
    pub(super) fn respond(&mut self, status: StepStatus) {
        self.responded = self.sent.len();
        let result = StepResult {
            status,
            message: None,
            kafka_message: None,
            only_elected: false,
            open_request: None,
        };
        self.event(Event::StepFinished {
            operation: self.sent.last().unwrap().operation,
            result,
        });
    }

    /// Responds to the oldest read-back, after a probe has read the metadata too.
    pub(super) fn read_back(&mut self) {
        self.report_metadata();
        self.read_back_alone();
    }

    /// Responds to the oldest read-back, without a new metadata probe. If there is none yet, lets
    /// time pass: the controller gives the brokers some time before it reads back.
    pub(super) fn read_back_alone(&mut self) {
        while self.read_backs.is_empty() {
            self.tick_after(Duration::from_millis(50));
        }
        let operation = self.read_backs.remove(0);
        let result = ReadBackResult {
            metadata_views: vec![self.metadata.clone(); 2],
            metadata_wanted: 2,
        };
        self.event(Event::ReadBack { operation, result });
    }

    /// Carries out all steps and responds to all read-backs for a while.
    pub(super) fn live(&mut self, span: Duration) {
        for _ in 0..span.as_millis() / 250 {
            if self.responded < self.sent.len() {
                self.done();
            }
            self.read_back_for(Duration::from_millis(250));
        }
    }

    /// Responds to all read-backs for a while.
    pub(super) fn read_back_for(&mut self, span: Duration) {
        for _ in 0..span.as_millis() / 250 {
            while !self.read_backs.is_empty() {
                self.read_back();
            }
            self.pass_and_commit(Duration::from_millis(250));
        }
    }

    /// Answers the last request to the language model.
    pub(super) fn review(&mut self, answer: ReviewAnswer) {
        let (incident, plan, brief) = self.briefs.last().unwrap().clone();
        let review = Review {
            answer,
            ..skipped_review(&brief, NoReview::Deadline)
        };
        self.event(Event::Reviewed {
            incident,
            plan,
            review: Box::new(review),
        });
    }

    /// Installs the state from another node's snapshot.
    pub(super) fn install(&mut self, state: State) {
        let effects = self.controller.install_state(state);
        self.keep(effects);
    }
}
