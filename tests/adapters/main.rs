//! Tests with real disks, connections and servers, but without Kafka.
#![cfg(test)]

#[path = "../common/alertmanager.rs"]
mod alertmanager;
#[path = "../common/missing.rs"]
mod missing;

mod audit;
mod files_as_saved;
mod first_hour;
mod frozen_data;
mod language_model;
mod monitoring;
mod notifier;
mod peer_links;
mod raft_store;
mod setup_scripts;
