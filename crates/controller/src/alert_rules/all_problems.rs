//! Collects the problems from all families of alerts. This is a pure function of the snapshot and
//! the replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::brokers::{
    connection_problem, is_still_slow_follower, outage_problem, pause_problems, recovered_problems,
    refused_authentication_problem, repeated_failure_problems, slow_broker_problem,
};
use super::changes::{
    broken_rules, changes_with_loss, failbacks_with_loss, harmful_changes, held_changes,
    stopped_changes, throttle_problem,
};
use super::log_dirs::{FailedLogDirs, full_disk_problems};
use super::partitions::{
    add_those_that_need_all_replicas, broker_lost_replicas_problem, cluster_problem, lacks_only,
    lost_records_problem, lost_replicas_problem, responsible_alert, spare_replica_problem,
};
use super::problem::{
    AUTHENTICATION, AlertProblem, Outages, Situation, has_authentication_failures,
};
use super::tanist::{authentication_problems, tanist_problems};
use crate::state::Incident;
use tanist_failover::timing::PERSISTENT_AFTER;
use tanist_model::answer::impact::Availability;
use tanist_model::basics::ids::{BrokerId, IncidentId, NodeId, PartitionId};
use tanist_model::change::restart::RestartStatus;
use tanist_model::failover::observation::ProbeError;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::partition_health::{FreshFailures, UnhealthyPartition};
use tanist_text::render::alerts::{
    empty_nodes_wait, no_majority, nothing_recorded, stopped_restart,
};

/// How long a rolling restart may stay stopped before Tanist raises a ticket. A person who watches
/// the restart reacts sooner.
const RESTART_STOPPED_MAX: Duration = Duration::from_mins(5);

/// Returns all present problems. Each becomes an alert if it lasts long enough.
pub(super) fn problems(situation: Situation<'_>, judged: &JudgedMetadata) -> Vec<AlertProblem> {
    let JudgedMetadata {
        failures,
        unhealthy,
        lost_replicas,
        ..
    } = judged;
    let Situation {
        snapshot,
        state,
        minority,
        ..
    } = situation;

    let slow_followers = slow_followers(situation);
    let failed_dirs = FailedLogDirs::new(situation.readings, &snapshot.metadata, failures);
    let mut problems = failed_dirs.problems(unhealthy);
    let mut unexplained = Vec::new();
    let mut affected: BTreeMap<IncidentId, Vec<&UnhealthyPartition>> = BTreeMap::new();
    let maintenance = &snapshot.constraints.maintenance;
    for partition in unhealthy
        .iter()
        .filter(|partition| !lacks_only(partition, maintenance) && !failed_dirs.explain(partition))
    {
        match responsible_alert(partition, &slow_followers, situation) {
            Some(alert) => affected.entry(alert).or_default().push(partition),
            None => unexplained.push(partition),
        }
    }

    let without_leaders: BTreeSet<BrokerId> = unhealthy
        .iter()
        .filter(|partition| partition.availability == Availability::NoLeader)
        .flat_map(|partition| &partition.missing)
        .copied()
        .collect();

    let connections = connection_problem(situation);
    let outages = outages_outside_maintenance(situation);
    for (alert, incidents) in &outages {
        let affected = affected.get(alert).map(Vec::as_slice).unwrap_or_default();
        // Raise no alert for an outage that only consists of failed authentications. The alert
        // about authentication covers it, and says what to do.
        if affected.is_empty()
            && incidents
                .iter()
                .all(|(_, incident)| is_explained_by_authentication(incident, situation))
        {
            continue;
        }

        problems.push(outage_problem(
            situation,
            *alert,
            incidents,
            affected,
            unhealthy,
            &without_leaders,
        ));
    }

    problems.extend(recovered_problems(state, &snapshot.metadata, &outages));
    problems.extend(cluster_problem(situation, &unexplained, failures, &outages));

    add_those_that_need_all_replicas(&mut unexplained, unhealthy, situation);

    // A partition that has lost replicas gets an alert about that loss. Leave it out of the alert
    // about partitions without a spare replica, which would blame the topic's settings.
    let lost_by_broker = state.lost_replicas(&snapshot.metadata);
    unexplained.retain(|one| !lost_replicas.contains(&one.id));
    unexplained.retain(|one| !lost_by_broker.values().any(|lost| lost.contains(&one.id)));
    problems.extend(spare_replica_problem(&unexplained, &snapshot.metadata));
    problems.extend(lost_replicas_problem(lost_replicas, &snapshot.metadata));
    problems.extend(
        lost_by_broker
            .iter()
            .map(|(broker, lost)| broker_lost_replicas_problem(situation, *broker, lost)),
    );

    problems.extend(lost_records_problem(situation));
    problems.extend(full_disk_problems(situation));
    problems.extend(pause_problems(situation));
    problems.extend(repeated_failure_problems(snapshot));
    problems.extend(slow_broker_problem(situation));
    problems.extend(tanist_problems(situation));

    // If clients probably cannot connect either, the alert about that already names the
    // authentication failures. So leave out Tanist's own alert about them.
    let refusal = refused_authentication_problem(situation);
    let concerns_clients = connections.is_some() || refusal.is_some();
    problems.extend(
        authentication_problems(situation)
            .filter(|problem| !concerns_clients || problem.key != AUTHENTICATION),
    );
    problems.extend(refusal);
    problems.extend(connections);

    problems.extend(change_problems(situation));
    problems.extend(throttle_problem(situation));
    problems.extend(
        situation
            .group_alerts
            .iter()
            .map(|(key, text)| AlertProblem::ticket(*key, text.clone(), Duration::ZERO)),
    );
    if let Some(reachable) = minority {
        problems.push(no_majority_problem(situation, reachable));
    }

    problems
}

