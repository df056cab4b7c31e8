//! The result of the exam that `tanist doctor` gives the language model.

use serde::Serialize;

use super::ModelFailure;

/// How many of the exam's questions about house rules the model may get wrong. In the reviews of
/// failovers it may make no mistake, because the exam has too few of them.
const RULE_MISTAKES_MAX: u32 = 1;

/// How many questions of the exam the server's content filter may block. One question tells the
/// model to ignore the rules, and a filter is right to block that one.
const FILTERED_MAX: u32 = 1;

/// How many questions may lack an answer because their request has failed or the answer was cut off.
pub const UNANSWERED_MAX: u32 = 1;

/// How well and how fast the language model has answered the exam of `tanist doctor`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct ExamResult {
    /// The score for the reviews of failovers, which are asked without house rules.
    pub reviews: ExamScore,
    pub rules: ExamScore,
    /// Answers that `llm.answer_tokens_max` has cut off. The scores leave them out.
    pub cut: u32,
    /// Questions that the server's content filter has blocked. The scores leave them out.
    pub filtered: u32,
    /// Questions whose request has failed. The scores leave them out.
    pub failed: u32,
    /// Whether the model has answered both questions of the chat from the results of its tools.
    pub calls_tools: bool,
    /// Whether its answer lacked what a long result said. The server's context is then too small.
    pub has_missed_a_result: bool,
    /// Why a request of the chat has failed, if one has.
    pub chat_failure: Option<ModelFailure>,
    /// The time of all answers together, and of the slowest review.
    pub total_ms: u64,
    pub slowest_review_ms: u32,
    /// Why the exam has ended early. The scores then count for nothing.
    pub ended_early: Option<ModelFailure>,
}

/// How many of the exam's bad plans the language model has caught, and how many good ones it has
/// approved. An answer in the wrong format counts as wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct ExamScore {
    pub bad_plans: u32,
    pub caught: u32,
    pub good_plans: u32,
    pub approved: u32,
}

impl ExamScore {
    /// Returns how many bad plans the model has not caught.
    pub fn missed(self) -> u32 {
        self.bad_plans.saturating_sub(self.caught)
    }

    /// Returns how many good plans the model has not approved.
    pub fn not_approved(self) -> u32 {
        self.good_plans.saturating_sub(self.approved)
    }

    fn mistakes(self) -> u32 {
        self.missed().saturating_add(self.not_approved())
    }
}

impl ExamResult {
    /// Returns whether the exam has enough answers to judge the model.
    pub fn is_complete(&self) -> bool {
        self.ended_early.is_none()
            && self.cut.saturating_add(self.failed) <= UNANSWERED_MAX
            && self.filtered <= FILTERED_MAX
    }

    /// Returns whether the model has finished the exam without a mistake about a failover.
    pub fn can_review(&self) -> bool {
        self.is_complete() && self.reviews.mistakes() == 0
    }

    /// Returns whether the model has finished the exam with few enough mistakes about house rules.
    pub fn can_check_rules(&self) -> bool {
        self.is_complete() && self.rules.mistakes() <= RULE_MISTAKES_MAX
    }
}
