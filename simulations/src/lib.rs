//! The simulator: a model of Kafka, network, disks, clocks and operators, with simulated time and
//! random numbers from one seed.
//!
//! The controller, the code that talks to Kafka and the Raft code in it are those of the program.
//! Only the event loop is written again here.
//!
//! # Example
//!
//! A broker dies, and other brokers lead its partitions within one simulated second:
//!
//! ```
//! let played = tanist_sim::scenario::replay(
//!     "world seed=7 brokers=4 partitions=6 replication=3\n\
//!      run 30s\n\
//!      kill b1\n\
//!      run 1s\n\
//!      expect b1 leads nothing",
//! )?;
//!
//! assert!(played.failures.is_empty(), "{}", played.text);
//! assert!(played.text.contains("b1 LeaderUnreachable"));
//! # Ok::<(), tanist_sim::scenario::ScenarioError>(())
//! ```

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "checks, injected bugs and timelines handle only a few of many variants"
)]

pub mod bug_scan;
pub mod checks;
pub mod claims;
pub mod clock;
pub mod cluster_watcher;
mod consumers;
mod delays;
pub mod demo;
pub mod disk;
mod event_queue;
mod executor;
pub mod inbox;
pub mod injected_bug;
pub mod kafka;
mod kafka_runner;
pub mod net;
mod network;
pub mod never_worse;
mod node;
pub mod outage_meter;
mod process_io;
pub mod random;
pub mod reviewer;
pub mod scenario;
pub mod sim_rng;
#[cfg(test)]
mod tests;
pub mod trace_hash;
pub mod world;
