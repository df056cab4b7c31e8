//! Answers to `status` and `plan list`, from this node's point of view.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::broker_views::observed_brokers;
use crate::changes::views::open_changes;
use crate::context::StepContext;
use crate::event::{NodeRole, PauseFile};
use crate::node_records::settings_differences;
use crate::state::{Incident, PendingApproval, State};
use tanist_change_planner::tanist_settings::unknown_settings;
use tanist_failover::detect::{BrokerHealth, ClusterHealth, current_kind};
use tanist_failover::plan::{healthy_for, is_all_restored};
use tanist_failover::votes::{fetches_later_than_most, is_slower_than_most};
use tanist_model::answer::impact::{BrokerTrouble, PartitionsAtRisk};
use tanist_model::answer::response::{NotFound, OperatorResponse};
use tanist_model::answer::risk::UnavailableProbe;
use tanist_model::answer::status::{
    AuditHead, BrokerView, FailbackDelay, FailbackView, IncidentState, IncidentView, NodeView,
    PauseView, PlanDifference, PlanState, PlanSummary, PlanView, Quorum, StatusView,
};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::ids::{BrokerId, IncidentId, NodeId, TopicId};
use tanist_model::basics::input::DigestPrefix;
use tanist_model::basics::time::truncate_to_ms;
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::maintenance::Maintenances;
use tanist_model::failover::observation::{ProbeError, ProbeKind, Reachability};
use tanist_model::failover::plan::Plan;
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::{MissingData, ReceivedReport, Snapshot};
use tanist_model::kafka::metadata::PartitionSet;
use tanist_observe::partition_health::is_in_sync;
use tanist_observe::readiness::failover_obstacle;
use tanist_text::render::audit::access::unknown_setting;

pub(crate) fn status(context: &mut StepContext<'_>, role: NodeRole) -> StatusView {
    let state = context.state;
    let snapshot = context.assemble();
    let (leader, term) = match role {
        NodeRole::Leader(term) => (Some(context.options.me), term),
        NodeRole::Follower { leader, term } => (Some(leader), term),
        NodeRole::Leaderless(term) => (None, term),
    };
    let metadata = context.observations.tracker.readings().metadata.as_ref();
    let partitions_age = metadata
        .map(|current| truncate_to_ms(context.now.at.since(current.cluster_read_at)))
        .unwrap_or_default();
    let brokers = broker_views(context, &snapshot);

    StatusView {
        node: context.options.me,
        now_wall_ms: context.now.wall_ms,
        impacts: Vec::new(),
        at_risk: PartitionsAtRisk::default(),
        partitions_age,
        works_again_for: None,
        cluster: state.cluster_id.clone(),
        trio_leader: leader,
        term,
        quorum: if leader.is_some() {
            Quorum::Present
        } else {
            Quorum::Lost
        },
        // The trio leader's settings apply. Before the first audit record, this node shows its own.
        mode: state.mode.unwrap_or(context.options.policy.mode),
        fast_failover: context.options.policy.act.fast_failover,
        bootstrap_servers: context.options.bootstrap_servers.clone(),
        releases: context
            .observations
            .tracker
            .readings()
            .broker_releases()
            .collect(),
        settings: state.settings.clone(),
        paused: pause_view(context),
        failover_obstacle: leader
            .and_then(|leader| failover_obstacle(leader, &snapshot, &context.options.policy)),
        maintenance: maintenance(context),
        demotions: state.demotions.clone(),
        restart: state.restart.clone(),
        policy: state.policy.unwrap_or(context.policy_digest),
        nodes: context
            .options
            .voters
            .iter()
            .map(|id| node_view(context, *id))
            .collect(),
        controller: snapshot.controller,
        doubted_leaders: doubted_leaders(context, &brokers),
        brokers,
        incidents: state
            .incidents
            .iter()
            .map(|(id, incident)| incident_view(context, *id, incident, &snapshot))
            .collect(),
        plans: plan_summaries(context, &snapshot),
        changes: open_changes(context),
        alerts: state.alerts.values().cloned().collect(),
        audit: AuditHead {
            index: state.head.index,
            hash: (state.head.index.0 > 0).then_some(state.head.hash),
            at: state.last_record_at,
        },
        missing: missing(context, snapshot.missing, role),
        unavailable_probes: unavailable_probes(context, snapshot.reports.get(&context.options.me)),
        hidden_partitions: context.observations.tracker.readings().hidden_partitions(),
        problems: settings_problems(context),
    }
}

fn settings_problems(context: &StepContext<'_>) -> Vec<String> {
    let mut problems = settings_differences(&context.observations.reports);
    let unknown = unknown_settings(&context.options.policy, &context.state.settings);
    problems.extend(unknown.into_iter().map(unknown_setting));
    problems
}

