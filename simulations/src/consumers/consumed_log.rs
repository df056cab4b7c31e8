//! Tracks which records of one partition a consumer has read, and which were acknowledged to
//! producers. Finds out which of them are lost.

use std::collections::BTreeMap;

use crate::kafka::protocol::FetchedRecords;
use tanist_model::basics::ids::{LeaderEpoch, Offset};

/// A lost record. Epoch and offset identify it, because only one leader writes in each epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordLoss {
    /// A record acknowledged with acks=all is missing: the consumer has read past its offset and
    /// found something else.
    Acknowledged { at: Offset, epoch: LeaderEpoch },
    /// A record that the consumer had already read is gone.
    Read { at: Offset, epoch: LeaderEpoch },
    /// The high watermark went back within an epoch, so committed records are lost.
    HighWatermarkWentBack {
        epoch: LeaderEpoch,
        was: Offset,
        is: Offset,
    },
}

#[derive(Debug, Default)]
pub(super) struct ConsumedLog {
    /// The first offset of each leader epoch in what was read.
    epoch_starts: Vec<(Offset, LeaderEpoch)>,
    /// The first offset that was not read yet.
    end: Offset,
    /// The newest acks=all record of each epoch, until the consumer has read past it.
    acknowledged: BTreeMap<LeaderEpoch, Offset>,
    high_watermark: Option<(LeaderEpoch, Offset)>,
}

impl ConsumedLog {
    /// Returns the offset of the next fetch. The consumer reads its last record again, to see
    /// whether that record is still there.
    pub(super) fn fetch_offset(&self) -> Offset {
        Offset(self.end.0.saturating_sub(1))
    }

    /// Notes that a record was acknowledged with acks=all.
    pub(super) fn acknowledged(&mut self, at: Offset, by: LeaderEpoch) {
        let newest = self.acknowledged.entry(by).or_insert(at);
        *newest = at.max(*newest);
    }

    /// Adds the records that the leader of epoch `by` returned from [`Self::fetch_offset`] on.
    /// Returns the records that turn out to be lost.
    pub(super) fn add_fetched(
        &mut self,
        by: LeaderEpoch,
        fetched: &FetchedRecords,
    ) -> Vec<RecordLoss> {
        let is = fetched.high_watermark;
        let before = self.high_watermark.replace((by, is));
        let went_back = before.filter(|(epoch, was)| *epoch == by && is < *was);
        let mut losses: Vec<RecordLoss> = went_back
            .map(|(by, was)| RecordLoss::HighWatermarkWentBack { epoch: by, was, is })
            .into_iter()
            .collect();
        losses.extend(self.append(fetched));
        losses.extend(self.check_acknowledged());
        losses
    }

    /// Handles a leader whose log ends before the last record that the consumer has read. Returns
    /// that record as lost, and starts to read from the beginning again.
    pub(super) fn truncate(&mut self) -> Option<RecordLoss> {
        let at = self.fetch_offset();
        let loss =
            epoch_at(&self.epoch_starts, self.end, at).map(|by| RecordLoss::Read { at, epoch: by });
        self.epoch_starts.clear();
        self.end = Offset(0);
        loss
    }

    fn append(&mut self, fetched: &FetchedRecords) -> Option<RecordLoss> {
        let (_, by) = fetched.epochs.first()?;
        if epoch_at(&self.epoch_starts, self.end, self.fetch_offset())
            .is_some_and(|given| given != *by)
        {
            return self.truncate();
        }
        let end = self.end;
        self.epoch_starts
            .extend(fetched.epochs.iter().filter(|(at, _)| end <= *at).copied());
        self.end = end.max(fetched.high_watermark);
        None
    }

    fn check_acknowledged(&mut self) -> Vec<RecordLoss> {
        let runs = &self.epoch_starts;
        let end = self.end;
        let mut losses = Vec::new();
        self.acknowledged.retain(|by, at| {
            let passed = *at < end;
            if passed && epoch_at(runs, end, *at) != Some(*by) {
                losses.push(RecordLoss::Acknowledged {
                    at: *at,
                    epoch: *by,
                });
            }
            !passed
        });

        losses
    }
}

