//! Tests a real Alertmanager, which tells a webhook about each alert.

use std::time::Duration;

use serde_json::Value as Json;
use tanist::adapters::notifier::{ReceiverKind, send_sample};
use tanist_model::basics::ids::{BrokerId, Person};
use tanist_model::basics::time::LogTime;
use tanist_model::failover::maintenance::Maintenance;
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_platform::clock;

use crate::alertmanager::Alertmanager;
use crate::missing::missing;
use crate::notifier::server::{OK, Received, Server, wait_until};
use crate::notifier::{Node, SINCE_WALL_MS, crash, receiver};

/// Starts an Alertmanager that sends all alerts to `people`.
async fn alertmanager(people: &Server) -> Alertmanager {
    let folder = tempfile::tempdir().unwrap();
    let config = format!(
        "route: {{ receiver: people, group_by: ['...'], group_wait: 100ms, group_interval: 200ms \
         }}\n\
         receivers: [{{ name: people, webhook_configs: [{{ url: '{}' }}] }}]\n",
        people.url
    );
    let file = folder.path().join("config.yml");
    std::fs::write(&file, config).unwrap();

    Alertmanager::start(&file)
        .await
        .unwrap_or_else(|error| missing(&format!("Alertmanager: {error}")))
}

/// Creates more silences than fit into any response that Tanist reads.
async fn create_foreign_silences(alertmanager: &Alertmanager) {
    let silence = serde_json::json!({
        "matchers": [{ "name": "cluster", "value": "other", "isRegex": false }],
        "startsAt": "2000-01-01T00:00:00Z",
        "endsAt": "2100-01-01T00:00:00Z",
        "createdBy": "another team",
        "comment": "x".repeat(1 << 20),
    });
    for _ in 0..17 {
        let request = reqwest::Client::new().post(format!("{}/api/v2/silences", alertmanager.url));
        let request = request
            .header("content-type", "application/json")
            .body(silence.to_string());
        request.send().await.unwrap().error_for_status().unwrap();
    }
}

/// Returns the broker and the end of each silence of Tanist that is in force.
async fn active_silences(alertmanager: &Alertmanager) -> Vec<(String, jiff::Timestamp)> {
    let all = alertmanager
        .get("silences?filter=cluster%3Dorders-eu")
        .await;
    let active = all
        .as_array()
        .unwrap()
        .iter()
        .filter(|silence| silence["status"]["state"] != "expired");
    let one = |silence: &Json| {
        let matchers = silence["matchers"].as_array().unwrap();
        let broker = matchers
            .iter()
            .find(|matcher| matcher["name"] == "broker")
            .unwrap();
        (
            broker["value"].as_str().unwrap().to_owned(),
            silence["endsAt"].as_str().unwrap().parse().unwrap(),
        )
    };

    let mut silences: Vec<_> = active.map(one).collect();
    silences.sort();
    silences
}

/// Returns the status, the severity and the summary of each alert that people got to know.
fn told(received: &[Received]) -> Vec<String> {
    let alerts = received
        .iter()
        .flat_map(|request| request.body["alerts"].as_array().unwrap().clone());
    let text = |alert: Json| {
        assert_eq!(alert["labels"]["alertname"], "TanistIncident");
        assert_eq!(alert["labels"]["cluster"], "orders-eu");
        let field = |value: &Json| value.as_str().unwrap().to_owned();
        let severity = field(&alert["labels"]["severity"]);
        format!(
            "{} {severity}: {}",
            field(&alert["status"]),
            field(&alert["annotations"]["summary"])
        )
    };

    alerts.map(text).collect()
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Prometheus")]
async fn alertmanager_tells_people_about_each_level_and_the_end() {
    let people = Server::start(|_, _| OK).await;
    let alertmanager = alertmanager(&people).await;

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("alerts.json");
    let kind = ReceiverKind::Alertmanager {
        url: alertmanager.url.clone(),
        authorization_file: None,
    };
    let receiver = receiver("Alertmanager", AlertLevel::Information, kind);
    let node = Node::start(1, vec![receiver.clone()], file.clone()).await;
    node.send(&[crash(AlertLevel::Ticket, "b2 crashed")]);
    assert_eq!(
        told(&people.wait_for(1).await),
        ["firing warning: b2 crashed"]
    );

    node.send(&[crash(AlertLevel::Page, "3 partitions have no leader")]);
    people.wait_for(3).await;
    let mut changes = told(&people.settled().await);
    changes.sort();
    let expected = [
        "firing critical: 3 partitions have no leader",
        "firing warning: b2 crashed",
        "resolved warning: 3 partitions have no leader",
    ];

    assert_eq!(changes, expected);
    assert!(
        node.notifier.problems.borrow().is_empty(),
        "{:?}",
        node.notifier.problems.borrow()
    );
    drop(node);

    // A short alert stays open for two minutes. Pretend that this one has been open for longer.
    let mut stored: Json = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    stored["alerts"]["inc-17"]["deliveries"]["Alertmanager"]["opened_wall_ms"] =
        SINCE_WALL_MS.into();
    std::fs::write(&file, stored.to_string()).unwrap();
    let node = Node::start(1, vec![receiver.clone()], file).await;
    node.send(&[]);
    let is_told = |text: &str| told(&people.received()).iter().any(|line| line == text);
    wait_until("the end", || {
        is_told("resolved critical: 3 partitions have no leader")
    })
    .await;

    let sample = Notification {
        key: "test".to_owned(),
        ..crash(AlertLevel::Information, "This is a test")
    };
    send_sample(&receiver, "orders-eu", None, sample)
        .await
        .unwrap();
    wait_until("the sample", || is_told("firing info: This is a test")).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Prometheus")]
async fn maintenance_silences_the_alerts_of_the_broker() {
    let people = Server::start(|_, _| OK).await;
    let alertmanager = alertmanager(&people).await;
    create_foreign_silences(&alertmanager).await;

    let folder = tempfile::tempdir().unwrap();
    let kind = ReceiverKind::Alertmanager {
        url: alertmanager.url.clone(),
        authorization_file: None,
    };
    let receiver = receiver("Alertmanager", AlertLevel::Information, kind);
    let node = Node::start(1, vec![receiver], folder.path().join("alerts.json")).await;
    node.send(&[]);
    let now = clock::wall_ms();

    let until = |minutes: u64| Maintenance {
        by: Person("alice".to_owned()),
        reason: "new disks".to_owned(),
        until: LogTime(0),
        until_wall_ms: now + minutes * 60_000,
    };

    // Alertmanager does not write the last zeros of a fraction.
    let end =
        |minutes: u64| jiff::Timestamp::from_millisecond((now + minutes * 60_000) as i64).unwrap();
    for minutes in [vec![5, 10], vec![20, 10], vec![20], vec![]] {
        let brokers = [2, 3].map(BrokerId).into_iter();
        node.maintenance.send_replace(
            brokers
                .clone()
                .zip(minutes.iter().copied().map(until))
                .collect(),
        );
        let expected: Vec<_> = brokers
            .zip(&minutes)
            .map(|(broker, minutes)| (broker.0.to_string(), end(*minutes)))
            .collect();

        let mut silences = Vec::new();
        for _ in 0..100 {
            silences = active_silences(&alertmanager).await;
            if silences == expected {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }

        assert_eq!(silences, expected, "{:?}", node.notifier.problems.borrow());
    }
}
