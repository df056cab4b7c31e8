//! Reads the metadata from two brokers at a time. `read_schedule.rs` says how much of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::error_of;
use crate::timing::{BROKERS_PER_QUERY, SECOND_REPLY_WITHIN};
use crate::{Client, Network, Purpose, Reply, Request};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    Fact, MetadataReading, ProbeError, ProbeKind, ReadScope,
};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Registration};

/// How many pages of metadata the time limit of the first reading allows for. The size of the
/// cluster is not known yet.
const ASSUMED_PAGES: u32 = 100;

/// The responses of some brokers to the same request.
struct BrokerViews {
    sources: BTreeSet<BrokerId>,
    sent_at: Timestamp,
    /// The metadata from each broker. The responses of brokers that lag in the metadata log come
    /// last.
    all: Vec<Arc<ClusterMetadata>>,
    /// Only the metadata from the brokers that do not lag in the metadata log.
    current: Vec<Arc<ClusterMetadata>>,
}

impl<N: Network> Client<N> {
    /// Reads the metadata regularly.
    pub(super) async fn watch_metadata(self: Arc<Self>) {
        for offset in 1..=usize::MAX {
            // If no broker responds, they may all have new addresses.
            let is_lost = !self
                .known
                .brokers()
                .into_iter()
                .any(|broker| self.known.responds(broker));
            let found = if is_lost {
                self.find_brokers().await
            } else {
                Ok(())
            };

            let brokers = self.known.candidate_brokers(offset, &BTreeSet::new());
            let partitions = match found {
                Err(error) if brokers.is_empty() => {
                    self.report_error(None, ProbeKind::Metadata, error).await;
                    0
                }
                _ => {
                    Arc::clone(&self)
                        .probe_metadata(brokers, self.regular_scope())
                        .await
                }
            };

            self.network
                .sleep(self.intervals.next_metadata(partitions))
                .await;
        }
    }

    fn regular_scope(&self) -> ReadScope {
        let now = self.network.now();
        let pages = self.sizes.pages(self.known.partition_count());
        let are_brokers_busy = !self.known.takeover_remaining(now).is_zero();

        let mut schedule = self.schedule();
        if !are_brokers_busy && schedule.is_cluster_due(pages, now) {
            ReadScope::Cluster
        } else {
            schedule.watched_scope(now)
        }
    }

    /// Makes the next metadata readings cover the partitions in `scope`. Also reads them at once if
    /// the last readings may have left them out.
    pub(super) fn watch(self: &Arc<Self>, scope: &ReadScope) {
        let now = self.network.now();
        let is_new = self.schedule().watch(scope, now);
        if !is_new || self.sizes.pages(self.known.partition_count()) == 1 {
            return;
        }

        let watched = self.schedule().watched_brokers(now);
        let mut brokers = self.known.candidate_brokers(0, &BTreeSet::new());
        brokers.sort_by_key(|broker| (!self.known.responds(*broker), watched.contains(broker)));
        let scope = self.schedule().watched_scope(now);
        self.spawn(|client| client.probe_metadata(brokers, scope));
    }

    /// Reads the metadata of the topics on the `failed` brokers, from the first brokers in
    /// `sources`. A failover must not wait for a reading of the whole cluster, even if a change
    /// needs one.
    ///
    /// In a cluster with few brokers, each broker hosts nearly all topics. So the topics with
    /// traffic are read first. That is skipped if another broker has failed too, because the guard
    /// would stop that broker's plan after such a small reading.
    pub(super) fn probe_topics_of_failed(
        self: &Arc<Self>,
        failed: BTreeSet<BrokerId>,
        sources: Vec<BrokerId>,
    ) {
        let now = self.network.now();
        let is_new = self.schedule().watch(&ReadScope::Brokers(failed), now);
        let watched = self.schedule().watched_brokers(now);

        self.spawn(async move |client| {
            if is_new
                && watched.len() == 1
                && let Some(busy) = client.busy_topics_to_read_first(&watched)
            {
                Arc::clone(&client)
                    .probe_metadata(sources.clone(), ReadScope::BusyTopics(busy))
                    .await;
            }

            let watched = client.schedule().watched_brokers(client.network.now());
            client
                .probe_metadata(sources, ReadScope::Brokers(watched))
                .await;
        });
    }

