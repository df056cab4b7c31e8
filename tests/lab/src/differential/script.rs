//! Translates each row of the table into commands, which real Kafka and the model both execute.
//!
//! Creating and healing a state takes seconds, but a request takes milliseconds. So the cells of a
//! group share one run, each with its own topic.

use std::time::Duration;

use super::action::{Action, ActionGroup};
use super::controller_location::ControllerLocation;
use super::recording::ReadingStage;
use super::request::{HeartbeatEpoch, ScriptRequest};
use super::state::{InitialState, REBALANCE_INTERVAL};
use super::table;
use tanist_kafka_operations::ReplicationFactorChange;
use tanist_model::basics::ids::BrokerId;
use tanist_sim::kafka::fault::{AffectedListeners, Direction, Fault, FaultKind};
use tanist_sim::kafka::spec::Version;

/// Cells that are tested together in one state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CellBatch {
    pub state: InitialState,
    pub group: ActionGroup,
    pub cells: Vec<Action>,
}

/// A state of the cluster for which a script waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    Fenced(BrokerId),
    Active(BrokerId),
    /// The broker has registered again since the topics were created.
    Reregistered(BrokerId),
    Isr(Vec<BrokerId>),
    Leaderless,
    Balanced,
    /// All brokers are active, and all partitions have a leader, a complete ISR and no reassignment
    /// in progress.
    AllHealthy,
    /// A controller outside the faulty broker's process is active.
    OtherControllerActive,
    /// No condition: waits for the whole time.
    TimeElapsed,
}

/// One step of a script, which real Kafka and the model both execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScriptCommand {
    /// Makes a controller at this location the active one, then waits until all brokers list all
    /// brokers.
    ActivateController(ControllerLocation),
    /// Creates these topics with one partition each, then waits until all brokers see complete
    /// ISRs.
    CreateTopics(Vec<CellTopic>),
    /// Writes a record with `acks=1` to each partition. Fails the test if a write fails.
    Write,
    /// Writes [`LARGE_RECORDS`] records of [`LARGE_RECORD_BYTES`] with `acks=all` to each
    /// partition. Fails the test if a write fails.
    WriteLargeRecords,
    Inject(Fault),
    Heal(Fault),
    /// Sends a request that creates the state. Fails the test if Kafka refuses it.
    Prepare(Vec<Action>, ScriptRequest),
    /// Sends the tested request and records the response for these cells.
    Act(Vec<Action>, ScriptRequest),
    /// Waits for a condition, at most for this time, and records how long it took.
    Await(Condition, Duration),
    /// Reads the whole cluster and writes to these brokers.
    TakeReading(ReadingStage, Vec<BrokerId>),
}

/// The topic with one partition on which a cell's action is tried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CellTopic {
    pub cell: Action,
    pub replicas: Vec<BrokerId>,
    pub min_isr: u16,
}

/// The broker that leads the cells' partitions at first, and that gets the fault.
pub const FAULTY_BROKER: BrokerId = BrokerId(1);
const SECOND: BrokerId = BrokerId(2);
const THIRD: BrokerId = BrokerId(3);
/// Together, these records are larger than one fetch of a follower (`replica.fetch.max.bytes`).
pub const LARGE_RECORDS: u32 = 2;
/// Must be below `message.max.bytes`.
pub const LARGE_RECORD_BYTES: usize = 900_000;
/// Idle fetches alone use up this rate, so no record is replicated.
const BLOCKING_BYTES_PER_S: u64 = 1;
/// All brokers of the cluster, beginning with the faulty one.
pub const BROKERS: [BrokerId; 3] = [FAULTY_BROKER, SECOND, THIRD];

