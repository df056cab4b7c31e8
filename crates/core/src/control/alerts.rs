//! Which alerts are active: one for failures that began together, and one for each other problem that lasts.
//!
//! [`problems`] is a pure function of the snapshot and the replicated state. [`AlertTracker`] adds how long each problem
//! has lasted, so that people are told when it matters, and once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::decide::detect::{
    answers, current_kind, detect_broker, has_paused, is_unreachable, keeps_pausing, new_connection_error, slow_answers,
};
use crate::decide::partition_health::{FreshFailures, UnhealthyPartition, is_in_sync};
use crate::decide::policy::{Mode, Policy};
use crate::decide::readings::Readings;
use crate::decide::throttled_copies::throttled_copies;
use tanist_model::change::effect::Worsening;
use tanist_model::change::{Change, ChangeRequest, ChangeStatus};
use tanist_model::finding::{Ballot, Finding, FindingKind};
use tanist_model::ids::{BrokerId, ControllerId, IncidentId, NodeId, PartitionId, Person};
use tanist_model::login::LoginProblems;
use tanist_model::notification::{AlertLevel, Notification};
use tanist_model::observation::{ProbeError, ProbeKind};
use tanist_model::operator::impact::{Availability, BrokerTrouble};
use tanist_model::operator::view::BrokerView;
use tanist_model::plan::Origin;
use tanist_model::record::{ChangesDenied, Inaction, NoPlan};
use tanist_model::restart::RestartStatus;
use tanist_model::snapshot::{ActiveConstraints, MissingData, Snapshot};
use tanist_model::time::Timestamp;
use tanist_model::topology::{OngoingReassignment, Partition, PartitionSet, Topology};
use tanist_text::render::alerts::{
    AffectedPartitions, AlertText, FailedBroker, LOST_RECORDS, Outage, Recovery, ReplicaLoss, Response, StuckFollowers,
    audit_log_rebuilt, certificate_expires, changes_denied, cluster, controllers_down, harmful_change, login_failed,
    lost_records, lost_replicas, new_connections_fail, no_active_controller, no_copy_to_spare, no_majority, outage,
    over, paused_for_long, pauses, recovered, replica_loss, silent_node, slow_brokers, slow_copies, stopped_change,
    stopped_restart,
};
use tanist_text::render::groups::{GROUPS_RETENTION, GROUPS_STOPPED, GroupAlerts};

use super::context::{Now, StepContext};
use super::event::PeerReport;
use super::lost_replicas::{replica_requests, unexplained_losses};
use super::state::{Incident, State};
use super::status::observed_brokers;

/// The key of the alert about partitions that do not work although no broker has an incident.
const CLUSTER: &str = "cluster";

/// The key of the alert about nodes that cannot log in to Kafka.
const LOGIN: &str = "login";

/// The key of the alerts about Kafka's controllers. If more of them fail, the alert changes.
const KAFKA_CONTROLLERS: &str = "kafka-controllers";

/// By then, Tanist has read the metadata again. If somebody has created the topic anew, nothing is lost.
const LOST_RECORDS_CONFIRMED_AFTER: Duration = Duration::from_secs(10);

/// A failover by Tanist takes less than this.
const FAILOVER_TIME: Duration = Duration::from_secs(2);

/// After this time, the result of a failover is known.
const REPORTED_AFTER: Duration = Duration::from_secs(5);

/// Kafka fences a dead broker within this time, and then its partitions get new leaders.
const KAFKA_FENCE_TIME: Duration = Duration::from_secs(10);

/// How long a broker that was shut down may leave partitions without a leader, or below `min.insync.replicas`, before
/// somebody is paged. A planned restart takes less.
const PLANNED_OFFLINE_MAX: Duration = Duration::from_secs(25);
const PLANNED_UNDER_MIN_ISR_MAX: Duration = Duration::from_secs(50);

/// How long a broker or controller may stay away until that is a ticket, and a broker after a controlled shutdown.
const DOWN_MAX: Duration = Duration::from_mins(5);
const SHUT_DOWN_MAX: Duration = Duration::from_mins(30);

/// How often a broker may fail before that is a ticket, even if it returns each time.
const FAILURES_MAX: u16 = 2;

/// How long partitions may lack a copy to spare. A broker that returns after a failure needs time to copy records.
const AT_MIN_ISR_MAX: Duration = Duration::from_mins(15);

/// How long a partition may have only one replica although the others of its topic have more. Another tool may be changing
/// the topic.
const ONE_REPLICA_LEFT_MAX: Duration = Duration::from_mins(1);

/// By then, a second reading of the metadata has confirmed that a failed broker has lost replicas.
const LOSS_CONFIRMED_AFTER: Duration = Duration::from_secs(2);

/// How long partitions may lack replicas before that is a ticket. Tanist usually adds them before.
const LOST_REPLICAS_MAX: Duration = Duration::from_mins(20);

/// How long brokers may answer slowly. A burst of requests ends sooner.
const SLOW_MAX: Duration = Duration::from_mins(1);

/// How long a reassignment may wait for a broker that is down.
const STUCK_MAX: Duration = Duration::from_secs(40);

/// How long a throttle may be too low. Sizes are read every 30 s, and a peak of the traffic passes.
const THROTTLED_MAX: Duration = Duration::from_mins(3);

/// How long Kafka needs to elect a new active controller.
const CONTROLLER_ELECTION_TIME: Duration = Duration::from_secs(5);

/// After which time other problems do not pass by themselves.
const PERSISTENT_AFTER: Duration = Duration::from_secs(10);

const SILENT_NODE_MAX: Duration = Duration::from_mins(10);

/// How long a rolling restart may stay stopped before that is a ticket. A person who watches it reacts sooner.
const RESTART_STOPPED_MAX: Duration = Duration::from_mins(5);

const PAUSED_MAX: Duration = Duration::from_hours(4);

/// For how long an alert about a damaged audit log stays.
const AUDIT_LOG_ALERT_TIME: Duration = Duration::from_hours(24);

/// For how long people hear about a change that has stopped or has made things worse, and about one that Tanist has undone.
const HARMFUL_CHANGE_ALERT_TIME: Duration = Duration::from_hours(24);
const UNDONE_CHANGE_ALERT_TIME: Duration = Duration::from_hours(2);

/// How many stable periods a failback may wait. One is normal, and a second one means that the broker failed again for a
/// moment.
const FAILBACK_PERIODS_MAX: u32 = 3;

/// A problem that was absent for less than this has lasted all the time.
const GAP_MAX: Duration = Duration::from_secs(5);

/// How long a problem must be over before its alert ends. If it returns earlier, it is the same alert.
const END_AFTER: Duration = Duration::from_mins(1);

/// A new leader must watch consumer groups for up to this long to see that one has stopped. Until then, it keeps the alerts
/// about groups that it has taken over.
const GROUPS_JUDGED_WITHIN: Duration = Duration::from_mins(10);

/// If a problem returns after this time, its alert is about a new failure. A failure that changes its kind can be missing for
/// ten seconds.
const NEW_FAILURE_AFTER: Duration = Duration::from_secs(15);

