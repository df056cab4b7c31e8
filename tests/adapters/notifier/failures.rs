//! Tests that each alert arrives once, although receivers and nodes fail.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::Value as Json;
use tanist::adapters::notifier::{Receiver, ReceiverKind};
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_platform::clock;
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::notifier::server::{OK, Received, Reply, Server, wait_until};
use crate::notifier::{Node, crash, receiver, secret_file};

fn webhook(url: &str, folder: &TempDir) -> Receiver {
    let name = url.rsplit(':').next().unwrap();
    let url_file = secret_file(folder, name, url);
    let secret_file = secret_file(folder, "secret", "secret");
    receiver(
        "webhook",
        AlertLevel::Information,
        ReceiverKind::Webhook {
            url_file,
            secret_file,
        },
    )
}

/// Returns the type of each event, such as "opened".
fn types(received: &[Received]) -> Vec<String> {
    let name = |request: &Received| {
        request.body["type"]
            .as_str()
            .unwrap()
            .trim_start_matches("tanist.alert.")
            .to_owned()
    };
    received.iter().map(name).collect()
}

fn ticket(title: &str) -> Vec<Notification> {
    vec![crash(AlertLevel::Ticket, title)]
}

/// Waits until a node has written the alert `inc-17` to its file in this state.
async fn wait_for_file(file: &Path, what: &str, is_met: impl Fn(&Json) -> bool) {
    let read = || serde_json::from_slice::<Json>(&std::fs::read(file).ok()?).ok();
    wait_until(what, || {
        read().is_some_and(|stored| is_met(&stored["alerts"]["inc-17"]))
    })
    .await;
}

#[tokio::test]
async fn only_outdated_updates_are_lost_while_a_receiver_is_down() {
    let is_up = Arc::new(AtomicBool::new(false));
    let accepted = Arc::new(AtomicUsize::new(0));
    let switch = Arc::clone(&is_up);
    let count = Arc::clone(&accepted);
    let reply = move |_, _: &Received| {
        if !switch.load(Ordering::SeqCst) {
            return Reply::Now(503, "maintenance");
        }
        count.fetch_add(1, Ordering::SeqCst);
        OK
    };

    let server = Server::start(reply).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("alerts.json");
    let node = Node::start(1, vec![webhook(&server.url, &folder)], file.clone()).await;
    node.send(&ticket("b2 crashed"));
    let failed = server.wait_for(2).await;
    assert_eq!(
        failed[0].body["id"], failed[1].body["id"],
        "a repeated message has the same ID"
    );

    let problem = node
        .notifier
        .problems
        .borrow()
        .get("webhook")
        .cloned()
        .unwrap();
    assert!(
        problem.contains("does not work now (503 Service Unavailable maintenance)"),
        "{problem}"
    );

    node.send(&ticket("b2 crashed again"));
    wait_for_file(&file, "the update", |alert| {
        alert["notification"]["title"] == "b2 crashed again"
    })
    .await;
    node.send(&[]);
    wait_for_file(&file, "the end", |alert| alert["ended_wall_ms"].is_u64()).await;
    is_up.store(true, Ordering::SeqCst);
    wait_until("the end", || {
        types(&server.received()).contains(&"closed".to_owned())
    })
    .await;

    let mut types = types(&server.settled().await);
    types.dedup();
    assert_eq!(
        (types, accepted.load(Ordering::SeqCst)),
        (vec!["opened".to_owned(), "closed".to_owned()], 2)
    );
    assert!(node.notifier.problems.borrow().is_empty());
}

#[tokio::test]
async fn rate_limited_receiver_gets_the_message_after_the_pause() {
    let reply = |number, _: &Received| {
        if number == 0 {
            Reply::With(429, "retry-after", "1")
        } else {
            OK
        }
    };
    let server = Server::start(reply).await;
    let folder = tempfile::tempdir().unwrap();

    let node = Node::start(
        1,
        vec![webhook(&server.url, &folder)],
        folder.path().join("alerts.json"),
    )
    .await;
    let begun = clock::now();
    node.send(&ticket("b2 crashed"));
    assert_eq!(types(&server.wait_for(2).await), ["opened", "opened"]);
    assert!(
        begun.elapsed() >= Duration::from_secs(1),
        "{:?}",
        begun.elapsed()
    );
}

#[tokio::test]
async fn refused_alert_does_not_delay_others() {
    let reply = |_, request: &Received| {
        if request.body["subject"] == "inc-17" {
            Reply::Now(400, "bad")
        } else {
            OK
        }
    };
    let server = Server::start(reply).await;
    let folder = tempfile::tempdir().unwrap();

    let node = Node::start(
        1,
        vec![webhook(&server.url, &folder)],
        folder.path().join("alerts.json"),
    )
    .await;
    let other = Notification {
        key: "inc-20".to_owned(),
        ..crash(AlertLevel::Ticket, "b3 crashed")
    };

    node.send(&[crash(AlertLevel::Page, "b2 crashed"), other]);
    let has_arrived = || {
        server
            .received()
            .iter()
            .any(|request| request.body["subject"] == "inc-20")
    };
    wait_until("the other alert", has_arrived).await;
    let problem = node
        .notifier
        .problems
        .borrow()
        .get("webhook")
        .cloned()
        .unwrap();

    assert!(
        problem.contains("refuses the message (400 Bad Request bad)"),
        "{problem}"
    );
}

