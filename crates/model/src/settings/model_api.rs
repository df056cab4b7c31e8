//! The values of `llm.api`.

use serde::{Deserialize, Serialize};

use super::definition::SettingValue;

/// A protocol in which a language model's server takes requests.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ModelApi {
    /// OpenAI's large models use tools only through this one.
    Responses,
    ChatCompletions,
}

impl SettingValue for ModelApi {}
