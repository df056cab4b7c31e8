//! Lets the production code for Kafka talk to the simulated cluster.
//!
//! The code gets a [`SimulatedClient`]. After each poll, the process passes its calls to the cluster with
//! [`PendingCalls`], which also returns the replies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures::channel::oneshot;

use crate::control::event::{NodeRole, OperationId};
use crate::kafka::{CallError, Client, ElectionKind, Reply, Request};
use crate::model::ids::{BrokerId, Term};
use crate::model::plan::Step;
use crate::model::time::Timestamp;
use crate::model::topology::{Partition, Topic, Topology};

use super::injected_bug::InjectedBug;
use super::kafka::protocol::{Answer, CallId, ClientEvent, ClusterRequest, ConnectionId, Delivery, Endpoint};
use super::process_context::ProcessContext;
use super::process_input::{CheckEvent, ProcessInput};

/// Index of the connection for all requests.
pub(in crate::sim) const REQUEST_CONNECTION: u8 = 10;

/// Index of the connection that checks whether a broker is alive. It is opened for each check.
const LIVENESS_CONNECTION: u8 = 11;

#[derive(Debug)]
pub(in crate::sim) struct SimulatedClient {
    brokers: Vec<BrokerId>,
    bug: InjectedBug,
    node: Arc<NodeState>,
    calls: mpsc::Sender<Call>,
}

/// What a node knows without asking Kafka.
#[derive(Debug, Default)]
struct NodeState {
    now: AtomicU64,
    /// Zero if the node does not lead.
    leading_term: AtomicU64,
}

#[derive(Debug)]
struct Call {
    awaited: Awaited,
    within: Duration,
    done: oneshot::Sender<Result<Reply, CallError>>,
}

#[derive(Debug)]
enum Awaited {
    Connection(Endpoint),
    Reply(Endpoint, Request),
    /// Any answer of this broker on a new connection.
    SignOfLife(BrokerId),
    /// Nothing but the end of the time limit.
    Time,
}

impl SimulatedClient {
    async fn wait(&self, awaited: Awaited, within: Duration) -> Result<Reply, CallError> {
        let (done, result) = oneshot::channel();
        // The other half lives as long as the process.
        let _ = self.calls.send(Call { awaited, within, done });
        result.await.unwrap_or_else(|_| Err(CallError::Unanswered("the process has ended".to_owned())))
    }
}

impl Client for SimulatedClient {
    type Peer = Endpoint;

    fn brokers(&self, excluded: &BTreeSet<BrokerId>) -> Vec<Endpoint> {
        self.brokers.iter().filter(|id| !excluded.contains(id)).copied().map(Endpoint::Broker).collect()
    }

    fn broker(&self, id: BrokerId) -> Option<Endpoint> {
        self.brokers.contains(&id).then_some(Endpoint::Broker(id))
    }

    async fn connect(&self, peer: &Endpoint, within: Duration) -> Result<(), CallError> {
        self.wait(Awaited::Connection(*peer), within).await.map(drop)
    }

    async fn call(&self, peer: &Endpoint, request: Request, within: Duration) -> Result<Reply, CallError> {
        match self.wait(Awaited::Reply(*peer, request), within).await {
            Err(CallError::Unanswered(message)) if self.bug == InjectedBug::ResendsUnanswered => {
                Err(CallError::NotSent(message))
            }
            result => result,
        }
    }

    async fn is_alive(&self, broker: BrokerId, within: Duration) -> bool {
        self.bug != InjectedBug::SkipsPreflight && self.wait(Awaited::SignOfLife(broker), within).await.is_ok()
    }

    async fn sleep(&self, span: Duration) {
        // This always ends with the time limit.
        let _ = self.wait(Awaited::Time, span).await;
    }

    fn now(&self) -> Timestamp {
        // Without a clock, no lease ever expires.
        let stopped = self.bug == InjectedBug::SendsAfterLease;
        Timestamp(if stopped { 0 } else { self.node.now.load(Ordering::Relaxed) })
    }

    fn leads(&self, term: Term) -> bool {
        self.node.leading_term.load(Ordering::Relaxed) == term.0
    }
}

