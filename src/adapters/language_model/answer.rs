//! The model's answer, whatever the protocol of its server.
//!
//! async-openai's own types refuse whole responses because of details that Tanist does not need,
//! such as the `finish_reason` "eos". They also drop the fields that some servers want back.

use serde_json::{Map, Value};

use tanist_model::failover::review::{NoReview, ReviewAnswer, ReviewBrief};
use tanist_model::operator::chat::{ChatMessage, ToolCall};
use tanist_review::evaluate_reply;

const THOUGHTS_START: &str = "<think>";
const THOUGHTS_END: &str = "</think>";

/// What the model has answered so far.
#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) content: String,
    /// The model's tool calls, each with the `index` that the server has given it.
    pub(super) calls: Vec<(Option<u64>, ToolCall)>,
    /// What the server wants back with the results of the calls, such as the model's thoughts.
    pub(super) returned_fields: Map<String, Value>,
    /// `None` until the server says why the answer has ended.
    pub(super) ending: Option<Ending>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Complete,
    /// At the limit of tokens.
    Cut,
}

impl Answer {
    /// Returns the text without the model's thoughts.
    pub(super) fn text(&self) -> &str {
        let content = self.content.trim_start();
        match content.rsplit_once(THOUGHTS_END) {
            Some((_, text)) => text.trim_start(),
            None if content.starts_with(THOUGHTS_START) => "",
            None => content,
        }
    }

    /// Returns whether the text began with thoughts that no tag announced.
    pub(super) fn has_unmarked_thoughts(&self) -> bool {
        self.content.contains(THOUGHTS_END) && !self.content.contains(THOUGHTS_START)
    }

    fn is_cut(&self) -> bool {
        self.ending == Some(Ending::Cut)
    }

    /// Reads the text as the model's review of `brief`. A valid review is accepted even if the
    /// token limit has cut off text that follows it.
    pub(super) fn to_review(&self, brief: &ReviewBrief) -> ReviewAnswer {
        let text = self.text();
        match evaluate_reply(brief, text) {
            // Only a review at the very start of the text is accepted if the text was cut off. JSON
            // that follows other words may be a draft among the model's thoughts.
            valid @ ReviewAnswer::Valid(_) if text.starts_with(['{', '`']) => valid,
            _ if self.is_cut() => ReviewAnswer::NoReview(NoReview::Truncated),
            _ if text.is_empty() => ReviewAnswer::NoReview(NoReview::Empty),
            // The model has ended by itself, so more tokens would not help.
            ReviewAnswer::NoReview(NoReview::Truncated) if self.ending.is_some() => {
                ReviewAnswer::NoReview(NoReview::Malformed)
            }
            answer => answer,
        }
    }

    /// Returns the next message of a conversation: a text, or calls of tools. `background` is what
    /// the model was told with the question.
    pub(super) fn into_message(self, background: String) -> Result<ChatMessage, NoReview> {
        if self.is_cut() {
            return Err(NoReview::Truncated);
        }

        let text = self.text().to_owned();
        let mut calls: Vec<ToolCall> = self.calls.into_iter().map(|(_, call)| call).collect();
        match calls.first_mut() {
            Some(first) => {
                first.background = Some(background);
                first.message_fields = self.returned_fields;
                if !text.is_empty() {
                    first
                        .message_fields
                        .insert("content".to_owned(), text.into());
                }
                Ok(ChatMessage::Calls(calls))
            }
            None if text.is_empty() => Err(NoReview::Empty),
            None if self.ending.is_none() => Err(NoReview::Interrupted),
            None => Ok(ChatMessage::Model(text)),
        }
    }
}

/// Returns a text, which some servers send as a list of parts or as JSON.
pub(super) fn text_at(value: &Value, path: &str) -> String {
    match value.pointer(path) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(parts)) => parts.iter().map(|part| text_at(part, "/text")).collect(),
        Some(other) => other.to_string(),
    }
}
