//! What the tasks of one node know about the cluster. The lock is never held across an `await`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures::future::{AbortHandle, AbortRegistration};
use futures::task::AtomicWaker;

use super::peer_selector;
use super::rate_limiter::RateLimiter;
use super::request::TopicSettings;
use super::timing::{PollIntervals, TakeoverPause};
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::ReplicaChange;
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::failover::observation::{BrokerSettings, QuorumReading};
use tanist_model::kafka::metadata::{ClusterMetadata, OngoingReassignment, has_same_brokers};
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};
use tanist_model::kafka::timeouts::METADATA_DELAY_MAX;

/// The list of the brokers that keep up with the metadata log is not used if it is older than this.
const LOG_FOLLOWERS_AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct KnownCluster(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    brokers: BTreeMap<BrokerId, KnownBroker>,
    metadata: Option<Arc<ClusterMetadata>>,
    /// The partitions that each broker hosts according to `metadata`. Computed when first needed.
    hosted: Arc<OnceLock<BTreeMap<BrokerId, Vec<PartitionId>>>>,
    min_isr: Arc<BTreeMap<TopicId, u16>>,
    /// `follower.replication.throttled.replicas` of the topics that name any.
    throttled_followers: BTreeMap<TopicId, String>,
    /// The topics whose `min.insync.replicas` is not known yet, and whose settings this node has
    /// already asked for.
    asked_topics: BTreeSet<TopicId>,
    reassigning: Arc<BTreeSet<PartitionId>>,
    /// Recent reassignments, each with the time at which Kafka last listed or accepted it. They are
    /// kept after their end, because a broker's metadata may show the end only later.
    recent_reassignments: BTreeMap<PartitionId, (OngoingReassignment, Timestamp)>,
    takeover: TakeoverPause,
    log_followers: Option<LogFollowers>,
}

/// The brokers that keep up with the metadata log, according to the newest reading of the quorum.
#[derive(Debug)]
struct LogFollowers {
    read_at: Timestamp,
    high_watermark: Offset,
    /// The brokers that have all metadata records that were committed at the previous reading.
    brokers: BTreeSet<BrokerId>,
}

#[derive(Debug)]
struct KnownBroker {
    /// Whether it has responded to the last ping. Other requests prefer such brokers.
    responds: bool,
    /// The round trip of the last ping to which the broker has responded, including the throttle
    /// time.
    round_trip: Duration,
    /// The broker's Kafka release. `None` until the broker has responded for the first time.
    release: Option<KafkaRelease>,
    /// `follower.replication.throttled.rate` in bytes per second. `None` if it has no limit, or has
    /// not been read.
    follower_throttle: Option<u64>,
    rate_limiter: RateLimiter,
    ping_wanted: Arc<Wakeup>,
    /// The tasks that watch it.
    tasks: Vec<AbortHandle>,
}

impl KnownBroker {
    fn new(now: Timestamp) -> Self {
        Self {
            responds: true,
            round_trip: Duration::ZERO,
            release: None,
            follower_throttle: None,
            rate_limiter: RateLimiter::new(now),
            ping_wanted: Arc::default(),
            tasks: Vec::new(),
        }
    }

    /// Registers a task that watches this broker. The returned registration aborts the task when
    /// this broker is dropped.
    fn register_task(&mut self) -> AbortRegistration {
        let (handle, registration) = AbortHandle::new_pair();
        self.tasks.push(handle);
        registration
    }
}

impl Drop for KnownBroker {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl KnownCluster {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_brokers(&self, brokers: impl Iterator<Item = BrokerId>, now: Timestamp) {
        for broker in brokers {
            self.known()
                .brokers
                .entry(broker)
                .or_insert_with(|| KnownBroker::new(now));
        }
    }

    pub(super) fn brokers(&self) -> Vec<BrokerId> {
        self.known().brokers.keys().copied().collect()
    }

    /// Returns the brokers that no task watches yet, each with `COUNT` abort registrations for its
    /// tasks. These abort the tasks when the broker leaves the cluster.
    pub(super) fn take_unwatched<const COUNT: usize>(
        &self,
    ) -> Vec<(BrokerId, [AbortRegistration; COUNT])> {
        self.known()
            .brokers
            .iter_mut()
            .filter(|(_, broker)| broker.tasks.is_empty())
            .map(|(id, broker)| (*id, std::array::from_fn(|_| broker.register_task())))
            .collect()
    }

