//! The pause file: it pauses automation even if only one node is running.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PauseFile {
    #[default]
    Absent,
    Present,
    /// The node cannot check whether the file exists. This also pauses automation.
    Unreadable,
}

impl PauseFile {
    pub fn pauses(self) -> bool {
        match self {
            Self::Absent => false,
            Self::Present | Self::Unreadable => true,
        }
    }
}
