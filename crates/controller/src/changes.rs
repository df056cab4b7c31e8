//! Carries out changes of topics, replicas and leaders: those that people have requested, and
//! Tanist's own. `tanist-change-planner` makes their plans.

mod demotions;
pub(super) mod effects;
mod elections;
mod goal;
pub(super) mod lost_replicas;
mod next_part;
pub(super) mod promotions;
mod removals;
pub(super) mod restart;
pub(super) mod steps;
mod stop;
pub(super) mod views;

use super::failover::decision::DecisionContext;
use super::planning::RequestSender;
use lost_replicas::LostReplicas;
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::request::ChangeRequest;

/// Advances the running changes, the demotions, the promotions and the rolling restart, once per decision round.
/// `found` has the brokers with a finding.
///
/// Returns a change that Tanist itself wants to request. That request then takes the same path as a
/// person's.
pub(super) fn advance_changes(
    round: &mut DecisionContext<'_, '_>,
    lost_replicas: &mut LostReplicas,
    found: &[BrokerId],
) -> Option<(RequestSender, ChangeRequest)> {
    let outdated = steps::run_changes(round);
    demotions::keep_up_goals(round);
    promotions::promote_due_brokers(round);
    restart::watch_restart(round);

    if let Some(id) = outdated
        && let Some(change) = round.step.state.changes.get(&id)
        && round.step.state.may_plan_again(change)
    {
        return Some((
            RequestSender::OutdatedChange(id),
            change.plan.request.clone(),
        ));
    }

    Some((RequestSender::Tanist, lost_replicas.request(round, found)?))
}
