//! Lets `tanist-lab` commands control a cluster that runs in another terminal. They connect to a
//! socket in the cluster's folder.
//!
//! Each connection carries one line of JSON in each direction.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::time;

use crate::admin::{TopicPlan, error_chain};
use crate::cluster::Cluster;
use crate::settings;
use crate::{BrokerId, ControllerId, Fault, FaultKind, LabError, Listener};

const SOCKET_FILE: &str = "lab.sock";
/// The file in a cluster's folder that lists its addresses and processes.
pub const DESCRIPTION_FILE: &str = "lab.json";

/// What a command asks of the process that runs the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Inject a fault. The reply is sent when the fault has begun, or has ended if it has a
    /// duration.
    Inject {
        fault: Fault,
        after: Duration,
        /// If there is none, the fault lasts until it is healed.
        duration: Option<Duration>,
    },
    /// End this fault, or all active faults.
    Heal(Option<Fault>),
    Topic {
        name: String,
        partitions: usize,
        leader: BrokerId,
    },
    Status,
    Down,
}

/// The result of a [`Request`], with a text for the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reply {
    Done(String),
    Refused(String),
}

/// The content of `lab.json`, which tells other programs how to reach the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub cluster_id: String,
    pub kafka: String,
    pub lab_pid: u32,
    pub brokers: Vec<BrokerEntry>,
    pub controllers: Vec<ControllerEntry>,
}

/// A broker in [`DESCRIPTION_FILE`]. It has no `pid` if it was not running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerEntry {
    pub id: BrokerId,
    pub rack: char,
    pub pid: Option<u32>,
    /// Advertised addresses by listener: `tanist1` to `tanist3` and `clients`.
    pub listeners: BTreeMap<String, SocketAddr>,
}

/// A controller in [`DESCRIPTION_FILE`]. It has no `pid` if it was not running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerEntry {
    pub id: ControllerId,
    pub pid: Option<u32>,
    /// Only `clients`, which is the direct address.
    pub listeners: BTreeMap<String, SocketAddr>,
}

impl Description {
    /// Describes the addresses and processes that the cluster has now.
    pub fn of(cluster: &Cluster) -> Self {
        let brokers = cluster.brokers().into_iter().map(|id| BrokerEntry {
            id,
            rack: settings::rack(id),
            pid: cluster.broker_pid(id),
            listeners: Listener::all()
                .filter_map(|listener| {
                    Some((listener.to_string(), cluster.broker_address(id, listener)?))
                })
                .collect(),
        });

        let controllers = cluster
            .links
            .controllers()
            .map(|(id, address)| ControllerEntry {
                id,
                pid: cluster.controller_pid(id),
                listeners: [(Listener::Clients.to_string(), address)].into(),
            });
        Self {
            cluster_id: cluster.cluster_id().to_owned(),
            kafka: cluster.options().kafka.clone(),
            lab_pid: std::process::id(),
            brokers: brokers.collect(),
            controllers: controllers.collect(),
        }
    }

    /// Reads [`DESCRIPTION_FILE`] in a cluster's folder. Fails if it is missing or invalid.
    pub fn read(dir: &Path) -> Result<Self, LabError> {
        let path = dir.join(DESCRIPTION_FILE);
        let not_running = |reason: String| {
            LabError::Usage(format!(
                "no cluster in {}: {reason}; start one with `tanist-lab up --dir`",
                dir.display()
            ))
        };
        let text = fs::read_to_string(&path).map_err(|error| not_running(error.to_string()))?;
        serde_json::from_str(&text).map_err(|error| not_running(error.to_string()))
    }
}

#[derive(Debug)]
pub(crate) struct ControlServer {
    cluster: Cluster,
    listener: UnixListener,
    active_faults: Mutex<Vec<Fault>>,
}

impl ControlServer {
    pub(crate) fn open(cluster: Cluster) -> Result<Self, LabError> {
        let path = cluster.folder().join(SOCKET_FILE);
        let listener = UnixListener::bind(&path)
            .map_err(LabError::socket(format!("listen at {}", path.display())))?;
        let control = Self {
            cluster,
            listener,
            active_faults: Mutex::new(Vec::new()),
        };
        control.write_description()?;
        Ok(control)
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) async fn serve(&self) -> Result<(), LabError> {
        loop {
            let (stream, _) = self
                .listener
                .accept()
                .await
                .map_err(LabError::socket("accept a command"))?;
            // An invalid command or a broken connection must not stop the cluster.
            if let Ok(Request::Down) = self.respond(stream).await {
                return Ok(());
            }
        }
    }

