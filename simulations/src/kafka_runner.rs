//! Runs the production code for Kafka in a simulated process: continues its tasks, passes their
//! calls to the simulated cluster, and passes the responses back.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use kafka_protocol::ResponseError;

use super::executor::Executor;
use super::injected_bug::InjectedBug;
use super::kafka::fast_failover::{cancelled_partitions, failover_partitions};
use super::kafka::protocol::{
    CallId, ClientEvent, ClusterRequest, ConnectionId, Delivery, Endpoint, Response,
};
use super::network::{Call, CallResult, SimulatedNetwork};
use super::process_io::{CheckEvent, ProcessContext, ProcessInput};
use tanist_controller::event::{Event, NodeRole, OperationId, StepResult};
use tanist_failover::policy::PLAN_VALID_FOR;
use tanist_kafka_operations::timing::PollIntervals;
use tanist_kafka_operations::{
    Applied, CallError, Cause, Client, ElectionKind, Network, Purpose, ReadSizes, Reply, Request,
    StepSender,
};
use tanist_model::basics::ids::{BrokerId, Listener, Term, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::plan::{Action, Step};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, PartitionSet, Topic};

/// The first ID for tasks that send no step, such as probes. A step's task has the ID of its
/// operation, which is lower.
const FIRST_PROBE_TASK: u64 = 1 << 62;

/// With the injected bug `SendsAfterLease`, a step overruns its time limit by this much.
const LEASE_OVERRUN: Duration = Duration::from_secs(2);

pub(crate) struct KafkaRunner {
    pub(crate) client: Arc<Client<SimulatedNetwork>>,
    actuator: Arc<StepSender<SimulatedNetwork>>,
    tasks: Executor<Option<Event>>,
    calls: mpsc::Receiver<Call>,
    /// The last ID that was given to a task or a timer.
    last_id: u64,
    sleepers: BTreeMap<u64, oneshot::Sender<()>>,
    connections: BTreeMap<u64, OpenConnection>,
    waiting: BTreeMap<CallId, WaitingCall>,
    results: Vec<Event>,
    bug: InjectedBug,
    /// The metadata that the last step's plan assumed. The injected bug `SkipsPreflight` returns it
    /// in place of Kafka's.
    planned: Arc<ClusterMetadata>,
}

struct OpenConnection {
    id: ConnectionId,
    purpose: Purpose,
    opened_by: CallId,
    /// Dropped to tell the client that the connection must not be used again. `None` after a
    /// request has timed out on it.
    usable: Option<oneshot::Receiver<()>>,
    on_close: Option<oneshot::Sender<()>>,
}

struct WaitingCall {
    connection: u64,
    purpose: Purpose,
    /// Whether the call waits for a response. If not, it only waits until the connection is open.
    is_request: bool,
    within: Duration,
    deadline: Timestamp,
    done: oneshot::Sender<CallResult>,
}

impl KafkaRunner {
    pub(crate) fn new(
        brokers: Vec<BrokerId>,
        intervals: PollIntervals,
        sizes: ReadSizes,
        bug: InjectedBug,
    ) -> Self {
        let (sender, calls) = mpsc::channel();
        let client = Client::new(
            SimulatedNetwork::new(brokers, sizes.partitions_per_page, sender),
            intervals,
            sizes,
            Listener::clients(),
        );
        Self {
            actuator: Arc::new(StepSender::new(Arc::clone(&client))),
            client,
            tasks: Executor::default(),
            calls,
            last_id: FIRST_PROBE_TASK,
            sleepers: BTreeMap::new(),
            connections: BTreeMap::new(),
            waiting: BTreeMap::new(),
            results: Vec::new(),
            bug,
            planned: Arc::default(),
        }
    }

    /// Starts the probes, and keeps the connections for steps open.
    pub(crate) fn start(&mut self, context: &mut ProcessContext<'_>) {
        let actuator = Arc::clone(&self.actuator);
        self.client.start_probes();
        self.client
            .network
            .spawn(async move { actuator.keep_connected().await }.boxed());
        self.run(context);
    }

