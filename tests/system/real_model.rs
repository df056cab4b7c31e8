//! Tests reviews, the chat and the exam with a real language model.
#![cfg(test)]

#[path = "../common/missing.rs"]
mod missing;
#[path = "../adapters/language_model/turns.rs"]
mod turns;

use std::sync::Arc;
use std::time::Duration;

use tanist::adapters::language_model::{LanguageModel, ModelOptions, exam_questions};
use tanist::command_language::assistant::chat_tools;
use tanist::ports::Reviewer as _;
use tanist_lab::ModelServer;
use tanist_model::failover::review::{NoReview, ReviewAnswer};
use tanist_model::operator::chat::ChatMessage;
use tanist_model::settings::model_api::ModelApi;
use tanist_review::user_message;
use turns::next_turn;

fn tiny_reviewer(base_url: &str) -> Arc<LanguageModel> {
    let options = ModelOptions {
        request_extra: serde_json::from_str(ModelServer::REQUEST_EXTRA).unwrap(),
        answer_tokens_max: ModelServer::ANSWER_TOKENS_MAX,
        base_url: base_url.to_owned(),
        model: "small".to_owned(),
        ..ModelOptions::default()
    };
    Arc::new(LanguageModel::new(options).unwrap())
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "needs llama.cpp")]
async fn real_model_reviews_plans_and_streams_its_answers() {
    // Beside a real cluster on a slow machine, an answer can take minutes.
    const PATIENCE: Duration = Duration::from_secs(600);
    let Some(model) = ModelServer::start().await.unwrap() else {
        missing::missing("llama-server or its model is missing; run `make setup`");
    };

    let reviewer = tiny_reviewer(&model.url);
    // The model needs several seconds for each question.
    let questions: Vec<_> = exam_questions()
        .into_iter()
        .map(|question| question.brief)
        .filter(|brief| brief.rule_check.is_none())
        .step_by(if cfg!(feature = "soak") { 1 } else { 5 })
        .collect();
    let mut usable = 0;
    for question in &questions {
        let review = reviewer.review(question, PATIENCE).await;
        println!("\n{}", user_message(question));
        println!("{} ms: {:?}", review.latency_ms, review.answer);
        usable += usize::from(matches!(review.answer, ReviewAnswer::Valid(_)));
    }

    // A model of this size gets some answers wrong. Tanist then decides without a review.
    assert!(
        questions.len() * 2 <= usable * 3,
        "{usable} of {} answers were usable",
        questions.len()
    );

    // This model ignores tools. Its first message shows that it does not think aloud.
    let question = [ChatMessage::Person("Name three colours.".to_owned())];
    assert_eq!(next_turn(&reviewer, &question).await.1, 0);
    let (turn, updates) = next_turn(&reviewer, &question).await;
    assert!(
        !turn.text().is_empty() && updates > 0,
        "{turn:?} after {updates} updates"
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "needs llama.cpp")]
async fn real_model_speaks_the_responses_api() {
    let Some(server) = ModelServer::start().await.unwrap() else {
        missing::missing("llama-server or its model is missing; run `make setup`");
    };
    let options = ModelOptions {
        api: Some(ModelApi::Responses),
        answer_tokens_max: ModelServer::ANSWER_TOKENS_MAX,
        base_url: server.url.clone(),
        model: "small".to_owned(),
        ..ModelOptions::default()
    };
    let model = Arc::new(LanguageModel::new(options).unwrap());

    // This server ignores the schema in this protocol, and the model needs it. So its own mistakes
    // are expected, but no error of the server.
    let review = model
        .review(&exam_questions()[0].brief, Duration::from_secs(600))
        .await;
    assert!(
        matches!(
            review.answer,
            ReviewAnswer::Valid(_)
                | ReviewAnswer::NoReview(NoReview::Malformed | NoReview::Truncated)
        ),
        "{review:?}"
    );

    let question = [ChatMessage::Person("Name three colours.".to_owned())];
    let (turn, _) = next_turn(&model, &question).await;
    assert!(!turn.text().is_empty(), "{turn:?}");
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn tiny_model_fails_the_exam() {
    let Some(model) = ModelServer::start().await.unwrap() else {
        missing::missing("llama-server or its model is missing; run `make setup`");
    };

    let result = tiny_reviewer(&model.url)
        .take_exam(&chat_tools(), |_, _| ())
        .await;
    println!("{result:?}");
    assert!(
        result.ended_early.is_none() && !result.can_check_rules() && !result.calls_tools,
        "{result:?}"
    );
}
