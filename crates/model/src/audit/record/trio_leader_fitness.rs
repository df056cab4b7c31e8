//! How fit each Tanist node is to be trio leader.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::json::is_default;
use crate::basics::time::OptionalMillis;

/// The facts about a node that decide whether it should be the trio leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrioLeaderFitness {
    /// The node's health score about itself, from 0 (good) to 8.
    pub local_health: u8,
    /// Time since the node last reached Kafka's active controller by the route on which it sends
    /// changes. `None` if it has never reached it.
    #[serde(with = "OptionalMillis", rename = "controller_ok_ago_ms")]
    pub controller_ok_ago: Option<Duration>,
    /// Whether Kafka has refused a change of this node because of a missing permission.
    #[serde(default, skip_serializing_if = "is_default")]
    pub changes_denied: ChangesDenied,
}

/// Whether Kafka refuses the changes of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangesDenied {
    #[default]
    No,
    Yes,
}

/// Why a trio leader gives up its leadership.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum UnfitToLead {
    /// The node cannot reach Kafka's active controller, so it could not send any changes.
    ControllerUnreachable,
    /// The node's Kafka user lacks a permission, so Kafka refuses its changes.
    ChangesDenied,
    /// The node's health score is so bad that it does not vote.
    Unhealthy,
}
