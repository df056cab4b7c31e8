//! The initial settings of a simulated world.

use std::time::Duration;

use crate::injected_bug::InjectedBug;
use crate::kafka::spec::ClusterSpec;
use crate::reviewer::SimulatedReviewer;
use tanist_core::decide::policy::{Mode, Policy};

#[derive(Debug, Clone)]
pub struct WorldSetup {
    pub seed: u64,
    pub kafka: ClusterSpec,
    pub policy: Policy,
    pub reviewer: SimulatedReviewer,
    pub consumers: bool,
    pub bug: InjectedBug,
    /// How often an operator approves plans and restarts unregistered brokers. `None` means never.
    pub operator_interval: Option<Duration>,
}

impl WorldSetup {
    pub fn new(seed: u64, kafka: ClusterSpec) -> Self {
        Self {
            seed,
            kafka,
            policy: Policy { mode: Mode::Auto, ..Policy::default() },
            reviewer: SimulatedReviewer::Off,
            consumers: false,
            bug: InjectedBug::None,
            operator_interval: None,
        }
    }
}
