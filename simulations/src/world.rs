//! The simulated world: three Tanist nodes, their network, a Kafka cluster, a reviewer and
//! operators, with one simulated clock. Scenarios and random runs decide which faults happen.

mod deliver;
mod kafka_faults;
mod node_faults;
mod operator;

pub use node_faults::NodeFaultError;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::claims::{Claims, Reality};
use crate::never_worse::Experience;
use tanist_controller::Now;
use tanist_failover::policy::{Mode, Policy};
use tanist_kafka_operations::ReadSizes;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId, RecordIndex, Term, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_monitor::SharedMonitor;

use super::checks::{Checks, DetectionStats, Enforcement, FaultHistory, Scene, Violation};
use super::clock::WALL_START_MS;
use super::cluster_watcher::{ClusterChange, ClusterWatcher};
use super::consumers::Consumers;
use super::delays::Delays;
use super::event_queue::EventQueue;
use super::inbox::{AlertMessage, Inbox};
use super::injected_bug::{InjectedBug, adjust_kafka_plan};
use super::kafka::Kafka;
use super::kafka::protocol::Request;
use super::kafka::spec::ClusterSpec;
use super::net::Net;
use super::node::{Machine, NodeSetup};
use super::outage_meter::{OutageMeter, OutageSummary, TopicOutages};
use super::process_io::{ProcessInput, ProcessOutput};
use super::reviewer::{OpenReview, SimulatedReviewer};
use super::sim_rng::SimRng;
use super::trace_hash::TraceHash;
use operator::SimulatedOperator;

/// Returns the [`Scene`] for the checks. A macro, so that other fields of the world can be borrowed
/// at the same time.
macro_rules! scene {
    ($world:ident) => {
        $crate::checks::Scene {
            now: $world.now,
            machines: &$world.machines,
            kafka: &$world.kafka,
            consumers: &$world.consumers,
            net: &$world.net,
            policy: &$world.setup.policy,
            fault_history: &$world.fault_history,
            inbox: &$world.inbox,
            enforcement: &$world.enforcement,
        }
    };
}
use scene;

/// The initial settings of a world.
#[derive(Debug, Clone)]
pub struct WorldSetup {
    pub seed: u64,
    pub kafka: ClusterSpec,
    pub policy: Policy,
    pub read_sizes: ReadSizes,
    pub reviewer: SimulatedReviewer,
    pub consumers: bool,
    /// Whether the nodes have an `isolate.command`. It kills the broker, which starts again when
    /// its faults are over.
    pub isolates: bool,
    pub bug: InjectedBug,
    /// How often an operator approves plans and restarts unregistered brokers. `None` means never.
    pub operator_interval: Option<Duration>,
}

impl WorldSetup {
    /// Returns a setup in mode `auto`, without a reviewer, consumers or an injected bug.
    pub fn new(seed: u64, kafka: ClusterSpec) -> Self {
        Self {
            seed,
            kafka,
            policy: Policy {
                mode: Mode::Auto,
                ..Policy::default()
            },
            read_sizes: ReadSizes::default(),
            reviewer: SimulatedReviewer::Off,
            consumers: false,
            isolates: false,
            bug: InjectedBug::None,
            operator_interval: None,
        }
    }
}

/// Tanist's nodes and a Kafka cluster on one simulated clock, with the checks that watch them.
pub struct World {
    now: Timestamp,
    /// The correct wall-clock time at the start of the simulation, in milliseconds since 1970.
    wall_start_ms: u64,
    event_queue: EventQueue<ScheduledInput>,
    kafka: Kafka,
    /// Reused for the outputs of each input. Empty in between.
    output_buffer: Vec<ProcessOutput>,
    consumers: Consumers,
    machines: BTreeMap<NodeId, Machine>,
    setup: NodeSetup,
    net: Net,
    delays: Delays,
    rngs: WorldRngs,
    checks: Checks,
    fault_history: FaultHistory,
    /// For each isolated broker, the broker that `isolate.command` has really killed. The two
    /// differ only with an injected bug.
    isolated: BTreeMap<BrokerId, BrokerId>,

