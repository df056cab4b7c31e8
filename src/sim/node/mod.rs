//! A simulated machine of the trio: clock, disk and process.

mod bug_injector;
mod process;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::consensus::{Members, Peer, PeerOptions, Persist, PersistToken, RecoveredState};
use crate::control::event::PauseFile;
use crate::control::state::State;
use crate::control::{Controller, ControllerOptions, LlmReview};
use crate::decide::policy::Policy;
use crate::kafka::timing::PollIntervals;
use crate::model::ids::{BrokerId, Listener, NodeId};
use crate::model::time::Timestamp;
use crate::monitor::{Monitor, SharedMonitor};

use super::clock::Clock;
use super::disk::{Disk, SyncDurability};
use super::injected_bug::InjectedBug;
use super::kafka_runner::KafkaRunner;
use super::process_context::ProcessContext;
use super::process_input::ProcessInput;
use super::reviewer::SimulatedReviewer;
use super::sim_rng::SimRng;
use bug_injector::BugInjector;
pub(in crate::sim) use process::Process;
use process::ProcessParts;

/// Election timeout of the bug `SlowElections`, in Raft ticks.
const SLOW_ELECTION_TICKS: usize = 80;

/// See `llm.timeout`.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(in crate::sim) struct NodeSetup {
    pub(in crate::sim) voters: BTreeSet<NodeId>,
    pub(in crate::sim) policy: Policy,
    pub(in crate::sim) reviewer: SimulatedReviewer,
    pub(in crate::sim) brokers: Vec<BrokerId>,
    pub(in crate::sim) injected: InjectedBug,
}

pub(in crate::sim) struct Machine {
    pub(in crate::sim) id: NodeId,
    pub(in crate::sim) clock: Clock,
    pub(in crate::sim) disk: Disk,
    pub(in crate::sim) process: Option<Process>,
    /// Incremented with each start. Inputs for earlier processes are dropped.
    pub(in crate::sim) incarnation: u64,
    pub(in crate::sim) run_state: RunState,
    /// Inputs that wait while the process is suspended or busy.
    pub(in crate::sim) pending_inputs: VecDeque<ProcessInput>,
    /// Writes without an answer from a stalled disk. The time is set for writes that ask for a sync.
    pub(in crate::sim) stalled_writes: Vec<(PersistToken, Option<Timestamp>)>,
    pub(in crate::sim) pause_file: PauseFile,
    /// What the process knows about the Kafka cluster. Only set if the node answers questions.
    pub(in crate::sim) monitor: Option<SharedMonitor>,
    /// Set if the process ended by itself.
    pub(in crate::sim) exit_reason: Option<String>,
    /// Time that a slow process needs for each input, and until when it is busy.
    pub(in crate::sim) processing_delay: Duration,
    pub(in crate::sim) busy_until: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sim) enum RunState {
    Running,
    /// Stopped with SIGSTOP. Nothing is lost, but everything is late.
    Suspended,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(in crate::sim) enum StartError {
    #[error("its store is damaged")]
    StoreDamaged,
    #[error("its log cannot be continued: {0}")]
    RaftLog(String),
}

impl Machine {
    pub(in crate::sim) fn new(id: NodeId, setup: &NodeSetup, rng: &mut SimRng) -> Self {
        let sync_durability =
            if setup.injected == InjectedBug::FakeSync { SyncDurability::CachedOnly } else { SyncDurability::Durable };
        let members = match setup.injected {
            InjectedBug::SingleNodeRaft => Members::voters([id]),
            _ => Members::voters(setup.voters.iter().copied()),
        };
        Self {
            id,
            // Monotonic clocks start anywhere.
            clock: Clock::new(rng.below(1 << 40)),
            disk: Disk::new(RecoveredState::bootstrap(members), sync_durability),
            process: None,
            incarnation: 0,
            run_state: RunState::Running,
            pending_inputs: VecDeque::new(),
            stalled_writes: Vec::new(),
            pause_file: PauseFile::Absent,
            monitor: None,
            exit_reason: None,
            processing_delay: Duration::ZERO,
            busy_until: Timestamp(0),
        }
    }

    pub(in crate::sim) fn start(
        &mut self,
        setup: &NodeSetup,
        seed: u64,
        context: &mut ProcessContext<'_>,
    ) -> Result<(), StartError> {
        let recovered = self.disk.recover().ok_or(StartError::StoreDamaged)?;
        let mut options = PeerOptions::for_trio(self.id, seed);
        if setup.injected == InjectedBug::SlowElections {
            options.election_ticks = SLOW_ELECTION_TICKS;
        }
        let raft_tick = options.tick;
        let (peer, first) = Peer::start(options, recovered).map_err(|error| StartError::RaftLog(error.to_string()))?;
        self.incarnation = self.incarnation.saturating_add(1);
        self.run_state = RunState::Running;
        self.pending_inputs.clear();
        self.stalled_writes.clear();
        self.exit_reason = None;
        self.busy_until = Timestamp(0);
        let intervals = PollIntervals { ping_timeout: setup.policy.detect.timeout_max(), ..PollIntervals::default() };
        let parts = ProcessParts {
            peer,
            raft_tick,
            controller: Controller::new(self.controller_options(setup), State::default()),
            kafka: KafkaRunner::new(setup.brokers.clone(), intervals, setup.injected),
            voters: setup.voters.clone(),
            bug_injector: BugInjector::new(setup.injected, self.id, setup.voters.clone()),
        };
        let mut process = Process::start(parts, first, context);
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
                _ => LlmReview::On { timeout: REVIEW_TIMEOUT },
            },
            pause_file: self.pause_file,
        }
    }

    pub(in crate::sim) fn write(
        &mut self,
        now: Timestamp,
        persist: Persist,
        rng: &mut SimRng,
    ) -> super::disk::WriteCompletion {
        self.disk.write(now, persist, rng)
    }

    pub(in crate::sim) fn is_running(&self) -> bool {
        self.process.is_some() && self.run_state == RunState::Running
    }

    /// Returns whether the process runs, its disk is healthy and it is not slow.
    pub(in crate::sim) fn is_healthy(&self) -> bool {
        self.is_running() && self.disk.fault.is_none() && self.processing_delay.is_zero()
    }
}
