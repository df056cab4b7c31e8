//! The probes. They read the cluster, and report what they observe or why they cannot observe
//! something.
//!
//! Each probe runs in a task of its own and uses its own connections, so a broker that hangs does
//! not delay the others.

mod metadata;
mod metadata_lag;
mod pings;
mod replicas;
mod settings;
mod surviving_replicas;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::Abortable;

use super::client::Client;
use super::network::Network;
use super::peer_selector::rotation_offset;
use super::request::Reply;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{Fact, ProbeError, ProbeKind, ProbeRequest};

impl<N: Network> Client<N> {
    /// Starts the regular probes.
    pub fn start_probes(self: &Arc<Self>) {
        self.spawn(Self::watch_metadata);
        self.spawn(Self::watch_reassignments_and_settings);
        self.spawn(Self::watch_metadata_lag);
    }

    /// Starts an extra probe at once.
    pub fn probe_now(self: &Arc<Self>, request: ProbeRequest) {
        match request {
            ProbeRequest::Ping(broker) => {
                if let Some(wanted) = self.known.ping_wanted(broker) {
                    wanted.notify();
                }
            }
            ProbeRequest::Quorum { excluded } => self.spawn(async move |client| {
                client
                    .probe_metadata_lag(client.known.candidate_brokers(0, &excluded))
                    .await;
            }),
            ProbeRequest::Watch(scope) => self.watch(&scope),
            ProbeRequest::ClusterMetadata { excluded, attempt } => {
                let brokers = self
                    .known
                    .candidate_brokers(rotation_offset(attempt), &excluded);

                if excluded.is_empty() {
                    let scope = self.schedule().watched_scope(self.network.now());
                    self.spawn(|client| client.probe_metadata(brokers.clone(), scope));
                } else {
                    self.probe_topics_of_failed(excluded, brokers.clone());
                }
                self.spawn(|client| client.probe_reassignments(brokers));
            }
            ProbeRequest::Reassignments { excluded, turn } => {
                let broker = self
                    .known
                    .candidate_brokers(turn, &excluded)
                    .into_iter()
                    .take(1)
                    .collect();
                self.spawn(|client| client.probe_reassignments(broker));
            }
            ProbeRequest::Sample(partitions) => {
                for (broker, partitions) in partitions {
                    self.spawn(async move |client| client.probe_sample(broker, partitions).await);
                }
            }
            ProbeRequest::FreshLogEndOffsets {
                read,
                follower,
                requests,
            } => self.spawn(async move |client| {
                client
                    .probe_fresh_log_end_offsets(read, follower, requests)
                    .await;
            }),
            ProbeRequest::LeaderEpochEnds { leader, queries } => self
                .spawn(async move |client| client.probe_leader_epoch_ends(leader, queries).await),
            ProbeRequest::TopicSettings(topics) => {
                self.spawn(async move |client| client.probe_changed_topics(topics).await);
            }
            ProbeRequest::Forwarding(broker) => {
                self.spawn(async move |client| client.probe_forwarding(broker).await)
            }
            ProbeRequest::Offsets {
                excluded,
                partitions,
            } => {
                self.spawn(async move |client| client.probe_log_end_offsets(&excluded, &partitions))
            }
        }
    }

    /// Starts the probes of each new broker. They stop when it leaves the cluster.
    fn watch_new_brokers(self: &Arc<Self>) {
        for (broker, [pings, log_end_offsets, log_dirs, new_connections]) in
            self.known.take_unwatched()
        {
            self.spawn(|client| Abortable::new(client.watch_pings(broker), pings));
            self.spawn(|client| {
                Abortable::new(client.watch_log_end_offsets(broker), log_end_offsets)
            });
            self.spawn(|client| Abortable::new(client.watch_log_dirs(broker), log_dirs));
            self.spawn(|client| {
                Abortable::new(client.watch_new_connections(broker), new_connections)
            });
        }
    }

    fn spawn<F: Future + Send + 'static>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F) {
        self.network.spawn(task(Arc::clone(self)).map(drop).boxed());
    }

    async fn report_error(&self, broker: Option<BrokerId>, probe: ProbeKind, error: ProbeError) {
        self.network
            .report(Fact::Unavailable {
                broker,
                probe,
                error,
            })
            .await;
    }

    /// Waits while brokers may be taking over leaderships.
    pub async fn wait_for_takeover(&self) {
        let remaining = self.known.takeover_remaining(self.network.now());
        if !remaining.is_zero() {
            self.network.sleep(remaining).await;
        }
    }

    /// Waits until `interval` has passed since `began`.
    async fn wait_for_next(&self, began: Timestamp, interval: Duration) {
        let elapsed = self.network.now().since(began);
        self.network.sleep(interval.saturating_sub(elapsed)).await;
    }
}

/// Returns the error of a probe that did not get the expected reply.
fn error_of(result: Result<Reply, ProbeError>) -> ProbeError {
    result.err().unwrap_or(ProbeError::Malformed)
}
