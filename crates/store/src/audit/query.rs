//! Queries of the audit log. Every answer is a page of limited size.

use super::engine::EngineError;
use super::history::HistoryError;
use tanist_model::audit::gap::AuditGap;
use tanist_model::basics::chain::{ChainHead, ChainedRecord};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId, RecordIndex};
use tanist_model::basics::time::LogTime;

/// Which records a query selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordFilter {
    All,
    /// The records that end a time in which Tanist could record nothing, or whose records are lost:
    /// a time without a trio leader, and the time before a restore or recovery.
    BlindTimes,
    Incident(IncidentId),
    Broker(BrokerId),
    Partition(PartitionId),
    /// A range of log time, including both ends.
    LogTime {
        from: LogTime,
        to: LogTime,
    },
    /// A range of wall-clock time in milliseconds since 1970-01-01 UTC, including both ends. Sorted
    /// by wall-clock time.
    WallTime {
        from_ms: u64,
        to_ms: u64,
    },
    /// Two records from a range of wall-clock time: the one with the lowest index, then the one
    /// with the highest. Clocks can jump, so these need not have the earliest and the latest time.
    WallTimeEnds {
        from_ms: u64,
        to_ms: u64,
    },
}

/// At which end of its range a query begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SortOrder {
    OldestFirst,
    NewestFirst,
}

/// The size of a page. [`Self::MAX`] is the upper limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageLimit {
    pub records_max: usize,
    /// No record is added after this size is reached. The first record is always returned, whatever
    /// its size.
    pub bytes_max: usize,
}

impl PageLimit {
    /// The largest page. The store reduces higher limits to these.
    pub const MAX: Self = Self {
        records_max: 1000,
        bytes_max: 4 * 1024 * 1024,
    };

    pub(super) fn records(&self) -> usize {
        self.records_max.min(Self::MAX.records_max)
    }

    pub(super) fn bytes(&self) -> usize {
        // A page must contain at least one record, or paging would never end.
        self.bytes_max.clamp(1, Self::MAX.bytes_max)
    }
}

/// Asks for one page of the records between two indexes that match a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditQuery {
    pub filter: RecordFilter,
    pub from: RecordIndex,
    pub to: RecordIndex,
    pub order: SortOrder,
    pub limit: PageLimit,
}

impl AuditQuery {
    /// Returns a query for the first page, oldest records first.
    pub fn oldest_first(filter: RecordFilter) -> Self {
        Self {
            filter,
            from: RecordIndex(1),
            to: RecordIndex(u64::MAX),
            order: SortOrder::OldestFirst,
            limit: PageLimit::MAX,
        }
    }

    /// Returns a query for the newest `records_max` records, newest first.
    pub fn newest_first(filter: RecordFilter, records_max: usize) -> Self {
        let limit = PageLimit {
            records_max,
            ..PageLimit::MAX
        };
        Self {
            order: SortOrder::NewestFirst,
            limit,
            ..Self::oldest_first(filter)
        }
    }

    /// Returns a query for all records from `from` on.
    pub fn range(from: RecordIndex, limit: PageLimit) -> Self {
        Self {
            from,
            limit,
            ..Self::oldest_first(RecordFilter::All)
        }
    }
}

/// The answer to an [`AuditQuery`], in the requested order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordsPage {
    pub links: Vec<ChainedRecord>,
    /// Whether there are more records. To get them, start the next query after the last record of
    /// this page.
    pub more: bool,
}

/// Records that queries can search: those in a store, or those in the file of an export.
pub(super) trait Records {
    fn head(&self) -> ChainHead;

    /// Returns the ranges without records, oldest first.
    fn gaps(&self) -> &[AuditGap];

    fn get(&self, index: RecordIndex) -> Result<Option<ChainedRecord>, HistoryError>;

    /// Returns the indexes of at most `max` records that match a query, in the requested order.
    fn indexes(&self, query: &AuditQuery, max: usize) -> Result<Vec<RecordIndex>, HistoryError>;

    fn find(&self, query: &AuditQuery) -> Result<RecordsPage, HistoryError> {
        let records_max = query.limit.records();
        let mut indexes = self.indexes(query, records_max.saturating_add(1))?;
        let mut more = indexes.len() > records_max;
        indexes.truncate(records_max);

        let mut links = Vec::new();
        let mut page_bytes = 0_usize;
        for index in indexes {
            if query.limit.bytes() <= page_bytes {
                more = true;
                break;
            }
            let missing = || EngineError::Damaged(format!("record {index} is indexed but missing"));
            let link = self.get(index)?.ok_or_else(missing)?;
            page_bytes = page_bytes.saturating_add(link.bytes.len());
            links.push(link);
        }

        Ok(RecordsPage { links, more })
    }
}
