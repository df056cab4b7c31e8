//! The times that several parts of the failure path share, and how they depend on each other.

use std::time::Duration;

use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, PING_INTERVAL};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;

/// How often a node judges the brokers and sends its report, and the trio leader decides, if
/// nothing changes.
pub const ROUND_INTERVAL: Duration = PING_INTERVAL;

/// The signs of one failure reach the trio leader within this time of each other. The nodes' pings
/// are up to one interval apart, and their reports add up to another interval.
pub const NOTICED_TOGETHER_WITHIN: Duration = PING_INTERVAL.saturating_mul(2);

/// Kafka never fences a broker this soon after its last heartbeat.
///
/// So a broker that is out of all ISRs by then has completed a controlled shutdown, even if older
/// metadata first made it look crashed. Before Kafka 4.0, brokers learn of a change up to half a
/// second late.
pub const KAFKA_FENCE_DELAY_MIN: Duration = Duration::from_secs(2);

/// By default, Kafka has fenced a dead broker after this time, and its partitions have new leaders.
pub const FENCED_WITHIN: Duration = DEFAULT_SESSION_TIMEOUT.saturating_add(Duration::from_secs(1));

/// A working follower has fetched each record within this time, even if it had to back off once
/// (`replica.fetch.backoff.ms`). So the offsets of suspicious partitions are sampled at this
/// interval.
pub const REPLICATED_WITHIN: Duration = Duration::from_secs(1);

/// An offset counts as standing still if it is the same in two samples that are this far apart.
/// This is a little less than the interval of the samples, because a sample can be early.
pub const STILL_MIN: Duration = REPLICATED_WITHIN.saturating_sub(Duration::from_millis(100));

/// Two regular readings of the offsets are at least this far apart.
pub const READING_GAP_MIN: Duration =
    LOG_END_OFFSET_INTERVAL.saturating_sub(Duration::from_secs(1));

/// If a high watermark stands still for this long although the leader has more records, Tanist
/// assumes that producers are waiting for it.
pub const STOPPED_AFTER: Duration = REPLICATED_WITHIN.saturating_mul(3);

/// How long the followers of a canary partition may take to fetch a record from its leader.
pub const CANARY_TIMEOUT: Duration = REPLICATED_WITHIN.saturating_mul(5);

/// How long followers may need to find a few new leaders. They wait after each refused request.
pub const SETTLES_WITHIN: Duration = REPLICATED_WITHIN.saturating_mul(7);

/// How long a healthy broker may hold back high watermarks after its start. By then, each of its
/// replicas keeps up, or Kafka has dropped it from the ISR.
pub const RECOVERS_WITHIN: Duration = REPLICA_LAG_TIME_MAX.saturating_mul(2);

/// A problem that has lasted for this long is not expected to end by itself.
pub const PERSISTENT_AFTER: Duration = FENCED_WITHIN;

/// How long a broker or controller may be down before Tanist raises a ticket alert.
pub const DOWN_MAX: Duration = Duration::from_mins(5);

/// Like [`DOWN_MAX`], for a broker after a controlled shutdown.
pub const SHUT_DOWN_MAX: Duration = Duration::from_mins(30);

/// How long an alert about something that is over stays, so that people get to read it. Examples are
/// a change that has deleted records, and the third failure of a broker.
pub const PAST_EVENT_SHOWN_FOR: Duration = Duration::from_hours(2);

/// The default of `replica.lag.time.max.ms`. A leader then drops the followers that do not fetch.
pub const REPLICA_LAG_TIME_MAX: Duration = Duration::from_secs(30);

const _: () = {
    assert!(
        CANARY_TIMEOUT.as_millis() < SETTLES_WITHIN.as_millis(),
        "a canary partition is judged before it can cause a finding"
    );

    let found_within = SETTLES_WITHIN
        .saturating_add(LOG_END_OFFSET_INTERVAL)
        .saturating_add(STOPPED_AFTER);
    assert!(
        found_within.as_millis() < REPLICA_LAG_TIME_MAX.as_millis(),
        "a new leader that is cut off is found while others are still in sync"
    );

    let deadline = REPLICA_LAG_TIME_MAX.as_millis() / 2;
    assert!(
        SETTLES_WITHIN.as_millis() < deadline,
        "a diagnosis gets its chance before the deadline for stuck partitions"
    );
    assert!(
        deadline + 2 * LOG_END_OFFSET_INTERVAL.as_millis() < REPLICA_LAG_TIME_MAX.as_millis(),
        "followers are still in sync at the deadline, also if its first and last readings are late"
    );
    assert!(
        REPLICATED_WITHIN.as_millis() + STILL_MIN.as_millis() < STOPPED_AFTER.as_millis(),
        "a follower that works is seen to fetch before a wait counts against it"
    );
};
