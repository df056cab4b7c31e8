//! The contents of one broker's log directories, and how fast its replicas grow.

use std::sync::Arc;
use std::time::Duration;

use super::disks::Disks;
use super::is_led_by;
use super::log_end_offsets::{RATE_INTERVAL_MIN, per_second};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{LogDirState, LogDirsReading};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};
use tanist_model::kafka::per_replica::BrokerValues;

/// The newest reading of one broker's log directories, with the growth since the reading before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerLogDirs {
    reading: LogDirsReading,
    /// The growth of each replica that has grown. `None` before the second reading.
    bytes_per_s: Option<BrokerValues<u64>>,
    /// The replicas whose growth is not known yet. It takes two readings to measure it.
    unmeasured: PartitionSet,
    /// The replicas whose log directory the controllers certainly know. `None` if the broker has
    /// only one log directory.
    certain_replicas: Option<CertainReplicas>,
}

/// After this time, Tanist assumes that the controllers know the log directory of a new replica. A
/// broker with several directories reports that to them with a delay: up to 9 s for 500 new
/// partitions.
const DIRECTORY_REPORTED_AFTER: Duration = Duration::from_secs(300);

/// The replicas whose log directory the controllers certainly know.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CertainReplicas {
    certain: Arc<PartitionSet>,
    /// The replicas that the broker has had ever since the time in `since`. They move to `certain`
    /// once [`DIRECTORY_REPORTED_AFTER`] has passed.
    waiting: PartitionSet,
    since: Timestamp,
}

impl CertainReplicas {
    fn new(reading: &LogDirsReading, before: Option<&Self>) -> Self {
        let Some(before) = before else {
            return Self {
                certain: Arc::default(),
                waiting: reading.replica_bytes.keys().copied().collect(),
                since: reading.sent_at,
            };
        };

        let waiting = still_there(&before.waiting, reading);
        if reading.sent_at.since(before.since) < DIRECTORY_REPORTED_AFTER {
            return Self {
                certain: Arc::new(still_there(&before.certain, reading)),
                waiting,
                since: before.since,
            };
        }

        Self {
            certain: Arc::new(waiting),
            waiting: reading.replica_bytes.keys().copied().collect(),
            since: reading.sent_at,
        }
    }
}

fn still_there(replicas: &PartitionSet, reading: &LogDirsReading) -> PartitionSet {
    replicas
        .iter()
        .filter(|id| reading.replica_bytes.contains_key(id))
        .collect()
}

impl BrokerLogDirs {
    pub(super) fn new(reading: &LogDirsReading, before: Option<&Self>) -> Self {
        let before_certain = before.and_then(|before| before.certain_replicas.as_ref());
        Self {
            reading: reading.clone(),
            bytes_per_s: before.and_then(|before| before.rates_until(reading)),
            unmeasured: reading
                .replica_bytes
                .iter()
                .filter(|(id, size)| {
                    !before.is_some_and(|before| before.measures(id, **size, reading.sent_at))
                })
                .map(|(id, _)| *id)
                .collect(),
            certain_replicas: (reading.dirs.len() != 1)
                .then(|| CertainReplicas::new(reading, before_certain)),
        }
    }

    /// Returns whether a replica's growth will be known after the next reading, which shows `size`
    /// at the time `at`.
    fn measures(&self, id: &PartitionId, size: u64, at: Timestamp) -> bool {
        let Some(size_before) = self.replica_bytes(id) else {
            return false;
        };

        let shows_growth =
            size >= size_before && at.since(self.reading.sent_at) >= RATE_INTERVAL_MIN;
        shows_growth || !self.unmeasured.contains(id)
    }

    fn rates_until(&self, fresh: &LogDirsReading) -> Option<BrokerValues<u64>> {
        let interval = fresh.sent_at.since(self.reading.sent_at);
        if interval < RATE_INTERVAL_MIN {
            return self.bytes_per_s.clone();
        }

        let mut known = self
            .bytes_per_s
            .iter()
            .flat_map(|rates| rates.iter())
            .peekable();
        let mut rates = Vec::new();
        for (id, size) in &fresh.replica_bytes {
            while known.next_if(|(before, _)| before < id).is_some() {}
            let known = known.next_if(|(same, _)| same == id).map(|(_, rate)| *rate);
            let rate = match self.reading.replica_bytes.get(id) {
                Some(before) if size > before => Some(per_second(size - before, interval)),
                Some(before) if size == before => None,
                // The replica has shrunk. Deleted segments hide its growth, so keep the old rate.
                Some(_) => known,
                None => None,
            };
            if let Some(rate) = rate {
                rates.push((*id, rate));
            }
        }

        Some(Arc::new(rates.into_iter().collect()))
    }

