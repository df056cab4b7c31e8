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

/// The step that the call may take now, or what it waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartNext {
    Step(RestartStep),
    /// The commands for these processes have begun, and the processes are not back yet.
    WaitForReturn(BTreeSet<KafkaProcess>),
    /// These brokers do not work, or have replicas that are not in sync.
    WaitForBrokers(BTreeSet<BrokerId>),
    /// These controllers do not follow the active one. Empty if the active one does not respond.
    WaitForControllers(BTreeSet<ControllerId>),
    /// This change demotes or promotes brokers.
    WaitForChange(Box<ChangeSummary>),
    /// This broker does not have its leadership back yet.
    WaitForPromotion(BrokerId),
    /// `tanist restart-check` says no.
    WaitForCheck(Box<RestartCheckView>),
}

/// Why Tanist refuses a command for a rolling restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartRefusal {
    /// There is no restart that runs or has stopped.
    NotBegun,
    /// The restart of this person has not ended.
    NotEnded {
        by: Actor,
    },
    /// The command of a cancelled restart may still stop this process.
    CommandMayRun(KafkaProcess),
    UnknownProcess {
        process: KafkaProcess,
        known: BTreeSet<KafkaProcess>,
    },
    Paused,
    /// The restart has changed since the sender of a step has looked at it.
    OutOfDate,
}
