//! The rules by which a node decides that a broker's disk has stalled.
//! `docs/reference/failover-rules.md` describes them for operators.

use std::time::Duration;

use crate::readings::{GrayEvidence, Readings, ReplicaLogEndOffset};
use tanist_failover::timing::{REPLICATED_WITHIN, ROUND_INTERVAL, STILL_MIN};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, ProbeError, ProbeKind};

/// A lag in the metadata log is suspicious after this time, which is two rounds of probes. One
/// round is too short: healthy brokers on a busy machine lag for up to 0.3 s.
const LAG_SUSPICIOUS_AFTER: Duration = ROUND_INTERVAL.saturating_mul(2);

/// How long a broker must lag in the metadata log before its disk is regarded as stalled. In this
/// time, two samples of its log end offsets can show that its logs have stopped growing.
pub(super) const STALLED_AFTER: Duration = REPLICATED_WITHIN.saturating_mul(2);

/// A log counts as busy at some time if it has grown within this time before. That covers two
/// regular readings.
const BUSY_WITHIN: Duration = LOG_END_OFFSET_INTERVAL.saturating_mul(3);

/// A time in which a broker has not caught up with the metadata log.
#[derive(Debug, Clone, Copy)]
pub(super) struct LagEpisode {
    pub(super) began_at: Timestamp,
    /// `began_at`, or the end of the broker's last pause if that is later. Only the lag since this
    /// time is evidence of a stalled disk.
    pub(super) since: Timestamp,
    /// When the broker first forwarded a request to the active controller although its lag was
    /// suspicious. That shows that it can reach the controller.
    pub(super) forwards_since: Option<Timestamp>,
}

impl LagEpisode {
    pub(super) fn note_forwarded(&mut self, sent_at: Timestamp, responded_at: Timestamp) {
        if self.is_suspicious(sent_at) {
            self.forwards_since.get_or_insert(responded_at);
        }
    }

    pub(super) fn is_suspicious(&self, now: Timestamp) -> bool {
        now.since(self.since) >= LAG_SUSPICIOUS_AFTER
    }
}

/// Returns whether a replica received several records a second shortly before the time `before`. If
/// such a log gets no record for a second, that is hardly by chance.
pub(super) fn was_busy(replica: &ReplicaLogEndOffset, before: Timestamp) -> bool {
    replica
        .growth
        .grew_fast_after
        .is_some_and(|after| after >= before.minus(BUSY_WITHIN))
}

/// Returns the evidence of a stalled disk, if any, for a broker that lags in the metadata log.
///
/// It lags if it cannot store that log, or if it cannot reach the controllers. In the second case,
/// it still serves clients, and Kafka fences it by itself, so a failover would only interrupt them.
/// Two signs tell the cases apart, and both must agree: the broker still passes requests on to the
/// controller, and none of its logs grows any more. Without busy logs, the second sign is missing,
/// but then no client waits either.
pub(super) fn stalled_disk(
    broker: BrokerId,
    lag: LagEpisode,
    now: Timestamp,
    readings: &Readings,
) -> Option<GrayEvidence> {
    // Wait a moment after the first forwarded request. The broker's link to the controllers may
    // have just been repaired, and it then needs time to catch up.
    let reaches_controller = lag
        .forwards_since
        .is_some_and(|since| now.since(since) >= LAG_SUSPICIOUS_AFTER);
    if now.since(lag.since) < STALLED_AFTER || !reaches_controller {
        return None;
    }

    // A log that still grows rules out a stalled disk. Only recent growth does, because the page
    // cache can accept records for a while after the disk has stalled.
    let grows = readings
        .replicas_of(broker)
        .any(|replica| replica.has_grown_after(lag.since) && replica.still_for() < STALLED_AFTER);
    if grows {
        return None;
    }

    let is_unreadable = readings
        .broker_probe_errors
        .get(&(ProbeKind::Offsets, broker))
        == Some(&ProbeError::NoResponse);
    let partitions = readings
        .replicas_of(broker)
        .filter(|replica| was_busy(replica, lag.began_at))
        .filter(|replica| is_unreadable || stands_still(replica, lag.since))
        .count();

    (partitions > 0).then_some(GrayEvidence {
        kind: FindingKind::DiskStalled,
        since: lag.since,
        partitions,
        is_certain: true,
        is_overdue: false,
    })
}

/// Returns whether a reading from `since` or later shows that the log has stopped growing.
fn stands_still(replica: &ReplicaLogEndOffset, since: Timestamp) -> bool {
    replica.requested_at >= since && replica.still_for() >= STILL_MIN
}
