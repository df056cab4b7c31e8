//! Texts about requested changes, advice, recoveries and rolling restarts.

pub(super) mod advice;
pub(super) mod demotions;
pub(super) mod effect;
pub(super) mod plan;
pub(super) mod recovery;
pub(super) mod requests;
pub(super) mod restart;
pub(super) mod status;
