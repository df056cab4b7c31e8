//! How much producers send to each partition, as the mean of the last one or two days.
//!
//! The traffic is measured by the growth of the leaders' logs only. A follower's log would mislead:
//! it grows faster while the follower catches up, and not at all while its disk hangs.

use std::collections::BTreeMap;
use std::time::Duration;

use super::is_led_by;
use super::log_dirs::BrokerLogDirs;
use super::log_end_offsets::per_second;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};

/// How long Tanist measures before it trusts the mean traffic. Traffic differs between day and
/// night, so a shorter measurement says little.
const DAY: Duration = Duration::from_hours(24);

/// If two readings of log directories are further apart than this, the time between them is left
/// out, because other brokers may have led the partitions. Normally they are 30 s apart.
const GAP_MAX: Duration = Duration::from_secs(300);

/// The bytes that each partition has received in the current 24 hours of measurement, and in the 24
/// hours before.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DailyTraffic {
    today: Period,
    /// Empty during the first day.
    yesterday: Period,
    /// The time of each broker's last reading, and the partitions that it led then.
    last_readings: BTreeMap<BrokerId, (Timestamp, PartitionSet)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Period {
    /// The length of the period so far, without the time in which no broker responded.
    measured: Duration,
    /// The bytes that each partition has received. Partitions without any are left out.
    bytes: BTreeMap<PartitionId, u64>,
}

impl DailyTraffic {
    /// Adds the growth of the partitions that a broker has led since its last reading.
    pub(super) fn note(
        &mut self,
        broker: BrokerId,
        at: Timestamp,
        dirs: &BrokerLogDirs,
        metadata: &ClusterMetadata,
    ) {
        if let Some(newest) = self.last_readings.values().map(|(before, _)| *before).max() {
            let interval = measured_between(newest, at);
            self.today.measured = self.today.measured.saturating_add(interval);
        }

        let led: PartitionSet = dirs
            .replica_sizes()
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| is_led_by(id, broker, metadata))
            .collect();

        if let Some((before, led_before)) = self.last_readings.get(&broker) {
            let interval_ms =
                u64::try_from(measured_between(*before, at).as_millis()).unwrap_or_default();
            for (id, bytes_per_s) in dirs.rates().iter() {
                if led.contains(id) && led_before.contains(id) {
                    let bytes = self.today.bytes.entry(*id).or_default();
                    *bytes = bytes.saturating_add(bytes_per_s.saturating_mul(interval_ms) / 1000);
                }
            }
        }

        self.last_readings.insert(broker, (at, led));
        if self.today.measured >= DAY {
            self.yesterday = std::mem::take(&mut self.today);
        }
    }

    fn measured(&self) -> Duration {
        self.yesterday.measured.saturating_add(self.today.measured)
    }

    /// Returns how much longer this node must measure until it has seen a whole day of traffic.
    /// Returns `None` once it has.
    pub fn known_in(&self) -> Option<Duration> {
        DAY.checked_sub(self.measured())
            .filter(|left| !left.is_zero())
    }

    /// Returns the mean traffic of a partition. During the first day, this is the mean so far.
    pub fn bytes_per_s(&self, partition: &PartitionId) -> u64 {
        let bytes = [&self.yesterday, &self.today]
            .into_iter()
            .filter_map(|period| period.bytes.get(partition).copied())
            .fold(0, u64::saturating_add);
        if bytes == 0 {
            return 0;
        }

        per_second(bytes, self.measured())
    }

    /// Returns how fast a replica would grow if Kafka deleted nothing. That is the measured
    /// traffic, but at least `replica_bytes` divided by the retention time `kept_for`: all of the
    /// replica's bytes have arrived within that time.
    pub fn arriving_bytes_per_s(
        &self,
        partition: &PartitionId,
        replica_bytes: u64,
        kept_for: Option<Duration>,
    ) -> u64 {
        let by_size = replica_bytes.checked_div(kept_for.map_or(0, |time| time.as_secs()));
        self.bytes_per_s(partition).max(by_size.unwrap_or(0))
    }
}

/// Returns the time between two readings, or zero if it is longer than [`GAP_MAX`].
fn measured_between(before: Timestamp, at: Timestamp) -> Duration {
    let gap = at.since(before);
    if gap <= GAP_MAX { gap } else { Duration::ZERO }
}
