//! The gaps of an open store: ranges of audit records that it no longer keeps. A single write adds
//! a gap, and its records are deleted afterwards, so a crash leaves either no gap or a whole one.

use std::ops::RangeInclusive;

use sled::{Batch, Tree};

use super::{AuditError, EngineError, History, HistoryError, layout, read};
use crate::audit::query::Records as _;
use tanist_model::audit::gap::AuditGap;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::RecordIndex;

/// One sweep deletes at most this many records from gaps, because other requests wait while it
/// runs.
const SWEPT_RECORDS_MAX: usize = 500;

impl History {
    pub(in super::super) fn head_at(
        &self,
        index: RecordIndex,
    ) -> Result<Option<ChainHead>, HistoryError> {
        let ends = self.gaps.iter().map(|gap| gap.end);
        let mut known = ends.chain([ChainHead::GENESIS, self.head]);
        match known.find(|head| head.index == index) {
            Some(head) => Ok(Some(head)),
            None => Ok(self.get(index)?.map(|link| link.head())),
        }
    }

    pub(in super::super) fn add_gap(&mut self, gap: AuditGap) -> Result<ChainHead, HistoryError> {
        let passes_head = gap.end.index > self.head.index;
        let fits = gap.records() > 0
            && self.head_at(gap.after.index)? == Some(gap.after)
            && (passes_head || self.head_at(gap.end.index)? == Some(gap.end));
        if !fits {
            let at = gap.end.index;
            return Err(HistoryError::Refused(AuditError::Conflict { at }));
        }

        let gaps = gap.added_to(&self.gaps);
        let value =
            serde_json::to_vec(&gaps).map_err(|error| EngineError::Damaged(error.to_string()))?;
        self.engine
            .with("add a gap", |tree| tree.insert(layout::GAPS_KEY, value))?;

        self.gaps = gaps;
        if passes_head {
            self.head = gap.end;
        }
        self.sync()
    }

    pub(in super::super) fn sweep(&self) -> Result<usize, HistoryError> {
        let mut swept = 0;
        for gap in &self.gaps {
            while swept < SWEPT_RECORDS_MAX
                && self.engine.with("delete", |tree| delete_first(tree, gap))?
            {
                swept += 1;
            }
        }

        if swept > 0 {
            self.engine.sync()?;
        }
        Ok(swept)
    }
}

/// Deletes the first record that is left in a gap. Returns whether there was one.
fn delete_first(tree: &Tree, gap: &AuditGap) -> sled::Result<bool> {
    let pieces =
        |first, last| tree.range(layout::piece_key(first, 0)..=layout::piece_key(last, u32::MAX));
    let first = pieces(gap.after.next_index(), gap.end.index)
        .next()
        .transpose()?;
    let Some((index, _)) = first.and_then(|(key, _)| layout::read_piece_key(&key)) else {
        return Ok(false);
    };

    let mut batch = Batch::default();
    if let Some(Ok((_, prefixes))) = read(tree, index)? {
        for prefix in prefixes {
            batch.remove(layout::entry_key(&prefix, index));
        }
    }
    for pair in pieces(index, index) {
        batch.remove(pair?.0);
    }

    tree.apply_batch(batch)?;
    Ok(true)
}

/// Returns `None` if the list is damaged.
pub(super) fn read_gaps(tree: &Tree) -> sled::Result<Option<Vec<AuditGap>>> {
    let Some(value) = tree.get(layout::GAPS_KEY)? else {
        return Ok(Some(Vec::new()));
    };
    let gaps = serde_json::from_slice::<Vec<AuditGap>>(&value).ok();
    Ok(gaps.filter(|gaps| gaps.iter().all(|gap| gap.records() > 0)))
}

pub(super) fn gap_at(gaps: &[AuditGap], index: RecordIndex) -> Option<&AuditGap> {
    gaps.iter().find(|gap| gap.contains(index))
}

/// Returns the indexes from `from` to `to` that are in no gap. Some ranges may be empty.
pub(super) fn stored_ranges(
    gaps: &[AuditGap],
    mut from: RecordIndex,
    to: RecordIndex,
) -> Vec<RangeInclusive<u64>> {
    let mut ranges = Vec::new();
    for gap in gaps {
        ranges.push(from.0..=to.min(gap.after.index).0);
        from = from.max(gap.end.next_index());
    }
    ranges.push(from.0..=to.0);
    ranges
}
