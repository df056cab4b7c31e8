//! Options of a lab cluster. The defaults are those of the benchmarks.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use crate::{HaproxyOptions, Host, LabError, NodeId};
use tanist_model::kafka::authentication::SaslMechanism;

/// The newest release that the benchmarks cover.
pub const KAFKA_DEFAULT: &str = "4.4.0";

/// The release, size and settings of a Kafka cluster to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterOptions {
    /// The Kafka release, such as "4.4.0".
    pub kafka: String,
    /// The number of brokers. Their racks are `a`, `b` and `c` in turn.
    pub brokers: i32,
    pub broker_heap_mib: u32,
    pub kraft_mode: KraftMode,
    pub network: NetworkKind,
    /// Puts haproxy in front of the listeners of clients and of Tanist's nodes.
    pub haproxy: Option<HaproxyOptions>,
    pub timeouts: KafkaTimeouts,
    pub authorization: Authorization,
    /// How Tanist's nodes authenticate to their listeners. Nodes that are missing here use plain
    /// text.
    pub authentications: BTreeMap<NodeId, Authentication>,
    /// Where nodes that authenticate with OAUTHBEARER get their tokens.
    pub token_url: Option<String>,
    /// The number of log directories of each node.
    pub log_directories: usize,
    /// Additional Kafka settings for all nodes, each as `KEY=VALUE`.
    pub settings: Vec<String>,
    pub disk: DiskKind,
    /// The cluster's folder. If there is none, the cluster uses a temporary folder.
    pub dir: Option<PathBuf>,
    /// Where to create the temporary folder, if not in the system's default location.
    pub temporary_parent: Option<PathBuf>,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            kafka: KAFKA_DEFAULT.to_owned(),
            brokers: 3,
            broker_heap_mib: 320,
            kraft_mode: KraftMode::Isolated,
            network: NetworkKind::Proxies,
            haproxy: None,
            timeouts: KafkaTimeouts::Stock,
            authorization: Authorization::Disabled,
            authentications: BTreeMap::new(),
            token_url: None,
            log_directories: 1,
            settings: Vec::new(),
            disk: DiskKind::Folder,
            dir: None,
            temporary_parent: None,
        }
    }
}

impl ClusterOptions {
    /// Returns how this Tanist node authenticates. The default is plain text.
    pub fn authentication(&self, node: NodeId) -> Authentication {
        self.authentications.get(&node).copied().unwrap_or_default()
    }

    /// Returns the default cluster with the shorter times of [`KafkaTimeouts::Tuned`].
    pub fn tuned() -> Self {
        Self {
            timeouts: KafkaTimeouts::Tuned,
            ..Self::default()
        }
    }

    /// Returns a cluster with two more brokers, which can hold 30,000 empty partitions. See
    /// [`Cluster::add_idle_topics`](crate::Cluster::add_idle_topics).
    pub fn large() -> Self {
        Self {
            brokers: 5,
            broker_heap_mib: 1500,
            settings: vec!["log.index.size.max.bytes=4096".to_owned()],
            temporary_parent: Some("/dev/shm".into()),
            ..Self::default()
        }
    }

    /// Returns the log directories of a node. The first one also has the metadata log.
    pub(crate) fn log_directories(&self, node: &Path) -> Vec<PathBuf> {
        (1..=self.log_directories)
            .map(|number| node.join(format!("disk/data-{number}")))
            .collect()
    }

    pub(crate) fn check(&self) -> Result<(), LabError> {
        if !(1..=BROKERS_MAX).contains(&self.brokers) {
            return Err(LabError::Usage(format!(
                "cannot start {} brokers; use 1 to {BROKERS_MAX}",
                self.brokers
            )));
        }

        if let Some(line) = self
            .settings
            .iter()
            .find(|line| !line.contains('=') || line.contains('\n'))
        {
            return Err(LabError::Usage(format!(
                "invalid Kafka setting {line:?}; write it as KEY=VALUE"
            )));
        }

        if self.haproxy.is_some() && self.network == NetworkKind::Hosts {
            return Err(LabError::Usage(
                "a cluster on hosts cannot have haproxy; use `NetworkKind::Proxies`".to_owned(),
            ));
        }

        let digits_and_dots = |text: &str| text.split('.').all(|part| part.parse::<u16>().is_ok());
        if !digits_and_dots(&self.kafka) {
            return Err(LabError::Usage(format!(
                "invalid Kafka release {:?}; write it like {KAFKA_DEFAULT}",
                self.kafka
            )));
        }

        Ok(())
    }
}

/// More brokers would need more memory than a test machine has.
const BROKERS_MAX: i32 = 12;

/// Whether controllers share their processes with brokers (`process.roles`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KraftMode {
    /// Three controllers have their own processes, so that a broker's fault does not affect the
    /// quorum.
    Isolated,
    /// The first three nodes are both broker and controller.
    Combined,
}

/// How the processes of a cluster and its trio reach each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NetworkKind {
    /// On the loopback device, through proxies that can break single connections.
    Proxies,
    /// Directly, on three hosts that can be lost. Start and use such a cluster inside of
    /// [`Site::run`](crate::Site::run). Faults that need a proxy are refused.
    Hosts,
}

impl NetworkKind {
    /// Returns the address on which the processes of this host listen.
    pub(crate) fn address(self, host: Host) -> Ipv4Addr {
        match self {
            Self::Proxies => Ipv4Addr::LOCALHOST,
            Self::Hosts => host.address(),
        }
    }
}

/// How soon Kafka itself detects a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KafkaTimeouts {
    /// Kafka's defaults: session timeout 9 s, heartbeat 2 s, replica lag 30 s.
    Stock,
    /// Shorter times: session timeout 3 s, heartbeat 0.5 s, replica lag 5 s.
    Tuned,
}

/// Whether Kafka checks the permissions of its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authorization {
    Disabled,
    /// Kafka's own authorizer with ACLs. Operations without an ACL are allowed. Everyone is
    /// `User:ANONYMOUS`, including Kafka's nodes.
    Acls,
}

/// How a Tanist node authenticates to the brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Authentication {
    /// The listener uses plain text.
    #[default]
    None,
    /// With a certificate (`SSL`).
    Certificate,
    /// With a user and a password over TLS (`SASL_SSL`).
    Sasl(SaslMechanism),
}

/// What a broker's log directory is stored on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskKind {
    /// A normal folder, without disk faults.
    Folder,
    /// An ext4 file system that the fault `disk-freeze` can freeze. Needs root.
    Freezable,
    /// An ext4 file system on a block device that the fault `disk-stall` can stop. Needs root.
    Stallable,
}
