//! Alerts about brokers: outages, pauses, slow responses and new connections, and about Kafka's
//! controllers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::log_dirs::full_disk;
use super::partitions::{affected_partitions, stopped_in_other_alerts};
use super::problem::{
    AUTHENTICATION, AlertProblem, KAFKA_CONTROLLERS, OUT_OF_SYNC_MAX, Outages,
    PLANNED_UNDER_MIN_ISR_MAX, REPORTED_AFTER, Situation,
};
use crate::broker_views::fenced_but_running;
use crate::state::{Incident, State};
use tanist_failover::detect::{ClusterHealth, Contact, current_kind, led_alone};
use tanist_failover::guard::loss_beyond_limit;
use tanist_failover::plan::{held_by_throttle, is_all_restored};
use tanist_failover::policy::{Mode, Policy};
use tanist_failover::timing::{
    DOWN_MAX, FENCED_WITHIN, PAST_EVENT_SHOWN_FOR, PERSISTENT_AFTER, SHUT_DOWN_MAX,
};
use tanist_failover::votes::count_votes;
use tanist_failover::votes::{authentication_failure, is_slower_than_most};
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{BrokerId, ControllerId, IncidentId, PartitionId};
use tanist_model::basics::time::millis;
use tanist_model::failover::broker_status::{Phase, Suspicion};
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding::{Ballot, Finding};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{ProbeError, Reachability};
use tanist_model::failover::plan::{Origin, Purpose};
use tanist_model::failover::replication::{ElectionObstacle, TightThrottle};
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::authentication::AuthenticationFailure;
use tanist_model::kafka::lost_records::brokers_with_lost_records;
use tanist_model::kafka::metadata::{ClusterMetadata, OngoingReassignment, PartitionSet};
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::disk_growth::NEARLY_FULL_PERCENT;
use tanist_observe::partition_health::{UnhealthyPartition, is_in_sync};
use tanist_observe::readings::Readings;
use tanist_observe::tight_throttles::{throttle_after_election, throttle_in_outage};
use tanist_text::render::alerts::{
    AffectedPartitions, BrokerData, DrainOffer, Failback, FailedBroker, Outage, Recovery, Response,
    authentication_refused, controllers_down, keeps_failing, new_connections_fail, outage, pauses,
    recovered, slow_brokers,
};

/// A failover by Tanist takes less than this. If a failure leaves partitions without a leader for
/// longer, a person is paged. A broker that was shut down gets `PLANNED_OFFLINE_MAX` instead.
const FAILOVER_TIME: Duration = Duration::from_secs(2);

/// How long a broker that was shut down may leave partitions without a leader before somebody is
/// paged. A planned restart takes less.
const PLANNED_OFFLINE_MAX: Duration = Duration::from_secs(25);

/// How often a broker may fail within a day before Tanist raises a ticket, even if the broker
/// returns each time.
const FAILURES_MAX: usize = 2;

/// How long brokers may respond or replicate slowly before Tanist raises a ticket. A burst of
/// requests ends sooner.
const SLOW_MAX: Duration = Duration::from_mins(1);

/// If a broker refuses Tanist's credentials, and writes to it have stopped within this time, Tanist
/// assumes that its clients are refused too. Their sessions can end minutes before a node has to
/// authenticate again. Writes that stopped even earlier have another reason.
const REFUSAL_NOTICED_WITHIN: Duration = Duration::from_mins(5);

/// How long a reassignment may wait for a broker that is down before Tanist raises a ticket.
const STUCK_MAX: Duration = Duration::from_secs(40);

/// How long a failback may wait before Tanist raises a ticket, in multiples of
/// `act.failback_after`. One such period is normal, and a second one means that the broker failed
/// again for a moment.
const FAILBACK_PERIODS_MAX: u32 = 3;

/// Describes brokers whose incidents have ended. Their alerts end soon.
pub(super) fn recovered_problems(
    state: &State,
    metadata: &ClusterMetadata,
    outages: &Outages<'_>,
) -> Vec<AlertProblem> {
    let mut brokers: BTreeMap<IncidentId, Vec<BrokerId>> = BTreeMap::new();
    for (broker, alert) in &state.alerts_of_recovered {
        if metadata.brokers.contains_key(broker) && !outages.contains_key(alert) {
            brokers.entry(*alert).or_default().push(*broker);
        }
    }

    brokers
        .into_iter()
        .map(|(alert, brokers)| AlertProblem {
            key: alert.to_string(),
            incident: None,
            text: recovered(&brokers),
            since_wall_ms: None,
            levels: Vec::new(),
        })
        .collect()
}

