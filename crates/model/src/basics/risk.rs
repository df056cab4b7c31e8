//! How much harm a plan can do, for failovers and changes alike.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a plan can cost, from the least to the most harm.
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
    strum::Display,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Risk {
    None,
    /// Can be undone in seconds.
    Reversible,
    /// Moves data or needs a restart.
    Costly,
    /// Can lose records that were acknowledged with acks=all.
    DataLoss,
}
