//! Counts what a node asks of the brokers, so that operators see its cost.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::Api;
use crate::tcp::lock;

/// Counts requests and response bytes for each kind of request. All connections with a clone of it
/// add to the same counts.
#[derive(Debug, Clone, Default)]
pub struct Traffic(Arc<Mutex<BTreeMap<Api, ApiTraffic>>>);

#[derive(Debug, Default)]
struct ApiTraffic {
    requests: u64,
    response_bytes: u64,
}

impl Traffic {
    pub(super) fn count_request(&self, api: Api) {
        lock(&self.0).entry(api).or_default().requests += 1;
    }

    pub(super) fn count_response(&self, api: Api, bytes: usize) {
        lock(&self.0).entry(api).or_default().response_bytes += bytes as u64;
    }

    /// Returns the number of requests so far, by Kafka's name for them.
    pub fn requests(&self) -> BTreeMap<String, u64> {
        self.by_name(|traffic| traffic.requests)
    }

    /// Returns the size of all responses so far, without the overhead of TLS.
    pub fn response_bytes(&self) -> BTreeMap<String, u64> {
        self.by_name(|traffic| traffic.response_bytes)
    }

    fn by_name(&self, count: fn(&ApiTraffic) -> u64) -> BTreeMap<String, u64> {
        lock(&self.0)
            .iter()
            .map(|(api, traffic)| (api.to_string(), count(traffic)))
            .collect()
    }
}
