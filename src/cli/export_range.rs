//! Finds the records for `tanist audit export --since --until`.
//!
//! An export is one unbroken range of audit records, because the hash chain allows no holes. If a
//! clock has jumped, the range can therefore include records whose times are outside the period.

use std::io;

use anyhow::{Context as _, bail};
use serde::Deserialize;

use crate::command_language::arguments::ExportPart;
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::OutputStyle;
use crate::command_language::respondent::Respondent;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::export::{ExportHeader, from_line, gap_from_line};
use tanist_model::audit::gap::{AuditGap, AuditGapReason, remove_recorded};
use tanist_model::basics::ids::RecordIndex;
use tanist_model::basics::moment::Period;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::request::RequestBody;
use tanist_platform::clock;
use tanist_text::render::audit::audit_list::unreadable_text;
use tanist_text::render::missing_audit_records;

pub(super) struct ExportRange {
    pub(super) first: RecordIndex,
    /// `None` means the end of the log.
    last: Option<RecordIndex>,
    /// The gaps in the export whose audit record has not been exported yet. Each gap is named by a
    /// later audit record.
    unrecorded: Vec<AuditGap>,
}

impl ExportRange {
    fn new(first: RecordIndex, last: Option<RecordIndex>) -> Self {
        Self {
            first,
            last,
            unrecorded: Vec::new(),
        }
    }

    /// Returns the range from the `first` to the `last` record of a period. A gap of lost records
    /// at either edge is included, because those records may belong to the period. Without the gap,
    /// the export would look complete.
    fn of_period(
        first: Option<RecordIndex>,
        last: Option<RecordIndex>,
        mut gaps: Vec<AuditGap>,
    ) -> anyhow::Result<Self> {
        gaps.retain(|gap| gap.reason == AuditGapReason::Lost);
        let (Some(mut first), Some(mut last)) = (first, last) else {
            let advice = if gaps.is_empty() {
                "check --since and --until"
            } else {
                "they may be among the lost ones, which `tanist audit verify` lists"
            };
            bail!(no_export(format!(
                "the audit log has no records in this period: {advice}"
            )));
        };

        for gap in gaps {
            if gap.end.next_index() == first {
                first = gap.after.index.max(RecordIndex(1));
            }
            if gap.after.index == last {
                last = gap.end.next_index();
            }
        }
        Ok(Self::new(first, Some(last)))
    }

    pub(super) async fn ask(
        part: ExportPart,
        node: &mut impl Respondent,
        style: OutputStyle,
    ) -> anyhow::Result<Self> {
        if part.since.is_none() && part.until.is_none() {
            return Ok(Self::new(part.from, None));
        }

        let newest = AuditSearch {
            since: part.since,
            until: part.until,
            ..AuditSearch::newest(1)
        };
        let oldest = AuditSearch {
            from: Some(part.from),
            ..newest.clone()
        };
        let (first, _) = find(oldest, node, style).await?;
        let (last, gaps) = find(newest, node, style).await?;
        Self::of_period(first, last, gaps)
    }

    /// Searches the lines of a whole export. Calls `open` only if the part names a time.
    pub(super) fn scan<Lines: Iterator<Item = io::Result<Vec<u8>>>>(
        part: ExportPart,
        open: impl FnOnce() -> anyhow::Result<Lines>,
    ) -> anyhow::Result<Self> {
        /// Records of every version have this field.
        #[derive(Deserialize)]
        struct Written {
            wall_ms: u64,
        }

        if part.since.is_none() && part.until.is_none() {
            return Ok(Self::new(part.from, None));
        }

        let period = Period::between(part.since, part.until, clock::wall_ms());
        let mut first = None;
        let mut last = None;
        let mut gaps = Vec::new();
        for line in open()?.skip(1) {
            let line = line?;
            if let Some(gap) = gap_from_line(&line) {
                gaps.push(gap);
                continue;
            }

            let link = from_line(&line).context("cannot read a record: use another node")?;
            if period.contains(serde_json::from_slice::<Written>(&link.bytes)?.wall_ms) {
                last = Some(link.index);
                first = first.or(last);
            }
        }
        Self::of_period(first, last, gaps)
    }