/// A session of 9 s ends up to 10.1 s after the last heartbeat.
const FENCED_WITHIN: Duration = Duration::from_secs(15);
/// A new active controller first reads the log, then gives each broker a new session.
const FENCED_AFTER_ELECTION_WITHIN: Duration = Duration::from_secs(20);
/// Covers a standby's wait of 2 s before it calls an election
/// (`controller.quorum.fetch.timeout.ms`) and several elections without a winner, with up to 1 s
/// after each (`controller.quorum.election.backoff.max.ms`). Also covers a controlled shutdown.
pub const ELECTED_WITHIN: Duration = Duration::from_secs(15);
/// Twice the limit of 5 s plus the check interval of 2.5 s.
const SHRUNK_WITHIN: Duration = Duration::from_secs(15);
/// A process starts within seconds, but may have to wait until its old session expires.
pub const HEALTHY_WITHIN: Duration = Duration::from_secs(40);
const BALANCED_WITHIN: Duration = REBALANCE_INTERVAL.saturating_mul(2);
/// An unregistered broker sends heartbeats every 0.5 s or 2 s. If it could register again, it would
/// do so within this time.
const UNREGISTERED_WAIT: Duration = Duration::from_secs(5);
/// Enough for a follower to wait for a fetch backoff of 1 s, catch up and join the ISR.
const CATCH_UP_WAIT: Duration = Duration::from_millis(2_500);
/// ext4 commits 5 s after the first write since the last commit. Only then does a stalled device
/// block writers.
const DISK_STALL_WAIT: Duration = Duration::from_secs(6);
/// Enough for the ISR to shrink with a lag limit of 5 s, which is checked every 2.5 s.
const ISR_SHRINK_WAIT: Duration = Duration::from_secs(9);
const STOCK_ISR_SHRINK_WAIT: Duration = Duration::from_secs(33);

const BUSY_MACHINE_MARGIN: Duration = Duration::from_millis(255);

/// Returns how long to wait before a reading, so that all brokers have applied the latest metadata.
pub fn metadata_apply_wait(version: Version) -> Duration {
    version
        .metadata_delay_max()
        .saturating_add(BUSY_MACHINE_MARGIN)
}

impl CellBatch {
    /// Returns one batch for each state and group of actions, without the skipped cells.
    pub fn all() -> Vec<Self> {
        let mut batches = Vec::new();
        for &state in InitialState::ALL {
            for group in ActionGroup::ALL {
                let in_batch = |action: &Action| {
                    action.group() == group && table::skip_reason(state, *action).is_none()
                };
                let cells: Vec<Action> = Action::ALL.iter().copied().filter(in_batch).collect();
                if !cells.is_empty() {
                    batches.push(Self {
                        state,
                        group,
                        cells,
                    });
                }
            }
        }

        batches
    }

    /// Returns the commands: create topics and state, act, wait for Kafka's reaction, heal.
    pub fn script(&self) -> Vec<ScriptCommand> {
        let mut commands: Vec<ScriptCommand> = ControllerLocation::required_for(self.state)
            .map(ScriptCommand::ActivateController)
            .into_iter()
            .collect();
        commands.push(ScriptCommand::CreateTopics(self.topics()));
        commands.extend(self.setup_commands());
        commands.push(ScriptCommand::TakeReading(ReadingStage::Before, vec![]));
        commands.extend(self.action_commands());
        commands.push(ScriptCommand::TakeReading(
            ReadingStage::Acted,
            BROKERS.to_vec(),
        ));

        commands.extend(self.later_commands());
        commands.extend(self.recovery_commands());
        commands
    }

    fn topics(&self) -> Vec<CellTopic> {
        let min_isr = if self.state == InitialState::Leaderless {
            1
        } else {
            2
        };
        let topic = |cell: &Action| {
            Some(CellTopic {
                cell: *cell,
                replicas: cell.replicas(self.state)?,
                min_isr,
            })
        };

        self.cells.iter().filter_map(topic).collect()
    }

    fn cells_with_topic(&self) -> Vec<Action> {
        self.cells
            .iter()
            .copied()
            .filter(|cell| cell.replicas(self.state).is_some())
            .collect()
    }

