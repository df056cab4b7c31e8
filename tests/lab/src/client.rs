//! Clients that measure what a fault does to producers and consumers.
//!
//! [`Probe`] measures when each partition accepts records again, without the caches of real
//! clients. [`SteadyLoad`] shows what real clients experience. [`final_read`] checks that no
//! acknowledged record was lost.

mod client_stats;
mod java_producer;
mod leader_map;
mod lost_records;
mod probe;
mod raw_producer;
mod steady_load;

pub use client_stats::ClientStats;
pub(crate) use java_producer::JavaProducer;
pub use lost_records::{FinalRead, RecordLocation, final_read};
pub use probe::{Probe, Recovery};
pub use raw_producer::RawProducer;
pub use steady_load::{LoadOptions, LoadReport, SteadyLoad};
