//! Notices that a new leader lacks acknowledged records: after an unclean election, or if its disk
//! was empty.
//!
//! New records take the offsets of lost ones, so the log end offset soon hides a loss. Tanist
//! therefore asks the new leader where the old leader's epoch ends in its log, which does not
//! change (KIP-101). After a clean election, that offset is never below a high watermark of the old
//! epoch.

use std::collections::BTreeMap;
use std::sync::Arc;

use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::OffsetsReading;
use tanist_model::kafka::lost_records::{
    EpochEndsReading, EpochQuery, LeaderEpochEnd, LostRecords,
};
use tanist_model::kafka::metadata::ClusterMetadata;

/// For how many earlier leader epochs of a partition the end offset is remembered. This covers the
/// case that its replicas fail one after the other. If a new leader's log diverged more elections
/// ago, Tanist underestimates the lost records.
const EPOCH_ENDS_MAX: usize = 4;

/// The offset up to which each partition's leaders have acknowledged records. The maps are in an
/// `Arc`, so that cloning the readings costs little.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Acknowledged {
    newest: Arc<BTreeMap<PartitionId, AcknowledgedLog>>,
    /// The logs of former leaders that have not been compared with the new leader's log yet. An
    /// entry stays until the new leader has reported where the old epoch ends.
    unchecked: Arc<BTreeMap<PartitionId, AcknowledgedLog>>,
}

/// The log of one leader in one epoch.
#[derive(Debug, Clone, PartialEq)]
struct AcknowledgedLog {
    leader: BrokerId,
    epoch: LeaderEpoch,
    high_watermark: Offset,
    /// Where earlier epochs end, the newest first. Contains only elections that this node has seen.
    epoch_ends: Vec<LeaderEpochEnd>,
}

impl Acknowledged {
    /// Stores a reading of a leader, and returns the losses that its log end offsets already show.
    pub(super) fn note(
        &mut self,
        reading: &OffsetsReading,
        metadata: &ClusterMetadata,
    ) -> Vec<(PartitionId, LostRecords)> {
        let newest = Arc::make_mut(&mut self.newest);
        let unchecked = Arc::make_mut(&mut self.unchecked);
        let mut lost = Vec::new();
        for (id, high_watermark) in &reading.high_watermarks {
            let Some((epoch, log_end_offset)) = leaders_log_end_offset(id, reading, metadata)
            else {
                continue;
            };

            let log = AcknowledgedLog {
                leader: reading.broker,
                epoch,
                // Limit the high watermark to the log end offset. It is read later, so it may
                // already belong to a later leader epoch.
                high_watermark: log_end_offset.min(*high_watermark),
                epoch_ends: Vec::new(),
            };
            let known = newest.entry(*id).or_insert_with(|| log.clone());
            if epoch <= known.epoch {
                if epoch == known.epoch {
                    known.high_watermark = known.high_watermark.max(log.high_watermark);
                }
                continue;
            }

            let old = std::mem::replace(known, log);
            if let Some(loss) = old.loss_from(log_end_offset, reading.broker, reading.sent_at) {
                lost.push((*id, loss));
            }
            if old.high_watermark > Offset(0) {
                unchecked.entry(*id).or_insert(old);
            }
        }

        if newest.len() > metadata.partitions.len() {
            newest.retain(|id, _| metadata.partitions.contains_key(id));
            unchecked.retain(|id, _| metadata.partitions.contains_key(id));
        }

        lost
    }

    /// Returns the highest high watermark that a partition's newest known leader has reported.
    pub(super) fn high_watermark(&self, id: &PartitionId) -> Option<Offset> {
        self.newest.get(id).map(|log| log.high_watermark)
    }

    /// Returns how many acknowledged records a replica lacks. `last` is the last leader epoch in
    /// the replica's log, with its end offset.
    pub(super) fn lacking(&self, id: &PartitionId, last: LeaderEpochEnd) -> u64 {
        self.newest.get(id).map_or(0, |log| {
            log.high_watermark.0.saturating_sub(log.common_end(last).0)
        })
    }

