//! Notifications: what people receive about an alert, on whatever channel.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ids::IncidentId;

/// How urgent an alert is. Each level includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum AlertLevel {
    /// No action is needed.
    Information,
    /// Somebody should look at it during the day.
    Ticket,
    /// Somebody must look at it now, also at night.
    Page,
}

/// The current state of one alert. It replaces all earlier notifications with the same key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Notification {
    /// Identifies the alert at every receiver: an incident such as `inc-17`, or a condition such as `no-majority`.
    pub key: String,
    pub level: AlertLevel,
    /// One sentence: what happened, and to which broker or partitions.
    pub title: String,
    /// What Tanist did or does next, and what the reader should do. One sentence each.
    pub details: Vec<String>,
    pub incident: Option<IncidentId>,
    /// When it began, in milliseconds since 1970 UTC.
    pub since_wall_ms: u64,
}