    /// Returns the `Wakeup` that makes this broker's ping task send a ping at once.
    pub(super) fn ping_wanted(&self, broker: BrokerId) -> Option<Arc<Wakeup>> {
        self.known()
            .brokers
            .get(&broker)
            .map(|known| Arc::clone(&known.ping_wanted))
    }

    pub(super) fn responds(&self, broker: BrokerId) -> bool {
        self.known()
            .brokers
            .get(&broker)
            .is_some_and(|known| known.responds)
    }

    /// Returns how long the last ping took. `None` if the broker has not responded to it.
    pub(super) fn round_trip(&self, broker: BrokerId) -> Option<Duration> {
        let known = self.known();
        let known = known.brokers.get(&broker)?;
        known.responds.then_some(known.round_trip)
    }

    pub(super) fn note_response(&self, broker: BrokerId, round_trip: Duration) {
        if let Some(known) = self.known().brokers.get_mut(&broker) {
            known.responds = true;
            known.round_trip = round_trip;
        }
    }

    pub(super) fn learn_release(&self, broker: BrokerId, release: KafkaRelease) {
        if let Some(known) = self.known().brokers.get_mut(&broker) {
            known.release = Some(release);
        }
    }

    /// Returns whether the project has tested the releases of all brokers that have responded.
    pub(super) fn are_releases_tested(&self) -> bool {
        let known = self.known();
        let mut releases = known
            .brokers
            .values()
            .filter_map(|broker| broker.release)
            .peekable();
        releases.peek().is_some() && releases.all(KafkaRelease::is_tested)
    }

    /// Notes a ping without a response. If the broker responded before, other brokers may now be
    /// taking over its leaderships.
    pub(super) fn note_silence(&self, broker: BrokerId, now: Timestamp, intervals: &PollIntervals) {
        let mut known = self.known();
        let Some(silent) = known.brokers.get_mut(&broker) else {
            return;
        };

        if silent.responds {
            silent.responds = false;
            known.takeover.broker_lost(now, intervals);
        }
    }

    /// Returns how long routine requests must still wait, because brokers may be taking over
    /// leaderships.
    pub(super) fn takeover_remaining(&self, now: Timestamp) -> Duration {
        self.known().takeover.remaining(now)
    }

    /// Counts an urgent request against the broker's rate limit. Such a request is sent without
    /// waiting.
    pub(super) fn count_request(&self, broker: BrokerId, now: Timestamp) {
        if let Some(known) = self.known().brokers.get_mut(&broker) {
            known.rate_limiter.take_urgent(now);
        }
    }

    /// Returns whether the broker responds to pings, and its rate limit has room for a routine
    /// request.
    pub(super) fn is_free(&self, broker: BrokerId, now: Timestamp) -> bool {
        self.known()
            .brokers
            .get_mut(&broker)
            .is_some_and(|known| known.responds && known.rate_limiter.has_room(now))
    }

    /// Returns whether a routine request that was due at `due_at` may be sent now, and counts it.
    pub(super) fn may_ask(&self, broker: BrokerId, due_at: Timestamp, now: Timestamp) -> bool {
        self.known()
            .brokers
            .get_mut(&broker)
            .is_some_and(|known| known.rate_limiter.try_take_routine(due_at, now))
    }

    /// Returns the brokers that are not excluded: those that respond first, then by ID, starting at
    /// `offset`.
    pub(super) fn candidate_brokers(
        &self,
        offset: usize,
        excluded: &BTreeSet<BrokerId>,
    ) -> Vec<BrokerId> {
        let known = self.known();
        let brokers = known
            .brokers
            .keys()
            .filter(|id| !excluded.contains(id))
            .copied()
            .collect();

        peer_selector::candidate_brokers(brokers, offset, |id| {
            known.brokers.get(id).is_some_and(|broker| broker.responds)
        })
    }

    pub(super) fn metadata(&self) -> Option<Arc<ClusterMetadata>> {
        self.known().metadata.clone()
    }

    pub(super) fn partition_count(&self) -> usize {
        self.metadata()
            .map_or(0, |metadata| metadata.partitions.len())
    }

    /// Returns the partitions with a replica on a broker, in order.
    pub(super) fn hosted(&self, broker: BrokerId) -> Vec<PartitionId> {
        let known = self.known();
        let metadata = known.metadata.clone().unwrap_or_default();
        let hosted = Arc::clone(&known.hosted);
        // Release the lock before the pass over all partitions. The pings need it too, and must not
        // wait.
        drop(known);

        let by_broker = hosted.get_or_init(|| metadata.partitions_by_broker(&BTreeSet::new()));
        by_broker.get(&broker).cloned().unwrap_or_default()
    }

