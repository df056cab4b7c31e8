//! Relates a decision that is already made to the earlier audit records of its incident.
//!
//! This is the only file in `failover` that reads incidents. It says how a decision is recorded and
//! reported, and never whether a plan runs.

use super::memory::{InactionLog, InactionUpdate, IncidentMemory};
use crate::state::State;
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::IncidentId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::plan::PlanDigest;

/// Counts a round in which Tanist does not act, and returns what that adds to the audit log.
pub(super) fn count_inaction(
    state: &State,
    memory: &mut IncidentMemory,
    id: IncidentId,
    why: &Inaction,
    now: Timestamp,
) -> InactionUpdate {
    let incident = state.incidents.get(&id);
    let recorded = incident.and_then(|incident| incident.inaction.as_ref());
    if recorded.is_none() {
        // The incident has no current reason for inaction, so Tanist has acted since the last one.
        // Forget that reason, so that it is recorded as new if it returns.
        memory.inaction = None;
    }

    let is_recorded = recorded.is_some_and(|recorded| recorded.same_kind(why));
    memory
        .inaction
        .get_or_insert_with(|| InactionLog::new(now, why))
        .record_round(now, why, is_recorded)
}

/// Returns whether `observe` mode has last recorded that it would run this plan.
pub(super) fn is_would_act_recorded(
    state: &State,
    id: Option<IncidentId>,
    plan: PlanDigest,
) -> bool {
    id.and_then(|id| state.incidents.get(&id))
        .is_some_and(|incident| incident.would_act == Some(plan))
}

/// Returns the plan that a new plan of the same incident follows: the one that waits for approval,
/// or the last that ran.
pub(crate) fn parent_plan(
    state: &State,
    incident: Option<IncidentId>,
    digest: PlanDigest,
) -> Option<PlanDigest> {
    let incident = incident?;

    let newest_pending = state
        .pending_approvals
        .iter()
        .filter(|(plan, pending)| pending.incident == incident && **plan != digest)
        .max_by_key(|(plan, pending)| (pending.record, **plan));
    if let Some((plan, _)) = newest_pending {
        return Some(*plan);
    }

    let (last, _) = state.incidents.get(&incident)?.last_plan?;
    (last != digest).then_some(last)
}

/// Returns for how long writes have stopped. The language model is told that after a plan has run.
pub(super) fn write_stop(state: &State, id: IncidentId) -> WriteStop {
    let incident = state.incidents.get(&id);
    incident.map_or(WriteStop::Unknown, |incident| incident.cost.writes())
}
