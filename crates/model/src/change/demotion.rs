//! Demoted brokers: they keep their replicas, but other brokers lead their partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{Actor, BrokerId, PartitionId};
use crate::basics::input::Reason;
use crate::basics::time::{LogTime, Millis};

/// The brokers that are demoted, each with the details of its demotion.
pub type Demotions = BTreeMap<BrokerId, Demotion>;

/// The replicas of partitions, the preferred leader first.
pub type ReplicaOrders = BTreeMap<PartitionId, Vec<BrokerId>>;

/// Who has demoted a broker, why, and until when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Demotion {
    pub by: Actor,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// When the demotion ends. From then on, Tanist promotes the broker as soon as it is in sync
    /// and no planned work goes on. With `None`, a person has to promote it.
    pub until: Option<LogTime>,
    /// `until` in milliseconds since 1970 UTC, for people and for other programs.
    pub until_wall_ms: Option<u64>,
}

/// When a demoted broker gets its leadership back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DemotionEnd {
    /// When a person promotes it.
    #[default]
    OnRequest,
    /// This long after the demotion.
    After {
        #[serde(with = "Millis", rename = "lasts_ms")]
        lasts: Duration,
    },
    /// When the planned work on the broker is over. If the broker was demoted before, it also stays
    /// demoted until that earlier demotion ends.
    AfterWork,
}

/// Returns the replicas with the demoted ones at the end, where Kafka elects them last.
pub fn with_demoted_last(
    replicas: &[BrokerId],
    is_demoted: impl Fn(&BrokerId) -> bool,
) -> Vec<BrokerId> {
    let mut replicas = replicas.to_vec();
    replicas.sort_by_key(is_demoted);
    replicas
}
