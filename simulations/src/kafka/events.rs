//! The events of the simulated cluster. Each names the controller epoch or the broker process that
//! it belongs to, so that it is dropped if that process ends first.

use super::lag::FetchedRecords;
use super::protocol::{CallId, ClusterRequest, Response};
use super::state::{IncarnationId, PartitionIndex, Socket};
use tanist_model::basics::ids::{BrokerId, ControllerId, TopicId};
use tanist_model::basics::time::Timestamp;

#[derive(Debug)]
pub(super) enum ModelEvent {
    ControllerTask(QuorumEpoch, ControllerTask),
    /// The controllers elect a new active controller, unless the present one works again.
    ElectController,
    /// A controller has started and follows the quorum.
    ControllerStarted(ControllerId, u64),
    BrokerTask(BrokerId, IncarnationId, BrokerTask),
    /// A burst of writes to a topic begins or ends. The time says when the topic's traffic was set;
    /// the event is dropped if the traffic has been replaced since.
    BurstBeginsOrEnds(TopicId, Timestamp),
    /// A broker with the fault `lag` sends a fetch. The event names no process, because the fault
    /// outlasts a restart.
    SendLateFetch(BrokerId),
    ConnectArrived(Socket),
    RequestArrived(Socket),
    ResponseReady(Socket, Box<Response>),
    /// A request reaches the active controller, or is tried again because there was none.
    RequestForwarded(Box<ForwardedRequest>),
    /// The active controller of this epoch has executed a forwarded request.
    ControllerResponded(QuorumEpoch, Box<ForwardedRequest>, Box<Response>),
}

/// An epoch of the controller quorum. Tasks of earlier epochs are dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct QuorumEpoch(pub(super) i32);

#[derive(Debug, Clone, Copy)]
pub(super) enum ControllerTask {
    WriteNoOpRecord,
    CheckSessions,
    RebalanceLeaders,
}

#[derive(Debug, Clone)]
pub(super) enum BrokerTask {
    Register(u32),
    /// The broker has read the metadata log up to its registration.
    FinishStartup,
    SendHeartbeat,
    /// The broker has applied the oldest batch in `unapplied_metadata`. The number is its
    /// `metadata_read_session`: if it has changed, the task is dropped.
    ApplyMetadata(u64),
    /// Followers on this broker that are catching up have fetched all missing records, or as many
    /// as their replication quotas allow.
    ContinueCatchUp,
    SendIsrChanges,
    /// The broker's fetches tell leaders that it has caught up, so that they can add it to their
    /// ISRs.
    AnnounceCaughtUp,
    CheckFollowerLag,
    /// The in-sync followers get the newest records.
    ReplicateRecords(PartitionIndex),
    /// A broker with the fault `lag` gets the response to a fetch.
    ReceiveLateFetch(Vec<FetchedRecords>),
    ExpireProduce(PartitionIndex, CallId),
    BlockWrites,
    RequestShutdown,
    Exit,
}

impl BrokerTask {
    /// Returns whether this task can change which partitions serve clients. A task that only sends
    /// a request to the controller cannot: the resulting metadata change is an event of its own.
    pub(super) fn may_change_availability(&self) -> bool {
        match self {
            Self::FinishStartup
            | Self::ApplyMetadata(_)
            | Self::ContinueCatchUp
            | Self::SendIsrChanges
            | Self::ReplicateRecords(_)
            | Self::BlockWrites
            | Self::Exit => true,
            Self::Register(_)
            | Self::SendHeartbeat
            | Self::AnnounceCaughtUp
            | Self::CheckFollowerLag
            | Self::ReceiveLateFetch(_)
            | Self::ExpireProduce(..)
            | Self::RequestShutdown => false,
        }
    }
}

/// A request for the active controller. If a broker forwards it, `via` names that broker.
#[derive(Debug)]
pub(super) struct ForwardedRequest {
    pub(super) socket: Socket,
    pub(super) via: Option<(BrokerId, IncarnationId)>,
    pub(super) request: ClusterRequest,
    pub(super) deadline: Timestamp,
}
