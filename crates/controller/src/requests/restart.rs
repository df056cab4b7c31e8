//! Keeps the progress of a rolling restart.
//!
//! `crates/monitor/src/next_restart.rs` decides which processes are restarted next. `tanist
//! restart` records that decision here before it runs a command. So after a crash of that program
//! or of a node, the state still shows each process that may go down.

use std::collections::BTreeSet;

use super::operators::RequestContext;
use crate::changes::restart::{open_restart, surprise};
use crate::context::{StepContext, cannot_act};
use crate::records::IncidentRef;
use tanist_model::answer::change::ChangeWait;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::restart::RestartRefusal;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, RecordIndex};
use tanist_model::change::restart::{
    GOES_DOWN_WITHIN, KafkaProcess, RestartCommand, RestartEvent, RestartPhase, RestartStatus,
    RestartStep,
};

impl RequestContext<'_, '_> {
    /// Records what a call of `tanist restart` requests.
    pub(super) fn record_restart(
        &mut self,
        command: &RestartCommand,
    ) -> Result<(), RequestRefusal> {
        let event = event_for(self.step, command)?;
        let chosen: BTreeSet<BrokerId> = match &event {
            RestartEvent::Step(RestartStep::Choose(next)) => {
                next.iter().filter_map(|next| next.broker()).collect()
            }
            _ => BTreeSet::new(),
        };
        let demotion = if chosen.is_empty() {
            None
        } else {
            Some(
                self.demotion_for_work(chosen)
                    .map_err(RequestRefusal::Change)?,
            )
        };

        let body = Body::Restart {
            event,
            by: self.actor(),
            request: Some(self.request.id),
        };

        let done = OperatorResponse::Done {
            record: None,
            plan: None,
            reassigning: None,
        };
        self.records
            .write_for(self.sender, IncidentRef::None, body, done);
        if let Some(demotion) = demotion {
            self.records.write(IncidentRef::New, demotion);
        }

        Ok(())
    }
}

fn event_for(
    context: &StepContext<'_>,
    command: &RestartCommand,
) -> Result<RestartEvent, RequestRefusal> {
    let is_open = open_restart(context.state).is_some();
    match command {
        RestartCommand::Begin {
            call,
            processes,
            options,
        } => {
            check_may_act(context)?;
            check_last_restart(context).map_err(RequestRefusal::Restart)?;
            let processes = find_processes(context, processes.as_ref())?;
            Ok(RestartEvent::Began {
                call: *call,
                processes,
                options: *options,
            })
        }
        RestartCommand::Resume { .. } | RestartCommand::Cancel if !is_open => {
            Err(RequestRefusal::Restart(RestartRefusal::NotBegun))
        }
        RestartCommand::Resume { call, options } => {
            check_may_act(context)?;
            Ok(RestartEvent::Resumed {
                call: *call,
                options: *options,
            })
        }
        RestartCommand::Cancel => Ok(RestartEvent::Cancelled),
        RestartCommand::Advance { seen, step } if is_possible(context, *seen, step) => {
            Ok(RestartEvent::Step(step.clone()))
        }
        RestartCommand::Advance { .. } => Err(RequestRefusal::Restart(RestartRefusal::OutOfDate)),
    }
}

fn check_may_act(context: &StepContext<'_>) -> Result<(), RequestRefusal> {
    match cannot_act(context) {
        None => Ok(()),
        Some(ChangeWait::ObserveOnly) => Err(RequestRefusal::ObserveOnly),
        Some(_) => Err(RequestRefusal::Restart(RestartRefusal::Paused)),
    }
}

/// Refuses a new rolling restart while the last one has not ended, or while one of its commands may
/// still stop a process.
fn check_last_restart(context: &StepContext<'_>) -> Result<(), RestartRefusal> {
    let Some(last) = &context.state.restart else {
        return Ok(());
    };

    if !last.has_ended() {
        return Err(RestartRefusal::NotEnded {
            by: last.by.clone(),
        });
    }

    // Wait longer if a restart command was still running. It may install patches for a long time
    // before it stops the process.
    let command_runs = !last
        .in_phase(|phase| phase == RestartPhase::CommandRuns { went_down: false })
        .is_empty();
    let wait = if command_runs {
        last.options.timeout.max(GOES_DOWN_WITHIN)
    } else {
        GOES_DOWN_WITHIN
    };

    if context.log_time.since(last.last_record_at) < wait
        && let Some(process) = last.in_phase(RestartPhase::may_go_down).first()
    {
        return Err(RestartRefusal::CommandMayRun(*process));
    }

    Ok(())
}

/// Returns the Kafka processes with these IDs, or all of them. A broker that is down and has no
/// replicas counts as retired, and is left out.
fn find_processes(
    context: &StepContext<'_>,
    wanted: Option<&BTreeSet<KafkaProcess>>,
) -> Result<BTreeSet<KafkaProcess>, RequestRefusal> {
    let readings = context.observations.tracker.readings();
    let current = readings
        .metadata
        .as_ref()
        .ok_or(RequestRefusal::NoMetadata)?;
    if readings.controller.is_none() {
        return Err(RequestRefusal::NoMetadata);
    }

    let brokers = current
        .loads
        .iter()
        .filter(|(id, load)| current.metadata.is_active(**id) || load.replicas > 0);
    let controllers = readings
        .voters
        .keys()
        .filter(|id| !current.metadata.brokers.contains_key(&BrokerId(id.0)));
    let known: BTreeSet<KafkaProcess> = brokers
        .map(|(id, _)| KafkaProcess::Broker(*id))
        .chain(controllers.copied().map(KafkaProcess::Controller))
        .collect();

    let Some(wanted) = wanted else {
        return Ok(known);
    };

    let mut found = BTreeSet::new();
    for &process in wanted {
        let same = known.iter().find(|known| known.id() == process.id());
        let Some(&same) = same else {
            let why = RestartRefusal::UnknownProcess { process, known };
            return Err(RequestRefusal::Restart(why));
        };
        found.insert(same);
    }

    Ok(found)
}

/// Returns whether `tanist restart` may record this step of a rolling restart. Nothing may have
/// happened since the audit record `seen`, on which it based the step.
fn is_possible(context: &StepContext<'_>, seen: RecordIndex, step: &RestartStep) -> bool {
    let Some(restart) = &context.state.restart else {
        return false;
    };
    if restart.last_record != seen {
        return false;
    }

    match step {
        RestartStep::Choose(_) | RestartStep::RunCommands(_) | RestartStep::Finish => {
            restart.status == RestartStatus::Running && surprise(context, restart).is_none()
        }
        RestartStep::CommandSkipped(_)
        | RestartStep::CommandSucceeded(_)
        | RestartStep::Stop(_) => true,
        // Only Tanist's nodes observe that a process goes down or returns, so a client may not
        // report it.
        RestartStep::WentDown(_) | RestartStep::Returned(_) => false,
    }
}
