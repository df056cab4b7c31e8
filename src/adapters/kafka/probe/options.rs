//! The options of the probe.

use crate::adapters::kafka::wire::{Endpoint, Options, Rights};
pub use crate::kafka::timing::PollIntervals;
use crate::model::ids::{ClusterId, Listener};

#[derive(Debug, Clone)]
pub struct ProbeOptions {
    /// The first brokers to connect to, through `listener`.
    pub bootstrap: Vec<Endpoint>,
    pub listener: Listener,
    /// The ID of the cluster. If it is not set, the first cluster that answers is accepted.
    pub cluster: Option<ClusterId>,
    /// How connections to brokers are opened. The probe always makes them read-only.
    pub connect: Options,
    pub intervals: PollIntervals,
}

impl ProbeOptions {
    /// Returns the default options for a cluster with these brokers.
    pub fn new(bootstrap: Vec<Endpoint>, listener: Listener) -> Self {
        Self {
            bootstrap,
            listener,
            cluster: None,
            connect: Options::new(Rights::ReadOnly),
            intervals: PollIntervals::default(),
        }
    }
}
