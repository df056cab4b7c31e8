//! Reads the topology from two brokers at a time and, less often, reassignments and the settings of
//! topics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::error_of;
use crate::timing::{BROKERS_PER_QUERY, SECOND_REPLY_WITHIN};
use crate::{Client, Network, Purpose, Reply, Request, TopicSettings};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{Fact, ProbeError, ProbeKind, TopologyReading};
use tanist_model::kafka::topology::{Partition, Topology, has_same_brokers};

impl<N: Network> Client<N> {
    /// Reads the topology regularly.
    pub(super) async fn watch_topology(self: Arc<Self>) {
        for offset in 1.. {
            // If no broker answers, they may all have new addresses.
            let is_lost = !self
                .known
                .brokers()
                .into_iter()
                .any(|broker| self.known.answers(broker));
            let found = if is_lost {
                self.find_brokers().await
            } else {
                Ok(())
            };

            let brokers = self.known.candidate_brokers(offset, &BTreeSet::new());
            match found {
                Err(error) if brokers.is_empty() => {
                    self.report_error(None, ProbeKind::Metadata, error).await
                }
                _ => Arc::clone(&self).probe_topology(brokers).await,
            }

            let partitions = self
                .known
                .topology()
                .map_or(0, |topology| topology.partitions.len());
            self.network
                .sleep(self.intervals.next_metadata(partitions))
                .await;
        }
    }

    /// Reads the topology once, from the first of these brokers.
    pub(super) async fn probe_topology(self: Arc<Self>, mut brokers: Vec<BrokerId>) {
        self.watch_new_brokers();

        let sent_at = self.network.now();

        // Two brokers that lag would agree on old ISRs, and on being active themselves.
        let first_current = brokers
            .iter()
            .position(|broker| self.known.answers(*broker) && !self.known.lags(*broker, sent_at));
        if let Some(position) = first_current
            && position >= BROKERS_PER_QUERY
        {
            brokers.swap(0, position);
        }

        let second_reply_within = self.second_reply_within(&brokers);
        let mut replies: FuturesUnordered<_> = brokers
            .into_iter()
            .take(BROKERS_PER_QUERY)
            .map(|broker| self.read_topology(broker, sent_at))
            .collect();

        let mut sources = BTreeSet::new();
        let mut views = Vec::new();
        let mut current_views = Vec::new();
        let mut error = ProbeError::NoAnswer;
        loop {
            // After the first answer, wait only briefly for the second one.
            let limit = if views.is_empty() {
                self.intervals.request_timeout
            } else {
                second_reply_within
            };
            match self.within(limit, replies.next()).await.flatten() {
                Some((broker, Ok(Reply::Metadata(view)))) => {
                    sources.insert(broker);
                    if self.known.lags(broker, self.network.now()) {
                        views.push(view);
                    } else {
                        // The first view decides the state of each broker. One that lags may not
                        // know that Kafka has fenced or unregistered it, so its view comes last.
                        views.insert(current_views.len(), Arc::clone(&view));
                        current_views.push(view);
                    }
                }
                Some((_, other)) => error = error_of(other),
                None => break,
            }
        }

        let Some(merged) = Topology::merge_answers(views) else {
            return self.report_error(None, ProbeKind::Metadata, error).await;
        };

        // A broker that lags still shows deleted topics, for as long as its disk hangs. So only the
        // others say which topics exist. If none of them has answered, the last reading does.
        if current_views.is_empty() {
            current_views.extend(self.known.topology());
        }

        // Most readings equal the last one. The same pointer saves each reader a pass over them.
        let read = self.complete(without_deleted_topics(merged, current_views));
        let topology = match self.known.topology() {
            Some(known) if known == read => known,
            _ => read,
        };
        self.learn_topology(&topology);
        self.watch_new_brokers();
        if let Some(source) = sources.first() {
            self.probe_new_topics(*source, &topology);
        }

        self.network
            .report(Fact::Topology(TopologyReading {
                topology,
                sources,
                sent_at,
            }))
            .await;
    }

    /// Returns how long the first topology waits for the second. The guard needs both, so a broker
    /// that is known to be slow gets time for its two requests, and for one that is before them.
    fn second_reply_within(&self, brokers: &[BrokerId]) -> Duration {
        let slowest = brokers
            .iter()
            .take(BROKERS_PER_QUERY)
            .filter_map(|broker| self.known.round_trip(*broker))
            .max()
            .unwrap_or_default();

        slowest
            .saturating_mul(3)
            .min(self.intervals.metadata)
            .max(SECOND_REPLY_WITHIN)
    }

