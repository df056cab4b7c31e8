//! Proposes gaps of the audit log, and applies those that the trio leader has recorded.
//!
//! A node never leaves out records by itself. The trio leader records a gap once all nodes propose
//! it.

use std::time::Duration;

use super::History;
use tanist_model::audit::gap::{AuditGap, AuditGapReason};
use tanist_model::audit::record::decode_record;
use tanist_model::basics::chain::ChainHead;
use tanist_platform::clock;
use tanist_store::audit::{AuditError, AuditQuery, PageLimit};

/// Expired records are deleted at most this often, because each deletion itself adds an audit
/// record.
const DELETION_INTERVAL: Duration = Duration::from_hours(24);

/// One round checks at most this many records for expiry, because new records cannot be stored
/// meanwhile.
const CHECKED_RECORDS_MAX: usize = 500;

impl History {
    /// Applies the gaps that the trio leader has recorded to this node's store, and deletes a batch
    /// of the records in them. A gap of lost records is applied only once the store has reached it.
    pub(super) async fn apply_gaps(&mut self) -> Result<(), AuditError> {
        let stored = self.store.gaps().await?;
        // Read the head again, because a write that timed out may have succeeded since.
        self.head = self.store.head().await?;

        for gap in self.recorded_gaps.clone() {
            let is_lost = gap.reason == AuditGapReason::Lost;
            if stored.iter().any(|other| other.covers(&gap))
                || (is_lost && !gap.contains(self.head.next_index()))
            {
                continue;
            }

            if is_lost && self.head != gap.after {
                // The store ends inside a range that was recorded as lost, so somebody has put an
                // old folder back. Quarantine it, because its records may be the only copy.
                self.quarantine("it does not end where a recorded gap begins")
                    .await;
                return Ok(());
            }

            match self.store.add_gap(gap).await {
                Ok(head) => self.head = head,
                Err(AuditError::Conflict { .. }) => {
                    self.quarantine("its records do not fit a recorded gap")
                        .await;
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
            self.expired = None;
            tracing::info!(%gap, "the audit log goes on after a gap");
        }

        // Delete a batch of the records in gaps. This call also notices a full disk while there is
        // nothing to store.
        self.store.sweep().await?;
        Ok(())
    }

    /// Returns the gap that this node proposes: the range of records that it lacks, or else the
    /// range that has expired.
    pub(super) async fn proposed_gap(&mut self) -> Result<Option<AuditGap>, AuditError> {
        // Raft delivers records in order, so it will not deliver those up to `end` again. Only
        // another node can still supply them.
        let end = self
            .pending_records
            .front()
            .map_or(self.delivered_head, |(before, _)| *before);
        if end.index > self.head.index {
            return Ok(Some(AuditGap {
                after: self.head,
                end,
                reason: AuditGapReason::Lost,
            }));
        }

        Ok(self.last_expired().await?.map(|end| AuditGap {
            after: ChainHead::GENESIS,
            end,
            reason: AuditGapReason::Expired,
        }))
    }

    /// Returns the record up to which all have expired. `None` if no deletion is due, or if the
    /// search goes on in the next round.
    ///
    /// This reads every record instead of the index of times. Otherwise, one record from a trio
    /// leader with a wrong clock would delete all records before it.
    async fn last_expired(&mut self) -> Result<Option<ChainHead>, AuditError> {
        if self.retention.is_zero() {
            return Ok(None);
        }

        for _ in 0..CHECKED_RECORDS_MAX {
            let (after, age_min) = match self.expired {
                Some(head) => (head, self.retention),
                None => (ChainHead::GENESIS, self.retention + DELETION_INTERVAL),
            };
            let limit = PageLimit {
                records_max: 1,
                ..PageLimit::MAX
            };
            let page = self
                .store
                .find(AuditQuery::range(after.next_index(), limit))
                .await?;

            match page.links.first() {
                Some(link) if is_older(&link.bytes, age_min) => self.expired = Some(link.head()),
                _ => return Ok(self.expired),
            }
        }
        Ok(None)
    }
}

fn is_older(record: &[u8], age: Duration) -> bool {
    decode_record(record).is_ok_and(|record| {
        Duration::from_millis(clock::wall_ms().saturating_sub(record.wall_ms)) > age
    })
}
