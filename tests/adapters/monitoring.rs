//! Checks the files in `config/monitoring/` with the tools of Prometheus and a real Alertmanager.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::alertmanager::Alertmanager;
use serde_json::json;

use crate::missing;

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("config/monitoring")
        .join(name)
}

/// Runs a tool on a file.
fn succeeds(tool: &str, arguments: &[&str], name: &str) {
    match Command::new(tool).args(arguments).arg(file(name)).output() {
        Ok(result) => {
            let text = [result.stdout, result.stderr].concat();
            assert!(
                result.status.success(),
                "{}",
                String::from_utf8_lossy(&text)
            );
        }
        Err(error) => missing::missing(&format!("{tool}: {error}")),
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Prometheus")]
fn alert_rules_pass_their_tests() {
    succeeds("promtool", &["check", "rules"], "tanist-rules.yml");
    succeeds("promtool", &["test", "rules"], "tanist-rules-test.yml");
}

/// Returns the names of all alerts that are muted.
async fn muted(alertmanager: &Alertmanager) -> Vec<String> {
    let alerts = alertmanager.get("alerts").await;
    let muted = alerts
        .as_array()
        .unwrap()
        .iter()
        .filter(|alert| alert["status"]["state"] == "suppressed");
    let mut names: Vec<String> = muted
        .map(|alert| alert["labels"]["alertname"].to_string())
        .collect();
    names.sort();
    names
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Prometheus")]
async fn outage_that_tanist_has_reported_pages_only_once() {
    let alertmanager = match Alertmanager::start(&file("alertmanager.yml")).await {
        Ok(alertmanager) => alertmanager,
        Err(error) => {
            missing::missing(&format!("Alertmanager: {error}"));
        }
    };

    let alert = |name: &str, cluster: &str, severity: &str| -> serde_json::Value {
        json!({ "labels": { "alertname": name, "cluster": cluster, "severity": severity } })
    };
    let alerts = json!([
        alert("TanistIncident", "eu", "critical"),
        alert("KafkaPartitionsOffline", "eu", "critical"),
        alert("KafkaUncleanElection", "eu", "critical"),
        alert("TanistDown", "eu", "critical"),
        alert("KafkaControllerUnreachable", "us", "critical"),
    ]);
    let request = reqwest::Client::new().post(format!("{}/api/v2/alerts", alertmanager.url));

    let response = request
        .header("Content-Type", "application/json")
        .body(alerts.to_string())
        .send()
        .await
        .unwrap();
    assert!(response.status().is_success(), "{response:?}");
    for _ in 0..300 {
        if !muted(&alertmanager).await.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    assert_eq!(muted(&alertmanager).await, ["\"KafkaPartitionsOffline\""]);
}
