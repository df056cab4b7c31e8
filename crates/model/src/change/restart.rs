//! A rolling restart of brokers and controllers.
//!
//! The Tanist nodes decide which process is next, and store the progress. They never see the
//! command that restarts a process. Only the running `tanist restart` program knows that command,
//! and runs it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{
    Actor, BrokerId, ChangeId, ControllerId, IdError, IncidentId, RecordIndex, RequestId,
};
use crate::basics::json::serde_as_text;
use crate::basics::time::{LogTime, Millis};

/// How long after the end of its command a process may still run. Strimzi restarts a pod up to two
/// minutes after the request.
pub const GOES_DOWN_WITHIN: Duration = Duration::from_mins(3);

/// A process of Kafka: `b3` or `k101`. One that is both a broker and a controller counts as a
/// broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KafkaProcess {
    Broker(BrokerId),
    Controller(ControllerId),
}

/// The newest rolling restart, as every Tanist node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restart {
    /// Who has begun it or resumed it last.
    pub by: Actor,
    /// Identifies the one running `tanist restart` process that may run restart commands.
    pub call: RequestId,
    pub options: RestartOptions,
    pub status: RestartStatus,
    pub processes: BTreeMap<KafkaProcess, RestartPhase>,
    /// The newest audit record about this restart, a plan or an incident. The nodes accept a step
    /// only if its sender has seen this record.
    pub last_record: RecordIndex,
    pub last_record_at: LogTime,
    /// When it began and when its newest audit record was written, in milliseconds since 1970 UTC.
    /// Only for display.
    pub began_wall_ms: u64,
    pub last_record_wall_ms: u64,
}

/// The limits that an operator has set for a rolling restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestartOptions {
    /// How many brokers may be down together, if they share no partition.
    pub at_once_max: u16,
    /// The restart stops if it makes no progress for this long.
    #[serde(with = "Millis", rename = "timeout_ms")]
    pub timeout: Duration,
    pub interruption: Interruption,
}

/// Whether a rolling restart runs, has stopped or has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartStatus {
    Running,
    /// No further command runs until somebody resumes the restart.
    Stopped(RestartStop),
    Done,
    Cancelled,
}

/// How far the restart of one Kafka process is. `went_down` says whether the Tanist nodes have seen
/// the process stop since its restart command began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartPhase {
    Waiting,
    /// The process is restarted next. If it is a broker, Tanist first moves its leadership away.
    Chosen,
    CommandRuns {
        went_down: bool,
    },
    /// The restart command has succeeded, or the `tanist restart` process that ran it has died.
    CommandEnded {
        went_down: bool,
    },
    /// It went down, and is back and in sync.
    Restarted,
}

/// The unexpected event that has stopped a rolling restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartStop {
    /// The restart command for this process has failed. There is no exit status if the command
    /// could not start, or if a signal has ended it.
    CommandFailed {
        process: KafkaProcess,
        exit_status: Option<i32>,
    },
    /// The nodes have not seen the process go down after its command.
    NotRestarted(KafkaProcess),
    /// A broker has gone down although no command ran for it.
    OtherBrokerDown {
        broker: BrokerId,
        incident: IncidentId,
    },
    /// This change should have demoted the next broker, but has ended without moving its leadership
    /// away.
    NotDemoted(ChangeId),
    /// Partitions or the controllers cannot do without this process, so every restart of it
    /// interrupts them.
    WouldInterrupt(KafkaProcess),
    /// Somebody has paused Tanist, or has set the mode `observe`.
    MayNotAct,
    /// The trio was restored from a backup or recovered, so the audit records of the restart's
    /// latest steps may be lost.
    TrioRecovered,
    /// The restart has made no progress for `RestartOptions::timeout`.
    TimedOut,
    /// The `tanist restart` process was interrupted, or had an error.
    CallEnded,
}

