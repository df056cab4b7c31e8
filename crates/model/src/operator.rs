//! What operators can request, and the alerts and actions that they are offered.

pub mod access;
pub mod action;
pub mod audit_search;
pub mod chat;
pub mod dry_run;
pub mod notification;
pub mod query;
pub mod question;
pub mod request;
pub mod sent_alert;