    /// Asks one broker for the topology. Returns the broker with its reply.
    async fn read_topology(
        &self,
        broker: BrokerId,
        sent_at: Timestamp,
    ) -> (BrokerId, Result<Reply, ProbeError>) {
        // Kafka needs two requests for it.
        self.known.count_request(broker, sent_at);
        self.known.count_request(broker, sent_at);

        let reply = self
            .probe(broker, Purpose::Topology, Request::Topology)
            .await;
        (broker, reply)
    }

    /// Reads the settings of new topics at once. After a start, all topics are new.
    ///
    /// Without `min.insync.replicas`, a partition gets no fast failover. The regular reading gives
    /// way to other requests, and pauses when a broker fails, which is just when the value is
    /// needed. This one does neither. It is repeated with each reading of the topology until a
    /// broker has answered. A refusal is an answer too, so a missing right costs one request.
    fn probe_new_topics(self: &Arc<Self>, broker: BrokerId, topology: &Topology) {
        let new = self.known.take_new_topics(topology);
        if new.is_empty() {
            return;
        }

        self.known.count_request(broker, self.network.now());
        self.spawn(async move |client| {
            let error = client.read_topic_settings(broker, new.clone()).await;
            if error.is_some_and(|error| !error.is_refusal()) {
                client.known.keep_new_topics(&new);
            }
        });
    }

    /// Adds `min.insync.replicas` and the reassignments, which metadata does not contain.
    fn complete(&self, mut topology: Arc<Topology>) -> Arc<Topology> {
        if let Some(before) = self.known.topology() {
            self.known
                .add_reassigning(partitions_with_new_replicas(&before, &topology));
        }

        let min_isr = self.known.min_isr();
        let reassigning = self.known.reassigning_in(&topology, self.network.now());

        let completed = Arc::make_mut(&mut topology);
        for (id, topic) in &mut completed.topics {
            topic.min_isr = min_isr.get(id).copied();
        }
        for (id, partition) in &mut completed.partitions {
            partition.reassigning = reassigning.contains(id);
        }

        topology
    }

    /// Reads reassignments and the settings of topics regularly. Reads missing settings again soon,
    /// and the reassignments as soon as a partition has other replicas.
    ///
    /// A throttle stops writes when a partition begins a new leader epoch, and an unknown one makes
    /// the leader look cut off. So the settings of such a topic are read at once too.
    pub(super) async fn watch_reassignments_and_settings(self: Arc<Self>) {
        let mut list_due_at = self.network.now();
        let mut settings_due_at = list_due_at;
        let mut listed_for = Arc::<Topology>::default();
        let mut settings_read_for = Arc::<Topology>::default();
        for offset in 1.. {
            let began = self.network.now();
            if let Some(topology) = self.known.topology()
                && let Some(broker) = self
                    .known
                    .candidate_brokers(offset, &BTreeSet::new())
                    .into_iter()
                    // A broker that lags would bring old settings back.
                    .min_by_key(|id| (!self.known.answers(*id), self.known.lags(*id, began)))
                && self.known.takeover_remaining(began).is_zero()
            {
                let is_list_due = began >= list_due_at;
                let may_differ = !self.known.reassigning().is_empty()
                    || has_other_replicas(&listed_for, &topology);
                if is_list_due || may_differ {
                    let error = self.read_reassignments(broker).await;
                    if error.is_none() {
                        listed_for = Arc::clone(&topology);
                    }
                    if is_list_due {
                        list_due_at = began.plus(self.intervals.next_background(error));
                    }
                } else {
                    listed_for = Arc::clone(&topology);
                }

                let are_all_due = began >= settings_due_at;
                let min_isr = self.known.min_isr();
                let mut wanted: BTreeSet<_> = topology
                    .topics
                    .keys()
                    .filter(|id| are_all_due || !min_isr.contains_key(id))
                    .copied()
                    .collect();
                let moved = moved_topics(&settings_read_for, &topology);
                wanted.extend(&moved);

                let now = self.network.now();
                if wanted.is_empty() {
                    settings_read_for = topology;
                } else if self.known.may_ask(broker, settings_due_at, now) || !moved.is_empty() {
                    let error = self.read_topic_settings(broker, wanted).await;
                    if error.is_none_or(ProbeError::is_refusal) {
                        settings_read_for = topology;
                    }
                    if are_all_due {
                        settings_due_at = began.plus(self.intervals.next_background(error));
                    }
                }
            }

            self.wait_for_next(began, self.intervals.metadata).await;
        }
    }

    /// Asks the first of these brokers for the reassignments in progress, until one of them has
    /// answered.
    pub(super) async fn probe_reassignments(self: Arc<Self>, brokers: Vec<BrokerId>) {
        let mut answers: FuturesUnordered<_> = brokers
            .into_iter()
            .take(BROKERS_PER_QUERY)
            .map(|broker| self.read_reassignments(broker))
            .collect();

        while let Some(error) = answers.next().await {
            if error.is_none() {
                break;
            }
        }
    }

