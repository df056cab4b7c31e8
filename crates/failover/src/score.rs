//! Scores the replicas of a partition as candidates for its next leader.
//!
//! On the path of a crash, the planner (`plan/choose.rs`) calls this for each partition of the
//! failed broker, with the followers' log end offsets. It takes the candidate with the lowest
//! score, and the finished plan goes to the guard.
//!
//! A planned move, such as a demotion or a drain, uses the same scores (`plan/successors.rs`).
//!
//! A replica that breaks a hard rule, such as being in the ISR, gets an [`Ineligible`] reason
//! instead of a score. A score keeps all its parts, and [`Score::key`] says in which order they
//! count. A broker's load grows with each partition that the plan gives it, so the partitions
//! spread over the brokers.

mod lag;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::lag::ReplicaEnds;
pub use self::lag::noise_records;
use super::policy::{Policy, PromotionRule, ScorePolicy};
use super::votes;
use crate::timing::FENCED_WITHIN;
use tanist_model::basics::ids::{BrokerId, PartitionId, Rack};
use tanist_model::failover::broker_status::Eligibility;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::missing_records::MissingRecords;
use tanist_model::failover::observation::{LogEndOffset, Reachability};
use tanist_model::failover::plan::{
    Candidate, CandidateResult, FailedRack, Ineligible, Lag, LogEndOffsetsAge, Promotion, Score,
};
use tanist_model::failover::replication::StuckRemedy;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{BrokerState, Partition, PartitionSet};

/// Scores the candidates for the partitions of one plan. It counts the partitions that the plan has
/// given to each broker so far, so that later partitions go to less loaded brokers.
#[derive(Debug, Clone)]
pub struct LeaderScorer<'a> {
    snapshot: &'a Snapshot,
    policy: &'a ScorePolicy,
    failed: BTreeSet<BrokerId>,
    brokers: BTreeMap<BrokerId, BrokerCandidate>,
    leaders_by_rack: BTreeMap<Rack, u64>,
    even_share: EvenShare,
    is_metadata_stale: bool,
    /// Whether all failed brokers are leaders that respond, but whose followers do not fetch. The
    /// readings of their stuck partitions are then fresh. A stuck partition that needs an election
    /// may only go to a follower whose election ends the wait.
    remedies_stuck_partitions: bool,
}

/// A broker that has paused only once no longer counts as recently failed after it has been healthy
/// for this long. Otherwise, short pauses of two brokers would leave all partitions with the third.
const PAUSE_FORGIVEN_AFTER: Duration = Duration::from_secs(30);

/// A broker with two outages within this time counts as one that keeps failing, so its last pause
/// is not forgiven early.
const FAILS_AGAIN_WITHIN: Duration = Duration::from_hours(1);

/// The load part of a score reaches 1000 when a broker is this far above an even share of the load.
/// 500 permille is one and a half shares. The rack part uses the same scale.
const LOAD_EXCESS_MAX_PERMILLE: u64 = 500;

/// The penalty that a candidate in the failed broker's rack gets on the rack part of its score.
/// With the default weights, the penalty decides between brokers with a similar load. Leading 10 %
/// more than an even share outweighs it.
const FAILED_RACK_PERMILLE: u32 = 200;

/// The parts of a score are rounded down to a multiple of this value. Small differences then change
/// no choice, and partitions with equal scores share one entry in the audit record.
const ROUNDING_PERMILLE: u32 = 100;

/// An even share of incoming bytes counts as at least this rate. In a quieter cluster, differences
/// in traffic are too small to matter for the choice of a leader.
const QUIET_BYTES_PER_S: u64 = 1 << 20;

/// The load that a broker takes on when it leads one partition. An unknown rate is 0.
#[derive(Debug, Clone, Copy, Default)]
pub struct PartitionLoad {
    pub records_per_s: u64,
    pub bytes_per_s: u64,
    /// 1 for internal topics, whose leader coordinates groups or transactions. Otherwise 0.
    pub coordinators: u64,
}

/// The result of scoring all replicas of one partition as its next leader.
#[derive(Debug)]
pub struct ScoredPartition {
    /// One entry for each replica, in the order of the replica list. Their `rack` and
    /// `partitions_led` are not filled in yet, because that takes too long for each partition.
    pub candidates: Vec<Candidate>,
    /// Whether the lags come from log end offsets that were read after the failure, or from older
    /// ones.
    pub log_end_offsets: LogEndOffsetsAge,
    /// A follower that lags by up to this many records does not count as behind, because healthy
    /// followers differ by that much.
    pub noise_records: u64,
}

