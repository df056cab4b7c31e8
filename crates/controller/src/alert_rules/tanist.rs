//! Alerts about Tanist itself: what would keep it from handling the next failure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::brokers::authentication_refused_by_some;
use super::brokers::{brokers_without_incident, controller_problem};
use super::problem::{AUTHENTICATION, AlertProblem, END_AFTER, KAFKA_CONTROLLERS, Situation};
use crate::node_records::settings_differences;
use tanist_failover::policy::Mode;
use tanist_failover::timing::PERSISTENT_AFTER;
use tanist_model::answer::status::FailoverObstacle;
use tanist_model::audit::record::ChangesDenied;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::failover::observation::{ProbeError, ProbeKind, Reachability, Report};
use tanist_model::failover::snapshot::MissingData;
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::readiness::failover_obstacle;
use tanist_text::render::alerts::{
    AlertText, audit_copies_differ, audit_log_rebuilt, audit_records_lost, authentication_failed,
    broken_certificate_files, certificate_expired, certificate_expires, changes_denied,
    controller_unreachable, duplicate_node, faulted_node, hidden_partitions, missing_readings,
    nodes_abstain, over, paused_for_long, silent_node, slow_commits, two_trios,
};
use tanist_text::render::audit::access::settings_differ;

/// How long Kafka needs to elect a new active controller.
const CONTROLLER_ELECTION_TIME: Duration = Duration::from_secs(5);

/// How long requests for Kafka's active controller must fail before a person is paged, if slowness
/// could be the cause. On an overloaded machine, several requests in a row can time out although
/// the controller works.
const SLOW_CONTROLLER_MAX: Duration = Duration::from_secs(30);

const SILENT_NODE_MAX: Duration = Duration::from_mins(10);

/// How long regular readings may be missing before Tanist raises a ticket. A node or a broker that
/// has just started has none, and an overload often passes by itself.
const MISSING_READINGS_MAX: Duration = Duration::from_mins(4);

/// A node whose connections are refused tries again every 2 s. If it has not tried for this long,
/// it counts as stopped.
const REFUSED_NODE_GONE_AFTER: Duration = Duration::from_secs(10);

/// How long the nodes may have different settings before Tanist raises a ticket. That is long
/// enough to restart them one after the other with a new settings file.
const DIFFERENT_SETTINGS_MAX: Duration = Duration::from_mins(5);

const PAUSED_MAX: Duration = Duration::from_hours(4);

/// How long the alert about slow Raft commits stays open. It ends after a fixed time, because a
/// trio without incidents commits hardly anything, and so cannot tell when commits are fast again.
const SLOW_COMMITS_ALERT_TIME: Duration = Duration::from_hours(1);

/// How long a node may report a problem with its audit log before Tanist raises a ticket. A node
/// reopens its audit log after an error, which usually helps within this time.
const AUDIT_PROBLEM_MAX: Duration = Duration::from_secs(10);

/// For how long an alert about a damaged audit log stays.
const AUDIT_LOG_ALERT_TIME: Duration = Duration::from_hours(24);

