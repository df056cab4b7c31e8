//! Scores the replicas of a partition as its next leader.
//!
//! Each hard rule that a replica breaks has a name. For all others, the score keeps every part. The
//! load grows with each assigned partition, so that the partitions spread over the brokers. Parts
//! are rounded down, so that noise changes no choice and equal scores share space in the record.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::policy::{Policy, PromotionRule, ScorePolicy};
use super::votes;
use tanist_model::broker_record::Eligibility;
use tanist_model::exact::Minus;
use tanist_model::ids::{BrokerId, PartitionId, Rack};
use tanist_model::observation::{LogEnd, Reachability};
use tanist_model::plan::{Candidate, CandidateResult, FailedRack, Ineligible, Promotion, Score};
use tanist_model::snapshot::Snapshot;
use tanist_model::topology::{BrokerState, Partition};

/// Scores candidates, and counts the partitions that the plan has assigned to each broker so far.
#[derive(Debug, Clone)]
pub struct LeaderScorer<'a> {
    snapshot: &'a Snapshot,
    policy: &'a ScorePolicy,
    failed: BTreeSet<BrokerId>,
    brokers: BTreeMap<BrokerId, BrokerCandidate>,
    leaders_by_rack: BTreeMap<Rack, u64>,
    even_share: EvenShare,
    is_topology_stale: bool,
}

/// Log ends of two brokers can be read this far apart. The growth in this time does not count as
/// lag.
const READING_SKEW_MAX_MS: u64 = 5000;

/// Lags that get the worst score. Log ends can be read 5 s apart, and a busy partition gains tens
/// of thousands of records and 100 MB in that time. After 30 s, Kafka removes a replica from the
/// ISR by default.
const LAG_RECORDS_MAX: u64 = 100_000;
const LAG_BYTES_MAX: u64 = 1_000_000_000;
const LAG_MS_MAX: u64 = 30_000;

/// How far above an even share a broker gets the worst load score.
const LOAD_EXCESS_MAX_PERMILLE: u64 = 500;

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

/// What scoring needs to know about a broker.
#[derive(Debug, Clone)]
struct BrokerCandidate {
    /// The first hard rule that the broker itself breaks, whatever the partition.
    ineligible: Option<Ineligible>,
    /// Whether nothing but `detect.healthy_after` keeps it from leading.
    is_only_recovering: bool,
    promotion: Promotion,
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
        let topology = snapshot.topology.as_ref();
        let brokers: BTreeMap<BrokerId, BrokerCandidate> = topology
            .brokers
            .keys()
            .map(|broker| {
                (
                    *broker,
                    broker_candidate(*broker, &failed, snapshot, policy),
                )
            })
            .collect();

        let mut leaders_by_rack: BTreeMap<Rack, u64> = BTreeMap::new();
        for candidate in brokers.values() {
            if let Some(rack) = &candidate.rack {
                *leaders_by_rack.entry(rack.clone()).or_default() += candidate.leaders;
            }
        }