/// Describes the outage of brokers that failed together. `unhealthy` has the partitions that this
/// alert covers, and `all_unhealthy` those of the whole cluster. `without_leaders` has the brokers
/// with an outdated replica of a partition that has no leader.
pub(super) fn outage_problem(
    situation: Situation<'_>,
    alert: IncidentId,
    incidents: &[(IncidentId, &Incident)],
    unhealthy: &[&UnhealthyPartition],
    all_unhealthy: &[UnhealthyPartition],
    without_leaders: &BTreeSet<BrokerId>,
) -> AlertProblem {
    let snapshot = situation.snapshot;
    let mut incidents = incidents.to_vec();
    incidents.sort_by_key(|(id, incident)| (incident.broker, *id));
    let incidents = incidents.as_slice();

    let mut brokers: Vec<FailedBroker> = incidents
        .iter()
        .map(|(id, incident)| failed_broker(*id, incident, situation))
        .collect();
    for failed in &mut brokers {
        // Do not report a successful failover if the brokers that took over have failed since, so
        // that partitions have no leader or need this broker's data.
        if matches!(failed.response, Response::FailedOver { .. })
            && (without_leaders.contains(&failed.broker) || failed.data != BrokerData::Replicated)
        {
            failed.response = Response::None;
        }
    }

    let also_needed = stopped_in_other_alerts(Some(alert), unhealthy, situation);
    let mut with_lost_records = brokers_with_lost_records(&situation.readings.lost_records);
    with_lost_records.retain(|broker| {
        let is_own = brokers.iter().any(|failed| failed.broker == *broker);
        (is_own || also_needed.contains(broker)) && !snapshot.metadata.is_active(*broker)
    });

    let throttled: PartitionSet = brokers
        .iter()
        .filter(|failed| failed.recovery == Recovery::Down)
        .filter_map(|failed| situation.health.of(failed.broker).finding.as_ref())
        .flat_map(|finding| held_by_throttle(finding, snapshot, situation.policy))
        .collect();
    let partitions = AffectedPartitions {
        also_needed,
        with_lost_records,
        reassigning: stuck_reassignments(&brokers, situation),
        fenced_but_running: fenced_but_running(snapshot),
        throttle: throttle_to_lift(&brokers, &throttled, unhealthy, all_unhealthy, snapshot),
        ..affected_partitions(unhealthy)
    };
    let mut levels = outage_levels(situation, incidents, &brokers, &partitions);
    if !throttled.is_empty() {
        levels.push((AlertLevel::Page, PERSISTENT_AFTER));
    }

    // Date the alert by the brokers that are still down. A failure that is over must not make a new
    // one look older.
    let since_wall_ms = incidents
        .iter()
        .zip(&brokers)
        .filter(|(_, failed)| failed.recovery == Recovery::Down)
        .map(|((_, incident), _)| incident.began_wall_ms)
        .min();
    let errors = incidents
        .iter()
        .flat_map(|(_, incident)| incident.symptoms.probe_errors.iter().copied())
        .collect();

    let report = Outage {
        successors: successors(&brokers, situation),
        has_lost_records: !situation.readings.lost_records.is_empty(),
        drains: drain_offers(&brokers, unhealthy, situation),
        brokers,
        partitions,
        throttled,
        errors,
        metadata: &snapshot.metadata,
    };
    AlertProblem {
        key: alert.to_string(),
        // Name the oldest open incident, and not `alert`. The alert's key outlasts the incident
        // that it was named after, so that a broker that keeps failing has a single alert.
        incident: incidents.iter().map(|(id, _)| *id).min(),
        text: outage(&report),
        since_wall_ms,
        levels,
    }
}

/// Returns the replication throttle that the alert advises to lift. If failovers wait because of a
/// throttle (`held` has their partitions), it is that throttle. Otherwise it is one that keeps
/// partitions from accepting writes.
fn throttle_to_lift(
    brokers: &[FailedBroker],
    held: &PartitionSet,
    unhealthy: &[&UnhealthyPartition],
    all_unhealthy: &[UnhealthyPartition],
    snapshot: &Snapshot,
) -> Option<TightThrottle> {
    let throttles = &snapshot.exhausted_throttles;
    let metadata = &snapshot.metadata;
    if !held.is_empty() {
        return throttle_after_election(throttles, metadata, |id, _, _| held.contains(id));
    }

    // Also check the partitions of leaders whose followers do not keep up, even if another alert
    // covers those partitions. A throttle can be the only thing that is wrong with such a leader.
    let is_stuck = |broker: BrokerId| {
        brokers.iter().any(|failed| {
            failed.broker == broker
                && failed.recovery == Recovery::Down
                && failed.kind.lacks_followers()
        })
    };
    let led = all_unhealthy.iter().filter(|partition| {
        let known = metadata.partitions.get(&partition.id);
        known.and_then(|known| known.leader).is_some_and(is_stuck)
    });
    throttle_in_outage(throttles, metadata, unhealthy.iter().copied().chain(led))
}

/// Returns the drains that an outage's alert suggests. A dead broker is suggested if it belongs to
/// this outage, or if it failed earlier and this outage's partitions refuse writes without it.
fn drain_offers(
    brokers: &[FailedBroker],
    unhealthy: &[&UnhealthyPartition],
    situation: Situation<'_>,
) -> Vec<DrainOffer> {
    let Situation {
        snapshot, state, ..
    } = situation;

    let mut offers = Vec::new();
    for broker in state.dead_brokers(snapshot.taken_at, &snapshot.metadata) {
        let is_own = brokers.iter().any(|failed| failed.broker == broker);
        let stops_writes = unhealthy.iter().any(|partition| {
            !partition.availability.accepts_writes() && partition.blame.down.contains(&broker)
        });
        if (is_own || stops_writes)
            && broker_data(broker, situation.health, snapshot) == BrokerData::Replicated
        {
            offers.extend(drain_offer(broker, &snapshot.metadata, situation.readings));
        }
    }
    offers
}

