//! The Raft store: the log, hard state, snapshot and identity of one node, and a few notes of other
//! modules, in one redb file.
//!
//! Each [`Persist`] is written in one transaction, and writing it twice has no further effect. Lost
//! data is always detected: every value has a checksum, redb checks each page, and
//! [`write_counter`] counts the writes. After any doubt the store reports an error, because a node
//! that has forgotten a vote must not vote again.

mod checksum;
pub mod error;
mod prepare;
mod rows;
mod write_counter;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use redb::{
    Database, Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition,
    WriteTransaction,
};

pub use self::error::StoreError;
use self::rows::{get, put, read_entry, read_state};
use self::write_counter::WriteCounter;
use tanist_consensus::{LogEntry, LogPosition, Persist, RecoveredState, snapshot_from_wire, wire};
use tanist_model::basics::ids::{ClusterId, NodeId, RaftIndex};

const FORMAT_VERSION: u32 = 1;
const DATABASE_FILE: &str = "raft.redb";
const WRITE_COUNTER_FILE: &str = "raft.writes";

const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
const STATE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("state");
const NOTES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("notes");

const IDENTITY: &str = "identity";
const HARD_STATE: &str = "hard_state";
const SNAPSHOT: &str = "snapshot";
const CUT: &str = "cut";
const WRITES: &str = "writes";

/// The node and the Kafka cluster for which a store was prepared. No other node may open it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreOwner {
    pub cluster: ClusterId,
    pub node: NodeId,
}

/// The open redb file with a node's Raft state. Reads and writes block the calling thread.
#[derive(Debug)]
pub struct RaftStore {
    dir: PathBuf,
    database: Database,
    write_counter: WriteCounter,
    store_id: [u8; 16],
    writes: u64,
    failed: bool,
}

impl RaftStore {
    /// Prepares a new or empty directory. `store_id` is a random ID that identifies it.
    ///
    /// If the directory is not empty, returns [`StoreError::NotEmpty`] and changes nothing.
    pub fn init(
        dir: &Path,
        owner: &StoreOwner,
        store_id: [u8; 16],
        first: &RecoveredState,
    ) -> Result<(), StoreError> {
        prepare::init(dir, owner, store_id, first)
    }

    /// Opens a directory that [`Self::init`] has prepared, and checks all data in it.
    pub fn open(dir: &Path, owner: &StoreOwner) -> Result<Self, StoreError> {
        let path = dir.join(DATABASE_FILE);
        if !path.exists() {
            return Err(match prepare::refuse_unless_empty(dir) {
                Ok(()) => StoreError::NotInitialised {
                    dir: dir.to_owned(),
                },
                Err(_not_empty) => StoreError::damaged(dir, "the database file is missing"),
            });
        }

        let database = prepare::open_database(dir, |builder| builder.open(&path))?;
        let (store_id, writes) = read_identity(dir, &database, owner)?;
        let (write_counter, promised) = prepare::open_write_counter(dir, store_id, writes)?;
        if writes < promised {
            return Err(StoreError::LostWrites {
                dir: dir.to_owned(),
                found: writes,
                promised,
            });
        }

        let store = Self {
            dir: dir.to_owned(),
            database,
            write_counter,
            store_id,
            writes,
            failed: false,
        };
        store.check_every_entry()?;

        // After a crash between a write and its counter update, the counter may be one too low.
        store.write_counter.store(writes)?;
        Ok(store)
    }

    /// Returns the random ID of the data directory. The node's Raft ID depends on it.
    pub fn store_id(&self) -> [u8; 16] {
        self.store_id
    }

    /// Reads the state from which this node's Raft peer starts. It has all log entries after the
    /// snapshot. Earlier entries are included as long as the total stays within `bytes_max`. The
    /// peer checks whether the state is consistent.
    pub fn recover(&self, bytes_max: u64) -> Result<RecoveredState, StoreError> {
        let failed = |error: redb::Error| StoreError::redb(&self.dir, "reading the log", error);
        let transaction = self.database.begin_read().map_err(|e| failed(e.into()))?;
        let state = transaction
            .open_table(STATE)
            .map_err(|e| failed(e.into()))?;
        let hard_state = rows::hard_state(&read_state(&self.dir, &state, HARD_STATE)?);
        let snapshot =
            snapshot_from_wire(read_state::<wire::Snapshot>(&self.dir, &state, SNAPSHOT)?);
        let mut compacted_to = rows::position(&read_state(&self.dir, &state, CUT)?);
        let log = transaction.open_table(LOG).map_err(|e| failed(e.into()))?;
        let mut entries = Vec::new();
        let mut bytes = 0_u64;

        for row in log.iter().map_err(|e| failed(e.into()))?.rev() {
            let (index, value) = row.map_err(|e| failed(e.into()))?;
            let entry = read_entry(&self.dir, index.value(), value.value())?;
            bytes = bytes.saturating_add(u64::try_from(entry.bytes.len()).unwrap_or(u64::MAX));
            if entry.index <= snapshot.index && bytes > bytes_max {
                compacted_to = LogPosition {
                    index: entry.index,
                    term: entry.term,
                };
                break;
            }
            entries.push(entry);
        }

        entries.reverse();
        Ok(RecoveredState {
            hard_state,
            snapshot,
            compacted_to,
            entries,
        })
    }

