//! Answers `audit list`, `audit show`, `why`, `report` and `replay` from an export, without a node.
//!
//! The file takes the place of the audit log, so that the code of a node gives the answers.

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
use crate::node::AUDIT_QUERY_TIMEOUT;
use crate::node::answers::history_reader::{HistoryReader, history_unavailable};
use crate::node::node_clock::NodeClock;
use tanist_model::answer::response::{AnswerFound, OperatorResponse};
use tanist_model::audit::export::{ExportCheck, ExportHeader, verify_export};
use tanist_model::audit::gap::AuditGap;
use tanist_model::audit::record::decode_record;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{ClusterId, NodeId};
use tanist_model::basics::moment::Period;
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::operator::request::RequestBody;
use tanist_store::audit::{AuditStore, ExportFile, ExportFileError, Identity};
use tanist_text::render::{time_text, unknown_period};

pub(super) async fn ask(
    query: Query,
    file: &Path,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let mut input = InputFile::open(file, &std::env::temp_dir())?;
    let (mut export, header, head) = Export::load(&mut input, file).await?;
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
    let check = verify_export(input.lines()?, None).with_context(|| unreadable(file))?;
    require_good(check, file)
}

fn unreadable(file: &Path) -> String {
    format!("cannot read {}: check the path", file.display())
}

fn require_good(check: ExportCheck, file: &Path) -> anyhow::Result<(ExportHeader, ChainHead)> {
    let ExportCheck::Good { header, head, .. } = check else {
        bail!(
            "cannot use {} ({check}): keep it, and compare it with a new `tanist audit export`",
            file.display()
        );
    };
    Ok((header, head))
}

struct Export {
    reader: HistoryReader,
    /// A gap that stands for the records before the export's first one.
    left_out: AuditGap,
    /// When the last record was written, in milliseconds since 1970 UTC.
    last_wall_ms: u64,
    /// The period after the export's last record, if `--until` has left out later records. The
    /// export says nothing about that period.
    cut_off: Option<Period>,
}

impl Export {
    /// Verifies an export like [`verify`], and indexes it in the same pass.
    async fn load(
        input: &mut InputFile,
        file: &Path,
    ) -> anyhow::Result<(Self, ExportHeader, ChainHead)> {
        let (records, check) = ExportFile::read(input.0.try_clone()?, input.lines_with_offsets()?)
            .map_err(|error| match error {
                ExportFileError::Io(error) => anyhow::Error::new(error).context(unreadable(file)),
                other => other.into(),
            })?;
        let (header, head) = require_good(check, file)?;

        let node = NodeId(1);
        let cluster = ClusterId(header.cluster.clone());
        let identity = Identity {
            node,
            cluster: cluster.clone(),
        };
        let store = AuditStore::of_export(records, identity, AUDIT_QUERY_TIMEOUT);
        let last_wall_ms = match store.get(head.index).await? {
            Some(link) => decode_record(&link.bytes)?.wall_ms,
            None => 0,
        };

        let (_, heads) = watch::channel(BTreeMap::from([(node, head)]));
        let export = Self {
            reader: HistoryReader::new(node, Vec::new(), cluster, store, heads),
            left_out: ExportFile::left_out(header.after),
            last_wall_ms,
            cut_off: header.ends_early.then_some(Period {
                from_ms: last_wall_ms,
                to_ms: None,
            }),
        };
        Ok((export, header, head))
    }
}

impl Respondent for Export {
    async fn ask(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        let clock = NodeClock::Machine;
        let mut body = body.clone();
        body.fix_times(clock.utc());

        // The audit records do not contain the brokers' session timeout, so the answers below
        // assume the default.
        let now_ms = clock.wall_ms();
        let mut answer = if let RequestBody::Incidents {
            since,
            until,
            limit,
        } = &body
        {
            // The file says nothing about the time after its last record. That time can be ahead of
            // this machine's clock, for example just after `tanist demo`.
            let mut period = Period::between(Some(*since), *until, now_ms);
            period.to_ms = Some(period.to_ms.unwrap_or(u64::MAX).min(self.last_wall_ms));
            let incidents = self
                .reader
                .incidents(period, *limit, now_ms, DEFAULT_SESSION_TIMEOUT);
            incidents.await.unwrap_or_else(history_unavailable)
        } else {
            let answer = self
                .reader
                .answer(&body, None, DEFAULT_SESSION_TIMEOUT, now_ms);
            answer.await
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
