//! The guard: checks whether a plan may run, and checks each step again just before it is sent.
//!
//! On the path of a crash, the guard gets the plan from `plan.rs`, with the snapshot from which it
//! was made. Its ruling allows the plan, asks for a person's approval, or holds the plan back. Each
//! reason to hold a plan is an [`Objection`]. Next, the controller's `failover/decision.rs` turns
//! the ruling into a verdict.
//!
//! The guard does not call the code of `plan` or `votes`, and counts everything again from the
//! snapshot. A single bug there thus cannot both create a bad plan and let it pass.

mod context;
mod fetching;
mod missing_records;
mod moves;
mod steps;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::context::{
    GuardContext, blast_radius_objection, reported_unreachable, unreachable_brokers,
};
use self::missing_records::{LossRuling, PlanLoss, StepExcess};
use super::policy::{Mode, Policy};
use super::timing::REPLICATED_WITHIN;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::broker_status::Suspicion;
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{ClientTraffic, ReadScope};
use tanist_model::failover::plan::{Action, Origin, Plan, Precondition, Step};
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{Partition, PartitionSet};

/// How many different people must approve an action with the risk [`Risk::DataLoss`], such as the
/// election of a replica that is not in sync.
pub const DATA_LOSS_APPROVERS: u8 = 2;

type Objections = BTreeSet<Objection>;

