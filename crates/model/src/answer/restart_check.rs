//! The answer to `tanist restart-check`: may this broker be restarted now?

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::impact::{Impact, TopicCounts};
use super::replication::Lag;
use crate::basics::ids::{Actor, BrokerId, ChangeId, ControllerId, IncidentId};
use crate::basics::time::OptionalMillis;
use crate::failover::plan::PlanDigest;
use crate::failover::replication::TightThrottle;
use crate::kafka::hidden::HiddenPartitions;
use crate::kafka::metadata::NamedPartitions;

/// The answer to `tanist restart-check`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestartCheckView {
    pub broker: BrokerId,
    pub may_restart: bool,
    /// Why the broker must not be restarted now. Empty if it may be restarted.
    pub reasons: Vec<RestartObjection>,
    /// Whether the broker is down already.
    pub is_down: bool,
    /// Whether its disk may have records that an unclean election has lost. Its start deletes them.
    #[serde(default)]
    pub has_lost_records: bool,
    /// Partitions that refuse writes because of the broker. After the restart, others lead them.
    pub relieved: TopicCounts,
    /// The partitions that do not serve their clients now.
    pub impacts: Vec<Impact>,
}

/// Why a broker must not be restarted now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartObjection {
    /// The broker to restart is not registered. `known` lists the brokers that are.
    UnknownBroker { known: BTreeSet<BrokerId> },
    /// Tanist has not been able to read the cluster's metadata for this long. `None` if it never
    /// has.
    OldMetadata {
        #[serde(with = "OptionalMillis", rename = "age_ms")]
        age: Option<Duration>,
    },
    /// This other broker lags in the metadata log. That is the first sign of a disk that hangs.
    MayHang { broker: BrokerId },
    /// This other broker is down. Whatever has stopped it, such as new settings, may stop the next
    /// one too.
    OtherDown { broker: BrokerId },
    /// The incident of this other broker is open, although it responds.
    OpenIncident {
        broker: BrokerId,
        incident: IncidentId,
    },
    /// Tanist has no majority, so it may not know about incidents.
    NoMajority,
    /// Tanist does not know `min.insync.replicas` of these topics.
    UnknownMinIsr { topics: BTreeSet<String> },
    /// The broker has replicas of partitions that an ACL hides from Tanist. It is not known whether
    /// a restart would stop them.
    HiddenPartitions(HiddenPartitions),
    /// These partitions would lose their last in-sync replica.
    Offline { partitions: NamedPartitions },
    /// These partitions would refuse acks=all writes.
    UnderMinIsr { partitions: NamedPartitions },
    /// These partitions need all their replicas, so every restart interrupts them.
    NoSpareReplica { partitions: NamedPartitions },
    /// A replication throttle would keep followers from fetching from the new leaders, or would
    /// keep the broker from catching up after its restart.
    Throttle(TightThrottle),
    /// Another broker shares these partitions with the broker to restart, and is down or still
    /// catching up.
    NotInSync {
        broker: BrokerId,
        partitions: NamedPartitions,
        /// The largest lag, if it is known.
        lag: Option<Lag>,
    },
    /// Clients of these topics have just noticed a failure, and its cause is not clear yet.
    FreshFailure { topics: TopicCounts },
    /// The broker is also a controller, and the controllers would lose their majority.
    ControllerMajority {
        not_following: BTreeSet<ControllerId>,
    },
    /// A rolling restart has not ended. It may stop another broker at any moment.
    RollingRestart { by: Actor },
    /// Tanist is changing the cluster.
    PlanRunning { plan: PlanDigest },
    /// Kafka moves replicas for a change. If a broker stops, the reassignment can begin again from
    /// the start.
    Reassigning {
        change: ChangeId,
        seconds_left: Option<u64>,
    },
}