/// What scoring needs to know about a broker.
#[derive(Debug, Clone)]
struct BrokerCandidate {
    /// The first hard rule that the broker itself breaks, whatever the partition.
    ineligible: Option<Ineligible>,
    /// Whether the broker responds again, and is ineligible only because it has not yet done so for
    /// `detect.healthy_after`.
    is_only_recovering: bool,
    /// Replaces `ineligible` for a stuck partition whose wait would end if this broker became its
    /// leader. Such a partition waives two of the rules (see `broker_candidate`).
    ineligible_as_remedy: Option<Ineligible>,
    promotion: Promotion,
    is_slow: bool,
    has_failed_recently: bool,
    failed_rack: FailedRack,
    rack: Option<Rack>,
    health_permille: u32,
    leaders: u64,
    bytes_in: Option<u64>,
    /// How many partitions of internal topics the broker leads.
    coordinators: u64,
}

/// The load that each eligible broker would have if the cluster's load were spread evenly.
/// `per_broker`, `coordinators` and `per_rack` count partition leaders.
#[derive(Debug, Clone, Default)]
struct EvenShare {
    per_broker: u64,
    bytes_in: u64,
    coordinators: u64,
    per_rack: BTreeMap<Rack, u64>,
}

impl<'a> LeaderScorer<'a> {
    /// Prepares the scoring for one plan that replaces the `failed` brokers. They must all be in
    /// one rack.
    pub fn new(failed: BTreeSet<BrokerId>, snapshot: &'a Snapshot, policy: &'a Policy) -> Self {
        let failed_rack = failed_rack(&failed, snapshot, policy);
        Self::replacing(failed, failed_rack, snapshot, policy)
    }

    /// Prepares the scoring for a planned move that takes the leadership from the `leaving`
    /// brokers. They have not failed, so the other brokers of their racks get no penalty.
    pub fn for_planned_move(
        leaving: BTreeSet<BrokerId>,
        snapshot: &'a Snapshot,
        policy: &'a Policy,
    ) -> Self {
        Self::replacing(leaving, None, snapshot, policy)
    }

    fn replacing(
        failed: BTreeSet<BrokerId>,
        failed_rack: Option<(&Rack, FailedRack)>,
        snapshot: &'a Snapshot,
        policy: &'a Policy,
    ) -> Self {
        let metadata = snapshot.metadata.as_ref();
        let brokers: BTreeMap<BrokerId, BrokerCandidate> = metadata
            .brokers
            .keys()
            .map(|broker| {
                (
                    *broker,
                    broker_candidate(*broker, &failed, failed_rack, snapshot, policy),
                )
            })
            .collect();

        let mut leaders_by_rack: BTreeMap<Rack, u64> = BTreeMap::new();
        for (broker, candidate) in &brokers {
            // A failed broker's partitions do not count for its rack. `assign_leader` adds each of
            // them to the rack of its new leader.
            if let Some(rack) = &candidate.rack
                && !failed.contains(broker)
            {
                *leaders_by_rack.entry(rack.clone()).or_default() += candidate.leaders;
            }
        }

        let is_metadata_stale = snapshot.metadata_age > policy.limits.metadata_age_max;
        let even_share = even_share(&brokers);
        let remedies_stuck_partitions = failed.iter().all(|broker| {
            votes::gray_failure(*broker, snapshot, policy)
                .is_some_and(|(kind, _)| kind.lacks_followers())
        });
        Self {
            snapshot,
            policy: &policy.score,
            failed,
            brokers,
            leaders_by_rack,
            even_share,
            is_metadata_stale,
            remedies_stuck_partitions,
        }
    }

