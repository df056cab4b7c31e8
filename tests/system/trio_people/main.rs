//! Tests of operator commands and of failures of the trio itself, with three real Tanist nodes and
//! a real Kafka cluster.
//!
//! All tests share one cluster (`testbed`). Each has its own trio and topic.
#![cfg(test)]

#[path = "../../common/acls.rs"]
mod acls;
#[path = "../../common/alone.rs"]
mod alone;
mod approve;
mod assistant;
mod bad_input;
mod changes;
mod cluster_questions;
mod failback;
mod groups;
mod house_rules;
mod jobs;
mod logs;
mod minority;
mod missed_failures;
#[path = "../../common/missing.rs"]
mod missing;
#[path = "../../adapters/language_model/mock.rs"]
#[expect(dead_code, reason = "these tests use only a part of it")]
mod mock;
mod observe;
mod pause;
mod permissions;
mod prometheus;
#[path = "../../common/python.rs"]
mod python;
mod rejoin;
mod review_first;
mod ruin;
mod succession;
mod test_trio;
mod testbed;
mod unfit_to_lead;
mod watch;
