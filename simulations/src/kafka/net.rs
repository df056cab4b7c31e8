//! Connections between clients and servers: opening, sending, closing, and the effects of network
//! faults.
//!
//! A frozen path loses nothing: held data arrives when the path opens, like a TCP retransmission. A
//! request that changes the cluster is executed even if its client has closed the connection.
//! Requests behind it are not: the broker notices the closed connection when it writes the
//! response.

use std::collections::VecDeque;

use super::events::ModelEvent;
use super::fault::{Direction, Listener};
use super::protocol::{
    CallId, ClientEvent, ClusterRequest, ConnectionId, Delivery, Endpoint, Request, Response,
};
use super::state::{
    Connection, ConnectionState, Connectivity, NetworkPath, PathState, ProcessState, Socket,
};
use super::{Kafka, timing};
use tanist_model::basics::time::Timestamp;

impl Connectivity {
    pub(super) fn delivers_requests(self) -> bool {
        match self {
            Self::Open | Self::Frozen(Direction::Outbound) => true,
            Self::Cut | Self::Frozen(Direction::Inbound | Direction::Both) => false,
        }
    }

    pub(super) fn delivers_responses(self) -> bool {
        match self {
            Self::Open | Self::Frozen(Direction::Inbound) => true,
            Self::Cut | Self::Frozen(Direction::Outbound | Direction::Both) => false,
        }
    }
}

impl Kafka {
    /// Returns a time within `range` from now. It depends on the link of a connection, and on the
    /// kind of request that its server works on.
    pub(super) fn random_time_for(&self, socket: Socket, range: timing::Range) -> Timestamp {
        let subject = self.connections.get(&socket).map(|connection| {
            let serving = connection.serving.as_ref();
            let kind = serving.map(|(_, request)| request.kind());
            (connection.id.client, connection.id.endpoint, kind)
        });
        self.random_time(subject, range)
    }

    pub(super) fn path_state(&self, connection_id: ConnectionId) -> PathState {
        self.network_paths
            .get(&network_path(connection_id))
            .copied()
            .unwrap_or_default()
    }

    pub(super) fn open_connection(&mut self, connection_id: ConnectionId) -> CallId {
        self.close_connection(connection_id);
        let call = self.next_call_id();
        self.create_connection(connection_id, call, ConnectionState::Connecting);
        call
    }

    fn create_connection(
        &mut self,
        connection_id: ConnectionId,
        call: CallId,
        state: ConnectionState,
    ) -> Socket {
        self.last_socket = self.last_socket.saturating_add(1);
        let socket = Socket(self.last_socket);
        let connection = Connection {
            id: connection_id,
            opened_by: call,
            state,
            in_flight: VecDeque::new(),
            received: VecDeque::new(),
            serving: None,
            held_responses: Vec::new(),
            last_request_arrival: self.now,
            last_delivery: self.now,
            forwarded_at: None,
        };

        self.connections.insert(socket, connection);
        self.open_sockets.insert(connection_id, socket);
        let arrives = self
            .random_time_for(socket, timing::ONE_WAY)
            .plus(self.path_state(connection_id).delay);
        self.schedule_at(arrives, ModelEvent::ConnectArrived(socket));
        socket
    }

    pub(super) fn transmit(
        &mut self,
        connection_id: ConnectionId,
        request: ClusterRequest,
    ) -> CallId {
        let call = self.next_call_id();
        let open = self.open_sockets.get(&connection_id).copied();
        let socket = open.unwrap_or_else(|| {
            self.create_connection(connection_id, call, ConnectionState::ConnectingForRequest)
        });
        let subject = (connection_id.client, connection_id.endpoint, request.kind());
        let earliest = self
            .random_time(subject, timing::ONE_WAY)
            .plus(self.path_state(connection_id).delay);
        let Some(connection) = self.connections.get_mut(&socket) else {
            return call;
        };

        connection.in_flight.push_back((call, request));
        connection.last_request_arrival = connection.last_request_arrival.max(earliest);
        let arrives = connection.last_request_arrival;
        let opened = connection.state == ConnectionState::Open;
        if opened {
            self.schedule_at(arrives, ModelEvent::RequestArrived(socket));
        }

        call
    }

