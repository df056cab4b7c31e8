//! Carries out requested changes, one after the other.
//!
//! Each step of a change becomes a short plan, which takes the same path as a failover. While Kafka
//! moves data, no plan runs, so a failover never waits. If a broker fails, the reassignments that
//! stand in the way of its failover are cancelled, and no new ones begin for a while.
//!
//! Only one change moves partitions at a time, and the others wait in a queue. Demotions, changes of
//! settings, new topics and recoveries do not wait in that queue, and run between its steps.

use std::collections::BTreeSet;
use std::time::Duration;

use super::effects::{measure_after, measure_before};
use super::elections::{after_isr, without_lagging_leaders};
use super::goal::{final_status, other_leaders, shows_last_step};
use super::next_part::NextPart;
use super::promotions::{newly_demoted, promotion_stop};
use super::stop::{
    StopReassignments, cleanup, failed_ago, failed_brokers, just_failed, next_part_of_stop,
};
use super::{demotions, removals};
use crate::context::{LlmReview, StepContext};
use crate::failover::decision::{
    DecisionContext, Proposal, act_verdict, record_waiting, single_step,
};
use crate::failover::review::{PlanContext, awaited_outcome, request_review_once};
use crate::records::IncidentRef;
use crate::state::State;
use tanist_change_planner::{
    NextStep, Progress, ThrottleWatch, adjust_throttle, basis_holds, moved_partitions, next_step,
    recovery_stop, start_refusal,
};
use tanist_failover::plan::{LeaderMoves, plan_digest, plan_leader_moves};
use tanist_failover::policy::Mode;
use tanist_model::answer::change::{ChangeWait, WAIT_AFTER_FAILURE};
use tanist_model::audit::change::{Change, ChangeRecord, ChangeStatus};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, ChangeId, TopicId};
use tanist_model::change::plan::{ChangePlan, ChangeStage, ChangeStep, ReplicaChange};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::observation::ReadScope;
use tanist_model::failover::outcome::StepRefusal;
use tanist_model::failover::plan::{LeaderChoice, Origin, Plan};
use tanist_model::failover::review::{HoldReason, ProceedReason, ReviewOutcome};
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::settings::topic::MIN_ISR;
use tanist_observe::readings::Readings;
use tanist_review::change_checked_as;

/// How long a change waits for a failed broker that should get replicas, before the change ends.
/// Most restarts take less.
const WAIT_FOR_BROKER: Duration = Duration::from_mins(10);

/// How long the check of a change against the house rules stays valid, and with it an approval that
/// followed the check. Rules can depend on the time of day, and people can change them.
const RULE_CHECK_LASTS: Duration = Duration::from_mins(10);

/// Continues the changes that run, and ends those that too few people approved in time.
/// Returns a change that it has ended because it needs a new plan.
pub(crate) fn run_changes(round: &mut DecisionContext<'_, '_>) -> Option<ChangeId> {
    let state = round.step.state;
    let snapshot = round.snapshot;
    for (id, change) in &state.changes {
        let ChangeStatus::AwaitingApproval { expires_at, .. } = change.status else {
            continue;
        };
        if snapshot.taken_at >= expires_at || demotions::is_work_over(change, round) {
            round.records.write_status(*id, ChangeStatus::Expired);
        } else {
            review_first_step(round, *id, change);
        }
    }

    measure_after(round);
    if stop_outdated_recovery(round) {
        return None;
    }

    let may_act = !snapshot.constraints.paused && round.step.options.policy.mode != Mode::Observe;
    if !may_act || !state.intents.is_empty() || round.predates_last_plan() {
        return None;
    }
    if remove_left_rates(round) == NextRequest::Sent {
        return None;
    }

    // Wait for metadata of the whole cluster, because the next step and the end of a change can
    // depend on any partition.
    if snapshot.metadata_scope != ReadScope::Cluster {
        return None;
    }

    let others = state
        .changes
        .iter()
        .filter(|(_, change)| change.is_active() && !change.plan.is_queued())
        .map(|(id, change)| (*id, change));
    for (id, change) in others.chain(state.queue().into_iter().take(1)) {
        if is_backing_off(round, id)
            || wait_for_topic(state, round.step.observations.tracker.readings(), change).is_some()
            || promotion_stop(change, snapshot).is_some()
        {
            continue;
        }

        if needs_new_plan(change, state, snapshot) {
            let why = ChangeRefusal::ClusterChanged;
            round
                .records
                .write_status(id, ChangeStatus::OutOfDate { why });
            return Some(id);
        }
        match continue_change(round, id, change) {
            NextRequest::Sent => break,
            NextRequest::NeedsNewPlan => return Some(id),
            NextRequest::Waits => {}
        }
    }

    None
}

