//! Polling intervals and timeouts. Production uses them in real time, the simulator in virtual
//! time.

use std::time::Duration;

use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, PING_INTERVAL, ProbeError};

/// How often each probe runs, and how long it waits for a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PollIntervals {
    /// The time between two pings of a broker.
    pub ping: Duration,
    /// If a broker has not responded for this long, the node tries a second connection. The default
    /// is 1.5 ping intervals.
    pub late_after: Duration,
    /// How long a new connection waits until the broker accepts it, and for its first response.
    pub connect_timeout: Duration,
    /// After this time without a response to a ping, the connection is closed. If it were shorter
    /// than the silence after which a broker counts as failed, slow brokers would look dead.
    pub ping_timeout: Duration,
    /// The time between two attempts to reconnect after a connection has closed.
    pub reconnect: Duration,
    /// The shortest time between two regular metadata requests. [`PollIntervals::next_metadata`]
    /// makes it longer for large clusters.
    pub metadata: Duration,
    /// The time between two requests for the brokers' positions in the metadata log.
    pub quorum: Duration,
    /// The time between two requests for a broker's log end offsets.
    pub offsets: Duration,
    /// The time between two requests for reassignments, topic settings and log directories.
    /// [`PollIntervals::next_background`] makes it shorter after a request without a response.
    pub background: Duration,
    /// The time between two checks whether a broker accepts another connection.
    /// [`PollIntervals::next_new_connection`] makes it shorter after a failed check.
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

/// Each partition adds this much to the time between two readings of the metadata. So a cluster
/// with more than 10,000 partitions is read less often than once a second.
const PARTITION_METADATA_INTERVAL: Duration = Duration::from_micros(100);

/// The longest time between two regular readings of the metadata. Tanist does not act on metadata
/// that is older than 5 s, and two readings must fit into that time.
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

    /// Returns the time until the next check whether a broker accepts another connection. `error`
    /// is the result of the last check. A failed check is repeated soon, because clients may be
    /// unable to connect too.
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
    /// Pauses the regular probes, because a broker has failed. A new pause begins only after the
    /// probes have had time for one round since the last pause. So they still run if a broker fails
    /// again and again.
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

/// How often the sender of a plan's steps tries to open the connections to brokers that it lacks.
pub const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);

/// How long the sender of a plan's steps waits for a new connection to a broker.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of a read-back: the metadata request that checks whether Kafka has carried out a
/// step.
pub const READ_BACK_TIMEOUT: Duration = Duration::from_millis(800);

/// How long Tanist waits before it returns the result of a failed read-back (the check whether
/// Kafka has carried out a step). The controller repeats a failed read-back, so this delay spaces
/// the attempts.
pub const READ_BACK_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A step sends no request if less than this time is left until its deadline.
pub const REQUEST_TIMEOUT_MIN: Duration = Duration::from_millis(20);

/// How long a step waits for one broker if it can go on without that broker.
pub const RECHECK_TIMEOUT: Duration = Duration::from_millis(300);

/// How long Tanist waits for a broker that has received the request of a fast failover, but has not
/// responded. A frozen broker can forward that request to the controllers at any later time. The
/// wait needs a limit, because Tanist cannot move the replicas of the failed broker meanwhile, and
/// that broker may never return.
pub const OPEN_REQUEST_MAX: Duration = Duration::from_mins(30);

/// How long Tanist keeps a connection open on which a fast failover has got no response. On tested
/// Kafka releases, a request that cancels the reassignment is queued behind the failover on this
/// connection. It protects the replicas if the broker forwards the failover late, even after
/// `OPEN_REQUEST_MAX`.
pub const CANCEL_KEPT_FOR: Duration = Duration::from_hours(7 * 24);

/// If a broker has not responded to a request after this time, Tanist also asks another broker. A
/// healthy broker needs 5 to 8 ms.
pub const HEDGE_AFTER: Duration = Duration::from_millis(60);

/// How many brokers are asked at once for metadata, topic settings or reassignments. If their
/// metadata differs for a partition, the one with the higher leader epoch wins.
pub const BROKERS_PER_QUERY: usize = 2;

/// When several brokers are asked and the first has responded, Tanist waits at least this long for
/// a second response.
pub const SECOND_REPLY_WITHIN: Duration = Duration::from_millis(100);

/// The most attempts to reconnect in quick succession after a broker's connection has closed. The
/// attempts end sooner if the broker refuses two of them.
pub const QUICK_CONNECTS_MAX: u32 = 5;

/// How many connections in a row a broker must accept and then close before the node reports this
/// as a problem. A process that is being killed does it once or twice.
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
