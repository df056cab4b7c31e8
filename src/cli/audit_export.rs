//! Answers `audit list`, `audit show`, `why`, `report` and `replay` from an export, without a node.
//!
//! The records go into a temporary audit log, so that the code of a node gives the answers.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use tokio::sync::watch;

use super::input_file::InputFile;
use super::query::export_csv;
use crate::command_language::address::AskError;
use crate::command_language::arguments::Query;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::Respondent;
use crate::node::answers::history_reader::{HistoryReader, history_unavailable};
use crate::node::data_dir::TemporaryFolder;
use crate::node::node_clock::NodeClock;
use crate::node::services::history::new_record;
use crate::node::{AUDIT_QUERY_TIMEOUT, stop_signal};
use tanist_model::answer::response::{AnswerFound, OperatorResponse, RequestRefusal};
use tanist_model::audit::export::{
    ExportCheck, ExportHeader, from_line, gap_from_line, verify_export,
};
use tanist_model::audit::gap::{AuditGap, AuditGapReason};
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::canonical_json::from_canonical_bytes;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{ClusterId, NodeId, Term};
use tanist_model::basics::moment::Period;
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::operator::request::RequestBody;
use tanist_store::audit::{AuditOptions, AuditStore, Identity};
use tanist_text::render::{time_text, unknown_period};

pub(super) async fn ask(
    query: Query,
    file: &Path,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let mut input = InputFile::open(file, &std::env::temp_dir())?;
    let (header, head) = verify(&mut input, file)?;
    let is_part = header.is_part();
    // A replay needs an export that begins with the first record, because it also reads records
    // from before the incident, such as the settings.
    ensure!(
        header.after == ChainHead::GENESIS
            || !matches!(query, Query::Single(RequestBody::Replay(_))),
        "{} lacks the first records: run `tanist audit export` again, without --from and --since",
        file.display()
    );
    if is_part {
        ensure!(header.after != head, "{} has no records", file.display());
        writeln!(
            io::stderr(),
            "This export is a part of the audit log: records {} to {}.",
            header.after.next_index(),
            head.index
        )?;
    }

    // Ctrl+C must not leave a copy of the records behind.
    let stopped = stop_signal()?;
    let folder = TemporaryFolder::create("tanist-export")?;
    let mut export = tokio::select! {
        export = Export::load(&mut input, header, head, &folder.0) => export?,
        () = stopped => return Ok(ExitStatus::No),
    };

    if let Query::Single(RequestBody::Incidents { since, .. }) = &query {
        let now_ms = NodeClock::Machine.wall_ms();
        ensure!(
            Period::between(Some(*since), None, now_ms).from_ms <= export.last_wall_ms,
            "the export ends at {}, before this period: give an earlier --since",
            time_text(export.last_wall_ms, now_ms)
        );
    }

    let status = match query {
        Query::Csv(search) => export_csv(&mut export, *search, style, out).await,
        Query::Single(body) => {
            let status = style.print(&export.ask(&body).await?, out);
            if style.format == OutputFormat::Table && !is_part {
                writeln!(
                    io::stderr(),
                    "The export ends with record {}. Give further commands the same --export.",
                    head.index
                )?;
            }
            status
        }
        _ => bail!("this command needs a node: remove --export"),
    };
    export.reader.store.close().await?;
    status
}

/// Verifies the hash chain of an export, and returns its header and its head. Fails if the export
/// was changed, because answers from it would prove nothing.
pub(super) fn verify(
    input: &mut InputFile,
    file: &Path,
) -> anyhow::Result<(ExportHeader, ChainHead)> {
    let file = file.display();
    let check = verify_export(input.lines()?, None)
        .with_context(|| format!("cannot read {file}: check the path"))?;

    let ExportCheck::Good { header, head, .. } = check else {
        bail!(
            "cannot use {file} ({check}): keep it, and compare it with a new `tanist audit export`"
        );
    };
    Ok((header, head))
}

struct Export {
    reader: HistoryReader,
    /// A gap that stands for the records before the export's first one. The temporary audit log
    /// needs it, because it must begin with record 1.
    left_out: AuditGap,
    /// When the last record was written, in milliseconds since 1970 UTC.
    last_wall_ms: u64,
    /// The period after the export's last record, if `--until` has left out later records. The
    /// export says nothing about that period.
    cut_off: Option<Period>,
}

