//! Finds the records that only the Raft log has when a node starts.
//!
//! After a start, Raft delivers only the entries after its snapshot. If the audit log ends before
//! that snapshot, for example because the disk was full, the records in between would seem lost.
//! But the Raft log still has their entries, so this module reads them from there.

use crate::driver::HistoryUpdate;
use tanist_consensus::wire::EntryKind;
use tanist_consensus::{LogEntry, SnapshotData};
use tanist_controller::event::CommittedRecord;
use tanist_controller::state::decode_state;
use tanist_model::audit::chunk::Assembler;
use tanist_model::audit::record::decode_record;
use tanist_model::basics::chain::ChainHead;
use tanist_store::redb_log::RaftStore;

/// Returns the updates that bring the audit log from its `checkpoint` to Raft's `snapshot`.
pub(crate) fn updates_before_snapshot(
    store: &RaftStore,
    snapshot: &SnapshotData,
    checkpoint: ChainHead,
) -> anyhow::Result<Vec<HistoryUpdate>> {
    // Ignore a snapshot that cannot be decoded. A new trio has no state yet, and the controller
    // reports a damaged one.
    let Ok(state) = decode_state(&snapshot.state) else {
        return Ok(Vec::new());
    };
    if state.head.index <= checkpoint.index {
        return Ok(Vec::new());
    }

    let mut entries = store.recover(u64::MAX)?.entries;
    entries.retain(|entry| entry.index <= snapshot.index);
    let Some(records) = records_between(checkpoint, state.head, &entries) else {
        return Ok(Vec::new());
    };

    let mut updates = vec![HistoryUpdate::FetchUpTo(checkpoint)];
    updates.extend(records.into_iter().map(Box::new).map(HistoryUpdate::Record));
    Ok(updates)
}

/// Returns the last records of `entries`, if their hashes lead from `after` to `last`.
fn records_between(
    after: ChainHead,
    last: ChainHead,
    entries: &[LogEntry],
) -> Option<Vec<CommittedRecord>> {
    let mut assembler = Assembler::default();
    let mut complete = Vec::new();
    for entry in entries {
        // Skip empty entries and the chunks of an unfinished record, as the replicated state does.
        if entry.kind == EntryKind::Record
            && let Ok(Some(bytes)) = assembler.push_entry(&entry.bytes)
        {
            complete.push((entry.index, bytes));
        }
    }

    let wanted = usize::try_from(last.index.0.checked_sub(after.index.0)?).ok()?;
    let older = complete.len().checked_sub(wanted)?;
    let mut head = after;
    let mut records = Vec::new();
    for (raft_index, bytes) in complete.into_iter().skip(older) {
        head = head.extend(&bytes);
        let record = decode_record(&bytes).ok()?;
        records.push(CommittedRecord {
            raft_index,
            head,
            bytes,
            record,
        });
    }

    (head == last).then_some(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::canonical_json::to_canonical_bytes;
    use tanist_model::basics::ids::{RaftIndex, Term};
    use tanist_model::fixture::history;

    #[test]
    fn entries_count_only_if_they_complete_the_chain() {
        let mut heads = vec![ChainHead::GENESIS];
        let mut entries = Vec::new();
        for (index, record) in history().into_iter().take(5) {
            let bytes = to_canonical_bytes(&record).unwrap();
            heads.push(heads.last().unwrap().extend(&bytes));
            entries.push(LogEntry {
                index: RaftIndex(index.0),
                term: Term(1),
                kind: EntryKind::Record,
                bytes: bytes.into(),
            });
        }

        let records = records_between(heads[2], heads[5], &entries).unwrap();
        let found: Vec<ChainHead> = records.iter().map(|record| record.head).collect();
        assert_eq!(found, heads[3..]);
        assert!(records_between(heads[2], heads[5], &entries[3..]).is_none());
        assert!(records_between(heads[2], heads[5], &entries[..4]).is_none());
    }
}
