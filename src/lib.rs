//! Tanist moves Kafka leadership away from failed brokers and explains every decision.
//!
//! This crate is the program: it connects [`tanist_controller`] to the world. `ARCHITECTURE.md`
//! describes all crates.
//!
//! Each module uses only those below it:
//!
//! - [`cli`] runs in a person's terminal.
//! - `demo` runs simulated clusters with their nodes and their page.
//! - `node` is a running node: its start, its background services and its answers.
//! - [`server`] is how others reach a node. [`driver`] is the event loop, and carries out the
//!   controller's effects through the traits in [`ports`]. [`adapters`] implement these traits,
//!   with the Kafka client, the stores and their own sockets.
//! - [`command_language`] says what commands mean, and [`config`] reads the settings.
//!
//! # Example
//!
//! Read the addresses of Kafka from the text of a settings file, without environment variables:
//!
//! ```
//! use tanist::config::{HostPort, parse_kafka};
//!
//! let text = r#"kafka.bootstrap.servers = "kafka-1:9092,kafka-2:9092""#;
//! let settings = parse_kafka("tanist.toml", text, [])?;
//!
//! assert_eq!(settings.kafka.bootstrap_servers[1], HostPort::new("kafka-2", 9092));
//! # Ok::<(), tanist::config::ConfigError>(())
//! ```

pub mod adapters;
pub mod cli;
pub mod command_language;
pub mod config;
mod connection_limiter;
mod demo;
pub mod driver;
mod node;
mod own_thread;
pub mod ports;
pub mod server;
mod strict_json;
