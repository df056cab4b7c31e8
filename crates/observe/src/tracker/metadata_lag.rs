//! Tracks whether each broker follows the metadata log.
//!
//! Tanist sees that a new metadata record exists when any *other* broker reaches a higher offset. A
//! broker that reaches this offset too is alive. A broker lags if it lacks a record that another
//! broker had 40 ms earlier. Every metadata record is used for this test.
//!
//! If the disks of all running brokers hang, none is ahead of another. So after 10 s in which no
//! broker has fetched a committed record, they are compared with the controllers.
//!
//! After a broker became unreachable, only records beyond the first reading from after the failure
//! show that it is alive. It may have fetched the earlier ones just before it died.
//!
//! After a change of the active controller, the lag is unknown until two records have been written,
//! because the new controller first has to learn the brokers' offsets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tanist_failover::policy::METADATA_LAG_AGE_MAX;
use tanist_failover::timing::PERSISTENT_AFTER;
use tanist_model::basics::ids::{BrokerId, ControllerEpoch, ControllerId};
use tanist_model::basics::time::{Timestamp, truncate_to_ms};
use tanist_model::failover::observation::{MetadataLag, MetadataLagState, QuorumReading};

/// How long a broker may lack a record that another broker has. Healthy brokers on two busy cores
/// were at most 39 ms behind, apart from about one pause a minute of 44 to 305 ms.
const LAG_GRACE: Duration = Duration::from_millis(40);

/// After a change of the active controller, the brokers' metadata lag is unknown until this many
/// new metadata records have been written. Kafka writes about two a second.
const SETTLE_RECORDS: u32 = 2;

#[derive(Debug, Clone, Default)]
pub(super) struct MetadataLagTracker {
    controller: Option<(ControllerId, ControllerEpoch)>,
    sent_at: Timestamp,
    arrived_at: Option<Timestamp>,
    /// Metadata records since the active controller changed.
    new_records: u32,
    highest_offset: u64,
    /// Since when every reading has shown committed metadata records beyond `highest_offset`, which
    /// no broker has fetched.
    all_behind_since: Option<Timestamp>,
    /// The highest offsets over time, oldest first. Only the first reading may be older than the
    /// grace period.
    history: VecDeque<HighestOffsets>,
    brokers: BTreeMap<BrokerId, BrokerPosition>,
}

/// The two highest offsets of one reading. With them, the highest offset of the *other* brokers is
/// known for every broker.
#[derive(Debug, Clone, Copy)]
struct HighestOffsets {
    at: Timestamp,
    first: Option<(u64, BrokerId)>,
    second: Option<u64>,
}

#[derive(Debug, Clone, Default)]
struct BrokerPosition {
    metadata_lag: MetadataLag,
    /// The highest offset of the other brokers with which this broker has been compared.
    judged_offset: u64,
    /// See [`MetadataLagTracker::judged_until`].
    judged_until: Timestamp,
    unreachable: Option<UnreachableSince>,
    /// The broker's offset in the last reading that named it.
    offset: u64,
    /// In how many ISRs the broker was together with other brokers, in the last metadata.
    shared_isrs: u32,
    /// See [`MetadataLag::stalled_for`].
    stalled_since: Option<Timestamp>,
}

/// When a broker became unreachable, and the highest offset in the first reading from after that.
#[derive(Debug, Clone, Copy)]
struct UnreachableSince {
    at: Timestamp,
    baseline: Option<u64>,
}

