//! Keeps up the goal of a demotion: its brokers lead nothing.
//!
//! The plan of a demotion is only a preview. Each step is chosen from the present cluster, and the
//! demotion is done when nothing is left to move. It runs again, under the same approval, whenever
//! its brokers get leadership, for example of a new topic.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use super::effects::start_own_change;
use super::next_part::{NextPart, elections_max, refused_order};
use super::promotions::{REPEAT_AFTER, is_worked_on};
use crate::context::cannot_act;
use crate::failover::decision::DecisionContext;
use crate::records::batch_version;
use crate::state::State;
use tanist_failover::plan::{LeaderMoves, kafka_accepts, moves_away_from};
use tanist_failover::policy::Mode;
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::audit::record::OLDEST_RECORD_VERSION;
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId, RequestId};
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::plan::{ChangeStage, ReplicaChange};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::decision::{Inaction, NoPlan, RestoreObstacle};
use tanist_model::failover::plan::Ineligible;
use tanist_model::failover::snapshot::Snapshot;

/// Lets each demotion that is done run again if its goal no longer holds. That applies while
/// Tanist may not act too, so that "done" always means that the goal holds.
pub(super) fn keep_up_goals(round: &mut DecisionContext<'_, '_>) {
    let state = round.step.state;
    // A node that writes only format 1 would take the second end of a demotion for a new demotion.
    if batch_version(round.step) <= OLDEST_RECORD_VERSION {
        return;
    }

    for id in state.standing_demotions() {
        if let Some(change) = state.changes.get(&id)
            && change.status == ChangeStatus::Done
            && !(open_moves(change, |_| true, 1, round).moves.is_empty()
                && moved_back(change, round).is_empty())
        {
            round.records.write_status(id, ChangeStatus::Running);
        }
    }

    demote_for_maintenance(round);
}

/// Demotes the brokers in maintenance that are not demoted, for example because their maintenance
/// began in mode `observe`. If that needs an approval, it is left to people.
fn demote_for_maintenance(round: &mut DecisionContext<'_, '_>) {
    let state = round.step.state;
    let policy = &round.step.options.policy;
    if cannot_act(round.step).is_some()
        || policy.mode != Mode::Auto
        || policy.approval.second_person
    {
        return;
    }

    let now = round.snapshot.taken_at;
    let constraints = &round.snapshot.constraints;
    let mut brokers = &constraints.maintenance - &constraints.demoted;
    brokers.retain(|broker| round.snapshot.metadata.brokers.contains_key(broker));
    for change in state.changes.values() {
        let is_recent = change
            .ended_at
            .is_none_or(|at| now.since(at) < REPEAT_AFTER);
        let is_rejected = matches!(change.status, ChangeStatus::Rejected { .. });
        if let Some(requested) = change.plan.request.demoted()
            && (is_recent || is_rejected)
        {
            brokers.retain(|broker| !requested.contains(broker));
        }
    }

    let end = DemotionEnd::AfterWork;
    if !brokers.is_empty()
        && let Ok(plan) = round.step.plan_now(&ChangeRequest::Demote { brokers, end })
    {
        start_own_change(round.records, now, plan, RequestId(state.head.index.0));
    }
}

/// Returns whether a change demotes brokers for a maintenance or a restart that has ended.
pub(super) fn is_work_over(change: &Change, round: &DecisionContext<'_, '_>) -> bool {
    matches!(
        &change.plan.request,
        ChangeRequest::Demote { brokers, end: DemotionEnd::AfterWork }
            if !brokers.iter().any(|broker| is_worked_on(*broker, round))
    )
}

