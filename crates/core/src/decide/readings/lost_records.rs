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
                last = self
                    .0
                    .iter()
                    .filter_map(|(leader, own)| own.reading_of(id, *leader))
                    .max();
            }
            let Some((read_at, old_leader, acknowledged)) = last else {
                continue;
            };

            let end = lowest_end_after(read_at, id, reading, log_ends);
            let records = end.map_or(0, |end| acknowledged.0.saturating_sub(end.0));
            if records > 0 {
                lost.push((
                    *id,
                    LostRecords {
                        records,
                        old_leader,
                        new_leader,
                        noticed_at: reading.sent_at,
                    },
                ));
            }
        }

        for own in self.0.values_mut() {
            if taken_over.iter().any(|id| own.offsets.contains_key(id)) {
                Arc::make_mut(&mut own.offsets).retain(|id, _| !taken_over.contains(id));
            }
        }

        // A partition without a leader may get one that lacks records.
        let mut offsets = reading.high_watermarks.clone();
        for (id, offset) in known.offsets.iter() {
            if let Some(partition) = topology.partitions.get(id)
                && partition.leader.is_none()
            {
                offsets.entry(*id).or_insert(*offset);
            }
        }

        self.0.insert(
            new_leader,
            HighWatermarks {
                read_at: Some(reading.sent_at),
                offsets: Arc::new(offsets),
            },
        );
        lost
    }
}

impl HighWatermarks {
    /// Returns the high watermark of a partition. The time comes first, so the newest reading of
    /// several leaders is the greatest.
    fn reading_of(
        &self,
        id: &PartitionId,
        leader: BrokerId,
    ) -> Option<(Timestamp, BrokerId, Offset)> {
        Some((self.read_at?, leader, *self.offsets.get(id)?))
    }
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
