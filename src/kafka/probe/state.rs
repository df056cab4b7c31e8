//! What the probes of one node know together. Locks are never held across an `await`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::wakeup::Wakeup;
use crate::kafka::peer_selector;
use crate::kafka::rate_limiter::RateLimiter;
use crate::kafka::timing::{PollIntervals, TakeoverPause};
use crate::model::ids::{BrokerId, Listener, PartitionId, TopicId};
use crate::model::time::Timestamp;
use crate::model::topology::Topology;

#[derive(Debug)]
pub struct ProbeState {
    pub intervals: PollIntervals,
    /// The listener that the pings use.
    pub listener: Listener,
    known: Mutex<KnownCluster>,
}

#[derive(Debug, Default)]
struct KnownCluster {
    brokers: BTreeMap<BrokerId, KnownBroker>,
    topology: Option<Arc<Topology>>,
    min_isr: Arc<BTreeMap<TopicId, u16>>,
    reassigning: Arc<BTreeSet<PartitionId>>,
    takeover: TakeoverPause,
}

#[derive(Debug)]
struct KnownBroker {
    /// Whether it has answered the last ping. Other requests prefer such brokers.
    answers: bool,
    rate_limiter: RateLimiter,
    ping_wanted: Arc<Wakeup>,
}

impl ProbeState {
    pub fn new(intervals: PollIntervals, listener: Listener) -> Self {
        Self { intervals, listener, known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, KnownCluster> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a broker, or forgets what is known about it because its address has changed.
    pub fn add_broker(&self, broker: BrokerId, now: Timestamp) {
        let known = KnownBroker { answers: true, rate_limiter: RateLimiter::new(now), ping_wanted: Arc::default() };
        self.known().brokers.insert(broker, known);
    }

    pub fn is_known(&self, broker: BrokerId) -> bool {
        self.known().brokers.contains_key(&broker)
    }

    /// Returns what asks for a ping of this broker at once.
    pub fn ping_wanted(&self, broker: BrokerId) -> Option<Arc<Wakeup>> {
        self.known().brokers.get(&broker).map(|known| Arc::clone(&known.ping_wanted))
    }

    pub fn answers(&self, broker: BrokerId) -> bool {
        self.known().brokers.get(&broker).is_some_and(|known| known.answers)
    }

    pub fn note_answer(&self, broker: BrokerId) {
        if let Some(known) = self.known().brokers.get_mut(&broker) {
            known.answers = true;
        }
    }

    /// Notes an unanswered ping. If the broker answered before, other brokers may now be taking over its leaderships.
    pub fn note_silence(&self, broker: BrokerId, now: Timestamp) {
        let mut known = self.known();
        let Some(silent) = known.brokers.get_mut(&broker) else { return };
        if std::mem::replace(&mut silent.answers, false) {
            known.takeover.broker_lost(now, &self.intervals);
        }
    }

    /// Returns how long routine requests must still wait, because brokers may be taking over leaderships.
    pub fn takeover_remaining(&self, now: Timestamp) -> Duration {
        self.known().takeover.remaining(now)
    }

    /// Counts a request that is sent at once.
    pub fn count_request(&self, broker: BrokerId, now: Timestamp) {
        if let Some(known) = self.known().brokers.get_mut(&broker) {
            known.rate_limiter.take_urgent(now);
        }
    }

    /// Returns whether a routine request may be sent now, and counts it.
    pub fn may_ask(&self, broker: BrokerId, now: Timestamp) -> bool {
        self.known().brokers.get_mut(&broker).is_some_and(|known| known.rate_limiter.try_take_routine(now))
    }

    /// Returns the brokers that are not excluded: those that answer first, then by ID, starting at `offset`.
    pub fn candidate_brokers(&self, offset: usize, excluded: &BTreeSet<BrokerId>) -> Vec<BrokerId> {
        let known = self.known();
        let brokers = known.brokers.keys().filter(|id| !excluded.contains(id)).copied().collect();
        peer_selector::candidate_brokers(brokers, offset, |id| {
            known.brokers.get(id).is_some_and(|broker| broker.answers)
        })
    }

    pub fn topology(&self) -> Option<Arc<Topology>> {
        self.known().topology.clone()
    }

    /// Stores the topology, and forgets the brokers that have left the cluster. Returns these.
    ///
    /// They are neither registered nor in any replica list, and they do not answer. If one of them comes back, the
    /// metadata contains its address again.
    pub fn learn_topology(&self, topology: &Arc<Topology>) -> Vec<BrokerId> {
        let mut known = self.known();
        known.topology = Some(Arc::clone(topology));
        let left = known.brokers.extract_if(.., |id, broker| !topology.brokers.contains_key(id) && !broker.answers);
        left.map(|(id, _)| id).collect()
    }

    /// Returns `min.insync.replicas` of the topics whose settings are known.
    pub fn min_isr(&self) -> Arc<BTreeMap<TopicId, u16>> {
        Arc::clone(&self.known().min_isr)
    }

    pub fn learn_min_isr(&self, min_isr: BTreeMap<TopicId, u16>) {
        self.known().min_isr = Arc::new(min_isr);
    }

    pub fn reassigning(&self) -> Arc<BTreeSet<PartitionId>> {
        Arc::clone(&self.known().reassigning)
    }

    pub fn learn_reassigning(&self, partitions: BTreeSet<PartitionId>) {
        self.known().reassigning = Arc::new(partitions);
    }
}
