//! Texts that come from the audit log: records, incidents and `tanist why`.

pub mod access;
pub mod audit_list;
pub(super) mod cost;
pub(super) mod first_answers;
pub(super) mod history;
pub(super) mod incident;
pub(super) mod takeovers;
pub(super) mod timeline;
pub(super) mod why;
