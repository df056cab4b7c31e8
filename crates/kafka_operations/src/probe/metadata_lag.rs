//! Reads the position of every broker in the metadata log. Only the active controller knows these
//! positions, so Tanist sends `DescribeQuorum` to a broker, which forwards it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::error_of;
use crate::timing::HEDGE_AFTER;
use crate::{Client, Network, Purpose, Reply, Request};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::observation::{Fact, ProbeError, ProbeKind};

/// After this time without a `DescribeQuorum` request, the node sends one in spite of the brokers'
/// rate limits. Without a reading for 2 s, a node believes that it cannot reach Kafka's active
/// controller, and sends no failover.
const READING_GAP_MAX: Duration = Duration::from_millis(700);

impl<N: Network> Client<N> {
    /// Regularly reads the brokers' positions in the metadata log. The brokers take turns to
    /// forward the request to the active controller.
    pub(super) async fn watch_metadata_lag(self: Arc<Self>) {
        let mut asked_at = self.network.now();
        for offset in 0..=usize::MAX {
            let began = self.network.now();
            let mut brokers = self.known.candidate_brokers(offset, &BTreeSet::new());
            let first_free = brokers
                .iter()
                .position(|broker| self.known.is_free(*broker, began));
            if let Some(position) = first_free {
                brokers.swap(0, position);
            }

            let is_overdue = began.since(asked_at) >= READING_GAP_MAX && !brokers.is_empty();
            if first_free.is_some() || is_overdue {
                asked_at = began;
                self.probe_metadata_lag(brokers).await;
            }

            self.wait_for_next(began, self.intervals.quorum).await;
        }
    }

    /// Finds out whether one broker passes a request on to the active controller.
    pub(super) async fn probe_forwarding(&self, broker: BrokerId) {
        let sent_at = self.network.now();
        self.known.count_request(broker, sent_at);
        if let Ok(Reply::Quorum(_)) = self
            .probe(broker, Purpose::MetadataLag, Request::Quorum)
            .await
        {
            self.network
                .report(Fact::Forwarded { broker, sent_at })
                .await;
        }
    }

    /// Asks the first of these brokers for all brokers' positions in the metadata log. If it is
    /// slow or fails, also asks the next one.
    pub(super) async fn probe_metadata_lag(&self, brokers: Vec<BrokerId>) {
        let mut remaining = brokers.into_iter();
        let mut replies = FuturesUnordered::new();
        let mut error = ProbeError::NoResponse;
        loop {
            if let Some(broker) = remaining.next() {
                self.known.count_request(broker, self.network.now());
                replies.push(self.probe(broker, Purpose::MetadataLag, Request::Quorum));
            }

            let is_last = remaining.len() == 0;
            let reply = if is_last {
                Some(replies.next().await)
            } else {
                self.within(HEDGE_AFTER, replies.next()).await
            };

            match reply {
                Some(Some(Ok(Reply::Quorum(mut reading)))) => {
                    // Keep only the positions of brokers. The role in the quorum does not tell them
                    // apart: a combined node is a voter and a broker, and a standby controller can
                    // be an observer without being a broker.
                    let brokers = self.known.brokers();
                    reading.log_end_offsets.retain(|id, _| brokers.contains(id));
                    self.known.learn_log_followers(&reading);
                    self.schedule().note_metadata_log(
                        reading.controller_log_end_offset,
                        reading.sent_at,
                        self.network.now(),
                    );
                    return self.network.report(Fact::Quorum(reading)).await;
                }
                Some(Some(other)) => error = error_of(other),
                // All brokers have been asked, and all requests have failed.
                Some(None) => return self.report_error(None, ProbeKind::Quorum, error).await,
                // No response yet: ask the next broker too.
                None => {}
            }
        }
    }
}