/// Describes the drain that an alert suggests for a dead broker. Returns `None` if the broker has
/// no replicas, or if Kafka could not move them now.
///
/// Making a whole plan would take too long for an alert. So the planner may still refuse the drain,
/// for example because of full disks.
fn drain_offer(
    broker: BrokerId,
    metadata: &ClusterMetadata,
    readings: &Readings,
) -> Option<DrainOffer> {
    let is_active = |other: &&BrokerId| metadata.is_active(**other);
    let active_brokers = metadata.brokers.keys().filter(is_active).count();
    let waits_for_all = !readings.moves_end_without_other_replicas();
    let mut offer = DrainOffer {
        broker,
        replicas: 0,
        bytes_min: 0,
        needs_new_broker: false,
    };

    for (id, partition) in &metadata.partitions {
        if !partition.replicas.contains(&broker) {
            continue;
        }

        let leader = partition.leader?;
        let active_replicas = partition.replicas.iter().filter(is_active).count();
        let is_another_down = active_replicas + 1 < partition.replicas.len();
        if partition.reassigning || (waits_for_all && is_another_down) {
            return None;
        }

        let dirs = readings.log_dirs.get(&leader);
        let bytes = dirs.and_then(|dirs| dirs.replica_bytes(id));
        offer.replicas += 1;
        offer.bytes_min = offer.bytes_min.saturating_add(bytes.unwrap_or(0));
        offer.needs_new_broker |= active_replicas == active_brokers;
    }

    (offer.replicas > 0).then_some(offer)
}

/// Returns how the broker of an incident has failed, and how far it has recovered.
fn failed_broker<'a>(
    id: IncidentId,
    incident: &'a Incident,
    situation: Situation<'a>,
) -> FailedBroker<'a> {
    let Situation {
        snapshot,
        state,
        policy,
        ..
    } = situation;
    let broker = incident.broker;
    let cause = state.cause_of(incident);
    let health = situation.health.of(broker);
    let keeps_pausing = health.keeps_pausing();
    let found = health.finding.as_ref();

    // The alert says at once that a stopped broker responds again, although Tanist waits with the
    // failback until the broker is stable.
    let has_returned = cause.has_stopped()
        && (health.responds()
            || found.is_some_and(|finding| is_still_back(finding, snapshot, policy)));
    let kind = current_kind(broker, cause, health, snapshot);
    let unreplicated_records = health
        .has_lost_followers
        .then(|| unreplicated_records(broker, situation));

    // A suspected broker shows its failure only while it leads, so it does not count as repaired
    // just because it has no finding. The exception is a broker that had stopped and whose canary
    // partition has failed: the alert has a separate text for that.
    let status = state.brokers.get(&broker);
    let has_only_failed_canary =
        !cause.is_gray() && status.is_some_and(|status| status.repair.failed_canary.is_some());
    let awaits_proof =
        found.is_none() && snapshot.may_lead(broker).is_suspected() && !has_only_failed_canary;
    let still_lags = is_still_slow_follower(broker, snapshot);
    let leads_canary = snapshot
        .outage(broker)
        .is_some_and(|outage| matches!(outage.phase, Phase::LeadsCanary(_)));

    let lasting = found.filter(|finding| !has_returned || can_last_while_responding(finding.kind));
    let recovery = match lasting {
        _ if snapshot.reaches_other_cluster() => Recovery::Down,
        // A broker that keeps pausing will respond again soon. So it counts as down only if this
        // pause lasts long enough for Kafka to fence it.
        Some(finding) if !keeps_pausing || finding.unreachable_for > FENCED_WITHIN => {
            Recovery::Down
        }
        _ if keeps_pausing => Recovery::Pausing,
        _ if awaits_proof || still_lags || unreplicated_records.is_some() => Recovery::Down,
        _ if leads_canary => Recovery::LeadsCanary,
        _ if is_in_sync(broker, &snapshot.metadata)
            && !state.lacks_replicas(broker, &snapshot.metadata) =>
        {
            Recovery::InSync
        }
        _ => Recovery::CatchingUp,
    };

    FailedBroker {
        broker,
        kind,
        incident: id,
        response: response(id, incident, recovery, situation),
        failures: status
            .and_then(|status| status.failures().get(&kind).copied())
            .unwrap_or(1),
        deadline_wall_ms: approval_deadline_wall_ms(id, incident, situation),
        failback: failback(id, broker, situation),
        takeovers: situation.takeovers.and_then(|all| all.get(&id)),
        loss: &incident.loss,
        awaits_proof: awaits_proof && unreplicated_records.is_none(),
        follower_to_blame: match kind {
            FindingKind::WritesStuck => situation.readings.follower_to_blame(broker),
            _ => None,
        },
        recovery,
        isolation: status.and_then(|status| status.isolation),
        unreplicated_records,
        full_disk: match kind {
            FindingKind::BrokerCrashed
            | FindingKind::BrokerUnresponsive
            | FindingKind::LeaderUnreachable => {
                full_disk(situation.readings, broker, NEARLY_FULL_PERCENT)
            }
            _ => None,
        },
        data: if kind.has_stopped() || kind.hangs() {
            broker_data(broker, situation.health, snapshot)
        } else {
            BrokerData::Replicated
        },
    }
}

fn failback(id: IncidentId, broker: BrokerId, situation: Situation<'_>) -> Failback {
    let Situation {
        state,
        snapshot,
        policy,
        ..
    } = situation;
    let leads_canary = state
        .outage(broker)
        .is_some_and(|outage| matches!(outage.phase, Phase::LeadsCanary(_)));
    let is_restoring = state.intents.values().any(|intent| {
        intent.incident == id
            && matches!(
                intent.plan.origin,
                Origin::Failback { .. } | Origin::Undo { .. }
            )
    });

    if leads_canary || is_restoring {
        Failback::Runs
    } else if state.will_plan_canary(broker, policy)
        && !is_all_restored(&state.original_orders_of(broker), snapshot)
    {
        Failback::CanaryPlanned
    } else {
        Failback::Waits
    }
}