    #[expect(clippy::too_many_lines, reason = "one list of commands for each state")]
    fn setup_commands(&self) -> Vec<ScriptCommand> {
        let inject = |kind| ScriptCommand::Inject(Fault::at(kind, FAULTY_BROKER));
        let replication_freeze = FaultKind::ReplicationFreeze(Direction::Both);
        let fence = |broker| {
            ScriptCommand::Prepare(
                vec![],
                ScriptRequest::Fence(broker, HeartbeatEpoch::Current),
            )
        };
        let fenced = |broker| ScriptCommand::Await(Condition::Fenced(broker), FENCED_WITHIN);
        let elected = || ScriptCommand::Await(Condition::OtherControllerActive, ELECTED_WITHIN);

        let shrink = || {
            [
                ScriptCommand::Write,
                inject(replication_freeze),
                ScriptCommand::Write,
                ScriptCommand::Await(Condition::Isr(vec![FAULTY_BROKER]), SHRUNK_WITHIN),
            ]
        };
        match self.state {
            InitialState::Healthy => vec![],
            InitialState::Killed | InitialState::CombinedStandbyKilled => {
                vec![inject(FaultKind::Kill)]
            }
            InitialState::Stopped => vec![inject(FaultKind::Hang)],
            InitialState::Terminated => vec![inject(FaultKind::Terminate), fenced(FAULTY_BROKER)],
            InitialState::ClientCut => vec![inject(FaultKind::ClientCut(AffectedListeners::All))],
            InitialState::ClientFrozen => {
                vec![inject(FaultKind::ClientFreeze(
                    AffectedListeners::All,
                    Direction::Both,
                ))]
            }
            InitialState::ReplicationFrozen => vec![inject(replication_freeze)],
            InitialState::Shrunk => shrink().to_vec(),
            InitialState::DiskStalled => vec![ScriptCommand::Write, inject(FaultKind::DiskFreeze)],
            InitialState::DeviceStalled => {
                // Write first. The first record of a partition also flushes `partition.metadata`,
                // which would block at once.
                let hidden = ScriptCommand::TakeReading(ReadingStage::Hidden, BROKERS.to_vec());
                let stall = inject(FaultKind::DiskStall);
                vec![
                    ScriptCommand::Write,
                    stall,
                    hidden,
                    ScriptCommand::Await(Condition::TimeElapsed, DISK_STALL_WAIT),
                ]
            }
            InitialState::ControllerCut | InitialState::CombinedCut => {
                vec![inject(FaultKind::ControllerFreeze(Direction::Both))]
            }
            InitialState::Fenced => {
                vec![
                    ScriptCommand::Write,
                    inject(FaultKind::Hang),
                    fence(FAULTY_BROKER),
                    fenced(FAULTY_BROKER),
                ]
            }
            InitialState::Unregistered => {
                vec![
                    ScriptCommand::Prepare(vec![], ScriptRequest::Unregister(FAULTY_BROKER)),
                    fenced(FAULTY_BROKER),
                ]
            }
            InitialState::Leaderless => {
                let mut commands = shrink().to_vec();
                commands.extend([
                    inject(FaultKind::Kill),
                    ScriptCommand::Await(Condition::Leaderless, FENCED_WITHIN),
                ]);
                commands.push(ScriptCommand::Heal(Fault::at(
                    replication_freeze,
                    FAULTY_BROKER,
                )));
                commands
            }
            InitialState::Reassigning => {
                let target = ScriptRequest::Reassign {
                    replicas: Some(vec![FAULTY_BROKER, THIRD]),
                    factor_change: ReplicationFactorChange::Forbidden,
                };
                let reassign = ScriptCommand::Prepare(self.cells_with_topic(), target);
                vec![
                    ScriptCommand::Inject(Fault::hang(THIRD)),
                    fence(THIRD),
                    fenced(THIRD),
                    reassign,
                ]
            }
            InitialState::UnderMinIsr => {
                let stop = |broker| ScriptCommand::Inject(Fault::hang(broker));
                let mut commands = vec![
                    ScriptCommand::Write,
                    stop(SECOND),
                    stop(THIRD),
                    fence(SECOND),
                    fence(THIRD),
                ];
                commands.extend([fenced(SECOND), fenced(THIRD)]);
                commands
            }
            InitialState::SoleReplica => vec![
                ScriptCommand::Write,
                inject(FaultKind::Kill),
                fenced(FAULTY_BROKER),
            ],
            InitialState::Deleted => vec![ScriptCommand::Prepare(
                self.cells_with_topic(),
                ScriptRequest::DeleteTopic,
            )],
            InitialState::Throttled => {
                let mut commands = vec![ScriptCommand::Prepare(
                    self.cells_with_topic(),
                    ScriptRequest::ThrottleAllReplicas,
                )];
                commands.extend(
                    BROKERS.map(|broker| set_leader_rate(broker, Some(BLOCKING_BYTES_PER_S))),
                );
                commands.extend([
                    ScriptCommand::Inject(Fault::hang(THIRD)),
                    fence(THIRD),
                    fenced(THIRD),
                    ScriptCommand::WriteLargeRecords,
                ]);

                commands.extend([
                    ScriptCommand::Heal(Fault::hang(THIRD)),
                    ScriptCommand::Await(Condition::Active(THIRD), FENCED_WITHIN),
                ]);
                commands
            }
            InitialState::Imbalanced => {
                let reassign_all = |replicas: [BrokerId; 3]| {
                    ScriptCommand::Prepare(
                        self.cells_with_topic(),
                        ScriptRequest::Reassign {
                            replicas: Some(replicas.to_vec()),
                            factor_change: ReplicationFactorChange::Forbidden,
                        },
                    )
                };

                // The first rebalance happens at a random time. Wait for it, so that a whole
                // interval follows.
                let rebalanced = ScriptCommand::Await(Condition::Balanced, BALANCED_WITHIN);
                vec![
                    reassign_all([SECOND, THIRD, FAULTY_BROKER]),
                    rebalanced,
                    reassign_all([FAULTY_BROKER, SECOND, THIRD]),
                ]
            }
            InitialState::CombinedKilled => vec![inject(FaultKind::Kill), elected()],
            InitialState::CombinedStopped => vec![inject(FaultKind::Hang), elected()],
            InitialState::CombinedDiskStalled => vec![
                ScriptCommand::Write,
                inject(FaultKind::DiskFreeze),
                elected(),
            ],
            InitialState::CombinedTerminated => vec![
                inject(FaultKind::Terminate),
                elected(),
                fenced(FAULTY_BROKER),
            ],
        }
    }

