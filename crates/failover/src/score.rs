//! Scores the replicas of a partition as its next leader.
//!
//! Each hard rule that a replica breaks has a name. For all others, the score keeps every part, and
//! [`Score::key`] says in which order the parts count. The load grows with each assigned partition,
//! so that the partitions spread over the brokers. Parts are rounded down, so that noise changes no
//! choice and equal scores share space in the audit record.

mod lag;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::lag::ReplicaEnds;
pub use self::lag::noise_records;
use super::policy::{Policy, PromotionRule, ScorePolicy};
use super::timing::FENCED_WITHIN;
use super::votes;
use tanist_model::basics::ids::{BrokerId, PartitionId, Rack};
use tanist_model::failover::broker_status::Eligibility;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{LogEndOffset, Reachability};
use tanist_model::failover::plan::{
    Candidate, CandidateResult, FailedRack, Ineligible, Lag, LogEndOffsetsAge, Promotion, Score,
};
use tanist_model::failover::replication::StuckRemedy;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{BrokerState, Partition, PartitionSet};

/// Scores candidates, and counts the partitions that the plan has assigned to each broker so far.
#[derive(Debug, Clone)]
pub struct LeaderScorer<'a> {
    snapshot: &'a Snapshot,
    policy: &'a ScorePolicy,
    failed: BTreeSet<BrokerId>,
    brokers: BTreeMap<BrokerId, BrokerCandidate>,
    leaders_by_rack: BTreeMap<Rack, u64>,
    even_share: EvenShare,
    is_metadata_stale: bool,
    /// Whether the failed brokers respond, so that their stuck partitions are freshly read.
    remedies_stuck_partitions: bool,
}

/// A broker that has paused only once competes with the others after it has been healthy for this
/// long. Otherwise two short pauses would leave all partitions with one of three brokers.
const PAUSE_FORGIVEN_AFTER: Duration = Duration::from_secs(30);

/// A second outage within this time shows that a broker keeps failing.
const FAILS_AGAIN_WITHIN: Duration = Duration::from_hours(1);

/// How far above an even share a broker gets the worst load score.
const LOAD_EXCESS_MAX_PERMILLE: u64 = 500;

/// What the failed broker's rack adds to the rack part of a score. With the default weights, that
/// decides between brokers with a similar load, and one that leads 10 % too much outweighs it.
const FAILED_RACK_PERMILLE: u32 = 200;

/// Parts are rounded down to a multiple of this.
const ROUNDING_PERMILLE: u32 = 100;

/// If an even share of incoming bytes is below this, the cluster is quiet and the difference does
/// not matter.
const QUIET_BYTES_PER_S: u64 = 1 << 20;

/// The load that comes with leading a partition. 0 if unknown.
#[derive(Debug, Clone, Copy, Default)]
pub struct PartitionLoad {
    pub records_per_s: u64,
    pub bytes_per_s: u64,
    /// 1 for internal topics, whose leader coordinates groups or transactions. Otherwise 0.
    pub coordinators: u64,
}

/// The replicas of one partition as its next leader.
#[derive(Debug)]
pub struct ScoredPartition {
    /// In the order of the replica list. The racks and the numbers of leaders are left out, because
    /// it takes too long to copy them for each partition.
    pub candidates: Vec<Candidate>,
    pub log_end_offsets: LogEndOffsetsAge,
    /// A lag of up to this many records does not count.
    pub noise_records: u64,
}

/// What scoring needs to know about a broker.
#[derive(Debug, Clone)]
struct BrokerCandidate {
    /// The first hard rule that the broker itself breaks, whatever the partition.
    ineligible: Option<Ineligible>,
    /// Whether nothing but `detect.healthy_after` keeps it from leading.
    is_only_recovering: bool,
    /// The same rule for a stuck partition that waits for this broker.
    ineligible_as_remedy: Option<Ineligible>,
    promotion: Promotion,
    is_slow: bool,
    has_failed_recently: bool,
    failed_rack: FailedRack,
    rack: Option<Rack>,
    health_permille: u32,
    leaders: u64,
    bytes_in: Option<u64>,
    coordinators: u64,
}

