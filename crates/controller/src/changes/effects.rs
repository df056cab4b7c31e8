//! Measures what changes have done, and undoes a balance of leaders that has made things worse.

use std::sync::Arc;
use std::time::Duration;

use crate::failover::decision::DecisionContext;
use crate::records::{IncidentRef, RecordWriter};
use tanist_change_planner::{change_effect, foreign_throttles, may_undo_itself, measure};
use tanist_failover::policy::Mode;
use tanist_model::audit::change::{Change, ChangeRecord, ChangeStatus};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{Actor, BrokerId, ChangeId, RequestId};
use tanist_model::basics::risk::Risk;
use tanist_model::basics::time::LogTime;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::BrokerState;

/// Tanist measures the effect of a change only while the cluster is calm, and waits at most this
/// long for that. Later, the traffic differs for other reasons.
const MEASURED_WITHIN: Duration = Duration::from_hours(1);

/// Records the state of the cluster before the first step of a change, and the throttles that this
/// step replaces.
pub(super) fn measure_before(round: &mut DecisionContext<'_, '_>, id: ChangeId, change: &Change) {
    // Do not measure once a step has run. A change that somebody has paused and resumed comes here
    // again.
    if change.has_begun() {
        return;
    }

    let state = round.step.state;
    let readings = round.step.observations.tracker.readings();
    let throttles = foreign_throttles(
        &change.plan,
        readings,
        state.changes.values(),
        round.snapshot.taken_at,
    );
    if change.began.is_some() && throttles == change.foreign_throttles {
        return;
    }

    if let Some(cluster) = measure(&change.plan, readings, &state.past_changes()) {
        round
            .records
            .write_change(id, ChangeRecord::Began { cluster, throttles });
    }
}

/// Records what the last change has done, once the cluster is calm. If new leaders have made things
/// worse, Tanist restores the old ones.
pub(super) fn measure_after(round: &mut DecisionContext<'_, '_>) {
    let state = round.step.state;
    let now = round.snapshot.taken_at;
    let policy = &round.step.options.policy;

    // Measure only the change that began last. The effect of an older one cannot be told apart from
    // it.
    let last = state
        .changes
        .iter()
        .filter_map(|(id, change)| Some((change.began.as_ref()?, *id, change)))
        .max_by_key(|((at, _), id, _)| (*at, *id));
    let Some(((began_at, before), id, change)) = last else {
        return;
    };

    let Some(ended_at) = change.ended_at else {
        return;
    };
    if change.status != ChangeStatus::Done {
        return;
    }

    let wait = policy.change.measure_after;
    let ended_ago = now.since(ended_at);
    let is_due = change.effect.is_none()
        && ended_ago >= wait
        && ended_ago < wait.saturating_add(MEASURED_WITHIN);

    // Demotions, promotions and recoveries are not measured, because they are meant to make other
    // brokers busier.
    let request = &change.plan.request;
    if !is_due || request.demotes_or_promotes() || request.is_recovery() || !is_calm(round) {
        return;
    }

    let readings = round.step.observations.tracker.readings();
    let past = state.past_changes();
    let Some(after) = measure(&change.plan, readings, &past) else {
        return;
    };

    let effect = change_effect(
        &change.plan,
        before,
        after,
        ended_at.since(*began_at),
        readings,
    );
    let is_worse = !effect.worse.is_empty();

    // If things look worse, keep measuring until twice the usual delay has passed. Trouble that
    // passes by itself should not alarm anybody.
    if is_worse && ended_ago < wait.saturating_mul(2) {
        return;
    }

    round.records.write_change(
        id,
        ChangeRecord::Measured {
            effect: Box::new(effect),
        },
    );

    let constraints = &round.snapshot.constraints;
    let may_act = policy.mode == Mode::Auto && !constraints.paused;
    if is_worse
        && may_act
        && may_undo_itself(&change.plan)
        && let Ok(plan) = round.step.plan_now(&ChangeRequest::Undo { change: id })
        && plan.risk <= Risk::Reversible
    {
        start_own_change(round.records, now, plan, RequestId(id.0.0));
    }
}

/// Records a change that Tanist itself requests, and that needs no approval.
pub(super) fn start_own_change(
    records: &mut RecordWriter,
    now: LogTime,
    plan: Arc<ChangePlan>,
    request: RequestId,
) {
    let record = ChangeRecord::Requested {
        plan,
        approvals_needed: 0,
        expires_at: now,
        by: Actor::Tanist,
        request,
        replaces: None,
        by_assistant: false,
        reason: None,
    };
    records.write(IncidentRef::New, Body::Change(record));
}

/// Returns whether the cluster is calm enough to measure the effect of a change: all brokers with
/// replicas are active and have no outage, and no plan or reassignment runs.
fn is_calm(round: &DecisionContext<'_, '_>) -> bool {
    let has_outage = round
        .step
        .state
        .outages()
        .any(|(broker, _)| has_replicas(broker, round.snapshot));
    !has_outage && is_idle(round)
}

/// Returns whether all brokers with replicas are active, and neither a plan nor a reassignment
/// runs.
fn is_idle(round: &DecisionContext<'_, '_>) -> bool {
    let state = round.step.state;
    let snapshot = round.snapshot;
    let mut brokers = snapshot.metadata.brokers.iter();

    state.intents.is_empty()
        && !brokers
            .any(|(id, broker)| broker.state != BrokerState::Active && has_replicas(*id, snapshot))
        && !snapshot
            .metadata
            .partitions
            .values()
            .any(|partition| partition.reassigning)
}

fn has_replicas(broker: BrokerId, snapshot: &Snapshot) -> bool {
    snapshot
        .loads
        .get(&broker)
        .is_some_and(|load| load.replicas > 0)
}