#[tokio::test]
async fn redirect_is_not_followed() {
    let target = Server::start(|_, _| OK).await;
    let folder = tempfile::tempdir().unwrap();
    let location: &'static str = target.url.clone().leak();
    let server = Server::start(move |_, _| Reply::With(307, "location", location)).await;
    let node = Node::start(
        1,
        vec![webhook(&server.url, &folder)],
        folder.path().join("alerts.json"),
    )
    .await;

    node.send(&ticket("b2 crashed"));
    server.wait_for(2).await;
    let problem = node
        .notifier
        .problems
        .borrow()
        .get("webhook")
        .cloned()
        .unwrap();

    assert!(
        problem.contains("redirects to another address"),
        "{problem}"
    );
    assert!(target.received().is_empty());
}

#[tokio::test]
async fn unreachable_receiver_does_not_delay_others() {
    let server = Server::start(|_, _| OK).await;
    let folder = tempfile::tempdir().unwrap();
    let broken = Receiver {
        name: "broken".to_owned(),
        ..webhook("http://127.0.0.1:1", &folder)
    };
    let receivers = vec![broken, webhook(&server.url, &folder)];
    let node = Node::start(1, receivers, folder.path().join("alerts.json")).await;
    node.send(&ticket("b2 crashed"));
    server.wait_for(1).await;
    wait_until("the problem", || {
        node.notifier.problems.borrow().contains_key("broken")
    })
    .await;

    let problem = node.notifier.problems.borrow()["broken"].clone();
    assert!(
        problem.contains("cannot reach 127.0.0.1:1 (Connection refused"),
        "{problem}"
    );
}

#[tokio::test]
async fn briefly_missing_alert_is_not_resolved() {
    let server = Server::start(|_, _| OK).await;
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(
        1,
        vec![webhook(&server.url, &folder)],
        folder.path().join("alerts.json"),
    )
    .await;
    node.send(&ticket("b2 crashed"));
    server.wait_for(1).await;
    node.send(&[]);

    // This is how long the alert is missing.
    tokio::time::sleep(Duration::from_millis(50)).await;
    node.send(&ticket("b2 crashed"));
    assert_eq!(types(&server.settled().await), ["opened"]);
}

/// Passes on what each of two nodes knows.
fn connect(first: &mut Node, second: &mut Node) {
    let forward = |mut from: mpsc::Receiver<_>, to: mpsc::Sender<_>| async move {
        while let Some(alerts) = from.recv().await {
            let _ = to.send(alerts).await;
        }
    };
    tokio::spawn(forward(
        first.to_peers.take().unwrap(),
        second.from_peers.clone(),
    ));

    tokio::spawn(forward(
        second.to_peers.take().unwrap(),
        first.from_peers.clone(),
    ));
}

#[tokio::test]
async fn next_node_repeats_nothing_and_loses_nothing() {
    // The second response comes after the next node has taken over.
    let reply = |number, _: &Received| {
        if number == 1 {
            Reply::Late(Duration::from_millis(700))
        } else {
            OK
        }
    };
    let server = Server::start(reply).await;
    let folder = tempfile::tempdir().unwrap();
    let receivers = vec![webhook(&server.url, &folder)];
    let mut first = Node::start(1, receivers.clone(), folder.path().join("1.json")).await;
    let mut second = Node::start(2, receivers, folder.path().join("2.json")).await;
    connect(&mut first, &mut second);
    first.send(&ticket("b2 crashed"));
    server.wait_for(1).await;
    let other = Notification {
        key: "inc-20".to_owned(),
        ..crash(AlertLevel::Ticket, "b3 crashed")
    };

    let both = [ticket("b2 crashed"), vec![other]].concat();
    first.send(&both);
    server.wait_for(2).await;
    first.stop_sending();
    second.send(&both);
    assert_eq!(types(&server.settled().await), ["opened", "opened"]);
    second.send(&[]);
    server.wait_for(4).await;
    second.stop_sending();
    first.send(&[]);
    assert_eq!(
        types(&server.settled().await),
        ["opened", "opened", "closed", "closed"]
    );
}

#[tokio::test]
async fn message_of_a_node_that_died_is_sent_again() {
    let reply = |number, _: &Received| {
        if number == 0 {
            Reply::Late(Duration::from_secs(60))
        } else {
            OK
        }
    };
    let server = Server::start(reply).await;
    let folder = tempfile::tempdir().unwrap();
    let receivers = vec![webhook(&server.url, &folder)];
    let mut first = Node::start(1, receivers.clone(), folder.path().join("1.json")).await;
    let file = folder.path().join("2.json");
    let mut second = Node::start(2, receivers, file.clone()).await;
    connect(&mut first, &mut second);
    first.send(&ticket("b2 crashed"));
    let is_sending = |alert: &Json| !alert["deliveries"]["webhook"]["sending"].is_null();

    wait_for_file(
        &file,
        "the other node to know about the message",
        is_sending,
    )
    .await;
    server.wait_for(1).await;
    drop(first);
    second.send(&ticket("b2 crashed"));
    assert_eq!(types(&server.wait_for(2).await), ["opened", "opened"]);
}

#[tokio::test]
async fn restarted_nodes_remember_what_was_sent() {
    let server = Server::start(|_, _| OK).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("alerts.json");
    let node = Node::start(1, vec![webhook(&server.url, &folder)], file.clone()).await;
    node.send(&ticket("b2 crashed"));
    server.wait_for(1).await;
    wait_for_file(&file, "the delivery", |alert| {
        alert["deliveries"]["webhook"]["open_as"] == "ticket"
    })
    .await;

    drop(node);
    let node = Node::start(1, vec![webhook(&server.url, &folder)], file).await;
    node.send(&ticket("b2 crashed"));
    assert_eq!(server.settled().await.len(), 1);
    node.send(&[]);
    assert_eq!(types(&server.wait_for(2).await), ["opened", "closed"]);
}