impl MetadataLagTracker {
    /// Processes a reading. Ignores readings that are older than the newest one.
    pub(super) fn note(&mut self, at: Timestamp, reading: &QuorumReading) {
        if reading.sent_at < self.sent_at {
            return;
        }

        // After a long time without a reading, the brokers may have been cut off from the
        // controllers too. They need a moment to catch up, so the time for which all are behind
        // starts anew.
        if reading.sent_at.since(self.sent_at) > METADATA_LAG_AGE_MAX {
            self.all_behind_since = None;
        }
        self.sent_at = reading.sent_at;
        self.arrived_at = Some(at);

        let now = HighestOffsets::from_reading(at, reading);
        self.follow_controller(reading, &now);
        if let Some((highest, _)) = now.first
            && highest > self.highest_offset
        {
            self.highest_offset = highest;
            self.new_records = self.new_records.saturating_add(1);
            self.all_behind_since = None;
        }

        let committed = reading.high_watermark.0;
        if committed > self.highest_offset {
            self.all_behind_since.get_or_insert(at);
        }
        let have_all_stalled = self
            .all_behind_since
            .is_some_and(|since| at.since(since) >= PERSISTENT_AFTER);

        self.history.push_back(now);
        let grace_start = reading.sent_at.minus(LAG_GRACE);
        while self
            .history
            .get(1)
            .is_some_and(|next| next.at <= grace_start)
        {
            self.history.pop_front();
        }

        let earlier = self
            .history
            .front()
            .copied()
            .filter(|oldest| oldest.at <= grace_start);
        let is_settled = self.new_records >= SETTLE_RECORDS;
        let all_brokers: BTreeSet<BrokerId> = self
            .brokers
            .keys()
            .chain(reading.log_end_offsets.keys())
            .copied()
            .collect();

        for broker in all_brokers {
            let tracked = self.brokers.entry(broker).or_default();
            let position = reading.log_end_offsets.get(&broker).map(|offset| offset.0);
            tracked.set_baseline(reading.sent_at, &now);

            let others_earlier = earlier.and_then(|earlier| earlier.excluding(broker));
            if !is_settled {
                tracked.reset();
            } else if have_all_stalled {
                tracked.compare(position, Some(committed), Some(committed));
                tracked.stalled_since = tracked.stalled_since.or(self.all_behind_since);
            } else {
                tracked.compare(position, now.excluding(broker), others_earlier);
            }
            tracked.note_progress(at, position);

            if position >= now.excluding(broker) {
                tracked.judged_until = reading.sent_at;
            } else if let Some(earlier) = earlier {
                tracked.judged_until = earlier.at;
            }
        }
    }

    fn follow_controller(&mut self, reading: &QuorumReading, now: &HighestOffsets) {
        let controller = Some((reading.controller, reading.controller_epoch));
        if self.controller == controller {
            return;
        }

        self.controller = controller;
        self.new_records = 0;
        self.highest_offset = now.first.map_or(0, |(highest, _)| highest);
        self.history.clear();
        for tracked in self.brokers.values_mut() {
            tracked.reset();
        }
    }

    pub(super) fn became_unreachable(&mut self, broker: BrokerId, at: Timestamp) {
        let tracked = self.brokers.entry(broker).or_default();
        let lagging = tracked.metadata_lag.state.is_lagging();
        tracked.unreachable = Some(UnreachableSince { at, baseline: None });
        tracked.metadata_lag.records_since_unreachable = u32::from(lagging);
        tracked.metadata_lag.lagged_since_unreachable = lagging;
    }

    pub(super) fn became_reachable(&mut self, broker: BrokerId) {
        if let Some(tracked) = self.brokers.get_mut(&broker) {
            tracked.unreachable = None;
            tracked.metadata_lag.lagged_since_unreachable = false;
        }
    }

    /// Notes in how many ISRs a broker is. If it has joined one, it is no longer regarded as
    /// stalled, because only a broker that fetches can join an ISR.
    pub(super) fn note_shared_isrs(&mut self, broker: BrokerId, shared_isrs: u32) {
        let Some(tracked) = self.brokers.get_mut(&broker) else {
            return;
        };
        if shared_isrs > tracked.shared_isrs {
            tracked.stalled_since = None;
        }
        tracked.shared_isrs = shared_isrs;
    }

    pub(super) fn reading_count(&self) -> usize {
        self.history.len()
    }

    /// Returns the time up to which the broker has been checked against every metadata record. The
    /// broker may lack a newer record without being reported as lagging, because of `LAG_GRACE`.
    pub(super) fn judged_until(&self, broker: BrokerId) -> Option<Timestamp> {
        Some(self.brokers.get(&broker)?.judged_until)
    }

    /// Returns the broker's metadata lag. Its state is unknown if the newest reading is too old.
    pub(super) fn lag_of(&self, broker: BrokerId, now: Timestamp) -> MetadataLag {
        let mut metadata_lag = self
            .brokers
            .get(&broker)
            .map(|tracked| tracked.metadata_lag)
            .unwrap_or_default();
        if self
            .arrived_at
            .is_none_or(|at| now.since(at) > METADATA_LAG_AGE_MAX)
        {
            metadata_lag.state = MetadataLagState::Unknown;
            metadata_lag.stalled_for = Duration::ZERO;
        }

        metadata_lag
    }
}

