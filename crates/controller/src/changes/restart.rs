//! Watches a rolling restart, and stops it as soon as something unexpected happens.

use std::time::Duration;

use crate::context::{StepContext, cannot_act};
use crate::failover::decision::DecisionContext;
use crate::records::IncidentRef;
use crate::state::State;
use tanist_failover::detect::{Contact, Process};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{Actor, ChangeId, ControllerId};
use tanist_model::change::request::ChangeRequest;
use tanist_model::change::restart::{
    GOES_DOWN_WITHIN, KafkaProcess, Restart, RestartEvent, RestartPhase, RestartStatus,
    RestartStep, RestartStop,
};
use tanist_observe::partition_health::is_in_sync;

/// A Kafka controller counts as down if it has not fetched from the active controller for this
/// long. A running one fetches every 0.5 s, and a restart takes several times as long.
const CONTROLLER_DOWN_AFTER: Duration = Duration::from_millis(1500);

pub(crate) fn open_restart(state: &State) -> Option<&Restart> {
    state
        .restart
        .as_ref()
        .filter(|restart| !restart.has_ended())
}

/// Records that the restarted processes have gone down or are back, and stops the rolling restart
/// if something unexpected has happened.
pub(crate) fn watch_restart(round: &mut DecisionContext<'_, '_>) {
    let Some(restart) = open_restart(round.step.state) else {
        return;
    };

    let mut steps = Vec::new();
    for (&process, &phase) in &restart.processes {
        let may_return = phase == RestartPhase::CommandEnded { went_down: true };
        if may_return && is_back(round, process) {
            steps.push(RestartStep::Returned(process));
        } else if phase.may_go_down() && is_down(round, process) {
            steps.push(RestartStep::WentDown(process));
        }
    }
    if restart.status == RestartStatus::Running {
        steps.extend(surprise(round.step, restart).map(RestartStep::Stop));
    }

    for step in steps {
        let body = Body::Restart {
            event: RestartEvent::Step(step),
            by: Actor::Tanist,
            request: None,
        };
        round.records.write(IncidentRef::None, body);
    }
}

fn is_down(round: &DecisionContext<'_, '_>, process: KafkaProcess) -> bool {
    match process {
        KafkaProcess::Broker(broker) => {
            matches!(
                round.health.of(broker).process,
                Process::Down | Process::Dead
            )
        }
        KafkaProcess::Controller(controller) => !follows(round, controller),
    }
}

fn is_back(round: &DecisionContext<'_, '_>, process: KafkaProcess) -> bool {
    let snapshot = round.snapshot;
    match process {
        KafkaProcess::Broker(broker) => {
            round.health.of(broker).contact == Contact::Reachable
                && snapshot.metadata.is_active(broker)
                && is_in_sync(broker, &snapshot.metadata)
        }
        KafkaProcess::Controller(controller) => follows(round, controller),
    }
}

fn follows(round: &DecisionContext<'_, '_>, controller: ControllerId) -> bool {
    let readings = round.step.observations.tracker.readings();
    let fetched_ago = readings.voters.get(&controller).copied().flatten();
    fetched_ago.is_some_and(|ago| ago < CONTROLLER_DOWN_AFTER)
}

/// Returns why a running restart has to stop.
pub(crate) fn surprise(context: &StepContext<'_>, restart: &Restart) -> Option<RestartStop> {
    if cannot_act(context).is_some() {
        return Some(RestartStop::MayNotAct);
    }

    let restarting = restart.in_phase(RestartPhase::is_restarting);
    for (broker, outage) in context.state.outages() {
        let is_new = outage.failed_at > restart.last_record_at;
        if is_new
            && outage.cause.has_stopped()
            && !restarting.contains(&KafkaProcess::Broker(broker))
        {
            return Some(RestartStop::OtherBrokerDown {
                broker,
                incident: outage.incident,
            });
        }
    }

    if let Some(change) = failed_demotion(context.state, restart) {
        return Some(RestartStop::NotDemoted(change));
    }

    let waited = context.log_time.since(restart.last_record_at);
    let timeout = restart.options.timeout;
    let still_up =
        restart.in_phase(|phase| phase == RestartPhase::CommandEnded { went_down: false });
    if waited >= GOES_DOWN_WITHIN.min(timeout)
        && let Some(process) = still_up.first()
    {
        return Some(RestartStop::NotRestarted(*process));
    }

    (waited >= timeout).then_some(RestartStop::TimedOut)
}

/// Returns the demotion of the chosen brokers if it has failed, has expired or was rejected.
fn failed_demotion(state: &State, restart: &Restart) -> Option<ChangeId> {
    let broker = restart
        .in_phase(|phase| phase == RestartPhase::Chosen)
        .first()?
        .broker()?;
    let (id, change) =
        state
            .changes
            .iter()
            .rev()
            .find(|(_, change)| match &change.plan.request {
                ChangeRequest::Demote { brokers, .. } => brokers.contains(&broker),
                _ => false,
            })?;

    (change.has_ended() && change.status != ChangeStatus::Done).then_some(*id)
}
