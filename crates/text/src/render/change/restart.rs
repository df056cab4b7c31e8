//! `tanist restart`: how far a rolling restart is, what it waits for, and why it has stopped.

use std::time::Duration;

use tanist_model::answer::restart::{RestartNext, RestartRefusal, RestartView};
use tanist_model::basics::ids::Actor;
use tanist_model::change::restart::{
    GOES_DOWN_WITHIN, KafkaProcess, Restart, RestartEvent, RestartPhase, RestartStatus,
    RestartStep, RestartStop,
};

use super::status::open_change;
use crate::render::Style;
use crate::render::answer::restart_check::restart_objections;
use crate::render::formatting::{
    duration_text, escape, full_sentence, join_and, utc_minute_text, wrap,
};
use crate::{Text, actions, text};

/// How to resume a rolling restart. `COMMAND` stays a placeholder, because the nodes do not know
/// the operator's command that restarts a process.
const RESUME: &str = "tanist restart resume --command COMMAND";

pub(crate) fn restart(view: &RestartView, style: Style) -> Text {
    let mut lines = restart_lines(&view.restart, RESUME);
    lines.extend(view.next.as_ref().and_then(restart_next));
    lines.iter().map(|line| wrap(line, style)).collect()
}

/// Returns the lines of `tanist status` and the web page about a restart that has not ended.
pub(crate) fn open_restart(restart: Option<&Restart>) -> Vec<Text> {
    restart
        .filter(|restart| !restart.has_ended())
        .map(|restart| restart_lines(restart, RESUME))
        .unwrap_or_default()
}

/// Says how far a restart is, and what to do next. `resume` is the command that goes on with it.
pub fn restart_lines(restart: &Restart, resume: &str) -> Vec<Text> {
    let by = escape(restart.by.name());
    let resume = actions::command(resume);
    let mut lines: Vec<Text> = vec![match &restart.status {
        RestartStatus::Running => {
            text!(
                "{by} runs a restart. Its last progress was at {} UTC.",
                utc_minute_text(restart.last_record_wall_ms)
            )
        }
        RestartStatus::Stopped(why) => text!("The restart has stopped: {}", stop_text(why)),
        RestartStatus::Done => {
            let took = Duration::from_millis(
                restart
                    .last_record_wall_ms
                    .saturating_sub(restart.began_wall_ms),
            );
            text!(
                "The restart is done after {}. All replicas are in sync.",
                duration_text(took)
            )
        }
        RestartStatus::Cancelled => "The restart was cancelled.".into(),
    }];

    let restarted = restart.in_phase(|phase| phase == RestartPhase::Restarted);
    let left =
        restart.in_phase(|phase| matches!(phase, RestartPhase::Waiting | RestartPhase::Chosen));
    lines.extend((!restarted.is_empty()).then(|| text!("Restarted: {}", join_and(restarted))));
    let restarting = restart
        .processes
        .iter()
        .filter(|(_, phase)| phase.is_restarting());
    lines.extend(restarting.map(|(process, phase)| restart_phase(*process, *phase).into()));
    lines.extend((!left.is_empty()).then(|| text!("Not restarted yet: {}", join_and(left))));

    match restart.status {
        RestartStatus::Running => lines.push(text!(
            "If the call of {by} has died, go on with: {}",
            resume
        )),
        RestartStatus::Stopped(_) => {
            lines.extend([
                text!("To go on: {}", resume),
                text!("To give up: {}", actions::command("tanist restart cancel")),
            ]);
        }
        RestartStatus::Done | RestartStatus::Cancelled => {}
    }

    lines
}

/// Says how far the restart of one process is.
pub fn restart_phase(process: KafkaProcess, phase: RestartPhase) -> String {
    let text = match (phase, process) {
        (RestartPhase::Waiting, _) => "is not restarted yet",
        (RestartPhase::Chosen, KafkaProcess::Broker(_)) => "is next, and its leaders move away",
        (RestartPhase::Chosen, KafkaProcess::Controller(_)) => "is next",
        (RestartPhase::CommandRuns { went_down: false }, _) => {
            "still runs, and its command has begun"
        }
        (RestartPhase::CommandRuns { went_down: true }, _) => {
            "went down, and its command has not ended yet"
        }
        (RestartPhase::CommandEnded { went_down: false }, _) => "has not gone down yet",
        (RestartPhase::CommandEnded { went_down: true }, _) => {
            "went down, and is not back in sync yet"
        }
        (RestartPhase::Restarted, _) => "is back and in sync",
    };

    format!("{process} {text}")
}

