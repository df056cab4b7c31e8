//! Tests the Responses API against an imitation, and both against OpenAI's own types.

#[path = "../../common/python.rs"]
mod python;

use std::sync::Arc;

use serde_json::{Value, json};
use tanist::adapters::language_model::{LanguageModel, ModelOptions};
use tanist::command_language::assistant::chat_tools;
use tanist_model::failover::review::NoReview;
use tanist_model::operator::chat::{ChatMessage, ModelTurn};
use tanist_model::settings::model_api::ModelApi;

use super::mock::{Manner, Mock, body, events, said};
use super::servers::{APPROVAL, failure, question, refusal, server};
use super::{conversations, next_turn, options, reviewer};

fn model(mock: &Mock) -> Arc<LanguageModel> {
    let options = ModelOptions {
        api: Some(ModelApi::Responses),
        ..options(&mock.base_url)
    };
    Arc::new(LanguageModel::new(options).unwrap())
}

fn thoughts() -> Value {
    json!({"type": "reasoning", "id": "rs_1", "summary": [], "encrypted_content": "secret"})
}

fn message(text: &str) -> Value {
    let content = json!([{"type": "output_text", "text": text, "annotations": []}]);
    json!({"type": "message", "id": "msg_1", "role": "assistant", "status": "completed", "content": content})
}

fn function_call() -> Value {
    json!({"type": "function_call", "id": "fc_1", "call_id": "call_1", "name": "status", "arguments": "{}"})
}

/// Returns a response with these items. `changes` replace its fields.
fn response(output: &[Value], changes: &Value) -> Value {
    let mut response = json!({
        "id": "resp_1", "object": "response", "created_at": 1.0, "model": "small", "status": "completed",
        "error": null, "incomplete_details": null, "output": output,
        "parallel_tool_calls": true, "tool_choice": "auto", "tools": [],
    });
    let fields = response.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    response
}

fn incomplete(reason: &str) -> Value {
    let changes = json!({"status": "incomplete", "incomplete_details": {"reason": reason}});
    response(&[thoughts()], &changes)
}

fn rate_limited() -> Value {
    let error = json!({"code": "rate_limit_exceeded", "message": "Slow down."});
    response(&[], &json!({"status": "failed", "error": error}))
}

/// Returns the events in which a response arrives.
fn stream_of(response: &Value) -> Vec<Value> {
    let mut all = Vec::new();
    for (index, item) in response["output"].as_array().unwrap().iter().enumerate() {
        if let Some(text) = item.pointer("/content/0/text") {
            all.push(json!({
                "type": "response.output_text.delta", "delta": text, "item_id": item["id"],
                "output_index": index, "content_index": 0, "logprobs": [],
            }));
        }
        all.push(json!({"type": "response.output_item.done", "item": item, "output_index": index}));
    }

    let kind = format!("response.{}", response["status"].as_str().unwrap());
    all.push(json!({"type": kind, "response": response}));
    for (number, event) in all.iter_mut().enumerate() {
        event["sequence_number"] = json!(number);
    }
    all
}

fn calling() -> Value {
    response(
        &[thoughts(), message("I will look."), function_call()],
        &json!({}),
    )
}

fn saying(text: &str) -> Value {
    response(&[thoughts(), message(text)], &json!({}))
}

/// Responds as a model that thinks, and whose server has stored nothing.
fn imitation(request: &Value) -> Manner {
    let input = request["input"].as_array().unwrap();
    let last = input.last().unwrap();
    if request["store"] != false || request.get("temperature").is_some() {
        refusal(json!("The request would be stored, or has a temperature."))
    } else if request.get("tools").is_none() {
        body(&saying(APPROVAL).to_string())
    } else if last["type"] != "function_call_output" {
        events(&stream_of(&calling()))
    } else if input[1..4] != calling()["output"].as_array().unwrap()[..]
        || last["call_id"] != "call_1"
    {
        refusal(json!(
            "Item 'fc_1' was provided without its required 'reasoning' item."
        ))
    } else {
        events(&stream_of(&saying(last["output"].as_str().unwrap())))
    }
}

#[tokio::test]
async fn exam_works_through_the_responses_api() {
    let mock = Mock::start(imitation).await;
    let result = model(&mock).take_exam(&chat_tools(), |_, _| ()).await;

    assert!(result.is_complete() && result.calls_tools, "{result:?}");
    assert_eq!(result.reviews.approved, result.reviews.good_plans);
    for (head, _) in mock.requests() {
        assert!(head.starts_with("post /v1/responses "), "{head}");
    }
}

#[tokio::test]
async fn each_ending_has_its_reason() {
    let mut declined = message("");
    declined["content"] = json!([{"type": "refusal", "refusal": "No."}]);
    for (sent, why) in [
        (incomplete("max_output_tokens"), NoReview::Truncated),
        (incomplete("content_filter"), NoReview::Filtered),
        (incomplete("max_messages"), NoReview::Interrupted),
        (response(&[declined], &json!({})), NoReview::Declined),
        (response(&[thoughts()], &json!({})), NoReview::Empty),
    ] {
        let mock = server(vec![body(&sent.to_string()), events(&stream_of(&sent))]).await;
        assert_eq!(failure(&model(&mock), "plan").await, Some(why.into()));
        let (turn, _) = next_turn(&model(&mock), &question("why?")).await;
        assert_eq!(turn, ModelTurn::Failed(why.into()));
    }
}

#[tokio::test]
async fn stream_without_its_end_is_no_answer() {
    let mut half = stream_of(&saying("You can restart b1"));
    half.pop();
    let mock = server(vec![events(&half)]).await;
    let (turn, _) = next_turn(&model(&mock), &question("why?")).await;
    assert_eq!(turn, ModelTurn::Failed(NoReview::Interrupted.into()));
}

#[tokio::test]
async fn busy_model_that_does_not_think_answers_in_the_end() {
    let mock = server(vec![
        refusal(json!({"message": "Encrypted content is not supported with this model.", "param": "include"})),
        events(&stream_of(&rate_limited())),
        events(&stream_of(&saying("Yes."))),
    ])
    .await;

    let (turn, _) = next_turn(&model(&mock), &question("why?")).await;
    assert_eq!(
        turn,
        ModelTurn::Message(ChatMessage::Model("Yes.".to_owned()))
    );
    assert_eq!(mock.requests()[2].1.get("include"), None);
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "needs PyPI")]
async fn requests_and_the_imitation_have_the_types_of_openai() {
    let Some(python) = python::python().filter(|python| python.exists()) else {
        crate::missing::missing("the Python packages of the tests are missing");
    };

    let responses = Mock::start(imitation).await;
    model(&responses).take_exam(&chat_tools(), |_, _| ()).await;
    let completions = Mock::start(|request| match request.get("tools") {
        Some(_) => conversations::look_up(request),
        None => said(APPROVAL),
    })
    .await;
    reviewer(&completions.base_url)
        .take_exam(&chat_tools(), |_, _| ())
        .await;

    let bodies = |mock: &Mock| Vec::from_iter(mock.requests().into_iter().map(|(_, body)| body));
    let sent = [
        calling(),
        saying("Yes."),
        incomplete("max_output_tokens"),
        rate_limited(),
    ];
    let samples = json!({
        "responses_requests": bodies(&responses),
        "chat_completions_requests": bodies(&completions),
        "events": Vec::from_iter(sent.iter().flat_map(stream_of)),
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), samples.to_string()).unwrap();

    let output = tokio::process::Command::new(python)
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/openai_types.py"
        ))
        .arg(file.path())
        .output()
        .await
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