    /// Returns the open queries for the broker of `reading`: for each partition that it has taken
    /// over, where the former leader's epoch ends in its log.
    pub(super) fn open_queries(
        &self,
        reading: &OffsetsReading,
    ) -> BTreeMap<PartitionId, EpochQuery> {
        reading
            .high_watermarks
            .keys()
            .filter_map(|id| Some((*id, self.open_query(id)?)))
            .collect()
    }

    fn open_query(&self, id: &PartitionId) -> Option<EpochQuery> {
        Some(EpochQuery {
            earlier: self.unchecked.get(id)?.epoch,
            current: Some(self.newest.get(id)?.epoch),
        })
    }

    /// Compares the logs of a new leader with those of the old ones, and returns what is lost.
    pub(super) fn note_epoch_ends(
        &mut self,
        reading: &EpochEndsReading,
        now: Timestamp,
    ) -> Vec<(PartitionId, LostRecords)> {
        let mut lost = Vec::new();
        for (id, response) in &reading.ends {
            // A late response can be about an earlier election.
            if reading.queries.get(id).copied() != self.open_query(id) {
                continue;
            }
            let Some(old) = Arc::make_mut(&mut self.unchecked).remove(id) else {
                continue;
            };
            let Some(new) = Arc::make_mut(&mut self.newest).get_mut(id) else {
                continue;
            };

            new.epoch_ends = vec![*response];
            match old.loss_from(old.common_end(*response), new.leader, now) {
                Some(loss) => lost.push((*id, loss)),
                None => {
                    let earlier = old
                        .epoch_ends
                        .iter()
                        .filter(|own| own.epoch < response.epoch);
                    new.epoch_ends.extend(earlier.take(EPOCH_ENDS_MAX - 1));
                }
            }
        }

        lost
    }
}

impl AcknowledgedLog {
    /// Returns the offset at which the new leader's log diverges from this old leader's log. From
    /// that offset on, the new leader has none of the old leader's records.
    ///
    /// A new leader that has missed whole epochs can have different records at their offsets. The
    /// two logs then diverge where the new leader's last epoch ends in the old leader's log
    /// (KIP-279).
    fn common_end(&self, response: LeaderEpochEnd) -> Offset {
        self.epoch_ends
            .iter()
            .filter(|own| own.epoch >= response.epoch)
            .map(|own| own.end)
            .fold(response.end, Ord::min)
    }

    /// Returns the loss if the records from this offset on are gone. `None` if none of them is
    /// known to be acknowledged.
    fn loss_from(
        &self,
        offset: Offset,
        new_leader: BrokerId,
        noticed_at: Timestamp,
    ) -> Option<LostRecords> {
        let records = self.high_watermark.0.saturating_sub(offset.0);
        (records > 0).then_some(LostRecords {
            records,
            old_leader: self.leader,
            new_leader,
            noticed_at,
        })
    }
}