/// See [`FailedBroker::deadline_wall_ms`].
fn approval_deadline_wall_ms(
    id: IncidentId,
    incident: &Incident,
    situation: Situation<'_>,
) -> Option<u64> {
    let (_, pending) = situation.state.pending_plan_for(id)?;
    let Origin::Finding { kind, broker } = pending.plan.origin else {
        return None;
    };

    // The deadline counts from the start of the incident, so it applies only to the first plan. A
    // later plan is for partitions whose writes have stopped at another time.
    let is_first_plan = !situation.state.outage(broker)?.has_had_plan();
    let drops_followers = kind.lacks_followers() || kind == FindingKind::DiskStalled;
    let lag_time_max_ms = millis(situation.readings.replica_lag_time_max());
    (is_first_plan && drops_followers)
        .then_some(incident.began_wall_ms.saturating_add(lag_time_max_ms))
}

/// Returns whether a broker that has returned is still working although it has a finding: no node
/// fails to reach it, and Kafka lists it as active. Late responses or missing votes alone can bring
/// back the finding of its old failure.
fn is_still_back(finding: &Finding, snapshot: &Snapshot, policy: &Policy) -> bool {
    let has_recovered = snapshot
        .outage(finding.broker)
        .is_some_and(|outage| outage.phase == Phase::Recovering)
        || responds_to_most_nodes(finding.broker, snapshot, policy);
    let is_any_probe_failing = finding
        .votes
        .values()
        .any(|vote| matches!(vote.ballot, Ballot::Unreachable | Ballot::Unavailable(_)));

    has_recovered && !is_any_probe_failing && snapshot.metadata.is_active(finding.broker)
}

