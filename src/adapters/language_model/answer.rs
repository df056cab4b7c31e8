//! Responses of the Chat Completions API.
//!
//! async-openai's own types refuse whole responses because of details that Tanist does not need,
//! such as the `finish_reason` "eos". They also drop the fields that some servers want back.

use serde_json::{Map, Value};

use super::failure::CallError;
use tanist_model::failover::review::{NoReview, ReviewAnswer, ReviewBrief};
use tanist_model::operator::chat::{ChatMessage, ToolCall};
use tanist_review::evaluate_reply;

const THOUGHTS_START: &str = "<think>";
const THOUGHTS_END: &str = "</think>";

/// The fields of a response that hold the model's thoughts and their signatures. Tanist sends them
/// back in the next request. It sends no other fields back, because a server can refuse a field in
/// a request although it has written that field itself.
const RETURNED_FIELDS: [&str; 4] = [
    "extra_content",
    "reasoning",
    "reasoning_content",
    "reasoning_details",
];

/// What the model has answered so far.
#[derive(Debug, Default)]
pub(super) struct Answer {
    content: String,
    /// The model's tool calls, each with the `index` that the server has given it.
    calls: Vec<(Option<u64>, ToolCall)>,
    returned_fields: Map<String, Value>,
    /// Empty until the server says why the answer has ended.
    finish_reason: String,
}

impl Answer {
    /// Adds a whole response, or the next part of a streamed one. Missing and unexpected fields are
    /// no errors.
    pub(super) fn add(&mut self, response: &Value) -> Result<(), CallError> {
        if let Some(mut error) = CallError::in_body(response) {
            // People may have read the beginning, so the request must not be repeated.
            if !self.content.is_empty() {
                error.why = NoReview::Interrupted;
            }
            return Err(error);
        }

        let Some(choice) = response.pointer("/choices/0") else {
            return Ok(());
        };
        match text_at(choice, "/finish_reason").as_str() {
            "" => {}
            "error" => return Err(NoReview::Interrupted.into()),
            "content_filter" => return Err(NoReview::Filtered.into()),
            reason => self.finish_reason = reason.to_owned(),
        }

        let Some(message) = choice.get("delta").or_else(|| choice.get("message")) else {
            return Ok(());
        };
        if !text_at(message, "/refusal").is_empty() {
            return Err(NoReview::Declined.into());
        }

        self.content.push_str(&text_at(message, "/content"));
        keep_returned_fields(&mut self.returned_fields, message);
        if let Some(Value::Array(parts)) = message.get("tool_calls") {
            for part in parts {
                self.add_part_of_call(part);
            }
        }
        Ok(())
    }

    /// Adds a streamed part of a tool call. Some servers give all calls the same index. So a part
    /// that names a tool begins a new call, unless it repeats the ID of the previous call.
    fn add_part_of_call(&mut self, part: &Value) {
        let index = part.get("index").and_then(Value::as_u64);
        let id = text_at(part, "/id");
        let tool = text_at(part, "/function/name");
        let arguments = text_at(part, "/function/arguments");

        match self.calls.iter_mut().rfind(|(other, _)| *other == index) {
            Some((_, call)) if tool.is_empty() || (!id.is_empty() && id == call.id) => {
                call.arguments.push_str(&arguments);
                keep_returned_fields(&mut call.call_fields, part);
            }
            _ => {
                let mut call = ToolCall {
                    id,
                    tool,
                    arguments,
                    ..ToolCall::default()
                };
                keep_returned_fields(&mut call.call_fields, part);
                self.calls.push((index, call));
            }
        }
    }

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
        self.finish_reason == "length"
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
            ReviewAnswer::NoReview(NoReview::Truncated) if self.finish_reason == "stop" => {
                ReviewAnswer::NoReview(NoReview::Malformed)
            }
            answer => answer,
        }
    }

    /// Returns the next message of a conversation: a text, or calls of tools.
    pub(super) fn into_message(self) -> Result<ChatMessage, NoReview> {
        if self.is_cut() {
            return Err(NoReview::Truncated);
        }

        let text = self.text().to_owned();
        let mut calls: Vec<ToolCall> = self.calls.into_iter().map(|(_, call)| call).collect();
        match calls.first_mut() {
            Some(first) => {
                first.message_fields = self.returned_fields;
                if !text.is_empty() {
                    first
                        .message_fields
                        .insert("content".to_owned(), text.into());
                }
                Ok(ChatMessage::Calls(calls))
            }
            None if text.is_empty() => Err(NoReview::Empty),
            None if self.finish_reason.is_empty() => Err(NoReview::Interrupted),
            None => Ok(ChatMessage::Model(text)),
        }
    }
}

/// Copies the `RETURNED_FIELDS` of a streamed part into `kept`. Texts and lists arrive in pieces,
/// so each piece is appended to the earlier ones.
fn keep_returned_fields(kept: &mut Map<String, Value>, part: &Value) {
    for name in RETURNED_FIELDS {
        let Some(value) = part.get(name).filter(|value| !value.is_null()) else {
            continue;
        };
        match (kept.entry(name).or_insert(Value::Null), value) {
            (Value::String(text), Value::String(more)) => text.push_str(more),
            (Value::Array(list), Value::Array(more)) => list.extend_from_slice(more),
            (field, _) => *field = value.clone(),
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
