//! Runs `isolate.command`, the only step of a plan that is no request to Kafka.

use std::collections::BTreeSet;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};

use crate::ports::{Actuator, Applied};
use tanist_kafka_operations::{ApplyError, ReadBackResult};
use tanist_model::basics::ids::{BrokerId, Term, TopicId};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Step};
use tanist_model::kafka::metadata::PartitionSet;

/// The longest time that `isolate.command` may run. The host of a hung broker often hangs too, and
/// `ssh` would wait for it for minutes.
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
            only_elected: false,
        }
    }

    async fn read_back(
        &self,
        excluded: &BTreeSet<BrokerId>,
        topics: &BTreeSet<TopicId>,
    ) -> ReadBackResult {
        self.kafka.read_back(excluded, topics).await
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
        .process_group(0);
    let child = command
        .spawn()
        .with_context(|| format!("cannot start {program}"))?;
    let mut group = ProcessGroup(child);
    let Ok(ended) = tokio::time::timeout(limit, group.wait()).await else {
        return Err(anyhow!(
            "{program} has not ended within {} s, and was stopped",
            limit.as_secs_f32()
        ));
    };

    let (status, errors) = ended.with_context(|| format!("cannot wait for {program}"))?;
    if status.success() {
        return Ok(());
    }

    let errors = String::from_utf8_lossy(&errors);
    let last_line = errors
        .lines()
        .rfind(|line| !line.trim().is_empty())
        .unwrap_or("it has printed no error");
    Err(anyhow!("{program} has ended with {status}: {last_line}"))
}

/// A program that leads a process group. Unless the program has ended, dropping this value kills
/// the whole group: after a timeout, and when the node stops. Otherwise the `ssh` of a script could
/// go on, and kill a broker that has recovered meanwhile.
struct ProcessGroup(Child);

impl ProcessGroup {
    /// Waits for the end of the program, and returns its status and its standard error.
    async fn wait(&mut self) -> io::Result<(ExitStatus, Vec<u8>)> {
        // Read standard error to its end before waiting for the program. A background process can
        // keep the pipe open, so the group may still have to be killed. That is safe only until
        // `Child::wait` returns, because the group's ID can be reused afterwards.
        let mut errors = Vec::new();
        if let Some(pipe) = &mut self.0.stderr {
            pipe.read_to_end(&mut errors).await?;
        }

        Ok((self.0.wait().await?, errors))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let Some(id) = self.0.id() else {
            return;
        };

        if let Err(error) = killpg(Pid::from_raw(id.cast_signed()), Signal::SIGKILL) {
            tracing::warn!(%error, id, "cannot stop isolate.command; kill this process group");
        }
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::stat::Mode;
    use tokio::net::unix::pipe;
    use tokio::task::JoinHandle;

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

    /// Runs a script that starts a second process and then `last_command`. Returns once the second
    /// process runs, with a pipe that it keeps open.
    async fn start_script(last_command: &str, limit: Duration) -> (JoinHandle<()>, pipe::Receiver) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pipe");
        nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap();
        let mut pipe = pipe::OpenOptions::new().open_receiver(&path).unwrap();
        let script = format!("(echo; sleep 60) >{} & {last_command}", path.display());
        let command = tokio::spawn(async move {
            shell(&script, limit).await.unwrap_err();
        });

        pipe.read_u8().await.unwrap();
        (command, pipe)
    }

    async fn assert_closes(mut pipe: pipe::Receiver) {
        let closed = tokio::time::timeout(Duration::from_secs(30), pipe.read_u8()).await;
        assert!(closed.is_ok(), "the second process still runs");
    }

    #[tokio::test]
    async fn timeout_ends_all_processes_of_the_command() {
        let limit = Duration::from_secs(3);
        let (waits, has_exited) =
            tokio::join!(start_script("wait", limit), start_script("exit", limit));
        for (command, pipe) in [waits, has_exited] {
            command.await.unwrap();
            assert_closes(pipe).await;
        }
    }

    #[tokio::test]
    async fn stop_of_the_node_ends_all_processes_of_the_command() {
        let (command, pipe) = start_script("wait", Duration::from_secs(60)).await;
        command.abort();
        assert_closes(pipe).await;
    }
}
