//! Reads a Tanist node's audit log through the command line, as an operator would.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time;

use crate::LabError;
use crate::trio::{CommandOutput, Trio};
use tanist_model::answer::audit::AuditEntry;
use tanist_platform::clock;

/// The most records that one `audit list` returns.
const RECORDS_LISTED_MAX: &str = "200";
const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub(crate) fn parse_entries(output: &CommandOutput) -> Result<Vec<AuditEntry>, LabError> {
    parse_entries_as(output)
}

fn parse_entries_as<T: DeserializeOwned>(output: &CommandOutput) -> Result<Vec<T>, LabError> {
    let answer = output.json()?;
    let records = answer
        .pointer("/records/entries")
        .cloned()
        .unwrap_or(Value::Null);
    serde_json::from_value(records).map_err(|error| LabError::Command {
        command: "tanist audit list -o json".to_owned(),
        output: format!("{error}: {}{}", output.stdout, output.stderr),
    })
}

/// Returns the index of the newest record, or 0 if there is none.
pub(crate) async fn last_index(trio: &Trio, node: u8) -> Result<u64, LabError> {
    let newest = parse_entries(
        &trio
            .run_command(
                node,
                &["audit", "list", "--all", "--last", "1", "-o", "json"],
            )
            .await?,
    )?;
    Ok(newest.last().map_or(0, |entry| entry.index.0))
}

pub(crate) async fn read_since(
    trio: &Trio,
    node: u8,
    index: u64,
) -> Result<Vec<AuditEntry>, LabError> {
    let mut entries: Vec<AuditEntry> = list_since(trio, node, index).await?;
    entries.retain(|entry| index < entry.index.0);
    Ok(entries)
}

/// Lists the entries after `index`. As plain JSON, they can also be those of an older program.
pub(crate) async fn list_since<T: DeserializeOwned>(
    trio: &Trio,
    node: u8,
    index: u64,
) -> Result<Vec<T>, LabError> {
    let next = index.saturating_add(1).to_string();
    let output = trio
        .run_command(
            node,
            &[
                "audit",
                "list",
                "--all",
                "--last",
                RECORDS_LISTED_MAX,
                "--from",
                &next,
                "-o",
                "json",
            ],
        )
        .await?;

    parse_entries_as(&output)
}

/// Reads the records after `index` again and again until `find` returns a value. Returns `None` if
/// that takes longer than `within`.
pub(crate) async fn await_record<T>(
    trio: &Trio,
    node: u8,
    index: u64,
    within: Duration,
    find: impl Fn(&[AuditEntry]) -> Option<T>,
) -> Result<Option<T>, LabError> {
    let deadline = clock::now() + within;
    loop {
        if let Some(found) = find(&read_since(trio, node, index).await?) {
            return Ok(Some(found));
        }
        if clock::now() >= deadline {
            return Ok(None);
        }
        time::sleep(POLL_INTERVAL).await;
    }
}
