//! What people see of a change: its state, what it waits for, and how far it is.

use crate::control::context::{LlmReview, StepContext, cannot_act};
use crate::decide::review::change_checked_as;
use tanist_model::change::{
    Change, ChangeId, ChangeStatus, ChangeStep, ChangeSummary, ChangeWait, ReplicaChange,
};

pub(crate) fn summary(
    context: &StepContext<'_>,
    id: Option<ChangeId>,
    change: &Change,
) -> ChangeSummary {
    let topology = context.topology();
    let is_copied = |change: &&ReplicaChange| {
        topology
            .and_then(|topology| topology.partitions.get(&change.partition))
            .is_some_and(|partition| {
                !partition.reassigning
                    && partition.replicas == change.to
                    && partition.isr.len() == change.to.len()
            })
    };

    let copying = change.plan.steps.iter().filter_map(|step| match step {
        ChangeStep::Reassign { partitions } => Some((
            partitions.len() - partitions.iter().filter(is_copied).count(),
            partitions.len(),
        )),
        _ => None,
    });
    let count = |number| u32::try_from(number).unwrap_or(u32::MAX);
    let state = context.state;
    let first = state.queue().first().map(|(first, _)| *first);
    let ahead = first
        .filter(|first| id.is_some_and(|id| id != *first) && change.plan.partition_count() > 0);
    let is_checked = change_checked_as(change, &context.options.policy).is_some()
        && context.options.llm_review != LlmReview::Off
        && change.began.is_none();
    let has_passed = change
        .review
        .as_ref()
        .is_some_and(|review| !review.outcome().holds());

    let waits = match change.status {
        // People can always change Tanist itself.
        _ if change.plan.tanist_setting().is_some() => None,
        ChangeStatus::AwaitingApproval { .. } => cannot_act(context)
            .or_else(|| (is_checked && change.review.is_none()).then_some(ChangeWait::Review)),
        ChangeStatus::Running => cannot_act(context)
            .or_else(|| ahead.map(ChangeWait::OtherChange))
            .or_else(|| change.held.clone().map(ChangeWait::Held))
            .or_else(|| {
                (is_checked && change.approvals.is_empty() && !has_passed)
                    .then_some(ChangeWait::Review)
            }),
        ChangeStatus::Paused { .. } | ChangeStatus::Rejected { .. }
            if is_copying(context, change) =>
        {
            cannot_act(context)
        }
        _ => None,
    };

    let copying = copying
        .reduce(|sum, next| (sum.0 + next.0, sum.1 + next.1))
        .map(|(left, all)| (count(left), count(all)));
    ChangeSummary {
        id,
        request: change.plan.request.clone(),
        by: change.by.clone(),
        reason: change.reason.clone(),
        requested_wall_ms: change.requested_wall_ms,
        status: change.status.clone(),
        approvals: change.approvals.clone(),
        approvals_needed: change.approvals_needed,
        copying,
        seconds_left: copying.and_then(|(left, all)| change.seconds_left(left, all)),
        waits,
        throttle_bytes_per_s: change.throttle_bytes_per_s,
        by_assistant: change.by_assistant,
        replaced_by: id.and_then(|id| {
            let newer = state
                .changes
                .range(id..)
                .find(|(_, newer)| newer.replaces == Some(id));
            newer.map(|(newer, _)| *newer)
        }),
    }
}

/// Returns whether Kafka copies data for a change now.
fn is_copying(context: &StepContext<'_>, change: &Change) -> bool {
    if !change.is_active() {
        return false;
    }
    let listed = context.observations.tracker.readings().moving_partitions();
    let topology = context.topology();
    change.plan.replica_changes().any(|moved| {
        let partition = topology.and_then(|topology| topology.partitions.get(&moved.partition));
        listed.contains(&moved.partition)
            || partition.is_some_and(|partition| partition.reassigning)
    })
}

/// Returns the change for which Kafka copies data now. Only one moves partitions at a time.
pub(crate) fn copying_change(context: &StepContext<'_>) -> Option<ChangeId> {
    let (id, change) = context.state.queue().into_iter().next()?;
    is_copying(context, change).then_some(id)
}

/// Returns the changes that have not ended, the newest first.
pub(crate) fn open_changes(context: &StepContext<'_>) -> Vec<ChangeSummary> {
    let open = context
        .state
        .changes
        .iter()
        .rev()
        .filter(|(_, change)| !change.has_ended());
    open.map(|(id, change)| summary(context, Some(*id), change))
        .collect()
}