    pub(crate) fn set_role(&self, role: NodeRole) {
        let term = if let NodeRole::Leader(term) = role {
            term.0
        } else {
            0
        };
        self.client
            .network
            .leading_term
            .store(term, Ordering::Relaxed);
    }

    pub(crate) fn apply(
        &mut self,
        context: &mut ProcessContext<'_>,
        operation: OperationId,
        step: Step,
        term: Term,
        within: Duration,
    ) {
        if self.bug == InjectedBug::SkipsPreflight {
            self.planned = Arc::new(planned_metadata(&step));
        }

        let within = if self.bug == InjectedBug::SendsAfterLease {
            within + LEASE_OVERRUN
        } else {
            within
        };
        let actuator = Arc::clone(&self.actuator);
        let bug = self.bug;
        self.tasks.spawn(operation.0, async move {
            let mut result = match step.action {
                Action::Isolate { .. } => Applied {
                    result: Ok(StepStatus::Done {
                        applied: PartitionSet::default(),
                        refused: Vec::new(),
                    }),
                    open_request: None,
                    only_elected: false,
                },
                _ => actuator.apply(&step, term, within).await,
            };

            if bug == InjectedBug::ForgetsOpenRequests {
                result.open_request = None;
            }

            Some(Event::StepFinished {
                operation,
                result: StepResult::new(&step, result),
            })
        });

        self.run(context);
    }

    pub(crate) fn read_back(
        &mut self,
        context: &mut ProcessContext<'_>,
        operation: OperationId,
        excluded: BTreeSet<BrokerId>,
        mut topics: BTreeSet<TopicId>,
    ) {
        // The injected bug fakes the response to each metadata request that names topics. It must
        // fool only the check before a step, so read back all topics here.
        if self.bug == InjectedBug::SkipsPreflight {
            topics.clear();
        }

        let actuator = Arc::clone(&self.actuator);
        self.tasks.spawn(operation.0, async move {
            Some(Event::ReadBack {
                operation,
                result: actuator.read_back(&excluded, &topics).await,
            })
        });
        self.run(context);
    }

    /// Wakes the task that sleeps with this timer, if there is one.
    pub(crate) fn on_timer(&mut self, context: &mut ProcessContext<'_>, timer: u64) {
        match self.sleepers.remove(&timer) {
            // The task may have stopped waiting for this timer.
            Some(sleeper) => drop(sleeper.send(()).map(|()| self.run(context))),
            None => self.expire_calls(context),
        }
    }

    /// Fails the calls whose deadline has passed. Call this with each tick, because only the calls
    /// of steps have timers of their own.
    pub(crate) fn expire_calls(&mut self, context: &mut ProcessContext<'_>) {
        let now = context.now();
        for (_, late) in self
            .waiting
            .extract_if(.., |_, call| now >= call.deadline)
            .collect::<Vec<_>>()
        {
            // Close the connection only if no other call waits on it, because those may still get a
            // response.
            if !self
                .waiting
                .values()
                .any(|other| other.connection == late.connection)
            {
                self.close(context, late.connection, Cause::Closed);
            } else if let Some(connection) = self.connections.get_mut(&late.connection) {
                connection.usable = None;
            }

            let cause = if late.is_request {
                Cause::NoResponse(late.within)
            } else {
                Cause::ConnectTimedOut
            };
            self.fail(late, cause);
        }

        self.run(context);
    }

    pub(crate) fn on_kafka_event(&mut self, context: &mut ProcessContext<'_>, delivery: Delivery) {
        let call = delivery.call;
        let received = match delivery.event {
            ClientEvent::Opened => (Reply::Done.into(), None),
            ClientEvent::Responded {
                response,
                throttle_time,
            } => match (*response, self.bug) {
                (Response::ApiVersions(_), InjectedBug::TrustsEveryRelease) => {
                    (Response::ApiVersions(KafkaRelease::V4_4), throttle_time)
                }
                (response, _) => (response, throttle_time),
            },
            lost @ (ClientEvent::Refused | ClientEvent::Closed) => {
                let cause = if lost == ClientEvent::Refused {
                    Cause::ConnectionRefused
                } else {
                    Cause::Closed
                };
                if let Some((number, _)) = self
                    .connections
                    .iter()
                    .find(|(_, open)| open.opened_by == call)
                {
                    self.close(context, *number, cause);
                }

                return self.run(context);
            }
        };

        // The task may not need the response any more.
        if let Some(waiting) = self.waiting.remove(&call) {
            let _ = waiting.done.send(Ok(received));
        }
        self.run(context);
    }

