//! What each receiver of alerts knows. The nodes share it, so that any of them can continue to
//! send.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::notification::Notification;
use crate::basics::ids::NodeId;
use crate::settings::alert_level::AlertLevel;

/// The alerts by the keys of their notifications.
pub type SentAlerts = BTreeMap<String, SentAlert>;

/// An alert, and what each receiver knows about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SentAlert {
    /// The current notification, or the last one if the alert has ended.
    pub notification: Notification,
    /// Rises whenever the notification changes, and when the alert ends or begins again.
    pub version: u64,
    /// The version with which the alert began. If it ended and began again, the newer one.
    pub began_with: u64,
    /// When it ended, in milliseconds since 1970 UTC.
    pub ended_wall_ms: Option<u64>,
    /// By the name of the receiver.
    pub deliveries: BTreeMap<String, Delivery>,
}

/// What one receiver knows about an alert.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    /// Rises with each change. If two nodes have different copies, the higher one is newer.
    pub revision: u64,
    /// The newest version that arrived, and 0 if none did.
    pub version: u64,
    /// The level of that version, as long as the alert is open at the receiver.
    pub open_as: Option<AlertLevel>,
    /// When the alert was opened at the receiver, in milliseconds since 1970 UTC.
    pub opened_wall_ms: u64,
    /// The receiver's name for its message, if messages can be edited.
    pub message_id: Option<String>,
    /// The node that is sending a message now.
    pub sending: Option<NodeId>,
}
