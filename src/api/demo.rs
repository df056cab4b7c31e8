//! The arguments of `tanist demo`.

use clap::Args;

use super::simulate::Simulation;

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct DemoArguments {
    /// Seed of the random numbers; the same seed gives the same simulation
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Speed of the simulation as a multiple of real time
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    speed: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DemoOptions {
    pub seed: u64,
    pub speed: u32,
}

impl DemoArguments {
    pub fn into_simulation(self) -> Simulation {
        Simulation::Demo(DemoOptions { seed: self.seed, speed: self.speed })
    }
}
