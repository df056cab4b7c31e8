//! Any other program: CloudEvents 1.0 as JSON, signed with HMAC-SHA256.

use std::path::Path;

use aws_lc_rs::hmac;
use reqwest::Method;
use reqwest::header::HeaderName;
use secrecy::ExposeSecret;
use serde_json::json;

use super::{Message, rfc3339};
use crate::adapters::notifier::http::{self, DeliveryError, Request, read_secret};
use crate::adapters::notifier::progress::AlertUpdate;

/// Contains the HMAC of the body, in the format that GitHub uses for its webhooks.
const SIGNATURE_HEADER: HeaderName = HeaderName::from_static("x-tanist-signature-256");

const ADVICE: &str = "look into the log of the program whose URL is in alerts.webhook.url_file";

pub(super) async fn send(
    message: Message<'_>,
    url_file: &Path,
    secret_file: &Path,
    ca: Option<&Path>,
) -> Result<(), DeliveryError> {
    let url = read_secret(url_file).await?;
    let secret = read_secret(secret_file).await?;
    let body = event(&message);
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.expose_secret().as_bytes());
    let signature = format!("sha256={}", hex::encode(hmac::sign(&key, body.as_bytes())));
    let request = Request {
        url: url.expose_secret(),
        method: Method::POST,
        authorization: None,
        headers: vec![(SIGNATURE_HEADER, signature)],
        content_type: "application/cloudevents+json; charset=utf-8",
        body: body.into_bytes(),
        is_secret: true,
        advice: ADVICE,
    };

    http::send(request, ca).await.map(drop)
}

fn event(message: &Message<'_>) -> String {
    let alert = message.alert;
    let notification = &alert.notification;
    let change = match message.change {
        AlertUpdate::Opened => "opened",
        AlertUpdate::Updated | AlertUpdate::Unchanged => "updated",
        AlertUpdate::Closed => "closed",
    };
    let data = json!({
        "cluster": message.cluster,
        "key": notification.key,
        "level": notification.level,
        "title": notification.title,
        "details": notification.details,
        "incident": notification.incident.map(|incident| incident.to_string()),
        "url": message.link(),
        "since": rfc3339(notification.since_wall_ms),
        "ended": alert.ended_wall_ms.map(rfc3339),
    });

    json!({
        "specversion": "1.0",
        // A message that is sent again has the same ID.
        "id": format!(
            "{}/{}/{}/{change}",
            notification.key,
            notification.since_wall_ms,
            alert.version,
        ),
        "source": format!("/tanist/{}", encode(message.cluster)),
        "type": format!("tanist.alert.{change}"),
        "subject": notification.key,
        "time": rfc3339(message.now_wall_ms),
        "datacontenttype": "application/json",
        "data": data,
    })
    .to_string()
}

/// Encodes a text as a part of a URI.
fn encode(text: &str) -> String {
    let byte = |byte: u8| {
        let is_plain = byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~');
        if is_plain {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(byte).collect()
}
