//! The texts of alerts. They are written for a reader who may just have been woken up. The title
//! says what happened, and to which brokers or partitions. The details say what Tanist does and
//! what the reader should do.

mod affected;
mod brokers;
mod changes;
mod listing;
pub mod log_dirs;
mod outages;
mod partitions;
mod tanist;

use tanist_model::operator::notification::Notification;

use crate::{Text, text};

pub use affected::AffectedPartitions;
pub use brokers::{
    authentication_refused, controllers_down, keeps_failing, new_connections_fail, pauses,
    recovered, slow_brokers,
};
pub use changes::{
    broken_rule, change_behind_paused, change_with_loss, failback_with_loss, harmful_change,
    held_change, slow_replication_alert, stopped_change, stopped_restart,
};
pub use listing::{alert_log_line, open_alerts};
pub use outages::{
    BrokerData, DrainOffer, Failback, FailedBroker, Outage, Recovery, Response, outage,
};
pub use partitions::{
    OTHER_CLUSTER_REMEDY, ReplicaLoss, StuckFollowers, cluster, lost_records, lost_replicas,
    no_replica_to_spare, other_cluster, replica_loss, wrong_advertised_address,
};
pub use tanist::{
    audit_copies_differ, audit_log_rebuilt, audit_records_lost, authentication_failed,
    broken_certificate_files, certificate_expired, certificate_expires, changes_denied,
    controller_unreachable, duplicate_node, empty_nodes_wait, faulted_node, hidden_partitions,
    missing_readings, no_majority, nodes_abstain, nothing_recorded, paused_for_long, silent_node,
    slow_commits, two_trios,
};

pub(super) use listing::{alert_line, alert_text, level_name};
pub(super) use outages::own_timeouts;

const ENDS_SOON: &str = "This alert ends in a minute unless the problem returns.";

/// The title and the details of an alert.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlertText {
    pub title: Text,
    pub details: Vec<Text>,
    is_about_partitions: bool,
    is_over: bool,
}

impl AlertText {
    /// Returns the text for a problem that still lasts and is not about partitions.
    pub fn new(title: impl Into<Text>, details: Vec<Text>) -> Self {
        Self {
            title: title.into(),
            details,
            is_about_partitions: false,
            is_over: false,
        }
    }

    fn about_partitions(self) -> Self {
        Self {
            is_about_partitions: true,
            ..self
        }
    }

    /// Returns the text of an alert that was sent.
    pub fn of(alert: &Notification) -> Self {
        let mut lines = Text::from_lines(
            [&alert.title].into_iter().chain(&alert.details),
            &alert.actions,
        )
        .into_iter();
        let title = lines.next().unwrap_or_default();
        Self {
            title,
            details: lines.collect(),
            is_about_partitions: alert.is_about_partitions,
            is_over: alert.is_over,
        }
    }

    /// Returns the alert with this text.
    pub fn written_into(self, alert: Notification) -> Notification {
        let Self {
            title,
            details,
            is_about_partitions,
            is_over,
        } = self;
        let (lines, actions) = Text::to_lines(&[vec![title], details].concat());
        let mut lines = lines.into_iter();
        let title = lines.next().unwrap_or_default();

        Notification {
            title,
            details: lines.collect(),
            actions,
            is_about_partitions,
            is_over,
            ..alert
        }
    }
}

/// Describes a problem that has just disappeared.
pub fn over(alert: &Notification) -> AlertText {
    let before = AlertText::of(alert);
    let title = if alert.is_over {
        before.title
    } else {
        text!("over: {}", before.title)
    };
    AlertText {
        title,
        details: vec![ENDS_SOON.into()],
        is_over: true,
        ..before
    }
}
