//! A simulated machine of the trio: clock, disk and process.

mod bug_injector;
mod process;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use tanist_consensus::{Members, Peer, PeerOptions, PersistToken, RecoveredState};
use tanist_controller::event::PauseFile;
use tanist_controller::state::State;
use tanist_controller::{Controller, ControllerOptions, LlmReview};
use tanist_failover::policy::Policy;
use tanist_kafka_operations::ReadSizes;
use tanist_model::basics::ids::{BrokerId, Listener, NodeId};
use tanist_model::basics::time::Timestamp;
use tanist_monitor::{Monitor, SharedMonitor};

use super::clock::Clock;
use super::disk::{Disk, SyncDurability};
use super::injected_bug::InjectedBug;
use super::process_io::{ProcessContext, ProcessInput};
use super::reviewer::SimulatedReviewer;
use super::sim_rng::SimRng;
pub(crate) use process::Process;
use tanist_model::failover::review::REVIEW_WAIT_DEFAULT;

/// Election timeout of the bug `SlowElections`, in Raft ticks.
const SLOW_ELECTION_TICKS: usize = 80;

/// `llm.timeout` in scenarios.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);

/// The default of `isolate.after`.
pub(crate) const ISOLATE_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(crate) struct NodeSetup {
    pub(crate) voters: BTreeSet<NodeId>,
    pub(crate) policy: Policy,
    pub(crate) read_sizes: ReadSizes,
    pub(crate) reviewer: SimulatedReviewer,
    pub(crate) isolates: bool,
    pub(crate) brokers: Vec<BrokerId>,
    pub(crate) injected: InjectedBug,
}

pub(crate) struct Machine {
    pub(crate) id: NodeId,
    /// The node's ID in the Raft group. It equals `id` until the node loses its disk.
    pub(crate) raft_id: NodeId,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// Incremented with each start. Inputs for earlier processes are dropped.
    pub(crate) incarnation: u64,
    pub(crate) run_state: RunState,
    /// Inputs that wait while the process is suspended or busy.
    pub(crate) pending_inputs: VecDeque<ProcessInput>,
    /// Writes without a response from a stalled disk. The time is set for writes that ask for a
    /// sync.
    pub(crate) stalled_writes: Vec<(PersistToken, Option<Timestamp>)>,
    pub(crate) pause_file: PauseFile,
    /// What the process knows about the Kafka cluster. Only set if the node answers questions.
    pub(crate) monitor: Option<SharedMonitor>,
    /// Time that a slow process needs for each input, and until when it is busy.
    pub(crate) processing_delay: Duration,
    pub(crate) busy_until: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RunState {
    Running,
    /// Stopped with SIGSTOP. Nothing is lost, but everything is late.
    Suspended,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StartError {
    #[error("its store is damaged")]
    StoreDamaged,
    #[error("its log cannot be continued: {0}")]
    RaftLog(String),
}

impl Machine {
    pub(crate) fn new(id: NodeId, setup: &NodeSetup, rng: &mut SimRng) -> Self {
        let sync_durability = if setup.injected == InjectedBug::FakeSync {
            SyncDurability::CachedOnly
        } else {
            SyncDurability::Durable
        };
        let members = match setup.injected {
            InjectedBug::SingleNodeRaft => Members::voters([id]),
            _ => Members::voters(setup.voters.iter().copied()),
        };

        Self {
            id,
            raft_id: id,
            // A monotonic clock has an arbitrary origin, so start it at a random value.
            clock: Clock::new(rng.below(1 << 40)),
            disk: Disk::new(RecoveredState::bootstrap(members), sync_durability),
            process: None,
            incarnation: 0,
            run_state: RunState::Running,
            pending_inputs: VecDeque::new(),
            stalled_writes: Vec::new(),
            pause_file: PauseFile::Absent,
            monitor: None,
            processing_delay: Duration::ZERO,
            busy_until: Timestamp(0),
        }
    }

    pub(crate) fn start(
        &mut self,
        setup: &NodeSetup,
        seed: u64,
        context: &mut ProcessContext<'_>,
    ) -> Result<(), StartError> {
        let recovered = self.disk.recover().ok_or(StartError::StoreDamaged)?;
        let mut options = PeerOptions::for_trio(self.raft_id, seed);
        options.names.clone_from(&setup.voters);
        if setup.injected == InjectedBug::SlowElections {
            options.election_ticks = SLOW_ELECTION_TICKS;
        }

        let raft_tick = options.tick;
        let (peer, first) = Peer::start(options, recovered)
            .map_err(|error| StartError::RaftLog(error.to_string()))?;
        self.incarnation = self.incarnation.saturating_add(1);
        self.run_state = RunState::Running;
        self.pending_inputs.clear();
        self.stalled_writes.clear();
        self.busy_until = Timestamp(0);
        let controller = Controller::new(self.controller_options(setup), State::default());
        let mut process = Process::start(setup, controller, peer, raft_tick, first, context);
        if let Some(monitor) = &self.monitor {
            monitor.with(|monitor| *monitor = Monitor::default());
            process.answer_questions(monitor.clone());
        }

        self.process = Some(process);
        Ok(())
    }

    fn controller_options(&self, setup: &NodeSetup) -> ControllerOptions {
        ControllerOptions {
            me: self.id,
            voters: setup.voters.clone(),
            policy: bug_injector::adjust_policy(setup.injected, setup.policy.clone()),
            replicas_min: 3,
            listener: Listener::clients(),
            colocated_brokers: BTreeSet::new(),
            llm_review: match setup.reviewer {
                SimulatedReviewer::Off => LlmReview::Off,
                SimulatedReviewer::Real => LlmReview::On {
                    timeout: REVIEW_WAIT_DEFAULT,
                },
                _ => LlmReview::On {
                    timeout: REVIEW_TIMEOUT,
                },
            },
            bootstrap_servers: Vec::new(),
            isolate_after: setup.isolates.then_some(
                if setup.injected == InjectedBug::IsolatesAtOnce {
                    Duration::ZERO
                } else {
                    ISOLATE_AFTER
                },
            ),
            pause_file: self.pause_file,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some() && self.run_state == RunState::Running
    }

    /// Returns whether the process runs and votes, its disk is healthy and it is not slow.
    pub(crate) fn is_healthy(&self) -> bool {
        self.is_running()
            && self.disk.fault.is_none()
            && self.processing_delay.is_zero()
            && self.has_joined()
    }

    fn has_joined(&self) -> bool {
        self.raft_id == self.id
            || self.process.as_ref().is_some_and(|process| {
                let members = process.peer.members();
                members.voters.contains(&self.raft_id) && members.voters_outgoing.is_empty()
            })
    }
}
