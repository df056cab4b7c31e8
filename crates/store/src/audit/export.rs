//! Exports the audit log in the format of `tanist_model::audit::export`, as blocks that can be
//! streamed.

use super::history::{History, HistoryError};
use super::query::Records as _;
use super::{AuditError, AuditQuery, AuditStore, PageLimit};
use tanist_model::audit::export::{ExportHeader, gap_to_line, to_line};
use tanist_model::audit::gap::AuditGap;
use tanist_model::basics::chain::{ChainHead, ChainedRecord};
use tanist_model::basics::ids::{ClusterId, RecordIndex};

/// One contiguous part of the audit log: either a gap, or a run of consecutive records.
#[derive(Debug)]
pub struct ChainPart {
    /// The head before this part.
    pub after: ChainHead,
    /// If this is a gap, `links` is empty.
    pub gap: Option<AuditGap>,
    pub links: Vec<ChainedRecord>,
    /// The head after this part.
    pub end: ChainHead,
    /// Whether the store goes on after `end`.
    pub more: bool,
}

impl ChainPart {
    pub(super) fn read(
        history: &History,
        from: RecordIndex,
        limit: PageLimit,
    ) -> Result<Self, HistoryError> {
        let head = history.head();
        let from = from.max(RecordIndex(1));
        let mut query = AuditQuery::range(from, limit);
        if let Some(gap) = history.gaps().iter().find(|gap| gap.end.index >= from) {
            if gap.contains(from) {
                return Ok(Self {
                    after: gap.after,
                    gap: Some(*gap),
                    links: Vec::new(),
                    end: gap.end,
                    more: gap.end.index < head.index,
                });
            }
            query.to = gap.after.index;
        }

        let after = history.head_at(RecordIndex(from.0 - 1))?.unwrap_or(head);
        let links = history.find(&query)?.links;
        let end = links.last().map_or(after, ChainedRecord::head);
        Ok(Self {
            after,
            gap: None,
            links,
            end,
            more: end.index < head.index,
        })
    }

    /// Returns the lines for an export, without newlines.
    pub fn lines(&self) -> Result<Vec<Vec<u8>>, AuditError> {
        let gap = self
            .gap
            .map(gap_to_line)
            .transpose()
            .map_err(|error| AuditError::Down {
                why: error.to_string(),
            })?;
        Ok(gap
            .into_iter()
            .chain(self.links.iter().map(to_line))
            .collect())
    }
}

/// An export in progress. It reads block by block, so the log need not fit into memory.
#[derive(Debug)]
pub struct Export {
    store: AuditStore,
    header: Option<ExportHeader>,
    head: ChainHead,
    done: bool,
}

impl Export {
    pub(super) fn new(store: AuditStore, cluster: &ClusterId, after: ChainHead) -> Self {
        Self {
            store,
            header: Some(ExportHeader::new(&cluster.0, after)),
            head: after,
            done: false,
        }
    }

    /// Returns the next block of complete lines, or `None` at the end. The first block begins with
    /// the header.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, AuditError> {
        if self.done {
            return Ok(None);
        }

        let mut block = Vec::new();
        if let Some(header) = &self.header {
            let line = header.to_line().map_err(|error| AuditError::Down {
                why: error.to_string(),
            })?;
            block.extend_from_slice(&line);
            block.push(b'\n');
        }

        let part = self
            .store
            .part(self.head.next_index(), PageLimit::MAX)
            .await?;
        for line in part.lines()? {
            block.extend_from_slice(&line);
            block.push(b'\n');
        }

        self.head = part.end;
        self.header = None;
        self.done = !part.more;
        Ok(Some(block))
    }

    /// Returns the index and the hash of the last exported record. After the export, a verifier can
    /// use them to detect missing lines.
    pub fn head(&self) -> ChainHead {
        self.head
    }
}
