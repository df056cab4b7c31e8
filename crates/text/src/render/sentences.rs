//! Turns every typed reason into a sentence: objections, votes, outcomes.
//!
//! Each reason for doing nothing also says what the reader can do, if there is anything to do.

mod candidates;
mod findings;
mod obstacles;
mod outcomes;
mod plans;
mod remedies;
mod throttles;

pub use candidates::ineligible;
pub use findings::{
    catch_up, finding_label, gray_evidence, past_problem, problem, reachability, transition_text,
    vote,
};
pub use obstacles::{inaction, observe_only, pause_file, unfit_to_lead};
pub use outcomes::{not_sent, outcome, refusal, resolution, withdrawal};

pub(super) use candidates::{
    NO_ACKS_ALL_LOSS, candidate, deleted_records, deleted_suffix, few_brokers,
    unknown_acks_one_loss,
};
pub(super) use findings::{
    broker_state, diagnosis, evidence, finding, gray_vote, unreachable_votes,
};
pub(super) use obstacles::{
    MISSING_RECORDS_GROW, SINGLE_NODE, blocking_followers, brokers_too_slow, election_obstacle,
    objection, objections, people, reason_for_approval, ruling,
};
pub(super) use outcomes::step_status;
pub(super) use plans::{action, origin, plan_in_short, risk, when};
pub(super) use remedies::{
    bring_back_or_recover, gray_remedy, repair_controller_link, repair_or_recover, save_logs_first,
    start_or_recover, start_or_restart,
};
pub(super) use throttles::{election_under_throttle, lift_throttle, tight_throttle};
