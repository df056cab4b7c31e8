//! Remembers which partitions got a new leader while their `acks=all` writes waited for a follower.
//! Answers and alerts do not say that these writes work until a reading shows it.

use std::collections::BTreeSet;

use super::Readings;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{OffsetsReading, WAIT_SEEN_AGAIN_WITHIN};
use tanist_model::kafka::metadata::ClusterMetadata;

impl Readings {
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

    /// Forgets the remembered election of each partition whose high watermark has moved since.
    pub(super) fn note_progress(&mut self, reading: &OffsetsReading) {
        self.elected_while_waiting.retain(|id, (before, _)| {
            let now = reading.high_watermarks.get(id);
            now.is_none_or(|now| now <= before)
        });
    }
}
