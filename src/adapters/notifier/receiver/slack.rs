//! Slack: an incoming webhook, or a bot that edits its message.

use std::path::Path;

use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{Message, utc};
use crate::adapters::notifier::http::{self, DeliveryError, Request, read_secret, shorten};
use crate::adapters::notifier::progress::AlertUpdate;

/// Slack's limit for the text of a block.
const BLOCK_CHARS_MAX: usize = 3000;

const WEBHOOK_ADVICE: &str = "create a new incoming webhook for the channel, and write its URL \
                              into alerts.slack.webhook_file";

pub(super) async fn send_by_webhook(
    message: Message<'_>,
    url_file: &Path,
    ca: Option<&Path>,
) -> Result<(), DeliveryError> {
    let url = read_secret(url_file).await?;
    http::send(
        Request::json(url.expose_secret(), &content(&message, []), WEBHOOK_ADVICE),
        ca,
    )
    .await
    .map(drop)
}

/// Posts a message or edits the one that exists. Returns its ID: the ID of the channel and the time
/// stamp.
///
/// Slack sends no notification about an edited message, but it does about a reply in its thread.
pub(super) async fn send_by_bot(
    message: Message<'_>,
    api: &str,
    token_file: &Path,
    channel: &str,
    ca: Option<&Path>,
) -> Result<String, DeliveryError> {
    let bot = Bot {
        api,
        token: read_secret(token_file).await?,
        ca,
    };
    let existing = if message.change == AlertUpdate::Opened {
        None
    } else {
        message.known.message_id.as_deref()
    };

    if let Some((channel_id, ts)) = existing.and_then(|id| id.split_once('/')) {
        match bot
            .call(
                "chat.update",
                &content(&message, [("channel", channel_id), ("ts", ts)]),
            )
            .await?
        {
            Response { ok: true, .. } => {
                let is_more_urgent = message
                    .known
                    .open_as
                    .is_some_and(|told| told < message.alert.notification.level);
                if message.change == AlertUpdate::Closed || is_more_urgent {
                    let text = format!("{} {}", message.symbol(), escape(&message.title()));
                    let reply = json!({
                        "channel": channel_id,
                        "thread_ts": ts,
                        // Otherwise, Slack turns addresses in the title into links.
                        "parse": "none",
                        "text": text,
                        "reply_broadcast": is_more_urgent,
                    });
                    bot.call("chat.postMessage", &reply).await?.check()?;
                }
                return Ok(format!("{channel_id}/{ts}"));
            }
            // The message was deleted, or the workspace does not allow changes to old ones.
            Response { error, .. }
                if ["message_not_found", "edit_window_closed"].contains(&error.as_str()) => {}
            response => response.check()?,
        }
    }

    let response = bot
        .call(
            "chat.postMessage",
            &content(&message, [("channel", channel)]),
        )
        .await?;
    let id = format!("{}/{}", response.channel, response.ts);
    response.check().map(|()| id)
}

struct Bot<'a> {
    api: &'a str,
    token: SecretString,
    ca: Option<&'a Path>,
}

/// A response of Slack's API. Slack reports most errors in this body, with the HTTP status 200.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Response {
    ok: bool,
    error: String,
    /// The ID of the channel.
    channel: String,
    /// Identifies the message in its channel.
    ts: String,
}

impl Bot<'_> {
    async fn call(&self, method: &str, body: &Json) -> Result<Response, DeliveryError> {
        let url = format!("{}/{method}", self.api);
        let authorization = SecretString::from(format!("Bearer {}", self.token.expose_secret()));
        let request = Request {
            authorization: Some(&authorization),
            content_type: "application/json; charset=utf-8",
            ..Request::json(&url, body, "see https://api.slack.com/methods")
        };
        let response = http::send(request, self.ca).await?;
        Ok(serde_json::from_str(&response).unwrap_or_default())
    }
}

impl Response {
    fn check(self) -> Result<(), DeliveryError> {
        if self.ok {
            return Ok(());
        }

        let advice = match self.error.as_str() {
            "channel_not_found" | "not_in_channel" => {
                "correct alerts.slack.channel, and invite the bot to this channel with /invite"
            }
            "invalid_auth" | "not_authed" | "token_revoked" | "token_expired"
            | "account_inactive" => {
                "write the bot token of your Slack app (xoxb-...) into alerts.slack.token_file"
            }
            "missing_scope" => "give your Slack app the scope chat:write, and install it again",
            "is_archived" => "choose another channel in alerts.slack.channel",
            "internal_error" | "fatal_error" | "service_unavailable" | "request_timeout" | "" => {
                let response = if self.error.is_empty() {
                    "unknown response".to_owned()
                } else {
                    self.error
                };
                return Err(DeliveryError::Failed {
                    host: "Slack".to_owned(),
                    response,
                });
            }
            _ => "see https://api.slack.com/methods/chat.postMessage",
        };

        Err(DeliveryError::Refused {
            host: "Slack".to_owned(),
            response: shorten(&self.error, 100),
            advice,
        })
    }
}

/// Returns the message: its short text for notifications, its blocks, and additional fields.
fn content<const N: usize>(message: &Message<'_>, fields: [(&str, &str); N]) -> Json {
    let symbol = message.symbol();
    let details: Vec<String> = message
        .alert
        .notification
        .details
        .iter()
        .map(|detail| format!("• {}", escape(detail)))
        .collect();
    // Without `verbatim`, "@channel" in the words of a language model would notify everybody.
    let section = |text: String| {
        json!({
            "type": "section",
            "text": { "type": "mrkdwn", "text": shorten(&text, BLOCK_CHARS_MAX), "verbatim": true },
        })
    };
    let mut blocks = vec![section(format!("{symbol} *{}*", escape(&message.title())))];
    if !details.is_empty() && message.change != AlertUpdate::Closed {
        blocks.push(section(details.join("\n")));
    }

    blocks.push(json!({
        "type": "context",
        "elements": [{ "type": "mrkdwn", "text": message.context(local_time) }],
    }));
    let text = format!("{symbol} {}", escape(&message.short_text()));
    let fields = fields
        .into_iter()
        .map(|(name, value)| (name.to_owned(), Json::from(value)));
    fields
        .chain([
            ("text".to_owned(), text.into()),
            ("blocks".to_owned(), blocks.into()),
        ])
        .collect()
}

/// Lets Slack show a time in the time zone of each reader.
fn local_time(wall_ms: u64) -> String {
    format!(
        "<!date^{}^{{date_short_pretty}} {{time_secs}}|{}>",
        wall_ms / 1000,
        utc(wall_ms)
    )
}

/// Escapes the characters that begin links and mentions.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}
