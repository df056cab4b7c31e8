//! A Kafka cluster: its metadata, logins, ACLs, throttles and timeouts.

pub mod acl;
pub mod hidden;
pub mod login;
pub mod lost_records;
pub mod metadata;
pub mod per_partition;
pub mod per_replica;
pub mod throttle;
pub mod timeouts;
