//! A failover, in this order: [`observation`], [`snapshot`], [`finding`], [`plan`], [`ruling`],
//! [`review`], [`decision`] and [`outcome`]. Failbacks and the steps of changes use the same types
//! from the plan on.

pub mod broker_status;
pub mod decision;
pub mod fast_failover;
pub mod finding;
pub mod finding_kind;
pub mod maintenance;
pub mod missing_records;
pub mod observation;
pub mod outcome;
pub mod outlook;
pub mod plan;
pub mod replication;
pub mod review;
pub mod ruling;
pub mod snapshot;
