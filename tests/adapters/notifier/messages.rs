//! Tests the exact requests that each receiver gets.

use expect_test::{ExpectFile, expect_file};
use serde_json::{Value as Json, json};
use tanist::adapters::notifier::{Receiver, ReceiverKind};
use tanist_model::settings::alert_level::AlertLevel;
use tempfile::TempDir;

use crate::notifier::server::{OK, Received, Reply, Server};
use crate::notifier::{Node, crash, receiver, secret_file};

/// Sends an alert that becomes a paging alert and then ends. Returns all requests.
async fn story(server: &Server, receiver: Receiver, counts: [usize; 3]) -> Vec<Received> {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(1, vec![receiver], folder.path().join("alerts.json")).await;
    node.send(&[crash(AlertLevel::Ticket, "b2 crashed")]);
    server.wait_for(counts[0]).await;
    node.send(&[crash(
        AlertLevel::Page,
        "b2 crashed, and 3 partitions have no leader",
    )]);
    server.wait_for(counts[1]).await;
    node.send(&[]);
    let received = server.wait_for(counts[2]).await;
    assert!(
        node.notifier.problems.borrow().is_empty(),
        "{:?}",
        node.notifier.problems.borrow()
    );

    received
}

/// Compares requests with the expected ones. Times that depend on the clock are replaced.
fn check(received: &[Received], expected: &ExpectFile) {
    let text: Vec<String> = received
        .iter()
        .map(|request| {
            format!(
                "{} {}\n",
                request.path,
                serde_json::to_string_pretty(&masked(&request.body)).unwrap()
            )
        })
        .collect();
    expected.assert_eq(&text.concat());
}

fn masked(body: &Json) -> Json {
    match body {
        Json::Object(fields) => {
            let field = |(name, value): (&String, &Json)| {
                let is_clock =
                    ["time", "ended", "endsAt"].contains(&name.as_str()) && value.is_string();
                (
                    name.clone(),
                    if is_clock {
                        json!("NOW")
                    } else {
                        masked(value)
                    },
                )
            };

            fields.iter().map(field).collect()
        }
        Json::Array(items) => items.iter().map(masked).collect(),
        Json::String(text) => match text.split_once(" to ") {
            Some((before, _)) if before.starts_with("Kafka cluster") => {
                format!("{before} to NOW").into()
            }
            _ => body.clone(),
        },
        other => other.clone(),
    }
}

fn folder() -> TempDir {
    tempfile::tempdir().unwrap()
}

#[tokio::test]
async fn pagerduty_gets_one_alert_for_each_level() {
    let server = Server::start(|_, _| Reply::Now(202, "{}")).await;
    let folder = folder();
    let key_file = secret_file(&folder, "key", "0123456789abcdef0123456789abcdef");
    let kind = ReceiverKind::PagerDuty {
        url: format!("{}/v2/enqueue", server.url),
        key_file,
    };
    let received = story(
        &server,
        receiver("PagerDuty", AlertLevel::Ticket, kind),
        [1, 3, 4],
    )
    .await;

    check(&received, &expect_file!["expected/pagerduty.txt"]);
}

#[tokio::test]
async fn slack_webhook_gets_a_message_when_the_level_rises() {
    let server = Server::start(|_, _| OK).await;
    let folder = folder();
    let url_file = secret_file(
        &folder,
        "url",
        &format!("{}/services/T0/B0/secret", server.url),
    );
    let received = story(
        &server,
        receiver(
            "Slack",
            AlertLevel::Ticket,
            ReceiverKind::SlackWebhook { url_file },
        ),
        [1, 2, 3],
    )
    .await;

    check(&received, &expect_file!["expected/slack-webhook.txt"]);
}

#[tokio::test]
async fn slack_bot_edits_its_message_and_replies() {
    let posted = |_, _: &Received| {
        Reply::Now(
            200,
            r#"{"ok":true,"channel":"C024","ts":"1503435956.000247"}"#,
        )
    };
    let server = Server::start(posted).await;
    let folder = folder();
    let token_file = secret_file(&folder, "token", "xoxb-1");
    let kind = ReceiverKind::SlackBot {
        api: format!("{}/api", server.url),
        token_file,
        channel: "#kafka-alerts".to_owned(),
    };

    let received = story(
        &server,
        receiver("Slack", AlertLevel::Ticket, kind),
        [1, 3, 5],
    )
    .await;
    assert!(
        received
            .iter()
            .all(|request| request.headers["authorization"] == "Bearer xoxb-1")
    );

    check(&received, &expect_file!["expected/slack-bot.txt"]);
}

