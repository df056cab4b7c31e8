//! Connects the actuator in [`crate::kafka`] with the driver.
//!
//! Its connections are separate from the probe's, so that a change never waits behind a slow probe, and the probe's
//! connections stay read-only.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;

use super::client::{ClientOptions, TcpClient};
use super::wire::Rights;
use crate::control::event::{NodeRole, ReadBackResult};
use crate::kafka::timing::CONNECT_TIMEOUT;
use crate::kafka::{self, ApplyError, Client, Request};
use crate::model::ids::{BrokerId, Term};
use crate::model::plan::Step;
use crate::model::record::StepStatus;
use crate::ports::Actuator;

/// How often all names and addresses are refreshed. This makes a broker list all its partitions. Missing names are
/// requested when they are needed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct KafkaActuator(kafka::StepSender<TcpClient>);

impl KafkaActuator {
    /// Creates an actuator without opening connections. `role` reports this node's role in the trio.
    pub fn new(options: ClientOptions, role: watch::Receiver<NodeRole>) -> Self {
        Self(kafka::StepSender::new(TcpClient::new(options, role)))
    }

    /// Changes whether this actuator may change Kafka.
    pub fn set_rights(&self, rights: Rights) {
        self.0.client().set_rights(rights);
    }

    /// Prepares the next step, so that it starts without delay. Call this every few seconds.
    pub async fn warm(&self) {
        let client = self.0.client();
        let is_due = |at| REFRESH_INTERVAL <= client.now().since(at);
        if client.all_topics_read_at().is_none_or(is_due) {
            for peer in client.brokers(&BTreeSet::new()) {
                // The client remembers the names and addresses in the reply.
                let request = Request::Metadata(BTreeSet::new());
                if client.connect(&peer, CONNECT_TIMEOUT).await.is_ok()
                    && client.call(&peer, request, REFRESH_TIMEOUT).await.is_ok()
                {
                    break;
                }
            }
        }
        self.0.warm().await;
    }
}

impl Actuator for KafkaActuator {
    async fn apply(&self, step: &Step, term: Term, within: Duration) -> Result<StepStatus, ApplyError> {
        self.0.apply(step, term, within).await
    }

    async fn read_back(&self, excluded: &BTreeSet<BrokerId>, within: Duration) -> ReadBackResult {
        self.0.read_back(excluded, within).await
    }
}
