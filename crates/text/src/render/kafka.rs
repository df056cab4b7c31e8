//! Texts about Kafka's ACLs, timeouts and errors.

pub(super) mod acls;
pub(super) mod probe_errors;
pub(super) mod timeouts;
