//! Runs three real Tanist nodes next to a real Kafka cluster, on free ports and with their own
//! folders.
//!
//! The nodes reach each other through proxies, so that tests can isolate a node. Tests control the
//! nodes only as an operator could: through processes, files and the command line.
//!
//! Next to a cluster on hosts, each node runs on the host with its number, without proxies.

use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::runtime::Handle;

use crate::cluster::Cluster;
use crate::link::{Gate, Link};
use crate::process::{HIGH_PRIORITY, Process, ProcessSpawner};
use crate::reserved_port::ReservedPort;
use crate::wait::Wait;
use crate::{Host, LabError, Listener, NetworkKind, NodeId, secrets};
use tanist_model::answer::status::{IncidentState, StatusView};
use tanist_model::failover::observation::Reachability;
use tanist_model::failover::snapshot::MissingData;
use tanist_platform::clock;

/// The values of `node.id` in a new trio.
pub const NODE_IDS: [u8; 3] = [1, 2, 3];

/// Long, because a command can take seconds while the trio elects a leader.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Mode `auto`, with short times for tests.
const AUTO: [&str; 3] = [
    "act.mode = \"auto\"",
    "act.failback_after = \"1s\"",
    "detect.healthy_after = \"1s\"",
];

/// The program and the settings that all three nodes share.
#[derive(Debug, Clone)]
pub struct TrioOptions {
    pub program: PathBuf,
    /// Settings other than addresses and folders, as lines of TOML such as `act.mode = "auto"`.
    pub settings: Vec<String>,
    /// The value of `node.cluster`, which ties the nodes to one Kafka cluster.
    pub cluster_id: Option<String>,
}

impl TrioOptions {
    /// Returns the options of a trio in mode `auto`, with short times for tests.
    pub fn auto(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            settings: AUTO.map(str::to_owned).to_vec(),
            cluster_id: None,
        }
    }

    /// Adds a setting, or replaces the one with the same key.
    pub fn with_setting(mut self, name: &str, value: &str) -> Self {
        self.settings
            .retain(|line| line.split(" = ").next() != Some(name));
        self.settings.push(format!("{name} = {value}"));
        self
    }
}

/// Three Tanist processes, and the proxies between them.
#[derive(Debug)]
pub struct Trio {
    options: TrioOptions,
    nodes: Vec<TrioNode>,
    /// The nodes at both ends of a connection (client first), and its proxy.
    links: Vec<(u8, u8, Link)>,
    spawner: ProcessSpawner,
    folder: PathBuf,
}

#[derive(Debug)]
struct TrioNode {
    id: u8,
    config: PathBuf,
    folder: PathBuf,
    process: Mutex<Option<Process>>,
    /// The words that run a program on the node's host.
    launcher: Vec<String>,
    port: ReservedPort,
    http_port: ReservedPort,
}

/// What a `tanist` command has printed, and how it has ended.
#[derive(Debug, Clone)]
pub struct CommandOutput {
    pub exit_code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    /// Parses the output of a command with `-o json`. The error contains all that it has printed.
    pub fn json(&self) -> Result<Value, LabError> {
        serde_json::from_str(&self.stdout).map_err(|error| LabError::Command {
            command: "tanist -o json".to_owned(),
            output: format!("{error}: {}{}", self.stdout, self.stderr),
        })
    }
}

impl Trio {
    /// Prepares and starts all three nodes. Does not wait until they have a leader.
    pub async fn start(
        cluster: &Cluster,
        folder: &Path,
        options: TrioOptions,
    ) -> Result<Self, LabError> {
        let trio = Self::prepare(cluster, folder, options)?;
        trio.init().await?;
        for id in NODE_IDS {
            trio.start_node(id)?;
        }
        Ok(trio)
    }

    /// Runs `tanist node init` for each node, and stops at the first failure.
    pub async fn init(&self) -> Result<(), LabError> {
        for id in NODE_IDS {
            let output = self.run_command(id, &["node", "init"]).await?;
            if output.exit_code != 0 {
                return Err(LabError::Command {
                    command: format!("tanist node init ({id})"),
                    output: output.stderr,
                });
            }
        }
        Ok(())
    }

