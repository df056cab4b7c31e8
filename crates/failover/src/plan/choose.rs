//! Chooses a new leader and replica order for each partition of a failed broker.

use std::collections::{BTreeMap, BTreeSet};

use super::lag::AwaitedBrokers;
use super::silent;
use crate::fetch_check::FetchCheck;
use crate::policy::Policy;
use crate::score::{LeaderScorer, PartitionLoad, ReplicaEnds, larger_lag};
use crate::votes::{self, count_votes, is_lagging};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::broker_status::BrokerOutage;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::missing_records::MissingRecords;
use tanist_model::failover::observation::LogEndOffset;
use tanist_model::failover::plan::{
    Candidate, CandidateResult, Ineligible, LeaderChoice, LogEndOffsetsAge, RecordsAtRisk,
};
use tanist_model::failover::replication::ElectionObstacle;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{BrokerState, Partition, Topic};
use tanist_model::kafka::per_replica::SortedLookup;

#[derive(Debug, Clone)]
pub(super) struct Target<'a> {
    pub(super) id: PartitionId,
    pub(super) partition: &'a Partition,
    pub(super) leader: BrokerId,
    /// The new replica order: the new leader first, the failed broker last.
    pub(super) order: Vec<BrokerId>,
    pub(super) topic_kind: TopicKind,
    /// Records of the old leader that the new leader lacks. `None` if a log end offset is unknown.
    pub(super) unreplicated_records: Option<u64>,
}

/// Whether a topic belongs to users or to Kafka itself. A plan moves internal topics last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TopicKind {
    User,
    Internal,
}

#[derive(Debug, Default)]
pub(super) struct LeaderChoices<'a> {
    pub(super) targets: Vec<Target<'a>>,
    pub(super) no_eligible_replica: Vec<PartitionId>,
    /// The partitions in `no_eligible_replica` that have a candidate, and are held back only by
    /// [`Ineligible::MissingRecordsUnknown`].
    pub(super) missing_records_unknown: BTreeSet<PartitionId>,
    pub(super) choices: Vec<LeaderChoice>,
    /// The partitions that have a candidate, and wait for [`Ineligible::FollowerThrottled`].
    pub(super) throttled: BTreeSet<PartitionId>,
    /// The choices for the partitions that keep their silent leader, and have a candidate. They are
    /// in none of the fields above.
    pub(super) next_leaders: Vec<LeaderChoice>,
    /// Those of them for which Kafka would elect another follower. Their `leader` is the silent
    /// one, and their `order` has the chosen follower right behind it.
    pub(super) reorders: Vec<Target<'a>>,
}

impl LeaderChoices<'_> {
    /// Returns the partitions whose election is left to Kafka.
    pub(super) fn left_to_kafka(&self) -> impl Iterator<Item = PartitionId> {
        self.next_leaders
            .iter()
            .flat_map(|choice| choice.partitions.iter())
    }

    /// Returns a temporary reason that keeps every partition from an election, if they all share
    /// one. A temporary reason ends without a repair.
    pub(super) fn shared_passing_reason(&self) -> Option<Ineligible> {
        if self.choices.is_empty() {
            return None;
        }

        let passing = [
            Ineligible::Reassigning,
            Ineligible::FollowerThrottled,
            Ineligible::FollowerStalled,
            Ineligible::MissingRecordsUnknown,
            Ineligible::KeepsReturning,
            Ineligible::MayOnlyPause,
        ];
        passing.into_iter().find(|why| {
            self.choices.iter().all(|choice| {
                choice
                    .candidates
                    .iter()
                    .any(|candidate| candidate.result == CandidateResult::Ineligible(*why))
            })
        })
    }
}

pub(super) fn led_by(
    broker: BrokerId,
    snapshot: &Snapshot,
) -> impl Iterator<Item = (&PartitionId, &Partition)> {
    snapshot
        .metadata
        .partitions
        .iter()
        .filter(move |(_, partition)| partition.leader == Some(broker))
}