/// Returns the brokers in maintenance.
pub(crate) fn maintenance(context: &StepContext<'_>) -> Maintenances {
    // Judge by log time whether a maintenance has expired. The wall clock can jump, so it is used
    // only until this process has applied its first audit record.
    context
        .state
        .maintenance
        .iter()
        .filter(|(_, work)| match context.observations.last_record_delay {
            Some(delay) => context.log_time.plus(delay) < work.until,
            None => context.now.wall_ms < work.until_wall_ms,
        })
        .map(|(broker, maintenance)| (*broker, maintenance.clone()))
        .collect()
}

/// Returns the data that this node lacks.
fn missing(
    context: &StepContext<'_>,
    mut missing: BTreeSet<MissingData>,
    role: NodeRole,
) -> BTreeSet<MissingData> {
    if let NodeRole::Follower { .. } = role {
        // A node that does not lead reads log end offsets rarely, so old ones are normal.
        let known = &context.observations.tracker.readings().log_end_offsets;
        missing.retain(
            |data| !matches!(data, MissingData::LogEndOffsets(broker) if known.contains_key(broker)),
        );
    }
    missing
}

/// Returns which probes fail, and at which brokers.
fn unavailable_probes(
    context: &StepContext<'_>,
    own: Option<&ReceivedReport>,
) -> BTreeSet<UnavailableProbe> {
    let pings = own
        .into_iter()
        .flat_map(|own| own.report.brokers.iter())
        .filter_map(|(broker, observation)| match observation.reachability {
            Reachability::Unknown(error) if error != ProbeError::NotTried => {
                Some(UnavailableProbe {
                    error,
                    probe: ProbeKind::Ping,
                    broker: Some(*broker),
                })
            }
            _ => None,
        });

    context
        .observations
        .tracker
        .readings()
        .unavailable_probes()
        .chain(pings)
        .collect()
}

fn pause_view(context: &StepContext<'_>) -> Option<PauseView> {
    if let Some((node, file)) = context.observations.paused_by_file(context.state) {
        return Some(match file {
            PauseFile::Unreadable => PauseView::FileUnreadable { node },
            PauseFile::Present | PauseFile::Absent => PauseView::ByFile { node },
        });
    }

    if context.observations.votes_alone {
        return Some(PauseView::UntilSecondNode);
    }

    let pause = context.state.operator_pause.as_ref()?;
    Some(PauseView::ByPerson {
        by: pause.by.clone(),
        reason: pause.reason.clone(),
        since_wall_ms: pause.wall_ms,
    })
}

fn node_view(context: &StepContext<'_>, id: NodeId) -> NodeView {
    let received = context.observations.reports.get(&id);
    let peer = received.map(|(_, peer)| peer);
    let heard_ago = received.map(|(at, _)| {
        if id == context.options.me {
            Duration::ZERO
        } else {
            context.now.at.since(*at)
        }
    });

    let stored_heads = context.observations.stored_heads(context.now.at);
    NodeView {
        id,
        heard_ago,
        local_health: peer.map(|peer| peer.report.local_health),
        reaches_controller: peer.map(|peer| peer.report.reaches_controller),
        policy: peer.map(|peer| peer.policy),
        last_record: peer.map(|peer| peer.head.index),
        stored_record: stored_heads.get(&id).map(|head| head.index),
        version: context.state.node_versions.get(&id).cloned(),
    }
}

fn broker_views(context: &StepContext<'_>, snapshot: &Snapshot) -> Vec<BrokerView> {
    let tracker = &context.observations.tracker;
    let health = ClusterHealth::judge(snapshot, &context.options.policy);
    let mut views = observed_brokers(snapshot);
    for view in &mut views {
        // Once a broker leads nothing, its hung disk shows only as a lag in the metadata log.
        view.finding = if view.trouble == Some(BrokerTrouble::DiskHangs) {
            Some(FindingKind::DiskStalled)
        } else {
            health.of(view.id).finding.as_ref().map(|found| found.kind)
        };
        view.failed_log_dirs = tracker
            .readings()
            .log_dirs
            .get(&view.id)
            .map(|dirs| dirs.failed_dirs());
        view.detection = tracker.detection(view.id, context.now.at);
    }

    views
}

/// Returns the leaders whose partitions may not work: see [`StatusView::doubted_leaders`]. Brokers
/// with a finding are included, because a finding also uses what the other nodes have read.
fn doubted_leaders(context: &StepContext<'_>, brokers: &[BrokerView]) -> BTreeSet<BrokerId> {
    let readings = context.observations.tracker.readings();
    let mut doubted = readings.leaders_of_inherited_waits(context.now.at);

    for broker in brokers {
        if broker.partitions_led > 0 && broker.finding.is_some() {
            doubted.insert(broker.id);
        }
    }
    doubted
}

