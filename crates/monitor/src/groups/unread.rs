//! Finds out whether the offsets between a commit and the end of a log are records.
//!
//! A transaction ends with a marker, and may have been aborted. Consumers receive neither markers
//! nor aborted records. Many consumers therefore never commit these offsets. Only the permission to
//! read records could show what an offset is. Tanist does not have that permission, so it goes by
//! what it has seen of the partition and of the group.

use super::LogRange;
use tanist_model::basics::ids::Offset;

/// After this many commits that stop one offset before the log's end, Tanist takes that last offset
/// for a transaction marker. A single commit can stop there by chance.
const SHORT_COMMITS_MIN: u8 = 2;

/// Once the last stable offset has advanced in this many readings without a commit, Tanist assumes
/// that the group has records to read. Each advance is at least one transaction, and so many in a
/// row are hardly ever all aborted.
const ARRIVALS_MIN: u8 = 3;

/// What lies between a group's committed offset and the end of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Unread {
    #[default]
    Nothing,
    /// Some offsets, which may be records, or only transaction markers and aborted records.
    Offsets,
    Records,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct UnreadEvidence {
    /// Whether the group's commit has been at the very end of the log. If so, the partition has no
    /// transaction markers, or the group commits past them.
    reads_to_end: bool,
    /// How many commits have stopped one offset before the end of the log, since a commit last
    /// reached the end.
    short_commits: u8,
    has_seen_transaction: bool,
    /// In how many readings since the last commit the last stable offset has advanced.
    arrivals: u8,
}

impl UnreadEvidence {
    /// Notes one reading of the partition. `before` is its range at the previous reading.
    pub(super) fn note(
        &mut self,
        committed: Offset,
        has_moved: bool,
        before: Option<LogRange>,
        range: LogRange,
    ) {
        // A transaction is open if the last stable offset is below the end of the previous reading.
        // The end of this reading proves nothing: it is read after the last stable offset, so new
        // records can lie in between.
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

    /// Returns the unread offset whose age is reported as the group's lag in time. It skips the
    /// committed offset if that may be a transaction marker, which can be much older than the
    /// records after it.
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