        let is_topology_stale = snapshot.topology_age > policy.limits.topology_age_max;
        let even_share = even_share(&brokers);
        Self {
            snapshot,
            policy: &policy.score,
            failed,
            brokers,
            leaders_by_rack,
            even_share,
            is_topology_stale,
        }
    }

    /// Returns all replicas of a partition, each with its score or the first hard rule that it
    /// breaks. `ends` contains the log end offsets of the replicas. The racks are left out, because
    /// it takes too long to copy their names for each partition.
    ///
    /// The offsets are some seconds old, and after a failure they can be 3 s older than usual
    /// (decision 4). So the best score may go to a replica that no longer has the longest log,
    /// which can lose more `acks=1` records. Records that were acknowledged with `acks=all` are
    /// safe, because only in-sync replicas get a score (invariant 7).
    pub fn candidates<'c>(
        &'c self,
        id: &PartitionId,
        partition: &'c Partition,
        ends: &'c [(BrokerId, LogEnd)],
        load: PartitionLoad,
    ) -> impl Iterator<Item = Candidate> {
        let longest = ends
            .iter()
            .map(|(_, end)| end)
            .filter(|end| comparable(end, partition))
            .map(|end| end.offset.0)
            .max()
            .unwrap_or_default();
        let reassigning = partition.reassigning || self.snapshot.reassigning.contains(id);

        let replicas = partition.replicas.iter().enumerate();
        replicas.map(move |(position, broker)| {
            let end = ends
                .iter()
                .find(|(owner, _)| owner == broker)
                .map(|(_, end)| end);
            let ineligible = self.ineligible(*broker, partition, end, reassigning);
            let (result, lag_records_max) = match (ineligible, self.brokers.get(broker), end) {
                (None, Some(candidate), Some(end)) => {
                    let lag = comparable(end, partition).then(|| longest.minus(end.offset.0));
                    let score = self.score(candidate, lag, load, position);
                    (CandidateResult::Score(score), lag)
                }
                _ => {
                    let why = ineligible.unwrap_or(Ineligible::NotActive);
                    (CandidateResult::Ineligible(why), None)
                }
            };

            Candidate {
                broker: *broker,
                result,
                rack: None,
                lag_records_max,
            }
        })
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
        let registration = self.snapshot.topology.brokers.get(&broker);
        registration
            .is_some_and(|known| matches!(known.state, BrokerState::Active | BrokerState::Unknown))
    }

    /// Returns the first hard rule that the replica breaks.
    ///
    /// The rule about a missing log end offset comes after those about the broker, because plans
    /// wait for the offset only if nothing else is wrong with the replica.
    fn ineligible(
        &self,
        broker: BrokerId,
        partition: &Partition,
        end: Option<&LogEnd>,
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
        if let Some(ineligible) = candidate.ineligible
            && !replaces_suspected
        {
            return Some(ineligible);
        }

        let Some(end) = end else {
            return Some(Ineligible::LogEndUnknown);
        };
        if reassigning {
            return Some(Ineligible::Reassigning);
        }

        // A replica with a higher epoch has taken part in an election that is missing in this
        // metadata.
        let is_outdated = end
            .leader_epoch
            .is_some_and(|epoch| epoch > partition.leader_epoch);
        (is_outdated || self.is_topology_stale).then_some(Ineligible::StaleMetadata)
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

    /// Scores an eligible replica. `lag` is `None` if its log end offset cannot be compared. It
    /// then counts as far behind.
    fn score(
        &self,
        candidate: &BrokerCandidate,
        lag: Option<u64>,
        load: PartitionLoad,
        position: usize,
    ) -> Score {
        let lag_permille = lag.map_or(1000, |lag| permille(lag, LAG_RECORDS_MAX));
        let bytes = lag.map_or(0, |lag| lag_bytes(lag, load));
        let time = lag.map_or(0, |lag| lag_ms(lag, load));

        let bytes_in_permille = candidate.bytes_in.map_or(0, |current| {
            excess_permille(
                current.saturating_add(load.bytes_per_s),
                self.even_share.bytes_in.max(QUIET_BYTES_PER_S),
            )
        });
        let internal_permille = match load.coordinators {
            0 => 0,
            more => excess_permille(candidate.coordinators + more, self.even_share.coordinators),
        };

        let load_permille = excess_permille(candidate.leaders + 1, self.even_share.per_broker);
        let rack_permille = candidate.rack.as_ref().map_or(0, |rack| {
            let current = self.leaders_by_rack.get(rack).copied().unwrap_or_default();
            let even = self.even_share.per_rack.get(rack).copied();
            excess_permille(current + 1, even.unwrap_or_default())
        });

        let mut score = Score {
            promotion: candidate.promotion,
            shares_failed_rack: candidate.failed_rack,
            lag_permille: round_down(lag_permille),
            lag_bytes_permille: round_down(permille(bytes, LAG_BYTES_MAX)),
            lag_time_permille: round_down(permille(time, LAG_MS_MAX)),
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

/// Log end offsets are comparable if the replica has applied the current leader epoch. An unknown
/// epoch is accepted.
pub(super) fn comparable(end: &LogEnd, partition: &Partition) -> bool {
    end.leader_epoch
        .is_none_or(|epoch| epoch == partition.leader_epoch)
}

/// Returns the larger of two lags, or `None` if one of them is unknown.
pub(super) fn larger_lag(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    Some(one?.max(other?))
}

/// Converts a lag in records to bytes, with the average size of the partition's records.
fn lag_bytes(lag: u64, load: PartitionLoad) -> u64 {
    if load.records_per_s == 0 {
        return 0;
    }

    let bytes = u128::from(lag) * u128::from(load.bytes_per_s) / u128::from(load.records_per_s);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// Converts a lag in records to time, and subtracts the possible time between two readings.
fn lag_ms(lag: u64, load: PartitionLoad) -> u64 {
    if load.records_per_s == 0 {
        return 0;
    }

    let ms = u128::from(lag) * 1000 / u128::from(load.records_per_s);
    u64::try_from(ms)
        .unwrap_or(u64::MAX)
        .saturating_sub(READING_SKEW_MAX_MS)
}

/// Returns the weighted average of the parts, or 0 if all weights are 0.
fn weighted(score: &Score, policy: &ScorePolicy) -> u32 {
    // Lag and load each have three measures. Only the worst one counts.
    let lag = score
        .lag_permille
        .max(score.lag_bytes_permille)
        .max(score.lag_time_permille);
    let load = score
        .load_permille
        .max(score.bytes_in_permille)
        .max(score.internal_partitions_permille);

    let sum = lag * policy.lag_weight
        + score.rack_permille * policy.rack_weight
        + load * policy.load_weight
        + score.health_permille * policy.health_weight;
    let weights =
        policy.lag_weight + policy.rack_weight + policy.load_weight + policy.health_weight;
    sum / weights.max(1)
}

fn permille(part: u64, whole: u64) -> u32 {
    u32::try_from((u128::from(part) * 1000 / u128::from(whole.max(1))).min(1000)).unwrap_or(1000)
}

fn round_down(part: u32) -> u32 {
    part - part % ROUNDING_PERMILLE
}

/// Returns by how much `held` exceeds an even share, in permille of the allowed excess.
fn excess_permille(held: u64, even: u64) -> u32 {
    let limit = even.max(1).saturating_mul(LOAD_EXCESS_MAX_PERMILLE) / 1000;
    permille(held.saturating_sub(even), limit)
}

fn even_share(brokers: &BTreeMap<BrokerId, BrokerCandidate>) -> EvenShare {
    let eligible: Vec<&BrokerCandidate> = brokers
        .values()
        .filter(|candidate| candidate.ineligible.is_none())
        .collect();

    // Do not count the partitions of the snapshot. A record contains only the affected ones, and a
    // replay would differ.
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

fn broker_candidate(
    broker: BrokerId,
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BrokerCandidate {
    let rack = snapshot
        .topology
        .brokers
        .get(&broker)
        .and_then(|registration| registration.rack.clone());
    let load = snapshot.loads.get(&broker).copied().unwrap_or_default();
    let failed_rack = failed
        .first()
        .and_then(|failed| snapshot.topology.brokers.get(failed)?.rack.clone());

    let configured = policy
        .score
        .promotion
        .get(&broker)
        .copied()
        .unwrap_or(PromotionRule::Neutral);

    // A suspected broker may be the only one left.
    let promotion = match (snapshot.may_lead(broker), configured) {
        (Eligibility::AfterTrial | Eligibility::AfterApproval, _) => Promotion::LastResort,
        _ if snapshot.constraints.demoted.contains(&broker) => Promotion::PreferNot,
        (Eligibility::NotPreferred, _) | (_, PromotionRule::PreferNot | PromotionRule::Never) => {
            Promotion::PreferNot
        }
        (Eligibility::Yes, PromotionRule::Prefer) => Promotion::Prefer,
        (Eligibility::Yes, PromotionRule::Neutral) => Promotion::Neutral,
    };

    let ineligible = ineligible_broker(broker, failed, snapshot, policy);
    let is_only_recovering = ineligible == Some(Ineligible::Unreachable)
        && promotion != Promotion::LastResort
        && votes::count_votes(broker, snapshot, policy).answers_majority()
        && ineligible_if_reachable(broker, failed, snapshot, policy).is_none();

    BrokerCandidate {
        ineligible,
        is_only_recovering,
        promotion,
        failed_rack: if rack.is_some() && rack == failed_rack {
            FailedRack::Yes
        } else {
            FailedRack::No
        },
        rack,
        health_permille: health_permille(broker, snapshot, policy),
        leaders: load.partitions_led.into(),
        coordinators: load.internal_partitions_led.into(),
        bytes_in: load.bytes_in_per_sec,
    }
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

/// Returns the first hard rule that a broker breaks although it answers.
fn ineligible_if_reachable(
    broker: BrokerId,
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Ineligible> {
    let state = snapshot
        .topology
        .brokers
        .get(&broker)
        .map_or(BrokerState::Unregistered, |registration| registration.state);

    if votes::is_lagging(broker, snapshot, policy) {
        Some(Ineligible::MetadataLagging)
    } else if votes::gray_failure(broker, snapshot, policy).is_some() {
        Some(Ineligible::GrayFailure)
    } else if !matches!(state, BrokerState::Active | BrokerState::Unknown) {
        Some(Ineligible::NotActive)
    } else if policy.score.promotion.get(&broker) == Some(&PromotionRule::Never) {
        Some(Ineligible::ExcludedBySetting)
    } else if snapshot.constraints.maintenance.contains(&broker) {
        Some(Ineligible::Maintenance)
    } else if snapshot.cordoned.contains(&broker) {
        Some(Ineligible::Cordoned)
    } else if snapshot.may_lead(broker).is_suspected()
        && !failed
            .iter()
            .all(|failed| will_be_fenced(*failed, snapshot, policy))
    {
        // If its failure lasts, Kafka shrinks the ISR to it, and the old leader cannot take over
        // again when it recovers.
        Some(Ineligible::Suspected)
    } else {
        None
    }
}

/// Returns whether Kafka misses a broker too, and will elect other leaders by itself.
fn will_be_fenced(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    votes::count_votes(broker, snapshot, policy).is_unreachable_for_majority()
        && votes::is_lagging(broker, snapshot, policy)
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
        .unwrap_or(0)
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
