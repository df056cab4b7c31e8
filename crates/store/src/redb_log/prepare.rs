//! Prepares a data directory and opens its database.

use std::fs::{self, File};
use std::path::Path;

use bytes::Bytes;
use prost::Message as _;
use redb::Database;

use super::error::StoreError;
use super::rows::{self, put, put_entry};
use super::write_counter::WriteCounter;
use super::{
    CUT, DATABASE_FILE, FORMAT_VERSION, HARD_STATE, IDENTITY, LOG, NOTES, SNAPSHOT, STATE,
    StoreOwner, WRITE_COUNTER_FILE, WRITES,
};
use tanist_consensus::{RecoveredState, snapshot_to_wire, wire};

/// New files get this extension and are renamed at the end, so that an interrupted preparation does
/// not look like a store.
const UNFINISHED: &str = "unfinished";

/// The number of writes in a prepared directory that was never used.
const INITIAL_WRITES: u64 = 1;

/// The size of redb's cache. A small one is enough, because the Raft peer keeps almost everything
/// in memory.
const CACHE_BYTES: usize = 8 << 20;

pub(super) fn init(
    dir: &Path,
    owner: &StoreOwner,
    store_id: [u8; 16],
    first: &RecoveredState,
) -> Result<(), StoreError> {
    let failed = |source| StoreError::io("preparing the data directory", source);
    fs::create_dir_all(dir).map_err(failed)?;
    refuse_unless_empty(dir)?;
    let unfinished = |name: &str| dir.join(name).with_added_extension(UNFINISHED);
    let database = open_database(dir, |builder| builder.create(unfinished(DATABASE_FILE)))?;
    write_first(dir, &database, owner, store_id, first)?;
    drop(database);
    WriteCounter::create(&unfinished(WRITE_COUNTER_FILE), store_id, INITIAL_WRITES)?;

    // Rename the database first. If a crash then leaves the write counter file missing, the
    // database's count of writes shows that it was never used, and the file can safely be created.
    for name in [DATABASE_FILE, WRITE_COUNTER_FILE] {
        fs::rename(unfinished(name), dir.join(name)).map_err(failed)?;
    }

    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(failed)
}

/// Opens the write counter file. Creates it if a crash during the preparation has prevented that.
pub(super) fn open_write_counter(
    dir: &Path,
    store_id: [u8; 16],
    writes: u64,
) -> Result<(WriteCounter, u64), StoreError> {
    let path = dir.join(WRITE_COUNTER_FILE);
    if writes == INITIAL_WRITES && !path.exists() {
        WriteCounter::create(&path, store_id, INITIAL_WRITES)?;
    }
    WriteCounter::open(&path, dir, store_id)
}

pub(super) fn open_database(
    dir: &Path,
    open: impl FnOnce(&mut redb::Builder) -> Result<Database, redb::DatabaseError>,
) -> Result<Database, StoreError> {
    let mut builder = Database::builder();
    // Without this check, redb may panic on a damaged file.
    builder
        .set_cache_size(CACHE_BYTES)
        .set_check_integrity_on_open(true);
    open(&mut builder).map_err(|error| StoreError::redb(dir, "opening the database", error))
}

/// Checks that the directory is empty. Removes the files of an interrupted preparation.
pub(super) fn refuse_unless_empty(dir: &Path) -> Result<(), StoreError> {
    let failed = |source| StoreError::io("reading the data directory", source);
    let files = match fs::read_dir(dir) {
        Ok(files) => files,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(failed(source)),
    };
    let mut leftovers = Vec::new();
    for entry in files {
        let path = entry.map_err(failed)?.path();
        if path
            .extension()
            .is_none_or(|extension| extension != UNFINISHED)
        {
            return Err(StoreError::NotEmpty {
                dir: dir.to_owned(),
            });
        }
        leftovers.push(path);
    }

    leftovers
        .into_iter()
        .try_for_each(|path| fs::remove_file(path).map_err(failed))
}

fn write_first(
    dir: &Path,
    database: &Database,
    owner: &StoreOwner,
    store_id: [u8; 16],
    first: &RecoveredState,
) -> Result<(), StoreError> {
    let failed = |error: redb::Error| StoreError::redb(dir, "preparing the database", error);
    let transaction = database.begin_write().map_err(|e| failed(e.into()))?;
    {
        let mut state = transaction
            .open_table(STATE)
            .map_err(|e| failed(e.into()))?;
        let identity = wire::StoredIdentity {
            format_version: FORMAT_VERSION,
            kafka_cluster_id: owner.cluster.0.clone(),
            node_id: owner.node.0,
            store_id: Bytes::copy_from_slice(&store_id),
        };

        put(dir, &mut state, IDENTITY, &identity.encode_to_vec())?;
        put(
            dir,
            &mut state,
            HARD_STATE,
            &rows::stored_hard_state(&first.hard_state).encode_to_vec(),
        )?;
        put(
            dir,
            &mut state,
            SNAPSHOT,
            &snapshot_to_wire(first.snapshot.clone()).encode_to_vec(),
        )?;

        put(
            dir,
            &mut state,
            CUT,
            &rows::stored_position(first.compacted_to).encode_to_vec(),
        )?;
        put(dir, &mut state, WRITES, &INITIAL_WRITES.to_be_bytes())?;
        let mut log = transaction.open_table(LOG).map_err(|e| failed(e.into()))?;
        for entry in &first.entries {
            put_entry(dir, &mut log, entry)?;
        }

        transaction
            .open_table(NOTES)
            .map_err(|e| failed(e.into()))?;
    }

    transaction.commit().map_err(|e| failed(e.into()))
}
