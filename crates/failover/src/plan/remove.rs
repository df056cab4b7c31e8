//! Takes a failed broker out of the ISR, so that writes with `acks=all` no longer wait for it.
//!
//! The request names each partition three times. The first replica list lacks the failed broker,
//! and the next two have all replicas, in two orders. In the last list, **every replica must have
//! another place than now.** Otherwise Kafka's controllers can halt.
//! `docs/internals/kafka-behaviour.md` explains the request.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::choose::{LeaderChoices, kafka_accepts, kind_of_topic, reorder};
use super::silent;
use super::steps::PartitionMove;
use crate::fetch_check::FetchCheck;
use crate::policy::Policy;
use crate::timing::{REPLICA_LAG_TIME_MAX, REPLICATED_WITHIN};
use crate::votes::{catch_up, caught_up_since_failure, count_votes, is_lagging};
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::decision::NoPlan;
use tanist_model::failover::fast_failover::{FastFailover, LeftInIsr, NoFastFailover};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::replication::{ElectionObstacle, StuckRemedy};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{BrokerState, PartitionSet, PartitionWithTopic};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;

/// A transaction coordinator loads about 50 MB a second, as measured on two cores.
const LOADED_BYTES_PER_MS: u128 = 50_000;

/// The partitions in which a plan takes a failed broker out of the ISR, and those in which it
/// cannot.
pub(super) struct Removals<'a> {
    pub(super) removals: Vec<Removal<'a>>,
    pub(super) left_in_isr: Vec<LeftInIsr>,
}

/// The changes of one partition.
pub(super) struct Removal<'a> {
    pub(super) broker: BrokerId,
    /// Takes the broker out of the ISR.
    pub(super) first: PartitionMove<'a>,
    /// A second move that puts the leader first in the replica list, if `first` could not.
    /// Otherwise, Kafka would soon elect the preferred replica instead.
    pub(super) then: Option<PartitionMove<'a>>,
}

