//! Reads the audit store of a stopped node. sled writes to every folder that it opens, so this
//! works on a copy and leaves the original unchanged.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use super::engine::EngineError;
use super::folder::Folder;
use super::history::{History, HistoryError};
use super::{ChainPart, PageLimit};
use tanist_model::audit::export::{ExportCheck, ExportHeader, verify_export};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::RecordIndex;

/// Verifies the audit log in `dir` like an export of it. Creates the folder `copy`, which the
/// caller deletes.
///
/// Errors: [`io::ErrorKind::InvalidData`] if the store is damaged, others if it cannot be read.
pub fn verify_folder(
    dir: &Path,
    copy: &Path,
    wanted: Option<ChainHead>,
) -> io::Result<ExportCheck> {
    verify_export(export_folder(dir, copy, RecordIndex(1))?, wanted)
}

/// Returns the lines of an export of the audit log in `dir`, without newlines. The folder `copy`
/// and the errors are those of [`verify_folder`].
pub fn export_folder(
    dir: &Path,
    copy: &Path,
    from: RecordIndex,
) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>> + use<>> {
    let folder = Folder::new(dir.to_owned());
    copy_store(&folder.store(), copy)?;
    let cluster = folder.cluster().ok_or_else(|| {
        let why = "the identity file is damaged, or another version has written it";
        io::Error::new(io::ErrorKind::InvalidData, why)
    })?;
    let history = History::open(copy, ChainHead::GENESIS).map_err(engine_error)?;

    let first = ChainPart::read(&history, from, PageLimit::MAX).map_err(history_error)?;
    let mut next = Some(from);
    let parts = std::iter::from_fn(move || {
        let lines = match ChainPart::read(&history, next.take()?, PageLimit::MAX) {
            Ok(part) => {
                next = part.more.then_some(part.end.next_index());
                part.lines().map_err(io::Error::other)
            }
            Err(error) => Err(history_error(error)),
        };
        Some(match lines {
            Ok(lines) => lines.into_iter().map(Ok).collect::<Vec<_>>(),
            Err(error) => vec![Err(error)],
        })
    });

    let header = ExportHeader::new(&cluster, first.after)
        .to_line()
        .map_err(io::Error::other);
    Ok(std::iter::once(header).chain(parts.flatten()))
}

fn copy_store(store: &Path, copy: &Path) -> io::Result<()> {
    let data = File::open(store.join("db"))?;
    data.try_lock_shared().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("its node is running"),
        TryLockError::Error(error) => error,
    })?;

    fs::DirBuilder::new().mode(0o700).create(copy)?;
    for entry in fs::read_dir(store)? {
        let entry = entry?;
        // Copy only files. sled's only subfolder is `blobs`, and that stays empty because no value
        // is longer than `PIECE_BYTES`.
        if entry.path().is_file() {
            let mut target = File::create(copy.join(entry.file_name()))?;
            io::copy(&mut File::open(entry.path())?, &mut target)?;
        }
    }
    Ok(())
}

fn engine_error(error: EngineError) -> io::Error {
    match error {
        EngineError::Damaged(why) => io::Error::new(io::ErrorKind::InvalidData, why),
        other => io::Error::other(other),
    }
}

fn history_error(error: HistoryError) -> io::Error {
    match error {
        HistoryError::Engine(error) => engine_error(error),
        HistoryError::Refused(error) => io::Error::other(error),
    }
}