/// Returns the epoch and the log end offset in a reading, if its broker is the leader of that
/// epoch.
fn leaders_log_end_offset(
    id: &PartitionId,
    reading: &OffsetsReading,
    metadata: &ClusterMetadata,
) -> Option<(LeaderEpoch, Offset)> {
    let partition = metadata.partitions.get(id)?;
    let end = reading.log_end_offsets.get(id)?;
    let epoch = end.leader_epoch?;

    let leads = partition.leader == Some(reading.broker) && partition.leader_epoch == epoch;
    leads.then_some((epoch, end.offset))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::readings::Readings;
    use tanist_failover::fixture::{metadata_reading, offsets_reading, partition};
    use tanist_model::failover::observation::{Fact, LogEndOffset, Observation, ProbeRequest};

    const NOW: Timestamp = Timestamp(1);

    /// Reads the offsets of a leader, and returns the probe that follows.
    fn read(
        readings: &mut Readings,
        leader: i32,
        epoch: i32,
        log_end_offset: u64,
        high_watermark: u64,
    ) -> Option<ProbeRequest> {
        let brokers = "broker b1\nbroker b2\nbroker b3";
        let cluster = format!("{brokers}\np0 led b{leader} of 1,2,3 isr {leader} e {epoch}\n");
        readings.note_metadata(&metadata_reading(&cluster, NOW));

        let end = LogEndOffset {
            offset: Offset(log_end_offset),
            leader_epoch: Some(LeaderEpoch(epoch)),
        };
        let mut reading = offsets_reading(leader, NOW, [(partition(0), end)].into());
        reading.high_watermarks = [(partition(0), Offset(high_watermark))].into();
        readings.note_offsets(&reading);
        readings.epoch_probe_after(&reading)
    }

    fn respond(readings: &mut Readings, probe: Option<ProbeRequest>, epoch: i32, end: u64) {
        let Some(ProbeRequest::LeaderEpochEnds { queries, .. }) = probe else {
            panic!("the leader was not asked");
        };
        let end = LeaderEpochEnd {
            epoch: LeaderEpoch(epoch),
            end: Offset(end),
        };
        let ends = [(partition(0), end)].into();
        let fact = Fact::LeaderEpochEnds(EpochEndsReading { queries, ends });
        readings.note(&Observation { at: NOW, fact });
    }

    fn lost(readings: &Readings) -> u64 {
        readings
            .lost_records
            .values()
            .map(|loss| loss.records)
            .sum()
    }

    /// b1 has acknowledged 1,500 of its 1,600 records in epoch 0.
    fn before_election() -> Readings {
        let mut readings = Readings::default();
        assert_eq!(read(&mut readings, 1, 0, 1600, 1500), None);
        readings
    }

    #[test]
    fn new_records_do_not_hide_a_loss() {
        let mut readings = before_election();
        let probe = read(&mut readings, 2, 2, 9000, 9000);
        respond(&mut readings, probe, 0, 1000);

        assert_eq!(read(&mut readings, 2, 2, 9500, 9500), None);
        assert_eq!(lost(&readings), 500);
    }

    #[test]
    fn empty_disk_shows_before_the_epochs_are_read() {
        let mut readings = before_election();
        let probe = read(&mut readings, 1, 2, 100, 100);
        assert_eq!(lost(&readings), 1400);

        respond(&mut readings, probe, 0, 0);
        assert_eq!(lost(&readings), 1500);
    }

    #[test]
    fn longer_log_that_has_diverged_is_a_loss() {
        let mut readings = before_election();
        let probe = read(&mut readings, 2, 1, 5500, 5500);
        respond(&mut readings, probe, 0, 1500);
        let probe = read(&mut readings, 3, 2, 5500, 5500);
        respond(&mut readings, probe, 1, 5500);
        assert_eq!(lost(&readings), 0);

        let probe = read(&mut readings, 1, 4, 9000, 9000);
        respond(&mut readings, probe, 0, 9000);
        assert_eq!(lost(&readings), 4000);
    }

    #[test]
    fn clean_failovers_lose_nothing() {
        let mut readings = before_election();

        // The high watermark of a new leader lags at first.
        let probe = read(&mut readings, 2, 1, 1500, 1400);
        respond(&mut readings, probe, 0, 1500);
        read(&mut readings, 2, 1, 1500, 1500);

        // Epoch 1 has no records, so b3 does not know it.
        let probe = read(&mut readings, 3, 2, 1700, 1700);
        respond(&mut readings, probe, 0, 1500);
        assert_eq!(lost(&readings), 0);
    }

    #[test]
    fn high_watermark_of_the_next_epoch_is_no_loss() {
        let mut readings = before_election();
        read(&mut readings, 1, 0, 1600, 1700);
        let probe = read(&mut readings, 1, 1, 1800, 1800);
        respond(&mut readings, probe, 0, 1650);
        assert_eq!(lost(&readings), 0);
    }

    #[test]
    fn query_is_repeated_and_its_late_response_is_ignored() {
        let mut readings = before_election();
        let first = read(&mut readings, 2, 1, 2000, 2000);
        let second = read(&mut readings, 2, 1, 3000, 3000);
        respond(&mut readings, second, 0, 1500);

        read(&mut readings, 3, 2, 3000, 3000);
        respond(&mut readings, first, 0, 1500);
        assert_eq!(lost(&readings), 0);
    }
}
