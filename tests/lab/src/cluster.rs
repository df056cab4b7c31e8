//! A running Kafka cluster: its processes, proxies and folder. `fault_injection` breaks and heals
//! it.
//!
//! The proxies run on their own threads. Several tests, each with its own runtime, can therefore
//! share a cluster.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::disk::Volume;
use crate::folder::Folder;
use crate::haproxy::Haproxy;
use crate::hosts::{Host, Hosts};
use crate::jars::Jars;
use crate::kdc::Kdc;
use crate::links::{Links, Route};
use crate::options::{ClusterOptions, DiskKind, NetworkKind};
use crate::process::{HIGH_PRIORITY, Process, ProcessSpawner};
use crate::secrets::{KERBEROS, Secrets};
use crate::settings::{self, ProcessRoles};
use crate::wait::Wait;
use crate::{BrokerId, ControllerId, LabError, Listener, NodeId, format};
use tanist_model::basics::ids::BrokerEpoch;
use tanist_platform::clock;

/// A Kafka cluster on this machine. Dropping it kills its processes and removes its temporary
/// files.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) options: ClusterOptions,
    pub(crate) links: Arc<Links>,
    pub(crate) nodes: BTreeMap<i32, Node>,
    /// `None` in a cluster with proxies.
    pub(crate) hosts: Option<Hosts>,
    pub(crate) haproxy: Option<Haproxy>,
    pub(crate) kdc: Option<Kdc>,
    cluster_id: String,
    secrets: Secrets,
    pub(crate) jars: Jars,
    pub(crate) spawner: ProcessSpawner,
    /// `None` only while the cluster is being dropped.
    runtime: Option<Runtime>,
    /// The last field, so that it is dropped after the processes that write to the folder.
    folder: Folder,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) roles: ProcessRoles,
    pub(crate) folder: PathBuf,
    incarnation: Mutex<Option<ProcessIncarnation>>,
    /// Declared after `incarnation`, so that it is dropped after the process that writes to it.
    pub(crate) volume: Option<Volume>,
}

/// One run of a process. Its output begins at byte `log_from` of the log file.
#[derive(Debug, Clone)]
struct ProcessIncarnation {
    process: Arc<Process>,
    log_from: usize,
}

impl Cluster {
    /// Starts a cluster and waits until every broker serves clients.
    pub async fn start(options: ClusterOptions) -> Result<Self, LabError> {
        options.check()?;
        let cluster = tokio::task::spawn_blocking(move || Self::prepare(options))
            .await
            .map_err(|error| {
                LabError::Usage(format!(
                    "the task that prepares the cluster panicked: {error}"
                ))
            })??;
        if let Some(kdc) = &cluster.kdc {
            kdc.start(&cluster.spawner).await?;
        }
        for id in cluster.nodes.keys() {
            cluster.spawn(*id)?;
        }

        let deadline = clock::now() + START_TIMEOUT;
        for id in cluster.nodes.keys() {
            cluster
                .await_node_ready(*id, deadline.saturating_duration_since(clock::now()))
                .await?;
        }

        cluster
            .await_all_brokers_listed(deadline.saturating_duration_since(clock::now()))
            .await?;
        if !cluster.options.authentications.is_empty() {
            cluster.create_user().await?;
        }

        Ok(cluster)
    }

    /// Returns the ID that the brokers report to their clients.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the options with which this cluster was started.
    pub fn options(&self) -> &ClusterOptions {
        &self.options
    }

    /// Returns the certificates and passwords for the listeners of Tanist's nodes.
    pub fn secrets(&self) -> &Secrets {
        &self.secrets
    }

    /// Returns the cluster's folder. Each node keeps its files in `node-<id>`.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the command for a tool of this release, such as `TransactionsCommand`. Maven has the
    /// tools, but not their scripts.
    pub fn tool(&self, class: &str) -> tokio::process::Command {
        let mut command = tokio::process::Command::new("java");
        command
            .args(JVM_OPTIONS)
            .args(self.kerberos_option())
            .args(self.jars.java_arguments())
            .arg(format!("org.apache.kafka.tools.{class}"))
            .kill_on_drop(true);
        command
    }