    /// Returns all replicas of a partition, each with its score or the first hard rule that it
    /// breaks. `ends` has the log end offsets of each replica, in the order of the replica list.
    ///
    /// If an eligible follower has not reported its log end offset since the failure, the
    /// comparison uses offsets that are some seconds old (decision 4). The best score may then go
    /// to a replica that no longer has the longest log, which can lose more `acks=1` records.
    /// Records that were acknowledged with `acks=all` are safe, because only in-sync replicas get a
    /// score (invariant 7).
    pub fn score_partition(
        &self,
        id: &PartitionId,
        partition: &Partition,
        ends: &[ReplicaEnds],
        load: PartitionLoad,
    ) -> ScoredPartition {
        let reassigning = partition.reassigning || self.snapshot.reassigning.contains(id);

        // If a replica reports a higher leader epoch than the metadata, there has been an election
        // that the metadata does not show. Then no replica is eligible. If only that replica were
        // ruled out, the plan would choose the one that learns of the election last.
        let is_outdated = ends
            .iter()
            .filter_map(|replica| replica.best_known()?.leader_epoch)
            .any(|epoch| epoch > partition.leader_epoch);

        let mut results = Vec::with_capacity(ends.len());
        for (position, replica) in ends.iter().enumerate() {
            let broker = replica.broker;
            let ineligible =
                self.ineligible(broker, id, partition, replica.best_known(), reassigning);
            let result = match (ineligible, self.brokers.get(&broker)) {
                (None, Some(_)) if is_outdated => Err(Ineligible::StaleMetadata),
                (None, Some(candidate)) => Ok(self.score(candidate, load, position)),
                (why, _) => Err(why.unwrap_or(Ineligible::NotActive)),
            };
            results.push((replica, result));
        }

        self.compare_logs(&results, partition, load.records_per_s)
    }

    /// Scores a replica as the successor of a leader that still works.
    ///
    /// That leader's log keeps growing, so offsets from different moments cannot be compared. The
    /// lag is the one that the guard counts: `missing` is what the follower lacked just after a
    /// reading of the leader. The guard also reads both again before the election, and rules on the
    /// age of the metadata. So neither a missing offset nor old metadata rules a replica out here.
    pub fn score_successor(
        &self,
        partition: &Partition,
        broker: BrokerId,
        missing: Option<MissingRecords>,
        load: PartitionLoad,
    ) -> Candidate {
        let result = match self.brokers.get(&broker) {
            _ if !partition.isr.contains(&broker) => Err(Ineligible::NotInIsr),
            None => Err(Ineligible::NotActive),
            // Only a failure is worth the risk of a suspected broker.
            Some(candidate) if candidate.promotion == Promotion::LastResort => {
                Err(Ineligible::Suspected)
            }
            // Its failback decides when a broker that has just failed leads again.
            Some(_)
                if self.snapshot.outage(broker).is_some()
                    && self.snapshot.may_lead(broker) == Eligibility::NotPreferred =>
            {
                Err(Ineligible::FailedBroker)
            }
            Some(candidate) => candidate.ineligible.map_or(Ok(candidate), Err),
        };

        let result = result.map(|candidate| {
            let position = partition.replicas.iter().position(|own| *own == broker);
            let lag = match missing {
                Some(missing) if missing.lags_beyond_limit() => Lag::Behind,
                Some(_) => Lag::WithinNoise,
                None => Lag::Unknown,
            };
            Score {
                lag,
                ..self.score(candidate, load, position.unwrap_or_default())
            }
        });
        Candidate {
            broker,
            lag_records_max: result.ok().and(missing).map(|missing| missing.lag_records),
            result: result.map_or_else(CandidateResult::Ineligible, CandidateResult::Score),
            rack: None,
            partitions_led: 0,
        }
    }

    /// Compares the log end offsets of a partition's replicas, and adds the lag to each score.
    ///
    /// There are two lags. `lag_records_max`, which people see, is the distance to the longest log
    /// of any surviving in-sync replica. `Score::lag`, which decides, is the distance to the
    /// longest log among the eligible replicas of the same [standing](Score::standing). Otherwise,
    /// a longer log that cannot be chosen could make all candidates count as behind.
    fn compare_logs(
        &self,
        results: &[(&ReplicaEnds, Result<Score, Ineligible>)],
        partition: &Partition,
        records_per_s: u64,
    ) -> ScoredPartition {
        let eligible = results
            .iter()
            .filter_map(|(ends, result)| Some((*ends, result.ok()?)));
        let age = lag::usable_age(
            eligible.clone().map(|(ends, _)| ends),
            partition,
            records_per_s,
        );
        let noise_records = lag::noise_records(age, records_per_s);

        let survivors = results
            .iter()
            .map(|(ends, _)| *ends)
            .filter(|ends| !self.failed.contains(&ends.broker) && in_sync(ends.broker, partition));
        let longest_surviving = lag::longest(survivors, age, partition);

        let mut candidates = Vec::with_capacity(results.len());
        for (ends, result) in results {
            let mut lag_records_max = None;
            let result = match (*result, ends.offset(age, partition)) {
                (Err(why), _) => CandidateResult::Ineligible(why),
                (Ok(score), None) => CandidateResult::Score(score),
                (Ok(score), Some(offset)) => {
                    let rivals = eligible
                        .clone()
                        .filter(|(_, rival)| rival.standing() == score.standing())
                        .map(|(ends, _)| ends);
                    let behind = lag::longest(rivals, age, partition).saturating_sub(offset);
                    let lag = if behind > noise_records {
                        Lag::Behind
                    } else {
                        Lag::WithinNoise
                    };

                    lag_records_max = Some(longest_surviving.saturating_sub(offset));
                    CandidateResult::Score(Score { lag, ..score })
                }
            };

            candidates.push(Candidate {
                broker: ends.broker,
                result,
                rack: None,
                partitions_led: 0,
                lag_records_max,
            });
        }

        ScoredPartition {
            candidates,
            log_end_offsets: age,
            noise_records,
        }
    }