/// Chooses a new leader for every partition that one of these brokers leads, and that the
/// finding concerns. Those in `left_during_pause` get none.
pub(super) fn choose_leaders<'a>(
    failed: &BTreeSet<BrokerId>,
    left_during_pause: &BTreeSet<PartitionId>,
    finding: &Finding,
    snapshot: &'a Snapshot,
    policy: &'a Policy,
) -> LeaderChoices<'a> {
    let awaited = AwaitedBrokers::new(failed.iter().copied(), snapshot, policy);
    let choose_unless = |must_wait: &dyn Fn(&PartitionId, BrokerId, BrokerId) -> bool| {
        choose(
            failed,
            left_during_pause,
            must_wait,
            finding,
            snapshot,
            policy,
        )
    };

    let all = choose_unless(&|id, broker, _| awaited.are_missing_records_unknown(id, broker));
    if !awaited.exceed_limit(&all.targets) {
        return all;
    }

    choose_unless(&|id, broker, leader| {
        awaited.are_missing_records_unknown(id, broker)
            || awaited.exceeds_own_limit(id, broker, leader)
    })
}

/// Scores the replicas of each partition that a `failed` broker leads, and chooses the new leader.
/// `waits_for_missing_records` is called with a partition, its old leader and the best candidate.
/// If it returns `true`, the partition gets no new leader in this plan.
fn choose<'a>(
    failed: &BTreeSet<BrokerId>,
    left_during_pause: &BTreeSet<PartitionId>,
    waits_for_missing_records: &dyn Fn(&PartitionId, BrokerId, BrokerId) -> bool,
    finding: &Finding,
    snapshot: &'a Snapshot,
    policy: &'a Policy,
) -> LeaderChoices<'a> {
    let mut scorer = LeaderScorer::new(failed.clone(), snapshot, policy);
    let only_stuck = finding.concerns_only_stuck_partitions();
    let mut chosen = LeaderChoices::default();
    let mut groups = ChoiceGroups::default();
    let mut next_leaders = ChoiceGroups::default();
    let left_to_kafka = silent::left_to_kafka(failed, snapshot, policy);
    let postponements = Postponements::new(failed, left_during_pause, snapshot, policy);
    let only_silent = silent::only_silent(failed, snapshot, policy);

    let mut lookups = Lookups::new(snapshot);

    for (id, partition, topic) in snapshot.metadata.partitions_with_topics() {
        let Some(broker) = partition.leader.filter(|leader| failed.contains(leader)) else {
            continue;
        };

        if snapshot.metadata_scope.postpones(id) || (only_stuck && !snapshot.needs_election(id)) {
            continue;
        }

        let kind = kind_of_topic(topic);
        let load = lookups.load(id, partition, kind);
        let scored = scorer.score_partition(id, partition, lookups.ends(id, partition), load);
        let mut candidates = scored.candidates;
        let kafka_choice = scorer.kafka_choice(partition);
        let mut leader = best_candidate(&candidates);

        // None of the reasons below to postpone an election applies here, because Kafka will elect
        // whatever Tanist does.
        if let Some(best) = leader
            && left_to_kafka.contains(&broker)
        {
            let has_had_plan = snapshot
                .outage(broker)
                .is_some_and(BrokerOutage::has_had_plan);
            let next = silent::next_leader(best, kafka_choice, &candidates, has_had_plan);
            scorer.assign_leader(next, load);
            if kafka_choice != Some(next) {
                chosen.reorders.push(Target {
                    id: *id,
                    partition,
                    leader: broker,
                    order: silent::order_with_next(&partition.replicas, broker, next),
                    topic_kind: kind,
                    unreplicated_records: None,
                });
            }

            let result = ChoiceResult {
                chosen: Some(next),
                kafka_choice,
                log_end_offsets: Some(scored.log_end_offsets),
                gives_up_records: false,
            };
            next_leaders.add(result, &candidates, *id, 0);
            continue;
        }

        if let Some(why) = postponements.reason(id, partition, broker, leader) {
            if why == Ineligible::FollowerThrottled {
                chosen.throttled.insert(*id);
            }
            leader = None;
            rule_out(&mut candidates, why);
        } else if leader.is_some_and(|leader| waits_for_missing_records(id, broker, leader)) {
            chosen.missing_records_unknown.insert(*id);
            leader = None;
            rule_out(&mut candidates, Ineligible::MissingRecordsUnknown);
        }

        let records_given_up = lag_of(leader, &candidates)
            .filter(|lag| *lag > scored.noise_records && kind == TopicKind::User)
            .unwrap_or(0);
        let result = ChoiceResult {
            chosen: leader,
            kafka_choice,
            log_end_offsets: leader.and(Some(scored.log_end_offsets)),
            gives_up_records: records_given_up > 0,
        };
        groups.add(result, &candidates, *id, records_given_up);
        let Some(leader) = leader else {
            chosen.no_eligible_replica.push(*id);
            continue;
        };

        scorer.assign_leader(leader, load);
        let mut order = reorder(&partition.replicas, leader, broker);
        order.sort_by_key(|replica| failed.contains(replica));

        // The old leader had at least the records of its best follower, whatever its last reading
        // says. A silent one may have acknowledged any number of records since.
        let unreplicated = match snapshot.missing_records_of(id, broker, leader) {
            Some(missing) if !only_silent.contains(&broker) => {
                Some(missing.records.max(records_given_up))
            }
            _ => None,
        };
        chosen.targets.push(Target {
            id: *id,
            partition,
            leader,
            order,
            topic_kind: kind,
            unreplicated_records: unreplicated,
        });
    }

    chosen.choices = groups.finish(snapshot);
    chosen.next_leaders = next_leaders.finish(snapshot);
    chosen
}