    /// Writes one [`Persist`] in a transaction and syncs it, if it asks for that.
    ///
    /// After an error the store cannot be used any more. Open it again and repeat the write.
    pub fn persist(&mut self, persist: &Persist) -> Result<(), StoreError> {
        self.write(|store| store.try_persist(persist))
    }

    /// Runs `write`, unless an earlier write has failed.
    fn write(
        &mut self,
        write: impl FnOnce(&mut Self) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.failed {
            return Err(StoreError::Stopped);
        }
        write(self).inspect_err(|_| self.failed = true)
    }

    fn try_persist(&mut self, persist: &Persist) -> Result<(), StoreError> {
        let durability = if persist.must_sync {
            Durability::Immediate
        } else {
            Durability::None
        };
        let transaction = self.begin("writing the log", durability)?;
        let writes = self.writes.saturating_add(u64::from(persist.must_sync));
        {
            let failed = |error: redb::Error| StoreError::redb(&self.dir, "writing the log", error);
            let mut log = transaction.open_table(LOG).map_err(|e| failed(e.into()))?;
            let mut state = transaction
                .open_table(STATE)
                .map_err(|e| failed(e.into()))?;
            rows::write_persist(&self.dir, &mut log, &mut state, persist)?;
            put(&self.dir, &mut state, WRITES, &writes.to_be_bytes())?;
        }

        transaction
            .commit()
            .map_err(|error| StoreError::redb(&self.dir, "writing the log", error))?;
        if persist.must_sync {
            self.write_counter.store(writes)?;
        }

        self.writes = writes;
        Ok(())
    }