/// Plans the removal of the failed brokers from all ISRs where that is safe. `chosen` names the
/// new leaders of the partitions that they lead. A slow follower keeps its own partitions,
/// and so does a silent broker whose replacement is left to Kafka.
pub(super) fn removals<'a>(
    failed: &BTreeSet<BrokerId>,
    chosen: &LeaderChoices<'a>,
    left_during_pause: &BTreeSet<PartitionId>,
    finding: &Finding,
    snapshot: &'a Snapshot,
    policy: &Policy,
) -> Removals<'a> {
    let keeps_leadership = finding.kind == FindingKind::SlowFollower;
    let only_stuck = finding.concerns_only_stuck_partitions();
    let new_leaders: BTreeMap<PartitionId, BrokerId> = chosen
        .targets
        .iter()
        .map(|target| (target.id, target.leader))
        .collect();
    let for_all = failed
        .iter()
        .find_map(|broker| objection_to_all(*broker, snapshot, policy));
    let brokers = snapshot.metadata.brokers.keys().copied();

    // The request elects the leader again, which the guard allows only for a healthy broker.
    let unfit_leaders: BTreeSet<BrokerId> = brokers
        .clone()
        .filter(|broker| {
            count_votes(*broker, snapshot, policy).confirmed_unreachable()
                || is_lagging(*broker, snapshot, policy)
        })
        .collect();
    let dead: BTreeSet<BrokerId> = brokers
        .filter(|broker| is_dead(*broker, snapshot, policy))
        .collect();

    let only_silent = silent::only_silent(failed, snapshot, policy);
    let left_to_kafka: BTreeSet<PartitionId> = chosen.left_to_kafka().collect();

    let slow_reloads = slow_reloads(failed, finding, snapshot, policy);
    let fetch_check = FetchCheck::new(snapshot, failed);
    let mut removals = Vec::new();
    let mut left = BTreeMap::<NoFastFailover, Vec<PartitionId>>::new();
    for row @ (id, partition, _) in snapshot.metadata.partitions_with_topics() {
        let mut failed_members = partition
            .isr
            .iter()
            .copied()
            .filter(|member| failed.contains(member));
        let Some(broker) = failed_members.next() else {
            continue;
        };
        if partition.isr.len() == 1 || (keeps_leadership && partition.leader == Some(broker)) {
            continue;
        }
        let is_needless = only_stuck && !snapshot.is_remedy(StuckRemedy::RemoveFromIsr(broker), id);
        if is_needless || left_to_kafka.contains(id) || snapshot.metadata_scope.postpones(id) {
            continue;
        }

        let leader = new_leaders
            .get(id)
            .copied()
            .or(partition.leader)
            .filter(|leader| *leader != broker);

        // Check that the other members can fetch. The request begins a new leader epoch, even if
        // the leader stays the same.
        let obstacles: BTreeSet<ElectionObstacle> = fetch_check
            .obstacles(id, partition, leader)
            .into_iter()
            .filter(|(member, _)| *member != broker)
            .map(|(_, cause)| cause)
            .collect();
        let is_throttled = obstacles.contains(&ElectionObstacle::Throttle);

        // Do not send the request if the leader stays and another follower is stalled. The new
        // leader epoch would restart `replica.lag.time.max.ms`, and keep that follower in the ISR
        // for longer. Under a new leader, the follower may fetch again.
        let waits_for_another =
            leader == partition.leader && obstacles.contains(&ElectionObstacle::Stalled);

        // If a second member of the ISR has failed, the first replica list of the request would
        // name a broker that is about to leave the ISR. That can cost replicas (see
        // `objection_to`).
        let has_second_failure = failed_members.next().is_some()
            || waits_for_another
            || partition
                .isr
                .iter()
                .any(|member| *member != broker && dead.contains(member))
            || leader.is_some_and(|leader| unfit_leaders.contains(&leader));

        let delays_return = snapshot.throttled_topics.contains(&id.topic)
            && stays_under_throttle(broker, partition.leader, snapshot, policy);

        // Keep a silent broker in an ISR of two, as Kafka alone does during a short pause. If
        // Tanist removed it and the other member died next, the partition would stay offline,
        // although this broker has woken up and has all records.
        let gives_up_other_replica = partition.isr.len() == 2 && only_silent.contains(&broker);

        let reloads_slowly = slow_reloads.contains(id);

        let objection = if for_all.is_some() {
            for_all
        } else if left_during_pause.contains(id) {
            Some(NoFastFailover::MayOnlyPause)
        } else if has_second_failure {
            Some(NoFastFailover::OtherReplicaFailed)
        } else {
            objection_to(broker, row, snapshot)
                .or(gives_up_other_replica.then_some(NoFastFailover::OnlyOtherReplica))
                .or(is_throttled.then_some(NoFastFailover::ThrottleExhausted))
                .or(delays_return.then_some(NoFastFailover::ThrottledReturn))
                .or(reloads_slowly.then_some(NoFastFailover::CoordinatorWouldReload))
        };
        if objection.is_none()
            && let Some(leader) = leader
        {
            removals.push(removal(broker, row, leader));
        } else {
            let why = objection.unwrap_or(NoFastFailover::NoOtherLeader);
            left.entry(why).or_default().push(*id);
        }
    }

    let left_in_isr = left.into_iter().map(|(why, ids)| LeftInIsr {
        why,
        partitions: ids.into_iter().collect(),
    });
    Removals {
        removals,
        left_in_isr: left_in_isr.collect(),
    }
}

