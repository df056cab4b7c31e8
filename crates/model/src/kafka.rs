//! A Kafka cluster: its topology, logins, ACLs, throttles and timeouts.

pub mod acl;
pub mod hidden;
pub mod login;
pub mod lost_records;
pub mod per_partition;
pub mod per_replica;
pub mod throttle;
pub mod timeouts;
pub mod topology;