/// Looks up the offsets and rates of partitions, which must come in sorted order. A separate search
/// per partition would take longer than scoring it.
pub(super) struct Lookups<'a> {
    log_end_offsets: SortedLookup<'a, LogEndOffset>,
    fresh_log_end_offsets: SortedLookup<'a, LogEndOffset>,
    missing_records: SortedLookup<'a, MissingRecords>,
    records_in: SortedLookup<'a, u64>,
    bytes_in: SortedLookup<'a, u64>,
    ends: Vec<ReplicaEnds>,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        Self {
            log_end_offsets: snapshot.log_end_offsets.sorted_lookup(),
            fresh_log_end_offsets: snapshot.fresh_log_end_offsets.sorted_lookup(),
            missing_records: snapshot.missing_records.sorted_lookup(),
            records_in: snapshot.records_in_per_sec.sorted_lookup(),
            bytes_in: snapshot.bytes_in_per_sec.sorted_lookup(),
            ends: Vec::new(),
        }
    }

    fn ends(&mut self, id: &PartitionId, partition: &Partition) -> &[ReplicaEnds] {
        self.ends.clear();
        self.ends
            .extend(partition.replicas.iter().map(|&broker| ReplicaEnds {
                broker,
                regular: self.log_end_offsets.get(id, broker),
                fresh: self.fresh_log_end_offsets.get(id, broker),
            }));
        &self.ends
    }

    /// Returns [`Snapshot::missing_records_of`] for each follower of a partition.
    pub(super) fn missing_records(
        &mut self,
        id: &PartitionId,
        partition: &Partition,
    ) -> impl FnMut(BrokerId) -> Option<MissingRecords> {
        let leader = partition.leader;
        let leader_end = leader.and_then(|leader| self.log_end_offsets.get(id, leader));
        move |follower| {
            let missing = self.missing_records.get(id, follower);
            missing.or(leader_end.map(|_| MissingRecords::default()))
        }
    }

    pub(super) fn load(
        &mut self,
        id: &PartitionId,
        partition: &Partition,
        kind: TopicKind,
    ) -> PartitionLoad {
        PartitionLoad {
            records_per_s: fastest_rate(&mut self.records_in, id, partition),
            bytes_per_s: fastest_rate(&mut self.bytes_in, id, partition),
            coordinators: u64::from(kind == TopicKind::Internal),
        }
    }
}

/// The reasons to leave a partition with its failed leader for now, whichever follower is best.
struct Postponements<'a> {
    snapshot: &'a Snapshot,
    fetch_check: FetchCheck<'a>,
    left_during_pause: &'a BTreeSet<PartitionId>,
    stalled: BTreeSet<BrokerId>,
    crashed: BTreeSet<BrokerId>,
}

impl<'a> Postponements<'a> {
    fn new(
        failed: &'a BTreeSet<BrokerId>,
        left_during_pause: &'a BTreeSet<PartitionId>,
        snapshot: &'a Snapshot,
        policy: &Policy,
    ) -> Self {
        Self {
            snapshot,
            fetch_check: FetchCheck::new(snapshot, failed),
            left_during_pause,
            stalled: followers_to_wait_out(failed, snapshot, policy),
            crashed: failed
                .iter()
                .copied()
                .filter(|broker| has_crashed(*broker, snapshot, policy))
                .collect(),
        }
    }

