//! Texts about a plan: its steps, its new leaders, and its review by the language model.

pub mod choices;
pub mod fast_failover;
pub mod house_rules;
pub(super) mod plans;
pub mod prompt;
pub(super) mod review;
