//! Finds out whether the offsets between a commit and the end of a log are records.
//!
//! A transaction ends with a marker, and may have been aborted. Consumers receive neither markers
//! nor aborted records, so many of them never commit these offsets. Only the permission to read
//! records could show what an offset is. Tanist does not have that permission, so it goes by what
//! it has seen of the partition and of the group.

use super::LogRange;
use tanist_model::basics::ids::Offset;

/// One commit can lie one offset before the end by chance.
const SHORT_COMMITS_MIN: u8 = 2;

/// Each transaction moves the last stable offset once. This many in a row are hardly ever all
/// aborted.
const ARRIVALS_MIN: u8 = 3;

/// What waits for a group in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Unread {
    #[default]
    Nothing,
    /// Offsets that can be records or the remains of transactions.
    Offsets,
    Records,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct UnreadEvidence {
    /// The commit has stood at the very end. So there are no markers, or the group commits after
    /// them.
    reads_to_end: bool,
    /// How many commits since then have stopped one offset before the end.
    short_commits: u8,
    has_seen_transaction: bool,
    /// How many readings since the last commit have shown new offsets for consumers.
    arrivals: u8,
}

impl UnreadEvidence {
    /// Notes a reading. `before` is the range of the one before it.
    pub(super) fn note(
        &mut self,
        committed: Offset,
        has_moved: bool,
        before: Option<LogRange>,
        range: LogRange,
    ) {
        // The end is read after the last stable offset, so a difference within one reading proves
        // nothing.
        if before.is_some_and(|before| range.last_stable < before.end) {
            self.has_seen_transaction = true;
            self.reads_to_end = false;
        }

        if committed == range.end && range.last_stable == range.end && range.start < range.end {
            self.reads_to_end = true;
            self.short_commits = 0;
        } else if has_moved && range.offsets_after(committed) == 1 {
            self.reads_to_end = false;
            self.short_commits = self.short_commits.saturating_add(1);
        }

        let has_grown = before.is_some_and(|before| before.last_stable < range.last_stable);
        self.arrivals = if has_moved {
            0
        } else {
            self.arrivals.saturating_add(has_grown.into())
        };
    }

    pub(super) fn unread(
        self,
        committed: Offset,
        range: LogRange,
        transactions: Transactions,
    ) -> Unread {
        match range.offsets_after(committed) {
            0 => Unread::Nothing,
            _ if !self.may_stop_at_marker(transactions) => Unread::Records,
            _ if self.arrivals >= ARRIVALS_MIN || range.last_stable < range.end => Unread::Records,
            1 if self.has_seen_transaction || self.short_commits >= SHORT_COMMITS_MIN => {
                Unread::Nothing
            }
            _ => Unread::Offsets,
        }
    }

    /// Returns the offset whose age is the lag in time. A marker at the commit can be much older
    /// than the records after it.
    pub(super) fn oldest_unread(
        self,
        committed: Offset,
        range: LogRange,
        transactions: Transactions,
    ) -> Offset {
        let skips_marker =
            self.may_stop_at_marker(transactions) && range.offsets_after(committed) > 1;
        Offset(committed.0.saturating_add(skips_marker.into())).max(range.start)
    }

    fn may_stop_at_marker(self, transactions: Transactions) -> bool {
        transactions == Transactions::Possible && !self.reads_to_end
    }
}

/// Whether any producer of the cluster uses transactions. Kafka creates `__transaction_state` for
/// the first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Transactions {
    NeverUsed,
    #[default]
    Possible,
}
