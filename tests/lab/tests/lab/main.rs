//! Tests of the lab itself: its proxies, faults and real clusters. They need Java, and Maven for
//! the first run. `differential` needs neither: it compares the Kafka model with recordings.
#![cfg(test)]

#[path = "../../../common/alone.rs"]
mod alone;
#[path = "../../../common/missing.rs"]
mod missing;

mod clusters;
mod differential;
mod disks;
mod links;
mod paths;
mod people;