/// Returns what a change waits for before it begins, if its topic is being changed in another way.
///
/// Kafka accepts new partitions only with as many replicas as the existing ones. If more partitions
/// and a new replication factor are both approved, the replication factor therefore changes first.
/// The other order would need a new plan with more reassignments, and so a new approval.
pub(crate) fn wait_for_topic(
    state: &State,
    readings: &Readings,
    change: &Change,
) -> Option<ChangeWait> {
    if change.has_begun() {
        return None;
    }

    let earlier = state.changes.iter().find(|(_, other)| {
        let is_underway = other.has_begun() && !other.has_ended();
        match (change.plan.partition_total(), other.plan.partition_total()) {
            (Some((topic, _)), None) => {
                (is_underway || other.is_active()) && changes_factor(&other.plan, topic)
            }
            (None, Some((topic, _))) => {
                is_underway && other.is_active() && changes_factor(&change.plan, topic)
            }
            (Some(_), Some(_)) | (None, None) => false,
        }
    });
    if let Some((id, _)) = earlier {
        return Some(ChangeWait::OtherChange(*id));
    }

    // Add no partitions while the topic is being reassigned. Kafka then counts both the old and the
    // new replicas, and expects that many for a new partition.
    let (topic, _) = change.plan.partition_total()?;
    let moving = readings.moving_partitions();
    readings
        .metadata()?
        .partitions_of(topic)
        .any(|(id, partition)| partition.reassigning || moving.contains(&id))
        .then_some(ChangeWait::Reassignment)
}

fn changes_factor(plan: &ChangePlan, topic: TopicId) -> bool {
    plan.replica_changes()
        .any(|moved| moved.partition.topic == topic && moved.from.len() != moved.to.len())
}

/// Returns whether a change is about to begin with a plan that no longer fits the cluster.
fn needs_new_plan(change: &Change, state: &State, snapshot: &Snapshot) -> bool {
    if change.has_begun() {
        return false;
    }

    let fits_partitions = basis_holds(
        &change.plan,
        &snapshot.metadata,
        &state.past_changes(),
        &state.queued_plans(),
    );
    if fits_partitions && !overrules_a_demotion(change, snapshot) {
        return false;
    }

    // Keep the plan if its reassignments are already running. The change may have started them
    // itself, if Kafka's response to the first step was lost.
    !matches!(first_step(change, snapshot), NextStep::Reassigning { .. })
}

fn first_step(change: &Change, snapshot: &Snapshot) -> NextStep {
    let so_far = Progress::default();
    next_step(
        &change.plan,
        &so_far,
        &snapshot.metadata,
        &snapshot.reassigning,
    )
}

/// Returns whether a change would give leadership to a broker that was demoted after it was planned.
///
/// A broker can be demoted while a change waits for its approval or for a follower, or while the
/// change is paused. A demotion or a promotion needs no new plan in that case: it is about its own
/// brokers, and its steps keep the leadership away from the others.
fn overrules_a_demotion(change: &Change, snapshot: &Snapshot) -> bool {
    if change.plan.request.demotes_or_promotes() {
        return false;
    }

    let newly_demoted = newly_demoted(change, snapshot);
    moved_partitions(&change.plan)
        .filter(|moved| snapshot.metadata.partitions.contains_key(&moved.partition))
        .filter_map(|moved| moved.to.first())
        .any(|leader| newly_demoted.contains(leader))
}

