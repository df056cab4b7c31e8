//! Finds out why a consumer group is behind. A wrong cause is worse than none. So Tanist rules out
//! Kafka before it blames a consumer, and it names a cause only if it has evidence for that cause.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::members::Readers;
use super::position::{COMMIT_INTERVAL_MAX, Position, TOLERANCE_MIN};
use super::unread::Unread;
use super::{Group, GroupContext, MISSES_MIN, wall_ms};
use crate::DurationCounts;
use tanist_model::answer::group::{Diagnosis, GroupState, LagCause, MissingEvidence, Pace, Rates};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::metadata::OFFSETS_TOPIC;
use tanist_model::operator::question::NamedPartition;
use tanist_observe::partition_health::FreshFailures;

/// A broker that needs this long for a ping slows its consumers down.
const SLOW_RESPONSE: Duration = Duration::from_millis(250);

/// For this long after a group's coordinator or the leader of its worst partition was slow, Tanist
/// does not blame the lag on the speed of the group's clients. The group's measured rates still
/// include the time in which the broker was slow.
const SLOWNESS_KEPT_FOR: Duration = Duration::from_mins(3);

/// A hot partition receives this many times the mean of the other partitions of its topic.
const HOT_FACTOR: u64 = 3;

const TOO_EARLY: LagCause = LagCause::Unknown(MissingEvidence::TooEarly);
const KAFKA_UNCLEAR: LagCause = LagCause::Unknown(MissingEvidence::KafkaUnclear);

/// How quickly the brokers respond to pings.
#[derive(Debug, Default)]
pub(super) struct Pings {
    /// The histogram of each broker's response times, as it was at the last reading.
    counts: BTreeMap<BrokerId, DurationCounts>,
    /// The mean response time between the last two readings. Brokers without a response are
    /// missing.
    means: BTreeMap<BrokerId, Duration>,
    /// When each broker was last slow, unless that is long ago.
    slow_at: BTreeMap<BrokerId, Timestamp>,
}

/// How well Kafka serves consumers now.
pub(super) struct KafkaHealth<'a> {
    pub(super) context: &'a GroupContext,
    silent_brokers: &'a BTreeSet<BrokerId>,
    pings: &'a Pings,
    /// `__consumer_offsets` and its number of partitions, if Tanist may describe it.
    offsets_topic: Option<(TopicId, usize)>,
}

/// The state of the broker that stores the commits of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CoordinatorState {
    Works,
    /// The coordinator has the only in-sync replica of the group's partition of
    /// `__consumer_offsets`. That may be too few for commits, but Tanist may not read
    /// `min.insync.replicas`.
    MayRefuseCommits,
    RefusesCommits,
    Unavailable(Option<BrokerId>),
}

impl Pings {
    pub(super) fn note(&mut self, counts: &BTreeMap<BrokerId, DurationCounts>, now: Timestamp) {
        let previous = std::mem::replace(&mut self.counts, counts.clone());
        let mean = |(broker, all): (&BrokerId, &DurationCounts)| {
            Some((*broker, all.mean_since(previous.get(broker))?))
        };
        self.means = counts.iter().filter_map(mean).collect();
        let slow = self
            .means
            .iter()
            .filter(|(_, time)| **time >= SLOW_RESPONSE);
        self.slow_at.extend(slow.map(|(broker, _)| (*broker, now)));
        self.slow_at
            .retain(|_, at| now.since(*at) < SLOWNESS_KEPT_FOR);
    }
}

impl<'a> KafkaHealth<'a> {
    pub(super) fn new(
        context: &'a GroupContext,
        pings: &'a Pings,
        silent_brokers: &'a BTreeSet<BrokerId>,
    ) -> Self {
        let metadata = &context.metadata;
        let offsets_topic = metadata
            .topics
            .iter()
            .find(|(_, topic)| topic.name == OFFSETS_TOPIC);
        let offsets_topic = offsets_topic.map(|(id, _)| (*id, metadata.partitions_of(*id).count()));
        Self {
            context,
            silent_brokers,
            pings,
            offsets_topic,
        }
    }

    /// Returns whether the group's coordinator responds and can store commits. `last_known` is the
    /// broker that last listed the group. It is used if the metadata does not show the coordinator.
    pub(super) fn coordinator_state(&self, group: &str, last_known: BrokerId) -> CoordinatorState {
        let metadata = &self.context.metadata;
        let id = self.offsets_topic.and_then(|(topic, count)| {
            Some(PartitionId {
                topic,
                number: offsets_partition(group, i32::try_from(count).ok()?)?,
            })
        });
        let found = id.and_then(|id| metadata.partitions.get_key_value(&id));
        let broker = found.map_or(Some(last_known), |(_, partition)| partition.leader);
        if broker.is_none_or(|broker| self.silent_brokers.contains(&broker)) {
            return CoordinatorState::Unavailable(broker);
        }
        let Some((id, partition)) = found else {
            return CoordinatorState::Works;
        };

        let topic = metadata.topics.get(&id.topic);
        if !FreshFailures::default()
            .outlook(metadata, (id, partition, topic))
            .now
            .accepts_writes()
        {
            CoordinatorState::RefusesCommits
        } else if partition.min_isr(topic).is_none()
            && partition.isr.len() == 1
            && partition.replicas.len() > 1
        {
            CoordinatorState::MayRefuseCommits
        } else {
            CoordinatorState::Works
        }
    }

