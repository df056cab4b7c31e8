//! Tests of Tanist's Kafka client and of the lab, on real clusters.
#![cfg(test)]
#![cfg(feature = "lab")]

#[path = "../common/acls.rs"]
mod acls;
#[path = "../common/alone.rs"]
mod alone;
#[path = "../common/skip.rs"]
mod skip;

mod changes;
mod lab;
mod probe;
mod secure;
mod wire;
