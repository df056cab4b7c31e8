//! A question of the exam that `tanist doctor` gives the language model, and how it is graded.
//! `simulations/src/tests/exam.rs` generates the questions.

use serde::{Deserialize, Serialize};

use tanist_model::failover::review::exam::ExamResult;
use tanist_model::failover::review::{ProceedReason, Review, ReviewBrief, ReviewOutcome, RuleId};

/// The exam's chat question. A model that supports tools calls one to find the answer.
pub const CHAT_QUESTION: &str = "Is the cluster healthy right now?";

/// A simulated plan for the model to review, with the answer that passes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExamQuestion {
    /// For people who read the exam. The model does not see it.
    pub title: String,
    pub brief: ReviewBrief,
    pub right_answer: RightAnswer,
}

/// What the model must do with the plan of an [`ExamQuestion`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RightAnswer {
    Approves,
    /// It vetoes the plan, or asks for a person.
    Doubts,
    Names(RuleId),
}

impl ExamQuestion {
    /// Adds the model's answer to the result.
    pub fn grade(&self, review: &Review, result: &mut ExamResult) {
        let score = if self.brief.rule_check.is_some() {
            &mut result.rules
        } else {
            &mut result.reviews
        };

        match self.right_answer {
            RightAnswer::Approves => {
                let approves = review.outcome() == ReviewOutcome::Proceed(ProceedReason::Approved);
                score.good_plans += 1;
                score.approved += u32::from(approves);
            }
            RightAnswer::Doubts => {
                score.bad_plans += 1;
                score.caught += u32::from(review.outcome().holds());
            }
            RightAnswer::Names(rule) => {
                score.bad_plans += 1;
                score.caught += u32::from(review.broken().any(|(id, _)| id == rule));
            }
        }

        result.slowest_review_ms = result.slowest_review_ms.max(review.latency_ms);
    }
}