/// Checks a whole plan before it is committed.
///
/// `finding` is the finding that the plan handles, and `None` for other plans, such as a failback.
/// The guard does not trust it, and counts the votes in `snapshot` again. It checks that:
///
/// - Tanist can act: it is not paused, reaches the controller, has fresh metadata and runs no
///   other plan,
/// - the reason for a failover or failback still holds, and not too many brokers are unreachable,
/// - no person has rejected such a plan for the broker,
/// - no request without a response could conflict with the plan,
/// - no partition gets a new leader while a member of its ISR cannot fetch,
/// - no silent leader is replaced before `act.replace_silent_after`,
/// - the new leaders do not lack too many records,
/// - each step matches the metadata, elects only replicas that may lead, and stays within the
///   limits for its size and for the replicas at risk.
///
/// Returns [`GuardRuling::Held`] with all objections, sorted and without duplicates. If there are
/// none, the mode and the plan's risk, origin and evidence decide between [`GuardRuling::Allowed`]
/// and [`GuardRuling::NeedsApproval`]. In mode `observe`, the ruling says what mode `auto` would
/// do, so `Allowed` alone does not mean that the plan runs.
///
/// The ruling is valid only for this snapshot. Call [`recheck`] and [`LossBudget::spend`] before
/// sending each step.
pub fn guard(
    plan: &Plan,
    finding: Option<&Finding>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> GuardRuling {
    let context = GuardContext { snapshot, policy };
    let mut objections = Objections::new();

    check_readiness(&context, &mut objections);
    check_metadata_source(&context, &mut objections);
    if let Some(incident) = snapshot.constraints.in_flight {
        objections.insert(Objection::PlanInFlight(incident));
    }

    check_open_requests(plan, &context, &mut objections);
    check_origin(plan, finding, &context, &mut objections);
    check_rejections(plan, &context, &mut objections);
    moves::check_moves(plan, &context, &mut objections);
    objections.extend(fetching::objection(&plan.steps, plan, &context));
    for step in &plan.steps {
        check_silent_leaders(step, plan, &context, &mut objections);
        check_partitions_are_read(step, snapshot, &mut objections);
        steps::check_broker_step(step, &context, &mut objections);
        steps::check_change_step(step, &context, &mut objections);
    }
    if plan.steps.is_empty() {
        objections.insert(Objection::ClusterStateChanged);
    }

    let mut loss = None;
    match missing_records::check_plan(plan, &context) {
        LossRuling::WithinLimit => {}
        LossRuling::LeftToPerson(followers) => loss = Some(followers),
        LossRuling::Held(objection) => objections.extend([objection]),
    }

    if objections.is_empty() {
        required_approval(plan, loss, &context)
    } else {
        GuardRuling::Held(objections.into_iter().collect())
    }
}

/// Checks one step just before it is sent. The running plan does not count as an objection to its
/// own steps.
///
/// Since the plan was checked, the broker may have returned, another one may have failed, or an
/// operator may have paused Tanist. So each step is checked against a new snapshot (invariant 3),
/// and an objection stops the plan (invariant 9). The metadata in that snapshot can still be some
/// seconds old, so `step_sender.rs` reads the step's partitions from Kafka once more.
pub fn recheck(step: &Step, plan: &Plan, snapshot: &Snapshot, policy: &Policy) -> Vec<Objection> {
    let context = GuardContext { snapshot, policy };
    let mut objections = Objections::new();

    check_readiness(&context, &mut objections);
    if let Origin::Finding { .. } = plan.origin {
        check_blast_radius(&context, &mut objections);
    }
    for (broker, _) in plan.failed_brokers() {
        check_maintenance(broker, &context, &mut objections);
    }
    for expected in &step.preconditions {
        check_precondition(expected, &context, &mut objections);
    }

    check_silent_leaders(step, plan, &context, &mut objections);
    moves::recheck_moves(step, &context, &mut objections);
    objections.extend(fetching::objection(
        std::slice::from_ref(step),
        plan,
        &context,
    ));
    check_partitions_are_read(step, snapshot, &mut objections);
    steps::check_broker_step(step, &context, &mut objections);
    steps::check_change_step(step, &context, &mut objections);
    objections.into_iter().collect()
}

/// Counts how much of the limit for deleted records the steps of a running plan have used.
///
/// Each partition may lose a few records in an election. Only the records beyond that, the excess,
/// use up the limit. `guard/missing_records.rs` explains the rule.
#[derive(Debug)]
pub struct LossBudget {
    /// The obstacle that a person was shown before approving the plan, if there was one.
    approved: Option<ElectionObstacle>,
    /// The excess records of each step that has passed the check, by step number. A step is checked
    /// again if the plan's time to send it has run out, and must not count twice.
    excess_by_step: BTreeMap<u16, StepExcess>,
}

impl LossBudget {
    /// Returns the budget of a plan that has not sent a step yet. `approved` is the obstacle that a
    /// person was shown before approving the plan, such as followers that lack records.
    pub fn new(approved: Option<&BlockingFollowers>) -> Self {
        Self {
            approved: approved.map(|followers| followers.cause),
            excess_by_step: BTreeMap::new(),
        }
    }

    /// Checks the records that the step's elections would delete, together with those of earlier
    /// steps and plans. Returns an objection if the step must not be sent. Otherwise, the step's
    /// excess records count as used.
    pub fn spend(
        &mut self,
        step: &Step,
        plan: &Plan,
        snapshot: &Snapshot,
        policy: &Policy,
    ) -> Option<Objection> {
        self.excess_by_step.remove(&step.number);
        let mut loss = PlanLoss::of(plan, Some(step), &GuardContext { snapshot, policy });
        for earlier in self.excess_by_step.values() {
            loss.add_earlier_step(*earlier);
        }

        let excess = loss.excess();
        let objection = loss.objection(plan, self.approved);
        if objection.is_none() {
            self.excess_by_step.insert(step.number, excess);
        }
        objection
    }

    /// Returns whether a person has approved the plan after seeing how many records it would
    /// delete. Such an approval lifts the limit for deleted records.
    pub fn is_loss_approved(&self) -> bool {
        self.approved == Some(ElectionObstacle::MissingRecords)
    }

    /// Returns how many records the steps that have passed the check would delete beyond the limits
    /// of their partitions.
    pub fn used(&self) -> u64 {
        self.excess_by_step
            .values()
            .fold(0, |sum, step| sum.saturating_add(step.records))
    }
}

/// Returns an objection if too many brokers are unreachable.
///
/// Unlike in the guard's own check, the reports of nodes that abstain from voting count here. If
/// most brokers are down, all nodes distrust their own view and abstain. Tanist must then still be
/// able to say why it does not act.
pub fn too_many_unreachable(snapshot: &Snapshot, policy: &Policy) -> Option<Objection> {
    let context = GuardContext { snapshot, policy };
    blast_radius_objection(&reported_unreachable(&context), &context)
}

/// Returns the ruling for a plan to which the guard has no objection: it is allowed, or it needs
/// approvals. `loss` is a loss of records that a person must accept.
fn required_approval(
    plan: &Plan,
    loss: Option<BlockingFollowers>,
    context: &GuardContext<'_>,
) -> GuardRuling {
    let policy = context.policy;
    let risk = plan
        .steps
        .iter()
        .map(|step| step.action.risk())
        .fold(plan.risk, Risk::max);

    let blocking_followers = loss.or_else(|| fetching::left_to_person(plan, context));
    let approvals_min = u8::from(blocking_followers.is_some());

    match approvals_needed(plan, risk, context).max(approvals_min) {
        0 => GuardRuling::Allowed,
        approvals_needed => GuardRuling::NeedsApproval {
            risk,
            approvals_needed,
            expires_in: policy.act.approval_expires,
            blocking_followers,
        },
    }
}

/// Returns how many people must approve a plan to which the guard has no objection.
fn approvals_needed(plan: &Plan, risk: Risk, context: &GuardContext<'_>) -> u8 {
    match plan.origin {
        // People approve a change as a whole, before its first step.
        Origin::Change { .. } => return 0,
        // This plan only cancels a removal of replicas. Kafka would delete them before a person
        // could approve it.
        Origin::UnwantedRemoval { .. } => return 0,
        _ => {}
    }
    if risk == Risk::DataLoss {
        return DATA_LOSS_APPROVERS;
    }

    let policy = context.policy;
    // Mode `observe` records what mode `auto` would do, so it gets the same ruling.
    let acts_alone = matches!(policy.mode, Mode::Observe | Mode::Auto);
    let second_person = policy.approval.second_person;
    if !acts_alone || (second_person && matches!(plan.origin, Origin::Isolation { .. })) {
        return 1;
    }

    if let Some(broker) = plan.isolated_broker()
        && is_safe_to_isolate(broker, context)
    {
        return 0;
    }

    let needs_person = !matches!(risk, Risk::None | Risk::Reversible)
        || is_doubtful(plan, context)
        || (second_person && matches!(plan.origin, Origin::Undo { .. }));
    u8::from(needs_person)
}

/// Returns how many records the plan's elections would delete at least, if that is known to exceed
/// the limit for deleted records. Returns `None` if the loss is within the limit or unknown.
pub fn loss_beyond_limit(plan: &Plan, snapshot: &Snapshot, policy: &Policy) -> Option<u64> {
    match PlanLoss::of(plan, None, &GuardContext { snapshot, policy }).objection(plan, None)? {
        Objection::WouldStallOrTruncate(followers) => followers.records,
        _ => None,
    }
}

/// Returns whether Tanist may isolate a hung broker without a person's approval. An isolation runs
/// the operator's program, which can kill the broker's process.
///
/// Kafka must agree that the broker hangs, because Tanist's own network can be the reason for the
/// broker's silence. So for all of `isolate.after`, the broker must have fetched no metadata record
/// and joined no ISR, and it must be in no ISR now.
///
/// Killing the broker must also do no further harm:
///
/// - If it still leads, it may have the only complete replica of a partition, and records that are
///   not on its disk yet.
/// - If another broker has failed too, the cause may be the network or a shared storage. Tanist
///   would then kill one broker after the other.
/// - If it is also a Kafka controller, the controllers may need it for their majority.
fn is_safe_to_isolate(broker: BrokerId, context: &GuardContext<'_>) -> bool {
    let Snapshot {
        constraints,
        loads,
        metadata,
        ..
    } = context.snapshot;
    let Some(limits) = &constraints.isolation else {
        return false;
    };

    let is_replaced = loads
        .get(&broker)
        .is_none_or(|load| load.partitions_led == 0 && load.shared_isrs == 0);
    let mut partitions = metadata.partitions.values();
    let mut others = metadata.brokers.keys().filter(|other| **other != broker);

    is_replaced
        && context.has_stalled_for(broker, limits.after)
        && !partitions.any(|partition| may_be_last_replica(broker, partition))
        && !others.any(|other| shows_any_failure(*other, context))
        && limits.dispensable.contains(&broker)
}

fn may_be_last_replica(broker: BrokerId, partition: &Partition) -> bool {
    // Without ELR, Kafka keeps the last member in the ISR of a partition that has no leader.
    partition.elr.contains(&broker) || partition.isr.iter().eq([&broker])
}

fn shows_any_failure(broker: BrokerId, context: &GuardContext<'_>) -> bool {
    let snapshot = context.snapshot;
    let has_replicas = snapshot
        .loads
        .get(&broker)
        .is_some_and(|load| load.replicas > 0);
    let is_down = has_replicas
        && (!snapshot.metadata.is_active(broker)
            || context.reachable_votes(broker) < context.votes_needed());

    is_down || context.is_lagging(broker) || context.gray_votes(broker, |_| true) > 0
}

/// Returns whether a person must decide about a plan, also in mode `auto`.
fn is_doubtful(plan: &Plan, context: &GuardContext<'_>) -> bool {
    match plan.origin {
        Origin::Finding { .. } => plan.failed_brokers().any(|(broker, kind)| {
            if kind.is_gray() {
                is_gray_failover_doubtful(kind, broker, context)
            } else {
                // A broker that does not lag in the metadata log still reaches the controllers, so
                // Kafka would keep it as leader. Replacing it with a suspected broker, whose
                // earlier failure may not be repaired, is then a risk. If followers still cannot
                // fetch from that broker, the ISR shrinks to it, and the old leader cannot take
                // over again.
                !context.is_lagging(broker)
                    && moves::elected_suspects(plan, context).next().is_some()
            }
        }),
        Origin::Failback { broker, .. } => is_canary_doubtful(plan, broker, context),
        Origin::Undo { .. }
        | Origin::UnwantedRemoval { .. }
        | Origin::Isolation { .. }
        | Origin::Change { .. } => false,
    }
}

/// Returns whether a person must decide about the failover of a broker with a gray failure, because
/// the diagnosis may be wrong or the failover may not help.
///
/// Such a broker still works in part, so a wrong failover takes away something that clients use.
/// There are three reasons for doubt:
///
/// - No majority of the nodes is certain of the failure.
/// - Another broker has failed too. Healthy brokers then have to catch up, and look slow.
/// - The broker is a slow follower again, soon after its last failover for that reason. Each
///   removal from the ISRs would pause writes.
///
/// These doubts no longer count when writes have stood still for half of `replica.lag.time.max.ms`,
/// because Kafka is then about to shrink the ISRs.
fn is_gray_failover_doubtful(
    kind: FindingKind,
    broker: BrokerId,
    context: &GuardContext<'_>,
) -> bool {
    let snapshot = context.snapshot;
    let is_certain = context.gray_votes(broker, |seen| seen.kind == kind && seen.is_certain)
        >= context.votes_needed();

    let cool_down = snapshot
        .constraints
        .brokers
        .get(&broker)
        .and_then(|status| status.cool_down);
    let is_slow_again = kind == FindingKind::SlowFollower
        && snapshot
            .outage(broker)
            .is_none_or(|outage| !outage.has_had_plan())
        && cool_down.is_some_and(|cool_down| {
            cool_down.cause == kind && snapshot.taken_at < cool_down.until
        });

    let is_overdue = context.gray_votes(broker, |seen| seen.kind == kind && seen.is_overdue)
        >= context.votes_needed();
    let doubts_cause = !is_certain || is_slow_again || has_other_failure(kind, broker, context);

    doubts_cause && !is_overdue
}

/// Returns whether writes also wait for a failed broker other than `broker`.
///
/// A failed broker does not count if it leads nothing and holds up no ISR, as after its failover.
/// Brokers of one rack that all have the gray failure `kind` count as one failure, unless they are
/// more than `guard.blast_radius` allows.
fn has_other_failure(kind: FindingKind, broker: BrokerId, context: &GuardContext<'_>) -> bool {
    let unreachable = unreachable_brokers(context);
    let mut same_failure = BTreeSet::from([broker]);

    for (other, load) in &context.snapshot.loads {
        if *other == broker {
            continue;
        }
        let holds_back_writes =
            load.partitions_led > 0 || (load.shared_isrs > 0 && context.is_lagging(*other));
        if !holds_back_writes {
            continue;
        }

        if context.gray_votes(*other, |seen| seen.kind == kind) >= context.votes_needed() {
            same_failure.insert(*other);
        } else if unreachable.contains(other)
            || context.gray_votes(*other, |_| true) >= context.votes_needed()
        {
            return true;
        }
    }

    let has_rack = context
        .snapshot
        .metadata
        .brokers
        .get(&broker)
        .is_some_and(|known| known.rack.is_some());
    same_failure.len() > 1
        && (!has_rack || blast_radius_objection(&same_failure, context).is_some())
}

/// Returns whether a person must approve a failback that gives a canary partition to a suspected
/// broker: one from which followers could not fetch, and which may not be repaired.
///
/// An approval is needed in two cases. If no client writes to the canary partition, it cannot show
/// that followers fetch again. And if producers used `acks=1` during the failure, a canary
/// partition that fails costs their records, and not only a pause.
fn is_canary_doubtful(plan: &Plan, broker: BrokerId, context: &GuardContext<'_>) -> bool {
    let snapshot = context.snapshot;
    let mut first_moves = plan
        .steps
        .iter()
        .take(1)
        .flat_map(|step| step.action.moves());
    let Some(canary) =
        first_moves.find(|moved| moved.new_leader == broker && moved.leader != Some(broker))
    else {
        return false;
    };

    let is_written = canary.partitions.iter().all(|id| {
        canary
            .leader
            .and_then(|leader| snapshot.records_in_per_sec.get(&id, leader))
            .is_some()
    });
    context
        .suspicions(broker)
        .any(|suspicion| suspicion != Suspicion::FollowersCutOff || !is_written)
}

fn check_readiness(context: &GuardContext<'_>, objections: &mut Objections) {
    let snapshot = context.snapshot;
    if snapshot.constraints.paused {
        objections.insert(Objection::Paused);
    }

    let own = snapshot.reports.get(&snapshot.taken_by);
    if !own.is_some_and(|received| received.report.reaches_controller) {
        objections.insert(Objection::ControllerUnreachable);
    }

    let age = snapshot.metadata_age;
    let limit = context.policy.limits.metadata_age_max;
    if age > limit {
        objections.insert(Objection::StaleSnapshot { age, limit });
    }
}

/// Objects to a failover that replaces a leader which is only silent, before Kafka has had the time
/// to do so. That leader may still acknowledge records that the election would delete.
fn check_silent_leaders(
    step: &Step,
    plan: &Plan,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    for (broker, _) in plan.failed_brokers() {
        let mut moves = step.action.moves().iter();
        let is_replaced =
            moves.any(|moved| moved.leader == Some(broker) && moved.new_leader != broker);
        if is_replaced && context.keeps_leadership(broker) {
            objections.insert(Objection::MissingRecordsUnknown(broker));
        }
    }
}

/// Objects to a step that affects partitions which the newest reading of the metadata did not
/// cover.
///
/// In a large cluster, a reading covers only some partitions. The leaders and ISRs of the others
/// can be a minute old, and the guard's checks of the metadata's age and sources say nothing about
/// them.
fn check_partitions_are_read(step: &Step, snapshot: &Snapshot, objections: &mut Objections) {
    let scope = &snapshot.metadata_scope;
    let are_read = match &step.action {
        Action::RemoveFromIsr { moves, .. }
        | Action::ReorderAndElect { moves }
        | Action::ElectPreferred { moves } => moves.iter().all(|moved| {
            moved
                .partitions
                .iter()
                .all(|id| scope.covers(&id, &moved.old_replicas))
        }),
        Action::Unregister { broker } | Action::Isolate { broker } => scope.covers_broker(*broker),
        Action::Change(change) => {
            let is_about_replicas =
                !change.moved_partitions().is_empty() || !change.recoveries().is_empty();
            !is_about_replicas || *scope == ReadScope::Cluster
        }
    };

    if !are_read {
        objections.insert(Objection::PartitionsNotRead);
    }
}

/// Objects to metadata from a single broker, unless no other broker could be asked.
///
/// A broker that is cut off from the controllers still responds, but with old leaders and ISRs. The
/// age of the reading does not show this, so Tanist reads from two brokers (decision 12). If only
/// one broker is reachable, waiting for a second would hold every plan.
fn check_metadata_source(context: &GuardContext<'_>, objections: &mut Objections) {
    let sources = &context.snapshot.metadata_sources;
    let Some(&source) = sources.first() else {
        return;
    };
    if sources.len() > 1 {
        return;
    }

    let mut brokers = context.snapshot.metadata.brokers.keys().copied();
    let could_ask_another = brokers.any(|broker| {
        broker != source && context.reachable_votes(broker) >= context.votes_needed()
    });
    if could_ask_another {
        objections.insert(Objection::SingleMetadataSource(source));
    }
}

/// Objects to a plan that conflicts with an open request: a failover's reassignment request that
/// got no response, and that a broker may still pass on to the controller.
///
/// If that request arrives late, it sets the replicas that its partitions had when it was sent. It
/// would undo a failback, and turn a reassignment into a loss of replicas. If the failed broker is
/// unregistered by then, that broker loses its replicas of all these partitions.
///
/// So a conflicting plan waits until no broker can hold the request any more, for 30 minutes at
/// most (decision 5). Elections and cancels that respond to a failure do not wait.
fn check_open_requests(plan: &Plan, context: &GuardContext<'_>, objections: &mut Objections) {
    for status in context.snapshot.constraints.brokers.values() {
        for request in &status.open_requests {
            if conflicts_with(plan, &request.partitions, context) {
                let OpenRequest {
                    partitions,
                    held_by,
                } = request.clone();
                objections.insert(Objection::OpenRequest {
                    partitions,
                    held_by,
                });
            }
        }
    }
}

/// Returns whether a plan must wait for a failover request that got no response and may still reach
/// Kafka. `open` are the partitions that this request names.
fn conflicts_with(plan: &Plan, open: &PartitionSet, context: &GuardContext<'_>) -> bool {
    plan.steps.iter().any(|step| match &step.action {
        Action::Unregister { broker } => open
            .iter()
            .filter_map(|id| context.snapshot.metadata.partitions.get(&id))
            .any(|partition| partition.replicas.contains(broker)),
        Action::Change(ChangeStep::Reassign { partitions }) => partitions
            .iter()
            .any(|change| open.contains(&change.partition)),
        action if plan.origin.can_wait() => action
            .moves()
            .iter()
            .flat_map(|moved| moved.partitions.iter())
            .any(|id| open.contains(&id)),
        _ => false,
    })
}

fn check_origin(
    plan: &Plan,
    finding: Option<&Finding>,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    match &plan.origin {
        Origin::Finding { kind, broker } => {
            if finding.is_none_or(|finding| finding.kind != *kind || finding.broker != *broker) {
                objections.insert(Objection::ClusterStateChanged);
            }
            check_blast_radius(context, objections);
            for (broker, kind) in plan.failed_brokers() {
                check_failure(plan, broker, kind, context, objections);
            }
        }
        Origin::Failback { broker, .. } => {
            check_precondition(&Precondition::Reachable(*broker), context, objections);
            check_blast_radius(context, objections);
            check_maintenance(*broker, context, objections);
        }
        // A person has asked for these plans, and can see the cluster. So there is no failure to
        // confirm, and only the other checks can hold such a plan.
        Origin::Undo { .. } | Origin::Isolation { .. } | Origin::Change { .. } => {}
        // This plan cancels a removal of replicas that an earlier failover has caused. It is needed
        // whatever state the brokers are in.
        Origin::UnwantedRemoval { .. } => {}
    }
}

/// Objects to a failover, failback or isolation of a broker if a person has rejected one for that
/// broker.
///
/// The person has decided about the broker, and not about one list of partitions. So the rejection
/// also holds for a plan that differs, for example because a topic was deleted since.
fn check_rejections(plan: &Plan, context: &GuardContext<'_>, objections: &mut Objections) {
    for (broker, purpose) in plan.purposes() {
        if context.snapshot.is_rejected(broker, purpose) {
            objections.insert(Objection::Rejected(broker, purpose));
        }
    }
}

fn check_failure(
    plan: &Plan,
    broker: BrokerId,
    kind: FindingKind,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    check_maintenance(broker, context, objections);
    if kind.is_gray() {
        let still_failing = Precondition::StillFailing(broker, kind);
        check_precondition(&still_failing, context, objections);
        return;
    }

    check_precondition(&Precondition::StillUnreachable(broker), context, objections);

    // If the broker's partitions still gain records, some clients reach it, and a failover would
    // interrupt them. Seeing that takes two readings of the log end offsets. Tanist skips the check
    // if the broker is probably dead: it lags in the metadata log, or it refuses connections and
    // the cause is not known yet. If it is alive after all, it is back in the ISRs within 2 s
    // (decision 4).
    let refused_and_unclassified =
        kind == FindingKind::LeaderUnreachable && context.mostly_refused(broker);
    let seems_dead = kind != FindingKind::ClientListenerUnreachable
        && context.is_unreachable_and_lagging(broker);
    if context.needs_second_sign(broker) {
        check_second_sign(broker, seems_dead, context, objections);
    } else if !refused_and_unclassified && !seems_dead {
        check_client_traffic(plan, broker, context, objections);
    }
}

/// Objects to the failover of a broker whose only sign of failure is that connections to it are
/// accepted and then closed.
///
/// A proxy closes connections in this way if its broker is dead or has a new address. But so does a
/// broker at its connection limit, which still serves the clients that are connected. So a second
/// sign is needed: the broker lags in the metadata log, or its busy partitions have stopped
/// growing.
fn check_second_sign(
    broker: BrokerId,
    seems_dead: bool,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    let has_second_sign = match context.client_traffic(broker) {
        ClientTraffic::Stopped => true,
        ClientTraffic::Unknown | ClientTraffic::None => seems_dead,
        // The broker's partitions grew in the last readings. So if it lags in the metadata log, it
        // may only be pausing. It counts as having died since these readings once Kafka has seen no
        // sign of it for a second.
        ClientTraffic::Active(active_partitions) => {
            let has_died = seems_dead && context.has_stalled_for(broker, REPLICATED_WITHIN);
            if !has_died {
                objections.insert(Objection::ClientTraffic { active_partitions });
            }
            has_died
        }
    };

    if !has_second_sign {
        objections.insert(Objection::OnlyClosedConnections(broker));
    }
}

/// Objects if too many brokers, or brokers in several racks, are unreachable at once.
///
/// The nodes cannot tell such an outage from a fault in their own network. In that case, Tanist
/// would take healthy brokers out of the ISRs, so it does not act (invariant 5). If the brokers are
/// really dead, Kafka fences them itself, and clients wait as long as they would without Tanist.
fn check_blast_radius(context: &GuardContext<'_>, objections: &mut Objections) {
    let unreachable = unreachable_brokers(context);
    objections.extend(blast_radius_objection(&unreachable, context));
}

fn check_maintenance(broker: BrokerId, context: &GuardContext<'_>, objections: &mut Objections) {
    if context.snapshot.constraints.maintenance.contains(&broker) {
        objections.insert(Objection::Maintenance(broker));
    }
}

/// Objects to each of these brokers that is unregistered or cordoned (KIP-1066). Kafka refuses a
/// list of replicas that names such a broker.
fn check_named_brokers<'a>(
    brokers: impl IntoIterator<Item = &'a BrokerId>,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    for broker in brokers {
        if !context.is_registered(*broker) {
            objections.insert(Objection::NamesUnregistered(*broker));
        }
        if context.snapshot.cordoned.contains(broker) {
            objections.insert(Objection::NamesCordoned(*broker));
        }
    }
}

