//! Exports the audit log in the format of `tanist_model::chain::export`, as blocks that can be
//! streamed.

use super::{AuditError, AuditQuery, AuditStore, PageLimit};
use tanist_model::chain::ChainHead;
use tanist_model::chain::export::{ExportHeader, to_line};
use tanist_model::ids::ClusterId;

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

        let page = self
            .store
            .find(AuditQuery::range(self.head.next_index(), PageLimit::MAX))
            .await?;
        for link in &page.links {
            block.extend_from_slice(&to_line(link));
            block.push(b'\n');
        }

        if let Some(last) = page.links.last() {
            self.head = ChainHead {
                index: last.index,
                hash: last.hash,
            };
        }

        self.header = None;
        self.done = !page.more;
        Ok(Some(block))
    }

    /// Returns the last exported record. After the export, a verifier can use it to detect missing
    /// lines.
    pub fn head(&self) -> ChainHead {
        self.head
    }
}
