//! After a leader has stopped responding, Tanist cannot read its log end offsets any more. This
//! file uses the followers' logs to tell whether the leader's last reading is still up to date.

use super::Readings;
use tanist_failover::timing::{FENCED_WITHIN, REPLICATED_WITHIN};
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::missing_records::{MissingRecords, partition_limit};

impl Readings {
    /// Returns whether clients have written to `leader` after its last response to this node, as
    /// its followers' logs show. The result stays `true` when those logs stop growing, because the
    /// followers may only have lost contact with the leader too.
    pub(crate) fn has_unread_writes(&self, leader: BrokerId, responded_at: Timestamp) -> bool {
        let Some(metadata) = self.metadata() else {
            return false;
        };
        let after = responded_at.plus(REPLICATED_WITHIN);

        let replicas = self
            .log_end_offsets
            .keys()
            .filter(|broker| **broker != leader)
            .flat_map(|&broker| self.replicas_of(broker).map(move |log| (broker, log)));
        replicas
            .filter(|(_, log)| log.has_grown_after(after))
            .any(|(follower, log)| {
                let Some(partition) = metadata.partitions.get(&log.id) else {
                    return false;
                };
                // Coordinators also write to Kafka's own topics without a client.
                let topic = metadata.topics.get(&log.id.topic);
                if partition.leader != Some(leader)
                    || !partition.isr.contains(&follower)
                    || !log.has_grown_under_leader(partition)
                    || topic.is_some_and(|topic| topic.internal)
                {
                    return false;
                }

                // A lagging follower's log also grows without clients, while it catches up. So its
                // growth proves new writes only if it passes the leader's estimated log end offset,
                // or lasts longer than `FENCED_WITHIN`.
                self.likely_log_end_offset(&log.id, leader, after)
                    .is_none_or(|end| log.end.offset > end)
                    || log.has_grown_after(after.plus(FENCED_WITHIN))
            })
    }

    /// Estimates how many records a lagging follower lacks, beyond the number that an election may
    /// delete. Returns 0 if the follower has not lagged. A lagging follower can have all records of
    /// the leader's last reading, and still lack many later ones.
    pub(crate) fn likely_excess_records(
        &self,
        id: &PartitionId,
        leader: BrokerId,
        follower: BrokerId,
        missing: MissingRecords,
        responded_at: Timestamp,
    ) -> u64 {
        if !missing.lags_beyond_limit() {
            return 0;
        }

        let end_of = |broker| self.log_end_offset(id, broker).map(|(end, _)| end.offset);
        let lacking = match (
            end_of(follower),
            self.likely_log_end_offset(id, leader, responded_at),
        ) {
            // The follower has exactly the leader's last known records. It only seemed to lag
            // because it was read while a batch was on its way.
            (Some(replicated), _) if Some(replicated) == end_of(leader) => 0,
            (Some(replicated), Some(likely)) => likely.0.saturating_sub(replicated.0),
            _ => missing.lag_records,
        };
        lacking.saturating_sub(missing.limit_records)
    }

    /// Estimates a replica's log end offset at the time `at`, assuming that its traffic has stayed
    /// as in its last reading.
    fn likely_log_end_offset(
        &self,
        id: &PartitionId,
        broker: BrokerId,
        at: Timestamp,
    ) -> Option<Offset> {
        let logs = self.log_end_offsets.get(&broker)?;
        let (end, read_at) = logs.get(id)?;
        let records_per_s = partition_limit(logs.records_per_s(id));
        let records = u128::from(records_per_s) * at.since(read_at).as_millis() / 1000;
        let records = u64::try_from(records).unwrap_or(u64::MAX);
        Some(Offset(end.offset.0.saturating_add(records)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::{metadata_reading, offsets_reading, partition};
    use tanist_model::basics::ids::LeaderEpoch;
    use tanist_model::failover::observation::LogEndOffset;

    /// b1 gets 1,000 records a second, and responds last at 10 s with a log end offset of 10,000.
    /// `follower` has the readings of b2, each as a second and a log end offset.
    fn has_unread_writes(follower: &[(u64, u64)]) -> bool {
        let at = |seconds| Timestamp::default().plus(std::time::Duration::from_secs(seconds));
        let mut readings = Readings::default();
        let cluster = "broker b1\nbroker b2\np0 led b1 of 1,2 isr 1,2 e 0\n";
        readings.note_metadata(&metadata_reading(cluster, at(1)));

        for (broker, ends) in [(1, [(5, 5_000), (10, 10_000)].as_slice()), (2, follower)] {
            for &(second, offset) in ends {
                let end = LogEndOffset {
                    offset: Offset(offset),
                    leader_epoch: Some(LeaderEpoch(0)),
                };
                let ends = [(partition(0), end)].into();
                readings.note_offsets(&offsets_reading(broker, at(second), ends));
            }
        }
        readings.has_unread_writes(BrokerId(1), at(10))
    }

    #[test]
    fn writes_are_remembered_after_followers_stop() {
        assert!(has_unread_writes(&[
            (13, 13_000),
            (14, 14_000),
            (60, 14_000)
        ]));
    }

    #[test]
    fn follower_that_catches_up_shows_no_writes() {
        assert!(!has_unread_writes(&[
            (13, 8_000),
            (16, 10_200),
            (60, 10_200)
        ]));
    }

    #[test]
    fn trickle_counts_once_catching_up_would_be_over() {
        assert!(!has_unread_writes(&[(13, 10_003), (14, 10_004)]));
        assert!(has_unread_writes(&[(25, 10_015), (30, 10_020)]));
    }
}
