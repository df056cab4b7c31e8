//! Faults of the simulated Tanist nodes, and operator requests to them.

use std::time::Duration;

use crate::checks::Violation;
use crate::disk::DiskFault;
use crate::kafka::protocol::{Client, ConnectionId, Endpoint};
use crate::net::{Cut, LinkFault};
use crate::node::{RunState, StartError};
use crate::process_io::{ProcessContext, ProcessInput};
use tanist_consensus::raft_id;
use tanist_controller::event::PauseFile;
use tanist_model::basics::ids::{NodeId, Person, RequestId};
use tanist_model::operator::request::{OperatorRequest, RequestBody};

use super::{ScheduledInput, World};

/// How soon the other nodes notice that a process has ended, because its connections are reset.
const RESET_DELAY: Duration = Duration::from_micros(400);

/// How often a real node looks for the pause file.
const PAUSE_FILE_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Why a fault or an action cannot be applied to a Tanist node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NodeFaultError(pub String);

impl World {
    /// Starts a node with the data on its disk.
    ///
    /// Errors: it is already running, or its data is damaged.
    pub fn start(&mut self, id: NodeId) -> Result<(), NodeFaultError> {
        let seed = self.rngs.seeds.next_u64();
        let mut out = Vec::new();
        let Some(machine) = self.machines.get_mut(&id) else {
            return Err(NodeFaultError(format!("there is no {id}")));
        };
        if machine.process.is_some() {
            return Err(NodeFaultError(format!("{id} runs already")));
        }

        let clock = machine.clock;
        let mut context = ProcessContext::new(id, self.now, clock, &mut self.kafka, &mut out);
        let started = machine.start(&self.setup, seed, &mut context);
        self.fault_history.trio_changed_at = self.now;
        self.statistics.restarts = self.statistics.restarts.saturating_add(1);
        started
            .map_err(|error: StartError| NodeFaultError(format!("{id} does not start: {error}")))?;

        // A new process cannot violate an invariant yet.
        let _ = self.apply_outputs(id, out);
        self.deliver_kafka_events();
        Ok(())
    }

    /// Kills a node. Unsynced writes may be lost.
    ///
    /// Errors: the node is not running.
    pub fn crash(&mut self, id: NodeId) -> Result<(), NodeFaultError> {
        if !self.has_process(id) {
            return Err(NodeFaultError(format!("{id} does not run")));
        }
        self.exit_process(id);
        Ok(())
    }

    /// Removes a process: its connections are reset, and the other nodes notice.
    pub(super) fn exit_process(&mut self, id: NodeId) {
        let Some(machine) = self.machines.get_mut(&id) else {
            return;
        };

        machine.process = None;
        machine.incarnation = machine.incarnation.saturating_add(1);
        machine.pending_inputs.clear();
        machine.stalled_writes.clear();
        machine.disk.crash(&mut self.rngs.disks);
        self.fault_history.trio_changed_at = self.now;
        self.checks.on_process_exit(id);
        self.inbox.on_process_exit(id);
        let brokers = self
            .setup
            .brokers
            .iter()
            .map(|broker| Endpoint::Broker(*broker));

        for to in brokers {
            for connection in 0..=u8::MAX {
                self.kafka.close(
                    self.now,
                    ConnectionId {
                        client: Client::Node(id),
                        endpoint: to,
                        index: connection,
                    },
                );
            }
        }

        let others: Vec<NodeId> = self
            .machines
            .keys()
            .copied()
            .filter(|other| self.has_process(*other))
            .collect();
        for to in others {
            if self.net.fault(id, to).cut == Cut::No {
                self.schedule_input(to, self.now.plus(RESET_DELAY), ProcessInput::LinkDown(id));
            }
        }
    }

    /// Suspends a node's process (SIGSTOP).
    ///
    /// Errors: the node is not running.
    pub fn suspend_process(&mut self, id: NodeId) -> Result<(), NodeFaultError> {
        self.fault_history.trio_changed_at = self.now;
        let machine = self
            .machines
            .get_mut(&id)
            .filter(|machine| machine.process.is_some());
        machine
            .ok_or_else(|| NodeFaultError(format!("{id} does not run")))?
            .run_state = RunState::Suspended;
        Ok(())
    }

    /// Continues a suspended process. It receives all waiting inputs at once.
    ///
    /// Errors: the first invariant that is violated.
    pub fn continue_process(&mut self, id: NodeId) -> Result<(), Violation> {
        self.fault_history.trio_changed_at = self.now;
        let Some(machine) = self.machines.get_mut(&id) else {
            return Ok(());
        };

        machine.run_state = RunState::Running;
        let waited = std::mem::take(&mut machine.pending_inputs);
        let incarnation = machine.incarnation;
        for what in waited {
            self.deliver(ScheduledInput {
                to: id,
                incarnation,
                input: Some(what),
            })?;
        }

        Ok(())
    }

