//! Tanist moves Kafka leadership away from failed brokers and explains every decision.
//!
//! `ARCHITECTURE.md` describes the layers, the invariants and the path from an observation to a change. Read the code in
//! this order:
//!
//! 1. [`model`]: the words and the data types, above all [`model::record`].
//! 2. [`decide`]: from observations to a plan that the guard has checked. All of it is pure.
//! 3. [`control`]: the controller. [`control::event`] lists what it receives and what it returns.
//! 4. [`ports`] and [`driver`]: how the controller's effects reach the world. Only [`kafka::StepSender`] changes Kafka.
//! 5. [`consensus`] and [`adapters::ledger`]: how the three nodes agree on records and on a leader.
//! 6. [`sim`]: the simulator. Begin with a scenario in `simulations/`, then read [`sim::checks`].
//!
//! [`app`] connects all parts. [`config`] contains the settings, and [`api`] the command line and the HTTP server.

pub mod adapters;
pub mod api;
pub mod app;
pub mod chat;
pub mod config;
pub mod consensus;
pub mod control;
pub mod decide;
pub mod driver;
pub mod kafka;
#[cfg(feature = "lab")]
pub mod lab;
pub mod model;
pub mod monitor;
pub mod ports;
pub mod render;
pub mod sim;
