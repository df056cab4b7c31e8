//! Tests of the lab itself: its proxies, faults and real clusters. They need Java, and Maven for
//! the first run.
#![cfg(test)]

#[path = "../../../common/alone.rs"]
mod alone;
#[path = "../../../common/missing.rs"]
mod missing;

mod clusters;
mod disks;
mod links;
mod paths;
mod people;
