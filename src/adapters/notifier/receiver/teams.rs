//! Microsoft Teams: a workflow that posts an Adaptive Card.

use std::path::Path;

use secrecy::ExposeSecret;
use serde_json::{Value as Json, json};

use super::{Message, utc};
use crate::adapters::notifier::http::{self, DeliveryError, Request, read_secret};
use crate::adapters::notifier::progress::AlertUpdate;
use tanist_model::settings::alert_level::AlertLevel;

const ADVICE: &str = "create a workflow in Teams that posts to a channel when a webhook request is \
                      received, and write its URL into alerts.teams.webhook_file";

pub(super) async fn send(
    message: Message<'_>,
    url_file: &Path,
    ca: Option<&Path>,
) -> Result<(), DeliveryError> {
    let url = read_secret(url_file).await?;
    http::send(
        Request::json(url.expose_secret(), &content(&message), ADVICE),
        ca,
    )
    .await
    .map(drop)
}

fn content(message: &Message<'_>) -> Json {
    let color = match (message.change, message.alert.notification.level) {
        (AlertUpdate::Closed, _) => "Good",
        (_, AlertLevel::Page) => "Attention",
        (_, AlertLevel::Ticket) => "Warning",
        (_, AlertLevel::Information) => "Accent",
    };
    let title = format!("{} {}", message.symbol(), message.title());
    let mut body = vec![plain_paragraph(json!({
        "type": "TextRun",
        "text": title,
        "weight": "Bolder",
        "size": "Medium",
        "color": color,
    }))];

    if message.change != AlertUpdate::Closed {
        let details = message.alert.notification.details.iter();
        body.extend(
            details.map(|detail| plain_paragraph(json!({ "type": "TextRun", "text": detail }))),
        );
    }

    let context = message.context(utc);
    body.push(json!({
        "type": "TextBlock",
        "text": context,
        "size": "Small",
        "isSubtle": true,
        "wrap": true,
    }));
    json!({
        "type": "message",
        // Teams shows this text in the notification.
        "summary": message.short_text(),
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": {
                "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                "type": "AdaptiveCard",
                "version": "1.4",
                "fallbackText": message.short_text(),
                "msteams": { "width": "full" },
                "body": body,
            },
        }],
    })
}

/// Returns a paragraph that Teams shows as it is written.
///
/// Alerts quote people and the language model. Teams reads Markdown in a `TextBlock`, but not in a
/// `TextRun`. Escaping with backslashes could change the commands that people copy.
fn plain_paragraph(text_run: Json) -> Json {
    json!({ "type": "RichTextBlock", "inlines": [text_run] })
}
