//! Gives a broker the replicas back that it has lost during a failover, as a person would with
//! `tanist change return`.
//!
//! Tanist does so only if its own request can have removed them. In any other case, another tool
//! may want fewer replicas, so Tanist only alerts.

use std::sync::Arc;
use std::time::Duration;

use super::effects::start_own_change;
use crate::context::{StepContext, cannot_act};
use crate::failover::decision::DecisionContext;
use crate::planning::PLANNING_TIME_MAX;
use crate::records::RecordWriter;
use crate::state::State;
use tanist_change_planner::tanist_settings::plan_tanist_change;
use tanist_failover::detect::Contact;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{Actor, BrokerId, ChangeId, IncidentId, RequestId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::settings::changeable::FAST_FAILOVER;

/// How long a change that gave lost replicas back counts toward `RETURNS_MAX`.
const REPEAT_AFTER: Duration = Duration::from_hours(1);

/// How many changes may give lost replicas back to one broker within `REPEAT_AFTER`. Several can be
/// needed, because a change leaves out the partitions that cannot move yet.
const RETURNS_MAX: usize = 3;

/// How often Tanist checks the partitions of open incidents for lost replicas.
const RETURN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Sets `act.fast_failover` to `never` if a fast failover has made Kafka remove replicas, although
/// Kafka responded to the request in time. Returns whether it has changed the setting. A person can
/// set it back like any other setting.
pub(crate) fn switch_off_fast_failover(
    context: &StepContext<'_>,
    records: &mut RecordWriter,
) -> bool {
    let state = context.state;
    let harmed = state.outages().find(|(broker, outage)| {
        state
            .repair(*broker)
            .is_some_and(|repair| repair.removed_replicas_at_once)
            && !is_switched_since(outage.incident, state)
    });
    let Some(incident) = harmed.map(|(_, outage)| outage.incident) else {
        return false;
    };

    let request = ChangeRequest::TanistSetting {
        name: FAST_FAILOVER.to_owned(),
        value: Some(FastFailover::Never.to_string()),
        reason: format!("a fast failover has removed replicas in {incident}")
            .parse()
            .ok(),
    };
    let Some(Ok(plan)) = plan_tanist_change(
        &request,
        context.file_policy,
        &state.settings,
        &state.changes,
    ) else {
        return false;
    };

    start_own_change(
        records,
        context.log_time,
        Arc::new(plan),
        RequestId(incident.0),
    );
    true
}

/// Returns whether Tanist itself has changed `act.fast_failover` since an incident was opened.
fn is_switched_since(incident: IncidentId, state: &State) -> bool {
    state
        .changes
        .range(ChangeId(incident)..)
        .filter(|(_, change)| change.by == Actor::Tanist)
        .filter_map(|(_, change)| change.plan.tanist_setting())
        .any(|(name, ..)| name == FAST_FAILOVER)
}

/// Looks for lost replicas at intervals.
#[derive(Debug, Default)]
pub(crate) struct LostReplicas {
    return_check_due_at: Timestamp,
}

impl LostReplicas {
    /// Returns the request that gives one broker all its lost replicas back, as soon as that broker
    /// is healthy. `found` has the brokers with a finding.
    pub(crate) fn request(
        &mut self,
        round: &DecisionContext<'_, '_>,
        found: &[BrokerId],
    ) -> Option<ChangeRequest> {
        let now = round.step.now.at;
        let state = round.step.state;
        let snapshot = round.snapshot;
        if now < self.return_check_due_at {
            return None;
        }

        self.return_check_due_at = now.plus(RETURN_CHECK_INTERVAL);
        let lost = state.replicas_to_return(&snapshot.metadata);

        // Look only at the changes since the oldest open outage began. An older return of the
        // broker, for example after a drain, says nothing about this loss.
        let (_, oldest) = state.outages().next()?;
        let since = ChangeId(oldest.incident);
        for broker in lost.into_keys() {
            let is_healthy = snapshot.metadata.is_active(broker)
                && round.health.of(broker).contact == Contact::Reachable
                && !found.contains(&broker)
                && !snapshot.constraints.maintenance.contains(&broker);

            let request = ChangeRequest::Return { broker };
            if is_healthy && may_request(&request, since, round) {
                self.return_check_due_at = now.plus(PLANNING_TIME_MAX);
                return Some(request);
            }
        }

        None
    }
}

/// Returns whether Tanist may request the return of lost replicas now. Changes before `since` are
/// ignored.
///
/// Tanist does not repeat a request that has failed or was rejected, because people know about it.
/// It also gives up if the return is needed again and again, because another tool then takes the
/// replicas away.
fn may_request(request: &ChangeRequest, since: ChangeId, round: &DecisionContext<'_, '_>) -> bool {
    let state = round.step.state;
    let mut same = state
        .changes
        .range(since..)
        .map(|(_, change)| change)
        .filter(|change| change.plan.request == *request);

    let done = same
        .clone()
        .filter(|change| change.status == ChangeStatus::Done)
        .filter_map(|change| change.ended_at)
        .filter(|ended_at| round.step.log_time.since(*ended_at) < REPEAT_AFTER)
        .count();
    let is_known = same.next_back().is_some_and(|last| {
        !matches!(
            last.status,
            ChangeStatus::Done | ChangeStatus::OutOfDate { .. } | ChangeStatus::Expired
        )
    });

    cannot_act(round.step).is_none() && state.queue().is_empty() && done < RETURNS_MAX && !is_known
}