    /// Adds the load of a partition to the broker that the plan has chosen as its leader, and to
    /// that broker's rack. The scores for the next partitions include it.
    pub fn assign_leader(&mut self, broker: BrokerId, load: PartitionLoad) {
        let Some(candidate) = self.brokers.get_mut(&broker) else {
            return;
        };

        candidate.leaders += 1;
        candidate.coordinators += load.coordinators;
        candidate.bytes_in = candidate
            .bytes_in
            .map(|bytes_in| bytes_in.saturating_add(load.bytes_per_s));
        if let Some(rack) = &candidate.rack {
            *self.leaders_by_rack.entry(rack.clone()).or_default() += 1;
        }
    }

    /// Returns the broker that Kafka would elect if the failed broker were fenced: the first active
    /// in-sync replica in the list (`PartitionChangeBuilder.electAnyLeader`).
    pub fn kafka_choice(&self, partition: &Partition) -> Option<BrokerId> {
        partition.replicas.iter().copied().find(|broker| {
            !self.failed.contains(broker)
                && in_sync(*broker, partition)
                && self.may_be_active(*broker)
        })
    }

    fn may_be_active(&self, broker: BrokerId) -> bool {
        let registration = self.snapshot.metadata.brokers.get(&broker);
        registration
            .is_some_and(|known| matches!(known.state, BrokerState::Active | BrokerState::Unknown))
    }

    /// Returns the first hard rule that keeps a replica from leading this partition, or `None` if
    /// the replica is eligible.
    fn ineligible(
        &self,
        broker: BrokerId,
        id: &PartitionId,
        partition: &Partition,
        end: Option<LogEndOffset>,
        reassigning: bool,
    ) -> Option<Ineligible> {
        if self.failed.contains(&broker) {
            return Some(Ineligible::FailedBroker);
        }
        if !in_sync(broker, partition) {
            return Some(Ineligible::NotInIsr);
        }

        let Some(candidate) = self.brokers.get(&broker) else {
            return Some(Ineligible::NotActive);
        };

        // If the only other choice is a suspected broker, a broker that has just returned may lead
        // already. It may fail again, but Tanist would see that at once. A suspected broker, from
        // which followers may still be unable to fetch, can block its partitions until a person
        // acts.
        let replaces_suspected =
            candidate.is_only_recovering && self.would_elect_suspected(partition);
        let broken_rule = if !self.remedies_stuck_partitions || !self.snapshot.needs_election(id) {
            candidate.ineligible
        } else if self.snapshot.is_remedy(StuckRemedy::Elect(broker), id) {
            candidate.ineligible_as_remedy
        } else {
            return Some(Ineligible::FollowerStalled);
        };
        if let Some(ineligible) = broken_rule
            && !replaces_suspected
        {
            return Some(ineligible);
        }

        if end.is_none() {
            return Some(Ineligible::LogEndOffsetUnknown);
        }
        if reassigning {
            return Some(Ineligible::Reassigning);
        }

        self.is_metadata_stale.then_some(Ineligible::StaleMetadata)
    }

