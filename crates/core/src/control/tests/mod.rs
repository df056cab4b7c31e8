//! Tests of the controller from outside: events in, effects out.

mod alerts;
mod change_effects;
mod changes;
mod failback;
mod fixtures;
mod fuzz;
mod leadership_transfer;
mod missing_metadata;
mod notifications;
mod operator_requests;
mod operators;
mod plans;
mod probe_requests;
mod reconciliation;
mod recorded;
mod records;
mod retries;
mod reviews;
mod status;
mod tanist_settings;
mod world;
