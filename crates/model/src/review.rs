//! The language model's review of a plan: the question, the answer, and what follows from it.

mod brief;
mod reply;

pub use brief::{
    Concern, PlannedChange, RequestedChange, ReviewBrief, STATEMENTS_MAX, Sign, Statement, StatementId,
    StatementIdError,
};
pub use reply::{HoldReason, ModelReply, NoReview, ProceedReason, Review, ReviewAnswer, ReviewOutcome, ReviewVerdict};
