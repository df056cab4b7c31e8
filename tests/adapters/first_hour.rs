//! Follows the README and the tutorial word by word, in one shell each. They also run a trio on
//! the loopback interface.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdout, Command, Stdio};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// Follows the output of each command, with its exit status.
const END_MARK: &str = "the command has ended with ";

/// An election takes a few seconds. The rest is a margin for busy machines.
const WAIT_SECONDS_MAX: u32 = 60;

/// Ends all processes of the shell when it is dropped.
struct Shell {
    process: Child,
    output: BufReader<ChildStdout>,
    _folder: tempfile::TempDir,
}

impl Shell {
    /// Starts in an empty folder that has the program where `cargo run` leaves it.
    fn start() -> Self {
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let built = folder.path().join("target/debug");
        fs::create_dir_all(&built).unwrap();
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_tanist"), built.join("tanist")).unwrap();

        let mut process = Command::new("bash")
            .current_dir(&folder)
            .env_remove("TANIST_CONFIG")
            .env_remove("TANIST_SERVER")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Self {
            process,
            output,
            _folder: folder,
        }
    }

    /// Returns what the command has printed. It must succeed.
    fn run(&mut self, command: &str) -> String {
        let command = command.replace("cargo run --", "target/debug/tanist");
        let input = self.process.stdin.as_mut().unwrap();
        writeln!(input, "exec 2>&1\n{command}\necho {END_MARK}$?").unwrap();

        let mut printed = String::new();
        for line in (&mut self.output).lines().map(Result::unwrap) {
            if let Some(status) = line.strip_prefix(END_MARK) {
                assert_eq!(status, "0", "{command}:\n{printed}");
                return printed;
            }
            printed.push_str(&line);
            printed.push('\n');
        }
        panic!("the shell has ended at {command}:\n{printed}");
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The shell may have ended already.
        let _ = killpg(
            Pid::from_raw(self.process.id().cast_signed()),
            Signal::SIGKILL,
        );
        let _ = self.process.wait();
    }
}

/// Returns the command so that it waits for a condition where a person waits for a fixed time.
fn with_waits_for_conditions(command: &str) -> String {
    match command.split_once("; ") {
        Some((first, rest)) if first.starts_with("sleep ") => format!(
            "SECONDS=0; until {rest}; do ((SECONDS < {WAIT_SECONDS_MAX})) || exit; sleep 0.1; done"
        ),
        _ => match command.strip_prefix("kill ") {
            // Wait until the node has stopped. Otherwise it could still serve the next command.
            Some(job) if !job.contains(';') => format!("kill {job} && {{ wait {job} || true; }}"),
            _ => command.to_owned(),
        },
    }
}

/// Runs the `console` blocks, and looks for the output that they show. `...` stands for any text.
fn follow(document: &str) {
    let mut shell = Shell::start();
    let mut commands = 0;
    let mut unread = String::new();
    let blocks = document
        .split("```")
        .filter_map(|part| part.strip_prefix("console\n"));
    for line in blocks.flat_map(str::lines) {
        // `make test` would start this test again. Another test checks that the targets exist.
        // The installation would take minutes, and replace the user's own program.
        if line.starts_with("$ make ") || line.starts_with("$ cargo install ") {
            continue;
        }
        if let Some(command) = line.strip_prefix("$ ") {
            unread = shell.run(&with_waits_for_conditions(command));
            commands += 1;
            continue;
        }

        for part in line.split("...").map(str::trim) {
            let Some((_, rest)) = unread.split_once(part) else {
                panic!("{part:?} is missing in\n{unread}");
            };
            unread = rest.to_owned();
        }
    }
    assert!(commands >= 10, "only {commands} commands were found");

    // The other commands need Kafka or a person, so only their arguments are checked.
    for code in document
        .split("```")
        .step_by(2)
        .flat_map(|text| text.split('`').skip(1).step_by(2))
    {
        if code.starts_with("tanist ") {
            shell.run(&format!("{} --help", code.replace('\n', " ")));
        }
    }
}

/// One after the other, because both trios would choose the same free ports.
#[test]
fn commands_of_the_readme_and_the_tutorial_work() {
    follow(include_str!("../../README.md"));
    follow(include_str!("../../docs/tutorial.md"));
}

#[test]
fn make_targets_of_the_readme_exist() {
    let targets: Vec<&str> = include_str!("../../README.md")
        .split('`')
        .skip(1)
        .step_by(2)
        .flat_map(str::lines)
        .filter_map(|code| code.trim_start_matches("$ ").strip_prefix("make "))
        .filter_map(|arguments| arguments.split_whitespace().next())
        .collect();
    assert!(!targets.is_empty(), "the README names no make target");

    for target in targets {
        let exists = include_str!("../../Makefile")
            .lines()
            .filter(|line| line.starts_with(char::is_alphabetic))
            .filter_map(|line| line.split_once(':'))
            .any(|(names, _)| names.split(' ').any(|name| name == target));
        assert!(exists, "the Makefile has no target {target}");
    }
}

/// The port of a Kafka UI or a REST proxy is easily taken for that of a broker.
#[tokio::test(flavor = "multi_thread")]
async fn doctor_recognises_a_web_server() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, axum::Router::new()).into_future());

    let doctor = format!("! target/debug/tanist doctor --bootstrap-server {address}");
    let printed = Shell::start().run(&doctor);
    let diagnosis = format!("{address} is a web server");
    assert!(printed.contains(&diagnosis), "{printed}");
}
