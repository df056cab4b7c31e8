//! What one node knows about the cluster, from the responses to its probes.
//!
//! [`readings`] keeps the newest metadata, log end offsets and sizes. [`tracker`] follows each
//! broker, and produces this node's report. [`assemble`] joins the reports of all nodes into the
//! snapshot from which `tanist-failover` decides.
//!
//! [`partition_health`], [`forecast`], [`tight_throttles`] and [`disk_growth`] draw conclusions from
//! the readings, so that alerts, answers and dry runs agree with each other.

pub mod applications;
pub mod assemble;
pub mod disk_growth;
pub mod forecast;
pub mod fresh_log_end_offsets;
pub mod partition_health;
pub mod readiness;
pub mod readings;
pub mod slow_replication;
pub mod tight_throttles;
pub mod tracker;
