//! Requests and responses of the Chat Completions API.
//!
//! async-openai's own types refuse whole responses because of details that Tanist does not need,
//! such as the `finish_reason` "eos".

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::ModelOptions;
use tanist_core::decide::review::{reply_schema, system_message, user_message};
use tanist_model::operator::chat::{ChatMessage, ToolCall};
use tanist_model::review::{NoReview, ReviewBrief};

/// The longest answer in the chat, unless `llm.answer_tokens_max` is higher.
const CHAT_TOKENS_MAX: u32 = 2_000;

/// A reply about house rules has a longer sentence.
const RULE_CHECK_TOKENS: u32 = 200;

/// Answers must rest on tools, and names from Kafka must not become instructions.
const CHAT_PROMPT: &str = include_str!("chat_prompt.txt");

/// Which optional fields a request has. Servers refuse different ones.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RequestFormat {
    /// The name of the limit of tokens.
    limit: &'static str,
    temperature: bool,
    /// Without a schema, only the prompt asks for JSON.
    schema: bool,
}

/// In the order in which Tanist tries them. OpenAI's reasoning models refuse a temperature, and
/// older servers know only `max_tokens`.
pub(super) const FORMATS: [RequestFormat; 4] = [
    RequestFormat {
        limit: "max_completion_tokens",
        temperature: true,
        schema: true,
    },
    RequestFormat {
        limit: "max_completion_tokens",
        temperature: false,
        schema: true,
    },
    RequestFormat {
        limit: "max_tokens",
        temperature: true,
        schema: true,
    },
    RequestFormat {
        limit: "max_tokens",
        temperature: true,
        schema: false,
    },
];

pub(super) fn review_request(
    options: &ModelOptions,
    brief: &ReviewBrief,
    format: RequestFormat,
) -> Value {
    let messages = json!([
        { "role": "system", "content": system_message(brief) },
        { "role": "user", "content": user_message(brief) },
    ]);
    let schema = json!({ "name": "review", "schema": reply_schema(brief), "strict": true });
    let tokens_min = if brief.rule_check.is_some() {
        RULE_CHECK_TOKENS
    } else {
        0
    };
    let fields = [
        Some(("model", json!(options.model))),
        Some(("messages", messages)),
        Some((
            format.limit,
            json!(options.answer_tokens_max.max(tokens_min)),
        )),
        // The same question should get the same answer.
        format.temperature.then(|| ("temperature", json!(0))),
        format.schema.then(|| {
            (
                "response_format",
                json!({ "type": "json_schema", "json_schema": schema }),
            )
        }),
    ];

    fields
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.to_owned(), value))
        .collect::<Map<_, _>>()
        .into()
}

/// Returns the request for the next message of a conversation, which the server streams.
pub(super) fn chat_request(
    options: &ModelOptions,
    messages: &[ChatMessage],
    tools: &Value,
    format: RequestFormat,
) -> Value {
    let call = |call: &ToolCall| {
        let function = json!({ "name": call.tool, "arguments": call.arguments });
        json!({ "id": call.id, "type": "function", "function": function })
    };
    let message = |message: &ChatMessage| match message {
        ChatMessage::Person(text) => json!({ "role": "user", "content": text }),
        ChatMessage::Model(text) => json!({ "role": "assistant", "content": text }),
        ChatMessage::Calls(calls) => {
            json!({
                "role": "assistant",
                "content": null,
                "tool_calls": calls.iter().map(call).collect::<Vec<_>>(),
            })
        }
        ChatMessage::Result { call, text } => {
            json!({ "role": "tool", "tool_call_id": call, "content": text })
        }
    };

    let system = json!({ "role": "system", "content": CHAT_PROMPT });
    let messages: Vec<Value> = std::iter::once(system)
        .chain(messages.iter().map(message))
        .collect();
    let tokens_max = options.answer_tokens_max.max(CHAT_TOKENS_MAX);
    json!({
        "model": options.model,
        "messages": messages,
        format.limit: tokens_max,
        "tools": tools,
        "stream": true,
    })
}

/// What the model has answered so far.
#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) text: String,
    /// By their place in the message.
    calls: BTreeMap<u64, ToolCall>,
    /// Why the text is not usable.
    problem: Option<NoReview>,
}

impl Answer {
    /// Adds a whole response, or the next part of a streamed one. Missing and unexpected fields are
    /// no errors.
    pub(super) fn add(&mut self, response: &Value) {
        let Some(choices) = response.get("choices") else {
            self.problem = Some(NoReview::InvalidResponse);
            return;
        };

        let Some(message) = choices
            .pointer("/0/delta")
            .or_else(|| choices.pointer("/0/message"))
        else {
            return;
        };

        self.text.push_str(&text_at(message, "/content"));
        for (place, part) in (0..).zip(
            message
                .get("tool_calls")
                .and_then(Value::as_array)
                .into_iter()
                .flatten(),
        ) {
            let place = part.get("index").and_then(Value::as_u64).unwrap_or(place);
            let call = self.calls.entry(place).or_default();
            call.id.push_str(&text_at(part, "/id"));
            call.tool.push_str(&text_at(part, "/function/name"));
            call.arguments
                .push_str(&text_at(part, "/function/arguments"));
        }

        if !text_at(message, "/refusal").is_empty() {
            self.problem = Some(NoReview::Declined);
        } else if text_at(choices, "/0/finish_reason") == "length" {
            self.problem = Some(NoReview::Truncated);
        }
    }

    pub(super) fn into_text(self) -> Result<String, NoReview> {
        let empty = self.text.trim().is_empty().then_some(NoReview::Empty);
        self.problem.or(empty).map_or(Ok(self.text), Err)
    }

    /// Returns the next message of a conversation: a text, or calls of tools.
    pub(super) fn into_message(self) -> Result<ChatMessage, NoReview> {
        if self.calls.is_empty() || self.problem.is_some() {
            return self.into_text().map(ChatMessage::Model);
        }
        Ok(ChatMessage::Calls(self.calls.into_values().collect()))
    }
}

/// Returns a text, which some servers send as a list of parts or as JSON.
fn text_at(value: &Value, path: &str) -> String {
    match value.pointer(path) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(parts)) => parts.iter().map(|part| text_at(part, "/text")).collect(),
        Some(other) => other.to_string(),
    }
}
