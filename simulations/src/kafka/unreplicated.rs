//! Tracks records that only the leader has acknowledged (`acks=1`), and counts those that are lost
//! in a failover.
//!
//! Lost records below the high watermark are not counted here. Only an unclean election loses them,
//! and consumers and writes with `acks=all` show it.

use std::time::Duration;

use super::log::Log;
use super::replication::whole_records;
use super::state::{Partition, PartitionIndex, Replica, UnreplicatedRange};
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use tanist_model::basics::time::Timestamp;

/// The `acks=1` records that one election has deleted.
#[derive(Debug, Clone)]
pub(crate) struct Truncation {
    pub(crate) partition: PartitionId,
    pub(crate) new_leader: BrokerId,
    pub(crate) new_epoch: LeaderEpoch,
    ranges: Vec<UnreplicatedRange>,
}

impl Truncation {
    /// Returns how many of the records had arrived by this time.
    pub(crate) fn records_until(&self, time: Timestamp) -> u64 {
        self.ranges
            .iter()
            .map(|range| {
                let later = range.records_in(range.written_until.since(time));
                (range.to - range.from).saturating_sub(later)
            })
            .sum()
    }

    /// Returns when the first of the records arrived.
    pub(crate) fn began_at(&self) -> Timestamp {
        let began = self.ranges.iter().map(|range| {
            let per_s = u64::from(range.rate.acks_one_per_s).max(1);
            let span = Duration::from_micros((range.to - range.from) * 1_000_000 / per_s);
            range.written_until.minus(span)
        });
        began.min().unwrap_or_default()
    }

    /// Returns the partition's highest traffic while the records arrived, with any `acks`.
    pub(crate) fn records_per_s(&self) -> u64 {
        self.ranges
            .iter()
            .map(|range| u64::from(range.rate.acks_all_per_s + range.rate.acks_one_per_s))
            .max()
            .unwrap_or(0)
    }
}

impl UnreplicatedRange {
    fn records_in(&self, span: Duration) -> u64 {
        whole_records(&mut 0, self.rate.acks_one_per_s, span)
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        let without_pause = self.records_in(next.written_until.since(self.written_until));
        self.epoch == next.epoch
            && self.to == next.from
            && self.rate == next.rate
            && next.to - next.from >= without_pause
    }
}

impl Kafka {
    /// Notes that a leader has acknowledged the last `records` records of its log before its
    /// followers had them.
    pub(super) fn add_unreplicated(&mut self, index: PartitionIndex, id: BrokerId, records: u64) {
        let Some(partition) = self.partitions.get_mut(index.0) else {
            return;
        };
        let Some(replica) = partition.replica(id) else {
            return;
        };
        if records == 0 {
            return;
        }
        let Some(leading) = replica.leader_state.as_ref() else {
            return;
        };

        let epoch = leading.epoch;
        let to = replica.log.end();
        let newer = |other: &Replica| {
            other
                .leader_state
                .as_ref()
                .is_some_and(|leading| epoch < leading.epoch)
        };
        if partition.replicas.iter().any(newer) {
            // Another broker already leads in a newer epoch. The old leader will drop these records
            // once it hears of that.
            self.lost_unreplicated = self.lost_unreplicated.saturating_add(records);
            return;
        }

        let range = UnreplicatedRange {
            leader: id,
            epoch,
            from: to.saturating_sub(records),
            to,
            rate: partition.write_rate,
            written_until: self.now,
        };
        match partition.unreplicated.last_mut() {
            Some(last) if last.is_continued_by(&range) => {
                last.to = to;
                last.written_until = self.now;
            }
            _ => partition.unreplicated.push(range),
        }
    }