/// The shortest time between two changes of an alert. A higher level does not wait.
const UPDATE_INTERVAL: Duration = Duration::from_secs(2);

/// How often the alerts are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A problem, and when people have to know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    key: String,
    incident: Option<IncidentId>,
    text: AlertText,
    /// When it began, if that is known.
    since_wall_ms: Option<u64>,
    /// The alert has the highest of these levels whose time has passed. If there is none, the problem is over or has
    /// just begun.
    levels: Vec<(AlertLevel, Duration)>,
}

impl Problem {
    fn new(key: impl Into<String>, text: AlertText, level: AlertLevel, after: Duration) -> Self {
        Self { key: key.into(), incident: None, text, since_wall_ms: None, levels: vec![(level, after)] }
    }

    fn ticket(key: impl Into<String>, text: AlertText, after: Duration) -> Self {
        Self::new(key, text, AlertLevel::Ticket, after)
    }
}

/// What the problems are derived from.
#[derive(Debug, Clone, Copy)]
pub(super) struct Situation<'a> {
    snapshot: &'a Snapshot,
    state: &'a State,
    policy: &'a Policy,
    /// The nodes that reach each other, if they are no majority.
    minority: Option<&'a BTreeSet<NodeId>>,
    /// The newest report of each node and when it arrived.
    reports: &'a BTreeMap<NodeId, (Timestamp, PeerReport)>,
    /// What this node itself has read.
    readings: &'a Readings,
    group_alerts: &'a GroupAlerts,
}

impl<'a> Situation<'a> {
    pub(super) fn new(
        step: &'a StepContext<'_>,
        snapshot: &'a Snapshot,
        minority: Option<&'a BTreeSet<NodeId>>,
    ) -> Self {
        let (reports, readings) = (&step.observations.reports, step.observations.tracker.readings());
        let group_alerts = &step.observations.group_alerts;
        Self { snapshot, state: step.state, policy: &step.options.policy, minority, reports, readings, group_alerts }
    }
}

/// The open incidents, by the incident whose alert covers them.
type Outages<'a> = BTreeMap<IncidentId, Vec<(IncidentId, &'a Incident)>>;

/// Returns all problems that people should know if they last.
fn problems(situation: Situation<'_>, judged: &JudgedTopology) -> Vec<Problem> {
    let JudgedTopology { failures, unhealthy, lost_replicas, .. } = judged;
    let Situation { snapshot, state, minority, .. } = situation;
    let mut problems = Vec::new();
    let mut unexplained = Vec::new();
    let mut affected: BTreeMap<IncidentId, Vec<&UnhealthyPartition>> = BTreeMap::new();
    let maintenance = &snapshot.constraints.maintenance;
    for partition in unhealthy.iter().filter(|partition| !lacks_only(partition, maintenance)) {
        match responsible_alert(partition, situation) {
            Some(alert) => affected.entry(alert).or_default().push(partition),
            None => unexplained.push(partition),
        }
    }
    let offline = || unhealthy.iter().filter(|partition| partition.availability == Availability::NoLeader);
    let without_leaders: BTreeSet<BrokerId> = offline().flat_map(|partition| &partition.missing).copied().collect();
    let connections = connection_problem(situation);
    let mut outages: Outages<'_> = BTreeMap::new();
    for (id, incident) in &state.incidents {
        if !maintenance.contains(&incident.finding.broker) {
            outages.entry(incident.alert).or_default().push((*id, incident));
        }
    }
    for (alert, incidents) in &outages {
        let affected = affected.get(alert).map(Vec::as_slice).unwrap_or_default();
        // The alerts about logins and new connections say what to do.
        let is_explained = |(_, incident): &(IncidentId, &Incident)| {
            let mut errors = probe_errors(incident).peekable();
            errors.peek().is_some()
                && errors.all(|error| match error {
                    ProbeError::LoginFailed(_) => has_login_failures(situation),
                    ProbeError::ConnectionLimit => connections.is_some(),
                    _ => false,
                })
        };
        if affected.is_empty() && incidents.iter().all(is_explained) {
            continue;
        }
        problems.push(outage_problem(situation, *alert, incidents, affected, &without_leaders));
    }
    problems.extend(recovered_problems(state, &snapshot.topology, &outages));
    problems.extend(cluster_problem(situation, &unexplained, failures, &outages));
    // If a partition has lost replicas, the settings of its topic are not the reason.
    let lost_by_broker = state.lost_replicas(&snapshot.topology);
    let has_lost = |id| lost_replicas.contains_key(id) || lost_by_broker.values().any(|lost| lost.contains(id));
    unexplained.retain(|partition| !has_lost(&partition.id));
    problems.extend(spare_copy_problem(&unexplained, &snapshot.topology));
    problems.extend(lost_replicas_problem(lost_replicas, &snapshot.topology));
    problems.extend(lost_by_broker.iter().map(|(broker, lost)| broker_lost_replicas_problem(situation, *broker, lost)));
    problems.extend(lost_records_problem(situation));
    problems.extend(pause_problems(situation));
    problems.extend(slow_answer_problem(situation));
    problems.extend(tanist_problems(situation));
    // If clients cannot connect either, that alert contains the reasons.
    problems.extend(login_problems(situation).filter(|problem| connections.is_none() || problem.key != LOGIN));
    problems.extend(connections);
    problems.extend(harmful_changes(situation));
    problems.extend(stopped_changes(situation));
    if let Some(RestartStatus::Stopped(why)) = state.restart.as_ref().map(|restart| &restart.status) {
        problems.push(Problem::ticket("restart", stopped_restart(why), RESTART_STOPPED_MAX));
    }
    problems.extend(throttle_problem(situation));
    problems
        .extend(situation.group_alerts.iter().map(|(key, text)| Problem::ticket(*key, text.clone(), Duration::ZERO)));
    if let Some(reachable) = minority {
        problems.push(Problem::ticket("no-majority", no_majority(reachable), PERSISTENT_AFTER));
    }
    problems
}

/// Describes brokers whose incidents have ended. Their alerts end soon.
fn recovered_problems(state: &State, topology: &Topology, outages: &Outages<'_>) -> Vec<Problem> {
    let mut brokers: BTreeMap<IncidentId, Vec<BrokerId>> = BTreeMap::new();
    for (broker, closed) in &state.closed_incidents {
        if topology.brokers.contains_key(broker) && !outages.contains_key(&closed.alert) {
            brokers.entry(closed.alert).or_default().push(*broker);
        }
    }
    let problem = |(alert, brokers): (IncidentId, Vec<BrokerId>)| Problem {
        key: alert.to_string(),
        incident: Some(alert),
        text: recovered(&brokers),
        since_wall_ms: None,
        levels: Vec::new(),
    };
    brokers.into_iter().map(problem).collect()
}

/// Returns the brokers that keep a partition from being healthy.
fn lacking(partition: &UnhealthyPartition) -> impl Iterator<Item = &BrokerId> {
    partition.missing.iter().chain(&partition.blame.down)
}