fn epoch_at(runs: &[(Offset, LeaderEpoch)], end: Offset, at: Offset) -> Option<LeaderEpoch> {
    let begun = runs.iter().rev().find(|(start, _)| *start <= at)?;
    (at < end).then_some(begun.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `3: 0e0 2e1`: records up to offset 3, from 0 on of epoch 0, from 2 on of epoch 1.
    fn fetched(text: &str) -> FetchedRecords {
        let (end, runs) = text.split_once(':').unwrap();
        let run = |word: &str| {
            let (at, epoch) = word.split_once('e').unwrap();
            (
                Offset(at.parse().unwrap()),
                LeaderEpoch(epoch.parse().unwrap()),
            )
        };
        let epochs = runs.split_whitespace().map(run).collect();
        FetchedRecords {
            high_watermark: Offset(end.parse().unwrap()),
            epochs,
            records: Vec::new(),
        }
    }

    /// Adds responses, each with the epoch of its leader, and returns the lost records.
    fn lacks(log: &mut ConsumedLog, responses: &[(i32, &str)]) -> Vec<RecordLoss> {
        responses
            .iter()
            .flat_map(|(by, text)| log.add_fetched(LeaderEpoch(*by), &fetched(text)))
            .collect()
    }

    #[test]
    fn unchanged_log_has_no_losses() {
        let mut log = ConsumedLog::default();
        log.acknowledged(Offset(4), LeaderEpoch(0));
        assert_eq!(
            lacks(
                &mut log,
                &[(0, "0:"), (0, "3: 0e0"), (0, "3: 2e0"), (0, "6: 2e0")]
            ),
            []
        );

        assert_eq!(log.fetch_offset(), Offset(5));
        // A new leader may report an older high watermark at first.
        assert_eq!(
            lacks(&mut log, &[(1, "4:"), (1, "8: 5e0 7e1"), (1, "9: 7e1")]),
            []
        );
        log.acknowledged(Offset(8), LeaderEpoch(1));
        log.acknowledged(Offset(5), LeaderEpoch(0));
        assert_eq!(lacks(&mut log, &[(1, "9: 8e1")]), []);
    }

    #[test]
    fn record_that_was_read_and_then_replaced_counts_as_lost() {
        let mut log = ConsumedLog::default();
        let gone = RecordLoss::Read {
            at: Offset(5),
            epoch: LeaderEpoch(0),
        };
        assert_eq!(lacks(&mut log, &[(0, "6: 0e0"), (1, "9: 5e1")]), [gone]);
        assert_eq!(log.fetch_offset(), Offset(0), "reading starts again");
        assert_eq!(lacks(&mut log, &[(1, "9: 0e0 4e1")]), []);
        assert_eq!(
            log.truncate(),
            Some(RecordLoss::Read {
                at: Offset(8),
                epoch: LeaderEpoch(1)
            })
        );

        assert_eq!(log.truncate(), None);
    }

    #[test]
    fn acknowledged_record_is_lost_if_another_takes_its_offset() {
        let mut log = ConsumedLog::default();
        log.acknowledged(Offset(5), LeaderEpoch(0));
        log.acknowledged(Offset(3), LeaderEpoch(0));
        assert_eq!(lacks(&mut log, &[(0, "3: 0e0"), (1, "5: 2e0 4e1")]), []);
        let missing = RecordLoss::Acknowledged {
            at: Offset(5),
            epoch: LeaderEpoch(0),
        };
        assert_eq!(lacks(&mut log, &[(1, "6: 4e1"), (1, "7: 5e1")]), [missing]);
    }

    #[test]
    fn high_watermark_may_only_go_back_in_a_new_epoch() {
        let back = RecordLoss::HighWatermarkWentBack {
            epoch: LeaderEpoch(0),
            was: Offset(6),
            is: Offset(5),
        };
        assert_eq!(
            lacks(&mut ConsumedLog::default(), &[(0, "6: 0e0"), (0, "5:")]),
            [back]
        );

        assert_eq!(
            lacks(&mut ConsumedLog::default(), &[(0, "6: 0e0"), (1, "5:")]),
            []
        );
    }
}
