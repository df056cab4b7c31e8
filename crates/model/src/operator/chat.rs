//! Sentences of operators, for `tanist ask` and `tanist chat`, and what they mean.

use std::collections::BTreeMap;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::basics::ids::{BrokerId, ChangeId, IdError};
use crate::failover::review::ModelFailure;

/// The longest sentence, in characters. Two names of topics fit into it.
const SENTENCE_CHARS_MAX: usize = 600;

/// For one answer, the language model may use this many tools.
pub const CALLS_MAX: usize = 8;

/// The most output of one tool that the chat's language model gets. That model may be small.
pub const TOOL_RESULT_BYTES_MAX: usize = 12_000;

/// What an operator types, in one line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
pub struct Sentence(String);

/// The topic, broker or change that the previous sentence of a chat was about. The words "it" and
/// "its" in the next sentence refer to it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Focus {
    pub topic: Option<String>,
    pub broker: Option<BrokerId>,
    /// The last change that was requested, for "undo that".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<ChangeId>,
}

/// What a sentence means, and what the next one can refer to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Interpretation {
    pub meaning: Meaning,
    /// Whether the sentence matched the command only weakly, so that the command may not be what
    /// the operator asked for.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_guess: bool,
    /// Other commands that may fit, if the meaning is a guess.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// Whether each choice is a request of its own, so that the operator may choose all of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_several_requests: bool,
    /// A short description of each choice that would change the cluster, such as "6 to 18
    /// partitions".
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub effects: BTreeMap<String, String>,
    pub focus: Focus,
}

impl Interpretation {
    /// Returns an interpretation with a single meaning.
    pub fn of(meaning: Meaning, focus: Focus) -> Self {
        Self {
            meaning,
            is_guess: false,
            others: Vec::new(),
            has_several_requests: false,
            effects: BTreeMap::new(),
            focus,
        }
    }

    /// Returns the commands that the operator may choose by their numbers.
    pub fn choices(&self) -> &[String] {
        if let Meaning::Unclear(open) = &self.meaning {
            &open.choices
        } else {
            &self.others
        }
    }
}

/// What Tanist has understood of an operator's sentence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Meaning {
    /// This command answers the question, or requests the change.
    Command(String),
    Unclear(Clarification),
    NotUnderstood,
}

/// An explanation, or a question back to the operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Clarification {
    pub text: String,
    /// Commands to choose from.
    pub choices: Vec<String>,
}

/// A message of a conversation with the language model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChatMessage {
    Person(String),
    Model(String),
    /// The model wants to use tools.
    Calls(Vec<ToolCall>),
    /// What a tool has answered.
    Result {
        call: String,
        text: String,
    },
}

/// A tool that the language model wants to use.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ToolCall {
    pub id: String,
    pub tool: String,
    /// As JSON.
    pub arguments: String,
    /// The fields of this tool call that the language model's server expects back in the next
    /// request, such as a signature.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub call_fields: Map<String, Value>,
    /// The fields of the whole message that the language model's server expects back in the next
    /// request, such as the model's thoughts. Only the first tool call of a message has them.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub message_fields: Map<String, Value>,
    /// The time and the house rules that the model got with the question. They must stay the same
    /// until it has answered. Only the first tool call of a message has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub background: Option<String>,
}

/// What the language model says next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModelTurn {
    /// [`ChatMessage::Model`] or [`ChatMessage::Calls`].
    Message(ChatMessage),
    /// The model is still writing. This is its text so far.
    Writing(String),
    Failed(ModelFailure),
    /// `llm.chat` is off.
    Off,
}

impl ModelTurn {
    /// Returns what the model has written for people so far.
    pub fn text(&self) -> &str {
        match self {
            Self::Writing(text) | Self::Message(ChatMessage::Model(text)) => text,
            Self::Message(_) | Self::Failed(_) | Self::Off => "",
        }
    }
}

impl Sentence {
    /// Returns the operator's words, which are not escaped for display.
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl FromStr for Sentence {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let text = text.trim();
        let bad = |wanted| {
            Err(IdError {
                text: text.chars().take(40).collect(),
                wanted,
            })
        };
        if text.is_empty() {
            return bad("a question or a request: write what you want to know or to change");
        }
        if text.chars().count() > SENTENCE_CHARS_MAX {
            return bad("a sentence of at most 600 characters");
        }
        if text.chars().any(char::is_control) {
            return bad("a single line without control characters");
        }

        Ok(Self(text.to_owned()))
    }
}

impl TryFrom<String> for Sentence {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, IdError> {
        text.parse()
    }
}
