//! The command line and the API of a node.
//!
//! This module does not know Kafka, disks or the other nodes. `app` passes in a function that answers requests.

pub mod access;
mod change_arguments;
mod chat;
pub mod cli;
pub mod client;
pub mod commands;
mod demotion;
pub mod exit;
pub mod help;
pub mod http;
pub mod mcp;
pub mod metrics;
pub mod page;
pub mod people;
pub mod query;
mod rest;
mod restart;
pub mod routes;
pub mod simulate;
mod since;
pub mod socket;
pub mod terminal;
pub mod tls;
mod watch;
