//! Changes of the Kafka cluster, for `tanist events`. Each node keeps what it has seen, in this
//! format.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{BrokerId, ControllerId};
use crate::kafka::metadata::{BrokerState, PartitionRange};
use crate::operator::question::NamedPartition;

/// Partitions by topic name. The numbers of each topic are sorted.
pub type RangesByTopic = BTreeMap<String, Vec<PartitionRange>>;

/// A change of the Kafka cluster, with the time at which this node saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterEvent {
    /// When the node saw the change, in milliseconds since 1970 UTC.
    pub wall_ms: u64,
    #[serde(flatten)]
    pub change: ClusterChange,
}

/// One change. Partitions that have changed in the same way share one entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClusterChange {
    /// This Tanist node has started. The other events with the same time happened at some point
    /// since `last_seen_wall_ms`, while the node was down.
    Started {
        last_seen_wall_ms: Option<u64>,
    },
    /// Another controller is active.
    Controller {
        from: ControllerId,
        to: ControllerId,
    },
    /// The state of a broker has changed. `None` stands for a broker that is not registered.
    Broker {
        broker: BrokerId,
        from: Option<BrokerState>,
        to: Option<BrokerState>,
    },
    /// The process of a fenced broker does not run: it refuses connections.
    BrokerEnded {
        broker: BrokerId,
    },
    /// The leader of these partitions has changed. `None` stands for no leader.
    Leaders {
        from: Option<BrokerId>,
        to: Option<BrokerId>,
        partitions: RangesByTopic,
    },
    LeftIsr {
        broker: BrokerId,
        partitions: RangesByTopic,
    },
    JoinedIsr {
        broker: BrokerId,
        partitions: RangesByTopic,
    },
    ReplicasAdded {
        broker: BrokerId,
        partitions: RangesByTopic,
    },
    ReplicasRemoved {
        broker: BrokerId,
        partitions: RangesByTopic,
    },
    TopicCreated {
        topic: String,
        partitions: u32,
    },
    TopicDeleted {
        topic: String,
    },
    PartitionsAdded {
        topic: String,
        from: u32,
        to: u32,
    },
    TopicSetting {
        topic: String,
        name: String,
        from: String,
        to: String,
    },
}

/// The answer to `tanist events`, oldest change first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventsView {
    /// When the node answered, in milliseconds since 1970 UTC.
    pub now_wall_ms: u64,
    pub events: Vec<ClusterEvent>,
    /// How many older events match too, but are not returned.
    pub left_out: u64,
    /// When this node began to record events. `None` if there are none.
    pub recorded_since_wall_ms: Option<u64>,
}

impl EventsView {
    /// Keeps only the newest events.
    pub fn keep_newest(&mut self, count: usize) {
        let older = self.events.len().saturating_sub(count);
        self.events.drain(..older);
        self.left_out = self
            .left_out
            .saturating_add(u64::try_from(older).unwrap_or(u64::MAX));
    }
}

/// The answer to the question who led a partition at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastPartitionView {
    pub partition: NamedPartition,
    pub at_wall_ms: u64,
    pub state: PastState,
}

/// The state of a partition at an earlier time, reconstructed from the events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PastState {
    Known {
        leader: Option<BrokerId>,
        /// `None` if the topic has been deleted since then.
        isr: Option<BTreeSet<BrokerId>>,
        /// The last change of the leader before the requested time, if there was one.
        /// `until_wall_ms` is the first change after that time.
        since_wall_ms: Option<u64>,
        until_wall_ms: Option<u64>,
    },
    /// The partition did not exist yet.
    NotCreated { created_wall_ms: u64 },
    /// There is no such partition, and no event names it.
    Unknown,
    /// The requested time is before this node began to record events.
    NotRecorded { since_wall_ms: u64 },
}
