//! A wrapper around sled 0.34.7 that turns panics into errors.
//!
//! This module works around three problems of sled. It panics on most damaged files. Its flush only
//! calls `sync_file_range`. And after a crash, it cannot open a folder with an unfinished
//! `snap.*.generating` file. After a panic or an I/O error, the engine must be dropped and not be
//! used again.

use std::fs::{self, File};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use thiserror::Error;

use tanist_platform::clock;

/// The size of sled's page cache in bytes. The history is read rarely, and sled uses several times
/// this amount: with 50,000 records of 1 KiB, the process took 33 MB with 1 MiB here, and 50 MB
/// with 8 MiB.
const CACHE_BYTES: u64 = 1024 * 1024;

/// How long opening waits for sled's file lock. After a store is dropped, sled's background tasks
/// keep the lock for a moment. If it stays locked for longer than this, another process uses the
/// store.
const LOCK_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(super) enum EngineError {
    /// The files are damaged, or sled has panicked.
    #[error("{0}")]
    Damaged(String),
    /// The operating system reported an error. The files may be intact.
    #[error("{what}: {message}")]
    Io {
        what: &'static str,
        kind: io::ErrorKind,
        message: String,
    },
    /// After a failed sync, the operating system may show data that is not on the disk. Do not
    /// trust the store again.
    #[error("sync failed: {0}")]
    SyncFailed(String),
    #[error("another process holds the lock")]
    Locked,
    /// A background thread of sled has died. sled does not work any more in this process.
    #[error("{0}")]
    SledStopped(String),
}

pub(super) struct Engine {
    // `None` only while it is being closed.
    db: Option<sled::Db>,
    data: File,
    folder: File,
}

impl Engine {
    pub(super) fn open(folder: &Path) -> Result<Self, EngineError> {
        remove_unfinished_snapshots(folder)
            .map_err(|error| io_error("remove unfinished snapshots", &error))?;
        let deadline = clock::now() + LOCK_WAIT;
        let db = loop {
            let config = sled::Config::new()
                .path(folder)
                .cache_capacity(CACHE_BYTES)
                .flush_every_ms(None);
            match catch_panic("open", || config.open()) {
                Err(EngineError::Locked) if clock::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(5))
                }
                other => break other?,
            }
        };

        let open_files = || Ok((File::open(folder.join("db"))?, File::open(folder)?));
        let (data, folder) = open_files()
            .map_err(|error: io::Error| io_error("open the data file for syncing", &error))?;
        Ok(Self {
            db: Some(db),
            data,
            folder,
        })
    }

    pub(super) fn with<T>(
        &self,
        what: &'static str,
        operation: impl FnOnce(&sled::Tree) -> sled::Result<T>,
    ) -> Result<T, EngineError> {
        let db = self
            .db
            .as_ref()
            .ok_or_else(|| EngineError::Damaged("the store is closed".to_owned()))?;
        catch_panic(what, || operation(db))
    }

    pub(super) fn sync(&self) -> Result<(), EngineError> {
        self.with("flush", |tree| tree.flush())?;
        // sled's flush uses sync_file_range, which does not flush the disk's cache or write the
        // file's length.
        let synced = self.data.sync_data().and_then(|()| self.folder.sync_all());
        synced.map_err(|error| EngineError::SyncFailed(error.to_string()))
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        let db = self.db.take();
        // Dropping flushes the database, which may panic on damaged files. There is nothing left to
        // save then.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(db)));
    }
}

fn catch_panic<T>(
    what: &'static str,
    operation: impl FnOnce() -> sled::Result<T>,
) -> Result<T, EngineError> {
    // `AssertUnwindSafe` is correct, because the engine is dropped after a panic. sled's locks come
    // from parking_lot and are released by a panic.
    match catch_unwind(AssertUnwindSafe(operation)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(classify(what, &error)),
        Err(payload) => {
            let text = payload.downcast_ref::<String>().cloned();
            let text = text.or_else(|| {
                payload
                    .downcast_ref::<&str>()
                    .map(|text| (*text).to_owned())
            });
            let text = text.unwrap_or_else(|| "no message".to_owned());
            let line = text.lines().next().unwrap_or_default();
            Err(EngineError::Damaged(format!(
                "sled panicked in {what}: {line}"
            )))
        }
    }
}

fn classify(what: &'static str, error: &sled::Error) -> EngineError {
    match error {
        sled::Error::Io(error) if error.to_string().starts_with("could not acquire lock") => {
            EngineError::Locked
        }
        sled::Error::Io(error) if is_damage(error) => {
            EngineError::Damaged(format!("sled could not {what}: {error}"))
        }
        sled::Error::Io(error) => io_error(what, error),
        sled::Error::ReportableBug(text) if text.starts_with("IO thread unexpectedly panicked") => {
            EngineError::SledStopped("a background thread of sled has died".to_owned())
        }
        sled::Error::CollectionNotFound(_)
        | sled::Error::Unsupported(_)
        | sled::Error::ReportableBug(_)
        | sled::Error::Corruption { .. } => {
            EngineError::Damaged(format!("sled could not {what}: {error}"))
        }
    }
}

pub(super) fn io_error(what: &'static str, error: &io::Error) -> EngineError {
    EngineError::Io {
        what,
        kind: error.kind(),
        message: error.to_string(),
    }
}

/// Returns whether an I/O error means a damaged file: it is too short, or a sector cannot be read.
fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof || error.raw_os_error() == Some(Errno::EIO as i32)
}

/// Removes snapshots that a crash has interrupted. They are never the only copy, because sled
/// renames a snapshot after syncing it.
fn remove_unfinished_snapshots(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
