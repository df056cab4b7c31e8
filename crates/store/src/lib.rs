//! Storage on disk: redb for the Raft log and the state, sled for the audit log.

pub mod audit;
pub mod events;
pub mod redb_log;
