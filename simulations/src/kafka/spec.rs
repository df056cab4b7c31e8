//! The cluster to simulate: version, brokers, controllers, topics and settings.

use std::time::Duration;

use super::protocol::ReplicaAssignment;
use super::timing;
use tanist_model::basics::ids::{BrokerId, ClusterId, ControllerId, Rack, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::kafka::timeouts;

/// The state in which a simulated Kafka cluster starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSpec {
    pub cluster: ClusterId,
    /// The start of the simulation. All replicas are already in sync then.
    pub start: Timestamp,
    pub version: Version,
    pub brokers: Vec<BrokerSpec>,
    /// A controller with the same ID as a broker runs in the same process (combined node).
    pub controllers: Vec<ControllerId>,
    pub topics: Vec<TopicSpec>,
    pub settings: Settings,
    pub waiting_writes: WaitingWrites,
}

/// A broker that exists when the simulation starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerSpec {
    pub id: BrokerId,
    pub rack: Option<Rack>,
}

/// A topic that exists when the simulation starts, with its traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSpec {
    pub id: TopicId,
    pub name: String,
    pub assignment: ReplicaAssignment,
    /// `min.insync.replicas`, if it differs from the cluster's setting.
    pub min_isr: Option<u16>,
    /// Writes to each partition that are computed instead of simulated as single requests.
    pub write_rate: WriteRate,
    /// If set, clients write only to the last this many partitions of the topic. `None` means all
    /// partitions.
    pub written_partitions: Option<u32>,
    /// `None` means that clients write steadily.
    pub bursts: Option<Bursts>,
}

/// What clients write to a topic. The default is nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Traffic {
    pub rate: WriteRate,
    /// If set, clients write only to the last this many partitions of the topic. `None` means all
    /// partitions.
    pub busy: Option<u32>,
    /// `None` means that clients write steadily.
    pub bursts: Option<Bursts>,
}

/// What becomes of `acks=all` writes when replication stops. By default, each partition gets one
/// more record, which no follower that is cut off receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WaitingWrites {
    /// Whether one producer writes all `acks=all` records. A broker reads no further request from a
    /// connection while one waits, so the leader's other partitions get no record meanwhile.
    pub has_one_producer: bool,
    pub last_fetch: LastFetch,
}

/// The followers whose fetch request already waits at a leader when either is cut off. They still
/// receive the next record, but cannot tell the leader so.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LastFetch {
    #[default]
    None,
    Of(BrokerId),
    All,
}

/// Clients write only at the beginning of each period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bursts {
    /// Above zero, and shorter than `period`.
    pub length: Duration,
    pub period: Duration,
}

/// How many records clients write to each partition of a topic. They stop while the leader does not
/// accept records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WriteRate {
    pub acks_all_per_s: u32,
    pub acks_one_per_s: u32,
}

/// The simulated release. Each has measured differences, which `docs/internals/kafka-behaviour.md`
/// explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// 3.9.1: no ELR, clients do not see fenced brokers.
    V3_9,
    /// 4.0.0: clients see fenced brokers. ELR is off, as in a new cluster of this release.
    V4_0,
    /// 4.1.0: ELR, `AllowReplicationFactorChange` (KIP-860).
    V4_1,
    /// 4.2.0: `make differential` shows no difference from 4.1.
    V4_2,
    /// 4.3.1: like 4.1, but reassignments complete as in KAFKA-19975, and log directories can be
    /// cordoned (KIP-1066).
    V4_3,
    /// 4.4.0: `make differential` shows no difference from 4.3.
    V4_4,
    /// A later release, which the project has not tested. It behaves like 4.4.
    Next,
}

impl Version {
    /// Returns the version of a release such as `4.1.0`, or `None` if the model does not cover it.
    pub fn from_release(release: &str) -> Option<Self> {
        let all = [
            ("3.9.", Self::V3_9),
            ("4.0.", Self::V4_0),
            ("4.1.", Self::V4_1),
            ("4.2.", Self::V4_2),
            ("4.3.", Self::V4_3),
            ("4.4.", Self::V4_4),
        ];
        all.into_iter()
            .find(|(begins, _)| release.starts_with(begins))
            .map(|(_, version)| version)
    }

    /// Returns the release that brokers of this version report to clients.
    pub fn release(self) -> KafkaRelease {
        match self {
            Self::V3_9 => KafkaRelease::V3_9,
            Self::V4_0 => KafkaRelease::V4_0,
            Self::V4_1 => KafkaRelease::V4_1,
            Self::V4_2 => KafkaRelease::V4_2,
            Self::V4_3 => KafkaRelease::V4_3,
            Self::V4_4 => KafkaRelease::V4_4,
            Self::Next => KafkaRelease(99),
        }
    }

