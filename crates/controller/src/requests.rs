//! Answers people and programs, and turns what they request into audit records.

pub(super) mod changes;
pub(super) mod dry_run;
pub(super) mod operators;
pub(super) mod restart;
pub mod router;
pub(super) mod status;