/// Returns whether a majority of the nodes gets responses from the broker. Unlike in
/// `BrokerHealth::responds`, nodes that abstain from voting count too: an overloaded node can miss
/// a response, but does not invent one.
pub(super) fn responds_to_most_nodes(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> bool {
    let responded = snapshot
        .reports
        .values()
        .filter(|received| received.age <= policy.limits.report_age_max)
        .filter_map(|received| received.report.brokers.get(&broker))
        .filter(|seen| {
            matches!(
                seen.reachability,
                Reachability::Reachable | Reachability::Recovering
            )
        })
        .count();

    responded > snapshot.voters.len() / 2
}

/// Returns whether a broker has an incident as a slow follower, and is not back in all its ISRs
/// yet. The `SlowFollower` finding cannot tell that, because it ends as soon as fewer than two
/// leaders wait for the broker.
pub(super) fn is_still_slow_follower(broker: BrokerId, snapshot: &Snapshot) -> bool {
    snapshot
        .outage(broker)
        .is_some_and(|outage| outage.cause == FindingKind::SlowFollower)
        && !is_in_sync(broker, &snapshot.metadata)
}

/// Returns whether a broker that has returned after a stop can still have this kind of problem.
fn can_last_while_responding(kind: FindingKind) -> bool {
    kind.is_gray()
        || matches!(
            kind,
            FindingKind::MetadataLagging | FindingKind::UnregisteredButRunning
        )
}

/// Returns whether a failed broker's disks may hold records that no working broker has.
///
/// A replica on another broker counts only if that broker responds. The ISR alone is not enough,
/// because if the last broker dies, no new metadata shows its failure.
fn broker_data(broker: BrokerId, health: &ClusterHealth, snapshot: &Snapshot) -> BrokerData {
    let metadata = &snapshot.metadata;
    let working: BTreeSet<BrokerId> = metadata
        .brokers
        .keys()
        .copied()
        .filter(|other| *other != broker && health.of(*other).responds())
        .collect();

    let mut data = BrokerData::Replicated;
    for partition in metadata
        .partitions
        .values()
        .filter(|partition| partition.replicas.contains(&broker))
    {
        let complete = partition.complete_replicas();
        if complete.iter().eq([&broker]) {
            return BrokerData::LastReplica;
        }
        if partition.leader.is_none() || complete.is_disjoint(&working) {
            data = BrokerData::MayBeNeeded;
        }
    }

    data
}

/// Returns a lower bound for the number of records that only this broker has, in the partitions
/// where it is the leader and the only in-sync replica.
fn unreplicated_records(leader: BrokerId, situation: Situation<'_>) -> u64 {
    let mut records: u64 = 0;
    for (id, partition) in led_alone(leader, &situation.snapshot.metadata) {
        let replicated = partition
            .replicas
            .iter()
            .filter(|replica| **replica != leader)
            .filter_map(|replica| log_end_offset(situation.readings, *replica, id))
            .max();
        if let Some(replicated) = replicated
            && let Some(written) = log_end_offset(situation.readings, leader, id)
        {
            records = records.saturating_add(written.saturating_sub(replicated));
        }
    }
    records
}

fn log_end_offset(readings: &Readings, broker: BrokerId, id: &PartitionId) -> Option<u64> {
    Some(readings.log_end_offsets.get(&broker)?.get(id)?.0.offset.0)
}

/// Returns, for each failed broker, the brokers that now lead the partitions that it led before its
/// failover.
fn successors(
    brokers: &[FailedBroker],
    situation: Situation<'_>,
) -> BTreeMap<BrokerId, BTreeSet<BrokerId>> {
    let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (id, order) in &situation.state.original_orders {
        if let Some(old) = order.leader
            && brokers.iter().any(|failed| failed.broker == old)
            && let Some(partition) = situation.snapshot.metadata.partitions.get(id)
            && let Some(new) = partition.leader.filter(|new| *new != old)
        {
            all.entry(old).or_default().insert(new);
        }
    }
    all
}

/// Returns the partitions whose move cannot end until a broker that is down returns. A move that
/// replaces the replica on that broker repairs the partition.
fn stuck_reassignments(brokers: &[FailedBroker], situation: Situation<'_>) -> PartitionSet {
    let Situation {
        snapshot, readings, ..
    } = situation;
    readings
        .reassigning
        .iter()
        .flat_map(|(_, ongoing)| ongoing)
        .filter(|(id, _)| snapshot.reassigning.contains(*id))
        .filter(|(id, ongoing)| {
            brokers.iter().any(|failed| {
                failed.recovery == Recovery::Down
                    && move_waits_for(failed.broker, id, ongoing, situation)
            })
        })
        .map(|(id, _)| *id)
        .collect()
}

/// Returns whether the move of a partition cannot end before this broker is in its ISR.
fn move_waits_for(
    broker: BrokerId,
    id: &PartitionId,
    ongoing: &OngoingReassignment,
    situation: Situation<'_>,
) -> bool {
    let Some(partition) = situation.snapshot.metadata.partitions.get(id) else {
        return false;
    };

    let stays = ongoing.replicas.contains(&broker) && !ongoing.removing.contains(&broker);
    stays
        && (ongoing.adding.contains(&broker)
            || !situation.readings.moves_end_without_other_replicas())
        && !partition.isr.contains(&broker)
}

/// Returns what the alert says about Tanist's response to one broker's failure. If several things
/// apply, one that needs a person wins.
fn response<'a>(
    id: IncidentId,
    incident: &'a Incident,
    recovery: Recovery,
    situation: Situation<'a>,
) -> Response<'a> {
    let Situation {
        state,
        snapshot,
        policy,
        ..
    } = situation;
    let broker = incident.broker;
    let is_down = recovery == Recovery::Down;
    let status = state.brokers.get(&broker);
    let has_open_requests = status.is_some_and(|status| !status.open_requests.is_empty());

    if let Some((plan, pending)) = state.pending_plan_for(id) {
        let loss = pending
            .blocking_followers
            .as_ref()
            .filter(|followers| followers.may_lack_records());
        if let Some(recorded) = loss.and_then(|followers| followers.records)
            && let Some(current) = loss_beyond_limit(&pending.plan, snapshot, policy)
        {
            return Response::AwaitsApproval(*plan, steady_count(recorded, current));
        }

        if let Some(outage) = state.outage(broker)
            && let Some(doubt) = outage.reviews.failover_doubt()
            && is_down
            && !outage.has_had_plan()
            && loss.is_none()
        {
            return Response::Doubted { plan: *plan, doubt };
        }
        if let Some(followers) = &pending.blocking_followers {
            return Response::WouldBlockWrites(*plan, followers);
        }
        let has_acks_one = status.is_some_and(|status| {
            status
                .suspicions
                .contains_key(&Suspicion::FollowersCutOffWithAcksOne)
        });
        if has_acks_one && matches!(pending.plan.origin, Origin::Failback { .. }) {
            return Response::CanaryMayDeleteRecords(*plan);
        }
        return Response::AwaitsApproval(*plan, 0);
    }

    if let Some(why) = &incident.inaction
        && (is_down
            || (has_open_requests && holds_back_plan(why))
            || waits_for_throttle_or_missing_records(why)
            || is_rejected_failback(why))
        && why.needs_alert()
    {
        return Response::DoesNotAct(why);
    }

    // Report a failed canary partition only if the broker has no finding. During a new failure,
    // people need to read what Tanist does about that failure.
    let has_finding = situation.health.of(broker).finding.is_some();
    if !has_finding && status.is_some_and(|status| status.repair.failed_canary.is_some()) {
        return Response::FailbackFailed;
    }

    // Report a failed plan while the broker is down. Once it is back, report it only if it is the
    // newest decision, such as a failback that has just failed. Any later decision sets `inaction`.
    if incident.has_plan_failed && (is_down || incident.inaction.is_none()) {
        return Response::PlanFailed;
    }

    // Announce a failback only if it could run. It cannot while requests to Kafka are still open or
    // a partition has no leader, and neither could an undo. It also waits for lost replicas, which
    // have an alert of their own.
    if !is_down
        && !has_open_requests
        && !is_all_restored(&state.original_orders_of(broker), snapshot)
        && !state.has_lost_replicas_with(broker, &snapshot.metadata)
        && !state.failback_lacks_leader(broker, &snapshot.metadata)
    {
        let inaction = incident.inaction.as_ref();
        let waits_for = inaction.filter(|why| why.is_obstacle_to_failback());
        return Response::WillFailBack {
            waits_for,
            stable_time: policy.act.failback_after,
        };
    }

    if !incident.has_failed_over {
        return Response::None;
    }

    Response::FailedOver {
        writes: incident.cost.writes(),
        approval: incident.cost.approval(),
    }
}

/// Returns the number of missing records that an alert shows. As `current` grows, the result stays
/// at `recorded` and rises only at each power of ten, because each new text of an alert causes an
/// audit record and a notification.
fn steady_count(recorded: u64, current: u64) -> u64 {
    let Some(digits) = current.checked_ilog10() else {
        return 0;
    };
    recorded.clamp(10_u64.pow(digits), current)
}

