//! Lists the stuck partitions with their remedies, and remembers which partitions got a new leader
//! while their `acks=all` writes waited for a follower.
//!
//! `fetching.rs` decides when a partition is stuck, and which remedies can let its writes continue.

use std::collections::{BTreeMap, BTreeSet};

use super::Readings;
use tanist_failover::timing::STOPPED_AFTER;
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    LOG_END_OFFSET_INTERVAL, OffsetsReading, WAIT_SEEN_AGAIN_WITHIN,
};
use tanist_model::failover::replication::StuckRemedy;
use tanist_model::kafka::metadata::ClusterMetadata;

impl Readings {
    /// Returns the remedies for each stuck partition, and for the other partitions of its leader
    /// whose writes are probably queued behind it.
    ///
    /// While one request of a producer waits, the broker reads no further request from it. So the
    /// leader's other partitions look idle, and would become stuck one after the other, 15 s each.
    /// They are included if they have the same stalled followers, and these have fetched nothing
    /// from them since the stall began.
    pub(crate) fn remedies_by_partition(&self) -> BTreeMap<PartitionId, Vec<StuckRemedy>> {
        let mut all = BTreeMap::new();
        let mut serving_leaders = BTreeSet::new();
        let mut stalled_since = BTreeMap::new();
        for (waiting, remedies) in self.stuck_partitions() {
            if !remedies.is_empty() {
                for follower in &waiting.followers {
                    stalled_since.insert((waiting.partition.leader, *follower), waiting.since);
                }
            }
            if waiting.others_fetch {
                serving_leaders.insert(waiting.partition.leader);
            }
            all.insert(waiting.id, remedies);
        }

        let Some(metadata) = self.metadata() else {
            return all;
        };
        if stalled_since.is_empty() {
            return all;
        }

        for (id, partition) in &metadata.partitions {
            let followers: Vec<BrokerId> = partition
                .isr
                .iter()
                .copied()
                .filter(|follower| {
                    let since = stalled_since.get(&(partition.leader, *follower));
                    since.is_some_and(|since| self.has_stood_still(*follower, id, *since))
                })
                .collect();
            if !followers.is_empty()
                && partition
                    .leader
                    .is_some_and(|leader| self.has_stood_still_briefly(leader, id))
            {
                let others_fetch = serving_leaders.contains(&partition.leader);
                all.entry(*id)
                    .or_insert_with(|| self.remedies(id, partition, &followers, others_fetch));
            }
        }
        all
    }

    /// Returns whether a log has not grown since the first reading after this time.
    fn has_stood_still(&self, broker: BrokerId, id: &PartitionId, since: Timestamp) -> bool {
        self.log_end_offsets
            .get(&broker)
            .is_some_and(|own| own.has_stood_still_since(id, since.plus(LOG_END_OFFSET_INTERVAL)))
    }

    /// Returns whether the leader's log has not grown for `STOPPED_AFTER`. If it still grows, its
    /// producers use acks=1, and do not wait for any follower.
    fn has_stood_still_briefly(&self, leader: BrokerId, id: &PartitionId) -> bool {
        let still_for = self
            .log_end_offsets
            .get(&leader)
            .and_then(|own| own.still_for(id));
        still_for.is_some_and(|still_for| still_for >= STOPPED_AFTER)
    }

    /// Remembers the stuck partitions that have another leader in this new metadata.
    ///
    /// Tanist elects a new leader for a stuck partition only once. Each election restarts the timer
    /// after which Kafka drops a stalled follower from the ISR, so repeated elections could keep
    /// the partition from ever working.
    pub(super) fn note_elections(&mut self, new: &ClusterMetadata) {
        let mut elected = Vec::new();
        for (waiting, _) in self.stuck_partitions() {
            if let Some(now) = new.partitions.get(&waiting.id)
                && now.leader != waiting.partition.leader
            {
                elected.push((waiting.id, waiting.high_watermark));
            }
        }

        self.elected_while_stuck.extend(elected);
        self.elected_while_stuck
            .retain(|id, _| new.partitions.contains_key(id));
    }

    /// Remembers the partitions whose `acks=all` writes waited for a follower, and that have
    /// another leader in the metadata `new`. The writes may still wait under the new leader. But
    /// Tanist forgets the old leader's offsets, and needs new readings to see that.
    ///
    /// A partition is left out if its old leader has left the ISR, as after a crash. The reason why
    /// its writes waited is then gone.
    pub(super) fn note_inherited_waits(&mut self, new: &ClusterMetadata, read_at: Timestamp) {
        let mut elected = Vec::new();
        for waiting in self.partitions_that_wait() {
            if let Some(now) = new.partitions.get(&waiting.id)
                && now.leader != Some(waiting.leader)
                && now.isr.contains(&waiting.leader)
            {
                elected.push((waiting.id, (waiting.high_watermark, read_at)));
            }
        }

        self.elected_while_waiting.extend(elected);
        self.elected_while_waiting
            .retain(|_, (_, elected_at)| read_at.since(*elected_at) < WAIT_SEEN_AGAIN_WITHIN);
    }

    /// Returns the brokers that have just become the leader of a partition whose `acks=all` writes
    /// waited for a follower. A broker is no longer returned once a reading shows that the high
    /// watermark has moved.
    pub fn leaders_of_inherited_waits(&self, now: Timestamp) -> BTreeSet<BrokerId> {
        self.elected_while_waiting
            .iter()
            .filter(|(_, (_, elected_at))| now.since(*elected_at) < WAIT_SEEN_AGAIN_WITHIN)
            .filter_map(|(id, _)| self.metadata()?.partitions.get(id)?.leader)
            .collect()
    }

    /// Forgets the remembered election of each partition whose high watermark has moved since. If
    /// the partition gets stuck again, Tanist may then elect another leader.
    pub(super) fn note_progress(&mut self, reading: &OffsetsReading) {
        let has_moved = |id: &PartitionId, before: Offset| {
            reading
                .high_watermarks
                .get(id)
                .is_some_and(|now| *now > before)
        };

        self.elected_while_stuck
            .retain(|id, before| !has_moved(id, *before));
        self.elected_while_waiting
            .retain(|id, (before, _)| !has_moved(id, *before));
    }
}
