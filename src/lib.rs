//! Tanist moves Kafka leadership away from failed brokers and explains every decision.
//!
//! This crate is the program: it connects [`tanist_core`] to the world. `ARCHITECTURE.md` describes all crates.
//!
//! - [`driver`] is the event loop. It carries out the controller's effects through the traits in [`ports`].
//! - [`adapters`] implement these traits, with sockets, disks and clocks.
//! - [`api`] contains the command line, the HTTP server and the web page, and [`config`] the settings.
//! - [`app`] connects all parts.

pub mod adapters;
pub mod api;
pub mod app;
pub mod config;
pub mod driver;
pub mod ports;
