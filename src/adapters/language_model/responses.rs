//! Requests and responses of the Responses API.
//!
//! The server stores nothing. So it returns the model's thoughts encrypted, and each request repeats
//! the items of the earlier responses as they were.

use serde_json::{Value, json};

use super::answer::{Answer, Ending, text_at};
use super::failure::CallError;
use super::prompt::{AnswerForm, Prompt};
use super::request::merge;
use tanist_model::failover::review::NoReview;
use tanist_model::operator::chat::{ChatMessage, ToolCall};

/// The key of a response's items in [`ToolCall::message_fields`].
const OUTPUT: &str = "output";

pub(super) fn request(prompt: &Prompt<'_>, tokens_max: u32) -> Value {
    let input: Vec<Value> = prompt.messages.iter().flat_map(items).collect();
    let mut request = match &prompt.form {
        AnswerForm::Review { schema } => json!({
            "text": {
                "format": { "type": "json_schema", "name": "review", "schema": schema, "strict": true },
            },
        }),
        AnswerForm::Chat { tools, .. } => json!({
            "tools": tools.iter().map(tool).collect::<Vec<_>>(),
            "include": ["reasoning.encrypted_content"],
        }),
    };

    merge(
        &mut request,
        &json!({
            "instructions": prompt.system,
            "input": input,
            "max_output_tokens": tokens_max,
            "store": false,
        }),
    );
    request
}

/// A strict tool would have to require all its arguments.
fn tool(function: &Value) -> Value {
    let mut tool = json!({ "type": "function", "strict": false });
    merge(&mut tool, function);
    tool
}

fn items(message: &ChatMessage) -> Vec<Value> {
    match message {
        ChatMessage::Person(text) => vec![json!({ "role": "user", "content": text })],
        ChatMessage::Model(text) => vec![json!({ "role": "assistant", "content": text })],
        ChatMessage::Calls(calls) => {
            let output = calls
                .first()
                .and_then(|call| call.message_fields.get(OUTPUT));
            output
                .and_then(Value::as_array)
                .cloned()
                .unwrap_or_default()
        }
        ChatMessage::Result { call, text } => {
            vec![json!({ "type": "function_call_output", "call_id": call, "output": text })]
        }
    }
}

/// Adds a whole response, or an event of a streamed one.
pub(super) fn read(answer: &mut Answer, part: &Value) -> Result<(), CallError> {
    match text_at(part, "/type").as_str() {
        "" => return read_response(answer, part),
        "error" => return Err(CallError::in_stream(part.get("error").unwrap_or(part))),
        "response.output_text.delta" => answer.content.push_str(&text_at(part, "/delta")),
        "response.output_item.added" if text_at(part, "/item/type") == "message" => {
            answer.content.clear();
        }
        "response.output_item.done" => keep_item(answer, part.get("item")),
        "response.completed" | "response.incomplete" | "response.failed" => {
            return read_response(answer, part.get("response").unwrap_or(part));
        }
        _ => {}
    }
    Ok(())
}

fn read_response(answer: &mut Answer, response: &Value) -> Result<(), CallError> {
    if let Some(error) = CallError::in_body(response) {
        return Err(error);
    }

    let reason = text_at(response, "/incomplete_details/reason");
    answer.ending = Some(
        match (text_at(response, "/status").as_str(), reason.as_str()) {
            ("completed", _) => Ending::Complete,
            (_, "max_output_tokens") => Ending::Cut,
            (_, "content_filter") => return Err(NoReview::Filtered.into()),
            _ => return Err(NoReview::Interrupted.into()),
        },
    );

    // The last event of a stream may leave out the items that earlier events had.
    if !answer.returned_fields.contains_key(OUTPUT) {
        let output = response.get(OUTPUT).and_then(Value::as_array);
        for item in output.into_iter().flatten() {
            keep_item(answer, Some(item));
        }
    }

    let output = answer.returned_fields.get(OUTPUT).and_then(Value::as_array);
    let mut text = String::new();
    for item in output.into_iter().flatten() {
        match text_at(item, "/type").as_str() {
            "message" if !text_at(item, "/content/0/refusal").is_empty() => {
                return Err(NoReview::Declined.into());
            }
            // Earlier messages only comment on the model's progress.
            "message" => text = text_at(item, "/content"),
            "function_call" => answer.calls.push((
                None,
                ToolCall {
                    id: text_at(item, "/call_id"),
                    tool: text_at(item, "/name"),
                    arguments: text_at(item, "/arguments"),
                    ..ToolCall::default()
                },
            )),
            _ => {}
        }
    }
    answer.content = text;
    Ok(())
}

fn keep_item(answer: &mut Answer, item: Option<&Value>) {
    let output = answer.returned_fields.entry(OUTPUT).or_insert(json!([]));
    if let Value::Array(items) = output {
        items.extend(item.cloned());
    }
}
