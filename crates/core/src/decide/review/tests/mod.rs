//! Tests of questions, replies and their effect.

mod applying;
mod briefs;
mod replies;

use super::{evaluate_reply, skipped_review};
use tanist_model::ids::BrokerId;
use tanist_model::review::{NoReview, PlannedChange, Review, ReviewAnswer, ReviewBrief, Statement};

/// Returns a question with two statements for the plan (S1, S2), a neutral one (S3) and one against it (S4).
fn fixture() -> ReviewBrief {
    let (failed, candidate) = (BrokerId(101), BrokerId(102));
    ReviewBrief {
        changes: vec![PlannedChange::ReplaceLeader { from: failed, to: vec![candidate] }],
        statements: vec![
            Statement::Unreachable { broker: failed, nodes: 3, voters: 3 },
            Statement::InSync { brokers: vec![candidate], records_behind_max: 0 },
            Statement::MovesPartitions { partitions: 206 },
            Statement::SameRack { brokers: vec![candidate], failed },
        ],
        brokers: vec![failed, candidate],
    }
}

fn review(answer: ReviewAnswer) -> Review {
    Review { answer, ..skipped_review(&fixture(), NoReview::Off) }
}

/// Returns the review that follows from a model's text.
fn judged(text: &str) -> Review {
    review(evaluate_reply(&fixture(), text))
}