    claims: Claims,
    trace: TraceHash,
    statistics: Statistics,
    timeline: Vec<(Timestamp, TimelineEvent)>,
    last_record: RecordIndex,
    inbox: Inbox,
    open_reviews: Vec<OpenReview>,
    operator_answers: BTreeMap<u64, OperatorResponse>,
    operator_requests: u64,
    /// The tickets of requests that people have made in another terminal. The timeline leaves out
    /// the answers to them.
    other_terminals: BTreeSet<u64>,
    /// Number of requests from other tools.
    external_clients: u32,
    initial_orders: BTreeMap<PartitionId, Vec<BrokerId>>,
    cluster_watcher: Option<ClusterWatcher>,
    /// Only set if outages are measured.
    outage_meter: Option<OutageMeter>,
    operator: Option<SimulatedOperator>,
    pub(crate) enforcement: Enforcement,
}

/// An input for one incarnation of a process. `None` tells a slow process to take its next waiting
/// input.
#[derive(Debug)]
struct ScheduledInput {
    to: NodeId,
    incarnation: u64,
    input: Option<ProcessInput>,
}

#[derive(Debug)]
struct WorldRngs {
    seeds: SimRng,
    disks: SimRng,
    reviewer: SimRng,
}

/// Counts of what has happened in one simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Statistics {
    pub node_steps: u64,
    pub frames: u64,
    pub change_requests: u64,
    pub restarts: u64,
    /// Successful fetches of consumers.
    pub reads: u64,
    /// acks=1 records that were lost with their leader. Kafka allows this.
    pub lost_acks_one: u64,
    /// The number of fast failovers in which a partition lost a replica because of a race that
    /// Tanist cannot prevent. Check S10 tolerates a limited number of them.
    pub unavoidable_losses: u64,
}

/// Something that has happened in the world, for the output of a scenario.
#[derive(Debug, Clone, PartialEq)]
pub enum TimelineEvent {
    RecordCommitted(RecordIndex, Box<AuditRecord>),
    BecameTrioLeader(NodeId, Term),
    ProcessExited(NodeId, String),
    ChangeRequestSent(NodeId, Box<Request>),
    OperatorAnswered(u64, Box<OperatorResponse>),
    ClusterChanged(ClusterChange),
    Alert(Box<AlertMessage>),
    Warning(NodeId, String),
}

impl World {
    /// Creates a healthy cluster with three Tanist nodes that have just started.
    pub fn new(plan: &WorldSetup) -> Self {
        let voters = [1, 2, 3].map(NodeId);
        let setup = NodeSetup {
            voters: voters.into_iter().collect(),
            policy: plan.policy.clone(),
            read_sizes: plan.read_sizes,
            reviewer: plan.reviewer,
            isolates: plan.isolates,
            brokers: plan.kafka.brokers.iter().map(|broker| broker.id).collect(),
            injected: plan.bug,
        };

        let mut clocks = SimRng::for_purpose(plan.seed, "clocks");
        let kafka = Kafka::new(&adjust_kafka_plan(plan.bug, plan.kafka.clone()), plan.seed);
        let consumers = if plan.consumers {
            Consumers::new(plan.seed, &plan.kafka, &kafka)
        } else {
            Consumers::default()
        };

        let mut world = Self {
            now: plan.kafka.start,
            wall_start_ms: WALL_START_MS,
            event_queue: EventQueue::default(),
            kafka,
            output_buffer: Vec::new(),
            consumers,
            machines: voters
                .map(|id| (id, Machine::new(id, &setup, &mut clocks)))
                .into_iter()
                .collect(),
            setup,
            net: Net::new(plan.seed),
            delays: Delays::new(plan.seed),
            rngs: WorldRngs {
                seeds: SimRng::for_purpose(plan.seed, "seeds"),
                disks: SimRng::for_purpose(plan.seed, "disks"),
                reviewer: SimRng::for_purpose(plan.seed, "adviser"),
            },
            checks: Checks::default(),
            fault_history: FaultHistory::default(),
            isolated: BTreeMap::new(),

            claims: Claims::default(),
            trace: TraceHash::default(),
            statistics: Statistics::default(),
            timeline: Vec::new(),
            last_record: RecordIndex(0),
            inbox: Inbox::default(),
            open_reviews: Vec::new(),
            operator_answers: BTreeMap::new(),
            operator_requests: 0,
            other_terminals: BTreeSet::new(),
            external_clients: 0,
            initial_orders: BTreeMap::new(),
            cluster_watcher: None,
            outage_meter: None,
            operator: plan
                .operator_interval
                .map(|every| SimulatedOperator::new(every, plan.kafka.start)),
            enforcement: Enforcement::default(),
        };

        world.note_initial_orders(&plan.kafka.topics.iter().map(|topic| topic.id).collect());
        for id in voters {
            // A new disk can always be read.
            let _ = world.start(id);
        }

        world.statistics.restarts = 0;
        world
    }