    /// Reads the reassignments in progress from one broker. Returns the error that it has
    /// reported, if any.
    async fn read_reassignments(&self, broker: BrokerId) -> Option<ProbeError> {
        let sent_at = self.network.now();
        self.known.count_request(broker, sent_at);

        match self
            .probe(broker, Purpose::Background, Request::ListReassignments)
            .await
        {
            Ok(Reply::Reassignments(partitions)) => {
                self.known.learn_reassigning(&partitions, sent_at);
                self.network
                    .report(Fact::Reassignments {
                        sent_at,
                        partitions,
                    })
                    .await;
                None
            }
            other => {
                let error = error_of(other);
                self.report_error(Some(broker), ProbeKind::Reassignments, error)
                    .await;
                Some(error)
            }
        }
    }

    /// Returns why there are no settings, if there are none.
    async fn read_topic_settings(
        self: &Arc<Self>,
        broker: BrokerId,
        topics: BTreeSet<TopicId>,
    ) -> Option<ProbeError> {
        // Without an answer, another broker is asked for the missing values in a later round.
        let reply = self
            .probe(broker, Purpose::Background, Request::TopicSettings(topics))
            .await;
        let Ok(Reply::TopicSettings(settings)) = reply else {
            let error = error_of(reply);
            self.report_error(Some(broker), ProbeKind::TopicSettings, error)
                .await;
            return Some(error);
        };

        self.learn_topic_settings(settings);
        None
    }

    /// Stores and reports the settings of some topics. Returns those with a new throttle.
    pub(crate) fn learn_topic_settings(
        self: &Arc<Self>,
        settings: TopicSettings,
    ) -> BTreeSet<TopicId> {
        // A topic only names the throttled replicas. Their limits are settings of the brokers.
        let newly_throttled = self.known.learn_topic_settings(&settings);
        if !newly_throttled.is_empty() {
            for broker in self.known.brokers() {
                self.known.count_request(broker, self.network.now());
                self.spawn(async move |client| client.read_broker_settings(broker).await);
            }
        }

        // A step must not wait for room in the queue of facts.
        let fact = Fact::TopicSettings {
            effective: Arc::new(settings.effective),
            own: Arc::new(settings.own),
        };
        self.spawn(async move |client| client.network.report(fact).await);

        newly_throttled
    }
}

/// Removes the topics that none of the current views has. Without such a view, all topics stay.
fn without_deleted_topics(
    mut topology: Arc<Topology>,
    current_views: Vec<Arc<Topology>>,
) -> Arc<Topology> {
    if current_views.is_empty() {
        return topology;
    }

    let mut deleted: BTreeSet<TopicId> = topology.topics.keys().copied().collect();
    for view in current_views {
        deleted.retain(|id| !view.topics.contains_key(id));
    }

    if !deleted.is_empty() {
        let kept = Arc::make_mut(&mut topology);
        kept.topics.retain(|id, _| !deleted.contains(id));
        kept.partitions.retain(|id, _| !deleted.contains(&id.topic));
    }

    topology
}

/// Returns whether partitions were added or deleted, or whether one of them has other replicas.
fn has_other_replicas(before: &Topology, now: &Topology) -> bool {
    let mut pairs = before.partitions.values().zip(now.partitions.values());
    before.partitions.len() != now.partitions.len()
        || pairs.any(|(old, new)| !has_same_brokers(&old.replicas, &new.replicas))
}

/// Returns the topics in which a partition has a new leader epoch or other replicas.
fn moved_topics(before: &Arc<Topology>, now: &Arc<Topology>) -> BTreeSet<TopicId> {
    let mut moved = BTreeSet::new();
    if Arc::ptr_eq(before, now) {
        return moved;
    }

    for (id, new) in &now.partitions {
        if let Some(old) = before.partitions.get(id)
            && (old.leader_epoch != new.leader_epoch
                || !has_same_brokers(&old.replicas, &new.replicas))
        {
            moved.insert(id.topic);
        }
    }
    moved
}

/// Returns the partitions with a new replica that is not in sync yet. They count as being
/// reassigned until Kafka has listed its reassignments again. Otherwise, a failover in between
/// would take old and new replicas for the regular ones.
fn partitions_with_new_replicas(before: &Topology, now: &Topology) -> Vec<PartitionId> {
    now.partitions
        .iter()
        .filter(|(id, partition)| has_new_replica(id, partition, before))
        .map(|(id, _)| *id)
        .collect()
}

fn has_new_replica(id: &PartitionId, partition: &Partition, before: &Topology) -> bool {
    partition
        .replicas
        .iter()
        .filter(|broker| !partition.isr.contains(broker))
        .any(|broker| {
            let old = before.partitions.get(id);
            old.is_some_and(|old| !old.replicas.contains(broker))
        })
}