/// Returns the partitions of `__transaction_state` whose healthy leaders would serve transactions
/// sooner if Kafka itself removed the failed follower.
///
/// Tanist's request begins a new leader epoch, and Kafka's own removal does not. In a new epoch, a
/// transaction coordinator loads each partition from its disk again, one after the other. Group
/// coordinators do not. Either all or none of a coordinator's partitions are returned. If only some
/// were left to Kafka, the next plan would find them quick enough to load, and take them too.
fn slow_reloads(
    failed: &BTreeSet<BrokerId>,
    finding: &Finding,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<PartitionId> {
    if snapshot.transaction_log_bytes.is_empty() {
        return BTreeSet::new();
    }

    let mut by_coordinator: BTreeMap<BrokerId, Vec<(PartitionId, u64)>> = BTreeMap::new();
    for (id, partition) in &snapshot.metadata.partitions {
        let sizes = snapshot.transaction_log_bytes.replica_values(*id);
        if let Some(bytes) = sizes.map(|(_, bytes)| bytes).max()
            && let Some(leader) = partition.leader
            && !failed.contains(&leader)
            && partition.isr.iter().any(|member| failed.contains(member))
        {
            by_coordinator.entry(leader).or_default().push((*id, bytes));
        }
    }

    let kafka_needs = if count_votes(finding.broker, snapshot, policy).confirmed_unreachable() {
        DEFAULT_SESSION_TIMEOUT
            .saturating_sub(finding.unreachable_for)
            .max(REPLICATED_WITHIN)
    } else {
        REPLICA_LAG_TIME_MAX
    };
    let bytes_max = kafka_needs.as_millis() * LOADED_BYTES_PER_MS;

    let mut slow = BTreeSet::new();
    for logs in by_coordinator.into_values() {
        let bytes: u128 = logs.iter().map(|(_, bytes)| u128::from(*bytes)).sum();
        if bytes > bytes_max {
            slow.extend(logs.into_iter().map(|(id, _)| id));
        }
    }
    slow
}

/// Returns whether a majority cannot reach the broker, and it has not kept up with the metadata log
/// since. One sign alone is not enough, because such a follower may still fetch.
fn is_dead(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    let progress = catch_up(broker, snapshot, policy);
    count_votes(broker, snapshot, policy).confirmed_unreachable()
        && !caught_up_since_failure(&progress, broker, snapshot, policy)
}

/// Returns why there is no plan for a broker that leads nothing, but is still in ISRs.
pub(super) fn why_writes_wait(
    broker: BrokerId,
    left_in_isr: Vec<LeftInIsr>,
    snapshot: &Snapshot,
) -> NoPlan {
    let needed: PartitionSet = shared_isrs(broker, snapshot)
        .filter(|(_, partition, topic)| {
            partition
                .min_isr(*topic)
                .is_some_and(|min_isr| partition.isr.len() <= min_isr)
        })
        .map(|(id, ..)| *id)
        .collect();

    if left_in_isr.is_empty() {
        NoPlan::NothingAffected
    } else if needed.is_empty() {
        NoPlan::LeftInIsr(left_in_isr)
    } else {
        NoPlan::BrokerNeeded(needed)
    }
}

/// Returns the changes of one partition. `leader` leads it afterwards.
fn removal(
    broker: BrokerId,
    (id, partition, topic): PartitionWithTopic<'_>,
    leader: BrokerId,
) -> Removal<'_> {
    let turned = Cow::Owned(turn(&partition.replicas, leader, broker));
    let first = PartitionMove::new(*id, kind_of_topic(topic), partition, turned, leader);

    // Choose the final replica order. It must begin with the leader, so that a preferred leader
    // election changes nothing.
    let keeps_order =
        partition.leader == Some(leader) && partition.replicas.first() == Some(&leader);
    let order = if keeps_order {
        partition.replicas.clone()
    } else {
        reorder(&partition.replicas, leader, broker)
    };
    Removal::new(broker, first, order)
}

impl<'a> Removal<'a> {
    /// `order` is the order that the replicas should have in the end.
    fn new(broker: BrokerId, first: PartitionMove<'a>, order: Vec<BrokerId>) -> Self {
        let is_preferred = first.to.first() == Some(&first.new_leader);
        let then = (!is_preferred).then(|| PartitionMove {
            leader: Some(first.new_leader),
            from: first.to.clone(),
            to: Cow::Owned(order),
            ..first.clone()
        });
        Self {
            broker,
            first,
            then,
        }
    }
}

