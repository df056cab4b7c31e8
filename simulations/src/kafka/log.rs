//! A replica's log without its records: only the offsets at which each leader epoch starts.
//!
//! Only one leader writes in an epoch, so epoch and offset identify a record. Two logs are equal up
//! to the point where their epochs differ.

use tanist_model::basics::ids::{LeaderEpoch, Offset};
use tanist_model::kafka::lost_records::LeaderEpochEnd;

/// The start offset of each leader epoch, and the log end offset.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Log {
    epochs: Vec<(LeaderEpoch, u64)>,
    end: u64,
}

impl Log {
    /// Returns the log end offset.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Starts a leader epoch at the end of the log. Epochs without records are dropped.
    pub(super) fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.epochs.retain(|(_, start)| *start < self.end);
        if self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
            self.epochs.push((epoch, self.end));
        }
    }

    pub(super) fn append(&mut self, records: u64) {
        self.end = self.end.saturating_add(records);
    }

    /// Returns the epoch of the record at `offset`.
    pub(super) fn epoch_at(&self, offset: u64) -> Option<LeaderEpoch> {
        if self.end <= offset {
            return None;
        }
        self.epochs
            .iter()
            .rev()
            .find(|(_, start)| *start <= offset)
            .map(|(epoch, _)| *epoch)
    }

    /// Returns the first offset after an epoch's records, or `None` if the log has no records of
    /// that epoch.
    pub(super) fn epoch_end(&self, epoch: LeaderEpoch) -> Option<u64> {
        let at = self
            .epochs
            .iter()
            .position(|(candidate, _)| *candidate == epoch)?;
        Some(
            self.epochs
                .get(at.saturating_add(1))
                .map_or(self.end, |(_, start)| *start),
        )
    }

    /// Returns the first offset after the records of this epoch and of all older ones, as Kafka's
    /// `LeaderEpochFileCache.endOffsetFor` does. `None` if the epoch is newer than all records.
    ///
    /// An epoch without records does not count, because followers learn epochs from records.
    pub(super) fn end_offset_for(&self, epoch: LeaderEpoch) -> Option<u64> {
        let last_epoch = self.epoch_at(self.end.checked_sub(1)?)?;
        if epoch > last_epoch {
            return None;
        }

        let next = self.epochs.iter().find(|(other, _)| *other > epoch);
        Some(next.map_or(self.end, |(_, start)| *start))
    }

    /// Returns where each epoch's records start between `from` and `to`. The first start is never
    /// before `from`.
    pub(super) fn epoch_starts(
        &self,
        from: u64,
        to: u64,
    ) -> impl Iterator<Item = (u64, LeaderEpoch)> {
        let to = to.min(self.end);
        let ends = self
            .epochs
            .iter()
            .skip(1)
            .map(|(_, start)| *start)
            .chain(std::iter::once(self.end));
        let within = self
            .epochs
            .iter()
            .zip(ends)
            .filter(move |((_, start), end)| *start < to && from < *end);

        within
            .filter(move |_| from < to)
            .map(move |((epoch, start), _)| ((*start).max(from), *epoch))
    }

    /// Responds to `OffsetForLeaderEpoch` for an earlier epoch. `None` if the log has no later one.
    pub(super) fn end_of_earlier_epoch(&self, wanted: LeaderEpoch) -> Option<LeaderEpochEnd> {
        let (_, next_start) = self.epochs.iter().find(|(epoch, _)| *epoch > wanted)?;
        let found = self.epochs.iter().rfind(|(epoch, _)| *epoch <= wanted);
        Some(LeaderEpochEnd {
            epoch: found.map_or(wanted, |(epoch, _)| *epoch),
            end: Offset(*next_start),
        })
    }

    /// Returns the number of records that both logs have in common from their start.
    pub(super) fn common_records(&self, other: &Self) -> u64 {
        let shorter = self.end.min(other.end);
        let differing = self
            .epochs
            .iter()
            .zip(&other.epochs)
            .find(|(own, others)| own != others);
        let fork = match differing {
            Some(((_, own), (_, others))) => Some((*own).min(*others)),
            // One log has more epochs. They differ where its next epoch starts.
            None if self.epochs.len() < other.epochs.len() => {
                other.epochs.get(self.epochs.len()).map(|(_, start)| *start)
            }
            None => self.epochs.get(other.epochs.len()).map(|(_, start)| *start),
        };

        fork.map_or(shorter, |fork| shorter.min(fork))
    }

    pub(super) fn truncated(&self, end: u64) -> Self {
        let end = self.end.min(end);
        Self {
            epochs: self
                .epochs
                .iter()
                .filter(|(_, start)| *start < end)
                .copied()
                .collect(),
            end,
        }
    }

    /// Copies the leader's log. Allocates memory only if the epochs differ.
    pub(super) fn copy_from(&mut self, leader: &Self) {
        if self.epochs != leader.epochs {
            self.epochs.clone_from(&leader.epochs);
        }
        self.end = leader.end;
    }

    /// Copies the first `end` records of another log. Allocates memory only if the epochs differ.
    pub(super) fn copy_prefix(&mut self, other: &Self, end: u64) {
        self.copy_from(other);
        self.end = self.end.min(end);
        self.epochs.retain(|(_, start)| *start < self.end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(text: &str) -> Log {
        let mut log = Log::default();
        for word in text.split_whitespace() {
            let (epoch, records) = word.split_once('x').unwrap();
            log.begin_epoch(LeaderEpoch(epoch.parse().unwrap()));
            log.append(records.parse().unwrap());
        }
        log
    }

    #[test]
    fn common_records_end_where_the_epochs_of_two_logs_differ() {
        for (one, other, common) in [
            ("0x5", "0x5", 5),
            ("0x5", "0x3", 3),
            ("0x5", "0x3 1x9", 3),
            ("0x3 2x4", "0x3 1x9", 3),
            ("0x3 1x4", "0x3 1x9", 7),
            ("0x5", "0x5 1x0 2x3", 5),
            ("", "0x5", 0),
        ] {
            assert_eq!(
                log(one).common_records(&log(other)),
                common,
                "{one} and {other}"
            );
            assert_eq!(
                log(other).common_records(&log(one)),
                common,
                "{other} and {one}"
            );
        }
    }

    #[test]
    fn record_belongs_to_the_epoch_that_wrote_it() {
        let log = log("0x3 2x4");
        assert_eq!(
            (log.epoch_at(2), log.epoch_at(3)),
            (Some(LeaderEpoch(0)), Some(LeaderEpoch(2)))
        );
        assert_eq!(log.epoch_at(7), None);
        assert_eq!(log.truncated(2).epoch_at(2), None);
        assert_eq!(
            [0, 1, 2].map(|epoch| log.epoch_end(LeaderEpoch(epoch))),
            [Some(3), None, Some(7)]
        );
    }

    #[test]
    fn epoch_ends_where_the_next_one_with_records_begins() {
        let ends =
            [0, 1, 2, 3, 4].map(|epoch| log("1x3 3x4 4x0").end_offset_for(LeaderEpoch(epoch)));
        assert_eq!(ends, [Some(0), Some(3), Some(3), Some(7), None]);
        assert_eq!(log("").end_offset_for(LeaderEpoch(0)), None);
    }

    #[test]
    fn epoch_starts_are_limited_to_the_range() {
        let log = log("0x3 2x4");
        let runs = |from, to| {
            log.epoch_starts(from, to)
                .map(|(at, LeaderEpoch(epoch))| (at, epoch))
                .collect::<Vec<_>>()
        };
        assert_eq!(runs(0, 7), [(0, 0), (3, 2)]);
        assert_eq!(runs(1, 3), [(1, 0)]);
        assert_eq!(runs(2, 4), [(2, 0), (3, 2)]);
        assert_eq!(runs(5, 99), [(5, 2)]);
        for (from, to) in [(7, 9), (5, 3), (3, 3)] {
            assert_eq!(runs(from, to), [], "{from} to {to}");
        }
    }
}
