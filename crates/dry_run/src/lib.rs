//! Dry runs of the real detection, planner and guard: [`what_if`] for an invented failure, and
//! [`replay`] for a recorded decision. Nothing here can change Kafka.

pub mod outlook;
pub mod replay;
mod summary;
pub mod what_if;
