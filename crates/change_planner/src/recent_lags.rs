//! Keeps a broker that has just lagged from being elected at the end of a reassignment.
//!
//! A replica lacks nothing when it joins the ISR, however slow its broker is, so the guard would let
//! it lead. A partition that gets records therefore waits while its planned leader has lagged in any
//! partition a moment ago.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_failover::plan::write_rate;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::LogTime;
use tanist_model::change::plan::ReplicaChange;
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::snapshot::Snapshot;

/// How long a lag counts after it was seen. By then, a broker that is still slow lags again.
const COUNTS_FOR: Duration = Duration::from_secs(10);

/// For each broker that has lagged beyond the guard's limit: when it last did, and by how many
/// records.
#[derive(Debug, Clone, Default)]
pub struct RecentLags(BTreeMap<BrokerId, (LogTime, u64)>);

impl RecentLags {
    pub fn update(&mut self, snapshot: &Snapshot) {
        let now = snapshot.taken_at;
        self.0.retain(|_, (at, _)| now.since(*at) < COUNTS_FOR);

        for broker in snapshot.missing_records.brokers() {
            let all = snapshot.missing_records.broker_values(broker);
            let lags = all
                .filter(|missing| missing.lags_beyond_limit())
                .map(|missing| missing.lag_records);
            if let Some(records) = lags.reduce(u64::saturating_add) {
                self.0.insert(broker, (now, records));
            }
        }
    }

    /// Returns those of these elections that need not wait. If all must wait, returns for whom.
    pub fn ready(
        &self,
        mut partitions: Vec<ReplicaChange>,
        snapshot: &Snapshot,
    ) -> Result<Vec<ReplicaChange>, BlockingFollowers> {
        let mut awaited = BTreeMap::new();
        partitions.retain(|moved| {
            let partition = snapshot.metadata.partitions.get(&moved.partition);
            let leader = partition.and_then(|partition| partition.leader);
            let planned = moved.to.first().filter(|planned| {
                leader != Some(**planned) && write_rate(&moved.partition, leader, snapshot) > 0
            });
            let lagging = planned.and_then(|planned| self.0.get_key_value(planned));
            awaited.extend(lagging.map(|(planned, (_, records))| (*planned, *records)));
            lagging.is_none()
        });
        if !partitions.is_empty() {
            return Ok(partitions);
        }

        Err(BlockingFollowers {
            cause: ElectionObstacle::MissingRecords,
            records: awaited.values().copied().reduce(u64::saturating_add),
            brokers: awaited.into_keys().collect(),
        })
    }
}
