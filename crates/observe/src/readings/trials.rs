//! Follows the remedies that Tanist has tried for stuck partitions, until they are seen to have
//! helped.
//!
//! The remedies come from the replicated state, so they outlast restarts and changes of the trio
//! leader. Each node judges their result by its own readings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::OffsetsReading;
use tanist_model::failover::replication::{StuckRemedy, TriedRemedy};
use tanist_model::kafka::metadata::ClusterMetadata;

/// The partitions for which the replicated state has a remedy. The fields are in an `Arc`, so that
/// cloning the readings costs little.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Trials {
    remedies: Arc<Vec<(BrokerId, TriedRemedy)>>,
    partitions: Arc<BTreeMap<PartitionId, Trial>>,
}

/// What Tanist has tried for one partition since its writes last worked.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Trial {
    /// The follower that it has taken out of the ISR.
    pub(super) taken_out: Option<BrokerId>,
    /// A follower that it had taken out, and that has joined the ISR again. That one fetches.
    pub(super) rejoined: Option<BrokerId>,
    /// The leader that it has replaced.
    pub(super) replaced: Option<BrokerId>,
    /// When this node learned of the newest remedy.
    pub(crate) began_at: Timestamp,
    /// The leader epoch that the newest remedy has ended.
    leader_epoch: Option<LeaderEpoch>,
    /// The first high watermark that was read in a later epoch.
    high_watermark: Option<Offset>,
    is_over: bool,
}

impl Trials {
    /// Returns `None` if Tanist has tried nothing for the partition, or its writes have worked since.
    pub(super) fn open(&self, id: &PartitionId) -> Option<Trial> {
        self.partitions
            .get(id)
            .copied()
            .filter(|trial| !trial.is_over)
    }

    /// Returns the partitions whose remedy has no result yet.
    pub(crate) fn all_open(&self) -> impl Iterator<Item = (PartitionId, Trial)> {
        self.partitions
            .iter()
            .filter(|(_, trial)| !trial.is_over)
            .map(|(id, trial)| (*id, *trial))
    }

    /// Begins a trial for each new remedy, and forgets those that the replicated state has dropped.
    pub(crate) fn note_remedies<'a>(
        &mut self,
        now: Timestamp,
        tried: impl Iterator<Item = (BrokerId, &'a TriedRemedy)>,
    ) {
        // This runs on each tick, and the list is almost always empty.
        let remedies: Vec<_> = tried
            .map(|(broker, remedy)| (broker, remedy.clone()))
            .collect();
        if remedies == *self.remedies {
            return;
        }

        let mut oldest_first: Vec<_> = remedies.iter().collect();
        oldest_first.sort_by_key(|(_, tried)| tried.leader_epoch);

        let mut partitions = BTreeMap::new();
        for (broker, tried) in oldest_first {
            for id in tried.partitions.iter() {
                let known = self.partitions.get(&id).copied().unwrap_or_default();
                partitions
                    .entry(id)
                    .or_insert(known)
                    .add(*broker, tried, now);
            }
        }

        self.remedies = Arc::new(remedies);
        self.partitions = Arc::new(partitions);
    }

    /// Forgets that a follower was taken out of an ISR if it has joined again, for which it must have
    /// fetched from the leader.
    pub(super) fn note_rejoined(&mut self, metadata: &ClusterMetadata) {
        if self.all_open().all(|(_, trial)| trial.taken_out.is_none()) {
            return;
        }

        for (id, trial) in Arc::make_mut(&mut self.partitions) {
            if let Some(follower) = trial.taken_out
                && let Some(partition) = metadata.partitions.get(id)
                && trial.is_before(partition.leader_epoch)
                && partition.isr.contains(&follower)
            {
                trial.rejoined = trial.taken_out.take();
            }
        }
    }

    /// Ends the trials of the partitions whose high watermark has moved. A trial also ends if no
    /// write waits after `idle_after`, because a later wait then has a cause of its own.
    pub(super) fn note_reading(&mut self, reading: &OffsetsReading, idle_after: Duration) {
        if self.all_open().next().is_none() {
            return;
        }

        for (id, trial) in Arc::make_mut(&mut self.partitions) {
            let (Some(&high_watermark), Some(end)) = (
                reading.high_watermarks.get(id),
                reading.log_end_offsets.get(id),
            ) else {
                continue;
            };
            if end
                .leader_epoch
                .is_some_and(|epoch| !trial.is_before(epoch))
            {
                continue;
            }

            let first = *trial.high_watermark.get_or_insert(high_watermark);
            let is_idle =
                end.offset <= high_watermark && reading.sent_at.since(trial.began_at) >= idle_after;
            trial.is_over |= high_watermark > first || is_idle;
        }
    }
}

impl Trial {
    /// Returns whether a remedy is still in force. A removal is not once its follower has joined again.
    pub(crate) fn awaits_result(&self) -> bool {
        self.taken_out.is_some() || self.replaced.is_some()
    }

    /// Returns the replaced leader, unless it has fetched since.
    pub(super) fn suspected_old_leader(&self) -> Option<BrokerId> {
        self.replaced.filter(|old| self.rejoined != Some(*old))
    }

    /// Returns whether all remedies of this trial came before this leader epoch.
    fn is_before(&self, epoch: LeaderEpoch) -> bool {
        self.leader_epoch.is_none_or(|own| own < epoch)
    }

    /// Adds a remedy that was applied to `broker`, unless it is known already.
    fn add(&mut self, broker: BrokerId, tried: &TriedRemedy, now: Timestamp) {
        if !self.is_before(tried.leader_epoch) {
            return;
        }
        if self.is_over {
            *self = Self::default();
        }

        match tried.remedy {
            StuckRemedy::RemoveFromIsr(_) => self.taken_out = Some(broker),
            StuckRemedy::Elect(_) => self.replaced = Some(broker),
        }
        self.began_at = now;
        self.leader_epoch = Some(tried.leader_epoch);
        self.high_watermark = None;
    }
}
