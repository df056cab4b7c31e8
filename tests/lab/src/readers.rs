//! People and programs that ask a trio questions, whose answers grow with the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{try_join_all, try_join3};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time;

use crate::LabError;
use crate::admin::error_chain;
use crate::trio::Trio;
use tanist_platform::clock;

const READERS: usize = 100;
const PREVIEWERS: usize = 3;

/// A node's health score falls by one in each second.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// What a crowd of readers has got from a trio, and done to it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct CrowdResult {
    pub restart_checks: usize,
    pub previews: usize,
    /// The worst health score of a node. From 4 on, it does not vote.
    pub health_score_max: u64,
}

/// Asks a node the most common questions, one after the other. Returns how long each has taken.
pub async fn answer_times(trio: &Trio, node: u8) -> Result<BTreeMap<String, Duration>, LabError> {
    let mut times = BTreeMap::new();
    for command in [&["status"][..], &["why", "b1"], &["whatif", "b2"]] {
        let began = clock::now();
        let output = trio.run_command(node, command).await?;
        if output.stdout.is_empty() {
            return Err(LabError::Command {
                command: command.join(" "),
                output: output.stderr,
            });
        }
        times.insert(command.join(" "), began.elapsed());
    }

    let client = http_client()?;
    let address = trio.http_address(node)?;
    for path in ["/", "/brokers/b2", "/metrics"] {
        let began = clock::now();
        fetch(client.get(format!("http://{address}{path}"))).await?;
        times.insert(format!("GET {path}"), began.elapsed());
    }
    Ok(times)
}

/// Lets a hundred programs ask a follower for restart checks without a pause, and three people ask
/// the trio leader for previews of a change. A node may refuse some of them.
pub async fn crowd(trio: &Trio, leader: u8, span: Duration) -> Result<CrowdResult, LabError> {
    let client = http_client()?;
    let url = format!(
        "http://{}/api/v1/restart_check",
        trio.http_address(leader % 3 + 1)?
    );

    let readers = (0..READERS).map(|_| {
        count_answers(span, async || {
            let request = client
                .post(&url)
                .header(CONTENT_TYPE, "application/json")
                .body(r#"{"broker": 1, "interruption": "forbidden"}"#);
            Ok(fetch(request).await.is_ok())
        })
    });
    let previewers = (0..PREVIEWERS).map(|_| {
        count_answers(span, async || {
            let preview = ["change", "drain", "b1", "--dry-run"];
            Ok(trio.run_command(leader, &preview).await?.exit_code == 0)
        })
    });

    let (restart_checks, previews, health_score_max) = try_join3(
        try_join_all(readers),
        try_join_all(previewers),
        watch_health(trio, leader, span),
    )
    .await?;
    Ok(CrowdResult {
        restart_checks: restart_checks.iter().sum(),
        previews: previews.iter().sum(),
        health_score_max,
    })
}

async fn count_answers(
    span: Duration,
    ask: impl AsyncFn() -> Result<bool, LabError>,
) -> Result<usize, LabError> {
    let began = clock::now();
    let mut answers = 0;
    while began.elapsed() < span {
        answers += usize::from(ask().await?);
    }
    Ok(answers)
}

/// Returns the worst health score of any node during this time.
async fn watch_health(trio: &Trio, leader: u8, span: Duration) -> Result<u64, LabError> {
    let began = clock::now();
    let mut worst = 0;
    while began.elapsed() < span {
        let status = trio.status(leader).await;
        let Some(score) = status.as_ref().and_then(worst_health_score) else {
            return Err(LabError::Usage(format!(
                "n{leader} has no status beside the readers:\n{}",
                trio.log_tails()
            )));
        };
        worst = worst.max(score);
        time::sleep(HEALTH_CHECK_INTERVAL).await;
    }
    Ok(worst)
}

fn worst_health_score(status: &Value) -> Option<u64> {
    let nodes = status.pointer("/status/nodes")?.as_array()?;
    nodes
        .iter()
        .filter_map(|node| node.get("local_health")?.as_u64())
        .max()
}

fn http_client() -> Result<Client, LabError> {
    Client::builder()
        .no_proxy()
        .timeout(RESPONSE_TIMEOUT)
        .build()
        .map_err(http_error)
}

async fn fetch(request: RequestBuilder) -> Result<(), LabError> {
    let response = async { request.send().await?.error_for_status()?.bytes().await };
    response.await.map(drop).map_err(http_error)
}

fn http_error(error: reqwest::Error) -> LabError {
    LabError::Command {
        command: "ask a node over HTTP".to_owned(),
        output: error_chain(&error),
    }
}