    pub(crate) fn take_results(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.results)
    }

    /// Returns the number of calls whose result is still wanted.
    pub(crate) fn pending_requests(&self) -> usize {
        self.waiting
            .values()
            .filter(|waiting| !waiting.done.is_canceled())
            .count()
    }

    /// Continues all tasks until they wait for Kafka or for time to pass.
    pub(crate) fn run(&mut self, context: &mut ProcessContext<'_>) {
        self.client
            .network
            .now
            .store(context.now().0, Ordering::Relaxed);

        // New calls belong to the task that was polled last.
        let mut task = FIRST_PROBE_TASK;
        loop {
            while let Ok(call) = self.calls.try_recv() {
                self.start_call(context, OperationId(task), call);
            }
            let Some((polled, result)) = self.tasks.poll_next() else {
                return;
            };
            task = polled;
            if let Poll::Ready(event) = result {
                self.results.extend(event);
            }
        }
    }

    fn new_id(&mut self) -> u64 {
        self.last_id = self.last_id.saturating_add(1);
        self.last_id
    }

    fn start_call(&mut self, context: &mut ProcessContext<'_>, operation: OperationId, call: Call) {
        match call {
            Call::Sleep(span, done) => {
                let timer = self.new_id();
                self.sleepers.insert(timer, done);
                context.schedule(span, ProcessInput::KafkaTimer(timer));
            }
            Call::Spawn(task) => {
                let id = self.new_id();
                self.tasks.spawn(id, task.map(|()| None));
            }
            Call::Report(fact) => context.facts.push(fact),
            Call::Open {
                purpose: Purpose::SignOfLife,
                ..
            } if self.bug == InjectedBug::SkipsPreflight => {}
            Call::Open {
                connection,
                broker,
                purpose,
                usable,
            } => {
                let is_free =
                    |id: &ConnectionId| self.connections.values().all(|open| open.id != *id);
                let ids =
                    (0..=u8::MAX).map(|index| context.connection(Endpoint::Broker(broker), index));
                let Some(id) = ids.into_iter().find(is_free) else {
                    return;
                };

                let opened_by = context.connect(id);
                self.connections.insert(
                    connection,
                    OpenConnection {
                        id,
                        purpose,
                        opened_by,
                        usable: Some(usable),
                        on_close: None,
                    },
                );
            }
            Call::Send {
                connection,
                request,
                within,
                done,
            } => {
                let Some(&OpenConnection {
                    id,
                    purpose,
                    opened_by,
                    usable: Some(_),
                    ..
                }) = self.connections.get(&connection)
                else {
                    return;
                };

                let is_request = request.is_some();
                let closes_early =
                    self.bug == InjectedBug::ClosesBeforeCancel && purpose == Purpose::Steps;
                let within = if closes_early {
                    within.min(PLAN_VALID_FOR)
                } else {
                    within
                };
                let call = match request {
                    None => opened_by,
                    Some(ClusterRequest::Shared(request)) if purpose == Purpose::Steps => {
                        if let Some(reply) = self.skipped_check(&request) {
                            return drop(done.send(Ok((reply.into(), None))));
                        }
                        self.send_for_step(context, id, operation, request, within)
                    }
                    Some(request) => context.request(id, request),
                };

                let deadline = context.now().plus(within);
                self.waiting.insert(
                    call,
                    WaitingCall {
                        connection,
                        purpose,
                        is_request,
                        within,
                        deadline,
                        done,
                    },
                );
            }
            Call::AwaitClose(connection, sender) => {
                if let Some(open) = self.connections.get_mut(&connection) {
                    open.on_close = Some(sender);
                }
            }
            Call::Close(connection) => self.close(context, connection, Cause::Closed),
        }
    }

    fn send_for_step(
        &mut self,
        context: &mut ProcessContext<'_>,
        connection: ConnectionId,
        operation: OperationId,
        request: Request,
        within: Duration,
    ) -> CallId {
        let request = self.inject_bug(request);
        let call = context.request(connection, request.clone());
        if request.is_change() {
            context.notify_checks(CheckEvent::ChangeRequestSent {
                operation,
                call,
                request: Box::new(request),
            });
        }
        context.schedule(within, ProcessInput::KafkaTimer(self.new_id()));
        call
    }

    /// Closes a connection, and tells all tasks that wait for it.
    fn close(&mut self, context: &mut ProcessContext<'_>, connection: u64, cause: Cause) {
        let Some(open) = self.connections.remove(&connection) else {
            return;
        };
        context.close(open.id);
        for (_, lost) in self
            .waiting
            .extract_if(.., |_, call| call.connection == connection)
            .collect::<Vec<_>>()
        {
            self.fail(lost, cause);
        }
    }

    fn fail(&self, call: WaitingCall, cause: Cause) {
        let is_resent =
            self.bug == InjectedBug::ResendsWithoutResponse && call.purpose == Purpose::Steps;
        let message = if call.is_request {
            "a broker did not respond"
        } else {
            "a broker did not accept a connection"
        };
        let error = CallError {
            cause,
            may_have_arrived: call.is_request && !is_resent,
            message: message.to_owned(),
        };

        // The task may not wait any more.
        let _ = call.done.send(Err(error));
    }

    /// Changes a request if a bug is injected.
    fn inject_bug(&self, request: Request) -> Request {
        match (self.bug, request) {
            (InjectedBug::UncleanElections, Request::ElectLeaders { partitions, .. }) => {
                Request::ElectLeaders {
                    kind: ElectionKind::Unclean,
                    partitions,
                }
            }
            (
                InjectedBug::DropsFailedReplica,
                Request::Reassign {
                    mut reassignments,
                    factor_change,
                },
            ) => {
                reassignments.dedup_by_key(|reassignment| reassignment.partition);
                Request::Reassign {
                    reassignments,
                    factor_change,
                }
            }
            (InjectedBug::RisksTwoReplicas, mut request)
                if failover_partitions(&request).next().is_some() =>
            {
                if let Request::Reassign { reassignments, .. } = &mut request {
                    reassignments
                        .first_mut()
                        .and_then(|first| first.replicas.as_mut()?.pop());
                }
                request
            }
            (_, request) => request,
        }
    }

    /// Fakes the response to a check that the injected bug skips, so that the check finds what the
    /// plan expects. Returns `None` for all other requests.
    fn skipped_check(&self, request: &Request) -> Option<Reply> {
        match (self.bug, request) {
            (InjectedBug::SkipsPreflight, Request::Metadata(topics)) if !topics.is_empty() => {
                Some(Reply::Metadata(Arc::clone(&self.planned)))
            }
            (
                InjectedBug::SkipsPreflight | InjectedBug::SkipsForwardCheck,
                Request::ListReassignments,
            ) => Some(Reply::Reassignments(BTreeMap::new())),
            (
                InjectedBug::SkipsForwardCheck | InjectedBug::SkipsReplicaCheck,
                Request::CheckReplica { partition, .. },
            ) => Some(Reply::PartitionResults(
                [(*partition, Some(ResponseError::InvalidReplicationFactor))].into(),
            )),
            (InjectedBug::KeepsRemovals, _) if cancelled_partitions(request).next().is_some() => {
                Some(Reply::PartitionResults(BTreeMap::new()))
            }
            _ => None,
        }
    }
}

/// Returns the partitions of a step as they were when the plan was made.
fn planned_metadata(step: &Step) -> ClusterMetadata {
    let mut metadata = ClusterMetadata::default();
    for one in step.action.moves() {
        for id in one.partitions.iter() {
            metadata.topics.insert(
                id.topic,
                Topic {
                    name: String::new(),
                    internal: false,
                    min_isr: None,
                },
            );
            let partition = Partition {
                leader: one.leader,
                leader_epoch: one.leader_epoch,
                replicas: one.old_replicas.clone(),
                isr: one.old_replicas.iter().copied().collect(),
                elr: BTreeSet::new(),
                reassigning: false,
            };

            metadata.partitions.insert(id, partition);
        }
    }

    metadata
}
