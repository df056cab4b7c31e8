//! Compares the logs of a partition's surviving replicas.

use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, LogEndOffset};
use tanist_model::failover::plan::LogEndOffsetsAge;
use tanist_model::kafka::metadata::Partition;

/// The logs of healthy followers differ by what one fetch brings: up to `NOISE_MS` of the
/// partition's traffic, or a batch of `NOISE_RECORDS_MIN` records. A larger difference counts as
/// lag, even if it is a single batch. Such a batch is in flight too rarely to unbalance the
/// leaders, and its records are worth keeping. `tanist-lab bench-noise` measures this.
const NOISE_MS: u64 = 100;
const NOISE_RECORDS_MIN: u64 = 100;

/// Log end offsets from the regular readings must differ by more than this before a follower counts
/// as lagging. They can be read [`LOG_END_OFFSET_INTERVAL`] apart, and the traffic may have risen
/// since it was measured.
const OLD_NOISE_RECORDS_MIN: u64 = 10_000;

/// What is known about the end of one replica's log.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaEnds {
    pub broker: BrokerId,
    /// From the regular readings.
    pub regular: Option<LogEndOffset>,
    /// From the read after the leader's failure.
    pub fresh: Option<LogEndOffset>,
}

impl ReplicaEnds {
    /// Returns the fresh log end offset, or else the regular one.
    pub fn best_known(&self) -> Option<LogEndOffset> {
        self.fresh.or(self.regular)
    }

    /// Returns this replica's log end offset, for a comparison of fresh or of old offsets, as `age`
    /// says. Returns `None` if there is none from the partition's present leader epoch, because a
    /// log of an older epoch may have diverged.
    pub fn offset(&self, age: LogEndOffsetsAge, partition: &Partition) -> Option<u64> {
        let fresh = comparable_offset(self.fresh, partition);
        match age {
            LogEndOffsetsAge::Fresh => fresh,
            LogEndOffsetsAge::Old => comparable_offset(self.regular, partition).or(fresh),
        }
    }
}

/// Returns the offset if it is from the partition's present leader epoch, or if its epoch is
/// unknown.
fn comparable_offset(end: Option<LogEndOffset>, partition: &Partition) -> Option<u64> {
    let end = end?;
    let is_current = end
        .leader_epoch
        .is_none_or(|epoch| epoch == partition.leader_epoch);
    is_current.then_some(end.offset.0)
}

/// Returns by how many records the log end offsets of two healthy followers can differ.
pub fn noise_records(age: LogEndOffsetsAge, records_per_s: u64) -> u64 {
    match age {
        LogEndOffsetsAge::Fresh => {
            (records_per_s.saturating_mul(NOISE_MS) / 1000).max(NOISE_RECORDS_MIN)
        }
        LogEndOffsetsAge::Old => records_per_s
            .saturating_mul(LOG_END_OFFSET_INTERVAL.as_secs())
            .max(OLD_NOISE_RECORDS_MIN),
    }
}

/// Returns whether these eligible replicas are compared by their fresh log end offsets, which were
/// read after the failure, or by the old ones from the regular readings.
///
/// Fresh offsets are used only if every replica has one. Otherwise, a follower would seem to lag
/// only because its response is late. They are also not used if the logs have grown since they were
/// read. That happens if the leader still runs, and the plan waits for an approval.
pub(super) fn usable_age<'a>(
    eligible: impl Iterator<Item = &'a ReplicaEnds> + Clone,
    partition: &Partition,
    records_per_s: u64,
) -> LogEndOffsetsAge {
    if eligible.clone().any(|ends| ends.fresh.is_none()) {
        return LogEndOffsetsAge::Old;
    }

    let at_failure = longest(eligible.clone(), LogEndOffsetsAge::Fresh, partition);
    let grown_by = longest(eligible, LogEndOffsetsAge::Old, partition).saturating_sub(at_failure);
    if grown_by > noise_records(LogEndOffsetsAge::Fresh, records_per_s) {
        LogEndOffsetsAge::Old
    } else {
        LogEndOffsetsAge::Fresh
    }
}

/// Returns the end of the longest log, or 0 if none can be compared.
pub(super) fn longest<'a>(
    replicas: impl Iterator<Item = &'a ReplicaEnds>,
    age: LogEndOffsetsAge,
    partition: &Partition,
) -> u64 {
    replicas
        .filter_map(|ends| ends.offset(age, partition))
        .max()
        .unwrap_or(0)
}
