//! Child processes that die with the lab, even if the lab is killed.
//!
//! `setpriv --pdeathsig KILL` makes the kernel kill the child when the *thread* that started it
//! ends. Test threads end early, so each cluster has a thread that starts all its processes. If the
//! lab dies before `setpriv` has run, the kernel does nothing. The child therefore checks whether
//! the lab is still its parent before it starts the program.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

use crate::LabError;
use tanist_platform::clock;

/// Priority (as in `nice`) of controllers, Tanist nodes and proxies. In production they do not
/// share cores with the brokers and their clients. Without the permission to set it, they run with
/// normal priority.
pub(crate) const HIGH_PRIORITY: i32 = -10;

#[derive(Debug)]
pub(crate) struct ProcessSpawner {
    requests: mpsc::Sender<SpawnRequest>,
}

#[derive(Debug)]
struct SpawnRequest {
    command: Command,
    reply: mpsc::Sender<io::Result<Child>>,
}

impl ProcessSpawner {
    /// Starts the thread. It ends when the `ProcessSpawner` is dropped, and the kernel then kills
    /// all remaining processes.
    pub(crate) fn start() -> Result<Self, LabError> {
        let (requests, inbox) = mpsc::channel::<SpawnRequest>();
        thread::Builder::new()
            .name("lab-spawner".to_owned())
            .spawn(move || {
                while let Ok(SpawnRequest { mut command, reply }) = inbox.recv() {
                    // The caller may no longer wait. The process then ends with its `Process` value
                    // or with this thread.
                    let _result = reply.send(command.spawn());
                }
            })
            .map_err(LabError::socket("start the thread that starts processes"))?;
        Ok(Self { requests })
    }

    /// Starts a program that dies with the lab. Its output is appended to `log`.
    pub(crate) fn spawn(
        &self,
        name: &str,
        program: &[String],
        log: &Path,
    ) -> Result<Process, LabError> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .map_err(LabError::file("open", log))?;
        let errors = file.try_clone().map_err(LabError::file("open", log))?;
        let mut command = child_command(std::process::id(), program);
        command.stdin(Stdio::null()).stdout(file).stderr(errors);
        let (reply, response) = mpsc::channel();
        let gone = |_| io::Error::other("the thread that starts processes has ended");

        let child = self
            .requests
            .send(SpawnRequest { command, reply })
            .map_err(|_| gone(()))
            .and_then(|()| response.recv().map_err(|_| gone(()))?)
            .map_err(|source| LabError::ProgramMissing {
                program: "setpriv",
                package: "util-linux",
                source,
            })?;

        Ok(Process {
            name: name.to_owned(),
            pid: child.id(),
            child: Mutex::new(child),
            was_told_to_exit: AtomicBool::new(false),
            log: log.to_owned(),
        })
    }
}

/// Returns the command that runs `program`, but only if `parent` is still its parent process.
fn child_command(parent: u32, program: &[String]) -> Command {
    let mut command = Command::new("setpriv");
    command.args([
        "--pdeathsig",
        "KILL",
        "--",
        "sh",
        "-c",
        r#"[ "$PPID" = "$0" ] && exec "$@""#,
        &parent.to_string(),
    ]);
    command.args(program);
    command
}

/// A child process. Dropping it kills and reaps it.
#[derive(Debug)]
pub(crate) struct Process {
    name: String,
    pid: u32,
    child: Mutex<Child>,
    was_told_to_exit: AtomicBool,
    log: PathBuf,
}

impl Process {
    pub(crate) fn pid(&self) -> u32 {
        self.pid
    }

    pub(crate) fn exit_status(&self) -> Option<ExitStatus> {
        self.lock().try_wait().ok().flatten()
    }

    /// Returns whether this process has got SIGKILL or SIGTERM from the lab.
    pub(crate) fn was_told_to_exit(&self) -> bool {
        self.was_told_to_exit.load(Ordering::Relaxed)
    }

    /// Waits until the process has exited, and returns whether it has. Blocks the thread.
    pub(crate) fn exits_within(&self, within: Duration) -> bool {
        let deadline = clock::now() + within;
        while self.exit_status().is_none() {
            if clock::now() >= deadline {
                return false;
            }
            thread::sleep(REAP_INTERVAL);
        }
        true
    }

    /// Sends a signal if the process is still running. The lock ensures that its ID does not belong
    /// to another process yet.
    pub(crate) fn signal(&self, signal: Signal) -> Result<(), LabError> {
        if matches!(signal, Signal::SIGKILL | Signal::SIGTERM) {
            self.was_told_to_exit.store(true, Ordering::Relaxed);
        }

        let mut child = self.lock();
        if matches!(child.try_wait(), Ok(None)) {
            let pid = i32::try_from(child.id())
                .map_err(io::Error::other)
                .map_err(LabError::socket("name a process"))?;
            signal::kill(Pid::from_raw(pid), signal).map_err(|errno| LabError::Command {
                command: format!("kill -{signal} {}", self.name),
                output: errno.to_string(),
            })?;
        }
        Ok(())
    }

    pub(crate) fn log_tail(&self) -> String {
        read_tail(&self.log).unwrap_or_else(|error| format!("(no log: {error})"))
    }

    pub(crate) fn exit_error(&self, awaited: &str) -> LabError {
        LabError::ProcessEnded {
            node: self.name.clone(),
            awaited: awaited.to_owned(),
            log_tail: self.log_tail(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Child> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the process has exited. A process that is stuck on a stalled disk
        // exits when the stall ends.
        let _result = self.lock().kill();
        self.exits_within(REAP_TIMEOUT);
    }
}

const REAP_INTERVAL: Duration = Duration::from_millis(5);
/// A killed process exits within milliseconds, unless a stalled write keeps it in the kernel.
const REAP_TIMEOUT: Duration = Duration::from_secs(1);
/// Enough to show the exception that ended Kafka, with its causes, or a node's last failover.
const TAIL_BYTES: u64 = 12_000;

fn read_tail(log: &Path) -> io::Result<String> {
    let mut file = File::open(log)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_whose_parent_has_died_does_not_start() {
        let program = ["echo".to_owned(), "alive".to_owned()];
        let child = child_command(std::process::id(), &program)
            .output()
            .unwrap();
        assert_eq!(String::from_utf8_lossy(&child.stdout), "alive\n");
        let orphan = child_command(1, &program).output().unwrap();
        assert_eq!((orphan.status.code(), orphan.stdout), (Some(1), Vec::new()));
    }
}
