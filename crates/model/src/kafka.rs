//! A Kafka cluster: its metadata, authentication, ACLs, throttles and timeouts.

pub mod acl;
pub mod authentication;
pub mod hidden;
pub mod lost_records;
pub mod metadata;
pub mod per_partition;
pub mod per_replica;
pub mod throttle;
pub mod timeouts;