/// Returns the problems that would keep Tanist or Kafka from handling the next failure.
pub(super) fn tanist_problems(situation: Situation<'_>) -> Vec<AlertProblem> {
    let Situation {
        snapshot,
        policy,
        minority,
        reports,
        ..
    } = situation;
    let mut problems = Vec::new();

    let is_controller_lost = snapshot.controller.is_none()
        && snapshot.missing.contains(&MissingData::Probe(
            ProbeKind::Quorum,
            ProbeError::NoResponse,
        ))
        && !snapshot.missing.contains(&MissingData::Probe(
            ProbeKind::Metadata,
            ProbeError::NoResponse,
        ))
        && snapshot
            .reports
            .values()
            .all(|received| !received.report.reaches_controller);

    let controllers = if is_controller_lost {
        lost_controller(situation).or_else(|| controller_problem(situation))
    } else if snapshot.controller.is_some() {
        controller_problem(situation)
    } else {
        None
    };
    problems.extend(controllers.or_else(|| returning_controller_problem(situation)));

    if minority.is_none() {
        problems.extend(snapshot.missing.iter().filter_map(|missing| match missing {
            MissingData::Report(node) => Some(AlertProblem::ticket(
                format!("node-{node}"),
                silent_node(*node),
                SILENT_NODE_MAX,
            )),
            _ => None,
        }));
    }

    let denied: BTreeSet<NodeId> = reports
        .iter()
        .filter(|(_, (_, report))| report.changes_denied == ChangesDenied::Yes)
        .map(|(node, _)| *node)
        .collect();
    if !denied.is_empty() && policy.mode != Mode::Observe {
        problems.push(AlertProblem::ticket(
            "permissions",
            changes_denied(&denied),
            Duration::ZERO,
        ));
    }

    if let Some(hidden) = situation.readings.hidden_partitions() {
        let text = hidden_partitions(&hidden);
        problems.push(AlertProblem::ticket("hidden-topics", text, Duration::ZERO));
    }

    let differences = settings_differences(situation.reports);
    if !differences.is_empty() {
        let text = settings_differ(differences);
        problems.push(AlertProblem::ticket(
            "settings",
            text,
            DIFFERENT_SETTINGS_MAX,
        ));
    }

    if snapshot.constraints.paused {
        problems.push(AlertProblem::ticket(
            "paused",
            paused_for_long(),
            PAUSED_MAX,
        ));
    }

    if let Some(at) = situation.state.slow_commit_at
        && snapshot.taken_at.since(at) < SLOW_COMMITS_ALERT_TIME
    {
        problems.push(AlertProblem::ticket(
            "slow-commits",
            slow_commits(),
            Duration::ZERO,
        ));
    }

    problems.extend(abstention_problem(situation));
    problems.extend(missing_readings_problem(situation));
    problems.extend(raft_log_problems(situation));
    problems.extend(other_trio_problem(situation));
    problems.extend(duplicate_node_problems(situation));
    problems.extend(audit_problems(situation));
    problems
}

/// Describes that too many nodes abstain from voting to confirm a failure. Returns `None` if most
/// brokers have failed: nodes abstain then too, but the incidents of those brokers already say so.
fn abstention_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        policy,
        minority,
        ..
    } = situation;
    let brokers = &snapshot.reports.get(&snapshot.taken_by)?.report.brokers;
    let failed = brokers.iter().filter(|(broker, seen)| {
        seen.reachability.is_unreachable() && snapshot.outage(**broker).is_some()
    });
    let have_most_failed = 2 * failed.count() > brokers.len();
    if have_most_failed || minority.is_some() {
        return None;
    }

    let obstacle = failover_obstacle(snapshot.taken_by, snapshot, policy)?;
    (obstacle == FailoverObstacle::NodesAbstain)
        .then(|| AlertProblem::ticket("nodes-abstain", nodes_abstain(), PERSISTENT_AFTER))
}

/// Describes the regular readings that this node lacks, unless another alert names the cause.
fn missing_readings_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        readings,
        now,
        ..
    } = situation;
    if snapshot.missing.contains(&MissingData::ClusterMetadata) {
        return None;
    }

    let mut expected = Vec::new();
    if snapshot.controller.is_some() {
        expected.push((ProbeKind::Reassignments, None));
    }
    if !snapshot.metadata.topics.is_empty() {
        expected.push((ProbeKind::TopicSettings, None));
    }
    for broker in brokers_without_incident(snapshot) {
        if snapshot.metadata.is_active(broker) {
            expected.push((ProbeKind::Offsets, Some(broker)));
            expected.push((ProbeKind::LogDirs, Some(broker)));
            expected.push((ProbeKind::BrokerSettings, Some(broker)));
        }
    }

    let mut missing: BTreeMap<ProbeKind, BTreeSet<BrokerId>> = BTreeMap::new();
    for (probe, broker) in expected {
        if readings.response_times.is_missing(probe, broker, now) {
            missing.entry(probe).or_default().extend(broker);
        }
    }
    if missing.is_empty() {
        return None;
    }

    let text = missing_readings(snapshot.taken_by, &missing);
    Some(AlertProblem::ticket("readings", text, MISSING_READINGS_MAX))
}

