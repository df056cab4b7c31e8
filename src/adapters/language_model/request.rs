//! The request that a server gets for a prompt, and how it changes if the server refuses a field.

use serde_json::{Map, Value, json};

use super::api::is_openai;
use super::prompt::{AnswerForm, Prompt, ToolUse};
use super::{ModelOptions, chat_completions, responses};
use tanist_model::settings::model_api::ModelApi;

/// The longest answer in the chat, unless `llm.answer_tokens_max` is higher.
const CHAT_TOKENS_MAX: u32 = 2_000;

pub(super) fn request(prompt: &Prompt<'_>, options: &ModelOptions) -> Value {
    let mut tokens_max = options.answer_tokens_max;
    let mut fields = json!({ "model": options.model });
    let mut extra = Value::Object(options.request_extra.clone());
    if let AnswerForm::Chat { use_of_tools, .. } = prompt.form {
        tokens_max = tokens_max.max(CHAT_TOKENS_MAX);
        // The tools stay, because some servers refuse their results without them.
        let choice = (use_of_tools == ToolUse::UsedUp).then_some("none");
        merge(
            &mut fields,
            &json!({ "stream": true, "tool_choice": choice }),
        );
        // A schema in the settings is meant for reviews. The chat answers in prose.
        remove_schema(&mut extra);
    }
    // Other servers can refuse this field of Chat Completions.
    if is_openai(&options.base_url) {
        merge(&mut fields, &json!({ "store": false }));
    }

    let mut request = match options.api() {
        ModelApi::Responses => responses::request(prompt, tokens_max),
        ModelApi::ChatCompletions => chat_completions::request(prompt, tokens_max),
    };
    merge(&mut request, &fields);
    merge(&mut request, &extra);
    request
}

fn remove_schema(request: &mut Value) {
    merge(request, &json!({ "response_format": null }));
    if let Some(text) = request.get_mut("text").filter(|text| text.is_object()) {
        merge(text, &json!({ "format": null }));
    }
}

/// A change to a request, for a server that refuses the usual one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Workaround {
    /// Does not ask for encrypted thoughts, which a model that does not think can refuse.
    NoThoughts,
    /// Only the last result of a tool then tells the model that it has no calls left.
    NoToolChoice,
    /// Leaves out the JSON schema of the response. Only the prompt then asks for JSON.
    NoSchema,
    /// Sends the token limit as `max_tokens`, the only name that older servers know.
    OldLimitName,
    /// Leaves out the token limit, which can be higher than the model allows.
    NoLimit,
}

impl Workaround {
    /// Returns the workarounds to try after the server has refused the request `sent`. If the error
    /// `message` names a field, returns one workaround for that field. Otherwise, returns all that
    /// make the request more basic.
    pub(super) fn after_refusal(sent: &Value, message: &str) -> Vec<Self> {
        let message = message.to_lowercase();
        let mut possible = vec![
            Self::NoThoughts,
            Self::NoToolChoice,
            Self::NoSchema,
            Self::OldLimitName,
            Self::NoLimit,
        ];
        possible.retain(|workaround| with_workarounds(sent, &[*workaround]) != *sent);

        if let Some(named) = possible.iter().find(|one| one.is_named_in(&message)) {
            return vec![*named];
        }
        possible.retain(|workaround| !matches!(workaround, Self::NoThoughts | Self::NoLimit));
        possible
    }

    fn is_named_in(self, message: &str) -> bool {
        let names: &[&str] = match self {
            Self::NoThoughts => &["encrypted content is not supported"],
            Self::NoToolChoice => &["tool_choice", "toolchoice", "toolconfig"],
            Self::NoSchema => &["response_format", "text.format", "schema"],
            Self::OldLimitName | Self::NoLimit => &[
                "max_completion_tokens",
                "max_output_tokens",
                "max_tokens",
                "context length",
            ],
        };
        names.iter().any(|name| message.contains(name))
    }

    fn apply(self, request: &mut Value) {
        let patch = match self {
            Self::NoThoughts => json!({ "include": null }),
            Self::NoToolChoice => json!({ "tool_choice": null }),
            Self::NoSchema => return remove_schema(request),
            Self::OldLimitName => match request.get("max_completion_tokens") {
                Some(limit) => json!({ "max_completion_tokens": null, "max_tokens": limit }),
                None => return,
            },
            Self::NoLimit => json!({ "max_tokens": null, "max_output_tokens": null }),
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

/// Applies a JSON merge patch (RFC 7396): objects are merged, and `null` removes a field.
pub(super) fn merge(target: &mut Value, patch: &Value) {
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