/// Says what a restart waits for. Returns `None` if it can take a step.
pub fn restart_next(next: &RestartNext) -> Option<Text> {
    let wait: Text = match next {
        RestartNext::Step(_) => return None,
        RestartNext::WaitForReturn(processes) => text!(" for {}.", join_and(processes)),
        RestartNext::WaitForBrokers(brokers) => {
            text!(" until all replicas on {} are in sync.", join_and(brokers))
        }
        RestartNext::WaitForControllers(silent) if silent.is_empty() => {
            " for a response from Kafka's controller.".into()
        }
        RestartNext::WaitForControllers(silent) => {
            text!(
                " until the active controller hears from {}.",
                join_and(silent)
            )
        }
        RestartNext::WaitForChange(change) => text!(" for a change. {}", open_change(change)),
        RestartNext::WaitForPromotion(broker) => text!(" until {broker} has its leadership back."),
        RestartNext::WaitForCheck(check) => {
            text!(
                " until {} may be restarted. {}",
                check.broker,
                restart_objections(check)
            )
        }
    };

    Some(text!("The restart waits{}", wait))
}

pub(crate) fn stop_text(why: &RestartStop) -> Text {
    match why {
        RestartStop::CommandFailed {
            process,
            exit_status,
        } => {
            let status = exit_status
                .map(|status| format!(" with exit status {status}"))
                .unwrap_or_default();
            text!(
                "the command for {process} has failed{status}. If {process} is down now, start it."
            )
        }
        RestartStop::NotRestarted(process) => text!(
            "Tanist has not seen {process} go down. Check that the command restarts {process}, \
             and that it no longer runs."
        ),
        RestartStop::OtherBrokerDown { broker, incident } => {
            text!(
                "{broker} went down although no command ran for it. Details: {}",
                actions::why(*incident)
            )
        }
        RestartStop::NotDemoted(change) => {
            text!(
                "the leaders have not moved away. Details: {}",
                actions::show_change(*change)
            )
        }
        RestartStop::WouldInterrupt(KafkaProcess::Broker(broker)) => text!(
            "Kafka cannot do without {broker} (details: {}). To restart it anyway, add \
             --accept-interruption.",
            actions::restart_check(*broker)
        ),
        RestartStop::WouldInterrupt(KafkaProcess::Controller(controller)) => text!(
            "the controllers have no majority without {controller}. To restart it anyway, add \
             --accept-interruption."
        ),
        RestartStop::MayNotAct => "Tanist was paused or set to mode observe.".into(),
        RestartStop::TrioRecovered => {
            "Tanist was recovered, and may have lost the audit records of later steps.".into()
        }
        RestartStop::TimedOut => {
            text!(
                "it made no progress in time (--timeout). See `{}` for the reason.",
                actions::status()
            )
        }
        RestartStop::CallEnded => "`tanist restart` was interrupted or had an error.".into(),
    }
}

/// Says what an audit record tells about a restart.
pub fn restart_record(event: &RestartEvent, by: &Actor) -> Text {
    let by = escape(by.name());
    match event {
        RestartEvent::Began { processes, .. } => {
            text!("{by} began a restart of {}", join_and(processes))
        }
        RestartEvent::Resumed { .. } => text!("{by} resumed the restart"),
        RestartEvent::Cancelled => text!("{by} cancelled the restart"),
        RestartEvent::Step(step) => match step {
            RestartStep::Choose(processes) => {
                text!("the restart goes on with {}", join_and(processes))
            }
            RestartStep::RunCommands(processes) => {
                text!("{by} runs the command for {}", join_and(processes))
            }
            RestartStep::CommandSkipped(process) => {
                text!("{by} has not run the command for {process}")
            }
            RestartStep::CommandSucceeded(process) => {
                text!("the command for {process} has succeeded")
            }
            RestartStep::WentDown(process) => text!("{process} went down for its restart"),
            RestartStep::Returned(process) => {
                restart_phase(*process, RestartPhase::Restarted).into()
            }
            RestartStep::Stop(why) => text!("the restart has stopped: {}", stop_text(why)),
            RestartStep::Finish => "the restart is done".into(),
        },
    }
}

pub(crate) fn restart_refusal(why: &RestartRefusal) -> Text {
    match why {
        RestartRefusal::NotBegun => {
            text!(
                "No restart is going on. To begin one: {}",
                actions::command("tanist restart --help")
            )
        }
        RestartRefusal::NotEnded { by } => text!(
            "The restart of {} has not ended, and only one runs at a time. To see how far it is: \
             {}",
            escape(by.name()),
            actions::command("tanist restart status")
        ),
        RestartRefusal::CommandMayRun(process) => text!(
            "The command of the cancelled restart may still stop {process}. Try again {} after \
             it has ended, or after its --timeout.",
            duration_text(GOES_DOWN_WITHIN)
        ),
        RestartRefusal::UnknownProcess { process, known } => full_sentence(&format!(
            "the cluster has no {process}, only {}",
            join_and(known)
        ))
        .into(),
        RestartRefusal::Paused => {
            text!(
                "Tanist is paused, so it cannot move leaders. To end that: {}",
                actions::resume()
            )
        }
        RestartRefusal::OutOfDate => {
            text!(
                "The restart has changed meanwhile: see `{}`.",
                actions::command("tanist restart status")
            )
        }
    }
}