/// Ends a recovery if its partitions have changed since the approval, or if Kafka has elected
/// another replica than the planned one. Returns whether it has ended one.
///
/// An election can take effect after its recovery was paused or has ended, for example because the
/// best replica has failed. So the recovery that has begun last is watched until it is done.
fn stop_outdated_recovery(round: &mut DecisionContext<'_, '_>) -> bool {
    let state = round.step.state;
    let recoveries = state
        .changes
        .iter()
        .filter(|(_, change)| change.plan.request.is_recovery());
    let begun_last = recoveries
        .clone()
        .filter_map(|(id, change)| Some((change.began.as_ref()?.0, *id)))
        .max()
        .map(|(_, id)| id);

    for (id, change) in recoveries {
        let is_running = change.status == ChangeStatus::Running;
        let is_settled =
            change.status == ChangeStatus::Done || change.status.has_elected_other_replica();
        let is_watched = is_running || (begun_last == Some(*id) && !is_settled);
        if !is_watched || state.has_intent(id.0) {
            continue;
        }

        let readings = round.step.observations.tracker.readings();
        let Some(why) = recovery_stop(&change.plan, steps_finished(change), readings) else {
            continue;
        };
        let status = ChangeStatus::OutOfDate { why };
        if is_running || status.has_elected_other_replica() {
            round.records.write_status(*id, status);
            return true;
        }
    }

    false
}

fn is_backing_off(round: &DecisionContext<'_, '_>, id: ChangeId) -> bool {
    round
        .memories
        .get(&id.0)
        .is_some_and(|memory| memory.is_backing_off(round.step.now.at))
}

