//! Which alerts each receiver has got. The nodes share this data, so that any of them can continue
//! the sending.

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
    /// The `version` with which the alert began. If the alert has ended and begun again, this is
    /// the version of the newer beginning.
    pub began_with: u64,
    /// When it ended, in milliseconds since 1970 UTC.
    pub ended_wall_ms: Option<u64>,
    /// What each receiver has got of this alert, by the name of the receiver.
    pub deliveries: BTreeMap<String, Delivery>,
}

/// What one receiver knows about an alert.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    /// Rises with each change. If two nodes have different copies, the higher one is newer.
    pub revision: u64,
    /// The last `SentAlert::version` that this receiver has got, or 0 if it has got none.
    pub version: u64,
    /// The level with which the alert is open at the receiver. `None` if it is not open there.
    pub open_as: Option<AlertLevel>,
    /// When the alert was opened at the receiver, in milliseconds since 1970 UTC.
    pub opened_wall_ms: u64,
    /// The receiver's ID for the message about this alert. Present only if the receiver's messages
    /// can be edited.
    pub message_id: Option<String>,
    /// The node that is sending a message now.
    pub sending: Option<NodeId>,
}
