//! How the audit records about a rolling restart alter the replicated state.

use tanist_model::audit::record::{AuditRecord, Body, OLDEST_RECORD_VERSION};
use tanist_model::basics::ids::Actor;
use tanist_model::change::restart::{
    KafkaProcess, Restart, RestartEvent, RestartPhase, RestartStatus, RestartStep, RestartStop,
};
use tanist_model::failover::decision::DecidedAction;

use super::State;

impl State {
    /// Makes a rolling restart check the cluster again before its next step, if a plan or an incident
    /// has begun since its last check.
    pub(super) fn outdate_restart_check(&mut self, record: &AuditRecord) {
        let is_news = match &record.body {
            Body::IncidentOpened(_) | Body::FailedAgain(_) => true,
            Body::Decided(decision) => matches!(decision.verdict, DecidedAction::Act { .. }),
            _ => false,
        };

        // All nodes must agree on `last_record`, and those that write only format 1 lack this rule.
        if is_news
            && record.version > OLDEST_RECORD_VERSION
            && let Some(restart) = self.restart.as_mut().filter(|own| !own.has_ended())
        {
            restart.last_record = self.head.index;
        }
    }

    pub(super) fn apply_restart(&mut self, record: &AuditRecord, event: &RestartEvent, by: &Actor) {
        if let RestartEvent::Began {
            call,
            processes,
            options,
        } = event
        {
            self.restart = Some(Restart {
                by: by.clone(),
                call: *call,
                options: *options,
                status: RestartStatus::Running,
                processes: processes
                    .iter()
                    .map(|process| (*process, RestartPhase::Waiting))
                    .collect(),
                last_record: self.head.index,
                last_record_at: record.at,
                began_wall_ms: record.wall_ms,
                last_record_wall_ms: record.wall_ms,
            });
        }

        let Some(restart) = &mut self.restart else {
            return;
        };

        restart.last_record = self.head.index;
        restart.last_record_at = record.at;
        restart.last_record_wall_ms = record.wall_ms;

        match event {
            RestartEvent::Began { .. } => {}
            RestartEvent::Resumed { call, options } => {
                restart.by = by.clone();
                restart.call = *call;
                restart.options = *options;
                restart.status = RestartStatus::Running;
                forget_choice(restart);

                // The call that resumes the restart never learns how the commands of the earlier
                // call end. So treat them as ended: only the Kafka processes can show whether they
                // worked.
                for phase in restart.processes.values_mut() {
                    end_command(phase);
                }
            }
            RestartEvent::Cancelled => restart.status = RestartStatus::Cancelled,
            RestartEvent::Step(step) => apply_step(restart, step),
        }
    }
}

fn apply_step(restart: &mut Restart, step: &RestartStep) {
    match step {
        RestartStep::Choose(processes) => {
            forget_choice(restart);
            for process in processes {
                set_phase(restart, process, RestartPhase::Chosen);
            }
        }
        RestartStep::RunCommands(processes) => {
            let phase = RestartPhase::CommandRuns { went_down: false };
            for process in processes {
                set_phase(restart, process, phase);
            }
        }
        RestartStep::CommandSkipped(process) => set_phase(restart, process, RestartPhase::Waiting),
        RestartStep::CommandSucceeded(process) => {
            if let Some(phase) = restart.processes.get_mut(process) {
                end_command(phase);
            }
        }
        RestartStep::WentDown(process) => {
            if let Some(
                RestartPhase::CommandRuns { went_down } | RestartPhase::CommandEnded { went_down },
            ) = restart.processes.get_mut(process)
            {
                *went_down = true;
            }
        }
        RestartStep::Returned(process) => set_phase(restart, process, RestartPhase::Restarted),
        RestartStep::Stop(why) => {
            forget_choice(restart);
            if let RestartStop::CommandFailed { process, .. } | RestartStop::NotRestarted(process) =
                why
            {
                set_phase(restart, process, RestartPhase::Waiting);
            }

            // If the restart has stopped already, keep the first reason. It explains the most.
            if restart.status == RestartStatus::Running {
                restart.status = RestartStatus::Stopped(why.clone());
            }
        }
        RestartStep::Finish => restart.status = RestartStatus::Done,
    }
}

fn set_phase(restart: &mut Restart, process: &KafkaProcess, phase: RestartPhase) {
    if let Some(known) = restart.processes.get_mut(process) {
        *known = phase;
    }
}

fn end_command(phase: &mut RestartPhase) {
    if let RestartPhase::CommandRuns { went_down } = *phase {
        *phase = RestartPhase::CommandEnded { went_down };
    }
}

/// Lets the chosen processes wait again. Their brokers then get their leadership back.
fn forget_choice(restart: &mut Restart) {
    for phase in restart.processes.values_mut() {
        if *phase == RestartPhase::Chosen {
            *phase = RestartPhase::Waiting;
        }
    }
}