/// Removes the throttle rates that a change could not remove because their brokers were down, once
/// those brokers are back.
fn remove_left_rates(round: &mut DecisionContext<'_, '_>) -> NextRequest {
    let state = round.step.state;
    // Wait while any change still has its throttle set. The rates on the brokers may belong to that
    // change by now.
    if state.changes.values().any(|change| change.needs_cleanup) {
        return NextRequest::Waits;
    }

    for (id, change) in &state.changes {
        if change.rates_left_on.is_empty() {
            continue;
        }
        let Some(step) = cleanup(change, round) else {
            continue;
        };

        if step.is_not_empty()
            && !is_backing_off(round, *id)
            && send(round, *id, change, ChangeStage::Cleanup, step, Vec::new()) == NextRequest::Sent
        {
            return NextRequest::Sent;
        }
    }

    NextRequest::Waits
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextRequest {
    /// A request to Kafka was recorded. No other one may run at the same time.
    Sent,
    Waits,
    /// The change has ended without reaching its goal.
    NeedsNewPlan,
}

fn continue_change(
    round: &mut DecisionContext<'_, '_>,
    id: ChangeId,
    change: &Change,
) -> NextRequest {
    let impact = watch_reassignments(round, id, change);
    let stop = if impact.must_stop {
        StopReassignments::All
    } else if awaited_failovers(round.step, change).is_empty() {
        StopReassignments::None
    } else if would_reassignments_stall_failover(round) {
        StopReassignments::All
    } else {
        StopReassignments::OfFailedBrokers
    };

    let next = without_lagging_leaders(next_part(change, round, stop), id, change, round);
    let next = after_isr(next, id, change, round);
    // A throttle below the traffic keeps new replicas from catching up, and holds elections back.
    if matches!(next, NextPart::Reassigning | NextPart::Elect(..))
        && change.needs_cleanup
        && let Some(bytes_per_s) = impact.catch_up
        && let Some(step) = adjust_throttle(
            change,
            round.step.observations.tracker.readings(),
            bytes_per_s,
        )
    {
        let stage = ChangeStage::Throttle { bytes_per_s };
        return send(round, id, change, stage, step, Vec::new());
    }

    match next {
        NextPart::Send(stage @ ChangeStage::Step(_), ChangeStep::Reassign { partitions }) => {
            if impact.disturb_others {
                record_waiting(round, id.0, Inaction::ReplicasBehind);
            } else if demotions::awaited_by(change, round.step.state).is_none() {
                return reassign(round, id, change, stage, partitions);
            }
        }
        NextPart::Wait if impact.must_stop => record_waiting(round, id.0, Inaction::ReplicasBehind),
        NextPart::Send(stage, step) => return send(round, id, change, stage, step, Vec::new()),
        NextPart::Elect(stage, LeaderMoves { moves, choices, .. }) => {
            let step = ChangeStep::MoveLeaders { partitions: moves };
            return send(round, id, change, stage, step, choices);
        }
        // Whatever has held a step back is over, although no step has run since.
        NextPart::Reassigning if change.held.is_some() => {
            round.records.write_status(id, ChangeStatus::Running);
        }
        NextPart::Held(why) => record_waiting(round, id.0, why),
        NextPart::Reassigning | NextPart::Wait => {}
        NextPart::End => return end_change(round, id, change),
    }

    NextRequest::Waits
}

/// Records the result of a change that has no step left, once it is known.
fn end_change(round: &mut DecisionContext<'_, '_>, id: ChangeId, change: &Change) -> NextRequest {
    let Some(status) = final_status(change, round) else {
        return NextRequest::Waits;
    };

    let leaders = other_leaders(change, round.step.state, &round.snapshot.metadata);
    if leaders != change.other_leaders {
        round
            .records
            .write_change(id, ChangeRecord::OtherLeaders { leaders });
    }

    let next = if status.is_unfinished() {
        NextRequest::NeedsNewPlan
    } else {
        NextRequest::Waits
    };
    round.records.write_status(id, status);
    next
}

/// Returns the brokers whose recent failure makes a change wait. Only one plan runs at a time, so a
/// step of the change could delay their failover.
pub(super) fn awaited_failovers(context: &StepContext<'_>, change: &Change) -> BTreeSet<BrokerId> {
    // A recovery does not wait for failed brokers, because a failed broker is the very reason for
    // it.
    if change.plan.request.is_recovery() {
        return BTreeSet::new();
    }

    let mut failed = just_failed(context);
    // A demotion does not wait for the failure of its own brokers. It is a failover by hand, and as
    // urgent as Tanist's own.
    if let ChangeRequest::Demote { brokers, .. } = &change.plan.request {
        failed.retain(|broker| !brokers.contains(broker));
    }

    // Lowering `min.insync.replicas` can end the outage, and cannot stop any writes. So such a
    // change does not wait for a broker that Kafka has fenced and taken out of all ISRs, provided
    // that all partitions have a leader.
    if let Some(metadata) = context.metadata()
        && lowers_min_isr(&change.plan.request, metadata)
    {
        failed.retain(|broker| {
            metadata.is_active(*broker)
                || metadata
                    .partitions
                    .values()
                    .any(|partition| partition.leader.is_none() || partition.isr.contains(broker))
        });
    }

    failed
}

/// Returns whether the request lowers a topic's `min.insync.replicas`. An equal value counts too,
/// so that the result stays `true` after Kafka has applied the request, and the change can end.
fn lowers_min_isr(request: &ChangeRequest, metadata: &ClusterMetadata) -> bool {
    let ChangeRequest::Setting {
        topic,
        name,
        value: Some(value),
        ..
    } = request
    else {
        return false;
    };

    let present = metadata
        .topics
        .values()
        .find(|known| known.name == topic.text())
        .and_then(|known| known.min_isr);
    match (value.parse::<u16>(), present) {
        (Ok(requested), Some(present)) => name == MIN_ISR && requested <= present,
        _ => false,
    }
}

/// Returns whether all reassignments must stop for the sake of a failover. They must if they use up
/// a throttle that also applies to followers of the failed broker's partitions. Those followers
/// would stall for 30 s in their new leader epoch.
///
/// A broker that keeps failing is ignored, because the change would otherwise never end.
fn would_reassignments_stall_failover(round: &DecisionContext<'_, '_>) -> bool {
    let failed = failed_brokers(round.step.state)
        .filter(|broker| round.step.state.failure_count(*broker) <= 1)
        .filter(|broker| failed_ago(round.step, *broker) < WAIT_AFTER_FAILURE)
        .collect();

    round
        .step
        .observations
        .tracker
        .readings()
        .throttles_followers_beside(&failed)
}

/// Sends a batch without the partitions whose new brokers are down.
fn reassign(
    round: &mut DecisionContext<'_, '_>,
    id: ChangeId,
    change: &Change,
    stage: ChangeStage,
    partitions: Vec<ReplicaChange>,
) -> NextRequest {
    let metadata = &round.snapshot.metadata;
    let mut possible = Vec::new();
    let mut first_down = None;
    for moved in partitions {
        let down = moved.added().find(|broker| !metadata.is_active(*broker));
        if down.is_none() {
            possible.push(moved);
        } else if first_down.is_none() {
            first_down = down;
        }
    }

    if possible.is_empty()
        && let Some(broker) = first_down
    {
        wait_for_broker(round, id, broker);
        return NextRequest::Waits;
    }

    let step = ChangeStep::Reassign {
        partitions: possible,
    };
    send(round, id, change, stage, step, Vec::new())
}

/// Records that a change waits for a broker, or ends it if the broker has been down for too long.
fn wait_for_broker(round: &mut DecisionContext<'_, '_>, id: ChangeId, broker: BrokerId) {
    let has_failed = failed_brokers(round.step.state).any(|failed| failed == broker);
    if has_failed && failed_ago(round.step, broker) >= WAIT_FOR_BROKER {
        let why = ChangeRefusal::BrokerDown { broker };
        round
            .records
            .write_status(id, ChangeStatus::OutOfDate { why });
    } else {
        record_waiting(round, id.0, Inaction::BrokerDown(broker));
    }
}

fn next_part(
    change: &Change,
    round: &DecisionContext<'_, '_>,
    stop: StopReassignments,
) -> NextPart {
    if change.status != ChangeStatus::Running || stop != StopReassignments::None {
        let cancel = removals::cancel_unsafe(change, round);
        return match next_part_of_stop(change, round, stop) {
            NextPart::Wait => cancel.unwrap_or(NextPart::Wait),
            next => next,
        };
    }
    if !shows_last_step(change, round) {
        return NextPart::Wait;
    }
    if change.plan.request.demoted().is_some() {
        return demotions::next_part(change, round);
    }
    if let Some(cancel) = removals::cancel_unsafe(change, round) {
        return cancel;
    }

    let snapshot = round.snapshot;
    let so_far = Progress {
        steps_done: steps_finished(change),
        added_first: change.added_first.clone(),
        demoted: unwanted_leaders(change, snapshot),
    };
    let next = next_step(
        &change.plan,
        &so_far,
        &snapshot.metadata,
        &snapshot.reassigning,
    );

    // Remove the throttle as soon as the last reassignment has ended. The new replicas have just
    // used it up, so it would keep them from fetching after an election.
    let has_moved_data = match next {
        NextStep::Send { index, .. } => change.plan.only_moves_leaders_from(index),
        NextStep::Reassigning { .. } => false,
        NextStep::Done => true,
    };
    if has_moved_data
        && change.needs_cleanup
        && let Some(step) = cleanup(change, round).filter(ChangeStep::is_not_empty)
    {
        return NextPart::Send(ChangeStage::Cleanup, step);
    }

    match next {
        NextStep::Send { index, step } => {
            let stage = ChangeStage::Step(u16::try_from(index).unwrap_or(u16::MAX));
            match step {
                ChangeStep::Reassign { partitions } => {
                    removals::next_part(stage, partitions, round)
                }
                step => NextPart::Send(stage, step),
            }
        }
        NextStep::Reassigning { .. } => NextPart::Reassigning,
        NextStep::Done => NextPart::End,
    }
}

/// Returns the brokers that a change gives no leadership, whatever its plan says.
fn unwanted_leaders(change: &Change, snapshot: &Snapshot) -> BTreeSet<BrokerId> {
    if let ChangeRequest::Promote { .. } = change.plan.request {
        return newly_demoted(change, snapshot);
    }

    let mut brokers = snapshot.constraints.demoted.clone();
    // If the goal is about replicas, the change does not wait for a broker that has failed as a
    // leader. The moves can leave that broker no partition with which to pass its canary.
    if change.plan.replica_changes().next().is_some() {
        let known = snapshot.metadata.brokers.keys().copied();
        brokers.extend(known.filter(|broker| snapshot.may_lead(*broker).is_suspected()));
    }
    brokers
}

/// Returns how many steps need not be sent again.
///
/// `steps_done` also counts a step whose plan ended half way, for example after its first election.
/// Such a step must be sent again. Otherwise the remaining leaders would stay where they are,
/// although the change is reported as done.
fn steps_finished(change: &Change) -> usize {
    let accepted = usize::from(change.steps_done);
    let last = accepted.saturating_sub(1);
    let moves_leaders = matches!(
        change.plan.steps.get(last),
        Some(ChangeStep::MoveLeaders { .. } | ChangeStep::Recover { .. })
    );

    if moves_leaders && change.failed_attempts > 0 {
        last
    } else {
        accepted
    }
}

/// How the reassignments of a change affect other replicas.
#[derive(Debug, Clone, Copy, Default)]
struct ReassignmentImpact {
    /// Other replicas have fallen behind, so no new reassignments may begin.
    disturb_others: bool,
    /// The rate at which new replicas should catch up now. `None` without a throttle.
    catch_up: Option<u64>,
    must_stop: bool,
}

fn watch_reassignments(
    round: &mut DecisionContext<'_, '_>,
    id: ChangeId,
    change: &Change,
) -> ReassignmentImpact {
    let now = round.step.now.at;
    let metadata = &round.snapshot.metadata;
    let memory = round.memories.entry(id.0).or_default();
    let is_under_way = change.has_begun() && change.status == ChangeStatus::Running;
    let planned = match change.plan.preview.throttle_bytes_per_s {
        Some(planned) if is_under_way => planned,
        _ => {
            memory.throttle = None;
            return ReassignmentImpact::default();
        }
    };

    // Do not blame the reassignment for lagging replicas on a broker that keeps failing.
    let unstable: BTreeSet<BrokerId> = round
        .step
        .state
        .outages()
        .map(|(broker, _)| broker)
        .filter(|broker| round.step.state.failure_count(*broker) > 1)
        .collect();
    let watch = memory
        .throttle
        .get_or_insert_with(|| ThrottleWatch::new(now, &change.plan, metadata, &unstable));

    let current = change.throttle_bytes_per_s.unwrap_or(planned);
    let rate = watch.next_rate(now, &change.plan, metadata, &unstable, current);
    ReassignmentImpact {
        disturb_others: watch.is_worse(),
        catch_up: rate,
        must_stop: rate.is_none(),
    }
}

/// Records the intent to carry out a part of a change, if the guard allows it. `choices` explain its
/// new leaders, if the scorer has chosen them.
fn send(
    round: &mut DecisionContext<'_, '_>,
    id: ChangeId,
    change: &Change,
    stage: ChangeStage,
    step: ChangeStep,
    choices: Vec<LeaderChoice>,
) -> NextRequest {
    let snapshot = round.snapshot;
    let policy = &round.step.options.policy;
    if !change.has_begun() {
        let readings = round.step.observations.tracker.readings();
        let past = round.step.state.past_changes();
        if let Some(why) = start_refusal(&change.plan, readings, &past, policy) {
            round
                .records
                .write_status(id, ChangeStatus::OutOfDate { why });
            return NextRequest::Waits;
        }
    }

    let plan = match plan_of(id, change, stage, step, choices, round) {
        Ok(plan) => plan,
        Err(why) => {
            record_waiting(round, id.0, Inaction::NoPlan(why));
            return NextRequest::Waits;
        }
    };

    let proposal = Proposal::guarded(plan, snapshot, policy);
    if proposal
        .plan()
        .is_some_and(|(_, digest)| round.has_just_run(id.0, digest))
    {
        return NextRequest::Waits;
    }
    if let Some(GuardRuling::Held(objections)) = proposal.ruling() {
        record_objections(round, id, stage, objections);
        return NextRequest::Waits;
    }

    if !change.has_begun()
        && let Some((plan, digest)) = proposal.plan()
    {
        let subject = PlanContext {
            incident: Some(id.0),
            finding: None,
            plan,
            digest,
            snapshot,
            change: Some(change),
        };
        match review_before_start(round, id, change, subject) {
            None => return NextRequest::Waits,
            Some(ReviewOutcome::Hold(doubt)) => {
                let expires_at = snapshot.taken_at.plus(policy.act.approval_expires);
                round.records.write_status(
                    id,
                    ChangeStatus::AwaitingApproval {
                        expires_at,
                        doubt: Some(doubt),
                    },
                );
                return NextRequest::Waits;
            }
            Some(ReviewOutcome::Proceed(_)) => {}
        }
    }

    let action = act_verdict(policy, snapshot.taken_at);
    if let ChangeStage::Step(_) = stage {
        measure_before(round, id, change);
    }

    let review = Some(ReviewOutcome::Proceed(ProceedReason::RequestedByPerson));
    let decision = proposal.decision(snapshot, action, review, None);
    round
        .records
        .write(IncidentRef::Open(id.0), Body::Decided(Box::new(decision)));
    NextRequest::Sent
}

/// Returns whether the language model lets a change start, or `None` while its answer is awaited.
///
/// A change that people have approved is reviewed again only if house rules apply to it, and it
/// starts much later than its review or with a new plan. A rule that the approvers have waived does
/// not hold it back again.
fn review_before_start(
    round: &mut DecisionContext<'_, '_>,
    id: ChangeId,
    change: &Change,
    subject: PlanContext<'_>,
) -> Option<ReviewOutcome> {
    let rules_apply =
        change.began.is_none() && change_checked_as(change, &round.step.options.policy).is_some();
    if rules_apply && let Some(memory) = round.memories.get_mut(&id.0) {
        let now = round.step.now.at;
        memory
            .reviews
            .retain(|_, request| now.since(request.requested_at) < RULE_CHECK_LASTS);
    }

    let Some(approved_at) = change.approved_at else {
        return awaited_outcome(round.step, round.memories, subject);
    };
    let proceed = ReviewOutcome::Proceed(ProceedReason::RequestedByPerson);
    let checked_at = change.reviewed_at.unwrap_or(approved_at);
    let is_recent = round.snapshot.taken_at.since(checked_at) < RULE_CHECK_LASTS;
    // If a new plan has inherited the approval of an old one, check the house rules again. The old
    // plan had other brokers, and rules can be about particular brokers.
    let has_kept_approval = change.replaces.is_some() && change.approvals_needed == 0;
    if !rules_apply || (is_recent && !has_kept_approval) {
        return Some(proceed);
    }

    // Ignore the earlier review, because people have approved the change in spite of its doubts.
    let unreviewed = Change {
        review: None,
        ..change.clone()
    };
    let subject = PlanContext {
        change: Some(&unreviewed),
        ..subject
    };
    let outcome = awaited_outcome(round.step, round.memories, subject)?;

    let holds = match outcome {
        ReviewOutcome::Hold(HoldReason::BreaksRule) => {
            let request = round.memories.get(&id.0)?.reviews.get(&subject.digest)?;
            let review = request.review.as_ref()?;
            review
                .broken()
                .any(|(_, rule)| !change.waived_rules.contains(rule))
        }
        other => other.holds(),
    };
    Some(if holds { outcome } else { proceed })
}

/// Records that the guard holds a part of a change. The change fails if waiting cannot help.
fn record_objections(
    round: &mut DecisionContext<'_, '_>,
    id: ChangeId,
    stage: ChangeStage,
    objections: &[Objection],
) {
    let refusal = objections.iter().find_map(|objection| match objection {
        Objection::NamesUnregistered(_) | Objection::NamesCordoned(_) => {
            Some(StepRefusal::InvalidReplicas)
        }
        Objection::MinIsr(_) => Some(StepRefusal::Stale),
        _ => None,
    });

    match stage {
        ChangeStage::Step(step) if refusal.is_some() => {
            let status = ChangeStatus::Failed {
                step: step.saturating_add(1),
                refusal,
                kafka_message: None,
            };
            round.records.write_status(id, status);
        }
        _ => record_waiting(round, id.0, Inaction::Held(objections.to_vec())),
    }
}

fn plan_of(
    id: ChangeId,
    change: &Change,
    stage: ChangeStage,
    step: ChangeStep,
    choices: Vec<LeaderChoice>,
    round: &DecisionContext<'_, '_>,
) -> Result<Plan, NoPlan> {
    let origin = Origin::Change {
        change: id,
        stage,
        by: change.by.clone(),
        despite: change.accepted_obstacles.clone(),
        excess_records: change.excess_records,
    };
    let ChangeStep::MoveLeaders { partitions } = step else {
        return Ok(single_step(origin, step));
    };

    let chosen = LeaderMoves {
        choices,
        ..partitions.into()
    };
    plan_leader_moves(origin, chosen, round.snapshot, &round.step.options.policy)
}

/// Asks the language model about a change, so that people can read its answer before they approve.
fn review_first_step(round: &mut DecisionContext<'_, '_>, id: ChangeId, change: &Change) {
    let snapshot = round.snapshot;
    if change.review.is_some() || round.step.options.llm_review == LlmReview::Off {
        return;
    }

    let NextStep::Send { index, step } = first_step(change, snapshot) else {
        return;
    };

    let stage = ChangeStage::Step(u16::try_from(index).unwrap_or(u16::MAX));
    let Ok(plan) = plan_of(id, change, stage, step, Vec::new(), round) else {
        return;
    };

    let subject = PlanContext {
        incident: Some(id.0),
        finding: None,
        plan: &plan,
        digest: plan_digest(&plan),
        snapshot,
        change: Some(change),
    };
    request_review_once(round.step, round.memories, subject);
}
