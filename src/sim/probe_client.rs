//! Lets the production probes in [`crate::kafka::probe`] read the simulated cluster.
//!
//! The probes get a [`SimulatedReader`]. After each event, [`ProbeTasks`] continues them and returns their new calls, which
//! `probe_runner` passes to the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{BoxFuture, join_all};

use super::probe_runner::ProbeOptions;
use crate::kafka::peer_selector::rotation_offset;
use crate::kafka::probe::{
    MetadataLagProbe, MetadataView, PingConnection, PingError, Pong, ProbeClient, ProbeState, ReplicaOffsets,
    TopicSettings, Urgency, probe_log_ends, probe_reassignments, probe_topology, watch_log_dirs, watch_log_ends,
    watch_new_connections, watch_pings, watch_reassignments_and_settings, watch_topology, within,
};
use crate::kafka::{Reply, Request};
use crate::model::ids::{BrokerId, ControllerId, PartitionId, TopicId};
use crate::model::observation::{
    BrokerSettings, Fact, LogDirState, LogDirsReading, ProbeError, ProbeRequest, QuorumReading,
};
use crate::model::time::Timestamp;
use crate::model::topology::{OngoingReassignment, Topology};
use crate::sim::executor::Executor;
use crate::sim::kafka::protocol::{Answer, ClusterRequest, ConnectionId, Endpoint, Quorum};

const METADATA_CONNECTION: u8 = 2;
const QUORUM_CONNECTION: u8 = 3;
const OFFSETS_CONNECTION: u8 = 4;
const REASSIGNMENTS_CONNECTION: u8 = 5;
const LOG_DIRS_CONNECTION: u8 = 6;

/// The first ID of tasks that run once. Smaller IDs belong to the tasks of each broker.
const FIRST_SINGLE_TASK: u64 = 1 << 40;

pub(in crate::sim) type Done = oneshot::Sender<Result<Answer, ProbeError>>;

/// Returns the throttle time, if there is one.
pub(in crate::sim) type PingDone = oneshot::Sender<Result<Option<Duration>, PingError>>;

/// One of the two connections to a broker that pings use: while the first one is silent, a second one is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sim) struct PingLine {
    pub(in crate::sim) broker: BrokerId,
    pub(in crate::sim) index: u8,
}

/// Something that a probe waits for.
#[derive(Debug)]
pub(in crate::sim) enum Call {
    Sleep(Duration, Done),
    /// Start the tasks of a new broker.
    Watch(BrokerId),
    /// Open a connection for pings.
    Connect {
        line: PingLine,
        within: Duration,
        done: PingDone,
    },
    Ping {
        line: PingLine,
        within: Duration,
        done: PingDone,
    },
    /// Tell when the broker has closed the connection.
    AwaitClose(PingLine, PingDone),
    Close(PingLine),
    Request {
        peer: Endpoint,
        connection: u8,
        request: ClusterRequest,
        within: Duration,
        done: Done,
    },
}

/// An open connection for pings, or one that is being opened.
#[derive(Debug)]
pub(in crate::sim) struct SimulatedConnection {
    line: PingLine,
    greeting: Pong,
    reader: Weak<SimulatedReader>,
}

impl Drop for SimulatedConnection {
    fn drop(&mut self) {
        if let Some(reader) = self.reader.upgrade() {
            lock(&reader.ping_lines).remove(&self.line);
            let _ = reader.calls.send(Call::Close(self.line));
        }
    }
}

impl SimulatedConnection {
    async fn wait(&self, call: impl FnOnce(PingDone) -> Call) -> Result<Option<Duration>, PingError> {
        let (done, result) = oneshot::channel();
        let _ = self.reader.upgrade().map(|reader| reader.calls.send(call(done)));
        result.await.unwrap_or(Err(PingError::Closed))
    }
}

impl PingConnection for SimulatedConnection {
    fn greeting(&self) -> Pong {
        self.greeting
    }

    async fn ping(&self, within: Duration) -> Result<Pong, PingError> {
        let now = || self.reader.upgrade().map_or(self.greeting.sent_at, |reader| reader.now());
        let sent_at = now();
        let throttled_for = self.wait(|done| Call::Ping { line: self.line, within, done }).await?;
        Ok(Pong { sent_at, round_trip: now().since(sent_at), throttled_for })
    }

    async fn closed(&self) -> PingError {
        self.wait(|done| Call::AwaitClose(self.line, done)).await.err().unwrap_or(PingError::Closed)
    }
}

