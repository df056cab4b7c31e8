//! `tanist restart`: asks the nodes who is next, and runs the person's command for that broker or
//! controller.
//!
//! The person's command is never sent to the nodes. Before it runs, the nodes record in the audit
//! log that it will. If their response is lost, that audit record can be wrong. This process then
//! compares the record with what it has really run, and reports the correction.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::Stdio;
use std::time::Duration;

use jiff::Timestamp;
use tokio::process::{Child, Command};

use super::client::{ApiEndpoint, is_unavailable};
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::{Respondent as _, request_id};
use crate::command_language::restart::{CallArguments, RestartCall, Start};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::restart::{RestartNext, RestartRefusal, RestartView};
use tanist_model::basics::ids::RequestId;
use tanist_model::change::restart::{
    KafkaProcess, Restart, RestartCommand, RestartPhase, RestartStatus, RestartStep, RestartStop,
};
use tanist_model::operator::request::RequestBody;
use tanist_text::Text;
use tanist_text::render::{self, Style};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A restart command is started only within this time after asking the nodes whether it may run. If
/// more time has passed, this machine may have been asleep, and the answer may be out of date.
const CHECK_VALID_FOR: Duration = Duration::from_secs(8);

/// The progress output mentions a wait only after this time, because shorter waits are normal.
const WAIT_SHOWN_AFTER: Duration = Duration::from_secs(10);

impl RestartCall {
    /// Runs the restart until it is done or has stopped, or until another call takes over.
    pub(super) async fn run(
        self,
        node: &mut ApiEndpoint,
        style: OutputStyle,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<ExitStatus> {
        let call = request_id();
        let options = self.arguments.options();
        let start = match self.start {
            Start::Begin(processes) => RestartCommand::Begin {
                call,
                processes,
                options,
            },
            Start::Resume => RestartCommand::Resume { call, options },
        };

        let answer = node.ask(&RequestBody::Restart(start)).await?;
        if !matches!(answer, OperatorResponse::Done { .. }) {
            return style.print(&answer, out);
        }

        let resume = self.arguments.resume_command();
        let running = BTreeMap::new();
        let ended = BTreeMap::new();
        let mut runner = Runner {
            node,
            call,
            arguments: self.arguments,
            running,
            ended,
        };

        let mut progress = ProgressLines {
            format: style.format,
            phases: BTreeMap::new(),
            wait: None,
            last_line_at: Timestamp::now(),
        };
        let ended = tokio::select! {
            ended = runner.run(&mut progress, out) => ended,
            _ = tokio::signal::ctrl_c() => {
                let message = "interrupted".to_owned();
                Err(CommandError { status: ExitStatus::No, message }.into())
            }
        };

        let view = match ended {
            Ok(view) => view,
            Err(error) => {
                runner.stop().await;
                let status = ExitStatus::of_error(&error);
                let message = format!("{error:#}. To go on: {resume}");
                return Err(CommandError { status, message }.into());
            }
        };

        let restart = &view.restart;
        let is_done = view.restart.status == RestartStatus::Done;
        if style.format == OutputFormat::Json {
            style.print(&OperatorResponse::Restart(Box::new(view)), out)?;
        } else if restart.call == call {
            // Line breaks would keep people from pasting the command.
            writeln!(
                out,
                "\n{}",
                Text::join(render::restart_lines(restart, &resume), "\n").plain()
            )?;
        } else {
            writeln!(
                out,
                "\n{} has taken over the restart: see `tanist restart status`",
                render::escape(restart.by.name())
            )?;
        }

        Ok(if is_done {
            ExitStatus::Yes
        } else {
            ExitStatus::No
        })
    }
}

struct Runner<'a> {
    node: &'a mut ApiEndpoint,
    call: RequestId,
    arguments: CallArguments,
    running: BTreeMap<KafkaProcess, Child>,
    /// For each broker or controller whose command has ended, the step that reports the result to
    /// the nodes.
    ended: BTreeMap<KafkaProcess, RestartStep>,
}