    async fn respond(&self, mut stream: UnixStream) -> Result<Request, LabError> {
        let read = || LabError::socket("read a command");
        let mut line = String::new();
        BufReader::new(&mut stream)
            .read_line(&mut line)
            .await
            .map_err(read())?;
        let request: Request =
            serde_json::from_str(&line).map_err(|error| LabError::Usage(error.to_string()))?;
        let reply = match self.execute(&request).await {
            Ok(done) => Reply::Done(done),
            Err(error) => Reply::Refused(error_chain(&error)),
        };

        let mut text =
            serde_json::to_string(&reply).map_err(|error| LabError::Usage(error.to_string()))?;
        text.push('\n');
        stream
            .write_all(text.as_bytes())
            .await
            .map_err(LabError::socket("respond to a command"))?;
        Ok(request)
    }

    async fn execute(&self, request: &Request) -> Result<String, LabError> {
        match request {
            Request::Inject {
                fault,
                after,
                duration,
            } => {
                time::sleep(*after).await;
                self.cluster.inject(fault)?;
                self.active_faults().push(fault.clone());
                if let Some(duration) = duration {
                    time::sleep(*duration).await;
                    self.heal(vec![fault.clone()])?;
                    return Ok(format!("injected and healed: {fault}"));
                }

                Ok(format!("injected: {fault}"))
            }
            Request::Heal(named) => {
                let faults = match named {
                    Some(fault) => vec![fault.clone()],
                    None => self.active_faults().clone(),
                };
                let healed = fault_list(&faults);
                self.heal(faults)?;
                Ok(format!("healed: {healed}"))
            }
            Request::Topic {
                name,
                partitions,
                leader,
            } => {
                let plan = TopicPlan::led_by(name, *leader, *partitions, &self.cluster.brokers());
                let topic = self.cluster.create_topic(&plan).await?;
                Ok(format!(
                    "{name}: {} partitions, led by {leader}, every replica in sync",
                    topic.partitions.len()
                ))
            }
            Request::Status => Ok(format!(
                "active faults: {}",
                fault_list(&self.active_faults())
            )),
            Request::Down => Ok("cluster stopped".to_owned()),
        }
    }

    /// Ends these faults. One that cannot be healed stays active, and does not hold up the others.
    fn heal(&self, mut faults: Vec<Fault>) -> Result<(), LabError> {
        // Restarts come last, because a hang or a cut can keep the old process from exiting.
        faults.sort_by_key(|fault| matches!(fault.kind, FaultKind::Kill | FaultKind::Terminate));

        let mut result = Ok(());
        for fault in &faults {
            let healed = self.cluster.heal(fault);
            if healed.is_ok() {
                self.active_faults().retain(|active| active != fault);
            }
            result = result.and(healed);
        }

        self.write_description()?;
        result
    }

    fn active_faults(&self) -> MutexGuard<'_, Vec<Fault>> {
        self.active_faults
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn write_description(&self) -> Result<(), LabError> {
        let path = self.cluster.folder().join(DESCRIPTION_FILE);
        let text = serde_json::to_string_pretty(&Description::of(&self.cluster))
            .map_err(|error| LabError::Usage(format!("cannot describe the cluster: {error}")))?;
        // Rename the complete file, so that a program that waits for it never reads half of it.
        let part = path.with_extension("part");
        fs::write(&part, text).map_err(LabError::file("write", &part))?;
        fs::rename(&part, &path).map_err(LabError::file("rename", &part))
    }
}

impl Drop for ControlServer {
    fn drop(&mut self) {
        for name in [SOCKET_FILE, DESCRIPTION_FILE] {
            // Ignored, because a temporary folder is removed anyway.
            let _result = fs::remove_file(self.cluster.folder().join(name));
        }
    }
}

fn fault_list(faults: &[Fault]) -> String {
    let texts: Vec<String> = faults.iter().map(ToString::to_string).collect();
    if texts.is_empty() {
        "none".to_owned()
    } else {
        texts.join("; ")
    }
}

/// Asks the cluster in this folder and waits for its reply. Fails if no cluster runs there.
pub async fn send_request(dir: &Path, request: &Request) -> Result<Reply, LabError> {
    let no_response = |error: String| {
        LabError::Usage(format!("no cluster responds in {}: {error}", dir.display()))
    };
    let mut stream = UnixStream::connect(dir.join(SOCKET_FILE))
        .await
        .map_err(|error| no_response(error.to_string()))?;
    let mut text =
        serde_json::to_string(request).map_err(|error| no_response(error.to_string()))?;
    text.push('\n');
    stream
        .write_all(text.as_bytes())
        .await
        .map_err(|error| no_response(error.to_string()))?;

    let mut line = String::new();
    BufReader::new(stream)
        .read_line(&mut line)
        .await
        .map_err(|error| no_response(error.to_string()))?;
    serde_json::from_str(&line).map_err(|error| no_response(error.to_string()))
}