    /// Returns why `old_leader` keeps the partition, although `best` may be able to take it.
    fn reason(
        &self,
        id: &PartitionId,
        partition: &Partition,
        old_leader: BrokerId,
        best: Option<BrokerId>,
    ) -> Option<Ineligible> {
        let obstacles = self.fetch_check.obstacles(id, partition, best);
        let keeps_returning = self
            .snapshot
            .outage(old_leader)
            .is_some_and(|outage| outage.moved_away_twice.contains(id));
        // Do not elect while a follower's replication throttle is used up. The election would stop
        // writes until a person acts, whereas the old leader may recover by itself. A crash is the
        // exception, because Kafka would then elect anyway.
        let is_throttled = !self.crashed.contains(&old_leader)
            && obstacles
                .iter()
                .any(|(_, cause)| *cause == ElectionObstacle::Throttle);
        let is_stalled = obstacles.iter().any(|(follower, cause)| {
            *cause == ElectionObstacle::Stalled && self.stalled.contains(follower)
        });

        if keeps_returning {
            Some(Ineligible::KeepsReturning)
        } else if self.left_during_pause.contains(id) {
            Some(Ineligible::MayOnlyPause)
        } else if is_throttled && best.is_some() {
            Some(Ineligible::FollowerThrottled)
        } else {
            is_stalled.then_some(Ineligible::FollowerStalled)
        }
    }
}

