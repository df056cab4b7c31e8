//! The answers to the requests of operators. [`response`] lists all of them.

pub mod advice;
pub mod audit;
pub mod capacity;
pub mod change;
pub mod checkup;
pub mod dry_run;
pub mod event;
pub mod group;
pub mod impact;
pub mod incident;
pub mod leadership;
pub mod replication;
pub mod response;
pub mod restart;
pub mod restart_check;
pub mod risk;
pub mod status;
pub mod trend;
pub mod verification;
