//! PagerDuty, through its Events API v2.

use std::path::Path;

use secrecy::ExposeSecret;
use serde_json::{Value as Json, json};

use super::{Message, rfc3339, severity, utc};
use crate::adapters::notifier::http::{self, DeliveryError, Request, read_secret, shorten};
use crate::adapters::notifier::progress::AlertUpdate;
use tanist_model::settings::alert_level::AlertLevel;

/// PagerDuty's limits.
const SUMMARY_CHARS_MAX: usize = 1024;
const KEY_CHARS_MAX: usize = 255;

const ADVICE: &str = "create an integration \"Events API V2\" in PagerDuty, and write its key into \
                      alerts.pagerduty.key_file";

pub(super) async fn send(
    message: Message<'_>,
    url: &str,
    key_file: &Path,
    ca: Option<&Path>,
) -> Result<(), DeliveryError> {
    let key = read_secret(key_file).await?;
    let level = message.alert.notification.level;
    let told = message.known.open_as.unwrap_or(level);
    let send = async |action: &str, level: AlertLevel| {
        let mut event = json!({
            "routing_key": key.expose_secret(),
            "event_action": action,
            "dedup_key": shorten(&dedup_key(&message, level), KEY_CHARS_MAX),
        });
        if action == "trigger"
            && let Some(fields) = event.as_object_mut()
        {
            fields.insert("client".to_owned(), "Tanist".into());
            fields.insert("payload".to_owned(), payload(&message, level));
            fields.extend(
                message
                    .link()
                    .map(|link| ("client_url".to_owned(), link.into())),
            );
        }

        http::send(Request::json(url, &event, ADVICE), ca)
            .await
            .map(drop)
    };

    match message.change {
        AlertUpdate::Closed => send("resolve", told).await,
        AlertUpdate::Opened | AlertUpdate::Updated | AlertUpdate::Unchanged => {
            send("trigger", level).await?;
            if told == level {
                Ok(())
            } else {
                send("resolve", told).await
            }
        }
    }
}

fn payload(message: &Message<'_>, level: AlertLevel) -> Json {
    let notification = &message.alert.notification;
    json!({
        "summary": shorten(&message.short_text(), SUMMARY_CHARS_MAX),
        "source": message.cluster,
        "severity": severity(level),
        "timestamp": rfc3339(notification.since_wall_ms),
        "custom_details": { "details": notification.details, "more": message.context(utc) },
    })
}

/// Returns the key by which PagerDuty recognises the alert.
///
/// PagerDuty sends no new notification when an open alert becomes more urgent. A paging alert
/// therefore has a key of its own.
fn dedup_key(message: &Message<'_>, level: AlertLevel) -> String {
    let suffix = if level == AlertLevel::Page {
        "/page"
    } else {
        ""
    };
    format!(
        "{}/{}{suffix}",
        message.cluster, message.alert.notification.key
    )
}