/// Returns a paging alert for each node that has stopped with a faulty Raft log, until it reports
/// again.
fn raft_log_problems(situation: Situation<'_>) -> Vec<AlertProblem> {
    let key = |node: NodeId| format!("raft-log-{node}");
    let page = |node, text| AlertProblem::new(key(node), text, AlertLevel::Page, Duration::ZERO);
    let mut problems = Vec::new();
    for (node, (_, reason)) in situation.faults {
        problems.push(page(*node, faulted_node(*node, reason)));
    }

    // If this node has restarted since the other node's fault, it has forgotten the fault. So keep
    // the recorded paging alert for as long as the other node sends no reports.
    for missing in &situation.snapshot.missing {
        if let MissingData::Report(node) = missing
            && !situation.faults.contains_key(node)
            && let Some(alert) = situation.state.alerts.get(&key(*node))
            && alert.level == AlertLevel::Page
        {
            problems.push(page(*node, AlertText::of(alert)));
        }
    }

    problems
}

fn other_trio_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let others: BTreeSet<NodeId> = situation
        .in_other_trio
        .iter()
        .filter(|(_, at)| situation.now.since(**at) < REFUSED_NODE_GONE_AFTER)
        .map(|(node, _)| *node)
        .collect();

    (!others.is_empty()).then(|| {
        let text = two_trios(situation.snapshot.taken_by, &others);
        AlertProblem::new("two-trios", text, AlertLevel::Page, Duration::ZERO)
    })
}

fn duplicate_node_problems(situation: Situation<'_>) -> Vec<AlertProblem> {
    // Wait before the ticket, because a node that replaces a lost one can also be refused as a
    // duplicate for a moment.
    let after = 2 * REFUSED_NODE_GONE_AFTER;
    situation
        .duplicates
        .iter()
        .filter(|(_, at)| situation.now.since(**at) < REFUSED_NODE_GONE_AFTER)
        .map(|(node, _)| {
            AlertProblem::ticket(format!("duplicate-{node}"), duplicate_node(*node), after)
        })
        .collect()
}

fn audit_problems(situation: Situation<'_>) -> Vec<AlertProblem> {
    let Situation {
        snapshot,
        state,
        reports,
        ..
    } = situation;
    let mut problems = Vec::new();

    let texts: BTreeSet<String> = reports
        .values()
        .flat_map(|(_, report)| report.audit.problems.iter().cloned())
        .collect();
    if !texts.is_empty() {
        problems.push(AlertProblem::ticket(
            "audit-log-copies",
            audit_copies_differ(texts),
            AUDIT_PROBLEM_MAX,
        ));
    }

    if let Some((at, gap)) = state.audit_loss
        && snapshot.taken_at.since(at) < AUDIT_LOG_ALERT_TIME
    {
        problems.push(AlertProblem::ticket(
            "audit-log-gap",
            audit_records_lost(gap),
            Duration::ZERO,
        ));
    }

    for (node, at) in &state.rebuilt_audit_logs {
        if snapshot.taken_at.since(*at) < AUDIT_LOG_ALERT_TIME {
            problems.push(AlertProblem::ticket(
                format!("audit-log-{node}"),
                audit_log_rebuilt(*node),
                Duration::ZERO,
            ));
        }
    }

    problems
}

