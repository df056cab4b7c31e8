//! The result of the exam that `tanist doctor` gives the language model.

use serde::Serialize;

use super::NoReview;

/// A model that checks rules may get this many of the exam's plans wrong. Reviews have too few
/// plans for any mistake.
const RULE_MISTAKES_MAX: u32 = 1;

/// How well and how fast the language model has answered the exam of `tanist doctor`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct ExamResult {
    /// Failovers without house rules.
    pub reviews: ExamScore,
    pub rules: ExamScore,
    /// Whether the model has called a tool of the chat.
    pub calls_tools: bool,
    /// The time of all answers together, and of the slowest review.
    pub total_ms: u64,
    pub slowest_review_ms: u32,
    /// Why the exam has ended early. The scores then count for nothing.
    pub ended_early: Option<NoReview>,
}

/// An answer that Tanist cannot use counts as wrong.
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
    /// Returns whether the model has finished the exam without a mistake about a failover.
    pub fn can_review(&self) -> bool {
        self.ended_early.is_none() && self.reviews.mistakes() == 0
    }

    /// Returns whether the model has finished the exam with few enough mistakes about house rules.
    pub fn can_check_rules(&self) -> bool {
        self.ended_early.is_none() && self.rules.mistakes() <= RULE_MISTAKES_MAX
    }
}
