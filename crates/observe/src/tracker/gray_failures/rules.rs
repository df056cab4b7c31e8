//! The evidence for a stalled disk, and for clients that have stopped writing.
//! `docs/reference/failover-rules.md` says the same for operators.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::readings::{GrayEvidence, Readings, ReplicaLogEnd};
use tanist_failover::timing::{COPIED_WITHIN, ROUND_INTERVAL, STILL_MIN};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{LOG_END_INTERVAL, ProbeError, ProbeKind};
use tanist_model::kafka::topology::Partition;

/// Healthy brokers on a busy machine lag in the metadata log for up to 0.3 s, which is more than one
/// round.
const LAG_SUSPICIOUS_AFTER: Duration = ROUND_INTERVAL.saturating_mul(2);

/// How long a broker must lag before its disk counts as stalled: until two samples can show that
/// its logs stand still.
pub(super) const STALLED_AFTER: Duration = COPIED_WITHIN.saturating_mul(2);

/// A log counts as busy at some time if it has grown within this time before. That covers two
/// regular readings.
const BUSY_WITHIN: Duration = LOG_END_INTERVAL.saturating_mul(3);

/// Writes count as stopped if they had flowed steadily for the first time, and have been missing
/// for the second. Producers with little traffic leave single partitions out for many seconds.
const STEADY_WRITES_MIN: Duration = LOG_END_INTERVAL
    .saturating_mul(4)
    .saturating_sub(COPIED_WITHIN);
pub(super) const WRITES_STOPPED_AFTER: Duration = LOG_END_INTERVAL
    .saturating_mul(2)
    .saturating_sub(COPIED_WITHIN);

/// A time in which a broker has not caught up with the metadata log.
#[derive(Debug, Clone, Copy)]
pub(super) struct LagEpisode {
    pub(super) began_at: Timestamp,
    /// The same, or the end of the broker's last pause. Only the time since then is evidence.
    pub(super) since: Timestamp,
    /// When it first passed a request on to the active controller although its lag was suspicious.
    pub(super) forwards_since: Option<Timestamp>,
}

impl LagEpisode {
    pub(super) fn note_forwarded(&mut self, sent_at: Timestamp, answered_at: Timestamp) {
        if self.is_suspicious(sent_at) {
            self.forwards_since.get_or_insert(answered_at);
        }
    }

    pub(super) fn is_suspicious(&self, now: Timestamp) -> bool {
        now.since(self.since) >= LAG_SUSPICIOUS_AFTER
    }
}

/// Returns whether clients wrote to a replica so often before this time that a second without a
/// record is no chance.
pub(super) fn was_busy(replica: &ReplicaLogEnd, before: Timestamp) -> bool {
    replica
        .growth
        .grew_fast_after
        .is_some_and(|after| after >= before.minus(BUSY_WITHIN))
}

/// Judges a broker that lags in the metadata log.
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
    // If its link to the controllers has just been repaired, it needs a moment to catch up.
    let reaches_controller = lag
        .forwards_since
        .is_some_and(|since| now.since(since) >= LAG_SUSPICIOUS_AFTER);
    if now.since(lag.since) < STALLED_AFTER || !reaches_controller {
        return None;
    }

    // The page cache can take records for a while after the lag has begun.
    let grows = readings
        .replicas_of(broker)
        .any(|replica| replica.has_grown_after(lag.since) && replica.still_for() < STALLED_AFTER);
    if grows {
        return None;
    }

    let is_unreadable = readings
        .broker_probe_errors
        .get(&(ProbeKind::Offsets, broker))
        == Some(&ProbeError::NoAnswer);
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
fn stands_still(replica: &ReplicaLogEnd, since: Timestamp) -> bool {
    replica.requested_at >= since && replica.still_for() >= STILL_MIN
}

