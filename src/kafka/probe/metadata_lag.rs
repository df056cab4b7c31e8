//! Reads the position of every broker in the metadata log. The active controller knows it, and a broker forwards the
//! question.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::{ProbeClient, report_error, wait_for_next, within};
use crate::kafka::timing::HEDGE_AFTER;
use crate::model::ids::BrokerId;
use crate::model::observation::{Fact, ProbeError, ProbeKind, QuorumReading};

#[derive(Debug)]
pub struct MetadataLagProbe<C> {
    client: Arc<C>,
    next_broker: AtomicUsize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// A regular poll, which must respect the rate limits of brokers.
    Routine,
    /// A requested probe, which is sent at once.
    Now,
}

impl<C: ProbeClient> MetadataLagProbe<C> {
    pub fn new(client: Arc<C>) -> Self {
        Self { client, next_broker: AtomicUsize::new(0) }
    }

    /// Reads the positions regularly.
    pub async fn watch(self: Arc<Self>) {
        loop {
            let began = self.client.now();
            self.probe(&BTreeSet::new(), Urgency::Routine).await;
            wait_for_next(&*self.client, began, self.client.state().intervals.quorum).await;
        }
    }

    /// Reads the positions once, through brokers that are not excluded, and reports them.
    pub async fn probe(&self, excluded: &BTreeSet<BrokerId>, urgency: Urgency) {
        let brokers = self.client.state().candidate_brokers(0, &BTreeSet::new());
        if brokers.is_empty() {
            // Without known brokers, the answer could not be assigned to them.
            return;
        }
        match self.ask_brokers(excluded, urgency).await {
            Ok(mut reading) => {
                // A combined node is a voter and a broker. A standby controller can be an observer without being a broker.
                reading.log_ends.retain(|id, _| brokers.contains(id));
                self.client.report(Fact::Quorum(reading)).await;
            }
            Err(Some(error)) => report_error(&*self.client, None, ProbeKind::Quorum, error).await,
            // The rate limits do not allow another request yet.
            Err(None) => {}
        }
    }

    /// Asks one broker. If it is slow, also asks the next one. Returns no error if no broker may be asked now.
    async fn ask_brokers(
        &self,
        excluded: &BTreeSet<BrokerId>,
        urgency: Urgency,
    ) -> Result<QuorumReading, Option<ProbeError>> {
        let (client, offset) = (&*self.client, self.next_broker.fetch_add(1, Ordering::Relaxed));
        let brokers = client.state().candidate_brokers(offset, excluded);
        let mut last_error = if brokers.is_empty() { Some(ProbeError::NoAnswer) } else { None };
        let mut remaining = brokers.into_iter().filter(|broker| {
            if urgency == Urgency::Now {
                client.state().count_request(*broker, client.now());
            }
            urgency == Urgency::Now || client.state().may_ask(*broker, client.now())
        });
        let mut answers = FuturesUnordered::new();
        loop {
            let broker = remaining.next();
            let more = broker.is_some();
            answers.extend(broker.map(|broker| client.read_quorum(broker)));
            let wait: Duration = if more { HEDGE_AFTER } else { client.state().intervals.request_timeout };
            match within(client, wait, answers.next()).await {
                Some(Some(Ok(reading))) => return Ok(reading),
                Some(Some(Err(error))) => last_error = Some(error),
                Some(None) if !more => return Err(last_error),
                None if !more => return Err(Some(ProbeError::NoAnswer)),
                Some(None) | None => {}
            }
        }
    }
}
