//! Requests and responses of the Chat Completions API.

use serde_json::{Map, Value, json};

use super::answer::{Answer, Ending, text_at};
use super::failure::CallError;
use super::prompt::{AnswerForm, Prompt};
use super::request::merge;
use tanist_model::failover::review::NoReview;
use tanist_model::operator::chat::{ChatMessage, ToolCall};

/// The fields of a response that hold the model's thoughts and their signatures. Tanist sends them
/// back in the next request. It sends no other fields back, because a server can refuse a field in
/// a request although it has written that field itself.
const RETURNED_FIELDS: [&str; 4] = [
    "extra_content",
    "reasoning",
    "reasoning_content",
    "reasoning_details",
];

pub(super) fn request(prompt: &Prompt<'_>, tokens_max: u32) -> Value {
    let mut messages = vec![json!({ "role": "system", "content": prompt.system })];
    messages.extend(prompt.messages.iter().map(chat_message));
    let mut request = match &prompt.form {
        AnswerForm::Review { schema } => json!({
            "response_format": {
                "type": "json_schema",
                "json_schema": { "name": "review", "schema": schema, "strict": true },
            },
        }),
        AnswerForm::Chat { tools, .. } => {
            let tool = |function| json!({ "type": "function", "function": function });
            json!({ "tools": tools.iter().map(tool).collect::<Vec<_>>() })
        }
    };

    let common = json!({ "messages": messages, "max_completion_tokens": tokens_max });
    merge(&mut request, &common);
    request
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

/// Adds a whole response, or the next part of a streamed one. Missing and unexpected fields are no
/// errors.
pub(super) fn read(answer: &mut Answer, response: &Value) -> Result<(), CallError> {
    if let Some(error) = CallError::in_body(response) {
        return Err(error);
    }

    let Some(choice) = response.pointer("/choices/0") else {
        return Ok(());
    };
    match text_at(choice, "/finish_reason").as_str() {
        "" => {}
        "error" => return Err(NoReview::Interrupted.into()),
        "content_filter" => return Err(NoReview::Filtered.into()),
        "length" => answer.ending = Some(Ending::Cut),
        _ => answer.ending = Some(Ending::Complete),
    }

    let Some(message) = choice.get("delta").or_else(|| choice.get("message")) else {
        return Ok(());
    };
    if !text_at(message, "/refusal").is_empty() {
        return Err(NoReview::Declined.into());
    }

    answer.content.push_str(&text_at(message, "/content"));
    keep_returned_fields(&mut answer.returned_fields, message);
    if let Some(Value::Array(parts)) = message.get("tool_calls") {
        for part in parts {
            add_part_of_call(answer, part);
        }
    }
    Ok(())
}

/// Adds a streamed part of a tool call. Some servers give all calls the same index. So a part that
/// names a tool begins a new call, unless it repeats the ID of the previous call.
fn add_part_of_call(answer: &mut Answer, part: &Value) {
    let index = part.get("index").and_then(Value::as_u64);
    let id = text_at(part, "/id");
    let tool = text_at(part, "/function/name");
    let arguments = text_at(part, "/function/arguments");

    match answer.calls.iter_mut().rfind(|(other, _)| *other == index) {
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
            answer.calls.push((index, call));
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