    /// Writes the settings files of three nodes. Does not start anything.
    pub fn prepare(
        cluster: &Cluster,
        folder: &Path,
        options: TrioOptions,
    ) -> Result<Self, LabError> {
        let network = cluster.options().network;
        let ports: Vec<ReservedPort> = NODE_IDS
            .iter()
            .map(|id| ReservedPort::for_host(network.address(Host(*id))))
            .collect::<Result<_, _>>()?;
        let addresses: Vec<SocketAddr> = ports.iter().map(ReservedPort::address).collect();

        let mut links = Vec::new();
        if network == NetworkKind::Proxies {
            for from in NODE_IDS {
                for (to, port) in NODE_IDS.iter().zip(&ports).filter(|(to, _)| **to != from) {
                    links.push((from, *to, Link::open(&Handle::current(), port.address())?));
                }
            }
        }

        create_certificates(folder, &options.program, network)?;
        let mut nodes = Vec::new();
        for (id, port) in NODE_IDS.iter().zip(ports) {
            let node_folder = folder.join(format!("n{id}"));
            fs::create_dir_all(&node_folder).map_err(LabError::file("make", &node_folder))?;
            let config = node_folder.join("tanist.toml");
            let process = Mutex::new(None);
            let http_port = ReservedPort::any()?;
            let node = TrioNode {
                id: *id,
                config,
                folder: node_folder,
                process,
                launcher: cluster.on_host(Host(*id)),
                port,
                http_port,
            };

            let text = settings(&node, &addresses, &links, cluster, &options);
            fs::write(&node.config, text).map_err(LabError::file("write", &node.config))?;
            nodes.push(node);
        }

        Ok(Self {
            options,
            nodes,
            links,
            spawner: ProcessSpawner::start()?,
            folder: folder.to_owned(),
        })
    }

    /// Returns the folder that was given to this trio for its files.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the path of a node's settings file. Fails if the ID is unknown.
    pub fn config(&self, id: u8) -> Result<&Path, LabError> {
        Ok(&self.node(id)?.config)
    }

    /// Returns a node's `node.data_dir`. Fails if the ID is unknown.
    pub fn data_dir(&self, id: u8) -> Result<PathBuf, LabError> {
        Ok(self.node(id)?.folder.join("data"))
    }

    /// Returns the address of a node's HTTP port for monitoring, on the loopback of its host.
    pub fn http_address(&self, id: u8) -> Result<SocketAddr, LabError> {
        Ok(self.node(id)?.http_port.address())
    }

    /// Returns the address where a node expects the other nodes.
    pub fn node_address(&self, id: u8) -> Result<SocketAddr, LabError> {
        Ok(self.node(id)?.port.address())
    }

    /// Starts `tanist run` for a node. Does not wait until it responds.
    pub fn start_node(&self, id: u8) -> Result<(), LabError> {
        let node = self.node(id)?;
        let tanist = self.options.program.display().to_string();
        let config = node.config.display().to_string();
        let mut program = node.launcher.clone();
        program.extend(
            [
                "nice",
                "-n",
                &HIGH_PRIORITY.to_string(),
                &tanist,
                "run",
                "--config",
                &config,
            ]
            .map(str::to_owned),
        );

        let process =
            self.spawner
                .spawn(&format!("tanist n{id}"), &program, &self.log_file(id)?)?;
        *lock(&node.process) = Some(process);
        Ok(())
    }

    /// Sends a signal to a node. Does nothing if the node has no process.
    pub fn signal(&self, id: u8, signal: Signal) -> Result<(), LabError> {
        lock(&self.node(id)?.process)
            .as_ref()
            .map_or(Ok(()), |process| process.signal(signal))
    }

    /// Kills a node's process and waits until it has exited.
    pub fn kill_node(&self, id: u8) -> Result<(), LabError> {
        // Dropping the process kills and reaps it.
        drop(lock(&self.node(id)?.process).take());
        Ok(())
    }

    /// Cuts, freezes or opens all connections between this node and the other two.
    pub fn set_peer_links(&self, id: u8, gate: Gate) {
        for (_, _, link) in self
            .links
            .iter()
            .filter(|(from, to, _)| *from == id || *to == id)
        {
            link.set(|mode| mode.gate = gate);
        }
    }

    /// Returns `None` if the node is unknown or has no process.
    pub fn pid(&self, id: u8) -> Option<u32> {
        lock(&self.node(id).ok()?.process)
            .as_ref()
            .map(Process::pid)
    }

    /// Returns the file that a node's log is appended to.
    pub fn log_file(&self, id: u8) -> Result<PathBuf, LabError> {
        Ok(self.node(id)?.folder.join("log"))
    }

