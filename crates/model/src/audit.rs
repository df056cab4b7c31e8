//! The audit log: its records, its export, and what the records add up to.

pub mod change;
pub mod chunk;
pub mod cost;
pub mod export;
pub mod gap;
pub mod record;
pub mod write_outage;