/// A request about a rolling restart, from a person or from their running `tanist restart` process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartCommand {
    /// Begins a restart of these processes, or of all with `None`. `call` is a random number that
    /// identifies the sender.
    Begin {
        call: RequestId,
        processes: Option<BTreeSet<KafkaProcess>>,
        options: RestartOptions,
    },
    /// Resumes the restart. If an earlier `tanist restart` process still runs, it may start no
    /// further restart command.
    Resume {
        call: RequestId,
        options: RestartOptions,
    },
    Cancel,
    /// Records a step, if `seen` is still the newest audit record about the restart.
    Advance {
        seen: RecordIndex,
        step: RestartStep,
    },
}

/// One step of a restart that has begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartStep {
    /// These processes are next. Tanist demotes the brokers among them.
    Choose(BTreeSet<KafkaProcess>),
    /// As soon as this step is recorded, `tanist restart` runs the restart command for each of
    /// these processes.
    RunCommands(BTreeSet<KafkaProcess>),
    /// `tanist restart` has not run the restart command for this process, because the permission to
    /// run it arrived too late.
    CommandSkipped(KafkaProcess),
    CommandSucceeded(KafkaProcess),
    WentDown(KafkaProcess),
    Returned(KafkaProcess),
    Stop(RestartStop),
    Finish,
}

/// What an audit record says about a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartEvent {
    Began {
        call: RequestId,
        processes: BTreeSet<KafkaProcess>,
        options: RestartOptions,
    },
    Resumed {
        call: RequestId,
        options: RestartOptions,
    },
    Cancelled,
    Step(RestartStep),
}

impl KafkaProcess {
    /// Returns Kafka's `node.id`. Brokers and controllers share these numbers.
    pub fn id(self) -> i32 {
        match self {
            Self::Broker(BrokerId(id)) | Self::Controller(ControllerId(id)) => id,
        }
    }

    /// Returns the broker, or `None` for a controller.
    pub fn broker(self) -> Option<BrokerId> {
        if let Self::Broker(broker) = self {
            Some(broker)
        } else {
            None
        }
    }
}

impl fmt::Display for KafkaProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(broker) => broker.fmt(f),
            Self::Controller(controller) => controller.fmt(f),
        }
    }
}

impl FromStr for KafkaProcess {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let process = text
            .parse()
            .map(Self::Broker)
            .or_else(|_| text.parse().map(Self::Controller));
        process.map_err(|error| IdError {
            wanted: "a broker such as b3, or a controller such as k101",
            ..error
        })
    }
}

serde_as_text!(KafkaProcess);

impl RestartPhase {
    /// Returns whether the command has begun, and the process is not back yet.
    pub fn is_restarting(self) -> bool {
        matches!(self, Self::CommandRuns { .. } | Self::CommandEnded { .. })
    }

    /// Returns whether the command has begun, and the process has not gone down yet.
    pub fn may_go_down(self) -> bool {
        matches!(
            self,
            Self::CommandRuns { went_down: false } | Self::CommandEnded { went_down: false }
        )
    }
}

impl Restart {
    /// Returns whether the restart is done or cancelled. A stopped one can still be resumed.
    pub fn has_ended(&self) -> bool {
        matches!(self.status, RestartStatus::Done | RestartStatus::Cancelled)
    }

    /// Returns the processes whose phase meets a condition.
    pub fn in_phase(&self, is_wanted: impl Fn(RestartPhase) -> bool) -> BTreeSet<KafkaProcess> {
        self.processes
            .iter()
            .filter(|(_, phase)| is_wanted(**phase))
            .map(|(process, _)| *process)
            .collect()
    }

    /// Returns whether the restart has chosen this broker or is restarting it now. The broker has
    /// to stay demoted meanwhile.
    pub fn works_on(&self, broker: BrokerId) -> bool {
        let phase = self.processes.get(&KafkaProcess::Broker(broker));
        !self.has_ended()
            && phase.is_some_and(|phase| *phase == RestartPhase::Chosen || phase.is_restarting())
    }
}

/// Whether a restart may interrupt partitions that need all their replicas. They have no replica to
/// spare, so every restart of one of their brokers interrupts them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Interruption {
    Forbidden,
    Accepted,
}
