//! Today's program works with the data that each earlier record format has left.
//!
//! `tests/upgrade/freeze_data.py` has made the files in `tests/fixtures/frozen` on a real cluster.
//! Never make them again to get these tests to pass: people have such data.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::Value;
use tanist_model::audit::record::{OLDEST_RECORD_VERSION, RECORD_VERSION, format_12};
use tanist_platform::clock;
use tanist_store::events::EventFiles;

/// An election takes a few seconds. The rest is a margin for busy machines.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A copy of the frozen files, with settings for a trio that has no Kafka.
struct FrozenTrio {
    folder: tempfile::TempDir,
    nodes: Vec<Child>,
}

fn all_versions() -> impl Iterator<Item = FrozenTrio> {
    let versions =
        std::iter::once(format_12::VERSION).chain(OLDEST_RECORD_VERSION..=RECORD_VERSION);
    versions.map(FrozenTrio::unpack)
}

impl FrozenTrio {
    fn unpack(version: u16) -> Self {
        let archive = format!(
            "{}/tests/fixtures/frozen/format-{version}.tar.gz",
            env!("CARGO_MANIFEST_DIR")
        );
        assert!(
            Path::new(&archive).exists(),
            "make {archive} with tests/upgrade/freeze_data.py"
        );

        // The path of a Unix socket must be short.
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let unpacked = Command::new("tar")
            .args(["-xzf", &archive, "--no-same-owner"])
            .current_dir(&folder)
            .status();
        assert!(unpacked.unwrap().success());

        let trio = Self {
            folder,
            nodes: Vec::new(),
        };
        trio.run("node certificates --for a,b,c --folder tls");
        trio.write_settings();
        trio
    }

    fn write_settings(&self) {
        let listeners = [(); 6].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let address = |position: usize| listeners[position - 1].local_addr().unwrap();
        let peers = [1, 2, 3]
            .map(|id| format!("{{ id = {id}, address = '{}' }}", address(id)))
            .join(", ");
        let cluster = self.read("node-1/cluster-id").trim().to_owned();
        let folder = self.folder.path().display();

        for id in 1..=3 {
            let http = address(id + 3);
            let settings = format!(
                "peers = [{peers}]
                 node.id = {id}
                 node.cluster = '{cluster}'
                 node.data_dir = '{folder}/node-{id}'
                 node.tls.cert = '{folder}/tls/node-{id}.crt'
                 node.tls.key = '{folder}/tls/node-{id}.key'
                 node.tls.ca = '{folder}/tls/ca.crt'
                 kafka.bootstrap.servers = '127.0.0.1:1'
                 api.socket = '{folder}/{id}.sock'
                 http.listen = '{http}'"
            );
            fs::write(format!("{folder}/{id}.toml"), settings).unwrap();
        }
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap()
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tanist"));
        command
            .args(arguments.split(' '))
            .current_dir(&self.folder)
            .env_clear();
        command
    }