impl Runner<'_> {
    /// Drives the rolling restart until this process has nothing more to do, and returns the
    /// restart's state. It never kills a running command, because the command may be installing a
    /// patch.
    async fn run(
        &mut self,
        progress: &mut ProgressLines,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<RestartView> {
        let mut responded_at = Timestamp::now();
        loop {
            let asked_at = Timestamp::now();
            let answer = self.node.ask(&RequestBody::RestartStatus).await;
            if is_unavailable(&answer) && elapsed(responded_at) < self.arguments.timeout {
                let text =
                    answer.map_or_else(|error| error.to_string(), |answer| one_line(&answer));
                progress.show_wait(Some(format!("The restart waits for Tanist: {text}")), out)?;
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }

            let view = match answer? {
                OperatorResponse::Restart(view) => *view,
                other => return Err(error_of(&other)),
            };
            responded_at = Timestamp::now();
            progress.show(&view, out)?;
            self.collect_results();
            let restart = &view.restart;
            let is_own = view.restart.call == self.call;

            let step = match (self.unreported_result(restart), &view.next) {
                _ if !is_own => None,
                (Some(result), _) => Some(result),
                (None, Some(RestartNext::Step(step))) => Some(step.clone()),
                (None, _) => None,
            };
            match step {
                Some(step) if self.record(restart, &step).await? => match step {
                    RestartStep::RunCommands(processes) if elapsed(asked_at) < CHECK_VALID_FOR => {
                        processes
                            .into_iter()
                            .for_each(|process| self.start_command(process));
                    }
                    _ => {}
                },
                None if self.running.is_empty() && (!is_own || view.next.is_none()) => {
                    return Ok(view);
                }
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Looks for a command that the nodes have recorded as running, but that does not run in this
    /// process. Returns the step that reports its result, or that reports that it was never
    /// started.
    fn unreported_result(&self, restart: &Restart) -> Option<RestartStep> {
        let recorded = restart.in_phase(|phase| matches!(phase, RestartPhase::CommandRuns { .. }));
        let process = recorded
            .into_iter()
            .find(|process| !self.running.contains_key(process))?;
        Some(
            self.ended
                .get(&process)
                .cloned()
                .unwrap_or(RestartStep::CommandSkipped(process)),
        )
    }

    /// Returns whether the nodes have certainly recorded the step.
    async fn record(&mut self, restart: &Restart, step: &RestartStep) -> anyhow::Result<bool> {
        let command = RestartCommand::Advance {
            seen: restart.last_record,
            step: step.clone(),
        };
        let answer = self.node.ask(&RequestBody::Restart(command)).await;
        if is_unavailable(&answer) {
            return Ok(false);
        }

        match answer? {
            OperatorResponse::Done { .. } => Ok(true),
            OperatorResponse::Refused(RequestRefusal::Restart(RestartRefusal::OutOfDate)) => {
                Ok(false)
            }
            other => Err(error_of(&other)),
        }
    }

    fn start_command(&mut self, process: KafkaProcess) {
        let mut shell = Command::new("sh");
        // Standard output is for the progress, which may be JSON.
        shell
            .arg("-c")
            .arg(self.arguments.command_for(process))
            .stdin(Stdio::null())
            .stdout(std::io::stderr());
        match shell.spawn() {
            Ok(child) => {
                self.running.insert(process, child);
            }
            Err(error) => {
                // The restart stops even if this cannot be written.
                let _ = writeln!(std::io::stderr(), "cannot start sh: {error}");
                self.ended.insert(process, result_step(process, None));
            }
        }
    }

    fn collect_results(&mut self) {
        self.running.retain(|process, child| {
            let Some(ended) = child.try_wait().transpose() else {
                return true;
            };
            self.ended.insert(
                *process,
                result_step(*process, ended.ok().and_then(|status| status.code())),
            );
            false
        });
    }

    /// Tells the nodes that this `tanist restart` ends early. The brokers that were chosen for the
    /// next restart then get their leadership back at once.
    async fn stop(&mut self) {
        if let Ok(OperatorResponse::Restart(view)) =
            self.node.ask(&RequestBody::RestartStatus).await
            && view.restart.call == self.call
            && view.restart.status == RestartStatus::Running
        {
            // If this fails, the nodes stop the restart after its timeout.
            let _ = self
                .record(&view.restart, &RestartStep::Stop(RestartStop::CallEnded))
                .await;
        }
    }
}

fn result_step(process: KafkaProcess, exit_status: Option<i32>) -> RestartStep {
    match exit_status {
        Some(0) => RestartStep::CommandSucceeded(process),
        _ => RestartStep::Stop(RestartStop::CommandFailed {
            process,
            exit_status,
        }),
    }
}

fn one_line(answer: &OperatorResponse) -> String {
    render::answer(answer, Style::plain(u16::MAX))
        .trim_end()
        .trim_end_matches('.')
        .to_owned()
}

fn error_of(answer: &OperatorResponse) -> anyhow::Error {
    CommandError {
        status: ExitStatus::of_answer(answer),
        message: one_line(answer),
    }
    .into()
}

/// Uses the wall clock, because that also counts the time in which a laptop sleeps.
fn elapsed(since: Timestamp) -> Duration {
    Timestamp::now().duration_since(since).unsigned_abs()
}

/// Writes a line for each step of a process, and for each long wait. JSON output gets only the
/// result.
struct ProgressLines {
    format: OutputFormat,
    phases: BTreeMap<KafkaProcess, RestartPhase>,
    wait: Option<String>,
    last_line_at: Timestamp,
}

impl ProgressLines {
    fn show(&mut self, view: &RestartView, out: &mut impl Write) -> std::io::Result<()> {
        for (process, phase) in &view.restart.processes {
            if self
                .phases
                .insert(*process, *phase)
                .unwrap_or(RestartPhase::Waiting)
                != *phase
            {
                self.write(&render::restart_phase(*process, *phase), out)?;
            }
        }

        // Do not mention the wait for a process to return, because the line about its phase has
        // said that already.
        let next = view
            .next
            .as_ref()
            .filter(|next| !matches!(next, RestartNext::WaitForReturn(_)));
        self.show_wait(
            next.and_then(render::restart_next).map(|wait| wait.plain()),
            out,
        )
    }

    fn show_wait(&mut self, wait: Option<String>, out: &mut impl Write) -> std::io::Result<()> {
        if let Some(text) = &wait
            && wait != self.wait
            && elapsed(self.last_line_at) >= WAIT_SHOWN_AFTER
        {
            self.write(text, out)?;
            self.wait = wait;
        }
        Ok(())
    }

    fn write(&mut self, text: &str, out: &mut impl Write) -> std::io::Result<()> {
        self.last_line_at = Timestamp::now();
        self.wait = None;
        if self.format == OutputFormat::Table {
            writeln!(
                out,
                "{} UTC  {text}",
                self.last_line_at.strftime("%H:%M:%S")
            )?;
        }
        out.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::command_language::address::ApiAddress;
    use crate::server::socket::tests::serve_in;
    use tanist_model::basics::ids::BrokerId;
    use tanist_model::operator::request::OperatorRequest;

    const B1: KafkaProcess = KafkaProcess::Broker(BrokerId(1));

    fn arguments(command: String) -> CallArguments {
        let command = Some(command);
        let timeout = Duration::from_mins(30);
        CallArguments {
            command,
            controller_command: None,
            at_once: 1,
            timeout,
            accept_interruption: false,
        }
    }

    #[test]
    fn resume_command_repeats_the_options() {
        let controller_command = Some("restart {controller}".to_owned());
        let arguments = CallArguments {
            controller_command,
            at_once: 2,
            ..arguments("ssh kafka-{broker}".to_owned())
        };
        let expected = "--command 'ssh kafka-{broker}' --controller-command 'restart {controller}' \
                        --at-once 2";
        assert_eq!(
            arguments.resume_command(),
            format!("tanist restart resume {expected}")
        );

        let commands = [B1, "k101".parse().unwrap()].map(|process| arguments.command_for(process));
        assert_eq!(commands, ["ssh kafka-1", "restart 101"]);
    }

    /// The node records that the command runs, but its response is lost.
    #[tokio::test]
    async fn command_does_not_run_without_a_confirmed_record() {
        let folder = tempfile::tempdir().unwrap();
        let state = Arc::new(Mutex::new(Restart::sample("b1")));
        let node = move |request: OperatorRequest| {
            let mut restart = state.lock().unwrap();
            let mut answer = OperatorResponse::Done {
                record: None,
                plan: None,
                reassigning: None,
            };
            match request.body {
                RequestBody::Restart(RestartCommand::Resume { call, .. }) => restart.call = call,
                RequestBody::Restart(RestartCommand::Advance {
                    step: RestartStep::RunCommands(_),
                    ..
                }) => {
                    restart
                        .processes
                        .insert(B1, RestartPhase::CommandRuns { went_down: false });
                    answer = OperatorResponse::OutcomeUnknown;
                }
                RequestBody::Restart(RestartCommand::Advance { step, .. }) => {
                    assert_eq!(step, RestartStep::CommandSkipped(B1));
                    restart.processes = [(B1, RestartPhase::Waiting)].into();
                    restart.status = RestartStatus::Cancelled;
                }
                _ => {
                    let next = (!restart.has_ended())
                        .then(|| RestartNext::Step(RestartStep::RunCommands([B1].into())));
                    answer = OperatorResponse::Restart(Box::new(RestartView {
                        restart: restart.clone(),
                        next,
                    }));
                }
            }

            std::future::ready(answer)
        };

        serve_in(folder.path(), node).await;
        let mut node = ApiEndpoint {
            token: None,
            address: ApiAddress::Unix(folder.path().join("s")),
            tls: None,
            others: Vec::new(),
        };
        let arguments = arguments(format!("touch {}/{{broker}}", folder.path().display()));
        let style = OutputStyle {
            format: OutputFormat::Table,
            style: Style::plain(100),
            terminal_lines: None,
        };

        let mut out = Vec::new();
        let run = RestartCall {
            start: Start::Resume,
            arguments,
        }
        .run(&mut node, style, &mut out);
        assert_eq!(
            tokio::time::timeout(Duration::from_secs(20), run)
                .await
                .unwrap()
                .unwrap(),
            ExitStatus::No
        );

        assert!(!folder.path().join("1").exists());
    }
}
