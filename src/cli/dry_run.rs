//! The parts of `tanist whatif` and `tanist snapshot` that run in the terminal: files, and the
//! progress bar.

use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::Context as _;

use super::client::ApiEndpoint;
use super::progress_bar::ProgressBar;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::Respondent as _;
use tanist_dry_run::what_if::{self, ClusterSnapshot};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::request::RequestBody;
use tanist_platform::text_file;
use tanist_text::render;
use tanist_text::render::formatting::shell_word;

/// Enough for a snapshot of several hundred thousand partitions.
const SNAPSHOT_MIB_MAX: u64 = 256;

pub(super) fn what_if_in(file: &Path, question: &WhatIf) -> anyhow::Result<OperatorResponse> {
    let content = text_file::read_up_to(file, SNAPSHOT_MIB_MAX)
        .with_context(|| format!("cannot read {}: check the path", file.display()))?;
    let cluster = ClusterSnapshot::from_file_content(content.as_bytes())
        .with_context(|| format!("cannot use {}", file.display()))?;
    Ok(with_progress_bar(&cluster, question))
}

/// Gets a snapshot from the node, and tries each single failure on it in this process. That can
/// take many seconds, so it is not left to the node.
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
        OutputFormat::Json => render::answer::json::line(
            "snapshot_file",
            serde_json::json!({ "file": name, "bytes": bytes }),
        ),
    };

    out.write_all(text.as_bytes())?;
    Ok(ExitStatus::Yes)
}
