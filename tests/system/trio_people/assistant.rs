//! Tanist as a tool of AI assistants, with the official client of the Model Context Protocol.

use std::path::Path;
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::python::python;
use crate::test_trio::TestTrio;

const TANIST: &str = env!("CARGO_BIN_EXE_tanist-under-test");

/// Suggests a change, and returns its ID. It must wait for a person, even if the same request of a
/// person would start at once. The error says why this machine cannot run the client.
pub(crate) async fn suggest(nodes: &TestTrio, id: u8, change: &str) -> Result<String, String> {
    let config = nodes.trio.config(id).unwrap().display().to_string();
    let calls = json!([
        ["restart_check", { "broker": "b2" }],
        ["partitions", { "topic": "peeple" }],
        ["suggest_change", { "change": change }],
    ]);
    let used = use_tools(&[TANIST, "mcp", "--config", &config], &calls).await?;
    let expected = [
        ("b2 ", false),
        ("Similar names: people-", true),
        ("waits for the approval of 1 person", false),
    ];

    for (answer, (part, is_error)) in used["answers"].as_array().unwrap().iter().zip(expected) {
        let text = answer["text"].as_str().unwrap();
        assert!(
            text.contains(part) && answer["is_error"] == is_error,
            "{change}: {part:?} is missing in {answer:#}"
        );
    }

    let plan = used["answers"][2]["text"].as_str().unwrap();
    println!("{change}\n{plan}");
    let id = plan
        .split_whitespace()
        .find(|word| word.starts_with("chg-"))
        .unwrap();
    Ok(id.trim_end_matches(',').to_owned())
}

/// Reads over HTTP that a change waits for an approval.
pub(crate) async fn read_over_http(nodes: &TestTrio, id: u8, change: &str) {
    let url = format!("http://{}/mcp", nodes.trio.http_address(id).unwrap());
    let used = use_tools(&[&url], &json!([["changes", { "change": change }]]))
        .await
        .unwrap();
    let shown = used["answers"][0]["text"].as_str().unwrap();
    assert!(
        shown.starts_with(change) && shown.contains("waits for the approval"),
        "{shown}"
    );
}

/// Calls tools of a server, and returns its tools and answers.
pub(crate) async fn use_tools(server: &[&str], calls: &Value) -> Result<Value, String> {
    let python = python()
        .filter(|path| path.exists())
        .ok_or("no Python environment; run `make setup`")?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../mcp_client.py");
    let mut client = Command::new(python);
    client
        .arg(script)
        .args(server)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());

    let mut client = client
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| error.to_string())?;

    // Dropping the pipe ends the input. If the client has failed already, its errors say why.
    let _ = client
        .stdin
        .take()
        .unwrap()
        .write_all(calls.to_string().as_bytes())
        .await;
    let output = client.wait_with_output().await.unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    if errors.contains("ModuleNotFoundError") {
        return Err("the Python package mcp is missing; run `make setup`".to_owned());
    }

    assert!(output.status.success(), "{errors}");
    let used: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(used["tools"].as_array().map(Vec::len), Some(13), "{used:#}");
    Ok(used)
}
