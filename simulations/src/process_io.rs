//! Inputs and outputs of a simulated process: network, disk, timers and operators. The process only
//! sees its own clock.

use std::time::Duration;

use tanist_consensus::wire::RaftPeerMessage;
use tanist_consensus::{Persist, PersistToken};
use tanist_controller::Now;
use tanist_controller::event::{CommittedRecord, NodeRole, OperationId, PauseFile, PeerMessage};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{IncidentId, NodeId, Term};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::Fact;
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::plan::{PlanDigest, Step};
use tanist_model::failover::review::{Review, ReviewBrief};
use tanist_model::operator::notification::Notification;
use tanist_model::operator::request::OperatorRequest;

use super::clock::Clock;
use super::kafka::Kafka;
use super::kafka::protocol::{
    CallId, Client, ClusterRequest, ConnectionId, Delivery, Endpoint, Request,
};

#[derive(Debug, Clone)]
pub(crate) enum ProcessInput {
    RaftTick,
    ControllerTick,
    Frame(NodeId, Frame),
    /// The other node's process has ended.
    LinkDown(NodeId),
    /// A write is complete. The duration is the time of the sync, or zero if none was requested.
    DiskDone(PersistToken, Duration),
    DiskFailed,
    KafkaEvent(Box<Delivery>),
    /// A timer has expired that a task of the Kafka code has set.
    KafkaTimer(u64),
    Reviewed(IncidentId, PlanDigest, Box<Review>),
    PauseFile(PauseFile),
    OperatorRequest(u64, Box<OperatorRequest>),
    /// The audit store is synced, so the Raft log can be cut up to the last synced audit record.
    Checkpoint,
}

#[derive(Debug, Clone, strum::IntoStaticStr)]
pub(crate) enum Frame {
    Raft(Box<RaftPeerMessage>),
    /// Any other message, such as a report.
    NonRaft(Box<PeerMessage>),
}

#[derive(Debug)]
pub(crate) enum ProcessOutput {
    Send(NodeId, Frame),
    Persist(Persist),
    /// An input for the process itself at a later time.
    Schedule(Timestamp, ProcessInput),
    /// Asks the language model to review a plan. The string is the prompt.
    RequestReview(IncidentId, PlanDigest, Box<ReviewBrief>, String),
    Answer(u64, Box<OperatorResponse>),
    CheckEvent(CheckEvent),
    Exit(String),
}

#[derive(Debug)]
pub(crate) enum CheckEvent {
    RoleChanged(NodeRole),
    RecordCommitted(Box<CommittedRecord>),
    StepStarted {
        operation: OperationId,
        step: Box<Step>,
        term: Term,
        /// How long the step may be sent, on the process's own clock.
        within: Duration,
    },
    ChangeRequestSent {
        operation: OperationId,
        call: CallId,
        request: Box<Request>,
    },
    StepFinished(OperationId, Box<StepStatus>),
    /// The complete list of alerts that the process sends to people, or `None` if it leaves the
    /// sending to another node.
    Notified(Option<Vec<Notification>>),
    Warning(String),
    /// The controller has noticed a bug of its own.
    Bug(String),
}

#[derive(Debug)]
pub(crate) struct ProcessContext<'a> {
    pub(crate) me: NodeId,
    /// Simulated time, which the process does not know.
    pub(crate) world_time: Timestamp,
    pub(crate) clock: Clock,
    pub(crate) kafka: &'a mut Kafka,
    pub(crate) outputs: &'a mut Vec<ProcessOutput>,
    /// New facts from the probe.
    pub(crate) facts: Vec<Fact>,
}

impl<'a> ProcessContext<'a> {
    pub(crate) fn new(
        me: NodeId,
        world_time: Timestamp,
        clock: Clock,
        kafka: &'a mut Kafka,
        outputs: &'a mut Vec<ProcessOutput>,
    ) -> Self {
        Self {
            me,
            world_time,
            clock,
            kafka,
            outputs,
            facts: Vec::new(),
        }
    }

    /// Returns the time on the process's own monotonic clock.
    pub(crate) fn now(&self) -> Timestamp {
        self.clock.local(self.world_time)
    }

    pub(crate) fn controller_time(&self) -> Now {
        Now {
            at: self.now(),
            wall_ms: self.clock.wall_ms(self.world_time),
        }
    }

    pub(crate) fn connection(&self, to: Endpoint, connection: u8) -> ConnectionId {
        ConnectionId {
            client: Client::Node(self.me),
            endpoint: to,
            index: connection,
        }
    }

    /// Sends a request. Opens the connection if necessary.
    pub(crate) fn request(
        &mut self,
        line: ConnectionId,
        request: impl Into<ClusterRequest>,
    ) -> CallId {
        self.kafka.send_request(self.world_time, line, request)
    }

    pub(crate) fn connect(&mut self, line: ConnectionId) -> CallId {
        self.kafka.connect(self.world_time, line)
    }

    pub(crate) fn close(&mut self, line: ConnectionId) {
        self.kafka.close(self.world_time, line);
    }

    /// Sets a timer on the process's own clock.
    pub(crate) fn schedule(&mut self, after: Duration, what: ProcessInput) {
        let at = self.world_time.plus(self.clock.world_duration(after));
        self.outputs.push(ProcessOutput::Schedule(at, what));
    }

    pub(crate) fn notify_checks(&mut self, note: CheckEvent) {
        self.outputs.push(ProcessOutput::CheckEvent(note));
    }
}