/// Returns whether a plan is held back because followers are throttled or may lack records. A
/// follower that does not fetch for any other reason has an alert of its own.
fn waits_for_throttle_or_missing_records(why: &Inaction) -> bool {
    why.blocking_followers().is_some_and(|followers| {
        followers.cause == ElectionObstacle::Throttle || followers.may_lack_records()
    })
}

fn is_rejected_failback(why: &Inaction) -> bool {
    let Inaction::Held(objections) = why else {
        return false;
    };
    objections
        .iter()
        .any(|objection| matches!(objection, Objection::Rejected(_, Purpose::Failback)))
}

/// Returns the alert level that Tanist's response to a broker's failure calls for, and the delay
/// before that level applies. `None` if the response needs no alert.
fn response_level(response: Response<'_>, state: &State) -> Option<(AlertLevel, Duration)> {
    Some(match response {
        Response::AwaitsApproval(plan, _)
        | Response::WouldBlockWrites(plan, _)
        | Response::CanaryMayDeleteRecords(plan)
        | Response::Doubted { plan, .. } => {
            let origin = state
                .pending_approvals
                .get(&plan)
                .map(|pending| &pending.plan.origin);
            match origin {
                Some(Origin::Finding { .. }) => (AlertLevel::Page, Duration::ZERO),
                _ => (AlertLevel::Ticket, Duration::ZERO),
            }
        }
        Response::FailbackFailed => (AlertLevel::Ticket, Duration::ZERO),
        Response::DoesNotAct(_) | Response::PlanFailed => (AlertLevel::Ticket, PERSISTENT_AFTER),
        Response::WillFailBack { stable_time, .. } => (
            AlertLevel::Ticket,
            stable_time.saturating_mul(FAILBACK_PERIODS_MAX),
        ),
        Response::None | Response::FailedOver { .. } => return None,
    })
}

/// Returns whether the guard holds back a plan for a broker that has returned. It is ignored if too
/// few nodes see a failure, because such a broker needs no failover.
fn holds_back_plan(why: &Inaction) -> bool {
    let Inaction::Held(objections) = why else {
        return false;
    };

    !matches!(objections.as_slice(), [Objection::NoMajority { .. }])
}

/// Returns whether a broker leads partitions although it closes the connections of most nodes
/// early. Its clients are then probably cut off too, but no reading shows that its partitions
/// refuse writes.
fn leads_without_clients(broker: BrokerId, snapshot: &Snapshot) -> bool {
    // Nodes that have never reached the broker cannot judge it, but clients meet the same error.
    let closed_early = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker))
        .filter(|seen| seen.reachability == Reachability::Unknown(ProbeError::ClosedEarly))
        .count();

    closed_early > snapshot.voters.len() / 2
        && snapshot
            .loads
            .get(&broker)
            .is_some_and(|load| load.partitions_led > 0)
}

/// Returns the levels of an outage's alert, each with the time after which it applies.
fn outage_levels(
    situation: Situation<'_>,
    incidents: &[(IncidentId, &Incident)],
    brokers: &[FailedBroker],
    partitions: &AffectedPartitions,
) -> Vec<(AlertLevel, Duration)> {
    let Situation {
        snapshot, state, ..
    } = situation;
    let is_planned = brokers.iter().all(was_shut_down);
    let mut levels = partition_levels(brokers, partitions, situation);

    // People hear of each failover, also if its broker is back at once.
    let has_just_failed_over = incidents
        .iter()
        .filter_map(|(_, incident)| incident.failover_sent_at)
        .any(|at| snapshot.taken_at.since(at) < REPORTED_AFTER);
    if has_just_failed_over {
        levels.push((AlertLevel::Information, Duration::ZERO));
    }

    let is_any_down = brokers
        .iter()
        .any(|failed| failed.recovery == Recovery::Down);
    for failed in brokers {
        // While one of the brokers is down, raise no ticket for another broker's late failback.
        // That failback may be waiting for the replicas of the broker that is down.
        if !(is_any_down && matches!(failed.response, Response::WillFailBack { .. })) {
            levels.extend(response_level(failed.response, state));
        }
    }

    if brokers
        .iter()
        .any(|failed| leads_without_clients(failed.broker, snapshot))
    {
        levels.push((AlertLevel::Page, PERSISTENT_AFTER));
    }

    let down_for = incidents
        .iter()
        .zip(brokers)
        .filter(|(_, broker)| broker.recovery == Recovery::Down)
        .map(|((_, incident), _)| state.failed_at(incident.broker))
        .map(|failed_at| snapshot.taken_at.since(failed_at))
        .max();
    if let Some(down_for) = down_for {
        let down_max = if is_planned { SHUT_DOWN_MAX } else { DOWN_MAX };
        if down_for >= down_max {
            levels.push((AlertLevel::Ticket, Duration::ZERO));
        }

        if brokers.iter().any(|broker| broker.kind.is_failure())
            || !partitions.at_min_isr.is_empty()
        {
            levels.push((AlertLevel::Information, REPORTED_AFTER));
        }

        // A gray failure gets a ticket early. Nothing restarts such a broker by itself, because it
        // looks healthy to all other tools.
        if brokers
            .iter()
            .any(|broker| broker.kind.is_gray() && broker.recovery == Recovery::Down)
        {
            levels.push((AlertLevel::Ticket, REPORTED_AFTER));
        }
    }

    if !partitions.reassigning.is_empty() {
        levels.push((AlertLevel::Ticket, STUCK_MAX));
    }

    if brokers
        .iter()
        .any(|broker| broker.recovery == Recovery::Pausing)
    {
        levels.push((AlertLevel::Ticket, Duration::ZERO));
    }

    let is_catching_up = brokers
        .iter()
        .any(|broker| broker.recovery == Recovery::CatchingUp);
    if is_catching_up {
        levels.push((AlertLevel::Ticket, OUT_OF_SYNC_MAX));
    }

    // Keep an existing alert open while the broker catches up, but do not begin a new one. After
    // the alert has ended, a replica may leave the ISR because of another failure.
    let is_known = incidents
        .iter()
        .any(|(_, incident)| state.alerts.contains_key(&incident.alert.to_string()));
    if is_known && is_catching_up {
        let after = if is_planned {
            PERSISTENT_AFTER
        } else {
            Duration::ZERO
        };
        levels.push((AlertLevel::Information, after));
    }

    levels
}

