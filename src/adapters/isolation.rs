//! Runs `isolate.command`, the only step of a plan that is no request to Kafka.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use tokio::process::Command;

use crate::ports::{Actuator, Applied};
use tanist_kafka::{ApplyError, ReadBackResult};
use tanist_model::basics::ids::{BrokerId, Term};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Step};
use tanist_model::kafka::topology::PartitionSet;

/// The host of a hung broker often hangs too, and `ssh` would wait for it for minutes.
const TIME_LIMIT: Duration = Duration::from_secs(20);

/// Runs isolations, and passes all other steps on to Kafka.
#[derive(Debug)]
pub struct Isolator<A> {
    pub kafka: Arc<A>,
    /// The program and its arguments. Empty if the setting is missing.
    pub command: Vec<String>,
}

impl<A: Actuator> Actuator for Isolator<A> {
    async fn apply(&self, step: &Step, term: Term, within: Duration) -> Applied {
        let (Action::Isolate { broker }, Some((program, arguments))) =
            (&step.action, self.command.split_first())
        else {
            return self.kafka.apply(step, term, within).await;
        };

        let result = match run(program, arguments, *broker, TIME_LIMIT).await {
            Ok(()) => Ok(StepStatus::Done {
                applied: PartitionSet::default(),
                refused: Vec::new(),
            }),
            Err(error) => Err(ApplyError::Refused(
                StepRefusal::CommandFailed,
                format!("{error:#}"),
            )),
        };
        Applied {
            result,
            open_request: None,
        }
    }

    async fn read_back(&self, excluded: &BTreeSet<BrokerId>) -> ReadBackResult {
        self.kafka.read_back(excluded).await
    }
}

/// Runs the program without a shell. The error goes into the audit log, so it leaves out the
/// arguments: they may contain a password. The program does not get the variables with Tanist's own
/// secrets.
async fn run(
    program: &str,
    arguments: &[String],
    broker: BrokerId,
    limit: Duration,
) -> anyhow::Result<()> {
    let mut command = Command::new(program);
    command.args(
        arguments
            .iter()
            .map(|argument| argument.replace("{broker}", &broker.0.to_string())),
    );
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"TANIST_"))
    {
        command.env_remove(name);
    }

    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let child = command
        .spawn()
        .with_context(|| format!("cannot start {program}"))?;
    let Ok(output) = tokio::time::timeout(limit, child.wait_with_output()).await else {
        return Err(anyhow!(
            "{program} has not ended within {} s, and was stopped",
            limit.as_secs_f32()
        ));
    };

    let output = output.with_context(|| format!("cannot wait for {program}"))?;
    if output.status.success() {
        return Ok(());
    }

    let errors = String::from_utf8_lossy(&output.stderr);
    let last_line = errors
        .lines()
        .rfind(|line| !line.trim().is_empty())
        .unwrap_or("it has printed no error");
    Err(anyhow!(
        "{program} has ended with {}: {last_line}",
        output.status
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn shell(script: &str, limit: Duration) -> anyhow::Result<()> {
        run(
            "sh",
            &["-c".to_owned(), script.to_owned()],
            BrokerId(7),
            limit,
        )
        .await
    }

    #[tokio::test]
    async fn command_gets_the_broker_and_explains_failures() {
        shell("test kafka-{broker} = kafka-7", TIME_LIMIT)
            .await
            .unwrap();
        let failed = shell(
            "echo hello >&2; echo no route to host >&2; exit 255",
            TIME_LIMIT,
        )
        .await;

        assert_eq!(
            format!("{:#}", failed.unwrap_err()),
            "sh has ended with exit status: 255: no route to host"
        );
        let hung = shell("exec sleep 60", Duration::from_millis(100)).await;
        assert_eq!(
            format!("{:#}", hung.unwrap_err()),
            "sh has not ended within 0.1 s, and was stopped"
        );

        let missing = run(
            "no-such-program",
            &["secret".to_owned()],
            BrokerId(7),
            TIME_LIMIT,
        )
        .await;
        assert_eq!(
            format!("{:#}", missing.unwrap_err()),
            "cannot start no-such-program: No such file or directory (os error 2)"
        );
    }
}
