//! The admin requests that scripts send to the active controller.

use super::script::FAULTY_BROKER;
use tanist_kafka_operations::{ElectionKind, ReplicationFactorChange};
use tanist_model::basics::ids::BrokerId;

/// An admin request in a form that both real Kafka and the model can execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScriptRequest {
    Elect(ElectionKind),
    /// `AlterPartitionReassignments` for the cell's partition. Without `replicas`, it cancels the
    /// reassignment in progress.
    Reassign {
        replicas: Option<Vec<BrokerId>>,
        factor_change: ReplicationFactorChange,
    },
    /// `AlterPartitionReassignments` that names the cell's partition once for each of these lists.
    ReassignTogether([Vec<BrokerId>; 3]),
    /// `CreateTopics` with one partition on these replicas.
    CreateTopic(Vec<BrokerId>),
    DeleteTopic,
    /// `BrokerHeartbeat` with `WantFence`.
    Fence(BrokerId, HeartbeatEpoch),
    Unregister(BrokerId),
    /// `IncrementalAlterConfigs`: applies the brokers' replication throttles to all replicas of the
    /// cell's topic.
    ThrottleAllReplicas,
    /// `IncrementalAlterConfigs`: limits how fast a leader sends records to followers outside the
    /// ISR, in bytes per second. `None` means no limit.
    SetLeaderThrottleRate(BrokerId, Option<u64>),
}

impl ScriptRequest {
    /// Returns whether the request affects a whole broker, and so all cells of a batch.
    pub fn affects_whole_broker(&self) -> bool {
        match self {
            Self::Fence(_, epoch) => *epoch == HeartbeatEpoch::Current,
            Self::Unregister(broker) => *broker == FAULTY_BROKER,
            _ => false,
        }
    }
}

/// The broker epoch in a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeartbeatEpoch {
    Current,
    Older,
    Newer,
}
