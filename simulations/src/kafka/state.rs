//! The state of the simulated cluster: brokers, controllers, partitions, replicas and connections.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::fault::{Direction, Listener};
use super::forwarding::ForwardingConnection;
use super::log::Log;
use super::partition_change::PartitionState;
use super::protocol::{CallId, ClusterRequest, RecordId, Response, ThrottledReplicas};
use super::spec::{Traffic, WriteRate};
use super::throttle::Quotas;
use tanist_model::basics::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionId, Rack, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata};

/// A position in `Kafka::partitions`. It is not reused after the topic has been deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartitionIndex(pub(super) usize);

/// Identifies a process from its start to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IncarnationId(pub(super) u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Socket(pub(super) u64);

/// Records that a leader acknowledged with `acks=1` before its followers had them. Excludes the
/// offset `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UnreplicatedRange {
    pub(super) leader: BrokerId,
    pub(super) epoch: LeaderEpoch,
    pub(super) from: u64,
    pub(super) to: u64,
    /// The records have arrived at this rate, without a pause, until `written_until`.
    pub(super) rate: WriteRate,
    pub(super) written_until: Timestamp,
}

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) rack: Option<Rack>,
    pub(super) process: ProcessState,
    pub(super) incarnation: IncarnationId,
    pub(super) phase: BrokerPhase,
    pub(super) epoch: Option<BrokerEpoch>,
    pub(super) last_shutdown: Shutdown,
    /// Whether it was told to start while it was still shutting down.
    pub(super) starts_after_shutdown: bool,
    pub(super) disk: DiskState,
    pub(super) replication_frozen: Option<Direction>,
    /// Whether it cannot fetch from other leaders.
    pub(super) is_fetching_frozen: bool,
    /// The delay of the fault `lag`: how much later than usual this broker replicates records as an
    /// in-sync follower.
    pub(super) lag: Duration,
    pub(super) controller_link: Connectivity,
    /// The last heartbeat could not be sent, because the link was cut or no controller was active.
    pub(super) heartbeat_overdue: bool,
    /// The connection on which the broker forwards requests to the controller. `None` until its
    /// process forwards one.
    pub(super) forwarding: Option<ForwardingConnection>,
    /// `None` while the broker cannot read the metadata log.
    pub(super) reading_metadata_since: Option<Timestamp>,
    /// The broker's offset in the metadata log when it last started or stopped reading.
    pub(super) metadata_read_to: u64,
    pub(super) last_metadata_fetch: Timestamp,
    /// Counts how often the broker has resumed reading the metadata log.
    pub(super) metadata_read_session: u64,
    /// How much longer than usual the broker takes to use a change of the metadata.
    pub(super) metadata_delay: Duration,
    /// The broker's CPU time so far for the requests whose cost grows with the size of the cluster.
    pub(super) reading_work: Duration,
    /// Whether its settings cordon all its log directories.
    pub(super) wants_cordon: bool,
    /// Whether the broker has told the controller that its log directories are cordoned.
    pub(super) is_cordoned: bool,
    /// The fault that begins when a fast failover arrives here.
    pub(super) fault_at_failover: Option<super::fault::FaultKind>,
    pub(super) unapplied_metadata: VecDeque<Arc<MetadataBatch>>,
    pub(super) busy_until: Timestamp,
    /// The metadata that the broker still uses, if it is outdated.
    pub(super) stale_view: Option<Arc<ClusterMetadata>>,
    pub(super) stale_view_since: Timestamp,
    pub(super) hosted: BTreeSet<PartitionIndex>,
    /// Partitions led by this broker whose ISR it wants to change.
    pub(super) pending_isr_changes: BTreeSet<PartitionIndex>,
    pub(super) waiting_for_disk: Vec<Socket>,
    pub(super) quotas: Quotas,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shutdown {
    Clean,
    Unclean,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcessState {
    Running,
    Stopped,
    Dead,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BrokerPhase {
    Starting,
    CatchingUp,
    Serving,
    ShuttingDown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskState {
    Healthy,
    /// The device no longer responds, but no write has blocked yet.
    Stalling,
    Blocked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Connectivity {
    #[default]
    Open,
    Cut,
    Frozen(Direction),
}

/// The condition of a path to one listener of a broker, or to the controllers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct PathState {
    pub(super) connectivity: Connectivity,
    pub(super) delay: std::time::Duration,
    pub(super) throttle: Option<std::time::Duration>,
    pub(super) denied: Option<DeniedRequests>,
    /// Every new connection is closed, as if the broker had too many.
    pub(super) closes_new_connections: bool,
    /// Whether a proxy stands before the listener. It accepts and closes each connection that the
    /// broker would refuse.
    pub(super) has_proxy: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeniedRequests {
    All,
    Changes,
}

impl DeniedRequests {
    pub(super) fn covers(self, request: &ClusterRequest) -> bool {
        match self {
            Self::All => *request != ClusterRequest::ApiVersions,
            Self::Changes => request.changes_cluster(),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NetworkPath {
    Broker(BrokerId, Listener),
    /// The path from the clients of one listener to all controllers.
    Controllers(Listener),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Controller {
    pub(super) process: ProcessState,
    pub(super) incarnation: u64,
    /// `None` until the controller has caught up with the quorum after its start.
    pub(super) following_since: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BrokerRegistration {
    pub(super) epoch: BrokerEpoch,
    pub(super) incarnation: IncarnationId,
    pub(super) fence: FenceState,
    pub(super) shutdown: ControlledShutdown,
    /// When the broker's last heartbeat arrived, on the active controller's clock.
    pub(super) last_heartbeat: Timestamp,
    /// The offset that the broker's last heartbeat reported.
    pub(super) metadata_read_to: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FenceState {
    Fenced,
    Unfenced,
}

/// Whether a broker has requested a controlled shutdown. The offset is the one that other brokers
/// must have read before it may exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ControlledShutdown {
    NotRequested,
    RequestedAt(u64),
}

impl BrokerRegistration {
    pub(super) fn is_active(&self) -> bool {
        self.fence == FenceState::Unfenced && self.shutdown == ControlledShutdown::NotRequested
    }

    pub(super) fn broker_state(&self) -> BrokerState {
        match (self.fence, self.shutdown) {
            (FenceState::Fenced, _) => BrokerState::Fenced,
            (FenceState::Unfenced, ControlledShutdown::RequestedAt(_)) => BrokerState::ShuttingDown,
            (FenceState::Unfenced, ControlledShutdown::NotRequested) => BrokerState::Active,
        }
    }
}

#[derive(Debug)]
pub(super) struct MetadataBatch {
    pub(super) changes: Vec<(PartitionIndex, Arc<PartitionState>)>,
    pub(super) deleted: Vec<PartitionIndex>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) min_isr: Option<u16>,
    pub(super) throttled_replicas: ThrottledReplicas,
    pub(super) partitions: Vec<PartitionIndex>,
    pub(super) traffic: Traffic,
    pub(super) traffic_since: Timestamp,
}

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) exists: bool,
    pub(super) state: Arc<PartitionState>,
    pub(super) replicas: Vec<Replica>,
    /// The log up to the last record that was acknowledged with `acks=all`.
    pub(super) acknowledged_log: Log,
    pub(super) unreplicated: Vec<UnreplicatedRange>,
    /// How many of the lost `acks=1` records a follower had replicated.
    pub(super) lost_although_replicated: u64,
    /// The `acks=1` records that old leaders have acknowledged after another one was elected.
    pub(super) acknowledged_after_election: u64,
    /// The IDs of the records from individual produce requests, by offset and leader epoch.
    pub(super) records: BTreeMap<(u64, LeaderEpoch), RecordId>,
    /// How fast clients write at this moment. It is zero between two bursts.
    pub(super) write_rate: WriteRate,
    /// The recent values of `write_rate`, oldest first, each with the time at which it began.
    pub(super) write_rates: Vec<(Timestamp, WriteRate)>,
    pub(super) written_until: Timestamp,
    /// Fractions of steadily written records, in millionths: `acks=all`, then `acks=1`.
    pub(super) partial_records: (u64, u64),
}

/// A replica that a partition has lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemovedReplica {
    pub partition: PartitionId,
    pub broker: BrokerId,
    /// How many replicas the partition had before.
    pub had: usize,
    /// The late fast failover that began the removal. `None` if there was none, or if a fast
    /// failover removed the replica at once.
    pub cause: Option<super::fast_failover::LateFailover>,
}

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) broker: BrokerId,
    pub(super) log: Log,
    pub(super) high_watermark: u64,
    pub(super) applied_state: Arc<PartitionState>,
    pub(super) leader_state: Option<Box<LeaderState>>,
    pub(super) fetch_state: FetchState,
    /// When the replica last had all records of the current leader. `None` if this has not happened
    /// under this leader.
    pub(super) caught_up_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FetchState {
    /// The replica has no leader to fetch from, or cannot reach its leader.
    Idle,
    /// The follower fetches, and will have caught up at this time.
    CatchingUp(Timestamp),
    /// The follower lags, and a replication quota lets it fetch again at this time.
    Throttled(Timestamp),
    /// The follower has all records, and gets new ones as they are written.
    CaughtUp,
}

#[derive(Debug)]
pub(super) struct LeaderState {
    pub(super) epoch: LeaderEpoch,
    /// The epoch of the newest change that the leader knows. It ignores older changes.
    pub(super) partition_epoch: u32,
    pub(super) isr: Vec<BrokerId>,
    pub(super) delayed_produces: Vec<DelayedProduce>,
    /// Whether a task is scheduled that replicates new records to the in-sync followers.
    pub(super) replication_scheduled: bool,
}

#[derive(Debug)]
pub(super) struct DelayedProduce {
    pub(super) socket: Socket,
    pub(super) call: CallId,
    pub(super) offset: u64,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: super::protocol::ConnectionId,
    pub(super) opened_by: CallId,
    pub(super) state: ConnectionState,
    /// Requests on the way to the server, or held up by a frozen path.
    pub(super) in_flight: VecDeque<(CallId, ClusterRequest)>,
    /// Requests that have reached the server, which has not started on them.
    pub(super) received: VecDeque<(CallId, ClusterRequest)>,
    pub(super) serving: Option<(CallId, ClusterRequest)>,
    /// Responses that the server has sent, but that a frozen path holds up.
    pub(super) held_responses: Vec<(CallId, Box<Response>)>,
    pub(super) last_request_arrival: Timestamp,
    pub(super) last_delivery: Timestamp,
    /// When the server last passed on a response of the active controller.
    pub(super) forwarded_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConnectionState {
    Connecting,
    /// The connection is opened for a request. The client is told only if it is refused.
    ConnectingForRequest,
    Open,
    ClosedByClient,
    /// The server has closed the connection, but a frozen path hides this from the client.
    ClosedByServer,
}

/// Records that were acknowledged with `acks=all` and then lost. Excludes the offset `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostRange {
    pub partition: PartitionId,
    pub from: u64,
    pub to: u64,
    pub at: Timestamp,
}

/// An unclean election that a request has caused, with the logs as they were just before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UncleanElection {
    pub partition: PartitionId,
    /// The epoch in which the partition had no leader.
    pub leaderless_epoch: LeaderEpoch,
    pub leader: BrokerId,
    /// The offset after the last record that was acknowledged with `acks=all`.
    pub acknowledged_end: u64,
    /// The highest high watermark of all replicas. Records with `acks=1` move it beyond
    /// `acknowledged_end`.
    pub high_watermark: u64,
    /// How many of the records before `acknowledged_end` each replica has.
    pub kept_records: BTreeMap<BrokerId, u64>,
}

impl UncleanElection {
    /// Returns how many acknowledged records a broker has, or 0 if it has no log.
    pub fn kept_by(&self, broker: BrokerId) -> u64 {
        self.kept_records.get(&broker).copied().unwrap_or(0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Catalogue {
    pub(super) topics: BTreeMap<TopicId, Topic>,
    pub(super) partitions: BTreeMap<PartitionId, PartitionIndex>,
}

impl Partition {
    pub(super) fn replica(&self, broker: BrokerId) -> Option<&Replica> {
        self.replicas
            .iter()
            .find(|replica| replica.broker == broker)
    }

    pub(super) fn replica_mut(&mut self, broker: BrokerId) -> Option<&mut Replica> {
        self.replicas
            .iter_mut()
            .find(|replica| replica.broker == broker)
    }
}
