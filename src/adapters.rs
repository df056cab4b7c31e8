//! Access to the world outside the process, with one module per neighbour. Adapters have their own
//! options and do not use `config` or `server`.

pub mod consensus;
pub mod isolation;
mod kafka_ports;
pub mod language_model;
pub mod notifier;
pub mod peers;
pub mod planner;
pub mod reloadable;
