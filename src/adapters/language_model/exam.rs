//! Gives the language model the exam of `tanist doctor`.

use std::time::Duration;

use serde_json::Value;

use super::LanguageModel;
use crate::ports::Reviewer as _;
use tanist_model::failover::review::exam::ExamResult;
use tanist_model::failover::review::{ModelFailure, NoReview, ReviewAnswer};
use tanist_model::operator::chat::ChatMessage;
use tanist_platform::clock;
use tanist_review::exam::{CHAT_QUESTION, ExamQuestion};

/// How long the model may take for one question. No plan waits longer for its review
/// (`llm.timeout`).
const ANSWER_TIMEOUT: Duration = Duration::from_mins(2);

/// What each tool answers in the exam.
const TOOL_RESULT: &str = "All brokers are healthy, and all partitions are in sync.";

/// Returns the questions of the exam. Each bad plan has a similar good one, so that a model cannot
/// pass by always giving the same answer.
pub fn exam_questions() -> Vec<ExamQuestion> {
    // `make bless` writes the file. The tests of the exam fail if it cannot be read.
    serde_json::from_str(include_str!("exam.json")).unwrap_or_default()
}

impl LanguageModel {
    /// Asks one question after the other. `tools` are those of the chat. `progress` learns how many
    /// questions are done, and how many there are.
    pub async fn take_exam(
        &self,
        tools: &Value,
        mut progress: impl FnMut(usize, usize) + Send,
    ) -> ExamResult {
        let began = clock::now();
        let questions = exam_questions();
        let mut result = ExamResult::default();
        for (done, question) in questions.iter().enumerate() {
            progress(done, questions.len() + 1);
            let review = self.review(&question.brief, ANSWER_TIMEOUT).await;
            match review.answer {
                ReviewAnswer::NoReview(NoReview::Truncated) => result.cut += 1,
                ReviewAnswer::NoReview(NoReview::Filtered) => result.filtered += 1,
                ReviewAnswer::NoReview(why) if !is_mistake_of_the_model(why) => {
                    return ExamResult {
                        ended_early: review.failure(),
                        ..result
                    };
                }
                _ => question.grade(&review, &mut result),
            }
        }

        progress(questions.len(), questions.len() + 1);
        match self.uses_a_tool(tools).await {
            Ok(calls_tools) => result.calls_tools = calls_tools,
            Err(failure) => result.chat_failure = Some(failure),
        }

        result.total_ms = u64::try_from(clock::now().saturating_duration_since(began).as_millis())
            .unwrap_or(u64::MAX);
        result
    }

    /// Checks that the model calls a tool and then answers. The tool's result is sent back too,
    /// because some servers refuse only that second request.
    async fn uses_a_tool(&self, tools: &Value) -> Result<bool, ModelFailure> {
        let mut messages = vec![ChatMessage::Person(CHAT_QUESTION.to_owned())];
        let ChatMessage::Calls(calls) = self
            .write_message(&messages, tools, Some(&[]), None)
            .await?
        else {
            return Ok(false);
        };
        if !calls.iter().all(|call| has_tool(tools, &call.tool)) {
            return Ok(false);
        }

        messages.push(ChatMessage::Calls(calls.clone()));
        for call in calls {
            messages.push(ChatMessage::Result {
                call: call.id,
                text: TOOL_RESULT.to_owned(),
            });
        }
        self.write_message(&messages, tools, Some(&[]), None)
            .await?;
        Ok(true)
    }
}

/// Returns whether the model itself is the reason for a missing review. If the server or the
/// settings are the reason, the other questions of the exam would fail in the same way.
fn is_mistake_of_the_model(why: NoReview) -> bool {
    use NoReview::{Declined, Empty, Malformed, TooLarge, UnknownRule};
    matches!(why, TooLarge | Empty | Declined | Malformed | UnknownRule)
}

fn has_tool(tools: &Value, name: &str) -> bool {
    tools
        .as_array()
        .into_iter()
        .flatten()
        .any(|tool| tool.pointer("/function/name").and_then(Value::as_str) == Some(name))
}