    /// Returns the end of a node's log for an error message, or why there is none.
    pub fn log_tail(&self, id: u8) -> String {
        self.node(id).map_or_else(
            |error| error.to_string(),
            |node| {
                lock(&node.process)
                    .as_ref()
                    .map_or_else(|| "(not running)".to_owned(), Process::log_tail)
            },
        )
    }

    /// Returns the path of the `tanist` program that the nodes run.
    pub fn program(&self) -> &Path {
        &self.options.program
    }

    /// Runs a `tanist` command with this node's settings file.
    pub async fn run_command(&self, id: u8, arguments: &[&str]) -> Result<CommandOutput, LabError> {
        let mut command = tokio::process::Command::new(&self.options.program);
        command
            .args(arguments)
            .arg("--config")
            .arg(&self.node(id)?.config)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let text = arguments.join(" ");
        let failed = |output: String| LabError::Command {
            command: format!("tanist {text}"),
            output,
        };

        let timeout = COMMAND_TIMEOUT + requested_wait(arguments).unwrap_or_default();
        let ended = tokio::time::timeout(timeout, command.output()).await;
        let ended = ended.map_err(|_| failed(format!("no response within {timeout:?}")))?;
        let ended = ended.map_err(|error| failed(error.to_string()))?;
        Ok(CommandOutput {
            exit_code: ended.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&ended.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&ended.stderr).into_owned(),
        })
    }

    /// Runs `tanist status`. Returns `None` if the node does not respond.
    pub async fn status(&self, id: u8) -> Option<Value> {
        self.run_command(id, &["status", "-o", "json"])
            .await
            .ok()?
            .json()
            .ok()
    }

    /// Approves a plan that waits for a person. Returns whether there was one.
    pub async fn approve_pending(&self) -> Result<bool, LabError> {
        let status = self
            .status(NODE_IDS[0])
            .await
            .and_then(|mut answer| answer.get_mut("status").map(Value::take));
        let status = status.and_then(|status| serde_json::from_value::<StatusView>(status).ok());
        let pending = status
            .into_iter()
            .flat_map(|status| status.incidents)
            .find_map(|incident| match incident.state {
                Some(IncidentState::PendingApproval(plan)) => Some(plan),
                _ => None,
            });

        let Some(plan) = pending else {
            return Ok(false);
        };

        Ok(self
            .run_command(NODE_IDS[0], &["approve", &plan.short()])
            .await?
            .exit_code
            == 0)
    }

    /// Waits until all running nodes name the same leader, and returns it.
    pub async fn await_leader(&self, within: Duration) -> Result<u8, LabError> {
        let deadline = clock::now() + within;
        loop {
            let mut leaders = Vec::new();
            for id in self.running_nodes() {
                leaders.push(self.status(id).await.and_then(|status| leader_of(&status)));
            }

            if let Some(Some(first)) = leaders.first().copied()
                && leaders.iter().all(|leader| *leader == Some(first))
            {
                return Ok(first);
            }

            if clock::now() >= deadline {
                return Err(LabError::Command {
                    command: "wait for a trio leader".to_owned(),
                    output: self.log_tails(),
                });
            }

            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits until two nodes can reach each of the `brokers` brokers, the log end offsets are
    /// known, and no incident is open.
    pub(crate) async fn await_ready(
        &self,
        brokers: usize,
        within: Duration,
    ) -> Result<(), LabError> {
        let wait = Wait::begin(
            "the trio to reach every broker, with no open incident",
            within,
        );
        while !self
            .first_status()
            .await
            .is_some_and(|status| is_ready(&status, brokers))
        {
            wait.pause(READY_POLL_INTERVAL, || self.log_tails()).await?;
        }

        Ok(())
    }

    /// Returns the status of the first node that responds.
    pub(crate) async fn first_status(&self) -> Option<StatusView> {
        for id in self.running_nodes() {
            if let Some(mut answer) = self.status(id).await {
                return serde_json::from_value(answer.get_mut("status")?.take()).ok();
            }
        }
        None
    }

    pub(crate) fn running_nodes(&self) -> impl Iterator<Item = u8> {
        NODE_IDS.into_iter().filter(|id| self.pid(*id).is_some())
    }

    pub(crate) fn log_tails(&self) -> String {
        NODE_IDS
            .iter()
            .map(|id| format!("n{id}:\n{}\n", self.log_tail(*id)))
            .collect()
    }

    fn node(&self, id: u8) -> Result<&TrioNode, LabError> {
        self.nodes
            .iter()
            .find(|node| node.id == id)
            .ok_or_else(|| LabError::Usage(format!("unknown node n{id}; use 1, 2 or 3")))
    }
}

fn is_ready(status: &StatusView, brokers: usize) -> bool {
    let reachable_from_two_nodes = status.brokers.iter().filter(|broker| {
        broker
            .observations
            .values()
            .filter(|seen| seen.reachability == Reachability::Reachable)
            .count()
            >= 2
    });

    status.trio_leader.is_some()
        && reachable_from_two_nodes.count() == brokers
        && status.incidents.is_empty()
        && !status
            .missing
            .iter()
            .any(|missing| matches!(missing, MissingData::LogEndOffsets(_)))
}

fn leader_of(answer: &Value) -> Option<u8> {
    u8::try_from(answer.pointer("/status/trio_leader")?.as_u64()?).ok()
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Creates the certificates with which the nodes recognise each other, as an operator does.
fn create_certificates(
    folder: &Path,
    program: &Path,
    network: NetworkKind,
) -> Result<(), LabError> {
    let hosts = match network {
        NetworkKind::Proxies => NODE_IDS.map(|_| "localhost").join(","),
        NetworkKind::Hosts => Host::ALL.map(|host| host.address().to_string()).join(","),
    };
    let mut command = Command::new(program);
    command
        .args(["node", "certificates", "--for", &hosts])
        .arg("--folder")
        .arg(folder.join(CERTIFICATES))
        .stdin(Stdio::null());
    let failed = |output: String| LabError::Command {
        command: "tanist node certificates".to_owned(),
        output,
    };

    let output = command
        .output()
        .map_err(|error| failed(error.to_string()))?;
    let text = || String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() {
        Ok(())
    } else {
        Err(failed(text()))
    }
}

/// The folder with the certificates of the nodes.
const CERTIFICATES: &str = "certificates";

fn settings(
    node: &TrioNode,
    addresses: &[SocketAddr],
    links: &[(u8, u8, Link)],
    cluster: &Cluster,
    options: &TrioOptions,
) -> String {
    let TrioNode {
        id,
        ref folder,
        ref port,
        ref http_port,
        ..
    } = *node;
    let list = |addresses: Vec<SocketAddr>| {
        addresses
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(",")
    };

    let mut text = format!(
        "node.id = {id}\nnode.data_dir = {:?}\nnode.listen = \"{}\"\n",
        folder.join("data"),
        port.address()
    );
    let certificates = folder.with_file_name(CERTIFICATES);
    for (name, file) in [
        ("cert", format!("node-{id}.crt")),
        ("key", format!("node-{id}.key")),
        ("ca", "ca.crt".into()),
    ] {
        let _ = writeln!(text, "node.tls.{name} = {:?}", certificates.join(file));
    }

    if let Some(cluster) = &options.cluster_id {
        let _ = writeln!(text, "node.cluster = {cluster:?}");
    }

    let listener = Listener::Tanist(NodeId(id.into()));
    let _ = writeln!(
        text,
        "kafka.bootstrap.servers = \"{}\"",
        list(cluster.bootstrap(listener))
    );
    let authentication = cluster.options().authentication(NodeId(id.into()));
    let token_url = cluster.options().token_url.as_deref();
    text.push_str(&secrets::tanist_settings(
        cluster.secrets(),
        authentication,
        token_url,
    ));

    let _ = writeln!(
        text,
        "http.listen = \"{}\"\napi.socket = {:?}",
        http_port.address(),
        folder.join("sock")
    );
    for line in &options.settings {
        let _ = writeln!(text, "{line}");
    }

    text.push_str("peers = [\n");
    for (peer, direct) in NODE_IDS.into_iter().zip(addresses) {
        let address = links
            .iter()
            .find(|(from, to, _)| *from == id && *to == peer)
            .map_or(*direct, |(_, _, link)| link.address());
        let _ = writeln!(text, "    {{ id = {peer}, address = \"{address}\" }},");
    }

    text.push_str("]\n");
    text
}

/// Returns the value of a command's option `--wait`.
fn requested_wait(arguments: &[&str]) -> Option<Duration> {
    let mut from_option = arguments.iter().skip_while(|word| **word != "--wait");
    humantime::parse_duration(from_option.nth(1)?).ok()
}
