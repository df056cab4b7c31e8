//! What Tanist decides and does, without I/O, clocks or random numbers. The program and the
//! simulator both run this code.
//!
//! `ARCHITECTURE.md` follows a crash through it. Read the modules in this order:
//!
//! 1. [`decide`]: from observations to a plan that the guard has checked.
//! 2. [`control`]: the controller. [`control::event`] lists what it receives and what it returns.
//! 3. [`kafka`]: how Tanist watches Kafka. Only [`kafka::StepSender`] changes it.
//! 4. [`consensus`]: how the three nodes agree on records and on a leader.
//! 5. [`monitor`]: the answers to questions about the cluster.
//!
//! # Example
//!
//! Each decision is a function of facts and settings. Here, Tanist's leader has not reached Kafka's
//! controller for 30 s, and chooses a node to take over:
//!
//! ```
//! use std::collections::BTreeMap;
//! use std::time::Duration;
//!
//! use tanist_core::decide::policy::Limits;
//! use tanist_core::decide::transfer_target::{transfer_target, unfit_to_lead};
//! use tanist_model::basics::ids::NodeId;
//! use tanist_model::audit::record::{ChangesDenied, LeaderFitness, UnfitToLead};
//!
//! let limits = Limits::default();
//! let cut_off = LeaderFitness {
//!     local_health: 0,
//!     controller_ok_ago: Some(Duration::from_secs(30)),
//!     changes_denied: ChangesDenied::No,
//! };
//! assert_eq!(unfit_to_lead(&cut_off, &limits), Some(UnfitToLead::ControllerUnreachable));
//!
//! let connected = LeaderFitness { controller_ok_ago: Some(Duration::ZERO), ..cut_off };
//! let others = BTreeMap::from([(NodeId(2), cut_off), (NodeId(3), connected)]);
//! assert_eq!(transfer_target(NodeId(1), &others, &limits), Some(NodeId(3)));
//! ```

pub mod consensus;
pub mod control;
pub mod decide;
pub mod kafka;
pub mod monitor;