impl BrokerPosition {
    fn note_progress(&mut self, at: Timestamp, offset: Option<u64>) {
        let has_advanced = offset.is_some_and(|offset| offset > self.offset);
        self.offset = offset.unwrap_or(self.offset);

        if has_advanced || !self.metadata_lag.state.is_lagging() {
            self.stalled_since = None;
        } else {
            self.stalled_since.get_or_insert(at);
        }

        self.metadata_lag.stalled_for = self
            .stalled_since
            .map_or(Duration::ZERO, |since| truncate_to_ms(at.since(since)));
    }

    fn reset(&mut self) {
        self.metadata_lag.state = MetadataLagState::Unknown;
        self.metadata_lag.caught_up_records = 0;
        if let Some(since) = &mut self.unreachable {
            since.baseline = None;
        }
    }

    fn set_baseline(&mut self, sent_at: Timestamp, now: &HighestOffsets) {
        if let Some(since) = &mut self.unreachable
            && since.baseline.is_none()
            && sent_at >= since.at
        {
            since.baseline = now.first.map(|(highest, _)| highest);
        }
    }

    /// Compares the broker with the highest offset that other brokers have now, and had one grace
    /// period ago.
    fn compare(
        &mut self,
        position: Option<u64>,
        others_now: Option<u64>,
        others_earlier: Option<u64>,
    ) {
        self.metadata_lag.state = match (position, others_now, others_earlier) {
            (_, None, _) => MetadataLagState::Unknown,
            (None, Some(_), _) => MetadataLagState::Missing,
            (Some(_), Some(_), None) => MetadataLagState::Unknown,
            (Some(position), Some(_), Some(earlier)) if position < earlier => {
                MetadataLagState::Lagging(earlier - position)
            }
            (Some(_), Some(_), Some(_)) => MetadataLagState::CaughtUp,
        };

        if self.metadata_lag.state.is_lagging() {
            self.count_lagging(others_earlier.or(others_now).unwrap_or_default());
        } else if let (Some(position), Some(now)) = (position, others_now)
            && position >= now
        {
            self.count_caught_up(now);
        }
    }

    fn count_lagging(&mut self, offset: u64) {
        self.metadata_lag.caught_up_records = 0;

        let is_first_since_failure =
            self.unreachable.is_some() && self.metadata_lag.records_since_unreachable == 0;
        if offset > self.judged_offset || is_first_since_failure {
            self.judged_offset = self.judged_offset.max(offset);
            self.metadata_lag.records_since_unreachable = self
                .metadata_lag
                .records_since_unreachable
                .saturating_add(1);
        }

        self.metadata_lag.lagged_since_unreachable |= self.unreachable.is_some();
    }

    fn count_caught_up(&mut self, offset: u64) {
        if offset <= self.judged_offset {
            return;
        }

        self.judged_offset = offset;
        let counts = match self.unreachable {
            None => true,
            Some(since) => since.baseline.is_some_and(|baseline| offset > baseline),
        };
        if counts {
            self.metadata_lag.records_since_unreachable = self
                .metadata_lag
                .records_since_unreachable
                .saturating_add(1);
            self.metadata_lag.caught_up_records =
                self.metadata_lag.caught_up_records.saturating_add(1);
        }
    }
}

impl HighestOffsets {
    fn from_reading(at: Timestamp, reading: &QuorumReading) -> Self {
        let mut highest: Vec<(u64, BrokerId)> = reading
            .log_end_offsets
            .iter()
            .map(|(broker, offset)| (offset.0, *broker))
            .collect();
        highest.sort_unstable_by(|a, b| b.cmp(a));
        Self {
            at,
            first: highest.first().copied(),
            second: highest.get(1).map(|(offset, _)| *offset),
        }
    }

    fn excluding(&self, broker: BrokerId) -> Option<u64> {
        let (offset, first) = self.first?;
        if first == broker {
            self.second
        } else {
            Some(offset)
        }
    }
}
