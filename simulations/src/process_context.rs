//! The connection between a simulated process and the simulated world. The process only sees its own clock.

use std::time::Duration;

use tanist_core::control::Now;
use tanist_model::ids::NodeId;
use tanist_model::observation::Fact;
use tanist_model::time::Timestamp;

use super::clock::Clock;
use super::kafka::Kafka;
use super::kafka::protocol::{CallId, Client, ClusterRequest, ConnectionId, Endpoint};
use super::process_input::{CheckEvent, ProcessInput, ProcessOutput};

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

impl ProcessContext<'_> {
    /// Returns the time on the process's own monotonic clock.
    pub(crate) fn now(&self) -> Timestamp {
        self.clock.local(self.world_time)
    }

    pub(crate) fn controller_time(&self) -> Now {
        Now { at: self.now(), wall_ms: self.clock.wall_ms(self.world_time) }
    }

    pub(crate) fn connection(&self, to: Endpoint, connection: u8) -> ConnectionId {
        ConnectionId { client: Client::Node(self.me), endpoint: to, index: connection }
    }

    /// Sends a request. Opens the connection if necessary.
    pub(crate) fn request(&mut self, line: ConnectionId, request: impl Into<ClusterRequest>) -> CallId {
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

    pub(crate) fn report_fact(&mut self, fact: Fact) {
        self.facts.push(fact);
    }

    pub(crate) fn notify_checks(&mut self, note: CheckEvent) {
        self.outputs.push(ProcessOutput::CheckEvent(note));
    }
}