    /// Returns whether the partition has eligible brokers in its ISR, and all of them are
    /// suspected: they have failed as leaders, and nothing has shown since that they are repaired.
    fn would_elect_suspected(&self, partition: &Partition) -> bool {
        let best = partition
            .isr
            .iter()
            .filter_map(|broker| self.brokers.get(broker))
            .filter(|candidate| candidate.ineligible.is_none())
            .map(|candidate| candidate.promotion)
            .min();

        best == Some(Promotion::LastResort)
    }

    /// Scores an eligible replica, apart from its lag.
    fn score(&self, candidate: &BrokerCandidate, load: PartitionLoad, position: usize) -> Score {
        // The part for incoming bytes is not capped at 1000. A partition with much traffic takes
        // every candidate far above its share, and should still go to the one with the least
        // traffic.
        let bytes_in_permille = candidate.bytes_in.map_or(0, |current| {
            unlimited_excess_permille(
                current.saturating_add(load.bytes_per_s),
                self.even_share.bytes_in.max(QUIET_BYTES_PER_S),
            )
        });
        let internal_permille = match load.coordinators {
            0 => 0,
            more => excess_permille(candidate.coordinators + more, self.even_share.coordinators),
        };

        let load_permille = excess_permille(candidate.leaders + 1, self.even_share.per_broker);
        let mut rack_permille = candidate.rack.as_ref().map_or(0, |rack| {
            let current = self.leaders_by_rack.get(rack).copied().unwrap_or_default();
            let even = self.even_share.per_rack.get(rack).copied();
            excess_permille(current + 1, even.unwrap_or_default())
        });
        if candidate.failed_rack != FailedRack::No {
            rack_permille = (rack_permille + FAILED_RACK_PERMILLE).min(1000);
        }

        let mut score = Score {
            promotion: candidate.promotion,
            shares_failed_rack: candidate.failed_rack,
            lag: Lag::Unknown,
            is_slow: candidate.is_slow,
            has_failed_recently: candidate.has_failed_recently,
            rack_permille: round_down(rack_permille),
            load_permille: round_down(load_permille),
            bytes_in_permille: round_down(bytes_in_permille),
            internal_partitions_permille: round_down(internal_permille),
            health_permille: round_down(candidate.health_permille),
            weighted_permille: 0,
            position: u16::try_from(position).unwrap_or(u16::MAX),
        };

        score.weighted_permille = weighted(&score, self.policy);
        score
    }
}

/// Returns `true` if the replica has all records that were acknowledged with `acks=all`: it is in
/// the ISR, or in the ELR if the ISR is empty.
///
/// The replica may have left the ISR since the metadata was read, and may then lack acknowledged
/// records. So Tanist reads the ISR again just before it sends the request (invariant 7). If the
/// replica leaves even later, Kafka does not elect it, because a failover never requests an unclean
/// election.
fn in_sync(broker: BrokerId, partition: &Partition) -> bool {
    partition.isr.contains(&broker) || (partition.isr.is_empty() && partition.elr.contains(&broker))
}

/// Returns the larger of two lags, or `None` if one of them is unknown.
pub fn larger_lag(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    Some(one?.max(other?))
}

/// Returns the weighted average of a score's rack, load and health parts, or 0 if all weights are
/// 0.
fn weighted(score: &Score, policy: &ScorePolicy) -> u32 {
    // Load is measured in leaders, incoming bytes and leaders of internal topics. Only the worst of
    // the three counts.
    let load = score
        .load_permille
        .max(score.bytes_in_permille)
        .max(score.internal_partitions_permille);

    let sum = score.rack_permille * policy.rack_weight
        + load * policy.load_weight
        + score.health_permille * policy.health_weight;
    let weights = policy.rack_weight + policy.load_weight + policy.health_weight;
    sum / weights.max(1)
}

/// Returns `part` in thousandths of `whole`. The result is at most a million, so that the weighted
/// sum of a score cannot overflow.
fn permille(part: u64, whole: u64) -> u32 {
    let permille = u128::from(part) * 1000 / u128::from(whole.max(1));
    u32::try_from(permille).unwrap_or(u32::MAX).min(1_000_000)
}

fn round_down(part: u32) -> u32 {
    part - part % ROUNDING_PERMILLE
}

/// Returns how far the load `held` is above the even share `even`: 0 at or below that share, 1000
/// at [`LOAD_EXCESS_MAX_PERMILLE`] above it, and more beyond that.
fn unlimited_excess_permille(held: u64, even: u64) -> u32 {
    let limit = even.max(1).saturating_mul(LOAD_EXCESS_MAX_PERMILLE) / 1000;
    permille(held.saturating_sub(even), limit)
}

