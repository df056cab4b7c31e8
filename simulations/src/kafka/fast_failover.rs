//! Tracks fast failovers in the simulated cluster: which broker has one that it can still forward,
//! and whether one that ran late has begun to remove a replica.

use super::Kafka;
use super::fault::{Fault, FaultKind};
use super::protocol::{CallId, ClusterRequest, Endpoint, Request};
use super::state::{Connection, ConnectionState, Socket};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;

/// A fast failover that ran late, after a further replica had left the partition's ISR. Its
/// reassignment could then not complete at once, and has begun to remove a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LateFailover {
    pub call: CallId,
    pub cancel: Cancel,
    /// Since when Kafka would accept a cancel of the reassignment. It does so only while the
    /// partition has an in-sync replica.
    pub cancellable_since: Option<Timestamp>,
}

/// Tanist sends a request that cancels the reassignment right behind each fast failover. This says
/// what has become of that cancel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cancel {
    NotWritten,
    /// The cancel was the next request on the connection when the failover ran.
    OnItsWay,
    /// No cancel followed, and the client had closed the connection.
    Dropped,
    /// Kafka has refused the cancel, because the ISR was empty.
    Refused,
}

/// Returns the partitions of a request if it is a fast failover, and nothing for other requests. A
/// fast failover is recognised by naming each partition several times.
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
    /// If the request is a fast failover, starts the fault that is armed for that moment on this
    /// broker, such as `hang-at-failover`.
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

    /// Notes the replica removals that a fast failover has just begun, and those that a cancel has
    /// failed to stop.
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