/// The calls of a [`SimulatedClient`] that wait for the cluster.
#[derive(Debug)]
pub(in crate::sim) struct PendingCalls {
    bug: InjectedBug,
    node: Arc<NodeState>,
    calls: mpsc::Receiver<Call>,
    waiting: BTreeMap<u64, WaitingCall>,
    last_id: u64,
    open: BTreeSet<ConnectionId>,
    /// What the last step expects of the cluster, for the bug `SkipsPreflight`.
    planned: Arc<Topology>,
}

#[derive(Debug)]
struct WaitingCall {
    /// `None` if it waits only for the time.
    target: Option<(ConnectionId, CallId)>,
    was_sent: bool,
    done: oneshot::Sender<Result<Reply, CallError>>,
}

impl PendingCalls {
    /// Returns a client and its pending calls.
    pub(in crate::sim) fn new(brokers: Vec<BrokerId>, bug: InjectedBug) -> (SimulatedClient, Self) {
        let (sender, calls) = mpsc::channel();
        let node = Arc::new(NodeState::default());
        let client = SimulatedClient { brokers, bug, node: Arc::clone(&node), calls: sender };
        let (waiting, open) = (BTreeMap::new(), BTreeSet::new());
        (client, Self { bug, node, calls, waiting, last_id: 0, open, planned: Arc::default() })
    }

    pub(in crate::sim) fn set_time(&self, now: Timestamp) {
        self.node.now.store(now.0, Ordering::Relaxed);
    }

    pub(in crate::sim) fn set_role(&self, role: NodeRole) {
        let term = if let NodeRole::Leader(term) = role { term.0 } else { 0 };
        self.node.leading_term.store(term, Ordering::Relaxed);
    }

    pub(in crate::sim) fn set_step(&mut self, step: &Step) {
        if self.bug == InjectedBug::SkipsPreflight {
            self.planned = Arc::new(planned_topology(step));
        }
    }

    /// Returns the number of calls whose result is still wanted.
    pub(in crate::sim) fn len(&self) -> usize {
        self.waiting.values().filter(|waiting| !waiting.done.is_canceled()).count()
    }

    /// Passes new calls to the cluster. They belong to the operation that was polled last.
    pub(in crate::sim) fn start_new(&mut self, context: &mut ProcessContext<'_>, operation: OperationId) {
        while let Ok(call) = self.calls.try_recv() {
            self.start(context, operation, call);
        }
    }

    fn start(&mut self, context: &mut ProcessContext<'_>, operation: OperationId, call: Call) {
        let Call { awaited, within, done } = call;
        let was_sent = matches!(awaited, Awaited::Reply(..));
        let target = match awaited {
            Awaited::Time => None,
            Awaited::Connection(peer) => {
                let line = context.connection(peer, REQUEST_CONNECTION);
                if self.open.contains(&line) {
                    return finish(done, Ok(Reply::Done));
                }
                // Another task may be opening it already.
                let opening = self.waiting.values().find_map(|other| other.target.filter(|(same, _)| *same == line));
                Some(opening.unwrap_or_else(|| (line, context.connect(line))))
            }
            Awaited::Reply(peer, request) => {
                let line = context.connection(peer, REQUEST_CONNECTION);
                if !self.open.contains(&line) {
                    return finish(done, Err(CallError::NotSent(format!("{peer} has closed the connection"))));
                }
                if let Some(reply) = self.skipped_check(&request) {
                    return finish(done, Ok(reply));
                }
                let request = self.inject_bug(request);
                let call = context.request(line, request.clone());
                if request.is_change() {
                    let request = Box::new(request);
                    context.notify_checks(CheckEvent::ChangeRequestSent { operation, call, request });
                }
                Some((line, call))
            }
            Awaited::SignOfLife(broker) => {
                let line = context.connection(Endpoint::Broker(broker), LIVENESS_CONNECTION);
                Some((line, context.request(line, ClusterRequest::ApiVersions)))
            }
        };
        self.last_id = self.last_id.saturating_add(1);
        context.schedule(within, ProcessInput::CallTimeout(self.last_id));
        self.waiting.insert(self.last_id, WaitingCall { target, was_sent, done });
    }

