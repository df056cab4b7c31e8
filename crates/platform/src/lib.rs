//! The clock, and the helpers that all code with I/O shares: the Kafka client, the stores and the
//! program. The pure crates must not use this crate.

pub mod clock;
pub mod critical_task;
pub mod http_client;
pub mod log_queue;
pub mod text_file;
pub mod thread_priority;
pub mod tls;
