//! Promotes brokers whose demotion is over, as a person would with `tanist promote`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::effects::start_own_change;
use crate::context::cannot_act;
use crate::failover::decision::DecisionContext;
use tanist_failover::detect::Contact;
use tanist_failover::plan::is_stable;
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{BrokerId, RequestId};
use tanist_model::basics::time::LogTime;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::snapshot::Snapshot;
use tanist_observe::partition_health::is_in_sync;

/// How long Tanist waits after a promotion or a demotion has failed, before it requests the next one.
pub(super) const REPEAT_AFTER: Duration = Duration::from_mins(10);

/// Starts the promotion of the brokers whose demotion has expired. It needs no approval, because
/// the end time was a part of the demotion.
pub(crate) fn promote_due_brokers(round: &mut DecisionContext<'_, '_>) {
    end_overruled_promotions(round);

    let state = round.step.state;
    let brokers: BTreeSet<BrokerId> = state
        .demotions
        .keys()
        .copied()
        .filter(|id| is_due(round, *id))
        .collect();
    if cannot_act(round.step).is_none()
        && !brokers.is_empty()
        && state.queue().is_empty()
        && let Ok(plan) = round.step.plan_now(&ChangeRequest::Promote { brokers })
    {
        start_own_change(
            round.records,
            round.snapshot.taken_at,
            plan,
            RequestId(state.head.index.0),
        );
    }
}

fn is_due(round: &DecisionContext<'_, '_>, broker: BrokerId) -> bool {
    let state = round.step.state;
    let snapshot = round.snapshot;
    let policy = &round.step.options.policy;
    let now = snapshot.taken_at;
    let is_over = state
        .demotions
        .get(&broker)
        .and_then(|demotion| demotion.until)
        .is_some_and(|until| now >= until);

    if !is_over
        || is_worked_on(broker, round)
        || round.health.of(broker).contact != Contact::Reachable
    {
        return false;
    }

    // After a failure, the broker has to be healthy for as long as before a failback.
    if snapshot.outage(broker).is_some() && !is_stable(broker, snapshot, policy) {
        return false;
    }

    !snapshot.may_lead(broker).is_suspected()
        && state.open_demotion(&[broker].into()).is_none()
        && snapshot.metadata.is_active(broker)
        && !state
            .changes
            .values()
            .any(|change| is_recent_attempt(change, broker, now))
        && is_in_sync(broker, &snapshot.metadata)
}

/// Returns whether a broker is in maintenance, or a rolling restart has come to it.
pub(super) fn is_worked_on(broker: BrokerId, round: &DecisionContext<'_, '_>) -> bool {
    let restart = round.step.state.restart.as_ref();
    round.snapshot.constraints.maintenance.contains(&broker)
        || restart.is_some_and(|restart| restart.works_on(broker))
}

/// Returns whether a change is a promotion of this broker that is still open, or has recently ended
/// without success.
fn is_recent_attempt(change: &Change, broker: BrokerId, now: LogTime) -> bool {
    let ChangeRequest::Promote { brokers } = &change.plan.request else {
        return false;
    };

    brokers.contains(&broker)
        && change.status != ChangeStatus::Done
        && change
            .ended_at
            .is_none_or(|at| now.since(at) < REPEAT_AFTER)
}

fn end_overruled_promotions(round: &mut DecisionContext<'_, '_>) {
    for (id, change) in round.step.state.queue() {
        if let Some(why) = promotion_stop(change, round.snapshot) {
            round
                .records
                .write_status(id, ChangeStatus::OutOfDate { why });
        }
    }
}

/// Returns why a promotion must end: the maintenance of one of its brokers has begun meanwhile, or
/// that broker was demoted again.
pub(super) fn promotion_stop(change: &Change, snapshot: &Snapshot) -> Option<ChangeRefusal> {
    let ChangeRequest::Promote { brokers } = &change.plan.request else {
        return None;
    };

    let constraints = &snapshot.constraints;
    if let Some(broker) = brokers.intersection(&constraints.maintenance).next() {
        return Some(ChangeRefusal::InMaintenance { broker: *broker });
    }
    let is_demoted_again = !brokers.is_disjoint(&newly_demoted(change, snapshot));
    is_demoted_again.then_some(ChangeRefusal::ClusterChanged)
}

/// Returns the brokers that other changes have demoted since this one was planned.
pub(super) fn newly_demoted(change: &Change, snapshot: &Snapshot) -> BTreeSet<BrokerId> {
    &snapshot.constraints.demoted - &change.known_demotions
}