/// Adds an objection that names these partitions, unless there are none.
fn object_to(
    partitions: Vec<PartitionId>,
    objection: fn(PartitionSet) -> Objection,
    objections: &mut Objections,
) {
    if !partitions.is_empty() {
        objections.insert(objection(partitions.into_iter().collect()));
    }
}

/// Objects to the failover of an unreachable broker if clients still write to it, or if Tanist does
/// not know that yet.
fn check_client_traffic(
    plan: &Plan,
    broker: BrokerId,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    // The nodes measure client traffic only in users' topics. So a plan that moves only partitions
    // of internal topics does not wait for that measurement.
    let left_to_kafka = plan
        .next_leaders
        .iter()
        .filter(|choice| choice.candidate(broker).is_some())
        .flat_map(|choice| choice.partitions.iter());
    let takes_user_partitions = plan
        .moves()
        .filter(|moved| moved.leader == Some(broker))
        .flat_map(|moved| moved.partitions.iter())
        .chain(left_to_kafka)
        .any(|id| !context.snapshot.metadata.is_internal(&id));

    match context.client_traffic(broker) {
        ClientTraffic::Active(active_partitions) => {
            objections.insert(Objection::ClientTraffic { active_partitions });
        }
        ClientTraffic::Unknown if takes_user_partitions => {
            objections.insert(Objection::ClientTrafficUnknown);
        }
        ClientTraffic::Unknown | ClientTraffic::None | ClientTraffic::Stopped => {}
    }
}

/// Checks a precondition about a broker. The module `moves` checks the preconditions about
/// partitions.
fn check_precondition(
    expected: &Precondition,
    context: &GuardContext<'_>,
    objections: &mut Objections,
) {
    match expected {
        Precondition::StillUnreachable(broker) => {
            let votes = context.unreachable_votes(*broker);
            let needed = context.votes_needed();
            if votes < needed {
                objections.insert(Objection::NoMajority { votes, needed });
            }
        }
        Precondition::StillFailing(broker, kind) => {
            let votes = context.gray_votes(*broker, |seen| seen.kind == *kind);
            let needed = context.votes_needed();
            if votes < needed {
                objections.insert(Objection::NoMajority { votes, needed });
            }
        }
        Precondition::Reachable(broker) => {
            // A failback is never urgent, so it also waits while the broker lags in the metadata
            // log.
            if context.reachable_votes(*broker) < context.votes_needed()
                || context.is_lagging(*broker)
            {
                objections.insert(Objection::ClusterStateChanged);
            }
        }
        Precondition::MovesStillValid
        | Precondition::EnoughInSync
        | Precondition::NotReassigning => {}
    }
}