/// Judges whether clients have stopped writing to a broker, after a regular reading of its log
/// ends.
///
/// Tanist cannot see what clients see: they may use another address or another network. But if all
/// busy partitions of one leader stop together, while other leaders still get records of the same
/// topics, the clients probably cannot reach it. The producers may also just have stopped, so this
/// is never certain.
///
/// If the last reading has shown this already (`is_known`), a later disturbance cannot explain it.
/// `epochs_settled_at` says until when clients may be looking for a partition's new leader.
pub(super) fn stopped_writes(
    broker: BrokerId,
    is_known: bool,
    epochs_settled_at: &BTreeMap<PartitionId, Timestamp>,
    now: Timestamp,
    readings: &Readings,
) -> Option<GrayEvidence> {
    let topology = readings.topology()?;
    let has_grown_here = |replica: &ReplicaLogEnd| {
        let partition = topology.partitions.get(&replica.id);
        partition.is_some_and(|partition| replica.has_grown_under_leader(partition))
    };

    // A partition that the broker has just gained says nothing yet, and delays no other one.
    let mut led: Vec<ReplicaLogEnd> = written_as_leader(broker, readings).collect();
    led.retain(|replica| {
        let has_settled = epochs_settled_at
            .get(&replica.id)
            .is_none_or(|at| now.since(*at) >= WRITES_STOPPED_AFTER);
        is_known || has_settled || has_grown_here(replica)
    });
    let of_all = stop_of_logs(broker, &led, is_known, now, readings);
    if of_all.is_none() && !is_known {
        return None;
    }

    // Partitions that the broker has gained meanwhile were written to under their old leader. That
    // neither ends the failure, nor makes it younger.
    led.retain(has_grown_here);
    stop_of_logs(broker, &led, is_known, now, readings).or(of_all)
}

/// Applies the rule of [`stopped_writes`] to these logs of the broker.
fn stop_of_logs(
    broker: BrokerId,
    logs: &[ReplicaLogEnd],
    is_known: bool,
    now: Timestamp,
    readings: &Readings,
) -> Option<GrayEvidence> {
    if logs
        .iter()
        .any(|replica| replica.still_for() < WRITES_STOPPED_AFTER)
    {
        return None;
    }

    let since = logs
        .iter()
        .map(|replica| replica.growth.still_since)
        .max()?;
    let stopped: Vec<PartitionId> = logs
        .iter()
        .filter(|replica| was_steady(replica) && was_busy(replica, since))
        .map(|replica| replica.id)
        .collect();
    if stopped.len() < 2 {
        return None;
    }

    // Writes also stop if they wait for followers, or if Kafka refuses them.
    let topology = readings.topology()?;
    let throttled = &readings.tightly_throttled_topics() | &readings.moving_topics();
    let are_undisturbed = stopped.iter().all(|id| {
        let partition = topology.partitions.get(id);
        partition.is_some_and(Partition::is_fully_in_sync) && !throttled.contains(&id.topic)
    });
    let has_waiting_writes = readings
        .uncopied_records()
        .any(|uncopied| uncopied.leader == broker);
    if !is_known && (!are_undisturbed || has_waiting_writes) {
        return None;
    }

    // Only leaders' logs show clients. A follower can still be catching up after a burst has ended.
    let recently = now.minus(BUSY_WITHIN).max(since);
    let written: BTreeSet<TopicId> = readings
        .log_ends
        .keys()
        .flat_map(|other| written_as_leader(*other, readings))
        .filter(|replica| replica.has_grown_after(recently))
        .map(|replica| replica.id.topic)
        .collect();

    let partitions = stopped
        .iter()
        .filter(|id| written.contains(&id.topic))
        .count();
    (partitions >= 2).then_some(GrayEvidence {
        kind: FindingKind::ClientWritesStopped,
        since,
        partitions,
        is_certain: false,
        is_overdue: false,
    })
}

/// Returns the replicas that a broker leads, and that this node has seen grow.
fn written_as_leader(broker: BrokerId, readings: &Readings) -> impl Iterator<Item = ReplicaLogEnd> {
    readings
        .replicas_of(broker)
        .filter(|replica| replica.growth.grew_after.is_some())
        .filter(move |replica| leader_of(&replica.id, readings) == Some(broker))
}

fn was_steady(replica: &ReplicaLogEnd) -> bool {
    let growth = replica.growth;
    growth.still_since.since(growth.steady_since) >= STEADY_WRITES_MIN
}

pub(super) fn leader_of(id: &PartitionId, readings: &Readings) -> Option<BrokerId> {
    readings.topology()?.partitions.get(id)?.leader
}