    pub(super) fn close_connection(&mut self, connection_id: ConnectionId) {
        let Some(socket) = self.open_sockets.remove(&connection_id) else {
            return;
        };
        let Some(connection) = self.connections.get_mut(&socket) else {
            return;
        };

        connection
            .in_flight
            .retain(|(_, request)| request.changes_cluster());
        connection
            .received
            .retain(|(_, request)| request.changes_cluster());
        let busy = connection
            .serving
            .as_ref()
            .is_some_and(|(_, request)| request.changes_cluster());

        connection.received.truncate(usize::from(!busy));
        connection
            .in_flight
            .truncate(usize::from(!busy && connection.received.is_empty()));
        let left = busy || !connection.in_flight.is_empty() || !connection.received.is_empty();
        if connection.state == ConnectionState::Open && left {
            connection.state = ConnectionState::ClosedByClient;
        } else {
            self.connections.remove(&socket);
        }
    }

    pub(super) fn accept_connection(&mut self, socket: Socket) {
        let Some(connection) = self.connections.get(&socket) else {
            return;
        };

        if !matches!(
            connection.state,
            ConnectionState::Connecting | ConnectionState::ConnectingForRequest
        ) {
            return;
        }

        let connection_id = connection.id;
        let asked = connection.state == ConnectionState::Connecting;
        let path_state = self.path_state(connection_id);
        if let Connectivity::Frozen(_) = path_state.connectivity {
            // The client keeps trying to connect until the path opens.
            return;
        }

        let is_refused = path_state.connectivity == Connectivity::Cut
            || !self.is_listening(connection_id.endpoint);
        if is_refused && !path_state.has_proxy {
            return self.close_by_server(socket, timing::ONE_WAY);
        }

        let Some(connection) = self.connections.get_mut(&socket) else {
            return;
        };

        connection.state = ConnectionState::Open;
        let call = connection.opened_by;
        let waiting = connection.in_flight.len();
        let arrives = connection.last_request_arrival.max(self.now);
        if asked {
            self.deliver_event(socket, call, ClientEvent::Opened);
        }
        if is_refused || path_state.closes_new_connections {
            return self.close_by_server(socket, timing::ONE_WAY);
        }
        for _ in 0..waiting {
            self.schedule_at(arrives, ModelEvent::RequestArrived(socket));
        }
    }

    pub(super) fn receive_request(&mut self, socket: Socket) {
        let Some(connection_id) = self
            .connections
            .get(&socket)
            .map(|connection| connection.id)
        else {
            return;
        };

        if !self
            .path_state(connection_id)
            .connectivity
            .delivers_requests()
        {
            return;
        }

        let Some(connection) = self.connections.get_mut(&socket) else {
            return;
        };
        if connection.state == ConnectionState::ClosedByServer {
            return;
        }

        if let Some((call, request)) = connection.in_flight.pop_front() {
            self.start_fault_at_failover(connection_id.endpoint, &request);
            self.connections
                .entry(socket)
                .and_modify(|connection| connection.received.push_back((call, request)));
            self.serve_next(socket);
        }
    }

    /// Starts the next request of a connection, if the server is not busy with another one.
    pub(super) fn serve_next(&mut self, socket: Socket) {
        let Some(connection) = self.connections.get(&socket) else {
            return;
        };

        if connection.serving.is_some()
            || self.process(connection.id.endpoint) != ProcessState::Running
        {
            return;
        }

        let Some(connection) = self.connections.get_mut(&socket) else {
            return;
        };
        let Some((call, request)) = connection.received.pop_front() else {
            return;
        };

        connection.serving = Some((call, request.clone()));
        self.begin_request(socket, request);
    }

