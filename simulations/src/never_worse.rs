//! Compares what producers experience in a world with Tanist, and in the same world with Kafka
//! alone. The result is check S16, and the verdict in the summary of a scenario.
//!
//! The comparison finds harm without a list of known mistakes. Each partition with producers is
//! compared with the same partition in the other run, so a gain on one partition never excuses harm
//! to another. Lost replicas are left to check S10, because Kafka alone never removes one.

use std::time::Duration;

use crate::checks::{BrokerFault, tolerated_loss};
use crate::kafka::Kafka;
use crate::kafka::fault::FaultKind;
use crate::kafka::protocol::Acks;
use crate::outage_meter::{PartitionHistory, Producers};
use tanist_model::basics::ids::PartitionId;
use tanist_model::basics::time::Timestamp;

/// A partition may refuse writes for this long after each new leader epoch without that counting as
/// harm. A follower that fetches before its new leader is ready backs off for this long
/// (`replica.fetch.backoff.ms`). If brokers apply metadata late, their delay is added.
const LEADER_CHANGE_PAUSE: Duration = Duration::from_secs(1);

/// By how much a partition's outages must differ between the runs with and without Tanist to count
/// as better or worse. Once the two runs diverge, so do their random delays, and a broker is fenced
/// or started some seconds sooner or later.
pub const CLEAR_DIFFERENCE: Duration = Duration::from_secs(5);

/// What producers have experienced in one run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Experience<'a> {
    pub(crate) history: &'a PartitionHistory,
    pub(crate) producers: &'a Producers,
    pub(crate) ended_at: Timestamp,
    pub(crate) faults: &'a [BrokerFault],

    pub(crate) kafka: &'a Kafka,
}

/// Whether producers have clearly gained or lost by Tanist. Any clear harm outweighs all gains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Verdict {
    Better,
    Equal,
    Worse,
}

/// How a run with Tanist differs from the same run with Kafka alone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Difference {
    /// How many partitions were compared: the written ones, or all if no client writes.
    pub partitions: usize,
    /// How many partitions have refused writes for a clearly shorter time with Tanist.
    pub better: usize,
    pub worse: Vec<LongerOutage>,
    /// How many more records were lost with Tanist. It is negative if Kafka alone has lost more.
    pub more_lost_acks_all: i64,
    pub more_lost_acks_one: i64,
    /// The two runs may differ by this many lost `acks=1` records. It is the loss that check S21
    /// would allow in the run that has lost more.
    pub tolerated_acks_one: u64,
}

/// A partition that has refused writes for clearly longer than with Kafka alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LongerOutage {
    pub partition: String,
    pub with_tanist: Duration,
    pub kafka_alone: Duration,
}

impl Difference {
    pub(crate) fn between(with_tanist: Experience<'_>, kafka_alone: Experience<'_>) -> Self {
        let [own, other] = [with_tanist, kafka_alone].map(|run| run.kafka.truth());
        let mut difference = Self {
            more_lost_acks_all: excess(own.lost_records(), other.lost_records()),
            more_lost_acks_one: excess(
                own.lost_unreplicated_by_now(),
                other.lost_unreplicated_by_now(),
            ),
            ..Self::default()
        };
        let loser = if difference.more_lost_acks_one > 0 {
            with_tanist
        } else {
            kafka_alone
        };
        difference.tolerated_acks_one = tolerated_loss(loser.kafka, loser.ended_at);

        for id in with_tanist.history.keys() {
            let acks = match with_tanist.producers.get(id) {
                Some(acks) => *acks,
                None if with_tanist.producers.is_empty() => Acks::All,
                None => continue,
            };
            // Skip partitions that only one run has, such as those that a person has added through
            // Tanist.
            let (Some((refused, pauses)), Some((alone, pauses_alone))) = (
                refused_time(with_tanist, *id, acks),
                refused_time(kafka_alone, *id, acks),
            ) else {
                continue;
            };

            difference.partitions += 1;
            if refused > alone + pauses + CLEAR_DIFFERENCE {
                difference.worse.push(LongerOutage {
                    partition: own.partition_name(*id),
                    with_tanist: refused,
                    kafka_alone: alone,
                });
            } else if alone > refused + pauses_alone + CLEAR_DIFFERENCE {
                difference.better += 1;
            }
        }

        difference
    }

    /// Returns `Worse` exactly if check S16 fails. `Better` needs a gain beyond the same margins
    /// that apply to a harm.
    pub fn verdict(&self) -> Verdict {
        let has_gain = self.better > 0
            || self.more_lost_acks_all < 0
            || (self.more_lost_acks_one < 0 && self.has_clear_acks_one_loss());
        if self.harm().is_some() {
            Verdict::Worse
        } else if has_gain {
            Verdict::Better
        } else {
            Verdict::Equal
        }
    }

    fn has_clear_acks_one_loss(&self) -> bool {
        self.more_lost_acks_one.unsigned_abs() > self.tolerated_acks_one
    }

    /// Describes the first way in which producers have fared clearly worse than with Kafka alone.
    pub(crate) fn harm(&self) -> Option<String> {
        if self.more_lost_acks_all > 0 {
            return Some("more acks=all records are lost than with Kafka alone".to_owned());
        }
        if self.more_lost_acks_one > 0 && self.has_clear_acks_one_loss() {
            return Some(format!(
                "{} more acks=1 records are lost than with Kafka alone",
                self.more_lost_acks_one
            ));
        }

        let first = self.worse.first()?;
        Some(format!(
            "{} refused writes for {:?}, and for {:?} with Kafka alone",
            first.partition, first.with_tanist, first.kafka_alone
        ))
    }
}

fn excess(own: u64, other: u64) -> i64 {
    i64::try_from(own)
        .unwrap_or(i64::MAX)
        .saturating_sub_unsigned(other)
}

/// Returns for how long a partition has refused writes, and the part of that time which was the
/// usual pause after a new leader epoch. `None` if this run does not have the partition.
fn refused_time(run: Experience<'_>, id: PartitionId, acks: Acks) -> Option<(Duration, Duration)> {
    let states = run.history.get(&id)?;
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

        let refuses = match acks {
            Acks::All => service.refuses_acks_all,
            Acks::Leader => service.refuses_acks_one,
        };
        if refuses {
            refused += until.since(at);
            pauses += may_pause_until.min(until).since(at);
        }
    }
    Some((refused, pauses))
}

fn metadata_delay(faults: &[BrokerFault], at: Timestamp) -> Duration {
    let delays = faults.iter().filter_map(|fault| match fault.kind {
        FaultKind::MetadataDelay(delay) if fault.is_recent_at(at, delay) => Some(delay),
        _ => None,
    });
    delays.max().unwrap_or_default()
}