    /// Returns entries of this range. Stops after `bytes_max`, but returns at least one if there is
    /// any.
    pub fn entries(
        &self,
        range: RangeInclusive<RaftIndex>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StoreError> {
        let failed = |error: redb::Error| StoreError::redb(&self.dir, "reading the log", error);
        let transaction = self.database.begin_read().map_err(|e| failed(e.into()))?;
        let log = transaction.open_table(LOG).map_err(|e| failed(e.into()))?;
        let mut entries = Vec::new();
        let mut bytes = 0_usize;
        for row in log
            .range(range.start().0..=range.end().0)
            .map_err(|e| failed(e.into()))?
        {
            let (index, value) = row.map_err(|e| failed(e.into()))?;
            let entry = read_entry(&self.dir, index.value(), value.value())?;
            bytes = bytes.saturating_add(entry.bytes.len());
            entries.push(entry);
            if bytes >= bytes_max {
                break;
            }
        }

        Ok(entries)
    }

    /// Reads the value that another module has stored under this name, or `None` if there is none.
    pub fn note(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let failed = |error: redb::Error| StoreError::redb(&self.dir, "reading a note", error);
        let transaction = self.database.begin_read().map_err(|e| failed(e.into()))?;
        let notes = transaction
            .open_table(NOTES)
            .map_err(|e| failed(e.into()))?;
        get(&self.dir, &notes, name)
    }

    /// Stores a note and syncs it. After an error the store cannot be used any more.
    pub fn put_note(&mut self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        self.write(|store| store.try_put_note(name, bytes))
    }

    fn try_put_note(&mut self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let failed = |error: redb::Error| StoreError::redb(&self.dir, "writing a note", error);
        let transaction = self.begin("writing a note", Durability::Immediate)?;
        {
            let mut notes = transaction
                .open_table(NOTES)
                .map_err(|e| failed(e.into()))?;
            put(&self.dir, &mut notes, name, bytes)?;
        }
        transaction.commit().map_err(|e| failed(e.into()))
    }

    fn begin(
        &self,
        doing: &'static str,
        durability: Durability,
    ) -> Result<WriteTransaction, StoreError> {
        let failed = |error: redb::Error| StoreError::redb(&self.dir, doing, error);
        let mut transaction = self.database.begin_write().map_err(|e| failed(e.into()))?;
        transaction
            .set_durability(durability)
            .map_err(|e| failed(e.into()))?;
        Ok(transaction)
    }

    fn check_every_entry(&self) -> Result<(), StoreError> {
        let failed = |error: redb::Error| StoreError::redb(&self.dir, "checking the log", error);
        let transaction = self.database.begin_read().map_err(|e| failed(e.into()))?;
        let log = transaction.open_table(LOG).map_err(|e| failed(e.into()))?;
        let mut previous = None;
        for row in log.iter().map_err(|e| failed(e.into()))? {
            let (index, value) = row.map_err(|e| failed(e.into()))?;
            let entry = read_entry(&self.dir, index.value(), value.value())?;
            if previous
                .is_some_and(|previous: RaftIndex| previous.0.checked_add(1) != Some(entry.index.0))
            {
                return Err(StoreError::damaged(
                    &self.dir,
                    format!("an entry is missing before entry {}", entry.index),
                ));
            }
            previous = Some(entry.index);
        }

        Ok(())
    }
}

/// Returns the store ID and the number of writes, if the directory belongs to `owner`.
fn read_identity(
    dir: &Path,
    database: &Database,
    owner: &StoreOwner,
) -> Result<([u8; 16], u64), StoreError> {
    let failed = |error: redb::Error| StoreError::redb(dir, "reading the identity", error);
    let transaction = database.begin_read().map_err(|e| failed(e.into()))?;
    let state = transaction
        .open_table(STATE)
        .map_err(|e| failed(e.into()))?;
    let identity: wire::StoredIdentity = read_state(dir, &state, IDENTITY)?;
    if identity.format_version != FORMAT_VERSION {
        let found = identity.format_version;
        let wanted = FORMAT_VERSION;
        return Err(StoreError::OtherVersion {
            dir: dir.to_owned(),
            found,
            wanted,
        });
    }

    if identity.kafka_cluster_id != owner.cluster.0 {
        let found = ClusterId(identity.kafka_cluster_id);
        let wanted = owner.cluster.clone();
        return Err(StoreError::OtherCluster {
            dir: dir.to_owned(),
            found,
            wanted,
        });
    }

    if identity.node_id != owner.node.0 {
        let found = NodeId(identity.node_id);
        let wanted = owner.node;
        return Err(StoreError::OtherNode {
            dir: dir.to_owned(),
            found,
            wanted,
        });
    }

    let store_id = identity.store_id.as_ref().try_into();
    let store_id = store_id
        .map_err(|_length| StoreError::damaged(dir, "the store ID has an invalid length"))?;
    let writes = get(dir, &state, WRITES)?
        .and_then(|bytes| bytes.as_ref().try_into().ok())
        .map(u64::from_be_bytes);
    let writes =
        writes.ok_or_else(|| StoreError::damaged(dir, "the number of writes is missing"))?;
    Ok((store_id, writes))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use tanist_consensus::Members;

    #[test]
    fn directory_with_another_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let owner = StoreOwner {
            cluster: ClusterId("calm".to_owned()),
            node: NodeId(1),
        };
        let first = RecoveredState::bootstrap(Members::voters([NodeId(1)]));
        RaftStore::init(dir.path(), &owner, [7; 16], &first).unwrap();
        let database = Database::open(dir.path().join(DATABASE_FILE)).unwrap();
        let transaction = database.begin_write().unwrap();

        {
            let mut state = transaction.open_table(STATE).unwrap();
            let identity: wire::StoredIdentity = read_state(dir.path(), &state, IDENTITY).unwrap();
            let newer = wire::StoredIdentity {
                format_version: FORMAT_VERSION + 1,
                ..identity
            };
            put(dir.path(), &mut state, IDENTITY, &newer.encode_to_vec()).unwrap();
        }

        transaction.commit().unwrap();
        drop(database);
        let error = RaftStore::open(dir.path(), &owner).unwrap_err();
        assert!(
            matches!(
                error,
                StoreError::OtherVersion {
                    found: 2,
                    wanted: 1,
                    ..
                }
            ),
            "{error}"
        );

        assert!(
            error
                .to_string()
                .ends_with("has format 2, but this version reads 1: run the version that wrote it")
        );
    }
}
