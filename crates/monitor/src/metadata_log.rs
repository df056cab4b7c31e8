//! How long each broker has been behind in Kafka's metadata log.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, Offset};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::QuorumReading;

#[derive(Debug, Default)]
pub(super) struct MetadataLog {
    /// The end of the log at the last reading.
    last: Option<(Timestamp, Offset)>,
    /// When each broker last had the whole log.
    caught_up_at: BTreeMap<BrokerId, Timestamp>,
}

impl MetadataLog {
    pub(super) fn note(&mut self, reading: &QuorumReading) {
        let before = self
            .last
            .replace((reading.sent_at, reading.controller_log_end_offset));
        for (broker, end) in &reading.log_end_offsets {
            let ends = [self.last, before].into_iter().flatten();
            let reached = ends
                .filter(|(_, log_end_offset)| log_end_offset <= end)
                .map(|(at, _)| at)
                .max();
            let caught_up_at = self.caught_up_at.entry(*broker).or_insert(reading.sent_at);
            *caught_up_at = reached.unwrap_or(*caught_up_at).max(*caught_up_at);
        }
    }

    /// Returns the lag at the last reading.
    pub(super) fn lag(&self, broker: BrokerId) -> Option<Duration> {
        Some(self.last?.0.since(*self.caught_up_at.get(&broker)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_time_since_a_broker_had_the_whole_log() {
        let mut log = MetadataLog::default();
        let mut read = |seconds: u64, end: u64, broker: u64| {
            let sent_at = Timestamp(1_000_000 * seconds);
            let brokers = BTreeMap::from([(BrokerId(1), Offset(broker))]);
            log.note(&QuorumReading::sample(101, sent_at, Offset(end), brokers));
            log.lag(BrokerId(1)).expect("a lag").as_secs()
        };
        let lags = [
            read(1, 10, 10),
            read(2, 12, 11),
            read(3, 14, 11),
            read(9, 20, 11),
            read(10, 22, 20),
            read(11, 22, 22),
        ];

        assert_eq!(lags, [0, 1, 2, 8, 1, 0]);
    }
}