    /// Notes the replica orders of new topics, which Tanist must restore after a failure (L5).
    pub(crate) fn note_initial_orders(&mut self, topics: &BTreeSet<TopicId>) {
        let truth = self.kafka.truth();
        for id in truth.partitions().filter(|id| topics.contains(&id.topic)) {
            let order = truth.replicas(id).unwrap_or_default();
            self.initial_orders.insert(id, order.to_vec());
        }
    }

    /// Lets time pass.
    ///
    /// Errors: the first invariant that is violated.
    pub fn run_for(&mut self, span: Duration) -> Result<(), Violation> {
        let end = self.now.plus(span);
        while let Some(check_at) = self.next_operator_check(end) {
            let result = self.run_until(check_at);
            self.run_operator();
            result?;
        }
        self.run_until(end)
    }

    /// Lets time pass until the timeline gets an event for which `is_wanted` is true, but at most
    /// for `span`. Returns whether such an event has happened.
    ///
    /// Errors: the first invariant that is violated.
    pub fn run_until_event(
        &mut self,
        is_wanted: impl Fn(&TimelineEvent) -> bool,
        span: Duration,
    ) -> Result<bool, Violation> {
        let end = self.now.plus(span);
        let known = self.timeline.len();
        while self.now < end {
            let next = [self.event_queue.next_at(), self.kafka.next_due()]
                .into_iter()
                .flatten()
                .fold(end, Ord::min);
            self.run_for(next.since(self.now))?;
            if self
                .timeline
                .iter()
                .skip(known)
                .any(|(_, event)| is_wanted(event))
            {
                return Ok(true);
            }
        }

        Ok(false)
    }

    fn run_until(&mut self, end: Timestamp) -> Result<(), Violation> {
        loop {
            let node_due = self.event_queue.next_at();
            let kafka_due = self.kafka.next_due();
            if let Some(at) = self
                .consumers_due(node_due, kafka_due)
                .filter(|at| *at <= end)
            {
                self.measure_until(at);
                self.now = self.now.max(at);
                self.consumers.run_next(&mut self.kafka);
                continue;
            }

            let kafka_first = kafka_due
                .is_some_and(|kafka_due| node_due.is_none_or(|node_due| kafka_due <= node_due));
            let Some(at) = (if kafka_first { kafka_due } else { node_due }).filter(|at| *at <= end)
            else {
                break;
            };

            self.measure_until(at);
            self.now = self.now.max(at);
            if kafka_first {
                self.kafka.advance(self.now);
                self.deliver_kafka_events();
                let scene = scene!(self);
                self.checks.after_kafka_event(scene)?;
            } else if let Some((_, arrival)) = self.event_queue.pop() {
                self.deliver(arrival)?;
            }
        }

        self.measure_until(end.plus(Duration::from_micros(1)));
        self.now = end;
        self.kafka.advance(end);
        self.deliver_kafka_events();
        let all = scene!(self).node_ids();
        self.check_nodes(&all)
    }

    /// Returns when the next event of a consumer is due, if it comes before all others.
    fn consumers_due(
        &self,
        node_due: Option<Timestamp>,
        kafka_due: Option<Timestamp>,
    ) -> Option<Timestamp> {
        let at = self.consumers.next_at()?;
        let first = node_due.is_none_or(|node_due| at <= node_due)
            && kafka_due.is_none_or(|kafka_due| at < kafka_due);
        first.then_some(at)
    }

    fn check_nodes(&mut self, nodes: &[NodeId]) -> Result<(), Violation> {
        let scene = scene!(self);
        self.checks.after_node_event(scene, nodes)
    }