/// Returns whether planned work is the only reason why a partition is unhealthy.
fn lacks_only(partition: &UnhealthyPartition, maintenance: &BTreeSet<BrokerId>) -> bool {
    // If all replicas are in sync, the settings are the reason.
    let mut lacking = lacking(partition).peekable();
    lacking.peek().is_some() && lacking.all(|broker| maintenance.contains(broker))
}

/// Returns the alert that covers an unhealthy partition: that of the newest failure among its missing replicas.
fn responsible_alert(partition: &UnhealthyPartition, situation: Situation<'_>) -> Option<IncidentId> {
    let Situation { state, snapshot, .. } = situation;
    // If people already know about the partition, the alert does not change. An alert whose cause is gone only informs.
    let is_known = state.alerts.get(CLUSTER).is_some_and(|alert| alert.level != AlertLevel::Information);
    if is_known && matches!(partition.availability, Availability::NoLeader | Availability::RefusesWrites) {
        return None;
    }
    // If a broker works but does not copy from the leader, the failures of others are not the reason.
    let works = |broker: BrokerId| snapshot.topology.is_active(broker);
    if partition.availability == Availability::RefusesWrites && stuck_followers_of(partition, situation).any(works) {
        return None;
    }
    let maintenance = &snapshot.constraints.maintenance;
    let failed: BTreeSet<&BrokerId> = lacking(partition).filter(|broker| !maintenance.contains(broker)).collect();
    let newest = state.incidents.iter().rev().find(|(_, incident)| failed.contains(&incident.finding.broker));
    newest.map(|(_, incident)| incident.alert)
}

fn affected_partitions(unhealthy: &[&UnhealthyPartition]) -> AffectedPartitions {
    let with = |availability: Availability| {
        unhealthy.iter().filter(move |partition| partition.availability == availability).map(|partition| partition.id)
    };
    let offline = unhealthy.iter().filter(|partition| partition.availability == Availability::NoLeader);
    AffectedPartitions {
        offline: with(Availability::NoLeader).collect(),
        last_copies: offline.flat_map(|partition| partition.copies.iter().copied()).collect(),
        under_min_isr: with(Availability::RefusesWrites).collect(),
        at_min_isr: with(Availability::AtMinIsr).collect(),
        reassigning: PartitionSet::default(),
        leader_unreachable: with(Availability::LeaderUnreachable).count(),
    }
}

/// Describes failures that began together. `without_leaders` are the brokers with outdated replicas of partitions that
/// have no leader.
fn outage_problem(
    situation: Situation<'_>,
    alert: IncidentId,
    incidents: &[(IncidentId, &Incident)],
    unhealthy: &[&UnhealthyPartition],
    without_leaders: &BTreeSet<BrokerId>,
) -> Problem {
    let snapshot = situation.snapshot;
    let mut incidents = incidents.to_vec();
    incidents.sort_by_key(|(id, incident)| (incident.finding.broker, *id));
    let incidents = incidents.as_slice();
    let brokers: Vec<FailedBroker> = incidents.iter().map(|(_, incident)| failed_broker(incident, situation)).collect();
    let partitions =
        AffectedPartitions { reassigning: stuck_reassignments(&brokers, situation), ..affected_partitions(unhealthy) };
    let response = match response(situation, incidents, &brokers) {
        // The brokers that had taken over have failed since.
        Response::FailedOver { .. } if brokers.iter().any(|failed| without_leaders.contains(&failed.broker)) => {
            Response::None
        }
        response => response,
    };
    let levels = outage_levels(situation, incidents, &brokers, &partitions, response);
    // What is over does not make a new failure older.
    let is_open = |failed: &FailedBroker| failed.recovery == Recovery::Down;
    let lasting = incidents.iter().zip(&brokers).filter(|(_, failed)| is_open(failed));
    let since_wall_ms = lasting.map(|((_, incident), _)| incident.began_wall_ms).min();
    let errors = incidents.iter().flat_map(|(_, incident)| probe_errors(incident)).collect();
    let report = Outage { incident: alert, brokers, partitions, response, errors, topology: &snapshot.topology };
    Problem { key: alert.to_string(), incident: Some(alert), text: outage(&report), since_wall_ms, levels }
}

/// Returns how the broker of an incident has failed, and how far it has recovered.
fn failed_broker(incident: &Incident, Situation { snapshot, state, policy, .. }: Situation<'_>) -> FailedBroker {
    let broker = incident.finding.broker;
    let keeps_pausing = keeps_pausing(broker, snapshot, policy);
    let found = detect_broker(broker, snapshot, policy);
    // Tanist waits until the broker is stable, but people should know at once that it answers.
    let has_returned = incident.finding.kind.has_stopped() && answers(broker, snapshot, policy);
    let has_other_problem =
        |finding: &Finding| matches!(finding.kind, FindingKind::MetadataLagging | FindingKind::UnregisteredButRunning);
    let kind = current_kind(broker, incident.finding.kind, snapshot, policy);
    let recovery = match found.filter(|finding| !has_returned || has_other_problem(finding)) {
        // If it has paused again, it will answer soon.
        Some(finding) if !keeps_pausing || KAFKA_FENCE_TIME < finding.unreachable_for => Recovery::Down,
        _ if keeps_pausing => Recovery::Pausing,
        _ if is_in_sync(broker, &snapshot.topology) && !state.lacks_replicas(broker, &snapshot.topology) => {
            Recovery::InSync
        }
        _ => Recovery::CatchingUp,
    };
    FailedBroker { broker, kind, failures: incident.failures, recovery }
}

/// Returns the partitions whose move cannot end until a broker that is down returns. A move that replaces the replica on
/// that broker repairs the partition.
fn stuck_reassignments(brokers: &[FailedBroker], situation: Situation<'_>) -> PartitionSet {
    let Situation { snapshot, readings, .. } = situation;
    let ongoing = readings.reassigning.iter().flat_map(|(_, ongoing)| ongoing);
    let down = || brokers.iter().filter(|broker| broker.recovery == Recovery::Down).map(|broker| broker.broker);
    let waits = |(id, ongoing): &(&PartitionId, &OngoingReassignment)| {
        let in_sync = snapshot.topology.partitions.get(id).map(|partition| &partition.isr);
        let must_copy = |broker| ongoing.adding.contains(&broker) || !readings.moves_end_without_other_replicas();
        let stays = |broker| ongoing.replicas.contains(&broker) && !ongoing.removing.contains(&broker);
        let is_needed =
            |broker| stays(broker) && must_copy(broker) && in_sync.is_some_and(|isr| !isr.contains(&broker));
        snapshot.reassigning.contains(id) && down().any(is_needed)
    };
    ongoing.filter(waits).map(|(id, _)| *id).collect()
}

/// Returns why nodes cannot judge the broker.
fn probe_errors(incident: &Incident) -> impl Iterator<Item = ProbeError> {
    let votes = incident.finding.votes.values().filter(|_| incident.finding.kind == FindingKind::Unknown);
    votes.filter_map(|vote| match vote.ballot {
        Ballot::Unavailable(error) if error != ProbeError::NotTried => Some(error),
        _ => None,
    })
}

