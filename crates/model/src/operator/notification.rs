//! Notifications: what people receive about an alert, on whatever channel.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::action::PlacedAction;
use crate::basics::ids::IncidentId;
use crate::settings::alert_level::AlertLevel;

/// The key of the alert about lost records.
pub const LOST_RECORDS: &str = "lost-records";

/// The current state of one alert. It replaces all earlier notifications with the same key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Notification {
    /// Identifies the alert at every receiver: an incident such as `inc-17`, or a condition such as
    /// `no-majority`.
    pub key: String,
    pub level: AlertLevel,
    /// One sentence: what happened, and to which broker or partitions.
    pub title: String,
    /// What Tanist did or does next, and what the reader should do. One sentence each.
    pub details: Vec<String>,
    /// The commands that the alert offers, with their positions in its text. The title is line 0,
    /// and the details follow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<PlacedAction>,
    /// Whether the title names or counts partitions that are in trouble.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_about_partitions: bool,
    /// Whether the problem has just disappeared. The alert ends soon, unless the problem returns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_over: bool,
    pub incident: Option<IncidentId>,
    /// When it began, in milliseconds since 1970 UTC.
    pub since_wall_ms: u64,
}

impl Notification {
    /// Returns an alert that consists of its title.
    pub fn new(key: &str, level: AlertLevel, title: &str, since_wall_ms: u64) -> Self {
        Self {
            key: key.to_owned(),
            level,
            title: title.to_owned(),
            details: Vec::new(),
            actions: Vec::new(),
            is_about_partitions: false,
            is_over: false,
            incident: None,
            since_wall_ms,
        }
    }

    /// Returns whether this is a page or a ticket whose problem still lasts.
    pub fn needs_person(&self) -> bool {
        self.level != AlertLevel::Information && !self.is_over
    }

    /// Returns whether this is a paging alert whose problem still lasts.
    pub fn is_ongoing_page(&self) -> bool {
        self.level == AlertLevel::Page && !self.is_over
    }
}
