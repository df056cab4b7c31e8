//! Alerts about changes that have stopped or have made things worse, about broken house rules, and
//! about throttles.

use std::collections::BTreeSet;
use std::time::Duration;

use super::problem::{AlertProblem, END_AFTER, Situation};
use crate::planning::PLANNING_TIME_MAX;
use tanist_failover::timing::PAST_EVENT_SHOWN_FOR;
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{Actor, PartitionId};
use tanist_model::change::effect::Worsening;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::slow_replication::slow_replication;
use tanist_text::render::alerts::{
    broken_rule, change_with_loss, failback_with_loss, harmful_change, held_change,
    slow_replication_alert, stopped_change,
};

/// How long a throttle may be too low. Sizes are read every 30 s, and a peak of the traffic passes.
const THROTTLED_MAX: Duration = Duration::from_mins(3);

/// For how long people hear about a change that has stopped or has made things worse.
const HARMFUL_CHANGE_ALERT_TIME: Duration = Duration::from_hours(24);

/// Returns the changes after which something is worse, unless somebody has undone them.
pub(super) fn harmful_changes(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    let Situation {
        snapshot, state, ..
    } = situation;
    state.changes.iter().filter_map(move |(id, change)| {
        let effect = change
            .effect
            .as_ref()
            .filter(|effect| !effect.worse.is_empty())?;

        let request = ChangeRequest::Undo { change: *id };
        let undo = state
            .changes
            .iter()
            .rfind(|(_, other)| other.plan.request == request && is_underway_or_done(other));
        let by_tanist = undo
            .filter(|(_, undo)| undo.by == Actor::Tanist)
            .map(|(id, _)| *id);

        let has_passed = !effect.worse.contains(&Worsening::BusierBroker)
            && snapshot
                .metadata
                .partitions
                .values()
                .all(|partition| partition.isr.len() == partition.replicas.len());
        if has_passed || (undo.is_some() && by_tanist.is_none()) {
            return None;
        }

        let (level, lasts) = match by_tanist {
            Some(_) => (AlertLevel::Information, PAST_EVENT_SHOWN_FOR),
            None => (AlertLevel::Ticket, HARMFUL_CHANGE_ALERT_TIME),
        };
        let text = harmful_change(*id, &change.plan, effect, by_tanist);
        let measured_ago = snapshot.taken_at.since(change.measured_at?);

        // Once the trouble has passed, later trouble has another reason.
        let is_known = state.alerts.contains_key(&id.to_string()) || measured_ago < END_AFTER;
        (is_known && measured_ago < lasts)
            .then(|| AlertProblem::new(id.to_string(), text, level, Duration::ZERO))
    })
}

fn is_underway_or_done(undo: &Change) -> bool {
    let has_failed = undo.has_ended() && undo.status != ChangeStatus::Done;
    !has_failed && (undo.by == Actor::Tanist || undo.steps_done > 0)
}

/// Returns the approved changes that have ended too early, unless somebody has requested them
/// again.
pub(super) fn stopped_changes(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    let Situation {
        snapshot, state, ..
    } = situation;
    state.changes.iter().filter_map(move |(id, change)| {
        let has_stopped = matches!(
            change.status,
            ChangeStatus::Failed { .. } | ChangeStatus::OutOfDate { .. } | ChangeStatus::Expired
        );
        // An approved change expires if a house rule holds it later, and no person decides again.
        let is_fulfilled = matches!(
            change.status,
            ChangeStatus::OutOfDate {
                why: ChangeRefusal::NothingToChange
            }
        );
        if !has_stopped || is_fulfilled || !was_approved(change) {
            return None;
        }

        let is_recent = snapshot.taken_at.since(change.ended_at?) < HARMFUL_CHANGE_ALERT_TIME;
        // The approvers believe that the change runs, so Tanist's own new plan counts only once a
        // person has decided about it.
        let is_repeated = state.changes.iter().any(|(other, again)| {
            let is_decided = again.replaces.is_none()
                || was_approved(again)
                || matches!(again.status, ChangeStatus::Rejected { .. });
            other > id && again.plan.request == change.plan.request && is_decided
        });

        // A new request brings no lost records back.
        let has_done_harm = change.status.has_elected_other_replica();
        if !is_recent || (is_repeated && !has_done_harm) {
            return None;
        }

        let new_plan = state
            .changes
            .range(id..)
            .find(|(_, again)| again.plan.request == change.plan.request && !again.has_ended())
            .map(|(new, _)| *new);
        let text = stopped_change(*id, &change.status, &change.plan.request, new_plan);
        let level = if has_done_harm {
            AlertLevel::Page
        } else {
            AlertLevel::Ticket
        };
        // Tanist may be making a new plan, and a request by a person would then be a second one.
        let is_outdated = matches!(
            change.status,
            ChangeStatus::OutOfDate {
                why: ChangeRefusal::ClusterChanged
            }
        );
        let may_get_new_plan = (is_outdated && !change.has_begun())
            || (change.status.is_unfinished() && state.may_plan_again(change));
        let after = if may_get_new_plan {
            PLANNING_TIME_MAX
        } else {
            Duration::ZERO
        };
        Some(AlertProblem::new(id.to_string(), text, level, after))
    })
}

