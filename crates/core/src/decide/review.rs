//! The language model's review of a plan: what to ask, how to read the answer, and what follows from it.
//!
//! A review can hold back a plan that the guard allows. It can never allow more than the guard.

mod brief;
mod reply;

pub use brief::{build_brief, build_change_brief};
pub use reply::{REPLY_BYTES_MAX, evaluate_reply, reply_schema};
pub use tanist_model::review::{HoldReason, ProceedReason, ReviewOutcome};

use sha2::{Digest as _, Sha256};

use tanist_model::ids::{BrokerId, Digest};
use tanist_model::review::{NoReview, Review, ReviewAnswer, ReviewBrief, ReviewVerdict, StatementId};

/// The system message. It is the same for every plan, so that servers can cache it.
pub const PROMPT: &str = include_str!("review/prompt.txt");

/// Returns the user message: the plan in one sentence, then one line for each statement.
pub fn user_message(brief: &ReviewBrief) -> String {
    let name = |broker| token(brief, broker);
    let changes: Vec<String> = brief.changes.iter().map(|change| change.text(&name)).collect();
    let mut message = format!("Plan: {}.", changes.join(", then "));
    for (id, statement) in StatementId::first(brief.statements.len()).zip(&brief.statements) {
        message.push_str(&format!("\n{id} {}", statement.text(&name)));
    }
    message
}

/// Returns what the prompt calls a broker: B1, B2 and so on.
fn token(brief: &ReviewBrief, broker: BrokerId) -> String {
    let place = brief.brokers.iter().position(|known| *known == broker);
    place.map_or_else(|| "a broker".to_owned(), |place| format!("B{}", place + 1))
}

/// Returns the review of a plan about which the model was not asked or did not answer.
pub fn skipped_review(brief: &ReviewBrief, why: NoReview) -> Review {
    let prompt = Sha256::new().chain_update(PROMPT).chain_update(user_message(brief));
    Review {
        brief: brief.clone(),
        prompt: Digest(prompt.finalize().into()),
        model: None,
        answer: ReviewAnswer::NoReview(why),
        latency_ms: 0,
    }
}

/// Returns what follows from a review. Only a well-founded doubt holds a plan back, and nothing allows more than the guard.
pub fn apply_review(review: &Review) -> ReviewOutcome {
    match &review.answer {
        ReviewAnswer::Valid(said) => match said.verdict {
            ReviewVerdict::Approve => ReviewOutcome::Proceed(ProceedReason::Approved),
            ReviewVerdict::Veto => ReviewOutcome::Hold(HoldReason::Vetoed),
            ReviewVerdict::Escalate => ReviewOutcome::Hold(HoldReason::Escalated),
        },
        ReviewAnswer::NoReview(why) => ReviewOutcome::Proceed(ProceedReason::NoAnswer(*why)),
    }
}

#[cfg(test)]
mod tests;