    /// Takes the next exported line, and returns whether the export ends with it. A gap passes
    /// verification only together with the later audit record that names it. So the export goes on
    /// past `last` until each of its gaps is named.
    pub(super) fn ends_with(&mut self, line: &[u8]) -> bool {
        let Some(last) = self.last else { return false };
        let Ok(link) = from_line(line) else {
            self.unrecorded.extend(gap_from_line(line));
            return false;
        };

        remove_recorded(&mut self.unrecorded, &link.bytes);
        link.index >= last && self.unrecorded.is_empty()
    }
}

/// Returns the header line of an export, marked with `ends_early` if `--until` was given. The
/// records alone would not show that later ones were left out.
pub(super) fn marked_header(line: Vec<u8>, part: ExportPart) -> anyhow::Result<Vec<u8>> {
    if part.until.is_none() {
        return Ok(line);
    }

    let mut header: ExportHeader = serde_json::from_slice(&line)?;
    header.ends_early = true;
    Ok(header.to_line()?)
}

/// Returns the first result of a search, and the gaps of the log.
async fn find(
    search: AuditSearch,
    node: &mut impl Respondent,
    style: OutputStyle,
) -> anyhow::Result<(Option<RecordIndex>, Vec<AuditGap>)> {
    let answer = node.ask(&RequestBody::AuditList(Box::new(search))).await?;
    let gaps = match &answer {
        OperatorResponse::Incomplete { missing, .. } if missing.unstored_from.is_some() => {
            bail!(no_export(missing_audit_records(missing).join(" ")));
        }
        OperatorResponse::Incomplete { missing, .. } => missing.gaps.clone(),
        _ => Vec::new(),
    };

    let answer = answer.without_notice();
    let OperatorResponse::Records(list) = answer else {
        let status = ExitStatus::of_answer(&answer);
        let message = style.render(&answer)?;
        return Err(CommandError { status, message }.into());
    };
    if let Some(message) = unreadable_text(&list) {
        bail!(no_export(message));
    }
    Ok((list.entries.first().map(|entry| entry.index), gaps))
}

fn no_export(message: String) -> CommandError {
    CommandError {
        status: ExitStatus::No,
        message,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use tanist_model::audit::export::{gap_to_line, to_line};
    use tanist_model::basics::canonical_json::to_canonical_bytes;
    use tanist_model::basics::chain::{ChainHead, ChainedRecord, GENESIS_HASH};

    fn line(index: u64, record: &serde_json::Value) -> Vec<u8> {
        to_line(&ChainedRecord {
            index: RecordIndex(index),
            bytes: to_canonical_bytes(record).unwrap(),
            hash: GENESIS_HASH,
        })
    }

    #[test]
    fn range_has_the_whole_period_if_the_clock_jumped() {
        let day = "1970-01-02".parse().ok();
        let part = ExportPart {
            from: RecordIndex(1),
            since: day,
            until: day,
        };
        let records = (1..)
            .zip([0, 1, 2, 1, 2])
            .map(|(index, days)| line(index, &json!({ "wall_ms": days * 86_400_000 })));
        let lines = std::iter::once(b"header".to_vec()).chain(records);

        let range = ExportRange::scan(part, || Ok(lines.map(Ok))).unwrap();
        assert_eq!((range.first.0, range.last), (2, Some(RecordIndex(4))));
    }

    #[test]
    fn lost_records_at_the_edges_are_exported() {
        let head = |index| ChainHead {
            index: RecordIndex(index),
            ..ChainHead::GENESIS
        };
        let gaps = [(2, 4), (7, 9)].map(|(after, end)| AuditGap {
            after: head(after),
            end: head(end),
            reason: AuditGapReason::Lost,
        });

        let range = ExportRange::of_period(Some(RecordIndex(5)), Some(RecordIndex(7)), gaps.into())
            .unwrap();
        assert_eq!((range.first.0, range.last), (2, Some(RecordIndex(10))));
    }

    #[test]
    fn export_goes_on_until_its_gap_is_recorded() {
        let after = ChainHead::GENESIS;
        let gap = AuditGap {
            after,
            end: after.extend(b"{}"),
            reason: AuditGapReason::Lost,
        };
        let record = json!({ "body": { "audit_gap": { "gap": gap, "earlier": [] } } });
        let lines = [
            gap_to_line(gap).unwrap(),
            line(2, &json!({})),
            line(3, &record),
        ];

        let mut range = ExportRange::new(RecordIndex(1), Some(RecordIndex(2)));
        assert_eq!(
            lines.map(|line| range.ends_with(&line)),
            [false, false, true]
        );
    }
}