    fn measure_until(&mut self, next: Timestamp) {
        if let Some(meter) = self.outage_meter.as_mut() {
            meter.measure_until(&self.kafka, self.now, next);
        }
    }

    /// Reports a check that has failed outside of the world, such as a comparison with another run.
    ///
    /// Errors: the violation, if it ends the run.
    pub(crate) fn fail(&self, number: &'static str, description: String) -> Result<(), Violation> {
        scene!(self).fail(number, None, description)
    }

    /// Adds changes of the simulated cluster to the timeline from now on.
    pub fn add_cluster_changes_to_timeline(&mut self) {
        self.cluster_watcher = Some(ClusterWatcher::new(&self.kafka));
    }

    /// Lets the nodes remember what they observe, so that they can answer questions. This costs
    /// time, so random worlds do without it.
    pub fn allow_questions(&mut self) {
        for machine in self.machines.values_mut() {
            let monitor = machine.monitor.insert(SharedMonitor::default());
            if let Some(process) = machine.process.as_mut() {
                process.answer_questions(monitor.clone());
            }
        }
    }

    /// Returns the monitor of a node. It stays the same when the node starts again.
    pub fn monitor(&self, id: NodeId) -> Option<SharedMonitor> {
        self.machines.get(&id)?.monitor.clone()
    }

    /// Returns whether the process of a node runs.
    pub fn has_process(&self, id: NodeId) -> bool {
        self.machines
            .get(&id)
            .is_some_and(|machine| machine.process.is_some())
    }

    /// Returns the time of a node's own clocks.
    pub fn time_of(&self, id: NodeId) -> Option<Now> {
        let clock = self.machines.get(&id)?.clock;
        Some(Now {
            at: clock.local(self.now),
            wall_ms: clock.wall_ms(self.now),
        })
    }

    /// Sets all wall clocks, so that they show `wall_ms` at the start of the simulation.
    pub fn set_wall_clocks(&mut self, wall_ms: u64) {
        let by = i64::try_from(wall_ms)
            .unwrap_or_default()
            .saturating_sub_unsigned(self.wall_start_ms);
        self.machines
            .values_mut()
            .for_each(|machine| machine.clock.shift_wall_clock(by));
        self.wall_start_ms = wall_ms;
    }

    /// Measures from now on how long partitions refuse writes.
    pub fn measure_outages(&mut self) {
        self.outage_meter = Some(OutageMeter::new(&self.kafka, self.now));
    }

