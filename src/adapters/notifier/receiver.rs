//! The receivers of alerts, and the messages that they get.

mod alertmanager;
mod pagerduty;
mod slack;
mod teams;
mod webhook;

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::http::DeliveryError;
use super::progress::{AlertUpdate, Updates, Wishes};
use tanist_model::operator::sent_alert::{Delivery, SentAlert};
use tanist_model::settings::alert_level::AlertLevel;
use tanist_platform::clock;

/// A receiver of alerts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receiver {
    /// The name for people, such as "Slack". It is unique.
    pub name: String,
    /// The receiver gets only alerts of this level or a higher one.
    pub level_min: AlertLevel,
    pub kind: ReceiverKind,
}

/// The kind of a receiver, and how to reach it. Secrets are read from files. Some URLs count as
/// secrets, because everybody who knows them can send messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReceiverKind {
    /// One instance of Prometheus Alertmanager.
    Alertmanager {
        url: String,
        authorization_file: Option<PathBuf>,
    },
    PagerDuty {
        url: String,
        key_file: PathBuf,
    },
    /// A channel of Slack, through an incoming webhook. Its messages cannot be edited.
    SlackWebhook {
        url_file: PathBuf,
    },
    /// A channel of Slack, through a bot.
    SlackBot {
        api: String,
        token_file: PathBuf,
        channel: String,
    },
    /// A channel of Microsoft Teams, through a workflow.
    Teams {
        url_file: PathBuf,
    },
    /// A program that takes CloudEvents.
    Webhook {
        url_file: PathBuf,
        secret_file: PathBuf,
    },
}

/// One message to a receiver about one alert.
#[derive(Debug, Clone, Copy)]
pub(super) struct Message<'a> {
    /// The name of the Kafka cluster.
    pub(super) cluster: &'a str,
    /// The address of the web page.
    pub(super) page: Option<&'a str>,
    pub(super) change: AlertUpdate,
    pub(super) alert: &'a SentAlert,
    /// What the receiver already knows.
    pub(super) known: &'a Delivery,
    pub(super) now_wall_ms: u64,
}

impl Receiver {
    pub(super) fn wishes(&self) -> Wishes {
        let updates = match self.kind {
            ReceiverKind::Alertmanager { .. }
            | ReceiverKind::SlackBot { .. }
            | ReceiverKind::Webhook { .. } => Updates::All,
            ReceiverKind::PagerDuty { .. }
            | ReceiverKind::SlackWebhook { .. }
            | ReceiverKind::Teams { .. } => Updates::HigherLevel,
        };
        Wishes {
            receiver: self.name.clone(),
            level_min: self.level_min,
            updates,
        }
    }

    /// Returns whether the receiver shows a message only once, even if two nodes send it.
    pub(super) fn recognizes_repetitions(&self) -> bool {
        matches!(
            self.kind,
            ReceiverKind::Alertmanager { .. } | ReceiverKind::PagerDuty { .. }
        )
    }

    /// Returns whether the receiver forgets an alert that is not repeated.
    pub(super) fn needs_reminders(&self) -> bool {
        matches!(self.kind, ReceiverKind::Alertmanager { .. })
    }

    /// Sends a message once. Returns its ID if it can be edited.
    pub(super) async fn send(
        &self,
        message: Message<'_>,
        ca: Option<&Path>,
    ) -> Result<Option<String>, DeliveryError> {
        match &self.kind {
            ReceiverKind::Alertmanager {
                url,
                authorization_file,
            } => {
                alertmanager::send(message, url, authorization_file.as_deref(), ca).await?;
            }
            ReceiverKind::PagerDuty { url, key_file } => {
                pagerduty::send(message, url, key_file, ca).await?
            }
            ReceiverKind::SlackWebhook { url_file } => {
                slack::send_by_webhook(message, url_file, ca).await?
            }
            ReceiverKind::SlackBot {
                api,
                token_file,
                channel,
            } => {
                return slack::send_by_bot(message, api, token_file, channel, ca)
                    .await
                    .map(Some);
            }
            ReceiverKind::Teams { url_file } => teams::send(message, url_file, ca).await?,
            ReceiverKind::Webhook {
                url_file,
                secret_file,
            } => {
                webhook::send(message, url_file, secret_file, ca).await?;
            }
        }

        Ok(None)
    }
}

impl Message<'_> {
    /// Returns the alert's title. If the message closes the alert, the title begins with "Resolved"
    /// or "Less urgent now".
    fn title(&self) -> String {
        let title = &self.alert.notification.title;
        match (self.change, self.alert.ended_wall_ms) {
            (AlertUpdate::Closed, Some(_)) => format!("Resolved: {title}"),
            (AlertUpdate::Closed, None) => format!("Less urgent now: {title}"),
            (AlertUpdate::Opened | AlertUpdate::Updated | AlertUpdate::Unchanged, _) => {
                title.clone()
            }
        }
    }

    /// Returns the title with the name of the cluster, for the screen of a phone.
    fn short_text(&self) -> String {
        format!("[{}] {}", self.cluster, self.title())
    }

    fn symbol(&self) -> &'static str {
        match (self.change, self.alert.notification.level) {
            (AlertUpdate::Closed, _) => "\u{1f7e2}",     // green
            (_, AlertLevel::Page) => "\u{1f534}",        // red
            (_, AlertLevel::Ticket) => "\u{1f7e0}",      // orange
            (_, AlertLevel::Information) => "\u{1f535}", // blue
        }
    }

    /// Returns what a reader needs after the details: which cluster, since when, and where to read
    /// more. `time_text` formats a wall-clock time.
    fn context(&self, time_text: fn(u64) -> String) -> String {
        let notification = &self.alert.notification;
        let since = notification.since_wall_ms;
        let time = match self.alert.ended_wall_ms {
            Some(ended) if self.change == AlertUpdate::Closed => {
                let seconds = ended.saturating_sub(since) / 1000;
                let rounded = if seconds < 60 {
                    seconds
                } else {
                    seconds / 60 * 60
                };
                let lasted = humantime::format_duration(Duration::from_secs(rounded.max(1)));
                format!("{} to {} ({lasted})", time_text(since), time_text(ended))
            }
            _ => format!("since {}", time_text(since)),
        };

        let command = || Some(format!("`tanist why {}`", notification.incident?));
        let more = self
            .link()
            .or_else(command)
            .map(|more| format!(" · {more}"))
            .unwrap_or_default();
        format!("Kafka cluster {} · {time}{more}", self.cluster)
    }

    /// Returns the address of the incident's web page.
    fn link(&self) -> Option<String> {
        let incident = self.alert.notification.incident?;
        Some(format!(
            "{}/incidents/{incident}",
            self.page?.trim_end_matches('/')
        ))
    }
}

/// Returns the name of a level in Prometheus and PagerDuty.
fn severity(level: AlertLevel) -> &'static str {
    match level {
        AlertLevel::Page => "critical",
        AlertLevel::Ticket => "warning",
        AlertLevel::Information => "info",
    }
}

/// Returns a wall-clock time in the format of RFC 3339.
pub(super) fn rfc3339(wall_ms: u64) -> String {
    clock::wall_time(wall_ms).to_string()
}

fn utc(wall_ms: u64) -> String {
    clock::wall_time(wall_ms)
        .strftime("%Y-%m-%d %H:%M:%S UTC")
        .to_string()
}