fn incident_view(
    context: &StepContext<'_>,
    id: IncidentId,
    incident: &Incident,
    snapshot: &Snapshot,
) -> IncidentView {
    let broker = incident.broker;
    let recorded = context.state.cause_of(incident);
    let health = &BrokerHealth::judge(broker, snapshot, &context.options.policy);
    let kind = current_kind(broker, recorded, health, snapshot);

    // A broker that is back with another problem gets no failback yet.
    let has_other_problem = kind != recorded && health.finding.is_some();
    let failback = if has_other_problem {
        None
    } else {
        failback_view(context, broker, health, snapshot)
    };

    IncidentView {
        id,
        kind,
        broker,
        open_for: snapshot.taken_at.since(context.state.failed_at(broker)),
        state: incident_state(context.state, id),
        failed_over: incident.has_failed_over
            || !context.state.original_orders_of(broker).is_empty(),
        seems_recovered: health.finding.is_none() && is_in_sync(broker, &snapshot.metadata),
        failback,
        lost_replicas: context
            .state
            .lost_replicas(&snapshot.metadata)
            .get(&incident.broker)
            .map_or(0, PartitionSet::len),
        open_requests: context
            .state
            .brokers
            .get(&broker)
            .map(|status| status.open_requests.clone())
            .unwrap_or_default(),
    }
}

/// Returns when leadership returns to a broker that a majority of the nodes can reach again.
fn failback_view(
    context: &StepContext<'_>,
    broker: BrokerId,
    health: &BrokerHealth,
    snapshot: &Snapshot,
) -> Option<FailbackView> {
    if is_all_restored(&context.state.original_orders_of(broker), snapshot) {
        return None;
    }

    let policy = &context.options.policy;
    let stable_time = policy.act.failback_after;
    let is_slow = health.finding.is_none()
        && (is_slower_than_most(broker, snapshot, policy)
            || fetches_later_than_most(broker, snapshot));
    let remaining = match healthy_for(broker, snapshot) {
        Some(healthy_for) => stable_time.saturating_sub(healthy_for),
        // A broker that needs seconds for each response never counts as healthy, so the whole
        // waiting time remains.
        None if is_slow => stable_time,
        None => return None,
    };

    let delay = if is_slow {
        Some(FailbackDelay::Slow)
    } else if context.state.will_plan_canary(broker, policy) {
        Some(FailbackDelay::NeedsCanary)
    } else if snapshot.may_lead(broker).is_suspected() {
        Some(FailbackDelay::NeedsPerson)
    } else if context
        .state
        .has_lost_replicas_with(broker, &snapshot.metadata)
    {
        Some(FailbackDelay::LostReplicas)
    } else if context
        .state
        .failback_lacks_leader(broker, &snapshot.metadata)
    {
        Some(FailbackDelay::NoLeader)
    } else if health.keeps_pausing() {
        Some(FailbackDelay::KeepsPausing)
    } else if context.observations.tracker.was_late(broker) {
        Some(FailbackDelay::RespondedLate)
    } else {
        None
    };

    Some(FailbackView {
        stable_time,
        remaining,
        delay,
    })
}

/// Returns the plan of an incident that runs or waits, or else what Tanist last did or decided.
pub fn incident_state(state: &State, id: IncidentId) -> Option<IncidentState> {
    let incident = state.incidents.get(&id)?;
    let running = state
        .intents
        .iter()
        .find(|(_, intent)| intent.incident == id);
    if let Some((plan, _)) = running {
        return Some(IncidentState::InFlight(*plan));
    }

    // Prefer a plan that waits for approval to the recorded reason for inaction. That reason can be
    // stale, because a waiting plan is not recorded again when an objection to it has ended. The
    // exception is a broker that is left in ISRs and blocks writes, which must stay visible.
    let writes_wait = matches!(
        incident.inaction,
        Some(Inaction::NoPlan(NoPlan::LeftInIsr(_)))
    );
    if !writes_wait && let Some((plan, _)) = state.pending_plan_for(id) {
        return Some(IncidentState::PendingApproval(*plan));
    }

    // In mode `observe`, Kafka replaces the leaders later, and the newest reason becomes "nothing
    // is affected". That explains nothing, so show the plan that Tanist would have run.
    let leads_nothing = incident.inaction == Some(Inaction::NoPlan(NoPlan::NothingAffected));
    if leads_nothing
        && incident.last_plan.is_none()
        && let Some(plan) = incident.would_act
    {
        return Some(IncidentState::WouldAct(plan));
    }

    // A decision to act clears the reason for not acting. So a reason that is still set is newer
    // than the last plan, and is shown instead.
    if let Some(why) = incident
        .inaction
        .clone()
        .and_then(|why| without_ended_plans(why, state))
    {
        return Some(IncidentState::NoAction(why));
    }

    if let Some((plan, Some(status))) = incident.last_plan {
        return Some(IncidentState::Executed { plan, status });
    }
    incident.would_act.map(IncidentState::WouldAct)
}

