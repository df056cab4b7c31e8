//! Inputs and outputs of a simulated process: network, disk, timers and operators.

use std::time::Duration;

use tanist_core::consensus::wire::RaftPeerMessage;
use tanist_core::consensus::{Persist, PersistToken};
use tanist_core::control::event::{CommittedRecord, NodeRole, OperationId, PauseFile, PeerMessage};
use tanist_model::ids::{IncidentId, NodeId, Term};
use tanist_model::notification::Notification;
use tanist_model::operator::{OperatorRequest, OperatorResponse};
use tanist_model::plan::{PlanDigest, Step};
use tanist_model::record::StepStatus;
use tanist_model::review::{Review, ReviewBrief};
use tanist_model::time::Timestamp;

use super::kafka::protocol::{CallId, Delivery, Request};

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
    /// A task of the code for Kafka has waited long enough.
    KafkaTimer(u64),
    Reviewed(IncidentId, PlanDigest, Box<Review>),
    PauseFile(PauseFile),
    OperatorRequest(u64, Box<OperatorRequest>),
    /// The audit store is synced, so the Raft log can be cut up to there.
    Checkpoint,
}

#[derive(Debug, Clone)]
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
    /// Includes the prompt.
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
    /// The process tells people about these alerts, or leaves that to another node.
    Notified(Option<Vec<Notification>>),
    Warning(String),
}
