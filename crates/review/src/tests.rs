//! Tests of questions, replies and their effect.

mod briefs;
mod replies;
