//! Reads what the metadata does not contain: reassignments and the settings of topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::error_of;
use crate::timing::BROKERS_PER_QUERY;
use crate::{Client, Network, Purpose, Reply, Request, TopicSettings};
use tanist_model::basics::ids::{BrokerId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{Fact, ProbeError, ProbeKind};
use tanist_model::kafka::metadata::{ClusterMetadata, has_same_brokers};

/// The most topics whose settings one request reads. A broker needs up to 70 ms for this many. Each
/// round reads all topics, because Tanist needs their `min.insync.replicas` to keep a step from
/// taking a partition below it (invariant 8).
const TOPICS_PER_READING: usize = 250;

/// The most topics that are read in each round because they refuse writes. The next ones follow when
/// these accept writes again.
const BLOCKED_TOPICS_MAX: usize = 25;

impl<N: Network> Client<N> {
    /// Reads the settings of new topics at once. After a start, all topics are new.
    ///
    /// A partition gets no fast failover while its `min.insync.replicas` is unknown. The regular
    /// reading of the settings waits for other requests, and pauses when a broker fails, which is
    /// just when the value is needed. This reading never waits. It is repeated with each reading of
    /// the metadata until a broker has responded. A refusal is a response too, so a missing
    /// permission costs only one request.
    pub(super) fn probe_new_topics(self: &Arc<Self>, broker: BrokerId, metadata: &ClusterMetadata) {
        let new = self.known.take_new_topics(metadata);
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

    /// Reads the settings of topics that have just changed, once the brokers have had time to apply
    /// that. The next regular reading can be half a minute away.
    pub(super) async fn probe_changed_topics(self: Arc<Self>, topics: BTreeSet<TopicId>) {
        self.wait_for_next(self.network.now(), self.intervals.metadata)
            .await;
        if let Some(broker) = self.broker_for_settings(0, self.network.now()) {
            self.read_topic_settings(broker, topics).await;
        }
    }

    /// Prefers a broker that responds and has recent metadata. A broker that lags in the metadata
    /// log would return old settings.
    fn broker_for_settings(&self, turn: usize, now: Timestamp) -> Option<BrokerId> {
        let brokers = self.known.candidate_brokers(turn, &BTreeSet::new());
        brokers
            .into_iter()
            .min_by_key(|id| (!self.known.responds(*id), self.known.lags(*id, now)))
    }

    /// Regularly reads the reassignments in progress and the settings of topics. Settings that are
    /// missing are read again soon. The reassignments are also read as soon as the replicas of a
    /// partition change.
    ///
    /// The settings of a topic are also read at once if one of its partitions gets a new leader
    /// epoch. A replication throttle can stop writes at that moment. If Tanist did not know the
    /// throttle, the leader would look cut off from its followers.
    ///
    /// A topic that refuses writes for lack of in-sync replicas is read in each round. People end such
    /// an outage by lowering `min.insync.replicas`, which the metadata does not show.
    pub(super) async fn watch_reassignments_and_settings(self: Arc<Self>) {
        let mut list_due_at = self.network.now();
        let mut settings_due_at = list_due_at;
        let mut listed_for = Arc::<ClusterMetadata>::default();
        let mut settings_read_for = Arc::<ClusterMetadata>::default();
        let mut blocked_in = Arc::<ClusterMetadata>::default();
        let mut blocked = BTreeSet::new();
        for offset in 1..=usize::MAX {
            let began = self.network.now();
            if let Some(metadata) = self.known.metadata()
                && let Some(broker) = self.broker_for_settings(offset, began)
                && self.known.takeover_remaining(began).is_zero()
            {
                let is_list_due = began >= list_due_at;
                let may_differ = !self.known.reassigning().is_empty()
                    || has_other_replicas(&listed_for, &metadata);
                if is_list_due || may_differ {
                    let error = self.read_reassignments(broker).await;
                    if error.is_none() {
                        listed_for = Arc::clone(&metadata);
                    }
                    if is_list_due {
                        list_due_at = began.plus(self.intervals.next_background(error));
                    }
                } else {
                    listed_for = Arc::clone(&metadata);
                }

                let are_all_due = began >= settings_due_at;
                let min_isr = self.known.min_isr();
                let mut wanted: BTreeSet<_> = metadata
                    .topics
                    .keys()
                    .filter(|id| are_all_due || !min_isr.contains_key(id))
                    .copied()
                    .collect();
                let moved = moved_topics(&settings_read_for, &metadata);
                wanted.extend(&moved);
                if !Arc::ptr_eq(&blocked_in, &metadata) {
                    blocked = topics_below_min_isr(&metadata);
                    blocked_in = Arc::clone(&metadata);
                }
                wanted.extend(&blocked);

                let now = self.network.now();
                if wanted.is_empty() {
                    settings_read_for = metadata;
                } else if self.known.may_ask(broker, settings_due_at, now)
                    || !moved.is_empty()
                    || !blocked.is_empty()
                {
                    let error = self.read_topic_settings(broker, wanted).await;
                    if error.is_none_or(ProbeError::is_refusal) {
                        settings_read_for = metadata;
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
    /// responded.
    pub(super) async fn probe_reassignments(self: Arc<Self>, brokers: Vec<BrokerId>) {
        let mut responses: FuturesUnordered<_> = brokers
            .into_iter()
            .take(BROKERS_PER_QUERY)
            .map(|broker| self.read_reassignments(broker))
            .collect();

        while let Some(error) = responses.next().await {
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

    /// Reads and reports the settings of these topics. If a request fails, reports the error and
    /// returns it.
    ///
    /// If there are many topics, `broker` and the other healthy brokers take turns to describe
    /// them. A single broker would need two seconds for 8,000 topics.
    async fn read_topic_settings(
        self: &Arc<Self>,
        broker: BrokerId,
        topics: BTreeSet<TopicId>,
    ) -> Option<ProbeError> {
        let topics: Vec<TopicId> = topics.into_iter().collect();
        let now = self.network.now();
        let mut sources = self.known.candidate_brokers(0, &[broker].into());
        sources.retain(|other| self.known.responds(*other) && !self.known.lags(*other, now));
        sources.push(broker);
        sources.sort_by_key(|source| (*source < broker, *source));

        for (some, &source) in topics
            .chunks(TOPICS_PER_READING)
            .zip(sources.iter().cycle())
        {
            let request = Request::TopicSettings(some.iter().copied().collect());
            let mut reply = self
                .probe(source, Purpose::Background, request.clone())
                .await;
            if reply.is_err() && source != broker {
                reply = self.probe(broker, Purpose::Background, request).await;
            }

            // Without a response, another broker is asked for the missing values in a later round.
            let Ok(Reply::TopicSettings(settings)) = reply else {
                let error = error_of(reply);
                self.report_error(Some(broker), ProbeKind::TopicSettings, error)
                    .await;
                return Some(error);
            };

            self.learn_topic_settings(settings);
        }
        None
    }

    /// Stores and reports the settings of some topics. Returns the topics that have a new
    /// replication throttle.
    pub(crate) fn learn_topic_settings(
        self: &Arc<Self>,
        settings: TopicSettings,
    ) -> BTreeSet<TopicId> {
        // A topic's settings only say which replicas are throttled. The rates are settings of the
        // brokers, so read those too if a topic has a new throttle.
        let newly_throttled = self.known.learn_topic_settings(&settings);
        if !newly_throttled.is_empty() {
            for broker in self.known.brokers() {
                self.known.count_request(broker, self.network.now());
                self.spawn(async move |client| client.read_broker_settings(broker).await);
            }
        }

        // Report the settings from another task. The queue of observations may be full, and a step
        // of a plan must not wait for it.
        let fact = Fact::TopicSettings {
            effective: Arc::new(settings.effective),
            own: Arc::new(settings.own),
        };
        self.spawn(async move |client| client.network.report(fact).await);

        newly_throttled
    }
}

/// Returns the first topics that have a partition with a leader, but too few in-sync replicas.
fn topics_below_min_isr(metadata: &ClusterMetadata) -> BTreeSet<TopicId> {
    let mut topics = BTreeSet::new();
    for (id, partition, topic) in metadata.partitions_with_topics() {
        let min_isr = partition.min_isr(topic).unwrap_or(0);
        if partition.leader.is_some()
            && partition.isr.len() < min_isr
            && topics.len() < BLOCKED_TOPICS_MAX
        {
            topics.insert(id.topic);
        }
    }
    topics
}

/// Returns whether partitions were added or deleted, or whether one of them has other replicas.
fn has_other_replicas(before: &ClusterMetadata, now: &ClusterMetadata) -> bool {
    if std::ptr::eq(before, now) {
        return false;
    }

    let mut pairs = before.partitions.values().zip(now.partitions.values());
    before.partitions.len() != now.partitions.len()
        || pairs.any(|(old, new)| !has_same_brokers(&old.replicas, &new.replicas))
}

/// Returns the topics in which a partition has a new leader epoch or other replicas.
fn moved_topics(before: &Arc<ClusterMetadata>, now: &Arc<ClusterMetadata>) -> BTreeSet<TopicId> {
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
