//! Decisions: pure functions from observations to findings, plans and rulings.
//!
//! Reading order: [`policy`] (all settings), [`tracker`] (what one node observes of each broker),
//! [`assemble`] (all nodes' reports become a snapshot), [`detect`] (snapshot to findings),
//! [`score`] and [`plan`] (finding to plan), [`guard`] (checks the plan and shares no code with
//! `plan`) and [`evaluate`] (detect, plan and guard together). [`what_if`] runs these for an
//! invented failure, and [`replay`] for a recorded decision. [`forecast`] says what stops if
//! brokers fail, and [`balance`] spreads leaders and replicas over the brokers. [`change`] plans
//! what people request, and advises what would help.

pub mod applications;
pub mod assemble;
pub mod balance;
pub mod change;
pub mod detect;
pub mod disk_growth;
pub mod evaluate;
#[cfg(test)]
pub(crate) mod fixture;
pub mod forecast;
pub mod fresh_log_ends;
pub mod guard;
pub mod partition_health;
pub mod plan;
pub mod policy;
pub mod readiness;
pub mod readings;
pub mod replay;
pub mod review;
pub mod score;
mod settings;
pub mod tanist_settings;
pub mod throttled_copies;
pub mod timing;
pub mod together;
pub mod tracker;
pub mod transfer_target;
mod votes;
pub mod what_if;

/// Converts a number of things for records and answers, which use 32 bits.
fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
