//! Reads the position of every broker in the metadata log. The active controller knows it, and is asked directly if its
//! address is configured, or else through a broker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::{ProbeClient, QuorumSource, report_error, wait_for_next, within};
use crate::kafka::timing::HEDGE_AFTER;
use crate::model::ids::BrokerId;
use crate::model::observation::{Fact, ProbeError, ProbeKind, QuorumReading};

#[derive(Debug)]
pub struct MetadataLagProbe<C> {
    client: Arc<C>,
    /// The index of the controller that was active at the last request.
    active_controller: AtomicUsize,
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
        Self { client, active_controller: AtomicUsize::new(0), next_broker: AtomicUsize::new(0) }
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
        let (answer, on_write_path) = match self.ask_controllers().await {
            Some(reading) => (Ok(reading), true),
            None => (self.ask_brokers(excluded, urgency).await, self.client.controller_count() == 0),
        };
        match answer {
            Ok(mut reading) => {
                reading.on_write_path = on_write_path;
                // A combined node is a voter and a broker. A standby controller can be an observer without being a broker.
                reading.log_ends.retain(|id, _| brokers.contains(id));
                self.client.report(Fact::Quorum(reading)).await;
            }
            Err(Some(error)) => report_error(&*self.client, None, ProbeKind::Quorum, error).await,
            // The rate limits do not allow another request yet.
            Err(None) => {}
        }
    }

    /// Asks the controllers, beginning with the one that was active last. Returns `None` if none answers as the active
    /// one.
    async fn ask_controllers(&self) -> Option<QuorumReading> {
        let count = self.client.controller_count();
        let first = self.active_controller.load(Ordering::Relaxed);
        let mut answers = FuturesUnordered::new();
        let mut next = 0;
        let limit = self.client.state().intervals.request_timeout;
        let began = self.client.now();
        loop {
            if next < count {
                let index = first.wrapping_add(next).checked_rem(count).unwrap_or(0);
                answers.push(async move { (index, self.client.read_quorum(QuorumSource::Controller(index)).await) });
                next = next.saturating_add(1);
            }
            let left = limit.saturating_sub(self.client.now().since(began));
            let wait = if next < count { HEDGE_AFTER.min(left) } else { left };
            match within(&*self.client, wait, answers.next()).await {
                Some(Some((index, Ok(reading)))) => {
                    self.active_controller.store(index, Ordering::Relaxed);
                    return Some(reading);
                }
                // A standby or dead controller answers or refuses at once. Ask the next one.
                Some(Some((_, Err(_)))) => {}
                Some(None) if count <= next => return None,
                None if left.is_zero() => return None,
                Some(None) | None => {}
            }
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
            answers.extend(broker.map(|broker| client.read_quorum(QuorumSource::Broker(broker))));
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