impl Export {
    async fn load(
        input: &mut InputFile,
        header: ExportHeader,
        head: ChainHead,
        folder: &Path,
    ) -> anyhow::Result<Self> {
        let node = NodeId(1);
        let cluster = ClusterId(header.cluster);
        let options = AuditOptions {
            dir: folder.join("audit"),
            identity: Identity {
                node,
                cluster: cluster.clone(),
            },
            respond_within: AUDIT_QUERY_TIMEOUT,
        };
        let (store, _) = AuditStore::open(options, ChainHead::GENESIS).await?;

        let left_out = AuditGap {
            after: ChainHead::GENESIS,
            end: header.after,
            reason: AuditGapReason::Expired,
        };
        if left_out.records() > 0 {
            store.add_gap(left_out).await?;
        }
        let after_header = input.lines()?.skip(1);
        copy_records(after_header, head, &store).await?;

        let last_wall_ms = match store.get(head.index).await? {
            Some(link) => from_canonical_bytes::<AuditRecord>(&link.bytes)?.wall_ms,
            None => 0,
        };

        let (_, heads) = watch::channel(BTreeMap::from([(node, head)]));
        let reader = HistoryReader::new(node, Vec::new(), cluster, store, heads);
        Ok(Self {
            reader,
            left_out,
            last_wall_ms,
            cut_off: header.ends_early.then_some(Period {
                from_ms: last_wall_ms,
                to_ms: None,
            }),
        })
    }
}

impl Respondent for Export {
    async fn ask(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        let clock = NodeClock::Machine;
        let mut body = body.clone();
        body.fix_times(clock.utc());

        // The audit records do not contain the brokers' session timeout, so the answers below
        // assume the default.
        let mut answer = match &body {
            RequestBody::AuditList(search) => self.reader.list(search, clock.wall_ms()).await,
            RequestBody::Incidents {
                since,
                until,
                limit,
            } => {
                // The file says nothing about the time after its last record. That time can be ahead
                // of this machine's clock, for example just after `tanist demo`.
                let now_ms = clock.wall_ms();
                let mut period = Period::between(Some(*since), *until, now_ms);
                period.to_ms = Some(period.to_ms.unwrap_or(u64::MAX).min(self.last_wall_ms));
                let incidents =
                    self.reader
                        .incidents(period, *limit, now_ms, DEFAULT_SESSION_TIMEOUT);
                incidents.await.unwrap_or_else(history_unavailable)
            }
            _ => self
                .reader
                .answer(&body, None, DEFAULT_SESSION_TIMEOUT)
                .await
                .unwrap_or(OperatorResponse::Refused(RequestRefusal::Unanswered)),
        };

        if let RequestBody::Why { question } = &body
            && question.partition.is_some()
            && let OperatorResponse::Explained(explanation) = &mut answer
            && explanation.found == AnswerFound::No
        {
            let advice = "This file does not show who leads now. To ask a node, remove --export.";
            explanation.lines.push(advice.to_owned());
        }

        // If the export ends early, an incident that is open at its end may have ended long ago.
        // Tell the reader which period is unknown.
        match (self.cut_off, &mut answer) {
            (Some(later), OperatorResponse::Explained(explanation)) => {
                explanation.lines.push(unknown_period(later));
            }
            (Some(later), OperatorResponse::Incidents(view)) if view.has_open_ends() => {
                view.unknown.push(later);
            }
            _ => {}
        }

        Ok(match self.reader.with_missing_audit_records(answer).await {
            OperatorResponse::Incomplete {
                answer,
                mut missing,
            } => {
                missing.gaps.retain(|gap| *gap != self.left_out);
                answer.with_notice(missing)
            }
            complete => complete,
        })
    }

    async fn ask_or_preview(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        self.ask(body).await
    }
}

/// Copies exported records up to `last` into an audit log, and returns their highest term.
pub(super) async fn copy_records(
    lines: impl Iterator<Item = io::Result<Vec<u8>>>,
    last: ChainHead,
    audit: &AuditStore,
) -> anyhow::Result<Term> {
    let mut term = Term(1);
    let mut copied = ChainHead::GENESIS;
    for line in lines {
        let line = line?;
        if let Some(gap) = gap_from_line(&line) {
            if gap.end.index > last.index {
                break;
            }
            copied = gap.end;
            audit.add_gap(gap).await?;
            continue;
        }

        let link = from_line(&line)?;
        if link.index > last.index {
            break;
        }

        let record: AuditRecord = from_canonical_bytes(&link.bytes).with_context(|| {
            format!(
                "cannot read record {}: use the version of Tanist that wrote it",
                link.index
            )
        })?;
        copied = link.head();
        term = term.max(record.term);
        audit
            .append(vec![new_record(copied, link.bytes, &record)])
            .await?;
    }

    ensure!(
        copied == last,
        "the file has changed since its check, and lacks record {}",
        last.index
    );
    Ok(term)
}
