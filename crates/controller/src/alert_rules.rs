//! Which alerts are active: one for failures that began together, and one for each other problem
//! that lasts.
//!
//! Each family of alerts has a file: `brokers`, `partitions`, `log_dirs`, `changes` and `tanist`.
//! `all_problems` collects their problems, `tracker` decides when people are told, and
//! `notifications` decides which node tells them.

mod all_problems;
mod brokers;
mod changes;
mod log_dirs;
pub(super) mod notifications;
mod partitions;
pub(super) mod problem;
mod tanist;
pub(super) mod tracker;
