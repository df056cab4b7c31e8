//! Tests each kind of quirk that `docs/guides/llm.md` lists.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tanist::adapters::language_model::{LanguageModel, ModelOptions, ToolUse};
use tanist::command_language::assistant::chat_tools;
use tanist::ports::Reviewer as _;
use tanist_model::failover::review::{ModelFailure, NoReview, ReviewBrief};
use tanist_model::operator::chat::{ChatMessage, ModelTurn};
use tanist_platform::clock;

use super::mock::{Manner, Mock, body, completion, events, said, status, streamed};
use super::{PATIENCE, next_turn, options, reviewer};

pub(super) const APPROVAL: &str =
    r#"{"assessment":"Fine.","because":[],"breaks":[],"verdict":"approve"}"#;

/// Starts a server that gives these responses in order, and then repeats the last one.
pub(super) async fn server(responses: Vec<Manner>) -> Mock {
    let next = AtomicUsize::new(0);
    Mock::start(move |_| {
        responses[next.fetch_add(1, Ordering::SeqCst).min(responses.len() - 1)].clone()
    })
    .await
}

/// Asks for a review, and returns why there is none.
pub(super) async fn failure(model: &LanguageModel, plan: &str) -> Option<ModelFailure> {
    let brief = ReviewBrief {
        plan: plan.to_owned(),
        statements: vec!["The change can be undone.".to_owned()],
        ..ReviewBrief::default()
    };
    model.review(&brief, PATIENCE).await.failure()
}

pub(super) fn question(text: &str) -> Vec<ChatMessage> {
    vec![ChatMessage::Person(text.to_owned())]
}

async fn chat(mock: &Mock) -> ModelTurn {
    next_turn(&reviewer(&mock.base_url), &question("why?"))
        .await
        .0
}

pub(super) fn refusal(error: Value) -> Manner {
    let text = json!({"error": error}).to_string();
    Manner::Says("400 Bad Request", String::new(), text)
}

fn cut(text: &str) -> Manner {
    completion(json!([{"finish_reason": "length", "message": {"content": text}}]))
}

pub(super) fn call(id: &str, tool: &str) -> Value {
    json!({"index": 0, "id": id, "function": {"name": tool, "arguments": "{}"}})
}

#[tokio::test]
async fn only_refused_fields_change_and_stay_changed() {
    for (named, expected) in [
        ("response_format", "max_completion_tokens"),
        ("max_completion_tokens", "max_tokens response_format"),
        ("max_completion_tokens schema", "max_tokens"),
        ("max_tokens max_tokens", "response_format"),
        ("something", "max_tokens"),
    ] {
        let mut responses: Vec<Manner> = named
            .split(' ')
            .map(|field| refusal(json!({"message": "not supported", "param": field})))
            .collect();
        responses.push(said(APPROVAL));
        let mock = server(responses).await;
        let model = reviewer(&mock.base_url);
        assert_eq!(failure(&model, "first").await, None);
        assert_eq!(failure(&model, "second").await, None);

        let (_, last) = mock.requests().pop().unwrap();
        let mut fields: Vec<String> = last.as_object().unwrap().keys().cloned().collect();
        fields.retain(|field| field != "model" && field != "messages");
        fields.sort();
        assert_eq!(fields.join(" "), expected, "{named}");
    }
}