/// Returns the partitions whose ISR contains the broker and others.
fn shared_isrs(
    broker: BrokerId,
    snapshot: &Snapshot,
) -> impl Iterator<Item = PartitionWithTopic<'_>> {
    snapshot
        .metadata
        .partitions_with_topics()
        .filter(move |(_, partition, _)| partition.isr.len() > 1 && partition.isr.contains(&broker))
}

/// Rotates the list of replicas, so that each has another place. The list then begins with the
/// leader or, if that is not possible, with another healthy replica.
fn turn(replicas: &[BrokerId], leader: BrokerId, failed: BrokerId) -> Vec<BrokerId> {
    let mut order = replicas.to_vec();
    order.rotate_left(places_to_turn(replicas, leader, failed));
    debug_assert!(
        order.iter().zip(replicas).all(|(new, old)| new != old),
        "a replica keeps its place in {order:?}"
    );
    order
}

/// Returns by how many places [`turn`] moves the replicas to the left.
fn places_to_turn(replicas: &[BrokerId], leader: BrokerId, failed: BrokerId) -> usize {
    let count = replicas.len();
    let to_leader = replicas
        .iter()
        .position(|replica| *replica == leader)
        .unwrap_or(0);
    let to_second = 1;
    let to_last = count.minus(1);

    // With two replicas, the only possible turn may put the failed broker first.
    let mut fallback = None;
    for places in [to_leader, to_second, to_last] {
        if !is_single_cycle(places, count) {
            continue;
        }
        let begins_with_failed = replicas.get(places) == Some(&failed);
        if !begins_with_failed {
            return places;
        }
        fallback = fallback.or(Some(places));
    }

    fallback.unwrap_or(0)
}

/// Returns whether turning a list of `count` replicas by `places` moves all of them in one cycle.
///
/// Kafka stores the log directory of each replica beside the list, and leaves the directories out
/// of a record if they did not change. Directories that brokers have not reported yet all look the
/// same. If such replicas only trade places with each other, the partition ends up with fewer
/// directories than replicas, and the controller halts (`docs/internals/kafka-behaviour.md`). In
/// one cycle, a single known directory is enough to change the list of directories. Turning is one
/// cycle if the two numbers are coprime.
fn is_single_cycle(places: usize, count: usize) -> bool {
    let has_common_divisor =
        (2..=count).any(|divisor| places.is_multiple_of(divisor) && count.is_multiple_of(divisor));
    !has_common_divisor
}

