//! Polling intervals and timeouts. Production uses them in real time, the simulator in virtual
//! time.

use std::time::Duration;

use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, PING_INTERVAL, ProbeError};

/// How often each probe runs, and how long it waits for a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PollIntervals {
    /// Between two pings of a broker.
    pub ping: Duration,
    /// After this silence, a second connection is tried: 1.5 ping intervals.
    pub late_after: Duration,
    /// How long a new connection waits until the broker accepts it, and for its first response.
    pub connect_timeout: Duration,
    /// After this time without a response to a ping, the connection is closed. If it were shorter
    /// than the silence after which a broker counts as failed, slow brokers would look dead.
    pub ping_timeout: Duration,
    /// Between two attempts to reconnect after a connection has closed.
    pub reconnect: Duration,
    /// Between two metadata requests, but see [`PollIntervals::next_metadata`].
    pub metadata: Duration,
    /// Between two requests for the brokers' metadata lag.
    pub quorum: Duration,
    /// Between two requests for a broker's log end offsets.
    pub offsets: Duration,
    /// Between two requests for reassignments, topic settings and log directories, but see
    /// [`PollIntervals::next_background`].
    pub background: Duration,
    /// Between two checks whether a broker accepts another connection, but see
    /// [`PollIntervals::next_new_connection`].
    pub new_connection: Duration,
    /// The timeout of all other requests.
    pub request_timeout: Duration,
}

impl Default for PollIntervals {
    fn default() -> Self {
        Self {
            ping: PING_INTERVAL,
            late_after: Duration::from_millis(375),
            connect_timeout: Duration::from_secs(1),
            ping_timeout: Duration::from_secs(6),
            reconnect: Duration::from_millis(20),
            metadata: Duration::from_secs(1),
            quorum: Duration::from_millis(250),
            offsets: LOG_END_OFFSET_INTERVAL,
            background: Duration::from_secs(30),
            new_connection: Duration::from_secs(30),
            request_timeout: Duration::from_secs(2),
        }
    }
}

/// Number of partitions in one response to `DescribeTopicPartitions`. This is also the broker's
/// default limit.
pub const PARTITIONS_PER_PAGE: usize = 2_000;

/// More than 10,000 partitions are read less often than once a second.
const PARTITION_METADATA_INTERVAL: Duration = Duration::from_micros(100);

/// Two readings must fit into the time after which metadata is too old to act on (5 s).
pub(crate) const METADATA_INTERVAL_MAX: Duration = Duration::from_millis(2500);

impl PollIntervals {
    /// Returns the time until the next regular metadata request, after one for this many
    /// partitions.
    ///
    /// It grows with the number of partitions, because a response for 200,000 partitions has
    /// megabytes.
    pub fn next_metadata(&self, partitions: usize) -> Duration {
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        PARTITION_METADATA_INTERVAL
            .saturating_mul(partitions)
            .min(METADATA_INTERVAL_MAX)
            .max(self.metadata)
    }

    /// Returns the time until the next request for reassignments, settings or log directories,
    /// after one that ended with this error.
    ///
    /// A request without a response is repeated soon. Otherwise, a failover would not know a new
    /// throttle, and `status` would call a recovered broker unavailable.
    pub fn next_background(&self, error: Option<ProbeError>) -> Duration {
        if error.is_none_or(ProbeError::is_refusal) {
            self.background
        } else {
            self.offsets.min(self.background)
        }
    }

    /// Returns the time until the next check whether a broker accepts another connection, after one
    /// that ended with this error. A failure is confirmed soon, because clients depend on it.
    pub fn next_new_connection(&self, error: Option<ProbeError>) -> Duration {
        if error.is_none() {
            self.new_connection
        } else {
            self.offsets.min(self.new_connection)
        }
    }
}

/// How long regular probes pause after a broker fails, because the other brokers are busy. They
/// need half a second to take over 500 partitions.
pub const TAKEOVER_PAUSE: Duration = Duration::from_secs(3);

/// The pause of the regular probes while brokers take over partitions.
#[derive(Debug, Clone, Copy, Default)]
pub struct TakeoverPause {
    started_at: Option<Timestamp>,
}

