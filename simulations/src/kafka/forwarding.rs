//! The connection on which a broker forwards requests to the active controller
//! (`NodeToControllerRequestThread`).
//!
//! A broker looks for another controller only if this connection fails, or if the controller says
//! that it is no longer active. A controller on a lost host does neither, so forwarded requests
//! keep waiting for it even after another controller is elected. The model treats every hung
//! controller like one on a lost host.

use super::Kafka;
use super::state::ProcessState;
use tanist_model::basics::ids::{BrokerId, ControllerId};
use tanist_model::basics::time::Timestamp;

/// All requests that one broker forwards share this connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct ForwardingConnection {
    controller: ControllerId,
    /// When the broker gives up on this connection. `None` until a request has to wait for a silent
    /// controller.
    times_out_at: Option<Timestamp>,
}

impl Kafka {
    /// Lets a broker use or replace its connection for a request. Returns `false` if the request
    /// has to wait for a silent controller.
    pub(super) fn try_forwarding(&mut self, id: BrokerId) -> bool {
        let is_silent = |id: ControllerId| {
            self.controllers
                .get(&id)
                .is_some_and(|controller| controller.process == ProcessState::Stopped)
        };
        let Some(broker) = self.brokers.get_mut(&id) else {
            return false;
        };

        if let Some(connection) = &mut broker.forwarding
            && is_silent(connection.controller)
        {
            // The timeout counts from the first request to the silent controller, not from the
            // start of its fault.
            let request_ends_at = self.now.plus(self.settings.controller_socket_timeout);
            if self.now < *connection.times_out_at.get_or_insert(request_ends_at) {
                return false;
            }
        }

        // Until the election has ended, the broker connects to the silent controller again.
        let is_stuck = self.active_controller.is_some_and(is_silent);
        let times_out_at =
            is_stuck.then_some(self.now.plus(self.settings.connection_setup_timeout));
        broker.forwarding = self
            .active_controller
            .map(|controller| ForwardingConnection {
                controller,
                times_out_at,
            });

        !is_stuck
    }
}
