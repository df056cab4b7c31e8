//! The language model's review of a plan: what to ask, how to read the answer, and what follows
//! from it.
//!
//! A review can hold back a plan that the guard allows. It can never allow more than the guard.

mod brief;
pub mod exam;
mod facts_for_llm;
mod reply;
mod rules;

pub use brief::{build_brief, hindsight, new_leaders};
pub use facts_for_llm::candidates::about_candidates;
pub use facts_for_llm::change::build_change_brief;
pub use reply::{REPLY_BYTES_MAX, evaluate_reply, reply_schema};
pub use rules::{change_checked_as, plan_checked_as};
pub use tanist_model::failover::review::{HoldReason, ProceedReason, ReviewOutcome};
pub use tanist_text::render::failover::prompt::{system_message, user_message};

use sha2::{Digest as _, Sha256};

use tanist_model::basics::ids::Digest;
use tanist_model::failover::review::{NoReview, Review, ReviewAnswer, ReviewBrief};

/// Returns the review of a plan about which the model was not asked or did not answer.
pub fn skipped_review(brief: &ReviewBrief, why: NoReview) -> Review {
    let prompt = Sha256::new()
        .chain_update(system_message(brief))
        .chain_update(user_message(brief));
    Review {
        brief: brief.clone(),
        prompt: Digest(prompt.finalize().into()),
        model: None,
        answer: ReviewAnswer::NoReview(why),
        server_message: None,
        latency_ms: 0,
    }
}

#[cfg(test)]
mod tests;