#[derive(Debug)]
pub(in crate::sim) struct SimulatedReader {
    me: Weak<Self>,
    state: ProbeState,
    now: AtomicU64,
    calls: mpsc::Sender<Call>,
    facts: mpsc::Sender<Fact>,
    bootstrap: Vec<BrokerId>,
    /// The connections for pings that are in use.
    ping_lines: Mutex<BTreeSet<PingLine>>,
    /// The settings that came with the last log directories of each broker.
    settings: Mutex<BTreeMap<BrokerId, BrokerSettings>>,
    topic_throttles: Mutex<BTreeMap<TopicId, BTreeMap<String, String>>>,
}

impl SimulatedReader {
    async fn ask(
        &self,
        peer: Endpoint,
        connection: u8,
        request: ClusterRequest,
        within: Duration,
    ) -> Result<Answer, ProbeError> {
        let (done, answer) = oneshot::channel();
        // The other half lives as long as the process.
        let _ = self.calls.send(Call::Request { peer, connection, request, within, done });
        answer.await.unwrap_or(Err(ProbeError::NoAnswer))
    }

    async fn ask_for_metadata(&self, broker: BrokerId) -> Result<Arc<Topology>, ProbeError> {
        match self.ask_broker(broker, METADATA_CONNECTION, Request::Metadata(BTreeSet::new())).await? {
            Answer::Reply(Reply::Metadata(topology)) => {
                self.learn_brokers(&topology);
                Ok(topology)
            }
            _ => Err(ProbeError::Malformed),
        }
    }

    fn learn_brokers(&self, topology: &Topology) {
        for broker in topology.brokers.keys().copied().filter(|id| !self.state.is_known(*id)) {
            self.state.add_broker(broker, self.now());
            let _ = self.calls.send(Call::Watch(broker));
        }
        // The simulated metadata also contains this setting. Real brokers have to be asked for it.
        let min_isr = topology.topics.iter().filter_map(|(id, topic)| Some((*id, topic.min_isr?))).collect();
        if *self.state.min_isr() != min_isr {
            self.state.learn_min_isr(min_isr);
        }
    }

    async fn ask_broker(
        &self,
        broker: BrokerId,
        connection: u8,
        request: impl Into<ClusterRequest>,
    ) -> Result<Answer, ProbeError> {
        self.ask(Endpoint::Broker(broker), connection, request.into(), self.state.intervals.request_timeout).await
    }
}

impl ProbeClient for SimulatedReader {
    type Connection = SimulatedConnection;

