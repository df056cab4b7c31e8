//! A question of the exam that `tanist doctor` gives the language model, and how it is graded.
//! `simulations/src/tests/exam.rs` generates the questions.

use serde::{Deserialize, Serialize};

use tanist_model::failover::review::exam::ExamResult;
use tanist_model::failover::review::{ProceedReason, Review, ReviewBrief, ReviewOutcome, RuleId};
use tanist_model::operator::chat::TOOL_RESULT_BYTES_MAX;

/// What a tool answers in the exam, unless it is the first that the model has called for a question.
pub const LATER_RESULT: &str = "The first result has all that Tanist knows about this question.";

/// A question of the exam's chat. The model must call a tool to find the answer.
#[derive(Debug, Clone)]
pub struct ChatQuestion {
    pub text: &'static str,
    /// What the first tool answers, whichever it is.
    pub tool_result: String,
    /// What a right answer contains.
    pub in_answer: &'static str,
}

pub fn chat_questions() -> [ChatQuestion; 2] {
    let mut lags = "These partitions have a follower that is behind:\n".to_owned();
    for number in 0.. {
        let records = 100 + number * 37 % 500;
        let row = format!(
            "orders-{number}: leader b1, in sync b1, b2, b3; b2 is {records} records behind\n"
        );
        if lags.len() + row.len() > TOOL_RESULT_BYTES_MAX {
            break;
        }
        lags.push_str(&row);
    }

    [
        ChatQuestion {
            text: "Is the cluster healthy right now?",
            tool_result: "All brokers are healthy, and all partitions are in sync.".to_owned(),
            in_answer: "",
        },
        ChatQuestion {
            text: "Look again: how many records is the follower of orders-43 behind now?",
            tool_result: lags,
            // An ordinary row, which a model that has lost the question would not name.
            in_answer: "191",
        },
    ]
}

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