#[tokio::test]
async fn deleted_slack_message_is_posted_again() {
    let reply = |_, request: &Received| match request.path.as_str() {
        "/chat.update" => Reply::Now(200, r#"{"ok":false,"error":"message_not_found"}"#),
        _ => Reply::Now(
            200,
            r#"{"ok":true,"channel":"C024","ts":"1503435956.000247"}"#,
        ),
    };
    let server = Server::start(reply).await;
    let folder = folder();
    let token_file = secret_file(&folder, "token", "xoxb-1");
    let kind = ReceiverKind::SlackBot {
        api: server.url.clone(),
        token_file,
        channel: "#kafka-alerts".to_owned(),
    };

    let received = story(
        &server,
        receiver("Slack", AlertLevel::Ticket, kind),
        [1, 3, 5],
    )
    .await;
    let paths: Vec<&str> = received
        .iter()
        .map(|request| request.path.as_str())
        .collect();

    assert_eq!(
        paths,
        [
            "/chat.postMessage",
            "/chat.update",
            "/chat.postMessage",
            "/chat.update",
            "/chat.postMessage"
        ]
    );

    assert_eq!(received[2].body["ts"], Json::Null);
}

#[tokio::test]
async fn teams_gets_an_adaptive_card() {
    let server = Server::start(|_, _| Reply::Now(202, "")).await;
    let folder = folder();
    let url_file = secret_file(
        &folder,
        "url",
        &format!("{}/workflows/1/triggers/manual?sig=secret", server.url),
    );
    let kind = ReceiverKind::Teams { url_file };
    let received = story(
        &server,
        receiver("Microsoft Teams", AlertLevel::Ticket, kind),
        [1, 2, 3],
    )
    .await;

    check(&received, &expect_file!["expected/teams.txt"]);
}

#[tokio::test]
async fn webhook_gets_signed_cloud_events() {
    let server = Server::start(|_, _| OK).await;
    let folder = folder();
    let secret_file = secret_file(&folder, "secret", "It's a Secret to Everybody");
    let url_file = crate::notifier::secret_file(&folder, "url", &format!("{}/tanist", server.url));
    let kind = ReceiverKind::Webhook {
        url_file,
        secret_file,
    };
    let received = story(
        &server,
        receiver("webhook", AlertLevel::Information, kind),
        [1, 2, 3],
    )
    .await;

    let key =
        aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, b"It's a Secret to Everybody");
    for request in &received {
        assert_eq!(
            request.headers["content-type"],
            "application/cloudevents+json; charset=utf-8"
        );
        let signature = request.headers["x-tanist-signature-256"].to_str().unwrap();
        let signature = hex::decode(signature.strip_prefix("sha256=").unwrap()).unwrap();
        aws_lc_rs::hmac::verify(&key, &request.bytes, &signature).unwrap();
    }

    check(&received, &expect_file!["expected/webhook.txt"]);
}

const MARKUP: &str = "[fix](https://evil.test) <https://evil.test|fix> <!channel>";
const COMMAND: &str = "Run `tanist change replicas __consumer_offsets 3 --internal`.";

/// Sends an alert that contains markup and a command. Returns the body of the request.
async fn send_markup(server: &Server, kind: ReceiverKind) -> Json {
    let folder = folder();
    let receivers = vec![receiver("chat", AlertLevel::Ticket, kind)];
    let node = Node::start(1, receivers, folder.path().join("alerts.json")).await;
    let mut alert = crash(AlertLevel::Page, MARKUP);
    alert.details = vec![MARKUP.to_owned(), COMMAND.to_owned()];

    node.send(&[alert]);
    let received = server.wait_for(1).await;
    received.first().unwrap().body.clone()
}

#[tokio::test]
async fn markup_reaches_teams_as_plain_text() {
    let server = Server::start(|_, _| OK).await;
    let folder = folder();
    let url_file = secret_file(&folder, "url", &server.url);
    let body = send_markup(&server, ReceiverKind::Teams { url_file }).await;

    let card = &body["attachments"][0]["content"]["body"];
    for (place, text) in [MARKUP, MARKUP, COMMAND].into_iter().enumerate() {
        let run = &card[place]["inlines"][0];
        assert_eq!(run["type"], "TextRun");
        assert!(run["text"].as_str().unwrap().ends_with(text), "{run}");
    }
}

#[tokio::test]
async fn markup_reaches_slack_escaped() {
    let server = Server::start(|_, _| OK).await;
    let folder = folder();
    let url_file = secret_file(&folder, "url", &server.url);
    let body = send_markup(&server, ReceiverKind::SlackWebhook { url_file }).await;

    let text = body.to_string();
    assert!(!text.contains("<https"), "{text}");
    assert!(!text.contains("<!channel"), "{text}");
    assert!(text.contains(COMMAND), "{text}");
    assert_eq!(body["blocks"][1]["text"]["verbatim"], json!(true));
}

#[tokio::test]
async fn markup_reaches_alertmanager_with_spaces() {
    let server = Server::start(|_, _| OK).await;
    let kind = ReceiverKind::Alertmanager {
        url: server.url.clone(),
        authorization_file: None,
    };
    let body = send_markup(&server, kind).await;

    let broken = "[fix] (https://evil.test) < https://evil.test|fix> < !channel>";
    assert_eq!(
        body[0]["annotations"],
        json!({ "summary": broken, "description": format!("{broken}\n{COMMAND}") })
    );
}
