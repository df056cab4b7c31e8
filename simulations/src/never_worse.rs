//! Check S16: compares what producers experience in a world with Tanist, and in the same world with
//! Kafka alone.
//!
//! It needs no list of mistakes. Each written partition is compared with itself, so a gain on one
//! partition never excuses harm to another. Check S10 covers replicas, because Kafka alone never
//! removes one.

use std::time::Duration;

use crate::checks::BrokerFault;
use crate::kafka::Kafka;
use crate::kafka::fault::FaultKind;
use crate::outage_meter::{PartitionHistory, PartitionService};
use tanist_model::basics::time::Timestamp;

/// A partition may refuse writes for this long after each new leader epoch. A follower that asks
/// its leader too early waits for this long (`replica.fetch.backoff.ms`). While brokers apply
/// metadata late, their delay is added.
const LEADER_CHANGE_PAUSE: Duration = Duration::from_secs(1);

/// Smaller differences are not clear. The two runs draw other random numbers, so a broker is fenced
/// or started some seconds sooner or later.
const CLEAR_DIFFERENCE: Duration = Duration::from_secs(5);

/// The guard lets a plan lose this many acks=1 records of a topic.
const ACKS_ONE_LOSS_MAX: u64 = 10_000;

/// What producers have experienced in one run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Experience<'a> {
    pub(crate) history: &'a PartitionHistory,
    pub(crate) ended_at: Timestamp,
    pub(crate) faults: &'a [BrokerFault],

    pub(crate) kafka: &'a Kafka,
}

/// Describes the first way in which producers have fared clearly worse than with Kafka alone.
pub(crate) fn harm(with_tanist: Experience<'_>, kafka_alone: Experience<'_>) -> Option<String> {
    let [own, other] = [with_tanist, kafka_alone].map(|run| run.kafka.truth());
    if own.lost_records() > other.lost_records() {
        return Some("more acks=all records are lost than with Kafka alone".to_owned());
    }

    let acks_one = own
        .lost_unreplicated()
        .saturating_sub(other.lost_unreplicated());
    if acks_one > ACKS_ONE_LOSS_MAX {
        return Some(format!(
            "{acks_one} more acks=1 records are lost than with Kafka alone"
        ));
    }

    with_tanist.history.iter().find_map(|(id, states)| {
        let (refused, pauses) = refused_time(states, with_tanist);
        let (alone, _) = refused_time(kafka_alone.history.get(id)?, kafka_alone);
        (refused > alone + pauses + CLEAR_DIFFERENCE).then(|| {
            format!(
                "{} refused writes for {refused:?}, and for {alone:?} with Kafka alone",
                own.partition_name(*id)
            )
        })
    })
}

/// Returns for how long a partition has refused writes, and the part of that time which was the
/// usual pause after a new leader epoch.
fn refused_time(
    states: &[(Timestamp, PartitionService)],
    run: Experience<'_>,
) -> (Duration, Duration) {
    let mut refused = Duration::ZERO;
    let mut pauses = Duration::ZERO;
    let mut epoch = states.first().and_then(|(_, first)| first.leader_epoch);
    let mut may_pause_until = Timestamp(0);

    let ends = states
        .iter()
        .skip(1)
        .map(|(at, _)| *at)
        .chain([run.ended_at]);
    for (&(at, service), until) in states.iter().zip(ends) {
        if service.leader_epoch != epoch {
            epoch = service.leader_epoch;
            may_pause_until = at.plus(LEADER_CHANGE_PAUSE + metadata_delay(run.faults, at));
        }
        if service.refuses_writes {
            refused += until.since(at);
            pauses += may_pause_until.min(until).since(at);
        }
    }
    (refused, pauses)
}

fn metadata_delay(faults: &[BrokerFault], at: Timestamp) -> Duration {
    let delays = faults.iter().filter_map(|fault| match fault.kind {
        FaultKind::MetadataDelay(delay) if fault.is_recent_at(at, delay) => Some(delay),
        _ => None,
    });
    delays.max().unwrap_or_default()
}