    pub(in crate::sim) fn on_timeout(&mut self, context: &mut ProcessContext<'_>, id: u64) {
        let Some(WaitingCall { target, was_sent, done }) = self.waiting.remove(&id) else { return };
        let Some((line, _)) = target else { return finish(done, Ok(Reply::Done)) };
        // Other calls may still get an answer on this connection.
        if !self.waiting.values().any(|other| other.target.is_some_and(|(same, _)| same == line)) {
            self.open.remove(&line);
            context.close(line);
        }
        finish(done, Err(no_answer(line, was_sent)));
    }

    pub(in crate::sim) fn on_kafka_event(&mut self, context: &mut ProcessContext<'_>, delivery: Delivery) {
        let Delivery { connection: line, call, event, .. } = delivery;
        match event {
            ClientEvent::Opened => {
                self.open.insert(line);
                self.finish_all(|target| target == (line, call), |_| Ok(Reply::Done));
            }
            ClientEvent::Answered { answer, .. } => {
                let result = match *answer {
                    Answer::Reply(reply) => Ok(reply),
                    Answer::Error(code) => Err(CallError::Refused { code, message: code.to_string() }),
                    _ => Ok(Reply::Done),
                };
                self.finish_all(|target| target == (line, call), |_| result.clone());
                if line.index == LIVENESS_CONNECTION {
                    context.close(line);
                }
            }
            ClientEvent::Refused | ClientEvent::Closed => {
                self.open.remove(&line);
                self.finish_all(|(same, _)| same == line, |waiting| Err(no_answer(line, waiting.was_sent)));
            }
        }
    }

    fn finish_all(
        &mut self,
        is_concerned: impl Fn((ConnectionId, CallId)) -> bool,
        result: impl Fn(&WaitingCall) -> Result<Reply, CallError>,
    ) {
        for (_, waiting) in self.waiting.extract_if(.., |_, waiting| waiting.target.is_some_and(&is_concerned)) {
            let result = result(&waiting);
            finish(waiting.done, result);
        }
    }

    /// Changes a request if a bug is injected.
    fn inject_bug(&self, request: Request) -> Request {
        match (self.bug, request) {
            (InjectedBug::UncleanElections, Request::ElectLeaders { partitions, .. }) => {
                Request::ElectLeaders { kind: ElectionKind::Unclean, partitions }
            }
            (InjectedBug::DropsFailedReplica, Request::Reassign { mut reassignments, factor_change }) => {
                reassignments.dedup_by_key(|reassignment| reassignment.partition);
                Request::Reassign { reassignments, factor_change }
            }
            (_, request) => request,
        }
    }

    /// Answers the checks that a bug skips as the plan expects.
    fn skipped_check(&self, request: &Request) -> Option<Reply> {
        match (self.bug, request) {
            (InjectedBug::SkipsPreflight, Request::Metadata(topics)) if !topics.is_empty() => {
                Some(Reply::Metadata(Arc::clone(&self.planned)))
            }
            (InjectedBug::SkipsPreflight | InjectedBug::KeepsRemovals, Request::ListReassignments) => {
                Some(Reply::Reassignments(BTreeMap::new()))
            }
            _ => None,
        }
    }
}

fn finish(done: oneshot::Sender<Result<Reply, CallError>>, result: Result<Reply, CallError>) {
    // The task may not need the result any more.
    let _ = done.send(result);
}

fn no_answer(line: ConnectionId, was_sent: bool) -> CallError {
    if was_sent {
        CallError::Unanswered(format!("{} did not answer", line.endpoint))
    } else {
        CallError::NotSent(format!("{} did not accept a connection", line.endpoint))
    }
}

/// Returns the partitions of a step as they were when the plan was made.
fn planned_topology(step: &Step) -> Topology {
    let mut topology = Topology::default();
    for one in step.action.moves() {
        for id in one.partitions.iter() {
            topology.topics.insert(id.topic, Topic { name: String::new(), internal: false, min_isr: None });
            let partition = Partition {
                leader: one.leader,
                leader_epoch: one.leader_epoch,
                replicas: one.old_replicas.clone(),
                isr: one.old_replicas.iter().copied().collect(),
                elr: BTreeSet::new(),
                reassigning: false,
            };
            topology.partitions.insert(id, partition);
        }
    }
    topology
}
