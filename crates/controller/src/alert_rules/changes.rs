//! Alerts about changes that have stopped or have made things worse, about broken house rules, and
//! about throttles.

use std::collections::BTreeSet;
use std::time::Duration;

use super::problem::{AlertProblem, END_AFTER, Situation};
use crate::changes::steps::wait_for_topic;
use crate::planning::PLANNING_TIME_MAX;
use tanist_failover::timing::PAST_EVENT_SHOWN_FOR;
use tanist_model::answer::change::ChangeWait;
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{Actor, PartitionId};
use tanist_model::change::effect::Worsening;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::slow_replication::slow_replication;
use tanist_text::render::alerts::{
    broken_rule, change_behind_paused, change_with_loss, failback_with_loss, harmful_change,
    held_change, slow_replication_alert, stopped_change,
};

/// How long a throttle may hold replicas back before Tanist raises a ticket. Replica sizes are read
/// only every 30 s, and a peak of traffic should have time to pass.
const THROTTLED_MAX: Duration = Duration::from_mins(3);

/// How long a change may be held before Tanist raises a ticket. Most reasons pass sooner, such as a
/// follower that lags during a peak of traffic.
const HELD_MAX: Duration = THROTTLED_MAX;

/// How long the alert about a change that has stopped or has made things worse stays open.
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

        // Begin this alert only right after the change's effect was measured. If the alert has
        // ended since, later trouble has another cause and must not reopen it.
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
        // A change that is out of date because nothing is left to do needs no alert. An expired
        // change does if it was approved: a house rule has held it later, and no person has decided
        // again.
        let is_fulfilled = change.status.is_fulfilled();
        if !has_stopped || is_fulfilled || !was_approved(change) {
            return None;
        }

        let is_recent = snapshot.taken_at.since(change.ended_at?) < HARMFUL_CHANGE_ALERT_TIME;
        // The alert ends when the same change is requested again. If Tanist itself has made the new
        // plan, a person must first approve or reject it, because the approvers still believe that
        // the change runs.
        let is_repeated = state.changes.iter().any(|(other, again)| {
            let is_decided = again.replaces.is_none()
                || was_approved(again)
                || matches!(again.status, ChangeStatus::Rejected { .. });
            other > id && again.plan.request == change.plan.request && is_decided
        });

        // If a recovery has elected the wrong replica, keep the alert even after a new request,
        // which brings no lost records back.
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
        // Delay the alert while Tanist may be planning the change again by itself. A person who
        // reacted to the alert would request the change a second time.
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

/// Describes running changes that cannot go on. They block the queue, and may have no person who
/// watches them: Tanist requests some by itself, such as the failback after a maintenance.
pub(super) fn held_changes(situation: Situation<'_>) -> impl Iterator<Item = AlertProblem> {
    let Situation {
        snapshot,
        state,
        readings,
        ..
    } = situation;
    // A pause of Tanist has an alert of its own.
    let running = state.changes.iter().filter(|(_, change)| {
        change.status == ChangeStatus::Running && !snapshot.constraints.paused
    });

    running.filter_map(move |(id, change)| {
        let text = match (wait_for_topic(state, readings, change), &change.held) {
            // If the other change runs, it ends or gets this alert itself.
            (Some(ChangeWait::OtherChange(other)), _) => {
                let is_paused = matches!(
                    state.changes.get(&other)?.status,
                    ChangeStatus::Paused { .. }
                );
                is_paused.then(|| change_behind_paused(*id, other))?
            }
            (_, why) => held_change(*id, why.as_ref()?, &snapshot.metadata),
        };
        Some(AlertProblem::ticket(id.to_string(), text, HELD_MAX))
    })
}

/// Describes changes whose leader elections have deleted records. They need an alert, because the
/// owners of the topics may not be the people who requested the change.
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

/// Describes failbacks whose leader elections have deleted records. They need an alert of their
/// own, because the incident ends with the failback, and may never have had an alert.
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

/// Describes failovers that have broken a house rule. The ticket lasts until the incident ends,
/// because the old leaders are back by then.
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

    // Ignore the partitions that Tanist's own changes are moving, because people have approved
    // those throttles.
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
