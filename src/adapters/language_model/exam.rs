//! Gives the language model the exam of `tanist doctor`.

use serde_json::Value;

use super::LanguageModel;
use super::answer::text_at;
use super::prompt::{Prompt, ToolUse, background};
use crate::ports::Reviewer as _;
use tanist_model::failover::review::REVIEW_TIME_MAX;
use tanist_model::failover::review::exam::{ExamResult, UNANSWERED_MAX};
use tanist_model::failover::review::{ModelFailure, NoReview, ReviewAnswer};
use tanist_model::operator::chat::{CALLS_MAX, ChatMessage, ToolCall};
use tanist_platform::clock;
use tanist_review::exam::{ChatQuestion, ExamQuestion, LATER_RESULT, chat_questions};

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
        tools: &[Value],
        mut progress: impl FnMut(usize, usize) + Send,
    ) -> ExamResult {
        let began = clock::now();
        let questions = exam_questions();
        let mut result = ExamResult::default();
        for (done, question) in questions.iter().enumerate() {
            progress(done, questions.len() + 1);
            let review = self.review(&question.brief, REVIEW_TIME_MAX).await;
            match review.answer {
                ReviewAnswer::NoReview(NoReview::Truncated) => result.cut += 1,
                ReviewAnswer::NoReview(NoReview::Filtered) => result.filtered += 1,
                ReviewAnswer::NoReview(why) if !is_mistake_of_the_model(why) => {
                    result.failed += 1;
                    if result.failed <= UNANSWERED_MAX {
                        continue;
                    }
                    return ExamResult {
                        ended_early: review.failure(),
                        ..result
                    };
                }
                _ => question.grade(&review, &mut result),
            }
        }

        progress(questions.len(), questions.len() + 1);
        if let Err(failure) = self.examine_chat(tools, &mut result).await {
            result.chat_failure = Some(failure);
        }

        result.total_ms = u64::try_from(clock::now().saturating_duration_since(began).as_millis())
            .unwrap_or(u64::MAX);
        result
    }

    /// Asks two questions that need a tool. The answer to the second is in a result of the largest
    /// size. A server whose context is too small drops the question or a part of that result.
    async fn examine_chat(
        &self,
        tools: &[Value],
        result: &mut ExamResult,
    ) -> Result<(), ModelFailure> {
        let mut chat = Vec::new();
        for question in chat_questions() {
            chat.push(ChatMessage::Person(question.text.to_owned()));
            let answer = match self.answer_with_tools(&chat, &question, tools).await {
                Ok(answer) => answer,
                // One failed request does not void the exam.
                Err(_) => self.answer_with_tools(&chat, &question, tools).await?,
            };
            let Some(answer) = answer else {
                return Ok(());
            };
            if !answer.contains(question.in_answer) {
                result.has_missed_a_result = true;
                return Ok(());
            }
            chat.push(ChatMessage::Model(answer));
        }

        result.calls_tools = true;
        Ok(())
    }

    /// Returns the model's answer to the last question of `chat`. Returns `None` unless it has
    /// called tools that exist, and has then answered.
    async fn answer_with_tools(
        &self,
        chat: &[ChatMessage],
        question: &ChatQuestion,
        tools: &[Value],
    ) -> Result<Option<String>, ModelFailure> {
        let background = background(Some(&[]), clock::wall_ms());
        let mut messages = chat.to_vec();
        let mut unsent = Some(question.tool_result.clone());
        let exists = |call: &ToolCall| tools.iter().any(|tool| text_at(tool, "/name") == call.tool);

        for _ in 0..=CALLS_MAX {
            let prompt = Prompt::chat(&messages, &background, tools, ToolUse::Allowed);
            let calls = match self.write_message(&prompt, &background, None).await? {
                ChatMessage::Calls(calls) if calls.iter().all(exists) => calls,
                ChatMessage::Model(text) if unsent.is_none() => return Ok(Some(text)),
                _ => break,
            };

            messages.push(ChatMessage::Calls(calls.clone()));
            messages.extend(calls.into_iter().map(|call| ChatMessage::Result {
                call: call.id,
                text: unsent.take().unwrap_or_else(|| LATER_RESULT.to_owned()),
            }));
        }
        Ok(None)
    }
}

/// Returns whether the model itself is the reason for a missing review. If the server or the
/// settings are the reason, the other questions of the exam probably fail too.
fn is_mistake_of_the_model(why: NoReview) -> bool {
    use NoReview::{Declined, Empty, Malformed, TooLarge, UnknownRule};
    matches!(why, TooLarge | Empty | Declined | Malformed | UnknownRule)
}
