//! Gives the language model the exam of `tanist doctor`.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::timeout;

use super::LanguageModel;
use crate::adapters::clock;
use crate::ports::Reviewer as _;
use tanist_core::decide::review::exam::{CHAT_QUESTION, questions};
use tanist_model::operator::chat::{ChatMessage, ModelTurn};
use tanist_model::review::exam::ExamResult;
use tanist_model::review::{NoReview, ReviewAnswer};

/// No plan waits longer for its review (`llm.timeout`).
const ANSWER_TIMEOUT: Duration = Duration::from_mins(2);

impl LanguageModel {
    /// Asks one question after the other. `tools` are those of the chat. `progress` learns how many
    /// questions are done, and how many there are.
    pub async fn take_exam(
        &self,
        tools: &Value,
        mut progress: impl FnMut(usize, usize) + Send,
    ) -> ExamResult {
        let began = clock::now();
        let questions = questions();
        let mut result = ExamResult::default();
        for (done, question) in questions.iter().enumerate() {
            progress(done, questions.len() + 1);
            let review = self.review(&question.brief, ANSWER_TIMEOUT).await;
            match review.answer {
                ReviewAnswer::NoReview(why) if !is_mistake_of_the_model(why) => {
                    return ExamResult {
                        ended_early: Some(why),
                        ..result
                    };
                }
                _ => question.grade(&review, &mut result),
            }
        }

        progress(questions.len(), questions.len() + 1);
        result.calls_tools = self.calls_a_tool(tools).await;
        result.total_ms = u64::try_from(clock::now().saturating_duration_since(began).as_millis())
            .unwrap_or(u64::MAX);
        result
    }

    async fn calls_a_tool(&self, tools: &Value) -> bool {
        let question = [ChatMessage::Person(CHAT_QUESTION.to_owned())];
        let unread = watch::Sender::new(ModelTurn::Off);
        let names = || {
            tools
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|tool| tool.pointer("/function/name"))
        };

        match timeout(
            ANSWER_TIMEOUT,
            self.write_message(&question, tools, &unread),
        )
        .await
        {
            Ok(Ok(ChatMessage::Calls(calls))) => calls
                .iter()
                .all(|call| names().any(|name| *name == call.tool)),
            _ => false,
        }
    }
}

/// Returns `false` if the server or the settings are the reason. The other questions would then
/// fail in the same way.
fn is_mistake_of_the_model(why: NoReview) -> bool {
    use NoReview::{Declined, Empty, Malformed, TooLarge, Truncated, UnknownRule};
    matches!(
        why,
        TooLarge | Empty | Declined | Truncated | Malformed | UnknownRule
    )
}
