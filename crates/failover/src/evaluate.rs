//! Runs detection, planning and the guard for a snapshot, and again for a recorded decision.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::detect::ClusterHealth;
use super::guard::{guard, too_many_unreachable};
use super::plan::{plan_after_fence, plan_digest, plan_for, plan_for_several};
use super::policy::Policy;
use super::together::group;
use super::votes::count_votes;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding::{Ballot, Finding};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Action, Plan, PlanDigest};
use tanist_model::failover::replication::BlockingFollowers;
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};

/// A finding, and what the planner and the guard make of it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct EvaluatedFinding {
    pub finding: Finding,
    pub planned: PlanningResult,
    /// The brokers whose partitions the decision depends on.
    pub depends_on: BTreeSet<BrokerId>,
}

/// A plan, or the reason why there is none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlanningResult {
    /// The guard may hold this plan back. It is kept then too, so that the audit record can show
    /// it.
    Plan(Box<GuardedPlan>),
    NoPlan(Inaction),
}

impl PlanningResult {
    /// Returns the plan, also if the guard holds it back.
    pub fn plan(&self) -> Option<(&Plan, PlanDigest)> {
        match self {
            Self::Plan(guarded) => Some((&guarded.plan, guarded.digest)),
            Self::NoPlan(_) => None,
        }
    }

    /// Returns what the guard says about the plan. `None` without a plan.
    pub fn ruling(&self) -> Option<&GuardRuling> {
        match self {
            Self::Plan(guarded) => Some(&guarded.ruling),
            Self::NoPlan(_) => None,
        }
    }

    /// Returns why nothing can run: there is no plan, or the guard holds it back.
    pub fn inaction(&self) -> Option<Inaction> {
        match self {
            Self::Plan(guarded) => match &guarded.ruling {
                GuardRuling::Held(objections) => Some(Inaction::Held(objections.clone())),
                GuardRuling::Allowed | GuardRuling::NeedsApproval { .. } => None,
            },
            Self::NoPlan(why) => Some(why.clone()),
        }
    }
}

/// A plan that the guard has checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuardedPlan {
    pub plan: Plan,
    pub digest: PlanDigest,
    pub ruling: GuardRuling,
}

/// Decides about all brokers: detection finds their problems, the planner handles each finding,
/// and [`guard`] checks each plan.
///
/// Returns one entry for each finding, with its plan or the reason why there is none. The list is
/// empty if there is no finding. A plan is returned even if the guard holds it back or asks for an
/// approval, so check [`PlanningResult::ruling`] before running it.
///
/// Brokers that have failed together can share one plan. That plan comes after the other findings
/// that it handles ([`Inaction::InPlanFor`]), so that their incidents are open when it is recorded.
///
/// This function sends and records nothing. The same snapshot and policy always give the same
/// result, so a recorded decision can be replayed (invariant 1).
pub fn evaluate(snapshot: &Snapshot, policy: &Policy) -> Vec<EvaluatedFinding> {
    evaluate_judged(&ClusterHealth::judge(snapshot, policy), snapshot, policy)
}

