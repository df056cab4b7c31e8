//! The arguments of `tanist whatif` and `tanist replay`.

use std::collections::BTreeSet;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::query::FailureTarget;
use crate::basics::ids::{IdError, IncidentId};
use crate::failover::outlook::BrokerFailure;

/// A failure to try. These brokers and racks fail together, and in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WhatIf {
    /// If this is empty, each broker and each rack is tried alone.
    pub failed: BTreeSet<FailureTarget>,
    pub fault: BrokerFailure,
    /// Whether the answer contains whole plans.
    pub details: bool,
    /// Whether the language model reviews the first plan.
    pub review: bool,
}

/// Asks to make the decisions of an incident again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Replay {
    pub incident: IncidentId,
    /// Values to use instead of the recorded ones.
    #[serde(default)]
    pub set: Vec<TriedSetting>,
}

/// A setting of Tanist, written as `guard.blast_radius=0.5`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriedSetting {
    pub name: String,
    pub value: String,
}

impl FromStr for TriedSetting {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let wanted = "a setting with a value, such as guard.blast_radius=0.5";
        let (name, value) = text.split_once('=').ok_or_else(|| IdError {
            text: text.to_owned(),
            wanted,
        })?;
        Ok(Self {
            name: name.trim().to_owned(),
            value: value.trim().to_owned(),
        })
    }
}