    fn leader(&self, id: &PartitionId) -> Option<BrokerId> {
        self.context.metadata.partitions.get(id)?.leader
    }

    pub(super) fn partition_name(&self, id: &PartitionId) -> Option<NamedPartition> {
        Some(NamedPartition {
            topic: self.context.metadata.topics.get(&id.topic)?.name.clone(),
            number: id.number,
        })
    }
}

/// Returns the partition of `__consumer_offsets` for a group. Kafka takes Java's hash code of the
/// name.
pub(super) fn offsets_partition(group: &str, partitions: i32) -> Option<i32> {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    hash.checked_abs().unwrap_or(0).checked_rem(partitions)
}

impl Group {
    /// Returns why the group is behind, or why Tanist cannot tell. Returns `None` if the group
    /// keeps up, or has no partitions.
    pub(super) fn diagnose(
        &self,
        coordinator: CoordinatorState,
        kafka: &KafkaHealth<'_>,
        now: Timestamp,
    ) -> Option<Diagnosis> {
        self.cause_of_lag(coordinator, kafka, now).or_else(|| {
            let (id, owner, missing) = self.missing_evidence()?;
            self.diagnosis(LagCause::Unknown(missing), id, owner, kafka)
        })
    }

    fn diagnosis(
        &self,
        cause: LagCause,
        id: &PartitionId,
        owner: Option<usize>,
        kafka: &KafkaHealth<'_>,
    ) -> Option<Diagnosis> {
        let of_topic = self.positions.range(PartitionId::all_of(id.topic));
        Some(Diagnosis {
            cause,
            partition: kafka.partition_name(id)?,
            records_in_topic: of_topic
                .map(|(_, position)| position.progress.lag.records)
                .fold(0, u64::saturating_add),
            member: owner.and_then(|owner| self.membership.members.as_ref()?.get(owner).cloned()),
            rates: self
                .positions
                .get(id)
                .and_then(|position| position.progress.rates),
            kafka_responds_in: None,
        })
    }

    /// Returns a partition in which Tanist cannot tell whether the group keeps up, the index of the
    /// member that reads it, and the evidence that is missing.
    fn missing_evidence(&self) -> Option<(&PartitionId, Option<usize>, MissingEvidence)> {
        let uncommitted = self
            .uncommitted
            .iter()
            .filter(|(_, partition)| !partition.is_known());
        let uncommitted =
            uncommitted.map(|(id, partition)| (id, partition.owner, MissingEvidence::NoCommit));
        let doubted = self
            .subscribed()
            .filter_map(|(id, position)| Some((id, position.owner, position.doubt?)));
        let unread = self
            .subscribed()
            .filter(|(id, position)| position.unread != Unread::Nothing && self.lacks_reader(id));
        doubted
            .chain(unread.map(|(id, _)| (id, None, MissingEvidence::NoMemberNow)))
            .chain(uncommitted)
            .next()
    }

    fn cause_of_lag(
        &self,
        coordinator: CoordinatorState,
        kafka: &KafkaHealth<'_>,
        now: Timestamp,
    ) -> Option<Diagnosis> {
        let (id, worst) = self.worst_partition(now)?;
        let response_time = |broker: BrokerId| Some((*kafka.pings.means.get(&broker)?, broker));
        let slowest = kafka
            .leader(id)
            .and_then(response_time)
            .zip(response_time(self.coordinator));
        let slowest = slowest.map(|(leader, coordinator)| leader.max(coordinator));
        let was_slow = |broker: BrokerId| kafka.pings.slow_at.contains_key(&broker);
        let was_fast = !was_slow(self.coordinator) && !kafka.leader(id).is_some_and(was_slow);
        let still_commits = worst.is_being_read(self.tolerance, now);

        let cause = match (coordinator, slowest) {
            (CoordinatorState::Unavailable(broker), _) if self.misses >= MISSES_MIN => {
                LagCause::NoCoordinator(broker)
            }
            // Tanist cannot read the partition's offsets, but the group still commits. So the
            // leader may be unreachable only for Tanist.
            _ if worst.misses >= MISSES_MIN && still_commits && kafka.leader(id).is_some() => {
                KAFKA_UNCLEAR
            }
            _ if worst.misses >= MISSES_MIN => LagCause::NoLeader(kafka.leader(id)),
            _ if !self.is_behind() => return None,
            (CoordinatorState::RefusesCommits, _) => LagCause::CommitsRefused,
            _ if self.membership.is_in_crash_loop(
                worst.moved_at,
                now.minus(worst.progress.lag.time),
                now,
            ) =>
            {
                LagCause::CrashLoop
            }
            _ if self.lacks_reader(id) => self.cause_without_reader(id, worst, now),
            (CoordinatorState::Works, Some(_))
                if was_fast && self.misses == 0 && worst.misses == 0 =>
            {
                self.cause_in_clients(id, worst, now)
            }
            (CoordinatorState::Works, Some((time, broker)))
                if time >= SLOW_RESPONSE && self.lags_only_on(broker, kafka) =>
            {
                LagCause::SlowBroker(broker)
            }
            _ => KAFKA_UNCLEAR,
        };

        Some(Diagnosis {
            kafka_responds_in: slowest.map(|(time, _)| time),
            ..self.diagnosis(cause, id, worst.owner, kafka)?
        })
    }