/// Returns what Tanist does about an outage. What needs a person comes first.
fn response<'a>(
    situation: Situation<'a>,
    incidents: &[(IncidentId, &'a Incident)],
    brokers: &[FailedBroker],
) -> Response<'a> {
    let state = situation.state;
    let is_covered = |incident: &IncidentId| incidents.iter().any(|(id, _)| id == incident);
    if let Some((plan, _)) = state.pending_approvals.iter().find(|(_, pending)| is_covered(&pending.incident)) {
        return Response::AwaitsApproval(*plan);
    }
    let down = incidents.iter().zip(brokers).filter(|(_, broker)| broker.recovery == Recovery::Down);
    let mut inactions = down.filter_map(|((_, incident), _)| incident.inaction.as_ref());
    if let Some(why) = inactions.find(|why| why.needs_alert()) {
        return Response::DoesNotAct(why);
    }
    if let Some((_, incident)) = incidents.iter().find(|(_, incident)| incident.failed_failback.is_some()) {
        return Response::FailbackFailed(incident.finding.broker);
    }
    // Once the broker is back, only a failback that has just failed matters. Every later decision sets `inaction`.
    let has_failed = |((_, incident), broker): (&(IncidentId, &Incident), &FailedBroker)| {
        incident.has_plan_failed && (broker.recovery == Recovery::Down || incident.inaction.is_none())
    };
    if incidents.iter().zip(brokers).any(has_failed) {
        return Response::PlanFailed;
    }
    // If partitions have lost replicas, the failback waits for those, and they have an alert of their own.
    let waits_for_failback = |id: &IncidentId| {
        state.original_orders.values().any(|order| order.incident == *id)
            && !state.has_lost_replicas_in(*id, &situation.snapshot.topology)
    };
    if brokers.iter().all(|broker| broker.recovery != Recovery::Down)
        && incidents.iter().any(|(id, _)| waits_for_failback(id))
    {
        return Response::WillFailBack { stable_time: situation.policy.act.failback_after };
    }
    let took = incidents.iter().filter_map(|(_, incident)| incident.failed_over_after).max();
    took.map_or(Response::None, |after| Response::FailedOver {
        partitions: incidents.iter().map(|(_, incident)| incident.finding.partitions_led).sum(),
        after,
    })
}

fn outage_levels(
    situation: Situation<'_>,
    incidents: &[(IncidentId, &Incident)],
    brokers: &[FailedBroker],
    partitions: &AffectedPartitions,
    response: Response<'_>,
) -> Vec<(AlertLevel, Duration)> {
    let Situation { snapshot, state, .. } = situation;
    let was_shut_down =
        |broker: &FailedBroker| matches!(broker.kind, FindingKind::BrokerShutDown | FindingKind::BrokerRecovering);
    let is_planned = brokers.iter().all(was_shut_down);
    let by_plan = |planned, failure| if is_planned { planned } else { failure };
    let mut levels = Vec::new();
    if !partitions.offline.is_empty() {
        levels.push((AlertLevel::Page, by_plan(PLANNED_OFFLINE_MAX, FAILOVER_TIME)));
    }
    if !partitions.under_min_isr.is_empty() {
        levels.push((AlertLevel::Page, by_plan(PLANNED_UNDER_MIN_ISR_MAX, KAFKA_FENCE_TIME)));
        if is_planned {
            // Somebody must prevent that the next restart interrupts clients too.
            levels.push((AlertLevel::Ticket, PERSISTENT_AFTER));
        }
    }
    if 0 < partitions.leader_unreachable {
        let no_other_can_lead =
            matches!(response, Response::DoesNotAct(Inaction::NoPlan(NoPlan::NoEligibleReplica(_))));
        let kafka_may_help = if no_other_can_lead { FAILOVER_TIME } else { KAFKA_FENCE_TIME };
        levels.push((AlertLevel::Page, by_plan(PLANNED_OFFLINE_MAX, kafka_may_help)));
    }
    match response {
        Response::AwaitsApproval(plan) => {
            let origin = state.pending_approvals.get(&plan).map(|pending| &pending.plan.origin);
            let is_urgent = matches!(origin, Some(Origin::Finding { .. }));
            levels.push((if is_urgent { AlertLevel::Page } else { AlertLevel::Ticket }, Duration::ZERO));
        }
        Response::FailbackFailed(_) => levels.push((AlertLevel::Ticket, Duration::ZERO)),
        Response::DoesNotAct(_) | Response::PlanFailed => levels.push((AlertLevel::Ticket, PERSISTENT_AFTER)),
        Response::WillFailBack { stable_time } => {
            levels.push((AlertLevel::Ticket, stable_time.saturating_mul(FAILBACK_PERIODS_MAX)));
        }
        Response::None | Response::FailedOver { .. } => {}
    }
    let down = incidents.iter().zip(brokers).filter(|(_, broker)| broker.recovery == Recovery::Down);
    if let Some(down_for) = down.map(|((_, incident), _)| snapshot.taken_at.since(incident.failed_at)).max() {
        if by_plan(SHUT_DOWN_MAX, DOWN_MAX) <= down_for {
            levels.push((AlertLevel::Ticket, Duration::ZERO));
        }
        if brokers.iter().any(|broker| broker.kind.is_failure()) || !partitions.at_min_isr.is_empty() {
            levels.push((AlertLevel::Information, REPORTED_AFTER));
        }
    }
    if !partitions.reassigning.is_empty() {
        levels.push((AlertLevel::Ticket, STUCK_MAX));
    }
    let fails_often = |broker: &FailedBroker| match broker.recovery {
        Recovery::Down | Recovery::CatchingUp => FAILURES_MAX < broker.failures,
        Recovery::Pausing => true,
        Recovery::InSync => false,
    };
    if brokers.iter().any(fails_often) {
        levels.push((AlertLevel::Ticket, Duration::ZERO));
    }
    // After its alert has ended, another failure may be the reason why a replica leaves the ISR.
    let is_known = incidents.iter().any(|(_, incident)| state.alerts.contains_key(&incident.alert.to_string()));
    if is_known && brokers.iter().any(|broker| broker.recovery == Recovery::CatchingUp) {
        levels.push((AlertLevel::Information, by_plan(PERSISTENT_AFTER, Duration::ZERO)));
    }
    levels
}