    /// Stores the metadata. Forgets the brokers that have left the cluster, and returns their IDs.
    ///
    /// A broker has left if it is not registered, is in no replica list, and does not respond. If
    /// it comes back, the metadata contains its address again.
    pub(super) fn learn_metadata(&self, metadata: &Arc<ClusterMetadata>) -> Vec<BrokerId> {
        let mut known = self.known();
        let before = known.metadata.replace(Arc::clone(metadata));
        if before.is_none_or(|before| !Arc::ptr_eq(&before, metadata)) {
            known.hosted = Arc::default();
        }

        let left = known.brokers.extract_if(.., |id, broker| {
            !metadata.brokers.contains_key(id) && !broker.responds
        });
        left.map(|(id, _)| id).collect()
    }

    /// Notes which brokers follow the metadata log.
    pub(super) fn learn_log_followers(&self, reading: &QuorumReading) {
        let mut known = self.known();
        let committed = match &known.log_followers {
            Some(last) if reading.sent_at < last.read_at => return,
            Some(last) => last.high_watermark,
            None => reading.high_watermark,
        };

        let brokers = reading
            .log_end_offsets
            .iter()
            .filter(|(_, end)| end.0 >= committed.0)
            .map(|(broker, _)| *broker)
            .collect();
        known.log_followers = Some(LogFollowers {
            read_at: reading.sent_at,
            high_watermark: reading.high_watermark,
            brokers,
        });
    }

    /// Returns whether this broker lags in the metadata log, while a recent reading shows that
    /// other brokers keep up.
    pub(super) fn lags(&self, broker: BrokerId, now: Timestamp) -> bool {
        let known = self.known();
        known.log_followers.as_ref().is_some_and(|followers| {
            now.since(followers.read_at) < LOG_FOLLOWERS_AGE_MAX
                && !followers.brokers.is_empty()
                && !followers.brokers.contains(&broker)
        })
    }

    /// Returns `min.insync.replicas` of the topics whose settings are known.
    pub(super) fn min_isr(&self) -> Arc<BTreeMap<TopicId, u16>> {
        Arc::clone(&self.known().min_isr)
    }

    /// Returns the topics whose `min.insync.replicas` is not known, except those that an earlier
    /// call has returned.
    pub(super) fn take_new_topics(&self, metadata: &ClusterMetadata) -> BTreeSet<TopicId> {
        let lacking: BTreeSet<TopicId> = metadata
            .topics
            .iter()
            .filter(|(_, topic)| topic.min_isr.is_none())
            .map(|(id, _)| *id)
            .collect();

        let mut known = self.known();
        let new = &lacking - &known.asked_topics;
        known.asked_topics = lacking;
        new
    }

    /// Lets [`Self::take_new_topics`] return these topics again.
    pub(super) fn keep_new_topics(&self, topics: &BTreeSet<TopicId>) {
        self.known().asked_topics.retain(|id| !topics.contains(id));
    }

    /// Stores the settings of some topics, and forgets those of deleted ones. Returns the topics
    /// whose throttle is new, or names other followers than before.
    pub(super) fn learn_topic_settings(&self, settings: &TopicSettings) -> BTreeSet<TopicId> {
        let mut known = self.known();
        let metadata = known.metadata.clone().unwrap_or_default();

        let min_isr = Arc::make_mut(&mut known.min_isr);
        min_isr.retain(|id, _| metadata.topics.contains_key(id));
        min_isr.extend(&settings.min_isr);

        let throttled = &mut known.throttled_followers;
        throttled.retain(|id, _| metadata.topics.contains_key(id));

        let [_, name] = THROTTLED_REPLICAS;
        let mut newly_throttled = BTreeSet::new();
        for (id, values) in &settings.effective {
            let before = throttled.remove(id);
            let Some(followers) = values.get(name).filter(|named| !named.is_empty()) else {
                continue;
            };

            if before.as_ref() != Some(followers) {
                newly_throttled.insert(*id);
            }
            throttled.insert(*id, followers.clone());
        }

        newly_throttled
    }

    /// Returns those of these topics whose followers are throttled.
    pub(super) fn throttled_among(&self, topics: &BTreeSet<TopicId>) -> BTreeSet<TopicId> {
        let known = self.known();
        topics
            .iter()
            .filter(|id| known.throttled_followers.contains_key(id))
            .copied()
            .collect()
    }

