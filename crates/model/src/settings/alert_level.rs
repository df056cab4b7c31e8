//! How urgent an alert is.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How urgent an alert is. Each level includes the ones before it.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    clap::ValueEnum,
)]
#[serde(rename_all = "snake_case")]
pub enum AlertLevel {
    /// No action is needed.
    Information,
    /// Somebody should look at it during the day.
    Ticket,
    /// Somebody must look at it now, also at night.
    Page,
}
