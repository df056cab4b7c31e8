//! What people see of a change: its state, what it waits for, and how far it is.

use super::demotions::awaited_by;
use super::steps::{awaited_failovers, wait_for_topic};
use crate::context::{LlmReview, StepContext, cannot_act};
use tanist_change_planner::seconds_left;
use tanist_model::answer::change::{ChangeProgress, ChangeSummary, ChangeWait};
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::ChangeId;
use tanist_model::change::plan::{ChangeStep, ReplicaChange};
use tanist_model::kafka::metadata::{ClusterMetadata, has_same_brokers};
use tanist_review::change_checked_as;

pub(crate) fn summary(
    context: &StepContext<'_>,
    id: Option<ChangeId>,
    change: &Change,
) -> ChangeSummary {
    let state = context.state;
    let reassigning = reassignment_progress(change, context.metadata());

    ChangeSummary {
        id,
        request: change.plan.request.clone(),
        by: change.by.clone(),
        reason: change.reason.clone(),
        requested_wall_ms: change.requested_wall_ms,
        status: change.status.clone(),
        approvals: change.approvals.clone(),
        approvals_needed: change.approvals_needed,
        reassigning,
        progress: progress(context, id, change),
        seconds_left: (!change.has_ended())
            .then(|| seconds_left(change, context.observations.tracker.readings()))
            .flatten(),
        waits: waits_for(context, id, change),
        throttle_bytes_per_s: change.throttle_bytes_per_s,
        deleted_records: change.deleted_records,
        by_assistant: change.by_assistant,
        replaced_by: id.and_then(|id| state.replacement_of(id)),
    }
}

fn progress(
    context: &StepContext<'_>,
    id: Option<ChangeId>,
    change: &Change,
) -> Option<ChangeProgress> {
    let is_sending = id.is_some_and(|id| context.state.has_intent(id.0));
    (change.began.is_some() || change.has_begun() || is_sending).then(|| ChangeProgress {
        steps_done: change.steps_done,
        leaders_moved: (change.leaders_moved > 0 || change.plan.moves_leaders())
            .then_some(change.leaders_moved),
        is_sending,
    })
}

/// Returns how many partitions are still to be reassigned, and how many the change reassigns in
/// all. `None` if it has no reassignment.
fn reassignment_progress(
    change: &Change,
    metadata: Option<&ClusterMetadata>,
) -> Option<(u32, u32)> {
    let mut progress: Option<(usize, usize)> = None;
    for step in &change.plan.steps {
        if let ChangeStep::Reassign { partitions } = step {
            let (left, all) = progress.get_or_insert((0, 0));
            *left += partitions
                .iter()
                .filter(|moved| !is_reassigned(moved, metadata))
                .count();
            *all += partitions.len();
        }
    }

    let (left, all) = progress?;
    Some((
        u32::try_from(left).unwrap_or(u32::MAX),
        u32::try_from(all).unwrap_or(u32::MAX),
    ))
}

/// Returns whether the partition has its new replicas, and all are in sync. A deleted partition
/// counts as reassigned.
fn is_reassigned(moved: &ReplicaChange, metadata: Option<&ClusterMetadata>) -> bool {
    let Some(metadata) = metadata else {
        return false;
    };

    let partition = metadata.partitions.get(&moved.partition);
    partition.is_none_or(|partition| {
        !partition.reassigning
            && has_same_brokers(&partition.replicas, &moved.to)
            && partition.isr.len() == moved.to.len()
    })
}

/// Returns what keeps a change from continuing, apart from missing approvals.
fn waits_for(
    context: &StepContext<'_>,
    id: Option<ChangeId>,
    change: &Change,
) -> Option<ChangeWait> {
    // A change of Tanist's own settings never waits, not even during a pause or in mode `observe`.
    if change.plan.tanist_setting().is_some() {
        return None;
    }

    let is_checked = change_checked_as(change, &context.options.policy).is_some()
        && context.options.llm_review != LlmReview::Off
        && change.began.is_none();
    match change.status {
        ChangeStatus::AwaitingApproval { .. } => {
            if let Some(wait) = cannot_act(context) {
                return Some(wait);
            }
            (is_checked && change.review.is_none()).then_some(ChangeWait::Review)
        }
        ChangeStatus::Running => {
            if let Some(wait) = cannot_act(context) {
                return Some(wait);
            }
            let state = context.state;
            if let Some(&(first, _)) = state.queue().first()
                && id.is_some_and(|id| id != first)
                && change.plan.is_queued()
            {
                return Some(ChangeWait::OtherChange(first));
            }
            if let Some(wait) =
                wait_for_topic(state, context.observations.tracker.readings(), change)
            {
                return Some(wait);
            }
            if !is_reassigning(context, change)
                && let Some(demotion) = awaited_by(change, state)
            {
                return Some(ChangeWait::OtherChange(demotion));
            }
            if let Some(why) = &change.held {
                return Some(ChangeWait::Held(why.clone()));
            }

            let failed = awaited_failovers(context, change);
            if !failed.is_empty() {
                return Some(ChangeWait::RecentFailure(failed));
            }

            let has_passed = change
                .review
                .as_ref()
                .is_some_and(|review| !review.outcome().holds());
            (is_checked && change.approvals.is_empty() && !has_passed).then_some(ChangeWait::Review)
        }
        ChangeStatus::Paused { .. } | ChangeStatus::Rejected { .. }
            if is_reassigning(context, change) =>
        {
            cannot_act(context)
        }
        _ => None,
    }
}

/// Returns whether Kafka moves data for a change now.
fn is_reassigning(context: &StepContext<'_>, change: &Change) -> bool {
    if !change.is_active() {
        return false;
    }

    let listed = context.observations.tracker.readings().moving_partitions();
    let metadata = context.metadata();
    change.plan.replica_changes().any(|moved| {
        let partition = metadata.and_then(|metadata| metadata.partitions.get(&moved.partition));
        listed.contains(&moved.partition)
            || partition.is_some_and(|partition| partition.reassigning)
    })
}

/// Returns the change for which Kafka moves data now. Only one moves partitions at a time.
pub(crate) fn reassigning_change(context: &StepContext<'_>) -> Option<ChangeId> {
    let (id, change) = context.state.queue().into_iter().next()?;
    is_reassigning(context, change).then_some(id)
}

/// Returns the changes that have not ended, the newest first.
pub(crate) fn open_changes(context: &StepContext<'_>) -> Vec<ChangeSummary> {
    context
        .state
        .changes
        .iter()
        .rev()
        .filter(|(_, change)| !change.has_ended())
        .map(|(id, change)| summary(context, Some(*id), change))
        .collect()
}
