//! Clients that measure what a fault does to producers and consumers.
//!
//! [`Probe`] measures when each partition accepts records again, without the caches of real
//! clients. [`SteadyLoad`] shows what real clients experience. [`final_read`] checks that no
//! acknowledged record was lost. [`BatchLoad`] counts the acks=1 records that a failover loses.

mod background;
mod batch_load;
mod java_producer;
mod leader_map;
mod lost_records;
mod probe;
mod producers;
mod raw_producer;
mod steady_load;

pub(crate) use background::Background;
pub use batch_load::{BatchLoad, ByPartition, SurvivingLog, Traffic};
pub(crate) use java_producer::{JavaProducer, printed_stats};
pub use lost_records::{FinalRead, final_read};
pub use probe::{Probe, Recovery};
pub use producers::Producers;
pub use raw_producer::{RawProducer, write_batches};
pub use steady_load::{LoadOptions, LoadReport, SteadyLoad};
pub use tanist_measure::ClientStats;
pub use tanist_measure::writer::RecordLocation;
