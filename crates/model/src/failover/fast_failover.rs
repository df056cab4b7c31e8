//! Fast failovers: Tanist takes a failed broker out of the ISRs, so that writes with `acks=all`
//! need not wait for it.
//!
//! Kafka does not document the request for this. If it arrives late, it can cost a partition its
//! replica on the failed broker. `docs/internals/kafka-behaviour.md` explains the request, and how
//! Tanist prevents that.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::BrokerId;
use crate::kafka::metadata::PartitionSet;
use crate::settings::definition::SettingValue;

/// On which Kafka releases Tanist uses fast failovers. Each variant allows more than the one
/// before.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Default,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
    strum::EnumString,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum FastFailover {
    /// Tanist sends only requests that Kafka documents.
    Never,
    /// On the releases that the project has tested.
    #[default]
    Tested,
    Always,
}

/// A Kafka release, named by the highest `metadata.version` that a broker supports (KIP-778), or 0
/// if it names none.
///
/// Patch releases have the same number. The controllers can run another release than the brokers.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct KafkaRelease(pub i16);

impl KafkaRelease {
    /// Kafka 3.9.
    pub const V3_9: Self = Self(21);
    /// Kafka 4.0.
    pub const V4_0: Self = Self(25);
    /// Kafka 4.1.
    pub const V4_1: Self = Self(27);
    /// Kafka 4.2.
    pub const V4_2: Self = Self(29);
    /// Kafka 4.3.
    pub const V4_3: Self = Self(30);
    /// Kafka 4.4.
    pub const V4_4: Self = Self(33);
    /// Any release of Confluent Server. It reports a `metadata.version` of Apache Kafka, but has
    /// its own controller code.
    pub const CONFLUENT: Self = Self(-1);

    /// The releases on which fast failovers are tested, oldest first. `make differential` has
    /// recorded how each of them handles the request of a fast failover.
    pub const TESTED: [(Self, &str); 6] = [
        (Self::V3_9, "3.9"),
        (Self::V4_0, "4.0"),
        (Self::V4_1, "4.1"),
        (Self::V4_2, "4.2"),
        (Self::V4_3, "4.3"),
        (Self::V4_4, "4.4"),
    ];

    /// Returns whether fast failovers were tested with exactly this release.
    pub fn is_tested(self) -> bool {
        Self::TESTED.iter().any(|(tested, _)| *tested == self)
    }
}

impl fmt::Display for KafkaRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [(oldest, oldest_name), .., (newest, newest_name)] = Self::TESTED;
        match Self::TESTED.iter().find(|(tested, _)| tested == self) {
            Some((_, name)) => write!(f, "Kafka {name}"),
            None if *self == Self::CONFLUENT => f.write_str("Confluent Server"),
            None if self.0 == 0 => f.write_str("a Kafka release that names no metadata.version"),
            None if *self < oldest => write!(f, "a Kafka release before {oldest_name}"),
            None if *self > newest => write!(f, "a Kafka release after {newest_name}"),
            None => write!(f, "the Kafka release with metadata.version {}", self.0),
        }
    }
}

/// Partitions that get no fast failover. Their writes with `acks=all` wait until Kafka itself
/// removes the failed broker from the ISR.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct LeftInIsr {
    pub why: NoFastFailover,
    pub partitions: PartitionSet,
}

/// Why Tanist leaves a failed broker in the ISR of a partition.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum NoFastFailover {
    /// `act.fast_failover` is `never`.
    SwitchedOff,
    UntestedRelease,
    /// Kafka has not responded to the request of an earlier fast failover.
    NoResponse,
    Reassigning,
    /// Kafka might refuse a list of these replicas, because a broker is cordoned or not registered.
    ReplicaRefused,
    /// Another replica of the partition is out of sync. If the request arrived late, Kafka would
    /// remove that replica too.
    ReplicaOutOfSync,
    /// Another replica is on a failed broker too, and is about to leave the ISR.
    OtherReplicaFailed,
    /// A fast failover begins a new leader epoch, in which a replication throttle would keep
    /// another follower from fetching.
    ThrottleExhausted,
    /// The failed broker may recover before Kafka drops it from the ISR. If Tanist removed it now,
    /// a replication throttle would delay its return to the ISR.
    ThrottledReturn,
    /// A fast failover begins a new leader epoch, in which a healthy transaction coordinator would
    /// load its logs again. That would take longer than Kafka needs to remove the failed broker by
    /// itself.
    CoordinatorWouldReload,
    /// Without the failed broker, the ISR would have fewer than `min.insync.replicas` members.
    TooFewReplicas,
    /// The broker is only silent and may be pausing, and the ISR would shrink to one member.
    OnlyOtherReplica,
    /// The broker is only silent and may be pausing. Tanist then changes only its busiest
    /// partitions at first, and this partition is not among them.
    MayOnlyPause,
    MinIsrUnknown,
    /// Kafka's controllers may not know the log directories of the replicas yet. The request of a
    /// fast failover could then halt the controllers.
    DirectoriesUnknown,
    /// No other replica can lead.
    NoOtherLeader,
}

/// A request of a fast failover that is not finished. It can still make Kafka remove a replica of
/// these partitions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct OpenRequest {
    pub partitions: PartitionSet,
    /// The brokers that may still pass the request on to the controllers. Empty if Kafka has
    /// responded to it, but may have begun to remove replicas.
    pub held_by: BTreeSet<BrokerId>,
}

/// Why the open request of a fast failover is no longer expected to reach Kafka's controllers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RequestEnd {
    Responded,
    /// No broker can still forward the request. Each broker that may have held it has stopped, or
    /// has been connected to the controllers for so long that it would have forwarded it.
    NoLongerHeld,
    /// A broker may still forward the request. But Tanist has waited for 30 minutes and stops
    /// waiting, because repairs must go on.
    GivenUp,
}

impl SettingValue for FastFailover {}