    fn run(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Repeats a command until it succeeds, and prints what is wanted.
    async fn wait_for(&self, arguments: &str, is_wanted: impl Fn(&str) -> bool) -> String {
        let began = clock::now();
        loop {
            let output = self.command(arguments).output().unwrap();
            let text = String::from_utf8_lossy(&output.stdout);
            if output.status.success() && is_wanted(&text) {
                return text.into_owned();
            }

            assert!(
                began.elapsed() < WAIT_MAX,
                "{arguments}: {output:?}\n{}",
                self.read("1.log")
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Starts the nodes. Each must have the old records and state, and add a record to them.
    /// `role` is what the approver ada may do afterwards.
    async fn start_and_check(&mut self, role: Option<&str>) {
        for id in 1..=3 {
            let log = File::create(self.folder.path().join(format!("{id}.log"))).unwrap();
            let mut command = self.command(&format!("run --config {id}.toml"));
            command.stdout(log.try_clone().unwrap()).stderr(log);
            self.nodes.push(command.spawn().unwrap());
        }

        let version = self.run("--version");
        let version = version.trim().strip_prefix("tanist ").unwrap();
        self.wait_for("node list --config 1.toml", |list| {
            list.matches(version).count() == 3 && !list.contains("unknown  ")
        })
        .await;
        self.wait_for("people role newcomer reader --config 1.toml", |_| true)
            .await;

        let frozen = self.read("export.ndjson");
        for id in 1..=3 {
            let export = self
                .wait_for(&format!("audit export --config {id}.toml"), |export| {
                    export.contains("newcomer")
                })
                .await;
            assert!(export.starts_with(&frozen), "n{id} lacks old records");
            assert!(
                !export.contains("audit_log_rebuilt"),
                "a node could not read its audit log"
            );

            let people = self.run(&format!("people list --config {id}.toml"));
            let ada = people.lines().find(|line| line.starts_with("ada "));
            let found = ada.and_then(|line| line.split_whitespace().nth(1));
            assert_eq!(found, role, "{people}");

            let is_paused = |status: &str| status.contains(r#""paused":{"by_person""#);
            let status = self
                .wait_for(&format!("status -o json --config {id}.toml"), is_paused)
                .await;
            let status = &serde_json::from_str::<Value>(&status).unwrap()["status"];

            // This answer needs the open incident in the state, and the indexes in sled.
            let incident = &status["incidents"][0]["id"];
            let why = self.run(&format!("why inc-{incident} --config {id}.toml"));
            assert!(
                why.contains("b2 has crashed") && why.contains(" took over "),
                "{why}"
            );
        }
    }
}

impl Drop for FrozenTrio {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The node may have ended already.
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

#[tokio::test]
async fn trio_continues_with_old_data_folders() {
    for mut trio in all_versions() {
        trio.start_and_check(Some("approver")).await;
    }
}

#[tokio::test]
async fn old_backup_is_restored() {
    for mut trio in all_versions() {
        for id in 1..=3 {
            fs::remove_dir_all(trio.folder.path().join(format!("node-{id}"))).unwrap();
        }

        trio.run("audit verify backup");
        let restore = "node restore backup --if-needed --old-nodes-stopped --config 1.toml";
        assert!(trio.run(restore).contains("is ready"));
        assert!(trio.run(restore).contains("nothing was changed"));
        trio.run("node init --config 2.toml");
        trio.run("node init --config 3.toml");
        trio.start_and_check(None).await;
    }
}

#[test]
fn recovery_if_needed_happens_once() {
    for trio in all_versions() {
        let recover = "node recover --if-needed --old-nodes-stopped --config 1.toml";
        assert!(trio.run(recover).contains("is ready"));
        assert!(trio.run(recover).contains("nothing was changed"));
    }
}

#[test]
fn old_export_is_verified_listed_and_explained() {
    for trio in all_versions() {
        trio.run("audit verify export.ndjson");

        let export = trio.read("export.ndjson");
        let list = trio.run("audit list --all --csv --export export.ndjson");
        assert_eq!(list.lines().count(), export.lines().count(), "{list}");

        let opening = export
            .lines()
            .find(|line| line.contains("incident_opened"))
            .unwrap();
        let incident = &serde_json::from_str::<Value>(opening).unwrap()["record"]["incident"];
        let why = trio.run(&format!("why inc-{incident} --export export.ndjson"));
        assert!(why.contains("b1"), "{why}");

        // A later release may decide differently, but it must read the settings and the snapshot.
        let replay = trio
            .command(&format!(
                "replay inc-{incident} --export export.ndjson -o json"
            ))
            .output()
            .unwrap();
        let answer: Value = serde_json::from_slice(&replay.stdout).unwrap();
        assert_eq!(answer["kind"], "replayed", "{answer}");
    }
}

#[test]
fn old_events_and_the_saved_cluster_are_read() {
    for trio in all_versions() {
        let folder = trio.folder.path().join("node-1/events");
        let files = EventFiles::new(folder.clone(), u64::MAX);
        assert!(files.last_state().is_some());

        let mut lines = 0;
        for path in fs::read_dir(folder).unwrap().map(|one| one.unwrap().path()) {
            if path.extension().is_some_and(|ending| ending == "ndjson") {
                lines += fs::read_to_string(path).unwrap().lines().count();
            }
        }
        let mut events = 0;
        files.read(0, |_| events += 1).unwrap();
        assert!(events > 0 && events == lines, "{events} of {lines}");
    }
}

#[test]
fn old_settings_file_is_accepted() {
    for trio in all_versions() {
        trio.run("config print --config all-settings.toml");
    }
}

#[test]
fn part_of_the_log_is_exported_and_read() {
    let trio = FrozenTrio::unpack(RECORD_VERSION);
    let first_of = |kind: &str| {
        let list = trio.run(&format!(
            "audit list --kind {kind} --csv --export export.ndjson"
        ));
        let mut cells = list.lines().nth(1).unwrap().split(',');
        [(); 2].map(|()| cells.next().unwrap().replace('"', ""))
    };
    let [_, since] = first_of("opened");
    let [outcome, until] = first_of("outcome");

    let part = trio.run(&format!(
        "audit export node-1 --since {since} --until {until}"
    ));
    assert!(!part.contains("incident_closed"));
    fs::write(trio.folder.path().join("part"), part).unwrap();
    assert!(
        trio.run("audit verify part")
            .contains("this part of the log")
    );

    let list = trio.command("audit list --export part").output().unwrap();
    assert!(list.status.success(), "{list:?}");
    assert!(String::from_utf8_lossy(&list.stderr).contains("a part of the audit log"));
    assert!(!String::from_utf8_lossy(&list.stdout).contains("audit.retention"));

    let shown = trio.run(&format!("audit show {outcome} --export part"));
    assert!(shown.contains("orders-"), "{shown}");
    let why = trio.run("why b1 --export part");
    assert!(why.contains("Who leads?"), "{why}");
    assert!(why.contains("What happened after"), "{why}");

    let start = trio.run(&format!("audit export node-1 --until {until}"));
    fs::write(trio.folder.path().join("start"), start).unwrap();
    let verified = trio.run("audit verify start");
    assert!(verified.contains("this part of the log"), "{verified}");
    for line in ["audit list", "audit show 1", "why b1"] {
        let output = trio
            .command(&format!("{line} --export start"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("a part of the audit log"));
    }
}

#[test]
fn closed_pipe_ends_a_command_silently() {
    let trio = FrozenTrio::unpack(RECORD_VERSION);
    for line in ["audit export node-1", "completions bash", "config print"] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = trio.command(line).stdout(writer).output().unwrap();
        assert_eq!(output.status.code(), Some(141), "{line}");
        assert!(output.stderr.is_empty(), "{output:?}");
    }
}

#[test]
fn closed_pipe_ends_mcp_silently() {
    let trio = FrozenTrio::unpack(RECORD_VERSION);
    let line = "mcp --server unix:/nowhere";
    let without_input = trio.command(line).output().unwrap();

    let (input, mut requests) = std::io::pipe().unwrap();
    requests
        .write_all(b"{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"ping\"}\n")
        .unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let without_reader = trio
        .command(line)
        .stdin(input)
        .stdout(writer)
        .output()
        .unwrap();

    for (output, code) in [(without_input, 0), (without_reader, 141)] {
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(output.stderr.is_empty(), "{output:?}");
    }
}

#[test]
fn export_gives_the_same_answers_however_it_was_saved() {
    let trio = FrozenTrio::unpack(RECORD_VERSION);
    let answers = |file: &str| {
        [
            format!("audit verify {file}"),
            format!("audit list --all --csv --export {file}"),
        ]
        .map(|line| trio.run(&line))
    };

    let clean = answers("export.ndjson");
    for (name, content) in crate::files_as_saved::variants(&trio.read("export.ndjson")) {
        fs::write(trio.folder.path().join("saved"), content).unwrap();
        assert_eq!(answers("saved"), clean, "{name}");
    }
}