    /// Ends the work on a request: sends the response or holds it back on the path, then starts the
    /// next request.
    pub(super) fn finish_request(&mut self, socket: Socket, response: Box<Response>) {
        let Some(connection_id) = self
            .connections
            .get(&socket)
            .map(|connection| connection.id)
        else {
            return;
        };

        if self.process(connection_id.endpoint) == ProcessState::Stopped {
            self.postpone(
                connection_id.endpoint,
                ModelEvent::ResponseReady(socket, response),
            );
            return;
        }

        let lets_out = self
            .path_state(connection_id)
            .connectivity
            .delivers_responses();
        let Some(connection) = self.connections.get_mut(&socket) else {
            return;
        };
        let Some((call, _)) = connection.serving.take() else {
            return;
        };

        match connection.state {
            ConnectionState::Open if lets_out => self.deliver_response(socket, call, response),
            ConnectionState::Open => connection.held_responses.push((call, response)),
            ConnectionState::ClosedByClient
                if connection.in_flight.is_empty() && connection.received.is_empty() =>
            {
                self.connections.remove(&socket);
                return;
            }
            ConnectionState::ClosedByClient
            | ConnectionState::Connecting
            | ConnectionState::ConnectingForRequest
            | ConnectionState::ClosedByServer => {}
        }

        self.serve_next(socket);
    }

    fn deliver_response(&mut self, socket: Socket, call: CallId, response: Box<Response>) {
        let Some(connection_id) = self
            .connections
            .get(&socket)
            .map(|connection| connection.id)
        else {
            return;
        };

        let throttled_for = self.path_state(connection_id).throttle;
        self.deliver_event(
            socket,
            call,
            ClientEvent::Responded {
                response,
                throttle_time: throttled_for,
            },
        );
    }

    /// Delivers an event to the client, never before earlier events of the same connection.
    pub(super) fn deliver_event(&mut self, socket: Socket, call: CallId, event: ClientEvent) {
        let Some(connection_id) = self
            .connections
            .get(&socket)
            .map(|connection| connection.id)
        else {
            return;
        };

        let earliest = self
            .random_time_for(socket, timing::ONE_WAY)
            .plus(self.path_state(connection_id).delay);
        if let Some(connection) = self.connections.get_mut(&socket) {
            connection.last_delivery = connection.last_delivery.max(earliest);
            let at = connection.last_delivery;
            self.deliveries.push(Delivery {
                at,
                connection: connection_id,
                call,
                event,
            });
        }
    }

    /// Closes a connection on the server's side. The client gets an event, unless a frozen path
    /// prevents it.
    pub(super) fn close_by_server(&mut self, socket: Socket, range: timing::Range) {
        let Some(connection) = self.connections.get(&socket) else {
            return;
        };

        let connection_id = connection.id;
        let call = connection.opened_by;
        let state = connection.state;
        let last_delivery = connection.last_delivery;
        let event = match state {
            ConnectionState::Connecting | ConnectionState::ConnectingForRequest => {
                ClientEvent::Refused
            }
            ConnectionState::Open | ConnectionState::ClosedByServer => ClientEvent::Closed,
            ConnectionState::ClosedByClient => {
                self.connections.remove(&socket);
                return;
            }
        };

        let connectivity = self.path_state(connection_id).connectivity;
        if matches!(connectivity, Connectivity::Frozen(_)) && !connectivity.delivers_responses() {
            if let Some(connection) = self.connections.get_mut(&socket) {
                connection.state = ConnectionState::ClosedByServer;
                connection.serving = None;
            }
            return;
        }

        let at = self.random_time_for(socket, range).max(last_delivery);
        self.connections.remove(&socket);
        if self.open_sockets.get(&connection_id) == Some(&socket) {
            self.open_sockets.remove(&connection_id);
        }

        self.deliveries.push(Delivery {
            at,
            connection: connection_id,
            call,
            event,
        });
    }

    /// Changes the state of a path. This closes its connections or releases the data that it held
    /// back.
    pub(super) fn change_path(&mut self, path: NetworkPath, change: impl FnOnce(&mut PathState)) {
        let path_state = self.network_paths.entry(path).or_default();
        let before = path_state.connectivity;
        change(path_state);
        let connectivity = path_state.connectivity;
        if connectivity == before {
            return;
        }

        let on_path = self
            .connections
            .iter()
            .filter(|(_, connection)| network_path(connection.id) == path);
        let sockets: Vec<Socket> = on_path.map(|(socket, _)| *socket).collect();
        for socket in sockets {
            match connectivity {
                Connectivity::Cut => self.close_by_server(socket, timing::ONE_WAY),
                Connectivity::Open | Connectivity::Frozen(_) => {
                    self.release_held(socket, connectivity)
                }
            }
        }
    }

