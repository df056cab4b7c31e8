//! How others reach a node: the Unix socket, and the HTTP port with the web page, the API, MCP and
//! the metrics.
//!
//! This module does not know Kafka, disks or the other nodes. `node` passes in a function that
//! answers requests.

pub mod access;
pub mod command_line;
pub mod http;
pub mod mcp;
pub mod metrics;
pub mod page;
pub mod people;
pub mod refusals;
mod rest;
pub mod routes;
pub mod socket;
pub mod tls;