/// Returns the next step of a running demotion.
///
/// It cancels no reassignment. So it waits for the partitions that are being reassigned, and for
/// those in which a follower uses up its throttle with a reassignment.
pub(super) fn next_part(change: &Change, round: &DecisionContext<'_, '_>) -> NextPart {
    let snapshot = round.snapshot;
    let policy = &round.step.options.policy;
    let readings = round.step.observations.tracker.readings();
    let throttled = readings.throttled_by_reassignments();
    let is_reassigned = |id: &PartitionId| snapshot.is_being_reassigned(id);
    let is_ready = |id: &PartitionId| {
        let partition = snapshot.metadata.partitions.get(id);
        let can_be_reordered = partition.is_some_and(|own| kafka_accepts(&own.replicas, snapshot));
        can_be_reordered && !is_reassigned(id) && !throttled.contains(id)
    };
    let chosen = open_moves(change, is_ready, elections_max(policy), round);
    if !chosen.moves.is_empty() {
        return NextPart::Elect(ChangeStage::Step(change.steps_done), chosen);
    }

    let moves = open_moves(change, |_| true, usize::MAX, round).moves;
    let waiting = || moves.iter().map(|moved| moved.partition);
    let why = if moves.is_empty() {
        return NextPart::End;
    } else if waiting().any(|id| is_reassigned(&id)) {
        let ids = waiting().filter(is_reassigned).collect();
        NoPlan::NotReadyToRestore(RestoreObstacle::Reassigning, ids)
    } else if let Some(why) = refused_order(&moves, snapshot) {
        why
    } else {
        NoPlan::ElectionPostponed(Ineligible::FollowerThrottled, waiting().collect())
    };
    NextPart::Held(Inaction::NoPlan(why))
}

/// Returns the demotion that waits for reassignments of this change. The change begins no further
/// batch meanwhile, or the demotion would have to wait for all of them.
pub(super) fn awaited_by(change: &Change, state: &State) -> Option<ChangeId> {
    let mut changes = state.changes.iter();
    let (id, _) = changes.find(|(_, demotion)| {
        let Some(Inaction::NoPlan(
            NoPlan::NotReadyToRestore(RestoreObstacle::Reassigning, waiting)
            | NoPlan::ElectionPostponed(Ineligible::FollowerThrottled, waiting),
        )) = &demotion.held
        else {
            return false;
        };

        let mut moved = change.plan.replica_changes();
        demotion.status == ChangeStatus::Running
            && demotion.plan.request.demoted().is_some()
            && moved.any(|moved| waiting.contains(&moved.partition))
    })?;
    Some(*id)
}

/// Returns the partitions that the brokers of a demotion lead again as their preferred leaders,
/// although it has moved them away twice. Another tool works against it.
pub(super) fn moved_back(change: &Change, round: &DecisionContext<'_, '_>) -> Vec<PartitionId> {
    let brokers = round.step.state.brokers_to_relieve(change);
    let is_led = |id: &PartitionId| {
        let partition = round.snapshot.metadata.partitions.get(id);
        let leader = partition.and_then(|partition| partition.leader);
        leader.is_some_and(|leader| brokers.contains(&leader))
    };

    let twice = change.moved_away_twice.iter();
    twice
        .filter(|id| is_given_up(change, id, round.snapshot) && is_led(id))
        .collect()
}

/// Returns whether a demotion would have to move a partition away for the third time.
fn is_given_up(change: &Change, id: &PartitionId, snapshot: &Snapshot) -> bool {
    let partition = snapshot.metadata.partitions.get(id);
    let preferred = partition.and_then(|partition| partition.replicas.first());
    let brokers = change.plan.request.demoted();
    change.moved_away_twice.contains(id)
        && brokers
            .zip(preferred)
            .is_some_and(|(brokers, first)| brokers.contains(first))
}

/// Returns up to `count_max` of the moves that a demotion still has to make, among the partitions
/// that `is_wanted` accepts.
fn open_moves(
    change: &Change,
    is_wanted: impl Fn(&PartitionId) -> bool,
    count_max: usize,
    round: &DecisionContext<'_, '_>,
) -> LeaderMoves {
    let state = round.step.state;
    let snapshot = round.snapshot;
    let planned: LazyCell<BTreeMap<PartitionId, &ReplicaChange>, _> = LazyCell::new(|| {
        let queue = state.queue().into_iter().take(1);
        let moves = queue.flat_map(|(_, first)| first.plan.replica_changes());
        moves.map(|moved| (moved.partition, moved)).collect()
    });
    // The other change would take the leadership away from such a replica again.
    let is_removed_next = |id: &PartitionId, broker: BrokerId| {
        let both = planned.get(id).zip(snapshot.metadata.partitions.get(id));
        both.is_some_and(|(moved, partition)| {
            !moved.to.contains(&broker) && moved.added().all(|new| partition.isr.contains(&new))
        })
    };

    moves_away_from(
        &state.brokers_to_relieve(change),
        |id, broker| {
            is_wanted(id) && !is_given_up(change, id, snapshot) && !is_removed_next(id, broker)
        },
        count_max,
        snapshot,
        &round.step.options.policy,
    )
}