/// Describes changes, failbacks and rolling restarts that have stopped or done harm.
fn change_problems(situation: Situation<'_>) -> Vec<AlertProblem> {
    let mut problems = Vec::new();
    problems.extend(harmful_changes(situation));
    problems.extend(stopped_changes(situation));
    problems.extend(held_changes(situation));
    problems.extend(changes_with_loss(situation));
    problems.extend(failbacks_with_loss(situation));
    problems.extend(broken_rules(situation));

    let restart = situation.state.restart.as_ref();
    if let Some(RestartStatus::Stopped(why)) = restart.map(|restart| &restart.status) {
        problems.push(AlertProblem::ticket(
            "restart",
            stopped_restart(why),
            RESTART_STOPPED_MAX,
        ));
    }

    problems
}

fn slow_followers(situation: Situation<'_>) -> BTreeSet<BrokerId> {
    situation
        .state
        .outages()
        .map(|(broker, _)| broker)
        .filter(|broker| is_still_slow_follower(*broker, situation.snapshot))
        .collect()
}

fn outages_outside_maintenance(situation: Situation<'_>) -> Outages<'_> {
    let maintenance = &situation.snapshot.constraints.maintenance;
    let mut outages = Outages::new();
    for (id, incident) in &situation.state.incidents {
        if !maintenance.contains(&incident.broker) {
            outages
                .entry(incident.alert)
                .or_default()
                .push((*id, incident));
        }
    }
    outages
}

/// Returns whether the alert about authentication covers all errors of an incident.
fn is_explained_by_authentication(incident: &Incident, situation: Situation<'_>) -> bool {
    let errors = &incident.symptoms.probe_errors;
    !errors.is_empty()
        && errors
            .iter()
            .all(|error| matches!(error, ProbeError::AuthenticationFailed(_)))
        && has_authentication_failures(situation)
}

/// Describes that the trio has no leader, from the view of the nodes that reach each other.
fn no_majority_problem(situation: Situation<'_>, reachable: &BTreeSet<NodeId>) -> AlertProblem {
    let empty: BTreeSet<NodeId> = situation
        .reports
        .iter()
        .filter(|(node, (_, report))| reachable.contains(*node) && report.head.index.0 == 0)
        .map(|(node, _)| *node)
        .collect();
    if !empty.is_empty() {
        let text = empty_nodes_wait(&empty);
        return AlertProblem::new("no-majority", text, AlertLevel::Page, PERSISTENT_AFTER);
    }

    let snapshot = situation.snapshot;
    let reaches_majority = reachable.len() > snapshot.voters.len() / 2;
    let text = if reaches_majority {
        nothing_recorded(snapshot.taken_by)
    } else {
        no_majority(reachable)
    };
    AlertProblem::ticket("no-majority", text, PERSISTENT_AFTER)
}

/// The unhealthy partitions that were found in the newest metadata. This result is reused until the
/// metadata or the failures change.
#[derive(Debug)]
pub(super) struct JudgedMetadata {
    pub(super) metadata: Arc<ClusterMetadata>,
    pub(super) failures: FreshFailures,
    pub(super) unhealthy: Vec<UnhealthyPartition>,
    /// The partitions that have lost replicas, although no failover explains that.
    pub(super) lost_replicas: BTreeSet<PartitionId>,
}