    /// Returns all brokers, whether they run or not.
    pub fn brokers(&self) -> Vec<BrokerId> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.roles.is_broker())
            .map(|(id, _)| BrokerId(*id))
            .collect()
    }

    /// Returns all controllers, including those that are also brokers or do not run.
    pub fn controller_ids(&self) -> Vec<ControllerId> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.roles.is_controller())
            .map(|(id, _)| ControllerId(*id))
            .collect()
    }

    /// Returns each broker's advertised address on this listener: its proxy's, if it has one.
    pub fn bootstrap(&self, listener: Listener) -> Vec<SocketAddr> {
        self.brokers()
            .into_iter()
            .filter_map(|broker| self.broker_address(broker, listener))
            .collect()
    }

    /// Returns a broker's advertised address on this listener, or `None` if there is no such
    /// broker.
    pub fn broker_address(&self, broker: BrokerId, listener: Listener) -> Option<SocketAddr> {
        self.links.advertised(Route::Client(broker, listener))
    }

    /// Returns the direct address of each controller. Network faults do not affect it.
    pub fn controller_addresses(&self) -> Vec<SocketAddr> {
        self.links
            .controllers()
            .map(|(_, address)| address)
            .collect()
    }

    /// Returns a broker's direct address on this listener. Network faults do not affect it.
    pub fn direct_broker_address(
        &self,
        broker: BrokerId,
        listener: Listener,
    ) -> Option<SocketAddr> {
        self.links.direct(Route::Client(broker, listener))
    }

    /// Returns how many requests the proxy of this listener has seen, or `None` if there is no
    /// proxy.
    pub fn broker_request_count(&self, broker: BrokerId, listener: Listener) -> Option<u64> {
        self.links.request_count(Route::Client(broker, listener))
    }

    /// Like [`Self::broker_request_count`], for the bytes of the responses.
    pub fn broker_response_bytes(&self, broker: BrokerId, listener: Listener) -> Option<u64> {
        self.links.response_bytes(Route::Client(broker, listener))
    }

    /// Returns how many connections a Tanist node has opened to brokers.
    pub fn connection_count(&self, node: NodeId) -> u64 {
        self.links.connection_count(node)
    }

    /// Returns `None` if the broker is unknown or its process has ended.
    pub fn broker_pid(&self, broker: BrokerId) -> Option<u32> {
        self.process(broker.0)
            .ok()
            .filter(|process| process.exit_status().is_none())
            .map(|process| process.pid())
    }

    /// Returns `None` if the controller is unknown or its process has ended.
    pub fn controller_pid(&self, controller: ControllerId) -> Option<u32> {
        self.process(controller.0)
            .ok()
            .filter(|process| process.exit_status().is_none())
            .map(|process| process.pid())
    }

    /// Returns the lines with this text that the controllers have logged since their last start.
    pub fn controller_log_lines(&self, text: &str) -> Result<Vec<String>, LabError> {
        let mut lines = Vec::new();
        for controller in self.controller_ids() {
            let log = self.current_log(controller.0)?;
            lines.extend(
                log.lines()
                    .filter(|line| line.contains(text))
                    .map(str::to_owned),
            );
        }
        Ok(lines)
    }

    /// Returns the epoch with which the broker last registered, according to its own log.
    pub fn broker_epoch(&self, broker: BrokerId) -> Result<BrokerEpoch, LabError> {
        let log = self.current_log(broker.0)?;
        log.lines()
            .rev()
            .find_map(|line| line.split("Successfully registered broker").nth(1))
            .and_then(|rest| rest.split("with broker epoch").nth(1))
            .and_then(|rest| rest.split_whitespace().next())
            .and_then(|digits| {
                digits
                    .trim_end_matches(|c: char| !c.is_ascii_digit())
                    .parse()
                    .ok()
            })
            .map(BrokerEpoch)
            .ok_or_else(|| LabError::Kafka {
                action: format!("find the broker epoch of {broker}"),
                response: "its log contains no registration".to_owned(),
            })
    }

    /// Starts a stopped broker and waits until it serves clients.
    pub async fn restart(&self, broker: BrokerId) -> Result<(), LabError> {
        self.spawn(broker.0)?;
        self.await_ready(broker).await
    }

    /// Waits until the broker has finished its start. Fails after `START_TIMEOUT`.
    pub async fn await_ready(&self, broker: BrokerId) -> Result<(), LabError> {
        self.await_node_ready(broker.0, START_TIMEOUT).await
    }

    /// Waits until the broker's process has ended. Fails after `EXIT_TIMEOUT`.
    pub async fn await_exit(&self, broker: BrokerId) -> Result<(), LabError> {
        let process = self.process(broker.0)?;
        let wait = Wait::begin(format!("{broker} to exit"), EXIT_TIMEOUT);
        while process.exit_status().is_none() {
            wait.pause(POLL_INTERVAL, || process.log_tail()).await?;
        }
        Ok(())
    }

    pub(crate) fn runtime(&self) -> Result<&Handle, LabError> {
        self.runtime
            .as_ref()
            .map(Runtime::handle)
            .ok_or_else(|| LabError::Usage("the cluster is being dropped".to_owned()))
    }

    pub(crate) fn process(&self, id: i32) -> Result<Arc<Process>, LabError> {
        self.incarnation(id).map(|incarnation| incarnation.process)
    }

    /// Starts a node's process unless it is running. Does not wait until the node is ready.
    pub(crate) fn spawn(&self, id: i32) -> Result<(), LabError> {
        let node = self.node(id)?;
        let mut incarnation = node
            .incarnation
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if incarnation
            .as_ref()
            .is_some_and(|incarnation| incarnation.process.exit_status().is_none())
        {
            return Ok(());
        }

        let log = node.folder.join("server.log");
        let log_from =
            fs::metadata(&log).map_or(0, |meta| usize::try_from(meta.len()).unwrap_or(usize::MAX));
        let broker_heap = format!("-Xmx{}m", self.options.broker_heap_mib);
        let (niceness, heap) = if node.roles.is_broker() {
            (0, broker_heap.as_str())
        } else {
            (HIGH_PRIORITY, "-Xmx192m")
        };

        let mut program = self.on_host(Host::of_node(id));
        program.extend(
            ["nice", "-n", &niceness.to_string(), "java", "-Xms64m", heap].map(str::to_owned),
        );
        program.extend(JVM_OPTIONS.map(str::to_owned));
        program.push(format!(
            "-Djdk.net.hosts.file={}",
            node.folder.join("hosts").display()
        ));
        program.extend(self.kerberos_option());
        program.extend(self.jars.java_arguments());
        program.extend([
            "kafka.Kafka".to_owned(),
            node.folder.join("node.properties").display().to_string(),
        ]);

        let process = Arc::new(self.spawner.spawn(&format!("node {id}"), &program, &log)?);
        *incarnation = Some(ProcessIncarnation { process, log_from });
        Ok(())
    }

    fn kerberos_option(&self) -> Option<String> {
        let file = self.kdc.as_ref()?.config_file();
        Some(format!("-Djava.security.krb5.conf={}", file.display()))
    }

    /// Creates folders, ports, proxies and settings files. Blocks the thread.
    fn prepare(options: ClusterOptions) -> Result<Self, LabError> {
        let jars = Jars::ensure(&options.kafka)?;
        let folder = Folder::make(options.dir.as_deref(), options.temporary_parent.as_deref())?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name("lab-links")
            // Linux has a priority for each thread.
            .on_thread_start(|| {
                // Without the permission to raise their priority, the threads still work.
                let _result = rustix::process::setpriority_process(None, HIGH_PRIORITY);
            })
            .enable_all()
            .build()
            .map_err(LabError::socket("start the threads of the proxies"))?;

        let spawner = ProcessSpawner::start()?;
        let roles = settings::nodes(&options);
        let (hosts, mut links) = match options.network {
            NetworkKind::Proxies => (None, Links::open(runtime.handle(), &roles)?),
            NetworkKind::Hosts => (Some(Hosts::create()?), Links::without_proxies(&roles)?),
        };
        let haproxy = match options.haproxy {
            Some(settings) => {
                links.reserve_haproxy_ports()?;
                Some(Haproxy::start(settings, &links, &spawner, folder.path())?)
            }
            None => None,
        };

        let secrets = Secrets::create(folder.path().join("secrets"))?;
        let uses_kerberos = options.authentications.values().any(|own| *own == KERBEROS);
        let kdc = uses_kerberos
            .then(|| Kdc::create(secrets.path("")))
            .transpose()?;
        let mut nodes = BTreeMap::new();
        for (id, role) in roles {
            let node_folder = folder.path().join(format!("node-{id}"));
            let mount = node_folder.join("disk");
            fs::create_dir_all(&mount).map_err(LabError::file("make", &mount))?;
            let disk = if role.is_broker() {
                options.disk
            } else {
                DiskKind::Folder
            };
            let volume = Volume::make(disk, &node_folder, &mount, &spawner)?;

            // Kafka would take `lost+found` in the root of a file system for a broken partition.
            for data in options.log_directories(&node_folder) {
                fs::create_dir_all(&data).map_err(LabError::file("make", &data))?;
            }

            let write = |name: &str, text: String| {
                fs::write(node_folder.join(name), text)
                    .map_err(LabError::file("write", node_folder.join(name)))
            };
            write(
                "node.properties",
                settings::properties(&options, &links, id, role, &node_folder, &secrets),
            )?;
            write("hosts", settings::hosts(&options, id))?;

            nodes.insert(
                id,
                Node {
                    roles: role,
                    folder: node_folder,
                    incarnation: Mutex::new(None),
                    volume,
                },
            );
        }

        let cluster_id = format::format_log_folders(&jars, &nodes, &options)?;
        Ok(Self {
            options,
            links: Arc::new(links),
            nodes,
            hosts,
            haproxy,
            kdc,
            cluster_id,
            secrets,
            jars,
            spawner,
            runtime: Some(runtime),
            folder,
        })
    }

    async fn await_node_ready(&self, id: i32, within: Duration) -> Result<(), LabError> {
        let awaited = format!("node {id} to start");
        let process = self.process(id)?;
        let wait = Wait::begin(&awaited, within);
        while !self.current_log(id)?.contains(STARTED_LINE) {
            if process.exit_status().is_some() {
                return Err(process.exit_error(&awaited));
            }
            wait.pause(POLL_INTERVAL, || process.log_tail()).await?;
        }
        Ok(())
    }

    fn current_log(&self, id: i32) -> Result<String, LabError> {
        let path = self.node(id)?.folder.join("server.log");
        let bytes = fs::read(&path).map_err(LabError::file("read", &path))?;
        let from = self.incarnation(id)?.log_from;
        Ok(String::from_utf8_lossy(bytes.get(from..).unwrap_or_default()).into_owned())
    }

    fn node(&self, id: i32) -> Result<&Node, LabError> {
        self.nodes
            .get(&id)
            .ok_or_else(|| LabError::Usage(format!("this cluster has no node {id}")))
    }

    fn incarnation(&self, id: i32) -> Result<ProcessIncarnation, LabError> {
        let incarnation = self
            .node(id)?
            .incarnation
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        incarnation.ok_or_else(|| LabError::Usage(format!("node {id} was never started")))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.values() {
            if let Some(volume) = &node.volume {
                volume.end_stalls();
            }
            let mut incarnation = node
                .incarnation
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            // Dropping the last reference kills and reaps the process.
            *incarnation = None;
        }

        if let Some(runtime) = self.runtime.take() {
            // Dropping a runtime normally blocks, which panics inside another runtime.
            runtime.shutdown_background();
        }
    }
}

/// Time limit for the start of all nodes together. Long, because builds may run on the same cores.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// Long, because a controlled shutdown waits for the slowest broker to read the metadata log.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// A broker logs this once it is unfenced and its listeners are open.
const STARTED_LINE: &str = "Kafka Server started";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// JVM options for a fast start and a small heap, so that six JVMs fit on a small machine.
///
/// Linux closes the connections of a killed process only after it has freed its memory. Huge pages
/// make this faster, so that clients notice the failure earlier. `tests/measurements/death.py`
/// measures it.
pub(crate) const JVM_OPTIONS: [&str; 7] = [
    "-Xss512k",
    "-XX:+UseSerialGC",
    "-XX:+UseTransparentHugePages",
    "-XX:TieredStopAtLevel=1",
    "-XX:MaxMetaspaceSize=160m",
    "-Xshare:auto",
    "-Djava.awt.headless=true",
];