/// Removes the objections that another plan is running, if that plan has ended since. Returns
/// `None` if no reason is left.
fn without_ended_plans(why: Inaction, state: &State) -> Option<Inaction> {
    let Inaction::Held(mut objections) = why else {
        return Some(why);
    };

    objections.retain(|objection| match objection {
        Objection::PlanInFlight(other) => state
            .intents
            .values()
            .any(|intent| intent.incident == *other),
        _ => true,
    });
    (!objections.is_empty()).then_some(Inaction::Held(objections))
}

fn plan_summaries(context: &StepContext<'_>, snapshot: &Snapshot) -> Vec<PlanSummary> {
    let pending = context
        .state
        .pending_approvals
        .iter()
        .map(|(digest, approval)| PlanSummary {
            digest: *digest,
            incident: approval.incident,
            state: approval_state(approval, snapshot),
        });

    let intents = context
        .state
        .intents
        .iter()
        .map(|(digest, intent)| PlanSummary {
            digest: *digest,
            incident: intent.incident,
            state: PlanState::InFlight,
        });

    pending.chain(intents).collect()
}

/// Returns the plans that wait for approval or are running.
pub(crate) fn plans(context: &mut StepContext<'_>) -> Vec<PlanView> {
    let snapshot = context.assemble();
    let mut views = Vec::new();

    for (digest, pending) in &context.state.pending_approvals {
        views.push(PlanView {
            digest: *digest,
            incident: pending.incident,
            decision_record: pending.record,
            state: approval_state(pending, &snapshot),
            topics: topics(&pending.plan, &snapshot),
            plan: pending.plan.clone(),
            ruling: None,
            review: None,
        });
    }

    for (digest, intent) in &context.state.intents {
        views.push(PlanView {
            digest: *digest,
            incident: intent.incident,
            decision_record: intent.record,
            state: PlanState::InFlight,
            topics: topics(&intent.plan, &snapshot),
            plan: intent.plan.clone(),
            ruling: None,
            review: None,
        });
    }

    views
}

pub(crate) fn show_plan(context: &mut StepContext<'_>, prefix: &DigestPrefix) -> OperatorResponse {
    let mut found: Vec<PlanView> = plans(context)
        .into_iter()
        .filter(|view| prefix.matches(&view.digest))
        .collect();
    match found.len() {
        0 => OperatorResponse::NotFound(NotFound::Plan(prefix.clone())),
        1 => OperatorResponse::Plan(Box::new(found.remove(0))),
        _ => OperatorResponse::NotFound(NotFound::Ambiguous(
            found.iter().map(|view| view.digest).collect(),
        )),
    }
}

fn approval_state(pending: &PendingApproval, snapshot: &Snapshot) -> PlanState {
    PlanState::PendingApproval {
        approvals_needed: pending.approvals_required,
        approved_by: pending.approvals.clone(),
        expires_in: pending.expires_at.since(snapshot.taken_at),
    }
}

/// Returns the names of the topics that a plan changes.
fn topics(plan: &Plan, snapshot: &Snapshot) -> BTreeMap<TopicId, String> {
    plan.partitions_in_undo()
        .filter_map(|partition| {
            snapshot
                .metadata
                .topics
                .get(&partition.topic)
                .map(|topic| (partition.topic, topic.name.clone()))
        })
        .collect()
}

/// Returns the parts in which two plans differ, as canonical JSON.
pub(super) fn differences(old: &Plan, new: Option<&Plan>) -> Vec<PlanDifference> {
    let new = match new {
        Some(new) => parts_as_json(new),
        None => std::array::from_fn(|_| "no plan".to_owned()),
    };

    ["origin", "risk", "steps", "undo"]
        .into_iter()
        .zip(parts_as_json(old))
        .zip(new)
        .filter(|((_, old), new)| old != new)
        .map(|((part, old), new)| PlanDifference {
            part: part.to_owned(),
            old,
            new,
        })
        .collect()
}

/// Returns the origin, risk, steps and undo of a plan. A part that cannot be encoded is empty.
fn parts_as_json(plan: &Plan) -> [String; 4] {
    let parts = [
        to_canonical_bytes(&plan.origin),
        to_canonical_bytes(&plan.risk),
        to_canonical_bytes(&plan.steps),
        to_canonical_bytes(&plan.undo),
    ];
    parts.map(|json| String::from_utf8_lossy(&json.unwrap_or_default()).into_owned())
}
