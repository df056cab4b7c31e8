//! Tests with real disks, connections and servers, but without Kafka.
#![cfg(test)]

#[path = "../common/alertmanager.rs"]
mod alertmanager;
#[path = "../common/skip.rs"]
mod skip;

mod audit;
mod language_model;
mod monitoring;
mod notifier;
mod peer_links;
mod raft_store;
mod setup_scripts;
