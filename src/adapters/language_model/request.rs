//! Requests of the Chat Completions API, and how they change if a server refuses a field.

use serde_json::{Map, Value, json};

use super::ModelOptions;
use tanist_model::failover::review::HouseRule;
use tanist_model::failover::review::ReviewBrief;
use tanist_model::operator::chat::{ChatMessage, ToolCall};
use tanist_review::{reply_schema, system_message, user_message};
use tanist_text::render::failover::house_rules::weekday_and_time;

/// The longest answer in the chat, unless `llm.answer_tokens_max` is higher.
const CHAT_TOKENS_MAX: u32 = 2_000;

/// The system prompt of the chat. It tells the model to base its answers on tools, and not to take
/// names from Kafka as instructions.
const CHAT_PROMPT: &str = include_str!("chat_prompt.txt");

/// A change to a request, for a server that refuses the usual one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Workaround {
    /// Turns reasoning off. Some models can use tools only without it.
    NoReasoning,
    NoTemperature,
    /// Leaves out the JSON schema of the response. Only the prompt then asks for JSON.
    NoSchema,
    /// Sends the token limit as `max_tokens`, the only name that older servers know.
    OldLimitName,
    /// Leaves out the token limit, which can be higher than the model's context allows.
    NoLimit,
}

impl Workaround {
    /// Returns the workarounds to try after the server has refused the request `sent`. If the error
    /// `message` names a field, returns one workaround for that field. Otherwise, returns all
    /// workarounds that make the request more basic: no temperature, no schema, and the old name of
    /// the token limit.
    pub(super) fn after_refusal(sent: &Value, message: &str) -> Vec<Self> {
        let message = message.to_lowercase();
        let mut possible = vec![
            Self::NoReasoning,
            Self::NoTemperature,
            Self::NoSchema,
            Self::OldLimitName,
            Self::NoLimit,
        ];
        possible.retain(|workaround| {
            let mut changed = sent.clone();
            workaround.apply(&mut changed);
            changed != *sent
        });

        if let Some(named) = possible.iter().find(|one| one.is_named_in(&message)) {
            return vec![*named];
        }
        possible.retain(|workaround| !matches!(workaround, Self::NoReasoning | Self::NoLimit));
        possible
    }

    fn is_named_in(self, message: &str) -> bool {
        let names: &[&str] = match self {
            Self::NoReasoning => &["reasoning_effort"],
            Self::NoTemperature => &["temperature"],
            Self::NoSchema => &["response_format", "schema"],
            Self::OldLimitName | Self::NoLimit => {
                &["max_completion_tokens", "max_tokens", "context length"]
            }
        };
        names.iter().any(|name| message.contains(name))
    }

    fn apply(self, request: &mut Value) {
        let patch = match self {
            Self::NoReasoning => json!({ "reasoning_effort": "none" }),
            Self::NoTemperature => json!({ "temperature": null }),
            Self::NoSchema => json!({ "response_format": null }),
            Self::OldLimitName => match request.get("max_completion_tokens") {
                Some(limit) => json!({ "max_completion_tokens": null, "max_tokens": limit }),
                None => return,
            },
            Self::NoLimit => json!({ "max_tokens": null }),
        };
        merge(request, &patch);
    }
}

/// Returns the request as it goes to a server that needs these workarounds.
pub(super) fn with_workarounds(request: &Value, workarounds: &[Workaround]) -> Value {
    let mut request = request.clone();
    for workaround in workarounds {
        workaround.apply(&mut request);
    }
    request
}

pub(super) fn review_request(options: &ModelOptions, brief: &ReviewBrief) -> Value {
    let schema = json!({ "name": "review", "schema": reply_schema(brief), "strict": true });
    let mut request = json!({
        "model": options.model,
        "messages": [
            { "role": "system", "content": system_message(brief) },
            { "role": "user", "content": user_message(brief) },
        ],
        "max_completion_tokens": options.answer_tokens_max,
        // The same question should get the same answer.
        "temperature": 0,
        "response_format": { "type": "json_schema", "json_schema": schema },
    });

    merge(&mut request, &Value::Object(options.request_extra.clone()));
    request
}

/// Returns the request for the next message of a conversation, which the server streams.
pub(super) fn chat_request(
    options: &ModelOptions,
    messages: &[ChatMessage],
    tools: &Value,
    rules: Option<&[HouseRule]>,
    wall_ms: u64,
) -> Value {
    let prompt = format!(
        "{CHAT_PROMPT}\n{}\n\nIt is now {}.",
        rules_text(rules),
        weekday_and_time(wall_ms)
    );
    let mut all = vec![json!({ "role": "system", "content": prompt })];
    all.extend(messages.iter().map(chat_message));
    let mut request = json!({
        "model": options.model,
        "messages": all,
        "max_completion_tokens": options.answer_tokens_max.max(CHAT_TOKENS_MAX),
        "stream": true,
    });

    // Servers refuse an empty list.
    if tools.get(0).is_some() {
        merge(&mut request, &json!({ "tools": tools }));
    }

    // A `response_format` in the settings is meant for reviews. Remove it, because the chat answers
    // in prose.
    let mut extra = options.request_extra.clone();
    extra.remove("response_format");
    merge(&mut request, &Value::Object(extra));
    request
}

/// Returns the part of the prompt with the house rules. Each rule is quoted as a JSON string, so
/// that a quotation mark in a rule cannot end the quotation.
fn rules_text(rules: Option<&[HouseRule]>) -> String {
    let rules = match rules {
        None => return "Tanist cannot read the team's house rules now.".to_owned(),
        Some([]) => return "The team has no house rules.".to_owned(),
        Some(rules) => rules,
    };

    let mut lines = vec![
        "These are the team's house rules. You may quote them. Say if a change would break one."
            .to_owned(),
    ];
    for (number, rule) in (1..).zip(rules) {
        lines.push(format!("R{number} {}", json!(rule)));
    }
    lines.join("\n")
}

fn chat_message(message: &ChatMessage) -> Value {
    match message {
        ChatMessage::Person(text) => json!({ "role": "user", "content": text }),
        ChatMessage::Model(text) => json!({ "role": "assistant", "content": text }),
        ChatMessage::Calls(calls) => {
            let mut fields = calls
                .first()
                .map(|call| call.message_fields.clone())
                .unwrap_or_default();
            fields.entry("content").or_insert(Value::Null);
            fields.insert("role".to_owned(), json!("assistant"));
            fields.insert(
                "tool_calls".to_owned(),
                calls.iter().map(tool_call).collect(),
            );
            Value::Object(fields)
        }
        ChatMessage::Result { call, text } => {
            json!({ "role": "tool", "tool_call_id": call, "content": text })
        }
    }
}

fn tool_call(call: &ToolCall) -> Value {
    let function = json!({ "name": call.tool, "arguments": call.arguments });
    let mut fields = Value::Object(call.call_fields.clone());
    merge(
        &mut fields,
        &json!({ "id": call.id, "type": "function", "function": function }),
    );
    fields
}

/// Applies a JSON merge patch (RFC 7396): objects are merged, and `null` removes a field.
fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };

    let mut fields = match target.take() {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };
    for (name, value) in patch {
        if value.is_null() {
            fields.remove(name);
        } else {
            merge(fields.entry(name.as_str()).or_insert(Value::Null), value);
        }
    }
    *target = Value::Object(fields);
}
