//! The life of an incident: from a finding to a verdict, and on to the failback that closes it.

pub(super) mod canary;
pub(super) mod decision;
pub(super) mod failback;
pub(super) mod memory;
pub(super) mod open_requests;
pub(super) mod probe_requests;
pub(super) mod review;
pub(super) mod story;
mod waiting_plan;