/// Returns the alert levels for partitions that clients cannot use during an outage, each with the
/// delay before it applies.
fn partition_levels(
    brokers: &[FailedBroker],
    partitions: &AffectedPartitions,
    situation: Situation<'_>,
) -> Vec<(AlertLevel, Duration)> {
    let Situation {
        snapshot, policy, ..
    } = situation;
    let is_planned = brokers.iter().all(was_shut_down);
    let mut levels = Vec::new();

    if !partitions.offline.is_empty() {
        let after = if is_planned {
            PLANNED_OFFLINE_MAX
        } else {
            FAILOVER_TIME
        };
        levels.push((AlertLevel::Page, after));
    }

    if !partitions.under_min_isr.is_empty() {
        if is_planned {
            levels.push((AlertLevel::Page, PLANNED_UNDER_MIN_ISR_MAX));
            // Raise a ticket even if the planned restart is short. Somebody must make sure that the
            // next restart does not interrupt writes too.
            levels.push((AlertLevel::Ticket, PERSISTENT_AFTER));
        } else {
            levels.push((AlertLevel::Page, FENCED_WITHIN));
        }
    }

    if partitions.leader_unreachable > 0 {
        let no_other_can_lead = brokers.iter().any(|failed| {
            matches!(
                failed.response,
                Response::DoesNotAct(Inaction::NoPlan(NoPlan::NoEligibleReplica(_)))
            )
        });
        // Tanist replaces a silent leader late, and will do so unless something holds it back.
        let will_be_replaced = policy.mode == Mode::Auto
            && brokers.iter().all(|failed| {
                count_votes(failed.broker, snapshot, policy).is_only_silent()
                    && matches!(
                        failed.response,
                        Response::None | Response::FailedOver { .. }
                    )
            });
        let after = if is_planned {
            PLANNED_OFFLINE_MAX
        } else if no_other_can_lead {
            FAILOVER_TIME
        } else if will_be_replaced {
            FENCED_WITHIN.max(policy.wait_for_kafka() + FAILOVER_TIME)
        } else {
            // Page only after Kafka has had the time to fence the broker and elect other leaders.
            FENCED_WITHIN
        };
        levels.push((AlertLevel::Page, after));
    }

    levels
}

fn was_shut_down(broker: &FailedBroker) -> bool {
    matches!(
        broker.kind,
        FindingKind::BrokerShutDown | FindingKind::BrokerRecovering
    )
}

/// Describes brokers that have failed too often within a day. This needs a ticket of its own,
/// because a broker's incident, and its alert, can end a few seconds after each failure.
pub(super) fn repeated_failure_problems(snapshot: &Snapshot) -> impl Iterator<Item = AlertProblem> {
    let maintenance = &snapshot.constraints.maintenance;
    let brokers = snapshot.metadata.brokers.keys().copied();
    brokers
        .filter(|broker| !maintenance.contains(broker) && fails_often(*broker, snapshot))
        .map(|broker| {
            AlertProblem::ticket(
                format!("failures-{broker}"),
                keeps_failing(broker),
                Duration::ZERO,
            )
        })
}

fn fails_often(broker: BrokerId, snapshot: &Snapshot) -> bool {
    let present = snapshot.outage(broker).filter(|outage| outage.is_failure());
    let mut failed_at = snapshot.earlier_outages(broker).to_vec();
    failed_at.extend(present.map(|outage| outage.failed_at));

    failed_at.len() > FAILURES_MAX
        && failed_at
            .last()
            .is_some_and(|at| snapshot.taken_at.since(*at) < PAST_EVENT_SHOWN_FOR)
}

/// Describes brokers that keep pausing, but never for long enough to open an incident.
pub(super) fn pause_problems(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    let Situation {
        snapshot,
        state,
        health,
        ..
    } = situation;
    brokers_without_incident(snapshot).filter_map(move |broker| {
        let key = format!("pauses-{broker}");
        // The alert lasts until the broker has not paused for a while.
        let lasts = state.alerts.contains_key(&key) && health.of(broker).long_pauses > 0;
        let is_shown = lasts || health.of(broker).keeps_pausing();
        is_shown.then(|| AlertProblem::ticket(key, pauses([broker]), Duration::ZERO))
    })
}

