//! Searches the audit log backwards for text, for questions that the indexes cannot answer.

use super::{HistoryReader, decode_entry};
use crate::adapters::store::audit::{AuditError, AuditQuery, RecordFilter};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::basics::ids::RecordIndex;

/// Limit of a search in pages of 1,000 records.
const SCAN_PAGES_MAX: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanUntil {
    /// Stop after the page with the first match.
    FirstMatch,
    /// Search back to the first record.
    FirstRecord,
    /// Stop after the page with a record from before this one.
    Before(RecordIndex),
}

/// The matching records, newest first, and the oldest record that was searched.
pub(super) struct ScanResult {
    pub(super) entries: Vec<AuditEntry>,
    pub(super) read_from: RecordIndex,
}

impl HistoryReader {
    /// Returns the records up to `to` that contain one of `texts`.
    pub(super) async fn scan_back(
        &self,
        to: RecordIndex,
        texts: &[String],
        until: ScanUntil,
    ) -> Result<ScanResult, AuditError> {
        let mut result = ScanResult {
            entries: Vec::new(),
            read_from: RecordIndex(to.0.saturating_add(1)),
        };
        let mut query = AuditQuery {
            to,
            ..AuditQuery::newest_first(RecordFilter::All, 1000)
        };
        if to == RecordIndex(0) {
            return Ok(result);
        }

        for _ in 0..SCAN_PAGES_MAX {
            let page = self.store.find(query).await?;
            let Some(last) = page.links.last().map(|link| link.index) else {
                break;
            };

            result.read_from = last;

            // Searching for text is much faster than parsing up to 48 KiB of JSON.
            let matching = page.links.into_iter().filter(|link| {
                std::str::from_utf8(&link.bytes)
                    .is_ok_and(|bytes| texts.iter().any(|text| bytes.contains(text)))
            });
            result.entries.extend(matching.filter_map(decode_entry));
            let found = match until {
                ScanUntil::FirstMatch => !result.entries.is_empty(),
                ScanUntil::FirstRecord => false,
                ScanUntil::Before(first) => last < first,
            };

            if !page.more || found {
                break;
            }

            query.to = RecordIndex(last.0.saturating_sub(1));
        }

        Ok(result)
    }
}