    /// Sets or ends a fault of a node's disk. The writes of a stalled disk finish when it recovers.
    ///
    /// Errors: the node does not exist.
    pub fn set_disk_fault(
        &mut self,
        id: NodeId,
        fault: Option<DiskFault>,
    ) -> Result<(), NodeFaultError> {
        self.fault_history.trio_changed_at = self.now;
        let Some(machine) = self.machines.get_mut(&id) else {
            return Err(NodeFaultError(format!("there is no {id}")));
        };

        if fault == Some(DiskFault::Lost) {
            machine.disk.wipe();
            machine.raft_id = raft_id(id, &self.rngs.seeds.next_u64().to_be_bytes());
            self.exit_process(id);
            return Ok(());
        }

        machine.disk.fault = fault;
        if fault != Some(DiskFault::Stalled) {
            for (token, since) in std::mem::take(&mut machine.stalled_writes) {
                let took = since.map_or(Duration::ZERO, |since| self.now.since(since));
                self.schedule_input(id, self.now, ProcessInput::DiskDone(token, took));
            }
        }
        Ok(())
    }

    /// Sets the rate of a node's monotonic clock, in its own microseconds per simulated second.
    pub fn set_clock_rate(&mut self, id: NodeId, rate: u64) {
        if let Some(machine) = self.machines.get_mut(&id) {
            machine.clock.set_rate(self.now, rate);
        }
    }

    /// Lets a node's wall clock jump, backwards if `by_ms` is negative. Ignores an unknown node.
    pub fn shift_wall_clock(&mut self, id: NodeId, by_ms: i64) {
        if let Some(machine) = self.machines.get_mut(&id) {
            machine.clock.shift_wall_clock(by_ms);
        }
    }

    /// Sets how long a node needs for each input.
    pub fn set_processing_delay(&mut self, id: NodeId, each: Duration) {
        self.fault_history.trio_changed_at = self.now;
        if let Some(machine) = self.machines.get_mut(&id) {
            machine.processing_delay = each;
        }
    }

    /// Replaces the fault of a link in one direction. The default fault heals it.
    pub fn set_link_fault(&mut self, from: NodeId, to: NodeId, fault: LinkFault) {
        self.fault_history.trio_changed_at = self.now;
        self.net.set_fault(from, to, fault);
    }

    /// Cuts or heals all links between this node and the others, replacing their other faults.
    pub fn set_isolation(&mut self, id: NodeId, cut: Cut) {
        let others: Vec<NodeId> = self
            .machines
            .keys()
            .filter(|other| **other != id)
            .copied()
            .collect();
        for other in others {
            let fault = LinkFault {
                cut,
                ..LinkFault::default()
            };
            self.set_link_fault(id, other, fault);
            self.set_link_fault(other, id, fault);
        }
    }

    /// Changes a node's pause file. The node notices it one polling interval later.
    pub fn set_pause_file(&mut self, id: NodeId, file: PauseFile) {
        if let Some(machine) = self.machines.get_mut(&id) {
            machine.pause_file = file;
        }

        match file {
            PauseFile::Present | PauseFile::Unreadable => {
                self.fault_history.pause_files.entry(id).or_insert(self.now);
            }
            PauseFile::Absent => {
                self.fault_history.pause_files.remove(&id);
            }
        }

        self.schedule_input(
            id,
            self.now.plus(PAUSE_FILE_POLL_INTERVAL),
            ProcessInput::PauseFile(file),
        );
    }

    /// Sends an operator's request to a node. Returns the ticket for [`Self::take_answer`].
    pub fn send_operator_request(&mut self, id: NodeId, by: &str, body: RequestBody) -> u64 {
        let request_id = RequestId(self.operator_requests.saturating_add(1));
        self.schedule_request(
            id,
            OperatorRequest {
                id: request_id,
                by: Person(by.to_owned()),
                login: None,
                body,
            },
        )
    }

    /// Sends a node a request that somebody has made in another terminal, so the timeline does not
    /// show the answer. Returns the ticket for [`Self::take_answer`].
    pub fn pass_request(&mut self, id: NodeId, request: OperatorRequest) -> u64 {
        let ticket = self.schedule_request(id, request);
        self.other_terminals.insert(ticket);
        ticket
    }

    fn schedule_request(&mut self, id: NodeId, request: OperatorRequest) -> u64 {
        self.operator_requests = self.operator_requests.saturating_add(1);
        self.schedule_input(
            id,
            self.now,
            ProcessInput::OperatorRequest(self.operator_requests, Box::new(request)),
        );
        self.operator_requests
    }
}
