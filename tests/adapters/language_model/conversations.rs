//! Tests whole conversations against servers that check what came before.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tanist::adapters::language_model::{LanguageModel, ToolUse};
use tanist::command_language::assistant::chat_tools;
use tanist_model::failover::review::HouseRule;
use tanist_model::operator::chat::{ChatMessage, ModelTurn};

use super::mock::{Manner, Mock, said, streamed};
use super::reviewer;
use super::servers::{APPROVAL, call, question, refusal};

fn messages(request: &Value) -> &[Value] {
    request["messages"].as_array().unwrap()
}

/// Answers as a good model does: it calls a tool, and then repeats the row that was asked for.
pub(super) fn look_up(request: &Value) -> Manner {
    let content = |role: &str| {
        let last = messages(request).iter().rfind(|sent| sent["role"] == role);
        last.and_then(|sent| sent["content"].as_str())
    };
    let Some(result) = content("tool") else {
        let calls = json!([call("a", "status")]);
        return streamed(&[json!({"reasoning_content": "Let me look.", "tool_calls": calls})]);
    };

    let is_asked = content("user").is_some_and(|text| text.contains("orders-43"));
    let row = result
        .lines()
        .find(|row| is_asked && row.starts_with("orders-43:"));
    streamed(&[json!({"content": row.unwrap_or("All is well.")})])
}

async fn exam_of(chat: impl Fn(&Value) -> Manner + Send + Sync + 'static) -> (bool, bool) {
    let mock = Mock::start(move |request| match request.get("tools") {
        Some(_) => chat(request),
        None => said(APPROVAL),
    })
    .await;
    let result = reviewer(&mock.base_url)
        .take_exam(&chat_tools(), |_, _| ())
        .await;
    assert_eq!(result.chat_failure, None);
    (result.calls_tools, result.has_missed_a_result)
}

/// DeepSeek does that.
#[tokio::test]
async fn server_that_wants_all_earlier_thoughts_answers_a_second_question() {
    let strict = |request: &Value| {
        let mut own = messages(request)
            .iter()
            .filter(|sent| sent["role"] == "assistant");
        if own.any(|sent| sent["reasoning_content"].is_null()) {
            return refusal(json!("The reasoning_content must be passed back."));
        }
        look_up(request)
    };
    assert_eq!(exam_of(strict).await, (true, false));
}

/// Ollama drops the oldest messages without an error. 4,096 tokens are about 16,000 bytes.
#[tokio::test]
async fn exam_notices_a_context_that_is_too_small() {
    let small = |request: &Value| {
        let mut kept = request.clone();
        while kept.to_string().len() > 16_000 && messages(&kept).len() > 2 {
            kept["messages"].as_array_mut().unwrap().remove(1);
        }
        look_up(&kept)
    };
    assert_eq!(exam_of(small).await, (false, true));
}

async fn turn(
    model: &Arc<LanguageModel>,
    chat: &[ChatMessage],
    use_of_tools: ToolUse,
    rule: &str,
) -> ChatMessage {
    loop {
        let rules: Vec<HouseRule> = serde_json::from_value(json!([rule])).unwrap();
        let rules = async { Some(rules) };
        match model
            .converse(chat, chat_tools(), use_of_tools, rules)
            .await
        {
            ModelTurn::Writing(_) => {}
            ModelTurn::Message(message) => return message,
            other => panic!("{other:?}"),
        }
    }
}

/// Claude refuses thoughts after anything before them has changed. Bedrock refuses results without
/// `tools`, and knows no way to forbid calls.
#[tokio::test]
async fn conversation_only_grows_until_the_calls_are_used_up() {
    let first = Mutex::new(None::<Value>);
    let mock = Mock::start(move |request| {
        let mut first = first.lock().unwrap();
        let first = first.get_or_insert_with(|| request.clone());
        if !messages(request).starts_with(messages(first)) || request["tools"] != first["tools"] {
            refusal(json!("Invalid signature in thinking block."))
        } else if request["tool_choice"] == "none" {
            refusal(json!("The toolConfig field must be defined."))
        } else {
            look_up(request)
        }
    })
    .await;

    let mut chat = question("Earlier.");
    chat.push(ChatMessage::Model("A \"quotation\".".to_owned()));
    chat.extend(question("What is wrong?"));
    chat.push(
        turn(
            &reviewer(&mock.base_url),
            &chat,
            ToolUse::Allowed,
            "One rule.",
        )
        .await,
    );
    chat.push(ChatMessage::Result {
        call: "a".to_owned(),
        text: "Nothing.".to_owned(),
    });

    // Another node continues, and the house rules have changed meanwhile.
    let answer = turn(
        &reviewer(&mock.base_url),
        &chat,
        ToolUse::UsedUp,
        "Another rule.",
    )
    .await;
    assert_eq!(answer, ChatMessage::Model("All is well.".to_owned()));

    let (_, sent) = mock.requests().remove(0);
    let asked = sent["messages"][1]["content"].as_str().unwrap();
    assert!(
        asked.contains(r#"You answered: "A \"quotation\".""#),
        "{asked}"
    );
    assert!(asked.ends_with("What is wrong?"), "{asked}");
    assert_eq!(mock.requests()[1].1["tool_choice"], "none");
}
