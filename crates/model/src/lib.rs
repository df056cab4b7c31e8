//! Plain data types that all other crates share.
//!
//! The main words, which have the same meaning in code, logs, tests and documentation:
//!
//! - **finding**: a failure kind, with its evidence and each node's vote.
//! - **incident**: everything recorded about one failure, from detection to recovery (`inc-17`).
//!   It is a story for people. Decisions read the [record of the broker](broker_record).
//! - **suspicion**: a failure of a broker that may last although nothing shows it.
//! - **trial**: a recovered broker leads one partition, before it gets the others back.
//! - **plan**: ordered steps with preconditions, an undo, a risk and a digest.
//! - **guard**, **objection**: the independent check of a plan; one reason why it stops the plan.
//! - **approval**: a named person lets a plan run.
//! - **review**: what the language model said about a plan.
//! - **alert**: something that a person should look at.
//! - **change**: what a person has requested, such as more replicas (`chg-31`).
//! - **record**: one entry of the audit log, which is replicated and hash-chained.
//!
//! # Example
//!
//! The head of the audit log depends on every record, so a changed record cannot stay hidden:
//!
//! ```
//! use tanist_model::chain::ChainHead;
//!
//! let head = ChainHead::GENESIS.extend(b"ada paused").extend(b"ada resumed");
//! let forged = ChainHead::GENESIS.extend(b"bob paused").extend(b"ada resumed");
//!
//! assert_eq!(forged.index, head.index);
//! assert_ne!(forged.hash, head.hash);
//! ```

pub mod access;
pub mod acl;
pub mod action;
pub mod broker_record;
pub mod broker_setting;
pub mod canonical_json;
pub mod chain;
pub mod change;
pub mod checkup;
pub mod copying;
pub mod cost;
pub mod demotion;
pub mod exact;
pub mod fast_failover;
pub mod finding;
pub mod fixture;
pub mod ids;
mod json;
pub mod login;
pub mod lost_records;
pub mod maintenance;
pub mod node_settings;
pub mod notification;
pub mod observation;
pub mod operator;
pub mod people;
pub mod per_partition;
pub mod per_replica;
pub mod plan;
pub mod record;
pub mod restart;
pub mod review;
pub mod ruling;
pub mod sent_alert;
pub mod setting;
pub mod similar;
pub mod snapshot;
pub mod tanist_setting;
pub mod throttle;
pub mod time;
pub mod timeouts;
pub mod topic_setting;
pub mod topology;
pub mod trio;