    /// Lets a replaced leader that does not know of the election acknowledge the `acks=1` records
    /// of this span. They count as lost, because it deletes them when it learns of the election.
    pub(super) fn acknowledge_after_election(
        &mut self,
        index: PartitionIndex,
        old_leader: BrokerId,
        span: Duration,
    ) {
        let Some(partition) = self.partitions.get_mut(index.0) else {
            return;
        };

        // Work on a copy of the leftover fraction of a record. The stored one is advanced with the
        // new leader's writes.
        let mut carried = partition.partial_records.1;
        let records = whole_records(&mut carried, partition.write_rate.acks_one_per_s, span);
        if let Some(replica) = partition.replica_mut(old_leader) {
            replica.log.append(records);
        }
        partition.acknowledged_after_election += records;
        self.lost_unreplicated = self.lost_unreplicated.saturating_add(records);
    }

    /// Counts unreplicated records that are missing from the new leader's log.
    pub(super) fn count_lost_unreplicated(
        &mut self,
        index: PartitionIndex,
        epoch: LeaderEpoch,
        log: &Log,
    ) {
        let newest = |partition: &&mut Partition| partition.state.leader_epoch == epoch;
        let Some(partition) = self.partitions.get_mut(index.0).filter(newest) else {
            return;
        };

        let mut deleted = Vec::new();
        for range in &mut partition.unreplicated {
            let kept = log
                .epoch_end(range.epoch)
                .map_or(range.from, |end| end.clamp(range.from, range.to));
            self.lost_unreplicated = self
                .lost_unreplicated
                .saturating_add(range.to.saturating_sub(kept));

            let replicated = partition
                .replicas
                .iter()
                .filter(|replica| replica.broker != range.leader)
                .filter_map(|follower| follower.log.epoch_end(range.epoch))
                .max()
                .map_or(0, |end| end.min(range.to).saturating_sub(kept));
            partition.lost_although_replicated = partition
                .lost_although_replicated
                .saturating_add(replicated);
            if kept < range.to {
                deleted.push(UnreplicatedRange {
                    from: kept,
                    ..*range
                });
            }
            range.to = kept;
        }

        if let Some(new_leader) = partition.state.leader
            && !deleted.is_empty()
        {
            self.truncations.push(Truncation {
                partition: partition.id,
                new_leader,
                new_epoch: epoch,
                ranges: deleted,
            });
        }
        partition.unreplicated.retain(|range| range.from < range.to);
    }

    /// Lets a leader that is about to be killed acknowledge its last records, which no follower
    /// will get.
    pub(super) fn acknowledge_last_records(&mut self, id: BrokerId) {
        for index in self.hosted(id) {
            let per_s = self
                .partition(index)
                .map_or(0, |partition| partition.write_rate.acks_one_per_s);
            let records = whole_records(&mut 0, per_s, timing::UNREPLICATED_BEFORE_KILL);
            if records == 0 {
                continue;
            }

            self.append_writes_until_now(index);
            let serving = self
                .partition(index)
                .and_then(|partition| self.writable_leader(partition));
            if serving.is_none_or(|(leader, _)| leader != id) {
                continue;
            }
            if let Some(replica) = self.replica_mut(index, id) {
                replica.log.append(records);
            }

            self.add_unreplicated(index, id, records);
        }
    }
}

impl Partition {
    pub(super) fn advance_high_watermark(&mut self, leader: BrokerId, end: u64) {
        if let Some(replica) = self.replica_mut(leader) {
            replica.high_watermark = replica.high_watermark.max(end);
        }
        self.forget_replicated(leader);
    }

    /// Forgets the records below the leader's high watermark: the whole ISR has them.
    pub(super) fn forget_replicated(&mut self, leader: BrokerId) {
        if self.unreplicated.is_empty() {
            return;
        }

        let Some(replica) = self
            .replicas
            .iter()
            .find(|replica| replica.broker == leader)
        else {
            return;
        };

        let has = |range: &UnreplicatedRange| {
            replica.log.epoch_at(range.to.saturating_sub(1)) == Some(range.epoch)
        };
        self.unreplicated
            .retain(|range| replica.high_watermark < range.to || !has(range));
    }
}