    fn worst_partition(&self, now: Timestamp) -> Option<(&PartitionId, &Position)> {
        let (id, oldest) = self.subscribed().max_by_key(|(id, position)| {
            let progress = position.progress;
            let has_records =
                position.unread == Unread::Records || position.is_being_read(self.tolerance, now);
            (
                progress.is_behind,
                position.misses >= MISSES_MIN,
                self.lacks_reader(id),
                has_records,
                progress.lag,
            )
        })?;

        if !oldest.progress.is_behind || oldest.misses > 0 || self.is_stuck(oldest, now) {
            return Some((id, oldest));
        }

        // A busy partition also delays the other partitions of the same member. So among that
        // member's late partitions, choose the one with the most unread records.
        let is_late_too =
            |other: &Position| other.progress.lag.time >= oldest.progress.lag.time / 2;
        let of_member = self
            .subscribed()
            .filter(|(_, other)| other.owner == oldest.owner && is_late_too(other));
        of_member.max_by_key(|(_, position)| position.progress.lag.records)
    }

    /// Returns whether people should hear that the group no longer reads a partition.
    pub(super) fn has_stopped(&self, now: Timestamp) -> bool {
        self.subscribed().any(|(_, position)| {
            position.progress.is_behind
                && self.is_stuck(position, now)
                && position.progress.lag.time >= COMMIT_INTERVAL_MAX
        })
    }

    /// Returns whether Tanist sees no consumer for a partition.
    pub(super) fn lacks_reader(&self, id: &PartitionId) -> bool {
        match self.membership.state {
            // In an empty group, new commits show consumers that assign partitions to themselves.
            // If the group's consumers used to subscribe, one such commit may come from a tool, so
            // two are needed.
            GroupState::Empty => self.commits_without_members <= u8::from(self.subscribes),
            GroupState::Rebalancing | GroupState::Stable => {
                matches!(self.membership.readers(id.topic), Some(Readers::LostAt(_)))
            }
        }
    }

    /// Returns the cause of the lag in a partition that has no consumer. The cause stays unknown if
    /// the consumer has only just left, because it may be restarting.
    fn cause_without_reader(&self, id: &PartitionId, worst: &Position, now: Timestamp) -> LagCause {
        let has_lasted = |since: Timestamp| now.since(since) >= TOLERANCE_MIN;
        match (
            self.membership.state,
            self.membership.emptied_at(),
            self.membership.readers(id.topic),
        ) {
            (GroupState::Empty, Some(at), _) if has_lasted(at) => LagCause::NoMembers {
                since_wall_ms: Some(wall_ms(at)),
            },
            (GroupState::Empty, None, _)
                if self.subscribes || worst.progress.lag.time >= COMMIT_INTERVAL_MAX =>
            {
                LagCause::NoMembers {
                    since_wall_ms: None,
                }
            }
            (GroupState::Rebalancing | GroupState::Stable, _, Some(Readers::LostAt(at)))
                if has_lasted(at) =>
            {
                LagCause::NoReader {
                    since_wall_ms: wall_ms(at),
                }
            }
            _ => LagCause::Unknown(MissingEvidence::NoMemberNow),
        }
    }

    /// Returns whether the group is behind only in partitions that `broker` leads, and also reads a
    /// partition whose leader responds quickly.
    fn lags_only_on(&self, broker: BrokerId, kafka: &KafkaHealth<'_>) -> bool {
        let is_fast = |id| {
            kafka
                .leader(id)
                .and_then(|leader| kafka.pings.means.get(&leader))
                .is_some_and(|time| *time < SLOW_RESPONSE)
        };
        let mut behind = self
            .subscribed()
            .filter(|(_, position)| position.progress.is_behind);
        behind.all(|(id, _)| kafka.leader(id) == Some(broker))
            && self.subscribed().any(|(id, _)| is_fast(id))
    }