    /// Sends the data of a frozen path that can pass now.
    fn release_held(&mut self, socket: Socket, connectivity: Connectivity) {
        let Some(connection) = self.connections.get_mut(&socket) else {
            return;
        };

        match connection.state {
            ConnectionState::ClosedByServer if connectivity.delivers_responses() => {
                return self.close_by_server(socket, timing::ONE_WAY);
            }
            ConnectionState::Connecting | ConnectionState::ConnectingForRequest => {
                let arrives = self.random_time_for(socket, timing::ONE_WAY);
                return self.schedule_at(arrives, ModelEvent::ConnectArrived(socket));
            }
            ConnectionState::Open
            | ConnectionState::ClosedByClient
            | ConnectionState::ClosedByServer => {}
        }

        let waiting = if connectivity.delivers_requests() {
            connection.in_flight.len()
        } else {
            0
        };
        let held_responses = if connectivity.delivers_responses() {
            std::mem::take(&mut connection.held_responses)
        } else {
            Vec::new()
        };

        for (call, response) in held_responses {
            self.deliver_response(socket, call, response);
        }
        for _ in 0..waiting {
            let arrives = self.random_time_for(socket, timing::ONE_WAY);
            self.schedule_at(arrives, ModelEvent::RequestArrived(socket));
        }
    }

    pub(super) fn close_all_connections(&mut self, endpoint: Endpoint) {
        for socket in self.sockets_of(endpoint) {
            // Connections that are still being opened are refused on arrival.
            if self.connections.get(&socket).is_some_and(|connection| {
                matches!(
                    connection.state,
                    ConnectionState::Open | ConnectionState::ClosedByClient
                )
            }) {
                self.close_by_server(socket, timing::FIN);
            }
        }
    }

    pub(super) fn sockets_of(&self, endpoint: Endpoint) -> Vec<Socket> {
        let of_endpoint = self
            .connections
            .iter()
            .filter(|(_, connection)| connection.id.endpoint == endpoint);
        of_endpoint.map(|(socket, _)| *socket).collect()
    }
}

pub(super) fn network_path(connection_id: ConnectionId) -> NetworkPath {
    match connection_id.endpoint {
        Endpoint::Broker(id) => {
            NetworkPath::Broker(id, Listener::from_client(connection_id.client))
        }
        Endpoint::Controller(_) => {
            NetworkPath::Controllers(Listener::from_client(connection_id.client))
        }
    }
}

impl ClusterRequest {
    /// Returns the name of the request's variant, from which its random delays are derived. Using
    /// the variant's number would change the delays whenever somebody adds a variant.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Shared(request) => request.into(),
            other => other.into(),
        }
    }

    /// Returns whether the request needs a permission on the topic instead of one on the cluster.
    pub(super) fn needs_topic_permissions(&self) -> bool {
        matches!(
            self,
            Self::Produce { .. }
                | Self::Fetch(_)
                | Self::FindLeader(_)
                | Self::ListOffsets(_)
                | Self::Shared(Request::FetchEpochEnds(_) | Request::OpenTransactions(_))
        )
    }

    /// Returns whether the request changes the cluster, so that it matters even if the client does
    /// not wait for the response.
    pub(super) fn changes_cluster(&self) -> bool {
        match self {
            Self::Shared(request) => request.is_change(),
            Self::CreateTopic(_)
            | Self::DeleteTopic(_)
            | Self::FenceBroker { .. }
            | Self::SetMinIsr { .. }
            | Self::SetThrottleRates { .. }
            | Self::SetThrottledReplicas { .. }
            | Self::Produce { .. } => true,
            Self::ApiVersions
            | Self::DescribeQuorum
            | Self::ListOffsets(_)
            | Self::DescribeLogDirs
            | Self::DescribeConfigs { .. }
            | Self::DescribeTopicPartitions { .. }
            | Self::Fetch(_)
            | Self::FindLeader(_) => false,
        }
    }
}