    /// Requests for single topics come first, then the one for the whole broker.
    fn action_commands(&self) -> Vec<ScriptCommand> {
        if self.group == ActionGroup::Restarts {
            let restart = [
                ScriptCommand::Inject(Fault::kill(FAULTY_BROKER)),
                ScriptCommand::Heal(Fault::kill(FAULTY_BROKER)),
            ];
            let recovered = [
                ScriptCommand::Await(Condition::Reregistered(FAULTY_BROKER), HEALTHY_WITHIN),
                ScriptCommand::Await(Condition::AllHealthy, HEALTHY_WITHIN),
            ];
            return restart.into_iter().chain(recovered).collect();
        }

        let mut commands = Vec::new();
        let mut broker_request = None;
        for cell in &self.cells {
            for request in cell.requests(self.state) {
                if request.affects_whole_broker() {
                    broker_request = Some(request);
                } else {
                    commands.push(ScriptCommand::Act(vec![*cell], request));
                }
            }
        }

        commands
            .extend(broker_request.map(|request| ScriptCommand::Act(self.cells.clone(), request)));
        if self.group == ActionGroup::Fences && self.still_sends_heartbeats() {
            // The broker's next heartbeat unfences it at a random time. Wait until it is back in
            // the ISR.
            commands.push(ScriptCommand::Await(
                Condition::Active(FAULTY_BROKER),
                FENCED_WITHIN,
            ));
            commands.push(ScriptCommand::Await(Condition::TimeElapsed, CATCH_UP_WAIT));
        } else if self.later_commands().is_empty() {
            // Give replicas time to catch up. If Kafka reacts in this state, a later stage waits
            // for that instead.
            commands.push(ScriptCommand::Await(Condition::TimeElapsed, CATCH_UP_WAIT));
        }

        commands
    }

    /// Returns whether the controllers still get broker 1's heartbeats.
    fn still_sends_heartbeats(&self) -> bool {
        match self.state {
            InitialState::Healthy
            | InitialState::ClientCut
            | InitialState::ClientFrozen
            | InitialState::ReplicationFrozen
            | InitialState::Shrunk
            | InitialState::DiskStalled
            | InitialState::DeviceStalled
            | InitialState::Reassigning
            | InitialState::UnderMinIsr
            | InitialState::Throttled
            | InitialState::Imbalanced
            | InitialState::CombinedCut => true,
            InitialState::Killed
            | InitialState::Stopped
            | InitialState::Terminated
            | InitialState::ControllerCut
            | InitialState::Fenced
            | InitialState::Unregistered
            | InitialState::Leaderless
            | InitialState::SoleReplica
            | InitialState::Deleted
            | InitialState::CombinedKilled
            | InitialState::CombinedStopped
            | InitialState::CombinedTerminated
            | InitialState::CombinedStandbyKilled
            | InitialState::CombinedDiskStalled => false,
        }
    }

