//! Benchmarks on real clusters.
//!
//! Each run is stored at once as a line of JSON (`results`) and only repeated for another commit
//! of Tanist. The tables in BENCHMARKS.md are written from these lines (`page`).

pub mod clients;
pub mod node;
pub mod noise;

mod environment;
mod origin;
mod other_work;
mod page;
mod request_times;
mod results;
