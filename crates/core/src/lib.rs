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

pub mod consensus;
pub mod control;
pub mod decide;
pub mod kafka;
pub mod monitor;
