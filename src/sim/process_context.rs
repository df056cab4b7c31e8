//! The connection between a simulated process and the simulated world. The process only sees its own clock.

use std::time::Duration;

use crate::control::Now;
use crate::model::ids::NodeId;
use crate::model::observation::Fact;
use crate::model::time::Timestamp;

use super::clock::Clock;
use super::kafka::Kafka;
use super::kafka::protocol::{CallId, Client, ClusterRequest, ConnectionId, Endpoint};
use super::process_input::{CheckEvent, ProcessInput, ProcessOutput};

#[derive(Debug)]
pub(in crate::sim) struct ProcessContext<'a> {
    pub(in crate::sim) me: NodeId,
    /// Simulated time, which the process does not know.
    pub(in crate::sim) world_time: Timestamp,
    pub(in crate::sim) clock: Clock,
    pub(in crate::sim) kafka: &'a mut Kafka,
    pub(in crate::sim) outputs: &'a mut Vec<ProcessOutput>,
    /// New facts from the probe.
    pub(in crate::sim) facts: Vec<Fact>,
}

impl ProcessContext<'_> {
    /// Returns the time on the process's own monotonic clock.
    pub(in crate::sim) fn now(&self) -> Timestamp {
        self.clock.local(self.world_time)
    }

    pub(in crate::sim) fn controller_time(&self) -> Now {
        Now { at: self.now(), wall_ms: self.clock.wall_ms(self.world_time) }
    }

    pub(in crate::sim) fn connection(&self, to: Endpoint, connection: u8) -> ConnectionId {
        ConnectionId { client: Client::Node(self.me), endpoint: to, index: connection }
    }

    /// Sends a request. Opens the connection if necessary.
    pub(in crate::sim) fn request(&mut self, line: ConnectionId, request: impl Into<ClusterRequest>) -> CallId {
        self.kafka.send_request(self.world_time, line, request)
    }

    pub(in crate::sim) fn connect(&mut self, line: ConnectionId) -> CallId {
        self.kafka.connect(self.world_time, line)
    }

    pub(in crate::sim) fn close(&mut self, line: ConnectionId) {
        self.kafka.close(self.world_time, line);
    }

    /// Sets a timer on the process's own clock.
    pub(in crate::sim) fn schedule(&mut self, after: Duration, what: ProcessInput) {
        let at = self.world_time.plus(self.clock.world_duration(after));
        self.outputs.push(ProcessOutput::Schedule(at, what));
    }

    pub(in crate::sim) fn report_fact(&mut self, fact: Fact) {
        self.facts.push(fact);
    }

    pub(in crate::sim) fn notify_checks(&mut self, note: CheckEvent) {
        self.outputs.push(ProcessOutput::CheckEvent(note));
    }
}
