//! Reads and writes the rows of redb's tables, each with a checksum.

use std::path::Path;

use bytes::Bytes;
use prost::Message;
use redb::{ReadableTable, Table};

use super::checksum::{append_checksum, verify_checksum};
use super::error::StoreError;
use super::{CUT, HARD_STATE, SNAPSHOT};
use tanist_consensus::wire::{self, EntryKind};
use tanist_consensus::{
    HardState, LogEntry, LogPosition, Persist, SnapshotWrite, snapshot_to_wire,
};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

type StateTable<'a> = Table<'a, &'static str, &'static [u8]>;
type LogTable<'a> = Table<'a, u64, &'static [u8]>;

pub(super) fn write_persist(
    dir: &Path,
    log: &mut LogTable<'_>,
    state: &mut StateTable<'_>,
    persist: &Persist,
) -> Result<(), StoreError> {
    let failed = |error: redb::StorageError| StoreError::redb(dir, "writing the log", error);
    if let Some(hard_state) = &persist.hard_state {
        put(
            dir,
            state,
            HARD_STATE,
            &stored_hard_state(hard_state).encode_to_vec(),
        )?;
    }

    if let Some(SnapshotWrite::Own(snapshot) | SnapshotWrite::Received(snapshot)) =
        &persist.snapshot
    {
        put(
            dir,
            state,
            SNAPSHOT,
            &snapshot_to_wire(snapshot.clone()).encode_to_vec(),
        )?;
    }

    if let Some(SnapshotWrite::Received(snapshot)) = &persist.snapshot {
        log.retain(|_, _| false).map_err(failed)?;
        let compacted_to = LogPosition {
            index: snapshot.index,
            term: snapshot.term,
        };
        put(
            dir,
            state,
            CUT,
            &stored_position(compacted_to).encode_to_vec(),
        )?;
    }

    if let Some(first) = persist.entries.first() {
        log.retain_in(first.index.0.., |_, _| false)
            .map_err(failed)?;
        for entry in &persist.entries {
            put_entry(dir, log, entry)?;
        }
    }

    if let Some(cut) = persist.compact_up_to {
        // If the entry at `cut` is missing, the log has already been compacted that far.
        let last_removed = match log.get(cut.0).map_err(failed)? {
            Some(value) => read_entry(dir, cut.0, value.value())?,
            None => return Ok(()),
        };
        log.retain_in(..=cut.0, |_, _| false).map_err(failed)?;
        let compacted_to = LogPosition {
            index: cut,
            term: last_removed.term,
        };

        put(
            dir,
            state,
            CUT,
            &stored_position(compacted_to).encode_to_vec(),
        )?;
    }

    Ok(())
}

pub(super) fn put(
    dir: &Path,
    rows: &mut StateTable<'_>,
    key: &str,
    bytes: &[u8],
) -> Result<(), StoreError> {
    let stored = append_checksum(key.as_bytes(), bytes);
    let result = rows.insert(key, stored.as_slice());
    result
        .map(|_previous| ())
        .map_err(|error| StoreError::redb(dir, "writing a value", error))
}

/// Returns the value of a key after checking its checksum.
pub(super) fn get(
    dir: &Path,
    rows: &impl ReadableTable<&'static str, &'static [u8]>,
    key: &str,
) -> Result<Option<Bytes>, StoreError> {
    let row = rows
        .get(key)
        .map_err(|error| StoreError::redb(dir, "reading a value", error))?;
    let Some(row) = row else { return Ok(None) };
    match verify_checksum(key.as_bytes(), row.value()) {
        Some(bytes) => Ok(Some(Bytes::copy_from_slice(bytes))),
        None => Err(StoreError::damaged(
            dir,
            format!("value {key:?} has a wrong checksum"),
        )),
    }
}

pub(super) fn read_state<M: Message + Default>(
    dir: &Path,
    rows: &impl ReadableTable<&'static str, &'static [u8]>,
    key: &str,
) -> Result<M, StoreError> {
    let bytes = get(dir, rows, key)?
        .ok_or_else(|| StoreError::damaged(dir, format!("value {key:?} is missing")))?;
    M::decode(bytes).map_err(|error| {
        StoreError::damaged(dir, format!("value {key:?} cannot be decoded: {error}"))
    })
}

pub(super) fn put_entry(
    dir: &Path,
    log: &mut LogTable<'_>,
    entry: &LogEntry,
) -> Result<(), StoreError> {
    let stored = wire::LogEntry {
        kind: i32::from(entry.kind),
        term: entry.term.0,
        index: entry.index.0,
        data: entry.bytes.clone(),
    };
    let checked = append_checksum(&entry.index.0.to_be_bytes(), &stored.encode_to_vec());
    let result = log.insert(entry.index.0, checked.as_slice());
    result
        .map(|_previous| ())
        .map_err(|error| StoreError::redb(dir, "writing an entry", error))
}

pub(super) fn read_entry(dir: &Path, index: u64, row: &[u8]) -> Result<LogEntry, StoreError> {
    let damaged = |problem| StoreError::damaged(dir, format!("Raft log entry {index} {problem}"));
    let bytes = verify_checksum(&index.to_be_bytes(), row)
        .ok_or_else(|| damaged("has a wrong checksum"))?;
    let stored = wire::LogEntry::decode(bytes).map_err(|_error| damaged("cannot be decoded"))?;
    let kind = EntryKind::try_from(stored.kind).map_err(|_error| damaged("has an unknown kind"))?;
    if stored.index != index || kind == EntryKind::Unspecified {
        return Err(damaged("has a wrong index or kind"));
    }

    Ok(LogEntry {
        index: RaftIndex(index),
        term: Term(stored.term),
        kind,
        bytes: stored.data,
    })
}

pub(super) fn stored_hard_state(state: &HardState) -> wire::StoredHardState {
    wire::StoredHardState {
        term: state.term.0,
        vote: state.vote.map_or(0, |node| node.0),
        commit: state.commit.0,
    }
}

pub(super) fn hard_state(stored: &wire::StoredHardState) -> HardState {
    HardState {
        term: Term(stored.term),
        vote: (stored.vote != 0).then_some(NodeId(stored.vote)),
        commit: RaftIndex(stored.commit),
    }
}

pub(super) fn stored_position(position: LogPosition) -> wire::StoredPosition {
    wire::StoredPosition {
        index: position.index.0,
        term: position.term.0,
    }
}

pub(super) fn position(stored: &wire::StoredPosition) -> LogPosition {
    LogPosition {
        index: RaftIndex(stored.index),
        term: Term(stored.term),
    }
}