/// Returns the stalled followers for which a partition is better left with its failed leader for now.
///
/// A new leader would wait for these followers for the whole `replica.lag.time.max.ms`, while the
/// failure may be over in a second. So the failover waits as long as Kafka waits for a silent
/// broker.
fn followers_to_wait_out(
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<BrokerId> {
    // Postpone an election only if the failed leaders may just be pausing. Otherwise, waiting gains
    // nothing, because Kafka drops a stalled follower from the ISR by itself.
    if !may_only_pause(failed, snapshot, policy) {
        return BTreeSet::new();
    }

    // Leave out the followers that have failed altogether. Kafka soon fences them, so a new leader
    // would not wait long for them.
    let stalled = snapshot.stalled_followers.keys().copied();
    stalled
        .filter(|follower| {
            count_votes(*follower, snapshot, policy).is_reachable_for_majority()
                && !is_lagging(*follower, snapshot, policy)
        })
        .collect()
}

/// Returns whether all these brokers are only silent, and Kafka would still wait for them.
pub(super) fn may_only_pause(
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> bool {
    failed
        .iter()
        .all(|broker| votes::may_only_pause(*broker, snapshot, policy))
}

pub(super) fn has_crashed(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    count_votes(broker, snapshot, policy).mostly_refused() && is_lagging(broker, snapshot, policy)
}

/// Returns the highest rate among the replicas of a partition, or 0 if none is known.
fn fastest_rate(rates: &mut SortedLookup<'_, u64>, id: &PartitionId, partition: &Partition) -> u64 {
    partition
        .replicas
        .iter()
        .filter_map(|broker| rates.get(id, *broker))
        .max()
        .unwrap_or(0)
}

/// Groups partitions with the same scores and the same choice. There are few groups with tens of
/// thousands of partitions. The exact lag differs in each partition, so it is no part of the key.
#[derive(Debug, Default)]
pub(super) struct ChoiceGroups(
    BTreeMap<(ChoiceResult, Vec<(BrokerId, CandidateResult)>), ChoiceGroup>,
);

/// What the partitions of a [`LeaderChoice`] have in common, apart from the scores.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChoiceResult {
    pub(super) chosen: Option<BrokerId>,
    pub(super) kafka_choice: Option<BrokerId>,
    pub(super) log_end_offsets: Option<LogEndOffsetsAge>,
    pub(super) gives_up_records: bool,
}

#[derive(Debug, Default)]
struct ChoiceGroup {
    candidates: Vec<Candidate>,
    partitions: Vec<PartitionId>,
    records_given_up: u64,
}

impl ChoiceGroups {
    pub(super) fn add(
        &mut self,
        result: ChoiceResult,
        candidates: &[Candidate],
        id: PartitionId,
        records_given_up: u64,
    ) {
        let scores = candidates
            .iter()
            .map(|candidate| (candidate.broker, candidate.result.clone()))
            .collect();
        let group = self
            .0
            .entry((result, scores))
            .or_insert_with(|| ChoiceGroup {
                candidates: candidates.to_vec(),
                ..ChoiceGroup::default()
            });

        group.partitions.push(id);
        group.records_given_up = group.records_given_up.saturating_add(records_given_up);
        for (known, new) in group.candidates.iter_mut().zip(candidates) {
            known.lag_records_max = larger_lag(known.lag_records_max, new.lag_records_max);
        }
    }

    pub(super) fn finish(self, snapshot: &Snapshot) -> Vec<LeaderChoice> {
        let mut choices = Vec::new();
        for ((result, _), mut group) in self.0 {
            for candidate in &mut group.candidates {
                let registration = snapshot.metadata.brokers.get(&candidate.broker);
                let load = snapshot.loads.get(&candidate.broker);
                candidate.rack = registration.and_then(|known| known.rack.clone());
                candidate.partitions_led = load.map_or(0, |load| load.partitions_led);
            }

            choices.push(LeaderChoice {
                partitions: group.partitions.into_iter().collect(),
                chosen: result.chosen,
                kafka_choice: result.kafka_choice,
                candidates: group.candidates,
                log_end_offsets: result.log_end_offsets,
                records_given_up: group.records_given_up,
            });
        }
        choices
    }
}

pub(super) fn kind_of_topic(topic: Option<&Topic>) -> TopicKind {
    if topic.is_some_and(|topic| topic.internal) {
        TopicKind::Internal
    } else {
        TopicKind::User
    }
}

/// Returns `true` if Kafka accepts a list of these replicas.
pub fn kafka_accepts(replicas: &[BrokerId], snapshot: &Snapshot) -> bool {
    refused_replica(replicas, snapshot).is_none()
}

/// Returns a broker for which Kafka refuses a list of these replicas, even if only the order changes:
/// it is unregistered, or all its log directories are cordoned.
pub fn refused_replica(replicas: &[BrokerId], snapshot: &Snapshot) -> Option<BrokerId> {
    replicas.iter().copied().find(|broker| {
        let known = snapshot.metadata.brokers.get(broker);
        known.is_none_or(|registration| registration.state == BrokerState::Unregistered)
            || snapshot.cordoned.contains(broker)
    })
}

/// Returns, for each topic, how many records with acks=1 these elections may delete. Each item of
/// `changes` is a partition, with the number of records that its new leader lacks, if known.
pub(super) fn records_at_risk(
    changes: impl Iterator<Item = (PartitionId, Option<u64>)>,
    snapshot: &Snapshot,
) -> Vec<RecordsAtRisk> {
    let mut topics: BTreeMap<_, (Vec<PartitionId>, Option<u64>)> = BTreeMap::new();
    for (id, unreplicated) in changes.filter(|(id, _)| !snapshot.metadata.is_internal(id)) {
        let (ids, records) = topics.entry(id.topic).or_insert((Vec::new(), Some(0)));
        ids.push(id);
        *records = records
            .zip(unreplicated)
            .map(|(sum, more)| sum.saturating_add(more));
    }

    topics
        .into_values()
        .map(|(ids, records)| RecordsAtRisk {
            partitions: ids.into_iter().collect(),
            records,
        })
        .collect()
}

pub(super) fn best_candidate(candidates: &[Candidate]) -> Option<BrokerId> {
    candidates
        .iter()
        .filter_map(|candidate| Some((candidate.broker, candidate.score()?)))
        .min_by_key(|(broker, score)| score.key(*broker))
        .map(|(broker, _)| broker)
}

fn lag_of(leader: Option<BrokerId>, candidates: &[Candidate]) -> Option<u64> {
    candidates
        .iter()
        .find(|candidate| Some(candidate.broker) == leader)?
        .lag_records_max
}

/// Gives this reason to all candidates that were eligible.
fn rule_out(candidates: &mut [Candidate], reason: Ineligible) {
    for candidate in candidates {
        if matches!(candidate.result, CandidateResult::Score(_)) {
            candidate.result = CandidateResult::Ineligible(reason);
            candidate.lag_records_max = None;
        }
    }
}

/// Puts the new leader first and the failed broker last, and keeps the order of the others.
pub(super) fn reorder(replicas: &[BrokerId], leader: BrokerId, failed: BrokerId) -> Vec<BrokerId> {
    let others = replicas
        .iter()
        .copied()
        .filter(|broker| *broker != leader && *broker != failed);
    let last = replicas.iter().copied().filter(|broker| *broker == failed);
    std::iter::once(leader).chain(others).chain(last).collect()
}