    fn is_stuck(&self, position: &Position, now: Timestamp) -> bool {
        self.tolerance.time() <= now.since(position.waiting_since)
            && (self.tolerance.usual_wait.is_some()
                || position.progress.lag.time >= COMMIT_INTERVAL_MAX)
    }

    /// Looks for the cause among the consumers and producers, when Kafka is ruled out.
    fn cause_in_clients(&self, id: &PartitionId, worst: &Position, now: Timestamp) -> LagCause {
        let tolerance = self.tolerance.time();
        let commits_regularly = now.since(worst.waiting_since) <= tolerance / 2;
        let pace = if commits_regularly {
            worst.progress.rates.map(|rates| (rates.pace(), rates))
        } else {
            None
        };
        let rebalanced_recently = self.membership.has_rebalanced_within(tolerance, now);
        let reset_at = self
            .positions
            .values()
            .filter_map(|position| position.reset_at)
            .max();

        let reads_something = self
            .subscribed()
            .any(|(_, position)| now.since(position.unchanged_since()) <= tolerance / 2);
        match (reset_at.filter(|at| self.kept_up_at < *at), pace) {
            (Some(_), _) if reads_something && !self.is_stuck(worst, now) => LagCause::OffsetsReset,
            (_, Some((Pace::Faster, _))) => LagCause::CatchingUp,
            _ if !commits_regularly && worst.waits_for_transaction() => LagCause::OpenTransaction,
            _ if rebalanced_recently && self.membership.keeps_rebalancing() => LagCause::Rebalances,
            _ if rebalanced_recently => TOO_EARLY,
            _ if self.is_stuck(worst, now) => self.cause_of_standstill(worst, now),
            (_, Some((Pace::Slower, rates))) => self.cause_of_slowness(id, worst, rates),
            (_, Some((Pace::Same, _))) => LagCause::Unknown(MissingEvidence::SamePace),
            (_, None) => TOO_EARLY,
        }
    }

    fn cause_of_standstill(&self, worst: &Position, now: Timestamp) -> LagCause {
        let of_member = self
            .subscribed()
            .map(|(_, position)| position)
            .filter(|other| other.owner == worst.owner);
        let newest = of_member
            .max_by_key(|position| position.unchanged_since())
            .unwrap_or(worst);
        let last_commit = newest.unchanged_since();
        if self.tolerance.time() <= now.since(last_commit) {
            LagCause::StuckMember {
                since_wall_ms: wall_ms(last_commit),
            }
        } else if self.tolerance.time() <= last_commit.since(worst.waiting_since)
            && !newest.progress.is_behind
        {
            // The member is stuck in this partition, because it commits in another one and keeps up
            // there. A member that is merely slow would be behind in that other partition too.
            LagCause::StuckPartition {
                since_wall_ms: wall_ms(worst.unchanged_since()),
            }
        } else {
            TOO_EARLY
        }
    }

    fn cause_of_slowness(&self, id: &PartitionId, worst: &Position, rates: Rates) -> LagCause {
        let others = self
            .positions
            .range(PartitionId::all_of(id.topic))
            .filter(|(other, _)| *other != id);
        let others: Vec<u64> = others
            .filter_map(|(_, other)| Some(other.progress.rates?.written_per_min))
            .collect();
        let sum = others.iter().copied().fold(0, u64::saturating_add);
        let mean = u64::try_from(others.len())
            .ok()
            .and_then(|count| sum.checked_div(count));
        let before = worst.kept_up_with_per_min;

        // Blame the producers' traffic only if the consumer still reads about as fast as when it
        // kept up.
        if before.is_none_or(|before| rates.read_per_min >= before - before / 5) {
            if mean.is_some_and(|mean| mean.saturating_mul(HOT_FACTOR) <= rates.written_per_min) {
                return LagCause::HotPartition;
            }
            if let Some(before_per_min) =
                before.filter(|before| before.saturating_add(before / 2) <= rates.written_per_min)
            {
                return LagCause::MoreTraffic { before_per_min };
            }
        }

        let of_other_members = self
            .subscribed()
            .filter(|(_, other)| other.owner.is_some() && other.owner != worst.owner);
        let paces: Vec<Rates> = of_other_members
            .filter_map(|(_, other)| other.progress.rates)
            .collect();
        let others_keep_up = paces.iter().any(|rates| rates.read_per_min > 0)
            && paces.iter().all(|rates| rates.pace() != Pace::Slower);
        if others_keep_up {
            LagCause::SlowMember
        } else {
            LagCause::SlowConsumers
        }
    }
}