/// An even share of the load for one broker or rack.
#[derive(Debug, Clone, Default)]
struct EvenShare {
    per_broker: u64,
    bytes_in: u64,
    coordinators: u64,
    per_rack: BTreeMap<Rack, u64>,
}

impl<'a> LeaderScorer<'a> {
    /// The `failed` brokers are all in one rack.
    pub fn new(failed: BTreeSet<BrokerId>, snapshot: &'a Snapshot, policy: &'a Policy) -> Self {
        let metadata = snapshot.metadata.as_ref();
        let failed_rack = failed_rack(&failed, snapshot, policy);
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
            // The partitions of a failed broker count for the racks to which they are assigned.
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
    /// breaks. `ends` has one entry for each replica, in the order of the replica list.
    ///
    /// If a follower has not told its log end offset since the failure, the offsets are some
    /// seconds old (decision 4). The best score may then go to a replica that no longer has the
    /// longest log, which can lose more `acks=1` records. Records that were acknowledged with
    /// `acks=all` are safe, because only in-sync replicas get a score (invariant 7).
    pub fn score_partition(
        &self,
        id: &PartitionId,
        partition: &Partition,
        ends: &[ReplicaEnds],
        load: PartitionLoad,
    ) -> ScoredPartition {
        let reassigning = partition.reassigning || self.snapshot.reassigning.contains(id);

        // A replica with a higher epoch has taken part in an election that is missing in this
        // metadata. That rules out all replicas, or the one that learns of it last would be chosen.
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

    /// Adds the lag to each score.
    ///
    /// People see the distance to the longest surviving log. The choice depends on the distance to
    /// the longest log that could be chosen instead, or all candidates might count as behind.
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

    /// Adds the load of a partition to its new leader.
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

    /// Returns the first hard rule that the replica breaks.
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

        // A broker that has just returned may fail again, but Tanist would see that at once. A
        // suspected one can block its partitions until a person acts.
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

    /// Returns whether the best of the eligible in-sync brokers is a suspected one.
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
        // A hot partition takes every candidate far above its share, so this part goes beyond 1000.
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

/// Returns `true` if the replica can lead without data loss.
///
/// The replica may have left the ISR since the metadata was read, and may then lack acknowledged
/// records. So the actuator reads the ISR again just before it sends the request (invariant 7). If
/// the replica leaves even later, Kafka does not elect it, because a failover is no unclean
/// election.
fn in_sync(broker: BrokerId, partition: &Partition) -> bool {
    partition.isr.contains(&broker) || (partition.isr.is_empty() && partition.elr.contains(&broker))
}

/// Returns the larger of two lags, or `None` if one of them is unknown.
pub fn larger_lag(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    Some(one?.max(other?))
}

/// Returns the weighted average of the parts, or 0 if all weights are 0.
fn weighted(score: &Score, policy: &ScorePolicy) -> u32 {
    // Load has three measures. Only the worst one counts.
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

/// Stops at a million, so that the weighted sum of a score cannot overflow.
fn permille(part: u64, whole: u64) -> u32 {
    let permille = u128::from(part) * 1000 / u128::from(whole.max(1));
    u32::try_from(permille).unwrap_or(u32::MAX).min(1_000_000)
}

fn round_down(part: u32) -> u32 {
    part - part % ROUNDING_PERMILLE
}

/// Returns by how much `held` exceeds an even share, in permille of the allowed excess.
fn unlimited_excess_permille(held: u64, even: u64) -> u32 {
    let limit = even.max(1).saturating_mul(LOAD_EXCESS_MAX_PERMILLE) / 1000;
    permille(held.saturating_sub(even), limit)
}

/// The same, but at most 1000.
fn excess_permille(held: u64, even: u64) -> u32 {
    unlimited_excess_permille(held, even).min(1000)
}

fn even_share(brokers: &BTreeMap<BrokerId, BrokerCandidate>) -> EvenShare {
    let eligible: Vec<&BrokerCandidate> = brokers
        .values()
        .filter(|candidate| candidate.ineligible.is_none())
        .collect();

    // Do not count the partitions of the snapshot. An audit record contains only the affected ones,
    // and a replay would differ.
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

/// Returns the rack of the failed brokers, and what it means for a candidate to be in it.
///
/// The whole rack may be failing if a second broker in it is unreachable. One that Kafka has
/// already fenced has failed earlier, and is no such sign.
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

/// Returns whether the broker should lead only if the other followers lag.
fn has_failed_recently(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    // The cool-down counts from the failover, so it can be over before the broker has restarted.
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

fn has_recovered_from_one_pause(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    let outage = snapshot.outage(broker);
    let earlier = snapshot
        .earlier_outages(broker)
        .iter()
        .filter(|began| snapshot.taken_at.since(**began) < FAILS_AGAIN_WITHIN);
    let outages = earlier.count() + usize::from(outage.is_some());

    // The nodes forget the pauses of a process when it ends, so this one has not restarted.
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

    // A suspected broker may be the only one left.
    let is_suspected = snapshot.may_lead(broker).is_suspected();
    let promotion = match configured {
        _ if is_suspected => Promotion::LastResort,
        _ if snapshot.constraints.demoted.contains(&broker) => Promotion::PreferNot,
        PromotionRule::PreferNot | PromotionRule::Never => Promotion::PreferNot,
        // A person's preference is not meant for a broker that has just failed.
        PromotionRule::Prefer if !has_failed_recently => Promotion::Prefer,
        PromotionRule::Prefer | PromotionRule::Neutral => Promotion::Neutral,
    };

    let ineligible = ineligible_broker(broker, failed, snapshot, policy);
    let is_only_recovering = ineligible == Some(Ineligible::Unreachable)
        && promotion != Promotion::LastResort
        && votes::count_votes(broker, snapshot, policy).responds_to_majority()
        && ineligible_if_reachable(broker, failed, snapshot, policy).is_none();

    // A leader need not fetch, and a partition that is stuck has little to lose to a suspected one.
    // But one that leads and is still suspected probably still fails: no follower has fetched from
    // it. So does a suspected one that cannot fetch either, because it is cut off in both
    // directions.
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

/// Returns whether a broker seems not to fetch: a leader that has not failed waits for it, or it is
/// missing from any ISR.
///
/// The broker's own finding does not show that. It has only one, and that is about its failure as a
/// leader, or is gone since it leads nothing.
fn fails_to_fetch(broker: BrokerId, failed: &BTreeSet<BrokerId>, snapshot: &Snapshot) -> bool {
    let load = snapshot.loads.get(&broker).copied().unwrap_or_default();
    let has_left_isrs = load.shared_isrs < load.replicas;

    // The snapshot in an audit record has all partitions of the failed leaders, and may lack
    // others.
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

/// Returns the first hard rule that the broker breaks, whatever the partition.
///
/// Kafka keeps a failed broker in the ISRs for some seconds, so the ISR does not show that a broker
/// can lead now. A leader that is unreachable, or learns late of its election, would prolong the
/// outage. These rules can also exclude a broker that is well. If they exclude all replicas, Tanist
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

/// Returns the first hard rule that a broker breaks although it responds.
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
        // A stuck partition can waive this rule and the next, so they must not hide another one.
        Some(Ineligible::GrayFailure)
    } else if snapshot.may_lead(broker).is_suspected()
        && !failed
            .iter()
            .all(|failed| is_not_worth_waiting_for(*failed, snapshot, policy))
    {
        // If its failure lasts, Kafka shrinks the ISR to it, and the old leader cannot take over
        // again when it recovers.
        Some(Ineligible::Suspected)
    } else {
        None
    }
}

/// Returns whether Kafka misses a broker too, and will elect other leaders by itself, or whether
/// clients have missed it for as long as Kafka would wait. Only the second case needs an approval.
fn is_not_worth_waiting_for(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    let votes = votes::count_votes(broker, snapshot, policy);
    votes.is_unreachable_for_majority()
        && (votes::is_lagging(broker, snapshot, policy) || votes.unreachable_for >= FENCED_WITHIN)
}

/// Returns the longest silence relative to the timeout, among the nodes that do not see the broker
/// as healthy.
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
