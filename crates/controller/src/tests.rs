//! Tests of the controller from outside: events in, effects out.

mod access;
mod alerts;
mod changes;
mod failback;
mod fixtures;
mod fresh_log_end_offsets;
mod fuzz;
mod leadership_transfer;
mod operators;
mod plans;
mod probe_requests;
mod reconciliation;
mod records;
mod restart;
mod retries;
mod reviews;
mod status;
mod tanist_settings;
mod world;
