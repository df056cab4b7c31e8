//! Tests of the pure layers that are too large or too slow for unit tests. They need neither Kafka
//! nor a network.
#![cfg(test)]

#[path = "../common/missing.rs"]
mod missing;

mod balance;
mod consensus;
mod decisions;
mod documents;
mod format_12;
mod formats;
mod incident_summary;
mod injected_bugs;
mod layers;
mod recorded;
mod scenarios;
mod second_failures;
mod simulation;
