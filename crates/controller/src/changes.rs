//! Carries out changes of topics, replicas and leaders: those that people have requested, and
//! Tanist's own.

pub(super) mod effects;
pub(super) mod lost_replicas;
pub(super) mod promotions;
pub(super) mod steps;
pub(super) mod views;