/// Returns why no partition of this broker gets a fast failover.
///
/// Kafka does not document the request, and another release might delete the failed broker's
/// replicas instead. So by default, Tanist sends it only to tested releases. Without it, Tanist
/// still elects new leaders, and only writes with `acks=all` wait for Kafka (decision 4).
fn objection_to_all(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<NoFastFailover> {
    // Send no further request for this broker after one has got no response. That request may have
    // halted the active controller or the forwarding broker, and a new one would halt the next.
    // Each request that a broker still holds can also cost replicas.
    let has_no_response = snapshot.has_failover_without_response(broker);
    match policy.act.fast_failover {
        FastFailover::Never => Some(NoFastFailover::SwitchedOff),
        FastFailover::Tested if !snapshot.untested_releases.is_empty() => {
            Some(NoFastFailover::UntestedRelease)
        }
        FastFailover::Tested | FastFailover::Always => {
            has_no_response.then_some(NoFastFailover::NoResponse)
        }
    }
}

/// Returns why one partition gets no fast failover.
///
/// Kafka applies the request unconditionally, and a broker can forward it after the plan has
/// expired (decision 12). The request's first replica list names the brokers that stay in the ISR.
/// If one of them has left the ISR by then, Kafka begins to remove every replica that this list
/// lacks. So the list must lack only the failed broker, and `min.insync.replicas` replicas must
/// remain without it (invariant 8). If the cancellation that follows the request fails too, the
/// partition then loses one replica, but no acknowledged record. Decision 4 accepts this risk.
fn objection_to(
    broker: BrokerId,
    (id, partition, topic): PartitionWithTopic<'_>,
    snapshot: &Snapshot,
) -> Option<NoFastFailover> {
    // An open request that removes another broker can still arrive, and is safe only while this
    // broker is in the ISR. An open request for this broker is no obstacle: a second one changes
    // only the order.
    let mut open_requests = snapshot
        .constraints
        .brokers
        .iter()
        .filter(|(other, _)| **other != broker)
        .flat_map(|(_, status)| &status.open_requests);

    // The snapshot may be older than a reassignment, an ISR change or a cordon. A request that is
    // based on it could overwrite the reassignment or cost replicas. So the actuator reads the
    // partitions, their settings and the reassignments again just before it sends the request, and
    // asks whether Kafka accepts the failed broker (from Kafka 4.1 on).
    if open_requests.any(|request| request.partitions.contains(id)) {
        Some(NoFastFailover::NoResponse)
    } else if partition.reassigning || snapshot.reassigning.contains(id) {
        Some(NoFastFailover::Reassigning)
    } else if !partition.is_fully_in_sync() {
        Some(NoFastFailover::ReplicaOutOfSync)
    } else if !kafka_certainly_accepts(&partition.replicas, snapshot) {
        Some(NoFastFailover::ReplicaRefused)
    } else if partition.min_isr(topic).is_none() {
        Some(NoFastFailover::MinIsrUnknown)
    } else if !partition.has_spare_replica(topic) {
        Some(NoFastFailover::TooFewReplicas)
    } else if !snapshot.knows_directories(id, partition) {
        Some(NoFastFailover::DirectoriesUnknown)
    } else {
        None
    }
}

/// Returns whether the failed broker stays in the ISR of a throttled partition that `leader` leads
/// now.
///
/// A broker that recovers before Kafka drops it stays in sync. If Tanist took it out of the ISR, a
/// tight throttle could keep it out of sync for over 60 s. A crashed broker leaves the ISR anyway.
/// A leader that still responds must leave too: Kafka may never fence it, and the election restarts
/// `replica.lag.time.max.ms`.
fn stays_under_throttle(
    broker: BrokerId,
    leader: Option<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> bool {
    let votes = count_votes(broker, snapshot, policy);
    if votes.confirmed_unreachable() {
        !votes.mostly_refused()
    } else {
        leader != Some(broker)
    }
}

/// Returns whether Kafka certainly accepts every list of these replicas.
///
/// If Kafka accepted the list without the failed broker but refused the lists with it, the broker
/// would no longer be a replica. So a broker in an unknown state counts as refused: before Kafka
/// 4.0, brokers do not say whether a missing broker is fenced or unregistered.
fn kafka_certainly_accepts(replicas: &[BrokerId], snapshot: &Snapshot) -> bool {
    let are_all_known = replicas.iter().all(|broker| {
        let known = snapshot.metadata.brokers.get(broker);
        known.is_some_and(|registration| registration.state != BrokerState::Unknown)
    });
    are_all_known && kafka_accepts(replicas, snapshot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_replica_gets_another_place() {
        for count in 2..=6 {
            let replicas: Vec<BrokerId> = (1..=count).map(BrokerId).collect();
            for (leader, failed) in replicas
                .iter()
                .flat_map(|leader| replicas.iter().map(move |failed| (*leader, *failed)))
            {
                let order = turn(&replicas, leader, failed);
                assert!(
                    order.iter().zip(&replicas).all(|(new, old)| new != old),
                    "{order:?}"
                );
                assert!(
                    count == 2 || order[0] != failed || leader == failed,
                    "{failed} comes first in {order:?}"
                );
            }
        }
    }
}