/// Describes partitions that do not work although no broker has an incident.
///
/// If no broker has answered since Tanist started, it does not know their addresses, so there are no incidents.
fn cluster_problem(
    situation: Situation<'_>,
    unexplained: &[&UnhealthyPartition],
    failures: &FreshFailures,
    outages: &Outages<'_>,
) -> Option<Problem> {
    let snapshot = situation.snapshot;
    let error = snapshot.missing.iter().find_map(|missing| match missing {
        MissingData::Probe(ProbeKind::Metadata, error) => Some(*error),
        _ => None,
    });
    // While the last topology is recent enough, a failed request matters only if no broker has answered.
    let is_blind = snapshot.missing.contains(&MissingData::Topology);
    let error = error.filter(|error| is_blind || *error == ProbeError::NoAnswer);
    let error = error.filter(|error| !matches!(error, ProbeError::LoginFailed(_)) || !has_login_failures(situation));
    let partitions = affected_partitions(unexplained);
    let stuck = stuck_followers(unexplained, failures, situation);
    let mut levels = Vec::new();
    if !partitions.offline.is_empty() {
        levels.push((AlertLevel::Page, KAFKA_FENCE_TIME));
    }
    if !partitions.under_min_isr.is_empty() {
        // A broker that shuts down has no incident yet.
        let is_planned = !stuck.followers.iter().all(|broker| snapshot.topology.is_active(*broker));
        // If the followers are still in the ISR, writes have waited for seconds already.
        let waits = |partition: &&UnhealthyPartition| {
            let isr = snapshot.topology.partitions.get(&partition.id).map(|known| &known.isr);
            isr.is_some_and(|isr| partition.missing.iter().any(|broker| isr.contains(broker)))
        };
        levels.push(match is_planned {
            true => (AlertLevel::Page, PLANNED_UNDER_MIN_ISR_MAX),
            false if unexplained.iter().any(waits) => (AlertLevel::Page, REPORTED_AFTER),
            false => (AlertLevel::Page, KAFKA_FENCE_TIME),
        });
    }
    if outages.is_empty()
        && let Some(error) = error
    {
        let level = if error == ProbeError::NoAnswer { AlertLevel::Page } else { AlertLevel::Ticket };
        levels.push((level, KAFKA_FENCE_TIME));
    }
    if levels.is_empty() {
        return None;
    }
    let text = cluster(&partitions, &stuck, error, &snapshot.topology);
    Some(Problem { key: CLUSTER.to_owned(), incident: None, text, since_wall_ms: None, levels })
}

/// Returns the followers that run but do not copy, so that partitions refuse writes, and their leaders. If either are the
/// reason, returns only these.
fn stuck_followers(
    unexplained: &[&UnhealthyPartition],
    failures: &FreshFailures,
    situation: Situation<'_>,
) -> StuckFollowers {
    let mut stuck = StuckFollowers::default();
    for partition in unexplained.iter().filter(|partition| partition.availability == Availability::RefusesWrites) {
        stuck.followers.extend(stuck_followers_of(partition, situation));
        stuck.leaders.extend(situation.snapshot.topology.partitions.get(&partition.id).and_then(|known| known.leader));
    }
    let culprits = failures.culprits.clone();
    if !stuck.leaders.is_disjoint(&culprits.leaders) {
        StuckFollowers { followers: BTreeSet::new(), leaders: culprits.leaders }
    } else if !stuck.followers.is_disjoint(&culprits.followers) {
        StuckFollowers { followers: culprits.followers, leaders: BTreeSet::new() }
    } else {
        stuck
    }
}

/// Returns the missing followers that run, except those whose own incident is the reason.
fn stuck_followers_of<'a>(
    partition: &'a UnhealthyPartition,
    situation: Situation<'a>,
) -> impl Iterator<Item = BrokerId> + 'a {
    let Situation { snapshot, policy, readings, .. } = situation;
    let ActiveConstraints { maintenance, incidents, .. } = &snapshot.constraints;
    // The incident stays open for minutes after the broker has recovered.
    let has_recovered =
        move |broker| readings.is_stuck(&partition.id, broker) && detect_broker(broker, snapshot, policy).is_none();
    partition.missing.iter().copied().filter(move |broker| {
        !maintenance.contains(broker) && (!incidents.contains_key(broker) || has_recovered(*broker))
    })
}

/// Describes partitions without a copy to spare for which no broker's failure is the reason.
fn spare_copy_problem(unexplained: &[&UnhealthyPartition], topology: &Topology) -> Option<Problem> {
    let at_min_isr = || unexplained.iter().filter(|partition| partition.availability == Availability::AtMinIsr);
    // If all replicas are in sync, the settings are the reason, and waiting does not help.
    let by_setting = at_min_isr().any(|partition| partition.missing.is_empty());
    let after = if by_setting { PERSISTENT_AFTER } else { AT_MIN_ISR_MAX };
    let partitions: PartitionSet = at_min_isr().map(|partition| partition.id).collect();
    (!partitions.is_empty())
        .then(|| Problem::ticket("no-copy-to-spare", no_copy_to_spare(&partitions, topology), after))
}

/// Describes partitions that have lost replicas. Tanist adds them again after a while, so there is only an alert if that
/// fails, or if a single replica is left.
fn lost_replicas_problem(lost: &BTreeMap<PartitionId, usize>, topology: &Topology) -> Option<Problem> {
    let replicas = |id: &PartitionId| topology.partitions.get(id).map_or(0, |partition| partition.replicas.len());
    let last: PartitionSet = lost.keys().filter(|id| replicas(id) == 1).copied().collect();
    let all: PartitionSet = lost.keys().copied().collect();
    let requests = replica_requests(lost, topology);
    let text = lost_replicas(&all, &last, requests.only_lost.values(), requests.more_than_lost.values(), topology);
    let mut problem = Problem::ticket("lost-replicas", text, LOST_REPLICAS_MAX);
    if !last.is_empty() {
        problem.levels.push((AlertLevel::Page, ONE_REPLICA_LEFT_MAX));
    }
    (!lost.is_empty()).then_some(problem)
}

/// Describes partitions that have lost their replica on a broker during an incident.
fn broker_lost_replicas_problem(situation: Situation<'_>, broker: BrokerId, lost: &PartitionSet) -> Problem {
    let Situation { snapshot, state, policy, .. } = situation;
    let has_one_left =
        |id: &PartitionId| snapshot.topology.partitions.get(id).is_some_and(|now| now.replicas.len() == 1);
    let incident = state.incident_of(broker);
    let loss = ReplicaLoss {
        broker,
        partitions: lost,
        with_one_replica: lost.iter().filter(has_one_left).count(),
        switched_off: incident.is_some_and(|(_, incident)| incident.removed_replicas_at_once),
        mode: policy.mode,
    };
    // If the broker has not failed, another tool may be changing the topics.
    let (ticket_after, page_after) = match incident {
        Some(_) => (LOSS_CONFIRMED_AFTER, LOSS_CONFIRMED_AFTER),
        None => (LOST_REPLICAS_MAX, ONE_REPLICA_LEFT_MAX),
    };
    let text = replica_loss(&loss, &snapshot.topology);
    let mut problem = Problem::ticket(format!("lost-replicas-{broker}"), text, ticket_after);
    if loss.switched_off || 0 < loss.with_one_replica {
        problem.levels.push((AlertLevel::Page, page_after));
    }
    problem
}