    /// Predicts the log directories after some replicas have moved. `sizes` has the size of each
    /// replica that arrives, and `None` for each one that leaves.
    pub fn with_replicas(
        &self,
        sizes: impl IntoIterator<Item = (PartitionId, Option<u64>)>,
    ) -> Self {
        let mut after = self.clone();
        let mut disks = self.disks();
        for (id, size) in sizes {
            let before = after.reading.replica_bytes.remove(&id);
            if let (Some(disks), Some(before)) = (&mut disks, before) {
                disks.remove(self.dir_of(&id), before);
            }
            after.reading.replica_dirs.remove(&id);

            let Some(size) = size else { continue };
            after.reading.replica_bytes.insert(id, size);
            let dir = disks.as_mut().and_then(|disks| disks.add(size));
            if let Some(dir) = dir
                && self.dirs().len() > 1
            {
                after.reading.replica_dirs.insert(id, dir);
            }
        }

        for (position, dir) in after.reading.dirs.iter_mut().enumerate() {
            let volume = disks.as_ref().and_then(|disks| disks.volume(position));
            dir.volume_bytes = volume.map(|volume| (volume.total, volume.free()));
        }

        after
    }

    /// Returns the replicas whose log directory is certainly in Kafka's metadata. `None` means all
    /// of them.
    pub fn certain_replicas(&self) -> Option<&Arc<PartitionSet>> {
        self.certain_replicas
            .as_ref()
            .map(|replicas| &replicas.certain)
    }

    /// Returns how full the volumes are. `None` if the broker does not report them.
    pub fn disks(&self) -> Option<Disks> {
        Disks::new(&self.reading)
    }

    /// Returns the position of the directory with this replica.
    pub fn dir_of(&self, partition: &PartitionId) -> usize {
        self.reading
            .replica_dirs
            .get(partition)
            .copied()
            .unwrap_or(0)
    }

    /// Returns all log directories, including failed ones. [`Self::dir_of`] returns positions in
    /// this list.
    pub fn dirs(&self) -> &[LogDirState] {
        &self.reading.dirs
    }

    /// Returns how many directories Kafka has taken offline after an I/O error.
    pub fn failed_dirs(&self) -> u32 {
        u32::try_from(self.dirs().iter().filter(|dir| dir.offline).count()).unwrap_or(u32::MAX)
    }

    /// Returns whether all log directories are cordoned. Kafka then refuses every replica list that
    /// names the broker.
    pub fn all_cordoned(&self) -> bool {
        !self.dirs().is_empty() && self.dirs().iter().all(|dir| dir.cordoned == Some(true))
    }

    /// Returns whether the broker runs Kafka 4.3 or later. Only those releases report whether a log
    /// directory is cordoned (KIP-1066).
    pub fn is_kafka_4_3_or_later(&self) -> bool {
        self.dirs().iter().any(|dir| dir.cordoned.is_some())
    }

    /// Returns the size of the broker's replica on disk. `None` if the broker has not reported one.
    pub fn replica_bytes(&self, partition: &PartitionId) -> Option<u64> {
        self.reading.replica_bytes.get(partition).copied()
    }

    /// Returns the size of each replica.
    pub fn replica_sizes(&self) -> BrokerValues<u64> {
        Arc::new(
            self.reading
                .replica_bytes
                .iter()
                .map(|(id, bytes)| (*id, *bytes))
                .collect(),
        )
    }

    /// Returns the size of all replicas of the broker. Other files on its volumes do not count.
    pub fn total_replica_bytes(&self) -> u64 {
        self.reading
            .replica_bytes
            .values()
            .fold(0, |sum, bytes| u64::saturating_add(sum, *bytes))
    }

    /// Returns the growth of each replica in bytes per second. Empty before the second reading.
    pub fn rates(&self) -> BrokerValues<u64> {
        self.bytes_per_s.clone().unwrap_or_default()
    }

    /// Returns the growth of a replica in bytes per second.
    pub fn rate(&self, partition: &PartitionId) -> Option<u64> {
        let rates = self.bytes_per_s.as_ref()?;
        let position = rates.binary_search_by_key(partition, |(id, _)| *id).ok()?;
        rates.get(position).map(|(_, rate)| *rate)
    }

    /// Like [`Self::rate`], but 0 for an idle replica. `None` if the growth is not measured yet.
    pub fn measured_rate(&self, partition: &PartitionId) -> Option<u64> {
        let is_measured =
            self.replica_bytes(partition).is_some() && !self.unmeasured.contains(partition);
        is_measured.then(|| self.rate(partition).unwrap_or(0))
    }

    /// Returns whether the rates are known, and come from a reading at this time or later.
    pub fn has_rates_since(&self, oldest: Timestamp) -> bool {
        self.bytes_per_s.is_some() && self.reading.sent_at >= oldest
    }

    /// Returns the growth of all partitions that `broker` leads, in bytes per second. `None` before
    /// the second reading.
    pub(super) fn led_growth_bytes_per_s(
        &self,
        broker: BrokerId,
        metadata: &ClusterMetadata,
    ) -> Option<u64> {
        let rates = self.bytes_per_s.as_ref()?;
        Some(
            rates
                .iter()
                .filter(|(id, _)| is_led_by(id, broker, metadata))
                .fold(0, |sum, (_, rate)| sum.saturating_add(*rate)),
        )
    }
}
