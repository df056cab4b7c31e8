//! What `tanist restart` is told about a rolling restart.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::change::ChangeSummary;
use super::restart_check::RestartCheckView;
use crate::basics::ids::{Actor, BrokerId, ControllerId};
use crate::change::restart::{KafkaProcess, Restart, RestartStep};

/// How far a rolling restart is, and what comes next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestartView {
    pub restart: Restart,
    /// `None` unless the restart is running.
    pub next: Option<RestartNext>,
}

/// The step that the running `tanist restart` process may take now, or the reason why it has to
/// wait.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartNext {
    Step(RestartStep),
    /// The restart commands for these processes have begun, and the processes are not back yet.
    WaitForReturn(BTreeSet<KafkaProcess>),
    /// The restart waits for these brokers, which do not work or have replicas that are not in
    /// sync.
    WaitForBrokers(BTreeSet<BrokerId>),
    /// The restart waits for these controllers, which do not follow the active one. The set is
    /// empty if the active controller does not respond.
    WaitForControllers(BTreeSet<ControllerId>),
    /// The restart waits for this change, which demotes or promotes brokers.
    WaitForChange(Box<ChangeSummary>),
    /// This broker does not have its leadership back yet.
    WaitForPromotion(BrokerId),
    /// The restart waits because `tanist restart-check` does not allow restarting the next broker
    /// yet.
    WaitForCheck(Box<RestartCheckView>),
}

/// Why Tanist refuses a command for a rolling restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartRefusal {
    /// There is no restart that runs or has stopped.
    NotBegun,
    /// Only one rolling restart runs at a time, and the one of this person has not ended.
    NotEnded {
        by: Actor,
    },
    /// A cancelled rolling restart has begun the restart command for this process, and that command
    /// may still stop the process.
    CommandMayRun(KafkaProcess),
    UnknownProcess {
        process: KafkaProcess,
        known: BTreeSet<KafkaProcess>,
    },
    Paused,
    /// The step is refused, because the restart has changed since the sender last read its state.
    OutOfDate,
}