/// Describes partitions whose leader lacks acknowledged records.
fn lost_records_problem(situation: Situation<'_>) -> Option<Problem> {
    let lost = &situation.readings.lost_records;
    let text = lost_records(lost, &situation.snapshot.topology);
    (!lost.is_empty()).then(|| Problem::new(LOST_RECORDS, text, AlertLevel::Page, LOST_RECORDS_CONFIRMED_AFTER))
}

/// Describes brokers that keep pausing, but never for long enough to open an incident.
fn pause_problems(situation: Situation<'_>) -> impl Iterator<Item = Problem> {
    let Situation { snapshot, state, policy, .. } = situation;
    brokers_without_incident(snapshot).filter_map(move |broker| {
        let key = format!("pauses-{broker}");
        // The alert lasts until the broker has not paused for a while.
        let lasts = state.alerts.contains_key(&key) && has_paused(broker, snapshot, policy);
        let is_shown = lasts || keeps_pausing(broker, snapshot, policy);
        is_shown.then(|| Problem::ticket(key, pauses([broker]), Duration::ZERO))
    })
}

/// Describes brokers that answer so slowly that clients notice it.
fn slow_answer_problem(situation: Situation<'_>) -> Option<Problem> {
    let Situation { snapshot, policy, .. } = situation;
    let slow = brokers_without_incident(snapshot)
        .filter_map(|broker| Some((broker, slow_answers(broker, snapshot, policy)?)))
        .collect::<BTreeMap<BrokerId, Duration>>();
    let slowest = slow.values().max()?;
    let text = slow_brokers(slow.keys(), *slowest);
    Some(Problem::ticket("slow-answers", text, SLOW_MAX))
}

/// Returns the brokers that have no alert of their own and are not in maintenance.
fn brokers_without_incident(snapshot: &Snapshot) -> impl Iterator<Item = BrokerId> {
    let ActiveConstraints { maintenance, incidents, .. } = &snapshot.constraints;
    let brokers = snapshot.topology.brokers.keys().copied();
    brokers.filter(|broker| !maintenance.contains(broker) && !incidents.contains_key(broker))
}

/// Describes brokers to which new connections fail, although the ones that are open work.
fn connection_problem(situation: Situation<'_>) -> Option<Problem> {
    let Situation { snapshot, policy, reports, .. } = situation;
    let is_in_maintenance = |broker: &BrokerId| snapshot.constraints.maintenance.contains(broker);
    let brokers = || snapshot.topology.brokers.keys().copied().filter(|broker| !is_in_maintenance(broker));
    let failing: BTreeMap<BrokerId, ProbeError> =
        brokers().filter_map(|broker| Some((broker, new_connection_error(broker, snapshot, policy)?))).collect();
    if failing.is_empty() {
        return None;
    }
    let works = |broker: &BrokerId| !failing.contains_key(broker) && !is_unreachable(*broker, snapshot, policy);
    let concerns_all = 1 < failing.len() && !brokers().any(|broker| works(&broker));
    let login_failures = reports.values().flat_map(|(_, report)| report.login_problems.failures.iter().cloned());
    let text = new_connections_fail(&failing, concerns_all, login_failures.collect());
    let level = if concerns_all { AlertLevel::Page } else { AlertLevel::Ticket };
    Some(Problem::new("connections", text, level, PERSISTENT_AFTER))
}

/// Describes controllers that are down while the others still have a majority.
fn controller_problem(situation: Situation<'_>) -> Option<Problem> {
    let Situation { snapshot, state, readings, .. } = situation;
    // A broker that is also a controller has an alert of its own, or is in maintenance.
    let is_covered = |controller: &ControllerId| {
        let (broker, constraints) = (BrokerId(controller.0), &snapshot.constraints);
        constraints.maintenance.contains(&broker) || constraints.incidents.contains_key(&broker)
    };
    let silent = readings.silent_controllers();
    let working = readings.voters.len().saturating_sub(silent.len());
    let has_spare = readings.voters.len() / 2 + 1 < working;
    let down: Vec<ControllerId> = silent.into_iter().filter(|controller| !is_covered(controller)).collect();
    // After a loss of the majority, the alert stays until all controllers are back.
    let after = if state.alerts.contains_key(KAFKA_CONTROLLERS) { Duration::ZERO } else { DOWN_MAX };
    let text = controllers_down(&down, has_spare);
    (!down.is_empty()).then(|| Problem::ticket(KAFKA_CONTROLLERS, text, after))
}

/// Returns the problems that would keep Tanist or Kafka from handling the next failure.
fn tanist_problems(situation: Situation<'_>) -> Vec<Problem> {
    let Situation { snapshot, state, policy, minority, reports, .. } = situation;
    let mut problems = Vec::new();
    let is_controller_lost = snapshot.controller.is_none()
        && snapshot.missing.contains(&MissingData::Probe(ProbeKind::Quorum, ProbeError::NoAnswer))
        && !snapshot.missing.contains(&MissingData::Probe(ProbeKind::Metadata, ProbeError::NoAnswer))
        && snapshot.reports.values().all(|received| !received.report.reaches_controller);
    if is_controller_lost {
        let text = no_active_controller();
        problems.push(Problem::new(KAFKA_CONTROLLERS, text, AlertLevel::Page, CONTROLLER_ELECTION_TIME));
    } else if snapshot.controller.is_some() {
        problems.extend(controller_problem(situation));
    }
    if minority.is_none() {
        problems.extend(snapshot.missing.iter().filter_map(|missing| match missing {
            MissingData::Report(node) => {
                Some(Problem::ticket(format!("node-{node}"), silent_node(*node), SILENT_NODE_MAX))
            }
            _ => None,
        }));
    }
    let denied = reports.iter().filter(|(_, (_, report))| report.changes_denied == ChangesDenied::Yes);
    let denied: BTreeSet<NodeId> = denied.map(|(node, _)| *node).collect();
    if !denied.is_empty() && policy.mode != Mode::Observe {
        problems.push(Problem::ticket("rights", changes_denied(&denied), Duration::ZERO));
    }
    if snapshot.constraints.paused {
        problems.push(Problem::ticket("paused", paused_for_long(), PAUSED_MAX));
    }
    for (node, at) in &state.rebuilt_audit_logs {
        if snapshot.taken_at.since(*at) < AUDIT_LOG_ALERT_TIME {
            problems.push(Problem::ticket(format!("audit-log-{node}"), audit_log_rebuilt(*node), Duration::ZERO));
        }
    }
    problems
}