fn was_approved(change: &Change) -> bool {
    change.approvals_needed == 0 || change.approved_at.is_some()
}

/// Returns the changes that wait for followers that cannot fetch. No person may be watching, for
/// example after a maintenance, and other changes wait behind them.
pub(super) fn held_changes(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    situation.state.changes.iter().filter_map(|(id, change)| {
        let text = held_change(*id, change.blocking_followers()?);
        Some(AlertProblem::ticket(id.to_string(), text, THROTTLED_MAX))
    })
}

/// Returns the changes whose elections have deleted records. The owners of the topics need not be
/// the people who have requested them.
pub(super) fn changes_with_loss(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    let now = situation.snapshot.taken_at;
    situation
        .state
        .changes
        .iter()
        .filter(|(_, change)| change.deleted_records > 0)
        .filter(move |(_, change)| {
            change
                .ended_at
                .is_none_or(|ended_at| now.since(ended_at) < PAST_EVENT_SHOWN_FOR)
        })
        .map(|(id, change)| {
            AlertProblem::new(
                format!("loss-{id}"),
                change_with_loss(*id, change.deleted_records),
                AlertLevel::Information,
                Duration::ZERO,
            )
        })
}

/// The same for failbacks. Their incident ends with them, and may never have had an alert.
pub(super) fn failbacks_with_loss(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    let now = situation.snapshot.taken_at;
    let losses = situation.state.failback_losses.iter();
    losses
        .filter(move |(_, loss)| now < loss.told_until)
        .map(|(id, loss)| {
            AlertProblem::new(
                format!("loss-{id}"),
                failback_with_loss(*id, loss.broker, loss.records),
                AlertLevel::Information,
                Duration::ZERO,
            )
        })
}

/// Returns the failovers that have broken a house rule, until their incident ends. The old leaders
/// are back by then.
pub(super) fn broken_rules(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    situation
        .state
        .incidents
        .iter()
        .filter(|(_, incident)| incident.last_plan.is_some())
        .filter_map(|(id, incident)| {
            let text = broken_rule(*id, incident.broker, incident.broken_rule.as_ref()?);
            Some(AlertProblem::ticket(
                format!("rule-{id}"),
                text,
                Duration::ZERO,
            ))
        })
}

/// Describes replicas that will not catch up for a long time because of a throttle that somebody
/// has set.
pub(super) fn throttle_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let Situation {
        snapshot,
        state,
        readings,
        ..
    } = situation;

    // People have approved the limits of changes.
    let planned: BTreeSet<PartitionId> = state
        .changes
        .values()
        .filter(|change| change.needs_cleanup)
        .flat_map(|change| change.plan.replica_changes())
        .map(|change| change.partition)
        .collect();

    let slow = slow_replication(readings, |id| planned.contains(id))?;
    Some(AlertProblem::ticket(
        "throttle",
        slow_replication_alert(&slow, &snapshot.metadata),
        THROTTLED_MAX,
    ))
}
