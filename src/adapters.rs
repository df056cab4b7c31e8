//! Access to the world outside the process, with one module per neighbour. Adapters have their own
//! options and do not use `config` or `server`.

pub mod isolation;
pub mod kafka;
pub mod language_model;
pub mod ledger;
pub mod notifier;
pub mod peers;
pub mod planner;
pub mod reloadable;