/// Returns the changes after which something is worse, unless somebody has undone them.
fn harmful_changes(situation: Situation<'_>) -> impl Iterator<Item = Problem> {
    let Situation { snapshot, state, .. } = situation;
    state.changes.iter().filter_map(move |(id, change)| {
        let effect = change.effect.as_ref().filter(|effect| !effect.worse.is_empty())?;
        let request = ChangeRequest::Undo { change: *id };
        let has_failed = |undo: &Change| undo.has_ended() && undo.status != ChangeStatus::Done;
        let has_begun = |undo: &Change| !has_failed(undo) && (undo.by == Person::tanist() || 0 < undo.steps_done);
        let undo = state.changes.iter().rfind(|(_, other)| other.plan.request == request && has_begun(other));
        let by_tanist = undo.filter(|(_, undo)| undo.by == Person::tanist()).map(|(id, _)| *id);
        let is_in_sync = |partition: &Partition| partition.isr.len() == partition.replicas.len();
        let has_passed =
            !effect.worse.contains(&Worsening::BusierBroker) && snapshot.topology.partitions.values().all(is_in_sync);
        if has_passed || undo.is_some() && by_tanist.is_none() {
            return None;
        }
        let (level, lasts) = match by_tanist {
            Some(_) => (AlertLevel::Information, UNDONE_CHANGE_ALERT_TIME),
            None => (AlertLevel::Ticket, HARMFUL_CHANGE_ALERT_TIME),
        };
        let text = harmful_change(*id, &change.plan, effect, by_tanist);
        let measured_ago = snapshot.taken_at.since(change.measured_at?);
        // Once the trouble has passed, later trouble has another reason.
        let is_known = state.alerts.contains_key(&id.to_string()) || measured_ago < END_AFTER;
        (is_known && measured_ago < lasts).then(|| Problem::new(id.to_string(), text, level, Duration::ZERO))
    })
}

/// Returns the approved changes that have ended too early, unless somebody has requested them again.
fn stopped_changes(situation: Situation<'_>) -> impl Iterator<Item = Problem> {
    let Situation { snapshot, state, .. } = situation;
    state.changes.iter().filter_map(move |(id, change)| {
        let has_stopped = matches!(change.status, ChangeStatus::Failed { .. } | ChangeStatus::OutOfDate { .. });
        let was_approved = usize::from(change.approvals_needed) <= change.approvals.len();
        let is_recent = snapshot.taken_at.since(change.ended_at?) < HARMFUL_CHANGE_ALERT_TIME;
        let is_repeated =
            state.changes.iter().any(|(other, again)| id < other && again.plan.request == change.plan.request);
        let text = || stopped_change(*id, &change.status, &change.plan.request);
        (has_stopped && was_approved && is_recent && !is_repeated)
            .then(|| Problem::ticket(id.to_string(), text(), Duration::ZERO))
    })
}

/// Describes replicas that will not catch up for a long time because of a throttle that somebody has set.
fn throttle_problem(situation: Situation<'_>) -> Option<Problem> {
    let Situation { snapshot, state, readings, .. } = situation;
    // People have approved the limits of changes.
    let limited = state.changes.values().filter(|change| change.needs_cleanup);
    let planned: BTreeSet<PartitionId> =
        limited.flat_map(|change| change.plan.replica_changes()).map(|change| change.partition).collect();
    let copies = throttled_copies(readings, |id| planned.contains(id))?;
    Some(Problem::ticket("throttle", slow_copies(&copies, &snapshot.topology), THROTTLED_MAX))
}

fn has_login_failures(situation: Situation<'_>) -> bool {
    situation.reports.values().any(|(_, report)| !report.login_problems.failures.is_empty())
}

/// Returns the problems with logins to Kafka, one of each kind, because several nodes often have the same.
fn login_problems(situation: Situation<'_>) -> impl Iterator<Item = Problem> {
    type Texts = fn(&LoginProblems) -> &Vec<String>;
    type Describe = fn(&BTreeSet<NodeId>, BTreeSet<String>) -> AlertText;
    let kinds: [(&str, Texts, Describe); 2] = [
        (LOGIN, |problems| &problems.failures, login_failed),
        ("certificates", |problems| &problems.expiring_certificates, certificate_expires),
    ];
    kinds.into_iter().filter_map(move |(key, texts, describe)| {
        let reports = situation.reports.iter().map(|(node, (_, report))| (*node, texts(&report.login_problems)));
        let affected: BTreeMap<NodeId, &Vec<String>> = reports.filter(|(_, texts)| !texts.is_empty()).collect();
        let texts = affected.values().copied().flatten().cloned().collect();
        let nodes = affected.into_keys().collect::<BTreeSet<NodeId>>();
        (!nodes.is_empty()).then(|| Problem::ticket(key, describe(&nodes, texts), PERSISTENT_AFTER))
    })
}

/// Returns the failures that `status` shows, without those that no incident confirms: Tanist's own network may be the reason.
fn confirmed_failures(Situation { snapshot, readings, .. }: Situation<'_>) -> FreshFailures {
    let is_confirmed = |broker: &&BrokerView| {
        let incident = snapshot.constraints.incidents.get(&broker.id);
        broker.trouble == Some(BrokerTrouble::DiskHangs) || incident.is_some_and(|incident| incident.kind.is_failure())
    };
    FreshFailures::of(observed_brokers(snapshot).iter().filter(is_confirmed), readings)
}

/// The judgement of the newest topology. It stays valid until the topology or the failures change.
#[derive(Debug)]
struct JudgedTopology {
    topology: Arc<Topology>,
    failures: FreshFailures,
    unhealthy: Vec<UnhealthyPartition>,
    /// The partitions that have lost replicas, with the number that they should have.
    lost_replicas: BTreeMap<PartitionId, usize>,
}

/// Remembers how long each problem has lasted.
#[derive(Debug, Default)]
pub(super) struct AlertTracker {
    first_check_at: Option<Timestamp>,
    check_due_at: Timestamp,
    judged: Option<JudgedTopology>,
    /// Since when writes wait for followers, according to the log ends.
    writes_wait_since: Option<Timestamp>,
    /// When each level of each problem was first and last justified.
    lasting: BTreeMap<(String, AlertLevel, Duration), (Timestamp, Timestamp)>,
    /// When each alert was last seen to be justified, and when it was changed.
    alerts: BTreeMap<String, AlertTimes>,
}

#[derive(Debug, Clone, Copy)]
struct AlertTimes {
    justified_at: Timestamp,
    changed_at: Timestamp,
}

impl AlertTracker {
    pub(super) fn is_check_due(&self, now: Timestamp) -> bool {
        self.check_due_at <= now
    }

    /// Returns the alerts that are active now. `known` are those that were active before.
    pub(super) fn check(
        &mut self,
        now: Now,
        situation: Situation<'_>,
        known: &BTreeMap<String, Notification>,
    ) -> BTreeMap<String, Notification> {
        self.check_due_at = now.at.plus(CHECK_INTERVAL);
        let topology = &situation.snapshot.topology;
        self.writes_wait_since = situation.readings.partitions_that_wait().map(|waiting| waiting.since).min();
        let failures = confirmed_failures(situation);
        let is_current =
            |judged: &JudgedTopology| Arc::ptr_eq(&judged.topology, topology) && judged.failures == failures;
        let judged = self.judged.take().filter(is_current).unwrap_or_else(|| JudgedTopology {
            topology: Arc::clone(topology),
            unhealthy: failures.unhealthy_partitions(topology),
            lost_replicas: unexplained_losses(situation.state, topology),
            failures,
        });
        let problems = problems(situation, &judged);
        self.judged = Some(judged);
        self.update(now, problems, known)
    }