/// Returns [`unlimited_excess_permille`], but at most 1000.
fn excess_permille(held: u64, even: u64) -> u32 {
    unlimited_excess_permille(held, even).min(1000)
}

fn even_share(brokers: &BTreeMap<BrokerId, BrokerCandidate>) -> EvenShare {
    let eligible: Vec<&BrokerCandidate> = brokers
        .values()
        .filter(|candidate| candidate.ineligible.is_none())
        .collect();

    // Take the total from the brokers' loads, and not from the snapshot's partitions. The snapshot
    // in an audit record contains only the affected partitions, so a replay would get other scores.
    let total: u64 = brokers.values().map(|candidate| candidate.leaders).sum();
    let count = u64::try_from(eligible.len()).unwrap_or(u64::MAX).max(1);

    let mut per_rack: BTreeMap<Rack, u64> = BTreeMap::new();
    for rack in eligible
        .iter()
        .filter_map(|candidate| candidate.rack.as_ref())
    {
        *per_rack.entry(rack.clone()).or_default() += 1;
    }
    for members in per_rack.values_mut() {
        *members = (*members * total).div_ceil(count);
    }

    let bytes_in = brokers
        .values()
        .filter_map(|candidate| candidate.bytes_in)
        .fold(0, u64::saturating_add);
    let coordinators: u64 = brokers
        .values()
        .map(|candidate| candidate.coordinators)
        .sum();

    EvenShare {
        per_broker: total.div_ceil(count),
        bytes_in: bytes_in.div_ceil(count),
        coordinators: coordinators.div_ceil(count),
        per_rack,
    }
}

/// Returns the rack of the failed brokers, and whether that whole rack seems to be failing. `None`
/// if the rack is unknown.
///
/// The rack counts as failing if several brokers have failed, or if a second broker in it is
/// unreachable. A broker that Kafka has already fenced does not count, because it failed earlier.
fn failed_rack<'a>(
    failed: &BTreeSet<BrokerId>,
    snapshot: &'a Snapshot,
    policy: &Policy,
) -> Option<(&'a Rack, FailedRack)> {
    let brokers = &snapshot.metadata.brokers;
    let rack = brokers.get(failed.first()?)?.rack.as_ref()?;

    let has_second_failure = brokers.iter().any(|(broker, known)| {
        known.rack.as_ref() == Some(rack)
            && !failed.contains(broker)
            && snapshot.metadata.is_active(*broker)
            && votes::count_votes(*broker, snapshot, policy).is_unreachable_for_majority()
    });
    if failed.len() > 1 || has_second_failure {
        Some((rack, FailedRack::Failing))
    } else {
        Some((rack, FailedRack::Yes))
    }
}

/// Returns whether the broker has failed or paused so recently that it may do so again. Among
/// followers that do not lag, a failover then prefers the others.
fn has_failed_recently(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    // A crashed broker counts as recently failed until it leads a partition again. Its cool-down is
    // not enough: that begins with the failover, and can be over before the broker has restarted.
    let leads_nothing = snapshot
        .loads
        .get(&broker)
        .is_none_or(|load| load.partitions_led == 0);
    let has_restarted = snapshot
        .outage(broker)
        .is_some_and(|outage| outage.cause == FindingKind::BrokerCrashed);
    if (has_restarted && leads_nothing)
        || votes::keeps_pausing(votes::long_pauses(broker, snapshot, policy))
    {
        return true;
    }

    snapshot.may_lead(broker) == Eligibility::NotPreferred
        && !has_recovered_from_one_pause(broker, snapshot, policy)
}

/// Returns whether the broker's only recent failure was one long pause, and it has been healthy for
/// [`PAUSE_FORGIVEN_AFTER`] since.
fn has_recovered_from_one_pause(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    let outage = snapshot.outage(broker);
    let earlier = snapshot
        .earlier_outages(broker)
        .iter()
        .filter(|began| snapshot.taken_at.since(**began) < FAILS_AGAIN_WITHIN);
    let outages = earlier.count() + usize::from(outage.is_some());

    // The nodes forget a broker's pauses when its process ends. So a broker with a remembered pause
    // has not restarted since.
    let has_only_paused = votes::long_pauses(broker, snapshot, policy) == 1
        && outage.is_none_or(|outage| outage.cause == FindingKind::BrokerUnresponsive);
    let is_healthy = votes::healthy_for(broker, snapshot)
        .is_some_and(|healthy_for| healthy_for >= PAUSE_FORGIVEN_AFTER);

    outages <= 1 && has_only_paused && is_healthy
}

