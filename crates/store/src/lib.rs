//! A node's data on disk: redb for the Raft log and the state, sled for the audit log, and plain
//! files for the cluster's events.

pub mod audit;
pub mod events;
pub mod redb_log;