impl TakeoverPause {
    /// Starts the pause. After a pause, there is time for a round of all probes, even if a broker
    /// fails again and again.
    pub fn broker_lost(&mut self, now: Timestamp, intervals: &PollIntervals) {
        let next_after = TAKEOVER_PAUSE.saturating_add(intervals.offsets);
        if self
            .started_at
            .is_none_or(|started_at| now.since(started_at) >= next_after)
        {
            self.started_at = Some(now);
        }
    }

    /// Returns the rest of the pause, or zero.
    pub fn remaining(&self, now: Timestamp) -> Duration {
        match self.started_at {
            Some(started_at) => TAKEOVER_PAUSE.saturating_sub(now.since(started_at)),
            None => Duration::ZERO,
        }
    }
}

/// How often the actuator opens missing connections.
pub const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);

/// How long it waits for a connection then.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of a read-back.
pub const READ_BACK_TIMEOUT: Duration = Duration::from_millis(800);

/// How long a failed read-back is delayed. The controller repeats it at once.
pub const READ_BACK_RETRY_DELAY: Duration = Duration::from_millis(100);

/// If less time is left, a request is not sent.
pub const REQUEST_TIMEOUT_MIN: Duration = Duration::from_millis(20);

/// How long a step waits for one broker if it can go on without that broker.
pub const RECHECK_TIMEOUT: Duration = Duration::from_millis(300);

/// How long Tanist waits for a broker that holds the request of a fast failover. A frozen broker
/// can pass it on at any later time. But until then, Tanist cannot move the replicas of a broker
/// that never returns.
pub const OPEN_REQUEST_MAX: Duration = Duration::from_mins(30);

/// How long the connection with the cancel behind that request stays open. It protects replicas
/// even when Tanist no longer waits.
pub const CANCEL_KEPT_FOR: Duration = Duration::from_hours(7 * 24);

/// After this time without a response, another broker is asked too. A healthy one needs 5 to 8 ms.
pub const HEDGE_AFTER: Duration = Duration::from_millis(60);

/// How many brokers are asked at once. For each partition, the higher leader epoch counts.
pub const BROKERS_PER_QUERY: usize = 2;

/// How long the first response waits for the second.
pub const SECOND_REPLY_WITHIN: Duration = Duration::from_millis(100);

/// How many quick attempts to reconnect follow a closed connection, unless two are refused before.
pub const QUICK_CONNECTS_MAX: u32 = 5;

/// How many connections in a row must be accepted and closed before that is reported.
/// A process that is being killed does it once or twice.
pub const EARLY_CLOSES_MIN: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_request_without_response_is_repeated_soon() {
        let intervals = PollIntervals::default();
        for error in [
            ProbeError::NotTried,
            ProbeError::NoResponse,
            ProbeError::ClosedEarly,
            ProbeError::NoRoute,
        ] {
            assert_eq!(
                intervals.next_background(Some(error)),
                intervals.offsets,
                "{error:?}"
            );
        }

        for error in [
            None,
            Some(ProbeError::Denied),
            Some(ProbeError::Unsupported),
        ] {
            assert_eq!(
                intervals.next_background(error),
                intervals.background,
                "{error:?}"
            );
        }
    }

    #[test]
    fn metadata_of_large_clusters_is_requested_less_often() {
        let after = |partitions| {
            PollIntervals::default()
                .next_metadata(partitions)
                .as_millis()
        };
        assert_eq!(
            [0, 10_000, 15_000, 200_000].map(after),
            [1000, 1000, 1500, 2500]
        );
    }

    #[test]
    fn probes_continue_although_a_broker_keeps_failing() {
        let intervals = PollIntervals::default();
        let start = Timestamp(1_000_000);
        let after = |ms| start.plus(Duration::from_millis(ms));
        let mut takeover = TakeoverPause::default();
        assert_eq!(takeover.remaining(start), Duration::ZERO);
        // One broker fails ten times a second.
        let mut paused = 0;
        for ms in (0..80_000).step_by(100) {
            takeover.broker_lost(after(ms), &intervals);
            paused += u32::from(!takeover.remaining(after(ms)).is_zero());
        }
        assert_eq!(paused, 10 * 30, "3 s of every 8 s");
    }
}