    /// Returns the longest time until a broker applies a new metadata record.
    pub fn metadata_delay_max(self) -> Duration {
        self.metadata_delay().1
    }

    pub(super) fn metadata_delay(self) -> timing::Range {
        match self {
            Self::V3_9 | Self::V4_0 => timing::METADATA_DELAY_3_9,
            Self::V4_1 | Self::V4_2 | Self::V4_3 | Self::V4_4 | Self::Next => {
                timing::METADATA_DELAY
            }
        }
    }
}

/// The settings of Kafka's brokers and controllers that the model follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    pub heartbeat_interval: Duration,
    pub session_timeout: Duration,
    pub replica_lag_max: Duration,
    /// `controller.socket.timeout.ms`: how long a broker waits for the response to a forwarded
    /// request.
    pub controller_socket_timeout: Duration,
    /// `socket.connection.setup.timeout.ms`: how long a broker waits for a connection to a
    /// controller.
    pub connection_setup_timeout: Duration,
    pub min_isr: u16,
    /// The feature `eligible.leader.replicas.version`.
    pub elr: bool,
    pub auto_rebalance: bool,
    pub rebalance_interval: Duration,
    pub unclean_election: bool,
}

impl Settings {
    /// Returns the defaults of a new cluster, with `min.insync.replicas` set to 2.
    pub fn stock(version: Version) -> Self {
        Self {
            heartbeat_interval: Duration::from_secs(2),
            session_timeout: Duration::from_secs(9),
            replica_lag_max: Duration::from_secs(30),
            controller_socket_timeout: Duration::from_secs(30),
            connection_setup_timeout: Duration::from_secs(10),
            min_isr: 2,
            elr: version >= Version::V4_1,
            auto_rebalance: true,
            rebalance_interval: Duration::from_secs(300),
            unclean_election: false,
        }
    }

    /// Returns the same settings with the short timeouts that the benchmark lab calls "tuned".
    pub fn tuned(version: Version) -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(500),
            session_timeout: Duration::from_secs(3),
            replica_lag_max: Duration::from_secs(5),
            ..Self::stock(version)
        }
    }

    /// Returns these settings with the brokers' timeouts that Tanist recommends for lost hosts.
    pub fn with_recommended_timeouts(mut self) -> Self {
        for &(name, ms) in timeouts::BROKER {
            let timeout = Duration::from_millis(u64::from(ms));
            match name {
                "controller.socket.timeout.ms" => self.controller_socket_timeout = timeout,
                "socket.connection.setup.timeout.ms" => self.connection_setup_timeout = timeout,
                _ => {}
            }
        }

        self
    }
}

impl ClusterSpec {
    /// Returns a cluster with brokers 1 to `brokers` in racks a, b and c, three separate
    /// controllers and no topics.
    pub fn usual(version: Version, brokers: u16) -> Self {
        let rack = |id: i32| {
            Rack(
                ["c", "a", "b"]
                    .get(usize::try_from(id % 3).unwrap_or(0))
                    .map_or("a", |r| r)
                    .to_owned(),
            )
        };
        let broker = |id: u16| BrokerSpec {
            id: BrokerId(i32::from(id)),
            rack: Some(rack(i32::from(id))),
        };

        Self {
            cluster: ClusterId("simulated".to_owned()),
            start: Timestamp(0),
            version,
            brokers: (1..=brokers).map(broker).collect(),
            controllers: isolated_controllers(brokers).to_vec(),
            topics: Vec::new(),
            settings: Settings::stock(version),
            waiting_writes: WaitingWrites::default(),
        }
    }

    /// Makes the first three brokers controllers as well (`process.roles=broker,controller`).
    pub fn with_combined_nodes(mut self) -> Self {
        self.controllers = self
            .brokers
            .iter()
            .take(3)
            .map(|broker| ControllerId(broker.id.0))
            .collect();
        self
    }

    /// Adds a topic with `factor` replicas per partition, placed round robin.
    pub fn with_topic(mut self, name: &str, partitions: u32, factor: u16) -> Self {
        let id = (self.topics.len() as u128 + 1).to_be_bytes();
        self.topics.push(TopicSpec {
            id: TopicId(id),
            name: name.to_owned(),
            assignment: ReplicaAssignment::RoundRobin { partitions, factor },
            min_isr: None,
            write_rate: WriteRate::default(),
            written_partitions: None,
            bursts: None,
        });
        self
    }
}

/// Returns the IDs of separate controllers: 101 to 103, or higher ones if brokers already use these
/// numbers.
pub fn isolated_controllers(brokers: u16) -> [ControllerId; 3] {
    let first = i32::from(brokers).saturating_add(1).max(101);
    [0, 1, 2].map(|next| ControllerId(first.saturating_add(next)))
}