    fn state(&self) -> &ProbeState {
        &self.state
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.now.load(Ordering::Relaxed))
    }

    async fn sleep(&self, span: Duration) {
        let (done, woken) = oneshot::channel();
        let _ = self.calls.send(Call::Sleep(span, done));
        let _ = woken.await;
    }

    async fn run_together(&self, tasks: Vec<BoxFuture<'static, ()>>) {
        join_all(tasks).await;
    }

    async fn report(&self, fact: Fact) {
        // The receiver lives as long as the process.
        let _ = self.facts.send(fact);
    }

    fn learn_topology(&self, topology: &Arc<Topology>) {
        // The tasks of brokers that have left end by themselves.
        let _ = self.state.learn_topology(topology);
    }

    async fn find_first_brokers(&self) -> Result<(), ProbeError> {
        let mut last_error = ProbeError::NoAnswer;
        for broker in &self.bootstrap {
            match self.ask_for_metadata(*broker).await {
                Ok(_) => return Ok(()),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    async fn read_metadata(&self, broker: BrokerId) -> Result<MetadataView, ProbeError> {
        // The real client sends two requests on this connection.
        self.state.count_request(broker, self.now());
        self.state.count_request(broker, self.now());
        Ok(MetadataView { topology: self.ask_for_metadata(broker).await?, includes_fenced: true })
    }

    async fn read_reassignments(
        &self,
        broker: BrokerId,
    ) -> Result<BTreeMap<PartitionId, OngoingReassignment>, ProbeError> {
        match self.ask_broker(broker, REASSIGNMENTS_CONNECTION, Request::ListReassignments).await? {
            Answer::Reply(Reply::Reassignments(partitions)) => Ok(partitions),
            _ => Err(ProbeError::Malformed),
        }
    }

    async fn read_topic_settings(&self, _: BrokerId, _: BTreeSet<TopicId>) -> Result<TopicSettings, ProbeError> {
        let effective = lock(&self.topic_throttles).clone();
        Ok(TopicSettings { effective, ..TopicSettings::default() })
    }

    async fn open_for_pings(&self, broker: BrokerId) -> Result<SimulatedConnection, PingError> {
        let mut connection = {
            let mut used = lock(&self.ping_lines);
            let index = u8::from(used.contains(&PingLine { broker, index: 0 }));
            let line = PingLine { broker, index };
            used.insert(line);
            let greeting = Pong { sent_at: self.now(), round_trip: Duration::ZERO, throttled_for: None };
            SimulatedConnection { line, greeting, reader: self.me.clone() }
        };
        let (line, limit) = (connection.line, self.state.intervals.connect_timeout);
        let greet = async {
            connection.wait(|done| Call::Connect { line, within: limit, done }).await?;
            connection.ping(limit).await
        };
        // The broker has accepted the connection and closed it before the first answer.
        let capped = PingError::Other(ProbeError::ConnectionLimit);
        let greeting = match within(self, limit, pin!(greet)).await {
            Some(Ok(greeting)) => Pong { throttled_for: None, ..greeting },
            Some(Err(PingError::Closed)) => return Err(capped),
            Some(Err(PingError::NoAnswer(_))) | None => return Err(PingError::ConnectTimedOut),
            Some(Err(error)) => return Err(error),
        };
        connection.greeting = greeting;
        Ok(connection)
    }

    async fn try_connection(&self, broker: BrokerId) -> Result<(), ProbeError> {
        let within = self.state.intervals.ping_timeout;
        self.ask(Endpoint::Broker(broker), ConnectionId::CHECK, ClusterRequest::ApiVersions, within).await.map(drop)
    }

    /// Asks for both offsets in one request, which is one of two in reality.
    async fn read_offsets(
        &self,
        broker: BrokerId,
        hosted: Vec<PartitionId>,
        led: Vec<PartitionId>,
    ) -> Result<ReplicaOffsets, ProbeError> {
        let answer = self.ask_broker(broker, OFFSETS_CONNECTION, ClusterRequest::ListOffsets(hosted)).await?;
        let Answer::Offsets { log_ends, mut high_watermarks } = answer else { return Err(ProbeError::Malformed) };
        high_watermarks.retain(|id, _| led.binary_search(id).is_ok());
        let log_ends = log_ends.into_iter().filter_map(|(id, end)| Some((id, end.ok()?))).collect();
        Ok(ReplicaOffsets { log_ends, high_watermarks })
    }

    async fn read_log_dirs(&self, broker: BrokerId) -> Result<LogDirsReading, ProbeError> {
        let sent_at = self.now();
        let answer = self.ask_broker(broker, LOG_DIRS_CONNECTION, ClusterRequest::DescribeLogDirs).await?;
        let Answer::LogDirs(dirs) = answer else { return Err(ProbeError::Malformed) };
        let rates = dirs.broker_throttles;
        let settings = BrokerSettings { effective: rates.clone(), own: rates, shared: BTreeMap::new() };
        lock(&self.settings).insert(broker, settings);
        *lock(&self.topic_throttles) = dirs.topic_throttles.clone();
        self.report(Fact::TopicSettings { effective: Arc::new(dirs.topic_throttles), own: Arc::default() }).await;
        let dir = LogDirState { path: "/data".to_owned(), offline: false, volume_bytes: None, cordoned: dirs.cordoned };
        Ok(LogDirsReading {
            broker,
            sent_at,
            dirs: vec![dir],
            replica_bytes: dirs.replica_bytes,
            replica_dirs: BTreeMap::new(),
        })
    }

    async fn read_broker_settings(&self, broker: BrokerId) -> Result<BrokerSettings, ProbeError> {
        let settings = lock(&self.settings);
        settings.get(&broker).cloned().ok_or(ProbeError::NoAnswer)
    }

    async fn read_quorum(&self, broker: BrokerId) -> Result<QuorumReading, ProbeError> {
        let sent_at = self.now();
        match self.ask_broker(broker, QUORUM_CONNECTION, ClusterRequest::DescribeQuorum).await? {
            Answer::Quorum(quorum) => Ok(quorum_reading(&quorum, sent_at)),
            _ => Err(ProbeError::Malformed),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn quorum_reading(quorum: &Quorum, sent_at: Timestamp) -> QuorumReading {
    let voters = quorum.voters.iter().map(|(ControllerId(id), position)| (BrokerId(*id), position.log_end));
    let positions = quorum.observers.iter().map(|(id, position)| (*id, position.log_end)).chain(voters);
    let fetched = quorum.voters.iter().map(|(id, position)| (*id, Some(position.fetched_ago)));
    let silent = quorum.silent_voters.iter().map(|id| (*id, None));
    QuorumReading {
        sent_at,
        controller: quorum.leader,
        controller_epoch: quorum.epoch,
        high_watermark: quorum.high_watermark,
        controller_log_end: quorum.log_end,
        log_ends: positions.chain([(BrokerId(quorum.leader.0), quorum.log_end)]).collect(),
        voters: fetched.chain(silent).chain([(quorum.leader, Some(Duration::ZERO))]).collect(),
    }
}

/// The probes of one process that run as tasks.
pub(in crate::sim) struct ProbeTasks {
    pub(in crate::sim) reader: Arc<SimulatedReader>,
    metadata_lag: Arc<MetadataLagProbe<SimulatedReader>>,
    tasks: Executor<()>,
    last_single_task: u64,
    calls: mpsc::Receiver<Call>,
    facts: mpsc::Receiver<Fact>,
}

impl ProbeTasks {
    pub(in crate::sim) fn new(options: &ProbeOptions) -> Self {
        let ((call_sender, calls), (fact_sender, facts)) = (mpsc::channel(), mpsc::channel());
        let reader = Arc::new_cyclic(|me| SimulatedReader {
            me: me.clone(),
            state: ProbeState::new(options.poll_intervals, options.listener.clone()),
            bootstrap: options.bootstrap.clone(),
            ping_lines: Mutex::default(),
            now: AtomicU64::new(0),
            calls: call_sender,
            facts: fact_sender,
            settings: Mutex::default(),
            topic_throttles: Mutex::default(),
        });
        let metadata_lag = Arc::new(MetadataLagProbe::new(Arc::clone(&reader)));
        let mut tasks = Executor::default();
        tasks.spawn(FIRST_SINGLE_TASK, watch_topology(Arc::clone(&reader)));
        tasks.spawn(FIRST_SINGLE_TASK + 1, watch_reassignments_and_settings(Arc::clone(&reader)));
        tasks.spawn(FIRST_SINGLE_TASK + 2, Arc::clone(&metadata_lag).watch());
        Self { reader, metadata_lag, tasks, last_single_task: FIRST_SINGLE_TASK + 3, calls, facts }
    }

    /// Starts the tasks of a broker. They end when it leaves the cluster.
    pub(in crate::sim) fn watch_broker(&mut self, broker: BrokerId) {
        let first = u64::from(broker.0.unsigned_abs()) << 2;
        self.tasks.spawn(first | 3, watch_pings(Arc::clone(&self.reader), broker));
        self.tasks.spawn(first, watch_log_ends(Arc::clone(&self.reader), broker));
        self.tasks.spawn(first | 1, watch_log_dirs(Arc::clone(&self.reader), broker));
        self.tasks.spawn(first | 2, watch_new_connections(Arc::clone(&self.reader), broker));
    }

    pub(in crate::sim) fn probe_now(&mut self, request: ProbeRequest) {
        let reader = Arc::clone(&self.reader);
        match request {
            ProbeRequest::Ping(broker) => {
                if let Some(wanted) = reader.state.ping_wanted(broker) {
                    wanted.notify();
                }
            }
            ProbeRequest::Quorum { excluded } => {
                let (id, probe) = (self.next_id(), Arc::clone(&self.metadata_lag));
                self.tasks.spawn(id, async move { probe.probe(&excluded, Urgency::Now).await });
            }
            ProbeRequest::Topology { excluded, attempt } => {
                let (id, offset) = (self.next_id(), rotation_offset(attempt));
                let (second_reader, second_excluded) = (Arc::clone(&reader), excluded.clone());
                self.tasks.spawn(id, async move { probe_topology(&*reader, offset, &excluded).await });
                let id = self.next_id();
                self.tasks.spawn(id, async move {
                    probe_reassignments(&*second_reader, offset, &second_excluded).await;
                });
            }
            ProbeRequest::Offsets { excluded, partitions } => {
                let id = self.next_id();
                self.tasks.spawn(id, probe_log_ends(reader, excluded, partitions));
            }
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_single_task = self.last_single_task.saturating_add(1);
        self.last_single_task
    }

    pub(in crate::sim) fn set_time(&self, now: Timestamp) {
        self.reader.now.store(now.0, Ordering::Relaxed);
    }

    /// Continues all tasks until they wait. Returns what they wait for, and what they have observed.
    pub(in crate::sim) fn run(&mut self) -> (Vec<Call>, Vec<Fact>) {
        while self.tasks.poll_next().is_some() {}
        (self.calls.try_iter().collect(), self.facts.try_iter().collect())
    }
}