/// Like [`evaluate`], if the brokers of this snapshot are judged already.
pub fn evaluate_judged(
    health: &ClusterHealth,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Vec<EvaluatedFinding> {
    let groups = group(health.findings(), health, snapshot);
    groups
        .into_iter()
        .flat_map(|group| evaluate_group(group, health, snapshot, policy))
        .collect()
}

/// Decides about one broker. `None` if it has no problem.
pub fn evaluate_broker(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<EvaluatedFinding> {
    let health = &ClusterHealth::judge(snapshot, policy);
    let groups = group(health.findings(), health, snapshot);
    let own = groups
        .into_iter()
        .find(|group| group.iter().any(|finding| finding.broker == broker))?;
    evaluate_group(own, health, snapshot, policy)
        .into_iter()
        .find(|evaluated| evaluated.finding.broker == broker)
}

fn evaluate_group(
    group: Vec<Finding>,
    health: &ClusterHealth,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Vec<EvaluatedFinding> {
    let depends_on: BTreeSet<BrokerId> = group.iter().map(|finding| finding.broker).collect();
    let Some(joint) = evaluate_together(&group, snapshot, policy) else {
        return group
            .into_iter()
            .map(|finding| EvaluatedFinding {
                depends_on: depends_on.clone(),
                ..evaluate_finding(finding, health, snapshot, policy)
            })
            .collect();
    };

    let planned = PlanningResult::NoPlan(Inaction::InPlanFor(joint.finding.broker));
    group
        .into_iter()
        .skip(1)
        .map(|finding| EvaluatedFinding {
            finding,
            planned: planned.clone(),
            depends_on: depends_on.clone(),
        })
        .chain([joint])
        .collect()
}

/// Returns one joint plan for a group of brokers that have failed together. Returns `None` if each
/// broker needs a decision of its own. That is the case if the guard has a lasting objection to the
/// joint plan, or if followers may lack records: one broker must not hold back the others.
pub fn evaluate_together(
    group: &[Finding],
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<EvaluatedFinding> {
    let (finding, others) = group.split_first()?;
    if others.is_empty() {
        return None;
    }

    let plan = plan_for_several(finding, others, snapshot, policy)?;
    let planned = apply_guard(plan, Some(finding), snapshot, policy);
    let holds_back_others = match planned.ruling()? {
        GuardRuling::Held(objections) => !objections.iter().all(Objection::is_temporary),
        ruling => ruling
            .blocking_followers()
            .is_some_and(BlockingFollowers::may_lack_records),
    };
    if holds_back_others {
        return None;
    }

    Some(EvaluatedFinding {
        finding: finding.clone(),
        planned,
        depends_on: group.iter().map(|finding| finding.broker).collect(),
    })
}

pub fn evaluate_finding(
    finding: Finding,
    health: &ClusterHealth,
    snapshot: &Snapshot,
    policy: &Policy,
) -> EvaluatedFinding {
    EvaluatedFinding {
        planned: remedy_for(&finding, health, snapshot, policy),
        depends_on: BTreeSet::from([finding.broker]),
        finding,
    }
}

fn remedy_for(
    finding: &Finding,
    health: &ClusterHealth,
    snapshot: &Snapshot,
    policy: &Policy,
) -> PlanningResult {
    let kind = finding.kind;

    // A broker that starts or has shut down needs no failover. If the nodes disagree or cannot
    // observe a broker, it may be healthy, and a failover would interrupt its clients. So Tanist
    // does not act (invariant 5 and decision 4). If the broker is dead after all, a later snapshot
    // shows that, or Kafka fences it.
    match kind {
        FindingKind::BrokerRecovering
        | FindingKind::BrokerShutDown
        | FindingKind::ConflictingViews
        | FindingKind::Unknown => {
            return PlanningResult::NoPlan(Inaction::NothingToDo(kind));
        }
        FindingKind::MetadataLagging | FindingKind::UnregisteredButRunning => {
            return PlanningResult::NoPlan(Inaction::WarningOnly(kind));
        }
        FindingKind::LeaderUnreachable
        | FindingKind::BrokerCrashed
        | FindingKind::BrokerUnresponsive
        | FindingKind::ClientListenerUnreachable
        | FindingKind::DiskStalled
        | FindingKind::FollowersCutOff
        | FindingKind::SlowFollower
        | FindingKind::WritesStuck => {}
    }

    // An outage keeps its finding until the broker is healthy, so the finding may describe a
    // broker that responds again. A plan would then take a recovering broker out of the ISRs. So
    // Tanist counts the votes of this snapshot, and acts only while a majority cannot reach the
    // broker and no node contradicts (decision 4), or while a majority sees its gray failure.
    if !health.of(finding.broker).fails_as(finding.kind) {
        let votes = count_votes(finding.broker, snapshot, policy);
        let inaction = match abstention_objection(finding, snapshot, policy) {
            Some(objection) => Inaction::Held(vec![objection]),
            // Most nodes can no longer observe the broker. That ends their votes against it, but
            // does not mean that it responds again.
            None if votes.unavailable >= votes.needed => {
                Inaction::NothingToDo(FindingKind::Unknown)
            }
            None => Inaction::NothingToDo(kind),
        };
        return PlanningResult::NoPlan(inaction);
    }

    // No client waits for this plan. So if the guard does not allow it, there is nothing to report.
    if let Some(plan) = plan_after_fence(finding, snapshot, policy) {
        let planned = apply_guard(plan, Some(finding), snapshot, policy);
        if planned.ruling() == Some(&GuardRuling::Allowed) {
            return planned;
        }
    }

    match plan_for(finding, snapshot, policy) {
        Ok(plan) => apply_guard(plan, Some(finding), snapshot, policy),
        Err(reason) => PlanningResult::NoPlan(Inaction::NoPlan(reason)),
    }
}

/// Lets the guard check a plan.
///
/// The guard sees the same snapshot as the planner. It finds mistakes of the planner, but not what
/// has changed in the cluster since. So a ruling alone does not let a step be sent: the guard
/// checks each step again on a new snapshot (invariant 3).
pub fn apply_guard(
    plan: Plan,
    finding: Option<&Finding>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> PlanningResult {
    let ruling = guard(&plan, finding, snapshot, policy);
    let digest = plan_digest(&plan);
    PlanningResult::Plan(Box::new(GuardedPlan {
        plan,
        digest,
        ruling,
    }))
}

/// Returns an objection if a majority against the broker is missing only because nodes abstain.
///
/// When most brokers are down, every node's health score gets worse and none may vote. Without this
/// objection, Tanist would not say why it does nothing.
fn abstention_objection(
    finding: &Finding,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Objection> {
    let unreachable = count_ballots(finding, Ballot::Unreachable);
    let abstaining = count_ballots(finding, Ballot::Abstained);
    let contradicting = count_ballots(finding, Ballot::Reachable);
    let needed = (finding.votes.len() / 2 + 1).max(2);
    if abstaining == 0 || unreachable + abstaining < needed || contradicting > 0 {
        return None;
    }

    let no_majority = Objection::NoMajority {
        votes: u8::try_from(unreachable).unwrap_or(u8::MAX),
        needed: u8::try_from(needed).unwrap_or(u8::MAX),
    };
    Some(too_many_unreachable(snapshot, policy).unwrap_or(no_majority))
}

fn count_ballots(finding: &Finding, ballot: Ballot) -> usize {
    finding
        .votes
        .values()
        .filter(|vote| vote.ballot == ballot)
        .count()
}

/// Removes the partitions that the decision does not depend on, except those that show whom Kafka
/// has elected. The load of each broker still counts the whole cluster.
///
/// The audit record of a decision contains this smaller snapshot, because observations are not
/// replicated (decision 1). The decision itself was made on the whole snapshot, so a missing
/// partition cannot harm the cluster. But a replay could then differ from the record (invariant 1).
/// If the planner or the guard begins to read other partitions, add them to `partitions_of`.
pub fn prune(snapshot: &Snapshot, evaluated: &EvaluatedFinding) -> Snapshot {
    // If there is no plan, and no partition is the reason for that, the decision depends on no
    // partition.
    let needed = match &evaluated.planned {
        PlanningResult::NoPlan(Inaction::NothingToDo(_) | Inaction::WarningOnly(_)) => {
            BTreeSet::new()
        }
        PlanningResult::NoPlan(_) | PlanningResult::Plan(_) => {
            let mut partitions = partitions_of(&evaluated.depends_on, &snapshot.metadata);
            partitions.extend(elected_by_kafka(snapshot, evaluated));
            if let Some((plan, _)) = evaluated.planned.plan() {
                partitions.extend(plan.partitions_in_undo());
            }
            partitions.retain(|id| !snapshot.metadata_scope.postpones(id));
            partitions
        }
    };
    retain_partitions(snapshot, needed)
}

/// Returns the partitions of a failed broker for which Kafka has elected new leaders without
/// Tanist. No decision depends on them, but they are kept so that the audit log shows which brokers
/// took over.
fn elected_by_kafka(snapshot: &Snapshot, evaluated: &EvaluatedFinding) -> Vec<PartitionId> {
    let broker = evaluated.finding.broker;
    let is_over = matches!(
        evaluated.planned,
        PlanningResult::NoPlan(Inaction::NoPlan(NoPlan::NothingAffected))
    );
    let is_follower = evaluated.finding.kind == FindingKind::SlowFollower;
    let Some(outage) = snapshot.outage(broker) else {
        return Vec::new();
    };

    // If Tanist has already failed the broker over, Kafka can have moved further partitions only by
    // fencing the broker.
    let has_tanist_moved_all = !outage.moved_away.is_empty() && snapshot.metadata.is_active(broker);
    if !is_over || is_follower || has_tanist_moved_all {
        return Vec::new();
    }

    let all = snapshot.metadata.partitions.iter();
    let hosted = all.filter(|(_, partition)| partition.replicas.contains(&broker));
    hosted.map(|(id, _)| *id).collect()
}

/// Like [`prune`], but for a plan without a finding, such as a failback. Keeps the partitions in
/// the plan's `undo`, and those of the broker that it isolates.
pub fn prune_to_plan(snapshot: &Snapshot, plan: &Plan) -> Snapshot {
    let mut needed: BTreeSet<PartitionId> = plan.partitions_in_undo().collect();
    if let Some(broker) = plan.isolated_broker() {
        needed.extend(partitions_of(&[broker].into(), &snapshot.metadata));
    }

    // Also keep the partitions that have a stalled follower. The guard looks up their leaders to
    // see which of them wait for that follower.
    needed.extend(
        snapshot
            .stalled_followers
            .values()
            .flat_map(PartitionSet::iter),
    );

    // Also keep one partition of each topic that a change moves, so that the topic's name is in the
    // audit log.
    let mut topics = BTreeSet::new();
    for step in &plan.steps {
        if let Action::Change(change) = &step.action {
            let moved = change
                .moved_partitions()
                .iter()
                .map(|moved| moved.partition);
            needed.extend(moved.filter(|id| topics.insert(id.topic)));
            needed.extend(
                change
                    .recoveries()
                    .iter()
                    .map(|recovery| recovery.partition),
            );
        }
    }

    retain_partitions(snapshot, needed)
}

/// Returns the partitions that these brokers lead or could lead, and a partition with the highest
/// replication factor. From this factor, the guard decides whether a broker may be unregistered.
fn partitions_of(
    brokers: &BTreeSet<BrokerId>,
    metadata: &ClusterMetadata,
) -> BTreeSet<PartitionId> {
    let affected = metadata.partitions.iter().filter(|(_, partition)| {
        partition
            .leader
            .iter()
            .chain(&partition.isr)
            .chain(&partition.elr)
            .any(|broker| brokers.contains(broker))
    });
    let widest = metadata
        .partitions
        .iter()
        .max_by_key(|(id, partition)| (partition.replicas.len(), **id));

    affected.chain(widest).map(|(id, _)| *id).collect()
}

fn retain_partitions(snapshot: &Snapshot, partitions: BTreeSet<PartitionId>) -> Snapshot {
    let whole = &snapshot.metadata;
    let topics: BTreeSet<_> = partitions.iter().map(|id| id.topic).collect();
    let metadata = ClusterMetadata {
        cluster: whole.cluster.clone(),
        brokers: whole.brokers.clone(),
        topics: topics
            .iter()
            .filter_map(|id| whole.topics.get(id).map(|topic| (*id, topic.clone())))
            .collect(),
        partitions: partitions
            .iter()
            .filter_map(|id| Some((*id, whole.partitions.get(id)?.clone())))
            .collect(),
    };

    let mut known_directories = BTreeMap::new();
    for (broker, known) in &snapshot.known_directories {
        let kept: PartitionSet = partitions
            .iter()
            .copied()
            .filter(|id| known.contains(id))
            .collect();
        known_directories.insert(*broker, Arc::new(kept));
    }

    Snapshot {
        metadata: Arc::new(metadata),
        log_end_offsets: snapshot.log_end_offsets.for_partitions(&partitions),
        fresh_log_end_offsets: snapshot.fresh_log_end_offsets.for_partitions(&partitions),
        missing_records: snapshot.missing_records.for_partitions(&partitions),
        missing_records_unknown: snapshot.missing_records_unknown.clone(),
        records_in_per_sec: snapshot.records_in_per_sec.for_partitions(&partitions),
        bytes_in_per_sec: snapshot.bytes_in_per_sec.for_partitions(&partitions),
        transaction_log_bytes: snapshot.transaction_log_bytes.for_partitions(&partitions),
        reassigning: partitions
            .intersection(&snapshot.reassigning)
            .copied()
            .collect(),
        taken_at: snapshot.taken_at,
        taken_by: snapshot.taken_by,
        controller: snapshot.controller,
        reports: snapshot.reports.clone(),
        voters: snapshot.voters.clone(),
        metadata_age: snapshot.metadata_age,
        metadata_sources: snapshot.metadata_sources.clone(),
        metadata_scope: snapshot.metadata_scope.clone(),
        loads: snapshot.loads.clone(),
        cordoned: snapshot.cordoned.clone(),
        just_unfenced: snapshot.just_unfenced.clone(),
        throttled_topics: snapshot.throttled_topics.clone(),
        exhausted_throttles: snapshot.exhausted_throttles.clone(),
        stalled_followers: snapshot.stalled_followers.clone(),
        late_followers: snapshot.late_followers.clone(),
        stuck: snapshot.stuck.clone(),
        not_fetching: snapshot.not_fetching.clone(),
        known_directories,
        untested_releases: snapshot.untested_releases.clone(),
        constraints: snapshot.constraints.clone(),
        missing: snapshot.missing.clone(),
    }
}