    /// Waits for what Kafka does by itself in this state, if anything.
    fn later_commands(&self) -> Vec<ScriptCommand> {
        let (waits, write_to) = match self.state {
            InitialState::Killed
            | InitialState::Stopped
            | InitialState::ControllerCut
            | InitialState::CombinedStandbyKilled
            | InitialState::CombinedCut => (
                ScriptCommand::Await(Condition::Fenced(FAULTY_BROKER), FENCED_WITHIN),
                BROKERS.to_vec(),
            ),
            InitialState::CombinedKilled | InitialState::CombinedStopped => (
                ScriptCommand::Await(
                    Condition::Fenced(FAULTY_BROKER),
                    FENCED_AFTER_ELECTION_WITHIN,
                ),
                BROKERS.to_vec(),
            ),
            InitialState::CombinedDiskStalled => (
                ScriptCommand::Await(
                    Condition::Fenced(FAULTY_BROKER),
                    FENCED_AFTER_ELECTION_WITHIN,
                ),
                vec![SECOND, THIRD],
            ),
            InitialState::ReplicationFrozen => (
                ScriptCommand::Await(Condition::TimeElapsed, ISR_SHRINK_WAIT),
                BROKERS.to_vec(),
            ),
            // Before it acknowledges a record, a leader waits for followers that were in sync
            // within the lag limit and may join the ISR again.
            InitialState::Throttled => (
                ScriptCommand::Await(Condition::TimeElapsed, STOCK_ISR_SHRINK_WAIT),
                BROKERS.to_vec(),
            ),
            InitialState::Imbalanced => (
                ScriptCommand::Await(Condition::Balanced, BALANCED_WITHIN),
                BROKERS.to_vec(),
            ),
            // Do not write to broker 1. Blocked writes would occupy all its threads, and it could
            // not respond to anything else.
            InitialState::DiskStalled | InitialState::DeviceStalled => (
                ScriptCommand::Await(Condition::TimeElapsed, ISR_SHRINK_WAIT),
                vec![SECOND, THIRD],
            ),
            _ => return vec![],
        };

        vec![
            waits,
            ScriptCommand::TakeReading(ReadingStage::Later, write_to),
        ]
    }

    fn recovery_commands(&self) -> Vec<ScriptCommand> {
        let mut commands: Vec<ScriptCommand> = self
            .active_faults()
            .into_iter()
            .map(ScriptCommand::Heal)
            .collect();
        if self.state == InitialState::Throttled {
            // The throttle of an unregistered broker cannot be changed. It has no effect while
            // other brokers lead.
            let is_unregistered = |broker: &BrokerId| {
                self.group == ActionGroup::Unregisters && *broker == FAULTY_BROKER
            };
            let registered = BROKERS
                .into_iter()
                .filter(|broker| !is_unregistered(broker));
            commands.extend(registered.map(|broker| set_leader_rate(broker, None)));
        }

        if self.leaves_unregistered_process() {
            if self.state != InitialState::Unregistered {
                commands.push(ScriptCommand::Await(
                    Condition::TimeElapsed,
                    UNREGISTERED_WAIT,
                ));
                commands.push(ScriptCommand::TakeReading(ReadingStage::Returned, vec![]));
            }

            commands.extend([
                ScriptCommand::Inject(Fault::kill(FAULTY_BROKER)),
                ScriptCommand::Heal(Fault::kill(FAULTY_BROKER)),
            ]);
            commands.extend([
                ScriptCommand::Await(Condition::AllHealthy, HEALTHY_WITHIN),
                ScriptCommand::TakeReading(ReadingStage::Restarted, vec![]),
            ]);
        } else {
            // A reassignment that was changed while in progress may never complete, so do not wait
            // long.
            let timeout = if self.state == InitialState::Reassigning {
                ISR_SHRINK_WAIT
            } else {
                HEALTHY_WITHIN
            };
            commands.extend([
                ScriptCommand::Await(Condition::AllHealthy, timeout),
                ScriptCommand::TakeReading(ReadingStage::Returned, vec![]),
            ]);
        }

        commands
    }

    /// Returns the faults that the setup leaves active.
    fn active_faults(&self) -> Vec<Fault> {
        let mut active = Vec::new();
        for command in self.setup_commands() {
            match command {
                ScriptCommand::Inject(fault) => active.push(fault),
                ScriptCommand::Heal(healed) => active.retain(|fault| *fault != healed),
                _ => {}
            }
        }
        active
    }

    /// Returns whether broker 1's process is still running after it was unregistered.
    fn leaves_unregistered_process(&self) -> bool {
        let ends_process =
            |fault: &Fault| matches!(fault.kind, FaultKind::Kill | FaultKind::Terminate);
        let dead = self.active_faults().iter().any(ends_process);
        self.state == InitialState::Unregistered
            || (self.group == ActionGroup::Unregisters && !dead)
    }
}

fn set_leader_rate(broker: BrokerId, bytes_per_s: Option<u64>) -> ScriptCommand {
    ScriptCommand::Prepare(
        vec![],
        ScriptRequest::SetLeaderThrottleRate(broker, bytes_per_s),
    )
}
