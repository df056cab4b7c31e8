//! What a node does in the background, beside the controller.

pub(super) mod advertised_address;
pub(crate) mod alerts;
pub(crate) mod consumer_groups;
pub(crate) mod event_recorder;
pub(crate) mod history;
pub(crate) mod monitor;
pub(crate) mod pause_file;
pub(crate) mod permissions;
pub(crate) mod record_log;
pub(super) mod refusals;
