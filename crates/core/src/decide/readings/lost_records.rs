//! Notices that a new leader lacks acknowledged records: after an unclean election, or if its disk
//! was empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::BrokerLogEnds;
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
        if Some(reading.sent_at) <= known.read_at {
            return Vec::new();
        }

        let mut taken_over = BTreeSet::new();
        let mut lost = Vec::new();
        let leads = |id: &PartitionId| {
            topology
                .partitions
                .get(id)
                .is_some_and(|partition| partition.leader == Some(new_leader))
        };
        for id in reading.high_watermarks.keys().filter(|id| leads(id)) {
            let last_of = |(broker, of): (&BrokerId, &HighWatermarks)| {
                Some((of.read_at?, *broker, *of.offsets.get(id)?))
            };
            let Some((read_at, old_leader, acknowledged)) =
                last_of((&new_leader, &known)).or_else(|| {
                    taken_over.insert(*id);
                    self.0.iter().filter_map(last_of).max()
                })
            else {
                continue;
            };

            let end_now = reading
                .log_ends
                .get(id)
                .filter(|_| read_at < reading.sent_at)
                .map(|end| end.offset);
            let end_before = log_ends
                .get(id)
                .filter(|(_, at)| read_at.plus(READING_GAP_MIN) <= *at);
            let end = end_now
                .into_iter()
                .chain(end_before.map(|(end, _)| end.offset))
                .min();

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

        for own in self
            .0
            .values_mut()
            .filter(|own| taken_over.iter().any(|id| own.offsets.contains_key(id)))
        {
            Arc::make_mut(&mut own.offsets).retain(|id, _| !taken_over.contains(id));
        }

        // A partition without a leader may get one that lacks records.
        let has_no_leader = |id: &PartitionId| {
            topology
                .partitions
                .get(id)
                .is_some_and(|partition| partition.leader.is_none())
        };
        let mut offsets = reading.high_watermarks.clone();
        for (id, offset) in known.offsets.iter().filter(|(id, _)| has_no_leader(id)) {
            offsets.entry(*id).or_insert(*offset);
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