/// Describes brokers that are so slow that clients notice it. Brokers with an open incident are
/// included, because the incident's alert ends as soon as the broker responds and is in sync.
pub(super) fn slow_broker_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        health,
        policy,
        ..
    } = situation;
    let maintenance = &snapshot.constraints.maintenance;

    let slow: BTreeMap<BrokerId, Duration> = snapshot
        .metadata
        .brokers
        .keys()
        .filter(|broker| !maintenance.contains(broker))
        .filter_map(|&broker| Some((broker, health.of(broker).slow_responses?)))
        .collect();

    // Leave out late followers that have a finding, because the alert about that finding says more.
    let mut late_followers = snapshot.late_followers.clone();
    late_followers
        .retain(|broker| !maintenance.contains(broker) && health.of(*broker).finding.is_none());
    if slow.is_empty() && late_followers.is_empty() {
        return None;
    }

    let to_demote = slow.keys().copied().filter(|broker| {
        let load = snapshot.loads.get(broker);
        load.is_some_and(|load| load.partitions_led > 0)
            && is_slower_than_most(*broker, snapshot, policy)
    });
    let text = slow_brokers(&slow, to_demote.collect(), &late_followers);
    Some(AlertProblem::ticket("slow-responses", text, SLOW_MAX))
}

/// Returns the brokers that have no alert of their own and are not in maintenance.
pub(super) fn brokers_without_incident(snapshot: &Snapshot) -> impl Iterator<Item = BrokerId> {
    let maintenance = &snapshot.constraints.maintenance;
    snapshot
        .metadata
        .brokers
        .keys()
        .copied()
        .filter(|broker| !maintenance.contains(broker) && snapshot.outage(*broker).is_none())
}

/// Describes brokers to which new connections fail, although the ones that are open work.
pub(super) fn connection_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        health,
        reports,
        ..
    } = situation;
    let brokers = snapshot
        .metadata
        .brokers
        .keys()
        .copied()
        .filter(|broker| !snapshot.constraints.maintenance.contains(broker));

    let failing: BTreeMap<BrokerId, ProbeError> = brokers
        .clone()
        .filter_map(|broker| Some((broker, health.of(broker).new_connection_error?)))
        .collect();
    if failing.is_empty() {
        return None;
    }

    let concerns_all = failing.len() > 1
        && brokers
            .filter(|broker| !failing.contains_key(broker))
            .all(|broker| health.of(broker).contact == Contact::Unreachable);
    let authentication_failures = reports
        .values()
        .flat_map(|(_, report)| report.authentication_problems.failures.iter().cloned());
    let text = new_connections_fail(&failing, concerns_all, authentication_failures.collect());
    let level = if concerns_all {
        AlertLevel::Page
    } else {
        AlertLevel::Ticket
    };

    Some(AlertProblem::new(
        "connections",
        text,
        level,
        PERSISTENT_AFTER,
    ))
}

/// Returns the brokers that refuse Tanist's credentials, if another broker accepts them.
pub(super) fn authentication_refused_by_some(
    situation: Situation<'_>,
) -> BTreeMap<BrokerId, AuthenticationFailure> {
    let Situation {
        snapshot, policy, ..
    } = situation;

    let mut refusing = BTreeMap::new();
    let mut is_accepted = false;
    for &broker in snapshot.metadata.brokers.keys() {
        if let Some(failure) = authentication_failure(broker, snapshot, policy) {
            refusing.insert(broker, failure);
        } else {
            is_accepted |= situation.health.of(broker).responds();
        }
    }

    if is_accepted {
        refusing
    } else {
        BTreeMap::new()
    }
}

/// Describes brokers that refuse Tanist's credentials although other brokers accept them, if writes
/// to these brokers have stopped. Their clients are then probably refused too. Tanist treats such a
/// broker as `unknown` and does not fail it over (invariant 5), so only a person can act.
pub(super) fn refused_authentication_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        state,
        readings,
        ..
    } = situation;

    let mut refusing = authentication_refused_by_some(situation);

    // Once the alert pages, it stays until writes are seen again. That also holds on a node that
    // has never seen writes to the broker.
    let is_paged = state
        .alerts
        .get(AUTHENTICATION)
        .is_some_and(|alert| alert.level == AlertLevel::Page);
    let busy_until = (!is_paged).then(|| situation.now.minus(REFUSAL_NOTICED_WITHIN));
    refusing.retain(|broker, _| {
        !snapshot.constraints.maintenance.contains(broker)
            && readings.have_writes_stopped(*broker, busy_until)
    });
    if refusing.is_empty() {
        return None;
    }

    Some(AlertProblem::new(
        AUTHENTICATION,
        authentication_refused(&refusing),
        AlertLevel::Page,
        PERSISTENT_AFTER,
    ))
}

/// Describes controllers that are down while the others still have a majority.
pub(super) fn controller_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        state,
        readings,
        ..
    } = situation;

    let silent = readings.silent_controllers();
    let working = readings.voters.len().minus(silent.len());
    let has_spare = working > readings.voters.len() / 2 + 1;

    // Leave out a controller that is also a broker, if that broker has an alert of its own or is in
    // maintenance.
    let down: Vec<ControllerId> = silent
        .into_iter()
        .filter(|controller| {
            let broker = BrokerId(controller.0);
            !snapshot.constraints.maintenance.contains(&broker) && snapshot.outage(broker).is_none()
        })
        .collect();
    if down.is_empty() {
        return None;
    }

    // If the alert about the controllers is already open, for example because they had lost their
    // majority, keep it without a new delay until all are back.
    let after = if state.alerts.contains_key(KAFKA_CONTROLLERS) {
        Duration::ZERO
    } else {
        DOWN_MAX
    };
    let text = controllers_down(&down, has_spare);
    Some(AlertProblem::ticket(KAFKA_CONTROLLERS, text, after))
}
