//! Plain data types that all other crates share.
//!
//! Each folder uses only those below it, and no modules import each other in a circle.
//! `tests/logic/layers.rs` checks both.
//!
//! | folder | content |
//! | --- | --- |
//! | [`fixture`] | sample values for tests |
//! | [`answer`] | what commands, the web page and the API show |
//! | [`audit`] | the records of the audit log |
//! | [`operator`] | requests of people, and alerts for them |
//! | [`failover`] | observations, findings, plans, rulings and reviews |
//! | [`change`] | requested changes and their plans |
//! | [`settings`](mod@settings) | settings of Tanist, topics and brokers |
//! | [`kafka`] | the cluster |
//! | [`basics`] | IDs, times and checked input |
//!
//! The main words, which have the same meaning in code, logs, tests and documentation:
//!
//! - **alert**: something that a person should look at.
//! - **answer**, **response**: what Tanist tells a person, or the language model tells Tanist; what
//!   a broker or a node sends back.
//! - **approval**: a named person lets a plan run.
//! - **audit record**: one entry of the audit log, which is replicated and hash-chained.
//! - **canary partition**: the one partition that a recovered broker leads before it gets the
//!   others back.
//! - **change**: what a person has requested, such as more replicas (`chg-31`).
//! - **finding**: a failure kind, with its evidence and each node's vote.
//! - **gap**: a range of audit records that is not stored.
//! - **guard**, **objection**: the independent check of a plan; one reason why it stops the plan.
//! - **incident**: everything recorded about one failure, from detection to recovery (`inc-17`).
//!   It is a story for people. Decisions read the [status of the broker](failover::broker_status).
//! - **missing records**: records that a partition's leader has and a follower lacks.
//! - **plan**: ordered steps with preconditions, an undo, a risk and a digest.
//! - **review**: what the language model said about a plan.
//! - **suspicion**: a failure of a broker that may last although nothing shows it.
//! - **trio leader**: the leader of Tanist's own Raft group, which makes the decisions.
//!
//! # Example
//!
//! The head of the audit log depends on every record, so a changed record cannot stay hidden:
//!
//! ```
//! use tanist_model::basics::chain::ChainHead;
//!
//! let head = ChainHead::GENESIS.extend(b"ada paused").extend(b"ada resumed");
//! let forged = ChainHead::GENESIS.extend(b"bob paused").extend(b"ada resumed");
//!
//! assert_eq!(forged.index, head.index);
//! assert_ne!(forged.hash, head.hash);
//! ```

pub mod answer;
pub mod audit;
pub mod basics;
pub mod change;
pub mod failover;
pub mod fixture;
pub mod kafka;
pub mod operator;
pub mod settings;
