//! Prometheus Alertmanager, through its API v2.
//!
//! Alertmanager recognises an alert by its labels, so numbers and texts that can change are
//! annotations. It forgets an alert that is not sent again before `endsAt`.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{Message, rfc3339, severity};
use crate::adapters::notifier::http::{self, DeliveryError, Request, read_secret};
use crate::adapters::notifier::progress::AlertUpdate;
use tanist_model::settings::alert_level::AlertLevel;

/// Alertmanager resolves an alert by itself if no node has sent it again for this long. Prometheus
/// uses a similar time.
const ENDS_AFTER: Duration = Duration::from_secs(300);

/// How long each alert is open at least. Alertmanager waits before it tells people (`group_wait`,
/// often 30 s), and drops an alert that has ended by then.
const OPEN_MIN: Duration = Duration::from_secs(120);

const ADVICE: &str = "check alerts.alertmanager.urls, which must be addresses of Alertmanager 0.16 \
                      or later, and alerts.alertmanager.authorization_file if it needs a login";

pub(super) async fn send(
    message: Message<'_>,
    url: &str,
    authorization_file: Option<&Path>,
    ca: Option<&Path>,
) -> Result<(), DeliveryError> {
    let authorization = match authorization_file {
        Some(file) => Some(read_secret(file).await?),
        None => None,
    };
    let url = format!("{}/api/v2/alerts", url.trim_end_matches('/'));
    let body = alerts(message);
    let is_secret = authorization.is_some();
    let request = Request {
        authorization: authorization.as_ref(),
        is_secret,
        ..Request::json(&url, &body, ADVICE)
    };

    http::send(request, ca).await.map(drop)
}

fn alerts(message: Message<'_>) -> Json {
    let Message {
        change,
        alert,
        known,
        now_wall_ms,
        ..
    } = message;
    let level = alert.notification.level;
    let after = |wall_ms: u64, time: Duration| {
        wall_ms.saturating_add(u64::try_from(time.as_millis()).unwrap_or(0))
    };

    let closes = || {
        alert
            .ended_wall_ms
            .unwrap_or(now_wall_ms)
            .max(after(known.opened_wall_ms, OPEN_MIN))
    };
    match (change, known.open_as) {
        (AlertUpdate::Closed, told) => json!([one(message, told.unwrap_or(level), closes())]),
        (AlertUpdate::Unchanged, None) => json!([one(message, level, closes())]),
        // The level is a label, so Alertmanager takes the alert for a new one. End the old one.
        (AlertUpdate::Updated, Some(told)) if told != level => {
            json!([
                one(message, level, after(now_wall_ms, ENDS_AFTER)),
                one(message, told, now_wall_ms)
            ])
        }
        (AlertUpdate::Opened | AlertUpdate::Updated | AlertUpdate::Unchanged, _) => {
            json!([one(message, level, after(now_wall_ms, ENDS_AFTER))])
        }
    }
}

fn one(message: Message<'_>, level: AlertLevel, ends_wall_ms: u64) -> Json {
    let notification = &message.alert.notification;
    let mut alert = json!({
        "labels": {
            "alertname": "TanistIncident",
            "cluster": message.cluster,
            "incident": notification.key,
            "severity": severity(level),
        },
        "annotations": {
            "summary": break_markup(&notification.title),
            "description": break_markup(&notification.details.join("\n")),
        },
        "startsAt": rfc3339(notification.since_wall_ms),
        "endsAt": rfc3339(ends_wall_ms),
    });

    if let (Some(link), Some(alert)) = (message.link(), alert.as_object_mut()) {
        alert.insert("generatorURL".to_owned(), link.into());
    }

    alert
}

/// Puts a space into the markup of links and mentions, such as `[text](url)` and `<!channel>`.
///
/// Alertmanager's templates pass annotations to Slack or Teams unchanged. Tanist cannot escape
/// them, because it does not know which program shows them.
fn break_markup(text: &str) -> String {
    text.replace("](", "] (")
        .replace("< ", "<")
        .replace('<', "< ")
}
