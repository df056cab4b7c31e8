//! The initial settings of a simulated world.

use std::time::Duration;

use crate::decide::policy::{Mode, Policy};
use crate::sim::injected_bug::InjectedBug;
use crate::sim::kafka::spec::{ClusterSpec, Switch};
use crate::sim::reviewer::SimulatedReviewer;

#[derive(Debug, Clone)]
pub struct WorldSetup {
    pub seed: u64,
    pub kafka: ClusterSpec,
    pub policy: Policy,
    pub reviewer: SimulatedReviewer,
    pub controller_access: ControllerAccess,
    pub consumers: Switch,
    pub bug: InjectedBug,
    /// How often an operator approves plans and restarts unregistered brokers. `None` means never.
    pub operator_interval: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum ControllerAccess {
    /// The nodes can use the observer, read the metadata lag directly, and send changes to the controllers.
    #[default]
    Direct,
    /// All requests go through brokers.
    ThroughBrokers,
}

impl WorldSetup {
    pub fn new(seed: u64, kafka: ClusterSpec) -> Self {
        Self {
            seed,
            kafka,
            policy: Policy { mode: Mode::Auto, ..Policy::default() },
            reviewer: SimulatedReviewer::Off,
            controller_access: ControllerAccess::Direct,
            consumers: Switch::Off,
            bug: InjectedBug::None,
            operator_interval: None,
        }
    }
}