fn broker_candidate(
    broker: BrokerId,
    failed: &BTreeSet<BrokerId>,
    failed_rack: Option<(&Rack, FailedRack)>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BrokerCandidate {
    let rack = snapshot
        .metadata
        .brokers
        .get(&broker)
        .and_then(|registration| registration.rack.clone());
    let load = snapshot.loads.get(&broker).copied().unwrap_or_default();
    let has_failed_recently = has_failed_recently(broker, snapshot, policy);

    let configured = policy
        .score
        .promotion
        .get(&broker)
        .copied()
        .unwrap_or(PromotionRule::Neutral);

    // A suspected broker has failed as a leader, and may not be repaired. It ranks last instead of
    // being ruled out here, because it may be the only replica left.
    let is_suspected = snapshot.may_lead(broker).is_suspected();
    let promotion = match configured {
        _ if is_suspected => Promotion::LastResort,
        _ if snapshot.constraints.demoted.contains(&broker) => Promotion::PreferNot,
        PromotionRule::PreferNot | PromotionRule::Never => Promotion::PreferNot,
        // An operator's `prefer` in `score.promotion` does not apply to a broker that has just
        // failed.
        PromotionRule::Prefer if !has_failed_recently => Promotion::Prefer,
        PromotionRule::Prefer | PromotionRule::Neutral => Promotion::Neutral,
    };

    let ineligible = ineligible_broker(broker, failed, snapshot, policy);
    let is_only_recovering = ineligible == Some(Ineligible::Unreachable)
        && promotion != Promotion::LastResort
        && votes::count_votes(broker, snapshot, policy).responds_to_majority()
        && ineligible_if_reachable(broker, failed, snapshot, policy).is_none();

    // A stuck partition, whose `acks=all` writes wait for its followers, may go to two kinds of
    // brokers that are otherwise ineligible. One is a slow follower, because a leader need not
    // fetch. The other is a suspected broker, because a stuck partition has little to lose.
    //
    // A suspected broker stays ineligible if it probably still fails. That is so if it leads
    // partitions and is still suspected, because then no follower has fetched from it. It is also
    // so if the broker cannot fetch either, because then it is cut off in both directions.
    let only_fails_to_fetch = !is_suspected
        && votes::gray_failure(broker, snapshot, policy)
            .is_some_and(|(kind, _)| kind == FindingKind::SlowFollower);
    let ineligible_as_remedy = match ineligible {
        Some(Ineligible::Suspected)
            if load.partitions_led == 0 && !fails_to_fetch(broker, failed, snapshot) =>
        {
            None
        }
        Some(Ineligible::GrayFailure) if only_fails_to_fetch => None,
        other => other,
    };

    BrokerCandidate {
        ineligible,
        is_only_recovering,
        ineligible_as_remedy,
        promotion,
        is_slow: votes::is_slower_than_most(broker, snapshot, policy),
        has_failed_recently,
        failed_rack: match failed_rack {
            Some((failed_rack, meaning)) if rack.as_ref() == Some(failed_rack) => meaning,
            _ => FailedRack::No,
        },
        rack,
        health_permille: health_permille(broker, snapshot, policy),
        leaders: load.partitions_led.into(),
        coordinators: load.internal_partitions_led.into(),
        bytes_in: load.bytes_in_per_sec,
    }
}

/// Returns whether a broker seems not to fetch as a follower: writes at a leader outside `failed`
/// wait for it, or it is missing from the ISR of one of its partitions.
///
/// The broker's finding cannot answer this. A broker has at most one finding, and that of a
/// suspected broker is about its failure as a leader, or has ended because it leads nothing.
fn fails_to_fetch(broker: BrokerId, failed: &BTreeSet<BrokerId>, snapshot: &Snapshot) -> bool {
    let load = snapshot.loads.get(&broker).copied().unwrap_or_default();
    let has_left_isrs = load.shared_isrs < load.replicas;

    // A partition that is missing from the snapshot counts as one whose leader has not failed. That
    // keeps a replay correct: the snapshot in an audit record has all partitions of the failed
    // leaders, but may lack others.
    let has_failed_leader = |id: PartitionId| {
        let partition = snapshot.metadata.partitions.get(&id);
        partition
            .and_then(|partition| partition.leader)
            .is_some_and(|leader| failed.contains(&leader))
    };
    let mut stalled = snapshot
        .stalled_followers
        .get(&broker)
        .into_iter()
        .flat_map(PartitionSet::iter);

    has_left_isrs || !stalled.all(has_failed_leader)
}

/// Returns the first hard rule that keeps the broker from leading any partition, or `None` if it
/// may lead.
///
/// Kafka keeps a failed broker in the ISRs for some seconds, so the ISR does not show that a broker
/// can lead now. A leader that is unreachable, or learns late of its election, would prolong the
/// outage. These rules can also exclude a healthy broker. If they exclude all replicas, Tanist
/// elects no leader and leaves the partition to Kafka.
pub fn ineligible_broker(
    broker: BrokerId,
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Ineligible> {
    if failed.contains(&broker) {
        Some(Ineligible::FailedBroker)
    } else if !votes::count_votes(broker, snapshot, policy).is_reachable_for_majority() {
        Some(Ineligible::Unreachable)
    } else {
        ineligible_if_reachable(broker, failed, snapshot, policy)
    }
}

/// Returns the first hard rule that keeps a broker from leading, apart from being failed or
/// unreachable.
fn ineligible_if_reachable(
    broker: BrokerId,
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Ineligible> {
    let state = snapshot
        .metadata
        .brokers
        .get(&broker)
        .map_or(BrokerState::Unregistered, |registration| registration.state);

    if votes::is_lagging(broker, snapshot, policy) {
        Some(Ineligible::MetadataLagging)
    } else if !matches!(state, BrokerState::Active | BrokerState::Unknown) {
        Some(Ineligible::NotActive)
    } else if policy.score.promotion.get(&broker) == Some(&PromotionRule::Never) {
        Some(Ineligible::ExcludedBySetting)
    } else if snapshot.constraints.maintenance.contains(&broker) {
        Some(Ineligible::Maintenance)
    } else if snapshot.cordoned.contains(&broker) {
        Some(Ineligible::Cordoned)
    } else if votes::gray_failure(broker, snapshot, policy).is_some() {
        // `GrayFailure` and `Suspected` are checked last. A stuck partition can waive these two
        // rules, so they must not hide a rule that it cannot waive.
        Some(Ineligible::GrayFailure)
    } else if snapshot.may_lead(broker).is_suspected()
        && !failed
            .iter()
            .all(|failed| is_not_worth_waiting_for(*failed, snapshot, policy))
    {
        // A suspected broker does not lead while the failed leader is still worth waiting for. If
        // followers still cannot fetch from the suspected broker, Kafka shrinks the ISR to it. The
        // old leader then cannot take over again when it recovers.
        Some(Ineligible::Suspected)
    } else {
        None
    }
}

/// Returns whether Tanist should stop waiting for a failed broker, even if only a suspected broker
/// can replace it.
///
/// A majority of the nodes must be unable to reach the failed broker. In addition, either it lags
/// in the metadata log, so that Kafka will soon elect other leaders anyway. Or it has been
/// unreachable for as long as Kafka would wait for a dead broker. If only the latter holds, the
/// guard asks a person before a suspected broker is elected.
fn is_not_worth_waiting_for(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    let votes = votes::count_votes(broker, snapshot, policy);
    // The partitions that have a better candidate must get their plan first, or they would wait for
    // that person too.
    let patience = if votes.is_only_silent() {
        FENCED_WITHIN + policy.wait_for_kafka()
    } else {
        FENCED_WITHIN
    };

    votes.is_unreachable_for_majority()
        && (votes::is_lagging(broker, snapshot, policy)
            || !votes::is_unreachable_for_less_than(patience, broker, snapshot, policy))
}

/// Returns the health part of a broker's score: for how long the broker has been silent, in
/// thousandths of its timeout and at most 1000. The worst value among the nodes that do not see it
/// as healthy counts. Returns 0 if there is no such node.
fn health_permille(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> u32 {
    votes::broker_observations(broker, snapshot, policy)
        .filter(|observation| observation.reachability != Reachability::Reachable)
        .map(|own| {
            own.silent_for
                .map_or(1000, |silent| permille(millis(silent), millis(own.timeout)))
        })
        .max()
        .map_or(0, |worst| worst.min(1000))
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