    /// Returns the topics that have traffic on these brokers. Returns `None` if there are none, or
    /// if reading all topics of these brokers takes no more requests than reading only the busy
    /// ones.
    fn busy_topics_to_read_first(&self, brokers: &BTreeSet<BrokerId>) -> Option<BTreeSet<TopicId>> {
        let metadata = self.known.metadata()?;
        let mut replicas = self.hosted_by(brokers);
        let all = topics_of(&replicas);

        let now = self.network.now();
        replicas.retain(|id| self.schedule().may_have_traffic(id, now));
        let busy = topics_of(&replicas);

        let is_faster = self.sizes.pages(partition_count(&busy, &metadata))
            < self.sizes.pages(partition_count(&all, &metadata));
        (is_faster && !busy.is_empty()).then_some(busy)
    }

    fn hosted_by(&self, brokers: &BTreeSet<BrokerId>) -> Vec<PartitionId> {
        brokers
            .iter()
            .flat_map(|broker| self.known.hosted(*broker))
            .collect()
    }

    /// Reads the metadata in `scope` once, or that of the whole cluster if necessary. Asks the
    /// first two of `brokers`. Returns the number of partitions that it has asked for.
    pub(super) async fn probe_metadata(
        self: Arc<Self>,
        brokers: Vec<BrokerId>,
        scope: ReadScope,
    ) -> usize {
        self.watch_new_brokers();

        if let Some((topics, partitions)) = self.topics_to_name(&scope) {
            let request = Request::ClusterMetadataOf(topics.clone());
            let Some(views) = self.ask_two(brokers.clone(), request, partitions).await else {
                return partitions;
            };
            if self.report_views(views, scope, Some(topics)).await {
                return partitions;
            }
        }

        let partitions = self.known.partition_count();
        if let Some(views) = self
            .ask_two(brokers, Request::ClusterMetadata, partitions)
            .await
        {
            self.report_views(views, ReadScope::Cluster, None).await;
        }
        self.known.partition_count()
    }

    /// Returns the topics of a scope, and how many partitions they have. Returns `None` if reading
    /// the whole cluster takes no more requests than reading these topics.
    fn topics_to_name(&self, scope: &ReadScope) -> Option<(BTreeSet<TopicId>, usize)> {
        let topics = match scope {
            ReadScope::Cluster => return None,
            ReadScope::Brokers(brokers) => topics_of(&self.hosted_by(brokers)),
            ReadScope::BusyTopics(topics) => topics.clone(),
        };

        let metadata = self.known.metadata()?;
        let partitions = partition_count(&topics, &metadata);
        (self.sizes.pages(partitions) < self.sizes.pages(metadata.partitions.len()))
            .then_some((topics, partitions))
    }

