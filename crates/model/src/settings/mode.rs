//! How much Tanist may do without a person.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::IdError;

/// How much Tanist may do without a person (setting `act.mode`).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Tanist sends no changes and records what it would have sent.
    #[default]
    Observe,
    /// Every plan waits for approval.
    Approve,
    /// Reversible plans run at once, and costly ones if the settings allow it. All others wait for
    /// approval.
    Auto,
}

impl Mode {
    /// Returns the mode as it is written in the setting `act.mode`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Observe => "observe",
            Self::Approve => "approve",
            Self::Auto => "auto",
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Mode {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        [Self::Observe, Self::Approve, Self::Auto]
            .into_iter()
            .find(|mode| mode.name() == text)
            .ok_or_else(|| IdError {
                text: text.to_owned(),
                wanted: "one of \"observe\", \"approve\", \"auto\"",
            })
    }
}