/// Describes that no node reaches Kafka's active controller.
///
/// The request for the controller goes through a broker, so a slow broker or a slow node looks the
/// same as a missing controller. The alert therefore needs an unbroken series of failed requests.
/// The series must be long, unless the controller has responded before and other responses arrive
/// in time.
fn lost_controller(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        state,
        readings,
        now,
        ..
    } = situation;
    let (failing_since, _) = readings.probe_errors.get(&ProbeKind::Quorum)?;

    let is_clear = readings.controller.is_some()
        && !snapshot.missing.contains(&MissingData::ClusterMetadata)
        && snapshot
            .reports
            .values()
            .all(|received| is_timely(&received.report));

    let needed = match state.alerts.get(KAFKA_CONTROLLERS) {
        Some(alert) if alert.level == AlertLevel::Page => Duration::ZERO,
        _ if is_clear => CONTROLLER_ELECTION_TIME,
        _ => SLOW_CONTROLLER_MAX,
    };
    (now.since(*failing_since) >= needed).then(|| {
        AlertProblem::new(
            KAFKA_CONTROLLERS,
            controller_unreachable(),
            AlertLevel::Page,
            Duration::ZERO,
        )
    })
}

/// Keeps an open alert about Kafka's controllers from ending while requests fail again, but not yet
/// for long enough for [`lost_controller`]. Otherwise the alert would end, and begin again seconds
/// later.
fn returning_controller_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let alert = situation.state.alerts.get(KAFKA_CONTROLLERS)?;
    let (failing_since, _) = situation.readings.probe_errors.get(&ProbeKind::Quorum)?;
    if situation.now.since(*failing_since) >= SLOW_CONTROLLER_MAX {
        return None;
    }

    // A level that is due within `END_AFTER` only postpones the end of the alert, and changes
    // nothing else.
    Some(AlertProblem::new(
        KAFKA_CONTROLLERS,
        over(alert),
        AlertLevel::Information,
        END_AFTER,
    ))
}

/// Returns whether a node gets its responses in time.
fn is_timely(report: &Report) -> bool {
    let mut seen = report.brokers.values().map(|broker| broker.reachability);
    if seen.clone().any(|one| one == Reachability::Late) {
        return false;
    }

    // A bad health score does not show that the node is slow if brokers are unreachable. Dead
    // brokers worsen the score too, and they may also be the controllers.
    report.local_health == 0 || seen.any(Reachability::is_unreachable)
}

/// Returns the problems with authentication to Kafka. There is one per kind of problem, and not one
/// per node, because several nodes often have the same one.
pub(super) fn authentication_problems(
    situation: Situation<'_>,
) -> impl Iterator<Item = AlertProblem> {
    let failures = authentication_problem(
        situation,
        AUTHENTICATION,
        |problems| &problems.failures,
        |nodes, reasons| {
            authentication_failed(
                nodes,
                reasons,
                authentication_refused_by_some(situation).keys(),
            )
        },
    );

    let has_expired = situation
        .reports
        .values()
        .any(|(_, report)| report.authentication_problems.has_expired_certificate);
    let certificates = authentication_problem(
        situation,
        "certificates",
        |problems| &problems.expiring_certificates,
        if has_expired {
            certificate_expired
        } else {
            certificate_expires
        },
    );
    let files = authentication_problem(
        situation,
        "certificate-files",
        |problems| problems.broken_certificate_files.as_slice(),
        broken_certificate_files,
    );
    [failures, certificates, files].into_iter().flatten()
}

/// Joins what all nodes report about one kind of problem with authentication.
fn authentication_problem(
    situation: Situation<'_>,
    key: &str,
    texts_of: fn(&AuthenticationProblems) -> &[String],
    describe: impl FnOnce(&BTreeSet<NodeId>, BTreeSet<String>) -> AlertText,
) -> Option<AlertProblem> {
    let mut nodes = BTreeSet::new();
    let mut texts = BTreeSet::new();
    for (node, (_, report)) in situation.reports {
        for text in texts_of(&report.authentication_problems) {
            nodes.insert(*node);
            texts.insert(text.clone());
        }
    }
    if nodes.is_empty() {
        return None;
    }

    let text = describe(&nodes, texts);
    Some(AlertProblem::ticket(key, text, PERSISTENT_AFTER))
}