    /// Sends a request for this many partitions to two of these brokers. If neither responds,
    /// reports why.
    async fn ask_two(
        &self,
        mut brokers: Vec<BrokerId>,
        request: Request,
        partitions: usize,
    ) -> Option<BrokerViews> {
        let sent_at = self.network.now();

        // Ask at least one broker that keeps up with the metadata log, if there is one. Two lagging
        // brokers would agree on outdated ISRs, and would each report itself as active.
        let first_current = brokers
            .iter()
            .position(|broker| self.known.responds(*broker) && !self.known.lags(*broker, sent_at));
        if let Some(position) = first_current
            && position >= BROKERS_PER_QUERY
        {
            brokers.swap(0, position);
        }

        let timeout = self.intervals.request_timeout;
        let first_reply_within = match self.known.metadata() {
            Some(_) => timeout * self.sizes.pages(partitions),
            None => timeout * ASSUMED_PAGES,
        };
        let second_reply_within =
            timeout.min(self.second_reply_within(&brokers) * self.sizes.pages(partitions));
        let mut replies: FuturesUnordered<_> = brokers
            .into_iter()
            .take(BROKERS_PER_QUERY)
            .map(|broker| self.read_metadata(broker, request.clone(), sent_at))
            .collect();

        let mut sources = BTreeSet::new();
        let mut views = Vec::new();
        let mut current_views = Vec::new();
        let mut error = ProbeError::NoResponse;
        loop {
            // After the first response, wait only briefly for the second one.
            let limit = if views.is_empty() {
                first_reply_within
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

        if views.is_empty() {
            self.report_error(None, ProbeKind::Metadata, error).await;
            return None;
        }

        Some(BrokerViews {
            sources,
            sent_at,
            all: views,
            current: current_views,
        })
    }

    /// Merges the responses into the known metadata, and reports the result. `named` are the topics
    /// that were read, or `None` for all. Returns `false` if the responses about some topics are
    /// inconsistent with the rest of the known metadata.
    async fn report_views(
        self: &Arc<Self>,
        views: BrokerViews,
        scope: ReadScope,
        named: Option<BTreeSet<TopicId>>,
    ) -> bool {
        let sources = views.sources.clone();
        let sent_at = views.sent_at;

        let _merging = self.merging.lock().await;
        // Discard this reading if the scope has other topics by now. Another reading may have shown
        // that its brokers host more topics.
        if named.is_some() && named != self.topics_to_name(&scope).map(|(topics, _)| topics) {
            return false;
        }

        let client = Arc::clone(self);
        let merged = self
            .network
            .compute(move || client.merge_views(views, named.as_ref()));
        let Some(metadata) = merged.await else {
            return false;
        };

        self.watch_new_brokers();
        if let Some(source) = sources.first() {
            self.probe_new_topics(*source, &metadata);
        }

        let reading = MetadataReading {
            metadata,
            sources,
            sent_at,
            scope,
        };
        self.network.report(Fact::ClusterMetadata(reading)).await;
        true
    }

    fn merge_views(
        &self,
        mut views: BrokerViews,
        named: Option<&BTreeSet<TopicId>>,
    ) -> Option<Arc<ClusterMetadata>> {
        let known = self.known.metadata();
        let merged = ClusterMetadata::merge_responses(views.all)?;

        // A broker that lags still shows deleted topics, for as long as its disk hangs. So only the
        // brokers that keep up decide which topics exist. If none of those has responded, the known
        // metadata decides.
        if views.current.is_empty() {
            views.current.extend(known.clone());
        } else if named.is_none() {
            self.schedule().note_cluster_read(views.sent_at);
        }

        let mut read = without_deleted_topics(merged, views.current);
        if let Some(topics) = named {
            read = with_new_partitions(known.clone()?, topics, &read)?;
        }
        let read = self.complete(read);

        // Most readings equal the last one. Keep the old `Arc` then, so that readers can compare
        // pointers instead of all partitions.
        let metadata = match &known {
            Some(known) if *known == read => Arc::clone(known),
            _ => {
                self.schedule().note_change(self.network.now());
                read
            }
        };
        self.learn_metadata(&metadata);
        Some(metadata)
    }

    /// Returns how long to wait for the second broker's metadata after the first has arrived, per
    /// page. The guard needs both responses. So a slow broker gets three round trips: for the two
    /// requests of the reading, and for one that is ahead of them in the queue.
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

    /// Asks one broker for the metadata. Returns the broker with its reply.
    async fn read_metadata(
        &self,
        broker: BrokerId,
        request: Request,
        sent_at: Timestamp,
    ) -> (BrokerId, Result<Reply, ProbeError>) {
        // Count twice, because a reading takes two requests: one for the brokers and one for the
        // topics.
        self.known.count_request(broker, sent_at);
        self.known.count_request(broker, sent_at);

        let purpose = match request {
            Request::ClusterMetadataOf(_) => Purpose::NamedTopics,
            _ => Purpose::ClusterMetadata,
        };
        (broker, self.probe(broker, purpose, request).await)
    }

    /// Adds `min.insync.replicas` and the reassignments, which metadata does not contain.
    fn complete(&self, mut metadata: Arc<ClusterMetadata>) -> Arc<ClusterMetadata> {
        if let Some(before) = self.known.metadata()
            && !Arc::ptr_eq(&before, &metadata)
        {
            self.known
                .add_reassigning(partitions_with_new_replicas(&before, &metadata));
        }

        let min_isr = self.known.min_isr();
        let reassigning = self.known.reassigning_in(&metadata, self.network.now());

        // Return early if nothing changes. This `Arc` may be the known metadata, which `make_mut`
        // would copy.
        let mut topics = metadata.topics.iter();
        let mut partitions = metadata.partitions.iter();
        if topics.all(|(id, topic)| topic.min_isr == min_isr.get(id).copied())
            && partitions.all(|(id, partition)| partition.reassigning == reassigning.contains(id))
        {
            return metadata;
        }

        let completed = Arc::make_mut(&mut metadata);
        for (id, topic) in &mut completed.topics {
            topic.min_isr = min_isr.get(id).copied();
        }
        for (id, partition) in &mut completed.partitions {
            partition.reassigning = reassigning.contains(id);
        }

        metadata
    }
}

fn topics_of(partitions: &[PartitionId]) -> BTreeSet<TopicId> {
    partitions.iter().map(|id| id.topic).collect()
}

fn partition_count(topics: &BTreeSet<TopicId>, metadata: &ClusterMetadata) -> usize {
    topics
        .iter()
        .flat_map(|topic| metadata.partitions_of(*topic))
        .count()
}

/// Returns the known metadata, updated with the partitions from `read`, a reading of only the
/// `named` topics.
///
/// Returns `None` if one of these topics is gone, or if the state of a broker has changed. Other
/// topics have then changed too, so the known metadata is outdated. For example, a broker that has
/// shut down would still seem to lead them.
fn with_new_partitions(
    mut known: Arc<ClusterMetadata>,
    named: &BTreeSet<TopicId>,
    read: &ClusterMetadata,
) -> Option<Arc<ClusterMetadata>> {
    let has_same_topics =
        read.topics.keys().eq(named) && named.iter().all(|topic| known.topics.contains_key(topic));
    if !has_same_topics || !listed_brokers(read).eq(listed_brokers(&known)) {
        return None;
    }

    for (id, partition) in &read.partitions {
        let old = known.partitions.get(id);
        let new = Partition {
            reassigning: old.is_some_and(|old| old.reassigning),
            ..partition.clone()
        };
        if old != Some(&new) {
            Arc::make_mut(&mut known).partitions.insert(*id, new);
        }
    }
    Some(known)
}

/// Returns the brokers that Kafka has listed, without those that appear only in replica lists.
fn listed_brokers(metadata: &ClusterMetadata) -> impl Iterator<Item = (&BrokerId, &Registration)> {
    metadata.brokers.iter().filter(|(_, broker)| {
        !matches!(
            broker.state,
            BrokerState::Unregistered | BrokerState::Unknown
        )
    })
}

/// Removes the topics that none of the `current_views` contains. The caller leaves out the views of
/// brokers that lag in the metadata log. If `current_views` is empty, all topics stay.
fn without_deleted_topics(
    mut metadata: Arc<ClusterMetadata>,
    current_views: Vec<Arc<ClusterMetadata>>,
) -> Arc<ClusterMetadata> {
    if current_views.is_empty() {
        return metadata;
    }

    let mut deleted: BTreeSet<TopicId> = metadata.topics.keys().copied().collect();
    for view in current_views {
        deleted.retain(|id| !view.topics.contains_key(id));
    }

    if !deleted.is_empty() {
        let kept = Arc::make_mut(&mut metadata);
        kept.topics.retain(|id, _| !deleted.contains(id));
        kept.partitions.retain(|id, _| !deleted.contains(&id.topic));
    }

    metadata
}

/// Returns the partitions with a new replica that is not in sync yet. They count as being
/// reassigned until the next reading of Kafka's list of reassignments. Otherwise, a failover before
/// that reading would mistake the old and new replicas together for the regular replica list.
fn partitions_with_new_replicas(
    before: &ClusterMetadata,
    now: &ClusterMetadata,
) -> Vec<PartitionId> {
    now.partitions
        .iter()
        .filter(|(id, partition)| has_new_replica(id, partition, before))
        .map(|(id, _)| *id)
        .collect()
}

fn has_new_replica(id: &PartitionId, partition: &Partition, before: &ClusterMetadata) -> bool {
    partition
        .replicas
        .iter()
        .filter(|broker| !partition.isr.contains(broker))
        .any(|broker| {
            let old = before.partitions.get(id);
            old.is_some_and(|old| !old.replicas.contains(broker))
        })
}
