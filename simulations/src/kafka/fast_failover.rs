//! What the simulated cluster knows about fast failovers: which broker holds one, and what became
//! of one that ran late.

use super::Kafka;
use super::fault::{Fault, FaultKind};
use super::protocol::{CallId, ClusterRequest, Endpoint, Request};
use super::state::{Connection, ConnectionState, Socket};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;

/// A fast failover that has begun to remove a replica of a partition, because another one had left
/// the ISR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LateFailover {
    pub call: CallId,
    pub cancel: Cancel,
    /// Since when Kafka would accept a cancel. For that, the partition needs a replica in sync.
    pub cancellable_since: Option<Timestamp>,
}

/// What has become of the cancel behind a fast failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cancel {
    NotWritten,
    /// It was next on the connection when the failover ran.
    OnItsWay,
    /// The client had closed the connection.
    Dropped,
    /// The ISR was empty.
    Refused,
}

/// Returns the partitions of a fast failover, which names each of them several times. Other
/// requests have none.
pub fn failover_partitions(request: &Request) -> impl Iterator<Item = PartitionId> {
    let entries = if let Request::Reassign { reassignments, .. } = request {
        reassignments.as_slice()
    } else {
        &[]
    };
    let by_partition = entries.chunk_by(|one, next| one.partition == next.partition);
    by_partition.filter_map(|entries| Some(entries.get(1)?.partition))
}

/// Returns the partitions whose reassignments a request cancels.
pub fn cancelled_partitions(request: &Request) -> impl Iterator<Item = PartitionId> {
    let entries = if let Request::Reassign { reassignments, .. } = request {
        reassignments.as_slice()
    } else {
        &[]
    };
    entries
        .iter()
        .filter(|entry| entry.replicas.is_none())
        .map(|entry| entry.partition)
}

fn shared(request: &ClusterRequest) -> Option<&Request> {
    if let ClusterRequest::Shared(request) = request {
        Some(request)
    } else {
        None
    }
}

impl Connection {
    /// Returns the requests that the server has not begun yet, in their order.
    fn unread(&self) -> impl Iterator<Item = &(CallId, ClusterRequest)> {
        self.received.iter().chain(&self.in_flight)
    }
}

impl Kafka {
    /// Starts the fault that waits for a fast failover at this server, if the request is one.
    pub(super) fn start_fault_at_failover(&mut self, endpoint: Endpoint, request: &ClusterRequest) {
        let Endpoint::Broker(id) = endpoint else {
            return;
        };
        if shared(request).is_some_and(|request| failover_partitions(request).next().is_some())
            && let Some(kind) = self
                .brokers
                .get_mut(&id)
                .and_then(|broker| broker.fault_at_failover.take())
        {
            self.apply_fault(kind, id.into());
            self.triggered_faults.push((self.now, Fault::at(kind, id)));
        }
    }

    pub(crate) fn take_triggered_faults(&mut self) -> Vec<(Timestamp, Fault)> {
        std::mem::take(&mut self.triggered_faults)
    }

    pub(super) fn set_fault_at_failover(&mut self, id: BrokerId, kind: Option<FaultKind>) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.fault_at_failover = kind;
        }
    }

    /// Notes the removals that a request has just begun, or has failed to cancel.
    pub(super) fn note_late_failovers(&mut self, socket: Socket, request: &ClusterRequest) {
        let Some(request) = shared(request) else {
            return;
        };

        for id in cancelled_partitions(request) {
            self.late_failovers
                .entry(id)
                .and_modify(|late| late.cancel = Cancel::Refused);
        }

        let Some(connection) = self.connections.get(&socket) else {
            return;
        };
        let Some((call, _)) = connection.serving else {
            return;
        };

        let next = connection
            .unread()
            .next()
            .and_then(|(_, request)| shared(request));
        for id in failover_partitions(request) {
            let Some(state) = self
                .truth()
                .partition(id)
                .filter(|state| !state.removing.is_empty())
            else {
                continue;
            };

            let cancel = match next {
                Some(next) if cancelled_partitions(next).any(|cancelled| cancelled == id) => {
                    Cancel::OnItsWay
                }
                _ if connection.state == ConnectionState::ClosedByClient => Cancel::Dropped,
                _ => Cancel::NotWritten,
            };
            let cancellable_since = (!state.isr.is_empty()).then_some(self.now);
            self.late_failovers.entry(id).or_insert(LateFailover {
                call,
                cancel,
                cancellable_since,
            });
        }
    }

    /// Returns a broker that can still forward a fast failover of this partition, or repeat one.
    pub(super) fn holder_of_failover(&self, partition: PartitionId) -> Option<BrokerId> {
        let holds = |connection: &&Connection| {
            let mut requests = connection
                .serving
                .iter()
                .chain(connection.unread())
                .filter_map(|(_, it)| shared(it));
            connection.state != ConnectionState::ClosedByServer
                && requests.any(|request| failover_partitions(request).any(|id| id == partition))
        };

        self.connections
            .values()
            .filter(holds)
            .find_map(|connection| match connection.id.endpoint {
                Endpoint::Broker(id) => Some(id),
                Endpoint::Controller(_) => None,
            })
    }

    /// Returns the connection on which this call is on its way to the server.
    pub(super) fn connection_of(&self, call: CallId) -> Option<&Connection> {
        self.connections
            .values()
            .find(|connection| connection.unread().any(|(unread, _)| *unread == call))
    }
}
