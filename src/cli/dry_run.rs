//! The parts of `tanist whatif`, `tanist snapshot` and `tanist replay` that run in the terminal:
//! files, and the progress bar.

use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::{Context as _, bail};

use super::client::ApiEndpoint;
use super::input_file::InputFile;
use super::progress_bar::ProgressBar;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::Respondent as _;
use tanist_core::decide::replay;
use tanist_core::decide::what_if::{self, ClusterSnapshot};
use tanist_model::canonical_json::from_canonical_bytes;
use tanist_model::chain::ChainHead;
use tanist_model::chain::export::{ExportCheck, from_line, gap_from_line, verify_export};
use tanist_model::operator::dry_run::{Replay, WhatIf};
use tanist_model::operator::{AuditEntry, MissingRecords, OperatorResponse, RequestBody};
use tanist_model::record::{Body, Record};
use tanist_text::render::{self, formatting::shell_word};

pub(super) fn what_if_in(file: &Path, question: &WhatIf) -> anyhow::Result<OperatorResponse> {
    let content = fs::read(file)
        .with_context(|| format!("cannot read {}: check the path", file.display()))?;
    let cluster = ClusterSnapshot::from_file_content(&content)
        .with_context(|| format!("cannot use {}", file.display()))?;
    Ok(with_progress_bar(&cluster, question))
}

/// Tries the failures here. That can take many seconds, which the node does not have to spend.
pub(super) async fn single_failures(
    node: &mut ApiEndpoint,
    question: &WhatIf,
) -> anyhow::Result<OperatorResponse> {
    match node
        .ask(&RequestBody::Snapshot { anonymous: false })
        .await?
    {
        OperatorResponse::Snapshot(content) => {
            let cluster = ClusterSnapshot::from_file_content(content.as_bytes())
                .context("cannot use the node's snapshot")?;
            Ok(with_progress_bar(&cluster, question))
        }
        other => Ok(other),
    }
}

fn with_progress_bar(cluster: &ClusterSnapshot, question: &WhatIf) -> OperatorResponse {
    let bar = ProgressBar { of: "failures" };
    what_if::answer(cluster, question, |done, all| bar.show(done, all))
}

pub(super) async fn save(
    node: &mut ApiEndpoint,
    file: &Path,
    anonymous: bool,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let content = match node.ask(&RequestBody::Snapshot { anonymous }).await? {
        OperatorResponse::Snapshot(content) => content,
        other => return style.print(&other, out),
    };
    fs::write(file, &content).with_context(|| {
        format!(
            "cannot write {}: choose another file with --out",
            file.display()
        )
    })?;

    let name = file.to_string_lossy();
    let bytes = u64::try_from(content.len()).unwrap_or(u64::MAX);
    let text = match style.format {
        OutputFormat::Table => format!(
            "wrote {name} ({}). To try failures on it: tanist whatif --all --snapshot {}\n",
            render::bytes(bytes),
            shell_word(&name)
        ),
        OutputFormat::Json => render::json::line(
            "snapshot_file",
            serde_json::json!({ "file": name, "bytes": bytes }),
        ),
    };

    out.write_all(text.as_bytes())?;
    Ok(ExitStatus::Yes)
}

/// Verifies the hash chain first. A replay of changed evidence would prove nothing.
pub(super) fn replay_in(file: &Path, question: &Replay) -> anyhow::Result<OperatorResponse> {
    let unreadable = || format!("cannot read {}: check the path", file.display());
    let mut export = InputFile::open(file, &std::env::temp_dir())?;
    let check = verify_export(export.lines()?, None).with_context(unreadable)?;
    if !check.is_good() {
        bail!(
            "cannot use {} ({check}): run `tanist audit export` again, without --from",
            file.display()
        );
    }
    if matches!(&check, ExportCheck::Good { header, .. } if header.after != ChainHead::GENESIS) {
        bail!(
            "{} lacks the first records: run `tanist audit export` again, without --from",
            file.display()
        );
    }

    let mut entries = Vec::new();
    let mut missing = MissingRecords::default();
    for line in export.lines()?.skip(1) {
        let line = line.with_context(unreadable)?;
        if let Some(gap) = gap_from_line(&line) {
            missing.gaps.push(gap);
            continue;
        }

        let link = from_line(&line)?;
        let record: Record = from_canonical_bytes(&link.bytes).with_context(|| {
            format!(
                "cannot read record {}: use the version of Tanist that wrote it",
                link.index
            )
        })?;
        if record.incident == Some(question.incident)
            || matches!(record.body, Body::PolicyChanged { .. })
        {
            entries.push(AuditEntry {
                index: link.index,
                hash: Some(link.hash),
                record,
            });
        }
    }

    Ok(replay::answer(question, &entries).with_notice(missing))
}