    /// Stores a broker's throttle as a follower. Returns whether it is new or lower than before.
    pub(super) fn learn_follower_throttle(
        &self,
        broker: BrokerId,
        settings: &BrokerSettings,
    ) -> bool {
        let mut known = self.known();
        let Some(known) = known.brokers.get_mut(&broker) else {
            return false;
        };

        let [_, name] = THROTTLE_RATES;
        let rate = settings
            .effective
            .get(name)
            .and_then(|rate| rate.parse().ok());
        let before = std::mem::replace(&mut known.follower_throttle, rate);
        rate.unwrap_or(u64::MAX) < before.unwrap_or(u64::MAX)
    }

    pub(super) fn reassigning(&self) -> Arc<BTreeSet<PartitionId>> {
        Arc::clone(&self.known().reassigning)
    }

    pub(super) fn add_reassigning(&self, partitions: Vec<PartitionId>) {
        Arc::make_mut(&mut self.known().reassigning).extend(partitions);
    }

    pub(super) fn learn_reassigning(
        &self,
        ongoing: &BTreeMap<PartitionId, OngoingReassignment>,
        now: Timestamp,
    ) {
        let mut known = self.known();
        known.reassigning = Arc::new(ongoing.keys().copied().collect());

        known
            .recent_reassignments
            .retain(|id, (_, at)| !ongoing.contains_key(id) && now.since(*at) < METADATA_DELAY_MAX);
        for (id, reassignment) in ongoing {
            if !reassignment.adding.is_empty() {
                known
                    .recent_reassignments
                    .insert(*id, (reassignment.clone(), now));
            }
        }
    }

    /// Notes a reassignment of this node that Kafka has accepted.
    ///
    /// Only a reassignment that just removes replicas is remembered here: it ends at once, so Kafka
    /// never lists it. A failover that is planned with outdated metadata would name the removed
    /// replicas, and so add them again.
    pub(super) fn learn_accepted(&self, change: &ReplicaChange, now: Timestamp) {
        let mut known = self.known();
        known.recent_reassignments.remove(&change.partition);

        let only_removes = change.moves_replicas() && !change.adds_replicas();
        if only_removes {
            let reassignment = OngoingReassignment {
                replicas: change.from.clone(),
                adding: Vec::new(),
                removing: change.removed().collect(),
            };
            known
                .recent_reassignments
                .insert(change.partition, (reassignment, now));
        }
    }

    /// Returns the partitions that are being reassigned, and those whose reassignment has ended but
    /// which `metadata` still shows as they were during it.
    ///
    /// The list of reassignments comes from the active controller, and a broker's metadata can be
    /// older. That metadata still shows old and new replicas together, or a new replica whose
    /// reassignment was cancelled. A failover would mistake these for the regular replicas, and
    /// keep them.
    pub(super) fn reassigning_in(
        &self,
        metadata: &ClusterMetadata,
        now: Timestamp,
    ) -> Arc<BTreeSet<PartitionId>> {
        let known = self.known();
        let mut reassigning = Arc::clone(&known.reassigning);
        for (id, (listed, listed_at)) in &known.recent_reassignments {
            if known.reassigning.contains(id) {
                continue;
            }
            let Some(shown) = metadata.partitions.get(id) else {
                continue;
            };

            let has_ended = listed.removing.is_empty()
                && listed.adding.iter().all(|new| shown.isr.contains(new));
            let is_outdated = has_same_brokers(&shown.replicas, &listed.replicas) && !has_ended;
            if is_outdated && now.since(*listed_at) < METADATA_DELAY_MAX {
                Arc::make_mut(&mut reassigning).insert(*id);
            }
        }

        reassigning
    }
}

/// Wakes a task that waits for something to do. Only one task at a time may wait for it.
#[derive(Debug, Default)]
pub(super) struct Wakeup {
    is_wanted: AtomicBool,
    waker: AtomicWaker,
}

impl Wakeup {
    /// Wakes the task, or lets it continue at once when it waits the next time.
    pub(super) fn notify(&self) {
        self.is_wanted.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Discards earlier calls of [`Self::notify`], so that they do not wake the task.
    pub(super) fn forget(&self) {
        self.is_wanted.store(false, Ordering::Release);
    }

    /// Waits for [`Self::notify`]. Returns at once if that was called before.
    pub(super) async fn notified(&self) {
        poll_fn(|context| {
            self.waker.register(context.waker());
            if self.is_wanted.swap(false, Ordering::AcqRel) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}
