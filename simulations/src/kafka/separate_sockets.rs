//! Gives the connections of consumers random numbers and socket numbers of their own, so that they do not change the rest of a run.

use super::protocol::{Client, ConnectionId};
use super::state::Socket;
use super::{Kafka, timing};
use crate::sim_rng::SimRng;
use tanist_model::time::Timestamp;

const FIRST_CONSUMER_SOCKET: u64 = 1 << 63;

#[derive(Debug)]
pub(super) struct SeparateSockets {
    rng: SimRng,
    last_socket: u64,
}

impl SeparateSockets {
    pub(super) fn for_consumers(seed: u64) -> Self {
        Self { rng: SimRng::for_purpose(seed, "kafka's readers"), last_socket: FIRST_CONSUMER_SOCKET }
    }
}

impl Kafka {
    pub(super) fn new_socket(&mut self, connection: ConnectionId) -> Socket {
        let last = match connection.client {
            Client::Consumer(_) => &mut self.consumers.last_socket,
            Client::Node(_) | Client::Application(_) | Client::Operator(_) => &mut self.last_socket,
        };
        *last = last.saturating_add(1);
        Socket(*last)
    }

    /// Returns a random time within `range` from now.
    pub(super) fn random_time_for(&mut self, socket: Socket, range: timing::Range) -> Timestamp {
        if socket.0 < FIRST_CONSUMER_SOCKET {
            self.random_time(range)
        } else {
            self.now.plus(self.consumers.rng.duration_in(range))
        }
    }
}
