//! Tests of Tanist's Kafka client on real clusters.
#![cfg(test)]

#[path = "../../common/acls.rs"]
mod acls;
#[path = "../../common/alone.rs"]
mod alone;

mod changes;
mod java_files;
mod kerberos;
mod measure;
mod neighbour;
mod probe;
mod recording;
mod secure;
mod wire;