    /// Returns what the comparison with Kafka alone needs, or `None` if [`Self::measure_outages`]
    /// was not called.
    pub(crate) fn experience(&self) -> Option<Experience<'_>> {
        Some(Experience {
            history: self.outage_meter.as_ref()?.history(),
            producers: self.outage_meter.as_ref()?.producers(),
            ended_at: self.now,
            faults: self.broker_faults(),

            kafka: &self.kafka,
        })
    }

    /// Returns what Tanist has recorded about outages, and what has really happened. Check S17
    /// compares the two. Returns `None` if outages are not measured.
    pub(crate) fn claims(&self) -> Option<(&Claims, Reality<'_>)> {
        let real = Reality {
            now: self.now,
            refusals: self.outage_meter.as_ref()?.refusals(),
            meter: self.outage_meter.as_ref()?,
            faults: &self.fault_history,
            session_timeout: self.kafka.truth().session_timeout(),
            kafka: &self.kafka,
        };
        Some((&self.claims, real))
    }

    /// Returns the measured outages, or `None` if [`Self::measure_outages`] was not called.
    pub fn outage_summary(&self) -> Option<OutageSummary> {
        Some(self.outage_meter.as_ref()?.summary(&self.kafka, self.now))
    }

    /// Like [`Self::outage_summary`], for each topic.
    pub(crate) fn outages_by_topic(&self) -> Option<BTreeMap<String, TopicOutages>> {
        Some(self.outage_meter.as_ref()?.by_topic(&self.kafka, self.now))
    }

    /// Returns the simulated time. The clocks of the nodes can differ from it.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the simulated cluster. [`Kafka::truth`] shows its real state.
    pub fn kafka(&self) -> &Kafka {
        &self.kafka
    }

    /// Returns a hash of everything that has happened so far.
    pub fn trace(&self) -> TraceHash {
        self.trace
    }

    /// Returns the counts since the start of the simulation.
    pub fn statistics(&self) -> Statistics {
        let reads = self.consumers.fetches();
        let lost_acks_one = self.kafka.truth().lost_unreplicated();
        Statistics {
            reads,
            lost_acks_one,
            unavoidable_losses: self.checks.unavoidable_losses(),
            ..self.statistics
        }
    }

    /// Returns whether no acks=all record is lost, and no record that a consumer has read.
    pub fn nothing_lost(&self) -> bool {
        self.kafka.truth().lost_ranges().is_empty() && self.consumers.losses().is_empty()
    }

    /// Returns the highest level of the active alerts.
    pub fn alert_level(&self) -> Option<AlertLevel> {
        self.inbox.active().map(|alert| alert.level).max()
    }

    /// Returns how many alerts people have received. Updates do not count.
    pub fn alert_count(&self) -> usize {
        self.inbox.begun
    }

    /// Returns how often each check has run.
    pub fn check_counts(&self) -> &BTreeMap<&'static str, u64> {
        self.checks.check_counts()
    }

    /// Returns what the checks have measured about the detection of failures.
    pub fn detection_stats(&self) -> DetectionStats {
        self.checks.detection_stats()
    }

    /// Returns how many requests operators have sent to Tanist.
    pub fn operator_requests(&self) -> u64 {
        self.operator_requests
    }

    /// Removes and returns the events since the last call.
    pub fn take_timeline(&mut self) -> Vec<(Timestamp, TimelineEvent)> {
        std::mem::take(&mut self.timeline)
    }

    /// Returns and removes the answer to an operator's request, if there is one.
    pub fn take_answer(&mut self, ticket: u64) -> Option<OperatorResponse> {
        self.operator_answers.remove(&ticket)
    }

    /// Returns the node that acts as trio leader, or the one with the higher term if there are two.
    pub fn leader(&self) -> Option<NodeId> {
        let leading = |machine: &Machine| match machine.process.as_ref()?.controller.role() {
            tanist_controller::event::NodeRole::Leader(term) => Some((term, machine.id)),
            _ => None,
        };
        self.machines
            .values()
            .filter_map(leading)
            .max()
            .map(|(_, id)| id)
    }

    /// Returns a node's copy of the replicated state, or `None` if the node has no process.
    pub fn state_of(&self, id: NodeId) -> Option<&tanist_controller::state::State> {
        Some(self.machines.get(&id)?.process.as_ref()?.controller.state())
    }

    /// Returns a plan, incident or replica order that is not finished although everything has been
    /// healthy for a while.
    pub fn unfinished(&self) -> Option<Violation> {
        let scene = scene!(self);
        self.checks
            .unfinished(scene)
            .or_else(|| self.unrestored_order(scene))
    }

    fn unrestored_order(&self, scene: Scene<'_>) -> Option<Violation> {
        let truth = self.kafka.truth();
        let demotions = self
            .leader()
            .and_then(|leader| self.state_of(leader))
            .map(|state| &state.demotions);
        let wrong = self.initial_orders.iter().find_map(|(id, order)| {
            let replicas = truth.replicas(*id)?;
            // A demoted broker stays last in the replica list even after a failback, so the order
            // may differ from the initial one.
            let has_demoted =
                demotions.is_some_and(|all| replicas.iter().any(|broker| all.contains_key(broker)));
            if has_demoted || self.checks.has_wanted_replicas(*id, order, replicas) {
                return None;
            }

            // A failover moves the failed broker to the end of the replica list. Accept that order
            // if the broker cannot get in sync again without an unclean election.
            let is_excused = replicas.split_last().is_some_and(|(&last, others)| {
                crate::checks::needs_unclean_election(scene, last)
                    && (0..others.len()).any(|place| {
                        let mut restored = others.to_vec();
                        restored.insert(place, last);
                        self.checks.has_wanted_replicas(*id, order, &restored)
                    })
            });
            (!is_excused)
                .then(|| format!("{id} has the replica order {replicas:?} instead of {order:?}"))
        });

        wrong.and_then(|what| scene.violation("L5", what))
    }
}
