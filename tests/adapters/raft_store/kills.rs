//! Kills a process with `kill -9` while it writes to the store.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::raft_store::writer::{WRITER, WRITER_DIR, holds, prepared};

const KILLS: u64 = 50;

/// Starts a process that writes to the store in `dir`. It ends with this process.
pub(crate) fn start_writer(dir: &Path, mut command: Command) -> Child {
    command.args(WRITER).env(WRITER_DIR, dir);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    command.spawn().expect("the test binary must start again")
}

pub(crate) fn this_binary() -> Command {
    Command::new(std::env::current_exe().expect("the test binary has a path"))
}

/// Reads the writer's output. Returns the last index that it has synced, and its error if there was
/// one.
pub(crate) fn listen(child: &mut Child, until: impl Fn(u64) -> bool) -> (u64, Option<String>) {
    let mut newest = 0;
    let lines = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
    for line in lines.map_while(Result::ok) {
        if let Some(index) = line
            .strip_prefix("kept ")
            .and_then(|index| index.parse().ok())
        {
            newest = index;
            if until(newest) {
                child.kill().expect("the writer runs");
            }
        } else if let Some(error) = line.strip_prefix("failed ") {
            return (newest, Some(error.to_owned()));
        }
    }

    (newest, None)
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn killed_writer_loses_no_acknowledged_write() {
    let dir = prepared();
    let mut acknowledged = 1;
    for kill in 0..KILLS {
        let mut child = start_writer(dir.path(), this_binary());
        // Kill every other writer after some writes, and the rest after a random time, perhaps
        // while the store opens.
        let (newest, error) = if kill % 2 == 0 {
            let last_awaited = acknowledged + 1 + kill * 3;
            listen(&mut child, |index| last_awaited < index)
        } else {
            std::thread::sleep(Duration::from_millis(kill % 30));
            child.kill().expect("the writer runs");
            listen(&mut child, |_| false)
        };

        child.wait().expect("the writer was started");
        assert_eq!(error, None, "kill {kill}");
        acknowledged = acknowledged.max(newest);
        let last =
            holds(dir.path(), acknowledged).unwrap_or_else(|error| panic!("kill {kill}: {error}"));

        // At most the interrupted write may have survived without being acknowledged.
        assert!(
            last <= acknowledged + 1,
            "kill {kill}: {last} entries, {acknowledged} acknowledged"
        );
        acknowledged = last;
    }

    assert!(
        acknowledged > KILLS * 10,
        "only {acknowledged} writes: the writers were killed too early"
    );
}