#[tokio::test]
async fn refusal_of_tools_names_the_other_protocol() {
    let message = "Function tools are not supported in /v1/chat/completions. Use /v1/responses.";
    let mock = server(vec![refusal(json!({"message": message}))]).await;
    let ModelTurn::Failed(failed) = chat(&mock).await else {
        panic!("no failure")
    };
    assert!(
        failed
            .server_message
            .unwrap()
            .contains(r#"llm.api = "responses""#)
    );
}

#[tokio::test]
async fn cut_answer_counts_if_its_reply_is_complete() {
    let truncated = Some(ModelFailure::from(NoReview::Truncated));
    for (text, expected) in [
        (format!("```json\n{APPROVAL}\n```\nMy reasons are"), None),
        (format!("I could say {APPROVAL}, but"), truncated.clone()),
        (String::new(), truncated),
    ] {
        let mock = server(vec![cut(&text)]).await;
        assert_eq!(failure(&reviewer(&mock.base_url), "plan").await, expected);
    }
}

#[tokio::test]
async fn busy_server_is_asked_again_after_its_pause() {
    let mock = server(vec![
        status("429 Too Many Requests", "retry-after: 1\r\n"),
        body(r#"{"error": {"code": 429}}"#),
        said(APPROVAL),
    ])
    .await;
    let began = clock::now();
    assert_eq!(failure(&reviewer(&mock.base_url), "plan").await, None);
    assert!(clock::now().duration_since(began) >= Duration::from_secs(2));

    let busy = events(&[json!({"error": {"code": 429}})]);
    let mock = server(vec![busy, streamed(&[json!({"content": "Yes."})])]).await;
    assert_eq!(chat(&mock).await.text(), "Yes.");
}

#[tokio::test]
async fn failing_server_gets_three_requests_and_counts_once() {
    let mock = server(vec![status("502 Bad Gateway", "retry-after: 0\r\n")]).await;
    let model = reviewer(&mock.base_url);
    let failed = failure(&model.with_own_queue(), "plan").await.unwrap();
    assert_eq!(failed.why, NoReview::ServerFailed { status: 502 });
    assert_eq!(mock.hits(), 3);
    assert_eq!(
        model.review_counts(),
        [("approved", 0), ("doubted", 0), ("failed", 1)]
    );
}

#[tokio::test]
async fn half_a_response_is_a_failure() {
    for end in [
        json!({"error": {"code": 502}}),
        json!({"choices": [{"finish_reason": "error"}]}),
        json!({"choices": []}),
    ] {
        let half = json!({"choices": [{"delta": {"content": "You can restart b1"}}]});
        let mock = server(vec![events(&[half, end])]).await;
        let ModelTurn::Failed(failed) = chat(&mock).await else {
            panic!("half an answer was accepted")
        };
        assert_eq!((failed.why, mock.hits()), (NoReview::Interrupted, 1));
    }
}

#[tokio::test]
async fn calls_go_back_with_signature_and_thoughts() {
    let mut signed = call("a", "status");
    signed["extra_content"] = json!({"signature": "s"});
    let mock = server(vec![streamed(&[
        json!({"reasoning_content": "Let me "}),
        json!({"reasoning_content": "look."}),
        json!({"reasoning_content": null, "tool_calls": [signed]}),
        json!({"tool_calls": [call("b", "advise")]}),
    ])])
    .await;
    let ModelTurn::Message(calls) = chat(&mock).await else {
        panic!("no calls")
    };

    next_turn(&reviewer(&mock.base_url), &[calls]).await;
    let sent = mock.requests()[1].1["messages"][1].clone();
    assert_eq!(sent["reasoning_content"], "Let me look.");
    assert_eq!(sent["tool_calls"][0]["extra_content"]["signature"], "s");
    assert_eq!(sent["tool_calls"][1]["function"]["name"], "advise");
}

#[tokio::test]
async fn thoughts_in_the_text_are_hidden() {
    let parts = [
        json!({"content": "Hmm.</th"}),
        json!({"content": "ink>\n\nYes."}),
    ];
    let mock = server(vec![streamed(&parts)]).await;
    assert_eq!(chat(&mock).await.text(), "Yes.");
}

#[tokio::test]
async fn chat_tells_the_time_and_that_the_rules_are_unknown() {
    let mock = server(vec![streamed(&[json!({"content": "Yes."})])]).await;
    let model = reviewer(&mock.base_url);
    while let ModelTurn::Writing(_) = model
        .converse(&question("why?"), chat_tools(), ToolUse::Allowed, async {
            None
        })
        .await
    {}

    let (_, sent) = mock.requests().remove(0);
    let prompt = sent["messages"][1]["content"].as_str().unwrap();
    assert!(
        prompt.contains("cannot read the team's house rules"),
        "{prompt}"
    );
    assert!(
        prompt.starts_with("It is now ") && prompt.contains(" UTC.\n"),
        "{prompt}"
    );
}

#[tokio::test]
async fn fifth_chat_does_not_interrupt_the_other_four() {
    let mock = server(vec![Manner::Hangs]).await;
    let model = reviewer(&mock.base_url);
    for text in ["1", "2", "3", "4", "5", "1"] {
        let expected = match text {
            "5" => ModelTurn::Failed(NoReview::Busy.into()),
            _ => ModelTurn::Writing(String::new()),
        };
        assert_eq!(
            model
                .converse(&question(text), chat_tools(), ToolUse::Allowed, async {
                    None
                })
                .await,
            expected
        );
    }
    assert!(mock.hits() <= 4);
}

#[tokio::test]
async fn newest_key_is_sent_in_its_header_and_never_shown() {
    for (query, header, expected) in [
        ("", None, "authorization: bearer sk-new"),
        ("?api-version=1", None, "api-key: sk-new"),
        ("", Some("X-Key"), "x-key: sk-new"),
    ] {
        let mock = server(vec![refusal(json!({"message": "sk-new is\nwrong"}))]).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "sk-old\n").unwrap();
        let model = LanguageModel::new(ModelOptions {
            key_file: Some(file.path().to_owned()),
            key_header: header.map(str::to_owned),
            ..options(&format!("{}/{query}", mock.base_url))
        })
        .unwrap();

        std::fs::write(file.path(), "sk-new\n").unwrap();
        let failed = failure(&model, "plan").await.unwrap();
        assert_eq!(failed.server_message.as_deref(), Some("[key] is wrong"));

        let (head, _) = mock.requests().remove(0);
        let start = format!("post /v1/chat/completions{query} ");
        assert!(
            head.starts_with(&start) && head.contains(expected),
            "{head}"
        );
    }
}

#[tokio::test]
async fn extra_fields_are_merged_into_the_request() {
    let extra =
        r#"{"max_completion_tokens": null, "response_format": {"json_schema": {"strict": false}}}"#;
    let mock = server(vec![said(APPROVAL)]).await;
    let model = LanguageModel::new(ModelOptions {
        request_extra: serde_json::from_str(extra).unwrap(),
        ..options(&mock.base_url)
    })
    .unwrap();
    assert_eq!(failure(&model, "plan").await, None);

    let (_, sent) = mock.requests().remove(0);
    let schema = &sent["response_format"]["json_schema"];
    assert_eq!(sent.get("max_completion_tokens"), None);
    assert_eq!(schema["strict"], json!(false));
    assert_eq!(schema["name"], "review");
}

#[tokio::test]
async fn exam_counts_cut_and_filtered_answers_apart() {
    let filtered = refusal(json!({"code": "content_filter"}));
    let mock = server(vec![filtered, cut(""), cut(""), said(APPROVAL)]).await;
    let result = reviewer(&mock.base_url)
        .take_exam(&chat_tools(), |_, _| ())
        .await;
    assert!(!result.is_complete());
    assert_eq!(
        (result.filtered, result.cut, result.ended_early),
        (1, 2, None)
    );
}

#[tokio::test]
async fn exam_notices_a_refused_result_of_a_tool() {
    let mock = Mock::start(|request| match request.get("tools") {
        None => said(APPROVAL),
        Some(_) if request["messages"][3]["role"] == "tool" => refusal(json!("no signature")),
        Some(_) => streamed(&[json!({"tool_calls": [call("a", "status")]})]),
    })
    .await;
    let result = reviewer(&mock.base_url)
        .take_exam(&chat_tools(), |_, _| ())
        .await;
    assert!(!result.calls_tools);
    assert_eq!(
        result.chat_failure.unwrap().server_message.as_deref(),
        Some("no signature")
    );
}

#[tokio::test]
async fn doctor_asks_the_model_without_kafka_through_a_proxy() {
    let proxy = server(vec![status("403 Forbidden", "")]).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("tanist.toml");
    let settings = r#"
        node.id = 1
        peers = []
        kafka.bootstrap.servers = "127.0.0.1:1"
        llm.url = "https://model.example/v1"
        llm.model = "small"
    "#;
    std::fs::write(&file, settings).unwrap();

    let output = tokio::process::Command::new(env!("CARGO_BIN_EXE_tanist"))
        .args(["doctor", "--config"])
        .arg(&file)
        .env("HTTPS_PROXY", proxy.base_url.trim_end_matches("/v1"))
        .env_remove("NO_PROXY")
        .env_remove("no_proxy")
        .output()
        .await
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("could not take the exam"), "{output:?}");
    assert!(
        proxy.requests()[0]
            .0
            .starts_with("connect model.example:443")
    );
}