    fn update(
        &mut self,
        now: Now,
        problems: Vec<Problem>,
        known: &BTreeMap<String, Notification>,
    ) -> BTreeMap<String, Notification> {
        self.lasting.retain(|_, (_, last)| now.at.since(*last) < GAP_MAX);
        self.alerts.retain(|key, _| known.contains_key(key));
        let mut active = BTreeMap::new();
        let problems: Vec<_> = problems.into_iter().map(|problem| (self.level(now.at, &problem), problem)).collect();
        // If the reason for an outage changes, its page stays until the alert about the new reason has become one.
        let is_no_page_yet = |(level, problem): &(Option<AlertLevel>, Problem)| {
            let is_page = |alert: &Notification| alert.level == AlertLevel::Page;
            problem.levels.iter().any(|(level, _)| *level == AlertLevel::Page)
                && *level != Some(AlertLevel::Page)
                && !known.get(&problem.key).is_some_and(is_page)
        };
        if problems.iter().any(is_no_page_yet) {
            let pages = known.iter().filter(|(_, alert)| alert.level == AlertLevel::Page);
            active.extend(pages.map(|(key, alert)| (key.clone(), alert.clone())));
        }
        for (level, problem) in problems {
            if active.contains_key(&problem.key) && level != Some(AlertLevel::Page) {
                continue;
            }
            let alert = match (known.get(&problem.key), level) {
                (None, None) => None,
                (None, Some(level)) => {
                    self.alerts.insert(problem.key.clone(), AlertTimes { justified_at: now.at, changed_at: now.at });
                    let since_wall_ms = self.began_wall_ms(now, &problem, level);
                    let Problem { key, incident, text: AlertText { title, details }, .. } = problem;
                    Some(Notification { key, level, title, details, incident, since_wall_ms })
                }
                (Some(alert), level) => self.changed(now, alert, problem, level),
            };
            active.extend(alert.map(|alert| (alert.key.clone(), alert)));
        }
        // A problem that has just disappeared may return.
        let gone: Vec<&Notification> = known.values().filter(|alert| !active.contains_key(&alert.key)).collect();
        let is_new_leader = now.at.since(*self.first_check_at.get_or_insert(now.at)) < GROUPS_JUDGED_WITHIN;
        for alert in gone {
            let is_inherited = !self.alerts.contains_key(&alert.key);
            if is_new_leader && is_inherited && [GROUPS_STOPPED, GROUPS_RETENTION].contains(&alert.key.as_str()) {
                active.insert(alert.key.clone(), alert.clone());
                continue;
            }
            let (key, incident) = (alert.key.clone(), alert.incident);
            let over = Problem { key, incident, text: over(alert), since_wall_ms: None, levels: Vec::new() };
            active.extend(self.changed(now, alert, over, None).map(|alert| (alert.key.clone(), alert)));
        }
        active
    }

    /// Returns the highest level that is justified for long enough.
    fn level(&mut self, now: Timestamp, problem: &Problem) -> Option<AlertLevel> {
        let mut highest = None;
        for (level, after) in &problem.levels {
            let times = self.lasting.entry((problem.key.clone(), *level, *after)).or_insert((now, now));
            times.1 = now;
            if *after <= now.since(times.0) {
                highest = highest.max(Some(*level));
            }
        }
        highest
    }

    /// Returns when a problem began. People hear of it only after it has lasted for a while. A page begins when clients notice
    /// something, also if its broker has had an incident for much longer.
    fn began_wall_ms(&self, now: Now, problem: &Problem, level: AlertLevel) -> u64 {
        let is_page = level == AlertLevel::Page;
        let levels = problem.levels.iter().filter(|(other, _)| !is_page || *other == AlertLevel::Page);
        let times = levels.filter_map(|(level, after)| self.lasting.get(&(problem.key.clone(), *level, *after)));
        let writes_wait_since = if is_page { self.writes_wait_since } else { None };
        let first = times.map(|(first, _)| *first).chain(writes_wait_since).min();
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or_default();
        let noticed = now.wall_ms.saturating_sub(ms(now.at.since(first.unwrap_or(now.at))));
        match problem.since_wall_ms {
            Some(since) if !is_page => since,
            // The incident began shortly before, so it is the same failure.
            Some(since) if noticed.saturating_sub(since) < ms(NEW_FAILURE_AFTER) => since.min(noticed),
            _ => noticed,
        }
    }

    /// Returns the alert with its new text and level, or `None` if it is over.
    fn changed(
        &mut self,
        time @ Now { at: now, .. }: Now,
        alert: &Notification,
        problem: Problem,
        level: Option<AlertLevel>,
    ) -> Option<Notification> {
        let mut since_wall_ms = problem.since_wall_ms.unwrap_or(alert.since_wall_ms);
        if alert.level == AlertLevel::Page && level.is_none_or(|level| level == AlertLevel::Page) {
            since_wall_ms = alert.since_wall_ms;
        }
        if let Some(level) = level {
            let becomes_page = level == AlertLevel::Page && alert.level != AlertLevel::Page;
            if becomes_page || NEW_FAILURE_AFTER <= now.since(self.times(now, &alert.key).justified_at) {
                since_wall_ms = self.began_wall_ms(time, &problem, level);
            }
            self.times(now, &alert.key).justified_at = now;
        } else if self.is_over(now, &alert.key) && !self.returns_soon(now, &problem) {
            return None;
        }
        // If a level may soon be justified again, the alert keeps it.
        let soon = problem.levels.iter().filter(|(_, after)| *after <= END_AFTER).map(|(level, _)| *level).max();
        let level = level.max(soon.map(|soon| soon.min(alert.level))).unwrap_or(AlertLevel::Information);
        let AlertText { title, details } = problem.text;
        let new = Notification { level, title, details, since_wall_ms, ..alert.clone() };
        let times = self.times(now, &alert.key);
        if new == *alert || level <= alert.level && now.since(times.changed_at) < UPDATE_INTERVAL {
            return Some(alert.clone());
        }
        times.changed_at = now;
        Some(new)
    }

    /// Returns whether a level of the problem is about to be justified. The alert would begin again soon after its end.
    fn returns_soon(&self, now: Timestamp, problem: &Problem) -> bool {
        problem.levels.iter().any(|(level, after)| {
            let times = self.lasting.get(&(problem.key.clone(), *level, *after));
            times.is_some_and(|(first, _)| after.saturating_sub(now.since(*first)) <= END_AFTER)
        })
    }

    /// Returns whether an alert has not been justified for long enough to end it.
    fn is_over(&mut self, now: Timestamp, key: &str) -> bool {
        END_AFTER <= now.since(self.times(now, key).justified_at)
    }

    /// A new leader does not know the times of the alerts that it takes over, so they begin now.
    fn times(&mut self, now: Timestamp, key: &str) -> &mut AlertTimes {
        self.alerts.entry(key.to_owned()).or_insert(AlertTimes { justified_at: now, changed_at: now })
    }
}
