//! Notices that a new leader lacks acknowledged records: after an unclean election, or if its disk
//! was empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{BrokerLogEnds, is_led_by};
use crate::decide::timing::READING_GAP_MIN;
use tanist_model::ids::{BrokerId, Offset, PartitionId};
use tanist_model::lost_records::LostRecords;
use tanist_model::observation::OffsetsReading;
use tanist_model::time::Timestamp;
use tanist_model::topology::Topology;

/// The high watermarks that each leader returned last. All records below them are on every in-sync
/// replica.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Acknowledged(BTreeMap<BrokerId, HighWatermarks>);

#[derive(Debug, Clone, PartialEq, Default)]
struct HighWatermarks {
    read_at: Option<Timestamp>,
    offsets: Arc<BTreeMap<PartitionId, Offset>>,
}

/// The high watermark of one partition, as a leader returned it.
#[derive(Debug)]
struct HighWatermark {
    read_at: Timestamp,
    leader: BrokerId,
    offset: Offset,
}

impl Acknowledged {
    /// Stores a reading of a leader, and returns what its partitions have lost.
    ///
    /// `log_ends` are those that the broker had before this reading. They show what a new leader
    /// lacked, even if producers have sent many records since. They count only if the old leader
    /// did not answer any more, because otherwise the new one may have copied the records in the
    /// meantime.
    pub(super) fn note(
        &mut self,
        reading: &OffsetsReading,
        log_ends: &BrokerLogEnds,
        topology: &Topology,
    ) -> Vec<(PartitionId, LostRecords)> {
        let new_leader = reading.broker;
        let known = self.0.get(&new_leader).cloned().unwrap_or_default();
        if known
            .read_at
            .is_some_and(|read_at| reading.sent_at <= read_at)
        {
            return Vec::new();
        }

        let mut taken_over = BTreeSet::new();
        let mut lost = Vec::new();
        for id in reading.high_watermarks.keys() {
            if !is_led_by(id, new_leader, topology) {
                continue;
            }

            let mut last = known.reading_of(id, new_leader);
            if last.is_none() {
                taken_over.insert(*id);
                last = self.newest_reading_of(id);
            }

            if let Some(last) = last
                && let Some(loss) = lost_since(&last, id, reading, log_ends)
            {
                lost.push((*id, loss));
            }
        }

        self.forget(&taken_over);
        self.0.insert(new_leader, known.updated(reading, topology));
        lost
    }

    /// Returns the newest high watermark that any leader has returned for a partition.
    fn newest_reading_of(&self, id: &PartitionId) -> Option<HighWatermark> {
        self.0
            .iter()
            .filter_map(|(leader, own)| own.reading_of(id, *leader))
            .max_by_key(|watermark| (watermark.read_at, watermark.leader))
    }

    /// Forgets what earlier leaders have returned for these partitions.
    fn forget(&mut self, partitions: &BTreeSet<PartitionId>) {
        for own in self.0.values_mut() {
            if partitions.iter().any(|id| own.offsets.contains_key(id)) {
                Arc::make_mut(&mut own.offsets).retain(|id, _| !partitions.contains(id));
            }
        }
    }
}

impl HighWatermarks {
    fn reading_of(&self, id: &PartitionId, leader: BrokerId) -> Option<HighWatermark> {
        Some(HighWatermark {
            read_at: self.read_at?,
            leader,
            offset: *self.offsets.get(id)?,
        })
    }

    /// Returns the high watermarks after a new reading. A partition without a leader keeps its old
    /// one, because it may get a leader that lacks records.
    fn updated(&self, reading: &OffsetsReading, topology: &Topology) -> Self {
        let mut offsets = reading.high_watermarks.clone();
        for (id, offset) in self.offsets.iter() {
            if let Some(partition) = topology.partitions.get(id)
                && partition.leader.is_none()
            {
                offsets.entry(*id).or_insert(*offset);
            }
        }

        Self {
            read_at: Some(reading.sent_at),
            offsets: Arc::new(offsets),
        }
    }
}

/// Returns the records below the `last` high watermark that the broker of `reading` lacks, if any.
fn lost_since(
    last: &HighWatermark,
    id: &PartitionId,
    reading: &OffsetsReading,
    log_ends: &BrokerLogEnds,
) -> Option<LostRecords> {
    let end = lowest_end_after(last.read_at, id, reading, log_ends)?;
    let records = last.offset.0.saturating_sub(end.0);

    (records > 0).then_some(LostRecords {
        records,
        old_leader: last.leader,
        new_leader: reading.broker,
        noticed_at: reading.sent_at,
    })
}

/// Returns the lowest log end that a replica had after `read_at`, in this reading or the one
/// before.
fn lowest_end_after(
    read_at: Timestamp,
    id: &PartitionId,
    reading: &OffsetsReading,
    log_ends: &BrokerLogEnds,
) -> Option<Offset> {
    let end_now = if reading.sent_at > read_at {
        reading.log_ends.get(id).map(|end| end.offset)
    } else {
        None
    };
    let end_before = log_ends
        .get(id)
        .filter(|(_, at)| *at >= read_at.plus(READING_GAP_MIN))
        .map(|(end, _)| end.offset);

    end_now.into_iter().chain(end_before).min()
}
